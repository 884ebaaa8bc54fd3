// One tenant. The page leads with what support needs: whether the tenant answers, its links, its trouble, its logs and its recent changes.

/** @import * as T from "../types.js" */
import { hasStatus, instances, migrations, placement, present, rollouts, seesFleet } from "../api.js";
import { h } from "../dom.js";
import { LIMITS } from "../fill.js";
import { amount, bytes, capitalised, label, number } from "../format.js";
import { inBackground, untilChanged } from "../pace.js";
import { action, badge, card, facts, heading, link, problem, prose, time } from "../parts.js";
import { address, addressWith } from "../route.js";
import { table } from "../table.js";
import { gitNamespace, isDeleted, stopActions, wakeAction } from "./changes.js";
import { availability, remedyOf } from "./condition.js";
import { logCard } from "./logs.js";
import { hasLostVolume, migrationCard, moveTenant } from "./migrations.js";
import { placementCard } from "./placement.js";
import { abortedRestore, backupCard } from "./restore.js";
import { clusterOf, isHibernated, tenantBadges, troubleTime } from "./tenants.js";

/** How long a tenant's addresses are shown before its agent is asked again. */
const ADDRESSES_LIFE_MS = 30_000;
/** How long a roll-out is shown before it is read again. Each read counts all tenants of the roll-out. */
const ROLLOUT_LIFE_MS = 30_000;
/** The events that are shown until the user asks for all. */
const RECENT_EVENTS = 6;

/** @type {T.View} */
export async function tenantView({ name, query }) {
  const [explained, listed, migration] = await Promise.all([
    placement.ExplainTenant({ name }),
    placement.ListTenantEvents({ name }).catch((/** @type {unknown} */ error) => ({ error })),
    seesFleet() ? migrationOf(name) : undefined,
  ]);
  const tenant = present(explained.tenant);
  const [spec, status] = [present(tenant.spec), present(tenant.status)];
  const isMoving = !!migration && migration.stage !== "MIGRATION_STAGE_SOAK";
  const history = "events" in listed ? historyCard(listed.events, query.has("events")) : problem(listed.error);
  const events = "events" in listed ? listed.events : [];
  const [remedy, aborted] = [remedyOf(tenant, events), abortedRestore(tenant, events)];
  /** @type {T.Content} */
  const badges = [tenantBadges(tenant), !!aborted && badge("Restore aborted", "bad")];
  const text = [`${spec.class}@${spec.version} of `, h("a", { href: address("tenants", "", { owner: spec.owner }) }, spec.owner)];
  const waits = status.phase === "PHASE_PENDING";
  return [
    heading(name, { badges, text, actions: [actions(tenant, isMoving, remedy.replaces), remedy.button] }),
    statusCard(tenant, remedy.advice, aborted),
    // The cards below keep their positions, and with them the focus, when these cards come and go.
    h("div.notices", migration && migrationCard(migration, tenant), waits && placementCard(explained)),
    h("div.notices", !!status.binding && !isDeleted(tenant) && logCard(tenant, query)),
    h("div.columns", history, backupCard(tenant, query.has("backups"), remedy.replaces)),
    h(`div.${waits ? "notices" : "columns"}`, !waits && placementCard(explained), card("Details", details(tenant))),
  ];
}

/** @param {string} name */
async function migrationOf(name) {
  try {
    return (await migrations.GetMigration({ name })).migration;
  } catch (error) {
    if (hasStatus(error, 404) || hasStatus(error, 422)) return undefined;
    throw error;
  }
}

/**
 * @param {T.Tenant} tenant
 * @param {string | undefined} advice
 * @param {ReturnType<typeof abortedRestore>} aborted
 */
function statusCard(tenant, advice, aborted) {
  const [tone, verdict, cause] = availability(tenant);
  const [trouble, namespace] = [tenant.status?.trouble, gitNamespace(tenant)];
  const wrong = trouble && [
    h("strong", label(trouble.kind, "KIND_")),
    ": ",
    prose(trouble.why),
    h("p.quiet", "Began ", troubleTime(tenant)),
  ];
  return h(
    "section.card",
    { "aria-label": "Status", "data-key": "Status" },
    h("header.verdict", h(`h2.${tone}`, h("span.swatch"), verdict), h("p.quiet", cause)),
    facts([
      ["Trouble", wrong],
      [
        "Restore",
        aborted && [
          h("strong", "Aborted"),
          ": ",
          prose(aborted.why),
          h("p.quiet", "No data was restored. ", !!aborted.since && ["Ended ", time(aborted.since)]),
        ],
      ],
      ["Roll-out", rolloutOfVersion(tenant)],
      ["What to do", advice && prose(advice)],
      ["Links", !isDeleted(tenant) && addresses(tenant)],
      ["Declared in Git", namespace && ["by an object in the namespace ", h("code", namespace), ". Make lasting changes there."]],
    ]),
  );
}

/**
 * Links a tenant that is blocked or not ready to the roll-out of its version.
 * @param {T.Tenant} tenant
 */
function rolloutOfVersion(tenant) {
  const [spec, kind] = [present(tenant.spec), tenant.status?.trouble?.kind];
  if (!seesFleet() || (kind !== "KIND_BLOCKED" && kind !== "KIND_WAITS")) return false;
  const read = () => rollouts.GetRollout({ class: spec.class });
  const rollout = inBackground(`rollout/${tenant.uid}`, untilChanged(tenant, ROLLOUT_LIFE_MS), read).answer?.rollout;
  if (rollout?.version !== spec.version || rollout.undo) return false;
  const page = h("a", { href: address("rollouts", spec.class) }, `roll-out of ${spec.class}@${spec.version}`);
  return [`${rollout.startedBy} started the `, page, " ", time(rollout.startTime), ". If that version is the cause, undo the roll-out."];
}

/** @param {T.Tenant} tenant */
function addresses(tenant) {
  const read = () => instances.GetAddresses({ name: tenant.name });
  const { answer, error } = inBackground(`addresses/${tenant.uid}`, untilChanged(tenant, ADDRESSES_LIFE_MS), read);
  if (!answer) return h("span.quiet", error instanceof Error ? prose(capitalised(error.message)) : "Reading…");
  const port = (/** @type {T.OpenPort} */ { service, port, protocol, addresses, nodePort }) => {
    const places = [...addresses, ...(nodePort ? [`node port ${nodePort}`] : [])].join(", ");
    return h("p", `${service} ${port}/${protocol}`, !!places && `: ${places}`);
  };
  const all = [...answer.urls.map(outsideLink), ...answer.ports.map(port), ...answer.notes.map((note) => h("p.quiet", capitalised(note)))];
  return all.length > 0 ? all : h("span.quiet", "It has no URL and no open port.");
}

/**
 * A URL comes from a cluster, so only HTTP becomes a link. A browser cannot open a wildcard.
 * @param {string} url
 */
const outsideLink = (url) => h("p", /^https?:\/\/[^*]+$/.test(url) ? h("a", { href: url, target: "_blank", rel: "noreferrer" }, url) : url);

/** @param {T.Tenant} tenant */
function details({ spec, status, createTime }) {
  const total = status?.requests?.total;
  /** @type {[string, T.Content][]} */
  const requests = LIMITS.map(({ name, title, field }) => [title, total && field && total[field] > 0 && amount(name, total[field])]);
  const labels = Object.entries(spec?.labels ?? {})
    .map(([key, value]) => `${key}=${value}`)
    .sort();
  return facts([
    ["Cluster", status?.binding && clusterOf(status.binding)],
    ["Hostnames", spec?.hostnames.join(", ")],
    ["Labels", labels.length > 0 && labels.map((q) => h("p", h("a", { href: address("tenants", "", { q }) }, q)))],
    ["Deferred", status?.deferred.join(", ")],
    ...requests,
    ["Priority", !!spec?.priority && number(spec.priority)],
    ["Protected", spec?.deletionProtection && "cannot be deleted"],
    ["Values", !!spec?.valuesJson && spec.valuesJson !== "{}" && h("code", spec.valuesJson)],
    ["Created", time(createTime)],
    [status?.sleep?.asleep ? "Fell asleep" : "Became awake", status?.sleep && time(status.sleep.since)],
    ["Began as", status?.spare?.taken && status.spare.firstName],
    ["Old copies", !!status?.oldCopies.length && status.oldCopies.map(oldCopy)],
    ["Volumes deleted", !!status?.retainedUntil && time(status.retainedUntil)],
  ]);
}

/** @param {T.OldCopy} copy */
function oldCopy({ cluster, storageBytes, keepUntil, deleting, note }) {
  const fate = deleting ? "being deleted" : ["kept until ", time(keepUntil)];
  return h("p", `${bytes(storageBytes)} in `, link("clusters", cluster), ", ", fate, !!note && `; ${note}`);
}

/**
 * @param {T.TenantEvent[]} events
 * @param {boolean} showsAll
 */
function historyCard(events, showsAll) {
  const list = table(
    [
      { title: "Event", look: "text", cell: ({ kind, message }) => [capitalised(kind.replaceAll("-", " ")), h("p.quiet", prose(message))] },
      { title: "By", cell: (event) => [event.principal, h("p.quiet", time(event.time))] },
    ],
    events.toReversed().slice(0, showsAll ? undefined : RECENT_EVENTS),
    ({ revision }) => String(revision?.index),
  );
  const toggle = h("a", { href: addressWith({ events: showsAll ? "" : "all" }) }, showsAll ? "Show fewer" : `Show all ${events.length}`);
  return card("Recent changes", list, events.length > RECENT_EVENTS && toggle);
}

/**
 * The buttons beside the main button.
 * @param {T.Tenant} tenant
 * @param {boolean} isMoving
 * @param {string | undefined} replaced
 */
function actions(tenant, isMoving, replaced) {
  const { status } = tenant;
  if (isDeleted(tenant)) return false;
  const canMove = !!status?.binding && !isMoving && !hasLostVolume(tenant);
  return [
    stopActions(tenant),
    isHibernated(tenant) && replaced !== "wake" && wakeAction(tenant, ""),
    canMove && replaced !== "move" && action("Move…", () => moveTenant(tenant)),
  ];
}

// The list of tenants. The service filters and cuts the pages, so the browser never holds more than one page.

/** @import * as T from "../types.js" */
/** @import { Column } from "../table.js" */
import { placement } from "../api.js";
import { h } from "../dom.js";
import { capitalised, label, NONE, number } from "../format.js";
import { SCAN_PAUSE_MS, slowPace } from "../pace.js";
import { badge, empty, heading, link, problem, prose, time } from "../parts.js";
import { addressWith } from "../route.js";
import { findTenants, isRefusal, labelIn, quoted, SEARCH_TITLE } from "../search.js";
import { choiceFilter, pager, searchFilter, table } from "../table.js";
import { moveWord } from "./migrations.js";

/** @type {Partial<Record<T.Phase, T.Tone>>} */
const TONES = {
  PHASE_RUNNING: "good",
  PHASE_PLACED: "busy",
  PHASE_PENDING: "warn",
  PHASE_RELEASING: "quiet",
  PHASE_RETAINED: "quiet",
  PHASE_PURGING: "quiet",
};

/** @type {[string, string][]} */
const TROUBLES = [
  ["", "With or without trouble"],
  ["true", "In trouble"],
  ["Blocked", "Blocked"],
  ["VolumeLost", "Volume lost"],
  ["SecretLost", "Secret lost"],
  ["HeldBack", "Held back"],
  ["Waits", "Waits"],
  ["Warning", "Warning"],
];

/**
 * Choices of the filter for phases that are no phase in the API, with their terms.
 * @type {Record<string, string>}
 */
const STATES = { ASLEEP: "asleep = true", SPARE: "spare = true" };

/** @type {Column<T.Tenant>[]} */
const COLUMNS = [
  { title: "Tenant", cell: ({ name, spec }) => [link("tenants", name), h("p.quiet", firstHostname(spec?.hostnames ?? []))] },
  { title: "State", cell: tenantBadges },
  { title: "Owner", cell: ({ spec }) => spec?.owner },
  { title: "Class", cell: ({ spec }) => [spec?.class, h("span.quiet", `@${spec?.version}`)] },
  { title: "Cluster", cell: ({ status }) => clusterOf(status?.binding) },
  { title: "Created", look: "number", cell: ({ createTime }) => time(createTime) },
];

/** @type {T.View} */
export async function tenantsView({ query }) {
  // Older bookmarks have the search in the parameter `name`.
  if (query.has("name")) location.replace(addressWith({ name: "", q: query.get("name") ?? "" }));
  /** @type {[string, string][]} */
  const phases = Object.keys(TONES).map((phase) => [phase.replace("PHASE_", ""), label(phase, "PHASE_")]);
  phases.push(...Object.keys(STATES).map((state) => /** @type {[string, string]} */ ([state, label(state, "")])));
  return [
    heading("Tenants", {
      text: "Open a tenant to see whether it answers, and what is wrong.",
      actions: isScan(query) && slowPace(SCAN_PAUSE_MS),
    }),
    h(
      "div.filters",
      searchFilter("q", SEARCH_TITLE),
      searchFilter("owner", "Owner"),
      searchFilter("class", "Class"),
      searchFilter("cluster", "Cluster"),
      choiceFilter("phase", "Phase", [["", "All phases"], ...phases]),
      choiceFilter("trouble", "Trouble", TROUBLES),
    ),
    h("div.card", await page(query).catch(refusedFilter)),
  ];
}

/**
 * Whether the service may read every tenant for this list. It has indexes of names, owners, hostnames and clusters.
 * @param {URLSearchParams} query
 */
function isScan(query) {
  const text = query.get("q");
  if (query.get("owner") || query.get("cluster")) return false;
  return (!!text && !!labelIn(text)) || ["class", "phase", "trouble"].some((field) => query.get(field));
}

/** @param {string[]} hostnames */
const firstHostname = ([first, ...more]) => [first, more.length > 0 && ` and ${number(more.length)} more`];

/**
 * Shows a refused filter below the filters, so that the user can correct it.
 * @param {unknown} error
 */
function refusedFilter(error) {
  if (isRefusal(error)) return problem(error);
  throw error;
}

/**
 * One page. The parameter `after` lists the last name of every earlier page, because page tokens expire while people read.
 * @param {URLSearchParams} query
 */
async function page(query) {
  const earlier = query.get("after")?.split(",") ?? [];
  const [text, terms] = [query.get("q")?.trim() ?? "", filterTerms(query)];
  const { tenants, hasMore } = await findTenants(text, [...terms, ...earlier.slice(-1).map((name) => `name > ${quoted(name)}`)]);
  if (tenants.length === 0 && earlier.length === 0) {
    if (text || terms.length > 0)
      return empty("No tenant matches", "The beginning of a name is enough. Everything else must match exactly.");
    return empty("There are no tenants", "`roadstead place NAME --owner OWNER --class CLASS@VERSION` creates one.");
  }
  const previous = earlier.length > 0 && addressWith({ after: earlier.slice(0, -1).join(",") });
  const next = hasMore && addressWith({ after: [...earlier, tenants.at(-1)?.name].join(",") });
  return [table(COLUMNS, tenants, ({ name }) => name), (previous || next) && pager(`Page ${number(earlier.length + 1)}`, previous, next)];
}

/** @param {URLSearchParams} query */
function filterTerms(query) {
  const exact = ["owner", "cluster", "phase", "trouble"].filter((field) => query.get(field));
  const [name, version] = query.get("class")?.split("@") ?? [];
  const term = (/** @type {string} */ field) => {
    const value = query.get(field) ?? "";
    return (field === "phase" && Object.hasOwn(STATES, value) && STATES[value]) || `${field} = ${quoted(value)}`;
  };
  return [...exact.map(term), ...(name ? [`class = ${quoted(name)}`] : []), ...(version ? [`version = ${quoted(version)}`] : [])];
}

/**
 * When a tenant's trouble began. A warning about backups begins with the newest backup, and therefore has the time of a wall clock.
 * @param {T.Tenant} tenant
 */
export function troubleTime({ status }) {
  const { trouble, backup } = status ?? {};
  const isOfBackups = trouble?.kind === "KIND_WARNING" && !!backup && (!backup.newest || backup.newest.time === trouble.since);
  return time(trouble?.since, isOfBackups ? "wall" : "service");
}

/**
 * Tenants with the messages of their troubles.
 * @param {T.Tenant[]} tenants
 */
export const troubleTable = (tenants) =>
  table(
    [
      { title: "Tenant", cell: ({ name, spec }) => [link("tenants", name), h("p.quiet", spec?.owner)] },
      { title: "State", cell: tenantBadges },
      { title: "Trouble", look: "text", cell: ({ status }) => prose(capitalised(status?.trouble?.why ?? "")) },
      { title: "Began", look: "number", cell: troubleTime },
    ],
    tenants,
    ({ name }) => name,
  );

/**
 * The first tenants in trouble, those that need an operator first.
 * @param {string[]} terms Further terms of the filter.
 * @param {number} most
 */
export async function troubledTenants(terms, most) {
  const list = (/** @type {string} */ kinds) =>
    placement.ListTenants({ filter: [`trouble = ${kinds}`, ...terms].join(" AND "), pageSize: most });
  const pages = await Promise.all([list("VolumeLost,SecretLost,Blocked"), list("HeldBack,Waits,Warning")]);
  const all = pages.flatMap(({ tenants }) => tenants);
  return { tenants: all.slice(0, most), hasMore: all.length > most || pages.some(({ nextPageToken }) => nextPageToken) };
}

/** @param {T.Binding | undefined} binding */
export function clusterOf(binding) {
  if (!binding) return NONE;
  return [link("clusters", binding.cluster), h("span.quiet", ` shard ${binding.shard}`)];
}

/** @param {T.Tenant} tenant */
export const isHibernated = ({ spec }) => spec?.desired === "DESIRED_HIBERNATED" || spec?.desired === "DESIRED_ARCHIVED";

/** @param {T.Tenant} tenant */
export const isAsleep = ({ status }) => status?.phase === "PHASE_RUNNING" && !!status.sleep?.asleep;

/** @param {T.Trouble} trouble */
export const toneOfTrouble = ({ kind }) => (["KIND_WAITS", "KIND_WARNING", "KIND_HELD_BACK"].includes(kind) ? "warn" : "bad");

/** @param {T.Tenant} tenant */
function wordOfOlderService(tenant) {
  const phase = tenant.status?.phase ?? "PHASE_UNSPECIFIED";
  if (isHibernated(tenant) && phase === "PHASE_RUNNING") return "Stopping";
  if (isHibernated(tenant) && phase === "PHASE_PLACED") return tenant.status?.trouble?.kind === "KIND_WAITS" ? "Stopping" : "Hibernated";
  return isAsleep(tenant) ? "Asleep" : label(phase, "PHASE_");
}

/** @param {T.Tenant} tenant */
export function tenantBadges(tenant) {
  const { status } = tenant;
  if (!status) return false;
  const { phase, state, trouble } = status;
  const isKnown = !!state && state !== "TENANT_STATE_UNSPECIFIED";
  const word = isKnown ? label(state, "TENANT_STATE_") : wordOfOlderService(tenant);
  return [
    badge(word, word === label(phase, "PHASE_") ? (TONES[phase] ?? "quiet") : "quiet"),
    status.spare && !status.spare.taken && badge("Spare", "quiet"),
    status.move && badge(moveWord(status.move.stage), "busy"),
    trouble && badge(label(trouble.kind, "KIND_"), toneOfTrouble(trouble)),
    status.misplaced && badge("Misplaced", "warn"),
    status.clusterSilent && badge("Cluster silent", "bad"),
  ];
}

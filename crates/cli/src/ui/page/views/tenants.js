// The list of tenants. The service filters and cuts the pages, so the browser never holds more than one page.

/** @import * as T from "../types.js" */
/** @import { Column } from "../table.js" */
import { hasStatus, placement, seesFleet } from "../api.js";
import { h } from "../dom.js";
import { label, NONE, number } from "../format.js";
import { badge, empty, heading, link, problem, time } from "../parts.js";
import { addressWith } from "../route.js";
import { choiceFilter, PAGE_SIZE, pager, searchFilter, table } from "../table.js";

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
  { title: "Tenant", cell: ({ name }) => link("tenants", name) },
  { title: "State", cell: tenantBadges },
  { title: "Owner", cell: ({ spec }) => spec?.owner },
  { title: "Class", cell: ({ spec }) => [spec?.class, h("span.quiet", `@${spec?.version}`)] },
  { title: "Cluster", cell: ({ status }) => clusterOf(status?.binding) },
  { title: "Created", look: "number", cell: ({ createTime }) => time(createTime) },
];

/** @type {T.View} */
export async function tenantsView({ query }) {
  /** @type {[string, string][]} */
  const phases = Object.keys(TONES).map((phase) => [phase.replace("PHASE_", ""), label(phase, "PHASE_")]);
  phases.push(...Object.keys(STATES).map((state) => /** @type {[string, string]} */ ([state, label(state, "")])));
  return [
    heading("Tenants", { text: "Open a tenant to see why it is where it is." }),
    h(
      "div.filters",
      searchFilter("name", "Name begins with"),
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
 * Shows a refused filter below the filters, so that the user can correct it.
 * @param {unknown} error
 */
function refusedFilter(error) {
  if (hasStatus(error, 400) || hasStatus(error, 403)) return problem(error);
  throw error;
}

/**
 * One page. The parameter `after` lists the last name of every earlier page, because page tokens expire while people read.
 * @param {URLSearchParams} query
 */
async function page(query) {
  const earlier = query.get("after")?.split(",") ?? [];
  const terms = filterTerms(query);
  const filter = [...terms, ...earlier.slice(-1).map((name) => `name > ${quoted(name)}`)].join(" AND ");
  const { tenants, nextPageToken } = await placement.ListTenants({ filter, pageSize: PAGE_SIZE });
  if (tenants.length === 0 && earlier.length === 0) {
    if (terms.length > 0) return empty("No tenant matches", "Owner, class and cluster must match exactly.");
    return empty("There are no tenants", "`roadstead place NAME --owner OWNER --class CLASS@VERSION` creates one.");
  }
  const previous = earlier.length > 0 && addressWith({ after: earlier.slice(0, -1).join(",") });
  const next = !!nextPageToken && addressWith({ after: [...earlier, tenants.at(-1)?.name].join(",") });
  return [table(COLUMNS, tenants, ({ name }) => name), (previous || next) && pager(`Page ${number(earlier.length + 1)}`, previous, next)];
}

/** @param {URLSearchParams} query */
function filterTerms(query) {
  const exact = ["owner", "class", "cluster", "phase", "trouble"].filter((field) => query.get(field));
  const prefix = query.get("name")?.toLowerCase().replaceAll("*", "");
  const term = (/** @type {string} */ field) => {
    const value = query.get(field) ?? "";
    return (field === "phase" && Object.hasOwn(STATES, value) && STATES[value]) || `${field} = ${quoted(value)}`;
  };
  return [...exact.map(term), ...(prefix ? [`name : ${quoted(`${prefix}*`)}`] : [])];
}

/**
 * A value in a filter. No name contains a quotation mark, and the filter language cannot escape one.
 * @param {string} value
 */
const quoted = (value) => `"${value.replaceAll('"', "")}"`;

/** @param {T.Binding | undefined} binding */
export function clusterOf(binding) {
  if (!binding) return NONE;
  return [seesFleet() ? link("clusters", binding.cluster) : binding.cluster, h("span.quiet", ` shard ${binding.shard}`)];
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
    status.move && badge(status.move.stage === "MIGRATION_STAGE_SOAK" ? "Moved" : "Moving", "busy"),
    trouble && badge(label(trouble.kind, "KIND_"), toneOfTrouble(trouble)),
    status.misplaced && badge("Misplaced", "warn"),
    status.clusterSilent && badge("Cluster silent", "bad"),
  ];
}

// The list of clusters, with their fill by resource.

/** @import * as T from "../types.js" */
/** @import { Column } from "../table.js" */
import { allClusters } from "../api.js";
import { h } from "../dom.js";
import { fullAt, histories, LIMITS, usage } from "../fill.js";
import { capitalised, count, label, number } from "../format.js";
import { badge, empty, heading, link, meter } from "../parts.js";
import { choiceFilter, pagedTable, searchFilter } from "../table.js";
import { newPlanAction } from "./plans.js";

/** @type {Partial<Record<T.ClusterState, T.Tone>>} */
const TONES = {
  CLUSTER_STATE_ACTIVE: "good",
  CLUSTER_STATE_CORDONED: "quiet",
  CLUSTER_STATE_DRAINING: "busy",
  CLUSTER_STATE_SILENT: "bad",
  CLUSTER_STATE_OVERFULL: "bad",
};

/** @type {T.View} */
export async function clustersView({ query }) {
  // The list is useful without the forecast. The page of a cluster shows why a forecast is missing.
  const [clusters, past] = await Promise.all([allClusters(), histories("", 1).catch(() => [])]);
  const [search, pool, state] = [query.get("q")?.toLowerCase() ?? "", query.get("pool"), query.get("state")];
  const shown = clusters.filter(
    ({ name, spec, status }) =>
      [name, spec?.provider, spec?.region].join(" ").toLowerCase().includes(search) &&
      (!pool || spec?.pool === pool) &&
      (!state || label(status?.state ?? "", "CLUSTER_STATE_") === state),
  );
  /** @type {(names: string[]) => [string, string][]} */
  const choices = (names) => [...new Set(names)].sort().map((name) => [name, name]);
  const filters = [
    searchFilter("q", "Name, provider or region"),
    choiceFilter("pool", "Pool", [["", "All pools"], ...choices(clusters.map(({ spec }) => spec?.pool ?? ""))]),
    choiceFilter("state", "State", [["", "All states"], ...choices(Object.keys(TONES).map((state) => label(state, "CLUSTER_STATE_")))]),
  ];
  const none = clusters.length > 0 ? empty("No cluster matches") : empty("The fleet has no clusters", "`roadstead join NAME` adds one.");
  const fullTimes = new Map(past.map(({ cluster, fullTime }) => [cluster, fullTime]));
  return [
    heading("Clusters", {
      text: `${count(clusters.length, "cluster")}. Each bar shows what tenants request of a limit.`,
      actions: newPlanAction(),
    }),
    h("div.filters", filters),
    h("div.card", shown.length > 0 ? pagedTable(columns(fullTimes), shown, ({ name }) => name) : none),
  ];
}

/**
 * @param {Map<string, string | undefined>} fullTimes
 * @returns {Column<T.Cluster>[]}
 */
function columns(fullTimes) {
  const fullMs = (/** @type {T.Cluster} */ { name }) => Date.parse(fullTimes.get(name) ?? "") || Number.MAX_SAFE_INTEGER;
  /** @type {Column<T.Cluster>[]} */
  const bars = LIMITS.map((limit) => ({
    title: limit.title,
    cell: (cluster) => meter(usage([cluster], limit).share, usage([cluster], limit).text),
    order: (a, b) => usage([b], limit).share - usage([a], limit).share,
  }));
  return [
    { title: "Cluster", cell: ({ name, spec }) => [link("clusters", name), h("p.quiet", `${spec?.pool} · ${spec?.region}`)] },
    { title: "State", cell: clusterBadges },
    ...bars,
    { title: "Full", look: "number", cell: ({ name }) => fullAt(fullTimes.get(name)), order: (a, b) => fullMs(a) - fullMs(b) },
  ];
}

/** @param {T.Cluster} cluster */
export function clusterBadges({ status }) {
  if (!status) return false;
  return [
    badge(label(status.state, "CLUSTER_STATE_"), TONES[status.state] ?? "quiet"),
    status.silent && status.state !== "CLUSTER_STATE_SILENT" && badge("Silent", "bad"),
  ];
}

/**
 * What an operator should know about a cluster, with the next step.
 * @param {T.Cluster} cluster
 */
export function concerns(cluster) {
  const [status, crowded] = [cluster.status, crowding(cluster)];
  if (!status) return [];
  const removals = status.removals?.waiting ?? 0;
  /** @type {[boolean, T.Tone, string][]} */
  const all = [
    [status.silent, "bad", "The agent does not report. Tenants stay where they are; check the agent's pods."],
    [status.overfull, "bad", `${capitalised(status.tooManyAwake || "a hard limit is exceeded")}. Add nodes, or move tenants away.`],
    [status.fenced, "warn", "The service waits for the agent's first report after a restore."],
    [
      status.noCapacity && !status.silent,
      "warn",
      "No capacity is reported. Check that the cluster has joined, and that its nodes are ready.",
    ],
    [removals > 0, "warn", `The agent holds back ${count(removals, "removal")} until an operator allows them.`],
    [!!crowded, "warn", crowded],
  ];
  return all.filter(([applies]) => applies).map(([, tone, text]) => ({ tone, text }));
}

/**
 * Advice for a cluster above its high-water mark; empty for other clusters.
 * @param {T.Cluster} cluster
 */
export function crowding({ spec, status }) {
  if (!spec?.highWater || !status || status.tenants <= spec.highWater) return "";
  return `With ${count(status.tenants, "place")} taken, it is above the high-water mark of ${number(spec.highWater)}. A plan to rebalance relieves it.`;
}

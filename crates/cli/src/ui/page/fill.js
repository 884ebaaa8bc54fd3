// How full clusters are, were and will be. A cluster is as full as the most used of its limits.

/** @import * as T from "./types.js" */
/** @import { Series } from "./chart.js" */
import { spill } from "./api.js";
import { timeChart } from "./chart.js";
import { h } from "./dom.js";
import { amount, HOUR_MS, NONE, number, relative, secondsUntil, sum } from "./format.js";
import { empty, meter, time } from "./parts.js";
import { choiceFilter } from "./table.js";

/** How long a history is shown before it is read again. It has one value for each hour. */
const HISTORY_LIFE_MS = 60_000;
/** The forecast extends a chart by at most this share of its history. */
const TREND_SHARE = 0.5;

/**
 * The limits of a cluster: the name in the API, the title, and the field in `Resources`. The limit on tenants counts places, because a
 * moving tenant has one in both clusters.
 * @type {{name: string, title: string, field?: keyof T.Resources}[]}
 */
export const LIMITS = [
  { name: "tenants", title: "Places" },
  { name: "cpu", title: "CPU", field: "cpuMillicores" },
  { name: "memory", title: "Memory", field: "memoryBytes" },
  { name: "pods", title: "Pods", field: "pods" },
  { name: "storage", title: "Storage", field: "storageBytes" },
  { name: "attachments", title: "Attachments", field: "attachments" },
];

/**
 * What tenants use of one limit in these clusters together. Resources that other workloads use do not count, as in `roadstead top`.
 * @param {T.Cluster[]} clusters
 * @param {(typeof LIMITS)[number]} limit
 */
export function usage(clusters, { name, field }) {
  const used = sum(clusters.map(({ status }) => (field ? status?.used?.[field] : status?.tenants) ?? 0));
  const total = field
    ? used + sum(clusters.map(({ status }) => status?.free?.[field] ?? 0))
    : sum(clusters.map(({ spec }) => spec?.tenantCap ?? 0));
  return {
    share: total > 0 ? used / total : 0,
    text: `${name === "cpu" ? number(used / 1000) : amount(name, used)} of ${amount(name, total)}`,
  };
}

/** @param {T.Cluster} cluster */
export const fillOf = (cluster) => (cluster.status?.dominantSharePpm ?? 0) / 1e6;

/**
 * One bar for each limit.
 * @param {T.Cluster[]} clusters
 */
export function fillByResource(clusters) {
  const row = (/** @type {(typeof LIMITS)[number]} */ limit) => {
    const { share, text } = usage(clusters, limit);
    return h("div", h("dt", limit.title), h("dd.quiet", text), h("dd", meter(share)));
  };
  return h("dl.fill", LIMITS.map(row));
}

/**
 * The CPU and memory of some tenants, as in `12 cores, 48 GiB`.
 * @param {T.Resources | undefined} resources
 */
export const cpuAndMemory = (resources) =>
  `${amount("cpu", resources?.cpuMillicores ?? 0)}, ${amount("memory", resources?.memoryBytes ?? 0)}`;

/** @type {Map<string, Promise<T.GetFillHistoryResponse>>} */
const recent = new Map();

/**
 * The peaks of the last hours, and when the clusters will be full.
 * @param {string} cluster Empty for all clusters, each with the present hour only.
 * @param {number} hours
 */
export async function histories(cluster, hours) {
  const key = `${cluster}/${hours}`;
  const answer = recent.get(key) ?? spill.GetFillHistory({ cluster, hours });
  if (!recent.has(key)) {
    recent.set(key, answer);
    answer.then(
      () => setTimeout(() => recent.delete(key), HISTORY_LIFE_MS),
      () => recent.delete(key),
    );
  }
  return (await answer).clusters;
}

/** @param {string | undefined} fullTime */
export function fullAt(fullTime) {
  if (!fullTime) return NONE;
  return secondsUntil(fullTime) <= 0 ? "now" : time(fullTime);
}

/** Lets the user choose the hours that `chosenHours` returns. */
export const periodFilter = () =>
  choiceFilter("hours", "Period", [
    ["", "Last week"],
    ["24", "Last day"],
    ["672", "Last 4 weeks"],
  ]);

/** @param {T.Route} route */
export const chosenHours = ({ query }) => Number(query.get("hours")) || 168;

/**
 * The peaks of one cluster, and a line towards the time at which it will be full.
 * @param {T.FillHistory | undefined} history
 */
export function peakChart(history) {
  const { startTime = "", peakPercent = [], fullTime } = history ?? {};
  /** @type {Series["points"]} */
  const points = peakPercent.map((peak, hour) => [Date.parse(startTime) + hour * HOUR_MS, peak]);
  const [first, last] = [points[0], points.at(-1)];
  if (!first || !last || first === last) {
    return empty("The history has just begun", "The service records the peak of every hour. A forecast needs six hours.");
  }
  /** @type {Series[]} */
  const series = [{ name: "Peak of each hour", tone: "busy", look: "area", points }];
  if (fullTime && Date.parse(fullTime) > last[0]) {
    const left = Date.parse(fullTime) - last[0];
    const shown = Math.min(left, (last[0] - first[0]) * TREND_SHARE);
    const end = /** @type {[number, number]} */ ([last[0] + shown, last[1] + ((100 - last[1]) * shown) / left]);
    series.push({ name: `Forecast: full ${relative(fullTime)}`, tone: "warn", look: "dashed", points: [last, end] });
  }
  const summary = `Peaks of ${points.length} hours, at most ${Math.max(...peakPercent)}%`;
  return timeChart({ summary, series, max: 100, format: (value) => `${Math.round(value)}%` });
}

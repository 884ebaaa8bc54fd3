// What tenants were allocated in a month. The API has no sums, so the page adds up only a selection that fits into one answer.

/** @import * as T from "../types.js" */
/** @import { Column } from "../table.js" */
import { usage } from "../api.js";
import { h } from "../dom.js";
import { count, duration, number, sum } from "../format.js";
import { SCAN_PAUSE_MS, slowPace } from "../pace.js";
import { empty, heading, link, notice, problem, tiles } from "../parts.js";
import { addressWith } from "../route.js";
import { isRefusal } from "../search.js";
import { choiceFilter, pagedTable, searchFilter } from "../table.js";

/** The most tenants that the page reads. */
const MAX_TENANTS = 1000;
/** The earlier months that can be chosen. By default, the service keeps as many. */
const MONTHS = 13;

/** @type {[title: string, field: `${"awake" | "asleep" | "stopped" | "cpuCore" | "memoryGib" | "storageGib"}Hours`][]} */
const FIGURES = [
  ["Awake hours", "awakeHours"],
  ["Asleep hours", "asleepHours"],
  ["Stopped hours", "stoppedHours"],
  ["Core hours", "cpuCoreHours"],
  ["Memory GiB hours", "memoryGibHours"],
  ["Storage GiB hours", "storageGibHours"],
];

/** @type {T.View} */
export async function usageView({ query }) {
  const [month, owner, label] = ["month", "owner", "label"].map((name) => query.get(name) ?? "");
  const content = await usage.GetUsage({ month, owner, label, pageSize: MAX_TENANTS }).then(report, (error) => {
    if (isRefusal(error)) return problem(error);
    throw error;
  });
  return [
    heading("Usage", { text: "The hours and requested resources of each tenant, by month in UTC.", actions: slowPace(SCAN_PAUSE_MS) }),
    h("div.filters", searchFilter("owner", "Owner"), searchFilter("label", "label=value"), choiceFilter("month", "Month", months())),
    content,
  ];
}

/** @returns {[string, string][]} */
function months() {
  const now = new Date();
  const earlier = Array.from({ length: MONTHS }, (_, back) => new Date(Date.UTC(now.getUTCFullYear(), now.getUTCMonth() - back - 1)));
  const names = earlier.map((start) => start.toISOString().slice(0, 7));
  return [["", "This month"], ...names.map((name) => /** @type {[string, string]} */ ([name, name]))];
}

/** @param {T.GetUsageResponse} answer */
function report({ rows, nextPageToken, month, startTime, endTime, incomplete, clockLag }) {
  if (!startTime || !endTime) return h("div.card", empty(`The service has no usage for ${month}`));
  const moment = (/** @type {string} */ time) => time.slice(0, 16).replace("T", " ");
  const lag = Number.parseFloat(clockLag ?? "0") > 0 ? ` The service's clock is ${duration(clockLag)} behind.` : "";
  const tenants = new Set(rows.map(({ uid }) => uid)).size;
  const cut = `These are only the first ${count(tenants, "tenant")}, so there are no sums. Choose an owner or a label, or export all rows with \`roadstead get usage --month ${month} -o csv\`.`;
  const sums = () => tiles(FIGURES.map(([title, field]) => [title, number(sum(rows.map((row) => row[field])))]));
  return [
    h("p.quiet", `Counted from ${moment(startTime)} to ${moment(endTime)} UTC.${lag}`),
    incomplete && notice("warn", "This month is incomplete: the service was restored, or began to count after tenants existed."),
    nextPageToken ? notice("warn", cut) : rows.length > 0 && sums(),
    h(
      "div.card",
      rows.length > 0
        ? pagedTable(columns(!nextPageToken), rows, (row) => `${row.uid}/${row.class}`)
        : empty("No tenant has usage", "Owner and label must match exactly."),
    ),
  ];
}

/**
 * @param {boolean} isComplete Sorting a part of the rows would mislead.
 * @returns {Column<T.UsageRow>[]}
 */
function columns(isComplete) {
  /** @type {Column<T.UsageRow>[]} */
  const figures = FIGURES.map(([title, field]) => ({
    title,
    look: "number",
    cell: (row) => number(row[field]),
    order: isComplete ? (a, b) => b[field] - a[field] : undefined,
  }));
  return [
    { title: "Tenant", cell: (row) => [link("tenants", row.tenant), h("p.quiet", row.class)] },
    { title: "Owner", cell: ({ owner }) => h("a", { href: addressWith({ owner, page: "" }) }, owner) },
    ...figures,
  ];
}

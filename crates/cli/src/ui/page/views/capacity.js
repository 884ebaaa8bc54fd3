// Whether the fleet has enough room: headroom after a failure, expected arrivals, and what rented clusters cost.

/** @import * as T from "../types.js" */
import { fleet, plans, spill } from "../api.js";
import { timeChart } from "../chart.js";
import { h } from "../dom.js";
import { cpuAndMemory, LIMITS } from "../fill.js";
import { count, HOUR_MS, label, money, NONE, number, sum } from "../format.js";
import { badge, card, empty, heading, link, meter, notice, problem, time } from "../parts.js";
import { choiceFilter, pagedTable, table } from "../table.js";

/** Hours of the forecast of arrivals. */
const FORECAST_HOURS = 48;

/** @type {Record<string, T.FailureToSurvive | undefined>} */
const FAILURES = { cluster: "FAILURE_TO_SURVIVE_CLUSTER", region: "FAILURE_TO_SURVIVE_REGION" };

/** @type {Partial<Record<T.OrderStage, T.Tone>>} */
const TONES = { ORDER_STAGE_ORDERED: "busy", ORDER_STAGE_READY: "good", ORDER_STAGE_LOST: "bad", ORDER_STAGE_FOUND: "bad" };

/** @type {T.View} */
export async function capacityView({ query }) {
  const [room, forecast, spend, orders, sleep] = await Promise.all([
    plans.GetHeadroom({ survive: FAILURES[query.get("lost") ?? ""] }).then(headroom),
    spill.GetForecast({ hours: FORECAST_HOURS }).then(arrivals, problem),
    spill.GetSpend({}).then(spendTable, problem),
    spill.ListOrders({}).then(orderCard, problem),
    fleet.ListPools({}).then(sleepCard, problem),
  ]);
  const failure = choiceFilter("lost", "Failure", [
    ["", "The policy's failure"],
    ["cluster", "Loss of a cluster"],
    ["region", "Loss of a region"],
  ]);
  return [
    heading("Capacity", { text: "What rented clusters cost, which tenants are expected, and the room that is left after a failure." }),
    card("Spend", spend),
    orders,
    sleep,
    card("Expected arrivals", forecast),
    card("Headroom", room, failure),
  ];
}

/** @param {T.ListPoolsResponse} answer */
function sleepCard({ pools }) {
  const shown = pools.filter(({ spec, status }) => status?.sleep?.maySleep || spec?.sleepShare);
  const share = (/** @type {number | undefined} */ value) => (value === undefined ? NONE : `${value}%`);
  const list = table(
    [
      { title: "Pool", cell: ({ name }) => name },
      { title: "May sleep", look: "number", cell: ({ status }) => number(status?.sleep?.maySleep ?? 0) },
      { title: "Asleep", look: "number", cell: ({ status }) => number(status?.sleep?.asleep ?? 0) },
      { title: "Idle", look: "number", cell: ({ status }) => cpuAndMemory(status?.sleep?.idle) },
      { title: "Saved", look: "number", cell: ({ status }) => cpuAndMemory(status?.sleep?.saved) },
      { title: "Peak awake", look: "number", cell: ({ status }) => share(status?.peakAwakePermille && status.peakAwakePermille / 10) },
      { title: "Share", look: "number", cell: ({ spec }) => share(spec?.sleepShare ?? 100) },
      { title: "Recommended", look: "number", cell: ({ status }) => share(status?.recommendedSleepShare) },
    ],
    shown,
    ({ name }) => name,
  );
  return shown.length > 0 && card("Sleep", list);
}

/** @param {T.GetHeadroomResponse} answer */
function headroom({ survive, enforced, headrooms }) {
  if (headrooms.length === 0) return empty("The fleet has no clusters");
  const lost = label(survive, "FAILURE_TO_SURVIVE_").toLowerCase();
  const failing = headrooms.filter(({ survives }) => !survives).length;
  const verdict =
    failing > 0
      ? `For ${count(failing, lost)}, the rest of the fleet has too little room.`
      : `The fleet has room for the loss of any one ${lost}.`;
  const list = pagedTable(
    [
      { title: `Lost ${lost}`, cell: (room) => (lost === "cluster" ? link("clusters", room.lost) : room.lost) },
      { title: "Its tenants", cell: ({ survives }) => (survives ? badge("Fit elsewhere", "good") : badge("Do not fit", "bad")) },
      { title: "Room used", cell: ({ needs, room }) => (room > 0 ? meter(needs / room) : NONE) },
      { title: "Needed", look: "number", cell: ({ needs }) => number(needs) },
      { title: "Room elsewhere", look: "number", cell: ({ room }) => number(room) },
      { title: "Spare", look: "number", cell: ({ spare }) => number(spare) },
      { title: "Scarce", look: "number", cell: ({ scarce }) => LIMITS.find(({ name }) => name === scarce)?.title },
    ],
    headrooms,
    (room) => room.lost,
  );
  const policy = enforced ? "Admission keeps this room." : "The policy does not reserve this room.";
  return [h("p.body", verdict, h("span.quiet", ` ${policy} Figures are in average tenants.`)), list];
}

/** @param {T.GetForecastResponse} forecast */
function arrivals({ startTime, segments }) {
  if (!startTime || segments.length === 0) return empty("There is no forecast yet", "The service learns it from the tenants that arrive.");
  const total = (/** @type {T.SegmentForecast} */ { hours }) => sum(hours.map(({ arrivalsMilli }) => arrivalsMilli)) / 1000;
  /** @type {[number, number][]} */
  const points = Array.from({ length: FORECAST_HOURS }, (_, hour) => [
    Date.parse(startTime) + hour * HOUR_MS,
    sum(segments.map(({ hours }) => hours[hour]?.arrivalsMilli ?? 0)) / 1000,
  ]);
  // A multiple of four gives the grid lines whole numbers.
  const max = Math.ceil(Math.max(1, ...points.map(([, value]) => value)) / 4) * 4;
  const summary = `${count(sum(segments.map(total)), "tenant")} are expected in ${FORECAST_HOURS} hours`;
  return [
    timeChart({ summary, series: [{ name: "New tenants per hour", tone: "busy", look: "area", points }], max, format: number }),
    pagedTable(
      [
        { title: "Class", cell: (segment) => segment.class || "All others" },
        { title: "Region", cell: ({ region }) => region || "Any" },
        { title: "Model", cell: ({ model }) => model },
        { title: `Next ${FORECAST_HOURS} hours`, look: "number", cell: (segment) => number(total(segment)) },
        { title: "Error so far", look: "number", cell: ({ errorPercent }) => (errorPercent === undefined ? NONE : `${errorPercent}%`) },
      ],
      segments.toSorted((a, b) => total(b) - total(a)),
      (segment) => `${segment.class}/${segment.region}`,
      "classes",
    ),
  ];
}

/** @param {T.GetSpendResponse} answer */
function spendTable({ pools }) {
  if (pools.length === 0)
    return empty("No pool rents clusters", "A pool with the field `cloud` rents them when the other clusters fill up.");
  /** @type {(micros: number, limit: number | undefined, currency: string) => T.Content} */
  const against = (micros, limit, currency) => [
    money(micros, currency),
    h("p.quiet", limit === undefined ? "no limit" : `of ${money(limit, currency)}`),
  ];
  return [
    pools.map(({ pool, shortage }) => shortage && notice("bad", `Pool ${pool}: ${shortage.message}`)),
    table(
      [
        {
          title: "Pool",
          look: "text",
          cell: ({ pool, lastFailure }) => [h("strong", pool), !!lastFailure && h("p.quiet", `Last failure: ${lastFailure}`)],
        },
        { title: "Clusters", look: "number", cell: ({ clusters }) => number(clusters) },
        { title: "Nodes", look: "number", cell: ({ nodes }) => number(nodes) },
        { title: "Per hour", look: "number", cell: (pool) => against(pool.hourMicros, pool.hourLimitMicros, pool.currency) },
        {
          title: "This month",
          look: "number",
          cell: (pool) => against(pool.months[0]?.totalMicros ?? 0, pool.monthLimitMicros, pool.currency),
        },
        { title: "Saved", look: "number", cell: ({ months, currency }) => money(months[0]?.savedMicros ?? 0, currency) },
      ],
      pools,
      ({ pool }) => pool,
    ),
  ];
}

/** @param {T.ListOrdersResponse} answer */
function orderCard({ orders }) {
  const list = pagedTable(
    [
      { title: "Cluster", cell: ({ name, stage }) => (stage === "ORDER_STAGE_RELEASED" ? name : link("clusters", name)) },
      { title: "Stage", cell: ({ stage }) => badge(label(stage, "ORDER_STAGE_"), TONES[stage] ?? "quiet") },
      {
        title: "Provider",
        look: "text",
        cell: ({ report }) => (report ? [label(report.progress, "ORDER_PROGRESS_"), h("p.quiet", report.message)] : NONE),
      },
      { title: "Nodes ready", look: "number", cell: ({ report, nodes }) => `${number(report?.readyNodes ?? 0)} of ${number(nodes)}` },
      { title: "Tenants", look: "number", cell: ({ tenants }) => number(tenants) },
      { title: "Per hour", look: "number", cell: ({ hourMicros }) => money(hourMicros) },
      { title: "Ordered", look: "number", cell: ({ orderTime }) => time(orderTime) },
    ],
    orders,
    ({ name }) => name,
    "orders",
  );
  return orders.length > 0 && card("Rented clusters", list);
}

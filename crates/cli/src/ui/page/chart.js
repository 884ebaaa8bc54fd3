// Draws values over time as lines.

/** @import * as T from "./types.js" */
import { h, svg } from "./dom.js";
import { HOUR_MS } from "./format.js";
import { legend } from "./parts.js";

/** Steps between the labels of the time axis in hours. The chart takes the first step that needs at most `MAX_LABELS` labels. */
const STEPS = [1, 3, 6, 12, 24, 48, 168];
const MAX_LABELS = 8;
/** The heights of the grid lines, as shares of the maximum. */
const GRID = [0, 0.25, 0.5, 0.75, 1];

/**
 * @typedef {object} Series
 * @property {string} name
 * @property {T.Tone} tone
 * @property {[timeMs: number, value: number][]} points In the order of time.
 * @property {"area" | "dashed"} [look]
 */

/**
 * @param {object} chart
 * @param {string} chart.summary What the chart shows, for people who cannot see it.
 * @param {Series[]} chart.series The points of the first series can be read with the mouse.
 * @param {number} chart.max The value at the top.
 * @param {(value: number) => string} chart.format
 */
export function timeChart({ summary, series, max, format }) {
  const times = series.flatMap(({ points }) => points.map(([time]) => time));
  const start = Math.min(...times);
  const end = Math.max(...times, start + HOUR_MS);
  const x = (/** @type {number} */ time) => ((time - start) / (end - start)) * 100;
  const y = (/** @type {number} */ value) => 100 - Math.min(value / max, 1) * 100;

  const grid = GRID.map((share) => {
    const at = `${y(share * max)}%`;
    return [
      svg("line", { x1: 0, x2: "100%", y1: at, y2: at }),
      svg("text", { x: -8, y: at, dy: 4, "text-anchor": "end" }, format(share * max)),
    ];
  });
  const labels = ticks(start, end).map(([time, text]) =>
    svg("text.tick", { x: `${x(time)}%`, y: "100%", dy: 20, "text-anchor": "middle" }, text),
  );
  const lines = series.map(({ points, tone, look = "" }) => {
    const path = points.map(([time, value]) => `${x(time).toFixed(2)},${y(value).toFixed(2)}`).join(" ");
    const base = `${x(points.at(-1)?.[0] ?? end)},100 ${x(points[0]?.[0] ?? start)},100`;
    return [look === "area" && svg(`polygon.${tone}`, { points: `${path} ${base}` }), svg(`polyline.${tone}.${look}`, { points: path })];
  });
  const readings = (series[0]?.points ?? []).map(([time, value]) => {
    const title = svg("title", `${new Date(time).toLocaleString([], { dateStyle: "medium", timeStyle: "short" })}: ${format(value)}`);
    return svg("rect", { x: x(time - HOUR_MS / 2), width: x(start + HOUR_MS), height: 100 }, title);
  });
  const plot = svg("svg", { viewBox: "0 0 100 100", preserveAspectRatio: "none" }, lines, readings);
  const names = series.map(({ name, tone }) => ({ text: name, tone }));
  return h("figure.chart", svg("svg", { role: "img", "aria-label": summary }, grid, labels, plot), legend(names));
}

/**
 * Times for the axis with their labels, counted from a local midnight.
 * @param {number} start
 * @param {number} end
 */
function ticks(start, end) {
  const step = STEPS.find((hours) => end - start <= hours * HOUR_MS * MAX_LABELS) ?? 672;
  /** @type {[number, string][]} */
  const found = [];
  const tick = new Date(start);
  for (tick.setHours(0, 0, 0, 0); tick.getTime() <= end; tick.setHours(tick.getHours() + step)) {
    const text = tick.getHours() === 0 ? tick.toLocaleDateString("en", { month: "short", day: "numeric" }) : `${tick.getHours()}:00`;
    if (tick.getTime() >= start) found.push([tick.getTime(), text]);
  }
  return found;
}

// Writes numbers, sizes, times and names of states for people.

/** @import * as T from "./types.js" */
import { clockLagMs } from "./api.js";

/** Milliseconds of an hour. */
export const HOUR_MS = 3_600_000;
/** Units of durations in seconds, largest first. */
const TIME_UNITS = /** @type {const} */ ([
  ["d", 86_400],
  ["h", 3600],
  ["min", 60],
  ["s", 1],
]);
const BYTE_UNITS = ["B", "KiB", "MiB", "GiB", "TiB", "PiB"];

/** Shown where a value does not exist. */
export const NONE = "–";

/**
 * A number with one decimal below 10, and with none from there on.
 * @param {number} value
 */
export const number = (value) => value.toLocaleString("en", { maximumFractionDigits: Math.abs(value) < 10 ? 1 : 0 });

/**
 * As in `1 tenant` and `2,000 tenants`.
 * @param {number} value
 * @param {string} noun
 */
export const count = (value, noun) => `${number(value)} ${noun}${value === 1 ? "" : "s"}`;

/** @param {number[]} values */
export const sum = (values) => values.reduce((total, value) => total + value, 0);

/**
 * A share from 0 to 1 in whole percent. It is rounded down, so that only a full cluster shows 100%.
 * @param {number} share
 */
export const percent = (share) => (share > 0 && share < 0.01 ? "<1%" : `${Math.floor(share * 100 + 1e-9)}%`);

/** @param {number} value */
export function bytes(value) {
  const unit = Math.min(Math.floor(Math.log2(Math.max(Math.abs(value), 1)) / 10), BYTE_UNITS.length - 1);
  return `${number(value / 1024 ** unit)} ${BYTE_UNITS[unit]}`;
}

/**
 * An amount in the unit of its limit.
 * @param {string} limit `tenants`, or the name of a resource in the API.
 * @param {number} value
 */
export function amount(limit, value) {
  if (limit === "cpu" && Math.abs(value) < 100) return `${Math.round(value) / 1000} cores`;
  if (limit === "cpu") return count(value / 1000, "core");
  return limit === "memory" || limit === "storage" ? bytes(value) : number(value);
}

/**
 * @param {number} micros Millionths of the currency.
 * @param {string} [currency]
 */
export function money(micros, currency = "") {
  return `${(micros / 1e6).toLocaleString("en", { minimumFractionDigits: 2, maximumFractionDigits: 2 })} ${currency}`.trim();
}

/** @param {number} seconds */
function span(seconds) {
  const [unit, size] = TIME_UNITS.find(([, size]) => seconds >= size) ?? ["s", 1];
  return `${number(seconds / size)} ${unit}`;
}

/** @param {string | undefined} value A duration of the API, as in `90.5s`. */
export const duration = (value) => (value ? span(Number.parseFloat(value)) : NONE);

/**
 * Negative for a time in the past.
 * @param {string} time A time of the API.
 * @param {T.Clock} [clock]
 */
export const secondsUntil = (time, clock = "service") => (Date.parse(time) - Date.now() + (clock === "service" ? clockLagMs : 0)) / 1000;

/**
 * As in `5 min ago` and `in 3 d`.
 * @param {string} time A time of the API.
 * @param {T.Clock} [clock]
 */
export function relative(time, clock) {
  const seconds = secondsUntil(time, clock);
  if (Math.abs(seconds) < 60) return seconds > 1 ? "within a minute" : "just now";
  return seconds > 0 ? `in ${span(seconds)}` : `${span(-seconds)} ago`;
}

/** @param {string} text */
export const capitalised = (text) => text.charAt(0).toUpperCase() + text.slice(1);

/**
 * The name of an enum's value without its prefix: `KIND_VOLUME_LOST` gives `Volume lost`. A value that this version does not know is a number.
 * @param {string | number} value
 * @param {string} prefix
 */
export const label = (value, prefix) => capitalised(String(value).replace(prefix, "").replaceAll("_", " ").toLowerCase());

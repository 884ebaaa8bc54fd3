// Keeps costly reads out of the refresh that runs every few seconds: scans of all tenants, and questions to agents.

/** @import * as T from "./types.js" */
import { h } from "./dom.js";
import { refresh } from "./route.js";

/** The pause of a page for which the service reads every tenant. */
export const SCAN_PAUSE_MS = 60_000;

/**
 * Lengthens the pause of the page that contains this note. The note shows the time of the read, and has a button that reads again.
 * @param {number} pauseMs
 */
export function slowPace(pauseMs) {
  const again = h("button", { type: "button", onclick: refresh }, "Read again");
  return h("p.pace.quiet", { "data-pause-ms": pauseMs, "data-key": "pace" }, `Read at ${new Date().toLocaleTimeString()}`, again);
}

/**
 * The pause that a view asks for with `slowPace`, or 0.
 * @param {Element} view
 */
export const wantedPauseMs = (view) => Number(view.querySelector("[data-pause-ms]")?.getAttribute("data-pause-ms") ?? 0);

/**
 * The last result of a read in the background. Both fields are absent until the first read has ended.
 * @template Answer
 * @typedef {{answer?: Answer, error?: unknown}} Result
 */

/** @type {Map<string, {result: Result<unknown>, version: string, dueMs: number}>} */
const reads = new Map();

/**
 * Returns the last result at once, so that a slow agent does not delay the page. Refreshes the page when a new result arrives.
 * @template Answer
 * @param {string} key Identifies the read on the present page.
 * @param {{version: string, lifeMs: number}} validity The read is repeated when `version` changes, or after `lifeMs`.
 * @param {() => Promise<Answer>} read
 */
export function inBackground(key, { version, lifeMs }, read) {
  const entry = reads.get(key) ?? { result: {}, version, dueMs: 0 };
  reads.set(key, entry);
  const isRunning = entry.dueMs === Number.POSITIVE_INFINITY;
  if (!isRunning && (entry.version !== version || entry.dueMs <= performance.now())) {
    Object.assign(entry, { version, dueMs: Number.POSITIVE_INFINITY });
    const keep = (/** @type {Result<Answer>} */ result) => {
      Object.assign(entry, { result, dueMs: performance.now() + lifeMs });
      if (reads.get(key) === entry) refresh();
    };
    read().then(
      (answer) => keep({ answer }),
      (error) => keep({ error }),
    );
  }
  return /** @type {Result<Answer>} */ (entry.result);
}

/** Drops all results of `inBackground`. */
export const forgetReads = () => reads.clear();

/**
 * The validity of an agent's answer about a tenant. It ends early when the tenant changes.
 * @param {T.Tenant} tenant
 * @param {number} lifeMs
 */
export const untilChanged = ({ revision, status }, lifeMs) => ({
  version: [revision?.index, status?.state, status?.trouble?.kind, status?.binding?.cluster].join(),
  lifeMs,
});

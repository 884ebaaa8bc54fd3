// Parts that several pages show: headings, cards, badges, bars and messages.

/** @import * as T from "./types.js" */
import { hasStatus, mayOperate, Problem } from "./api.js";
import { h } from "./dom.js";
import { capitalised, NONE, number, percent, relative, sum } from "./format.js";
import { mayManageTenants, seesSection } from "./roles.js";
import { address } from "./route.js";

/** The most names in a list of `links`. */
const MAX_LINKS = 3;
/** From these shares on, a bar has the colour of a warning, and of an error. */
export const FILL = { warn: 0.8, bad: 0.95 };

/**
 * @param {string} title
 * @param {{badges?: T.Content, text?: T.Content, actions?: T.Content}} more
 */
export function heading(title, { badges, text, actions }) {
  return h(
    "header.heading",
    h("div", h("div.title", h("h1", title), badges), text ? h("p.quiet", text) : false),
    h("div.actions", actions),
  );
}

/**
 * @param {string} title
 * @param {T.Content} content
 * @param {T.Content} [aside] Shown opposite the title.
 */
export const card = (title, content, aside) =>
  h("section.card", { "aria-label": title, "data-key": title }, h("header", h("h2", title), h("div.actions", aside)), content);

/**
 * Large figures, each with a name and a remark.
 * @param {[name: string, figure: T.Content, remark?: T.Content][]} items
 */
export const tiles = (items) =>
  h(
    "dl.tiles",
    items.map(([name, figure, remark]) => h("div", h("dt", name), h("dd.figure", figure), h("dd.quiet", remark))),
  );

/**
 * Names and values. Items without a value are left out.
 * @param {[name: string, value: T.Content][]} items
 */
export const facts = (items) =>
  h(
    "dl.facts",
    items.map(([name, value]) => !!value && [h("dt", name), h("dd", value)]),
  );

/**
 * @param {string} text
 * @param {T.Tone} tone
 */
export const badge = (text, tone) => h(`span.badge.${tone}`, text);

/**
 * A link to an object, or only its name if the role may not see it.
 * @param {string} section
 * @param {string | undefined} name
 */
export function link(section, name) {
  if (!name) return NONE;
  return seesSection(section) ? h("a.name", { href: address(section, name) }, name) : name;
}

/**
 * The first of some objects, as in `a, b, c and 7 more`.
 * @param {string | undefined} section Absent if the objects have no pages.
 * @param {string[]} names
 * @param {number} total
 */
export function links(section, names, total) {
  const named = names.slice(0, MAX_LINKS).map((name, index) => [index > 0 && ", ", section ? link(section, name) : name]);
  return [named, total > named.length && ` and ${number(total - named.length)} more`];
}

/** @param {{source: string, target: string}} move */
export const fromTo = ({ source, target }) => [link("clusters", source), " → ", target ? link("clusters", target) : "chosen later"];

/**
 * @param {string | undefined} value A time of the API.
 * @param {T.Clock} [clock]
 */
export const time = (value, clock) =>
  value ? h("time", { datetime: value, title: new Date(value).toLocaleString() }, relative(value, clock)) : NONE;

/**
 * A button for operators.
 * @type {typeof button}
 */
export const action = (text, run, look) => mayOperate() && button(text, run, look);

/**
 * A button for operators and clients.
 * @type {typeof button}
 */
export const tenantAction = (text, run, look) => mayManageTenants() && button(text, run, look);

/**
 * A button that cannot be pressed again while `run` is under way.
 * @param {string} text
 * @param {() => unknown} run
 * @param {"primary" | "danger" | ""} [look]
 * @returns {HTMLElement | false}
 */
function button(text, run, look = "") {
  /** @type {T.Handler} */
  const onclick = async (event) => {
    const button = /** @type {HTMLElement} */ (event.currentTarget);
    if (button.ariaBusy) return;
    button.ariaBusy = "true";
    await run();
    button.ariaBusy = null;
  };
  return h(`button.${look}`, { type: "button", "data-key": text, onclick }, text);
}

/** @param {number} share */
export const toneOfFill = (share) => (share >= FILL.bad ? "bad" : share >= FILL.warn ? "warn" : "busy");

/**
 * A bar and its percentage.
 * @param {number} share From 0 to 1; more if a limit is exceeded.
 * @param {string} [title]
 */
export function meter(share, title) {
  const filled = h(`span.${toneOfFill(share)}`, { style: { width: `${Math.min(share, 1) * 100}%` } });
  return h("span.meter", { title }, h("span.bar", filled), h("span", percent(share)));
}

/** @typedef {[name: string, count: number, tone: T.Tone][]} Shares */

/**
 * One bar that is divided into parts. With `hasLegend`, the counts follow below it.
 * @param {Shares} parts
 */
export function progress(parts, hasLegend = false) {
  const total = sum(parts.map(([, count]) => count));
  const shown = parts.filter(([, count]) => count > 0).map(([name, count, tone]) => ({ text: `${number(count)} ${name}`, count, tone }));
  const title = shown.map(({ text }) => text).join(", ");
  const pieces = shown.map(({ count, tone }) => h(`span.${tone}`, { style: { width: `${(count / total) * 100}%` } }));
  return [h("span.bar", { role: "img", "aria-label": title, title }, pieces), hasLegend && legend(shown)];
}

/** @param {{text: string, tone: T.Tone}[]} items */
export const legend = (items) =>
  h(
    "ul.legend",
    items.map(({ text, tone }) => h("li", h(`span.swatch.${tone}`), text)),
  );

/**
 * Shows the parts of a message between backticks as code.
 * @param {string} message
 */
export const prose = (message) => message.split("`").map((part, index) => (index % 2 ? h("code", part) : part));

/**
 * Stands in for a list without items.
 * @param {string} title
 * @param {string} [text] What makes items appear.
 */
export const empty = (title, text = "") => h("div.empty", h("strong", title), h("p.quiet", prose(text)));

/**
 * @param {T.Tone} tone
 * @param {string} message
 * @param {T.Content} [more]
 */
export const notice = (tone, message, more) => h(`div.notice.${tone}`, h("p", prose(capitalised(message))), more);

/**
 * Why the purpose of a drain, plan or roll-out does not hold, or is unknown.
 * @param {T.OperationVerdict | undefined} verdict
 */
export function verdictNotice(verdict) {
  if (verdict?.result === "RESULT_UNKNOWN") return notice("warn", verdict.message);
  return verdict?.result === "RESULT_FAILED" && verdict.reason !== "REASON_NOT_BEGUN" && notice("bad", verdict.message);
}

/**
 * Shows the result of `inBackground`. A refusal is no error here, because only the service knows which logs a client may read.
 * @template Answer
 * @param {import("./pace.js").Result<Answer>} result
 * @param {(answer: Answer) => T.Content} content
 */
export function whenRead({ answer, error }, content) {
  if (answer) return content(answer);
  if (!(error instanceof Error)) return h("p.body.quiet", "Reading…");
  return notice(hasStatus(error, 403) ? "quiet" : "warn", error.message);
}

/**
 * An error with its next steps.
 * @param {unknown} error
 */
export function problem(error) {
  const hints = error instanceof Problem ? error.hints : [];
  const message = error instanceof Error ? error.message : String(error);
  return h(
    "div.notice.bad",
    { role: "alert" },
    h("p", prose(capitalised(message))),
    hints.map((hint) => h("p.quiet", "Next: ", prose(hint))),
  );
}

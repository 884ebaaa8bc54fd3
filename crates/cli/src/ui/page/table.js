// Tables with filters, sorting and pages. Their state is in the address.

/** @import * as T from "./types.js" */
import { h } from "./dom.js";
import { number } from "./format.js";
import { addressWith, currentRoute, refresh } from "./route.js";

/** Rows of one page. */
export const PAGE_SIZE = 50;
/** Pause after a key before a search begins. */
const TYPING_PAUSE_MS = 200;

/**
 * @template Row
 * @typedef {object} Column
 * @property {string} title
 * @property {(row: Row) => T.Content} cell
 * @property {"number" | "text" | "actions" | ""} [look] Numbers and actions are aligned to the right. Text may have several lines.
 * @property {(a: Row, b: Row) => number} [order] Makes the column sortable.
 */

/**
 * @template Row
 * @param {Column<Row>[]} columns
 * @param {Row[]} rows
 * @param {(row: Row) => string} key Identifies a row when the table is updated.
 */
export function table(columns, rows, key) {
  const line = (/** @type {Row} */ row) =>
    h(
      "tr",
      { "data-key": key(row) },
      // On a phone, a row is a list, and each cell shows the title of its column.
      columns.map(({ title, cell, look = "" }) => h(`td.${look}`, { "data-title": title }, h("div.cell", cell(row)))),
    );
  return h("div.table", h("table", h("thead", h("tr", columns.map(columnHead))), h("tbody", rows.map(line))));
}

/**
 * @template Row
 * @param {Column<Row>} column
 */
function columnHead({ title, look = "", order }) {
  const isSorted = !!order && currentRoute().query.get("sort") === title;
  const sort = h("a", { href: addressWith({ sort: isSorted ? "" : title, page: "" }), title: `Sort by ${title}` }, title, isSorted && " ↓");
  return h(`th.${look}`, { scope: "col", "aria-sort": isSorted && "other" }, order ? sort : h("span", title));
}

/**
 * A table of which the browser has all rows, sorted and cut into pages as the address says.
 * @template Row
 * @param {Column<Row>[]} columns
 * @param {Row[]} rows
 * @param {(row: Row) => string} key
 * @param {string} [parameter] Name of the page number in the address. Each table of a page needs its own.
 */
export function pagedTable(columns, rows, key, parameter = "page") {
  const { query } = currentRoute();
  const order = columns.find(({ title }) => title === query.get("sort"))?.order;
  const pages = Math.max(Math.ceil(rows.length / PAGE_SIZE), 1);
  const page = Math.min(Math.max(Math.trunc(Number(query.get(parameter))) || 1, 1), pages);
  const first = (page - 1) * PAGE_SIZE;
  const shown = (order ? rows.toSorted(order) : rows).slice(first, first + PAGE_SIZE);
  const to = (/** @type {number} */ other) => other >= 1 && other <= pages && addressWith({ [parameter]: String(other) });
  const position = `${number(first + 1)}–${number(first + shown.length)} of ${number(rows.length)}`;
  return [table(columns, shown, key), pages > 1 && pager(position, to(page - 1), to(page + 1))];
}

/**
 * @param {string} position
 * @param {string | false} previous Address of the previous page, if there is one.
 * @param {string | false} next
 */
export function pager(position, previous, next) {
  const step = (/** @type {string} */ text, /** @type {string | false} */ href) => h("a.button", { href }, text);
  return h("nav.pager", { "aria-label": "Pages" }, h("span.quiet", position), step("Previous", previous), step("Next", next));
}

/** The timer of a search that has not begun. */
let typing = 0;

/**
 * Changes a filter, and returns to the first page.
 * @param {string} name
 * @param {number} pauseMs
 * @returns {T.Handler}
 */
const setFilter = (name, pauseMs) => (event) => {
  const { value } = /** @type {HTMLInputElement} */ (event.target);
  history.replaceState(null, "", addressWith({ [name]: value.trim(), page: "", after: "" }));
  clearTimeout(typing);
  typing = window.setTimeout(refresh, pauseMs);
};

/**
 * A text field whose value is the parameter `name` of the address.
 * @param {string} name
 * @param {string} title
 */
export function searchFilter(name, title) {
  const value = currentRoute().query.get(name) ?? "";
  const attributes = {
    type: "search",
    placeholder: title,
    "aria-label": title,
    autocomplete: "off",
    autocapitalize: "off",
    spellcheck: "false",
  };
  return h("input", attributes, { value, "data-from-address": true, oninput: setFilter(name, TYPING_PAUSE_MS) });
}

/**
 * A list of choices whose value is the parameter `name` of the address.
 * @param {string} name
 * @param {string} title
 * @param {[value: string, text: string][]} choices
 */
export function choiceFilter(name, title, choices) {
  const chosen = currentRoute().query.get(name);
  const options = choices.map(([value, text]) => h("option", { value, selected: value === chosen }, text));
  return h("select", { "aria-label": title, "data-from-address": true, onchange: setFilter(name, 0) }, options);
}

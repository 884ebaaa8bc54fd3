// Finds tenants by name, owner, hostname or label. A filter of the API has no OR, so a search asks once for each meaning of its text.

/** @import * as T from "./types.js" */
import { hasStatus, placement } from "./api.js";
import { h } from "./dom.js";
import { address } from "./route.js";
import { PAGE_SIZE } from "./table.js";

export const SEARCH_TITLE = "Name, owner, hostname or label=value";
/** For a hostname, the wildcards of this many parent domains are searched too. */
const MAX_WILDCARDS = 3;

/**
 * A value in a filter. No name contains a quotation mark, and the filter language cannot escape one.
 * @param {string} value
 */
export const quoted = (value) => `"${value.replaceAll('"', "")}"`;

/**
 * Key and value of a text such as `plan=pro`; absent for other texts. The service has no index of labels.
 * @param {string} text
 */
export const labelIn = (text) => text.match(/^([\w./-]+)\s*=\s*(.*)$/)?.slice(1);

/**
 * The terms of which a tenant must match one.
 * @param {string} text
 */
function meanings(text) {
  const [key, value = ""] = labelIn(text) ?? [];
  if (key) return [`label.${key} = ${quoted(value)}`];
  const prefix = text.toLowerCase().replace(/\*$/, "");
  const names = /^[a-z0-9-]+$/.test(prefix) ? [`name : ${quoted(`${prefix}*`)}`] : [];
  const owners = [...new Set([text, text.toLowerCase()])].map((owner) => `owner = ${quoted(owner)}`);
  return [...names, ...owners, ...hostnamesIn(text).map((hostname) => `hostname = ${quoted(hostname)}`)];
}

/**
 * The hostname in a text, which may be a whole URL, and the wildcards that cover it.
 * @param {string} text
 */
function hostnamesIn(text) {
  const url = text.includes("://") ? text : `https://${text}`;
  if (!URL.canParse(url)) return [text];
  const labels = new URL(url).hostname.replace("%2A", "*").replace(/\.$/, "").split(".");
  const wildcards = labels.slice(2, 2 + MAX_WILDCARDS).map((_, index) => ["*", ...labels.slice(index + 1)].join("."));
  return [labels.join("."), ...wildcards];
}

/**
 * The first tenants in the order of their names.
 * @param {string} text Empty matches all tenants.
 * @param {string[]} terms Terms that must match too.
 */
export async function findTenants(text, terms) {
  const list = (/** @type {string[]} */ all) => placement.ListTenants({ filter: all.join(" AND "), pageSize: PAGE_SIZE });
  const results = await Promise.allSettled(text ? meanings(text).map((meaning) => list([meaning, ...terms])) : [list(terms)]);
  const pages = results.flatMap((result) => (result.status === "fulfilled" ? [result.value] : []));
  for (const result of results) {
    // The service refuses a text that is no valid owner, or an owner that a client may not see. The other meanings still count.
    if (result.status === "rejected" && (pages.length === 0 || !isRefusal(result.reason))) throw result.reason;
  }
  // The service may end a page early. The merged list is complete only up to the first such end.
  const [end] = pages.flatMap(({ tenants, nextPageToken }) => (nextPageToken ? [tenants.at(-1)?.name ?? ""] : [])).sort();
  const byName = new Map(pages.flatMap(({ tenants }) => tenants).map((tenant) => [tenant.name, tenant]));
  const found = [...byName.values()].filter(({ name }) => !end || name <= end).sort((a, b) => (a.name < b.name ? -1 : 1));
  return { tenants: found.slice(0, PAGE_SIZE), hasMore: !!end || found.length > PAGE_SIZE };
}

/** @param {unknown} error */
export const isRefusal = (error) => hasStatus(error, 400) || hasStatus(error, 403);

/** The search field of every page. It opens the only tenant that matches, or else the list. */
export function searchBox() {
  const attributes = { type: "search", placeholder: "Find a tenant", title: SEARCH_TITLE, "aria-label": "Find a tenant" };
  const plain = { autocomplete: "off", autocapitalize: "off", spellcheck: "false" };
  const field = /** @type {HTMLInputElement} */ (h("input", attributes, plain));
  /** @type {T.Handler} */
  const onsubmit = async (event) => {
    event.preventDefault();
    const [q, from] = [field.value.trim(), location.hash];
    // The list repeats the search and shows its errors. A label goes there at once, to spare the service a second scan.
    const found = q && !labelIn(q) ? await findTenants(q, []).catch(() => undefined) : undefined;
    if (location.hash !== from) return;
    const only = found?.tenants.length === 1 && !found.hasMore && found.tenants[0];
    field.value = "";
    location.hash = only ? address("tenants", only.name) : address("tenants", "", { q });
  };
  return h("form.search", { role: "search", onsubmit }, field);
}

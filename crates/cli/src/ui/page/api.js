// Calls the placement service through `roadstead ui` or a portal, and holds the session.

/** @import * as T from "./types.js" */

/** Name of the session key in `localStorage`. Only pages with the same host and port can read it. */
const KEY = "roadstead-session";
/** Name of the page's address in `sessionStorage`, while the browser is at the provider of logins. */
const RETURN = "roadstead-return";
/** The portal's codes for which `roadstead ui` has the status 422. Views see the same status from both. */
const REFUSALS = ["FAILED_PRECONDITION", "RESOURCE_EXHAUSTED", "UNIMPLEMENTED", "INTERNAL", "DATA_LOSS"];
/** The most objects that the service returns in one page. */
const MAX_PAGE_SIZE = 5000;
/** How long `clockLagMs` is used before it is read again. An outage that the page has noticed ends this time. */
const CLOCK_LAG_LIFE_MS = 60_000;

/** A failed call, with next steps for the user. */
export class Problem extends Error {
  /**
   * @param {number} status The HTTP status; 0 if there was no answer.
   * @param {string} message
   * @param {string[]} hints
   */
  constructor(status, message, hints = []) {
    super(message);
    this.status = status;
    this.hints = hints;
  }
}

/**
 * Whether a call failed with this HTTP status.
 * @param {unknown} error
 * @param {number} status
 */
export const hasStatus = (error, status) => error instanceof Problem && error.status === status;

/** Where this browser logs in, if a portal serves the page. A portal keeps the session in a cookie. */
export let loginAddress = "";

/**
 * @param {string} path
 * @param {object} [request]
 * @param {string | null} [secret]
 */
async function post(path, request = {}, secret = localStorage.getItem(KEY)) {
  const headers = new Headers(secret && !loginAddress ? { authorization: `Bearer ${encodeURIComponent(secret)}` } : {});
  const response = await fetch(path, { method: "POST", headers, body: JSON.stringify(request) }).catch(() => {
    if (loginAddress) throw new Problem(0, "the portal does not answer", ["check your network"]);
    throw new Problem(0, "`roadstead ui` does not answer", ["start it again, and open the link that it prints"]);
  });
  loginAddress = response.headers.get("roadstead-login") ?? loginAddress;
  if (response.ok) return response.json();
  const answer = await response.json().catch(() => ({ message: response.statusText || `status ${response.status}` }));
  const { message, hints, code } = answer.error ?? answer;
  throw new Problem(REFUSALS.includes(code) ? 422 : response.status, message, hints);
}

/** @type {T.Identity} */
export let identity = { role: "", name: "", servers: [] };

/** The tabs of a browser share one session. Each tab announces the session's holder, and tabs that show another holder load again. */
const tabs = new BroadcastChannel(KEY);
const holder = () => `${identity.role}:${identity.name}`;
tabs.onmessage = ({ data }) => data === holder() || location.reload();

/**
 * Exchanges the token of a link for a session.
 * @param {string} token
 */
export async function signIn(token) {
  localStorage.setItem(KEY, (await post("/sign-in", {}, token)).key);
}

/** Reads `identity`. Fails if this browser has no session. */
export async function identify() {
  identity = await post("/identity");
  tabs.postMessage(holder());
  const earlier = sessionStorage.getItem(RETURN);
  sessionStorage.removeItem(RETURN);
  if (earlier) history.replaceState(null, "", earlier);
}

/** Goes to the provider of logins. Afterwards, `identify` returns to the present view. */
export function logIn() {
  sessionStorage.setItem(RETURN, location.hash);
  location.assign(loginAddress);
}

/** Ends the session at a portal. */
export async function logOut() {
  await post("/logout");
  tabs.postMessage(null);
  location.reload();
}

/** Lets `roadstead ui` print a new link in its terminal. */
export const requestLink = () => post("/link");

/** Whether the page offers changes. The service checks the role again in every call. */
export const mayOperate = () => ["admin", "operator"].includes(identity.role);

/** Whether the role may read more than tenants. */
export const seesFleet = () => mayOperate() || identity.role === "viewer";

/**
 * @template Service
 * @param {string} name
 * @returns {T.Calls<Service>}
 */
function service(name) {
  /** @type {ProxyHandler<T.Calls<Service>>} */
  const handler = { get: (_, method) => (/** @type {object} */ request) => post(`/api/${name}/${String(method)}`, request) };
  return new Proxy(Object.create(null), handler);
}

/** @type {T.Calls<T.AdminService>} */
export const admin = service("AdminService");
/** @type {T.Calls<T.BackupService>} */
export const backups = service("BackupService");
/** @type {T.Calls<T.InstanceService>} */
export const instances = service("InstanceService");
/** @type {T.Calls<T.UsageService>} */
export const usage = service("UsageService");
/** @type {T.Calls<T.FleetService>} */
export const fleet = service("FleetService");
/** @type {T.Calls<T.PlacementService>} */
export const placement = service("PlacementService");
/** @type {T.Calls<T.MigrationService>} */
export const migrations = service("MigrationService");
/** @type {T.Calls<T.PlanService>} */
export const plans = service("PlanService");
/** @type {T.Calls<T.RolloutService>} */
export const rollouts = service("RolloutService");
/** @type {T.Calls<T.SpillService>} */
export const spill = service("SpillService");

/** How far the service's clock is behind the wall clock. The service's clock stops during outages. */
export let clockLagMs = 0;
let clockLagDueMs = 0;

/**
 * Updates `clockLagMs` if it is old. Only the answer about usage has the lag. For a month without usage, the service reads no tenant.
 * @param {boolean} isAfterFailure
 */
export async function readClockLag(isAfterFailure) {
  if (!isAfterFailure && performance.now() < clockLagDueMs) return;
  const { clockLag } = await usage.GetUsage({ month: "2000-01" });
  [clockLagMs, clockLagDueMs] = [Number.parseFloat(clockLag ?? "0") * 1000, performance.now() + CLOCK_LAG_LIFE_MS];
}

/**
 * Reads all pages of a list.
 * @template {{nextPageToken: string}} Page
 * @param {(paging: {pageSize: number, pageToken: string}) => Promise<Page>} list
 */
export async function allPages(list) {
  const pages = [];
  let pageToken = "";
  do {
    const page = await list({ pageSize: MAX_PAGE_SIZE, pageToken });
    pages.push(page);
    pageToken = page.nextPageToken;
  } while (pageToken);
  return pages;
}

/** All clusters, sorted by name. */
export const allClusters = async () => (await allPages(fleet.ListClusters)).flatMap(({ clusters }) => clusters);

/**
 * A field that the service always sets, although its type allows it to be absent.
 * @template Value
 * @param {Value | undefined} value
 */
export function present(value) {
  if (value === undefined) throw new Error("the answer of the service is incomplete");
  return value;
}

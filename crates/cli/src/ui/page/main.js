// Signs in, shows the view that the address names, and keeps it current.
//
// In reading order: `api.js` (calls), `dom.js` (elements), `route.js` (the address), `roles.js`, `pace.js` (costly reads),
// `format.js`, `parts.js`, `table.js`, `dialog.js`, `chart.js`, `fill.js` and `search.js` (what views are made of), `views/` (the pages and
// their cards), `frame.js` (what surrounds a view).

/** @import * as T from "./types.js" */
import { hasStatus, identify, readClockLag, signIn } from "./api.js";
import { h, show } from "./dom.js";
import { frame, restoreTheme, SECTIONS, signInPage } from "./frame.js";
import { forgetReads, wantedPauseMs } from "./pace.js";
import { empty, problem } from "./parts.js";
import { seesSection } from "./roles.js";
import { address, currentRoute, refresh } from "./route.js";

/** The shortest pause between two reads of a page. */
const REFRESH_MS = 3000;
/** The pause is at least this multiple of the time that the last read took, so that open pages put little load on a large fleet. */
const PAUSE_FACTOR = 10;
/** The longest pause that a slow read causes. */
const MAX_PAUSE_MS = 30_000;
/** If a read takes longer, the page says that its content may be old. */
const SLOW_MS = 5000;

const app = /** @type {HTMLElement} */ (document.getElementById("app"));
/** The parts of the frame that change: a message about the connection, and the view. */
const [banner, view] = [h("div.banner"), h("div.view")];

/** The page whose content is in `view`, without its query; `undefined` before the first content. */
let shownPage = /** @type {string | undefined} */ (undefined);
/** Whether `view` shows content that was read successfully. */
let hasContent = false;
/** Number of the latest read. The answers to earlier reads are dropped. */
let latestRead = 0;
/** The timer of the next read, or of the message about a slow read. */
let timer = 0;

/** Takes the token out of the address, exchanges it for a session, and shows the first page. */
async function start() {
  clearTimeout(timer);
  const token = new URLSearchParams(location.hash.slice(1)).get("token");
  if (token) history.replaceState(null, "", address(""));
  const refusal = token ? await signIn(token).catch((/** @type {unknown} */ error) => error) : undefined;
  try {
    // A used link does no harm in a browser that has a session.
    await identify();
  } catch (error) {
    if (refusal || !isOutage(error)) return signedOut(refusal ?? (hasStatus(error, 401) ? undefined : error));
    // The session may still be valid.
    app.replaceChildren(h("main.sign-in", h("div.card", problem(error), h("p.quiet", "The page tries again by itself."))));
    timer = window.setTimeout(start, REFRESH_MS);
    return;
  }
  if (!seesSection(currentRoute().section)) history.replaceState(null, "", address("tenants"));
  shownPage = undefined;
  await read();
}

/** @param {unknown} error */
const isOutage = (error) => [0, 502, 503, 504].some((status) => hasStatus(error, status));

/** @param {unknown} [error] */
function signedOut(error) {
  document.querySelector("dialog")?.close();
  shownPage = undefined;
  app.replaceChildren(signInPage(error));
}

/** Reads the present page, and plans the next read. */
async function read() {
  const [route, own, begun] = [currentRoute(), ++latestRead, performance.now()];
  enter(route);
  clearTimeout(timer);
  timer = window.setTimeout(
    () => show(banner, h("div.notice.warn", h("p", "Waiting for the placement service. What you see may be old."))),
    SLOW_MS,
  );
  const section = SECTIONS.find(({ name }) => name === route.section && seesSection(name));
  const load = (route.name ? section?.one : section?.all) ?? (async () => empty("There is no such page"));
  let leastPauseMs = REFRESH_MS;
  try {
    // The banner has content if the last read has failed or was slow. An older service refuses the call, and the page works without the lag.
    await readClockLag(banner.hasChildNodes()).catch((/** @type {unknown} */ error) => isOutage(error) && Promise.reject(error));
    const content = await load(route);
    if (own !== latestRead) return;
    show(banner, false);
    show(view, content);
    hasContent = true;
    leastPauseMs = wantedPauseMs(view) || REFRESH_MS;
  } catch (error) {
    if (own !== latestRead) return;
    clearTimeout(timer);
    if (hasStatus(error, 401)) return signedOut();
    showFailure(error);
  }
  view.removeAttribute("aria-busy");
  clearTimeout(timer);
  const pause = Math.max(leastPauseMs, Math.min((performance.now() - begun) * PAUSE_FACTOR, MAX_PAUSE_MS));
  timer = window.setTimeout(() => document.hidden || read(), pause);
}

/**
 * If the route names another page than the shown one, shows that the page is loading.
 * @param {T.Route} route
 */
function enter(route) {
  const page = address(route.section, route.name);
  if (page === shownPage) return;
  document.querySelector("dialog")?.close();
  const main = h("main", { tabindex: -1 }, banner, view);
  app.replaceChildren(frame(route, main));
  if (shownPage) main.focus();
  scrollTo(0, 0);
  forgetReads();
  [shownPage, hasContent] = [page, false];
  document.title = [route.name, SECTIONS.find(({ name }) => name === route.section)?.title, "Roadstead"].filter(Boolean).join(" · ");
  banner.replaceChildren();
  view.setAttribute("aria-busy", "true");
  view.replaceChildren(h("div.loading", { role: "status", "aria-label": "Loading" }, h("span"), h("span"), h("span")));
}

/**
 * Keeps the last content while the service cannot be reached, because it is still the best that is known.
 * @param {unknown} error
 */
function showFailure(error) {
  hasContent &&= !hasStatus(error, 404);
  show(banner, [problem(error), h("p.quiet", hasContent && "What you see is from before this error. ", "The page tries again by itself.")]);
  if (!hasContent) show(view, false);
}

/**
 * `/` moves the focus to the search for tenants.
 * @param {KeyboardEvent} event
 */
function focusSearch(event) {
  const search = app.querySelector("form.search input");
  if (event.key !== "/" || !(search instanceof HTMLElement) || document.querySelector("input:focus, dialog[open]")) return;
  event.preventDefault();
  search.focus();
}

restoreTheme();
addEventListener("hashchange", () => (location.hash.startsWith("#token=") || !shownPage ? start() : read()));
addEventListener("refresh", () => shownPage && read());
addEventListener("keydown", focusSearch);
document.addEventListener("visibilitychange", () => document.hidden || refresh());
start();

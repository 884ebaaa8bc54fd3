// Chromium for the tests, and the steps that several tests take in it.
//
// UI_FROM_SOURCES=1 serves the page from the checkout, so a change needs no new binary. UPDATE_GOLDEN=1 writes the pictures of docs/start/ui.md.

/** @import { Browser, Page } from "playwright-core" */
import { existsSync } from "node:fs";
import { delimiter, join } from "node:path";
import { fileURLToPath } from "node:url";
import { chromium } from "playwright-core";
import { HUNG_AFTER_MS } from "./fleet.js";

const ROOT = fileURLToPath(new URL("../..", import.meta.url));
const WINDOW = { width: 1280, height: 800 };
/** The browser reaches only the servers that the tests start. */
const FLAGS = [
  "--disable-gpu",
  "--disable-quic",
  "--disable-background-networking",
  "--disable-component-update",
  "--disable-sync",
  "--disable-lcd-text",
  "--no-proxy-server",
  "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1",
];

export function launch() {
  const executablePath = (process.env.PATH ?? "")
    .split(delimiter)
    .map((folder) => join(folder, "chromium"))
    .find(existsSync);
  if (!executablePath) throw new Error("chromium is not on PATH; `cargo xtask setup` installs it");
  return chromium.launch({ executablePath, args: FLAGS, timeout: HUNG_AFTER_MS });
}

/**
 * Opens an address in a browser without a session.
 * @param {Browser} browser
 * @param {string} address
 * @param {string[]} errors Receives exceptions of the page, and violations of its Content-Security-Policy.
 */
export const open = async (browser, address, errors) =>
  load(await browser.newPage({ viewport: WINDOW, locale: "en-GB", timezoneId: "UTC" }), address, errors);

/**
 * Like `open`, for a new tab.
 * @param {Page} page
 * @param {string} address
 * @param {string[]} errors
 */
export async function load(page, address, errors) {
  page.setDefaultTimeout(HUNG_AFTER_MS);
  page.on("pageerror", (error) => errors.push(String(error.stack)));
  page.on("console", (message) => /Content.Security.Policy|Trusted/.test(message.text()) && errors.push(message.text()));
  if (process.env.UI_FROM_SOURCES) {
    // A route of the context outlasts `page.unrouteAll`.
    await page
      .context()
      .route(/\.(js|css|svg)$/, (route) =>
        route.fulfill({ path: join(ROOT, "crates/cli/src/ui/page", new URL(route.request().url()).pathname) }),
      );
  }
  await page.goto(address);
  return page;
}

/**
 * Shows a page of the UI, and waits for its content.
 * @param {Page} page
 * @param {string} path As in `/clusters?pool=home`.
 */
export async function visit(page, path) {
  await page.goto(new URL(`#${path}`, page.url()).href);
  await page.reload();
  await page.locator(".view:not([aria-busy])").waitFor({ state: "attached" });
}

/**
 * Like `visit`, but without a reload, and therefore faster. It waits only if the path names another page than the shown one.
 * @param {Page} page
 * @param {string} path
 */
export async function enter(page, path) {
  await page.evaluate(async (hash) => {
    if (location.hash === hash) return;
    const changed = new Promise((resolve) => addEventListener("hashchange", resolve, { once: true }));
    location.hash = hash;
    await changed;
  }, `#${path}`);
  await page.locator(".view:not([aria-busy])").waitFor({ state: "attached" });
}

/**
 * Presses the only button with this name.
 * @param {Page} page
 * @param {string} name
 */
export const press = (page, name) => page.getByRole("button", { name, exact: true }).click();

/**
 * Presses the dialog's button, and waits until the change has succeeded.
 * @param {Page} page
 * @param {string} name
 */
export async function confirm(page, name) {
  const dialog = page.getByRole("dialog");
  await dialog.getByRole("button", { name, exact: true }).click();
  await dialog.waitFor({ state: "detached" }).catch(async (cause) => {
    throw new Error(`the dialog stays open: ${await dialog.innerText()}`, { cause });
  });
}

/**
 * Presses the dialog's button, and waits for a refusal with this text. The dialog stays open.
 * @param {Page} page
 * @param {string} name
 * @param {string} text
 */
export async function refuse(page, name, text) {
  const dialog = page.getByRole("dialog");
  await dialog.getByRole("button", { name, exact: true }).click();
  await dialog.getByRole("alert").getByText(text).waitFor();
}

/**
 * Edits the real answers of a method. Returns the function that ends this.
 * @param {Page} page
 * @param {string} method
 * @param {(answer: ReturnType<typeof JSON.parse>) => unknown} edit
 */
export async function editAnswers(page, method, edit) {
  let isActive = true;
  // The route stays, because its removal would fail the requests that are under way.
  await page.route(`**/${method}`, async (route) => {
    if (!isActive) return route.fallback();
    const json = await (await route.fetch()).json();
    edit(json);
    await route.fulfill({ json });
  });
  return () => {
    isActive = false;
  };
}

/**
 * Waits until the heading has this badge.
 * @param {Page} page
 * @param {string} state
 */
export const untilState = (page, state) => page.locator(".heading").getByText(state, { exact: true }).waitFor();

/**
 * Waits until the page's only table has this number of rows, and returns the first link of each.
 * @param {Page} page
 * @param {number} count
 */
export async function untilRows(page, count) {
  await page.locator(`tbody > tr:last-child:nth-child(${count})`).waitFor();
  return page.locator("tbody td:first-child > .cell > a").allTextContents();
}

/**
 * @param {Page} page
 * @param {string} name
 */
export async function picture(page, name) {
  if (!process.env.UPDATE_GOLDEN) return;
  await page.locator(".toast").last().waitFor({ state: "detached" });
  await page.mouse.move(0, 0);
  const content = await page.locator(".view").boundingBox();
  await page.setViewportSize({ ...WINDOW, height: Math.ceil((content?.y ?? 0) + (content?.height ?? 0)) + 32 });
  await page.screenshot({ path: join(ROOT, `docs/pictures/ui-${name}.png`) });
  await page.setViewportSize(WINDOW);
}

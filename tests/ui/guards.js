// The tests of who may use `roadstead ui`. Every request goes to a server that the test has started.

/** @import { Browser } from "playwright-core" */
/** @import { Fleet } from "./fleet.js" */
import assert from "node:assert/strict";
import { once } from "node:events";
import { readFile } from "node:fs/promises";
import { request } from "node:http";
import { text } from "node:stream/consumers";
import { open, press, visit } from "./browser.js";
import { test } from "./ordered.js";

/**
 * Sends a request as the page would. `headers` replace the page's headers; an empty value leaves one out.
 * @param {URL} link
 * @param {string} path
 * @param {Record<string, string>} headers
 * @param {string} [body] Without a body, the method is GET.
 */
async function send(link, path, headers, body) {
  const all = Object.fromEntries(Object.entries({ origin: link.origin, ...headers }).filter(([, value]) => value));
  const sent = request({ host: link.hostname, port: link.port, path, method: body ? "POST" : "GET", headers: all, agent: false });
  const [answer] = await once(sent.end(body), "response");
  return { status: answer.statusCode, headers: answer.headers, body: await text(answer) };
}

/**
 * Signs in with a link, and returns the header of the session.
 * @param {URL} link
 */
async function signIn(link) {
  const { body } = await send(link, "/sign-in", { authorization: `Bearer ${link.hash.replace("#token=", "")}` }, "{}");
  return { authorization: `Bearer ${JSON.parse(body).key}` };
}

/** @param {{fleet: Fleet, errors: string[], browser: () => Browser}} world */
export function testGuards({ fleet, errors, browser }) {
  test("the server listens on loopback, and answers only its own page with a session", async () => {
    const link = new URL(await fleet.serve("ui").link());
    const port = Number(link.port).toString(16).toUpperCase().padStart(4, "0");
    assert.match(await readFile("/proc/net/tcp", "utf8"), new RegExp(` 0100007F:${port} 00000000:0000 0A `));
    const session = await signIn(link);
    const status = async (/** @type {Record<string, string>} */ headers, method = "FleetService/ListClusters", body = "{}") =>
      (await send(link, `/api/${method}`, { ...session, ...headers }, body)).status;
    const rebound = `other.example:${link.port}`;
    assert.equal(await status({}), 200);
    assert.equal(await status({ authorization: "" }), 401);
    assert.equal(await status({ authorization: `Bearer ${link.hash.replace("#token=", "")}` }), 401, "a token is no session key");
    for (const origin of ["", "null", "http://other.example", "http://127.0.0.1:1"]) assert.equal(await status({ origin }), 403, origin);
    assert.equal(await status({ host: rebound, origin: `http://${rebound}` }), 403, "a foreign name for 127.0.0.1");
    assert.equal((await send(link, "/", { host: rebound })).status, 403);
    assert.equal(await status({}, "JoinService/PutToken"), 404, "a method that the page does not need");
    assert.equal(await status({}, "FleetService/GetCluster", '{"nam": 1}'), 400);
    assert.equal((await send(link, "/../Cargo.toml", {})).status, 404);
    assert.match((await send(link, "/", {})).headers["content-security-policy"], /default-src 'none'.*frame-ancestors 'none'/);
  });

  test("a link works once, a viewer can change nothing, and a lost server is reported", async () => {
    const ui = await fleet.uiAs("viewer", "victor");
    const link = new URL(await ui.link());
    const session = await signIn(link);
    const refused = await send(link, "/api/FleetService/CordonCluster", session, '{"name": "fra-2"}');
    assert.equal(refused.status, 403);
    assert.match(refused.body, /the role viewer does not allow it/);

    const page = await open(browser(), link.href, errors);
    await page.getByRole("alert").getByText("The link was used already").waitFor();
    await press(page, "Print a new link in the terminal");
    await page.goto(await ui.link(1));
    await page.getByText("victor").waitFor();
    await visit(page, "/clusters/fra-2");
    assert.equal(await page.locator("main button").count(), 0);

    await ui.stop();
    await page.getByRole("alert").getByText("start it again").waitFor();
    assert.equal(await page.innerText("h1"), "fra-2", "the last content stays");
    await page.close();
  });
}

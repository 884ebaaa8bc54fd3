// Logs in at a portal, in Chromium and on the command line. The tests share a fleet, two portals and a provider, and run in this order.

/** @import { Browser, Page } from "playwright-core" */
import assert from "node:assert/strict";
import { createPublicKey } from "node:crypto";
import { cp, readdir, readFile, rename, stat, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { after, afterEach, before } from "node:test";
import { launch, load, open, press, visit } from "./browser.js";
import { application, documentOf, Fleet, until } from "./fleet.js";
import { test } from "./ordered.js";
import { CLIENT, enterPassword, LoginProvider } from "./provider.js";

const ADA = "ada_2Bops@example.com";

/** `fleet` has an admin's certificate. `laptop` has only a config file of its own. */
const [fleet, laptop] = await Promise.all([Fleet.create(), Fleet.create()]);
const provider = new LoginProvider();
/** @type {string[]} */
const errors = [];
/** @type {Browser} */
let browser;
/** @type {{url: string, server: ReturnType<Fleet["serve"]>}[]} */
const portals = [];
/** The addresses of both portals. Browsers know only the first. */
let [url, otherUrl] = ["", ""];
let reloads = 0;

/** @param {object} people Replaces settings of `people`. */
async function writeLogins(people = {}) {
  const rules = [
    { claims: { groups: "platform" }, role: "operator" },
    { claims: { groups: "support" }, role: "viewer" },
    { claims: { groups: "anvils" }, role: "client", owners: ["acme"] },
  ];
  const { issuer } = provider;
  const job = {
    name: "ci",
    issuer,
    audience: "fleet",
    rules: [{ claims: { sub: "repo:acme/tenants" }, role: "client", owners: ["acme"] }],
  };
  const settings = { url, people: { issuer, ...CLIENT, scopes: ["email", "groups"], rules, ...people }, programs: [job] };
  await writeFile(join(fleet.folder, "next.yaml"), JSON.stringify(url ? settings : { programs: [job] }));
  await rename(join(fleet.folder, "next.yaml"), join(fleet.folder, "logins.yaml"));
}

/** @param {object} [people] */
async function changeLogins(people) {
  await writeLogins(people);
  await Promise.all(portals.map(({ server }) => server.printed(/reloaded the logins/g, reloads)));
  reloads += 1;
}

async function startPortal() {
  const { servers } = JSON.parse(await fleet.run("whoami", "-o", "json"));
  const files = {
    ca: "pki/ca-bundle.crt",
    "issuer-cert": "pki/issuer-portal.crt",
    "issuer-key": "pki/issuer-portal.key",
    logins: "logins.yaml",
  };
  const flags = Object.entries(files).map(([flag, file]) => `--${flag}=${join(fleet.folder, file)}`);
  const server = fleet.serve("portal", "--listen=127.0.0.1:0", "--behind-entry", "--log-json", `--server=${servers}`, ...flags);
  portals.push({ url: `http://${await server.printed(/(?<="address":")[\d.:]+(?=")/g)}`, server });
}

before(async () => {
  [browser] = await Promise.all([launch(), fleet.start(), provider.listen()]);
  await writeFile(join(fleet.folder, "settings.yaml"), "{apiVersion: v1, kind: ConfigMap, metadata: {name: settings}}");
  const tenants = ["acme", "bolt"].map((owner) => documentOf("Tenant", `${owner}-store`, { owner, class: "store@1.0.0" }));
  await fleet.apply([application("store", "1.0.0", 8, 24), ...tenants]);
  provider.register("http://127.0.0.1");
  await writeLogins();
  await Promise.all([startPortal(), startPortal()]);
  [url = "", otherUrl = ""] = portals.map((portal) => portal.url);
  provider.register(url);
  await changeLogins();
});

after(async () => {
  await browser?.close();
  provider.stop();
  await laptop.stop();
  await fleet.stop();
});

afterEach(() => assert.deepEqual(errors.splice(0), []));

/**
 * Signs in with a new browser.
 * @param {string} account
 */
async function signIn(account, view = "") {
  const page = await open(browser, `${url}/${view}`, errors);
  await press(page, "Sign in");
  await enterPassword(page, account);
  return page;
}

/**
 * The headers with which a signed-in page calls the portal.
 * @param {Page} page
 */
async function sessionOf(page) {
  await page.getByRole("button", { name: "Sign out" }).waitFor();
  const cookies = (await page.context().cookies()).filter(({ name }) => name.endsWith("roadstead"));
  assert.deepEqual(
    cookies.map(({ httpOnly, secure, sameSite, value }) => [httpOnly, secure, sameSite, value.length < 100]),
    [[true, true, "Strict", true]],
  );
  return { cookie: `${cookies[0]?.name}=${cookies[0]?.value}`, origin: url };
}

/**
 * @param {string} address
 * @param {Record<string, string>} headers
 */
async function post(address, headers, request = {}) {
  const response = await fetch(address, { method: "POST", headers, body: JSON.stringify(request) });
  return { status: response.status, text: await response.text() };
}

/** @param {string} secret */
const listWith = (secret) => post(`${url}/v1/ListTenants`, { authorization: `Bearer ${secret}` });

/** @param {string} text */
async function logInWithJwt(text, context = "job") {
  await writeFile(join(laptop.folder, "job.jwt"), `${text}\n`);
  return laptop.run("login", url, "--context", context, "--jwt-file", join(laptop.folder, "job.jwt"));
}

/**
 * Waits until a command has ended. Returns its exit code and its output.
 * @param {ReturnType<Fleet["serve"]>} command
 */
async function result(command) {
  const streams = [command.process.stdout, command.process.stderr];
  await until(
    () => command.process.exitCode !== null && streams.every((stream) => stream.readableEnded),
    () => command.output,
  );
  return `${command.process.exitCode}: ${command.output}`;
}

/** Starts `roadstead login`, and opens the address that it gives to its browser. */
async function beginLogin() {
  Object.assign(laptop.env, { BROWSER: "true" });
  const command = laptop.serve("login", url);
  return { command, page: await open(browser, await command.printed(/http:\S+(?=\n)/g), errors) };
}

test("a person signs in, returns to the view, and is named in the audit log", async () => {
  const page = await signIn("ada", "#/tenants/bolt-store");
  await page.getByRole("heading", { name: "bolt-store" }).waitFor();
  await page.getByText(ADA).first().waitFor();
  for (const section of ["", "clusters", "migrations", "plans", "rollouts", "capacity", "tenants", "tenants/bolt-store"]) {
    await visit(page, `/${section}`);
    assert.deepEqual(await page.locator(".banner [role=alert]").allInnerTexts(), [], section);
  }
  const change = { name: "bolt-store", spec: { valuesJson: '{"banner": "sale"}' }, updateMask: "valuesJson" };
  const changed = await post(`${url}/api/PlacementService/UpdateTenant`, await sessionOf(page), change);
  assert.equal(changed.status, 200, changed.text);
  const log = (await readdir(fleet.folder, { recursive: true })).find((file) => file.endsWith("audit.log")) ?? "";
  const line = new RegExp(`"caller":"operator:login.${ADA}","address":"127.0.0.1:\\d+","method":"UpdateTenant"`);
  await until(
    async () => line.test(await readFile(join(fleet.folder, log), "utf8")),
    () => "the audit log does not name the person",
  );
  await page.close();
});

test("a session works at every portal, only for the page, and only until it signs out", async () => {
  const page = await signIn("sam");
  const session = await sessionOf(page);
  const status = async (/** @type {string} */ address, headers = {}) => (await post(address, { ...session, ...headers })).status;
  assert.equal(await status(`${otherUrl}/api/FleetService/ListClusters`), 200);
  assert.equal(await status(`${url}/api/FleetService/CordonCluster`), 403, "a viewer changes nothing");
  assert.equal(await status(`${url}/v1/ListClusters`), 401, "the API for programs ignores cookies");
  assert.equal(await status(`${url}/api/TokenService/ListTokens`), 404);
  for (const path of ["/api/FleetService/ListClusters", "/logout"]) {
    for (const origin of ["", "null", otherUrl]) assert.equal(await status(`${url}${path}`, { origin }), 403, origin);
  }
  assert.match((await fetch(url)).headers.get("content-security-policy") ?? "", /default-src 'none'/);

  await press(page, "Sign out");
  await page.getByRole("button", { name: "Sign in" }).waitFor();
  assert.equal(await status(`${url}/identity`), 401);
  await until(
    async () => (await status(`${otherUrl}/identity`)) === 401,
    () => "the other portal still accepts the cookie",
  );
  await page.close();
});

test("a client's page has only the tenants of its owners", async () => {
  const page = await signIn("tom");
  await page.getByRole("link", { name: "acme-store" }).waitFor();
  assert.doesNotMatch(await page.innerText("main"), /bolt-store/);
  await page.close();
});

test("two tabs log in at once, a page outlasts an outage, and one command ends all logins of a person", async () => {
  const context = await browser.newContext();
  const [first, second] = [await context.newPage(), await context.newPage()];
  const callbacks = [];
  for (const tab of [first, second]) {
    const sent = tab.waitForRequest(/nonce=/);
    await tab.goto(`${url}/login`);
    callbacks.push((await sent).url());
  }
  await enterPassword(second, "ada");
  await sessionOf(second);
  await first.goto(callbacks[0] ?? "");
  const session = await sessionOf(first);

  await first.route("**/identity", (route) => route.fulfill({ status: 503, json: { message: "no leader" } }), { times: 1 });
  await first.reload();
  await first.getByText("The page tries again").waitFor();
  await sessionOf(first);
  await context.close();

  assert.match(await fleet.run("token", "revoke", "--login", `operator:login.${ADA}`, "--dry-run"), /revoked/);
  assert.match(await fleet.run("token", "revoke", "--login", "Ada+ops@example.com"), /^(token\/login-\w+ revoked\n){2,}$/);
  await assert.rejects(fleet.run("token", "revoke", "--login", ADA), { code: 3 });
  await until(
    async () => (await post(`${url}/identity`, session)).status === 401,
    () => "the portal still accepts the cookie",
  );
});

test("all tabs follow when another person logs in, and when one tab signs out", async () => {
  const context = await browser.newContext();
  const first = await load(await context.newPage(), `${url}/login`, errors);
  await enterPassword(first, "ada");
  await sessionOf(first);
  await visit(first, "/tenants/bolt-store");
  await press(first, "Hibernate…");
  // Without the provider's cookies, the provider asks for an account again.
  await context.clearCookies({ name: /^_session/ });
  const second = await load(await context.newPage(), `${url}/login`, errors);
  await enterPassword(second, "sam");
  await first.locator("aside").getByText("sam@example.com").waitFor();
  await first.getByRole("heading", { name: "bolt-store" }).waitFor();
  assert.equal(await first.locator("main button, dialog").count(), 0, "a viewer has no buttons");

  // With a paused clock, no refresh can notice that the session has ended.
  await context.clock.pauseAt(Date.now() + 1000);
  await press(second, "Sign out");
  await first.getByRole("button", { name: "Sign in" }).waitFor();
  await context.close();
});

test("a refused login names the claim", async () => {
  for (const [account, text] of Object.entries({ eve: '`groups` is ["sales"]', una: "`email_verified` is false" })) {
    const page = await signIn(account);
    await page.getByText(text).waitFor();
    await page.close();
  }
});

test("a browser cannot complete a login that it has not begun, or one with another nonce", async () => {
  const begun = await fetch(`${url}/login`, { redirect: "manual" });
  const stranger = await open(browser, begun.headers.get("location") ?? "", errors);
  await enterPassword(stranger, "ada");
  await stranger.getByText("this browser has not begun this login").waitFor();
  await stranger.close();

  const page = await open(browser, url, errors);
  const sent = page.waitForRequest(/nonce=/);
  await press(page, "Sign in");
  await page.locator("[name=login]").waitFor();
  await page.goto((await sent).url().replace("nonce=", "nonce=other"));
  await enterPassword(page, "ada");
  await page.getByText("its claim `nonce` is").waitFor();
  await page.close();
});

test("the command line logs in with a browser, and a logout ends copies of its certificate and their watches", async () => {
  const { command, page } = await beginLogin();
  await enterPassword(page, "ada");
  await page.getByText("You can close this tab").waitFor();
  await page.close();
  assert.match(await result(command), new RegExp(`^0: .*logged in as ${ADA} \\(operator\\)`, "s"));
  const { caller, expires } = JSON.parse(await laptop.run("whoami", "-o", "json"));
  assert.deepEqual([caller, Math.round((Date.parse(expires) - Date.now()) / 3_600_000)], [`operator:login.${ADA}`, 12]);
  await assert.rejects(laptop.run("token", "create", "forever", "--owner", "acme"), /a login cannot create tokens/);

  const [files, copy] = [join(laptop.folder, "logins/127.0.0.1"), join(laptop.folder, "copy")];
  for (const file of ["login.key", "login.json"]) assert.equal((await stat(join(files, file))).mode & 0o077, 0);
  await cp(files, copy, { recursive: true });
  const withCopy = ["--cert", join(copy, "login.crt"), "--key", join(copy, "login.key")];
  const watch = laptop.serve("watch", "--initial", ...withCopy);
  await watch.printed(/acme-store/g);
  await assert.rejects(laptop.run("config", "delete-context", "127.0.0.1"), { code: 4, stderr: /roadstead logout/ });
  assert.match(await laptop.run("logout"), /logged out/);
  assert.match(await result(watch), /^6: .*login of this certificate has ended/s);
  await assert.rejects(laptop.run("whoami", ...withCopy), { code: 6, stderr: /has ended.*roadstead login/s });
  await assert.rejects(laptop.run("get", "tenants"), /roadstead login/);
  assert.match(await laptop.run("logout"), /logged out already/);
});

test("the command line logs in again with a printed code, until an operator revokes the login", async () => {
  const command = laptop.serve("login", "--code");
  const code = await command.printed(/(?<=enter the code )\S+(?=\n)/g);
  const page = await open(browser, await command.printed(/http:\S+/g), errors);
  await page.locator("[name=user_code]").fill(code);
  await press(page, "Continue");
  await page.getByText("Confirm Device").waitFor();
  await press(page, "Continue");
  await enterPassword(page, "tom");
  assert.match(await result(command), /^0: .*logged in as tom@example.com \(client for acme\)/s);
  await page.close();
  assert.equal(await laptop.run("get", "tenants", "-o", "name"), "tenant/acme-store\n");

  const { login } = JSON.parse(await laptop.run("whoami", "-o", "json"));
  assert.match(await fleet.run("token", "list"), new RegExp(`${login} .*login.tom@example.com`));
  await fleet.run("token", "revoke", login);
  await fleet.run("token", "create", login, "--owner", "acme");
  await assert.rejects(laptop.run("whoami"), { code: 6 }, "a new token with the same name does not revive the login");
});

test("a program's JWT is a bearer token, and each wrong claim is named", async () => {
  for (const alg of ["RS256", "RS384", "RS512", "PS256", "PS384", "PS512", "ES256", "ES384"]) {
    const { status, text } = await listWith(provider.jwt({}, alg));
    assert.deepEqual([status, text.includes("acme-store"), text.includes("bolt-store")], [200, true, false], `${alg}: ${text}`);
  }
  for (const [claim, value] of Object.entries({ iss: url, aud: CLIENT.clientId, exp: 1, nbf: 2 ** 33, sub: "repo:other/tenants" })) {
    const { status, text } = await listWith(provider.jwt({ [claim]: value }));
    assert.deepEqual([status, text.includes(`\`${claim}\``)], [claim === "sub" ? 403 : 401, true], text);
  }
  assert.match((await listWith(provider.jwt().replace(/[^.]+$/, provider.jwt().split(".")[2] ?? ""))).text, /no key of the issuer/);
  const brief = provider.jwt({ exp: Math.floor(Date.now() / 1000) + 2 });
  // On a busy machine, the JWT may expire before the stream begins.
  assert.match((await post(`${url}/v1/Watch`, { authorization: `Bearer ${brief}` })).text, /BAD_TOKEN|BAD_JWT/);
});

test("a program logs in with its JWT, but replaces no admin's context, and keeps at most 32 logins", async () => {
  assert.match(await logInWithJwt(provider.jwt()), /logged in as ci\/repo:acme\/tenants \(client for acme\)/);
  await writeFile(
    join(laptop.folder, "tenant.yaml"),
    JSON.stringify(documentOf("Tenant", "acme-second", { owner: "acme", class: "store@1.0.0" })),
  );
  await laptop.run("apply", "-f", join(laptop.folder, "tenant.yaml"));
  assert.match(await fleet.run("events", "acme-second"), /client:login.ci\/repo:acme\/tenants/);
  const admin = (await fleet.run("config", "current-context")).trim();
  await assert.rejects(fleet.run("login", url, "--context", admin), { code: 4 });
  await assert.rejects(fleet.run("logout"), /is no login/);

  const publicKey = createPublicKey(provider.keys.p256).export({ type: "spki", format: "pem" });
  for (let count = 0; count < 32; count += 1) {
    assert.equal((await post(`${url}/login/certificate`, {}, { proof: { jwt: provider.jwt() }, publicKey })).status, 200);
  }
  assert.equal((await fleet.run("token", "list")).match(/login.ci\//g)?.length, 32);
  await assert.rejects(laptop.run("whoami"), { code: 6 });
});

test("a wrong secret or issuer is named", async () => {
  await changeLogins({ clientSecret: "wrong" });
  await assert.rejects(laptop.run("login", url, "--code"), /people.clientSecret/);
  await changeLogins({ issuer: `${provider.issuer}/` });
  await assert.rejects(laptop.run("login", url, "--code"), /set `people.issuer` to exactly this text/);
  await changeLogins();
});

test("new keys of the provider are used, and its outage ends only new logins of people", async () => {
  const page = await signIn("sam");
  const session = await sessionOf(page);
  await page.close();
  const withdrawn = provider.jwt();
  assert.equal((await listWith(withdrawn)).status, 200);
  provider.register(url);
  await until(
    async () => (await listWith(provider.jwt())).status === 200,
    () => "the portal does not read the new keys",
  );
  assert.equal((await listWith(withdrawn)).status, 401);

  provider.stop();
  await changeLogins({ nameClaim: "sub" });
  assert.equal((await post(`${url}/api/FleetService/ListClusters`, session)).status, 200);
  assert.equal((await listWith(provider.jwt())).status, 200);
  await until(
    async () => (await listWith(withdrawn)).status === 503,
    () => "a JWT with an unknown key is called bad, although the keys cannot be read",
  );
  assert.equal((await listWith((await readFile(join(fleet.folder, "token"), "utf8")).trim())).status, 200);
  assert.match(await fleet.run("whoami"), /Role +admin/);
  await assert.rejects(laptop.run("login", url, "--code"), { code: 5, stderr: /the provider of `people.issuer` cannot be used/ });
});

// Uses `roadstead ui` in Chromium against `roadstead dev`. The tests share one fleet, and run in this order.
//
// Tests with "made-up" in their name replace an answer of the service: a new fleet has no history, and a test cannot run 1,000 clusters.

/** @import { Browser, Page } from "playwright-core" */
import assert from "node:assert/strict";
import { after, afterEach, before } from "node:test";
import { confirm, editAnswers, enter, launch, open, picture, press, refuse, untilRows, untilState, visit } from "./browser.js";
import { testFailover } from "./failover.js";
import { application, documentOf, Fleet, MARKUP, until } from "./fleet.js";
import { testGuards } from "./guards.js";
import { test } from "./ordered.js";
import { testSupport } from "./support.js";

const HOUR_MS = 3_600_000;
const [HISTORY, CLUSTERS] = ["**/GetFillHistory", "**/ListClusters"];

const fleet = await Fleet.create();
/** @type {string[]} */
const errors = [];
/** @type {Browser} */
let browser;
/** @type {Page} */
let page;

before(async () => {
  [browser] = await Promise.all([launch(), fleet.start()]);
  page = await open(browser, await (await fleet.uiAs("operator", "olivia")).link(), errors);
});

after(async () => {
  await browser?.close();
  await fleet.stop();
});

afterEach(() => assert.deepEqual(errors.splice(0), []));

/** @param {string | RegExp} text */
const untilText = (text) => page.getByText(text).first().waitFor();
/** @param {string} name */
const card = (name) => page.getByRole("region", { name, exact: true });

test("an empty fleet says how to begin, and the page follows when it fills", async () => {
  await untilText("The fleet has no clusters");
  assert.doesNotMatch(page.url(), /token/);
  for (const section of ["tenants", "migrations", "plans", "rollouts", "capacity", "backups", "usage"]) {
    await visit(page, `/${section}`);
    assert.ok((await page.locator(".empty").count()) > 0 && (await page.getByRole("alert").count()) === 0, await page.innerText("main"));
  }
  await visit(page, "/");
  await fleet.fill();
  await card("Fill by resource").getByText("56 of 144").waitFor();
  await card("Needs attention").getByText("above the high-water mark of 18").waitFor();
  await untilText("1 waiting for room");
});

test("clusters show their fill by resource, and can be searched and sorted", async () => {
  await visit(page, "/clusters");
  await page.getByRole("link", { name: "Memory" }).click();
  await page.locator("th[aria-sort]").waitFor();
  assert.deepEqual((await untilRows(page, 6)).slice(0, 4), ["fra-1", "fra-2", "par-1", "ams-1"]);
  // 21 of 24 tenants: 16 stores and 5 ledgers. They request 188 of 320 cores, and 864 of 1,280 GiB.
  assert.deepEqual((await page.locator("tbody tr").first().locator(".meter").allInnerTexts()).slice(0, 3), ["87%", "58%", "67%"]);
  await picture(page, "clusters");
  await page.locator("main").getByRole("searchbox").fill("eu-central");
  assert.deepEqual(await untilRows(page, 2), ["fra-1", "fra-2"]);
});

test("a made-up week of history is drawn with its forecast", async () => {
  await visit(page, "/clusters/fra-1");
  assert.equal(await page.getByRole("alert").count(), 0, "the real history can be read");
  const hour = Math.floor(Date.now() / HOUR_MS) * HOUR_MS;
  const peakPercent = Array.from({ length: 168 }, (_, at) =>
    Math.round(87 - (167 - at) * 0.16 + 3 * Math.sin(((at - 167) * Math.PI) / 12)),
  );
  const [startTime, fullTime] = [new Date(hour - 167 * HOUR_MS), new Date(hour + 81 * HOUR_MS)];
  await page.route(HISTORY, (route) => route.fulfill({ json: { clusters: [{ cluster: "fra-1", startTime, peakPercent, fullTime }] } }));
  await visit(page, "/");
  await page.getByRole("img", { name: "Peaks of 168 hours, at most 87%" }).waitFor();
  await untilText(/Forecast: full in 3\.\d d/);
  await picture(page, "overview");
  await page.unroute(HISTORY);
});

test("1,000 made-up clusters are shown in pages", async () => {
  const [real] = (await (await page.waitForResponse(CLUSTERS)).json()).clusters;
  const clusters = Array.from({ length: 1000 }, (_, at) => ({ ...real, name: `c-${1000 + at}` }));
  await page.route(CLUSTERS, (route) => route.fulfill({ json: { clusters, nextPageToken: "" } }));
  await visit(page, "/clusters?page=20");
  await untilText("951–1,000 of 1,000");
  assert.equal((await untilRows(page, 50)).at(-1), "c-1999");
  await page.unroute(CLUSTERS);
});

test("tenants are searched and paged by the service", async () => {
  await visit(page, "/tenants");
  const first = await untilRows(page, 50);
  await page.getByRole("link", { name: "Next" }).click();
  const names = (await fleet.run("get", "tenants", "-o", "name")).trim().replaceAll("tenant/", "").split("\n");
  assert.deepEqual([...first, ...(await untilRows(page, 7))], names);
  await page.getByRole("link", { name: "Previous" }).click();
  assert.deepEqual(await untilRows(page, 50), first);
  await page.getByLabel("Name, owner, hostname").fill("cobalt-l");
  assert.deepEqual(await untilRows(page, 1), ["cobalt-ledger"]);
  await page.getByLabel("Owner", { exact: true }).fill("not an owner!");
  await page.getByRole("alert").getByText("is not an owner").waitFor();
});

test("a tenant's page says why it is where it is, or why it waits", async () => {
  await visit(page, "/tenants/acme-ledger");
  await card("Why it is here").getByText("A new tenant like this one would go to ams-1").waitFor();
  await visit(page, "/tenants/zermatt-store");
  await card("Why it waits")
    .getByRole("row", { name: /6 clusters Residency/ })
    .waitFor();
  await visit(page, "/tenants/nobody");
  await page.getByRole("alert").getByText("roadstead get tenants").waitFor();
});

test("text from users stays text, and the browser refuses markup", async () => {
  await visit(page, "/tenants/borealis-store-1");
  await card("Details").getByText(MARKUP).waitFor();
  assert.equal(await page.locator("main img").count(), 0);
  await assert.rejects(
    page.evaluate((markup) => document.body.insertAdjacentHTML("beforeend", markup), MARKUP),
    /TrustedHTML/,
  );
  await page.reload();
  errors.splice(0, errors.length, ...errors.filter((error) => !error.includes("TrustedHTML")));
});

test("a cluster is cordoned with the keyboard, and a drain needs a confirmation", async () => {
  await visit(page, "/clusters/gcp-bru-1");
  await page.getByRole("button", { name: "Cordon", exact: true }).press("Enter");
  await untilState(page, "Cordoned");
  assert.equal((await fleet.get("cluster", "gcp-bru-1")).spec.cordoned, true);
  await press(page, "Drain…");
  await page.getByRole("dialog").getByText("Can move").waitFor();
  await page.keyboard.press("Enter");
  await page.getByRole("dialog").waitFor({ state: "detached" });
  assert.equal((await fleet.get("cluster", "gcp-bru-1")).status.state, "Cordoned", "Enter alone cancels");
  await press(page, "Drain…");
  await confirm(page, "Drain");
  await untilState(page, "Draining");
  await press(page, "Stop the drain");
  await card("Drain").getByText("stopped", { exact: true }).waitFor();
  await press(page, "Uncordon");
  await untilState(page, "Active");
});

test("a tenant is hibernated, woken, deleted unless it was replaced, and undeleted", async () => {
  await visit(page, "/tenants/dunlin-store-5");
  await press(page, "Hibernate…");
  await confirm(page, "Cancel");
  await press(page, "Hibernate…");
  await confirm(page, "Hibernate");
  await untilState(page, "Hibernated");
  await press(page, "Wake");
  await untilState(page, "Running");
  await press(page, "Delete…");
  await page.getByLabel("Type dunlin-store-5 to confirm").fill("dunlin-store-6");
  assert.equal(await page.locator("dialog form:invalid").count(), 1, "another name does not confirm");
  await page.getByLabel("Type dunlin-store-5 to confirm").fill("dunlin-store-5");
  // After this change, the service refuses the revision that the dialog sends. The page goes on only if the tenant is still the same.
  await fleet.apply([documentOf("Tenant", "dunlin-store-5", { owner: "dunlin", class: "store@1.0.0", values: { banner: "changed" } })]);
  const endEdits = await editAnswers(page, "ExplainTenant", ({ tenant }) => (tenant.uid = "another"));
  await refuse(page, "Delete", "now belongs to another tenant");
  endEdits();
  await confirm(page, "Delete");
  await untilState(page, "Retained");
  await press(page, "Undelete");
  await untilState(page, "Running");
});

/**
 * Checks that the pages of clusters count as many tenants as their lists have.
 * @param {Record<string, number>} counts
 * @param {string} holder The cluster that holds a place for a move.
 */
async function assertCounts(counts, holder) {
  for (const [cluster, count] of Object.entries(counts)) {
    await enter(page, `/clusters/${cluster}`);
    assert.equal(await page.locator(".figure").first().innerText(), String(count), cluster);
    assert.equal(await page.getByText("and 1 place held for moves").count(), Number(cluster === holder));
    await page.getByRole("link", { name: "List the tenants" }).click();
    await untilRows(page, count);
  }
}

test("a move shows its dry run, holds until it is switched, counts its tenant once, and spares a replacement", async () => {
  await visit(page, "/tenants/acme-store-4");
  await press(page, "Move…");
  await page.getByLabel("Target").selectOption("ams-1");
  await page.getByLabel("Only copy").check();
  await page.getByRole("dialog").getByText("192 GiB").waitFor();
  const endReplacement = await editAnswers(page, "ExplainTenant", ({ tenant }) => (tenant.uid = "another"));
  await refuse(page, "Move", "now belongs to another tenant");
  endReplacement();
  assert.doesNotMatch(await fleet.run("get", "migrations"), /acme-store-4/);
  await confirm(page, "Move");
  await card("Migration").getByText("Verified", { exact: true }).waitFor();
  await assertCounts({ "ams-1": 7, "fra-2": 16 }, "ams-1");
  await enter(page, "/");
  await card("Fill by resource").getByText("57 of 144").waitFor();
  await card("Fill by resource").getByText("Includes 1 place held for moves").waitFor();
  await card("Under way").getByText("1 moving").waitFor();
  await enter(page, "/migrations");
  await press(page, "Pause");
  await press(page, "Resume");
  await page.getByRole("button", { name: "Pause" }).waitFor();
  await press(page, "Switch…");
  await confirm(page, "Switch");
  await untilText("1 moved");
  await assertCounts({ "ams-1": 8, "fra-2": 15 }, "fra-2");
  await enter(page, "/migrations");
  await press(page, "Finish…");
  const endEdits = await editAnswers(page, "GetMigration", ({ migration }) => (migration.id.index += 1));
  await refuse(page, "Finish", "move has replaced this one");
  endEdits();
  assert.match(await fleet.run("get", "migrations"), /acme-store-4.*Soak/);
  await confirm(page, "Finish");
  await untilText("No tenant is moving");
  assert.equal((await fleet.get("tenant", "acme-store-4")).status.cluster, "ams-1");
});

test("a move is aborted before its switch, and moved back after it", async () => {
  const tenant = "borealis-store-5";
  const clusterOf = async () => (await fleet.get("tenant", tenant)).status.cluster;
  await fleet.run("move", tenant, "--to", "aws-dub-1", "--hold");
  await visit(page, `/tenants/${tenant}`);
  await press(page, "Abort…");
  await confirm(page, "Abort");
  await card("Migration").waitFor({ state: "detached" });
  assert.equal(await clusterOf(), "fra-2");
  await fleet.run("move", tenant, "--to", "gcp-bru-1", "--wait");
  await press(page, "Move back…");
  await confirm(page, "Move back");
  await until(
    async () => (await clusterOf()) === "fra-2",
    () => `${tenant} does not return`,
  );
});

test("a plan is made, read, applied, paused and resumed", async () => {
  // A held move takes the fleet's only place for a move, so the plan cannot end before it is paused.
  await fleet.apply([fleet.policy(1)]);
  await fleet.run("move", "cobalt-store-5", "--to", "aws-dub-1", "--hold");
  await visit(page, "/plans");
  await press(page, "Make a plan…");
  await page.getByLabel("Most moves").fill("3");
  await confirm(page, "Make the plan");
  await untilState(page, "Proposed");
  await card("Before and after")
    .getByRole("row", { name: /fra-1.*21 → 18/ })
    .waitFor();
  await picture(page, "plan");
  await press(page, "Apply…");
  await confirm(page, "Apply");
  await press(page, "Pause");
  await untilState(page, "Paused");
  await fleet.run("migration", "abort", "cobalt-store-5");
  await fleet.apply([fleet.policy(100)]);
  await press(page, "Resume");
  await untilState(page, "Done");
  assert.equal(await card("Moves").getByText("Done", { exact: true }).count(), 3, await card("Moves").innerText());
  assert.equal((await fleet.run("get", "tenants", "--cluster", "fra-1", "-o", "name")).trim().split("\n").length, 18);
});

test("a failover lists the loss, needs a confirmation and a silent cluster, and a running plan is aborted", async () => {
  const make = async (/** @type {string[]} */ ...words) =>
    (await fleet.run("plan", ...words, "-o", "name")).trim().replace("plan/", "/plans/");
  await visit(page, await make("failover", "par-1"));
  assert.equal(await card("Tenants with data only in the lost cluster").locator("tbody tr").count(), 12);
  await press(page, "Apply…");
  await page.getByLabel("Type par-1 to confirm").fill("par-1");
  assert.equal(await page.locator("dialog form:invalid").count(), 1, "the stop is not confirmed");
  await page.getByLabel("I have made sure").check();
  await page.getByLabel("Give up the data of 12 tenants").check();
  const sent = page.waitForRequest("**/ControlPlan");
  await press(page, "Fail over");
  const { confirmStopped, acceptLoss } = (await sent).postDataJSON();
  assert.deepEqual([confirmStopped, acceptLoss], [true, true]);
  await page.getByRole("dialog").getByText("the agent of cluster par-1 reports").waitFor();
  await page.keyboard.press("Escape");
  await press(page, "Discard");
  await untilState(page, "Aborted");

  // This plan waits for a version that the cluster never reports.
  await visit(page, await make("upgrade", "par-1", "--to", "v1.99", "--in-place"));
  await press(page, "Apply…");
  await confirm(page, "Apply");
  await untilText("the plan waits until it reports v1.99");
  await press(page, "Abort…");
  await confirm(page, "Abort");
  await untilState(page, "Aborted");
});

test("a refused change keeps its dialog open, and says why", async () => {
  await visit(page, "/clusters/gcp-bru-1");
  await press(page, "Cordon");
  await untilState(page, "Cordoned");
  await press(page, "Make a plan…");
  await page.getByLabel("Purpose").selectOption("Fill a cluster");
  await press(page, "Make the plan");
  await page
    .getByRole("dialog")
    .getByRole("alert")
    .getByText(/cordon/)
    .first()
    .waitFor();
});

test("a made-up failure of a change without a dialog is shown", async () => {
  await visit(page, "/clusters/gcp-bru-1");
  await page.route("**/UncordonCluster", (route) => route.abort(), { times: 1 });
  await press(page, "Uncordon");
  await page.getByRole("dialog", { name: "The change failed" }).getByRole("alert").waitFor();
  await confirm(page, "Close");
});

test("the keyboard skips to the content", async () => {
  await visit(page, "/clusters");
  await page.getByRole("button", { name: "Skip to the content" }).press("Enter");
  await page.locator("main:focus").waitFor();
});

test("a roll-out is started, undone, paused, resumed and aborted", async () => {
  await visit(page, "/rollouts");
  await press(page, "Start a roll-out…");
  await page.getByLabel("Class and version").selectOption("ledger@1.1.0");
  await page.getByLabel("Cohorts").fill("owner:acme, half");
  await page.getByRole("alert").getByText('"half" is not a cohort').waitFor();
  await page.getByLabel("Cohorts").fill("owner:acme, 100%");
  await page.getByRole("dialog").getByText("7 tenants", { exact: true }).waitFor();
  const dryRunsMayEnd = Promise.withResolvers();
  await page.route("**/StartRollout", (route) => dryRunsMayEnd.promise.then(() => route.fallback()));
  await page.getByLabel("Cohorts").fill("owner:acme,100%");
  await page.keyboard.press("Enter");
  assert.equal(await page.locator("dialog button[aria-busy]").count(), 0, "Enter starts nothing before its dry run is shown");
  dryRunsMayEnd.resolve(undefined);
  await confirm(page, "Start");
  await untilState(page, "Done");
  assert.equal((await fleet.get("tenant", "harbour-ledger")).spec.class, "ledger@1.1.0");
  await press(page, "Undo…");
  await page.route("**/GetRollout", async (route) => {
    const real = await (await route.fetch()).json();
    await route.fulfill({ json: { ...real, rollout: { ...real.rollout, id: { index: 1 } } } });
  });
  await press(page, "Undo");
  await page.getByRole("dialog").getByText("roll-out has replaced this one").waitFor();
  await page.unrouteAll({ behavior: "wait" });
  await confirm(page, "Undo");
  await untilText("Back from version 1.1.0");
  await untilState(page, "Done");
  assert.equal((await fleet.get("tenant", "harbour-ledger")).spec.class, "ledger@1.0.0");

  // The first cohort must stay ready for a day, so this roll-out cannot end by itself.
  await fleet.run("rollout", "ledger@1.1.0", "--observe", "24h", "--retry");
  await press(page, "Pause");
  await untilState(page, "Paused");
  await press(page, "Resume");
  await untilState(page, "Running");
  await press(page, "Abort…");
  await confirm(page, "Abort");
  await untilState(page, "Aborted");
});

test("a roll-out that has stopped is resumed only after a question", async () => {
  const broken = application("ledger", "2.0.0", 12, 96);
  await fleet.apply([{ ...broken, spec: { ...broken.spec, secrets: [{ name: "key", copy: "missing" }] } }]);
  await fleet.run("rollout", "ledger@2.0.0", "--cohort", "owner:acme,owner:cobalt");
  const version = async () => (await fleet.get("tenant", "cobalt-ledger")).spec.class;
  await visit(page, "/rollouts/ledger");
  await untilState(page, "Stopped");
  await visit(page, "/");
  await card("Needs attention").getByText("roll-out has stopped").waitFor();
  await enter(page, "/tenants/acme-ledger");
  await card("Status").getByRole("link", { name: "roll-out of ledger@2.0.0" }).click();
  await press(page, "Resume…");
  await page.getByRole("dialog").getByText("changes 1 further tenant to version 2.0.0").waitFor();
  await page.getByRole("dialog").getByText("acme-ledger", { exact: true }).waitFor();
  await press(page, "Cancel");
  assert.match(await fleet.run("rollout", "status", "ledger"), /is Stopped in cohort owner:acme/);
  await press(page, "Resume…");
  await confirm(page, "Resume");
  await until(
    async () => (await version()) === "ledger@2.0.0",
    () => "the roll-out does not go on",
  );
  // A report that is on its way while the undo changes the tenant could count as a failure of the undo.
  await until(
    async () => (await fleet.get("tenant", "cobalt-ledger")).status.trouble?.kind === "Blocked",
    () => "the agent does not report the missing secret",
  );
  await fleet.run("rollout", "undo", "ledger", "--watch");
});

test("a tenant in trouble stands first on the overview, and can be filtered", async () => {
  const local = { web: { run: ["/no/such/program"] } };
  const requests = { cpu: 1, memory: "1Gi", pods: 1, largestPod: { cpu: 1, memory: "1Gi" } };
  await fleet.apply([
    documentOf("Class", "broken", { version: "1", requests, manifests: ["settings.yaml"], local }),
    documentOf("Tenant", "ill", { owner: "acme", class: "broken@1" }),
  ]);
  await visit(page, "/");
  await card("Needs attention").getByRole("listitem").first().getByText("Blocked: process web cannot be started").waitFor();
  assert.equal(await page.locator("main h2").first().innerText(), "Needs attention");
  const fence = { reason: "REASON_FENCED", message: "no decisions are made", count: 1, objects: ["fra-1"], next: "roadstead status" };
  const endEdits = await editAnswers(page, "GetHealth", ({ findings }) => findings.unshift(fence));
  await visit(page, "/");
  assert.match(await card("Needs attention").getByRole("listitem").first().innerText(), /No decisions/, "the wait after a restore leads");
  endEdits();
  await visit(page, "/tenants");
  await page.getByLabel("Trouble").selectOption("Blocked");
  assert.deepEqual(await untilRows(page, 1), ["ill"]);
  await fleet.run("delete", "tenant/ill", "--purge", "--wait");
});

test("removals beyond the agent's limit are allowed", async () => {
  const tenantsLeft = async () => (await fleet.run("get", "tenants", "--cluster", "par-1", "-o", "name")).trim().split("\n");
  // The agent removes five tenants without an approval.
  await fleet.run("delete", ...(await tenantsLeft()).slice(0, 6), "--purge");
  await visit(page, "/clusters/par-1");
  await press(page, "Allow removals…");
  await confirm(page, "Allow");
  await until(
    async () => (await tenantsLeft()).length === 6,
    () => "a purged tenant is left",
  );
});

test("headroom is shown for the loss of a cluster and of a region", async () => {
  await visit(page, "/capacity");
  await card("Headroom")
    .getByRole("row", { name: /^fra-1/ })
    .waitFor();
  await page.getByLabel("Failure").selectOption("Loss of a region");
  await card("Headroom")
    .getByRole("row", { name: /^own\/eu-central/ })
    .waitFor();
  assert.equal(await page.getByRole("alert").count(), 0);
});

test("a pool at its spending limit is reported", async () => {
  const cloud = {
    prices: { currency: "EUR", nodeHour: 0.8, clusterHour: 0.1, gbMonth: 0.08 },
    spendingLimit: { hour: 0.5 },
    quota: { clusters: 1, nodes: 4 },
    node: { cpu: 16, memory: "60Gi", storage: "500Gi" },
    cluster: { provider: "aws", region: "eu-central-2", residency: "ch" },
    template: { model: {} },
  };
  await fleet.apply([documentOf("Pool", "zurich", { kind: "burst", order: 9, cloud })]);
  await card("Spend")
    .getByRole("row", { name: /^zurich.*of 0.50 EUR/ })
    .waitFor();
  await card("Spend")
    .getByText(/^Pool zurich: .*limit/)
    .waitFor();
});

test("a made-up order and made-up arrivals are shown", async () => {
  const report = { progress: "ORDER_PROGRESS_JOINING", nodes: 3, readyNodes: 2, message: "" };
  const order = { name: "zurich-1", stage: "ORDER_STAGE_ORDERED", nodes: 3, report, tenants: 0, hourMicros: 2_500_000 };
  const hours = Array.from({ length: 48 }, (_, at) => ({ arrivalsMilli: at % 24 < 12 ? 500 : 4500 }));
  const segments = [{ class: "store", region: "", model: "trend+day", hours, errorPercent: 12 }];
  await page.route("**/ListOrders", (route) => route.fulfill({ json: { orders: [order] } }));
  await page.route("**/GetForecast", (route) => route.fulfill({ json: { startTime: new Date(), segments } }));
  await card("Rented clusters").getByRole("row", { name: "zurich-1 Ordered Joining 2 of 3 0 2.50" }).waitFor();
  await page.getByRole("img", { name: "120 tenants are expected in 48 hours" }).waitFor();
});

test("made-up sleepers and their savings are shown", async () => {
  const saved = { cpuMillicores: 80_000, memoryBytes: 160 * 2 ** 30 };
  const status = { sleep: { maySleep: 100, asleep: 95, idle: saved, saved }, peakAwakePermille: 125, recommendedSleepShare: 17 };
  await page.route("**/ListPools", (route) => route.fulfill({ json: { pools: [{ name: "home", spec: { sleepShare: 20 }, status }] } }));
  await visit(page, "/capacity");
  await card("Sleep").getByRole("row", { name: "home 100 95 80 cores, 160 GiB 80 cores, 160 GiB 12.5% 20% 17%" }).waitFor();
  const sleeper = { name: "dozy", spec: { class: "store" }, status: { phase: "PHASE_RUNNING", sleep: { asleep: true } } };
  await page.route("**/ListTenants", (route) =>
    route.fulfill({ json: { tenants: route.request().postDataJSON().filter === "asleep = true" ? [sleeper] : [] } }),
  );
  await visit(page, "/tenants?phase=ASLEEP");
  await page.getByRole("row", { name: "dozy Asleep" }).waitFor();
  await page.unroute("**/ListTenants");
});

testSupport({ fleet, errors, browser: () => browser, page: () => page });
testFailover({ errors, browser: () => browser });
testGuards({ fleet, errors, browser: () => browser });

// The test of a failover that runs. It needs a lost cluster, and therefore has a fleet of its own.

/** @import { Browser } from "playwright-core" */
import assert from "node:assert/strict";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { after, before } from "node:test";
import { confirm, enter, open, press, untilState } from "./browser.js";
import { application, documentOf, Fleet, until } from "./fleet.js";
import { test } from "./ordered.js";

/**
 * Starts a fleet whose cluster `lost` is silent, and has the only data of the tenant `stranded`.
 * @param {Fleet} fleet
 */
async function loseCluster(fleet) {
  const dev = await fleet.start();
  const store = application("store", "1.0.0", 2, 8);
  const cluster = (/** @type {string} */ name) => documentOf("Cluster", name, { pool: "home", provider: "own", region: "eu" });
  await writeFile(join(fleet.folder, "settings.yaml"), "{apiVersion: v1, kind: ConfigMap, metadata: {name: settings}}");
  const tenant = documentOf("Tenant", "stranded", { owner: "acme", class: "store@1.0.0" });
  await fleet.apply(
    [{ ...store, spec: { ...store.spec, secrets: [{ name: "key", generate: { password: 16 } }] } }, cluster("lost"), tenant],
    "--wait",
  );
  await dev.stop();
  await fleet.start("--down", "lost");
  await fleet.apply([cluster("other"), documentOf("Policy", "default", { silentAfter: "2s" })]);
  await until(
    async () => (await fleet.get("cluster", "lost")).status.state === "Silent",
    () => "the cluster does not become silent",
  );
}

/** @param {{errors: string[], browser: () => Browser}} world */
export function testFailover({ errors, browser }) {
  /** @type {Fleet} */
  let fleet;
  let isLost = Promise.resolve();
  // The set-up mostly waits, so it runs during the earlier tests. The test reports its failure.
  before(async () => {
    fleet = await Fleet.create();
    isLost = loseCluster(fleet);
    isLost.catch(() => {});
  });
  after(() => Promise.allSettled([isLost]).then(() => fleet.stop()));

  test("a failover that starts no tenant is not shown as done, and its notes are shown as old", async () => {
    await isLost;
    await using page = await open(browser(), await fleet.serve("ui").link(), errors);
    const card = (/** @type {string} */ name) => page.getByRole("region", { name, exact: true });
    await page.locator("main h1").waitFor();
    await enter(page, (await fleet.run("plan", "failover", "lost", "-o", "name")).trim().replace("plan/", "/plans/"));
    const notes = await page.locator(".notices > .notice.quiet").allInnerTexts();
    assert.notDeepEqual(notes, []);
    await press(page, "Apply…");
    await page.getByLabel("I have made sure").check();
    await page.getByLabel("Type lost to confirm").fill("lost");
    await confirm(page, "Fail over");
    await untilState(page, "Incomplete");
    await page.getByText("leaves 1 tenant of lost stopped").waitFor();
    await page.getByText(/make a new plan with roadstead plan failover lost.*--restore/).waitFor();
    assert.deepEqual(await card("Tenants that were not started").getByRole("link").allInnerTexts(), ["stranded"]);
    assert.equal(await page.locator(".notices > .notice.quiet").count(), 0);
    assert.deepEqual(await card("Notes from before the failover").locator(".notice").allInnerTexts(), notes);
    await enter(page, "/plans");
    await page.getByRole("row", { name: /Failover lost Incomplete/ }).waitFor();
  });
}

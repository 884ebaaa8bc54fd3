// The tests of what support staff do: find a tenant, see what is wrong, and apply the remedy. They build on the fleet of `page.test.js`.

/** @import { Browser, Page } from "playwright-core" */
/** @import { Fleet } from "./fleet.js" */
import assert from "node:assert/strict";
import { readdir, readFile, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { confirm, editAnswers, enter, open, picture, press, refuse, untilRows, untilState, visit } from "./browser.js";
import { documentOf, MARKUP, until } from "./fleet.js";
import { test } from "./ordered.js";

/** A tenant whose name, owner, hostname and label have the greatest allowed lengths. */
const LONG = {
  name: "w".repeat(63),
  owner: "W".repeat(253),
  hostname: `${"w".repeat(63)}.${"w".repeat(63)}.example`,
  label: "W".repeat(128),
};
const HOUR_MS = 3_600_000;
/** Prints the tenant's banner in red, and listens on its port. */
const SERVER = 'console.log("\\x1b[31m" + process.argv[2]); require("http").createServer().listen(process.argv[1], "127.0.0.1")';
const REQUESTS = { cpu: 1, memory: "1Gi", pods: 1, largestPod: { cpu: 1, memory: "1Gi" } };

/**
 * @param {string} name
 * @param {object} spec
 * @param {Record<string, string>} labels
 */
const tenant = (name, spec, labels = {}) => ({
  ...documentOf("Tenant", name, { class: "wiki@1", ...spec }),
  metadata: { name, labels },
});

const TENANTS = [
  tenant(
    "handbook",
    { owner: "juniper", hostnames: ["docs.juniper.example"], backup: { store: "local", every: "1d" } },
    { plan: "pro", "roadstead.dev/bridge": "team-a" },
  ),
  tenant("juniper-blog", { owner: "kestrel", hostnames: ["*.blogs.example"] }),
  tenant(LONG.name, { owner: LONG.owner, hostnames: [LONG.hostname], values: { banner: MARKUP + LONG.owner } }, { note: LONG.label }),
];

/** @param {{fleet: Fleet, errors: string[], browser: () => Browser, page: () => Page}} world */
export function testSupport({ fleet, errors, browser, page }) {
  const card = (/** @type {string} */ name, on = page()) => on.getByRole("region", { name, exact: true });
  const buttons = (/** @type {Page} */ on) => on.locator("main button").allInnerTexts();
  const mainButton = () => page().locator(".heading .primary");

  /**
   * The folder of the volume in the cluster in which a tenant runs.
   * @param {string} name
   */
  async function volumeOf(name) {
    const { cluster } = (await fleet.get("tenant", name)).status;
    const tenants = join(fleet.folder, "clusters", cluster, "tenants");
    const folder = (await readdir(tenants)).find((entry) => entry.startsWith(name)) ?? assert.fail(`${name} has no folder in ${tenants}`);
    return join(tenants, folder, "volumes", "data");
  }

  /** @param {string} name */
  async function loseVolume(name) {
    await rm(await volumeOf(name), { recursive: true });
    // A change makes the agent look at the tenant at once. The service may refuse the change if the agent was faster.
    const declared = TENANTS.find(({ metadata }) => metadata.name === name);
    await fleet.apply([{ ...declared, spec: { ...declared?.spec, values: { banner: "changed" } } }]).catch(() => {});
    await enter(page(), `/tenants/${name}`);
    await untilState(page(), "Volume lost");
    await card("Status").getByText("It does not run").waitFor();
  }

  test("one search finds a tenant by name, owner, hostname, URL or label", async () => {
    const service = {
      apiVersion: "v1",
      kind: "Service",
      metadata: { name: "web" },
      spec: { selector: { app: "web" }, ports: [{ port: 80 }] },
    };
    await writeFile(join(fleet.folder, "web.yaml"), JSON.stringify(service));
    const local = { web: { run: [process.execPath, "-e", SERVER, "{{ port }}", "{{ values.banner }}"] } };
    const wiki = {
      version: "1",
      requests: REQUESTS,
      volumes: [{ name: "data", size: "1Gi", storage: "fast" }],
      manifests: ["web.yaml"],
      network: { expose: { service: "web", port: 80 } },
    };
    await fleet.apply([
      documentOf("Class", "wiki", {
        ...wiki,
        values: { properties: { banner: { type: "string", default: "wiki 1 is ready for requests" } } },
        local,
      }),
      ...TENANTS,
    ]);
    /** @type {[string, string[]][]} */
    const searches = [
      ["juniper", ["handbook", "juniper-blog"]],
      ["https://Docs.Juniper.example:8443/page?a=b", ["handbook"]],
      ["my.blogs.example", ["juniper-blog"]],
      ["plan=pro", ["handbook"]],
    ];
    for (const [text, names] of searches) {
      await enter(page(), "/none");
      await enter(page(), `/tenants?q=${encodeURIComponent(text)}`);
      assert.deepEqual(await untilRows(page(), names.length), names, text);
    }
    await page().getByLabel("Name, owner, hostname").fill('no "such" AND thing');
    await page().getByText("No tenant matches").waitFor();
    await page().getByLabel("Name, owner, hostname").fill("plan=not valid");
    await page().getByRole("alert").getByText("a value has at most").waitFor();
  });

  test("the keyboard leads from a hostname to its tenant's link, logs and changes", async () => {
    await enter(page(), "/");
    await page().keyboard.press("/");
    await page().keyboard.type("docs.juniper.example\n");
    await card("Status").getByRole("heading", { name: "Answers", exact: true }).waitFor();
    const url = await card("Status").getByRole("link").getAttribute("href");
    assert.match(url ?? "", /^http:\/\/handbook\.localhost:\d+/);
    await card("Pods and logs").getByRole("row", { name: /^web/ }).waitFor();
    await card("Pods and logs").getByText("wiki 1 is ready").waitFor();
    assert.doesNotMatch(await card("Pods and logs").innerText(), /\[31m/);
    await card("Recent changes")
      .getByRole("row", { name: /Placed.*admin:/ })
      .waitFor();
    assert.equal(await mainButton().count(), 0, "a healthy tenant needs no remedy");
  });

  test("a tenant that is declared in Git says so, also before a change", async () => {
    await card("Status").getByText("in the namespace team-a").waitFor();
    for (const button of ["Hibernate…", "Delete…"]) {
      await press(page(), button);
      assert.match(await page().getByRole("dialog").innerText(), /namespace team-a.*bridge will (undo|not bring it back)/);
      await confirm(page(), "Cancel");
    }
  });

  test("the remedy of a lost volume is the backup, and the cluster's page shows the trouble", async () => {
    // The move for the next test runs meanwhile.
    await fleet.run("move", "juniper-blog");
    await writeFile(join(await volumeOf("handbook"), "page"), "first edition");
    await fleet.run("backup", "handbook", "--watch");
    await loseVolume("handbook");
    assert.deepEqual(await mainButton().allInnerTexts(), ["Restore…"]);
    assert.ok(!(await buttons(page())).includes("Move…"));
    await card("Pods and logs").getByRole("table").waitFor();
    await picture(page(), "tenant");
    await card("Details").getByRole("link").first().click();
    await card("Tenants in trouble")
      .getByRole("row", { name: /handbook.*Volume lost/ })
      .getByRole("link")
      .click();
    await press(page(), "Restore…");
    await page().getByRole("dialog").getByText("wiki@1").waitFor();
    await page().getByLabel("Type handbook to confirm").fill("handbook");
    await confirm(page(), "Restore");
    await card("Status").getByRole("heading", { name: "Answers", exact: true }).waitFor();
    assert.equal(await readFile(join(await volumeOf("handbook"), "page"), "utf8"), "first edition");
    await page().getByRole("link", { name: "List all backups" }).click();
    await card("Backups")
      .getByRole("row", { name: /Requested/ })
      .first()
      .waitFor();
  });

  test("a failover gives up no data that has a backup", async () => {
    const { cluster } = (await fleet.get("tenant", "handbook")).status;
    await enter(page(), (await fleet.run("plan", "failover", cluster, "-o", "name")).trim().replace("plan/", "/plans/"));
    await press(page(), "Apply…");
    await page().getByRole("dialog").getByText("--restore --recovery-key").waitFor();
    assert.equal(await page().getByLabel("Give up the data").count(), 0);
    await confirm(page(), "Cancel");
    await press(page(), "Discard");
    await untilState(page(), "Aborted");
  });

  test("a deletion says what happens to the volumes", async () => {
    await enter(page(), "/tenants/handbook");
    await press(page(), "Delete…");
    await page().getByRole("dialog").getByText("no retention time: its volumes are deleted at once").waitFor();
    await confirm(page(), "Cancel");
  });

  test("a restore spares a made-up tenant that has got the name while the dialog was open", async () => {
    await press(page(), "Restore…");
    await page().getByLabel("Type handbook to confirm").fill("handbook");
    const endEdits = await editAnswers(page(), "ExplainTenant", ({ tenant }) => (tenant.uid = "another"));
    await refuse(page(), "Restore", "now belongs to another tenant");
    await confirm(page(), "Cancel");
    endEdits();
    await visit(page(), "/tenants/handbook");
    assert.equal((await fleet.run("events", "handbook")).match(/gets the backup of/g)?.length, 1, "only the earlier restore has begun");
  });

  test("a made-up aborted restore leads the tenant's page for a week", async () => {
    const event = { kind: "restore-aborted", message: "", time: new Date() };
    const edits = [
      await editAnswers(page(), "ListTenantEvents", ({ events }) => events.push(event)),
      await editAnswers(page(), "ExplainTenant", ({ tenant: { status } }) => {
        Object.assign(status.backup, { error: "damaged", restore: { stage: "RESTORE_STAGE_ABORTED", error: "the backup is damaged" } });
        status.trouble = { kind: "KIND_WARNING", why: "its backup has failed" };
      }),
    ];
    await visit(page(), "/tenants/handbook");
    await untilState(page(), "Restore aborted");
    assert.match(await card("Status").innerText(), /Aborted: the backup is damaged\s+No data was restored/);
    assert.deepEqual(await mainButton().allInnerTexts(), ["Restore…"]);
    event.time = new Date(Date.now() - 8 * 24 * HOUR_MS);
    await visit(page(), "/tenants/handbook");
    assert.doesNotMatch(await card("Status").innerText(), /Aborted/);
    for (const end of edits) end();
  });

  test("after a made-up outage, ages follow the service's clock, and ages of backups the wall clock", async () => {
    const hoursAgo = (/** @type {number} */ hours) => new Date(Date.now() - hours * HOUR_MS);
    let clockLag = "0s";
    const edits = [
      await editAnswers(page(), "GetUsage", (answer) => Object.assign(answer, { clockLag })),
      await editAnswers(page(), "ExplainTenant", ({ tenant }) => {
        tenant.createTime = hoursAgo(5);
        tenant.status.backup.newest.time = hoursAgo(4);
        tenant.status.trouble = { kind: "KIND_WARNING", why: "its backup is late", since: tenant.status.backup.newest.time };
      }),
    ];
    await visit(page(), "/tenants/handbook");
    await card("Details").getByText("5 h ago").waitFor();
    const refresh = () => page().evaluate(() => dispatchEvent(new Event("refresh")));
    let isDown = true;
    await page().route("**/ExplainTenant", (route) =>
      isDown ? route.fulfill({ status: 503, json: { message: "no leader" } }) : route.fallback(),
    );
    await refresh();
    await page().getByRole("alert").getByText("No leader").waitFor();
    [isDown, clockLag] = [false, "10800s"];
    await refresh();
    await card("Details").getByText("2 h ago").waitFor();
    for (const name of ["Status", "Backups"]) assert.match(await card(name).innerText(), /4 h ago/, name);
    for (const end of edits) end();
    await visit(page(), "/tenants/handbook");
  });

  test("the remedy of a volume that is lost after a move is the old copy", async () => {
    await enter(page(), "/tenants/juniper-blog");
    await untilState(page(), "Moved");
    const { cluster } = (await fleet.get("tenant", "juniper-blog")).status;
    await loseVolume("juniper-blog");
    assert.deepEqual(await mainButton().allInnerTexts(), ["Start the old copy…"]);
    await card("Status").getByText("has an old copy").waitFor();
    assert.ok(!(await buttons(page())).includes("Move back…"));
    await enter(page(), "/migrations");
    await page().getByRole("row", { name: "juniper-blog" }).getByRole("button", { name: "Move back…" }).click();
    await refuse(page(), "Move back", "has lost a volume, so it cannot move back");
    await confirm(page(), "Cancel");
    await enter(page(), "/tenants/juniper-blog");
    await mainButton().click();
    await page().getByLabel("Type juniper-blog to confirm").fill("juniper-blog");
    await confirm(page(), "Start the old copy");
    await card("Status").getByRole("heading", { name: "Answers", exact: true }).waitFor();
    assert.notEqual((await fleet.get("tenant", "juniper-blog")).status.cluster, cluster);
  });

  test("classes, backups and usage have pages", async () => {
    await enter(page(), "/classes?q=wiki");
    await page().getByRole("row", { name: "wiki@1 Current" }).getByRole("link", { name: "3" }).click();
    assert.deepEqual(await untilRows(page(), 3), ["handbook", "juniper-blog", LONG.name]);
    await enter(page(), "/backups");
    await card("Stores")
      .getByRole("row", { name: /^local/ })
      .waitFor();
    const { withoutBackup } = JSON.parse(await fleet.run("status", "-o", "json").catch((failure) => failure.stdout));
    assert.equal(await page().locator(".figure").first().innerText(), String(withoutBackup.count));
    await enter(page(), "/usage?owner=juniper");
    assert.deepEqual(await untilRows(page(), 1), ["handbook"]);
    await page().getByLabel("Month").selectOption({ index: 2 });
    await page().getByText("The service has no usage for").waitFor();
  });

  test("a scan of all tenants, and a question to an agent, are not repeated with each refresh", async () => {
    const own = await open(browser(), await fleet.serve("ui").link(), errors);
    await own.locator("main h1").waitFor();
    // The clock of this page advances only when the test says so.
    await own.clock.pauseAt(Date.now() + HOUR_MS);
    const calls = /** @type {string[]} */ ([]);
    own.on("request", (request) => calls.push(`${request.url()} ${request.postData()}`));
    const callsOf = (/** @type {string} */ text) => calls.filter((call) => call.includes(text)).length;
    await enter(own, "/tenants?q=plan%3Dpro");
    await untilRows(own, 1);
    await own.clock.runFor(50_000);
    await own.getByRole("link", { name: "handbook" }).click();
    await card("Pods and logs", own).getByRole("table").waitFor();
    await card("Status", own).getByRole("link").waitFor();
    await own.clock.runFor(20_000);
    // This link makes the page read again.
    await own.getByRole("link", { name: "List all backups" }).click();
    await own.getByRole("link", { name: "Hide the list" }).waitFor();
    await own.close();
    assert.deepEqual(["label.plan", "GetLogs", "GetAddresses"].map(callsOf), [1, 1, 1]);
  });

  test("made-up states of a tenant have their verdicts and main buttons", async () => {
    const read = page().waitForResponse("**/ExplainTenant");
    await enter(page(), "/tenants/handbook");
    const real = await (await read).json();
    const trouble = (/** @type {string} */ kind, cause = "") => ({ trouble: { kind: `KIND_${kind}`, cause, why: "a message" } });
    const [placed, backup] = [{ phase: "PHASE_PLACED" }, real.tenant.status.backup];
    const lostAfterMove = { ...placed, ...trouble("VOLUME_LOST"), oldCopies: [{ cluster: "fra-1", storageBytes: 1 }] };
    const events = [{ kind: "switched", message: "", revision: { incarnation: 0, index: 2 } }];
    await page().route("**/ListTenantEvents", (route) => route.fulfill({ json: { events } }));
    /** @type {[status: object, verdict: string, button?: string][]} */
    const states = [
      [{ clusterSilent: true }, "Unknown", "Open its cluster"],
      [{ misplaced: true }, "Answers", "Move…"],
      [{ sleep: { asleep: true } }, "Answers after waking"],
      [trouble("WAITS"), "May not answer", "Show the logs"],
      [{ ...placed, ...trouble("BLOCKED", "CAUSE_NOT_READY_IN_TIME") }, "Does not answer", "Show the logs"],
      [{ ...placed, ...trouble("VOLUME_LOST"), backup: undefined }, "Does not answer"],
      [
        { ...lostAfterMove, backup: { newest: { ...backup.newest, revision: { incarnation: 0, index: 1 } } } },
        "Does not answer",
        "Start the old copy…",
      ],
      [lostAfterMove, "Does not answer", "Restore…"],
      [{ ...placed, ...trouble("SECRET_LOST") }, "Does not answer", "Restore…"],
      [{ ...trouble("WARNING"), backup: { ...backup, error: "a message" } }, "Answers", "Back up now"],
      [
        { ...trouble("BLOCKED"), backup: { ...backup, restore: { stage: "RESTORE_STAGE_CHECK", error: "a message" } } },
        "Answers",
        "Abort the restore",
      ],
      [{ phase: "PHASE_RETAINED" }, "Does not answer", "Undelete"],
    ];
    for (const [status, verdict, button] of states) {
      await enter(page(), "/none");
      const json = { ...real, tenant: { ...real.tenant, status: { ...real.tenant.status, ...status } } };
      await page().route("**/ExplainTenant", (route) => route.fulfill({ json }));
      await enter(page(), "/tenants/handbook");
      const shown = [await card("Status").getByRole("heading").innerText(), ...(await mainButton().allInnerTexts())];
      assert.deepEqual(shown, button ? [verdict, button] : [verdict], JSON.stringify(status));
      await page().unroute("**/ExplainTenant");
    }
    await page().unroute("**/ListTenantEvents");
  });

  test("each role gets only the sections and buttons that it can use", async () => {
    const client = await open(browser(), await (await fleet.uiAs("client", "shop", "--owner", "juniper")).link(), errors);
    assert.deepEqual(await untilRows(client, 1), ["handbook"]);
    assert.deepEqual(await client.locator("aside nav a").allInnerTexts(), ["Tenants", "Classes", "Usage"]);
    for (const [path, rows] of /** @type {const} */ ([
      ["/usage", ["handbook"]],
      ["/tenants?q=hand", ["handbook"]],
      ["/classes?q=wiki", []],
    ])) {
      await enter(client, path);
      assert.deepEqual(await untilRows(client, 1), rows, path);
    }
    await enter(client, "/tenants/handbook");
    await card("Pods and logs", client).getByText("does not let clients read logs").waitFor();
    await card("Recent changes", client).waitFor();
    assert.deepEqual(await buttons(client), ["Delete…", "Hibernate…", "Back up now", "Restore…"]);
    assert.equal(await client.locator("a[href^='#/clusters'], [role=alert]").count(), 0);
    await press(client, "Delete…");
    await client.getByText("no retention time: its volumes are deleted at once").waitFor();
    await confirm(client, "Cancel");
    await press(client, "Back up now");
    await client.getByText("A backup of handbook is requested").waitFor();
    await client.close();

    const viewer = await open(browser(), await (await fleet.uiAs("viewer", "vera")).link(), errors);
    await viewer.locator("main h1").waitFor();
    await enter(viewer, "/tenants/handbook");
    await card("Status", viewer).getByRole("link").waitFor();
    assert.deepEqual(await buttons(viewer), []);
    assert.equal(await viewer.getByRole("alert").count(), 0);
    await viewer.close();
  });

  test("the longest names stay in their boxes, on a desktop and on a phone", async () => {
    const { cluster } = (await fleet.get("tenant", LONG.name)).status;
    await enter(page(), `/tenants/${LONG.name}`);
    await card("Pods and logs").getByText(MARKUP).waitFor();
    const [plan] = (await fleet.run("get", "plans", "-o", "name")).split("\n");
    const desktop = page().viewportSize() ?? assert.fail();
    const paths = ["/", `/tenants/${LONG.name}`, "/tenants?q=w", `/clusters/${cluster}`, "/clusters", `/usage?label=note%3D${LONG.label}`];
    for (const path of [
      ...paths,
      "/migrations",
      "/plans",
      `/plans/${plan?.replace("plan/", "")}`,
      "/rollouts/ledger",
      "/capacity",
      "/classes",
      "/backups",
    ]) {
      await enter(page(), path);
      await until(
        async () => (await page().getByText("Reading…").count()) === 0,
        () => `${path} is still reading`,
      );
      for (const size of [{ width: 360, height: 740 }, desktop]) {
        await page().setViewportSize(size);
        // On a desktop, a wide table may scroll within its card.
        const boxes = page().locator(`html, .card, .tiles > div, .log${size === desktop ? "" : ", .table"}`);
        const wide = await boxes.evaluateAll((all) => all.filter((box) => box.scrollWidth > box.clientWidth).map((box) => box.className));
        assert.deepEqual(wide, [], `${path} at ${size.width} px`);
      }
    }
  });
}

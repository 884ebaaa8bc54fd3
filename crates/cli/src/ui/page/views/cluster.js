// One cluster: its tenants in trouble, its fill now and over time, its drain, and what an operator can do with it.

/** @import * as T from "../types.js" */
import { fleet, migrations, present } from "../api.js";
import { ask, input, perform } from "../dialog.js";
import { h } from "../dom.js";
import { chosenHours, cpuAndMemory, fillByResource, fillOf, fullAt, histories, peakChart, periodFilter } from "../fill.js";
import { count, duration, NONE, number, percent } from "../format.js";
import { action, card, facts, heading, link, notice, problem, progress, tiles, time, verdictNotice } from "../parts.js";
import { address } from "../route.js";
import { quoted } from "../search.js";
import { pagedTable } from "../table.js";
import { clusterBadges, concerns } from "./clusters.js";
import { migrationTable, secondPlace } from "./migrations.js";
import { newPlanAction } from "./plans.js";
import { troubledTenants, troubleTable } from "./tenants.js";

/** The most removals that one request may allow. */
const MAX_REMOVALS = 1000;
/** The most tenants in trouble that the page shows. */
const MAX_TROUBLED = 10;
/** The most migrations that the service returns in one page. */
const MAX_MIGRATIONS = 5000;

/** @type {T.View} */
export async function clusterView(route) {
  const { name } = route;
  const past = histories(name, chosenHours(route)).then(([history]) => history);
  const [answer, moves, troubled, peaks, fullTime] = await Promise.all([
    fleet.GetCluster({ name }),
    migrations.ListMigrations({ cluster: name, pageSize: MAX_MIGRATIONS }).then((page) => page.migrations),
    troubleCard(name).catch(problem),
    past.then(peakChart, problem),
    past.then(
      (history) => history?.fullTime,
      () => undefined,
    ),
  ]);
  const cluster = present(answer.cluster);
  const [spec, status] = [present(cluster.spec), present(cluster.status)];
  const drain = spec.draining ? (await migrations.GetDrain({ name })).drain : undefined;
  const { info } = status;
  const held = moves.filter((move) => secondPlace(move) === name).length;
  const list = h("a", { href: address("tenants", "", { cluster: name }) }, "List the tenants");
  return [
    heading(name, {
      badges: clusterBadges(cluster),
      text: `${spec.provider} · ${spec.region} · pool ${spec.pool}`,
      actions: actions(cluster, drain),
    }),
    h(
      "div.notices",
      concerns(cluster).map(({ tone, text }) => notice(tone, text)),
      troubled,
    ),
    tiles([
      ["Tenants", number(Math.max(status.tenants - held, 0)), [held > 0 && h("p", `and ${count(held, "place")} held for moves`), list]],
      ["Fill", percent(fillOf(cluster)), "of the most used limit"],
      ["Full", fullAt(fullTime), fullTime ? "by the trend of the last week" : "not in the forecast"],
      [
        "Nodes ready",
        info ? `${number(info.readyNodes)} of ${number(info.nodes)}` : NONE,
        info ? `version ${info.version}` : "no report yet",
      ],
    ]),
    h("div.columns.wide-left", card("Peaks over time", peaks, periodFilter()), card("Fill by resource", fillByResource([cluster]))),
    h("div.notices", drain && drainCard(drain), moves.length > 0 && card("Migrations", migrationTable(moves))),
    card("Details", details(spec, status)),
  ];
}

/** @param {string} cluster */
async function troubleCard(cluster) {
  const { tenants, hasMore } = await troubledTenants([`cluster = ${quoted(cluster)}`], MAX_TROUBLED);
  const all = h("a", { href: address("tenants", "", { cluster, trouble: "true" }) }, "List them all");
  return tenants.length > 0 && card("Tenants in trouble", troubleTable(tenants), hasMore && all);
}

/**
 * @param {T.ClusterSpec} spec
 * @param {T.ClusterStatus} status
 */
function details(spec, status) {
  const codes = (/** @type {string[]} */ texts) => texts.length > 0 && texts.map((text) => [h("code", text), " "]);
  return facts([
    ["Zones", spec.zones.join(", ")],
    ["Residency", spec.residency],
    [
      "Labels",
      codes(
        Object.entries(spec.labels)
          .map(([key, value]) => `${key}=${value}`)
          .sort(),
      ),
    ],
    ["Taints", codes(spec.taints.map(({ key, value }) => (value ? `${key}=${value}` : key)))],
    ["Dedicated to", spec.dedicatedTo.join(", ")],
    ["Asleep", !!status.sleep?.maySleep && `${number(status.sleep.asleep)} of ${count(status.sleep.maySleep, "tenant")} that may sleep`],
    ["Saved by sleep", !!status.sleep?.saved?.cpuMillicores && cpuAndMemory(status.sleep.saved)],
    ["High-water mark", count(spec.highWater, "tenant")],
    ["Shards", `${number(status.shards)} open, of up to ${count(spec.shardCap, "tenant")}`],
    ["Entry", codes(status.entry?.addresses ?? [])],
    ["Agent", status.info && [`version ${status.info.agentVersion}`, status.lastContact && [", reported ", time(status.lastContact.time)]]],
  ]);
}

/** @param {T.Drain} drain */
function drainCard(drain) {
  const shares = progress(
    [
      ["moved", drain.moved, "good"],
      ["moving", drain.moving, "busy"],
      ["deleted, not stopped yet", drain.stopping, "busy"],
      ["cannot move", drain.stuck, "bad"],
      ["orphaned", drain.orphans, "bad"],
      ["waiting", drain.movable, "quiet"],
    ],
    true,
  );
  const isEmpty = drain.verdict
    ? drain.verdict.result === "RESULT_REACHED"
    : drain.moving + drain.stuck + drain.movable + drain.stopping + drain.orphans === 0;
  return card(
    "Drain",
    [
      h(
        "div.body",
        isEmpty ? "No tenant runs in this cluster any more." : shares,
        verdictNotice(drain.verdict),
        windowNotice(drain),
        ...rentNotices(drain),
      ),
      stuckTable(drain),
    ],
    drain.stopped && "stopped",
  );
}

/** @param {T.Drain} drain */
function windowNotice({ windowWait: wait }) {
  if (!wait) return false;
  const opening = wait.opensIn ? `The next opens in ${duration(wait.opensIn)}` : "They are never open together";
  return notice("warn", `Maintenance windows hold ${count(wait.tenants, "tenant")} back. ${opening}: ${wait.windows}`);
}

/** @param {T.Drain} drain */
const rentNotices = ({ renting }) => renting.map((note) => notice("warn", `Renting: ${note}`));

/** @param {T.Drain} drain */
function stuckTable({ stuckTenants }) {
  if (stuckTenants.length === 0) return false;
  return pagedTable(
    [
      { title: "Tenant", cell: ({ tenant }) => link("tenants", tenant) },
      { title: "Why it cannot move", look: "text", cell: ({ why }) => why },
    ],
    stuckTenants,
    ({ tenant }) => tenant,
    "stuck",
  );
}

/**
 * @param {T.Cluster} cluster
 * @param {T.Drain | undefined} drain
 */
function actions({ name, spec, status }, drain) {
  const isDraining = !!drain?.startTime && !drain.stopped;
  const removals = status?.removals?.waiting ?? 0;
  return [
    removals > 0 && action("Allow removals…", () => allowRemovals(name, removals), "danger"),
    spec?.cordoned || spec?.draining
      ? action("Uncordon", () => perform(() => fleet.UncordonCluster({ name }), `${name} takes new tenants again.`))
      : action("Cordon", () => perform(() => fleet.CordonCluster({ name }), `${name} takes no new tenants.`)),
    isDraining
      ? action("Stop the drain", () => perform(() => migrations.DrainCluster({ name, stop: true }), `No further tenant leaves ${name}.`))
      : action("Drain…", () => beginDrain(name)),
    newPlanAction(name),
  ];
}

/** @param {string} name */
function beginDrain(name) {
  ask({
    title: `Drain ${name}?`,
    text: "The cluster takes no new tenants, and all its tenants move away. Each is stopped for a moment. To read the moves first, make a plan.",
    verb: "Drain",
    isDangerous: true,
    async preview() {
      const drain = present((await migrations.GetDrain({ name })).drain);
      const [first] = drain.stuckTenants;
      return [
        facts([
          ["Can move", count(drain.movable, "tenant")],
          ["Cannot move", count(drain.stuck, "tenant")],
        ]),
        first && notice("warn", `For example ${first.tenant}: ${first.why}`),
        windowNotice(drain),
        ...rentNotices(drain),
      ];
    },
    run: () => migrations.DrainCluster({ name }).then(() => `${name} is being drained.`),
  });
}

/**
 * @param {string} cluster
 * @param {number} waiting
 */
function allowRemovals(cluster, waiting) {
  const most = Math.min(waiting, MAX_REMOVALS);
  const request = (/** @type {T.Values} */ values) => ({ cluster, count: Number(values.count) });
  ask({
    title: `Allow removals in ${cluster}?`,
    text: "The agent held these removals back because there were many at once. Volumes that it deletes cannot be brought back.",
    verb: "Allow",
    isDangerous: true,
    fields: () => input("count", "Number of tenants", { type: "number", min: 1, max: most, value: most, required: true }),
    preview: async (values) => facts([["Tenants", (await fleet.AllowRemovals({ ...request(values), dryRun: true })).tenants.join(", ")]]),
    run: async (values) => `${count((await fleet.AllowRemovals(request(values))).tenants.length, "tenant")} may be removed.`,
  });
}

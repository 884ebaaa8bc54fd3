// The whole fleet on one page: what needs attention, how full it is, and what is under way.

/** @import * as T from "../types.js" */
import { admin, allClusters, backups, migrations, placement, plans, rollouts, spill } from "../api.js";
import { h } from "../dom.js";
import { chosenHours, fillByResource, fillOf, fullAt, histories, peakChart, periodFilter } from "../fill.js";
import { capitalised, count, label, NONE, number, percent, sum } from "../format.js";
import { badge, card, empty, FILL, heading, legend, link, meter, problem, progress, prose, tiles, toneOfFill } from "../parts.js";
import { address } from "../route.js";
import { concerns } from "./clusters.js";
import { holdUp } from "./migrations.js";
import { isActive, newPlanAction, planBadge, planShares } from "./plans.js";
import { isOpen, rolloutBadge, rolloutShares } from "./rollouts.js";
import { toneOfTrouble } from "./tenants.js";

/** The most items in a list on this page. */
const MAX_ITEMS = 6;
/** The most clusters that are shown with their names. */
const MAX_NAMED = 40;
/** The most tenants in trouble that are shown with their names. */
const MAX_TROUBLED = 3;
/** The most migrations, and tenants in trouble, that are counted. */
const MAX_COUNTED = 200;

/** @type {T.View} */
export async function overviewView(route) {
  const running = readWork();
  const [status, clusters, nextFull, work, shortages, gaps, ...troubles] = await Promise.all([
    admin.GetStatus({}),
    allClusters(),
    histories("", 1).then(soonestFull, () => undefined),
    running.then(underWay, problem),
    spendConcerns().catch(() => []),
    backupConcerns().catch(() => []),
    tenantConcerns().catch(() => []),
    running.then(workConcerns, () => []),
  ]);
  const head = heading("Overview", { text: "How full the fleet is, and what is changing in it.", actions: newPlanAction() });
  if (clusters.length === 0)
    return [head, h("div.card", empty("The fleet has no clusters", "`roadstead join NAME` adds a Kubernetes cluster."))];
  const fullest = clusters.reduce((a, b) => (fillOf(b) > fillOf(a) ? b : a));
  const peaks = await histories(fullest.name, chosenHours(route)).then(([history]) => peakChart(history), problem);
  const open = clusters.filter(({ status }) => status?.state === "CLUSTER_STATE_ACTIVE").length;
  const waiting = h("a", { href: address("tenants", "", { phase: "PENDING" }) }, `${number(status.pending)} waiting for room`);
  const urgent = troubles.flat();
  const needs = card("Needs attention", attention(status, clusters, [...urgent, ...shortages], gaps));
  const lists = h("div.columns", needs, card("Under way", work));
  return [
    head,
    urgent.length > 0 && lists,
    tiles([
      ["Clusters", number(clusters.length), `${number(open)} open for new tenants`],
      ["Tenants", number(status.tenants), status.pending > 0 ? waiting : "none waiting for room"],
      ["Fullest cluster", percent(fillOf(fullest)), link("clusters", fullest.name)],
      [
        "Next to be full",
        nextFull ? fullAt(nextFull.fullTime) : NONE,
        nextFull ? link("clusters", nextFull.cluster) : "none in the forecast",
      ],
    ]),
    h(
      "div.columns.wide-left",
      card(`Peaks of the fullest cluster, ${fullest.name}`, peaks, periodFilter()),
      card("Fill by resource", fillByResource(clusters)),
    ),
    card("Clusters by pool", fleetMap(clusters), mapLegend()),
    urgent.length === 0 && lists,
  ];
}

/** @param {T.FillHistory[]} all */
function soonestFull(all) {
  return all.filter(({ fullTime }) => fullTime).sort((a, b) => Date.parse(a.fullTime ?? "") - Date.parse(b.fullTime ?? ""))[0];
}

/**
 * One gauge for each cluster, the largest pool first. In a large fleet, gauges have no text and are no tab stops: the list of clusters has the
 * same facts.
 * @param {T.Cluster[]} clusters
 */
function fleetMap(clusters) {
  const isDense = clusters.length > MAX_NAMED;
  const gauge = (/** @type {T.Cluster} */ cluster) => {
    const [share, isClosed] = [fillOf(cluster), cluster.status?.state !== "CLUSTER_STATE_ACTIVE"];
    const title = `${cluster.name}: ${percent(share)} full${isClosed ? ", takes no new tenants" : ""}`;
    const level = h(`span.${toneOfFill(share)}`, { style: { height: `${Math.min(share, 1) * 100}%` } });
    const attributes = { href: address("clusters", cluster.name), title, "aria-label": title, tabindex: isDense && -1 };
    return h(`a.${isClosed ? "closed" : ""}`, attributes, isDense ? level : [cluster.name, meter(share)]);
  };
  const pools = [...Map.groupBy(clusters, ({ spec }) => spec?.pool ?? "")].sort(([, a], [, b]) => b.length - a.length);
  const group = (/** @type {[string, T.Cluster[]]} */ [pool, members]) => {
    const tenants = sum(members.map(({ status }) => status?.tenants ?? 0));
    const name = h("a.name", { href: address("clusters", "", { pool }) }, pool);
    return h(
      "div",
      h("p", name, h("span.quiet", ` · ${count(tenants, "tenant")}`)),
      h(`div.gauges.${isDense ? "dense" : "named"}`, members.map(gauge)),
    );
  };
  return h("div.map", pools.map(group));
}

function mapLegend() {
  return legend([
    { text: `below ${percent(FILL.warn)}`, tone: "busy" },
    { text: `from ${percent(FILL.warn)}`, tone: "warn" },
    { text: `from ${percent(FILL.bad)}`, tone: "bad" },
  ]);
}

/** @typedef {{tone: T.Tone, subject: T.Content, text: string}} Concern */

/** @returns {Promise<Concern[]>} */
async function spendConcerns() {
  const { pools } = await spill.GetSpend({});
  const subject = (/** @type {string} */ pool) => h("a.name", { href: address("capacity") }, pool);
  return pools.flatMap(({ pool, shortage }) => (shortage ? [{ tone: "bad", subject: subject(pool), text: shortage.message }] : []));
}

/**
 * Tenants that the loss of their cluster would leave without usable data.
 * @returns {Promise<Concern[]>}
 */
async function backupConcerns() {
  const { withoutBackup, withLiveBackup } = await backups.ListBackupStores({});
  /** @type {(counted: T.CountedTenants | undefined, what: string, risk: string) => Concern[]} */
  const concern = (counted, what, risk) => {
    const total = Number(counted?.count ?? 0);
    const text = `${risk}, as for ${counted?.first.join(", ")}.`;
    return total > 0 ? [{ tone: "warn", subject: `${count(total, "tenant")} ${what}`, text }] : [];
  };
  return [
    ...concern(withoutBackup, "with volumes and no backup", "A lost cluster takes the data with it"),
    ...concern(withLiveBackup, "with a Live newest backup", "Its databases may be unusable"),
  ];
}

/**
 * Tenants in trouble, those that need an operator first.
 * @returns {Promise<Concern[]>}
 */
async function tenantConcerns() {
  const list = (/** @type {string} */ kinds) => placement.ListTenants({ filter: `trouble = ${kinds}`, pageSize: MAX_COUNTED });
  const pages = await Promise.all([list("VolumeLost,SecretLost,Blocked"), list("HeldBack,Waits,Warning")]);
  /** @type {Concern[]} */
  const all = pages
    .flatMap(({ tenants }) => tenants)
    .flatMap(({ name, status }) => {
      if (!status?.trouble) return [];
      const text = `${label(status.trouble.kind, "KIND_")}: ${status.trouble.why}`;
      return [{ tone: toneOfTrouble(status.trouble), subject: link("tenants", name), text }];
    });
  if (all.length <= MAX_TROUBLED) return all;
  const total = `${pages.some(({ nextPageToken }) => nextPageToken) ? "More than " : ""}${count(all.length, "tenant")} in trouble`;
  const subject = h("a.name", { href: address("tenants", "", { trouble: "true" }) }, total);
  const named = all.slice(0, MAX_TROUBLED - 1);
  return [{ tone: all[0]?.tone ?? "warn", subject, text: "Each tenant's page has the cause." }, ...named];
}

/** @typedef {Awaited<ReturnType<typeof readWork>>} Work */

function readWork() {
  return Promise.all([plans.ListPlans({}), rollouts.ListRollouts({}), migrations.ListMigrations({ pageSize: MAX_COUNTED })]);
}

/**
 * Stopped roll-outs, and migrations in trouble.
 * @param {Work} work
 * @returns {Concern[]}
 */
function workConcerns([, rolling, moving]) {
  /** @type {(subject: T.Content, what: string, text: string) => Concern} */
  const concern = (subject, what, text) => ({ tone: "bad", subject: [subject, h("span.quiet", what)], text });
  const stopped = rolling.rollouts.filter(({ state }) => state === "STATE_STOPPED");
  const troubled = moving.migrations.filter(({ inTrouble }) => inTrouble);
  return [
    ...stopped.map((one) => concern(link("rollouts", one.class), " roll-out has stopped", capitalised(one.why))),
    ...troubled.map((one) => concern(link("tenants", one.tenant), " migration is in trouble", holdUp(one))),
  ];
}

/**
 * @param {T.GetStatusResponse} status
 * @param {T.Cluster[]} clusters
 * @param {Concern[]} first
 * @param {Concern[]} last
 */
function attention(status, clusters, first, last) {
  const all = [...first];
  if (status.pending > 0) {
    const subject = h("a.name", { href: address("tenants", "", { phase: "PENDING" }) }, count(status.pending, "waiting tenant"));
    all.push({ tone: "warn", subject, text: "No cluster fits, or a quota is used up. Each tenant's page has the reason." });
  }
  for (const { certificate } of status.certificates.filter(({ renewalDue }) => renewalDue)) {
    all.push({
      tone: "warn",
      subject: `Certificate of the ${certificate}`,
      text: "It expires soon; `roadstead admin status` has the date.",
    });
  }
  all.push(...clusters.flatMap((cluster) => concerns(cluster).map((concern) => ({ ...concern, subject: link("clusters", cluster.name) }))));
  all.push(...last);
  if (all.length === 0) return empty("Nothing needs attention", "All agents report, and no tenant is in trouble or waits for room.");
  all.sort((a, b) => Number(b.tone === "bad") - Number(a.tone === "bad"));
  return shortList(all.map(({ tone, subject, text }) => h("li", h(`span.swatch.${tone}`), h("div", subject, h("p.quiet", prose(text))))));
}

/** @param {Work} work */
function underWay([planned, rolling, moving]) {
  const row = (/** @type {T.Content[]} */ ...[name, state, bar]) => h("li", h("div", name), h("div.small-bar", bar), state);
  const moves = `${moving.nextPageToken && "More than "}${count(moving.migrations.length, "migration")}`;
  const items = [
    ...(moving.migrations.length > 0 ? [row(h("a.name", { href: address("migrations") }, moves), badge("In progress", "busy"))] : []),
    ...planned.plans.filter(isActive).map((plan) => row(link("plans", plan.name), planBadge(plan), progress(planShares(plan)))),
    ...rolling.rollouts
      .filter(isOpen)
      .map((one) =>
        row([link("rollouts", one.class), h("span.quiet", " roll-out")], rolloutBadge(one), progress(rolloutShares(one.counts))),
      ),
  ];
  return items.length > 0 ? shortList(items) : empty("Nothing is under way", "Migrations, plans and roll-outs appear here.");
}

/** @param {HTMLElement[]} items */
function shortList(items) {
  return h(
    "ul.items",
    items.slice(0, MAX_ITEMS),
    items.length > MAX_ITEMS && h("li.quiet", `and ${number(items.length - MAX_ITEMS)} more`),
  );
}

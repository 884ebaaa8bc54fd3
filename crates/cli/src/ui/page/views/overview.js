// The whole fleet on one page: what needs attention, how full it is, and what is under way.

/** @import * as T from "../types.js" */
import { admin, allClusters, migrations, plans, rollouts } from "../api.js";
import { h } from "../dom.js";
import { chosenHours, fillByResource, fillOf, fullAt, histories, peakChart, periodFilter } from "../fill.js";
import { capitalised, count, label, NONE, number, percent, sum } from "../format.js";
import { slowPace } from "../pace.js";
import { badge, card, empty, FILL, heading, legend, link, links, meter, problem, progress, prose, tiles, toneOfFill } from "../parts.js";
import { address } from "../route.js";
import { crowding } from "./clusters.js";
import { holdUp, moveCounts } from "./migrations.js";
import { isActive, newPlanAction, planBadge, planShares } from "./plans.js";
import { isOpen, rolloutBadge, rolloutShares } from "./rollouts.js";
import { toneOfTrouble, troubledTenants } from "./tenants.js";

/** The most items in a list on this page. */
const MAX_ITEMS = 6;
/** The most clusters that are shown with their names. */
const MAX_NAMED = 40;
/** The most tenants in trouble that are shown with their names. */
const MAX_TROUBLED = 3;
/** The most migrations that are searched for the causes of their troubles. */
const MAX_MIGRATIONS = 200;
/** `GetHealth` reads every tenant. From `LARGE_FLEET` tenants on, the pause grows with their number: one minute for 100,000. */
const [LARGE_FLEET, PAUSE_MS_PER_TENANT, MAX_PAUSE_MS] = [10_000, 0.6, 300_000];
/**
 * The findings that move the list to the top of the page.
 * @type {T.Finding_Reason[]}
 */
const URGENT = ["REASON_FENCED", "REASON_TENANT_IN_TROUBLE", "REASON_MIGRATION_IN_TROUBLE", "REASON_ROLLOUT_HALTED"];
/** @type {T.Finding_Reason[]} */
const GRAVE = [...URGENT, "REASON_REPLICA_INACTIVE", "REASON_CLUSTER_SILENT", "REASON_CLUSTER_OVERFULL", "REASON_CAPACITY"];
/**
 * The section that shows the objects of a finding, by the beginning of its reason.
 * @type {[string, string][]}
 */
const SECTIONS = [
  ["CLUSTER", "clusters"],
  ["DRAIN", "clusters"],
  ["REMOVALS", "clusters"],
  ["NETWORK", "clusters"],
  ["TENANT", "tenants"],
  ["MIGRATION", "tenants"],
  ["ROLLOUT", "rollouts"],
  ["PLAN", "plans"],
];

/** @type {T.View} */
export async function overviewView(route) {
  const running = readWork();
  const [health, clusters, nextFull] = await Promise.all([
    admin.GetHealth({}),
    allClusters(),
    histories("", 1).then(soonestFull, () => undefined),
    running.catch(() => undefined),
  ]);
  const work = await running.then((answers) => underWay(answers, health), problem);
  const total = health.tenants?.total ?? 0;
  const pace = total >= LARGE_FLEET && slowPace(Math.min(total * PAUSE_MS_PER_TENANT, MAX_PAUSE_MS));
  const head = heading("Overview", { text: "How full the fleet is, and what is changing in it.", actions: [pace, newPlanAction()] });
  if (clusters.length === 0)
    return [head, h("div.card", empty("The fleet has no clusters", "`roadstead join NAME` adds a Kubernetes cluster."))];
  const fullest = clusters.reduce((a, b) => (fillOf(b) > fillOf(a) ? b : a));
  const peaks = await histories(fullest.name, chosenHours(route)).then(([history]) => peakChart(history), problem);
  const open = clusters.filter(({ status }) => status?.state === "CLUSTER_STATE_ACTIVE").length;
  const pending = health.tenants?.states.Pending ?? 0;
  const waiting = h("a", { href: address("tenants", "", { phase: "PENDING" }) }, `${number(pending)} waiting for room`);
  const shown = (/** @type {T.Finding[]} */ findings) => Promise.all(findings.map((finding) => concernsOf(finding, running)));
  const urgent = (await shown(health.findings.filter(({ reason }) => URGENT.includes(reason)))).flat();
  const others = (await shown(health.findings.filter(({ reason }) => !URGENT.includes(reason)))).flat();
  const needs = card("Needs attention", attention([...urgent, ...others, ...clusters.flatMap(crowdingConcern), ...backupConcerns(health)]));
  const lists = h("div.columns", needs, card("Under way", work));
  return [
    head,
    urgent.length > 0 && lists,
    tiles([
      ["Clusters", number(clusters.length), `${number(open)} open for new tenants`],
      ["Tenants", number(total), pending > 0 ? waiting : "none waiting for room"],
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
      card("Fill by resource", [fillByResource(clusters), doubleCount(health)]),
    ),
    card("Clusters by pool", fleetMap(clusters), mapLegend()),
    urgent.length === 0 && lists,
  ];
}

/**
 * Explains why the fleet has more places taken than tenants.
 * @param {T.GetHealthResponse} health
 */
function doubleCount({ migrations }) {
  const begun = (migrations?.total ?? 0) - (migrations?.states.Queued ?? 0);
  return begun > 0 && h("p.body.quiet", `Includes ${count(begun, "place")} held for moves.`);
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
    const places = sum(members.map(({ status }) => status?.tenants ?? 0));
    const name = h("a.name", { href: address("clusters", "", { pool }) }, pool);
    return h(
      "div",
      h("p", name, h("span.quiet", ` · ${count(places, "place")} taken`)),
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

/**
 * Shows a finding of the service. Urgent findings get the causes of their first objects, if these can be read.
 * @param {T.Finding} finding
 * @param {Promise<Work>} running
 * @returns {Promise<Concern[]>}
 */
async function concernsOf(finding, running) {
  const { reason, objects } = finding;
  if (URGENT.includes(reason) && reason !== "REASON_FENCED") {
    const read = reason === "REASON_TENANT_IN_TROUBLE" ? tenantConcerns(finding) : running.then((work) => workConcerns(finding, work));
    const details = await read.catch(() => []);
    if (details.length > 0) return details;
  }
  const section = SECTIONS.find(([start]) => reason.startsWith(`REASON_${start}`))?.[1];
  const subject =
    reason === "REASON_CAPACITY" ? h("a.name", { href: address("capacity") }, "Capacity") : links(section, objects, finding.count);
  return [{ tone: GRAVE.includes(reason) ? "bad" : "warn", subject, text: `${capitalised(finding.message)}. Next: \`${finding.next}\`` }];
}

/**
 * @param {T.Cluster} cluster
 * @returns {Concern[]}
 */
function crowdingConcern(cluster) {
  const text = crowding(cluster);
  return text ? [{ tone: "warn", subject: link("clusters", cluster.name), text }] : [];
}

/**
 * Tenants that the loss of their cluster would leave without usable data.
 * @param {T.GetHealthResponse} health
 * @returns {Concern[]}
 */
function backupConcerns({ withoutBackup, withLiveBackup }) {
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
 * @param {T.Finding} finding
 * @returns {Promise<Concern[]>}
 */
async function tenantConcerns(finding) {
  /** @type {Concern[]} */
  const all = (await troubledTenants([], MAX_TROUBLED)).tenants.flatMap(({ name, status }) => {
    if (!status?.trouble) return [];
    const text = `${label(status.trouble.kind, "KIND_")}: ${status.trouble.why}`;
    return [{ tone: toneOfTrouble(status.trouble), subject: link("tenants", name), text }];
  });
  if (finding.count <= MAX_TROUBLED) return all;
  const subject = h("a.name", { href: address("tenants", "", { trouble: "true" }) }, `${count(finding.count, "tenant")} in trouble`);
  const named = all.slice(0, MAX_TROUBLED - 1);
  return [{ tone: all[0]?.tone ?? "warn", subject, text: "Each tenant's page has the cause." }, ...named];
}

/** @typedef {Awaited<ReturnType<typeof readWork>>} Work */

function readWork() {
  return Promise.all([plans.ListPlans({}), rollouts.ListRollouts({}), migrations.ListMigrations({ pageSize: MAX_MIGRATIONS })]);
}

/**
 * The roll-outs or migrations of a finding, with their causes.
 * @param {T.Finding} finding
 * @param {Work} work
 * @returns {Concern[]}
 */
function workConcerns({ reason, objects }, [, rolling, moving]) {
  /** @type {(tone: T.Tone, subject: T.Content, what: string, text: string) => Concern} */
  const concern = (tone, subject, what, text) => ({ tone, subject: [subject, h("span.quiet", what)], text });
  if (reason === "REASON_MIGRATION_IN_TROUBLE") {
    const troubled = moving.migrations.filter(({ tenant }) => objects.includes(tenant));
    return troubled.map((one) => concern("bad", link("tenants", one.tenant), " migration is in trouble", holdUp(one)));
  }
  const halted = rolling.rollouts.filter((one) => objects.includes(one.class));
  return halted.map(({ class: name, state, why }) =>
    state === "STATE_STOPPED"
      ? concern("bad", link("rollouts", name), " roll-out has stopped", capitalised(why))
      : concern("warn", link("rollouts", name), " roll-out is paused", capitalised(why)),
  );
}

/** @param {Concern[]} all */
function attention(all) {
  if (all.length === 0) return empty("Nothing needs attention", "All agents report, and no tenant is in trouble or waits for room.");
  all.sort((a, b) => Number(b.tone === "bad") - Number(a.tone === "bad"));
  return shortList(all.map(({ tone, subject, text }) => h("li", h(`span.swatch.${tone}`), h("div", subject, h("p.quiet", prose(text))))));
}

/**
 * @param {Work} work
 * @param {T.GetHealthResponse} health
 */
function underWay([planned, rolling], { migrations: moves }) {
  const row = (/** @type {T.Content[]} */ ...[name, state, bar]) => h("li", h("div", name), h("div.small-bar", bar), state);
  const stages = h("p.quiet", moveCounts(Object.entries(moves?.states ?? {})));
  const items = [
    ...(moves?.total
      ? [row([h("a.name", { href: address("migrations") }, count(moves.total, "migration")), stages], badge("In progress", "busy"))]
      : []),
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

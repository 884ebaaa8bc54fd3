// One plan: the clusters before and after, every move with its reason, and the buttons that apply and stop it.

/** @import * as T from "../types.js" */
import { allPages, placement, plans, present } from "../api.js";
import { ask, checkbox, perform, typedName } from "../dialog.js";
import { h } from "../dom.js";
import { bytes, capitalised, count, duration, label, money, number } from "../format.js";
import { action, badge, card, empty, facts, fromTo, heading, link, meter, notice, progress, tiles, time, verdictNotice } from "../parts.js";
import { quoted } from "../search.js";
import { pagedTable, searchFilter } from "../table.js";
import { isActive, isEndedFailover, isFailover, planBadge, planShares, purpose, withVerdict } from "./plans.js";

/** @type {Partial<Record<T.PlanMoveState, T.Tone>>} */
const TONES = {
  PLAN_MOVE_STATE_MOVING: "busy",
  PLAN_MOVE_STATE_DONE: "good",
  PLAN_MOVE_STATE_SKIPPED: "warn",
  PLAN_MOVE_STATE_FAILED: "bad",
};

/** @type {T.View} */
export async function planView({ name, query }) {
  const plan = await withVerdict(present((await plans.GetPlan({ name })).plan));
  const [status, totals] = [present(plan.status), present(plan.totals)];
  const text = [
    `${purpose(plan)}. Made by ${plan.author} `,
    time(plan.createTime),
    !!status.approver && `, applied by ${status.approver}`,
    ".",
  ];
  const hasBegun = status.state !== "PLAN_STATE_PROPOSED" && totals.moves > 0;
  // The service writes a failover's notes and its list of tenants with data when it makes the plan, and does not update them.
  const isPast = isFailover(plan) && !!status.startTime;
  const notes = plan.notes.map((note) => notice("quiet", note));
  return [
    heading(name, { badges: planBadge(plan), text, actions: actions(plan) }),
    h(
      "div.notices",
      verdictNotice(plan.verdict),
      !!status.detail && plan.verdict?.reason !== "REASON_ABORTED" && notice("warn", status.detail),
      isEndedFailover(plan) && outcome(plan),
      !isPast && notes,
      hasBegun && card("Progress", h("div.body", progress(planShares(plan), true))),
    ),
    isFailover(plan)
      ? plan.staying.length > 0 && card(`Tenants ${isPast ? "that had" : "with"} data only in the lost cluster`, stayingTable(plan.staying))
      : totalTiles(plan),
    plan.clusters.length > 0 && card("Before and after", clusterTable(plan.clusters)),
    card(
      "Moves",
      moveTable(plan.moves, query.get("q")?.toLowerCase() ?? ""),
      plan.moves.length > 0 && searchFilter("q", "Tenant, owner or cluster"),
    ),
    !isFailover(plan) && plan.staying.length > 0 && card("Tenants that stay", stayingTable(plan.staying)),
    isPast && notes.length > 0 && card("Notes from before the failover", notes),
  ];
}

/**
 * What a failover that has ended waits for, and the tenants that it has not started.
 * @param {T.Plan} plan
 */
function outcome({ spec, verdict, moves, staying }) {
  if (!verdict) return false;
  const whys = new Map([
    ...staying.map(({ tenant, why }) => /** @type {const} */ ([tenant, why])),
    ...moves.filter(({ detail }) => detail).map(({ tenant, detail }) => /** @type {const} */ ([tenant, detail])),
  ]);
  const list = pagedTable(
    [
      { title: "Tenant", cell: (tenant) => link("tenants", tenant) },
      { title: "Why", look: "text", cell: (tenant) => capitalised(whys.get(tenant) ?? "see the tenant's page") },
    ],
    verdict.tenants,
    (tenant) => tenant,
    "down",
  );
  const next =
    "Next: a plan is applied only once. To start tenants that are still in the lost cluster, make a new plan with " +
    `\`roadstead plan failover ${spec?.cluster}\`, which also shows their backups. ` +
    "Restore the backups with `roadstead plan apply PLAN --confirm-stopped --restore --recovery-key FILE --watch`. " +
    "A tenant without a backup starts only if you give up its data with `--accept-loss`.";
  return [
    verdict.reason === "REASON_TENANTS_LEFT" && notice("warn", next),
    verdict.result === "RESULT_WAITING" && notice("busy", verdict.message),
    verdict.warnings.map((warning) => notice("warn", warning)),
    verdict.result === "RESULT_FAILED" && verdict.tenants.length > 0 && card("Tenants that were not started", list),
  ];
}

/** @param {T.Plan} plan */
function totalTiles(plan) {
  const totals = present(plan.totals);
  return tiles([
    [
      "Moves",
      number(totals.moves),
      totals.staying > 0 ? `${count(totals.staying, "tenant")} cannot move` : `in ${count(plan.clusters.length, "cluster")}`,
    ],
    ["Volumes", bytes(totals.bytes), "by their declared sizes"],
    ["Takes", duration(totals.duration), "without waiting for windows"],
    ["Price", money(totals.priceMicros), "of the copies"],
  ]);
}

/** @param {T.PlanCluster[]} clusters */
function clusterTable(clusters) {
  const change = (/** @type {T.PlanCluster} */ cluster) => cluster.tenantsAfter - cluster.tenantsBefore;
  return pagedTable(
    [
      { title: "Cluster", cell: ({ name }) => link("clusters", name) },
      { title: "Fill before", cell: ({ shareBeforePpm }) => meter(shareBeforePpm / 1e6) },
      { title: "Fill after", cell: ({ shareAfterPpm }) => meter(shareAfterPpm / 1e6) },
      { title: "Tenants", look: "number", cell: ({ tenantsBefore, tenantsAfter }) => `${number(tenantsBefore)} → ${number(tenantsAfter)}` },
      { title: "Change", look: "number", cell: (cluster) => `${change(cluster) < 0 ? "−" : "+"}${number(Math.abs(change(cluster)))}` },
      { title: "High-water mark", look: "number", cell: ({ highWater }) => number(highWater) },
    ],
    clusters.toSorted((a, b) => change(a) - change(b)),
    ({ name }) => name,
    "clusters",
  );
}

/**
 * @param {T.PlanMove[]} moves
 * @param {string} search
 */
function moveTable(moves, search) {
  const shown = moves.filter(({ tenant, owner, source, target }) =>
    [tenant, owner, source, target].join(" ").toLowerCase().includes(search),
  );
  if (shown.length === 0) return empty(moves.length > 0 ? "No move matches" : "The plan moves no tenant");
  const remark = (/** @type {T.PlanMove} */ { detail, window }) => [detail, window && `window: ${window}`].filter(Boolean).join("; ");
  return pagedTable(
    [
      { title: "#", cell: (move) => h("span.quiet", move.number) },
      { title: "Tenant", cell: (move) => [link("tenants", move.tenant), h("p.quiet", fromTo(move))] },
      { title: "Why", look: "text", cell: (move) => [capitalised(move.why), h("p.quiet", capitalised(remark(move)))] },
      { title: "Volumes", look: "number", cell: (move) => bytes(move.bytes) },
      { title: "Stop", look: "number", cell: ({ stop }) => duration(stop) },
      { title: "Price", look: "number", cell: ({ priceMicros }) => money(priceMicros) },
      { title: "State", cell: ({ state }) => badge(label(state, "PLAN_MOVE_STATE_"), TONES[state] ?? "quiet") },
    ],
    shown,
    (move) => String(move.number),
  );
}

/** @param {T.StayingTenant[]} staying */
function stayingTable(staying) {
  return pagedTable(
    [
      { title: "Tenant", cell: ({ tenant }) => link("tenants", tenant) },
      { title: "Why", look: "text", cell: ({ why }) => capitalised(why) },
      { title: "Volumes", look: "number", cell: (tenant) => bytes(tenant.bytes) },
    ],
    staying,
    ({ tenant }) => tenant,
    "staying",
  );
}

/** @param {T.Plan} plan */
function actions(plan) {
  const { name } = plan;
  const control = (/** @type {T.ControlPlanRequest_Action} */ action) => plans.ControlPlan({ name, action });
  if (plan.status?.state === "PLAN_STATE_PROPOSED") {
    return [
      action("Discard", () => perform(() => control("ACTION_ABORT"), `${name} can no longer be applied.`)),
      action("Apply…", () => (isFailover(plan) ? failOver(plan) : apply(plan)), "primary"),
    ];
  }
  if (!isActive(plan)) return false;
  const abort = {
    title: `Abort ${name}?`,
    text: "No further move begins, and copies in progress are deleted. Tenants that have moved stay in their new clusters.",
    verb: "Abort",
    isDangerous: true,
    run: () => control("ACTION_ABORT").then(() => `${name} is aborted.`),
  };
  return [
    action("Abort…", () => ask(abort), "danger"),
    plan.status?.state === "PLAN_STATE_PAUSED"
      ? action("Resume", () => perform(() => control("ACTION_RESUME"), `${name} goes on.`), "primary")
      : !isFailover(plan) && action("Pause", () => perform(() => control("ACTION_PAUSE"), `${name} is paused.`)),
  ];
}

/** @param {T.Plan} plan */
function apply(plan) {
  const { name } = plan;
  const totals = present(plan.totals);
  ask({
    title: `Apply ${name}?`,
    text: "The moves run as listed. Each is checked again, and is skipped if it no longer holds. You can pause or abort at any time.",
    verb: "Apply",
    preview: async () =>
      facts([
        ["Purpose", purpose(plan)],
        ["Moves", count(totals.moves, "tenant")],
        ["Volumes", bytes(totals.bytes)],
        ["Takes", duration(totals.duration)],
      ]),
    run: () => plans.ControlPlan({ name, action: "ACTION_APPLY" }).then(() => `${name} is applied.`),
  });
}

/** @param {T.Plan} plan */
async function failOver({ name, spec, staying }) {
  const cluster = spec?.cluster ?? "";
  const losing = staying.filter(({ cause }) => cause !== "CAUSE_RUNS_ELSEWHERE").length;
  const saved = await withBackups(cluster).catch((/** @type {unknown} */ error) => perform(() => Promise.reject(error), ""));
  if (saved === undefined) return;
  const command = `roadstead plan apply ${name} --confirm-stopped --restore --recovery-key FILE --watch`;
  const stays =
    losing > 0
      ? ` ${count(losing, "tenant")} with data there will stay down, unless their data is restored, or given up with \`--accept-loss\`.`
      : "";
  ask({
    title: `Fail over from ${cluster}?`,
    text: `Its tenants start in other clusters. If the cluster still runs, or starts again, they run twice.${stays}`,
    warning:
      saved > 0 ? `Backups exist for ${count(saved, "tenant")}. This page cannot restore them. Run \`${command}\` instead.` : undefined,
    verb: "Fail over",
    isDangerous: true,
    fields: () => [
      checkbox("isStopped", `I have made sure that ${cluster} is stopped for good`, true),
      staying.length > 0 &&
        saved === 0 &&
        checkbox(
          "acceptsLoss",
          `Give up the data of ${count(losing, "tenant")}: they get empty volumes or older copies, and Roadstead forgets ${cluster}`,
        ),
      typedName(cluster),
    ],
    async run({ isStopped, acceptsLoss }) {
      await plans.ControlPlan({ name, action: "ACTION_APPLY", confirmStopped: !!isStopped, acceptLoss: !!acceptsLoss });
      return `${name} is applied.`;
    },
  });
}

/**
 * How many tenants of a cluster have a backup.
 * @param {string} cluster
 */
async function withBackups(cluster) {
  const pages = await allPages((paging) => placement.ListTenants({ ...paging, filter: `cluster = ${quoted(cluster)}` }));
  return pages.flatMap(({ tenants }) => tenants).filter(({ status }) => status?.backup?.newest).length;
}

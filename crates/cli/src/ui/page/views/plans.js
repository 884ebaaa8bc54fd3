// The list of plans, and the dialog that makes one.

/** @import * as T from "../types.js" */
/** @import { Shares } from "../parts.js" */
import { allClusters, plans, present } from "../api.js";
import { ask, checkbox, input, select } from "../dialog.js";
import { h } from "../dom.js";
import { bytes, duration, label, number } from "../format.js";
import { action, badge, empty, heading, link, progress, time } from "../parts.js";
import { address } from "../route.js";
import { pagedTable } from "../table.js";
import { SOAK_CHOICES } from "./migrations.js";

/** @type {[T.PlanKind, string][]} */
const KINDS = [
  ["PLAN_KIND_REBALANCE", "Rebalance the fleet"],
  ["PLAN_KIND_DRAIN", "Drain a cluster"],
  ["PLAN_KIND_FILL", "Fill a cluster"],
  ["PLAN_KIND_EVACUATE", "Evacuate a shard"],
  ["PLAN_KIND_UPGRADE", "Prepare the upgrade of a cluster"],
  ["PLAN_KIND_FAILOVER", "Fail over from a lost cluster"],
];

/** @type {Partial<Record<T.PlanState, T.Tone>>} */
const TONES = { PLAN_STATE_RUNNING: "busy", PLAN_STATE_QUEUED: "busy", PLAN_STATE_PAUSED: "warn", PLAN_STATE_DONE: "good" };

/**
 * The badges that replace "Done" while the tenants of a failover are not known to run.
 * @type {Partial<Record<T.Verdict_Result, [string, T.Tone]>>}
 */
const UNREACHED = { RESULT_WAITING: ["Starting", "busy"], RESULT_UNKNOWN: ["Unknown", "warn"], RESULT_FAILED: ["Incomplete", "bad"] };

/** @type {T.View} */
export async function plansView() {
  const all = await Promise.all((await plans.ListPlans({})).plans.map(withVerdict));
  const list = pagedTable(
    [
      { title: "Plan", cell: (plan) => [link("plans", plan.name), h("p.quiet", purpose(plan))] },
      { title: "State", cell: planBadge },
      { title: "Progress", cell: (plan) => h("div.small-bar", progress(planShares(plan))) },
      { title: "Moves", look: "number", cell: ({ totals }) => number(totals?.moves ?? 0) },
      { title: "Volumes", look: "number", cell: ({ totals }) => bytes(totals?.bytes ?? 0) },
      { title: "Takes", look: "number", cell: ({ totals }) => duration(totals?.duration) },
      { title: "Made", look: "number", cell: ({ createTime, author }) => [time(createTime), h("p.quiet", author)] },
    ],
    all,
    ({ name }) => name,
  );
  return [
    heading("Plans", {
      text: "A plan lists moves. Nothing moves until you apply it, and you can stop it at any time.",
      actions: newPlanAction(),
    }),
    h(
      "div.card",
      all.length > 0 ? list : empty("There are no plans", "Make one to rebalance the fleet, or to drain, fill or upgrade a cluster."),
    ),
  ];
}

/** @param {T.Plan} plan */
export function purpose({ spec }) {
  const shard = spec?.kind === "PLAN_KIND_EVACUATE" && `shard ${spec.shard}`;
  const version = spec?.version && `to ${spec.version}`;
  return [label(spec?.kind ?? "", "PLAN_KIND_"), spec?.cluster, shard, version, spec?.inPlace && "in place"].filter(Boolean).join(" ");
}

/** @param {T.Plan} plan */
export const isActive = ({ status }) => ["PLAN_STATE_QUEUED", "PLAN_STATE_RUNNING", "PLAN_STATE_PAUSED"].includes(status?.state ?? "");

/** @param {T.Plan} plan */
export const isFailover = ({ spec }) => spec?.kind === "PLAN_KIND_FAILOVER";

/** @param {T.Plan} plan */
export const isEndedFailover = (plan) => isFailover(plan) && plan.status?.state === "PLAN_STATE_DONE";

/**
 * Adds the service's verdict to a failover that has ended. Without `requireEmpty`, the verdict accepts tenants that stay down as planned.
 * @param {T.Plan} plan
 */
export const withVerdict = async (plan) =>
  isEndedFailover(plan) ? present((await plans.GetPlan({ name: plan.name, requireEmpty: true })).plan) : plan;

/** @param {T.Plan} plan */
export function planBadge(plan) {
  const { state } = present(plan.status);
  const open = isEndedFailover(plan) && plan.verdict && UNREACHED[plan.verdict.result];
  return open ? badge(...open) : badge(label(state, "PLAN_STATE_"), TONES[state] ?? "quiet");
}

/**
 * @param {T.Plan} plan
 * @returns {Shares}
 */
export function planShares(plan) {
  const { done, moving, skipped, failed, waiting } = present(plan.status);
  return [
    ["done", done, "good"],
    ["moving", moving, "busy"],
    ["skipped", skipped, "warn"],
    ["failed", failed, "bad"],
    ["waiting", waiting, "quiet"],
  ];
}

/** @param {string} [cluster] The cluster whose page shows the button. */
export const newPlanAction = (cluster) => action("Make a plan…", () => newPlan(cluster), "primary");

/** @param {string | undefined} cluster */
async function newPlan(cluster) {
  // Without the list, a plan for the whole fleet is still possible.
  const all = await allClusters().catch(() => []);
  const names = all.map(({ name }) => name);
  const forCluster = all.find(({ name }) => name === cluster)?.status?.silent ? "PLAN_KIND_FAILOVER" : "PLAN_KIND_DRAIN";
  const first = cluster ? forCluster : "PLAN_KIND_REBALANCE";
  ask({
    title: "Make a plan",
    text: "You can read the plan before you apply it.",
    verb: "Make the plan",
    fields: ({ kind = first }) => [
      select("kind", "Purpose", KINDS, first),
      h(
        "div.fields",
        kind !== "PLAN_KIND_REBALANCE" &&
          select(
            "cluster",
            "Cluster",
            names.map((name) => [name, name]),
            cluster,
          ),
        kind === "PLAN_KIND_EVACUATE" && input("shard", "Shard", { type: "number", min: 0, required: true }),
        kind === "PLAN_KIND_UPGRADE" && [
          input("version", "Wanted version of Kubernetes", { placeholder: "v1.35", required: true }),
          checkbox("inPlace", "In place: warn the tenants, and move none"),
        ],
      ),
      input("moves", "Most moves", { type: "number", min: 1, placeholder: "As the policy says" }),
      select("soak", "Keep the old volumes for", SOAK_CHOICES),
    ],
    async run({ kind, cluster, shard, version, inPlace, moves, soak }) {
      const budget = { moves: moves ? Number(moves) : undefined };
      const spec = { cluster, shard: Number(shard ?? 0), version, inPlace: !!inPlace, budget, soak: soak || undefined };
      const { name } = present((await plans.CreatePlan({ spec: { ...spec, kind: /** @type {T.PlanKind} */ (kind) } })).plan);
      location.hash = address("plans", name);
      return `Made the plan ${name}. Nothing has moved yet.`;
    },
  });
}

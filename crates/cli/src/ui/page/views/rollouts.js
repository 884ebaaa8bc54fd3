// Roll-outs of class versions: the list, one roll-out with its cohorts, and the dialogs that start and control one.

/** @import * as T from "../types.js" */
/** @import { Shares } from "../parts.js" */
import { fleet, Problem, present, rollouts } from "../api.js";
import { ask, checkbox, checkSame, input, perform, select } from "../dialog.js";
import { h } from "../dom.js";
import { capitalised, count, duration, label, number } from "../format.js";
import { action, badge, card, empty, facts, heading, link, notice, progress, time, verdictNotice } from "../parts.js";
import { address } from "../route.js";
import { pagedTable, table } from "../table.js";

/** @type {Partial<Record<T.Rollout_State, T.Tone>>} */
const TONES = { STATE_RUNNING: "busy", STATE_PAUSED: "warn", STATE_STOPPED: "bad", STATE_DONE: "good" };

/** @type {T.View} */
export async function rolloutsView() {
  const all = (await rollouts.ListRollouts({})).rollouts;
  const list = pagedTable(
    [
      { title: "Class", cell: (rollout) => [link("rollouts", rollout.class), h("p.quiet", direction(rollout))] },
      { title: "State", cell: rolloutBadge },
      {
        title: "Progress",
        look: "text",
        cell: ({ counts, why }) => [h("div.small-bar", progress(rolloutShares(counts))), h("p.quiet", capitalised(why))],
      },
      { title: "Tenants", look: "number", cell: ({ counts }) => number(counts?.total ?? 0) },
      { title: "Began", look: "number", cell: ({ startTime, startedBy }) => [time(startTime), h("p.quiet", startedBy)] },
    ],
    all,
    (rollout) => rollout.class,
  );
  const text = "A roll-out gives the tenants of a class a new version, one cohort after the other.";
  return [
    heading("Roll-outs", { text, actions: action("Start a roll-out…", start, "primary") }),
    h(
      "div.card",
      all.length > 0 ? list : empty("There are no roll-outs", "Add a version of a class with `roadstead apply`, then start one."),
    ),
  ];
}

/** @type {T.View} */
export async function rolloutView({ name }) {
  const rollout = present((await rollouts.GetRollout({ class: name, requireReady: true })).rollout);
  const text = [`${capitalised(direction(rollout))}. Started by ${rollout.startedBy} `, time(rollout.startTime), "."];
  const isPresent = (/** @type {T.CohortProgress} */ cohort) => isOpen(rollout) && cohort === rollout.cohorts[rollout.cohort];
  const cohorts = table(
    [
      { title: "Cohort", cell: (cohort) => [cohort.name, " ", isPresent(cohort) && badge("Now", "busy")] },
      { title: "Progress", cell: ({ counts }) => h("div.small-bar", progress(rolloutShares(counts))) },
      { title: "Ready", look: "number", cell: ({ counts }) => `${number(counts?.ready ?? 0)} of ${number(counts?.total ?? 0)}` },
      {
        title: "For example",
        look: "text",
        cell: ({ examples }) => examples.slice(0, 4).map((tenant, index) => [index > 0 && ", ", link("tenants", tenant)]),
      },
    ],
    rollout.cohorts,
    (cohort) => cohort.name,
  );
  return [
    heading(name, { badges: rolloutBadge(rollout), text, actions: actions(rollout) }),
    h(
      "div.notices",
      !!rollout.why && notice(rollout.state === "STATE_STOPPED" ? "bad" : "quiet", whyAndHowLong(rollout)),
      rollout.state === "STATE_DONE" && verdictNotice(rollout.verdict),
    ),
    card("Progress", h("div.body", progress(rolloutShares(rollout.counts), true))),
    card("Cohorts", cohorts),
    rollout.problems.length > 0 && card("Problems", problemTable(rollout.problems)),
  ];
}

/** @param {T.RolloutProblem[]} problems */
function problemTable(problems) {
  return pagedTable(
    [
      { title: "Tenant", cell: ({ tenant }) => link("tenants", tenant) },
      { title: "State", cell: ({ failed }) => (failed ? badge("Failed", "bad") : badge("Skipped", "warn")) },
      { title: "Why", look: "text", cell: ({ why }) => capitalised(why) },
    ],
    problems,
    ({ tenant }) => tenant,
  );
}

/** @param {T.Rollout} rollout */
const whyAndHowLong = ({ why, waited }) => (waited ? `${why} (${duration(waited)} so far)` : why);

/** @param {T.Rollout} rollout */
const direction = ({ undo, version }) => `${undo ? "back from" : "to"} version ${version}`;

/** @param {T.Rollout} rollout */
export const isOpen = ({ state }) => ["STATE_RUNNING", "STATE_PAUSED", "STATE_STOPPED"].includes(state);

/** @param {T.Rollout} rollout */
export const rolloutBadge = ({ state }) => badge(label(state, "STATE_"), TONES[state] ?? "quiet");

/**
 * @param {T.RolloutCounts | undefined} counts
 * @returns {Shares}
 */
export function rolloutShares(counts) {
  const { ready, unverified, changing, skipped, failed, waiting } = present(counts);
  return [
    ["ready", ready, "good"],
    ["changed, not started", unverified, "good"],
    ["changing", changing, "busy"],
    ["skipped", skipped, "warn"],
    ["failed", failed, "bad"],
    ["waiting", waiting, "quiet"],
  ];
}

/** @param {T.Rollout} rollout */
function actions(rollout) {
  const name = rollout.class;
  const isSame = async () => checkSame("roll-out", rollout.id, (await rollouts.GetRollout({ class: name })).rollout);
  const control = (/** @type {T.ControlRolloutRequest_Action} */ action) =>
    isSame().then(() => rollouts.ControlRollout({ class: name, action }));
  const undo = {
    title: `Undo the roll-out of ${name}?`,
    text: `The tenants that got version ${rollout.version} return to their previous versions. What the new version did to their data stays.`,
    verb: "Undo",
    isDangerous: true,
    preview: async () => dryRun(await rollouts.UndoRollout({ class: name, dryRun: true })),
    run: () =>
      isSame()
        .then(() => rollouts.UndoRollout({ class: name }))
        .then(() => `The tenants of ${name} return to their previous versions.`),
  };
  const abort = {
    title: `Abort the roll-out of ${name}?`,
    text: "Every tenant keeps the version that it has now.",
    verb: "Abort",
    isDangerous: true,
    run: () => control("ACTION_ABORT").then(() => `The roll-out of ${name} is aborted.`),
  };
  const [failed, waiting] = [rollout.counts?.failed ?? 0, rollout.counts?.waiting ?? 0];
  const resume = {
    title: `Resume the roll-out of ${name}?`,
    text: `${capitalised(rollout.why)}. If you resume, the failures so far no longer count, and the roll-out changes ${count(waiting, "further tenant")} ${direction(rollout)}.`,
    verb: "Resume",
    isDangerous: true,
    preview: async () => failed > 0 && facts(rollout.problems.slice(0, Math.min(failed, 3)).map(({ tenant, why }) => [tenant, why])),
    run: () => control("ACTION_RESUME").then(() => `The roll-out of ${name} goes on.`),
  };
  // Resuming a paused roll-out accepts no failure, so it may stop the roll-out.
  const resumed = `The roll-out of ${name} goes on${failed > 0 ? ", unless too many tenants have failed" : ""}.`;
  const resumeAction =
    rollout.state === "STATE_STOPPED"
      ? action("Resume…", () => ask(resume))
      : action("Resume", () => perform(() => control("ACTION_RESUME"), resumed), "primary");
  return [
    !rollout.undo && action("Undo…", () => ask(undo), "danger"),
    isOpen(rollout) && [
      action("Abort…", () => ask(abort)),
      rollout.state === "STATE_RUNNING"
        ? action("Pause", () => perform(() => control("ACTION_PAUSE"), `The roll-out of ${name} is paused.`))
        : resumeAction,
    ],
  ];
}

/** @param {{rollout: T.Rollout | undefined, warning?: string}} answer */
function dryRun({ rollout, warning }) {
  if (!rollout) return notice("quiet", "No tenant needs a change.");
  const skipped = rollout.counts?.skipped ?? 0;
  return [
    !!warning && notice("warn", warning),
    facts(rollout.cohorts.map(({ name, counts }) => [`Cohort ${name}`, count(counts?.total ?? 0, "tenant")])),
    skipped > 0 && notice("warn", `The version does not fit ${count(skipped, "tenant")}. They keep their version.`),
    rollout.leftBehind > 0 &&
      notice("warn", `${rollout.undo ? "A failed" : "Another"} version stays with ${count(rollout.leftBehind, "tenant")}.`),
  ];
}

async function start() {
  const classes = await fleet.ListClasses({}).then(
    ({ classes }) => classes,
    () => [],
  );
  /** @type {[string, string][]} */
  const versions = classes.map(({ name, version, tenants }) => [
    `${name}@${version}`,
    `${name}@${version} (${count(tenants, "tenant")} now)`,
  ]);
  ask({
    title: "Start a roll-out",
    text: "Each cohort begins when the previous one is ready. The roll-out stops by itself if too many tenants fail.",
    verb: "Start",
    fields: () => [
      select("version", "Class and version", [["", "Choose a version"], ...versions]),
      input("cohorts", "Cohorts: shares, owner:NAME or label:KEY=VALUE", { value: "5%, 25%, 100%", required: true }),
      input("maxFailing", "Stop when more tenants fail than this percentage", {
        type: "number",
        min: 0,
        max: 100,
        step: 0.01,
        value: 2,
        required: true,
      }),
      input("observe", "Minutes to observe each cohort (--observe)", { type: "number", min: 0, placeholder: "None" }),
      checkbox("shardByShard", "Change one shard after the other"),
      checkbox("retry", "Try the version again although its roll-out has stopped, or was aborted or undone"),
    ],
    preview: async (values) => !!values.version && dryRun(await rollouts.StartRollout({ ...startRequest(values), dryRun: true })),
    async run(values) {
      const { rollout } = await rollouts.StartRollout(startRequest(values));
      if (!rollout) return "No tenant needs a change.";
      location.hash = address("rollouts", rollout.class);
      return `The roll-out of ${values.version} is ${label(rollout.state, "STATE_").toLowerCase()}.`;
    },
  });
}

/** @param {T.Values} values */
function startRequest({ version: chosen, cohorts = "", maxFailing, observe, shardByShard, retry }) {
  if (!chosen) throw new Problem(400, "choose a class and version");
  const [name, version] = chosen.split("@");
  const failures = { basisPoints: Math.round(Number(maxFailing) * 100) };
  return {
    class: name,
    version,
    retry: !!retry,
    options: {
      cohorts: cohorts.split(",").map(parseCohort),
      maxFailing: failures,
      soak: observe ? `${Number(observe) * 60}s` : undefined,
      shardByShard: !!shardByShard,
    },
  };
}

/** @param {string} text */
function parseCohort(text) {
  const [, share, kind, value] = text.trim().match(/^(?:(\d+(?:\.\d+)?) ?%|(owner|label):(.+))$/) ?? [];
  if (share) return { basisPoints: Math.round(Number(share) * 100) };
  if (kind) return { [kind]: value };
  throw new Problem(400, `"${text.trim()}" is not a cohort`, [
    "write `5%`, `owner:acme` or `label:tier=canary`, with commas between cohorts",
  ]);
}

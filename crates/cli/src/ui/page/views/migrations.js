// Tenants that move: the list, the card on a tenant's page, and the dialogs that begin and control a migration.

/** @import * as T from "../types.js" */
import { allClusters, migrations, Problem, placement, present } from "../api.js";
import { ask, checkbox, checkSame, perform, sameTenant, select } from "../dialog.js";
import { h } from "../dom.js";
import { bytes, capitalised, count, duration, label, money, NONE, number, sum } from "../format.js";
import { action, badge, card, empty, facts, fromTo, heading, link, notice, progress, time } from "../parts.js";
import { pagedTable } from "../table.js";

/**
 * The stages of a migration that succeeds, in their order.
 * @type {[T.MigrationStage, string][]}
 */
const STAGES = [
  ["MIGRATION_STAGE_RESERVE", "Reserve"],
  ["MIGRATION_STAGE_PRE_COPY", "PreCopy"],
  ["MIGRATION_STAGE_QUIESCE", "Quiesce"],
  ["MIGRATION_STAGE_FINAL_COPY", "FinalCopy"],
  ["MIGRATION_STAGE_ACTIVATE", "Activate"],
  ["MIGRATION_STAGE_SOAK", "Soak"],
  ["MIGRATION_STAGE_CLEANUP", "Cleanup"],
];

/**
 * Choices for how long the source keeps the old volumes.
 * @type {[string, string][]}
 */
export const SOAK_CHOICES = [
  ["", "The default time"],
  ["0s", "Not at all: no way back"],
  ["3600s", "1 hour"],
  ["86400s", "24 hours"],
  ["604800s", "7 days"],
];

/** @type {[T.VolumeWay, string][]} */
const WAYS = [
  ["VOLUME_WAY_UNSPECIFIED", "The service chooses"],
  ["VOLUME_WAY_COPY", "Copy them"],
  ["VOLUME_WAY_HAND_OVER", "Hand them over"],
];

/**
 * The word with which all pages count a migration in this stage.
 * @param {string} stage Its name in the API or on the command line.
 */
export function moveWord(stage) {
  /** @type {Record<string, string>} */
  const words = { queued: "Queued", soak: "Moved", cleanup: "Moved", rollback: "Move aborted" };
  return words[stage.replace("MIGRATION_STAGE_", "").replace("_", "").toLowerCase()] ?? "Moving";
}

/**
 * As in `2 moving, 5 moved`.
 * @param {[stage: string, count: number][]} stages
 */
export function moveCounts(stages) {
  const groups = [...Map.groupBy(stages, ([stage]) => moveWord(stage))].sort(([a], [b]) => a.localeCompare(b));
  return groups.map(([word, own]) => `${number(sum(own.map(([, count]) => count)))} ${word.toLowerCase()}`).join(", ");
}

/**
 * The cluster in which a migration holds a place although its tenant is listed in the other cluster; absent for a queued move.
 * @param {T.Migration} migration
 */
export function secondPlace({ stage, source, target }) {
  if (stage === "MIGRATION_STAGE_QUEUED") return undefined;
  return ["MIGRATION_STAGE_ACTIVATE", "MIGRATION_STAGE_SOAK", "MIGRATION_STAGE_CLEANUP"].includes(stage) ? source : target;
}

/** @type {T.View} */
export async function migrationsView() {
  const { migrations: all, nextPageToken } = await migrations.ListMigrations({});
  const none = empty("No tenant is moving", "Move a tenant from its page, drain a cluster, or apply a plan.");
  const counts = !nextPageToken && all.length > 0 && `${moveCounts(all.map(({ stage }) => [stage, 1]))}. `;
  return [
    heading("Migrations", { text: [counts, "Tenants are copied while they run, and are stopped only for the last copy and a restart."] }),
    h("div.card", all.length > 0 ? migrationTable(all) : none),
    !!nextPageToken && notice("quiet", `These are the first ${count(all.length, "migration")}. The page of a cluster lists its own.`),
  ];
}

/** @param {T.Migration[]} all */
export function migrationTable(all) {
  return pagedTable(
    [
      { title: "Tenant", cell: (migration) => [link("tenants", migration.tenant), h("p.quiet", fromTo(migration))] },
      { title: "Stage", cell: stageBadges },
      {
        title: "Progress",
        look: "text",
        cell: (migration) => [copyBar(migration), h("p.quiet", holdUp(migration)), differences(migration)],
      },
      { title: "Stop", look: "number", cell: ({ measuredStop, predictedStop }) => duration(measuredStop ?? predictedStop) },
      { title: "Actions", look: "actions", cell: (migration) => controls(migration) },
    ],
    all,
    ({ tenant }) => tenant,
  );
}

/**
 * @param {T.Migration} migration
 * @param {T.Tenant} tenant
 */
export function migrationCard(migration, tenant) {
  const { verifiedRound: round, predictedStop, predictedRange: range, predictedEnd } = migration;
  const between =
    range?.least && range.most ? ` (${duration(range.least)} to ${duration(range.most)}${range.guess ? ", a guess" : ""})` : "";
  const reached = STAGES.findIndex(([stage]) => stage === migration.stage);
  const steps = STAGES.map(([, title], index) =>
    h(`li.${index < reached ? "done" : ""}`, { "aria-current": index === reached && "step" }, title),
  );
  const content = [
    h("ol.steps", steps),
    facts([
      ["Clusters", [fromTo(migration), " ", stageBadges(migration)]],
      ["State", trouble(migration) ? capitalised(migration.waitsFor) : holdUp(migration)],
      ["Trouble", trouble(migration) && holdUp(migration)],
      ["Differences", migration.differences.length > 0 && migration.differences.map((text) => h("p", text))],
      ["Volumes", volumeWays(migration.volumes)],
      ["Copy", copyBar(migration)],
      ["Verified", round && `Round ${round.number}: ${count(round.files, "file")}, ${bytes(round.bytes)}`],
      ["No gate", migration.gateProblem],
      ["Predicted stop", !!predictedStop && duration(predictedStop) + between],
      ["Predicted end", !!predictedEnd && time(predictedEnd)],
    ]),
  ];
  return card("Migration", content, controls(migration, !hasLostVolume(tenant)));
}

/** @param {T.VolumeChoice[]} volumes */
const volumeWays = (volumes) =>
  volumes.length > 0 && volumes.map(({ name, way, why }) => h("p", `${name}: ${label(way, "VOLUME_WAY_").toLowerCase()}; ${why}`));

/**
 * Each trouble once, with its cluster. Older servers fill only the texts of the two sides.
 * @param {T.Migration} migration
 */
const trouble = ({ troubles, sourceTrouble, targetTrouble }) =>
  troubles.map(({ cluster, why }) => `in ${cluster}: ${why}`).join("; ") || targetTrouble || sourceTrouble;

/**
 * The troubles, or else what the migration waits for, and for how long.
 * @param {T.Migration} migration
 */
export function holdUp(migration) {
  const { waitsFor, waited, abortsIn } = migration;
  const text = capitalised(trouble(migration) || waitsFor);
  const abort = abortsIn ? `. The move is aborted in ${duration(abortsIn)}, unless the cause is removed.` : "";
  return text && waited ? `${text} (for ${duration(waited)})${abort}` : text;
}

/** @param {T.Migration} migration */
const differences = (migration) => migration.differences.map((text) => h("p.quiet", `The copy differs: ${text}`));

/** @param {T.Migration} migration */
function stageBadges(migration) {
  const { stage, paused } = migration;
  const title = STAGES.find(([known]) => known === stage)?.[1] ?? label(stage, "MIGRATION_STAGE_");
  /** @type {Partial<Record<T.MigrationStage, T.Tone>>} */
  const tones = { MIGRATION_STAGE_QUEUED: "quiet", MIGRATION_STAGE_SOAK: "good", MIGRATION_STAGE_ROLL_BACK: "warn" };
  const isInTrouble = migration.inTrouble || !!trouble(migration);
  return [badge(title, tones[stage] ?? "busy"), paused && badge("Paused", "warn"), isInTrouble && badge("Trouble", "bad")];
}

/** @param {T.Migration} migration */
function copyBar({ progress: copy }) {
  if (!copy || copy.bytesLeft === 0) return false;
  const text = `Round ${copy.round}: ${bytes(copy.bytesLeft)} left at ${bytes(copy.bytesPerSecond)}/s`;
  return [
    h(
      "div.small-bar",
      progress([
        ["bytes copied", copy.bytesDone, "busy"],
        ["bytes left", copy.bytesLeft, "quiet"],
      ]),
    ),
    text,
  ];
}

/** @param {T.Tenant | undefined} tenant */
export const hasLostVolume = (tenant) => tenant?.status?.trouble?.kind === "KIND_VOLUME_LOST";

/**
 * The buttons that the stage allows. None of them loses data.
 * @param {T.Migration} migration
 */
function controls({ id, tenant: name, source, target, stage, paused, volumes, oldCopies }, offersBack = true) {
  const control = async (/** @type {T.ControlMigrationRequest_Action} */ action) => {
    // A queued move has no id yet.
    if (stage !== "MIGRATION_STAGE_QUEUED") checkSame("move", id, (await migrations.GetMigration({ name })).migration);
    return migrations.ControlMigration({ name, action });
  };
  /** @type {(done: string) => (answer: T.ControlMigrationResponse) => string} */
  const warned = (done) => (answer) => [done, ...answer.warnings.map((warning) => `Warning: ${warning}.`)].join(" ");
  /** @type {(verb: string, change: T.ControlMigrationRequest_Action, title: string, text: string, done: string) => T.Content} */
  const confirmed = (verb, change, title, text, done) =>
    action(`${verb}…`, () => ask({ title, text, verb, isDangerous: true, run: () => control(change).then(warned(done)) }));
  const abort = confirmed(
    "Abort",
    "ACTION_ABORT",
    `Abort the move of ${name}?`,
    `The tenant stays in ${source}${oldCopies.some(({ cluster }) => cluster === target) ? "" : ", and the copy is deleted"}.`,
    `${name} stays in ${source}.`,
  );
  const moveBack = {
    title: `Move ${name} back?`,
    text: `The tenant is stopped again, and returns to ${source}.`,
    verb: "Move back",
    isDangerous: true,
    // A list of migrations does not have the troubles of their tenants.
    async preview() {
      if (hasLostVolume((await placement.ExplainTenant({ name })).tenant))
        throw new Problem(409, `${name} has lost a volume, so it cannot move back`, ["open the tenant's page, which has the remedy"]);
      return h("p", "It keeps everything that it wrote since the move.");
    },
    run: () => control("ACTION_BACK").then(warned(`${name} returns to ${source}.`)),
  };
  const back = offersBack && action("Move back…", () => ask(moveBack));
  const keepsDisks = volumes.length > 0 && volumes.every(({ way }) => way === "VOLUME_WAY_HAND_OVER");
  const leftover = keepsDisks ? "old namespace, but not the disks," : "old volumes";
  const earlier = oldCopies.map(({ cluster }) => cluster).filter((cluster) => cluster !== source);
  const others = earlier.length > 0 ? ` Its old copies in ${earlier.join(", ")} are deleted too.` : "";
  switch (stage) {
    case "MIGRATION_STAGE_RESERVE":
    case "MIGRATION_STAGE_PRE_COPY":
      return [
        paused
          ? action("Resume", () => perform(() => control("ACTION_RESUME"), `The move of ${name} goes on.`))
          : action("Pause", () => perform(() => control("ACTION_PAUSE"), `${name} will not be stopped. The copy goes on.`)),
        confirmed(
          "Switch",
          "ACTION_SWITCH",
          `Switch ${name} now?`,
          `As soon as a round is verified, the tenant is stopped and starts in ${target}, however long that takes.`,
          paused ? `${name} switches to ${target} when you resume the move.` : `${name} switches to ${target}.`,
        ),
        abort,
      ];
    case "MIGRATION_STAGE_QUEUED":
    case "MIGRATION_STAGE_QUIESCE":
    case "MIGRATION_STAGE_FINAL_COPY":
      return abort;
    case "MIGRATION_STAGE_ACTIVATE":
      return back;
    case "MIGRATION_STAGE_SOAK":
      return [
        back,
        confirmed(
          "Finish",
          "ACTION_FINISH",
          `Finish the move of ${name}?`,
          `${source} deletes the ${leftover} of the tenant, so the tenant cannot return.${others}`,
          `${source} deletes the ${leftover} of ${name}.`,
        ),
      ];
    default:
      return false;
  }
}

/**
 * Asks where and how a tenant should move, and shows the dry run.
 * @param {T.Tenant} tenant
 */
export async function moveTenant(tenant) {
  const [{ name }, source] = [tenant, tenant.status?.binding?.cluster];
  // Without the list, the service can still choose the target.
  const clusters = await allClusters().catch(() => []);
  /** @type {[string, string][]} */
  const targets = clusters.filter((cluster) => cluster.name !== source).map((cluster) => [cluster.name, cluster.name]);
  const request = (/** @type {T.Values} */ { to, hold, soak, way }) => {
    return { name, to, options: { hold: !!hold, soak: soak || undefined, volumes: /** @type {T.VolumeWay} */ (way) } };
  };
  /** The target that the dialog has named last. */
  let shown = /** @type {string | undefined} */ (undefined);
  ask({
    title: `Move ${name}`,
    text: "The volumes are copied while the tenant runs. It is stopped only for the last copy and a restart.",
    verb: "Move",
    fields: () => [
      select("to", "Target", [["", "The cluster that fits best"], ...targets]),
      select("way", "Volumes on storage that both clusters reach", WAYS),
      select("soak", "Keep the old volumes for", SOAK_CHOICES),
      checkbox("hold", "Only copy, until I switch"),
    ],
    async preview(values) {
      const { migration, forecast } = await migrations.MoveTenant({ ...request(values), dryRun: true });
      const { bytes: size, priceMicros, restart, waitsFor, lacks, unchecked, volumes } = present(forecast);
      shown = migration?.target;
      return [
        facts([
          ["Goes to", migration?.target || NONE],
          ["To copy", bytes(size)],
          ["Volumes", volumeWays(volumes)],
          ["Price", priceMicros > 0 && money(priceMicros)],
          ["Restart", !!restart && `about ${duration(restart)}`],
          ["Waits for", waitsFor],
        ]),
        lacks.map((text) => notice("bad", text)),
        unchecked.map((text) => notice("warn", text)),
      ];
    },
    async run(values) {
      await sameTenant(tenant);
      const earlier = values.to || shown;
      shown = (await migrations.MoveTenant({ ...request(values), dryRun: true })).migration?.target;
      if (earlier && shown !== earlier) throw new Problem(409, `the best target is now ${shown}`, ["press Move again to accept it"]);
      await migrations.MoveTenant(request(values));
      return `${name} begins to move.`;
    },
  });
}

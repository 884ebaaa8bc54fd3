// The backups of one tenant: their card, and the dialog that restores one.

/** @import * as T from "../types.js" */
import { backups, present } from "../api.js";
import { ask, perform, sameTenant, select, typedName } from "../dialog.js";
import { h } from "../dom.js";
import { bytes, HOUR_MS, label, relative, secondsUntil } from "../format.js";
import { inBackground } from "../pace.js";
import { action, card, empty, facts, notice, tenantAction, time, whenRead } from "../parts.js";
import { addressWith } from "../route.js";
import { pagedTable } from "../table.js";
import { gitWarning, isDeleted } from "./changes.js";

/** How long the list of backups is shown before it is read again. The agent reads it from the store. */
const LIST_LIFE_MS = 300_000;
/** How long an aborted restore leads the tenant's page. The service reports the abort until the next restore, which may never come. */
const ABORT_LEADS_MS = 7 * 24 * HOUR_MS;

/**
 * The stages of a restore that has not ended.
 * @type {Partial<Record<T.RestoreStage, string>>}
 */
const OPEN_STAGES = {
  RESTORE_STAGE_CHECK: "The backup is being checked",
  RESTORE_STAGE_SAVE: "The present data is being saved",
  RESTORE_STAGE_WRITE: "The backup is being written",
};

/** @param {T.Tenant} tenant */
export function openRestore({ status }) {
  const restore = status?.backup?.restore;
  return restore && OPEN_STAGES[restore.stage] ? restore : undefined;
}

/**
 * Why and when the tenant's last restore was aborted; absent if it was not aborted recently.
 * @param {T.Tenant} tenant
 * @param {T.TenantEvent[]} events
 */
export function abortedRestore(tenant, events) {
  const restore = tenant.status?.backup?.restore;
  if (restore?.stage !== "RESTORE_STAGE_ABORTED" || isDeleted(tenant)) return undefined;
  const since = events.findLast(({ kind }) => kind === "restore-aborted")?.time;
  // The service keeps only the latest events. If the abort is not among them, it is older than all of them.
  const latest = since ?? events[0]?.time;
  return latest && -secondsUntil(latest) * 1000 > ABORT_LEADS_MS ? undefined : { why: restore.error, since };
}

/**
 * @param {T.Tenant} tenant
 * @param {boolean} listsAll Whether the user has asked for all backups.
 * @param {string} [remedy] The button that the page's heading has already.
 */
export function backupCard(tenant, listsAll, remedy) {
  const status = tenant.status?.backup;
  if (!status) return card("Backups", empty("It has no backups", "The field `backup` of its class or of the tenant turns them on."));
  const { newest, verified, restore } = status;
  const toggle = h("a", { href: addressWith({ backups: listsAll ? "" : "all" }) }, listsAll ? "Hide the list" : "List all backups");
  const summary = facts([
    ["Newest", newest ? [time(newest.time, "wall"), `, ${bytes(newest.sizeBytes)}, ${consistency(newest)}`] : "none yet"],
    ["Last attempt", status.error && `failed: ${status.error}`],
    ["Trial restore", verified && [time(verified.time, "wall"), verified.error ? `, failed: ${verified.error}` : ", intact"]],
    ["Restore", restore && [OPEN_STAGES[restore.stage] ?? label(restore.stage, "RESTORE_STAGE_"), restore.error && `: ${restore.error}`]],
    ["Erasure", status.erasure && "An operator has ordered to erase the backups"],
    ["Store", status.store],
    ["Earlier", newest && toggle],
  ]);
  const isIdle = !isDeleted(tenant) && !!tenant.status?.binding && !openRestore(tenant);
  const buttons = [
    isIdle && !status.erasure && tenant.status?.trouble?.kind !== "KIND_VOLUME_LOST" && remedy !== "backup" && backUpAction(tenant),
    isIdle && !!newest && remedy !== "restore" && restoreAction(tenant),
    remedy !== "abort" && abortRestoreAction(tenant),
  ];
  return card("Backups", [summary, listsAll && backupTable(tenant)], buttons);
}

/** @param {T.Backup} backup */
const consistency = (backup) => label(backup.consistency, "BACKUP_CONSISTENCY_");

/** @param {T.Tenant} tenant */
function backupTable({ name, uid, status }) {
  const validity = { version: status?.backup?.newest?.time ?? "", lifeMs: LIST_LIFE_MS };
  const result = inBackground(`backups/${uid}`, validity, () => backups.ListBackups({ tenant: name }));
  return whenRead(result, (answer) =>
    pagedTable(
      [
        { title: "Made", cell: (backup) => [time(backup.time, "wall"), h("p.quiet", label(backup.cause, "BACKUP_CAUSE_"))] },
        { title: "Content", look: "text", cell: (backup) => [`${backup.class}@${backup.version}`, h("p.quiet", consistency(backup))] },
        { title: "Size", look: "number", cell: ({ sizeBytes }) => bytes(sizeBytes) },
      ],
      answer.backups.toReversed(),
      (backup) => backup.time ?? "",
    ),
  );
}

/**
 * @param {T.Tenant} tenant
 * @param {"primary" | ""} [look]
 */
export const backUpAction = ({ name }, look) =>
  tenantAction("Back up now", () => perform(() => backups.CreateBackup({ tenant: name }), `A backup of ${name} is requested.`), look);

/**
 * A restore can be aborted until it begins to write.
 * @param {T.Tenant} tenant
 * @param {"primary" | ""} [look]
 */
export function abortRestoreAction(tenant, look) {
  const [{ name }, stage] = [tenant, openRestore(tenant)?.stage];
  const abort = () => perform(() => backups.AbortRestore({ tenant: name }), `${name} keeps its present data.`);
  return !!stage && stage !== "RESTORE_STAGE_WRITE" && action("Abort the restore", abort, look);
}

/**
 * @param {T.Tenant} tenant
 * @param {"primary" | ""} [look]
 */
export const restoreAction = (tenant, look) => tenantAction("Restore…", () => restore(tenant), look);

/** @param {T.Tenant} tenant */
async function restore(tenant) {
  const { name } = tenant;
  // Without the list, the service can still choose the backup.
  const listed = await backups.ListBackups({ tenant: name }).then(
    (answer) => answer.backups.toReversed(),
    () => [],
  );
  /** @type {[string, string][]} */
  const choices = listed.map((backup, index) => [String(index), `${moment(backup)}, ${label(backup.cause, "BACKUP_CAUSE_")}`]);
  const dryRun = (/** @type {string | undefined} */ choice) =>
    backups.RestoreTenant({ tenant: name, backup: choice ? listed[Number(choice)] : undefined, dryRun: true });
  /** The dry run of each choice. The restore takes the backup that the user has seen, even if a newer backup exists by then. */
  const tried = /** @type {Map<string, ReturnType<typeof dryRun>>} */ (new Map());
  const chosen = (/** @type {T.Values} */ { backup: choice = "" }) => {
    const answer = tried.get(choice) ?? dryRun(choice);
    tried.set(choice, answer);
    answer.catch(() => tried.delete(choice));
    return answer;
  };
  ask({
    title: `Restore ${name}?`,
    text: "The tenant is stopped, gets the data, secrets and class version of the backup, and loses what it wrote since. Its present data is backed up first.",
    warning: gitWarning(tenant, "If that object names another version of the class, the bridge will undo the change of the version."),
    verb: "Restore",
    isDangerous: true,
    fields: () => [select("backup", "Backup", [["", "The newest"], ...choices]), typedName(name)],
    async preview(values) {
      const answer = await chosen(values);
      const backup = present(answer.backup);
      return [
        facts([
          ["Made", `${moment(backup)} (${relative(backup.time ?? "", "wall")})`],
          ["Content", `${bytes(backup.sizeBytes)}, ${consistency(backup)}`],
          ["Class", `${backup.class}@${backup.version}`],
        ]),
        answer.warnings.map((warning) => notice("warn", warning)),
      ];
    },
    async run(values) {
      await sameTenant(tenant);
      await backups.RestoreTenant({ tenant: name, backup: present((await chosen(values)).backup) });
      return `${name} is being restored.`;
    },
  });
}

/** @param {T.Backup} backup */
const moment = (backup) => new Date(backup.time ?? "").toLocaleString([], { dateStyle: "medium", timeStyle: "medium" });

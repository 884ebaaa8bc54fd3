// Whether a tenant answers, and the remedy of its trouble. Both follow from typed fields, never from the text of a message.
//
// The advice agrees with `output/next_steps.rs`, which `roadstead describe` prints.

/** @import * as T from "../types.js" */
import { migrations, present, seesFleet } from "../api.js";
import { ask, sameTenant, typedName } from "../dialog.js";
import { h } from "../dom.js";
import { action, tenantAction } from "../parts.js";
import { address } from "../route.js";
import { isDeleted, undeleteAction, wakeAction } from "./changes.js";
import { mayReadLogs, showLogs } from "./logs.js";
import { moveTenant } from "./migrations.js";
import { abortedRestore, abortRestoreAction, backUpAction, openRestore, restoreAction } from "./restore.js";
import { isAsleep, isHibernated } from "./tenants.js";

/** @type {T.MigrationStage[]} */
const STOPPED_STAGES = ["MIGRATION_STAGE_QUIESCE", "MIGRATION_STAGE_FINAL_COPY", "MIGRATION_STAGE_ACTIVATE"];

/**
 * Whether the tenant answers requests, by the last report of its agent.
 * @param {T.Tenant} tenant
 * @returns {[tone: T.Tone, verdict: string, cause: string]}
 */
export function availability(tenant) {
  const { phase, trouble, move, clusterSilent, restoring } = present(tenant.status);
  const restore = openRestore(tenant)?.stage;
  if (isDeleted(tenant)) return ["quiet", "Does not answer", "It is deleted."];
  if (restoring) return ["warn", "Unknown", "The service was restored from a backup, and waits for the reports of its clusters."];
  if (clusterSilent) return ["warn", "Unknown", "The agent of its cluster does not report. The tenant may still run."];
  if (phase === "PHASE_PENDING") return ["warn", "Does not answer", "It waits for a cluster."];
  if (isHibernated(tenant)) return ["quiet", "Does not answer", "It is hibernated."];
  if (restore && restore !== "RESTORE_STAGE_CHECK") return ["busy", "Does not answer", "It is stopped for a restore."];
  const isFaulty = !!trouble && trouble.kind !== "KIND_WARNING" && !restore;
  if (phase !== "PHASE_RUNNING") {
    if (isFaulty && trouble.kind !== "KIND_WAITS") return ["bad", "Does not answer", "It does not run."];
    if (move && STOPPED_STAGES.includes(move.stage)) return ["busy", "Does not answer", "It is stopped for a move."];
    return ["warn", "Does not answer", "It is not ready yet."];
  }
  if (isFaulty) return [trouble.kind === "KIND_WAITS" ? "warn" : "bad", "May not answer", "It has started, but has a trouble."];
  if (isAsleep(tenant)) return ["good", "Answers after waking", "It sleeps until the next request."];
  return ["good", "Answers", "Its agent reports that it is ready."];
}

/**
 * @typedef {object} Remedy
 * @property {string} [advice]
 * @property {T.Content} [button] The page's main button; `false` if the role may not use it.
 * @property {"backup" | "restore" | "abort" | "wake" | "move"} [replaces] The ordinary button that would repeat the main button.
 */

/**
 * @param {T.Tenant} tenant
 * @param {T.TenantEvent[]} events
 * @returns {Remedy}
 */
export function remedyOf(tenant, events) {
  const { trouble, binding, clusterSilent, misplaced, move } = present(tenant.status);
  const toCluster = () => seesFleet() && h("a.button.primary", { href: address("clusters", binding?.cluster) }, "Open its cluster");
  if (trouble?.kind === "KIND_HELD_BACK") return { advice: "An operator must allow the removal in its cluster.", button: toCluster() };
  if (isDeleted(tenant)) return { button: undeleteAction(tenant) };
  if (clusterSilent)
    return { advice: "An operator must check the cluster's agent, or fail over if the cluster is lost.", button: toCluster() };
  const restore = openRestore(tenant);
  if (restore) return restore.error ? { button: abortRestoreAction(tenant, "primary"), replaces: "abort" } : {};
  const remedy = trouble && remedyOfTrouble(tenant, trouble, events);
  // A restore that fails also counts as a failed backup, whose remedy would hide the abort.
  if (abortedRestore(tenant, events) && (!remedy || trouble.kind === "KIND_WARNING")) {
    const advice = "If you still need the data of a backup, remove the cause of the abort and restore again, or choose another backup.";
    return { advice, button: restoreAction(tenant, "primary"), replaces: "restore" };
  }
  if (remedy) return remedy;
  if (isHibernated(tenant)) return { button: wakeAction(tenant, "primary"), replaces: "wake" };
  if (!misplaced || move) return {};
  const button = action("Move…", () => moveTenant(tenant), "primary");
  return { advice: "Its cluster no longer meets its constraints. An operator can move it.", button, replaces: "move" };
}

/**
 * @param {T.Tenant} tenant
 * @param {T.Trouble} trouble
 * @param {T.TenantEvent[]} events
 * @returns {Remedy | undefined}
 */
function remedyOfTrouble(tenant, { kind, cause }, events) {
  const { backup } = present(tenant.status);
  const logs = () => mayReadLogs(tenant) && tenantAction("Show the logs", showLogs, "primary");
  const unadopt = tenant.spec?.namespace
    ? `If a restore of the service has undone \`roadstead unadopt ${tenant.name}\`, delete nothing, and repeat that command. `
    : "";
  switch (kind) {
    case "KIND_VOLUME_LOST": {
      const remedy = remedyOfLostVolume(tenant, events);
      return { ...remedy, advice: unadopt + remedy.advice };
    }
    case "KIND_SECRET_LOST": {
      const advice = "Create the secret again from a copy, with the same name, data and label `roadstead.dev/tenant`.";
      if (!backup?.newest) return { advice };
      return { advice: `${advice} Without a copy, restore a backup.`, button: restoreAction(tenant, "primary"), replaces: "restore" };
    }
    case "KIND_BLOCKED": {
      const advice = `${unadopt}Correct what the message names. The agent retries by itself, at least every five minutes.`;
      return { advice, button: cause === "CAUSE_NOT_READY_IN_TIME" && logs() };
    }
    case "KIND_WAITS":
      return isHibernated(tenant) ? undefined : { button: logs() };
    case "KIND_WARNING":
      return backup?.error && !backup.erasure ? { button: backUpAction(tenant, "primary"), replaces: "backup" } : undefined;
    default:
      return undefined;
  }
}

/**
 * @param {T.Tenant} tenant
 * @param {T.TenantEvent[]} events
 * @returns {Remedy}
 */
function remedyOfLostVolume(tenant, events) {
  const { backup, move, oldCopies } = present(tenant.status);
  const isSwitched = move?.stage === "MIGRATION_STAGE_ACTIVATE" || move?.stage === "MIGRATION_STAGE_SOAK";
  const cluster = isSwitched ? move.source : oldCopies.findLast(({ deleting }) => !deleting)?.cluster;
  // Events and backups have different clocks, so only their revisions can be compared.
  const [left, saved] = [events.findLast(({ kind }) => kind === "switched")?.revision, backup?.newest?.revision];
  const isBackupNewer = !!left && !!saved && (saved.incarnation - left.incarnation || saved.index - left.index) >= 0;
  const order = left ? `is ${isBackupNewer ? "newer" : "older"}` : "may be newer";
  const ages = `Cluster ${cluster} has an old copy.${saved ? ` The newest backup ${order} than that copy.` : ""} `;
  if (cluster && !isBackupNewer) {
    const advice = `${ages}An operator can start the tenant with that copy. A purge would delete the copy.`;
    return { advice, button: action("Start the old copy…", () => revert(tenant, cluster, ages), "primary") };
  }
  if (backup?.newest) {
    const advice = `${cluster ? ages : ""}Save newer data from running pods or the PersistentVolume, then restore a backup.`;
    return { advice, button: restoreAction(tenant, "primary"), replaces: "restore" };
  }
  return {
    advice:
      "It has no backup, and Roadstead creates no empty volume. Save the data from running pods or the PersistentVolume into a new tenant, and only then delete this tenant.",
  };
}

/**
 * @param {T.Tenant} tenant
 * @param {string} cluster
 * @param {string} ages
 */
function revert(tenant, cluster, ages) {
  const { name } = tenant;
  ask({
    title: `Start ${name} with its old copy?`,
    text: `${ages}The tenant starts in ${cluster} with the volumes that it left there. In all volumes, it loses what it wrote since it left.`,
    verb: "Start the old copy",
    isDangerous: true,
    fields: () => typedName(name),
    async run() {
      await sameTenant(tenant);
      const { warnings } = await migrations.ControlMigration({ name, action: "ACTION_REVERT", iKnow: true });
      return [`${name} starts in ${cluster}.`, ...warnings.map((warning) => `Warning: ${warning}.`)].join(" ");
    },
  });
}

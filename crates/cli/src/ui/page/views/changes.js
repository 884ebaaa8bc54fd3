// The buttons and dialogs that stop, wake and delete a tenant, and the warnings for a tenant that is declared in Git.

/** @import * as T from "../types.js" */
import { fleet, hasStatus, placement } from "../api.js";
import { ask, perform, sameTenant, typedName } from "../dialog.js";
import { h } from "../dom.js";
import { duration } from "../format.js";
import { notice, tenantAction } from "../parts.js";
import { isAsleep, isHibernated } from "./tenants.js";

/** The bridge gives this label to its tenants. The value is the Kubernetes namespace of the tenant's object. */
const BRIDGE_LABEL = "roadstead.dev/bridge";

/**
 * The namespace of the Kubernetes object that declares the tenant; absent if the tenant is not declared in Git.
 * @param {T.Tenant} tenant
 */
export const gitNamespace = ({ spec }) => spec?.labels[BRIDGE_LABEL];

/**
 * The warning for a change of a tenant that is declared in Git; absent for other tenants.
 * @param {T.Tenant} tenant
 * @param {string} effect What the bridge will do.
 */
export function gitWarning(tenant, effect) {
  const namespace = gitNamespace(tenant);
  return namespace && `This tenant is declared in Git, by an object in the namespace \`${namespace}\`. ${effect}`;
}

const UNDOES_DESIRED = "If that object sets `desired`, the bridge will undo this change: change the object instead.";

/** @param {T.Tenant} tenant */
export const isDeleted = ({ status }) => ["PHASE_RELEASING", "PHASE_RETAINED", "PHASE_PURGING"].includes(status?.phase ?? "");

/** @param {T.Tenant} tenant */
export function undeleteAction({ name, status }) {
  if (status?.purge || status?.phase === "PHASE_PURGING") return false;
  return tenantAction("Undelete", () => perform(() => placement.UndeleteTenant({ name }), `${name} is back.`), "primary");
}

/**
 * Ends a hibernation.
 * @param {T.Tenant} tenant
 * @param {"primary" | ""} look
 */
export function wakeAction(tenant, look) {
  const { name } = tenant;
  const [wake, done, warning] = [() => setDesired(tenant, "DESIRED_RUNNING"), `${name} is starting.`, gitWarning(tenant, UNDOES_DESIRED)];
  if (!warning) return tenantAction("Wake", () => perform(wake, done), look);
  const question = { title: `Wake ${name}?`, text: "The tenant starts.", warning, verb: "Wake", run: () => wake().then(() => done) };
  return tenantAction("Wake…", () => ask(question), look);
}

/**
 * The buttons that delete or stop a tenant, and the button for its sleep.
 * @param {T.Tenant} tenant
 */
export function stopActions(tenant) {
  const isStopped = isHibernated(tenant) || tenant.status?.trouble?.kind === "KIND_VOLUME_LOST";
  return [
    !tenant.spec?.deletionProtection && tenantAction("Delete…", () => remove(tenant), "danger"),
    !isStopped && [tenant.status?.sleep && sleepAction(tenant), tenantAction("Hibernate…", () => hibernate(tenant))],
  ];
}

/** @param {T.Tenant} tenant */
function sleepAction(tenant) {
  const { name } = tenant;
  const order = (/** @type {T.SleepOrder} */ order) => () => placement.ControlSleep({ name, order });
  return isAsleep(tenant)
    ? tenantAction("Wake", () => perform(order("SLEEP_ORDER_WAKE"), `${name} is waking.`))
    : tenantAction("Sleep", () => perform(order("SLEEP_ORDER_SLEEP"), `${name} falls asleep unless it is in use.`));
}

/**
 * Changes the tenant at its shown revision. Reports of agents also change the revision, so after a conflict the change is repeated once,
 * unless the tenant was replaced.
 * @param {T.Tenant} tenant
 * @param {(target: {name: string, expectedRevision?: T.Revision}) => Promise<unknown>} change
 */
function changeShown(tenant, change) {
  const { name, revision } = tenant;
  return change({ name, expectedRevision: revision }).catch(async (/** @type {unknown} */ error) => {
    if (!hasStatus(error, 409)) throw error;
    return change({ name, expectedRevision: await sameTenant(tenant) });
  });
}

/**
 * @param {T.Tenant} tenant
 * @param {T.Desired} desired
 */
const setDesired = (tenant, desired) =>
  changeShown(tenant, (target) => placement.UpdateTenant({ ...target, spec: { desired }, updateMask: "desired" }));

/** @param {T.Tenant} tenant */
function hibernate(tenant) {
  const { name } = tenant;
  ask({
    title: `Hibernate ${name}?`,
    text: "The tenant stops and serves no requests. It keeps its place and its volumes.",
    warning: gitWarning(tenant, UNDOES_DESIRED),
    verb: "Hibernate",
    isDangerous: true,
    run: () => setDesired(tenant, "DESIRED_HIBERNATED").then(() => `${name} is stopping.`),
  });
}

/** @param {T.Tenant} tenant */
function remove(tenant) {
  const { name } = tenant;
  ask({
    title: `Delete ${name}?`,
    text: "The tenant stops.",
    warning: gitWarning(tenant, "The bridge will not bring it back, and that object will show an error. Delete the tenant in Git instead."),
    preview: () => fateOfVolumes(tenant),
    verb: "Delete",
    isDangerous: true,
    fields: () => typedName(name),
    run: () => changeShown(tenant, placement.ReleaseTenant).then(() => `${name} is deleted.`),
  });
}

/** @param {T.Tenant} tenant */
async function fateOfVolumes({ spec }) {
  const { classes } = await fleet.ListClasses({});
  const own = classes.find(({ name, version }) => name === spec?.class && version === spec.version);
  if (!own?.retain) return notice("bad", "Its class's retention time is unknown: its volumes may be deleted at once and for good.");
  if (!Number.parseFloat(own.retain))
    return notice("bad", "Its class has no retention time: its volumes are deleted at once and for good.");
  return h("p", `Its volumes are kept for ${duration(own.retain)}, and are deleted then. Until then, you can undelete it.`);
}

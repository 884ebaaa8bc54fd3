//! Decides what to do next for one tenant. Other tenants and limits are considered elsewhere in [`reconcile`](super).

use super::{Action, ClassMark, Condition, NamespaceSeen, Part, PartSeen, Step, TenantSeen, VolumeSeen, restore_guard};
use crate::model::backup::{FINDS_OWN_VOLUMES, HAS_LATER_EPOCH};
use crate::model::intent::{Refill, TenantIntent, VolumeIntent};
use crate::model::migration::{Side, Stage};
use crate::model::{BEING_STOPPED, Epoch, Name, ORPHAN_IN_TARGET, Role, STILL_FORWARDS, UNFINISHED_COPY};

/// The message for a tenant whose objects are being created or updated.
const BEING_CREATED: &str = "its objects are being created";

/// Decides what to do next for a tenant.
pub(super) fn step(wanted: &TenantIntent, seen: &TenantSeen) -> Step {
    match &seen.namespace {
        // An adopted tenant has no UID in the name of its namespace, so others may use this name. Known volumes would still be there.
        NamespaceSeen::Foreign(_)
            if wanted.adoption.is_some() && wanted.role == Role::Absent && wanted.volumes.iter().all(|it| it.uid.is_none()) =>
        {
            idle(Condition::Absent)
        }
        NamespaceSeen::Foreign(what) if wanted.adoption.is_some() && wanted.copy.is_none() && wanted.role != Role::Absent => {
            let steps = "if its adoption here was interrupted, repeat `roadstead adopt`; after a failover, free the name";
            idle(Condition::Blocked(format!("it has not taken its namespace over, and finds {what}: {steps}")))
        }
        NamespaceSeen::Foreign(what) => idle(Condition::Blocked(format!("the name of its namespace is taken by {what}"))),
        NamespaceSeen::Ours(epoch) if *epoch > wanted.epoch => {
            let is_half_written = seen.receiving && wanted.copy.is_none() && !wanted.restore.awaits_reports;
            let next = if is_half_written { "; if it was being restored, run `roadstead restore` again" } else { "" };
            idle(Condition::Blocked(format!("{HAS_LATER_EPOCH} {epoch}, which is newer than epoch {} of the intent{next}", wanted.epoch)))
        }
        NamespaceSeen::Terminating(cause) => {
            let cause = cause.as_ref().map(|cause| format!(": {cause}")).unwrap_or_default();
            idle(match wanted.role {
                Role::Absent => Condition::Progressing(format!("its namespace is being deleted{cause}")),
                Role::Run | Role::Hold | Role::Receive | Role::Stopped => {
                    Condition::Blocked(format!("its namespace is being deleted, and nothing can be created in it{cause}"))
                }
            })
        }
        NamespaceSeen::Ours(_) if finds_unfinished_copy(wanted, seen) => idle(Condition::Blocked(UNFINISHED_COPY.to_owned())),
        // In a new namespace, an operator would start an empty database.
        NamespaceSeen::None if wanted.restore.has_unlisted_data && wanted.is_serving() => idle(Condition::VolumeLost(wanted.name.clone())),
        // The aborted migration has created nothing here.
        NamespaceSeen::Ours(_) if finds_orphan(wanted, seen) && wanted.role == Role::Absent => idle(Condition::Absent),
        NamespaceSeen::Ours(_) if finds_orphan(wanted, seen) => {
            let is_whole = wanted.volumes.iter().all(|it| matches!(seen.volumes.get(&it.name), Some(VolumeSeen::Present { .. })));
            idle(Condition::Blocked(if wanted.refill.is_some() && is_whole { FINDS_OWN_VOLUMES } else { ORPHAN_IN_TARGET }.to_owned()))
        }
        NamespaceSeen::None | NamespaceSeen::Ours(_) => step_for_role(wanted, seen),
    }
}

/// Whether the target of a migration has complete volumes of the tenant that the placement service does not know. They may have data that
/// exists nowhere else, so the migration neither overwrites nor deletes them. Agents must not report their UIDs: the intent would then name
/// them, as it names the volumes of an old copy. Also true for the unfinished copy that a forgotten source has left.
#[must_use]
pub fn finds_orphan(wanted: &TenantIntent, seen: &TenantSeen) -> bool {
    let is_target = wanted.refill == Some(Refill::New)
        || wanted.copy.as_ref().is_some_and(|copy| copy.side == Side::Target && matches!(copy.stage, Stage::Reserve | Stage::RollBack));
    let is_unclaimed = matches!(seen.namespace, NamespaceSeen::Ours(epoch) if epoch < wanted.epoch) && !seen.receiving;
    let exists = |volume: &VolumeIntent| matches!(seen.volumes.get(&volume.name), Some(VolumeSeen::Present { .. }));
    // An orphan that only forwards has no volumes, but an abort would delete its gate.
    let has_volumes = wanted.volumes.iter().any(|volume| exists(volume) || seen.has_gate);
    // No intent names an operator's claims, so only a hand-over shows that they are an old copy.
    let has_claims = seen.has_operator_claims && seen.handed_over.is_none();
    let are_unknown = (has_volumes || has_claims) && wanted.volumes.iter().all(|volume| volume.uid.is_none());
    is_target && is_unclaimed && are_unknown || finds_unfinished_copy(wanted, seen)
}

/// Whether a tenant that should start with empty volumes finds those of a copy that never became complete. Its source was forgotten, so these
/// volumes are all that is left.
fn finds_unfinished_copy(wanted: &TenantIntent, seen: &TenantSeen) -> bool {
    // A move or a drain of this tenant must not start it either.
    let is_at_home = wanted.copy.as_ref().is_none_or(|copy| copy.side == Side::Source && !copy.stage.is_switched());
    let is_new = is_at_home && wanted.volumes.iter().all(|volume| volume.uid.is_none()) && !wanted.restore.awaits_reports;
    // A restore may have brought only detached volumes, which no intent names.
    let is_restored = wanted.volumes.is_empty() && seen.namespace == NamespaceSeen::Ours(wanted.epoch);
    let has_volume = !is_restored && seen.volumes.values().any(|volume| matches!(volume, VolumeSeen::Present { .. }));
    // No intent names an operator's claims, so only the epoch shows that the tenant was not switched to them.
    let has_claims = seen.has_operator_claims && matches!(seen.namespace, NamespaceSeen::Ours(epoch) if epoch < wanted.epoch);
    matches!(wanted.role, Role::Run | Role::Stopped) && is_new && (has_volume || has_claims) && seen.receiving && seen.handed_over.is_none()
}

fn step_for_role(wanted: &TenantIntent, seen: &TenantSeen) -> Step {
    let lost = wanted.volumes.iter().find(|volume| is_lost(volume, seen));
    if let Some(lost) = lost.filter(|_| wanted.role != Role::Absent && wanted.refill.is_none()) {
        // Create nothing: the tenant would mistake a new, empty volume for its data. Do not stop running pods while another volume is being
        // deleted: that volume exists only as long as the pods use it.
        let keeps_running = wanted.role == Role::Run && volume_being_deleted(wanted, seen).is_some();
        let mut actions = if seen.stopped || keeps_running { Vec::new() } else { vec![Action::Unroute, Action::Stop] };
        // Record that the tenant has left. Otherwise, after a restore, the service could mistake the remaining volumes for the latest data.
        let (_, handed_over) = recorded_by_claim(wanted, (seen.receiving, seen.handed_over));
        // An abort takes a handover back. Without the new epoch, the tenant would never be reported as stopped.
        let is_taken_back =
            |epoch| epoch < wanted.epoch && handed_over == Some(epoch) && wanted.copy.is_none() && !wanted.restore.awaits_reports;
        if matches!(seen.namespace, NamespaceSeen::Ours(epoch) if handed_over != seen.handed_over || is_taken_back(epoch)) {
            actions.push(Action::Claim);
        }
        return Step { actions, condition: Condition::VolumeLost(lost.name.clone()) };
    }
    let is_current = seen.namespace == NamespaceSeen::Ours(wanted.epoch);
    let is_receiver = wanted.role.is_receiver();
    if is_current && wanted.role == Role::Run && seen.handed_over == Some(wanted.epoch) {
        return idle(Condition::Blocked("it was handed over to another cluster".to_owned()));
    }
    if is_current && is_receiver && !seen.receiving {
        return idle(Condition::Blocked("it ran here in this epoch, so its volumes receive no data".to_owned()));
    }
    let recorded = (seen.receiving, seen.handed_over);
    let is_marked = || ClassMark::after_claim(wanted, seen.class_mark.as_ref()) == seen.class_mark;
    let is_claimed = is_current && (wanted.role == Role::Absent || (recorded_by_claim(wanted, recorded) == recorded && is_marked()));
    let claim = if is_claimed { Vec::new() } else { vec![Action::Claim] };
    if let Some(condition) = restore_guard::held(wanted, seen) {
        // A claim would erase the record of an incomplete copy, which the service still needs while it waits for reports.
        return Step { actions: if wanted.restore.awaits_reports { Vec::new() } else { claim }, condition };
    }
    let mut step = match wanted.role {
        Role::Run => run(wanted, seen, claim),
        // There is nothing to stop or to keep. Do not create the namespace: an earlier report may cause the placement service to drop the
        // tenant, and the new namespace would then be an orphan. But a tenant that has never run needs its empty volumes and its secrets to move.
        Role::Stopped if seen.namespace == NamespaceSeen::None && seen.stopped && !begins_to_leave(wanted) => idle(Condition::Stopped),
        Role::Stopped | Role::Hold | Role::Receive => stop_and_keep(wanted, seen, claim),
        Role::Absent => return remove(wanted, seen, claim),
    };
    // This action comes last, so that its failure prevents neither a start nor a stop.
    if is_current && seen.disks.need_action(wanted, true) {
        step.actions.push(Action::SettleDisks);
    }
    step
}

/// Whether the cluster is the source of a migration that has not reached the stop yet.
fn begins_to_leave(wanted: &TenantIntent) -> bool {
    wanted.copy.as_ref().is_some_and(|copy| copy.side == Side::Source && matches!(copy.stage, Stage::Reserve | Stage::PreCopy))
}

/// What [`Action::Claim`] records about migrations in the tenant's namespace: whether the volumes receive data, and the epoch in which the tenant was
/// handed over. The second argument is what the namespace has recorded so far.
#[must_use]
pub fn recorded_by_claim(wanted: &TenantIntent, (receiving, handed_over): (bool, Option<Epoch>)) -> (bool, Option<Epoch>) {
    let copy = wanted.copy.as_ref().filter(|_| matches!(wanted.role, Role::Stopped | Role::Absent));
    let is_aborted = copy.is_some_and(|copy| copy.side == Side::Target && !copy.stage.is_switched());
    let has_left = wanted.has_left();
    // The volumes of an aborted copy or an aborted return stay incomplete. After a restore, the service must not mistake them for the tenant's
    // latest data.
    let receiving = wanted.role.is_receiver() || (receiving && (is_aborted || has_left));
    // After the switch, record the handover with the present epoch. The source may never have confirmed the handover, or its epoch may have
    // changed since.
    (receiving, if has_left { Some(wanted.epoch) } else { handed_over })
}

/// The name of a volume that the tenant will lose, because the volume's deletion was accepted. Agents should report the loss immediately.
/// The tenant must keep running, because the volume exists only as long as the tenant's pods use it. `None` if the whole namespace is being
/// deleted.
pub fn volume_being_deleted<'a>(wanted: &'a TenantIntent, seen: &TenantSeen) -> Option<&'a Name> {
    let is_deleted = |volume: &&VolumeIntent| matches!(seen.volumes.get(&volume.name), Some(VolumeSeen::Deleting { .. }));
    let stays = wanted.role != Role::Absent && matches!(seen.namespace, NamespaceSeen::Ours(_));
    wanted.volumes.iter().find(is_deleted).filter(|_| stays).map(|volume| &volume.name)
}

/// Whether a volume that was created earlier is gone, or was replaced by another volume. Either the cluster shows this, or the volume's UID
/// differs from the UID in the intent.
fn is_lost(wanted: &VolumeIntent, seen: &TenantSeen) -> bool {
    match (seen.volumes.get(&wanted.name).unwrap_or(&VolumeSeen::NeverCreated), wanted.uid) {
        (VolumeSeen::Lost, _) | (VolumeSeen::NeverCreated, Some(_)) => true,
        (VolumeSeen::Present { uid, .. } | VolumeSeen::Deleting { uid }, Some(known)) => *uid != known,
        (VolumeSeen::NeverCreated | VolumeSeen::Present { .. } | VolumeSeen::Deleting { .. }, None) => false,
    }
}

fn run(wanted: &TenantIntent, seen: &TenantSeen, mut actions: Vec<Action>) -> Step {
    let mut waits_for = None;
    for part in Part::ALL {
        if part == Part::Workloads {
            actions.extend(new_volumes(wanted, seen));
        }
        match put(seen, part, &mut actions) {
            Ok(waits) => waits_for = waits_for.or(waits),
            Err(condition) => return Step { actions, condition },
        }
    }
    // Expand volumes last: a volume that cannot grow must not keep the tenant from running.
    actions.extend(grown_volumes(wanted, seen));
    // Do not change workloads while a volume is being deleted: the change would replace the pods, and the volume exists only as long as
    // these pods use it.
    if volume_being_deleted(wanted, seen).is_some() && !seen.stopped && *part_seen(seen, Part::Workloads) == PartSeen::Differs {
        actions.retain(|action| *action != Action::Put(Part::Workloads));
        waits_for = waits_for.or_else(|| Some("its workloads are not changed while one of its volumes is being deleted".to_owned()));
    }
    // A command comes last, so that its failure keeps no route to a hostname that another tenant has now.
    if let Some(why) = seen.open_command.as_ref().filter(|_| *part_seen(seen, Part::Workloads) == PartSeen::Ready) {
        actions.push(Action::Personalise);
        return Step { actions, condition: Condition::Progressing(why.clone()) };
    }
    let condition = match waits_for {
        _ if !actions.is_empty() => Condition::Progressing(BEING_CREATED.to_owned()),
        Some(why) => Condition::Progressing(why),
        None => Condition::Running,
    };
    Step { actions, condition }
}

/// Stops the tenant and keeps its volumes. Creates missing volumes, except under [`Role::Hold`] and in a cluster that the tenant
/// has left: an empty volume there would pass for a copy of the tenant's data. A restore creates its volumes itself.
fn stop_and_keep(wanted: &TenantIntent, seen: &TenantSeen, mut actions: Vec<Action>) -> Step {
    let stopped = seen.stopped || seen.namespace == NamespaceSeen::None;
    let (routes, keeps_routes) = (part_seen(seen, Part::Routes), wanted.forward_to().is_some() || wanted.sleeps());
    let is_quiescing = !stopped && wanted.is_at(Side::Source, Stage::Quiesce);
    // The target of a move may still forward as an orphan, and needs its routes again in the next stage.
    if !keeps_routes && *routes != PartSeen::Missing && !wanted.is_at(Side::Target, Stage::Reserve) {
        actions.push(Action::Unroute);
    } else if keeps_routes && is_quiescing && *routes == PartSeen::Differs {
        // Requests must stop arriving before the class's stop steps run.
        actions.push(Action::Put(Part::Routes));
    }
    if !stopped {
        actions.push(Action::Stop);
    }
    // The target of a copy must not generate secrets. They would differ from the tenant's own secrets, which arrive with the data.
    let parts: &[Part] = if wanted.role.is_receiver() { &[Part::Bounds] } else { &[Part::Bounds, Part::Secrets] };
    for part in parts.iter().copied() {
        if let Err(condition) = put(seen, part, &mut actions) {
            return Step { actions, condition };
        }
    }
    if wanted.role != Role::Hold && !wanted.has_left() && wanted.refill.is_none() {
        // Volumes grow only when the tenant runs: a volume that cannot grow must not keep the tenant from being stopped.
        actions.extend(new_volumes(wanted, seen));
    }
    let condition = match (stopped, actions.is_empty()) {
        (true, true) => Condition::Stopped,
        (true, false) => Condition::Progressing(BEING_CREATED.to_owned()),
        (false, _) => Condition::Progressing(with_stop_blocker(BEING_STOPPED, seen)),
    };
    let step = Step { actions, condition };
    if keeps_routes && !is_quiescing { with_forwarding(wanted, seen, step) } else { step }
}

/// Adds the routes that forward requests to another cluster, or wake a sleeper. This action comes last, so that its failure does not prevent a stop.
fn with_forwarding(wanted: &TenantIntent, seen: &TenantSeen, mut step: Step) -> Step {
    let trouble = match put(seen, Part::Routes, &mut step.actions) {
        Ok(_) if wanted.sleeps() => None,
        Ok(waits) => waits.map(|why| Condition::Progressing(format!("its hostnames are not forwarded yet: {why}"))),
        Err(condition) => Some(condition),
    };
    // The target of a copy keeps the condition `Stopped` even if forwarding does not work yet. The agent reports the target's phase only in
    // this condition. With any other condition, the tenant's return to this cluster would wait for the forwarding.
    if let Some(trouble) = trouble.filter(|_| step.condition == Condition::Stopped && !wanted.role.is_receiver()) {
        step.condition = trouble;
    }
    step
}

/// Claims the namespace, so that no agent acts on an older intent. Then stops the tenant in the order that its class defines, and finally
/// deletes the namespace. The tenant is absent only when the PersistentVolumes of the disks that it took to another cluster are gone too.
fn remove(wanted: &TenantIntent, seen: &TenantSeen, mut actions: Vec<Action>) -> Step {
    if seen.namespace == NamespaceSeen::None {
        let Some(volume) = seen.disks.left_over(wanted) else { return idle(Condition::Absent) };
        let actions = if seen.disks.need_action(wanted, false) { vec![Action::SettleDisks] } else { Vec::new() };
        return Step {
            actions,
            condition: Condition::Progressing(format!("the PersistentVolume of its volume {volume} is being removed")),
        };
    }
    let is_claimed = actions.is_empty();
    if is_claimed && seen.has_gate && wanted.quiet_time().is_some() {
        return only_forward(wanted, seen);
    }
    if is_claimed {
        if *part_seen(seen, Part::Routes) != PartSeen::Missing {
            actions.push(Action::Unroute);
        }
        actions.push(if seen.stopped { Action::Delete } else { Action::Stop });
    }
    let message = if seen.stopped && is_claimed {
        "it is being removed".to_owned()
    } else {
        with_stop_blocker("it is being stopped, and then removed", seen)
    };
    Step { actions, condition: Condition::Progressing(message) }
}

/// Deletes the old volumes, and keeps the routes for as long as the gate exists.
fn only_forward(wanted: &TenantIntent, seen: &TenantSeen) -> Step {
    if !seen.stopped {
        return Step { actions: vec![Action::Stop], condition: Condition::Progressing(with_stop_blocker(BEING_STOPPED, seen)) };
    }
    let mut copies = seen.volumes.iter().filter(|(name, _)| !wanted.reattaches(name.as_str())).map(|(_, volume)| volume);
    let has_volumes = copies.clone().any(|volume| matches!(volume, VolumeSeen::Present { .. }));
    let mut actions = Vec::from_iter(has_volumes.then_some(Action::DeleteVolumes));
    let routes = put(seen, Part::Routes, &mut actions);
    let is_deleting = has_volumes || copies.any(|volume| matches!(volume, VolumeSeen::Deleting { .. }));
    let message = if is_deleting { "its volumes are being deleted" } else { STILL_FORWARDS };
    Step { actions, condition: routes.err().unwrap_or_else(|| Condition::Progressing(message.to_owned())) }
}

/// Appends the reason why the tenant is not stopped yet, if the reason is known.
pub(super) fn with_stop_blocker(message: &str, seen: &TenantSeen) -> String {
    seen.stop_blocker.as_ref().map_or_else(|| message.to_owned(), |cause| format!("{message}: {cause}"))
}

/// Adds the action that creates a part, unless the part already exists as rendered. Returns what the part waits for, if anything.
///
/// # Errors
/// The reason why this part cannot be created. Later parts cannot be created either.
fn put(seen: &TenantSeen, part: Part, actions: &mut Vec<Action>) -> Result<Option<String>, Condition> {
    match part_seen(seen, part) {
        PartSeen::Missing | PartSeen::Differs => actions.push(Action::Put(part)),
        PartSeen::Waits(why) => return Ok(Some(why.clone())),
        PartSeen::Ready => {}
        PartSeen::Blocked(why) => return Err(Condition::Blocked(why.clone())),
        PartSeen::Lost(secret) => return Err(Condition::SecretLost(secret.clone())),
    }
    Ok(None)
}

fn new_volumes(wanted: &TenantIntent, seen: &TenantSeen) -> Vec<Action> {
    let is_new = |volume: &&VolumeIntent| matches!(seen.volumes.get(&volume.name), None | Some(VolumeSeen::NeverCreated));
    wanted.volumes.iter().filter(is_new).map(|volume| Action::MakeVolume(volume.name.clone())).collect()
}

fn grown_volumes(wanted: &TenantIntent, seen: &TenantSeen) -> Vec<Action> {
    let is_small = |volume: &&VolumeIntent| matches!(seen.volumes.get(&volume.name), Some(VolumeSeen::Present { bytes, .. }) if *bytes < volume.size.0);
    wanted.volumes.iter().filter(is_small).map(|volume| Action::GrowVolume(volume.name.clone())).collect()
}

fn part_seen(seen: &TenantSeen, part: Part) -> &PartSeen {
    seen.parts.get(&part).unwrap_or(&PartSeen::Missing)
}

fn idle(condition: Condition) -> Step {
    Step { actions: Vec::new(), condition }
}

//! Checks a move before the first byte is copied. The same checks answer a dry run and guard the stage `Reserve`.

use roadstead_core::model::UNFINISHED_COPY;
use roadstead_core::model::migration::{GateState, MAX_OBSTACLES, MoveCheck, MoverSupport, Side, Stage};
use roadstead_core::model::shared_storage::VolumeFacts;
use roadstead_core::reconcile::{self, Part, PartSeen, TenantSeen, VolumeSeen};
use roadstead_wire::observation::truncate_why;

use crate::copier::Reach;
use crate::given_secrets;
use crate::interpreter::{DesiredTenant, Failed, Interpreter};

/// Whether and how the cluster takes part in moves.
pub(super) fn support(interpreter: &impl Interpreter) -> MoverSupport {
    let relay = match interpreter.reach() {
        Reach::Relay(address) => address.unwrap_or_default(),
        Reach::Direct => String::new(),
    };
    MoverSupport { problem: interpreter.move_problem(), relay }
}

/// Returns the time limits of the tenant's class. In the stage `Reserve`, also finds what prevents the move in this cluster.
pub(super) async fn check<I: Interpreter>(interpreter: &I, tenant: &DesiredTenant) -> Result<MoveCheck, Failed> {
    let is_before_copy = tenant.intent.copy.as_ref().is_some_and(|copy| copy.stage == Stage::Reserve);
    let obstacles = match &tenant.rendered {
        _ if !is_before_copy => Vec::new(),
        Err(why) => vec![why.clone()],
        Ok(rendered) => {
            let devices = rendered.volumes.iter().filter(|(_, claim)| claim.body["spec"]["volumeMode"] == "Block");
            let devices: Vec<String> =
                devices.map(|(name, _)| format!("volume {name} is a block device, and only files can be copied")).collect();
            let is_source = tenant.intent.copy.as_ref().is_some_and(|copy| copy.side == Side::Source);
            let secrets = if is_source { given_secrets::move_obstacles(&tenant.intent, rendered) } else { Vec::new() };
            let known = match interpreter.observe(tenant) {
                Ok(seen) if is_source => undone_class_change(tenant, &seen)
                    .or_else(|| orphan(tenant, &seen, UNFINISHED_COPY))
                    .or_else(|| never_started(tenant, &seen).filter(|_| secrets.is_empty())),
                Ok(seen) => orphan(tenant, &seen, reconcile::ORPHAN_IN_TARGET),
                Err(failed) if is_source && is_after_restore(tenant) => return Err(failed),
                // If the tenant cannot be observed at present, the agent protects an orphan's volumes later.
                Err(_) => None,
            };
            [Vec::from_iter(known), devices, secrets, interpreter.move_obstacles(tenant).await?].concat()
        }
    };
    let rendered = tenant.rendered.as_ref().ok();
    Ok(MoveCheck {
        obstacles: obstacles.iter().take(MAX_OBSTACLES).map(|obstacle| truncate_why(obstacle)).collect(),
        max_stop: rendered.and_then(|rendered| rendered.max_stop),
        ready_within: rendered.and_then(|rendered| rendered.ready_within),
        stop_within: rendered.and_then(|rendered| rendered.longest_stop()),
        deadline: rendered.and_then(|rendered| rendered.deadline),
        time_to_prove: rendered.map(|rendered| I::time_to_prove(rendered)).unwrap_or_default(),
        gate: GateState::Ready,
    })
}

/// Why a tenant that runs in the source might not stop, or not start again. Its version, values and secrets can change during the copy, and
/// a return has no stage `Reserve`.
pub(super) fn source_obstacle(tenant: &DesiredTenant, seen: &TenantSeen) -> Option<String> {
    let differs = || !seen.stopped && [Part::Secrets, Part::Workloads].iter().any(|part| seen.parts.get(part) == Some(&PartSeen::Differs));
    // The target would repeat an open command of `personalise`, and the tenant is not ready there until the command has succeeded.
    let command = || seen.open_command.clone().filter(|_| !seen.stopped);
    let change = || differs().then(|| "its last change is not carried out yet".to_owned());
    let untried = || seen.stop_obstacle.clone().or_else(change).or_else(command);
    let found = match &tenant.rendered {
        Err(why) => Some(why.clone()),
        // A program that is starting may miss the signal to end, and requests would wait for its whole grace period.
        Ok(_) if tenant.intent.wakes() => Some("it was woken, and is not ready yet".to_owned()),
        Ok(rendered) => {
            undone_class_change(tenant, seen).or_else(|| given_secrets::missing(&tenant.intent, rendered).next()).or_else(untried)
        }
    };
    found.map(|why| truncate_why(&why))
}

/// What the target lacks to start the tenant with its present version.
pub(super) async fn target_obstacle(interpreter: &impl Interpreter, tenant: &DesiredTenant) -> Result<Option<String>, Failed> {
    let found = match &tenant.rendered {
        Err(why) => Some(why.clone()),
        Ok(_) => interpreter.move_obstacles(tenant).await?.into_iter().next(),
    };
    Ok(found.map(|why| truncate_why(&format!("in the target, {why}"))))
}

/// Why the source cannot create the tenant's volumes. The copy would wait for them.
fn never_started(tenant: &DesiredTenant, seen: &TenantSeen) -> Option<String> {
    if tenant.intent.volumes.is_empty() || seen.volumes.values().any(|volume| *volume != VolumeSeen::NeverCreated) {
        return None;
    }
    [Part::Bounds, Part::Secrets].iter().find_map(|part| match seen.parts.get(part)? {
        PartSeen::Blocked(why) => Some(format!("it has never started here. Delete it and place it again, or remove the cause: {why}")),
        _ => None,
    })
}

fn is_after_restore(tenant: &DesiredTenant) -> bool {
    tenant.intent.copy.as_ref().is_some_and(|copy| copy.migration.incarnation.0 > 0)
}

/// Whether a restore has undone a change of the tenant's class version. The target would start the older version with the newer data.
fn undone_class_change(tenant: &DesiredTenant, seen: &TenantSeen) -> Option<String> {
    reconcile::undone_class_change(&tenant.intent, seen).filter(|_| is_after_restore(tenant))
}

/// Returns `why` if the target has an orphan of the tenant, or the source only an unfinished copy.
fn orphan(tenant: &DesiredTenant, seen: &TenantSeen, why: &str) -> Option<String> {
    reconcile::finds_orphan(&tenant.intent, seen).then(|| why.to_owned())
}

/// The tenant's volumes, if the placement service waits for them to choose their ways. `None` after a check that has found an obstacle.
pub(super) async fn volumes(
    interpreter: &impl Interpreter,
    tenant: &DesiredTenant,
    check: &MoveCheck,
) -> Result<Option<Vec<VolumeFacts>>, Failed> {
    let is_source = tenant.intent.copy.as_ref().is_some_and(|copy| copy.side == Side::Source);
    if is_source && tenant.intent.awaits_choice() && check.obstacles.is_empty() {
        interpreter.volume_facts(tenant).await.map(Some)
    } else {
        Ok(None)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::engine::tests::cluster::tenant;

    #[test]
    fn an_open_command_holds_back_the_stop_of_a_running_tenant() {
        let tenant = DesiredTenant { rendered: Ok(Arc::default()), ..tenant() };
        let seen = |stopped| TenantSeen { stopped, open_command: Some("it fails".to_owned()), ..TenantSeen::default() };
        assert_eq!([false, true].map(|stopped| source_obstacle(&tenant, &seen(stopped))), [Some("it fails".to_owned()), None]);
    }
}

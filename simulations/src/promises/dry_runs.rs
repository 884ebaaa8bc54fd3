//! A summary vouches only for what it has seen: the dry run of a roll-out skips a tenant for lack of room exactly if the real change would.

use roadstead_core::apply::apply;
use roadstead_core::model::rollout::{RolloutCommand, Skip};
use roadstead_core::model::{Batch, Command, Envelope, Outcome, Phase, Rejection, TenantSpec};
use roadstead_core::rules::resolve;
use roadstead_core::rules::rollout::select;

use crate::transition::Step;

/// When a roll-out begins, makes its dry run, and then changes the members in a copy of the same state.
pub(super) fn check(step: &Step<'_>) -> Result<(), String> {
    let Command::Rollout(RolloutCommand::Start(start)) = &step.envelope.command else { return Ok(()) };
    let Ok(dry_run) = select(&step.before, &start.class, &start.version, start.options.clone(), |_| None) else { return Ok(()) };
    let mut state = step.before.clone();
    for chosen in dry_run.members {
        let is_room_foreseen = match chosen.skip {
            None => true,
            Some(Skip::Refused(Rejection::Unplaceable { .. })) => false,
            Some(_) => continue,
        };
        let Some(tenant) = state.tenant_by_id(chosen.id) else { continue };
        let mut spec = Box::new(TenantSpec { version: start.version.clone(), ..tenant.spec.clone() });
        resolve(&state, &mut spec).map_err(|why| format!("the dry run accepts tenant {}, but {why}", tenant.spec.name))?;
        let command = Command::Rollout(RolloutCommand::Override { spec, expected: None });
        let commands = vec![Envelope { command, retry: None, ..step.envelope.clone() }];
        let (index, batch) = (state.revision().index + 1, Batch { level: state.level(), time: state.time(), commands });
        let outcomes = apply(&mut state, index, &batch).outcomes;
        let has_room = !matches!(outcomes[..], [Outcome::Rejected(Rejection::Unplaceable { .. })]);
        // The real roll-out waits for moves and for the purge of spares, which this copy cannot do.
        if matches!(tenant.phase, Phase::Moving(_)) || !has_room && state.spares().next().is_some() {
            return Ok(());
        }
        if has_room != is_room_foreseen {
            let (name, version) = (&tenant.spec.name, &start.version);
            return Err(format!("the dry run has {:?} for tenant {name} with {version}, but the change has {outcomes:?}", chosen.skip));
        }
    }
    Ok(())
}

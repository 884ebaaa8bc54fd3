//! Functions that act as the agents of a moving tenant.

use roadstead_core::model::join::Digest;
use roadstead_core::model::migration::{MoverState, Moving, ObservedMover, Round, Side, Stage};
use roadstead_core::model::{Ask, Millis, ObservedPhase, ObservedTenant, Phase};

use super::{Fleet, copy_report, report};

pub fn round(number: u32, is_final: bool, root: u8, duration: u64) -> Option<Round> {
    Some(Round { number, is_final, root: Digest([root; 32]), files: 1, bytes: 10, sent: 10, duration: Millis(duration) })
}

/// Sends the reports of both agents until a tenant's migration has reached `stage`, or goes no further. No time passes.
pub fn carry(fleet: &mut Fleet, tenant: &str, stage: Stage) {
    for _ in 0..10 {
        fleet.settle();
        let Phase::Moving(moving) = fleet.tenant(tenant).phase else { return };
        let (copied, seen) = match moving.stage {
            now if now == stage => return,
            Stage::Reserve => (Some(None), Some((Side::Target, ObservedPhase::Receiving))),
            Stage::PreCopy => (Some(round(1, false, 7, 500)), None),
            Stage::Quiesce => (None, Some((Side::Source, ObservedPhase::Stopped))),
            Stage::FinalCopy => (Some(round(2, true, 8, 20)), Some((Side::Source, ObservedPhase::HandedOver))),
            Stage::Activate => (None, Some((Side::Target, ObservedPhase::Running))),
            Stage::Cleanup => (None, Some((Side::Source, ObservedPhase::Absent))),
            Stage::Soak | Stage::RollBack => return,
        };
        for side in [Side::Source, Side::Target] {
            report_side(fleet, tenant, moving, side, copied, seen.filter(|(reporter, _)| *reporter == side).map(|(_, phase)| phase));
        }
    }
}

/// The agent of one side reports its mover if `copied` is given, and the tenant's phase if `phase` is given.
fn report_side(fleet: &mut Fleet, tenant: &str, moving: Moving, side: Side, copied: Option<Option<Round>>, phase: Option<ObservedPhase>) {
    let (id, binding) = (fleet.tenant(tenant).id, moving.binding(side));
    let cluster = fleet.state.cluster_by_id(binding.cluster).expect("declared").spec.name.to_string();
    if let Some(round) = copied {
        let state = MoverState { fingerprint: Some(Digest([1; 32])), address: format!("{cluster}:1"), round, ..MoverState::default() };
        fleet.must(copy_report(&cluster, None, vec![ObservedMover { id, epoch: binding.epoch, state }]));
    }
    if let Some(phase) = phase {
        fleet.must(Ask::Report(Box::new(report(&cluster, None, vec![ObservedTenant { id, epoch: binding.epoch, phase }]))));
    }
}

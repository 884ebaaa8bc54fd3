//! Carries out planned moves as real migrations. The functions play both agents. They panic if the core refuses a move.

use roadstead_core::model::ObservedPhase::{Absent, HandedOver, Receiving, Running, Stopped};
use roadstead_core::model::join::Digest;
use roadstead_core::model::migration::{MoveOptions, MoverState, ObservedMover, Round, Side, Stage};
use roadstead_core::model::{Ask, ClusterId, Desired, Millis, Name, ObservedTenant, Phase};
use roadstead_core::planner::{Move, Proposal};

use crate::common::*;

pub(super) fn name_of(fleet: &Fleet, cluster: ClusterId) -> Name {
    fleet.state.cluster_by_id(cluster).expect("declared").spec.name.clone()
}

/// Begins every move as early as the plan allows, so that most tenants count in two clusters. Then ends all migrations.
pub(super) fn all_at_once(fleet: &mut Fleet, plan: &Proposal) {
    for planned in &plan.moves {
        planned.after.iter().for_each(|earlier| finish(fleet, &plan.moves[*earlier as usize]));
        begin(fleet, planned);
    }
    plan.moves.iter().for_each(|planned| finish(fleet, planned));
    fleet.check();
}

pub(super) fn begin(fleet: &mut Fleet, planned: &Move) {
    let options = MoveOptions { soak: Millis(0), ..MoveOptions::default() };
    fleet.must(Ask::MoveTenant { name: planned.tenant.clone(), to: Some(name_of(fleet, planned.target)), options });
}

/// Sends the reports of both agents until the migration has ended.
pub(super) fn finish(fleet: &mut Fleet, planned: &Move) {
    for _ in 0..10 {
        fleet.settle();
        let tenant = fleet.tenant(planned.tenant.as_str());
        let Phase::Moving(moving) = tenant.phase else {
            return assert_eq!(tenant.phase.binding().map(|binding| binding.cluster), Some(planned.target));
        };
        let (round, side, phase): (Option<Round>, _, _) = match moving.stage {
            Stage::Reserve => (None, Side::Target, Receiving),
            Stage::PreCopy => (round(1, false, 7, 500), Side::Target, Receiving),
            Stage::Quiesce => (round(1, false, 7, 500), Side::Source, Stopped),
            Stage::FinalCopy => (round(2, true, 8, 20), Side::Source, HandedOver),
            Stage::Activate => (None, Side::Target, if tenant.spec.desired == Desired::Running { Running } else { Stopped }),
            Stage::Soak | Stage::Cleanup | Stage::RollBack => (None, Side::Source, Absent),
        };
        for side in [Side::Source, Side::Target].into_iter().filter(|_| !moving.stage.is_switched()) {
            let (binding, fingerprint) = (moving.binding(side), Some(Digest([1 + side as u8; 32])));
            let state = MoverState { fingerprint, address: "mover:1".to_owned(), round, ..MoverState::default() };
            let mover = ObservedMover { id: tenant.id, epoch: binding.epoch, state };
            fleet.must(copy_report(name_of(fleet, binding.cluster).as_str(), None, vec![mover]));
        }
        let binding = moving.binding(side);
        let seen = ObservedTenant { id: tenant.id, epoch: binding.epoch, phase };
        fleet.must(Ask::Report(Box::new(report(name_of(fleet, binding.cluster).as_str(), None, vec![seen]))));
    }
    panic!("the migration of {} does not end: {:?}", planned.tenant, fleet.tenant(planned.tenant.as_str()).phase);
}

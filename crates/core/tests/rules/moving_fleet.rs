//! A fleet in which tenant `a` moves, and functions that send the reports of its two agents.

use crate::common::*;
use roadstead_core::model::ObservedPhase::{HandedOver, Receiving, Running, Stopped};
use roadstead_core::model::intent::TenantIntent;
use roadstead_core::model::join::Digest;
use roadstead_core::model::migration::{
    AbortCause, Control, MoveCheck, MoveOptions, MoverState, MoverSupport, Moving, ObservedMover, Round, Side, Stage,
};
use roadstead_core::model::notice::NoticeKind;
use roadstead_core::model::{Ask, Epoch, EventKind, Millis, ObservedPhase, ObservedTenant, Phase, Report, Role};
use roadstead_core::rules::intent::for_cluster;

pub(super) const OPTIONS: MoveOptions = MoveOptions {
    max_stop: Some(Millis(1000)),
    deadline: None,
    hold: false,
    soak: Millis(60_000),
    window: None,
    accepts_loss: false,
    leave: Vec::new(),
};

/// Two clusters between which tenants can move.
pub(super) fn fleet_with_movers() -> Fleet {
    let mut fleet = Fleet::at_newest_level();
    for cluster in ["c0", "c1"] {
        fleet.must(copy_report(cluster, Some(MoverSupport::default()), Vec::new()));
    }
    fleet
}

/// Tenant `a` runs in `c0` and begins to move.
pub(super) fn moving_fleet(options: MoveOptions) -> Fleet {
    let mut fleet = fleet_with_movers();
    fleet.must(Ask::AdoptTenant { spec: Box::new(spec("a")), cluster: name("c0"), shard: None });
    fleet.observe("a", Running);
    fleet.must(Ask::MoveTenant { name: name("a"), to: None, options });
    fleet
}

pub(super) fn moving(fleet: &Fleet) -> Moving {
    match fleet.tenant("a").phase {
        Phase::Moving(moving) => moving,
        phase => panic!("{phase:?}"),
    }
}

pub(super) fn cluster_of(fleet: &Fleet, side: Side) -> String {
    let cluster = moving(fleet).binding(side).cluster;
    fleet.state.cluster_by_id(cluster).expect("declared").spec.name.to_string()
}

/// The agent of one side reports a phase in the epoch of its place.
pub(super) fn observe(fleet: &mut Fleet, side: Side, phase: ObservedPhase) {
    let seen = ObservedTenant { id: fleet.tenant("a").id, epoch: moving(fleet).binding(side).epoch, phase };
    fleet.must(Ask::Report(Box::new(report(&cluster_of(fleet, side), None, vec![seen]))));
}

/// The agent of one side reports its mover.
pub(super) fn report_mover(fleet: &mut Fleet, side: Side, round: Option<Round>) {
    let check = fleet.state.migration_of(fleet.tenant("a").id).expect("moves").mover(side).check.clone();
    report_checked_mover(fleet, side, round, check);
}

pub(super) fn report_checked_mover(fleet: &mut Fleet, side: Side, round: Option<Round>, check: MoveCheck) {
    let cluster = cluster_of(fleet, side);
    let fingerprint = Some(Digest([1 + side as u8; 32]));
    let state = MoverState { fingerprint, address: format!("{cluster}:1"), round, trouble: String::new(), check };
    let mover = ObservedMover { id: fleet.tenant("a").id, epoch: moving(fleet).binding(side).epoch, state };
    fleet.must(copy_report(&cluster, None, vec![mover]));
}

pub(super) fn intent(fleet: &Fleet, side: Side) -> TenantIntent {
    let intent = for_cluster(&fleet.state, moving(fleet).binding(side).cluster);
    intent.tenants.into_iter().next().expect("named in the intent")
}

pub(super) fn roles(fleet: &Fleet) -> (Role, Role) {
    (intent(fleet, Side::Source).role, intent(fleet, Side::Target).role)
}

/// Sends the reports of both agents until the migration has reached `stage`.
pub(super) fn advance_to(fleet: &mut Fleet, stage: Stage) {
    for _ in 0..20 {
        fleet.settle();
        let now = moving(fleet).stage;
        if now == stage {
            return;
        }
        match now {
            Stage::Reserve => {
                report_mover(fleet, Side::Source, None);
                report_mover(fleet, Side::Target, None);
                observe(fleet, Side::Target, Receiving);
            }
            Stage::PreCopy => {
                let check = fleet.state.migration_of(fleet.tenant("a").id).expect("moves").source.check.clone();
                report_checked_mover(fleet, Side::Source, round(1, false, 7, 500), MoveCheck { obstacles: Vec::new(), ..check });
                report_mover(fleet, Side::Target, round(1, false, 7, 500));
            }
            Stage::Quiesce => observe(fleet, Side::Source, Stopped),
            Stage::FinalCopy => {
                report_mover(fleet, Side::Source, round(2, true, 8, 20));
                report_mover(fleet, Side::Target, round(2, true, 8, 20));
                observe(fleet, Side::Source, HandedOver);
            }
            Stage::Activate => observe(fleet, Side::Target, Running),
            Stage::Soak => fleet.time = fleet.time.after(OPTIONS.soak),
            Stage::Cleanup | Stage::RollBack => return,
        }
    }
    panic!("{:?} is never reached", stage);
}

/// The source reports that a step of the stop has failed in this epoch, and then that the tenant has stopped.
pub(super) fn stop_with_failure(fleet: &mut Fleet, epoch: Epoch) {
    fleet.must(notice(&cluster_of(fleet, Side::Source), fleet.tenant("a").id, epoch, NoticeKind::QuiesceFailed, 1));
    observe(fleet, Side::Source, Stopped);
    fleet.settle();
}

/// Sends a cluster's complete report after a restore. `seen` is the epoch and phase of tenant `a`. With `None`, the report omits the tenant.
pub(super) fn report_after_restore(fleet: &mut Fleet, cluster: &str, seen: Option<(Epoch, ObservedPhase)>) {
    let id = fleet.tenant("a").id;
    let tenants = seen.map(|(epoch, phase)| ObservedTenant { id, epoch, phase }).into_iter().collect();
    fleet.must(Ask::Report(Box::new(Report { complete: Some(fleet.state.incarnation()), ..report(cluster, None, tenants) })));
}

/// A migration with [`OPTIONS`] in this stage.
pub(super) fn at_stage(stage: Stage) -> Fleet {
    let mut fleet = moving_fleet(OPTIONS);
    advance_to(&mut fleet, stage);
    fleet
}

/// An operator's request about the migration.
pub(super) fn control(control: Control) -> Ask {
    Ask::ControlMigration { name: name("a"), control }
}

/// Lets the leader act after this number of seconds. Returns the stage afterwards.
pub(super) fn stage_after(fleet: &mut Fleet, seconds: u64) -> Stage {
    fleet.time = fleet.time.after(Millis::from_secs(seconds));
    fleet.settle();
    moving(fleet).stage
}

/// Asserts that the source runs the tenant again, and returns the cause in the tenant's history.
pub(super) fn abort_cause(fleet: &Fleet) -> AbortCause {
    assert_eq!((moving(fleet).stage, roles(fleet)), (Stage::RollBack, (Role::Run, Role::Absent)));
    let mut events = fleet.state.events_of(fleet.tenant("a").id).0.into_iter();
    events.find_map(|event| if let EventKind::RolledBack { cause, .. } = event.kind { Some(cause) } else { None }).expect("an event")
}

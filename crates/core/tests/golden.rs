//! Logs that earlier builds wrote must always give the same state.
//!
//! `golden/level-N.log` was written under feature level N, by `crate::common::log_to_bytes`. `golden/digests.txt` has one line per log. With
//! `UPDATE_GOLDEN=1`, the test writes the newest log and the digests again. If the digest of an old log changes, replicas of two versions
//! would differ: find the cause.

mod backends;
mod setup;
mod capacity;
mod owners;
mod drains;
mod kept;
mod old_copies;
mod plans;
mod rollouts;
mod secrets;
mod shared_storage;
mod sleep;
mod stops;

use std::collections::BTreeSet;
use std::path::PathBuf;

use crate::common::*;
use roadstead_core::apply::apply;
use roadstead_core::model::approval::APPROVAL_LIFETIME;
use roadstead_core::model::backup::{BackupCommand, Consistency, News, Point, Verification};
use roadstead_core::model::capacity::CapacityAsk;
use roadstead_core::model::join::Digest;
use roadstead_core::model::migration::{Control, Findings, MoveOptions, MoverState, MoverSupport, ObservedMover, Outlook};
use roadstead_core::model::notice::NoticeKind;
use roadstead_core::model::orphans::OrphansReport;
use roadstead_core::model::{
    AdoptionControl, Ask, Batch, Command, Constraints, EgressPrice, Enforced, Epoch, FeatureLevel, Incarnation, MovePolicy, MovesAtOnce,
    ObservedPhase, ObservedTenant, Phase, Report, SUPPORTED_LEVEL, TenantSpec, Timestamp, TroubleKind,
};
use roadstead_core::state::State;

/// The number of commands that every level has.
const COMMANDS: usize = 21;

fn file(name: &str) -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("tests/golden").join(name)
}

fn number(command: &Command) -> usize {
    match command {
        Command::CreateTenant { .. } => 0,
        Command::BindTenant { .. } => 1,
        Command::UpdatePendingReason { .. } => 2,
        Command::UpdateTenant { .. } => 3,
        Command::ReleaseTenant { .. } => 4,
        Command::UndeleteTenant { .. } => 5,
        Command::AdoptTenant { .. } => 6,
        Command::PutCluster { .. } => 7,
        Command::CordonCluster { .. } => 8,
        Command::DeleteCluster { .. } => 9,
        Command::Report(_) => 10,
        Command::MarkSilent { .. } => 11,
        Command::PutPool { .. } => 12,
        Command::DeletePool { .. } => 13,
        Command::PutClass { .. } => 14,
        Command::DeleteClass { .. } => 15,
        Command::PutPolicy { .. } => 16,
        Command::Expire { .. } => 17,
        Command::RaiseLevel { .. } => 18,
        Command::Incarnate { .. } => 19,
        Command::WaiveFence { .. } => 20,
        Command::Observe(_) => 21,
        Command::PutToken { .. } => 22,
        Command::ExchangeToken(_) => 23,
        Command::AllowRemovals { .. } => 24,
        Command::ReportDetails(_) => 25,
        Command::ReportGrowth(_) => 26,
        Command::MoveTenant { .. } => 27,
        Command::StepMigration { .. } => 28,
        Command::ControlMigration { .. } => 29,
        Command::ReportCopies(_) => 30,
        Command::QueueMoves { .. } => 31,
        Command::PutWholePolicy { .. } => 32,
        Command::DrainCluster { .. } => 33,
        Command::LimitCopies { .. } => 34,
        Command::ReportProgress(_) => 35,
        Command::PutPricedPool { .. } => 36,
        Command::ReportEntry(_) => 37,
        Command::ReportNotices(_) => 38,
        Command::ReportVolumes(_) => 39,
        Command::Secret(_) => 40,
        Command::Rollout(_) => 41,
        Command::Storage(_) => 42,
        Command::Capacity(_) => 43,
        Command::Plan(_) => 44,
        Command::ReportFindings(_) => 45,
        Command::Drain(_) => 46,
        Command::Group(_) => 47,
        Command::ReportOrphans(_) => 48,
        Command::ControlAdoption(..) => 49,
        Command::Backup(_) => 50,
        Command::Sleep(_) => 51,
        Command::Spare(_) => 52,
        Command::Token(_) => 53,
        Command::Refuse(_) => 54,
        Command::Setup(_) => 55,
    }
}

/// The log of a small fleet, in which every command of the level occurs.
fn write_log(level: FeatureLevel) -> Vec<(u64, Batch)> {
    let mut fleet = Fleet::with_clusters(2, 2, 1000);
    fleet.command(Command::RaiseLevel { level });
    for tenant in 0..6u32 {
        let mut wanted = spec(&format!("t{tenant}"));
        if tenant == 0 {
            wanted.constraints = Constraints { regions: vec!["eu-1".to_owned()], ..Constraints::default() }.into();
        }
        let mut request = fleet.request(place(wanted));
        request.retry = Some(retry(tenant.into(), fleet.time));
        fleet.batch(vec![request.clone()]);
        fleet.batch(vec![request]);
    }
    fleet.command(Command::UpdatePendingReason { id: fleet.tenant("t5").id, reason: vec![1, 2, 3] });
    fleet.observe("t0", ObservedPhase::Running);
    let moved = roadstead_core::model::ClusterSpec { region: "us-1".to_owned(), ..cluster("c0", 2) };
    fleet.must(Ask::PutCluster { spec: Box::new(moved), expected: None });
    let protected = TenantSpec { deletion_protection: true, constraints: fleet.tenant("t1").spec.constraints, ..spec("t1") };
    fleet.must(Ask::UpdateTenant { spec: Box::new(protected), expected: None });
    fleet.release("t0");
    fleet.observe("t0", ObservedPhase::Stopped);
    fleet.settle();
    fleet.must(Ask::AdoptTenant { spec: Box::new(spec("adopted")), cluster: name("c1"), shard: None });
    fleet.release("t2");
    fleet.must(Ask::UndeleteTenant { name: name("t2") });
    fleet.must(Ask::CordonCluster { name: name("c1"), cordoned: true });
    fleet.command(Command::MarkSilent { cluster: fleet.state.cluster("c1").expect("declared").id });
    fleet.time = Timestamp(fleet.time.0 + 5000);
    fleet.command(Command::Expire { limit: 10 });
    fleet.must(Ask::PutPool { spec: pool("burst"), expected: None });
    fleet.must(Ask::DeletePool { name: name("burst") });
    fleet.must(Ask::PutClass { class: Box::new(class("2", 10)) });
    fleet.must(Ask::DeleteClass { name: name("shop"), version: "2".to_owned() });
    let mut policy = fleet.state.policy().spec.clone();
    policy.quotas.insert(owner("acme"), roadstead_core::model::Quota { tenants: Some(9), ..Default::default() });
    fleet.must(Ask::PutPolicy { spec: Box::new(policy), expected: None });
    if level >= FeatureLevel(4) {
        observe_and_purge(&mut fleet);
    }
    if level >= FeatureLevel(5) {
        let (one, other) = (Digest([1; 32]), Digest([2; 32]));
        fleet.must(put_token("c0", one, "uid-c0"));
        fleet.must(put_token("c1", one, ""));
        fleet.must(put_token("c1", other, ""));
        fleet.must(exchange_token("c1", other, "uid-c1", 7));
    }
    if level >= FeatureLevel(6) {
        approve_removals(&mut fleet);
    }
    if level >= FeatureLevel(7) {
        fleet.must(report_details("c0", Enforced::Yes, Enforced::No));
        fleet.must(report_details("c1", Enforced::Unknown, Enforced::Unknown));
        fleet.must(report_details("c0", Enforced::Yes, Enforced::Yes));
    }
    if level >= FeatureLevel(8) {
        fleet.must(report_growth("c0", 3));
        fleet.must(report_growth("c1", 1));
        fleet.must(report_growth("c0", 0));
    }
    if level >= FeatureLevel(9) {
        move_tenant(&mut fleet);
    }
    if level >= FeatureLevel(10) {
        // A move begins at once only while the queue is empty.
        fleet.must(Ask::ControlMigration { name: name("waits"), control: Control::Abort });
        rollouts::roll_out(&mut fleet);
        secrets::give_secrets(&mut fleet);
        plans::carry_out_plans(&mut fleet);
        capacity::rent_clusters(&mut fleet);
        shared_storage::hand_over(&mut fleet);
    }
    if level >= FeatureLevel(12) {
        old_copies::move_on(&mut fleet);
        if level >= FeatureLevel::BOUNDED_STOPS {
            stops::bound_stops(&mut fleet);
        }
        drains::drain_and_move_together(&mut fleet);
    }
    if level >= FeatureLevel::ADOPTION {
        for (tenant, control) in [("confined", AdoptionControl::Confine(true)), ("given-back", AdoptionControl::GiveBack)] {
            fleet.must(Ask::AdoptTenant { spec: Box::new(adopted(tenant)), cluster: name("c0"), shard: None });
            fleet.must(Ask::ControlAdoption(name(tenant), control));
        }
    }
    if level >= FeatureLevel::BACKUPS {
        back_up_and_restore(&mut fleet);
    }
    if level >= FeatureLevel::RECOVERY {
        verify_clone_and_erase(&mut fleet);
    }
    if level >= FeatureLevel::KEPT_BACKUPS {
        kept::keep_and_return(&mut fleet);
        kept::purge_a_tenant_with_an_orphan(&mut fleet);
    }
    if level >= FeatureLevel::DATED_WAKES {
        sleep::wake_with_a_backup(&mut fleet);
    }
    fleet.command(Command::Incarnate { incarnation: Incarnation(1) });
    if level >= FeatureLevel(11) {
        report_after_restore(&mut fleet);
    }
    fleet.must(Ask::WaiveFence { cluster: None });
    fleet.must(Ask::DeleteCluster { name: name("c1"), forget: true });
    if level >= FeatureLevel::OWNERS {
        owners::compete_for_a_hostname(&mut fleet);
    }
    if level >= FeatureLevel::SLEEP {
        sleep::sleep_and_take_spares(&mut fleet);
    }
    if level >= FeatureLevel::BACKENDS {
        backends::serve_a_backend(&mut fleet);
    }
    if level >= FeatureLevel::SETUP {
        setup::set_up_clusters(&mut fleet);
    }
    fleet.check();
    fleet.log
}

/// Requires level 20.
fn verify_clone_and_erase(fleet: &mut Fleet) {
    fleet.must(backups::ask(BackupCommand::Verify(name("saved"))));
    let point = Point { consistency: Consistency::Snapshot, ..backups::point(fleet.state.revision(), fleet.time) };
    let verified = Verification { request: point.revision, time: fleet.time, backup: point.time, error: String::new() };
    for news in [News::Made("saved".to_owned(), point.clone()), News::Verified(verified)] {
        fleet.must(backups::news(fleet, "saved", news));
    }
    fleet.must(backups::clone_of("saved", "twin", &point));
    fleet.must(backups::ask(BackupCommand::ForceRestore(name("saved"), point)));
    backups::add_tenant(fleet, "erased", "saving");
    backups::erase(fleet, "erased", Ok(()));
}

/// Adds a backup, an aborted restore and a complete one. Requires level 19.
fn back_up_and_restore(fleet: &mut Fleet) {
    fleet.add_cluster(cluster("saving", 5), 1000);
    let restore = BackupCommand::Restore(name("saved"), backups::add_tenant(fleet, "saved", "saving"));
    for command in [BackupCommand::Request(name("saved")), restore.clone(), BackupCommand::AbortRestore(name("saved")), restore] {
        fleet.must(backups::ask(command));
    }
    for error in [None, None, Some("the store is down"), None] {
        fleet.report_facts("saved", &[("data", 1)], None);
        backups::end_stage(fleet, "saved", error);
    }
}

/// Adds two clusters that claim the same tenant, a cluster that is declared again, and the list of rented clusters. Requires level 11.
fn report_after_restore(fleet: &mut Fleet) {
    fleet.add_cluster(cluster("again", 5), 1000);
    let (id, incarnation) = (fleet.tenant("t1").id, Incarnation(1));
    for (cluster, index, phase) in [("c0", 100_001, ObservedPhase::Stopped), ("again", 100_000, ObservedPhase::Running)] {
        let seen = ObservedTenant { id, epoch: Epoch { incarnation: Incarnation(0), index }, phase };
        fleet.must(Ask::Report(Box::new(Report { complete: Some(incarnation), ..report(cluster, None, vec![seen]) })));
    }
    assert!(fleet.state.awaits_rented_clusters());
    fleet.must(Ask::Capacity(CapacityAsk::ConfirmOrders { incarnation }));
}

/// Adds observations of agents, and the purge of a retained tenant. Requires level 4.
fn observe_and_purge(fleet: &mut Fleet) {
    fleet.report_facts("t2", &[("data", 7)], Some((TroubleKind::Waits, "a pod is not ready")));
    fleet.report_facts("t2", &[("data", 8), ("logs", 9)], None);
    fleet.release("t2");
    fleet.observe("t2", ObservedPhase::Stopped);
    fleet.time = Timestamp(fleet.time.0 + 5000);
    fleet.command(Command::Expire { limit: 10 });
    assert!(matches!(fleet.tenant("t2").phase, Phase::Purging { .. }));
    fleet.release("adopted");
    fleet.observe("adopted", ObservedPhase::Stopped);
    fleet.must(Ask::ReleaseTenant { name: name("adopted"), purge: true, expected: None });
    fleet.observe("adopted", ObservedPhase::Absent);
    assert!(fleet.state.tenant("adopted").is_none());
}

/// Adds removals that an operator approves. Requires level 6.
fn approve_removals(fleet: &mut Fleet) {
    let removed = ["t3", "t4"];
    for tenant in removed {
        fleet.must(Ask::ReleaseTenant { name: name(tenant), purge: true, expected: None });
        fleet.report_facts(tenant, &[], Some((TroubleKind::HeldBack, "too many at once")));
        let cluster = fleet.tenant(tenant).phase.binding().expect("bound").cluster;
        let cluster = fleet.state.cluster_by_id(cluster).expect("declared").spec.name.clone();
        fleet.must(Ask::AllowRemovals { cluster, count: 1 });
    }
    fleet.observe("t3", ObservedPhase::Absent);
    fleet.time = fleet.time.after(APPROVAL_LIFETIME);
    fleet.settle();
    assert!(fleet.state.clusters().all(|cluster| fleet.state.approved_removals(cluster.id).count() == 0));
}

/// Adds a migration that an operator aborts, a second move that waits in the queue, and a drain. Requires level 9.
fn move_tenant(fleet: &mut Fleet) {
    fleet.limit_moves(MovesAtOnce { fleet: 1, ..MovePolicy::DEFAULT.at_once });
    fleet.must(Ask::CordonCluster { name: name("c1"), cordoned: false });
    for cluster in ["c0", "c1"] {
        fleet.add_cluster(crate::common::cluster(cluster, 20), 10_000);
        fleet.must(copy_report(cluster, Some(MoverSupport::default()), Vec::new()));
    }
    fleet.must(Ask::AdoptTenant { spec: Box::new(spec("mover")), cluster: name("c0"), shard: None });
    fleet.must(Ask::MoveTenant { name: name("mover"), to: Some(name("c1")), options: MoveOptions::default() });
    let Phase::Moving(moving) = fleet.tenant("mover").phase else { panic!("it does not move") };
    let id = fleet.tenant("mover").id;
    for (cluster, epoch) in [("c0", moving.source.epoch), ("c1", moving.target.epoch)] {
        let state = MoverState { fingerprint: Some(Digest([3; 32])), address: format!("{cluster}:1"), ..MoverState::default() };
        fleet.must(copy_report(cluster, None, vec![ObservedMover { id, epoch, state }]));
    }
    let seen = ObservedTenant { id, epoch: moving.target.epoch, phase: ObservedPhase::Receiving };
    fleet.must(Ask::Report(Box::new(report("c1", None, vec![seen]))));
    fleet.settle();
    fleet.must(Ask::PutPricedPool { spec: pool("home"), egress: EgressPrice(90_000), expected: None });
    fleet.must(report_entry("c0", "192.0.2.1"));
    fleet.must(report_volumes("c0", &[10, 20], &[id]));
    fleet.must(copy_progress("c0", id, moving.source.epoch, 7));
    if fleet.state.level() >= FeatureLevel::MOVER_FINDINGS {
        let findings = Findings { trouble: Some(("full".to_owned(), Outlook::NeedsOperator)), differences: vec!["times".to_owned()] };
        fleet.must(findings_report("c1", id, moving.target.epoch, findings));
        let report =
            OrphansReport::V1 { cluster: name("c1"), uid: "uid-c1".to_owned(), namespaces: vec!["lost-00000000000003e7".to_owned()] };
        fleet.command(Command::ReportOrphans(Box::new(report)));
    }
    fleet.must(Ask::AdoptTenant { spec: Box::new(spec("waits")), cluster: name("c0"), shard: None });
    fleet.must(notice("c0", id, moving.source.epoch, NoticeKind::Repaired, 1));
    fleet.must(short_volume("c0", &fleet.tenant("waits"), Some(5)));
    fleet.must(Ask::MoveTenant { name: name("waits"), to: Some(name("c1")), options: MoveOptions::default() });
    fleet.must(Ask::DrainCluster { name: name("c0"), stop: false });
    fleet.must(Ask::DrainCluster { name: name("c0"), stop: true });
    fleet.must(Ask::ControlMigration { name: name("mover"), control: Control::Abort });
}

#[test]
fn golden_logs_give_the_same_digest_also_after_a_snapshot_at_every_point() {
    let update = std::env::var_os("UPDATE_GOLDEN").is_some();
    let mut digests = String::new();
    for level in 1..=SUPPORTED_LEVEL.0 {
        let path = file(&format!("level-{level}.log"));
        // A newer leader may decide differently, so the log of an earlier level is never written again.
        if update && level == SUPPORTED_LEVEL.0 {
            std::fs::create_dir_all(file("")).expect("a folder");
            std::fs::write(&path, log_to_bytes(&write_log(FeatureLevel(level)))).expect("written");
        }
        let log = log_from_bytes(&std::fs::read(&path).expect("a golden log"));
        let commands: BTreeSet<usize> =
            log.iter().flat_map(|(_, batch)| &batch.commands).map(|envelope| number(&envelope.command)).collect();
        let since = [(4, 1), (5, 2), (6, 1), (7, 1), (8, 1), (9, 13), (10, 5), (12, 4), (17, 1), (19, 1), (24, 2), (26, 2), (27, 1)]
            .into_iter()
            .filter(|(since, _)| level >= *since);
        let known = COMMANDS + since.map(|(_, commands)| commands).sum::<usize>();
        assert_eq!(commands.len(), known, "level {level}: every command occurs");
        let (mut straight, mut copied) = (State::default(), State::default());
        for (index, batch) in &log {
            let (a, b) = (apply(&mut straight, *index, batch), apply(&mut copied, *index, batch));
            assert_eq!(a.outcomes, b.outcomes);
            assert!(a.alarms.is_empty(), "{:?}", a.alarms);
            copied = copy_of(&copied);
            assert_eq!(straight.digest(), copied.digest(), "level {level}, entry {index}");
        }
        assert!(copied.check_invariants().is_empty());
        digests.push_str(&format!("level-{level}.log {:016x}\n", straight.digest()));
    }
    if update {
        std::fs::write(file("digests.txt"), &digests).expect("written");
    }
    let expected = std::fs::read_to_string(file("digests.txt")).expect("golden digests");
    assert_eq!(digests, expected);
}

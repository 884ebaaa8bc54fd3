//! Reports and orders about sleep, and sleepers that move.

use super::plan_fleet::{act, fleet_with, home_of, id_of, plan_of, set_rebalancer};
use super::restore_fleet::wanted_in;
use crate::common::sleep::*;
use crate::common::*;
use roadstead_core::model::backup::BackupCommand;
use roadstead_core::model::migration::{MoveOptions, SoakEnd, Stage};
use roadstead_core::model::plan::{PlanCommand, PlanRequest, RebalancerMode};
use roadstead_core::model::sleep::{Activity, Order, SleepCommand};
use roadstead_core::model::{Ask, Command, Desired, EventKind, FeatureLevel, Millis, MovesAtOnce, ObservedPhase, Revision, TenantSpec};
use roadstead_core::rules::migration::predicted_restart;

/// Tenant `a` sleeps in `c0`.
fn fleet_with_sleeper() -> Fleet {
    let mut fleet = fleet_with(&[("a", "c0")]);
    fleet.report_sleep("a", Activity::Asleep);
    fleet
}

fn is_asleep(fleet: &Fleet) -> bool {
    fleet.state.is_asleep(fleet.tenant("a").id)
}

fn move_to_c1(fleet: &mut Fleet, stage: Stage) {
    fleet.must(Ask::MoveTenant { name: name("a"), to: Some(name("c1")), options: MoveOptions::default() });
    carry(fleet, "a", stage);
}

#[test]
fn sleeping_and_waking_change_no_revision_and_displace_no_event() {
    let mut fleet = fleet_with(&[("a", "c0")]);
    let (before, generation) = (fleet.tenant("a"), fleet.state.generation(id_of(&fleet, "c0")));
    let mut expected: Vec<_> = fleet.state.events_of(before.id).0.into_iter().map(|event| event.kind).collect();
    for activity in [Activity::Asleep, Activity::Awake].repeat(40) {
        fleet.report_sleep("a", activity);
    }
    expected.extend([EventKind::FellAsleep, EventKind::Woke]);
    assert_eq!(fleet.state.events_of(before.id).0.into_iter().map(|event| event.kind).collect::<Vec<_>>(), expected);
    assert_eq!((fleet.tenant("a"), fleet.state.generation(id_of(&fleet, "c0"))), (before, generation));
}

#[test]
fn a_report_without_news_or_from_another_cluster_or_epoch_writes_no_entry() {
    let mut fleet = fleet_with_sleeper();
    let Ask::Sleep(SleepCommand::Report { cluster, uid, tenants }) = fleet.sleep_report("a", Activity::Awake, Revision::default()) else {
        panic!("no report")
    };
    let (entries, mut outdated) = (fleet.log.len(), tenants.clone());
    outdated[0].epoch.index -= 1;
    fleet.report_sleep("a", Activity::Asleep);
    fleet.must(Ask::Sleep(SleepCommand::Report { cluster, uid, tenants: outdated }));
    fleet.must(Ask::Sleep(SleepCommand::Report { cluster: name("c1"), uid: "uid-c1".to_owned(), tenants }));
    assert_eq!((fleet.log.len(), is_asleep(&fleet)), (entries, true));
}

#[test]
fn an_order_stays_in_the_intent_until_a_report_answers_it() {
    let mut fleet = fleet_with_sleeper();
    let earlier = fleet.state.revision();
    fleet.must(order("a", Order::Wake));
    let given = fleet.state.revision();
    assert_eq!(fleet.state.generation(id_of(&fleet, "c0")), given);
    fleet.must(fleet.sleep_report("a", Activity::Awake, earlier));
    assert_eq!(wanted_in(&fleet, "c0").expect("an intent").sleep.order, Some((given, Order::Wake)));
    fleet.must(fleet.sleep_report("a", Activity::Awake, given));
    assert_eq!(wanted_in(&fleet, "c0").expect("an intent").sleep.order, None);
}

#[test]
fn a_tenant_that_cannot_sleep_refuses_the_order_and_names_the_setting() {
    let mut fleet = fleet_with_sleeper();
    fleet.report_sleep("a", Activity::CannotSleep);
    assert!(fleet.refused(order("a", Order::Sleep)).to_string().contains("set `sleep: {after: 15m}`"));
}

#[test]
fn a_sleeper_moves_without_waking_and_teaches_no_prediction() {
    let mut fleet = fleet_with_sleeper();
    assert_eq!(predicted_restart(&fleet.state, &fleet.tenant("a")), Some(Millis(0)));
    move_to_c1(&mut fleet, Stage::Soak);
    let wanted = wanted_in(&fleet, "c1").expect("an intent").sleep;
    assert_eq!((home_of(&fleet, "a").as_str(), wanted.is_asleep, wanted.order), ("c1", true, None));
    assert!(!fleet.state.events_of(fleet.tenant("a").id).0.iter().any(|event| matches!(event.kind, EventKind::StopMeasured { .. })));
    assert_eq!(fleet.state.sleepers_of_pool(&name("home")).asleep.tenants, 1);
    fleet.check();
}

#[test]
fn the_source_cannot_report_a_wake_once_the_move_has_stopped_the_tenant() {
    let mut fleet = fleet_with_sleeper();
    move_to_c1(&mut fleet, Stage::Quiesce);
    fleet.report_sleep("a", Activity::Awake);
    assert!(is_asleep(&fleet));
}

#[test]
fn a_drain_moves_sleepers_first() {
    let mut fleet = fleet_with(&[("a", "c0"), ("b", "c0"), ("c", "c0")]);
    fleet.report_sleep("c", Activity::Asleep);
    fleet.limit_moves(MovesAtOnce { fleet: 1, ..UNLIMITED_MOVES });
    fleet.must(Ask::DrainCluster { name: name("c0"), stop: false });
    act(&mut fleet);
    assert_eq!(fleet.moving(), ["c"]);
}

#[test]
fn hibernation_undeletion_and_the_loss_of_the_cluster_end_the_sleep() {
    let hibernate = Ask::UpdateTenant { spec: Box::new(TenantSpec { desired: Desired::Hibernated, ..spec("a") }), expected: None };
    let delete = Ask::ReleaseTenant { name: name("a"), purge: false, expected: None };
    let forget = Ask::DeleteCluster { name: name("c0"), forget: true };
    for asks in [vec![hibernate], vec![delete, Ask::UndeleteTenant { name: name("a") }], vec![forget]] {
        let mut fleet = fleet_with_sleeper();
        asks.into_iter().for_each(|ask| _ = fleet.must(ask));
        assert!(!is_asleep(&fleet));
        fleet.check();
    }
}

#[test]
fn a_tenant_starts_after_its_restore() {
    let mut fleet = fleet_with(&[]);
    let point = backups::add_tenant(&mut fleet, "a", "c0");
    fleet.observe("a", ObservedPhase::Running);
    fleet.report_sleep("a", Activity::Asleep);
    fleet.must(backups::ask(BackupCommand::Restore(name("a"), point)));
    fleet.report_sleep("a", Activity::Asleep);
    assert!(!is_asleep(&fleet));
    fleet.check();
}

#[test]
fn below_the_level_reports_are_dropped_and_settings_are_refused() {
    let mut fleet = Fleet::with_clusters(1, 10, 1000);
    fleet.command(Command::RaiseLevel { level: FeatureLevel(FeatureLevel::SLEEP.0 - 1) });
    fleet.place("a");
    let entries = fleet.log.len();
    fleet.report_sleep("a", Activity::Asleep);
    let sleeper = place(TenantSpec { sleep_after: Some(Millis(1000)), ..spec("b") });
    for ask in [sleeper, order("a", Order::Wake), put_share(20), put_spares("2", 1, Default::default())] {
        assert!(fleet.refused(ask).to_string().contains("needs newer replicas"));
    }
    assert_eq!(fleet.log.len(), entries);
}

#[test]
fn one_sleeper_that_has_run_in_a_target_proves_it_for_its_class() {
    let mut fleet = fleet_with(&[("a", "c0"), ("b", "c0"), ("c", "c0")]);
    ["a", "b", "c"].into_iter().for_each(|tenant| fleet.report_sleep(tenant, Activity::Asleep));
    set_rebalancer(&mut fleet, RebalancerMode::Apply);
    let plan = Box::new(plan_of(&fleet, "p", &[("a", "c1"), ("b", "c1"), ("c", "c1")]));
    fleet.command(Command::Plan(PlanCommand::Requested(PlanRequest::Store { plan, apply: true })));
    act(&mut fleet);
    ["a", "b"].into_iter().for_each(|tenant| carry(&mut fleet, tenant, Stage::Soak));
    let soak_end = |fleet: &Fleet, tenant| fleet.state.migration_of(fleet.tenant(tenant).id).expect("a migration").soak_end;
    fleet.report_sleep("a", Activity::Awake);
    assert_eq!(soak_end(&fleet, "b"), SoakEnd::AfterStart, "a wake is no start yet");
    fleet.report_sleep("a", Activity::Asleep);
    carry(&mut fleet, "c", Stage::Soak);
    assert_eq!(["a", "b", "c"].map(|tenant| soak_end(&fleet, tenant)), [SoakEnd::OnTime; 3]);
}

#[test]
fn only_the_field_sleep_of_a_template_says_whether_its_tenants_may_sleep() {
    let mut fleet = fleet_with(&[]);
    let cases = [
        (r#"{"local":{"sleep":{"after":"1s"}},"manifests":"\"sleep\": {\"after\\"}"#, Some(false)),
        (r#"{ "a": ["}", "sleep"], "sleep" : { "ignore": [{"path": "/"}], "after" : "15m" } }"#, Some(true)),
        (r#"{"sleep":{"after":"never"}}"#, Some(false)),
        (r#"{"sleep":null,"other":{"after":"1s"}}"#, Some(false)),
        ("", None),
    ];
    for (number, (template, expected)) in cases.into_iter().enumerate() {
        let mut class = Box::new(class(&format!("v{number}"), 100));
        template.clone_into(&mut class.template);
        fleet.must(Ask::PutClass { class });
        assert_eq!(fleet.state.class_sleep(&name("shop"), &format!("v{number}")).is_allowed, expected, "{template}");
    }
}

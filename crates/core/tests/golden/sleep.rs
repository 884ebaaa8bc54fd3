//! Adds sleepers, a share, spares and their rejections to a log. Requires level 24.

use roadstead_core::model::backup::{Consistency, News, Point};
use roadstead_core::model::rollout::{BasisPoints, Cohort, ReadyReport, ReadyTenant, RolloutOptions, RolloutState};
use roadstead_core::model::sleep::{Activity, Order, SleepCommand};
use roadstead_core::model::spare::{MAX_SPARES, Per, Spares, spare_owner};
use roadstead_core::model::{
    Ask, ClassVersion, ClusterSpec, Command, Envelope, Incarnation, Millis, ObservedPhase, Outcome, PoolSpec, RolloutAsk, TenantSpec,
};
use roadstead_core::rules::rollout::select;

use crate::common::sleep::*;
use crate::common::*;

fn app(version: &str, count: u32) -> Box<ClassVersion> {
    Box::new(ClassVersion { name: name("app"), spares: Some(Spares { count, per: Per::Pool }), ..class(version, 100) })
}

fn tenant_of_app(tenant: &str) -> TenantSpec {
    TenantSpec { class: name("app"), owner: owner("sleepy"), sleep_after: Some(Millis(900_000)), ..spec(tenant) }
}

pub(super) fn sleep_and_take_spares(fleet: &mut Fleet) {
    fleet.must(Ask::PutPool { spec: PoolSpec { sleep_share: 20, ..pool("dense") }, expected: None });
    fleet.add_cluster(ClusterSpec { pool: name("dense"), ..cluster("dense", 40) }, 4000);
    fleet.must(Ask::PutClass { class: app("1", 3) });
    for _ in 0..2 {
        fleet.act_later();
        fleet.tend_spares();
    }
    for tenant in ["canary", "sleeper"] {
        let constraints = roadstead_core::model::Constraints { pool: Some(name("dense")), ..Default::default() }.into();
        fleet.must(place(TenantSpec { constraints, ..tenant_of_app(tenant) }));
        assert!(fleet.tenant(tenant).spec.spare.is_some());
        fleet.observe(tenant, ObservedPhase::Running);
        fleet.report_sleep(tenant, Activity::Awake);
        fleet.must(order(tenant, Order::Sleep));
        fleet.report_sleep(tenant, Activity::Asleep);
    }
    reject(fleet);
    roll_out(fleet);
    fleet.must(Ask::PutClass { class: app("3", 1) });
    fleet.act_later();
    fleet.must(Ask::DeleteClass { name: name("app"), version: "3".to_owned() });
    (0..2).for_each(|_| fleet.tend_spares());
    assert!(!fleet.spares().is_empty() && fleet.state.class("app", "3").is_none());
    fleet.command(Command::Incarnate { incarnation: Incarnation(2) });
}

/// Requires level 28.
pub(super) fn wake_with_a_backup(fleet: &mut Fleet) {
    fleet.add_cluster(cluster("dozing", 1), 1000);
    backups::add_tenant(fleet, "dozer", "dozing");
    fleet.observe("dozer", ObservedPhase::Running);
    fleet.report_sleep("dozer", Activity::Asleep);
    let point = Point { consistency: Consistency::Stopped, ..backups::point(fleet.state.revision(), fleet.time) };
    fleet.must(backups::news(fleet, "dozer", News::Made("dozer".to_owned(), point.clone())));
    fleet.time = fleet.time.after(Millis::from_secs(60));
    fleet.report_sleep("dozer", Activity::Awake);
    assert!(backups::record_of(fleet, "dozer").since > point.time);
}

fn roll_out(fleet: &mut Fleet) {
    fleet.must(Ask::PutClass { class: app("2", 1) });
    let options = RolloutOptions { cohorts: vec![Cohort::Share(BasisPoints::ALL)], ..RolloutOptions::default() };
    let start = select(&fleet.state, &name("app"), "2", options, |_| None).expect("a selection");
    fleet.must(Ask::Rollout(RolloutAsk::Start(Box::new(start))));
    fleet.act_later();
    fleet.report_sleep("canary", Activity::Awake);
    fleet.act_later();
    fleet.report_sleep("canary", Activity::Awake);
    let canary = fleet.tenant("canary");
    let tenants = vec![ReadyTenant { id: canary.id, epoch: canary.phase.binding().expect("placed").epoch, version: "2".to_owned() }];
    fleet.must(Ask::Rollout(RolloutAsk::Ready(Box::new(ReadyReport { cluster: name("dense"), uid: "uid-dense".to_owned(), tenants }))));
    fleet.act_later();
    assert_eq!(fleet.state.rollout_of("app").map(|rollout| rollout.state), Some(RolloutState::Done));
}

/// The commands have request ids, so the texts of their rejections are part of the digest.
fn reject(fleet: &mut Fleet) {
    let spare = fleet.spares().remove(0).spec;
    let commands = [
        Command::Sleep(SleepCommand::Order { name: spare.name.clone(), order: Order::Sleep }),
        Command::Sleep(SleepCommand::Order { name: name("first-host"), order: Order::Sleep }),
        Command::UpdateTenant { spec: Box::new(TenantSpec { priority: 1, ..spare }), expected: None },
        Command::CreateTenant { spec: Box::new(TenantSpec { owner: spare_owner(), ..tenant_of_app("thief") }), placement: Err(Vec::new()) },
        Command::PutClass { class: app("many", MAX_SPARES + 1) },
        Command::PutClass { class: Box::new(ClassVersion { template: "tenant--name".to_owned(), ..*app("named", 1) }) },
        Command::PutPool { spec: PoolSpec { sleep_share: 0, ..pool("dense") }, expected: None },
    ];
    for (number, command) in (1000..).zip(commands) {
        let envelope = Envelope { principal: fleet.principal(), retry: Some(retry(number, fleet.time)), command };
        assert!(matches!(fleet.entry(vec![envelope], false).outcomes[..], [Outcome::Rejected(_)]));
    }
}

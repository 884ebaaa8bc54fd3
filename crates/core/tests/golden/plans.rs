//! The part of the golden log about plans. Requires level 10.

use roadstead_core::decide::planning::{Order, make};
use roadstead_core::model::maintenance::{ClockLag, EVERY_DAY, WeeklyTime, WindowSpec};
use roadstead_core::model::migration::MoverSupport;
use roadstead_core::model::plan::{PlanCommand, PlanControl, PlanPolicy, PlanRequest, Purpose, RunState};
use roadstead_core::model::{Ask, Command, Millis, TenantSpec, Timestamp, Window};

use crate::common::*;

/// Adds a policy, a window, a drain with a skipped and an aborted move, an upgrade in place, and a failover.
pub(crate) fn carry_out_plans(fleet: &mut Fleet) {
    let (spec_of_policy, plans) = (Box::new(fleet.state.policy().spec.clone()), PlanPolicy { moves_per_owner: 5, ..PlanPolicy::DEFAULT });
    fleet.must(Ask::Plan(PlanRequest::PutPolicy { spec: spec_of_policy, moves: None, plans: Box::new(plans), expected: None }));
    fleet.limit_moves(UNLIMITED_MOVES);
    let hours = Window { from: 0, until: 0, zone: "UTC".to_owned(), offsets: vec![(Timestamp(0), 0)] };
    let times = vec![WeeklyTime { text: "00:00-00:00 UTC".to_owned(), days: EVERY_DAY, hours }];
    for window in ["always", "removed"] {
        let (clusters, classes, tenants) = ([name("old")].into(), [name("shop")].into(), [name("planned")].into());
        let spec = Box::new(WindowSpec { name: name(window), times: times.clone(), clusters, classes, tenants });
        fleet.must(Ask::Plan(PlanRequest::PutWindow { spec, expected: None }));
    }
    fleet.must(Ask::Plan(PlanRequest::DeleteWindow { name: name("removed") }));
    fleet.must(Ask::Plan(PlanRequest::RecordLag(ClockLag(1000))));
    for added in ["old", "new"] {
        fleet.add_cluster(cluster(added, 20), 10_000);
        fleet.must(copy_report(added, Some(MoverSupport::default()), Vec::new()));
    }
    for tenant in ["planned", "skipped"] {
        let spec = TenantSpec { owner: owner("planners"), ..spec(tenant) };
        fleet.must(Ask::AdoptTenant { spec: Box::new(spec), cluster: name("old"), shard: None });
    }

    let drain = store(fleet, Purpose::Drain { cluster: name("old") });
    fleet.release("skipped");
    for control in [PlanControl::Apply, PlanControl::Pause, PlanControl::Resume, PlanControl::Abort] {
        run(fleet, &drain, control);
    }
    let upgrade = store(fleet, Purpose::Upgrade { cluster: name("old"), version: "v1.35".to_owned(), in_place: true });
    run(fleet, &upgrade, PlanControl::Apply);
    fleet.command(Command::MarkSilent { cluster: fleet.state.cluster("old").expect("declared").id });
    let failover = store(fleet, Purpose::Failover { cluster: name("old") });
    assert_eq!(run(fleet, &failover, PlanControl::FailOver { accepts_loss: true }), RunState::Done);
    fleet.command(Command::Plan(PlanCommand::Expire));
}

fn store(fleet: &mut Fleet, purpose: Purpose) -> String {
    let plan = Box::new(make(&fleet.state, &Order::new(purpose), 1).expect("a plan"));
    let stored = plan.name.to_string();
    fleet.must(Ask::Plan(PlanRequest::Store { plan, apply: false }));
    stored
}

/// Controls a plan, and lets the leader make some passes. Returns the state of the plan.
fn run(fleet: &mut Fleet, plan: &str, control: PlanControl) -> RunState {
    fleet.must(Ask::Plan(PlanRequest::Control { name: name(plan), control }));
    for _ in 0..4 {
        fleet.time = fleet.time.after(Millis::from_secs(1));
        fleet.settle();
    }
    fleet.state.plan_run(plan).expect("stored").state
}

//! The steps that carry out an order, against the model cloud.

use roadstead_core::model::capacity::{OrderStage, Progress};
use roadstead_core::model::{Millis, Name, Timestamp};
use roadstead_core::spill::model::{ModelCloud, Provider};
use roadstead_core::spill::{Action, Contents, Rented, Seen, Step, Trouble, Wanted, next, refusal};

const MINUTE: Millis = Millis::from_secs(60);
const STAGES: [OrderStage; 5] = [OrderStage::Ordered, OrderStage::Ready, OrderStage::Released, OrderStage::Lost, OrderStage::Found];

fn name(text: &str) -> Name {
    Name::new(text).expect("a valid name")
}

fn provider() -> Provider {
    Provider {
        cluster_lead: Millis::from_secs(600),
        node_lead: Millis::from_secs(180),
        deletion_takes: Millis::from_secs(120),
        node_hour: 600_000,
        cluster_hour: 120_000,
        ..Provider::default()
    }
}

fn order(stage: OrderStage, nodes: u32) -> Wanted {
    Wanted { stage, nodes, report: None, has_agent: false }
}

/// A cluster with two nodes that can take tenants.
fn working() -> Rented {
    Rented {
        asked_nodes: 2,
        nodes: 2,
        ready_nodes: 2,
        is_reachable: true,
        is_available: true,
        contents: Contents::Equipped,
        ..Rented::default()
    }
}

fn progress(step: &Step) -> Option<Progress> {
    step.report.as_ref().map(|report| report.progress)
}

/// One order, carried out in steps of a minute.
struct Run {
    cloud: ModelCloud,
    provider: Provider,
    order: Wanted,
    now: Timestamp,
    actions: Vec<Action>,
}

impl Run {
    fn new(provider: Provider, nodes: u32) -> Self {
        Self { cloud: ModelCloud::default(), provider, order: order(OrderStage::Ordered, nodes), now: Timestamp(0), actions: Vec::new() }
    }

    /// Returns the last reported progress.
    fn minutes(&mut self, count: u32) -> Option<Progress> {
        for _ in 0..count {
            let step = next(Some(&self.order), &self.cloud.seen(&name("aws-1")));
            if let Some(action) = step.action {
                self.cloud.act(&name("aws-1"), &name("aws"), self.provider, action);
                self.actions.push(action);
                self.order.has_agent |= action == Action::Equip;
            }
            self.order.report = step.report.or(self.order.report.take());
            self.now = self.now.after(MINUTE);
            self.cloud.advance(self.now);
        }
        self.order.report.as_ref().map(|report| report.progress)
    }
}

#[test]
fn a_cluster_is_created_equipped_resized_cleared_and_deleted_with_one_action_each() {
    let mut run = Run::new(provider(), 2);
    assert_eq!(run.minutes(10), Some(Progress::Creating));
    assert_eq!(run.minutes(2), Some(Progress::Ready));
    (run.order.stage, run.order.nodes) = (OrderStage::Ready, 5);
    run.minutes(3);
    assert_eq!(run.order.report.as_ref().map(|report| (report.nodes, report.ready_nodes)), Some((5, 2)));
    run.minutes(1);
    assert_eq!(run.order.report.as_ref().map(|report| report.ready_nodes), Some(5));
    run.order.stage = OrderStage::Released;
    assert_eq!(run.minutes(3), Some(Progress::Deleting));
    assert_eq!(run.minutes(60), Some(Progress::Gone));
    assert_eq!(run.actions, [Action::Create(2), Action::Equip, Action::Resize(5), Action::Clear, Action::Delete]);
    // The cluster for 19 minutes, with two nodes for 12 minutes and five nodes for 7 minutes.
    assert_eq!(run.cloud.bill(&name("aws")), 19 * 2_000 + (2 * 12 + 5 * 7) * 10_000);
}

#[test]
fn a_failure_and_an_exhausted_quota_are_reported_and_a_hanging_cluster_stays_creating() {
    assert_eq!(Run::new(Provider { fail_every: 1, ..provider() }, 2).minutes(11), Some(Progress::Failed));
    assert_eq!(Run::new(Provider { quota_nodes: Some(1), ..provider() }, 2).minutes(2), Some(Progress::OutOfQuota));
    let mut hanging = Run::new(Provider { hang_every: 1, ..provider() }, 2);
    assert_eq!(hanging.minutes(600), Some(Progress::Creating));
    hanging.order.stage = OrderStage::Released;
    assert_eq!(hanging.minutes(3), Some(Progress::Gone));
    assert_eq!(hanging.actions, [Action::Create(2), Action::Delete]);
}

#[test]
fn growth_beyond_the_quota_is_reported_until_the_service_wants_fewer_nodes() {
    let mut run = Run::new(Provider { quota_nodes: Some(3), ..provider() }, 2);
    run.minutes(12);
    (run.order.stage, run.order.nodes) = (OrderStage::Ready, 5);
    assert_eq!(run.minutes(5), Some(Progress::OutOfQuota));
    run.order.nodes = 3;
    assert_eq!(run.minutes(1), Some(Progress::Ready));
}

#[test]
fn only_a_released_cluster_is_cleared_or_deleted() {
    for contents in [Contents::Nothing, Contents::Unchecked, Contents::Equipped, Contents::Cleared] {
        let seen = Seen::Present(Rented { contents, trouble: Some(Trouble::Failed), ..working() });
        assert_eq!(next(None, &seen).action, None);
        for stage in STAGES {
            let removes = matches!(next(Some(&order(stage, 2)), &seen).action, Some(Action::Clear | Action::Delete));
            assert_eq!(removes, stage == OrderStage::Released, "{stage:?}, {contents:?}");
        }
    }
}

#[test]
fn a_foreign_cluster_is_never_changed() {
    assert!(STAGES.iter().all(|stage| next(Some(&order(*stage, 2)), &Seen::Foreign).action.is_none()));
    assert_eq!(progress(&next(Some(&order(OrderStage::Ordered, 2)), &Seen::Foreign)), Some(Progress::Failed));
    assert_eq!(next(None, &Seen::Foreign), Step::default());
}

#[test]
fn a_cluster_that_has_vanished_is_reported_as_gone_and_not_created_again() {
    let report = next(Some(&order(OrderStage::Ordered, 2)), &Seen::Present(working())).report;
    for stage in STAGES {
        let step = next(Some(&Wanted { report: report.clone(), ..order(stage, 2) }), &Seen::Absent);
        assert_eq!((step.action, progress(&step)), (None, Some(Progress::Gone)), "{stage:?}");
    }
}

#[test]
fn a_refused_creation_is_not_taken_for_a_vanished_cluster() {
    let refused = Wanted { report: Some(refusal(&Seen::Absent, "no such class")), ..order(OrderStage::Ordered, 2) };
    assert_eq!(next(Some(&refused), &Seen::Absent), Step::default());
}

#[test]
fn a_cluster_is_ready_only_if_it_is_available_and_equipped_and_has_an_agent() {
    let joined = Wanted { has_agent: true, ..order(OrderStage::Ordered, 2) };
    let reported = |order: &Wanted, cluster| progress(&next(Some(order), &Seen::Present(cluster)));
    assert_eq!(reported(&joined, working()), Some(Progress::Ready));
    assert_eq!(reported(&joined, Rented { is_available: false, ..working() }), Some(Progress::Creating));
    assert_eq!(reported(&joined, Rented { contents: Contents::Unchecked, ..working() }), Some(Progress::Joining));
    assert_eq!(reported(&order(OrderStage::Ordered, 2), working()), Some(Progress::Joining));
}

#[test]
fn nodes_that_an_autoscaler_may_add_count_as_ready() {
    let cluster = Rented { asked_nodes: 9, is_autoscaled: true, ..working() };
    let report = next(Some(&order(OrderStage::Ready, 9)), &Seen::Present(cluster)).report.expect("a report");
    assert_eq!((report.progress, report.nodes, report.ready_nodes), (Progress::Ready, 2, 9));
}

#[test]
fn a_cluster_without_an_order_is_reported_but_never_as_ready() {
    assert_eq!(progress(&next(None, &Seen::Present(working()))), Some(Progress::Joining));
}

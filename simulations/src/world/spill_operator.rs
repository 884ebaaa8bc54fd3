//! What the operator does in runs that rent clusters: adds own clusters, saves money, and cleans up after a restore.

use roadstead_core::decide::planning;
use roadstead_core::model::capacity::{Cloud, Order, OrderStage};
use roadstead_core::model::plan::{Halt, PlanControl, PlanRequest, Purpose, RunState};
use roadstead_core::model::{Ask, Incarnation, Millis, Name};
use roadstead_core::spill::Seen;
use roadstead_core::spill::model::ModelCloud;
use roadstead_core::state::State;

use super::World;
use super::spill::{EGRESS_GB, put_pool};
use crate::fleet;
use crate::network::Micros;
use crate::spending_checks::bill_without_egress_to_come;

/// When the fleet gets more own clusters, and how many.
const MORE_MACHINES_US: Micros = 10_000_000;
const ADDED_CLUSTERS: usize = 2;
/// The soak time of a drain, which must end within the run.
const SOAK: Millis = Millis(500);

impl World {
    fn is_second_half(&self) -> bool {
        self.now >= MORE_MACHINES_US && !self.faults_ended
    }

    /// In the middle of the run, declares more own clusters, so that tenants can come home. Their agents start in a later round.
    pub(super) fn add_own_clusters(&mut self, state: &State) -> Vec<Ask> {
        let mut asks = Vec::new();
        if !self.is_second_half() {
            return asks;
        }
        for spec in (1..=ADDED_CLUSTERS).map(|number| fleet::cluster(number, 16)) {
            if state.cluster(spec.name.as_str()).is_none() {
                asks.push(Ask::PutCluster { spec: Box::new(spec), expected: None });
            } else if self.clusters.iter().all(|cluster| cluster.name != spec.name) {
                self.start_cluster(&spec.name);
            }
        }
        asks
    }

    /// If several tenants can leave a rented cluster: a plan that drains it, after a monthly limit that pays for the egress of only some of
    /// these tenants.
    pub(super) fn save_money(&self, state: &State) -> Option<[Ask; 2]> {
        let drain = |order: &Order| {
            let wish = planning::Order { soak: Some(SOAK), ..planning::Order::new(Purpose::Drain { cluster: order.name.clone() }) };
            let plan = planning::make(state, &wish, self.seed).ok()?;
            let egress = Some(plan.moves.iter().map(|planned| planned.price_micros).sum::<u64>()).filter(|sum| *sum > 2 * EGRESS_GB)?;
            let mut cloud = Cloud::clone(state.cloud(&order.pool)?);
            cloud.limit.month = Some(bill_without_egress_to_come(state, &order.pool) + egress * 2 / 3);
            Some([put_pool(&order.pool, cloud), Ask::Plan(PlanRequest::Store { plan: Box::new(plan), apply: true })])
        };
        state.orders().filter(|order| order.stage == OrderStage::Ready && self.is_second_half()).find_map(drain)
    }

    /// After a restore, waives the reports of clusters that have no agent, or that were deleted since the backup. When nothing is awaited
    /// any more, resumes plans, and forgets the deleted clusters in which the backup has tenants.
    pub(super) fn clean_up_after_restore(&mut self, state: &State, cloud: &ModelCloud) -> Vec<Ask> {
        if state.fenced_count() == 0 {
            let paused = state
                .plans()
                .filter(|(_, run)| run.state == RunState::Paused && run.halt == Some(Halt::Restored))
                .map(|(stored, _)| stored.plan.name.clone());
            let resumed = paused.map(|name| Ask::Plan(PlanRequest::Control { name, control: PlanControl::Resume }));
            return resumed.chain(self.forget_lost_clusters(state)).collect();
        }
        let is_deleted = |name: &Name| state.order(name.as_str()).is_some() && !matches!(cloud.seen(name), Seen::Present(_));
        let never_reports = |name: &&Name| is_deleted(name) || self.clusters.iter().all(|cluster| cluster.name != **name);
        let awaited = state.clusters().filter(|cluster| cluster.fenced).map(|cluster| &cluster.spec.name);
        let waived: Vec<&Name> = awaited.filter(never_reports).collect();
        for name in &waived {
            self.cluster_checks.excuse(name);
        }
        waived.into_iter().map(|name| Ask::WaiveFenceIn { cluster: Some(name.clone()), incarnation: state.incarnation() }).collect()
    }

    /// The tenants that a backup has in a deleted cluster start again without their data.
    fn forget_lost_clusters(&mut self, state: &State) -> Vec<Ask> {
        let mut asks = Vec::new();
        for order in state.orders().filter(|order| order.stage == OrderStage::Lost && state.incarnation() > Incarnation::default()) {
            let number = self.clusters.iter().position(|cluster| cluster.name == order.name);
            let Some((number, cluster)) = number.zip(state.cluster(order.name.as_str())) else { continue };
            for tenant in state.tenants_of_cluster(cluster.id) {
                self.cluster_checks.lost_with_cluster(number, tenant.id);
            }
            if state.resident_count(cluster.id) > 0 {
                asks.push(Ask::DeleteCluster { name: order.name.clone(), forget: true });
            }
        }
        asks
    }
}

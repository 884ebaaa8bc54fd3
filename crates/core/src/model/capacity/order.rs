//! An order: the replicated record of one rented cluster, from the decision to buy it until the provider has deleted it.
//!
//! ```text
//! Ordered --reported ready--> Ready --empty--> Released --reported gone--> (no record)
//!    |                          |                 ^
//!    +--failed or too slow------|-----------------+
//!    +--------------------------+--reported gone--> Lost --empty--> (no record)
//! ```
//!
//! A cluster is `Found` if it exists and may hold volumes that the service does not know: a restore has lost its order or the later stages of
//! its order, or the cluster has reappeared after `Lost`. Only an operator releases such a cluster.

use serde::{Deserialize, Serialize};

use crate::model::{Millis, Name, Timestamp};

/// The maximum length of a report's message, in bytes.
pub const MAX_ORDER_MESSAGE_BYTES: usize = 512;

/// What the service wants for a rented cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum OrderStage {
    /// The cluster should be created. It takes no tenants yet.
    Ordered,
    /// The cluster takes tenants.
    Ready,
    /// The cluster has left the fleet and should be deleted. This stage is final.
    Released,
    /// The cluster has vanished, or is being deleted, without being released. Its tenants stay bound until an operator forgets the cluster.
    Lost,
    /// The cluster exists, and may hold volumes that the service does not know. It takes no tenants.
    Found,
}

/// What exists of a rented cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Progress {
    /// The provider creates the cluster.
    Creating,
    /// The cluster is available; its add-ons or its agent are not ready.
    Joining,
    /// Add-ons, secrets and agent are ready.
    Ready,
    /// The provider failed to create the cluster, or to add nodes.
    Failed,
    /// The provider's quota does not allow the cluster, or more nodes.
    OutOfQuota,
    /// The cluster is being deleted.
    Deleting,
    /// Nothing of the cluster exists any more.
    Gone,
}

/// The state of a rented cluster at its provider.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OrderReport {
    /// What exists.
    pub progress: Progress,
    /// Machines that exist, and are billed.
    pub nodes: u32,
    pub ready_nodes: u32,
    /// Details for people. At most [`MAX_ORDER_MESSAGE_BYTES`].
    pub message: String,
}

/// The order of one rented cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Order {
    /// Name of the order and of its cluster.
    pub name: Name,
    pub pool: Name,
    /// What the service wants.
    pub stage: OrderStage,
    /// The number of nodes that the service wants.
    pub nodes: u32,
    /// The last report.
    pub report: Option<OrderReport>,
    /// When the cluster was ordered.
    pub ordered_at: Timestamp,
    /// Since when the service waits for the cluster, or for `awaited_nodes`.
    pub waits_since: Option<Timestamp>,
    /// The number of ready nodes that ends the present wait. Nodes that were ordered later get a wait of their own.
    pub awaited_nodes: u32,
    /// When nodes were last ordered.
    pub grown_at: Timestamp,
    /// When the cluster or more nodes last became ready.
    pub arrived_at: Timestamp,
}

/// How many clusters were ordered so far.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct OrderNumber(pub(crate) u64);

/// The number of tenants in rented clusters for which own clusters have had room for long enough.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RoomAtHome(pub(crate) u32);

/// Capacity that has become ready, with its lead time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Arrival {
    Cluster(Millis),
    Nodes(Millis),
}

impl Order {
    pub(crate) fn new(name: Name, pool: Name, nodes: u32, now: Timestamp) -> Self {
        let (stage, waits_since) = (OrderStage::Ordered, Some(now));
        Self { name, pool, stage, nodes, report: None, ordered_at: now, waits_since, awaited_nodes: nodes, grown_at: now, arrived_at: now }
    }

    /// Whether the leader may change the number of nodes.
    #[must_use]
    pub fn is_active(&self) -> bool {
        matches!(self.stage, OrderStage::Ordered | OrderStage::Ready)
    }

    /// Nodes that are ready, by the last report.
    #[must_use]
    pub fn ready_nodes(&self) -> u32 {
        self.report.as_ref().map_or(0, |report| report.ready_nodes)
    }

    /// Nodes that are billed now; `None` if not even the cluster is billed.
    #[must_use]
    pub fn billed_nodes(&self) -> Option<u32> {
        self.report.as_ref().filter(|report| report.progress != Progress::Gone).map(|report| report.nodes)
    }

    /// Nodes that are billed, or may be billed without another decision; `None` if the cluster will never be billed again.
    #[must_use]
    pub fn committed_nodes(&self) -> Option<u32> {
        match self.stage {
            OrderStage::Lost => self.billed_nodes(),
            OrderStage::Ordered | OrderStage::Ready | OrderStage::Released | OrderStage::Found => {
                Some(self.nodes.max(self.billed_nodes().unwrap_or(0)))
            }
        }
    }

    /// Why the service should stop waiting for this order, as a message for people; `None` if it does not wait, or should go on waiting.
    pub(crate) fn failure(&self, give_up_after: Millis, now: Timestamp) -> Option<String> {
        let waited = now.since(self.waits_since?);
        let what = match self.report.as_ref().map(|report| report.progress) {
            Some(Progress::Failed) => "failed".to_owned(),
            Some(Progress::OutOfQuota) => "is beyond the provider's quota".to_owned(),
            _ if waited > give_up_after => format!("was not ready within {give_up_after}"),
            _ => return None,
        };
        let subject = if self.stage == OrderStage::Ordered { "cluster" } else { "the growth of cluster" };
        let details = self.report.as_ref().filter(|report| !report.message.is_empty());
        Some(format!("{subject} {} {what}{}", self.name, details.map_or_else(String::new, |report| format!(": {}", report.message))))
    }

    /// The order with another number of nodes.
    pub(crate) fn resized(&self, nodes: u32, now: Timestamp) -> Self {
        let mut after = Self { nodes, awaited_nodes: self.awaited_nodes.min(nodes), ..self.clone() };
        if nodes > self.nodes {
            after.grown_at = now;
            if self.waits_since.is_none() {
                after.arrived_at = now;
                after.await_ordered_nodes();
            }
        }
        after
    }

    /// The order in another stage, in which the service waits for nothing.
    pub(crate) fn ended_in(&self, stage: OrderStage) -> Self {
        Self { stage, waits_since: None, ..self.clone() }
    }

    /// The order after a report, and the capacity that the report shows to be ready for the first time.
    pub(crate) fn after_report(&self, report: &OrderReport, now: Timestamp) -> (Self, Option<Arrival>) {
        let mut after = Self { report: Some(report.clone()), ..self.clone() };
        let waited = self.waits_since.map(|since| now.since(since));
        let arrival = match (self.stage, report.progress) {
            (OrderStage::Released, _) => None,
            (_, Progress::Deleting | Progress::Gone) => return (after.ended_in(OrderStage::Lost), None),
            // The cluster only seemed to be gone, and may still hold volumes. As a lost cluster, it would be released without checks.
            (OrderStage::Lost, _) => return (after.ended_in(OrderStage::Found), None),
            (OrderStage::Ordered, Progress::Ready) => waited.map(Arrival::Cluster),
            (OrderStage::Ready, _) if report.ready_nodes >= self.awaited_nodes => waited.map(Arrival::Nodes),
            (OrderStage::Ordered | OrderStage::Ready | OrderStage::Found, _) => None,
        };
        if arrival.is_some() {
            (after.stage, after.arrived_at) = (OrderStage::Ready, now);
            after.await_ordered_nodes();
        }
        (after, arrival)
    }

    /// Begins to wait for all ordered nodes, or ends the wait if they are ready.
    fn await_ordered_nodes(&mut self) {
        self.awaited_nodes = self.nodes;
        self.waits_since = (self.ready_nodes() < self.nodes).then_some(self.grown_at);
    }
}

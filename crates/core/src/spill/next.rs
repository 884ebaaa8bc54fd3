//! Compares an order with the cloud.

use serde::{Deserialize, Serialize};

use crate::model::capacity::{OrderReport, OrderStage, Progress};

/// What the placement service wants for a cluster, and what it knows about the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Wanted {
    pub stage: OrderStage,
    /// The number of nodes that the service wants.
    pub nodes: u32,
    /// The last report that the service has recorded.
    pub report: Option<OrderReport>,
    /// Whether the cluster's agent has reported, and is not silent.
    pub has_agent: bool,
}

/// What the cloud shows under the name of an order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Seen {
    /// No cluster has the name.
    Absent,
    /// A cluster has the name, but was not created for this fleet.
    Foreign,
    /// The cluster exists.
    Present(Rented),
    /// The cloud is deleting the cluster.
    Deleting {
        /// Machines that still exist.
        nodes: u32,
    },
}

/// A cluster that exists in the cloud.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Rented {
    /// The number of nodes that the cloud was last asked for.
    pub asked_nodes: u32,
    /// Machines that exist.
    pub nodes: u32,
    pub ready_nodes: u32,
    /// Whether an autoscaler chooses the number of nodes, up to `asked_nodes`.
    pub is_autoscaled: bool,
    /// Whether the API server answers now.
    pub is_reachable: bool,
    /// Whether the control plane and the workers are available now.
    pub is_available: bool,
    /// What is inside the cluster.
    pub contents: Contents,
    /// Why the cloud cannot provide the cluster or its nodes.
    pub trouble: Option<Trouble>,
    /// What the cluster waits for, for people.
    pub message: String,
}

/// What is known about the objects inside a cluster.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Contents {
    /// The API server has never run, so the cluster has no objects.
    #[default]
    Nothing,
    /// The objects were not checked recently, or are not ready.
    Unchecked,
    /// Add-ons are ready, and template secrets and the agent are installed.
    Equipped,
    /// No object is left that would keep a load balancer or a disk after the cluster is deleted.
    Cleared,
}

/// Why a cloud does not provide what it was asked for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Trouble {
    /// The provider has failed.
    Failed,
    /// The provider's quota or capacity is exhausted.
    OutOfQuota,
}

/// A change in the cloud. Every action can be repeated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// Creates the cluster with this number of nodes, unless a cluster has the name.
    Create(u32),
    /// Asks for this number of nodes. Never creates a cluster.
    Resize(u32),
    /// Installs template secrets and add-ons. When the add-ons are ready, installs the agent.
    Equip,
    /// Removes the objects for which the cloud keeps load balancers and disks.
    Clear,
    /// Deletes the cluster.
    Delete,
}

/// What to do next for one cluster. The report describes the state before the action.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Step {
    /// The change in the cloud, if one is needed.
    pub action: Option<Action>,
    /// The report, unless the service has recorded the same report already.
    pub report: Option<OrderReport>,
}

/// The next step for a cluster. `order` is `None` if the service has no order with the cluster's name, as after a restore of an old backup.
#[must_use]
pub fn next(order: Option<&Wanted>, seen: &Seen) -> Step {
    let Some(order) = order else {
        // Only a release allows a deletion. The report makes the service show and bill the cluster.
        return match seen {
            Seen::Present(cluster) => Step { action: None, report: Some(report_of(cluster, progress_before_ready(cluster))) },
            Seen::Absent | Seen::Foreign | Seen::Deleting { .. } => Step::default(),
        };
    };
    let (action, report) = match seen {
        Seen::Absent | Seen::Foreign => without_cluster(order, *seen == Seen::Foreign),
        Seen::Deleting { nodes } => (None, Some(OrderReport { nodes: *nodes, ..without_nodes(Progress::Deleting, "") })),
        Seen::Present(cluster) => (action_for(order, cluster), Some(report_for(order, cluster))),
    };
    Step { action, report: report.filter(|report| order.report.as_ref() != Some(report)) }
}

/// The report after the cloud has refused to create or resize a cluster.
#[must_use]
pub fn refusal(seen: &Seen, message: &str) -> OrderReport {
    match seen {
        Seen::Present(cluster) => OrderReport { message: message.to_owned(), ..report_of(cluster, Progress::Failed) },
        Seen::Absent | Seen::Foreign | Seen::Deleting { .. } => without_nodes(Progress::Failed, message),
    }
}

fn without_cluster(order: &Wanted, is_name_taken: bool) -> (Option<Action>, Option<OrderReport>) {
    match (order.stage, order.report.as_ref().map(|report| report.progress)) {
        (OrderStage::Ordered, None) if is_name_taken => {
            (None, Some(without_nodes(Progress::Failed, "another cluster in the cloud has this name")))
        }
        (OrderStage::Ordered, None) => (Some(Action::Create(order.nodes)), None),
        // The creation was refused, so nothing has vanished. The service releases the order.
        (OrderStage::Ordered, Some(Progress::Failed)) => (None, None),
        // A cluster that was reported once is never created again: an empty cluster would replace one with tenants' volumes.
        (OrderStage::Ordered | OrderStage::Ready | OrderStage::Released | OrderStage::Lost | OrderStage::Found, _) => {
            (None, Some(without_nodes(Progress::Gone, "")))
        }
    }
}

fn action_for(order: &Wanted, cluster: &Rented) -> Option<Action> {
    match order.stage {
        OrderStage::Ordered | OrderStage::Ready if cluster.asked_nodes != order.nodes => Some(Action::Resize(order.nodes)),
        // Do not wait until the cluster is available: its nodes may need a network plugin from the add-ons to become ready.
        OrderStage::Ordered | OrderStage::Ready => {
            (cluster.is_reachable && cluster.contents != Contents::Equipped).then_some(Action::Equip)
        }
        OrderStage::Released => Some(match cluster.contents {
            Contents::Nothing | Contents::Cleared => Action::Delete,
            Contents::Unchecked | Contents::Equipped => Action::Clear,
        }),
        OrderStage::Lost | OrderStage::Found => None,
    }
}

fn report_for(order: &Wanted, cluster: &Rented) -> OrderReport {
    // A trouble that the cloud showed for another number of nodes says nothing about this number.
    let trouble = cluster.trouble.filter(|_| cluster.asked_nodes == order.nodes).map(|trouble| match trouble {
        Trouble::Failed => Progress::Failed,
        Trouble::OutOfQuota => Progress::OutOfQuota,
    });
    let can_take_tenants = cluster.is_available && cluster.contents == Contents::Equipped && order.has_agent;
    let progress = match order.stage {
        OrderStage::Ordered if can_take_tenants => Progress::Ready,
        OrderStage::Ordered => trouble.filter(|_| !cluster.is_available).unwrap_or_else(|| progress_before_ready(cluster)),
        OrderStage::Ready => trouble.filter(|_| cluster.ready_nodes < order.nodes).unwrap_or(Progress::Ready),
        OrderStage::Released => Progress::Deleting,
        OrderStage::Lost | OrderStage::Found => progress_before_ready(cluster),
    };
    let mut report = report_of(cluster, progress);
    if progress == Progress::Ready && cluster.is_autoscaled {
        // The autoscaler adds nodes only for pods that wait, so the service must not wait for these nodes.
        report.ready_nodes = cluster.asked_nodes;
    }
    if progress == Progress::Joining && order.stage == OrderStage::Ordered && cluster.contents == Contents::Equipped {
        report.message = "the agent is installed, but has not connected to the placement service".to_owned();
    }
    report
}

fn progress_before_ready(cluster: &Rented) -> Progress {
    if cluster.is_available { Progress::Joining } else { Progress::Creating }
}

fn report_of(cluster: &Rented, progress: Progress) -> OrderReport {
    OrderReport { progress, nodes: cluster.nodes, ready_nodes: cluster.ready_nodes, message: cluster.message.clone() }
}

fn without_nodes(progress: Progress, message: &str) -> OrderReport {
    OrderReport { progress, nodes: 0, ready_nodes: 0, message: message.to_owned() }
}

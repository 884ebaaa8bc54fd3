//! Model clusters for `demo`. Their agents are real gRPC clients with agents' certificates, but run no workloads. The demo does not use the
//! local clusters of `dev`, because 10,000 tenants would need 20,000 processes.
//!
//! Each agent reports the capacity of its cluster and watches the cluster's tenants. A short time after a tenant was placed or deleted, the
//! agent reports that the tenant runs or has stopped.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use roadstead_api::v1;
use roadstead_api::v1::observed_tenant::Observed;
use roadstead_api::v1::watch_event::{Object, Type};
use roadstead_client::follow::{Follow, WatchUpdate};
use roadstead_client::{Client, send};
use roadstead_documents::document::Spec;
use roadstead_documents::files::Loaded;
use tokio::task::JoinSet;

use super::Trial;
use crate::apply::put::uid_of;
use crate::connection::unattended;
use crate::failure::Failure;
use crate::pki::{Role, Subject};

/// Time that a model tenant takes to start or stop: long enough for users to see the phase, short enough for a demo.
const CHANGE_TAKES: Duration = Duration::from_millis(400);
/// Interval of reports with changes.
const REPORT_EVERY: Duration = Duration::from_millis(200);
/// Interval of reports without changes: well below the policy's `silentAfter`.
const HEARTBEAT: Duration = Duration::from_secs(10);
/// Maximum number of changed tenants in one report.
const MAX_REPORTED: usize = 1000;
/// In a purge, the time between the report that a tenant has stopped and the report that its volumes are deleted.
const PURGE_AFTER: Duration = Duration::from_secs(2);

/// Capacities by the names of clusters.
pub type Capacities = BTreeMap<String, v1::Capacity>;

/// The capacities in the documents of clusters.
#[must_use]
pub fn capacities(loaded: &[Loaded]) -> Capacities {
    let capacity = |item: &Loaded| match &item.document.spec {
        Spec::Cluster(cluster) => Some((item.document.name.clone(), cluster.capacity.as_ref()?.into())),
        Spec::Policy(_) | Spec::Pool(_) | Spec::Window(_) | Spec::Store(_) | Spec::Class(_) | Spec::Tenant(_) => None,
    };
    loaded.iter().filter_map(capacity).collect()
}

/// Capacity of a model cluster whose document contains no capacity.
pub(super) fn default_capacity() -> v1::Capacity {
    let node = v1::Resources { cpu_millicores: 32_000, memory_bytes: 128 << 30, pods: 110, storage_bytes: 2 << 40, attachments: 60 };
    capacity_of_nodes(node, 10)
}

/// The capacity of `count` equal nodes.
pub(super) fn capacity_of_nodes(node: v1::Resources, count: u32) -> v1::Capacity {
    let all = |one: u64| one.saturating_mul(u64::from(count));
    let size = v1::PodSize { cpu_millicores: node.cpu_millicores, memory_bytes: node.memory_bytes };
    v1::Capacity {
        allocatable: Some(v1::Resources {
            cpu_millicores: all(node.cpu_millicores),
            memory_bytes: all(node.memory_bytes),
            pods: all(node.pods),
            storage_bytes: all(node.storage_bytes),
            attachments: all(node.attachments),
        }),
        used_by_others: Some(v1::Resources::default()),
        // The service refuses a size without nodes.
        nodes: Vec::from_iter((count > 0).then_some(v1::NodeSize { allocatable: Some(size), largest_free: Some(size), count })),
    }
}

/// The agents of all model clusters, one task for each agent. Dropping this value stops the agents.
#[derive(Default)]
pub struct ModelClusters {
    tasks: JoinSet<()>,
    known: BTreeSet<String>,
}

impl ModelClusters {
    /// Starts an agent for each cluster that has no agent yet.
    ///
    /// # Errors
    /// A certificate cannot be written, or the clusters cannot be listed.
    pub async fn follow(&mut self, trial: &mut Trial, client: &Client, capacities: &Capacities) -> Result<(), Failure> {
        for cluster in client.clusters(true).await? {
            if self.known.insert(cluster.name.clone()) {
                let agent = unattended(&trial.context(&Subject::new(Role::Agent, &cluster.name))?, super::CALL_TIMEOUT)?;
                let model = ModelCluster::new(agent, &cluster, capacities.get(&cluster.name));
                self.tasks.spawn(model.run());
            }
        }
        Ok(())
    }
}

/// The state of a tenant that the agent will report at the time `at`.
struct PendingReport {
    at: Instant,
    epoch: Option<v1::Revision>,
    observed: Observed,
}

/// The agent of one model cluster.
struct ModelCluster {
    client: Client,
    cluster: String,
    uid: String,
    /// Capacity for the first report; `None` after the service has received the capacity.
    capacity: Option<v1::Capacity>,
    /// Reports for later, by the tenants' UIDs.
    due: BTreeMap<String, PendingReport>,
    /// The last report of each tenant, by UID. After a restore, the placement service may not know some of these tenants.
    reported: BTreeMap<String, v1::ObservedTenant>,
    /// The revision at which the service asked for a report of all tenants; `None` if the service does not need this report.
    complete_at: Option<v1::Revision>,
}

impl ModelCluster {
    fn new(client: Client, cluster: &v1::Cluster, capacities: Option<&v1::Capacity>) -> Self {
        // Do not report the capacity if the service already has the cluster's capacity.
        let is_known = cluster.status.as_ref().is_some_and(|status| status.report_time.is_some() && status.capacity.is_some());
        let capacity = (!is_known).then(|| capacities.cloned().unwrap_or_else(default_capacity));
        Self {
            client,
            uid: uid_of(cluster),
            cluster: cluster.name.clone(),
            capacity,
            due: BTreeMap::new(),
            reported: BTreeMap::new(),
            complete_at: None,
        }
    }

    async fn run(mut self) {
        let request = v1::WatchRequest {
            kinds: vec![v1::WatchKind::Tenant.into()],
            cluster: self.cluster.clone(),
            with_initial_state: true,
            ..v1::WatchRequest::default()
        };
        let mut follow = Follow::new(self.client.clone(), request.clone());
        let mut tick = tokio::time::interval(REPORT_EVERY);
        let mut last_report = Instant::now();
        let mut first = true;
        loop {
            tokio::select! {
                next = follow.next() => match next {
                    Ok(WatchUpdate::Event(_, event)) => self.take(*event),
                    Ok(WatchUpdate::InitialStateRestarted) => self.due.clear(),
                    Ok(WatchUpdate::InitialStateComplete(_)) => {}
                    Err(failure) => {
                        // The watch cannot resume, or no replica answers: start a new watch with the present state.
                        tracing::warn!(cluster = %self.cluster, error = %failure, "the watch failed; starting it again");
                        follow = Follow::new(self.client.clone(), request.clone());
                        tokio::time::sleep(CHANGE_TAKES).await;
                    }
                },
                _ = tick.tick() => {
                    if first || self.complete_at.is_some() || last_report.elapsed() > HEARTBEAT || self.due.values().any(|due| due.at <= Instant::now()) {
                        if let Err(failure) = self.report().await {
                            tracing::warn!(cluster = %self.cluster, error = %failure, "a report failed; retrying");
                            continue;
                        }
                        (last_report, first) = (Instant::now(), false);
                    }
                }
            }
        }
    }

    fn take(&mut self, event: v1::WatchEvent) {
        let kind = event.r#type();
        let Some(Object::Tenant(tenant)) = event.object else { return };
        let status = tenant.status.unwrap_or_default();
        let observed = match status.phase() {
            v1::Phase::Placed if kind != Type::Deleted => Some(Observed::Running),
            v1::Phase::Purging if kind != Type::Deleted => Some(Observed::Absent),
            v1::Phase::Releasing if kind != Type::Deleted => Some(Observed::Stopped),
            _ => None,
        };
        match observed {
            Some(observed) => {
                let epoch = status.binding.and_then(|binding| binding.epoch);
                self.due.insert(tenant.uid, PendingReport { at: Instant::now() + CHANGE_TAKES, epoch, observed });
            }
            None => drop(self.due.remove(&tenant.uid)),
        }
    }

    async fn report(&mut self) -> Result<(), Failure> {
        let now = Instant::now();
        let ready = self.due.iter().filter(|(_, due)| due.at <= now).take(MAX_REPORTED);
        let changed: Vec<_> =
            ready.map(|(uid, due)| v1::ObservedTenant { uid: uid.clone(), epoch: due.epoch, observed: due.observed.into() }).collect();
        let complete_at = self.complete_at.take();
        let others = self.reported.values().filter(|last| complete_at.is_some() && changed.iter().all(|new| new.uid != last.uid));
        let tenants = changed.iter().chain(others).cloned().collect();
        let request = v1::ReportCapacityRequest {
            cluster: self.cluster.clone(),
            uid: self.uid.clone(),
            capacity: self.capacity.clone(),
            tenants,
            complete_at,
        };
        let answer = send!(self.client, &format!("report of cluster/{}", self.cluster), fleet, report_capacity, request)?;
        self.complete_at = answer.revision.filter(|_| answer.complete_wanted);
        self.capacity = None;
        for tenant in changed {
            let uid = tenant.uid.clone();
            if tenant.observed() == Observed::Absent {
                self.reported.remove(&uid);
            } else {
                self.reported.insert(uid.clone(), tenant);
            }
            // If the tenant is being purged, the next report says that its volumes are deleted. If the service keeps the volumes instead,
            // the tenant's phase changes to `Retained`, and `take` removes this report.
            match self.due.get_mut(&uid) {
                Some(due) if due.observed == Observed::Stopped => {
                    (due.at, due.observed) = (now + PURGE_AFTER, Observed::Absent);
                }
                _ => drop(self.due.remove(&uid)),
            }
        }
        Ok(())
    }
}

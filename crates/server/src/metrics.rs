//! The Prometheus metrics of a replica. No label ever contains a tenant.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use prometheus_client::encoding::{EncodeLabelSet, EncodeLabelValue};
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::registry::{Registry, Unit};
use roadstead_consensus::interface::RaftStatus;
use roadstead_core::model::plan::{MoveState, RunState};
use roadstead_core::model::rollout::RolloutState;
use roadstead_core::model::{ClusterState, Done, Failure, Outcome, Rejection, Resources};
use roadstead_core::rules::headroom::headroom;
use roadstead_core::state::State;

use crate::capacity_metrics::CapacityMetrics;
use crate::expiry::Expiry;
use crate::listener::ListenerCounts;
use crate::trouble_metrics::TroubleMetrics;

/// The result of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, EncodeLabelValue)]
enum Result {
    Placed,
    Pending,
    Changed,
    Rejected,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct ResultLabel {
    result: Result,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct CauseLabel {
    cause: &'static str,
}

/// All states of a cluster with their labels, so that states without clusters are reported as 0.
const STATES: [(ClusterState, &str); 5] = [
    (ClusterState::Active, "active"),
    (ClusterState::Cordoned, "cordoned"),
    (ClusterState::Draining, "draining"),
    (ClusterState::Silent, "silent"),
    (ClusterState::Overfull, "overfull"),
];

/// The labels of roll-outs that have not ended, each with its states.
const ROLLOUT_STATES: [(&str, &[RolloutState]); 3] = [
    ("running", &[RolloutState::Running]),
    ("paused", &[RolloutState::Paused, RolloutState::Restored]),
    ("stopped", &[RolloutState::Stopped]),
];

/// All metrics of one replica.
#[derive(Debug)]
pub struct Metrics {
    registry: Registry,
    term: Gauge,
    leading: Gauge,
    members: Gauge,
    applied_index: Gauge<u64, AtomicU64>,
    commands: Counter,
    outcomes: Family<ResultLabel, Counter>,
    rejections: Family<CauseLabel, Counter>,
    batch: Histogram,
    sync_seconds: Histogram,
    sync_bytes: Counter,
    waiting_requests: Gauge,
    waiting_reads: Gauge,
    snapshot_seconds: Gauge<f64, AtomicU64>,
    snapshot_bytes: Gauge<u64, AtomicU64>,
    snapshots: Counter,
    tenants: Gauge,
    pending: Gauge,
    misplaced: Gauge,
    rollouts: Family<StateLabel, Gauge>,
    capacity: CapacityMetrics,
    troubles: TroubleMetrics,
    conditions: Family<ConditionLabel, Gauge>,
    clusters: Family<StateLabel, Gauge>,
    plans: Family<StateLabel, Gauge>,
    plan_moves: Family<StateLabel, Gauge>,
    headroom: Family<FailureLabel, Gauge>,
    connections: Family<ListenerLabel, Gauge>,
    watchers: Gauge,
    expiries: Family<CertificateLabel, Gauge>,
    client_listener: Arc<ListenerCounts>,
    peer_listener: Arc<ListenerCounts>,
}

impl Default for Metrics {
    fn default() -> Self {
        let mut registry = Registry::with_prefix("roadstead");
        let (refused, closed) = (Family::<ListenerLabel, Counter>::default(), Family::<ListenerLabel, Counter>::default());
        let listener = |listener| {
            let label = ListenerLabel { listener };
            let (refused, closed) = (refused.get_or_create(&label).clone(), closed.get_or_create(&label).clone());
            Arc::new(ListenerCounts { refused, closed, ..ListenerCounts::default() })
        };
        let metrics = Self {
            registry: Registry::default(),
            term: Gauge::default(),
            leading: Gauge::default(),
            members: Gauge::default(),
            applied_index: Gauge::default(),
            commands: Counter::default(),
            outcomes: Family::default(),
            rejections: Family::default(),
            batch: Histogram::new(exponential_buckets(1.0, 2.0, 13)),
            // Buckets from 50 us to 1.6 s: a fast disk syncs in 0.1 ms, a slow disk in 50 ms.
            sync_seconds: Histogram::new(exponential_buckets(0.000_05, 2.0, 16)),
            sync_bytes: Counter::default(),
            waiting_requests: Gauge::default(),
            waiting_reads: Gauge::default(),
            snapshot_seconds: Gauge::default(),
            snapshot_bytes: Gauge::default(),
            snapshots: Counter::default(),
            tenants: Gauge::default(),
            pending: Gauge::default(),
            misplaced: Gauge::default(),
            rollouts: Family::default(),
            capacity: CapacityMetrics::new(&mut registry),
            troubles: TroubleMetrics::new(&mut registry),
            conditions: Family::default(),
            clusters: Family::default(),
            plans: Family::default(),
            plan_moves: Family::default(),
            headroom: Family::default(),
            connections: Family::default(),
            watchers: Gauge::default(),
            expiries: Family::default(),
            client_listener: listener("client"),
            peer_listener: listener("peer"),
        };
        registry.register("raft_term", "Raft term", metrics.term.clone());
        registry.register("raft_leading", "1 if this replica leads", metrics.leading.clone());
        registry.register("raft_members", "Members of the group: voters and learners", metrics.members.clone());
        registry.register("raft_applied_index", "Index of the last applied entry", metrics.applied_index.clone());
        registry.register("applied_commands", "Commands applied since the start", metrics.commands.clone());
        registry.register("requests", "Requests that this replica answered as the leader, by result", metrics.outcomes.clone());
        registry.register("rejections", "Requests that this replica rejected as the leader, by cause", metrics.rejections.clone());
        registry.register("batch_requests", "Requests in one log entry", metrics.batch.clone());
        registry.register_with_unit("log_sync", "Duration of one synced write to the log", Unit::Seconds, metrics.sync_seconds.clone());
        registry.register_with_unit("log_written", "Bytes of entries written to the log", Unit::Bytes, metrics.sync_bytes.clone());
        registry.register("waiting_requests", "Requests without an answer yet", metrics.waiting_requests.clone());
        registry.register("waiting_reads", "Linearizable reads without an answer yet", metrics.waiting_reads.clone());
        registry.register_with_unit(
            "snapshot_last_duration",
            "Duration of writing the last snapshot",
            Unit::Seconds,
            metrics.snapshot_seconds.clone(),
        );
        registry.register_with_unit("snapshot_last_size", "Size of the last snapshot", Unit::Bytes, metrics.snapshot_bytes.clone());
        registry.register("snapshots", "Snapshots written since the start", metrics.snapshots.clone());
        registry.register("tenants", "Tenants in the state", metrics.tenants.clone());
        registry.register("tenants_pending", "Tenants that fit nowhere yet", metrics.pending.clone());
        registry.register("clusters", "Clusters, by state", metrics.clusters.clone());
        registry.register("cluster_conditions", "Clusters with a condition, whatever their state", metrics.conditions.clone());
        registry.register("tenants_misplaced", "Tenants whose constraints do not hold in their clusters", metrics.misplaced.clone());
        registry.register("rollouts", "Roll-outs that have not ended, by state", metrics.rollouts.clone());
        registry.register("plans", "Stored plans, by state", metrics.plans.clone());
        registry.register("plan_moves", "Moves of queued, running and paused plans, by state", metrics.plan_moves.clone());
        registry.register("headroom_tenants", "Average tenants that still fit after the worst failure of a kind", metrics.headroom.clone());
        registry.register("connections", "Open connections, by listener", metrics.connections.clone());
        registry.register("connections_refused", "TLS handshakes refused since the start, by listener", refused);
        registry.register(
            "connections_closed",
            "Connections closed since the start because their certificate was no longer valid, by listener",
            closed,
        );
        registry.register("watchers", "Open watches", metrics.watchers.clone());
        registry.register_with_unit(
            "certificate_expiry_timestamp",
            "When a certificate of this replica expires, since 1970",
            Unit::Seconds,
            metrics.expiries.clone(),
        );
        Self { registry, ..metrics }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct StateLabel {
    state: &'static str,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct ListenerLabel {
    listener: &'static str,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct CertificateLabel {
    certificate: &'static str,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct ConditionLabel {
    condition: &'static str,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct FailureLabel {
    failure: &'static str,
}

impl Metrics {
    /// All metrics in the OpenMetrics text format.
    #[must_use]
    pub fn encode(&self) -> String {
        let mut text = String::new();
        // Writing to a string does not fail.
        let _ = prometheus_client::encoding::text::encode(&mut text, &self.registry);
        text
    }

    pub(crate) fn client_listener(&self) -> &Arc<ListenerCounts> {
        &self.client_listener
    }

    pub(crate) fn peer_listener(&self) -> &Arc<ListenerCounts> {
        &self.peer_listener
    }

    /// Updates the metrics that the state, the listeners and the history of watches count. The update runs for each scrape, which costs less than an
    /// update at every change.
    pub fn scrape(&self, state: &State, watchers: usize) {
        let whole = |count: usize| i64::try_from(count).unwrap_or(i64::MAX);
        self.watchers.set(whole(watchers));
        self.tenants.set(whole(state.tenant_count()));
        self.pending.set(whole(state.pending_count()));
        self.misplaced.set(whole(state.misplaced_count()));
        self.capacity.scrape(state);
        self.troubles.scrape(state);
        // A rented cluster has no capacity until it is ready, which is no problem.
        let in_service = state.clusters().filter(|cluster| cluster.rented != Some(Resources::default()));
        self.scrape_plans(state);
        for (condition, count) in [
            ("silent", state.clusters().filter(|cluster| cluster.silent).count()),
            ("overfull", state.clusters().filter(|cluster| state.ledger().overfull(cluster.id)).count()),
            ("no_capacity", in_service.filter(|cluster| state.ledger().has_no_capacity(cluster.id)).count()),
        ] {
            self.conditions.get_or_create(&ConditionLabel { condition }).set(whole(count));
        }
        for (name, states) in ROLLOUT_STATES {
            let count = state.rollouts().filter(|rollout| states.contains(&rollout.state)).count();
            self.rollouts.get_or_create(&StateLabel { state: name }).set(whole(count));
        }
        let mut by_state = STATES.map(|(state, name)| (state, name, 0_i64));
        for cluster in state.clusters() {
            let now = state.cluster_state(cluster.id);
            for (known, _, count) in &mut by_state {
                *count += i64::from(now.as_ref() == Some(known));
            }
        }
        for (_, name, count) in by_state {
            self.clusters.get_or_create(&StateLabel { state: name }).set(count);
        }
        for (listener, counts) in [("client", &self.client_listener), ("peer", &self.peer_listener)] {
            let label = ListenerLabel { listener };
            let read = |count: &AtomicU64| i64::try_from(count.load(Ordering::Relaxed)).unwrap_or(i64::MAX);
            self.connections.get_or_create(&label).set(read(&counts.open));
        }
    }

    fn scrape_plans(&self, state: &State) {
        for run_state in RunState::ALL {
            let plans = state.plans().map(|(_, run)| i64::from(run.state == run_state));
            self.plans.get_or_create(&StateLabel { state: run_state.name() }).set(plans.sum());
        }
        let mut counts = [("waiting", 0), ("moving", 0), ("done", 0), ("skipped", 0), ("failed", 0)];
        for move_state in state.plans().filter(|(_, run)| run.state.is_active()).flat_map(|(_, run)| &run.moves) {
            let position = match move_state {
                MoveState::Waiting => 0,
                MoveState::Moving => 1,
                MoveState::Done => 2,
                MoveState::Skipped(_) => 3,
                MoveState::Failed(_) => 4,
            };
            counts[position].1 += 1;
        }
        for (name, count) in counts {
            self.plan_moves.get_or_create(&StateLabel { state: name }).set(count);
        }
        for (failure, name) in [(Failure::Cluster, "cluster"), (Failure::Region, "region")] {
            self.headroom.get_or_create(&FailureLabel { failure: name }).set(headroom(state.ledger(), failure).spare());
        }
    }

    pub(crate) fn certificates(&self, expiries: &[Expiry]) {
        for expiry in expiries {
            self.expiries.get_or_create(&CertificateLabel { certificate: expiry.certificate }).set(expiry.not_after_unix_s);
        }
    }

    pub(crate) fn raft_status(&self, raft_status: &RaftStatus) {
        self.term.set(i64::try_from(raft_status.term).unwrap_or(i64::MAX));
        self.leading.set(i64::from(raft_status.leading));
        let members = raft_status.membership.voters.len() + raft_status.membership.learners.len();
        self.members.set(i64::try_from(members).unwrap_or(i64::MAX));
    }

    pub(crate) fn applied(&self, index: u64, commands: usize) {
        self.applied_index.set(index);
        self.commands.inc_by(commands as u64);
    }

    pub(crate) fn batch(&self, requests: usize) {
        self.batch.observe(f64::from(u32::try_from(requests).unwrap_or(u32::MAX)));
    }

    pub(crate) fn log_synced(&self, took: Duration, bytes: usize) {
        self.sync_seconds.observe(took.as_secs_f64());
        self.sync_bytes.inc_by(bytes as u64);
    }

    pub(crate) fn snapshot_taken(&self, took: Duration, bytes: u64) {
        self.snapshot_seconds.set(took.as_secs_f64());
        self.snapshot_bytes.set(bytes);
        self.snapshots.inc();
    }

    pub(crate) fn queues(&self, requests: usize, reads: usize) {
        self.waiting_requests.set(i64::try_from(requests).unwrap_or(i64::MAX));
        self.waiting_reads.set(i64::try_from(reads).unwrap_or(i64::MAX));
    }

    pub(crate) fn outcome(&self, outcome: &Outcome) {
        let result = match outcome {
            Outcome::Done(Done::Placed { .. }) => Result::Placed,
            Outcome::Done(Done::Pending { .. }) => Result::Pending,
            Outcome::Done(Done::Changed { .. }) => Result::Changed,
            Outcome::Rejected(rejection) => {
                self.rejections.get_or_create(&CauseLabel { cause: cause(rejection) }).inc();
                Result::Rejected
            }
        };
        self.outcomes.get_or_create(&ResultLabel { result }).inc();
    }
}

fn cause(rejection: &Rejection) -> &'static str {
    match rejection {
        Rejection::Stale => "stale",
        Rejection::NotFound { .. } => "not_found",
        Rejection::AlreadyExists { .. } => "already_exists",
        Rejection::Conflict { .. } => "conflict",
        Rejection::RequestIdReused => "request_id_reused",
        Rejection::RequestIdExpired { .. } => "request_id_expired",
        Rejection::Unplaceable { .. } => "unplaceable",
        Rejection::PendingFull { .. } => "pending_full",
        Rejection::QuotaExceeded { .. } => "quota_exceeded",
        Rejection::Invalid { .. } => "invalid",
        Rejection::InUse { .. } => "in_use",
        Rejection::Fenced { .. } => "fenced",
        Rejection::Broken { .. } => "broken",
    }
}

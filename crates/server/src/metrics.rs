//! The Prometheus metrics of a replica. No label ever contains a tenant.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use prometheus_client::encoding::{EncodeLabelSet, EncodeLabelValue};
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::registry::{Metric, Registry, Unit};
use roadstead_consensus::interface::RaftStatus;
use roadstead_core::model::plan::{MoveState, RunState};
use roadstead_core::model::rollout::RolloutState;
use roadstead_core::model::{ClusterState, Done, Failure, Outcome, Rejection, Resources};
use roadstead_core::rules::headroom::headroom;
use roadstead_core::state::State;

use crate::capacity_metrics::CapacityMetrics;
use crate::expiry::Expiry;
use crate::listener::ListenerCounts;
use crate::sleep_metrics::SleepMetrics;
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

/// One label: its name and its value.
type Label = [(&'static str, &'static str); 1];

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
    rejections: Family<Label, Counter>,
    batch: Histogram,
    sync_seconds: Histogram,
    sync_bytes: Counter,
    waiting_requests: Gauge,
    waiting_reads: Gauge,
    snapshot_seconds: Gauge<f64, AtomicU64>,
    snapshot_bytes: Gauge<u64, AtomicU64>,
    snapshots: Counter,
    pub(crate) audit_lines_dropped: Counter,
    tenants: Gauge,
    pending: Gauge,
    misplaced: Gauge,
    rollouts: Family<Label, Gauge>,
    capacity: CapacityMetrics,
    troubles: TroubleMetrics,
    sleep: SleepMetrics,
    conditions: Family<Label, Gauge>,
    clusters: Family<Label, Gauge>,
    plans: Family<Label, Gauge>,
    plan_moves: Family<Label, Gauge>,
    headroom: Family<Label, Gauge>,
    connections: Family<Label, Gauge>,
    watchers: Gauge,
    expiries: Family<Label, Gauge>,
    pub(crate) listeners: Listeners,
}

impl Default for Metrics {
    fn default() -> Self {
        let mut registry = Registry::with_prefix("roadstead");
        let batch = Histogram::new(exponential_buckets(1.0, 2.0, 13));
        // Buckets from 50 us to 1.6 s: a fast disk syncs in 0.1 ms, a slow disk in 50 ms.
        let sync_seconds = Histogram::new(exponential_buckets(0.000_05, 2.0, 16));
        Self {
            capacity: CapacityMetrics::new(&mut registry),
            troubles: TroubleMetrics::new(&mut registry),
            sleep: SleepMetrics::new(&mut registry),
            term: plain(&mut registry, "raft_term", "Raft term"),
            leading: plain(&mut registry, "raft_leading", "1 if this replica leads"),
            members: plain(&mut registry, "raft_members", "Members of the group: voters and learners"),
            applied_index: plain(&mut registry, "raft_applied_index", "Index of the last applied entry"),
            commands: plain(&mut registry, "applied_commands", "Commands applied since the start"),
            outcomes: plain(&mut registry, "requests", "Requests that this replica answered as the leader, by result"),
            rejections: plain(&mut registry, "rejections", "Requests that this replica rejected as the leader, by cause"),
            batch: register(&mut registry, "batch_requests", "Requests in one log entry", None, batch),
            sync_seconds: register(&mut registry, "log_sync", "Duration of one synced write to the log", Some(Unit::Seconds), sync_seconds),
            sync_bytes: with_unit(&mut registry, "log_written", "Bytes of entries written to the log", Unit::Bytes),
            waiting_requests: plain(&mut registry, "waiting_requests", "Requests without an answer yet"),
            waiting_reads: plain(&mut registry, "waiting_reads", "Linearizable reads without an answer yet"),
            snapshot_seconds: with_unit(&mut registry, "snapshot_last_duration", "Duration of writing the last snapshot", Unit::Seconds),
            snapshot_bytes: with_unit(&mut registry, "snapshot_last_size", "Size of the last snapshot", Unit::Bytes),
            snapshots: plain(&mut registry, "snapshots", "Snapshots written since the start"),
            tenants: plain(&mut registry, "tenants", "Tenants in the state, without spares"),
            pending: plain(&mut registry, "tenants_pending", "Tenants that fit nowhere yet"),
            clusters: plain(&mut registry, "clusters", "Clusters, by state"),
            conditions: plain(&mut registry, "cluster_conditions", "Clusters with a condition, whatever their state"),
            misplaced: plain(&mut registry, "tenants_misplaced", "Tenants whose constraints do not hold in their clusters"),
            rollouts: plain(&mut registry, "rollouts", "Roll-outs that have not ended, by state"),
            plans: plain(&mut registry, "plans", "Stored plans, by state"),
            plan_moves: plain(&mut registry, "plan_moves", "Moves of queued, running and paused plans, by state"),
            headroom: plain(&mut registry, "headroom_tenants", "Average tenants that still fit after the worst failure of a kind"),
            connections: plain(&mut registry, "connections", "Open connections, by listener"),
            listeners: Listeners::new(&mut registry),
            audit_lines_dropped: plain(&mut registry, "audit_lines_dropped", "Lines that the audit log has lost since the start"),
            watchers: plain(&mut registry, "watchers", "Open watches"),
            expiries: with_unit(
                &mut registry,
                "certificate_expiry_timestamp",
                "When a certificate of this replica expires, since 1970",
                Unit::Seconds,
            ),
            registry,
        }
    }
}

/// Adds a metric to the registry, and returns a handle for updates.
fn register<M: Metric + Clone>(registry: &mut Registry, name: &str, help: &str, unit: Option<Unit>, metric: M) -> M {
    match unit {
        Some(unit) => registry.register_with_unit(name, help, unit, metric.clone()),
        None => registry.register(name, help, metric.clone()),
    }
    metric
}

fn plain<M: Metric + Clone + Default>(registry: &mut Registry, name: &str, help: &str) -> M {
    register(registry, name, help, None, M::default())
}

fn with_unit<M: Metric + Clone + Default>(registry: &mut Registry, name: &str, help: &str, unit: Unit) -> M {
    register(registry, name, help, Some(unit), M::default())
}

/// The counts of both listeners.
#[derive(Debug)]
pub(crate) struct Listeners {
    pub(crate) client: Arc<ListenerCounts>,
    pub(crate) peer: Arc<ListenerCounts>,
}

impl Listeners {
    fn new(registry: &mut Registry) -> Self {
        let refused: Family<Label, Counter> = plain(registry, "connections_refused", "TLS handshakes refused since the start, by listener");
        let help = "Connections closed since the start because their certificate was no longer valid, by listener";
        let closed: Family<Label, Counter> = plain(registry, "connections_closed", help);
        let counts = |listener| {
            let label: Label = [("listener", listener)];
            let (refused, closed) = (refused.get_or_create(&label).clone(), closed.get_or_create(&label).clone());
            Arc::new(ListenerCounts { refused, closed, ..ListenerCounts::default() })
        };
        Self { client: counts("client"), peer: counts("peer") }
    }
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

    /// Updates the metrics that the state, the listeners and the history of watches count. The update runs for each scrape, which costs less than an
    /// update at every change.
    pub fn scrape(&self, state: &State, watchers: usize) {
        let whole = |count: usize| i64::try_from(count).unwrap_or(i64::MAX);
        self.watchers.set(whole(watchers));
        self.tenants.set(whole(state.tenant_count() - state.spares().count()));
        self.pending.set(whole(state.pending_count()));
        self.misplaced.set(whole(state.misplaced_count()));
        self.capacity.scrape(state);
        self.troubles.scrape(state);
        self.sleep.scrape(state);
        // A rented cluster has no capacity until it is ready, which is no problem.
        let in_service = state.clusters().filter(|cluster| cluster.rented != Some(Resources::default()));
        self.scrape_plans(state);
        for (condition, count) in [
            ("silent", state.clusters().filter(|cluster| cluster.silent).count()),
            ("overfull", state.clusters().filter(|cluster| state.ledger().overfull(cluster.id)).count()),
            ("no_capacity", in_service.filter(|cluster| state.ledger().has_no_capacity(cluster.id)).count()),
        ] {
            self.conditions.get_or_create(&[("condition", condition)]).set(whole(count));
        }
        for (name, states) in ROLLOUT_STATES {
            let count = state.rollouts().filter(|rollout| states.contains(&rollout.state)).count();
            self.rollouts.get_or_create(&[("state", name)]).set(whole(count));
        }
        for (wanted, name) in STATES {
            let count = state.clusters().filter(|cluster| state.cluster_state(cluster.id) == Some(wanted)).count();
            self.clusters.get_or_create(&[("state", name)]).set(whole(count));
        }
        for (listener, counts) in [("client", &self.listeners.client), ("peer", &self.listeners.peer)] {
            let label = [("listener", listener)];
            let read = |count: &AtomicU64| i64::try_from(count.load(Ordering::Relaxed)).unwrap_or(i64::MAX);
            self.connections.get_or_create(&label).set(read(&counts.open));
        }
    }

    fn scrape_plans(&self, state: &State) {
        for run_state in RunState::ALL {
            let plans = state.plans().map(|(_, run)| i64::from(run.state == run_state));
            self.plans.get_or_create(&[("state", run_state.name())]).set(plans.sum());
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
            self.plan_moves.get_or_create(&[("state", name)]).set(count);
        }
        for (failure, name) in [(Failure::Cluster, "cluster"), (Failure::Region, "region")] {
            self.headroom.get_or_create(&[("failure", name)]).set(headroom(state.ledger(), failure).spare());
        }
    }

    pub(crate) fn certificates(&self, expiries: &[Expiry]) {
        for expiry in expiries {
            self.expiries.get_or_create(&[("certificate", expiry.certificate)]).set(expiry.not_after_unix_s);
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
                self.rejections.get_or_create(&[("cause", cause(rejection))]).inc();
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
        Rejection::RequestKeysFull { .. } => "request_keys_full",
        Rejection::QuotaExceeded { .. } => "quota_exceeded",
        Rejection::Invalid { .. } => "invalid",
        Rejection::InUse { .. } => "in_use",
        Rejection::Fenced { .. } => "fenced",
        Rejection::Broken { .. } => "broken",
    }
}

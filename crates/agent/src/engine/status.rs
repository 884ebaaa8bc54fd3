//! The current status of the cluster and its tenants: everything that a report can contain.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use roadstead_api::v1;
use roadstead_core::model::intent::TenantIntent;
use roadstead_core::model::migration::{GateState, MoverSupport, ObservedProgress};
use roadstead_core::model::sleep::SeenSleep;
use roadstead_core::model::static_volumes::StaticVolumes;
use roadstead_core::model::{Capacity, ClusterDetails, ClusterEntry, ClusterInfo, GrowthRoom, Revision, Role, TenantId, Timestamp};
use roadstead_core::reconcile::{Condition, Step, TenantSeen};
use roadstead_wire::clone::DeletionMark;

use super::backups::Backups;
use super::deletion_marks::DeletionMarks;
use super::intent::ReceivedIntent;
use super::movers::{MoverReport, Movers};
use super::observations::Observations;
use super::orphans::Orphans;
use super::planner::Planner;
use super::sleepers::Sleepers;
use super::workers::Workers;
use crate::interpreter::{ClusterFacts, DesiredTenant};

/// Replaces the observation of every tenant while the cluster cannot be observed.
static UNOBSERVED: LazyLock<TenantSeen> = LazyLock::new(TenantSeen::default);

/// The status of one tenant.
pub(super) struct TenantStatus<'a> {
    pub(super) intent: &'a TenantIntent,
    pub(super) seen: &'a TenantSeen,
    pub(super) condition: Condition,
    /// Digest of the class that the tenant was rendered from; empty if the tenant could not be rendered.
    pub(super) class_digest: &'a str,
    /// Why the tenant stays awake although it has an idle time.
    pub(super) sleep_obstacle: Option<&'a str>,
    pub(super) late_backups: Option<&'a str>,
    /// The mark that the tenant's earlier store still lacks.
    pub(super) unwritten_mark: Option<&'a DeletionMark>,
}

pub(super) struct ClusterStatus<'a> {
    /// The newest generation that any agent of the cluster has acted on. A complete report is only sent if this generation has the same
    /// incarnation as the placement service's request.
    pub(super) generation: Revision,
    /// Whether all workers have finished and all tenants of the newest intent were observed. This is required for a complete report.
    pub(super) is_settled: bool,
    /// All tenants of the intent, sorted by id.
    pub(super) intent: &'a [TenantIntent],
    /// The tenants whose status is known, sorted by id.
    pub(super) tenants: Vec<TenantStatus<'a>>,
    /// The tenants that [rest](Observations::rest), and whose last report still holds; sorted. They are not in `tenants` and `sleep`.
    pub(super) omitted: &'a [TenantId],
    /// Tenants in the cluster that the intent does not name.
    pub(super) orphans: Vec<(TenantId, &'a TenantSeen)>,
    /// The namespaces of these tenants; `None` until they are known.
    pub(super) orphan_namespaces: Option<&'a [String]>,
    /// UID of the cluster's namespace `kube-system`.
    pub(super) uid: &'a str,
    /// The cluster's name.
    pub(super) cluster: &'a str,
    /// `None` until the orphans are known, because the orphans' resources count as used by others.
    pub(super) capacity: Option<&'a Capacity>,
    /// `None` as long as `capacity` is `None`.
    pub(super) growth: Option<&'a GrowthRoom>,
    /// `None` as long as `capacity` is `None`. A rented cluster that reports no orphans may be destroyed.
    pub(super) info: Option<ClusterInfo>,
    pub(super) details: &'a ClusterDetails,
    /// Where traffic from outside enters the cluster; `None` until the first intent shows what its tenants use.
    pub(super) entry: Option<ClusterEntry>,
    pub(super) static_volumes: &'a StaticVolumes,
    /// Whether tenants can move from and to the cluster.
    pub(super) mover_support: MoverSupport,
    /// The CSI drivers whose disks the agent may reattach.
    pub(super) shared_drivers: &'a [String],
    /// See [`super::Settings::reported`].
    pub(super) settings: &'a str,
    /// The key for given secrets, and copies for other clusters; `None` until the key is loaded.
    pub(super) secrets: Option<&'a v1::SecretsReport>,
    /// What the intent does not show yet about backups.
    pub(super) backups: Vec<v1::BackupNews>,
    /// The tenants that should run here, sorted by id.
    pub(super) sleep: Vec<SeenSleep>,
    /// The movers of tenants that move.
    pub(super) movers: Vec<MoverReport>,
    /// The progress of the copies that this cluster sends.
    pub(super) copies: Vec<ObservedProgress>,
    pub(super) time: Timestamp,
}

/// The parts of the engine from which the status is collected.
pub(super) struct Sources<'a> {
    /// See [`ClusterStatus::generation`].
    pub(super) generation: Revision,
    pub(super) intent: &'a ReceivedIntent,
    pub(super) observations: &'a Observations,
    /// See [`ClusterStatus::omitted`].
    pub(super) omitted: &'a [TenantId],
    pub(super) planner: &'a Planner,
    pub(super) orphans: &'a Orphans,
    pub(super) workers: &'a Workers,
    pub(super) movers: &'a Movers,
    pub(super) backups: &'a Backups,
    pub(super) deletion_marks: &'a DeletionMarks,
    pub(super) sleepers: &'a Sleepers,
    /// Whether tenants can move from and to this cluster, and the address of the cluster's relay.
    pub(super) mover_support: MoverSupport,
    /// The CSI drivers whose disks the agent may reattach.
    pub(super) shared_drivers: &'a [String],
    /// See [`super::Settings::reported`].
    pub(super) settings: &'a str,
    pub(super) time: Timestamp,
}

impl<'a> Sources<'a> {
    pub(super) fn collect(&self, facts: &'a ClusterFacts, gate: impl Fn(&DesiredTenant) -> GateState) -> ClusterStatus<'a> {
        let Self {
            generation,
            intent,
            observations,
            omitted,
            planner,
            orphans,
            workers,
            movers,
            backups,
            deletion_marks: _,
            sleepers,
            ref mover_support,
            shared_drivers,
            settings,
            time,
        } = *self;
        let count = |number: usize| u32::try_from(number).unwrap_or(u32::MAX);
        let orphans_seen: Vec<_> = orphans.tenants().iter().filter_map(|id| Some((*id, self.seen(*id)?))).collect();
        let is_decided = planner.has_decided(intent.generation());
        ClusterStatus {
            generation,
            is_settled: is_decided && workers.are_idle() && observations.are_complete(),
            intent: &intent.cluster().tenants,
            tenants: self.tenants(is_decided),
            omitted,
            uid: &facts.uid,
            cluster: intent.cluster_name(),
            capacity: orphans.are_known().then_some(&facts.capacity),
            growth: orphans.are_known().then_some(&facts.growth),
            info: orphans.are_known().then(|| ClusterInfo {
                version: facts.version.clone(),
                agent: env!("CARGO_PKG_VERSION").to_owned(),
                nodes: facts.nodes,
                ready_nodes: facts.ready_nodes,
                orphans: count(orphans_seen.len()),
                held_back: count(planner.held_back()),
            }),
            orphans: orphans_seen,
            orphan_namespaces: orphans.namespaces(),
            details: &facts.details,
            entry: intent.entry_support().map(|support| ClusterEntry { support: Some(support.clone()), ..facts.entry.clone() }),
            secrets: intent.secrets_report(),
            backups: backups.report(),
            sleep: if is_decided { sleepers.report(intent.tenants(), omitted) } else { Vec::new() },
            static_volumes: &facts.static_volumes,
            mover_support: mover_support.clone(),
            shared_drivers,
            settings,
            movers: movers
                .states(|id| self.seen(id).filter(|_| is_decided && observations.is_known(id) && !workers.has(id)), gate)
                .collect(),
            copies: movers.progress().collect(),
            time,
        }
    }

    /// Returns the status of all tenants whose state is known. While the cluster cannot be observed, returns every tenant with the cause of
    /// the failure.
    fn tenants(&self, is_decided: bool) -> Vec<TenantStatus<'a>> {
        let steps = self.planner.steps().iter().filter(|(id, _)| self.omitted.binary_search(id).is_err());
        let steps: BTreeMap<TenantId, &Step> = steps.map(|(id, step)| (*id, step)).collect();
        let is_failing = self.observations.failure().is_some();
        let is_known =
            |id: TenantId| self.omitted.binary_search(&id).is_err() && (is_failing || is_decided && self.observations.is_known(id));
        let status = |intent: &'a TenantIntent| {
            let (seen, condition) = (self.seen(intent.id)?, self.condition(intent.id, steps.get(&intent.id).copied())?);
            // The worker may have changed the tenant since the last observation, so the tenant is reported after the worker has finished.
            // Only a loss is reported at once, because no worker can undo it, and the wait for a slow worker, which proves no phase.
            let waits =
                matches!(condition, Condition::Progressing(_) | Condition::Late(_)) && matches!(intent.role, Role::Run | Role::Stopped);
            if self.workers.has(intent.id) && (seen.stopped || !(is_loss(&condition) || waits && self.workers.is_slow(intent.id))) {
                return None;
            }
            Some(TenantStatus {
                intent,
                seen,
                condition,
                class_digest: self.intent.class_digest(intent.id),
                sleep_obstacle: self.sleepers.obstacle(intent.id),
                late_backups: self.backups.lateness(intent.id),
                unwritten_mark: self.deletion_marks.unwritten(intent.id),
            })
        };
        self.intent.cluster().tenants.iter().filter(|intent| is_known(intent.id)).filter_map(status).collect()
    }

    fn seen(&self, id: TenantId) -> Option<&'a TenantSeen> {
        if self.observations.failure().is_some() { Some(&UNOBSERVED) } else { self.observations.tenant(id) }
    }

    fn condition(&self, id: TenantId, step: Option<&Step>) -> Option<Condition> {
        let condition = step.map(|step| self.planner.condition(id, step, self.intent.ready_within(id), self.time));
        let condition = condition.map(|condition| match condition {
            Condition::Absent if self.deletion_marks.is_awaited(id) => {
                Condition::Progressing("its backup store has not recorded the deletion yet".to_owned())
            }
            other => other,
        });
        let Some(failure) = self.observations.failure() else { return condition };
        // No worker can undo a loss, so an earlier observation of a loss is still valid.
        let loss = condition.filter(|condition| is_loss(condition) && self.observations.tenant(id).is_some());
        Some(loss.unwrap_or_else(|| Condition::Blocked(failure.to_string())))
    }
}

/// Whether a volume or a generated secret of the tenant is permanently lost.
fn is_loss(condition: &Condition) -> bool {
    matches!(condition, Condition::VolumeLost(_) | Condition::SecretLost(_))
}

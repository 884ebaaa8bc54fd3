//! The trait that each kind of cluster implements: Kubernetes ([`crate::kube`]), and folders with processes ([`crate::local`]).
//!
//! An interpreter observes tenants and carries out actions. It decides nothing: [`roadstead_core::reconcile`] chooses the actions.

use std::collections::{BTreeMap, BTreeSet};
use std::future::Future;
use std::time::Duration;

use roadstead_api::v1::{GetAddressesResponse, GetLogsRequest, GetLogsResponse, ObjectDiff, TenantNotice};
use roadstead_class::{Rendered, SecretPlan};
use roadstead_core::model::backup::StoreSpec;
use roadstead_core::model::intent::VolumeIntent;
use roadstead_core::model::migration::GateState;
use roadstead_core::model::shared_storage::VolumeFacts;
use roadstead_core::model::static_volumes::StaticVolumes;
use roadstead_core::model::{Capacity, ClusterDetails, ClusterEntry, GrowthRoom, Millis, Name, Revision, TenantId, Timestamp};
use roadstead_core::reconcile::{Action, TenantSeen};
use roadstead_seal::ClusterKey;
use roadstead_wire::clone::DeletionMark;
use tokio::sync::watch;

use crate::backup::{Credentials, Ending, Repository, TenantData};
use crate::copier::{Copier, CopyPart, Reach};
use crate::instance::{GeneratedValue, Unanswered};

/// How long a container or process without a probe may need to start. See [`TenantSeen::may_crash_at_start`].
pub(crate) const UNPROBED_START: Duration = Duration::from_secs(120);

pub use crate::desired::DesiredTenant;
pub use crate::failed::Failed;

/// Facts about a cluster apart from its tenants.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ClusterFacts {
    /// UID of the namespace `kube-system`, or another unique text without Kubernetes.
    pub uid: String,
    /// The nodes' allocatable resources, and the amount used by workloads that the placement service does not count.
    pub capacity: Capacity,
    /// The capacity that autoscalers may still add and that counts as room for tenants.
    pub growth: GrowthRoom,
    /// Version of Kubernetes, as in `v1.34.4`; `local` without Kubernetes.
    pub version: String,
    /// Number of ready nodes.
    pub ready_nodes: u32,
    /// Number of all nodes.
    pub nodes: u32,
    /// Details that are shown to operators.
    pub details: ClusterDetails,
    /// Where traffic from outside enters the cluster.
    pub entry: ClusterEntry,
    /// Volumes that administrators create by hand for tenants.
    pub static_volumes: StaticVolumes,
}

/// Tenants whose removal began recently, with the start time of the removal.
pub type RecentRemovals = BTreeMap<TenantId, Timestamp>;

/// Tenants or volumes that exist in the cluster but not in the intent. Their resources count as [`Capacity::used_by_others`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Uncounted<'a> {
    /// All tenants that the intent does not name.
    Tenants(&'a [TenantId]),
    /// Names of all PersistentVolumes that tenants still have although their intent no longer contains the volume.
    Volumes(BTreeSet<Box<str>>),
    /// Names of all PersistentVolumes that may be larger than their size in the intent, each with this size in bytes. Only the bytes beyond
    /// this size are uncounted.
    Oversized(BTreeMap<Box<str>, u64>),
}

/// What has changed in a cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Changes {
    /// Tenants whose objects or processes have changed.
    pub tenants: Vec<TenantId>,
    /// Whether facts about the cluster may have changed.
    pub cluster: bool,
}

/// Observes and changes one cluster. Cheap to clone: each worker has a copy.
pub trait Interpreter: Clone + Send + Sync + 'static {
    /// How long the result of an action may take to become visible. The engine starts no new action for the tenant during this time.
    const SETTLE_TIME: Duration = Duration::from_millis(300);
    /// Whether the engine may drop the future of [`Action::Stop`] when the tenant should run again.
    const CAN_INTERRUPT_STOP: bool = true;

    /// Reads the newest generation that any agent of this cluster has acted on. From then on, this agent ignores intents with an older
    /// generation.
    ///
    /// # Errors
    /// The generation cannot be read. The agent must not act.
    fn load_generation(&self) -> impl Future<Output = Result<Revision, Failed>> + Send;

    /// Stores the generation of an intent. This must succeed before the first action for that intent. The stored generation never
    /// decreases.
    ///
    /// # Errors
    /// The generation cannot be stored. The agent must not act on the intent.
    fn store_generation(&self, generation: Revision) -> impl Future<Output = Result<(), Failed>> + Send;

    /// Reads which removals the agents of this cluster have begun recently, with their start times (wall time).
    ///
    /// # Errors
    /// The removals cannot be read. The agent must not act.
    fn load_removals(&self) -> impl Future<Output = Result<RecentRemovals, Failed>> + Send;

    /// Stores the recent removals, including removals that are about to begin, and returns the stored removals. If another agent has stored
    /// removals that this agent has not read yet, stores nothing and returns the other agent's removals.
    ///
    /// # Errors
    /// The removals cannot be stored. No new removal may begin.
    fn store_removals(&self, removals: &RecentRemovals) -> impl Future<Output = Result<RecentRemovals, Failed>> + Send;

    /// Reads the key with which all agents of this cluster open the secrets that callers give to tenants. Creates the key if the cluster
    /// has none.
    ///
    /// # Errors
    /// The key cannot be read or stored.
    fn load_secret_key(&self) -> impl Future<Output = Result<ClusterKey, Failed>> + Send;

    /// Compares a tenant's objects with the rendered objects. Sends no requests.
    ///
    /// # Errors
    /// The error names the objects that must be listed or read first.
    fn observe(&self, tenant: &DesiredTenant) -> Result<TenantSeen, Failed>;

    /// Finds the tenants in the cluster that the intent does not name (`is_named` returns false), with their state.
    ///
    /// # Errors
    /// The error names the objects that must be listed or read first.
    fn find_orphans(&self, is_named: impl Fn(TenantId) -> bool) -> Result<Vec<(TenantId, TenantSeen)>, Failed>;

    /// Keeps an operator from deleting a stopped orphan together with something outside of the cluster.
    fn guard_orphan(&self, _id: TenantId) -> impl Future<Output = Result<(), Failed>> + Send {
        async { Ok(()) }
    }

    /// The state of one tenant that the intent does not name; `None` if it is unknown.
    fn observe_orphan(&self, _id: TenantId) -> Option<TenantSeen> {
        None
    }

    /// Carries out an action. An action can safely be repeated.
    ///
    /// # Errors
    /// The action failed, or another agent of this cluster has acted on a newer generation than this agent.
    fn execute(&self, tenant: &DesiredTenant, action: &Action) -> impl Future<Output = Result<(), Failed>> + Send;

    /// Returns what would change if the tenant's objects were applied as rendered. Changes nothing, and never returns a secret's data.
    ///
    /// # Errors
    /// The differences cannot be determined.
    fn diff(&self, tenant: &DesiredTenant) -> impl Future<Output = Result<Vec<ObjectDiff>, Failed>> + Send;

    /// Returns messages for operators about problems that the tenant would have. These problems are not visible in the diff of its objects.
    fn diff_notes(&self, _tenant: &DesiredTenant) -> impl Future<Output = Vec<String>> + Send {
        std::future::ready(Vec::new())
    }

    /// Finds the URLs of a tenant, and the outside addresses of its open ports.
    ///
    /// # Errors
    /// The tenant cannot be rendered, or a request fails.
    fn addresses(&self, _tenant: &DesiredTenant) -> impl Future<Output = Result<GetAddressesResponse, Unanswered>> + Send {
        std::future::ready(Err(Failed::Refused("this kind of cluster has no addresses".to_owned()).into()))
    }

    /// Reads one key of a secret that the tenant's class generates.
    ///
    /// # Errors
    /// The secret does not exist yet, is lost, or cannot be read.
    fn generated_value(
        &self,
        _tenant: &DesiredTenant,
        _plan: &SecretPlan,
        _key: &str,
    ) -> impl Future<Output = Result<GeneratedValue, Unanswered>> + Send {
        std::future::ready(Err(Failed::Refused("this kind of cluster has no secrets".to_owned()).into()))
    }

    /// Reads the logs of a tenant's own containers.
    ///
    /// # Errors
    /// The agent may not read logs, the cursor is malformed, or the containers cannot be listed.
    fn logs(&self, _tenant: &DesiredTenant, _request: &GetLogsRequest) -> impl Future<Output = Result<GetLogsResponse, Unanswered>> + Send {
        std::future::ready(Err(Failed::Refused("this kind of cluster has no logs".to_owned()).into()))
    }

    /// Returns the notices of all actions since the last call, oldest first.
    fn take_notices(&self) -> Vec<TenantNotice> {
        Vec::new()
    }

    /// Reads the variables with which restic reaches a store.
    ///
    /// # Errors
    /// They cannot be read, or this cluster cannot use such a store.
    fn store_credentials(&self, _store: &StoreSpec) -> impl Future<Output = Result<Credentials, Failed>> + Send {
        std::future::ready(Ok(Credentials::new()))
    }

    /// Prepares a backup or a restore of a tenant.
    ///
    /// # Errors
    /// This cluster cannot reach its tenants' files.
    fn open_data(&self, _tenant: &DesiredTenant) -> Result<Box<dyn TenantData>, Failed> {
        Err(Failed::Refused("this kind of cluster makes no backups".to_owned()))
    }

    /// Records in a repository why its tenant has left it. Without an `ending`, removes these marks.
    ///
    /// # Errors
    /// The store cannot be reached, or refuses the change.
    fn mark_repository(
        &self,
        repository: Repository,
        mark: &DeletionMark,
        ending: Option<&Ending>,
    ) -> impl Future<Output = Result<(), Failed>> + Send {
        async move {
            match ending {
                Some(ending) => repository.mark(ending, mark.revision, mark.may_create).await,
                None => repository.remove_deletion_marks().await,
            }
        }
    }

    /// One side of a copy, see [`Copier`].
    type Copier: Copier;

    /// Why tenants cannot move from or to this cluster, as a message for operators; empty if they can.
    fn move_problem(&self) -> String;

    /// Finds what prevents this cluster from taking part in the tenant's move, as source or target. Changes nothing. The texts are for
    /// operators.
    ///
    /// # Errors
    /// The cluster cannot be examined at present.
    fn move_obstacles(&self, _tenant: &DesiredTenant) -> impl Future<Output = Result<Vec<String>, Failed>> + Send {
        std::future::ready(Ok(Vec::new()))
    }

    /// The CSI drivers whose disks this cluster may reattach instead of copying them.
    fn shared_drivers(&self) -> &[String] {
        &[]
    }

    /// Finds out what stores each volume of a tenant that leaves this cluster. Changes nothing.
    ///
    /// # Errors
    /// The cluster cannot be examined at present.
    fn volume_facts(&self, _tenant: &DesiredTenant) -> impl Future<Output = Result<Vec<VolumeFacts>, Failed>> + Send {
        std::future::ready(Ok(Vec::new()))
    }

    /// How this side of a copy and the other side reach each other.
    fn reach(&self) -> Reach;

    /// Starts one side of a copy of the tenant's volumes.
    ///
    /// # Errors
    /// The volumes do not exist yet, or cannot be reached.
    fn start_copy(&self, tenant: &DesiredTenant, part: CopyPart) -> impl Future<Output = Result<Self::Copier, Failed>> + Send;

    /// Records that another cluster takes the tenant over. The tenant cannot start here again in its present epoch.
    ///
    /// # Errors
    /// The handover cannot be recorded. The other cluster must not start the tenant.
    fn hand_over(&self, tenant: &DesiredTenant) -> impl Future<Output = Result<(), Failed>> + Send;

    /// Called with the tenants whose volumes are being copied, backed up or restored, each with a revision of that work. The interpreter may
    /// remove everything that it has created for other copies.
    fn set_copies(&self, _copies: BTreeMap<TenantId, Revision>) {}

    /// Called in each round with all tenants, before any action for their intent begins. The interpreter starts and removes the gates of
    /// tenants that move, and ends the waits of actions for earlier intents.
    fn follow_intents(&self, _tenants: &BTreeMap<TenantId, DesiredTenant>) {}

    /// The tenants whose update waits for requests in flight.
    fn delayed_updates(&self) -> Vec<TenantId> {
        Vec::new()
    }

    /// Whether the requests of a moving tenant would be held in this cluster.
    fn gate_state(&self, _tenant: &DesiredTenant) -> GateState {
        GateState::Ready
    }

    /// For a tenant that may sleep: whether it is in use or was since the last call, and whether a gate sees all of its clients.
    fn take_use(&self, _tenant: &DesiredTenant) -> (bool, GateState) {
        (false, GateState::Failed("this kind of cluster has no gates".to_owned()))
    }

    /// Changes when a sleeping tenant gets a request.
    fn requests(&self) -> watch::Receiver<()> {
        watch::channel(()).1
    }

    /// Keeps room for this many percent of the tenants that may sleep, if the cluster would give that room away.
    fn keep_room(&self, _tenants: &BTreeMap<TenantId, DesiredTenant>, _share: u32) {}

    /// Stores the intent of the tenants that may sleep, for the next agent.
    ///
    /// # Errors
    /// It cannot be stored.
    fn store_sleepers(&self, _intent: Vec<u8>) -> impl Future<Output = Result<(), Failed>> + Send {
        std::future::ready(Ok(()))
    }

    /// Reads what [`Self::store_sleepers`] has stored last.
    ///
    /// # Errors
    /// It cannot be read at present.
    fn load_sleepers(&self) -> impl Future<Output = Result<Option<Vec<u8>>, Failed>> + Send {
        std::future::ready(Ok(None))
    }

    /// See [`TenantSeen::time_to_prove`].
    #[must_use]
    fn time_to_prove(rendered: &Rendered) -> Millis {
        rendered.time_to_prove()
    }

    /// Waits until something has changed in the cluster.
    fn next_changes(&self) -> impl Future<Output = Changes> + Send;

    /// The names of a tenant's namespaces or folders. A copy of a namespace has the same labels, so there may be several. A tenant that has
    /// taken a spare also gets the name that it would have had otherwise.
    fn namespaces_of(&self, id: TenantId) -> Vec<String> {
        vec![id.to_string()]
    }

    /// Receives all tenants that exist in the cluster but not in the intent. See [`Uncounted::Tenants`].
    fn set_orphans(&self, _orphans: &[TenantId]) {}

    /// Receives all volumes that their tenants' intent no longer contains. See [`Uncounted::Volumes`]. Called in each round, because a
    /// claim may have been bound to a PersistentVolume since the last round.
    fn set_detached_volumes(&self, _volumes: &BTreeSet<(TenantId, Name)>) {}

    /// Receives, in each round, all volumes that are larger than their size in the intent. See [`Uncounted::Oversized`].
    fn set_oversized_volumes(&self, _volumes: &[(TenantId, &VolumeIntent)]) {}

    /// Zero while the number is unknown.
    fn ready_nodes(&self) -> u32 {
        0
    }

    /// Returns the current facts about the cluster.
    ///
    /// # Errors
    /// The error names the objects that must be listed or read first.
    fn facts(&self) -> Result<ClusterFacts, Failed>;
}

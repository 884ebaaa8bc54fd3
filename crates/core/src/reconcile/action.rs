//! What an agent does for one tenant, and the condition that it reports.

use super::Part;
use crate::model::Name;

/// What an interpreter can do for a tenant. Every action may be repeated without harm.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Action {
    /// Creates the namespace, or updates its epoch to the epoch of the intent. Also records [`super::recorded_by_claim`] and a
    /// [`super::ClassMark`].
    Claim,
    /// Creates or updates a part as rendered, and deletes recorded objects of the part that are not rendered any more.
    Put(Part),
    /// Creates a volume that never existed.
    MakeVolume(Name),
    /// Expands a volume to the size in the intent.
    GrowVolume(Name),
    /// Deletes the objects that route the tenant's hostnames to the tenant.
    Unroute,
    /// Stops the tenant's workloads in the order that the class defines, and waits until they have ended.
    Stop,
    /// Deletes the volumes that a move has left behind, while the namespace stays to forward requests. Reattached volumes stay.
    DeleteVolumes,
    /// Deletes the namespace with everything in it. First carries out [`super::disk_step`] for the tenant's disks.
    Delete,
    /// Carries out [`super::disk_step`] for the tenant's shared disks. If [`super::may_bind_disks`], also gives waiting claims their disks.
    SettleDisks,
    /// Starts the next command that personalises the tenant, or records the end of the running one. Does not wait for a slow command.
    Personalise,
}

/// The condition of a tenant. The texts are messages for people.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Condition {
    /// Everything exists and is ready.
    Running,
    /// The tenant is not in the desired state yet. The text is the reason.
    Progressing(String),
    /// The tenant has been progressing for longer than its class allows ([`Memory::with_deadline`](super::Memory::with_deadline)). The text
    /// contains the allowed time and the reason.
    Late(String),
    /// Nothing runs, and every volume that was created exists.
    Stopped,
    /// No object and no volume of the tenant is left.
    Absent,
    /// A volume that existed is gone. The tenant stays stopped until an operator decides what to do.
    /// For the claims of an operator, the name is the tenant's.
    VolumeLost(Name),
    /// A generated secret is gone, but data that depends on the secret may still exist. The secret is not generated again.
    SecretLost(Name),
    /// The tenant's removal waits for an operator's approval.
    HeldBack,
    /// The tenant cannot continue until something changes. The text is the reason.
    Blocked(String),
}

/// What to do next for a tenant.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Step {
    /// The actions, in this order. If an action fails, the remaining actions are skipped.
    pub actions: Vec<Action>,
    /// The condition before the actions.
    pub condition: Condition,
}

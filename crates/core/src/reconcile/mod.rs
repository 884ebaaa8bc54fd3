//! `reconcile`: compares the intent of a cluster with the objects that exist there, and decides what to do next.
//!
//! The same code decides for all interpreters of [`Action`]: a Kubernetes cluster, folders and processes, the simulator's model. An
//! interpreter compares the rendered objects with the existing ones, [`Part`] by part, and carries actions out. Interpreters decide
//! nothing. Modules in reading order: `disks` (disks that clusters share), `seen` (what exists), `restore_guard` (outdated intents),
//! `action`, `step` (one tenant), `requests` (its gate), `sleep`, `phase` (what is reported), `limits`, `backoff`, `removal_limit` and `rollout_limit` (actions that must
//! wait), `memory` (the data that these three modules keep between calls), and `round` (a whole cluster).
//!
//! These rules hold for every state of the cluster. Each has a property test:
//! - an intent with an older generation than the cluster's causes no action;
//! - for a tenant whose namespace has a newer epoch than the intent, nothing is done;
//! - tenants that the intent does not name are not touched;
//! - only [`crate::model::Role::Absent`] deletes a tenant;
//! - a volume that ever existed is never created again;
//! - if a tenant should be stopped and has no objects, nothing is created until it begins to move;
//! - a tenant runs only under [`crate::model::Role::Run`].

mod disks;
mod seen;
mod restore_guard;
mod action;
mod step;
pub mod backup;
mod requests;
pub mod sleep;
mod phase;
mod limits;
mod backoff;
mod removal_limit;
mod rollout_limit;
mod memory;
mod round;
#[cfg(test)]
mod tests;

pub use crate::model::ORPHAN_IN_TARGET;
pub use action::{Action, Condition, Step};
pub use disks::{DiskSeen, DiskStep, DisksSeen, Sharers, disk_step, may_bind_disks, sharers_of};
pub use limits::Limits;
pub use memory::{DEFAULT_READY_WITHIN, Memory};
pub use phase::{observed_phase, presence, stopped_phase};
pub use requests::{GateJob, gate_job};
pub use restore_guard::undone_class_change;
pub use round::{Round, reconcile};
pub use seen::{ClassMark, ClusterSeen, NamespaceSeen, Part, PartSeen, TenantSeen, VolumeSeen};
pub use step::{finds_orphan, recorded_by_claim, volume_being_deleted};

//! Measures a Kubernetes cluster through watches: its capacity, the resources that the placement service does not count itself, and the
//! capacity that autoscalers may still add.
//!
//! Modules in reading order: [`mod@quantity`] and [`mod@pod_requests`] (what a pod requests), [`mod@slim`] (the few fields that are read of
//! each object), [`mod@growth`] (autoscaled groups), [`mod@tally`] (the sums; pure), [`mod@reporting`] (when a change is reported),
//! [`mod@watches`] (the API server).

pub(crate) mod quantity;
mod pod_requests;
mod slim;
mod growth;
mod tally;
mod reporting;
mod watches;

use std::collections::BTreeMap;

pub use growth::{Group, Growth};
pub use reporting::{MAX_DELAY, MIN_INTERVAL};
pub use tally::{Census, ClassStorage, Options, UNLIMITED_ATTACHMENTS, UNLIMITED_STORAGE};
pub(crate) use watches::AUTOSCALER_STATUS;
pub use watches::Inventory;

use crate::interpreter::ClusterFacts;

/// The results of all measurements.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Totals {
    /// The facts that the placement service receives.
    pub facts: ClusterFacts,
    /// Numbers of nodes by zone, taint and pressure.
    pub census: Census,
    pub storage: BTreeMap<Box<str>, ClassStorage>,
    /// What autoscaled groups may still add. Not part of the capacity.
    pub growth: Growth,
}

//! What a log entry has changed, for watchers and for the leader's working copy.

use std::sync::Arc;

use crate::model::capacity::Cloud;
use crate::model::plan::PlanPolicy;
use crate::model::{ClassVersion, Cluster, EgressPrice, MovePolicy, Outcome, Policy, Pool, Revision, Tenant, TenantFacts};

/// The result of applying one log entry.
#[derive(Clone, Debug, Default)]
pub struct Applied {
    /// The state's revision after the entry.
    pub revision: Revision,
    /// One outcome for each command, in order.
    pub outcomes: Vec<Outcome>,
    /// Every change, in order. Watchers receive these changes. A change's ordinal is its position in this list, counted from 1.
    pub changes: Vec<Change>,
    /// Messages about invariants that a command would have broken. The caller logs them as errors.
    pub alarms: Vec<String>,
}

/// One change, with the records before and after.
#[derive(Clone, Debug)]
pub enum Change {
    Tenant {
        /// `None` if the object is new.
        before: Option<Arc<Tenant>>,
        /// `None` if the object was deleted.
        after: Option<Arc<Tenant>>,
        /// What agents have reported about the tenant.
        facts: Option<Arc<TenantFacts>>,
    },
    Cluster {
        /// `None` if the object is new.
        before: Option<Arc<Cluster>>,
        /// `None` if the object was deleted.
        after: Option<Arc<Cluster>>,
    },
    Pool {
        /// `None` if the object is new.
        before: Option<Arc<Pool>>,
        /// `None` if the object was deleted.
        after: Option<Arc<Pool>>,
        /// Price of traffic that leaves the pool's regions.
        egress: EgressPrice,
        /// How the pool rents clusters.
        cloud: Option<Arc<Cloud>>,
    },
    /// A class version.
    Class {
        /// `None` if the object is new.
        before: Option<Arc<ClassVersion>>,
        /// `None` if the object was deleted.
        after: Option<Arc<ClassVersion>>,
    },
    Policy {
        /// The new policy.
        after: Arc<Policy>,
        moves: Arc<MovePolicy>,
        plans: Arc<PlanPolicy>,
    },
}

//! The interface of a provider of clusters.

use std::collections::BTreeMap;

use roadstead_api::v1;
use roadstead_core::spill::{Action, Seen};

use crate::error::Error;

/// A provider of clusters.
pub trait Cloud {
    /// Identifies exactly the cluster that was seen, so that an action cannot hit a later cluster with the same name.
    type Handle;

    /// All clusters by name. `orders` tells which of them belong to this fleet.
    ///
    /// # Errors
    /// The cloud does not answer. Nothing is known then, so nothing may be reported.
    fn look(&self, orders: &v1::ListOrdersResponse) -> impl Future<Output = Result<Sightings<Self::Handle>, Error>>;

    /// Carries out an action. `cluster` is `None` only for [`Action::Create`].
    ///
    /// # Errors
    /// The action has failed, or its result is unknown.
    fn act(&self, job: Job<'_>, cluster: Option<&Self::Handle>, action: Action) -> impl Future<Output = Result<(), ActionError>>;
}

/// The clusters of a cloud, by name.
pub type Sightings<H> = BTreeMap<String, Sighting<H>>;

/// One cluster of a cloud.
#[derive(Debug)]
pub struct Sighting<H> {
    /// The pool for which the cluster was created.
    pub pool: String,
    /// The state of the cluster.
    pub seen: Seen,
    /// See [`Cloud::Handle`].
    pub handle: H,
}

/// An order, with what is needed to carry it out.
#[derive(Clone, Copy, Debug)]
pub struct Job<'a> {
    pub order: &'a v1::Order,
    /// The template of the order's pool, as JSON.
    pub template: &'a str,
    /// Id of the placement service's group.
    pub fleet: &'a str,
}

/// Why an action was not carried out.
#[derive(Debug)]
pub enum ActionError {
    /// The cloud would refuse the same action again. The service should use another pool.
    Refused(String),
    /// The action may succeed in a later round.
    Failed(Error),
}

impl From<Error> for ActionError {
    fn from(failure: Error) -> Self {
        Self::Failed(failure)
    }
}

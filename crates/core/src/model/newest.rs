//! The newest shape of each request that is stored in several shapes.
//!
//! A stored command never gets another field, so a request that grew has one variant for each release. The dispatchers of
//! [`crate::decide`] and [`crate::apply`] turn all variants into these values, and no rule or handler sees the variants. `None` means that
//! the request does not name the field.

use super::capacity::Cloud;
use super::migration::MoveOptions;
use super::plan::PlanPolicy;
use super::shared_storage::Way;
use super::{EgressPrice, Millis, MovePolicy, Name, PolicySpec, PoolSpec, Revision};

/// Stores a pool. Fields that are not named keep their values.
#[derive(Clone, Copy)]
pub(crate) struct PutPool<'a> {
    pub(crate) spec: &'a PoolSpec,
    pub(crate) egress: Option<EgressPrice>,
    /// `Some(None)` removes the cloud settings.
    pub(crate) cloud: Option<Option<&'a Cloud>>,
    pub(crate) expected: Option<Revision>,
}

/// Stores the policy. Sections that are not named keep their values.
#[derive(Clone, Copy)]
pub(crate) struct PutPolicy<'a> {
    pub(crate) spec: &'a PolicySpec,
    pub(crate) moves: Option<&'a MovePolicy>,
    pub(crate) plans: Option<&'a PlanPolicy>,
    pub(crate) expected: Option<Revision>,
}

/// Moves one tenant, now or from the queue.
#[derive(Clone, Copy)]
pub(crate) struct MoveRequest<'a> {
    pub(crate) name: &'a Name,
    pub(crate) to: Option<&'a Name>,
    pub(crate) options: &'a MoveOptions,
    pub(crate) way: Option<Way>,
}

/// Begins, changes or stops the drain of a cluster. Settings that are not named keep their values.
#[derive(Clone, Copy)]
pub(crate) struct DrainRequest<'a> {
    pub(crate) name: &'a Name,
    pub(crate) action: DrainAction,
    pub(crate) way: Option<Way>,
    pub(crate) soak: Option<Millis>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum DrainAction {
    /// A stopped drain stays as it is.
    Begin,
    BeginOrResume,
    Stop,
}

impl<'a> DrainRequest<'a> {
    /// A request without settings.
    pub(crate) fn new(name: &'a Name, stop: bool) -> Self {
        Self { name, action: if stop { DrainAction::Stop } else { DrainAction::BeginOrResume }, way: None, soak: None }
    }
}

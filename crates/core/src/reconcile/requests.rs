//! Decides what the gate in one cluster does with the requests of a moving tenant.

use crate::model::intent::TenantIntent;
use crate::model::migration::{Side, Stage};

/// What a gate does with requests. Lists contain the addresses of the other cluster's entry, and are empty while these are unknown,
/// or if only open ports are forwarded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GateJob<'a> {
    /// The tenant will be stopped here. The gate enters the path of its requests, and passes them on.
    Enter,
    /// The tenant is being stopped here, or is stopped.
    Hold,
    /// The tenant starts here. A gate that is in the path holds requests until the tenant answers.
    Release,
    /// The tenant will start here. Requests go to its source, except those that a gate has forwarded: the source knows of the switch.
    Expect(&'a [String]),
    /// The tenant starts in the other cluster. Requests go there as soon as that cluster's gate answers.
    Follow(&'a [String]),
    /// The tenant runs in the other cluster.
    Forward(&'a [String]),
}

/// `None` if the tenant's requests need no gate in this cluster.
#[must_use]
pub fn gate_job(wanted: &TenantIntent) -> Option<GateJob<'_>> {
    let (copy, runs) = (wanted.copy.as_ref()?, wanted.should_run());
    let to = wanted.forward_to().or(wanted.links.to.as_ref().map(|_| &[][..]));
    match (copy.side, copy.stage) {
        (Side::Source, Stage::Reserve | Stage::PreCopy) => runs.then_some(GateJob::Enter),
        (Side::Source, Stage::Quiesce | Stage::FinalCopy) => to.map(|_| GateJob::Hold),
        (Side::Source, Stage::Activate) => to.map(GateJob::Follow),
        (Side::Source, Stage::Soak | Stage::Cleanup) => to.map(GateJob::Forward),
        (Side::Target, Stage::Reserve | Stage::PreCopy | Stage::Quiesce | Stage::FinalCopy) => to.map(GateJob::Expect),
        (Side::Source, Stage::RollBack) | (Side::Target, Stage::Activate) => runs.then_some(GateJob::Release),
        (Side::Target, Stage::Soak | Stage::Cleanup | Stage::RollBack) => None,
    }
}

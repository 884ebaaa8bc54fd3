//! When a moving tenant can get another class version, other volumes or other requests.
//!
//! Both clusters of a migration render the tenant's one spec, as they would for a running and a hibernated tenant. So a return takes the new
//! version along, and the new requests must fit into both clusters. If they do not fit into the source in the soak time, the
//! source becomes an old copy. [`crate::apply`] uses this module, so its results and texts never change.

use crate::ledger::Ledger;
use crate::model::migration::Stage;
use crate::model::{Bytes, ClusterId, FeatureLevel, Name, Phase, Tenant, TenantSpec, places};
use crate::rules::conflict::{Engagement, engagements};
use crate::rules::resolve;
use crate::state::{State, settled_place};

/// Why a migration delays a change of its tenant's class, volumes or requests. The texts are messages for people.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum UpdateWait {
    /// The feature level is too low.
    #[error(
        "its class, volumes and requests cannot change while it moves between clusters; `roadstead migration abort` ends the move before the switch, and `roadstead migration finish` in the soak time"
    )]
    OldReplicas,
    /// The last copy must be of one version's volumes and secrets.
    #[error("it is stopped for the last copy of its move; try again after the switch")]
    LastCopy,
    /// Only roll-outs wait for this. No old pod serves during the start, and a return would take an untried version along.
    #[error("its move is starting it, and it gets the version when it is ready; `roadstead apply` changes it at once")]
    Start,
    /// The rounds so far, and the checks of the target, are about the present volumes.
    #[error(
        "its volumes cannot change while they are copied; try again after the switch, or end the move with `roadstead migration abort`"
    )]
    Volumes,
    /// The cluster in which the tenant does not run has no room for the new requests.
    #[error(
        "it also counts in cluster {0} until its move has ended, and its new requests do not fit there; `roadstead describe migration` shows the move"
    )]
    Room(Name),
}

/// Why a tenant cannot get the class, volumes and requests of `spec` at present; `None` if no migration is in the way. Updates and
/// roll-outs both ask this function. The limits of the tenant's own cluster are not checked here.
#[must_use]
pub fn update_wait(state: &State, ledger: &Ledger, tenant: &Tenant, spec: &TenantSpec) -> Option<UpdateWait> {
    let Phase::Moving(moving) = tenant.phase else { return None };
    if state.level() < FeatureLevel::UPDATES_IN_MOVES {
        return Some(UpdateWait::OldReplicas);
    }
    match moving.stage {
        Stage::Quiesce | Stage::FinalCopy => return Some(UpdateWait::LastCopy),
        Stage::Reserve | Stage::PreCopy if volumes(state, &tenant.spec) != volumes(state, spec) => return Some(UpdateWait::Volumes),
        Stage::Reserve | Stage::PreCopy | Stage::Activate | Stage::Soak | Stage::Cleanup | Stage::RollBack => {}
    }
    let full = cluster_without_room(state, ledger, tenant, spec)?;
    let keeps_source = |engagement| matches!(engagement, Engagement::NeedsSource | Engagement::FullOfCopies);
    if settled_place(state, tenant).is_some() && !engagements(state, tenant).any(keeps_source) {
        return None;
    }
    Some(UpdateWait::Room(state.cluster_by_id(full)?.spec.name.clone()))
}

/// The cluster of a migration in which the tenant does not run, if the requests of `spec` do not fit there. After the switch,
/// the end of a share counts like greater requests.
pub(crate) fn cluster_without_room(state: &State, ledger: &Ledger, tenant: &Tenant, spec: &TenantSpec) -> Option<ClusterId> {
    let Phase::Moving(moving) = tenant.phase else { return None };
    let grows = tenant.spec.requests.grow_to(&spec.requests);
    let sharing = (state.level() >= FeatureLevel::ADMITTED_SHARES && state.has_share(tenant))
        .then(|| Tenant { spec: spec.clone(), ..tenant.clone() });
    let ends_share = moving.stage.is_switched() && sharing.as_ref().is_some_and(|after| !state.keeps_share(tenant, after));
    if !grows && !ends_share {
        return None;
    }
    let other = if moving.stage.is_switched() { moving.source } else { moving.target };
    let mut without = ledger.clone();
    without.remove_places(&tenant.spec, &places(tenant));
    sharing.iter().for_each(|after| state.recount_share(&mut without, tenant, after));
    let counts_more = grows || ledger.credit(other.cluster).exceeds(without.credit(other.cluster));
    (counts_more && without.check_limits(spec, other.cluster, other.shard).is_err()).then_some(other.cluster)
}

/// [`update_wait`] for another version of the tenant's class. `None` also if the tenant can never get this version.
#[must_use]
pub fn version_wait(state: &State, tenant: &Tenant, version: &str) -> Option<UpdateWait> {
    let Phase::Moving(_) = tenant.phase else { return None };
    let mut spec = TenantSpec { version: version.to_owned(), ..tenant.spec.clone() };
    resolve(state, &mut spec).ok()?;
    update_wait(state, state.ledger(), tenant, &spec)
}

/// Whether two specs differ in their class, volumes or requests.
pub(crate) fn changes_shape(old: &TenantSpec, new: &TenantSpec) -> bool {
    (&old.class, &old.version, &old.volumes, old.requests) != (&new.class, &new.version, &new.volumes, new.requests)
}

/// Name, size and kind of storage of each volume, sorted by name.
fn volumes<'a>(state: &'a State, spec: &TenantSpec) -> Vec<(&'a Name, Bytes, &'a str)> {
    let of_class = state.class(spec.class.as_str(), &spec.version).map_or(&[][..], |class| &class.volumes);
    let mut volumes: Vec<_> = of_class.iter().map(|volume| (&volume.name, spec.size_of(volume), volume.storage.as_str())).collect();
    volumes.sort_unstable();
    volumes
}

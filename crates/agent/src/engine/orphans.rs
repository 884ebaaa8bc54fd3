//! Tenants and volumes that exist in the cluster but not in the intent. The agent never deletes these tenants and volumes. In the
//! reported capacity, their resources count as `used_by_others`.

use std::collections::BTreeSet;
use std::time::Duration;

use roadstead_core::model::intent::{TenantIntent, VolumeIntent};
use roadstead_core::model::orphans::MAX_ORPHANS;
use roadstead_core::model::{Name, Role, TenantId};
use roadstead_core::reconcile::VolumeSeen;
use tokio::task::JoinSet;
use tracing::{info, warn};

use super::observations::Observations;
use crate::interpreter::Interpreter;

/// The largest number of orphans in one log line.
const MAX_LOGGED: usize = 50;
/// How often, and after which pause, the guard of an orphan is tried. A cluster that has just returned may not serve all kinds yet.
const GUARD_ATTEMPTS: (usize, Duration) = (60, Duration::from_secs(10));

/// The orphans that were last passed to the interpreter.
#[derive(Debug, Default)]
pub(super) struct Orphans {
    tenants: Vec<TenantId>,
    namespaces: Vec<String>,
    are_known: bool,
    guarding: JoinSet<()>,
}

impl Orphans {
    /// Passes the orphans of a round on to the interpreter, and logs them if they have changed.
    pub(super) fn update<I: Interpreter>(&mut self, interpreter: &I, orphans: &[TenantId], detached_volumes: &BTreeSet<(TenantId, Name)>) {
        if self.tenants != orphans {
            self.namespaces = orphans.iter().flat_map(|id| interpreter.namespaces_of(*id)).collect();
            log(&self.namespaces);
            interpreter.set_orphans(orphans);
            while self.guarding.try_join_next().is_some() {}
            self.guarding.spawn(guard(interpreter.clone(), orphans.iter().copied().filter(|id| !self.tenants.contains(id)).collect()));
            self.tenants = orphans.to_vec();
        }
        interpreter.set_detached_volumes(detached_volumes);
        self.are_known = true;
    }

    /// The orphaned tenants, as of the last completed round.
    pub(super) fn tenants(&self) -> &[TenantId] {
        &self.tenants
    }

    /// The namespaces of the orphans for a report; `None` until they are known.
    pub(super) fn namespaces(&self) -> Option<&[String]> {
        self.are_known.then(|| &self.namespaces[..self.namespaces.len().min(MAX_ORPHANS)])
    }

    /// Whether a round has already determined which tenants are orphans. Until then, the capacity that is left for tenants is unknown.
    pub(super) fn are_known(&self) -> bool {
        self.are_known
    }
}

async fn guard(interpreter: impl Interpreter, mut open: Vec<TenantId>) {
    let (attempts, pause) = GUARD_ATTEMPTS;
    for _ in 0..attempts {
        for id in std::mem::take(&mut open) {
            if let Err(error) = interpreter.guard_orphan(id).await {
                warn!(%id, %error, "an orphan cannot be checked for resources with finalizers");
                open.push(id);
            }
        }
        if open.is_empty() {
            return;
        }
        tokio::time::sleep(pause).await;
    }
}

fn log(locations: &[String]) {
    if locations.is_empty() {
        info!("there are no orphaned tenants any more");
    } else {
        let first = locations[..locations.len().min(MAX_LOGGED)].join(", ");
        warn!(
            count = locations.len(),
            locations = first,
            "orphaned tenants found: the intent does not name these tenants, so the agent does not change them"
        );
    }
}

/// Returns volumes that are larger than their size in the intent, because they were created by hand or their driver rounds up.
pub(super) fn oversized_volumes<'a>(tenants: &'a [TenantIntent], observations: &Observations) -> Vec<(TenantId, &'a VolumeIntent)> {
    let is_oversized = |(id, volume): &(TenantId, &VolumeIntent)| {
        let seen = observations.tenant(*id).and_then(|seen| seen.volumes.get(&volume.name));
        matches!(seen, Some(VolumeSeen::Present { bytes, .. }) if *bytes > volume.size.0)
    };
    tenants.iter().flat_map(|tenant| tenant.volumes.iter().map(|volume| (tenant.id, volume))).filter(is_oversized).collect()
}

/// Returns volumes that exist although their tenant's intent no longer contains them, for example because the class has dropped them. The
/// agent keeps these volumes, but no tenant's resource requests include them.
pub(super) fn detached_volumes(tenants: &[TenantIntent], observations: &Observations) -> BTreeSet<(TenantId, Name)> {
    let mut detached = BTreeSet::new();
    for tenant in tenants.iter().filter(|tenant| tenant.role != Role::Absent) {
        let Some(seen) = observations.tenant(tenant.id) else { continue };
        let exists = |volume: &VolumeSeen| matches!(volume, VolumeSeen::Present { .. } | VolumeSeen::Deleting { .. });
        let others = seen.volumes.iter().filter(|(name, volume)| exists(volume) && tenant.is_detached(name.as_str()));
        detached.extend(others.map(|(name, _)| (tenant.id, name.clone())));
    }
    detached
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::tests::cluster::{TENANT, TestCluster};

    #[tokio::test]
    async fn the_interpreter_receives_orphans_when_they_change_and_detached_volumes_each_time() {
        let (cluster, mut orphans) = (TestCluster::new(0, true), Orphans::default());
        assert!(!orphans.are_known());
        for named in [&[][..], &[TENANT], &[TENANT], &[]] {
            orphans.update(&cluster, named, &BTreeSet::new());
            assert!(orphans.tenants() == named && orphans.are_known());
        }
        assert_eq!(cluster.log(|log| (log.orphans.clone(), log.detached_volumes)), (vec![vec![TENANT], Vec::new()], 4));
    }
}

//! Creates, hands out and purges spares.

use super::applier::{Applier, CommandResult};
use crate::model::spare::Spare;
use crate::model::{Binding, Done, EventKind, Phase, Rejection, SpareCommand, Tenant, TenantId, TenantSpec};
use crate::rules::spare::{fits_instead, is_alike, ready_place};
use crate::rules::{check_new, check_quota, hostnames};

impl Applier<'_> {
    pub(super) fn spare(&mut self, command: &SpareCommand) -> CommandResult {
        match command {
            SpareCommand::Create { spec, placement } => self.create_tenant(spec, &Ok(placement.clone())),
            SpareCommand::Take { id, spec } => self.take_spare(*id, spec),
            SpareCommand::Purge { id } => {
                let spare = self.state.tenant_by_id(*id).filter(|tenant| tenant.spec.is_spare()).ok_or(Rejection::Stale)?;
                self.release_tenant(&spare.spec.name, true, None)
            }
        }
    }

    /// The tenant gets a new epoch, so that no report about the spare shows the tenant as running before it is personalised.
    fn take_spare(&mut self, id: TenantId, spec: &TenantSpec) -> CommandResult {
        let state = &*self.state;
        check_new(state, spec)?;
        hostnames::check(state, spec, None)?;
        check_quota(state, &spec.owner, None, Some(spec.requests.total))?;
        let spare = state.tenant_by_id(id).filter(|spare| is_alike(&spare.spec, spec)).ok_or(Rejection::Stale)?;
        let place = ready_place(state, &spare).filter(|_| fits_instead(state, state.ledger(), state, &spare, spec));
        let Binding { cluster, shard, .. } = place.ok_or(Rejection::Stale)?;
        let (first_name, epoch) = (spare.spec.name.clone(), self.revision());
        let spec = TenantSpec { spare: Some(Spare { first_name: first_name.clone(), is_taken: true }), ..spec.clone() };
        let phase = Phase::Bound { binding: Binding { cluster, shard, epoch }, running: false };
        let tenant = Tenant { spec, phase, misplaced: false, created: epoch, created_at: self.time(), ..spare };
        self.keep_tenant(tenant, Some(EventKind::SpareTaken(first_name)));
        Ok(Done::Placed { id, cluster, shard, epoch })
    }

    /// Makes orphans of the spares of a restored backup. Any of them may have been taken since, so none may be given out, purged, or
    /// changed back into a spare by its agent.
    pub(super) fn abandon_spares(&mut self) {
        for spare in self.state.spares().filter(|spare| !spare.phase.is_purged()).collect::<Vec<_>>() {
            self.drop_tenant(spare.id);
        }
    }
}

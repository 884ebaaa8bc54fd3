//! Simulated operators, who handle migrations that wait for a person.

use roadstead_core::model::migration::{Control, Migration, OldCopy, Stage};
use roadstead_core::model::{Ask, Millis, Name, Phase, Tenant, TenantId, TroubleCause};
use roadstead_core::rules::migration::{
    Missing, OldCopyWait, Waits, abort_loses_data, abort_time, needs_way_back, next_step, old_copy_wait,
};
use roadstead_core::state::State;

use super::World;
use super::events::{Event, FaultEvent};
use crate::caller::Task;
use crate::network::Micros;

/// Time between two checks of the migrations by an operator.
const ATTEND_EVERY_US: Micros = 500_000;
/// How long after the end of all faults operators still return tenants to their old clusters.
const LAST_RETURN_US: Micros = 8_000_000;
/// Probability, in percent, that an operator returns a switched tenant at each check.
const RETURN_PERCENT: u64 = 10;

/// The operator ends soak times that are longer than this. Drains have a soak time of a day.
const LONGEST_SOAK: Millis = Millis::from_secs(10);

impl World {
    /// The names of all tenants that move, with the stages of their migrations.
    pub(super) fn moving_tenants(&self) -> Vec<(Name, Stage)> {
        let state = self.newest_state();
        let ids = state.iter().flat_map(|state| state.migrations().map(move |(id, _)| (state, id)));
        let moving = ids.filter_map(|(state, id)| state.tenant_by_id(id));
        let with_stage = |tenant: Tenant| match tenant.phase {
            Phase::Moving(moving) => Some((tenant.spec.name, moving.stage)),
            _ => None,
        };
        moving.filter_map(with_stage).collect()
    }

    /// The cluster in which a random moving tenant still runs.
    pub(super) fn cluster_being_left(&mut self) -> Option<usize> {
        let state = self.newest_state()?.clone();
        let sources = state.migrations().filter_map(|(id, _)| match state.tenant_by_id(id)?.phase {
            Phase::Moving(moving) if !moving.stage.is_switched() => state.cluster_by_id(moving.source.cluster),
            _ => None,
        });
        let sources: Vec<_> = sources.collect();
        let source = self.rng.pick(&sources)?;
        self.clusters.iter().position(|cluster| cluster.name == source.spec.name)
    }

    /// An operator makes sure that a moving tenant does not run in its silent source, and then confirms that. Repeated until no cluster is
    /// silent.
    pub(super) fn confirm_stop(&mut self) {
        let Some(state) = self.newest_state().cloned() else { return };
        if !self.faults_ended && state.clusters().any(|cluster| cluster.silent) {
            self.schedule(ATTEND_EVERY_US, Event::Fault(FaultEvent::ConfirmStop));
        }
        let waits = |(id, migration): (TenantId, &Migration)| {
            let tenant = state.tenant_by_id(id)?;
            let Phase::Moving(moving) = tenant.phase else { return None };
            let source = state.cluster_by_id(moving.source.cluster)?;
            let is_awaited = moving.stage <= Stage::FinalCopy && source.silent && migration.verified_round().is_some();
            is_awaited.then(|| (id, tenant.spec.name, source.spec.name.clone(), moving.source.epoch))
        };
        let waiting: Vec<_> = state.migrations().filter_map(waits).collect();
        let Some((id, tenant, cluster, epoch)) = self.rng.pick(&waiting).cloned() else { return };
        let now = self.now;
        let Some(source) = self.clusters.iter_mut().find(|known| known.name == cluster) else { return };
        source.advance(now);
        let Some(namespace) = source.namespaces.get_mut(&id) else { return };
        namespace.hold(epoch);
        self.record("confirm", &[id.0], || format!("an operator has stopped tenant {id} ({tenant}) in the silent cluster {cluster}"));
        self.operate(Task::Request(Ask::ControlMigration { name: tenant, control: Control::ConfirmStopped }));
    }

    /// Continues migrations that wait for a person, and allows tenants that were stopped by hand to run again. Runs after the faults have
    /// ended, because clients make no requests any more.
    pub(super) fn attend_migrations(&mut self) {
        self.schedule(ATTEND_EVERY_US, Event::Fault(FaultEvent::AttendMigrations));
        let Some(state) = self.newest_state().cloned() else { return };
        self.release_held_tenants(&state);
        let (may_return, mut rng) = (self.now < self.profile.faults_end_us + LAST_RETURN_US, self.rng.fork());
        let needed = state.migrations().find_map(|(id, migration)| {
            let tenant = state.tenant_by_id(id)?;
            let has_trouble = !migration.source.trouble.is_empty() || !migration.target.trouble.is_empty();
            let control = match next_step(&state, &tenant, state.time())? {
                Err(Waits::Paused) => Control::Resume,
                Err(Waits::FailedGate(_)) => Control::Switch,
                Err(Waits::StartingGate) => return None,
                Err(
                    Waits::Switch
                    | Waits::ShorterStop { .. }
                    | Waits::TooLong { .. }
                    | Waits::MissesDeadline { .. }
                    | Waits::Window { .. }
                    | Waits::Confirmation,
                ) => Control::Switch,
                // A restore may bring back a tenant whose volumes a purge has deleted in both clusters.
                Err(Waits::Evidence(Missing::Running)) if migration.has_lost_copy() && state.has_lost_volume(id) => {
                    return Some(Ask::ReleaseTenant { name: tenant.spec.name, purge: true, expected: None });
                }
                Err(Waits::Evidence(Missing::Running | Missing::SoakEnd)) if may_return && rng.percent(RETURN_PERCENT) => Control::Back,
                // A restore may bring back a tenant whose volumes a purge has deleted since.
                Err(Waits::LostData | Waits::FailedStart) if tenant.phase.is_deleted() => {
                    return Some(Ask::ReleaseTenant { name: tenant.spec.name, purge: true, expected: None });
                }
                // Only a purge ends the soak time of a deleted tenant early.
                Err(Waits::Evidence(Missing::SoakEnd)) if migration.soak() > LONGEST_SOAK && tenant.phase.is_deleted() => {
                    return Some(Ask::ReleaseTenant { name: tenant.spec.name, purge: true, expected: None });
                }
                Err(Waits::Evidence(Missing::SoakEnd)) if migration.soak() > LONGEST_SOAK => Control::EndSoak,
                Err(Waits::Evidence(Missing::FirstRound | Missing::FinalRound) | Waits::StalledCopy) if has_trouble => Control::Abort,
                // The leader aborts such a migration too, but only after more time than a run has.
                Err(Waits::StalledCopy) if abort_time(&state, &tenant).is_some() => Control::Abort,
                Err(Waits::FailedStart | Waits::Forwarder) => Control::EndSoak,
                Err(Waits::OnlyCopy | Waits::CannotStart(_) | Waits::NotStopped(_)) => Control::Abort,
                // A real agent also reports the orphan as an obstacle, which aborts the migration.
                Err(Waits::Evidence(Missing::Movers))
                    if migration.other_facts.trouble.as_ref().is_some_and(|it| it.cause() == Some(TroubleCause::OrphanInTarget)) =>
                {
                    Control::Abort
                }
                Ok(_) | Err(Waits::Secrets | Waits::Silent(_) | Waits::LostData | Waits::StalledCopy | Waits::Evidence(_)) => return None,
                Err(Waits::Maintenance(_) | Waits::PausedPlan(_) | Waits::Companion(_) | Waits::DetachedVolume(_) | Waits::Canary(_)) => {
                    return None;
                }
            };
            let accepts_loss = control == Control::Abort && abort_loses_data(&state, &tenant)
                || control == Control::EndSoak && needs_way_back(&state, &tenant);
            let ask = Ask::ControlMigration { name: tenant.spec.name, control };
            Some(if accepts_loss { Ask::AcceptLoss(Box::new(ask)) } else { ask })
        });
        if let Some(ask) = needed.or_else(|| self.finish_old_copies(&state)).filter(|_| self.callers[0].is_done()) {
            self.operate(Task::Request(ask));
        }
    }

    /// Ends the long soak time of an old copy. The old copies of a damaged tenant may be all that is left of its data.
    fn finish_old_copies(&self, state: &State) -> Option<Ask> {
        let is_long = |tenant: &Tenant, copy: &OldCopy| {
            copy.until > state.time().after(LONGEST_SOAK)
                || old_copy_wait(state, tenant, copy, state.time()) == Some(OldCopyWait::FailedStart)
        };
        let waits = |tenant: &Tenant| tenant.old_copies.iter().any(|copy| is_long(tenant, copy));
        let tenant = state.tenants_with_old_copies().find(|tenant| waits(tenant) && !self.cluster_checks.is_damaged(tenant.id))?;
        Some(Ask::ControlMigration { name: tenant.spec.name, control: Control::EndSoak })
    }

    fn release_held_tenants(&mut self, state: &State) {
        for cluster in &mut self.clusters {
            let known = state.cluster(cluster.name.as_str()).map(|known| known.id);
            for (id, namespace) in cluster.namespaces.iter_mut().filter(|(_, namespace)| namespace.held_in.is_some()) {
                let phase = state.tenant_by_id(*id).map(|tenant| tenant.phase);
                if matches!(phase, Some(Phase::Bound { binding, .. }) if Some(binding.cluster) == known && binding.epoch == namespace.epoch)
                {
                    namespace.held_in = None;
                }
            }
        }
    }
}

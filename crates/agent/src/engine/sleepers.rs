//! The tenants that may sleep: gathers what [`roadstead_core::reconcile::sleep`] needs to know of them, and keeps its decisions.

use std::collections::BTreeMap;
use std::sync::Arc;

use roadstead_class::Rendered;
use roadstead_core::model::migration::GateState;
use roadstead_core::model::sleep::{Activity, Decided, SeenSleep};
use roadstead_core::model::{Millis, Revision, TenantId, Timestamp};
use roadstead_core::reconcile::sleep::{AFTER_RUN, Sleeper, UseSeen, wake_in_turn};
use roadstead_core::reconcile::{Condition, TenantSeen};
use tracing::debug;

use crate::interpreter::{DesiredTenant, Interpreter};
use crate::schedule::next_run;

#[derive(Default)]
pub(super) struct Sleepers(BTreeMap<TenantId, Known>);

type NextRun = Result<Option<Timestamp>, String>;

struct Known {
    sleeper: Sleeper,
    /// The next run of a CronJob in this rendering.
    next_run: Option<(Arc<Rendered>, NextRun)>,
    /// Why the tenant cannot sleep.
    obstacle: Option<String>,
}

/// What the engine knows of a tenant.
#[derive(Default)]
pub(super) struct Facts<'a> {
    /// `None` if the observation may be out of date.
    pub(super) seen: Option<&'a TenantSeen>,
    /// `None` if it was not judged with that observation.
    pub(super) condition: Option<&'a Condition>,
    pub(super) is_backed_up: bool,
}

impl Sleepers {
    /// Returns the tenants whose intent does not have the present decision.
    pub(super) fn follow<'a>(
        &mut self,
        interpreter: &impl Interpreter,
        tenants: &BTreeMap<TenantId, DesiredTenant>,
        facts_of: impl Fn(TenantId) -> Facts<'a>,
        is_skipped: impl Fn(TenantId) -> bool,
        now: Timestamp,
    ) -> Vec<(TenantId, Decided)> {
        self.0.retain(|id, _| is_skipped(*id) || tenants.get(id).is_some_and(DesiredTenant::keeps_sleep));
        for (id, tenant) in tenants.iter().filter(|(id, _)| !is_skipped(**id)) {
            let Some(rendered) = tenant.rendered.as_ref().ok().filter(|_| tenant.keeps_sleep()) else { continue };
            let Facts { seen, condition, is_backed_up } = facts_of(*id);
            if let Some(seen) = seen.filter(|_| !self.0.contains_key(id)) {
                self.0.insert(*id, Known { sleeper: Sleeper::new(&tenant.intent, seen, now), next_run: None, obstacle: None });
            }
            let Some(known) = self.0.get_mut(id) else { continue };
            let recently = Timestamp(now.0.saturating_sub(AFTER_RUN.0));
            known
                .next_run
                .take_if(|(of, run)| !Arc::ptr_eq(of, rendered) || run.as_ref().is_ok_and(|run| run.is_some_and(|run| run < recently)));
            let (_, run) = known.next_run.get_or_insert_with(|| (rendered.clone(), next_run(rendered, recently)));
            let (is_used, gate) = interpreter.take_use(tenant);
            let (after, gate) =
                tenant.sleep().map_or((Millis(0), GateState::Failed("it has no idle time".to_owned())), |it| (it.after, gate));
            let gate = run.as_ref().map_or_else(|why| GateState::Failed(why.clone()), |_| gate);
            known.obstacle = if let (GateState::Failed(why), Some(_)) = (&gate, tenant.sleep()) { Some(why.clone()) } else { None };
            let uses = UseSeen { after, is_used, gate, is_backed_up, next_run: run.clone().unwrap_or_default() };
            known.sleeper.follow(&tenant.intent, &uses, seen.zip(condition), now);
        }
        wake_in_turn(self.0.values_mut().map(|known| &mut known.sleeper), now);
        let decided = self.0.iter().map(|(id, known)| (&tenants[id].intent, known.sleeper.decided()));
        let changed = decided.filter(|(intent, decided)| intent.sleep.decided != *decided);
        changed
            .inspect(|(intent, decided)| debug!(tenant = %intent.name, ?decided, "sleep changes"))
            .map(|(it, decided)| (it.id, decided))
            .collect()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Why a tenant stays awake although it has an idle time.
    pub(super) fn obstacle(&self, id: TenantId) -> Option<&str> {
        self.0.get(&id)?.obstacle.as_deref()
    }

    /// The tenants that should run here, except those that were not judged yet, and those in `omitted`, which is sorted.
    pub(super) fn report(&self, tenants: &BTreeMap<TenantId, DesiredTenant>, omitted: &[TenantId]) -> Vec<SeenSleep> {
        let seen = |tenant: &DesiredTenant| {
            let (activity, answered) = match self.0.get(&tenant.intent.id).filter(|_| tenant.keeps_sleep()) {
                Some(known) => known.sleeper.report(),
                None if tenant.keeps_sleep() => return None,
                None => (Activity::CannotSleep, Revision::default()),
            };
            Some(SeenSleep { id: tenant.intent.id, epoch: tenant.intent.epoch, activity, answered })
        };
        tenants
            .iter()
            .filter(|(id, tenant)| omitted.binary_search(id).is_err() && tenant.intent.should_run())
            .filter_map(|(_, tenant)| seen(tenant))
            .collect()
    }
}

//! Stops the orphans that a failover has replaced. They stay orphans, with their volumes, until an operator deletes them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use roadstead_api::v1;
use roadstead_core::model::TenantId;
use roadstead_core::reconcile::{Action, NamespaceSeen, VolumeSeen};
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tracing::warn;

use super::intent::ReceivedIntent;
use crate::interpreter::{DesiredTenant, Failed, Interpreter};

/// How many orphans send requests at a time.
const AT_ONCE: usize = 16;
/// The pause between two steps of a stop.
const STEP_PAUSE: Duration = Duration::from_secs(1);

pub(super) struct Superseded {
    stopping: BTreeMap<TenantId, JoinSet<()>>,
    turns: Arc<Semaphore>,
}

impl Superseded {
    pub(super) fn new() -> Self {
        Self { stopping: BTreeMap::new(), turns: Arc::new(Semaphore::new(AT_ONCE)) }
    }

    /// Ends the stops of the tenants that the intent names again.
    pub(super) fn follow(&mut self, intent: &ReceivedIntent) {
        self.stopping.retain(|id, task| !intent.tenants().contains_key(id) && task.try_join_next().is_none());
    }

    pub(super) fn begin(&mut self, interpreter: &impl Interpreter, intent: &ReceivedIntent, named: &v1::WatchIntentResponse) {
        self.follow(intent);
        for tenant in intent.render_others(named) {
            let (interpreter, turns) = (interpreter.clone(), self.turns.clone());
            self.stopping.entry(tenant.intent.id).or_insert_with(|| {
                JoinSet::from_iter([async move {
                    if let Err(error) = stop(&interpreter, &tenant, &turns).await {
                        warn!(tenant = %tenant.intent.name, %error, "a tenant that runs elsewhere now cannot be stopped; trying again");
                    }
                }])
            });
        }
    }
}

async fn stop(interpreter: &impl Interpreter, tenant: &DesiredTenant, turns: &Semaphore) -> Result<(), Failed> {
    loop {
        let turn = turns.acquire().await;
        let found = interpreter.observe_orphan(tenant.intent.id);
        let Some(seen) =
            found.filter(|seen| (!seen.stopped || seen.may_sleep) && seen.namespace == NamespaceSeen::Ours(tenant.intent.epoch))
        else {
            return Ok(());
        };
        // A stop finds only objects of watched kinds, and no other tenant may have an operator's kind.
        let _starts_watches = interpreter.observe(tenant);
        interpreter.execute(tenant, &Action::Unroute).await?;
        if seen.volumes.values().any(|volume| matches!(volume, VolumeSeen::Deleting { .. })) {
            return Err(Failed::Refused("a stop would lose a volume that is being deleted".to_owned()));
        }
        interpreter.execute(tenant, &Action::Stop).await?;
        drop(turn);
        tokio::time::sleep(STEP_PAUSE).await;
    }
}

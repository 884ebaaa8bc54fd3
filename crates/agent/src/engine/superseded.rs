//! Stops the orphans that a failover has replaced. They stay orphans, with their volumes, until an operator deletes them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use roadstead_api::v1;
use roadstead_core::model::TenantId;
use roadstead_core::reconcile::{Action, NamespaceSeen, VolumeSeen};
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio::time::Instant;
use tracing::warn;

use super::intent::ReceivedIntent;
use crate::interpreter::{DesiredTenant, Failed, Interpreter};
use crate::notices::Notices;

/// How many orphans send requests at a time.
const AT_ONCE: usize = 16;
/// The pause between two steps of a stop.
const STEP_PAUSE: Duration = Duration::from_secs(1);
/// A stop that takes this much longer than its class allows is reported. Kubernetes' default grace period is half as long.
const LATE_AFTER: Duration = Duration::from_secs(60);

pub(super) struct Superseded {
    stopping: BTreeMap<TenantId, JoinSet<()>>,
    turns: Arc<Semaphore>,
    pub(super) notices: Arc<Notices>,
}

impl Superseded {
    pub(super) fn new() -> Self {
        Self { stopping: BTreeMap::new(), turns: Arc::new(Semaphore::new(AT_ONCE)), notices: Arc::default() }
    }

    /// Ends the stops of the tenants that the intent names again.
    pub(super) fn follow(&mut self, intent: &ReceivedIntent) {
        self.stopping.retain(|id, task| !intent.tenants().contains_key(id) && task.try_join_next().is_none());
    }

    pub(super) fn begin(&mut self, interpreter: &impl Interpreter, intent: &ReceivedIntent, named: &v1::WatchIntentResponse) {
        self.follow(intent);
        for tenant in intent.render_others(named) {
            let (interpreter, turns, notices) = (interpreter.clone(), self.turns.clone(), self.notices.clone());
            self.stopping.entry(tenant.intent.id).or_insert_with(|| {
                JoinSet::from_iter([async move {
                    if let Err(error) = stop(&interpreter, &tenant, &turns, &notices).await {
                        warn!(tenant = %tenant.intent.name, %error, "a tenant that runs elsewhere now cannot be stopped; trying again");
                    }
                }])
            });
        }
    }
}

async fn stop(interpreter: &impl Interpreter, tenant: &DesiredTenant, turns: &Semaphore, notices: &Notices) -> Result<(), Failed> {
    let longest = tenant.rendered.as_ref().ok().and_then(|rendered| rendered.longest_stop()).unwrap_or_default();
    let mut late_at = Instant::now().checked_add(Duration::from_millis(longest.0) + LATE_AFTER);
    loop {
        let turn = turns.acquire().await;
        let found = interpreter.observe_orphan(tenant.intent.id);
        let Some(seen) =
            found.filter(|seen| (!seen.stopped || seen.may_sleep) && seen.namespace == NamespaceSeen::Ours(tenant.intent.epoch))
        else {
            return Ok(());
        };
        // A stop finds only objects of watched kinds, and no other tenant may have an operator's kind.
        let blocker = interpreter.observe(tenant).ok().and_then(|seen| seen.stop_blocker);
        if let Some(why) = blocker.filter(|_| late_at.take_if(|late_at| *late_at <= Instant::now()).is_some()) {
            notices.add_failed_step(&tenant.intent, &format!("it has not stopped: {why}"));
        }
        interpreter.execute(tenant, &Action::Unroute).await?;
        if seen.volumes.values().any(|volume| matches!(volume, VolumeSeen::Deleting { .. })) {
            return Err(Failed::Refused("a stop would lose a volume that is being deleted".to_owned()));
        }
        interpreter.execute(tenant, &Action::Stop).await?;
        drop(turn);
        tokio::time::sleep(STEP_PAUSE).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::tests::cluster::{TestCluster, tenant};

    #[tokio::test(start_paused = true)]
    async fn an_orphan_that_does_not_stop_is_reported_once() {
        let (cluster, tenant, notices, turns) = (TestCluster::new(0, true), tenant(), Notices::default(), Semaphore::new(1));
        cluster.permits.add_permits(Semaphore::MAX_PERMITS);
        cluster.log(|log| log.stop_blocker = Some("pod side-1 of Deployment/side has not ended".to_owned()));
        let mut stopping = std::pin::pin!(stop(&cluster, &tenant, &turns, &notices));
        for (time, expected) in
            [(LATE_AFTER / 2, &[][..]), (LATE_AFTER * 3, &["it has not stopped: pod side-1 of Deployment/side has not ended"])]
        {
            assert!(tokio::time::timeout(time, &mut stopping).await.is_err());
            assert_eq!(Vec::from_iter(notices.take().into_iter().map(|it| it.message)), expected);
        }
    }
}

//! Wakes the sleepers that a restored placement service has forgotten. They run on as orphans, like the tenants that were awake, and no
//! request could wake them later.

use std::time::Duration;

use futures::{StreamExt, stream};
use roadstead_core::model::sleep::Decided;
use roadstead_core::reconcile::sleep::WAKING_AT_ONCE;
use roadstead_core::reconcile::{Action, Part};
use tracing::{info, warn};

use crate::interpreter::{DesiredTenant, Interpreter};

/// An action fails until the agent has stored the new generation.
const ATTEMPTS: u32 = 30;
const RETRY_AFTER: Duration = Duration::from_secs(2);

/// `tenants` are as the last intent before the restore had them.
pub(super) async fn wake(interpreter: impl Interpreter, tenants: Vec<DesiredTenant>) {
    let interpreter = &interpreter;
    let wake = |mut tenant: DesiredTenant| async move {
        tenant.intent.decide(Decided::Waking);
        for attempt in 1..=ATTEMPTS {
            tokio::time::sleep(RETRY_AFTER).await;
            match interpreter.execute(&tenant, &Action::Put(Part::Workloads)).await {
                Ok(()) => return info!(tenant = %tenant.intent.name, "a sleeper that the restored service does not know was started"),
                Err(error) if attempt == ATTEMPTS => warn!(tenant = %tenant.intent.name, %error, "an orphan that slept cannot be started"),
                Err(_) => {}
            }
        }
    };
    stream::iter(tenants).for_each_concurrent(WAKING_AT_ONCE / 2, wake).await;
}

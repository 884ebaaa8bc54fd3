//! The desired state of one tenant, as interpreters and copiers receive it.

use std::sync::Arc;
use std::time::Duration;

use roadstead_class::Rendered;
use roadstead_core::model::intent::TenantIntent;

/// Time limit for all steps of a class together, if the class sets no limit.
const STEPS_TIMEOUT: Duration = Duration::from_secs(60);

/// The desired state of a tenant.
#[derive(Clone, Debug)]
pub struct DesiredTenant {
    pub intent: TenantIntent,
    /// The tenant's rendered objects, or why its class cannot be rendered. Without rendered objects, nothing is created, but the tenant can
    /// still be stopped or removed.
    pub rendered: Result<Arc<Rendered>, String>,
}

impl DesiredTenant {
    /// The time limit for all steps of the class's `quiesce` together.
    pub(crate) fn steps_timeout(&self) -> Duration {
        let within = self.rendered.as_ref().ok().and_then(|rendered| rendered.stop_within);
        within.map_or(STEPS_TIMEOUT, |within| Duration::from_millis(within.0))
    }
}

//! The desired state of one tenant, as interpreters and copiers receive it.

use std::sync::Arc;
use std::time::Duration;

use roadstead_class::{IgnoredRequests, Rendered, SleepSettings};
use roadstead_core::model::intent::TenantIntent;
use roadstead_core::model::sleep::Decided;
use roadstead_gate::{Ignored, Sleep};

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
    /// `None` unless the tenant should run here and may sleep.
    pub(crate) fn sleep(&self) -> Option<&SleepSettings> {
        self.rendered.as_ref().ok()?.sleep.as_ref().filter(|_| self.intent.should_run())
    }

    /// Whether a decision about the tenant's sleep still holds. A tenant that cannot be rendered stays as it is, and one that has lost
    /// its idle time wakes like any other.
    pub(crate) fn keeps_sleep(&self) -> bool {
        self.sleep().is_some() || self.intent.should_run() && (self.rendered.is_err() || self.intent.sleep.decided != Decided::Awake)
    }

    /// What a gate must know of the tenant's sleep. The target of a move gets the rules before the tenant arrives.
    pub(crate) fn sleep_at_gate(&self) -> Option<Sleep> {
        let settings = self.rendered.as_ref().ok()?.sleep.as_ref()?;
        let rule = |it: &IgnoredRequests| Ignored { path: it.path.clone(), user_agent: it.user_agent.clone(), status: it.status };
        let is_asleep = self.intent.sleeps() || self.intent.wakes();
        Some(Sleep { is_asleep, ignored: settings.ignored.iter().map(rule).collect(), has_page: settings.has_page })
    }

    /// The time limit for all steps of the class's `quiesce` together.
    pub(crate) fn steps_timeout(&self) -> Duration {
        let within = self.rendered.as_ref().ok().and_then(|rendered| rendered.stop_within);
        within.map_or(STEPS_TIMEOUT, |within| Duration::from_millis(within.0))
    }
}

//! Submits facts about a cluster, reported by its agent or by an operator.

use roadstead_api::v1;
use roadstead_core::decide::report_interval;
use roadstead_core::model::{Ask, Millis, Name};
use roadstead_wire::errors::ApiError;
use roadstead_wire::identity::Role;
use roadstead_wire::values::{wire_duration, wire_revision};

use super::context::Context;
use crate::auth::Access;

/// The number of reports that an agent should send before its cluster would count as silent: two of them may be lost.
const REPORTS_PER_SILENCE: u64 = 3;
/// The longest time between two reports that the service requests from an agent.
const MAX_REPORT_INTERVAL: Millis = Millis::from_secs(30);

/// The answer to reported facts.
pub(super) struct Accepted {
    /// The revision at which the facts were applied; the current revision if they changed nothing.
    pub revision: v1::Revision,
    /// The time within which the next report should arrive.
    pub report_within: prost_types::Duration,
    /// Whether the next report must contain every tenant in the cluster, because the placement service was restored from a backup.
    pub complete_wanted: bool,
}

/// Submits facts about a cluster. Facts need no request id, because applying the same facts twice has no second effect.
pub(super) async fn submit(context: &Context, access: &Access, cluster: &Name, ask: Ask) -> Result<Accepted, ApiError> {
    let (done, revision) = context.submit(&access.caller().principal, None, ask).await?;
    let state = context.state(false).await?;
    let known = state.cluster(cluster.as_str());
    if let Some(known) = known.filter(|_| access.caller().role == Role::Agent) {
        context.handle.record_contact(known.id);
    }
    let complete_wanted = known.is_some_and(|cluster| cluster.fenced);
    let silence = state.policy().spec.silent_after;
    let usual = Millis((silence.0 / REPORTS_PER_SILENCE).clamp(1, MAX_REPORT_INTERVAL.0));
    let interval = known.map_or(usual, |known| report_interval(&state, known.id, usual));
    let mut revision = context.revision_of(&done, revision).await;
    if complete_wanted {
        // The agent returns this revision as `complete_at` of its complete report, so the revision must be of the current incarnation.
        revision = revision.max(state.revision());
    }
    Ok(Accepted { revision: wire_revision(revision), report_within: wire_duration(interval), complete_wanted })
}

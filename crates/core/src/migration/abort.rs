//! Why a migration ended before the switch. The cause is stored in the tenant's history.

use serde::{Deserialize, Serialize};

use super::{Migration, Side, Stage};
use crate::history::EventKind;
use crate::id::{ClusterId, Name, TenantId};
use crate::observed::TroubleKind;
use crate::state::State;
use crate::time::Millis;

/// How long the service avoids a cluster that had an obstacle, when it chooses a target automatically.
pub(super) const OBSTACLE_LASTS: Millis = Millis::from_secs(3600);

/// Why a migration was aborted. The texts are messages for people.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum AbortCause {
    /// An operator aborted the migration.
    #[error("an operator requested this")]
    Requested,
    /// A check before the copy failed, or the migration had a lasting trouble.
    #[error("{what}")]
    Obstacle {
        /// The side that has the obstacle.
        side: Side,
        /// The agent's message.
        what: String,
    },
    /// The target lost a volume.
    #[error("a volume in the target was lost")]
    CopyLost,
    /// The policy forbids a longer stop.
    #[error("the last copy would take longer than allowed, and more rounds did not shorten it")]
    TooLong,
    /// Stopping the tenant failed, or took too long.
    #[error("the tenant could not be stopped as its class prescribes")]
    NotStopped,
    /// The first copy could not begin, or the last copy did not end in time.
    #[error("the volumes were not copied in time{}{trouble}", if .trouble.is_empty() { "" } else { ": " })]
    NotCopied {
        /// What a mover reported; may be empty.
        trouble: String,
    },
    /// The target became silent while the tenant was stopped.
    #[error("the agent of the target stopped reporting while the tenant was stopped")]
    TargetSilent,
    /// The move of another member of the tenant's group was aborted.
    #[error("it must stay together with tenant {0}, whose move was aborted")]
    Companion(Name),
}

impl AbortCause {
    /// The cause with which a tenant returns by itself after the switch. It is an obstacle, so that drains and plans avoid the target:
    /// another attempt there would be another outage.
    #[must_use]
    pub fn not_ready() -> Self {
        Self::Obstacle { side: Side::Target, what: "the tenant did not become ready in the target".to_owned() }
    }
}

impl Migration {
    /// Why a mover cannot continue; the source's trouble if both movers have one.
    pub(super) fn trouble(&self) -> Option<&str> {
        [&self.source, &self.target].into_iter().map(|mover| mover.trouble.as_str()).find(|trouble| !trouble.is_empty())
    }

    /// Whether an abort would throw copied data away.
    pub(super) fn has_begun_to_copy(&self) -> bool {
        self.has_sent || self.has_complete_copy()
    }

    /// Whether the cluster in which the tenant does not run has lost a volume. A lost volume is never created again.
    #[must_use]
    pub fn has_lost_copy(&self) -> bool {
        self.other_facts.trouble.as_ref().is_some_and(|trouble| trouble.kind == TroubleKind::VolumeLost)
    }

    /// Why the leader aborts this migration in a stage. `lasting` describes the migration's lasting trouble, if it has one.
    pub(crate) fn abort_cause(&self, stage: Stage, is_target_silent: bool, lasting: Option<AbortCause>) -> AbortCause {
        if let Some((side, what)) = self.obstacle() {
            AbortCause::Obstacle { side, what: what.to_owned() }
        } else if self.has_lost_copy() {
            AbortCause::CopyLost
        } else if is_target_silent {
            AbortCause::TargetSilent
        } else if let Some(cause) = lasting {
            cause
        } else if stage < Stage::Quiesce && self.has_complete_copy() {
            AbortCause::TooLong
        } else if stage == Stage::Quiesce {
            AbortCause::NotStopped
        } else {
            AbortCause::NotCopied { trouble: self.trouble().unwrap_or_default().to_owned() }
        }
    }
}

/// The obstacles that recently ended migrations of a tenant, oldest first, each with its side and the cluster of that side.
pub(crate) fn recent_obstacles(state: &State, id: TenantId) -> impl Iterator<Item = (Side, ClusterId, String)> {
    let recent = state.events_of(id).0.into_iter().filter(|event| state.time().since(event.time) < OBSTACLE_LASTS);
    recent.filter_map(|event| {
        let EventKind::RolledBack { from, to, cause: AbortCause::Obstacle { side, what } } = event.kind else { return None };
        Some((side, if side == Side::Source { from } else { to }, what))
    })
}

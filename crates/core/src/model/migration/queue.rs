//! Moves that were requested and have not begun, because the limits on concurrent moves are reached.

use serde::{Deserialize, Serialize};

use super::MoveOptions;
use crate::model::{ClusterId, Revision, TenantId, Timestamp};

/// The maximum number of moves in the queue: enough to queue every tenant of a large fleet.
pub const MAX_QUEUED_MOVES: usize = 100_000;

/// A request to move a tenant.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RequestedMove {
    pub id: TenantId,
    /// The target. If `None`, the leader chooses the target when the move begins.
    pub to: Option<ClusterId>,
    /// How the tenant should move.
    pub options: MoveOptions,
}

/// A position in the queue. Lower positions come first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Turn {
    /// The entry that contains the request.
    pub revision: Revision,
    /// The number of the request among the changes of that entry.
    pub number: u32,
}

/// A move that waits in the queue. The tenant runs in its cluster as before, and can be changed and deleted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct QueuedMove {
    /// Position in the queue.
    pub turn: Turn,
    /// When the move was requested.
    pub since: Timestamp,
    /// The target. If `None`, the leader chooses the target when the move begins.
    pub to: Option<ClusterId>,
    /// How the tenant should move.
    pub options: MoveOptions,
}

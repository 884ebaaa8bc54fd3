//! Keeps the intent of the tenants that may sleep in the cluster, so that a new agent wakes them while the placement service is down.
//!
//! The copy counts only if it has the newest generation that any agent has acted on. So no tenant wakes that an agent has since stopped for a
//! move or a restore.

use std::time::Duration;

use prost::Message;
use roadstead_api::v1;
use roadstead_core::model::Revision;
use roadstead_wire::values;
use tokio::task::JoinSet;
use tokio::time::Instant;
use tracing::warn;

use super::intent::ReceivedIntent;
use crate::interpreter::{Failed, Interpreter};

/// The shortest time between two writes or reads.
const PAUSE: Duration = Duration::from_secs(2);
/// The same after a failed write.
const RETRY_AFTER: Duration = Duration::from_secs(30);
/// The largest copy that is read, after decompression.
const MAX_BYTES: usize = 64 << 20;

pub(super) struct KeptIntent {
    /// The generation that is written or being written.
    written: Revision,
    next_at: Instant,
    writes: JoinSet<Result<(), Failed>>,
    is_read: bool,
}

impl KeptIntent {
    pub(super) fn new() -> Self {
        Self { written: Revision::default(), next_at: Instant::now() + PAUSE, writes: JoinSet::new(), is_read: false }
    }

    /// Begins to write a new intent, if that is due.
    pub(super) fn write(&mut self, interpreter: &impl Interpreter, intent: &ReceivedIntent) {
        if let Some(Ok(Err(error))) = self.writes.try_join_next() {
            warn!(%error, "the intent of sleepers cannot be stored; if this agent restarts, they wake only while the placement service runs");
            (self.written, self.next_at) = (Revision::default(), Instant::now() + RETRY_AFTER);
        }
        if self.written == intent.generation() || !self.writes.is_empty() || Instant::now() < self.next_at {
            return;
        }
        (self.written, self.next_at) = (intent.generation(), Instant::now() + PAUSE);
        let (interpreter, message) = (interpreter.clone(), intent.of_sleepers().encode_to_vec());
        self.writes.spawn(async move {
            let packed = zstd::bulk::compress(&message, 0).map_err(|error| Failed::Refused(error.to_string()))?;
            interpreter.store_sleepers(packed).await
        });
    }

    /// The copy, if it has this generation. It is returned once, when the placement service has had a moment to send its own intent.
    pub(super) async fn read(&mut self, interpreter: &impl Interpreter, generation: Revision) -> Option<v1::WatchIntentResponse> {
        if self.is_read || Instant::now() < self.next_at {
            return None;
        }
        self.next_at = Instant::now() + PAUSE;
        let packed = interpreter.load_sleepers().await.ok()?;
        self.is_read = true;
        let message = v1::WatchIntentResponse::decode(&zstd::bulk::decompress(&packed?, MAX_BYTES).ok()?[..]).ok()?;
        (message.generation.as_ref().and_then(values::revision) == Some(generation)).then_some(message)
    }
}

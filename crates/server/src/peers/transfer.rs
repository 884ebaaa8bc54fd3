//! Transfers snapshots between replicas in pieces. After a broken connection, a transfer resumes after the last received byte.

use std::sync::mpsc::Sender;
use std::time::Duration;

use futures::Stream;
use roadstead_api::internal::{FetchSnapshotRequest, FetchSnapshotResponse};
use roadstead_consensus::member::MemberId;
use tonic::Status;
use tracing::{info, warn};

use super::connect;
use super::wire::{LocalMember, describe};
use crate::driver::message::ToDriver;
use crate::snapshots::{Fetch, Snapshot, SnapshotError, SnapshotId, Snapshots};
use crate::tls::Tls;

/// The size of a piece in bytes: large enough that the cost of a message does not matter, and smaller than the stream's flow-control window.
const PIECE_BYTES: usize = 1 << 20;
/// After this number of attempts, the transfer fails, and the leader sends another snapshot.
const MAX_ATTEMPTS: usize = 20;
/// The pause between two attempts.
const RETRY_PAUSE: Duration = Duration::from_millis(250);
/// How long a piece may take.
const PIECE_TIMEOUT: Duration = Duration::from_secs(10);

/// A snapshot of a peer.
#[derive(Debug)]
pub(super) struct Source {
    /// The address of the peer, if known.
    pub(super) address: Option<String>,
    pub(super) this: LocalMember,
    pub(super) tls: Tls,
    pub(super) term: u64,
    pub(super) index: u64,
}

/// Fetches a snapshot, and returns the message for the driver.
pub(super) async fn fetch(source: Source, snapshots: Snapshots) -> ToDriver {
    let (term, index) = (source.term, source.index);
    match fetch_whole(&source, snapshots).await {
        Ok(snapshot) => {
            ToDriver::SnapshotInstalled { term, index, membership: snapshot.header.membership, state: Box::new(snapshot.state) }
        }
        Err(why) => {
            warn!(term, index, why, "failed to fetch a snapshot from a peer; the leader will send another snapshot");
            ToDriver::SnapshotFailed { term, index }
        }
    }
}

async fn fetch_whole(source: &Source, snapshots: Snapshots) -> Result<Snapshot, String> {
    let id = SnapshotId { index: source.index, term: source.term };
    let address = source.address.as_deref().ok_or("the leader's address is not known yet")?;
    let mut fetch = snapshots.fetch(id).map_err(|error| error.to_string())?;
    let mut attempt = 1;
    loop {
        match fetch_rest(source, address, &mut fetch).await {
            Ok(()) => break,
            Err(TransferError::Permanent(why)) => return Err(why),
            Err(TransferError::Temporary(why)) if attempt == MAX_ATTEMPTS => return Err(why),
            Err(TransferError::Temporary(why)) => {
                info!(attempt, why, received = fetch.received(), "the transfer of a snapshot broke; resuming it");
                attempt += 1;
                tokio::time::sleep(RETRY_PAUSE).await;
            }
        }
    }
    // Syncing and decoding takes seconds for a million tenants, so it runs on a blocking thread.
    let finished = tokio::task::spawn_blocking(move || fetch.finish()).await;
    finished.map_err(|error| error.to_string())?.map_err(|error| error.to_string())
}

enum TransferError {
    /// The transfer can be resumed.
    Temporary(String),
    /// The snapshot is gone, or the peer refuses to send it.
    Permanent(String),
}

impl From<Status> for TransferError {
    fn from(status: Status) -> Self {
        let why = describe(&status);
        match status.code() {
            tonic::Code::NotFound | tonic::Code::FailedPrecondition | tonic::Code::PermissionDenied => Self::Permanent(why),
            _ => Self::Temporary(why),
        }
    }
}

async fn fetch_rest(source: &Source, address: &str, fetch: &mut Fetch) -> Result<(), TransferError> {
    let mut client = connect::connect(&source.tls, address).await.map_err(TransferError::Temporary)?;
    let request = FetchSnapshotRequest {
        group_id: source.this.group.clone(),
        term: source.term,
        index: source.index,
        offset: fetch.received(),
        from: source.this.id.0,
    };
    let mut pieces = client.fetch_snapshot(request).await?.into_inner();
    loop {
        let piece = tokio::time::timeout(PIECE_TIMEOUT, pieces.message()).await;
        let piece = piece.map_err(|_| TransferError::Temporary(format!("no data within {} s", PIECE_TIMEOUT.as_secs())))??;
        let Some(piece) = piece else { return Err(TransferError::Temporary("the stream ended early".to_owned())) };
        fetch.push(&piece.chunk).map_err(|error| TransferError::Permanent(error.to_string()))?;
        if fetch.received() >= piece.total_bytes {
            // The peer counts the transfer as complete only after this stream was read to its end.
            let _ = pieces.message().await;
            return Ok(());
        }
    }
}

/// Streams the pieces of a snapshot from an offset on. The driver gets [`ToDriver::SnapshotDelivered`] when the last piece was sent.
pub(super) async fn serve(
    request: FetchSnapshotRequest,
    snapshots: Snapshots,
    driver: Sender<ToDriver>,
) -> Result<impl Stream<Item = Result<FetchSnapshotResponse, Status>> + Send + 'static, Status> {
    let (to, id) = (MemberId(request.from), SnapshotId { index: request.index, term: request.term });
    let served = match snapshots.serve(id) {
        Ok(served) => served,
        Err(error) => {
            // The driver may have stopped.
            let _ = driver.send(ToDriver::SnapshotDelivered { to, ok: false });
            return Err(to_status(&error));
        }
    };
    info!(%to, index = id.index, offset = request.offset, bytes = served.total_bytes(), "sending a snapshot to a peer");
    Ok(futures::stream::unfold((served, request.offset), move |(served, offset)| {
        let total_bytes = served.total_bytes();
        let next = if offset >= total_bytes {
            // The driver may have stopped.
            let _ = driver.send(ToDriver::SnapshotDelivered { to, ok: true });
            None
        } else {
            Some(match served.range(offset, PIECE_BYTES) {
                Ok(chunk) => {
                    let next = offset + chunk.len() as u64;
                    (Ok(FetchSnapshotResponse { chunk: chunk.into(), total_bytes }), (served, next))
                }
                // The error ends the call, so the stream is not polled again.
                Err(error) => {
                    let _ = driver.send(ToDriver::SnapshotDelivered { to, ok: false });
                    (Err(to_status(&error)), (served, total_bytes))
                }
            })
        };
        std::future::ready(next)
    }))
}

fn to_status(error: &SnapshotError) -> Status {
    match error {
        SnapshotError::Gone { .. } => Status::not_found(error.to_string()),
        SnapshotError::Full { .. }
        | SnapshotError::Damaged { .. }
        | SnapshotError::OtherGroup { .. }
        | SnapshotError::Unusable { .. }
        | SnapshotError::Io { .. } => Status::internal(error.to_string()),
    }
}

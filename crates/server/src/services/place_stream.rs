//! `PlaceTenants`: many placements over one stream, each answered separately, in the order of completion.
//!
//! At most [`MAX_IN_FLIGHT`] placements of a stream wait for their answers. A faster client is not refused: HTTP/2 flow control slows it down.
//! Messages that have arrived are read, submitted and answered in batches, without a task, channel or lock for each placement.

use std::sync::Arc;
use std::time::Duration;

use futures::{FutureExt, Stream, StreamExt, stream};
use roadstead_api::v1;
use roadstead_api::v1::place_tenants_response::{Acknowledgement, Result as Answer};
use roadstead_core::model::{Ask, Binding, ClusterId, Done, Outcome, Request, Retry, Revision};
use roadstead_wire::errors::{ApiError, rejection_error, transport_error};
use roadstead_wire::tenant;
use roadstead_wire::values::wire_revision;
use tokio::sync::mpsc;
use tonic::{Status, Streaming};

use super::change::ChangeCall;
use super::class_checks::check_values;
use super::context::{Context, submit_error};
use super::owners::confine;
use super::place_request::PlaceRequest;
use crate::auth::Access;
use crate::handle::{SubmitError, Submitted};
use crate::watch::{ClusterNames, cluster_names};

/// The most placements of one stream that wait for their answers: about a tenth of what a replica accepts, so that several streams can place tenants
/// at the same time.
pub const MAX_IN_FLIGHT: usize = 2048;
/// The most messages that are read, or answered, in one batch.
const MAX_BATCH: usize = 256;
/// How long to wait before checking again whether the replica has room for a batch.
const ROOM_PAUSE: Duration = Duration::from_millis(2);
/// After this number of pauses (2 s), the placements of the batch are refused.
const MAX_ROOM_PAUSES: u32 = 1000;

struct PlaceStream {
    context: Arc<Context>,
    access: Access,
    incoming: Streaming<v1::PlaceTenantsRequest>,
    ended: Option<InputEnd>,
    done: mpsc::UnboundedSender<(u64, Submitted)>,
    answers: mpsc::UnboundedReceiver<(u64, Submitted)>,
    /// Sequence numbers and retry identities of the placements in flight, by key.
    in_flight: Vec<Option<(u64, Retry)>>,
    free_keys: Vec<u64>,
    names: ClusterNames,
}

/// Why no more messages are read.
enum InputEnd {
    /// The client has sent all of its placements.
    Complete,
    /// The stream broke, or this replica is stopping: the client gets this status after the remaining answers.
    Broken(Status),
}

/// Answers a stream of placements.
pub(super) fn run(
    context: Arc<Context>,
    access: Access,
    incoming: Streaming<v1::PlaceTenantsRequest>,
) -> impl Stream<Item = Result<v1::PlaceTenantsResponse, Status>> + Send {
    // The channel holds at most one answer for each placement in flight.
    let (done, answers) = mpsc::unbounded_channel();
    let names = context.history.cluster_names();
    let (in_flight, free_keys) = (Vec::new(), Vec::new());
    let placements = PlaceStream { context, access, incoming, ended: None, done, answers, in_flight, free_keys, names };
    let batches = stream::unfold(Some(placements), |placements| async move {
        let mut placements = placements?;
        match placements.next_answers().await {
            Some(answers) => Some((answers, Some(placements))),
            None => match placements.ended {
                Some(InputEnd::Broken(status)) => Some((vec![Err(status)], None)),
                Some(InputEnd::Complete) | None => None,
            },
        }
    });
    batches.flat_map(stream::iter)
}

impl PlaceStream {
    /// The next answers; `None` when the input has ended and all placements were answered.
    async fn next_answers(&mut self) -> Option<Vec<Result<v1::PlaceTenantsResponse, Status>>> {
        let stopping = self.context.handle.stopping();
        loop {
            let waiting = self.in_flight.len() - self.free_keys.len();
            if self.ended.is_some() && waiting == 0 {
                return None;
            }
            let mut finished = Vec::new();
            tokio::select! {
                biased;
                count = self.answers.recv_many(&mut finished, MAX_BATCH), if waiting > 0 => {
                    debug_assert!(count > 0, "`done` keeps the channel open");
                    return Some(self.answer(finished).await);
                }
                message = self.incoming.next(), if self.ended.is_none() && waiting < MAX_IN_FLIGHT => {
                    let refused = self.submit_arrived(message, MAX_IN_FLIGHT - waiting).await;
                    if !refused.is_empty() {
                        return Some(refused);
                    }
                }
                () = stopping.cancelled(), if self.ended.is_none() => {
                    let status = ApiError::unavailable("this replica is stopping; continue with another replica").into();
                    self.ended = Some(InputEnd::Broken(status));
                }
            }
        }
    }

    /// Submits `first` and all messages that have arrived after it, as one batch. Returns the answers to refused messages.
    async fn submit_arrived(
        &mut self,
        first: Option<Result<v1::PlaceTenantsRequest, Status>>,
        room: usize,
    ) -> Vec<Result<v1::PlaceTenantsResponse, Status>> {
        let mut refused = Vec::new();
        let mut batch = Vec::new();
        let mut next = Some(first);
        while let Some(message) = next {
            match message {
                Some(Ok(message)) => {
                    let sequence = message.sequence;
                    match self.check(message).await {
                        Ok((retry, request)) => batch.push((self.take_key(sequence, retry), request)),
                        Err(error) => refused.push(Ok(error_response(sequence, error))),
                    }
                }
                Some(Err(status)) => self.ended = Some(InputEnd::Broken(transport_error(&status).into())),
                None => self.ended = Some(InputEnd::Complete),
            }
            let more = self.ended.is_none() && batch.len() < room.min(MAX_BATCH) && refused.len() < MAX_BATCH;
            next = if more { self.incoming.next().now_or_never() } else { None };
        }
        if !batch.is_empty() {
            refused.extend(self.submit(batch).await);
        }
        refused
    }

    async fn check(&self, message: v1::PlaceTenantsRequest) -> Result<(Retry, Request), ApiError> {
        let place = message.place.ok_or_else(|| ApiError::invalid("place", "must be given"))?;
        if place.dry_run {
            return Err(ApiError::invalid("place.dry_run", "is not allowed in a stream; use PlaceTenant or SimulatePlacement"));
        }
        let PlaceRequest { retry, mut spec, wait } =
            PlaceRequest::check(&self.context, &ChangeCall::new(self.access.clone(), place)).await?;
        confine(&self.context, &self.access, &mut spec).await?;
        check_values(&self.context, &spec).await?;
        self.context.check_request_id(retry.id).await?;
        let principal = self.access.caller().principal.clone();
        Ok((retry, Request { principal, retry: Some(retry), ask: Ask::PlaceTenant { spec, wait } }))
    }

    /// Records a placement as in flight, and returns the key that its answer will contain.
    fn take_key(&mut self, sequence: u64, retry: Retry) -> u64 {
        let item = Some((sequence, retry));
        if let Some(key) = self.free_keys.pop() {
            self.in_flight[position(key)] = item;
            return key;
        }
        self.in_flight.push(item);
        self.in_flight.len() as u64 - 1
    }

    fn free_key(&mut self, key: u64) -> (u64, Retry) {
        self.free_keys.push(key);
        self.in_flight[position(key)].take().expect("each key is answered once")
    }

    /// Submits a batch once the replica has room for it. If the batch is refused, returns the answers to its placements.
    async fn submit(&mut self, batch: Vec<(u64, Request)>) -> Vec<Result<v1::PlaceTenantsResponse, Status>> {
        let mut pauses = 0;
        while self.context.handle.room() < batch.len() && pauses < MAX_ROOM_PAUSES {
            tokio::time::sleep(ROOM_PAUSE).await;
            pauses += 1;
        }
        let keys: Vec<u64> = batch.iter().map(|(key, _)| *key).collect();
        match self.context.handle.submit_batch(batch, &self.done) {
            Ok(()) => Vec::new(),
            Err(refusal) => keys.into_iter().map(|key| Ok(self.unsubmitted(key, &refusal))).collect(),
        }
    }

    fn unsubmitted(&mut self, key: u64, refusal: &SubmitError) -> v1::PlaceTenantsResponse {
        let (sequence, retry) = self.free_key(key);
        error_response(sequence, submit_error(refusal, Some(retry)))
    }

    async fn answer(&mut self, finished: Vec<(u64, Submitted)>) -> Vec<Result<v1::PlaceTenantsResponse, Status>> {
        self.update_names(&finished).await;
        let mut answers = Vec::with_capacity(finished.len());
        for (key, submitted) in finished {
            answers.push(Ok(self.answer_one(key, submitted).await));
        }
        answers
    }

    async fn answer_one(&mut self, key: u64, submitted: Submitted) -> v1::PlaceTenantsResponse {
        let (sequence, retry) = self.free_key(key);
        let names = &self.names;
        let name = |id: ClusterId| names.get(&id).map_or_else(|| format!("#{}", id.0), ToString::to_string);
        match submitted {
            Ok((Outcome::Done(done), revision)) => {
                let revision = self.context.revision_of(&done, revision).await;
                let result = Some(Answer::Acknowledgement(acknowledgement(&done, revision, &name)));
                v1::PlaceTenantsResponse { sequence, result }
            }
            Ok((Outcome::Rejected(rejection), _)) => error_response(sequence, rejection_error(&rejection, &name)),
            Err(refusal) => error_response(sequence, submit_error(&refusal, Some(retry))),
        }
    }

    /// Reads the names of clusters again if an answer names a cluster that was created after this stream began.
    async fn update_names(&mut self, finished: &[(u64, Submitted)]) {
        let unknown = |names: &ClusterNames| {
            finished.iter().any(|(_, submitted)| match submitted {
                Ok((Outcome::Done(Done::Placed { cluster, .. }), _)) => !names.contains_key(cluster),
                Ok(_) | Err(_) => false,
            })
        };
        if unknown(&self.names) {
            self.names = self.context.history.cluster_names();
        }
        if unknown(&self.names)
            && let Ok(state) = self.context.state(true).await
        {
            self.names = cluster_names(&state);
        }
    }
}

fn position(key: u64) -> usize {
    usize::try_from(key).expect("keys are positions in a vector")
}

/// The uid, phase and place that a placement has given to its tenant.
pub(super) fn acknowledgement(done: &Done, revision: Revision, name: &dyn Fn(ClusterId) -> String) -> Acknowledgement {
    let revision = Some(wire_revision(revision));
    match *done {
        Done::Placed { id, cluster, shard, epoch } => {
            let binding = Some(tenant::wire_binding(&Binding { cluster, shard, epoch }, name));
            Acknowledgement { uid: id.to_string(), phase: v1::Phase::Placed.into(), binding, revision }
        }
        Done::Pending { id } => Acknowledgement { uid: id.to_string(), phase: v1::Phase::Pending.into(), binding: None, revision },
        Done::Changed { .. } => Acknowledgement { uid: String::new(), phase: v1::Phase::Unspecified.into(), binding: None, revision },
    }
}

fn error_response(sequence: u64, error: ApiError) -> v1::PlaceTenantsResponse {
    v1::PlaceTenantsResponse { sequence, result: Some(Answer::Error(error.into_place_error())) }
}

//! The link to one peer: sends Raft messages and forwarded requests, receives the answers, and reconnects when the connection breaks.

use std::collections::VecDeque;
use std::sync::mpsc::Sender;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use futures::{Stream, StreamExt};
use roadstead_api::internal::replica_service_client::ReplicaServiceClient;
use roadstead_api::internal::{ExchangeRequest, ForwardRequest, Forwarded};
use roadstead_consensus::is_heartbeat;
use roadstead_consensus::member::MemberId;
use roadstead_core::codec;
use roadstead_core::model::{ClusterId, Request};
use tokio::sync::{Notify, watch};
use tokio_util::sync::CancellationToken;
use tonic::transport::Channel;
use tracing::{info, warn};

use super::connect;
use super::wire::{self, LocalMember, describe};
use crate::driver::message::ToDriver;
use crate::tls::Tls;

/// The most Raft messages that are queued for a peer. A full queue drops its oldest messages, and Raft sends them again.
const MAX_QUEUED: usize = 4096;
/// The most bytes of Raft messages that are queued for a peer.
const MAX_QUEUED_BYTES: usize = 32 << 20;
/// The size in bytes at which a batch of Raft messages is sent.
const MAX_BATCH_BYTES: usize = 1 << 20;
/// The most forwarded requests in one message.
const MAX_FORWARD_BATCH: usize = 512;
/// The pause before the first attempt to reconnect. Each further pause is twice as long, up to [`MAX_RECONNECT_PAUSE`]: a restarted peer should be
/// connected again within about an election time-out.
const MIN_RECONNECT_PAUSE: Duration = Duration::from_millis(20);
/// The longest pause between attempts to reconnect.
const MAX_RECONNECT_PAUSE: Duration = Duration::from_millis(320);

/// The link to one peer.
#[derive(Debug)]
pub(super) struct Link {
    peer: MemberId,
    address: watch::Sender<String>,
    outgoing: Mutex<Outgoing>,
    has_messages: Notify,
    has_forwards: Notify,
    closed: CancellationToken,
}

#[derive(Debug, Default)]
struct Outgoing {
    /// The number of the current connection. The stream of an earlier connection may still exist if the peer never closed the connection. Such a
    /// stream must not take messages from the queue, because the messages would be lost without an error.
    connection: u64,
    messages: VecDeque<Vec<u8>>,
    bytes: usize,
    /// The last heartbeat, or answer to a heartbeat, that was queued.
    heartbeat: Option<Vec<u8>>,
    forwards: VecDeque<(u64, Arc<Request>)>,
    /// Clusters whose agents have reported to this replica.
    contacts: Vec<ClusterId>,
    /// A second connection, for questions to agents, whose large answers must not delay Raft's messages. It is dropped when the first
    /// connection ends, because the peer may have a new address.
    questions: Option<ReplicaServiceClient<Channel>>,
}

impl Link {
    pub(super) fn new(peer: MemberId, address: &str, closed: CancellationToken) -> Self {
        Self {
            peer,
            address: watch::Sender::new(address.to_owned()),
            outgoing: Mutex::default(),
            has_messages: Notify::new(),
            has_forwards: Notify::new(),
            closed,
        }
    }

    pub(super) fn address(&self) -> String {
        self.address.borrow().clone()
    }

    pub(super) fn set_address(&self, address: &str) {
        self.address.send_if_modified(|known| {
            let differs = known != address;
            if differs {
                address.clone_into(known);
            }
            differs
        });
    }

    pub(super) fn question_client(&self) -> Option<ReplicaServiceClient<Channel>> {
        self.lock().questions.clone()
    }

    pub(super) fn set_question_client(&self, client: ReplicaServiceClient<Channel>) {
        self.lock().questions = Some(client);
    }

    pub(super) fn close(&self) {
        self.closed.cancel();
    }

    /// Queues Raft messages. Returns false if older messages were dropped because the queue was full.
    pub(super) fn send(&self, messages: Vec<Vec<u8>>) -> bool {
        let heartbeat = messages.iter().rfind(|message| is_heartbeat(message)).cloned();
        let mut outgoing = self.lock();
        outgoing.heartbeat = heartbeat.or(outgoing.heartbeat.take());
        outgoing.bytes += messages.iter().map(Vec::len).sum::<usize>();
        outgoing.messages.extend(messages);
        let mut kept_all = true;
        while outgoing.messages.len() > MAX_QUEUED || outgoing.bytes > MAX_QUEUED_BYTES {
            let dropped = outgoing.messages.pop_front().map_or(0, |message| message.len());
            outgoing.bytes -= dropped;
            kept_all = false;
        }
        drop(outgoing);
        self.has_messages.notify_one();
        kept_all
    }

    /// Does nothing while other messages wait, because they show the peer the same.
    pub(super) fn repeat_heartbeat(&self) {
        let outgoing = self.lock();
        let heartbeat = outgoing.heartbeat.clone().filter(|_| outgoing.messages.is_empty());
        drop(outgoing);
        if let Some(heartbeat) = heartbeat {
            self.send(vec![heartbeat]);
        }
    }

    /// Queues requests. [`crate::handle::MAX_WAITING`] limits their number.
    pub(super) fn forward(&self, requests: Vec<(u64, Arc<Request>)>) {
        self.lock().forwards.extend(requests);
        self.has_forwards.notify_one();
    }

    /// Queues clusters whose agents have reported.
    pub(super) fn send_contacts(&self, clusters: Vec<ClusterId>) {
        let mut outgoing = self.lock();
        outgoing.contacts.extend(clusters);
        outgoing.contacts.sort_unstable();
        outgoing.contacts.dedup();
        drop(outgoing);
        self.has_forwards.notify_one();
    }

    /// Connects and reconnects until the link is closed.
    pub(super) async fn run(self: Arc<Self>, this: LocalMember, tls: Tls, driver: Sender<ToDriver>) {
        let closed = self.closed.clone();
        tokio::select! {
            () = closed.cancelled() => {}
            () = self.stay_connected(this, tls, driver) => {}
        }
    }

    async fn stay_connected(self: &Arc<Self>, this: LocalMember, tls: Tls, driver: Sender<ToDriver>) {
        let mut pause = MIN_RECONNECT_PAUSE;
        let mut addresses = self.address.subscribe();
        let mut last_error = String::new();
        loop {
            let address = addresses.borrow_and_update().clone();
            match connect::connect(&tls, &address).await {
                Ok(client) => {
                    info!(peer = %self.peer, address, "connected to a peer");
                    pause = MIN_RECONNECT_PAUSE;
                    let error = self.use_connection(client, &this, &driver, &mut addresses).await;
                    info!(peer = %self.peer, address, error, "the connection to a peer ended");
                    last_error = error;
                }
                Err(error) => {
                    if error != last_error {
                        warn!(peer = %self.peer, address, error, "failed to connect to a peer; trying again");
                        last_error = error;
                    }
                }
            }
            self.reset_queues();
            if driver.send(ToDriver::LinkLost(self.peer)).is_err() {
                return;
            }
            tokio::time::sleep(pause).await;
            pause = (pause * 2).min(MAX_RECONNECT_PAUSE);
        }
    }

    /// Uses a connection until it ends, and returns the reason.
    async fn use_connection(
        self: &Arc<Self>,
        mut client: ReplicaServiceClient<Channel>,
        this: &LocalMember,
        driver: &Sender<ToDriver>,
        addresses: &mut watch::Receiver<String>,
    ) -> String {
        let connection = self.lock().connection;
        let mut exchange_client = client.clone();
        let exchange = exchange_client.exchange(self.exchange_stream(this, connection));
        let forward = self.forward_requests(&mut client, this, connection, driver);
        tokio::select! {
            ended = exchange => ended.map_or_else(|status| describe(&status), |_| "the peer closed the stream".to_owned()),
            ended = forward => ended,
            _ = addresses.changed() => "the peer has a new address".to_owned(),
        }
    }

    /// Batches of Raft messages for the peer. The first message only identifies this replica.
    fn exchange_stream(self: &Arc<Self>, this: &LocalMember, connection: u64) -> impl Stream<Item = ExchangeRequest> + Send + 'static {
        let first = ExchangeRequest {
            group_id: this.group.clone(),
            from: this.id.0,
            to: self.peer.0,
            messages: Vec::new(),
            supported_level: u32::from(this.level.0),
            from_address: this.address.clone(),
        };
        let base = ExchangeRequest { from_address: String::new(), ..first.clone() };
        let batches = futures::stream::unfold(Arc::clone(self), move |link| {
            let base = base.clone();
            async move {
                loop {
                    let Some(messages) = link.take_messages(connection) else {
                        // The notification may have been for the stream of the new connection, so it is passed on.
                        link.has_messages.notify_one();
                        return None;
                    };
                    if !messages.is_empty() {
                        return Some((ExchangeRequest { messages, ..base }, link));
                    }
                    link.has_messages.notified().await;
                }
            }
        });
        futures::stream::iter([first]).chain(batches)
    }

    /// The next batch of Raft messages; `None` if `connection` is not the current connection.
    fn take_messages(&self, connection: u64) -> Option<Vec<Bytes>> {
        let mut outgoing = self.lock();
        if outgoing.connection != connection {
            return None;
        }
        let (mut taken, mut bytes) = (Vec::new(), 0);
        while bytes < MAX_BATCH_BYTES
            && let Some(message) = outgoing.messages.pop_front()
        {
            bytes += message.len();
            taken.push(Bytes::from(message));
        }
        outgoing.bytes -= bytes;
        Some(taken)
    }

    /// Batches of requests and contacts for the leader. The first message only identifies this replica.
    fn forward_stream(self: &Arc<Self>, this: &LocalMember, connection: u64) -> impl Stream<Item = ForwardRequest> + Send + 'static {
        let first = ForwardRequest { group_id: this.group.clone(), from: this.id.0, to: self.peer.0, ..ForwardRequest::default() };
        let batches = futures::stream::unfold(Arc::clone(self), move |link| async move {
            loop {
                let Some((requests, heard)) = link.take_forwards(connection) else {
                    link.has_forwards.notify_one();
                    return None;
                };
                if !requests.is_empty() || !heard.is_empty() {
                    return Some((ForwardRequest { requests, heard, ..ForwardRequest::default() }, link));
                }
                link.has_forwards.notified().await;
            }
        });
        futures::stream::iter([first]).chain(batches)
    }

    /// The next batch of requests, and the clusters whose agents have reported; `None` if `connection` is not the current connection.
    fn take_forwards(&self, connection: u64) -> Option<(Vec<Forwarded>, Vec<u32>)> {
        let mut outgoing = self.lock();
        if outgoing.connection != connection {
            return None;
        }
        let count = outgoing.forwards.len().min(MAX_FORWARD_BATCH);
        let taken: Vec<_> = outgoing.forwards.drain(..count).collect();
        let contacts = std::mem::take(&mut outgoing.contacts);
        drop(outgoing);
        let encode = |(ticket, request): (u64, Arc<Request>)| Forwarded { ticket, request: codec::encode_request(&request).into() };
        Some((taken.into_iter().map(encode).collect(), contacts.into_iter().map(|cluster| cluster.0).collect()))
    }

    /// Forwards requests, and passes the answers to the driver, until the stream ends. Returns the reason for the end.
    async fn forward_requests(
        self: &Arc<Self>,
        client: &mut ReplicaServiceClient<Channel>,
        this: &LocalMember,
        connection: u64,
        driver: &Sender<ToDriver>,
    ) -> String {
        let mut answers = match client.forward(self.forward_stream(this, connection)).await {
            Ok(response) => response.into_inner(),
            Err(status) => return describe(&status),
        };
        loop {
            match answers.message().await {
                Ok(Some(response)) => {
                    let answers = response.answers.into_iter().map(wire::to_answer).collect();
                    if driver.send(ToDriver::Answers(answers)).is_err() {
                        return "this replica has stopped".to_owned();
                    }
                }
                Ok(None) => return "the peer closed the stream".to_owned(),
                Err(status) => return describe(&status),
            }
        }
    }

    /// Empties the queues after a connection has broken, and increments the connection number. Raft sends its messages again, and the driver submits
    /// the requests again.
    fn reset_queues(&self) {
        let mut outgoing = self.lock();
        *outgoing = Outgoing { connection: outgoing.connection + 1, ..Outgoing::default() };
        drop(outgoing);
        // The streams of the broken connection wake up and end.
        self.has_messages.notify_waiters();
        self.has_forwards.notify_waiters();
    }

    fn lock(&self) -> MutexGuard<'_, Outgoing> {
        self.outgoing.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use roadstead_core::model::{Ask, FIRST_LEVEL, Owner};

    fn request() -> Arc<Request> {
        Arc::new(Request { principal: Owner::new("client:test").unwrap(), retry: None, ask: Ask::WaiveFence { cluster: None } })
    }

    #[tokio::test]
    async fn stream_of_broken_connection_takes_no_messages_of_the_next_connection() {
        let this = LocalMember { group: "g".into(), id: MemberId(1), address: "a:1".into(), level: FIRST_LEVEL };
        let link = Arc::new(Link::new(MemberId(2), "b:1", CancellationToken::new()));
        let (mut old_messages, mut old_requests) = (Box::pin(link.exchange_stream(&this, 0)), Box::pin(link.forward_stream(&this, 0)));
        assert!(old_messages.next().await.is_some() && old_requests.next().await.is_some(), "the first messages identify this replica");
        link.reset_queues();
        let (mut messages, mut requests) = (Box::pin(link.exchange_stream(&this, 1)), Box::pin(link.forward_stream(&this, 1)));
        assert!(messages.next().await.is_some() && requests.next().await.is_some());
        assert!(link.send(vec![vec![7]]));
        link.forward(vec![(9, request())]);
        assert!(old_messages.next().await.is_none() && old_requests.next().await.is_none());
        assert_eq!(messages.next().await.unwrap().messages, [Bytes::from(vec![7])]);
        assert_eq!(requests.next().await.unwrap().requests[0].ticket, 9);
    }
}

//! The other replicas of the group: one link to each replica, and the service that these replicas call.
//!
//! A link never blocks the driver: a full queue drops its oldest Raft messages, and Raft sends them again. Modules in reading order: `wire`
//! (conversions), `connect` (TLS), `link` (the connection to one peer), `calls` (single calls to a peer), `service` (calls from peers), `transfer`
//! (snapshots).

mod wire;
mod connect;
mod link;
pub(crate) mod calls;
pub(crate) mod service;
mod transfer;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::Sender;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use prost::Message;
use roadstead_api::internal::AskAgentRequest;
use roadstead_api::v1;
use roadstead_consensus::member::{MemberId, Membership};
use roadstead_core::model::{ClusterId, FeatureLevel, Request, Revision};
use tokio::sync::oneshot;
use tokio_util::sync::CancellationToken;

use self::link::Link;
pub(crate) use self::wire::LocalMember;
use crate::agent_questions::QuestionError;
use crate::driver::message::{GroupChange, ToDriver};
use crate::handle::{LastContacts, SubmitError};
use crate::snapshots::Snapshots;
use crate::tls::Tls;

/// While more than this number of Raft messages wait for the driver, no further messages are read from peers.
const MAX_UNDELIVERED: usize = 8192;
/// How long the link to a removed member is kept, so that the member learns of its removal.
const REMOVED_LINK_LIFE: Duration = Duration::from_secs(30);

/// The links to all other replicas.
#[derive(Debug)]
pub(crate) struct Peers {
    this: LocalMember,
    tls: Tls,
    driver: Sender<ToDriver>,
    runtime: tokio::runtime::Handle,
    snapshots: Snapshots,
    links: Mutex<Links>,
    undelivered: AtomicUsize,
    stop: CancellationToken,
}

#[derive(Debug, Default)]
struct Links {
    members: Membership,
    open: BTreeMap<MemberId, Arc<Link>>,
}

impl Peers {
    /// Creates an empty set of links. The tasks of links run on the caller's runtime.
    pub(crate) fn new(this: LocalMember, tls: Tls, driver: Sender<ToDriver>, snapshots: Snapshots, stop: CancellationToken) -> Arc<Self> {
        let runtime = tokio::runtime::Handle::current();
        let (links, undelivered) = (Mutex::default(), AtomicUsize::new(0));
        Arc::new(Self { this, tls, driver, runtime, snapshots, links, undelivered, stop })
    }

    /// Opens links to new members, and closes the links to removed members after [`REMOVED_LINK_LIFE`].
    pub(crate) fn set_members(self: &Arc<Self>, members: &Membership) {
        let mut links = self.lock();
        if links.members == *members {
            return;
        }
        links.members = members.clone();
        for (id, info) in members.voters.iter().chain(&members.learners) {
            self.open_link(&mut links, *id, &info.peer_address);
        }
        let removed: Vec<MemberId> = links.open.keys().copied().filter(|id| members.info(*id).is_none()).collect();
        drop(links);
        for id in removed {
            self.close_link_later(id);
        }
    }

    /// Opens a link to a peer that has sent its address, or updates the address.
    pub(crate) fn learn_address(self: &Arc<Self>, id: MemberId, address: String) {
        self.open_link(&mut self.lock(), id, &address);
    }

    fn open_link(self: &Arc<Self>, links: &mut Links, id: MemberId, address: &str) {
        if id == self.this.id || address.is_empty() {
            return;
        }
        match links.open.get(&id) {
            Some(link) => link.set_address(address),
            None => {
                let link = Arc::new(Link::new(id, address, self.stop.child_token()));
                links.open.insert(id, Arc::clone(&link));
                self.runtime.spawn(link.run(self.this.clone(), self.tls.clone(), self.driver.clone()));
            }
        }
    }

    /// Closes a link after [`REMOVED_LINK_LIFE`], unless the peer has become a member again.
    fn close_link_later(self: &Arc<Self>, id: MemberId) {
        let peers = Arc::clone(self);
        self.runtime.spawn(async move {
            tokio::select! {
                () = peers.stop.cancelled() => return,
                () = tokio::time::sleep(REMOVED_LINK_LIFE) => {}
            }
            let mut links = peers.lock();
            if links.members.info(id).is_none()
                && let Some(link) = links.open.remove(&id)
            {
                link.close();
            }
        });
    }

    /// Queues Raft messages.
    pub(crate) fn send(&self, to: MemberId, messages: Vec<Vec<u8>>) {
        if let Some(link) = self.link(to)
            && !link.send(messages)
        {
            // Sending fails only if the driver has stopped.
            let _ = self.driver.send(ToDriver::LinkFull(to));
        }
    }

    /// Queues the last heartbeat, or answer to a heartbeat, for each peer again.
    pub(crate) fn repeat_heartbeats(&self) {
        self.lock().open.values().for_each(|link| link.repeat_heartbeat());
    }

    /// Queues requests for the leader.
    pub(crate) fn forward(&self, to: MemberId, requests: Vec<(u64, Arc<Request>)>) {
        match self.link(to) {
            Some(link) => link.forward(requests),
            None => drop(self.driver.send(ToDriver::LinkLost(to))),
        }
    }

    /// Queues a message for the leader: the clusters whose agents have reported to this replica.
    pub(crate) fn send_contacts(&self, to: MemberId, clusters: Vec<ClusterId>) {
        if let Some(link) = self.link(to) {
            link.send_contacts(clusters);
        }
    }

    /// Asks the leader to change the group.
    pub(crate) fn change_group(&self, leader: MemberId, change: GroupChange, reply: oneshot::Sender<Result<Revision, SubmitError>>) {
        let address = self.address(leader);
        let (tls, group) = (self.tls.clone(), self.this.group.clone());
        self.runtime.spawn(async move {
            let result = match address {
                Some(address) => calls::change_group(&tls, &address, group, change).await,
                None => Err(SubmitError::Unavailable),
            };
            // The caller may have stopped waiting.
            let _ = reply.send(result);
        });
    }

    /// Asks the leader when agents last reported.
    pub(crate) fn last_contacts(&self, leader: MemberId, reply: oneshot::Sender<Option<LastContacts>>) {
        let address = self.address(leader);
        let (tls, group) = (self.tls.clone(), self.this.group.clone());
        self.runtime.spawn(async move {
            let contacts = match address {
                Some(address) => calls::last_contacts(&tls, &address, group).await,
                None => None,
            };
            // The caller may have stopped waiting.
            let _ = reply.send(contacts);
        });
    }

    /// Asks a cluster's agent through all other replicas, because this replica does not know which replica the agent is connected to.
    pub(crate) fn ask_agent(
        &self,
        cluster: ClusterId,
        question: &v1::DiffQuestion,
        reply: oneshot::Sender<Result<v1::AnswerDiffRequest, QuestionError>>,
    ) {
        let links: Vec<Arc<Link>> = self.lock().open.values().cloned().collect();
        let (tls, group, question) = (self.tls.clone(), self.this.group.clone(), Bytes::from(question.encode_to_vec()));
        self.runtime.spawn(async move {
            let ask = |link: Arc<Link>| {
                let (tls, group_id, question) = (tls.clone(), group.clone(), question.clone());
                async move { calls::ask_agent(&tls, &link, AskAgentRequest { group_id, cluster: cluster.0, question }).await }
            };
            let mut results: FuturesUnordered<_> = links.into_iter().map(ask).collect();
            let mut error = QuestionError::NotConnected;
            while let Some(result) = results.next().await {
                match result {
                    Err(QuestionError::NotConnected) => {}
                    Err(other) => error = other,
                    Ok(answer) => return drop(reply.send(Ok(answer))),
                }
            }
            // The caller may have stopped waiting.
            let _ = reply.send(Err(error));
        });
    }

    /// Fetches a snapshot from a peer. The driver gets the result as a message.
    pub(crate) fn fetch_snapshot(&self, from: MemberId, term: u64, index: u64) {
        let source = transfer::Source { address: self.address(from), this: self.this.clone(), tls: self.tls.clone(), term, index };
        let (snapshots, driver, stop) = (self.snapshots.clone(), self.driver.clone(), self.stop.clone());
        self.runtime.spawn(async move {
            let message = tokio::select! {
                () = stop.cancelled() => return,
                message = transfer::fetch(source, snapshots) => message,
            };
            // The driver may have stopped.
            let _ = driver.send(message);
        });
    }

    /// Records that the driver has received this number of messages.
    pub(crate) fn delivered(&self, messages: usize) {
        self.undelivered.fetch_sub(messages, Ordering::Relaxed);
    }

    /// Sends Raft messages of a peer to the driver. First waits while more than [`MAX_UNDELIVERED`] messages wait for the driver. Returns false if
    /// the driver has stopped.
    pub(crate) async fn receive(&self, from: MemberId, level: FeatureLevel, messages: Vec<Vec<u8>>) -> bool {
        /// About the time of one round of the driver.
        const PAUSE: Duration = Duration::from_millis(1);
        while self.undelivered.load(Ordering::Relaxed) > MAX_UNDELIVERED {
            tokio::time::sleep(PAUSE).await;
        }
        self.undelivered.fetch_add(messages.len(), Ordering::Relaxed);
        self.driver.send(ToDriver::Messages { from, level, messages }).is_ok()
    }

    fn link(&self, to: MemberId) -> Option<Arc<Link>> {
        self.lock().open.get(&to).cloned()
    }

    fn address(&self, of: MemberId) -> Option<String> {
        self.link(of).map(|link| link.address())
    }

    fn lock(&self) -> MutexGuard<'_, Links> {
        self.links.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

//! The stream with the intent of one cluster: the full intent first, then changes.
//!
//! The history of applied entries shows which tenants have changed. The intents of these tenants are read from the newest state. So several changes
//! of a tenant may be sent as one change, and an unchanged intent is not sent again.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;
use std::time::Duration;

use futures::Stream;
use prost::Message;
use roadstead_api::v1;
use roadstead_core::model::intent::TenantIntent;
use roadstead_core::model::{ClusterId, Name, Revision, TenantId};
use roadstead_core::rules::intent;
use roadstead_core::rules::setup::credentials_for;
use roadstead_core::state::State;
use roadstead_wire::clone::{wire_deletion_mark, wire_left_repository};
use roadstead_wire::errors::{ApiError, RETRY_SOON};
use roadstead_wire::intent::wire_intent;
use roadstead_wire::tenant::wire_backup_intent;
use roadstead_wire::values::wire_revision;
use roadstead_wire::{class, setup};
use tokio::sync::mpsc;
use tokio::time::Instant;
use tonic::{Code, Status};

use super::context::Context;
use crate::handle::Handle;
use crate::watch::history::{Cursor, FollowError, Read};
use crate::watch::scope::{Kinds, Scope};

/// After this time without a message, a message without changes is sent. The stream also checks whether all clusters have reported since a restore,
/// because the last report changes the intents of all clusters.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(5);
/// The size in bytes at which a message ends. The template of a class may make a message larger, up to [`super::MAX_ANSWER_BYTES`].
const MAX_MESSAGE_BYTES: usize = 1 << 20;

/// The intent stream of one cluster.
pub(super) struct Intents {
    handle: Handle,
    cursor: Cursor,
    cluster: ClusterId,
    name: Name,
    ready: VecDeque<v1::WatchIntentResponse>,
    /// A hash of the last intent that was sent for each tenant.
    sent: BTreeMap<TenantId, u64>,
    /// The class versions that were sent, and the revision at which each was created: a deleted version may have been created again.
    classes: BTreeMap<(Name, String), Revision>,
    /// Whether the service still waits for a cluster's first report after a restore. Removals wait for the reports of all clusters, so the
    /// last report changes the intents of all clusters.
    fenced: bool,
    /// The credentials that were sent last.
    stores: Option<v1::StoresIntent>,
    /// Questions for the agent.
    questions: mpsc::Receiver<v1::DiffQuestion>,
}

impl Intents {
    /// Begins a stream with the full intent.
    ///
    /// # Errors
    /// `NOT_FOUND` if the cluster is not declared, `RESOURCE_EXHAUSTED`, or `UNAVAILABLE`.
    pub(super) fn begin(context: &Context, name: Name, state: Arc<State>) -> Result<Self, ApiError> {
        let cluster = state.cluster(name.as_str()).map(|cluster| cluster.id).ok_or_else(not_declared)?;
        let scope = Scope::new(Kinds { tenants: true, clusters: true, ..Kinds::NONE }, Some(name.clone()), None);
        let cursor = context.history.follow(scope, state.revision(), false).map_err(|error| match error {
            FollowError::Full => ApiError::overloaded("this server has reached its limit of watchers; ask another replica", RETRY_SOON),
            FollowError::Compacted { .. } | FollowError::Ended => {
                ApiError::unavailable("this replica is starting or stopping; ask another replica")
            }
        })?;
        let handle = context.handle.clone();
        let fenced = state.fenced_count() > 0;
        let (ready, sent, classes) = Default::default();
        let questions = handle.questions().register_stream(cluster);
        let mut intents = Self { handle, cursor, cluster, name, ready, sent, classes, fenced, stores: None, questions };
        intents.send_all(&state);
        Ok(intents)
    }

    /// The messages of the stream.
    pub(super) fn into_stream(self) -> impl Stream<Item = Result<v1::WatchIntentResponse, Status>> + Send + 'static {
        futures::stream::try_unfold(self, |mut intents| async move {
            let message = intents.next().await?;
            Ok::<_, Status>(Some((message, intents)))
        })
    }

    async fn next(&mut self) -> Result<v1::WatchIntentResponse, ApiError> {
        // Changes that leave the intent as it is must not postpone the message, or the agent would regard the stream as broken.
        let keepalive_at = Instant::now() + KEEPALIVE_INTERVAL;
        loop {
            if let Some(message) = self.ready.pop_front() {
                return Ok(message);
            }
            match self.cursor.read() {
                Read::Entries(entries) => {
                    let changed: BTreeSet<TenantId> = entries.iter().flat_map(|entry| entry.tenants_of(&self.name)).collect();
                    let state = self.read().await?;
                    self.send(&state, changed);
                }
                Read::UpToDate(_) => {
                    let changed = tokio::select! {
                        changed = tokio::time::timeout_at(keepalive_at, self.cursor.changed()) => changed,
                        Some(question) = self.questions.recv() => {
                            return Ok(v1::WatchIntentResponse { questions: vec![question], ..v1::WatchIntentResponse::default() });
                        }
                    };
                    if changed.is_err() {
                        let state = self.read().await?;
                        self.send(&state, BTreeSet::new());
                        if self.ready.is_empty() {
                            return Ok(self.generation_only(&state));
                        }
                    }
                }
                Read::Compacted => {
                    let message = "this stream has fallen too far behind, or a backup was restored: open it again";
                    return Err(ApiError::new(Code::OutOfRange, "COMPACTED", message));
                }
                Read::Ended => return Err(ApiError::unavailable("this replica is stopping; ask another replica")),
            }
        }
    }

    async fn read(&self) -> Result<Arc<State>, ApiError> {
        let state = self.handle.read(false).await.map_err(|error| ApiError::unavailable(error.to_string()))?;
        if state.cluster_by_id(self.cluster).is_none() {
            return Err(not_declared());
        }
        Ok(state)
    }

    /// Queues the changed intents of these tenants, or of all tenants if `fenced` has changed.
    fn send(&mut self, state: &State, changed: BTreeSet<TenantId>) {
        let fenced = state.fenced_count() > 0;
        if std::mem::replace(&mut self.fenced, fenced) != fenced {
            return self.send_all(state);
        }
        let mut parts = Parts::default();
        for id in changed {
            match state.tenant_by_id(id).and_then(|tenant| intent::of_tenant(state, &tenant, self.cluster)) {
                Some(wanted) => self.add(&mut parts, state, &wanted),
                None if self.sent.remove(&id).is_some() => parts.add_gone(id),
                None => {}
            }
        }
        self.finish(parts, state);
    }

    fn send_all(&mut self, state: &State) {
        let all = intent::for_cluster(state, self.cluster);
        let named: BTreeSet<TenantId> = all.tenants.iter().map(|wanted| wanted.id).collect();
        let gone: Vec<TenantId> = self.sent.keys().filter(|id| !named.contains(id)).copied().collect();
        let mut parts = Parts::default();
        for id in gone {
            self.sent.remove(&id);
            parts.add_gone(id);
        }
        all.tenants.iter().for_each(|wanted| self.add(&mut parts, state, wanted));
        let first = self.sent.is_empty();
        self.finish(parts, state);
        if first && self.ready.is_empty() {
            let message = self.generation_only(state);
            self.ready.push_back(message);
        }
    }

    /// Adds the intent of a tenant, unless an equal intent was sent last. Also adds the tenant's class version if it was not sent yet.
    fn add(&mut self, parts: &mut Parts, state: &State, wanted: &TenantIntent) {
        let (backup, deletion_mark) = (wire_backup_intent(state, wanted.id, self.cluster), wire_deletion_mark(state, wanted.id));
        let wire =
            v1::TenantIntent { backup, deletion_mark, left_repository: wire_left_repository(state, wanted.id), ..wire_intent(wanted) };
        // A hibernated tenant keeps its intent when it is deleted. It is sent again, so that the agent repeats the report that confirms the stop.
        let is_deleted = state.tenant_by_id(wanted.id).is_some_and(|tenant| tenant.phase.is_deleted());
        let hash = hash_of((wire.encode_to_vec(), is_deleted));
        if self.sent.insert(wanted.id, hash) == Some(hash) {
            return;
        }
        if let Some(found) = state.class(wanted.class.as_str(), &wanted.version)
            && self.classes.insert((wanted.class.clone(), wanted.version.clone()), found.created) != Some(found.created)
        {
            parts.add_class(class::wire(found, 0));
        }
        parts.add_tenant(wire);
    }

    fn finish(&mut self, parts: Parts, state: &State) {
        let Some(mut messages) = parts.finish() else { return };
        if let Some(last) = messages.last_mut() {
            let end = self.generation_only(state);
            (last.generation, last.sleep_share, last.stores) = (end.generation, end.sleep_share, end.stores);
        }
        self.ready.extend(messages);
    }

    /// A message that changes no tenant. This message means that all intents of the generation were sent.
    fn generation_only(&mut self, state: &State) -> v1::WatchIntentResponse {
        let generation = Some(wire_revision(state.generation(self.cluster)));
        let stores = v1::StoresIntent { credentials: credentials_for(state, self.cluster).iter().map(setup::wire_intent).collect() };
        let stores = (self.stores.as_ref() != Some(&stores)).then(|| self.stores.insert(stores).clone());
        v1::WatchIntentResponse { generation, sleep_share: state.sleep_share(self.cluster), stores, ..v1::WatchIntentResponse::default() }
    }
}

/// Distributes intents to messages of limited size.
#[derive(Default)]
struct Parts {
    full: Vec<v1::WatchIntentResponse>,
    current: v1::WatchIntentResponse,
    /// The size of `current`.
    bytes: usize,
}

impl Parts {
    fn make_room(&mut self, bytes: usize) {
        if self.bytes > 0 && self.bytes + bytes > MAX_MESSAGE_BYTES {
            self.full.push(std::mem::take(&mut self.current));
            self.bytes = 0;
        }
        self.bytes += bytes;
    }

    fn add_class(&mut self, class: v1::Class) {
        self.make_room(class.encoded_len());
        self.current.classes.push(class);
    }

    fn add_tenant(&mut self, tenant: v1::TenantIntent) {
        self.make_room(tenant.encoded_len());
        self.current.tenants.push(tenant);
    }

    fn add_gone(&mut self, id: TenantId) {
        let uid = id.to_string();
        self.make_room(uid.len());
        self.current.gone.push(uid);
    }

    /// All messages; `None` if they would be empty.
    fn finish(mut self) -> Option<Vec<v1::WatchIntentResponse>> {
        if self.bytes == 0 {
            return None;
        }
        self.full.push(self.current);
        Some(self.full)
    }
}

fn hash_of(value: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}

fn not_declared() -> ApiError {
    ApiError::new(
        Code::NotFound,
        "NOT_FOUND",
        "this cluster is not declared, so it has no intent; its agent leaves all tenants as they are",
    )
}

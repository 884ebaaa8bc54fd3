//! Data that all services share, and methods that read the replicated state and submit requests.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use roadstead_api::v1;
use roadstead_core::model::{
    Ask, Done, FeatureLevel, Millis, Name, Outcome, Principal, Rejection, Request, RequestId, Retry, Revision, TenantId, Timestamp,
};
use roadstead_core::rules::check_level;
use roadstead_core::state::State;
use roadstead_wire::errors::{ApiError, RETRY_SOON, rejection_error};
use roadstead_wire::values::{cluster_names, refused};
use tokio::sync::Semaphore;
use tonic::Code;
use tracing::info;
use uuid::Uuid;

use super::schema_cache::SchemaCache;
use super::turns;
use crate::auth::Access;
use crate::handle::{Handle, LastContacts, SubmitError};
use crate::pages::Pins;
use crate::watch::history::History;

/// The most explanations, simulations and long listings at a time. Each of them keeps a CPU core busy for up to a second.
const MAX_HEAVY: usize = 4;
/// How long agents' last contacts are cached. Agents report about every ten seconds.
const CONTACTS_CACHED_FOR: Duration = Duration::from_millis(500);

/// Data that all services share.
#[derive(Debug)]
pub struct Context {
    /// The replica.
    pub handle: Handle,
    /// Recently applied changes.
    pub history: Arc<History>,
    /// Frozen states that page tokens refer to.
    pub pins: Pins,
    pub(super) schemas: SchemaCache,
    heavy: Arc<Semaphore>,
    contacts: Mutex<Option<(Instant, LastContacts)>>,
}

impl Context {
    /// A context with empty caches.
    #[must_use]
    pub fn new(handle: Handle, history: Arc<History>) -> Self {
        let pins = Pins::new(rand::random());
        let heavy = Arc::new(Semaphore::new(MAX_HEAVY));
        Self { handle, history, pins, schemas: SchemaCache::default(), heavy, contacts: Mutex::default() }
    }

    /// A frozen copy of the state, with the consistency that the caller requests.
    ///
    /// # Errors
    /// `UNAVAILABLE`, or `INVALID_ARGUMENT` for an unknown consistency.
    pub async fn read(&self, consistency: i32) -> Result<Arc<State>, ApiError> {
        self.state(is_linearizable(consistency)?).await
    }

    /// A frozen copy of the state: linearizable, or the state that this replica has applied.
    ///
    /// # Errors
    /// `UNAVAILABLE`.
    pub async fn state(&self, linearizable: bool) -> Result<Arc<State>, ApiError> {
        self.handle.read(linearizable).await.map_err(|error| ApiError::unavailable(error.to_string()))
    }

    /// When each cluster's agent last reported. The leader is asked only for a linearizable read. The answer is cached for [`CONTACTS_CACHED_FOR`].
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` for an unknown consistency.
    pub async fn last_contacts(&self, consistency: i32) -> Result<LastContacts, ApiError> {
        let cache = || self.contacts.lock().unwrap_or_else(PoisonError::into_inner);
        let cached = cache().clone();
        if let Some((at, contacts)) = cached.filter(|(at, _)| at.elapsed() < CONTACTS_CACHED_FOR) {
            let now = contacts.now.after(Millis(u64::try_from(at.elapsed().as_millis()).unwrap_or(u64::MAX)));
            return Ok(LastContacts { now, ..contacts });
        }
        let contacts = self.handle.last_contacts(is_linearizable(consistency)?).await;
        *cache() = contacts.clone().map(|contacts| (Instant::now(), contacts));
        Ok(contacts.unwrap_or_default())
    }

    /// The present replicated time. The time of a state is that of its last entry, which may be hours old.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` for an unknown consistency.
    pub async fn now(&self, state: &State, consistency: i32) -> Result<Timestamp, ApiError> {
        Ok(self.last_contacts(consistency).await?.now.max(state.time()))
    }

    /// Runs CPU-intensive work on a blocking thread. At most [`MAX_HEAVY`] such calls run at a time.
    ///
    /// # Errors
    /// `RESOURCE_EXHAUSTED` if too much of such work runs already, or the error that `work` returns.
    pub async fn heavy<T: Send + 'static>(&self, work: impl FnOnce() -> Result<T, ApiError> + Send + 'static) -> Result<T, ApiError> {
        let permits = async { (turns::for_heavy_work().await, Arc::clone(&self.heavy).acquire_owned().await) };
        let Ok((turn, Ok(permit))) = tokio::time::timeout(RETRY_SOON, permits).await else {
            return Err(ApiError::overloaded("this server runs too many explanations, simulations and listings; try again", RETRY_SOON));
        };
        let done = tokio::task::spawn_blocking(move || {
            let answer = work();
            drop((turn, permit));
            answer
        });
        done.await.unwrap_or_else(|error| Err(ApiError::internal(error.to_string())))
    }

    /// Refuses a field that is used below its feature level. The leader may be older, and would then misread the request.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT`, or `UNAVAILABLE`.
    pub(super) async fn check_level(&self, needed: FeatureLevel, field: &str, is_used: bool) -> Result<(), ApiError> {
        if !is_used || self.has_level(needed).await? {
            return Ok(());
        }
        let state = self.state(false).await?;
        check_level(&state, needed, field, true).map_err(|rejection| refused(&state, &rejection))
    }

    /// Refuses a caller's own key until all replicas know such keys.
    pub(super) async fn check_request_id(&self, id: RequestId) -> Result<(), ApiError> {
        if !id.is_key() || self.has_level(FeatureLevel::BACKENDS).await? {
            return Ok(());
        }
        Err(ApiError::invalid("request_id", "must be a UUIDv7 in lower case until all replicas are upgraded"))
    }

    /// Asks the leader only if this replica has a lower level.
    async fn has_level(&self, level: FeatureLevel) -> Result<bool, ApiError> {
        Ok(self.state(false).await?.level() >= level || self.state(true).await?.level() >= level)
    }

    /// Submits a request and waits for its outcome.
    ///
    /// # Errors
    /// The rejection, or the reason why there is no outcome.
    pub async fn submit(&self, principal: &Principal, retry: Option<Retry>, ask: Ask) -> Result<(Done, Revision), ApiError> {
        if let Some(retry) = retry {
            self.check_request_id(retry.id).await?;
        }
        let request = Request { principal: principal.clone(), retry, ask };
        match self.handle.submit(request).await {
            Ok((Outcome::Done(done), revision)) => Ok((done, revision)),
            Ok((Outcome::Rejected(rejection), _)) => Err(self.rejection_error(&rejection).await),
            Err(error) => Err(submit_error(&error, retry)),
        }
    }

    /// Submits a caller's change, and returns the revision at which the change was made.
    pub(super) async fn commit(&self, access: &Access, retry: Retry, ask: Ask) -> Result<Revision, ApiError> {
        let (done, revision) = self.submit(&access.caller().principal, Some(retry), ask).await?;
        Ok(self.revision_of(&done, revision).await)
    }

    /// If `i_know` is true, marks the request to confirm that the caller accepts the loss of a volume. Returns the request unchanged if the
    /// feature level does not support confirmations yet; requests then need no confirmation.
    ///
    /// # Errors
    /// `UNAVAILABLE`.
    pub(super) async fn with_confirmation(&self, access: &Access, i_know: bool, tenant: &Name, ask: Ask) -> Result<Ask, ApiError> {
        if !i_know || self.state(false).await?.level() < FeatureLevel::SAFE_STOPS {
            return Ok(ask);
        }
        info!(principal = %access.caller().principal, %tenant, "a caller accepts that the tenant may lose a volume that is being deleted");
        Ok(Ask::AcceptLoss(Box::new(ask)))
    }

    /// The revision at which a change was made. This revision is the same for the first answer and for every retry. `answered` is the revision of the
    /// current answer, which is later for a retry.
    pub async fn revision_of(&self, done: &Done, answered: Revision) -> Revision {
        match *done {
            Done::Placed { epoch, .. } => epoch,
            Done::Changed { revision } => revision,
            Done::Pending { id } => self.created(id).await.unwrap_or(answered),
        }
    }

    /// The answer that an earlier attempt of a request has got; `None` if there was no earlier attempt.
    ///
    /// # Errors
    /// `UNAVAILABLE`.
    pub(super) async fn earlier_answer(&self, access: &Access, retry: &Retry) -> Result<Option<Result<Revision, ApiError>>, ApiError> {
        let state = self.state(true).await?;
        Ok(match state.answered(&access.caller().principal, retry) {
            Some(Outcome::Done(done)) => Some(Ok(self.revision_of(&done, state.revision()).await)),
            Some(Outcome::Rejected(rejection)) => Some(Err(self.rejection_error(&rejection).await)),
            None => None,
        })
    }

    /// The revision at which a tenant was created; `None` if the tenant no longer exists.
    async fn created(&self, id: TenantId) -> Option<Revision> {
        let newest = self.state(false).await.ok()?;
        if let Some(tenant) = newest.tenant_by_id(id) {
            return Some(tenant.created);
        }
        // This replica may be behind the leader.
        self.state(true).await.ok()?.tenant_by_id(id).map(|tenant| tenant.created)
    }

    /// Converts a rejection to an error for the caller. Reads the names of clusters only if the message needs them.
    async fn rejection_error(&self, rejection: &Rejection) -> ApiError {
        let names_clusters = matches!(rejection, Rejection::Unplaceable { .. });
        let state = if names_clusters { self.handle.read(false).await.ok() } else { None };
        rejection_error(rejection, &|id| state.as_deref().map_or_else(|| format!("#{}", id.0), |state| cluster_names(state)(id)))
    }
}

fn is_linearizable(consistency: i32) -> Result<bool, ApiError> {
    match v1::Consistency::try_from(consistency) {
        Ok(v1::Consistency::Unspecified | v1::Consistency::Linearizable) => Ok(true),
        Ok(v1::Consistency::Stale) => Ok(false),
        Err(_) => Err(ApiError::invalid("consistency", format!("{consistency} is not a value that this server knows"))),
    }
}

/// Converts a submission error to an error for the caller. The error contains the request id, which the server may have generated, so that the caller
/// can retry with the same id.
#[must_use]
pub fn submit_error(error: &SubmitError, retry: Option<Retry>) -> ApiError {
    let message = error.to_string();
    let api_error = match error {
        SubmitError::Overloaded { retry_after_ms } => return ApiError::overloaded(message, Duration::from_millis(*retry_after_ms)),
        SubmitError::Unknown => ApiError::new(Code::Unavailable, "UNKNOWN_OUTCOME", message).retry_after(RETRY_SOON),
        SubmitError::Unavailable => ApiError::new(Code::Unavailable, "NO_LEADER", message).retry_after(RETRY_SOON),
        SubmitError::Stopping => ApiError::unavailable(message),
        SubmitError::Refused { .. } => ApiError::new(Code::FailedPrecondition, "REFUSED", message),
    };
    match retry {
        Some(Retry { id, .. }) if !id.is_key() => api_error.with("request_id", Uuid::from_u128(id.0)),
        Some(_) | None => api_error,
    }
}

//! Keeps a copy of the valid tokens, and ends the calls of tokens that are no longer valid.
//!
//! The portal reads the list every second. A list proves only that its tokens were valid when the portal asked for it, so its age counts
//! from that moment. When the newest list is too old, the portal forgets all tokens.

use std::collections::HashMap;
use std::num::NonZeroU32;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use roadstead_api::v1;
use roadstead_wire::identity::{Caller, PORTAL_PREFIX, Role, token_digest};
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tonic::Status;
use tracing::{info, warn};

use crate::config::Error;
use crate::replicas::{Links, Replicas};
use crate::session::{End, Session};

/// The time between two reads of the list.
const READ_INTERVAL: Duration = Duration::from_secs(1);
/// The shortest time between two reads. It limits what unknown secrets and failures cost the service.
const MIN_READ_PAUSE: Duration = Duration::from_millis(100);
/// The time limit of one read. It leaves time to ask another replica before [`MAX_AGE`].
const READ_TIMEOUT: Duration = Duration::from_secs(2);
/// The age at which a list is no longer believed. A revocation ends all calls within this time.
const MAX_AGE: Duration = Duration::from_secs(5);

/// The valid tokens.
pub(crate) struct Tokens {
    /// Calls per second of each session.
    pub(crate) rate: NonZeroU32,
    /// The connections for the portal's own calls.
    own: Links,
    /// The tokens by the digests of their secrets.
    sessions: Mutex<HashMap<Bytes, Arc<Session>>>,
    /// When the portal asked for the list in `sessions`; `None` while it has no list.
    asked: watch::Sender<Option<Instant>>,
    /// Requests a read before the next interval.
    wanted: Notify,
}

impl Tokens {
    /// Also checks that the portal can sign a certificate and create connections.
    pub(crate) fn new(replicas: &Replicas, rate: NonZeroU32) -> Result<Self, Error> {
        let name = format!("{PORTAL_PREFIX}{}", replicas.signer()?.name);
        let own = Links::new(Caller::new(Role::Viewer, &name, Vec::new())?);
        replicas.attempt(&own)?;
        Ok(Self { rate, own, sessions: Mutex::default(), asked: watch::Sender::new(None), wanted: Notify::new() })
    }

    /// Whether the portal knows which tokens are valid.
    pub(crate) fn is_in_touch(&self) -> bool {
        self.asked.borrow().is_some_and(|asked| asked.elapsed() < MAX_AGE)
    }

    /// The token with this secret. An unknown secret is refused only by a list that is newer than the request, so a new token works at once.
    /// With `needs_new_list`, a known secret waits for such a list too.
    pub(crate) async fn find(&self, secret: &str, needs_new_list: bool) -> Result<Arc<Session>, End> {
        let digest = token_digest(secret);
        let known = || self.lock().get(&digest[..]).filter(|session| !session.has_expired()).cloned();
        if let Some(session) = known().filter(|_| self.is_in_touch() && !needs_new_list) {
            return Ok(session);
        }
        let (arrived, mut lists) = (Instant::now(), self.asked.subscribe());
        self.wanted.notify_one();
        let has_newer_list = timeout(MAX_AGE, lists.wait_for(|asked| asked.is_some_and(|asked| asked >= arrived))).await.is_ok();
        if has_newer_list { known().ok_or(End::Invalid) } else { Err(End::OutOfTouch) }
    }

    /// The sessions of all logins.
    pub(crate) fn logins(&self) -> Vec<Arc<Session>> {
        self.lock().values().filter(|session| session.is_login() && !session.has_expired()).cloned().collect()
    }

    /// Reads the list again and again, until the future is dropped.
    pub(crate) async fn follow(&self, replicas: &Replicas) {
        let (mut fingerprint, mut has_warned) = (String::new(), false);
        loop {
            let last = *self.asked.borrow();
            let too_old = async {
                match last {
                    Some(asked) => sleep_until(asked + MAX_AGE).await,
                    None => std::future::pending().await,
                }
            };
            tokio::select! {
                () = too_old => {
                    warn!("the placement service does not answer: all tokens are refused until it does");
                    self.end_all(End::OutOfTouch);
                    (fingerprint, has_warned) = (String::new(), false);
                }
                (asked, list) = self.next_list(replicas, last, &fingerprint, &mut has_warned) => {
                    if list.fingerprint != fingerprint {
                        self.replace(list.tokens);
                        fingerprint = list.fingerprint;
                    }
                    self.sweep();
                    has_warned = false;
                    if self.asked.send_replace(Some(asked)).is_none() {
                        info!("the portal has read the tokens, and accepts calls");
                    }
                }
            }
        }
    }

    /// Waits until the next read is due, and reads until a replica answers. Also returns when the portal asked.
    async fn next_list(
        &self,
        replicas: &Replicas,
        last: Option<Instant>,
        known: &str,
        has_warned: &mut bool,
    ) -> (Instant, v1::ListTokensResponse) {
        if let Some(last) = last {
            sleep_until(last + MIN_READ_PAUSE).await;
            tokio::select! {
                () = sleep_until(last + READ_INTERVAL) => {}
                () = self.wanted.notified() => {}
            }
        }
        loop {
            let asked = Instant::now();
            match self.read(replicas, known).await {
                Ok(list) => return (asked, list),
                Err(error) if !std::mem::replace(has_warned, true) => warn!(error, "failed to read the tokens; retrying"),
                Err(_) => {}
            }
            sleep(MIN_READ_PAUSE).await;
        }
    }

    async fn read(&self, replicas: &Replicas, known: &str) -> Result<v1::ListTokensResponse, String> {
        self.own.retire_old();
        let attempt = replicas.attempt(&self.own).map_err(|error| error.to_string())?;
        let request = v1::ListTokensRequest { known_fingerprint: known.to_owned() };
        let answer = timeout(READ_TIMEOUT, attempt.services.token().list_tokens(request)).await;
        answer.unwrap_or_else(|_| Err(Status::deadline_exceeded("no answer in time"))).map(tonic::Response::into_inner).map_err(|status| {
            replicas.failed(&self.own, &attempt, &status);
            format!("{}: {}", replicas.server(&attempt), roadstead_client::error::reason_of(&status).0)
        })
    }

    /// Takes over a changed list. Unchanged tokens keep their sessions.
    fn replace(&self, tokens: Vec<v1::Token>) {
        let mut sessions = self.lock();
        let mut before = std::mem::take(&mut *sessions);
        for token in tokens {
            let (digest, name) = (token.digest.clone(), token.name.clone());
            if before.get(&digest).is_some_and(|session| session.token == token) {
                sessions.extend(before.remove_entry(&digest));
            } else if let Some(session) = Session::new(token, self.rate) {
                sessions.insert(digest, Arc::new(session));
            } else {
                warn!(token = name, "this portal does not understand a token, and refuses it: upgrade the portal");
            }
        }
        before.values().for_each(|session| session.end(End::Invalid));
    }

    /// Ends the calls of expired tokens, and closes idle connections.
    fn sweep(&self) {
        for session in self.lock().values() {
            session.links.retire_old();
            if session.has_expired() {
                session.end(End::Invalid);
            }
        }
    }

    /// Forgets all tokens, and ends their calls.
    pub(crate) fn end_all(&self, end: End) {
        self.asked.send_replace(None);
        self.lock().drain().for_each(|(_, session)| session.end(end));
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<Bytes, Arc<Session>>> {
        self.sessions.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

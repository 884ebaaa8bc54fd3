//! Connects to the replicas in the name of a caller, and repeats calls at the next replica.
//!
//! A replica knows a caller by the certificate of its connection, so each caller has connections of its own. All callers use the same
//! replica until it fails, because page tokens are valid at one replica only. A page token from another portal is tried at each replica.

use std::path::PathBuf;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use rcgen::{KeyPair, PublicKeyData};
use roadstead_client::endpoints::{CONNECTION_WINDOW_BYTES, endpoints_by};
use roadstead_client::{Services, is_outcome_unknown, retry_pause};
use roadstead_wire::errors::{ApiError, RETRY_SOON};
use roadstead_wire::identity::Caller;
use roadstead_wire::signer::{Signer, Unusable};
use tokio::time::{Instant, timeout};
use tonic::transport::Endpoint;
use tonic::{Code, Status};
use tonic_types::StatusExt;
use tracing::{debug, warn};

use crate::config::{Error, KeyFiles, read};

/// The validity of a caller's certificate. A replica closes a connection whose certificate has expired, which ends the longest watches.
const CERTIFICATE_LIFE: Duration = Duration::from_secs(12 * 3600);
/// A link takes new calls for this long. Then idle connections are closed, and renewed files are used.
const LINK_LIFE: Duration = Duration::from_secs(600);
/// A link that has failed is replaced once it has this age, because its certificate may be the cause. The age limits the cost of an outage.
const FAILED_LINK_LIFE: Duration = Duration::from_secs(1);
/// The most calls on one link. A replica takes 1,024 calls on a connection; further calls would wait.
const MAX_LINK_CALLS: usize = 1000;
/// The most bytes that a replica sends ahead on one stream. All streams fit into the window of their connection, so that a caller who reads
/// slowly delays no other call.
const STREAM_WINDOW_BYTES: u32 = CONNECTION_WINDOW_BYTES / MAX_LINK_CALLS as u32;
/// How long a call is repeated after it has failed: enough for an election, also after an attempt at a replica without a leader.
const RETRY_FOR: Duration = Duration::from_secs(10);
/// The first pause between attempts. Each further pause is twice as long, up to [`MAX_PAUSE`].
const MIN_PAUSE: Duration = Duration::from_millis(20);
/// If the service asks for a longer pause, the caller gets the error and decides.
const MAX_PAUSE: Duration = Duration::from_secs(1);

/// The replicas, and the files with which the portal connects to them.
pub(crate) struct Replicas {
    servers: Vec<String>,
    authorities: PathBuf,
    issuer: KeyFiles,
    /// Index of the replica that gets the next call, modulo the number of replicas.
    current: AtomicUsize,
}

/// One certificate, with a connection to each replica. A connection is opened at its first call.
pub(crate) struct Link {
    services: Vec<Services>,
    created: Instant,
}

/// The links of one caller.
pub(crate) struct Links {
    pub(crate) caller: Caller,
    /// Each call in progress holds a reference to its link.
    open: Mutex<Vec<Arc<Link>>>,
}

/// The connection of one attempt. Keep this value until the call or stream has ended.
pub(crate) struct Attempt {
    pub(crate) services: Services,
    link: Arc<Link>,
    replica: usize,
}

impl Attempt {
    /// The answer of another replica that knows the call's page token. Each replica is asked once.
    async fn call_others<T, A>(&self, call: &impl Fn(Services) -> A) -> Option<Result<T, Status>>
    where
        A: Future<Output = Result<T, Status>>,
    {
        let all = &self.link.services;
        for step in 1..all.len() {
            match timeout(RETRY_FOR, call(all[(self.replica + step) % all.len()].clone())).await {
                Ok(Err(status)) if has_failed(&status) || lacks_page(&status) => {}
                Ok(answer) => return Some(answer),
                Err(_late) => {}
            }
        }
        None
    }
}

impl Links {
    pub(crate) fn new(caller: Caller) -> Self {
        Self { caller, open: Mutex::default() }
    }

    /// Stops using old links. Their calls continue.
    pub(crate) fn retire_old(&self) {
        self.lock().retain(|link| link.created.elapsed() < LINK_LIFE);
    }

    fn lock(&self) -> MutexGuard<'_, Vec<Arc<Link>>> {
        self.open.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Replicas {
    pub(crate) fn new(servers: Vec<String>, authorities: PathBuf, issuer: KeyFiles) -> Result<Self, Error> {
        if servers.is_empty() {
            return Err(roadstead_client::Error::NoServers.into());
        }
        Ok(Self { servers, authorities, issuer, current: AtomicUsize::new(0) })
    }

    /// Reads the portal's issuer.
    pub(crate) fn signer(&self) -> Result<Signer, Error> {
        let signer = Signer::new(read(&self.issuer.certificate)?, &read(&self.issuer.key)?).map_err(|error| self.located(error))?;
        if !signer.is_portal {
            let what = "it is an issuer for agents; a portal needs its own (`roadstead pki issue issuer NAME --portal`)";
            return Err(Error::file(&self.issuer.certificate, what));
        }
        Ok(signer)
    }

    /// A certificate for a caller and its key, followed by the issuer's certificate (PEM).
    pub(crate) fn sign(&self, caller: &Caller, key: &impl PublicKeyData, life: Duration) -> Result<String, Error> {
        Ok(self.signer()?.sign(caller, key, life).map_err(|error| self.located(error))?.chain)
    }

    /// The authorities of the replicas' certificates (PEM).
    pub(crate) fn authorities(&self) -> Result<String, Error> {
        read(&self.authorities)
    }

    pub(crate) fn servers(&self) -> &[String] {
        &self.servers
    }

    fn located(&self, error: Unusable) -> Error {
        match error {
            Unusable::Certificate(what) => Error::file(&self.issuer.certificate, what),
            Unusable::Key(what) => Error::file(&self.issuer.key, what),
        }
    }

    fn link(&self, caller: &Caller) -> Result<Link, Error> {
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).map_err(|error| Error::file(&self.issuer.key, error))?;
        let chain = self.sign(caller, &key, CERTIFICATE_LIFE)?;
        let endpoints = endpoints_by(&self.servers, &self.authorities()?, Some((&chain, &key.serialize_pem())))?;
        let connect = |endpoint: Endpoint| endpoint.initial_stream_window_size(STREAM_WINDOW_BYTES).connect_lazy().into();
        Ok(Link { services: endpoints.into_iter().map(connect).collect(), created: Instant::now() })
    }

    /// A connection to the current replica that has room for a call.
    pub(crate) fn attempt(&self, links: &Links) -> Result<Attempt, Error> {
        let mut open = links.lock();
        let link = if let Some(link) = open.iter().find(|link| Arc::strong_count(link) <= MAX_LINK_CALLS) {
            Arc::clone(link)
        } else {
            let link = Arc::new(self.link(&links.caller)?);
            open.push(Arc::clone(&link));
            link
        };
        let replica = self.current.load(Ordering::Relaxed);
        Ok(Attempt { services: link.services[replica % link.services.len()].clone(), link, replica })
    }

    /// The address of an attempt's replica.
    pub(crate) fn server(&self, attempt: &Attempt) -> &str {
        &self.servers[attempt.replica % self.servers.len()]
    }

    /// Switches to the next replica after a failed attempt.
    pub(crate) fn failed(&self, links: &Links, attempt: &Attempt, status: &Status) {
        // Calls that fail together switch only once.
        let _switched_already = self.current.compare_exchange(attempt.replica, attempt.replica + 1, Ordering::Relaxed, Ordering::Relaxed);
        if is_of_connection(status) && attempt.link.created.elapsed() >= FAILED_LINK_LIFE {
            links.lock().retain(|link| !Arc::ptr_eq(link, &attempt.link));
        }
    }

    /// Repeats a call until a replica answers, or has failed for [`RETRY_FOR`]. An attempt has no time limit, because some calls wait for
    /// minutes. Pings find a replica that hangs.
    pub(crate) async fn call<T, A>(&self, links: &Links, call: impl Fn(Services) -> A) -> Result<(T, Attempt), Status>
    where
        A: Future<Output = Result<T, Status>>,
    {
        let (mut pause, mut failing_since, mut unknown) = (MIN_PAUSE, None, None);
        loop {
            let begun = Instant::now();
            let attempt = self.attempt(links).map_err(|error| {
                warn!(%error, "failed to sign a certificate for a caller");
                ApiError::unavailable("the portal cannot sign a certificate; its log has the cause")
            })?;
            let status = match call(attempt.services.clone()).await {
                Ok(answer) => return Ok((answer, attempt)),
                Err(status) => status,
            };
            if lacks_page(&status) {
                // Boxed, so that other calls need no room for it.
                let answer = Box::pin(attempt.call_others(&call)).await;
                return Ok((answer.unwrap_or(Err(status))?, attempt));
            }
            let asked = if is_of_connection(&status) { Some(Duration::ZERO) } else { retry_pause(&status) };
            let Some(asked) = asked else { return Err(status) };
            debug!(server = self.server(&attempt), %status, "an attempt has failed");
            if has_failed(&status) {
                self.failed(links, &attempt, &status);
                unknown = Some(status.clone());
            }
            // A wait that has lasted long was not failing meanwhile.
            if begun.elapsed() >= RETRY_FOR {
                failing_since = None;
            }
            if asked > MAX_PAUSE || failing_since.get_or_insert_with(Instant::now).elapsed() >= RETRY_FOR {
                // A refusal says that nothing was done, but an earlier attempt may have made the change.
                return Err(for_caller(unknown.unwrap_or(status)));
            }
            drop(attempt);
            tokio::time::sleep(asked.max(pause)).await;
            pause = (pause * 2).min(MAX_PAUSE);
        }
    }
}

/// Whether a replica has failed, as opposed to refusing the call.
fn has_failed(status: &Status) -> bool {
    is_of_connection(status) || is_outcome_unknown(status)
}

fn lacks_page(status: &Status) -> bool {
    status.get_details_error_info().is_some_and(|info| info.reason == "PAGE_TOKEN_EXPIRED")
}

/// Whether a status is an error of the connection, not a replica's answer.
fn is_of_connection(status: &Status) -> bool {
    std::error::Error::source(status).is_some()
}

/// Replaces an error of the connection, whose text is about the portal's network, by an error with a reason.
pub(crate) fn for_caller(status: Status) -> Status {
    if !is_of_connection(&status) {
        return status;
    }
    let message = "the portal has lost its connection to the placement service; retry with the same request id";
    ApiError::new(Code::Unavailable, "UNKNOWN_OUTCOME", message).retry_after(RETRY_SOON).into()
}

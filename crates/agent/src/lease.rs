//! Leader election among an agent's replicas: only the replica that holds the Lease (`coordination.k8s.io/v1`) is active.
//!
//! The holder renews the lease well before the lease expires. If the holder cannot renew the lease, it becomes inactive. Each other replica
//! measures with its own clock how long the lease has been unchanged, so the clocks need not agree. Two replicas may be active for a short
//! time. This causes no errors: both replicas carry out the same intent, and the cluster's stored generation stops a replica whose intent
//! is older.

use std::time::Duration;

use k8s_openapi::api::coordination::v1::{Lease, LeaseSpec};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{MicroTime, ObjectMeta};
use kube::api::PostParams;
use kube::{Api, Client};
use tokio::time::Instant;
use tracing::{info, warn};

/// How long a lease is valid after its renewal.
const VALID: Duration = Duration::from_secs(15);
/// A holder that cannot renew its lease for this long becomes inactive. This time is shorter than [`VALID`], so no other replica is active
/// yet.
const STOP_AFTER: Duration = Duration::from_secs(10);
/// How often the holder renews the lease, and the other replicas read it.
const INTERVAL: Duration = Duration::from_secs(2);
/// Timeout of a request to the API server.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// One replica that takes part in the election.
pub struct Election {
    api: Api<Lease>,
    name: String,
    /// Identifies this replica among the agent's replicas.
    me: String,
    /// The newest resource version of the lease, and when this replica first saw this version.
    seen: Option<(String, Instant)>,
    /// When the last successful attempt to write the lease began. No other replica can have seen that write before this time.
    renewed: Instant,
    /// The result of the last attempt, if it was written. A renewal then needs one request, which matters when the API server is slow.
    written: Option<Lease>,
}

impl Election {
    /// Takes part in the election for the lease `name`. `me` identifies this replica.
    #[must_use]
    pub fn new(client: Client, namespace: &str, name: &str, me: &str) -> Self {
        let api = Api::namespaced(client, namespace);
        Self { api, name: name.to_owned(), me: me.to_owned(), seen: None, renewed: Instant::now(), written: None }
    }

    /// Waits until this replica holds the lease.
    pub async fn acquire(&mut self) {
        info!(me = self.me, lease = self.name, "waiting for the lease");
        loop {
            self.renewed = Instant::now();
            match tokio::time::timeout(REQUEST_TIMEOUT, self.attempt()).await {
                Ok(Ok(true)) => return info!(me = self.me, "this replica holds the lease and is active"),
                Ok(Ok(false)) => {}
                Ok(Err(error)) => warn!(%error, "the lease cannot be read"),
                Err(_) => warn!("the lease cannot be read: no answer in time"),
            }
            tokio::time::sleep(INTERVAL).await;
        }
    }

    /// Renews the lease regularly. Returns when [`STOP_AFTER`] has passed since the last renewal began, or when another replica holds the
    /// lease. The caller must then end all work at once.
    pub async fn hold(&mut self) {
        let mut began = self.renewed;
        loop {
            let deadline = self.renewed + STOP_AFTER;
            tokio::time::sleep_until(deadline.min(began + INTERVAL)).await;
            began = Instant::now();
            if began >= deadline {
                break;
            }
            match tokio::time::timeout_at(deadline.min(began + REQUEST_TIMEOUT), self.attempt()).await {
                Ok(Ok(true)) => self.renewed = began,
                Ok(Ok(false)) => break,
                Ok(Err(error)) => warn!(%error, "the lease cannot be renewed"),
                Err(_) => warn!("the lease cannot be renewed: no answer in time"),
            }
        }
        warn!(me = self.me, "this replica has lost the lease and becomes inactive");
    }

    /// Acquires or renews the lease. Returns whether this replica holds the lease now.
    async fn attempt(&mut self) -> Result<bool, kube::Error> {
        if let Some(lease) = self.written.take()
            && self.write(Some(lease)).await?
        {
            return Ok(true);
        }
        self.write(self.api.get_opt(&self.name).await?).await
    }

    /// Makes this replica the holder of the `known` lease, unless another replica holds it or has changed it since.
    async fn write(&mut self, known: Option<Lease>) -> Result<bool, kube::Error> {
        let Some(mut lease) = known else {
            let metadata = ObjectMeta { name: Some(self.name.clone()), ..ObjectMeta::default() };
            let lease = Lease { metadata, spec: Some(self.spec(0)) };
            return self.keep(self.api.create(&PostParams::default(), &lease).await);
        };
        let spec = lease.spec.take().unwrap_or_default();
        let holder = spec.holder_identity.as_deref().unwrap_or_default();
        let transitions = spec.lease_transitions.unwrap_or_default();
        if holder != self.me && !holder.is_empty() && !self.has_expired(lease.metadata.resource_version.as_deref().unwrap_or_default()) {
            return Ok(false);
        }
        lease.spec = Some(LeaseSpec {
            acquire_time: if holder == self.me { spec.acquire_time.clone() } else { Some(now()) },
            ..self.spec(if holder == self.me { transitions } else { transitions.saturating_add(1) })
        });
        // The update requires the resource version that was read, so only one of two concurrent updates succeeds.
        self.keep(self.api.replace(&self.name, &PostParams::default(), &lease).await)
    }

    /// Returns false after a conflict, because another replica has changed the lease first.
    fn keep(&mut self, result: Result<Lease, kube::Error>) -> Result<bool, kube::Error> {
        self.written = match result {
            Err(kube::Error::Api(status)) if status.code == 409 => None,
            result => Some(result?),
        };
        Ok(self.written.is_some())
    }

    /// Whether the lease has expired: this replica has seen no change for longer than [`VALID`].
    fn has_expired(&mut self, version: &str) -> bool {
        match &self.seen {
            Some((known, since)) if known == version => since.elapsed() > VALID,
            Some(_) | None => {
                self.seen = Some((version.to_owned(), Instant::now()));
                false
            }
        }
    }

    fn spec(&self, transitions: i32) -> LeaseSpec {
        LeaseSpec {
            holder_identity: Some(self.me.clone()),
            lease_duration_seconds: i32::try_from(VALID.as_secs()).ok(),
            lease_transitions: Some(transitions),
            renew_time: Some(now()),
            acquire_time: Some(now()),
            ..LeaseSpec::default()
        }
    }

    /// Releases the lease, so that another replica can take over at once.
    pub async fn release(&self) {
        let release = async {
            let mut lease = self.api.get(&self.name).await?;
            if let Some(spec) = lease.spec.as_mut().filter(|spec| spec.holder_identity.as_deref() == Some(&self.me)) {
                spec.holder_identity = Some(String::new());
                self.api.replace(&self.name, &PostParams::default(), &lease).await?;
            }
            Ok::<(), kube::Error>(())
        };
        match tokio::time::timeout(REQUEST_TIMEOUT, release).await {
            Ok(Ok(())) => {}
            Ok(Err(error)) => warn!(%error, "the lease could not be released; another replica takes over when it expires"),
            Err(_) => warn!("the lease could not be released: no answer in time; another replica takes over when it expires"),
        }
    }
}

fn now() -> MicroTime {
    MicroTime(k8s_openapi::jiff::Timestamp::now())
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use kube::client::Body;
    use tonic::codegen::http::{Request, Response};
    use tower::{BoxError, service_fn};

    use super::*;

    /// The holder of a lease in a stand-in for an API server. Its first two answers take 2 s each, and later ones `delay`.
    async fn holder(delay: Duration) -> Election {
        let mut delays = [INTERVAL; 2].into_iter().chain(std::iter::repeat(delay));
        let server = service_fn(move |_: Request<Body>| {
            tokio::time::sleep(delays.next().unwrap())
                .map(|()| Ok::<_, BoxError>(Response::new(Body::from(br#"{"metadata": {"name": "lease"}}"#.to_vec()))))
        });
        let mut election = Election::new(Client::new(server, "default"), "agent", "lease", "me");
        election.acquire().await;
        election
    }

    #[tokio::test(start_paused = true)]
    async fn the_holder_stops_in_time_if_the_api_server_answers_slowly_and_then_not_at_all() {
        let began = Instant::now();
        holder(100 * VALID).await.hold().await;
        assert_eq!(began.elapsed(), STOP_AFTER);
    }

    #[tokio::test(start_paused = true)]
    async fn the_holder_stays_active_if_each_answer_takes_four_seconds() {
        let mut election = holder(Duration::from_secs(4)).await;
        assert!(tokio::time::timeout(100 * VALID, election.hold()).await.is_err());
    }
}

//! The client: connects to the replicas. If a replica does not answer a call, the client retries the call at the next replica.
//!
//! All attempts of a write use the same request id, so that a retry has no second effect.

pub mod config;
pub mod attempts;
pub mod calls;
mod plans;
pub mod leader;
pub mod follow;

use std::future::Future;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use clap::Args;
use roadstead_api::v1::admin_service_client::AdminServiceClient;
use roadstead_api::v1::fleet_service_client::FleetServiceClient;
use roadstead_api::v1::join_service_client::JoinServiceClient;
use roadstead_api::v1::migration_service_client::MigrationServiceClient;
use roadstead_api::v1::placement_service_client::PlacementServiceClient;
use roadstead_api::v1::plan_service_client::PlanServiceClient;
use roadstead_api::v1::rollout_service_client::RolloutServiceClient;
use roadstead_api::v1::secret_service_client::SecretServiceClient;
use roadstead_api::v1::spill_service_client::SpillServiceClient;
use tonic::transport::{Certificate, Channel, ClientTlsConfig, Endpoint, Identity};
use tonic::{Code, Response, Status};
use tonic_types::StatusExt;
use x509_parser::pem::Pem;

use self::attempts::{Attempts, NOTICE_AFTER};
use self::config::{Config, Context};
use crate::failure::{Exit, Failure, retry_delay};
use crate::output::print_note;
use crate::pki::REPLICA_DNS_NAME;

/// Time limit for connecting to one replica. After that, the client tries the next replica.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// Time limit of one attempt. After that, the client tries the next replica. A replica without a leader answers before this limit.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(6);
/// Interval of pings on an idle connection.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(2);
/// A connection is closed if a ping is not answered within this time.
const KEEP_ALIVE_TIMEOUT: Duration = Duration::from_secs(2);
/// The first pause between attempts. Each further pause is twice as long, up to [`MAX_PAUSE`].
const MIN_PAUSE: Duration = Duration::from_millis(20);
/// The longest pause between attempts: about the time of an election, so that a new leader is found soon.
const MAX_PAUSE: Duration = Duration::from_millis(500);
/// Size limit of answers. The largest answers are a page of tenants and an explanation for 1,000 clusters.
const MAX_MESSAGE_BYTES: usize = 64 << 20;

/// Flags that select a placement service.
#[derive(Clone, Debug, Default, Args)]
#[command(next_help_heading = "Connection")]
pub struct Connection {
    /// Context of the config file; the current one if omitted.
    #[arg(long, env = "ROADSTEAD_CONTEXT")]
    pub context: Option<String>,
    /// Address of a replica (host:port or https://host:port); repeatable. If a replica does not answer, the next one is tried.
    #[arg(long = "server", value_name = "HOST:PORT", env = "ROADSTEAD_SERVER", value_delimiter = ',')]
    pub servers: Vec<String>,
    /// Trusted certificate authorities (PEM).
    #[arg(long, value_name = "FILE", env = "ROADSTEAD_CA")]
    pub ca: Option<PathBuf>,
    /// Certificate for this client (PEM).
    #[arg(long, value_name = "FILE", env = "ROADSTEAD_CERT")]
    pub cert: Option<PathBuf>,
    /// Private key of the certificate (PEM).
    #[arg(long, value_name = "FILE", env = "ROADSTEAD_KEY")]
    pub key: Option<PathBuf>,
    /// Time limit for the command, including retries.
    #[arg(long, default_value = "30s", env = "ROADSTEAD_TIMEOUT", hide_env = true, value_parser = parse_span)]
    pub timeout: Duration,
}

/// Parses a duration such as `30s` or `5m`.
///
/// # Errors
/// The text is not a duration.
pub fn parse_span(text: &str) -> Result<Duration, String> {
    crate::document::quantity::Span::parse(text).map(|span| Duration::from_millis(span.0))
}

impl Connection {
    /// The addresses and certificate files of the context. Flags override them.
    ///
    /// # Errors
    /// The flags are incomplete, and there is no context.
    pub fn resolve(&self) -> Result<Context, Failure> {
        let given = !self.servers.is_empty() && self.ca.is_some() && self.cert.is_some() && self.key.is_some();
        let mut context = if given && self.context.is_none() {
            Context::default()
        } else {
            let path = config::path()?;
            Config::load(&path)?.context(self.context.as_deref(), &path)?
        };
        if !self.servers.is_empty() {
            context.servers.clone_from(&self.servers);
        }
        for (slot, file) in [(&mut context.ca, &self.ca), (&mut context.cert, &self.cert), (&mut context.key, &self.key)] {
            if let Some(file) = file {
                slot.clone_from(file);
            }
        }
        Ok(context)
    }

    /// Addresses of the replicas, from the flags or else from the context.
    ///
    /// # Errors
    /// The flags contain no address, and there is no context.
    pub fn resolve_servers(&self) -> Result<Vec<String>, Failure> {
        if self.servers.is_empty() { self.resolve().map(|context| context.servers) } else { Ok(self.servers.clone()) }
    }

    /// Creates a client.
    ///
    /// # Errors
    /// A certificate cannot be used, or an address is not valid. The client connects at its first call, so replicas need not be running.
    pub fn connect(&self) -> Result<Client, Failure> {
        Client::prepare(&self.resolve()?, self.timeout, true)
    }
}

/// The services of one replica.
#[derive(Clone)]
pub struct Services {
    channel: Channel,
}

impl Services {
    /// A client for any method of any service, for callers that choose the method at run time.
    #[must_use]
    pub fn any(&self) -> tonic::client::Grpc<Channel> {
        tonic::client::Grpc::new(self.channel.clone()).max_decoding_message_size(MAX_MESSAGE_BYTES)
    }
    /// Service for tenants.
    #[must_use]
    pub fn placement(&self) -> PlacementServiceClient<Channel> {
        PlacementServiceClient::new(self.channel.clone()).max_decoding_message_size(MAX_MESSAGE_BYTES)
    }
    /// Service for the secrets that callers give to tenants.
    #[must_use]
    pub fn secret(&self) -> SecretServiceClient<Channel> {
        SecretServiceClient::new(self.channel.clone())
    }
    /// Service for clusters, pools, classes and the policy.
    #[must_use]
    pub fn fleet(&self) -> FleetServiceClient<Channel> {
        FleetServiceClient::new(self.channel.clone()).max_decoding_message_size(MAX_MESSAGE_BYTES)
    }
    /// Service for roll-outs of class versions.
    #[must_use]
    pub fn rollout(&self) -> RolloutServiceClient<Channel> {
        RolloutServiceClient::new(self.channel.clone()).max_decoding_message_size(MAX_MESSAGE_BYTES)
    }
    /// Service for tenants that move between clusters.
    #[must_use]
    pub fn migration(&self) -> MigrationServiceClient<Channel> {
        MigrationServiceClient::new(self.channel.clone()).max_decoding_message_size(MAX_MESSAGE_BYTES)
    }
    /// Service for rented capacity.
    #[must_use]
    pub fn spill(&self) -> SpillServiceClient<Channel> {
        SpillServiceClient::new(self.channel.clone()).max_decoding_message_size(MAX_MESSAGE_BYTES)
    }
    /// Service for plans.
    #[must_use]
    pub fn plan(&self) -> PlanServiceClient<Channel> {
        PlanServiceClient::new(self.channel.clone()).max_decoding_message_size(MAX_MESSAGE_BYTES)
    }
    /// Service for agents' tokens.
    #[must_use]
    pub fn join(&self) -> JoinServiceClient<Channel> {
        JoinServiceClient::new(self.channel.clone())
    }
    /// Service for the administration of the replicas.
    #[must_use]
    pub fn admin(&self) -> AdminServiceClient<Channel> {
        AdminServiceClient::new(self.channel.clone()).max_decoding_message_size(MAX_MESSAGE_BYTES)
    }
}

/// Connections to all replicas of one placement service; cheap to clone.
#[derive(Clone)]
pub struct Client {
    inner: Arc<Inner>,
}

struct Inner {
    servers: Vec<(String, Services)>,
    /// Index of the replica that gets the next call, modulo the number of replicas. Stays the same until this replica fails.
    current: AtomicUsize,
    timeout: Duration,
    /// TLS configuration, for connections to replicas that the context does not name.
    tls: ClientTlsConfig,
    /// File of the certificate, for messages.
    certificate: PathBuf,
    /// Whether the user was informed that a call waits for agents after a restore.
    fence_reported: AtomicBool,
    /// Whether a user waits for the calls and should be informed about delays.
    watched: bool,
    /// Whether the failed attempts of a call were printed. They are printed once per client.
    silence_reported: AtomicBool,
}

/// The `host:port` of an address or an `https` URL.
///
/// # Errors
/// The URL has another scheme than `https`, or a path.
pub fn address(text: &str) -> Result<&str, Failure> {
    let (scheme, rest) = text.split_once("://").unwrap_or(("https", text));
    let host = rest.strip_suffix('/').unwrap_or(rest);
    if scheme != "https" {
        return Err(Failure::usage(format!("--server {text}: replicas accept TLS only, not {scheme}"))
            .hint(format!("write {host} or https://{host}, with the client port of the replica")));
    }
    if host.is_empty() || host.contains('/') {
        return Err(Failure::usage(format!("--server {text} is not an address: write HOST:PORT or https://HOST:PORT")));
    }
    Ok(host)
}

/// The endpoint of one replica, with timeouts and TLS.
fn endpoint(server: &str, tls: &ClientTlsConfig, certificate: &Path) -> Result<Endpoint, Failure> {
    let bad = |error: tonic::transport::Error| Failure::usage(format!("{server} with {}: {}", certificate.display(), with_causes(&error)));
    Ok(Endpoint::from_shared(format!("https://{server}"))
        .map_err(bad)?
        .tls_config(tls.clone())
        .map_err(bad)?
        .connect_timeout(CONNECT_TIMEOUT)
        .tcp_nodelay(true)
        .http2_adaptive_window(true)
        .http2_keep_alive_interval(KEEP_ALIVE_INTERVAL)
        .keep_alive_timeout(KEEP_ALIVE_TIMEOUT)
        .keep_alive_while_idle(true))
}

/// The services of one replica. The connection is made at the first call.
fn services(server: &str, tls: &ClientTlsConfig, certificate: &Path) -> Result<Services, Failure> {
    Ok(Services { channel: endpoint(server, tls, certificate)?.connect_lazy() })
}

/// The TLS configuration for a context's certificates.
fn tls_of(context: &Context) -> Result<ClientTlsConfig, Failure> {
    let read = |path: &PathBuf, what: &str| {
        std::fs::read(path).map_err(|error| {
            Failure::failed(format!("cannot read the {what} {}: {error}", path.display()))
                .hint("`roadstead pki issue admin NAME` issues a certificate; `roadstead config get-contexts` shows which one is used")
        })
    };
    let certificate = read(&context.cert, "certificate")?;
    check_validity(&context.cert, &certificate)?;
    Ok(ClientTlsConfig::new()
        .ca_certificate(Certificate::from_pem(read(&context.ca, "authority")?))
        .identity(Identity::from_pem(certificate, read(&context.key, "key")?))
        .domain_name(REPLICA_DNS_NAME))
}

/// Endpoints of a context's replicas. Reads the certificate files at each call, because the files may have been renewed.
///
/// # Errors
/// A certificate cannot be read or used, or an address is not valid.
pub fn endpoints(context: &Context) -> Result<Vec<Endpoint>, Failure> {
    let tls = tls_of(context)?;
    context.servers.iter().map(|server| endpoint(address(server)?, &tls, &context.cert)).collect()
}

/// Endpoints of replicas. `authorities` are trusted certificates as PEM; `own` is the client's certificate and key as PEM, if it has any.
///
/// # Errors
/// A certificate cannot be used, or an address is not valid.
pub fn endpoints_by(servers: &[String], authorities: &str, own: Option<(&str, &str)>) -> Result<Vec<Endpoint>, Failure> {
    let tls = ClientTlsConfig::new().ca_certificate(Certificate::from_pem(authorities)).domain_name(REPLICA_DNS_NAME);
    let tls = match own {
        Some((certificate, key)) => tls.identity(Identity::from_pem(certificate, key)),
        None => tls,
    };
    servers.iter().map(|server| endpoint(address(server)?, &tls, Path::new("the agent's certificate"))).collect()
}

impl Client {
    /// Creates a client. The client connects at its first call.
    ///
    /// # Errors
    /// A certificate cannot be read or used, or an address is not valid.
    pub fn new(context: &Context, timeout: Duration) -> Result<Self, Failure> {
        Self::prepare(context, timeout, false)
    }

    /// The same as [`Self::new`]. If `watched`, the client informs the user on stderr when a call takes long.
    fn prepare(context: &Context, timeout: Duration, watched: bool) -> Result<Self, Failure> {
        if context.servers.is_empty() {
            return Err(Failure::usage("no address of a replica is given").hint("add --server HOST:PORT"));
        }
        let tls = tls_of(context)?;
        let servers = context.servers.iter().map(|server| {
            let server = address(server)?;
            Ok((server.to_owned(), services(server, &tls, &context.cert)?))
        });
        let servers = servers.collect::<Result<Vec<_>, Failure>>()?;
        let (current, fence_reported, silence_reported) = (AtomicUsize::new(0), AtomicBool::new(false), AtomicBool::new(false));
        let certificate = context.cert.clone();
        Ok(Self { inner: Arc::new(Inner { servers, current, timeout, tls, certificate, fence_reported, watched, silence_reported }) })
    }

    /// The services of the replica that gets the next call.
    #[must_use]
    pub fn services(&self) -> Services {
        self.services_at(self.inner.current.load(Ordering::Relaxed))
    }

    /// The services of the replica with number `index`, modulo the number of replicas.
    #[must_use]
    pub fn services_at(&self, index: usize) -> Services {
        self.inner.servers[index % self.inner.servers.len()].1.clone()
    }

    /// Time limit of calls.
    #[must_use]
    pub fn timeout(&self) -> Duration {
        self.inner.timeout
    }

    /// Switches to the next replica.
    pub fn advance(&self) {
        self.inner.current.fetch_add(1, Ordering::Relaxed);
    }

    /// The address of the replica that gets the next call.
    fn server(&self) -> &str {
        self.server_at(self.inner.current.load(Ordering::Relaxed))
    }

    fn server_at(&self, index: usize) -> &str {
        &self.inner.servers[index % self.inner.servers.len()].0
    }

    /// Repeats a call until a replica answers or the time limit is reached. `what` begins the message of a failure. After [`NOTICE_AFTER`],
    /// a watched client prints the failed attempts.
    ///
    /// # Errors
    /// The service refuses the call, or no attempt succeeds in time.
    pub async fn call<T, F, A>(&self, what: &str, call: F) -> Result<T, Failure>
    where
        F: Fn(Services) -> A,
        A: Future<Output = Result<Response<T>, Status>>,
    {
        let attempts = Mutex::default();
        let until = Instant::now() + self.inner.timeout;
        let notice = async {
            tokio::time::sleep(NOTICE_AFTER).await;
            if self.inner.watched
                && !self.inner.fence_reported.load(Ordering::Relaxed)
                && !self.inner.silence_reported.swap(true, Ordering::Relaxed)
            {
                report_failed_attempts(&locked(&attempts), until);
            }
            std::future::pending().await
        };
        let answer = tokio::select! {
            answer = self.retry(call, &attempts) => answer,
            never = notice => never,
        };
        let status = match answer {
            Ok(answer) => return Ok(answer),
            Err(status) => status,
        };
        let mut attempts = locked(&attempts).clone();
        let given_up = may_retry(&status, retry_delay(&status));
        if given_up && self.there_is_no_leader(&mut attempts).await {
            return Err(leader::call_without_leader(what, &attempts));
        }
        if given_up && !attempts.any_answered() {
            return Err(self.no_replica_answered(what, &status, &attempts));
        }
        let mut failure = self.failure(what, &status);
        // The status holds the reason of the last replica only, so the message also lists the reasons of all replicas.
        if given_up && attempts.len() > 1 {
            failure.message.push_str(&attempts.lines());
        }
        Err(failure)
    }

    async fn retry<T, F, A>(&self, call: F, attempts: &Mutex<Attempts>) -> Result<T, Status>
    where
        F: Fn(Services) -> A,
        A: Future<Output = Result<Response<T>, Status>>,
    {
        let begun = Instant::now();
        let mut pause = MIN_PAUSE;
        loop {
            let limit = self.inner.timeout.saturating_sub(begun.elapsed()).min(ATTEMPT_TIMEOUT);
            let current = self.inner.current.load(Ordering::Relaxed);
            let server = self.server_at(current);
            locked(attempts).asking(server);
            let attempt = tokio::time::timeout(limit, call(self.services_at(current))).await;
            let status = match attempt {
                Ok(Ok(response)) => return Ok(response.into_inner()),
                Ok(Err(status)) => {
                    let (reason, answered) = reason_of(&status);
                    locked(attempts).failed(server, reason, answered);
                    status
                }
                Err(_) => {
                    let words = format!("no answer within {:.1} s", limit.as_secs_f64());
                    if limit < ATTEMPT_TIMEOUT {
                        locked(attempts).cancelled(server, words.clone());
                    } else {
                        locked(attempts).failed(server, words.clone(), false);
                    }
                    Status::deadline_exceeded(words)
                }
            };
            let asked_to_wait = retry_delay(&status);
            if !may_retry(&status, asked_to_wait) {
                return Err(status);
            }
            if status.code() != Code::ResourceExhausted {
                self.advance();
            }
            let wait = asked_to_wait.unwrap_or(Duration::ZERO).max(jittered(pause));
            if begun.elapsed() + wait >= self.inner.timeout {
                return Err(status);
            }
            self.report_fence(&status);
            tokio::time::sleep(wait).await;
            pause = (pause * 2).min(MAX_PAUSE);
        }
    }

    /// Informs the user once that a call waits for agents after a restore.
    fn report_fence(&self, status: &Status) {
        if has_reason(status, "FENCED") && !self.inner.fence_reported.swap(true, Ordering::Relaxed) {
            let most = self.inner.timeout.as_secs();
            print_note!("waiting up to {most} s for agents to report after a restore: {}", status.message());
            print_note!("next: `roadstead admin status` lists the missing reports; `roadstead admin waive-fence` continues without them");
        }
    }

    /// The failure of a call that no replica answered. Lists the reason for each replica.
    pub(crate) fn no_replica_answered(&self, what: &str, status: &Status, attempts: &Attempts) -> Failure {
        let mut failure = self.failure(what, status);
        failure.message = format!("{what}: no replica answered within {} s{}", self.inner.timeout.as_secs_f64(), attempts.lines());
        failure
    }

    /// Turns a status into a failure. If no replica answered, the message lists the addresses of the replicas.
    #[must_use]
    pub fn failure(&self, what: &str, status: &Status) -> Failure {
        let mut failure = Failure::from_status(what, status);
        if status.code() == Code::Unavailable && status.get_ref_source().is_some() {
            let servers: Vec<&str> = self.inner.servers.iter().map(|(server, _)| server.as_str()).collect();
            let cause = status.get_ref_source().map(with_causes).unwrap_or_default();
            failure.message = format!("{what}: no replica answered ({}): {cause}", servers.join(", "));
        }
        failure
    }
}

/// Locks the list of failed attempts, also after a panic of another thread.
fn locked(attempts: &Mutex<Attempts>) -> std::sync::MutexGuard<'_, Attempts> {
    attempts.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Prints the failed attempts, and until when the call is retried.
fn report_failed_attempts(attempts: &Attempts, until: Instant) {
    let left = until.saturating_duration_since(Instant::now());
    let clock = jiff::Timestamp::now().checked_add(left).unwrap_or(jiff::Timestamp::MAX);
    print_note!("{}", attempts.notice(&clock.strftime("%Y-%m-%dT%H:%M:%SZ").to_string(), left));
}

/// Why an attempt failed, and whether this is the replica's answer (`true`) or an error of the connection (`false`).
fn reason_of(status: &Status) -> (String, bool) {
    match status.get_ref_source() {
        Some(source) => (with_causes(source), false),
        None if status.message().is_empty() => (status.code().description().to_owned(), true),
        None => (status.message().to_owned(), true),
    }
}

/// Checks that the present time is within a certificate's validity. A replica would close the connection without giving a reason. Skips a
/// certificate that cannot be parsed: the TLS library refuses it later, with a better message.
fn check_validity(path: &Path, pem: &[u8]) -> Result<(), Failure> {
    let Some(Ok(pem)) = Pem::iter_from_buffer(pem).next() else { return Ok(()) };
    let Ok(certificate) = pem.parse_x509() else { return Ok(()) };
    if let Ok(start) = jiff::Timestamp::from_second(certificate.validity().not_before.timestamp())
        && start > jiff::Timestamp::now()
    {
        return Err(Failure::new(Exit::Permission, format!("the certificate {} is not valid until {start}", path.display()))
            .hint("check the clocks of this machine and of the machine that issued the certificate"));
    }
    let end = certificate.validity().not_after.timestamp();
    if end > jiff::Timestamp::now().as_second() {
        return Ok(());
    }
    let end = jiff::Timestamp::from_second(end).map_or_else(|_| end.to_string(), |end| end.to_string());
    Err(Failure::new(Exit::Permission, format!("the certificate {} expired at {end}", path.display()))
        .hint("renew it with `roadstead pki renew NAME --dir DIR`, or use another context: `roadstead config get-contexts`"))
}

/// Access to the cause of a status. Only a status that the transport created has a cause; a replica's answer has none.
trait Source {
    fn get_ref_source(&self) -> Option<&(dyn std::error::Error + 'static)>;
}

impl Source for Status {
    fn get_ref_source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        std::error::Error::source(self)
    }
}

/// The messages of an error and of its causes, without repetitions.
fn with_causes(error: &(dyn std::error::Error + 'static)) -> String {
    let mut text = error.to_string();
    let mut source = error.source();
    while let Some(error) = source {
        let cause = error.to_string();
        if !text.contains(&cause) {
            text.push_str(": ");
            text.push_str(&cause);
        }
        source = error.source();
    }
    // TLS uses the same alert for a certificate that has expired and for a certificate that is not valid yet.
    text.replace("alert: CertificateExpired", "alert: by the replica's clock, the client's certificate is not valid yet or has expired")
}

fn has_reason(status: &Status, reason: &str) -> bool {
    status.get_error_details().error_info().is_some_and(|info| info.reason == reason)
}

/// Whether a retry with the same request id can succeed.
fn may_retry(status: &Status, asked_to_wait: Option<Duration>) -> bool {
    match status.code() {
        Code::Unavailable | Code::Unknown | Code::DeadlineExceeded | Code::Cancelled => true,
        // The service has recorded the conflict as the answer to this request id.
        _ if has_reason(status, "REVISION_CONFLICT") => false,
        _ => asked_to_wait.is_some(),
    }
}

/// A random time between half of `pause` and `pause`, so that clients do not all retry at the same moment.
fn jittered(pause: Duration) -> Duration {
    let half = pause / 2;
    half + half.mul_f64(rand::random::<f64>())
}

/// A new request id: a UUIDv7, as the service requires.
#[must_use]
pub fn request_id() -> String {
    uuid::Uuid::now_v7().to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_certificate_that_is_not_valid_yet_is_not_called_expired() {
        let mut params = rcgen::CertificateParams::default();
        params.not_before = rcgen::date_time_ymd(2200, 1, 1);
        let pem = params.self_signed(&rcgen::KeyPair::generate().unwrap()).unwrap().pem();
        let failure = check_validity(Path::new("me.crt"), pem.as_bytes()).unwrap_err();
        assert_eq!((failure.exit, &*failure.message), (Exit::Permission, "the certificate me.crt is not valid until 2200-01-01T00:00:00Z"));
        let alert = with_causes(&rustls::Error::AlertReceived(rustls::AlertDescription::CertificateExpired));
        assert!(alert.contains("by the replica's clock") && alert.contains("not valid yet"), "{alert}");
    }

    #[test]
    fn a_recorded_conflict_is_not_retried_with_the_same_request_id() {
        let is_retried = |reason: &str| {
            let details = tonic_types::ErrorDetails::with_error_info(reason, "roadstead.dev", std::collections::HashMap::new());
            may_retry(&Status::with_error_details(Code::Aborted, "changed", details), Some(MIN_PAUSE))
        };
        assert_eq!(["OVERTAKEN", "REVISION_CONFLICT"].map(is_retried), [true, false]);
    }

    #[test]
    fn a_server_may_be_an_https_url() {
        for text in ["r1:7420", "https://r1:7420", "https://r1:7420/"] {
            assert_eq!(address(text).expect("an address"), "r1:7420");
        }
        assert_eq!(address("[::1]:7420").expect("an address"), "[::1]:7420");
        let plain = address("http://r1:7420").expect_err("no plain text").to_string();
        assert!(plain.contains("replicas accept TLS only") && plain.contains("write r1:7420 or https://r1:7420"), "{plain}");
        assert!(address("https://r1:7420/v1").is_err() && address("https://").is_err() && address("grpc://r1").is_err());
    }
}

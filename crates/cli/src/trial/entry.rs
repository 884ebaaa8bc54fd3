//! The port at which local tenants answer. A request for `NAME.localhost` goes to the gate of the tenant with this name.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::{Duration, Instant};

use roadstead_agent::local::Gates;
use roadstead_gate::{Gate, Limits};
use tokio::task::JoinHandle;
use tokio_util::sync::{CancellationToken, DropGuard};

use crate::failure::Failure;

/// The file with the port of the last start, in the folder of a [`super::Trial`].
const PORT_FILE: &str = "http-port";
/// Browsers and curl resolve all names below this domain to loopback (RFC 6761).
const DOMAIN: &str = ".localhost";
/// After a start, the agents need some time to find their tenants. Meanwhile, an unknown name gets 503, because clients do not repeat a 404.
const STARTS_WITHIN: Duration = Duration::from_secs(10);
/// How long the last answers may take at the end.
const STOPS_WITHIN: Duration = Duration::from_secs(1);

/// Accepts requests until it is dropped.
pub struct LocalEntry {
    port: u16,
    gates: Gates,
    announced: BTreeSet<String>,
    server: JoinHandle<()>,
    stop: DropGuard,
}

impl LocalEntry {
    /// Listens on the port of the last start in this folder, or on another port if that one is taken.
    ///
    /// # Errors
    /// No port is free, or the folder cannot be written.
    pub async fn start(folder: &Path, gates: Gates) -> Result<Self, Failure> {
        let listener = super::listen_again(&folder.join(PORT_FILE)).await?;
        let (port, served) = (listener.local_addr()?.port(), gates.clone());
        gates.set_url_suffix(format!("{DOMAIN}:{port}"));
        let (started, unknown, stop) = (Instant::now(), Gate::new(Limits::default()), CancellationToken::new());
        unknown.refuse();
        let gate_of = move |host: &str| {
            let known = served.of(host.to_ascii_lowercase().strip_suffix(DOMAIN)?);
            known.or_else(|| (started.elapsed() < STARTS_WITHIN).then(|| unknown.clone()))
        };
        let server = tokio::spawn(roadstead_gate::serve(listener, gate_of, stop.clone().cancelled_owned()));
        Ok(Self { port, gates, announced: BTreeSet::new(), server, stop: stop.drop_guard() })
    }

    /// Stops listening, and sends the last answers.
    pub async fn end(self) {
        drop(self.stop);
        let _a_client_is_slow = tokio::time::timeout(STOPS_WITHIN, self.server).await;
    }

    /// The host and port in a tenant's URL.
    #[must_use]
    pub fn authority(&self, tenant: &str) -> (String, u16) {
        (format!("{tenant}{DOMAIN}"), self.port)
    }

    /// A line for each tenant that has got a URL since the last call.
    pub fn news(&mut self) -> String {
        let before = std::mem::replace(&mut self.announced, self.gates.tenants().into_iter().collect());
        self.announced
            .difference(&before)
            .map(|tenant| format!("tenant/{tenant} has the URL http://{tenant}{DOMAIN}:{}\n", self.port))
            .collect()
    }
}

//! Creates clients from flags and contexts, and prints why their calls take long.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use clap::Args;
use roadstead_client::{Client, Context, Notice};
use roadstead_controllers::kube_api::connect_management;

use crate::config;
use crate::config::Config;
use crate::failure::Failure;
use crate::output::print_note;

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
    roadstead_documents::quantity::Span::parse(text).map(|span| Duration::from_millis(span.0))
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
        Ok(Client::with_notices(&self.resolve()?, self.timeout, print_notice)?)
    }
}

/// A client for calls that no user waits for. It does not print failed attempts.
///
/// # Errors
/// A certificate cannot be used, or an address is not valid.
pub fn unattended(context: &Context, timeout: Duration) -> Result<Client, roadstead_client::Error> {
    Client::with_notices(context, timeout, |notice| match notice {
        Notice::Delayed { .. } => {}
        Notice::Fenced { .. } => print_notice(notice),
    })
}

fn print_notice(notice: Notice<'_>) {
    match notice {
        Notice::Delayed { attempts, until, has_answered } => {
            let left = until.saturating_duration_since(Instant::now());
            let clock = jiff::Timestamp::now().checked_add(left).unwrap_or(jiff::Timestamp::MAX).strftime("%Y-%m-%dT%H:%M:%SZ");
            let none = if has_answered { "the call has not succeeded yet" } else { "no replica has answered yet" };
            print_note!("{none}:{}\nretrying until {clock} (for {} s; --timeout changes this)", attempts.lines(), left.as_secs());
        }
        Notice::Fenced { message, timeout } => {
            print_note!("waiting up to {} s for agents to report after a restore: {message}", timeout.as_secs());
            print_note!("next: `roadstead admin status` lists the missing reports; `roadstead admin waive-fence` continues without them");
        }
    }
}

/// Flags that select the management cluster.
#[derive(Clone, Debug, Default, Args)]
#[command(next_help_heading = "Management cluster")]
pub struct Management {
    /// Kubeconfig file; the one that kubectl uses if omitted.
    #[arg(long, value_name = "FILE")]
    pub kubeconfig: Option<PathBuf>,
    /// Context of the kubeconfig; the current one if omitted.
    #[arg(long, value_name = "CONTEXT")]
    pub kube_context: Option<String>,
}

impl Management {
    /// A client for the management cluster.
    ///
    /// # Errors
    /// The kubeconfig cannot be used.
    pub async fn connect(&self) -> Result<kube::Client, Failure> {
        Ok(connect_management(self.kubeconfig.as_deref(), self.kube_context.as_deref()).await?)
    }
}

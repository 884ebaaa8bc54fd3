//! `admin backup --store`: backs the placement service up into a store, once or at an interval.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use axum::Router;
use axum::http::StatusCode;
use axum::routing::get;
use clap::Args;
use prost_types::Timestamp;
use roadstead_api::v1;
use roadstead_client::{Client, request_id, send};
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};

use super::bucket::{FILE_VARIABLES, of_environment};
use super::service_files;
use crate::connection::{Connection, parse_span, unattended};
use crate::failure::Failure;
use crate::output::{out, print_note};

const METRIC: &str = "roadstead_service_backup_timestamp_seconds";
/// The first pause after a failure, and the pause between two looks at a store that has no credentials yet.
const SOON: Duration = Duration::from_secs(10);
/// The pause between two looks at any other store. Listing stores makes the service read every tenant.
const LATER: Duration = Duration::from_secs(120);
/// `status` reports a schedule that has been silent for so many intervals, like the alert `RoadsteadServiceBackupLate`.
const LATE_AFTER_INTERVALS: u32 = 3;

#[derive(Debug, Args)]
pub(in crate::verbs) struct Schedule {
    /// Keep running, and make a backup at this interval.
    #[arg(long, value_name = "TIME", conflicts_with = "output", value_parser = interval)]
    every: Option<Duration>,
    /// Folder with one file for each variable of the bucket; your environment if omitted. With --every, these credentials also
    /// become the store's, for the backups of tenants.
    #[arg(long, value_name = "DIR", conflicts_with = "output")]
    credentials: Option<PathBuf>,
    /// Serve /metrics and /readyz over HTTP at this address.
    #[arg(long, value_name = "ADDRESS", requires = "every", conflicts_with = "output")]
    listen_metrics: Option<SocketAddr>,
}

fn interval(text: &str) -> Result<Duration, String> {
    Some(parse_span(text)?).filter(|time| time.as_secs() >= 60).ok_or_else(|| "write at least 1m".to_owned())
}

/// The files of `--credentials`, by their names.
type Files = BTreeMap<String, Vec<u8>>;

#[derive(Clone, Copy, Default)]
struct Progress {
    /// The time of the last backup, in seconds since 1970.
    last: i64,
    /// Whether the last attempt has succeeded.
    is_working: bool,
}

impl Schedule {
    pub(in crate::verbs) async fn run(&self, store: &str, connection: &Connection) -> Result<(), Failure> {
        let client = connection.connect()?;
        let Some(every) = self.every else { return self.back_up(&client, store).await };
        let (progress, shown) = watch::channel(Progress::default());
        // Certificates are renewed while this runs.
        let connect = || Ok(unattended(&connection.resolve()?, connection.timeout)?);
        tokio::select! {
            ended = self.repeat(store, every, connect, progress) => ended,
            ended = serve(self.listen_metrics, shown) => ended,
            _ = tokio::signal::ctrl_c() => Ok(()),
            () = crate::signals::terminated() => Ok(()),
        }
    }

    /// New credentials are tried at once. The store gets only credentials with which the last backup has succeeded.
    async fn repeat(
        &self,
        store: &str,
        every: Duration,
        connect: impl Fn() -> Result<Client, Failure>,
        progress: watch::Sender<Progress>,
    ) -> Result<(), Failure> {
        let (mut due, mut after_failure, mut tried, mut given) = (Instant::now(), SOON, Files::new(), None);
        loop {
            let files = self.files()?;
            if Instant::now() >= due || files != tried {
                let is_working = async { self.back_up(&connect()?, store).await }.await.map_err(warn).is_ok();
                let last = if is_working { jiff::Timestamp::now().as_second() } else { progress.borrow().last };
                progress.send_replace(Progress { last, is_working });
                if let Ok(client) = connect() {
                    let late_after = every.saturating_mul(LATE_AFTER_INTERVALS).try_into().ok().filter(|_| is_working);
                    client.report_service_backup(&v1::ReportServiceBackupRequest { store: store.to_owned(), late_after }).await;
                }
                due = Instant::now() + if is_working { every } else { after_failure };
                (tried, after_failure) = (files, if is_working { SOON } else { (2 * after_failure).min(every / 6) });
            }
            let mut pause = SOON;
            if progress.borrow().is_working && !tried.is_empty() {
                pause = async { give(&connect()?, store, &tried, &mut given).await }.await.map_err(warn).unwrap_or(LATER);
            }
            sleep_until(due.min(Instant::now() + pause)).await;
        }
    }

    fn files(&self) -> Result<Files, Failure> {
        let Some(folder) = &self.credentials else { return Ok(Files::new()) };
        let read = || {
            // Kubernetes keeps the files of a Secret behind links, in folders whose names begin with a dot.
            let files = std::fs::read_dir(folder)?.flatten().filter_map(|it| Some((it.file_name().into_string().ok()?, it.path())));
            Ok(files
                .filter(|(name, _)| !name.starts_with('.'))
                .filter_map(|(name, path)| Some((name, std::fs::read(path).ok()?)))
                .collect())
        };
        read().map_err(|error: std::io::Error| Failure::usage(format!("cannot read {}: {error}", folder.display())))
    }

    async fn back_up(&self, client: &Client, store: &str) -> Result<(), Failure> {
        let spec = client.store(store, false).await?.spec.unwrap_or_default();
        let variable = |name: &str| match self.credentials.as_ref().map(|folder| folder.join(name)) {
            Some(file) if FILE_VARIABLES.contains(&name) => file.is_file().then(|| file.display().to_string()),
            Some(file) => std::fs::read_to_string(file).ok().map(|value| value.trim().to_owned()),
            None => of_environment(name),
        };
        out(&service_files::save(client, &spec, &variable).await?);
        Ok(())
    }
}

fn warn(failure: Failure) {
    print_note!("error: {failure}");
}

/// Gives a store these credentials if it needs some, or may have others than those `given` last, as after a restore of the service. Returns
/// the pause before the next look.
async fn give(client: &Client, store: &str, files: &Files, given: &mut Option<(Files, Timestamp)>) -> Result<Duration, Failure> {
    let found = client.store(store, false).await?;
    let v1::BackupStoreStatus { needs_credentials, credentials_time, .. } = found.status.unwrap_or_default();
    if needs_credentials || credentials_time.is_some_and(|time| *given != Some((files.clone(), time))) {
        let values = files.iter().map(|(key, value)| (key.clone(), value.clone().into())).collect();
        let request = v1::PutStoreCredentialsRequest { request_id: request_id(), name: store.to_owned(), values, ..Default::default() };
        send!(client, &format!("give store/{store} its credentials"), backup, put_store_credentials, request)?;
        *given = client.store(store, false).await?.status.and_then(|status| Some((files.clone(), status.credentials_time?)));
        out(&format!("store/{store} has got its credentials\n"));
    }
    Ok(if credentials_time.is_none() && found.spec.is_some_and(|spec| spec.credentials.is_empty()) { SOON } else { LATER })
}

async fn serve(address: Option<SocketAddr>, progress: watch::Receiver<Progress>) -> Result<(), Failure> {
    let Some(address) = address else { return std::future::pending().await };
    let failed = |error| Failure::failed(format!("cannot serve metrics at {address}: {error}"));
    let (listener, for_probes) = (tokio::net::TcpListener::bind(address).await.map_err(failed)?, progress.clone());
    let help = "When this process has last written a backup of the service into its store; 0 if never";
    let metrics = move || format!("# HELP {METRIC} {help}.\n# TYPE {METRIC} gauge\n{METRIC} {}\n", progress.borrow().last);
    let ready = move || if for_probes.borrow().is_working { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE };
    let routes = Router::new().route("/metrics", get(move || std::future::ready(metrics())));
    axum::serve(listener, routes.route("/readyz", get(move || std::future::ready(ready())))).await.map_err(failed)
}

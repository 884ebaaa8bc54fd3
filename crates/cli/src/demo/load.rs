//! Places many tenants concurrently, and records every answer with its time.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use indicatif::{ProgressBar, ProgressStyle};
use roadstead_api::v1;
use roadstead_client::{Client, request_id, send};
use tokio::sync::watch;
use tokio::task::JoinSet;

use super::mix::DemoTenant;
use crate::connection::unattended;
use crate::failure::Failure;

/// Maximum number of concurrent placements. Small runs use fewer, so that placements are still running when the leader is killed.
const MAX_CONCURRENCY: usize = 256;
/// Number of clients, each with its own connections.
const CLIENTS: usize = 4;

/// A placement that the service has acknowledged.
#[derive(Clone, Debug)]
pub struct Acknowledged {
    /// Index of the tenant in the list of sent tenants.
    pub index: usize,
    /// The service's answer.
    pub tenant: v1::Tenant,
    /// Time of the answer.
    pub at: Instant,
}

/// All answers, with their times.
pub struct Placements {
    /// Every answer, in order of time.
    pub acknowledged: Vec<Acknowledged>,
    /// Time between the first request and the last answer.
    pub took: Duration,
}

impl Placements {
    /// The longest time without an answer after `moment`; `None` if there was no further answer. Considers all gaps between answers,
    /// because the service may have sent the first of these answers before `moment`.
    #[must_use]
    pub fn silence_after(&self, moment: Instant) -> Option<Duration> {
        let after = || self.acknowledged.iter().map(|done| done.at).filter(|at| *at > moment);
        std::iter::once(moment).chain(after()).zip(after()).map(|(one, next)| next - one).max()
    }
}

/// Number of placements so far, shared with the task that kills the leader.
#[derive(Clone, Default)]
pub struct Progress {
    done: Arc<AtomicUsize>,
    /// The last tenant is placed only when this value is true. This ensures that at least one placement happens after the leader is killed.
    may_finish: watch::Sender<bool>,
}

impl Progress {
    /// Number of acknowledged placements.
    #[must_use]
    pub fn done(&self) -> usize {
        self.done.load(Ordering::Relaxed)
    }

    /// Allows the placement of the last tenant.
    pub fn allow_finish(&self) {
        self.may_finish.send_replace(true);
    }
}

/// Places all tenants, the last one after [`Progress::allow_finish`]. Returns when the service has answered every request.
///
/// # Errors
/// The service refuses a tenant, or does not answer in time.
pub async fn place_all(clients: Vec<Client>, wanted: Arc<Vec<DemoTenant>>, progress: Progress) -> Result<Placements, Failure> {
    let bar = bar(wanted.len() as u64);
    let next = Arc::new(AtomicUsize::new(0));
    let begun = Instant::now();
    let mut workers = JoinSet::new();
    for worker in 0..(wanted.len() / 8).clamp(1, MAX_CONCURRENCY) {
        let client = clients[worker % clients.len()].clone();
        let (wanted, next, progress, bar) = (Arc::clone(&wanted), Arc::clone(&next), progress.clone(), bar.clone());
        workers.spawn(async move {
            let mut done = Vec::new();
            loop {
                let index = next.fetch_add(1, Ordering::Relaxed);
                if index >= wanted.len() {
                    return Ok::<_, Failure>(done);
                }
                if index + 1 == wanted.len() {
                    progress.may_finish.subscribe().wait_for(|may| *may).await.expect("`progress` has the sender");
                }
                let DemoTenant { name, spec } = &wanted[index];
                let tenant = place(&client, &format!("place tenant/{name}"), name, spec.into()).await?;
                done.push(Acknowledged { index, tenant, at: Instant::now() });
                progress.done.fetch_add(1, Ordering::Relaxed);
                bar.inc(1);
            }
        });
    }
    let mut acknowledged = Vec::with_capacity(wanted.len());
    while let Some(worker) = workers.join_next().await {
        acknowledged.extend(worker.map_err(|error| Failure::failed(error.to_string()))??);
    }
    acknowledged.sort_by_key(|done| done.at);
    bar.finish();
    let end = acknowledged.last().map_or(begun, |last| last.at);
    Ok(Placements { acknowledged, took: end - begun })
}

/// Places a tenant, which may wait for room. `what` begins the message of a failure.
pub(super) async fn place(client: &Client, what: &str, name: &str, spec: v1::TenantSpec) -> Result<v1::Tenant, Failure> {
    let (name, spec) = (name.to_owned(), Some(spec));
    let request = v1::PlaceTenantRequest { request_id: request_id(), name, spec, wait: Some(true), dry_run: false };
    Ok(send!(client, what, placement, place_tenant, request)?.tenant.unwrap_or_default())
}

/// Clients with their own connections. Each client sends its first call to a different replica.
///
/// # Errors
/// The certificates cannot be used.
pub fn clients(context: &roadstead_client::Context, timeout: Duration) -> Result<Vec<Client>, Failure> {
    (0..CLIENTS)
        .map(|number| {
            let client = unattended(context, timeout)?;
            (0..number).for_each(|_| client.advance());
            Ok(client)
        })
        .collect()
}

fn bar(length: u64) -> ProgressBar {
    let bar = ProgressBar::new(length);
    if let Ok(style) = ProgressStyle::with_template("  {bar:40.cyan/blue} {pos:>6}/{len} tenants  {per_sec:>10}  {msg}") {
        bar.set_style(style.progress_chars("█▉▊▋▌▍▎▏·"));
    }
    bar
}

//! What customers and callers do to a played fleet: requests that wake tenants, sign-ups, watches, and an operator's reads.
//!
//! Calls begin at a fixed rate, whether or not earlier calls were answered, so a pause of the service shows in every call that it delays.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use roadstead_api::v1;
use roadstead_api::v1::watch_event::{Object, Type};
use roadstead_client::follow::{Follow, WatchUpdate};
use roadstead_client::{Client, Error, send};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use super::fleet::{AWAKE_SHARE, FIRST, LATER, PlayedFleet, output_of};
use super::witness::lock;
use crate::fleet::Placements;
use crate::process::until;

/// The number of callers that watch all tenants.
pub const WATCHERS: usize = 20;
/// The beginning of the names of new tenants.
const SIGN_UPS: &str = "sign-up";
/// There is one sign-up for this number of wakes.
const WAKES_PER_SIGN_UP: f64 = 10.0;
/// The pause between two reads of one tenant.
const GET_EVERY: Duration = Duration::from_millis(50);
/// The pause between two runs of `roadstead status`, and between two loads of the page. With 100,000 tenants, an open page loads once a
/// minute, so this stands for five of them.
const OVERVIEW_EVERY: Duration = Duration::from_secs(12);

/// The calls whose delays are recorded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Call {
    /// `PlaceTenant`.
    Place,
    /// A linearizable `GetTenant`.
    Get,
    /// The command `roadstead status`, from its start to its end.
    Status,
    /// The calls with which the page loads its overview.
    Page,
}

/// Whether customers also leave.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Churn {
    SignUps,
    /// One of the first tenants is deleted for each sign-up, as long as any is left.
    SignUpsAndDeletions,
}

/// A call, when it began, and how long it took.
type Sample = (Call, Instant, Duration);

/// Dropping this value ends the traffic.
pub struct Traffic {
    samples: Arc<Mutex<Vec<Sample>>>,
    /// The names of the new tenants that each watcher has seen.
    watched: Vec<Arc<Mutex<BTreeSet<String>>>>,
    /// The number of tenants before the first sign-up.
    earlier: usize,
    stop: CancellationToken,
    callers: JoinSet<Result<()>>,
    /// These tasks end only with an error.
    watchers: JoinSet<Result<()>>,
}

impl Traffic {
    /// Starts traffic at the rates that keep [`AWAKE_SHARE`] of the tenants awake.
    ///
    /// # Errors
    /// If the service does not answer.
    pub async fn start(fleet: &PlayedFleet, churn: Churn) -> Result<Self> {
        let (samples, watched, stop, callers, watchers) = Default::default();
        let mut traffic = Self { samples, watched, earlier: fleet.ledger.counts().0, stop, callers, watchers };
        let (viewer, client) = (fleet.client("viewer-test")?, fleet.client("client-test")?);
        let name = Placements::new(FIRST).name(0);
        let read = v1::GetTenantRequest { name, ..Default::default() };
        let after = send!(viewer, "read a tenant", placement, get_tenant, read.clone())?.revision;
        for number in 0..WATCHERS {
            let (watcher, seen) = (fleet.client("viewer-test")?, Arc::default());
            (0..number).for_each(|_| watcher.advance());
            traffic.watchers.spawn(watch(watcher, after, Arc::clone(&seen)));
            traffic.watched.push(seen);
        }
        let wake_every = fleet.size.idle.div_f64(f64::from(fleet.size.tenants) * AWAKE_SHARE);
        let clusters = fleet.clusters.clone();
        traffic.repeat(None, wake_every, move |_| {
            let (cluster, tenant) = uuid::Uuid::new_v4().as_u64_pair();
            clusters[cluster as usize % clusters.len()].request(tenant as usize);
            async { Ok(()) }
        });
        let (placements, ledger, caller) = (Placements::new(SIGN_UPS), fleet.ledger.clone(), client.clone());
        traffic.repeat(Some(Call::Place), wake_every.mul_f64(WAKES_PER_SIGN_UP), move |number| {
            let (request, ledger, client) = (placements.request(number), ledger.clone(), caller.clone());
            async move { ledger.place(&client, request).await }
        });
        if churn == Churn::SignUpsAndDeletions {
            let (leaving, ledger, caller) = (Placements::new(LATER), fleet.ledger.clone(), client.clone());
            let count = u64::from(fleet.size.tenants - 2 * fleet.size.tenant_cap);
            traffic.repeat(None, wake_every.mul_f64(WAKES_PER_SIGN_UP), move |number| {
                let (name, ledger, client) = (leaving.name(number), ledger.clone(), caller.clone());
                async move { if number < count { ledger.delete(&client, name).await } else { Ok(()) } }
            });
        }
        traffic.repeat(Some(Call::Get), GET_EVERY, move |_| {
            let (read, client) = (read.clone(), client.clone());
            async move { Ok(send!(client, "read a tenant", placement, get_tenant, read).map(drop)?) }
        });
        let status = Arc::new(tokio::sync::Mutex::new(fleet.command(&["status"])?));
        traffic.repeat(Some(Call::Status), OVERVIEW_EVERY, move |_| {
            let status = Arc::clone(&status);
            // The command fails at once while there is no leader.
            async move { until("`roadstead status` succeeds", || async { output_of(&mut *status.lock().await).await.map(drop) }).await }
        });
        traffic.repeat(Some(Call::Page), OVERVIEW_EVERY.mul_f64(1.1), move |_| {
            let viewer = viewer.clone();
            // An earlier release lacks some of the calls until it is upgraded.
            async move { until("the overview loads", || overview(viewer.clone())).await }
        });
        Ok(traffic)
    }

    fn repeat<F>(&mut self, kind: Option<Call>, every: Duration, call: impl Fn(u64) -> F + Send + 'static)
    where
        F: Future<Output = Result<()>> + Send + 'static,
    {
        let (samples, stop) = (Arc::clone(&self.samples), self.stop.clone());
        self.callers.spawn(async move {
            let (mut ticks, mut calls) = (tokio::time::interval(every), JoinSet::<Result<()>>::new());
            for number in 0.. {
                if stop.run_until_cancelled(ticks.tick()).await.is_none() {
                    break;
                }
                let (began, answer, samples) = (Instant::now(), call(number), Arc::clone(&samples));
                calls.spawn(async move { answer.await.map(|()| lock(&samples).extend(kind.map(|kind| (kind, began, began.elapsed())))) });
                while let Some(ended) = calls.try_join_next() {
                    ended??;
                }
            }
            calls.join_all().await.into_iter().collect()
        });
    }

    /// When each answered call of a kind began, and its delay, for the calls that began in a period.
    #[must_use]
    pub fn delays(&self, kind: Call, period: &std::ops::Range<Instant>) -> Vec<(Instant, Duration)> {
        let samples = lock(&self.samples);
        samples.iter().filter(|(call, began, _)| *call == kind && period.contains(began)).map(|(_, began, took)| (*began, *took)).collect()
    }

    /// Ends the calls, and waits until every watcher has seen every sign-up.
    ///
    /// # Errors
    /// If a call or a watch has failed, or a watcher has missed a sign-up.
    pub async fn stop(mut self, fleet: &PlayedFleet) -> Result<()> {
        self.stop.cancel();
        while let Some(ended) = self.callers.join_next().await {
            ended??;
        }
        let (watched, sign_ups) = (&self.watched, fleet.ledger.counts().0 - self.earlier);
        let complete = until("each watcher sees each sign-up", || async {
            let seen = Vec::from_iter(watched.iter().map(|seen| lock(seen).len()));
            ensure!(seen.iter().all(|seen| *seen == sign_ups), "of {sign_ups} sign-ups, the watchers have seen {seen:?}");
            Ok(())
        });
        tokio::select! {
            Some(ended) = self.watchers.join_next() => ended?,
            complete = complete => complete,
        }
    }
}

/// Adds the sign-ups after a revision to `seen`. Replicas that have all restarted may lack the earlier changes. The watch then begins again.
async fn watch(client: Client, after: Option<v1::Revision>, seen: Arc<Mutex<BTreeSet<String>>>) -> Result<()> {
    let request = v1::WatchRequest { kinds: vec![v1::WatchKind::Tenant.into()], ..Default::default() };
    let mut follow = Follow::new(client.clone(), v1::WatchRequest { after, ..request.clone() });
    loop {
        let event = match follow.next().await {
            Ok(WatchUpdate::Event(_, event)) => event,
            Ok(WatchUpdate::InitialStateComplete(_) | WatchUpdate::InitialStateRestarted) => continue,
            Err(Error::Compacted(_)) => {
                follow = Follow::new(client.clone(), v1::WatchRequest { with_initial_state: true, ..request.clone() });
                continue;
            }
            Err(error) => return Err(error.into()),
        };
        let kind = event.r#type();
        let Some(Object::Tenant(tenant)) = event.object else { continue };
        if matches!(kind, Type::Added | Type::Initial) && tenant.name.starts_with(SIGN_UPS) {
            let is_new = lock(&seen).insert(tenant.name.clone());
            ensure!(is_new || kind == Type::Initial, "a watcher sees the creation of {} twice", tenant.name);
        }
    }
}

/// The calls of the page's overview, without the browser.
async fn overview(client: Client) -> Result<()> {
    let (history, migrations) =
        (v1::GetFillHistoryRequest { hours: 1, ..Default::default() }, v1::ListMigrationsRequest { page_size: 200, ..Default::default() });
    tokio::try_join!(
        async { send!(client, "read the health", admin, get_health, v1::GetHealthRequest {}) },
        client.clusters(false),
        client.plans(false),
        async { send!(client, "read the history", spill, get_fill_history, history) },
        async { send!(client, "list roll-outs", rollout, list_rollouts, v1::ListRolloutsRequest::default()) },
        async { send!(client, "list migrations", migration, list_migrations, migrations) },
    )?;
    Ok(())
}

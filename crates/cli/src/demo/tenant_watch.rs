//! Watches all tenants during the demo: each new tenant must be reported exactly once.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

use roadstead_api::v1;
use roadstead_api::v1::watch_event::{Object, Type};
use roadstead_client::Client;
use roadstead_client::follow::{Follow, WatchUpdate};
use tokio::task::JoinHandle;

use crate::failure::Failure;

/// Events of one tenant.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TenantEvents {
    /// How often the tenant was added.
    pub added: u32,
    /// How often the tenant was deleted.
    pub deleted: u32,
    /// The tenant's bindings in the order of the events: cluster, shard, epoch.
    pub bindings: Vec<(String, u32, Option<v1::Revision>)>,
    /// The tenant's phase in the last event.
    pub phase: Option<v1::Phase>,
}

/// Numbers of tenants by progress.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Counts {
    /// Tenants that the watch has reported.
    pub seen: usize,
    /// Running tenants.
    pub running: usize,
    /// Pending tenants.
    pub waiting: usize,
}

/// A running watch. Dropping this value stops the watch.
pub struct TenantWatch {
    seen: Arc<Mutex<BTreeMap<String, TenantEvents>>>,
    task: JoinHandle<Failure>,
}

impl TenantWatch {
    /// Starts the watch, and returns when the initial state is complete.
    ///
    /// # Errors
    /// The watch fails.
    pub async fn begin(client: Client) -> Result<Self, Failure> {
        let request =
            v1::WatchRequest { kinds: vec![v1::WatchKind::Tenant.into()], with_initial_state: true, ..v1::WatchRequest::default() };
        let mut follow = Follow::new(client, request);
        let seen = Arc::new(Mutex::new(BTreeMap::<String, TenantEvents>::new()));
        loop {
            match follow.next().await? {
                WatchUpdate::Event(_, event) => note(&seen, *event),
                WatchUpdate::InitialStateRestarted => seen.lock().unwrap_or_else(PoisonError::into_inner).clear(),
                WatchUpdate::InitialStateComplete(_) => break,
            }
        }
        let notes = Arc::clone(&seen);
        let task = tokio::spawn(async move {
            loop {
                match follow.next().await {
                    Ok(WatchUpdate::Event(_, event)) => note(&notes, *event),
                    Ok(WatchUpdate::InitialStateComplete(_) | WatchUpdate::InitialStateRestarted) => {}
                    Err(error) => return error.into(),
                }
            }
        });
        Ok(Self { seen, task })
    }

    /// The events of each tenant so far, by the tenant's name.
    #[must_use]
    pub fn seen(&self) -> BTreeMap<String, TenantEvents> {
        self.seen.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Numbers of reported, running and waiting tenants.
    #[must_use]
    pub fn counts(&self) -> Counts {
        let seen = self.seen.lock().unwrap_or_else(PoisonError::into_inner);
        let of = |phase| seen.values().filter(|seen| seen.phase == Some(phase)).count();
        Counts { seen: seen.len(), running: of(v1::Phase::Running), waiting: of(v1::Phase::Pending) }
    }

    /// Whether the watch has stopped. A watch stops only because of an error.
    #[must_use]
    pub fn ended(&self) -> bool {
        self.task.is_finished()
    }
}

impl Drop for TenantWatch {
    fn drop(&mut self) {
        self.task.abort();
    }
}

fn note(seen: &Mutex<BTreeMap<String, TenantEvents>>, event: v1::WatchEvent) {
    let kind = event.r#type();
    let Some(Object::Tenant(tenant)) = event.object else { return };
    let mut seen = seen.lock().unwrap_or_else(PoisonError::into_inner);
    let entry = seen.entry(tenant.name).or_default();
    entry.added += u32::from(matches!(kind, Type::Added | Type::Initial));
    entry.deleted += u32::from(kind == Type::Deleted);
    let status = tenant.status.unwrap_or_default();
    entry.phase = Some(status.phase());
    if let Some(binding) = status.binding {
        let binding = (binding.cluster, binding.shard, binding.epoch);
        if entry.bindings.last() != Some(&binding) {
            entry.bindings.push(binding);
        }
    }
}

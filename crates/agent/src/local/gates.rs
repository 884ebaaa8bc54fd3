//! The gates of local tenants. All clusters of one `roadstead dev` share them, so a tenant keeps its gate when it moves.
//!
//! Each cluster states what it wants for a tenant, and the strongest wish holds. So the order in which the agents act does not matter.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::{Duration, Instant};

use roadstead_core::model::intent::TenantIntent;
use roadstead_core::model::migration::{GateState, Side, Stage};
use roadstead_core::model::{Epoch, Revision, Role};
use roadstead_gate::{DRAIN_WITHIN, Gate, Limits, Surroundings};
use tracing::warn;

use crate::long_requests::{LongRequests, MOVE_PATIENCE, UPDATE_PATIENCE, outlasted};

/// How long the end of `dev` waits for the requests in flight.
const CLOSE_WITHIN: Duration = Duration::from_secs(10);

/// What a cluster wants for a tenant's requests, weakest first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Wish {
    /// The tenant is not expected to run in the cluster.
    Refuse,
    /// The tenant is about to run, here or in the other cluster of its move.
    Hold,
    /// The tenant's process has this port.
    Pass(Epoch, u16),
}

#[derive(Debug)]
struct TenantGate {
    gate: Gate,
    /// By the tenant's folder in each cluster.
    wishes: BTreeMap<PathBuf, Wish>,
    /// The folders among these that no intent names.
    orphans: Vec<PathBuf>,
    long_requests: LongRequests,
    /// The last migration whose drain some requests have outlasted, and their number.
    outlasting: Option<(Revision, usize)>,
}

impl TenantGate {
    /// The wish that holds. An orphan gives way to another tenant with its name. The name of a folder contains its tenant's uid.
    fn strongest(&self) -> Option<Wish> {
        let named = || self.wishes.keys().filter(|folder| !self.orphans.contains(folder));
        let gives_way = |folder: &PathBuf| self.orphans.contains(folder) && named().any(|other| other.file_name() != folder.file_name());
        self.wishes.iter().filter(|(folder, _)| !gives_way(folder)).map(|(_, wish)| *wish).max()
    }
}

/// The gates of all tenants that have a port, by the tenant's name. Clones share the gates.
#[derive(Clone, Debug, Default)]
pub struct Gates(Arc<Mutex<BTreeMap<String, TenantGate>>>, Surroundings, Arc<OnceLock<String>>);

impl Gates {
    /// Records what follows a tenant's name in the URL that leads to its gate, as in `.localhost:8080`. Only the first call counts.
    pub fn set_url_suffix(&self, suffix: String) {
        self.2.get_or_init(|| suffix);
    }

    /// `None` if no entry leads to the gates.
    pub(super) fn url(&self, tenant: &str) -> Option<String> {
        self.2.get().map(|suffix| format!("http://{tenant}{suffix}"))
    }

    #[must_use]
    pub fn of(&self, tenant: &str) -> Option<Gate> {
        self.lock().get(tenant).map(|it| it.gate.clone())
    }

    /// Changes when a sleeping tenant gets a request.
    pub(super) fn requests(&self) -> tokio::sync::watch::Receiver<()> {
        self.1.requested.subscribe()
    }

    /// The names of the tenants that have a gate.
    #[must_use]
    pub fn tenants(&self) -> Vec<String> {
        self.lock().keys().cloned().collect()
    }

    /// Answers held and new requests with 503, and waits for those in flight. Call it after all agents have ended.
    pub async fn close(&self) {
        let gates: Vec<Gate> = self.lock().values().map(|it| it.gate.clone()).collect();
        gates.iter().for_each(Gate::refuse);
        futures::future::join_all(gates.iter().map(|gate| gate.drain(CLOSE_WITHIN))).await;
    }

    /// Replaces the wish of the tenant's `folder`. A gate without wishes is removed.
    pub(super) fn wish(&self, tenant: &str, folder: &Path, wish: Option<Wish>) {
        self.replace(tenant, folder, wish, false);
    }

    /// Removes the wish of a folder that no intent names any more. A process that listens has the wish `passing`, and goes on serving, as an orphan does in
    /// Kubernetes: a restored service may bind it again a moment later. A folder without a wish so far gets the gate with the name `or_else`.
    pub(super) fn withdraw(&self, folder: &Path, passing: Option<Wish>, or_else: Option<String>) {
        let found = self.lock().iter().find(|(_, it)| it.wishes.contains_key(folder)).map(|(tenant, _)| tenant.clone());
        if let Some(tenant) = found.or(or_else) {
            self.replace(&tenant, folder, passing, passing.is_some());
        }
    }

    fn replace(&self, tenant: &str, folder: &Path, wish: Option<Wish>, is_orphan: bool) {
        let mut gates = self.lock();
        if wish.is_some() && !gates.contains_key(tenant) {
            let (gate, (wishes, orphans, long_requests, outlasting)) =
                (Gate::within(Limits::default(), self.1.clone()), Default::default());
            gates.insert(tenant.to_owned(), TenantGate { gate, wishes, orphans, long_requests, outlasting });
        }
        let Some(it) = gates.get_mut(tenant) else { return };
        match wish {
            Some(wish) => it.wishes.insert(folder.to_owned(), wish),
            None => it.wishes.remove(folder),
        };
        it.orphans.retain(|orphan| orphan != folder);
        it.orphans.extend(is_orphan.then(|| folder.to_owned()));
        match it.strongest() {
            Some(Wish::Pass(_, port)) => it.gate.pass(SocketAddr::from((Ipv4Addr::LOCALHOST, port))),
            Some(Wish::Hold) => it.gate.hold(),
            Some(Wish::Refuse) | None => it.gate.refuse(),
        }
        if it.wishes.is_empty() {
            gates.remove(tenant);
        }
    }

    /// Whether the gate is ready for the stop of a moving tenant, and afterwards whether the stop has cut requests.
    pub(super) fn state(&self, intent: &TenantIntent) -> GateState {
        let (mut gates, copy) = (self.lock(), intent.copy.as_ref().filter(|copy| copy.side == Side::Source));
        let Some((it, copy)) = gates.get_mut(intent.name.as_str()).zip(copy) else { return GateState::Ready };
        let long_requests = if copy.stage == Stage::PreCopy { it.gate.long_requests() } else { 0 };
        let is_delayed = copy.stage != Stage::Quiesce && it.long_requests.delay_stop(long_requests, MOVE_PATIENCE, Instant::now());
        match it.outlasting {
            Some((migration, count)) if migration == copy.migration => outlasted(count),
            _ if is_delayed => GateState::Starting,
            _ => GateState::Ready,
        }
    }

    /// Holds new requests and waits for those in flight, before processes in the tenant's `folder` are ended. Blocks the thread. Returns false
    /// if `aborted` completes first.
    pub(super) fn drain(&self, intent: &TenantIntent, folder: &Path, aborted: impl Future) -> bool {
        let tenant = intent.name.as_str();
        let is_in_use = |it: &&TenantGate| it.wishes.get(folder).is_some_and(|own| Some(*own) == it.strongest());
        let patience = |it: &TenantGate| match intent.role {
            Role::Run => UPDATE_PATIENCE,
            _ if intent.is_at(Side::Source, Stage::Quiesce) => it.long_requests.rest(MOVE_PATIENCE, Instant::now()),
            _ => Duration::ZERO,
        };
        let Some((gate, patience)) = self.lock().get(tenant).filter(is_in_use).map(|it| (it.gate.clone(), patience(it))) else {
            return true;
        };
        let drain = async {
            let _pause = gate.clone().lull(patience).await;
            self.wish(tenant, folder, Some(Wish::Hold));
            gate.drain(DRAIN_WITHIN).await
        };
        let is_drained = tokio::runtime::Handle::current().block_on(async {
            tokio::select! {
                biased;
                _ = aborted => false,
                _ = drain => true,
            }
        });
        if let Some(it) = self.lock().get_mut(tenant).filter(|_| is_drained && gate.long_requests() > 0) {
            warn!(tenant, requests = gate.long_requests(), "the tenant is stopped although requests are still in flight");
            it.outlasting =
                intent.copy.as_ref().filter(|copy| copy.stage == Stage::Quiesce).map(|copy| (copy.migration, gate.long_requests()));
        }
        is_drained
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, BTreeMap<String, TenantGate>> {
        self.0.lock().unwrap_or_else(std::sync::PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn an_orphan_serves_while_it_listens_and_no_other_tenant_has_its_name() {
        let (gates, orphan, serves) = (Gates::default(), Path::new("target/acme-1"), Wish::Pass(Epoch::default(), 1));
        let after = |folder: &str, wish| {
            gates.wish("acme", Path::new(folder), wish);
            gates.lock()["acme"].strongest()
        };
        gates.wish("acme", orphan, Some(serves));
        gates.withdraw(orphan, Some(serves), None);
        assert_eq!(after("source/acme-1", Some(Wish::Hold)), Some(serves));
        assert_eq!(after("source/acme-2", Some(Wish::Hold)), Some(Wish::Hold));
        assert_eq!(after("source/acme-2", None), Some(serves));
        gates.withdraw(orphan, None, None);
        assert_eq!(after("source/acme-1", Some(Wish::Hold)), Some(Wish::Hold));
    }
}

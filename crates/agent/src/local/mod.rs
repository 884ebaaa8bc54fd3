//! A cluster without Kubernetes, for `roadstead dev`. The cluster is a folder. It contains a folder for each tenant, and each tenant's
//! folder contains a folder for each volume. A workload is a process that runs a `local` command of the class.
//!
//! Processes are not limited: there are no quotas, network policies or memory limits. Bounds and routes are recorded and have no effect.
//! Modules in reading order: [`mark`], [`ports`], [`process`], [`record`] (the file that describes a tenant), [`secrets`],
//! [`gates`], [`drains`], [`tenant`] (one tenant's folder), [`cluster`], [`copy`] (moves), [`backup`], [`logs`],
//! this module (the [`Interpreter`]).

mod mark;
mod ports;
mod process;
mod record;
mod secrets;
mod gates;
mod drains;
mod tenant;
mod cluster;
mod copy;
mod backup;
mod logs;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::{Duration, Instant};

use roadstead_api::v1::{GetAddressesResponse, GetLogsRequest, GetLogsResponse, ObjectDiff, TenantNotice};
use roadstead_class::SecretPlan;
use roadstead_core::model::backup::StoreSpec;
use roadstead_core::model::migration::{GateState, Side};
use roadstead_core::model::{ClusterEntry, Incarnation, Revision, TenantId};
use roadstead_core::reconcile::{Action, TenantSeen};
use roadstead_mover::{Link, Source, Target};
use roadstead_seal::ClusterKey;
use tracing::warn;

use crate::backup::{Credentials, TenantData};
use crate::copier::{CopyPart, LocalCopier, Reach};
use crate::instance::{self, GeneratedValue, Unanswered};
use crate::interpreter::{Changes, ClusterFacts, DesiredTenant, Failed, Interpreter, RecentRemovals};
use cluster::lock;
use gates::Wish;
use secrets::KEY_FILE;

pub use crate::folders::remove_folder;
pub use cluster::LocalInterpreter;
pub use copy::FolderCopier;
pub use gates::Gates;

/// How often folders and processes are checked for changes.
const CHECK_EVERY: Duration = Duration::from_millis(250);
/// Where targets of copies accept connections. Port 0 chooses a free port.
const COPY_ADDRESS: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 0);

impl Interpreter for LocalInterpreter {
    const SETTLE_TIME: Duration = Duration::ZERO;
    // A thread carries the stop out, and holds the tenant's lock until the processes have ended.
    const CAN_INTERRUPT_STOP: bool = false;

    async fn load_generation(&self) -> Result<Revision, Failed> {
        let (incarnation, index) = self.read()?.generation;
        lock(&self.cluster).generation = (incarnation, index);
        Ok(Revision { incarnation: Incarnation(incarnation), index })
    }

    async fn load_secret_key(&self) -> Result<ClusterKey, Failed> {
        let bytes = secrets::key_of_cluster(&self.folder);
        let bytes = bytes.map_err(|error| Failed::Transient { why: format!("{KEY_FILE} cannot be read: {error}"), retry_after: None })?;
        ClusterKey::from_bytes(&bytes).map_err(|error| Failed::Refused(format!("{KEY_FILE}: {error}")))
    }

    async fn load_removals(&self) -> Result<RecentRemovals, Failed> {
        let stored = self.read()?;
        lock(&self.cluster).removals.clone_from(&stored.removals);
        Ok(stored.removals())
    }

    async fn store_removals(&self, removals: &RecentRemovals) -> Result<RecentRemovals, Failed> {
        self.update(|stored, known| {
            if stored.removals == known.removals {
                stored.removals = removals.iter().map(|(id, begun)| (id.to_string(), begun.0)).collect();
            }
            known.removals.clone_from(&stored.removals);
            Ok(stored.removals())
        })
    }

    async fn store_generation(&self, generation: Revision) -> Result<(), Failed> {
        self.update(|stored, known| {
            let (incarnation, index) = stored.generation;
            if (incarnation, index) > (generation.incarnation.0, generation.index) {
                return Err(Failed::Refused(format!(
                    "an agent of this cluster has already acted on generation {incarnation}.{index}, which is newer than the received generation {generation}"
                )));
            }
            stored.generation = (generation.incarnation.0, generation.index);
            known.generation = stored.generation;
            Ok(())
        })
    }

    fn observe(&self, desired: &DesiredTenant) -> Result<TenantSeen, Failed> {
        let tenant = self.tenant(desired);
        let mut tenant = lock(&tenant);
        let seen = tenant.observe(Some(desired));
        if !self.drains.tenants().contains(&desired.intent.id) {
            // Only a customer's tenant has a URL.
            self.gates.wish(desired.intent.name.as_str(), tenant.folder(), tenant.wish(desired).filter(|_| !desired.intent.is_spare()));
        }
        if let Some(gate) = self.gates.of(desired.intent.name.as_str()).filter(|_| desired.intent.should_run()) {
            gate.set_sleep(desired.sleep_at_gate());
        }
        Ok(seen)
    }

    fn namespaces_of(&self, id: TenantId) -> Vec<String> {
        let tenant = lock(&self.tenants).get(&id).cloned();
        let Some(tenant) = tenant.as_deref().map(lock) else { return Vec::new() };
        let by_name = tenant.record().later_name.as_ref().map(|name| roadstead_class::namespace_of(name, id));
        by_name.into_iter().chain([tenant.folder_name()]).collect()
    }

    fn find_orphans(&self, is_named: impl Fn(TenantId) -> bool) -> Result<Vec<(TenantId, TenantSeen)>, Failed> {
        let tenants: Vec<_> =
            lock(&self.tenants).iter().filter(|(id, _)| !is_named(**id)).map(|(id, tenant)| (*id, Arc::clone(tenant))).collect();
        let (incarnation, _) = lock(&self.cluster).generation;
        let orphans = tenants.into_iter().filter_map(|(id, tenant)| {
            // An orphan that is missing in one report would no longer keep a new tenant from taking its name.
            let Ok(mut tenant) = tenant.try_lock() else { return Some((id, lock(&self.checks).orphans.get(&id)?.clone())) };
            // The customers that a restore of the service has forgotten stay served after a restart, as in Kubernetes.
            let is_forgotten = tenant.record().epoch.0 < incarnation && tenant.start_as_recorded();
            let seen = tenant.record().id().map(|_| tenant.observe(None));
            let passing = tenant.port().filter(|_| seen.is_some()).map(|port| Wish::Pass(tenant.record().epoch(), port));
            self.gates.withdraw(tenant.folder(), passing, is_forgotten.then(|| tenant.name()));
            Some((id, seen?))
        });
        let orphans: Vec<_> = orphans.collect();
        lock(&self.checks).orphans = orphans.iter().cloned().collect();
        Ok(orphans)
    }

    fn observe_orphan(&self, id: TenantId) -> Option<TenantSeen> {
        let tenant = lock(&self.tenants).get(&id).cloned()?;
        tenant.try_lock().ok().map(|mut tenant| tenant.observe(None))
    }

    async fn execute(&self, desired: &DesiredTenant, action: &Action) -> Result<(), Failed> {
        let (local, desired, action) = (self.clone(), desired.clone(), action.clone());
        let done = tokio::task::spawn_blocking(move || local.carry_out(&desired, &action)).await;
        done.unwrap_or_else(|error| Err(Failed::Transient { why: error.to_string(), retry_after: None }))
    }

    async fn diff(&self, desired: &DesiredTenant) -> Result<Vec<ObjectDiff>, Failed> {
        let (local, desired) = (self.clone(), desired.clone());
        let done = tokio::task::spawn_blocking(move || {
            // A tenant without a folder must not be added to the known tenants.
            let known = lock(&local.tenants).get(&desired.intent.id).cloned();
            match known {
                Some(tenant) => lock(&tenant).diff(&desired),
                None => local.new_tenant(&desired).diff(&desired),
            }
        });
        done.await.unwrap_or_else(|error| Err(Failed::Transient { why: error.to_string(), retry_after: None }))
    }

    fn follow_intents(&self, tenants: &BTreeMap<TenantId, DesiredTenant>) {
        self.drains.abort_outdated(tenants);
    }

    fn delayed_updates(&self) -> Vec<TenantId> {
        self.drains.tenants()
    }

    fn gate_state(&self, tenant: &DesiredTenant) -> GateState {
        self.gates.state(&tenant.intent)
    }

    fn take_use(&self, tenant: &DesiredTenant) -> (bool, GateState) {
        let listens = tenant.rendered.as_ref().is_ok_and(|rendered| rendered.local.values().any(|process| process.listens));
        match self.gates.of(tenant.intent.name.as_str()) {
            _ if !listens => (false, GateState::Failed("none of its processes listens on {{ port }}".to_owned())),
            Some(gate) => (gate.take_use(), GateState::Ready),
            None => (false, GateState::Starting),
        }
    }

    fn requests(&self) -> tokio::sync::watch::Receiver<()> {
        self.gates.requests()
    }

    async fn addresses(&self, desired: &DesiredTenant) -> Result<GetAddressesResponse, Unanswered> {
        let rendered = instance::rendered(desired)?;
        let url = self.gates.url(desired.intent.name.as_str()).filter(|_| rendered.published.listens);
        Ok(GetAddressesResponse { urls: Vec::from_iter(url), ports: instance::ports(rendered), ..Default::default() })
    }

    async fn generated_value(&self, desired: &DesiredTenant, plan: &SecretPlan, key: &str) -> Result<GeneratedValue, Unanswered> {
        self.new_tenant(desired).generated_value(&plan.manifest.id.name, key)
    }

    async fn logs(&self, desired: &DesiredTenant, request: &GetLogsRequest) -> Result<GetLogsResponse, Unanswered> {
        let folder = self.new_tenant(desired).folder().to_owned();
        logs::answer(&folder, request).await
    }

    fn take_notices(&self) -> Vec<TenantNotice> {
        self.notices.take()
    }

    async fn store_credentials(&self, store: &StoreSpec) -> Result<Credentials, Failed> {
        self.read_credentials(store)
    }

    fn open_data(&self, desired: &DesiredTenant) -> Result<Box<dyn TenantData>, Failed> {
        Ok(Box::new(backup::Folders::new(self, desired)))
    }

    type Copier = FolderCopier;

    fn time_to_prove(rendered: &roadstead_class::Rendered) -> roadstead_core::model::Millis {
        rendered.time_to_prove_locally()
    }

    fn move_problem(&self) -> String {
        String::new()
    }

    async fn move_obstacles(&self, desired: &DesiredTenant) -> Result<Vec<String>, Failed> {
        let (Some(Side::Target), Ok(rendered)) = (desired.intent.copy.as_ref().map(|copy| copy.side), &desired.rendered) else {
            return Ok(Vec::new());
        };
        let tenant = self.new_tenant(desired);
        Ok(rendered.secrets.iter().filter_map(|plan| tenant.missing_template(plan)).collect())
    }

    fn reach(&self) -> Reach {
        if self.relay.is_some() { Reach::Relay(self.relay.clone()) } else { Reach::Direct }
    }

    async fn start_copy(&self, desired: &DesiredTenant, part: CopyPart) -> Result<FolderCopier, Failed> {
        let CopyPart { side, key, identity, peer, peer_address } = part;
        let link = match (self.relay.clone(), side) {
            (Some(address), _) => Link::Relay { address },
            (None, Side::Source) => Link::Dial { address: peer_address },
            (None, Side::Target) => Link::Listen { address: COPY_ADDRESS },
        };
        let volumes = self.folders_to_copy(desired).await?;
        let scratch = self.scratch(desired.intent.id);
        let (limits, accepted) = (roadstead_mover::Limits::default(), self.accepted_differences()?);
        let settings = roadstead_mover::Settings { key, identity, peer, link, volumes, scratch, limits, accepted };
        let started = match side {
            Side::Source => Source::start(settings).await.map(LocalCopier::Source),
            Side::Target => Target::start(settings).await.map(LocalCopier::Target),
        };
        started.map(|side| FolderCopier { own_link: None, cluster: self.clone(), side }).map_err(|error| match error.outlook() {
            roadstead_mover::Outlook::Passing => Failed::Transient { why: error.to_string(), retry_after: None },
            _ => Failed::Refused(error.to_string()),
        })
    }

    async fn hand_over(&self, desired: &DesiredTenant) -> Result<(), Failed> {
        self.check_generation()?;
        lock(&self.tenant(desired)).hand_over(&desired.intent)?;
        // The tenant stays stopped until the engine has observed and reported this change.
        lock(&self.checks).changed.insert(desired.intent.id);
        Ok(())
    }

    async fn next_changes(&self) -> Changes {
        loop {
            // The caller may drop this future at any `await`. Changes that were not returned are kept for the next call.
            let changed = lock(&self.checks).take_changed();
            if !changed.is_empty() {
                return Changes { tenants: changed.into_iter().collect(), cluster: false };
            }
            let (ready_at, next_at) = {
                let checks = lock(&self.checks);
                (checks.starting.front().map(|(at, _)| *at), checks.next_at)
            };
            if let Some(ready_at) = ready_at.filter(|ready_at| *ready_at < next_at) {
                tokio::time::sleep_until(ready_at.into()).await;
                continue;
            }
            tokio::time::sleep_until(next_at.into()).await;
            lock(&self.checks).next_at = Instant::now() + CHECK_EVERY;
            let local = self.clone();
            if let Err(error) = tokio::task::spawn_blocking(move || local.check()).await {
                warn!(%error, "folders and processes could not be checked");
            }
        }
    }

    fn facts(&self) -> Result<ClusterFacts, Failed> {
        let capacity = lock(&self.capacity).clone();
        let nodes = capacity.nodes.iter().map(|node| node.count).sum();
        let uid = lock(&self.cluster).uid.clone();
        Ok(ClusterFacts {
            uid,
            capacity,
            version: "local".to_owned(),
            ready_nodes: nodes,
            nodes,
            // Processes listen on this machine.
            entry: ClusterEntry { addresses: vec!["127.0.0.1".to_owned()], support: None },
            ..ClusterFacts::default()
        })
    }
}

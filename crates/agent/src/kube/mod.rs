//! A Kubernetes cluster as an [`Interpreter`]: it observes tenants through watches, and changes them with server-side apply.
//! [`roadstead_core::reconcile`] makes the decisions. While a tenant matches its rendering, this module sends no requests for it.
//!
//! | module | job |
//! |---|---|
//! | `kind`, `drift` | the kinds that are watched; what to do about manual changes |
//! | `client`, `requests`, `errors` | build the client; send a request with a timeout; turn errors into messages |
//! | `record` | the record of what was created for a tenant, kept in its namespace |
//! | `adopted` | the record and the Secrets of a namespace that the agent has not created |
//! | `object` | facts about one object: managed fields, readiness, type |
//! | `disks` | what is recorded and sent about disks that two clusters reach |
//! | `store` | the state of the cluster as the watches last reported it |
//! | `feed` | the watches and direct reads that fill the store |
//! | `observe` | compares a tenant in the store with its rendering; pure |
//! | `preflight` | finds out whether the cluster could start a pod, before a serving pod is ended |
//! | `fence` | stops this agent if another agent has acted on a newer intent |
//! | `secret_key` | stores the key for the secrets that callers give to tenants |
//! | `sleepers` | stores the intent of sleepers for the next agent |
//! | `actions` | creates, changes, stops and deletes a tenant's objects |
//! | `gates` | lets requests wait while a move or an update stops the tenant's pods, and while the tenant sleeps |
//! | `cluster` | starts the watches, and caches comparisons |
//! | `copies` | copies the volumes of tenants that move to another cluster |
//! | `custom_kinds` | finds the custom kinds that a namespace can hold |
//! | `obstacles` | finds what prevents a move, before anything is copied |
//! | `instance`, `logs` | read a tenant's addresses and generated values; its logs |

mod kind;
mod drift;
mod client;
mod errors;
mod requests;
mod record;
mod adopted;
mod object;
mod disks;
mod store;
mod feed;
mod observe;
mod preflight;
mod fence;
mod secret_key;
mod sleepers;
mod actions;
mod gates;
mod cluster;
pub mod copies;
mod custom_kinds;
mod obstacles;
mod instance;
mod logs;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use ::kube::Api;
use roadstead_api::v1::{GetAddressesResponse, GetLogsRequest, GetLogsResponse, ObjectDiff, TenantNotice};
use roadstead_class::{NAME_LABEL, SecretPlan, may_be_namespace_of, namespace_of};
use roadstead_core::model::backup::StoreSpec;
use roadstead_core::model::intent::VolumeIntent;
use roadstead_core::model::migration::GateState;
use roadstead_core::model::shared_storage::VolumeFacts;
use roadstead_core::model::{Name, Revision, TenantId};
use roadstead_core::reconcile::{Action, Part, TenantSeen};
use roadstead_seal::ClusterKey;

use self::actions::{TenantWork, is_stop_over};
use self::copies::{ActiveCopies, PodCopier};
use self::observe::kinds;
use crate::backup::{Credentials, TenantData};
use crate::copier::{CopyPart, Reach};
use crate::instance::{GeneratedValue, Unanswered};
use crate::interpreter::{Changes, ClusterFacts, DesiredTenant, Failed, Interpreter, RecentRemovals, Uncounted};

pub use self::actions::PULL_SECRET_TYPE;
pub use self::adopted::adopted_record;
pub use self::client::{client, client_through, retrying_client};
pub use self::cluster::{KubeInterpreter, OnUncounted, Settings};
pub use self::custom_kinds::custom_kinds;
pub use self::disks::marks::DISK_LABEL;
pub use self::drift::Drift;
pub use self::gates::SHARED_PORTS;
pub(crate) use self::gates::margin::MARGIN;
pub use self::kind::Kind;
pub use self::object::labels::{MOVES_LABEL, OUTSIDE_ANNOTATION, STOPPED_LABEL};
pub use self::object::ready::not_ready;
pub use self::secret_key::KEY_SECRET;

impl Interpreter for KubeInterpreter {
    type Copier = PodCopier;

    async fn store_credentials(&self, store: &StoreSpec) -> Result<Credentials, Failed> {
        self.read_credentials(store).await
    }

    fn open_data(&self, desired: &DesiredTenant) -> Result<Box<dyn TenantData>, Failed> {
        self.claims_of(desired)
    }

    fn move_problem(&self) -> String {
        self.move_settings().err().map_or_else(String::new, |refusal| refusal.to_string())
    }

    async fn move_obstacles(&self, desired: &DesiredTenant) -> Result<Vec<String>, Failed> {
        match &self.shared.copies {
            Some(copies) => obstacles::find(&self.writer, &copies.settings, desired).await,
            None => Ok(vec![self.move_problem()]),
        }
    }

    fn shared_drivers(&self) -> &[String] {
        self.shared.copies.as_ref().map_or(&[], |copies| &copies.settings.shared_drivers)
    }

    async fn volume_facts(&self, desired: &DesiredTenant) -> Result<Vec<VolumeFacts>, Failed> {
        self.describe_volumes(desired).await
    }

    fn reach(&self) -> Reach {
        Reach::Relay(self.shared.copies.as_ref().and_then(|copies| copies.settings.relay.clone()))
    }

    async fn start_copy(&self, desired: &DesiredTenant, part: CopyPart) -> Result<PodCopier, Failed> {
        PodCopier::new(self, self.move_settings()?, desired, part)
    }

    async fn hand_over(&self, desired: &DesiredTenant) -> Result<(), Failed> {
        self.shared.fence.allows(&Action::Stop).await?;
        TenantWork::new(&self.writer, desired).hand_over().await
    }

    fn set_copies(&self, active: ActiveCopies) {
        if let Some(copies) = &self.shared.copies {
            copies.active.send_if_modified(|known| {
                let is_new = known.as_ref() != Some(&active);
                *known = Some(active);
                is_new
            });
        }
    }

    async fn load_generation(&self) -> Result<Revision, Failed> {
        self.shared.fence.start().await
    }

    async fn store_generation(&self, generation: Revision) -> Result<(), Failed> {
        self.shared.fence.store_generation(generation).await
    }

    async fn load_secret_key(&self) -> Result<ClusterKey, Failed> {
        let key = secret_key::load(&Api::namespaced(self.writer.client.clone(), &self.shared.own_namespace)).await?;
        self.shared.gates.use_key(key.clone());
        Ok(key)
    }

    async fn load_removals(&self) -> Result<RecentRemovals, Failed> {
        self.shared.fence.load_removals().await
    }

    async fn store_removals(&self, removals: &RecentRemovals) -> Result<RecentRemovals, Failed> {
        self.shared.fence.store_removals(removals).await
    }

    fn namespaces_of(&self, id: TenantId) -> Vec<String> {
        let cluster = self.writer.store.read();
        // The namespace of a taken spare does not show its customer's name, and a new tenant with that name must wait for an orphan.
        let by_label = |name: &String| {
            let namespace = cluster.namespaces.get(name)?.object.as_ref().filter(|_| may_be_namespace_of(name, &id.to_string()))?;
            Some(namespace_of(&Name::new(namespace.live.managed.to_value()["metadata"]["labels"][NAME_LABEL].as_str()?).ok()?, id))
        };
        let names = cluster.by_tenant.get(&id).into_iter().flatten();
        names.flat_map(|name| by_label(name).filter(|other| other != name).into_iter().chain([name.clone()])).collect()
    }

    fn set_orphans(&self, orphans: &[TenantId]) {
        (self.shared.on_uncounted)(Uncounted::Tenants(orphans));
    }

    fn set_detached_volumes(&self, volumes: &BTreeSet<(TenantId, Name)>) {
        let names = {
            let cluster = self.writer.store.read();
            volumes.iter().filter_map(|(id, volume)| observe::volume_of(&cluster, *id, volume)).collect()
        };
        (self.shared.on_uncounted)(Uncounted::Volumes(names));
    }

    fn set_oversized_volumes(&self, volumes: &[(TenantId, &VolumeIntent)]) {
        let sizes = {
            let cluster = self.writer.store.read();
            volumes.iter().filter_map(|(id, volume)| Some((observe::volume_of(&cluster, *id, &volume.name)?, volume.size.0))).collect()
        };
        (self.shared.on_uncounted)(Uncounted::Oversized(sizes));
    }

    fn observe(&self, desired: &DesiredTenant) -> Result<TenantSeen, Failed> {
        let mut seen = self.compare(desired)?;
        // The cached comparison does not depend on the stage of a move.
        if let Some(why) = observe::stop_blockers::forced(&self.writer.store, desired) {
            seen.stopped = false;
            seen.stop_blocker.get_or_insert(why);
        }
        seen.intrusion = observe::lock::intrusion(&self.writer.store.read(), desired);
        // PersistentVolumes outlive their namespace, so they are not part of its cached comparison.
        seen.disks = disks::observe(&self.writer.store.read(), desired);
        seen.warning = seen.warning.take().or_else(|| disks::warning(&self.writer.store.read(), desired));
        if seen.open_command.is_some() {
            TenantWork::new(&self.writer, desired).explain_command(&mut seen);
        }
        if is_stop_over(&desired.intent, &seen) {
            self.writer.stop_timers.remove(desired.intent.id);
        }
        Ok(seen)
    }

    fn find_orphans(&self, named: impl Fn(TenantId) -> bool) -> Result<Vec<(TenantId, TenantSeen)>, Failed> {
        let cluster = self.writer.store.read();
        kinds::listed(&cluster)?;
        self.warn_of_copies(&cluster.by_tenant, &named);
        let unnamed = cluster.by_tenant.iter().filter(|(id, _)| !named(**id));
        Ok(unnamed.filter_map(|(id, names)| names.first().map(|name| (*id, observe::unnamed(&cluster, *id, name)))).collect())
    }

    async fn guard_orphan(&self, id: TenantId) -> Result<(), Failed> {
        let namespaces = self.writer.store.read().by_tenant.get(&id).cloned();
        for namespace in namespaces.unwrap_or_default() {
            actions::guard_orphan(&self.writer, &namespace).await?;
        }
        Ok(())
    }

    fn observe_orphan(&self, id: TenantId) -> Option<TenantSeen> {
        let cluster = self.writer.store.read();
        Some(observe::unnamed(&cluster, id, cluster.by_tenant.get(&id)?.first()?))
    }

    async fn execute(&self, desired: &DesiredTenant, action: &Action) -> Result<(), Failed> {
        let work = TenantWork::new(&self.writer, desired);
        if *action == Action::Stop {
            work.report_foreign_work();
            work.report_late_steps();
        }
        if *action == Action::Unroute && !work.shared_services().is_empty() {
            // An orphan has no task that would do this.
            self.shared.fence.allows(action).await?;
            for service in work.shared_services() {
                work.lead_to_tenant(&service).await?;
            }
        }
        // Return early if the action has no work, which saves reading the fence. Do not skip only the fence check: work may appear in the
        // meantime, and would then run unchecked.
        if !work.has_work(action) {
            return Ok(());
        }
        self.shared.fence.allows(action).await?;
        let _stopping = if *action == Action::Stop { self.shared.gates.drain(desired).await? } else { None };
        if *action == Action::Delete {
            work.end_gate().await?;
        }
        if *action == Action::Put(Part::Routes) && work.still_needs_forwarder() {
            return Err(errors::retry("its forwarder stays until its gate runs"));
        }
        if *action == Action::Put(Part::Workloads) && self.shared.gates.holds_update(&work) && Box::pin(work.ends_only_pod()).await? {
            if !self.shared.gates.prepares_restart(desired.intent.id) {
                Box::pin(work.check_successors()).await?;
            }
            // The engine repeats the action while the workloads differ. Waiting here would keep other tenants' changes from their slots.
            let Some(_held) = self.shared.gates.hold_for_restart(&work).await else { return Ok(()) };
            let result = Box::pin(work.act(action)).await;
            self.shared.gates.record_update(desired, result.is_err());
            return result;
        }
        work.act(action).await?;
        if *action == Action::Put(Part::Workloads) {
            self.shared.gates.record_update(desired, false);
        }
        Ok(())
    }

    fn follow_intents(&self, tenants: &BTreeMap<TenantId, DesiredTenant>) {
        self.shared.gates.follow(tenants);
        actions::end_waits_for_holders(&self.writer.store, tenants);
    }

    fn keep_room(&self, tenants: &BTreeMap<TenantId, DesiredTenant>, share: u32) {
        let Some(has_autoscaler) = self.shared.facts.borrow().as_ref().map(|it| !it.details.growth.groups.is_empty()) else { return };
        let wanted = Some(gates::margin::deployment(tenants.values().filter(|_| has_autoscaler), share));
        self.shared.margin.send_if_modified(|known| std::mem::replace(known, wanted) != *known);
    }

    fn ready_nodes(&self) -> u32 {
        self.shared.facts.borrow().as_ref().map_or(0, |facts| facts.ready_nodes)
    }

    fn delayed_updates(&self) -> Vec<TenantId> {
        self.shared.gates.delayed_updates()
    }

    fn gate_state(&self, desired: &DesiredTenant) -> GateState {
        self.shared.gates.state(desired)
    }

    fn take_use(&self, desired: &DesiredTenant) -> (bool, GateState) {
        self.shared.gates.take_use(desired.intent.id)
    }

    fn requests(&self) -> tokio::sync::watch::Receiver<()> {
        self.shared.gates.requests()
    }

    async fn store_sleepers(&self, intent: Vec<u8>) -> Result<(), Failed> {
        sleepers::store(&Api::namespaced(self.writer.client.clone(), &self.shared.own_namespace), intent).await
    }

    async fn load_sleepers(&self) -> Result<Option<Vec<u8>>, Failed> {
        sleepers::load(&Api::namespaced(self.writer.client.clone(), &self.shared.own_namespace)).await
    }

    async fn diff(&self, desired: &DesiredTenant) -> Result<Vec<ObjectDiff>, Failed> {
        TenantWork::new(&self.writer, desired).diff().await
    }

    async fn diff_notes(&self, desired: &DesiredTenant) -> Vec<String> {
        TenantWork::new(&self.writer, desired).check_exec_permission().await.into_iter().collect()
    }

    async fn addresses(&self, desired: &DesiredTenant) -> Result<GetAddressesResponse, Unanswered> {
        TenantWork::new(&self.writer, desired).addresses().await
    }

    async fn generated_value(&self, desired: &DesiredTenant, plan: &SecretPlan, key: &str) -> Result<GeneratedValue, Unanswered> {
        TenantWork::new(&self.writer, desired).generated_value(plan, key).await
    }

    async fn logs(&self, desired: &DesiredTenant, request: &GetLogsRequest) -> Result<GetLogsResponse, Unanswered> {
        if !self.shared.allows_logs {
            return Err(logs::no_right());
        }
        TenantWork::new(&self.writer, desired).logs(request).await
    }

    fn take_notices(&self) -> Vec<TenantNotice> {
        self.writer.notices.take()
    }

    async fn next_changes(&self) -> Changes {
        self.writer.store.changed().await
    }

    fn facts(&self) -> Result<ClusterFacts, Failed> {
        self.shared.facts.borrow().clone().ok_or_else(|| errors::retry("the cluster's capacity is not known yet"))
    }
}

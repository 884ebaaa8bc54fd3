//! The intent as received from the placement service, with each tenant rendered from its class.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use k8s_openapi::ByteString;
use prost::Message;
use roadstead_api::v1;
use roadstead_class::{Class, Rendered, Site, render};
use roadstead_core::model::backup::BackupIntent;
use roadstead_core::model::intent::{ClusterIntent, TenantIntent};
use roadstead_core::model::sleep::Decided;
use roadstead_core::model::{ClassVersion, EntrySupport, Millis, Name, Revision, TenantId};
use roadstead_core::reconcile::{Part, gate_job};
use roadstead_seal::ClusterKey;
use roadstead_wire::backup::wire_store;
use roadstead_wire::class::class_unchecked;
use roadstead_wire::clone::{DeletionMark, deletion_mark};
use roadstead_wire::{backup_agents, intent, values};
use tracing::{info, warn};

use super::given_credentials::GivenCredentials;
use super::{secret_key, served};
use crate::backup::Declared;
use crate::interpreter::DesiredTenant;

/// Name and version of a class.
type ClassKey = (Name, String);

/// The received intent, and its rendered tenants.
#[derive(Default)]
pub(super) struct ReceivedIntent {
    site: Site,
    /// The newest complete intent.
    cluster: ClusterIntent,
    /// All tenants of `cluster`.
    tenants: BTreeMap<TenantId, DesiredTenant>,
    /// Each received class version, or why the class cannot be rendered.
    classes: BTreeMap<ClassKey, Result<Arc<Class>, String>>,
    /// The encoded messages of these classes, for backups.
    encoded_classes: BTreeMap<ClassKey, Vec<u8>>,
    /// For the tenants that have or should have backups.
    backups: BTreeMap<TenantId, (BackupIntent, v1::TenantSpec)>,
    /// For the deleted tenants that have backups.
    deletion_marks: BTreeMap<TenantId, DeletionMark>,
    /// For the tenants that have recently changed their store.
    left_repositories: BTreeMap<TenantId, DeletionMark>,
    /// Opens the secrets that callers give to tenants; `None` until the key is loaded.
    key: Option<ClusterKey>,
    /// What the agent reports about these secrets; `None` until the key is loaded.
    secrets_report: Option<v1::SecretsReport>,
    /// The given credentials of backup stores: as they were received, and opened.
    stores: v1::StoresIntent,
    pub(super) credentials: GivenCredentials,
    /// What the cluster does for the hostnames of `tenants`; `None` until the first intent is complete.
    support: Option<EntrySupport>,
    /// The contents of all messages since the last complete intent.
    partial: Partial,
    /// True until the stream has sent its first complete intent. That intent lists all tenants, so any other tenant is dropped from the
    /// intent.
    is_first: bool,
    /// Whether the intent is a [kept copy](super::kept_intent), which names only some tenants.
    is_kept: bool,
    /// The `sleepShare` of the cluster's pool; `None` until a placement service has sent it.
    pub(super) sleep_share: Option<u32>,
    /// The sleepers that the first intent after a restore of the placement service has dropped.
    pub(super) forgotten: Vec<DesiredTenant>,
}

/// The contents of messages that do not form a complete intent yet.
#[derive(Default)]
struct Partial {
    tenants: BTreeMap<TenantId, TenantIntent>,
    backups: BTreeMap<TenantId, v1::BackupIntent>,
    deletion_marks: BTreeMap<TenantId, DeletionMark>,
    left_repositories: BTreeMap<TenantId, DeletionMark>,
    gone: BTreeSet<TenantId>,
    /// The classes that are new or differ.
    classes: BTreeSet<ClassKey>,
}

/// The effect of a complete intent.
#[derive(Debug, Default)]
pub(super) struct Received {
    /// The tenants in its messages.
    pub(super) named: Vec<TenantId>,
    /// The tenants whose desired state has changed.
    pub(super) changed: BTreeSet<TenantId>,
}

impl ReceivedIntent {
    pub(super) fn new(site: Site) -> Self {
        Self { site, ..Self::default() }
    }

    pub(super) fn cluster_name(&self) -> &str {
        &self.site.cluster
    }

    /// The newest complete intent.
    pub(super) fn cluster(&self) -> &ClusterIntent {
        &self.cluster
    }

    /// The generation of the newest complete intent.
    pub(super) fn generation(&self) -> Revision {
        self.cluster.generation
    }

    /// All tenants of the newest complete intent.
    pub(super) fn tenants(&self) -> &BTreeMap<TenantId, DesiredTenant> {
        &self.tenants
    }

    /// Digest of the class that a tenant was rendered from; empty if the tenant could not be rendered.
    pub(super) fn class_digest(&self, id: TenantId) -> &str {
        self.rendered(id).map_or("", |rendered| &rendered.class_digest)
    }

    /// How long a tenant may take to become ready, if its class sets a limit.
    pub(super) fn ready_within(&self, id: TenantId) -> Option<Millis> {
        self.rendered(id)?.ready_within
    }

    fn rendered(&self, id: TenantId) -> Option<&Rendered> {
        self.tenants.get(&id)?.rendered.as_deref().ok()
    }

    pub(super) fn key(&self) -> Option<&ClusterKey> {
        self.key.as_ref()
    }

    /// A tenant that has or should have backups, with its priority.
    pub(super) fn backup_of(&self, id: TenantId) -> Option<(&DesiredTenant, &BackupIntent, i32)> {
        let (backup, spec) = self.backups.get(&id)?;
        Some((self.tenants.get(&id)?, backup, spec.priority))
    }

    pub(super) fn deletion_marks(&self) -> &BTreeMap<TenantId, DeletionMark> {
        &self.deletion_marks
    }

    pub(super) fn left_repositories(&self) -> &BTreeMap<TenantId, DeletionMark> {
        &self.left_repositories
    }

    /// What a backup keeps of the intent.
    pub(super) fn declared(&self, intent: &TenantIntent) -> Declared {
        let (backup, spec) = self.backups.get(&intent.id).map(|(backup, spec)| (backup, spec.clone())).unzip();
        let given = intent.secrets.given.iter().filter_map(|secret| {
            let values =
                secret_key::open(self.key()?, intent, secret)?.expose().clone().into_iter().map(|(key, value)| (key, ByteString(value)));
            Some((secret.name.to_string(), (secret.version, values.collect())))
        });
        let spare = intent.spare.as_ref().map(|spare| v1::Spare { first_name: spare.first_name.to_string(), taken: true });
        let status = spare.map(|spare| v1::TenantStatus { spare: Some(spare), ..Default::default() });
        Declared {
            tenant: ByteString(
                v1::Tenant { name: intent.name.to_string(), uid: intent.id.to_string(), spec, status, ..Default::default() }
                    .encode_to_vec(),
            ),
            class: ByteString(self.encoded_classes.get(&(intent.class.clone(), intent.version.clone())).cloned().unwrap_or_default()),
            epoch: intent.epoch,
            given: given.collect(),
            data_uid: intent.restore.data_uid.map(|uid| uid.to_string()),
            inherited: backup.iter().flat_map(|backup| backup.record.inherited()).map(str::to_owned).collect(),
            store: ByteString(backup.map(|backup| wire_store(&backup.store).encode_to_vec()).unwrap_or_default()),
        }
    }

    pub(super) fn entry_support(&self) -> Option<&EntrySupport> {
        self.support.as_ref()
    }

    /// See [`secret_key::report`].
    pub(super) fn secrets_report(&self) -> Option<&v1::SecretsReport> {
        self.secrets_report.as_ref()
    }

    /// Opens the given secrets of all tenants with the key. Returns the tenants whose desired state has changed.
    pub(super) fn set_key(&mut self, key: ClusterKey) -> BTreeSet<TenantId> {
        self.key = Some(key);
        self.follow_stores();
        let with_secrets = self.tenants.values().map(|tenant| &tenant.intent).filter(|intent| !intent.secrets.given.is_empty());
        let opened: BTreeMap<TenantId, DesiredTenant> = with_secrets.map(|intent| (intent.id, self.render(intent.clone()))).collect();
        let changed: BTreeSet<TenantId> = opened.keys().copied().collect();
        self.tenants.extend(opened);
        changed.iter().for_each(|id| self.copy_to_cluster(*id));
        changed
    }

    fn follow_stores(&mut self) {
        let report = |key| secret_key::report(key, &self.tenants, self.credentials.follow(key, &self.stores.credentials));
        self.secrets_report = self.key.as_ref().map(report);
    }

    /// Keeps the copies of stores' credentials, which do not depend on tenants.
    fn follow_secrets(&mut self) {
        let report = |(key, earlier): (_, v1::SecretsReport)| secret_key::report(key, &self.tenants, earlier.credentials);
        self.secrets_report = self.key.as_ref().zip(self.secrets_report.take()).map(report);
    }

    /// Handles the start of a new stream, which sends all tenants again. The current intent stays valid until the stream has sent a
    /// complete intent.
    pub(super) fn restart(&mut self) {
        // These classes are stored already, and their tenants have yet to be rendered again.
        let classes = std::mem::take(&mut self.partial.classes);
        (self.partial, self.is_first) = (Partial { classes, ..Partial::default() }, true);
    }

    /// Adds a message. Returns `None` unless the message completes an intent.
    pub(super) fn receive(&mut self, message: &v1::WatchIntentResponse) -> Option<Received> {
        for class in &message.classes {
            self.receive_class(class);
        }
        for tenant in &message.tenants {
            match intent::intent(tenant) {
                Ok(intent) => {
                    self.partial.backups.extend(tenant.backup.clone().map(|backup| (intent.id, backup)));
                    let mark = |wire: &Option<v1::DeletionMark>| Some((intent.id, deletion_mark(wire.as_ref()?)?));
                    self.partial.deletion_marks.extend(mark(&tenant.deletion_mark));
                    self.partial.left_repositories.extend(mark(&tenant.left_repository));
                    self.partial.tenants.insert(intent.id, intent);
                }
                Err(unknown) => {
                    warn!(tenant = tenant.name, uid = tenant.uid, %unknown, "the tenant's intent cannot be read; the tenant stays as it is");
                }
            }
        }
        self.partial.gone.extend(message.gone.iter().filter_map(|uid| values::tenant_id(uid)));
        let generation = message.generation.as_ref().and_then(values::revision)?;
        self.sleep_share = Some(message.sleep_share).filter(|share| *share > 0);
        if let Some(stores) = message.stores.as_ref().filter(|stores| **stores != self.stores) {
            self.stores = stores.clone();
            self.follow_stores();
        }
        Some(Received { named: self.partial.tenants.keys().copied().collect(), changed: self.complete(generation) })
    }

    /// Acts on a kept copy until a stream has sent a complete intent.
    pub(super) fn receive_kept(&mut self, message: &v1::WatchIntentResponse) -> BTreeSet<TenantId> {
        let of_stream = (std::mem::take(&mut self.partial), self.is_first);
        let changed = self.receive(message).unwrap_or_default().changed;
        ((self.partial, self.is_first), self.is_kept) = (of_stream, true);
        changed
    }

    pub(super) fn is_kept(&self) -> bool {
        self.is_kept
    }

    /// The tenants that may sleep and do not move, with their classes. Each of them that a new agent finds stopped stays asleep.
    pub(super) fn of_sleepers(&self) -> v1::WatchIntentResponse {
        let stays = |it: &&DesiredTenant| it.sleep().is_some() && it.intent.is_serving() && gate_job(&it.intent).is_none();
        let sleepers = || self.tenants.values().filter(stays).map(|tenant| &tenant.intent);
        let wire = |tenant: &TenantIntent| {
            let mut tenant = tenant.clone();
            tenant.decide(Decided::Awake);
            (tenant.sleep.is_asleep, tenant.sleep.order) = (true, None);
            intent::wire_intent(&tenant)
        };
        let classes: BTreeSet<ClassKey> = sleepers().map(|tenant| (tenant.class.clone(), tenant.version.clone())).collect();
        v1::WatchIntentResponse {
            generation: Some(values::wire_revision(self.generation())),
            classes: classes.iter().filter_map(|key| v1::Class::decode(&self.encoded_classes.get(key)?[..]).ok()).collect(),
            tenants: sleepers().map(wire).collect(),
            ..Default::default()
        }
    }

    /// Applies a decision about a tenant's sleep. It holds for later intents too, as long as the tenant should run.
    pub(super) fn decide(&mut self, id: TenantId, decided: Decided) {
        self.tenants.get_mut(&id).into_iter().for_each(|tenant| tenant.intent.decide(decided));
        if let Ok(index) = self.cluster.tenants.binary_search_by_key(&id, |tenant| tenant.id) {
            self.cluster.tenants[index].decide(decided);
        }
    }

    /// Creates the new complete intent from the received messages. Returns the tenants whose desired state has changed.
    fn complete(&mut self, generation: Revision) -> BTreeSet<TenantId> {
        let Partial { mut tenants, backups, deletion_marks, left_repositories, mut gone, classes } = std::mem::take(&mut self.partial);
        if std::mem::take(&mut self.is_first) {
            gone.extend(self.tenants.keys().filter(|id| !tenants.contains_key(id)));
        }
        gone.iter().chain(tenants.keys()).for_each(|id| drop(self.backups.remove(id)));
        self.backups.extend(backups.into_iter().filter_map(|(id, wire)| Some((id, (backup_agents::intent(&wire)?, wire.spec?)))));
        for (known, received) in [(&mut self.deletion_marks, deletion_marks), (&mut self.left_repositories, left_repositories)] {
            known.retain(|id, _| !gone.contains(id) && !tenants.contains_key(id));
            known.extend(received);
        }
        self.is_kept = false;
        if generation.incarnation > self.generation().incarnation {
            self.forgotten.extend(gone.iter().filter_map(|id| self.tenants.get(id)).filter(|tenant| tenant.intent.sleeps()).cloned());
        }
        let mut changed = gone;
        changed.retain(|id| self.tenants.remove(id).is_some());
        // Each stream sends all tenants again, and each backup its tenant. No sleeper wakes while the agent renders them.
        tenants.retain(|_, intent| !self.has_rendered(intent));
        // A tenant has changed only if its rendered objects differ.
        let has_new_class =
            |intent: &TenantIntent| classes.iter().any(|(name, version)| (name, version) == (&intent.class, &intent.version));
        let known = self.tenants.values().map(|tenant| &tenant.intent);
        let of_classes = Vec::from_iter(known.filter(|intent| has_new_class(intent) && !tenants.contains_key(&intent.id)).cloned());
        for intent in tenants.into_values().chain(of_classes) {
            let tenant = self.render(intent);
            let id = tenant.intent.id;
            if !self.tenants.get(&id).is_some_and(|known| known.intent == tenant.intent && known.rendered == tenant.rendered) {
                changed.insert(id);
                self.tenants.insert(id, tenant);
            }
        }
        if !changed.is_empty() {
            self.follow_secrets();
        }
        if !changed.is_empty() || self.support.is_none() {
            self.support = Some(served::support(&self.site, self.tenants.values()));
        }
        self.cluster.generation = generation;
        changed.iter().for_each(|id| self.copy_to_cluster(*id));
        changed
    }

    /// Gives the sorted list in `cluster` the present intent of a tenant.
    fn copy_to_cluster(&mut self, id: TenantId) {
        let all = &mut self.cluster.tenants;
        match (all.binary_search_by_key(&id, |intent| intent.id), self.tenants.get(&id)) {
            (Ok(index), Some(tenant)) => all[index] = tenant.intent.clone(),
            (Err(index), Some(tenant)) => all.insert(index, tenant.intent.clone()),
            (Ok(index), None) => drop(all.remove(index)),
            (Err(_), None) => {}
        }
    }

    /// Whether the tenant was rendered from this intent. [`Self::render`] may change the intent of a moving tenant, so that one is unknown.
    fn has_rendered(&self, intent: &TenantIntent) -> bool {
        self.tenants.get(&intent.id).filter(|_| intent.copy.is_none()).is_some_and(|known| {
            let mut intent = intent.clone();
            intent.decide(known.intent.sleep.decided);
            intent == known.intent
        })
    }

    /// Renders the tenant in a question of `roadstead diff`. Does not change the intent.
    ///
    /// # Errors
    /// This version of the agent does not know a value in the question, or the class cannot be parsed.
    pub(super) fn render_question(&self, question: &v1::DiffQuestion) -> Result<DesiredTenant, String> {
        let (Some(class), Some(tenant)) = (&question.class, &question.tenant) else {
            return Err("the question names no class or no tenant".to_owned());
        };
        let intent = intent::intent(tenant).map_err(|unknown| unknown.to_string())?;
        let version = class_unchecked(class).map_err(|unknown| unknown.to_string())?;
        let class = parse(&version)?;
        let rendered = self.render_with(&class, &intent);
        Ok(DesiredTenant { intent, rendered })
    }

    /// Renders the tenants of a message that are no part of the intent.
    pub(super) fn render_others(&self, message: &v1::WatchIntentResponse) -> Vec<DesiredTenant> {
        let mut others = Self::new(self.site.clone());
        message.classes.iter().for_each(|class| others.receive_class(class));
        let intents = message.tenants.iter().filter_map(|tenant| intent::intent(tenant).ok());
        intents.filter(|intent| !self.tenants.contains_key(&intent.id)).map(|intent| others.render(intent)).collect()
    }

    fn receive_class(&mut self, class: &v1::Class) {
        let version = match class_unchecked(class) {
            Ok(version) => version,
            Err(unknown) => {
                return warn!(class = class.name, version = class.version, %unknown, "the class cannot be read; its tenants stay as they are");
            }
        };
        let (key, encoded) = ((version.name.clone(), version.version.clone()), class.encode_to_vec());
        if self.encoded_classes.get(&key) == Some(&encoded) {
            return;
        }
        let parsed = parse(&version).map(Arc::new);
        info!(class = %key.0, version = key.1, valid = parsed.is_ok(), "class received");
        self.partial.classes.insert(key.clone());
        self.encoded_classes.insert(key.clone(), encoded);
        self.classes.insert(key, parsed);
    }

    /// Renders a tenant, and adds the secrets that callers have given to it.
    fn render_with(&self, class: &Class, intent: &TenantIntent) -> Result<Arc<Rendered>, String> {
        let mut rendered = render(class, intent, &self.site).map_err(|error| error.to_string())?;
        rendered.give(|name| secret_key::content(self.key.as_ref(), intent, name));
        Ok(Arc::new(rendered))
    }

    fn render(&self, mut intent: TenantIntent) -> DesiredTenant {
        intent.decide(Decided::Awake);
        let key = (intent.class.clone(), intent.version.clone());
        let rendered = match self.classes.get(&key) {
            None => Err(format!("the agent has not received class {}@{} yet", key.0, key.1)),
            Some(Err(why)) => Err(why.clone()),
            Some(Ok(class)) => self.render_with(class, &intent),
        };
        // A tenant without routes has no requests to forward. The agent checks this, because the placement service does not know the rendered routes.
        let has_routes = rendered.as_ref().is_ok_and(|rendered| rendered.parts.get(&Part::Routes).is_some_and(|routes| !routes.is_empty()));
        if let Some(copy) = intent.copy.as_mut().filter(|_| !has_routes) {
            copy.forward_to = None;
        }
        if !rendered.as_ref().is_ok_and(|rendered| matches!(&rendered.gate, Some(Ok(plan)) if !plan.open_ports.is_empty())) {
            intent.links = Default::default();
        }
        let mut tenant = DesiredTenant { intent, rendered };
        if let Some(known) = self.tenants.get(&tenant.intent.id) {
            tenant.intent.decide(known.intent.sleep.decided);
        }
        tenant
    }
}

fn parse(version: &ClassVersion) -> Result<Class, String> {
    Class::parse(version).map_err(|findings| {
        let findings: Vec<String> = findings.iter().map(ToString::to_string).collect();
        format!("class {}@{} cannot be rendered: {}", version.name, version.version, findings.join("; "))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tenant(id: u64, version: &str) -> v1::TenantIntent {
        v1::TenantIntent {
            uid: TenantId(id).to_string(),
            epoch: Some(v1::Revision::default()),
            role: v1::tenant_intent::Role::Run.into(),
            name: format!("tenant-{id}"),
            owner: "acme".to_owned(),
            class: "shop".to_owned(),
            version: version.to_owned(),
            values_json: "{}".to_owned(),
            ..Default::default()
        }
    }

    fn complete(tenants: Vec<v1::TenantIntent>, index: u64) -> v1::WatchIntentResponse {
        v1::WatchIntentResponse { tenants, generation: Some(v1::Revision { incarnation: 0, index }), ..Default::default() }
    }

    fn changed(intent: &mut ReceivedIntent, message: &v1::WatchIntentResponse) -> Option<BTreeSet<TenantId>> {
        intent.receive(message).map(|received| received.changed)
    }

    fn ids<const N: usize>(ids: [u64; N]) -> Option<BTreeSet<TenantId>> {
        Some(ids.map(TenantId).into())
    }

    #[test]
    fn an_intent_takes_effect_only_when_it_is_complete() {
        let mut intent = ReceivedIntent::default();
        intent.restart();
        let part = v1::WatchIntentResponse { tenants: vec![tenant(1, "1")], ..Default::default() };
        assert!(intent.receive(&part).is_none());
        assert!(intent.tenants().is_empty());
        let Received { named, changed } = intent.receive(&complete(vec![tenant(2, "1")], 7)).unwrap();
        assert_eq!((Some(named.into_iter().collect()), Some(changed)), (ids([1, 2]), ids([1, 2])));
        assert_eq!((intent.generation().index, intent.cluster().tenants.len()), (7, 2));
    }

    #[test]
    fn only_the_first_intent_of_a_stream_drops_the_tenants_that_it_does_not_name() {
        let mut intent = ReceivedIntent::default();
        intent.restart();
        assert_eq!(changed(&mut intent, &complete(vec![tenant(1, "1"), tenant(2, "1")], 7)), ids([1, 2]));
        assert_eq!(changed(&mut intent, &complete(vec![tenant(2, "2")], 8)), ids([2]));
        intent.restart();
        assert_eq!(changed(&mut intent, &complete(vec![tenant(2, "2")], 8)), ids([1]), "tenant 2 has not changed");
        assert_eq!(intent.tenants().keys().copied().collect::<Vec<_>>(), [TenantId(2)]);
    }

    #[test]
    fn a_class_that_is_received_again_changes_only_tenants_whose_objects_differ() {
        let mut intent = ReceivedIntent::default();
        assert_eq!(changed(&mut intent, &complete(vec![tenant(1, "1"), tenant(2, "2")], 7)), ids([1, 2]));
        let class = v1::Class { name: "shop".to_owned(), version: "1".to_owned(), template_json: "{}".to_owned(), ..Default::default() };
        let with_class = v1::WatchIntentResponse { classes: vec![class], ..complete(Vec::new(), 7) };
        assert_eq!(changed(&mut intent, &with_class), ids([1]));
        assert_eq!(changed(&mut intent, &with_class), ids([]), "the class has not changed");
    }

    #[test]
    fn a_class_from_a_broken_stream_reaches_the_tenants_that_the_next_stream_repeats() {
        let mut intent = ReceivedIntent::default();
        assert_eq!(changed(&mut intent, &complete(vec![tenant(1, "1")], 7)), ids([1]));
        let class = v1::Class { name: "shop".to_owned(), version: "1".to_owned(), template_json: "{}".to_owned(), ..Default::default() };
        assert_eq!(changed(&mut intent, &v1::WatchIntentResponse { classes: vec![class.clone()], ..Default::default() }), None);
        intent.restart();
        assert_eq!(changed(&mut intent, &v1::WatchIntentResponse { classes: vec![class], ..complete(vec![tenant(1, "1")], 7) }), ids([1]));
    }
}

//! Reads and writes a tenant's record (see [`crate::kube::record`]), and removes deleted objects from it.

use std::collections::BTreeMap;

use kube::api::{DynamicObject, Patch};
use roadstead_class::{ObjectId, Rendered, TENANT_LABEL, scales};
use roadstead_core::reconcile::Part;
use serde_json::json;
use tracing::debug;

use super::work::TenantWork;
use crate::interpreter::Failed;
use crate::kube::drift::Drift;
use crate::kube::errors;
use crate::kube::object::managed_fields::MANAGER;
use crate::kube::object::{Extra, LiveObject};
use crate::kube::observe::ownership::{has_volumes, is_tenant_volume, may_delete};
use crate::kube::observe::{hooks, operators, stop_blockers};
use crate::kube::record::{self, Record, VanishedPod, core_object, renders_secret};
use crate::kube::requests::{call, patch_as};
use crate::kube::store::Served;

impl TenantWork<'_> {
    /// Returns the record from the store. Reads the API server instead if the store has no record and the namespace has contents that this
    /// process did not create.
    pub(crate) async fn read_record(&self) -> Result<Record, Failed> {
        let id = core_object("ConfigMap", record::NAME);
        let (found, is_certain) = self.read(|cluster| {
            let Some(ns) = cluster.namespaces.get(&self.namespace) else { return (Record::default(), true) };
            if let Some(record) = &ns.record {
                return (record.clone(), true);
            }
            // A new record is `whole` if the tenant has no volumes yet, or if this process has created the namespace.
            let whole = ns.is_new || !has_volumes(cluster, ns, self.desired);
            let mut planned = Record { whole, ..ns.recorded().cloned().unwrap_or_default() };
            if let Some(Record { skipped_jobs, class, earlier, ceded, upgraded, personalised, foreign_secrets, .. }) =
                ns.deleted_record.as_deref().cloned()
            {
                planned = Record { skipped_jobs, class, earlier, ceded, upgraded, personalised, foreign_secrets, ..planned };
            }
            (planned, ns.is_new || ns.objects.values().all(BTreeMap::is_empty))
        });
        if is_certain {
            return Ok(found);
        }
        // The ConfigMap may exist without the label that the watch selects.
        match self.get(&id).await? {
            None => Ok(found),
            Some(object) => Record::of(&object.data).ok_or_else(|| {
                Failed::Refused(format!(
                    "{id} is not readable, so it is unknown what was created for the tenant; repair it, or delete it if all secrets of the tenant still exist"
                ))
            }),
        }
    }

    /// Records all rendered objects before they are created. With `identities`, also records the UIDs of existing volumes and the hashes of
    /// existing secrets.
    pub(super) async fn update_record(&self, identities: bool) -> Result<(), Failed> {
        let rendered = self.rendered()?;
        let known = self.read_record().await?;
        let uid = self.namespace_uid();
        let mut record = known.with(self.desired.intent.id, &uid.unwrap_or_default(), rendered);
        record.vanished = self.vanished();
        record.operated.extend(self.read_namespace(|cluster, ns| Some(operators::with_claims(cluster, ns, rendered))).unwrap_or_default());
        self.note_version(&mut record)?;
        record.completed_hooks = self.read_namespace(|cluster, ns| Some(hooks::completed(cluster, ns, rendered))).unwrap_or_default();
        let (is_written, is_new) = self.read_namespace(|_, ns| Some((ns.record.is_some(), ns.is_new))).unwrap_or_default();
        if identities {
            for (name, volume) in record.volumes.iter_mut().filter(|(_, volume)| volume.uid.is_none()) {
                let claim = self.live(&core_object("PersistentVolumeClaim", &volume.claim));
                volume.uid = claim.filter(|claim| is_tenant_volume(self.desired, name, claim)).map(|claim| claim.uid.to_string());
            }
            for (name, secret) in record.secrets.iter_mut().filter(|(_, secret)| secret.hash.is_none()) {
                let is_given = rendered.secrets.iter().any(|plan| plan.manifest.id.name == *name && plan.given().is_some());
                secret.hash = self.live(&core_object("Secret", name)).and_then(|live| match live.extra {
                    // A hash could confirm a guess of a weak value to a caller that may only read ConfigMaps.
                    Extra::Secret(_) if is_given && !secret.generated => Some(String::new()),
                    Extra::Secret(slim) => Some(slim.digest_without_texts()),
                    Extra::Nothing | Extra::Claim { .. } => None,
                });
            }
            // Do not write the record if a generated secret is missing. Such a secret was deleted after the last comparison, and the next
            // comparison reports it as lost. A record with a volume's UID counts as complete, so a secret without a hash would count as
            // never created. The agent would then generate the secret again, although the volume needs the old secret.
            let is_missing = |name: &str, secret: &record::RecordedSecret| {
                secret.generated && secret.hash.is_none() && record::renders_secret(rendered, name)
            };
            if let Some((name, _)) = record.secrets.iter().find(|(name, secret)| is_missing(name, secret)) {
                return Err(errors::retry(format!("the secret `{name}` no longer exists")));
            }
        }
        // While the namespace is new, its annotation contains the same record. The ConfigMap is only written when UIDs and hashes must be
        // recorded.
        if record == known && (is_written || is_new && !identities) {
            return Ok(());
        }
        self.forget_deleted(&mut record, rendered).await;
        self.write_record(&record).await
    }

    pub(super) async fn write_record(&self, record: &Record) -> Result<(), Failed> {
        self.writer.apply(&core_object("ConfigMap", record::NAME), &self.namespace, &record.body(&self.namespace), MANAGER).await?;
        let config_maps = self.read(|cluster| cluster.kind_of("v1", "ConfigMap"));
        // The store skips the answer if it already contains this version of the ConfigMap. But a list of namespaces may have cleared the
        // record in the meantime, so the record is set here.
        self.writer.store.change_namespace(&self.namespace, |ns| {
            let seen = config_maps.and_then(|kind| ns.objects.get(&kind));
            if seen.is_some_and(|objects| objects.contains_key(record::NAME)) && ns.object.is_some() && ns.record.is_none() {
                (ns.record, ns.is_new) = (Some(record.clone()), false);
            }
        });
        Ok(())
    }

    /// Records a version that the tenant got while it was stopped, which no other action may have done.
    pub(super) async fn record_version(&self) -> Result<(), Failed> {
        let known = self.read_record().await?;
        let mut record = known.clone();
        self.note_version(&mut record)?;
        if record == known { Ok(()) } else { self.write_record(&record).await }
    }

    /// Records the ceded fields of the present version, when all its workloads are applied.
    pub(super) async fn record_ceded(&self) -> Result<(), Failed> {
        let (known, ceded) = (self.read_record().await?, Some(record::ceded_fields(self.rendered()?)));
        if known.ceded.is_none() || known.ceded == ceded { Ok(()) } else { self.write_record(&Record { ceded, ..known }).await }
    }

    /// The fields of an object that an earlier version has ceded, and the present one does not.
    pub(super) fn unceded(&self, rendered: &Rendered, id: &ObjectId) -> Vec<String> {
        let before = self.read_namespace(|_, ns| ns.recorded()?.ceded.clone());
        let (ceded, start) = (record::ceded_fields(rendered), format!("{id}:"));
        before.into_iter().flatten().filter(|field| field.starts_with(&start) && !ceded.contains(field)).collect()
    }

    /// Records the ceded fields of one object that was just applied. Later objects of the version may never be applied.
    pub(super) async fn record_ceded_of(&self, rendered: &Rendered, id: &ObjectId) -> Result<(), Failed> {
        let before = self.read_namespace(|_, ns| ns.recorded()?.ceded.clone());
        let (own, dropped) = (|| rendered.ceded_of(id).map(ToString::to_string), self.unceded(rendered, id));
        if before.is_none_or(|before| dropped.is_empty() && own().all(|field| before.contains(&field))) {
            return Ok(());
        }
        let mut record = self.read_record().await?;
        record.ceded = record.ceded.map(|ceded| ceded.into_iter().filter(|field| !dropped.contains(field)).chain(own()).collect());
        self.write_record(&record).await
    }

    /// Whether the tenant has had workloads and has completed its first hooks, here or in an earlier cluster.
    pub(super) fn has_run(&self, record: &Record) -> bool {
        let mut hooks = record.objects.iter().filter(|object| object.kind == "Job" && record.install_hooks.contains(&object.name));
        let are_complete =
            hooks.all(|job| record.completed_hooks.contains(&job.name) || self.live(&job.id()).is_some_and(|live| live.is_complete()));
        record.ran_elsewhere
            || are_complete && record.objects.iter().any(|object| scales(&object.kind) && self.live(&object.id()).is_some())
    }

    /// Keeps a return to an earlier class version, as in an undo, from running its completed Jobs again over the tenant's data.
    fn note_version(&self, record: &mut Record) -> Result<(), Failed> {
        let (rendered, class) = (self.rendered()?, self.desired.intent.class_version());
        if !record.lacks_version(&class, rendered) {
            return Ok(());
        }
        record.upgraded |= self.has_run(record);
        let first = rendered.hooks.iter().filter(|(id, hook)| id.kind == "Job" && hook.install.is_some() && !record.is_upgraded());
        record.install_hooks = first.map(|(id, _)| id.name.clone()).collect();
        let jobs = record.objects.iter().filter(|object| object.kind == "Job");
        let completed =
            jobs.filter(|job| self.live(&job.id()).is_some_and(|live| live.is_complete())).map(|job| job.name.clone()).collect();
        let done = record.change_version(class, completed);
        let pruned = record::skippable_jobs(rendered).into_iter().filter(|job| done.contains(&job.id.name) && self.live(&job.id).is_none());
        record.skipped_jobs.extend(pruned.map(record::job_key));
        Ok(())
    }

    /// Records that a part matches the rendering with this hash. `None` removes the entry. Does nothing with [`Drift::Repair`].
    pub(super) async fn record_match(&self, part: Part, hash: Option<String>) -> Result<(), Failed> {
        if self.writer.drift == Drift::Repair {
            return Ok(());
        }
        let mut record = self.read_record().await?;
        let before = match hash.clone() {
            Some(hash) => record.in_step.insert(part.into(), hash),
            None => record.in_step.remove(&part.into()),
        };
        if before == hash { Ok(()) } else { self.write_record(&record).await }
    }

    /// Vanished pods that may still run, by UID (see [`VanishedPod`]).
    fn vanished(&self) -> BTreeMap<String, VanishedPod> {
        self.read(|cluster| cluster.namespaces.get(&self.namespace).map(|ns| stop_blockers::vanished(cluster, ns))).unwrap_or_default()
    }

    pub(super) fn is_vanished_recorded(&self) -> bool {
        self.read(|cluster| cluster.namespaces.get(&self.namespace).is_none_or(|ns| stop_blockers::is_vanished_recorded(cluster, ns)))
    }

    /// Records the vanished pods. Otherwise a restarted agent could count the tenant as stopped.
    pub(super) async fn record_vanished(&self) -> Result<(), Failed> {
        if self.is_vanished_recorded() {
            return Ok(());
        }
        let uid = self.namespace_uid();
        let known = self.read_record().await?;
        let (tenant, namespace_uid) = (self.desired.intent.id.to_string(), uid.unwrap_or_default());
        self.write_record(&Record { tenant, namespace_uid, vanished: self.vanished(), ..known }).await
    }

    /// Removes an object from a record if the object is no longer rendered and no longer exists. An object that is missing in the store but
    /// may still exist stays in the record, because only recorded objects are pruned.
    async fn forget_deleted(&self, record: &mut Record, rendered: &Rendered) {
        let objects = record.objects.iter().filter(|object| !object.is_rendered(rendered)).map(|object| object.id());
        let secrets = record.secrets.iter().filter(|(name, secret)| !secret.generated && !renders_secret(rendered, name));
        let old: Vec<ObjectId> = objects.chain(secrets.map(|(name, _)| core_object("Secret", name))).collect();
        for id in old {
            if self.live(&id).is_none() && self.is_gone(&id).await {
                record.objects.retain(|object| object.id() != id);
                record.forget_job(&id);
                record.secrets.retain(|name, _| id != core_object("Secret", name));
            }
        }
    }

    /// Checks that an object missing from the store was really deleted. An object also leaves the store when its tenant label is removed.
    /// Returns false if the object's kind cannot be listed.
    async fn is_gone(&self, id: &ObjectId) -> bool {
        let served = self.read(|cluster| cluster.kind_of(&id.api_version, &id.kind).map(|kind| cluster.kinds[kind].served.clone()));
        if served != Some(Served::Listed) {
            return false;
        }
        match self.get(id).await {
            Ok(None) => true,
            Ok(Some(existing)) => {
                if let Err(error) = self.restore_label(id, existing).await {
                    debug!(%id, %error, "cannot restore the tenant's label of an object");
                }
                false
            }
            Err(error) => {
                debug!(%id, %error, "cannot tell whether an object exists");
                false
            }
        }
    }

    /// Restores the tenant label on an object, so that the watch reports the object, and the agent can prune it.
    async fn restore_label(&self, id: &ObjectId, existing: DynamicObject) -> Result<(), Failed> {
        let (kind, api) = self.writer.api(id, &self.namespace)?;
        let (known, version) = (self.read(|cluster| cluster.kinds[kind].kind.clone()), existing.metadata.resource_version.clone());
        let live = LiveObject::of(&known, existing, &self.writer.store.names);
        if self.writer.drift == Drift::Report || !may_delete(id, &live) {
            return Ok(());
        }
        let labels = json!({ TENANT_LABEL: self.desired.intent.id.to_string() });
        let patch = json!({ "metadata": { "resourceVersion": version, "labels": labels } });
        call(&id.to_string(), api.patch(&id.name, &patch_as(MANAGER), &Patch::Merge(patch))).await.map(drop)
    }
}

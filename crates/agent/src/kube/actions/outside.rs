//! Finds the custom resources whose deletion might delete something outside of the cluster that a tenant still uses.

use std::collections::BTreeSet;
use std::time::Duration;

use kube::api::{ApiResource, DeleteParams, ObjectMeta};
use roadstead_class::{HARMLESS_DELETION, Manifest, ObjectId, is_declared_harmless as declares_harmless, may_reach_outside};
use roadstead_core::model::Role;
use roadstead_core::model::migration::{Side, Stage};
use roadstead_core::reconcile::Part;
use serde_json::json;
use tokio::time::{Instant, timeout_at};
use tracing::warn;

use super::custom_resources::{Listing, owners_above};
use super::work::TenantWork;
use super::writer::Writer;
use crate::interpreter::Failed;
use crate::kube::copies::MOVE_MANAGER;
use crate::kube::object::LiveObject;
use crate::kube::object::finalizers::{has_unknown_finalizer, is_declared_harmless};
use crate::kube::object::labels::OUTSIDE_ANNOTATION;
use crate::kube::observe::ownership::{may_delete_outside, owns_outside};
use crate::kube::record::{api_group, core_object};

/// How long the check before a move waits for kinds that the class does not have. A caller may wait for its dry run.
const CHECK_WITHIN: Duration = Duration::from_secs(3);

impl TenantWork<'_> {
    /// Whether the class says that a resource's operator keeps its data in claims, and so in this cluster.
    pub(super) fn has_operator_claims(&self, id: &ObjectId) -> bool {
        self.rendered().is_ok_and(|rendered| rendered.operated.contains(id))
    }

    /// The obstacles of a move. Another controller's broken kind holds no move up, because the deletion checks again.
    pub(crate) async fn outside_obstacles(&self) -> Result<Vec<String>, Failed> {
        let (annotation, harmless) = HARMLESS_DELETION;
        let obstacle = |id: &ObjectId| {
            if self.lacks_settings(id) {
                return format!(
                    "{id} has a finalizer, and gets its version's annotations only when the tenant runs: wake the tenant first"
                );
            }
            format!(
                "{id} has a finalizer, so the end of the move might delete what it stands for: make its controller keep that, and annotate \
                 it with {annotation}: {harmless}"
            )
        };
        Ok(self.with_unknown_finalizers(Some(Instant::now() + CHECK_WITHIN)).await?.iter().map(obstacle).collect())
    }

    /// A resource with an unknown finalizer, if the stop may be that of an orphan, which an operator deletes. No error holds a stop up.
    pub(super) async fn outside_of_orphan(&self) -> Option<ObjectId> {
        let (intent, limit) = (&self.desired.intent, Instant::now() + CHECK_WITHIN);
        if intent.role != Role::Stopped || intent.copy.is_some() || intent.sleeps() {
            return None;
        }
        timeout_at(limit + CHECK_WITHIN, self.with_unknown_finalizers(Some(limit))).await.ok()?.ok()?.into_iter().next()
    }

    /// Fails if the deletion of the namespace might reach something outside that a living tenant uses.
    pub(super) async fn check_outside(&self) -> Result<(), Failed> {
        // Only the controller knows which field names a database, so a spare's resource may name that of a customer.
        if !self.desired.intent.keeps_outside() && !self.desired.intent.is_spare() {
            return self.check_settings_arrived().await;
        }
        self.with_unknown_finalizers(None).await?.first().map_or(Ok(()), |id| Err(refusal(id, self.desired.intent.lives_on())))
    }

    /// Whether the tenant's version declares a resource harmless, but has not reached the resource, because the tenant is stopped.
    fn lacks_settings(&self, id: &ObjectId) -> bool {
        self.workloads().any(|it| it.id == *id && declares_harmless(&it.body))
            && self.live(id).is_some_and(|live| live.has_unknown_finalizer)
    }

    fn workloads(&self) -> impl Iterator<Item = &Manifest> {
        self.rendered().into_iter().flat_map(|rendered| rendered.part(Part::Workloads))
    }

    /// Fails if a purge might delete what the tenant's version tells a controller to keep: a resource has not got that version's settings,
    /// or a resource of an earlier version is left, which may stand for the same thing under another name.
    async fn check_settings_arrived(&self) -> Result<(), Failed> {
        if !self.workloads().any(|it| declares_harmless(&it.body)) {
            return Ok(());
        }
        let (mut existing, (annotation, harmless)) = (self.existing(Part::Workloads), HARMLESS_DELETION);
        let why = if let Some((id, _)) = existing.iter().find(|(id, _)| self.lacks_settings(id)) {
            format!("{id} is kept, because the tenant has not started with its version, which may keep what the resource stands for")
        } else {
            existing.retain(|(id, _)| self.workloads().all(|it| it.id != *id));
            self.find_owners_of_outside(&existing).await?;
            let Some((id, _)) = existing.iter().find(|(id, live)| self.may_delete_outside(id, live)) else { return Ok(()) };
            format!("{id} is kept, because it is from an earlier version, and may stand for what the tenant's version keeps")
        };
        Err(Failed::Refused(format!(
            "{why}: give it that version's settings, and annotate it with {annotation}={harmless}; or delete the resource"
        )))
    }

    /// Like [`Self::check_outside`], for the deletion of one resource with the objects that it owns.
    pub(super) async fn check_outside_of(&self, id: &ObjectId) -> Result<(), Failed> {
        if self.has_operator_claims(id) || !may_reach_outside(&id.api_version, &id.kind) {
            return Ok(());
        }
        self.check_outside().await
    }

    /// Deletes an object that must go, such as a route at a stop. If it owns a resource with an unknown finalizer, all that it owns stays.
    pub(super) async fn delete_object(&self, id: &ObjectId, live: &LiveObject) -> Result<(), Failed> {
        // Such a resource is an obstacle of a move, so the stop of a move does not wait for the lists. No error holds any stop up.
        if !self.desired.intent.is_at(Side::Source, Stage::Quiesce)
            && let Err(error) = Box::pin(self.find_owners_of_outside(&[(id.clone(), live.clone())])).await
        {
            warn!(tenant = %self.desired.intent.name, object = %id, %error, "an object is deleted although what it owns is unknown");
        }
        if !self.read_namespace(|_, ns| Some(owns_outside(ns, live))).unwrap_or_default() {
            return self.writer.delete(id, &self.namespace, live).await;
        }
        self.writer.delete_with(id, &self.namespace, live, DeleteParams::orphan()).await?;
        let what = format!("{id} was deleted, but the objects that it owned stay, because a finalizer might delete what the tenant uses");
        self.writer.notices.add_repair(&self.desired.intent, &what);
        Ok(())
    }

    pub(super) fn may_delete_outside(&self, id: &ObjectId, live: &LiveObject) -> bool {
        self.read_namespace(|_, ns| Some(may_delete_outside(ns, id, live))) == Some(true)
    }

    /// Notes which of these objects own a resource with an unknown finalizer, for [`Self::may_delete_outside`]. Kubernetes deletes such a
    /// resource with its owner, which may be of any kind.
    pub(super) async fn find_owners_of_outside(&self, owners: &[(ObjectId, LiveObject)]) -> Result<(), Failed> {
        let owners = Vec::from_iter(owners.iter().filter(|(_, live)| !live.is_declared_harmless));
        if owners.is_empty() {
            return Ok(());
        }
        let objects = if owners.iter().any(|(id, _)| may_reach_outside(&id.api_version, &id.kind)) {
            self.custom_resources(None).await?
        } else {
            // Most updates drop a built-in object. A kind that cannot be listed must not hold all of them up.
            let listing = Listing { writer: self.writer, namespace: &self.namespace, is_required: &|_| false };
            listing.custom_resources(Some(Instant::now() + CHECK_WITHIN)).await?
        };
        let at_risk = undeclared(&objects);
        let above = owners_above(self.writer, &self.namespace, &objects, &at_risk).await?;
        let found = owners.into_iter().map(|(_, live)| live.uid.clone()).filter(|uid| above.contains(&**uid));
        self.writer.store.change_namespace(&self.namespace, |ns| ns.owners_of_outside.extend(found));
        Ok(())
    }

    /// Removes an annotation that a person has added to a resource which was just applied. The class may have overwritten the settings
    /// for which the annotation vouches.
    pub(super) async fn revoke_harmless(&self, manifest: &Manifest) -> Result<(), Failed> {
        let (annotation, id) = (HARMLESS_DELETION.0, &manifest.id);
        if manifest.body["metadata"]["annotations"][annotation].is_null() && self.live(id).is_some_and(|live| live.is_declared_harmless) {
            self.writer.merge(id, &self.namespace, json!({"metadata": {"annotations": {annotation: null}}}), MOVE_MANAGER).await?;
        }
        Ok(())
    }

    async fn with_unknown_finalizers(&self, lenient_until: Option<Instant>) -> Result<Vec<ObjectId>, Failed> {
        let objects = self.custom_resources(lenient_until).await?;
        let operated = self.rendered().map(|rendered| rendered.operated.as_slice()).unwrap_or_default();
        Ok(undeclared(&objects).into_iter().filter(|id| !operated.iter().any(|own| is_same_kind(own, id) && own.name == id.name)).collect())
    }

    async fn custom_resources(&self, lenient_until: Option<Instant>) -> Result<Vec<(ObjectId, ObjectMeta)>, Failed> {
        let is_required = |kind: &ApiResource| self.is_kind_of_class(kind);
        Listing { writer: self.writer, namespace: &self.namespace, is_required: &is_required }.custom_resources(lenient_until).await
    }

    fn is_kind_of_class(&self, kind: &ApiResource) -> bool {
        let rendered = self.workloads().map(|it| it.id.clone());
        let recorded = self.read_namespace(|_, ns| Some(ns.recorded()?.objects.iter().map(|it| it.id()).collect::<Vec<_>>()));
        rendered.chain(recorded.unwrap_or_default()).any(|id| id.kind == kind.kind && api_group(&id.api_version) == kind.group)
    }
}

/// Guards a namespace that was stopped before it became an orphan. Resources and finalizers may have been added since that stop.
pub(crate) async fn guard_orphan(writer: &Writer, namespace: &str) -> Result<(), Failed> {
    let operated =
        writer.store.read().namespaces.get(namespace).filter(|ns| ns.is_locked()).and_then(|ns| Some(ns.recorded()?.operated.clone()));
    let Some(operated) = operated else { return Ok(()) };
    let objects = Listing { writer, namespace, is_required: &|_| false }.custom_resources(None).await?;
    let Some(found) = undeclared(&objects).iter().map(ObjectId::to_string).find(|id| !operated.contains(id)) else { return Ok(()) };
    let guard = json!({"metadata": {"annotations": {OUTSIDE_ANNOTATION: found}}});
    writer.merge(&core_object("Namespace", namespace), "", guard, MOVE_MANAGER).await
}

/// The cluster may prefer another version of a kind than the class has.
fn is_same_kind(one: &ObjectId, other: &ObjectId) -> bool {
    one.kind == other.kind && api_group(&one.api_version) == api_group(&other.api_version)
}

fn refusal(id: &ObjectId, lives_on: bool) -> Failed {
    let (annotation, harmless) = HARMLESS_DELETION;
    let (user, otherwise) = if lives_on {
        ("the tenant", "")
    } else {
        ("an original, clone, restored copy or taken spare", "; or delete the resource, if no other tenant uses that")
    };
    Failed::Refused(format!(
        "{id} is kept, because a finalizer might delete what {user} still uses: in this cluster, make its controller keep that, and \
         annotate it with {annotation}={harmless}{otherwise}"
    ))
}

/// The objects with an unknown finalizer. An object that is declared harmless also speaks for the objects that it owns.
fn undeclared(objects: &[(ObjectId, ObjectMeta)]) -> Vec<ObjectId> {
    let harmless = with_owned(objects, is_declared_harmless);
    let open = objects.iter().filter(|(_, it)| it.uid.as_ref().is_none_or(|uid| !harmless.contains(uid)));
    open.filter(|(id, it)| has_unknown_finalizer(&id.api_version, &id.kind, it)).map(|(id, _)| id.clone()).collect()
}

/// The UIDs of the chosen objects, and of all objects that they own, directly or not.
fn with_owned(objects: &[(ObjectId, ObjectMeta)], is_chosen: impl Fn(&ObjectMeta) -> bool) -> BTreeSet<String> {
    let mut found = BTreeSet::new();
    loop {
        let belongs = |it: &ObjectMeta| is_chosen(it) || it.owner_references.iter().flatten().any(|owner| found.contains(&owner.uid));
        let more: BTreeSet<String> = objects.iter().filter(|(_, it)| belongs(it)).filter_map(|(_, it)| it.uid.clone()).collect();
        if more.len() == found.len() {
            return more;
        }
        found = more;
    }
}

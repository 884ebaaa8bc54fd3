//! Writes and deletes the secrets that callers give to a tenant.

use roadstead_class::SecretPlan;

use super::work::TenantWork;
use crate::given_secrets::{self, Change, Existing};
use crate::interpreter::Failed;
use crate::kube::object::managed_fields::MANAGER;
use crate::kube::object::secrets;
use crate::kube::observe::given;
use crate::kube::observe::unread::note_of_absence;

impl TenantWork<'_> {
    /// Writes or deletes a given secret if necessary. Returns whether the secret was changed.
    pub(super) async fn put_given(&self, plan: &SecretPlan) -> Result<bool, Failed> {
        let (id, role) = (&plan.manifest.id, self.desired.intent.role);
        let change = self.read(|cluster| given::change(cluster, cluster.namespaces.get(&self.namespace)?, role, plan));
        match (change, self.live(id)) {
            (Some(Change::Write(values)), live) => {
                let (rendered, body) = (self.rendered()?, secrets::body(plan, secrets::data_of(values), None));
                self.note_readers(rendered, id).await?;
                self.writer
                    .apply_taking(id, &self.namespace, &body, MANAGER, |other| rendered.is_adopted || self.writer.may_take(other))
                    .await?;
                self.note(id, self.read_namespace(|_, ns| note_of_absence(ns, rendered, id, &body)).filter(|_| live.is_none())).await?;
                self.report_if_repair(id, live.map(|_| "its data or labels"));
            }
            (Some(Change::Delete), Some(live)) => self.delete_object(id, &live).await?,
            (Some(Change::Delete), None) | (None, _) => return Ok(false),
        }
        Ok(true)
    }

    /// Fails if the tenant should run but lacks a given secret, so that the following actions do not create its workloads.
    pub(super) fn check_given(&self) -> Result<(), Failed> {
        let plans = &self.rendered()?.secrets;
        let lack = self.read_namespace(|cluster, ns| {
            // The store may still have a secret that `put_given` has just deleted.
            let existing = |plan: &SecretPlan| match given::change(cluster, ns, self.desired.intent.role, plan) {
                Some(Change::Delete) => Existing::Nothing,
                Some(Change::Write(_)) | None => given::existing(cluster, ns, plan),
            };
            given_secrets::lack(&self.desired.intent, plans, existing)
        });
        lack.map_or(Ok(()), |why| Err(Failed::Refused(why)))
    }
}

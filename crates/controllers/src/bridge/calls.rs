//! Carries out the steps for one object: calls to the placement service and to the API server.

use std::sync::Arc;

use kube::api::{Api, ApiResource, DynamicObject, GroupVersionKind, Patch, PatchParams, PostParams};
use roadstead_api::v1;
use roadstead_api::v1::wait_tenants_request::Goal;
use roadstead_client::{Client, ErrorKind, request_id, send};
use roadstead_wire::tenant_state::is_deleted;
use serde_json::{Value, json};
use tonic_types::StatusExt;
use tracing::{debug, info, warn};

use super::definition::{self, definitions, resource};
use super::object::{CONFIRM_DELETION, FINALIZER, KEPT, TenantObject, owner_of};
use super::owners::NamespaceOwners;
use super::status::{Position, Readiness, Reason, Status, position};
use crate::error::Error;
use crate::kube_api::failed;

/// The source of events, and the field manager in the API server.
pub(super) const MANAGER: &str = "roadstead-bridge";

/// The calls for one object.
pub(super) struct Calls {
    pub(super) kube: kube::Client,
    pub(super) object: Arc<TenantObject>,
    pub(super) owners: NamespaceOwners,
    /// Whether the bridge has not seen the object's deletion begin.
    pub(super) is_deletion_found: bool,
}

fn core(kind: &str) -> ApiResource {
    ApiResource::from_gvk(&GroupVersionKind::gvk("", "v1", kind))
}

impl Calls {
    pub(super) async fn place(&self, service: &Client, spec: v1::TenantSpec) -> Result<(), Error> {
        let name = self.object.key.name.clone();
        let request = v1::PlaceTenantRequest { request_id: request_id(), name, spec: Some(spec), ..Default::default() };
        send!(service, "create the tenant", placement, place_tenant, request)?;
        info!(tenant = self.object.key.name, namespace = self.object.key.namespace, "tenant created");
        Ok(())
    }

    pub(super) async fn update(
        &self,
        service: &Client,
        spec: v1::TenantSpec,
        expected_revision: Option<v1::Revision>,
    ) -> Result<(), Error> {
        let (request_id, name) = (request_id(), self.object.key.name.clone());
        let request = v1::UpdateTenantRequest { request_id, name, spec: Some(spec), expected_revision, ..Default::default() };
        let warnings = send!(service, "update the tenant", placement, update_tenant, request)?.warnings;
        let message = [vec!["the tenant has got the object's spec".to_owned()], warnings.clone()].concat().join("; ");
        self.record("Updated", !warnings.is_empty(), &message).await;
        Ok(())
    }

    /// Deletes the tenant of an object that confirms its deletion. Ends without an error if the tenant stays for good.
    pub(super) async fn delete(&self, service: &Client) -> Result<(), Error> {
        match self.tenant_to_delete(service).await? {
            Err(why) => self.record("TenantKept", true, &format!("the tenant is not deleted, because {why}")).await,
            Ok(tenant) if is_deleted(&tenant) => {}
            Ok(v1::Tenant { name, revision: expected_revision, .. }) => {
                let request = v1::ReleaseTenantRequest { request_id: request_id(), name, expected_revision, ..Default::default() };
                send!(service, "delete the tenant", placement, release_tenant, request)?;
                self.record("TenantDeleted", false, "the tenant is deleted; its class says how long the volumes stay").await;
            }
        }
        Ok(())
    }

    /// Records in the tenant that the object's deletion was called off. A refusal that will not pass does not hold the object.
    pub(super) async fn keep(&self, service: &Client) -> Result<(), Error> {
        let Ok(tenant) = self.tenant_to_delete(service).await? else { return Ok(()) };
        let (false, Some(mut spec)) = (is_deleted(&tenant), tenant.spec) else { return Ok(()) };
        spec.labels.insert(KEPT.to_owned(), self.object.uid.clone());
        let (request_id, name, expected_revision) = (request_id(), tenant.name, tenant.revision);
        let request = v1::UpdateTenantRequest { request_id, name, spec: Some(spec), expected_revision, ..Default::default() };
        match send!(service, "record that the tenant stays", placement, update_tenant, request) {
            Ok(_) => self.record("TenantKept", false, "the tenant stays, because the confirmation of its deletion was removed").await,
            Err(error) if matches!(error.kind(), ErrorKind::Unavailable | ErrorKind::Conflict) => return Err(error.into()),
            Err(error) => warn!(tenant = self.object.key.name, %error, "called-off deletion not recorded"),
        }
        Ok(())
    }

    /// The tenant, or why the confirmation does not count. Reads everything again, because the watches may be behind.
    async fn tenant_to_delete(&self, service: &Client) -> Result<Result<v1::Tenant, String>, Error> {
        let (object, name) = (&self.object, self.object.key.name.clone());
        if object.status.uid.is_none() {
            return Ok(Err("this object has had no tenant".to_owned()));
        }
        for (kind, name) in [(core("Namespace"), object.key.namespace.as_str()), (definitions(), definition::NAME)] {
            let found = Api::<DynamicObject>::all_with(self.kube.clone(), &kind).get_opt(name).await;
            let found = found.map_err(|error| failed(&format!("read {} {name}", kind.kind), &error))?.map(|it| it.metadata);
            // A younger one has replaced the one in which the object was.
            let is_kept =
                found.is_some_and(|it| it.deletion_timestamp.is_none() && it.creation_timestamp.is_some_and(|it| it.0 <= object.created));
            if !is_kept {
                return Ok(Err(format!("the whole {} is being deleted", kind.kind)));
            }
        }
        let tenant = match service.tenant(&name, false).await {
            Err(error) if error.kind() == ErrorKind::NotFound => {
                self.check_is_gone(service).await?;
                return Ok(Err("the placement service does not know it".to_owned()));
            }
            found => found?,
        };
        let is_allowed = owner_of(&tenant).is_some_and(|owner| self.owners.allows(owner));
        if !is_allowed || !object.has(&tenant) || object.status.uid.as_ref() != Some(&tenant.uid) {
            return Ok(Err("it does not belong to this object".to_owned()));
        }
        if self.is_deletion_found && object.confirms_deletion {
            let history = send!(service, "read the tenant's events", placement, list_tenant_events, v1::ListTenantEventsRequest { name })?;
            if let Some(why) = why_outdated(&history, object.status.revision) {
                return Ok(Err(format!("{why}. To delete it, run `roadstead delete tenant {}`", tenant.name)));
            }
        }
        Ok(Ok(tenant))
    }

    /// A tenant that a restore has undone may still run.
    async fn check_is_gone(&self, service: &Client) -> Result<(), Error> {
        if !self.object.confirms_deletion {
            return Ok(());
        }
        let verdict = verdicts(service, vec![self.object.key.name.clone()], Goal::Deleted).await?.pop().unwrap_or_default();
        match verdict.result() {
            v1::verdict::Result::Reached => Ok(()),
            v1::verdict::Result::Failed => Err(Error::failed(verdict.message)),
            _ => Err(Error::new(ErrorKind::Unavailable, verdict.message)),
        }
    }

    /// What an object shows after a failed call. `None` after a conflict, which the next change in the watch explains.
    pub(super) fn readiness_after(&self, error: &Error) -> Option<Readiness> {
        let violations = match error.service.as_deref() {
            Some(roadstead_client::Error::Call { status, .. }) => status.get_details_bad_request().map(|it| it.field_violations),
            _ => None,
        };
        // Unlike the message, the violations do not name the tenant that has a hostname.
        let fields = violations.filter(|_| !self.owners.allows_all());
        let message = fields.map_or(error.message.clone(), |all| {
            Vec::from_iter(all.iter().map(|it| format!("{}: {}", it.field, it.description))).join("; ")
        });
        Some(match error.kind {
            ErrorKind::Conflict => return None,
            ErrorKind::Unavailable => Readiness::new(Reason::ServiceUnavailable, message),
            _ if self.object.deleted.is_some() => {
                let next = "The spec of a deleted object has no effect, so change the tenant with `roadstead`";
                Readiness::new(Reason::Refused, format!("{message}. {next}. To keep the tenant, remove the annotation {CONFIRM_DELETION}"))
            }
            _ if let Some(present) = self.object.replaced_by() => {
                Readiness::new(Reason::Refused, format!("to keep {present}, write it in `spec.class`, or name no version there: {message}"))
            }
            ErrorKind::Failed | ErrorKind::Invalid | ErrorKind::NotFound | ErrorKind::Permission => {
                Readiness::new(Reason::Refused, message)
            }
        })
    }

    pub(super) async fn set_finalizer(&self, is_wanted: bool) -> Result<DynamicObject, Error> {
        let others = self.object.finalizers.iter().map(String::as_str).filter(|name| *name != FINALIZER);
        let finalizers = Vec::from_iter(others.chain(is_wanted.then_some(FINALIZER)));
        let patch = json!({"metadata": {"resourceVersion": self.object.resource_version, "finalizers": finalizers}});
        let written = self.objects(&resource()).patch(&self.object.key.name, &params(), &Patch::Merge(patch)).await;
        written.map_err(|error| failed("write the finalizer", &error))
    }

    /// Also records an event if the object has become ready, or is stalled for a new reason.
    pub(super) async fn write_status(&self, status: Status) -> Result<DynamicObject, Error> {
        let patch = json!({"metadata": {"resourceVersion": self.object.resource_version}, "status": status});
        let written = self.objects(&resource()).patch_status(&self.object.key.name, &params(), &Patch::Merge(patch)).await;
        let (written, before) =
            (written.map_err(|error| failed("write the status", &error))?, self.object.status.ready().map(|it| it.reason));
        match status.ready() {
            Some(now) if now.reason.is_ready() && !before.is_some_and(Reason::is_ready) => self.record("Ready", false, &now.message).await,
            Some(now) if now.reason.is_stalled() && before != Some(now.reason) => {
                self.record(&format!("{:?}", now.reason), true, &now.message).await;
            }
            Some(_) | None => {}
        }
        Ok(written)
    }

    /// Logs a message, and tries to create an Event. A namespace that is being deleted accepts no Events.
    async fn record(&self, reason: &str, is_warning: bool, text: &str) {
        let (object, kind, now) = (&self.object, resource(), format!("{:.0}", jiff::Timestamp::now()));
        let (name, namespace) = (&object.key.name, &object.key.namespace);
        info!(tenant = name, namespace, reason, text, "event");
        let about: Value =
            json!({"apiVersion": kind.api_version, "kind": kind.kind, "name": name, "namespace": namespace, "uid": object.uid});
        let mut event = DynamicObject::new("", &core("Event")).data(json!({
            "involvedObject": about, "reason": reason, "message": text, "type": if is_warning { "Warning" } else { "Normal" },
            "source": {"component": MANAGER}, "firstTimestamp": now, "lastTimestamp": now, "count": 1,
        }));
        (event.metadata.name, event.metadata.generate_name) = (None, Some(format!("{name}-")));
        if let Err(error) = self.objects(&core("Event")).create(&PostParams::default(), &event).await {
            debug!(tenant = name, namespace, %error, "event not created");
        }
    }

    fn objects(&self, kind: &ApiResource) -> Api<DynamicObject> {
        Api::namespaced_with(self.kube.clone(), &self.object.key.namespace, kind)
    }
}

/// A restore of the API server can bring back a deletion that was called off, or carried out and undone. The tenant's events after the
/// revision in the object's status must rule that out. Times cannot, because the service's clock stops during outages.
fn why_outdated(history: &v1::ListTenantEventsResponse, known: Option<Position>) -> Option<&'static str> {
    let later = Vec::from_iter(history.events.iter().filter(|event| position(event.revision) > known));
    let has = |kind| later.iter().any(|event| event.kind == kind);
    if has("undeleted") {
        Some("it was undeleted since")
    } else if has("labelled") {
        Some("its labels have changed since, which may record that the deletion was called off")
    } else {
        (history.truncated && later.len() == history.events.len()).then_some("its events no longer show whether the deletion was undone")
    }
}

fn params() -> PatchParams {
    PatchParams { field_manager: Some(MANAGER.to_owned()), ..PatchParams::default() }
}

/// The service's present verdicts about tenants, in the order of their names in the request.
pub(super) async fn verdicts(service: &Client, names: Vec<String>, goal: Goal) -> Result<Vec<v1::Verdict>, roadstead_client::Error> {
    debug!(tenants = names.len(), "asking for verdicts");
    let request =
        v1::WaitTenantsRequest { names, goal: goal.into(), timeout: Some(prost_types::Duration::default()), ..Default::default() };
    Ok(send!(service, "ask for verdicts", placement, wait_tenants, request)?.verdicts)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_found_deletion_counts_only_if_the_events_rule_out_that_it_was_undone() {
        let counts = |kinds: &[&str], truncated, known| {
            let event = |(index, kind): (u64, &&str)| {
                let revision = Some(v1::Revision { incarnation: 1, index });
                v1::TenantEvent { revision, kind: (*kind).to_owned(), ..Default::default() }
            };
            let events = (10..).zip(kinds).map(event).collect();
            why_outdated(&v1::ListTenantEventsResponse { events, truncated }, Some((1, known))).is_none()
        };
        assert!(counts(&["undeleted", "labelled", "updated"], true, 11) && counts(&["placed"], false, 9));
        assert!(!counts(&["placed", "undeleted"], false, 10) && !counts(&["placed", "labelled"], false, 10));
        assert!(!counts(&["woke", "fell-asleep"], true, 9));
    }
}

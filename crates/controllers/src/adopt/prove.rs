//! Proves with dry runs of the API server that a take-over would change nothing but metadata.

use k8s_openapi::api::authorization::v1::{ResourceAttributes, SubjectAccessReview, SubjectAccessReviewSpec};
use kube::Api;
use kube::api::PostParams;
use roadstead_class::survey::{Found, changed_field, mismatches};
use roadstead_class::{Class, Manifest, Rendered, cede};
use roadstead_client::ErrorKind;
use serde_json::Value;

use super::cluster::Cluster;
use crate::error::Error;
use crate::join::names::{AGENT, NAMESPACE};
use crate::kube_api::failed;

/// How often an object is applied while a controller keeps writing its status.
const ATTEMPTS: usize = 8;

impl Cluster {
    /// Checks that the agent may manage all kinds of a class.
    ///
    /// # Errors
    /// The first kind for which it lacks the right.
    pub async fn check_rights(&self, class: &Class) -> Result<(), Error> {
        for (api_version, name) in class.kinds() {
            let kind = self.kind(&api_version, &name)?;
            let right = ResourceAttributes {
                group: Some(kind.group),
                resource: Some(kind.plural),
                verb: Some("patch".to_owned()),
                ..Default::default()
            };
            let user = Some(format!("system:serviceaccount:{NAMESPACE}:{AGENT}"));
            let review = SubjectAccessReview {
                spec: SubjectAccessReviewSpec { user, resource_attributes: Some(right), ..Default::default() },
                ..Default::default()
            };
            let answer = Api::all(self.kube.clone()).create(&PostParams::default(), &review).await;
            if !answer.map_err(|error| failed("check the agent's rights", &error))?.status.is_some_and(|status| status.allowed) {
                let step = format!("apply the class's file, then run: roadstead join {} --from-service --apply", self.site.cluster);
                return Err(Error::failed(format!("the agent may not write {name} objects, which class {} has", class.name)).hint(step));
            }
        }
        Ok(())
    }

    pub(super) async fn prove(&self, found: &Found, rendered: &Rendered) -> Result<(), Error> {
        let mut problems = mismatches(found, rendered);
        if rendered.namespace.body["metadata"]["labels"]["pod-security.kubernetes.io/enforce"] == "privileged" && !self.is_privileged {
            problems.push("its pods are privileged: allow that with `roadstead join --allow-privileged`".to_owned());
        }
        if !problems.is_empty() {
            return Err(Error::failed(problems.join("; ")));
        }
        for manifest in rendered.parts.values().flatten() {
            if let Some(live) = found.get(&manifest.id) {
                self.apply_unchanged(rendered, manifest, live, true).await?;
            }
        }
        Ok(())
    }

    /// Applies a manifest only if its object still is as it was `found`, and checks that the result is the same again.
    pub(super) async fn apply_unchanged(
        &self,
        rendered: &Rendered,
        manifest: &Manifest,
        found: &Value,
        dry_run: bool,
    ) -> Result<Value, Error> {
        let (id, mut live) = (&manifest.id, found.clone());
        for _ in 0..ATTEMPTS {
            let mut body = manifest.body.clone();
            rendered.ceded_of(id).for_each(|field| cede(&mut body, &field.path, &Value::Null));
            // They are immutable, and the agent leaves them alone unless it has written them.
            if let Some(spec) = body.get_mut("spec").and_then(Value::as_object_mut) {
                spec.remove("volumeClaimTemplates");
            }
            body["metadata"]["resourceVersion"] = live["metadata"]["resourceVersion"].clone();
            match self.apply(&body, dry_run).await {
                Ok(after) => {
                    return changed_field(&live, &after)
                        .map_or(Ok(after), |field| Err(Error::failed(format!("{id} differs from its class in {field}"))));
                }
                Err(error) if error.kind == ErrorKind::Conflict => live = self.get(found).await?.unwrap_or_default(),
                Err(error) => return Err(error),
            }
            if let Some(field) = changed_field(found, &live) {
                return Err(Error::failed(format!("{id} has just changed in {field}")));
            }
        }
        Err(Error::failed(format!("{id} changes all the time: stop what writes to it")))
    }
}

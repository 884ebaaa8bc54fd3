//! Copies the Secret with which nodes pull Roadstead's image to the namespaces in which the agent starts pods with that image.

use k8s_openapi::api::core::v1::Secret;
use kube::Api;
use kube::api::{Patch, PatchParams};
use roadstead_class::PULL_SECRET;
use serde_json::json;

use super::writer::Writer;
use crate::interpreter::Failed;
use crate::kube::object::managed_fields::MANAGER;
use crate::kube::requests::{call, call_opt};

/// The type of pull secrets. The agent copies no other Secret of its own namespace.
pub const PULL_SECRET_TYPE: &str = "kubernetes.io/dockerconfigjson";

impl Writer {
    /// Creates or updates the copy in a namespace. Returns false if the image needs no pull secret.
    pub(crate) async fn copy_pull_secret(&self, to: &str) -> Result<bool, Failed> {
        let Some((namespace, name)) = &self.pull_secret else { return Ok(false) };
        let secrets = |namespace| Api::<Secret>::namespaced(self.client.clone(), namespace);
        let original = call_opt(&format!("Secret/{name}"), secrets(namespace).get(name)).await?;
        let original = original.filter(|it| it.type_.as_deref() == Some(PULL_SECRET_TYPE)).ok_or_else(|| {
            Failed::Refused(format!("{namespace} has no pull secret {name}: create it with `kubectl create secret docker-registry`"))
        })?;
        let copy = json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": PULL_SECRET}, "type": PULL_SECRET_TYPE, "data": original.data});
        let params = PatchParams::apply(MANAGER).force();
        call(&format!("Secret/{PULL_SECRET}"), secrets(to).patch(PULL_SECRET, &params, &Patch::Apply(copy))).await.map(|_| true)
    }
}

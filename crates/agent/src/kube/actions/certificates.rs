//! Keeps the Secret of a hostname when the agent deletes the hostname's Certificate to stop the tenant.
//!
//! With `--enable-certificate-owner-ref`, cert-manager makes a Certificate the owner of its Secret, so Kubernetes would delete both. The
//! source of a move could then serve no HTTPS while it forwards, and each start would order a new certificate.

use k8s_openapi::api::core::v1::Secret;
use kube::api::Patch;
use kube::{Api, ResourceExt};
use roadstead_class::ObjectId;
use serde_json::json;

use super::work::TenantWork;
use crate::interpreter::Failed;
use crate::kube::errors;
use crate::kube::object::managed_fields::MANAGER;
use crate::kube::requests::{call_opt, patch_as};

impl TenantWork<'_> {
    /// Call this method before deleting an object. If the object is the Certificate of one of the tenant's hostnames and owns its Secret,
    /// the method adds the namespace as a second owner. Kubernetes deletes an object only when all of its owners are gone.
    pub(super) async fn keep_secret_of(&self, id: &ObjectId) -> Result<(), Failed> {
        let Ok(rendered) = self.rendered() else { return Ok(()) };
        // cert-manager makes an annotated Ingress the owner of its Certificates.
        for name in rendered.certificates.iter().filter(|name| id.kind == "Ingress" || id.kind == "Certificate" && **name == id.name) {
            self.add_namespace_as_owner(name).await?;
        }
        Ok(())
    }

    async fn add_namespace_as_owner(&self, name: &str) -> Result<(), Failed> {
        let (api, what) = (Api::<Secret>::namespaced(self.writer.client.clone(), &self.namespace), format!("Secret/{name}"));
        let secret = call_opt(&what, api.get_metadata(name)).await?;
        if secret.is_none_or(|secret| secret.owner_references().is_empty()) {
            return Ok(());
        }
        let uid = self.namespace_uid().ok_or_else(|| errors::retry("the tenant's namespace no longer exists"))?;
        let owner = json!({"apiVersion": "v1", "kind": "Namespace", "name": self.namespace, "uid": uid});
        // A strategic merge keeps the other owner. Unlike an apply, it does not create a Secret that was deleted in the meantime.
        let patch = Patch::Strategic(json!({"metadata": {"ownerReferences": [owner]}}));
        call_opt(&what, api.patch_metadata(name, &patch_as(MANAGER), &patch)).await.map(drop)
    }
}

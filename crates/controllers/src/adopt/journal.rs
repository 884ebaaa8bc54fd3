//! What a namespace's earlier owner needs when it gets the namespace back, and which neither a class nor a move keeps. The journal is a Secret,
//! so that it moves with the tenant. It is the first object that an adoption writes, and the last that a release deletes.

use std::collections::BTreeMap;

use k8s_openapi::ByteString;
use roadstead_class::survey::{Found, RELEASE_ANNOTATIONS, id_of};
use roadstead_class::{ADOPTION_SECRET, NAME_LABEL, ObjectId, TENANT_LABEL, replica_volume};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::error::Error;

/// The key of the Secret names the format.
const KEY: &str = "v1";
/// Helm finds its releases by the label `owner: helm`. With this value instead, it can neither upgrade nor uninstall them.
pub(super) const HIDDEN_OWNER: &str = "roadstead";

/// Maps have kinds and names as their keys.
#[derive(Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(super) struct Journal {
    pub(super) tenant: String,
    /// The Helm release of each object; `None` if Helm has not created it.
    pub(super) releases: BTreeMap<String, Option<String>>,
    /// The labels of the namespace and of its claims.
    pub(super) labels: BTreeMap<String, Value>,
    claim_templates: BTreeMap<String, Value>,
    /// The size and StorageClass of each claim.
    claims: BTreeMap<String, String>,
    /// The StatefulSets that a release creates again. They are stored first, in case it is interrupted.
    pub(super) replacements: BTreeMap<String, Value>,
}

fn storage_of(claim: &Value) -> Option<String> {
    let size = claim["spec"]["resources"]["requests"]["storage"].as_str()?;
    Some(format!("{size} of the StorageClass {}", claim["spec"]["storageClassName"]))
}

impl Journal {
    pub(super) fn empty(tenant: &str) -> Self {
        Self { tenant: tenant.to_owned(), ..Self::default() }
    }

    pub(super) fn of(tenant: &str, found: &Found) -> Self {
        let mut journal = Self::empty(tenant);
        for object in found.objects.iter().chain([&found.namespace]).filter(|it| it["metadata"]["ownerReferences"].is_null()) {
            let (id, metadata) = (id_of(object).to_string(), &object["metadata"]);
            journal.releases.insert(id.clone(), metadata["annotations"][RELEASE_ANNOTATIONS[0]].as_str().map(str::to_owned));
            journal.claim_templates.extend(object["spec"].get("volumeClaimTemplates").map(|it| (id.clone(), it.clone())));
            journal.claims.extend(storage_of(object).map(|it| (id.clone(), it)));
            if object["kind"] == "Namespace" || object["kind"] == "PersistentVolumeClaim" {
                journal.labels.insert(id, metadata["labels"].clone());
            }
        }
        journal
    }

    pub(super) fn read(found: &Found) -> Result<Option<Self>, Error> {
        let Some(secret) = found.of_kind("Secret").find(|it| it["metadata"]["name"] == ADOPTION_SECRET) else { return Ok(None) };
        let read = ByteString::deserialize(&secret["data"][KEY]).and_then(|bytes| serde_json::from_slice(&bytes.0));
        read.map(Some).map_err(|_| Error::failed(format!("Secret/{ADOPTION_SECRET} is not readable")).hint("use the newest `roadstead`"))
    }

    pub(super) fn secret(&self, namespace: &str) -> Value {
        let metadata = json!({"name": ADOPTION_SECRET, "namespace": namespace, "labels": {NAME_LABEL: self.tenant}});
        json!({"apiVersion": "v1", "kind": "Secret", "metadata": metadata, "data": {KEY: ByteString(json!(self).to_string().into_bytes())}})
    }

    /// The earlier claim templates of a StatefulSet. One that names a StorageClass gets that of its claims, which a move may have changed.
    pub(super) fn templates_of(&self, set: &ObjectId, found: &Found) -> Option<Value> {
        let mut templates = self.claim_templates.get(&set.to_string())?.clone();
        for template in templates.as_array_mut()?.iter_mut().filter(|it| it["spec"]["storageClassName"].is_string()) {
            let name = replica_volume(template["metadata"]["name"].as_str()?, &set.name, 0);
            if let Some(claim) = found.of_kind("PersistentVolumeClaim").find(|it| it["metadata"]["name"] == name) {
                template["spec"]["storageClassName"] = claim["spec"]["storageClassName"].clone();
            }
        }
        Some(templates)
    }

    /// Names what the next upgrade must know: the storage that a move or a version has changed, and the Secrets and routes that it has added.
    pub(super) fn warnings(&self, found: &Found) -> Vec<String> {
        let warning = |claim: &Value| {
            let (id, now) = (id_of(claim).to_string(), storage_of(claim)?);
            self.release_of(&id, claim["metadata"]["labels"][TENANT_LABEL].is_string())?;
            (self.claims.get(&id) != Some(&now)).then(|| format!("{id} now requests {now}: give Helm these values, or its upgrade fails"))
        };
        let secrets = found.objects.iter().filter(|it| it["kind"] == "Secret" && it["type"] == "Opaque").map(|it| id_of(it).to_string());
        let added =
            secrets.filter(|id| !self.releases.contains_key(id) && !id.contains("/roadstead-") && self.release_of(id, true).is_some());
        let added = added.map(|id| format!("{id} was added after the adoption: give Helm its values, or the chart may draw new ones"));
        let sets = found.of_kind("StatefulSet").map(id_of).filter_map(|id| {
            let now = self.templates_of(&id, found).filter(|now| Some(now) != self.claim_templates.get(&id.to_string()))?;
            let classes: Value = now.as_array()?.iter().map(|it| it["spec"]["storageClassName"].clone()).collect();
            Some(format!("{id} now has the StorageClasses {classes}: put them in its volumeClaimTemplates, or its upgrade fails"))
        });
        let routes = found.objects.iter().filter(|it| it["kind"] == "Ingress" || it["kind"] == "HTTPRoute").map(|it| id_of(it).to_string());
        let routes = routes.filter(|id| !self.releases.contains_key(id));
        let routes = routes.map(|id| format!("{id} was added after the adoption: keep it until a route of your own serves the hostnames"));
        found.objects.iter().filter_map(warning).chain(sets).chain(added).chain(routes).collect()
    }

    /// A warning if Helm's record has a kind that the cluster lacks. Helm then refuses every upgrade.
    pub(super) fn unserved_kind(&self, is_served: impl Fn(&str) -> bool) -> Option<String> {
        let mut kinds = self.releases.iter().filter_map(|(id, release)| Some((id.split_once('/')?.0, release.as_ref()?)));
        let (kind, release) = kinds.find(|(kind, _)| !is_served(kind))?;
        Some(format!(
            "this cluster lacks the kind {kind}, which Helm's record of {release} contains: install its definition, or every upgrade fails"
        ))
    }

    /// The release that an object returns to. If the namespace had only one, it also gets the objects of later class versions.
    pub(super) fn release_of(&self, object: &str, is_of_class: bool) -> Option<&str> {
        let mut all = self.releases.values().flatten();
        let only = all.next().filter(|first| is_of_class && all.all(|other| other == *first));
        self.releases.get(object).map_or(only, Option::as_ref).map(String::as_str)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_claim_template_follows_its_claims_to_another_storage_class() {
        let claim = |name, class| json!({"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": name}, "spec": {"storageClassName": class}});
        let set = json!({"apiVersion": "apps/v1", "kind": "StatefulSet", "metadata": {"name": "db"}, "spec": {"volumeClaimTemplates": [claim("data", "old")]}});
        let on = |class| Found { objects: vec![set.clone(), claim("data-db-0", class)], ..Found::default() };
        let journal = Journal::of("acme", &on("old"));
        assert_eq!(journal.templates_of(&id_of(&set), &on("new")), Some(json!([claim("data", "new")])));
        assert_eq!(["old", "new"].map(|class| journal.warnings(&on(class)).len()), [0, 1]);
    }

    #[test]
    fn a_release_names_the_claims_and_secrets_that_helm_does_not_expect() {
        let metadata = json!({"name": "data", "annotations": {RELEASE_ANNOTATIONS[0]: "acme"}});
        let claim =
            |size| json!({"kind": "PersistentVolumeClaim", "metadata": metadata, "spec": {"resources": {"requests": {"storage": size}}}});
        let secret = |name| json!({"kind": "Secret", "type": "Opaque", "metadata": {"name": name}});
        let before = Found { objects: vec![claim("1Gi"), secret("db")], ..Found::default() };
        let journal = Journal::of("acme", &before);
        let mut added = claim("1Gi");
        added["metadata"] = json!({"name": "uploads", "labels": {TENANT_LABEL: "1"}});
        assert!(journal.warnings(&Found { objects: vec![added], ..Found::default() })[0].contains("uploads now requests"));
        assert_eq!(journal.warnings(&before), [""; 0]);
        assert_eq!(["Secret", "PersistentVolumeClaim"].map(|lacked| journal.unserved_kind(|kind| kind != lacked).is_some()), [false, true]);
        let found =
            journal.warnings(&Found { objects: vec![claim("2Gi"), secret("db"), secret("mail"), secret(ADOPTION_SECRET)], ..before });
        assert!(matches!(&found[..], [claim, secret] if claim.contains("2Gi") && secret.starts_with("Secret/mail")), "{found:?}");
    }
}

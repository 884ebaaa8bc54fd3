//! Reads and writes the cluster that runs the placement service, with the caller's kubeconfig.

use k8s_openapi::api::core::v1::{Pod, Secret};
use kube::api::{Api, ApiResource, DeleteParams, DynamicObject, GroupVersionKind, ListParams, LogParams};
use roadstead_client::ErrorKind;
use serde_json::{Value, json};

use super::manifests::{BRIDGE, NAME, PKI_SECRET, RECORD, REPLICAS};
use super::record::{Record, Settings};
use crate::error::Error;
use crate::join::cluster::KubeCluster;
use crate::join::names::AGENT;
use crate::kube_api::failed;
use crate::objects::{Kind, identity, is_default};

const READS_KEYS: &str = "an agent can read all Secrets of its cluster, among them the keys of the placement service";
const ALLOW_AGENT: &str = "use another cluster, or accept that: roadstead install --agent-may-read-keys";

/// The kind of the replicas' volumes.
pub const CLAIM: Kind<'static> = ("v1", "PersistentVolumeClaim");

/// The names of the replicas' volumes.
pub fn claims() -> impl Iterator<Item = String> {
    (0..REPLICAS).map(|number| format!("data-{NAME}-{number}"))
}

fn resource((api_version, kind): Kind<'_>) -> ApiResource {
    let (group, version) = api_version.split_once('/').unwrap_or(("", api_version));
    ApiResource::from_gvk(&GroupVersionKind::gvk(group, version, kind))
}

/// The files that decide which certificates are valid, as PEM.
#[derive(Clone, Debug)]
pub struct Trust {
    /// The bundle of authorities.
    pub authorities: String,
    /// Their revocation lists.
    pub revocations: String,
}

/// The namespace of the installation in a cluster. Each method fails with the API server's error.
pub struct Hub<'a>(pub &'a KubeCluster);

#[allow(clippy::missing_errors_doc)] // the type's comment names them
impl Hub<'_> {
    fn api(&self, kind: Kind<'_>) -> Api<DynamicObject> {
        match kind {
            (_, "Namespace" | "ClusterRole" | "ClusterRoleBinding") => Api::all_with(self.0.client.clone(), &resource(kind)),
            _ => Api::namespaced_with(self.0.client.clone(), NAME, &resource(kind)),
        }
    }

    /// Reads an object.
    pub async fn read(&self, kind: Kind<'_>, name: &str) -> Result<Option<Value>, Error> {
        let found = self.api(kind).get_opt(name).await.map_err(|error| failed(&format!("read {}/{name}", kind.1), &error))?;
        Ok(found.map(|object| json!(object)))
    }

    /// Deletes an object, which stays until its pods have ended.
    pub async fn delete(&self, kind: Kind<'_>, name: &str) -> Result<(), Error> {
        let deleted = self.api(kind).delete(name, &DeleteParams::foreground()).await;
        deleted.map(drop).map_err(|error| failed(&format!("delete {}/{name}", kind.1), &error))
    }

    /// Whether objects of the bridge may exist. Its account is created first and deleted last, and reading it needs no right outside of the
    /// namespace.
    pub async fn has_bridge(&self) -> Result<bool, Error> {
        Ok(self.read(("v1", "ServiceAccount"), BRIDGE).await?.is_some())
    }

    /// The last error in the end of a pod's log, for people.
    pub async fn last_error(&self, pod: &Value) -> Option<String> {
        let (pods, params) =
            (Api::<Pod>::namespaced(self.0.client.clone(), NAME), LogParams { tail_lines: Some(10), ..LogParams::default() });
        Some(pods.logs(pod["metadata"]["name"].as_str()?, &params).await.ok()?.lines().rfind(|line| line.starts_with("error"))?.to_owned())
    }

    /// The pods of the replicas ([`NAME`]), the portal or the relay.
    pub async fn pods(&self, part: &str) -> Result<Vec<Value>, Error> {
        let listed = self.api(("v1", "Pod")).list(&ListParams::default().labels(&format!("app.kubernetes.io/name={part}"))).await;
        Ok(listed.map_err(|error| failed("list pods", &error))?.items.iter().map(|pod| json!(pod)).collect())
    }

    /// The record of `roadstead install`, if it has run in this cluster. A record of a newer program is an error.
    pub async fn record(&self) -> Result<Option<Record>, Error> {
        let Some(stored) = self.read(("v1", "ConfigMap"), RECORD.0).await? else { return Ok(None) };
        serde_json::from_str(stored["data"][RECORD.1].as_str().unwrap_or_default()).map(Some).map_err(|error| {
            Error::failed(format!("cannot read ConfigMap/{} in {NAME}: {error}", RECORD.0))
                .hint("use the `roadstead` that wrote it, or a newer one")
        })
    }

    /// The replicas' StatefulSet or one of their volumes, as in `StatefulSet/roadstead`; `None` if the cluster has none of them.
    pub async fn any_of_replicas(&self) -> Result<Option<String>, Error> {
        for (kind, name) in claims().map(|claim| (CLAIM, claim)).chain([(("apps/v1", "StatefulSet"), NAME.to_owned())]) {
            if self.read(kind, &name).await?.is_some() {
                return Ok(Some(format!("{}/{name}", kind.1)));
            }
        }
        Ok(None)
    }

    /// The record of a first installation. Fails if an object is `existing` ([`Self::any_of_replicas`]), or the StorageClass is missing.
    pub async fn first_record(&self, flags: Settings, existing: Option<&str>) -> Result<Record, Error> {
        if let Some(object) = existing {
            let error = Error::invalid(format!("the namespace {NAME} has {object}, which `roadstead install` has not created"));
            return Err(error.hint("upgrade that service in the way in which it was installed, such as with Helm"));
        }
        let classes = self.0.list("storage.k8s.io/v1", "StorageClass").await?;
        let is_wanted = |class: &&Value| match &flags.storage_class {
            Some(name) => class["metadata"]["name"] == **name,
            None => is_default(class),
        };
        let Some(class) = classes.iter().find(is_wanted) else {
            let wanted = flags.storage_class.map_or("default StorageClass".to_owned(), |name| format!("StorageClass {name}"));
            let names = Vec::from_iter(classes.iter().map(|class| identity(class).1));
            let known = if names.is_empty() { "none".to_owned() } else { names.join(", ") };
            return Err(
                Error::invalid(format!("the cluster has no {wanted}")).hint(format!("add --storage-class NAME; the cluster has: {known}"))
            );
        };
        // A provisioner such as `rancher.io/local-path` is no CSI driver, and no valid name of an object.
        let driver = match class["provisioner"].as_str().filter(|name| !name.contains('/')) {
            Some(name) => self.0.read("storage.k8s.io/v1", "CSIDriver", name).await?,
            None => None,
        };
        // With another policy, kubelets before 1.32 do not make a ReadWriteOncePod volume writable for the pod's `fsGroup`.
        let is_once_pod = driver.is_some_and(|driver| driver["spec"]["fsGroupPolicy"] == "File");
        let (image, storage_class) = (Some(flags.image().to_owned()), Some(identity(class).1.to_owned()));
        let settings = Settings { image, storage_class, name: flags.name.clone(), trial: flags.trial, ..Settings::default() };
        Record { settings, is_once_pod, is_closed: false }.updated(flags)
    }

    /// Fails if the cluster has an agent, and the record does not allow that.
    pub async fn check_no_agent(&self, record: &Record) -> Result<(), Error> {
        if record.settings.agent_may_read_keys || self.0.read("apps/v1", "Deployment", AGENT).await?.is_none() {
            return Ok(());
        }
        Err(Error::invalid(format!("this cluster has an agent, and {READS_KEYS}")).hint(ALLOW_AGENT))
    }

    /// Fails if the cluster has an installation that allows no agent. Joining needs no right in the installation's namespace, so a caller
    /// without it passes.
    pub async fn check_agent_is_allowed(&self) -> Result<(), Error> {
        match self.record().await {
            Ok(Some(record)) if !record.settings.agent_may_read_keys => {
                Err(Error::invalid(format!("this cluster runs the placement service, and {READS_KEYS}")).hint(ALLOW_AGENT))
            }
            Err(error) if error.kind != ErrorKind::Permission => Err(error),
            Ok(_) | Err(_) => Ok(()),
        }
    }

    /// What the installation trusts.
    pub async fn trust(&self) -> Result<Option<Trust>, Error> {
        let found = Api::<Secret>::namespaced(self.0.client.clone(), NAME).get_opt(PKI_SECRET).await;
        let data = found.map_err(|error| failed(&format!("read Secret/{PKI_SECRET}"), &error))?.and_then(|secret| secret.data);
        Ok(data.map(|data| {
            let text = |key: &str| data.get(key).map(|file| String::from_utf8_lossy(&file.0).into_owned()).unwrap_or_default();
            Trust { authorities: text("ca.crt"), revocations: text("crl.pem") }
        }))
    }
}

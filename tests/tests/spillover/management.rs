//! A management cluster with Cluster API's definitions and the objects of deploy/kubernetes/spill.yaml.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use kube::api::{ApiResource, DynamicObject, GroupVersionKind, Patch, PatchParams};
use kube::{Api, Client};
use roadstead_controllers::spill::cluster_api::clusters::Clusters;
use roadstead_tests::process::until;
use roadstead_tests::testbed::{ControlPlane, Options, programs};
use serde_json::{Value, json};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;

pub(crate) const NAMESPACE: &str = "roadstead-spill";
/// The API group of the objects of providers.
const PROVIDERS: &str = "infrastructure.cluster.x-k8s.io";
const ACCOUNT: &str = "system:serviceaccount:roadstead-spill:roadstead-spill";

/// Runs kubectl, and returns its output.
pub(crate) fn kubectl(kubeconfig: &Path, arguments: &[&str]) -> Result<String> {
    let mut command = Command::new(programs().join("kubectl"));
    command.arg("--kubeconfig").arg(kubeconfig).arg("--cache-dir").arg(kubeconfig.with_extension("cache"));
    let output = command.args(arguments).output().context("failed to start kubectl")?;
    ensure!(output.status.success(), "kubectl {arguments:?}: {}", String::from_utf8_lossy(&output.stderr));
    Ok(String::from_utf8(output.stdout)?)
}

/// A kubeconfig that contains its certificates and keys.
pub(crate) fn flattened(kubeconfig: &Path) -> Result<Value> {
    Ok(serde_json::from_str(&kubectl(kubeconfig, &["config", "view", "--flatten", "--raw", "-o", "json"])?)?)
}

pub(crate) fn condition(kind: &str, status: &str, message: &str) -> Value {
    json!({"type": kind, "status": status, "reason": "Played", "message": message, "lastTransitionTime": "2020-01-01T00:00:00Z"})
}

pub(crate) struct Management {
    plane: ControlPlane,
    admin: Client,
    /// A client with the rights of `roadstead spill`.
    pub(crate) account: Client,
    /// A kubeconfig with these rights. Its connections pass through a proxy that [`Self::set_reachable`] controls.
    pub(crate) kubeconfig: PathBuf,
    is_reachable: watch::Sender<bool>,
}

impl Management {
    pub(crate) async fn start() -> Result<Self> {
        let plane = ControlPlane::start(Options { controllers: false, ..Options::default() }).await?;
        let deployment = Path::new(env!("CARGO_MANIFEST_DIR")).join("../deploy/kubernetes/spill.yaml");
        let files = [programs().join("cluster-api-clusters.yaml"), programs().join("cluster-api-clusterclasses.yaml"), deployment];
        let files = files.map(|file| format!("--filename={}", file.display()));
        kubectl(plane.kubeconfig(), &["create", "--validate=false", &files[0], &files[1], &files[2]])
            .context("`cargo xtask setup` downloads the definitions of Cluster API")?;

        let (listener, is_reachable) = (TcpListener::bind("127.0.0.1:0").await?, watch::Sender::new(true));
        let mut config = flattened(&plane.kubeconfig_as(ACCOUNT, &["system:serviceaccounts"])?)?;
        config["clusters"][0]["cluster"]["server"] = json!(format!("https://{}", listener.local_addr()?));
        let kubeconfig = plane.folder().join("spill.kubeconfig");
        std::fs::write(&kubeconfig, config.to_string())?;
        tokio::spawn(proxy(listener, plane.address(), is_reachable.subscribe()));

        let (admin, account) = (plane.client().await?, plane.client_as(ACCOUNT, &["system:serviceaccounts"]).await?);
        let management = Self { plane, admin, account, kubeconfig, is_reachable };
        until("the account may list Clusters", || async { Ok(Clusters::new(&management.account, NAMESPACE).list().await?) }).await?;
        until("ClusterClasses are served", || management.add_class("played")).await?;
        Ok(management)
    }

    /// Closes all connections of `roadstead spill` and refuses new ones, or accepts them again.
    pub(crate) fn set_reachable(&self, is_reachable: bool) {
        self.is_reachable.send_replace(is_reachable);
    }

    /// Runs kubectl as the admin, in the namespace of `roadstead spill`.
    pub(crate) fn kubectl(&self, arguments: &[&str]) -> Result<String> {
        kubectl(self.plane.kubeconfig(), &[&["--namespace", NAMESPACE], arguments].concat())
    }

    fn api(&self, api_version: &str, kind: &str) -> Api<DynamicObject> {
        let (group, version) = api_version.split_once('/').unwrap_or(("", api_version));
        Api::namespaced_with(self.admin.clone(), NAMESPACE, &ApiResource::from_gvk(&GroupVersionKind::gvk(group, version, kind)))
    }

    pub(crate) fn clusters(&self) -> Api<DynamicObject> {
        self.api("cluster.x-k8s.io/v1beta2", "Cluster")
    }

    pub(crate) async fn apply(&self, manifest: Value) -> Result<()> {
        let text = |pointer: &str| manifest.pointer(pointer).and_then(Value::as_str).unwrap_or_default();
        let api = self.api(text("/apiVersion"), text("/kind"));
        api.patch(text("/metadata/name"), &PatchParams::apply("test").force(), &Patch::Apply(&manifest)).await?;
        Ok(())
    }

    /// Adds a ClusterClass with the classes of workers that the providers' templates have.
    pub(crate) async fn add_class(&self, name: &str) -> Result<()> {
        self.add_class_of(name, ("played.example.com/v1", "PlayedTemplate")).await
    }

    async fn add_class_of(&self, name: &str, (api_version, kind): (&str, &str)) -> Result<()> {
        let template = json!({"templateRef": {"apiVersion": api_version, "kind": kind, "name": name}});
        let workers = |class: &str| json!({"class": class, "bootstrap": template, "infrastructure": template});
        let workers = json!({"machineDeployments": [workers("default-worker")], "machinePools": [workers("default-system"), workers("default-worker")]});
        let spec = json!({"infrastructure": template, "controlPlane": template, "workers": workers});
        self.apply(json!({"apiVersion": "cluster.x-k8s.io/v1beta2", "kind": "ClusterClass", "metadata": {"name": name}, "spec": spec}))
            .await
    }

    /// Defines a kind of a provider, without a schema.
    fn define(&self, kind: &str) -> Result<()> {
        let (plural, definition) = (format!("{}s", kind.to_lowercase()), self.folder().join(format!("{kind}.json")));
        let schema = json!({"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": true}});
        let spec = json!({
            "group": PROVIDERS, "scope": "Namespaced", "names": {"kind": kind, "plural": plural},
            "versions": [{"name": "v1beta2", "served": true, "storage": true, "schema": schema}],
        });
        let metadata = json!({"name": format!("{plural}.{PROVIDERS}")});
        let manifest =
            json!({"apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition", "metadata": metadata, "spec": spec});
        std::fs::write(&definition, manifest.to_string())?;
        self.kubectl(&["apply", "--validate=false", &format!("--filename={}", definition.display())]).map(drop)
    }

    /// Adds a class whose parts all name one template of a provider, with this kind and spec.
    pub(crate) async fn add_class_with(&self, name: &str, kind: &str, spec: &Value) -> Result<()> {
        let api_version = format!("{PROVIDERS}/v1beta2");
        self.define(kind)?;
        let pool = json!({"apiVersion": api_version, "kind": kind, "metadata": {"name": name}, "spec": {"template": {"spec": spec}}});
        until("the provider's templates are served", || self.apply(pool.clone())).await?;
        self.add_class_of(name, (&api_version, kind)).await
    }

    /// Adds a machine of a made-up provider to a Cluster. Its conditions have the shape that the provider for AWS writes after an error.
    pub(crate) async fn add_failed_machine(&self, cluster: &str, error: &str) -> Result<()> {
        self.define("PlayedMachine")?;
        let failed = |kind: &str, message: &str| json!({"type": kind, "status": "False", "severity": "Error", "message": message});
        let machine = json!({
            "apiVersion": format!("{PROVIDERS}/v1beta2"), "kind": "PlayedMachine",
            "metadata": {"name": "m", "labels": {"cluster.x-k8s.io/cluster-name": cluster}},
            "status": {"conditions": [failed("Ready", "0 of 2 completed"), failed("InstanceReady", error)]},
        });
        until("the provider's machines are served", || self.apply(machine.clone())).await
    }

    pub(crate) async fn put_add_on(&self, name: &str, manifests: &[Value]) -> Result<()> {
        let text = manifests.iter().map(Value::to_string).collect::<Vec<_>>().join("\n---\n");
        self.apply(json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name}, "data": {"all.yaml": text}})).await
    }

    /// Creates or changes a Secret with the key `value`.
    pub(crate) async fn put_secret(&self, name: &str, value: &str, is_template: bool) -> Result<()> {
        let metadata = json!({"name": name, "labels": {"roadstead.dev/template-secret": is_template.to_string()}});
        let data = json!({"value": k8s_openapi::ByteString(value.as_bytes().to_vec())});
        self.apply(json!({"apiVersion": "v1", "kind": "Secret", "metadata": metadata, "data": data})).await
    }

    pub(crate) async fn cluster(&self, name: &str) -> Result<Option<Value>> {
        Ok(self.clusters().get_opt(name).await?.map(|cluster| json!(cluster)))
    }

    pub(crate) async fn until_cluster(&self, name: &str) -> Result<Value> {
        until(&format!("the Cluster {name} exists"), || async { self.cluster(name).await?.context("it does not exist") }).await
    }

    /// Writes the status of a Cluster, as Cluster API's controller would.
    pub(crate) async fn play(&self, name: &str, status: Value) -> Result<()> {
        self.clusters().patch_status(name, &PatchParams::default(), &Patch::Merge(json!({"status": status}))).await?;
        Ok(())
    }

    /// Sets whether a deleted Cluster stays, as it does while Cluster API deletes its machines.
    pub(crate) async fn hold(&self, name: &str, is_held: bool) -> Result<()> {
        let finalizers = if is_held { json!(["cluster.x-k8s.io/played"]) } else { Value::Null };
        self.clusters().patch(name, &PatchParams::default(), &Patch::Merge(json!({"metadata": {"finalizers": finalizers}}))).await?;
        Ok(())
    }

    pub(crate) fn folder(&self) -> &Path {
        self.plane.folder()
    }
}

async fn proxy(listener: TcpListener, target: std::net::SocketAddr, is_reachable: watch::Receiver<bool>) {
    while let Ok((mut from, _)) = listener.accept().await {
        let mut is_reachable = is_reachable.clone();
        tokio::spawn(async move {
            let forward = async { tokio::io::copy_bidirectional(&mut from, &mut TcpStream::connect(target).await?).await };
            tokio::select! {
                biased;
                _ = is_reachable.wait_for(|is_reachable| !is_reachable) => {}
                _ = forward => {}
            }
        });
    }
}

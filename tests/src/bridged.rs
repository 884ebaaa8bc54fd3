//! A placement service, and a management cluster in which `roadstead bridge` has the rights that `roadstead install` gives it.
//!
//! The clusters of the fleet have no Kubernetes. The caller decides when their agents report.

use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use futures::{StreamExt, TryStreamExt};
use kube::api::{Api, DynamicObject, PostParams};
use roadstead_api::v1;
use roadstead_controllers::bridge::definition;
use roadstead_controllers::install::manifests::{self, BRIDGE, NAME};
use roadstead_controllers::install::record::Record;
use serde_json::{Value, json};

use crate::agent::Agent;
use crate::fleet::{CLASS, Fleet, cluster_name};
use crate::group::Group;
use crate::process::{Process, until};
use crate::tenants::{self, Placing};
use crate::testbed::{ControlPlane, Options, programs};
use crate::{cli, client};

/// The namespace for all owners.
pub const SHOPS: &str = "shops";
/// The namespace for the owner `acme`.
pub const TEAM: &str = "team";
/// Objects that are created at a time.
const CREATED_AT_A_TIME: usize = 16;

/// Dropping this value ends all processes.
#[derive(Debug)]
pub struct Bridged {
    /// `None` until [`Self::start_bridge`].
    pub bridge: Option<Process>,
    pub plane: ControlPlane,
    pub group: Group,
    fleet: Fleet,
    kubeconfig: PathBuf,
}

/// An object of the kind `Tenant` with the fleet's class.
#[must_use]
pub fn object(namespace: &str, name: &str, owner: &str) -> Value {
    let spec = json!({"owner": owner, "class": CLASS, "hostnames": [format!("{name}.shop.example")]});
    json!({"apiVersion": "roadstead.dev/v1", "kind": "Tenant", "metadata": {"name": name, "namespace": namespace}, "spec": spec})
}

#[allow(clippy::missing_errors_doc)] // each method fails if a process or a call does
impl Bridged {
    /// Starts everything but the bridge.
    pub async fn start(replicas: usize, fleet: Fleet, options: Options) -> Result<Self> {
        let (plane, group) = tokio::try_join!(ControlPlane::start(options), Group::start(replicas))?;
        fleet.declare(&group.channel(1, "admin-test")?).await?;
        let kubeconfig = plane.kubeconfig_as(&format!("system:serviceaccount:{NAME}:{BRIDGE}"), &[])?;
        let world = Self { bridge: None, plane, group, fleet, kubeconfig };
        let namespaces = [SHOPS, TEAM].map(|name| json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name}}));
        let rights = manifests::bridge(&Record::default()).into_iter().filter(|it| it["metadata"]["namespace"].is_null());
        world.apply(&Vec::from_iter(namespaces.into_iter().chain(rights)))?;
        Ok(world)
    }

    /// Starts the bridge with a client's certificate, and waits until its kind is served.
    pub async fn start_bridge(&mut self) -> Result<()> {
        let (all, team) = (format!("--namespace={SHOPS}=*"), format!("--namespace={TEAM}=acme"));
        let mut command = self.command("client-test", &["bridge", &all, &team])?;
        command.env("ROADSTEAD_TIMEOUT", "5s").env("ROADSTEAD_LOG", "info,roadstead_controllers=debug");
        let log = self.group.folder().join("bridge.log");
        let bridge = self.bridge.insert(Process::start("the bridge", command.arg("--kubeconfig").arg(&self.kubeconfig), &log)?);
        let objects = Api::<DynamicObject>::all_with(self.plane.client().await?, &definition::resource());
        let served = until("the kind is served", || async { Ok(objects.list(&kube::api::ListParams::default().limit(1)).await?) }).await;
        served.map(drop).with_context(|| bridge.log_tail())
    }

    /// A command with the certificate `ROLE-NAME`.
    pub fn command(&self, stem: &str, arguments: &[&str]) -> Result<Command> {
        let (mut command, pki) = (cli::command(&self.group, 1, arguments)?, self.group.folder().join("pki"));
        command.env("ROADSTEAD_CERT", pki.join(format!("{stem}.crt"))).env("ROADSTEAD_KEY", pki.join(format!("{stem}.key")));
        Ok(command)
    }

    /// Runs `roadstead` as an admin.
    pub fn roadstead(&self, arguments: &str) -> Result<String> {
        cli::run(&self.group, 1, &Vec::from_iter(arguments.split_whitespace()))
    }

    /// Runs kubectl as the cluster's admin.
    pub fn kubectl(&self, arguments: &str) -> Result<String> {
        let mut command = Command::new(programs().join("kubectl"));
        command.arg("--kubeconfig").arg(self.plane.kubeconfig()).arg("--cache-dir").arg(self.plane.folder().join("kubectl"));
        let output = command.args(arguments.split_whitespace()).output().context("failed to start kubectl")?;
        ensure!(output.status.success(), "`kubectl {arguments}` failed: {}", String::from_utf8_lossy(&output.stderr).trim());
        Ok(String::from_utf8(output.stdout)?)
    }

    /// Writes a file, and returns its path.
    pub fn write(&self, name: &str, content: &str) -> Result<String> {
        let file = self.group.folder().join(name);
        std::fs::write(&file, content)?;
        Ok(file.display().to_string())
    }

    /// Applies objects with kubectl.
    pub fn apply(&self, objects: &[Value]) -> Result<String> {
        let file = self.write("objects.json", &json!({"apiVersion": "v1", "kind": "List", "items": objects}).to_string())?;
        self.kubectl(&format!("apply -f {file}"))
    }

    /// The objects of the kind `Tenant` in a namespace.
    pub async fn objects(&self, namespace: &str) -> Result<Api<DynamicObject>> {
        Ok(Api::namespaced_with(self.plane.client().await?, namespace, &definition::resource()))
    }

    /// Creates many objects, faster than kubectl.
    pub async fn create(&self, namespace: &str, objects: impl Iterator<Item = Value>) -> Result<()> {
        let api = &self.objects(namespace).await?;
        let create = |object| async move { Ok(api.create(&PostParams::default(), &serde_json::from_value(object)?).await.map(drop)?) };
        futures::stream::iter(objects).map(create).buffer_unordered(CREATED_AT_A_TIME).try_collect().await
    }

    /// An admin's client.
    pub fn placing(&self) -> Result<Placing> {
        Ok(Placing::new(self.group.channel(1, "admin-test")?))
    }

    /// Reads a tenant from the service.
    pub async fn tenant(&self, name: &str) -> Result<v1::Tenant> {
        tenants::get(&mut self.placing()?, name.to_owned()).await
    }

    /// Each agent with the tenants that are placed in its cluster.
    pub async fn agents(&self) -> Result<Vec<(Agent, Vec<v1::Tenant>)>> {
        let all = tenants::all(&mut self.placing()?).await?;
        let agent = |(_, facts): (_, v1::ReportCapacityRequest)| {
            let own = all.values().filter(|tenant| tenants::uid_and_cluster(tenant).1 == facts.cluster).cloned().collect();
            let caller = self.agent_certificate(&facts.cluster).unwrap_or_else(|| "admin-test".to_owned());
            Ok((Agent::new(self.group.channel(1, &caller)?, facts), own))
        };
        self.fleet.declarations().clusters.into_iter().map(agent).collect()
    }

    /// An admin reports for a cluster until the cluster has its own certificate.
    fn agent_certificate(&self, cluster: &str) -> Option<String> {
        Some(format!("agent-{cluster}")).filter(|stem| self.group.folder().join(format!("pki/{stem}.crt")).exists())
    }

    /// Lets the agents report that all tenants run.
    pub async fn report_running(&self) -> Result<()> {
        for (mut agent, tenants) in self.agents().await? {
            agent.report(&tenants, None).await?;
        }
        Ok(())
    }

    /// Lets the agent of a cluster report the addresses at which traffic enters the cluster.
    pub async fn report_entry(&self, number: u32, addresses: &str) -> Result<()> {
        let entry = Some(v1::ClusterEntry { addresses: addresses.split(',').map(str::to_owned).collect() });
        self.observe(&cluster_name(number), v1::ObserveRequest { entry, ..Default::default() }).await
    }

    /// Lets the agent of a tenant's cluster report the tenant's trouble, or its end.
    pub async fn report_trouble(&self, name: &str, trouble: Option<v1::Trouble>) -> Result<()> {
        let tenant = self.tenant(name).await?;
        let binding = tenant.status.and_then(|status| status.binding).context("the tenant has no cluster")?;
        let tenants = vec![v1::SeenTenant { uid: tenant.uid, epoch: binding.epoch, trouble, ..Default::default() }];
        self.observe(&binding.cluster, v1::ObserveRequest { tenants, ..Default::default() }).await
    }

    async fn observe(&self, cluster: &str, report: v1::ObserveRequest) -> Result<()> {
        let (_, facts) = self.fleet.declarations().clusters.into_iter().find(|(_, it)| it.cluster == cluster).context("no such cluster")?;
        if self.agent_certificate(&facts.cluster).is_none() {
            self.group.pki(&["issue", "agent", &facts.cluster])?;
        }
        let agent = v1::agent_service_client::AgentServiceClient::new(self.group.channel(1, &format!("agent-{}", facts.cluster))?);
        let report = v1::ObserveRequest { uid: facts.uid, ..report };
        Ok(client::repeated(|| async { agent.clone().observe(report.clone()).await }).await.map(drop)?)
    }

    /// Waits until the condition `Ready` of an object's present generation has a reason. Returns the object.
    pub async fn until_reason(&self, namespace: &str, name: &str, reason: &str) -> Result<Value> {
        let (api, what) = (self.objects(namespace).await?, format!("{namespace}/{name} is {reason}"));
        let found = until(&what, || async {
            let object = json!(api.get(name).await?);
            let ready = &object["status"]["conditions"][0];
            ensure!(ready["reason"] == reason && ready["observedGeneration"] == object["metadata"]["generation"], "{}", object["status"]);
            Ok(object)
        });
        found.await.with_context(|| self.bridge.as_ref().map(Process::log_tail).unwrap_or_default())
    }
}

//! A whole cluster that has joined. The agents run as processes of this machine and not in pods, but with the same arguments, files and
//! account as the pods that `roadstead join` creates.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, bail, ensure};
use k8s_openapi::api::coordination::v1::Lease;
use k8s_openapi::api::core::v1::{ConfigMap, Namespace, PersistentVolumeClaim, Pod};
use kube::api::{ListParams, PostParams};
use kube::{Api, Client};
use roadstead_tests::cli;
use roadstead_tests::group::{Group, binary};
use roadstead_tests::joined::IMAGE;
use roadstead_tests::process::{Process, until};
use roadstead_tests::testbed::{STORAGE_CLASS, WholeCluster};
use rustix::process::Signal;
use serde_json::json;

const SYSTEM: &str = "roadstead-system";
/// The name of the agent's account, Deployment and Lease.
const AGENT: &str = "roadstead-agent";
/// Texts that occur when the API server refuses a request of the agent: because of RBAC, and because of the admission policies that
/// `roadstead join` creates.
const REFUSALS: [&str; 2] =
    ["User \"system:serviceaccount:roadstead-system:roadstead-agent\" cannot", "ValidatingAdmissionPolicy 'roadstead-agent"];

/// A whole cluster and its agents.
pub(crate) struct Site {
    pub(crate) name: &'static str,
    pub(crate) cluster: WholeCluster,
    pub(crate) client: Client,
    /// The folders of the cluster's volumes, by the volumes' names.
    volumes: BTreeMap<String, PathBuf>,
    agents: BTreeMap<&'static str, Process>,
    /// The agents' log files, each with the number of bytes that have already been checked.
    logs: BTreeMap<PathBuf, usize>,
    /// The kubeconfig of the agent's account.
    kubeconfig: PathBuf,
    arguments: Vec<String>,
}

impl Site {
    pub(crate) async fn start(name: &'static str, volumes: usize) -> Result<Self> {
        Self::of(name, WholeCluster::start(name).await?, volumes).await
    }

    pub(crate) async fn of(name: &'static str, cluster: WholeCluster, volumes: usize) -> Result<Self> {
        let client = cluster.plane().client().await?;
        let mut folders = BTreeMap::new();
        for number in 0..volumes {
            let volume = format!("v{number}");
            let folder = cluster.add_volume(&volume, 20 * 1024).await?;
            folders.insert(volume, folder);
        }
        let (kubeconfig, arguments) = (PathBuf::new(), Vec::new());
        Ok(Self { name, cluster, client, volumes: folders, agents: BTreeMap::new(), logs: BTreeMap::new(), kubeconfig, arguments })
    }

    /// Joins the cluster with `roadstead join`, and waits until the agent's permissions and admission policies are in force. Tenants can move
    /// from and to the cluster through the relay at `relay`.
    pub(crate) async fn join(&mut self, group: &Group, relay: &str, flags: &[&str]) -> Result<()> {
        self.cluster.import_program(IMAGE, &binary()?)?;
        let (admin, storage) = (self.cluster.plane().kubeconfig().display().to_string(), format!("fast={STORAGE_CLASS}"));
        let kubelet = self.cluster.kubelet_folder().display().to_string();
        let arguments = [
            ["join", self.name, "--from-service", "--apply", "--kubeconfig", &admin, "--storage", &storage].as_slice(),
            &["--other-storage", STORAGE_CLASS, "--image", IMAGE, "--copy-relay", relay, "--kubelet-folder", &kubelet],
            flags,
        ]
        .concat();
        self.join_with(group, &arguments).await
    }

    /// Like [`Self::join`], with all arguments of the command.
    pub(crate) async fn join_with(&mut self, group: &Group, arguments: &[&str]) -> Result<()> {
        // Retry, because a new group supports join tokens only after its members have agreed on a higher feature level.
        let output = until(&format!("{} joins", self.name), || async { cli::run(group, 1, arguments) }).await?;
        ensure!(output.contains("secret/roadstead-agent-join created"), "{output}");
        self.kubeconfig = self.cluster.plane().kubeconfig_for_account(SYSTEM, AGENT).await?;
        self.arguments = roadstead_tests::joined::arguments_of_pods(&self.client, &group.folder().join(self.name)).await?;
        let account = self.cluster.plane().client_for_account(SYSTEM, AGENT).await?;
        let maps: Api<ConfigMap> = Api::namespaced(account, "default");
        let map: ConfigMap = serde_json::from_value(json!({"metadata": {"name": "asked"}}))?;
        until("the agent's permissions and admission policy are in force", || async {
            match maps.create(&PostParams { dry_run: true, ..PostParams::default() }, &map).await {
                Err(kube::Error::Api(status)) if status.message.contains(REFUSALS[1]) => Ok(()),
                other => bail!("{other:?}"),
            }
        })
        .await
    }

    /// Gives agents that start later these addresses of the entry, which are separated by commas.
    pub(crate) fn set_entry_addresses(&mut self, addresses: &str) {
        self.arguments.retain(|argument| !argument.starts_with("--entry-address="));
        self.arguments.extend(addresses.split(',').map(|address| format!("--entry-address={address}")));
    }

    /// Starts a replica of the agent with the same arguments as in its pod.
    pub(crate) fn start_agent(&mut self, group: &Group, replica: &'static str) -> Result<()> {
        self.start_agent_of(&binary()?, group, replica)
    }

    /// Like [`Self::start_agent`], with another program than the binary under test.
    pub(crate) fn start_agent_of(&mut self, program: &Path, group: &Group, replica: &'static str) -> Result<()> {
        let mut command = Command::new(program);
        command.arg("agent").args(&self.arguments).arg("--kubeconfig").arg(&self.kubeconfig);
        // The agent retries refused requests, and logs refusals only at level DEBUG.
        command.args(["--lease", replica, "--log-filter", "info,roadstead_agent=debug"]);
        let log = group.folder().join(format!("agent-{}-{replica}.log", self.name));
        let process = Process::start(&format!("agent {replica} of {}", self.name), &mut command, &log)?;
        self.agents.insert(replica, process);
        self.logs.entry(log).or_default();
        Ok(())
    }

    /// Stops a replica of the agent and starts a new process, as an upgrade of its Deployment does.
    pub(crate) fn replace_agent(&mut self, group: &Group, replica: &'static str) -> Result<()> {
        self.agents.remove(replica).context("the replica does not run")?.terminate()?;
        self.start_agent(group, replica)
    }

    /// Pauses the cluster's agents.
    pub(crate) fn silence(&mut self) -> Result<()> {
        self.agents.values_mut().try_for_each(|agent| agent.signal(Signal::STOP))
    }

    pub(crate) fn end_silence(&mut self) -> Result<()> {
        self.agents.values_mut().try_for_each(|agent| agent.signal(Signal::CONT))
    }

    /// The agent's active replica.
    pub(crate) async fn active(&self) -> Result<&'static str> {
        let lease = Api::<Lease>::namespaced(self.client.clone(), SYSTEM).get(AGENT).await?;
        let holder = lease.spec.and_then(|spec| spec.holder_identity).context("no replica holds the lease")?;
        self.agents.keys().find(|replica| **replica == holder).copied().with_context(|| format!("{holder} holds the lease"))
    }

    /// Kills the agent's active replica. Returns its name.
    pub(crate) async fn kill_active(&mut self) -> Result<&'static str> {
        let active = self.active().await?;
        let mut agent = self.agents.remove(active).context("the active replica does not run")?;
        agent.kill()?;
        Ok(active)
    }

    /// Kills all replicas of the agent.
    pub(crate) fn kill_agents(&mut self) -> Result<()> {
        std::mem::take(&mut self.agents).values_mut().try_for_each(Process::kill)
    }

    /// The last lines of the agents' logs.
    pub(crate) fn agent_logs(&self) -> String {
        self.agents.iter().map(|(replica, agent)| format!("agent {replica} of {}:\n{}\n", self.name, agent.log_tail())).collect()
    }

    /// Everything that the agents have logged since the last call.
    fn logged(&mut self) -> Result<String> {
        let mut all = String::new();
        for (log, read) in &mut self.logs {
            let text = std::fs::read_to_string(log)?;
            all.push_str(&text[*read..]);
            *read = text.len();
        }
        ensure!(all.contains("DEBUG"), "the agents of {} do not log at level DEBUG", self.name);
        Ok(all)
    }

    /// Checks that no request of the agents was refused since the last check.
    pub(crate) fn nothing_was_refused(&mut self) -> Result<()> {
        let logged = self.logged()?;
        let refused = logged.lines().find(|line| REFUSALS.iter().any(|refusal| line.replace('\\', "").contains(refusal)));
        ensure!(refused.is_none(), "refused in {}: {refused:?}", self.name);
        Ok(())
    }

    /// Restarts the API server, and calls `until_it_continues` to wait until the agent works again. Ignores refusals that the agents log
    /// meanwhile, because the API server refuses all requests until it has read its roles.
    pub(crate) async fn restart_api_server<F: Future<Output = Result<()>>>(
        &mut self,
        until_it_continues: impl FnOnce(Client) -> F,
    ) -> Result<()> {
        self.nothing_was_refused()?;
        self.cluster.plane_mut().restart_api_server().await?;
        until_it_continues(self.client.clone()).await?;
        self.logged().map(drop)
    }

    /// All namespaces of the cluster, with their UIDs.
    pub(crate) async fn namespaces(&self) -> Result<BTreeMap<String, String>> {
        let all = Api::<Namespace>::all(self.client.clone()).list(&ListParams::default()).await?;
        all.items.into_iter().map(|one| one.metadata.name.zip(one.metadata.uid).context("a namespace has no name or UID")).collect()
    }

    pub(crate) async fn namespaces_of(&self, tenant: &str) -> Result<Vec<String>> {
        let all: Api<Namespace> = Api::all(self.client.clone());
        let found = all.list(&ListParams::default().labels(&format!("roadstead.dev/name={tenant}"))).await?;
        Ok(found.items.into_iter().filter_map(|namespace| namespace.metadata.name).collect())
    }

    pub(crate) async fn namespace_of(&self, tenant: &str) -> Result<String> {
        let mut found = self.namespaces_of(tenant).await?;
        ensure!(found.len() == 1, "{tenant} has {found:?} in {}", self.name);
        found.pop().context("no namespace was found")
    }

    pub(crate) async fn pods_of(&self, tenant: &str) -> Result<Vec<Pod>> {
        Ok(Api::<Pod>::namespaced(self.client.clone(), &self.namespace_of(tenant).await?).list(&ListParams::default()).await?.items)
    }

    /// The UIDs of a tenant's pods. There must be exactly `count`, all of them ready.
    pub(crate) async fn ready_pods(&self, tenant: &str, count: usize) -> Result<Vec<String>> {
        let pods = self.pods_of(tenant).await?;
        let ready = pods.iter().filter(|pod| is_ready(pod)).count();
        ensure!(pods.len() == count && ready == count, "{ready} of {} pods of {tenant} are ready in {}", pods.len(), self.name);
        let mut uids: Vec<String> = pods.into_iter().filter_map(|pod| pod.metadata.uid).collect();
        uids.sort();
        Ok(uids)
    }

    pub(crate) async fn until_pods(&self, tenant: &str, count: usize) -> Result<Vec<String>> {
        until(&format!("{tenant} has {count} ready pods"), || self.ready_pods(tenant, count)).await
    }

    /// The log that a tenant has written to its volume so far.
    pub(crate) async fn written_by(&self, tenant: &str, claim: &str) -> Result<String> {
        let claims: Api<PersistentVolumeClaim> = Api::namespaced(self.client.clone(), &self.namespace_of(tenant).await?);
        let volume = claims.get(claim).await?.spec.and_then(|spec| spec.volume_name).context("the claim is not bound")?;
        let folder = self.volumes.get(&volume).with_context(|| format!("there is no volume {volume}"))?;
        Ok(std::fs::read_to_string(folder.join("log"))?)
    }
}

/// The address of a tenant's ready pod, if the cluster has one.
pub(crate) async fn ready_address(client: &Client, tenant: &str) -> Result<Option<String>> {
    let namespaces: Api<Namespace> = Api::all(client.clone());
    let found = namespaces.list(&ListParams::default().labels(&format!("roadstead.dev/name={tenant}"))).await?;
    let Some(namespace) = found.items.into_iter().find_map(|namespace| namespace.metadata.name) else { return Ok(None) };
    let pods = Api::<Pod>::namespaced(client.clone(), &namespace).list(&ListParams::default().labels("app")).await?;
    Ok(pods.items.into_iter().find(is_ready).and_then(|pod| pod.status?.pod_ip))
}

fn is_ready(pod: &Pod) -> bool {
    let conditions = pod.status.iter().flat_map(|status| status.conditions.iter().flatten());
    pod.metadata.deletion_timestamp.is_none()
        && conditions.into_iter().any(|condition| condition.type_ == "Ready" && condition.status == "True")
}

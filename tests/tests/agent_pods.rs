//! Tests of the agent's Deployment on a real node. `roadstead join` creates the Deployment; the test changes only the API server's address
//! (see [`joined::join`]). The two pods run without root on a read-only file system, read the token from mounted files, and elect a leader.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context, Result, ensure};
use futures::TryStreamExt;
use k8s_openapi::api::apps::v1::Deployment;
use k8s_openapi::api::coordination::v1::Lease;
use k8s_openapi::api::core::v1::{Namespace, Pod, Secret};
use kube::api::{DeleteParams, ListParams, LogParams, WatchEvent, WatchParams};
use kube::{Api, Client};
use roadstead_agent::identity::exchange::{Failed, Subject, enrol, new_key};
use roadstead_agent::identity::{CredentialStore, unix_now_s};
use roadstead_tests::cli;
use roadstead_tests::group::{Group, Options, SERVER_NAME};
use roadstead_tests::joined::{self, AGENT, SYSTEM};
use roadstead_tests::process::{HUNG_AFTER, retried, until};
use roadstead_tests::testbed::{GUEST_IMAGE, WholeCluster};
use serde_json::{Value, json};
use tonic::transport::{Certificate, ClientTlsConfig, Endpoint};

const NAME: &str = "eu-1";
const TOKEN: &str = "roadstead-agent-join";
const IDENTITY: &str = "roadstead-agent-identity";
const REPLICAS: usize = 3;
/// A cluster, and a class whose tenants have one pod.
const FLEET: &str = "\
apiVersion: roadstead.dev/v1
kind: Pool
metadata: {name: home}
spec: {kind: home, order: 1, policy: spread}
---
apiVersion: roadstead.dev/v1
kind: Cluster
metadata: {name: eu-1}
spec: {pool: home, provider: own, region: eu-1}
---
apiVersion: roadstead.dev/v1
kind: Class
metadata: {name: small}
spec:
  version: 1.0.0
  requests: {cpu: 20m, memory: 32Mi, pods: 2, largestPod: {cpu: 10m, memory: 16Mi}}
  podSecurity: restricted
  manifests: [small/*.yaml]
  retain: 1d
";

/// The workload of a tenant of the class.
fn workload() -> Value {
    json!({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "web"}, "spec": {
        "replicas": 1,
        "selector": {"matchLabels": {"app": "web"}},
        "template": {"metadata": {"labels": {"app": "web"}}, "spec": {
            "securityContext": {"runAsNonRoot": true, "runAsUser": 10001, "seccompProfile": {"type": "RuntimeDefault"}},
            "containers": [{
                "name": "web", "image": GUEST_IMAGE, "args": ["pause"],
                "resources": {"requests": {"cpu": "10m", "memory": "16Mi"}},
                "securityContext": {"allowPrivilegeEscalation": false, "capabilities": {"drop": ["ALL"]}},
            }],
        }},
    }})
}

/// A cluster with a node, and a placement service that the cluster's pods can reach.
struct Site {
    cluster: WholeCluster,
    group: Group,
    client: Client,
}

impl Site {
    async fn start() -> Result<Self> {
        let cluster = WholeCluster::start(NAME).await?;
        let options = Options { address: Some(cluster.plane().address().ip()), ..Options::default() };
        let group = Group::issuing_with(REPLICAS, options).await?;
        let client = cluster.plane().client().await?;
        let (fleet, small) = (group.folder().join("fleet.yaml"), group.folder().join("small"));
        std::fs::create_dir(&small)?;
        std::fs::write(small.join("web.yaml"), workload().to_string())?;
        std::fs::write(&fleet, FLEET)?;
        cli::run(&group, 1, &["apply", "-f", &fleet.display().to_string()])?;
        Ok(Self { cluster, group, client })
    }

    fn namespaced<K>(&self) -> Api<K>
    where
        K: kube::Resource<Scope = k8s_openapi::NamespaceResourceScope, DynamicType = ()>,
    {
        Api::namespaced(self.client.clone(), SYSTEM)
    }

    /// Joins the cluster with `roadstead join`, and checks the output and the number of the agent's replicas.
    async fn join(&self) -> Result<()> {
        let output = joined::join(&self.cluster, &self.group, NAME, &[]).await?;
        ensure!(output.contains("secret/roadstead-agent-join created") && !output.contains("warning"), "{output}");
        let wanted = self.namespaced::<Deployment>().get(AGENT).await?.spec.and_then(|spec| spec.replicas);
        ensure!(wanted == Some(2), "{wanted:?} replicas are wanted");
        Ok(())
    }

    /// The agent's pods, by name.
    async fn pods(&self) -> Result<BTreeMap<String, Pod>> {
        let params = ListParams::default().labels(&format!("app.kubernetes.io/name={AGENT}"));
        let pods = self.namespaced::<Pod>().list(&params).await?.items;
        pods.into_iter().map(|pod| Ok((pod.metadata.name.clone().context("a pod has no name")?, pod))).collect()
    }

    /// Waits until both of the agent's pods run and no other pod exists.
    async fn until_both_run(&self) -> Result<BTreeMap<String, Pod>> {
        until("both of the agent's pods run", || async {
            let pods = self.pods().await?;
            let running = pods.values().filter(|pod| is_ready(pod)).count();
            ensure!(pods.len() == 2 && running == 2, "{running} of {:?} run", statuses(pods.values()));
            Ok(pods)
        })
        .await
    }

    /// Which of these pods holds the lease.
    async fn leading(&self, pods: &BTreeMap<String, Pod>) -> Result<String> {
        let lease = self.namespaced::<Lease>().get(AGENT).await?;
        let holder = lease.spec.and_then(|spec| spec.holder_identity).context("no pod holds the lease")?;
        pods.keys().find(|name| holder_identity(name) == holder).cloned().with_context(|| format!("{holder} holds the lease"))
    }

    /// Deletes the leading pod, as a rollout does. Returns all holders of the lease in order, from the deleted pod to the next pod.
    async fn end_leader(&self, leading: &str) -> Result<Vec<String>> {
        let leases: Api<Lease> = self.namespaced();
        let version = leases.get(AGENT).await?.metadata.resource_version.context("the lease has no resource version")?;
        let params = WatchParams::default().fields(&format!("metadata.name={AGENT}"));
        let mut changes = std::pin::pin!(leases.watch(&params, &version).await?);
        self.namespaced::<Pod>().delete(leading, &DeleteParams::default()).await?;
        let mut holders = vec![holder_identity(leading)];
        while holders.iter().all(|holder| *holder == holder_identity(leading) || holder.is_empty()) {
            let change = tokio::time::timeout(HUNG_AFTER, changes.try_next()).await.context("no other pod takes the lease")??;
            match change {
                Some(WatchEvent::Modified(lease)) => holders.push(lease.spec.and_then(|spec| spec.holder_identity).unwrap_or_default()),
                Some(WatchEvent::Bookmark(_)) => {}
                other => anyhow::bail!("{other:?}"),
            }
        }
        holders.dedup();
        Ok(holders)
    }

    /// Waits until `fits` returns `true` for the reported status of the cluster.
    async fn until_reported(&self, what: &str, fits: impl Fn(&Value) -> bool) -> Result<()> {
        until(what, || async {
            let shown = cli::run(&self.group, 1, &["get", "cluster", NAME, "-o", "json"])?;
            let status = serde_json::from_str::<Value>(&shown)?["status"].take();
            ensure!(fits(&status), "{status}");
            Ok(())
        })
        .await
    }

    /// Places a tenant, and waits until it runs. Returns the UID of its pod.
    async fn place(&self, tenant: &str) -> Result<String> {
        let file = self.group.folder().join("tenant.yaml");
        let spec = "{owner: acme-gmbh, class: small@1.0.0}";
        std::fs::write(&file, format!("apiVersion: roadstead.dev/v1\nkind: Tenant\nmetadata: {{name: {tenant}}}\nspec: {spec}\n"))?;
        cli::run(&self.group, 1, &["apply", "-f", &file.display().to_string(), "--wait", "--timeout", "300s"])?;
        self.pod_of(tenant).await
    }

    /// The UID of a tenant's only pod, which must be ready.
    async fn pod_of(&self, tenant: &str) -> Result<String> {
        let namespaces: Api<Namespace> = Api::all(self.client.clone());
        let found = namespaces.list(&ListParams::default().labels(&format!("roadstead.dev/name={tenant}"))).await?;
        let home = found.items.into_iter().next().and_then(|home| home.metadata.name).context("the tenant has no namespace")?;
        let pods = Api::<Pod>::namespaced(self.client.clone(), &home).list(&ListParams::default()).await?.items;
        ensure!(pods.len() == 1 && is_ready(&pods[0]), "{tenant}: {:?}", statuses(&pods));
        pods.into_iter().next().and_then(|pod| pod.metadata.uid).context("a pod has no UID")
    }

    /// Checks that the agent has its own certificate, and that the join token cannot be used again.
    async fn check_the_token_is_used(&self) -> Result<()> {
        let stored = CredentialStore::secret(self.client.clone(), SYSTEM, IDENTITY).load().await.map_err(anyhow::Error::msg)?;
        let validity = stored.context("no certificate is stored")?.validity(NAME).map_err(anyhow::Error::msg)?;
        ensure!(!validity.has_ended(unix_now_s()), "the certificate ended at {}", validity.end());

        let mounted = self.namespaced::<Secret>().get(TOKEN).await?.data.context("a token has no data")?;
        let text = |key: &str| -> Result<String> { Ok(String::from_utf8(mounted.get(key).context("the Secret lacks a key")?.0.clone())?) };
        let (token, authorities) = (text("token")?, text("ca.crt")?);
        let system = Api::<Namespace>::all(self.client.clone()).get("kube-system").await?;
        let subject = Subject { cluster: NAME, uid: &system.metadata.uid.context("a namespace has no UID")? };
        let tls = ClientTlsConfig::new().ca_certificate(Certificate::from_pem(authorities)).domain_name(SERVER_NAME);
        let replica = Endpoint::from_shared(format!("https://{}", self.group.replica(1).client))?.tls_config(tls)?;
        let again = enrol(&[replica], subject, &token, &new_key().map_err(anyhow::Error::msg)?).await;
        let refused = matches!(&again, Err(Failed::Refused(why)) if why.contains("was used already"));
        ensure!(refused, "{:?}", again.map(|credentials| credentials.validity(NAME)));
        Ok(())
    }

    /// Checks that no container in the agent's namespace failed or restarted, and that no agent logged an error.
    async fn check_nothing_failed(&self) -> Result<()> {
        let pods: Api<Pod> = self.namespaced();
        for pod in pods.list(&ListParams::default()).await? {
            let containers = pod.status.iter().flat_map(|status| status.container_statuses.iter().flatten());
            for container in containers {
                let states = [&container.state, &container.last_state];
                let ends = states.into_iter().flatten().filter_map(|state| state.terminated.as_ref());
                let failed = ends.filter(|end| end.exit_code != 0).count();
                ensure!(container.restart_count == 0 && failed == 0, "{:?}: {container:?}", pod.metadata.name);
            }
        }
        for name in self.pods().await?.into_keys() {
            // A pod is ready before its process has written anything.
            let log = until("the agent has begun its log", || async {
                Some(pods.logs(&name, &LogParams::default()).await?).filter(|log| log.contains("INFO")).context("it has no INFO line")
            })
            .await?;
            let error = log.lines().find(|line| line.contains("ERROR"));
            ensure!(error.is_none(), "{name} has logged {error:?}");
        }
        Ok(())
    }

    /// The status and the last log lines of the agent's pods.
    async fn logs(&self) -> String {
        let (pods, mut all) = (self.pods().await.unwrap_or_default(), String::new());
        for (name, pod) in &pods {
            all.push_str(&format!("{name}: {:?}\n", statuses([pod])));
            for previous in [true, false] {
                let params = LogParams { previous, tail_lines: Some(40), ..LogParams::default() };
                // Ignore errors, because there may be no previous container.
                all.push_str(&self.namespaced::<Pod>().logs(name, &params).await.unwrap_or_default());
            }
        }
        all
    }
}

/// The identity of a pod's agent in the lease: the pod's name and the process id.
fn holder_identity(pod: &str) -> String {
    format!("{pod}-1")
}

fn is_ready(pod: &Pod) -> bool {
    let conditions = pod.status.iter().flat_map(|status| status.conditions.iter().flatten());
    pod.metadata.deletion_timestamp.is_none()
        && conditions.into_iter().any(|condition| condition.type_ == "Ready" && condition.status == "True")
}

fn statuses<'a>(pods: impl IntoIterator<Item = &'a Pod>) -> Vec<(Option<&'a str>, Value)> {
    let described = |pod: &'a Pod| {
        let status = pod.status.clone().unwrap_or_default();
        (
            pod.metadata.name.as_deref(),
            json!({"phase": status.phase, "conditions": status.conditions, "containers": status.container_statuses}),
        )
    };
    pods.into_iter().map(described).collect()
}

/// Checks that a pod has the restrictions that `roadstead join` sets.
fn is_confined(pod: &Pod) -> Result<()> {
    let spec = serde_json::to_value(&pod.spec)?;
    let (own, container) = (&spec["securityContext"], &spec["containers"][0]);
    ensure!((&own["runAsUser"], &own["runAsNonRoot"]) == (&json!(65532), &json!(true)), "{own}");
    ensure!(container["securityContext"]["readOnlyRootFilesystem"] == true, "{container}");
    // The node must use the imported image, because no registry has it.
    ensure!(container["imagePullPolicy"] == "IfNotPresent", "{container}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_agent_runs_in_the_pods_that_joining_creates() -> Result<()> {
    let site = Site::start().await?;
    match live(&site).await {
        Ok(()) => Ok(()),
        Err(error) => anyhow::bail!("{error:#}\n{}", site.logs().await),
    }
}

async fn live(site: &Site) -> Result<()> {
    site.join().await?;
    let pods = site.until_both_run().await?;
    pods.values().try_for_each(is_confined)?;
    site.until_reported("the agent has reported its cluster", |status| {
        let (info, contact) = (&status["info"], &status["lastContact"]);
        let version = info["version"].as_str().is_some_and(|version| version.starts_with("v1."));
        let contact = contact.as_str().is_some_and(|contact| contact != "unknown");
        status["state"] == "Active" && version && contact && info["agent"] == env!("CARGO_PKG_VERSION") && info["readyNodes"] == 1
    })
    .await?;
    site.check_the_token_is_used().await?;
    let runs = site.place("one").await?;
    site.check_nothing_failed().await?;

    // The other pod takes over with the stored certificate, after the token and the pod that used it are deleted.
    site.namespaced::<Secret>().delete(TOKEN, &DeleteParams::default()).await?;
    site.cluster.let_pods_start(false).await?;
    let first = until("one of the pods holds the lease", || site.leading(&pods)).await?;
    site.namespaced::<Pod>().delete(&first, &DeleteParams::default().grace_period(0)).await?;
    let others: BTreeMap<String, Pod> = pods.into_iter().filter(|(name, _)| *name != first).collect();
    let second = until("the other pod holds the lease", || site.leading(&others)).await?;
    site.cluster.let_pods_start(true).await?;
    site.place("two").await?;
    ensure!(site.pod_of("one").await? == runs, "the first tenant's pod was replaced");

    // The pod that replaces the first pod works without a token.
    let pods = site.until_both_run().await?;
    let names: BTreeSet<&String> = pods.keys().collect();
    ensure!(names.contains(&second) && !names.contains(&first), "{names:?}");
    pods.values().try_for_each(is_confined)?;
    // The first pod left its check of the policies unfinished; the next check must still succeed.
    site.until_reported("the agent reports whether network policies are enforced", |status| {
        let found = &status["details"]["networkPolicies"];
        (&found["ingress"], &found["egress"]) == (&json!("Enforced"), &json!("Enforced"))
    })
    .await?;
    // The second pod must keep the lease, unless it was stalled so long that it lost the lease.
    let leading = until("one of the pods holds the lease", || site.leading(&pods)).await?;
    if leading != second {
        until("the previous holder logs that it has lost the lease", || async {
            let log = site.namespaced::<Pod>().logs(&second, &LogParams::default()).await?;
            ensure!(log.contains("has lost the lease"), "{leading} leads instead of {second}");
            Ok(())
        })
        .await?;
    }

    // A deleted leader releases the lease when it ends, so that the other pod takes over without waiting for the lease to expire.
    // The lease of a stalled leader expires instead.
    retried("the lease is handed over", async |_| {
        let pods = site.until_both_run().await?;
        site.cluster.let_pods_start(false).await?;
        let leading = until("one of the pods holds the lease", || site.leading(&pods)).await?;
        let other = pods.keys().find(|name| **name != leading).context("there is no other pod")?;
        let holders = site.end_leader(&leading).await;
        site.cluster.let_pods_start(true).await?;
        let holders = holders?;
        ensure!(holders == [holder_identity(&leading), String::new(), holder_identity(other)], "{holders:?}");
        Ok(())
    })
    .await?;
    site.until_both_run().await?;
    site.check_nothing_failed().await
}

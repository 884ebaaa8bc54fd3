//! Tests how the agent detects whether its cluster enforces network policies, and which ports `network.open` opens. The test uses a real node, which enforces no policies. To
//! simulate enforcement, the test adds routing rules to the pods' network namespaces, for all ports that the policies do not allow.

mod open_ports;

use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, bail, ensure};
use k8s_openapi::api::apps::v1::Deployment;
use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::api::networking::v1::NetworkPolicy;
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use kube::api::{DeleteParams, ListParams, PostParams};
use kube::{Api, Client};
use roadstead_agent::probe::{DIALER, LISTENER, NO_EGRESS_PORT, NO_INGRESS_PORT, OPEN_PORT, Probe};
use roadstead_core::model::Enforced;
use roadstead_tests::group::binary;
use roadstead_tests::process::until;
use roadstead_tests::testbed::WholeCluster;
use serde_json::json;

const SYSTEM: &str = "roadstead-system";
const IMAGE: &str = "testbed.local/roadstead:1";
const CLASS: &str = "\
apiVersion: roadstead.dev/v1
kind: Class
metadata: {name: empty}
spec:
  version: 1.0.0
  requests: {cpu: 1, memory: 1Gi, pods: 1, largestPod: {cpu: 1, memory: 1Gi}}
  retain: 1d
";

fn path(path: &Path) -> String {
    path.display().to_string()
}

fn roadstead(arguments: &[&str]) -> Result<()> {
    let output = Command::new(binary()?).args(arguments).output().context("failed to run roadstead")?;
    ensure!(output.status.success(), "roadstead {arguments:?}: {}", String::from_utf8_lossy(&output.stderr));
    Ok(())
}

/// A cluster that has joined, and a client with the agent's account. The agent itself does not run.
async fn joined() -> Result<(WholeCluster, Client)> {
    let cluster = WholeCluster::start("probed").await?;
    let program = binary()?;
    cluster.import_program(IMAGE, &program)?;
    let folder = tempfile::tempdir()?;
    let (class, pki) = (folder.path().join("class.yaml"), folder.path().join("pki"));
    std::fs::write(&class, CLASS)?;
    roadstead(&["pki", "init", "--dir", &path(&pki)])?;
    let kubeconfig = path(cluster.plane().kubeconfig());
    let server = ["--server", "r1.example.com:7420", "--image", IMAGE];
    let files = ["-f", &path(&class), "--pki", &path(&pki), "--apply", "--kubeconfig", &kubeconfig];
    roadstead(&[["join", "eu-1"].as_slice(), &server, &files].concat())?;
    let admin = cluster.plane().client().await?;
    Api::<Deployment>::namespaced(admin, SYSTEM).delete("roadstead-agent", &DeleteParams::default()).await?;
    let account = cluster.plane().client_for_account(SYSTEM, "roadstead-agent").await?;
    Ok((cluster, account))
}

/// The ports that a policy allows.
async fn allowed(client: &Client, name: &str) -> Result<Vec<u16>> {
    let policy = Api::<NetworkPolicy>::namespaced(client.clone(), SYSTEM).get(name).await?.spec.context("a policy has no spec")?;
    let incoming = policy.ingress.into_iter().flatten().flat_map(|rule| rule.ports.unwrap_or_default());
    let outgoing = policy.egress.into_iter().flatten().flat_map(|rule| rule.ports.unwrap_or_default());
    let number = |port: IntOrString| if let IntOrString::Int(port) = port { u16::try_from(port).ok() } else { None };
    Ok(incoming.chain(outgoing).filter_map(|port| number(port.port?)).collect())
}

/// The routing rules in the network namespace of a pod.
pub(crate) struct RoutingRules {
    pub(crate) network: String,
}

impl RoutingRules {
    /// By default, the rule for local addresses comes first. Moves this rule back, so that added rules take effect.
    pub(crate) fn of(cluster: &WholeCluster, address: &str) -> Result<Self> {
        let rules = Self { network: format!("--net={}", cluster.network_of(address)?.display()) };
        rules.add(&["pref", "100", "lookup", "local"])?;
        rules.run("del", &["pref", "0"])?;
        Ok(rules)
    }

    pub(crate) fn add(&self, rule: &[&str]) -> Result<()> {
        self.run("add", rule)
    }

    fn run(&self, verb: &str, rule: &[&str]) -> Result<()> {
        let output =
            Command::new("nsenter").args([&self.network, "ip", "rule", verb]).args(rule).output().context("failed to run nsenter")?;
        ensure!(output.status.success(), "ip rule {verb} {rule:?}: {}", String::from_utf8_lossy(&output.stderr));
        Ok(())
    }
}

/// Waits until a pod has an address, and then enforces the pod's policy with routing rules.
async fn enforce(cluster: &WholeCluster, client: &Client, name: &str, incoming: bool) -> Result<()> {
    let pods: Api<Pod> = Api::namespaced(client.clone(), SYSTEM);
    let address = until(&format!("{name} has an address"), || async {
        let pod = pods.get_opt(name).await?.context("the pod does not exist")?;
        pod.status.and_then(|status| status.pod_ip).context("the pod has no address")
    })
    .await?;
    let rules = RoutingRules::of(cluster, &address)?;
    let open = allowed(client, name).await?;
    for port in [OPEN_PORT, NO_INGRESS_PORT, NO_EGRESS_PORT].into_iter().filter(|port| !open.contains(port)) {
        let port = port.to_string();
        let from: &[&str] = if incoming { &["iif", "eth0"] } else { &[] };
        rules.add(&[["pref", "1"].as_slice(), from, &["ipproto", "tcp", "dport", &port, "prohibit"]].concat())?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn the_agent_detects_whether_network_policies_are_enforced() -> Result<()> {
    let (cluster, account) = joined().await?;
    let admin = cluster.plane().client().await?;
    let probe = Probe::new(account.clone(), SYSTEM, IMAGE);

    let found = probe.run_once().await;
    assert_eq!((found.ingress, found.egress, found.why.as_str()), (Enforced::No, Enforced::No, ""), "the node's bridge enforces no policy");

    let (found, listener, dialer) =
        tokio::join!(probe.run_once(), enforce(&cluster, &admin, LISTENER, true), enforce(&cluster, &admin, DIALER, false));
    listener.context("the policy for incoming connections is not enforced")?;
    dialer.context("the policy for outgoing connections is not enforced")?;
    assert_eq!((found.ingress, found.egress, found.why.as_str()), (Enforced::Yes, Enforced::Yes, ""));

    let left = Api::<Pod>::namespaced(admin.clone(), SYSTEM).list(&ListParams::default().labels("roadstead.dev/probe")).await?;
    assert_eq!(left.items.len(), 0, "the check has left pods behind");

    let found = Probe::new(account.clone(), SYSTEM, "testbed.local/unknown:1").run_once().await;
    assert_eq!((found.ingress, found.egress), (Enforced::Unknown, Enforced::Unknown));
    assert!(found.why.contains("ErrImagePull") || found.why.contains("ImagePullBackOff"), "{}", found.why);

    check_the_account_creates_no_other_pods(&account).await?;
    open_ports::only_the_opened_port_accepts_the_named_client(&cluster).await
}

/// Checks that the agent's account can create only the two pods of this check, and that these pods cannot read Secrets.
async fn check_the_account_creates_no_other_pods(account: &Client) -> Result<()> {
    let pods: Api<Pod> = Api::namespaced(account.clone(), SYSTEM);
    let spec = |more: serde_json::Value| {
        let mut pod = json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": LISTENER}, "spec": {
            "automountServiceAccountToken": false,
            "securityContext": {"runAsNonRoot": true, "runAsUser": 65532, "seccompProfile": {"type": "RuntimeDefault"}},
            "containers": [{"name": "c", "image": IMAGE, "securityContext": {"allowPrivilegeEscalation": false, "capabilities": {"drop": ["ALL"]}}}],
        }});
        for (at, value) in more.as_object().into_iter().flatten() {
            let (place, field) = at.rsplit_once('/').expect("the key is a path");
            pod.pointer_mut(place).expect("the field exists")[field] = value.clone();
        }
        pod
    };
    let secret = json!([{"secretRef": {"name": "roadstead-agent-identity"}}]);
    let dry = PostParams { dry_run: true, ..PostParams::default() };
    for (what, pod) in [
        ("another name", spec(json!({"/metadata/name": "mine"}))),
        ("an account", spec(json!({"/spec/automountServiceAccountToken": true}))),
        ("a secret", spec(json!({"/spec/containers/0/envFrom": secret}))),
    ] {
        match pods.create(&dry, &serde_json::from_value(pod)?).await {
            Err(kube::Error::Api(status)) if status.message.contains("no tenant's") => {}
            other => bail!("{what}: {other:?}"),
        }
    }
    pods.create(&dry, &serde_json::from_value(spec(json!({})))?).await.map(drop).context("the check's own pod is refused")
}

//! Tests how the agent detects whether its cluster enforces network policies, and which ports `network.open` opens.

mod open_ports;

use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, bail, ensure};
use k8s_openapi::api::apps::v1::Deployment;
use k8s_openapi::api::core::v1::Pod;
use kube::api::{DeleteParams, ListParams, PostParams};
use kube::{Api, Client};
use roadstead_agent::probe::{LISTENER, Probe};
use roadstead_core::model::Enforced;
use roadstead_tests::group::binary;
use roadstead_tests::testbed::WholeCluster;
use serde_json::json;

const SYSTEM: &str = "roadstead-system";
const AGENT: &str = "roadstead-agent";
const IMAGE: &str = "testbed.local/roadstead:1";
const MISSING_IMAGE: &str = "testbed.local/unknown:1";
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
    // An agent would run the same check, with the same pods. Without an image, it cannot start before its Deployment is deleted.
    let server = ["--server", "r1.example.com:7420", "--image", MISSING_IMAGE];
    let files = ["-f", &path(&class), "--pki", &path(&pki), "--apply", "--kubeconfig", &kubeconfig];
    roadstead(&[["join", "eu-1"].as_slice(), &server, &files].concat())?;
    Api::<Deployment>::namespaced(cluster.plane().client().await?, SYSTEM).delete(AGENT, &DeleteParams::default()).await?;
    let account = cluster.plane().client_for_account(SYSTEM, AGENT).await?;
    Ok((cluster, account))
}

#[tokio::test(flavor = "multi_thread")]
async fn the_agent_detects_whether_network_policies_are_enforced() -> Result<()> {
    let (mut cluster, account) = joined().await?;
    let admin = cluster.plane().client().await?;
    let probe = Probe::new(account.clone(), SYSTEM, IMAGE);

    let found = probe.run_once().await;
    assert_eq!((found.ingress, found.egress, found.why.as_str()), (Enforced::Yes, Enforced::Yes, ""));

    let left = Api::<Pod>::namespaced(admin.clone(), SYSTEM).list(&ListParams::default().labels("roadstead.dev/probe")).await?;
    assert_eq!(left.items.len(), 0, "the check has left pods behind");

    let found = Probe::new(account.clone(), SYSTEM, MISSING_IMAGE).run_once().await;
    assert_eq!((found.ingress, found.egress), (Enforced::Unknown, Enforced::Unknown));
    assert!(found.why.contains("ErrImagePull") || found.why.contains("ImagePullBackOff"), "{}", found.why);

    check_the_account_creates_no_other_pods(&account).await?;
    open_ports::only_the_opened_port_accepts_the_named_client(&cluster).await?;

    cluster.stop_enforcing_policies();
    let found = probe.run_once().await;
    assert_eq!((found.ingress, found.egress, found.why.as_str()), (Enforced::No, Enforced::No, ""));
    Ok(())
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

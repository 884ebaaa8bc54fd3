//! Sends traffic to the ports of a tenant whose class has `network.open`. The test turns the rendered policies into routing rules.

use std::net::SocketAddr;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::api::networking::v1::NetworkPolicy;
use kube::api::ListParams;
use kube::{Api, ResourceExt};
use roadstead_tests::group::binary;
use roadstead_tests::http;
use roadstead_tests::process::until;
use roadstead_tests::testbed::{WholeCluster, programs};
use serde_json::{Value, json};

use crate::network_policies::RoutingRules;

/// The pod's port that is open for the test's address.
const OPEN: u16 = 8001;
/// The pod's ports that are open for other addresses, and for none.
const CLOSED: [u16; 2] = [8002, 8003];
/// How long a closed port gets to answer. Packets to such a port are dropped.
const SILENCE: Duration = Duration::from_secs(2);

pub(crate) async fn only_the_opened_port_accepts_the_named_client(cluster: &WholeCluster) -> Result<()> {
    create_tenant(cluster)?;
    let client = cluster.plane().client().await?;
    let (pod, address) = until("the tenant's pod has an address", || async {
        let pod = Api::<Pod>::all(client.clone()).list(&ListParams::default().labels("app=store")).await?.items.pop().context("no pod")?;
        let address = pod.status.as_ref().and_then(|status| status.pod_ip.clone()).context("the pod has no address")?;
        Ok((pod, address))
    })
    .await?;
    let host = address.parse()?;
    let get = |port| http::get(SocketAddr::new(host, port), "/");
    for port in [OPEN].into_iter().chain(CLOSED) {
        until("the port answers while no policy is enforced", || get(port)).await?;
    }

    let rules = RoutingRules::of(cluster, &address)?;
    let policies = Api::<NetworkPolicy>::namespaced(client, &pod.namespace().unwrap_or_default()).list(&ListParams::default()).await?;
    let limits_pod = |policy: &Value| selects(policy, &pod) && list(&policy["policyTypes"]).any(|kind| kind == "Ingress");
    let policies: Vec<Value> = policies.iter().map(|policy| json!(policy.spec)).filter(limits_pod).collect();
    ensure!(!policies.is_empty(), "no policy limits the pod");
    for (from, port) in policies.iter().flat_map(|policy| list(&policy["ingress"])).flat_map(allowed) {
        rules.add(&["pref", "1", "iif", "eth0", "from", &from, "ipproto", "tcp", "dport", &port, "lookup", "local"])?;
    }
    rules.add(&["pref", "2", "iif", "eth0", "ipproto", "tcp", "prohibit"])?;
    until("the open port answers", || get(OPEN)).await?;
    for port in CLOSED {
        ensure!(!matches!(tokio::time::timeout(SILENCE, get(port)).await, Ok(Ok(_))), "port {port} is open");
    }
    Ok(())
}

/// Creates the objects that `roadstead render` prints.
fn create_tenant(cluster: &WholeCluster) -> Result<()> {
    let folder = tempfile::tempdir()?;
    let documents = include_str!("open_ports.yaml").replace("CLIENT", &cluster.plane().address().ip().to_string());
    std::fs::write(folder.path().join("tenant.yaml"), documents)?;
    std::fs::write(folder.path().join("store.yaml"), include_str!("store.yaml"))?;
    let run = |command: &mut Command| {
        let output = command.current_dir(folder.path()).output()?;
        ensure!(output.status.success(), "{command:?}: {}", String::from_utf8_lossy(&output.stderr));
        Ok(output.stdout)
    };
    std::fs::write(folder.path().join("objects.yaml"), run(Command::new(binary()?).args(["render", "-f", "tenant.yaml"]))?)?;
    let mut kubectl = Command::new(programs().join("kubectl"));
    run(kubectl
        .args(["create", "--validate=false", "--cache-dir=.", "-f", "objects.yaml", "--kubeconfig"])
        .arg(cluster.plane().kubeconfig()))
    .map(drop)
}

fn list(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().into_iter().flatten()
}

fn selects(policy: &Value, pod: &Pod) -> bool {
    let mut labels = policy["podSelector"]["matchLabels"].as_object().into_iter().flatten();
    labels.all(|(key, value)| pod.labels().get(key).map(String::as_str) == value.as_str())
}

/// The addresses and ports that a rule allows. The test is no pod, so selectors of pods and namespaces do not match it.
fn allowed(rule: &Value) -> Vec<(String, String)> {
    let blocks = list(&rule["from"]).filter_map(|peer| peer["ipBlock"]["cidr"].as_str());
    let blocks: Vec<&str> = if list(&rule["from"]).count() == 0 { vec!["0.0.0.0/0"] } else { blocks.collect() };
    let ports = list(&rule["ports"]).map(|port| port["port"].to_string());
    let ports: Vec<String> = if list(&rule["ports"]).count() == 0 { vec!["1-65534".to_owned()] } else { ports.collect() };
    blocks.iter().flat_map(|block| ports.iter().map(|port| ((*block).to_owned(), port.clone()))).collect()
}

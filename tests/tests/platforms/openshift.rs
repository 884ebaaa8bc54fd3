//! A cluster with two traits of OpenShift: it assigns the users of tenants' pods, and its DNS pods listen on port 5353.

use std::net::SocketAddr;

use anyhow::{Context, Result, ensure};
use kube::ResourceExt;
use roadstead_tests::http;
use roadstead_tests::process::until;
use roadstead_tests::testbed::{Options, WholeCluster};
use serde_json::json;

use crate::real_clusters::site::{Site, ready_address};

/// The user that openshift.yaml assigns.
const USER: u32 = 1_000_680_000;
const DNS_NAMESPACE: &str = "openshift-dns";

pub(super) async fn start(name: &'static str) -> Result<Site> {
    let flags = ["--feature-gates=MutatingAdmissionPolicy=true", "--runtime-config=admissionregistration.k8s.io/v1beta1=true"];
    let cluster =
        WholeCluster::start_with(name, Options { api_server_flags: flags.map(str::to_owned).into(), ..Options::default() }).await?;
    cluster.kubectl(&["create", "--validate=false", "-f", concat!(env!("CARGO_MANIFEST_DIR"), "/tests/platforms/openshift.yaml")])?;
    Site::of(name, cluster, 1).await
}

pub(super) async fn the_gate_has_the_assigned_user(site: &Site, tenant: &str) -> Result<()> {
    let gate = site.pods_of(tenant).await?.into_iter().find(|pod| pod.name_any().starts_with(roadstead_class::GATE));
    let spec = json!(gate.context("no gate runs")?.spec);
    ensure!(spec["securityContext"]["runAsUser"] == USER, "{spec}");
    Ok(())
}

/// Connects from the tenant's pod by TCP.
pub(super) async fn the_tenant_reaches_only_the_port_of_dns(site: &Site, tenant: &str) -> Result<()> {
    site.cluster.kubectl(&["-n", DNS_NAMESPACE, "wait", "--for=condition=Available", "--timeout=300s", "deployment/dns"])?;
    let dns = site.cluster.kubectl(&["-n", DNS_NAMESPACE, "get", "pods", "-o", "jsonpath={.items[0].status.podIP}"])?;
    let pod = site.cluster.network_of(&ready_address(&site.client, tenant).await?.context("the tenant has no ready pod")?)?;
    let ask = |port: u16| pod.run(&format!("curl --max-time 30 --noproxy '*' {dns}:{port}"));
    until("the port of the DNS answers", || async { ask(5353) }).await?;
    until("the other port answers this machine", || http::get(SocketAddr::new(dns.parse().expect("an address"), 9154), "/")).await?;
    until("the other port is closed", || async { ask(9154).err().context("it is open") }).await.map(drop)
}

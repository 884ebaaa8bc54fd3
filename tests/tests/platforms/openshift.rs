//! A cluster with two traits of OpenShift: it assigns the users of tenants' pods, and its DNS pods listen on port 5353.

use std::process::Command;

use anyhow::{Context, Result, ensure};
use k8s_openapi::api::networking::v1::NetworkPolicy;
use kube::api::ListParams;
use kube::{Api, ResourceExt};
use roadstead_tests::process::until;
use roadstead_tests::testbed::{Options, WholeCluster};
use serde_json::json;

use crate::installed::artefacts::run;
use crate::network_policies::RoutingRules;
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

/// Turns the tenant's policies for the namespace of the DNS into routing rules, and connects from the tenant's pod by TCP.
pub(super) async fn the_tenant_reaches_only_the_port_of_dns(site: &Site, tenant: &str) -> Result<()> {
    site.cluster.kubectl(&["-n", DNS_NAMESPACE, "wait", "--for=condition=Available", "--timeout=300s", "deployment/dns"])?;
    let dns = site.cluster.kubectl(&["-n", DNS_NAMESPACE, "get", "pods", "-o", "jsonpath={.items[0].status.podIP}"])?;
    let rules = RoutingRules::of(&site.cluster, &ready_address(&site.client, tenant).await?.context("the tenant has no ready pod")?)?;
    let ask =
        async |port: u16| run(Command::new("nsenter").args([&rules.network, "curl", "-m30", "--noproxy", "*", &format!("{dns}:{port}")]));
    until("the other port answers while no policy is enforced", || ask(9154)).await?;

    let policies: Api<NetworkPolicy> = Api::namespaced(site.client.clone(), &site.namespace_of(tenant).await?);
    let peer = json!({"namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": DNS_NAMESPACE}}});
    let egress = policies.list(&ListParams::default()).await?.into_iter().filter_map(|policy| policy.spec?.egress).flatten();
    for port in egress.filter(|rule| rule.to.iter().flatten().any(|to| json!(to) == peer)).filter_map(|rule| rule.ports).flatten() {
        let (protocol, port) = (port.protocol.unwrap_or_default().to_lowercase(), json!(port.port).to_string());
        rules.add(&["pref", "1", "to", &dns, "ipproto", &protocol, "dport", &port, "lookup", "main"])?;
    }
    rules.add(&["pref", "2", "to", &dns, "ipproto", "tcp", "prohibit"])?;
    ensure!(ask(9154).await.is_err(), "the other port is open");
    until("the port of the DNS answers", || ask(5353)).await.map(drop)
}

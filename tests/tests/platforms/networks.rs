//! A network without IPv4, and an API server behind a bastion.

use std::process::Command;

use anyhow::{Result, ensure};
use roadstead_controllers::kube_api::connect;
use roadstead_tests::group::{self, Group, binary};
use roadstead_tests::process::{Process, free_address, until};
use roadstead_tests::testbed::{ControlPlane, Options};
use serde_json::json;

use crate::installed::artefacts::run;
use crate::spillover::management::flattened;

const CHART: &str = include_str!("../../../deploy/helm/roadstead/templates/_pod.tpl");

#[tokio::test]
async fn replicas_with_the_listeners_of_the_chart_form_a_group_without_ipv4() -> Result<()> {
    let group = Group::empty(group::Options::default())?;
    let set_up = "ip link set lo up; ip -4 address flush lo; ip address add 2001:db8::1 dev lo nodad; echo ready; exec sleep 900";
    let network =
        Process::start("network", Command::new("unshare").args(["--net", "sh", "-ec", set_up]), &group.folder().join("network.log"))?;
    until("the network exists", || async {
        ensure!(network.log_tail().contains("ready"), "{}", network.log_tail());
        Ok(())
    })
    .await?;
    let inside = |program: &str, arguments: &str| {
        let mut command = Command::new("nsenter");
        command.args([&format!("--net=/proc/{}/ns/net", network.id()), program]).args(arguments.split(' ')).current_dir(group.folder());
        command
    };
    let identity = |name: &str| format!("--ca=pki/ca-bundle.crt --cert=pki/{name}.crt --key=pki/{name}.key");
    let listeners: Vec<&str> = CHART.split_whitespace().filter(|word| word.starts_with("--listen-")).collect();
    let (roadstead, mut replicas) = (binary()?.display().to_string(), Vec::new());
    for (name, ports) in [("r1", ":742"), ("r2", ":743")] {
        group.pki(&["issue", "replica", name])?;
        let (address, own) = (format!("[2001:db8::1]{ports}"), identity(&format!("replica-{name}")) + " --crl=pki/crl.pem");
        let verb = if replicas.is_empty() { "init".to_owned() } else { format!("join --via=[2001:db8::1]:7421 {own}") };
        let create = format!("server {verb} --data={name} --client-address={address}0 --peer-address={address}1");
        until("the replica has its folder", || async { run(&mut inside(&roadstead, &create)) }).await?;
        let start = format!("server run --data={name} {own} {}", listeners.join(" ").replace(":742", ports));
        replicas.push(Process::start(name, &mut inside(&roadstead, &start), &group.folder().join(format!("{name}.log")))?);
        until("the replica is ready", || async { run(&mut inside("curl", &format!("--fail --noproxy * http://{address}2/readyz"))) })
            .await?;
    }
    let pool = json!({"apiVersion": "roadstead.dev/v1", "kind": "Pool", "metadata": {"name": "home"}, "spec": {"kind": "home"}});
    std::fs::write(group.folder().join("pool.json"), pool.to_string())?;
    run(&mut inside(&roadstead, &format!("apply -f pool.json --timeout=300s --server=[2001:db8::1]:7430 {}", identity("admin-test"))))
        .map(drop)
}

#[tokio::test]
async fn an_api_server_is_reached_through_the_socks_proxy_of_a_kubeconfig() -> Result<()> {
    let (plane, port) = (ControlPlane::start(Options { controllers: false, ..Options::default() }).await?, free_address()?.port());
    let (mut config, file) = (flattened(plane.kubeconfig())?, plane.folder().join("bastion.kubeconfig"));
    config["clusters"][0]["cluster"]["proxy-url"] = json!(format!("socks5://127.0.0.1:{port}"));
    std::fs::write(&file, config.to_string())?;
    let client = connect(Some(&file), None).await?;
    ensure!(client.apiserver_version().await.is_err(), "the client has ignored the proxy");
    let listen = ["-i", "127.0.0.1", "-p", &port.to_string()];
    let _proxy = Process::start("proxy", Command::new("microsocks").args(listen), &plane.folder().join("proxy.log"))?;
    until("the API server answers", || async { Ok(client.apiserver_version().await?) }).await.map(drop)
}

//! Sends traffic through its Service to the ports of a tenant whose class has `network.open`.

use std::net::SocketAddr;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use roadstead_tests::group::binary;
use roadstead_tests::process::until;
use roadstead_tests::testbed::WholeCluster;

/// The Service's port that is open for the client's address, and those that are open for other addresses and for none.
const PORTS: [u16; 3] = [5432, 9187, 80];

pub(crate) async fn only_the_opened_port_accepts_the_named_client(cluster: &WholeCluster) -> Result<()> {
    let (named, other) = tokio::try_join!(cluster.start_pod("default", "named"), cluster.start_pod("default", "other"))?;
    let folder = tempfile::tempdir()?;
    std::fs::write(folder.path().join("tenant.yaml"), include_str!("open_ports.yaml").replace("CLIENT", &named.address.to_string()))?;
    std::fs::write(folder.path().join("store.yaml"), include_str!("store.yaml"))?;
    let (rendered, file) =
        (Command::new(binary()?).args(["render", "-f", "tenant.yaml"]).current_dir(&folder).output()?, folder.path().join("all"));
    ensure!(rendered.status.success(), "{}", String::from_utf8_lossy(&rendered.stderr));
    std::fs::write(&file, rendered.stdout)?;
    cluster.kubectl(&["create", "--validate=false", "-f", &file.display().to_string()])?;

    let service =
        cluster.kubectl(&["get", "services", "-A", "--field-selector=metadata.name=store", "-o=jsonpath={..clusterIP}"])?.parse()?;
    let ports = PORTS.map(|port| SocketAddr::new(service, port));
    // Policies do not apply to a pod's own node.
    until("all ports answer", async || ports.iter().all(|to| cluster.network().reaches(*to)).then_some(()).context("one does not")).await?;
    until("only the open port answers", async || {
        let reached = [&named, &other].map(|from| ports.map(|to| from.reaches(to)));
        ensure!(reached == [[true, false, false], [false; 3]], "{reached:?}");
        Ok(())
    })
    .await
}

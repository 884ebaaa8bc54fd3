//! A tenant moves from a cluster with Traefik, which behaves like OpenShift, to a cluster with Contour.

use anyhow::{Context, Result, anyhow, ensure};
use roadstead_tests::group::Group;
use roadstead_tests::process::until;
use roadstead_tests::testbed::{Entry, EntryKind};
use roadstead_tests::{cli, http};

use super::{external_dns, openshift};
use crate::real_clusters::site::Site;
use crate::real_clusters::websocket::WebSocket;
use crate::real_clusters::writes::Writes;
use crate::real_clusters::{document, start_relay, status, until_reported};

const TENANT: &str = "slow";
const HOSTNAME: &str = "slow.example";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn requests_and_websockets_follow_a_tenant_from_traefik_to_contour() -> Result<()> {
    let group = Group::issuing(None).await?;
    let (mut red, mut blue) = tokio::try_join!(openshift::start("red"), Site::start("blue", 1))?;
    let (traefik, contour) =
        tokio::try_join!(Entry::start(&red.cluster, &EntryKind::Traefik), Entry::start(&blue.cluster, &EntryKind::Ingress))?;
    let (_relay, relay) = start_relay(&group, &red)?;
    cli::run(&group, 1, &["apply", "-f", &document("fleet.yaml"), "-f", &document("holds.yaml")])?;
    // The pods of `openshift-dns` answer no questions, so the gate needs the test bed's name server.
    let dns = red.cluster.kubectl(&["-n", "kube-system", "get", "pod/kube-dns", "-o", "jsonpath=--dns-address={.status.podIP}/32"])?;
    red.join(&group, &relay, &[traefik.join_flag(), "--openshift", &dns]).await?;
    blue.join(&group, &relay, &[contour.join_flag()]).await?;
    let result = async {
        // Both tenants are placed while only one cluster has an agent.
        red.start_agent(&group, "alone")?;
        until_running(&group, TENANT, &red).await?;
        until_running(&group, "plain", &red).await?;
        blue.start_agent(&group, "alone")?;
        until_reported(&group, blue.name).await?;
        openshift::the_tenant_reaches_only_the_port_of_dns(&red, "plain").await?;
        move_under_load(&group, &traefik, &blue).await?;
        openshift::the_gate_has_the_assigned_user(&red, TENANT).await?;
        // The gate must not forward to the made-up addresses of the last part.
        cli::run(&group, 1, &["delete", "tenant", TENANT, "--purge", "--wait"])?;
        cli::run(&group, 1, &["cordon", red.name])?;
        cli::run(&group, 1, &["apply", "--wait", "-f", concat!(env!("CARGO_MANIFEST_DIR"), "/tests/platforms/other.yaml")])?;
        external_dns::a_move_warns_of_the_records_that_stay(&group, [(&mut red, "plain"), (&mut blue, "other")]).await
    };
    result.await.map_err(|error| anyhow!("{error:#}\n{}{}{}", red.agent_logs(), blue.agent_logs(), traefik.logs()))
}

/// The clients keep the address of the source's entry.
async fn move_under_load(group: &Group, entry: &Entry, target: &Site) -> Result<()> {
    let address = (entry.address(), 80).into();
    let (writes, write) = (Writes::default(), async |line: &str| http::send_for(HOSTNAME, address, "POST", "/", line).await);
    drop(until("a WebSocket passes Traefik", || WebSocket::open(HOSTNAME, address)).await?);
    until("the move starts", || async { cli::run(group, 1, &["move", TENANT, "--to", target.name, "--max-stop", "1h"]) }).await?;
    writes.during(write, until_running(group, TENANT, target)).await?;
    drop(WebSocket::open(HOSTNAME, address).await.context("through both entries")?);
    writes.check(&http::send_for(HOSTNAME, address, "GET", "/", "").await?)
}

async fn until_running(group: &Group, tenant: &str, site: &Site) -> Result<()> {
    until(&format!("{tenant} runs in {}", site.name), || async {
        let status = status(group, tenant)?;
        ensure!(status["cluster"] == site.name && status["phase"] == "Running", "{status}");
        Ok(())
    })
    .await
}

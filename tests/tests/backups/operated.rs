//! A database of CloudNativePG is damaged, so that its operator does not stop it. Later, its namespace is deleted, and it is cloned.

use anyhow::{Context, Result, ensure};
use roadstead_tests::cli;
use roadstead_tests::process::until;
use serde_json::json;

use super::fleet::{Fleet, Site};
use super::until_backed_up;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_database_of_an_operator_is_restored_when_it_is_broken_and_when_it_is_gone() -> Result<()> {
    let (fleet, [source, target]) = Fleet::start().await?;
    live(&fleet, &source).await.with_context(|| source.state() + &target.state())
}

async fn live(fleet: &Fleet, site: &Site) -> Result<()> {
    site.cluster.start_database_operator()?;
    fleet.run("cordon target")?;
    fleet.apply("Tenant", "acme", &json!({"owner": "acme", "class": "operated@1.0.0"}))?;
    fleet.run("wait tenant acme")?;
    let (repository, namespace) = (until_backed_up(fleet, "acme").await?, fleet.namespace("acme")?);
    let query = |statement| site.cluster.kubectl(&["-n", &namespace, "exec", "db-1", "--", "psql", "-Atc", statement]);
    query("create table notes as select 'saved'")?;
    fleet.run("backup acme --wait")?;

    query("copy (select 1) to '/var/lib/postgresql/data/pgdata/PG_VERSION'")?;
    site.kubectl(&format!("-n {namespace} delete pod db-1"))?;
    until("the broken database has a pod", async || site.kubectl(&format!("-n {namespace} get pod db-1"))).await?;
    fleet.run("restore acme --accept-loss --wait")?;
    assert_eq!(query("table notes")?.trim(), "saved");
    let replaced = repository.fetch(repository.tags("Replaced")?.first().context("nothing was saved")?, &["db-1", "tenant.json"])?;
    assert_eq!(std::fs::read_to_string(replaced.path().join("db-1/pgdata/PG_VERSION"))?, "1\n");
    assert!(std::fs::read_to_string(replaced.path().join("tenant.json/tenant.json"))?.contains("_db-app"));

    site.kubectl(&format!("delete namespace {namespace} --wait=false"))?;
    until("the tenant does not start empty", async || {
        let tenant = fleet.json("get tenant acme")?.to_string();
        ensure!(tenant.contains("its namespace is gone with its data"), "{tenant}");
        Ok(())
    })
    .await?;
    fleet.run("restore acme --accept-loss --wait")?;
    assert_eq!(query("table notes")?.trim(), "saved");

    let warned = super::Finished::new(&cli::command(&fleet.group, 1, &["clone", "acme", "twin", "--dry-run"])?.output()?).text;
    ensure!(warned.contains("starts only with `--egress`"), "{warned}");
    fleet.run("clone acme twin --egress --wait")?;
    let twin = fleet.namespace("twin")?;
    let uri = site.kubectl(&format!("-n {twin} get secret db-app -o go-template={{{{.data.uri|base64decode}}}}"))?;
    assert!(uri.contains(&format!("@db-rw.{twin}:")), "the clone's Secret names another database");
    Ok(())
}

//! An adopted tenant has a Secret that the placement service does not know, and a StatefulSet that creates a lost claim again.

use anyhow::{Context, Result, ensure};
use roadstead_tests::cli;
use roadstead_tests::process::until;
use serde_json::json;

use super::fleet::{Fleet, Site};
use super::{output, until_backed_up};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_adopted_tenant_is_cloned_with_its_secret_and_restored_over_a_claim_that_is_saved() -> Result<()> {
    let (fleet, [source, target]) = Fleet::start().await?;
    live(&fleet, &source, &target).await.with_context(|| source.state() + &target.state())
}

async fn live(fleet: &Fleet, source: &Site, target: &Site) -> Result<()> {
    source.kubectl(concat!("apply -f ", env!("CARGO_MANIFEST_DIR"), "/tests/backups/adopted.yaml"))?;
    until("the pod runs", async || shell(source, "echo saved > /data/note")).await?;
    adopt(fleet, source)?;
    let repository = until_backed_up(fleet, "acme").await?;

    fleet.run("cordon source")?;
    fleet.run("clone acme twin --wait")?;
    has_saved_data(target)?;

    replace_claim(source).await?;
    until("the tenant has stopped", async || {
        ensure!(source.kubectl("-n acme get pods -o name")?.is_empty());
        fleet.run("restore acme --dry-run")
    })
    .await?;
    // This gives the tenant an epoch that its namespace lacks.
    fleet.run("delete tenant acme")?;
    fleet.run("undelete acme")?;
    fleet.run("restore acme --accept-loss --wait")?;
    has_saved_data(source)?;
    let replaced = repository.fetch(repository.tags("Replaced")?.first().context("nothing was saved")?, &["data-db-0"])?;
    assert_eq!(std::fs::read_to_string(replaced.path().join("data-db-0/note"))?, "later\n");
    Ok(())
}

fn adopt(fleet: &Fleet, site: &Site) -> Result<()> {
    for flags in [["--selector=app=notes", "--out", "notes"], ["--wait", "-f", "notes"]] {
        let mut adopt = cli::command(&fleet.group, 1, &["adopt", "--cluster", "source"])?;
        output(adopt.args(flags).current_dir(fleet.group.folder()).env("KUBECONFIG", site.cluster.plane().kubeconfig()))?;
    }
    let mut spec = fleet.json("get tenant acme")?["spec"].take();
    spec["backup"] = json!({"store": "vault", "every": "24h"});
    fleet.apply("Tenant", "acme", &spec)
}

/// A running agent would stop the tenant before it writes to the new claim.
async fn replace_claim(site: &Site) -> Result<()> {
    site.stop_agent()?;
    for line in ["scale statefulset db --replicas 0", "delete pvc data-db-0", "scale statefulset db --replicas 1"] {
        site.kubectl(&format!("-n acme {line}"))?;
    }
    until("the pod has a new volume", async || shell(site, "test ! -e /data/note && echo later > /data/note")).await?;
    site.scale_agent(1)
}

fn has_saved_data(site: &Site) -> Result<()> {
    let found = shell(site, "read note < /data/note; echo $note $KEY")?;
    ensure!(found.trim() == "saved found", "{found}");
    Ok(())
}

fn shell(site: &Site, script: &str) -> Result<String> {
    let namespace = site.kubectl("get pods -A -l app=db -o jsonpath={.items[0].metadata.namespace}")?;
    site.cluster.kubectl(&["-n", &namespace, "exec", "db-0", "--", "/bin/sh", "-c", script])
}

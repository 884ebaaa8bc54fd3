//! A cluster is lost while two tenants leave it, each with a shared disk and a copied volume. Later, they fail over onto their orphans.

use std::fs::File;
use std::io::Read;

use anyhow::{Context, Result, ensure};
use roadstead_tests::process::until;
use roadstead_tests::testbed::CSI_DRIVER;
use serde_json::json;

use super::fleet::{Fleet, Site};
use super::until_backed_up;

/// The copy of the first one is complete, and that of the second one is in its first round.
const TENANTS: [&str; 2] = ["held", "early"];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_failover_saves_the_copies_disks_and_orphans_that_it_overwrites() -> Result<()> {
    let (fleet, [source, target]) = Fleet::start_with(true).await?;
    live(&fleet, &source, &target).await.with_context(|| source.state() + &target.state())
}

async fn live(fleet: &Fleet, source: &Site, target: &Site) -> Result<()> {
    begin_moves(fleet, source, target).await?;
    write(fleet, source, "held", "latest")?;
    lose(fleet, source, target).await?;
    assert_eq!(replaced(fleet, "held").await?, ["latest\n"]);

    write(fleet, target, "held", "afterwards")?;
    source.scale_agent(1)?;
    until_silent(fleet, source, false).await?;
    fleet.run("uncordon source")?;
    lose(fleet, target, source).await?;
    assert_eq!(replaced(fleet, "held").await?, ["latest\n", "afterwards\n"]);
    Ok(())
}

async fn begin_moves(fleet: &Fleet, source: &Site, target: &Site) -> Result<()> {
    fleet.apply("Policy", "default", &json!({"silentAfter": "30s", "moves": {"atOnce": {"shard": 2}, "bandwidth": {"link": "100k"}}}))?;
    fleet.run("cordon target")?;
    for tenant in TENANTS {
        let (folder, _) = tokio::try_join!(source.cluster.add_volume(tenant, 64), target.cluster.add_volume(tenant, 64))?;
        fleet.run(&format!("place {tenant} --owner acme --class mixed@1.0.0 --wait"))?;
        write(fleet, source, tenant, "saved")?;
        fleet.run(&format!("backup {tenant} --wait"))?;
        if tenant == "early" {
            // At the policy's bandwidth, this takes eight minutes.
            std::io::copy(&mut File::open("/dev/urandom")?.take(48 << 20), &mut File::create(folder.join("ballast"))?)?;
        }
    }
    for site in [source, target] {
        let mut spec = fleet.json(&format!("get cluster {}", site.cluster.name()))?["spec"].take();
        spec["sharedStorage"] = json!([{"driver": CSI_DRIVER, "name": "san"}]);
        fleet.apply("Cluster", site.cluster.name(), &spec)?;
        // Placement does not count on the volumes of orphans.
        tokio::try_join!(site.cluster.add_volume("free-1", 64), site.cluster.add_volume("free-2", 64))?;
    }
    fleet.run("uncordon target")?;
    fleet.run("move held early --to target --hold")?;
    until("only one copy is complete", async || {
        let held = fleet.run("get migrations held")?;
        ensure!(held.contains("100%"), "{held}");
        let phase = target.kubectl(&format!("-n {} get pvc copied -o jsonpath={{.status.phase}}", fleet.namespace("early")?))?;
        ensure!(phase == "Bound", "{phase}");
        Ok(())
    })
    .await
}

/// Stops a cluster's agent and tenants, fails it over, and checks that the tenants have their backups.
async fn lose(fleet: &Fleet, lost: &Site, survivor: &Site) -> Result<()> {
    lost.stop_agent()?;
    // The pods of the last backup would keep the shared disk attached.
    lost.kubectl("-n roadstead-movers delete pods --all")?;
    for tenant in TENANTS {
        for line in ["scale statefulset db --replicas 0", "delete pods --all"] {
            lost.kubectl(&format!("-n {} {line}", fleet.namespace(tenant)?))?;
        }
    }
    until_silent(fleet, lost, true).await?;
    let plan = fleet.run(&format!("plan failover {} -o name", lost.cluster.name()))?;
    fleet.run(&format!("plan apply {plan} --confirm-stopped --restore --recovery-key recovery.key --wait"))?;
    for tenant in TENANTS {
        assert_eq!(shell(fleet, survivor, tenant, "read a < /disk/note; read b < /copied/note; echo $a $b")?.trim(), "saved saved");
        // No scheduled backup may catch a later write.
        fleet.run(&format!("backup {tenant} --wait"))?;
    }
    Ok(())
}

async fn until_silent(fleet: &Fleet, site: &Site, is_silent: bool) -> Result<()> {
    until("the service has noticed the agent's start or end", async || {
        ensure!((fleet.json(&format!("get cluster {}", site.cluster.name()))?["status"]["silent"] == true) == is_silent);
        Ok(())
    })
    .await
}

/// The note on the shared disk in each `Replaced` backup.
async fn replaced(fleet: &Fleet, tenant: &str) -> Result<Vec<String>> {
    let repository = until_backed_up(fleet, tenant).await?;
    let note = |tag: &String| Ok(std::fs::read_to_string(repository.fetch(tag, &["disk"])?.path().join("disk/note"))?);
    repository.tags("Replaced")?.iter().map(note).collect()
}

fn write(fleet: &Fleet, site: &Site, tenant: &str, note: &str) -> Result<()> {
    shell(fleet, site, tenant, &format!("echo {note} > /disk/note && echo {note} > /copied/note")).map(drop)
}

fn shell(fleet: &Fleet, site: &Site, tenant: &str, script: &str) -> Result<String> {
    site.cluster.kubectl(&["-n", &fleet.namespace(tenant)?, "exec", "db-0", "--", "/bin/sh", "-c", script])
}

//! `roadstead check` in whole clusters.

use std::net::SocketAddr;
use std::process::Command;
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use roadstead_tests::group::{Group, Options, binary};
use roadstead_tests::process::{Process, free_address, retried, until};
use roadstead_tests::testbed::{CSI_DRIVER, CSI_STORAGE_CLASS, CsiDriver, Entry, EntryKind, WholeCluster};
use roadstead_tests::{cli, joined};
use rustix::process::Signal;
use serde_json::{Value, json};

const DOMAIN: &str = "--domain=apps.example";

struct World {
    red: WholeCluster,
    blue: WholeCluster,
    group: Group,
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn check_passes_a_healthy_cluster_finds_each_fault_and_leaves_nothing() -> Result<()> {
    let (red, blue) = tokio::try_join!(WholeCluster::start("red"), WholeCluster::start("blue"))?;
    let address = red.plane().address().ip();
    let group = Group::issuing_with(1, Options { address: Some(address), ..Options::default() }).await?;
    let mut world = World { red, blue, group };
    let World { red, blue, group } = &world;
    let (relay, disks) = (SocketAddr::new(address, free_address()?.port()).to_string(), group.folder().join("disks"));
    let relay_process =
        Process::start("relay", Command::new(binary()?).args(["relay", "--listen", &relay]), &group.folder().join("relay.log"))?;
    let own = rcgen::generate_simple_self_signed(["*.apps.example".to_owned()])?;
    std::fs::write(group.folder().join("trusted.pem"), own.cert.pem())?;
    let gateway = EntryKind::Gateway { certificate: own.cert.pem(), key: own.signing_key.serialize_pem() };
    let (red_entry, blue_entry, driver, blue_driver) = tokio::try_join!(
        Entry::start(red, &gateway),
        Entry::start(blue, &EntryKind::Ingress),
        CsiDriver::start(red, &disks, 64 << 20),
        CsiDriver::start(blue, &disks, 64 << 20),
    )?;
    red.create_objects(&[json!({
        "apiVersion": "storage.k8s.io/v1", "kind": "StorageClass", "metadata": {"name": "kept"}, "provisioner": CSI_DRIVER,
        "reclaimPolicy": "Retain", "parameters": {"minimumBytes": "1"},
    })])?;
    let (red_flags, blue_flags) = ([red_entry.join_flag(), "--storage=safe=kept"], [blue_entry.join_flag(), "--cluster-issuer=absent"]);
    tokio::try_join!(world.join(red, &relay, &red_flags), world.join(blue, &relay, &blue_flags))?;
    cli::run(group, 1, &["cordon", "red"])?;

    world.another_clusters_kubeconfig_is_refused()?;
    world.a_healthy_cluster_passes(&[DOMAIN], &["gate", "sleep", "backup", "restore", "move"]).await?;
    cli::run(group, 1, &["uncordon", "red"])?;
    world.interrupt(red, Signal::KILL).await?;
    tokio::try_join!(
        world.a_healthy_cluster_passes(&["--move-to=blue"], &["certificate", "sleep", "backup", "restore"]),
        world.interrupt(blue, Signal::INT)
    )?;
    until("all disks are deleted", || async { driver.all()?.is_empty().then_some(()).context("some are left") }).await?;

    drop((relay_process, blue_entry, blue_driver));
    world.blue.stop_dns();
    world.blue.stop_enforcing_policies();
    world.blue.kubectl(&["label", "--overwrite", "namespace", "roadstead-movers", "pod-security.kubernetes.io/enforce=baseline"])?;
    // In `blue`, the refusal of movers would hide the missing relay.
    let in_blue = [
        ("dns", "--dns-address"),
        ("network-policies", "not enforced"),
        ("entry", "no address"),
        ("certificate", "ClusterIssuer absent"),
        ("relay", "PodSecurity"),
        ("movers", "PodSecurity"),
        ("storage/testbed-csi", "external provisioner"),
    ];
    cli::run(&world.group, 1, &["cordon", "red"])?;
    let in_red = [("certificate", "trusted certificate"), ("relay", "Connection refused")];
    tokio::try_join!(world.finds(&world.blue, &[], &in_blue), world.finds(&world.red, &["--domain=other.example"], &in_red)).map(drop)
}

impl World {
    async fn join(&self, cluster: &WholeCluster, relay: &str, flags: &[&str]) -> Result<()> {
        let (name, file) = (cluster.name(), self.group.folder().join("fleet.yaml"));
        let document = |kind, name, spec| json!({"apiVersion": "roadstead.dev/v1", "kind": kind, "metadata": {"name": name}, "spec": spec});
        let taints = json!([{"key": "unchecked", "effect": "NoSchedule"}]);
        let pool = document("Pool", "home", json!({"kind": "home", "order": 1}));
        std::fs::write(
            &file,
            format!(
                "{pool}\n---\n{}",
                document("Cluster", name, json!({"pool": "home", "provider": "own", "region": "eu", "taints": taints}))
            ),
        )?;
        cli::run(&self.group, 1, &["apply", "-f", &file.display().to_string()])?;
        let kubelet = cluster.kubelet_folder().display().to_string();
        let usual = ["--kubelet-folder", &kubelet, "--copy-relay", relay, "--other-storage", CSI_STORAGE_CLASS, "--pull-secret=registry"];
        joined::join(cluster, &self.group, name, &[&usual, flags].concat()).await?;
        let secret = "create secret docker-registry registry -n roadstead-system --docker-server=testbed.local --docker-username=a --docker-password=b";
        cluster.kubectl(&secret.split(' ').collect::<Vec<_>>())?;
        until("the agent reports", || async { (self.info(cluster)?["readyNodes"] == 1).then_some(()).context("it does not") }).await
    }

    fn info(&self, cluster: &WholeCluster) -> Result<Value> {
        Ok(serde_json::from_str::<Value>(&cli::run(&self.group, 1, &["get", "cluster", cluster.name(), "-o", "json"])?)?["status"]["info"]
            .take())
    }

    fn command(&self, cluster: &WholeCluster, flags: &[&str]) -> Result<Command> {
        let mut command = cli::command(&self.group, 1, &[&["check", cluster.name()], flags].concat())?;
        command.arg("--kubeconfig").arg(cluster.plane().kubeconfig()).env("SSL_CERT_FILE", self.group.folder().join("trusted.pem"));
        Ok(command)
    }

    /// Returns the exit code and the standard output.
    async fn check(&self, cluster: &WholeCluster, flags: &[&str]) -> Result<(Option<i32>, String)> {
        let start = Instant::now();
        let output = tokio::process::Command::from(self.command(cluster, flags)?).kill_on_drop(true).output().await?;
        println!("check {} {flags:?} took {:.0?}:\n{}", cluster.name(), start.elapsed(), cli::Finished::new(&output).text);
        self.nothing_is_left(cluster)?;
        Ok((output.status.code(), String::from_utf8(output.stdout)?))
    }

    fn nothing_is_left(&self, cluster: &WholeCluster) -> Result<()> {
        let mut all = cluster.kubectl(&["get", "namespaces,pods,persistentvolumes", "--all-namespaces"])?;
        all += &(cli::run(&self.group, 1, &["get", "tenants"])? + &cli::run(&self.group, 1, &["get", "classes"])?);
        ensure!(!all.contains("roadstead-check"), "{all}");
        Ok(())
    }

    fn another_clusters_kubeconfig_is_refused(&self) -> Result<()> {
        let refused =
            cli::try_run(&self.group, 1, &["check", "red", "--kubeconfig", &self.blue.plane().kubeconfig().display().to_string()])?;
        ensure!(refused.code == 2 && refused.text.contains("--kube-context"), "{refused:?}");
        Ok(())
    }

    async fn a_healthy_cluster_passes(&self, flags: &[&str], skipped: &[&str]) -> Result<()> {
        let flags = [flags, &["--within=5m"]].concat();
        let (code, table) = self.check(&self.red, &flags).await?;
        let others: Vec<_> =
            table.lines().skip(1).filter(|row| !row.contains(" Passed ")).filter_map(|row| row.split(' ').next()).collect();
        ensure!(code == Some(0) && others == skipped && table.contains("files/kept"), "{table}");
        Ok(())
    }

    /// Sends a signal to a check whose tenant runs. The agent must not count that tenant as an orphan.
    async fn interrupt(&self, cluster: &WholeCluster, signal: Signal) -> Result<()> {
        let log = self.group.folder().join(format!("check-{}.log", cluster.name()));
        let mut check = Process::start("check", &mut self.command(cluster, &[])?, &log)?;
        until("the entry has passed", || async {
            std::fs::read_to_string(&log)?.contains("entry: Passed").then_some(()).context(check.log_tail())
        })
        .await?;
        ensure!(self.info(cluster)?["orphans"].as_u64().unwrap_or(0) == 0, "the check's tenant counts as an orphan");
        check.signal(signal)?;
        let status =
            until("the check has ended", || std::future::ready(check.ended().and_then(|status| status.context("it runs")))).await?;
        let has_cleaned_up = status.code() == Some(130) && namespaces(cluster)?.is_empty();
        ensure!(has_cleaned_up == (signal == Signal::INT), "{status}: {}", check.log_tail());
        Ok(())
    }

    /// Exactly these checks fail, each with a remedy and with the text.
    async fn finds(&self, cluster: &WholeCluster, flags: &[&str], faults: &[(&str, &str)]) -> Result<()> {
        retried("the faults are found", async |attempt| {
            let within = format!("--within={}s", 40 << attempt);
            let (code, output) = self.check(cluster, &[flags, &["-o", "json", &within]].concat()).await?;
            let output: Value = serde_json::from_str(&output)?;
            ensure!(code == Some(1) && output["failed"] == faults.len(), "{output:#}");
            let failed = output["checks"].as_array().into_iter().flatten().filter(|it| it["result"] == "Failed");
            for (found, (check, text)) in failed.zip(faults) {
                ensure!(found["check"] == *check && found["remedy"].is_string() && found.to_string().contains(text), "{check}: {found}");
            }
            Ok(())
        })
        .await
    }
}

fn namespaces(cluster: &WholeCluster) -> Result<String> {
    cluster.kubectl(&["get", "namespaces", "--selector=roadstead.dev/check", "--output=name"])
}

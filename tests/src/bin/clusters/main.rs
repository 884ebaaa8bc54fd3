//! `roadstead-clusters`, started by `cargo xtask clusters up`: real Kubernetes clusters that have joined a placement service, to try a change by hand.
//!
//! The program prints how to reach the clusters, and runs until Ctrl-C, SIGTERM or SIGHUP. Then it removes all processes, containers,
//! network interfaces and files.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use clap::Parser;
use futures::future::{select_all, try_join_all};
use kube::config::Kubeconfig;
use roadstead_tests::cli;
use roadstead_tests::group::{Group, Options, binary};
use roadstead_tests::joined;
use roadstead_tests::process::{Process, free_address, until};
use roadstead_tests::testbed::{
    CSI_DRIVER, CSI_STORAGE_CLASS, CsiDriver, Entry, EntryKind, S3Server, STORAGE_CLASS, Snapshotter, WholeCluster, programs,
};
use serde_json::{Value, json};
use tokio::signal::unix::{SignalKind, signal};

/// Number of PersistentVolumes of each cluster. After a claim has used a volume, no other claim can use this volume.
const VOLUMES: usize = 16;
/// Size of each volume. No disk space is reserved for the volumes.
const VOLUME_MIB: u32 = 200 * 1024;
const PYTHON_IMAGE: &str = "registry.example/python:1";
const MOST_CLUSTERS: u8 = 20;
/// Ctrl-C can cause an error before this program receives the signal. After an error, wait this long for a signal.
const SIGNAL_WITHIN: Duration = Duration::from_millis(500);

#[derive(Parser)]
#[command(name = "roadstead-clusters", about = "Starts Kubernetes clusters that have joined a placement service, until Ctrl-C")]
struct Arguments {
    /// Number of clusters.
    #[arg(default_value_t = 2, value_parser = clap::value_parser!(u8).range(1..=i64::from(MOST_CLUSTERS)))]
    count: u8,
    /// Also give each cluster an entry, a CSI driver whose disks all clusters share, and an image with Python and PostgreSQL.
    /// CloudNativePG runs too, once `cargo xtask test adoption` has built it.
    /// So do CSI snapshots and an S3 server, once `cargo xtask test backups` has installed them.
    #[arg(long)]
    full: bool,
}

/// A placement service, the clusters that have joined it, and their relay. Dropping this value removes all of them.
struct Fleet {
    s3: Option<S3Server>,
    _snapshotters: Vec<Snapshotter>,
    add_ons: Vec<(Entry, CsiDriver)>,
    clusters: Vec<WholeCluster>,
    _relay: Process,
    group: Group,
}

/// Prints completed steps with the time since the start.
struct Progress(Instant);

impl Progress {
    fn print(&self, what: &str) {
        println!("{:>6.1} s  {what}", self.0.elapsed().as_secs_f64());
    }
}

#[tokio::main]
async fn main() -> ExitCode {
    match run(Arguments::parse()).await {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("error: {error:#}");
            ExitCode::FAILURE
        }
    }
}

async fn run(arguments: Arguments) -> Result<()> {
    let signals = [SignalKind::interrupt(), SignalKind::terminate(), SignalKind::hangup()].map(signal);
    let mut signals = signals.into_iter().collect::<std::io::Result<Vec<_>>>().context("signals cannot be received")?;
    let mut end = select_all(signals.iter_mut().map(|signal| Box::pin(signal.recv())));
    let started = tokio::select! {
        _ = &mut end => None,
        fleet = start(arguments) => Some(fleet),
    };
    let fleet = match started {
        Some(Ok(fleet)) => fleet,
        // Ctrl-C also ends the programs that this program has started. Their end may cause an error before the signal arrives.
        Some(Err(error)) if tokio::time::timeout(SIGNAL_WITHIN, &mut end).await.is_err() => return Err(error),
        Some(Err(_)) | None => {
            println!("\nended before the clusters were ready; everything is removed");
            return Ok(());
        }
    };
    println!("{}", fleet.instructions()?);
    end.await;
    println!("\nremoving the clusters ...");
    drop(fleet);
    println!("everything is removed");
    Ok(())
}

async fn start(Arguments { count, full }: Arguments) -> Result<Fleet> {
    let progress = &Progress(Instant::now());
    println!("starting {count} clusters and a placement service; this takes about a minute (Ctrl-C ends it)");
    let names: Vec<String> = (1..=count).map(|number| format!("eu-{number}")).collect();
    let clusters = try_join_all(names.iter().map(|name| async move {
        let cluster = WholeCluster::start(name).await.with_context(|| format!("cluster {name} did not start"))?;
        for number in 0..VOLUMES {
            cluster.add_volume(&format!("volume-{number}"), VOLUME_MIB).await?;
        }
        progress.print(&format!("cluster {name}: its node is ready"));
        anyhow::Ok(cluster)
    }))
    .await?;

    // Pods of all clusters can reach this machine's address on any cluster's bridge, so use the first bridge.
    let address = clusters.first().context("there is no cluster")?.plane().address().ip();
    let group = Group::issuing_with(1, Options { address: Some(address), ..Options::default() })
        .await
        .context("the placement service did not start")?;
    let fleet = group.folder().join("fleet.yaml");
    std::fs::write(&fleet, documents(&names)).with_context(|| format!("failed to write {}", fleet.display()))?;
    cli::run(&group, 1, &["apply", "-f", &fleet.display().to_string(), "-f", &example("classes.yaml")])?;
    progress.print("the placement service is ready and knows the classes of examples/classes.yaml");

    let relay_address = &SocketAddr::new(address, free_address()?.port()).to_string();
    let relay =
        Process::start("relay", Command::new(binary()?).args(["relay", "--listen", relay_address]), &group.folder().join("relay.log"))?;

    let mut add_ons = Vec::new();
    for (index, cluster) in clusters.iter().enumerate().filter(|_| full) {
        add_ons.push(start_add_ons(cluster, index, &group).await?);
        progress.print(&format!("cluster {}: its entry and its CSI driver are ready", cluster.name()));
    }
    let snapshotters = clusters.iter().filter(|_| full && Snapshotter::is_installed()).map(Snapshotter::start).collect::<Result<_>>()?;
    let s3 = if full && S3Server::is_installed() { Some(S3Server::start().await?) } else { None };
    let (replicas, entries) = (&group, &add_ons);
    try_join_all(clusters.iter().zip(&names).enumerate().map(|(index, (cluster, name))| async move {
        let kubelet = cluster.kubelet_folder().display().to_string();
        let mut flags = vec!["--kubelet-folder", &kubelet, "--copy-relay", relay_address, "--other-storage"];
        match entries.get(index) {
            Some((entry, _)) => flags.extend([CSI_STORAGE_CLASS, "--shared-storage", CSI_DRIVER, entry.join_flag()]),
            None => flags.push(STORAGE_CLASS),
        }
        joined::join(cluster, replicas, name, &flags).await?;
        until(&format!("the agent of {name} reports"), || async {
            let shown = cli::run(replicas, 1, &["get", "cluster", name, "-o", "json"])?;
            let status = serde_json::from_str::<Value>(&shown).context("a cluster's document is not JSON")?["status"].take();
            ensure!(
                status["info"]["readyNodes"] == 1 && !status["capacity"]["allocatable"]["cpu"].is_null(),
                "the agent has not reported yet: {status}"
            );
            Ok(())
        })
        .await?;
        progress.print(&format!("cluster {name} has joined, and its agent reports"));
        anyhow::Ok(())
    }))
    .await?;
    Ok(Fleet { s3, _snapshotters: snapshotters, add_ons, clusters, _relay: relay, group })
}

/// Every second cluster gets a Gateway, and the others an Ingress controller.
async fn start_add_ons(cluster: &WholeCluster, index: usize, group: &Group) -> Result<(Entry, CsiDriver)> {
    let shop = Path::new(env!("CARGO_MANIFEST_DIR")).join("src/shops/shop.py");
    cluster.import_python_with_postgres(PYTHON_IMAGE, &shop, &[])?;
    if programs().join("cloudnative-pg").is_file() {
        cluster.start_database_operator()?;
    }
    let own = rcgen::generate_simple_self_signed(["gateway.example".to_owned()])?;
    let kinds = [EntryKind::Ingress, EntryKind::Gateway { certificate: own.cert.pem(), key: own.signing_key.serialize_pem() }];
    Ok((Entry::start(cluster, &kinds[index % 2]).await?, CsiDriver::start(cluster, &group.folder().join("disks"), 64 << 20).await?))
}

/// A file of `examples/`.
fn example(name: &str) -> String {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../examples").join(name).display().to_string()
}

/// The documents of one pool and all clusters.
fn documents(names: &[String]) -> String {
    let document = |kind: &str, name: &str, spec: Value| {
        json!({"apiVersion": "roadstead.dev/v1", "kind": kind, "metadata": {"name": name}, "spec": spec}).to_string()
    };
    let pool = document("Pool", "home", json!({"kind": "home", "order": 1, "policy": "spread"}));
    let clusters = names.iter().map(|name| document("Cluster", name, json!({"pool": "home", "provider": "own", "region": "eu-central"})));
    std::iter::once(pool).chain(clusters).collect::<Vec<_>>().join("\n---\n")
}

impl Fleet {
    /// Instructions for another terminal: variables to export, and commands to try.
    fn instructions(&self) -> Result<String> {
        let pki = self.group.folder().join("pki");
        let kubeconfigs = self.clusters.iter().map(|cluster| self.kubeconfig(cluster)).collect::<Result<Vec<_>>>()?;
        let path =
            std::env::join_paths([binary()?.parent().unwrap_or(Path::new(".")), &programs()]).context("a folder's name has a colon")?;
        let exports = [
            ("PATH", format!("{}:$PATH", path.display())),
            ("ROADSTEAD_SERVER", self.group.replica(1).client.to_string()),
            ("ROADSTEAD_CA", pki.join("ca-bundle.crt").display().to_string()),
            ("ROADSTEAD_CERT", pki.join("admin-test.crt").display().to_string()),
            ("ROADSTEAD_KEY", pki.join("admin-test.key").display().to_string()),
            ("KUBECONFIG", std::env::join_paths(kubeconfigs).context("a folder's name has a colon")?.display().to_string()),
        ];
        let exports: String = exports.iter().map(|(name, value)| format!("export {name}={value}\n")).collect();
        let (first, all) = (self.clusters.first().map_or("", WholeCluster::name), self.clusters.iter().map(WholeCluster::name));
        let entries = self.clusters.iter().zip(&self.add_ons).map(|(cluster, (entry, _))| (cluster.name(), entry.address()));
        let entries: String =
            entries.map(|(name, at)| format!("{name} has the entry http://{at}, and the image {PYTHON_IMAGE}.\n")).collect();
        let keys = S3Server::CREDENTIALS.map(|(name, value)| format!("{name}={value}")).join(" ");
        let bucket = self.s3.as_ref().map(|s3| format!("The bucket {} has the keys {keys}\n", s3.location())).unwrap_or_default();
        Ok(format!(
            "\nReady. In another terminal:\n\n{exports}\nThen try:\n\n\
             roadstead get clusters\n\
             roadstead place acme --owner me --class shop-small@1.0.0 --wait --timeout 5m\n\
             roadstead describe tenant acme\n\
             kubectl --context {first} get pods --all-namespaces    # contexts: {}\n\n\
             {entries}{bucket}Ctrl-C here removes everything.",
            all.collect::<Vec<_>>().join(", ")
        ))
    }

    /// Writes a kubeconfig file whose only context has the cluster's name, so that several files can be used together.
    fn kubeconfig(&self, cluster: &WholeCluster) -> Result<PathBuf> {
        let name = cluster.name();
        let mut config = Kubeconfig::read_from(cluster.plane().kubeconfig()).context("a kubeconfig cannot be read")?;
        config.current_context = Some(name.to_owned());
        config.clusters.iter_mut().for_each(|cluster| name.clone_into(&mut cluster.name));
        config.auth_infos.iter_mut().for_each(|user| name.clone_into(&mut user.name));
        for context in &mut config.contexts {
            name.clone_into(&mut context.name);
            let inner = context.context.get_or_insert_default();
            (inner.cluster, inner.user) = (name.to_owned(), Some(name.to_owned()));
        }
        let file = self.group.folder().join(format!("{name}.kubeconfig"));
        // Every JSON document is a YAML document.
        let text = serde_json::to_string(&config).context("failed to write a kubeconfig")?;
        std::fs::write(&file, text).with_context(|| format!("failed to write {}", file.display()))?;
        Ok(file)
    }
}

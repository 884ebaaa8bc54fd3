//! Runs the commands of "Production in an hour" as they stand, on two whole clusters with an ACME server and a bucket.
//!
//! The test does what the page leaves to its reader: sets two variables, replaces the example values in the files, and changes a DNS record.

use std::process::Command;

use anyhow::{Context, Result, ensure};
use roadstead_tests::group::binary;
use roadstead_tests::joined::{IMAGE, write_kubeconfig};
use roadstead_tests::process::until;
use roadstead_tests::testbed::{
    ACME_ISSUER, AcmeServer, CSI_STORAGE_CLASS, CertManager, CsiDriver, Entry, EntryKind, LoadBalancer, S3Server, WholeCluster, search_path,
};
use serde_json::Value;
use tempfile::TempDir;

use crate::installed::artefacts::run;

const PAGE: &str = include_str!("../../docs/start/production.md");
const HOSTNAME: &str = "shop.example.com";
const IS_DEFAULT: &str = "storageclass.kubernetes.io/is-default-class=true";

/// The page's blocks in one language, without the indentation of their steps.
fn blocks(language: &str) -> Vec<String> {
    let blocks = PAGE.split("```").filter_map(|block| block.strip_prefix(language)?.strip_prefix('\n'));
    blocks.map(|block| block.lines().map(|line| format!("{}\n", line.get(3..).unwrap_or_default())).collect()).collect()
}

fn commands() -> Vec<String> {
    let first_line = |block: String| Some(block.replace("\\\n", "").lines().next()?.strip_prefix("$ ")?.to_owned());
    blocks("console").into_iter().filter_map(first_line).collect()
}

/// Rust drops the fields in this order.
struct Site {
    _cert_manager: CertManager,
    entry: Entry,
    _disks: CsiDriver,
    cluster: WholeCluster,
}

impl Site {
    async fn start(name: &str, nodes: u8, acme: &AcmeServer) -> Result<Self> {
        let mut cluster = WholeCluster::start(name).await?;
        for number in 2..=nodes {
            cluster.add_node(&format!("{name}-{number}")).await?;
        }
        // The shipped image has these files too.
        cluster.import_agent(IMAGE, binary()?)?;
        let shop = concat!(env!("CARGO_MANIFEST_DIR"), "/src/shops/shop.py");
        cluster.import_python_with_postgres("registry.example.com/shop:1", shop.as_ref(), &[])?;
        let disks = CsiDriver::start(&cluster, &cluster.folder().join("disks"), 0).await?;
        cluster.kubectl(&["annotate", "storageclass", CSI_STORAGE_CLASS, IS_DEFAULT])?;
        let entry = Entry::start(&cluster, &EntryKind::Ingress).await?;
        Ok(Self { _cert_manager: CertManager::start(&cluster, &entry, acme, &[])?, entry, _disks: disks, cluster })
    }

    fn state(&self) -> String {
        let lines =
            ["get pods -A -o wide", "get events -A --field-selector=type=Warning", "logs -n roadstead-system -l app.kubernetes.io/name"];
        lines.map(|line| self.cluster.kubectl(&Vec::from_iter(line.split(' '))).unwrap_or_default()).concat()
    }
}

/// The machine of the page's reader.
struct Reader {
    home: TempDir,
    bucket: S3Server,
}

impl Reader {
    async fn run(&self, line: &str) -> Result<String> {
        let mut shell = Command::new("sh");
        shell.env_clear().env("PATH", search_path()).env("HOME", self.home.path()).env("KUBECONFIG", "kubeconfig");
        shell.env("IMAGE", IMAGE).env("BUCKET", self.bucket.location()).current_dir(self.home.path());
        shell.arg("-c").arg(format!("roadstead() {{ \"$0\" \"$@\" 2>&1; }}; {line}")).arg(binary()?);
        let text = tokio::task::spawn_blocking(move || run(&mut shell)).await??;
        println!("$ {line}\n{text}");
        Ok(text)
    }

    /// The index of the tenant's cluster.
    async fn place_of_tenant(&self) -> Result<usize> {
        let tenant: Value = serde_json::from_str(&self.run("roadstead get tenant acme -o json").await?)?;
        Ok(usize::from(tenant["status"]["cluster"] == "eu-2"))
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn five_commands_lead_to_a_tenant_with_https_that_has_moved_and_has_a_backup() -> Result<()> {
    let reader = Reader { home: tempfile::tempdir()?, bucket: S3Server::start().await? };
    let acme = AcmeServer::start(reader.home.path()).await?;
    let sites = [Site::start("eu-1", 3, &acme).await?, Site::start("eu-2", 1, &acme).await?];
    write_kubeconfig(&reader.home.path().join("kubeconfig"), sites.iter().map(|site| (site.cluster.name(), site.cluster.plane())))?;
    std::fs::write(reader.home.path().join("bucket.env"), S3Server::CREDENTIALS.map(|(key, value)| format!("{key}={value}\n")).concat())?;
    follow_the_page(&reader, &sites, &acme).await.with_context(|| sites.each_ref().map(Site::state).concat())
}

async fn follow_the_page(reader: &Reader, sites: &[Site; 2], acme: &AcmeServer) -> Result<()> {
    let [install, apply, join, place, moving] = &commands()[..] else { anyhow::bail!("the page has the commands {:?}", commands()) };
    let balance = async |service: &str, port: u16| {
        let exists = || async { sites[0].cluster.kubectl(&["--namespace=roadstead", "get", "service", service]) };
        // `install` has the time limit.
        while until("the Service exists", exists).await.is_err() {}
        LoadBalancer::start(&sites[0].cluster, "roadstead", service, &[port]).await
    };
    let (installed, _service, _relay) =
        tokio::try_join!(reader.run(install), balance("roadstead", 7420), balance("roadstead-relay", 7440))?;

    let relay = installed.lines().find_map(|line| line.trim().strip_prefix("relay ")).context("`install` names no relay")?.trim();
    let own = [("gp3", CSI_STORAGE_CLASS), ("nginx=ingress-nginx", "contour"), ("letsencrypt", ACME_ISSUER), ("203.0.113.7:7440", relay)];
    for block in blocks("yaml") {
        let name = block.lines().next().and_then(|line| line.strip_prefix("# ")).context("a file has no name")?;
        std::fs::write(reader.home.path().join(name), own.iter().fold(block.clone(), |text, (old, new)| text.replace(old, new)))?;
    }
    for command in [apply, join, place] {
        reader.run(command).await?;
    }

    let source = reader.place_of_tenant().await?;
    acme.add_record(HOSTNAME, sites[source].entry.address()).await?;
    let request = async |site: usize, path: &str, more: &[&str]| {
        sites[site].entry.request(&format!("https://{HOSTNAME}{path}"), acme.root_file(), more).await
    };
    until("the tenant answers over HTTPS", || request(source, "/table", &["--data", ""])).await?;
    request(source, "/", &["--data", "before the move"]).await?;

    let moved = reader.run(moving).await?;
    ensure!(reader.place_of_tenant().await? != source && !moved.contains("warning"), "{moved}");
    for site in [source, 1 - source] {
        ensure!(request(site, "/all", &[]).await?.trim() == "before the move", "the data is lost");
    }
    until("the tenant has a backup", async || {
        let listed = reader.run("roadstead get backups acme").await?;
        listed.contains("Scheduled").then_some(()).context(listed)
    })
    .await
}

//! A provider with two whole clusters, which installs its shops with Helm or with kubectl.

use std::net::SocketAddr;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use roadstead_tests::cli;
use roadstead_tests::group::Group;
use roadstead_tests::process::Process;
use roadstead_tests::testbed::{Entry, EntryKind, STORAGE_CLASS};

use crate::installed::artefacts::helm;
use crate::real_clusters::site::Site;
use crate::real_clusters::{start_relay, until_reported};

pub(super) const OLD: usize = 0;
pub(super) const NEW: usize = 1;

/// Rust drops the fields in this order.
pub(super) struct Provider {
    _relay: Process,
    entries: Vec<Entry>,
    pub(super) sites: [Site; 2],
    pub(super) group: Group,
    pub(super) uses_helm: bool,
}

pub(super) fn file(name: &str) -> String {
    format!("{}/tests/adoption/{name}", env!("CARGO_MANIFEST_DIR"))
}

impl Provider {
    /// `prepare` runs before the clusters join.
    pub(super) async fn start(uses_helm: bool, prepare: fn(&Group, &[Site; 2]) -> Result<()>) -> Result<Self> {
        let group = Group::issuing(None).await?;
        let mut sites: [Site; 2] = tokio::try_join!(Site::start("old", 6), Site::start("new", 4))?.into();
        cli::run(&group, 1, &["apply", "-f", &file("fleet.yaml")])?;
        prepare(&group, &sites)?;
        let ((process, relay), mut entries) = (start_relay(&group, &sites[OLD])?, Vec::new());
        for site in &mut sites {
            let program = Path::new(env!("CARGO_MANIFEST_DIR")).join("src/shops/shop.py");
            site.cluster.import_python_with_postgres("registry.example/shop:1", &program, &[])?;
            let entry = Entry::start(&site.cluster, &EntryKind::Ingress).await?;
            site.join(&group, &relay, &[entry.join_flag()]).await?;
            site.start_agent(&group, "alone")?;
            entries.push(entry);
        }
        tokio::try_join!(until_reported(&group, "old"), until_reported(&group, "new"))?;
        Ok(Self { _relay: process, entries, sites, group, uses_helm })
    }

    pub(super) fn entry(&self, site: usize) -> SocketAddr {
        (self.entries[site].address(), 80).into()
    }

    pub(super) fn path(&self, name: &str) -> String {
        self.group.folder().join(name).display().to_string()
    }

    /// Runs `roadstead` with the kubeconfig of a cluster. Like the next methods, it splits `line` at spaces.
    pub(super) fn run(&self, site: usize, line: &str) -> Result<String> {
        let mut command = cli::command(&self.group, 1, &line.split(' ').collect::<Vec<_>>())?;
        let done = cli::Finished::new(&command.env("KUBECONFIG", self.sites[site].cluster.plane().kubeconfig()).output()?);
        println!("roadstead {line}\n{}", done.text);
        ensure!(done.code == 0, "`roadstead {line}` ended with {}:\n{}", done.code, done.text);
        Ok(done.text)
    }

    pub(super) fn kubectl(&self, site: usize, line: &str) -> Result<String> {
        self.sites[site].cluster.kubectl(&line.split(' ').collect::<Vec<_>>())
    }

    pub(super) fn helm(&self, site: usize, line: &str) -> Result<String> {
        let output =
            helm(self.group.folder())?.args(line.split(' ')).env("KUBECONFIG", self.sites[site].cluster.plane().kubeconfig()).output()?;
        ensure!(output.status.success(), "helm {line}: {}", String::from_utf8_lossy(&output.stderr));
        Ok(String::from_utf8(output.stdout)?)
    }

    /// Installs or upgrades a shop in the namespace with its name.
    pub(super) fn install(&self, site: usize, shop: &str, values: &str) -> Result<String> {
        let class = self.entries[site].join_flag().split('=').nth(1).context("the entry has no class")?;
        let arguments = format!("{shop} {} -n {shop} --set storage={STORAGE_CLASS},ingress={class},{values}", file("shop"));
        if self.uses_helm {
            return self.helm(site, &format!("upgrade --install {arguments}"));
        }
        std::fs::write(self.path("shop.yaml"), self.helm(site, &format!("template {arguments}"))?)?;
        self.kubectl(site, &format!("apply -n {shop} -f {}", self.path("shop.yaml")))
    }

    /// Changes whenever a pod of a shop with these labels is replaced or restarted.
    pub(super) fn pods(&self, site: usize, labels: &str) -> Result<String> {
        self.kubectl(site, &format!("get pods -A -l {labels} -o jsonpath={{..metadata.uid}}{{..restartCount}}{{..deletionTimestamp}}"))
    }
}

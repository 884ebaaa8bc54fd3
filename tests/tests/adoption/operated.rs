//! A chart with hooks and a database of CloudNativePG is imported. Its tenant moves, returns with another primary, and gets new versions.

use anyhow::{Context, Result, anyhow, ensure};
use roadstead_tests::cli;
use roadstead_tests::group::Group;
use roadstead_tests::process::until;
use roadstead_tests::testbed::programs;
use tokio::sync::watch;

use super::provider::{NEW, OLD, Provider, file};
use super::{send, write_orders};
use crate::real_clusters::site::Site;
use crate::real_clusters::status;

const WAIT: &str = "--wait --timeout 8m";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_database_of_an_operator_stops_and_moves_and_hooks_run_in_order() -> Result<()> {
    let mut provider = Provider::start(true, prepare).await?;
    let result = live(&provider).await;
    let state = |site: &Site| site.agent_logs() + &site.cluster.kubectl(&["get", "pods,pvc,jobs,clusters", "-A"]).unwrap_or_default();
    result.map_err(|error| anyhow!("{error:#}\n{}", provider.sites.iter().map(state).collect::<String>()))?;
    provider.sites.iter_mut().try_for_each(|site| site.nothing_was_refused())
}

/// The first version gets an edit without which no later one would work.
fn prepare(group: &Group, sites: &[Site; 2]) -> Result<()> {
    sites.iter().try_for_each(|site| site.cluster.start_database_operator())?;
    // The database's pods call the API server.
    apply(group, &import(group, 1, &[])?.replace("\n  network: {", "\n  network: {egress: [{cidr: 10.200.0.0/16}], "))
}

fn import(group: &Group, release: u32, flags: &[&str]) -> Result<String> {
    std::fs::write(group.folder().join("values.yaml"), format!("release: {release}"))?;
    let mut command = cli::command(group, 1, &["class", "import", "--chart", &file("operated"), "-f", "values.yaml"])?;
    let output =
        command.args(flags).arg(format!("--class-version={release}")).current_dir(group.folder()).env("PATH", programs()).output()?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    Ok(String::from_utf8(output.stdout)?)
}

fn apply(group: &Group, class: &str) -> Result<()> {
    let file = group.folder().join("class.yaml");
    std::fs::write(&file, class)?;
    cli::run(group, 1, &["apply", "-f", &file.display().to_string()]).map(drop)
}

struct Shop<'a> {
    provider: &'a Provider,
    namespace: String,
}

async fn live(provider: &Provider) -> Result<()> {
    let mut shop = Shop { provider, namespace: String::new() };
    provider.run(OLD, "cordon new")?;
    apply(&provider.group, &import(&provider.group, 9, &["--from", "class.yaml"])?)?;
    shop.change(9, "Running", "")?;
    shop.until_it_shows("has failed").await?;
    shop.change(1, "Running", WAIT)?;
    provider.run(OLD, "uncordon new")?;
    shop.namespace = provider.kubectl(OLD, "get namespaces -l roadstead.dev/tenant -o jsonpath={.items[0].metadata.name}")?;
    until("the shop has its table", || send("acme", provider.entry(OLD), "POST", "/table", "")).await?;
    let dns = watch::Sender::new(Some(provider.entry(OLD)));
    let client = tokio::spawn(write_orders("acme", dns.subscribe()));
    provider.run(OLD, &format!("move acme --to new --max-stop 1h {WAIT}"))?;
    dns.send_replace(None);
    let written = client.await??;
    println!("{written} writes were acknowledged and kept, and none failed");
    shop.return_with_other_primary().await.context("in the return")?;
    shop.update().await.context("in the updates")?;
    ensure!(shop.query(OLD, "select count(*) from orders")? == (written + 1).to_string(), "orders are lost");

    shop.kubectl(OLD, "delete cluster db")?;
    shop.until_it_shows("Cluster/db was deleted with its claims").await?;
    ensure!(shop.kubectl(OLD, "get clusters -o name")?.is_empty(), "the database starts again without its data");
    provider.run(OLD, &format!("delete tenant acme --purge {WAIT}")).map(drop)
}

impl Shop<'_> {
    fn kubectl(&self, site: usize, line: &str) -> Result<String> {
        self.provider.kubectl(site, &format!("-n {} {line}", self.namespace))
    }

    fn primary(&self, site: usize) -> Result<String> {
        self.kubectl(site, "get cluster db -o jsonpath={.status.currentPrimary}")
    }

    fn query(&self, site: usize, statement: &str) -> Result<String> {
        let arguments = ["-n", &self.namespace, "exec", &self.primary(site)?, "--", "psql", "-Atc", statement];
        Ok(self.provider.sites[site].cluster.kubectl(&arguments)?.trim().replace('\n', " "))
    }

    fn change(&self, release: u32, desired: &str, flags: &str) -> Result<()> {
        let (file, spec) = (
            self.provider.path("acme.yaml"),
            format!("owner: acme, class: operated@{release}, hostnames: [acme.example], desired: {desired}"),
        );
        std::fs::write(&file, format!("{{apiVersion: roadstead.dev/v1, kind: Tenant, metadata: {{name: acme}}, spec: {{{spec}}}}}"))?;
        self.provider.run(OLD, format!("apply -f {file} {flags}").trim_end()).map(drop)
    }

    async fn until_it_shows(&self, text: &str) -> Result<()> {
        until(text, || async {
            let status = status(&self.provider.group, "acme")?.to_string();
            ensure!(status.contains(text), "{status}");
            Ok(())
        })
        .await
    }

    async fn return_with_other_primary(&self) -> Result<()> {
        ensure!(self.primary(NEW)? == "db-1", "a replica has become the primary");
        self.kubectl(NEW, r#"patch cluster db --subresource=status --type=merge -p {"status":{"targetPrimary":"db-2"}}"#)?;
        until("the old primary follows the new one", || async {
            ensure!(self.primary(NEW)? == "db-2" && self.query(NEW, "select state from pg_stat_replication")? == "streaming");
            Ok(())
        })
        .await?;
        self.query(NEW, "insert into orders (name) values ('late')")?;
        self.provider.run(OLD, &format!("migration back acme {WAIT}"))?;
        ensure!(self.primary(OLD)? == "db-2", "the old copy has chosen the primary");
        Ok(())
    }

    async fn update(&self) -> Result<()> {
        for release in [0, 2, 3] {
            apply(&self.provider.group, &import(&self.provider.group, release, &["--from", "class.yaml"])?)?;
        }
        let pods = self.provider.pods(OLD, "app=web")?;
        self.change(0, "Running", "")?;
        self.until_it_shows("has failed").await?;
        self.change(1, "Running", WAIT)?;
        ensure!(self.provider.pods(OLD, "app=web")? == pods, "a pod was replaced although its hook has failed");
        self.change(2, "Running", WAIT)?;
        self.kubectl(OLD, "delete jobs --all")?;
        until("the Jobs are complete again", || async { self.kubectl(OLD, "wait jobs --all --for=condition=Complete") }).await?;
        self.change(2, "Hibernated", WAIT)?;
        ensure!(self.provider.pods(OLD, "cnpg.io/cluster")?.is_empty(), "the database of a hibernated tenant runs");
        self.change(3, "Running", WAIT)?;
        let runs = self.query(OLD, "select name from runs order by id")?;
        ensure!(runs == "seed1 save0 save2 migrate2 announce2 save3 migrate3 announce3", "{runs}");
        Ok(())
    }
}

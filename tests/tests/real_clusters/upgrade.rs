//! A cluster is emptied by a plan, gets a new agent, and is filled again by a plan. In between, a roll-out changes the version of the class. A
//! client writes to every tenant all the time, and no request may fail.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use roadstead_api::v1;
use roadstead_api::v1::placement_service_client::PlacementServiceClient;
use roadstead_tests::cli;
use roadstead_tests::group::{Group, binary};
use roadstead_tests::process::{HUNG_AFTER, until};
use tokio::process::Command;
use tonic::transport::Channel;

use super::{document, site::Site, status};

const TENANTS: [&str; 2] = ["journal-a", "journal-b"];
/// Pause of the client after one request to each tenant.
const REQUEST_PAUSE: Duration = Duration::from_millis(250);

/// The agent of `blue` before the upgrade: the program that `ROADSTEAD_EARLIER_BIN` names, or else the binary under test.
pub(crate) fn program_before() -> Result<PathBuf> {
    std::env::var_os("ROADSTEAD_EARLIER_BIN").map_or_else(binary, |path| Ok(path.into()))
}

/// Drains, upgrades and fills `blue`. Leaves both clusters without tenants.
pub(crate) async fn drain_upgrade_and_fill(group: &Group, red: &Site, blue: &mut Site) -> Result<()> {
    // A volume of the test bed is used once, and one tenant comes to `blue` twice.
    for (site, count) in [(red, 2), (&*blue, 3)] {
        for number in 0..count {
            site.cluster.add_volume(&format!("journal-{number}"), 64).await?;
        }
    }
    cli::run(group, 1, &["cordon", red.name])?;
    cli::run(group, 1, &["apply", "-f", &document("upgrade.yaml"), "--wait"])?;
    cli::run(group, 1, &["uncordon", red.name])?;
    let client = Client { channel: group.channel(1, "admin-test")?, steps: RefCell::default() };
    client.until_all_answer().await?;
    tokio::select! {
        biased;
        result = operate(group, red, blue, &client) => result?,
        () = client.keep_writing() => {}
    }
    client.check_counts()?;
    client.check_nothing_lost().await?;

    cli::run(group, 1, &[["delete", "tenant"].as_slice(), &TENANTS, &["--purge", "--wait"]].concat()).map(drop)
}

async fn operate(group: &Group, red: &Site, blue: &mut Site, client: &Client) -> Result<()> {
    client.begin("drain by a plan");
    apply_plan(group, "drain", blue.name).await?;
    ensure!(clusters(group)? == [red.name; 2], "the drain left a tenant in {}", blue.name);
    client.until_all_answer().await?;

    client.begin("new agent");
    blue.replace_agent(group, "alone")?;
    client.until_all_answer().await?;

    client.begin("roll-out");
    run(group, &["rollout", "journal@2.0.0", "--cohort", "50%,100%", "--watch"]).await?;
    client.until_all_answer().await?;

    client.begin("fill by a plan");
    run(group, &["uncordon", blue.name]).await?;
    apply_plan(group, "fill", blue.name).await?;
    client.until_all_answer().await?;

    let clusters = clusters(group)?;
    ensure!(clusters[0] != clusters[1], "after the fill, the tenants are in {clusters:?}");
    for (tenant, cluster) in TENANTS.into_iter().zip(clusters) {
        let site = if cluster == red.name { red } else { &*blue };
        let pods = site.pods_of(tenant).await?;
        let mut versions = pods.iter().filter_map(|pod| pod.metadata.labels.as_ref()?.get("version"));
        ensure!(versions.any(|version| version == "two"), "{tenant} does not run the new version in {cluster}");
    }
    Ok(())
}

/// Makes a plan and applies it. Returns when the sources have deleted their volumes.
async fn apply_plan(group: &Group, kind: &str, cluster: &str) -> Result<()> {
    let plan = run(group, &["plan", kind, cluster, "--soak", "0s", "-o", "name"]).await?;
    let plan = plan.split_whitespace().next().context("the command names no plan")?;
    println!("{}", run(group, &["plan", "show", plan]).await?);
    run(group, &["plan", "apply", plan, "--watch"]).await?;
    until("all migrations have ended", || async {
        let migrations = run(group, &["get", "migrations"]).await?;
        ensure!(!migrations.contains("journal"), "{migrations}");
        Ok(())
    })
    .await
}

/// Runs a command while the client goes on.
async fn run(group: &Group, arguments: &[&str]) -> Result<String> {
    let mut command = Command::from(cli::command(group, 1, arguments)?);
    // `--watch` has no time limit of its own. It waits for two tenants, one after the other.
    let output = tokio::time::timeout(HUNG_AFTER * 2, command.kill_on_drop(true).output()).await;
    let output = output.with_context(|| format!("`roadstead {}` does not end", arguments.join(" ")))??;
    let finished = cli::Finished::new(&output);
    ensure!(finished.code == 0, "`roadstead {}` ended with {}:\n{}", arguments.join(" "), finished.code, finished.text);
    Ok(finished.text)
}

/// The cluster of each tenant.
fn clusters(group: &Group) -> Result<Vec<String>> {
    TENANTS.iter().map(|tenant| Ok(status(group, tenant)?["cluster"].as_str().unwrap_or_default().to_owned())).collect()
}

/// A client that asks the routes for the address before each request, like a client of a DNS record without a cache.
struct Client {
    channel: Channel,
    steps: RefCell<Vec<Step>>,
}

/// The requests that began during one step of the operator.
#[derive(Default)]
struct Step {
    name: &'static str,
    failed: Vec<String>,
    /// The lines that each tenant has acknowledged.
    written: BTreeMap<&'static str, Vec<String>>,
}

impl Client {
    fn begin(&self, name: &'static str) {
        self.steps.borrow_mut().push(Step { name, ..Step::default() });
    }

    async fn keep_writing(&self) {
        for number in 0..u64::MAX {
            tokio::time::sleep(REQUEST_PAUSE).await;
            for tenant in TENANTS {
                let (step, line) = (self.steps.borrow().len().saturating_sub(1), format!("line {number}\n"));
                let answer = self.request(tenant, &["--data-binary", &line]).await;
                let step = &mut self.steps.borrow_mut()[step];
                match answer {
                    Ok(_) => step.written.entry(tenant).or_default().push(line),
                    Err(error) => step.failed.push(format!("{tenant}: {error:#}")),
                }
            }
        }
    }

    /// Waits until every tenant answers, and has acknowledged a line in the present step, if a step has begun.
    async fn until_all_answer(&self) -> Result<()> {
        for tenant in TENANTS {
            until(&format!("{tenant} answers"), || async {
                ensure!(self.steps.borrow().last().is_none_or(|step| step.written.contains_key(tenant)), "no write was acknowledged");
                self.request(tenant, &[]).await
            })
            .await?;
        }
        Ok(())
    }

    fn check_counts(&self) -> Result<()> {
        for Step { name, failed, written } in self.steps.borrow().iter() {
            println!("{name}: {} of {} requests failed", failed.len(), failed.len() + written.values().map(Vec::len).sum::<usize>());
            // The agent of an earlier release has no gates.
            ensure!(failed.is_empty() || program_before()? != binary()?, "{name}: {failed:?}");
        }
        Ok(())
    }

    async fn check_nothing_lost(&self) -> Result<()> {
        for tenant in TENANTS {
            let log = until(&format!("{tenant} answers"), || self.request(tenant, &[])).await?;
            let steps = self.steps.borrow();
            let mut written = steps.iter().filter_map(|step| step.written.get(tenant)).flatten();
            let wrong = written.find(|line| log.matches(line.as_str()).count() != 1);
            ensure!(wrong.is_none(), "{tenant} has lost {wrong:?}, or has it twice: {log}");
        }
        Ok(())
    }

    async fn request(&self, tenant: &str, arguments: &[&str]) -> Result<String> {
        let route = self.route(tenant).await?;
        let address = route.addresses.first().context("the route has no address")?;
        let mut curl = Command::new("curl");
        curl.args(["--silent", "--show-error", "--fail", "--max-time", "300", "--noproxy", "*"]);
        curl.args(["--connect-to", &format!("::{address}:"), &format!("http://{}/", route.hostname)]).args(arguments);
        let output = curl.kill_on_drop(true).output().await.context("failed to start curl")?;
        ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr).trim());
        Ok(String::from_utf8(output.stdout)?)
    }

    async fn route(&self, tenant: &str) -> Result<v1::Route> {
        let mut service = PlacementServiceClient::new(self.channel.clone());
        let mut routes = service.watch_routes(v1::WatchRoutesRequest { after: None, with_initial_state: true }).await?.into_inner();
        loop {
            let answer = routes.message().await?.context("the watch has ended")?;
            if let Some(route) = answer.events.into_iter().filter_map(|event| event.route).find(|route| route.tenant == tenant) {
                return Ok(route);
            }
            ensure!(!answer.initial_state_complete, "{tenant} has no route");
        }
    }
}

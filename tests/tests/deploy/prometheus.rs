//! A real Prometheus scrapes replicas, a portal and the backups of the service, and evaluates the dashboard and the alerts of deploy/.

use std::net::SocketAddr;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use roadstead_api::v1::ReportCapacityRequest;
use roadstead_api::v1::fleet_service_client::FleetServiceClient;
use roadstead_tests::client::repeated;
use roadstead_tests::group::{Group, binary};
use roadstead_tests::process::{Process, free_address, until};
use roadstead_tests::testbed::programs;
use roadstead_tests::{cli, http};
use serde_json::{Value, json};

use super::{deploy, documents, text};

/// The alerts for the faults that the test plants.
const PLANTED: [&str; 3] = ["RoadsteadReplicaDown", "RoadsteadServiceBackupLate", "RoadsteadTenantsWaiting"];

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

struct Prometheus {
    address: SocketAddr,
    _process: Process,
}

impl Prometheus {
    /// Uses scrape.yaml with other targets and intervals. Loads alerts.yaml as it is, and a copy whose alerts fire without their waiting
    /// time of minutes.
    fn start(group: &Group, portal: SocketAddr, backups: SocketAddr) -> Result<Self> {
        let (program, folder, address) = (programs().join("prometheus"), group.folder(), free_address()?);
        ensure!(program.is_file(), "{} is missing: `cargo xtask setup` installs it", program.display());
        let mut copy = documents("prometheus/alerts.yaml")?.remove(0);
        for rules in copy["groups"].as_array_mut().context("there are no rules")? {
            for rule in rules["rules"].as_array_mut().into_iter().flatten() {
                rule["for"] = json!("0s");
                rule["labels"]["copy"] = json!("true");
            }
        }
        std::fs::write(folder.join("alerts.json"), copy.to_string())?;
        let mut config = documents("prometheus/scrape.yaml")?.remove(0);
        let replicas = Vec::from_iter(group.replicas.iter().map(|replica| replica.probes));
        for job in config["scrape_configs"].as_array_mut().context("there are no jobs")? {
            let targets = match job["job_name"].as_str() {
                Some("roadstead") => json!(replicas),
                Some("roadstead-portal") => json!([portal]),
                _ => json!([backups]),
            };
            job["static_configs"] = json!([{ "targets": targets }]);
            job["scrape_interval"] = json!("1s");
        }
        config["global"] = json!({ "evaluation_interval": "1s" });
        config["rule_files"] = json!([deploy().join("prometheus/alerts.yaml"), "alerts.json"]);
        std::fs::write(folder.join("prometheus.json"), config.to_string())?;
        let mut command = Command::new(program);
        command.current_dir(folder).args(["--config.file=prometheus.json", &format!("--web.listen-address={address}")]);
        Ok(Self { address, _process: Process::start("Prometheus", &mut command, &folder.join("prometheus.log"))? })
    }

    async fn get(&self, path: &str) -> Result<Value> {
        let answer: Value = serde_json::from_str(&http::get(self.address, &format!("/api/v1/{path}")).await?)?;
        ensure!(answer["status"] == "success", "{answer}");
        Ok(answer["data"].clone())
    }

    /// The series that a query returns now.
    async fn query(&self, query: &str) -> Result<Vec<Value>> {
        let encoded: String = query.bytes().map(|byte| format!("%{byte:02X}")).collect();
        let data = self.get(&format!("query?query={encoded}")).await.with_context(|| query.to_owned())?;
        Ok(items(&data["result"]).cloned().collect())
    }

    async fn until_series(&self, query: &str, count: usize) -> Result<()> {
        until(query, || async {
            let found = self.query(query).await?;
            ensure!(found.len() == count, "expected {count} series: {found:?}");
            Ok(())
        })
        .await
    }

    /// Checks that every metric of Roadstead that a query names has been scraped.
    async fn has_metrics_of(&self, query: &str) -> Result<()> {
        for name in query.split(|c: char| !c.is_alphanumeric() && c != '_').filter(|word| word.starts_with("roadstead_")) {
            ensure!(!self.query(name).await?.is_empty(), "no process exports {name}");
        }
        Ok(())
    }

    /// Checks that a query of a panel returns numbers, with the labels that its legend shows.
    async fn has_data_for(&self, target: &Value) -> Result<()> {
        let query = target["expr"].as_str().context("a target has no query")?.replace("$__rate_interval", "10m");
        self.has_metrics_of(&query).await?;
        let found = self.query(&query).await?;
        ensure!(!found.is_empty(), "{query} returns no data");
        let legend = target["legendFormat"].as_str().unwrap_or_default();
        for series in found {
            ensure!(series["value"][1] != "NaN", "{query} returns {series}");
            for (label, _) in legend.split("{{").filter_map(|part| part.split_once("}}")) {
                ensure!(series["metric"][label].is_string(), "{query} returns no label {label}: {series}");
            }
        }
        Ok(())
    }

    async fn evaluates_every_alert(&self) -> Result<()> {
        let loaded = self.get("rules").await?;
        let rules = Vec::from_iter(items(&loaded["groups"]).flat_map(|group| items(&group["rules"])));
        ensure!(rules.len() == 2 * text("prometheus/alerts.yaml")?.matches("- alert:").count(), "{} rules are loaded", rules.len());
        for rule in rules {
            ensure!(rule["health"] == "ok", "{rule}");
            self.has_metrics_of(rule["query"].as_str().context("a rule has no query")?).await?;
        }
        Ok(())
    }
}

/// Starts a portal. Also returns its addresses for callers and for metrics.
fn start_portal(group: &Group) -> Result<(Process, SocketAddr, SocketAddr)> {
    group.pki(&["issue", "issuer", "portal", "--portal"])?;
    let (callers, metrics) = (free_address()?, free_address()?);
    let mut command = Command::new(binary()?);
    command.current_dir(group.folder().join("pki")).args(["portal", "--behind-entry", "--ca=ca-bundle.crt"]);
    command.args(["--issuer-cert=issuer-portal.crt", "--issuer-key=issuer-portal.key"]);
    command.args([format!("--listen={callers}"), format!("--listen-metrics={metrics}"), format!("--server={}", group.replica(1).client)]);
    Ok((Process::start("the portal", &mut command, &group.folder().join("portal.log"))?, callers, metrics))
}

/// Also returns the address of the metrics.
async fn start_backups(group: &Group) -> Result<(Process, SocketAddr)> {
    let (address, folder) = (free_address()?, group.folder());
    let key = cli::run(group, 1, &["backup", "key", &folder.join("recovery.key").display().to_string()])?;
    let spec = json!({"location": folder.join("store"), "recoveryKey": key.lines().next()});
    let store = json!({"apiVersion": "roadstead.dev/v1", "kind": "BackupStore", "metadata": {"name": "own"}, "spec": spec});
    std::fs::write(folder.join("store.json"), store.to_string())?;
    until("the store is declared", || async { cli::run(group, 1, &["apply", "-f", &folder.join("store.json").display().to_string()]) })
        .await?;
    let mut command = cli::command(group, 1, &["admin", "backup", "--store=own", "--every=1h", &format!("--listen-metrics={address}")])?;
    Ok((Process::start("the backups", &mut command, &folder.join("backups.log"))?, address))
}

/// Causes the metrics that exist only after a first event, or only for pools that rent and classes with spares.
async fn use_the_fleet(group: &Group, portal: SocketAddr) -> Result<()> {
    for file in ["../tests/tests/deploy/monitored.yaml", "../examples/spillover/aws.yaml"] {
        let file = deploy().join(file).display().to_string();
        // A new group accepts these documents after it has raised its feature level.
        until("the documents are applied", || async { cli::run(group, 1, &["apply", "-f", &file]) }).await?;
    }
    cli::run(group, 1, &["place", "shop", "--owner=acme", "--class=job"])?;
    // Only a cluster with an agent gets spares. A single report stands for that agent.
    group.pki(&["issue", "agent", "a"])?;
    let (agent, report) =
        (group.channel(1, "agent-a")?, ReportCapacityRequest { cluster: "a".into(), uid: "model-a".into(), ..Default::default() });
    repeated(|| async { FleetServiceClient::new(agent.clone()).report_capacity(report.clone()).await }).await?;
    let rejected = cli::try_run(group, 1, &["place", "refused", "--owner=acme", "--class=job", "--region=nowhere", "--no-queue"])?;
    ensure!(rejected.code == 1, "{}", rejected.text);
    let without_token = http::send(portal, "POST", "/v1/ListTenants", "{}").await;
    ensure!(without_token.is_err(), "the portal has answered a call without a token");
    Ok(())
}

#[tokio::test]
async fn prometheus_fills_every_panel_and_fires_the_alerts_for_planted_faults() -> Result<()> {
    let mut group = Group::start(3).await?;
    let (_portal, callers, metrics) = start_portal(&group)?;
    let (backups, of_backups) = start_backups(&group).await?;
    let prometheus = Prometheus::start(&group, metrics, of_backups)?;
    // A rate needs a sample from before the requests.
    prometheus.until_series("up == 1", 5).await?;
    use_the_fleet(&group, callers).await?;

    let dashboard: Value = serde_json::from_str(&text("grafana/roadstead.json")?)?;
    ensure!(dashboard["templating"]["list"][0]["name"] == "datasource", "the dashboard has no variable for its data source");
    for panel in items(&dashboard["panels"]).filter(|panel| panel["type"] != "row") {
        let title = &panel["title"];
        ensure!(panel["datasource"]["uid"] == "${datasource}" && panel["targets"][0].is_object(), "{title} does not query the data source");
        for target in items(&panel["targets"]) {
            until(&format!("the panel {title} has data"), || prometheus.has_data_for(target)).await?;
        }
    }
    until("every alert is evaluated", || prometheus.evaluates_every_alert()).await?;
    prometheus.until_series(&format!(r#"ALERTS{{alertname=~"{}"}}"#, PLANTED.join("|")), 0).await?;

    cli::run(&group, 1, &["place", "far", "--owner=acme", "--class=job", "--region=nowhere"])?;
    group.kill(3)?;
    drop(backups);
    for alert in PLANTED {
        prometheus.until_series(&format!(r#"ALERTS{{alertname="{alert}", copy="true", alertstate="firing"}}"#), 1).await?;
        prometheus.until_series(&format!(r#"ALERTS{{alertname="{alert}", copy=""}}"#), 1).await?;
    }
    let alerts = prometheus.get("alerts").await?.to_string();
    ensure!(alerts.contains(&format!("Replica {} does not answer.", group.replica(3).probes)), "{alerts}");
    status_reports_a_failed_backup(&group).await
}

async fn status_reports_a_failed_backup(group: &Group) -> Result<()> {
    let store = group.folder().join("store");
    let has_state = async |is_late: bool| {
        let status = cli::run(group, 1, &["status", "-o=json"])?;
        ensure!(status.contains("ServiceBackupLate") == is_late, "{status}");
        Ok(())
    };
    let until_late = async |is_late| until("status shows the state of the backup", || has_state(is_late)).await;
    until_late(false).await?;
    std::fs::remove_dir_all(&store)?;
    std::fs::write(&store, "a file in place of the folder")?;
    let mut command = cli::command(group, 1, &["admin", "backup", "--store=own", "--every=1h"])?;
    let _backups = Process::start("the backups", &mut command, &group.folder().join("failing.log"))?;
    until_late(true).await?;
    std::fs::remove_file(&store)?;
    until_late(false).await
}

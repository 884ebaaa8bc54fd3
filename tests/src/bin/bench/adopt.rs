//! `adopt`: namespaces of three shapes are surveyed and taken over, with a real control plane and agent, and simulated nodes. The peer is
//! the creation of the same objects by kubectl. The API server's audit log counts the agent's calls.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use clap::Parser;
use k8s_openapi::api::core::v1::Pod;
use kube::Api;
use kube::api::ListParams;
use roadstead_tests::cli;
use roadstead_tests::group::{Group, binary};
use roadstead_tests::joined::{AGENT, SYSTEM, arguments_of_pods};
use roadstead_tests::process::{Process, until};
use roadstead_tests::testbed::{ControlPlane, NodeShape, Options, SimulatedNodes, programs};
use serde_json::{Value, json};

use crate::report::{Check, Report};

const PREFIX: &str = "customer-";
/// How long the agent's calls are counted after all tenants run.
const AFTERWARDS: Duration = Duration::from_secs(20);

/// Settings. The thresholds for passing assume the default values.
#[derive(Debug, Parser)]
#[command(name = "roadstead-bench adopt", disable_help_subcommand = true)]
struct Settings {
    #[arg(long, default_value_t = 1000)]
    namespaces: usize,
}

/// A web program, a database with a volume, or a worker with a CronJob. Each has one pod.
fn objects(number: usize) -> Vec<Value> {
    let (name, app) = (format!("{PREFIX}{number}"), ["shop", "store", "worker"][number % 3]);
    let object = |version: &str, kind: &str, field: &str, content: Value| json!({"apiVersion": version, "kind": kind, "metadata": {"name": name, "namespace": name}, field: content});
    let container = json!({
        "name": app, "image": app, "envFrom": [{"secretRef": {"name": name}}], "env": [{"name": "PLAN", "value": (number % 7).to_string()}],
        "resources": {"requests": {"cpu": "10m", "memory": "64Mi"}},
    });
    let mut workload = json!({"selector": {"matchLabels": {"app": app}}, "template": {"metadata": {"labels": {"app": app}}, "spec": {"containers": [container]}}});
    let mut all = vec![
        json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name, "labels": {"app": app}}}),
        object("v1", "Secret", "stringData", json!({"password": format!("secret-{number}-of-all")})),
        object("v1", "ConfigMap", "data", json!({"settings": format!("name = {name}\nseats = {}\n", number % 11)})),
        object("v1", "Service", "spec", json!({"clusterIP": "None", "selector": {"app": app}, "ports": [{"port": 80}]})),
    ];
    all.push(match app {
        "shop" => {
            let path = json!({"path": "/", "pathType": "Prefix", "backend": {"service": {"name": name, "port": {"number": 80}}}});
            object(
                "networking.k8s.io/v1",
                "Ingress",
                "spec",
                json!({"ingressClassName": "edge", "rules": [{"host": format!("{name}.example"), "http": {"paths": [path]}}]}),
            )
        }
        "store" => {
            let (modes, size) = (["ReadWriteOnce"], json!({"storage": "1Gi"}));
            workload["volumeClaimTemplates"] =
                json!([{"metadata": {"name": "data"}, "spec": {"accessModes": modes, "resources": {"requests": size}}}]);
            let claim = json!({"namespace": name, "name": format!("data-{name}-0")});
            object(
                "v1",
                "PersistentVolume",
                "spec",
                json!({"accessModes": modes, "capacity": size, "claimRef": claim, "hostPath": {"path": "/none"}}),
            )
        }
        _ => {
            let job = json!({"spec": {"template": {"spec": {"restartPolicy": "Never", "containers": [container]}}}});
            object("batch/v1", "CronJob", "spec", json!({"schedule": "@daily", "suspend": true, "jobTemplate": job}))
        }
    });
    all.push(object("apps/v1", if app == "store" { "StatefulSet" } else { "Deployment" }, "spec", workload));
    all
}

fn create(plane: &ControlPlane, count: usize) -> Result<()> {
    let (file, items) = (plane.folder().join("objects.json"), Value::from_iter((0..count).flat_map(objects)));
    std::fs::write(&file, json!({"apiVersion": "v1", "kind": "List", "items": items}).to_string())?;
    let mut kubectl = Command::new(programs().join("kubectl"));
    kubectl.env("KUBECONFIG", plane.kubeconfig()).env("HOME", plane.folder());
    let output = kubectl.args(["create", "--validate=false", "-f"]).arg(file).output()?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    Ok(())
}

/// Starts a control plane that logs the agent's calls to `audit`.
async fn audited_plane(audit: &Path) -> Result<ControlPlane> {
    let (policy, rule) =
        (audit.with_extension("json"), json!({"level": "Metadata", "users": [format!("system:serviceaccount:{SYSTEM}:{AGENT}")]}));
    std::fs::write(
        &policy,
        json!({"apiVersion": "audit.k8s.io/v1", "kind": "Policy", "omitStages": ["RequestReceived"], "rules": [rule]}).to_string(),
    )?;
    let api_server_flags = vec![format!("--audit-policy-file={}", policy.display()), format!("--audit-log-path={}", audit.display())];
    ControlPlane::start(Options { scheduler: true, requests_per_second: Some(500), api_server_flags, ..Options::default() }).await
}

/// The agent's calls about a tenant's namespace, as verb and resource.
fn calls(audit: &Path) -> Result<Vec<String>> {
    let events: Vec<Value> = std::fs::read_to_string(audit)?.lines().filter_map(|line| serde_json::from_str(line).ok()).collect();
    ensure!(!events.is_empty(), "the audit log does not even have the agent's watches");
    let own = events.iter().filter(|event| event["requestURI"].as_str().is_some_and(|uri| uri.contains(&format!("/{PREFIX}"))));
    Ok(own.map(|event| format!("{} {}", event["verb"], event["objectRef"]["resource"])).collect())
}

async fn running_pods(client: &kube::Client) -> Result<BTreeSet<String>> {
    let pods = Api::<Pod>::all(client.clone()).list_metadata(&ListParams::default().labels("app").fields("status.phase=Running")).await?;
    Ok(pods.into_iter().filter(|pod| pod.metadata.namespace.as_deref() != Some(SYSTEM)).filter_map(|pod| pod.metadata.uid).collect())
}

pub(crate) async fn run(arguments: &[String]) -> Result<Report> {
    let count = Settings::parse_from(std::iter::once("adopt").chain(arguments.iter().map(String::as_str))).namespaces;
    let group = Group::issuing(None).await?;
    let (audit, folder) = (group.folder().join("audit.log"), group.folder().join("adopted"));
    let plane = audited_plane(&audit).await?;
    let (client, nodes) = (plane.client().await?, SimulatedNodes::start(&plane).await?);
    nodes.add_nodes("node", count.div_ceil(100) + 1, &NodeShape::of(64, 256)).await?;
    let run = |arguments: &[&str]| {
        let (began, kubeconfig) = (Instant::now(), format!("--kubeconfig={}", plane.kubeconfig().display()));
        tokio::task::block_in_place(|| cli::run(&group, 1, &[arguments, &[&kubeconfig]].concat())).map(|_| began.elapsed().as_secs_f64())
    };
    cli::run(&group, 1, &["apply", "-f", concat!(env!("CARGO_MANIFEST_DIR"), "/tests/adoption/fleet.yaml")])?;
    until("the cluster joins", || async { run(&["join", "old", "--from-service", "--apply", "--ingress=edge"]) }).await?;
    let mut agent = Command::new(binary()?);
    agent.arg("agent").args(arguments_of_pods(&client, &group.folder().join("agent")).await?);
    agent.arg("--kubeconfig").arg(plane.kubeconfig_for_account(SYSTEM, AGENT).await?);

    let began = Instant::now();
    tokio::task::block_in_place(|| create(&plane, count))?;
    let creation = began.elapsed().as_secs_f64();
    let _agent = Process::start("agent", &mut agent, &group.folder().join("agent.log"))?;
    let pods = until("all pods run", || async {
        let pods = running_pods(&client).await?;
        ensure!(pods.len() == count, "{} run", pods.len());
        Ok(pods)
    })
    .await?;
    let survey = run(&["adopt", "--cluster=old", "--selector=app", &format!("--out={}", folder.display())])?;
    eprintln!("created in {creation:.1} s, surveyed in {survey:.1} s");
    let take_over = run(&["adopt", "--cluster=old", "--wait", &format!("--file={}", folder.display())])?;
    let during = calls(&audit)?;
    tokio::time::sleep(AFTERWARDS).await;
    let classes = cli::run(&group, 1, &["get", "classes", "-o", "name"])?.lines().count();
    let checks = vec![
        Check::below("seconds of the survey", survey, 30.0),
        Check::at_most("classes", classes as f64, 3.0),
        Check::below("seconds until the agent reports all tenants as running", take_over, 300.0),
        Check::at_most("pods with another UID", running_pods(&client).await?.symmetric_difference(&pods).count() as f64, 0.0),
        Check::at_most("calls of the agent afterwards", (calls(&audit)?.len() - during.len()) as f64, 0.0),
    ];
    let details = json!({"namespaces": count, "creationSeconds": creation, "callsMeanwhile": during.len(), "kindsOfCalls": BTreeSet::from_iter(during)});
    Ok(Report { bench: "adopt", unit: "s", value: take_over, ratio: take_over / creation, checks, details })
}

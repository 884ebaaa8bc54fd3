//! A placement service with a class, and processes of `roadstead spill` that have an operator's certificate.

use std::process::Command;

use anyhow::{Context, Result, ensure};
use roadstead_api::v1;
use roadstead_api::v1::spill_service_client::SpillServiceClient;
use roadstead_tests::cli;
use roadstead_tests::group::{Group, binary};
use roadstead_tests::process::{Process, until};
use roadstead_tests::testbed::GUEST_IMAGE;
use serde_json::{Value, json};

use crate::spillover::management::Management;

/// A time that no test reaches.
pub(crate) const NEVER: &str = "720h";

/// A Deployment with one pod that only waits.
pub(crate) fn deployment(name: &str, image: &str) -> Value {
    let container = json!({
        "name": name, "image": image, "imagePullPolicy": "Never", "args": ["pause"], "resources": {"requests": {"cpu": "10m", "memory": "16Mi"}},
        "securityContext": {"allowPrivilegeEscalation": false, "capabilities": {"drop": ["ALL"]}},
    });
    let security = json!({"runAsNonRoot": true, "runAsUser": 10001, "seccompProfile": {"type": "RuntimeDefault"}});
    json!({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": name}, "spec": {
        "replicas": 1, "strategy": {"type": "Recreate"}, "selector": {"matchLabels": {"app": name}},
        "template": {"metadata": {"labels": {"app": name}}, "spec": {"securityContext": security, "containers": [container]}},
    }})
}

/// The spec of a pool with one cluster of one node. Pools are used in the sequence of `rank`. No time of the pool ever runs out.
pub(crate) fn pool(rank: u32) -> Value {
    json!({"kind": "burst", "order": 10 + rank, "cloud": {
        "prices": {"currency": "USD", "nodeHour": rank, "clusterHour": rank, "gbMonth": 0},
        "quota": {"clusters": 1, "nodes": 1},
        "node": {"cpu": 1, "memory": "2Gi", "pods": 50, "storage": "10Gi", "attachments": 20},
        "giveUpAfter": NEVER, "retryAfter": NEVER, "homeAfter": NEVER, "homeSoak": "0s", "shrinkAfter": NEVER,
        "cluster": {"provider": "played", "region": "eu-1"},
        "template": {"clusterClass": "played", "version": "v1.34.3", "workers": {"kind": "MachineDeployment", "class": "default-worker"}},
    }})
}

pub(crate) struct Fleet {
    pub(crate) group: Group,
    /// How many processes of `roadstead spill` were started.
    started: std::cell::Cell<usize>,
}

impl Fleet {
    /// Adds the class `small`, whose tenants have one pod and one volume.
    pub(crate) fn new(group: Group) -> Result<Self> {
        let mut web = deployment("web", GUEST_IMAGE);
        web["spec"]["template"]["spec"]["containers"][0]["volumeMounts"] = json!([{"name": "data", "mountPath": "/data"}]);
        std::fs::write(group.folder().join("web.yaml"), web.to_string())?;
        let fleet = Self { group, started: 0.into() };
        let class = json!({
            "version": "1.0.0", "podSecurity": "restricted", "manifests": ["web.yaml"], "retain": "1h",
            "requests": {"cpu": "20m", "memory": "32Mi", "pods": 2, "largestPod": {"cpu": "10m", "memory": "16Mi"}},
            "volumes": [{"name": "data", "size": "16Mi", "storage": "fast"}],
        });
        fleet.apply("Class", "small", &class)?;
        Ok(fleet)
    }

    pub(crate) fn run(&self, arguments: &[&str]) -> Result<String> {
        cli::run(&self.group, 1, arguments)
    }

    pub(crate) fn apply(&self, kind: &str, name: &str, spec: &Value) -> Result<String> {
        let file = self.group.folder().join("document.json");
        std::fs::write(
            &file,
            json!({"apiVersion": "roadstead.dev/v1", "kind": kind, "metadata": {"name": name}, "spec": spec}).to_string(),
        )?;
        self.run(&["apply", "-f", &file.display().to_string()])
    }

    /// Retries, because a new group accepts a pool's `cloud` only after it has raised its feature level.
    pub(crate) async fn put_pool(&self, name: &str, spec: &Value) -> Result<()> {
        until(&format!("pool {name} is applied"), || async { self.apply("Pool", name, spec).map(drop) }).await
    }

    pub(crate) fn place(&self, tenant: &str) -> Result<()> {
        self.apply("Tenant", tenant, &json!({"owner": "acme-gmbh", "class": "small@1.0.0"})).map(drop)
    }

    /// Starts `roadstead spill`. Its kubeconfigs may run `cat`.
    pub(crate) fn start_spill(&self, management: &Management) -> Result<Process> {
        let (pki, number) = (self.group.folder().join("pki"), self.started.replace(self.started.get() + 1));
        let mut command = Command::new(binary()?);
        command.args(["spill", "--every=500ms", "--credential-program=cat", "--server", &self.group.replica(1).client.to_string()]);
        command.arg("--kubeconfig").arg(&management.kubeconfig).arg("--ca").arg(pki.join("ca-bundle.crt"));
        command.arg("--cert").arg(pki.join("operator-test.crt")).arg("--key").arg(pki.join("operator-test.key"));
        Process::start("spill", &mut command, &self.group.folder().join(format!("spill-{number}.log")))
    }

    /// What all processes of `roadstead spill` have printed.
    pub(crate) fn log(&self) -> String {
        let read = |number| std::fs::read_to_string(self.group.folder().join(format!("spill-{number}.log"))).unwrap_or_default();
        (0..self.started.get()).map(read).collect::<Vec<_>>().join("---\n")
    }

    pub(crate) async fn until_logged(&self, text: &str) -> Result<()> {
        until(&format!("`roadstead spill` prints {text:?}"), || async { self.log().contains(text).then_some(()).context("it has not") })
            .await
    }

    /// Makes the management cluster unreachable, and waits until a round of `roadstead spill` has failed because of that. Earlier rounds of
    /// that process have ended by then, with all their reports.
    pub(crate) async fn cut_off(&self, management: &Management) -> Result<()> {
        let failed_rounds = || self.log().matches("nothing was changed or reported: cannot list Clusters").count();
        let before = failed_rounds();
        management.set_reachable(false);
        until("a round fails", || async { (failed_rounds() > before).then_some(()).context("none has") }).await
    }

    pub(crate) async fn orders(&self) -> Result<v1::ListOrdersResponse> {
        let mut service = SpillServiceClient::new(self.group.channel(1, "viewer-test")?);
        Ok(service.list_orders(v1::ListOrdersRequest::default()).await?.into_inner())
    }

    /// Waits until a pool has an order with this progress, and with `text` in its message.
    pub(crate) async fn until_order(&self, pool: &str, progress: v1::OrderProgress, text: &str) -> Result<v1::Order> {
        until(&format!("an order of {pool} is {progress:?} with {text:?}"), || async {
            let orders = self.orders().await?.orders;
            let fits = |report: &v1::OrderReport| report.progress() == progress && report.message.contains(text);
            let found = orders.iter().find(|order| order.pool == pool && order.report.as_ref().is_some_and(fits));
            found.cloned().with_context(|| format!("{orders:?}"))
        })
        .await
    }

    pub(crate) async fn until_ended(&self, name: &str) -> Result<()> {
        until(&format!("the order {name} has ended"), || async {
            let orders = self.orders().await?.orders;
            ensure!(orders.iter().all(|order| order.name != name), "{orders:?}");
            Ok(())
        })
        .await
    }
}

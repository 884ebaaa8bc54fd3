//! Installs the image and both charts on a whole cluster, with the commands of docs/start/installing.md.
//!
//! Values adapt the charts to the test bed: it has one node and local volumes.
//! The certificates come from `roadstead pki`. With `CHART_CERTIFICATES=cert-manager`, they come from cert-manager.

use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use roadstead_tests::group::binary;
use roadstead_tests::process::until;
use roadstead_tests::testbed::{CertManager, GUEST_IMAGE, STORAGE_CLASS, WholeCluster, programs};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::installed::artefacts::{artefact, chart, helm, run};

/// A cluster and its pool.
pub(crate) const CLUSTER: &str = "\
{apiVersion: roadstead.dev/v1, kind: Pool, metadata: {name: home}, spec: {kind: home, order: 1, policy: spread}}
---
{apiVersion: roadstead.dev/v1, kind: Cluster, metadata: {name: eu-1}, spec: {pool: home, provider: own, region: eu}}
";
const CLASS: &str = "{apiVersion: roadstead.dev/v1, kind: Class, metadata: {name: small}, spec: {version: 1.0.0, podSecurity: baseline, \
    retain: 1d, manifests: [web.yaml], requests: {cpu: 20m, memory: 32Mi, pods: 2, largestPod: {cpu: 10m, memory: 16Mi}}}}";
const REPLICAS: usize = 3;

/// A cluster, and the folder of its operator.
struct Site {
    cluster: WholeCluster,
    home: TempDir,
    cert_manager: Option<CertManager>,
}

fn servers() -> Vec<String> {
    (0..REPLICAS).map(|number| format!("roadstead-{number}.roadstead-replicas.roadstead.svc:7420")).collect()
}

impl Site {
    fn write(&self, name: &str, content: impl ToString) -> Result<PathBuf> {
        let path = self.home.path().join(name);
        std::fs::write(&path, content.to_string())?;
        Ok(path)
    }

    fn kubectl(&self, arguments: &str) -> Result<String> {
        let mut kubectl = Command::new(programs().join("kubectl"));
        kubectl.env_clear().env("HOME", self.home.path()).env("KUBECONFIG", self.cluster.plane().kubeconfig());
        run(kubectl.args(arguments.split(' ')).current_dir(self.home.path()))
    }

    /// Installs or upgrades the release that has the name of its chart, and waits until its pods are ready.
    fn helm(&self, verb: &str, name: &str, arguments: &str) -> Result<()> {
        let mut helm = helm(self.home.path())?;
        helm.env("KUBECONFIG", self.cluster.plane().kubeconfig()).args([verb, name]).arg(chart(name)?);
        run(helm.args(["--wait", "--timeout=300s"]).args(arguments.split(' '))).map(drop)
    }

    /// Runs `roadstead` as an admin. The process gets its own mounts, in which /etc/resolv.conf names the cluster's name server.
    fn roadstead(&self, arguments: &str) -> Result<String> {
        let mut command = Command::new("unshare");
        command.args(["--mount", "sh", "-ec", r#"mount --bind resolv.conf /etc/resolv.conf; exec "$0" "$@""#]).arg(binary()?);
        command.env("ROADSTEAD_SERVER", servers().join(",")).env("ROADSTEAD_CA", "pki/ca-bundle.crt").env("HOME", self.home.path());
        command.env("ROADSTEAD_CERT", "pki/admin-me.crt").env("ROADSTEAD_KEY", "pki/admin-me.key");
        run(command.args(arguments.split(' ')).current_dir(self.home.path()))
    }

    async fn install_service(&self) -> Result<()> {
        for number in 0..REPLICAS {
            self.cluster.add_volume(&format!("replica-{number}"), 1024).await?;
        }
        self.kubectl("create namespace roadstead")?;
        self.kubectl("label namespace roadstead pod-security.kubernetes.io/enforce=restricted")?;
        let values = json!({
            "storage": {"className": STORAGE_CLASS, "size": "1Gi", "accessMode": "ReadWriteOnce"},
            "resources": {"requests": {"cpu": "100m", "memory": "64Mi"}}, "separateNodes": false,
        });
        self.write("service.json", values)?;
        if self.cert_manager.is_some() { self.install_with_cert_manager() } else { self.install_with_own_certificates() }
    }

    fn install_with_own_certificates(&self) -> Result<()> {
        for verb in ["init", "issue replica roadstead", "issue issuer roadstead", "issue admin me"] {
            self.roadstead(&format!("pki {verb} --dir pki"))?;
        }
        self.kubectl(
            "-n roadstead create secret generic roadstead-pki --from-file=ca.crt=pki/ca-bundle.crt --from-file=pki/crl.pem \
             --from-file=replica.crt=pki/replica-roadstead.crt --from-file=replica.key=pki/replica-roadstead.key \
             --from-file=issuer.crt=pki/issuer-roadstead.crt --from-file=issuer.key=pki/issuer-roadstead.key",
        )?;
        self.helm("install", "roadstead", "-n roadstead -f service.json --set certificates.secret=roadstead-pki")
    }

    fn install_with_cert_manager(&self) -> Result<()> {
        self.helm("install", "roadstead", "-n roadstead -f service.json --set certificates.certManager.enabled=true")?;
        self.kubectl("-n roadstead wait --for=condition=Ready --timeout=300s certificate/roadstead-admin-admin")?;
        std::fs::create_dir(self.home.path().join("pki"))?;
        for (key, file) in [("ca.crt", "ca-bundle.crt"), ("tls.crt", "admin-me.crt"), ("tls.key", "admin-me.key")] {
            let template = format!("--template={{{{index .data {key:?} | base64decode}}}}");
            let content = self.cluster.kubectl(&["-n", "roadstead", "get", "secret", "roadstead-admin-admin", &template])?;
            self.write(&format!("pki/{file}"), content)?;
        }
        Ok(())
    }

    /// Waits until three voters work. Returns the id of the group, and the ids of its members.
    async fn members(&self) -> Result<Vec<String>> {
        until("three voters work", || async {
            let status: Value = serde_json::from_str(&self.roadstead("admin status -o json")?)?;
            let members = status["members"].as_array().context("there are no members")?;
            ensure!(members.len() == REPLICAS && members.iter().all(|member| member["voter"] == true), "{status}");
            Ok(std::iter::once(&status["group"]).chain(members.iter().map(|member| &member["id"])).map(Value::to_string).collect())
        })
        .await
    }

    async fn install_agent(&self) -> Result<()> {
        let container =
            json!({"name": "web", "image": GUEST_IMAGE, "args": ["pause"], "resources": {"requests": {"cpu": "10m", "memory": "16Mi"}}});
        let template = json!({"metadata": {"labels": {"app": "web"}}, "spec": {"containers": [container]}});
        let spec = json!({"selector": {"matchLabels": {"app": "web"}}, "template": template});
        self.write(
            "web.yaml",
            format!("{:#}", json!({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "web"}, "spec": spec})),
        )?;
        self.write("fleet.yaml", format!("{CLUSTER}---\n{CLASS}"))?;
        self.roadstead("apply -f fleet.yaml")?;
        // Retry, because a new group supports join tokens only after it has raised its feature level.
        until("a token is created", || async { self.roadstead("join eu-1 --token-file token") }).await?;
        self.write("agent.json", json!({"cluster": "eu-1", "servers": servers()}))?;
        self.helm(
            "install",
            "roadstead-agent",
            "-n kube-system -f agent.json --set-file token=token --set-file authorities=pki/ca-bundle.crt",
        )
    }

    /// Places a tenant, and waits until it runs.
    fn place(&self, tenant: &str) -> Result<()> {
        self.roadstead(&format!("place {tenant} --owner acme --class small@1.0.0 --wait --timeout 300s")).map(drop)
    }

    /// The UIDs of the running pods with a label.
    fn pods(&self, label: &str) -> Result<Vec<String>> {
        let listed =
            self.kubectl(&format!("get pods -A -l {label} --field-selector=status.phase=Running -o jsonpath={{.items[*].metadata.uid}}"))?;
        Ok(listed.split_whitespace().map(str::to_owned).collect())
    }

    /// The state of all pods, recent events, and the last log lines of Roadstead's pods.
    fn logs(&self) -> String {
        let commands = [
            // The summary of a run shows only the first lines.
            "logs -n roadstead -l app.kubernetes.io/name=roadstead --prefix --ignore-errors --tail=2",
            "logs -n roadstead-system -l app.kubernetes.io/name=roadstead-agent --prefix --tail=2",
            "get pods -A",
            "get events -A --field-selector=type=Warning",
            "logs -n roadstead -l app.kubernetes.io/name=roadstead --all-containers --prefix --ignore-errors --tail=15",
            "logs -n roadstead-system -l app.kubernetes.io/name=roadstead-agent --prefix --tail=15",
        ];
        let outputs = commands.map(|arguments| self.kubectl(arguments).unwrap_or_else(|error| format!("{error:#}\n")));
        outputs.into_iter().chain(self.cert_manager.as_ref().map(CertManager::logs)).collect()
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_charts_run_a_tenant_and_an_upgrade_keeps_it() -> Result<()> {
    let cluster = WholeCluster::start("eu-1").await?;
    let uses_cert_manager = std::env::var("CHART_CERTIFICATES").is_ok_and(|source| source == "cert-manager");
    let cert_manager = uses_cert_manager.then(|| CertManager::start_without_issuers(&cluster)).transpose()?;
    let site = Site { cluster, home: tempfile::tempdir()?, cert_manager };
    site.write("resolv.conf", format!("nameserver {}\n", site.cluster.name_server().context("the cluster has no DNS")?))?;
    site.cluster.import_archive(&artefact(".oci.tar")?)?;
    live(&site).await.with_context(|| site.logs())
}

async fn live(site: &Site) -> Result<()> {
    const REPLICA_LABEL: &str = "app.kubernetes.io/name=roadstead";
    site.install_service().await?;
    let members = site.members().await?;
    until("the budget allows one eviction", || async {
        let allowed = site.kubectl("-n roadstead get pdb roadstead -o jsonpath={.status.disruptionsAllowed}")?;
        ensure!(allowed == "1", "the budget allows {allowed}");
        Ok(())
    })
    .await?;
    site.install_agent().await?;
    site.place("one")?;
    let (tenant, replicas) = (site.pods("app=web")?, site.pods(REPLICA_LABEL)?);
    ensure!(tenant.len() == 1 && replicas.len() == REPLICAS, "{tenant:?} and {replicas:?} run");

    // The upgrade replaces every replica's pod. The same certificates of the admin and the agent work afterwards.
    site.helm("upgrade", "roadstead", "-n roadstead --reuse-values --set newGroup=false")?;
    site.kubectl("-n roadstead rollout status statefulset/roadstead --timeout=300s")?;
    ensure!(site.pods(REPLICA_LABEL)?.iter().all(|pod| !replicas.contains(pod)), "a replica was not replaced");
    ensure!(site.members().await? == members, "the group or its members have changed");

    // The group also returns after an outage of all replicas.
    site.kubectl(&format!("-n roadstead delete pods -l {REPLICA_LABEL}"))?;
    ensure!(site.members().await? == members, "the group or its members have changed");
    until("the first tenant is listed", || async { site.roadstead("get tenant one") }).await?;
    site.place("two")?;
    let tenants = site.pods("app=web")?;
    ensure!(tenants.len() == 2 && tenants.contains(&tenant[0]), "{tenants:?} run instead of {tenant:?} and a new pod");
    Ok(())
}

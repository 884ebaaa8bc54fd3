//! Installs the image, the service and the agent's chart on a whole cluster, as the manual does.
//!
//! `roadstead install` runs the service. With `CHART_CERTIFICATES=cert-manager`, the service's chart does, with certificates from
//! cert-manager. The test bed has one node and local volumes.

use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use roadstead_tests::group::binary;
use roadstead_tests::process::{Process, until};
use roadstead_tests::testbed::{CertManager, GUEST_IMAGE, LoadBalancer, S3Server, STORAGE_CLASS, WholeCluster, programs, search_path};
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::net::TcpStream;
use tokio::task::spawn_blocking;

use crate::installed::artefacts::{VERSION, artefact, chart, helm, run};

/// A cluster and its pool.
pub(crate) const CLUSTER: &str = "\
{apiVersion: roadstead.dev/v1, kind: Pool, metadata: {name: home}, spec: {kind: home, order: 1, policy: spread}}
---
{apiVersion: roadstead.dev/v1, kind: Cluster, metadata: {name: eu-1}, spec: {pool: home, provider: own, region: eu}}
";
const CLASS: &str = "{apiVersion: roadstead.dev/v1, kind: Class, metadata: {name: small}, spec: {version: 1.0.0, podSecurity: baseline, \
    retain: 1d, manifests: [web.yaml], requests: {cpu: 20m, memory: 32Mi, pods: 2, largestPod: {cpu: 10m, memory: 16Mi}}}}";
const REPLICAS: usize = 3;
const REPLICA_LABEL: &str = "app.kubernetes.io/name=roadstead";
/// Not a valid name, so the node asks no registry for it.
const WRONG_IMAGE: &str = "WRONG";
/// The folder in which `install` keeps the authority.
const PKI: &str = ".config/roadstead/fleet/pki";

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

    /// `roadstead` with its own mounts, in which /etc/resolv.conf names the cluster's name server, and /etc/hosts is the site's file.
    fn command(&self, arguments: &str) -> Result<Command> {
        let mut command = Command::new("unshare");
        let script = r#"mount --bind resolv.conf /etc/resolv.conf; mount --bind hosts /etc/hosts; exec "$0" "$@""#;
        command.args(["--mount", "sh", "-ec", script]).arg(binary()?);
        command.env_clear().env("PATH", search_path()).env("HOME", self.home.path()).env("KUBECONFIG", self.cluster.plane().kubeconfig());
        command.args(arguments.split(' ')).current_dir(self.home.path());
        Ok(command)
    }

    fn roadstead(&self, arguments: &str) -> Result<String> {
        run(&mut self.command(arguments)?).inspect(|text| println!("roadstead {arguments}\n{text}"))
    }

    fn is_refused(&self, arguments: &str, why: &str) -> Result<()> {
        let result = self.roadstead(arguments);
        ensure!(result.as_ref().is_err_and(|error| error.to_string().contains(why)), "`{arguments}`: {result:?}");
        Ok(())
    }

    /// Runs an `install` that creates the Services, and gives them their load balancers.
    async fn install(&self, arguments: &str) -> Result<[LoadBalancer; 2]> {
        let mut command = self.command(arguments)?;
        let install = async { spawn_blocking(move || run(&mut command)).await? };
        let balance = async |service: &str, port: u16| {
            let exists = || async { self.kubectl(&format!("-n roadstead get service {service}")) };
            // `install` has the time limit.
            while until("the Service exists", exists).await.is_err() {}
            LoadBalancer::start(&self.cluster, "roadstead", service, &[port]).await
        };
        let (text, service, relay) = tokio::try_join!(install, balance("roadstead", 7420), balance("roadstead-relay", 7440))?;
        println!("roadstead {arguments}\n{text}");
        Ok([service, relay])
    }

    fn install_with_cert_manager(&self) -> Result<()> {
        self.kubectl("create namespace roadstead")?;
        self.kubectl("label namespace roadstead pod-security.kubernetes.io/enforce=restricted")?;
        let values = json!({
            "storage": {"className": STORAGE_CLASS, "size": "1Gi", "accessMode": "ReadWriteOnce"},
            "resources": {"requests": {"cpu": "100m", "memory": "64Mi"}}, "separateNodes": false,
        });
        self.write("service.json", values)?;
        self.helm("install", "roadstead", "-n roadstead -f service.json --set certificates.certManager.enabled=true")?;
        self.kubectl("-n roadstead wait --for=condition=Ready --timeout=300s certificate/roadstead-admin-admin")?;
        std::fs::create_dir_all(self.home.path().join(PKI))?;
        for (key, file) in [("ca.crt", "ca-bundle.crt"), ("tls.crt", "admin.crt"), ("tls.key", "admin.key")] {
            let template = format!("--template={{{{index .data {key:?} | base64decode}}}}");
            let content = self.cluster.kubectl(&["-n", "roadstead", "get", "secret", "roadstead-admin-admin", &template])?;
            self.write(&format!("{PKI}/{file}"), content)?;
        }
        let files = format!("--ca {PKI}/ca-bundle.crt --cert {PKI}/admin.crt --key {PKI}/admin.key");
        self.roadstead(&format!("config set-context fleet --server {} {files}", servers().join(" --server "))).map(drop)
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
            &format!("-n kube-system -f agent.json --set-file token=token --set-file authorities={PKI}/ca-bundle.crt"),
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
async fn an_installed_service_runs_a_tenant_through_an_upgrade_and_an_outage() -> Result<()> {
    let cluster = WholeCluster::start("eu-1").await?;
    let uses_cert_manager = std::env::var("CHART_CERTIFICATES").is_ok_and(|source| source == "cert-manager");
    let cert_manager = uses_cert_manager.then(|| CertManager::start_without_issuers(&cluster)).transpose()?;
    let site = Site { cluster, home: tempfile::tempdir()?, cert_manager };
    site.write("resolv.conf", format!("nameserver {}\n", site.cluster.name_server().context("the cluster has no DNS")?))?;
    site.write("hosts", "127.0.0.1 localhost\n")?;
    site.cluster.import_archive(&artefact(".oci.tar")?)?;
    for number in 0..REPLICAS {
        site.cluster.add_volume(&format!("replica-{number}"), 1024).await?;
    }
    let result = if uses_cert_manager { with_helm(&site).await } else { with_install(&site).await };
    result.with_context(|| site.logs())
}

async fn with_install(site: &Site) -> Result<()> {
    let bucket = S3Server::start().await?;
    site.write("bucket.env", S3Server::CREDENTIALS.map(|(key, value)| format!("{key}={value}\n")).concat())?;
    site.is_refused(&format!("install --storage-class {STORAGE_CLASS} --store {}", bucket.location()), "needs --store-credentials")?;
    let first = format!("install --trial --storage-class {STORAGE_CLASS} --store {} --store-credentials bucket.env", bucket.location());
    site.is_refused("install --storage-class missing", &format!("the cluster has: {STORAGE_CLASS}"))?;
    site.roadstead(&format!("{first} --dry-run"))?;
    ensure!(site.kubectl("get namespace roadstead").is_err() && !site.home.path().join(".config").exists(), "a dry run has an effect");
    site.is_refused(&format!("{first} --image {WRONG_IMAGE} --timeout 1s"), "run this command again")?;
    until("a replica lacks its image", || async {
        let reasons = site.kubectl("-n roadstead get pods -o jsonpath={..initContainerStatuses..waiting.message}")?;
        ensure!(site.kubectl("-n roadstead get pods -o name")?.lines().count() == REPLICAS && reasons.contains(WRONG_IMAGE), "{reasons}");
        Ok(())
    })
    .await?;
    let load_balancers = site.install(&format!("install --image roadstead:{VERSION}")).await?;
    ensure!(!site.kubectl("-n roadstead get pods -o json")?.contains("--founder"), "a replica may create a second group");

    until("all replicas answer through the load balancer", || async {
        let answers = site.roadstead("admin status --every-replica")?;
        (answers.matches("answered by").count() == REPLICAS).then_some(()).context(answers)
    })
    .await?;

    site.is_refused("join eu-1 --apply", "--agent-may-read-keys")?;
    let pods = site.pods("app.kubernetes.io/instance=roadstead")?;
    let again: Value = serde_json::from_str(&site.roadstead("install --agent-may-read-keys -o json")?)?;
    ensure!(again["changes"] == json!([]) && site.pods("app.kubernetes.io/instance=roadstead")? == pods, "a repetition changes {again}");
    TcpStream::connect(again["relay"].as_str().context("the relay has no address")?).await?;
    site.is_refused("install --name other", "does not have the CA of the service")?;

    let upgrade = || {
        let done: Value =
            serde_json::from_str(&site.roadstead(&format!("install --image docker.io/library/roadstead:{VERSION} -o json"))?)?;
        ensure!(std::fs::metadata(done["backup"].as_str().context("no backup was made")?)?.len() > 0);
        Ok(())
    };
    let outage = async || {
        site.roadstead("uninstall")?;
        ensure!(site.pods("app.kubernetes.io/instance=roadstead")?.is_empty(), "pods are left");
        for load_balancer in load_balancers {
            load_balancer.stop().await;
        }
        site.install("install").await
    };
    let load_balancers = live(site, upgrade, outage).await?;

    let context = format!("--kube-context {}", site.kubectl("config current-context")?.trim());
    let bundle = site.roadstead(&format!("support-bundle {context} -o bundle.tar.zst"))?;
    ensure!(["roadstead/roadstead-0", "roadstead-system/roadstead-agent-"].iter().all(|pod| bundle.contains(pod)), "a log is missing");

    restore_from_store(site, &bucket.location()).await?;
    let rules = json!([{"claims": {"sub": "system:serviceaccount:default:default"}, "role": "viewer"}]);
    let keys: Value = serde_json::from_str(&site.kubectl("get --raw /openid/v1/jwks")?)?;
    let program = json!({"name": "hub", "issuer": "https://kubernetes.default.svc", "audience": "roadstead", "keys": keys, "rules": rules});
    site.write("logins.yaml", json!({"programs": [program]}))?;
    site.kubectl("-n roadstead create secret generic logins --from-file logins.yaml")?;
    site.roadstead("install --bridge default=acme --logins-secret logins")?;
    the_bridge_takes_a_tenant_over(site).await?;
    a_service_account_logs_in(site).await?;

    site.roadstead(&format!("uninstall {context} --delete-data --i-know"))?;
    drop(load_balancers);
    // The operator has created this Secret, so it must have stayed.
    site.kubectl("-n roadstead delete secret logins")?;
    let left = site.kubectl("-n roadstead get all,pvc,secrets,configmaps -o name")?;
    ensure!(left.lines().all(|name| name.ends_with("kube-root-ca.crt")) && site.pods("app=web")?.len() == 2, "{left} are left");
    Ok(())
}

async fn the_bridge_takes_a_tenant_over(site: &Site) -> Result<()> {
    let pods = site.pods("app=web")?;
    let file = site.write("one.yaml", site.roadstead("export tenants one --namespace default")?)?;
    until("the kind is served", || async { site.kubectl(&format!("apply -f {}", file.display())) }).await?;
    site.kubectl("wait tenant/one --for=condition=Ready --timeout=300s")?;
    site.kubectl(r#"patch tenant/one --type=merge -p {"spec":{"priority":1}}"#)?;
    site.kubectl("wait tenant/one --for=condition=Ready --timeout=300s")?;
    ensure!(site.roadstead("get tenant one -o yaml")?.contains("priority: 1"), "the object was ready before its change");
    ensure!(site.pods("app=web")? == pods, "a pod has restarted");
    Ok(())
}

async fn a_service_account_logs_in(site: &Site) -> Result<()> {
    let host = "roadstead-portal.roadstead.svc";
    site.write("job.jwt", site.kubectl("create token default --audience roadstead")?)?;
    let template = "--template={{index .data \"tls.crt\" | base64decode}}";
    site.write("portal.crt", site.cluster.kubectl(&["-n", "roadstead", "get", "secret", "roadstead-portal-tls", template])?)?;
    until("the login succeeds", || async {
        // This machine reaches pods, but no address of a Service.
        let pod = site.kubectl("-n roadstead get pods -l app.kubernetes.io/name=roadstead-portal -o jsonpath={.items[0].status.podIP}")?;
        site.write("hosts", format!("{pod} {host}\n"))?;
        site.roadstead(&format!("login https://{host}:7423 --portal-ca portal.crt --jwt-file job.jwt"))
    })
    .await?;
    ensure!(site.roadstead("whoami")?.contains("viewer:login.hub/system:serviceaccount:default:default"));
    site.roadstead("get tenant one")?;
    site.is_refused("delete tenant one", "viewer")?;
    site.roadstead("config use-context fleet").map(drop)
}

/// The pod that makes backups gives the store its credentials, and its last backup undoes a later change.
async fn restore_from_store(site: &Site, location: &str) -> Result<()> {
    site.helm("upgrade", "roadstead-agent", "-n kube-system --reuse-values --set moves=true")?;
    until("the agent has the credentials", || async {
        let stores = site.roadstead("get stores")?;
        stores.contains("(given)").then_some(()).context(stores)
    })
    .await?;
    let secret = || site.kubectl("-n roadstead get secret roadstead-store -o jsonpath={.data}");
    let working = secret()?;
    site.write("wrong.env", "AWS_ACCESS_KEY_ID=wrong\nAWS_SECRET_ACCESS_KEY=wrong\n")?;
    // On a busy machine, an earlier step may be the one that times out.
    until("wrong credentials are refused", || async {
        site.is_refused("install --store-credentials wrong.env --timeout 10s", "the earlier credentials are in use again")
    })
    .await?;
    ensure!(secret()? == working, "the wrong credentials have stayed");
    let log = site.home.path().join("install.log");
    let mut interrupted = Process::start("install", &mut site.command("install --store-credentials wrong.env")?, &log)?;
    until("install shows the bucket's refusal", || async {
        let shown = std::fs::read_to_string(&log)?;
        (shown.contains("change secret/roadstead-store") && shown.contains("its log says: error")).then_some(()).context(shown)
    })
    .await?;
    interrupted.terminate()?;
    ensure!(secret()? == working, "the wrong credentials have stayed after an interruption");
    site.roadstead("install --store-credentials bucket.env")?;
    site.write("later.yaml", CLASS.replace("small", "later"))?;
    site.roadstead("apply -f later.yaml")?;
    let restore = |from: &str| {
        run(site.command(&format!("admin restore {from} --recovery-key {PKI}/recovery.key --i-know"))?.envs(S3Server::CREDENTIALS))
    };
    let listed = restore(location).err().context("a backup was chosen")?.to_string();
    let newest = listed.split_whitespace().rfind(|word| word.starts_with(location) && word.ends_with(".backup")).context(listed.clone())?;
    ensure!(
        restore(newest)?.contains("restored 2 tenants") && site.roadstead("get class later").is_err(),
        "the state is not the saved one"
    );
    Ok(())
}

async fn with_helm(site: &Site) -> Result<()> {
    site.install_with_cert_manager()?;
    let upgrade = || {
        site.helm("upgrade", "roadstead", "-n roadstead --reuse-values --set newGroup=false")?;
        site.kubectl("-n roadstead rollout status statefulset/roadstead --timeout=300s").map(drop)
    };
    live(site, upgrade, async || site.kubectl(&format!("-n roadstead delete pods -l {REPLICA_LABEL}")).map(drop)).await
}

/// Runs a tenant through an upgrade of the service, and through an outage of all replicas.
async fn live<T>(site: &Site, upgrade: impl FnOnce() -> Result<()>, outage: impl AsyncFnOnce() -> Result<T>) -> Result<T> {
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

    // The same certificates of the admin and the agent work afterwards.
    upgrade()?;
    ensure!(site.pods(REPLICA_LABEL)?.iter().all(|pod| !replicas.contains(pod)), "a replica was not replaced");
    ensure!(site.members().await? == members, "the group or its members have changed");

    let kept = outage().await?;
    ensure!(site.members().await? == members, "the group or its members have changed");
    until("the first tenant is listed", || async { site.roadstead("get tenant one") }).await?;
    site.place("two")?;
    let tenants = site.pods("app=web")?;
    ensure!(tenants.len() == 2 && tenants.contains(&tenant[0]), "{tenants:?} run instead of {tenant:?} and a new pod");
    Ok(kept)
}

//! The control plane of one cluster without nodes: etcd, an API server and, as an option, the controllers and a scheduler.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicU8, Ordering};

use anyhow::{Context, Result, bail};
use k8s_openapi::api::authentication::v1::{TokenRequest, TokenRequestSpec};
use k8s_openapi::api::core::v1::ServiceAccount;
use kube::Api;
use kube::api::PostParams;
use rustix::process::Signal;
use serde_json::{Value, json};
use tempfile::TempDir;

use super::identity::Identities;
use super::parts::{bound, part, start};
use crate::process::{Process, free_address, until};

/// The group with all rights.
const MASTERS: &str = "system:masters";

/// Prefix of a control plane's folder. After the prefix come the id of the process that started the control plane, and random letters.
const FOLDER_PREFIX: &str = "roadstead-control-plane-";

/// Options of a control plane.
#[derive(Clone, Debug)]
pub struct Options {
    /// Whether kube-controller-manager runs. Without it, deleted namespaces stay, quotas have no status, and no service account is created.
    pub controllers: bool,
    /// Whether kube-scheduler runs.
    pub scheduler: bool,
    /// The address on which the API server listens. It must be reachable only by pods and processes of this machine.
    pub address: IpAddr,
    /// Further flags of kube-apiserver, such as `--max-requests-inflight=50`.
    pub api_server_flags: Vec<String>,
    /// Further flags of kube-controller-manager, such as `--node-monitor-grace-period=1h`.
    pub controller_flags: Vec<String>,
    /// Requests per second that the controllers and the scheduler may each send. With `None`, the limits of Kubernetes apply: 20 and 50.
    /// The default here is higher, because the controllers send a hundred requests when they start.
    pub requests_per_second: Option<u32>,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            controllers: true,
            scheduler: false,
            address: Ipv4Addr::LOCALHOST.into(),
            api_server_flags: Vec::new(),
            controller_flags: Vec::new(),
            requests_per_second: Some(200),
        }
    }
}

/// A running control plane. Dropping this value kills the processes and removes their folder.
#[derive(Debug)]
pub struct ControlPlane {
    // Rust drops the fields in this order: clients before servers, and the folder last.
    others: Vec<Process>,
    api_server: Process,
    etcd: Process,
    options: Options,
    etcd_address: SocketAddr,
    address: SocketAddr,
    /// The first of the 65,536 addresses of Services.
    services: Ipv4Addr,
    admin: PathBuf,
    identities: Identities,
    folder: TempDir,
}

impl ControlPlane {
    /// Starts a control plane and waits until the API server is ready and the controllers have created the first service account.
    ///
    /// # Errors
    /// If a program is missing or does not become ready. The error contains the end of the program's log.
    pub async fn start(options: Options) -> Result<Self> {
        static STARTED: AtomicU8 = AtomicU8::new(0);
        remove_left_folders();
        let prefix = format!("{FOLDER_PREFIX}{}-", std::process::id());
        let folder = tempfile::Builder::new().prefix(&prefix).tempdir().context("failed to make a folder")?;
        let identities = Identities::make(folder.path())?;
        let (etcd_address, address) = (free_address()?, SocketAddr::new(options.address, free_address()?.port()));
        let services = Ipv4Addr::new(10, 64 + STARTED.fetch_add(1, Ordering::Relaxed) % 64, 0, 0);
        let own_service = Ipv4Addr::from_bits(services.to_bits() + 1);
        identities.server("server", &["localhost", "127.0.0.1", &address.ip().to_string(), &own_service.to_string()])?;
        let admin = identities.kubeconfig("admin", "admin", &[MASTERS], address)?;
        let etcd = start_etcd(folder.path(), etcd_address)?;
        let api_server = start_api_server(&identities, folder.path(), &options, etcd_address, address, services)?;
        let mut plane = Self { others: Vec::new(), api_server, etcd, options, etcd_address, address, services, admin, identities, folder };
        plane.wait_until_it_serves().await?;
        if plane.options.controllers {
            let controllers = plane.start_controllers()?;
            plane.others.push(controllers);
        }
        if plane.options.scheduler {
            let scheduler = plane.start_scheduler()?;
            plane.others.push(scheduler);
        }
        if plane.options.controllers {
            plane.wait_for_the_first_account().await?;
        }
        Ok(plane)
    }

    /// The API server's address.
    #[must_use]
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    pub(super) fn service_range(&self) -> String {
        format!("{}/16", self.services)
    }

    /// The address of the Service for DNS, as kubeadm chooses it.
    pub(super) fn dns_address(&self) -> Ipv4Addr {
        Ipv4Addr::from_bits(self.services.to_bits() + 10)
    }

    /// The folder with the control plane's data, logs and certificates.
    #[must_use]
    pub fn folder(&self) -> &Path {
        self.folder.path()
    }

    /// A kubeconfig file with all rights.
    #[must_use]
    pub fn kubeconfig(&self) -> &Path {
        &self.admin
    }

    /// The file with the authority's certificate.
    #[must_use]
    pub fn authority(&self) -> PathBuf {
        self.identities.path("ca.crt")
    }

    /// A client with all rights.
    ///
    /// # Errors
    /// If the client cannot be created.
    pub async fn client(&self) -> Result<kube::Client> {
        Identities::client(&self.admin).await
    }

    /// A kubeconfig file with a certificate for a user in at most two groups.
    ///
    /// # Errors
    /// If the file cannot be written.
    pub fn kubeconfig_as(&self, user: &str, groups: &[&str]) -> Result<PathBuf> {
        let file: String = user.chars().map(|letter| if letter.is_ascii_alphanumeric() { letter } else { '-' }).collect();
        self.identities.kubeconfig(&format!("user-{file}"), user, groups, self.address)
    }

    /// A client with a certificate for a user in at most two groups.
    ///
    /// # Errors
    /// If the client cannot be created.
    pub async fn client_as(&self, user: &str, groups: &[&str]) -> Result<kube::Client> {
        Identities::client(&self.kubeconfig_as(user, groups)?).await
    }

    /// A client with a token of a service account.
    ///
    /// # Errors
    /// If the account does not exist.
    pub async fn client_for_account(&self, namespace: &str, account: &str) -> Result<kube::Client> {
        kube::Client::try_from(self.config_for_account(namespace, account).await?).context("failed to make a client")
    }

    /// The configuration of a client with a token of a service account.
    ///
    /// # Errors
    /// If the account does not exist.
    pub async fn config_for_account(&self, namespace: &str, account: &str) -> Result<kube::Config> {
        self.identities.config_with_token(self.token_of(namespace, account).await?, self.address).await
    }

    /// A kubeconfig file with a token of a service account, valid for an hour.
    ///
    /// # Errors
    /// If the account does not exist.
    pub async fn kubeconfig_for_account(&self, namespace: &str, account: &str) -> Result<PathBuf> {
        let token = self.token_of(namespace, account).await?;
        self.identities.kubeconfig_with_token(&format!("account-{namespace}-{account}"), &token, self.address)
    }

    async fn token_of(&self, namespace: &str, account: &str) -> Result<String> {
        let accounts: Api<ServiceAccount> = Api::namespaced(self.client().await?, namespace);
        let request =
            TokenRequest { spec: TokenRequestSpec { audiences: Vec::new(), ..TokenRequestSpec::default() }, ..Default::default() };
        let made = accounts.create_token_request(account, &PostParams::default(), &request).await;
        let token = made.with_context(|| format!("failed to get a token for {namespace}/{account}"))?.status.context("a token is empty")?;
        Ok(token.token)
    }

    /// Kills the API server, starts it again on the same address and waits until it is ready.
    ///
    /// # Errors
    /// If the API server does not become ready.
    pub async fn restart_api_server(&mut self) -> Result<()> {
        self.api_server.kill()?;
        self.api_server =
            start_api_server(&self.identities, self.folder.path(), &self.options, self.etcd_address, self.address, self.services)?;
        self.wait_until_it_serves().await
    }

    /// Ends the API server and etcd, calls `change` with the data folder of etcd, and starts both again. For backups and restores.
    ///
    /// # Errors
    /// If `change` fails, or the API server does not become ready.
    pub async fn restart_etcd(&mut self, change: impl FnOnce(&Path) -> Result<()>) -> Result<()> {
        self.api_server.kill()?;
        self.etcd.terminate()?;
        change(&self.folder.path().join("etcd"))?;
        self.etcd = start_etcd(self.folder.path(), self.etcd_address)?;
        self.api_server =
            start_api_server(&self.identities, self.folder.path(), &self.options, self.etcd_address, self.address, self.services)?;
        self.wait_until_it_serves().await
    }

    /// Pauses the API server. Connections stay open, but the API server does not answer.
    ///
    /// # Errors
    /// If the API server has ended.
    pub fn pause(&mut self) -> Result<()> {
        self.api_server.signal(Signal::STOP)
    }

    /// Resumes a paused API server.
    ///
    /// # Errors
    /// If the API server has ended.
    pub fn resume(&mut self) -> Result<()> {
        self.api_server.signal(Signal::CONT)
    }

    /// Process ids of the API server, etcd, the controllers and the scheduler.
    #[must_use]
    pub fn ids(&self) -> Vec<u32> {
        [&self.api_server, &self.etcd].into_iter().chain(&self.others).map(Process::id).collect()
    }

    async fn wait_until_it_serves(&mut self) -> Result<()> {
        let client = self.client().await?;
        let ready = until("the API server is ready", || {
            let ended = self.api_server.ended();
            let client = client.clone();
            async move {
                if let Some(status) = ended? {
                    return Ok(Err(status));
                }
                let request = tonic::codegen::http::Request::get("/readyz").body(Vec::new()).context("a request is malformed")?;
                client.request_text(request).await.context("/readyz does not answer")?;
                Ok(Ok(()))
            }
        });
        match ready.await.with_context(|| format!("the end of the API server's log:\n{}", self.api_server.log_tail()))? {
            Ok(()) => Ok(()),
            Err(status) => bail!("the API server ended ({status}):\n{}", self.api_server.log_tail()),
        }
    }

    async fn wait_for_the_first_account(&mut self) -> Result<()> {
        let accounts: Api<ServiceAccount> = Api::namespaced(self.client().await?, "default");
        let made = until("the controllers create a service account", || async {
            accounts.get("default").await.context("the service account `default` does not exist")?;
            Ok(())
        });
        made.await.with_context(|| format!("the end of the controllers' log:\n{}", self.others[0].log_tail()))
    }

    /// The command for a program that is a client of the API server, such as the controllers.
    fn client_part(&self, name: &str, user: &str) -> Result<Command> {
        let kubeconfig = self.identities.kubeconfig(name, user, &[], self.address)?;
        let mut command = bound(&part(name)?);
        command.args(["--leader-elect=false", "--secure-port=0", "--profiling=false"]);
        command.arg(flag("kubeconfig", &kubeconfig));
        if let Some(rate) = self.options.requests_per_second {
            command.args([format!("--kube-api-qps={rate}"), format!("--kube-api-burst={rate}")]);
        }
        Ok(command)
    }

    fn start_controllers(&self) -> Result<Process> {
        let mut command = self.client_part("kube-controller-manager", "system:kube-controller-manager")?;
        command
            .arg("--use-service-account-credentials")
            .arg(flag("service-account-private-key-file", &self.identities.path("accounts.key")))
            .arg(flag("root-ca-file", &self.identities.path("ca.crt")))
            .arg(flag("flex-volume-plugin-dir", &self.folder.path().join("flex-volumes")))
            .args(&self.options.controller_flags);
        start("kube-controller-manager", command, self.folder.path())
    }

    /// Starts another kube-scheduler with these fields of a `KubeSchedulerConfiguration`. Dropping the returned process kills it.
    ///
    /// # Errors
    /// If kube-scheduler is missing or cannot be started.
    pub fn configured_scheduler(&self, settings: Value) -> Result<Process> {
        let name = "kube-scheduler";
        let mut configuration = json!({
            "apiVersion": "kubescheduler.config.k8s.io/v1", "kind": "KubeSchedulerConfiguration", "leaderElection": {"leaderElect": false},
        });
        for (field, value) in settings.as_object().cloned().unwrap_or_default() {
            configuration[field] = value;
        }
        let kubeconfig = self.identities.kubeconfig(name, "system:kube-scheduler", &[], self.address)?;
        configuration["clientConnection"]["kubeconfig"] = json!(kubeconfig);
        let file = self.folder.path().join("kube-scheduler.json");
        std::fs::write(&file, configuration.to_string()).with_context(|| format!("failed to write {}", file.display()))?;
        let mut command = bound(&part(name)?);
        command.arg("--secure-port=0").arg(flag("config", &file));
        start(name, command, self.folder.path())
    }

    fn start_scheduler(&self) -> Result<Process> {
        let mut command = self.client_part("kube-scheduler", "system:kube-scheduler")?;
        // If the scheduler misses that a volume has become available, it by default tries the pod again only after a test has given up.
        command.arg("--pod-max-in-unschedulable-pods-duration=10s");
        start("kube-scheduler", command, self.folder.path())
    }
}

fn flag(name: &str, path: &Path) -> String {
    format!("--{name}={}", path.display())
}

/// Removes folders that killed processes have left behind. Errors are ignored, because another process may remove the same folder at the
/// same time.
fn remove_left_folders() {
    for entry in std::fs::read_dir(std::env::temp_dir()).into_iter().flatten().flatten() {
        let name = entry.file_name();
        let id = name.to_str().and_then(|name| name.strip_prefix(FOLDER_PREFIX)?.split('-').next()?.parse::<u32>().ok());
        if id.is_some_and(|id| !Path::new("/proc").join(id.to_string()).exists()) {
            let _ = std::fs::remove_dir_all(entry.path());
        }
    }
}

fn start_etcd(folder: &Path, address: SocketAddr) -> Result<Process> {
    let (client, peer) = (format!("http://{address}"), format!("http://{}", free_address()?));
    let mut command = bound(&part("etcd")?);
    command
        .arg(flag("data-dir", &folder.join("etcd")))
        .args(["--name=etcd", "--log-level=warn"])
        // No test continues after a crash of the machine, so etcd need not sync its data.
        .arg("--unsafe-no-fsync")
        .args([format!("--listen-client-urls={client}"), format!("--advertise-client-urls={client}")])
        .args([format!("--listen-peer-urls={peer}"), format!("--initial-advertise-peer-urls={peer}")])
        .arg(format!("--initial-cluster=etcd={peer}"));
    start("etcd", command, folder)
}

fn start_api_server(
    identities: &Identities,
    folder: &Path,
    options: &Options,
    etcd: SocketAddr,
    address: SocketAddr,
    services: Ipv4Addr,
) -> Result<Process> {
    let mut command = bound(&part("kube-apiserver")?);
    command
        .arg(format!("--etcd-servers=http://{etcd}"))
        .args([format!("--bind-address={}", address.ip()), format!("--advertise-address={}", address.ip())])
        .args([format!("--secure-port={}", address.port()), format!("--service-cluster-ip-range={services}/16")])
        .args(["--authorization-mode=Node,RBAC", "--allow-privileged", "--profiling=false"])
        // The API server makes its own address the endpoint of a Service. Kubernetes does not allow loopback addresses there.
        .args(address.ip().is_loopback().then_some("--endpoint-reconciler-type=none"))
        // This machine has no route to Services, so the API server calls the pods of webhooks.
        .arg("--enable-aggregator-routing")
        // The API server must use the nodes' addresses, because DNS does not know their names.
        .arg("--kubelet-preferred-address-types=InternalIP")
        .arg("--service-account-issuer=https://kubernetes.default.svc")
        .arg(flag("cert-dir", folder));
    for (name, file) in [
        ("client-ca-file", "ca.crt"),
        ("tls-cert-file", "server.crt"),
        ("tls-private-key-file", "server.key"),
        ("service-account-key-file", "accounts.pub"),
        ("service-account-signing-key-file", "accounts.key"),
        // The API server's certificate for connections to kubelets.
        ("kubelet-client-certificate", "admin.crt"),
        ("kubelet-client-key", "admin.key"),
    ] {
        command.arg(flag(name, &identities.path(file)));
    }
    command.args(&options.api_server_flags);
    start("kube-apiserver", command, folder)
}

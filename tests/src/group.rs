//! A placement service of several replicas: certificates, data folders, processes. Only this file knows the flags of `roadstead server`.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use roadstead_api::v1;
use roadstead_api::v1::admin_service_client::AdminServiceClient;
use rustix::process::Signal;
use tempfile::TempDir;
use tonic::transport::Channel;

use crate::client::Credentials;
use crate::process::{HUNG_AFTER, Process, free_address, until};

/// The DNS name in every replica's certificate.
pub const SERVER_NAME: &str = "replica.roadstead";
/// How long one request for a replica's status may take. A paused replica never answers, and the next replica is asked only after this
/// time.
const STATUS_WITHIN: Duration = Duration::from_secs(10);
/// Pause before `server join` is run again.
const JOIN_PAUSE: Duration = Duration::from_millis(500);

/// Options of a group.
#[derive(Clone, Debug, Default)]
pub struct Options {
    /// The log's storage, `sled` or `redb`. If empty, `roadstead server` uses its default.
    pub log_backend: String,
    /// The address on which replicas listen for clients. The default is loopback. Any other address must be reachable only by pods of this
    /// machine.
    pub address: Option<IpAddr>,
    /// Further flags of `roadstead server`.
    pub flags: Vec<String>,
    /// The program that the replicas run, such as an earlier release. The default is [`binary`].
    pub program: Option<PathBuf>,
}

/// One replica.
#[derive(Debug)]
pub struct Replica {
    /// The replica's number, beginning with 1. It is part of the replica's name and folder.
    pub number: usize,
    /// The data folder.
    pub data: PathBuf,
    /// The address for clients.
    pub client: SocketAddr,
    /// The address for other replicas.
    pub peer: SocketAddr,
    /// The address for metrics and health checks, over plain HTTP.
    pub probes: SocketAddr,
    /// Further variables for the process.
    pub environment: Vec<(&'static str, String)>,
    /// The process, while the replica runs.
    pub process: Option<Process>,
}

/// A running group. Dropping this value kills the group's processes and removes its folder.
#[derive(Debug)]
pub struct Group {
    /// The replicas, by number. Rust drops this field first, so processes end before their folder is removed.
    pub replicas: Vec<Replica>,
    options: Options,
    folder: TempDir,
}

/// The binary under test: `ROADSTEAD_BIN`. If this variable is not set, the binary is built now.
///
/// # Errors
/// If the binary does not build.
pub fn binary() -> Result<PathBuf> {
    if let Some(path) = std::env::var_os("ROADSTEAD_BIN") {
        return Ok(PathBuf::from(path));
    }
    let workspace = Path::new(env!("CARGO_MANIFEST_DIR")).parent().context("the tests are not in the workspace")?;
    let mut cargo = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    // Cargo sets these variables for the test. Build scripts watch them, and would run again.
    let is_of_test = |name: &String| name.starts_with("CARGO_PKG_") || name.starts_with("CARGO_MANIFEST_") || name == "OUT_DIR";
    for name in std::env::vars_os().filter_map(|(name, _)| name.into_string().ok()).filter(is_of_test) {
        cargo.env_remove(name);
    }
    let built = cargo
        // Select the same packages as for the tests. With other packages, cargo would build all dependencies again with other features.
        .args(["build", "--quiet", "--profile", "test", "--workspace", "--bin", "roadstead"])
        .current_dir(workspace)
        .status()
        .context("failed to run cargo build")?;
    ensure!(built.success(), "the binary does not build");
    let target = std::env::var_os("CARGO_TARGET_DIR").map_or_else(|| workspace.join("target"), PathBuf::from);
    Ok(target.join("debug/roadstead"))
}

impl Group {
    /// Starts replicas and waits until one leads and all of them are voters.
    ///
    /// # Errors
    /// If a replica does not start.
    pub async fn start(replicas: usize) -> Result<Self> {
        Self::start_with(replicas, Options::default()).await
    }

    /// Like [`Self::start`], with options.
    ///
    /// # Errors
    /// If a replica does not start.
    pub async fn start_with(replicas: usize, options: Options) -> Result<Self> {
        Self::empty(options)?.with_replicas(replicas).await
    }

    async fn with_replicas(mut self, replicas: usize) -> Result<Self> {
        for number in 1..=replicas {
            self.add_replica().await.with_context(|| format!("replica {number} did not start"))?;
        }
        self.wait_for_voters(replicas).await?;
        Ok(self)
    }

    /// Starts one replica that exchanges agents' tokens for certificates. `life` is how long the certificates are valid, such as `36s`.
    ///
    /// # Errors
    /// If the replica does not start.
    pub async fn issuing(life: Option<&str>) -> Result<Self> {
        let flags = life.into_iter().flat_map(|life| ["--agent-certificates".to_owned(), life.to_owned()]).collect();
        Self::issuing_with(1, Options { flags, ..Options::default() }).await
    }

    /// Starts replicas that exchange agents' tokens for certificates.
    ///
    /// # Errors
    /// If a replica does not start.
    pub async fn issuing_with(replicas: usize, options: Options) -> Result<Self> {
        let mut group = Self::empty(options)?;
        group.pki(&["issue", "issuer", "r1"])?;
        let file = |name: &str| group.folder().join("pki").join(name).display().to_string();
        let issuer = ["--issuer-cert".to_owned(), file("issuer-r1.crt"), "--issuer-key".to_owned(), file("issuer-r1.key")];
        group.options.flags.extend(issuer);
        group.with_replicas(replicas).await
    }

    /// A group with certificates and without replicas.
    ///
    /// # Errors
    /// If a certificate cannot be issued.
    pub fn empty(options: Options) -> Result<Self> {
        let folder = tempfile::Builder::new().prefix("roadstead-").tempdir().context("failed to make a temporary folder")?;
        let group = Self { folder, options, replicas: Vec::new() };
        group.pki(&["init"])?;
        for (role, name) in [("admin", "test"), ("operator", "test"), ("client", "test"), ("viewer", "test")] {
            group.pki(&["issue", role, name])?;
        }
        Ok(group)
    }

    /// The group's folder: certificates in `pki/`, data in `r1/`, `r2/`..., logs in `r1.log`, `r2.log`...
    #[must_use]
    pub fn folder(&self) -> &Path {
        self.folder.path()
    }

    /// Runs `roadstead pki`.
    ///
    /// # Errors
    /// If the command fails.
    pub fn pki(&self, arguments: &[&str]) -> Result<()> {
        let mut command = Command::new(binary()?);
        command.arg("pki").args(arguments).arg("--dir").arg(self.folder().join("pki"));
        run(&mut command)
    }

    /// Adds and starts a replica. Returns its number.
    ///
    /// # Errors
    /// If the replica's folder cannot be created, or the replica does not answer.
    pub async fn add_replica(&mut self) -> Result<usize> {
        let number = self.prepare_replica()?;
        self.make_folder(number)?;
        self.start_replica(number)?;
        self.wait_until_it_answers(number).await?;
        Ok(number)
    }

    /// Adds a replica with a certificate and addresses, but without a data folder. Returns its number.
    ///
    /// # Errors
    /// If the certificate cannot be issued or every port is in use.
    pub fn prepare_replica(&mut self) -> Result<usize> {
        let number = self.replicas.len() + 1;
        self.pki(&["issue", "replica", &format!("r{number}")])?;
        let data = self.folder().join(format!("r{number}"));
        let (mut client, peer, probes) = (free_address()?, free_address()?, free_address()?);
        client.set_ip(self.options.address.unwrap_or(Ipv4Addr::LOCALHOST.into()));
        self.replicas.push(Replica { number, data, client, peer, probes, environment: Vec::new(), process: None });
        Ok(number)
    }

    /// Creates a replica's data folder: with `init` for the first replica, with `join` through a running replica for all others.
    ///
    /// # Errors
    /// If the folder cannot be created.
    pub fn make_folder(&self, number: usize) -> Result<()> {
        let running = self.replicas.iter().find(|replica| replica.process.is_some());
        self.make_folder_via(self.replica(number), running.map(|running| running.peer))
    }

    fn make_folder_via(&self, replica: &Replica, join: Option<SocketAddr>) -> Result<()> {
        let mut command = self.replica_command()?;
        command.arg("server").arg(if join.is_some() { "join" } else { "init" }).arg("--data").arg(&replica.data);
        command.args(["--client-address", &replica.client.to_string(), "--peer-address", &replica.peer.to_string()]);
        if !self.options.log_backend.is_empty() {
            command.args(["--log", &self.options.log_backend]);
        }
        if let Some(address) = join {
            command.args(["--via", &address.to_string()]);
            self.add_certificates(&mut command, replica.number);
        }
        // `server join` gives up after a fixed time, which may be too short on a busy machine.
        let start = Instant::now();
        loop {
            match run(&mut command) {
                Err(_) if join.is_some() && start.elapsed() < HUNG_AFTER => std::thread::sleep(JOIN_PAUSE),
                result => return result,
            }
        }
    }

    fn replica_command(&self) -> Result<Command> {
        Ok(Command::new(self.options.program.clone().map_or_else(binary, Ok)?))
    }

    fn add_certificates(&self, command: &mut Command, number: usize) {
        let pki = self.folder().join("pki");
        command.arg("--cert").arg(pki.join(format!("replica-r{number}.crt")));
        command.arg("--key").arg(pki.join(format!("replica-r{number}.key")));
        command.arg("--ca").arg(pki.join("ca-bundle.crt")).arg("--crl").arg(pki.join("crl.pem"));
    }

    /// Starts a replica that does not run.
    ///
    /// # Errors
    /// If the process cannot be started.
    pub fn start_replica(&mut self, number: usize) -> Result<()> {
        let replica = self.replica(number);
        let mut command = self.replica_command()?;
        command.args(["server", "run", "--data"]).arg(&replica.data);
        command.args(["--listen-client", &replica.client.to_string(), "--listen-peer", &replica.peer.to_string()]);
        command.args(["--listen-probes", &replica.probes.to_string()]);
        self.add_certificates(&mut command, number);
        command.args(&self.options.flags).envs(replica.environment.clone());
        let log = self.folder().join(format!("r{number}.log"));
        let process = Process::start(&format!("replica {number}"), &mut command, &log)?;
        self.replica_mut(number).process = Some(process);
        Ok(())
    }

    /// Sets further flags for replicas that start after this call.
    pub fn set_flags(&mut self, flags: Vec<String>) {
        self.options.flags = flags;
    }

    /// Sets [`Options::program`] for replicas that start after this call.
    pub fn set_program(&mut self, program: Option<PathBuf>) {
        self.options.program = program;
    }

    /// A replica by number.
    ///
    /// # Panics
    /// If no replica has this number.
    #[must_use]
    pub fn replica(&self, number: usize) -> &Replica {
        self.replicas.get(number.wrapping_sub(1)).expect("replicas count from 1")
    }

    fn replica_mut(&mut self, number: usize) -> &mut Replica {
        self.replicas.get_mut(number.wrapping_sub(1)).expect("replicas count from 1")
    }

    /// The process of a running replica.
    ///
    /// # Errors
    /// If the replica does not run.
    pub fn process(&mut self, number: usize) -> Result<&mut Process> {
        self.replica_mut(number).process.as_mut().with_context(|| format!("replica {number} does not run"))
    }

    /// Sends SIGKILL.
    ///
    /// # Errors
    /// If the replica does not run.
    pub fn kill(&mut self, number: usize) -> Result<()> {
        self.process(number)?.kill()?;
        self.replica_mut(number).process = None;
        Ok(())
    }

    /// Sends SIGTERM and waits until the replica has ended.
    ///
    /// # Errors
    /// If the replica ends with an error, or does not end.
    pub fn terminate(&mut self, number: usize) -> Result<()> {
        let process = self.process(number)?;
        let status = process.terminate()?;
        ensure!(status.success(), "replica {number} ended with {status}:\n{}", process.log_tail());
        self.replica_mut(number).process = None;
        Ok(())
    }

    /// Pauses a replica with SIGSTOP.
    ///
    /// # Errors
    /// If the replica does not run.
    pub fn pause(&mut self, number: usize) -> Result<()> {
        self.process(number)?.signal(Signal::STOP)
    }

    /// Resumes a paused replica with SIGCONT.
    ///
    /// # Errors
    /// If the replica does not run.
    pub fn resume(&mut self, number: usize) -> Result<()> {
        self.process(number)?.signal(Signal::CONT)
    }

    /// Credentials by `role-name`: every group has admin-test, operator-test, client-test and viewer-test.
    ///
    /// # Errors
    /// If no such certificate was issued.
    pub fn credentials(&self, stem: &str) -> Result<Credentials> {
        let pki = self.folder().join("pki");
        Credentials::read(&pki.join(format!("{stem}.crt")), &pki.join(format!("{stem}.key")), &pki.join("ca-bundle.crt"), SERVER_NAME)
    }

    /// A new connection to a replica.
    ///
    /// # Errors
    /// If the credentials cannot be used.
    pub fn channel(&self, number: usize, stem: &str) -> Result<Channel> {
        self.credentials(stem)?.channel(self.replica(number).client)
    }

    /// A replica's status. Makes one attempt; see [`Self::until_status`].
    ///
    /// # Errors
    /// If the replica does not answer.
    pub async fn status(&self, number: usize) -> Result<v1::GetStatusResponse> {
        let mut client = AdminServiceClient::new(self.channel(number, "admin-test")?);
        let mut request = tonic::Request::new(v1::GetStatusRequest {});
        request.set_timeout(STATUS_WITHIN);
        Ok(client.get_status(request).await.context("the replica does not answer")?.into_inner())
    }

    /// Waits until a replica returns its status.
    ///
    /// # Errors
    /// If the replica does not answer.
    pub async fn until_status(&self, number: usize) -> Result<v1::GetStatusResponse> {
        until("a replica answers", || self.status(number)).await
    }

    /// Removes a member through a replica. Repeats the request, because an election can cancel the removal or make other members seem
    /// inactive.
    ///
    /// # Errors
    /// If the member cannot be removed.
    pub async fn remove_member(&self, through: usize, id: &str) -> Result<()> {
        let (admin, request) =
            (AdminServiceClient::new(self.channel(through, "admin-test")?), v1::RemoveMemberRequest { id: id.to_owned(), i_know: false });
        until("the member is removed", || async { Ok(admin.clone().remove_member(request.clone()).await.map(drop)?) }).await
    }

    /// Waits until a replica answers.
    ///
    /// # Errors
    /// If the replica does not answer. The error contains the end of the replica's log.
    pub async fn wait_until_it_answers(&self, number: usize) -> Result<()> {
        let answers = self.until_status(number).await.map(drop);
        let log = || self.replica(number).process.as_ref().map(Process::log_tail).unwrap_or_default();
        answers.with_context(|| format!("the end of replica {number}'s log:\n{}", log()))
    }

    /// Waits until the leader reports this number of voters. Returns the leader's number.
    ///
    /// # Errors
    /// If the number of voters is not reached in time.
    pub async fn wait_for_voters(&self, voters: usize) -> Result<usize> {
        until("all members vote", || async {
            let leader = self.leader_now().await?;
            let members = self.status(leader).await?.members;
            let found = members.iter().filter(|member| member.voter).count();
            ensure!(found == voters, "{found} of {voters} members vote");
            Ok(leader)
        })
        .await
    }

    /// Waits for a leader and returns its number.
    ///
    /// # Errors
    /// If no replica leads.
    pub async fn leader(&self) -> Result<usize> {
        until("a replica leads", || self.leader_now()).await
    }

    async fn leader_now(&self) -> Result<usize> {
        for replica in self.replicas.iter().filter(|replica| replica.process.is_some()) {
            let Ok(status) = self.status(replica.number).await else { continue };
            if status.members.iter().any(|member| member.leader && member.id == status.member_id) {
                return Ok(replica.number);
            }
        }
        anyhow::bail!("no replica leads")
    }
}

fn run(command: &mut Command) -> Result<()> {
    let output = command.output().with_context(|| format!("failed to start {command:?}"))?;
    ensure!(
        output.status.success(),
        "{command:?} failed ({}):\n{}{}",
        output.status,
        String::from_utf8_lossy(&output.stdout),
        String::from_utf8_lossy(&output.stderr)
    );
    Ok(())
}

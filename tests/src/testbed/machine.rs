//! The resources of this machine that a whole cluster uses: a folder, a bridge with a subnet, and control groups. Each cluster has a
//! number, which is part of the names of these resources.
//!
//! A process that uses a number holds a claim. The claim ends with the process, even if the process is killed. The next claim removes the
//! resources that a killed process has left behind. Only empty lock files remain.

use std::fs::File;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use rustix::fs::{FlockOperation, flock};
use rustix::process::{Pid, Signal, kill_process};

use crate::process::HUNG_AFTER;

/// The folder for all claims. It is the same for all processes, so that the next claim finds resources that were left behind. It is short,
/// because the path of a socket has at most 107 bytes.
const FOLDER: &str = "/var/tmp/roadstead-testbed";
/// Largest number of claims at the same time. A claim's number is one byte of the subnet's address.
const MOST: u8 = 250;
const POLL: Duration = Duration::from_millis(20);
/// Programs of a cluster that run outside of its control groups. The names are those in `/proc/PID/comm`, which have at most 15 letters.
const PROGRAMS: [&str; 4] = ["containerd", "containerd-shim", "kubelet", "runc"];
const CONTROL_GROUPS: &str = "/sys/fs/cgroup";

/// A claim. Dropping it kills all processes of the cluster and removes its resources.
#[derive(Debug)]
pub(super) struct Claim {
    number: u8,
    /// The lock file. It is locked as long as this process has the file open.
    _lock: File,
}

impl Claim {
    /// Removes the resources of ended processes, claims the first free number, and creates the resources for this number.
    ///
    /// # Errors
    /// If the user is not root, or a resource cannot be removed or created.
    pub(super) fn take() -> Result<Self> {
        if !rustix::process::geteuid().is_root() {
            bail!("whole clusters need root: they create control groups, mounts and network interfaces");
        }
        std::fs::create_dir_all(FOLDER).with_context(|| format!("failed to create {FOLDER}"))?;
        let mut free = None;
        for number in 0..MOST {
            let path = Path::new(FOLDER).join(format!("{number}.lock"));
            if free.is_some() && !path.exists() {
                continue;
            }
            let lock = File::options().create(true).append(true).open(&path);
            let lock = lock.with_context(|| format!("failed to open {}", path.display()))?;
            if flock(&lock, FlockOperation::NonBlockingLockExclusive).is_err() {
                continue;
            }
            remove(number).with_context(|| format!("failed to remove the resources of claim {number}"))?;
            if free.is_none() {
                free = Some(Self { number, _lock: lock });
            }
        }
        let claim = free.context("there are too many whole clusters on this machine")?;
        claim.set_up()?;
        Ok(claim)
    }

    /// The folder for all files of the cluster.
    pub(super) fn folder(&self) -> PathBuf {
        folder(self.number)
    }

    /// The name of the cluster's network, and of its control group in each hierarchy.
    pub(super) fn name(&self) -> String {
        name(self.number)
    }

    /// The name of the bridge, a network interface that only this machine can reach.
    pub(super) fn bridge(&self) -> String {
        bridge(self.number)
    }

    /// This machine's address on the bridge.
    pub(super) fn address(&self) -> Ipv4Addr {
        Ipv4Addr::new(10, 200, self.number, 1)
    }

    /// The name of the network interface that leads to the node.
    pub(super) fn link(&self) -> String {
        link(self.number)
    }

    /// The addresses of the node's pods.
    pub(super) fn pod_subnet(&self) -> String {
        format!("10.201.{}.0/24", self.number)
    }

    fn set_up(&self) -> Result<()> {
        std::fs::create_dir(self.folder()).with_context(|| format!("failed to create {}", self.folder().display()))?;
        let (bridge, address) = (self.bridge(), format!("{}/24", self.address()));
        // Set a fixed hardware address. Without one, the bridge uses the hardware address of a node's link, which disappears with the
        // node.
        let hardware = format!("02:00:0a:c8:{:02x}:01", self.number);
        run("ip", &["link", "add", &bridge, "address", &hardware, "type", "bridge"])?;
        run("ip", &["address", "add", &address, "dev", &bridge])?;
        run("ip", &["link", "set", &bridge, "up"])?;
        for parent in hierarchies()? {
            let own = parent.join(self.name());
            std::fs::create_dir(&own).with_context(|| format!("failed to create {}", own.display()))?;
            // In version 1 a new group has no processors and memory until these files are written.
            for file in ["cpuset.cpus", "cpuset.mems"] {
                if is_version_1() && parent.join(file).exists() {
                    let allowed = std::fs::read(parent.join(file)).with_context(|| format!("failed to read {file}"))?;
                    std::fs::write(own.join(file), allowed).with_context(|| format!("failed to write {file}"))?;
                }
            }
        }
        Ok(())
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        if let Err(error) = remove(self.number) {
            eprintln!("failed to remove {}: {error:#}", self.folder().display());
        }
    }
}

fn folder(number: u8) -> PathBuf {
    Path::new(FOLDER).join(number.to_string())
}

fn name(number: u8) -> String {
    format!("roadstead-testbed-{number}")
}

fn bridge(number: u8) -> String {
    format!("rstestbed{number}")
}

fn link(number: u8) -> String {
    format!("rsnode{number}")
}

fn is_version_1() -> bool {
    !Path::new(CONTROL_GROUPS).join("cgroup.controllers").exists()
}

/// The roots of the control groups: one root for each controller in version 1, a single root in version 2.
fn hierarchies() -> Result<Vec<PathBuf>> {
    let root = Path::new(CONTROL_GROUPS);
    if !is_version_1() {
        let enabled = root.join("cgroup.subtree_control");
        std::fs::write(&enabled, "+cpu +cpuset +io +memory +pids").with_context(|| format!("failed to write {}", enabled.display()))?;
        return Ok(vec![root.to_owned()]);
    }
    let entries = std::fs::read_dir(root).with_context(|| format!("failed to read {CONTROL_GROUPS}"))?;
    // Ignore links, which have names such as `cpu,cpuacct`.
    let folders = entries.flatten().filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_dir()));
    Ok(folders.map(|entry| entry.path()).filter(|path| path.join("cgroup.procs").exists()).collect())
}

/// Kills the processes of a claim, and removes its network, mounts, control groups and files.
fn remove(number: u8) -> Result<()> {
    let (own, name) = (folder(number), name(number));
    let within = format!("{}/", own.display());
    until_true("the cluster's processes end", || {
        let running = processes(&within, &name)?;
        for &process in &running {
            // An error means that the process has just ended.
            let _ = kill_process(process, Signal::KILL);
        }
        Ok(running.is_empty())
    })?;
    // A link would also go with its node's network, but only some time later.
    for interface in [link(number), bridge(number)] {
        let exists = || Path::new("/sys/class/net").join(&interface).exists();
        until_true("a network interface is deleted", || Ok(!exists() || run("ip", &["link", "delete", &interface]).is_ok()))?;
    }
    for mount in mounts(&within)?.iter().rev() {
        run("umount", &["--lazy", mount])?;
    }
    for hierarchy in hierarchies()? {
        until_true("the cluster's control groups are removed", || Ok(remove_groups(&hierarchy.join(&name))))?;
    }
    remove_traces(&own);
    if own.exists() {
        std::fs::remove_dir_all(&own).with_context(|| format!("failed to remove {}", own.display()))?;
    }
    Ok(())
}

/// Running processes in the control group `group`, and running [`PROGRAMS`] whose arguments contain the folder `within`.
fn processes(within: &str, group: &str) -> Result<Vec<Pid>> {
    let inner = format!("/{group}/");
    let is_ours = |process: &Path| -> bool {
        // The files of a process that has ended cannot be read.
        let read = |file: &str| std::fs::read(process.join(file)).map(|bytes| String::from_utf8_lossy(&bytes).into_owned());
        let (Ok(stat), Ok(groups), Ok(command), Ok(arguments)) = (read("stat"), read("cgroup"), read("comm"), read("cmdline")) else {
            return false;
        };
        let ended = stat.rsplit_once(") ").is_none_or(|(_, state)| state.starts_with(['Z', 'X']));
        let grouped = groups.lines().any(|line| line.contains(&inner) || line.ends_with(inner.trim_end_matches('/')));
        !ended && (grouped || (PROGRAMS.contains(&command.trim_end()) && arguments.contains(within)))
    };
    let entries = std::fs::read_dir("/proc").context("failed to read /proc")?.flatten();
    let ids = entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok().and_then(Pid::from_raw).map(|id| (id, entry.path())));
    Ok(ids.filter(|(_, path)| is_ours(path)).map(|(id, _)| id).collect())
}

/// Mount points below a folder, in the order of mounting.
fn mounts(within: &str) -> Result<Vec<String>> {
    let all = std::fs::read_to_string("/proc/self/mountinfo").context("failed to read /proc/self/mountinfo")?;
    let points = all.lines().filter_map(|line| line.split(' ').nth(4));
    Ok(points.filter(|point| point.starts_with(within)).map(|point| point.replace("\\040", " ")).collect())
}

/// Removes a control group and the groups below it. Returns `false` while one of these groups still has a process.
fn remove_groups(group: &Path) -> bool {
    let Ok(entries) = std::fs::read_dir(group) else { return true };
    entries.flatten().filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_dir())).for_each(|entry| {
        remove_groups(&entry.path());
    });
    std::fs::remove_dir(group).is_ok()
}

/// Removes files that containerd and kubelet write outside of the cluster's folder. Errors are ignored, because these files do no harm. Two
/// traces of the kubelet remain: a few changed kernel settings, and `/var/lib/kubelet/device-plugins/kubelet.sock`.
fn remove_traces(own: &Path) {
    let files = |folder: &Path| std::fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.path()).collect::<Vec<_>>();
    let results = files(Path::new("/var/lib/cni/results"));
    for container in files(&own.join("containerd/state/io.containerd.runtime.v2.task/k8s.io")) {
        // The file contains the path of the shim's socket.
        if let Ok(socket) = std::fs::read_to_string(container.join("address")) {
            let _ = std::fs::remove_file(socket.trim().trim_start_matches("unix://"));
        }
        let id = container.file_name().unwrap_or_default().to_string_lossy().into_owned();
        for result in results.iter().filter(|path| path.to_string_lossy().contains(&id)) {
            let _ = std::fs::remove_file(result);
        }
    }
    for link in files(Path::new("/var/log/containers")) {
        if std::fs::read_link(&link).is_ok_and(|target| target.starts_with(own)) {
            let _ = std::fs::remove_file(link);
        }
    }
}

/// Waits until a condition is true.
fn until_true(what: &str, mut condition: impl FnMut() -> Result<bool>) -> Result<()> {
    let start = Instant::now();
    while !condition()? {
        if start.elapsed() > HUNG_AFTER {
            bail!("{what}: not after {HUNG_AFTER:?}");
        }
        std::thread::sleep(POLL);
    }
    Ok(())
}

/// Runs a program and waits for its end.
///
/// # Errors
/// If the program fails. The error contains the program's error output.
pub(super) fn run(program: &str, arguments: &[&str]) -> Result<()> {
    let output = Command::new(program).args(arguments).output().with_context(|| format!("failed to start {program}"))?;
    if !output.status.success() {
        let error = String::from_utf8_lossy(&output.stderr);
        bail!("`{program} {}` failed ({}): {}", arguments.join(" "), output.status, error.trim());
    }
    Ok(())
}

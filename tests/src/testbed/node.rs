//! One node of a whole cluster: containerd, kubelet, kube-proxy and kube-router's controller for network policies, in a [`Network`] of
//! their own.

use std::fs::File;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, bail, ensure};
use kube::Api;
use serde_json::json;

use super::control_plane::ControlPlane;
use super::machine::{Claim, run};
use super::network::Network;
use super::parts::{bound_beside, part, start};
use super::simulated_nodes::is_ready;
use crate::process::{Process, until};

pub(super) const PAUSE_IMAGE: &str = "testbed.local/pause:1";
/// Folders in which distributions install the network plugins.
const NETWORK_PLUGINS: [&str; 2] = ["/usr/lib/cni", "/opt/cni/bin"];

#[derive(Debug)]
pub(super) struct Node {
    // Rust drops the fields in this order. Dropping the claim kills the pods. The kubelet must end first, or it would restart the pods.
    pub(super) policies: Option<Process>,
    _proxy: Process,
    _kubelet: Process,
    pub(super) containerd: Process,
    pub(super) name: String,
    pub(super) network: Network,
    pub(super) claim: Claim,
}

impl Node {
    /// Starts a node beside the `others` of its cluster, and waits until it is ready.
    pub(super) async fn start(name: &str, claim: Claim, plane: &ControlPlane, others: &[Self]) -> Result<Self> {
        let (folder, first) = (claim.folder(), others.first().map_or(&claim, |node| &node.claim));
        let network = Network::of_node(&claim, first, &Vec::from_iter(others.iter().map(|node| (&node.network, &node.claim))))?;
        let (root, mut command) = (kubelet_folder(&first.folder()), network.command(&installed("containerd")?));
        if !others.is_empty() {
            // The kubelet's folder has the same path on all nodes of a cluster, so the node needs its own mounts.
            command = network.command(Path::new("unshare"));
            command.args(["--mount", "sh", "-ec", r#"mkdir "$0"; mount --bind "$0" "$1"; shift; exec "$@""#]);
            command.args([kubelet_folder(&folder), root.clone(), installed("containerd")?]);
        }
        let containerd = start_containerd(&claim, command)?;
        import_images(&folder, &containerd).await?;
        let kubelet = start_kubelet(&claim, plane, (name, network.address), bound_beside(&containerd, &part("kubelet")?), &root).await?;
        let nodes = Api::all(plane.client().await?);
        let ready = until("the node is ready", || async {
            let node = nodes.get(name).await.context("the node does not exist")?;
            ensure!(is_ready(&node), "the node is not ready: {:?}", node.status.and_then(|status| status.conditions));
            Ok(())
        });
        let logs = || format!("the end of kubelet's log:\n{}\nof containerd's:\n{}", kubelet.log_tail(), containerd.log_tail());
        ready.await.with_context(logs)?;

        let mut proxy = network.command(&part("kube-proxy")?);
        proxy.arg("--kubeconfig").arg(plane.kubeconfig_as("system:kube-proxy", &[])?);
        proxy.args(["--proxy-mode=iptables", "--cluster-cidr=10.201.0.0/16", "--hostname-override", name]);
        // These settings belong to the whole machine.
        proxy.args(["--conntrack-max-per-core=0", "--oom-score-adj=0"]);
        let mut policies = network.command(&part("testbed-netpol")?);
        policies.arg(plane.kubeconfig()).args([name, &plane.service_range()]);
        let (policies, proxy) = (start("netpol", policies, &folder)?, start("kube-proxy", proxy, &folder)?);
        Ok(Self { policies: Some(policies), _proxy: proxy, _kubelet: kubelet, containerd, name: name.to_owned(), network, claim })
    }
}

pub(super) fn socket(folder: &Path) -> PathBuf {
    folder.join("containerd.sock")
}

pub(super) fn kubelet_folder(folder: &Path) -> PathBuf {
    folder.join("kubelet")
}

/// The path of a program that a Debian package installs.
fn installed(name: &str) -> Result<PathBuf> {
    let folders = ["/usr/bin", "/usr/sbin", "/usr/local/bin", "/usr/local/sbin"];
    let found = folders.iter().map(|folder| Path::new(folder).join(name)).find(|path| path.is_file());
    found.with_context(|| format!("{name} is not installed: `cargo xtask setup` installs it"))
}

fn start_containerd(claim: &Claim, mut command: Command) -> Result<Process> {
    let folder = claim.folder();
    let plugins = NETWORK_PLUGINS.into_iter().find(|folder| Path::new(folder).join("bridge").is_file());
    let plugins = plugins.context("the network plugins are not installed: `cargo xtask setup` installs them")?;
    let write = |name: &str, text: String| -> Result<PathBuf> {
        let path = folder.join(name);
        std::fs::create_dir_all(path.parent().unwrap_or(&folder)).with_context(|| format!("failed to create a folder for {name}"))?;
        std::fs::write(&path, text).with_context(|| format!("failed to write {}", path.display()))?;
        Ok(path)
    };
    let network = json!({
        "cniVersion": "0.4.0", "name": claim.name(),
        "plugins": [{
            "type": "bridge", "bridge": "pods", "isGateway": true, "hairpinMode": true, "ipMasq": false,
            "ipam": {
                "type": "host-local", "dataDir": folder.join("addresses"),
                "ranges": [[{"subnet": claim.pod_subnet()}]],
                "routes": [{"dst": "0.0.0.0/0"}],
            },
        }],
    });
    write("networks/10-bridge.conflist", network.to_string())?;
    let own = folder.display();
    let config = write(
        "containerd.toml",
        format!(
            r#"version = 2
root = "{own}/containerd/root"
state = "{own}/containerd/state"
disabled_plugins = ["io.containerd.snapshotter.v1.aufs", "io.containerd.snapshotter.v1.btrfs", "io.containerd.snapshotter.v1.devmapper", "io.containerd.snapshotter.v1.zfs"]
[grpc]
address = "{socket}"
[plugins."io.containerd.internal.v1.opt"]
path = "{own}/containerd/opt"
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "{PAUSE_IMAGE}"
# Where a process may not lower its score, every pod would fail.
restrict_oom_score_adj = true
netns_mounts_under_state_dir = true
disable_apparmor = true
[plugins."io.containerd.grpc.v1.cri".cni]
bin_dir = "{plugins}"
conf_dir = "{own}/networks"
[plugins."io.containerd.grpc.v1.cri".containerd.runtimes.runc]
runtime_type = "io.containerd.runc.v2"
[plugins."io.containerd.grpc.v1.cri".containerd.runtimes.runc.options]
Root = "{own}/runc"
SystemdCgroup = false
"#,
            socket = socket(&folder).display()
        ),
    )?;
    command.arg("--config").arg(config);
    start("containerd", command, &folder)
}

/// Waits until containerd answers, and imports the images of `testbed-guest`.
async fn import_images(folder: &Path, containerd: &Process) -> Result<()> {
    let answers = until("containerd answers", || std::future::ready(ctr(folder, &["version"])));
    answers.await.with_context(|| format!("the end of containerd's log:\n{}", containerd.log_tail()))?;
    import(folder, &["image"])
}

pub(super) fn ctr(folder: &Path, arguments: &[&str]) -> Result<()> {
    let socket = socket(folder).display().to_string();
    run("ctr", &[["--address", &socket, "--namespace", "k8s.io"].as_slice(), arguments].concat())
}

/// Lets `testbed-guest` write an archive of images, and imports the archive into containerd.
pub(super) fn import(folder: &Path, image: &[&str]) -> Result<()> {
    let archive = folder.join("images.tar");
    let file = File::create(&archive).with_context(|| format!("failed to create {}", archive.display()))?;
    let status = Command::new(part("testbed-guest")?).args(image).stdout(file).status().context("failed to write images")?;
    if !status.success() {
        bail!("failed to write images: {status}");
    }
    ctr(folder, &["images", "import", &archive.display().to_string()])
}

async fn start_kubelet(
    claim: &Claim,
    plane: &ControlPlane,
    (name, address): (&str, Ipv4Addr),
    mut command: Command,
    root: &Path,
) -> Result<Process> {
    let folder = claim.folder();
    let kubeconfig = plane.kubeconfig_as(&format!("system:node:{name}"), &["system:nodes"])?;
    let config = json!({
        "apiVersion": "kubelet.config.k8s.io/v1beta1", "kind": "KubeletConfiguration",
        "address": address, "healthzPort": 0, "clusterDNS": [plane.dns_address()], "clusterDomain": "cluster.local",
        "authentication": {
            "anonymous": {"enabled": false}, "webhook": {"enabled": true}, "x509": {"clientCAFile": plane.authority()},
        },
        "authorization": {"mode": "Webhook"},
        "containerRuntimeEndpoint": format!("unix://{}", socket(&folder).display()),
        // Each cluster needs its own root. With a common root, each kubelet would kill the pods of the other clusters.
        "cgroupDriver": "cgroupfs", "cgroupRoot": format!("/{}", claim.name()),
        "failCgroupV1": false, "failSwapOn": false, "enforceNodeAllocatable": [], "oomScoreAdj": 0,
        "makeIPTablesUtilChains": false, "resolvConf": "",
        "podLogsDir": folder.join("logs"), "volumePluginDir": folder.join("flex-volumes"),
        // A test must not depend on how full the machine's disk is.
        "evictionHard": {"memory.available": "0%", "nodefs.available": "0%", "nodefs.inodesFree": "0%", "imagefs.available": "0%"},
        "imageGCHighThresholdPercent": 100, "imageGCLowThresholdPercent": 99,
    });
    let path = folder.join("kubelet.json");
    std::fs::write(&path, config.to_string()).with_context(|| format!("failed to write {}", path.display()))?;
    command
        .arg(format!("--config={}", path.display()))
        .arg(format!("--kubeconfig={}", kubeconfig.display()))
        .arg(format!("--root-dir={}", root.display()))
        .arg(format!("--cert-dir={}", folder.join("kubelet-certificates").display()))
        .arg(format!("--node-ip={address}"))
        .arg(format!("--hostname-override={name}"));
    // All kubelets of a machine replace one socket, for device plugins. If two do that at the same time, one of them ends.
    loop {
        let mut attempt = Command::new(command.get_program());
        attempt.args(command.get_args());
        let (kubelet, log) = (start("kubelet", attempt, &folder)?, folder.join("kubelet.log"));
        let has_socket = until("the kubelet has its socket", || async {
            let text = String::from_utf8_lossy(&std::fs::read(&log)?).into_owned();
            let is_taken = text.contains("device-plugins/kubelet.sock: bind: address already in use");
            ensure!(is_taken || text.contains("Starting Kubelet Plugin Manager"), "{}", kubelet.log_tail());
            Ok(!is_taken)
        });
        if has_socket.await? {
            return Ok(kubelet);
        }
        std::fs::remove_file(&log)?;
    }
}

//! A whole cluster on this machine: a control plane, and one node with containerd and kubelet that runs real pods with real volumes. Several clusters
//! can run at the same time. Needs root and the Debian packages that `cargo xtask setup` installs.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::Read;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, bail, ensure};
use k8s_openapi::api::core::v1::{Node, PersistentVolume};
use kube::Api;
use kube::api::{Patch, PatchParams, PostParams};
use serde_json::json;
use tokio::task::JoinSet;

use super::control_plane::{ControlPlane, Options};
use super::dns::serve_dns;
use super::machine::{Claim, run};
use super::parts::{bound, bound_beside, part, start};
use super::simulated_nodes::is_ready;
use crate::process::{Process, free_address, until};

/// The image of `testbed-guest`, the program for test pods (see xtask/tools/guest). Pods need `imagePullPolicy: Never`.
pub const GUEST_IMAGE: &str = "testbed.local/guest:1";
/// The storage class of the volumes that [`WholeCluster::add_volume`] creates.
pub const STORAGE_CLASS: &str = "testbed-local";
const PAUSE_IMAGE: &str = "testbed.local/pause:1";
/// Folders in which distributions install the network plugins.
const NETWORK_PLUGINS: [&str; 2] = ["/usr/lib/cni", "/opt/cni/bin"];

/// A running cluster, which begins with one node. Dropping this value kills the pods and removes the cluster's files, network and control groups.
#[derive(Debug)]
pub struct WholeCluster {
    // Rust drops the fields in this order. Dropping the claim kills the pods. The kubelet must end first, or it would restart the pods.
    dns: Option<JoinSet<()>>,
    added: Vec<AddedNode>,
    kubelet: Process,
    containerd: Process,
    plane: ControlPlane,
    name: String,
    claim: Claim,
}

/// A further node of a cluster.
#[derive(Debug)]
struct AddedNode {
    _kubelet: Process,
    containerd: Process,
    name: String,
    claim: Claim,
}

impl WholeCluster {
    /// Starts a cluster whose node has the cluster's name, and waits until the node is ready.
    ///
    /// # Errors
    /// If a program or a right is missing, or a program does not become ready. The error contains the end of the program's log.
    pub async fn start(name: &str) -> Result<Self> {
        Self::start_with(name, Options::default()).await
    }

    /// Like [`Self::start`], with options for the control plane. The control plane always has controllers and a scheduler, and listens on
    /// the cluster's own bridge, so that pods can reach it.
    ///
    /// # Errors
    /// As [`Self::start`].
    pub async fn start_with(name: &str, options: Options) -> Result<Self> {
        Self::start_node(name, options, false).await
    }

    /// Like [`Self::start`]. Pods on the first node find Services by their names: see [`serve_dns`].
    ///
    /// # Errors
    /// As [`Self::start`].
    pub async fn start_with_dns(name: &str) -> Result<Self> {
        Self::start_node(name, Options::default(), true).await
    }

    async fn start_node(name: &str, options: Options, has_dns: bool) -> Result<Self> {
        let claim = Claim::take()?;
        let folder = claim.folder();
        let containerd = start_containerd(&claim, bound(&installed("containerd")?))?;
        let options = Options { controllers: true, scheduler: true, address: IpAddr::V4(claim.address()), ..options };
        let plane = ControlPlane::start(options).await?;
        import_images(&folder, &containerd).await?;
        let (mut command, mut dns) = (bound(&part("kubelet")?), None);
        if has_dns {
            command.arg(format!("--cluster-dns={}", claim.address())).arg("--cluster-domain=cluster.local");
            dns = Some(serve_dns(claim.address().into(), plane.client().await?).await?);
        }
        let kubelet = start_kubelet(&claim, &plane, name, command, &kubelet_folder(&folder)).await?;
        let cluster = Self { dns, added: Vec::new(), kubelet, containerd, plane, name: name.to_owned(), claim };
        cluster.add_storage_class().await?;
        cluster.wait_until_the_node_is_ready(name, cluster.node()).await?;
        Ok(cluster)
    }

    /// Adds a node, and waits until it is ready. Call this method before any image is imported and before any pod runs. Pods on different nodes
    /// cannot reach each other.
    ///
    /// # Errors
    /// As [`Self::start`].
    pub async fn add_node(&mut self, name: &str) -> Result<()> {
        let claim = Claim::take()?;
        // The kubelet's folder has the same path on all nodes of a cluster, so the node needs its own mounts.
        let mut command = bound(Path::new("unshare"));
        command.args(["--mount", "sh", "-ec", r#"mkdir "$0"; mount --bind "$0" "$1"; shift; exec "$@""#]);
        command.args([kubelet_folder(&claim.folder()), self.kubelet_folder(), installed("containerd")?]);
        let containerd = start_containerd(&claim, command)?;
        import_images(&claim.folder(), &containerd).await?;
        let kubelet =
            start_kubelet(&claim, &self.plane, name, bound_beside(&containerd, &part("kubelet")?), &self.kubelet_folder()).await?;
        self.wait_until_the_node_is_ready(name, [&kubelet, &containerd]).await?;
        self.added.push(AddedNode { _kubelet: kubelet, containerd, name: name.to_owned(), claim });
        Ok(())
    }

    /// Ends the name server of [`Self::start_with_dns`].
    pub fn stop_dns(&mut self) {
        self.dns = None;
    }

    /// The name and the containerd of each node.
    pub(super) fn runtimes(&self) -> impl Iterator<Item = (&str, &Process)> {
        std::iter::once((self.name(), &self.containerd)).chain(self.added.iter().map(|node| (node.name.as_str(), &node.containerd)))
    }

    /// The name of the cluster and of its node.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The control plane. Pods cannot reach it through a Service. Pods that need it must have `KUBERNETES_SERVICE_HOST` and
    /// `KUBERNETES_SERVICE_PORT` in their environment, set to [`ControlPlane::address`].
    #[must_use]
    pub fn plane(&self) -> &ControlPlane {
        &self.plane
    }

    /// The control plane, to pause or restart it.
    pub fn plane_mut(&mut self) -> &mut ControlPlane {
        &mut self.plane
    }

    /// The processes of the node: kubelet and containerd.
    #[must_use]
    pub fn node(&self) -> [&Process; 2] {
        [&self.kubelet, &self.containerd]
    }

    /// The folder with all of the node's files.
    #[must_use]
    pub fn folder(&self) -> PathBuf {
        self.claim.folder()
    }

    /// The folder in which the kubelet keeps the volumes of pods.
    #[must_use]
    pub fn kubelet_folder(&self) -> PathBuf {
        kubelet_folder(&self.folder())
    }

    /// Creates a `local` PersistentVolume on the node, which one claim of class [`STORAGE_CLASS`] can bind. Returns the folder with the
    /// volume's data. The data is kept after the claim is deleted.
    ///
    /// # Errors
    /// If the volume cannot be created.
    pub async fn add_volume(&self, volume: &str, mebibytes: u32) -> Result<PathBuf> {
        let folder = self.folder().join("volumes").join(volume);
        std::fs::create_dir_all(&folder).with_context(|| format!("failed to create {}", folder.display()))?;
        let described = json!({
            "apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": volume},
            "spec": {
                "capacity": {"storage": format!("{mebibytes}Mi")},
                "accessModes": ["ReadWriteOnce"],
                "persistentVolumeReclaimPolicy": "Retain",
                "storageClassName": STORAGE_CLASS,
                "local": {"path": folder},
                "nodeAffinity": {"required": {"nodeSelectorTerms": [{"matchExpressions": [
                    {"key": "kubernetes.io/hostname", "operator": "In", "values": [self.name]},
                ]}]}},
            },
        });
        let volumes: Api<PersistentVolume> = Api::all(self.plane.client().await?);
        let described = serde_json::from_value(described).context("a volume is malformed")?;
        volumes.create(&PostParams::default(), &described).await.context("failed to create a volume")?;
        Ok(folder)
    }

    /// Sets whether new pods start. Running pods keep running.
    ///
    /// # Errors
    /// If the node cannot be changed.
    pub async fn let_pods_start(&self, start: bool) -> Result<()> {
        let nodes: Api<Node> = Api::all(self.plane.client().await?);
        let patch = Patch::Merge(json!({"spec": {"unschedulable": !start}}));
        nodes.patch(&self.name, &PatchParams::default(), &patch).await.context("failed to cordon or uncordon the node")?;
        Ok(())
    }

    /// Creates an image from a program of this machine and its libraries, and imports the image into the node. In the image, the program is
    /// in `/usr/local/bin`.
    ///
    /// # Errors
    /// If the image cannot be created or imported.
    pub fn import_program(&self, image: &str, program: &Path) -> Result<()> {
        let name = program.file_name().and_then(|name| name.to_str()).context("a program has no name")?;
        self.import_files(image, &[(format!("/usr/local/bin/{name}"), program.to_owned())], Path::new("/usr/local/bin"))
    }

    /// Like [`Self::import_program`], for an agent. Adds restic if it is installed.
    pub(crate) fn import_agent(&self, image: &str, program: PathBuf) -> Result<()> {
        let restic = part("restic").map(|file| ("/usr/local/bin/restic".to_owned(), file));
        let files: Vec<_> = [("/usr/local/bin/roadstead".to_owned(), program)].into_iter().chain(restic).collect();
        self.import_files(image, &files, Path::new("/usr/local/bin"))
    }

    /// Creates an image from files of this machine, each with its path in the image, and imports the image into the node. Adds the libraries
    /// of programs. `programs` is the first folder in which the image looks for programs.
    ///
    /// # Errors
    /// If the image cannot be created or imported.
    pub(super) fn import_files(&self, image: &str, files: &[(String, PathBuf)], programs: &Path) -> Result<()> {
        let mut inside: BTreeMap<String, String> = BTreeMap::new();
        for (path, file) in files {
            if is_elf(file) {
                inside.extend(libraries(file)?.into_iter().map(|library| (library.clone(), library)));
            }
            inside.insert(path.clone(), file.display().to_string());
        }
        let path = format!("PATH={}:/usr/local/bin:/usr/bin:/bin", programs.display());
        let files: Vec<String> = inside.into_iter().map(|(path, file)| format!("{path}={file}")).collect();
        let mut arguments = vec!["image-of", image, &path];
        arguments.extend(files.iter().map(String::as_str));
        self.added.iter().try_for_each(|node| import(&node.claim.folder(), &arguments))?;
        import(&self.folder(), &arguments)
    }

    /// Creates an image that runs a static program of this machine as an unprivileged user, and imports the image into the first node. Pods
    /// need to name neither a command nor a user.
    pub(super) fn import_entry_point(&self, image: &str, program: &Path) -> Result<()> {
        import(&self.folder(), &["image-running", image, &program.display().to_string()])
    }

    /// Imports an archive of images into the first node.
    ///
    /// # Errors
    /// If containerd refuses the archive.
    pub fn import_archive(&self, archive: &Path) -> Result<()> {
        ctr(&self.folder(), &["images", "import", &archive.display().to_string()])
    }

    /// Checks that the first node has an image.
    ///
    /// # Errors
    /// If it has not.
    pub fn check_image(&self, image: &str) -> Result<()> {
        let mut list = Command::new("ctr");
        let listed =
            list.arg("--address").arg(socket(&self.folder())).args(["--namespace", "k8s.io", "images", "list", "--quiet"]).output()?;
        ensure!(String::from_utf8_lossy(&listed.stdout).lines().any(|name| name == image), "the node has no image {image}");
        Ok(())
    }

    /// The file of the network namespace of the pod with this address.
    ///
    /// # Errors
    /// If no pod has the address.
    pub fn network_of(&self, address: &str) -> Result<PathBuf> {
        let folder = self.folder().join("containerd/state/io.containerd.grpc.v1.cri/netns");
        let found = std::fs::read_dir(&folder).with_context(|| format!("failed to read {}", folder.display()))?;
        let has_address = |network: &PathBuf| {
            let network = format!("--net={}", network.display());
            let output = Command::new("nsenter").args([&network, "ip", "-o", "address"]).output();
            output.is_ok_and(|output| String::from_utf8_lossy(&output.stdout).contains(&format!(" {address}/")))
        };
        let mut networks = found.flatten().map(|entry| entry.path());
        networks.find(has_address).with_context(|| format!("no pod has the address {address}"))
    }

    async fn add_storage_class(&self) -> Result<()> {
        let described = json!({
            "apiVersion": "storage.k8s.io/v1", "kind": "StorageClass", "metadata": {"name": STORAGE_CLASS},
            "provisioner": "kubernetes.io/no-provisioner",
            "volumeBindingMode": "WaitForFirstConsumer",
        });
        let classes = Api::<k8s_openapi::api::storage::v1::StorageClass>::all(self.plane.client().await?);
        let described = serde_json::from_value(described).context("a storage class is malformed")?;
        classes.create(&PostParams::default(), &described).await.context("failed to create a storage class")?;
        Ok(())
    }

    async fn wait_until_the_node_is_ready(&self, name: &str, [kubelet, containerd]: [&Process; 2]) -> Result<()> {
        let nodes: Api<Node> = Api::all(self.plane.client().await?);
        let ready = until("the node is ready", || async {
            let node = nodes.get(name).await.context("the node does not exist")?;
            ensure!(is_ready(&node), "the node is not ready: {:?}", node.status.and_then(|status| status.conditions));
            Ok(())
        });
        ready
            .await
            .with_context(|| format!("the end of kubelet's log:\n{}\nof containerd's:\n{}", kubelet.log_tail(), containerd.log_tail()))
    }
}

fn socket(folder: &Path) -> PathBuf {
    folder.join("containerd.sock")
}

fn kubelet_folder(folder: &Path) -> PathBuf {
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
    // `isGateway` must be `false`, because with `true` the plugin would turn on forwarding for the whole machine. The bridge already has an
    // address.
    let network = json!({
        "cniVersion": "0.4.0", "name": claim.name(),
        "plugins": [{
            "type": "bridge", "bridge": claim.bridge(), "isGateway": false, "ipMasq": false,
            "ipam": {
                "type": "host-local", "dataDir": folder.join("addresses"),
                "ranges": [[{"subnet": claim.subnet(), "gateway": claim.address()}]],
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

fn ctr(folder: &Path, arguments: &[&str]) -> Result<()> {
    let socket = socket(folder).display().to_string();
    run("ctr", &[["--address", &socket, "--namespace", "k8s.io"].as_slice(), arguments].concat())
}

/// Lets `testbed-guest` write an archive of images, and imports the archive into containerd.
fn import(folder: &Path, image: &[&str]) -> Result<()> {
    let archive = folder.join("images.tar");
    let file = File::create(&archive).with_context(|| format!("failed to create {}", archive.display()))?;
    let status = Command::new(part("testbed-guest")?).args(image).stdout(file).status().context("failed to write images")?;
    if !status.success() {
        bail!("failed to write images: {status}");
    }
    ctr(folder, &["images", "import", &archive.display().to_string()])
}

/// Whether a file is a program or a shared library.
fn is_elf(file: &Path) -> bool {
    let mut head = [0; 4];
    File::open(file).and_then(|mut file| file.read_exact(&mut head)).is_ok() && &head == b"\x7fELF"
}

/// The shared libraries that a program of this machine needs, and the dynamic loader.
fn libraries(program: &Path) -> Result<Vec<String>> {
    let output = Command::new("ldd").arg(program).env("LC_ALL", "C").output().context("failed to start ldd")?;
    if !output.status.success() && !String::from_utf8_lossy(&output.stderr).contains("not a dynamic executable") {
        bail!("ldd {}: {}", program.display(), String::from_utf8_lossy(&output.stderr).trim());
    }
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    Ok(text.split_whitespace().filter(|word| word.starts_with('/')).map(str::to_owned).collect())
}

async fn start_kubelet(claim: &Claim, plane: &ControlPlane, name: &str, mut command: Command, root: &Path) -> Result<Process> {
    let folder = claim.folder();
    let kubeconfig = plane.kubeconfig_as(&format!("system:node:{name}"), &["system:nodes"])?;
    let config = json!({
        "apiVersion": "kubelet.config.k8s.io/v1beta1", "kind": "KubeletConfiguration",
        "address": claim.address(), "port": free_address()?.port(), "healthzPort": 0,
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
        .arg(format!("--node-ip={}", claim.address()))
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

//! A whole cluster on this machine: a control plane, DNS, and [nodes](super::node) that run real pods with real volumes, route Services and
//! enforce network policies. Several clusters can run at the same time. Needs root and the Debian packages that `cargo xtask setup` installs.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::Read;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, bail, ensure};
use k8s_openapi::api::core::v1::{PersistentVolume, Pod, Service};
use kube::Api;
use kube::api::{Patch, PatchParams, PostParams};
use serde_json::{Value, json};

use super::control_plane::{ControlPlane, Options};
use super::dns::NameServer;
use super::machine::Claim;
use super::network::Network;
use super::node::{Node, PAUSE_IMAGE, ctr, import, kubelet_folder, socket};
use super::parts::part;
use crate::process::{Process, until};

/// The image of `testbed-guest`, the program for test pods (see xtask/tools/guest). Pods need `imagePullPolicy: Never`.
pub const GUEST_IMAGE: &str = "testbed.local/guest:1";
/// The storage class of the volumes that [`WholeCluster::add_volume`] creates.
pub const STORAGE_CLASS: &str = "testbed-local";

/// A running cluster, which begins with one node. Dropping this value kills the pods and removes the cluster's files, network and control groups.
#[derive(Debug)]
pub struct WholeCluster {
    dns: Option<NameServer>,
    plane: ControlPlane,
    /// The first node has the cluster's name, folder and bridge.
    nodes: Vec<Node>,
}

impl WholeCluster {
    /// Starts a cluster whose node has the cluster's name, and waits until the node and the DNS are ready.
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
        let claim = Claim::take()?;
        let plane =
            ControlPlane::start(Options { controllers: true, scheduler: true, address: IpAddr::V4(claim.address()), ..options }).await?;
        let mut cluster = Self { dns: None, nodes: vec![Node::start(name, claim, &plane, &[]).await?], plane };
        cluster.add_storage_class().await?;
        let network = cluster.start_pod_with_service("kube-system", "kube-dns", NameServer::service(cluster.plane.dns_address())).await?;
        cluster.dns = Some(NameServer::start(&network, cluster.plane.client().await?)?);
        Ok(cluster)
    }

    /// Adds a node, and waits until it is ready. Call this method before any image is imported.
    ///
    /// # Errors
    /// As [`Self::start`].
    pub async fn add_node(&mut self, name: &str) -> Result<()> {
        let node = Node::start(name, Claim::take()?, &self.plane, &self.nodes).await?;
        self.nodes.push(node);
        Ok(())
    }

    /// The address at which this machine can ask the cluster's DNS; `None` after [`Self::stop_dns`].
    #[must_use]
    pub fn name_server(&self) -> Option<Ipv4Addr> {
        self.dns.as_ref().map(|dns| dns.address)
    }

    /// Ends the name server.
    pub fn stop_dns(&mut self) {
        self.dns = None;
    }

    /// Lets all later pods ignore network policies.
    pub fn stop_enforcing_policies(&mut self) {
        self.nodes.iter_mut().for_each(|node| node.policies = None);
    }

    /// The name and the containerd of each node.
    pub(super) fn runtimes(&self) -> impl Iterator<Item = (&str, &Process)> {
        self.nodes.iter().map(|node| (node.name.as_str(), &node.containerd))
    }

    /// The name of the cluster and of its first node.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.nodes[0].name
    }

    /// The network of the first node.
    #[must_use]
    pub fn network(&self) -> &Network {
        &self.nodes[0].network
    }

    /// The control plane.
    #[must_use]
    pub fn plane(&self) -> &ControlPlane {
        &self.plane
    }

    /// The control plane, to pause or restart it.
    pub fn plane_mut(&mut self) -> &mut ControlPlane {
        &mut self.plane
    }

    /// The folder with all of the node's files.
    #[must_use]
    pub fn folder(&self) -> PathBuf {
        self.nodes[0].claim.folder()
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
                    {"key": "kubernetes.io/hostname", "operator": "In", "values": [self.name()]},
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
        let nodes: Api<k8s_openapi::api::core::v1::Node> = Api::all(self.plane.client().await?);
        let patch = Patch::Merge(json!({"spec": {"unschedulable": !start}}));
        nodes.patch(self.name(), &PatchParams::default(), &patch).await.context("failed to cordon or uncordon the node")?;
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

    /// Like [`Self::import_program`], for an agent. Adds the authorities, without which it has no client for a bucket, and restic if it is
    /// installed.
    ///
    /// # Errors
    /// If the image cannot be created or imported.
    pub fn import_agent(&self, image: &str, program: PathBuf) -> Result<()> {
        let authorities = "/etc/ssl/certs/ca-certificates.crt";
        let restic = part("restic").map(|file| ("/usr/local/bin/restic".to_owned(), file));
        let files: Vec<_> = [("/usr/local/bin/roadstead".to_owned(), program), (authorities.to_owned(), authorities.into())]
            .into_iter()
            .chain(restic)
            .collect();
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
        // Tells the dynamic loader about libraries outside of its own folders.
        let cache = "/etc/ld.so.cache";
        inside.extend(Path::new(cache).is_file().then(|| (cache.to_owned(), cache.to_owned())));
        let path = format!("PATH={}:/usr/local/bin:/usr/bin:/bin", programs.display());
        let files: Vec<String> = inside.into_iter().map(|(path, file)| format!("{path}={file}")).collect();
        let mut arguments = vec!["image-of", image, &path];
        arguments.extend(files.iter().map(String::as_str));
        self.nodes.iter().try_for_each(|node| import(&node.claim.folder(), &arguments))
    }

    /// Creates an image that runs a static program of this machine as an unprivileged user, and imports the image into all nodes. Pods
    /// need to name neither a command nor a user.
    pub(super) fn import_entry_point(&self, image: &str, program: &Path) -> Result<()> {
        self.nodes.iter().try_for_each(|node| import(&node.claim.folder(), &["image-running", image, &program.display().to_string()]))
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

    /// The network of the pod with this address on the first node.
    ///
    /// # Errors
    /// If no pod has the address.
    pub fn network_of(&self, address: &str) -> Result<Network> {
        let (folder, address) = (self.folder().join("containerd/state/io.containerd.grpc.v1.cri/netns"), address.parse()?);
        let found = std::fs::read_dir(&folder).with_context(|| format!("failed to read {}", folder.display()))?;
        let has_address = |network: &Network| network.within(|| std::net::UdpSocket::bind((address, 0)).is_ok()).unwrap_or(false);
        let mut networks = found.flatten().map(|entry| Network { file: entry.path(), address });
        networks.find(has_address).with_context(|| format!("no pod has the address {address}"))
    }

    /// Like [`Self::start_pod`], with a Service of this spec that leads to the pod.
    pub(super) async fn start_pod_with_service(&self, namespace: &str, name: &str, mut spec: Value) -> Result<Network> {
        spec["selector"] = json!({"app": name});
        let service = serde_json::from_value(json!({"metadata": {"name": name, "labels": {"app": name}}, "spec": spec}))?;
        Api::<Service>::namespaced(self.plane.client().await?, namespace).create(&PostParams::default(), &service).await?;
        self.start_pod(namespace, name).await
    }

    /// Starts a pod that only waits, and returns its network. A program of this machine that listens or connects there needs no image, and
    /// is that pod for Services and policies.
    ///
    /// # Errors
    /// If the pod does not start.
    pub async fn start_pod(&self, namespace: &str, name: &str) -> Result<Network> {
        let (client, metadata) = (self.plane.client().await?, json!({"name": name, "labels": {"app": name}}));
        let containers = json!([{"name": name, "image": PAUSE_IMAGE}]);
        let spec = json!({"nodeName": self.name(), "automountServiceAccountToken": false, "containers": containers});
        let (pods, pod) = (Api::<Pod>::namespaced(client, namespace), serde_json::from_value(json!({"metadata": metadata, "spec": spec}))?);
        until("the namespace has its account", || async { Ok(pods.create(&PostParams::default(), &pod).await?) }).await?;
        until(&format!("the pod {name} has an address"), || async {
            self.network_of(&pods.get(name).await?.status.and_then(|status| status.pod_ip).context("it has none")?)
        })
        .await
    }

    /// The address at which clients outside of the cluster reach a port of a Service.
    ///
    /// # Errors
    /// If the Service has no such port, or is of the type `ClusterIP`.
    pub async fn node_port(&self, namespace: &str, service: &str, port: u16) -> Result<SocketAddr> {
        let spec = Api::<Service>::namespaced(self.plane.client().await?, namespace).get(service).await?.spec.unwrap_or_default();
        let found = spec.ports.into_iter().flatten().find(|it| it.port == i32::from(port)).and_then(|it| it.node_port);
        Ok(self.network().port(found.with_context(|| format!("port {port} of Service/{service} has no node port"))?.try_into()?))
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

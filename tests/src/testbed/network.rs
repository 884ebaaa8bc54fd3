//! The network namespaces of nodes and pods.
//!
//! ```text
//! this machine, 10.200.N.1 ── bridge ── node, 10.200.N.2 ── bridge ── pods, 10.201.N.0/24
//! ```
//!
//! This machine is everything outside of the cluster: control plane, load balancers, relay, bucket and clients. It forwards nothing. It may
//! connect to each pod's own address whatever the policies say, as the pod's node may. Through a Service, policies apply to it too.

use std::fs::File;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::os::fd::AsFd;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, anyhow};
use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};

use super::machine::{Claim, run};
use super::parts::bound_first;

/// The mark with which kube-router notes that a policy allows a packet.
const ALLOWED: &str = "0x10000/0x10000";

/// A network namespace.
#[derive(Clone, Debug)]
pub struct Network {
    pub(super) file: PathBuf,
    /// The address of the node or pod.
    pub address: Ipv4Addr,
}

impl Network {
    /// Creates the network of a node with the resources of `claim`, on the bridge of its cluster. `others` are the cluster's earlier nodes.
    pub(super) fn of_node(claim: &Claim, cluster: &Claim, others: &[(&Self, &Claim)]) -> Result<Self> {
        let (outside, link, pods) = (cluster.address(), claim.link(), claim.pod_subnet());
        let address = Ipv4Addr::from_bits(outside.to_bits() + 1 + u32::try_from(others.len())?);
        let network = Self { file: claim.folder().join("network"), address };
        File::create(&network.file).context("failed to create the file of a network")?;
        let file = network.file.display();
        run("unshare", &[&format!("--net={file}"), "true"])?;
        let of_machine = format!(
            "ip link add {link} master {} up type veth peer name uplink netns {file}
            ip route replace {pods} via {address}",
            cluster.bridge()
        );
        run("sh", &["-ec", &of_machine])?;
        network.run(&format!(
            "ip link set lo up; ip link set uplink up; ip address add {address}/24 dev uplink; ip route add default via {outside}
            echo 1 | tee /proc/sys/net/ipv4/ip_forward /proc/sys/net/bridge/bridge-nf-call-iptables
            iptables --table mangle --append FORWARD --source {outside} --match conntrack ! --ctstate DNAT --jump MARK --set-xmark {ALLOWED}"
        ))?;
        for (other, its_claim) in others {
            network.run(&format!("ip route add {} via {}", its_claim.pod_subnet(), other.address))?;
            other.run(&format!("ip route add {pods} via {address}"))?;
        }
        Ok(network)
    }

    fn flag(&self) -> String {
        format!("--net={}", self.file.display())
    }

    /// Runs a shell script in this network.
    ///
    /// # Errors
    /// If one of its commands fails.
    pub fn run(&self, script: &str) -> Result<()> {
        run("nsenter", &[&self.flag(), "sh", "-ec", script])
    }

    /// A [`bound_first`] command that runs in this network.
    pub(super) fn command(&self, program: &Path) -> Command {
        let mut command = bound_first(Path::new("nsenter"));
        command.args([&self.flag(), "--"]).arg(program);
        command
    }

    /// Calls `open` in this network. The sockets that it opens stay there.
    ///
    /// # Errors
    /// If the network no longer exists.
    pub fn within<T: Send>(&self, open: impl FnOnce() -> T + Send) -> Result<T> {
        let file = File::open(&self.file).with_context(|| format!("the network of {} no longer exists", self.address))?;
        let inside = || move_into_link_name_space(file.as_fd(), Some(LinkNameSpaceType::Network)).map(|()| open());
        Ok(std::thread::scope(|scope| scope.spawn(inside).join()).map_err(|_| anyhow!("a thread has panicked"))??)
    }

    /// Whether a connection from this network is accepted. Policies refuse at once, so the time limit only ends a hung test.
    #[must_use]
    pub fn reaches(&self, to: SocketAddr) -> bool {
        self.within(|| std::net::TcpStream::connect_timeout(&to, std::time::Duration::from_secs(20)).is_ok()).unwrap_or(false)
    }

    /// A port of the node or pod.
    #[must_use]
    pub fn port(&self, port: u16) -> SocketAddr {
        (IpAddr::V4(self.address), port).into()
    }
}

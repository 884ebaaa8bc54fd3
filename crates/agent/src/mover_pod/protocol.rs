//! Messages between the agent of a Kubernetes cluster and a mover in a pod. Both programs come from the same image.

use std::collections::BTreeMap;

use roadstead_mover::{Accepted, CopyKey, Fingerprint, Limits, Progress, Round, RoundReport};
use serde::{Deserialize, Serialize};

use crate::backup::Call;
use crate::copier::CopyError;

/// The port on which a mover listens, on the loopback address of its pod. Only the API server's port forwarding reaches this port.
pub const PORT: u16 = 7441;
/// The largest order or event. The manifest of a backup contains a class and secrets.
pub const MAX_MESSAGE_BYTES: usize = 32 << 20;

/// Maps the name of each Secret to its keys and values. The values are base64, as in the API server.
pub type SecretData = BTreeMap<String, BTreeMap<String, String>>;

/// A request from the agent to the mover. The first order is [`Order::Start`].
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Order {
    /// Opens the volume.
    Start(Box<Start>),
    /// Runs a round. A target waits for the next round of its source, and ignores both values.
    Round {
        round: Round,
        /// Generated secrets, if this call copies the secrets.
        secrets: SecretData,
        /// Maximum number of bytes per second that a source sends in this round; `None` means no limit.
        max_rate: Option<u64>,
    },
    /// Changes `max_rate` of the running round. The mover does not answer.
    Limit(Option<u64>),
    /// Runs a step of a backup or a restore. It needs no `Start`.
    Restic(Box<Call>, Option<MountedVolume>),
}

/// Everything that a mover needs for one side of a copy.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Start {
    /// Whether this side sends.
    pub is_source: bool,
    /// Identifies the copy.
    pub key: CopyKey,
    /// This side's certificate and private key, as PEM.
    pub identity: String,
    /// Fingerprint of the other side's certificate.
    pub peer: Fingerprint,
    /// Address of the relay.
    pub relay: String,
    /// The volume that this call copies; `None` if it copies the secrets.
    pub volume: Option<MountedVolume>,
    /// Limits on what this side uses.
    pub limits: Limits,
    /// The differences that the StorageClass of a target's volume accepts.
    #[serde(default)]
    pub accepted: Accepted,
}

/// A volume that is mounted in the mover's pod.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MountedVolume {
    /// Name of the volume. It is the same on both sides.
    pub name: String,
    /// UID of the pod for which the kubelet has mounted the volume.
    pub pod: String,
    /// Name of the PersistentVolume.
    pub persistent_volume: String,
}

/// What the mover reports.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Event {
    /// The volume is open.
    Started,
    /// The progress of the running round. The event also keeps the connection open.
    Working(Progress),
    /// A round is complete.
    Finished {
        /// The result.
        report: RoundReport,
        /// The generated secrets that this side has now.
        secrets: SecretData,
    },
    /// The result of [`Order::Restic`].
    Answer(serde_json::Value),
    /// An order has failed.
    Failed(CopyError),
}

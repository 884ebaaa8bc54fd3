//! Why a copy cannot start, or a round failed.

use std::io;

use rustix::io::Errno;
use serde::{Deserialize, Serialize};

/// Whether an error passes by itself.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Outlook {
    /// A later round may succeed, however often this one fails.
    #[default]
    Passing,
    /// The next round usually succeeds. If the error occurs again, an operator is needed.
    PassingOnce,
    /// No round succeeds until an operator repairs something, for example a full or missing volume.
    NeedsOperator,
    /// These volumes cannot be copied to this target.
    Lasting,
}

/// Why a copy cannot start, or a round failed. After an error, the next round continues with the data that the target already has.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A volume cannot be used as it is. An operator must check the volume before a retry can succeed.
    #[error("volume {volume}: {problem}")]
    Volume {
        /// Name of the volume.
        volume: String,
        /// What is wrong, and what to do.
        problem: String,
    },
    /// A file or folder could not be read or written.
    #[error("volume {volume}: cannot {action} {path:?}: {cause}")]
    File {
        /// Name of the volume.
        volume: String,
        /// Path in the volume.
        path: String,
        /// What failed, as a verb.
        action: &'static str,
        /// The system's error.
        cause: io::Error,
    },
    /// An entry of the target could not be changed because of a flag. The target has cleared all such flags.
    #[error("volume {volume}: cleared the flag append-only or immutable of {path:?} in the old copy; the round is repeated")]
    WasProtected {
        /// Name of the volume.
        volume: String,
        /// Path of one of the entries in the volume.
        path: String,
    },
    /// The target's storage cannot hold an entry, and its operator has not accepted the difference. The source finds the entry, but the
    /// error is the target's, because another target may hold the entry.
    #[error("{0}")]
    Unstorable(String),
    /// The target has read back something other than the source has sent.
    #[error("the copy differs from the original: {0}")]
    Differs(String),
    /// The folder for working files cannot be used.
    #[error("cannot use {path} for working files: {cause}")]
    Scratch {
        /// Path of the folder.
        path: String,
        /// The system's error.
        cause: io::Error,
    },
    /// A file changed during a final round, so something still writes to the volume.
    #[error("volume {volume}: {path:?} changed during the final round; stop everything that writes to the volume, then repeat the round")]
    Changed {
        /// Name of the volume.
        volume: String,
        /// Path in the volume.
        path: String,
    },
    /// Source and target do not match: they have different copies or protocol versions.
    #[error("the other side does not fit: {0}")]
    Mismatch(String),
    /// Source and target have different volumes. A target may continue after [`Target::set_volumes`](crate::Target::set_volumes).
    #[error("the other side does not fit: it has the volumes {other:?}, this side {own:?}")]
    OtherVolumes {
        /// Names of the other side's volumes.
        other: Vec<String>,
        /// Names of this side's volumes.
        own: Vec<String>,
    },
    /// The other side reported that it failed.
    #[error("the other side failed: {0}")]
    Peer(String),
    /// The connection failed or was closed.
    #[error("connection to the other side failed: {0}")]
    Connection(#[from] io::Error),
    /// The other side did not connect or answer in time.
    #[error("no connection to the other side within {0} seconds")]
    Unreachable(u64),
    /// A certificate or key cannot be used.
    #[error("certificate or key cannot be used: {0}")]
    Identity(String),
}

impl Error {
    /// Whether the same round may succeed if it is repeated without any other change.
    pub fn is_retryable(&self) -> bool {
        matches!(self, Self::Connection(_) | Self::Unreachable(_) | Self::Peer(_) | Self::Differs(_) | Self::WasProtected { .. })
    }

    /// Whether the error passes by itself. A failure of the other side counts as passing, because that side reports its own error.
    pub fn outlook(&self) -> Outlook {
        match self {
            Self::Unstorable(_) | Self::Identity(_) => Outlook::Lasting,
            Self::Volume { .. } => Outlook::NeedsOperator,
            // The threads of an aborted round still hold the lock.
            Self::Scratch { cause, .. } if cause.kind() == io::ErrorKind::WouldBlock => Outlook::Passing,
            Self::File { cause, .. } | Self::Scratch { cause, .. } => match Errno::from_io_error(cause) {
                Some(Errno::NOSPC | Errno::DQUOT | Errno::ROFS | Errno::PERM | Errno::ACCESS) => Outlook::NeedsOperator,
                Some(Errno::NAMETOOLONG | Errno::FBIG | Errno::MLINK | Errno::TOOBIG | Errno::RANGE | Errno::ILSEQ | Errno::NOTSUP) => {
                    Outlook::Lasting
                }
                Some(Errno::AGAIN | Errno::INTR | Errno::TIMEDOUT | Errno::NOMEM | Errno::MFILE | Errno::NFILE) => Outlook::Passing,
                _ => Outlook::PassingOnce,
            },
            Self::Changed { .. } | Self::Differs(_) | Self::Mismatch(_) | Self::OtherVolumes { .. } => Outlook::PassingOnce,
            Self::Peer(_) | Self::Connection(_) | Self::Unreachable(_) | Self::WasProtected { .. } => Outlook::Passing,
        }
    }
}

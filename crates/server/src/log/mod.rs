//! The Raft log on disk: one trait, two storage engines, and one conformance suite.
//!
//! Entries are opaque bytes here. Modules in reading order: `record` (format and checksums), `store` (the interface of a storage engine), `sled`,
//! `redb`, `mark` (the last acknowledged write), `runs` (the log on top of any storage engine), `open` (the log's folder).

mod record;
mod store;
mod sled;
mod redb;
mod mark;
mod runs;
mod open;

#[cfg(test)]
mod conformance;
#[cfg(test)]
mod power_loss;

use roadstead_consensus::interface::{HardState, LogEntry, LogWrite};
use serde::{Deserialize, Serialize};

pub use self::open::open;

/// The Raft log of a replica. Only one thread uses it.
pub trait Log: Send {
    /// Writes and syncs entries and hard state atomically. After success, the whole write survives a power loss. After an error, or a power loss
    /// during the write, the log contains either the whole write or no part of the write.
    ///
    /// # Errors
    /// [`LogError`]. After an error, the log must not be used again, and the replica stops.
    fn write(&mut self, write: &LogWrite) -> Result<(), LogError>;

    /// Reads the hard state and all entries, by ascending index without a gap.
    ///
    /// # Errors
    /// [`LogError::Damaged`] if data is missing or does not match its checksum.
    fn load(&mut self) -> Result<(HardState, Vec<LogEntry>), LogError>;

    /// Deletes entries up to and including `through`, in small steps and without a sync. If `through` is after the last entry, because a
    /// snapshot of a peer was installed, the log becomes empty and continues after `through`.
    ///
    /// # Errors
    /// [`LogError`].
    fn compact(&mut self, through: u64) -> Result<(), LogError>;

    /// The last deleted entry, after which the log begins.
    fn base(&self) -> Base;
}

/// The last deleted entry of a log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Base {
    /// The index of this entry; 0 if no entry was deleted.
    pub index: u64,
    /// The term of this entry; 0 if unknown.
    pub term: u64,
}

/// The storage engine of a log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Backend {
    /// sled 0.34, with an additional data sync.
    #[default]
    Sled,
    Redb,
}

impl Backend {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Sled => "sled",
            Self::Redb => "redb",
        }
    }
}

impl std::fmt::Display for Backend {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.name())
    }
}

impl std::str::FromStr for Backend {
    type Err = String;
    fn from_str(text: &str) -> Result<Self, String> {
        match text {
            "sled" => Ok(Self::Sled),
            "redb" => Ok(Self::Redb),
            other => Err(format!("unknown log backend {other:?}: use sled or redb")),
        }
    }
}

/// Why a log cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum LogError {
    /// The disk is full; the write had no effect.
    #[error("no space left on the disk of {path}: free some space, then start the replica again; no acknowledged write is lost")]
    Full {
        /// The log's folder.
        path: String,
    },
    /// The content is damaged.
    #[error("the log in {path} is damaged ({what}): remove the data folder, and join this replica again as a new member")]
    Damaged {
        /// The log's folder.
        path: String,
        /// The damage.
        what: String,
    },
    /// Another process has opened the log.
    #[error("{path} is in use by another process: only one replica may run on a data folder")]
    Locked {
        /// The log's folder.
        path: String,
    },
    /// The log was created with another backend.
    #[error(
        "{path} was created with the log backend {recorded}, not {wanted}: use {recorded}, or join as a new member with an empty folder"
    )]
    Backend {
        /// The log's folder.
        path: String,
        recorded: Backend,
        /// The requested backend.
        wanted: Backend,
    },
    /// The file system failed.
    #[error("failed to {action} {path}: {source}")]
    Io {
        /// The operation.
        action: &'static str,
        /// The file or folder.
        path: String,
        /// The cause.
        source: std::io::Error,
    },
}

//! Creates the data folder of a replica, and checks the folder when the replica starts.
//!
//! `identity.json` is written last, so a folder without this file is incomplete. Nothing is repaired automatically: if a folder is damaged, the error
//! names the next step for the operator.

use std::fs::File;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::time::{SystemTime, UNIX_EPOCH};

use roadstead_consensus::interface::{HardState, LogWrite, PersistedState};
use roadstead_consensus::member::{GroupId, MemberId, MemberInfo};
use roadstead_consensus::recover::force_new_group;
use roadstead_core::model::{FIRST_LEVEL, SUPPORTED_LEVEL, Timestamp};
use serde::{Deserialize, Serialize};
use tracing::{info, warn};

use crate::backup;
use crate::group_id;
use crate::log::{self, Backend, Log, LogError};
use crate::peers::calls::{self, JoinError};
use crate::snapshots::{SnapshotError, Snapshots};
use crate::tls::Tls;

/// The file with the replica's [`Identity`].
const IDENTITY_FILE: &str = "identity.json";
const LOG_FOLDER: &str = "log";
const SNAPSHOTS_FOLDER: &str = "snapshots";
/// The format of [`IDENTITY_FILE`].
const FORMAT: u32 = 1;

/// The identity of the replica that a data folder belongs to.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Identity {
    /// The format of this file.
    pub format: u32,
    /// The id of the group; absent until this replica has joined a group.
    pub group: Option<String>,
    /// The member id, as 16 hexadecimal digits.
    pub member: String,
    /// The address for other replicas.
    pub peer_address: String,
    pub client_address: String,
    /// The storage engine of the log.
    pub log_backend: Backend,
}

impl Identity {
    /// The member id; `None` if it cannot be parsed.
    #[must_use]
    pub fn id(&self) -> Option<MemberId> {
        u64::from_str_radix(&self.member, 16).ok().map(MemberId)
    }
}

/// Why a data folder cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum LifecycleError {
    /// The folder belongs to a replica already.
    #[error("{path} holds a replica already: start it without init or join, or choose another folder")]
    Exists {
        /// The folder.
        path: PathBuf,
    },
    /// The folder belongs to no replica.
    #[error("{path} holds no replica: create one with init (the first replica of a group) or join (all other replicas)")]
    Absent {
        /// The folder.
        path: PathBuf,
    },
    /// The replica has not joined a group yet.
    #[error("the replica in {path} has not joined its group yet: run join again")]
    NotJoined {
        /// The folder.
        path: PathBuf,
    },
    /// The identity file is damaged.
    #[error("{path} is damaged ({what}): remove the data folder, and join this replica again as a new member")]
    Identity {
        /// The file.
        path: PathBuf,
        /// The damage.
        what: String,
    },
    /// The log does not exist.
    #[error(
        "{path} does not exist: this replica has lost its log; remove the data folder, join the replica again as a new member, \
         and remove the old member from the group"
    )]
    LogLost {
        /// The log's folder.
        path: PathBuf,
    },
    /// The log cannot be used.
    #[error(transparent)]
    Log(#[from] LogError),
    /// The snapshots cannot be used.
    #[error(transparent)]
    Snapshot(#[from] SnapshotError),
    /// The replica could not join a group.
    #[error("failed to join the group through {via}: {why}")]
    Refused {
        /// The peer address that was asked.
        via: String,
        /// The reason.
        why: String,
    },
    /// The address to join through is a client address.
    #[error("{via} is a client address: a replica joins through the peer address of another replica")]
    ClientAddress {
        /// The address.
        via: String,
    },
    /// The data of a replica cannot become a new group.
    #[error("{path} cannot be recovered: {why}")]
    Unrecoverable {
        /// The folder.
        path: PathBuf,
        /// The reason.
        why: String,
    },
    /// The file system failed.
    #[error("failed to {action} {path}: {source}")]
    Io {
        /// The operation.
        action: &'static str,
        /// The file or folder.
        path: PathBuf,
        /// The cause.
        source: std::io::Error,
    },
}

/// Whether a folder belongs to a replica.
#[must_use]
pub fn exists(data: &Path) -> bool {
    data.join(IDENTITY_FILE).exists()
}

/// Reads the identity of the replica that a folder belongs to.
///
/// # Errors
/// [`LifecycleError::Absent`], or [`LifecycleError::Identity`] if the file is damaged.
pub fn identity(data: &Path) -> Result<Identity, LifecycleError> {
    let path = data.join(IDENTITY_FILE);
    let text = match std::fs::read(&path) {
        Ok(text) => text,
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Err(LifecycleError::Absent { path: data.to_owned() }),
        Err(source) => return Err(LifecycleError::Io { action: "read", path, source }),
    };
    let damaged = |what: String| LifecycleError::Identity { path: path.clone(), what };
    let identity: Identity = serde_json::from_slice(&text).map_err(|error| damaged(error.to_string()))?;
    if identity.format != FORMAT {
        return Err(damaged(format!("this version does not support format {}", identity.format)));
    }
    if identity.id().is_none() {
        return Err(damaged(format!("{:?} is not a member id", identity.member)));
    }
    Ok(identity)
}

/// Creates the first replica of a new group.
///
/// # Errors
/// [`LifecycleError::Exists`], or a failure of the disk.
pub fn init(data: &Path, info: MemberInfo, backend: Backend) -> Result<Identity, LifecycleError> {
    if exists(data) {
        return Err(LifecycleError::Exists { path: data.to_owned() });
    }
    let (group, id) = (GroupId(rand::random()), new_member_id());
    let first = PersistedState::new_group(group, id, info.clone(), Timestamp(unix_ms()), FIRST_LEVEL);
    write_first_snapshot(data, &first, backend)?;
    let identity = new_identity(Some(group_id::format(group)), id, &info, backend);
    write_identity(data, &identity)?;
    info!(group = %group_id::format(group), member = %id, data = %data.display(), "created the first replica of a new group");
    Ok(identity)
}

/// Creates a replica, and joins a group through the peer address `via` of a member. After a failure, callers can repeat the call.
///
/// # Errors
/// [`LifecycleError::Refused`], [`LifecycleError::ClientAddress`], or a failure of the disk.
pub async fn join(data: &Path, info: MemberInfo, backend: Backend, via: &str, tls: &Tls) -> Result<Identity, LifecycleError> {
    let mut joining = match identity(data) {
        Ok(known) if known.group.is_some() => return Err(LifecycleError::Exists { path: data.to_owned() }),
        // A repeated attempt keeps the member id, because the group may have added a member with this id already.
        Ok(known) => Identity { peer_address: info.peer_address.clone(), client_address: info.client_address.clone(), ..known },
        Err(LifecycleError::Absent { .. }) => new_identity(None, new_member_id(), &info, backend),
        Err(error) => return Err(error),
    };
    drop(log::open(&data.join(LOG_FOLDER), joining.log_backend)?);
    write_identity(data, &joining)?;
    let id = joining.id().expect("the id was generated, or checked when it was read");
    let refused = |why: String| LifecycleError::Refused { via: via.to_owned(), why };
    let response = calls::join(tls, via, id, &info).await.map_err(|why| match why {
        JoinError::ClientAddress => LifecycleError::ClientAddress { via: via.to_owned() },
        JoinError::Refused(why) => refused(why),
    })?;
    let group = group_id::parse(&response.group_id)
        .ok_or_else(|| refused(format!("the answer contains {:?} instead of the id of a group", response.group_id)))?;
    joining.group = Some(group_id::format(group));
    write_identity(data, &joining)?;
    info!(group = %group_id::format(group), member = %id, via, "joined the group; the replica receives its data when it is started");
    Ok(joining)
}

/// Recovers a group that has permanently lost its majority: creates a new group of one replica in the folder `into`, from the data of one member.
///
/// The new group begins a new incarnation. Its state contains all entries of this member, including entries that may not have been committed. The
/// folder `data` is not changed, and no replica may ever be started from this folder again. The new group has a new id and refuses members of the old
/// group. These members must join the new group with empty folders.
///
/// # Errors
/// [`LifecycleError::Unrecoverable`], [`LifecycleError::Exists`], or a failure of the disk.
pub fn recover(data: &Path, into: &Path, info: MemberInfo) -> Result<Identity, LifecycleError> {
    if exists(into) {
        return Err(LifecycleError::Exists { path: into.to_owned() });
    }
    let Opened { identity, restored, group: old, .. } = open(data)?;
    let group = GroupId(rand::random());
    let unrecoverable = |why: String| LifecycleError::Unrecoverable { path: data.to_owned(), why };
    let recovered = force_new_group(restored, group, info.clone(), SUPPORTED_LEVEL).map_err(unrecoverable)?;
    write_first_snapshot(into, &recovered, identity.log_backend)?;
    let (id, index) = (recovered.id, recovered.snapshot_index);
    let identity = new_identity(Some(group_id::format(group)), id, &info, identity.log_backend);
    write_identity(into, &identity)?;
    warn!(old_group = %group_id::format(old), group = %group_id::format(group), member = %id, index, "recovered the data as a new group of one replica");
    Ok(identity)
}

/// Writes a snapshot, and an empty log that begins after the snapshot.
fn write_first_snapshot(data: &Path, from: &PersistedState, backend: Backend) -> Result<(), LifecycleError> {
    let snapshots = Snapshots::open(&data.join(SNAPSHOTS_FOLDER), from.group)?;
    snapshots.write(from.snapshot_term, from.snapshot_index, &from.membership, &from.state)?;
    let mut log = log::open(&data.join(LOG_FOLDER), backend)?;
    log.write(&LogWrite { begins_after: Some(from.snapshot_index), entries: Vec::new(), hard_state: Some(from.hard_state) })?;
    Ok(())
}

/// The content of a data folder.
pub(crate) struct Opened {
    pub(crate) identity: Identity,
    pub(crate) group: GroupId,
    pub(crate) id: MemberId,
    pub(crate) restored: PersistedState,
    pub(crate) log: Box<dyn Log>,
    pub(crate) snapshots: Snapshots,
    /// The folder for backups that are being sent or received.
    pub(crate) scratch: PathBuf,
}

/// Opens a data folder, and verifies its whole content.
pub(crate) fn open(data: &Path) -> Result<Opened, LifecycleError> {
    let identity = identity(data)?;
    let id = identity.id().expect("the id was checked when it was read");
    let Some(group) = &identity.group else {
        return Err(LifecycleError::NotJoined { path: data.to_owned() });
    };
    let group = group_id::parse(group)
        .ok_or_else(|| LifecycleError::Identity { path: data.join(IDENTITY_FILE), what: format!("{group:?} is not the id of a group") })?;
    let log_folder = data.join(LOG_FOLDER);
    if !log_folder.exists() {
        return Err(LifecycleError::LogLost { path: log_folder });
    }
    let snapshots = Snapshots::open(&data.join(SNAPSHOTS_FOLDER), group)?;
    // Log and snapshot are read in parallel, because each can take about a second.
    let (log, newest) = std::thread::scope(|scope| {
        let reading = scope.spawn(|| {
            let mut log = log::open(&log_folder, identity.log_backend)?;
            let loaded = log.load()?;
            Ok::<_, LogError>((log, loaded))
        });
        let newest = snapshots.newest();
        (reading.join(), newest)
    });
    let (log, (hard_state, entries)) = log.map_err(|_| LogError::Damaged {
        path: log_folder.display().to_string(),
        what: "the thread that read it has panicked".to_owned(),
    })??;
    let (snapshot, problems) = snapshots.load_after(newest?, log.base().index)?;
    for what in problems {
        warn!(what, "the newest snapshot cannot be used; using an older snapshot");
    }
    let restored = match snapshot {
        Some(snapshot) => PersistedState {
            group,
            id,
            hard_state: at_least(hard_state, snapshot.header.term, snapshot.header.index),
            snapshot_term: snapshot.header.term,
            snapshot_index: snapshot.header.index,
            membership: snapshot.header.membership,
            state: Box::new(snapshot.state),
            entries,
        },
        None => PersistedState { hard_state, entries, ..PersistedState::new_member(group, id) },
    };
    let scratch = data.join(backup::FOLDER);
    if let Err(error) = std::fs::remove_dir_all(&scratch)
        && error.kind() != std::io::ErrorKind::NotFound
    {
        warn!(%error, "failed to remove unfinished backups");
    }
    Ok(Opened { identity, group, id, restored, log, snapshots, scratch })
}

/// Raises the hard state to at least the term and index of the snapshot, because a crash can leave a snapshot that is newer than the hard state.
fn at_least(hard_state: HardState, term: u64, index: u64) -> HardState {
    let commit = hard_state.commit.max(index);
    if hard_state.term < term { HardState { term, vote: 0, commit } } else { HardState { commit, ..hard_state } }
}

fn new_identity(group: Option<String>, id: MemberId, info: &MemberInfo, log_backend: Backend) -> Identity {
    let (peer_address, client_address) = (info.peer_address.clone(), info.client_address.clone());
    Identity { format: FORMAT, group, member: id.to_string(), peer_address, client_address, log_backend }
}

/// A new member id: the day, followed by 48 random bits. So a replica whose disk was wiped does not get its old id again, and people can
/// distinguish the ids of replicas that were created together.
fn new_member_id() -> MemberId {
    const RANDOM_BITS: u32 = 48;
    const DAY_MS: u64 = 24 * 3600 * 1000;
    let random = rand::random::<u64>() >> (u64::BITS - RANDOM_BITS);
    MemberId(((unix_ms() / DAY_MS) << RANDOM_BITS | random).max(1))
}

fn unix_ms() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| u64::try_from(since.as_millis()).unwrap_or(u64::MAX))
}

/// Writes the identity atomically.
fn write_identity(data: &Path, identity: &Identity) -> Result<(), LifecycleError> {
    let (path, unfinished) = (data.join(IDENTITY_FILE), data.join("identity.json.unfinished"));
    let io = |action, source| LifecycleError::Io { action, path: path.clone(), source };
    let text = serde_json::to_vec_pretty(identity).map_err(|error| io("encode", error.into()))?;
    std::fs::create_dir_all(data).map_err(|source| io("create the folder of", source))?;
    let mut file = File::create(&unfinished).map_err(|source| io("write", source))?;
    file.write_all(&text).and_then(|()| file.sync_all()).map_err(|source| io("write", source))?;
    std::fs::rename(&unfinished, &path).map_err(|source| io("rename", source))?;
    File::open(data).and_then(|folder| folder.sync_all()).map_err(|source| io("sync the folder of", source))
}

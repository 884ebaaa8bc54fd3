//! Backs a tenant up with the program `restic`, and restores it.
//!
//! A backup is one restic snapshot for each volume, and a last one with the manifest. Without its manifest, a backup does not exist.
//!
//! Modules in reading order: `credentials` (its variables), `progress` and `restic` (run the program), `turn` (a backup's share of the
//! cluster), `format` (manifest and tags), `unpack` (a snapshot's files), `late_writes`, `bucket_client` and `bucket` (single
//! files of a store), `quick_key` and `creation` (of a repository),
//! `job` (what runs beside the volumes), `hook` (the class's command), `session` (whole backups and restores, for every kind of cluster),
//! `reading` (a repository without a cluster), `inherited` (backups from before a return), `deletion` (the mark of a deleted tenant).

mod credentials;
mod progress;
mod restic;
mod turn;
mod format;
mod unpack;
mod late_writes;
mod bucket_client;
mod bucket;
mod quick_key;
mod creation;
mod job;
mod hook;
mod session;
mod reading;
mod inherited;
mod deletion;
#[cfg(test)]
mod tests;

pub use bucket::{Folder, Variables};
pub use credentials::Credentials;
pub(crate) use credentials::add_identity;
pub use deletion::{Ending, Mark};
pub(crate) use format::Declared;
pub use format::{Contents, Original};
pub(crate) use hook::{Hook, with_output};
pub use job::{Call, Job};
pub use reading::{Saved, Survey};
pub use restic::Repository;
pub(crate) use session::Session;
pub use session::{Sizes, TenantData};
pub(crate) use turn::Phase;
pub use turn::Turn;

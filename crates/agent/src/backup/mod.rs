//! Backs a tenant up with the program `restic`, and restores it.
//!
//! A backup is one restic snapshot for each volume, and a last one with the manifest. Without its manifest, a backup does not exist.
//!
//! Modules in reading order: `restic` (runs the program), `format` (manifest and tags), `job` (what runs beside the volumes), `session`
//! (whole backups and restores, for every kind of cluster).

mod restic;
mod format;
mod job;
mod session;

pub use format::Contents;
pub(crate) use format::Declared;
pub use job::{Call, Job};
pub use restic::{Credentials, Repository};
pub use session::TenantData;
pub(crate) use session::{Session, list};

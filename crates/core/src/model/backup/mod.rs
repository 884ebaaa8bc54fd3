//! Backups of tenants' data, and restores from them. Requires [`super::FeatureLevel::BACKUPS`].
//!
//! Modules in reading order: `settings` (stores and policies), `point` (one backup), `record` (what the state knows of a tenant's backups),
//! `command` (requests, reports and the intent).

mod settings;
mod point;
mod record;
mod command;

pub use command::{BackupCommand, BackupIntent, BackupReport};
pub use point::{Cause, Consistency, Point};
pub use record::{Backups, FINDS_OWN_VOLUMES, News, Repository, Restore, RestoreStage};
pub use settings::{BackupPolicy, Keep, Store, StoreSpec};

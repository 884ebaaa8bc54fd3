//! The rules for [backups](crate::model::backup): `commands` (what is allowed), `status` (intents and troubles),
//! `new_tenant` (clones, and tenants that return from a store).

mod commands;
mod status;
mod new_tenant;
mod shared_disks;

pub(crate) use commands::{check_backup, is_news, with_version_of};
pub(crate) use new_tenant::check_new_tenant;
pub(crate) use shared_disks::keeps_disks_in;
pub use status::{age, intent, locked_out, oldest, trouble};
pub(crate) use status::{key_holders, why_paused};

//! The rules for [backups](crate::model::backup): `commands` (what is allowed), `status` (what agents and people are told).

mod commands;
mod status;

pub(crate) use commands::{check_backup, is_news, with_version_of};
pub use status::{age, intent, locked_out, trouble};

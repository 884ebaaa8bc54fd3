//! The rules for [backups](crate::model::backup): `commands` (what is allowed), `status` (intents and troubles),
//! `new_tenant` (clones, and tenants that return from a store), `inherited` (the earlier backups of such a tenant),
//! `failover` (whether a copy or a backup is better), `coverage` (tenants without good backups).

mod commands;
mod status;
mod new_tenant;
mod inherited;
mod failover;
mod coverage;

pub(crate) use commands::{check_backup, facts_for_writing, is_news, with_version_of};
pub use coverage::{Counted, Coverage};
pub(crate) use failover::{keeps_disks_in, replaces_copy};
pub(crate) use inherited::continuation;
pub use inherited::{continues_since, key_of};
pub(crate) use new_tenant::check_new_tenant;
pub use status::{age, intent, locked_out, trouble, unchecked_intent, why_request_waits};
pub(crate) use status::{is_saved_while_stopped, key_holders, why_paused};

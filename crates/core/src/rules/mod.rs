//! The checks, prices and next steps that [`crate::decide`], [`crate::apply`] and [`crate::planner`] share. Rules read the state, and never
//! change it.
//!
//! The leader checks a request before it proposes a command, and `apply` checks the command again with the same function. So if `apply` uses
//! a rule, its results and texts are part of the state: a change needs a new [`crate::model::FeatureLevel`].
//!
//! The rules about tenants, clusters, pools, reports and restores are items of this module. Each feature has a module of its own. Every rule
//! about a single move is in [`migration`].

pub mod conflict;
mod level;
mod resolve;
mod quota;
mod tenant;
pub(crate) mod adoption;
mod placement;
mod refusing_rules;
mod cluster;
mod pool;
mod fleet;
mod join;
mod reports;
mod restore;

pub mod migration;
pub mod shared_storage;
pub mod group;
pub mod maintenance;
pub mod plan;
pub mod rollout;
pub mod capacity;

pub mod headroom;
pub mod hostnames;
pub mod routes;
pub mod secret;
pub mod backup;
pub mod sleep;
pub mod spare;
pub(crate) mod token;
pub mod setup;
mod backup_policy;
mod restorable;

pub(crate) use backup_policy::{check_backup_policy, check_backups_supported, check_recovery_supported};
pub mod intent;
mod orphans;
mod static_volumes;

pub use level::check_level;
pub use orphans::orphan_named;
pub use quota::quota_reason;
pub use refusing_rules::name_refusing_rules;
pub use reports::short_volumes;
pub use resolve::resolve;

use resolve::find_class;

pub(crate) use cluster::{check_cluster_spec, check_delete, check_no_orphans, find_cluster, named_cluster, reporting_cluster};
pub(crate) use fleet::{check_class_version, check_policy};
pub(crate) use join::{check_exchange, check_token};
pub(crate) use placement::broken_constraints;
pub(crate) use pool::{check_no_orders, check_pool};
pub(crate) use quota::{check_quota, check_quota_with};
pub(crate) use reports::{
    changes_short_volumes, check_details, check_entry, check_growth, check_notices, check_observation, check_volumes, facts_after,
};
pub(crate) use restorable::where_restorable;
pub(crate) use restore::{
    check_fence, ends_wait_for_orders, has_later_epoch, has_moved, has_waiver, is_newer_place, is_restoring, may_be_adopted, moving_after,
    purges_forgotten_write,
};
pub(crate) use tenant::{all_shards, check_adopt, check_new, check_undelete, check_update, find_tenant};

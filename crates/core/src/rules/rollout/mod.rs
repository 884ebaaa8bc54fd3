//! Staged roll-outs: the tenants of a class change to another version, one cohort after the other.
//!
//! The members of a roll-out are chosen when it begins, and are stored with it. The leader then changes a few members at a time, and waits
//! until their agents report them as ready *with the new version*. The flag `running` of a tenant is no such evidence: it stays set while
//! the old version still runs. An undo is a roll-out in which every member gets its previous version.
//!
//! Requires [`crate::model::FeatureLevel::ROLLOUTS`]. Modules in reading order: `health` (what a tenant can show), `versions`, `failed`
//! (versions that have failed), `restored` (tenants whose version a restore has lost), `candidates` and `select` (the choice of members),
//! `start`, `reports`, `progress` (counts), `evidence` (what proves a version), `sleepers`, `unstarted`
//! (tenants that would skip a version), `next` (the leader's next steps, such as the next cohort).

mod health;
mod versions;
mod failed;
mod restored;
mod candidates;
mod select;
mod start;
mod reports;
mod progress;
mod evidence;
mod backups;
mod sleepers;
mod unstarted;
mod next;

pub(crate) use backups::{Prepared, prepared};
pub use backups::{awaited_backup, awaited_room, skip_without_backups};
pub use evidence::{Evidence, evidence};
pub use failed::{all_troubled_with, has_failed, left_by_undo, troubled_after_undo, troubled_canary, troubled_with, wakes_failed_version};
pub use health::is_stopped_by_move;
pub use next::{Delay, MAX_CHANGING_PER_CLUSTER, delay, move_wait};
pub use progress::{Counts, Progress};
pub use restored::{Diverged, diverged_from, left_by_restore};
pub use select::{MAX_LISTED, MAX_MEMBERS, returning_to, select, select_undo, select_with_retry};
pub use unstarted::{awaited_start, never_started};
pub use versions::later_versions;

pub(crate) use failed::{failed_versions, is_broken};
pub(crate) use health::{has_trouble, is_troubled, reports_readiness, silent_cluster};
pub(crate) use next::{Silences, holds_repair_back, holds_rollout_back, next_steps};
pub(crate) use progress::soaking_members;
pub(crate) use reports::{member_becoming_idle, member_becoming_ready, proves_version};
pub(crate) use select::spec_with;
pub(crate) use sleepers::{is_kept_awake, keeps_awake, stays_asleep};
pub(crate) use start::{check_keeps_rollout, check_no_rollout, check_rollout_control, check_rollout_start, check_rollout_stop};

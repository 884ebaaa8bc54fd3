//! Staged roll-outs: the tenants of a class change to another version, one cohort after the other.
//!
//! The members of a roll-out are chosen when it begins, and are stored with it. The leader then changes a few members at a time, and waits
//! until their agents report them as ready *with the new version*. The flag `running` of a tenant is no such evidence: it stays set while
//! the old version still runs. An undo is a roll-out in which every member gets its previous version.
//!
//! Requires [`crate::command::FeatureLevel::ROLLOUTS`]. Modules in reading order: `options` (cohorts and limits), `record` and `member`
//! (what is stored), `command` (requests and commands), `failed` (versions that have failed), `candidates` and `select` (the choice of
//! members), `progress` (counts), `evidence` (when a cohort releases the next), `next` (the leader's next steps),
//! `restored` (tenants whose version a restore has lost).

mod options;
mod record;
mod member;
mod command;
mod failed;
mod candidates;
mod select;
mod progress;
mod evidence;
mod next;
mod restored;

pub use command::{
    Chosen, IdleReport, ReadyReport, ReadyTenant, RolloutAsk, RolloutCommand, RolloutControl, RolloutRetry, RolloutStep, Start,
};
pub use evidence::{Evidence, evidence};
pub use failed::{FailedVersion, all_troubled_with, has_failed, left_by_undo, troubled_after_undo, troubled_canary, troubled_with};
pub use member::{Member, MemberStatus, Relapse};
pub use next::{Delay, MAX_CHANGING_PER_CLUSTER, delay, move_wait};
pub use options::{BasisPoints, Cohort, FailureLimit, MAX_COHORTS, RolloutOptions};
pub use progress::{Counts, Progress};
pub use record::{RolledOut, Rollout, RolloutState, Skip, is_stopped_by_move, later_versions};
pub use restored::{Diverged, diverged_from, left_by_restore};
pub use select::{MAX_LISTED, MAX_MEMBERS, select, select_undo, select_with_retry};

pub(crate) use failed::{failed_versions, is_broken};
pub(crate) use next::{Silences, holds_repair_back, holds_rollout_back, next_steps};
pub(crate) use progress::soaking_members;
pub(crate) use record::{UntriedVersion, fingerprint, has_trouble, is_troubled, reports_readiness, silent_cluster};

//! The records, requests and commands of roll-outs. [`crate::rules::rollout`] explains how a roll-out proceeds.

mod options;
mod record;
mod member;
mod command;

pub use command::{Chosen, IdleReport, ReadyReport, ReadyTenant, RolloutCommand, RolloutControl, RolloutRetry, RolloutStep, Start};
pub use member::{Member, MemberStatus, Relapse};
pub use options::{BasisPoints, Cohort, FailureLimit, MAX_COHORTS, RolloutOptions};
pub use record::{FailedVersion, RolledOut, Rollout, RolloutState, Skip};

pub(crate) use record::{ReleasedSleepers, UntriedVersion};

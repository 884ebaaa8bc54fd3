//! The rules about stored plans: which plan goes first, when it ends, and what it leaves behind. [`crate::model::plan`] has the records.

mod run;
mod canaries;
mod windows;
mod upgrade;
mod failover;
mod remaining;

pub use remaining::{LeftByFailover, Remaining, awaited_departure, left_by_failover, remaining};
pub use run::Ending;
pub use upgrade::explain_upgrade;
pub use windows::conflicting_planned_moves;

pub(crate) use canaries::{Proof, proof, proof_before_stop, refutation, trials};
pub(crate) use failover::{for_restart, is_unreachable, starts_with_copy, unlisted_loss};
pub(crate) use run::check_plans_supported;
pub(crate) use upgrade::{doubt, obstacle};
pub(crate) use windows::{check_applicable, group_conflicts};

//! Moving a tenant from one cluster to another with its volumes.
//!
//! A migration is a sequence of stages. In each stage both clusters have a role ([`Moving::places`]). Agents report evidence, the leader
//! proposes the next [`Step`] ([`next`]), and [`crate::apply`] checks the evidence again ([`check`]). So every step is one committed entry,
//! and no step depends on timing.
//!
//! The tenant serves from its source until [`Step::Activate`], and from its target afterwards. Before that entry, only [`Step::RollBack`]
//! starts the source again. After that entry, a migration in the other direction ([`Step::Return`]) starts the source, and first copies the
//! new data back. Only an operator can switch without a last copy: [`Control::ConfirmStopped`] and [`Control::Revert`].
//!
//! Modules in reading order: `queue` (moves that have not begun), `stage` (stages, steps, places), `record` (what is stored about a
//! migration), `progress` (how far the copy is), `findings` (what movers find out), `trouble` (what holds a migration up), `stop_time` (how
//! long the tenant will be stopped), `abort` (why a migration ended early), `observe` (reports of phases), `check` (the evidence for each
//! step), `next` (what the leader proposes), `late_start` (a first start in the soak time), `update` (changes of the class during a
//! move), `old_copy` (moving on in the soak time), `loss` (the copies that survive a lost cluster), `way_back` (warnings about
//! old volumes). Requires [`crate::command::FeatureLevel::MIGRATION`].

mod queue;
mod stage;
mod record;
mod progress;
mod findings;
mod trouble;
mod stop_time;
mod abort;
mod observe;
mod check;
mod next;
mod late_start;
mod failed_targets;
mod update;
mod old_copy;
mod loss;
mod last_copy;
mod way_back;

pub use abort::AbortCause;
pub(crate) use abort::recent_obstacles;
pub use check::{Missing, check};
pub(crate) use check::{has_lost_data, needs_old_volumes};
pub(crate) use failed_targets::{
    FailedStarts, avoided_targets, doubt_about_target, failed_targets, has_stopped_companion, is_down_after_move, last_failed_start,
    was_changed_in,
};
pub use findings::{Findings, FindingsReport, MAX_DIFFERENCES, ObservedFindings, Outlook, bounded_differences, differences};
pub(crate) use findings::{StoredFindings, known_findings};
pub(crate) use last_copy::may_have_lost_source;
pub use last_copy::{abort_loses_data, detached_loss};
pub(crate) use last_copy::{lost_detached, mounts_lost_volume, partly_copied, rescued_by};
pub(crate) use late_start::{after_late_start, has_failed_start, is_start_blocked, may_return_from_soak, source_awaits_start};
pub(crate) use loss::surviving_copies;
pub use next::{Situation, Waits, next};
pub(crate) use observe::{ClaimedVolumes, DataClaim, Sighting};
pub use old_copy::{MAX_OLD_COPIES, OldCopy, OldCopyEvent, OldCopyState, OldCopyWait, old_copy_wait, old_volumes, settled_place};
pub(crate) use old_copy::{
    best_copy, blocked_targets, fallback, fallback_in, half_written, is_half_written, needed_copy, next_old_copy_step, old_copies_due,
    source_as_old_copy, source_waits_for_old_copy, why_source_is_needed,
};
pub use progress::{CopyProgress, ObservedProgress, ProgressReport};
pub use queue::{MAX_QUEUED_MOVES, QueuedMove, RequestedMove, Turn};
pub use record::{
    Control, CopyReport, MAX_ADDRESS_BYTES, MAX_LEFT_CLAIMS, MAX_OBSTACLES, Migration, MoveCheck, MoveOptions, MoverState, MoverSupport,
    ObservedMover, Round, Side, SoakEnd,
};
pub use stage::{After, Deletion, IllegalStep, Moving, Stage, Step};
pub(crate) use stop_time::Restarts;
pub use stop_time::{predicted_restart, predicted_stop};
pub(crate) use trouble::is_overdue;
pub use trouble::{MoveTrouble, shown_trouble, troubles};
pub use update::{UpdateWait, update_wait, version_wait};
pub(crate) use update::{changes_shape, cluster_without_room};
pub use way_back::return_warnings;
pub(crate) use way_back::{broken_beside_copy, volumes_without_copy};

//! The rules about moves. [`crate::model::migration`] has the records.
//!
//! Agents report evidence, the leader proposes the [`next_step()`], and [`crate::apply`] checks the evidence again ([`check`]). So every step is
//! one committed entry, and no step depends on timing. Modules in reading order:
//!
//! - Before and beside a move: `entries` (targets that would serve its hostnames worse), `movable` (whether it may begin), `drain`, `cost`, `stop_time` (how long the tenant will be stopped), `update`
//!   (changes of the class), `control` (what operators may do).
//! - Its steps: `reports`, `observe` and `findings` (what agents report), `trouble`, `evidence` (what each step needs), `waits`, `next` (the
//!   step that follows from the migration alone), `next_step` (with groups, plans and windows), `abort`.
//! - The tenant's data: `stops` (stops that destroy a volume), `lost_data`, `last_copy`, `late_start` (a first start in the soak time),
//!   `failed_targets`, `old_copy` (moving on in the soak time), `way_back` (returns), `lost_cluster`.

mod entries;
mod movable;
mod drain;
mod cost;
mod stop_time;
mod update;
mod control;

mod reports;
mod observe;
mod findings;
mod trouble;
mod evidence;
mod waits;
mod next;
mod next_step;
mod abort;

mod stops;
mod lost_data;
mod last_copy;
mod late_start;
mod failed_targets;
mod old_copy;
mod way_back;
mod lost_cluster;

pub use entries::loss_in;
pub use evidence::{Missing, check};
pub use findings::differences;
pub use last_copy::{abort_loses_data, detached_loss};
pub use late_start::needs_way_back;
pub use next::{Situation, next};
pub use next_step::{abort_time, is_migration_in_trouble, next_step};
pub use old_copy::{OldCopyWait, old_copy_wait, old_volumes};
pub use stop_time::{predicted_restart, predicted_stop};
pub use trouble::{MoveTrouble, shown_trouble, troubles};
pub use update::{UpdateWait, update_wait, version_wait};
pub use waits::Waits;
pub use way_back::return_warnings;

pub(crate) use abort::{recent_obstacles, why_target_is_forbidden};
pub(crate) use control::{check_control, check_queue_control, finishes_only_old_copies};
pub(crate) use cost::{Link, copy_cost, egress_price, link, price, volume_bytes};
pub(crate) use drain::{check_drain, drain_request};
pub(crate) use entries::{loss_everywhere, worse_targets};
pub(crate) use failed_targets::{
    avoided_targets, doubt_about_target, failed_targets, has_stopped_companion, last_failed_start, was_changed_in,
};
pub(crate) use findings::{check_findings, known_findings, side_with_news};
pub(crate) use last_copy::{may_have_lost_source, mounts_lost_volume};
pub(crate) use late_start::{has_failed_start, may_return_from_soak, source_awaits_start};
pub(crate) use lost_cluster::{broken_source, check_room_beside_copies, place_without, surviving_copies};
pub(crate) use lost_data::{has_data, has_lost_data, lost_detached, needs_old_volumes};
pub(crate) use movable::{check_departure, check_movable, check_windows, excluded_targets, refused};
pub(crate) use old_copy::{
    blocked_targets, fallback, half_written, is_half_written, leaves_forwarder, needed_copy, next_old_copy_step, old_copies_due,
    old_copy_ending, source_as_old_copy, source_waits_for_old_copy,
};
pub(crate) use reports::{awaits_choice, check_copies, is_new_progress, migration_of, record_after};
pub(crate) use stops::{check_abort, check_stop, is_running, loses_volume_if_stopped};
pub(crate) use update::{changes_shape, cluster_without_room};
pub(crate) use way_back::{broken_beside_copy, volumes_without_copy};

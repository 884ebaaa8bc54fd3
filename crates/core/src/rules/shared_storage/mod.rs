//! Which volumes of a move are copied, and which are reattached. [`crate::model::shared_storage`] explains reattachment.

mod reach;
mod choice;
mod ways;

pub use choice::choose;
pub use reach::{declared_storage, needs_no_copy, permitted_drivers, usable_storage, why_no_reattachment};
pub use ways::{choices_of, drain_way, queued_way, volume_plan, way_of_migration, way_of_next_move};

pub(crate) use reach::{can_reattach, check_drivers, check_storage};
pub(crate) use ways::{reattach_intent, vacated_of};

//! The rules about rented capacity: what a pool has spent, and what it may still buy. [`crate::model::capacity`] has the records.

mod bills;
mod limits;
mod egress;
mod overrun;
mod isolation;
mod outlook;
mod requests;

pub use bills::bills;
pub use egress::{egress_warnings, is_egress_unaffordable};
pub use isolation::is_unisolated;
pub use limits::{Size, committed_rent, committed_size, present_rent};
pub use outlook::{Pattern, surprises, transient_permille};
pub use overrun::month_overrun;

pub(crate) use bills::billed_currency;
pub(crate) use egress::{Egress, Overdraft, check_planned_egress};
pub(crate) use isolation::{held_report, isolation_refusal};
pub(crate) use limits::{is_over_limit, obstacle, obstacle_to_buying};
pub(crate) use overrun::{overrun_clusters, overrun_refusal};
pub(crate) use requests::{check_capacity_ask, is_leaving, is_new_order_report};

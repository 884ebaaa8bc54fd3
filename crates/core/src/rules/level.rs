//! Refuses a setting until all replicas know it.

use crate::model::{FeatureLevel, Rejection, invalid};
use crate::state::State;

/// Refuses a field that is used below its feature level.
///
/// # Errors
/// `Invalid`, with the field.
pub fn check_level(state: &State, needed: FeatureLevel, field: &str, is_used: bool) -> Result<(), Rejection> {
    if is_used && state.level() < needed { Err(invalid(field, "needs newer replicas: upgrade all of them first")) } else { Ok(()) }
}

//! Refuses the settings of sleep and spares until all replicas know them.

use crate::model::{FeatureLevel, Rejection, invalid};
use crate::state::State;

pub(super) fn check_supported(state: &State, field: &str, is_used: bool) -> Result<(), Rejection> {
    if is_used && state.level() < FeatureLevel::SLEEP {
        Err(invalid(field, "needs newer replicas: upgrade all of them first"))
    } else {
        Ok(())
    }
}

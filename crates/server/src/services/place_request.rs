//! A checked `PlaceTenantRequest`, for `PlaceTenant` and for the stream `PlaceTenants`.

use roadstead_api::v1;
use roadstead_core::model::{Retry, TenantSpec};
use roadstead_wire::errors::ApiError;
use roadstead_wire::tenant;

use super::change::ChangeCall;

/// A placement with valid fields, for an owner that the caller has access to. The values are not checked against the class yet.
#[derive(Debug)]
pub(super) struct PlaceRequest {
    pub(super) retry: Retry,
    pub(super) spec: Box<TenantSpec>,
    /// Whether a tenant that fits nowhere stays pending instead of being refused.
    pub(super) wait: bool,
}

impl PlaceRequest {
    /// Checks everything that does not depend on the state.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` with all violations, or `PERMISSION_DENIED`.
    pub(super) fn check(call: &ChangeCall<v1::PlaceTenantRequest>) -> Result<Self, ApiError> {
        let (retry, spec) = call.check(|check, message| tenant::spec(check, &message.name, message.spec.as_ref()))?;
        call.access.check_spec(&spec)?;
        Ok(Self { retry, spec: Box::new(spec), wait: call.message.wait.unwrap_or(true) })
    }
}

//! A checked `PlaceTenantRequest`, for `PlaceTenant` and for the stream `PlaceTenants`.

use roadstead_api::v1;
use roadstead_core::model::rollout::{MemberStatus, RolloutState};
use roadstead_core::model::{Kind, Name, Retry, TenantSpec};
use roadstead_core::rules::rollout::has_failed;
use roadstead_core::state::State;
use roadstead_wire::errors::ApiError;
use roadstead_wire::tenant;

use super::change::ChangeCall;
use super::class_checks::refuse_nul;
use super::context::Context;

/// A placement with valid fields, for an owner that the caller has access to. The values are not checked against the class yet.
#[derive(Debug)]
pub(super) struct PlaceRequest {
    pub(super) retry: Retry,
    pub(super) spec: Box<TenantSpec>,
    /// Whether a tenant that fits nowhere stays pending instead of being refused.
    pub(super) wait: bool,
}

impl PlaceRequest {
    /// Checks the fields, and gives a spec without a version the current version of its class.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` with all violations, `PERMISSION_DENIED`, or `NOT_FOUND` if the class has no current version.
    pub(super) async fn check(context: &Context, call: &ChangeCall<v1::PlaceTenantRequest>) -> Result<Self, ApiError> {
        let completed = match call.message.spec.as_ref().filter(|spec| spec.version.is_empty()) {
            Some(spec) => Some(with_current_version(&*context.state(true).await?, spec)?),
            None => None,
        };
        let (retry, spec) = call.check(|check, it| tenant::spec(check, &it.name, completed.as_ref().or(it.spec.as_ref())))?;
        call.access.check_spec(&spec)?;
        refuse_nul(&spec, || None)?;
        Ok(Self { retry, spec: Box::new(spec), wait: call.message.wait.unwrap_or(true) })
    }
}

/// Gives a spec without a version the current version of its class.
pub(super) fn with_current_version(state: &State, spec: &v1::TenantSpec) -> Result<v1::TenantSpec, ApiError> {
    if !spec.version.is_empty() || Name::new(&spec.class).is_err() {
        return Ok(spec.clone());
    }
    let version = current_version(state, &spec.class).ok_or_else(|| ApiError::not_found(Kind::Class, &spec.class))?;
    Ok(v1::TenantSpec { version, ..spec.clone() })
}

/// Whether an update with this mask sets the class and an empty version.
pub(super) fn lacks_version(spec: &v1::TenantSpec, paths: &[String]) -> bool {
    let sets = |field| paths.is_empty() || paths.iter().any(|path| [field, "*"].contains(&path.strip_prefix("spec.").unwrap_or(path)));
    spec.version.is_empty() && Name::new(&spec.class).is_ok() && sets("class") && sets("version")
}

/// Gives an update that [lacks a version](lacks_version) the tenant's own version, or the current version of another class.
pub(super) fn with_update_version(state: &State, stored: &TenantSpec, spec: &v1::TenantSpec) -> Result<v1::TenantSpec, ApiError> {
    if stored.class.as_str() == spec.class {
        return Ok(v1::TenantSpec { version: stored.version.clone(), ..spec.clone() });
    }
    with_current_version(state, spec)
}

/// The version that the last roll-out has completed, or else the newest one from before that roll-out. Only operators' commands decide it,
/// so that one owner's tenants cannot choose a version for another's.
pub(super) fn current_version(state: &State, class: &str) -> Option<String> {
    let all = state.classes().filter(|it| it.name.as_str() == class && !state.is_retired(&it.name, &it.version));
    let usable = all.filter(|it| !has_failed(state, &it.name, &it.version));
    let last = state.rollout_of(class).and_then(|rollout| Some((rollout, state.class(class, &rollout.version)?.created)));
    let is_untried = |class| {
        let mut members = state.members_of(class).peekable();
        members.peek().is_some() && members.all(|(_, member)| member.status == MemberStatus::Unverified)
    };
    let is_approved = |created| {
        last.is_none_or(|(rollout, target)| {
            created < target || created == target && rollout.state == RolloutState::Done && !rollout.is_undo && !is_untried(&rollout.class)
        })
    };
    usable.filter(|it| is_approved(it.created)).max_by_key(|it| it.created).map(|it| it.version.clone())
}

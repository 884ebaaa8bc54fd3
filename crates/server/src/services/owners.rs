//! Keeps clients from affecting tenants of other owners. The checks here depend on the caller; [`roadstead_core::rules::hostnames`] holds for all
//! callers.

use std::sync::Arc;

use roadstead_class::Published;
use roadstead_core::model::taken_hostname;
use roadstead_core::model::{AffinityTarget, AffinityTerm, Bytes, ClassVersion, FeatureLevel, Name, Tenant, TenantSpec};
use roadstead_core::rules::hostnames::is_wildcard;
use roadstead_core::state::State;
use roadstead_wire::errors::ApiError;

use super::context::Context;
use crate::auth::Access;

/// Refuses a wildcard that a client adds. If the client is limited to owners, limits its affinity terms to tenants of these owners.
///
/// # Errors
/// `PERMISSION_DENIED`, or `UNAVAILABLE`.
pub(super) async fn confine(context: &Context, access: &Access, spec: &mut TenantSpec) -> Result<(), ApiError> {
    let names_tenants = access.only_owners().is_some() && spec.constraints.terms().any(names_any_tenant);
    if !names_tenants && access.may_add_wildcards(&spec.hostnames) {
        return Ok(());
    }
    let state = context.state(true).await?;
    let stored = access.find_tenant(&state, &spec.name).ok().map(|tenant| tenant.spec);
    let is_new = |hostname: &&String| stored.as_ref().is_none_or(|stored| !stored.hostnames.contains(hostname));
    if let Some(wildcard) = spec.hostnames.iter().filter(is_new).find(|hostname| is_wildcard(hostname)) {
        let message = format!("only operators give out wildcards such as {wildcard:?}: list exact hostnames, or ask an operator");
        return Err(access.denied("WILDCARD_NOT_ALLOWED", message));
    }
    if names_tenants { confine_terms(&state, access, spec, stored.as_ref()) } else { Ok(()) }
}

/// Refuses an update with which a client would name other owners in new affinity terms, or would escape the limits of the tenant's class.
///
/// # Errors
/// `PERMISSION_DENIED`.
pub(super) fn check_update(state: &State, access: &Access, spec: &TenantSpec) -> Result<(), ApiError> {
    let Ok(tenant) = access.find_tenant(state, &spec.name) else { return access.check_spec(spec) };
    access.check_owner(&spec.owner)?;
    let added = spec.constraints.terms().filter(|term| tenant.spec.constraints.terms().all(|known| known != *term));
    added.filter_map(|term| term.target.owner()).try_for_each(|owner| access.check_owner(owner))?;
    check_class_change(state, access, &tenant, spec)
}

/// Refuses a class or version, by an update or a restore, with which a client would read what the tenant's present version withholds, or
/// would use a detached volume for less than its size.
///
/// # Errors
/// `PERMISSION_DENIED`.
pub(super) fn check_class_change(state: &State, access: &Access, tenant: &Tenant, spec: &TenantSpec) -> Result<(), ApiError> {
    let class = |spec: &TenantSpec| state.class(spec.class.as_str(), &spec.version);
    let Some((old, new)) = class(&tenant.spec).zip(class(spec)).filter(|(old, new)| old.created != new.created || old.name != new.name)
    else {
        return Ok(());
    };
    let is_too_small = |(volume, size): &(Name, Bytes)| state.detached_size(tenant.id, volume).is_some_and(|had| had > *size);
    let effect = if reveals_more(state, &spec.name, old, new) {
        "it, or a later version, reveals further outputs or logs".to_owned()
    } else if let Some((volume, _)) = state.volume_sizes(spec).into_iter().find(is_too_small) {
        format!("it requests less than the size of the detached volume {volume}")
    } else {
        return Ok(());
    };
    let message = format!("only an operator may give tenant {} the class {}@{}: {effect}", spec.name, new.name, new.version);
    Err(access.denied("CLASS_NOT_ALLOWED", message))
}

/// Whether `new`, or a later version of its class, reveals outputs or logs of a tenant that `old` withholds.
pub(super) fn reveals_more(state: &State, tenant: &Name, old: &ClassVersion, new: &ClassVersion) -> bool {
    // An operator has decided what the later versions of the tenant's own class reveal, so a client may always go on to these.
    let is_reachable =
        |it: &ClassVersion| it.name == new.name && it.created >= new.created && (it.name != old.name || it.created < old.created);
    let shown = Published::read(old, tenant);
    state.classes().filter(|it| is_reachable(it)).map(|it| Published::read(it, tenant)).any(|it| {
        it.client_logs && !shown.client_logs || it.outputs.values().any(|output| shown.outputs.values().all(|known| known != output))
    })
}

fn names_any_tenant(term: &AffinityTerm) -> bool {
    matches!(term.target, AffinityTarget::Tenant(_))
}

/// A hidden tenant is treated like a missing tenant, so the answer does not reveal names. When the leader decides an update, terms that
/// the tenant has already get their stored targets back.
fn confine_terms(state: &State, access: &Access, spec: &mut TenantSpec, stored: Option<&TenantSpec>) -> Result<(), ApiError> {
    for term in Arc::make_mut(&mut spec.constraints).terms_mut() {
        let AffinityTarget::Tenant(name) = &term.target else { continue };
        let owner = access.find_tenant(state, name).ok().map(|tenant| tenant.spec.owner);
        if state.level() >= FeatureLevel::OWNERS {
            term.target = AffinityTarget::TenantOf(name.clone(), owner.unwrap_or_else(|| spec.owner.clone()));
        } else if owner.is_none() && stored.is_none_or(|stored| !stored.constraints.affinity.contains(term)) {
            let message =
                format!("until all replicas are upgraded, `together` and `apart` can name only existing tenants: create {name} first");
            return Err(access.denied("OWNER_NOT_ALLOWED", message));
        }
    }
    Ok(())
}

/// If a hostname was refused because another owner has it, names that owner's tenant to callers that have access to all tenants.
pub(super) async fn name_holder<T>(context: &Context, access: &Access, answer: Result<T, ApiError>) -> Result<T, ApiError> {
    let error = match answer {
        Err(error) if access.only_owners().is_none() && taken_hostname(error.message()).is_some() => error,
        answer => return answer,
    };
    let (hostname, state) = (taken_hostname(error.message()), context.state(false).await.ok());
    let Some(holder) = hostname.zip(state).and_then(|(hostname, state)| state.tenant_with_hostname(hostname, None)) else {
        return Err(error);
    };
    let message = format!("{} (tenant {} of owner {})", error.message(), holder.spec.name, holder.spec.owner);
    Err(error.with_message(message))
}

//! The calls of `PlacementService` that change a tenant: place, update, release, undelete and adopt.

use std::time::Duration;

use roadstead_api::v1;
use roadstead_api::v1::control_adoption_request::Action;
use roadstead_api::v1::place_tenants_response::Acknowledgement;
use roadstead_core::model::{
    AdoptionControl, Ask, Done, FeatureLevel, Kind, Name, Rejection, Retry, Revision, ShardId, Tenant, TenantSpec,
};
use roadstead_core::rules::rollout::wakes_failed_version;
use roadstead_core::state::State;
use roadstead_wire::check::{At, Check};
use roadstead_wire::errors::{ApiError, RETRY_SOON};
use roadstead_wire::tenant;
use roadstead_wire::tenant_state::with_state;
use roadstead_wire::values::{cluster_names, wire_revision};
use tonic::Code;
use tracing::info;

use super::change::ChangeCall;
use super::class_checks::{check_values, refuse_nul};
use super::context::Context;
use super::dry_run::{commit_or_try, try_request};
use super::new_tenants::check_shared_uid;
use super::owners::{check_update, confine, reveals_more};
use super::place_request::{PlaceRequest, lacks_version, with_update_version};
use super::place_stream::acknowledgement;
use super::rollout::with_override;
use crate::auth::Access;

/// How long an answer waits until this replica has applied the change: some round trips to the leader.
const APPLIED_WITHIN: Duration = Duration::from_secs(1);

pub(super) async fn place(context: &Context, call: &ChangeCall<v1::PlaceTenantRequest>) -> Result<v1::PlaceTenantResponse, ApiError> {
    let PlaceRequest { retry, mut spec, wait } = PlaceRequest::check(context, call).await?;
    confine(context, &call.access, &mut spec).await?;
    check_values(context, &spec).await?;
    let ask = Ask::PlaceTenant { spec: spec.clone(), wait };
    if call.message.dry_run {
        let (tenant, revision) = try_on_tenant(context, &call.access, ask, spec.name.clone()).await?;
        // The uid is assigned when the request is committed.
        let tenant = v1::Tenant { uid: String::new(), ..tenant };
        return Ok(v1::PlaceTenantResponse { tenant: Some(tenant), revision: Some(wire_revision(revision)) });
    }
    let (done, revision) = context.submit(&call.access.caller().principal, Some(retry), ask).await?;
    let revision = context.revision_of(&done, revision).await;
    let tenant = match tenant_at(context, &spec, revision).await {
        Some(tenant) => tenant,
        // This request is a late retry, and the tenant has changed since the first answer. So the first answer is built again.
        None => first_answer(context, &spec, &done, revision).await,
    };
    Ok(v1::PlaceTenantResponse { tenant: Some(tenant), revision: Some(wire_revision(revision)) })
}

pub(super) async fn update(context: &Context, call: &ChangeCall<v1::UpdateTenantRequest>) -> Result<v1::UpdateTenantResponse, ApiError> {
    let paths = call.message.update_mask.as_ref().map(|mask| &mask.paths[..]).unwrap_or_default();
    let needs_version = call.message.spec.as_ref().is_some_and(|spec| lacks_version(spec, paths));
    let (retry, (expected, name, wanted)) = call.check(|check, message| {
        let expected = check.expected_revision(message.expected_revision.as_ref());
        let name = check.name(At::Top("name"), &message.name);
        let spec = check.required(At::Top("spec"), message.spec.as_ref());
        if let (true, Some(spec), Some(name)) = (paths.is_empty() && !needs_version, spec, &name) {
            let _ = tenant::spec_at(check, At::Top("spec"), Some(name.clone()), spec);
        } else if let Some(spec) = spec {
            let _ = tenant::merge(check, &mut v1::TenantSpec::default(), spec, paths);
        }
        Some((expected?, name?, spec?))
    })?;
    let needs_current =
        needs_version || !paths.is_empty() || call.access.only_owners().is_some() || !call.access.may_add_wildcards(&wanted.hostnames);
    let (mut spec, current, retry) = if needs_current {
        let state = context.state(true).await?;
        let retry = call.attempt_on(&state, retry);
        let tenant = find_for_change(context, (&state, &call.access), &name, (!call.message.dry_run).then_some(retry)).await?;
        let completed = needs_version.then(|| with_update_version(&state, &tenant.spec, wanted)).transpose()?;
        let wanted = completed.as_ref().unwrap_or(wanted);
        let spec = match paths {
            [] => checked_spec(&name, wanted)?,
            paths => Check::all(|check| tenant::merged(check, &tenant.spec, wanted, paths))?,
        };
        (spec, Some(tenant.changed), retry)
    } else {
        (checked_spec(&name, wanted)?, None, retry)
    };
    if call.access.is_client() {
        check_update(&*context.state(true).await?, &call.access, &spec)?;
    }
    confine(context, &call.access, &mut spec).await?;
    check_values(context, &spec).await?;
    let state = context.state(false).await?;
    check_shared_uid(&state, &spec)?;
    refuse_nul(&spec, || Some(state.tenant(name.as_str())?.spec))?;
    let mut warnings = Vec::from_iter(
        wakes_failed_version(&state, &spec)
            .then(|| format!("it starts with version {}, which has failed; see `roadstead rollout status {}`", spec.version, spec.class)),
    );
    warnings.extend(state.tenant(name.as_str()).iter().flat_map(|tenant| class_warnings(&state, tenant, &spec)));
    let ask = Ask::UpdateTenant { spec: Box::new(spec.clone()), expected: expected.or(current) };
    let ask = context.with_confirmation(&call.access, call.message.i_know, &name, ask).await?;
    let ask = if call.message.undo_rollout { with_override(context.state(true).await?.level(), ask) } else { ask };
    if call.message.dry_run {
        let (tenant, _) = try_on_tenant(context, &call.access, ask, name).await?;
        return Ok(v1::UpdateTenantResponse { tenant: Some(tenant), warnings });
    }
    let revision = context.commit(&call.access, retry, ask).await.map_err(|error| with_conflict_hint(error, expected))?;
    let tenant = match tenant_at(context, &spec, revision).await {
        Some(tenant) => tenant,
        None => tenant_with_revision(context, &name, revision).await?,
    };
    Ok(v1::UpdateTenantResponse { tenant: Some(tenant), warnings })
}

/// Warns of the volumes that another class detaches, and of a change that a client cannot take back.
fn class_warnings(state: &State, tenant: &Tenant, spec: &TenantSpec) -> Vec<String> {
    let class = |spec: &TenantSpec| state.class(spec.class.as_str(), &spec.version);
    let Some((old, new)) = class(&tenant.spec).zip(class(spec)).filter(|(old, new)| old.name != new.name) else { return Vec::new() };
    let [from, to] = [old, new].map(|class| format!("{}@{}", class.name, class.version));
    let (mut warnings, attached) = (Vec::new(), state.volume_sizes(spec));
    let detached = state.volume_sizes(&tenant.spec).into_keys().filter(|volume| !attached.contains_key(volume));
    let detached: Vec<String> = detached.map(|volume| format!("volume `{volume}`")).collect();
    if !detached.is_empty() && tenant.phase.binding().is_some() {
        warnings.push(format!("class {to} detaches {}: the data is kept, but no pod mounts it", detached.join(" and ")));
    }
    if reveals_more(state, &spec.name, new, old) {
        warnings.push(format!(
            "a caller with the role client cannot change back to {from}, because that class reveals further outputs or logs"
        ));
    }
    warnings
}

pub(super) async fn release(context: &Context, call: &ChangeCall<v1::ReleaseTenantRequest>) -> Result<v1::ReleaseTenantResponse, ApiError> {
    let (access, message) = (&call.access, &call.message);
    let (mut retry, (expected, name)) = call.check(|check, message| {
        let expected = check.expected_revision(message.expected_revision.as_ref());
        let name = check.name(At::Top("name"), &message.name);
        Some((expected?, name?))
    })?;
    let mut current = None;
    if access.only_owners().is_some() {
        let state = context.state(true).await?;
        retry = call.attempt_on(&state, retry);
        match find_for_change(context, (&state, access), &name, (!message.dry_run).then_some(retry)).await {
            Ok(tenant) => current = Some(tenant.changed),
            // If the first attempt has released the tenant, a retry finds no tenant. The retry is not submitted, because the answer could reveal
            // names of other owners' tenants.
            Err(not_found) if message.dry_run => return Err(not_found),
            Err(not_found) => {
                let released = context.earlier_answer(access, &retry).await?.ok_or(not_found)?;
                let revision = released.map_err(|error| with_conflict_hint(error, expected))?;
                return Ok(v1::ReleaseTenantResponse { revision: Some(wire_revision(revision)) });
            }
        }
    }
    let ask = Ask::ReleaseTenant { name: name.clone(), purge: message.purge, expected: expected.or(current) };
    let ask = context.with_confirmation(access, message.i_know, &name, ask).await?;
    let released = commit_or_try(context, access, retry, ask, message.dry_run).await;
    let revision = released.map_err(|error| with_conflict_hint(error, expected))?;
    if !message.dry_run {
        // The tenant's events end with it.
        info!(principal = %access.caller().principal, tenant = %name, purge = message.purge, "a caller has deleted a tenant");
    }
    Ok(v1::ReleaseTenantResponse { revision: Some(wire_revision(revision)) })
}

pub(super) async fn undelete(
    context: &Context,
    call: &ChangeCall<v1::UndeleteTenantRequest>,
) -> Result<v1::UndeleteTenantResponse, ApiError> {
    let (retry, name) = call.check(|check, message| check.name(At::Top("name"), &message.name))?;
    if call.access.only_owners().is_some() {
        find_for_change(context, (&*context.state(true).await?, &call.access), &name, Some(retry)).await?;
    }
    let revision = context.commit(&call.access, retry, Ask::UndeleteTenant { name: name.clone() }).await?;
    Ok(v1::UndeleteTenantResponse { tenant: Some(tenant_with_revision(context, &name, revision).await?) })
}

pub(super) async fn adopt(context: &Context, call: &ChangeCall<v1::AdoptTenantRequest>) -> Result<v1::AdoptTenantResponse, ApiError> {
    let (retry, (spec, cluster, shard)) = call.check(|check, message| {
        let spec = tenant::spec(check, &message.name, message.spec.as_ref());
        let cluster = check.name(At::Top("cluster"), &message.cluster);
        let shard = check.optional(At::Top("shard"), message.shard, |check, at, number| {
            check.within(at, number, 0, u32::from(u16::MAX)).and_then(|number| u16::try_from(number).ok()).map(ShardId)
        });
        Some((spec?, cluster?, shard?))
    })?;
    check_values(context, &spec).await?;
    if spec.adoption.is_none() {
        check_without_agent(&*context.state(true).await?, &call.access, &retry, &cluster)?;
    }
    let name = spec.name.clone();
    let ask = Ask::AdoptTenant { spec: Box::new(spec), cluster, shard };
    context.submit(&call.access.caller().principal, Some(retry), ask).await?;
    Ok(v1::AdoptTenantResponse { tenant: Some(current_tenant(context, &name).await?) })
}

pub(super) async fn control_adoption(
    context: &Context,
    call: &ChangeCall<v1::ControlAdoptionRequest>,
) -> Result<v1::ControlAdoptionResponse, ApiError> {
    let (retry, ask) = call.check(|check, message| {
        let name = check.name(At::Top("name"), &message.name);
        let control = match check.known::<Action>(At::Top("action"), message.action)? {
            Action::Unspecified => return check.refuse(At::Top("action"), "is required"),
            Action::Confine => AdoptionControl::Confine(true),
            Action::Unconfine => AdoptionControl::Confine(false),
            Action::GiveBack => AdoptionControl::GiveBack,
        };
        Some(Ask::ControlAdoption(name?, control))
    })?;
    let revision = commit_or_try(context, &call.access, retry, ask, call.message.dry_run).await?;
    Ok(v1::ControlAdoptionResponse { revision: Some(wire_revision(revision)) })
}

/// Refuses to adopt a tenant without a namespace in a cluster with an agent. A retry is not refused, because the agent may have joined after the first attempt.
fn check_without_agent(state: &State, access: &Access, retry: &Retry, cluster: &Name) -> Result<(), ApiError> {
    let has_agent = state.cluster(cluster.as_str()).is_some_and(|cluster| cluster.has_agent);
    if !has_agent || state.answered(&access.caller().principal, retry).is_some() {
        return Ok(());
    }
    let message = format!(
        "cluster {cluster} has an agent, which would start a second instance with empty volumes, because the tenant names no namespace; \
         write its documents with `roadstead adopt --cluster {cluster} --out FOLDER NAMESPACE`"
    );
    Err(ApiError::new(Code::FailedPrecondition, "HAS_AGENT", message).with("cluster", cluster))
}

/// Tries a request. Returns the tenant after the request, and the revision of the state before the request.
async fn try_on_tenant(context: &Context, access: &Access, ask: Ask, name: Name) -> Result<(v1::Tenant, Revision), ApiError> {
    let read = move |before: &State, after: State| {
        let tenant = after.tenant(name.as_str()).ok_or_else(|| ApiError::not_found(Kind::Tenant, name.as_str()))?;
        Ok((tenant::wire(&tenant, before.facts_of(tenant.id), &cluster_names(before)), before.revision()))
    };
    try_request(context, access, ask, read).await
}

/// The tenant right after the entry at `revision`; `None` if the history no longer contains this entry and the tenant has changed since.
async fn tenant_at(context: &Context, spec: &TenantSpec, revision: Revision) -> Option<v1::Tenant> {
    let history = &context.history;
    let reached = tokio::time::timeout(APPLIED_WITHIN, history.reached(revision)).await.is_ok();
    if reached && let Some(tenant) = history.tenant_at(revision, &spec.owner, &spec.name) {
        return Some(tenant);
    }
    let state = context.state(true).await.ok()?;
    let tenant = state.tenant(spec.name.as_str()).filter(|tenant| tenant.changed == revision)?;
    Some(tenant::wire(&tenant, state.facts_of(tenant.id), &cluster_names(&state)))
}

/// Rebuilds the first answer to a placement from the request and its recorded outcome.
async fn first_answer(context: &Context, spec: &TenantSpec, done: &Done, revision: Revision) -> v1::Tenant {
    let names = context.history.cluster_names();
    let name_of = |id| names.get(&id).map_or_else(|| format!("#{}", id.0), ToString::to_string);
    let Acknowledgement { uid, phase, binding, revision } = acknowledgement(done, revision, &name_of);
    let current = current_tenant(context, &spec.name).await.ok();
    let spare = current.filter(|tenant| tenant.uid == uid).and_then(|tenant| tenant.status?.spare);
    with_state(v1::Tenant {
        name: spec.name.to_string(),
        uid,
        spec: Some(tenant::wire_spec(spec)),
        status: Some(v1::TenantStatus { phase, binding, spare, ..v1::TenantStatus::default() }),
        revision,
        create_time: None,
    })
}

/// The tenant after a change. The read is linearizable, so the tenant is never older than the change.
async fn current_tenant(context: &Context, name: &Name) -> Result<v1::Tenant, ApiError> {
    let state = context.state(true).await?;
    let tenant = state.tenant(name.as_str()).ok_or_else(|| ApiError::not_found(Kind::Tenant, name.as_str()))?;
    Ok(tenant::wire(&tenant, state.facts_of(tenant.id), &cluster_names(&state)))
}

/// The present tenant with the revision of a change. The caller of a late retry must wait for its own change, not for a later one.
async fn tenant_with_revision(context: &Context, name: &Name, change: Revision) -> Result<v1::Tenant, ApiError> {
    Ok(v1::Tenant { revision: Some(wire_revision(change)), ..current_tenant(context, name).await? })
}

/// A tenant that the caller sees. If there is none, the answer to a caller's own key is recorded, so that no retry changes a later tenant.
async fn find_for_change(
    context: &Context,
    (state, access): (&State, &Access),
    name: &Name,
    retry: Option<Retry>,
) -> Result<Tenant, ApiError> {
    let found = access.find_tenant(state, name);
    if let Some(retry) = retry.filter(|retry| found.is_err() && retry.id.is_key() && state.level() >= FeatureLevel::BACKENDS) {
        let refusal = Ask::Refuse(Box::new(Rejection::NotFound { kind: Kind::Tenant, name: name.to_string() }));
        context.commit(access, retry, refusal).await?;
    }
    found
}

fn checked_spec(name: &Name, wire: &v1::TenantSpec) -> Result<TenantSpec, ApiError> {
    Check::all(|check| tenant::spec_at(check, At::Top("spec"), Some(name.clone()), wire))
}

/// Adds a hint to a revision conflict if the caller expected no revision. In this case, the tenant has changed between this replica's read and the
/// commit in every attempt. The conflict may be recorded as the answer to this request id, so only a request with a new id can succeed.
fn with_conflict_hint(error: ApiError, expected: Option<Revision>) -> ApiError {
    if expected.is_none() && error.reason() == "REVISION_CONFLICT" {
        return error.with("hint", "ask again with a new request id").retry_after(RETRY_SOON);
    }
    error
}

//! The calls of `PlacementService` that read tenants: get, list, explain, simulate and events.

use std::collections::BTreeSet;
use std::sync::Arc;

use prost::Message;
use roadstead_api::v1;
use roadstead_core::decide::{WhatIf, explain_admission, headroom_to_keep};
use roadstead_core::model::migration::AbortCause;
use roadstead_core::model::{EventKind, Name, Owner, Phase, Tenant, TenantSpec, places};
use roadstead_core::rules::migration::shown_trouble;
use roadstead_core::rules::{name_refusing_rules, orphan_named, quota_reason};
use roadstead_core::schedule;
use roadstead_core::state::State;
use roadstead_wire::check::{At, Check};
use roadstead_wire::errors::{ApiError, rejection_error};
use roadstead_wire::values::{cluster_names, wire_revision};
use roadstead_wire::{capacity, explain, tenant};

use super::class_checks::check_values;
use super::context::Context;
use super::listing::{MAX_PAGE_BYTES, PageRequest};
use crate::auth::Access;
use crate::filter::Filter;

/// The most tenants of one simulation.
const MAX_SIMULATED: usize = 1000;

pub(super) async fn get(context: &Context, access: &Access, message: &v1::GetTenantRequest) -> Result<v1::GetTenantResponse, ApiError> {
    let name = checked_name(&message.name)?;
    let state = context.read(message.consistency).await?;
    let tenant = access.find_tenant(&state, &name).map_err(|not_found| with_doubt(not_found, access, &state, &name))?;
    let wire = tenant::wire_in(&state, &tenant);
    Ok(v1::GetTenantResponse { tenant: Some(wire), revision: Some(wire_revision(state.revision())) })
}

/// A restored backup lacks the tenants that were created after it. Tells the caller if the missing tenant may be one of them, and still run.
fn with_doubt(not_found: ApiError, access: &Access, state: &State, name: &Name) -> ApiError {
    let is_limited = access.only_owners().is_some() || access.only_cluster().is_some();
    let (doubt, why) = match orphan_named(state, name.as_str()) {
        // The owner of an orphan is unknown.
        Some(_) if is_limited => ("orphan", "after a restore, a tenant with this name may still run as an orphan".to_owned()),
        Some((namespace, cluster)) => {
            ("orphan", format!("it is newer than the restored backup, and may still run as the orphan {namespace} in {cluster}"))
        }
        None if state.fenced_count() > 0 => ("fenced", "after a restore, that is certain only when all clusters have reported".to_owned()),
        None => return not_found,
    };
    let message = format!("{}; {why}", not_found.message());
    not_found.with_message(message).with("mayRun", doubt)
}

pub(super) async fn list(context: &Context, access: Access, message: v1::ListTenantsRequest) -> Result<v1::ListTenantsResponse, ApiError> {
    let filter = Filter::parse(&message.filter).map_err(|error| ApiError::invalid("filter", error.to_string()))?;
    filter.owner.as_ref().map_or(Ok(()), |owner| access.check_owner(owner))?;
    filter.cluster.as_deref().map_or(Ok(()), |cluster| access.check_cluster(cluster))?;
    let query = v1::ListTenantsRequest { page_size: 0, page_token: String::new(), ..message.clone() };
    let request = PageRequest::begin(context, &access, message.page_size, &message.page_token, message.consistency, &query).await?;
    let (state, after, size) = (Arc::clone(&request.state), request.after.clone(), request.size);
    let page = context.heavy(move || Ok(page(&state, &access, &filter, after.as_deref(), size))).await?;
    let next_page_token = request.next_token(context, page.last.as_ref().map(Name::as_str));
    Ok(v1::ListTenantsResponse { tenants: page.tenants, next_page_token, revision: Some(wire_revision(request.state.revision())) })
}

pub(super) async fn explain(
    context: &Context,
    access: Access,
    message: v1::ExplainTenantRequest,
) -> Result<v1::ExplainTenantResponse, ApiError> {
    let name = checked_name(&message.name)?;
    let state = context.state(true).await?;
    let work = move || {
        let tenant = access.find_tenant(&state, &name)?;
        let names = cluster_names(&state);
        let mut ledger = state.ledger().clone();
        ledger.remove_places(&tenant.spec, &places(&tenant));
        let mut now = explain_admission(&ledger, &*state, &tenant.spec, headroom_to_keep(&state, &tenant));
        name_refusing_rules(&state, &tenant.spec, &mut now, &|owner| access.sees(owner, None));
        let mut now = explain::wire(&now, message.every_cluster, &names);
        if let (Phase::Pending { .. }, Some(_)) = (tenant.phase, &now.would_bind)
            && let Some(reason) = quota_reason(&state, &ledger, &tenant)
        {
            (now.summary, now.would_bind) = (reason.describe(&names), None);
        }
        Ok(v1::ExplainTenantResponse {
            tenant: Some(tenant::wire_in(&state, &tenant)),
            kept_reason: schedule::describe_reason(&tenant.reason, &names),
            now: Some(now),
            shortages: capacity::shortage_messages(&state).filter(|_| matches!(tenant.phase, Phase::Pending { .. })).collect(),
            revision: Some(wire_revision(state.revision())),
        })
    };
    context.heavy(work).await
}

pub(super) async fn simulate(context: &Context, message: v1::SimulatePlacementRequest) -> Result<v1::SimulatePlacementResponse, ApiError> {
    Check::all(|check| check.at_most(At::Top("tenants"), message.tenants.len(), MAX_SIMULATED, "items"))?;
    let specs = simulated_specs(&message.tenants)?;
    for spec in &specs {
        check_values(context, spec).await?;
    }
    let state = context.state(true).await?;
    let work = move || {
        let explanations = simulate_in_order(&state, specs, message.every_cluster)?;
        Ok(v1::SimulatePlacementResponse { explanations, revision: Some(wire_revision(state.revision())) })
    };
    context.heavy(work).await
}

pub(super) async fn events(
    context: &Context,
    access: &Access,
    message: &v1::ListTenantEventsRequest,
) -> Result<v1::ListTenantEventsResponse, ApiError> {
    let name = checked_name(&message.name)?;
    let state = context.state(true).await?;
    let tenant = access.find_tenant(&state, &name)?;
    let (mut events, truncated) = state.events_of(tenant.id);
    let may_name_others =
        |kind: &EventKind| matches!(kind, EventKind::MovePlanned { .. } | EventKind::RolledBack { cause: AbortCause::Companion(_), .. });
    events.retain(|event| access.only_owners().is_none() || !may_name_others(&event.kind));
    let names = cluster_names(&state);
    Ok(v1::ListTenantEventsResponse { events: explain::wire_events(&events, &names), truncated })
}

fn checked_name(text: &str) -> Result<Name, ApiError> {
    Check::all(|check| check.name(At::Top("name"), text))
}

struct Page {
    tenants: Vec<v1::Tenant>,
    /// The name of the last tenant, if more follow.
    last: Option<Name>,
}

/// One page in the order of names, read through the narrowest index that the filter or the caller's access allows.
fn page(state: &State, access: &Access, filter: &Filter, after: Option<&str>, size: usize) -> Page {
    let after = after.max(filter.after.as_deref());
    let only_owners = access.only_owners();
    let cluster_name = access.only_cluster().or(filter.cluster.as_deref());
    let cluster = cluster_name.and_then(|name| state.cluster(name)).map(|cluster| cluster.id);
    let owners: Option<Vec<Owner>> = match (&filter.owner, only_owners) {
        (Some(owner), _) => Some(vec![owner.clone()]),
        (None, Some(owners)) => Some(owners.to_vec()),
        (None, None) => None,
    };
    let matches = |tenant: &Tenant| {
        filter.matches(tenant, filter.cluster.as_deref().and_then(|name| state.cluster(name)).map(|cluster| cluster.id))
            && access.sees_tenant(state, tenant)
            && filter.asleep.is_none_or(|wanted| tenant::wire_sleep(state, tenant).is_some_and(|sleep| sleep.asleep) == wanted)
            && (filter.troubles.is_none()
                || filter.matches_trouble(
                    shown_trouble(state, tenant)
                        .or_else(|| roadstead_wire::tenant::backup_trouble(state, tenant))
                        .map(|trouble| trouble.kind),
                ))
    };
    let later = |tenant: &Tenant| after.is_none_or(|after| tenant.spec.name.as_str() > after);
    let indexed: Vec<Tenant> = match (&owners, cluster_name) {
        _ if let Some(hostname) = &filter.hostname => state.tenants_with_hostname(hostname).collect(),
        (Some(owners), _) => owners.iter().flat_map(|owner| state.tenants_of_owner(owner)).collect(),
        (None, Some(_)) => cluster.into_iter().flat_map(|cluster| state.tenants_of_cluster(cluster)).collect(),
        (None, None) if filter.spare == Some(true) => state.spares().collect(),
        (None, None) if !filter.matches_trouble(None) => {
            let troubled = state.troubled_tenants().filter(|(_, kind)| filter.matches_trouble(Some(*kind)));
            let ids: BTreeSet<_> =
                troubled.map(|(id, _)| id).chain(state.migrations().map(|(id, _)| id)).chain(state.backed_up()).collect();
            ids.into_iter().filter_map(|id| state.tenant_by_id(id)).collect()
        }
        (None, None) => {
            // Names are sorted, so all names with a prefix are adjacent. `tenants_after` leaves out the name that equals the prefix.
            let prefix = filter.prefix.as_deref().unwrap_or_default();
            let from = after.filter(|after| *after >= prefix).or((!prefix.is_empty()).then_some(prefix));
            let exact = if from == Some(prefix) && after.is_none_or(|after| after < prefix) { state.tenant(prefix) } else { None };
            let run = exact.into_iter().chain(state.tenants_after(from));
            let run = run.take_while(|tenant| tenant.spec.name.as_str().starts_with(prefix));
            return collect(state, run.filter(matches), size);
        }
    };
    let mut found: Vec<Tenant> = indexed.into_iter().filter(later).filter(matches).collect();
    found.sort_by(|a, b| a.spec.name.cmp(&b.spec.name));
    collect(state, found.into_iter(), size)
}

fn collect(state: &State, mut tenants: impl Iterator<Item = Tenant>, size: usize) -> Page {
    let mut page = Page { tenants: Vec::new(), last: None };
    let (mut bytes, mut last) = (0, None);
    while page.tenants.len() < size && bytes < MAX_PAGE_BYTES {
        let Some(tenant) = tenants.next() else { return page };
        let wire = tenant::wire_in(state, &tenant);
        bytes += wire.encoded_len();
        page.tenants.push(wire);
        last = Some(tenant.spec.name);
    }
    page.last = tenants.next().and(last);
    page
}

fn simulated_specs(tenants: &[v1::PlaceTenantRequest]) -> Result<Vec<TenantSpec>, ApiError> {
    let mut check = Check::default();
    let mut specs = Vec::with_capacity(tenants.len());
    let list = At::Top("tenants");
    for (index, tenant) in tenants.iter().enumerate() {
        let at = list.item(index);
        let name = check.name(at.field("name"), &tenant.name);
        let at_spec = at.field("spec");
        if let Some(wire) = check.required(at_spec, tenant.spec.as_ref()) {
            specs.extend(tenant::spec_at(&mut check, at_spec, name, wire));
        }
    }
    let complete = (specs.len() == tenants.len()).then_some(specs);
    check.finish(complete)
}

/// Places tenants in a copy of the ledger, one after the other. Each placed tenant counts for the next decision.
fn simulate_in_order(state: &State, specs: Vec<TenantSpec>, every_cluster: bool) -> Result<Vec<v1::Explanation>, ApiError> {
    let names = cluster_names(state);
    let mut what_if = WhatIf::new(state);
    let mut explanations = Vec::with_capacity(specs.len());
    for spec in specs {
        let (explanation, quota) = what_if.place(spec).map_err(|rejection| rejection_error(&rejection, &names))?;
        let mut wire = explain::wire(&explanation, every_cluster, &names);
        if let Some(rejection) = quota {
            wire.summary = rejection_error(&rejection, &names).message().to_owned();
            wire.would_bind = None;
        }
        explanations.push(wire);
    }
    Ok(explanations)
}

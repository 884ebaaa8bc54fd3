//! `TryChanges`: a dry run of several changes on one copy of the state. Each change gets the checks of its own RPC.

use std::collections::HashMap;
use std::collections::hash_map::Entry;

use roadstead_api::v1;
use roadstead_api::v1::proposed_change::Request as Proposed;
use roadstead_class::Schema;
use roadstead_core::model::{Ask, FeatureLevel, Name, Principal, TenantSpec};
use roadstead_core::state::State;
use roadstead_wire::check::{At, Check};
use roadstead_wire::errors::{ApiError, rejection_error};
use roadstead_wire::values::cluster_names;
use roadstead_wire::{class, fleet_requests, report, tenant};
use tonic::Status;

use super::class_checks::{check_class_in, check_values_with, schema_in};
use super::context::Context;
use super::dry_run::StateCopy;
use super::new_tenants::check_shared_uid;
use super::place_request::{lacks_version, with_current_version, with_update_version};
use crate::auth::Access;

/// The most changes in one call. They take less than a second together.
const MAX_CHANGES: usize = 10_000;

/// Tries the changes in order. A refused change does not stop the later changes. The caller must have access to the whole fleet.
///
/// # Errors
/// There are too many changes, or the state cannot be read.
pub(super) async fn try_all(
    context: &Context,
    access: &Access,
    message: v1::TryChangesRequest,
) -> Result<v1::TryChangesResponse, ApiError> {
    Check::all(|check| check.at_most(At::Top("changes"), message.changes.len(), MAX_CHANGES, "items"))?;
    let (state, principal) = (context.state(true).await?, access.caller().principal.clone());
    let work = move || {
        let mut run = DryRun { copy: StateCopy::new(&state), principal, schemas: HashMap::new(), is_settled: false };
        let results = message.changes.iter().map(|change| run.change(change).unwrap_or_else(refused)).collect();
        Ok(v1::TryChangesResponse { results })
    };
    context.heavy(work).await
}

/// The number of tenants in a cluster whose constraints the cluster does not meet.
pub(super) fn misplaced_tenants(state: &State, cluster: &Name) -> u64 {
    let tenants = state.cluster(cluster.as_str()).into_iter().flat_map(|cluster| state.tenants_of_cluster(cluster.id));
    tenants.filter(|tenant| tenant.misplaced).count() as u64
}

fn refused(error: ApiError) -> v1::ChangeResult {
    let status = Status::from(error);
    let (message, details) = (status.message().to_owned(), status.details().to_vec().into());
    v1::ChangeResult { code: status.code() as i32, message, details, ..v1::ChangeResult::default() }
}

struct DryRun {
    copy: StateCopy,
    principal: Principal,
    /// Schemas by class and version.
    schemas: HashMap<(Name, String), Schema>,
    /// Whether waiting tenants were placed before the first change of a tenant.
    is_settled: bool,
}

impl DryRun {
    fn change(&mut self, change: &v1::ProposedChange) -> Result<v1::ChangeResult, ApiError> {
        let level = self.copy.state.level();
        match change.request.as_ref().ok_or_else(|| ApiError::invalid("request", "is missing, or this server does not know its kind"))? {
            Proposed::PutPolicy(message) => self.submit(Check::all(|check| fleet_requests::put_policy(check, message, level))?),
            Proposed::PutPool(message) => self.submit(Check::all(|check| fleet_requests::put_pool(check, message, &self.copy.state))?.1),
            Proposed::PutClass(message) => {
                let class = Check::all(|check| class::class(check, message.class.as_ref()))?;
                check_class_in(&self.copy.state, &class, message.into())?;
                self.submit(Ask::PutClass { class: Box::new(class) })
            }
            Proposed::PutCluster(message) => {
                let (name, ask) = Check::all(|check| fleet_requests::put_cluster(check, message, level))?;
                let accepted = self.submit(ask)?;
                Ok(v1::ChangeResult { misplaced_tenants: misplaced_tenants(&self.copy.state, &name), ..accepted })
            }
            Proposed::ReportCapacity(message) => {
                self.submit(Ask::Report(Box::new(Check::all(|check| report::report(check, message, false))?)))
            }
            Proposed::PlaceTenant(message) => {
                let wanted = message.spec.as_ref().map(|spec| with_current_version(&self.copy.state, spec)).transpose()?;
                let spec = Check::all(|check| tenant::spec(check, &message.name, wanted.as_ref()))?;
                self.change_tenant(spec, |spec| Ask::PlaceTenant { spec, wait: message.wait.unwrap_or(true) })
            }
            Proposed::UpdateTenant(message) => self.update_tenant(message, level),
            Proposed::PutBackupStore(message) => self.submit(Check::all(|check| roadstead_wire::backup::put_store(check, message))?),
            Proposed::PutMaintenanceWindow(message) => self.submit(Check::all(|check| fleet_requests::put_window(check, message))?.1),
        }
    }

    fn update_tenant(&mut self, message: &v1::UpdateTenantRequest, level: FeatureLevel) -> Result<v1::ChangeResult, ApiError> {
        let paths = message.update_mask.as_ref().map(|mask| &mask.paths[..]).unwrap_or_default();
        if !paths.is_empty() && paths != ["*"] {
            return Err(ApiError::invalid("update_mask", "must be empty or `*` in TryChanges: send the whole spec"));
        }
        let stored = self.copy.state.tenant(&message.name);
        let incomplete = stored.as_ref().zip(message.spec.as_ref().filter(|spec| lacks_version(spec, paths)));
        let completed = incomplete.map(|(stored, spec)| with_update_version(&self.copy.state, &stored.spec, spec)).transpose()?;
        let (stored, wanted) = (stored.filter(|_| !paths.is_empty()), completed.as_ref().or(message.spec.as_ref()));
        let (expected, spec) = Check::all(|check| {
            let expected = check.expected_revision(message.expected_revision.as_ref());
            expected.zip(match stored.as_ref().zip(wanted) {
                Some((stored, wanted)) => tenant::merged(check, &stored.spec, wanted, paths),
                None => tenant::spec(check, &message.name, wanted),
            })
        })?;
        self.change_tenant(spec, |spec| {
            let ask = Ask::UpdateTenant { spec, expected };
            let ask = if message.i_know && level >= FeatureLevel::SAFE_STOPS { Ask::AcceptLoss(Box::new(ask)) } else { ask };
            if message.undo_rollout { super::rollout::with_override(level, ask) } else { ask }
        })
    }

    fn change_tenant(&mut self, spec: TenantSpec, ask: impl FnOnce(Box<TenantSpec>) -> Ask) -> Result<v1::ChangeResult, ApiError> {
        // Place waiting tenants first. The real leader would give them any new capacity before the first change of a tenant arrives.
        if !std::mem::replace(&mut self.is_settled, true) {
            self.copy.settle();
        }
        let schema = match self.schemas.entry((spec.class.clone(), spec.version.clone())) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(new) => new.insert(schema_in(&self.copy.state, &spec)?),
        };
        check_values_with(schema, &spec)?;
        check_shared_uid(&self.copy.state, &spec)?;
        let name = spec.name.clone();
        let accepted = self.submit(ask(Box::new(spec)))?;
        let state = &self.copy.state;
        let tenant = state.tenant(name.as_str()).map(|tenant| tenant::wire(&tenant, state.facts_of(tenant.id), &cluster_names(state)));
        Ok(v1::ChangeResult { tenant: tenant.and_then(|tenant| tenant.status), ..accepted })
    }

    fn submit(&mut self, ask: Ask) -> Result<v1::ChangeResult, ApiError> {
        let submitted = self.copy.submit(&self.principal, ask);
        submitted.map(|_| v1::ChangeResult::default()).map_err(|rejection| rejection_error(&rejection, &cluster_names(&self.copy.state)))
    }
}

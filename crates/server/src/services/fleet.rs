//! `FleetService`: clusters, pools, classes, the policy, and facts about clusters.

use std::collections::BTreeSet;
use std::sync::Arc;

use roadstead_api::v1;
use roadstead_api::v1::fleet_service_server::FleetService;
use roadstead_core::model::plan::PlanRequest;
use roadstead_core::model::{Ask, Cluster, Kind, Name, Phase, Retry, approval};
use roadstead_core::rules::rollout::returning_to;
use roadstead_core::rules::spare::stocks;
use roadstead_core::state::State;
use roadstead_wire::check::{At, Check};
use roadstead_wire::errors::ApiError;
use roadstead_wire::identity::Role;
use roadstead_wire::spares::wire_stocks;
use roadstead_wire::values::{wire_duration, wire_revision, wire_timestamp};
use roadstead_wire::{class, cluster, fleet_requests, maintenance, policy, pool, report};
use tonic::{Request, Response, Status};
use tracing::info;

use super::change::{ChangeCall, ChangeMessage};
use super::class_checks::check_put_class;
use super::cluster_facts;
use super::context::Context;
use super::dry_run::{commit_or_try, try_request};
use super::listing::PageRequest;
use super::place_request::current_version;
use super::try_changes::{self, misplaced_tenants};
use crate::auth::Access;
use crate::handle::LastContacts;

/// `FleetService` on one replica.
#[derive(Debug)]
pub struct Fleet {
    pub(super) context: Arc<Context>,
}

impl Fleet {
    /// Makes a change. If `dry_run` is true, only tries the change on a copy of the state. Returns the state after the change.
    async fn change(&self, access: &Access, retry: Retry, ask: Ask, dry_run: bool) -> Result<Arc<State>, ApiError> {
        if dry_run {
            return try_request(&self.context, access, ask, |_, after| Ok(Arc::new(after))).await;
        }
        self.context.submit(&access.caller().principal, Some(retry), ask).await?;
        self.context.state(true).await
    }

    /// Deletes an object, and returns the revision of the deletion. A dry run returns the revision of the state on which the deletion was tried.
    async fn delete(&self, access: &Access, retry: Retry, ask: Ask, dry_run: bool) -> Result<Option<v1::Revision>, ApiError> {
        Ok(Some(wire_revision(commit_or_try(&self.context, access, retry, ask, dry_run).await?)))
    }

    /// Adds details to the error for a cluster that cannot be deleted: how many of its tenants are deleted already, and how to remove these
    /// tenants from the cluster.
    async fn with_deleted_tenants(&self, error: ApiError, name: &Name) -> ApiError {
        if error.reason() != "IN_USE" {
            return error;
        }
        let Ok(state) = self.context.state(false).await else { return error };
        let Some(cluster) = state.cluster(name.as_str()) else { return error };
        let (mut all, mut retained, mut leaving) = (0, 0, 0);
        let mut moved = 0;
        for tenant in state.tenants_with_objects_in(cluster.id).filter(|tenant| !tenant.spec.is_spare()) {
            all += 1;
            match tenant.phase {
                _ if tenant.old_copy_in(cluster.id).is_some() => moved += 1,
                Phase::Moving(moving) if moving.stage.is_switched() && moving.source.cluster == cluster.id => moved += 1,
                Phase::Retained { .. } | Phase::Releasing { purge: false, .. } => retained += 1,
                Phase::Purging { .. } | Phase::Releasing { purge: true, .. } => leaving += 1,
                Phase::Pending { .. } | Phase::Bound { .. } | Phase::Moving(_) => {}
            }
        }
        let mut message = format!("cluster {:?} cannot be deleted: tenants bound to it: {all}", name.as_str());
        if retained > 0 {
            message += &format!(
                ", deleted with their volumes kept: {retained} (roadstead delete tenant NAME --purge, or wait until their retention has passed)"
            );
        }
        if leaving > 0 {
            message +=
                &format!(", being removed: {leaving} (wait for the agent; if the removals are held back: roadstead allow-removals {name})");
        }
        if moved > 0 {
            message += &format!(", with only an old copy: {moved} (roadstead migration finish NAME, or wait for the end of the soak time)");
        }
        if retained + leaving + moved == 0 { error } else { error.with_message(message) }
    }

    async fn cordon<M: ChangeMessage>(&self, call: &ChangeCall<M>, name: &str, cordoned: bool) -> Result<v1::Cluster, ApiError> {
        let (retry, name) = call.check(|check, _| check.name(At::Top("name"), name))?;
        let state = self.change(&call.access, retry, Ask::CordonCluster { name: name.clone(), cordoned }, false).await?;
        wire_cluster(&state, &name)
    }
}

fn wire_cluster(state: &State, name: &Name) -> Result<v1::Cluster, ApiError> {
    let found = state.cluster(name.as_str()).ok_or_else(|| ApiError::not_found(Kind::Cluster, name.as_str()))?;
    Ok(cluster::wire(state, found))
}

pub(super) fn wire_with_contact(state: &State, found: &Cluster, contacts: &LastContacts) -> v1::Cluster {
    let mut wire = cluster::wire(state, found);
    if let Some(status) = &mut wire.status {
        status.last_contact = contacts
            .by_cluster
            .get(&found.id)
            .map(|at| v1::Contact { time: Some(wire_timestamp(*at)), age: Some(wire_duration(contacts.now.since(*at))) });
    }
    wire
}

fn wire_class(state: &State, name: &str, version: &str) -> Result<v1::Class, ApiError> {
    let found = state.class(name, version).ok_or_else(|| ApiError::not_found(Kind::Class, &format!("{name}@{version}")))?;
    Ok(v1::Class { stocks: wire_stocks(&stocks(state), found), ..class::wire(found, class::tenants_in(state, found)) })
}

#[tonic::async_trait]
impl FleetService for Fleet {
    async fn put_cluster(&self, request: Request<v1::PutClusterRequest>) -> Result<Response<v1::PutClusterResponse>, Status> {
        let call = ChangeCall::receive(request)?;
        let level = self.context.state(true).await?.level();
        let (retry, (name, ask)) = call.check(|check, message| fleet_requests::put_cluster(check, message, level))?;
        let state = self.change(&call.access, retry, ask, call.message.dry_run).await?;
        let misplaced_tenants = misplaced_tenants(&state, &name);
        Ok(Response::new(v1::PutClusterResponse { cluster: Some(wire_cluster(&state, &name)?), misplaced_tenants }))
    }

    async fn get_cluster(&self, request: Request<v1::GetClusterRequest>) -> Result<Response<v1::GetClusterResponse>, Status> {
        let access = Access::of_request(&request)?;
        let message = request.into_inner();
        let name = Check::all(|check| check.name(At::Top("name"), &message.name))?;
        access.check_cluster(name.as_str())?;
        let state = self.context.read(message.consistency).await?;
        let found = state.cluster(name.as_str()).ok_or_else(|| ApiError::not_found(Kind::Cluster, name.as_str()))?;
        let cluster = Some(wire_with_contact(&state, found, &self.context.last_contacts(message.consistency).await?));
        Ok(Response::new(v1::GetClusterResponse { cluster, revision: Some(wire_revision(state.revision())) }))
    }

    async fn list_clusters(&self, request: Request<v1::ListClustersRequest>) -> Result<Response<v1::ListClustersResponse>, Status> {
        let access = Access::of_request(&request)?;
        let message = request.get_ref();
        let query = v1::ListClustersRequest { page_size: 0, page_token: String::new(), ..message.clone() };
        let request =
            PageRequest::begin(&self.context, &access, message.page_size, &message.page_token, message.consistency, &query).await?;
        let state = &request.state;
        let contacts = self.context.last_contacts(message.consistency).await?;
        let visible = state.clusters().filter(|cluster| access.check_cluster(cluster.spec.name.as_str()).is_ok());
        let mut later = visible.filter(|cluster| request.after.as_deref().is_none_or(|after| cluster.spec.name.as_str() > after));
        let page: Vec<_> = later.by_ref().take(request.size).collect();
        let last = later.next().and(page.last()).map(|last| last.spec.name.as_str());
        let next_page_token = request.next_token(&self.context, last);
        let clusters = page.into_iter().map(|cluster| wire_with_contact(state, cluster, &contacts)).collect();
        Ok(Response::new(v1::ListClustersResponse { clusters, next_page_token, revision: Some(wire_revision(state.revision())) }))
    }

    async fn delete_cluster(&self, request: Request<v1::DeleteClusterRequest>) -> Result<Response<v1::DeleteClusterResponse>, Status> {
        let call = ChangeCall::receive(request)?;
        let (retry, name) = call.check(|check, message| check.name(At::Top("name"), &message.name))?;
        let ask = Ask::DeleteCluster { name: name.clone(), forget: call.message.forget };
        match self.delete(&call.access, retry, ask, call.message.dry_run).await {
            Ok(revision) => Ok(Response::new(v1::DeleteClusterResponse { revision })),
            Err(error) => Err(self.with_deleted_tenants(error, &name).await.into()),
        }
    }

    async fn cordon_cluster(&self, request: Request<v1::CordonClusterRequest>) -> Result<Response<v1::CordonClusterResponse>, Status> {
        let call = ChangeCall::receive(request)?;
        let cluster = self.cordon(&call, &call.message.name, true).await?;
        Ok(Response::new(v1::CordonClusterResponse { cluster: Some(cluster) }))
    }

    async fn uncordon_cluster(
        &self,
        request: Request<v1::UncordonClusterRequest>,
    ) -> Result<Response<v1::UncordonClusterResponse>, Status> {
        let call = ChangeCall::receive(request)?;
        let cluster = self.cordon(&call, &call.message.name, false).await?;
        Ok(Response::new(v1::UncordonClusterResponse { cluster: Some(cluster) }))
    }

    async fn allow_removals(&self, request: Request<v1::AllowRemovalsRequest>) -> Result<Response<v1::AllowRemovalsResponse>, Status> {
        let call = ChangeCall::receive(request)?;
        let (retry, (cluster, count)) = call.check(|check, message| {
            let cluster = check.name(At::Top("cluster"), &message.cluster);
            cluster.zip(check.within(At::Top("count"), message.count, 1, approval::MAX_TENANTS as u32))
        })?;
        let ask = Ask::AllowRemovals { cluster: cluster.clone(), count };
        let (state, approved_at) = if call.message.dry_run {
            let after = try_request(&self.context, &call.access, ask, |_, after| Ok(Arc::new(after))).await?;
            let revision = after.revision();
            (after, revision)
        } else {
            let principal = &call.access.caller().principal;
            let revision = self.context.commit(&call.access, retry, ask).await?;
            info!(%principal, %cluster, count, %revision, "an operator allowed removals that were held back");
            (self.context.state(true).await?, revision)
        };
        let id = state.cluster(cluster.as_str()).ok_or_else(|| ApiError::not_found(Kind::Cluster, cluster.as_str()))?.id;
        let approved: Vec<_> = state.approved_removals(id).filter(|(_, approval)| approval.given == approved_at).collect();
        Ok(Response::new(v1::AllowRemovalsResponse {
            tenants: approved.iter().map(|(tenant, _)| tenant.spec.name.to_string()).collect(),
            until: approved.first().map(|(_, approval)| wire_timestamp(approval.until)),
            waiting: u32::try_from(state.held_back(id).len()).unwrap_or(u32::MAX),
            revision: Some(wire_revision(approved_at)),
        }))
    }

    async fn report_capacity(&self, request: Request<v1::ReportCapacityRequest>) -> Result<Response<v1::ReportCapacityResponse>, Status> {
        let access = Access::of_request(&request)?;
        let message = request.get_ref();
        access.check_cluster(&message.cluster)?;
        let by_agent = access.caller().role == Role::Agent;
        let report = Check::all(|check| report::report(check, message, by_agent))?;
        let name = report.cluster.clone();
        let accepted = cluster_facts::submit(&self.context, &access, &name, Ask::Report(Box::new(report))).await?;
        let cluster_facts::Accepted { revision, report_within, complete_wanted } = accepted;
        Ok(Response::new(v1::ReportCapacityResponse { revision: Some(revision), report_within: Some(report_within), complete_wanted }))
    }

    async fn put_pool(&self, request: Request<v1::PutPoolRequest>) -> Result<Response<v1::PutPoolResponse>, Status> {
        let call = ChangeCall::receive(request)?;
        let known = self.context.state(false).await?;
        let (retry, (name, ask)) = call.check(|check, message| fleet_requests::put_pool(check, message, &known))?;
        let state = self.change(&call.access, retry, ask, call.message.dry_run).await?;
        let pool = state.pool(name.as_str()).ok_or_else(|| ApiError::not_found(Kind::Pool, name.as_str()))?;
        Ok(Response::new(v1::PutPoolResponse { pool: Some(pool::wire_in(&state, pool)) }))
    }

    async fn list_pools(&self, request: Request<v1::ListPoolsRequest>) -> Result<Response<v1::ListPoolsResponse>, Status> {
        let state = self.context.read(request.into_inner().consistency).await?;
        let pools = state.pools().map(|pool| pool::wire_with_status(&state, pool)).collect();
        Ok(Response::new(v1::ListPoolsResponse { pools, revision: Some(wire_revision(state.revision())) }))
    }

    async fn delete_pool(&self, request: Request<v1::DeletePoolRequest>) -> Result<Response<v1::DeletePoolResponse>, Status> {
        let call = ChangeCall::receive(request)?;
        let (retry, name) = call.check(|check, message| check.name(At::Top("name"), &message.name))?;
        let revision = self.delete(&call.access, retry, Ask::DeletePool { name }, call.message.dry_run).await?;
        Ok(Response::new(v1::DeletePoolResponse { revision }))
    }

    async fn put_class(&self, request: Request<v1::PutClassRequest>) -> Result<Response<v1::PutClassResponse>, Status> {
        let call = ChangeCall::receive(request)?;
        let (retry, class) = call.check(|check, message| class::class(check, message.class.as_ref()))?;
        check_put_class(&self.context, &call.access, &call.message, &class).await?;
        let (name, version) = (class.name.clone(), class.version.clone());
        let state = self.change(&call.access, retry, Ask::PutClass { class: Box::new(class) }, call.message.dry_run).await?;
        Ok(Response::new(v1::PutClassResponse { class: Some(wire_class(&state, name.as_str(), &version)?) }))
    }

    async fn get_class(&self, request: Request<v1::GetClassRequest>) -> Result<Response<v1::GetClassResponse>, Status> {
        let message = request.into_inner();
        let (name, version) = Check::all(|check| {
            let name = check.name(At::Top("name"), &message.name);
            name.zip(class::version(check, At::Top("version"), &message.version))
        })?;
        let state = self.context.read(message.consistency).await?;
        let class = Some(wire_class(&state, name.as_str(), &version)?);
        Ok(Response::new(v1::GetClassResponse { class, revision: Some(wire_revision(state.revision())) }))
    }

    async fn list_classes(&self, request: Request<v1::ListClassesRequest>) -> Result<Response<v1::ListClassesResponse>, Status> {
        let is_client = Access::of_request(&request)?.is_client();
        let state = self.context.read(request.into_inner().consistency).await?;
        let stocks = stocks(&state);
        let wire = |found: &Arc<roadstead_core::model::ClassVersion>| {
            if is_client {
                let (name, version, values_schema_json) = (found.name.to_string(), found.version.clone(), found.values_schema.clone());
                // A client may delete tenants, so it must know how long their volumes stay.
                let retain = Some(wire_duration(found.retain));
                return v1::Class { name, version, values_schema_json, retain, ..Default::default() };
            }
            let tenants = class::tenants_in(&state, found);
            v1::Class { stocks: wire_stocks(&stocks, found), ..class::wire_without_template(found, tenants) }
        };
        let classes = state.classes().map(wire).collect();
        let names = BTreeSet::from_iter(state.classes().map(|found| found.name.as_str()));
        let current_versions = names.into_iter().filter_map(|name| Some((name.to_owned(), current_version(&state, name)?))).collect();
        Ok(Response::new(v1::ListClassesResponse { classes, current_versions, revision: Some(wire_revision(state.revision())) }))
    }

    async fn delete_class(&self, request: Request<v1::DeleteClassRequest>) -> Result<Response<v1::DeleteClassResponse>, Status> {
        let call = ChangeCall::receive(request)?;
        let (retry, (name, version)) = call.check(|check, message| {
            let name = check.name(At::Top("name"), &message.name);
            name.zip(class::version(check, At::Top("version"), &message.version))
        })?;
        let tenants = returning_to(&*self.context.state(true).await?, &name, &version);
        let warning = format!("`roadstead rollout undo {name}` needs this version for {tenants} tenants; apply it again before an undo");
        let revision = self.delete(&call.access, retry, Ask::DeleteClass { name, version }, call.message.dry_run).await?;
        Ok(Response::new(v1::DeleteClassResponse { revision, warnings: Vec::from_iter((tenants > 0).then_some(warning)) }))
    }

    async fn put_policy(&self, request: Request<v1::PutPolicyRequest>) -> Result<Response<v1::PutPolicyResponse>, Status> {
        let call = ChangeCall::receive(request)?;
        let level = self.context.state(false).await?.level();
        let (retry, ask) = call.check(|check, message| fleet_requests::put_policy(check, message, level))?;
        let state = self.change(&call.access, retry, ask, call.message.dry_run).await?;
        Ok(Response::new(v1::PutPolicyResponse { policy: Some(policy::wire_in(&state)) }))
    }

    async fn get_policy(&self, request: Request<v1::GetPolicyRequest>) -> Result<Response<v1::GetPolicyResponse>, Status> {
        let state = self.context.read(request.into_inner().consistency).await?;
        let revision = Some(wire_revision(state.revision()));
        Ok(Response::new(v1::GetPolicyResponse { policy: Some(policy::wire_in(&state)), revision }))
    }

    async fn put_maintenance_window(
        &self,
        request: Request<v1::PutMaintenanceWindowRequest>,
    ) -> Result<Response<v1::PutMaintenanceWindowResponse>, Status> {
        let call = ChangeCall::receive(request)?;
        let (retry, (name, ask)) = call.check(fleet_requests::put_window)?;
        let state = self.change(&call.access, retry, ask, call.message.dry_run).await?;
        let now = self.context.now(&state, v1::Consistency::Linearizable.into()).await?;
        let window = state.maintenance_window(name.as_str()).ok_or_else(|| ApiError::not_found(Kind::Window, name.as_str()))?;
        Ok(Response::new(v1::PutMaintenanceWindowResponse { window: Some(maintenance::wire(window, state.wall_clock(now))) }))
    }

    async fn list_maintenance_windows(
        &self,
        request: Request<v1::ListMaintenanceWindowsRequest>,
    ) -> Result<Response<v1::ListMaintenanceWindowsResponse>, Status> {
        let consistency = request.into_inner().consistency;
        let state = self.context.read(consistency).await?;
        let now = self.context.now(&state, consistency).await?;
        let windows = state.maintenance_windows().map(|window| maintenance::wire(window, state.wall_clock(now))).collect();
        Ok(Response::new(v1::ListMaintenanceWindowsResponse { windows, revision: Some(wire_revision(state.revision())) }))
    }

    async fn delete_maintenance_window(
        &self,
        request: Request<v1::DeleteMaintenanceWindowRequest>,
    ) -> Result<Response<v1::DeleteMaintenanceWindowResponse>, Status> {
        let call = ChangeCall::receive(request)?;
        let (retry, name) = call.check(|check, message| check.name(At::Top("name"), &message.name))?;
        let revision = self.delete(&call.access, retry, Ask::Plan(PlanRequest::DeleteWindow { name }), call.message.dry_run).await?;
        Ok(Response::new(v1::DeleteMaintenanceWindowResponse { revision }))
    }

    async fn try_changes(&self, request: Request<v1::TryChangesRequest>) -> Result<Response<v1::TryChangesResponse>, Status> {
        let access = Access::of_request(&request)?;
        Ok(Response::new(try_changes::try_all(&self.context, &access, request.into_inner()).await?))
    }
}

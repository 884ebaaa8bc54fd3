//! `PlacementService`: implements the generated trait. Other modules answer the calls.

use std::sync::Arc;

use futures::StreamExt;
use futures::stream::BoxStream;
use prost::Message;
use roadstead_api::v1;
use roadstead_api::v1::placement_service_server::PlacementService;
use roadstead_wire::errors::ApiError;
use tonic::{Request, Response, Status, Streaming};

use super::change::ChangeCall;
use super::context::Context;
use super::owners::name_holder;
use super::waiting::Waits;
use super::{diff, place_stream, sleep, tenant_changes, tenant_reads, watch_route};
use crate::auth::Access;

/// `PlacementService` on one replica.
#[derive(Debug)]
pub struct Placement {
    pub(super) context: Arc<Context>,
    pub(super) waits: Arc<Waits>,
}

#[tonic::async_trait]
impl PlacementService for Placement {
    async fn place_tenant(&self, request: Request<v1::PlaceTenantRequest>) -> Result<Response<v1::PlaceTenantResponse>, Status> {
        let call = ChangeCall::receive(request)?;
        let answer = tenant_changes::place(&self.context, &call).await;
        Ok(Response::new(name_holder(&self.context, &call.access, answer).await?))
    }

    type PlaceTenantsStream = BoxStream<'static, Result<v1::PlaceTenantsResponse, Status>>;

    async fn place_tenants(
        &self,
        request: Request<Streaming<v1::PlaceTenantsRequest>>,
    ) -> Result<Response<Self::PlaceTenantsStream>, Status> {
        let access = Access::of_request(&request)?;
        Ok(Response::new(place_stream::run(Arc::clone(&self.context), access, request.into_inner()).boxed()))
    }

    async fn get_tenant(&self, request: Request<v1::GetTenantRequest>) -> Result<Response<v1::GetTenantResponse>, Status> {
        let access = Access::of_request(&request)?;
        Ok(Response::new(tenant_reads::get(&self.context, &access, request.get_ref()).await?))
    }

    async fn list_tenants(&self, request: Request<v1::ListTenantsRequest>) -> Result<Response<v1::ListTenantsResponse>, Status> {
        let access = Access::of_request(&request)?;
        Ok(Response::new(tenant_reads::list(&self.context, access, request.into_inner()).await?))
    }

    async fn update_tenant(&self, request: Request<v1::UpdateTenantRequest>) -> Result<Response<v1::UpdateTenantResponse>, Status> {
        let mut call = ChangeCall::receive(request)?;
        loop {
            let answer = tenant_changes::update(&self.context, &call).await;
            if call.message.expected_revision.is_some() || !call.tries_again(&answer) {
                return Ok(Response::new(name_holder(&self.context, &call.access, answer).await?));
            }
        }
    }

    async fn release_tenant(&self, request: Request<v1::ReleaseTenantRequest>) -> Result<Response<v1::ReleaseTenantResponse>, Status> {
        let mut call = ChangeCall::receive(request)?;
        loop {
            let answer = tenant_changes::release(&self.context, &call).await;
            if call.message.expected_revision.is_some() || !call.tries_again(&answer) {
                return Ok(Response::new(answer?));
            }
        }
    }

    async fn undelete_tenant(&self, request: Request<v1::UndeleteTenantRequest>) -> Result<Response<v1::UndeleteTenantResponse>, Status> {
        Ok(Response::new(tenant_changes::undelete(&self.context, &ChangeCall::receive(request)?).await?))
    }

    async fn adopt_tenant(&self, request: Request<v1::AdoptTenantRequest>) -> Result<Response<v1::AdoptTenantResponse>, Status> {
        let call = ChangeCall::receive(request)?;
        let answer = tenant_changes::adopt(&self.context, &call).await;
        Ok(Response::new(name_holder(&self.context, &call.access, answer).await?))
    }

    async fn control_adoption(
        &self,
        request: Request<v1::ControlAdoptionRequest>,
    ) -> Result<Response<v1::ControlAdoptionResponse>, Status> {
        Ok(Response::new(tenant_changes::control_adoption(&self.context, &ChangeCall::receive(request)?).await?))
    }

    async fn control_sleep(&self, request: Request<v1::ControlSleepRequest>) -> Result<Response<v1::ControlSleepResponse>, Status> {
        Ok(Response::new(sleep::control(&self.context, &ChangeCall::receive(request)?).await?))
    }

    async fn diff_tenant(&self, request: Request<v1::DiffTenantRequest>) -> Result<Response<v1::DiffTenantResponse>, Status> {
        let access = Access::of_request(&request)?;
        Ok(Response::new(diff::diff(&self.context, &access, request.into_inner()).await?))
    }

    async fn explain_tenant(&self, request: Request<v1::ExplainTenantRequest>) -> Result<Response<v1::ExplainTenantResponse>, Status> {
        let access = Access::of_request(&request)?;
        Ok(Response::new(tenant_reads::explain(&self.context, access, request.into_inner()).await?))
    }

    async fn simulate_placement(
        &self,
        request: Request<v1::SimulatePlacementRequest>,
    ) -> Result<Response<v1::SimulatePlacementResponse>, Status> {
        Ok(Response::new(tenant_reads::simulate(&self.context, request.into_inner()).await?))
    }

    async fn list_tenant_events(
        &self,
        request: Request<v1::ListTenantEventsRequest>,
    ) -> Result<Response<v1::ListTenantEventsResponse>, Status> {
        let access = Access::of_request(&request)?;
        Ok(Response::new(tenant_reads::events(&self.context, &access, request.get_ref()).await?))
    }

    async fn wait_tenants(&self, request: Request<v1::WaitTenantsRequest>) -> Result<Response<v1::WaitTenantsResponse>, Status> {
        Ok(Response::new(self.waits.wait(&Access::of_request(&request)?, request.get_ref()).await?))
    }

    type WatchStream = BoxStream<'static, Result<v1::WatchResponse, Status>>;

    /// The trait requires this method, but clients do not reach it: [`watch_route::WatchRoute`] serves the same path.
    async fn watch(&self, request: Request<v1::WatchRequest>) -> Result<Response<Self::WatchStream>, Status> {
        let decoded = watch_route::watch(&self.context, request).await?.map(|message| {
            let message = message?;
            v1::WatchResponse::decode(message).map_err(|error| ApiError::internal(error.to_string()).into())
        });
        Ok(Response::new(decoded.boxed()))
    }

    type WatchRoutesStream = BoxStream<'static, Result<v1::WatchRoutesResponse, Status>>;

    async fn watch_routes(&self, request: Request<v1::WatchRoutesRequest>) -> Result<Response<Self::WatchRoutesStream>, Status> {
        let decoded = watch_route::watch_routes(&self.context, &Access::of_request(&request)?, request.get_ref()).await?.map(|message| {
            let message = message?;
            v1::WatchRoutesResponse::decode(message).map_err(|error| ApiError::internal(error.to_string()).into())
        });
        Ok(Response::new(decoded.boxed()))
    }
}

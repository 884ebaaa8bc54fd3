//! `SpillService`: orders of rented clusters, the forecast, the fill of clusters, and the bill.

use std::sync::Arc;

use roadstead_api::v1;
use roadstead_api::v1::spill_service_server::SpillService;
use roadstead_core::model::capacity::{CapacityAsk, FillHistory, HISTORY_HOURS, Hour, MAX_ORDER_MESSAGE_BYTES, PoolReport, WEEK_HOURS};
use roadstead_core::model::{Ask, Cluster, FeatureLevel, Kind, Timestamp, one_line};
use roadstead_core::state::State;
use roadstead_wire::capacity;
use roadstead_wire::check::{At, Check};
use roadstead_wire::errors::ApiError;
use roadstead_wire::values::{wire_revision, wire_timestamp};
use tonic::{Code, Request, Response, Status};

use super::context::Context;
use crate::auth::Access;
use crate::group_id;

/// The hours of a forecast that an answer shows, unless the request says otherwise.
const DEFAULT_FORECAST_HOURS: u64 = 24;

/// `SpillService` on one replica.
#[derive(Debug)]
pub struct Spill {
    pub(super) context: Arc<Context>,
}

impl Spill {
    /// The state, and the present replicated time. The state's own time is that of the last change, which may be hours ago.
    async fn read(&self, consistency: i32) -> Result<(Arc<State>, Timestamp), ApiError> {
        let state = self.context.read(consistency).await?;
        let now = self.context.now(&state, consistency).await?;
        Ok((state, now))
    }
}

/// The field `hours` of a request, or its default.
fn hours(check: &mut Check, hours: u32, default: u64, most: u64) -> Option<u64> {
    check.within(At::Top("hours"), hours.into(), 0, most).map(|hours| if hours == 0 { default } else { hours })
}

/// The last hours of a cluster's fill.
fn fill_of(state: &State, cluster: &Cluster, hours: u64, now: Timestamp) -> v1::FillHistory {
    let history = state.fill_history(cluster.id).cloned().unwrap_or_else(|| FillHistory::begin(state, cluster.id, Hour::of(now)));
    let FillHistory { first, peaks, .. } = history.until(Hour::of(now));
    let skipped = (peaks.len() as u64).saturating_sub(hours);
    v1::FillHistory {
        cluster: cluster.spec.name.to_string(),
        start_time: Some(wire_timestamp(Hour(first.0 + skipped).start())),
        peak_percent: peaks.into_iter().skip(skipped as usize).map(u32::from).collect(),
        full_time: roadstead_forecast::full_at(&history, now).map(wire_timestamp),
    }
}

#[tonic::async_trait]
impl SpillService for Spill {
    async fn list_orders(&self, request: Request<v1::ListOrdersRequest>) -> Result<Response<v1::ListOrdersResponse>, Status> {
        let state = self.context.read(request.get_ref().consistency).await?;
        let with_orders = state.clouds().filter(|(pool, _)| state.orders_of(pool).next().is_some());
        let templates = with_orders.map(|(pool, cloud)| (pool.to_string(), cloud.template.clone())).collect();
        let orders = state.orders().map(|order| capacity::wire_order(&state, order)).collect();
        let (fleet, revision) = (group_id::format(self.context.handle.group()), Some(wire_revision(state.revision())));
        Ok(Response::new(v1::ListOrdersResponse { orders, templates, fleet, revision, complete_wanted: state.awaits_rented_clusters() }))
    }

    async fn report_order(&self, request: Request<v1::ReportOrderRequest>) -> Result<Response<v1::ReportOrderResponse>, Status> {
        let (access, message) = (Access::of_request(&request)?, request.get_ref());
        let ((order, pool), report) = Check::all(|check| {
            let names = check.name(At::Top("name"), &message.name).zip(check.name(At::Top("pool"), &message.pool));
            names.zip(capacity::report(check, message.report.as_ref()))
        })?;
        // A leader of an earlier version could not even decode the request.
        if self.context.state(true).await?.level() < FeatureLevel::SPILLOVER {
            let problem = "not every replica can rent clusters yet; upgrade all replicas first";
            return Err(ApiError::new(Code::FailedPrecondition, "REFUSED", problem).into());
        }
        self.context.submit(&access.caller().principal, None, Ask::Capacity(CapacityAsk::Report { order, pool, report })).await?;
        let state = self.context.state(true).await?;
        Ok(Response::new(v1::ReportOrderResponse { order: state.order(&message.name).map(|order| capacity::wire_order(&state, order)) }))
    }

    async fn confirm_orders(&self, request: Request<v1::ConfirmOrdersRequest>) -> Result<Response<v1::ConfirmOrdersResponse>, Status> {
        let (access, at) = (Access::of_request(&request)?, At::Top("listed_at"));
        let listed_at = Check::all(|check| match &request.get_ref().listed_at {
            Some(revision) => check.revision(at, revision),
            None => check.refuse(at, "must be the revision that ListOrders returned"),
        })?;
        // The service waits only at a feature level at which every replica knows this request.
        if self.context.state(true).await?.awaits_rented_clusters() {
            let ask = Ask::Capacity(CapacityAsk::ConfirmOrders { incarnation: listed_at.incarnation });
            self.context.submit(&access.caller().principal, None, ask).await?;
        }
        Ok(Response::new(v1::ConfirmOrdersResponse {}))
    }

    async fn report_pool(&self, request: Request<v1::ReportPoolRequest>) -> Result<Response<v1::ReportPoolResponse>, Status> {
        let (access, message) = (Access::of_request(&request)?, request.get_ref());
        let pool = Check::all(|check| check.name(At::Top("pool"), &message.pool))?;
        if self.context.state(true).await?.level() < FeatureLevel::CHECKED_POOLS {
            return Err(ApiError::new(
                Code::FailedPrecondition,
                "REFUSED",
                "not every replica records dry runs yet; upgrade all replicas first",
            )
            .into());
        }
        let report = PoolReport::V1 { pool, problem: one_line(&message.problem, MAX_ORDER_MESSAGE_BYTES) };
        self.context.submit(&access.caller().principal, None, Ask::Capacity(CapacityAsk::ReportPool(report))).await?;
        Ok(Response::new(v1::ReportPoolResponse {}))
    }

    async fn get_forecast(&self, request: Request<v1::GetForecastRequest>) -> Result<Response<v1::GetForecastResponse>, Status> {
        let message = request.get_ref();
        let hours = Check::all(|check| hours(check, message.hours, DEFAULT_FORECAST_HOURS, WEEK_HOURS as u64))?;
        let (state, now) = self.read(message.consistency).await?;
        let (first, segments) = (Hour::of(now), state.forecast().into_iter().flat_map(|forecast| &forecast.segments));
        let history_hours = state.demand_history().next().map_or(0, |(oldest, ..)| first.0.saturating_sub(oldest.0).min(HISTORY_HOURS));
        let answer = v1::GetForecastResponse {
            make_time: state.forecast().map(|forecast| wire_timestamp(forecast.made_at)),
            start_time: Some(wire_timestamp(first.start())),
            segments: segments.map(|segment| capacity::wire_segment(segment, first, hours)).collect(),
            history_hours: history_hours as u32,
            revision: Some(wire_revision(state.revision())),
        };
        Ok(Response::new(answer))
    }

    async fn get_fill_history(&self, request: Request<v1::GetFillHistoryRequest>) -> Result<Response<v1::GetFillHistoryResponse>, Status> {
        let message = request.get_ref();
        let (name, hours) = Check::all(|check| {
            check.optional_name(At::Top("cluster"), &message.cluster).zip(hours(check, message.hours, WEEK_HOURS as u64, HISTORY_HOURS))
        })?;
        let (state, now) = self.read(message.consistency).await?;
        let clusters = match name {
            Some(name) => {
                let cluster = state.cluster(name.as_str()).ok_or_else(|| ApiError::not_found(Kind::Cluster, name.as_str()))?;
                vec![fill_of(&state, cluster, hours, now)]
            }
            None => state.clusters().map(|cluster| fill_of(&state, cluster, 1, now)).collect(),
        };
        Ok(Response::new(v1::GetFillHistoryResponse { clusters, revision: Some(wire_revision(state.revision())) }))
    }

    async fn get_spend(&self, request: Request<v1::GetSpendRequest>) -> Result<Response<v1::GetSpendResponse>, Status> {
        let (state, now) = self.read(request.get_ref().consistency).await?;
        let names = state.pools().map(|pool| &pool.spec.name);
        let pools = names.filter_map(|pool| Some(capacity::wire_spend(&state, pool, state.cloud(pool)?, now))).collect();
        Ok(Response::new(v1::GetSpendResponse { pools, revision: Some(wire_revision(state.revision())) }))
    }
}

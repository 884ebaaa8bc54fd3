//! The public API of one replica: its services, health and reflection, behind one gate.
//!
//! A service checks a request, converts it, submits it to the replica through the [`Handle`], and converts the answer. Services make no decisions.
//! Modules in reading order:
//! - for all services: [`gate`] (authorisation, concurrency limits, deadlines), `login`, `turns` (of callers), [`context`] (shared data), `change`
//!   (the first steps of calls that change something), [`dry_run`], [`listing`] (pages), `schema_cache`, `sleep`, `class_checks` and `sizes` (of messages),
//! - `PlacementService`: [`placement`], `owners`, `tenant_changes`, `place_request` and [`place_stream`], `tenant_reads`, `diff`, `waiting`,
//!   `watch_route`,
//! - `SecretService`: [`secret`],
//! - `BackupService`: `restore_choice`, [`backup`], `new_tenants` (clones, and tenants that return from a store),
//! - `FleetService`: [`fleet`], `cluster_facts`, `try_changes`,
//! - `AgentService`: `reported_versions`, [`agent`], `intents`,
//! - for drains, roll-outs and plans: `operation_verdicts`,
//! - `MigrationService`: [`migration`], `move_warnings`, `move_checks` (obstacles before a move),
//! - `RolloutService`: [`rollout`],
//! - `SpillService`: [`spill`],
//! - `PlanService`: [`plan`], `upkeep` (the leader's clocks and revocations), `automatic_plans` (the plans that the leader makes by itself),
//! - `instance` (addresses, outputs and logs, from agents), `usage`, `token`,
//! - [`join`], `health` and [`admin`].

mod sizes;
mod login;
mod turns;
pub mod gate;
pub mod context;
mod change;
pub mod dry_run;
pub mod listing;
mod schema_cache;
mod sleep;
mod class_checks;

pub mod placement;
mod owners;
mod tenant_changes;
mod place_request;
pub mod place_stream;
mod tenant_reads;
mod diff;
mod waiting;
mod watch_route;

pub mod secret;
mod setup;
mod restore_choice;
pub mod backup;
mod new_tenants;
mod superseded;
mod failover_notes;

pub mod fleet;
mod cluster_facts;
mod try_changes;

mod reported_versions;
pub mod agent;
mod intents;

mod operation_verdicts;
mod move_warnings;
mod move_checks;
pub mod migration;

pub mod rollout;
pub mod plan;
mod upkeep;
mod automatic_plans;

mod instance;
mod usage;
mod token;

pub mod spill;
pub mod join;
mod health;
pub mod admin;

pub use move_checks::class_obstacle;
pub use sizes::{MAX_ANSWER_BYTES, MAX_MESSAGE_BYTES};

use std::sync::Arc;

use axum::middleware;
use roadstead_api::v1;
use roadstead_api::v1::admin_service_server::AdminServiceServer;
use roadstead_api::v1::agent_service_server::AgentServiceServer;
use roadstead_api::v1::backup_service_server::BackupServiceServer;
use roadstead_api::v1::fleet_service_server::FleetServiceServer;
use roadstead_api::v1::instance_service_server::InstanceServiceServer;
use roadstead_api::v1::join_service_server::JoinServiceServer;
use roadstead_api::v1::migration_service_server::MigrationServiceServer;
use roadstead_api::v1::placement_service_server::PlacementServiceServer;
use roadstead_api::v1::plan_service_server::PlanServiceServer;
use roadstead_api::v1::rollout_service_server::RolloutServiceServer;
use roadstead_api::v1::secret_service_server::SecretServiceServer;
use roadstead_api::v1::spill_service_server::SpillServiceServer;
use roadstead_api::v1::token_service_server::TokenServiceServer;
use roadstead_api::v1::usage_service_server::UsageServiceServer;
use tokio::task::JoinHandle;
use tonic::service::Routes;
use tonic_health::ServingStatus;
use tonic_health::server::HealthReporter;

use crate::audit::AuditLog;
use crate::expiry::Certificates;
use crate::handle::Handle;
use crate::watch;
use crate::watch::history::History;
use admin::Admin;
use agent::Agents;
use backup::Backups;
use context::Context;
use fleet::Fleet;
use gate::Gate;
use instance::Instances;
use join::Joins;
use migration::Migrations;
use placement::Placement;
use plan::Plans;
use rollout::Rollouts;
use secret::Secrets;
use sizes::MAX_JOIN_BYTES;
use spill::Spill;
use token::Tokens;
use usage::Usage;
use waiting::Waits;
use watch_route::WatchRoute;

/// The public API of a replica.
#[derive(Debug)]
pub struct Services {
    /// Routes for the client address.
    pub routes: Routes,
    /// The changes that watches read.
    pub history: Arc<History>,
    /// Background tasks; they end when the replica stops.
    pub tasks: Vec<JoinHandle<()>>,
}

/// Builds the public API of a replica.
///
/// # Panics
/// If the embedded protobuf descriptors cannot be decoded.
#[must_use]
pub fn router(handle: &Handle, certificates: &Certificates, audit: AuditLog) -> Services {
    let (history, hub) = watch::start(handle.clone());
    let context = Arc::new(Context::new(handle.clone(), Arc::clone(&history)));
    let (reporter, health) = tonic_health::server::health_reporter();
    let reflection = tonic_reflection::server::Builder::configure()
        .register_encoded_file_descriptor_set(v1::DESCRIPTORS)
        .register_encoded_file_descriptor_set(tonic_health::pb::FILE_DESCRIPTOR_SET)
        .build_v1()
        .expect("the descriptors come from the same build");
    let gate = Arc::new(Gate::new(audit, Arc::clone(&context)));
    let watch_route = WatchRoute { context: Arc::clone(&context) };
    let (issuer, waits) = (certificates.issuer.clone(), Waits::new(Arc::clone(&context)));
    let mut routes = Routes::new(health)
        .add_service(reflection)
        .add_service(
            PlacementServiceServer::new(Placement { context: Arc::clone(&context), waits: Arc::clone(&waits) })
                .max_decoding_message_size(MAX_MESSAGE_BYTES)
                .max_encoding_message_size(MAX_ANSWER_BYTES),
        )
        .add_service(BackupServiceServer::new(Backups { context: Arc::clone(&context) }))
        .add_service(SecretServiceServer::new(Secrets { context: Arc::clone(&context) }).max_decoding_message_size(MAX_MESSAGE_BYTES))
        .add_service(
            FleetServiceServer::new(Fleet { context: Arc::clone(&context) })
                .max_decoding_message_size(MAX_MESSAGE_BYTES)
                .max_encoding_message_size(MAX_ANSWER_BYTES),
        )
        .add_service(
            AgentServiceServer::new(Agents { context: Arc::clone(&context) })
                .max_decoding_message_size(MAX_MESSAGE_BYTES)
                .max_encoding_message_size(MAX_ANSWER_BYTES),
        )
        .add_service(MigrationServiceServer::new(Migrations { context: Arc::clone(&context) }).max_encoding_message_size(MAX_ANSWER_BYTES))
        .add_service(RolloutServiceServer::new(Rollouts { context: Arc::clone(&context) }).max_encoding_message_size(MAX_ANSWER_BYTES))
        .add_service(SpillServiceServer::new(Spill { context: Arc::clone(&context) }).max_encoding_message_size(MAX_ANSWER_BYTES))
        .add_service(PlanServiceServer::new(Plans { context: Arc::clone(&context) }).max_encoding_message_size(MAX_ANSWER_BYTES))
        .add_service(InstanceServiceServer::new(Instances { context: Arc::clone(&context) }))
        .add_service(UsageServiceServer::new(Usage { context: Arc::clone(&context) }))
        .add_service(TokenServiceServer::new(Tokens { context: Arc::clone(&context) }))
        .add_service(JoinServiceServer::new(Joins::new(Arc::clone(&context), issuer)).max_decoding_message_size(MAX_JOIN_BYTES))
        .add_service(
            AdminServiceServer::new(Admin { context, certificates: certificates.clone(), service_backup: Default::default() })
                .max_decoding_message_size(MAX_MESSAGE_BYTES)
                .max_encoding_message_size(MAX_ANSWER_BYTES),
        );
    let router = std::mem::take(routes.axum_router_mut());
    let router = router.route_service(watch_route::PATH, watch_route).layer(middleware::from_fn_with_state(gate, gate::pass));
    let readiness = tokio::spawn(follow_readiness(handle.clone(), reporter));
    let plans = tokio::spawn(automatic_plans::run(handle.clone()));
    let upkeep = tokio::spawn(upkeep::run(handle.clone(), certificates.tls.clone()));
    Services { routes: Routes::from(router), history, tasks: vec![hub, readiness, plans, upkeep, tokio::spawn(waits.run())] }
}

/// Updates the health service: `SERVING` while this replica knows a leader and is not stopping.
async fn follow_readiness(handle: Handle, reporter: HealthReporter) {
    let (mut raft_status, stopping) = (handle.raft_status(), handle.stopping());
    loop {
        let ready = !stopping.is_cancelled() && raft_status.borrow_and_update().leader.is_some();
        let status = if ready { ServingStatus::Serving } else { ServingStatus::NotServing };
        for service in [
            "",
            "roadstead.v1.PlacementService",
            "roadstead.v1.SecretService",
            "roadstead.v1.BackupService",
            "roadstead.v1.FleetService",
            "roadstead.v1.AgentService",
            "roadstead.v1.MigrationService",
            "roadstead.v1.PlanService",
            "roadstead.v1.JoinService",
            "roadstead.v1.AdminService",
            "roadstead.v1.RolloutService",
            "roadstead.v1.SpillService",
            "roadstead.v1.InstanceService",
            "roadstead.v1.UsageService",
            "roadstead.v1.TokenService",
        ] {
            reporter.set_service_status(service, status).await;
        }
        if stopping.is_cancelled() {
            return;
        }
        tokio::select! {
            changed = raft_status.changed() => if changed.is_err() { stopping.cancelled().await },
            () = stopping.cancelled() => {}
        }
    }
}

//! Follows the objects in the API server, and the tenants and clusters in the placement service. Both watches start again after any failure.

use std::convert::Infallible;
use std::pin::pin;
use std::time::Duration;

use futures::StreamExt;
use kube::api::{Api, DynamicObject, Patch, PatchParams};
use kube::runtime::watcher::{Config, Event};
use roadstead_agent::watch_stream::{events, has_status};
use roadstead_api::v1;
use roadstead_api::v1::wait_tenants_request::Goal;
use roadstead_client::follow::{Follow, WatchUpdate};
use roadstead_client::{Client, ErrorKind, request_id};
use tokio::sync::mpsc::Sender;
use tracing::warn;

use super::calls::{MANAGER, verdicts};
use super::definition::{self, definitions, resource};
use crate::error::Error;
use crate::kube_api::failed;

/// The longest pause before a watch starts again.
const PAUSE: Duration = Duration::from_secs(2);

pub(super) enum Input {
    Object(Box<Event<DynamicObject>>),
    /// All tenants follow.
    Connected(Client),
    Fleet(WatchUpdate),
    Disconnected(String),
}

/// Creates or upgrades the CustomResourceDefinition.
pub(super) async fn define(kube: &kube::Client) -> Result<(), Error> {
    let (api, params) = (Api::<DynamicObject>::all_with(kube.clone(), &definitions()), PatchParams::apply(MANAGER).force());
    let written = api.patch(definition::NAME, &params, &Patch::Apply(definition::manifest())).await;
    written.map(drop).map_err(|error| failed(&format!("write the CustomResourceDefinition {}", definition::NAME), &error))
}

pub(super) async fn follow_objects(kube: &kube::Client, inputs: &Sender<Input>) -> Infallible {
    let mut stream = pin!(events(Api::<DynamicObject>::all_with(kube.clone(), &resource()), Config::default(), PAUSE));
    while let Some(event) = stream.next().await {
        match event {
            Ok(event) => drop(inputs.send(Input::Object(Box::new(event))).await),
            // The definition was deleted, or is not served yet.
            Err(error) if has_status(&error, &[404]) => define(kube).await.unwrap_or_else(|error| warn!(%error, "kind not defined")),
            Err(error) => warn!(%error, "watch of the objects failed"),
        }
    }
    std::future::pending().await
}

/// Each attempt has a new client, which reads renewed certificates.
pub(super) async fn follow_fleet(connect: &dyn Fn() -> Result<Client, roadstead_client::Error>, inputs: &Sender<Input>) -> Infallible {
    loop {
        let Err(error) = watch_fleet(connect, inputs).await;
        warn!(%error, "watch of the placement service ended");
        // After a restore, the service is there, but its history is not.
        if !matches!(error.service.as_deref(), Some(roadstead_client::Error::Compacted(_))) {
            drop(inputs.send(Input::Disconnected(error.to_string())).await);
            tokio::time::sleep(PAUSE).await;
        }
    }
}

async fn watch_fleet(connect: &dyn Fn() -> Result<Client, roadstead_client::Error>, inputs: &Sender<Input>) -> Result<Infallible, Error> {
    let (client, kinds) = (connect()?, vec![v1::WatchKind::Tenant.into(), v1::WatchKind::Cluster.into()]);
    let mut follow = Follow::new(client.clone(), v1::WatchRequest { kinds, with_initial_state: true, ..Default::default() });
    check_is_current(&client).await?;
    drop(inputs.send(Input::Connected(client.clone())).await);
    loop {
        let update = follow.next().await?;
        if let WatchUpdate::InitialStateComplete(_) = update {
            check_is_current(&client).await?;
        }
        drop(inputs.send(Input::Fleet(update)).await);
    }
}

/// Until all clusters have reported after a restore, the service shows the tenants of its backup. A client may not read the service's
/// status, but the verdict about an unused name says the same.
async fn check_is_current(client: &Client) -> Result<(), Error> {
    match verdicts(client, vec![format!("unused-{}", request_id())], Goal::Unspecified).await?.pop() {
        Some(verdict) if verdict.reason() == v1::verdict::Reason::ServiceRestored => {
            Err(Error::new(ErrorKind::Unavailable, verdict.message))
        }
        Some(_) | None => Ok(()),
    }
}

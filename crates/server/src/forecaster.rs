//! Keeps the forecast current. Only the leader computes it, on a frozen state and outside of the replica's thread.

use std::time::Duration;

use roadstead_core::model::capacity::{CapacityAsk, Forecast};
use roadstead_core::model::{Ask, Outcome, Request, Timestamp, leader_principal};
use roadstead_core::state::State;
use tracing::warn;

use crate::handle::Handle;

/// The time between two checks whether a forecast is due.
pub(crate) const CHECK_INTERVAL: Duration = Duration::from_secs(60);

/// Calls [`update`] at an interval, until the future is dropped. After a failure, the last forecast stays in use.
pub async fn run<F>(handle: Handle, interval: Duration, next: F)
where
    F: FnOnce(&State, Timestamp) -> Option<Forecast> + Clone + Send + 'static,
{
    loop {
        tokio::time::sleep(interval).await;
        if let Err(error) = update(&handle, next.clone()).await {
            warn!(%error, "failed to update the forecast; the last forecast stays in use");
        }
    }
}

/// If this replica leads, stores the forecast that `next` returns for the present state and time. `next` may block.
///
/// # Errors
/// If `next` panics, or the forecast cannot be stored.
pub async fn update<F>(handle: &Handle, next: F) -> anyhow::Result<()>
where
    F: FnOnce(&State, Timestamp) -> Option<Forecast> + Send + 'static,
{
    // Without asking another replica, only the leader knows the present time.
    let Some(contacts) = handle.last_contacts(false).await else { return Ok(()) };
    let state = handle.read(false).await?;
    let Some(forecast) = tokio::task::spawn_blocking(move || next(&state, contacts.now)).await? else { return Ok(()) };
    let ask = Ask::Capacity(CapacityAsk::PutForecast(Box::new(forecast)));
    match handle.submit(Request { principal: leader_principal(), retry: None, ask }).await? {
        (Outcome::Done(_), _) => Ok(()),
        (Outcome::Rejected(rejection), _) => Err(rejection.into()),
    }
}

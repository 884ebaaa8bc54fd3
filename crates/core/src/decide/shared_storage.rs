//! Turns requests about shared storage into commands.

use super::working_copy::Decided;
use super::{Decision, WorkingCopy};
use crate::model::shared_storage::{Chosen, ObservedVolumes, StorageAsk, StorageCommand, Way};
use crate::model::{ClusterId, Command, DrainRequest, FeatureLevel, MoveRequest, Rejection, Timestamp, invalid};
use crate::rules;
use crate::rules::migration::{awaits_choice, check_drain};
use crate::rules::reporting_cluster;
use crate::rules::shared_storage::{check_drivers, check_storage, choose, permitted_drivers};
use crate::state::State;

impl WorkingCopy {
    /// Decides a request. Reports are dropped while they cannot be used, because agents repeat them.
    pub(super) fn decide_storage(&mut self, state: &State, ask: &StorageAsk, accepts_loss: bool, now: Timestamp) -> Decided {
        let command = match ask {
            StorageAsk::PutCluster { spec, storage, expected } => {
                rules::check_cluster_spec(state, spec)?;
                check_storage(state, storage)?;
                StorageCommand::PutCluster { spec: spec.clone(), storage: storage.clone(), expected: *expected }
            }
            StorageAsk::MoveTenant { name, to, options, way } => {
                check_level(state)?;
                return self.move_tenant(state, MoveRequest { name, to: to.as_ref(), options, way: Some(*way) }, accepts_loss, now);
            }
            StorageAsk::DrainCluster { name, way } => {
                check_level(state)?;
                check_drain(state, DrainRequest::new(name, false))?;
                StorageCommand::DrainCluster { name: name.clone(), way: *way }
            }
            StorageAsk::ReportDrivers { cluster, uid, drivers } => {
                let cluster = reporting_cluster(state, cluster, uid)?;
                check_drivers(drivers)?;
                if check_level(state).is_err() || permitted_drivers(state, cluster.id) == drivers {
                    return Ok(Decision::unchanged(cluster.changed));
                }
                StorageCommand::PutDrivers { cluster: cluster.id, drivers: drivers.clone() }
            }
            StorageAsk::ReportVolumes { cluster, uid, tenants } => {
                let cluster = reporting_cluster(state, cluster, uid)?;
                let chosen: Vec<Chosen> = tenants.iter().filter_map(|seen| choose_for(state, cluster.id, seen)).collect();
                if chosen.is_empty() || rules::check_fence(state).is_err() {
                    return Ok(Decision::unchanged(cluster.changed));
                }
                StorageCommand::Choose(chosen)
            }
        };
        Ok(Decision::Propose(Command::Storage(command)))
    }
}

/// The choice for a migration out of `cluster`; `None` if the migration does not wait for this report.
fn choose_for(state: &State, cluster: ClusterId, seen: &ObservedVolumes) -> Option<Chosen> {
    let (_, moving, record, way) = awaits_choice(state, seen.id)?;
    let (clusters, max_stop) = ((moving.source.cluster, moving.target.cluster), record.limits(state.move_policy()).last_copy());
    let is_from_source = (moving.source.cluster, moving.source.epoch) == (cluster, seen.epoch);
    is_from_source.then(|| Chosen { id: seen.id, migration: record.id, choices: choose(state, clusters, way, max_stop, &seen.volumes) })
}

/// Adds the way that a request named to the command that begins or queues its move.
pub(super) fn with_way(command: Command, way: Option<Way>) -> Command {
    match (command, way) {
        (Command::MoveTenant { id, placement, options }, Some(way)) => {
            Command::Storage(StorageCommand::MoveTenant { id, placement, options: Box::new(options), way })
        }
        (command, _) => command,
    }
}

fn check_level(state: &State) -> Result<(), Rejection> {
    if state.level() >= FeatureLevel::HAND_OVER {
        return Ok(());
    }
    Err(invalid("volumes", "not every replica can hand over volumes yet; upgrade all replicas first"))
}

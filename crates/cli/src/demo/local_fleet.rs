//! What the parts of the demo with running tenants share: a fleet of local clusters, and the way to a tenant's volume.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use roadstead_client::Client;
use roadstead_documents::files::Loaded;

use super::checks::Check;
use crate::failure::Failure;
use crate::pki::Role;
use crate::trial::agents::capacities;
use crate::trial::local::LocalClusters;
use crate::trial::{Trial, declare, replicas, until_reported, until_voters};

/// The cluster of each tenant.
pub(super) type Places = BTreeMap<String, String>;

/// Starts one replica and `cluster_count` local clusters, runs `part`, and stops everything. `adjust` changes the examples' documents before they
/// are applied.
pub(super) async fn run(
    folder: &Path,
    cluster_count: usize,
    adjust: impl FnMut(&mut Loaded),
    part: impl AsyncFnOnce(&Trial, &Client) -> Result<Vec<Check>, Failure>,
) -> Result<Vec<Check>, Failure> {
    let mut trial = Trial::prepare(folder, 1)?;
    let servers = replicas::start_all_here(&trial).await?;
    let client = trial.client(Role::Admin, "me")?;
    until_voters(&client, 1).await?;
    let mut documents = trial.fleet_documents(cluster_count)?;
    documents.iter_mut().for_each(adjust);
    declare(&client, &documents).await?;
    let mut clusters = LocalClusters::default();
    clusters.follow(&mut trial, &client, &capacities(&documents)).await?;
    until_reported(&client).await?;
    let checks = part(&trial, &client).await;
    clusters.end().await;
    for server in servers {
        server.shutdown().await;
    }
    checks
}

/// A tenant's volume in a cluster. The tenant's folder has the name of its namespace, which begins with the tenant's name.
pub(super) fn volume(trial: &Trial, tenant: &str, cluster: &str) -> Result<PathBuf, Failure> {
    let folder = trial.folder.join("clusters").join(cluster).join("tenants");
    let own = fs::read_dir(&folder)?.flatten().find(|entry| entry.file_name().to_string_lossy().starts_with(&format!("{tenant}-")));
    own.map(|entry| entry.path().join("volumes/data")).ok_or_else(|| Failure::failed(format!("{tenant} is not in {}", folder.display())))
}

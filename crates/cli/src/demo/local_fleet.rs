//! What the parts of the demo with running tenants share: a fleet of local clusters, their tenants, and the tenants' volumes.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use roadstead_api::v1;
use roadstead_client::Client;
use roadstead_documents::files::Loaded;

use super::checks::Check;
use crate::failure::Failure;
use crate::pki::Role;
use crate::trial::agents::capacities;
use crate::trial::entry::LocalEntry;
use crate::trial::local::LocalClusters;
use crate::trial::{Trial, declare, replicas, until_reported, until_voters};

/// The example class of all tenants.
pub(super) const CLASS: &str = "shop-small";
/// The file that [`write_files`] puts into a tenant's volume. It contains the tenant's name.
const FILE: &str = "orders";

/// The cluster of each tenant.
pub(super) type Places = BTreeMap<String, String>;

/// Starts one replica and `cluster_count` local clusters, runs `part`, and stops everything. `adjust` changes the examples' documents before they
/// are applied.
pub(super) async fn run(
    folder: &Path,
    cluster_count: usize,
    adjust: impl FnMut(&mut Loaded),
    part: impl AsyncFnOnce(&Trial, &Client, &LocalEntry) -> Result<Vec<Check>, Failure>,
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
    let entry = LocalEntry::start(&trial.folder, clusters.gates()).await?;
    let checks = part(&trial, &client, &entry).await;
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

/// The spec of a tenant of [`CLASS`].
pub(super) fn shop(owner: &str) -> v1::TenantSpec {
    v1::TenantSpec { class: CLASS.to_owned(), version: "1.0.0".to_owned(), owner: owner.to_owned(), ..v1::TenantSpec::default() }
}

/// Writes a file into the volume of each tenant.
pub(super) fn write_files(trial: &Trial, places: &Places) -> Result<(), Failure> {
    for (tenant, cluster) in places {
        fs::write(volume(trial, tenant, cluster)?.join(FILE), tenant)?;
    }
    Ok(())
}

/// Whether a tenant has the file of [`write_files`] in this cluster.
pub(super) fn has_file(trial: &Trial, tenant: &str, cluster: &str) -> bool {
    volume(trial, tenant, cluster).is_ok_and(|volume| fs::read_to_string(volume.join(FILE)).is_ok_and(|text| text == tenant))
}

/// The number of tenants in each cluster.
pub(super) fn counts(places: &Places) -> BTreeMap<&str, u32> {
    let mut counts = BTreeMap::<&str, u32>::new();
    places.values().for_each(|cluster| *counts.entry(cluster.as_str()).or_default() += 1);
    counts
}

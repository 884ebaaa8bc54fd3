//! Tables that show how full clusters and pools are.

use std::collections::BTreeMap;

use roadstead_api::v1;
use roadstead_documents::quantity::{Bytes, Cpu};

use super::bars::{bar, percent};
use super::{Table, status};

/// Width of a bar in characters.
const BAR_WIDTH: usize = 20;

/// What counts against a cluster's limits: its sleepers count with the pool's share.
fn counted(status: &v1::ClusterStatus) -> v1::Resources {
    let (used, saved) = (status.used.unwrap_or_default(), status.sleep.and_then(|sleep| sleep.saved).unwrap_or_default());
    v1::Resources {
        cpu_millicores: used.cpu_millicores.saturating_sub(saved.cpu_millicores),
        memory_bytes: used.memory_bytes.saturating_sub(saved.memory_bytes),
        pods: used.pods.saturating_sub(saved.pods),
        storage_bytes: used.storage_bytes,
        attachments: used.attachments.saturating_sub(saved.attachments),
    }
}

/// The part of a cluster's capacity that tenants can use: used by tenants, or free. Resources that other workloads use do not count.
fn for_tenants(status: &v1::ClusterStatus) -> v1::Resources {
    let mut sum = counted(status);
    add(&mut sum, status.free.unwrap_or_default());
    sum
}

fn add(sum: &mut v1::Resources, more: v1::Resources) {
    sum.cpu_millicores += more.cpu_millicores;
    sum.memory_bytes += more.memory_bytes;
    sum.pods += more.pods;
    sum.storage_bytes += more.storage_bytes;
    sum.attachments += more.attachments;
}

/// A table with one row for each cluster.
#[must_use]
pub fn clusters(clusters: &[v1::Cluster], colour: bool) -> String {
    let mut table = Table::new(&[
        "CLUSTER",
        "POOL",
        "STATE",
        "TENANTS",
        "",
        "CPU",
        "MEMORY",
        "PODS",
        "STORAGE",
        "ATTACHMENTS",
        "VERSION",
        "NODES",
        "AGENT",
        "LAST CONTACT",
    ]);
    for cluster in clusters {
        let (spec, status) = (cluster.spec.clone().unwrap_or_default(), cluster.status.clone().unwrap_or_default());
        let (used, all) = (counted(&status), for_tenants(&status));
        let cells = [
            cluster.name.clone(),
            spec.pool,
            status::state_column(&status),
            format!("{}/{}", status.tenants, spec.tenant_cap),
            bar(status.tenants.into(), spec.tenant_cap.into(), BAR_WIDTH),
            percent(used.cpu_millicores, all.cpu_millicores),
            percent(used.memory_bytes, all.memory_bytes),
            percent(used.pods, all.pods),
            percent(used.storage_bytes, all.storage_bytes),
            percent(used.attachments, all.attachments),
        ]
        .into_iter()
        .chain(status::versions_and_nodes(&status))
        .chain([status::contact(&status)]);
        table.row(cells.collect());
    }
    table.render(colour)
}

/// Sums over the clusters of a pool.
#[derive(Default)]
struct PoolSum {
    clusters: u64,
    tenants: u64,
    tenant_cap: u64,
    used: v1::Resources,
    all: v1::Resources,
}

/// A table with one row for each pool that has clusters.
#[must_use]
pub fn pools(clusters: &[v1::Cluster], colour: bool) -> String {
    let mut sums = BTreeMap::<String, PoolSum>::new();
    for cluster in clusters {
        let (spec, status) = (cluster.spec.clone().unwrap_or_default(), cluster.status.clone().unwrap_or_default());
        let sum = sums.entry(spec.pool).or_default();
        sum.clusters += 1;
        sum.tenants += u64::from(status.tenants);
        sum.tenant_cap += u64::from(spec.tenant_cap);
        add(&mut sum.used, counted(&status));
        add(&mut sum.all, for_tenants(&status));
    }
    let mut table = Table::new(&["POOL", "CLUSTERS", "TENANTS", "", "CPU", "MEMORY", "STORAGE", "CPU USED", "MEMORY USED"]);
    for (pool, PoolSum { clusters, tenants, tenant_cap, used, all }) in sums {
        table.row(vec![
            pool,
            clusters.to_string(),
            format!("{tenants}/{tenant_cap}"),
            bar(tenants, tenant_cap, BAR_WIDTH),
            percent(used.cpu_millicores, all.cpu_millicores),
            percent(used.memory_bytes, all.memory_bytes),
            percent(used.storage_bytes, all.storage_bytes),
            Cpu(used.cpu_millicores / 1000 * 1000).to_string(),
            Bytes(used.memory_bytes >> 30 << 30).to_string(),
        ]);
    }
    table.render(colour)
}

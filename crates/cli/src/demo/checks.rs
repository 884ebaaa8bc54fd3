//! Checks the demo's claims, with the requests that it sent, the service's answers, the watch events and the final list of tenants.
//!
//! The use of each cluster is computed here from the documents, so that an error in the service's own sums is found.

use std::collections::{BTreeMap, BTreeSet};

use roadstead_api::v1;
use roadstead_core::model::{DEFAULT_SHARD_CAP, DEFAULT_TENANT_CAP};
use roadstead_documents::class::ClassSpec;
use roadstead_documents::cluster::ClusterSpec;
use roadstead_documents::document::Spec;
use roadstead_documents::files::Loaded;
use roadstead_documents::tenant::TenantSpec;

use super::load::Acknowledged;
use super::mix::DemoTenant;
use super::tenant_watch::TenantEvents;

/// Maximum number of contradictions that a failed check prints.
const MAX_NAMED: usize = 3;
/// Names of the resources, in the order of `Sum::used`.
const RESOURCES: [&str; 5] = ["cpu", "memory", "pods", "storage", "attachments"];

/// A claim and the evidence against it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Check {
    pub claim: String,
    /// Contradictions; empty if the claim holds.
    pub contradictions: Vec<String>,
}

impl Check {
    fn new(claim: impl Into<String>, contradictions: Vec<String>) -> Self {
        Self { claim: claim.into(), contradictions }
    }

    /// The claim with its result, and the first contradictions.
    #[must_use]
    pub fn line(&self) -> String {
        if self.contradictions.is_empty() {
            return format!("  ok    {}\n", self.claim);
        }
        let shown =
            self.contradictions.iter().take(MAX_NAMED).map(|contradiction| format!("        {contradiction}\n")).collect::<String>();
        format!("  FALSE {} ({} times)\n{shown}", self.claim, self.contradictions.len())
    }
}

/// Input of all checks.
pub struct Evidence<'a> {
    /// Sent tenants.
    pub wanted: &'a [DemoTenant],
    /// Answers of the service.
    pub acknowledged: &'a [Acknowledged],
    /// Tenants that exist now.
    pub found: &'a [v1::Tenant],
    /// Other tenants that the demo created.
    pub extra: &'a BTreeSet<String>,
    /// Events of the watch, by tenant.
    pub seen: &'a BTreeMap<String, TenantEvents>,
    /// Documents that declared the fleet.
    pub documents: &'a [Loaded],
}

type Key<'a> = (&'a str, Option<(&'a str, u32, Option<v1::Revision>)>);

fn key(tenant: &v1::Tenant) -> Key<'_> {
    let binding = tenant.status.as_ref().and_then(|status| status.binding.as_ref());
    (&tenant.uid, binding.map(|binding| (binding.cluster.as_str(), binding.shard, binding.epoch)))
}

/// Checks every claim.
#[must_use]
pub fn run_checks(evidence: &Evidence<'_>) -> Vec<Check> {
    vec![
        all_acknowledged(evidence),
        nothing_lost(evidence),
        nothing_twice(evidence),
        nothing_else(evidence),
        no_limit_crossed(evidence),
        watched_once(evidence),
    ]
}

fn all_acknowledged(evidence: &Evidence<'_>) -> Check {
    let answered: BTreeSet<usize> = evidence.acknowledged.iter().map(|done| done.index).collect();
    let missing = evidence.wanted.iter().enumerate().filter(|(index, _)| !answered.contains(index));
    let claim = format!("all {} tenants were acknowledged", evidence.wanted.len());
    Check::new(claim, missing.map(|(_, wanted)| format!("{} was not acknowledged", wanted.name)).collect())
}

fn nothing_lost(evidence: &Evidence<'_>) -> Check {
    let found: BTreeMap<&str, &v1::Tenant> = evidence.found.iter().map(|tenant| (tenant.name.as_str(), tenant)).collect();
    let contradictions = evidence.acknowledged.iter().filter_map(|done| {
        let name = done.tenant.name.as_str();
        let Some(now) = found.get(name) else { return Some(format!("{name} does not exist")) };
        // A tenant that was acknowledged as pending may have been placed later.
        let same = key(&done.tenant) == key(now) || (key(&done.tenant).1.is_none() && done.tenant.uid == now.uid);
        (!same).then(|| format!("{name}: acknowledged as {:?}, is {:?}", key(&done.tenant), key(now)))
    });
    let claim = "every acknowledged placement still has the same uid, cluster, shard and epoch";
    Check::new(claim, contradictions.collect())
}

fn nothing_twice(evidence: &Evidence<'_>) -> Check {
    let mut contradictions = Vec::new();
    let (mut uids, mut epochs) = (BTreeMap::new(), BTreeMap::new());
    for tenant in evidence.found {
        if let Some(other) = uids.insert(tenant.uid.as_str(), tenant.name.as_str()) {
            contradictions.push(format!("{} and {other} both have the uid {}", tenant.name, tenant.uid));
        }
        *epochs.entry(tenant.name.as_str()).or_insert(0) += 1;
    }
    contradictions.extend(epochs.iter().filter(|(_, count)| **count > 1).map(|(name, count)| format!("{name} is listed {count} times")));
    let moved = evidence.seen.iter().filter(|(_, seen)| seen.bindings.len() > 1 || seen.deleted > 0);
    contradictions.extend(moved.map(|(name, seen)| format!("{name} was seen at {:?}", seen.bindings)));
    Check::new("nothing was placed twice, no uid was used twice", contradictions)
}

fn nothing_else(evidence: &Evidence<'_>) -> Check {
    let wanted: BTreeSet<&str> = evidence.wanted.iter().map(|wanted| wanted.name.as_str()).collect();
    let unexpected =
        evidence.found.iter().filter(|tenant| !wanted.contains(tenant.name.as_str()) && !evidence.extra.contains(&tenant.name));
    Check::new("no tenant exists that was not requested", unexpected.map(|tenant| format!("{} was not requested", tenant.name)).collect())
}

fn watched_once(evidence: &Evidence<'_>) -> Check {
    let contradictions = evidence.wanted.iter().filter_map(|wanted| match evidence.seen.get(&wanted.name) {
        None => Some(format!("{} did not appear", wanted.name)),
        Some(seen) if seen.added != 1 => Some(format!("{} appeared {} times", wanted.name, seen.added)),
        Some(_) => None,
    });
    Check::new("a watch that ran while the leader was killed reported every new tenant exactly once", contradictions.collect())
}

/// What the sent tenants use in one cluster.
#[derive(Default)]
struct Sum {
    used: [u64; 5],
    tenants: u64,
    shards: BTreeMap<u32, u64>,
}

fn no_limit_crossed(evidence: &Evidence<'_>) -> Check {
    let classes: BTreeMap<String, &ClassSpec> = evidence
        .documents
        .iter()
        .filter_map(|item| match &item.document.spec {
            Spec::Class(class) => Some((format!("{}@{}", item.document.name, class.version), &**class)),
            Spec::Policy(_) | Spec::Pool(_) | Spec::Window(_) | Spec::Store(_) | Spec::Cluster(_) | Spec::Tenant(_) => None,
        })
        .collect();
    let sent: BTreeMap<&str, &TenantSpec> = evidence.wanted.iter().map(|wanted| (wanted.name.as_str(), &wanted.spec)).collect();
    let mut sums: BTreeMap<&str, Sum> = BTreeMap::new();
    let mut contradictions = Vec::new();
    for tenant in evidence.found {
        let Some(binding) = tenant.status.as_ref().and_then(|status| status.binding.as_ref()) else { continue };
        let Some((spec, class)) = sent.get(tenant.name.as_str()).and_then(|spec| Some((spec, classes.get(&spec.class)?))) else { continue };
        let sum = sums.entry(binding.cluster.as_str()).or_default();
        for (total, amount) in sum.used.iter_mut().zip(requests(class, spec)) {
            *total += amount;
        }
        sum.tenants += 1;
        *sum.shards.entry(binding.shard).or_default() += 1;
    }
    for item in evidence.documents {
        let Spec::Cluster(cluster) = &item.document.spec else { continue };
        if let Some(sum) = sums.remove(item.document.name.as_str()) {
            contradictions.extend(exceeded(&item.document.name, cluster, &sum));
        }
    }
    contradictions.extend(sums.keys().map(|name| format!("{name} is not a cluster of this fleet")));
    Check::new("no cluster or shard exceeds a cap or a resource (computed here from the sent tenants)", contradictions)
}

/// Requests of a tenant including its volumes, in the order of [`RESOURCES`].
fn requests(class: &ClassSpec, spec: &TenantSpec) -> [u64; 5] {
    let requests = &class.requests;
    let volumes: u64 = class.volumes.iter().map(|volume| spec.volumes.get(&volume.name.0).map_or(volume.size.0, |size| size.0)).sum();
    let attachments = class.volumes.len() as u64;
    [requests.cpu.0, requests.memory.0, requests.pods, requests.storage.0 + volumes, requests.attachments + attachments]
}

/// A message for each limit of a cluster that its tenants exceed.
fn exceeded(name: &str, cluster: &ClusterSpec, sum: &Sum) -> Vec<String> {
    let Sum { used, tenants, shards } = sum;
    let mut contradictions = Vec::new();
    let cap = u64::from(cluster.tenant_cap.unwrap_or(DEFAULT_TENANT_CAP));
    if *tenants > cap {
        contradictions.push(format!("{name} has {tenants} tenants, its cap is {cap}"));
    }
    let shard_cap = u64::from(cluster.shard_cap.unwrap_or(DEFAULT_SHARD_CAP));
    contradictions.extend(
        shards
            .iter()
            .filter(|(_, count)| **count > shard_cap)
            .map(|(shard, count)| format!("shard {shard} of {name} has {count} tenants, its cap is {shard_cap}")),
    );
    let Some(capacity) = &cluster.capacity else { return contradictions };
    let overcommit = cluster.overcommit_percent;
    let percents = [overcommit.cpu, overcommit.memory, overcommit.pods, overcommit.storage, overcommit.attachments];
    let amounts = |of: &roadstead_documents::resources::Resources| [of.cpu.0, of.memory.0, of.pods, of.storage.0, of.attachments];
    let (there, others) = (amounts(&capacity.allocatable), amounts(&capacity.used_by_others));
    for (index, resource) in RESOURCES.iter().enumerate() {
        let limit = u128::from(there[index]) * u128::from(percents[index].unwrap_or(100)) / 100;
        if u128::from(used[index]) + u128::from(others[index]) > limit {
            contradictions.push(format!(
                "{name}: tenants use {} of {resource} and other workloads {}; the limit is {limit}",
                used[index], others[index]
            ));
        }
    }
    contradictions
}

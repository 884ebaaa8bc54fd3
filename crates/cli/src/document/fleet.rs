//! Documents of clusters, pools and the policy, and their conversion to and from the API's messages.

use std::collections::BTreeMap;

use roadstead_api::v1;
use roadstead_core::model::shared_storage::is_driver_name;
use roadstead_wire::check::{At, Check};
use roadstead_wire::inventory;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::Findings;
use super::cloud::Cloud;
use super::constraint::Taint;
use super::moves::MovePolicy;
use super::plans::{PlanPolicy, is_default};
use super::quantity::{Bytes, Cpu, Label, OwnerName, Price, Span};
use super::resources::Capacity;

/// Default of `tenantCap`.
pub const DEFAULT_TENANT_CAP: u32 = 1000;
/// Default of `shardCap`.
pub const DEFAULT_SHARD_CAP: u32 = 100;

/// A Kubernetes cluster.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct ClusterSpec {
    /// UID of the namespace `kube-system`; unchanged if omitted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub uid: Option<String>,
    /// Provider: `aws`, `gcp`, `azure`, `own` or any other word.
    pub provider: String,
    /// Region of the provider.
    pub region: String,
    /// Zones of the cluster's nodes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub zones: Vec<String>,
    /// Jurisdiction in which the cluster's volumes stay.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub residency: Option<String>,
    /// Labels for constraints.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub labels: BTreeMap<String, String>,
    /// Taints: restrictions for new tenants that do not tolerate them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub taints: Vec<Taint>,
    /// Pool of the cluster.
    pub pool: Label,
    /// Owners that may use the cluster; all owners if omitted.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub dedicated_to: Vec<OwnerName>,
    /// Maximum number of tenants; 1000 if omitted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tenant_cap: Option<u32>,
    /// Soft limit on the number of tenants; nine tenths of `tenantCap` if omitted. `roadstead rebalance` moves tenants out of clusters above it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub high_water: Option<u32>,
    /// Maximum number of tenants in a shard; 100 if omitted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shard_cap: Option<u32>,
    /// Maximum number of shards. If omitted, enough shards for `tenantCap` tenants.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_shards: Option<u32>,
    /// Limit on the sum of all tenants' requests, in percent of the capacity.
    #[serde(default, skip_serializing_if = "Overcommit::is_empty")]
    pub overcommit_percent: Overcommit,
    /// Whether the cluster accepts no new tenants; unchanged if omitted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cordoned: Option<bool>,
    /// Whether tenants should leave the cluster; unchanged if omitted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub draining: Option<bool>,
    /// Storages that other clusters reach too. Volumes in them are handed over to such clusters instead of being copied.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub shared_storage: Vec<SharedStorage>,
    /// Capacity of a model cluster, which `apply` reports. The agent of a real cluster reports the capacity itself. `get` shows the
    /// capacity under `status`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub capacity: Option<Capacity>,
}

/// A storage that several clusters reach. All volumes that the driver serves in the cluster must be in this storage.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct SharedStorage {
    /// Name of the CSI driver, such as `ebs.csi.aws.com`.
    pub driver: String,
    /// A name of your choice. Clusters with an equal driver and name must reach the same disks under the same handles.
    pub name: Label,
}

/// Percentages of the capacity; 100 if omitted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
pub struct Overcommit {
    /// CPU.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cpu: Option<u32>,
    /// Memory.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub memory: Option<u32>,
    /// Pods.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pods: Option<u32>,
    /// Storage.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub storage: Option<u32>,
    /// Attachments.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub attachments: Option<u32>,
}

impl Overcommit {
    pub(super) fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    fn entries(&self) -> [(&'static str, Option<u32>); 5] {
        [("cpu", self.cpu), ("memory", self.memory), ("pods", self.pods), ("storage", self.storage), ("attachments", self.attachments)]
    }
}

impl ClusterSpec {
    /// Checks rules that involve several fields.
    pub fn check(&self, findings: &mut Findings) {
        for (field, value) in [("tenantCap", self.tenant_cap), ("shardCap", self.shard_cap), ("maxShards", self.max_shards)] {
            if value == Some(0) {
                findings.add(format!("spec.{field}"), "must be at least 1");
            }
        }
        let cap = self.tenant_cap.unwrap_or(DEFAULT_TENANT_CAP);
        if let Some(mark) = self.high_water.filter(|mark| *mark > cap) {
            findings.add("spec.highWater", format!("{mark} must not be above tenantCap, {cap}"));
        }
        if let Some(shards) = self.max_shards {
            let shard_cap = self.shard_cap.unwrap_or(DEFAULT_SHARD_CAP);
            if u64::from(shards) * u64::from(shard_cap) < u64::from(cap) {
                let message = format!("{shards} shards of {shard_cap} tenants are fewer than tenantCap, {cap}");
                findings.add("spec.maxShards", message);
            }
        }
        for (index, SharedStorage { driver, .. }) in self.shared_storage.iter().enumerate() {
            let field = format!("spec.sharedStorage[{index}].driver");
            if !is_driver_name(driver) {
                findings.add(field, "must be the name of a CSI driver, such as ebs.csi.aws.com");
            } else if self.shared_storage[..index].iter().any(|earlier| earlier.driver == *driver) {
                findings.add(field, "occurs twice; a driver can serve only one shared storage in a cluster");
            }
        }
        // The capacity is reported in a second call, which has no dry run. If that call failed, only a part of the document would be applied.
        if let Some(capacity) = &self.capacity
            && let Err(error) = Check::all(|check| inventory::capacity(check, At::Top("capacity"), &capacity.into()))
        {
            findings.add("spec.capacity", error.message());
        }
        for (name, percent) in self.overcommit_percent.entries() {
            if percent == Some(0) {
                findings.add(format!("spec.overcommitPercent.{name}"), "must be at least 1");
            }
        }
    }
}

impl From<&ClusterSpec> for v1::ClusterSpec {
    fn from(doc: &ClusterSpec) -> Self {
        let percents = doc.overcommit_percent.entries().into_iter();
        let storage = |storage: &SharedStorage| v1::SharedStorage { driver: storage.driver.clone(), name: storage.name.0.clone() };
        Self {
            uid: doc.uid.clone().unwrap_or_default(),
            provider: doc.provider.clone(),
            region: doc.region.clone(),
            zones: doc.zones.clone(),
            residency: doc.residency.clone().unwrap_or_default(),
            labels: doc.labels.clone().into_iter().collect(),
            taints: doc.taints.iter().map(Into::into).collect(),
            pool: doc.pool.0.clone(),
            dedicated_to: doc.dedicated_to.iter().map(|owner| owner.0.clone()).collect(),
            tenant_cap: doc.tenant_cap.unwrap_or(0),
            high_water: doc.high_water.unwrap_or(0),
            shard_cap: doc.shard_cap.unwrap_or(0),
            max_shards: doc.max_shards.unwrap_or(0),
            overcommit_percent: percents.filter_map(|(name, percent)| Some((name.to_owned(), percent?))).collect(),
            cordoned: doc.cordoned.unwrap_or(false),
            draining: doc.draining.unwrap_or(false),
            shared_storage: Some(v1::SharedStorageList { items: doc.shared_storage.iter().map(storage).collect() }),
        }
    }
}

impl From<&v1::ClusterSpec> for ClusterSpec {
    fn from(wire: &v1::ClusterSpec) -> Self {
        let some = |number: u32| (number != 0).then_some(number);
        let percent = |name: &str| wire.overcommit_percent.get(name).copied().filter(|percent| *percent != 100);
        let storage = |storage: &v1::SharedStorage| SharedStorage { driver: storage.driver.clone(), name: Label(storage.name.clone()) };
        Self {
            uid: Some(wire.uid.clone()).filter(|uid| !uid.is_empty()),
            provider: wire.provider.clone(),
            region: wire.region.clone(),
            zones: wire.zones.clone(),
            residency: Some(wire.residency.clone()).filter(|residency| !residency.is_empty()),
            labels: wire.labels.clone().into_iter().collect(),
            taints: wire.taints.iter().map(Into::into).collect(),
            pool: Label(wire.pool.clone()),
            dedicated_to: wire.dedicated_to.iter().cloned().map(OwnerName).collect(),
            tenant_cap: some(wire.tenant_cap),
            high_water: some(wire.high_water),
            shard_cap: some(wire.shard_cap),
            max_shards: some(wire.max_shards),
            overcommit_percent: Overcommit {
                cpu: percent("cpu"),
                memory: percent("memory"),
                pods: percent("pods"),
                storage: percent("storage"),
                attachments: percent("attachments"),
            },
            cordoned: Some(wire.cordoned),
            draining: Some(wire.draining),
            shared_storage: wire.shared_storage.iter().flat_map(|list| &list.items).map(storage).collect(),
            capacity: None,
        }
    }
}

/// A group of clusters that are interchangeable for placement.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct PoolSpec {
    /// Whether the machines are owned or rented.
    pub kind: PoolKind,
    /// Pools with a lower order are filled first.
    #[serde(default)]
    pub order: u32,
    /// Price of a tenant per hour in the fleet's currency, with at most 6 decimals.
    #[serde(default)]
    pub price: Price,
    /// How tenants are distributed over the clusters.
    #[serde(default)]
    pub policy: PoolPolicy,
    /// Price of one GB (10^9 bytes) that leaves a region of the pool's clusters, with at most 6 decimals.
    #[serde(default, skip_serializing_if = "Price::is_zero")]
    pub egress_price: Price,
    /// How clusters are rented for a pool of kind `burst`. If omitted, the pool rents none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cloud: Option<Box<Cloud>>,
}

impl PoolSpec {
    /// Checks rules that involve several fields.
    pub fn check(&self, findings: &mut Findings) {
        let Some(cloud) = &self.cloud else { return };
        if self.kind != PoolKind::Burst {
            findings.add("spec.cloud", "only a pool of kind `burst` can rent clusters");
        }
        cloud.check(findings);
    }
}

/// Kind of a pool.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum PoolKind {
    /// Owned machines.
    Home,
    /// Public cloud, billed by use.
    Burst,
}

/// How tenants are distributed over the clusters of a pool.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum PoolPolicy {
    /// Prefers the emptiest cluster.
    #[default]
    Spread,
    /// Prefers the cluster where the tenant's largest pod leaves the least room on a node. Among equal clusters, prefers the fullest.
    Pack,
}

impl From<&PoolSpec> for v1::PoolSpec {
    fn from(doc: &PoolSpec) -> Self {
        let kind = match doc.kind {
            PoolKind::Home => v1::pool_spec::Kind::Home,
            PoolKind::Burst => v1::pool_spec::Kind::Burst,
        };
        let policy = match doc.policy {
            PoolPolicy::Spread => v1::pool_spec::Policy::Spread,
            PoolPolicy::Pack => v1::pool_spec::Policy::Pack,
        };
        Self {
            kind: kind.into(),
            order: doc.order,
            price_micros: doc.price.0,
            policy: policy.into(),
            egress_price_micros: Some(doc.egress_price.0),
            // An empty message removes earlier settings.
            cloud: Some(doc.cloud.as_deref().map(Into::into).unwrap_or_default()),
        }
    }
}

impl From<&v1::PoolSpec> for PoolSpec {
    fn from(wire: &v1::PoolSpec) -> Self {
        let kind = match wire.kind() {
            v1::pool_spec::Kind::Unspecified | v1::pool_spec::Kind::Home => PoolKind::Home,
            v1::pool_spec::Kind::Burst => PoolKind::Burst,
        };
        let policy = match wire.policy() {
            v1::pool_spec::Policy::Unspecified | v1::pool_spec::Policy::Spread => PoolPolicy::Spread,
            v1::pool_spec::Policy::Pack => PoolPolicy::Pack,
        };
        Self {
            kind,
            order: wire.order,
            price: Price(wire.price_micros),
            policy,
            egress_price: Price(wire.egress_price_micros.unwrap_or(0)),
            cloud: wire.cloud.as_ref().filter(|cloud| **cloud != v1::CloudSpec::default()).map(|cloud| Box::new(cloud.into())),
        }
    }
}

/// Settings of the whole fleet. Omitted settings have their defaults.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
pub struct PolicySpec {
    /// Quota of owners without an entry in `quotas`.
    #[serde(skip_serializing_if = "Quota::is_empty")]
    pub default_quota: Quota,
    /// Quotas by owner.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub quotas: BTreeMap<OwnerName, Quota>,
    /// Maximum number of pending tenants.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_pending: Option<u32>,
    /// Number of pending tenants that the leader tries to place again in each batch.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pending_tries_per_batch: Option<u32>,
    /// Time without contact with its agent after which a cluster gets no new tenants.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub silent_after: Option<Span>,
    /// Time for which request ids are remembered.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub request_window: Option<Span>,
    /// Maximum number of remembered request ids.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_requests: Option<u32>,
    /// How tenants move between clusters.
    #[serde(skip_serializing_if = "MovePolicy::is_empty")]
    pub moves: Box<MovePolicy>,
    /// What plans try to achieve, and what they may spend.
    #[serde(skip_serializing_if = "is_default")]
    pub plans: Box<PlanPolicy>,
}

/// Limits on the tenants of one owner. An omitted limit means unlimited.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
pub struct Quota {
    /// Number of tenants, including pending tenants.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tenants: Option<u32>,
    /// CPUs.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cpu: Option<Cpu>,
    /// Memory.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub memory: Option<Bytes>,
    /// Pods.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pods: Option<u64>,
    /// Bytes of volumes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub storage: Option<Bytes>,
    /// Attached volumes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub attachments: Option<u64>,
}

impl Quota {
    fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

impl From<&Quota> for v1::Quota {
    fn from(doc: &Quota) -> Self {
        let resources = [
            ("cpu", doc.cpu.map(|cpu| cpu.0)),
            ("memory", doc.memory.map(|memory| memory.0)),
            ("pods", doc.pods),
            ("storage", doc.storage.map(|storage| storage.0)),
            ("attachments", doc.attachments),
        ];
        let resources = resources.into_iter().filter_map(|(name, amount)| Some((name.to_owned(), amount?))).collect();
        Self { tenants: doc.tenants, resources }
    }
}

impl From<&v1::Quota> for Quota {
    fn from(wire: &v1::Quota) -> Self {
        let amount = |name: &str| wire.resources.get(name).copied();
        Self {
            tenants: wire.tenants,
            cpu: amount("cpu").map(Cpu),
            memory: amount("memory").map(Bytes),
            pods: amount("pods"),
            storage: amount("storage").map(Bytes),
            attachments: amount("attachments"),
        }
    }
}

impl From<&PolicySpec> for v1::PolicySpec {
    fn from(doc: &PolicySpec) -> Self {
        Self {
            default_quota: Some((&doc.default_quota).into()),
            quotas: doc.quotas.iter().map(|(owner, quota)| (owner.0.clone(), quota.into())).collect(),
            max_pending: doc.max_pending,
            pending_tries_per_batch: doc.pending_tries_per_batch,
            silent_after: doc.silent_after.map(super::duration_to_wire),
            request_window: doc.request_window.map(super::duration_to_wire),
            max_requests: doc.max_requests,
            moves: Some(doc.moves.whole()),
            plans: Some((&*doc.plans).into()),
        }
    }
}

impl From<&v1::PolicySpec> for PolicySpec {
    fn from(wire: &v1::PolicySpec) -> Self {
        Self {
            default_quota: wire.default_quota.as_ref().map(Into::into).unwrap_or_default(),
            quotas: wire.quotas.iter().map(|(owner, quota)| (OwnerName(owner.clone()), quota.into())).collect(),
            max_pending: wire.max_pending,
            pending_tries_per_batch: wire.pending_tries_per_batch,
            silent_after: wire.silent_after.as_ref().map(super::duration_from_wire),
            request_window: wire.request_window.as_ref().map(super::duration_from_wire),
            max_requests: wire.max_requests,
            moves: Box::new(wire.moves.as_ref().map(Into::into).unwrap_or_default()),
            plans: Box::new(wire.plans.as_ref().map(Into::into).unwrap_or_default()),
        }
    }
}

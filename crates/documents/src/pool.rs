//! Documents of pools, and their conversion to and from the API's messages.

use roadstead_api::v1;
use roadstead_wire::sleep::FULL_SHARE;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::cloud::Cloud;
use crate::findings::Findings;
use crate::quantity::Price;
use crate::template::CheckJoin;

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
    /// The percentage with which tenants count that may sleep or are hibernated; 100 if omitted. Storage and the tenant cap count in full.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 100))]
    pub sleep_share: Option<u32>,
    /// How clusters are rented for a pool of kind `burst`. If omitted, the pool rents none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cloud: Option<Box<Cloud>>,
}

impl PoolSpec {
    /// Checks rules that involve several fields.
    pub fn check(&self, check_join: CheckJoin, findings: &mut Findings) {
        if let Some(share) = self.sleep_share.filter(|share| !(1..=FULL_SHARE).contains(share)) {
            findings.add("spec.sleepShare", format!("is {share}; it must be a percentage from 1 to {FULL_SHARE}"));
        }
        let Some(cloud) = &self.cloud else { return };
        if self.kind != PoolKind::Burst {
            findings.add("spec.cloud", "only a pool of kind `burst` can rent clusters");
        }
        cloud.check(check_join, findings);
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
            sleep_share: Some(doc.sleep_share.unwrap_or(FULL_SHARE)),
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
            sleep_share: wire.sleep_share.filter(|share| *share != FULL_SHARE),
            cloud: wire.cloud.as_ref().filter(|cloud| **cloud != v1::CloudSpec::default()).map(|cloud| Box::new(cloud.into())),
        }
    }
}

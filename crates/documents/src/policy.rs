//! The document of the policy, and its conversion to and from the API's messages.

use std::collections::BTreeMap;

use roadstead_api::v1;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::is_default;
use crate::moves::MovePolicy;
use crate::plans::PlanPolicy;
use crate::quantity::{Bytes, Cpu, OwnerName, Span, duration_from_wire, duration_to_wire};

/// Settings of the whole fleet. Omitted settings have their defaults.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
pub struct PolicySpec {
    /// Quota of owners without an entry in `quotas`.
    #[serde(skip_serializing_if = "is_default")]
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
    /// Number of months for which the usage of a month is kept after its end: 13 at first. If omitted, it stays unchanged.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub usage_months: Option<u32>,
    /// How tenants move between clusters.
    #[serde(skip_serializing_if = "is_default")]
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
            silent_after: doc.silent_after.map(duration_to_wire),
            request_window: doc.request_window.map(duration_to_wire),
            max_requests: doc.max_requests,
            usage_months: doc.usage_months,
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
            silent_after: wire.silent_after.as_ref().map(duration_from_wire),
            request_window: wire.request_window.as_ref().map(duration_from_wire),
            max_requests: wire.max_requests,
            usage_months: wire.usage_months,
            moves: Box::new(wire.moves.as_ref().map(Into::into).unwrap_or_default()),
            plans: Box::new(wire.plans.as_ref().map(Into::into).unwrap_or_default()),
        }
    }
}

//! The field `status.details` of a cluster's document.

use std::collections::BTreeMap;

use roadstead_api::v1;
use roadstead_api::v1::network_policies::Upheld;
use roadstead_documents::resources::PodSize;
use roadstead_documents::tenant::timestamp_from_wire;
use serde::Serialize;

/// `status.details` of a cluster's document.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct ClusterDetails {
    network_policies: Policies,
    growth: Growth,
    open_nodes: u32,
    zones: BTreeMap<String, u32>,
    taints: BTreeMap<String, u32>,
    pressure: Pressure,
}

/// Whether the cluster enforces network policies.
#[derive(Serialize)]
struct Policies {
    ingress: &'static str,
    egress: &'static str,
    #[serde(skip_serializing_if = "String::is_empty")]
    why: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    since: Option<String>,
}

/// Resources that autoscaled groups of nodes may still add.
#[derive(Serialize)]
struct Growth {
    room: PodSize,
    groups: Vec<Group>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Group {
    name: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    nodes: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    room: Option<PodSize>,
    held_back: bool,
}

/// Numbers of nodes with a pressure condition.
#[derive(Serialize)]
struct Pressure {
    memory: u32,
    disk: u32,
    pids: u32,
}

impl ClusterDetails {
    pub(super) fn of(details: &v1::ClusterDetails) -> Self {
        let policies = details.network_policies.clone().unwrap_or_default();
        let growth = details.growth.clone().unwrap_or_default();
        let counts = |counts: &[v1::NodeCount]| counts.iter().map(|count| (count.name.clone(), count.nodes)).collect();
        let group = |group: v1::GrowthGroup| Group {
            name: group.name,
            nodes: group.nodes,
            room: group.room.map(Into::into),
            held_back: group.held_back,
        };
        Self {
            network_policies: Policies {
                ingress: upheld(policies.ingress()),
                egress: upheld(policies.egress()),
                since: policies.since.as_ref().map(timestamp_from_wire),
                why: policies.why,
            },
            growth: Growth { room: growth.room.unwrap_or_default().into(), groups: growth.groups.into_iter().map(group).collect() },
            open_nodes: details.open_nodes,
            zones: counts(&details.zones),
            taints: counts(&details.taints),
            pressure: Pressure { memory: details.memory_pressure, disk: details.disk_pressure, pids: details.pid_pressure },
        }
    }
}

fn upheld(upheld: Upheld) -> &'static str {
    match upheld {
        Upheld::Unspecified => "Unknown",
        Upheld::Yes => "Enforced",
        Upheld::No => "NotEnforced",
    }
}

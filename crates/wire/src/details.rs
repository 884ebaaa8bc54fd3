//! Converts the details of a cluster.

use roadstead_api::v1;
use roadstead_api::v1::network_policies::Upheld as WireUpheld;
use roadstead_core::model::{ClusterDetails, Enforced, Growth, GrowthGroup, MAX_WHY_BYTES, NetworkPolicies, Pressure, Timestamp, one_line};

use crate::check::{At, Check};
use crate::values::{pod_size, wire_pod_size, wire_timestamp};

/// The details of a cluster, with the time at which the results for network policies last changed. Only the placement service knows
/// this time.
#[must_use]
pub fn wire(details: &ClusterDetails, policies_since: Option<Timestamp>) -> v1::ClusterDetails {
    let ClusterDetails { policies, growth, open_nodes, zones, taints, pressure } = details;
    let group = |group: &GrowthGroup| v1::GrowthGroup {
        name: group.name.clone(),
        nodes: group.nodes,
        room: group.room.as_ref().map(wire_pod_size),
        held_back: group.held_back,
    };
    let count = |(name, nodes): &(String, u32)| v1::NodeCount { name: name.clone(), nodes: *nodes };
    v1::ClusterDetails {
        network_policies: Some(v1::NetworkPolicies {
            ingress: wire_upheld(policies.ingress).into(),
            egress: wire_upheld(policies.egress).into(),
            why: one_line(&policies.why, MAX_WHY_BYTES),
            since: policies_since.map(wire_timestamp),
        }),
        growth: Some(v1::Growth { room: Some(wire_pod_size(&growth.room)), groups: growth.groups.iter().map(group).collect() }),
        open_nodes: *open_nodes,
        zones: zones.iter().map(count).collect(),
        taints: taints.iter().map(count).collect(),
        memory_pressure: pressure.memory,
        disk_pressure: pressure.disk,
        pid_pressure: pressure.pids,
    }
}

fn wire_upheld(upheld: Enforced) -> WireUpheld {
    match upheld {
        Enforced::Unknown => WireUpheld::Unspecified,
        Enforced::Yes => WireUpheld::Yes,
        Enforced::No => WireUpheld::No,
    }
}

/// The details that an agent reports. Only invalid amounts are refused. Invalid texts are shortened instead, because they are only
/// displayed.
pub fn details(check: &mut Check, at: At<'_>, wire: &v1::ClusterDetails) -> Option<ClusterDetails> {
    let growth = check.optional(at.field("growth"), wire.growth.as_ref(), growth);
    let count = |count: &v1::NodeCount| (count.name.clone(), count.nodes);
    let details = ClusterDetails {
        policies: wire.network_policies.as_ref().map(policies).unwrap_or_default(),
        growth: growth?.unwrap_or_default(),
        open_nodes: wire.open_nodes,
        zones: wire.zones.iter().map(count).collect(),
        taints: wire.taints.iter().map(count).collect(),
        pressure: Pressure { memory: wire.memory_pressure, disk: wire.disk_pressure, pids: wire.pid_pressure },
    };
    Some(details.bounded())
}

fn policies(wire: &v1::NetworkPolicies) -> NetworkPolicies {
    let upheld = |upheld| match upheld {
        WireUpheld::Unspecified => Enforced::Unknown,
        WireUpheld::Yes => Enforced::Yes,
        WireUpheld::No => Enforced::No,
    };
    NetworkPolicies { ingress: upheld(wire.ingress()), egress: upheld(wire.egress()), why: wire.why.clone() }
}

fn growth(check: &mut Check, at: At<'_>, wire: &v1::Growth) -> Option<Growth> {
    let room = pod_size(check, at.field("room"), wire.room.as_ref());
    let mut groups = Vec::with_capacity(wire.groups.len());
    for (index, group) in wire.groups.iter().enumerate() {
        let list = at.field("groups");
        let room = check.optional(list.item(index).field("room"), group.room.as_ref(), |check, at, room| pod_size(check, at, Some(room)));
        groups.push(GrowthGroup { name: group.name.clone(), nodes: group.nodes, room: room?, held_back: group.held_back });
    }
    Some(Growth { room: room?, groups })
}

#[cfg(test)]
mod tests {
    use roadstead_core::model::{MAX_DETAIL_BYTES, MAX_DETAILS};

    use super::*;

    fn read(wire: &v1::ClusterDetails) -> ClusterDetails {
        let mut check = Check::default();
        let details = details(&mut check, At::Top("details"), wire);
        check.finish(details).expect("the details are valid")
    }

    #[test]
    fn details_are_accepted_with_any_names() {
        let group = |name: &str| v1::GrowthGroup { name: name.to_owned(), nodes: Some(2), room: None, held_back: false };
        let count = |name: &str| v1::NodeCount { name: name.to_owned(), nodes: 1 };
        let long = |start: &str| format!("{start}{}", "x".repeat(300));
        let policies = v1::NetworkPolicies { ingress: WireUpheld::Yes.into(), egress: 99, why: "two\nlines".to_owned(), since: None };
        let kept = read(&v1::ClusterDetails {
            network_policies: Some(policies),
            growth: Some(v1::Growth { room: None, groups: vec![group("apps"), group("apps"), group("a\nb")] }),
            zones: (0..=MAX_DETAILS).map(|number| count(&number.to_string())).collect(),
            taints: vec![count(&long("a")), count(&long("b"))],
            ..Default::default()
        });
        let NetworkPolicies { ingress, egress, why } = kept.policies;
        assert_eq!((ingress, egress, why.as_str()), (Enforced::Yes, Enforced::Unknown, "two lines"));
        let groups: Vec<_> = kept.growth.groups.iter().map(|group| (group.name.as_str(), group.nodes)).collect();
        assert_eq!(groups, [("apps", Some(4)), ("a b", Some(2))]);
        assert_eq!(kept.zones.len(), MAX_DETAILS);
        assert_eq!(kept.taints.iter().map(|(name, nodes)| (name.len(), *nodes)).collect::<Vec<_>>(), [(MAX_DETAIL_BYTES, 2)]);
    }

    #[test]
    fn invalid_amount_is_refused_with_its_field() {
        let room = Some(v1::PodSize { cpu_millicores: u64::MAX, memory_bytes: 0 });
        let groups = vec![v1::GrowthGroup { room, ..Default::default() }];
        let wire = v1::ClusterDetails { growth: Some(v1::Growth { room: None, groups }), ..Default::default() };
        let mut check = Check::default();
        assert_eq!(details(&mut check, At::Top("details"), &wire), None);
        let refused = format!("{:?}", check.finish(None::<()>).expect_err("the amount is too large"));
        assert!(refused.contains("details.growth.groups[0].room.cpu_millicores"), "{refused}");
    }
}

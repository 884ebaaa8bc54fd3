//! Adds a rejected hostname and an affinity term for a tenant of one owner to a log. Requires level 12.

use std::sync::Arc;

use roadstead_core::model::{AffinityKind, AffinityTarget, AffinityTerm, Ask, Constraints, TenantSpec, TopologyKey};

use crate::common::*;

/// Two owners ask for the same hostname in one entry.
pub(super) fn compete_for_a_hostname(fleet: &mut Fleet) {
    fleet.add_cluster(cluster("hosts", 2), 1000);
    let requests = ["first", "second"].map(|tenant| {
        let target = AffinityTarget::TenantOf(name("absent"), owner(tenant));
        let affinity = vec![AffinityTerm { kind: AffinityKind::Apart, target, topology: TopologyKey::Cluster }];
        let constraints = Arc::new(Constraints { affinity, ..Constraints::default() });
        let spec =
            TenantSpec { owner: owner(tenant), hostnames: vec!["shop.example".to_owned()], constraints, ..spec(&format!("{tenant}-host")) };
        fleet.request(Ask::AdoptTenant { spec: Box::new(spec), cluster: name("hosts"), shard: None })
    });
    fleet.batch(requests.into());
    assert!(fleet.state.has_tenant("first-host") && !fleet.state.has_tenant("second-host"));
}

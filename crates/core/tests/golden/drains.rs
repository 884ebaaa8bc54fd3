//! The part of the golden log about the settings of drains, and about tenants that move together. Requires level 12.

use roadstead_core::model::drain::DrainOrder;
use roadstead_core::model::group::GroupRequest;
use roadstead_core::model::migration::{Control, MoveOptions, MoverSupport};
use roadstead_core::model::shared_storage::Way;
use roadstead_core::model::{AffinityKind, AffinityTarget, AffinityTerm, Ask, Constraints, Millis, TenantSpec, TopologyKey};

use crate::common::*;

/// Adds a group whose move an operator aborts, and a drain with a soak time.
pub(crate) fn drain_and_move_together(fleet: &mut Fleet) {
    for added in ["left", "entered"] {
        fleet.add_cluster(cluster(added, 20), 10_000);
        fleet.must(copy_report(added, Some(MoverSupport::default()), Vec::new()));
    }
    let term = AffinityTerm { kind: AffinityKind::Together, target: AffinityTarget::Tenant(name("app")), topology: TopologyKey::Cluster };
    for (tenant, affinity) in [("app", Vec::new()), ("db", vec![term])] {
        let spec =
            TenantSpec { owner: owner("pairs"), constraints: Constraints { affinity, ..Constraints::default() }.into(), ..spec(tenant) };
        fleet.must(Ask::AdoptTenant { spec: Box::new(spec), cluster: name("left"), shard: None });
    }
    let (with, to, options) = (vec![name("db")], Some(name("entered")), MoveOptions::default());
    fleet.must(Ask::MoveGroup(Box::new(GroupRequest { name: name("app"), with, to, options, way: None })));
    fleet.must(Ask::ControlMigration { name: name("db"), control: Control::Abort });
    fleet.must(Ask::Drain(DrainOrder::V1 { name: name("left"), way: Some(Way::Copy), soak: Some(Millis(1000)), resumes: false }));
}

//! The part of the golden log about a tenant that moves on in its soak time. Requires level 12.

use roadstead_core::model::migration::{Control, MoveOptions, MoverSupport, Stage};
use roadstead_core::model::{Ask, ObservedPhase, TenantSpec};

use crate::common::*;

/// Adds a tenant that leaves two old copies, and whose third move an operator aborts.
pub(crate) fn move_on(fleet: &mut Fleet) {
    fleet.limit_moves(UNLIMITED_MOVES);
    for added in ["first", "second", "third", "fourth"] {
        fleet.add_cluster(cluster(added, 20), 10_000);
        fleet.must(copy_report(added, Some(MoverSupport::default()), Vec::new()));
    }
    let spec = Box::new(TenantSpec { owner: owner("nomads"), ..spec("nomad") });
    fleet.must(Ask::AdoptTenant { spec, cluster: name("first"), shard: None });
    fleet.observe("nomad", ObservedPhase::Running);
    fleet.report_facts("nomad", &[("data", 1)], None);
    for (target, stage) in [("second", Stage::Soak), ("third", Stage::Soak), ("fourth", Stage::PreCopy)] {
        fleet.must(Ask::MoveTenant { name: name("nomad"), to: Some(name(target)), options: MoveOptions::default() });
        carry(fleet, "nomad", stage);
    }
    fleet.must(Ask::ControlMigration { name: name("nomad"), control: Control::Abort });
    assert_eq!(fleet.tenant("nomad").old_copies.len(), 2);
}

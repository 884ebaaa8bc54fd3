//! The part of the golden log about deadlines and measured stops. Requires level 13.

use roadstead_core::model::migration::{MoveOptions, Stage};
use roadstead_core::model::{Ask, Millis, MovePolicy, ObservedPhase, Served, TenantSpec};

use crate::common::*;

/// Adds a policy with a deadline, an entry with an issuer, and a tenant whose first stop is measured and whose second stop misses its deadline.
pub(crate) fn bound_stops(fleet: &mut Fleet) {
    let moves = MovePolicy { deadline: Some(Millis::from_secs(60)), needs_gate: true, at_once: UNLIMITED_MOVES, ..MovePolicy::DEFAULT };
    fleet.must(Ask::PutWholePolicy { spec: Box::new(fleet.state.policy().spec.clone()), moves: Box::new(moves), expected: None });
    let spec = Box::new(TenantSpec { owner: owner("nomads"), ..spec("prompt") });
    fleet.must(Ask::AdoptTenant { spec, cluster: name("first"), shard: None });
    fleet.observe("prompt", ObservedPhase::Running);
    fleet.must(report_support("first", Served::Certificates, &[(name("shop"), Served::Routes)]));
    let options = MoveOptions { deadline: Some(Millis::from_secs(2)), ..MoveOptions::default() };
    for (target, stage) in [("second", Stage::Soak), ("third", Stage::Quiesce)] {
        fleet.must(Ask::MoveTenant { name: name("prompt"), to: Some(name(target)), options: options.clone() });
        carry(fleet, "prompt", stage);
    }
    fleet.time = fleet.time.after(Millis::from_secs(2));
    fleet.settle();
    assert!(matches!(fleet.tenant("prompt").phase, roadstead_core::model::Phase::Moving(moving) if moving.stage == Stage::RollBack));
}

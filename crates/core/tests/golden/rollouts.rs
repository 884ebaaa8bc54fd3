//! The part of the golden log about roll-outs.

use roadstead_core::model::rollout::{ReadyReport, ReadyTenant, RolloutControl, RolloutOptions, RolloutState};
use roadstead_core::model::{Ask, ClassVersion, Desired, FeatureLevel, RolloutAsk, TenantSpec, TroubleKind};
use roadstead_core::rules::rollout::{select, select_undo};

use crate::common::*;

/// Adds a roll-out that skips a tenant, stops, is resumed and is undone, and an update that overrides the undo. Requires level 10.
pub(crate) fn roll_out(fleet: &mut Fleet) {
    let blog = |tenant: &str, version: &str| Box::new(TenantSpec { class: name("blog"), version: version.to_owned(), ..spec(tenant) });
    for version in ["1", "2"] {
        fleet.must(Ask::PutClass { class: Box::new(ClassVersion { name: name("blog"), ..class(version, 10) }) });
    }
    for tenant in ["blog-a", "blog-b", "blog-c"] {
        fleet.must(Ask::AdoptTenant { spec: blog(tenant, "1"), cluster: name("c0"), shard: None });
    }
    let options =
        RolloutOptions { cohorts: ["owner:acme", "100%"].map(|text| text.parse().expect("a cohort")).into(), ..Default::default() };
    let refusal = |spec: &TenantSpec| (spec.name == name("blog-c")).then(|| "a value is unknown".to_owned());
    let start = select(&fleet.state, &name("blog"), "2", options, refusal).expect("a selection");
    fleet.must(Ask::Rollout(RolloutAsk::Start(Box::new(start))));
    fleet.settle();
    let ready = fleet.tenant("blog-a");
    let tenants = vec![ReadyTenant { id: ready.id, epoch: ready.phase.binding().expect("bound").epoch, version: "2".to_owned() }];
    fleet.must(Ask::Rollout(RolloutAsk::Ready(Box::new(ReadyReport { cluster: name("c0"), uid: "uid-c0".to_owned(), tenants }))));
    fleet.report_facts("blog-b", &[], Some((TroubleKind::Blocked, "the image does not exist")));
    fleet.settle();
    assert_eq!(fleet.state.rollout_of("blog").expect("a roll-out").state, RolloutState::Stopped);
    fleet.must(Ask::Rollout(RolloutAsk::Control { class: name("blog"), control: RolloutControl::Resume }));
    fleet.settle();
    let undo = select_undo(&fleet.state, fleet.state.rollout_of("blog").expect("a roll-out"), |_| None);
    fleet.must(Ask::Rollout(RolloutAsk::Start(Box::new(undo))));
    fleet.settle();
    let update = Ask::UpdateTenant { spec: blog("blog-a", "2"), expected: None };
    fleet.refused(update.clone());
    fleet.must(Ask::Rollout(RolloutAsk::Override(Box::new(update))));
    fleet.settle();
    if fleet.state.level() >= FeatureLevel::FAILED_VERSIONS {
        retry_undone_version(fleet);
    }
}

/// Adds a retry of the undone version. It stops because its canary is hibernated, and is resumed twice: with the canary woken, and without.
fn retry_undone_version(fleet: &mut Fleet) {
    let control = |control| Ask::Rollout(RolloutAsk::Control { class: name("blog"), control });
    fleet.must(control(RolloutControl::Abort));
    fleet.report_facts("blog-b", &[], None);
    let options = RolloutOptions { cohorts: ["50%", "100%"].map(|text| text.parse().expect("a cohort")).into(), ..Default::default() };
    let start = Box::new(select(&fleet.state, &name("blog"), "2", options, |_| None).expect("a selection"));
    fleet.refused(Ask::Rollout(RolloutAsk::Start(start.clone())));
    fleet.must(Ask::Rollout(RolloutAsk::Retry(start)));
    fleet.settle();
    let [canary, other] = if fleet.tenant("blog-b").spec.version == "2" { ["blog-b", "blog-c"] } else { ["blog-c", "blog-b"] };
    let (idle, binding) = (fleet.tenant(canary).id, fleet.tenant(canary).phase.binding().expect("bound"));
    let tenants = vec![ReadyTenant { id: idle, epoch: binding.epoch, version: "2".to_owned() }];
    fleet.must(Ask::Rollout(RolloutAsk::Idle(Box::new(ReadyReport { cluster: name("c0"), uid: "uid-c0".to_owned(), tenants }))));
    fleet.settle();
    for desired in [Desired::Hibernated, Desired::Running, Desired::Hibernated] {
        let spec = Box::new(TenantSpec { desired, ..fleet.tenant(canary).spec });
        fleet.must(Ask::UpdateTenant { spec, expected: None });
        fleet.must(control(RolloutControl::Resume));
        fleet.settle();
    }
    assert_eq!(fleet.state.rollout_of("blog").expect("a roll-out").state, RolloutState::Stopped);
    fleet.must(control(RolloutControl::Resume));
    fleet.settle();
    assert_eq!(fleet.tenant(other).spec.version, "2");
}

//! Clusters that go on forwarding after the soak time, because requests still arrive.

use super::*;

const QUIET: Option<Millis> = Some(Millis::from_secs(FIRST_SOAK));

/// Like [`soaking`], with the address `c1.example` in `c1`.
fn forwarding_in_soak() -> Fleet {
    let mut fleet = Fleet::with_clusters(6, 10, 1000);
    fleet.command(Command::RaiseLevel { level: FeatureLevel::BOUNDED_STOPS });
    fleet.must(report_entry("c1", "c1.example"));
    begin_soak(fleet)
}

fn end_soak(fleet: &mut Fleet) {
    pass(fleet, FIRST_SOAK);
    report_in(fleet, "c1", Running);
    assert_eq!(role_in(fleet, "c0"), Some(Role::Absent));
}

fn quiet_time(fleet: &Fleet) -> Option<Millis> {
    intent_in(fleet, "c0").expect("the source").quiet_time()
}

#[test]
fn a_migration_ends_while_its_source_still_forwards() {
    let mut fleet = forwarding_in_soak();
    end_soak(&mut fleet);
    assert_eq!((quiet_time(&fleet), stage_of(&fleet, "a")), (QUIET, Some(Stage::Cleanup)));
    report_forwarding(&mut fleet, "c0");
    assert_eq!((quiet_time(&fleet), stage_of(&fleet, "a"), used(&fleet, "c0").0), (QUIET, None, 0));
    assert!(
        copy_of(&fleet.state).tenant("a").expect("stored").old_copies.iter().any(|copy| copy.only_forwards() && Some(copy.soak) == QUIET)
    );
    assert!(refusal(&mut fleet, move_to("c0", 10)).contains("still forwards requests; end that first"));
    report_in(&mut fleet, "c0", Absent);
    assert_eq!(intent_in(&fleet, "c0"), None);
}

#[test]
fn forwarding_follows_a_tenant_that_moves_on_or_is_hibernated() {
    let mut fleet = forwarding_in_soak();
    end_soak(&mut fleet);
    report_forwarding(&mut fleet, "c0");
    fleet.must(report_entry("c2", "c2.example"));
    move_on(&mut fleet, "c2", 10, Stage::Soak);
    fleet.must(update(TenantSpec { desired: Desired::Hibernated, ..fleet.tenant("a").spec }));
    assert_eq!(intent_in(&fleet, "c0").expect("an old copy").forward_to(), Some(&["c2.example".to_owned()][..]));
}

#[test]
fn an_operator_or_a_deletion_ends_the_forwarding_at_any_time() {
    for ask in [control(Control::EndSoak), Ask::ReleaseTenant { name: name("a"), purge: false, expected: None }] {
        for has_reported in [false, true] {
            let mut fleet = forwarding_in_soak();
            end_soak(&mut fleet);
            if has_reported {
                report_forwarding(&mut fleet, "c0");
            }
            let before = fleet.state.generation(id_of(&fleet, "c0"));
            fleet.must(ask.clone());
            assert_eq!(intent_in(&fleet, "c0").expect("the source").forward_to(), None);
            assert!(fleet.state.generation(id_of(&fleet, "c0")) > before);
        }
    }
}

#[test]
fn forwarding_ends_with_the_soak_time_while_an_earlier_release_may_lead() {
    let mut fleet = soaking();
    end_soak(&mut fleet);
    assert_eq!(quiet_time(&fleet), None);
}

#[test]
fn forwarding_follows_a_failover() {
    use roadstead_core::model::plan::{PlanControl, Purpose};
    let mut fleet = forwarding_in_soak();
    end_soak(&mut fleet);
    report_forwarding(&mut fleet, "c0");
    for cluster in ["c0", "c3", "c4", "c5"] {
        fleet.must(Ask::CordonCluster { name: name(cluster), cordoned: true });
    }
    fleet.must(report_entry("c2", "c2.example"));
    failures::silence(&mut fleet, "c1");
    fleet.must(plan_fleet::store(plan_fleet::made(&fleet, Purpose::Failover { cluster: name("c1") })));
    fleet.must(plan_fleet::control("p", PlanControl::FailOver { accepts_loss: true }));
    plan_fleet::act(&mut fleet);
    assert_eq!(intent_in(&fleet, "c0").expect("an old copy").forward_to(), Some(&["c2.example".to_owned()][..]));
}

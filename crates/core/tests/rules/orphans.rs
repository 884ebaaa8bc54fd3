//! Tests of what an orphan prevents: new tenants with its name, moves into its cluster, and the deletion of that cluster.

use super::moving_fleet::cluster_of;
use super::plan_fleet::{act, fleet_with};
use super::restore_fleet::{epoch_of, report_all, report_rest, restore};
use crate::common::*;
use roadstead_core::model::ObservedPhase::Running;
use roadstead_core::model::migration::Side;
use roadstead_core::model::orphans::OrphansReport;
use roadstead_core::model::{Ask, ClusterInfo, Epoch, Observation, TenantId};
use roadstead_core::schedule::describe_reason;

fn report_orphans(fleet: &mut Fleet, orphans: &[(&str, TenantId)]) {
    let namespaces = orphans.iter().map(|(tenant, id)| format!("{tenant:.46}-{id}")).collect();
    fleet.must(Ask::ReportOrphans(Box::new(OrphansReport::V1 { cluster: name("c0"), uid: "uid-c0".to_owned(), namespaces })));
    fleet.settle();
}

fn is_placed(fleet: &Fleet, tenant: &str) -> bool {
    fleet.check();
    fleet.tenant(tenant).phase.binding().is_some()
}

#[test]
fn a_tenant_that_a_restore_has_lost_is_not_created_again_until_its_orphan_is_deleted() {
    let (mut fleet, long) = (restore(&Fleet::at_newest_level()), "x".repeat(60));
    report_orphans(&mut fleet, &[("shop", TenantId(1)), (&long, TenantId(2))]);
    report_rest(&mut fleet);
    fleet.place("shop");
    fleet.place(&long);
    fleet.place("shop-2");
    fleet.settle();
    assert_eq!(["shop", &long, "shop-2"].map(|tenant| is_placed(&fleet, tenant)), [false, false, true]);
    assert!(describe_reason(&fleet.tenant("shop").reason, &|_| String::new()).contains("orphan"));
    report_orphans(&mut fleet, &[(&long, TenantId(2))]);
    assert_eq!(["shop", &long].map(|tenant| is_placed(&fleet, tenant)), [true, false]);
}

#[test]
fn an_orphan_that_no_restore_has_caused_holds_no_tenant_back() {
    let mut fleet = Fleet::at_newest_level();
    report_orphans(&mut fleet, &[("a", TenantId(7))]);
    fleet.place("a");
    assert!(is_placed(&fleet, "a"));
}

#[test]
fn a_cluster_whose_agent_reports_orphans_is_deleted_only_by_forgetting_it() {
    let mut fleet = Fleet::at_newest_level();
    let info = Some(ClusterInfo { orphans: 1, ..ClusterInfo::default() });
    fleet.must(Ask::Observe(Box::new(Observation { report: report("c0", None, Vec::new()), tenants: Vec::new(), info })));
    assert!(fleet.refused(Ask::DeleteCluster { name: name("c0"), forget: false }).to_string().contains("it has 1 orphans"));
    fleet.must(Ask::DeleteCluster { name: name("c0"), forget: true });
}

#[test]
fn a_drain_chooses_the_cluster_that_may_have_the_tenants_orphan_last() {
    let target = |orphans, cordoned: &[&str]| {
        let mut fleet = restore(&fleet_with(&[("a", "c0")]));
        let later = Epoch { index: 1000, ..epoch_of(&fleet, "a") };
        report_all(&mut fleet, "c1", &[("a", later, Running)]);
        report_rest(&mut fleet);
        fleet.observe("a", Running);
        let info = Some(ClusterInfo { orphans, ..ClusterInfo::default() });
        fleet.must(Ask::Observe(Box::new(Observation { report: report("c0", None, Vec::new()), tenants: Vec::new(), info })));
        for cluster in cordoned {
            fleet.must(Ask::CordonCluster { name: name(cluster), cordoned: true });
        }
        fleet.must(Ask::DrainCluster { name: name("c1"), stop: false });
        act(&mut fleet);
        cluster_of(&fleet, Side::Target)
    };
    assert_eq!([target(0, &["c3"]), target(1, &["c3"]), target(1, &["c2", "c3"])], ["c0", "c2", "c0"]);
}

//! After a restore into a new group, the service waits for the clusters and nodes that were rented after the backup.

use roadstead_core::model::ObservedPhase::Running;
use roadstead_core::model::capacity::OrderStage::{Found, Ordered, Ready, Released};
use roadstead_core::model::capacity::{CapacityAsk, Cloud, Progress};
use roadstead_core::model::{Ask, Incarnation, Rejection};

use super::plan_fleet::home_of;
use super::renting_fleet::*;
use super::restore_fleet::*;
use crate::common::*;

fn confirm(fleet: &mut Fleet, incarnation: u16) {
    fleet.must(Ask::Capacity(CapacityAsk::ConfirmOrders { incarnation: Incarnation(incarnation) }));
}

#[test]
fn a_tenant_in_a_cluster_that_was_rented_after_the_backup_is_not_placed_again() {
    let mut backup = full_fleet(cloud());
    backup.place("a");
    let mut later = backup.clone();
    pass(&mut later, 1);
    deliver(&mut later, "aws-1");
    let mut fleet = restore(&backup);
    // The own cluster has got room for the tenant.
    fleet.must(Ask::Report(Box::new(report("c0", Some(capacity(1000)), Vec::new()))));
    report_rest(&mut fleet);
    pass(&mut fleet, HOUR_S);
    assert_eq!((fleet.state.pending_count(), fleet.state.awaits_rented_clusters()), (1, true));
    fleet.must(provider_report("aws-1", Progress::Joining, 1));
    confirm(&mut fleet, 1);
    pass(&mut fleet, HOUR_S);
    assert_eq!((fleet.state.pending_count(), fleet.state.fenced_count()), (1, 1), "the agent of the found cluster is awaited");
    report_all(&mut fleet, "aws-1", &[("a", epoch_of(&later, "a"), Running)]);
    pass(&mut fleet, 1);
    assert_eq!((home_of(&fleet, "a"), orders(&fleet)), ("aws-1".to_owned(), vec![("aws-1", Found, 1)]));
}

#[test]
fn a_cluster_keeps_the_nodes_that_it_got_after_the_backup_until_they_are_unneeded() {
    let mut fleet = restore(&spilled_fleet(cloud(), 1));
    fleet.must(provider_report("aws-1", Progress::Ready, 3));
    confirm(&mut fleet, 1);
    pass(&mut fleet, HOUR_S);
    assert_eq!(orders(&fleet), [("aws-1", Ready, 3)]);
    report_rest(&mut fleet);
    pass(&mut fleet, 1);
    assert_eq!(orders(&fleet), [("aws-1", Ready, 3)]);
    pass(&mut fleet, 600);
    assert_eq!(orders(&fleet), [("aws-1", Ready, 1)]);
}

#[test]
fn only_a_list_from_after_the_restore_or_a_waiver_of_all_reports_ends_the_wait() {
    let mut fleet = restore(&full_fleet(cloud()));
    confirm(&mut fleet, 0);
    fleet.must(Ask::WaiveFence { cluster: Some(name("c0")) });
    assert_eq!(fleet.refused(place(spec("a"))), Rejection::Fenced { waiting: 1 });
    fleet.must(Ask::WaiveFence { cluster: None });
    fleet.place("a");
}

#[test]
fn a_waiver_also_keeps_the_nodes_that_were_reported() {
    let mut fleet = restore(&spilled_fleet(cloud(), 1));
    fleet.must(provider_report("aws-1", Progress::Ready, 3));
    fleet.must(Ask::WaiveFence { cluster: None });
    assert_eq!(orders(&fleet), [("aws-1", Ready, 3)]);
}

#[test]
fn a_rented_cluster_whose_report_was_waived_is_not_released() {
    let mut backup = spilled_fleet(cloud(), 1);
    leave(&mut backup, "t-0");
    let mut fleet = restore(&backup);
    fleet.must(Ask::WaiveFence { cluster: None });
    pass(&mut fleet, 1);
    pass(&mut fleet, HOUR_S);
    assert_eq!(orders(&fleet), [("aws-1", Ready, 1)], "tenants may have moved there since the backup");
    report_all(&mut fleet, "aws-1", &[]);
    pass(&mut fleet, 1);
    pass(&mut fleet, HOUR_S);
    assert_ne!(orders(&fleet), [("aws-1", Ready, 1)]);
}

#[test]
fn a_pool_that_only_forecasts_causes_no_wait() {
    assert!(!restore(&full_fleet(Cloud { is_forecast_only: true, ..cloud() })).state.awaits_rented_clusters());
}

#[test]
fn a_pool_that_the_backup_lacks_is_awaited_if_it_is_declared_before_the_restore_or_during_the_wait() {
    let backup = Fleet::at_newest_level();
    assert!(restore_into(&full_fleet(cloud()), &backup).state.awaits_rented_clusters());
    let mut fleet = restore(&backup);
    assert!(!fleet.state.awaits_rented_clusters());
    fleet.must(put_cloud("aws", Some(cloud())));
    assert!(fleet.state.awaits_rented_clusters());
}

#[test]
fn an_order_of_the_backup_that_has_no_cluster_ends() {
    let mut backup = full_fleet(cloud());
    backup.place("a");
    pass(&mut backup, 1);
    let mut fleet = restore(&backup);
    assert_eq!(orders(&fleet), [("aws-1", Ordered, 1)]);
    fleet.must(provider_report("aws-2", Progress::Joining, 1));
    confirm(&mut fleet, 1);
    assert_eq!(orders(&fleet), [("aws-1", Released, 1), ("aws-2", Found, 1)]);
}

//! Tests of the labels of tenants.

use roadstead_core::model::rollout::RolloutOptions;
use roadstead_core::model::sleep::Activity;
use roadstead_core::model::{Ask, Command, FeatureLevel, Labels, ObservedPhase, Rejection, TenantSpec};
use roadstead_core::rules::intent::for_cluster;
use roadstead_core::rules::rollout::select;

use crate::common::backends::labels;
use crate::common::*;

fn labelled() -> Fleet {
    let mut fleet = Fleet::at_newest_level();
    fleet.must(place(TenantSpec { labels: labels("plan=pro"), ..spec("a") }));
    fleet
}

#[test]
fn an_update_without_labels_keeps_even_those_that_are_in_flight() {
    let mut fleet = labelled();
    let relabel = fleet.edit("a", |spec| spec.labels = labels("plan=free"));
    let unaware = fleet.edit("a", |spec| (spec.labels, spec.priority) = (Labels::default(), 5));
    fleet.batch(vec![fleet.request(relabel), fleet.request(unaware.clone())]);
    assert_eq!((fleet.tenant("a").spec.labels, fleet.tenant("a").spec.priority), (labels("plan=free"), 5));
    let entries = fleet.log.len();
    fleet.must(unaware);
    assert_eq!(fleet.log.len(), entries, "a repetition changes nothing");
    fleet.must(fleet.edit("a", |spec| spec.labels = Labels::removal()));
    assert_eq!(fleet.tenant("a").spec.labels, Labels::default());
    fleet.check();
}

#[test]
fn a_change_of_labels_leaves_the_intent_and_the_sleep_as_they_are() {
    let mut fleet = labelled();
    fleet.observe("a", ObservedPhase::Running);
    fleet.report_sleep("a", Activity::Asleep);
    let cluster = fleet.tenant("a").phase.binding().expect("placed").cluster;
    let before = for_cluster(&fleet.state, cluster).tenants;
    fleet.must(fleet.edit("a", |spec| spec.labels = labels("plan=free")));
    assert!(before[0].sleep.is_asleep);
    assert_eq!(for_cluster(&fleet.state, cluster).tenants, before);
}

#[test]
fn a_cohort_selects_tenants_by_their_own_label() {
    let mut fleet = labelled();
    fleet.place("b");
    fleet.must(Ask::PutClass { class: Box::new(class("2", 100)) });
    let members = |cohort: &str| {
        let options = RolloutOptions { cohorts: vec![cohort.parse().expect("a cohort")], ..RolloutOptions::default() };
        select(&fleet.state, &name("shop"), "2", options, |_| None).ok().map(|start| Vec::from_iter(start.members.iter().map(|it| it.id)))
    };
    assert_eq!(members("tenant-label:plan=pro"), Some(vec![fleet.tenant("a").id]));
    assert_eq!([members("tenant-label:plan=free"), members("label:plan=pro")], [None, None]);
}

#[test]
fn labels_are_refused_until_all_replicas_know_them() {
    let mut fleet = Fleet::with_clusters(1, 10, 1000);
    fleet.command(Command::RaiseLevel { level: FeatureLevel(25) });
    let refused = fleet.refused(place(TenantSpec { labels: labels("plan=pro"), ..spec("a") }));
    assert!(matches!(refused, Rejection::Invalid { field, .. } if field == "spec.labels"));
}

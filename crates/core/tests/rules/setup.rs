//! Settings of agents, and which clusters get the credentials of stores.

use proptest::prelude::*;
use roadstead_core::model::backup::BackupCommand;
use roadstead_core::model::setup::MAX_COPIES;
use roadstead_core::model::{Ask, Command, FeatureLevel};
use roadstead_core::rules::setup::{clusters_without, credentials_for, first_recipients, is_out_of_reach};

use crate::common::setup::*;
use crate::common::*;

/// The clusters with copies.
fn holders(fleet: &Fleet) -> Vec<u8> {
    fleet.state.credentials_of(&name("bucket")).iter().flat_map(|given| &given.copies).map(|copy| copy.key.0[0]).collect()
}

/// Whether a cluster's agent gets a copy, and for which clusters it should make one.
fn intent(fleet: &Fleet, cluster: &str) -> Option<(bool, Vec<u8>)> {
    let found = credentials_for(&fleet.state, fleet.state.cluster(cluster)?.id).pop()?;
    Some((found.copy.is_some(), found.wanted.iter().map(|key| key.0[0]).collect()))
}

#[test]
fn later_clusters_with_movers_get_the_present_credentials_from_a_cluster_that_has_them() {
    let mut fleet = Fleet::at_newest_level();
    fleet.must(put_bucket());
    assert!(first_recipients(&fleet.state, &name("bucket")).unwrap_err().to_string().contains("--moves"));
    add_keyed_cluster(&mut fleet, 1, true);
    fleet.must(give_credentials(&[1]));
    let old = fleet.state.revision();
    fleet.must(give_credentials(&[1]));
    let version = fleet.state.revision();
    [(2, true), (3, false), (4, true)].into_iter().for_each(|(number, has_movers)| add_keyed_cluster(&mut fleet, number, has_movers));
    assert_eq!(["k1", "k2", "k3"].map(|it| intent(&fleet, it)), [Some((true, vec![2, 4])), Some((false, Vec::new())), None]);

    for ignored in [share_credentials(1, old, &[2]), share_credentials(4, version, &[2]), share_credentials(1, version, &[1, 3, 9])] {
        fleet.must(ignored);
        assert_eq!(holders(&fleet), [1]);
    }
    fleet.must(share_credentials(1, version, &[2, 2]));
    fleet.must(Ask::DeleteCluster { name: name("k1"), forget: false });
    fleet.must(share_credentials(2, version, &[4]));
    assert_eq!(holders(&fleet), [2, 4]);

    add_keyed_cluster(&mut fleet, 5, true);
    for cluster in ["k2", "k4"] {
        assert!(!is_out_of_reach(&fleet.state, fleet.state.credentials_of(&name("bucket")).unwrap()));
        fleet.command(Command::MarkSilent { cluster: fleet.state.cluster(cluster).unwrap().id });
    }
    assert!(is_out_of_reach(&fleet.state, fleet.state.credentials_of(&name("bucket")).unwrap()));
    fleet.must(backups::ask(BackupCommand::DeleteStore(name("bucket"))));
    fleet.must(put_bucket());
    assert_eq!(holders(&fleet), [0; 0]);
    fleet.check();
}

/// What a cluster's agent would report now, if it has the credentials.
fn copies_from(fleet: &Fleet, number: u8) -> Option<Ask> {
    let (_, wanted) = intent(fleet, &format!("k{number}")).filter(|(has_copy, _)| *has_copy)?;
    Some(share_credentials(number, fleet.state.credentials_of(&name("bucket"))?.version, &wanted))
}

proptest! {
    /// Cluster 0 has no movers. Reports arrive late, also after new credentials.
    #[test]
    fn credentials_reach_every_cluster_with_movers_or_are_asked_for_again(steps in prop::collection::vec((0..5, 0..5u8), 0..40)) {
        let (mut fleet, mut late) = (Fleet::at_newest_level(), Vec::new());
        fleet.must(put_bucket());
        for (step, number) in steps {
            let own = name(&format!("k{number}"));
            let ask = match step {
                0 if fleet.state.cluster(own.as_str()).is_none() => {
                    add_keyed_cluster(&mut fleet, number, number != 0);
                    None
                }
                1 => Some(Ask::DeleteCluster { name: own, forget: false }),
                2 => first_recipients(&fleet.state, &name("bucket")).ok().map(|keys| give_credentials(&[keys[0].0[0]])),
                3 => late.pop(),
                _ => {
                    late.extend(copies_from(&fleet, number));
                    None
                }
            };
            ask.map(|ask| fleet.ask(ask));
            fleet.check();
            prop_assert!(!holders(&fleet).contains(&0));
        }
        if let Some(ask) = (0..5).find_map(|number| copies_from(&fleet, number)) {
            fleet.must(ask);
        }
        if let Some(given) = fleet.state.credentials_of(&name("bucket")) {
            prop_assert_eq!(clusters_without(&fleet.state, given).next().is_some(), is_out_of_reach(&fleet.state, given));
        }
    }
}

#[test]
fn an_older_agent_neither_has_the_credentials_nor_passes_them_on() {
    let mut fleet = Fleet::at_newest_level();
    fleet.must(put_bucket());
    [1, 2].into_iter().for_each(|number| add_keyed_cluster(&mut fleet, number, true));
    fleet.must(give_credentials(&[1]));
    fleet.must(report_settings("k1", ""));
    let given = fleet.state.credentials_of(&name("bucket")).unwrap();
    assert!(is_out_of_reach(&fleet.state, given) && clusters_without(&fleet.state, given).eq(&[name("k1"), name("k2")]));
    assert_eq!(first_recipients(&fleet.state, &name("bucket")).unwrap().len(), 1);
}

#[test]
fn the_first_copies_of_a_large_fleet_go_to_agents_that_report() {
    let mut fleet = Fleet::at_newest_level();
    fleet.must(put_bucket());
    (10..30).for_each(|number| add_keyed_cluster(&mut fleet, number, true));
    fleet.command(Command::MarkSilent { cluster: fleet.state.cluster("k10").unwrap().id });
    let keys = first_recipients(&fleet.state, &name("bucket")).unwrap();
    assert!(keys.len() == MAX_COPIES && keys.iter().all(|key| key.0[0] != 10), "{keys:?}");
}

#[test]
fn only_other_declared_settings_change_a_cluster_and_older_requests_keep_them() {
    let mut fleet = Fleet::at_newest_level();
    add_keyed_cluster(&mut fleet, 1, true);
    let older = Ask::PutCluster { spec: Box::new(cluster("k1", 2)), expected: None };
    for (ask, changes) in
        [(declare_settings("k1", "a"), true), (declare_settings("k1", "a"), false), (report_settings("k1", "b"), false), (older, false)]
    {
        fleet.must(ask);
        assert_eq!(fleet.state.cluster("k1").unwrap().changed == fleet.state.revision(), changes);
    }
    let settings = fleet.state.agent_settings(fleet.state.cluster("k1").unwrap().id).unwrap();
    assert_eq!([&settings.declared, &settings.running], ["a", "b"]);
}

#[test]
fn settings_and_credentials_wait_for_all_replicas() {
    let mut fleet = Fleet::with_clusters(1, 10, 1000);
    fleet.command(Command::RaiseLevel { level: FeatureLevel::BACKENDS });
    fleet.must(put_bucket());
    for ask in [declare_settings("c0", "a"), report_settings("c0", "a"), give_credentials(&[1])] {
        assert!(fleet.refused(ask).to_string().contains("needs newer replicas"));
    }
}

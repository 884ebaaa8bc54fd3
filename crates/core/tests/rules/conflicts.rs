//! The table of conflicts, and the causes that sentences stand for.

use std::fmt::Write as _;
use std::path::Path;

use roadstead_core::model::backup::{CANNOT_SAVE, DID_NOT_STOP, HAS_LATER_EPOCH};
use roadstead_core::model::{RestoreFailure, StayCause, TroubleCause, UNFINISHED_COPY, entry_only_redirects, is_obstacle_in};
use roadstead_core::rules::conflict::{Engagement, Operation, conflict};

const HEAD: &str = "| the tenant | refused | message |\n|---|---|---|\n";

/// One row for each engagement and message.
fn table() -> String {
    let mut table = HEAD.to_owned();
    for (engagement, what) in Engagement::ALL {
        let mut rows: Vec<(&str, Vec<&str>)> = Vec::new();
        for (message, operation) in Operation::ALL.iter().filter_map(|(it, words)| Some((conflict(*it, *engagement)?, *words))) {
            match rows.iter_mut().find(|(known, _)| *known == message) {
                Some((_, operations)) => operations.push(operation),
                None => rows.push((message, vec![operation])),
            }
        }
        for (number, (message, operations)) in rows.into_iter().enumerate() {
            let _ = writeln!(table, "| {} | {} | {message} |", if number == 0 { what } else { "" }, operations.join(", "));
        }
    }
    table
}

#[test]
fn the_reference_shows_the_table_of_conflicts() {
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/reference/conflicts.md");
    let page = std::fs::read_to_string(&file).expect("the page");
    let expected = page.split(HEAD).next().unwrap_or_default().to_owned() + &table();
    println!("{}", table());
    if std::env::var_os("UPDATE_GOLDEN").is_some() {
        std::fs::write(&file, &expected).expect("written");
    } else {
        assert_eq!(page, expected, "run this test with UPDATE_GOLDEN=1");
    }
}

#[test]
fn nothing_prevents_a_purge_and_a_drain_moves_no_tenant_that_an_operator_could_not_move() {
    for (engagement, _) in Engagement::ALL.iter().copied() {
        assert_eq!(conflict(Operation::Purge, engagement), None);
        assert!(conflict(Operation::Move, engagement).is_none() || conflict(Operation::Drain, engagement).is_some(), "{engagement:?}");
    }
}

#[test]
fn sentences_of_earlier_releases_have_their_causes() {
    let troubles = [
        (UNFINISHED_COPY, Some(TroubleCause::UnfinishedCopy)),
        ("not ready within 10m: a pod crashes", Some(TroubleCause::NotReadyInTime)),
        ("it is being stopped: pod shell still runs", Some(TroubleCause::Stopping)),
        ("it is being stopped, and then removed", None),
        (HAS_LATER_EPOCH, Some(TroubleCause::LaterEpoch)),
        ("it got shop@2 after the restored backup, which has shop@1: it stays as it is", Some(TroubleCause::UndoneClassChange)),
        ("a pod says: not ready within", None),
    ];
    assert_eq!(troubles.map(|(why, _)| (why, TroubleCause::of(why))), troubles);
    let errors = [DID_NOT_STOP, CANNOT_SAVE, "the backup of its present data: the store is full", "the chosen backup: damaged"];
    let failures = [Some(RestoreFailure::DidNotStop), Some(RestoreFailure::CannotSave), Some(RestoreFailure::NotSaved), None];
    assert_eq!(errors.map(RestoreFailure::of), failures);
    assert_eq!(StayCause::of("it runs elsewhere; only a copy of its data is there"), Some(StayCause::RunsElsewhere));
}

#[test]
fn an_obstacle_belongs_only_to_the_cluster_that_has_found_it() {
    assert_eq!(
        ["eu-1", "eu", "eu-2"].map(|cluster| is_obstacle_in("cluster eu-1: cluster eu-2: no answer", cluster)),
        [true, false, false]
    );
}

#[test]
fn a_redirection_does_not_hide_a_failing_entry() {
    let with_https = |https| entry_only_redirects(&format!("HTTP: the entry itself answers 308 Permanent Redirect; HTTPS: {https}"));
    assert_eq!(["connection reset", "the entry itself answers 502 Bad Gateway"].map(with_https), [true, false]);
}

//! Tests of the usage of tenants. Each test begins at the start of January 1971.

use roadstead_core::model::capacity::Month;
use roadstead_core::model::sleep::Activity;
use roadstead_core::model::spare::Per;
use roadstead_core::model::usage::{Sums, Usage};
use roadstead_core::model::{
    Ask, ClassVersion, Command, Desired, Millis, ObservedPhase, PolicySpec, SUPPORTED_LEVEL, TenantId, TenantSpec,
};
use roadstead_core::state::snapshot;

use super::restore_fleet::restore_into;
use crate::common::backends::labels;
use crate::common::sleep::put_spares;
use crate::common::*;

const DAY_MS: u64 = 24 * 3_600_000;
const JANUARY: Month = Month(12);
const FEBRUARY: Month = Month(13);

fn with_tenant() -> Fleet {
    let mut fleet = Fleet::at_newest_level();
    fleet.time = JANUARY.start();
    fleet.place("a");
    fleet.observe("a", ObservedPhase::Running);
    fleet
}

fn pass(fleet: &mut Fleet, days: u64) {
    fleet.time = fleet.time.after(Millis(days * DAY_MS));
}

fn usage(fleet: &Fleet, month: Month) -> Vec<Usage> {
    let period = fleet.state.usage_period(month, fleet.time);
    period.into_iter().flat_map(|period| fleet.state.usage(period, None, TenantId(0))).map(|(_, usage)| usage).collect()
}

/// The days awake, asleep and stopped of each row.
fn days(fleet: &Fleet, month: Month) -> Vec<[u64; 3]> {
    let sums = usage(fleet, month).into_iter().flat_map(|usage| usage.classes.into_values());
    sums.map(|sums| [sums.awake_ms, sums.asleep_ms, sums.stopped_ms].map(|ms| ms / DAY_MS)).collect()
}

fn purge(fleet: &mut Fleet) {
    fleet.must(Ask::ReleaseTenant { name: name("a"), purge: true, expected: None });
    fleet.observe("a", ObservedPhase::Absent);
}

fn keep_months(fleet: &mut Fleet, usage_months: Option<u16>, max_pending: u32) {
    fleet.must(Ask::PutPolicy { spec: Box::new(PolicySpec { usage_months, max_pending, ..PolicySpec::default() }), expected: None });
}

#[test]
fn a_whole_life_is_summed_and_outlasts_the_purge() {
    let mut fleet = with_tenant();
    pass(&mut fleet, 1);
    fleet.report_sleep("a", Activity::Asleep);
    pass(&mut fleet, 2);
    fleet.must(fleet.edit("a", |spec| spec.desired = Desired::Hibernated));
    pass(&mut fleet, 4);
    fleet.release("a");
    pass(&mut fleet, 8);
    purge(&mut fleet);
    pass(&mut fleet, 30);
    fleet.state = copy_of(&fleet.state);
    let day = u128::from(DAY_MS);
    let (awake_ms, asleep_ms, stopped_ms) = (DAY_MS, 2 * DAY_MS, 12 * DAY_MS);
    let sums = Sums { awake_ms, asleep_ms, stopped_ms, millicore_ms: 100 * day, memory_byte_ms: 100 * day, storage_byte_ms: 150 * day };
    assert_eq!(usage(&fleet, JANUARY)[0].classes, [(name("shop"), sums)].into());
    assert!(!fleet.state.has_tenant("a") && usage(&fleet, FEBRUARY).is_empty());
}

#[test]
fn an_interval_is_split_by_months_before_and_after_it_is_closed() {
    let mut fleet = with_tenant();
    pass(&mut fleet, 40);
    let open = [days(&fleet, JANUARY), days(&fleet, FEBRUARY)];
    assert_eq!(open, [[[31, 0, 0]], [[9, 0, 0]]]);
    fleet.must(fleet.edit("a", |spec| spec.labels = labels("plan=pro")));
    assert_eq!([days(&fleet, JANUARY), days(&fleet, FEBRUARY)], open);
    assert_eq!([JANUARY, FEBRUARY].map(|month| usage(&fleet, month).remove(0).labels), [labels(""), labels("plan=pro")]);
    assert_eq!(fleet.state.usage_period(Month(14), fleet.time), None);
}

#[test]
fn neither_a_placement_nor_a_months_end_stores_usage() {
    let mut fleet = with_tenant();
    pass(&mut fleet, 40);
    fleet.place("b");
    // The section is the first byte of a chunk's body.
    let has_usage = |fleet: &Fleet| snapshot(&fleet.state).any(|chunk| matches!(chunk[6], 191 | 192));
    assert!(!has_usage(&fleet));
    purge(&mut fleet);
    assert!(has_usage(&fleet));
    pass(&mut fleet, 500);
    fleet.place("c");
    assert!(!has_usage(&fleet), "expired records are removed");
}

#[test]
fn each_class_of_a_tenant_has_its_own_sums() {
    let mut fleet = with_tenant();
    fleet.must(Ask::PutClass { class: Box::new(ClassVersion { name: name("store"), ..class("1", 100) }) });
    pass(&mut fleet, 1);
    fleet.must(fleet.edit("a", |spec| spec.class = name("store")));
    pass(&mut fleet, 2);
    assert_eq!(days(&fleet, JANUARY), [[1, 0, 0], [2, 0, 0]]);
}

#[test]
fn a_spare_counts_only_from_when_it_is_taken() {
    let mut fleet = with_tenant();
    fleet.must(put_spares("2", 1, Per::Pool));
    fleet.tend_spares();
    pass(&mut fleet, 5);
    assert_eq!((fleet.spares().len(), usage(&fleet, JANUARY).len()), (1, 1));
    fleet.must(place(TenantSpec { version: "2".to_owned(), ..spec("b") }));
    pass(&mut fleet, 1);
    assert!(fleet.tenant("b").spec.spare.is_some());
    assert_eq!(days(&fleet, JANUARY), [[6, 0, 0], [1, 0, 0]]);
}

#[test]
fn a_month_is_kept_for_thirteen_months_or_as_the_policy_says() {
    for (months, kept_until) in [(None, Month(25)), (Some(2), Month(14))] {
        let mut fleet = with_tenant();
        keep_months(&mut fleet, months, 1);
        keep_months(&mut fleet, None, 2);
        pass(&mut fleet, 1);
        purge(&mut fleet);
        fleet.time = kept_until.start();
        fleet.place("b");
        assert_eq!(days(&fleet, JANUARY), [[1, 0, 0]]);
        fleet.time = kept_until.end();
        fleet.place("c");
        keep_months(&mut fleet, Some(120), 2);
        assert_eq!(fleet.state.usage_period(JANUARY, fleet.time), None, "a longer time does not bring an emptied month back");
    }
}

#[test]
fn existing_tenants_count_from_when_the_level_rises() {
    let mut fleet = Fleet::with_clusters(1, 10, 1000);
    fleet.time = JANUARY.start();
    fleet.place("a");
    pass(&mut fleet, 3);
    assert_eq!(fleet.state.usage_period(JANUARY, fleet.time), None);
    fleet.command(Command::RaiseLevel { level: SUPPORTED_LEVEL });
    let raised = fleet.time;
    pass(&mut fleet, 2);
    let period = fleet.state.usage_period(JANUARY, fleet.time).expect("a period");
    assert_eq!((period.start, period.end, period.is_incomplete), (raised, fleet.time, true));
    assert_eq!(days(&fleet, JANUARY), [[2, 0, 0]]);
}

#[test]
fn a_restore_marks_the_months_since_its_backup_as_incomplete() {
    let mut backup = with_tenant();
    pass(&mut backup, 40);
    backup.place("b");
    let mut later = backup.clone();
    pass(&mut later, 30);
    let mut restored = restore_into(&later, &backup);
    pass(&mut restored, 30);
    let marks = [12, 13, 14, 15].map(|month| restored.state.usage_period(Month(month), restored.time).expect("a period").is_incomplete);
    assert_eq!(marks, [false, true, true, false]);
}

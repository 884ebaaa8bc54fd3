//! The order, the ages and the lives of backups: only an operator's order shortens a life.

use super::plan_fleet::{fleet_with, id_of};
use super::restore_fleet::{restore, wanted_in};
use crate::common::backups::*;
use crate::common::*;
use roadstead_core::model::backup::{BackupCommand, BackupIntent, BackupPolicy, Cause, Consistency, Keep, News, Point};
use roadstead_core::model::plan::PlanRequest;
use roadstead_core::model::sleep::{Activity, Decided};
use roadstead_core::model::{Ask, ClassVersion, Millis, ObservedPhase, Outcome, Request, Revision, TenantSpec, Timestamp};
use roadstead_core::reconcile::backup::{Work, expired, next};
use roadstead_core::reconcile::{Condition, NamespaceSeen, Step, TenantSeen};
use roadstead_core::rules::backup::{age, intent, trouble};
use roadstead_core::rules::maintenance::lag_to_record;

const HOUR: u64 = 3_600_000;
const DAY: u64 = 24 * HOUR;
const NOTHING: Keep = Keep { hourly: 0, daily: 0, weekly: 0 };

/// Tenant `a` has a backup, and its class keeps backups for two days.
fn saved() -> (Fleet, Point) {
    let mut fleet = fleet_with(&[]);
    let point = add_tenant(&mut fleet, "a", "c0");
    (fleet, point)
}

fn policy(keep: Keep) -> BackupPolicy {
    BackupPolicy { verify: None, store: name("vault"), every: Millis::from_secs(60), keep }
}

fn intent_of(fleet: &Fleet) -> BackupIntent {
    intent(&fleet.state, &fleet.tenant("a"), id_of(fleet, "c0")).expect("an intent")
}

fn is_held(fleet: &Fleet, point: &Point) -> bool {
    intent_of(fleet).record.pinned_below > point.revision
}

fn warning(fleet: &Fleet) -> String {
    trouble(&fleet.state, &fleet.tenant("a"), fleet.time).map(|it| it.why).unwrap_or_default()
}

fn change(fleet: &mut Fleet, role: &str, version: &str, own: Option<BackupPolicy>) {
    let spec = Box::new(TenantSpec { version: version.to_owned(), backup: own.map(Box::new), ..spec("a") });
    let request = Request { principal: owner(&format!("{role}:one")), retry: None, ask: Ask::UpdateTenant { spec, expected: None } };
    let outcomes = fleet.batch(vec![request]);
    assert!(matches!(outcomes[..], [Outcome::Done(_)]), "{outcomes:?}");
    fleet.check();
}

fn add_version(fleet: &mut Fleet, version: &str, backup: Option<BackupPolicy>) {
    fleet.must(Ask::PutClass { class: Box::new(ClassVersion { backup, ..class(version, 100) }) });
}

fn report(fleet: &mut Fleet, point: &Point) {
    fleet.must(news(fleet, "a", News::Made("a".to_owned(), point.clone())));
}

/// Backups of one revision, which were made in this order with these hours on the clock.
fn made_at(hours: &[u64]) -> Vec<Point> {
    let mut all = Vec::new();
    for hour in hours {
        let mut new = point(Revision::default(), Timestamp(hour * HOUR));
        new.follow(&all);
        all.push(new);
    }
    all
}

#[test]
fn backups_have_the_order_in_which_they_were_made() {
    let all = made_at(&[5, 900, 6, 6, 1, 901]);
    assert!(all.is_sorted_by(|earlier, later| earlier < later));
    assert_eq!(all.iter().map(|it| it.counter > 0).collect::<Vec<_>>(), [false, false, true, true, true, false]);
}

#[test]
fn a_date_in_the_future_is_a_trouble_and_expires_nothing_until_the_next_backup() {
    let (mut fleet, first) = saved();
    let ahead = Point { time: fleet.time.after(Millis(2 * DAY)), ..first.clone() };
    report(&mut fleet, &ahead);
    let is_pinned = |fleet: &Fleet| intent_of(fleet).checked_at(fleet.time).record.pinned_below > first.revision;
    assert!(is_pinned(&fleet) && warning(&fleet).contains("dated in the future"));
    assert!(age(&fleet.state, &fleet.tenant("a"), fleet.time.after(Millis(DAY))) >= Some(Millis(DAY)));

    let mut right = Point { time: fleet.time, ..first.clone() };
    right.follow([&ahead]);
    report(&mut fleet, &right);
    assert_eq!((record_of(&fleet, "a").newest, is_pinned(&fleet), warning(&fleet)), (Some(right), false, String::new()));
    fleet.check();
}

#[test]
fn a_date_stays_doubtful_when_the_wall_clock_reaches_it() {
    let (mut fleet, first) = saved();
    let ahead = Point { time: fleet.time.after(Millis(2 * DAY)), ..first.clone() };
    report(&mut fleet, &ahead);
    fleet.time = ahead.time;
    assert!(age(&fleet.state, &fleet.tenant("a"), fleet.time) >= Some(Millis(2 * DAY)));
    assert!(is_held(&fleet, &first) && warning(&fleet).contains("dated in the future"));
    fleet.check();
}

#[test]
fn a_backup_from_an_outage_of_the_service_is_not_misdated() {
    for (lag_known_after, is_misdated) in [(2_000, false), (HOUR, true)] {
        let (mut fleet, first) = saved();
        let made = Point { time: fleet.time.after(Millis(DAY)), ..first };
        report(&mut fleet, &made);
        fleet.time = fleet.time.after(Millis(lag_known_after));
        let lag = lag_to_record(&fleet.state, fleet.time, fleet.time.after(Millis(DAY))).expect("a lag");
        fleet.must(Ask::Plan(PlanRequest::RecordLag(lag)));
        assert_eq!(fleet.state.misdated_at(fleet.tenant("a").id, &made).is_some(), is_misdated);
    }
}

#[test]
fn a_leap_of_the_leaders_clock_holds_the_backups_for_a_week_of_replicated_time() {
    for (leap, holds) in [(HOUR, false), (20 * DAY, true)] {
        let (mut fleet, first) = saved();
        let lag = lag_to_record(&fleet.state, fleet.time, fleet.time.after(Millis(leap))).expect("a lag");
        fleet.must(Ask::Plan(PlanRequest::RecordLag(lag)));
        assert_eq!(is_held(&fleet, &first), holds);
        fleet.time = fleet.time.after(Millis(8 * DAY));
        let later = point(fleet.state.revision(), fleet.state.wall_clock(fleet.time));
        report(&mut fleet, &later);
        assert!(!is_held(&fleet, &first));
    }
}

#[test]
fn a_doubtful_date_displaces_no_backup_and_expires_only_behind_the_kept_ones() {
    let gone = |hours: &[u64]| {
        let all = made_at(hours);
        let expired = expired(&all, all.last().unwrap(), Keep { hourly: 3, ..NOTHING }, Revision::default());
        expired.iter().map(|it| it.time.0 / HOUR).collect::<Vec<_>>()
    };
    assert_eq!(gone(&[500, 510, 520, 9000, 530]), [500], "a clock was ahead");
    assert_eq!(gone(&[500, 510, 520, 7, 8, 9]), [0; 0], "a clock is behind");
    assert_eq!(gone(&[500, 510, 7, 520, 530, 540, 550]), [520], "a clock was behind less than a week ago");
    assert_eq!(gone(&[500, 9000, 520, 700, 710, 720]), [500, 9000, 520]);
}

#[test]
fn a_client_expires_no_existing_backup_sooner_and_is_named() {
    let rarely = BackupPolicy { every: Millis(DAY), ..policy(KEEP) };
    for (version, own) in [("saved", Some(policy(NOTHING))), ("saved", Some(rarely)), ("short", None), ("bare", None)] {
        let (mut fleet, point) = saved();
        add_version(&mut fleet, "short", Some(policy(NOTHING)));
        add_version(&mut fleet, "bare", None);
        change(&mut fleet, "client", version, own);
        assert!(is_held(&fleet, &point) && warning(&fleet).starts_with("client:one has weakened"), "{version}");
        assert!(intent_of(&fleet).record.pinned_below <= intent_of(&fleet).revision, "new backups follow the new policy");
    }
}

#[test]
fn a_hold_lasts_as_long_as_the_earlier_policy_keeps_a_backup() {
    let (mut fleet, point) = saved();
    change(&mut fleet, "client", "saved", Some(policy(Keep { hourly: 1, ..NOTHING })));
    change(&mut fleet, "client", "saved", Some(policy(NOTHING)));
    for (hours, stays) in [(47, true), (2, false)] {
        fleet.time = fleet.time.after(Millis(hours * HOUR));
        back_up(&mut fleet, "a");
        assert_eq!(is_held(&fleet, &point), stays);
    }
}

#[test]
fn an_operator_shortens_lives_at_once_and_ends_a_hold_by_stating_keep() {
    let (mut fleet, point) = saved();
    add_version(&mut fleet, "short", Some(policy(Keep { hourly: 1, ..NOTHING })));
    change(&mut fleet, "operator", "short", None);
    assert!(!is_held(&fleet, &point));
    change(&mut fleet, "client", "short", Some(policy(NOTHING)));
    change(&mut fleet, "operator", "saved", Some(policy(NOTHING)));
    assert!(is_held(&fleet, &point));
    change(&mut fleet, "operator", "saved", Some(policy(KEEP)));
    assert_eq!((is_held(&fleet, &point), warning(&fleet)), (false, String::new()));
}

#[test]
fn a_restored_tenant_keeps_its_policy_until_its_next_version() {
    let (mut fleet, point) = saved();
    let long = BackupPolicy { verify: Some(Millis(DAY)), ..policy(Keep { daily: 30, ..KEEP }) };
    add_version(&mut fleet, "long", Some(long.clone()));
    change(&mut fleet, "operator", "long", None);
    fleet.must(ask(BackupCommand::Restore(name("a"), point)));
    for _stage in 0..3 {
        fleet.report_facts("a", &[("data", 1)], None);
        end_stage(&mut fleet, "a", None);
    }
    assert_eq!((fleet.tenant("a").spec.version.as_str(), intent_of(&fleet).policy), ("saved", Some(long)));
    change(&mut fleet, "operator", "long", None);
    change(&mut fleet, "operator", "saved", None);
    assert_eq!(intent_of(&fleet).policy, Some(policy(KEEP)));
}

#[test]
fn a_restore_of_the_service_expires_no_backup_by_an_earlier_policy() {
    let (mut fleet, _) = saved();
    let mut restored = fleet.state.clone();
    change(&mut fleet, "operator", "saved", Some(policy(Keep { daily: 30, ..KEEP })));
    let point = back_up(&mut fleet, "a");
    roadstead_core::apply::take_over(&mut restored, &fleet.state);
    let hold = restored.backup_hold(fleet.tenant("a").id).unwrap();
    assert!(hold.below > point.revision && hold.until.since(point.time) >= Millis(30 * DAY));
}

#[test]
fn an_almost_empty_backup_is_a_warning_until_it_grows_or_a_request_confirms_it() {
    let (mut fleet, first) = saved();
    let (scheduled, requested) = (Cause::Scheduled, Cause::Requested);
    let sizes = [(1 << 20, scheduled), (9, scheduled), (9, scheduled), (1 << 19, scheduled), (9, requested), (9, requested)];
    let warns = sizes.map(|(bytes, cause)| {
        fleet.time = fleet.time.after(Millis(1000));
        let point = Point { time: fleet.time, bytes, cause, ..first.clone() };
        report(&mut fleet, &point);
        warning(&fleet).contains("almost empty")
    });
    assert_eq!(warns, [false, true, true, false, true, false]);
}

#[test]
fn a_backup_follows_the_end_of_a_hibernation_but_not_that_of_a_sleep() {
    let (mut fleet, first) = saved();
    let newest = Point { consistency: Consistency::Stopped, ..first };
    report(&mut fleet, &newest);
    let (wanted, backup) = (wanted_in(&fleet, "c0").unwrap(), intent_of(&fleet));
    let seen = TenantSeen { namespace: NamespaceSeen::Ours(wanted.epoch), ..TenantSeen::default() };
    let step = Step { actions: Vec::new(), condition: Condition::Running };
    let work = [false, true].map(|has_slept| next(&wanted, &backup, (Some(&newest), has_slept), (&seen, &step), fleet.time));
    assert_eq!(work, [Some(Work::BackUp(Cause::Scheduled, Consistency::Live)), None]);
}

#[test]
fn a_sleeper_gets_one_backup_for_each_sleep_and_is_not_late() {
    let (mut fleet, _) = saved();
    fleet.observe("a", ObservedPhase::Running);
    let is_due = |fleet: &Fleet, has_woken| {
        let (mut wanted, backup) = (wanted_in(fleet, "c0").unwrap(), intent_of(fleet));
        wanted.decide(Decided::Asleep);
        let seen = TenantSeen { namespace: NamespaceSeen::Ours(wanted.epoch), stopped: true, ..TenantSeen::default() };
        let step = Step { actions: Vec::new(), condition: Condition::Stopped };
        let work = next(&wanted, &backup, (backup.record.newest.as_ref(), has_woken), (&seen, &step), fleet.time);
        work == Some(Work::BackUp(Cause::Scheduled, Consistency::Stopped))
    };
    for _sleep in 0..2 {
        fleet.report_sleep("a", Activity::Asleep);
        assert!(is_due(&fleet, false));
        let stopped = Point { consistency: Consistency::Stopped, ..point(fleet.state.revision(), fleet.time) };
        report(&mut fleet, &stopped);
        fleet.time = fleet.time.after(Millis(DAY));
        assert_eq!([false, true].map(|has_woken| is_due(&fleet, has_woken)), [false, true]);
        assert_eq!(age(&fleet.state, &fleet.tenant("a"), fleet.time), Some(Millis(0)));
        fleet.report_sleep("a", Activity::Awake);
        assert_eq!(
            [0, HOUR].map(|later| trouble(&fleet.state, &fleet.tenant("a"), fleet.time.after(Millis(later))).is_some()),
            [false, true]
        );
    }
}

#[test]
fn after_outages_the_writes_without_a_backup_count_from_the_first_wake_since_that_backup() {
    let (mut fleet, _) = saved();
    fleet.observe("a", ObservedPhase::Running);
    fleet.report_sleep("a", Activity::Asleep);
    let stopped = Point { consistency: Consistency::Stopped, ..point(fleet.state.revision(), fleet.time) };
    report(&mut fleet, &stopped);
    let age_after_outage = |fleet: &mut Fleet, activity| {
        let now = fleet.state.wall_clock(fleet.time).after(Millis(HOUR));
        let lag = lag_to_record(&fleet.state, fleet.time, now).expect("the lag has grown");
        fleet.must(Ask::Plan(PlanRequest::RecordLag(lag)));
        fleet.report_sleep("a", activity);
        age(&fleet.state, &fleet.tenant("a"), now).map(|age| age.0 / HOUR)
    };
    // The second sleep has no backup.
    let reports = [Activity::Awake, Activity::Awake, Activity::Asleep, Activity::Awake];
    assert_eq!(reports.map(|activity| age_after_outage(&mut fleet, activity)), [0, 1, 2, 3].map(Some));
    fleet.check();
}

#[test]
fn backups_from_a_clock_that_is_behind_are_held_for_a_week_after_its_correction() {
    let (mut fleet, first) = saved();
    fleet.time = fleet.time.after(Millis(30 * DAY));
    let behind = Point { time: first.time.after(Millis(HOUR)), cause: Cause::Requested, ..first };
    report(&mut fleet, &behind);
    for (days, stays) in [(6, true), (2, false)] {
        fleet.time = fleet.time.after(Millis(days * DAY));
        back_up(&mut fleet, "a");
        assert_eq!(is_held(&fleet, &behind), stays);
    }
}

#[test]
fn a_replica_with_a_wrong_clock_goes_by_the_clock_of_the_leader() {
    let (mut fleet, first) = saved();
    fleet.time = fleet.time.after(Millis(DAY));
    let ahead = Point { time: fleet.time.after(Millis(2 * DAY)), ..first.clone() };
    report(&mut fleet, &ahead);
    assert!(intent_of(&fleet).checked_at(fleet.state.time_for_expiry(ahead.time)).record.pinned_below > first.revision);
    assert!(age(&fleet.state, &fleet.tenant("a"), fleet.state.time_for_ages(first.time)) >= Some(Millis(DAY)));
    assert!(lag_to_record(&fleet.state, fleet.time, ahead.time).is_some(), "a store needs the leader's clock after an outage");
}

#[test]
fn a_restore_into_a_new_group_holds_the_backups_that_it_does_not_know() {
    let (mut fleet, _) = saved();
    let restored = restore(&fleet);
    let later = back_up(&mut fleet, "a");
    let hold = restored.state.backup_hold(fleet.tenant("a").id).unwrap();
    assert!(hold.below > later.revision && hold.until.since(restored.state.time()) == Millis(7 * DAY));
}

//! When tenants fall asleep and wake, and when spares are too old.

use super::{epoch, present, wanted};
use crate::model::intent::TenantIntent;
use crate::model::migration::GateState;
use crate::model::sleep::{Activity, Decided, Order};
use crate::model::spare::Spare;
use crate::model::{Millis, ObservedPhase, Role, Timestamp};
use crate::reconcile::round::next_step;
use crate::reconcile::sleep::{Sleeper, UseSeen, WAKING_AT_ONCE, wake_in_turn};
use crate::reconcile::step::step;
use crate::reconcile::{Action, ClassMark, Condition, NamespaceSeen, Part, PartSeen, TenantSeen, VolumeSeen, observed_phase};

/// A running tenant with an idle time of a minute.
struct Case {
    wanted: TenantIntent,
    seen: TenantSeen,
    uses: UseSeen,
    sleeper: Sleeper,
    now: Timestamp,
}

impl Case {
    fn new(is_asleep: bool) -> Self {
        let mut wanted = wanted(1, 1, Role::Run);
        wanted.sleep.is_asleep = is_asleep;
        let seen = TenantSeen {
            namespace: NamespaceSeen::Ours(wanted.epoch),
            parts: Part::ALL.map(|part| (part, PartSeen::Ready)).into(),
            volumes: wanted.volumes.iter().map(|volume| (volume.name.clone(), present(volume.size.0))).collect(),
            stopped: is_asleep,
            ..TenantSeen::default()
        };
        let uses = UseSeen { after: Millis::from_secs(60), is_used: false, gate: GateState::Ready, is_backed_up: false, next_run: None };
        Self { sleeper: Sleeper::new(&wanted, &seen, Timestamp(0)), wanted, seen, uses, now: Timestamp(0) }
    }

    fn follow(&mut self) {
        self.wanted.decide(self.sleeper.decided());
        self.sleeper.follow(&self.wanted, &self.uses, Some((&self.seen, &step(&self.wanted, &self.seen).condition)), self.now);
    }

    /// Lets seconds pass. The tenant stops at once when it falls asleep.
    fn after(&mut self, seconds: u32) -> Decided {
        for _ in 0..seconds {
            self.now = self.now.after(Millis::from_secs(1));
            self.follow();
            wake_in_turn([&mut self.sleeper].into_iter(), self.now);
            self.seen.stopped = self.sleeper.decided() == Decided::Asleep;
        }
        self.sleeper.decided()
    }
}

#[test]
fn a_tenant_sleeps_after_its_idle_time_and_a_use_wakes_it() {
    let mut case = Case::new(false);
    assert_eq!([case.after(59), case.after(1)], [Decided::Awake, Decided::Asleep]);
    case.uses.is_used = true;
    assert_eq!([case.after(1), case.after(600)], [Decided::Waking, Decided::Awake]);
}

#[test]
fn a_tenant_stays_awake_while_its_stop_could_do_harm() {
    let reasons: [fn(&mut Case); 8] = [
        |case| case.seen.has_running_job = true,
        |case| case.seen.is_version_unproven = true,
        |case| case.seen.stop_obstacle = Some(String::new()),
        |case| {
            case.seen.volumes.values_mut().for_each(|it| {
                if let VolumeSeen::Present { uid, .. } = *it {
                    *it = VolumeSeen::Deleting { uid }
                }
            })
        },
        |case| drop(case.seen.parts.insert(Part::Workloads, PartSeen::Waits(String::new()))),
        |case| case.uses.gate = GateState::Starting,
        |case| case.uses.is_backed_up = true,
        |case| case.wanted.restore.awaits_reports = true,
    ];
    for (number, reason) in reasons.iter().enumerate() {
        let mut case = Case::new(false);
        reason(&mut case);
        assert_eq!(case.after(600), Decided::Awake, "reason {number}");
    }
}

#[test]
fn a_sleeper_wakes_before_its_cron_job_runs() {
    let mut case = Case::new(true);
    case.uses.next_run = Some(Timestamp(600_000));
    assert_eq!([case.after(500), case.after(40), case.after(70)], [Decided::Asleep, Decided::Awake, Decided::Awake]);
}

#[test]
fn a_sleeper_wakes_if_its_gate_stays_away() {
    let mut case = Case::new(true);
    case.uses.gate = GateState::Starting;
    assert_eq!([case.after(50), case.after(20)], [Decided::Asleep, Decided::Awake]);
}

#[test]
fn an_order_to_sleep_is_answered_with_its_outcome() {
    for (is_used, activity) in [(false, Activity::Asleep), (true, Activity::Awake)] {
        let mut case = Case::new(false);
        (case.wanted.sleep.order, case.uses.is_used) = (Some((epoch(7), Order::Sleep)), is_used);
        while case.sleeper.report().1 != epoch(7) {
            assert!(case.now < Timestamp(10_000), "the order is not answered");
            case.after(1);
        }
        assert_eq!(case.sleeper.report().0, activity);
    }
}

#[test]
fn an_order_to_sleep_waits_for_a_backup() {
    let mut case = Case::new(false);
    (case.wanted.sleep.order, case.uses.is_backed_up) = (Some((epoch(7), Order::Sleep)), true);
    assert_eq!(case.after(20), Decided::Awake);
    case.uses.is_backed_up = false;
    assert_eq!(case.after(2), Decided::Asleep);
}

#[test]
fn a_tenant_that_runs_is_awake_whatever_the_service_has_recorded() {
    let case = Case::new(true);
    assert_eq!(Sleeper::new(&case.wanted, &TenantSeen::default(), case.now).decided(), Decided::Awake);
}

#[test]
fn a_new_agent_finds_a_half_stopped_tenant_asleep_and_a_request_ends_the_order_to_sleep() {
    let mut case = Case::new(false);
    (case.seen.may_sleep, case.seen.is_stop_begun, case.wanted.sleep.order) = (true, true, Some((epoch(7), Order::Sleep)));
    case.sleeper = Sleeper::new(&case.wanted, &case.seen, case.now);
    assert_eq!(case.sleeper.decided(), Decided::Asleep);
    case.uses.is_used = true;
    assert_eq!((case.after(1), case.sleeper.report().1), (Decided::Waking, epoch(7)));
    case.uses.is_used = false;
    assert_eq!(case.after(30), Decided::Awake);
}

#[test]
fn many_tenants_wake_in_the_order_of_their_requests_and_before_planned_work() {
    let mut cases: Vec<Case> = (0..3 * WAKING_AT_ONCE).map(|_| Case::new(true)).collect();
    for (index, case) in cases.iter_mut().rev().enumerate() {
        case.now = Timestamp(index as u64);
        (case.uses.is_used, case.uses.next_run) = (index >= WAKING_AT_ONCE, Some(case.now));
        case.follow();
    }
    wake_in_turn(cases.iter_mut().map(|case| &mut case.sleeper), Timestamp(1000));
    let waking = cases.iter().enumerate().filter(|(_, case)| case.sleeper.decided() == Decided::Waking).map(|(place, _)| place);
    assert!(waking.eq(WAKING_AT_ONCE..2 * WAKING_AT_ONCE));
}

#[test]
fn a_sleeper_keeps_its_routes_and_counts_as_running() {
    let Case { mut wanted, mut seen, .. } = Case::new(false);
    wanted.decide(Decided::Asleep);
    assert_eq!(step(&wanted, &seen).actions, [Action::Stop]);
    seen.stopped = true;
    assert_eq!(observed_phase(&wanted, &seen, &Condition::Stopped), Some(ObservedPhase::Running));
    seen.handed_over = Some(wanted.epoch);
    assert_eq!(observed_phase(&wanted, &seen, &Condition::Stopped), Some(ObservedPhase::HandedOver));
}

#[test]
fn no_decision_starts_a_tenant_that_the_service_has_stopped() {
    for role in Role::ALL.into_iter().filter(|role| *role != Role::Run) {
        let mut tenant = wanted(1, 1, role);
        tenant.decide(Decided::Waking);
        assert_eq!(tenant, wanted(1, 1, role));
    }
}

#[test]
fn an_order_to_wake_is_answered_when_the_tenant_is_ready() {
    let mut case = Case::new(true);
    case.wanted.sleep.order = Some((epoch(7), Order::Wake));
    case.seen.parts.insert(Part::Workloads, PartSeen::Waits(String::new()));
    assert_eq!(case.after(30), Decided::Waking);
    assert_ne!(case.sleeper.report().1, epoch(7));
    case.seen.parts.insert(Part::Workloads, PartSeen::Ready);
    assert_eq!((case.after(1), case.sleeper.report().1), (Decided::Awake, epoch(7)));
}

#[test]
fn a_tenant_that_was_ordered_to_wake_stays_awake_until_the_answer_has_arrived() {
    let mut case = Case::new(false);
    case.wanted.sleep.order = Some((epoch(7), Order::Wake));
    assert_eq!([case.after(1), case.after(600)], [Decided::Awake; 2]);
    case.wanted.sleep.order = None;
    assert_eq!(case.after(61), Decided::Asleep);
}

#[test]
fn a_version_that_arrives_without_a_visible_restart_gets_its_own_time_to_prove() {
    let mut case = Case::new(false);
    (case.seen.time_to_prove, case.uses.after) = (Millis::from_secs(8), Millis::from_secs(1));
    for version in [1, 2] {
        case.seen.class_mark = Some(ClassMark { set_at: epoch(version), class: format!("shop@{version}") });
        case.wanted.restore.class_set_at = epoch(version);
        assert_eq!(case.after(12), Decided::Awake, "version {version}");
    }
    assert_eq!(case.after(2), Decided::Asleep);
}

#[test]
fn a_tenant_with_a_short_idle_time_stays_awake_until_its_proof_can_be_reported() {
    let mut case = Case::new(false);
    case.seen.class_mark = Some(ClassMark { set_at: epoch(1), class: "shop@2".to_owned() });
    case.wanted.restore.class_set_at = epoch(1);
    (case.seen.time_to_prove, case.uses.after) = (Millis::from_secs(8), Millis::from_secs(1));
    assert_eq!([case.after(12), case.after(1)], [Decided::Awake, Decided::Asleep]);
}

#[test]
fn a_command_personalises_a_tenant_when_its_workloads_are_ready_and_after_its_routes() {
    let Case { wanted, mut seen, .. } = Case::new(false);
    seen.open_command = Some("it runs".to_owned());
    assert_eq!(step(&wanted, &seen).condition, Condition::Progressing("it runs".to_owned()));
    seen.parts.insert(Part::Routes, PartSeen::Differs);
    assert_eq!(step(&wanted, &seen).actions, [Action::Put(Part::Routes), Action::Personalise]);
    seen.parts.insert(Part::Workloads, PartSeen::Waits(String::new()));
    assert_eq!(step(&wanted, &seen).actions, [Action::Put(Part::Routes)]);
}

#[test]
fn a_spare_that_is_older_than_its_secrets_or_settings_is_blocked_until_it_is_taken() {
    let Case { mut wanted, seen: fresh, .. } = Case::new(false);
    let mut rotated = fresh.clone();
    rotated.parts.insert(Part::Secrets, PartSeen::Differs);
    let unread = TenantSeen { is_version_unproven: true, warning: Some("no pod has read it".to_owned()), ..fresh.clone() };
    for is_taken in [false, true] {
        wanted.spare = Some(Spare { first_name: wanted.name.clone(), is_taken });
        let blocked = [&fresh, &rotated, &unread].map(|seen| matches!(next_step(&wanted, seen).condition, Condition::Blocked(_)));
        assert_eq!(blocked, [false, !is_taken, !is_taken]);
    }
}

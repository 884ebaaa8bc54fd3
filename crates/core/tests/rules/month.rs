//! Seven weeks in the life of 2,000 tenants, in virtual time. The state must level off, apart from the rows of usage.
//!
//! Customers sign up and leave, tenants wake, sleep and make backups, and an operator moves tenants, stores plans and rolls versions out.

use std::collections::BTreeMap;

use roadstead_core::decide::planning::{Order, make};
use roadstead_core::model::backup::BackupPolicy;
use roadstead_core::model::migration::{MoveOptions, Stage};
use roadstead_core::model::plan::{PlanRequest, Purpose};
use roadstead_core::model::rollout::{MemberStatus, ReadyReport, ReadyTenant, RolloutOptions, RolloutState};
use roadstead_core::model::sleep::Activity;
use roadstead_core::model::{
    Ask, ClassVersion, Command, Millis, ObservedPhase, Outcome, Phase, Request, RolloutAsk, SUPPORTED_LEVEL, TenantSpec,
};
use roadstead_core::rules::rollout::select;
use roadstead_core::state::snapshot;

use crate::common::*;

const TENANTS: u64 = 2_000;
/// Each step replaces this number of tenants, so all are replaced within three weeks.
const SIGN_UPS_PER_STEP: u64 = 24;
const WAKES_PER_STEP: u64 = 100;
const STEPS_PER_WEEK: u64 = 28;
/// The position of the section's number in a chunk of a snapshot, and the number of the section with the rows of usage.
const SECTION_AT: usize = 6;
const USAGE: u8 = 191;

struct Life {
    fleet: Fleet,
    /// The number of sign-ups so far. The last [`TENANTS`] of them exist.
    born: u64,
    version: u64,
}

fn tenant_name(number: u64) -> String {
    format!("t{number:05}")
}

impl Life {
    fn new() -> Self {
        let mut fleet = Fleet::with_clusters(4, 1_000, 1_000_000);
        fleet.command(Command::RaiseLevel { level: SUPPORTED_LEVEL });
        fleet.support_moves();
        fleet.must(backups::put_store(1));
        let mut life = Self { fleet, born: 0, version: 0 };
        life.add_version();
        (0..TENANTS).for_each(|_| life.sign_up());
        life
    }

    fn add_version(&mut self) {
        self.version += 1;
        let backup = Some(BackupPolicy { verify: None, store: name("vault"), every: Millis::from_secs(3_600), keep: backups::KEEP });
        self.fleet.must(Ask::PutClass { class: Box::new(ClassVersion { backup, ..class(&format!("v{}", self.version), 100) }) });
    }

    /// Each customer has an owner and a request id of its own.
    fn sign_up(&mut self) {
        let (tenant, fleet) = (tenant_name(self.born), &mut self.fleet);
        let spec = TenantSpec { owner: owner(&tenant), version: format!("v{}", self.version), ..spec(&tenant) };
        let request = Request { retry: Some(retry(self.born.into(), fleet.time)), ..fleet.request(place(spec)) };
        assert!(matches!(fleet.batch(vec![request])[..], [Outcome::Done(_)]));
        fleet.observe(&tenant, ObservedPhase::Running);
        fleet.report_facts(&tenant, &[("data", self.born.into())], None);
        backups::begin_repository(fleet, &tenant);
        self.born += 1;
    }

    fn pass(&mut self, time: Millis) {
        self.fleet.time = self.fleet.time.after(time);
        self.fleet.settle();
        self.fleet.log.clear();
    }

    fn step(&mut self, step: u64) {
        let leaving = Vec::from_iter((0..SIGN_UPS_PER_STEP).map(|number| tenant_name(self.born - TENANTS + number)));
        for tenant in &leaving {
            self.fleet.release(tenant);
            self.fleet.observe(tenant, ObservedPhase::Stopped);
            self.sign_up();
        }
        let chosen = |lot: u64| tenant_name(self.born - 1 - (step * WAKES_PER_STEP + lot) * 7 % TENANTS);
        let (woken, moved) = (Vec::from_iter((0..WAKES_PER_STEP).map(chosen)), chosen(0));
        woken.iter().for_each(|tenant| self.fleet.report_sleep(tenant, Activity::Awake));
        self.fleet.must(Ask::MoveTenant {
            name: name(&moved),
            to: None,
            options: MoveOptions { soak: Millis(1), ..MoveOptions::default() },
        });
        carry(&mut self.fleet, &moved, Stage::Soak);
        self.pass(Millis::from_secs(7 * 24 * 3_600 / STEPS_PER_WEEK));
        carry(&mut self.fleet, &moved, Stage::RollBack);
        assert!(matches!(self.fleet.tenant(&moved).phase, Phase::Bound { .. }), "{:?}", self.fleet.tenant(&moved).phase);
        for tenant in &woken {
            self.fleet.report_sleep(tenant, Activity::Asleep);
            backups::back_up(&mut self.fleet, tenant);
        }
        leaving.iter().for_each(|tenant| _ = self.fleet.observe(tenant, ObservedPhase::Absent));
    }

    /// Rolls a new version out to all tenants, and deletes the version before the last.
    fn roll_out(&mut self) {
        self.add_version();
        let (version, options) =
            (format!("v{}", self.version), RolloutOptions { cohorts: vec!["100%".parse().expect("a cohort")], ..Default::default() });
        let start = select(&self.fleet.state, &name("shop"), &version, options, |_| None).expect("a selection");
        self.fleet.must(Ask::Rollout(RolloutAsk::Start(Box::new(start))));
        for _ in 0..TENANTS {
            self.pass(Millis::from_secs(10));
            let state = self.fleet.state.clone();
            if state.rollout_of("shop").expect("a roll-out").state == RolloutState::Done {
                self.fleet.ask(Ask::DeleteClass { name: name("shop"), version: format!("v{}", self.version - 2) });
                return;
            }
            // A sleeper that has never started its present version is woken first.
            let is_called = |id| state.sleep_of(id).is_some_and(|sleep| sleep.order.is_some());
            let starting =
                state.members_of(&name("shop")).filter(|(id, it)| is_called(*id) || matches!(it.status, MemberStatus::Changing { .. }));
            for tenant in starting.filter_map(|(id, _)| state.tenant_by_id(id)) {
                self.fleet.report_sleep(tenant.spec.name.as_str(), Activity::Awake);
                let binding = tenant.phase.binding().expect("placed");
                let cluster = state.cluster_by_id(binding.cluster).expect("declared").spec.name.clone();
                let tenants = vec![ReadyTenant { id: tenant.id, epoch: binding.epoch, version: tenant.spec.version.clone() }];
                self.fleet.must(Ask::Rollout(RolloutAsk::Ready(Box::new(ReadyReport { uid: format!("uid-{cluster}"), cluster, tenants }))));
            }
        }
        panic!("the roll-out does not end");
    }

    /// Returns the bytes of each section of the state's snapshot at the end of the week.
    fn week(&mut self, week: u64) -> BTreeMap<u8, usize> {
        self.roll_out();
        let plan = make(&self.fleet.state, &Order::new(Purpose::Drain { cluster: name("c0") }), week).expect("a plan");
        self.fleet.must(Ask::Plan(PlanRequest::Store { plan: Box::new(plan), apply: false }));
        (0..STEPS_PER_WEEK).for_each(|step| self.step(week * STEPS_PER_WEEK + step));
        self.fleet.check();
        let mut sections = BTreeMap::new();
        snapshot(&self.fleet.state).for_each(|chunk| *sections.entry(chunk[SECTION_AT]).or_default() += chunk.len());
        sections
    }
}

#[test]
fn the_state_levels_off_apart_from_the_rows_of_usage() {
    let mut life = Life::new();
    let weeks = Vec::from_iter((0..7).map(|week| life.week(week)));
    // The history of demand covers four weeks.
    let (level, last) = (&weeks[4], &weeks[6]);
    assert_eq!(life.fleet.state.tenant_count() as u64, TENANTS);
    assert!(last[&USAGE] > level[&USAGE]);
    for (section, bytes) in last.iter().filter(|(section, _)| **section != USAGE) {
        let by_week = Vec::from_iter(weeks.iter().map(|week| week.get(section).copied().unwrap_or(0)));
        assert!(*bytes <= by_week[..5].iter().max().unwrap() * 11 / 10 + 64, "section {section} grows: {by_week:?}");
    }
}

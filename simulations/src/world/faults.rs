//! Random faults of machines, disks, clocks and the network. Also random tasks for the operator: changes of members and clusters.

use std::collections::BTreeSet;

use roadstead_core::model::Ask;

use super::World;
use super::events::{CallerEvent, Event, FaultEvent, MachineEvent};
use crate::caller::{Kind, Task};
use crate::fleet;

/// Weight of a change of the fleet. It is the same in every run with faults, unlike the weights in the profile.
const FLEET_CHANGE_WEIGHT: u64 = 3;
/// Largest number of machines.
const MAX_MACHINES: usize = 6;
/// Maximum number of long clock jumps (several minutes each) in a run. More jumps could exceed the time for which request ids are
/// remembered.
const MAX_LONG_CLOCK_JUMPS: u64 = 3;

impl World {
    pub(super) fn handle_fault_event(&mut self, event: FaultEvent) -> Result<(), String> {
        match event {
            FaultEvent::Next => self.next_fault(),
            FaultEvent::HealNetwork => {
                self.record("heal", &[], || "all links work again".to_owned());
                self.network.heal();
                Ok(())
            }
            FaultEvent::ConfirmStop => {
                self.confirm_stop();
                Ok(())
            }
            FaultEvent::AttendMigrations => {
                self.attend_migrations();
                Ok(())
            }
            FaultEvent::Manage => {
                self.manage();
                Ok(())
            }
            FaultEvent::EndAll => {
                self.end_faults();
                Ok(())
            }
        }
    }

    /// Causes one random fault, and schedules the next.
    fn next_fault(&mut self) -> Result<(), String> {
        if self.faults_ended {
            return Ok(());
        }
        let every = self.profile.fault_every_us;
        let after = self.rng.between(every / 4, every * 2);
        self.schedule(after, Event::Fault(FaultEvent::Next));
        let weights = self.profile.weights;
        let kinds = [
            weights.power_loss,
            weights.blackout,
            weights.partition,
            weights.pause,
            weights.clock_jump,
            weights.slow_disk,
            weights.full_disk,
            weights.lost_disk,
            weights.member_change,
            weights.leadership_transfer,
            weights.backup,
            weights.agent,
            weights.silence,
            FLEET_CHANGE_WEIGHT,
        ];
        let mut drawn = self.rng.below(kinds.iter().sum());
        let kind = kinds.iter().position(|weight| {
            let hit = drawn < *weight;
            drawn = drawn.saturating_sub(*weight);
            hit
        });
        let machine = self.rng.below(self.machines.len() as u64) as usize;
        match kind {
            Some(0) => {
                let back = self.rng.between(20_000, 2_000_000);
                self.power_off(machine, back)?;
            }
            Some(1) => {
                for machine in 0..self.machines.len() {
                    let back = self.rng.between(20_000, 1_000_000);
                    self.power_off(machine, back)?;
                }
            }
            Some(2) => self.partition(),
            Some(3) => {
                let until = self.now + self.rng.between(50_000, 2_500_000);
                self.record("pause", &[machine as u64], || format!("machine {machine} is paused"));
                self.machines[machine].paused_until = until;
            }
            Some(4) => {
                let longest = if self.long_clock_jumps < MAX_LONG_CLOCK_JUMPS && self.rng.percent(20) { 700_000 } else { 20_000 };
                let ms = self.rng.between(100, longest);
                self.long_clock_jumps += u64::from(longest > 20_000);
                self.record("clock", &[machine as u64, ms], || format!("the clock of machine {machine} jumps by {ms} ms"));
                self.machines[machine].clock.jump(ms);
            }
            Some(5) => self.machines[machine].slow_until = self.now + self.rng.between(100_000, 2_000_000),
            Some(6) => self.machines[machine].disk.full = true,
            Some(7) => self.lose_disk(machine),
            Some(8) => self.change_members(machine),
            Some(9) => self.operate(Task::TransferLeadership),
            Some(10) => self.back_up_or_restore(machine),
            Some(11) => self.agent_fault(),
            Some(12) => self.silence_clusters(),
            Some(_) | None => self.change_fleet(),
        }
        Ok(())
    }

    /// Cuts random machines off from the others, in one direction or both.
    fn partition(&mut self) {
        let machines = self.machines.len();
        let mut isolated = BTreeSet::new();
        for machine in 0..machines {
            if self.rng.percent(40) {
                isolated.insert(machine);
            }
        }
        let direction = self.rng.below(4);
        let (incoming, outgoing) = (direction != 1, direction != 2);
        self.record("partition", &[direction], || {
            format!("machines {isolated:?} are cut off: incoming links {incoming}, outgoing links {outgoing}")
        });
        self.network.isolate(&isolated, machines, incoming, outgoing);
        let after = self.rng.between(100_000, 2_500_000);
        self.schedule(after, Event::Fault(FaultEvent::HealNetwork));
    }

    /// Adds a task for the operator.
    pub(super) fn operate(&mut self, task: Task) {
        let operator = &mut self.callers[0];
        if let Kind::Operator(tasks) = &mut operator.kind {
            tasks.push_back(task);
        }
        let serial = operator.serial;
        self.schedule(1_000, Event::Caller(0, CallerEvent::NextTask { serial }));
    }

    /// Whether the group can lose a disk without losing data: at least three voters, all with their own disks, no learner, and no open task
    /// of the operator.
    fn is_healthy(&self) -> bool {
        let membership = self.membership();
        let has_disk =
            |id| self.members.get(id).is_some_and(|machine| self.machines[*machine].member() == *id && !self.machines[*machine].removed);
        self.callers[0].is_done()
            && membership.learners.is_empty()
            && membership.voters.len() >= 3
            && membership.voters.keys().all(has_disk)
    }

    /// A machine loses its disk. The operator replaces the machine's old member by a new member.
    fn lose_disk(&mut self, machine: usize) {
        let old = self.machines[machine].member();
        if !self.is_healthy() || !self.membership().voters.contains_key(&old) {
            return;
        }
        self.record("wipe", &[machine as u64], || format!("machine {machine} loses its disk"));
        let mut rng = self.rng.fork();
        self.machines[machine].lose_power(&mut rng);
        self.machines[machine].disk = self.empty_disk(machine);
        self.schedule(200_000, Event::Machine(machine, MachineEvent::Start));
        let (new, info) = (self.machines[machine].member(), self.machines[machine].info());
        self.operate(Task::RemoveMember(old));
        self.operate(Task::AddMember(new, info));
    }

    /// The operator removes this machine's member, or adds a new machine.
    fn change_members(&mut self, machine: usize) {
        if !self.callers[0].is_done() {
            return;
        }
        let member = self.machines[machine].member();
        if self.is_healthy() && self.membership().voters.len() > 3 && self.rng.percent(70) {
            self.operate(Task::RemoveMember(member));
        } else if self.machines.len() < MAX_MACHINES {
            let machine = self.add_machine();
            self.schedule(10_000, Event::Machine(machine, MachineEvent::Start));
            let (id, info) = (self.machines[machine].member(), self.machines[machine].info());
            self.record("new", &[machine as u64], || format!("machine {machine} joins as {id}"));
            self.operate(Task::AddMember(id, info));
        }
    }

    /// The operator cordons a cluster, or changes its tenant cap.
    fn change_fleet(&mut self) {
        if !self.callers[0].is_done() {
            return;
        }
        let number = self.rng.below(self.profile.clusters as u64) as usize;
        let ask = if self.rng.percent(50) {
            Ask::CordonCluster { name: fleet::cluster_name(number), cordoned: self.rng.percent(40) }
        } else {
            let mut spec = fleet::cluster(number, self.rng.between(4, 16) as u32);
            spec.uid = fleet::uid(number);
            Ask::PutCluster { spec: Box::new(spec), expected: None }
        };
        self.operate(Task::Request(ask));
    }

    /// Ends all faults, and starts all machines, so that the group can recover.
    fn end_faults(&mut self) {
        self.record("calm", &[], || "the faults have ended".to_owned());
        self.faults_ended = true;
        self.network.end_faults();
        self.end_agent_faults();
        self.schedule(1_000, Event::Fault(FaultEvent::AttendMigrations));
        for number in 0..self.machines.len() {
            let machine = &mut self.machines[number];
            (machine.paused_until, machine.slow_until, machine.disk.full) = (0, 0, false);
            self.schedule(1_000, Event::Machine(number, MachineEvent::Start));
        }
    }
}

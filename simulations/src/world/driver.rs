//! The driver of each replica: hands inputs to the replica, and carries out its outputs on the simulated disk and network. Checks every
//! output.

use roadstead_consensus::config::Config;
use roadstead_consensus::interface::{Input, LogWrite, Output, RaftStatus};
use roadstead_consensus::member::MemberId;
use roadstead_core::apply::{Applied, Change};
use roadstead_core::model::{FeatureLevel, Revision, SUPPORTED_LEVEL, needs_newer_build};

use super::World;
use super::events::{Event, MachineEvent};
use crate::disk::{SnapshotFile, SnapshotKey, decode, encode};
use crate::machine::Machine;
use crate::move_checks::check_last_copies;
use crate::network::Micros;
use crate::planted::PlantedFault;
use crate::promises::check_backup_summary;
use crate::spending_checks;
use crate::state_checks;
use crate::transition::Entry;

/// Attempts to fetch a snapshot before the driver reports a failure.
const FETCH_TRIES: u32 = 12;
/// Time between two attempts to fetch a snapshot.
const FETCH_RETRY_US: Micros = 80_000;

impl World {
    pub(super) fn handle_machine_event(&mut self, machine: usize, event: MachineEvent) -> Result<(), String> {
        let paused_until = self.machines[machine].paused_until;
        match event {
            MachineEvent::Start => self.start(machine),
            MachineEvent::Tick { boot } => self.tick(machine, boot),
            event if paused_until > self.now => {
                self.schedule_at(paused_until + 1, Event::Machine(machine, event));
                Ok(())
            }
            MachineEvent::Message { to, from, level, message } => self.message_arrives(machine, to, from, level, message),
            MachineEvent::Attempt(attempt) => self.attempt_arrives(machine, *attempt),
            MachineEvent::HandOverRequests { boot } => self.hand_over_requests(machine, boot),
            MachineEvent::WriteFinished { boot, number, synced, report } => self.write_finished(machine, boot, number, synced, report),
            MachineEvent::SnapshotWritten { boot, key, file } => self.snapshot_written(machine, boot, key, file),
            MachineEvent::FetchSnapshot { boot, from, key, tries_left } => self.fetch_snapshot(machine, boot, from, key, tries_left),
            MachineEvent::SnapshotFetched { boot, key } => self.snapshot_fetched(machine, boot, key),
            MachineEvent::AgentContact { boot, cluster } => self.input_if_up(machine, boot, Input::AgentContact(cluster)),
        }
    }

    /// Starts a machine's replica, unless it runs already.
    fn start(&mut self, machine: usize) -> Result<(), String> {
        let target = &mut self.machines[machine];
        if target.replica.is_some() || target.removed {
            return Ok(());
        }
        if self.rng.percent(30) {
            target.level = SUPPORTED_LEVEL;
        }
        let mut rng = self.rng.fork();
        let sabotage = self.planted.and_then(PlantedFault::in_replica);
        let config = Config { sabotage, ..self.profile.config() };
        let started = self.machines[machine].start(self.now, config, self.profile.clock_drift_percent, &mut rng);
        self.stats.starts += 1;
        match started {
            Ok(()) => {
                let (boot, applied) = (self.machines[machine].boot, self.machines[machine].applied);
                self.record("start", &[machine as u64, applied], || format!("machine {machine} starts with {applied} applied"));
                let after = self.rng.below(40_000);
                self.schedule(after, Event::Machine(machine, MachineEvent::Tick { boot }));
                Ok(())
            }
            Err(why) if needs_newer_build(&why) => {
                self.machines[machine].level = SUPPORTED_LEVEL;
                self.schedule(50_000, Event::Machine(machine, MachineEvent::Start));
                Ok(())
            }
            Err(why) => Err(format!("machine {machine} does not start: {why}")),
        }
    }

    /// Cuts a machine's power. The machine starts again after `back_after`.
    pub(super) fn power_off(&mut self, machine: usize, back_after: Micros) -> Result<(), String> {
        self.record("power off", &[machine as u64], || format!("machine {machine} loses power"));
        let mut rng = self.rng.fork();
        self.machines[machine].lose_power(&mut rng);
        self.schedule(back_after, Event::Machine(machine, MachineEvent::Start));
        Ok(())
    }

    /// Whether the machine runs and has not restarted since it had this boot number.
    pub(super) fn is_up(&self, machine: usize, boot: u64) -> bool {
        let machine = &self.machines[machine];
        machine.boot == boot && machine.replica.is_some()
    }

    /// Hands an input to a running replica, and carries out its outputs.
    pub(super) fn input(&mut self, machine: usize, input: Input) -> Result<(), String> {
        let now = self.now;
        let target = &mut self.machines[machine];
        let Some(replica) = &mut target.replica else { return Ok(()) };
        let outputs = replica.handle(input, target.clock.read(now));
        for output in outputs {
            let is_write = matches!(output, Output::Persist { .. });
            self.carry_out(machine, output)?;
            // A write to a full disk has stopped the process.
            if is_write && self.machines[machine].replica.is_none() {
                break;
            }
        }
        Ok(())
    }

    fn input_if_up(&mut self, machine: usize, boot: u64, input: Input) -> Result<(), String> {
        if self.is_up(machine, boot) { self.input(machine, input) } else { Ok(()) }
    }

    /// Schedules the next tick. A paused process misses ticks.
    fn tick(&mut self, machine: usize, boot: u64) -> Result<(), String> {
        if !self.is_up(machine, boot) {
            return Ok(());
        }
        let after = self.machines[machine].clock.duration(self.profile.config().tick_ms);
        self.schedule(after, Event::Machine(machine, MachineEvent::Tick { boot }));
        let Machine { replica, status, applied, terms, paused_until, .. } = &self.machines[machine];
        if self.now < *paused_until {
            return Ok(());
        }
        let is_idle = status.leading && terms.last_key_value() == Some((applied, &status.term)) && *applied == self.history.last;
        if let Some(replica) = replica.as_ref().filter(|_| is_idle) {
            self.promises.leader_idles(replica.state(), status.term, self.profile.config().tick_ms)?;
        }
        self.input(machine, Input::Tick)
    }

    fn carry_out(&mut self, machine: usize, output: Output) -> Result<(), String> {
        match output {
            Output::Send { to, messages } => self.send(machine, to, messages),
            Output::Persist { number, write } => return self.persist(machine, number, write),
            Output::Applied { index, applied, .. } => return self.entry_applied(machine, index, &applied),
            Output::StateReplaced { revision, .. } => return self.state_replaced(machine, revision),
            Output::Answer { ticket, answer } => return self.check_answer(machine, ticket, answer),
            Output::ReadReady { ticket, revision } => return self.check_read(machine, ticket, revision),
            Output::FetchSnapshot { from, term, index } => {
                let boot = self.machines[machine].boot;
                let from = self.members.get(&from).copied().unwrap_or(machine);
                self.record("fetch", &[machine as u64, index], || format!("machine {machine} fetches the snapshot at {index} from {from}"));
                let fetch = MachineEvent::FetchSnapshot { boot, from, key: (index, term), tries_left: FETCH_TRIES };
                self.schedule(10_000, Event::Machine(machine, fetch));
            }
            Output::TakeSnapshot { term, index, membership, state } => {
                let (boot, key, file) = (self.machines[machine].boot, (index, term), encode(membership, &state));
                let after = self.rng.between(2_000, 150_000);
                self.schedule(after, Event::Machine(machine, MachineEvent::SnapshotWritten { boot, key, file }));
            }
            Output::Compact { through } => self.machines[machine].disk.compact(through),
            Output::StatusChanged(status) => return self.status_changed(machine, status),
            Output::Removed => {
                self.record("removed", &[machine as u64], || format!("machine {machine} was removed"));
                self.machines[machine].removed = true;
                self.machines[machine].replica = None;
            }
            Output::Alarm { problem, fatal } => return self.alarm(machine, &problem, fatal),
        }
        Ok(())
    }

    fn alarm(&mut self, machine: usize, problem: &str, fatal: bool) -> Result<(), String> {
        self.record("alarm", &[machine as u64, u64::from(fatal)], || format!("machine {machine}: {problem}"));
        if fatal && needs_newer_build(problem) {
            // The group has moved to a feature level that this build does not support. The operator upgrades the build.
            self.machines[machine].level = SUPPORTED_LEVEL;
            return self.power_off(machine, 100_000);
        }
        Err(format!("machine {machine} raised an alarm: {problem}"))
    }

    fn send(&mut self, machine: usize, to: MemberId, messages: Vec<Vec<u8>>) {
        let Some(target) = self.members.get(&to).copied() else { return };
        let (from, level) = (self.machines[machine].member(), self.machines[machine].level);
        for message in messages {
            for at in self.network.arrivals(self.now, machine, target) {
                let arrival = MachineEvent::Message { to, from, level, message: message.clone() };
                self.schedule_at(at, Event::Machine(target, arrival));
            }
        }
    }

    fn message_arrives(
        &mut self,
        machine: usize,
        to: MemberId,
        from: MemberId,
        level: FeatureLevel,
        message: Vec<u8>,
    ) -> Result<(), String> {
        let runs = self.machines[machine].replica.as_ref().is_some_and(|replica| replica.id() == to);
        if !runs {
            return Ok(());
        }
        self.record("deliver", &[machine as u64, from.0, message.len() as u64], || {
            format!("machine {machine} receives {} bytes from {from}", message.len())
        });
        self.input(machine, Input::Messages { from, level, messages: vec![message] })
    }

    fn persist(&mut self, machine: usize, number: u64, write: LogWrite) -> Result<(), String> {
        let target = &mut self.machines[machine];
        let applied = target.replica.as_ref().map_or(0, |replica| replica.state().revision().index);
        if let Some(first) = write.entries.first() {
            target.terms.split_off(&first.index);
            target.terms.extend(write.entries.iter().map(|entry| (entry.index, entry.term)));
        }
        for entry in &write.entries {
            self.history.written(entry, applied)?;
        }
        if self.machines[machine].disk.full {
            self.record("full", &[machine as u64], || format!("machine {machine} stops because its disk is full"));
            return self.power_off(machine, 800_000);
        }
        let sync_us = self.profile.sync_us;
        let mut rng = self.rng.fork();
        let target = &mut self.machines[machine];
        target.disk.write(number, write);
        let (at, boot) = (target.schedule_sync(self.now, sync_us, &mut rng), target.boot);
        if self.planted == Some(PlantedFault::ReportSyncTooEarly) {
            let later = rng.between(5_000, 800_000);
            self.schedule(50, Event::Machine(machine, MachineEvent::WriteFinished { boot, number, synced: false, report: true }));
            let synced = MachineEvent::WriteFinished { boot, number, synced: true, report: false };
            self.schedule_at(at + later, Event::Machine(machine, synced));
        } else {
            self.schedule_at(at, Event::Machine(machine, MachineEvent::WriteFinished { boot, number, synced: true, report: true }));
        }
        Ok(())
    }

    fn write_finished(&mut self, machine: usize, boot: u64, number: u64, synced: bool, report: bool) -> Result<(), String> {
        if !self.is_up(machine, boot) {
            return Ok(());
        }
        if synced {
            self.machines[machine].disk.synced(number);
        }
        if report { self.input(machine, Input::Persisted { number }) } else { Ok(()) }
    }

    fn entry_applied(&mut self, machine: usize, index: u64, applied: &Applied) -> Result<(), String> {
        let target = &mut self.machines[machine];
        if index != target.applied + 1 {
            return Err(format!("machine {machine} applied entry {index} after entry {}", target.applied));
        }
        target.applied = index;
        let Some(replica) = &target.replica else { return Ok(()) };
        let term = target.terms.get(&index).copied().unwrap_or_default();
        let state = replica.state();
        // One input may apply several entries; `state` is the state after the last of these entries.
        let is_current = state.revision().index == index;
        let first = self.history.applied(index, term, is_current.then_some(state), applied)?;
        if first {
            self.state_checks.fence(index, state, applied)?;
            if let Some(batch) = self.history.batch(index, term) {
                // After a restore in the same input, the state no longer has the clusters that this entry names.
                if state.incarnation() == applied.revision.incarnation {
                    state_checks::check_losses(index, state, batch, applied)?;
                }
                self.move_checks.applied(state, applied, batch.time, &mut self.stats)?;
            }
            self.cluster_checks.incarnation_begins(state);
            self.cluster_checks.applied(state, applied)?;
            check_last_copies(state, applied, &self.clusters, |id| self.cluster_checks.is_damaged(id))?;
        }
        let entry = Entry { term, batch: self.history.batch(index, term), applied, state: is_current.then_some(state) };
        if first && let Some(transition) = self.transitions.record(&entry) {
            let at_entry = |rule| format!("entry {index}: {rule}");
            self.promises.check_entry(&transition, self.now).map_err(at_entry)?;
            self.usage_checks.check(&transition).map_err(at_entry)?;
            if self.spill.is_some() {
                self.stats.limited_moves += spending_checks::check(&transition).map_err(at_entry)?;
            }
            if let Some(focus) = self.profile.focus {
                self.focused.check(focus, &transition, &mut self.stats.focused).map_err(at_entry)?;
                check_backup_summary(&transition.after, &self.focused.store, self.now).map_err(at_entry)?;
            }
        }
        if is_current {
            self.state_checks.applied(index, state, applied)?;
            self.spill.iter_mut().try_for_each(|spill| spill.checks.check_orders(state))?;
        }
        let digest = if is_current { state.digest() } else { 0 };
        if first {
            self.silence_changed(machine, applied);
            self.record_phases(applied);
            self.silence_source_after_step(applied);
            self.back_up_or_restore_after_step(machine, applied);
        }
        self.record("applied", &[machine as u64, index, digest], || {
            format!("machine {machine} applied {index} of term {term}: {} outcomes, digest {digest:016x}", applied.outcomes.len())
        });
        Ok(())
    }

    /// Adds changed phases of tenants to the trace.
    fn record_phases(&mut self, applied: &Applied) {
        for change in &applied.changes {
            let Change::Tenant { before, after: Some(after), .. } = change else { continue };
            if before.as_ref().is_none_or(|before| before.phase != after.phase) {
                self.record("phase", &[after.id.0], || format!("tenant {} ({}): {:?}", after.id, after.spec.name, after.phase));
            }
        }
    }

    fn state_replaced(&mut self, machine: usize, revision: Revision) -> Result<(), String> {
        let target = &mut self.machines[machine];
        target.applied = revision.index;
        let term = target.terms.get(&revision.index).copied().unwrap_or_default();
        self.record("replaced", &[machine as u64, revision.index], || format!("machine {machine} has the state of {revision}"));
        if revision.incarnation > self.history.incarnation {
            self.stats.restores += 1;
            self.stats.add(&std::mem::take(&mut self.restore_kinds));
            self.move_checks.incarnation_begins();
            self.focused.incarnation_begins();
            self.promises.incarnation_begins();
        }
        let Some(replica) = &self.machines[machine].replica else { return Ok(()) };
        self.cluster_checks.incarnation_begins(replica.state());
        let state = Some(replica.state()).filter(|state| state.revision() == revision);
        self.history.replaced(revision, term, state)
    }

    fn status_changed(&mut self, machine: usize, status: RaftStatus) -> Result<(), String> {
        let member = self.machines[machine].member();
        if status.leading {
            let leader = *self.leaders.entry(status.term).or_insert(member);
            if leader != member {
                return Err(format!("{leader} and {member} both lead in term {}", status.term));
            }
        }
        self.record("role", &[machine as u64, status.term, u64::from(status.leading)], || {
            let voters = status.membership.voters.len();
            format!("machine {machine} ({member}) in term {}, leading {}, {voters} voters", status.term, status.leading)
        });
        self.machines[machine].status = status;
        Ok(())
    }

    fn snapshot_written(&mut self, machine: usize, boot: u64, key: SnapshotKey, file: SnapshotFile) -> Result<(), String> {
        if !self.is_up(machine, boot) {
            return Ok(());
        }
        self.machines[machine].disk.keep_snapshot(key, file);
        self.record("snapshot", &[machine as u64, key.0], || format!("machine {machine} has a snapshot at {}", key.0));
        self.input(machine, Input::SnapshotTaken { index: key.0 })
    }

    fn fetch_snapshot(&mut self, machine: usize, boot: u64, from: usize, key: SnapshotKey, tries_left: u32) -> Result<(), String> {
        if !self.is_up(machine, boot) {
            return Ok(());
        }
        let reachable = self.machines[from].replica.is_some() && !self.network.is_cut(from, machine) && !self.network.is_cut(machine, from);
        let file = self.machines[from].disk.snapshot(key).filter(|_| reachable && !self.rng.percent(20)).cloned();
        let (index, term) = key;
        match file {
            Some(file) => {
                self.machines[machine].disk.keep_snapshot(key, file);
                let after = self.rng.between(100, 60_000);
                self.schedule(after, Event::Machine(machine, MachineEvent::SnapshotFetched { boot, key }));
                let to = self.machines[machine].member();
                self.input(from, Input::SnapshotDelivered { to, ok: true })
            }
            None if tries_left > 0 => {
                let retry = MachineEvent::FetchSnapshot { boot, from, key, tries_left: tries_left - 1 };
                self.schedule(FETCH_RETRY_US, Event::Machine(machine, retry));
                Ok(())
            }
            None => {
                let to = self.machines[machine].member();
                self.input(machine, Input::SnapshotFailed { term, index })?;
                self.input(from, Input::SnapshotDelivered { to, ok: false })
            }
        }
    }

    fn snapshot_fetched(&mut self, machine: usize, boot: u64, key: SnapshotKey) -> Result<(), String> {
        if !self.is_up(machine, boot) {
            return Ok(());
        }
        let (index, term) = key;
        let Some(file) = self.machines[machine].disk.snapshot(key) else {
            return self.input(machine, Input::SnapshotFailed { term, index });
        };
        let (membership, state) = (file.membership.clone(), Box::new(decode(&file.chunks)?));
        self.stats.snapshot_installs += 1;
        self.record("install", &[machine as u64, index], || format!("machine {machine} installs the snapshot at {index}"));
        self.input(machine, Input::SnapshotInstalled { term, index, membership, state })
    }
}

//! Writes a replica's data folder with any number of tenants. The product's own code decides and writes, but with virtual time and without
//! a network.

use std::collections::VecDeque;
use std::path::Path;

use anyhow::{Context, Result, bail, ensure};
use roadstead_consensus::config::Config;
use roadstead_consensus::interface::{Answer, Input, LogWrite, Monotonic, Output, PersistedState, Ticket};
use roadstead_consensus::member::{GroupId, MemberInfo};
use roadstead_consensus::replica::Replica;
use roadstead_core::model::{Ask, Outcome, Owner, Request, RequestId, Retry};
use roadstead_core::state::State;
use roadstead_server::lifecycle;
use roadstead_server::log::{self, Backend, Log};
use roadstead_server::snapshots::Snapshots;
use roadstead_wire::check::Check;
use roadstead_wire::{class, cluster, policy, pool, report, tenant};
use uuid::Uuid;

use crate::fleet::{Fleet, Placements};

/// Number of placements in one log entry while the tenants of the snapshot are created.
const BATCH: u64 = 1_000;
/// Number of entries that are written to the log at a time. This number does not change the resulting folder.
const WRITTEN_TOGETHER: usize = 1_000;
/// A single replica elects itself within this number of ticks.
const MOST_TICKS: u64 = 10_000;

/// The contents of a folder.
#[derive(Clone, Copy, Debug)]
pub struct Contents {
    pub fleet: Fleet,
    /// Tenants in the snapshot.
    pub in_snapshot: u64,
    /// Tenants in the log after the snapshot, one in each entry.
    pub in_tail: u64,
}

/// Writes the folder of a group's only member. The tenants are those of `placements`, beginning with number 0.
///
/// # Errors
/// If a write fails, or the replica refuses a request.
pub fn write(data: &Path, info: MemberInfo, contents: Contents, placements: &Placements) -> Result<()> {
    lifecycle::init(data, info, Backend::Sled).context("failed to create the folder")?;
    let mut maker = Maker::open(data)?;
    maker.declare(contents.fleet)?;
    let mut next = 0;
    while next < contents.in_snapshot {
        let end = (next + BATCH).min(contents.in_snapshot);
        maker.ask((next..end).map(|number| place(placements, number)).collect::<Result<Vec<_>>>()?)?;
        next = end;
    }
    maker.flush()?;
    maker.snapshot()?;
    drop(maker);
    // Continue from the snapshot, as after a restart.
    let mut maker = Maker::open(data)?;
    for number in contents.in_snapshot..contents.in_snapshot + contents.in_tail {
        maker.ask(vec![place(placements, number)?])?;
    }
    maker.flush()
}

/// The state after the last log entry in the folder of a group's only member.
///
/// # Errors
/// If the folder cannot be read.
pub fn last_state(data: &Path) -> Result<State> {
    let (mut restored, ..) = read(data)?;
    // The commit index on disk may be outdated. In a group with one member, every written entry is committed.
    restored.hard_state.commit = restored.entries.last().map_or(restored.snapshot_index, |entry| entry.index);
    let mut replica = Replica::new(Config::default(), restored).map_err(anyhow::Error::msg)?;
    // Applies committed entries. An election would add an entry, but the replica does not start an election at time 0.
    replica.handle(Input::Tick, Monotonic(0));
    Ok(replica.state().clone())
}

fn read(data: &Path) -> Result<(PersistedState, Box<dyn Log>, Snapshots)> {
    let identity = lifecycle::identity(data).context("the folder has no identity")?;
    let group = identity.group.as_deref().and_then(|text| u128::from_str_radix(text, 16).ok()).context("the folder belongs to no group")?;
    let id = identity.id().context("the identity names no member")?;
    let mut log = log::open(&data.join("log"), identity.log_backend).context("failed to open the log")?;
    let (hard_state, entries) = log.load().context("failed to read the log")?;
    let snapshots = Snapshots::open(&data.join("snapshots"), GroupId(group)).context("failed to open the snapshots")?;
    let (snapshot, _) = snapshots.load(log.base().index).context("failed to read a snapshot")?;
    let snapshot = snapshot.context("there is no snapshot")?;
    let restored = PersistedState {
        group: GroupId(group),
        id,
        hard_state,
        snapshot_term: snapshot.header.term,
        snapshot_index: snapshot.header.index,
        membership: snapshot.header.membership,
        state: Box::new(snapshot.state),
        entries,
    };
    Ok((restored, log, snapshots))
}

/// The only replica of a group, and its disk.
struct Maker {
    replica: Replica,
    log: Box<dyn Log>,
    snapshots: Snapshots,
    virtual_ms: u64,
    ticks: u64,
    tickets: u64,
    leads: bool,
    unanswered: usize,
    /// Entries that are not yet written to the log.
    pending: LogWrite,
    /// Term and index of the last entry.
    last: (u64, u64),
}

impl Maker {
    fn open(data: &Path) -> Result<Self> {
        let (restored, log, snapshots) = read(data)?;
        let last = (restored.snapshot_term, restored.snapshot_index);
        // Only the function `snapshot` takes snapshots.
        let config = Config { snapshot_every_entries: u64::MAX, snapshot_every_bytes: u64::MAX, ..Config::default() };
        let tick_ms = config.tick_ms;
        let replica = Replica::new(config, restored).map_err(anyhow::Error::msg)?;
        let pending = LogWrite::default();
        let mut maker = Self { replica, log, snapshots, virtual_ms: 0, ticks: 0, tickets: 0, leads: false, unanswered: 0, pending, last };
        while !maker.leads {
            ensure!(maker.ticks < MOST_TICKS, "the replica does not elect itself");
            maker.ticks += 1;
            maker.on(Input::Tick, tick_ms)?;
        }
        Ok(maker)
    }

    /// Sends several requests to the replica at once, and checks that every request succeeds.
    fn ask(&mut self, requests: Vec<Request>) -> Result<()> {
        let tickets = (self.tickets..).map(Ticket);
        self.tickets += requests.len() as u64;
        self.unanswered += requests.len();
        let requests: Vec<_> = tickets.zip(requests).collect();
        self.on(Input::Requests(requests), 0)?;
        ensure!(self.unanswered == 0, "{} requests have no answer", self.unanswered);
        Ok(())
    }

    fn declare(&mut self, fleet: Fleet) -> Result<()> {
        let all = fleet.declarations();
        let pool = checked(|check| pool::pool(check, all.pool.pool.as_ref(), &State::default()))?;
        let policy = checked(|check| policy::policy(check, all.policy.policy.as_ref()))?;
        self.ask(vec![request(Ask::PutPool { spec: pool, expected: None })?])?;
        for put in &all.classes {
            let class = checked(|check| class::class(check, put.class.as_ref()))?;
            self.ask(vec![request(Ask::PutClass { class: Box::new(class) })?])?;
        }
        self.ask(vec![request(Ask::PutPolicy { spec: Box::new(policy), expected: None })?])?;
        let (mut puts, mut reports) = (Vec::new(), Vec::new());
        for (put, capacity) in &all.clusters {
            let spec = checked(|check| cluster::cluster(check, put.cluster.as_ref()))?;
            puts.push(request(Ask::PutCluster { spec: Box::new(spec), expected: None })?);
            reports.push(request(Ask::Report(Box::new(checked(|check| report::report(check, capacity, true))?)))?);
        }
        self.ask(puts)?;
        self.ask(reports)
    }

    /// Passes an input to the replica, `ms` milliseconds after the previous input, and carries out all resulting outputs.
    fn on(&mut self, input: Input, ms: u64) -> Result<()> {
        self.virtual_ms += ms;
        let mut inputs = VecDeque::from([input]);
        while let Some(input) = inputs.pop_front() {
            for output in self.replica.handle(input, Monotonic(self.virtual_ms)) {
                self.carry_out(output, &mut inputs)?;
            }
        }
        Ok(())
    }

    fn carry_out(&mut self, output: Output, inputs: &mut VecDeque<Input>) -> Result<()> {
        match output {
            Output::Persist { number, write } => {
                if write.begins_after.is_some() {
                    // The log begins again after the snapshot from which the replica started.
                    self.flush()?;
                    self.pending.begins_after = write.begins_after;
                }
                if let Some(last) = write.entries.last() {
                    self.last = (last.term, last.index);
                }
                self.pending.entries.extend(write.entries);
                self.pending.hard_state = write.hard_state.or(self.pending.hard_state);
                if self.pending.entries.len() >= WRITTEN_TOGETHER {
                    self.flush()?;
                }
                inputs.push_back(Input::Persisted { number });
            }
            Output::Answer { answer: Answer::Outcome { outcome: Outcome::Done(_), .. }, .. } => self.unanswered -= 1,
            Output::Answer { answer, .. } => bail!("a request was not done: {answer:?}"),
            Output::StatusChanged(role) => self.leads = role.leading,
            Output::Alarm { problem, .. } => bail!("alarm: {problem}"),
            Output::Send { .. } | Output::Applied { .. } | Output::Compact { .. } => {}
            other @ (Output::StateReplaced { .. }
            | Output::ReadReady { .. }
            | Output::FetchSnapshot { .. }
            | Output::TakeSnapshot { .. }
            | Output::Removed) => bail!("unexpected: {other:?}"),
        }
        Ok(())
    }

    /// Writes pending entries to the log.
    fn flush(&mut self) -> Result<()> {
        let write = std::mem::take(&mut self.pending);
        self.log.write(&write).context("failed to write the log")
    }

    /// Takes a snapshot and removes the entries before it from the log.
    fn snapshot(&mut self) -> Result<()> {
        let (term, index) = self.last;
        let (membership, state) = (self.replica.membership(), self.replica.state());
        self.snapshots.write(term, index, membership, state).context("failed to write a snapshot")?;
        self.log.compact(index).context("failed to compact the log")
    }
}

/// Converts a message. Returns an error that lists the faults if the message is not valid.
fn checked<T>(convert: impl FnOnce(&mut Check) -> Option<T>) -> Result<T> {
    let mut check = Check::default();
    let value = convert(&mut check);
    check.finish(value).map_err(|fault| anyhow::anyhow!("a message is not valid: {fault:?}"))
}

fn request(ask: Ask) -> Result<Request> {
    request_with(ask, Uuid::now_v7())
}

fn request_with(ask: Ask, id: Uuid) -> Result<Request> {
    let principal = Owner::new("client:test").context("the principal is not valid")?;
    let retry = Some(Retry { id: RequestId(id.as_u128()), fingerprint: 1 });
    Ok(Request { principal, retry, ask })
}

fn place(placements: &Placements, number: u64) -> Result<Request> {
    let wire = placements.request(number);
    let spec = checked(|check| tenant::spec(check, &wire.name, wire.spec.as_ref()))?;
    let id = Uuid::parse_str(&wire.request_id).context("the request id is not a UUID")?;
    request_with(Ask::PlaceTenant { spec: Box::new(spec), wait: false }, id)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_written_folder_can_be_opened_and_holds_its_tenants() {
        let folder = tempfile::tempdir().unwrap();
        let data = folder.path().join("r1");
        let info = MemberInfo { peer_address: "127.0.0.1:1".into(), client_address: "127.0.0.1:2".into() };
        let fleet = Fleet { clusters: 4, regions: 2, tenant_cap: 1_000 };
        write(&data, info, Contents { fleet, in_snapshot: 2_000, in_tail: 100 }, &Placements::new("t")).unwrap();
        let maker = Maker::open(&data).unwrap();
        assert_eq!(maker.replica.state().tenant_count(), 2_100);
    }
}

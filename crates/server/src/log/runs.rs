//! The log on top of any storage engine. Each write becomes one run. Reading a log verifies the whole content.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use roadstead_consensus::interface::{HardState, LogEntry, LogWrite};

use super::mark::Mark;
use super::record::{HEAD_KEY, Head, decode_part, decode_run, encode_run, fingerprint, parse_run_key, run_key};
use super::store::{Change, Durability, Store, damaged};
use super::{Base, Log, LogError};

/// The number of runs that one step of a compaction deletes. The steps are small, because sled frees disk space only after many small deletions.
const RUNS_PER_STEP: usize = 64;

/// A run in the storage engine.
#[derive(Debug)]
struct Run {
    /// The terms of the entries: the first index of each term, and the term.
    terms: Vec<(u64, u64)>,
    /// The index of the last entry. Later runs may have replaced the last entries of this run.
    last: u64,
    /// The fingerprints of the run's values.
    parts: Vec<u64>,
}

pub(super) struct RunLog<S> {
    folder: PathBuf,
    store: S,
    mark: Mark,
    head: Head,
    runs: BTreeMap<u64, Run>,
    /// The entries that were read when the log was opened; `None` after they were loaded, or after the log has changed.
    opened: Option<Vec<LogEntry>>,
}

impl<S: Store> RunLog<S> {
    /// Verifies the content of an open storage engine. `fresh` means that the log is being created.
    pub(super) fn open(folder: &Path, mut store: S, fresh: bool) -> Result<Self, LogError> {
        if fresh {
            let change = Change { puts: vec![(HEAD_KEY.to_vec(), Head::default().encode())], deletes: Vec::new() };
            store.commit(change, Durability::Synced)?;
        }
        let mark = Mark::open(folder, fresh)?;
        let mut log = Self { folder: folder.to_owned(), store, mark, head: Head::default(), runs: BTreeMap::new(), opened: None };
        log.opened = Some(log.read()?);
        Ok(log)
    }

    fn refused(&self, what: String) -> LogError {
        let source = std::io::Error::new(std::io::ErrorKind::InvalidInput, what);
        LogError::Io { action: "write", path: self.folder.display().to_string(), source }
    }

    /// Reads and verifies all values, and sets `head` and `runs`.
    fn read(&mut self) -> Result<Vec<LogEntry>, LogError> {
        let mut scan = Scan::default();
        self.store.scan(&mut |key, value| scan.visit(key, value).map_err(|what| damaged(&self.folder, what)))?;
        let (head, runs, entries) = scan.finish().map_err(|what| damaged(&self.folder, what))?;
        if head.sequence < self.mark.acknowledged() {
            let lost = self.mark.acknowledged() - head.sequence;
            return Err(damaged(&self.folder, format!("the last {lost} acknowledged writes are missing")));
        }
        self.head = head;
        self.runs = runs;
        Ok(entries)
    }

    /// Commits a change together with the new head.
    fn commit(&mut self, mut change: Change, mut head: Head, durability: Durability) -> Result<(), LogError> {
        for (key, value) in &change.puts {
            head.sum ^= fingerprint(key, value);
            head.values += 1;
        }
        self.opened = None;
        change.puts.push((HEAD_KEY.to_vec(), head.encode()));
        self.store.commit(change, durability)?;
        self.head = head;
        if durability == Durability::Synced {
            self.mark.set(head.sequence)?;
        }
        Ok(())
    }

    /// Deletes the runs with these first indexes: adds the deletions to `change`, and updates the number and the sum of values in `head`.
    fn delete_runs(&mut self, firsts: &[u64], head: &mut Head, change: &mut Change) {
        for first in firsts {
            let Some(run) = self.runs.remove(first) else { continue };
            for (part, print) in (0..).zip(run.parts) {
                head.sum ^= print;
                head.values -= 1;
                change.deletes.push(run_key(*first, part));
            }
        }
    }

    fn check_order(&self, head: &Head, write: &LogWrite) -> Result<(), LogError> {
        let Some(first) = write.entries.first() else { return Ok(()) };
        if first.index <= head.compacted {
            return Err(self.refused(format!("entry {} was compacted already: the log begins after {}", first.index, head.compacted)));
        }
        if first.index > head.last + 1 {
            return Err(self.refused(format!("entry {} would leave a gap after {}", first.index, head.last)));
        }
        let ascending = write.entries.windows(2).all(|pair| pair[1].index == pair[0].index + 1);
        if ascending { Ok(()) } else { Err(self.refused("entries are not in order".to_owned())) }
    }
}

impl<S: Store> Log for RunLog<S> {
    fn write(&mut self, write: &LogWrite) -> Result<(), LogError> {
        let mut head = self.head;
        head.sequence += 1;
        if let Some(hard_state) = write.hard_state {
            head.hard_state = hard_state;
        }
        let new_base = match (write.begins_after, write.entries.first()) {
            (Some(base), _) => Some(base),
            // An empty log may begin with any index.
            (None, Some(first)) if head.last == head.compacted && first.index > head.last + 1 => Some(first.index - 1),
            (None, _) => None,
        };
        if let Some(base) = new_base {
            head = Head { compacted: base, compacted_term: 0, last: base, ..head };
        }
        self.check_order(&head, write)?;
        let mut change = Change::default();
        let mut written = None;
        if new_base.is_some() {
            let all: Vec<u64> = self.runs.keys().copied().collect();
            self.delete_runs(&all, &mut head, &mut change);
        }
        if let (Some(first), Some(last)) = (write.entries.first(), write.entries.last()) {
            let cut: Vec<u64> = self.runs.range(first.index..).map(|(first, _)| *first).collect();
            self.delete_runs(&cut, &mut head, &mut change);
            change.puts = encode_run(head.sequence, &write.entries);
            let put: BTreeSet<&[u8]> = change.puts.iter().map(|(key, _)| key.as_slice()).collect();
            change.deletes.retain(|key| !put.contains(key.as_slice()));
            head.last = last.index;
            let parts = change.puts.iter().map(|(key, value)| fingerprint(key, value)).collect();
            written = Some((first.index, Run { terms: terms_of(&write.entries), last: last.index, parts }));
        }
        self.commit(change, head, Durability::Synced)?;
        self.runs.extend(written);
        Ok(())
    }

    fn load(&mut self) -> Result<(HardState, Vec<LogEntry>), LogError> {
        let entries = match self.opened.take() {
            Some(entries) => entries,
            None => self.read()?,
        };
        Ok((self.head.hard_state, entries))
    }

    fn base(&self) -> Base {
        Base { index: self.head.compacted, term: self.head.compacted_term }
    }

    fn compact(&mut self, through: u64) -> Result<(), LogError> {
        while self.head.compacted < through {
            let target = self.head.last.min(through);
            let mut covered: Vec<(u64, u64)> = Vec::new();
            for (first, end) in visible(&self.runs) {
                if end > target || covered.len() == RUNS_PER_STEP {
                    break;
                }
                covered.push((first, end));
            }
            let full_step = covered.len() == RUNS_PER_STEP;
            let step_end = match covered.last() {
                Some((_, end)) if full_step => *end,
                Some(_) | None => through,
            };
            let mut head = self.head;
            head.sequence += 1;
            head.compacted_term = self.term_at(step_end);
            head.compacted = step_end;
            head.last = head.last.max(step_end);
            let mut change = Change::default();
            let firsts: Vec<u64> = covered.into_iter().map(|(first, _)| first).collect();
            self.delete_runs(&firsts, &mut head, &mut change);
            self.commit(change, head, Durability::Later)?;
        }
        Ok(())
    }
}

impl<S> RunLog<S> {
    /// The term of an entry; 0 if the log does not contain the entry.
    fn term_at(&self, index: u64) -> u64 {
        let run = self.runs.range(..=index).next_back();
        match run {
            Some((_, run)) if run.last >= index => {
                run.terms.iter().take_while(|(from, _)| *from <= index).last().map_or(0, |(_, term)| *term)
            }
            Some(_) | None => 0,
        }
    }
}

/// The first index of each run, and the index of its last entry that no later run has replaced.
fn visible(runs: &BTreeMap<u64, Run>) -> impl Iterator<Item = (u64, u64)> + '_ {
    runs.iter().map(|(first, run)| {
        let next = runs.range(first + 1..).next().map(|(next, _)| *next);
        (*first, next.map_or(run.last, |next| run.last.min(next - 1)))
    })
}

fn terms_of(entries: &[LogEntry]) -> Vec<(u64, u64)> {
    let mut terms: Vec<(u64, u64)> = Vec::new();
    for entry in entries {
        if terms.last().is_none_or(|(_, term)| *term != entry.term) {
            terms.push((entry.index, entry.term));
        }
    }
    terms
}

/// Assembles the log from all values of a storage engine, in the order of keys.
#[derive(Default)]
struct Scan {
    head: Option<Head>,
    values: u64,
    sum: u64,
    runs: BTreeMap<u64, Run>,
    entries: Vec<LogEntry>,
    open: Option<OpenRun>,
}

/// A run whose parts are still being read.
struct OpenRun {
    first: u64,
    sequence: u64,
    parts: u32,
    prints: Vec<u64>,
    payload: Vec<u8>,
}

impl Scan {
    fn visit(&mut self, key: &[u8], value: &[u8]) -> Result<(), String> {
        if key == HEAD_KEY {
            self.head = Some(Head::decode(value)?);
            return Ok(());
        }
        let (first, number) = parse_run_key(key)?;
        let part = decode_part(key, value)?;
        self.values += 1;
        let print = fingerprint(key, value);
        self.sum ^= print;
        if number == 0 {
            self.close_run()?;
            self.open = Some(OpenRun { first, sequence: part.sequence, parts: part.parts, prints: Vec::new(), payload: Vec::new() });
        }
        let open = self.open.as_mut().ok_or("the first part of a run is missing")?;
        let expected = (open.first, open.prints.len() as u64, open.sequence, open.parts);
        if expected != (first, u64::from(number), part.sequence, part.parts) {
            return Err(format!("a part of the run at {} is missing", open.first));
        }
        open.prints.push(print);
        open.payload.extend_from_slice(part.payload);
        Ok(())
    }

    fn close_run(&mut self) -> Result<(), String> {
        let Some(open) = self.open.take() else { return Ok(()) };
        if open.prints.len() != open.parts as usize {
            return Err(format!("a part of the run at {} is missing", open.first));
        }
        let entries = decode_run(open.first, &open.payload)?;
        let last = entries.last().ok_or_else(|| format!("the run at {} is empty", open.first))?.index;
        // Runs are read in the order of their first index. From its first index on, each run replaces the entries of earlier runs.
        let keep = self.entries.partition_point(|entry| entry.index < open.first);
        self.entries.truncate(keep);
        if self.entries.last().is_some_and(|entry| entry.index + 1 != open.first) {
            return Err(format!("entries before {} are missing", open.first));
        }
        self.runs.insert(open.first, Run { terms: terms_of(&entries), last, parts: open.prints });
        self.entries.extend(entries);
        Ok(())
    }

    #[allow(clippy::type_complexity, reason = "the only caller destructures the result")]
    fn finish(mut self) -> Result<(Head, BTreeMap<u64, Run>, Vec<LogEntry>), String> {
        self.close_run()?;
        let head = self.head.ok_or("its head is missing")?;
        if (self.values, self.sum) != (head.values, head.sum) {
            return Err(format!("its {} values are not the {} values that were written", self.values, head.values));
        }
        let first = self.entries.first().map_or(head.last + 1, |entry| entry.index);
        let last = self.entries.last().map_or(head.compacted, |entry| entry.index.max(head.compacted));
        if first > head.compacted + 1 || last != head.last {
            return Err(format!("it contains entries {first} to {last}, but {} to {} were written", head.compacted + 1, head.last));
        }
        self.entries.retain(|entry| entry.index > head.compacted);
        Ok((head, self.runs, self.entries))
    }
}

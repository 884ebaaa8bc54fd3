//! Names the changes of a next version that may not suit existing data. Only the vendor knows, so `apply` accepts them.

use std::collections::BTreeSet;

use super::draft::{Notes, Topic};
use crate::class::Class;
use crate::mounts::{self, Mounts};
use crate::rendered::Rendered;
use crate::secret_reads;

const STEP: &str = "read the vendor's steps for existing data";
/// Ends of the names of files that contain data, wherever they are.
const DATABASE_FILES: [&str; 3] = [".db", ".sqlite", ".sqlite3"];
/// Ends of the names of variables that name a database or an account.
const AT_FIRST_START: [&str; 5] = ["_DB", "_DATABASE", "DB_NAME", "_USER", "_USERNAME"];

pub(super) fn note_risks(old: (&Class, &Rendered), new: (&Class, &Rendered), notes: &mut Notes) {
    for (workload, before, after) in mounts::pairs(old.1, new.1) {
        if before.claims().next().is_some() {
            let risks = [moved_files(&before, &after), other_program(&before, &after)].concat();
            risks.into_iter().for_each(|risk| notes.add(Topic::First, &workload, format!("{risk}: {STEP}")));
        }
    }
    let still_read: BTreeSet<_> = secret_reads::generated(new.0).into_values().flatten().collect();
    for (secret, key) in secret_reads::generated(old.0).into_values().flatten().filter(|value| !still_read.contains(value)) {
        notes.add(Topic::First, format!("Secret/{secret}"), format!("no variable or file has {key} any more: {STEP}"));
    }
}

fn moved_files(before: &Mounts<'_>, after: &Mounts<'_>) -> Vec<String> {
    let remounted = before.paths().chain(after.paths()).filter_map(|path| {
        let (volume, _) = before.on_volume(path).filter(|had| after.at(path).as_ref() != Some(had))?;
        Some(format!("no longer finds its files of volume {volume} at {path}"))
    });
    let named = [("no longer name", before, after), ("now name", after, before)].into_iter().filter_map(|(verb, one, other)| {
        let known = other.named_paths();
        let places: BTreeSet<_> = known.iter().filter_map(|path| other.on_volume(path)).collect();
        let is_data = |path: &&str| match one.on_volume(path) {
            Some(place) => !places.contains(&place),
            None => DATABASE_FILES.iter().any(|end| path.ends_with(end)),
        };
        let paths: Vec<&str> = one.named_paths().difference(&known).copied().filter(is_data).collect();
        (!paths.is_empty()).then(|| format!("may look for its data elsewhere, because its settings {verb} {}", paths.join(", ")))
    });
    remounted.chain(named).collect()
}

fn other_program(before: &Mounts<'_>, after: &Mounts<'_>) -> Vec<String> {
    let (from, to) = (before.image(), after.image());
    let image = (from.0 != to.0 || major_versions(from.1) != major_versions(to.1))
        .then(|| format!("has a volume, and {}:{} may not read the files of {}:{}", to.0, to.1, from.0, from.1));
    let (had, has) = (before.variables(), after.variables());
    let changed = had
        .keys()
        .chain(has.keys())
        .filter(|name| AT_FIRST_START.iter().any(|end| name.ends_with(end)) && had.get(*name) != has.get(*name));
    changed
        .map(|name| format!("changes {name}, but databases and accounts are often created only in an empty volume"))
        .chain(image)
        .collect()
}

/// The first number of a tag, and that of PostgreSQL in a tag such as `2.17-pg16`.
fn major_versions(tag: &str) -> [Option<u16>; 2] {
    let mut parts = tag.trim_start_matches('v').split(['.', '-', '_']).peekable();
    [parts.peek().and_then(|first| first.parse().ok()), parts.find_map(|part| part.strip_prefix("pg")?.parse().ok())]
}

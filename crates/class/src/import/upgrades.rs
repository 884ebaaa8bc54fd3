//! Names the changes of a next version that may not suit existing data. Only the vendor knows, so `apply` accepts them.

use std::collections::BTreeSet;

use super::draft::{Notes, Topic};
use crate::class::Class;
use crate::drops::generated_variables;
use crate::fields::text;
use crate::mounts::{self, Mounts};
use crate::rendered::Rendered;

const STEP: &str = "read the vendor's steps for existing data";

pub(super) fn note_risks(old: (&Class, &Rendered), new: (&Class, &Rendered), notes: &mut Notes) {
    for (workload, before, after) in mounts::pairs(old.1, new.1) {
        for path in before.paths().chain(after.paths()) {
            let Some(had) = before.at(path).filter(|(name, _)| old.1.volumes.contains_key(name.as_str())) else { continue };
            if after.at(path).as_ref() != Some(&had) {
                notes.add(Topic::First, &workload, format!("no longer finds its files of volume {} at {path}: {STEP}", had.0));
            }
            if let Some((from, to)) = major_version(&before).zip(major_version(&after)).filter(|(from, to)| from != to) {
                notes.add(Topic::First, &workload, format!("has a volume, and an image changes from major version {from} to {to}: {STEP}"));
            }
        }
    }
    let still_read: BTreeSet<_> = generated_variables(new.0).into_values().flatten().collect();
    for (secret, key) in generated_variables(old.0).into_values().flatten().filter(|value| !still_read.contains(value)) {
        notes.add(Topic::First, format!("Secret/{secret}"), format!("no variable has {key} any more: {STEP}"));
    }
}

fn major_version(it: &Mounts<'_>) -> Option<u16> {
    let (_, tag) = text(it.container, "/image").split('@').next()?.rsplit_once(':')?;
    tag.trim_start_matches('v').split(['.', '-']).next()?.parse().ok()
}

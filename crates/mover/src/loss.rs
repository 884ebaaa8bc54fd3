//! Names what a copy does not carry over, so that operators learn it before the tenant is stopped. This module does no I/O.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::entry::shown;

/// A way in which the copy of an entry differs from the original.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Loss {
    Private,
    Owner,
    Mode,
    Attributes,
    NfsAcl,
    Time,
    HardLink,
    OutsideLink,
    Flags,
    Subvolume,
    Socket,
    ReservedSpace,
    Label,
    Fraction,
    HiddenLink,
    UnknownLinks,
}

/// Every loss with its text for operators.
const TEXTS: [(Loss, &str); 16] = [
    (Loss::Private, "left out with all content, because the name is reserved"),
    (Loss::Owner, "owners are not kept, as the target's operator has accepted"),
    (Loss::Mode, "modes are not kept, as the target's operator has accepted"),
    (Loss::Attributes, "extended attributes or ACLs are left out, as the target's operator has accepted"),
    (Loss::NfsAcl, "NFSv4 ACLs are not copied"),
    (Loss::Time, "modification times are not kept, as the target's operator has accepted"),
    (Loss::HardLink, "hard links become separate files, as the target's operator has accepted"),
    (Loss::HiddenLink, "names that seem to be hard links become separate files, because the source reports a link count of 1"),
    (Loss::UnknownLinks, "hard links, if there are any, become separate files, because the source reports a link count of 1 for all files"),
    (Loss::OutsideLink, "hard links are not copied, because the other names were not found in the volume"),
    (Loss::Flags, "file flags (lsattr) are not copied"),
    (Loss::Subvolume, "subvolumes and snapshots become plain folders"),
    (Loss::Socket, "sockets are left out, because the target cannot store them"),
    (Loss::ReservedSpace, "reserved space without data is not reserved in the target"),
    (Loss::Label, "SELinux labels are not copied"),
    (Loss::Fraction, "modification times are rounded down, because the target stores them less exactly"),
];

/// The losses of one entry, with one bit for each [`Loss`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Losses(pub(crate) u16);

impl Losses {
    pub(crate) fn add_if(&mut self, loss: Loss, condition: bool) {
        self.0 |= u16::from(condition) << loss as u16;
    }

    pub(crate) fn has(self, loss: Loss) -> bool {
        self.0 & (1 << loss as u16) != 0
    }
}

/// The losses of one volume: for each kind, the first path and the number of entries.
#[derive(Debug, Default)]
pub(crate) struct Tally(BTreeMap<Loss, (Vec<u8>, u64)>);

impl Tally {
    pub(crate) fn add(&mut self, loss: Loss, path: &[u8]) {
        self.0.entry(loss).or_insert_with(|| (path.to_vec(), 0)).1 += 1;
    }

    pub(crate) fn add_all(&mut self, losses: Losses, path: &[u8]) {
        if losses != Losses::default() {
            TEXTS.iter().filter(|(loss, _)| losses.has(*loss)).for_each(|(loss, _)| self.add(*loss, path));
        }
    }

    /// One sentence for each kind of loss. The kinds that matter most come first.
    pub(crate) fn texts(&self, volume: &str) -> impl Iterator<Item = String> {
        TEXTS.iter().filter_map(move |(loss, text)| {
            let (path, count) = self.0.get(loss)?;
            let more = if *count > 1 { format!(" and {} more", count - 1) } else { String::new() };
            Some(format!("volume {volume}: {text}: {:?}{more}", shown(path)))
        })
    }
}

//! Describes what the storage of a target volume can hold, and reduces metadata to that. This module does no I/O.
//!
//! Both sides reduce every entry in the same way before they hash it, so an accepted difference does not make the roots differ.

use std::str::FromStr;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::entry::{Kind, Metadata};
use crate::loss::{Loss, Losses};

/// The annotation of a StorageClass whose value is an [`Accepted`].
pub const ACCEPT_ANNOTATION: &str = "roadstead.dev/accept-differences";
/// The file in the folder of a local cluster whose content is an [`Accepted`].
pub const ACCEPT_FILE: &str = "accept-differences";

pub(crate) const SECOND_NS: u32 = 1_000_000_000;
/// Maximum size of all extended attributes of an entry. The entry must fit into one message.
const MAX_ATTRIBUTES_BYTES: usize = 960 << 10;

/// The differences that the operator of a target's storage accepts. An accepted difference arises only if the storage cannot hold the
/// original.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Accepted {
    /// The storage chooses the user or group of files.
    pub owners: bool,
    /// The storage chooses the permissions of files.
    pub modes: bool,
    /// Modification times outside of the storage's range become the nearest time that it can hold.
    pub times: bool,
    /// Extended attributes and ACLs that the storage cannot hold are left out.
    pub attributes: bool,
    /// Each name of a file becomes a separate file.
    pub hard_links: bool,
}

impl FromStr for Accepted {
    type Err = String;

    /// Reads names that are separated by commas or white space, such as `owners,modes`.
    fn from_str(text: &str) -> Result<Self, String> {
        let mut accepted = Self::default();
        for name in text.split(|letter: char| letter == ',' || letter.is_whitespace()).filter(|name| !name.is_empty()) {
            *match name {
                "owners" => &mut accepted.owners,
                "modes" => &mut accepted.modes,
                "times" => &mut accepted.times,
                "attributes" => &mut accepted.attributes,
                "hard-links" => &mut accepted.hard_links,
                _ => return Err(format!("{name:?} is no kind of difference; use owners, modes, times, attributes or hard-links")),
            } = true;
        }
        Ok(accepted)
    }
}

/// What the storage of a target volume can hold, as [`crate::probe`] has found it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Storable {
    pub(crate) accepted: Accepted,
    /// Modification times are multiples of this. `None` if the storage ignores the times that a program sets.
    pub(crate) time_step_ns: Option<u32>,
    /// Range of modification times, in seconds since 1970.
    pub(crate) earliest_s: i64,
    pub(crate) latest_s: i64,
    /// The user of every new file, if it cannot be changed.
    pub(crate) fixed_user: Option<u32>,
    pub(crate) fixed_group: Option<u32>,
    /// The modes of every new file and of every new folder, if they cannot be changed.
    pub(crate) fixed_modes: Option<(u32, u32)>,
    /// Size of the largest value of an extended attribute. `None` if the storage has no such attributes.
    pub(crate) attribute_bytes: Option<u32>,
    pub(crate) has_acls: bool,
    pub(crate) has_hard_links: bool,
    pub(crate) has_sockets: bool,
    /// Whether the metadata of the top folder can be changed.
    pub(crate) owns_top: bool,
    /// Whether a `lost+found` with content is copied. Movers of revision 0 refuse this name.
    pub(crate) takes_recovered: bool,
}

/// Why an entry cannot be stored, and what the operator can do.
fn refusal(what: &str, kind: &str) -> String {
    format!(
        "{what}. Use other storage, or accept the difference and move again: add `{kind}` to the annotation {ACCEPT_ANNOTATION} of the \
         target's StorageClass (with `dev`: to the file {ACCEPT_FILE} in the target cluster's folder)"
    )
}

/// The loss for an extended attribute that is never copied, because its value has a meaning only in its own cluster or file server.
pub(crate) fn private_attribute(name: &[u8]) -> Option<Loss> {
    if name == b"security.selinux" { Some(Loss::Label) } else { name.starts_with(b"system.nfs4_").then_some(Loss::NfsAcl) }
}

impl Storable {
    /// Storage without limits.
    pub(crate) const ALL: Self = Self {
        accepted: Accepted { owners: false, modes: false, times: false, attributes: false, hard_links: false },
        time_step_ns: Some(1),
        earliest_s: i64::MIN,
        latest_s: i64::MAX,
        fixed_user: None,
        fixed_group: None,
        fixed_modes: None,
        attribute_bytes: Some(u32::MAX),
        has_acls: true,
        has_hard_links: true,
        has_sockets: true,
        owns_top: true,
        takes_recovered: true,
    };
    /// What both sides assume if one mover has revision 0, which does not try its storage.
    pub(crate) const UNTRIED: Self = Self { takes_recovered: false, ..Self::ALL };

    pub(crate) fn keeps_user(&self) -> bool {
        self.fixed_user.is_none() || !self.accepted.owners
    }

    pub(crate) fn keeps_group(&self) -> bool {
        self.fixed_group.is_none() || !self.accepted.owners
    }

    pub(crate) fn keeps_modes(&self) -> bool {
        self.fixed_modes.is_none() || !self.accepted.modes
    }

    pub(crate) fn keeps_times(&self) -> bool {
        self.time_step_ns.is_some() || !self.accepted.times
    }

    pub(crate) fn keeps_hard_links(&self) -> bool {
        self.has_hard_links || !self.accepted.hard_links
    }

    pub(crate) fn keeps_top(&self) -> bool {
        self.owns_top || !self.accepted.owners
    }

    /// The time after which a further change of a file certainly gets another change time; zero if that time is below a timer tick.
    pub(crate) fn tick(&self) -> Duration {
        const TIMER_TICK_NS: u32 = 10_000_000;
        let step_ns = self.time_step_ns.unwrap_or(SECOND_NS);
        if step_ns < TIMER_TICK_NS { Duration::ZERO } else { Duration::from_nanos(u64::from(step_ns) + u64::from(TIMER_TICK_NS)) }
    }

    fn fixed_mode(&self, kind: &Kind) -> Option<u32> {
        let (file, folder) = self.fixed_modes.filter(|_| !matches!(kind, Kind::Symlink { .. }))?;
        Some(if *kind == Kind::Folder { folder } else { file })
    }

    fn holds(&self, name: &[u8], value: &[u8]) -> bool {
        if name.starts_with(b"system.posix_acl_") {
            return self.has_acls;
        }
        // Only the namespace `user` was tried. Other attributes are left to the real write, unless they may be left out.
        let is_untried = !name.starts_with(b"user.") && !self.accepted.attributes;
        is_untried || self.attribute_bytes.is_some_and(|most| value.len() <= most as usize)
    }

    /// Removes the harmless and the accepted differences from the metadata of an entry, and returns what was removed.
    pub(crate) fn reduce(&self, path: &[u8], kind: &Kind, metadata: &mut Metadata) -> Losses {
        let mut losses = Losses::default();
        if path.is_empty() && !self.keeps_top() {
            *metadata = Metadata::default();
            losses.add_if(Loss::Owner, true);
            return losses;
        }
        // The set-id bits of a program would grant the rights of its new owner.
        let owners = [(self.fixed_user, &mut metadata.user, 0o4000), (self.fixed_group, &mut metadata.group, 0o2000)];
        for (fixed, id, set_id) in owners {
            if let Some(fixed) = fixed.filter(|fixed| self.accepted.owners && *fixed != *id) {
                *id = fixed;
                metadata.mode &= if *kind == Kind::Folder { u32::MAX } else { !set_id };
                losses.add_if(Loss::Owner, true);
            }
        }
        if let Some(fixed) = self.fixed_mode(kind).filter(|_| self.accepted.modes) {
            losses.add_if(Loss::Mode, std::mem::replace(&mut metadata.mode, fixed) != fixed);
        }
        metadata.attributes.retain(|(name, value)| {
            let is_dropped = self.accepted.attributes && !self.holds(name, value);
            let loss = private_attribute(name).or(is_dropped.then_some(Loss::Attributes));
            loss.inspect(|loss| losses.add_if(*loss, true)).is_none()
        });
        self.reduce_time(metadata, &mut losses);
        losses
    }

    fn reduce_time(&self, metadata: &mut Metadata, losses: &mut Losses) {
        let exact = (metadata.modified_s, metadata.modified_ns);
        let (mut seconds, mut nanoseconds) = if self.keeps_times() { exact } else { (0, 0) };
        if self.accepted.times {
            seconds = seconds.clamp(self.earliest_s, self.latest_s.max(self.earliest_s));
        }
        // Linux stores no fraction in the first and the last second of the range.
        if seconds == self.earliest_s || seconds == self.latest_s {
            nanoseconds = 0;
        }
        let is_moved = seconds != exact.0;
        let step_ns = self.time_step_ns.unwrap_or(1).max(1);
        metadata.modified_s = seconds.saturating_sub(seconds.rem_euclid((step_ns / SECOND_NS).max(1).into()));
        metadata.modified_ns = nanoseconds - nanoseconds % step_ns;
        losses.add_if(Loss::Time, is_moved);
        losses.add_if(Loss::Fraction, !is_moved && (metadata.modified_s, metadata.modified_ns) != exact);
    }

    /// Checks an entry that was [reduced](Self::reduce). A fixed group is not refused here, because a mover without root can still choose
    /// among its own groups.
    ///
    /// # Errors
    /// What the storage cannot hold, and what to do.
    pub(crate) fn check(&self, path: &[u8], kind: &Kind, metadata: &Metadata) -> Result<(), String> {
        let Metadata { mode, user, modified_s, attributes, .. } = metadata;
        if path.is_empty() && !self.owns_top {
            return if self.keeps_top() { Err(refusal("the target's top folder belongs to another user", "owners")) } else { Ok(()) };
        }
        if let Some(fixed) = self.fixed_user.filter(|fixed| fixed != user) {
            return Err(refusal(&format!("its owner is user {user}, but the target's files can only belong to user {fixed}"), "owners"));
        }
        if let Some(fixed) = self.fixed_mode(kind).filter(|fixed| fixed != mode) {
            return Err(refusal(&format!("its mode is {mode:04o}, but the target stores only {fixed:04o}"), "modes"));
        }
        if self.time_step_ns.is_none() && self.keeps_times() {
            return Err(refusal("the target does not store modification times", "times"));
        }
        if !(self.earliest_s..=self.latest_s).contains(modified_s) {
            const YEAR_S: i64 = 31_556_952;
            let [year, first, last] = [*modified_s, self.earliest_s, self.latest_s].map(|seconds| 1970 + seconds.div_euclid(YEAR_S));
            let limit = if *modified_s > self.latest_s { format!("end in {last}") } else { format!("begin in {first}") };
            return Err(refusal(&format!("its modification time is in {year}, but the target's times {limit}"), "times"));
        }
        if let Some((name, value)) = attributes.iter().find(|(name, value)| !self.holds(name, value)) {
            let what = format!("the target cannot hold its extended attribute {:?} of {} bytes", crate::entry::shown(name), value.len());
            return Err(refusal(&what, "attributes"));
        }
        if attributes.iter().map(|(name, value)| name.len() + value.len() + 4).sum::<usize>() > MAX_ATTRIBUTES_BYTES {
            return Err(format!("its extended attributes have more than {} KiB; remove some", MAX_ATTRIBUTES_BYTES >> 10));
        }
        Ok(())
    }

    /// Like [`check`](Self::check), for an additional name of a file.
    pub(crate) fn check_hard_link(&self) -> Result<(), String> {
        if self.has_hard_links { Ok(()) } else { Err(refusal("it is a hard link, and the target has none", "hard-links")) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FILE: Kind = Kind::File { size: 0 };

    fn reduced(storable: &Storable, mut metadata: Metadata) -> (Metadata, Losses, Result<(), String>) {
        let losses = storable.reduce(b"a", &FILE, &mut metadata);
        let checked = storable.check(b"a", &FILE, &metadata);
        (metadata, losses, checked)
    }

    #[test]
    fn a_misspelled_difference_is_refused() {
        assert_eq!("owners, hard-links\n".parse(), Ok(Accepted { owners: true, hard_links: true, ..Accepted::default() }));
        assert!("owner".parse::<Accepted>().is_err_and(|why| why.contains("owners")));
    }

    #[test]
    fn a_program_that_gets_another_owner_loses_its_set_id_bit() {
        let storable = Storable { fixed_user: Some(0), accepted: "owners".parse().unwrap(), ..Storable::ALL };
        let (metadata, losses, checked) = reduced(&storable, Metadata { mode: 0o6755, user: 1000, ..Metadata::default() });
        assert_eq!((metadata.user, metadata.mode, losses.has(Loss::Owner), checked), (0, 0o2755, true, Ok(())));
    }

    #[test]
    fn files_that_have_the_fixed_owner_and_mode_need_no_consent() {
        let storable = Storable { fixed_user: Some(7), fixed_modes: Some((0o777, 0o777)), ..Storable::ALL };
        let metadata = Metadata { mode: 0o777, user: 7, ..Metadata::default() };
        assert_eq!(reduced(&storable, metadata.clone()), (metadata, Losses::default(), Ok(())));
    }

    #[test]
    fn acls_of_nfs_are_named_and_left_out() {
        let attributes = vec![(b"system.nfs4_acl".to_vec(), Vec::new())];
        let (metadata, losses, checked) = reduced(&Storable::ALL, Metadata { attributes, ..Metadata::default() });
        assert_eq!((metadata.attributes, losses.has(Loss::NfsAcl), checked), (Vec::new(), true, Ok(())));
    }
}

//! Keeps a tenant as it is while its intent may be outdated, because the placement service was restored from a backup.
//!
//! Until every cluster has reported, the tenant may run elsewhere, so it is not started. And if the tenant got another class version after
//! the backup, that version may have converted its data, so the version of the backup is not applied.

use super::{Condition, Part, PartSeen, TenantSeen};
use crate::id::{Incarnation, Revision};
use crate::intent::{Role, TenantIntent};

/// The last change of a tenant's class or version that an agent has acted on. [`super::Action::Claim`] records it in the tenant's namespace.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClassMark {
    /// The entry that made the change.
    pub set_at: Revision,
    /// The class and its version, as in `shop@2.0.0`.
    pub class: String,
}

impl ClassMark {
    /// The mark after a claim. `known` is the mark that the namespace has. A mark is never replaced by an older one.
    #[must_use]
    pub fn after_claim(wanted: &TenantIntent, known: Option<&Self>) -> Option<Self> {
        let set_at = wanted.restore.class_set_at;
        let is_newer = set_at > known.map_or_else(Revision::default, |known| known.set_at);
        if is_newer { Some(Self { set_at, class: wanted.class_version() }) } else { known.cloned() }
    }

    /// Reads a mark as `Display` writes it: `shop@2.0.0 since 0.17`.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let (class, revision) = text.rsplit_once(" since ")?;
        let (incarnation, index) = revision.split_once('.')?;
        let set_at = Revision { incarnation: Incarnation(incarnation.parse().ok()?), index: index.parse().ok()? };
        Some(Self { set_at, class: class.to_owned() })
    }
}

impl std::fmt::Display for ClassMark {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} since {}", self.class, self.set_at)
    }
}

/// A message for people if a restore has undone a change of the tenant's class version. The next change of the version ends this state.
///
/// The placement service reads this message from agents of all versions with `Trouble::undone_class_change`, so its wording up to the colon must stay.
#[must_use]
pub fn undone_class_change(wanted: &TenantIntent, seen: &TenantSeen) -> Option<String> {
    let mark = seen.class_mark.as_ref().filter(|mark| mark.set_at > wanted.restore.class_set_at)?;
    let (has, restored) = (&mark.class, wanted.class_version());
    let how = if seen.stopped { "stopped" } else { "as it is" };
    (*has != restored)
        .then(|| format!("it got {has} after the restored backup, which has {restored}: it stays {how} until you give it {has} again"))
}

/// The condition of a tenant that should run, but must be left as it is; `None` for any other tenant.
pub(super) fn held(wanted: &TenantIntent, seen: &TenantSeen) -> Option<Condition> {
    if wanted.role != Role::Run {
        return None;
    }
    if let Some(why) = undone_class_change(wanted, seen) {
        return Some(Condition::Blocked(why));
    }
    // Changed workloads may start pods, even if the tenant does not count as stopped.
    let would_start = seen.stopped || matches!(seen.parts.get(&Part::Workloads), None | Some(PartSeen::Missing | PartSeen::Differs));
    let why = "a backup was restored: its workloads are started or changed when all clusters have reported";
    (wanted.restore.awaits_reports && would_start).then(|| Condition::Progressing(why.to_owned()))
}

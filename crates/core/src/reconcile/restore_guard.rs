//! Keeps a tenant as it is while its intent may be outdated, because the placement service was restored from a backup.
//!
//! Until every cluster has reported, the tenant may run elsewhere, so it is not started. And if the tenant got another class version after
//! the backup, that version may have converted its data, so the version of the backup is not applied.

use super::{Condition, NamespaceSeen, Part, PartSeen, TenantSeen};
use crate::model::Role;
use crate::model::intent::TenantIntent;

/// A message for people if a restore has undone a change of the tenant's class version. The next change of the version ends this state.
#[must_use]
pub fn undone_class_change(wanted: &TenantIntent, seen: &TenantSeen) -> Option<String> {
    let mark = seen.class_mark.as_ref().filter(|mark| mark.set_at > wanted.restore.class_set_at)?;
    let (has, restored) = (&mark.class, wanted.class_version());
    let how = if seen.stopped { "stopped" } else { "as it is" };
    (*has != restored).then(|| crate::model::undone_change_sentence(has, &restored, how))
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
    // A sleeper was serving until now, like a tenant that runs. After a move or a restore, its namespace would show that.
    let is_serving = wanted.wakes() && seen.namespace == NamespaceSeen::Ours(wanted.epoch) && !seen.receiving;
    (wanted.restore.awaits_reports && would_start && !is_serving).then(|| Condition::Progressing(why.to_owned()))
}

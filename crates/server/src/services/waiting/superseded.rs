//! Finds the later event that keeps an awaited change from being carried out. Later changes of other parts of the tenant do not.

use roadstead_core::model::{EventKind, Name, Revision, SpecChange, TenantEvent};

/// What an event changes.
#[derive(Debug, PartialEq, Eq)]
enum Part<'a> {
    Desired,
    Values,
    Version,
    Secret(&'a Name),
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Overturned<'a> {
    ChangedAgain,
    Restored,
    /// The awaited restore was aborted for this reason.
    Aborted(&'a str),
}

/// `None` if the event is no change by a caller.
fn parts(kind: &EventKind) -> Option<Vec<Part<'_>>> {
    let of_spec = |change: &SpecChange| match change {
        SpecChange::Desired(_) => Some(Part::Desired),
        SpecChange::Values => Some(Part::Values),
        SpecChange::Class { .. } => Some(Part::Version),
        _ => None,
    };
    match kind {
        EventKind::SpecChanged(changes) => Some(changes.iter().filter_map(of_spec).collect()),
        EventKind::SecretSet(name) | EventKind::SecretDeleted(name) => Some(vec![Part::Secret(name)]),
        EventKind::Updated | EventKind::RestoreBegan(_) => Some(Vec::new()),
        _ => None,
    }
}

pub(super) fn overturned(events: &[TenantEvent], change: Revision) -> Option<Overturned<'_>> {
    let (until, later) = events.split_at(events.partition_point(|event| event.revision <= change));
    let of_restore = |event: &&TenantEvent| matches!(event.kind, EventKind::RestoreBegan(_) | EventKind::RestoreEnded(_));
    let own = until.iter().filter(|event| event.revision == change).filter_map(|event| match event.kind {
        EventKind::Placed { .. } | EventKind::Pending | EventKind::Undeleted | EventKind::SpareTaken(_) => Some(vec![Part::Desired]),
        _ => parts(&event.kind),
    });
    let own = own.reduce(|one, other| one.into_iter().chain(other).collect());
    // A change without effect has no event. It may have repeated the open restore, or else any part may be the awaited one.
    let open = until.iter().rfind(of_restore).filter(|event| matches!(event.kind, EventKind::RestoreBegan(_)));
    let is_restore = open.is_some_and(|event| event.revision == change || own.is_none());
    let own = own.or_else(|| is_restore.then(Vec::new));
    // An aborted restore changes nothing, so it matters only to a caller that waits for a restore.
    let restores = later.iter().filter(of_restore).map(|event| &event.kind);
    let is_restored = restores.clone().any(|kind| *kind == EventKind::RestoreEnded(Ok(())))
        || matches!(restores.clone().next_back(), Some(EventKind::RestoreBegan(_)));
    let outlasts_restore = own.as_ref().is_some_and(|own| own.iter().all(|part| matches!(part, Part::Desired | Part::Values)));
    later.iter().find_map(|event| match &event.kind {
        EventKind::RestoreEnded(Err(why)) if is_restore => Some(Overturned::Aborted(why)),
        EventKind::RestoreBegan(_) if is_restore || is_restored && !outlasts_restore => Some(Overturned::Restored),
        kind => parts(kind)?.iter().any(|part| own.as_ref().is_none_or(|own| own.contains(part))).then_some(Overturned::ChangedAgain),
    })
}

/// The revision of the first restore after a request for a backup. A backup from then on may have the restored data.
pub(super) fn next_restore(events: &[TenantEvent], requested: Revision) -> Option<Revision> {
    events.iter().find(|event| event.revision > requested && matches!(event.kind, EventKind::RestoreBegan(_))).map(|event| event.revision)
}

#[cfg(test)]
mod tests {
    use roadstead_core::model::{Principal, Timestamp};

    use super::*;

    /// What has become of the first event.
    fn check(kinds: &[&EventKind], expected: Option<&Overturned<'_>>) {
        let event = |(index, kind): (u64, &&EventKind)| {
            let (revision, principal) = (Revision { index, ..Revision::default() }, Principal::new("client:shop").unwrap());
            TenantEvent { time: Timestamp::default(), revision, principal, kind: (*kind).clone() }
        };
        let events = Vec::from_iter((0..).zip(kinds).map(event));
        assert_eq!(overturned(&events, Revision::default()).as_ref(), expected, "{kinds:?}");
    }

    #[test]
    fn only_a_change_of_the_same_part_supersedes_a_change() {
        let version = &EventKind::SpecChanged(vec![SpecChange::Class { from: "a@1".to_owned(), to: "a@2".to_owned() }]);
        let values = &EventKind::SpecChanged(vec![SpecChange::Values]);
        let [smtp, licence] = &["smtp", "licence"].map(|name| EventKind::SecretSet(Name::new(name).unwrap()));
        for kinds in [[values, values], [version, version], [smtp, smtp], [&EventKind::Running, values]] {
            check(&kinds, Some(&Overturned::ChangedAgain));
        }
        for kinds in [[values, version], [smtp, licence], [&EventKind::Pending, values]] {
            check(&kinds, None);
        }
    }

    #[test]
    fn a_restore_supersedes_only_what_it_replaces_and_outlasts_other_changes() {
        let (values, began) = (&EventKind::SpecChanged(vec![SpecChange::Values]), &EventKind::RestoreBegan(Timestamp::default()));
        let (done, aborted) = (&EventKind::RestoreEnded(Ok(())), &EventKind::RestoreEnded(Err("full".to_owned())));
        check(&[began, values, done], None);
        check(&[began, aborted], Some(&Overturned::Aborted("full")));
        check(&[began, began, aborted], Some(&Overturned::Restored));
        let secret = &EventKind::SecretSet(Name::new("smtp").unwrap());
        check(&[secret, began], Some(&Overturned::Restored));
        check(&[secret, began, aborted], None);
        check(&[values, began, done], None);
    }
}

//! What holds a migration up, and how its copy differs, as text.

use std::collections::BTreeSet;

use roadstead_api::v1;
use roadstead_documents::quantity::{Span, duration_from_wire};

/// A trouble that may pass is news only after this time, because movers often fail once while the other side starts.
const TROUBLE_IS_NEWS_AFTER: Span = Span(3000);
/// A migration with a verified copy that has been in its stage for this time is probably held up by a window or a limit.
const WAIT_IS_NEWS_AFTER: Span = Span(10_000);

/// A duration without its milliseconds.
pub(super) fn whole_seconds(duration: &prost_types::Duration) -> Span {
    Span(duration_from_wire(duration).0 / 1000 * 1000)
}

/// A prediction, with milliseconds only if it is short.
pub(super) fn roughly(duration: &prost_types::Duration) -> Span {
    if duration.seconds < 10 { duration_from_wire(duration) } else { whole_seconds(duration) }
}

/// Each trouble once, with its cluster.
fn troubles(migration: &v1::Migration) -> Vec<String> {
    use v1::MigrationStage::{Activate, Cleanup, Soak};
    if !migration.troubles.is_empty() {
        return migration.troubles.iter().map(|trouble| format!("in {}: {}", trouble.cluster, trouble.why)).collect();
    }
    // Older servers fill only these fields. After the switch, the source's text names the old cluster itself.
    let v1::Migration { source, target, source_trouble, target_trouble, .. } = migration;
    if matches!(migration.stage(), Activate | Soak | Cleanup) {
        return Vec::from_iter((!source_trouble.is_empty()).then(|| source_trouble.clone()));
    }
    let mut found = vec![(source, source_trouble), (target, target_trouble)];
    found.retain(|(_, why)| !why.is_empty());
    if found.len() == 2 && source_trouble.contains(target_trouble.as_str()) {
        found.remove(0);
    } else if found.len() == 2 && target_trouble.contains(source_trouble.as_str()) {
        found.remove(1);
    }
    found.into_iter().map(|(cluster, why)| format!("in {cluster}: {why}")).collect()
}

/// All troubles in one line; empty if there are none.
pub(super) fn trouble(migration: &v1::Migration) -> String {
    troubles(migration).join("; ")
}

/// Adds how long the migration has waited to a text that is not empty.
pub(super) fn with_waited(text: String, migration: &v1::Migration) -> String {
    match migration.waited.as_ref().filter(|_| !text.is_empty()) {
        Some(waited) => format!("{text} (for {})", whole_seconds(waited)),
        None => text,
    }
}

/// The troubles, or else what the migration waits for, and for how long.
pub(super) fn hold_up(migration: &v1::Migration) -> String {
    let trouble = trouble(migration);
    with_waited(if trouble.is_empty() { migration.waits_for.clone() } else { format!("trouble {trouble}") }, migration)
}

/// When the migration is aborted because of its troubles; empty if it is not.
pub(super) fn abort_warning(migration: &v1::Migration) -> String {
    let warning = |time| format!("in {}, unless the cause is removed", whole_seconds(time));
    migration.aborts_in.as_ref().map(warning).unwrap_or_default()
}

/// Remembers what `--wait` and `--watch` have printed, so that each trouble, wait and difference appears once.
#[derive(Default)]
pub(super) struct News(BTreeSet<(String, String)>);

impl News {
    /// Lines for the troubles and differences that were not printed yet. `with_waits` adds lines for long waits.
    pub(super) fn lines(&mut self, migration: &v1::Migration, with_waits: bool) -> String {
        let tenant = &migration.tenant;
        let mut lines = String::new();
        let mut add = |key: String, text: String| {
            if self.0.insert((tenant.clone(), key)) {
                lines += &format!("tenant/{tenant} {text}\n");
            }
        };
        for difference in &migration.differences {
            add(difference.clone(), format!("gets a copy that differs from the original: {difference}"));
        }
        let has_waited = |limit: Span| migration.waited.as_ref().is_none_or(|waited| duration_from_wire(waited).0 >= limit.0);
        let is_lasting = migration.troubles.iter().any(|trouble| trouble.outlook() != v1::TroubleOutlook::Unspecified);
        let (troubles, warning) = (troubles(migration), abort_warning(migration));
        let abort = if warning.is_empty() { warning } else { format!("; the move is aborted {warning}") };
        for trouble in troubles.iter().filter(|_| is_lasting || has_waited(TROUBLE_IS_NEWS_AFTER)) {
            // Repeated attempts often fail with other numbers in the same message.
            add(trouble.replace(char::is_numeric, ""), format!("has trouble {trouble}{abort}"));
        }
        let is_held = migration.options.as_ref().is_some_and(|options| options.hold);
        let is_copied = migration.stage() == v1::MigrationStage::PreCopy && migration.verified_round.is_some() && !is_held;
        let is_held_up = migration.in_trouble || migration.paused || (is_copied && has_waited(WAIT_IS_NEWS_AFTER));
        if with_waits && is_held_up && troubles.is_empty() && !migration.waits_for.is_empty() {
            // The rest of the message may contain a time that changes.
            let key = migration.waits_for.chars().take_while(|letter| !letter.is_numeric()).collect();
            add(key, format!("waits: {}", hold_up(migration)));
        }
        lines
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn migration(waited_s: i64) -> v1::Migration {
        let (tenant, source, target) = ("shop".to_owned(), "a".to_owned(), "b".to_owned());
        let waited = Some(prost_types::Duration { seconds: waited_s, nanos: 5_000_000 });
        v1::Migration { tenant, source, target, waited, stage: v1::MigrationStage::PreCopy.into(), ..Default::default() }
    }

    fn failing(waited_s: i64, why: &str) -> v1::Migration {
        let troubles = vec![v1::MigrationTrouble { cluster: "b".to_owned(), why: why.to_owned(), ..Default::default() }];
        v1::Migration { troubles, ..migration(waited_s) }
    }

    #[test]
    fn a_trouble_is_printed_once_when_it_has_lasted() {
        let mut news = News::default();
        assert_eq!(news.lines(&failing(1, "full at byte 1"), true), "");
        assert_eq!(news.lines(&failing(3, "full at byte 2"), true), "tenant/shop has trouble in b: full at byte 2\n");
        assert_eq!(news.lines(&failing(4, "full at byte 30"), true), "");
        assert_eq!(hold_up(&failing(4, "full")), "trouble in b: full (for 4s)");
    }

    #[test]
    fn differences_and_waits_are_printed_once() {
        let (differences, waits_for) = (vec!["times".to_owned()], "it is paused".to_owned());
        let (mut news, paused) = (News::default(), v1::Migration { differences, waits_for, paused: true, ..migration(2) });
        let expected = "tenant/shop gets a copy that differs from the original: times\ntenant/shop waits: it is paused (for 2s)\n";
        assert_eq!([news.lines(&paused, true), news.lines(&paused, true)], [expected, ""]);
    }

    #[test]
    fn an_older_servers_repeated_trouble_is_shown_once() {
        let (source_trouble, target_trouble) = ("the other side failed: full".to_owned(), "full".to_owned());
        assert_eq!(trouble(&v1::Migration { source_trouble, target_trouble, ..migration(0) }), "in b: full");
    }
}

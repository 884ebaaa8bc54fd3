//! Reads what the stores have of one tenant, and chooses the backup with which the tenant returns.

use std::collections::BTreeSet;

use roadstead_agent::backup::{Ending, Mark, Repository, Saved, Survey};
use roadstead_agent::interpreter::Failed;
use roadstead_api::v1;
use roadstead_core::model::backup::Point;
use roadstead_core::rules::backup::{continues_since, key_of};
use roadstead_seal::repository::recover;
use roadstead_wire::backup::wire_point;
use roadstead_wire::values::wire_timestamp;

use super::bucket;
use super::keys::Keys;
use super::restoring::{began, last_at};
use crate::failure::{Exit, Failure};
use crate::output::backups::{phrase, time};
use crate::output::print_note;

/// How many backups a refusal offers.
const LISTED: usize = 6;
const ERASED: &str = "wrong password: the repository was erased, or its key is damaged";

pub(super) struct Found {
    pub(super) store: String,
    pub(super) repository: String,
    /// When the repository's oldest backup began.
    since: (i64, i32),
    /// If a restore has followed the last backup, which may so have data that was given up: the times of the last backups.
    doubtful: Option<Vec<String>>,
    ending: Option<Ending>,
    /// When the mark of `ending` was written.
    ended: (i64, i32),
    /// Whether the backup has exactly the wanted time. After a wrong clock, nothing else identifies a backup.
    is_exact: bool,
    pub(super) backup: v1::Backup,
    pub(super) saved: Saved,
}

impl Found {
    /// Whether the tenant of this repository has returned from `earlier`, directly or not. No clock affects this.
    fn continues(&self, earlier: &Self) -> bool {
        self.saved.inherited.contains(&earlier.repository)
    }

    /// Whether the tenant of this repository returned from `original` before that was marked.
    fn ran_beside(&self, original: &Self) -> bool {
        self.continues(original) && start_of(&self.repository) < original.ended
    }

    /// Whether this repository got no backup after `later` had begun to continue it.
    fn ends_before(&self, later: &str) -> bool {
        key_of(later) == key_of(&self.repository) && began(&self.backup) <= start_of(later)
    }
}

/// When a repository began to continue another one, in the form of [`began`]. No backup that it continues has a later date.
fn start_of(repository: &str) -> (i64, i32) {
    let time = wire_timestamp(continues_since(repository).unwrap_or_default());
    (time.seconds, time.nanos)
}

/// The repositories with one tenant's name.
#[derive(Default)]
pub(super) struct Read {
    pub(super) found: Vec<Found>,
    pub(super) erased: Vec<String>,
    /// Those without a backup, or without one from before the wanted time.
    empty: Vec<(String, Option<Ending>)>,
}

impl Read {
    /// Fails if a repository cannot be reached, because each could have the latest backup.
    pub(super) async fn of(keys: &Keys, repositories: &BTreeSet<String>, at: Option<jiff::Timestamp>) -> Result<Self, Failure> {
        let mut read = Self::default();
        for name in repositories {
            let (mut errors, mut is_read, mut is_erased) = (Vec::new(), false, false);
            for (store, spec, key) in keys.stores() {
                let location = format!("{}/{name}", spec.location.trim_end_matches('/'));
                let repository = Repository::of_environment(location.clone(), recover(name, key).unwrap_or_default());
                let error = match repository.survey().await {
                    Ok(Survey::Readable { backups, is_damaged, mark }) => {
                        choose(store, name, repository, &backups, mark.clone(), at).await.map(|found| {
                            if is_damaged {
                                print_note!("warning: {location} has a damaged snapshot, which may be its last backup: run `restic check`");
                            }
                            read.empty.extend(found.is_none().then(|| (name.clone(), mark.map(|it| it.ending))));
                            read.found.extend(found);
                            is_read = true;
                        })
                    }
                    Ok(Survey::Erased) => {
                        is_erased = true;
                        Ok(())
                    }
                    Ok(Survey::Missing) if bucket::is_unused(&location).await => {
                        read.empty.push((name.clone(), None));
                        is_read = true;
                        Ok(())
                    }
                    Ok(Survey::Missing) => Err(Failed::Refused("there is no such repository".to_owned())),
                    Err(why) => Err(why),
                };
                errors.extend(error.err().map(|why| format!("{location}: {why}")));
            }
            if !is_read && !is_erased {
                return Err(Failure::failed(format!("cannot read {}", errors.join("; ")))
                    .hint("restic needs the store's credentials in the environment; to do without this repository, name only the others"));
            }
            read.erased.extend((!is_read).then(|| name.clone()));
        }
        Ok(read)
    }

    /// Drops erased and marked repositories, and adds each to `left_out` with its cause. Fails if only a repository remains that one of them
    /// has continued: the store does not show whether a customer or only a rehearsal was deleted.
    pub(super) fn leave_out_ended(&mut self, left_out: &mut Vec<(String, String)>) -> Result<(), Failure> {
        left_out.extend(self.erased.drain(..).map(|name| (name, "it was erased, or the key does not open it".to_owned())));
        let unwritten = self.empty.extract_if(.., |(_, ending)| ending.is_some());
        left_out.extend(unwritten.filter_map(|(name, ending)| Some((name, why_ended(&ending?)))));
        let marked = Vec::from_iter(self.found.extract_if(.., |it| it.ending.is_some()));
        // A repository with later backups belongs to a tenant that ran on beside a rehearsal. Without a backup, only a name shows a return.
        let is_continued = |it: &Found| {
            let has_ended = marked.iter().any(|later| later.continues(it)) && is_succeeded(it, self.found.iter().chain(&marked));
            has_ended || left_out.iter().any(|(name, _)| it.ends_before(name))
        };
        let names = BTreeSet::from_iter(self.found.iter().filter(|it| is_continued(it)).map(|it| it.repository.clone()));
        let continued = self.found.extract_if(.., |it| names.contains(&it.repository)).max_by_key(|it| it.saved.inherited.len());
        let rehearsed = self.found.iter().find(|it| self.is_last_return(it) && marked.iter().any(|original| it.ran_beside(original)));
        let rehearsed = rehearsed.map(|it| it.repository.clone());
        let has_changed_store = marked.iter().any(|it| matches!(it.ending, Some(Ending::ContinuedIn(_))));
        left_out.extend(marked.into_iter().filter_map(|it| Some((it.repository, why_ended(&it.ending?)))));
        left_out.extend(self.empty.drain(..).map(|(name, _)| (name, "it has no such backup".to_owned())));
        if let Some(repository) = rehearsed {
            let why = "it began while its original still ran, and the original is left out";
            return Err(needs_decision(&repository, why, "if it is not from a rehearsal"));
        }
        let Some(Found { repository, .. }) = continued else { return Ok(()) };
        let why = "its tenant has returned from it, and the later repository is left out";
        if self.found.is_empty() && !has_changed_store {
            return Err(needs_decision(&repository, why, "if that return was a rehearsal"));
        }
        left_out.push((repository, format!("{why} too")));
        Ok(())
    }

    fn is_last_return(&self, found: &Found) -> bool {
        !self.found.iter().any(|later| later.continues(found))
    }

    pub(super) fn latest(mut self, name: &str) -> Result<Found, Failure> {
        if let Some(erased) = self.erased.first() {
            return Err(Failure::failed(format!("cannot read {erased}: {ERASED}")).hint("to do without it, name only the others"));
        }
        for (repository, ending) in &self.empty {
            if let Some(ending @ Ending::ContinuedIn(_)) = ending {
                print_note!("warning: tenant/{name} has returned to {repository}, and {}", why_ended(ending));
            }
        }
        if self.found.iter().any(|it| it.is_exact) {
            self.found.retain(|it| it.is_exact);
        }
        latest(name, self.found)
    }
}

fn needs_decision(repository: &str, why: &str, condition: &str) -> Failure {
    Failure::failed(format!("{repository} needs a decision: {why}")).hint(format!(
        "{condition}, run `roadstead restore {repository} --from STORE --recovery-key FILE`; otherwise this repository is not needed"
    ))
}

/// Whether one of `all` has gone on from the last backup of `earlier`.
fn is_succeeded<'a>(earlier: &Found, all: impl IntoIterator<Item = &'a Found>) -> bool {
    all.into_iter().any(|later| later.continues(earlier) && earlier.ends_before(&later.repository))
}

fn why_ended(ending: &Ending) -> String {
    match ending {
        Ending::Deleted => "its tenant was deleted".to_owned(),
        Ending::ContinuedIn(store) => format!("its tenant has later backups in store/{store}"),
    }
}

async fn choose(
    store: &str,
    name: &str,
    repository: Repository,
    points: &BTreeSet<Point>,
    mark: Option<Mark>,
    at: Option<jiff::Timestamp>,
) -> Result<Option<Found>, Failed> {
    let all = Vec::from_iter(points.iter().map(wire_point));
    let Some(backup) = last_at(&all, at.unwrap_or(jiff::Timestamp::MAX)) else { return Ok(None) };
    let Some(point) = points.iter().find(|point| wire_point(point) == backup) else { return Ok(None) };
    let last_times = || all.iter().rev().take(LISTED).map(|it| format!("{} ({:?})", time(it), it.cause())).collect();
    let parts = |time: jiff::Timestamp| (time.as_second(), time.subsec_nanosecond());
    let (ending, ended) = mark.map(|it| (it.ending, parts(it.time))).unzip();
    Ok(Some(Found {
        store: store.to_owned(),
        repository: name.to_owned(),
        since: all.iter().map(began).min().unwrap_or_default(),
        doubtful: (at.is_none() && points.last() != Some(point)).then(last_times),
        // At the wanted time, the tenant may not have left this store yet.
        ending: ending.filter(|it| *it == Ending::Deleted || at.is_none() || points.last() == Some(point)),
        ended: ended.unwrap_or_default(),
        is_exact: at.is_some_and(|at| began(&backup) == parts(at)),
        saved: repository.saved(point).await?,
        backup,
    }))
}

/// Refuses to choose between repositories that do not continue each other.
fn latest(name: &str, mut found: Vec<Found>) -> Result<Found, Failure> {
    let owner = |it: &Found| it.saved.tenant.spec.as_ref().map(|spec| spec.owner.clone()).unwrap_or_default();
    let owners: BTreeSet<_> = found.iter().map(owner).collect();
    let each = Vec::from_iter(found.iter().map(|it| format!("{} of {} has {}", it.repository, owner(it), phrase(&it.backup)))).join("; ");
    if owners.len() > 1 {
        return Err(Failure::failed(format!("several owners had a tenant/{name}: {each}")).hint("name one repository"));
    }
    // Dates decide only between repositories that have nothing else to order them.
    let continued = BTreeSet::from_iter(found.iter().flat_map(|it| it.saved.inherited.clone()));
    let living = found.iter().filter(|it| it.ending.is_none() && !continued.contains(&it.repository));
    let living = BTreeSet::from_iter(living.map(|it| key_of(&it.repository).to_owned()));
    let is_discarded = |it: &Found| it.ending.is_some() && living.contains(key_of(&it.repository));
    found.sort_by_key(|it| (!continued.contains(&it.repository) && !is_discarded(it), began(&it.backup)));
    if let Some(last) = found.last()
        && let Some(other) = found.iter().rfind(|it| it.repository != last.repository)
    {
        let mut open = found.iter().filter(|it| it.repository != last.repository && !is_discarded(it) && !is_succeeded(it, &found));
        let is_sibling =
            |it: &Found| it.ending.is_none() && key_of(&it.repository) == key_of(&last.repository) && !continued.contains(&it.repository);
        if open.any(|it| is_sibling(it) || began(&it.backup) > last.since) {
            return Err(Failure::failed(format!("tenant/{name} ran twice, as in a rehearsal: {each}")).hint("name one repository"));
        }
        if last.ending.is_some() || !last.continues(other) {
            print_note!("warning: tenant/{name} has several repositories, and the latest backup wins: {each}");
        } else {
            print_note!("note: tenant/{name} has returned before; if that was a rehearsal, name its repository {}", other.repository);
        }
    }
    if let Some(times) = found.last().and_then(|it| it.doubtful.as_ref()) {
        return Err(Failure::failed(format!("a restore has followed the last backup of tenant/{name}, and may have given its data up"))
            .hint(format!("choose a backup with --at; the last ones are {}", times.join(", "))));
    }
    if let Some(Found { repository, ending: Some(ending @ Ending::ContinuedIn(_)), .. }) = found.last() {
        print_note!("warning: {repository} is outdated: {}", why_ended(ending));
    }
    found.pop().ok_or_else(|| {
        Failure::new(Exit::NotFound, format!("tenant/{name} has no such backup"))
            .hint(format!("for a bucket, name its folder {name}.DIGITS"))
    })
}

#[cfg(test)]
mod tests {
    use roadstead_core::model::Timestamp;

    use super::*;

    fn written(repository: &str, first: i64, last: u64) -> Found {
        let backup = v1::Backup { time: Some(wire_timestamp(Timestamp(last * 1000))), ..Default::default() };
        let saved = Saved { inherited: Vec::from_iter(continues_since(repository).map(|_| "a.key".to_owned())), ..Saved::default() };
        Found {
            store: "vault".to_owned(),
            repository: repository.to_owned(),
            since: (first, 0),
            doubtful: None,
            ending: None,
            ended: (0, 0),
            is_exact: false,
            backup,
            saved,
        }
    }

    #[test]
    fn a_later_repository_wins_unless_both_were_written_at_the_same_time() {
        let chosen = |first| latest("acme", vec![written("new", first, 9), written("old", 1, 5)]).ok().map(|it| it.repository);
        assert_eq!([6, 4].map(chosen), [Some("new".to_owned()), None]);
    }

    #[test]
    fn a_repository_outranks_the_one_that_it_continues_also_after_a_fast_clock() {
        let chosen = latest("a", vec![written("a.901000.key", 6, 9), written("a.key", 1, 900)]);
        assert_eq!(chosen.ok().map(|it| it.repository).as_deref(), Some("a.901000.key"));
    }

    #[test]
    fn no_date_decides_between_two_returns_or_for_a_deleted_tenant() {
        let chosen = |ending| {
            let discarded = Found { ending, ..written("a.900000.key", 900, 901) };
            latest("a", vec![written("a.key", 1, 5), discarded, written("a.6000.key", 6, 9)]).ok().map(|it| it.repository)
        };
        assert_eq!([None, Some(Ending::Deleted)].map(chosen), [None, Some("a.6000.key".to_owned())]);
    }

    #[test]
    fn only_the_latest_repository_must_end_with_a_backup() {
        let doubtful = |found| Found { doubtful: Some(Vec::new()), ..found };
        assert!(latest("acme", vec![written("new", 6, 9), doubtful(written("old", 1, 5))]).is_ok());
        assert!(latest("acme", vec![doubtful(written("new", 6, 9)), written("old", 1, 5)]).is_err());
    }

    #[test]
    fn a_whole_store_leaves_out_what_was_deleted_or_erased_also_after_a_return() {
        let kept = |found: Vec<Found>, erased: &[&str]| {
            let mut read = Read { found, erased: erased.iter().map(|it| (*it).to_owned()).collect(), empty: Vec::new() };
            let mut left_out = Vec::new();
            read.leave_out_ended(&mut left_out).ok()?;
            Some((Vec::from_iter(read.found.into_iter().map(|it| it.repository)), left_out.len()))
        };
        let (first, deleted) = (|last| written("a.key", 1, last), |name| Found { ending: Some(Ending::Deleted), ..written(name, 7, 8) });
        assert_eq!(kept(vec![first(5), deleted("a.6000.key")], &[]), None, "this may have been a rehearsal");
        let moved = Found { ending: Some(Ending::ContinuedIn("next".to_owned())), ..deleted("a.6000.key") };
        assert_eq!(kept(vec![first(5), moved], &[]), Some((vec![], 2)));
        let sibling = kept(vec![first(5), deleted("a.900000.key"), written("a.6000.key", 6, 9)], &[]);
        assert_eq!(sibling, Some((vec!["a.6000.key".to_owned()], 2)));
        assert_eq!(kept(vec![deleted("a.key")], &["a.other"]), Some((vec![], 2)));
        assert_eq!(kept(vec![first(5)], &["a.6000.key"]), None, "this may have been a rehearsal");
        assert_eq!(kept(vec![first(9), deleted("a.6000.key")], &[]), Some((vec!["a.key".to_owned()], 1)), "a rehearsal was deleted");
        assert_eq!(kept(vec![first(5), deleted("a.other")], &[]), Some((vec!["a.key".to_owned()], 1)));
        let returned = |ended| kept(vec![Found { ended: (ended, 0), ..deleted("a.key") }, written("a.9000.key", 9, 10)], &[]);
        assert_eq!(returned(8), Some((vec!["a.9000.key".to_owned()], 1)), "a purged tenant was brought back");
        assert_eq!(returned(11), None, "the customer was deleted after a rehearsal");
    }
}

//! Reads what the stores have of one tenant, and chooses the backup with which the tenant returns.

use std::collections::BTreeSet;

use roadstead_agent::backup::{Repository, Saved, Survey};
use roadstead_agent::interpreter::Failed;
use roadstead_api::v1;
use roadstead_core::model::backup::Point;
use roadstead_core::rules::backup::{continues_since, key_of};
use roadstead_seal::repository::recover;
use roadstead_wire::backup::wire_point;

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
    is_deleted: bool,
    pub(super) backup: v1::Backup,
    pub(super) saved: Saved,
}

/// The repositories with one tenant's name.
#[derive(Default)]
pub(super) struct Read {
    pub(super) found: Vec<Found>,
    pub(super) erased: Vec<String>,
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
                    Ok(Survey::Readable { backups, is_deleted }) => choose(store, name, repository, &backups, at).await.map(|found| {
                        read.found.extend(found.map(|found| Found { is_deleted, ..found }));
                        is_read = true;
                    }),
                    Ok(Survey::Erased) => {
                        is_erased = true;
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

    /// Drops the repositories of erased and deleted tenants, and the repositories that those have continued. Returns each with its cause.
    pub(super) fn leave_out_ended(&mut self) -> Vec<(String, &'static str)> {
        let erased = self.erased.drain(..).map(|name| (name, "it was erased, or the key does not open it"));
        let deleted = self.found.extract_if(.., |it| it.is_deleted).map(|it| (it.repository, "its tenant was deleted"));
        let mut ended = Vec::from_iter(erased.chain(deleted));
        // A repository with later backups belongs to a tenant that ran on beside a rehearsal.
        let is_continued = |it: &mut Found| {
            let related = ended.iter().filter(|(name, _)| key_of(name) == key_of(&it.repository));
            related
                .filter_map(|(name, _)| continues_since(name))
                .any(|since| i64::try_from(since.0 / 1000).is_ok_and(|since| since >= began(&it.backup).0))
        };
        let continued = Vec::from_iter(self.found.extract_if(.., is_continued));
        ended.extend(continued.into_iter().map(|it| (it.repository, "its tenant has returned from it, and was then deleted")));
        ended
    }

    pub(super) fn latest(self, name: &str) -> Result<Found, Failure> {
        match self.erased.first() {
            Some(erased) => Err(Failure::failed(format!("cannot read {erased}: {ERASED}")).hint("to do without it, name only the others")),
            None => latest(name, self.found),
        }
    }
}

async fn choose(
    store: &str,
    name: &str,
    repository: Repository,
    points: &BTreeSet<Point>,
    at: Option<jiff::Timestamp>,
) -> Result<Option<Found>, Failed> {
    let all = Vec::from_iter(points.iter().map(wire_point));
    let Some(backup) = last_at(&all, at.unwrap_or(jiff::Timestamp::MAX)) else { return Ok(None) };
    let Some(point) = points.iter().find(|point| wire_point(point) == backup) else { return Ok(None) };
    let last_times = || all.iter().rev().take(LISTED).map(|it| format!("{} ({:?})", time(it), it.cause())).collect();
    Ok(Some(Found {
        store: store.to_owned(),
        repository: name.to_owned(),
        since: all.iter().map(began).min().unwrap_or_default(),
        doubtful: (at.is_none() && points.last() != Some(point)).then(last_times),
        is_deleted: false,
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
    found.sort_by_key(|it| began(&it.backup));
    if let Some(last) = found.last()
        && let Some(other) = found.iter().rfind(|it| it.repository != last.repository)
    {
        if began(&other.backup) > last.since {
            return Err(Failure::failed(format!("tenant/{name} ran twice, as in a rehearsal: {each}")).hint("name one repository"));
        }
        if !last.saved.inherited.contains(&other.repository) {
            print_note!("warning: tenant/{name} has several repositories, and the latest backup wins: {each}");
        }
    }
    if let Some(times) = found.last().and_then(|it| it.doubtful.as_ref()) {
        return Err(Failure::failed(format!("a restore has followed the last backup of tenant/{name}, and may have given its data up"))
            .hint(format!("choose a backup with --at; the last ones are {}", times.join(", "))));
    }
    found.pop().ok_or_else(|| {
        Failure::new(Exit::NotFound, format!("tenant/{name} has no such backup"))
            .hint(format!("for a bucket, name its folder {name}.DIGITS"))
    })
}

#[cfg(test)]
mod tests {
    use roadstead_core::model::Timestamp;
    use roadstead_wire::values::wire_timestamp;

    use super::*;

    fn written(repository: &str, first: i64, last: u64) -> Found {
        let backup = v1::Backup { time: Some(wire_timestamp(Timestamp(last * 1000))), ..Default::default() };
        let saved = Saved::default();
        Found {
            store: "vault".to_owned(),
            repository: repository.to_owned(),
            since: (first, 0),
            doubtful: None,
            is_deleted: false,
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
    fn only_the_latest_repository_must_end_with_a_backup() {
        let doubtful = |found| Found { doubtful: Some(Vec::new()), ..found };
        assert!(latest("acme", vec![written("new", 6, 9), doubtful(written("old", 1, 5))]).is_ok());
        assert!(latest("acme", vec![doubtful(written("new", 6, 9)), written("old", 1, 5)]).is_err());
    }

    #[test]
    fn a_whole_store_leaves_out_what_was_deleted_or_erased_also_after_a_return() {
        let kept = |found: Vec<Found>, erased: &[&str]| {
            let mut read = Read { found, erased: erased.iter().map(|it| (*it).to_owned()).collect() };
            let left_out = read.leave_out_ended().len();
            (Vec::from_iter(read.found.into_iter().map(|it| it.repository)), left_out)
        };
        let (first, deleted) = (|last| written("a.key", 1, last), |name| Found { is_deleted: true, ..written(name, 7, 8) });
        assert_eq!(kept(vec![first(5), deleted("a.6000.key")], &[]), (vec![], 2));
        assert_eq!(kept(vec![first(5)], &["a.6000.key"]), (vec![], 2));
        assert_eq!(kept(vec![first(9), deleted("a.6000.key")], &[]), (vec!["a.key".to_owned()], 1), "a rehearsal was deleted");
        assert_eq!(kept(vec![first(5), deleted("a.other")], &[]), (vec!["a.key".to_owned()], 1));
    }
}

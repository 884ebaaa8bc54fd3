//! `restore --recovery-key`: creates the tenants that only a store has. This process reads their specs and classes with restic.

use std::collections::{BTreeMap, BTreeSet};

use futures::{StreamExt, stream};
use roadstead_agent::backup::{Repository, Saved};
use roadstead_api::v1;
use roadstead_client::{Client, request_id, send};
use roadstead_seal::repository::recover;
use roadstead_wire::backup::{tenant_of_repository, wire_point};
use serde_json::json;

use super::keys::Keys;
use super::recovery::Recovery;
use super::restoring::{began, last_at, warn_if_live};
use super::status_of;
use crate::failure::{BatchResult, Exit, Failure};
use crate::output::backups::{document, phrase, time};
use crate::output::flags::Report;
use crate::output::{print_note, status};
use crate::verbs::settling::until_settled;
use crate::verbs::waiting::Waiting;

/// How many tenants' repositories are read at a time. Each run of restic keeps a core busy for half a second.
const AT_ONCE: usize = 8;
/// How many backups a refusal offers.
const LISTED: usize = 6;

pub(super) struct Gone<'a> {
    pub(super) client: &'a Client,
    pub(super) keys: Keys,
    pub(super) at: Option<jiff::Timestamp>,
    pub(super) report: Report,
}

struct Found {
    store: String,
    repository: String,
    /// When the repository's oldest backup began.
    since: (i64, i32),
    /// If a restore has followed the last backup, which may so have data that was given up: the times of the last backups.
    doubtful: Option<Vec<String>>,
    backup: v1::Backup,
    saved: Saved,
}

impl Gone<'_> {
    /// `names` are repositories, or tenants in folders. Without `waiting`, this is a dry run. Returns the restored tenants.
    pub(super) async fn restore(&self, names: &[String], waiting: Option<Waiting>) -> Result<Vec<String>, Failure> {
        if self.keys.stores().next().is_none() {
            return Err(Failure::usage("no store has this recovery key").hint("apply its BackupStore first; see `roadstead get stores`"));
        }
        let (mut all, mut open, mut documents) = (BatchResult::default(), BTreeSet::new(), Vec::new());
        let wanted = self.repositories(names);
        let begin = |(name, repositories): (String, BTreeSet<String>)| async move {
            (self.begin(&name, &repositories, waiting.is_none()).await, name)
        };
        let mut begun = stream::iter(wanted).map(begin).buffered(AT_ONCE);
        while let Some((result, name)) = begun.next().await {
            all.add(result.map(|backup| {
                documents.push(json!({"tenant": name, "backup": document(&backup)}));
                open.insert(name);
            }))?;
        }
        let mut restored = Vec::new();
        if let Some(waiting) = waiting {
            restored = Recovery::of_new_tenants(self.keys.clone(), open).follow(self.client, &mut all, waiting).await?;
            until_settled(self.client, &restored, &restored.iter().cloned().collect(), waiting)
                .await
                .or_else(|failure| all.add(Err(failure)))?;
        }
        self.report.document(&documents)?;
        all.finish().map(|()| restored)
    }

    /// By tenant. restic cannot list the folders of a bucket.
    fn repositories(&self, names: &[String]) -> BTreeMap<String, BTreeSet<String>> {
        let entries = self.keys.stores().filter_map(|(_, store, _)| std::fs::read_dir(&store.location).ok()).flatten().flatten();
        let in_folders = entries.filter_map(|entry| entry.file_name().into_string().ok());
        let mut found = BTreeMap::<String, BTreeSet<_>>::new();
        for name in
            in_folders.filter(|it| tenant_of_repository(it).is_some_and(|it| names.iter().any(|name| name == it))).chain(names.to_vec())
        {
            let tenant = tenant_of_repository(&name);
            found.entry(tenant.unwrap_or(&name).to_owned()).or_default().extend(tenant.map(|_| name.clone()));
        }
        found
    }

    async fn begin(&self, name: &str, repositories: &BTreeSet<String>, dry_run: bool) -> Result<v1::Backup, Failure> {
        let (client, what) = (self.client, format!("restore tenant/{name}"));
        if let Ok(tenant) = client.tenant(name, false).await {
            return self.begun_earlier(&tenant, repositories).ok_or_else(|| {
                Failure::failed(format!("tenant/{name} exists, and stays as it is"))
                    .hint("restore it without --recovery-key, or wait until it is purged")
            });
        }
        let Found { store, repository, backup, saved: Saved { tenant, class, secrets }, .. } = self.find(name, repositories).await?;
        let has_class = client.class(&class.name, &class.version, false).await.is_ok();
        // The service refuses this if it has another class with that version, which might not find the data.
        let request = v1::PutClassRequest { request_id: request_id(), class: Some(class), dry_run, skip_newest: true, from_backup: true };
        send!(client, &format!("{what} with the class of its backup"), fleet, put_class, request)?;
        let (spec, original) = (tenant.spec, String::new());
        let line = format!("tenant/{name} of {} created from {}", spec.as_ref().map_or("", |spec| &spec.owner), phrase(&backup));
        if has_class || !dry_run {
            let (tenant, backup) = (name.to_owned(), Some(backup.clone()));
            let request =
                v1::CloneTenantRequest { request_id: request_id(), tenant, dry_run, spec, backup, original, store, repository, secrets };
            send!(client, &what, backup, clone_tenant, request)?;
        }
        self.report.text(&format!("{line}{}\n", if dry_run { " (dry run)" } else { "" }));
        warn_if_live(name, &backup);
        Ok(backup)
    }

    /// The backup with which an earlier run of this command has created a tenant.
    fn begun_earlier(&self, tenant: &v1::Tenant, repositories: &BTreeSet<String>) -> Option<v1::Backup> {
        let known = status_of(tenant);
        let source = if known.origin.is_some() {
            &known.repository
        } else {
            known.earlier.last().filter(|_| self.at.is_none())?.rsplit('/').next()?
        };
        let backup = known.restore.filter(|_| repositories.contains(source) && status::deletion(tenant).is_none())?.backup?;
        self.report.text(&format!("tenant/{} unchanged: it was created from {}\n", tenant.name, phrase(&backup)));
        Some(backup)
    }

    /// The latest backup in any of a tenant's repositories. All of them must be readable, because each could have the latest.
    async fn find(&self, name: &str, repositories: &BTreeSet<String>) -> Result<Found, Failure> {
        let mut found = Vec::new();
        for repository in repositories {
            let mut errors = Vec::new();
            for (store, spec, key) in self.keys.stores() {
                let location = format!("{}/{repository}", spec.location.trim_end_matches('/'));
                let opened = Repository::of_environment(location, recover(repository, key).unwrap_or_default());
                match self.read(store, repository, opened).await {
                    Ok(read) => found.extend(read),
                    Err(why) => errors.push(format!("store/{store}: {why}")),
                }
            }
            if errors.len() == self.keys.stores().count() {
                return Err(Failure::failed(format!("cannot read {repository}: {}", errors.join("; ")))
                    .hint("restic needs the store's credentials in the environment; to do without this repository, name only the others"));
            }
        }
        latest(name, found)
    }

    async fn read(&self, store: &str, name: &str, repository: Repository) -> Result<Option<Found>, roadstead_agent::interpreter::Failed> {
        let points = repository.clone().list().await?;
        let all = Vec::from_iter(points.iter().map(wire_point));
        let Some(backup) = last_at(&all, self.at.unwrap_or(jiff::Timestamp::MAX)) else { return Ok(None) };
        let Some(point) = points.iter().find(|point| wire_point(point) == backup) else { return Ok(None) };
        let last_times = || all.iter().rev().take(LISTED).map(|it| format!("{} ({:?})", time(it), it.cause())).collect();
        Ok(Some(Found {
            store: store.to_owned(),
            repository: name.to_owned(),
            since: all.iter().map(began).min().unwrap_or_default(),
            doubtful: (self.at.is_none() && points.last() != Some(point)).then(last_times),
            saved: repository.saved(point).await?,
            backup,
        }))
    }
}

/// Refuses to choose between repositories that do not continue each other.
fn latest(name: &str, mut found: Vec<Found>) -> Result<Found, Failure> {
    let owners: BTreeSet<_> = found.iter().filter_map(|it| Some(&it.saved.tenant.spec.as_ref()?.owner)).collect();
    let each = Vec::from_iter(found.iter().map(|it| format!("{} has {}", it.repository, phrase(&it.backup)))).join("; ");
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
        print_note!("warning: tenant/{name} has several repositories, and the latest backup wins: {each}");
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
        let saved = Saved { tenant: Default::default(), class: Default::default(), secrets: Default::default() };
        Found { store: "vault".to_owned(), repository: repository.to_owned(), since: (first, 0), doubtful: None, backup, saved }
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
}

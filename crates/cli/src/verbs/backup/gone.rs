//! `restore --recovery-key`: creates the tenants that only a store has, with the specs and classes in their backups.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use futures::{StreamExt, stream};
use roadstead_agent::backup::Saved;
use roadstead_api::v1;
use roadstead_client::{Client, request_id, send};
use roadstead_controllers::bridge::object::unmarked;
use roadstead_core::rules::backup::key_of;
use roadstead_wire::backup::tenant_of_repository;
use roadstead_wire::clone::MAX_INHERITED;
use serde_json::{Value, json};

use super::bucket;
use super::forecast::forecast;
use super::found::{Found, Read};
use super::hostnames::leave_to_last_owners;
use super::keys::Keys;
use super::other_stores::OtherStores;
use super::recovery::Recovery;
use super::restoring::warn_if_live;
use super::tenant::status_of;
use crate::failure::{BatchResult, Exit, Failure};
use crate::output::backups::{document, phrase};
use crate::output::flags::Report;
use crate::output::{print_note, status};
use crate::verbs::settling::until_settled;
use crate::verbs::waiting::Waiting;

/// How many tenants are read at a time. With its own key, restic keeps a core busy for half a second.
const AT_ONCE: usize = 8;

pub(super) struct Gone<'a> {
    pub(super) client: &'a Client,
    pub(super) keys: Keys,
    pub(super) at: Option<jiff::Timestamp>,
    /// The location of a store whose tenants all return, apart from the deleted ones.
    pub(super) from: Option<&'a str>,
    /// Another name for the only tenant.
    pub(super) new_name: Option<&'a str>,
    pub(super) report: Report,
}

/// What the command does about one name.
enum Choice {
    Create(Box<Found>),
    /// An earlier run has created the tenant from this backup.
    Follow {
        backup: v1::Backup,
        is_placed: bool,
    },
    Exists,
    LeftOut,
}

/// What the stores have, and what has become of it so far.
#[derive(Default)]
struct Work {
    new: v1::TryRecoveryRequest,
    /// The tenants whose restores have begun.
    open: BTreeSet<String>,
    /// Those that an earlier run has created, and that are in no cluster.
    waiting: BTreeSet<String>,
    documents: Vec<Value>,
    all: BatchResult,
}

impl Gone<'_> {
    /// `names` are repositories, or tenants in folders. Without `waiting`, this is a dry run. Returns the restored tenants.
    pub(super) async fn restore(mut self, names: &[String], waiting: Option<Waiting>) -> Result<Vec<String>, Failure> {
        if let Some(location) = self.from {
            self.keys.limit_to(location)?;
        }
        if self.keys.stores().next().is_none() {
            return Err(Failure::usage("no store has this recovery key").hint("name the store with --from; see `roadstead get stores`"));
        }
        let (mut work, dry_run) = (self.read(names).await?, waiting.is_none());
        let has_hostnames = |it: &v1::Tenant| it.spec.as_ref().is_some_and(|spec| !spec.hostnames.is_empty());
        let living = self.client.tenants_wanted("", false, usize::MAX, has_hostnames).await?;
        for (name, hostname) in leave_to_last_owners(&mut work.new.tenants, &living, self.new_name.is_some()) {
            print_note!("warning: tenant/{name} returns without the hostname {hostname}, which has passed to another tenant");
        }
        let obstacles = forecast(self.client, &work.new, dry_run).await?;
        for (name, obstacle) in obstacles.iter().filter(|(_, obstacle)| !obstacle.refused) {
            print_note!("warning: tenant/{name} can get no place: {}", obstacle.why);
        }
        self.create_all(&mut work, &obstacles, dry_run).await?;
        // The recovery of a fleet does not wait for tenants that get no place.
        let foreseen = obstacles.into_values().filter(|it| !it.refused).map(|it| it.tenant);
        let unplaced = BTreeSet::from_iter(foreseen.chain(work.waiting.iter().cloned()).filter(|_| self.from.is_some()));
        let mut restored = Vec::new();
        if let Some(waiting) = waiting {
            self.keys.read_stores(self.client).await?;
            restored = self.follow(work.open, unplaced.len(), &mut work.all, waiting).await?;
        } else if !unplaced.is_empty() {
            work.all.add(Err(Failure::failed(format!("tenants that can get no place: {}", unplaced.len()))))?;
        }
        self.report.document(&work.documents)?;
        work.all.finish().map(|()| restored)
    }

    async fn follow(
        &self,
        open: BTreeSet<String>,
        unplaced: usize,
        all: &mut BatchResult,
        waiting: Waiting,
    ) -> Result<Vec<String>, Failure> {
        if open.is_empty() {
            return Ok(Vec::new());
        }
        let restored = Recovery::of_new_tenants(self.keys.clone(), open, unplaced).follow(self.client, all, waiting).await?;
        until_settled(self.client, &restored, &restored.iter().cloned().collect(), waiting)
            .await
            .or_else(|failure| all.add(Err(failure)))?;
        Ok(restored)
    }

    /// By tenant.
    async fn repositories(&self, names: &[String]) -> Result<BTreeMap<String, BTreeSet<String>>, Failure> {
        let is_wanted =
            |folder: &String| tenant_of_repository(folder).is_some_and(|it| names.is_empty() || names.iter().any(|name| name == it));
        let mut all = names.to_vec();
        for (_, store, _) in self.keys.stores().filter(|_| names.is_empty() || names.iter().any(|name| !name.contains('.'))) {
            match bucket::entries(&store.location).await {
                Ok(folders) => all.extend(folders.into_iter().filter(is_wanted)),
                Err(failure) if self.from.is_some() => return Err(failure),
                Err(failure) => print_note!("note: {}", failure.message),
            }
        }
        let mut found = BTreeMap::<String, BTreeSet<_>>::new();
        for name in &all {
            let tenant = tenant_of_repository(name);
            found.entry(tenant.unwrap_or(name).to_owned()).or_default().extend(tenant.map(|_| name.clone()));
        }
        match found.len() {
            0 => Err(Failure::new(Exit::NotFound, "the store has no repositories").hint("give the `location` of its BackupStore")),
            2.. if self.new_name.is_some() => Err(Failure::usage("--as needs the repositories of one tenant")),
            _ => Ok(found),
        }
    }

    async fn read(&self, names: &[String]) -> Result<Work, Failure> {
        let wanted = self.repositories(names).await?;
        let others = &OtherStores::list(&self.keys).await;
        let choose = |(saved_name, repositories): (String, BTreeSet<String>)| async move {
            let (name, mut left_out) = (self.new_name.unwrap_or(&saved_name).to_owned(), Vec::new());
            let choice = match self.choose(&name, &repositories, &mut left_out).await {
                Ok(Choice::Create(found)) if self.at.is_none() => others.check_latest(&found).await.map(|()| Choice::Create(found)),
                other => other,
            };
            (choice, name, left_out)
        };
        let (mut work, mut chosen) = (Work::default(), stream::iter(wanted).map(choose).buffered(AT_ONCE));
        while let Some((choice, name, left_out)) = chosen.next().await {
            for (repository, why) in left_out {
                self.report.text(&format!("{repository} is left out: {why}\n"));
                work.documents.push(json!({"tenant": name, "repository": repository, "leftOut": why}));
            }
            match choice {
                Ok(Choice::Create(found)) => self.add(&mut work.new, name, *found),
                Ok(Choice::Follow { backup, is_placed }) => {
                    work.waiting.extend((!is_placed).then(|| name.clone()));
                    work.begun(name, &backup)?;
                }
                Ok(Choice::LeftOut) if self.new_name.is_some() || names.contains(&name) => {
                    let next = "to bring back a purged tenant, apply its BackupStore, and run this command without --from";
                    work.all.add(Err(Failure::failed(format!("tenant/{name} is not restored")).hint(next)))?;
                }
                Ok(Choice::Exists | Choice::LeftOut) => {}
                Err(failure) => work.all.add(Err(failure))?,
            }
        }
        if work.new.tenants.is_empty() && work.open.is_empty() {
            work.all.finish()?;
            if self.keys.stores().any(|(name, ..)| name.is_empty()) {
                return Err(Failure::failed("no tenant of this store can return").hint("check that the recovery key is that of this store"));
            }
        }
        if let Some(store) = work.new.stores.first() {
            work.new.tenants.iter_mut().for_each(|request| request.store.clone_from(&store.name));
        }
        warn_of_other_stores(&work.new);
        work.new.tenants.sort_by_key(|it| Reverse(it.spec.as_ref().map(|spec| spec.priority)));
        Ok(work)
    }

    async fn choose(&self, name: &str, repositories: &BTreeSet<String>, left_out: &mut Vec<(String, String)>) -> Result<Choice, Failure> {
        let existing = self.client.tenant(name, false).await.ok();
        if let Some(backup) = existing.as_ref().and_then(|tenant| self.begun_earlier(tenant, repositories)) {
            return Ok(Choice::Follow { backup, is_placed: existing.and_then(|it| it.status?.binding).is_some() });
        }
        let mut read = Read::of(&self.keys, repositories, self.at).await?;
        if self.from.is_some() {
            read.leave_out_ended(left_out)?;
            let own = existing.as_ref().map(|tenant| status_of(tenant).repository);
            let is_deleted = existing.as_ref().is_some_and(|tenant| status::deletion(tenant).is_some());
            let why = if is_deleted { "its tenant was deleted" } else { "its tenant exists" };
            left_out.extend(read.found.extract_if(.., |it| Some(&it.repository) == own.as_ref()).map(|it| (it.repository, why.to_owned())));
            if read.found.is_empty() && !left_out.is_empty() {
                return Ok(if existing.is_some() && !is_deleted { Choice::Exists } else { Choice::LeftOut });
            }
        }
        let found = read.latest(name)?;
        let Some(existing) = existing else { return Ok(Choice::Create(Box::new(found))) };
        let rename =
            format!("`roadstead restore {} --as NAME --recovery-key FILE` brings this backup under another name", found.repository);
        let [present, saved] = [&existing, &found.saved.tenant].map(|it| it.spec.as_ref().map_or("", |spec| &spec.owner));
        if present != saved {
            return Err(Failure::failed(format!("the backup is of {saved}, but tenant/{name} now belongs to {present}")).hint(rename));
        }
        let is_own = status_of(&existing).repository == found.repository;
        let failure = Failure::failed(format!("tenant/{name} exists, and stays as it is, without {}", phrase(&found.backup))).hint(rename);
        Err(if is_own { failure.hint("to replace its data, restore it without --recovery-key") } else { failure })
    }

    /// The backup with which an earlier run of this command has created a tenant.
    fn begun_earlier(&self, tenant: &v1::Tenant, repositories: &BTreeSet<String>) -> Option<v1::Backup> {
        let known = status_of(tenant);
        let mut earlier = known.earlier.iter().filter_map(|location| location.rsplit('/').next());
        let is_from_these = match known.origin {
            Some(_) => repositories.contains(&known.repository),
            None => self.at.is_none() && earlier.any(|name| repositories.contains(name)),
        };
        let backup = known.restore.filter(|_| is_from_these && status::deletion(tenant).is_none())?.backup?;
        self.report.text(&format!("tenant/{} unchanged: it was created from {}\n", tenant.name, phrase(&backup)));
        Some(backup)
    }

    fn add(&self, new: &mut v1::TryRecoveryRequest, name: String, found: Found) {
        let Found { store, repository, backup, saved, .. } = found;
        let Saved { tenant, class, secrets, data_uid, mut inherited, store: saved_store } = saved;
        // The backups of older agents do not describe their store, so any other description replaces a guess.
        if store.is_empty() && (new.stores.is_empty() || saved_store.is_some()) {
            let policy = tenant.spec.as_ref().and_then(|spec| spec.backup.as_ref()).or(class.backup.as_ref());
            let guess = v1::BackupStore { name: policy.map(|it| it.store.clone()).unwrap_or_default(), ..Default::default() };
            new.stores = Vec::from_iter(self.keys.undeclared_like(saved_store.unwrap_or(guess)));
        }
        if !new.classes.contains(&class) {
            new.classes.push(class);
        }
        // The first backup in another store still lists the repositories of the earlier store.
        inherited.retain(|earlier| key_of(earlier) == key_of(&repository));
        inherited.truncate(MAX_INHERITED);
        let (spec, backup) = (tenant.spec.map(unmarked), Some(backup));
        new.tenants.push(v1::CloneTenantRequest {
            tenant: name,
            spec,
            backup,
            store,
            repository,
            secrets,
            data_uid,
            inherited,
            ..Default::default()
        });
    }

    async fn create_all(&self, work: &mut Work, obstacles: &BTreeMap<String, v1::RecoveryObstacle>, dry_run: bool) -> Result<(), Failure> {
        let (client, new) = (self.client, std::mem::take(&mut work.new));
        let dry = if dry_run { " (dry run)" } else { "" };
        for store in &new.stores {
            let request =
                v1::PutBackupStoreRequest { request_id: request_id(), store: Some(store.clone()), dry_run, expected_revision: None };
            send!(client, &format!("declare store/{}", store.name), backup, put_backup_store, request)
                .map_err(|error| Failure::from(error).hint("apply the BackupStore yourself, and run this command again"))?;
            self.report.text(&format!("store/{} created{dry}\n", store.name));
            if store.spec.as_ref().is_some_and(|spec| !spec.location.starts_with('/')) {
                print_note!(
                    "note: clusters without the Secret of the store wait for `roadstead secret set store/{} --from-env-file FILE`",
                    store.name
                );
            }
        }
        // The service cannot check a single request against a store that a dry run has not declared.
        let may_ask = !dry_run || new.stores.is_empty();
        let create = async |request: &v1::CloneTenantRequest| match obstacles.get(&request.tenant).filter(|it| it.refused) {
            Some(refusal) => Err(Failure::failed(format!("cannot restore tenant/{}: {}", request.tenant, refusal.why))),
            None if may_ask => self.create(&new.classes, request, dry_run).await,
            None => Ok(Vec::new()),
        };
        // In this order, the tenants get the places that the forecast has given them.
        for request @ v1::CloneTenantRequest { tenant: name, spec, backup, .. } in &new.tenants {
            let (owner, backup) = (spec.as_ref().map_or("", |spec| &spec.owner), backup.clone().unwrap_or_default());
            match create(request).await {
                Ok(warnings) => {
                    self.report.text(&format!("tenant/{name} of {owner} created from {}{dry}\n", phrase(&backup)));
                    warnings.iter().filter(|_| !dry_run).for_each(|warning| print_note!("warning: tenant/{name}: {warning}"));
                    warn_if_live(name, &backup);
                    work.begun(name.clone(), &backup)?;
                }
                Err(failure) => work.all.add(Err(failure))?,
            }
        }
        Ok(())
    }

    /// Returns the warnings of the service.
    async fn create(&self, classes: &[v1::Class], request: &v1::CloneTenantRequest, dry_run: bool) -> Result<Vec<String>, Failure> {
        let (client, what) = (self.client, format!("restore tenant/{}", request.tenant));
        let v1::Backup { class: name, version, .. } = request.backup.clone().unwrap_or_default();
        let has_class = client.class(&name, &version, false).await.is_ok();
        for class in classes.iter().filter(|class| class.name == name && class.version == version) {
            // The service refuses this if it has another class with that version, which might not find the data.
            let put =
                v1::PutClassRequest { request_id: request_id(), class: Some(class.clone()), dry_run, skip_newest: true, from_backup: true };
            send!(client, &format!("{what} with the class of its backup"), fleet, put_class, put)?;
        }
        if dry_run && !has_class {
            return Ok(Vec::new());
        }
        let request = v1::CloneTenantRequest { request_id: request_id(), dry_run, ..request.clone() };
        Ok(send!(client, &what, backup, clone_tenant, request)?.warnings)
    }
}

/// A store that is declared under another name is not the one that the tenants' policies name.
fn warn_of_other_stores(new: &v1::TryRecoveryRequest) {
    let changes = new.tenants.iter().filter_map(|request| {
        let (spec, backup) = request.spec.as_ref().zip(request.backup.as_ref())?;
        let of_class = || new.classes.iter().find(|it| it.name == backup.class && it.version == backup.version)?.backup.as_ref();
        Some((&request.store, &spec.backup.as_ref().or_else(of_class)?.store)).filter(|(old, next)| old != next)
    });
    for (old, next) in BTreeSet::from_iter(changes) {
        print_note!(
            "warning: tenants from store/{old} make their next backups in store/{next}, with its recovery key, and do not list earlier ones"
        );
    }
}

impl Work {
    fn begun(&mut self, name: String, backup: &v1::Backup) -> Result<(), Failure> {
        self.documents.push(json!({"tenant": name, "backup": document(backup)}));
        self.open.insert(name);
        self.all.add(Ok(()))
    }
}

//! Stores, backups, and what agents report about them.

use roadstead_core::model::backup::*;
use roadstead_core::model::secret::PublicKey;
use roadstead_core::model::{Ask, ClassVersion, Millis, Revision, Shape, TenantSpec, Timestamp};

use super::{Fleet, class, name, spec};

pub const KEEP: Keep = Keep { hourly: 2, daily: 2, weekly: 0 };

pub fn ask(command: BackupCommand) -> Ask {
    Ask::Backup(Box::new(command))
}

pub fn put_store(key: u8) -> Ask {
    let (location, residency) = ("/backups".to_owned(), "eu".to_owned());
    let spec =
        StoreSpec { shape: Shape::V1, name: name("vault"), location, credentials: None, residency, recovery_key: PublicKey([key; 32]) };
    ask(BackupCommand::PutStore { spec, expected: None })
}

pub fn point(revision: Revision, time: Timestamp) -> Point {
    let class = (name("shop"), "saved".to_owned());
    Point { counter: 0, revision, time, bytes: 1, consistency: Consistency::Live, cause: Cause::Scheduled, class }
}

/// A report from the tenant's present place.
pub fn news(fleet: &Fleet, tenant: &str, news: News) -> Ask {
    let tenant = fleet.tenant(tenant);
    let binding = tenant.phase.binding().expect("bound");
    let cluster = fleet.state.cluster_by_id(binding.cluster).expect("declared").spec.name.clone();
    ask(BackupCommand::Report(BackupReport { uid: format!("uid-{cluster}"), cluster, news: vec![(tenant.id, binding.epoch, news)] }))
}

/// Adds a store, a class with backups, and a tenant with one backup.
pub fn add_tenant(fleet: &mut Fleet, tenant: &str, cluster: &str) -> Point {
    fleet.must(put_store(1));
    let policy = BackupPolicy { verify: None, store: name("vault"), every: Millis::from_secs(60), keep: KEEP };
    fleet.must(Ask::PutClass { class: Box::new(ClassVersion { backup: Some(policy), ..class("saved", 100) }) });
    let spec = Box::new(TenantSpec { version: "saved".to_owned(), ..spec(tenant) });
    fleet.must(Ask::AdoptTenant { spec, cluster: name(cluster), shard: None });
    fleet.report_facts(tenant, &[("data", 1)], None);
    begin_repository(fleet, tenant);
    back_up(fleet, tenant)
}

pub fn begin_repository(fleet: &mut Fleet, tenant: &str) {
    fleet.must(news(fleet, tenant, News::Repository(Repository { store: name("vault"), name: tenant.to_owned(), copies: Vec::new() })));
}

/// The agent reports a backup that answers all requests.
pub fn back_up(fleet: &mut Fleet, tenant: &str) -> Point {
    let point = point(fleet.state.revision(), fleet.time);
    fleet.must(news(fleet, tenant, News::Made(tenant.to_owned(), point.clone())));
    point
}

pub fn restore_of(fleet: &Fleet, tenant: &str) -> Restore {
    fleet.state.backups_of(fleet.tenant(tenant).id).and_then(|it| it.restore.clone()).expect("a restore")
}

/// The agent reports the end of the present stage. Returns the stage that follows.
pub fn end_stage(fleet: &mut Fleet, tenant: &str, error: Option<&str>) -> RestoreStage {
    let Restore { id, stage, .. } = restore_of(fleet, tenant);
    fleet.must(news(fleet, tenant, News::Stage(id, stage, error.map_or(Ok(Vec::new()), |why| Err(why.to_owned())))));
    fleet.check();
    restore_of(fleet, tenant).stage
}

pub fn record_of(fleet: &Fleet, tenant: &str) -> Backups {
    fleet.state.backups_of(fleet.tenant(tenant).id).expect("a record").clone()
}

pub fn clone_of(original: &str, new: &str, point: &Point) -> Ask {
    let spec = TenantSpec { deny_egress: true, owner: super::owner("support"), ..spec(new) };
    ask(BackupCommand::Create(Box::new(NewTenant { source: Source::Tenant(name(original)), spec, point: point.clone() })))
}

/// Requests an erasure, and lets the agent report its result.
pub fn erase(fleet: &mut Fleet, tenant: &str, result: Result<(), String>) {
    fleet.must(ask(BackupCommand::Erase(name(tenant))));
    fleet.must(news(fleet, tenant, News::Erased(Erasure { request: fleet.state.revision(), result: Some(result) })));
}

//! Converts the request for a tenant that starts with the backup of another one, and the marks that keep deleted or stale data from returning.

use roadstead_api::v1;
use roadstead_core::model::backup::{NewTenant, Repository, Source, StoreSpec};
use roadstead_core::model::secret::{MAX_KEYS, MAX_SECRETS, is_key};
use roadstead_core::model::{FeatureLevel, Revision, TenantId};
use roadstead_core::rules::backup::key_of;
use roadstead_core::state::State;

use crate::backup::{password, point, store, tenant_of_repository, wire_password, wire_store};
use crate::check::{At, Check};
use crate::values::{revision, wire_revision};

/// How many repositories of earlier returns a request may name. The state remembers one more.
pub const MAX_INHERITED: usize = 15;

/// Below [`FeatureLevel::RETURNING_TENANTS`], a tenant that keeps its name returns without its UID and its earlier backups.
pub fn new_tenant(check: &mut Check, wire: &v1::CloneTenantRequest, level: FeatureLevel) -> Option<NewTenant> {
    let source = if wire.original.is_empty() {
        repository(check, wire, level)?
    } else {
        Source::Tenant(check.name(At::Top("original"), &wire.original)?)
    };
    let backup = check.required(At::Top("backup"), wire.backup.as_ref())?;
    let mut spec = crate::tenant::spec(check, &wire.tenant, wire.spec.as_ref())?;
    let point = point(check, At::Top("backup"), backup)?;
    (spec.class, spec.version) = point.class.clone();
    spec.deny_egress = wire.allow_egress.map_or(spec.deny_egress, |is_allowed| !is_allowed);
    Some(NewTenant { source, spec, point })
}

fn repository(check: &mut Check, wire: &v1::CloneTenantRequest, level: FeatureLevel) -> Option<Source> {
    let Some(tenant) = tenant_of_repository(&wire.repository) else {
        return check.refuse(At::Top("repository"), "must be the tenant's name, a dot and 64 digits");
    };
    let secrets = check.list(At::Top("secrets"), &wire.secrets, MAX_SECRETS, |check, at, it| {
        let keys = check.list(at.field("keys"), &it.keys, MAX_KEYS, |check, at, key| {
            check.accept(at, is_key(key).then(|| key.clone()).ok_or("is no valid key"))
        });
        check.name(at.field("name"), &it.name).zip(keys)
    })?;
    let (store, name) = (check.name(At::Top("store"), &wire.store)?, wire.repository.clone());
    if level < FeatureLevel::RETURNING_TENANTS && tenant == wire.tenant {
        return Some(Source::Repository { store, name, secrets });
    }
    let data_uid = if wire.data_uid.is_empty() { None } else { Some(check.tenant_uid(At::Top("data_uid"), &wire.data_uid)?) };
    let inherited = check.list(At::Top("inherited"), &wire.inherited, MAX_INHERITED, |check, at, it| {
        let is_related = tenant_of_repository(it).is_some() && key_of(it) == key_of(&name);
        check.accept(at, is_related.then(|| it.clone()).ok_or("must be a repository with the same 64 digits as `repository`"))
    })?;
    Some(Source::RepositoryV2 { store, name, secrets, data_uid, inherited })
}

/// See [`v1::DeletionMark`].
#[derive(Clone, Debug)]
pub struct DeletionMark {
    pub store: StoreSpec,
    pub repository: Repository,
    pub revision: Revision,
    pub may_create: bool,
    pub continued_in: Option<String>,
}

/// `None` unless the tenant is deleted, and has backups that could bring it back. A restored service may have forgotten an `undelete`.
#[must_use]
pub fn wire_deletion_mark(state: &State, id: TenantId) -> Option<v1::DeletionMark> {
    let record = state.backups_of(id).filter(|it| it.extras.origin.is_none() && state.fenced_count() == 0)?;
    let (repository, newest) = record.repository.as_ref().zip(record.newest.as_ref())?;
    let tenant = state.tenant_by_id(id).filter(|tenant| tenant.phase.is_deleted())?;
    let store = &state.backup_store(&repository.store)?.spec;
    Some(wire_mark(store, repository, tenant.changed.max(newest.revision), record.inherits(newest)))
}

/// `None` unless the tenant has recently changed its store.
#[must_use]
pub fn wire_left_repository(state: &State, id: TenantId) -> Option<v1::DeletionMark> {
    let left = state.left_repository(id)?;
    let mark = wire_mark(&left.store, &left.repository, left.revision, left.is_unwritten);
    Some(v1::DeletionMark { continued_in: left.continued_in.to_string(), ..mark })
}

fn wire_mark(store: &StoreSpec, repository: &Repository, revision: Revision, may_create: bool) -> v1::DeletionMark {
    v1::DeletionMark {
        store: Some(wire_store(store)),
        repository: repository.name.clone(),
        passwords: repository.copies.iter().map(wire_password).collect(),
        revision: Some(wire_revision(revision)),
        may_create,
        continued_in: String::new(),
    }
}

/// `None` if this version does not know a value.
#[must_use]
pub fn deletion_mark(wire: &v1::DeletionMark) -> Option<DeletionMark> {
    let check = &mut Check::default();
    let store = store(check, wire.store.as_ref())?;
    let copies = wire.passwords.iter().filter_map(|it| password(check, At::Top("passwords"), it)).collect();
    let repository = Repository { store: store.name.clone(), name: wire.repository.clone(), copies };
    let continued_in = Some(wire.continued_in.clone()).filter(|store| !store.is_empty());
    Some(DeletionMark { store, repository, revision: revision(&wire.revision?)?, may_create: wire.may_create, continued_in })
}

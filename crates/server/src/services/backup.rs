//! `BackupService`: backup stores, backups of tenants, and restores.

use std::sync::Arc;

use roadstead_api::v1;
use roadstead_api::v1::backup_service_server::BackupService;
use roadstead_core::model::backup::{BackupCommand, Point};
use roadstead_core::model::{Ask, FeatureLevel, Name, Retry, Tenant};
use roadstead_core::rules::backup::{Counted, Coverage};
use roadstead_core::state::State;
use roadstead_wire::backup::{check_date, is_bucket, password, point, put_store, wall_time, wire_declared_store, wire_point};
use roadstead_wire::check::{At, Check};
use roadstead_wire::clone::new_tenant;
use roadstead_wire::errors::ApiError;
use roadstead_wire::tenant::wire_backup_intent;
use roadstead_wire::values::{wire_duration, wire_revision};
use tonic::{Code, Request, Response, Status};
use uuid::Uuid;

use super::change::ChangeCall;
use super::class_checks::{check_values, lost_protection, why_values_differ};
use super::context::Context;
use super::dry_run::commit_or_try;
use super::instance::agent_error_for;
use super::move_checks::refuse_target_of_restore;
use super::new_tenants;
use super::restore_choice::{Now, check_for_client, check_not_erased, doubt, newest, no_backup};
use crate::auth::Access;

const TENANT: At<'_> = At::Top("tenant");
const BACKUP: At<'_> = At::Top("backup");

/// `BackupService` on one replica.
#[derive(Debug)]
pub struct Backups {
    pub(super) context: Arc<Context>,
}

impl Backups {
    async fn change(&self, access: &Access, (retry, ask): (Retry, Ask), dry_run: bool) -> Result<Option<v1::Revision>, ApiError> {
        Ok(Some(wire_revision(commit_or_try(&self.context, access, retry, ask, dry_run).await?)))
    }

    /// Asks the tenant's agent for the backups in its repository.
    async fn list(&self, access: &Access, state: &State, tenant: &Tenant) -> Result<v1::ListBackupsResponse, ApiError> {
        let name = &tenant.spec.name;
        if state.recovery_point(tenant.id).is_none() {
            return Ok(v1::ListBackupsResponse::default());
        }
        let failed = |reason, why: &str| {
            let message = format!("the backups of tenant {name} cannot be listed: {why}");
            agent_error_for(access, ApiError::new(Code::FailedPrecondition, reason, message))
        };
        let cluster = tenant.phase.binding().ok_or_else(|| failed("NOT_PLACED", "it is in no cluster"))?.cluster;
        let intent =
            v1::TenantIntent { uid: tenant.id.to_string(), backup: wire_backup_intent(state, tenant.id, cluster), ..Default::default() };
        let question = v1::DiffQuestion { id: Uuid::new_v4().to_string(), tenant: Some(intent), list_backups: true, ..Default::default() };
        let answer = self.context.handle.ask_agent(cluster, question).await.map_err(|why| failed("AGENT_SILENT", &why.to_string()))?;
        let mut listed = answer.backups.ok_or_else(|| failed("AGENT_REFUSES", &answer.error))?;
        listed.backups.iter_mut().for_each(|backup| check_date(state, tenant.id, backup));
        Ok(listed)
    }

    /// The backup that a restore takes.
    async fn choose(&self, call: &ChangeCall<v1::RestoreTenantRequest>, name: &Name, named: Option<Point>) -> Result<Point, ApiError> {
        let (access, state) = (&call.access, self.context.state(true).await?);
        if access.is_client() && call.message.i_know {
            return Err(
                access.denied("ROLE_NOT_ALLOWED", "only operators may overwrite data that cannot be saved: leave out `i_know`".to_owned())
            );
        }
        let tenant = access.find_tenant(&state, name)?;
        let listed = match self.list(access, &state, &tenant).await {
            Err(_) if !access.is_client() => Vec::new(),
            listed => listed?.backups.iter().filter_map(|it| point(&mut Check::default(), BACKUP, it)).collect(),
        };
        // The listing may have taken seconds.
        let state = self.context.state(true).await?;
        let tenant = Some(access.find_tenant(&state, name)?).filter(|it| it.id == tenant.id).ok_or_else(|| no_backup(&tenant))?;
        let chosen = named.or_else(|| newest(&state, &tenant, &listed)).ok_or_else(|| no_backup(&tenant))?;
        if !access.is_client() {
            return Ok(chosen);
        }
        let now = Now { replicated: self.context.now(&state, v1::Consistency::Linearizable.into()).await?, wall: wall_time() };
        check_for_client(&state, access, &tenant, (&chosen, &listed), now)
    }
}

/// The stores, and what their backups do not cover.
pub(super) fn stores_and_gaps(state: &State, coverage: Coverage) -> v1::ListBackupStoresResponse {
    let stores = state.backup_stores().map(|it| v1::BackupStore {
        revision: Some(wire_revision(it.changed)),
        status: Some(roadstead_wire::setup::wire_status(state, &it.spec)),
        ..wire_declared_store(&it.spec)
    });
    let (oldest_age, name) = coverage.oldest.map(|(age, name)| (wire_duration(age), name.to_string())).unzip();
    let wire = |Counted { count, first }| Some(v1::CountedTenants { count, first: first.iter().map(ToString::to_string).collect() });
    v1::ListBackupStoresResponse {
        stores: stores.collect(),
        oldest_tenant: name.unwrap_or_default(),
        oldest_age,
        without_backup: wire(coverage.without_backup),
        with_live_backup: wire(coverage.with_live_backup),
    }
}

fn ask(command: BackupCommand) -> Ask {
    Ask::Backup(Box::new(command))
}

#[tonic::async_trait]
impl BackupService for Backups {
    async fn put_backup_store(&self, request: Request<v1::PutBackupStoreRequest>) -> Result<Response<v1::PutBackupStoreResponse>, Status> {
        let call = ChangeCall::receive(request)?;
        let checked = call.check(put_store)?;
        let spec = call.message.store.as_ref().and_then(|store| store.spec.as_ref());
        if spec.is_some_and(|spec| is_bucket(&spec.location) && spec.credentials.is_empty())
            && self.context.state(true).await?.level() < FeatureLevel::SETUP
        {
            return Err(ApiError::invalid(
                "spec.credentials",
                "must name the Secret with the bucket's credentials, until all replicas are upgraded",
            )
            .into());
        }
        Ok(Response::new(v1::PutBackupStoreResponse { revision: self.change(&call.access, checked, call.message.dry_run).await? }))
    }

    async fn put_store_credentials(
        &self,
        request: Request<v1::PutStoreCredentialsRequest>,
    ) -> Result<Response<v1::PutStoreCredentialsResponse>, Status> {
        Ok(Response::new(super::setup::put_credentials(&self.context, request).await?))
    }

    async fn list_backup_stores(
        &self,
        request: Request<v1::ListBackupStoresRequest>,
    ) -> Result<Response<v1::ListBackupStoresResponse>, Status> {
        let state = self.context.read(request.into_inner().consistency).await?;
        let list = move || Ok(stores_and_gaps(&state, Coverage::of(&state, state.time_for_ages(wall_time()))));
        Ok(Response::new(self.context.heavy(list).await?))
    }

    async fn delete_backup_store(
        &self,
        request: Request<v1::DeleteBackupStoreRequest>,
    ) -> Result<Response<v1::DeleteBackupStoreResponse>, Status> {
        let call = ChangeCall::receive(request)?;
        let checked = call.check(|check, it| Some(ask(BackupCommand::DeleteStore(check.name(At::Top("name"), &it.name)?))))?;
        Ok(Response::new(v1::DeleteBackupStoreResponse { revision: self.change(&call.access, checked, call.message.dry_run).await? }))
    }

    async fn create_backup(&self, request: Request<v1::CreateBackupRequest>) -> Result<Response<v1::CreateBackupResponse>, Status> {
        let call = ChangeCall::receive(request)?;
        let (retry, name) = call.check(|check, it| check.name(TENANT, &it.tenant))?;
        if call.access.is_client() {
            let state = self.context.state(true).await?;
            check_not_erased(&state, &call.access, &call.access.find_tenant(&state, &name)?)?;
        }
        let checked = (retry, ask(BackupCommand::Request(name)));
        Ok(Response::new(v1::CreateBackupResponse { revision: self.change(&call.access, checked, call.message.dry_run).await? }))
    }

    async fn list_backups(&self, request: Request<v1::ListBackupsRequest>) -> Result<Response<v1::ListBackupsResponse>, Status> {
        let name = Check::all(|check| check.name(TENANT, &request.get_ref().tenant))?;
        let state = self.context.state(true).await?;
        let access = Access::of_request(&request)?;
        let tenant = access.find_tenant(&state, &name)?;
        Ok(Response::new(self.list(&access, &state, &tenant).await?))
    }

    async fn restore_tenant(&self, request: Request<v1::RestoreTenantRequest>) -> Result<Response<v1::RestoreTenantResponse>, Status> {
        let call = ChangeCall::receive(request)?;
        let (retry, ((name, named), target)) = call.check(|check, it| {
            let (name, named) = (check.name(TENANT, &it.tenant), check.optional(BACKUP, it.backup.as_ref(), point));
            name.zip(named).zip(check.optional_name(At::Top("to"), &it.to))
        })?;
        if target.is_some() && call.access.is_client() {
            return Err(call.access.denied("ROLE_NOT_ALLOWED", "only operators may move a tenant: leave out `to`".to_owned()).into());
        }
        self.context.check_level(FeatureLevel::BACKENDS, "to", target.is_some()).await?;
        let (to, is_default, trusted) = (call.message.to.clone(), named.is_none(), named.clone().filter(|_| !call.access.is_client()));
        // The first attempt has changed what the checks depend on, so a retry must not be checked again.
        if (trusted.is_none() || target.is_some())
            && !call.message.dry_run
            && let Some(first) = self.context.earlier_answer(&call.access, &retry).await?
        {
            let (revision, state) = (first?, self.context.state(true).await?);
            let restore = call.access.find_tenant(&state, &name).ok().and_then(|it| state.backups_of(it.id)?.restore.as_ref());
            let backup = restore.filter(|it| it.id <= revision).map(|it| wire_point(&it.point));
            return Ok(Response::new(v1::RestoreTenantResponse {
                revision: Some(wire_revision(revision)),
                warnings: Vec::new(),
                backup,
                to,
            }));
        }
        if let Some(cluster) = &target {
            refuse_target_of_restore(&self.context, &name, cluster).await?;
        }
        let point = if let Some(trusted) = trusted { trusted } else { self.choose(&call, &name, named).await? };
        let state = self.context.state(true).await?;
        let tenant =
            call.access.find_tenant(&state, &name).ok().filter(|it| state.restore_of(it.id).is_none_or(|open| open.point != point));
        if let Some(why) = tenant.as_ref().and_then(|tenant| why_values_differ(&state, &tenant.spec, &point)) {
            let next = "change its values first; if both versions accept none, hibernate it, and apply it with the backup's version";
            return Err(
                ApiError::new(Code::FailedPrecondition, "VALUES_DIFFER", format!("tenant {name} could not start: {why}; {next}")).into()
            );
        }
        let mut warnings = Vec::from_iter(tenant.as_ref().and_then(|tenant| lost_protection(&state, &tenant.spec, &point)));
        warnings.extend(tenant.filter(|_| is_default).and_then(|tenant| doubt(&state, &tenant, &point)));
        let (backup, is_forced) = (Some(wire_point(&point)), call.message.i_know);
        let command = match target {
            Some(cluster) => BackupCommand::RestoreTo { tenant: name, point, is_forced, cluster },
            None if is_forced => BackupCommand::ForceRestore(name, point),
            None => BackupCommand::Restore(name, point),
        };
        let checked = (retry, ask(command));
        let revision = self.change(&call.access, checked, call.message.dry_run).await?;
        Ok(Response::new(v1::RestoreTenantResponse { revision, warnings, backup, to }))
    }

    async fn abort_restore(&self, request: Request<v1::AbortRestoreRequest>) -> Result<Response<v1::AbortRestoreResponse>, Status> {
        let call = ChangeCall::receive(request)?;
        let checked = call.check(|check, it| Some(ask(BackupCommand::AbortRestore(check.name(TENANT, &it.tenant)?))))?;
        Ok(Response::new(v1::AbortRestoreResponse { revision: self.change(&call.access, checked, call.message.dry_run).await? }))
    }

    async fn verify_backup(&self, request: Request<v1::VerifyBackupRequest>) -> Result<Response<v1::VerifyBackupResponse>, Status> {
        let call = ChangeCall::receive(request)?;
        let checked = call.check(|check, it| Some(ask(BackupCommand::Verify(check.name(TENANT, &it.tenant)?))))?;
        Ok(Response::new(v1::VerifyBackupResponse { revision: self.change(&call.access, checked, call.message.dry_run).await? }))
    }

    async fn erase_backups(&self, request: Request<v1::EraseBackupsRequest>) -> Result<Response<v1::EraseBackupsResponse>, Status> {
        let call = ChangeCall::receive(request)?;
        let checked = call.check(|check, it| Some(ask(BackupCommand::Erase(check.name(TENANT, &it.tenant)?))))?;
        Ok(Response::new(v1::EraseBackupsResponse { revision: self.change(&call.access, checked, call.message.dry_run).await? }))
    }

    async fn clone_tenant(&self, request: Request<v1::CloneTenantRequest>) -> Result<Response<v1::CloneTenantResponse>, Status> {
        let call = ChangeCall::receive(request)?;
        let state = self.context.state(true).await?;
        let (retry, mut new) = call.check(|check, it| new_tenant(check, it, state.level()))?;
        let warnings = new_tenants::prepare(&state, &call.message, &mut new);
        check_values(&self.context, &new.spec).await?;
        let checked = (retry, ask(BackupCommand::Create(Box::new(new))));
        Ok(Response::new(v1::CloneTenantResponse { revision: self.change(&call.access, checked, call.message.dry_run).await?, warnings }))
    }

    async fn try_recovery(&self, request: Request<v1::TryRecoveryRequest>) -> Result<Response<v1::TryRecoveryResponse>, Status> {
        let principal = Access::of_request(&request)?.caller().principal.clone();
        let (state, message) = (self.context.state(true).await?, request.into_inner());
        Ok(Response::new(self.context.heavy(move || new_tenants::try_recovery(&state, &principal, &message)).await?))
    }

    async fn unlock_backups(&self, request: Request<v1::UnlockBackupsRequest>) -> Result<Response<v1::UnlockBackupsResponse>, Status> {
        let call = ChangeCall::receive(request)?;
        let checked = call.check(|check, it| {
            let copy = check.required(At::Top("password"), it.password.as_ref())?;
            Some(ask(BackupCommand::Unlock(check.name(TENANT, &it.tenant)?, password(check, At::Top("password"), copy)?)))
        })?;
        Ok(Response::new(v1::UnlockBackupsResponse { revision: self.change(&call.access, checked, false).await? }))
    }
}

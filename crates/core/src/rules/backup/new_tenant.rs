//! Checks a tenant that starts with the backup of another one.

use crate::model::backup::{NewTenant, Source};
use crate::model::{FeatureLevel, Kind, Rejection, TenantSpec, in_use, invalid, not_found};
use crate::rules::{check_fence, check_new, find_class, find_tenant, resolve};
use crate::state::State;

/// Returns the tenant's spec, with the class version of the backup.
pub(crate) fn check_new_tenant(state: &State, NewTenant { source, spec, point }: &NewTenant) -> Result<TenantSpec, Rejection> {
    check_fence(state)?;
    let (class, version) = point.class.clone();
    let mut spec = TenantSpec { class, version, deadline: None, spare: None, ..spec.clone() };
    check_new(state, &spec)?;
    if matches!(source, Source::RepositoryV2 { .. } | Source::TenantWithUid(_)) && state.level() < FeatureLevel::RETURNING_TENANTS {
        return Err(invalid("backup", "needs newer replicas: upgrade all of them first"));
    }
    match source {
        Source::Repository { store, .. } => _ = state.backup_store(store).ok_or_else(|| not_found(Kind::BackupStore, store.as_str()))?,
        Source::RepositoryV2 { store, name, .. } => {
            state.backup_store(store).ok_or_else(|| not_found(Kind::BackupStore, store.as_str()))?;
            if name.split('.').next() != Some(spec.name.as_str()) {
                if find_class(state, &spec.class, &spec.version)?.names_objects_after_tenant() {
                    return Err(invalid("tenant", "cannot differ from the name in the backup, because the class names objects after it"));
                }
                spec.adoption = None;
            }
        }
        Source::Tenant(name) | Source::TenantWithUid(name) => {
            let (original, class) = (find_tenant(state, name)?, find_class(state, &spec.class, &spec.version)?);
            let record = state.backups_of(original.id).filter(|it| it.newest.is_some() && it.extras.erasure.is_none());
            let refused = |problem: &str| Err(in_use(Kind::Tenant, name.as_str(), problem));
            if record.is_none() || original.phase.is_purged() {
                return refused("it has no backups");
            }
            if class.names_objects_after_tenant() {
                return refused("its class names objects after the tenant, so a clone would not find its data");
            }
            spec.adoption = None;
        }
    }
    resolve(state, &mut spec)?;
    Ok(spec)
}

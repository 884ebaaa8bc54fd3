//! Converts the request for a tenant that starts with the backup of another one.

use roadstead_api::v1;
use roadstead_core::model::backup::{NewTenant, Source};
use roadstead_core::model::secret::{MAX_KEYS, MAX_SECRETS, is_key};

use crate::backup::{point, tenant_of_repository};
use crate::check::{At, Check};

pub fn new_tenant(check: &mut Check, wire: &v1::CloneTenantRequest) -> Option<NewTenant> {
    let source = if wire.original.is_empty() {
        if tenant_of_repository(&wire.repository) != Some(&wire.tenant) {
            return check.refuse(At::Top("repository"), "must be the tenant's name, a dot and 64 digits");
        }
        let secrets = check.list(At::Top("secrets"), &wire.secrets, MAX_SECRETS, |check, at, it| {
            let keys = check.list(at.field("keys"), &it.keys, MAX_KEYS, |check, at, key| {
                check.accept(at, is_key(key).then(|| key.clone()).ok_or("is no valid key"))
            });
            check.name(at.field("name"), &it.name).zip(keys)
        })?;
        Source::Repository { store: check.name(At::Top("store"), &wire.store)?, name: wire.repository.clone(), secrets }
    } else {
        Source::Tenant(check.name(At::Top("original"), &wire.original)?)
    };
    let backup = check.required(At::Top("backup"), wire.backup.as_ref())?;
    Some(NewTenant {
        source,
        spec: crate::tenant::spec(check, &wire.tenant, wire.spec.as_ref())?,
        point: point(check, At::Top("backup"), backup)?,
    })
}

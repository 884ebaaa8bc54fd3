//! Queries about the secrets of tenants, and the upkeep of their copies.

use super::State;
use crate::model::secret::{PublicKey, TenantSecrets};
use crate::model::{ClusterId, Role, Tenant, TenantId, places};

impl State {
    /// The secrets of a tenant; `None` if it never had one.
    #[must_use]
    pub fn secrets_of(&self, tenant: TenantId) -> Option<&TenantSecrets> {
        self.records.tenant_secrets.get(&tenant)
    }

    /// The key that a cluster's agent has reported last.
    #[must_use]
    pub fn secret_key(&self, cluster: ClusterId) -> Option<PublicKey> {
        self.records.secret_keys.get(&cluster).copied()
    }

    /// Drops the copies for keys that none of the tenant's clusters has. Keeps all copies if none of them has a key.
    pub(crate) fn drop_unused_copies(&mut self, tenant: &Tenant) {
        let Some(mut secrets) = self.secrets_of(tenant.id).cloned() else { return };
        let keys: Vec<PublicKey> = clusters_of(tenant).filter_map(|cluster| self.secret_key(cluster)).collect();
        if !keys.is_empty() {
            secrets.given.values_mut().for_each(|secret| secret.copies.retain(|copy| keys.contains(&copy.key)));
            self.records.tenant_secrets.insert(tenant.id, secrets);
        }
    }
}

/// The clusters in which a tenant runs or may run again.
pub(crate) fn clusters_of(tenant: &Tenant) -> impl Iterator<Item = ClusterId> + use<> {
    places(tenant).into_iter().filter(|place| place.role != Role::Absent).map(|place| place.binding.cluster)
}

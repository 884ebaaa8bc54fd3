//! Commands about the secrets that callers give to tenants.

use super::applier::{Applier, CommandResult};
use crate::model::secret::{MAX_SECRETS, SecretCommand, SecretsReport, StoredSecret, TenantSecrets};
use crate::model::{ClusterId, EventKind, TenantId};
use crate::rules::reporting_cluster;
use crate::rules::secret::{check_secret, tenant_that_needs};

impl Applier<'_> {
    pub(super) fn secret(&mut self, command: &SecretCommand) -> CommandResult {
        check_secret(self.state, command)?;
        match command {
            SecretCommand::Put { tenant, name, keys, copies } => {
                let secret = StoredSecret { version: self.revision(), time: self.time(), keys: keys.clone(), copies: copies.clone() };
                self.add_event(*tenant, EventKind::SecretSet(name.clone()));
                self.change_secrets(*tenant, |secrets| {
                    secrets.deleted.retain(|deleted| deleted != name);
                    secrets.given.insert(name.clone(), secret);
                });
            }
            SecretCommand::Delete { tenant, name } => {
                self.add_event(*tenant, EventKind::SecretDeleted(name.clone()));
                self.change_secrets(*tenant, |secrets| {
                    secrets.given.remove(name);
                    secrets.deleted.push(name.clone());
                    if secrets.deleted.len() > MAX_SECRETS {
                        secrets.deleted.remove(0);
                    }
                });
            }
            SecretCommand::Report(report) => self.report_secrets(reporting_cluster(self.state, &report.cluster, &report.uid)?.id, report),
        }
        if let SecretCommand::Put { tenant, .. } | SecretCommand::Delete { tenant, .. } = command
            && let Some(mut tenant) = self.state.tenant_by_id(*tenant)
        {
            self.restart_soak_of_edited(&tenant);
            if self.await_check_of_change(&mut tenant) {
                self.keep_tenant(tenant, None);
            }
        }
        Ok(self.done())
    }

    /// Changes the secrets of a tenant, and with them the intents of its clusters.
    pub(super) fn change_secrets(&mut self, tenant: TenantId, change: impl FnOnce(&mut TenantSecrets)) {
        let mut secrets = self.state.secrets_of(tenant).cloned().unwrap_or_default();
        change(&mut secrets);
        self.state.records.tenant_secrets.insert(tenant, secrets);
        self.touch_places(tenant);
    }

    fn report_secrets(&mut self, cluster: ClusterId, report: &SecretsReport) {
        if self.state.secret_key(cluster) != Some(report.key) {
            self.state.records.secret_keys.insert(cluster, report.key);
            // The key decides which copy an intent contains.
            let with_secrets = self.state.tenants.of_cluster(cluster).filter(|id| self.state.secrets_of(*id).is_some());
            for id in with_secrets.collect::<Vec<_>>() {
                self.touch_places(id);
            }
            self.touch_links(cluster);
        }
        for resealed in &report.resealed {
            let Some(tenant) = tenant_that_needs(self.state, cluster, resealed) else { continue };
            self.change_secrets(tenant.id, |secrets| {
                if let Some(secret) = secrets.given.get_mut(&resealed.name) {
                    secret.copies.push(resealed.copy.clone());
                }
            });
            self.state.drop_unused_copies(&tenant);
        }
    }
}

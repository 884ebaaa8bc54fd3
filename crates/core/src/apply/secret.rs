//! Commands about the secrets that callers give to tenants.

use std::sync::Arc;

use super::{Applier, CommandResult, check_uid, in_use, invalid, not_found};
use crate::cluster::Cluster;
use crate::command::{Kind, Rejection};
use crate::history::EventKind;
use crate::id::{ClusterId, Name, TenantId};
use crate::occupancy::place_in;
use crate::secret::{
    MAX_KEYS, MAX_SEALED_BYTES, MAX_SECRETS, Resealed, Sealed, SecretCommand, SecretsReport, StoredSecret, TenantSecrets, check_supported,
    is_key, peer_of, recipients,
};
use crate::state::State;
use crate::tenant::Tenant;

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
            SecretCommand::Report(report) => self.report_secrets(reporting_cluster(self.state, report)?.id, report),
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
    fn change_secrets(&mut self, tenant: TenantId, change: impl FnOnce(&mut TenantSecrets)) {
        let mut secrets = self.state.secrets_of(tenant).cloned().unwrap_or_default();
        change(&mut secrets);
        self.state.records.tenant_secrets.insert(tenant, Arc::new(secrets));
        self.touch_places(tenant);
    }

    fn report_secrets(&mut self, cluster: ClusterId, report: &SecretsReport) {
        if self.state.secret_key(cluster) != Some(report.key) {
            self.state.records.secret_keys.insert(cluster, Arc::new(report.key));
            // The key decides which copy an intent contains.
            let with_secrets = self.state.tenants.of_cluster(cluster).filter(|id| self.state.secrets_of(*id).is_some());
            for id in with_secrets.collect::<Vec<_>>() {
                self.touch_places(id);
            }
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

/// Checks a command against the state.
pub(crate) fn check_secret(state: &State, command: &SecretCommand) -> Result<(), Rejection> {
    check_supported(state)?;
    match command {
        SecretCommand::Put { tenant, name, keys, copies } => check_put(state, &find(state, *tenant)?, name, keys, copies),
        SecretCommand::Delete { tenant, name } => {
            let tenant = find(state, *tenant)?;
            let exists = state.secrets_of(tenant.id).is_some_and(|secrets| secrets.given.contains_key(name));
            if exists { Ok(()) } else { Err(not_found(Kind::Secret, &format!("{}/{name}", tenant.spec.name))) }
        }
        SecretCommand::Report(report) => {
            reporting_cluster(state, report)?;
            report.resealed.iter().try_for_each(|resealed| check_size("secrets.resealed", &resealed.copy))
        }
    }
}

/// Whether a report changes the state.
pub(crate) fn has_news_about_secrets(state: &State, report: &SecretsReport) -> bool {
    reporting_cluster(state, report).is_ok_and(|cluster| {
        let is_needed = |resealed| tenant_that_needs(state, cluster.id, resealed).is_some();
        state.secret_key(cluster.id) != Some(report.key) || report.resealed.iter().any(is_needed)
    })
}

fn check_put(state: &State, tenant: &Tenant, name: &Name, keys: &[String], copies: &[Sealed]) -> Result<(), Rejection> {
    let refused = |problem: String| Err(in_use(Kind::Tenant, tenant.spec.name.as_str(), problem));
    if !(1..=MAX_KEYS).contains(&keys.len()) || !keys.iter().all(|key| is_key(key)) {
        return Err(invalid("values", format!("must have 1 to {MAX_KEYS} valid keys")));
    }
    copies.iter().try_for_each(|copy| check_size("values", copy))?;
    if !copies.iter().map(|copy| copy.key).eq(recipients(state, tenant)?) {
        return refused("its clusters or their keys have changed since the secret was encrypted: set the secret again".to_owned());
    }
    let is_full = |secrets: &TenantSecrets| secrets.given.len() >= MAX_SECRETS && !secrets.given.contains_key(name);
    if state.secrets_of(tenant.id).is_some_and(is_full) {
        return refused(format!("it has {MAX_SECRETS} secrets, which is the limit: delete one first"));
    }
    Ok(())
}

fn check_size(field: &str, copy: &Sealed) -> Result<(), Rejection> {
    if copy.bytes.len() > MAX_SEALED_BYTES { Err(invalid(field, format!("is longer than {MAX_SEALED_BYTES} bytes"))) } else { Ok(()) }
}

fn find(state: &State, id: TenantId) -> Result<Tenant, Rejection> {
    state.tenant_by_id(id).ok_or_else(|| not_found(Kind::Tenant, &id.to_string()))
}

fn reporting_cluster<'a>(state: &'a State, report: &SecretsReport) -> Result<&'a Cluster, Rejection> {
    let name = report.cluster.as_str();
    let cluster = state.cluster(name).ok_or_else(|| not_found(Kind::Cluster, name))?;
    check_uid(cluster, &report.uid)?;
    Ok(cluster)
}

/// The tenant, if its other cluster lacks this copy, and if the reporting cluster can have made the copy. So an agent never replaces a copy,
/// and never touches a tenant that has no place in its cluster.
fn tenant_that_needs(state: &State, reporting: ClusterId, resealed: &Resealed) -> Option<Tenant> {
    let tenant = state.tenant_by_id(resealed.tenant).filter(|tenant| place_in(tenant, reporting).is_some())?;
    let secret = state.secrets_of(tenant.id)?.given.get(&resealed.name).filter(|secret| secret.version == resealed.version)?;
    let peer_key = state.secret_key(peer_of(&tenant, reporting)?);
    let is_needed = peer_key == Some(resealed.copy.key) && secret.copy_for(peer_key).is_none();
    (is_needed && secret.copy_for(state.secret_key(reporting)).is_some()).then_some(tenant)
}

//! Checks the commands about [secrets](crate::model::secret), and decides which clusters get a copy.

use super::conflict::{Operation, check_free};
use super::reporting_cluster;
use crate::model::secret::{
    MAX_KEYS, MAX_SEALED_BYTES, MAX_SECRETS, PublicKey, Resealed, Sealed, SecretCommand, SecretIntent, SecretsIntent, SecretsReport,
    StoredSecret, TenantSecrets, is_key,
};
use crate::model::{ClusterId, FeatureLevel, Kind, Name, Rejection, Tenant, TenantId, check_bytes, in_use, invalid, not_found, place_in};
use crate::state::{State, clusters_of};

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
            reporting_cluster(state, &report.cluster, &report.uid)?;
            report.resealed.iter().try_for_each(|resealed| check_bytes("secrets.resealed", resealed.copy.bytes.len(), MAX_SEALED_BYTES))
        }
    }
}

/// Whether a report changes the state.
pub(crate) fn has_news_about_secrets(state: &State, report: &SecretsReport) -> bool {
    reporting_cluster(state, &report.cluster, &report.uid).is_ok_and(|cluster| {
        let is_needed = |resealed| tenant_that_needs(state, cluster.id, resealed).is_some();
        state.secret_key(cluster.id) != Some(report.key) || report.resealed.iter().any(is_needed)
    })
}

fn check_put(state: &State, tenant: &Tenant, name: &Name, keys: &[String], copies: &[Sealed]) -> Result<(), Rejection> {
    let refused = |problem: String| Err(in_use(Kind::Tenant, tenant.spec.name.as_str(), problem));
    if !(1..=MAX_KEYS).contains(&keys.len()) || !keys.iter().all(|key| is_key(key)) {
        return Err(invalid("values", format!("must have 1 to {MAX_KEYS} valid keys")));
    }
    copies.iter().try_for_each(|copy| check_bytes("values", copy.bytes.len(), MAX_SEALED_BYTES))?;
    if !copies.iter().map(|copy| copy.key).eq(recipients(state, tenant)?) {
        return refused("its clusters or their keys have changed since the secret was encrypted: set the secret again".to_owned());
    }
    let is_full = |secrets: &TenantSecrets| secrets.given.len() >= MAX_SECRETS && !secrets.given.contains_key(name);
    if state.secrets_of(tenant.id).is_some_and(is_full) {
        return refused(format!("it has {MAX_SECRETS} secrets, which is the limit: delete one first"));
    }
    Ok(())
}

fn find(state: &State, id: TenantId) -> Result<Tenant, Rejection> {
    state.tenant_by_id(id).ok_or_else(|| not_found(Kind::Tenant, &id.to_string()))
}

/// The tenant, if its other cluster lacks this copy, and if the reporting cluster can have made the copy. So an agent never replaces a copy,
/// and never touches a tenant that has no place in its cluster.
pub(crate) fn tenant_that_needs(state: &State, reporting: ClusterId, resealed: &Resealed) -> Option<Tenant> {
    let tenant = state.tenant_by_id(resealed.tenant).filter(|tenant| place_in(tenant, reporting).is_some())?;
    let secret = state.secrets_of(tenant.id)?.given.get(&resealed.name).filter(|secret| secret.version == resealed.version)?;
    let peer_key = state.secret_key(peer_of(&tenant, reporting)?);
    let is_needed = peer_key == Some(resealed.copy.key) && secret.copy_for(peer_key).is_none();
    (is_needed && secret.copy_for(state.secret_key(reporting)).is_some()).then_some(tenant)
}

/// The other cluster of a migration, if the tenant runs or may run there. Old copies take no part in the migration.
pub(super) fn peer_of(tenant: &Tenant, own: ClusterId) -> Option<ClusterId> {
    let takes_part = |cluster: ClusterId| tenant.old_copy_in(cluster).is_none();
    clusters_of(tenant).find(|cluster| *cluster != own && takes_part(*cluster) && takes_part(own))
}

/// Rejects requests about secrets until every replica understands them.
///
/// # Errors
/// The feature level is too low.
pub fn check_supported(state: &State) -> Result<(), Rejection> {
    let (level, needed) = (state.level(), FeatureLevel::TENANT_SECRETS);
    if level >= needed {
        return Ok(());
    }
    let problem = format!("secrets need feature level {}, and the replicas are at {}: upgrade all of them first", needed.0, level.0);
    Err(Rejection::Invalid { field: "name".to_owned(), problem })
}

/// The keys for which a new secret of this tenant must be encrypted.
///
/// # Errors
/// The tenant cannot get a secret at present.
pub fn recipients(state: &State, tenant: &Tenant) -> Result<Vec<PublicKey>, Rejection> {
    check_supported(state)?;
    let refused = |problem: String| Rejection::InUse { kind: Kind::Tenant, name: tenant.spec.name.to_string(), problem };
    check_free(state, tenant, Operation::SetSecret)?;
    let key_of = |cluster: ClusterId| {
        state.secret_key(cluster).ok_or_else(|| {
            let name = state.cluster_name(cluster);
            refused(format!("the agent of cluster {name} has reported no key for secrets: {}", how_to_get_key(name)))
        })
    };
    clusters_of(tenant).map(key_of).collect()
}

/// What an operator must do if a cluster has no key.
#[must_use]
pub fn how_to_get_key(cluster: &str) -> String {
    format!("start the agent, or upgrade it with `roadstead join {cluster} --apply`")
}

/// The secrets of a tenant for the agent of `own`. `peer` is the tenant's other cluster.
pub(super) fn intent(state: &State, tenant: TenantId, own: ClusterId, peer: Option<ClusterId>) -> SecretsIntent {
    let Some(secrets) = state.secrets_of(tenant) else { return SecretsIntent::default() };
    let peer_key = peer.and_then(|peer| state.secret_key(peer));
    let of_secret = |(name, secret): (&Name, &StoredSecret)| SecretIntent {
        name: name.clone(),
        version: secret.version,
        sealed: secret.copy_for(state.secret_key(own)).map(|copy| copy.bytes.clone()),
        peer_needs_copy: peer.is_some() && secret.copy_for(peer_key).is_none(),
    };
    SecretsIntent { given: secrets.given.iter().map(of_secret).collect(), deleted: secrets.deleted.clone(), peer: peer_key }
}

/// Whether a cluster's agent can open all secrets of a tenant.
pub(crate) fn are_readable_in(state: &State, tenant: TenantId, cluster: ClusterId) -> bool {
    let key = state.secret_key(cluster);
    state.secrets_of(tenant).is_none_or(|secrets| secrets.given.values().all(|secret| secret.copy_for(key).is_some()))
}

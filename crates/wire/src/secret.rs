//! Converts the secrets that callers give to tenants: their values, and agents' reports about them.

use std::collections::BTreeMap;

use bytes::Bytes;
use roadstead_api::v1;
use roadstead_core::model::Name;
use roadstead_core::model::secret::{PublicKey, Resealed, Sealed, SecretValues, SecretsReport};

use crate::check::{At, Check};

/// The most copies in one report of an agent.
const MAX_RESEALED: usize = 1000;

/// The values of a secret.
pub fn values(check: &mut Check, wire: &BTreeMap<String, Bytes>) -> Option<SecretValues> {
    check.accept(At::Top("values"), SecretValues::new(wire.iter().map(|(key, value)| (key.clone(), value.to_vec())).collect()))
}

/// Takes the values out of a request, and leaves their keys. The log stores the request's fingerprint, which could otherwise confirm a guess
/// of a weak value.
pub fn take_values(wire: &mut BTreeMap<String, Bytes>) -> BTreeMap<String, Bytes> {
    wire.iter_mut().map(|(key, value)| (key.clone(), std::mem::take(value))).collect()
}

/// What an observation says about secrets. `own` is the cluster that the agent's certificate names.
pub fn secrets_report(check: &mut Check, own: &Name, wire: &v1::ObserveRequest) -> Option<Option<SecretsReport>> {
    check.optional(At::Top("secrets"), wire.secrets.as_ref(), |check, at, secrets| {
        let key = public_key(check, at.field("key"), &secrets.key);
        let resealed = check.list(at.field("resealed"), &secrets.resealed, MAX_RESEALED, resealed);
        Some(SecretsReport { cluster: own.clone(), uid: wire.uid.clone(), key: key?, resealed: resealed? })
    })
}

fn resealed(check: &mut Check, at: At<'_>, wire: &v1::ResealedSecret) -> Option<Resealed> {
    let tenant = check.tenant_uid(at.field("uid"), &wire.uid)?;
    let name = check.name(at.field("name"), &wire.name)?;
    let version = check.required(at.field("version"), wire.version.as_ref())?;
    let version = check.revision(at.field("version"), version)?;
    let key = public_key(check, at.field("key"), &wire.key)?;
    Some(Resealed { tenant, name, version, copy: Sealed { key, bytes: wire.sealed.to_vec() } })
}

pub(crate) fn public_key(check: &mut Check, at: At<'_>, bytes: &[u8]) -> Option<PublicKey> {
    bytes.try_into().ok().map(PublicKey).or_else(|| check.refuse(at, "must have 32 bytes"))
}

//! Refuses a saved document that would undo a safeguard or a roll-out that came after the document was saved.

use roadstead_api::v1;
use roadstead_client::{Client, send};
use roadstead_documents::change::Change;
use roadstead_documents::files::Loaded;
use roadstead_documents::object::Object;

use crate::failure::{Exit, Failure};
use crate::output::status;

/// Checks that a document with an outdated revision lifts no cordon, ends no drain and removes no deletion protection. Other changes are
/// allowed, because the revision in a file is outdated after the file's first `apply`.
///
/// # Errors
/// [`Exit::Conflict`], with everything that the document would undo.
pub fn check(item: &Loaded, change: &Change) -> Result<(), Failure> {
    let saved = item.node.get("metadata").and_then(|metadata| metadata.get("revision")?.text());
    let (Some(saved), Some(current)) = (saved, &change.current) else { return Ok(()) };
    let present = status::revision(super::put::revision(change).as_ref());
    let kept = safeguards(&change.desired);
    let (effects, fields): (Vec<_>, Vec<_>) = safeguards(current).into_iter().filter(|safeguard| !kept.contains(safeguard)).unzip();
    if saved == present || effects.is_empty() {
        return Ok(());
    }
    let (identity, effects, fields) = (current.identity(), effects.join(" and "), fields.join(" and "));
    let message = format!("{identity} has changed since the document was saved (revision {saved}, now {present})");
    Err(Failure::new(Exit::Conflict, format!("{message}, and the document would {effects}"))
        .hint(format!("write {fields} in the document; or remove `metadata.revision` if you want to {effects}")))
}

/// The failure with which `apply` would end because a roll-out has replaced the version in a tenant's document, if any.
///
/// # Errors
/// A replica cannot be reached.
pub async fn replaced_version(client: &Client, change: &Change) -> Result<Option<Failure>, Failure> {
    let (Some(Object::Tenant(current)), Object::Tenant(desired)) = (&change.current, &change.desired) else { return Ok(None) };
    let (Some(present), Some(wanted)) = (&current.spec, &desired.spec) else { return Ok(None) };
    if present.class != wanted.class || present.version == wanted.version {
        return Ok(None);
    }
    let (name, request) = (&current.name, v1::GetReplacedVersionsRequest { tenants: vec![current.name.clone()] });
    let known = match send!(client, &format!("read the versions of tenant/{name}"), rollout, get_replaced_versions, request)
        .map_err(Failure::from)
    {
        Ok(answer) => answer.tenants,
        // The role `client` may not read roll-outs, and an older service has none.
        Err(failure) if matches!(failure.exit, Exit::Permission | Exit::Failed) => return Ok(None),
        Err(failure) => return Err(failure),
    };
    Ok(known.iter().any(|known| known.replaced.contains(&wanted.version)).then(|| {
        let (old, new) = (&wanted.version, &present.version);
        Failure::failed(format!("tenant/{name} would be refused: a roll-out has replaced its version {old} by {new}"))
            .hint("`roadstead rollout --write FILES` updates the documents; `roadstead apply --undo-rollout` applies the replaced version")
    }))
}

/// The safeguards that an object has. Each entry is a pair: a description of the safeguard's removal, and the line that keeps the safeguard
/// in a document.
fn safeguards(object: &Object) -> Vec<(&'static str, &'static str)> {
    let (cluster, tenant) = match object {
        Object::Cluster(cluster) => (cluster.spec.as_ref(), None),
        Object::Tenant(tenant) => (None, tenant.spec.as_ref()),
        Object::Policy(_) | Object::Pool(_) | Object::Window(_) | Object::Store(_) | Object::Class(_) => (None, None),
    };
    let all = [
        cluster.is_some_and(|spec| spec.cordoned).then_some(("lift the cordon", "`cordoned: true`")),
        cluster.is_some_and(|spec| spec.draining).then_some(("end the drain", "`draining: true`")),
        tenant.is_some_and(|spec| spec.deletion_protection).then_some(("remove the deletion protection", "`deletionProtection: true`")),
        tenant.is_some_and(|spec| spec.deny_egress).then_some(("allow the egress", "`denyEgress: true`")),
    ];
    all.into_iter().flatten().collect()
}

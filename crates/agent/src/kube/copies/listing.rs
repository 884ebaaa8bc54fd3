//! Lists all objects in a tenant's namespace. The watches know only those with the tenant's label, and only the kinds that classes bring.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::{StreamExt, stream};
use kube::Api;
use kube::api::{ApiResource, DynamicObject, ListParams, ObjectMeta};
use tokio::time::{Instant, timeout_at};

use crate::interpreter::Failed;
use crate::kube::actions::TenantWork;
use crate::kube::custom_kinds;
use crate::kube::requests::call;

/// The maximum number of objects that a note names.
pub(super) const MAX_NAMED: usize = 5;
/// The maximum number of custom kinds that are listed at the same time.
const MAX_LISTS: usize = 16;
/// The time after which custom resources are listed again. The last round always lists them.
const LIST_EVERY: Duration = Duration::from_secs(30);
/// The time for all lists of custom resources. The tenant is stopped during the last ones.
const LIST_WITHIN: Duration = Duration::from_secs(5);

/// The metadata of a tenant's objects of one kind.
pub(super) async fn list(work: &TenantWork<'_>, kind: &ApiResource) -> Result<Vec<ObjectMeta>, Failed> {
    let api = Api::<DynamicObject>::namespaced_with(work.writer.client.clone(), &work.namespace, kind);
    let listed = call(&format!("the tenant's {}", kind.plural), api.list_metadata(&ListParams::default())).await?;
    Ok(listed.items.into_iter().map(|one| one.metadata).collect())
}

/// The first [`MAX_NAMED`] of these names, for a note; `None` without names.
pub(super) fn first_of(names: &[String]) -> Option<String> {
    let more = if names.len() > MAX_NAMED { format!(", and {} more", names.len() - MAX_NAMED) } else { String::new() };
    Some(names.chunks(MAX_NAMED).next()?.join(", ") + &more)
}

/// The custom resources in a tenant's namespace. A cluster may serve hundreds of kinds, so they are not listed in every round.
#[derive(Default)]
pub(super) struct CustomObjects {
    listed_at: Option<Instant>,
    /// The objects that no other object owns, with their kinds.
    pub(super) objects: Vec<(String, ObjectMeta)>,
    /// The kinds that could not be listed.
    pub(super) unlisted: Vec<ApiResource>,
}

impl CustomObjects {
    pub(super) async fn update(&mut self, work: &TenantWork<'_>, is_final: bool) -> Result<(), Failed> {
        if !is_final && self.listed_at.is_some_and(|at| at.elapsed() < LIST_EVERY) {
            return Ok(());
        }
        let kinds = call("the cluster's kinds", custom_kinds(&work.writer.client)).await?;
        let (mut found, limit) = (Self { listed_at: Some(Instant::now()), ..Self::default() }, Instant::now() + LIST_WITHIN);
        let lists = kinds.into_iter().map(|kind| async move { (timeout_at(limit, list(work, &kind)).await, kind) });
        for (listed, kind) in stream::iter(lists).buffered(MAX_LISTS).collect::<Vec<_>>().await {
            match listed {
                Ok(Ok(objects)) => {
                    let unowned = objects.into_iter().filter(|one| one.owner_references.iter().flatten().next().is_none());
                    let unowned = unowned.filter(|one| one.labels.as_ref().is_none_or(|it| !it.contains_key(super::snapshots::LABEL)));
                    found.objects.extend(unowned.map(|one| (kind.kind.clone(), one)));
                }
                // The kind may have a broken conversion webhook, which must not hold a move up.
                Ok(Err(_)) | Err(_) => found.unlisted.push(kind),
            }
        }
        *self = found;
        Ok(())
    }

    /// The owners of these objects whose kinds could not be listed.
    pub(super) fn unlisted_owners<'a>(&self, objects: impl Iterator<Item = &'a ObjectMeta>) -> Vec<(String, ObjectMeta)> {
        let owners = objects.flat_map(|one| one.owner_references.iter().flatten());
        let unlisted = owners.filter(|owner| self.unlisted.iter().any(|kind| kind.kind == owner.kind));
        let names: BTreeSet<_> = unlisted.map(|owner| (owner.kind.clone(), owner.name.clone())).collect();
        names.into_iter().map(|(kind, name)| (kind, ObjectMeta { name: Some(name), ..ObjectMeta::default() })).collect()
    }
}

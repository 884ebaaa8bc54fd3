//! Lists the custom resources of a namespace that may stand for something outside of the cluster, and finds their owners.
//!
//! The watches know only the objects of classes, and may lag behind. So this module asks the API server for all custom resources in the
//! namespace: those that people have added, and those that other resources own, are deleted with the namespace too.

use std::collections::BTreeSet;

use futures::{StreamExt, stream};
use kube::Api;
use kube::api::{ApiResource, DynamicObject, ListParams, ObjectMeta};
use kube::core::GroupVersion;
use roadstead_class::{ObjectId, may_reach_outside};
use tokio::time::{Instant, timeout_at};

use super::writer::Writer;
use crate::interpreter::Failed;
use crate::kube::requests::{call, in_time};
use crate::kube::{custom_kinds, errors};

/// The maximum number of kinds that are listed at the same time.
const MAX_LISTS: usize = 16;

pub(super) struct Listing<'a> {
    pub(super) writer: &'a Writer,
    pub(super) namespace: &'a str,
    /// Whether a kind must never be left out.
    pub(super) is_required: &'a (dyn Fn(&ApiResource) -> bool + Sync),
}

impl Listing<'_> {
    /// With `lenient_until`, leaves out the kinds of others that cannot be listed by then.
    pub(super) async fn custom_resources(&self, lenient_until: Option<Instant>) -> Result<Vec<(ObjectId, ObjectMeta)>, Failed> {
        let mut kinds = call("the cluster's kinds", custom_kinds(&self.writer.client)).await?;
        kinds.retain(|kind| may_reach_outside(&kind.api_version, &kind.kind));
        let lists = kinds.into_iter().map(|kind| async move {
            let listed = match lenient_until.filter(|_| !(self.is_required)(&kind)) {
                Some(limit) => Ok(timeout_at(limit, self.list_kind(&kind)).await.ok().and_then(Result::ok).unwrap_or_default()),
                None => self.list_kind(&kind).await,
            };
            (kind, listed)
        });
        let mut objects = Vec::new();
        for (kind, listed) in stream::iter(lists).buffered(MAX_LISTS).collect::<Vec<_>>().await {
            for object in listed? {
                let name = object.name.clone().unwrap_or_default();
                objects.push((ObjectId { api_version: kind.api_version.clone(), kind: kind.kind.clone(), name }, object));
            }
        }
        Ok(objects)
    }

    async fn list_kind(&self, kind: &ApiResource) -> Result<Vec<ObjectMeta>, Failed> {
        let api = Api::<DynamicObject>::namespaced_with(self.writer.client.clone(), self.namespace, kind);
        let what = format!("the tenant's {}", kind.plural);
        match in_time(&what, api.list_metadata(&ListParams::default())).await? {
            Ok(listed) => Ok(listed.items.into_iter().map(|one| one.metadata).collect()),
            Err(kube::Error::Api(status)) if status.code == 404 => Ok(Vec::new()),
            // The kind was installed after the last `join`. The differences of each copy name such kinds.
            Err(kube::Error::Api(status)) if status.code == 403 && !(self.is_required)(kind) => Ok(Vec::new()),
            Err(error) => Err(errors::api_error(error, &what)),
        }
    }
}

/// The UIDs of the objects that own the `chosen` ones among `listed`, directly or through objects of any kind, such as a ReplicaSet.
pub(super) async fn owners_above(
    writer: &Writer,
    namespace: &str,
    listed: &[(ObjectId, ObjectMeta)],
    chosen: &[ObjectId],
) -> Result<BTreeSet<String>, Failed> {
    let chosen = listed.iter().filter(|(id, _)| chosen.contains(id));
    let (mut found, mut open) = (BTreeSet::new(), Vec::from_iter(chosen.flat_map(|(_, it)| it.owner_references.iter().flatten().cloned())));
    while let Some(owner) = open.pop() {
        if !found.insert(owner.uid.clone()) {
            continue;
        }
        if let Some((_, known)) = listed.iter().find(|(_, it)| it.uid.as_ref() == Some(&owner.uid)) {
            open.extend(known.owner_references.iter().flatten().cloned());
        } else if let Ok(version) = owner.api_version.parse::<GroupVersion>() {
            let (kind, what) = (ApiResource::from_gvk(&version.with_kind(&owner.kind)), format!("{}/{}", owner.kind, owner.name));
            match in_time(&what, Api::<DynamicObject>::namespaced_with(writer.client.clone(), namespace, &kind).get_metadata(&owner.name))
                .await?
            {
                Ok(read) => open.extend(read.metadata.owner_references.into_iter().flatten()),
                // The owner is gone, or is of a kind that no class contains.
                Err(kube::Error::Api(status)) if matches!(status.code, 403 | 404) => {}
                Err(error) => return Err(errors::api_error(error, &what)),
            }
        }
    }
    Ok(found)
}

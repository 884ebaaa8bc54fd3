//! The actions for one tenant. Each action is a method of [`TenantWork`]. The neighbouring modules contain these methods.

use k8s_openapi::api::core::v1::{Pod, Secret};
use kube::Api;
use kube::api::{DeleteParams, DynamicObject, Preconditions};
use roadstead_class::{ObjectId, Rendered};
use roadstead_core::reconcile::Part;

use super::writer::Writer;
use crate::interpreter::{DesiredTenant, Failed};
use crate::kube::object::LiveObject;
use crate::kube::object::pods::SlimPod;
use crate::kube::observe::namespace::namespace_of;
use crate::kube::observe::repairs::is_repair;
use crate::kube::record::{PartName, RecordedObject, StopCommand};
use crate::kube::requests::call_opt;
use crate::kube::store::{ClusterState, NamespaceState};

/// A tenant, with everything that its actions need.
pub(crate) struct TenantWork<'a> {
    pub(crate) writer: &'a Writer,
    pub(crate) desired: &'a DesiredTenant,
    /// The name of the tenant's namespace.
    pub(crate) namespace: String,
}

impl<'a> TenantWork<'a> {
    pub(crate) fn new(writer: &'a Writer, desired: &'a DesiredTenant) -> Self {
        Self { writer, desired, namespace: namespace_of(desired) }
    }

    /// Reads from the store.
    pub(crate) fn read<T>(&self, read: impl FnOnce(&ClusterState) -> T) -> T {
        read(&self.writer.store.read())
    }

    /// Like [`Self::read`], but returns `None` if the store knows nothing of the tenant's namespace.
    pub(crate) fn read_namespace<T>(&self, read: impl FnOnce(&ClusterState, &NamespaceState) -> Option<T>) -> Option<T> {
        self.read(|cluster| read(cluster, cluster.namespaces.get(&self.namespace)?))
    }

    /// Returns an object of the tenant from the store.
    pub(crate) fn live(&self, id: &ObjectId) -> Option<LiveObject> {
        self.read_namespace(|cluster, ns| cluster.object(ns, id).cloned())
    }

    /// The names and UIDs of the tenant's pods that `is_wanted` selects.
    pub(super) fn pods(&self, is_wanted: impl Fn(&SlimPod) -> bool) -> Vec<(String, String)> {
        self.read(|cluster| {
            let pods = cluster.namespaces.get(&self.namespace).into_iter().flat_map(|ns| &ns.pods);
            pods.filter(|(_, pod)| is_wanted(pod)).map(|(name, pod)| (name.to_string(), pod.uid.to_string())).collect()
        })
    }

    /// The commands of `quiesce` that the tenant's record lists.
    pub(super) fn stop_commands(&self) -> Vec<StopCommand> {
        self.read_namespace(|_, ns| Some(ns.record.as_ref()?.stopping.clone())).unwrap_or_default()
    }

    pub(crate) fn namespace_uid(&self) -> Option<String> {
        self.read_namespace(|_, ns| Some(ns.object.as_ref()?.live.uid.to_string()))
    }

    /// Reads an object from the API server, not from the store.
    pub(super) async fn get(&self, id: &ObjectId) -> Result<Option<DynamicObject>, Failed> {
        let (_, api) = self.writer.api(id, &self.namespace)?;
        call_opt(&id.to_string(), api.get(&id.name)).await
    }

    /// Reads a Secret from the API server. The store has only the hashes of its data.
    pub(super) async fn get_secret(&self, name: &str) -> Result<Option<Secret>, Failed> {
        let secrets: Api<Secret> = Api::namespaced(self.writer.client.clone(), &self.namespace);
        call_opt(&format!("Secret/{name}"), secrets.get(name)).await
    }

    /// Adds a notice if the write of an object was a repair. `difference` names what had changed; `None` if the object was missing.
    pub(super) fn report_if_repair(&self, id: &ObjectId, difference: Option<&str>) {
        if self.read(|cluster| is_repair(cluster, &self.namespace, self.desired)) {
            let what = match difference {
                Some(difference) => format!("{id}: a change of {difference} in the cluster was reverted"),
                None => format!("{id} was deleted or lost its label, and was restored"),
            };
            self.writer.notices.add_repair(&self.desired.intent, &what);
        }
    }

    /// Deletes a pod if it still has this UID. The pod gets its usual time to end.
    pub(crate) async fn delete_pod(&self, name: &str, uid: String) -> Result<(), Failed> {
        let pods: Api<Pod> = Api::namespaced(self.writer.client.clone(), &self.namespace);
        let same = Preconditions { uid: Some(uid), resource_version: None };
        let params = DeleteParams { preconditions: Some(same), ..DeleteParams::default() };
        call_opt(&format!("Pod/{name}"), pods.delete(name, &params)).await.map(drop)
    }

    pub(crate) fn rendered(&self) -> Result<&Rendered, Failed> {
        self.desired.rendered.as_deref().map_err(|why| Failed::Refused(why.clone()))
    }

    /// Returns the existing objects of a part that are rendered or recorded.
    pub(super) fn existing(&self, part: Part) -> Vec<(ObjectId, LiveObject)> {
        let rendered =
            self.desired.rendered.iter().flat_map(|rendered| rendered.parts.get(&part)).flatten().map(|manifest| manifest.id.clone());
        self.read(|cluster| {
            let Some(ns) = cluster.namespaces.get(&self.namespace) else { return Vec::new() };
            let recorded =
                ns.recorded().into_iter().flat_map(|record| &record.objects).filter(|object| object.part == PartName::from(part));
            let mut ids: Vec<ObjectId> = rendered.chain(recorded.map(RecordedObject::id)).collect();
            ids.sort();
            ids.dedup();
            ids.into_iter().filter_map(|id| cluster.object(ns, &id).cloned().map(|live| (id, live))).collect()
        })
    }
}

//! Locks the namespace of a stopped tenant, so that no controller can start its pods, even while no agent runs.
//!
//! The lock is a label. An admission policy of `roadstead join` refuses pods in namespaces with this label. In a cluster without the
//! policy, the label has no effect, and [`crate::kube::observe::lock`] reports the pods.

use kube::ResourceExt;
use roadstead_class::{ObjectId, scales};
use roadstead_core::reconcile::Part;
use serde_json::{Value, json};

use super::work::TenantWork;
use crate::interpreter::Failed;
use crate::kube::copies::MOVE_MANAGER;
use crate::kube::object::labels::{CHANGED_BY, OUTSIDE_ANNOTATION, STOPPED_LABEL};
use crate::kube::object::managed_fields::{MANAGER, STOP_MANAGER};
use crate::kube::observe::lock;
use crate::kube::record::core_object;

impl TenantWork<'_> {
    fn is_locked(&self) -> bool {
        self.read_namespace(|_, ns| Some(ns.is_locked())) == Some(true)
    }

    fn lacks_lock(&self) -> bool {
        self.read_namespace(|cluster, ns| Some(lock::is_missing(cluster, ns, self.desired.intent.role))) == Some(true)
    }

    fn unrecorded_writer(&self) -> Option<String> {
        self.read_namespace(|_, ns| lock::unrecorded_writer(ns, self.desired))
    }

    /// Whether [`Self::lock`] has anything to do.
    pub(super) fn needs_lock(&self) -> bool {
        self.lacks_lock() || self.unrecorded_writer().is_some()
    }

    /// Locks the namespace of a tenant that should not run, and records a pod that may write to its old copy all the same.
    pub(super) async fn lock(&self) -> Result<(), Failed> {
        if self.lacks_lock() {
            let mut resources = self.existing(Part::Workloads).into_iter();
            let outside = resources.find(|(id, live)| live.has_unknown_finalizer && !self.has_operator_claims(id));
            let outside = match outside {
                Some((id, _)) => Some(id),
                None => Box::pin(self.outside_of_orphan()).await,
            };
            let annotations = json!({OUTSIDE_ANNOTATION: outside.map(|id| id.to_string())});
            self.mark_namespace(json!({"labels": {STOPPED_LABEL: "true"}, "annotations": annotations}), STOP_MANAGER).await?;
        }
        if let Some(pod) = self.unrecorded_writer() {
            // Another manager writes this annotation, so that the entry of the lock keeps its time.
            self.mark_namespace(json!({"annotations": {CHANGED_BY: pod}}), MOVE_MANAGER).await?;
            let what = format!("pod {pod} was started in an old copy, and may have changed its volumes, which are therefore kept");
            self.writer.notices.add_repair(&self.desired.intent, &what);
        }
        Ok(())
    }

    /// Lets the tenant's pods start again.
    pub(super) async fn unlock(&self) -> Result<(), Failed> {
        if self.is_locked() {
            let annotations = json!({OUTSIDE_ANNOTATION: null, CHANGED_BY: null});
            self.mark_namespace(json!({"labels": {STOPPED_LABEL: null}, "annotations": annotations}), STOP_MANAGER).await?;
            self.writer.store.change_namespace(&self.namespace, |ns| ns.scaled_down.clear());
        }
        Ok(())
    }

    async fn mark_namespace(&self, metadata: Value, manager: &str) -> Result<(), Failed> {
        self.writer.merge(&core_object("Namespace", &self.namespace), "", json!({"metadata": metadata}), manager).await
    }

    /// Call this before a workload is scaled down. If that has happened before, an event names the controller that has scaled it up again.
    pub(super) async fn name_scaler(&self, id: &ObjectId) -> Result<(), Failed> {
        let was_stopped = self.read_namespace(|_, ns| Some(ns.scaled_down.contains(id.to_string().as_str()))) == Some(true);
        if !was_stopped || !scales(&id.kind) {
            return Ok(());
        }
        let Some(workload) = self.get(id).await?.filter(|it| it.data["spec"]["replicas"] != 0) else { return Ok(()) };
        let entries = workload.managed_fields().iter();
        let scalers = entries.filter(|it| it.fields_v1.as_ref().is_some_and(|fields| fields.0["f:spec"].get("f:replicas").is_some()));
        if let Some(scaler) = scalers.filter_map(|it| it.manager.as_deref()).find(|manager| !manager.starts_with(MANAGER)) {
            let what =
                format!("{id} is stopped, but {scaler} has scaled it up: pause that scaler with a `patch` step of the class's `quiesce`");
            self.writer.notices.add_repair(&self.desired.intent, &what);
        }
        Ok(())
    }

    /// Call this after a workload was scaled down.
    pub(super) fn note_scaled_down(&self, id: &ObjectId) {
        if self.is_locked() {
            self.writer.store.change_namespace(&self.namespace, |ns| ns.scaled_down.extend([id.to_string().into()]));
        }
    }
}

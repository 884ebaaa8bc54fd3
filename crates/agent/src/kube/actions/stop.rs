//! Stops a tenant: removes its routes, runs the steps of its class, then scales all workloads to zero. `observe::stop_blockers` decides
//! whether the tenant has stopped.

use std::time::Duration;

use roadstead_class::{ObjectId, Rendered, SCALER_PAUSE, StopStep, is_known_scaler, scales};
use roadstead_core::model::Role;
use roadstead_core::model::intent::{TenantIntent, VolumeIntent};
use roadstead_core::reconcile::{Action, Part, TenantSeen, VolumeSeen};
use serde_json::{Value, json};

use super::jobs::may_have_runs;
use super::work::TenantWork;
use crate::interpreter::Failed;
use crate::kube::drift::Drift;
use crate::kube::object::LiveObject;
use crate::kube::object::managed_fields::STOP_MANAGER;
use crate::kube::observe::outgoing::{awaits_collection, awaits_recreation, holding_quota, holding_volumes};
use crate::kube::observe::ownership::may_delete;
use crate::kube::record::{PartName, Record};
use crate::kube::store::ClusterState;

/// How an object is stopped.
enum StopChange {
    /// Sets a field of `spec`.
    Set(&'static str, Value),
    /// Sets the annotation [`SCALER_PAUSE`].
    Pause,
    Delete,
}

/// Returns what is left to do to stop an object; `None` if nothing is left to do.
fn stop_change(id: &ObjectId, live: &LiveObject) -> Option<StopChange> {
    let (change, is_done) = match id.kind.as_str() {
        "Deployment" | "StatefulSet" | "ReplicaSet" => (StopChange::Set("replicas", json!(0)), live.held_stopped || live.deleting),
        "CronJob" => (StopChange::Set("suspend", json!(true)), live.held_stopped || live.deleting),
        // A Job that has finished is not changed.
        "Job" => (StopChange::Set("suspend", json!(true)), live.held_stopped || live.deleting || live.stopped),
        "HorizontalPodAutoscaler" | "DaemonSet" | "Pod" => (StopChange::Delete, !may_delete(id, live)),
        _ if is_known_scaler(id) => (StopChange::Pause, live.held_stopped || live.deleting),
        // The lock of the namespace keeps other kinds from starting pods.
        _ => return None,
    };
    (!is_done).then_some(change)
}

/// Whether a stop is over: the tenant has stopped, or should run again. A tenant that has lost a volume is stopped even if its role is
/// `Run`.
pub(crate) fn is_stop_over(intent: &TenantIntent, seen: &TenantSeen) -> bool {
    let is_lost = |volume: &VolumeIntent| seen.volumes.get(&volume.name) == Some(&VolumeSeen::Lost);
    seen.stopped || intent.role == Role::Run && !intent.volumes.iter().any(is_lost)
}

impl TenantWork<'_> {
    /// Whether an action has anything left to do. The core requests `Unroute` and `Stop` repeatedly until the tenant counts as stopped.
    pub(crate) fn has_work(&self, action: &Action) -> bool {
        match action {
            Action::Unroute => {
                self.may_have_recorded_match(Part::Routes) || self.existing(Part::Routes).iter().any(|(id, live)| may_delete(id, live))
            }
            Action::Stop => {
                // No step runs after the time limit, so a pod that never ends does not cause endless attempts.
                let has_steps =
                    self.desired.rendered.as_ref().is_ok_and(|rendered| !rendered.stop_steps.is_empty()) && !self.is_time_over();
                let is_running =
                    || self.existing(Part::Workloads).iter().any(|(id, live)| stop_change(id, live).is_some() || may_have_runs(id, live));
                let mut patches = self.desired.rendered.iter().flat_map(|rendered| rendered.stop_patches());
                let has_resource = patches.any(|(id, _)| self.live(id).is_some_and(|live| !live.held_stopped))
                    || self.gives_up_on_operators() && self.operated().iter().any(|(id, live)| may_delete(id, live));
                let has_pods = || !self.pods_to_delete().is_empty() || !self.skipped_pods().is_empty();
                self.may_have_recorded_match(Part::Workloads)
                    || self.needs_lock()
                    || has_steps
                    || has_resource
                    || is_running()
                    || has_pods()
                    || !self.is_vanished_recorded()
            }
            Action::Claim
            | Action::Put(_)
            | Action::MakeVolume(_)
            | Action::GrowVolume(_)
            | Action::DeleteVolumes
            | Action::Delete
            | Action::SettleDisks
            | Action::Personalise => true,
        }
    }

    /// Whether the record may mark this part as matching its rendering (only with `--on-drift report`). The mark must be removed before the
    /// part is changed.
    fn may_have_recorded_match(&self, part: Part) -> bool {
        let has_match = |record: &Record| record.in_step.contains_key(&PartName::from(part));
        self.writer.drift == Drift::Report && self.read_namespace(|_, ns| ns.record.as_ref().map(has_match)).unwrap_or(true)
    }

    /// Deletes the tenant's routes.
    pub(super) async fn unroute(&self) -> Result<(), Failed> {
        self.record_match(Part::Routes, None).await?;
        for (id, live) in self.existing(Part::Routes) {
            if may_delete(&id, &live) {
                self.keep_secret_of(&id).await?;
                self.delete_object(&id, &live).await?;
            }
        }
        Ok(())
    }

    /// Stops all workloads: first the workloads in the class's steps, then all others. Each step begins when the previous step is done or
    /// the time limit has passed. This method is called repeatedly until the tenant has stopped, and skips steps that are already done.
    pub(super) async fn stop(&self) -> Result<(), Failed> {
        self.record_match(Part::Workloads, None).await?;
        self.record_vanished().await?;
        let workloads = self.existing(Part::Workloads);
        // These come first: an autoscaler would scale a workload up again, and a Job could fail for good when its database stops.
        for (id, live) in
            workloads.iter().filter(|(id, _)| is_known_scaler(id) || matches!(id.kind.as_str(), "HorizontalPodAutoscaler" | "Job"))
        {
            self.stop_object(id, live).await?;
        }
        for (id, live) in workloads.iter().filter(|(id, live)| may_have_runs(id, live)) {
            self.stop_object(id, live).await?;
            self.end_runs(id).await?;
        }
        self.delete_pods(self.skipped_pods()).await?;
        let steps: &[StopStep] = self.desired.rendered.as_ref().map_or(&[], |rendered| &rendered.stop_steps);
        for step in steps {
            match step {
                StopStep::Scale(target) => {
                    let Some((id, live)) = workloads.iter().find(|(id, _)| id.to_string() == *target) else { continue };
                    self.stop_object(id, live).await?;
                    if self.has_ended(id, live) {
                        continue;
                    }
                    if !self.time_left().is_zero() {
                        return Ok(());
                    }
                    self.report_late_steps();
                }
                StopStep::Patch(patch) => {
                    let patched = self.patch_to_stop(patch).await.inspect_err(|failed| self.command_failed(failed));
                    if self.unstopped(patch).is_some() && !self.time_left().is_zero() {
                        return patched;
                    }
                    self.report_late_steps();
                }
                // A command that fails is retried until the time limit has passed, and is skipped afterwards.
                StopStep::Exec(_) if self.time_left().is_zero() => self.report_late_steps(),
                StopStep::Exec(exec) => self.exec(exec).await.inspect_err(|failed| self.command_failed(failed))?,
            }
        }
        for (id, live) in &workloads {
            self.stop_object(id, live).await?;
        }
        if self.gives_up_on_operators() {
            self.delete_operated().await?;
        }
        self.delete_pods(self.pods_to_delete()).await
    }

    /// An operator may never stop a broken database, which must not keep its tenant from being removed or restored.
    fn gives_up_on_operators(&self) -> bool {
        let (intent, mut patches) = (&self.desired.intent, self.desired.rendered.iter().flat_map(|rendered| rendered.stop_patches()));
        intent.role == Role::Absent || intent.restore.stops_for_restore && patches.any(|(_, patch)| self.unstopped(patch).is_some())
    }

    /// Lets the next start scale up the workloads that were scaled to zero by hand, as people do before a restore or a failover.
    pub(crate) async fn take_over_stop(&self) -> Result<(), Failed> {
        self.record_match(Part::Workloads, None).await?;
        for (id, live) in self.existing(Part::Workloads).iter().filter(|(id, _)| scales(&id.kind)) {
            self.stop_object(id, live).await?;
            self.drop_note_of_zero(id).await?;
        }
        Ok(())
    }

    /// Scales down the old workloads that are in the way of the rendered ones. Returns whether one of their pods still has a volume.
    pub(super) async fn stop_outgoing(&self) -> Result<bool, Failed> {
        let rendered = self.rendered()?;
        self.wait_for_controllers(rendered).await;
        let (has_volume, found): (bool, Vec<(ObjectId, LiveObject)>) = self.read(|cluster| {
            let Some(ns) = cluster.namespaces.get(&self.namespace) else { return Default::default() };
            let holders = holding_volumes(cluster, ns, rendered);
            let all = holders.iter().cloned().chain(holding_quota(cluster, ns, rendered));
            (!holders.is_empty(), all.filter_map(|(id, live)| Some((id, live?.clone()))).collect())
        });
        for (id, live) in &found {
            self.record_match(Part::Workloads, None).await?;
            self.stop_object(id, live).await?;
        }
        if has_volume {
            self.delete_pods(self.skipped_pods()).await?;
        }
        Ok(has_volume)
    }

    /// Gives Kubernetes time to delete the pods of a deleted or changed Deployment. If they were orphaned on purpose, its successor adopts them.
    async fn wait_for_controllers(&self, rendered: &Rendered) {
        const COLLECTED_WITHIN: Duration = Duration::from_secs(10);
        const POLL_EVERY: Duration = Duration::from_millis(100);
        let deadline = tokio::time::Instant::now() + COLLECTED_WITHIN;
        let waits = |cluster: &ClusterState| {
            cluster
                .namespaces
                .get(&self.namespace)
                .is_some_and(|ns| awaits_collection(cluster, ns) || awaits_recreation(cluster, ns, rendered))
        };
        while self.read(waits) && tokio::time::Instant::now() < deadline {
            tokio::time::sleep(POLL_EVERY).await;
        }
    }

    async fn stop_object(&self, id: &ObjectId, live: &LiveObject) -> Result<(), Failed> {
        match stop_change(id, live) {
            None => Ok(()),
            Some(StopChange::Delete) => self.delete_object(id, live).await,
            // A step of the class takes the place of the pause, because both would be fields of the same manager.
            Some(StopChange::Pause) if self.rendered().is_ok_and(|it| it.stop_patches().any(|(patched, _)| patched == id)) => Ok(()),
            Some(StopChange::Pause) => {
                let (annotation, value) = SCALER_PAUSE;
                let metadata = json!({ "name": id.name, "uid": live.uid, "annotations": { annotation: value } });
                let body = json!({ "apiVersion": id.api_version, "kind": id.kind, "metadata": metadata });
                self.writer.apply(id, &self.namespace, &body, STOP_MANAGER).await.map(drop)
            }
            Some(StopChange::Set(field, value)) => {
                self.name_scaler(id).await?;
                self.note_before_stop(id, field).await?;
                let spec = json!({ field: value });
                let body = json!({ "apiVersion": id.api_version, "kind": id.kind, "metadata": { "name": id.name }, "spec": spec });
                self.writer.apply(id, &self.namespace, &body, STOP_MANAGER).await?;
                self.note_scaled_down(id);
                Ok(())
            }
        }
    }

    /// Names and UIDs of pods that have ended but still exist, for example evicted pods and pods of Jobs. If the tenant is being removed,
    /// the result also contains running pods without a controller, because nothing else would end these pods.
    fn pods_to_delete(&self) -> Vec<(String, String)> {
        let is_removed = self.desired.intent.role == Role::Absent;
        self.pods(|pod| !pod.deleting && (pod.ended || is_removed && pod.owner.is_empty()))
    }

    /// Names and UIDs of the pods whose turn it is to end in a stopped StatefulSet, and that are not ready. Kubernetes does not end such a pod
    /// while a pod with a lower number is not ready either, as happens when the tenant's database has stopped first.
    fn skipped_pods(&self) -> Vec<(String, String)> {
        let sets = self.existing(Part::Workloads).into_iter().filter(|(id, live)| id.kind == "StatefulSet" && live.held_stopped);
        let last_pod = |cluster: &ClusterState, set: &str| {
            let pods = || cluster.namespaces.get(&self.namespace).into_iter().flat_map(|ns| &ns.pods).filter(|(_, pod)| *pod.owner == *set);
            let (name, pod) = pods().max_by_key(|(name, _)| (name.len(), *name))?;
            let is_skipped = !pod.deleting && pod.trouble.is_some() && pods().filter(|(_, pod)| pod.trouble.is_some()).count() > 1;
            is_skipped.then(|| (name.to_string(), pod.uid.to_string()))
        };
        sets.filter_map(|(id, _)| self.read(|cluster| last_pod(cluster, &id.to_string()))).collect()
    }

    async fn delete_pods(&self, pods: Vec<(String, String)>) -> Result<(), Failed> {
        for (name, uid) in pods {
            self.delete_pod(&name, uid).await?;
        }
        Ok(())
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)] // a test that cannot continue should panic
pub(super) mod tests;

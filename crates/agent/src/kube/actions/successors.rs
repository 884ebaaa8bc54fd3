//! Keeps serving pods while their successors could not start. A StatefulSet, and a Deployment with the strategy `Recreate`, end a pod before
//! they create the next one, and so does the agent when a volume passes to another workload. A Service whose selector or target
//! ports change stays with the old pods until the new pods are ready.

use kube::api::{Patch, PatchParams};
use roadstead_api::v1::object_diff::Change;
use roadstead_class::{Manifest, ObjectId, Rendered, SecretSource, is_custom_resource, required_secrets, scales, uses_claim};
use roadstead_core::model::intent::VolumeIntent;
use roadstead_core::reconcile::Part;
use serde_json::{Value, json};

use super::work::TenantWork;
use crate::interpreter::Failed;
use crate::kube::errors;
use crate::kube::object::LiveObject;
use crate::kube::object::managed_fields::MANAGER;
use crate::kube::observe::differences::{body_to_apply, check_object};
use crate::kube::observe::gated::{is_gate_outdated, ungated};
use crate::kube::observe::old_pods::is_serving;
use crate::kube::observe::outgoing::holding_volumes;
use crate::kube::observe::switching::{may_leave_pods, own_ports, selects};
use crate::kube::preflight::admission::{self, Admission};
use crate::kube::preflight::nodes::Needs;
use crate::kube::preflight::storage;
use crate::kube::requests::{call, call_opt};

impl TenantWork<'_> {
    /// Fails if applying the workloads would end a serving pod for one that cannot start.
    pub(crate) async fn check_successors(&self) -> Result<(), Failed> {
        for (manifest, body) in self.replacing_workloads()? {
            let (id, client) = (&manifest.id, &self.writer.client);
            let admission = admission::of_workload(client, &self.namespace, &body).await;
            let keeps = |why: String| format!("{id} keeps its old pods, because {why}");
            // The old workload of a hand-over is stopped before the API server sees its successor.
            let tried = if self.live(id).is_none() { self.dry_run(id, &body).await? } else { None };
            let failed = if let Some(refusal) = tried.filter(|diff| diff.change() == Change::Refused) {
                Failed::Refused(keeps(format!("the cluster would refuse it: {}", refusal.note)))
            } else if let Admission::Refused(why) = &admission {
                Failed::Refused(keeps(format!("the cluster would refuse the new ones: {why}")))
            } else if let Some(why) = self.unavailable_volume(manifest).await?.or(self.missing_secret(manifest).await?) {
                Failed::Refused(keeps(format!("the new ones would lack {why}")))
            } else if self.lacks_node(manifest, Needs::of(&body, &admission)).await? {
                errors::retry(keeps("no node would take the new ones: check the nodes' cordons, taints, labels and devices".to_owned()))
            } else {
                continue;
            };
            if self.is_caused_by_change(id, body, &admission).await? {
                return Err(failed);
            }
        }
        Ok(())
    }

    /// Whether applying the workloads would leave a Service without a pod for a while. It need not be the exposed Service: requests also fail
    /// while their database restarts.
    pub(crate) async fn ends_only_pod(&self) -> Result<bool, Failed> {
        let services = || self.desired.rendered.iter().flat_map(|it| it.part(Part::Workloads)).filter(|it| it.id.kind == "Service");
        for (manifest, body) in self.replacing_workloads()? {
            let ends_all = body["spec"]["replicas"].as_u64().unwrap_or(1) == 1 || body["spec"]["strategy"]["type"] == "Recreate";
            let is_served = services().any(|service| selects(&service.body, &body));
            if ends_all && is_served && self.replaced_workload(&manifest.id, body).await?.is_some() {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Why a Service must not be applied yet: it would leave serving pods for pods that are not ready. Pods may need a headless Service to
    /// become ready, so such a Service never waits.
    pub(super) fn early_switch(&self, rendered: &Rendered, service: &Manifest) -> Option<String> {
        let id = &service.id;
        let live = self.live(id).filter(|_| id.kind == "Service")?;
        if live.leads_to_gate {
            let is_outdated = self.read_namespace(|cluster, ns| Some(is_gate_outdated(cluster, ns, rendered)))?;
            return is_outdated.then(|| format!("{id} keeps its old pods, because its gate has not left yet"));
        }
        self.awaits_new_pods(rendered, service, live.managed.to_value())
    }

    /// Whether the update leads the present ports of a Service to other pods or target ports, without a wait for these pods.
    pub(crate) fn is_retargeted_at_once(&self, id: &ObjectId) -> bool {
        let (Ok(rendered), Some(old)) = (self.rendered(), self.read_namespace(|cluster, ns| ungated(cluster, ns, id))) else {
            return false;
        };
        let service = rendered.part(Part::Workloads).find(|it| it.id == *id).filter(|it| own_ports(&it.body) == own_ports(&old));
        service.is_some_and(|service| self.awaits_new_pods(rendered, service, old).is_none())
    }

    fn awaits_new_pods(&self, rendered: &Rendered, Manifest { id, body }: &Manifest, old: Value) -> Option<String> {
        let old = (body["spec"]["clusterIP"] != "None").then_some(old)?;
        let loses = |workload: &Value| selects(&old, workload) && !selects(body, workload);
        let stale = self.stale(Part::Workloads, rendered);
        let serves = |id: &ObjectId, live: &LiveObject| {
            self.read(|cluster| cluster.namespaces.get(&self.namespace).is_some_and(|ns| is_serving(ns, id, live)))
        };
        let is_renamed = stale.iter().any(|(id, live)| scales(&id.kind) && serves(id, live) && loses(&live.managed.to_value()));
        let may_leave = may_leave_pods(&old, body);
        let workloads = || rendered.part(Part::Workloads).filter(|workload| scales(&workload.id.kind));
        let selected = || workloads().filter(|workload| selects(body, &workload.body));
        let leaves_pods = workloads().any(|it| loses(&it.body) && self.live(&it.id).is_some_and(|live| serves(&it.id, &live)));
        if leaves_pods
            && selected().all(|it| self.live(&it.id).is_some_and(|live| !live.wants_pods))
            && let Some(idle) = selected().next()
        {
            return Some(format!("{id} keeps its old pods, because {} is scaled to zero", idle.id));
        }
        let awaited = selected().find(|workload| {
            (is_renamed && self.live(&workload.id).is_none_or(|live| live.not_ready.is_some()))
                || (may_leave && self.has_old_pods_beside_new(rendered, workload))
        })?;
        Some(format!("{id} keeps its old pods, because {} is not ready", awaited.id))
    }

    /// Whether a rolling update of a workload is due or under way, in which the old pods serve until new ones are ready.
    fn has_old_pods_beside_new(&self, rendered: &Rendered, workload: &Manifest) -> bool {
        if workload.body["spec"]["strategy"]["type"] == "Recreate" {
            return false;
        }
        self.read(|cluster| {
            let Some(ns) = cluster.namespaces.get(&self.namespace) else { return false };
            let Some(live) = cluster.object(ns, &workload.id) else { return false };
            let is_due = is_serving(ns, &workload.id, live) && check_object(cluster, ns, workload, rendered, live).is_err();
            let Some(update) = &live.rolling_update else { return is_due || live.is_replacing_pods };
            // A StatefulSet has no spare pod, so the Service must follow before the last old pod ends.
            let mut ready = ns.pods.values().filter(|pod| *pod.owner == workload.id.to_string() && pod.trouble.is_none()).peekable();
            is_due || ready.peek().is_some() && ready.all(|pod| update.is_old(pod))
        })
    }

    /// The workloads whose next apply may end serving pods first, with their bodies. Empty for a tenant whose stop has begun, because any
    /// start is better than none.
    fn replacing_workloads(&self) -> Result<Vec<(&Manifest, Value)>, Failed> {
        if self.awaits_hook() {
            return Ok(Vec::new());
        }
        let (rendered, cluster) = (self.rendered()?, self.writer.store.read());
        let Some(ns) = cluster.namespaces.get(&self.namespace) else { return Ok(Vec::new()) };
        let workloads = || rendered.part(Part::Workloads).filter(|manifest| scales(&manifest.id.kind));
        if workloads().any(|manifest| cluster.object(ns, &manifest.id).is_some_and(|live| live.held_stopped))
            || ns.recorded().is_some_and(|record| !record.stopping.is_empty())
        {
            return Ok(Vec::new());
        }
        let is_handing_over =
            holding_volumes(&cluster, ns, rendered).iter().any(|(id, live)| live.is_some_and(|live| is_serving(ns, id, live)));
        let replaces = |manifest: &&Manifest| match cluster.object(ns, &manifest.id) {
            Some(live) => {
                is_serving(ns, &manifest.id, live)
                    && ends_pods_first(manifest)
                    && check_object(&cluster, ns, manifest, rendered, live).is_err()
            }
            None => is_handing_over,
        };
        Ok(workloads().filter(replaces).map(|manifest| (manifest, body_to_apply(&cluster, ns, rendered, manifest))).collect())
    }

    /// The tenant's volumes that a workload mounts, each with the name of its PersistentVolume if its claim is bound.
    fn volumes_of(&self, workload: &Manifest) -> Result<Vec<(&VolumeIntent, Option<String>)>, Failed> {
        let rendered = self.rendered()?;
        let bound = |claim: &str| self.read_namespace(|_, ns| ns.bound_volume(claim).map(str::to_owned));
        let claims = self.desired.intent.volumes.iter().filter_map(|volume| Some((volume, &rendered.volumes.get(&volume.name)?.id.name)));
        Ok(claims.filter(|(_, claim)| uses_claim(workload, claim)).map(|(volume, claim)| (volume, bound(claim))).collect())
    }

    async fn unavailable_volume(&self, workload: &Manifest) -> Result<Option<String>, Failed> {
        let unbound = self.volumes_of(workload)?.into_iter().filter(|(_, bound)| bound.is_none());
        let unbound: Vec<VolumeIntent> = unbound.map(|(volume, _)| volume.clone()).collect();
        Ok(storage::check(&self.writer.client, &unbound, self.rendered()?).await?.into_iter().next())
    }

    /// Only the cluster knows the keys of copied Secrets, and of those that an adopted tenant has kept.
    async fn missing_secret(&self, workload: &Manifest) -> Result<Option<String>, Failed> {
        let rendered = self.rendered()?;
        let has_creators = rendered.part(Part::Workloads).any(|it| is_custom_resource(&it.id.api_version) && self.live(&it.id).is_none());
        for (name, keys) in required_secrets(workload) {
            let plan = rendered.secrets.iter().find(|plan| plan.manifest.id.name == name);
            if plan.map_or(rendered.is_adopted && !has_creators, |plan| matches!(plan.source, SecretSource::Copy { .. })) {
                let Some(secret) = self.get_secret(name).await? else { return Ok(Some(format!("Secret/{name}"))) };
                if let Some(key) = keys.iter().find(|key| secret.data.as_ref().is_none_or(|data| !data.contains_key(**key))) {
                    return Ok(Some(format!("the key {key} of Secret/{name}")));
                }
            }
        }
        Ok(None)
    }

    async fn lacks_node(&self, workload: &Manifest, mut needs: Needs<'_>) -> Result<bool, Failed> {
        let has_tainted_node = self.read(|cluster| {
            let mut pods = cluster.namespaces.get(&self.namespace).into_iter().flat_map(|ns| ns.pods.values());
            pods.any(|pod| pod.node.as_deref().is_some_and(|node| cluster.taints.contains_key(node)))
        });
        // The node of the old pod takes the new pod, so the nodes need not be listed.
        if !needs.selects() && !has_tainted_node {
            return Ok(false);
        }
        for name in self.volumes_of(workload)?.into_iter().filter_map(|(_, bound)| bound) {
            needs.volumes.extend(self.read_volume(&name).await?.map(|volume| json!(volume.spec)));
        }
        needs.finds_no_node(&self.writer.client).await
    }

    /// Whether the apply would change the pod template. A refusal counts only if admission accepts the old pod: a policy may treat the agent
    /// differently from the workload's controller.
    async fn is_caused_by_change(&self, id: &ObjectId, body: Value, admission: &Admission) -> Result<bool, Failed> {
        let Some(old) = self.replaced_workload(id, body).await? else { return Ok(false) };
        let (Admission::Refused(_), false) = (admission, old.is_null()) else { return Ok(true) };
        Ok(!matches!(admission::of_workload(&self.writer.client, &self.namespace, &old).await, Admission::Refused(_)))
    }

    /// The existing workload, or null if there is none. `None` if the apply would keep its pod template.
    async fn replaced_workload(&self, id: &ObjectId, body: Value) -> Result<Option<Value>, Failed> {
        let (what, (_, api)) = (id.to_string(), self.writer.api(id, &self.namespace)?);
        let Some(old) = call_opt(&what, api.get(&id.name)).await?.map(|old| json!(old)) else { return Ok(Some(Value::Null)) };
        let new = call(&what, api.patch(&id.name, &PatchParams::apply(MANAGER).force().dry_run(), &Patch::Apply(body))).await?;
        Ok((new.data["spec"]["template"] != old["spec"]["template"]).then_some(old))
    }
}

fn ends_pods_first(workload: &Manifest) -> bool {
    let spec = &workload.body["spec"];
    let has_no_surge = [json!(0), json!("0%")].contains(&spec["strategy"]["rollingUpdate"]["maxSurge"]);
    if workload.id.kind == "StatefulSet" {
        spec["updateStrategy"]["type"] != "OnDelete"
    } else {
        let unavailable = &spec["strategy"]["rollingUpdate"]["maxUnavailable"];
        let ends_all = *unavailable == "100%" || unavailable.as_u64().is_some_and(|pods| pods >= spec["replicas"].as_u64().unwrap_or(1));
        spec["strategy"]["type"] == "Recreate" || has_no_surge || ends_all
    }
}

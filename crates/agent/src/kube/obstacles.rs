//! Finds what prevents a move in this cluster. Writes are sent as dry runs, which pass through the same admission checks as the real
//! writes.
//!
//! A check that the cluster refuses is an obstacle. A check that fails for a transient reason is an error, and is repeated.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use k8s_openapi::api::authorization::v1::ResourceAttributes;
use k8s_openapi::api::batch::v1::CronJob;
use k8s_openapi::api::core::v1::{Namespace, PersistentVolume, PersistentVolumeClaim, Pod};
use kube::api::{ApiResource, DynamicObject, GroupVersionKind, ListParams, PostParams};
use kube::{Api, ResourceExt};
use roadstead_class::{Manifest, Rendered, SecretSource, StopStep, TENANT_LABEL, scales};
use roadstead_core::model::Role;
use roadstead_core::model::intent::CopyIntent;
use roadstead_core::model::migration::{Side, Stage};
use roadstead_core::reconcile::{NamespaceSeen, Part};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::actions::{TenantWork, Writer};
use super::copies::manifests::{self, MOVER_NAMESPACE};
use super::copies::{MoveSettings, choose_relay, volumes};
use super::errors;
use super::object::secrets::no_template;
use super::observe::differences::has_secret;
use super::observe::kinds::listed;
use super::observe::namespace::{namespace_body, namespace_of, observe_namespace};
use super::observe::stop_blockers::{StopBlocker, foreign_work, foreign_workloads};
use super::preflight::admission::{self, ANY_UID, Admission};
use super::preflight::nodes::Needs;
use super::preflight::rights::is_allowed;
use super::preflight::storage;
use super::record::api_group;
use super::requests::{call, call_opt};
use super::store::ClusterState;
use crate::interpreter::{DesiredTenant, Failed};

/// How long the relay may take to accept a connection. A firewall that drops packets causes no error before this time.
const RELAY_TIMEOUT: Duration = Duration::from_secs(4);

/// The obstacles that one check has found.
type Found = Result<Vec<String>, Failed>;

/// Runs the checks for this cluster's side of the move. Once the copy has begun, only checks whether the tenant can start here.
pub(super) async fn find(writer: &Writer, settings: &MoveSettings, desired: &DesiredTenant) -> Found {
    let (Some(copy), Ok(rendered)) = (&desired.intent.copy, &desired.rendered) else { return Ok(Vec::new()) };
    listed(&writer.store.read())?;
    let mut checks = Vec::new();
    if copy.stage == Stage::Reserve {
        let namespace = namespace_of(desired);
        if let NamespaceSeen::Foreign(what) = observe_namespace(writer.store.read().namespaces.get(&namespace), desired.intent.id) {
            return Ok(vec![format!("the name of its namespace, {namespace}, is taken by {what}")]);
        }
        checks = before_copy(writer, settings, desired, copy, rendered).await;
    }
    if copy.side == Side::Target {
        checks.push(missing_kinds(writer, rendered).await);
        checks.push(Ok(missing_templates(writer, desired, rendered)));
        for workload in starting_workloads(writer, desired, copy, rendered) {
            checks.push(start_problem(writer, settings, desired, &workload).await);
        }
    }
    // A dry run needs the tenant's namespace, which exists once the copy has begun.
    if copy.side == Side::Target && copy.stage != Stage::Reserve && checks.iter().all(|check| check.as_ref().is_ok_and(Vec::is_empty)) {
        checks.push(TenantWork::new(writer, desired).refused_objects().await);
    }
    if (copy.side, copy.stage) == (Side::Target, Stage::Reserve) {
        let copied: Vec<_> =
            desired.intent.volumes.iter().filter(|volume| !desired.intent.reattaches(volume.name.as_str())).cloned().collect();
        checks.push(storage::check(&writer.client, &copied, rendered).await);
    }
    let mut obstacles = Vec::new();
    for check in checks {
        match check {
            Ok(found) => obstacles.extend(found),
            Err(Failed::Refused(why)) => obstacles.push(why),
            Err(later @ (Failed::Transient { .. } | Failed::Throttled { .. })) => return Err(later),
        }
    }
    Ok(obstacles)
}

async fn before_copy(
    writer: &Writer,
    settings: &MoveSettings,
    desired: &DesiredTenant,
    copy: &CopyIntent,
    rendered: &Rendered,
) -> Vec<Found> {
    let movers: Api<Pod> = Api::namespaced(writer.client.clone(), MOVER_NAMESPACE);
    let mover = manifests::mover(settings, desired.intent.id, ANY_UID, "any-node");
    let mut checks = vec![unreachable_relay(settings, copy).await, try_to_create(&movers, "the pod that copies volumes", mover).await];
    match copy.side {
        Side::Source => {
            checks.push(uncopied_claims(writer, desired, rendered).await);
            let foreign =
                |cluster: &ClusterState| Some(foreign_work(cluster, cluster.namespaces.get(&namespace_of(desired))?)?.to_string());
            let foreign = foreign(&writer.store.read());
            checks.push(match foreign {
                Some(obstacle) => Ok(vec![obstacle]),
                None => Box::pin(ownerless_workloads(writer, desired, rendered)).await,
            });
            checks.push(foreign_cron_jobs(writer, desired).await);
            checks.push(Box::pin(TenantWork::new(writer, desired).outside_obstacles()).await);
            if desired.intent.role == Role::Run {
                checks.push(TenantWork::new(writer, desired).exec_refusal().await.map(Vec::from_iter));
            }
        }
        Side::Target => {
            let namespaces: Api<Namespace> = Api::all(writer.client.clone());
            checks.push(try_to_create(&namespaces, "namespace", namespace_body(desired, rendered)).await);
        }
    }
    checks
}

async fn foreign_cron_jobs(writer: &Writer, desired: &DesiredTenant) -> Found {
    let api: Api<CronJob> = Api::namespaced(writer.client.clone(), &namespace_of(desired));
    Ok(call("the tenant's CronJobs", api.list(&ListParams::default())).await?.iter().filter_map(writes_after_move).collect())
}

/// Why a CronJob that others have created would change the old volumes. No stop suspends it, and the watches know only labelled ones.
fn writes_after_move(cron_job: &CronJob) -> Option<String> {
    let spec = &json!(cron_job)["spec"];
    let mut volumes = spec["jobTemplate"]["spec"]["template"]["spec"]["volumes"].as_array()?.iter();
    let writes = volumes.any(|volume| volume["persistentVolumeClaim"].is_object() && volume["persistentVolumeClaim"]["readOnly"] != true);
    let is_foreign = !cron_job.labels().contains_key(TENANT_LABEL) && cron_job.owner_references().is_empty();
    (writes && is_foreign && spec["suspend"] != true).then(|| {
        format!(
            "CronJob/{} is not in the class, and would go on using the old volumes: suspend it, or add it to the class",
            cron_job.name_any()
        )
    })
}

async fn unreachable_relay(settings: &MoveSettings, copy: &CopyIntent) -> Found {
    let relay = choose_relay(settings.relay.clone(), copy.peer_address.clone(), copy.side)?;
    let why = match tokio::time::timeout(RELAY_TIMEOUT, tokio::net::TcpStream::connect(&relay)).await {
        Ok(Ok(_)) => return Ok(Vec::new()),
        Ok(Err(error)) => error.to_string(),
        Err(_) => format!("no answer within {} s", RELAY_TIMEOUT.as_secs()),
    };
    Ok(vec![format!(
        "the relay {relay} cannot be reached ({why}): start `roadstead relay` there, and let this cluster connect to its port"
    )])
}

/// Creates an object in a dry run. The error "already exists" is no obstacle, because the API server returns it only after admission has
/// accepted the object.
async fn try_to_create<K>(api: &Api<K>, what: &str, body: Value) -> Found
where
    K: Clone + std::fmt::Debug + DeserializeOwned + Serialize,
{
    let object: K = serde_json::from_value(body).map_err(|error| Failed::Refused(format!("{what}: {error}")))?;
    let create = async {
        match api.create(&PostParams { dry_run: true, ..PostParams::default() }, &object).await {
            Err(kube::Error::Api(status)) if status.code == 409 => Ok(()),
            created => created.map(drop),
        }
    };
    call(what, create).await.map(|()| Vec::new())
}

/// Claims whose data cannot be copied.
async fn uncopied_claims(writer: &Writer, desired: &DesiredTenant, rendered: &Rendered) -> Found {
    let namespace = namespace_of(desired);
    let api: Api<PersistentVolumeClaim> = Api::namespaced(writer.client.clone(), &namespace);
    let claims = call("the tenant's claims", api.list(&ListParams::default())).await?.items;
    // A tenant that has never run gets its namespace only when it begins to move.
    if claims.is_empty() && desired.intent.role == Role::Stopped && desired.intent.volumes.iter().all(|volume| volume.uid.is_none()) {
        return Ok(Vec::new());
    }
    let record = writer.store.read().namespaces.get(&namespace).and_then(|ns| ns.recorded().cloned());
    let record = record.ok_or_else(|| errors::retry("the tenant's volumes are not known yet"))?.with(desired.intent.id, "", rendered);
    let other_way = if rendered.operated.is_empty() { "" } else { "; an operator's claims move if a `patch` step of `quiesce` stops it" };
    let foreign = |name| {
        format!("claim {name} is not a volume of the class, and cannot be copied: to give up its data, add --leave {name}{other_way}")
    };
    let (of_operators, uncopied) = volumes::of_operators(desired, &record, &claims, &BTreeMap::new())?;
    let mut found: Vec<String> = uncopied.into_iter().map(foreign).collect();
    let existing: Api<PersistentVolume> = Api::all(writer.client.clone());
    for volumes::MovingVolume { name, .. } in [volumes::list(&record, &[], &claims, &BTreeMap::new())?, of_operators].concat() {
        let claim = claims.iter().find(|claim| claim.name_any() == name);
        let Some(bound) = claim.and_then(|claim| claim.spec.as_ref()?.volume_name.as_ref()) else { continue };
        let volume = call_opt(&format!("PersistentVolume/{bound}"), existing.get(bound)).await?;
        if volume.and_then(|volume| volume.spec?.host_path).is_some() {
            found.push(format!("volume {name} is a hostPath volume, which movers may not mount: use `local` or CSI volumes"));
        }
    }
    Ok(found)
}

/// [`foreign_work`] takes all workloads for those of operators if the class has a custom resource. A workload without an owner was made by
/// hand, unless the class stops an operator, which need not set owners.
async fn ownerless_workloads(writer: &Writer, desired: &DesiredTenant, rendered: &Rendered) -> Found {
    let (namespace, mut found) = (namespace_of(desired), Vec::new());
    let stops_operator = !rendered.operated.is_empty() || rendered.stop_steps.iter().any(|step| matches!(step, StopStep::Patch(_)));
    let foreign = writer.store.read().namespaces.get(&namespace).filter(|_| !stops_operator).map(foreign_workloads).unwrap_or_default();
    for (id, pod) in foreign {
        // The agent may not watch this kind.
        let kind = ApiResource::from_gvk(&GroupVersionKind::gvk("apps", "v1", &id.kind));
        let api = Api::<DynamicObject>::namespaced_with(writer.client.clone(), &namespace, &kind);
        if call_opt(&id.to_string(), api.get(&id.name)).await?.is_some_and(|workload| workload.owner_references().is_empty()) {
            found.push(StopBlocker::ForeignPod(&pod, &id.to_string()).to_string());
        }
    }
    Ok(found)
}

/// The workloads that will start pods in the target. A CronJob has the body of its Jobs.
fn starting_workloads(writer: &Writer, desired: &DesiredTenant, copy: &CopyIntent, rendered: &Rendered) -> Vec<Manifest> {
    let cluster = writer.store.read();
    // Only the copy tells the target which Jobs have completed.
    let ns = cluster.namespaces.get(&namespace_of(desired)).filter(|_| copy.stage != Stage::Reserve);
    let will_run = |job: &Manifest| {
        ns.is_some_and(|ns| {
            ns.recorded().is_some_and(|record| !record.skips(job)) && cluster.object(ns, &job.id).is_none_or(|it| !it.is_complete())
        })
    };
    let starting = |workload: &Manifest| {
        let (kind, spec) = (workload.id.kind.as_str(), &workload.body["spec"]);
        let body = match kind {
            _ if spec["replicas"] == 0 || spec["suspend"] == true => return None,
            "CronJob" => {
                json!({"apiVersion": "batch/v1", "kind": "Job", "metadata": workload.body["metadata"], "spec": spec["jobTemplate"]["spec"]})
            }
            _ => (scales(kind) || kind == "Job" && will_run(workload)).then(|| workload.body.clone())?,
        };
        Some(Manifest { id: workload.id.clone(), body })
    };
    rendered.part(Part::Workloads).filter_map(starting).collect()
}

/// Why the pods of a workload could not start in this cluster.
async fn start_problem(writer: &Writer, settings: &MoveSettings, desired: &DesiredTenant, workload: &Manifest) -> Found {
    let Manifest { id, body } = workload;
    let admission = admission::of_workload(&writer.client, &namespace_of(desired), body).await;
    let refusal = match &admission {
        Admission::Accepted(_) => None,
        Admission::Refused(why) if why.contains(errors::LIMIT_RANGE_MISSING) => return Err(errors::retry(why.clone())),
        Admission::Refused(why) => Some(why.clone()),
        Admission::Unknown => missing_pod_class(writer, settings, desired, &body["spec"]["template"]["spec"]).await,
    };
    if let Some(why) = refusal {
        return Ok(vec![format!("the cluster would refuse the pods of {id}: {why}")]);
    }
    let needs = Needs::of(body, &admission);
    let has_open_node = {
        let cluster = writer.store.read();
        cluster.nodes.keys().any(|node| !cluster.taints.contains_key(node))
    };
    let lacks_node = (needs.selects() || !has_open_node) && needs.finds_no_node(&writer.client).await?;
    Ok(Vec::from_iter(
        lacks_node.then(|| format!("no node would take the pods of {id}: check the nodes' cordons, taints, labels and devices")),
    ))
}

/// The refusal of a pod's PriorityClass or RuntimeClass. The agent may not read these objects, and the tenant's namespace may not exist yet, so
/// a mover stands in for the pod.
async fn missing_pod_class(writer: &Writer, settings: &MoveSettings, desired: &DesiredTenant, spec: &Value) -> Option<String> {
    const FIELDS: [&str; 2] = ["priorityClassName", "runtimeClassName"];
    FIELDS.iter().find(|field| spec[field].is_string())?;
    let mut mover = manifests::mover(settings, desired.intent.id, ANY_UID, "any-node");
    for field in FIELDS {
        mover["spec"][field] = spec[field].clone();
    }
    let Admission::Refused(why) = admission::of_pod(&writer.client, MOVER_NAMESPACE, mover).await else { return None };
    let (_, cause) = why.split_once("is forbidden: ")?;
    (cause.contains("no PriorityClass") || cause.contains("RuntimeClass") && cause.contains("not found")).then(|| cause.to_owned())
}

/// Kinds of the class that the cluster does not serve, or that the agent may not write.
async fn missing_kinds(writer: &Writer, rendered: &Rendered) -> Found {
    let kinds: BTreeSet<(&str, &str)> = rendered.manifests().map(|manifest| (&*manifest.id.api_version, &*manifest.id.kind)).collect();
    // The core group is not checked, because every cluster serves it.
    let versions: BTreeSet<&str> = kinds.iter().map(|(version, _)| *version).filter(|version| version.contains('/')).collect();
    let mut missing = Vec::new();
    for version in versions {
        let served = call_opt(version, writer.client.list_api_group_resources(version)).await?.unwrap_or_default().resources;
        for (_, kind) in kinds.iter().filter(|(of, _)| *of == version) {
            let Some(resource) = served.iter().find(|resource| resource.kind == *kind && !resource.name.contains('/')) else {
                missing
                    .push(format!("the cluster serves no {kind} ({version}), which the class needs: install its CustomResourceDefinition"));
                continue;
            };
            let [namespace, verb, group, resource] =
                [&rendered.namespace.id.name, "patch", api_group(version), &resource.name].map(|text| Some(text.to_owned()));
            if !is_allowed(&writer.client, ResourceAttributes { namespace, verb, group, resource, ..Default::default() }).await? {
                missing.push(format!("the agent may not write {kind} ({version}), which the class needs: run `roadstead join` again"));
            }
        }
    }
    Ok(missing)
}

fn missing_templates(writer: &Writer, desired: &DesiredTenant, rendered: &Rendered) -> Vec<String> {
    let cluster = writer.store.read();
    // A tenant that returns may still have its copy of a secret.
    let missing = rendered.secrets.iter().filter(|plan| !has_secret(&cluster, &namespace_of(desired), plan)).filter_map(|plan| match &plan
        .source
    {
        SecretSource::Copy { from } => (!cluster.templates.contains_key(from.as_str())).then(|| no_template(from, &plan.manifest.id.name)),
        SecretSource::Generate { .. } | SecretSource::Texts | SecretSource::Given(_) => None,
    });
    missing.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_hand_made_cron_job_with_a_volume_is_an_obstacle_until_it_is_suspended() {
        let is_obstacle = |suspend: bool, labels: Value| {
            let pod = json!({"containers": [], "volumes": [{"name": "data", "persistentVolumeClaim": {"claimName": "data"}}]});
            let spec = json!({"schedule": "* * * * *", "suspend": suspend, "jobTemplate": {"spec": {"template": {"spec": pod}}}});
            let cron_job = serde_json::from_value(json!({"metadata": {"name": "hand", "labels": labels}, "spec": spec}));
            writes_after_move(&cron_job.expect("a CronJob")).is_some()
        };
        assert!(is_obstacle(false, json!({})));
        assert!(!is_obstacle(true, json!({})) && !is_obstacle(false, json!({TENANT_LABEL: "1"})));
    }
}

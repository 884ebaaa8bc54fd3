//! The pods of a copy. A holder runs in the tenant's namespace and keeps volumes mounted while no pod of the tenant does. A mover runs in a
//! namespace of its own, and reads and writes the volumes in the folders in which the kubelet has mounted them for other pods. Therefore the
//! tenant's namespace needs no exception from its Pod Security level.

use std::collections::BTreeSet;

use roadstead_class::{Rendered, not_evicted, pod_size};
use roadstead_core::model::TenantId;
use serde_json::{Value, json};

use super::layout::Group;
use super::{MoveSettings, scheduling};
use crate::kube::object::forwarder::PULL_ONLY;
use crate::kube::object::labels::{HOLDER_ANNOTATION, MOVES_LABEL};

pub use crate::kube::object::labels::HOLDER;

/// Namespace of all movers.
pub const MOVER_NAMESPACE: &str = "roadstead-movers";
/// The start of the command of all these pods, which the admission policy checks.
pub const COMMAND: [&str; 2] = ["roadstead", "mover"];
/// Where the mover finds the volumes, secrets and working files.
pub const FOLDERS: [&str; 3] = ["/volumes", "/secrets", "/scratch"];
/// What the mover may do as root: read, write and create files of any owner, mode and type.
pub const CAPABILITIES: [&str; 6] = ["CHOWN", "DAC_OVERRIDE", "FOWNER", "FSETID", "MKNOD", "SETFCAP"];
/// The user and group of the image.
const USER: u32 = 65532;
/// Millicores and bytes of memory for a pod that must fit on a full node.
const NO_REQUESTS: (u64, u64) = (0, 0);
/// Memory limit of a holder. A mover gets this amount for each of its volumes.
const MEMORY_BYTES: u64 = 128 << 20;
/// Further memory of a mover, for the page cache.
const CACHE_BYTES: u64 = 384 << 20;
/// Priority of holders. It is negative, so that tenants' pods preempt holders. With an even lower priority, cluster autoscalers would add
/// no node for a holder.
const HOLDER_PRIORITY: i32 = -10;

/// The PriorityClass of holders.
#[must_use]
pub fn priority_class() -> Value {
    json!({
        "apiVersion": "scheduling.k8s.io/v1",
        "kind": "PriorityClass",
        "metadata": {"name": HOLDER, "labels": {"app.kubernetes.io/part-of": "roadstead"}},
        "description": "Pods that keep the volumes of a moving tenant mounted, or room for sleeping tenants. Tenants' own pods preempt them.",
        "value": HOLDER_PRIORITY,
        "preemptionPolicy": "Never",
    })
}

/// The end of a pod's name. Pods cannot be changed, so a pod with other inputs gets another name.
fn suffix(inputs: &Value) -> String {
    blake3::hash(inputs.to_string().as_bytes()).to_hex()[..10].to_owned()
}

/// A pod without rights that runs `roadstead mover hold`, and mounts `volumes` read-only.
fn waiting_pod(image: &str, tenant: TenantId, name: &str, volumes: &[Value], (cpu, memory): (u64, u64)) -> Value {
    let mount =
        |(number, volume): (usize, &Value)| json!({"name": volume["name"], "mountPath": format!("/volume-{number}"), "readOnly": true});
    let labels = json!({"app.kubernetes.io/name": HOLDER, "app.kubernetes.io/part-of": "roadstead", MOVES_LABEL: tenant.to_string()});
    json!({
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {"name": name, "labels": labels, "annotations": not_evicted()},
        "spec": {
            "automountServiceAccountToken": false,
            "enableServiceLinks": false,
            "terminationGracePeriodSeconds": 1,
            // No fsGroup: the kubelet would change the owners of all files.
            "securityContext": {
                "runAsNonRoot": true, "runAsUser": USER, "runAsGroup": USER, "seccompProfile": {"type": "RuntimeDefault"},
            },
            "containers": [{
                "name": "holder",
                "image": image,
                "command": COMMAND,
                "args": ["hold"],
                "resources": {
                    "requests": {"cpu": format!("{cpu}m"), "memory": memory.to_string()},
                    "limits": {"memory": memory.max(MEMORY_BYTES).to_string()},
                },
                "securityContext": {
                    "allowPrivilegeEscalation": false, "readOnlyRootFilesystem": true, "capabilities": {"drop": ["ALL"]},
                },
                "volumeMounts": volumes.iter().enumerate().map(mount).collect::<Value>(),
            }],
            "volumes": volumes,
        },
    })
}

/// Millicores and bytes of memory that the holder of a group requests. In the target, the holder requests at least as much as the tenant's
/// pod, so that this pod will fit on the holder's node.
pub(super) fn holder_requests(group: &Group, is_source: bool) -> (u64, u64) {
    let pod = pod_size(&group.template["spec"], &mut |_| {});
    if is_source { NO_REQUESTS } else { (pod.cpu.0, pod.memory.0) }
}

/// The holder for one group of the tenant's volumes. In the source, the holder mounts the volumes read-only.
pub(super) fn holder(
    settings: &MoveSettings,
    tenant: TenantId,
    group: &Group,
    all: &[Group],
    is_source: bool,
    node: Option<&str>,
) -> Value {
    let claim = |(number, name): (usize, _)| match group.stand_ins.get(number) {
        Some(template) => {
            json!({"name": format!("volume-{number}"), "ephemeral": {"volumeClaimTemplate": template}})
        }
        None => json!({"name": format!("volume-{number}"), "persistentVolumeClaim": {"claimName": name, "readOnly": is_source}}),
    };
    let claims: Vec<Value> = group.volumes.iter().map(|volume| &volume.name).enumerate().map(claim).collect();
    let name = format!("{HOLDER}-{}", suffix(&json!(claims)));
    let mut pod = waiting_pod(&settings.image, tenant, &name, &claims, holder_requests(group, is_source));
    pod["spec"]["priorityClassName"] = HOLDER.into();
    // Copy the SELinux options of the tenant's pod. With other options, the node would label the files so that the tenant cannot read them.
    let mut contexts = ["/spec/containers/0/securityContext/seLinuxOptions", "/spec/securityContext/seLinuxOptions"].into_iter();
    pod["spec"]["securityContext"]["seLinuxOptions"] = json!(contexts.find_map(|pointer| group.template.pointer(pointer)));
    match node {
        Some(node) => pin(&mut pod, node),
        None => scheduling::copy_node_rules(&group.template, &mut pod),
    }
    if is_source && node.is_none() {
        scheduling::tolerate_cordon(&mut pod);
    }
    if !is_source || !group.stand_ins.is_empty() {
        group.disk_terms.iter().for_each(|terms| scheduling::require_nodes(terms, &mut pod));
    }
    if !is_source {
        scheduling::copy_pod_rules(&group.template, &all.iter().map(|group| &group.template).collect::<Vec<_>>(), &mut pod);
    }
    pod
}

/// The `spec` of a pod that only takes room, on the nodes on which a pod with this template could run.
pub(crate) fn placeholder(image: &str, template: &Value, requests: (u64, u64)) -> Value {
    let mut pod = waiting_pod(image, TenantId(0), "", &[], requests);
    pod["spec"]["priorityClassName"] = HOLDER.into();
    scheduling::copy_node_rules(template, &mut pod);
    pod["spec"].take()
}

/// A pod for which a node pulls `images`. Without a `node`, it runs where a pod with this template could.
pub(super) fn puller(tenant: TenantId, template: &Value, images: &BTreeSet<&str>, node: Option<&str>) -> Value {
    let mut pod = waiting_pod("", tenant, &format!("roadstead-images-{}", suffix(&json!([template, node]))), &[], NO_REQUESTS);
    let container = |(number, image)| {
        let mut container = pod["spec"]["containers"][0].clone();
        (container["name"], container["image"]) = (json!(format!("image-{number}")), json!(image));
        (container["command"], container["imagePullPolicy"]) = (json!([PULL_ONLY]), json!("IfNotPresent"));
        container
    };
    (pod["spec"]["containers"], pod["spec"]["restartPolicy"]) = (images.iter().enumerate().map(container).collect(), json!("Never"));
    match node {
        Some(node) => pin(&mut pod, node),
        None => scheduling::copy_node_rules(template, &mut pod),
    }
    pod
}

/// Binds a pod to a node by name. Such a pod does not wait for the scheduler, and also starts on a cordoned node.
fn pin(pod: &mut Value, node: &str) {
    pod["spec"]["nodeName"] = node.into();
    pod["spec"]["tolerations"] = json!([{"operator": "Exists"}]);
}

/// Makes the scheduler put a pinned pod on its node, and bind the pod's claims.
pub(super) fn through_scheduler(mut pod: Value) -> Value {
    let node = pod["spec"]["nodeName"].take();
    scheduling::require_nodes(&[json!({"matchFields": [{"key": "metadata.name", "operator": "In", "values": [node]}]})], &mut pod);
    pod
}

/// A pod that keeps the working files of a node's mover while the mover is replaced. Without these files, the next mover reads all data again.
pub(super) fn scratch_holder(settings: &MoveSettings, tenant: TenantId, node: &str) -> Value {
    let name = format!("roadstead-scratch-{tenant}-{}", suffix(&node.into()));
    let mut pod = waiting_pod(&settings.image, tenant, &name, &[json!({"name": "scratch", "emptyDir": {}})], NO_REQUESTS);
    pin(&mut pod, node);
    pod
}

/// The mover that copies the secrets and the list of volumes. This mover mounts no folder of the node, so it can start before any volume exists.
pub(super) fn secrets_mover(settings: &MoveSettings, tenant: TenantId) -> Value {
    let [_, secrets, scratch] = FOLDERS;
    let mut pod = json!({
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {
            "name": format!("roadstead-mover-{tenant}"),
            "namespace": MOVER_NAMESPACE,
            "labels": {"app.kubernetes.io/name": "roadstead-mover", "app.kubernetes.io/part-of": "roadstead", MOVES_LABEL: tenant.to_string()},
            "annotations": not_evicted(),
        },
        "spec": {
            "automountServiceAccountToken": false,
            "enableServiceLinks": false,
            "terminationGracePeriodSeconds": 1,
            "containers": [{
                "name": "mover",
                "image": settings.image,
                "command": COMMAND,
                "args": ["serve"],
                "resources": {"requests": {"cpu": "0", "memory": "0"}, "limits": {"memory": (CACHE_BYTES + settings.more_memory).to_string()}},
                "securityContext": {
                    "runAsUser": 0,
                    "readOnlyRootFilesystem": true,
                    "allowPrivilegeEscalation": false,
                    "capabilities": {"drop": ["ALL"], "add": CAPABILITIES},
                    "seccompProfile": {"type": "RuntimeDefault"},
                    // On nodes with SELinux, the mover needs the type `spc_t` to read the files of the tenant's pods.
                    "seLinuxOptions": {"type": "spc_t"},
                },
                "volumeMounts": [{"name": "scratch", "mountPath": scratch}, {"name": "secrets", "mountPath": secrets}],
            }],
            "volumes": [{"name": "scratch", "emptyDir": {}}, {"name": "secrets", "emptyDir": {"medium": "Memory", "sizeLimit": "16Mi"}}],
        },
    });
    scheduling::tolerate_cordon(&mut pod);
    pod
}

/// What the mover of one node mounts.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Mounts {
    /// For each volume: the UID of the pod that mounts it, and the subfolder of this pod's volumes that the mover sees (empty for all).
    pub(super) volumes: Vec<(String, String)>,
    /// UID of the node's [`scratch_holder`], if the mover needs one.
    pub(super) scratch: Option<String>,
    pub(super) is_read_only: bool,
}

/// The mover for all volumes on one node.
pub(super) fn node_mover(settings: &MoveSettings, tenant: TenantId, mounts: &Mounts, node: &str) -> Value {
    let ([folder, _, scratch], kubelet) = (FOLDERS, settings.kubelet_folder.trim_end_matches('/'));
    let of_node = |name: &str, uid: &str, below: &str| json!({"name": name, "hostPath": {"path": format!("{kubelet}/pods/{uid}/volumes{below}"), "type": "Directory"}});
    let mut mounted = vec![json!({"name": "scratch", "mountPath": scratch})];
    let mut volumes = vec![match &mounts.scratch {
        Some(uid) => of_node("scratch", uid, "/kubernetes.io~empty-dir/scratch"),
        None => json!({"name": "scratch", "emptyDir": {}}),
    }];
    let folders: std::collections::BTreeSet<_> = mounts.volumes.iter().collect();
    for (number, (uid, below)) in folders.iter().enumerate() {
        let name = format!("volumes-{number}");
        volumes.push(of_node(&name, uid, below));
        let (path, recursive) = (format!("{folder}/{uid}{below}"), mounts.is_read_only.then_some("IfPossible"));
        mounted.push(json!({"name": name, "mountPath": path, "readOnly": mounts.is_read_only, "recursiveReadOnly": recursive}));
    }
    let mut pod = secrets_mover(settings, tenant);
    pod["metadata"]["name"] = format!("roadstead-mover-{tenant}-{}", suffix(&json!(volumes))).into();
    pod["metadata"]["annotations"][HOLDER_ANNOTATION] = folders.iter().map(|(uid, _)| uid.as_str()).collect::<Vec<_>>().join(",").into();
    pod["spec"]["volumes"] = volumes.into();
    let memory = CACHE_BYTES + MEMORY_BYTES * mounts.volumes.len() as u64 + settings.more_memory;
    let container = &mut pod["spec"]["containers"][0];
    container["volumeMounts"] = mounted.into();
    container["resources"] = json!({"requests": {"cpu": "100m", "memory": "64Mi"}, "limits": {"memory": memory.to_string()}});
    pin(&mut pod, node);
    pod
}

/// The mover for the volume of one holder. A dry run with this pod shows whether a cluster admits movers.
#[must_use]
pub fn mover(settings: &MoveSettings, tenant: TenantId, holder_uid: &str, node: &str) -> Value {
    node_mover(settings, tenant, &Mounts { volumes: vec![(holder_uid.to_owned(), String::new())], ..Mounts::default() }, node)
}

/// A note about the attributes that a mover cannot see with its [`CAPABILITIES`]; `None` if the tenant's pods cannot see them either. The
/// level of the namespace decides, because controllers may create pods that the class does not list.
pub(super) fn hidden_attributes(rendered: &Rendered) -> Option<String> {
    let level = &rendered.namespace.body["metadata"]["labels"]["pod-security.kubernetes.io/enforce"];
    let note =
        "trusted.* attributes, if there are any, are not copied: the class is privileged and can use them, but movers cannot see them";
    (level != "restricted" && level != "baseline").then(|| note.to_owned())
}

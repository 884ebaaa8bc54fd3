//! Tests that a class is refused if several pods would share a volume that only one node can attach.

use roadstead_class::{check, check_change, render, warnings};
use serde_json::{Value, json};

use crate::fixtures::{class_of, site, tenant, workload};
use crate::refusals::{problems, refused, with};

/// A workload with this name whose container mounts the volume `data`.
fn mounting(kind: &str, name: &str, fields: &str) -> String {
    let mounted = workload(kind, fields).replace("resources:", "volumeMounts: [{name: data, mountPath: /data}]\n        resources:");
    mounted.replace("name: web", &format!("name: {name}")).replace("app: web", &format!("app: {name}"))
}

fn with_data() -> Value {
    with("volumes", json!([{"name": "data", "size": "1Gi"}]))
}

fn shared(by: &str) -> String {
    format!(
        "spec.volumes[0]: several pods would share volume data with the default values ({by}), but only one node can attach it: let only one pod \
         use it, give each replica its own (perReplica), or set accessMode: ReadWriteMany"
    )
}

#[test]
fn replicas_that_share_a_volume_are_refused() {
    assert_eq!(problems(with_data(), &mounting("StatefulSet", "search", "replicas: 1")), Vec::<String>::new());
    refused(with_data(), &mounting("StatefulSet", "search", "replicas: 3"), &shared("3 pods of StatefulSet/search"));
}

#[test]
fn workloads_that_share_a_volume_are_refused() {
    let both = format!("{}\n---\n{}", mounting("Deployment", "site", "replicas: 1"), mounting("Deployment", "mailer", ""));
    refused(with_data(), &both, &shared("Deployment/site, Deployment/mailer"));
    let stopped = format!("{}\n---\n{}", mounting("Deployment", "site", ""), mounting("Deployment", "mailer", "replicas: 0"));
    assert_eq!(problems(with_data(), &stopped), Vec::<String>::new());
}

#[test]
fn a_volume_that_gets_no_writes_is_reported() {
    let warned = |manifests: &str| warnings(&class_of(with_data(), manifests).unwrap()).iter().map(ToString::to_string).collect::<String>();
    let hiding =
        mounting("StatefulSet", "cache", "").replace("      containers:", "      volumes: [{name: data, emptyDir: {}}]\n      containers:");
    let hidden = "spec.manifests: StatefulSet/cache: the emptyDir data hides the class's volume with this name, and loses its files at each \
                  restart and move: remove or rename it";
    refused(with_data(), &hiding, hidden);
    let user = mounting("StatefulSet", "db", "");
    let both = format!("{user}\n---\n{hiding}");
    assert_eq!((problems(with_data(), &both), warned(&both).as_str()), (Vec::new(), hidden));
    assert!(warned(&workload("StatefulSet", "")).starts_with("spec.volumes[0]: no container mounts this volume"));
    assert_eq!(warned(&user), "");
}

#[test]
fn pods_on_the_same_node_can_share_a_volume() {
    let beside = |app: &str| {
        let term = format!("{{topologyKey: kubernetes.io/hostname, labelSelector: {{matchLabels: {{app: {app}}}}}}}");
        format!("      affinity: {{podAffinity: {{requiredDuringSchedulingIgnoredDuringExecution: [{term}]}}}}\n      containers:")
    };
    let db = mounting("StatefulSet", "db", "");
    let site = |app: &str| mounting("Deployment", "site", "replicas: 2").replace("      containers:", &beside(app));
    assert_eq!(problems(with_data(), &format!("{db}\n---\n{}", site("db"))), Vec::<String>::new());
    assert_eq!(problems(with_data(), &site("site")), Vec::<String>::new());
    refused(with_data(), &format!("{db}\n---\n{}", site("site")), &shared("StatefulSet/db, 2 pods of Deployment/site"));
    refused(with_data(), &format!("{db}\n---\n{}", site("cache")), &shared("StatefulSet/db, 2 pods of Deployment/site"));
}

#[test]
fn the_maximum_of_an_autoscaler_counts() {
    let scaler = "{apiVersion: autoscaling/v2, kind: HorizontalPodAutoscaler, metadata: {name: site}, \
                  spec: {maxReplicas: 4, scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: site}}}";
    let manifests = format!("{}\n---\n{scaler}", mounting("Deployment", "site", ""));
    refused(with_data(), &manifests, &shared("4 pods of Deployment/site"));
}

#[test]
fn values_that_add_replicas_are_tried() {
    let mut spec = with_data();
    spec["values"] = json!({"properties": {"nodes": {"type": "integer", "default": 1, "maximum": 5}}});
    let found = problems(spec, &mounting("StatefulSet", "search", "replicas: '{{ values.nodes }}'"));
    assert_eq!(found.len(), 1, "{found:?}");
    assert!(found[0].contains("with the largest values (5 pods of StatefulSet/search)"), "{found:?}");
}

#[test]
fn a_volume_for_many_nodes_can_be_shared() {
    let both = format!("{}\n---\n{}", mounting("Deployment", "site", "replicas: 3"), mounting("Deployment", "mailer", ""));
    let data = |mode: &str| with("volumes", json!([{"name": "data", "size": "1Gi", "accessMode": mode}]));
    let class = class_of(data("ReadWriteMany"), &both).unwrap();
    assert_eq!((check(&class), warnings(&class)), (Vec::new(), Vec::new()));
    let found = problems(data("ReadWriteOncePod"), &both);
    assert!(found.len() == 1 && found[0].contains("but only one pod can use it"), "{found:?}");
    let found = problems(data("ReadWriteSometimes"), &both);
    assert!(found.len() == 1 && found[0].starts_with("spec.volumes.data: unknown variant `ReadWriteSometimes`"), "{found:?}");
}

#[test]
fn claims_have_the_modes_of_their_volumes() {
    let volumes = json!([
        {"name": "data", "size": "1Gi"},
        {"name": "disk", "size": "1Gi", "accessMode": "ReadWriteOncePod", "volumeMode": "Block"},
    ]);
    let manifests =
        workload("StatefulSet", "").replace("resources:", "volumeDevices: [{name: disk, devicePath: /dev/disk}]\n        resources:");
    let class = class_of(with("volumes", volumes), &manifests).unwrap();
    assert_eq!(check(&class), []);
    assert_eq!(class.block_volumes().map(|name| name.as_str()).collect::<Vec<_>>(), ["disk"]);
    let rendered = render(&class, &tenant(&class, &json!({})), &site()).unwrap();
    let spec = |volume: &str| &rendered.volumes[volume].body["spec"];
    assert_eq!((&spec("data")["accessModes"], spec("data").get("volumeMode")), (&json!(["ReadWriteOnce"]), None));
    assert_eq!((&spec("disk")["accessModes"], &spec("disk")["volumeMode"]), (&json!(["ReadWriteOncePod"]), &json!("Block")));
    let pods = rendered.manifests().find(|manifest| manifest.id.kind == "StatefulSet").unwrap();
    let claim = json!([{"name": "disk", "persistentVolumeClaim": {"claimName": "disk"}}]);
    assert_eq!(pods.body["spec"]["template"]["spec"]["volumes"], claim);
}

#[test]
fn a_volume_is_used_in_its_mode() {
    let data = |mode: &str| with("volumes", json!([{"name": "data", "size": "1Gi", "volumeMode": mode}]));
    let pod = |used: &str| workload("StatefulSet", "").replace("resources:", &format!("{used}\n        resources:"));
    refused(
        data("Block"),
        &pod("volumeMounts: [{name: data, mountPath: /data}]"),
        "spec.manifests: StatefulSet/web: container web mounts volume data, which is a block device: use volumeDevices instead of volumeMounts",
    );
    refused(
        data("Filesystem"),
        &pod("volumeDevices: [{name: data, devicePath: /dev/data}]"),
        "spec.manifests: StatefulSet/web: container web uses volume data as a block device: set volumeMode: Block in spec.volumes",
    );
}

#[test]
fn the_modes_of_an_existing_volume_cannot_change() {
    let class = |setting: &str, mode: &str| {
        let mut volume = json!({"name": "data", "size": "1Gi"});
        volume[setting] = json!(mode);
        class_of(with("volumes", json!([volume])), "").unwrap()
    };
    let found =
        |setting, was, is| check_change(&class(setting, was), &class(setting, is)).iter().map(ToString::to_string).collect::<Vec<_>>();
    assert_eq!(
        found("accessMode", "ReadWriteOnce", "ReadWriteMany"),
        [
            "spec.volumes[0].accessMode: would change from ReadWriteOnce to ReadWriteMany, but an existing volume keeps its mode: give the volume \
          another name"
        ]
    );
    assert_eq!(found("volumeMode", "Filesystem", "Block").len(), 1);
    assert_eq!(found("volumeMode", "Block", "Block"), Vec::<String>::new());
}

#[test]
fn an_update_that_does_not_release_the_volume_first_gives_a_warning() {
    let warned = |fields: &str| {
        let class = class_of(with_data(), &mounting("Deployment", "db", fields)).unwrap();
        assert_eq!(check(&class), []);
        warnings(&class).iter().map(ToString::to_string).collect::<Vec<_>>()
    };
    assert_eq!(
        warned(""),
        ["spec.manifests: Deployment/db: an update starts the new pod before the old pod has released volume data, so both may \
          write to it and lose data, or the update may never finish: set spec.strategy.type to Recreate"]
    );
    assert_eq!(warned("strategy: {type: Recreate}"), Vec::<String>::new());
    let class = class_of(with_data(), &format!("{}\n---\n{}", workload("Deployment", ""), mounting("StatefulSet", "db", ""))).unwrap();
    assert_eq!(warnings(&class), [], "it uses no volume");
}

/// A StatefulSet `search` whose pods use the volume `data`, and a class with this number of volumes for its replicas.
fn per_replica(count: u32, fields: &str) -> (Value, String) {
    let data = json!({"name": "data", "size": "5Gi", "grow": true, "perReplica": {"of": "StatefulSet/search", "count": count}});
    (with("volumes", json!([{"name": "log", "size": "1Gi"}, data])), mounting("StatefulSet", "search", fields))
}

#[test]
fn each_replica_has_a_volume_of_its_own() {
    let (spec, manifests) = per_replica(3, "replicas: 3");
    let class = class_of(spec, &manifests).unwrap();
    let warned: Vec<String> = warnings(&class).into_iter().map(|finding| finding.field).collect();
    assert_eq!((check(&class), warned), (Vec::new(), vec!["spec.volumes[0]".to_owned()]), "only the volume `log` is not mounted");
    let rendered = render(&class, &tenant(&class, &json!({})), &site()).unwrap();
    let claims: Vec<&str> = rendered.volumes.keys().map(|name| name.as_str()).collect();
    assert_eq!(claims, ["data-search-0", "data-search-1", "data-search-2", "log"]);
    assert_eq!(rendered.volumes["data-search-2"].body["spec"]["resources"]["requests"]["storage"], "5Gi");
    let total = roadstead_class::total_requests(&rendered).total;
    assert_eq!((total.storage.0, total.attachments), (16 << 30, 4));
    let search = rendered.manifests().find(|manifest| manifest.id.kind == "StatefulSet").unwrap();
    let template = &search.body["spec"]["volumeClaimTemplates"][0];
    assert_eq!(template["metadata"]["name"], "data");
    assert_eq!(template["spec"]["storageClassName"], "", "the StatefulSet can create no volume by itself");
    assert_eq!(search.body["spec"]["template"]["spec"].get("volumes"), None);
}

#[test]
fn every_replica_needs_a_volume() {
    let (spec, manifests) = per_replica(2, "replicas: 3");
    let message = "spec.volumes[1].perReplica.count: is 2, but StatefulSet/search has 3 replicas with the default values: raise it";
    refused(spec, &manifests, message);
    let (spec, _) = per_replica(2, "");
    let found = problems(spec, &mounting("StatefulSet", "index", ""));
    assert!(
        found.contains(
            &"spec.volumes[1].perReplica.of: StatefulSet/search does not exist in the manifests: add it, or correct the name".to_owned()
        ),
        "{found:?}"
    );
    let (spec, _) = per_replica(0, "");
    assert_eq!(problems(spec, ""), ["spec.volumes.data.perReplica.count: must be between 1 and 32"]);
}

#[test]
fn the_volume_of_a_replica_is_neither_shared_nor_deleted() {
    let (spec, manifests) = per_replica(2, "replicas: 2");
    let backup = mounting("Deployment", "backup", "strategy: {type: Recreate}").replace("{name: data, ", "{name: data-search-1, ");
    let found = problems(spec.clone(), &format!("{manifests}\n---\n{backup}"));
    assert!(
        found.len() == 1 && found[0].contains("volume data-search-1 with the default values (StatefulSet/search, Deployment/backup)"),
        "{found:?}"
    );
    let (_, deleting) = per_replica(2, "persistentVolumeClaimRetentionPolicy: {whenScaled: Delete}");
    let found = problems(spec, &deleting);
    assert!(found[0].contains("would delete the volumes of the replicas: remove it"), "{found:?}");
}

#[test]
fn more_replicas_get_more_volumes_in_a_new_version() {
    let class = |(spec, manifests): (Value, String)| class_of(spec, &manifests).unwrap();
    let (two, four) = (class(per_replica(2, "replicas: 2")), class(per_replica(4, "replicas: 4")));
    assert_eq!(check_change(&two, &four), []);
    let one = class_of(with_data(), &mounting("StatefulSet", "search", "")).unwrap();
    let found: Vec<String> = check_change(&one, &two).iter().map(ToString::to_string).collect();
    assert!(found.len() == 2 && found[1].contains("spec.volumeClaimTemplates would change"), "{found:?}");
}

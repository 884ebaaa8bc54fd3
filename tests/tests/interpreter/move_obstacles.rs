//! Tests of the checks before a move: each obstacle is found, and is gone when an operator has done what the message says.

use anyhow::{Result, ensure};
use k8s_openapi::api::core::v1::{ConfigMap, Namespace, PersistentVolumeClaim, ServiceAccount};
use kube::Api;
use kube::api::{Patch, PatchParams, PostParams};
use roadstead_agent::copier::{Copier, CopyPart};
use roadstead_agent::interpreter::{DesiredTenant, Interpreter};
use roadstead_agent::kube::copies::MoveSettings;
use roadstead_agent::kube::copies::manifests::MOVER_NAMESPACE;
use roadstead_core::model::Revision;
use roadstead_core::model::intent::CopyIntent;
use roadstead_core::model::migration::{Side, Stage};
use roadstead_core::reconcile::Part;
use roadstead_mover::{CopyKey, Identity, Round};
use roadstead_tests::process::until;
use roadstead_tests::testbed::Options;
use serde_json::{from_value, json};

use crate::interpreter::rendered::{Shop, namespace};
use crate::interpreter::world::{AgentOptions, World, deployment, manifest, name};

pub(crate) fn on_side(mut tenant: DesiredTenant, side: Side, relay: &str, leave: &[&str]) -> DesiredTenant {
    let (migration, peer_address, leave) = (Revision::default(), relay.to_owned(), leave.iter().map(ToString::to_string).collect());
    tenant.intent.copy = Some(CopyIntent {
        migration,
        side,
        stage: Stage::Reserve,
        peer: None,
        peer_address,
        max_rate: None,
        leave,
        forward_to: None,
        quiet_time: None,
        is_purged: false,
        reattach: None,
    });
    tenant
}

/// Waits until the agent finds exactly one obstacle for each of these texts.
async fn finds(world: &World, tenant: &DesiredTenant, expected: &[&str]) -> Result<()> {
    until("the agent finds the expected obstacles", || async {
        let found = world.kube.move_obstacles(tenant).await?;
        let is_expected = found.len() == expected.len() && found.iter().zip(expected).all(|(obstacle, text)| obstacle.contains(text));
        ensure!(is_expected, "found {found:#?} instead of {expected:?}");
        Ok(())
    })
    .await
}

#[tokio::test]
async fn obstacles_are_found_before_anything_is_created() -> Result<()> {
    let world = World::start(Options { controllers: false, ..Options::default() }).await?;
    let moves = MoveSettings {
        image: "roadstead:1".to_owned(),
        relay: None,
        kubelet_folder: "/var/lib/kubelet".to_owned(),
        ..MoveSettings::default()
    };
    let world = world.another_agent_with(&AgentOptions { moves: Some(moves), ..AgentOptions::default() }).await?;
    let level = |level: &str| json!({"metadata": {"name": MOVER_NAMESPACE, "labels": {"pod-security.kubernetes.io/enforce": level}}});
    world.create("", "v1", "Namespace", &level("baseline")).await?;
    let accounts: Api<ServiceAccount> = Api::namespaced(world.client(), MOVER_NAMESPACE);
    accounts.create(&PostParams::default(), &from_value(json!({"metadata": {"name": "default"}}))?).await?;
    // The socket refuses connections until it listens.
    let socket = tokio::net::TcpSocket::new_v4()?;
    socket.bind("127.0.0.1:0".parse()?)?;
    let relay = socket.local_addr()?.to_string();

    let shop = Shop { volumes: &["data"], secrets: json!([{"name": "licence", "copy": "shared-licence"}]), ..Shop::default() };
    let mut needy = on_side(shop.tenant(1)?, Side::Target, &relay, &[]);
    let queue = manifest(&namespace(1), 1, "example.com/v1", "Queue", "orders", json!({}));
    world.change(&mut needy, |rendered| rendered.parts.entry(Part::Workloads).or_default().push(queue));
    let all = ["cannot be reached", "PodSecurity", "serves no Queue", "shared-licence", "StorageClass fast does not exist"];
    finds(&world, &needy, &all).await?;

    let _listener = socket.listen(1024)?;
    let namespaces: Api<Namespace> = Api::all(world.client());
    namespaces.patch(MOVER_NAMESPACE, &PatchParams::default(), &Patch::Merge(level("privileged"))).await?;
    check_storage(&world, &relay).await?;
    check_pods(&world, &relay).await?;
    ensure!(namespaces.get_opt(&namespace(1)).await?.is_none(), "a check has created the tenant's namespace");
    check_own_claims(&world, &relay).await?;
    check_taken_port(&world, &relay).await?;
    check_foreign_claims(&world, &relay).await
}

async fn check_storage(world: &World, relay: &str) -> Result<()> {
    for (class, provisioner) in [("fast", "kubernetes.io/no-provisioner"), ("disks", "ebs.csi.aws.com")] {
        world.create("storage.k8s.io", "v1", "StorageClass", &json!({"metadata": {"name": class}, "provisioner": provisioner})).await?;
    }
    let mut tenant = on_side(Shop { volumes: &["data"], ..Shop::default() }.tenant(1)?, Side::Target, relay, &[]);
    for (volume, size, mode) in [("small", "1Mi", "ReadWriteOnce"), ("read-only", "1Gi", "ReadOnlyMany"), ("fits", "2Gi", "ReadWriteOnce")]
    {
        finds(world, &tenant, &["no free PersistentVolume"]).await?;
        let spec = json!({"storageClassName": "fast", "capacity": {"storage": size}, "accessModes": [mode], "hostPath": {"path": "/none"}});
        world.create("", "v1", "PersistentVolume", &json!({"metadata": {"name": volume}, "spec": spec})).await?;
    }
    finds(world, &tenant, &[]).await?;
    world.change(&mut tenant, |rendered| {
        let claim = rendered.volumes.get_mut(&name("data")).expect("the class has this volume");
        claim.body["spec"] = json!({"storageClassName": "disks", "accessModes": ["ReadWriteMany"]});
    });
    finds(world, &tenant, &["do not support ReadWriteMany"]).await
}

async fn check_pods(world: &World, relay: &str) -> Result<()> {
    let mut tenant = on_side(Shop::default().tenant(1)?, Side::Target, relay, &[]);
    let mut web = deployment(&namespace(1), 1);
    let pod = &mut web.body["spec"]["template"]["spec"];
    (pod["priorityClassName"], pod["nodeSelector"]) = ("gold".into(), json!({"pool": "web"}));
    world.change(&mut tenant, |rendered| drop(rendered.parts.insert(Part::Workloads, vec![web])));
    finds(world, &tenant, &["no PriorityClass with name gold"]).await?;
    world.create("scheduling.k8s.io", "v1", "PriorityClass", &json!({"metadata": {"name": "gold"}, "value": 10})).await?;
    world.create("", "v1", "Node", &json!({"metadata": {"name": "other", "labels": {"pool": "batch"}}})).await?;
    finds(world, &tenant, &["no node would take the pods of Deployment/web"]).await?;
    let mut nightly = tenant.clone();
    world.change(&mut nightly, |rendered| {
        let workload = &mut rendered.parts.entry(Part::Workloads).or_default()[0];
        workload.body["spec"] = json!({"jobTemplate": {"spec": {"template": workload.body["spec"]["template"]}}});
        (workload.id.api_version, workload.id.kind) = ("batch/v1".to_owned(), "CronJob".to_owned());
    });
    finds(world, &nightly, &["no node would take the pods of CronJob/web"]).await?;
    // An autoscaler may add a node that matches.
    let maps: Api<ConfigMap> = Api::namespaced(world.client(), "kube-system");
    maps.create(&PostParams::default(), &from_value(json!({"metadata": {"name": "cluster-autoscaler-status"}}))?).await?;
    finds(world, &tenant, &[]).await
}

async fn check_taken_port(world: &World, relay: &str) -> Result<()> {
    let spec = json!({"type": "NodePort", "selector": {"app": "web"}, "ports": [{"port": 80, "nodePort": 30123}]});
    let mut tenant = on_side(Shop::default().tenant(9)?, Side::Target, relay, &[]);
    tenant.intent.copy.as_mut().expect("the tenant moves").stage = Stage::PreCopy;
    let service = manifest(&namespace(9), 9, "v1", "Service", "web", json!({"spec": spec}));
    world.change(&mut tenant, |rendered| rendered.parts = [(Part::Workloads, vec![service])].into());
    world.create("", "v1", "Namespace", &json!({"metadata": {"name": namespace(9)}})).await?;
    world.until_seen(&tenant).await?;
    finds(world, &tenant, &[]).await?;
    let services: Api<k8s_openapi::api::core::v1::Service> = Api::namespaced(world.client(), "default");
    services.create(&PostParams::default(), &from_value(json!({"metadata": {"name": "other"}, "spec": spec}))?).await?;
    finds(world, &tenant, &["port is already allocated"]).await
}

/// Checks volumes that the class has dropped. `check_storage` has created the hostPath volume `small`.
async fn check_own_claims(world: &World, relay: &str) -> Result<()> {
    for (id, field, value, obstacle) in [(3, "volumeName", "small", "hostPath"), (4, "volumeMode", "Block", "block device")] {
        let mut tenant = Shop { volumes: &["data"], ..Shop::default() }.tenant(id)?;
        world.change(&mut tenant, |rendered| {
            rendered.volumes.values_mut().for_each(|claim| claim.body["spec"][field] = value.into());
        });
        let claims: Api<PersistentVolumeClaim> = Api::namespaced(world.client(), &namespace(id));
        world.step_until("the claim exists", &tenant, || async { Ok(claims.get_opt("data").await?.is_some()) }).await?;
        finds(world, &on_side(Shop::default().tenant(id)?, Side::Source, relay, &[]), &[obstacle]).await?;
    }
    Ok(())
}

async fn check_foreign_claims(world: &World, relay: &str) -> Result<()> {
    let tenant = Shop::default().tenant(2)?;
    let namespaces: Api<Namespace> = Api::all(world.client());
    world.step_until("the namespace exists", &tenant, || async { Ok(namespaces.get_opt(&namespace(2)).await?.is_some()) }).await?;
    let claims: Api<PersistentVolumeClaim> = Api::namespaced(world.client(), &namespace(2));
    let spec = json!({"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}});
    claims.create(&PostParams::default(), &from_value(json!({"metadata": {"name": "pg-1"}, "spec": spec}))?).await?;
    finds(world, &on_side(tenant.clone(), Side::Source, relay, &[]), &["--leave pg-1"]).await?;
    // The claim may also appear after the checks.
    let (source, key) = (on_side(tenant.clone(), Side::Source, relay, &[]), CopyKey { tenant: uuid::Uuid::nil(), migration: 0, epoch: 0 });
    let identity = Identity::new(&key)?;
    let part = CopyPart { side: Side::Source, key, peer: identity.fingerprint(), identity, peer_address: relay.to_owned() };
    let round = world.kube.start_copy(&source, part).await?.round(&source, Round { number: 1, is_final: true }).await;
    ensure!(round.as_ref().is_err_and(|error| error.why.contains("claim pg-1")), "{round:?}");
    finds(world, &on_side(tenant, Side::Source, relay, &["pg-1"]), &[]).await
}

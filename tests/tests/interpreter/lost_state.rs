//! Tests that the Kubernetes interpreter keeps its state when agents restart, compete or miss events. This state consists of records,
//! volumes, secrets, generations and removals.

use std::cell::RefCell;

use crate::interpreter::faults::Fault;
use crate::interpreter::world::{World, manifest, name, tenant};
use anyhow::{Context, Result, ensure};
use k8s_openapi::api::apps::v1::Deployment;
use k8s_openapi::api::core::v1::{ConfigMap, LimitRange, PersistentVolumeClaim, Secret};
use kube::Api;
use kube::api::{DeleteParams, ListParams, Patch, PatchParams, PostParams};
use roadstead_agent::interpreter::{Failed, Interpreter, RecentRemovals};
use roadstead_core::model::{Role, TenantId, Timestamp};
use roadstead_core::reconcile::{Action, Condition, NamespaceSeen, Part, volume_being_deleted};
use roadstead_tests::process::until;
use roadstead_tests::testbed::Options;
use serde_json::json;

#[tokio::test]
async fn a_restarted_agent_deletes_objects_created_before_the_record_was_written() -> Result<()> {
    let world = World::start(Options { controllers: false, ..Options::default() }).await?;
    let mut started = tenant(9, "started", Role::Run);
    let limits = json!({"spec": {"limits": [{"type": "Container", "default": {"cpu": "1"}}]}});
    world.change(&mut started, |rendered| {
        rendered.parts.remove(&Part::Workloads);
        rendered.parts.get_mut(&Part::Bounds).expect("the tenant has bounds").push(manifest(
            "started",
            9,
            "v1",
            "LimitRange",
            "old",
            limits,
        ));
    });
    until("the tenant can be observed", || async { Ok(world.kube.observe(&started)?) }).await?;
    for action in [Action::Claim, Action::Put(Part::Bounds)] {
        world.kube.execute(&started, &action).await?;
    }
    let ranges: Api<LimitRange> = Api::namespaced(world.client(), "started");
    let maps: Api<ConfigMap> = Api::namespaced(world.client(), "started");
    assert!(ranges.get_opt("old").await?.is_some());
    assert!(maps.get_opt("roadstead-record").await?.is_none(), "the record is written only before workloads start");

    // The agent ends, and the class changes before the next agent starts.
    world.change(&mut started, |rendered| {
        rendered.parts.get_mut(&Part::Bounds).expect("the tenant has bounds").pop();
    });
    let next = world.another_agent().await?;
    next.until_condition(&started, &Condition::Running).await?;
    assert!(ranges.get_opt("old").await?.is_none(), "the LimitRange is left behind");
    let record = maps.get("roadstead-record").await?.data.unwrap_or_default();
    assert!(!record["record"].contains("LimitRange"), "{record:?}");
    Ok(())
}

#[tokio::test]
async fn lost_volumes_and_secrets_are_not_created_again() -> Result<()> {
    let world = World::start(Options { controllers: false, ..Options::default() }).await?;
    let client = world.client();
    let mut lost = tenant(8, "lost", Role::Run);
    world.change(&mut lost, |rendered| drop(rendered.parts.remove(&Part::Workloads)));
    world.until_condition(&lost, &Condition::Running).await?;
    let claims: Api<PersistentVolumeClaim> = Api::namespaced(client.clone(), "lost");
    let secrets: Api<Secret> = Api::namespaced(client.clone(), "lost");
    let password = secrets.get("db").await?.data.unwrap_or_default()["password"].0.clone();
    assert_eq!(password.len(), 32);

    // A Secret keeps its data when its label is removed and restored.
    let by_hand = PatchParams { field_manager: Some("kubectl-label".to_owned()), ..PatchParams::default() };
    secrets.patch("db", &by_hand, &Patch::Merge(json!({"metadata": {"labels": {"roadstead.dev/tenant": null}}}))).await?;
    world
        .step_until("the label of the Secret is restored", &lost, || async {
            Ok(secrets.get("db").await?.metadata.labels.unwrap_or_default().contains_key("roadstead.dev/tenant"))
        })
        .await?;
    assert_eq!(secrets.get("db").await?.data.unwrap_or_default()["password"].0, password);

    // Neither this agent nor a new one replaces a deleted Secret or claim.
    secrets.delete("db", &DeleteParams::default()).await?;
    world.until_condition(&lost, &Condition::SecretLost(name("db"))).await?;
    claims.delete("data", &DeleteParams::default()).await?;
    // The claim's finalizer delays the deletion, as if a pod used the claim.
    world
        .step_until("the agent observes that the claim is being deleted", &lost, || async {
            let seen = world.kube.observe(&lost).ok();
            Ok(seen.is_some_and(|seen| volume_being_deleted(&lost.intent, &seen) == Some(&name("data"))))
        })
        .await?;
    assert_eq!(claims.list(&ListParams::default()).await?.items.len(), 1);
    claims.patch("data", &PatchParams::default(), &Patch::Merge(json!({"metadata": {"finalizers": null}}))).await?;
    world.until_condition(&lost, &Condition::VolumeLost(name("data"))).await?;
    world.another_agent().await?.until_condition(&lost, &Condition::VolumeLost(name("data"))).await?;
    assert!(
        matches!(world.kube.execute(&lost, &Action::MakeVolume(name("data"))).await, Err(Failed::Refused(why)) if why.contains("not created again"))
    );
    assert!(claims.list(&ListParams::default()).await?.items.is_empty());
    // A new claim with the same name does not replace the lost volume.
    let claim = lost.rendered.as_ref().expect("the tenant is rendered").volumes[&name("data")].body.clone();
    claims.create(&PostParams::default(), &serde_json::from_value(claim)?).await?;
    world.until_condition(&lost, &Condition::VolumeLost(name("data"))).await?;

    // The stored generation never decreases.
    let generation = |index| roadstead_core::model::Revision { index, ..Default::default() };
    assert_eq!(world.kube.load_generation().await, Ok(generation(0)));
    world.kube.store_generation(generation(7)).await?;
    world.kube.store_generation(generation(9)).await?;
    assert!(matches!(world.kube.store_generation(generation(8)).await, Err(Failed::Refused(why)) if why.contains("newer")));
    assert_eq!(world.another_agent().await?.kube.load_generation().await, Ok(generation(9)));

    // Stored removals survive restarts, and an agent does not overwrite removals that another agent has stored.
    let removals = |ids: &[u64]| ids.iter().map(|id| (TenantId(*id), Timestamp(1_800_000_000_000 + id))).collect::<RecentRemovals>();
    let other = world.another_agent().await?;
    for agent in [&world, &other] {
        assert_eq!(agent.kube.load_removals().await, Ok(removals(&[])));
    }
    assert_eq!(world.kube.store_removals(&removals(&[1, 2])).await, Ok(removals(&[1, 2])));
    assert_eq!(other.kube.store_removals(&removals(&[3])).await, Ok(removals(&[1, 2])));
    assert_eq!(other.kube.store_removals(&removals(&[1, 2, 3])).await, Ok(removals(&[1, 2, 3])));
    world.kube.store_generation(generation(10)).await?;
    let restarted = world.another_agent().await?;
    assert_eq!(
        (restarted.kube.load_generation().await, restarted.kube.load_removals().await),
        (Ok(generation(10)), Ok(removals(&[1, 2, 3])))
    );
    let states: Api<ConfigMap> = Api::namespaced(client, "agent");
    let broken = Patch::Merge(json!({"data": {"removals": "some"}}));
    states.patch("roadstead-agent", &PatchParams::default(), &broken).await?;
    assert!(
        matches!(restarted.kube.load_removals().await, Err(Failed::Refused(why)) if why.contains("its key `removals` is not readable"))
    );
    Ok(())
}

#[tokio::test]
async fn an_agent_with_an_older_intent_than_another_agent_changes_nothing() -> Result<()> {
    let old = World::start(Options { controllers: false, ..Options::default() }).await?;
    let new = old.another_agent().await?;
    let mut job = tenant(12, "fenced", Role::Run);
    old.until_reason(&job, "Deployment/web: has not been processed by its controller yet").await?;
    let generation = |index| roadstead_core::model::Revision { index, ..Default::default() };
    old.kube.store_generation(generation(4)).await?;
    new.kube.store_generation(generation(5)).await?;

    // The new agent has acted on a newer intent, so all actions of the old agent are refused.
    let deployments: Api<Deployment> = Api::namespaced(old.client(), "fenced");
    let before = deployments.get("web").await?.metadata.resource_version;
    old.until_seen(&job).await?;
    let writes = old.writes();
    for (role, actions) in [
        (Role::Stopped, vec![Action::Unroute, Action::Stop, Action::Put(Part::Bounds)]),
        (Role::Run, vec![Action::Put(Part::Workloads), Action::Put(Part::Routes), Action::Claim]),
        (Role::Absent, vec![Action::Stop, Action::Delete]),
    ] {
        job.intent.role = role;
        for action in actions {
            let refused = old.kube.execute(&job, &action).await;
            assert!(
                matches!(&refused, Err(Failed::Transient { why, .. }) if why.contains("has acted on generation 0.5")),
                "{action:?}: {refused:?}"
            );
        }
    }
    assert_eq!(old.writes(), writes);
    assert_eq!(deployments.get("web").await?.metadata.resource_version, before);

    // With the newer intent, the old agent may act again. Neither agent sends requests when nothing has changed.
    assert!(matches!(old.kube.store_generation(generation(4)).await, Err(Failed::Refused(_))));
    old.kube.store_generation(generation(5)).await?;
    job.intent.role = Role::Run;
    for world in [&old, &new] {
        world.until_reason(&job, "Deployment/web: has not been processed by its controller yet").await?;
        let before = world.requests();
        world.kube.forget_comparisons();
        world.step(&job).await?;
        assert_eq!(world.requests(), before);
    }

    // An agent's own write is no sign of another agent, even if the answer to that write has not arrived.
    old.faults.add(|request| request.method == "PATCH" && request.uri.path().ends_with("/roadstead-agent"), Fault::LostResponse);
    assert!(old.kube.store_generation(generation(6)).await.is_err());
    job.intent.role = Role::Stopped;
    old.kube.execute(&job, &Action::Stop).await?;
    old.until_reason(&job, "it is being stopped").await?;
    assert_eq!(deployments.get("web").await?.spec.context("the object has no spec")?.replicas, Some(0));
    Ok(())
}

#[tokio::test]
async fn objects_missing_from_a_watch_are_never_reported_as_lost_or_absent() -> Result<()> {
    let blind = World::start(Options::default()).await?;
    let seeing = blind.another_agent().await?;
    let reported = RefCell::new(Vec::new());
    let hidden = [
        (&["namespaces"][..], Role::Stopped),
        (&["namespaces"], Role::Run),
        (&["persistentvolumeclaims", "configmaps"], Role::Run),
        (&["persistentvolumeclaims"], Role::Run),
        (&["secrets"], Role::Run),
    ];
    for (number, (withheld, first)) in hidden.into_iter().enumerate() {
        let (id, name) = (20 + number as u64, format!("hidden-{number}"));
        let mut job = tenant(id, &name, Role::Run);
        blind.change(&mut job, |rendered| drop(rendered.parts.remove(&Part::Workloads)));
        blind.until_seen(&job).await?;
        withheld.iter().for_each(|resource| blind.faults.withhold(resource));
        // Another agent creates the tenant. The intent names the volume's UID only if the first role is `Run`. With `Stopped`, the tenant
        // stops before the UID is known.
        seeing.until_condition(&job, &Condition::Running).await?;
        let claims: Api<PersistentVolumeClaim> = Api::namespaced(seeing.client(), &name);
        let uid = claims.get("data").await?.metadata.uid.context("the object has no UID")?;
        let uid = uid.parse().ok().context("the UID is not valid")?;
        job.intent.volumes[0].uid = (first == Role::Run).then_some(uid);
        for role in [first, Role::Absent] {
            job.intent.role = role;
            until("the tenant can be observed", || async {
                let seen = blind.kube.observe(&job)?;
                let exists = seen.namespace != NamespaceSeen::None;
                let condition = blind.decide(&job, seen).1.condition;
                reported.borrow_mut().push((exists, condition));
                Ok(())
            })
            .await?;
        }
        blind.faults.clear();
        seeing.until_condition(&job, &Condition::Absent).await?;
        // Without faults, the agent confirms that the tenant is absent.
        blind.until_condition(&job, &Condition::Absent).await?;
    }
    let reported = reported.into_inner();
    assert_eq!(reported.len(), 10);
    let is_wrong = |condition: &Condition| matches!(condition, Condition::VolumeLost(_) | Condition::SecretLost(_) | Condition::Absent);
    assert!(reported.iter().all(|(exists, condition)| *exists && !is_wrong(condition)), "{reported:?}");
    Ok(())
}

#[tokio::test]
async fn a_volume_grows_if_its_storage_class_allows_it() -> Result<()> {
    let world = World::start(Options::default()).await?;
    let mut grown = tenant(30, "grown", Role::Run);
    world.change(&mut grown, |rendered| drop(rendered.parts.remove(&Part::Workloads)));
    world.until_condition(&grown, &Condition::Running).await?;
    let claims: Api<PersistentVolumeClaim> = Api::namespaced(world.client(), "grown");
    let uid = claims.get("data").await?.metadata.uid;
    let size = grown.intent.volumes[0].size.0;
    grown.intent.volumes[0].size.0 = 2 * size;
    // The claim is not bound yet.
    let unbound = world.kube.execute(&grown, &Action::GrowVolume(name("data"))).await;
    assert!(matches!(&unbound, Err(Failed::Transient { why, .. }) if why.contains("grows once it is bound")), "{unbound:?}");
    let volume = json!({"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": "v"}, "spec": {
        "capacity": {"storage": "1Gi"}, "accessModes": ["ReadWriteOnce"], "storageClassName": "fast", "hostPath": {"path": "/nowhere"}}});
    world.create("", "v1", "PersistentVolume", &volume).await?;
    until("the claim is bound", || async {
        let phase = claims.get("data").await?.status.and_then(|status| status.phase);
        ensure!(phase.as_deref() == Some("Bound"), "the phase is {phase:?}");
        Ok(())
    })
    .await?;
    // First the StorageClass does not exist, then it does not allow expansion.
    world.until_refused(&grown, "PersistentVolumeClaim/data cannot grow: its StorageClass does not allow it").await?;
    let storage = |expands: bool| json!({"apiVersion": "storage.k8s.io/v1", "kind": "StorageClass", "metadata": {"name": "fast"}, "provisioner": "example.com/none", "allowVolumeExpansion": expands});
    world.create("storage.k8s.io", "v1", "StorageClass", &storage(false)).await?;
    world.until_refused(&grown, "PersistentVolumeClaim/data cannot grow: its StorageClass does not allow it").await?;
    let classes: Api<k8s_openapi::api::storage::v1::StorageClass> = Api::all(world.client());
    classes.patch("fast", &PatchParams::default(), &Patch::Merge(json!({"allowVolumeExpansion": true}))).await?;
    until("the claim requests the new size", || async {
        let _ = world.step(&grown).await;
        let claim = claims.get("data").await?.spec.context("the object has no spec")?;
        let asked = claim.resources.and_then(|resources| resources.requests).unwrap_or_default()["storage"].0.clone();
        ensure!(asked == (2 * size).to_string(), "{asked}");
        Ok(())
    })
    .await?;
    world.until_reason(&grown, "volume data is growing from 1024 to 2048 MiB").await?;
    // The agent does not repeat the request for the new size.
    let writes = world.writes();
    world.until_reason(&grown, "volume data is growing from 1024 to 2048 MiB").await?;
    assert_eq!(world.writes(), writes);
    // Set this status, as the storage driver does when the volume has grown.
    let done = json!({"status": {"capacity": {"storage": "2Gi"}}});
    claims.patch_status("data", &PatchParams::default(), &Patch::Merge(done)).await?;
    world.until_condition(&grown, &Condition::Running).await?;
    let claim = claims.get("data").await?;
    assert_eq!((claim.metadata.uid, claim.spec.and_then(|spec| spec.volume_name)), (uid, Some("v".to_owned())));
    Ok(())
}

//! Tests of disks that two clusters reach. Both clusters have a real API server and real controllers, but no driver: the tests create the
//! objects that a driver would create. A driver deletes a disk if its PersistentVolume is released with the reclaim policy `Delete`.

use std::pin::Pin;

use anyhow::{Context, Result, ensure};
use k8s_openapi::api::core::v1::{PersistentVolume, PersistentVolumeClaim};
use k8s_openapi::api::storage::v1::VolumeAttachment;
use kube::api::{DeleteParams, ListParams, Patch, PatchParams};
use kube::{Api, ResourceExt};
use roadstead_agent::interpreter::{DesiredTenant, Interpreter};
use roadstead_agent::kube::DISK_LABEL;
use roadstead_agent::kube::copies::{MoveSettings, MovingVolume};
use roadstead_core::model::intent::CopyIntent;
use roadstead_core::model::migration::{Side, Stage};
use roadstead_core::model::shared_storage::{Backing, DiskReach, ReattachIntent, Vacated};
use roadstead_core::model::{Revision, Role};
use roadstead_core::reconcile::Condition;
use roadstead_tests::process::until;
use roadstead_tests::testbed::Options;
use serde_json::{Value, json};

use crate::interpreter::rendered::{Shop, namespace};
use crate::interpreter::world::{AgentOptions, World, name};

const DRIVER: &str = "disks.example.com";
const ZONE_LABEL: &str = "topology.disks.example.com/zone";
/// The migration in all tests, and a later log entry at which it ends.
const MIGRATION: u64 = 10;
const END: u64 = 50;

fn revision(index: u64) -> Revision {
    Revision { index, ..Revision::default() }
}

/// One cluster.
struct Site {
    world: World,
    /// Name of the other cluster.
    peer: &'static str,
}

impl Site {
    /// A cluster with one node in zone `a`, which has the driver.
    async fn start(peer: &'static str) -> Result<Self> {
        let world = World::start(Options::default()).await?;
        world.create("", "v1", "Node", &json!({"metadata": {"name": "n1", "labels": {ZONE_LABEL: "a"}}})).await?;
        let drivers = json!({"metadata": {"name": "n1"}, "spec": {"drivers": [{"name": DRIVER, "nodeID": "n1"}]}});
        world.create("storage.k8s.io", "v1", "CSINode", &drivers).await?;
        Self { world, peer }.restarted().await
    }

    /// The same cluster with a new agent, which remembers nothing.
    async fn restarted(&self) -> Result<Self> {
        let moves = MoveSettings { shared_drivers: vec![DRIVER.to_owned()], ..MoveSettings::default() };
        let world = self.world.another_agent_with(&AgentOptions { moves: Some(moves), ..AgentOptions::default() }).await?;
        Ok(Self { world, peer: self.peer })
    }

    /// The intent of a tenant that moves.
    fn moving(&self, id: u64, side: Side, stage: Stage, role: Role) -> Result<DesiredTenant> {
        let mut tenant = settled(id, role, None)?;
        let reattach = Some(ReattachIntent { peer: name(self.peer), volumes: Some(vec![name("data")]) });
        let (migration, peer_address, leave) = (revision(MIGRATION), String::new(), Vec::new());
        tenant.intent.copy = Some(CopyIntent {
            migration,
            side,
            stage,
            peer: None,
            peer_address,
            max_rate: None,
            leave,
            forward_to: None,
            quiet_time: None,
            is_purged: false,
            reattach,
        });
        Ok(tenant)
    }

    /// Runs a tenant whose disk is in a zone.
    async fn run_with_disk(&self, id: u64, zone: &str) -> Result<()> {
        let spec = json!({
            "capacity": {"storage": "1Gi"}, "accessModes": ["ReadWriteOnce"], "storageClassName": "fast", "mountOptions": ["noatime"],
            "persistentVolumeReclaimPolicy": "Delete", "claimRef": {"namespace": namespace(id), "name": "data"},
            "csi": {"driver": DRIVER, "volumeHandle": handle(id), "fsType": "xfs", "volumeAttributes": {"pool": "ssd"}},
            "nodeAffinity": {"required": {"nodeSelectorTerms": [{"matchExpressions": [{"key": ZONE_LABEL, "operator": "In", "values": [zone]}]}]}},
        });
        let metadata = json!({"name": handle(id), "annotations": {"pv.kubernetes.io/provisioned-by": DRIVER}});
        self.world.create("", "v1", "PersistentVolume", &json!({"metadata": metadata, "spec": spec})).await?;
        self.world.until_condition(&settled(id, Role::Run, None)?, &Condition::Running).await?;
        until("the claim is bound", || async { (self.claim_phase(id).await? == "Bound").then_some(()).context("it is not bound") }).await
    }

    async fn offer(&self, id: u64, stage: Stage) -> Result<Vec<MovingVolume>> {
        let tenant = self.moving(id, Side::Source, stage, if stage == Stage::PreCopy { Role::Run } else { Role::Stopped })?;
        until("the source offers its disk", || async { Ok(self.world.kube.offer_volumes(&tenant, stage == Stage::FinalCopy).await?) }).await
    }

    /// Claims the namespace, and returns the intent with which the target receives the disk.
    async fn reserve(&self, id: u64) -> Result<DesiredTenant> {
        self.world.until_condition(&self.moving(id, Side::Target, Stage::Reserve, Role::Hold)?, &Condition::Stopped).await?;
        self.moving(id, Side::Target, Stage::PreCopy, Role::Receive)
    }

    async fn receive(&self, tenant: &DesiredTenant, volumes: &[MovingVolume], is_final: bool) -> Result<()> {
        until("the target receives the disk", || async {
            self.world.kube.receive_volumes(tenant, volumes).await?;
            if is_final {
                self.world.kube.bind_disks(tenant, volumes).await?;
            }
            Ok(())
        })
        .await
    }

    /// The PersistentVolume that names a tenant's disk; null if there is none.
    async fn volume(&self, id: u64) -> Result<Value> {
        let all = Api::<PersistentVolume>::all(self.world.client()).list(&ListParams::default()).await?;
        let mut named: Vec<Value> =
            all.iter().map(|volume| json!(volume)).filter(|volume| volume["spec"]["csi"]["volumeHandle"] == handle(id)).collect();
        ensure!(named.len() <= 1, "several PersistentVolumes name one disk: {named:#?}");
        Ok(named.pop().unwrap_or_default())
    }

    async fn policy(&self, id: u64) -> Result<Value> {
        Ok(self.volume(id).await?["spec"]["persistentVolumeReclaimPolicy"].take())
    }

    async fn claim_phase(&self, id: u64) -> Result<Value> {
        let claim = Api::<PersistentVolumeClaim>::namespaced(self.world.client(), &namespace(id)).get("data").await?;
        Ok(json!(claim)["status"]["phase"].take())
    }

    /// Removes the tenant from the cluster that it does not stay in. A driver must never find the disk released with the policy `Delete`.
    async fn leave(&self, id: u64, side: Side, stage: Stage) -> Result<()> {
        let tenant = self.moving(id, side, stage, Role::Absent)?;
        let was_deleted = until("the tenant is absent", || async {
            let (condition, volume) = (self.world.step(&tenant).await?, self.volume(id).await?);
            let is_deleted = volume["status"]["phase"] == "Released" && volume["spec"]["persistentVolumeReclaimPolicy"] != "Retain";
            ensure!(is_deleted || condition == Condition::Absent, "the condition is {condition:?}");
            Ok(is_deleted)
        });
        ensure!(!was_deleted.await?, "a driver would have deleted the disk of tenant {id}");
        ensure!(self.volume(id).await?.is_null(), "tenant {id} counts as absent, but its PersistentVolume exists");
        Ok(())
    }

    /// Ends the migration in the cluster that the tenant stays in. The disk must get its reclaim policy back.
    async fn stay(&self, id: u64) -> Result<()> {
        let tenant = settled(id, Role::Run, Some((self.peer, END)))?;
        self.world.step_until("the policy is restored", &tenant, || async { Ok(self.policy(id).await? == "Delete") }).await?;
        let marks = self.volume(id).await?["metadata"].take();
        ensure!(marks["labels"][DISK_LABEL].is_null() && !marks["annotations"].to_string().contains("roadstead.dev"), "{marks}");
        Ok(())
    }
}

fn handle(id: u64) -> String {
    format!("disk-{id}")
}

/// The intent of a tenant in one cluster. `vacated` is a cluster that has given the tenant's disk up, with the log entry.
fn settled(id: u64, role: Role, vacated: Option<(&str, u64)>) -> Result<DesiredTenant> {
    let mut tenant = Shop { volumes: &["data"], ..Shop::default() }.tenant(id)?;
    tenant.intent.role = role;
    tenant.intent.vacated = Vacated(vacated.map(|(cluster, index)| (name(cluster), revision(index))).into_iter().collect());
    Ok(tenant)
}

/// The same intent for a migration that copies all volumes.
fn copying(mut tenant: DesiredTenant) -> DesiredTenant {
    tenant.intent.copy.iter_mut().for_each(|copy| copy.reattach = None);
    tenant
}

/// Runs a tenant in `old`, and takes its migration to the end of `stage`.
async fn move_until(old: &Site, new: &Site, id: u64, stage: Stage) -> Result<()> {
    old.run_with_disk(id, "a").await?;
    let target = new.reserve(id).await?;
    for now in [Stage::PreCopy, Stage::FinalCopy].into_iter().filter(|now| *now <= stage) {
        new.receive(&target, &old.offer(id, now).await?, now == Stage::FinalCopy).await?;
    }
    if stage.is_switched() {
        old.world.until_condition(&old.moving(id, Side::Source, stage, Role::Stopped)?, &Condition::Stopped).await?;
        new.world.until_condition(&new.moving(id, Side::Target, stage, Role::Run)?, &Condition::Running).await?;
    }
    Ok(())
}

/// Creates a future in a stack frame of its own. Together, the futures of all scenarios are larger than the stack.
fn boxed<F: Future>(scenario: impl FnOnce() -> F) -> Pin<Box<F>> {
    Box::pin(scenario())
}

#[tokio::test]
async fn a_disk_changes_clusters_and_is_never_deleted_while_another_cluster_names_it() -> Result<()> {
    let (old, new) = tokio::try_join!(Site::start("new"), Site::start("old"))?;
    let (old, new) = (&old, &new);
    tokio::try_join!(
        boxed(|| the_target_gets_the_disk_only_after_it_is_retained_and_detached(old, new, 1)),
        boxed(|| an_abort_leaves_the_disk_as_it_was(old, new, 2, Stage::Reserve)),
        boxed(|| an_abort_leaves_the_disk_as_it_was(old, new, 3, Stage::PreCopy)),
        boxed(|| an_abort_leaves_the_disk_as_it_was(old, new, 4, Stage::FinalCopy)),
        boxed(|| a_tenant_returns_to_its_old_persistent_volume(old, new, 5)),
        boxed(|| a_switch_without_a_final_round_gives_the_tenant_its_disk(old, new, 6)),
        boxed(|| a_purge_deletes_the_disk_only_with_proof(old, new, 7, END, "Delete")),
        boxed(|| a_purge_deletes_the_disk_only_with_proof(old, new, 8, MIGRATION - 1, "Retain")),
        boxed(|| a_disk_that_no_node_can_attach_is_refused(old, new, 9)),
        boxed(|| a_copy_of_a_shared_disk_may_return_to_that_disk(old, new, 10)),
        boxed(|| a_disk_without_proof_has_a_warning_until_an_operator_releases_it(old, new, 11)),
        boxed(|| a_disk_that_loses_all_its_marks_in_the_soak_time_is_protected_again(old, new, 12)),
    )?;
    Ok(())
}

/// Each step has a new agent.
async fn the_target_gets_the_disk_only_after_it_is_retained_and_detached(old: &Site, new: &Site, id: u64) -> Result<()> {
    old.run_with_disk(id, "a").await?;
    let (original, source) = (old.volume(id).await?, old.moving(id, Side::Source, Stage::FinalCopy, Role::Stopped)?);
    let facts = old.world.kube.volume_facts(&source).await?;
    let reach = DiskReach::Zones(vec!["a".to_owned()]);
    ensure!(facts[0].backing == Backing::Disk { driver: DRIVER.to_owned(), reach, cluster_tie: None }, "{facts:?}");

    let (volumes, target) = (old.offer(id, Stage::PreCopy).await?, new.reserve(id).await?);
    ensure!(old.policy(id).await? == "Retain", "the disk was offered without protection");
    new.receive(&target, &volumes, false).await?;
    new.world.until_condition(&target, &Condition::Stopped).await?;
    ensure!(
        new.volume(id).await?.is_null() && new.claim_phase(id).await? == "Pending",
        "the target could attach the disk of a running tenant"
    );

    // The controllers delete an attachment that no pod needs, so a finalizer keeps it, as the driver's attacher does.
    let spec = json!({"attacher": DRIVER, "nodeName": "n1", "source": {"persistentVolumeName": handle(id)}});
    let attachment = json!({"metadata": {"name": "attached", "finalizers": ["example.com/attacher"]}, "spec": spec});
    old.world.create("storage.k8s.io", "v1", "VolumeAttachment", &attachment).await?;
    let early = old.world.kube.offer_volumes(&source, true).await;
    ensure!(early.as_ref().is_err_and(|why| why.to_string().contains("still attached to node n1")), "{early:?}");
    let attachments: Api<VolumeAttachment> = Api::all(old.world.client());
    attachments.delete("attached", &DeleteParams::default()).await?;
    attachments.patch("attached", &PatchParams::default(), &Patch::Merge(json!({"metadata": {"finalizers": null}}))).await?;

    let (old, new) = (old.restarted().await?, new.restarted().await?);
    new.world.until_seen(&target).await?;
    new.receive(&target, &old.offer(id, Stage::FinalCopy).await?, true).await?;
    let taken = new.volume(id).await?;
    for field in [
        "/spec/csi",
        "/spec/nodeAffinity",
        "/spec/mountOptions",
        "/spec/capacity",
        "/metadata/annotations/pv.kubernetes.io~1provisioned-by",
    ] {
        ensure!(taken.pointer(field) == original.pointer(field), "{field} differs: {taken:#}");
    }
    ensure!(new.policy(id).await? == "Retain" && new.claim_phase(id).await? == "Bound", "{taken:#}");
    new.world.until_condition(&new.moving(id, Side::Target, Stage::Activate, Role::Run)?, &Condition::Running).await?;

    // Before the cleanup, an operator removes the protection by hand.
    let unprotected = json!({"metadata": {"labels": null}, "spec": {"persistentVolumeReclaimPolicy": "Delete"}});
    Api::<PersistentVolume>::all(old.world.client()).patch(&handle(id), &PatchParams::default(), &Patch::Merge(unprotected)).await?;
    old.restarted().await?.leave(id, Side::Source, Stage::Cleanup).await?;
    new.restarted().await?.stay(id).await
}

async fn an_abort_leaves_the_disk_as_it_was(old: &Site, new: &Site, id: u64, stage: Stage) -> Result<()> {
    move_until(old, new, id, stage).await?;
    new.leave(id, Side::Target, Stage::RollBack).await?;
    old.stay(id).await
}

async fn a_tenant_returns_to_its_old_persistent_volume(old: &Site, new: &Site, id: u64) -> Result<()> {
    move_until(old, new, id, Stage::Soak).await?;
    let mut target = old.moving(id, Side::Target, Stage::PreCopy, Role::Receive)?;
    target.intent.epoch = revision(20);
    old.world.until_condition(&target, &Condition::Stopped).await?;

    // After a restore, the service may have forgotten that the clusters share the disk. It must not be copied onto itself.
    let copy = copying(target.clone());
    let copied = new.world.kube.offer_volumes(&settled(id, Role::Run, None)?, false).await?;
    until("the copy is refused", || async {
        let refused = old.world.kube.receive_volumes(&copy, &copied).await;
        ensure!(refused.as_ref().is_err_and(|why| why.to_string().contains("nothing is copied into it")), "{refused:?}");
        Ok(())
    })
    .await?;

    old.receive(&target, &new.offer(id, Stage::FinalCopy).await?, true).await?;
    ensure!(
        old.volume(id).await?["metadata"]["name"] == handle(id) && old.policy(id).await? == "Retain",
        "the old cluster has another volume"
    );
    new.leave(id, Side::Source, Stage::Cleanup).await
}

/// The disk in `old` has kept its protection after an earlier move, because a restore has lost the proof.
async fn a_copy_of_a_shared_disk_may_return_to_that_disk(old: &Site, new: &Site, id: u64) -> Result<()> {
    old.run_with_disk(id, "a").await?;
    old.offer(id, Stage::PreCopy).await?;
    let running = settled(id, Role::Run, None)?;
    let volumes = until("the source has observed the protection", || async {
        let volumes = old.world.kube.offer_volumes(&running, false).await?;
        ensure!(json!(volumes)[0]["sharedClaim"].is_string(), "{volumes:?}");
        Ok(volumes)
    })
    .await?;
    let target = copying(new.reserve(id).await?);
    new.receive(&target, &volumes, true).await?;
    new.world.until_condition(&copying(new.moving(id, Side::Target, Stage::Activate, Role::Run)?), &Condition::Running).await?;

    let mut back = copying(old.moving(id, Side::Target, Stage::PreCopy, Role::Receive)?);
    back.intent.epoch = revision(20);
    old.world.until_condition(&back, &Condition::Stopped).await?;
    let copied = new.world.kube.offer_volumes(&running, false).await?;
    old.receive(&back, &copied, true).await?;

    let mut of_another_disk = json!(copied);
    of_another_disk[0]["copyOf"] = "another-claim".into();
    let refused = old.world.kube.receive_volumes(&back, &serde_json::from_value::<Vec<_>>(of_another_disk)?).await;
    ensure!(refused.as_ref().is_err_and(|why| why.to_string().contains("nothing is copied into it")), "{refused:?}");
    ensure!(old.policy(id).await? == "Retain", "the disk has lost its protection");
    Ok(())
}

/// The PersistentVolume is as it was before the migration, as after a restore of the cluster's etcd.
async fn a_disk_that_loses_all_its_marks_in_the_soak_time_is_protected_again(old: &Site, new: &Site, id: u64) -> Result<()> {
    move_until(old, new, id, Stage::Soak).await?;
    let unmarked = json!({"metadata": {"labels": null, "annotations": null}, "spec": {"persistentVolumeReclaimPolicy": "Delete"}});
    Api::<PersistentVolume>::all(old.world.client()).patch(&handle(id), &PatchParams::default(), &Patch::Merge(unmarked)).await?;
    let source = old.moving(id, Side::Source, Stage::Soak, Role::Stopped)?;
    old.world.step_until("the disk is protected again", &source, || async { Ok(old.policy(id).await? == "Retain") }).await
}

async fn a_switch_without_a_final_round_gives_the_tenant_its_disk(old: &Site, new: &Site, id: u64) -> Result<()> {
    move_until(old, new, id, Stage::PreCopy).await?;
    let switched = new.moving(id, Side::Target, Stage::Activate, Role::Run)?;
    new.world.step_until("the claim is bound", &switched, || async { Ok(new.claim_phase(id).await? == "Bound") }).await?;
    ensure!(new.policy(id).await? == "Retain", "the disk is not protected");
    Ok(())
}

/// The old cluster had no PersistentVolume at the log entry `vacated`. A proof from before the migration, as in an old backup, does not count.
async fn a_purge_deletes_the_disk_only_with_proof(old: &Site, new: &Site, id: u64, vacated: u64, policy: &str) -> Result<()> {
    move_until(old, new, id, Stage::Soak).await?;
    new.world.until_condition(&settled(id, Role::Absent, Some(("old", vacated)))?, &Condition::Absent).await?;
    ensure!(new.policy(id).await? == policy, "{:#}", new.volume(id).await?);
    Ok(())
}

async fn a_disk_without_proof_has_a_warning_until_an_operator_releases_it(old: &Site, new: &Site, id: u64) -> Result<()> {
    move_until(old, new, id, Stage::Soak).await?;
    let (restored, volume) = (settled(id, Role::Run, None)?, new.volume(id).await?);
    let volume = volume["metadata"]["name"].as_str().context("the PersistentVolume has no name")?;
    let until_warning = async |tenant: &DesiredTenant, is_expected: bool| {
        until("the warning is as expected", || async {
            let warning = new.world.kube.observe(tenant)?.warning;
            let names_disk = warning.as_ref().is_some_and(|text| text.contains(&format!("{volume}, because cluster old may")));
            ensure!(if is_expected { names_disk } else { warning.is_none() }, "{warning:?}");
            Ok(())
        })
        .await
    };
    until_warning(&restored, true).await?;
    until_warning(&new.moving(id, Side::Target, Stage::Soak, Role::Run)?, false).await?;
    until_warning(&settled(id, Role::Run, Some(("old", END)))?, false).await?;

    let released = Patch::Merge(json!({"metadata": {"annotations": {"roadstead.dev/shared-with": null}}}));
    Api::<PersistentVolume>::all(new.world.client()).patch(volume, &PatchParams::default(), &released).await?;
    new.world.step_until("the policy is restored", &restored, || async { Ok(new.policy(id).await? == "Delete") }).await?;
    until_warning(&restored, false).await
}

async fn a_disk_that_no_node_can_attach_is_refused(old: &Site, new: &Site, id: u64) -> Result<()> {
    old.run_with_disk(id, "b").await?;
    let refused = new.world.kube.receive_volumes(&new.reserve(id).await?, &old.offer(id, Stage::PreCopy).await?).await;
    ensure!(refused.as_ref().is_err_and(|why| why.to_string().contains("no node in the disk's zone")), "{refused:?}");
    let claims = Api::<PersistentVolumeClaim>::namespaced(new.world.client(), &namespace(id)).list(&ListParams::default()).await?;
    ensure!(claims.items.is_empty(), "{:?} was created", claims.items[0].name_any());
    Ok(())
}

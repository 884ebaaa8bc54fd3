//! Lets backups and restores reach a tenant's volumes, through the holders and movers of copies.

use std::collections::BTreeSet;
use std::time::Duration;

use k8s_openapi::api::core::v1::{Namespace, PersistentVolumeClaim, Secret};
use kube::api::{DeleteParams, Patch, Preconditions};
use kube::{Api, ResourceExt};
use roadstead_core::model::backup::{Consistency, StoreSpec};
use roadstead_core::reconcile::{Action, Part};
use serde_json::{Value, json};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::connection::MoverCall;
use super::mounter::{Mounted, Mounter, Places};
use super::pods::CopyPods;
use super::room::{ROOM_ANNOTATION, Room};
use super::snapshots::{self, Snapshots};
use super::stand_ins::{self, StandIns};
use super::totals::Meter;
use super::volumes::{self, MovingVolume, SAVED_ANNOTATION, is_bound, is_in_the_way, is_replacement, may_have_data};
use super::{MOVE_MANAGER, MoveSettings, guard, manifests, stream};
use crate::backup::{Call, Contents, Credentials, Hook, Job, Original, Sizes, TenantData, Turn, add_identity};
use crate::interpreter::{DesiredTenant, Failed};
use crate::kube::actions::TenantWork;
use crate::kube::cluster::KubeInterpreter;
use crate::kube::errors;
use crate::kube::object::labels::HOLDER_ANNOTATION;
use crate::kube::observe::namespace::namespace_of;
use crate::kube::record::core_object;
use crate::kube::requests::{call, call_opt, patch_as};
use crate::mover_pod::protocol::{Event, MountedVolume, Order, SecretData};

/// See [`TenantData::swap_note`].
const RESTORE_ANNOTATION: &str = "roadstead.dev/restore";
/// How long the pods may need to start. Clouds take minutes to attach a disk.
const MOUNT_WITHIN: Duration = Duration::from_secs(300);
const RETRY_PAUSE: Duration = Duration::from_secs(1);
/// Kubernetes needs a moment to enforce a raised quota, and the agent to confirm that a claim is new.
const CLAIM_PAUSES: [Duration; 5] = [RETRY_PAUSE; 5];

impl KubeInterpreter {
    pub(crate) async fn read_credentials(&self, store: &StoreSpec) -> Result<Credentials, Failed> {
        let Some(name) = store.credentials.as_ref().filter(|_| !store.is_folder()) else {
            return Err(Failed::Refused(format!("store {} is a folder, which pods cannot reach: use a bucket", store.name)));
        };
        // A rented cluster gets the Secrets of its pool in the second namespace.
        let (own, templates) = (&self.shared.own_namespace, self.writer.store.read().template_namespace.clone());
        for namespace in [own, &templates] {
            let secrets: Api<Secret> = Api::namespaced(self.writer.client.clone(), namespace);
            if let Some(secret) = call_opt(&format!("Secret/{name} in {namespace}"), secrets.get(name.as_str())).await? {
                let data = secret.data.unwrap_or_default();
                return Ok(data.into_iter().map(|(name, value)| (name, String::from_utf8_lossy(&value.0).into_owned())).collect());
            }
        }
        // Only an agent with movers gets given credentials.
        self.move_settings()?;
        let remedy = format!("create Secret/{name} in {own}, or run `roadstead secret set store/{}`", store.name);
        Err(Failed::Refused(format!("its cluster lacks the credentials of store {}: {remedy}", store.name)))
    }

    pub(crate) fn claims_of(&self, desired: &DesiredTenant) -> Result<Box<dyn TenantData>, Failed> {
        Ok(Box::new(Claims {
            cluster: self.clone(),
            settings: self.move_settings()?.for_backups_of(desired.intent.requests.total.storage),
            pods: CopyPods { writer: self.writer.clone(), tenant: desired.intent.id, namespace: namespace_of(desired) },
            desired: desired.clone(),
            listed: Default::default(),
            blank: BTreeSet::new(),
            hooks: Vec::new(),
            mounter: JoinSet::new(),
            mounted: watch::channel(Some(Ok(Places::new()))).1,
        }))
    }
}

struct Claims {
    cluster: KubeInterpreter,
    settings: MoveSettings,
    pods: CopyPods,
    desired: DesiredTenant,
    /// The volumes that `read` has found, and their claims.
    listed: (Vec<MovingVolume>, Vec<PersistentVolumeClaim>),
    /// The unbound claims that get no holder. It would bind them without regard to their pods and to the zone of the other volumes.
    blank: BTreeSet<String>,
    hooks: Vec<Hook>,
    mounter: JoinSet<()>,
    mounted: watch::Receiver<Mounted>,
}

impl Claims {
    /// Also returns the claims that the agent has not created.
    async fn list(&mut self, may_be_damaged: bool) -> Result<(Contents, Vec<PersistentVolumeClaim>), Failed> {
        let (desired, storage) = (&self.desired, &self.settings.storage);
        let (mut record, mut claims) = self.cluster.record_and_claims(desired).await?;
        let secrets = TenantWork::new(&self.pods.writer, desired).generated_secrets().await;
        let others = match volumes::of_operators(desired, &record, &claims, storage) {
            Err(failed) if !volumes::foreign(&record, &claims, &[]).is_empty() => return Err(failed),
            others => others,
        };
        if let Err(failed @ (Failed::Transient { .. } | Failed::Throttled { .. })) = secrets {
            return Err(failed);
        }
        let intact = volumes::list(&record, &desired.intent.volumes, &claims, storage).and(others.clone()).and(secrets.clone());
        let is_half_written = TenantWork::new(&self.pods.writer, desired).read_namespace(|_, ns| Some(ns.object.as_ref()?.receiving));
        let (is_damaged, (of_operators, left_out)) = (intact.is_err() || is_half_written == Some(true), others.unwrap_or_default());
        if !may_be_damaged {
            intact?;
        }
        // A restore also saves a claim that has replaced a volume, unless that claim is not bound: it has no data, and may never mount.
        // A claim that waits for a disk gets it in the stage `Save`, but not in `Write`.
        let is_replaced = if desired.intent.refill.is_some() { is_in_the_way } else { is_replacement };
        claims.retain(|claim| is_bound(claim) || !is_replaced(&record, claim));
        let is_unrecorded =
            |claim: &&PersistentVolumeClaim| is_replacement(&record, claim) || of_operators.iter().any(|it| it.name == claim.name_any());
        let unrecorded = claims.iter().filter(is_unrecorded).cloned().collect();
        record.volumes.values_mut().for_each(|volume| volume.uid = None);
        let existing: Vec<_> =
            desired.intent.volumes.iter().filter(|it| claims.iter().any(|claim| claim.name_any() == it.name.as_str())).cloned().collect();
        let all = [volumes::list(&record, &existing, &claims, storage)?, of_operators].concat();
        self.listed = (all.clone(), claims.into_iter().filter(|claim| all.iter().any(|it| it.name == claim.name_any())).collect());
        let volumes = all.into_iter().map(|it| (it.name.clone(), json!(MovingVolume { copy_of: None, ..it }))).collect();
        Ok((Contents { volumes, secrets: json!(secrets.ok()), left_out, is_damaged }, unrecorded))
    }

    async fn mount(&mut self, volumes: &[MovingVolume], stand_ins: &StandIns, is_source: bool) -> Result<(), Failed> {
        self.mounter.shutdown().await;
        let mut pauses = CLAIM_PAUSES.into_iter();
        let mut groups = loop {
            match self.cluster.prepare_mounts(&self.pods, &self.desired, volumes, stand_ins, is_source).await {
                Ok(groups) => break groups,
                Err(failed) => tokio::time::sleep(pauses.next().ok_or(failed)?).await,
            }
        };
        groups.iter_mut().for_each(|group| group.volumes.retain(|volume| !self.blank.contains(&volume.name)));
        groups.retain(|group| !group.volumes.is_empty());
        let ((sender, mounted), pulls_for) = (watch::channel(None), watch::Sender::new(None));
        self.mounter.spawn(Mounter { pods: self.pods.clone(), settings: self.settings.clone(), groups, is_source, pulls_for }.run(sender));
        self.mounted = mounted;
        Ok(())
    }

    async fn places(&mut self) -> Result<Places, Failed> {
        drop(tokio::time::timeout(MOUNT_WITHIN, self.mounted.wait_for(|it| matches!(it, Some(Ok(_))))).await);
        self.mounted.borrow().clone().unwrap_or_else(|| Err(errors::retry("the volumes are not mounted")))
    }

    /// Ends the pods of earlier work. No mounter makes them follow the tenant's pods, and the keeper leaves the pods of a busy tenant alone.
    async fn end_mounts(&self) -> Result<(), Failed> {
        let mut movers = self.pods.movers().await?;
        movers.retain(|mover| mover.annotations().contains_key(HOLDER_ANNOTATION));
        self.pods.end(&movers).await?;
        self.pods.end(&self.pods.holders().await?).await
    }

    /// Calls the mover that has a volume, or any mover without one. A mover runs before it listens, and the mounter may replace it.
    async fn connect(&mut self, volume: Option<&str>) -> Result<(MoverCall, Option<MountedVolume>), Failed> {
        let began = Instant::now();
        loop {
            let place = self.places().await?.into_iter().find(|(name, _)| volume.is_none_or(|wanted| wanted == name));
            let connected = async {
                let (mover, mounted) = match place {
                    Some((_, (mover, mounted))) => (mover, volume.map(|_| mounted)),
                    None => (self.pods.start_mover(&manifests::secrets_mover(&self.settings, self.pods.tenant)).await?.name_any(), None),
                };
                Ok((MoverCall::new(&self.pods.writer.client, &mover).await?, mounted))
            };
            match connected.await {
                Err(Failed::Transient { .. }) if began.elapsed() < MOUNT_WITHIN => tokio::time::sleep(RETRY_PAUSE).await,
                result => return result,
            }
        }
    }

    /// Deletes the saved or unbound claims that have the names of these volumes. Adopted StatefulSets and unfinished moves leave such claims.
    async fn delete_replacements(&self, volumes: &[MovingVolume]) -> Result<(), Failed> {
        let (api, began) =
            (Api::<PersistentVolumeClaim>::namespaced(self.pods.writer.client.clone(), &self.pods.namespace), Instant::now());
        loop {
            let (record, claims) = self.cluster.record_and_claims(&self.desired).await?;
            let found = claims.iter().find(|claim| is_in_the_way(&record, claim) && volumes.iter().any(|it| it.name == claim.name_any()));
            let Some(claim) = found else { return Ok(()) };
            volumes::check_saved(claim)?;
            let (name, uid) = (claim.name_any(), claim.uid());
            if began.elapsed() > MOUNT_WITHIN {
                return Err(errors::retry(format!("claim {name} has replaced the tenant's volume, and its deletion does not end")));
            }
            self.check_may_write().await?;
            self.end_mounts().await?;
            let same = DeleteParams { preconditions: Some(Preconditions { uid, resource_version: None }), ..DeleteParams::default() };
            call_opt(&format!("PersistentVolumeClaim/{name}"), api.delete(&name, &same)).await?;
            tokio::time::sleep(RETRY_PAUSE).await;
        }
    }

    /// Returns whether the class's hook has run in all pods of its workload.
    async fn begin_hooks(&mut self) -> Result<bool, Failed> {
        let (hooks, is_complete) = TenantWork::new(&self.pods.writer, &self.desired).begin_backup_hooks().await?;
        self.hooks = hooks;
        Ok(is_complete)
    }

    /// `None` if the storage can make none.
    async fn plan_snapshots(&self) -> Result<Option<Snapshots>, Failed> {
        let planned = match stand_ins::find(&self.pods.writer.client, &self.listed.1).await? {
            Ok(volumes) if volumes.is_empty() => return Ok(None),
            Ok(volumes) => Snapshots::plan(&self.pods, volumes).await?,
            Err(why) => Err(why),
        };
        Ok(planned.inspect_err(|why| tracing::info!(tenant = %self.desired.intent.name, why, "the backup gets no snapshots")).ok())
    }

    async fn hold_with(&mut self, snapshots: Snapshots, turn: &Turn) -> Result<Consistency, Failed> {
        // A snapshot may take hours to become usable.
        self.end_mounts().await?;
        // The keeper cleans only namespaces with this annotation.
        self.pods.annotate(ROOM_ANNOTATION, Some(json!(Room::default()).to_string())).await?;
        snapshots::remove_all_but_newest(&self.pods).await?;
        let consistency = match (self.begin_hooks().await?, snapshots.show_one_moment()) {
            (_, true) => Consistency::Snapshot,
            (true, false) => Consistency::Hook,
            (false, false) => Consistency::Live,
        };
        turn.keep_during(snapshots.cut()).await?;
        Hook::end_all(&mut self.hooks).await?;
        let stand_ins = turn.give_back_during(snapshots.stand_ins()).await?;
        self.mount(&self.listed.0.clone(), &stand_ins, true).await.map(|()| consistency)
    }

    async fn check_may_write(&self) -> Result<(), Failed> {
        self.cluster.shared.fence.allows(&Action::Put(Part::Secrets)).await?;
        let refusal = guard::refusal(&self.pods.writer.store.read(), &self.pods.namespace, self.pods.tenant, self.desired.intent.epoch);
        refusal.map_or(Ok(()), |why| Err(errors::retry(format!("the volumes receive no data: {why}"))))
    }
}

#[tonic::async_trait]
impl TenantData for Claims {
    async fn read(&mut self, may_be_damaged: bool) -> Result<Contents, Failed> {
        let (contents, unrecorded) = self.list(may_be_damaged).await?;
        // A forced restore goes on after a failed save, so the mark comes first.
        for claim in if may_be_damaged { unrecorded } else { Vec::new() } {
            let patch = json!({"metadata": {"annotations": {SAVED_ANNOTATION: claim.uid()}}});
            self.pods
                .writer
                .merge(&core_object("PersistentVolumeClaim", &claim.name_any()), &self.pods.namespace, patch, MOVE_MANAGER)
                .await?;
        }
        Ok(contents)
    }

    async fn take_unfinished_copy(&mut self) -> Result<bool, Failed> {
        self.check_may_write().await?;
        TenantWork::new(&self.pods.writer, &self.desired).record_unfinished_copy().await
    }

    async fn hold(&mut self, consistency: Consistency, turn: &Turn) -> Result<Consistency, Failed> {
        if let Some(claim) = self.listed.1.iter().find(|claim| claim.metadata.deletion_timestamp.is_some()) {
            let why = "is being deleted, so no further pod can read it: set its PersistentVolume to Retain";
            return Err(Failed::Refused(format!("claim {} {why}", claim.name_any())));
        }
        self.blank = self.listed.1.iter().filter(|claim| !may_have_data(claim)).map(ResourceExt::name_any).collect();
        let may_write = consistency == Consistency::Live;
        if may_write && let Some(snapshots) = self.plan_snapshots().await? {
            return self.hold_with(snapshots, turn).await;
        }
        self.mount(&self.listed.0.clone(), &StandIns::new(), true).await?;
        // Writes must not wait for the start of pods.
        for volume in self.places().await?.into_keys() {
            self.connect(Some(&volume)).await?;
        }
        Ok(if may_write && self.begin_hooks().await? { Consistency::Hook } else { consistency })
    }

    fn is_blank(&self, volume: &str) -> bool {
        self.blank.contains(volume)
    }

    fn holds_writes(&self) -> bool {
        !self.hooks.is_empty()
    }

    async fn release(&mut self) -> Result<(), Failed> {
        Hook::end_all(&mut self.hooks).await
    }

    async fn use_scratch(&mut self, volumes: Vec<String>) -> Result<bool, Failed> {
        self.list(true).await?;
        let found = stand_ins::find(&self.pods.writer.client, &self.listed.1).await?;
        let Some(empty) = found.ok().filter(|found| volumes.iter().all(|name| found.contains_key(name))) else { return Ok(false) };
        self.listed.0.retain(|volume| volumes.contains(&volume.name));
        self.mount(&self.listed.0.clone(), &empty, true).await.map(|()| true)
    }

    async fn receive(&mut self, contents: &Contents, sizes: &Sizes, original: Option<Original>) -> Result<Vec<String>, Failed> {
        let parsed = serde_json::from_value(json!([Vec::from_iter(contents.volumes.values()), contents.secrets]));
        let (mut all, mut secrets): (Vec<MovingVolume>, SecretData) =
            parsed.map_err(|_| Failed::Refused("this is no backup of a Kubernetes cluster".to_owned()))?;
        self.check_may_write().await?;
        TenantWork::new(&self.pods.writer, &self.desired).take_over_stop().await?;
        self.delete_replacements(&all).await?;
        TenantWork::new(&self.pods.writer, &self.desired).forget_lost(&all).await?;
        let (record, mut claims) = self.cluster.record_and_claims(&self.desired).await?;
        claims.retain(is_bound);
        let has_claim = |name: &str| claims.iter().any(|claim| claim.name_any() == name);
        self.blank = contents.volumes.keys().filter(|name| !sizes.contains_key(*name) && !has_claim(name)).cloned().collect();
        for volume in all.iter_mut().filter(|volume| !has_claim(&volume.name)) {
            volume.fit(&self.desired.intent.volumes, sizes.get(&volume.name).copied().unwrap_or_default());
        }
        claims.retain(|claim| !is_replacement(&record, claim) && !contents.volumes.contains_key(&claim.name_any()));
        let later = volumes::list(&record, &[], &claims, &self.settings.storage)?;
        self.mount(&[all, later.clone()].concat(), &StandIns::new(), false).await?;
        let work = TenantWork::new(&self.pods.writer, &self.desired);
        original.map(|original| work.adapt_received(&mut secrets, &original)).transpose()?;
        work.put_received_secrets(&secrets).await?;
        Ok(later.into_iter().map(|volume| volume.name).collect())
    }

    async fn swap_note(&mut self, change: Option<(&str, &str)>) -> Result<String, Failed> {
        let (api, name) = (Api::<Namespace>::all(self.pods.writer.client.clone()), &self.pods.namespace);
        let namespace = call("the tenant's namespace", api.get_metadata(name)).await?;
        let found = namespace.annotations().get(RESTORE_ANNOTATION).cloned().unwrap_or_default();
        if let Some((_, new)) = change.filter(|(old, new)| *old == found && old != new) {
            self.check_may_write().await?;
            let patch = json!({"metadata": {"resourceVersion": namespace.resource_version(), "annotations": {RESTORE_ANNOTATION: new}}});
            call("the tenant's namespace", api.patch_metadata(name, &patch_as(MOVE_MANAGER), &Patch::Merge(patch))).await?;
        }
        Ok(found)
    }

    async fn run(&mut self, volume: Option<&str>, mut call: Call) -> Result<Value, Failed> {
        // A mover's pod is deleted as soon as its backup is cancelled, which could leave a half-made repository.
        if matches!(call.job, Job::List { may_create: true }) {
            return call.run(None, None).await;
        }
        // An erasure may run beside a move, whose pods have the same labels.
        if self.mounter.is_empty() && !matches!(call.job, Job::Erase { .. }) {
            self.end_mounts().await?;
        }
        let ((mut connection, mounted), meter) = (self.connect(volume).await?, Meter::default());
        if matches!(call.job, Job::Fill(_) | Job::Empty) {
            self.check_may_write().await?;
        }
        if let Some(claim) = volume.filter(|_| call.job.writes_files()) {
            call.accepted = stream::accepted(&self.pods.writer.client, &self.pods.namespace, claim).await?;
        }
        add_identity(&mut call.repository.credentials);
        let event = connection.order(&Order::Restic(Box::new(call), mounted), &mut meter.begin(volume.unwrap_or_default())).await;
        let Event::Answer(answer) = event.map_err(|error| errors::retry(error.why))? else {
            return Err(errors::retry("the mover has sent no answer"));
        };
        Ok(answer)
    }
}

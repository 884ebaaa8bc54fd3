//! The CSI snapshots from which a backup is read. Only the default snapshot class of a driver is used, so an administrator can turn them off.

use std::time::Duration;

use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use kube::api::{ApiResource, DeleteParams, DynamicObject, GroupVersionKind, ListParams, Patch, PostParams};
use kube::{Api, ResourceExt};
use serde_json::{Value, json};
use tokio::time::Instant;

use super::MOVE_MANAGER;
use super::pods::CopyPods;
use super::stand_ins::StandIns;
use crate::interpreter::Failed;
use crate::kube::errors;
use crate::kube::requests::{call, call_opt, patch_as};

const SINGLE: (&str, &str) = ("snapshot.storage.k8s.io", "VolumeSnapshot");
const GROUP: (&str, &str) = ("groupsnapshot.storage.k8s.io", "VolumeGroupSnapshot");
/// On snapshots, and on the claims that a group snapshot selects. Its value is the name of the backup.
const LABEL: &str = "roadstead.dev/backup";
/// The time limit and the pause between two reads: until the moment is fixed, for which a hook may hold writes back.
const CUT: (Duration, Duration) = (Duration::from_secs(120), Duration::from_millis(200));
/// The same until a snapshot is usable. Clouds upload the whole disk the first time.
const READY: (Duration, Duration) = (Duration::from_secs(4 * 3600), Duration::from_secs(1));

/// One kind of snapshots in a tenant's namespace.
struct Kind {
    resource: ApiResource,
    api: Api<DynamicObject>,
}

/// The single and the group snapshots, if the cluster serves them.
async fn served(pods: &CopyPods) -> Result<[Option<Kind>; 2], Failed> {
    let groups = call("the cluster's API groups", pods.writer.client.list_api_groups()).await?.groups;
    Ok([SINGLE, GROUP].map(|(group, kind)| {
        let version = &groups.iter().find(|it| it.name == group)?.preferred_version.as_ref()?.version;
        let resource = ApiResource::from_gvk(&GroupVersionKind::gvk(group, version, kind));
        Some(Kind { api: Api::namespaced_with(pods.writer.client.clone(), &pods.namespace, &resource), resource })
    }))
}

/// Finds nothing if the `join` of an earlier release has not granted the right.
async fn list(api: &Api<DynamicObject>, selector: &str) -> Result<Vec<DynamicObject>, Failed> {
    let listed = async {
        match api.list(&ListParams::default().labels(selector)).await {
            Err(kube::Error::Api(status)) if [403, 404].contains(&status.code) => Ok(Vec::new()),
            listed => listed.map(|list| list.items),
        }
    };
    call("snapshots and their classes", listed).await
}

impl Kind {
    /// The default class for each volume; `None` if one has none that deletes its snapshots.
    async fn classes(&self, volumes: &StandIns) -> Result<Option<Vec<String>>, Failed> {
        let ApiResource { group, version, kind, .. } = &self.resource;
        let resource = ApiResource::from_gvk(&GroupVersionKind::gvk(group, version, &format!("{kind}Class")));
        let mut all = list(&Api::all_with(self.api.clone().into_client(), &resource), "").await?;
        let default = group.replace("k8s.io", "kubernetes.io/is-default-class");
        all.retain(|class| class.data["deletionPolicy"] == "Delete" && class.annotations().get(&default).is_some_and(|it| it == "true"));
        Ok(volumes
            .values()
            .map(|volume| all.iter().find(|class| class.data["driver"] == volume.driver).map(ResourceExt::name_any))
            .collect())
    }

    async fn create(&self, name: &str, backup: &str, spec: Value) -> Result<(), Failed> {
        let mut snapshot = DynamicObject::new(name, &self.resource).data(json!({"spec": spec}));
        snapshot.labels_mut().insert(LABEL.to_owned(), backup.to_owned());
        call(&format!("{}/{name}", self.resource.kind), self.api.create(&PostParams::default(), &snapshot)).await.map(drop)
    }

    /// Waits until a backup has `count` snapshots whose status has this field. Errors in a status may pass, because the controller retries.
    async fn until(
        &self,
        backup: &str,
        count: usize,
        field: &str,
        (limit, pause): (Duration, Duration),
    ) -> Result<Vec<DynamicObject>, Failed> {
        let began = Instant::now();
        loop {
            let mut all = list(&self.api, "").await?;
            all.retain(|it| it.name_any().starts_with(backup) || it.owner_references().iter().any(|owner| owner.name == backup));
            if all.len() == count && all.iter().all(|it| !matches!(it.data["status"][field], Value::Null | Value::Bool(false))) {
                return Ok(all);
            }
            let error = all.iter().find_map(|it| it.data["status"]["error"]["message"].as_str());
            if began.elapsed() > if error.is_some() || all.len() != count { CUT.0 } else { limit } {
                let why = error.unwrap_or("check the snapshot controller and the driver");
                return Err(errors::retry(format!("its {} was not made in time: {why}", self.resource.kind)));
            }
            tokio::time::sleep(pause).await;
        }
    }
}

/// Deletes the snapshots of all backups of a tenant. A group takes its members along.
pub(super) async fn remove(pods: &CopyPods) -> Result<(), Failed> {
    for Kind { resource, api } in served(pods).await?.into_iter().flatten() {
        for name in list(&api, LABEL).await?.iter().map(ResourceExt::name_any) {
            call_opt(&format!("{}/{name}", resource.kind), api.delete(&name, &DeleteParams::default())).await?;
        }
    }
    Ok(())
}

/// The snapshots of one backup.
pub(super) struct Snapshots {
    name: String,
    volumes: StandIns,
    /// One for each volume.
    classes: Vec<String>,
    single: Kind,
    group: Option<Kind>,
}

impl Snapshots {
    /// `None` if the storage can make no snapshots of these volumes.
    pub(super) async fn plan(pods: &CopyPods, volumes: StandIns) -> Result<Option<Self>, Failed> {
        let [Some(single), group] = served(pods).await? else { return Ok(None) };
        let name = format!("roadstead-backup-{:08x}", rand::random::<u32>());
        if let Some(group) = group.filter(|_| volumes.len() > 1)
            && let Some(classes) = group.classes(&volumes).await?.filter(|all| all.iter().all(|class| *class == all[0]))
        {
            let claims = Api::<PersistentVolumeClaim>::namespaced(pods.writer.client.clone(), &pods.namespace);
            let label = Patch::Merge(json!({"metadata": {"labels": {LABEL: name}}}));
            for claim in volumes.keys() {
                call(&format!("PersistentVolumeClaim/{claim}"), claims.patch(claim, &patch_as(MOVE_MANAGER), &label)).await?;
            }
            return Ok(Some(Self { name, volumes, classes, single, group: Some(group) }));
        }
        Ok(single.classes(&volumes).await?.map(|classes| Self { name, volumes, classes, single, group: None }))
    }

    /// Separate snapshots of a database's data and log do not fit together.
    pub(super) fn show_one_moment(&self) -> bool {
        self.group.is_some() || self.volumes.len() == 1
    }

    /// Returns when later writes no longer reach the snapshots.
    pub(super) async fn cut(&self) -> Result<(), Failed> {
        let Self { name, volumes, classes, single, group } = self;
        if let Some(group) = group {
            let spec = json!({"volumeGroupSnapshotClassName": classes[0], "source": {"selector": {"matchLabels": {LABEL: name}}}});
            group.create(name, name, spec).await?;
            return group.until(name, 1, "creationTime", CUT).await.map(drop);
        }
        for (number, (claim, class)) in volumes.keys().zip(classes).enumerate() {
            let spec = json!({"volumeSnapshotClassName": class, "source": {"persistentVolumeClaimName": claim}});
            single.create(&format!("{name}-{number}"), name, spec).await?;
        }
        single.until(name, volumes.len(), "creationTime", CUT).await.map(drop)
    }

    /// The volumes with the data of the snapshots.
    pub(super) async fn stand_ins(mut self) -> Result<StandIns, Failed> {
        if let Some(group) = &self.group {
            group.until(&self.name, 1, "readyToUse", READY).await?;
        }
        let ready = self.single.until(&self.name, self.volumes.len(), "readyToUse", READY).await?;
        for (claim, volume) in &mut self.volumes {
            let snapshot = ready.iter().find(|it| it.data["spec"]["source"]["persistentVolumeClaimName"] == *claim);
            let name = snapshot
                .ok_or_else(|| errors::retry(format!("no snapshot names claim {claim}: upgrade the snapshot controller")))?
                .name_any();
            volume.spec["dataSource"] = json!({"apiGroup": SINGLE.0, "kind": SINGLE.1, "name": name});
        }
        Ok(self.volumes)
    }
}

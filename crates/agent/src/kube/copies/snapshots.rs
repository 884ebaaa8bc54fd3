//! The CSI snapshots from which a backup is read. Only the default snapshot class of a driver is used, so an administrator can turn them off.

use std::time::Duration;

use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use kube::api::{ApiResource, DeleteParams, DynamicObject, GroupVersionKind, ListParams, Patch, PostParams};
use kube::{Api, Client, ResourceExt};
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
pub(super) const LABEL: &str = "roadstead.dev/backup";
/// The time limit and the pause between two reads: until the moment is fixed, for which a hook may hold writes back.
const CUT: (Duration, Duration) = (Duration::from_secs(120), Duration::from_millis(200));
/// The same until a snapshot is usable. A cloud uploads the whole disk unless it has an earlier snapshot of it.
const READY: (Duration, Duration) = (Duration::from_secs(4 * 3600), Duration::from_secs(1));
/// A long wait has longer pauses, up to this one.
const LONGEST_PAUSE: Duration = Duration::from_secs(10);
/// A snapshot that no later backup has replaced is deleted at this age.
const KEPT_FOR: jiff::SignedDuration = jiff::SignedDuration::from_hours(8 * 24);
const EXPIRE_EVERY: Duration = Duration::from_secs(1800);

/// One kind of snapshots in a tenant's namespace.
struct Kind {
    resource: ApiResource,
    api: Api<DynamicObject>,
}

/// The single and the group snapshots, if the cluster serves them.
async fn served(client: &Client, namespace: &str) -> Result<[Option<Kind>; 2], Failed> {
    let groups = call("the cluster's API groups", client.list_api_groups()).await?.groups;
    Ok([SINGLE, GROUP].map(|(group, kind)| {
        let version = &groups.iter().find(|it| it.name == group)?.preferred_version.as_ref()?.version;
        let resource = ApiResource::from_gvk(&GroupVersionKind::gvk(group, version, kind));
        Some(Kind { api: Api::namespaced_with(client.clone(), namespace, &resource), resource })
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
            tokio::time::sleep((began.elapsed() / 30).clamp(pause, LONGEST_PAUSE)).await;
        }
    }
}

/// Deletes the snapshots of a tenant's backups, apart from the newest usable ones: with them, a cloud uploads only the changes next time.
/// A group takes its members along.
pub(super) async fn remove_all_but_newest(pods: &CopyPods) -> Result<(), Failed> {
    let (kinds, mut all) = (served(&pods.writer.client, &pods.namespace).await?, Vec::new());
    for kind in kinds.iter().flatten() {
        all.extend(list(&kind.api, LABEL).await?.into_iter().map(|snapshot| (kind, snapshot)));
    }
    let outdated = outdated(&Vec::from_iter(all.iter().map(|(_, snapshot)| snapshot.clone())));
    for (kind, name) in all.iter().map(|(kind, snapshot)| (kind, snapshot.name_any())).filter(|(_, name)| outdated.contains(name)) {
        call_opt(&format!("{}/{name}", kind.resource.kind), kind.api.delete(&name, &DeleteParams::default())).await?;
    }
    Ok(())
}

fn outdated(all: &[DynamicObject]) -> Vec<String> {
    let backup_of = |it: &DynamicObject| it.labels().get(LABEL).cloned();
    let is_usable = |it: &DynamicObject| it.data["status"]["readyToUse"] == true && it.metadata.deletion_timestamp.is_none();
    let complete = all.iter().filter(|one| all.iter().filter(|it| backup_of(it) == backup_of(one)).all(is_usable));
    let newest = complete.max_by_key(|it| it.creation_timestamp()).and_then(backup_of);
    all.iter().filter(|it| backup_of(it) != newest).map(ResourceExt::name_any).collect()
}

/// Deletes the last snapshots of tenants that get no more backups. Runs until it is aborted.
pub(crate) async fn expire(client: Client) {
    let once = async || {
        for Kind { resource, .. } in served(&client, "").await?.into_iter().flatten() {
            let all = list(&Api::all_with(client.clone(), &resource), LABEL).await?;
            for old in all
                .iter()
                .filter(|it| it.creation_timestamp().is_some_and(|at| at.0.as_second() < (jiff::Timestamp::now() - KEPT_FOR).as_second()))
            {
                let api = Api::<DynamicObject>::namespaced_with(client.clone(), &old.namespace().unwrap_or_default(), &resource);
                call_opt(&resource.kind, api.delete(&old.name_any(), &DeleteParams::default())).await?;
            }
        }
        Ok::<_, Failed>(())
    };
    loop {
        tokio::time::sleep(EXPIRE_EVERY).await;
        if let Err(error) = once().await {
            tracing::warn!(%error, "old snapshots cannot be deleted; trying again");
        }
    }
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
    /// The inner error says why the storage can make no snapshots of these volumes.
    pub(super) async fn plan(pods: &CopyPods, volumes: StandIns) -> Result<Result<Self, &'static str>, Failed> {
        let [Some(single), group] = served(&pods.writer.client, &pods.namespace).await? else {
            return Ok(Err("the cluster has no snapshot controller"));
        };
        let name = format!("roadstead-backup-{:08x}", rand::random::<u32>());
        if let Some(group) = group.filter(|_| volumes.len() > 1)
            && let Some(classes) = group.classes(&volumes).await?.filter(|all| all.iter().all(|class| *class == all[0]))
        {
            let claims = Api::<PersistentVolumeClaim>::namespaced(pods.writer.client.clone(), &pods.namespace);
            let label = Patch::Merge(json!({"metadata": {"labels": {LABEL: name}}}));
            for claim in volumes.keys() {
                call(&format!("PersistentVolumeClaim/{claim}"), claims.patch(claim, &patch_as(MOVE_MANAGER), &label)).await?;
            }
            return Ok(Ok(Self { name, volumes, classes, single, group: Some(group) }));
        }
        let classes = single.classes(&volumes).await?.ok_or("a driver has no default VolumeSnapshotClass with `deletionPolicy: Delete`");
        Ok(classes.map(|classes| Self { name, volumes, classes, single, group: None }))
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_snapshots_of_a_backup_stay_until_all_of_a_later_one_are_usable() {
        let snapshot = |(backup, volume, is_ready): (u32, u32, bool)| {
            let created = format!("2027-01-01T0{backup}:00:00Z");
            let metadata =
                json!({"name": format!("{backup}-{volume}"), "creationTimestamp": created, "labels": {LABEL: backup.to_string()}});
            serde_json::from_value(json!({"metadata": metadata, "status": {"readyToUse": is_ready}})).unwrap()
        };
        let with = |is_ready| outdated(&[(1, 0, true), (2, 0, true), (2, 1, true), (3, 0, true), (3, 1, is_ready)].map(snapshot));
        assert_eq!([with(false), with(true)], [["1-0", "3-0", "3-1"], ["1-0", "2-0", "2-1"]]);
    }
}

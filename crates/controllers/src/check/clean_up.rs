//! Removes what this run has created, and what killed runs have left.
//!
//! The namespaces are the record of a run, so they are deleted last. A living run keeps changing an annotation of its namespace, which
//! other runs observe without comparing clocks.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::time::Duration;

use k8s_openapi::api::core::v1::{Namespace, PersistentVolume, Pod};
use kube::api::{DeleteParams, ListParams, Patch, PatchParams};
use kube::{Api, ResourceExt};
use roadstead_agent::kube::copies::manifests::MOVER_NAMESPACE;
use roadstead_api::v1;
use roadstead_client::{ErrorKind, request_id, send};
use serde_json::json;

use super::finding::Finding;
use super::run::{OWNER, RUN_LABEL, Run, api_text, text, until};

const CHECK: &str = "clean-up";
const ALIVE_ANNOTATION: &str = "roadstead.dev/alive";
const ALIVE_EVERY: Duration = Duration::from_secs(3);
/// A run counts as killed if its annotation stays the same for this long.
const DEAD_AFTER: Duration = Duration::from_secs(20);
/// The shortest time limit for a removal. Kubernetes needs several passes to empty a namespace.
const MIN_REMOVAL_TIMEOUT: Duration = Duration::from_secs(120);

impl Run {
    /// Removes everything that this run has created, and waits until it is gone.
    pub async fn clean_up(&self) -> Finding {
        (self.options.progress)("cleaning up");
        tokio::select! {
            left = Box::pin(self.remove(&self.name)) => left.unwrap_or_else(|| Finding::passed(CHECK, "the tenant and its volumes are removed")),
            never = self.keep_alive() => match never {},
        }
    }

    pub(super) async fn keep_alive(&self) -> Infallible {
        loop {
            tokio::time::sleep(ALIVE_EVERY).await;
            let patch = Patch::Merge(json!({"metadata": {"annotations": {ALIVE_ANNOTATION: jiff::Timestamp::now().to_string()}}}));
            let _repeated_soon = Api::<Namespace>::all(self.kube.clone()).patch(&self.name, &PatchParams::default(), &patch).await;
        }
    }

    /// Returns a warning for each killed run that cannot be removed.
    pub(super) async fn remove_dead_runs(&self) -> Vec<Finding> {
        let (before, mut warnings) = (self.other_runs().await, Vec::new());
        if !before.is_empty() {
            tokio::time::sleep(DEAD_AFTER).await;
            for (name, sign) in self.other_runs().await {
                if before.get(&name) == Some(&sign) {
                    (self.options.progress)(&format!("  removing {name}, which an earlier check has left"));
                    warnings.extend(self.remove(&name).await);
                }
            }
        }
        warnings
    }

    /// The last sign of life of each other run.
    async fn other_runs(&self) -> BTreeMap<String, String> {
        let mut runs = BTreeMap::<String, String>::new();
        for (run, namespace) in self.namespaces(&format!("{RUN_LABEL},{RUN_LABEL}!={}", self.name)).await.unwrap_or_default() {
            runs.entry(run).or_default().extend(namespace.annotations().get(ALIVE_ANNOTATION).cloned());
        }
        // Movers and volumes outlive namespaces that were deleted by hand, and a driver may finish a volume late.
        let movers = Api::<Pod>::namespaced(self.kube.clone(), MOVER_NAMESPACE).list(&ListParams::default().labels(RUN_LABEL)).await;
        let movers = movers.into_iter().flatten().filter_map(|pod| pod.metadata.labels?.remove(RUN_LABEL));
        let volumes = Api::<PersistentVolume>::all(self.kube.clone()).list(&ListParams::default()).await.into_iter().flatten();
        for run in
            volumes.filter_map(|it| it.spec?.claim_ref?.namespace).chain(movers).filter(|run| id_of(run).is_some() && *run != self.name)
        {
            runs.entry(run).or_default();
        }
        runs
    }

    /// Namespaces with the names of their runs. The label alone proves nothing, because anybody may have copied it.
    async fn namespaces(&self, selector: &str) -> Result<Vec<(String, Namespace)>, String> {
        let listed = Api::<Namespace>::all(self.kube.clone()).list(&ListParams::default().labels(selector)).await.map_err(api_text)?;
        let with_run = |namespace: Namespace| {
            let run = namespace.labels().get(RUN_LABEL).filter(|run| id_of(run).is_some())?.clone();
            namespace.name_any().starts_with(&run).then_some((run, namespace))
        };
        Ok(listed.items.into_iter().filter_map(with_run).collect())
    }

    async fn remove(&self, run: &str) -> Option<Finding> {
        let within = self.options.within.max(MIN_REMOVAL_TIMEOUT);
        let removed = async {
            if run != self.name || self.options.tries_everything {
                until(within, || self.remove_from_service(run)).await?;
            }
            until(within, || self.remove_from_cluster(run)).await
        };
        removed.await.err().map(|why| Finding::warning(CHECK, why, "look for the cause with `describe`, and run the check again"))
    }

    pub(super) async fn remove_from_service(&self, run: &str) -> Result<(), String> {
        let version = id_of(run).unwrap_or_default().to_owned();
        match self.service.tenant(run, false).await {
            Ok(tenant)
                if tenant.spec.as_ref().is_some_and(|spec| spec.owner == OWNER && spec.class == OWNER && spec.version == version) =>
            {
                if !tenant.status.is_some_and(|status| status.purge) {
                    let request =
                        v1::ReleaseTenantRequest { request_id: request_id(), name: tenant.name, purge: true, ..Default::default() };
                    send!(self.service, "delete the tenant", placement, release_tenant, request).map_err(text)?;
                }
                return Err(format!("tenant/{run} is still being deleted"));
            }
            Err(error) if error.kind() != ErrorKind::NotFound => return Err(text(error)),
            Ok(_) | Err(_) => {}
        }
        if self.service.classes(false).await.map_err(text)?.iter().any(|class| class.name == OWNER && class.version == version) {
            let request = v1::DeleteClassRequest { request_id: request_id(), name: OWNER.to_owned(), version, dry_run: false };
            send!(self.service, "delete the class", fleet, delete_class, request).map_err(text)?;
        }
        Ok(())
    }

    async fn remove_from_cluster(&self, run: &str) -> Result<(), String> {
        let (selector, delete) = (format!("{RUN_LABEL}={run}"), DeleteParams::default());
        let (movers, own) = (Api::<Pod>::namespaced(self.kube.clone(), MOVER_NAMESPACE), ListParams::default().labels(&selector));
        let mut left = self.release_volumes(run).await?;
        for mover in movers.list(&own).await.map_err(api_text)?.items {
            movers.delete(&mover.name_any(), &delete).await.map_err(api_text)?;
            left.push(format!("pod/{} in {MOVER_NAMESPACE}", mover.name_any()));
        }
        for (_, namespace) in self.namespaces(&selector).await? {
            if namespace.metadata.deletion_timestamp.is_none() {
                Api::<Namespace>::all(self.kube.clone()).delete(&namespace.name_any(), &delete).await.map_err(api_text)?;
            }
            left.push(format!("namespace/{}", namespace.name_any()));
        }
        if left.is_empty() { Ok(()) } else { Err(format!("still being deleted: {}", left.join(", "))) }
    }

    /// Lets the driver delete the volumes that it has created for the run, even if their StorageClass retains volumes. Returns their names.
    async fn release_volumes(&self, run: &str) -> Result<Vec<String>, String> {
        let (volumes, mut own) = (Api::<PersistentVolume>::all(self.kube.clone()), Vec::new());
        for volume in volumes.list(&ListParams::default()).await.map_err(api_text)?.items {
            let (name, spec) = (volume.name_any(), volume.spec.unwrap_or_default());
            let claim = spec.claim_ref.unwrap_or_default();
            if !claim.namespace.is_some_and(|namespace| namespace.starts_with(run)) {
                continue;
            }
            // A provisioner names a volume after its claim. Any other volume existed before, and may contain data.
            if claim.uid.is_some_and(|uid| name.ends_with(&uid)) && spec.persistent_volume_reclaim_policy.as_deref() == Some("Retain") {
                let patch = Patch::Merge(json!({"spec": {"persistentVolumeReclaimPolicy": "Delete"}}));
                volumes.patch(&name, &PatchParams::default(), &patch).await.map_err(api_text)?;
            }
            own.push(format!("persistentvolume/{name}"));
        }
        Ok(own)
    }
}

/// The id in the name of a run.
fn id_of(run: &str) -> Option<&str> {
    run.strip_prefix(OWNER)?.strip_prefix('-').filter(|id| id.len() == 16 && id.bytes().all(|digit| digit.is_ascii_hexdigit()))
}

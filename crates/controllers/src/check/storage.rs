//! Tries each StorageClass: as a tenant that writes a file, and as a mover that stores all kinds of metadata.

use futures::future::join_all;
use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use kube::{Api, ResourceExt};
use roadstead_agent::kube::copies::manifests::FOLDERS;
use roadstead_agent::trial::{ACCEPT_ANNOTATION, Outcome, Trial};
use roadstead_class::Rendered;

use super::finding::{Finding, Verdict};
use super::run::{Run, api_text};
use super::volumes::Volume;

impl Run {
    pub(super) async fn movers_and_storage(&self, rendered: &Rendered) -> Vec<Finding> {
        let written: Vec<_> = self.volumes.iter().map(|volume| self.storage(rendered, volume)).collect();
        let (movers, written) = tokio::join!(async { self.report(self.movers().await) }, join_all(written));
        let files: Vec<_> = self.volumes.iter().zip(&written).map(|(volume, storage)| self.files(volume, [storage, &movers])).collect();
        let files = join_all(files).await;
        [vec![movers], written, self.untried_storage.iter().map(|it| self.report(it.clone())).collect(), files].concat()
    }

    async fn storage(&self, rendered: &Rendered, volume: &Volume) -> Finding {
        let check = format!("storage/{}", volume.class.name_any());
        let started = async {
            self.create_workload(rendered, &volume.name).await?;
            self.started(&self.name, &volume.name).await
        };
        if let Err(why) = started.await.map_err(String::from) {
            let remedy = format!("check that the driver {} runs, and may create and attach disks", volume.class.provisioner);
            return self.report(Finding::failed(&check, why, &remedy));
        }
        self.report(match self.outcome(&self.name, &volume.name).await {
            Ok(_) => Finding::passed(&check, "a volume was created, attached and written"),
            Err(why) => {
                Finding::failed(&check, why, "let pods without root write: see the CSIDriver's fsGroupPolicy and the mount options")
            }
        })
    }

    async fn files(&self, volume: &Volume, needed: [&Finding; 2]) -> Finding {
        let class = volume.class.name_any();
        let check = format!("files/{class}");
        if let Some(other) = needed.iter().find(|other| other.result != Verdict::Passed) {
            return Finding::needs(&check, &other.check);
        }
        let accepted = volume.class.annotations().get(ACCEPT_ANNOTATION).map_or("", String::as_str);
        self.report(match self.unstorable_kinds(volume).await {
            Ok(kinds) if kinds.is_empty() => Finding::passed(&check, "it stores owners, modes, times, attributes and hard links"),
            Ok(kinds) if kinds.split(',').all(|kind| accepted.contains(kind)) => {
                Finding::passed(&check, format!("it does not store {kinds}, which the StorageClass accepts"))
            }
            Ok(kinds) => {
                let remedy = format!("to accept this: kubectl annotate --overwrite storageclass {class} {ACCEPT_ANNOTATION}={kinds}");
                Finding::warning(&check, format!("it does not store {kinds}, so tenants that use them cannot move here"), &remedy)
            }
            Err(why) => Finding::failed(&check, why, "let root write to these volumes, or use other storage for tenants that move"),
        })
    }

    async fn unstorable_kinds(&self, volume: &Volume) -> Outcome {
        let pod = self.started(&self.name, &volume.name).await?;
        let claim = Api::<PersistentVolumeClaim>::namespaced(self.kube.clone(), &self.name).get(&volume.name).await.map_err(api_text)?;
        let bound = claim.spec.and_then(|spec| spec.volume_name).ok_or("the claim has no volume")?;
        let trial = Trial::Store { pod: format!("{}/{}", FOLDERS[0], pod.uid().unwrap_or_default()).into(), volume: bound };
        self.try_as_mover(&volume.name, &trial, Some(&pod)).await.map_err(String::from)
    }
}

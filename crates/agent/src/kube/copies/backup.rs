//! Lets backups and restores reach a tenant's volumes, through the holders and movers of copies.

use std::time::Duration;

use k8s_openapi::api::core::v1::Secret;
use kube::{Api, ResourceExt};
use roadstead_core::model::backup::StoreSpec;
use roadstead_core::reconcile::{Action, Part};
use serde_json::{Value, json};
use tokio::sync::watch;
use tokio::task::JoinSet;

use super::connection::MoverCall;
use super::mounter::{Mounted, Mounter, Places};
use super::pods::CopyPods;
use super::totals::Meter;
use super::volumes::{self, MovingVolume};
use super::{MoveSettings, guard, manifests};
use crate::backup::{Call, Contents, Credentials, Job, TenantData};
use crate::interpreter::{DesiredTenant, Failed};
use crate::kube::actions::TenantWork;
use crate::kube::cluster::KubeInterpreter;
use crate::kube::errors;
use crate::kube::observe::namespace::namespace_of;
use crate::kube::requests::call;
use crate::mover_pod::protocol::{Event, Order, SecretData};

/// How long the pods may need to start. Clouds take minutes to attach a disk.
const MOUNT_WITHIN: Duration = Duration::from_secs(300);
/// Kubernetes needs a moment to enforce a raised quota, and the agent to confirm that a claim is new.
const CLAIM_PAUSES: [Duration; 5] = [Duration::from_secs(1); 5];

impl KubeInterpreter {
    pub(crate) async fn read_credentials(&self, store: &StoreSpec) -> Result<Credentials, Failed> {
        let Some(name) = store.credentials.as_ref().filter(|_| !store.is_folder()) else {
            return Err(Failed::Refused(format!("store {} is a folder, which pods cannot reach: use a bucket", store.name)));
        };
        let namespace = &self.shared.own_namespace;
        let secrets: Api<Secret> = Api::namespaced(self.writer.client.clone(), namespace);
        let data = call(&format!("Secret/{name} in {namespace}"), secrets.get(name.as_str())).await?.data.unwrap_or_default();
        Ok(data.into_iter().map(|(name, value)| (name, String::from_utf8_lossy(&value.0).into_owned())).collect())
    }

    pub(crate) fn claims_of(&self, desired: &DesiredTenant) -> Result<Box<dyn TenantData>, Failed> {
        Ok(Box::new(Claims {
            cluster: self.clone(),
            settings: self.move_settings()?.clone(),
            pods: CopyPods { writer: self.writer.clone(), tenant: desired.intent.id, namespace: namespace_of(desired) },
            desired: desired.clone(),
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
    mounter: JoinSet<()>,
    mounted: watch::Receiver<Mounted>,
}

impl Claims {
    async fn mount(&mut self, volumes: &[MovingVolume], is_source: bool) -> Result<(), Failed> {
        let mut pauses = CLAIM_PAUSES.into_iter();
        let groups = loop {
            match self.cluster.prepare_mounts(&self.pods, &self.desired, volumes, is_source).await {
                Ok(groups) => break groups,
                Err(failed) => tokio::time::sleep(pauses.next().ok_or(failed)?).await,
            }
        };
        let ((sender, mounted), pulls_for) = (watch::channel(None), watch::Sender::new(None));
        self.mounter.spawn(Mounter { pods: self.pods.clone(), settings: self.settings.clone(), groups, is_source, pulls_for }.run(sender));
        self.mounted = mounted;
        Ok(())
    }

    async fn places(&mut self) -> Result<Places, Failed> {
        drop(tokio::time::timeout(MOUNT_WITHIN, self.mounted.wait_for(|it| matches!(it, Some(Ok(_))))).await);
        self.mounted.borrow().clone().unwrap_or_else(|| Err(errors::retry("the volumes are not mounted")))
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
        let (desired, storage) = (&self.desired, &self.settings.storage);
        let (record, claims) = self.cluster.record_and_claims(desired).await?;
        let secrets = TenantWork::new(&self.pods.writer, desired).generated_secrets().await;
        let others = match volumes::of_operators(desired, &record, &claims, storage) {
            Err(failed) if !volumes::foreign(&record, &claims, &[]).is_empty() => return Err(failed),
            others => others,
        };
        if let Err(failed @ (Failed::Transient { .. } | Failed::Throttled { .. })) = secrets {
            return Err(failed);
        }
        let intact = volumes::list(&record, &desired.intent.volumes, &claims, storage).and(others.clone()).and(secrets.clone());
        let (is_damaged, (of_operators, left_out)) = (intact.is_err(), others.unwrap_or_default());
        if !may_be_damaged {
            intact?;
        }
        let existing: Vec<_> =
            desired.intent.volumes.iter().filter(|it| claims.iter().any(|claim| claim.name_any() == it.name.as_str())).cloned().collect();
        let all = [volumes::list(&record, &existing, &claims, storage)?, of_operators].concat();
        self.mount(&all, true).await?;
        let volumes = all.into_iter().map(|it| (it.name.clone(), json!(MovingVolume { copy_of: None, ..it }))).collect();
        Ok(Contents { volumes, secrets: json!(secrets.ok()), left_out, is_damaged })
    }

    async fn receive(&mut self, contents: &Contents) -> Result<(), Failed> {
        let parsed = serde_json::from_value(json!([Vec::from_iter(contents.volumes.values()), contents.secrets]));
        let (all, secrets): (Vec<MovingVolume>, SecretData) =
            parsed.map_err(|_| Failed::Refused("this is no backup of a Kubernetes cluster".to_owned()))?;
        self.check_may_write().await?;
        TenantWork::new(&self.pods.writer, &self.desired).forget_lost(&all).await?;
        self.mount(&all, false).await?;
        TenantWork::new(&self.pods.writer, &self.desired).put_received_secrets(&secrets).await
    }

    async fn run(&mut self, volume: Option<&str>, call: Call) -> Result<Value, Failed> {
        let place = self.places().await?.into_iter().find(|(name, _)| volume.is_none_or(|wanted| wanted == name));
        let (mover, mounted) = match place {
            Some((_, (mover, mounted))) => (mover, volume.map(|_| mounted)),
            None => (self.pods.start_mover(&manifests::secrets_mover(&self.settings, self.pods.tenant)).await?.name_any(), None),
        };
        if matches!(call.job, Job::Fill(_)) {
            self.check_may_write().await?;
        }
        let (mut connection, meter) = (MoverCall::new(&self.pods.writer.client, &mover).await?, Meter::default());
        let event = connection.order(&Order::Restic(Box::new(call), mounted), &mut meter.begin(&mover)).await;
        let Event::Answer(answer) = event.map_err(|error| errors::retry(error.why))? else {
            return Err(errors::retry("the mover has sent no answer"));
        };
        Ok(answer)
    }
}

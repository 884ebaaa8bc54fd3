//! A stream copies one volume, or the secrets. Each stream is a separate copy with its own root hash, because the two clusters may
//! distribute the volumes over their nodes in different ways. A stream that fails connects again, and does not interrupt the other streams.

use std::sync::Arc;

use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use k8s_openapi::api::storage::v1::StorageClass;
use kube::{Api, Client, ResourceExt};
use roadstead_mover::{ACCEPT_ANNOTATION, Accepted, CopyKey, Round, RoundReport};
use tokio::sync::watch;
use uuid::Uuid;

use super::connection::MoverCall;
use super::mounter::Mounted;
use super::pods::CopyPods;
use super::totals::Meter;
use super::volumes::SECRETS;
use super::{MoveSettings, manifests};
use crate::copier::CopyError;
use crate::interpreter::Failed;
use crate::kube::{errors, requests};
use crate::mover_pod::protocol::{Event, Order, SecretData, Start};

/// The report of a stream's round, and the secrets that this side has after the round.
pub(super) type Outcome = Result<(RoundReport, SecretData), CopyError>;

/// What all streams of one side share.
pub(super) struct Shared {
    pub(super) pods: CopyPods,
    pub(super) settings: MoveSettings,
    /// The order that starts the stream with the secrets.
    pub(super) start: Start,
    pub(super) meter: Meter,
}

/// One side of a stream.
pub(super) struct Stream {
    /// Name of the volume, or [`SECRETS`].
    pub(super) name: String,
    shared: Arc<Shared>,
    /// Where the volumes are mounted; `None` in the stream with the secrets.
    mounted: Option<watch::Receiver<Mounted>>,
    /// The open gRPC call, with the name of the mover that serves it.
    call: Option<(String, MoverCall)>,
}

impl Stream {
    pub(super) fn of_secrets(shared: Arc<Shared>) -> Self {
        Self { name: SECRETS.to_owned(), shared, mounted: None, call: None }
    }

    pub(super) fn of_volume(shared: Arc<Shared>, name: &str, mounted: watch::Receiver<Mounted>) -> Self {
        Self { name: name.to_owned(), shared, mounted: Some(mounted), call: None }
    }

    /// Runs a round. A target waits for the next round of its source, and ignores both arguments.
    pub(super) async fn round(&mut self, round: Round, secrets: SecretData) -> Outcome {
        let (mover, mut call) = self.connect().await?;
        let event = {
            let mut share = self.shared.meter.begin(&self.name);
            call.order(&Order::Round { round, secrets, max_rate: share.rate() }, &mut share).await
        };
        if event.as_ref().err().is_none_or(|error| error.is_retryable) {
            self.call = Some((mover, call));
        }
        match event? {
            Event::Finished { report, secrets } => Ok((report, secrets)),
            Event::Started | Event::Answer(_) | Event::Working(_) | Event::Failed(_) => {
                Err(errors::retry("the mover has sent an unexpected event").into())
            }
        }
    }

    /// Takes the existing call if it goes to the right mover. Otherwise calls the mover, which opens the volume.
    async fn connect(&mut self) -> Result<(String, MoverCall), CopyError> {
        let Shared { pods, settings, start, meter } = &*self.shared;
        let (mover, volume) = match (&mut self.mounted, &self.call) {
            (None, Some((mover, _))) => (mover.clone(), None),
            (None, None) => (pods.start_mover(&manifests::secrets_mover(settings, pods.tenant)).await?.name_any(), None),
            (Some(mounted), _) => {
                let places = mounted.wait_for(Option::is_some).await.ok().and_then(|mounted| mounted.clone()).transpose()?;
                let place = places.and_then(|mut places| places.remove(&self.name));
                let (mover, volume) = place.ok_or_else(|| errors::retry(format!("volume {} is no longer mounted", self.name)))?;
                (mover, Some(volume))
            }
        };
        if let Some(call) = self.call.take().filter(|(known, _)| *known == mover) {
            return Ok(call);
        }
        let accepted = if start.is_source || volume.is_none() {
            Accepted::default()
        } else {
            accepted(&pods.writer.client, &pods.namespace, &self.name).await?
        };
        let mut call = MoverCall::new(&pods.writer.client, &mover).await?;
        let start = Start { key: stream_key(start.key, &self.name), volume, accepted, ..start.clone() };
        call.order(&Order::Start(Box::new(start)), &mut meter.begin(&self.name)).await?;
        Ok((mover, call))
    }
}

/// The differences that the StorageClass of a claim accepts.
pub(super) async fn accepted(client: &Client, namespace: &str, claim: &str) -> Result<Accepted, Failed> {
    let claims: Api<PersistentVolumeClaim> = Api::namespaced(client.clone(), namespace);
    let claim = requests::call(&format!("PersistentVolumeClaim/{claim}"), claims.get(claim)).await?;
    let Some(name) = claim.spec.and_then(|spec| spec.storage_class_name).filter(|name| !name.is_empty()) else {
        return Ok(Accepted::default());
    };
    let classes: Api<StorageClass> = Api::all(client.clone());
    // The class of a static volume may be only a name.
    let class = requests::call_opt(&format!("StorageClass/{name}"), classes.get(&name)).await?;
    let text = class.as_ref().and_then(|class| class.annotations().get(ACCEPT_ANNOTATION)).map_or("", String::as_str);
    text.parse().map_err(|why| Failed::Refused(format!("annotation {ACCEPT_ANNOTATION} of StorageClass {name}: {why}")))
}

/// Derives a separate key for each stream, because the relay joins connections by key. A hash of the stream's name fills the upper half of
/// the key's UUID; the tenant's id needs only the lower half.
fn stream_key(key: CopyKey, name: &str) -> CopyKey {
    let mut tenant = key.tenant.into_bytes();
    tenant[..8].copy_from_slice(&blake3::hash(name.as_bytes()).as_bytes()[..8]);
    CopyKey { tenant: Uuid::from_bytes(tenant), ..key }
}

#[cfg(test)]
mod tests {
    use kube::client::Body;
    use serde_json::json;
    use tonic::codegen::http::{Request, Response};

    use super::*;

    /// Stands in for an API server. Each claim in `acme` has the StorageClass of its own name.
    fn answer(path: &str) -> Response<Body> {
        let class = |text: &str| json!({"metadata": {"annotations": {"roadstead.dev/accept-differences": text}}, "provisioner": "p"});
        let (status, body) = match path.rsplit_once('/').expect("a path") {
            ("/api/v1/namespaces/acme/persistentvolumeclaims", "classless") => (200, json!({"spec": {}})),
            ("/api/v1/namespaces/acme/persistentvolumeclaims", name) => (200, json!({"spec": {"storageClassName": name}})),
            ("/apis/storage.k8s.io/v1/storageclasses", "efs") => (200, class("owners, hard-links")),
            ("/apis/storage.k8s.io/v1/storageclasses", "typo") => (200, class("owner")),
            ("/apis/storage.k8s.io/v1/storageclasses", "plain") => (200, json!({"provisioner": "p"})),
            _ => (404, json!({"status": "Failure", "reason": "NotFound", "code": 404})),
        };
        Response::builder().status(status).body(Body::from(body.to_string().into_bytes())).expect("a response")
    }

    #[tokio::test]
    async fn the_storage_class_of_a_claim_names_the_accepted_differences() {
        let server = tower::service_fn(|request: Request<Body>| std::future::ready(Ok::<_, tower::BoxError>(answer(request.uri().path()))));
        let client = Client::new(server, "default");
        assert_eq!(accepted(&client, "acme", "efs").await, Ok(Accepted { owners: true, hard_links: true, ..Accepted::default() }));
        for claim in ["plain", "classless", "missing"] {
            assert_eq!(accepted(&client, "acme", claim).await, Ok(Accepted::default()), "{claim}");
        }
        let refused = accepted(&client, "acme", "typo").await;
        assert!(matches!(&refused, Err(Failed::Refused(why)) if why.contains(r#"StorageClass typo: "owner""#)), "{refused:?}");
    }
}

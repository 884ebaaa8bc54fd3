//! Connects the agent to a mover, through the API server's port forwarding. Therefore no network policy and no certificate is needed, and the
//! agent may run outside of the cluster.

use std::sync::Mutex;
use std::time::Duration;

use hyper_util::rt::TokioIo;
use k8s_openapi::api::core::v1::Pod;
use kube::{Api, Client};
use roadstead_api::internal::mover_service_client::MoverServiceClient;
use roadstead_api::internal::{CopyRequest, CopyResponse};
use roadstead_mover::Outlook;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Streaming;
use tonic::transport::{Endpoint, Uri};

use super::manifests::MOVER_NAMESPACE;
use super::totals::Share;
use crate::copier::CopyError;
use crate::interpreter::Failed;
use crate::kube::errors::{self, REQUEST_TIMEOUT};
use crate::mover_pod::protocol::{Event, MAX_MESSAGE_BYTES, Order, PORT};

/// A mover reports every few seconds during a round. After this time without an event, its node is probably gone.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(30);

/// A call to a mover. The copy ends when this value is dropped.
pub(super) struct MoverCall {
    orders: mpsc::Sender<CopyRequest>,
    events: Streaming<CopyResponse>,
}

impl MoverCall {
    pub(super) async fn new(client: &Client, mover: &str) -> Result<Self, Failed> {
        let what = format!("Pod/{mover}");
        let connected = async {
            let pods: Api<Pod> = Api::namespaced(client.clone(), MOVER_NAMESPACE);
            let mut forwarder = pods.portforward(mover, &[PORT]).await.map_err(|error| errors::api_error(error, &what))?;
            // The port forwarding provides only one stream. This is enough, because tonic connects only once.
            let stream = Mutex::new(forwarder.take_stream(PORT));
            let connector = tower::service_fn(move |_: Uri| {
                let stream = stream.lock().ok().and_then(|mut stream| stream.take());
                std::future::ready(stream.map(TokioIo::new).ok_or_else(|| std::io::Error::from(std::io::ErrorKind::NotConnected)))
            });
            let channel = Endpoint::from_static("http://mover").connect_with_connector(connector).await;
            let channel = channel.map_err(|error| errors::retry(format!("{what} cannot be reached: {error}")))?;
            let (orders, receiver) = mpsc::channel(1);
            let events =
                MoverServiceClient::new(channel).max_decoding_message_size(MAX_MESSAGE_BYTES).copy(ReceiverStream::new(receiver)).await;
            let events = events.map_err(|status| errors::retry(format!("{what} does not answer: {}", status.message())))?.into_inner();
            Ok(Self { orders, events })
        };
        tokio::time::timeout(REQUEST_TIMEOUT, connected).await.unwrap_or_else(|_| Err(errors::timed_out(&format!("Pod/{mover}"))))
    }

    /// Sends an order to the mover, and returns the event that completes the order. While waiting, passes the mover's progress to `share`,
    /// and sends each new rate limit of `share` to the mover.
    pub(super) async fn order(&mut self, order: &Order, share: &mut Share<'_>) -> Result<Event, CopyError> {
        let mut rate = share.rate();
        self.send(order).await?;
        loop {
            let message = tokio::select! {
                message = tokio::time::timeout(SILENCE_TIMEOUT, self.events.message()) => message.map_err(|_| lost("the mover is silent"))?,
                other = share.other_rate(rate) => {
                    rate = other;
                    self.send(&Order::Limit(rate)).await?;
                    continue;
                }
            };
            let message = message.map_err(|status| lost(status.message()))?.ok_or_else(|| lost("the mover is gone"))?;
            match serde_json::from_slice(&message.event).map_err(|error| lost(&error.to_string()))? {
                Event::Working(now) => share.report(now),
                Event::Failed(error) => return Err(error),
                event @ (Event::Started | Event::Answer(_) | Event::Finished { .. }) => return Ok(event),
            }
        }
    }

    async fn send(&mut self, order: &Order) -> Result<(), CopyError> {
        let order = serde_json::to_vec(order).map_err(|error| lost(&error.to_string()))?.into();
        self.orders.send(CopyRequest { order }).await.map_err(|_| lost("the mover is gone"))
    }
}

fn lost(why: &str) -> CopyError {
    CopyError { why: format!("the connection to the mover has ended: {why}"), is_retryable: false, outlook: Outlook::Passing }
}

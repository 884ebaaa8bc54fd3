//! The program in a mover's pod (`roadstead mover`): runs one side of a copy for the agent, which controls the program by gRPC. The agent's
//! part is `kube::copies`.
//!
//! Modules in reading order: [`protocol`] (messages), [`volumes`] (volumes and secrets in the pod), this module (the server).

pub mod protocol;
pub mod volumes;

use std::convert::Infallible;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use roadstead_api::internal::mover_service_server::{MoverService, MoverServiceServer};
use roadstead_api::internal::{CopyRequest, CopyResponse};
use roadstead_mover::{Identity, Link, Outlook, Settings, Source, Target, VolumePath};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status, Streaming};
use tracing::warn;

use crate::backup;
use crate::copier::{Copier, CopyError, LocalCopier, Monitor};
use crate::failed::Failed;
use protocol::{Event, MountedVolume, Order, PORT, SecretData, Start};

/// How often the progress of a round is reported. Load balancers in front of API servers close connections that are silent for a minute.
const WORKING_INTERVAL: Duration = Duration::from_secs(2);
/// Name of the folder with secrets in a copy.
const SECRETS: &str = "secrets";

/// The folders of a mover's pod.
#[derive(Clone, Debug)]
pub struct Folders {
    /// Contains a folder for each pod whose volumes are copied, named by the UID of the pod.
    pub volumes: PathBuf,
    /// An empty folder in memory, for secrets.
    pub secrets: PathBuf,
    /// A folder for working files.
    pub scratch: PathBuf,
}

/// Serves the agent until the future is dropped.
///
/// # Errors
/// The port is in use.
pub async fn serve(folders: Folders) -> Result<(), tonic::transport::Error> {
    let address = SocketAddr::from((Ipv4Addr::LOCALHOST, PORT));
    let service = MoverServiceServer::new(Mover { folders: Arc::new(folders) }).max_decoding_message_size(protocol::MAX_MESSAGE_BYTES);
    tonic::transport::Server::builder().add_service(service).serve(address).await
}

struct Mover {
    folders: Arc<Folders>,
}

#[tonic::async_trait]
impl MoverService for Mover {
    type CopyStream = ReceiverStream<Result<CopyResponse, Status>>;

    async fn copy(&self, request: Request<Streaming<CopyRequest>>) -> Result<Response<Self::CopyStream>, Status> {
        let (events, receiver) = mpsc::channel(4);
        let call = Call { folders: self.folders.clone(), orders: request.into_inner(), events, has_secrets: false };
        tokio::spawn(call.serve());
        Ok(Response::new(ReceiverStream::new(receiver)))
    }
}

/// The agent has ended the call.
struct Ended;

/// One call of the agent, which copies one volume or the secrets. The copy ends with the call.
struct Call {
    folders: Arc<Folders>,
    orders: Streaming<CopyRequest>,
    events: mpsc::Sender<Result<CopyResponse, Status>>,
    /// Whether the call copies the secrets, and not a volume.
    has_secrets: bool,
}

impl Call {
    async fn serve(mut self) -> Result<Infallible, Ended> {
        let mut copier = None;
        loop {
            let order = self.next_order().await?;
            let result = match (order, &mut copier) {
                (Order::Start(start), _) => {
                    copier = None;
                    self.start(*start).await.map(|started| {
                        copier = Some(started);
                        Event::Started
                    })
                }
                (Order::Restic(call, volume), _) => self.restic(&call, volume).await?.map(Event::Answer).map_err(CopyError::from),
                // Ignore a limit that arrives just after the round has ended.
                (Order::Limit(_), _) => continue,
                (Order::Round { .. }, None) => {
                    Err(CopyError { why: "the copy has not been started".to_owned(), is_retryable: false, outlook: Outlook::Passing })
                }
                (Order::Round { round, secrets, max_rate }, Some(copier)) => {
                    (copier.monitor().limit)(max_rate);
                    self.round(copier, round, &secrets).await?
                }
            };
            let event = result.unwrap_or_else(|error| {
                warn!(why = error.why, "the copy failed");
                Event::Failed(error)
            });
            self.send(&event).await?;
        }
    }

    async fn next_order(&mut self) -> Result<Order, Ended> {
        let message = self.orders.message().await.ok().flatten().ok_or(Ended)?;
        serde_json::from_slice(&message.order).map_err(|error| {
            warn!(%error, "an order is not readable; the agent must have the version of the mover");
            Ended
        })
    }

    async fn send(&self, event: &Event) -> Result<(), Ended> {
        let event = serde_json::to_vec(event).unwrap_or_default().into();
        self.events.send(Ok(CopyResponse { event })).await.map_err(|_| Ended)
    }

    async fn start(&mut self, start: Start) -> Result<LocalCopier, CopyError> {
        let Start { is_source, key, identity, peer, relay, volume, limits, accepted } = start;
        let lacks = |why: String| CopyError { why, is_retryable: false, outlook: Outlook::PassingOnce };
        self.has_secrets = volume.is_none();
        let folder = match volume {
            None => VolumePath { name: SECRETS.to_owned(), path: self.folders.secrets.clone() },
            Some(MountedVolume { name, pod, persistent_volume }) => {
                VolumePath { name, path: volumes::mount_point(&self.folders.volumes.join(pod), &persistent_volume).map_err(lacks)? }
            }
        };
        let settings = Settings {
            key,
            identity: Identity::from_pem(&identity)?,
            peer,
            link: Link::Relay { address: relay },
            scratch: self.folders.scratch.join(&folder.name),
            volumes: vec![folder],
            limits,
            accepted,
        };
        Ok(if is_source {
            LocalCopier::Source(Source::start(settings).await?)
        } else {
            LocalCopier::Target(Target::start(settings).await?)
        })
    }

    async fn restic(&mut self, call: &backup::Call, volume: Option<MountedVolume>) -> Result<Result<serde_json::Value, Failed>, Ended> {
        let folders = self.folders.clone();
        let mut running = std::pin::pin!(async {
            let folder = volume.map(|it| volumes::mount_point(&folders.volumes.join(it.pod), &it.persistent_volume));
            call.run(folder.transpose().map_err(Failed::Refused)?.as_deref(), Some(&folders.scratch)).await
        });
        let mut working = tokio::time::interval(WORKING_INTERVAL);
        loop {
            tokio::select! {
                result = &mut running => return Ok(result),
                _ = working.tick() => self.send(&Event::Working(roadstead_mover::Progress::default())).await?,
                _ = self.next_order() => return Err(Ended),
            }
        }
    }

    /// Runs a round, and reports every [`WORKING_INTERVAL`] that the round is running.
    async fn round(
        &mut self,
        copier: &mut LocalCopier,
        round: roadstead_mover::Round,
        secrets: &SecretData,
    ) -> Result<Result<Event, CopyError>, Ended> {
        let folder = self.folders.secrets.clone();
        if self.has_secrets
            && matches!(copier, LocalCopier::Source(_))
            && let Err(error) = volumes::write_secrets(&folder, secrets)
        {
            return Ok(Err(secrets_failed(&folder, &error)));
        }
        let Monitor { progress, limit } = copier.monitor();
        let running = copier.run(round);
        tokio::pin!(running);
        let mut working = tokio::time::interval(WORKING_INTERVAL);
        let result = loop {
            tokio::select! {
                result = &mut running => break result,
                _ = working.tick() => {
                    let now = *progress.borrow();
                    self.send(&Event::Working(now)).await?;
                }
                order = self.next_order() => match order? {
                    Order::Limit(rate) => limit(rate),
                    // The agent sends these orders only between rounds.
                    Order::Start(_) | Order::Round { .. } | Order::Restic(..) => return Err(Ended),
                },
            }
        };
        let received = || if self.has_secrets { volumes::read_secrets(&folder) } else { Ok(SecretData::new()) };
        Ok(result.and_then(|report| match received() {
            Ok(secrets) => Ok(Event::Finished { report, secrets }),
            Err(error) => Err(secrets_failed(&folder, &error)),
        }))
    }
}

fn secrets_failed(folder: &Path, error: &io::Error) -> CopyError {
    CopyError {
        why: format!("the tenant's secrets cannot be copied: {}: {error}", folder.display()),
        is_retryable: true,
        outlook: Outlook::PassingOnce,
    }
}

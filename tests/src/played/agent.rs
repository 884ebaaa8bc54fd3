//! Runs the agent of a played cluster, and notes when it has last heard from the placement service.

use std::sync::{Arc, Mutex};
use std::time::Instant;

use anyhow::Result;
use roadstead_agent::engine::{CHANNEL_CAPACITY, Engine, ServiceEvent, Settings};
use roadstead_agent::session::Session;
use roadstead_class::Site;
use roadstead_client::Context;
use roadstead_client::endpoints::endpoints;
use roadstead_core::reconcile::Limits;
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio::task::JoinSet;

use super::cluster::PlayedCluster;
use super::witness::lock;

/// The deletions of a played fleet exceed the default limit, which would make them wait for an operator.
const MAX_REMOVALS: usize = 100;

/// Dropping this value ends the agent at once. Its cluster stays as it is.
#[derive(Debug)]
pub struct PlayedAgent {
    heard: Arc<Mutex<Heard>>,
    tasks: JoinSet<()>,
}

#[derive(Debug, Default)]
struct Heard {
    /// When the last message of an intent has arrived.
    intent: Option<Instant>,
    /// When a report was accepted.
    report: Option<Instant>,
}

impl PlayedAgent {
    /// Starts an agent with the certificate of `context`. Its engine runs on `engines`, and its connections on the present runtime.
    ///
    /// # Errors
    /// If the engine does not start.
    pub async fn start(cluster: &PlayedCluster, context: Context, engines: &Handle) -> Result<Self> {
        let limits = Limits { removals: MAX_REMOVALS, ..Limits::default() };
        let settings = Settings { site: Site { cluster: cluster.name(), ..Site::default() }, limits, ..Settings::default() };
        let mut engine = Engine::new(cluster.clone(), settings).await?;
        let session = Session { uid: cluster.uid(), replicas: Arc::new(move || endpoints(&context).map_err(|error| error.to_string())) };
        let ((events, mut noted), (passed, received)) = (mpsc::channel(1), mpsc::channel(CHANNEL_CAPACITY));
        let (sent, reports) = mpsc::channel(CHANNEL_CAPACITY);
        let (heard, mut tasks) = (Arc::new(Mutex::new(Heard::default())), JoinSet::new());
        tasks.spawn(session.run(events, reports));
        tasks.spawn_on(async move { engine.run(received, sent).await }, engines);
        let notes = Arc::clone(&heard);
        tasks.spawn(async move {
            while let Some(event) = noted.recv().await {
                lock(&notes).note(&event);
                if passed.send(event).await.is_err() {
                    return;
                }
            }
        });
        Ok(Self { heard, tasks })
    }

    pub(super) fn end(&mut self) {
        self.tasks.abort_all();
    }

    /// Whether the agent has received a whole intent, and has had a report accepted, after this time.
    #[must_use]
    pub fn is_connected_since(&self, time: Instant) -> bool {
        let heard = lock(&self.heard);
        heard.intent.min(heard.report) > Some(time)
    }
}

impl Heard {
    fn note(&mut self, event: &ServiceEvent) {
        match event {
            ServiceEvent::Intent(message) if message.generation.is_some() => self.intent = Some(Instant::now()),
            ServiceEvent::ReportAccepted(_) => self.report = Some(Instant::now()),
            ServiceEvent::Intent(_) | ServiceEvent::StreamStarted | ServiceEvent::ReportFailed | ServiceEvent::DiffRequested(..) => {}
        }
    }
}

//! The side that receives the tenant's data.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Instant;

use tokio::sync::watch;

use crate::link::{CutOnDrop, Cuts, Endpoint, Lanes};
use crate::receiver::{Receiver, TargetState};
use crate::report::Meter;
use crate::source::{open_manifest, prepare};
use crate::touched::Touched;
use crate::work::Work;
use crate::{Error, Progress, RoundReport, Settings};

/// The side that receives the tenant's data.
pub struct Target {
    pub(crate) settings: Arc<Settings>,
    markers: Vec<Vec<u8>>,
    pub(crate) endpoint: Arc<Endpoint>,
    progress: watch::Sender<Progress>,
    state: Work<TargetState>,
}

impl Target {
    /// Opens the volumes, and binds the address if this side listens.
    pub async fn start(settings: Settings) -> Result<Self, Error> {
        let (settings, markers) = prepare(settings)?;
        let endpoint = Arc::new(Endpoint::new(&settings, false).await?);
        let state = Work::Idle(open_state(&settings)?);
        Ok(Self { settings, markers, endpoint, progress: watch::Sender::default(), state })
    }

    /// Address of this side if it listens.
    pub fn address(&self) -> Option<SocketAddr> {
        self.endpoint.address()
    }

    /// Progress of the current round.
    pub fn progress(&self) -> watch::Receiver<Progress> {
        self.progress.subscribe()
    }

    /// Waits for the next round of the source, writes the received data, and verifies it. Dropping the future aborts the round.
    pub async fn next_round(&mut self) -> Result<RoundReport, Error> {
        let cuts = Arc::new(Cuts::default());
        let _cut = CutOnDrop(cuts.clone());
        let mut control = self.endpoint.connect(&cuts).await;
        let (settings, progress) = (self.settings.clone(), self.progress.clone());
        let lanes = Lanes { endpoint: self.endpoint.clone(), cuts, runtime: tokio::runtime::Handle::current(), pace: None };
        let mut state = self.state.take(|| open_state(&self.settings)).await?;
        let markers = self.markers.clone();
        let work = move || {
            let meter = Meter::new(progress, 0);
            let result = control.greet(&settings, false, None).and_then(|session| {
                let (settings, control, lanes, state, meter) = (&settings, &mut control, &lanes, &mut state, &meter);
                Receiver { settings, markers: &markers, control, lanes, state, meter, session }.run()
            });
            if let Err(error) = &result {
                control.fail(error);
            }
            (state, result)
        };
        self.state.run(work).await
    }
}

fn open_state(settings: &Settings) -> Result<TargetState, Error> {
    Ok(TargetState {
        manifest: open_manifest(settings)?,
        touched: Touched::default(),
        is_current: false,
        storable: vec![None; settings.volumes.len()],
        surveyed_at: Instant::now(),
    })
}

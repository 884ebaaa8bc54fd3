//! The side that receives the tenant's data.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Instant;

use tokio::sync::watch;

use crate::folder::Volume;
use crate::link::{CutOnDrop, Cuts, Endpoint, Lanes};
use crate::receiver::{Receiver, TargetState};
use crate::report::Meter;
use crate::source::{open_manifest, prepare};
use crate::touched::Touched;
use crate::work::Work;
use crate::{Error, Progress, RoundReport, Settings, VolumePath, flags};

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

    /// Replaces the volumes that receive data. The address stays the same.
    pub async fn set_volumes(&mut self, volumes: Vec<VolumePath>) -> Result<(), Error> {
        let (settings, markers) = prepare(Settings { volumes, ..Settings::clone(&self.settings) })?;
        // The next round opens the state for the new volumes.
        drop(self.state.take(|| open_state(&self.settings)).await?);
        (self.settings, self.markers) = (settings, markers);
        Ok(())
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
            let result = result.map_err(|error| {
                if !flags::may_be_protected(&error) {
                    return error;
                }
                // Clearing a flag changes the entry's stamp.
                state.is_current = false;
                flags::clear_after(error, &Volume::open_all(&settings.volumes, &markers).unwrap_or_default())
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

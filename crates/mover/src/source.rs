//! The side that has the tenant's data.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Instant;

use tokio::sync::watch;

use crate::folder::Volume;
use crate::link::{CutOnDrop, Cuts, Endpoint, Lanes};
use crate::manifest::Manifest;
use crate::pace::{Pace, RateLimit};
use crate::report::Meter;
use crate::sender::Sender;
use crate::work::Work;
use crate::{Error, Progress, Round, RoundReport, Settings, Stage};

/// The side that has the tenant's data.
pub struct Source {
    pub(crate) settings: Arc<Settings>,
    markers: Vec<Vec<u8>>,
    endpoint: Arc<Endpoint>,
    progress: watch::Sender<Progress>,
    pace: Arc<Pace>,
    manifest: Work<Manifest>,
    /// Start of the last complete round.
    last_start: Option<Instant>,
}

impl Source {
    /// Opens the volumes, and binds the address if this side listens.
    pub async fn start(settings: Settings) -> Result<Self, Error> {
        let (settings, markers) = prepare(settings)?;
        let endpoint = Arc::new(Endpoint::new(&settings, true).await?);
        let manifest = Work::Idle(open_manifest(&settings)?);
        let pace = Arc::new(Pace::new(settings.limits.bytes_per_second));
        Ok(Self { settings, markers, endpoint, progress: watch::Sender::default(), pace, manifest, last_start: None })
    }

    /// Address of this side if it listens.
    pub fn address(&self) -> Option<SocketAddr> {
        self.endpoint.address()
    }

    /// Progress of the current round.
    pub fn progress(&self) -> watch::Receiver<Progress> {
        self.progress.subscribe()
    }

    /// Returns a handle that changes how fast this side sends, even while a round runs.
    pub fn rate_limit(&self) -> RateLimit {
        RateLimit(self.pace.clone())
    }

    /// Copies all differences, and returns after the target has verified them and reported the same root. Dropping the future aborts the round.
    pub async fn round(&mut self, round: Round) -> Result<RoundReport, Error> {
        let start = Instant::now();
        let meter = Meter::new(self.progress.clone(), round.number);
        meter.begin(Stage::Connect, 0, 0);
        let cuts = Arc::new(Cuts::default());
        let _cut = CutOnDrop(cuts.clone());
        let timeout = self.settings.limits.connect_timeout;
        let connected = tokio::time::timeout(timeout, self.endpoint.connect(&cuts)).await;
        let mut control = connected.map_err(|_| Error::Unreachable(timeout.as_secs()))?;
        let mut manifest = self.manifest.take(|| open_manifest(&self.settings)).await?;
        let settings = self.settings.clone();
        let pace = Some(self.pace.clone());
        control.set_pace(pace.clone());
        let lanes = Lanes { endpoint: self.endpoint.clone(), cuts, runtime: tokio::runtime::Handle::current(), pace };
        let markers = self.markers.clone();
        let work = move || {
            let result = control.greet(&settings, true, None).and_then(|session| {
                let (settings, control, lanes, manifest, meter) = (&settings, &mut control, &lanes, &mut manifest, &meter);
                Sender { settings, markers: &markers, control, lanes, manifest, meter, round, session }.run()
            });
            if let Err(error) = &result {
                control.fail(error);
            }
            match result {
                // The target reports this error as its own.
                Err(Error::Unstorable(why)) if control.revision > 0 => (manifest, Err(Error::Peer(why))),
                result => (manifest, result),
            }
        };
        let mut report = self.manifest.run(work).await?;
        report.duration = start.elapsed();
        let since_last_ms = self.last_start.replace(start).map(|last| start.duration_since(last).as_millis().max(1));
        report.dirty_rate = since_last_ms.map(|ms| u64::try_from(u128::from(report.bytes_changed) * 1000 / ms).unwrap_or(u64::MAX));
        Ok(report)
    }
}

/// Checks the settings and opens each volume once, so that mistakes are reported before the first round. Also returns the
/// markers of the volumes.
pub(crate) fn prepare(mut settings: Settings) -> Result<(Arc<Settings>, Vec<Vec<u8>>), Error> {
    settings.volumes.sort_by(|a, b| a.name.cmp(&b.name));
    if let Some(pair) = settings.volumes.windows(2).find(|pair| pair[0].name == pair[1].name) {
        return Err(Error::Volume { volume: pair[0].name.clone(), problem: "is listed twice".to_owned() });
    }
    let markers = settings.volumes.iter().map(|volume| Volume::open(volume)?.marker()).collect::<Result<_, _>>()?;
    Ok((Arc::new(settings), markers))
}

pub(crate) fn open_manifest(settings: &Settings) -> Result<Manifest, Error> {
    let names = settings.volumes.iter().map(|volume| volume.name.clone()).collect();
    Manifest::open(&settings.scratch, settings.key, names)
        .map_err(|cause| Error::Scratch { path: settings.scratch.display().to_string(), cause })
}

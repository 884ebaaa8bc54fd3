//! Whether what a process uses levels off during a long run.

use anyhow::Result;
use roadstead_tests::process;
use serde::Serialize;

use crate::report::Check;

/// A figure levels off if its peak in the last third of the run is at most this multiple of its peak before.
pub(crate) const GROWTH: f64 = 1.2;
pub(crate) const MIB: f64 = 1024.0 * 1024.0;

/// What a process uses at one time.
#[derive(Clone, Copy, Debug, Serialize)]
pub(crate) struct Used {
    pub(crate) memory_mib: f64,
    pub(crate) descriptors: f64,
}

impl Used {
    #[expect(clippy::cast_precision_loss, reason = "bytes are far below 2^52")]
    pub(crate) fn by(id: u32) -> Result<Self> {
        let descriptors = std::fs::read_dir(format!("/proc/{id}/fd"))?.count() as f64;
        Ok(Self { memory_mib: process::memory(id, "VmRSS")? as f64 / MIB, descriptors })
    }
}

/// The peak of a figure in the last third of the samples, divided by its peak before.
pub(crate) fn growth<S>(samples: &[S], figure: fn(&S) -> f64) -> f64 {
    let (before, last) = samples.split_at(samples.len() * 2 / 3);
    let peak = |samples: &[S]| samples.iter().map(figure).fold(0.0, f64::max);
    peak(last) / peak(before)
}

pub(crate) fn check<S>(what: &str, samples: &[S], figure: fn(&S) -> f64) -> Check {
    Check::at_most(&format!("{what}: peak in the last third, divided by that before"), growth(samples, figure), GROWTH)
}

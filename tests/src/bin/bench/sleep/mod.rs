//! The benchmarks of sleep and spares.

pub(crate) mod wake;
pub(crate) mod sign_up;
pub(crate) mod shared_gate;

use anyhow::{Result, anyhow};
use roadstead_replay::density::{Load, run};
use serde_json::json;

use crate::report::{Check, Report};

/// `density`: what a made-up load of sleepers needs with the recommended share, as in `roadstead simulate --density`.
pub(crate) fn density() -> Result<Report> {
    let found = run(&Load::default()).map_err(|why| anyhow!(why))?;
    let cpu = found.needed.cpu.0 as f64 / found.full.cpu.0 as f64;
    Ok(Report {
        bench: "density",
        unit: "share of the full CPU",
        value: cpu,
        ratio: cpu / 0.2,
        checks: vec![
            Check::at_most("share of the full CPU", cpu, 0.2),
            Check::at_most("share of the full memory", found.needed.memory.0 as f64 / found.full.memory.0 as f64, 0.2),
            Check::below("wakes in 1,000 that find no room", found.wakes_without_room as f64 * 1000.0 / found.wakes as f64, 1.0),
        ],
        details: json!({"tenants": found.tenants, "share": found.share, "peak_permille": found.peak_permille, "wakes": found.wakes}),
    })
}

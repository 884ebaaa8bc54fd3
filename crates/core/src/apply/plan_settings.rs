//! Commands about maintenance windows.

use super::applier::{Applier, CommandResult};
use crate::model::maintenance::{ClockLag, MAX_NAMES, MAX_TIMES, MAX_WINDOWS, MaintenanceWindow, WindowSpec};
use crate::model::{Done, Kind, Name, Revision, expect, in_use, invalid, not_found};

impl Applier<'_> {
    pub(super) fn put_window(&mut self, spec: &WindowSpec, expected: Option<Revision>) -> CommandResult {
        if !(1..=MAX_TIMES).contains(&spec.times.len()) {
            return Err(invalid("spec.times", format!("must have 1 to {MAX_TIMES} items")));
        }
        if [&spec.clusters, &spec.classes, &spec.tenants].iter().any(|names| names.len() > MAX_NAMES) {
            return Err(invalid("spec", format!("may name {MAX_NAMES} clusters, classes and tenants each")));
        }
        let name = spec.name.as_str();
        let before = self.state.maintenance_window(name);
        expect(expected, before.map_or_else(Revision::default, |window| window.changed), Kind::Window, name)?;
        match before {
            Some(before) if before.spec == *spec => return Ok(Done::Changed { revision: before.changed }),
            None if self.state.records.maintenance_windows.len() >= MAX_WINDOWS => {
                return Err(in_use(
                    Kind::Window,
                    name,
                    format!("{MAX_WINDOWS} windows exist already; let one window name several objects"),
                ));
            }
            Some(_) | None => {}
        }
        let window = MaintenanceWindow { spec: spec.clone(), changed: self.revision() };
        self.state.records.maintenance_windows.insert(spec.name.clone(), window);
        Ok(self.done())
    }

    pub(super) fn record_lag(&mut self, lag: ClockLag) -> CommandResult {
        let stale = self.state.wall_clock(self.time());
        self.state.records.clock_lag.insert((), lag);
        self.follow_wall_clock(stale);
        Ok(self.done())
    }

    pub(super) fn delete_window(&mut self, name: &Name) -> CommandResult {
        if self.state.records.maintenance_windows.remove(name) { Ok(self.done()) } else { Err(not_found(Kind::Window, name.as_str())) }
    }
}

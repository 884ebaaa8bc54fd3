//! Commands about what governs plans: their section of the policy, and maintenance windows.

use std::sync::Arc;

use super::applier::{Applier, CommandResult};
use crate::model::maintenance::{ClockLag, MAX_NAMES, MAX_TIMES, MAX_WINDOWS, MaintenanceWindow, WindowSpec};
use crate::model::plan::PlanPolicy;
use crate::model::{Done, Kind, MovePolicy, Name, PolicySpec, Revision, expect, in_use, invalid, not_found};
use crate::rules::{check_move_policy, check_policy};

impl Applier<'_> {
    pub(super) fn put_plan_policy(
        &mut self,
        spec: &PolicySpec,
        moves: Option<&MovePolicy>,
        plans: &PlanPolicy,
        expected: Option<Revision>,
    ) -> CommandResult {
        check_policy(spec)?;
        moves.map_or(Ok(()), |moves| check_move_policy(self.state, moves))?;
        if plans.moves_per_owner == 0 {
            return Err(invalid("spec.plans.moves_per_owner", "must be at least 1"));
        }
        let before = self.state.policy().clone();
        expect(expected, before.changed, Kind::Policy, "default")?;
        if before.spec == *spec && moves.is_none_or(|moves| moves == self.state.move_policy()) && plans == self.state.plan_policy() {
            return Ok(Done::Changed { revision: before.changed });
        }
        if let Some(moves) = moves {
            self.state.records.move_policy.insert((), Arc::new(moves.clone()));
        }
        self.state.records.plan_policy.insert((), Arc::new(plans.clone()));
        self.keep_policy(spec);
        self.end_turned_off_plans();
        Ok(self.done())
    }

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
        self.state.records.maintenance_windows.insert(spec.name.clone(), Arc::new(window));
        Ok(self.done())
    }

    pub(super) fn record_lag(&mut self, lag: ClockLag) -> CommandResult {
        self.state.records.clock_lag.insert((), Arc::new(lag));
        Ok(self.done())
    }

    pub(super) fn delete_window(&mut self, name: &Name) -> CommandResult {
        self.state.records.maintenance_windows.remove(name).ok_or_else(|| not_found(Kind::Window, name.as_str()))?;
        Ok(self.done())
    }
}

//! Records what was predicted for the stop of a move, and how long it took.

use super::applier::Applier;
use crate::model::migration::{Migration, Moving, Stage, Step, Stops};
use crate::model::{EventKind, FeatureLevel, Millis, Tenant};
use crate::rules::migration::predicted_stop;

impl Applier<'_> {
    /// Must be called before the tenant's migration leaves the stage `PreCopy`.
    pub(super) fn keep_prediction(&mut self, tenant: &Tenant, record: &Migration) {
        if let Some(prediction) = predicted_stop(self.state, tenant).filter(|_| self.state.level() >= FeatureLevel::BOUNDED_STOPS) {
            let stops = self.stops_of(tenant).with_prediction(record.id, prediction);
            self.state.records.tenant_stops.insert(tenant.id, stops);
        }
    }

    /// Records how long the source has taken to stop a tenant, if this step ends that wait. After an abort at the deadline, the shutdown
    /// would have taken even longer. A return says little about other moves, because its tenant is often broken.
    pub(super) fn keep_shutdown(&mut self, tenant: &Tenant, moving: &Moving, record: &Migration, step: Step) {
        let is_usual = moving.stage == Stage::Quiesce && !moving.is_return && self.state.is_awake(tenant);
        let is_late = record.missed_deadline(moving, tenant.spec.desired, self.state.move_policy(), self.time()).is_some();
        let is_measured = is_usual && (step == Step::CopyFinally || is_late) && self.state.level() >= FeatureLevel::MEASURED_SHUTDOWNS;
        let Some(began) = record.stop_began.filter(|_| is_measured) else { return };
        let (shutdown, class, version) = (self.time().since(began), &tenant.spec.class, &tenant.spec.version);
        let own = self.stops_of(tenant).with_shutdown(version, shutdown);
        self.state.records.tenant_stops.insert(tenant.id, own);
        let of_class = self.state.records.class_stops.get(class).cloned().unwrap_or_default();
        self.state.records.class_stops.insert(class.clone(), of_class.with_shutdown(version, shutdown));
    }

    /// Records a stop that ends with this entry. Returns the tenant's event.
    pub(super) fn keep_measured_stop(&mut self, tenant: &Tenant, moving: &Moving, record: &Migration) -> Option<EventKind> {
        let (measured, class) = (record.measure(moving.target.cluster, self.time())?, &tenant.spec.class);
        let restarts = self.state.records.restarts.shared(class).unwrap_or_default();
        self.state.records.restarts.insert(class.clone(), restarts.with(measured.restart));
        // There is no prediction below the feature level.
        let own = self.stops_of(tenant);
        let predicted = own.prediction_of(record.id)?;
        self.state.records.tenant_stops.insert(tenant.id, own.with(measured));
        let of_class = self.state.records.class_stops.get(class).cloned().unwrap_or_default();
        self.state.records.class_stops.insert(class.clone(), of_class.with(measured));
        Some(EventKind::StopMeasured { stop: Millis(measured.last_copy.0.saturating_add(measured.restart.0)), predicted })
    }

    fn stops_of(&self, tenant: &Tenant) -> Stops {
        self.state.records.tenant_stops.get(&tenant.id).cloned().unwrap_or_default()
    }
}

//! The Prometheus metrics of tenants, migrations and backups that are in trouble.

use std::collections::BTreeSet;

use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;
use roadstead_core::decide::QueueReport;
use roadstead_core::model::TroubleKind;
use roadstead_core::rules::backup;
use roadstead_core::rules::migration::{is_migration_in_trouble, shown_trouble};
use roadstead_core::rules::plan::conflicting_planned_moves;
use roadstead_core::state::State;

/// All labels with their kinds of troubles, so that kinds without tenants are reported as 0.
const KINDS: [(&str, &[TroubleKind]); 6] = [
    ("waits", &[TroubleKind::Waits]),
    ("blocked", &[TroubleKind::Blocked]),
    ("volume_lost", &[TroubleKind::VolumeLost, TroubleKind::VolumeDeleting]),
    ("secret_lost", &[TroubleKind::SecretLost]),
    ("held_back", &[TroubleKind::HeldBack]),
    ("warning", &[TroubleKind::Warning]),
];

/// The metrics. They are computed from the state for each scrape.
#[derive(Debug, Default)]
pub(crate) struct TroubleMetrics {
    tenants: Family<[(&'static str, &'static str); 1], Gauge>,
    migrations: Gauge,
    backups: Gauge,
    backup_age: Gauge,
}

impl TroubleMetrics {
    pub(crate) fn new(registry: &mut Registry) -> Self {
        let metrics = Self::default();
        registry.register("tenants_in_trouble", "Tenants that have a trouble, by its kind", metrics.tenants.clone());
        registry.register("migrations_in_trouble", "Migrations that have a trouble or need an operator", metrics.migrations.clone());
        registry.register(
            "backups_in_trouble",
            "Tenants whose backup is late or has failed, or whose restore fails",
            metrics.backups.clone(),
        );
        registry.register(
            "backup_age_max_seconds",
            "The longest time for which a tenant's writes are in no backup",
            metrics.backup_age.clone(),
        );
        metrics
    }

    fn scrape_backups(&self, state: &State) {
        let (now, mut troubled, mut oldest) = (state.time_for_ages(roadstead_wire::backup::wall_time()), 0, 0);
        for tenant in state.backed_up().filter_map(|id| state.tenant_by_id(id)) {
            troubled += i64::from(backup::trouble(state, &tenant, now).is_some_and(|trouble| trouble.kind != TroubleKind::Waits));
            oldest = oldest.max(backup::age(state, &tenant, now).unwrap_or_default().0 / 1000);
        }
        self.backups.set(troubled);
        self.backup_age.set(i64::try_from(oldest).unwrap_or(i64::MAX));
    }

    pub(crate) fn scrape(&self, state: &State) {
        self.scrape_backups(state);
        let untroubled = state.migrations().filter(|(id, _)| state.trouble_of(*id).is_none());
        let held_up = untroubled.filter_map(|(id, _)| shown_trouble(state, &state.tenant_by_id(id)?)).map(|trouble| trouble.kind);
        let spares: BTreeSet<_> = state.spares().map(|spare| spare.id).collect();
        let found: Vec<TroubleKind> =
            state.troubled_tenants().filter(|(id, _)| !spares.contains(id)).map(|(_, kind)| kind).chain(held_up).collect();
        for (label, kinds) in KINDS {
            self.tenants.get_or_create(&[("kind", label)]).set(found.iter().map(|kind| i64::from(kinds.contains(kind))).sum());
        }
        let ids: BTreeSet<_> = state.migrations().map(|(id, _)| id).chain(state.queued_moves().map(|(id, _)| id)).collect();
        let moving = ids.into_iter().filter_map(|id| state.tenant_by_id(id));
        let refused = state.queued_moves().next().map(|_| QueueReport::new(state).refused()).unwrap_or_default();
        let troubled =
            moving.filter(|tenant| refused.contains_key(&tenant.id) || is_migration_in_trouble(state, tenant, state.time())).count();
        self.migrations.set(i64::try_from(troubled + conflicting_planned_moves(state, state.time())).unwrap_or(i64::MAX));
    }
}

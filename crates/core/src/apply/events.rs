//! Events of a tenant's history that depend on the feature level, and events that leave the tenant's record unchanged.

use std::sync::Arc;

use super::applier::Applier;
use crate::model::{ClusterId, EventKind, FeatureLevel, SpecChange, Tenant, TenantId, TenantSpec, Trouble};

impl Applier<'_> {
    /// Adds an event to a tenant's history. The tenant's revision and the intent of its cluster do not change, so the event causes no
    /// conflict for callers and no work for agents.
    pub(super) fn add_event(&mut self, id: TenantId, kind: EventKind) {
        let Some(packed) = self.state.tenants.get(id) else { return };
        let (tenant, mut history) = (Arc::new(packed.tenant()), packed.history());
        history.push(&self.event(kind));
        self.state.tenants.put(Some(&tenant), &tenant, &history);
    }

    /// Records that a trouble in a cluster begins or ends. Must be called before `reported` is stored.
    pub(super) fn add_trouble_event(&mut self, cluster: ClusterId, tenant: &Tenant, reported: Option<&Trouble>) {
        // A moving tenant is in two clusters. Skip troubles in the cluster that does not serve the tenant: they would be mistaken for
        // troubles of the running tenant.
        let is_elsewhere = tenant.phase.binding().is_some_and(|serving| serving.cluster != cluster);
        if is_elsewhere || self.state.level() < FeatureLevel::DETAILED_EVENTS {
            return;
        }
        let known = self.state.facts_in(tenant, cluster).and_then(|facts| facts.trouble.as_ref());
        let event = match (known, reported) {
            (None, None) => return,
            (Some(known), Some(reported)) if known.kind == reported.kind => return,
            (_, Some(reported)) => EventKind::TroubleBegan { kind: reported.kind, why: reported.why.clone() },
            (Some(known), None) => EventKind::TroubleEnded(known.clone()),
        };
        self.add_event(tenant.id, event);
    }

    /// The event for a replaced spec.
    pub(super) fn update_event(&self, old: &TenantSpec, new: &TenantSpec) -> EventKind {
        if self.state.level() < FeatureLevel::DETAILED_EVENTS {
            return EventKind::Updated;
        }
        let volumes = |spec: &TenantSpec| self.state.class(spec.class.as_str(), &spec.version).map_or(&[][..], |class| &class.volumes[..]);
        let changes = SpecChange::between((old, volumes(old)), (new, volumes(new)));
        if changes.is_empty() { EventKind::Updated } else { EventKind::SpecChanged(changes) }
    }

    /// The event for a tenant of a cluster that is being forgotten.
    pub(super) fn forgotten_event(&self, cluster: ClusterId) -> EventKind {
        match self.state.cluster_by_id(cluster).filter(|_| self.state.level() >= FeatureLevel::DETAILED_EVENTS) {
            Some(found) => EventKind::ClusterForgotten { cluster, name: found.spec.name.clone() },
            None => EventKind::Forgotten { cluster },
        }
    }
}

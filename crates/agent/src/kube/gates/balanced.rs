//! Corrects the plans of gates for Services to which the cluster has added a `loadBalancerClass`. Their load balancers may connect to pods.

use std::collections::BTreeMap;
use std::sync::Arc;

use roadstead_class::{ObjectId, Rendered};
use roadstead_core::model::TenantId;

use super::wish::plan_of;
use crate::interpreter::DesiredTenant;

/// The rendering of each such tenant, and the corrected one.
#[derive(Default)]
pub(super) struct Balanced(BTreeMap<TenantId, (Arc<Rendered>, Arc<Rendered>)>);

impl Balanced {
    pub(super) fn follow(&mut self, tenants: &BTreeMap<TenantId, DesiredTenant>, has_class: impl Fn(TenantId, &ObjectId) -> bool) {
        self.0.retain(|id, (of, _)| tenants.get(id).and_then(|it| it.rendered.as_ref().ok()).is_some_and(|it| Arc::ptr_eq(it, of)));
        for (id, tenant) in tenants {
            let (Ok(rendered), Some(plan)) = (&tenant.rendered, plan_of(tenant)) else { continue };
            let mut services = plan.services.iter().filter(|it| !it.follows_slowly && has_class(*id, &it.id)).peekable();
            if !self.0.contains_key(id) && services.peek().is_some() {
                let (mut corrected, mut plan) = (Rendered::clone(rendered), plan.clone());
                services.for_each(|service| plan.follow_slowly(&service.id));
                corrected.gate = Some(Ok(plan));
                self.0.insert(*id, (rendered.clone(), Arc::new(corrected)));
            }
        }
    }

    pub(super) fn corrected(&self, tenant: &DesiredTenant) -> DesiredTenant {
        let known = self.0.get(&tenant.intent.id).filter(|(of, _)| tenant.rendered.as_ref().is_ok_and(|it| Arc::ptr_eq(it, of)));
        DesiredTenant { intent: tenant.intent.clone(), rendered: known.map_or_else(|| tenant.rendered.clone(), |it| Ok(it.1.clone())) }
    }
}

//! Finds out what a cluster does for the hostnames of its tenants.

use std::collections::BTreeMap;

use roadstead_class::{ISSUED_LABEL, Site, TrafficEntry};
use roadstead_core::model::{EntrySupport, MAX_SERVED_CLASSES, Name, Served};
use roadstead_core::reconcile::Part;

use crate::interpreter::DesiredTenant;

pub(super) fn support<'a>(site: &Site, tenants: impl Iterator<Item = &'a DesiredTenant>) -> EntrySupport {
    let mut classes = BTreeMap::<Name, Served>::new();
    for tenant in tenants {
        for route in tenant.rendered.iter().flat_map(|rendered| rendered.part(Part::Routes)) {
            let is_issued = route.body["metadata"]["labels"].get(ISSUED_LABEL).is_some();
            let served = classes.entry(tenant.intent.class.clone()).or_insert(Served::Routes);
            *served = if is_issued { Served::Certificates } else { *served };
        }
    }
    let best = match (&site.entry, &site.issuer) {
        (TrafficEntry::None, _) => Served::Nothing,
        (TrafficEntry::Ingress { .. } | TrafficEntry::Gateway { .. }, None) => Served::Routes,
        (TrafficEntry::Ingress { .. } | TrafficEntry::Gateway { .. }, Some(_)) => Served::Certificates,
    };
    EntrySupport { best, classes: classes.into_iter().take(MAX_SERVED_CLASSES).collect() }
}

//! The controller of a cluster's entry, and what is known about it.

use super::renderer::Renderer;
use crate::site::{GKE_INGRESS_CLASSES, TrafficEntry};

/// Names of controllers in IngressClasses.
pub(super) const INGRESS_NGINX: &str = "k8s.io/ingress-nginx";
pub(super) const F5_NGINX: &str = "nginx.org/ingress-controller";
/// A prefix: Contour appends its namespace or its own name.
pub(super) const CONTOUR: &str = "projectcontour.io/";
pub(super) const ENVOY_GATEWAY: &str = "gateway.envoyproxy.io/";
/// Prefixes of the controllers that program a cloud's load balancer instead of running a proxy.
pub const LOAD_BALANCERS: [&str; 6] = [
    "ingress.k8s.aws/",
    "gateway.k8s.aws/",
    "eks.amazonaws.com/",
    "networking.gke.io/",
    "azure/application-gateway",
    "alb.networking.azure.io/",
];
/// Prefixes of the controllers whose conformance reports for Gateway API 1.6 lack `HTTPRouteRequestTimeout`.
const WITHOUT_TIMEOUT: [&str; 4] = ["networking.gke.io/", "gateway.k8s.aws/", "traefik.io/", "gateway.nginx.org/"];

impl Renderer<'_> {
    /// The name of the controller; empty if it is unknown.
    pub(super) fn controller(&self) -> &str {
        let class = if let TrafficEntry::Ingress { class, .. } = &self.site.entry { class.as_str() } else { "" };
        let by_name = [("nginx", INGRESS_NGINX), ("contour", CONTOUR)].into_iter().find(|(name, _)| class.contains(name));
        self.site.ingress_controller.as_deref().or(by_name.map(|(_, controller)| controller)).unwrap_or_default()
    }

    /// The class of the cluster's Ingresses, if GKE's own controller serves them.
    pub(super) fn gke_ingress_class(&self) -> Option<&str> {
        let TrafficEntry::Ingress { class, .. } = &self.site.entry else { return None };
        GKE_INGRESS_CLASSES.contains(&class.as_str()).then_some(class.as_str())
    }

    /// Such an entry fails requests while it changes to other pods: it drains the old ones before it has checked the health of the new ones.
    pub(super) fn is_entry_load_balancer(&self) -> bool {
        self.gke_ingress_class().is_some() || LOAD_BALANCERS.iter().any(|prefix| self.controller().starts_with(prefix))
    }

    pub(super) fn has_gateway_timeout(&self) -> bool {
        !WITHOUT_TIMEOUT.iter().any(|prefix| self.controller().starts_with(prefix))
    }
}

//! Body size and time-out of routes. An Ingress has no fields for them, so each controller reads its own annotations. An HTTPRoute has a
//! field for the time-out only.

use super::renderer::Renderer;
use crate::expose::Expose;
use crate::site::TrafficEntry;

/// Names of Ingress controllers in IngressClasses.
const INGRESS_NGINX: &str = "k8s.io/ingress-nginx";
const F5_NGINX: &str = "nginx.org/ingress-controller";
/// A prefix: Contour appends its namespace or its own name.
const CONTOUR: &str = "projectcontour.io/";

/// The annotations for all known controllers. A controller ignores the annotations of the others.
pub(super) fn ingress_annotations(expose: &Expose) -> Vec<(&'static str, String)> {
    let mut annotations = Vec::new();
    if let Some(bytes) = expose.max_body_bytes {
        let names = ["nginx.ingress.kubernetes.io/proxy-body-size", "nginx.org/client-max-body-size"];
        annotations.extend(names.map(|name| (name, bytes.to_string())));
    }
    if let Some(seconds) = expose.timeout_s {
        // ingress-nginx ignores a value with a unit.
        let without_unit = ["nginx.ingress.kubernetes.io/proxy-read-timeout", "nginx.ingress.kubernetes.io/proxy-send-timeout"];
        annotations.extend(without_unit.map(|name| (name, seconds.to_string())));
        let with_unit = ["nginx.org/proxy-read-timeout", "nginx.org/proxy-send-timeout", "projectcontour.io/response-timeout"];
        annotations.extend(with_unit.map(|name| (name, format!("{seconds}s"))));
    }
    annotations
}

impl Renderer<'_> {
    /// The settings of `network.expose` that have no effect in this cluster.
    pub(super) fn ignored_settings(&self) -> Vec<String> {
        let Some(expose) = self.class.template.expose.as_ref().filter(|_| !self.tenant.hostnames.is_empty()) else { return Vec::new() };
        let (entry, has_body_size, has_timeout) = match &self.site.entry {
            TrafficEntry::None if expose.https == Some(true) => {
                let cluster = &self.site.cluster;
                return vec![format!(
                    "hostnames get no route and no certificates, because cluster {cluster} has no entry: add --ingress or --gateway"
                )];
            }
            TrafficEntry::None => return Vec::new(),
            TrafficEntry::Gateway { .. } => ("the Gateway API".to_owned(), false, true),
            TrafficEntry::Ingress { class, .. } => {
                let by_name = [("nginx", INGRESS_NGINX), ("contour", CONTOUR)].into_iter().find(|(name, _)| class.contains(name));
                let controller = self.site.ingress_controller.as_deref().or(by_name.map(|(_, controller)| controller)).unwrap_or_default();
                let is_nginx = [INGRESS_NGINX, F5_NGINX].contains(&controller);
                (format!("the controller of IngressClass {class}"), is_nginx, is_nginx || controller.starts_with(CONTOUR))
            }
        };
        let mut warnings = Vec::new();
        for (field, is_ignored) in
            [("maxBodySize", expose.max_body_bytes.is_some() && !has_body_size), ("timeout", expose.timeout_s.is_some() && !has_timeout)]
        {
            let problem = format!("Roadstead knows no such setting for {entry}: set the limit in the controller");
            warnings.extend(is_ignored.then(|| format!("network.expose.{field} has no effect, because {problem}")));
        }
        if expose.https == Some(true) && self.site.issuer.is_none() {
            let cluster = &self.site.cluster;
            warnings.push(format!("hostnames get no certificates, because cluster {cluster} has no issuer: add --cluster-issuer NAME"));
        }
        warnings
    }
}

//! Finds out what the cluster's entry supports: which Ingress controller it is, and whether a Gateway can get listeners for HTTPS.

use roadstead_class::LISTENER_SET;

use super::cluster::KubeCluster;
use super::site::SiteSettings;

/// Stores the controller of the IngressClass as `--ingress-controller`. Returns a note if the cluster cannot serve issued certificates.
pub async fn detect(kube: &KubeCluster, site: &mut SiteSettings) -> Option<String> {
    if let Some((class, _)) = site.ingress.as_ref().filter(|_| site.ingress_controller.is_none()) {
        // A missing IngressClass is reported together with the other missing objects.
        let found = kube.read("networking.k8s.io/v1", "IngressClass", class).await.ok().flatten().unwrap_or_default();
        site.ingress_controller = found["spec"]["controller"].as_str().map(str::to_owned);
    }
    site.cluster_issuer.as_ref()?;
    if site.gateway.is_none() {
        return site.ingress.is_none().then(|| "--cluster-issuer has no effect: add --ingress or --gateway".to_owned());
    }
    let definition = kube.read("apiextensions.k8s.io/v1", "CustomResourceDefinition", "listenersets.gateway.networking.k8s.io").await;
    let (api_version, kind) = LISTENER_SET;
    matches!(definition, Ok(None)).then(|| {
        format!("the cluster serves no {kind} ({api_version}), so --cluster-issuer blocks tenants with hostnames: install Gateway API 1.5 or later")
    })
}

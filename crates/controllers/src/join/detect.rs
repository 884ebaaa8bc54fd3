//! Completes the settings of an agent with what its cluster shows.

use super::cluster::KubeCluster;
use super::names::IMAGE;
use super::needs::ClassNeeds;
use super::rights::NON_ROOT_CONSTRAINT;
use super::settings::AgentSettings;
use super::site::SiteSettings;
use super::{adjustments, controller, dns, entry, https, kubelet};
use crate::error::Error;

/// Completes the settings and the needs with what the cluster shows. Returns notes for the user.
///
/// # Errors
/// The API server returns an error, or a setting cannot be detected.
pub async fn detect(kube: &KubeCluster, settings: &mut AgentSettings, needed: &mut ClassNeeds) -> Result<Vec<String>, Error> {
    let notes = [
        find_openshift(kube, &mut settings.site).await,
        kubelet::find_folder(kube, &mut settings.moves).await?,
        entry::find_sources(kube, &mut settings.site).await,
        dns::find_cache(kube, &mut settings.site).await,
        https::check(kube, &settings.site).await,
    ];
    let of_controller = controller::detect(kube, &mut settings.site).await;
    kube.find_plurals(&mut needed.kinds).await?;
    let adjusted = adjustments::detect(kube, settings.image.as_deref().unwrap_or(IMAGE), &mut settings.site).await;
    Ok([adjusted].into_iter().chain(notes).flatten().chain(of_controller).collect())
}

async fn find_openshift(kube: &KubeCluster, site: &mut SiteSettings) -> Option<String> {
    if site.openshift {
        return None;
    }
    kube.read("rbac.authorization.k8s.io/v1", "ClusterRole", NON_ROOT_CONSTRAINT).await.ok()??;
    site.openshift = true;
    Some("the cluster is OpenShift, so the agent gets --openshift".to_owned())
}

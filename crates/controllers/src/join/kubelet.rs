//! Finds the folder in which a cluster's kubelets keep the volumes of pods. No API reports this folder. But every CSI driver registers itself in a
//! subfolder, so the DaemonSets of the drivers contain the path.

use std::collections::BTreeSet;

use k8s_openapi::api::apps::v1::DaemonSet;

use super::cluster::KubeCluster;
use super::moves::{CopySettings, KUBELET_FOLDER, absolute};
use crate::error::Error;

/// The subfolder in which the kubelet looks for drivers.
const REGISTRY: &str = "/plugins_registry";

/// Sets the folder if tenants may move and no flag names the folder. Returns a note for the user.
///
/// # Errors
/// The drivers use different folders, or the API server returns an error.
pub async fn find_folder(kube: &KubeCluster, settings: &mut CopySettings) -> Result<Option<String>, Error> {
    if !settings.is_allowed() || settings.kubelet_folder.is_some() {
        return Ok(None);
    }
    match Vec::from_iter(folders(&kube.daemon_sets().await?)).as_slice() {
        [] => Ok(Some(format!(
            "cannot detect the kubelets' folder without a CSI driver: if it is not {KUBELET_FOLDER}, add --kubelet-folder DIR"
        ))),
        [folder] if folder == KUBELET_FOLDER => Ok(None),
        [folder] => {
            settings.kubelet_folder = Some(folder.clone());
            Ok(Some(format!("the cluster's CSI drivers show that the kubelets' folder is {folder}")))
        }
        several => Err(Error::failed(format!("the cluster's CSI drivers use different folders of the kubelet: {}", several.join(", ")))
            .hint("add --kubelet-folder DIR with the kubelets' --root-dir")),
    }
}

fn folders(sets: &[DaemonSet]) -> BTreeSet<String> {
    let volumes = sets.iter().filter_map(|set| set.spec.as_ref()?.template.spec.as_ref()?.volumes.as_ref()).flatten();
    volumes.filter_map(|volume| absolute(volume.host_path.as_ref()?.path.trim_end_matches('/').strip_suffix(REGISTRY)?).ok()).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_the_registries_of_linux_nodes_show_the_folder() {
        let paths =
            ["/var/lib/k0s/kubelet/plugins_registry/", "/var/lib/k0s/kubelet/plugins_registry", "/var/log", "C:/kubelet/plugins_registry"];
        let volumes = paths.map(|path| json!({"name": "v", "hostPath": {"path": path}}));
        let set = json!({"spec": {"selector": {}, "template": {"spec": {"containers": [], "volumes": volumes}}}});
        assert_eq!(Vec::from_iter(folders(&[serde_json::from_value(set).unwrap()])), ["/var/lib/k0s/kubelet"]);
    }
}

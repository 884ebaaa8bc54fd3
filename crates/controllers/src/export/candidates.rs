//! Candidates: clusters that other cluster managers list in ClusterProfiles, and that have not joined this fleet.

use std::collections::BTreeMap;

use roadstead_api::v1;
use serde::Serialize;

use super::profile::{ClusterProfile, GROUP_LABEL};

/// A cluster that could join, as its ClusterProfile describes it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Candidate {
    /// Name of the profile.
    pub name: String,
    /// Namespace of the profile.
    pub namespace: String,
    /// Manager of the cluster.
    pub manager: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub display_name: String,
    /// Version of Kubernetes; empty if unknown.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub version: String,
    /// Condition of the control plane: `True`, `False` or `Unknown`.
    pub control_plane_healthy: String,
    /// All properties that the manager has written to the profile.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub properties: BTreeMap<String, String>,
}

/// The candidates, in the order of the profiles. A profile's cluster has already joined if a cluster of the fleet has the profile's name or
/// display name, or a UID that is the value of any property. Managers use different names for the property with the UID.
#[must_use]
pub fn candidates(profiles: &[ClusterProfile], clusters: &[v1::Cluster]) -> Vec<Candidate> {
    let joined = |profile: &ClusterProfile| {
        let names = [profile.metadata.name.as_deref().unwrap_or_default(), &profile.spec.display_name];
        clusters.iter().any(|cluster| {
            let uid = cluster.spec.as_ref().map_or("", |spec| spec.uid.as_str());
            let properties = profile.status.iter().flat_map(|status| &status.properties);
            names.contains(&cluster.name.as_str()) || (!uid.is_empty() && properties.into_iter().any(|property| property.value == uid))
        })
    };
    // Profiles with a group label were exported by a placement service, which has the cluster in its fleet.
    let foreign = profiles.iter().filter(|profile| profile.label(GROUP_LABEL).is_empty());
    foreign.filter(|profile| !joined(profile)).map(candidate).collect()
}

fn candidate(profile: &ClusterProfile) -> Candidate {
    let status = profile.status.clone().unwrap_or_default();
    Candidate {
        name: profile.metadata.name.clone().unwrap_or_default(),
        namespace: profile.metadata.namespace.clone().unwrap_or_default(),
        manager: profile.spec.cluster_manager.name.clone(),
        display_name: profile.spec.display_name.clone(),
        version: status.version.kubernetes,
        control_plane_healthy: profile.healthy().to_owned(),
        properties: status.properties.into_iter().map(|property| (property.name, property.value)).collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::super::profile::Property;
    use super::super::profile::tests::{cluster, written};
    use super::*;

    fn foreign(name: &str, uid: &str) -> ClusterProfile {
        let mut profile = written(name);
        profile.metadata.labels = None;
        profile.spec.cluster_manager.name = "fleet".into();
        profile.spec.display_name = String::new();
        let status = profile.status.get_or_insert_default();
        status.properties = vec![Property { name: "id.example.com".into(), value: uid.into() }];
        profile
    }

    #[test]
    fn candidates_are_clusters_of_other_managers_that_have_not_joined() {
        let profiles = [
            written("eu-1"),
            // Exported by another placement service.
            written("eu-2"),
            foreign("eu-3", "uid-of-eu-3"),
            // Has joined under the name eu-1: the UIDs are equal.
            foreign("production", "uid-of-eu-1"),
            // Has joined: the names are equal.
            foreign("eu-1", "another"),
        ];
        let found = candidates(&profiles, &[cluster("eu-1")]);
        assert_eq!(found.iter().map(|candidate| candidate.name.as_str()).collect::<Vec<_>>(), ["eu-3"]);
        let Candidate { manager, namespace, version, control_plane_healthy, .. } = &found[0];
        assert_eq!([manager, namespace, version, control_plane_healthy], ["fleet", "clusters", "v1.34.4", "True"]);
    }
}

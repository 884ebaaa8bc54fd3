//! The type ClusterProfile with the fields that Roadstead uses, and the conversion of a fleet's cluster to a profile.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use k8s_openapi::{Metadata, NamespaceResourceScope, Resource};
use roadstead_api::v1;
use serde::{Deserialize, Serialize, Serializer};

/// Label with the name of a cluster's manager. The spec contains this name too.
pub const MANAGER_LABEL: &str = "x-k8s.io/cluster-manager";
/// Label with the placement service's group, so that two services can share a namespace.
pub const GROUP_LABEL: &str = "roadstead.dev/group";

/// Type of the condition that says whether a cluster's control plane is healthy.
pub const HEALTHY: &str = "ControlPlaneHealthy";
/// Property with the UID of the namespace `kube-system`. The Kubernetes standard for cluster ids defines this name.
pub const UID: &str = "cluster.clusterset.k8s.io";
/// Property with the region.
pub const REGION: &str = "topology.kubernetes.io/region";

/// A ClusterProfile object. [`Resource`] is implemented by hand, because the derive macro needs a JSON schema of every Kubernetes type, and
/// these schemas double the compile time of the types.
#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
pub struct ClusterProfile {
    /// Name, namespace, labels.
    pub metadata: ObjectMeta,
    /// Display name and manager. The cluster manager writes them once.
    pub spec: ClusterProfileSpec,
    /// Absent until a cluster manager has written it.
    pub status: Option<ClusterProfileStatus>,
}

impl Resource for ClusterProfile {
    const API_VERSION: &'static str = "multicluster.x-k8s.io/v1alpha1";
    /// The API group that serves profiles.
    const GROUP: &'static str = "multicluster.x-k8s.io";
    const VERSION: &'static str = "v1alpha1";
    const KIND: &'static str = "ClusterProfile";
    const URL_PATH_SEGMENT: &'static str = "clusterprofiles";
    type Scope = NamespaceResourceScope;
}

impl Metadata for ClusterProfile {
    type Ty = ObjectMeta;

    fn metadata(&self) -> &ObjectMeta {
        &self.metadata
    }

    fn metadata_mut(&mut self) -> &mut ObjectMeta {
        &mut self.metadata
    }
}

impl Serialize for ClusterProfile {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        #[derive(Serialize)]
        #[serde(rename_all = "camelCase")]
        struct Manifest<'a> {
            api_version: &'a str,
            kind: &'a str,
            metadata: &'a ObjectMeta,
            spec: &'a ClusterProfileSpec,
            #[serde(skip_serializing_if = "Option::is_none")]
            status: Option<&'a ClusterProfileStatus>,
        }
        let manifest = Manifest {
            api_version: Self::API_VERSION,
            kind: Self::KIND,
            metadata: &self.metadata,
            spec: &self.spec,
            status: self.status.as_ref(),
        };
        manifest.serialize(serializer)
    }
}

/// Display name and manager of the cluster that a profile describes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ClusterProfileSpec {
    #[serde(default)]
    pub display_name: String,
    /// Manager of the cluster; immutable.
    #[serde(default)]
    pub cluster_manager: ClusterManager,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterManager {
    #[serde(default)]
    pub name: String,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterProfileStatus {
    /// Conditions: [`HEALTHY`], and conditions that other programs have written.
    #[serde(default)]
    pub conditions: Vec<Condition>,
    #[serde(default)]
    pub version: Version,
    #[serde(default)]
    pub properties: Vec<Property>,
}

/// One condition of a cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Condition {
    /// Type of the condition.
    #[serde(default, rename = "type")]
    pub kind: String,
    /// `True`, `False` or `Unknown`.
    #[serde(default)]
    pub status: String,
    /// Machine-readable reason, in one word.
    #[serde(default)]
    pub reason: String,
    /// Explanation for people.
    #[serde(default)]
    pub message: String,
    /// Time of the last change of `status` (RFC 3339).
    #[serde(default)]
    pub last_transition_time: String,
    /// Generation of the spec that the condition refers to.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
}

/// Versions of a cluster's software.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Version {
    /// Version of Kubernetes, as in `v1.34.4`.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub kubernetes: String,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Property {
    /// Name, at most 253 characters.
    pub name: String,
    /// Value. The oldest version of the ClusterProfile API allows 1 to 128 characters.
    pub value: String,
}

/// A cordoned or draining cluster counts as silent after this time without contact: the default of the policy's `silentAfter`.
const SILENT_AFTER_SECONDS: i64 = 60;
/// Maximum length of a property's value, in characters. All versions of the ClusterProfile API accept this length.
const MAX_VALUE: usize = 128;

impl ClusterProfile {
    /// The value of a property.
    #[must_use]
    pub fn property(&self, name: &str) -> Option<&str> {
        let properties = self.status.iter().flat_map(|status| &status.properties);
        properties.into_iter().find(|property| property.name == name).map(|property| property.value.as_str())
    }

    /// The condition of the control plane: `True`, `False` or `Unknown`.
    #[must_use]
    pub fn healthy(&self) -> &str {
        let conditions = self.status.iter().flat_map(|status| &status.conditions);
        conditions.into_iter().find(|condition| condition.kind == HEALTHY).map_or("Unknown", |condition| condition.status.as_str())
    }

    /// The value of a label; empty if the label does not exist.
    #[must_use]
    pub fn label(&self, name: &str) -> &str {
        self.metadata.labels.as_ref().and_then(|labels| labels.get(name)).map_or("", String::as_str)
    }
}

/// The profile of a cluster, without a status.
#[must_use]
pub fn profile(cluster: &v1::Cluster, namespace: &str, owner: &ProfileOwner) -> ClusterProfile {
    let manager = ClusterManager { name: owner.manager.clone() };
    let mut profile =
        ClusterProfile { spec: ClusterProfileSpec { display_name: cluster.name.clone(), cluster_manager: manager }, ..Default::default() };
    profile.metadata.name = Some(cluster.name.clone());
    let labels = [(MANAGER_LABEL, &owner.manager), (GROUP_LABEL, &owner.group)];
    profile.metadata.namespace = Some(namespace.to_owned());
    profile.metadata.labels = Some(labels.map(|(name, value)| (name.to_owned(), value.clone())).into());
    profile
}

/// The status of a cluster's profile. Keeps the conditions of other programs, and the transition time of an unchanged condition.
///
/// The status contains no usage figures, so a profile does not change when its cluster's tenants change.
#[must_use]
pub fn status(cluster: &v1::Cluster, before: Option<&ClusterProfileStatus>, now: &str) -> ClusterProfileStatus {
    let mut conditions = before.map(|before| before.conditions.clone()).unwrap_or_default();
    let (status, reason, message) = health(cluster);
    let at = conditions.iter().position(|condition| condition.kind == HEALTHY);
    let since =
        at.map(|at| &conditions[at]).filter(|condition| condition.status == status).map(|condition| &condition.last_transition_time);
    let condition = Condition {
        kind: HEALTHY.to_owned(),
        status: status.to_owned(),
        reason: reason.to_owned(),
        message: message.to_owned(),
        last_transition_time: since.map_or_else(|| now.to_owned(), Clone::clone),
        observed_generation: None,
    };
    match at {
        Some(at) => conditions[at] = condition,
        None => conditions.push(condition),
    }
    let kubernetes = cluster.status.as_ref().and_then(|status| status.info.as_ref()).map(|info| info.version.clone());
    ClusterProfileStatus { conditions, version: Version { kubernetes: kubernetes.unwrap_or_default() }, properties: properties(cluster) }
}

/// Status, reason and message of the condition [`HEALTHY`]. They follow from the last contact of the cluster's agent. Without contact, the
/// status is `Unknown`, never `False`.
fn health(cluster: &v1::Cluster) -> (&'static str, &'static str, &'static str) {
    let status = cluster.status.clone().unwrap_or_default();
    if !status.has_agent {
        return ("Unknown", "NoAgent", "No agent has reported this cluster yet.");
    }
    if status.fenced {
        return ("Unknown", "NotHeardSinceRestore", "Its agent has not reported since the placement service was restored from a backup.");
    }
    let silent = ("Unknown", "AgentSilent", "Its agent is not in contact with the placement service; its tenants may still run.");
    let well = ("True", "AgentInContact", "Its agent watches its API server and is in contact with the placement service.");
    let age = status.last_contact.and_then(|contact| contact.age);
    match status.state() {
        v1::ClusterState::Active | v1::ClusterState::Overfull => well,
        v1::ClusterState::Silent => silent,
        // These states hide whether the agent is silent, so the time of its last contact decides.
        v1::ClusterState::Cordoned | v1::ClusterState::Draining | v1::ClusterState::Unspecified => match age {
            Some(age) if age.seconds <= SILENT_AFTER_SECONDS => well,
            Some(_) => silent,
            None => ("Unknown", "ContactNotTold", "The time of its agent's last contact is not known at the moment."),
        },
    }
}

fn properties(cluster: &v1::Cluster) -> Vec<Property> {
    let spec = cluster.spec.clone().unwrap_or_default();
    let nodes = cluster.status.as_ref().and_then(|status| status.info.as_ref()).map(|info| info.nodes.to_string());
    let all = [
        (UID, spec.uid),
        ("topology.kubernetes.io/zone", spec.zones.join(",")),
        (REGION, spec.region),
        ("roadstead.dev/nodes", nodes.unwrap_or_default()),
        ("roadstead.dev/pool", spec.pool),
        ("roadstead.dev/provider", spec.provider),
        ("roadstead.dev/residency", spec.residency),
        ("roadstead.dev/tenant-cap", spec.tenant_cap.to_string()),
    ];
    let present = all.into_iter().filter(|(_, value)| !value.is_empty());
    present.map(|(name, value)| Property { name: name.to_owned(), value: value.chars().take(MAX_VALUE).collect() }).collect()
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    pub(crate) fn cluster(name: &str) -> v1::Cluster {
        let spec = v1::ClusterSpec {
            uid: format!("uid-of-{name}"),
            provider: "own".into(),
            region: "eu-central".into(),
            zones: vec!["a".into(), "b".into()],
            pool: "home".into(),
            tenant_cap: 1000,
            ..Default::default()
        };
        let info = v1::ClusterInfo { version: "v1.34.4".into(), nodes: 5, ready_nodes: 4, ..Default::default() };
        let mut status =
            v1::ClusterStatus { has_agent: true, info: Some(info), tenants: 17, dominant_share_ppm: 420_000, ..Default::default() };
        status.set_state(v1::ClusterState::Active);
        v1::Cluster { name: name.into(), spec: Some(spec), status: Some(status), ..Default::default() }
    }

    pub(crate) fn owner() -> ProfileOwner {
        ProfileOwner { manager: "roadstead".into(), group: "0a0b".into() }
    }

    /// The profile of [`cluster`], as the API server returns it.
    pub(crate) fn written(name: &str) -> ClusterProfile {
        let mut profile = profile(&cluster(name), "clusters", &owner());
        profile.status = Some(status(&cluster(name), None, "2026-01-01T00:00:00Z"));
        profile.metadata.uid = Some(format!("profile-{name}"));
        profile.metadata.resource_version = Some("7".into());
        profile
    }

    #[test]
    fn a_profile_does_not_change_with_the_use_of_its_cluster() {
        let (mut busy, before) = (cluster("eu-1"), written("eu-1").status.unwrap());
        let status_of_busy = busy.status.as_mut().unwrap();
        (status_of_busy.tenants, status_of_busy.dominant_share_ppm, status_of_busy.shards) = (900, 990_000, 9);
        status_of_busy.info.as_mut().unwrap().ready_nodes = 3;
        assert_eq!(status(&busy, Some(&before), "2027-01-01T00:00:00Z"), before);
    }

    #[test]
    fn a_silent_agent_means_unknown_and_the_transition_time_is_kept() {
        let (mut cluster, before) = (cluster("eu-1"), written("eu-1").status.unwrap());
        assert_eq!((before.conditions[0].status.as_str(), before.version.kubernetes.as_str()), ("True", "v1.34.4"));
        cluster.status.as_mut().unwrap().set_state(v1::ClusterState::Silent);
        let silent = status(&cluster, Some(&before), "2026-02-02T00:00:00Z");
        assert_eq!(silent.conditions[0].status, "Unknown");
        assert_eq!(silent.conditions[0].last_transition_time, "2026-02-02T00:00:00Z");
        assert_eq!(status(&cluster, Some(&silent), "2026-03-03T00:00:00Z"), silent);
        let present = cluster.status.as_mut().unwrap();
        (present.has_agent, present.info) = (false, None);
        let never = status(&cluster, Some(&silent), "2026-03-03T00:00:00Z");
        assert_eq!((never.conditions[0].reason.as_str(), never.version.kubernetes.as_str()), ("NoAgent", ""));
        // The status was `Unknown` before, too, so the transition time stays.
        assert_eq!(never.conditions[0].last_transition_time, "2026-02-02T00:00:00Z");
    }

    #[test]
    fn health_of_a_cordoned_cluster_follows_its_last_contact() {
        let mut cordoned = cluster("eu-1");
        let present = cordoned.status.as_mut().unwrap();
        present.set_state(v1::ClusterState::Cordoned);
        let found = [Some(3), Some(600), None].map(|seconds| {
            let age = seconds.map(|seconds| prost_types::Duration { seconds, nanos: 0 });
            cordoned.status.as_mut().unwrap().last_contact = age.map(|age| v1::Contact { time: None, age: Some(age) });
            health(&cordoned).1
        });
        assert_eq!(found, ["AgentInContact", "AgentSilent", "ContactNotTold"]);
    }

    #[test]
    fn conditions_of_other_programs_are_kept() {
        let mut before = written("eu-1").status.unwrap();
        before.conditions.insert(0, Condition { kind: "Joined".into(), status: "True".into(), ..Default::default() });
        let after = status(&cluster("eu-1"), Some(&before), "2027-01-01T00:00:00Z");
        assert_eq!(after, before);
    }

    #[test]
    fn every_property_has_a_valid_length() {
        let mut wide = cluster("eu-1");
        wide.spec.as_mut().unwrap().zones = (0..99).map(|zone| format!("zone-{zone}")).collect();
        for property in properties(&wide) {
            assert!((1..=MAX_VALUE).contains(&property.value.chars().count()), "{property:?}");
        }
        let bare = v1::Cluster {
            name: "eu-2".into(),
            spec: Some(v1::ClusterSpec { region: "eu".into(), ..Default::default() }),
            ..Default::default()
        };
        assert!(properties(&bare).iter().all(|property| !property.value.is_empty()));
    }
}

/// The manager and the placement service that own a set of profiles.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProfileOwner {
    /// Name of the manager.
    pub manager: String,
    /// Id of the placement service's group of replicas.
    pub group: String,
}

//! Compares the clusters of the placement service with the existing profiles, and decides which profiles to create, change and delete.

use std::collections::{BTreeMap, BTreeSet};

use roadstead_api::v1;

use super::profile::{ClusterProfile, GROUP_LABEL, MANAGER_LABEL, ProfileOwner, UID, profile, status};

impl ProfileOwner {
    /// Whether a profile belongs to this manager and this placement service.
    fn has(&self, profile: &ClusterProfile) -> bool {
        self.manages(profile) && profile.label(GROUP_LABEL) == self.group
    }

    fn manages(&self, profile: &ClusterProfile) -> bool {
        profile.spec.cluster_manager.name == self.manager && profile.label(MANAGER_LABEL) == self.manager
    }

    /// Whether this owner may write the existing profile of a cluster. A recovered service has a new group id, so it recognises its earlier
    /// profiles by the UIDs of their clusters.
    fn may_write(&self, profile: &ClusterProfile, cluster: &v1::Cluster) -> bool {
        let uid = cluster.spec.as_ref().map_or("", |spec| spec.uid.as_str());
        self.has(profile) || (self.manages(profile) && !uid.is_empty() && profile.property(UID) == Some(uid))
    }
}

/// What to do with one profile.
#[derive(Clone, Debug, PartialEq)]
pub enum Step {
    /// Create a profile that does not exist.
    Create(Box<ClusterProfile>),
    /// Change an outdated profile of this owner. The new profile contains the resource version that was read.
    Change(Box<ClusterProfile>),
    /// Leave an up-to-date profile of this owner unchanged.
    Keep(Box<ClusterProfile>),
    /// Leave a profile of another owner unchanged.
    Foreign {
        /// Name of the profile.
        name: String,
        /// Manager that the profile names.
        manager: String,
        /// Placement service that the profile names, if any.
        group: String,
    },
    /// Delete a profile of this owner whose cluster was removed, unless the profile has changed since it was read.
    Delete {
        /// Name of the profile.
        name: String,
        /// UID of the profile.
        uid: String,
        /// Resource version of the profile.
        version: String,
    },
}

/// The steps for all profiles, by name. `clusters` are all clusters of the placement service, `profiles` all profiles in the namespace.
///
/// After a restore, no profile is deleted until every cluster's agent has reported. Before that, the service does not know clusters that
/// were declared after the backup.
#[must_use]
pub fn plan(clusters: &[v1::Cluster], profiles: &[ClusterProfile], namespace: &str, owner: &ProfileOwner, now: &str) -> Vec<Step> {
    let there: BTreeMap<&str, &ClusterProfile> =
        profiles.iter().map(|profile| (profile.metadata.name.as_deref().unwrap_or_default(), profile)).collect();
    let mut steps: Vec<Step> =
        clusters.iter().map(|cluster| one(cluster, there.get(cluster.name.as_str()).copied(), namespace, owner, now)).collect();
    let fenced = clusters.iter().any(|cluster| cluster.status.as_ref().is_some_and(|status| status.fenced));
    let known: BTreeSet<&str> = clusters.iter().map(|cluster| cluster.name.as_str()).collect();
    let gone = there.iter().filter(|(name, profile)| !fenced && !known.contains(*name) && owner.has(profile));
    steps.extend(gone.map(|(name, profile)| Step::Delete {
        name: (*name).to_owned(),
        uid: profile.metadata.uid.clone().unwrap_or_default(),
        version: profile.metadata.resource_version.clone().unwrap_or_default(),
    }));
    steps
}

fn one(cluster: &v1::Cluster, there: Option<&ClusterProfile>, namespace: &str, owner: &ProfileOwner, now: &str) -> Step {
    let mut wanted = profile(cluster, namespace, owner);
    wanted.status = Some(status(cluster, there.and_then(|there| there.status.as_ref()), now));
    let Some(there) = there else { return Step::Create(Box::new(wanted)) };
    if !owner.may_write(there, cluster) {
        let manager = there.spec.cluster_manager.name.clone();
        return Step::Foreign { name: cluster.name.clone(), manager, group: there.label(GROUP_LABEL).to_owned() };
    }
    let labelled = [MANAGER_LABEL, GROUP_LABEL].iter().all(|label| there.label(label) == wanted.label(label));
    wanted.metadata.resource_version.clone_from(&there.metadata.resource_version);
    let same = labelled && there.spec == wanted.spec && there.status == wanted.status;
    if same { Step::Keep(Box::new(wanted)) } else { Step::Change(Box::new(wanted)) }
}

#[cfg(test)]
mod tests {
    use super::super::profile::tests::{cluster, owner, written};
    use super::*;

    const NOW: &str = "2026-06-06T00:00:00Z";

    fn steps(clusters: &[v1::Cluster], profiles: &[ClusterProfile]) -> Vec<Step> {
        plan(clusters, profiles, "clusters", &owner(), NOW)
    }

    #[test]
    fn a_new_clusters_profile_is_created_once() {
        let steps_at_first = steps(&[cluster("eu-1")], &[]);
        let [Step::Create(made)] = &steps_at_first[..] else { panic!("{steps_at_first:?}") };
        assert_eq!((made.label(MANAGER_LABEL), made.healthy()), ("roadstead", "True"));
        let after = steps(&[cluster("eu-1")], &[written("eu-1")]);
        assert!(matches!(&after[..], [Step::Keep(_)]), "{after:?}");
    }

    #[test]
    fn a_manual_change_is_reverted_with_the_version_that_was_read() {
        let mut edited = written("eu-1");
        edited.spec.display_name = "mine".into();
        let changed = steps(&[cluster("eu-1")], &[edited]);
        let [Step::Change(wanted)] = &changed[..] else { panic!("{changed:?}") };
        assert_eq!((wanted.metadata.resource_version.as_deref(), wanted.spec.display_name.as_str()), (Some("7"), "eu-1"));
    }

    #[test]
    fn profiles_of_other_owners_are_neither_written_nor_deleted() {
        let other = |name: &str, change: &dyn Fn(&mut ClusterProfile)| {
            let mut profile = written(name);
            change(&mut profile);
            profile.status = None;
            profile
        };
        let labels = |profile: &mut ClusterProfile, label: &str, value: &str| {
            profile.metadata.labels.get_or_insert_default().insert(label.into(), value.into());
        };
        let others: [&dyn Fn(&mut ClusterProfile); 4] = [
            &|profile| profile.spec.cluster_manager.name = "karmada".into(),
            &|profile| labels(profile, MANAGER_LABEL, "karmada"),
            &|profile| labels(profile, GROUP_LABEL, "another"),
            &|profile| profile.metadata.labels = None,
        ];
        for change in others {
            let (same_name, another_name) = (other("eu-1", change), other("eu-9", change));
            let found = steps(&[cluster("eu-1")], &[same_name, another_name]);
            assert!(matches!(&found[..], [Step::Foreign { name, .. }] if name == "eu-1"), "{found:?}");
        }
    }

    #[test]
    fn the_profile_of_a_removed_cluster_is_deleted_with_the_version_that_was_read() {
        let found = steps(&[cluster("eu-1")], &[written("eu-1"), written("eu-2")]);
        let delete = Step::Delete { name: "eu-2".into(), uid: "profile-eu-2".into(), version: "7".into() };
        assert!(found.contains(&delete) && found.len() == 2, "{found:?}");
    }

    #[test]
    fn nothing_is_deleted_until_all_agents_have_reported_after_a_restore() {
        let mut waits = cluster("eu-1");
        waits.status.as_mut().unwrap().fenced = true;
        let found = steps(&[waits], &[written("eu-1"), written("eu-2")]);
        let [Step::Change(wanted)] = &found[..] else { panic!("{found:?}") };
        assert_eq!(wanted.healthy(), "Unknown");
    }

    #[test]
    fn a_recovered_service_takes_over_the_profiles_of_its_clusters() {
        let mut recovered = owner();
        recovered.group = "new".into();
        let found = plan(&[cluster("eu-1")], &[written("eu-1"), written("eu-2")], "clusters", &recovered, NOW);
        let [Step::Change(wanted)] = &found[..] else { panic!("{found:?}") };
        assert_eq!(wanted.label(GROUP_LABEL), "new");
        // The profile belongs to a cluster with the same name but another UID, so the service does not take over the profile.
        let mut another = cluster("eu-1");
        another.spec.as_mut().unwrap().uid = "another".into();
        let found = plan(&[another], &[written("eu-1")], "clusters", &recovered, NOW);
        assert!(matches!(&found[..], [Step::Foreign { .. }]), "{found:?}");
    }
}

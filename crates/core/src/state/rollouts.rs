//! Queries about roll-outs, and the upkeep of their records.

use super::State;
use crate::model::rollout::{FailedVersion, Member, RolledOut, Rollout};
use crate::model::{Name, TenantId};

impl State {
    /// Whether a tenant's class or version has changed, and its agent has not reported it as ready since. Its flag `running` is then about
    /// the earlier version.
    #[must_use]
    pub fn has_untried_version(&self, id: TenantId) -> bool {
        self.records.untried_versions.get(&id).is_some()
    }

    /// The latest roll-out of a class.
    #[must_use]
    pub fn rollout_of(&self, class: &str) -> Option<&Rollout> {
        self.records.rollouts.get(class)
    }

    /// The latest roll-out of every class, sorted by class.
    pub fn rollouts(&self) -> impl Iterator<Item = &Rollout> {
        self.records.rollouts.values()
    }

    /// The members of a class's roll-out, sorted by uid. Their tenants may have been deleted since.
    pub fn members_of<'a>(&'a self, class: &Name) -> impl Iterator<Item = (TenantId, &'a Member)> + use<'a> {
        let keys = (class.clone(), TenantId(0))..=(class.clone(), TenantId(u64::MAX));
        self.records.rollout_members.between(keys).map(|((_, id), member)| (*id, member))
    }

    /// One member of a class's roll-out.
    #[must_use]
    pub fn member_of(&self, class: &Name, id: TenantId) -> Option<&Member> {
        self.records.rollout_members.get(&(class.clone(), id))
    }

    /// The record of a tenant that has its version from a roll-out.
    #[must_use]
    pub fn rolled_out(&self, id: TenantId) -> Option<&RolledOut> {
        self.records.rolled_out.get(&id)
    }

    /// Every tenant that has its version from a roll-out, sorted by uid.
    pub(crate) fn all_rolled_out(&self) -> impl Iterator<Item = (TenantId, &RolledOut)> {
        self.records.rolled_out.iter().map(|(id, rolled)| (*id, rolled))
    }

    /// The stored record of a failed version. [`crate::rules::rollout::has_failed`] also considers the latest roll-out.
    pub(crate) fn failed_version(&self, class: &Name, version: &str) -> Option<&FailedVersion> {
        self.records.failed_versions.get(&(class.clone(), version.to_owned()))
    }

    /// The stored records of a class's failed versions.
    pub(crate) fn failed_versions_of<'a>(&'a self, class: &'a Name) -> impl Iterator<Item = (&'a str, &'a FailedVersion)> {
        let of_class = self.records.failed_versions.iter().filter(move |((of, _), _)| of == class);
        of_class.map(|((_, version), failed)| (version.as_str(), failed))
    }

    pub(crate) fn put_member(&mut self, class: &Name, id: TenantId, member: Member) {
        self.records.rollout_members.insert((class.clone(), id), member);
    }

    /// Removes the roll-out of a class with its members.
    pub(crate) fn remove_rollout(&mut self, class: &Name) {
        let members: Vec<TenantId> = self.members_of(class).map(|(id, _)| id).collect();
        for id in members {
            self.records.rollout_members.remove(&(class.clone(), id));
        }
        self.records.released_sleepers.remove(class);
        self.records.rollouts.remove(class);
    }

    /// Checks that the records of roll-outs refer to existing objects.
    pub(super) fn check_rollouts(&self, problems: &mut Vec<String>) {
        if self.rollouts().map(|rollout| self.members_of(&rollout.class).count()).sum::<usize>() != self.records.rollout_members.len() {
            problems.push("a member of a roll-out that does not exist".to_owned());
        }
        for rollout in self.rollouts().filter(|rollout| !rollout.state.has_ended()) {
            if self.class(rollout.class.as_str(), &rollout.version).is_none() {
                problems.push(format!("the version of the roll-out of class {} does not exist", rollout.class));
            }
        }
        for ((class, version), _) in self.records.failed_versions.iter() {
            if self.class(class.as_str(), version).is_none() {
                problems.push(format!("the failed version {class}@{version} does not exist"));
            }
        }
        for (id, rolled) in self.all_rolled_out() {
            if self.tenant_by_id(id).is_none_or(|tenant| rolled.replaced.contains(&tenant.spec.version)) {
                problems.push(format!("replaced versions of tenant {id}"));
            }
        }
    }
}

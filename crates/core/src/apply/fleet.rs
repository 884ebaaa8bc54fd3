//! Commands about pools, class versions and the policy.

use std::sync::Arc;

use super::Change;
use super::applier::{Applier, CommandResult};
use crate::model::capacity::Cloud;
use crate::model::migration::OldCopy;
use crate::model::{
    ClassVersion, Done, EgressPrice, Kind, MovePolicy, Name, Policy, PolicySpec, Pool, PoolSpec, Revision, expect, in_use, not_found,
};
use crate::rules::{check_class_version, check_cloud, check_egress, check_move_policy, check_no_orders, check_policy, check_pool, rollout};

impl Applier<'_> {
    pub(super) fn put_pool(&mut self, spec: &PoolSpec, expected: Option<Revision>) -> CommandResult {
        let egress = self.state.egress_price(&spec.name);
        self.put_priced_pool(spec, egress, expected)
    }

    pub(super) fn put_priced_pool(&mut self, spec: &PoolSpec, egress: EgressPrice, expected: Option<Revision>) -> CommandResult {
        let cloud = self.state.cloud(&spec.name).cloned();
        self.put_whole_pool(spec, egress, cloud, expected)
    }

    pub(super) fn put_whole_pool(
        &mut self,
        spec: &PoolSpec,
        egress: EgressPrice,
        cloud: Option<Arc<Cloud>>,
        expected: Option<Revision>,
    ) -> CommandResult {
        check_pool(spec)?;
        check_cloud(self.state, spec, cloud.as_deref())?;
        let name = spec.name.as_str();
        let known = self.state.egress_price(&spec.name);
        if known != egress {
            check_egress(self.state, egress)?;
        }
        let before = self.state.pool(name).cloned();
        let changed = before.as_ref().map_or_else(Revision::default, |pool| pool.changed);
        expect(expected, changed, Kind::Pool, name)?;
        if before.as_ref().is_some_and(|pool| pool.spec == *spec) && known == egress && self.state.cloud(&spec.name) == cloud.as_ref() {
            return Ok(Done::Changed { revision: changed });
        }
        let created = before.as_ref().map_or(self.revision(), |pool| pool.created);
        let after = Arc::new(Pool { spec: spec.clone(), created, changed: self.revision() });
        self.state.put_pool(after.clone());
        if egress == EgressPrice::default() {
            self.state.records.egress_prices.remove(&spec.name);
        } else {
            self.state.records.egress_prices.insert(spec.name.clone(), Arc::new(egress));
        }
        self.changes.push(Change::Pool { before, after: Some(after), egress, cloud: cloud.clone() });
        self.keep_cloud(&spec.name, cloud);
        Ok(self.done())
    }

    pub(super) fn delete_pool(&mut self, name: &Name) -> CommandResult {
        if self.state.pool(name.as_str()).is_none() {
            return Err(not_found(Kind::Pool, name.as_str()));
        }
        if let Some(cluster) = self.state.clusters().find(|cluster| cluster.spec.pool == *name) {
            return Err(in_use(Kind::Pool, name.as_str(), format!("cluster {:?} belongs to it", cluster.spec.name.as_str())));
        }
        check_no_orders(self.state, name)?;
        let (egress, cloud) = (self.state.egress_price(name), self.state.cloud(name).cloned());
        let before = self.state.remove_pool(name);
        self.changes.push(Change::Pool { before, after: None, egress, cloud });
        Ok(self.done())
    }

    pub(super) fn put_class(&mut self, class: &ClassVersion) -> CommandResult {
        check_class_version(class)?;
        if let Some(known) = self.state.class(class.name.as_str(), &class.version) {
            let same = ClassVersion { created: known.created, ..class.clone() } == **known;
            let name = format!("{}@{}", class.name, class.version);
            return if same {
                Ok(Done::Changed { revision: known.created })
            } else {
                Err(in_use(Kind::Class, &name, "a version's content is immutable; make a new version"))
            };
        }
        let after = Arc::new(ClassVersion { created: self.revision(), ..class.clone() });
        self.state.put_class(after.clone());
        self.changes.push(Change::Class { before: None, after: Some(after) });
        Ok(self.done())
    }

    pub(super) fn delete_class(&mut self, name: &Name, version: &str) -> CommandResult {
        let full = format!("{name}@{version}");
        if self.state.class(name.as_str(), version).is_none() {
            return Err(not_found(Kind::Class, &full));
        }
        let tenants = self.state.class_use(name.as_str(), version);
        if tenants > 0 {
            return Err(in_use(Kind::Class, &full, format!("{tenants} tenants use it; update or delete them first")));
        }
        let renders_it = |copy: &OldCopy| copy.spec.class == *name && copy.spec.version == version;
        if let Some(tenant) = self.state.tenants_with_old_copies().find(|tenant| tenant.old_copies.iter().any(renders_it)) {
            let tenant = &tenant.spec.name;
            let problem =
                format!("an old copy of tenant {tenant} uses it; wait for its soak time, or run `roadstead migration finish {tenant}`");
            return Err(in_use(Kind::Class, &full, problem));
        }
        rollout::check_no_rollout(self.state, name)?;
        let before = self.state.remove_class(name, version);
        self.state.records.failed_versions.remove(&(name.clone(), version.to_owned()));
        if self.state.classes().all(|class| class.name != *name) {
            self.state.records.restarts.remove(name);
            self.state.remove_rollout(name);
        }
        self.changes.push(Change::Class { before, after: None });
        Ok(self.done())
    }

    pub(super) fn put_policy(&mut self, spec: &PolicySpec, expected: Option<Revision>) -> CommandResult {
        check_policy(spec)?;
        let before = self.state.policy().clone();
        expect(expected, before.changed, Kind::Policy, "default")?;
        if before.spec == *spec {
            return Ok(Done::Changed { revision: before.changed });
        }
        self.keep_policy(spec);
        Ok(self.done())
    }

    pub(super) fn put_whole_policy(&mut self, spec: &PolicySpec, moves: &MovePolicy, expected: Option<Revision>) -> CommandResult {
        check_policy(spec)?;
        check_move_policy(self.state, moves)?;
        let before = self.state.policy().clone();
        expect(expected, before.changed, Kind::Policy, "default")?;
        if before.spec == *spec && self.state.move_policy() == moves {
            return Ok(Done::Changed { revision: before.changed });
        }
        self.state.records.move_policy.insert((), Arc::new(moves.clone()));
        self.keep_policy(spec);
        Ok(self.done())
    }

    pub(super) fn keep_policy(&mut self, spec: &PolicySpec) {
        let after = Arc::new(Policy { spec: spec.clone(), changed: self.revision() });
        self.state.set_policy(after.clone());
        let (moves, plans) = (Arc::new(self.state.move_policy().clone()), Arc::new(self.state.plan_policy().clone()));
        self.changes.push(Change::Policy { after, moves, plans });
    }
}

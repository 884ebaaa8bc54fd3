//! Commands about pools, class versions and the policy.

use std::sync::Arc;

use super::Change;
use super::applier::{Applier, CommandResult};
use crate::model::migration::OldCopy;
use crate::model::spare::Retired;
use crate::model::{
    ClassVersion, Done, EgressPrice, Kind, Name, Policy, PolicySpec, Pool, PutPolicy, PutPool, Revision, expect, in_use, not_found,
};
use crate::rules::{check_class_version, check_no_orders, check_policy, check_pool, rollout, spare};

impl Applier<'_> {
    pub(super) fn put_pool(&mut self, request: PutPool<'_>) -> CommandResult {
        let (PutPool { spec, expected, .. }, name) = (request, &request.spec.name);
        let known = (self.state.egress_price(name), self.state.cloud(name));
        let (egress, cloud) = (request.egress.unwrap_or(known.0), request.cloud.unwrap_or(known.1));
        // The pool's new spec must also suit cloud settings that are kept.
        check_pool(self.state, PutPool { egress: (egress != known.0).then_some(egress), cloud: Some(cloud), ..request })?;
        let before = self.state.pool(name.as_str()).cloned();
        let changed = before.as_ref().map_or_else(Revision::default, |pool| pool.changed);
        expect(expected, changed, Kind::Pool, name.as_str())?;
        if before.as_ref().is_some_and(|pool| pool.spec == *spec) && known == (egress, cloud) {
            return Ok(Done::Changed { revision: changed });
        }
        let created = before.as_ref().map_or(self.revision(), |pool| pool.created);
        let (after, cloud) = (Arc::new(Pool { spec: spec.clone(), created, changed: self.revision() }), cloud.cloned().map(Arc::new));
        self.state.put_pool(after.clone());
        self.state.records.egress_prices.set(name.clone(), Some(egress).filter(|price| *price != EgressPrice::default()));
        self.changes.push(Change::Pool { before, after: Some(after), egress, cloud: cloud.clone() });
        self.keep_cloud(name, cloud);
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
        let (egress, cloud) = (self.state.egress_price(name), self.state.records.clouds.shared(name));
        let before = self.state.remove_pool(name);
        self.changes.push(Change::Pool { before, after: None, egress, cloud });
        Ok(self.done())
    }

    pub(super) fn put_class(&mut self, class: &ClassVersion) -> CommandResult {
        check_class_version(class)?;
        spare::check_class(self.state, class)?;
        if let Some(known) = self.state.class(class.name.as_str(), &class.version) {
            let same = ClassVersion { created: known.created, ..class.clone() } == **known;
            let name = format!("{}@{}", class.name, class.version);
            return if same {
                let revision = known.created;
                self.state.records.retired_versions.remove(&(class.name.clone(), class.version.clone()));
                Ok(Done::Changed { revision })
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
        let spares = spare::count_with(self.state, name, version);
        let tenants = self.state.class_use(name.as_str(), version) - spares;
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
        if spares > 0 {
            // The leader purges the spares, and then repeats the command.
            self.state.records.retired_versions.insert((name.clone(), version.to_owned()), Retired::V1);
            return Ok(self.done());
        }
        let before = self.state.remove_class(name, version);
        self.state.records.failed_versions.remove(&(name.clone(), version.to_owned()));
        if self.state.classes().all(|class| class.name != *name) {
            self.state.records.restarts.remove(name);
            self.state.records.class_stops.remove(name);
            self.state.remove_rollout(name);
        }
        self.changes.push(Change::Class { before, after: None });
        Ok(self.done())
    }

    pub(super) fn put_policy(&mut self, request: PutPolicy<'_>) -> CommandResult {
        check_policy(self.state, request)?;
        let (PutPolicy { spec, moves, plans, expected }, before) = (request, self.state.policy());
        expect(expected, before.changed, Kind::Policy, "default")?;
        let spec = PolicySpec { usage_months: spec.usage_months.or(before.spec.usage_months), ..spec.clone() };
        let has_same_sections =
            moves.is_none_or(|moves| moves == self.state.move_policy()) && plans.is_none_or(|plans| plans == self.state.plan_policy());
        if before.spec == spec && has_same_sections {
            return Ok(Done::Changed { revision: before.changed });
        }
        if let Some(moves) = moves {
            self.state.records.move_policy.insert((), moves.clone());
        }
        if let Some(plans) = plans {
            self.state.records.plan_policy.insert((), plans.clone());
        }
        let after = Arc::new(Policy { spec, changed: self.revision() });
        self.state.set_policy(after.clone());
        let (all_moves, all_plans) = (Arc::new(self.state.move_policy().clone()), Arc::new(self.state.plan_policy().clone()));
        self.changes.push(Change::Policy { after, moves: all_moves, plans: all_plans });
        if plans.is_some() {
            self.end_turned_off_plans();
        }
        Ok(self.done())
    }
}

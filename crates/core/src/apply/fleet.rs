//! Commands about pools, class versions and the policy.

use std::sync::Arc;

use super::capacity::{check_cloud, check_no_orders};
use super::{Applier, Change, CommandResult, expect, in_use, invalid, not_found};
use crate::capacity::Cloud;
use crate::class::{ClassVersion, MAX_TEMPLATE_BYTES, MAX_VERSION_LEN};
use crate::command::{Done, FeatureLevel, Kind, Rejection};
use crate::id::{Name, Revision};
use crate::policy::{MovePolicy, MovesAtOnce, Policy, PolicySpec};
use crate::pool::{EgressPrice, Pool, PoolSpec};
use crate::resources::{MAX_QUANTITY, PodSize};
use crate::state::State;
use crate::time::Millis;

/// The shortest allowed `request_window`. With a shorter window, a retry after a fail-over would be refused.
const MIN_REQUEST_WINDOW: Millis = Millis::from_secs(60);
/// The smallest allowed `max_requests`.
const MIN_REQUESTS: u32 = 1000;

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
        let renders_it = |copy: &crate::migration::OldCopy| copy.spec.class == *name && copy.spec.version == version;
        if let Some(tenant) = self.state.tenants_with_old_copies().find(|tenant| tenant.old_copies.iter().any(renders_it)) {
            let tenant = &tenant.spec.name;
            let problem =
                format!("an old copy of tenant {tenant} uses it; wait for its soak time, or run `roadstead migration finish {tenant}`");
            return Err(in_use(Kind::Class, &full, problem));
        }
        super::rollout::check_no_rollout(self.state, name)?;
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

pub(crate) fn check_pool(spec: &PoolSpec) -> Result<(), Rejection> {
    if spec.price_micros > crate::resources::MAX_QUANTITY {
        return Err(invalid("spec.price_micros", format!("must be at most {}", crate::resources::MAX_QUANTITY)));
    }
    Ok(())
}

/// Rejects a price for traffic if it is too high, or if the feature level does not support such prices yet.
pub(crate) fn check_egress(state: &State, egress: EgressPrice) -> Result<(), Rejection> {
    if state.level() < FeatureLevel::MIGRATION {
        return Err(invalid("spec.egress_price_micros", "not every replica can move tenants yet; upgrade all replicas first"));
    }
    if egress.0 > MAX_QUANTITY {
        return Err(invalid("spec.egress_price_micros", format!("must be at most {MAX_QUANTITY}")));
    }
    Ok(())
}

/// Rejects policy values that would break the service.
pub(crate) fn check_policy(spec: &PolicySpec) -> Result<(), Rejection> {
    if spec.request_window < MIN_REQUEST_WINDOW {
        return Err(invalid("spec.request_window", format!("must be at least {} s", MIN_REQUEST_WINDOW.0 / 1000)));
    }
    if spec.max_requests < MIN_REQUESTS {
        return Err(invalid("spec.max_requests", format!("must be at least {MIN_REQUESTS}")));
    }
    if spec.silent_after.0 == 0 {
        return Err(invalid("spec.silent_after", "must be more than 0"));
    }
    if spec.pending_tries_per_batch == 0 {
        return Err(invalid("spec.pending_tries_per_batch", "must be at least 1"));
    }
    Ok(())
}

/// Rejects limits that would let no tenant move.
pub(crate) fn check_move_policy(state: &State, policy: &MovePolicy) -> Result<(), Rejection> {
    if state.level() < FeatureLevel::MIGRATION {
        return Err(invalid("spec.moves", "not every replica can move tenants yet; upgrade all replicas first"));
    }
    let MovesAtOnce { fleet, cluster, shard, link } = policy.at_once;
    match [("fleet", fleet), ("cluster", cluster), ("shard", shard), ("link", link)].into_iter().find(|(_, limit)| *limit == 0) {
        Some((name, _)) => Err(invalid(&format!("spec.moves.at_once.{name}"), "must be at least 1")),
        None => Ok(()),
    }
}

/// Checks a class version. These checks do not need the state.
pub(crate) fn check_class_version(class: &ClassVersion) -> Result<(), Rejection> {
    if class.version.is_empty() || class.version.len() > MAX_VERSION_LEN {
        return Err(invalid("spec.version", format!("must have 1 to {MAX_VERSION_LEN} characters")));
    }
    let bytes = class.template.len() + class.values_schema.len();
    if bytes > MAX_TEMPLATE_BYTES {
        return Err(invalid("spec", format!("template and schema have {bytes} bytes, at most {MAX_TEMPLATE_BYTES} are allowed")));
    }
    if class.requests.total.to_array().iter().any(|amount| *amount > MAX_QUANTITY) {
        return Err(invalid("spec.requests", format!("no amount may be more than {MAX_QUANTITY}")));
    }
    if !class.requests.largest_pod.fits(PodSize { cpu: class.requests.total.cpu, memory: class.requests.total.memory }) {
        return Err(invalid("spec.requests.largestPod", "cannot be larger than the sum over all pods"));
    }
    for (position, volume) in class.volumes.iter().enumerate() {
        if class.volumes[..position].iter().any(|other| other.name == volume.name) {
            return Err(invalid(&format!("spec.volumes[{position}].name"), format!("{:?} is named twice", volume.name.as_str())));
        }
        if volume.size.0 > MAX_QUANTITY {
            return Err(invalid(&format!("spec.volumes[{position}].size"), format!("must be at most {MAX_QUANTITY} bytes")));
        }
    }
    Ok(())
}

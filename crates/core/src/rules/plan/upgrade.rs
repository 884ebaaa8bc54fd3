//! Upgrades in place: which versions a plan may wait for, and what a waiting plan tells the operator.
//!
//! Such a plan keeps its cluster cordoned, and other plans out, until the agent reports the version. So a mistyped version is refused early.

use crate::model::plan::{Plan, Run};
use crate::model::{Cluster, ClusterId, Name, Phase, Tenant};
use crate::state::State;

/// A version that is more minor versions away counts as a typing error. Kubernetes has three minor versions a year.
const MAX_MINOR_DISTANCE: u64 = 9;

/// Why a cluster cannot be upgraded in place to a version, as a message for people.
pub(crate) fn obstacle(state: &State, cluster: &Cluster, version: &str) -> Option<String> {
    if state.has_version(cluster.id, version) {
        return Some(format!("it has version {version} already"));
    }
    version_problem(reported_version(state, cluster.id).unwrap_or_default(), version).or_else(|| {
        let canary = late_canary(state, &cluster.spec.name, version)?;
        Some(format!("the canary cluster {canary} does not have version {version} yet; upgrade it first"))
    })
}

/// A note for a version that is possible but unusual: an older version, or a version that needs several upgrades.
pub(crate) fn doubt(state: &State, cluster: ClusterId, version: &str) -> Option<String> {
    let reported = reported_version(state, cluster)?;
    let (present, wanted) = numbers(reported).zip(numbers(version))?;
    if wanted < present {
        return Some(format!("check the version: {version} is older than {reported}, which the cluster has now"));
    }
    let steps = wanted[1].saturating_sub(present[1]);
    (steps > 1).then(|| format!("check the version: {version} is {steps} minor versions ahead of {reported}, which the cluster has now"))
}

/// What a running upgrade in place waits for, and how to end it, as a message for people; `None` for other plans.
#[must_use]
pub fn explain_upgrade(state: &State, plan: &Plan, run: &Run) -> Option<String> {
    let (subject, version) = plan.subject().zip(plan.purpose.version_in_place())?;
    let (cluster, name) = (&subject.name, &plan.name);
    // An upgrade of the nodes would interrupt a copy, and the tenant's stop with it.
    let is_under_way = |tenant: &Tenant| matches!(tenant.phase, Phase::Moving(moving) if moving.stage.is_counted());
    if let Some(tenant) = state.tenants_of_cluster(subject.id).find(is_under_way) {
        return Some(format!(
            "do not upgrade cluster {cluster} yet: tenant {} moves from or to it; wait, or abort that move",
            tenant.spec.name
        ));
    }
    let reported = reported_version(state, subject.id).unwrap_or("no version");
    let cordon = if run.has_cordoned { " and lifts its cordon" } else { "" };
    Some(format!(
        "upgrade cluster {cluster} now; the plan waits until it reports {version}, and it last reported {reported}; if {version} is wrong, \
         `roadstead plan abort {name}` ends the plan{cordon}"
    ))
}

fn reported_version(state: &State, cluster: ClusterId) -> Option<&str> {
    state.info_of(cluster).map(|info| info.version.as_str()).filter(|version| !version.is_empty())
}

/// Why the wanted version is clearly wrong for a cluster that reports another version.
fn version_problem(reported: &str, wanted: &str) -> Option<String> {
    let Some(wanted_numbers) = numbers(wanted) else {
        return Some(format!("it will never report {wanted:?}; write a version of Kubernetes, as in v1.35 or v1.35.2"));
    };
    let present = numbers(reported)?;
    let is_too_far = wanted_numbers[0] != present[0] || wanted_numbers[1].abs_diff(present[1]) > MAX_MINOR_DISTANCE;
    is_too_far.then(|| {
        format!("it has version {reported}, and {wanted} is more than {MAX_MINOR_DISTANCE} minor versions away; check the version")
    })
}

/// The two or three numbers of a version such as `v1.35`, `1.35.2` or `v1.35.2+k3s1`.
fn numbers(version: &str) -> Option<Vec<u64>> {
    let numbers = version.strip_prefix('v').unwrap_or(version).split(['-', '+']).next()?;
    let numbers: Vec<u64> = numbers.split('.').map(|number| number.parse().ok()).collect::<Option<_>>()?;
    (2..=3).contains(&numbers.len()).then_some(numbers)
}

/// A canary cluster that must get the version before this cluster.
fn late_canary<'a>(state: &'a State, cluster: &Name, version: &str) -> Option<&'a Name> {
    let canaries = &state.plan_policy().goals.canaries.clusters;
    let is_behind = |canary: &&Name| state.cluster(canary.as_str()).is_some_and(|canary| !state.has_version(canary.id, version));
    canaries.iter().find(is_behind).filter(|_| !canaries.contains(cluster))
}

//! Clusters in which moved tenants of a class did not start, although they run in their sources. Every further attempt would be another
//! outage, so drains and plans send no tenant of that class there. Requires [`FeatureLevel::LATE_STARTS`].

use crate::model::migration::{FailedStarts, Migration, OBSTACLE_LASTS, Stage};
use crate::model::{
    ClusterId, Desired, EventKind, FeatureLevel, Millis, Name, Phase, SpecChange, Tenant, TenantId, Timestamp, Trouble, TroubleKind,
};
use crate::rules::rollout::has_trouble;
use crate::state::State;

/// A tenant that is not ready for a shorter time may only be restarting a pod.
const LONGEST_RESTART: Millis = Millis::from_secs(20);
/// How long a tenant runs in a target that has failed before, until the next one may follow.
const TRIAL: Millis = Millis::from_secs(60);

/// The clusters that tenants of a class avoid, each with a message for people. One failure closes no cluster, because the tenant may
/// have caused it.
pub(crate) fn failed_targets<'a>(state: &'a State, class: &'a Name) -> impl Iterator<Item = (ClusterId, String)> + 'a {
    let recent = state.records.failed_starts.iter().filter(move |((_, of), failed)| of == class && failed.is_recent(state.time()));
    recent.filter_map(|((cluster, _), failed)| {
        let (FailedStarts::V1 { earlier, last, .. }, name) = (failed, &state.cluster_by_id(*cluster)?.spec.name);
        let why = format!(
            "tenants {} and {last} did not start in {name}, so their class avoids it for an hour, or until a `roadstead move --to {name}` \
             succeeds",
            earlier.as_ref()?
        );
        Some((*cluster, why))
    })
}

/// [`failed_targets()`], and the clusters in which a tenant of the class is down soon after its move. Such a tenant returns late or never,
/// so one of them closes the cluster.
pub(crate) fn avoided_targets<'a>(state: &'a State, class: &'a Name) -> impl Iterator<Item = (ClusterId, String)> + 'a {
    let recent = state.migrations().filter(|(_, record)| state.time().since(record.stage_since) < OBSTACLE_LASTS);
    let troubled = recent.filter(|(id, _)| state.trouble_of(*id).is_some()).filter_map(|(id, _)| state.tenant_by_id(id));
    let down = troubled.filter(move |tenant| tenant.spec.class == *class && is_down_after_move(state, tenant, state.time()));
    failed_targets(state, class).chain(down.filter_map(|tenant| {
        let (name, cluster) = (&tenant.spec.name, state.cluster_by_id(tenant.phase.binding()?.cluster)?);
        let why = format!(
            "tenant {name} is not ready after its move to {}, so its class avoids that cluster for up to an hour; see `roadstead describe \
             tenant {name}`",
            cluster.spec.name
        );
        Some((cluster.id, why))
    }))
}

/// Why a drain or plan should not stop a running tenant yet. Another tenant of its class is down in the target, or returns from there. After
/// such a return, one tenant at a time tries the target, until one has run there for [`TRIAL`].
pub(crate) fn doubt_about_target(state: &State, tenant: &Tenant, now: Timestamp) -> Option<String> {
    let (Phase::Moving(own), record) = (tenant.phase, state.migration_of(tenant.id)?) else { return None };
    let is_unattended = state.planned_move(tenant.id).is_some() || state.drains().any(|(cluster, _)| cluster == own.source.cluster);
    let is_exempt = own.is_return || record.is_switch_requested || tenant.spec.desired != Desired::Running;
    if is_exempt || !is_unattended || state.level() < FeatureLevel::LATE_STARTS || has_stopped_companion(state, tenant.id) {
        return None;
    }
    let recent = state.migrations().filter(|(id, record)| *id != tenant.id && now.since(record.stage_since) < OBSTACLE_LASTS);
    let (mut failed_at, mut proved_at, mut trying) = (None, None, None);
    for (other, record) in recent.filter_map(|(id, record)| Some((state.tenant_by_id(id)?, record))) {
        let is_like = other.spec.class == tenant.spec.class && state.is_awake(&other) && !other.phase.is_deleted();
        let (Phase::Moving(moving), true) = (other.phase, is_like) else { continue };
        let doubt = |what: &str| Some(format!("tenant {} of its class {what}", other.spec.name));
        let has_arrived = !moving.is_return && moving.target.cluster == own.target.cluster;
        if record.is_rescue(&moving) && moving.source.cluster == own.target.cluster {
            match moving.stage {
                Stage::Quiesce | Stage::FinalCopy | Stage::Activate => return doubt("returns from the target"),
                Stage::Soak => failed_at = failed_at.max(Some(record.stage_since)),
                Stage::Reserve | Stage::PreCopy | Stage::Cleanup | Stage::RollBack => {}
            }
        } else if has_arrived && is_down_after_move(state, &other, now) {
            return doubt("is not ready in the target");
        } else if has_arrived && moving.stage == Stage::Soak && now.since(record.stage_since) >= TRIAL && !has_trouble(state, other.id) {
            proved_at = proved_at.max(Some(record.stage_since));
        } else if has_arrived && (Stage::Quiesce..=Stage::Soak).contains(&moving.stage) {
            trying = doubt("tries the target first, after a failure there");
        }
    }
    trying.filter(|_| failed_at > proved_at)
}

/// Whether a move has stopped another member of a tenant's group. The tenant must then follow at once.
pub(crate) fn has_stopped_companion(state: &State, id: TenantId) -> bool {
    state.companions_of(id).any(|other| matches!(other.phase, Phase::Moving(moving) if moving.stage > Stage::PreCopy))
}

/// Whether a tenant is down in its soak time, and neither a change of its spec nor a restore explains that.
pub(super) fn is_down_after_move(state: &State, tenant: &Tenant, now: Timestamp) -> bool {
    let lasts = |trouble: &Trouble| {
        trouble.kind == TroubleKind::Blocked || trouble.kind == TroubleKind::Waits && now.since(trouble.since) >= LONGEST_RESTART
    };
    matches!(tenant.phase, Phase::Moving(moving) if moving.stage == Stage::Soak && !moving.is_return)
        && tenant.spec.desired == Desired::Running
        && state.trouble_of(tenant.id).is_some_and(|trouble| lasts(trouble) && trouble.undone_class_change().is_none())
        && state.migration_of(tenant.id).is_some_and(|record| !was_changed_in(state, tenant, record))
}

/// Whether a tenant's spec has changed since its present migration began. Hibernating, waking or labelling it changes nothing that it runs.
pub(crate) fn was_changed_in(state: &State, tenant: &Tenant, record: &Migration) -> bool {
    let is_harmless = |change: &SpecChange| matches!(change, SpecChange::Desired(_) | SpecChange::Labels);
    let is_change = |kind: &EventKind| matches!(kind, EventKind::SpecChanged(all) if !all.iter().all(is_harmless));
    state.events_of(tenant.id).0.iter().any(|event| event.revision > record.id && is_change(&event.kind))
}

/// The tenant of a class that has recently returned from a cluster, because it did not start there.
pub(crate) fn last_failed_start<'a>(state: &'a State, target_and_class: &(ClusterId, Name)) -> Option<&'a Name> {
    let FailedStarts::V1 { last, .. } = state.records.failed_starts.get(target_and_class).filter(|it| it.is_recent(state.time()))?;
    Some(last)
}

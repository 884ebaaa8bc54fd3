//! Adds to a failover's plan what its tenants will lose, and how long their restores will take.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use roadstead_class::Class;
use roadstead_core::model::backup::{Consistency, Point};
use roadstead_core::model::migration::OldCopy;
use roadstead_core::model::plan::Plan;
use roadstead_core::model::{ClusterId, HAVE_BACKUPS, Tenant, TenantId, TenantSpec, Timestamp};
use roadstead_core::reconcile::backup::RESTORES_AT_ONCE;
use roadstead_core::rules::orphan_named;
use roadstead_core::state::State;
use roadstead_wire::backup::wall_time;

use super::class_checks::{lost_protection, why_values_differ};

/// The assumed time for a restore's volumes and pods, in seconds.
const PREPARATION_S: u64 = 30;
/// The assumed speed of one restore, in MB per second.
const RATE_MB: u64 = 50;

pub(super) fn add(state: &State, plan: &mut Plan) {
    plan.notes.extend(notes_on_failover(state, plan));
    let mut moves: Vec<_> = plan.moves.iter_mut().filter(|_| plan.purpose.is_failover()).collect();
    moves.sort_by_cached_key(|planned| Reverse(state.tenant_by_id(planned.id).map(|tenant| tenant.spec.priority)));
    // For each cluster, the seconds until each of its turns is free.
    let mut turns = BTreeMap::<ClusterId, [u64; RESTORES_AT_ONCE]>::new();
    for (point, planned) in moves.into_iter().filter_map(|planned| Some((state.recovery_point(planned.id)?, planned))) {
        let turns = turns.entry(planned.target).or_default();
        turns.sort_unstable();
        turns[0] += PREPARATION_S + point.bytes / (RATE_MB * 1_000_000);
        planned.why += &format!(
            ", {} min old, {}; back in about {} min",
            minutes_since(state, planned.id, point),
            size(point.bytes),
            turns[0].div_ceil(60)
        );
    }
    plan.notes.extend(turns.into_values().flatten().max().map(|seconds| {
        format!("the restores take about {} min, if each needs {PREPARATION_S} s and then reaches {RATE_MB} MB/s", seconds.div_ceil(60))
    }));
}

/// Warns of what tenants will lack after a failover, even those without volumes.
fn notes_on_failover(state: &State, plan: &Plan) -> Vec<String> {
    let note = |text: &str, concerns: &mut dyn FnMut(&TenantSpec) -> bool| {
        let restarted = plan.moves.iter().filter(|_| plan.purpose.is_failover()).filter_map(|planned| state.tenant_by_id(planned.id));
        let mut concerned =
            restarted.filter(|tenant| state.recovery_point(tenant.id).is_none()).map(|tenant| tenant.spec).filter(|spec| concerns(spec));
        let first = concerned.next()?.name;
        let more = Some(concerned.count()).filter(|more| *more > 0).map(|more| format!("; further tenants like it: {more}"));
        Some(format!("{first} {text}{}", more.unwrap_or_default()))
    };
    let mut by_class = BTreeMap::new();
    let secrets = note("loses its secrets: generated ones get new values, and given ones must be set again", &mut |spec| {
        let parsed = || Class::parse(state.class(spec.class.as_str(), &spec.version)?).ok();
        *by_class.entry((spec.class.clone(), spec.version.clone())).or_insert_with(|| parsed().is_some_and(|class| class.has_own_secrets()))
    });
    let adopted = "was adopted: it loses all Secrets and Helm's records, and starts only if its namespace's name is free in the target";
    let unknown = "may have backups that the service does not know: after --accept-loss and `backup unlock`, `restore --at` brings them";
    let has_repository = |spec: &TenantSpec| state.backups_of(state.tenant(spec.name.as_str())?.id)?.repository.as_ref();
    let unknown = note(unknown, &mut |spec| has_repository(spec).is_some());
    secrets
        .into_iter()
        .chain(note(adopted, &mut |spec| spec.adoption.is_some()))
        .chain(unknown)
        .chain(notes_on_backups(state, plan))
        .collect()
}

/// Rounded down, so that an almost empty backup stands out.
fn size(bytes: u64) -> String {
    let (unit, name) =
        [(1 << 30, "GiB"), (1 << 20, "MiB"), (1 << 10, "KiB")].into_iter().find(|(unit, _)| bytes >= 10 * unit).unwrap_or((1, "B"));
    format!("{}{name}", bytes / unit)
}

/// The latest time at which a backup can have been made.
fn made_by(state: &State, id: TenantId, point: &Point) -> Timestamp {
    state.misdated_at(id, point).unwrap_or(point.time)
}

fn minutes_since(state: &State, id: TenantId, point: &Point) -> u64 {
    state.time_for_ages(wall_time()).since(made_by(state, id, point)).0 / 60_000
}

/// Sums up what `--restore` would lose.
fn notes_on_backups(state: &State, plan: &Plan) -> Vec<String> {
    let Some(lost) = plan.subject().filter(|_| plan.purpose.is_failover()) else { return Vec::new() };
    let tenants =
        state.tenants_of_cluster(lost.id).filter(|it| it.phase.binding().is_some_and(|it| it.cluster == lost.id) && !it.phase.is_deleted());
    let points: Vec<_> = tenants.filter_map(|tenant| Some((state.recovery_point(tenant.id)?, tenant))).collect();
    let oldest = points.iter().min_by_key(|(point, tenant)| made_by(state, tenant.id, point)).map(|(point, tenant)| {
        let (count, minutes) = (points.len(), minutes_since(state, tenant.id, point));
        format!("{HAVE_BACKUPS}: {count}; the oldest, of {}, is {minutes} min old", tenant.spec.name)
    });
    let live = points.iter().filter(|(point, _)| point.consistency == Consistency::Live && point.bytes > 0).count();
    let live = (live > 0)
        .then(|| format!("backups of files that may have changed while they were read: {live}; check their databases afterwards"));
    let may_be_newer = |it: &Tenant| state.migration_of(it.id).is_some() || it.old_copies.iter().any(OldCopy::shares_disks);
    let moving = points.iter().find(|(_, tenant)| may_be_newer(tenant)).map(|(_, tenant)| {
        format!(
            "moving tenants such as {} may have a newer copy than their backup; a copy that --restore overwrites is saved as `Replaced`",
            tenant.spec.name
        )
    });
    let mut changed = points.iter().filter(|(point, tenant)| {
        state.secrets_of(tenant.id).is_some_and(|secrets| secrets.given.values().any(|secret| secret.version > point.revision))
    });
    let changed = changed.next().map(|(_, tenant)| {
        let (count, name) = (changed.count() + 1, &tenant.spec.name);
        format!("tenants with a given secret that is newer than their backup: {count}, such as {name}; set it again afterwards")
    });
    let has_failed = |id| state.backups_of(id).is_some_and(|it| it.failure.is_some() || it.failed_verification().is_some());
    let mut failed = points.iter().filter(|(_, tenant)| has_failed(tenant.id));
    let failed = failed.next().map(|(_, tenant)| {
        let risk = "check their repositories first, because a restore that has begun cannot be aborted";
        format!("tenants whose last backup or trial restore has failed: {}, such as {}; {risk}", failed.count() + 1, tenant.spec.name)
    });
    let twice = points.iter().find_map(|(_, Tenant { spec: TenantSpec { name, .. }, .. })| {
        let (namespace, cluster) = orphan_named(state, name.as_str())?;
        Some(format!(
            "a later tenant with the name {name} may run as the orphan {namespace} in {cluster}: --restore starts the earlier one"
        ))
    });
    let ended = points.iter().find(|(_, tenant)| state.backup_policy(&tenant.spec).is_none()).map(|(point, tenant)| {
        let (name, minutes) = (&tenant.spec.name, minutes_since(state, tenant.id, point));
        format!("tenants such as {name} no longer have `backup`: --restore brings their last backup, which is {minutes} min old")
    });
    let earlier = points.iter().find(|(point, Tenant { spec, .. })| (&spec.class, &spec.version) != (&point.class.0, &point.class.1));
    let earlier = earlier.map(|(Point { class: (class, version), .. }, tenant)| {
        format!("tenants such as {} return to the class version of their backup, {class}@{version}", tenant.spec.name)
    });
    let unprotected = points.iter().find_map(|(point, Tenant { spec, .. })| {
        Some(format!("for tenants such as {}, {}", spec.name, lost_protection(state, spec, point)?))
    });
    let unfit = points.iter().find_map(|(point, Tenant { spec, .. })| {
        let (class, version) = &point.class;
        let why = match state.class(class.as_str(), version) {
            Some(_) => why_values_differ(state, spec, point)?,
            None => format!("the backup's class {class}@{version} was deleted"),
        };
        Some(format!("tenants such as {} stay stopped until you correct this: {why}", spec.name))
    });
    let now = state.time_for_ages(wall_time());
    let ahead = points.iter().find(|(point, tenant)| state.is_misdated(tenant.id, point, now)).map(|(_, tenant)| {
        format!("tenants such as {} have a backup that is dated in the future: it may be much older than this plan says", tenant.spec.name)
    });
    [oldest, ahead, live, moving, changed, failed, twice, ended, earlier, unprotected, unfit].into_iter().flatten().collect()
}

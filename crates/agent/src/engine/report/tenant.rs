//! The report of one tenant.
//!
//! A tenant that is not ready yet is reported as waiting only after some time. Otherwise a thousand new tenants would cause thousands of
//! reports. A tenant whose workloads cease to be ready is reported at once, so that a roll-out notices even a short restart. A
//! restart that begins and ends between two reports shows in [`TenantSeen::restarts`], and is reported afterwards.

use std::collections::BTreeMap;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher, Hash};

use roadstead_api::v1;
use roadstead_core::model::intent::TenantIntent;
use roadstead_core::model::migration::{Side, Stage};
use roadstead_core::model::sleep::{Decided, Order};
use roadstead_core::model::{
    Epoch, MAX_VOLUMES, Millis, Name, ObservedFacts, ObservedPhase, Role, TenantId, Timestamp, TroubleKind, VolumeUid, one_line,
};
use roadstead_core::reconcile::{self, Condition, NamespaceSeen, Part, PartSeen, TenantSeen, VolumeSeen, presence};
use roadstead_wire::observation::{truncate_why, wire_seen_tenant};

use super::crash_loops::CrashLoops;
use super::trouble_log::Trouble;
use crate::engine::status::TenantStatus;

/// After this time, the agent reports that a tenant is waiting.
const REPORT_WAIT_AFTER: Millis = Millis::from_secs(5);
/// The same for a tenant that falls asleep or wakes.
const USUAL_STOP: Millis = Millis::from_secs(90);
/// While a tenant waits, new reasons are reported at most this often.
const REPORT_REASON_EVERY: Millis = Millis::from_secs(10);
/// A restart that is already over is reported as a trouble for this time, so that the leader of the placement service acts on it.
const REPORT_RESTART_FOR: Millis = Millis::from_secs(5);
/// The longest reason in a shortened report, in bytes.
const MAX_SHORT_WHY_BYTES: usize = 32;
/// The name under which [`VolumeUid::OPERATED`] is reported.
const OPERATED_VOLUME: &str = "roadstead-operated";

/// The report of one tenant.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct TenantReport {
    seen: ObservedFacts,
    observed: Option<ObservedPhase>,
    class_digest: String,
    is_scaled_to_zero: bool,
    short_volumes: Vec<(Name, u64)>,
}

impl TenantReport {
    /// Reports a tenant in the intent. `accepted` is the tenant's last accepted report; `cluster` is the cluster's name.
    pub(super) fn new(status: &TenantStatus<'_>, cluster: &str, accepted: Option<&Self>, waits: &mut Waits, now: Timestamp) -> Self {
        let TenantStatus { intent, seen, condition, class_digest, .. } = status;
        let newer_epoch = newer_epoch(intent, seen);
        let observed = match condition {
            // An agent has acted on the tenant in a newer epoch than the epoch in the intent. The placement service has lost the newer
            // epoch, because it was restored from a backup. When the agent reports the tenant's state for the newer epoch, the placement
            // service binds the tenant again.
            Condition::Blocked(_) if newer_epoch.is_some() => Some(presence(seen)),
            condition => reconcile::observed_phase(intent, seen, condition),
        };
        let trouble = trouble(status, cluster, accepted.and_then(|report| report.seen.trouble.as_ref()), waits, now);
        let trouble = trouble.map(|(kind, why)| (kind, truncate_why(&why)));
        let ready_for = waits.ready.get(&intent.id).map(|ready| now.since(ready.since)).unwrap_or_default();
        // The placement service counts a running tenant as ready with its version only if the report names that version.
        let is_unproven = seen.is_version_unproven || seen.class_mark.is_some() && ready_for < seen.time_to_prove;
        // After a restore, a tenant that is left as it is runs with whatever version it had.
        let hides_version = match condition {
            Condition::Running => is_unproven,
            // A canary is woken to prove its version, and must not count as idle before.
            Condition::Stopped if intent.sleeps() => {
                intent.sleep.order.is_some_and(|(_, order)| order == Order::Wake) || reconcile::undone_class_change(intent, seen).is_some()
            }
            _ => observed == Some(ObservedPhase::Running),
        };
        // The first `Running` in a target rules the automatic return out. A tenant that was stopped first starts in its soak time.
        let starts_late = intent.is_at(Side::Target, Stage::Soak) && accepted.is_some_and(|it| it.observed != Some(ObservedPhase::Running));
        let is_starting = starts_late || intent.is_at(Side::Target, Stage::Activate);
        let is_on_trial = is_starting && *condition == Condition::Running && ready_for < seen.time_to_prove;
        waits.has_trial |= is_on_trial;
        let observed = observed.filter(|_| !is_on_trial);
        // The age of the trouble times a late start, so the short runs between crashes must not end the trouble.
        let earlier = accepted.and_then(Self::trouble).filter(|(kind, _)| matches!(kind, TroubleKind::Waits | TroubleKind::Blocked));
        let trouble = earlier.filter(|_| starts_late && is_on_trial).map(|(_, why)| (TroubleKind::Waits, why.clone())).or(trouble);
        let has_failed = is_on_trial && !starts_late && waits.crash_loops.failed_start(intent, now).is_some();
        let trouble = earlier.filter(|_| has_failed).cloned().or(trouble);
        Self {
            seen: ObservedFacts { id: intent.id, epoch: newer_epoch.unwrap_or(intent.epoch), volumes: volumes(intent, seen), trouble },
            observed,
            class_digest: if hides_version { String::new() } else { (*class_digest).to_owned() },
            is_scaled_to_zero: seen.is_scaled_to_zero && *condition == Condition::Running
                || intent.sleeps() && *condition == Condition::Stopped,
            short_volumes: seen.short_volumes.clone(),
        }
    }

    /// Reports a tenant that the intent does not name. Only complete reports contain such tenants.
    pub(super) fn orphan(id: TenantId, seen: &TenantSeen) -> Option<Self> {
        let NamespaceSeen::Ours(epoch) = seen.namespace else { return None };
        let observed = Some(presence(seen));
        Some(Self {
            seen: ObservedFacts { id, epoch, volumes: Vec::new(), trouble: None },
            observed,
            class_digest: String::new(),
            is_scaled_to_zero: false,
            short_volumes: Vec::new(),
        })
    }

    pub(super) fn trouble(&self) -> Option<&Trouble> {
        self.seen.trouble.as_ref()
    }

    /// Removes the volumes and most of the trouble's reason. The next report contains both in full.
    pub(super) fn shorten(&mut self) {
        self.seen.volumes.clear();
        self.short_volumes.clear();
        if let Some((_, why)) = &mut self.seen.trouble {
            *why = one_line(why, MAX_SHORT_WHY_BYTES);
        }
    }

    pub(super) fn to_wire(&self) -> v1::SeenTenant {
        let short = |(name, bytes): &(Name, u64)| v1::ShortVolume { name: name.to_string(), size_bytes: *bytes };
        let short_volumes = self.short_volumes.iter().take(MAX_VOLUMES).map(short).collect();
        v1::SeenTenant {
            short_volumes,
            scaled_to_zero: self.is_scaled_to_zero,
            ..wire_seen_tenant(&self.seen, self.observed, &self.class_digest)
        }
    }
}

/// Tenants that wait to become ready.
#[derive(Debug, Default)]
pub(super) struct Waits {
    waiting: BTreeMap<TenantId, Wait>,
    /// The tenants that were ready at the last report.
    ready: BTreeMap<TenantId, Ready>,
    /// For each tenant, a hash of the [`settings`] and secrets with which it last ran, or with which this agent has found it.
    tried: BTreeMap<TenantId, u64>,
    crash_loops: CrashLoops,
    /// Whether a tenant in the last report runs in its target, but not yet for [`TenantSeen::time_to_prove`].
    pub(super) has_trial: bool,
}

#[derive(Debug)]
struct Ready {
    /// Since when the tenant is ready without a restart.
    since: Timestamp,
    /// See [`configuration`].
    configuration: u64,
    /// See [`TenantSeen::restarts`].
    restarts: BTreeMap<String, u32>,
    /// A restart during which the tenant was not seen as unready: when it was noticed, and the trouble to report.
    missed: Option<(Timestamp, Trouble)>,
}

#[derive(Clone, Copy, Debug)]
struct Wait {
    since: Timestamp,
    /// When a new reason was last reported.
    reported: Timestamp,
    /// Whether the workloads were ready before, and have not been changed since.
    is_relapse: bool,
}

impl Waits {
    pub(super) fn retain(&mut self, is_named: impl Fn(TenantId) -> bool) {
        self.waiting.retain(|id, _| is_named(*id));
        self.ready.retain(|id, _| is_named(*id));
        self.tried.retain(|id, _| is_named(*id));
        self.crash_loops.retain(is_named);
    }

    /// Whether a tenant wakes with a change that it has got while it slept.
    fn wakes_changed(&mut self, TenantStatus { intent, seen, condition, .. }: &TenantStatus<'_>) -> bool {
        let secrets: Vec<_> = intent.secrets.given.iter().map(|secret| secret.version).collect();
        let present = hash((settings(intent), secrets));
        let tried = self.tried.entry(intent.id).or_insert(present);
        *tried = if *condition == Condition::Running { present } else { *tried };
        intent.wakes() && (*tried != present || seen.open_command.is_some())
    }

    /// Notices workloads that cease to be ready by themselves, for example because a process or container restarts.
    ///
    /// Returns the trouble of a tenant that is ready again after a restart that no report has shown.
    fn follow_readiness(&mut self, status: &TenantStatus<'_>, accepted: Option<&Trouble>, now: Timestamp) -> Option<Trouble> {
        let (id, configuration, restarts) = (status.intent.id, configuration(status), &status.seen.restarts);
        let before = self.ready.remove(&id).filter(|before| before.configuration == configuration);
        if status.condition == Condition::Running {
            let since = before.as_ref().filter(|before| before.restarts == *restarts).map_or(now, |before| before.since);
            let missed = before.and_then(|before| {
                let risen = restarts.iter().find(|(name, count)| before.restarts.get(*name).is_none_or(|known| known < *count));
                let new = risen.map(|(name, _)| (now, (TroubleKind::Waits, truncate_why(&format!("{name} has restarted")))));
                new.or(before.missed.filter(|(since, trouble)| accepted != Some(trouble) || now.since(*since) < REPORT_RESTART_FOR))
            });
            self.ready.insert(id, Ready { since, configuration, restarts: restarts.clone(), missed: missed.clone() });
            return missed.map(|(_, trouble)| trouble);
        }
        if before.is_some()
            && status.intent.role == Role::Run
            && matches!(status.seen.parts.get(&Part::Workloads), Some(PartSeen::Waits(_)))
        {
            self.get(id, now).is_relapse = true;
        }
        None
    }

    fn get(&mut self, id: TenantId, now: Timestamp) -> &mut Wait {
        self.waiting.entry(id).or_insert(Wait { since: now, reported: Timestamp::default(), is_relapse: false })
    }

    /// Returns the trouble of a waiting tenant; `None` until the tenant has waited for [`REPORT_WAIT_AFTER`], unless it was ready.
    fn waiting(&mut self, id: TenantId, why: &str, accepted: Option<&Trouble>, now: Timestamp) -> Option<Trouble> {
        let Wait { since, is_relapse, .. } = *self.get(id, now);
        (is_relapse || now.since(since) >= REPORT_WAIT_AFTER).then(|| self.paced(id, (TroubleKind::Waits, why), accepted, now))
    }

    /// Returns the trouble with its current reason. If it is too early to report a new reason, uses the last accepted reason.
    fn paced(&mut self, id: TenantId, (kind, why): (TroubleKind, &str), accepted: Option<&Trouble>, now: Timestamp) -> Trouble {
        let wait = self.get(id, now);
        match accepted.filter(|(accepted, _)| *accepted == kind) {
            Some(accepted) if now.since(wait.reported) < REPORT_REASON_EVERY => accepted.clone(),
            accepted => {
                if accepted.is_none_or(|(_, accepted)| *accepted != truncate_why(why)) {
                    wait.reported = now;
                }
                (kind, why.to_owned())
            }
        }
    }
}

/// A hash of what a tenant's workloads are rendered from.
fn configuration(TenantStatus { intent, seen, .. }: &TenantStatus<'_>) -> u64 {
    hash((settings(intent), seen.rendering))
}

/// The part of the [`configuration`] that is the same while the tenant sleeps.
fn settings(intent: &TenantIntent) -> u64 {
    hash((intent.class.as_str(), &intent.version, &intent.values, &intent.hostnames))
}

fn hash(value: impl Hash) -> u64 {
    BuildHasherDefault::<DefaultHasher>::default().hash_one(value)
}

/// Whether a tenant falls asleep or wakes without a crash, and no caller waits for its start.
fn is_routine(TenantStatus { intent, seen, .. }: &TenantStatus<'_>) -> bool {
    intent.sleeps() || intent.wakes() && seen.restarts.is_empty() && intent.sleep.order.is_none_or(|(_, order)| order != Order::Wake)
}

fn trouble(status: &TenantStatus<'_>, cluster: &str, accepted: Option<&Trouble>, waits: &mut Waits, now: Timestamp) -> Option<Trouble> {
    let id = status.intent.id;
    let crash_loop = waits.crash_loops.follow(status, configuration(status), now).map(|why| (TroubleKind::Waits, why));
    let restart = crash_loop.or(waits.follow_readiness(status, accepted, now));
    let wakes_changed = waits.wakes_changed(status);
    let trouble = match &status.condition {
        Condition::Running => {
            let stays_awake = || status.sleep_obstacle.map(|why| format!("it cannot sleep: {why}"));
            let unmarked = || {
                let store = &status.unwritten_mark?.store.name;
                Some(format!(
                    "store/{store} cannot record that the tenant has left it, so a recovery from that store would bring stale data: make \
                     the store reachable, or never recover from it"
                ))
            };
            let warning = || status.seen.warning.clone().or_else(stays_awake).or_else(unmarked).or(status.late_backups.map(str::to_owned));
            restart.or_else(|| warning().map(|why| (TroubleKind::Warning, why)))
        }
        // Only a blocked source puts a migration in trouble. Before the switch, that kind would abort the move.
        Condition::Stopped | Condition::Progressing(_) if let Some(why) = &status.seen.intrusion => {
            Some((if status.intent.has_left() { TroubleKind::Blocked } else { TroubleKind::Waits }, why.clone()))
        }
        // Without this warning, a roll-out could give a hibernated tenant an older version than its data has.
        Condition::Stopped if status.intent.copy.as_ref().is_none_or(|copy| (copy.side, copy.stage) == (Side::Target, Stage::Soak)) => {
            reconcile::undone_class_change(status.intent, status.seen).map(|why| (TroubleKind::Warning, why))
        }
        Condition::Stopped | Condition::Absent => None,
        // With this trouble, the tenant returns long before `ready.within` is over.
        Condition::Progressing(why) if let Some(failed) = waits.crash_loops.failed_start(status.intent, now) => {
            Some(waits.paced(id, (TroubleKind::Blocked, &format!("{failed}: {why}")), accepted, now))
        }
        // The source keeps its volumes only if the placement service learns of a failing start before the tenant is stopped again.
        Condition::Progressing(why) if has_crashed_in_target(status) => Some(waits.paced(id, (TroubleKind::Waits, why), accepted, now)),
        // The tenant counts as running, so only a trouble tells callers that its change is not proved yet.
        Condition::Progressing(why) if is_routine(status) && wakes_changed => {
            Some(waits.paced(id, (TroubleKind::Waits, why), accepted, now))
        }
        // Otherwise every sleep would add events to the log.
        Condition::Progressing(_) if is_routine(status) && now.since(waits.get(id, now).since) < USUAL_STOP => None,
        Condition::Progressing(why) => waits.waiting(id, why, accepted, now),
        Condition::Late(why) => Some(waits.paced(id, (TroubleKind::Blocked, why), accepted, now)),
        Condition::VolumeLost(name) if status.intent.is_at(Side::Target, Stage::Soak) && !status.intent.reattaches(name.as_str()) => {
            let what = if status.intent.restore.has_unlisted_data { "its namespace".to_owned() } else { format!("volume {name}") };
            Some((TroubleKind::VolumeLost, lost_in_soak(&what)))
        }
        Condition::VolumeLost(_) if status.intent.restore.has_unlisted_data => Some((
            TroubleKind::VolumeLost,
            "its namespace is gone with its data: the tenant stays stopped; run `roadstead restore`, or purge it".to_owned(),
        )),
        Condition::VolumeLost(name) => Some((TroubleKind::VolumeLost, volume_lost(name))),
        Condition::SecretLost(name) => Some((TroubleKind::SecretLost, secret_lost(name))),
        Condition::HeldBack => Some((TroubleKind::HeldBack, held_back(cluster))),
        Condition::Blocked(why) if has_lost_namespace(status) => {
            Some((TroubleKind::VolumeLost, format!("its volumes count as lost: {why}")))
        }
        Condition::Blocked(why) => Some((TroubleKind::Blocked, why.clone())),
    };
    // A warning would otherwise end and begin with each sleep.
    let warning = accepted.filter(|(kind, _)| *kind == TroubleKind::Warning && status.intent.sleep.decided != Decided::Awake);
    let trouble = trouble.or_else(|| warning.cloned());
    if !matches!(status.condition, Condition::Progressing(_) | Condition::Late(_)) {
        waits.waiting.remove(&id);
    }
    // While a volume is being deleted, its data can still be saved. This is urgent, so the deletion replaces any other trouble in the
    // report, even the loss of another volume.
    let is_lost = |name: &Name| matches!(&status.condition, Condition::VolumeLost(lost) if lost == name || status.seen.stopped);
    let deleted = reconcile::volume_being_deleted(status.intent, status.seen).filter(|name| !is_lost(name));
    let kind = if status.seen.stopped { TroubleKind::VolumeLost } else { TroubleKind::VolumeDeleting };
    deleted.map(|name| (kind, volume_being_deleted(name))).or(trouble)
}

fn has_crashed_in_target(TenantStatus { intent, seen, .. }: &TenantStatus<'_>) -> bool {
    intent.role == Role::Run && intent.is_at(Side::Target, Stage::Activate) && seen.restarts.values().any(|count| *count > 0)
}

/// Whether the namespace with the tenant's volumes is being deleted, or was replaced. Other copies of the volumes must then be kept.
fn has_lost_namespace(TenantStatus { intent, seen, .. }: &TenantStatus<'_>) -> bool {
    let had_volumes = intent.role != Role::Absent && intent.volumes.iter().any(|volume| volume.uid.is_some())
        || intent.restore.has_unlisted_data && intent.is_serving();
    had_volumes && matches!(seen.namespace, NamespaceSeen::Foreign(_) | NamespaceSeen::Terminating(_))
}

fn volume_lost(name: &Name) -> String {
    format!(
        "volume {name} is gone: the tenant stays stopped, and gets no empty volume; run `roadstead restore`, or before you purge it, \
         copy its PersistentVolume into a new tenant"
    )
}

fn lost_in_soak(what: &str) -> String {
    format!(
        "{what} is gone: the tenant stays stopped; `roadstead migration revert` starts it with the data from before its move, and \
         `roadstead restore` with a backup"
    )
}

fn volume_being_deleted(name: &Name) -> String {
    format!(
        "volume {name} is being deleted, which cannot be undone: its data exists only while the pods that use it run; copy it out of them before \
         they stop or restart"
    )
}

fn secret_lost(name: &Name) -> String {
    format!(
        "secret {name}, which the agent generated, is gone: create it again with the same data, because the data that it protects still exists"
    )
}

fn held_back(cluster: &str) -> String {
    format!(
        "removal limit reached: the removal begins when the ten-minute limit allows it. To begin now, run `roadstead allow-removals {cluster} \
         --count N`"
    )
}

/// Returns the epoch in which an agent has acted on the tenant, if this epoch is newer than the epoch in the intent.
fn newer_epoch(intent: &TenantIntent, seen: &TenantSeen) -> Option<Epoch> {
    match seen.namespace {
        NamespaceSeen::Ours(epoch) if epoch > intent.epoch => Some(epoch),
        NamespaceSeen::Ours(_) | NamespaceSeen::None | NamespaceSeen::Terminating(_) | NamespaceSeen::Foreign(_) => None,
    }
}

/// Returns at most [`MAX_VOLUMES`] of the tenant's volumes. Volumes in the intent come before volumes that the class has dropped.
/// If such a detached volume is lost, it has the UID [`VolumeUid::LOST`].
fn volumes(intent: &TenantIntent, seen: &TenantSeen) -> Vec<(Name, VolumeUid)> {
    if reconcile::finds_orphan(intent, seen) {
        return Vec::new();
    }
    let uid_of = |name: &Name, volume: &VolumeSeen| match volume {
        VolumeSeen::Lost | VolumeSeen::Deleting { .. } if intent.is_detached(name.as_str()) => Some(VolumeUid::LOST),
        VolumeSeen::Present { uid, .. } | VolumeSeen::Deleting { uid } => Some(*uid),
        VolumeSeen::NeverCreated | VolumeSeen::Lost => None,
    };
    let mut volumes: Vec<_> = seen.volumes.iter().filter_map(|(name, volume)| Some((name.clone(), uid_of(name, volume)?))).collect();
    if intent.volumes.is_empty() && seen.has_operator_claims {
        volumes.extend(Name::new(OPERATED_VOLUME).map(|name| (name, VolumeUid::OPERATED)));
    }
    if volumes.len() > MAX_VOLUMES {
        volumes.sort_by_key(|(name, _)| intent.is_detached(name.as_str()));
        volumes.truncate(MAX_VOLUMES);
    }
    volumes
}

#[cfg(test)]
mod tests {
    use roadstead_core::model::MAX_WHY_BYTES;

    use super::*;

    #[test]
    fn every_message_fits_even_with_the_longest_name() {
        let name = Name::new(&"c".repeat(63)).expect("the name is valid");
        let held_back = held_back(name.as_str());
        assert!(held_back.contains(&format!("roadstead allow-removals {name} --count N")));
        for message in
            [held_back, volume_lost(&name), lost_in_soak(&format!("volume {name}")), volume_being_deleted(&name), secret_lost(&name)]
        {
            assert!(message.len() <= MAX_WHY_BYTES, "{}: {message}", message.len());
        }
    }
}

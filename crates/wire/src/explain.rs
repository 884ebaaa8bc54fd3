//! Converts explanations of placements and the events of tenants.

use roadstead_api::v1;
use roadstead_core::ledger::Refusal;
use roadstead_core::model::migration::AbortCause;
use roadstead_core::model::{ClusterId, EventKind, SpecChange, TenantEvent, Trouble, TroubleKind};
use roadstead_core::schedule::{self, Cause, Explanation, Verdict};

use crate::values::{wire_revision, wire_timestamp};

/// The most candidates in an explanation, unless the caller requested all clusters.
const MAX_CANDIDATES: usize = 10;

/// The explanation of a decision. Refusals with the same cause are combined, unless the caller requested all clusters.
#[must_use]
pub fn wire(explanation: &Explanation, every_cluster: bool, name: &dyn Fn(ClusterId) -> String) -> v1::Explanation {
    let max = if every_cluster { usize::MAX } else { MAX_CANDIDATES };
    let mut candidates = Vec::new();
    let mut candidate_count = 0;
    for (cluster, verdict) in &explanation.clusters {
        let Verdict::Fits { terms, warnings, .. } = verdict else { continue };
        candidate_count += 1;
        if candidates.len() < max {
            let terms = terms.iter().map(|(name, value)| v1::ScoreTerm { name: (*name).to_owned(), value: *value }).collect();
            candidates.push(v1::Candidate { cluster: name(*cluster), rank: candidate_count, terms, warnings: warnings.clone() });
        }
    }
    v1::Explanation {
        summary: summary(explanation, candidate_count, name),
        candidates,
        candidate_count,
        refusals: if every_cluster { every_refusal(explanation, name) } else { grouped_refusals(explanation, name) },
        would_bind: explanation.decision.as_ref().ok().map(|placement| v1::Binding {
            cluster: name(placement.cluster),
            shard: u32::from(placement.shard.0),
            epoch: None,
        }),
    }
}

fn summary(explanation: &Explanation, candidates: u32, name: &dyn Fn(ClusterId) -> String) -> String {
    let all = explanation.clusters.len();
    match &explanation.decision {
        Ok(placement) => {
            let why = schedule::describe_reason(&placement.reason, name);
            format!(
                "would go to {} shard {}: {candidates} of {all} clusters would accept the tenant; {why}",
                name(placement.cluster),
                placement.shard.0
            )
        }
        Err(unplaceable) => schedule::describe_reason(&unplaceable.reason, name),
    }
}

fn grouped_refusals(explanation: &Explanation, name: &dyn Fn(ClusterId) -> String) -> Vec<v1::Refusal> {
    let groups = schedule::group(explanation).into_iter();
    groups
        .map(|group| {
            let (closest, refusal) = &group.closest;
            let examples: Vec<String> = group.examples.iter().map(|cluster| name(*cluster)).collect();
            let message = format!("{}: {}", name(*closest), schedule::describe_refusal(refusal));
            one_refusal(refusal, message, group.count, examples)
        })
        .collect()
}

fn every_refusal(explanation: &Explanation, name: &dyn Fn(ClusterId) -> String) -> Vec<v1::Refusal> {
    let mut all = Vec::new();
    for (cluster, verdict) in &explanation.clusters {
        let Verdict::Refuses(refusals) = verdict else { continue };
        for refusal in refusals {
            let message = format!("{}: {}", name(*cluster), schedule::describe_refusal(refusal));
            all.push(one_refusal(refusal, message, 1, vec![name(*cluster)]));
        }
    }
    all
}

fn one_refusal(refusal: &Refusal, message: String, count: u32, clusters: Vec<String>) -> v1::Refusal {
    let (wanted, free, limit) = numbers(refusal);
    v1::Refusal { cause: cause_name(Cause::of(refusal)).to_owned(), message, count, clusters, wanted, free, limit }
}

fn numbers(refusal: &Refusal) -> (Option<u64>, Option<u64>, Option<u64>) {
    match refusal {
        Refusal::Resource { wanted, free, limit, .. } => (Some(*wanted), Some(*free), Some(*limit)),
        Refusal::TenantCap { limit } | Refusal::Shards { limit } => (Some(1), Some(0), Some(u64::from(*limit))),
        Refusal::Shard { limit, .. } => (Some(1), Some(0), Some(u64::from(*limit))),
        Refusal::State(_) | Refusal::Fenced | Refusal::LargestPod { .. } | Refusal::Constraint { .. } => (None, None, None),
    }
}

/// The machine-readable name of a cause.
fn cause_name(cause: Cause) -> &'static str {
    match cause {
        Cause::Dedicated => "dedicated",
        Cause::Cluster => "cluster",
        Cause::Pool => "pool",
        Cause::Provider => "provider",
        Cause::Region => "region",
        Cause::Zone => "zone",
        Cause::Residency => "residency",
        Cause::Label => "label",
        Cause::Taint => "taint",
        Cause::OtherConstraint => "constraint",
        Cause::LargestPod => "largest_pod",
        Cause::Fenced => "fenced",
        Cause::Cordoned => "cordoned",
        Cause::Draining => "draining",
        Cause::Silent => "silent",
        Cause::Overfull => "overfull",
        Cause::Together => "together",
        Cause::Apart => "apart",
        Cause::OwnerLimit => "owner_limit",
        Cause::TenantCap => "tenant_cap",
        Cause::Shards => "shards",
        Cause::Cpu => "cpu",
        Cause::Memory => "memory",
        Cause::Pods => "pods",
        Cause::Storage => "storage",
        Cause::Attachments => "attachments",
        Cause::Volumes => "volumes",
        Cause::Headroom => "headroom",
        Cause::SpendingLimit => "spending_limit",
        Cause::Avoided => "avoided",
        Cause::Orphan => "orphan",
    }
}

/// The history of a tenant. Forgotten clusters get the names that the history has recorded.
#[must_use]
pub fn wire_events(events: &[TenantEvent], name: &dyn Fn(ClusterId) -> String) -> Vec<v1::TenantEvent> {
    let recorded = |id: ClusterId| {
        events.iter().find_map(|event| match &event.kind {
            EventKind::ClusterForgotten { cluster, name } if *cluster == id => Some(name.to_string()),
            _ => None,
        })
    };
    events.iter().map(|event| wire_event(event, &|id| recorded(id).unwrap_or_else(|| name(id)))).collect()
}

/// The name of a kind of trouble, as a tenant's status shows it.
#[must_use]
pub fn trouble_name(kind: TroubleKind) -> &'static str {
    match kind {
        TroubleKind::Waits => "Waits",
        TroubleKind::Blocked => "Blocked",
        TroubleKind::VolumeLost | TroubleKind::VolumeDeleting => "VolumeLost",
        TroubleKind::SecretLost => "SecretLost",
        TroubleKind::HeldBack => "HeldBack",
        TroubleKind::Warning => "Warning",
    }
}

/// An event in the history of a tenant.
#[must_use]
pub fn wire_event(event: &TenantEvent, name: &dyn Fn(ClusterId) -> String) -> v1::TenantEvent {
    let (kind, message) = match &event.kind {
        EventKind::Placed { cluster, shard } => ("placed", format!("placed in {} shard {}", name(*cluster), shard.0)),
        EventKind::Pending => ("pending", "no cluster has room; the tenant is placed as soon as a cluster has room".to_owned()),
        EventKind::Running => ("running", "reported as running by its cluster's agent".to_owned()),
        EventKind::Updated => ("updated", "the spec was changed".to_owned()),
        EventKind::SpecChanged(changes) if changes[..] == [SpecChange::Labels] => ("labelled", SpecChange::Labels.describe()),
        EventKind::SpecChanged(changes) => ("updated", changes.iter().map(SpecChange::describe).collect::<Vec<_>>().join("; ")),
        EventKind::TroubleBegan { kind, why } => ("trouble", format!("{}: {why}", trouble_name(*kind))),
        EventKind::TroubleEnded(Trouble { kind, why, since }) => {
            let seconds = event.time.since(*since).0 / 1000;
            ("trouble-ended", format!("{} ended after {seconds} s; its last message was: {why}", trouble_name(*kind)))
        }
        EventKind::Released { purge: false } => ("released", "deleted; its volumes are kept for the class's retention".to_owned()),
        EventKind::Released { purge: true } => ("released", "deleted with its volumes".to_owned()),
        EventKind::Retained { until } => {
            let until = wire_timestamp(*until);
            ("retained", format!("stopped; its volumes are kept until {until}"))
        }
        EventKind::Notice(notice) => crate::notices::event(notice),
        EventKind::SecretSet(secret) => ("secret-set", format!("the secret {secret} was set")),
        EventKind::SecretDeleted(secret) => ("secret-deleted", format!("the secret {secret} was deleted")),
        EventKind::RestoreBegan(time) => ("restore-began", format!("gets the backup of {}", wire_timestamp(*time))),
        EventKind::RestoreEnded(Ok(())) => ("restore-ended", "has the data of its backup".to_owned()),
        EventKind::RestoreEnded(Err(why)) => ("restore-aborted", why.clone()),
        EventKind::FellAsleep => ("fell-asleep", "stopped until a request arrives".to_owned()),
        EventKind::Woke => ("woke", "no longer sleeps".to_owned()),
        EventKind::SpareTaken(spare) => ("spare-taken", format!("took the spare {spare}, which was running already")),
        EventKind::Undeleted => ("undeleted", "restored".to_owned()),
        EventKind::Adopted { cluster, shard } => {
            ("adopted", format!("recorded in {} shard {}, where the tenant ran already", name(*cluster), shard.0))
        }
        EventKind::Forgotten { cluster } | EventKind::ClusterForgotten { cluster, .. } => {
            ("forgotten", format!("an operator declared that its cluster {} no longer exists", name(*cluster)))
        }
        EventKind::Misplaced { misplaced: true } => ("misplaced", "its cluster no longer meets its constraints".to_owned()),
        EventKind::Misplaced { misplaced: false } => ("in-place", "its cluster meets its constraints again".to_owned()),
        EventKind::RemovalAllowed { until } => {
            let until = wire_timestamp(*until);
            ("removal-allowed", format!("an operator allowed the held-back removal; the permission expires at {until}"))
        }
        EventKind::MoveStarted { from, to } => ("moving", format!("moves from {} to {}", name(*from), name(*to))),
        EventKind::Switched { from, to } => {
            ("switched", format!("its volumes have arrived; it belongs to {} instead of {}", name(*to), name(*from)))
        }
        EventKind::CopyDiffers { from, to, differences } => {
            ("copy-differs", format!("the copy in {} differs from the original in {}: {}", name(*to), name(*from), differences.join("; ")))
        }
        EventKind::RolledBack { from, to, cause } if *cause == AbortCause::not_ready() => {
            ("rolled-back", format!("it did not become ready in {}, and begins to return to {}", name(*to), name(*from)))
        }
        EventKind::RolledBack { from, to, cause } => {
            ("rolled-back", format!("its migration to {} was aborted, and it stays in {}: {cause}", name(*to), name(*from)))
        }
        EventKind::StopMeasured { stop, predicted } => {
            let how = if predicted.is_guess { "guessed" } else { "predicted" };
            ("stop-measured", format!("its move stopped it for {stop}; {} to {} was {how}", predicted.least, predicted.most))
        }
        EventKind::MoveEnded { cluster } => ("move-ended", format!("its migration has ended; it is in {}", name(*cluster))),
        EventKind::MoveQueued => {
            ("move-queued", "waits for its move: too many tenants move at once, or a maintenance window is closed".to_owned())
        }
        EventKind::MovePlanned { plan, why } => ("move-planned", format!("moves as part of plan {plan}: {why}")),
        EventKind::UpgradeAnnounced { cluster, version } => {
            ("upgrade-announced", format!("its cluster {} will be upgraded to {version}; its pods may be restarted", name(*cluster)))
        }
        EventKind::OldCopy { cluster, event } => crate::old_copy::event(&name(*cluster), *event),
        EventKind::MoveCancelled => ("move-cancelled", "its move was taken out of the queue".to_owned()),
    };
    v1::TenantEvent {
        time: Some(wire_timestamp(event.time)),
        revision: Some(wire_revision(event.revision)),
        principal: event.principal.to_string(),
        kind: kind.to_owned(),
        message,
    }
}

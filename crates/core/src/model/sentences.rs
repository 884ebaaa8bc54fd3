//! The sentences that stand for a cause, and the only code that reads them.
//!
//! Agents and replicas of earlier releases report and store these causes only as messages, so the sentences never change. All other code
//! asks for the typed cause. A new cause gets a variant in a stored type, not a sentence here.

use super::observed::{Trouble, TroubleKind};

/// How the trouble `Blocked` of a tenant that has waited for too long begins.
pub(crate) const NOT_READY_WITHIN: &str = "not ready within";
/// Part of the trouble of a tenant in its soak time that might not stop, or not start again.
pub const RISKY_STOP: &str = "a stop would be risky";
/// The sentence of [`TroubleCause::Stopping`]. What delays the stop follows after a colon.
pub(crate) const BEING_STOPPED: &str = "it is being stopped";
/// The sentence of [`TroubleCause::UnfinishedCopy`].
pub const UNFINISHED_COPY: &str = "its volumes here are an unfinished copy from a lost cluster; save what you need, and delete the namespace or \
                                   folder by hand: the tenant then starts with empty volumes";
/// The sentence of [`TroubleCause::StillForwards`].
pub const STILL_FORWARDS: &str = "its volumes here are deleted, but requests still arrive, and are forwarded; change the DNS records of its \
                                  hostnames, or end the forwarding with `roadstead migration finish`";
/// The sentence of [`TroubleCause::OrphanInTarget`].
pub const ORPHAN_IN_TARGET: &str = "the target has an orphan of the tenant, which the copy would overwrite; save the data that you need, and delete the orphan by hand once no DNS record leads to it";
/// The sentence of [`TroubleCause::FindsOwnVolumes`].
pub const FINDS_OWN_VOLUMES: &str =
    "its cluster still has its earlier volumes: `roadstead restore --abort` keeps them, and a later restore saves them first";
/// How the sentence of [`TroubleCause::LaterEpoch`] begins.
pub const HAS_LATER_EPOCH: &str = "its namespace has epoch";

/// How the error of [`RestoreFailure::DidNotStop`] begins.
pub const DID_NOT_STOP: &str = "the tenant did not stop";
/// How the error of [`RestoreFailure::CannotSave`] begins.
pub const CANNOT_SAVE: &str = "the backup of its present data would fail";
/// How the error of [`RestoreFailure::NotSaved`] begins.
pub(crate) const PRESENT_DATA: &str = "the backup of its present data";

/// The sentence of [`StayCause::RunsElsewhere`].
pub(crate) const RUNS_ELSEWHERE: &str = "it runs elsewhere; only a copy of its data is there";
/// How the sentence of [`StayCause::StartsWithCopy`] begins. The name of the copy's cluster follows.
const STARTS_WITH_COPY: &str = "its latest writes are only there; if their loss is accepted, it starts in ";
/// How a failover's note on backups begins.
pub const HAVE_BACKUPS: &str = "tenants that get their backups and secrets only with --restore";
/// What a planned move waits for if nothing else is in its way.
pub(crate) const ITS_TURN: &str = "it waits for its turn";

/// Ends the rejection of a hostname. It names neither the other tenant nor its owner, because the caller may have no access to them.
pub(crate) const TAKEN: &str =
    "belongs to another owner; use another hostname, or ask an operator to remove it from the tenant that has it";

/// The trial of an entry writes this before the status of an answer that is not the tenant's.
pub const ENTRY_ANSWERS: &str = "the entry itself answers";

/// A mover writes this before an error that the other mover has sent.
const FORWARDED: &str = "the other side failed: ";
/// With this before [`FORWARDED`], the error is the mover's own.
const CONNECTION_TO: &str = "connection to ";

/// The causes of a [`Trouble`] on which a decision depends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TroubleCause {
    /// The tenant has not become ready in time.
    NotReadyInTime,
    /// The tenant is being stopped, and something delays the stop.
    Stopping,
    /// The tenant is placed where an earlier migration has left a part of its data.
    UnfinishedCopy,
    /// The cluster has deleted the tenant's old volumes, and keeps only its routes and its gate.
    StillForwards,
    /// The target of a move has an orphan of the tenant.
    OrphanInTarget,
    /// A failover has brought the tenant back to a cluster that still has its volumes.
    FindsOwnVolumes,
    /// The tenant's namespace has a later epoch than a restored service knows.
    LaterEpoch,
    /// The tenant has a class version that a restored service has forgotten.
    UndoneClassChange,
}

impl TroubleCause {
    /// The cause that the message of a trouble stands for.
    #[must_use]
    pub fn of(why: &str) -> Option<Self> {
        Some(match why {
            UNFINISHED_COPY => Self::UnfinishedCopy,
            STILL_FORWARDS => Self::StillForwards,
            ORPHAN_IN_TARGET => Self::OrphanInTarget,
            FINDS_OWN_VOLUMES => Self::FindsOwnVolumes,
            _ if why.starts_with(NOT_READY_WITHIN) => Self::NotReadyInTime,
            _ if why.starts_with(HAS_LATER_EPOCH) => Self::LaterEpoch,
            _ if why.strip_prefix(BEING_STOPPED).is_some_and(|rest| rest.starts_with(": ")) => Self::Stopping,
            _ => return undone_classes(why).map(|_| Self::UndoneClassChange),
        })
    }
}

/// The sentence of [`TroubleCause::UndoneClassChange`]. `how` is the state in which the tenant stays.
pub(crate) fn undone_change_sentence(has: &str, restored: &str, how: &str) -> String {
    format!("it got {has} after the restored backup, which has {restored}: it stays {how} until you give it {has} again")
}

fn undone_classes(why: &str) -> Option<(&str, &str)> {
    let (has, rest) = why.strip_prefix("it got ")?.split_once(" after the restored backup, which has ")?;
    Some((has, rest.split_once(": ")?.0))
}

impl Trouble {
    #[must_use]
    pub fn cause(&self) -> Option<TroubleCause> {
        TroubleCause::of(&self.why)
    }

    /// Whether the tenant waits for its pods or processes, or has waited for too long. A tenant may serve its clients with any other trouble,
    /// and also while a Job fails.
    pub(crate) fn is_about_serving_pods(&self) -> bool {
        let is_late = self.kind == TroubleKind::Blocked && self.cause() == Some(TroubleCause::NotReadyInTime);
        (self.kind == TroubleKind::Waits || is_late) && !self.why.contains("Job/")
    }

    /// Whether a pod still serves that a stop might end for good.
    pub(crate) fn makes_stop_risky(&self) -> bool {
        self.why.contains(RISKY_STOP)
    }

    /// For [`TroubleCause::UndoneClassChange`]: the class that the tenant has, and the class that the backup has for it.
    pub(crate) fn undone_class_change(&self) -> Option<(&str, &str)> {
        undone_classes(&self.why)
    }
}

/// The causes of a restore's error on which a decision depends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RestoreFailure {
    /// The tenant did not stop, so nothing was read.
    DidNotStop,
    /// The chosen backup is intact, but the store accepts no writes.
    CannotSave,
    /// The backup of the tenant's present data has failed.
    NotSaved,
}

impl RestoreFailure {
    #[must_use]
    pub fn of(error: &str) -> Option<Self> {
        let sentences = [(DID_NOT_STOP, Self::DidNotStop), (CANNOT_SAVE, Self::CannotSave), (PRESENT_DATA, Self::NotSaved)];
        sentences.into_iter().find(|(start, _)| error.starts_with(start)).map(|(_, cause)| cause)
    }
}

/// Why a failover lists a tenant that it does not move.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StayCause {
    /// The lost cluster has only a copy of the tenant's data.
    RunsElsewhere,
    /// The tenant starts with an older copy in another cluster.
    StartsWithCopy,
}

impl StayCause {
    #[must_use]
    pub fn of(why: &str) -> Option<Self> {
        (why == RUNS_ELSEWHERE).then_some(Self::RunsElsewhere).or(why.starts_with(STARTS_WITH_COPY).then_some(Self::StartsWithCopy))
    }
}

/// The sentence of [`StayCause::StartsWithCopy`].
pub(crate) fn copy_sentence(cluster: &str, is_half_written: bool) -> String {
    let damage = if is_half_written { " that a move may have half overwritten" } else { "" };
    format!("{STARTS_WITH_COPY}{cluster} with an older copy{damage}")
}

/// Whether a plan's sentence announces the copy in this cluster. The announcement of a damaged copy also covers an intact one.
pub(crate) fn announces_copy(why: &str, cluster: &str, is_half_written: bool) -> bool {
    why.starts_with(&copy_sentence(cluster, is_half_written))
}

/// Whether a planned move waits only for its turn.
#[must_use]
pub fn waits_for_turn(why: &str) -> bool {
    why == ITS_TURN
}

/// The error of the other mover, if a mover only passes it on. Below [`super::FeatureLevel::TYPED_CAUSES`], a failed connection counts as
/// such an error too, and `owns_connection` is false.
pub(crate) fn forwarded_error(why: &str, owns_connection: bool) -> Option<String> {
    let (context, error) = why.split_once(FORWARDED)?;
    (!(owns_connection && context.ends_with(CONNECTION_TO))).then(|| format!("{context}{error}"))
}

/// The hostname that a message refuses because another owner has it.
#[must_use]
pub fn taken_hostname(message: &str) -> Option<&str> {
    message.strip_suffix(TAKEN)?.split('"').nth(1)
}

/// The problem of a report from a cluster with another UID than the recorded one.
pub(crate) fn other_uid_sentence(uid: &str, known: &str) -> String {
    format!("{uid:?} is not the known {known:?} of this cluster: is it a copy?")
}

/// The reported and the recorded UID, each in quotes, if a rejection has this problem.
#[must_use]
pub fn other_uid(problem: &str) -> Option<(&str, &str)> {
    problem.strip_suffix(" of this cluster: is it a copy?")?.split_once(" is not the known ")
}

/// Whether a plan's note says that tenants have backups.
#[must_use]
pub fn announces_backups(note: &str) -> bool {
    note.starts_with(HAVE_BACKUPS)
}

/// Whether a planned move waits because its egress would cross a spending limit per month.
#[must_use]
pub fn waits_for_next_month(why: &str) -> bool {
    why.contains("spendingLimit.month")
}

/// How the forecast of a move lists an obstacle that the agent of a cluster has found.
#[must_use]
pub fn obstacle_sentence(cluster: &str, obstacle: &str) -> String {
    format!("cluster {cluster}: {obstacle}")
}

/// Whether a line of a move's forecast is an [`obstacle_sentence`] of this cluster.
#[must_use]
pub fn is_obstacle_in(why: &str, cluster: &str) -> bool {
    why.starts_with(&obstacle_sentence(cluster, ""))
}

/// Whether the errors of an entry's trials show a redirection of HTTP, and no failure of the entry.
#[must_use]
pub fn entry_only_redirects(why: &str) -> bool {
    why.contains(&format!("HTTP: {ENTRY_ANSWERS} 30")) && !why.contains(&format!("{ENTRY_ANSWERS} 5"))
}

/// Whether a replica stops because its build is too old for a feature level or a format.
#[must_use]
pub fn needs_newer_build(problem: &str) -> bool {
    problem.contains(": upgrade it")
}

/// Whether a change of the group's members is refused because the member was already added or removed.
#[must_use]
pub fn is_member_change_done(why: &str) -> bool {
    why.contains("a member of the group")
}

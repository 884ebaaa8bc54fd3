//! The table of conflicts between an [`Operation`] and what its tenant is engaged in.
//!
//! The match in [`conflict`] has no wildcard, so a new operation or engagement compiles only when every pair has an answer. An operation
//! has further checks that depend on its arguments, such as the room in a move's target. [`crate::apply`] stores the texts with its
//! rejections, so the answers, their texts and the order of [`engagements`] change only with a feature level.

use super::migration::has_lost_data;
use crate::model::migration::Stage;
use crate::model::{Desired, Kind, MAX_OLD_COPIES, Phase, Rejection, Tenant, TroubleCause, UNFINISHED_COPY, in_use};
use crate::state::{State, settled_place};

/// Defines an enum together with the list of its variants, each with the words for it in the manual.
macro_rules! listed {
    ($(#[$doc:meta])* $name:ident { $($variant:ident: $words:literal,)* }) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum $name { $(#[doc = $words] $variant,)* }

        impl $name {
            /// All variants, each with the words for it in the manual.
            pub const ALL: &[(Self, &str)] = &[$((Self::$variant, $words),)*];
        }
    };
}

listed! {
    /// What a caller or the leader wants to do with a tenant.
    Operation {
        Update: "update",
        ChangeVersion: "another class version",
        SetSecret: "`secret set`",
        Move: "`move`",
        Drain: "move by a drain",
        PlannedMove: "move by a plan",
        Failover: "failover",
        BackUp: "backup",
        Restore: "`restore`",
        Erase: "`delete --erase`",
        Sleep: "`sleep`",
        Wake: "`wake`",
        Confine: "`confine`",
        GiveBack: "`release`",
        Delete: "`delete`",
        Purge: "`delete --purge`",
        Undelete: "`undelete`",
    }
}

listed! {
    /// What a tenant is engaged in. Engagements are derived from the state, and a tenant can have several.
    Engagement {
        Restoring: "is being restored",
        Spare: "is a spare",
        UnfinishedCopy: "is placed on an unfinished copy",
        Hibernated: "is hibernated",
        Pending: "waits for room",
        Deleted: "is deleted",
        Purged: "is being purged",
        Copying: "moves, before the switch",
        Switched: "moves, and starts in its target",
        RollingBack: "has a move that is being rolled back",
        SoakingBeforeOldCopies: "is in the soak time, below feature level 12",
        Soaking: "is in the soak time or the clean-up of a move",
        Queued: "has a move in the queue",
        NeedsSource: "has lost data in the soak time",
        FullOfCopies: "is in the soak time, with the maximum of old copies",
        HasOldCopies: "has old copies",
        HeldByTrouble: "has lost a volume, or has a class version that a restored service has forgotten",
    }
}

const RESTORING: &str = "it is being restored from a backup; wait until that has ended";
const SPARE: &str = "it is a spare, which can only be deleted; set `spares` in its class";
const DELETED: &str = "it has been deleted; undelete it first";
const PENDING: &str = "it waits for room and is in no cluster yet";
const _: () = assert!(MAX_OLD_COPIES == 3, "a text of the table names the maximum");

/// Why an engagement prevents an operation, as a message for people; `None` if it does not.
#[must_use]
#[rustfmt::skip]
pub fn conflict(operation: Operation, engagement: Engagement) -> Option<&'static str> {
    use Engagement::*;
    use Operation::*;
    Some(match (operation, engagement) {
        (ChangeVersion | Move | Drain | Erase | Sleep | Wake | Confine | GiveBack | Delete, Restoring) => RESTORING,
        (PlannedMove, Restoring) => "the tenant is being restored from a backup",
        (BackUp, Restoring) => "it is being restored",
        (Update | SetSecret | Failover | Restore | Purge | Undelete, Restoring) => return None,

        (Update | ChangeVersion | SetSecret | Move | Drain, Spare) => SPARE,
        (Sleep, Spare) => "it is a spare, and spares never sleep",
        // Plans leave spares out, and a spare has neither backups nor an adopted namespace.
        (PlannedMove | Failover | BackUp | Restore | Erase | Wake | Confine | GiveBack | Delete | Purge | Undelete, Spare) => return None,

        (Move | Drain, UnfinishedCopy) => UNFINISHED_COPY,
        (Update | ChangeVersion | SetSecret | PlannedMove | Failover | BackUp | Restore | Erase | Sleep | Wake | Confine | GiveBack | Delete
            | Purge | Undelete, UnfinishedCopy) => return None,

        (Sleep, Hibernated) => "it is hibernated, so it has no pods to stop",
        (Update | ChangeVersion | SetSecret | Move | Drain | PlannedMove | Failover | BackUp | Restore | Erase | Wake | Confine | GiveBack
            | Delete | Purge | Undelete, Hibernated) => return None,

        (Move | Drain | Sleep, Pending) => PENDING,
        (SetSecret, Pending) => "it has no cluster yet, and a secret is encrypted for a cluster: try again when it is placed",
        (PlannedMove | Failover, Pending) => "the tenant has lost its cluster, and waits for a place",
        (BackUp | GiveBack, Pending) => "it is in no cluster",
        (Update | ChangeVersion | Restore | Erase | Wake | Confine | Delete | Purge | Undelete, Pending) => return None,

        (Update | ChangeVersion | Restore | Sleep | Wake | Confine | GiveBack, Deleted | Purged) | (Move | Drain, Deleted) => DELETED,
        (Move | Drain, Purged) => "it has been deleted, and is being removed",
        (SetSecret, Deleted | Purged) => "it is deleted: undelete it first",
        (PlannedMove | Failover, Deleted | Purged) => "the tenant was deleted",
        (BackUp, Deleted | Purged) => "it has been deleted",
        (Undelete, Purged) => "its volumes are being purged; it cannot come back",
        (Erase | Delete | Purge, Deleted | Purged) | (Undelete, Deleted) => return None,

        (Move | Drain, Copying) => "it moves already; wait for that move, or end it with `roadstead migration abort`",
        (Move | Drain, Switched) => "it moves already, and was switched; wait for that move with `roadstead wait migration`",
        (Move | Drain, RollingBack) => "its last move is being rolled back; try again when `roadstead get migrations` no longer lists it",
        (Move | Drain, SoakingBeforeOldCopies) =>
            "its last move is in the soak time; end that with `roadstead migration finish`, or return with `roadstead migration back`",
        (BackUp, Copying | Switched | RollingBack) => "it moves, and backups go on after the switch",
        (Restore, Copying | Switched | RollingBack | SoakingBeforeOldCopies | Queued) =>
            "it has a move that has not ended; wait for that, or see `roadstead describe migration` for how to end it",
        // No agent would ever remove the other cluster's volumes and routes.
        (GiveBack, Copying | Switched | RollingBack | SoakingBeforeOldCopies | Soaking | NeedsSource | FullOfCopies | HasOldCopies) =>
            "another cluster still has a part of it; run `roadstead migration finish`, and wait for its removal",
        // `update_wait` delays a change of class, volumes or requests. A plan compares the move with its own source and target.
        (Update | ChangeVersion | SetSecret | PlannedMove | Failover | Erase | Sleep | Wake | Confine | Delete | Purge | Undelete,
            Copying | Switched | RollingBack | SoakingBeforeOldCopies | Soaking | NeedsSource | FullOfCopies | HasOldCopies) => return None,

        (Move | Drain, NeedsSource) =>
            "it has lost data since its last move, or is about to; `roadstead describe migration` shows the next step",
        (Move | Drain, FullOfCopies) =>
            "it has the maximum of 3 old copies; wait for the end of a soak time, or run `roadstead migration finish`",
        (Restore, FullOfCopies) => "it has the maximum of old copies; run `roadstead migration finish` first",
        (Move | Drain, Soaking | HasOldCopies) | (Restore, Soaking | NeedsSource | HasOldCopies) => return None,
        (BackUp, SoakingBeforeOldCopies | Soaking | NeedsSource | FullOfCopies | HasOldCopies) => return None,

        (Drain | PlannedMove, Queued) => "another move of the tenant waits in the queue",
        (Update | ChangeVersion | SetSecret | Move | Failover | BackUp | Erase | Sleep | Wake | Confine | GiveBack | Delete | Purge
            | Undelete, Queued) => return None,

        (Drain, HeldByTrouble) => "its agent would refuse the move",
        (Update | ChangeVersion | SetSecret | Move | PlannedMove | Failover | BackUp | Restore | Erase | Sleep | Wake | Confine | GiveBack
            | Delete | Purge | Undelete, HeldByTrouble) => return None,
    })
}

/// What a tenant is engaged in, in the order in which refusals are reported.
pub fn engagements(state: &State, tenant: &Tenant) -> impl Iterator<Item = Engagement> + use<> {
    let (id, of_phase) = (tenant.id, of_phase(state, tenant));
    let is_soaking = of_phase == Some(Engagement::Soaking);
    let has_unfinished_copy = of_phase.is_none() && state.trouble_of(id).is_some_and(|it| it.cause() == Some(TroubleCause::UnfinishedCopy));
    let all = [
        state.restore_of(id).map(|_| Engagement::Restoring),
        tenant.spec.is_spare().then_some(Engagement::Spare),
        has_unfinished_copy.then_some(Engagement::UnfinishedCopy),
        (tenant.spec.desired != Desired::Running).then_some(Engagement::Hibernated),
        of_phase,
        state.queued_move(id).map(|_| Engagement::Queued),
        (is_soaking && has_lost_data(state, id)).then_some(Engagement::NeedsSource),
        (is_soaking && tenant.old_copies.len() >= MAX_OLD_COPIES).then_some(Engagement::FullOfCopies),
        (!tenant.old_copies.is_empty()).then_some(Engagement::HasOldCopies),
        held_by_trouble(state, tenant).map(|_| Engagement::HeldByTrouble),
    ];
    all.into_iter().flatten()
}

/// `None` for a tenant that is placed and does not move.
fn of_phase(state: &State, tenant: &Tenant) -> Option<Engagement> {
    Some(match tenant.phase {
        phase if phase.is_purged() => Engagement::Purged,
        Phase::Pending { .. } => Engagement::Pending,
        Phase::Bound { .. } => return None,
        Phase::Moving(_) if settled_place(state, tenant).is_some() => Engagement::Soaking,
        Phase::Moving(moving) if moving.deletion.is_none() => match moving.stage {
            Stage::Reserve | Stage::PreCopy | Stage::Quiesce | Stage::FinalCopy => Engagement::Copying,
            Stage::Activate | Stage::Cleanup => Engagement::Switched,
            Stage::Soak => Engagement::SoakingBeforeOldCopies,
            Stage::RollBack => Engagement::RollingBack,
        },
        Phase::Moving(_) | Phase::Releasing { .. } | Phase::Retained { .. } | Phase::Purging { .. } => Engagement::Deleted,
    })
}

/// The trouble of a tenant, if its agent would refuse every move because of it. Only an operator's `move` tries it anyway.
pub(crate) fn held_by_trouble(state: &State, tenant: &Tenant) -> Option<String> {
    let trouble = state.trouble_of(tenant.id)?;
    (state.has_lost_volume(tenant.id) || trouble.undone_class_change().is_some()).then(|| trouble.why.clone())
}

/// Whether a tenant has this engagement, and the engagement prevents the operation.
pub(crate) fn is_prevented_by(state: &State, tenant: &Tenant, operation: Operation, engagement: Engagement) -> bool {
    conflict(operation, engagement).is_some() && engagements(state, tenant).any(|it| it == engagement)
}

/// The first conflict of an operation with a tenant's engagements.
pub(crate) fn first_conflict(state: &State, tenant: &Tenant, operation: Operation) -> Option<&'static str> {
    engagements(state, tenant).find_map(|engagement| conflict(operation, engagement))
}

/// Rejects an operation with its [`first_conflict`].
pub(crate) fn check_free(state: &State, tenant: &Tenant, operation: Operation) -> Result<(), Rejection> {
    first_conflict(state, tenant, operation).map_or(Ok(()), |problem| Err(in_use(Kind::Tenant, tenant.spec.name.as_str(), problem)))
}

//! Deliberate faults in decisions, which the simulator must find. They have an effect only with the feature `sabotage`.

/// A deliberate fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// A tenant is switched to its target although the last copy was not verified.
    SwitchWithoutVerification,
    /// Pools rent more than their spending limit per hour allows.
    IgnoreSpendingLimit,
    /// Pools rent more than their spending limit per month allows.
    IgnoreMonthlyLimit,
    /// Plans begin moves whose egress crosses a spending limit per month.
    IgnoreEgress,
    /// A tenant does not count in its target until it is switched.
    ForgetReservation,
    /// The source deletes its volumes before the soak time has passed.
    DeleteSourceEarly,
    /// An old report of the source, sent before the order to stop the tenant, is accepted as proof that the tenant is stopped.
    AcceptOldStopped,
    /// A roll-out accepts a report about a tenant's old version as proof that the tenant is ready.
    AcceptOldReadiness,
    /// Sleepers get a version untried, before the last cohort has passed.
    ReleaseSleepersEarly,
    /// The dry run of a roll-out forgets the room that earlier members take with their new version.
    ForgetGrowthInDryRun,
    /// A roll-out does not stop when too many tenants fail.
    IgnoreFailedTenants,
    /// An update with a version that a roll-out has replaced is accepted.
    ApplyUndoesRollout,
    /// A new leader does not count the moves in progress against the limits on concurrent moves.
    ForgetMovesOfOldLeader,
    /// Plans move any number of an owner's tenants at once.
    IgnoreOwnerLimit,
    /// Maintenance windows are always open.
    IgnoreWindows,
    /// Plans are made without their budgets for moves, bytes and money.
    IgnoreBudget,
    /// Moves of a plan begin although its time is used up.
    IgnoreTimeBudget,
    /// A plan forgets that a failed move has begun, and begins it again.
    RepeatFailedMove,
    /// A plan ends when one move has ended and none is in progress, although others wait.
    ForgetWaitingMoves,
    /// A plan starts while another plan uses its clusters.
    OverlapPlans,
    /// A failover gives up data although the operator has not accepted the loss.
    LoseDataUnasked,
    /// A backup does not outrank an earlier one that has a later time.
    OrderBackupsByClock,
    /// A backup that is dated in the future lets others expire.
    ExpireByClusterClock,
    /// A backup that is dated in the future is shown as new.
    TrustFutureDates,
    /// A client's change of the policy applies to existing backups.
    ShortenWithoutOrder,
    /// A plan lifts a cordon that an operator has set meanwhile.
    LiftAnyCordon,
    /// A plan that empties a cluster does not list the tenants that arrived after it was made.
    HideLateTenants,
    /// The command of a roll-out that has stopped begins the roll-out again.
    RestartStoppedRollout,
    /// A cohort releases the next cohort although none of its tenants was ready.
    ReleaseCohortUntried,
    /// Plans of the rebalancer go on after an operator has turned the rebalancer off.
    KeepRebalancing,
    /// A queued plan also waits for the plans that were applied after it.
    WaitForLaterPlans,
    /// A stopped tenant waits for a timeout although its last copy has an error that will not pass.
    WaitOutLastingError,
    /// The usage of a tenant is not summed up when the tenant falls asleep or wakes.
    ForgetSleepInUsage,
}

#[cfg(feature = "sabotage")]
mod planted {
    use std::cell::Cell;

    use super::Fault;

    thread_local! {
        static PLANTED: Cell<Option<Fault>> = const { Cell::new(None) };
    }

    /// Plants a fault in all decisions of this thread, in place of the previous fault.
    pub fn plant(fault: Option<Fault>) {
        PLANTED.set(fault);
    }

    pub(crate) fn has(fault: Fault) -> bool {
        PLANTED.get() == Some(fault)
    }
}

#[cfg(feature = "sabotage")]
pub(crate) use planted::has;
#[cfg(feature = "sabotage")]
pub use planted::plant;

/// Whether a fault is planted.
#[cfg(not(feature = "sabotage"))]
pub(crate) const fn has(_: Fault) -> bool {
    false
}

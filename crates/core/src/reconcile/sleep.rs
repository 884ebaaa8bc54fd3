//! Decides when a tenant falls asleep, and when and in which order tenants wake. The placement service is not asked.
//!
//! A sleeping tenant is stopped like a hibernated one, but keeps its routes: see [`TenantIntent::decide`].

use super::{Condition, TenantSeen, volume_being_deleted};
use crate::model::intent::TenantIntent;
use crate::model::migration::{GateState, Side, Stage};
use crate::model::sleep::{Activity, Decided, Order};
use crate::model::{Millis, Revision, Role, Timestamp};

/// How many tenants start at a time in a cluster. Half of the places are kept for tenants whose clients wait.
pub const WAKING_AT_ONCE: usize = 32;
/// A tenant that is not ready after this time gives its place to the next one.
const PLACE_LASTS: Millis = Millis::from_secs(15);
/// A tenant that is not ready after this time is treated like any other tenant that is not ready.
const WAKING_LASTS: Millis = Millis::from_secs(60);
/// A tenant is awake from this time before a run of a CronJob.
const BEFORE_RUN: Millis = Millis::from_secs(90);
/// A run has a pod within this time. [`UseSeen::next_run`] must include the runs of this long ago.
pub const AFTER_RUN: Millis = Millis::from_secs(30);
/// Gates report each second, so a tenant is known to be unused only after this time.
const SHORTEST_IDLE: Millis = Millis::from_secs(2);
/// An agent reports a tenant that has proved its version within this time.
const REPORTED_WITHIN: Millis = Millis::from_secs(5);
/// How long an order to sleep waits for a pause in the tenant's use, and for its start, its gate or its backup.
const ORDER_WAITS: (Millis, Millis) = (Millis::from_secs(5), Millis::from_secs(90));
/// Without a gate, nothing would wake a sleeper. A short failure must not wake all of them.
const WAKES_WITHOUT_GATE: Millis = Millis::from_secs(60);

impl TenantIntent {
    /// Applies the agent's decision. While the tenant sleeps, its role is `Stopped`. Tenants that should not run here are left as they are.
    pub fn decide(&mut self, decided: Decided) {
        if self.should_run() {
            (self.role, self.sleep.decided) = (if decided == Decided::Asleep { Role::Stopped } else { Role::Run }, decided);
        }
    }

    /// Whether the tenant sleeps, or is falling asleep.
    #[must_use]
    pub fn sleeps(&self) -> bool {
        self.sleep.decided == Decided::Asleep
    }

    #[must_use]
    pub fn wakes(&self) -> bool {
        self.sleep.decided == Decided::Waking
    }

    /// Whether the placement service wants the tenant to run here. The tenant may sleep.
    #[must_use]
    pub fn should_run(&self) -> bool {
        self.role == Role::Run || self.sleeps()
    }
}

/// What the agent knows about the use of a tenant that may sleep.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UseSeen {
    /// The tenant's idle time.
    pub after: Millis,
    /// Whether a gate has reported a request or connection since the last call.
    pub is_used: bool,
    /// Whether a gate sees all of the tenant's clients.
    pub gate: GateState,
    /// Whether a backup reads the tenant's volumes.
    pub is_backed_up: bool,
    pub next_run: Option<Timestamp>,
}

/// The sleep of one tenant. An agent keeps this value only in memory: whatever it forgets keeps a tenant awake for longer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Sleeper {
    stage: SleepStage,
    answered: Revision,
    /// The open order to sleep, and when it arrived.
    order: Option<(Revision, Timestamp)>,
    without_gate: Option<Timestamp>,
    /// What was last seen to run, and when it replaced another run.
    run: Option<(Run, Timestamp)>,
}

/// When one of these changes, the agent's reports begin the proof of the version again, even if the tenant was never seen as unready.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Run {
    class_set_at: Option<Revision>,
    rendering: Option<u64>,
    restarts: u64,
}

impl Run {
    fn of(seen: &TenantSeen) -> Self {
        let restarts = seen.restarts.values().copied().map(u64::from).sum();
        Self { class_set_at: seen.class_mark.as_ref().map(|mark| mark.set_at), rendering: seen.rendering, restarts }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum SleepStage {
    Awake {
        used_at: Timestamp,
        ready_at: Timestamp,
        has_gate: bool,
    },
    /// `turn` is set while the tenant waits for a place to wake.
    Asleep {
        is_stopped: bool,
        turn: Option<Turn>,
    },
    Waking {
        since: Timestamp,
    },
}

/// Tenants wake in this order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Turn {
    Requested(Timestamp),
    /// No client waits.
    Planned(Timestamp),
}

impl Sleeper {
    /// For a tenant that the agent begins to run. A sleeper stays asleep across a move, and across a restart of its agent.
    #[must_use]
    pub fn new(wanted: &TenantIntent, seen: &TenantSeen, now: Timestamp) -> Self {
        // An earlier agent may have ended while the tenant fell asleep or woke. A request that waits then wakes it in the right order.
        let was_interrupted =
            seen.may_sleep && seen.is_stop_begun && !wanted.restore.awaits_reports && !wanted.is_at(Side::Target, Stage::Activate);
        let stage = match wanted.sleep.is_asleep && seen.stopped || was_interrupted {
            true => SleepStage::Asleep { is_stopped: seen.stopped, turn: None },
            false => SleepStage::Awake { used_at: now, ready_at: now, has_gate: true },
        };
        Self { stage, answered: Revision::default(), order: None, without_gate: None, run: None }
    }

    #[must_use]
    pub fn decided(&self) -> Decided {
        match self.stage {
            SleepStage::Awake { .. } => Decided::Awake,
            SleepStage::Asleep { .. } => Decided::Asleep,
            SleepStage::Waking { .. } => Decided::Waking,
        }
    }

    /// What the agent reports, and the last order that it has carried out or given up.
    #[must_use]
    pub fn report(&self) -> (Activity, Revision) {
        let activity = match self.stage {
            SleepStage::Awake { has_gate: false, .. } => Activity::CannotSleep,
            SleepStage::Asleep { is_stopped: true, .. } => Activity::Asleep,
            SleepStage::Awake { .. } | SleepStage::Asleep { .. } | SleepStage::Waking { .. } => Activity::Awake,
        };
        (activity, self.answered)
    }

    /// Takes the next step, except for waking: see [`wake_in_turn`]. `known` is `None` unless the tenant was observed and judged after the
    /// last change of its intent, of this decision, and of its objects by the agent.
    pub fn follow(&mut self, wanted: &TenantIntent, uses: &UseSeen, known: Option<(&TenantSeen, &Condition)>, now: Timestamp) {
        let order = wanted.sleep.order.filter(|(revision, _)| *revision != self.answered);
        let to_sleep = order.filter(|(_, order)| *order == Order::Sleep).map(|(revision, _)| revision);
        self.order = to_sleep.map(|revision| self.order.filter(|(known, _)| *known == revision).unwrap_or((revision, now)));
        let is_called = order.is_some() && to_sleep.is_none();
        let has_work = uses.next_run.is_some_and(|run| run <= now.after(BEFORE_RUN)) || known.is_some_and(|(seen, _)| seen.has_running_job);
        let is_running = known.map(|(_, condition)| *condition == Condition::Running);
        self.without_gate = (uses.gate != GateState::Ready).then(|| self.without_gate.unwrap_or(now));
        if let Some(run) = known.map(|(seen, _)| Run::of(seen)) {
            self.run = Some((run, self.run.map_or(Timestamp(0), |(last, since)| if last == run { since } else { now })));
        }
        let is_answered = match &mut self.stage {
            SleepStage::Waking { since } => {
                let is_over = is_running == Some(true) || now.since(*since) >= WAKING_LASTS;
                if is_over {
                    self.stage = SleepStage::Awake { used_at: now, ready_at: now, has_gate: true };
                }
                // The tenant counts as running all along, so only the answer tells a caller that the start is over.
                is_called && is_over
            }
            SleepStage::Asleep { is_stopped, turn } => {
                *is_stopped |= known.is_some_and(|(seen, _)| seen.stopped);
                let is_dark = matches!(uses.gate, GateState::Failed(_))
                    || self.without_gate.is_some_and(|since| now.since(since) >= WAKES_WITHOUT_GATE);
                let planned = (is_called || has_work || is_dark).then_some(Turn::Planned(now));
                *turn = turn.iter().copied().chain(uses.is_used.then_some(Turn::Requested(now))).chain(planned).min();
                !is_called && (*is_stopped || turn.is_some())
            }
            SleepStage::Awake { used_at, ready_at, has_gate } => {
                *has_gate = !matches!(uses.gate, GateState::Failed(_));
                let is_settled = is_running == Some(true) && uses.gate == GateState::Ready;
                *ready_at = if is_running == Some(false) || uses.gate != GateState::Ready { now } else { *ready_at };
                // The caller of an order to wake may have a change for the tenant, and sends it when the answer has arrived.
                let is_awaited = matches!(wanted.sleep.order, Some((_, Order::Wake)));
                *used_at = if uses.is_used || is_awaited { now } else { *used_at };
                let is_idle = match self.order {
                    Some(_) => now.since(*used_at) >= SHORTEST_IDLE,
                    None => now.since((*used_at).max(*ready_at)) >= uses.after.max(SHORTEST_IDLE),
                };
                // A roll-out counts a version as tried only if the tenant was reported as ready with it.
                let proves_since = self.run.map_or(*ready_at, |(_, since)| since.max(*ready_at));
                let is_proved = |seen: &TenantSeen| {
                    seen.class_mark.is_none() || now.since(proves_since) >= Millis(seen.time_to_prove.0 + REPORTED_WITHIN.0)
                };
                let can_stop = known.is_some_and(|(seen, _)| may_stop(wanted, seen) && is_proved(seen));
                let is_kept_awake = is_running == Some(true) && known.is_some_and(|(seen, _)| !may_stop(wanted, seen));
                let gives_up = |(_, since): (Revision, Timestamp)| {
                    !*has_gate
                        || now.since(since)
                            >= if is_kept_awake || is_settled && (can_stop && !uses.is_backed_up || has_work) {
                                ORDER_WAITS.0
                            } else {
                                ORDER_WAITS.1
                            }
                };
                if is_idle && is_settled && can_stop && !has_work && !uses.is_backed_up {
                    self.stage = SleepStage::Asleep { is_stopped: false, turn: None };
                    false
                } else {
                    is_called || self.order.is_some_and(gives_up)
                }
            }
        };
        if let Some((revision, _)) = order.filter(|_| is_answered) {
            (self.answered, self.order) = (revision, None);
        }
    }
}

/// Whether the tenant would stop and start again without harm. A move needs the tenant as it is until the switch is over.
fn may_stop(wanted: &TenantIntent, seen: &TenantSeen) -> bool {
    let is_settled =
        wanted.copy.as_ref().is_none_or(|copy| copy.side == Side::Target && matches!(copy.stage, Stage::Soak | Stage::Cleanup));
    let is_risky = seen.is_version_unproven || seen.stop_obstacle.is_some() || volume_being_deleted(wanted, seen).is_some();
    // After a restore of the placement service, the intent may be out of date.
    is_settled && !is_risky && !wanted.restore.awaits_reports
}

/// Wakes the tenants whose turn it is: those that have waited longest, as long as few enough are starting.
pub fn wake_in_turn<'a>(sleepers: impl Iterator<Item = &'a mut Sleeper>, now: Timestamp) {
    let (mut starting, mut waiting) = (0, Vec::new());
    for sleeper in sleepers {
        match sleeper.stage {
            SleepStage::Waking { since } => starting += usize::from(now.since(since) < PLACE_LASTS),
            SleepStage::Asleep { turn: Some(turn), .. } => waiting.push((turn, sleeper)),
            SleepStage::Asleep { turn: None, .. } | SleepStage::Awake { .. } => {}
        }
    }
    waiting.sort_by_key(|(turn, _)| *turn);
    for (index, (turn, sleeper)) in waiting.into_iter().enumerate() {
        if starting + index >= if matches!(turn, Turn::Requested(_)) { WAKING_AT_ONCE } else { WAKING_AT_ONCE / 2 } {
            return;
        }
        sleeper.stage = SleepStage::Waking { since: now };
    }
}

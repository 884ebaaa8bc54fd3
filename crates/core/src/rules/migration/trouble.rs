//! The troubles of a migration, collected from the reports of both clusters, and when the leader gives up because of them.
//!
//! [`crate::apply`] stores the first lasting trouble as the cause of an abort. So a change of [`troubles`] needs a feature level.

use super::known_findings;
use crate::model::migration::{Migration, Moving, Outlook, Side, Stage};
use crate::model::{Desired, FeatureLevel, Millis, Phase, Tenant, TenantId, Timestamp, Trouble, TroubleKind, forwarded_error};
use crate::sabotage::{self, Fault};
use crate::state::State;

/// How long an operator has to remove a lasting trouble while the tenant runs. Afterwards the migration is aborted, so that other moves get
/// their turn.
const TIME_TO_REPAIR: Millis = Millis::from_secs(900);
/// The trouble of movers that report different roots for one round, and no error.
const DIFFERENT_ROOTS: &str = "the copy differs from the original after a complete round";

/// What keeps a migration from continuing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MoveTrouble {
    /// The side that has the cause.
    pub side: Side,
    /// The cause, as a message for people.
    pub why: String,
    /// When the trouble began. Below [`crate::model::FeatureLevel::MOVER_FINDINGS`], a mover's trouble has the start of the stage.
    pub since: Timestamp,
    /// Whether the trouble will pass.
    pub outlook: Outlook,
}

/// The troubles of a tenant's migration, the most lasting first. An error that both movers report occurs once.
#[must_use]
pub fn troubles(state: &State, id: TenantId, moving: &Moving) -> Vec<MoveTrouble> {
    let Some(record) = state.migration_of(id) else { return Vec::new() };
    let (own, other) = (state.trouble_of(id), record.other_facts.trouble.as_ref());
    let mut found = Vec::new();
    match moving.stage {
        Stage::Reserve | Stage::PreCopy | Stage::Quiesce | Stage::FinalCopy => {
            found = of_movers(state, id, record);
            found.extend(different_roots(moving, record).filter(|_| found.is_empty()));
            // The target of a return may still have a trouble from the time before the return.
            found.extend(blocked(Side::Target, other).filter(|trouble| trouble.since >= record.started));
            found.extend(start_obstacle(record, own).filter(|_| moving.stage == Stage::PreCopy));
            // A returning tenant is often broken in the cluster that it leaves.
            let is_stopping = moving.stage == Stage::Quiesce && !moving.is_return && moving.source_seen.is_none();
            found.extend(blocked(Side::Source, own).filter(|trouble| is_stopping && trouble.since >= record.stage_since));
        }
        Stage::Activate => found.extend(blocked(Side::Target, own)),
        Stage::Soak | Stage::Cleanup => {
            // A return reaches these stages even if the tenant never becomes ready.
            found.extend(blocked(Side::Target, own).filter(|_| !moving.is_running()));
            found.extend(blocked(Side::Source, other));
        }
        Stage::RollBack => found.extend(blocked(Side::Target, other)),
    }
    found.sort_by_key(|trouble| std::cmp::Reverse(trouble.outlook));
    found
}

/// A tenant's trouble for people and programs. If a migration keeps the tenant stopped because of a lasting trouble, that trouble is the
/// tenant's too, although the tenant's agent has done what it should.
#[must_use]
pub fn shown_trouble(state: &State, tenant: &Tenant) -> Option<Trouble> {
    state.trouble_of(tenant.id).cloned().or_else(|| {
        let Phase::Moving(moving) = &tenant.phase else { return None };
        let is_down = moving.stage == Stage::FinalCopy && tenant.spec.desired == Desired::Running && !tenant.phase.is_deleted();
        let found = is_down.then(|| troubles(state, tenant.id, moving))?.into_iter().find(|found| found.outlook != Outlook::MayPass)?;
        Some(Trouble {
            kind: TroubleKind::Blocked,
            why: format!("it is stopped for a move that is held up: {}", found.why),
            since: found.since,
        })
    })
}

/// The troubles of both movers. A forwarded error counts for the side that sent it, unless that side reports a trouble itself.
fn of_movers(state: &State, id: TenantId, record: &Migration) -> Vec<MoveTrouble> {
    let reported = |side| {
        let known = known_findings(state, id, side);
        let without_findings = Some(&record.mover(side).trouble).filter(|why| !why.is_empty());
        match known.findings.trouble {
            Some((why, outlook)) => Some(MoveTrouble { side, why, since: known.trouble_began, outlook }),
            None => {
                without_findings.map(|why| MoveTrouble { side, why: why.clone(), since: record.stage_since, outlook: Outlook::MayPass })
            }
        }
    };
    let both = [Side::Source, Side::Target].into_iter().filter_map(reported);
    let (mut own, mut forwarded) = (Vec::new(), Vec::new());
    for trouble in both {
        let other = if trouble.side == Side::Source { Side::Target } else { Side::Source };
        match forwarded_error(&trouble.why, state.level() >= FeatureLevel::TYPED_CAUSES) {
            Some(why) => forwarded.push(MoveTrouble { side: other, why, ..trouble }),
            None => own.push(trouble),
        }
    }
    let mut found: Vec<MoveTrouble> = Vec::new();
    for trouble in own.into_iter().chain(forwarded) {
        match found.iter_mut().find(|known| known.side == trouble.side || known.why == trouble.why) {
            Some(known) if trouble.outlook > known.outlook => *known = trouble,
            Some(_) => {}
            None => found.push(trouble),
        }
    }
    found
}

/// Older movers do not compare their roots, and repeat such a round without an error.
fn different_roots(moving: &Moving, record: &Migration) -> Option<MoveTrouble> {
    let (source, target) = (record.source.round?, record.target.round?);
    let differs = (source.number, source.is_final) == (target.number, target.is_final) && source.root != target.root;
    let outlook = if source.is_final && moving.stage == Stage::FinalCopy { Outlook::Lasts } else { Outlook::MayPass };
    differs.then(|| MoveTrouble { side: Side::Target, why: DIFFERENT_ROOTS.to_owned(), since: record.stage_since, outlook })
}

/// The trouble of a tenant that the source must not stop. The obstacle alone passes with every change of the tenant, so it counts only while
/// the tenant has a trouble too.
fn start_obstacle(record: &Migration, own: Option<&Trouble>) -> Option<MoveTrouble> {
    let why = record.source.check.obstacles.first().filter(|_| !record.is_loss_accepted)?.clone();
    Some(MoveTrouble { side: Side::Source, why, since: own?.since.max(record.stage_since), outlook: Outlook::NeedsOperator })
}

/// The trouble of an agent that cannot create, stop or delete the tenant's objects.
fn blocked(side: Side, trouble: Option<&Trouble>) -> Option<MoveTrouble> {
    let trouble = trouble.filter(|trouble| trouble.kind == TroubleKind::Blocked)?;
    Some(MoveTrouble { side, why: trouble.why.clone(), since: trouble.since, outlook: Outlook::NeedsOperator })
}

/// Whether a stage that should be short has lasted so long that an operator must look at it, even if no agent reports a trouble.
pub(super) fn is_overdue(moving: &Moving, record: &Migration, now: Timestamp) -> bool {
    match moving.stage {
        Stage::Activate => record.is_start_overdue(now),
        Stage::Reserve | Stage::Quiesce | Stage::Cleanup | Stage::RollBack => now.since(record.stage_since) > TIME_TO_REPAIR,
        Stage::PreCopy | Stage::FinalCopy | Stage::Soak => false,
    }
}

impl MoveTrouble {
    /// When the leader aborts the migration if this trouble stays; `None` if the leader keeps waiting. `has_lost_data` means that the
    /// tenant has lost data in its source, or is about to.
    #[must_use]
    pub fn abort_time(&self, moving: &Moving, record: &Migration, has_lost_data: bool) -> Option<Timestamp> {
        // An abort deletes the target's copy, which may be all that is left of the lost data.
        if self.outlook == Outlook::MayPass || (has_lost_data && record.has_begun_to_copy()) {
            return None;
        }
        let is_hopeless = self.outlook == Outlook::Lasts && !record.has_begun_to_copy();
        let patiently = self.since.after(if is_hopeless { Millis(0) } else { TIME_TO_REPAIR });
        match moving.stage {
            Stage::PreCopy if record.is_paused => None,
            Stage::Reserve | Stage::PreCopy => Some(patiently),
            // The tenant returns because it never became ready, so an abort would not end its outage.
            Stage::Quiesce | Stage::FinalCopy if record.is_rescue(moving) => Some(patiently),
            Stage::Quiesce | Stage::FinalCopy => (!sabotage::has(Fault::WaitOutLastingError)).then_some(self.since),
            Stage::Activate | Stage::Soak | Stage::Cleanup | Stage::RollBack => None,
        }
    }
}

//! Converts plans and their progress, requests about them, and the headroom.

use std::collections::BTreeMap;

use roadstead_api::v1;
use roadstead_api::v1::control_plan_request::Action;
use roadstead_core::decide::explain_moves;
use roadstead_core::decide::planning::Order;
use roadstead_core::model::migration::Stage;
use roadstead_core::model::plan::{
    MAX_STAYING, MAX_TEXT_BYTES, Move, MoveState, Outlook, Plan, PlanControl, Purpose, Run, RunState, Staying, StoredPlan,
};
use roadstead_core::model::{Phase, ShardId, StayCause, Timestamp, TroubleKind, one_line};
use roadstead_core::rules::headroom::Loss;
use roadstead_core::rules::maintenance::Schedule;
use roadstead_core::rules::plan::{Remaining, awaited_departure, explain_upgrade, left_by_failover, remaining};
use roadstead_core::state::State;

use crate::check::{At, Check};
use crate::cluster::orphan_warning;
use crate::rollout::tenants;
use crate::values::{cluster_names, wire_duration, wire_revision, wire_timestamp};
use crate::{migration, plan_policy};

/// The longest version of Kubernetes, in bytes.
const MAX_VERSION_BYTES: usize = 64;

/// The request for a plan.
pub fn order(check: &mut Check, wire: Option<&v1::PlanSpec>) -> Option<Order> {
    let at = At::Top("spec");
    let wire = check.required(at, wire)?;
    let purpose = purpose(check, at, wire);
    let limits = plan_policy::limits(check, at.field("budget"), wire.budget.as_ref());
    let soak = plan_policy::length(check, at.field("soak"), wire.soak.as_ref());
    Some(Order { purpose: purpose?, limits: limits?, soak: soak? })
}

fn purpose(check: &mut Check, at: At<'_>, wire: &v1::PlanSpec) -> Option<Purpose> {
    let kind = check.known::<v1::PlanKind>(at.field("kind"), wire.kind)?;
    if kind != v1::PlanKind::Upgrade && (wire.in_place || !wire.version.is_empty()) {
        return check.refuse(at.field("version"), "only an UPGRADE has a version, or happens in place");
    }
    let cluster = |check: &mut Check| check.name(at.field("cluster"), &wire.cluster);
    Some(match kind {
        v1::PlanKind::Unspecified => {
            return check.refuse(at.field("kind"), "must be REBALANCE, DRAIN, FILL, EVACUATE, UPGRADE or FAILOVER");
        }
        v1::PlanKind::Home => return check.refuse(at.field("kind"), "the service makes plans of the kind HOME by itself"),
        v1::PlanKind::Rebalance if !wire.cluster.is_empty() => return check.refuse(at.field("cluster"), "must be empty for a REBALANCE"),
        v1::PlanKind::Rebalance => Purpose::Rebalance,
        v1::PlanKind::Drain => Purpose::Drain { cluster: cluster(check)? },
        v1::PlanKind::Fill => Purpose::Fill { cluster: cluster(check)? },
        v1::PlanKind::Failover => Purpose::Failover { cluster: cluster(check)? },
        v1::PlanKind::Evacuate => {
            let shard = check.within(at.field("shard"), wire.shard, 0, u16::MAX.into()).and_then(|shard| u16::try_from(shard).ok());
            Purpose::Evacuate { cluster: cluster(check)?, shard: ShardId(shard?) }
        }
        v1::PlanKind::Upgrade if wire.in_place && wire.version.is_empty() => {
            return check
                .refuse(at.field("version"), "must be given for an upgrade in place, which ends when the cluster reports this version");
        }
        v1::PlanKind::Upgrade => {
            let version = check.text(at.field("version"), &wire.version, MAX_VERSION_BYTES);
            Purpose::Upgrade { cluster: cluster(check)?, version: version?, in_place: wire.in_place }
        }
    })
}

/// What an operator does with a plan.
pub fn control(check: &mut Check, wire: &v1::ControlPlanRequest) -> Option<PlanControl> {
    let action = check.known::<Action>(At::Top("action"), wire.action)?;
    if wire.accept_loss && !wire.confirm_stopped {
        return check.refuse(At::Top("accept_loss"), "needs confirm_stopped");
    }
    Some(match action {
        Action::Unspecified => return check.refuse(At::Top("action"), "must be APPLY, PAUSE, RESUME or ABORT"),
        _ if wire.restore && !wire.confirm_stopped => return check.refuse(At::Top("restore"), "needs confirm_stopped"),
        Action::Apply if wire.restore => PlanControl::Restore { accepts_loss: wire.accept_loss },
        Action::Apply if wire.confirm_stopped => PlanControl::FailOver { accepts_loss: wire.accept_loss },
        _ if wire.confirm_stopped => return check.refuse(At::Top("confirm_stopped"), "is only for APPLY"),
        Action::Apply => PlanControl::Apply,
        Action::Pause => PlanControl::Pause,
        Action::Resume => PlanControl::Resume,
        Action::Abort => PlanControl::Abort,
    })
}

/// A stored plan without its clusters, moves and staying tenants.
#[must_use]
pub fn wire_summary(state: &State, stored: &StoredPlan, run: &Run) -> v1::Plan {
    wire_stored(state, stored, run, remaining(state, &stored.plan, run).as_deref())
}

/// `left` replaces the staying tenants that the plan has predicted.
fn wire_stored(state: &State, stored: &StoredPlan, run: &Run, left: Option<&[Remaining]>) -> v1::Plan {
    let count =
        |counts: fn(&Remaining) -> bool| left.map(|left| u32::try_from(left.iter().filter(|it| counts(it)).count()).unwrap_or(u32::MAX));
    let (head, staying) = (wire_head(&stored.plan), count(|_| true).unwrap_or(stored.plan.staying_count));
    let emptied = stored.plan.subject().filter(|_| left.is_some());
    let shard = if let Purpose::Evacuate { shard, .. } = stored.plan.purpose { Some(shard) } else { None };
    let of_failover = left_by_failover(state, &stored.plan, run);
    let status = v1::PlanStatus {
        starting: of_failover.map_or(0, |left| left.starting),
        stopping: emptied.map_or(0, |cluster| state.stopping_count(cluster.id, shard)),
        orphans: emptied.map_or(0, |cluster| state.orphan_count(cluster.id)),
        remaining: count(|it| !it.is_deleted).or(of_failover.map(|left| left.down)),
        unforeseen: count(|it| !it.is_foreseen).or(of_failover.map(|left| left.failed)).unwrap_or(0),
        ..wire_status(state, stored, run, staying)
    };
    v1::Plan {
        create_time: Some(wire_timestamp(stored.created_at)),
        author: stored.author.to_string(),
        status: Some(status),
        totals: head.totals.map(|totals| v1::PlanTotals { staying, ..totals }),
        ..head
    }
}

/// A stored plan with the state of each move. For a running plan, this checks all waiting moves.
#[must_use]
pub fn wire(state: &State, stored: &StoredPlan, run: &Run, now: Timestamp) -> v1::Plan {
    let left = remaining(state, &stored.plan, run);
    let mut wire = with_lists(state, &stored.plan, wire_stored(state, stored, run, left.as_deref()));
    if let Some(left) = left {
        wire.staying = left.iter().take(MAX_STAYING).map(|it| wire_staying(&it.staying)).collect();
    }
    let mut waits: BTreeMap<usize, String> = explain_moves(state, &stored.plan.name, now);
    for (index, (shown, planned)) in wire.moves.iter_mut().zip(&stored.plan.moves).enumerate() {
        let (move_state, detail) = match &run.moves[index] {
            MoveState::Waiting => (v1::PlanMoveState::Waiting, waits.remove(&index).unwrap_or_default()),
            MoveState::Moving => (v1::PlanMoveState::Moving, migration_detail(state, planned)),
            MoveState::Done => (v1::PlanMoveState::Done, trouble_in_target(state, planned).unwrap_or_default()),
            MoveState::Skipped(skip) => (v1::PlanMoveState::Skipped, skip.to_string()),
            MoveState::Failed(setback) => (v1::PlanMoveState::Failed, setback.to_string()),
        };
        (shown.state, shown.detail) = (move_state.into(), one_line(&detail, MAX_TEXT_BYTES));
    }
    wire
}

/// Why a moved tenant is not ready in its target, while it can still return.
fn trouble_in_target(state: &State, planned: &Move) -> Option<String> {
    let Phase::Moving(moving) = state.tenant_by_id(planned.id)?.phase else { return None };
    (moving.stage == Stage::Soak && moving.target.cluster == planned.target).then_some(())?;
    let trouble = state.trouble_of(planned.id).filter(|trouble| !matches!(trouble.kind, TroubleKind::Warning | TroubleKind::HeldBack))?;
    Some(trouble.why.clone())
}

/// A plan that is not stored. It has no name and no status.
#[must_use]
pub fn wire_dry_run(state: &State, plan: &Plan) -> v1::Plan {
    with_lists(state, plan, v1::Plan { name: String::new(), ..wire_head(plan) })
}

/// What the migration of a move waits for.
fn migration_detail(state: &State, planned: &Move) -> String {
    let migration = state.tenant_by_id(planned.id).and_then(|tenant| migration::wire(state, &tenant, state.time(), &cluster_names(state)));
    let Some(v1::Migration { troubles, waits_for, .. }) = migration else { return String::new() };
    troubles.first().map_or(waits_for, |trouble| format!("trouble in {}: {}", trouble.cluster, trouble.why))
}

fn wire_head(plan: &Plan) -> v1::Plan {
    let totals = v1::PlanTotals {
        moves: u32::try_from(plan.moves.len()).unwrap_or(u32::MAX),
        bytes: plan.bytes(),
        price_micros: plan.price_micros(),
        duration: Some(wire_duration(plan.duration)),
        gain: plan.gain,
        staying: plan.staying_count,
    };
    v1::Plan {
        name: plan.name.to_string(),
        spec: Some(wire_spec(plan)),
        revision: Some(wire_revision(plan.revision)),
        totals: Some(totals),
        notes: plan.notes.clone(),
        ..v1::Plan::default()
    }
}

fn wire_spec(plan: &Plan) -> v1::PlanSpec {
    let of_kind = |kind: v1::PlanKind| v1::PlanSpec {
        kind: kind.into(),
        cluster: plan.purpose.cluster().map(ToString::to_string).unwrap_or_default(),
        budget: Some(plan_policy::wire_limits(plan.limits)),
        soak: Some(wire_duration(plan.soak)),
        ..v1::PlanSpec::default()
    };
    match &plan.purpose {
        Purpose::Rebalance => of_kind(v1::PlanKind::Rebalance),
        Purpose::Drain { .. } => of_kind(v1::PlanKind::Drain),
        Purpose::Fill { .. } => of_kind(v1::PlanKind::Fill),
        Purpose::Evacuate { shard, .. } => v1::PlanSpec { shard: shard.0.into(), ..of_kind(v1::PlanKind::Evacuate) },
        Purpose::Upgrade { version, in_place, .. } => {
            v1::PlanSpec { version: version.clone(), in_place: *in_place, ..of_kind(v1::PlanKind::Upgrade) }
        }
        Purpose::Failover { .. } => of_kind(v1::PlanKind::Failover),
        Purpose::Home(_) => of_kind(v1::PlanKind::Home),
    }
}

fn with_lists(state: &State, plan: &Plan, mut head: v1::Plan) -> v1::Plan {
    let emptied = plan.subject().filter(|_| plan.purpose.empties() || plan.purpose.is_failover());
    head.notes.extend(emptied.and_then(|cluster| orphan_warning(cluster.name.as_str(), state.orphan_count(cluster.id))));
    v1::Plan {
        clusters: plan.clusters.iter().map(wire_outlook).collect(),
        moves: (1..).zip(&plan.moves).map(|(number, planned)| wire_move(state, plan, number, planned)).collect(),
        staying: plan.staying.iter().map(wire_staying).collect(),
        ..head
    }
}

fn wire_staying(stays: &Staying) -> v1::StayingTenant {
    let cause = match StayCause::of(&stays.why) {
        None => v1::staying_tenant::Cause::Unspecified,
        Some(StayCause::RunsElsewhere) => v1::staying_tenant::Cause::RunsElsewhere,
        Some(StayCause::StartsWithCopy) => v1::staying_tenant::Cause::StartsWithCopy,
    };
    v1::StayingTenant { tenant: stays.tenant.to_string(), why: stays.why.clone(), bytes: stays.bytes, cause: cause.into() }
}

fn wire_outlook(outlook: &Outlook) -> v1::PlanCluster {
    let Outlook { id: _, ref name, high_water, tenants_before, tenants_after, share_before_ppm, share_after_ppm } = *outlook;
    v1::PlanCluster { name: name.to_string(), tenants_before, tenants_after, share_before_ppm, share_after_ppm, high_water }
}

fn wire_move(state: &State, plan: &Plan, number: u32, planned: &Move) -> v1::PlanMove {
    let tenant = state.tenant_by_id(planned.id);
    let maintenance = Schedule::of(state, tenant.as_ref(), &[planned.source, planned.target]).to_string();
    let for_stops = state.move_policy().window.as_ref().map(|window| format!("the policy's window ({window})"));
    let windows: Vec<String> = Some(maintenance).filter(|text| !text.is_empty()).into_iter().chain(for_stops).collect();
    v1::PlanMove {
        number,
        tenant: planned.tenant.to_string(),
        owner: planned.owner.to_string(),
        source: plan.cluster_name(planned.source).to_owned(),
        target: plan.cluster_name(planned.target).to_owned(),
        why: planned.why.clone(),
        bytes: planned.bytes,
        price_micros: planned.price_micros,
        stop: planned.stop.map(wire_duration),
        window: if plan.purpose.is_failover() { String::new() } else { one_line(&windows.join(" and "), MAX_TEXT_BYTES) },
        after: planned.after.iter().map(|index| index + 1).collect(),
        state: v1::PlanMoveState::Waiting.into(),
        detail: String::new(),
        source_shard: planned.source_shard.0.into(),
    }
}

fn wire_status(state: &State, stored: &StoredPlan, run: &Run, staying: u32) -> v1::PlanStatus {
    let plan = &stored.plan;
    let halt = || run.halt.as_ref().map(ToString::to_string);
    let (plan_state, detail) = match run.state {
        RunState::Proposed => (v1::PlanState::Proposed, None),
        RunState::Queued => {
            let before = state.plan_before(plan.name.as_str());
            let wait = before.map(|(other, cluster)| format!("it waits for plan {other}, which also uses cluster {cluster}"));
            (v1::PlanState::Queued, wait.or_else(|| Some("it starts within seconds".to_owned())))
        }
        RunState::Running => {
            let departure =
                awaited_departure(state, plan, run).map(|tenant| format!("it waits for tenant {tenant}, which another request moves away"));
            (v1::PlanState::Running, departure.or_else(|| explain_upgrade(state, plan, run)))
        }
        RunState::Paused => (v1::PlanState::Paused, halt()),
        RunState::Done => (v1::PlanState::Done, leftovers(state, plan, run, staying)),
        RunState::Aborted => (v1::PlanState::Aborted, halt()),
    };
    let mut status = v1::PlanStatus {
        state: plan_state.into(),
        detail: detail.unwrap_or_default(),
        approver: run.approval.as_ref().map(|approval| approval.by.to_string()).unwrap_or_default(),
        start_time: run.started.map(wire_timestamp),
        end_time: run.ended.map(wire_timestamp),
        expire_time: run.expires(stored).map(wire_timestamp),
        ..v1::PlanStatus::default()
    };
    for move_state in &run.moves {
        *match move_state {
            MoveState::Waiting => &mut status.waiting,
            MoveState::Moving => &mut status.moving,
            MoveState::Done => &mut status.done,
            MoveState::Skipped(_) => &mut status.skipped,
            MoveState::Failed(_) => &mut status.failed,
        } += 1;
    }
    status
}

/// What is still in the sources of a plan that is done, as a message for people.
fn leftovers(state: &State, plan: &Plan, run: &Run, staying: u32) -> Option<String> {
    if plan.purpose.is_failover() {
        return None;
    }
    let emptied = plan.purpose.cluster().filter(|_| !plan.purpose.is_optional() && staying > 0);
    let staying = emptied.map(|cluster| format!("it leaves {} in {cluster}", tenants(staying)));
    let is_in_source = |planned: &Move| {
        let tenant = state.migration_of(planned.id).and_then(|_| state.tenant_by_id(planned.id));
        tenant.is_some_and(|tenant| matches!(tenant.phase, Phase::Moving(moving) if moving.source.cluster == planned.source))
    };
    let soaking = plan.moves.iter().zip(&run.moves).filter(|(planned, state)| **state == MoveState::Done && is_in_source(planned)).count();
    let soaking = (soaking > 0).then(|| {
        format!(
            "the sources keep the room and the old volumes of {} until the soak time ends",
            tenants(u32::try_from(soaking).unwrap_or(u32::MAX))
        )
    });
    staying.into_iter().chain(soaking).reduce(|first, second| format!("{first}; {second}"))
}

/// The room that is left after one failure.
#[must_use]
pub fn wire_loss(loss: &Loss) -> v1::Headroom {
    v1::Headroom {
        lost: loss.name.clone(),
        survives: loss.spare() >= 0,
        tenants: loss.tenants,
        needs: loss.needs,
        room: loss.room,
        spare: loss.spare(),
        scarce: loss.scarce.map_or("tenants", |resource| resource.name()).to_owned(),
    }
}

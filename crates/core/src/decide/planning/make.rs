//! From an order to a plan: asks [`crate::planner`], and adds what the execution needs to check each move again.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};

use crate::decide::forecast_drain;
use crate::model::goals::Budget;
use crate::model::plan::{Limits, MAX_MOVES, MAX_STAYING, MAX_TEXT_BYTES, Move, Outlook, Plan, Purpose, Staying};
use crate::model::{
    ClusterId, FeatureLevel, Kind, Millis, Name, Phase, RUNS_ELSEWHERE, Rejection, ShardId, Share, Tenant, TenantId, Timestamp, one_line,
    places,
};
use crate::planner::{self, Casualty, Data, Proposal, Reason, Snapshot, StayReason};
use crate::rules::backup::{keeps_disks_in, replaces_copy};
use crate::rules::capacity::egress_warnings;
use crate::rules::find_cluster;
use crate::rules::group::ties;
use crate::rules::migration::{
    self, broken_beside_copy, copy_cost, detached_loss, has_data, has_lost_data, place_without, predicted_restart, volume_bytes,
    volumes_without_copy,
};
use crate::rules::plan::{check_plans_supported, doubt, is_unreachable, obstacle, starts_with_copy};
use crate::rules::shared_storage::volume_plan;
use crate::rules::spare::without_spares;
use crate::sabotage::{self, Fault};
use crate::schedule::Cause;
use crate::state::State;

const MINUTE: Millis = Millis::from_secs(60);

/// Returns the reason if a tenant's class version prevents every move. The caller provides this function, because this crate does not read
/// the templates of classes.
pub type ClassObstacle = fn(&State, &Tenant) -> Option<String>;

/// The request for a plan.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Order {
    /// What the plan is for.
    pub purpose: Purpose,
    /// Limits that replace those of the policy.
    pub limits: Limits,
    /// Replaces the policy's soak time.
    pub soak: Option<Millis>,
}

impl Order {
    /// An order with the budget of the policy.
    #[must_use]
    pub fn new(purpose: Purpose) -> Self {
        Self { purpose, limits: Limits::default(), soak: None }
    }
}

/// The name of a plan. Equal seeds give equal names, so a retried request finds its plan.
#[must_use]
pub fn name_for(purpose: &Purpose, seed: u64) -> Name {
    // Multiplying by the golden ratio spreads similar seeds over the upper bits.
    let number = seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 40;
    Name::new(&format!("{}-{number:06x}", purpose.kind())).expect("a word and hexadecimal digits are a legal name")
}

/// Like [`make_at`], at the state's own time, for a fleet whose classes allow all moves.
///
/// # Errors
/// As [`make_at`].
pub fn make(state: &State, order: &Order, seed: u64) -> Result<Plan, Rejection> {
    make_at(state, order, seed, state.time(), |_, _| None)
}

/// Computes a plan. This may take a second.
///
/// # Errors
/// The plan's cluster does not exist or cannot take part, or not all replicas support plans.
pub fn make_at(state: &State, order: &Order, seed: u64, now: Timestamp, obstacle: ClassObstacle) -> Result<Plan, Rejection> {
    check_plans_supported(state)?;
    let (purpose, policy) = (&order.purpose, state.plan_policy());
    let Budget { moves, bytes, time, money_micros, soak, .. } = policy.budget;
    let limits = if purpose.is_failover() {
        Limits::default()
    } else {
        order.limits.or(Limits { moves, bytes, duration: time, price_micros: money_micros })
    };
    let subject = purpose.cluster().map(|name| find_cluster(state, name)).transpose()?;
    let home_soak = subject.filter(|_| purpose.empties()).and_then(|cluster| state.home_soak(cluster));
    let mut plan = Plan {
        name: name_for(purpose, seed),
        purpose: purpose.clone(),
        revision: state.revision(),
        limits,
        soak: order.soak.or(home_soak).unwrap_or(soak),
        moves: Vec::new(),
        clusters: Vec::new(),
        staying: Vec::new(),
        staying_count: 0,
        gain: 0,
        duration: Millis(0),
        notes: Vec::new(),
    };
    let proposal = match (subject, purpose.version_in_place()) {
        (Some(cluster), Some(version)) => {
            plan.notes.push(check_upgrade_in_place(state, cluster, version)?);
            plan.notes.extend(doubt(state, cluster, version));
            Proposal::default()
        }
        _ => propose(state, &plan, now, obstacle)?,
    };
    match subject.filter(|_| purpose.is_failover()) {
        Some(lost) => add_casualties(state, &mut plan, lost, &proposal.failover)?,
        None => add_moves(state, &mut plan, &proposal),
    }
    if !purpose.is_failover() {
        let warnings = egress_warnings(state, plan.moves.iter().map(|planned| (planned.id, planned.target)), now);
        plan.notes.extend(warnings);
    }
    if let Some((cluster, name)) = subject.zip(purpose.cluster()).filter(|_| purpose.cordons() && purpose.empties()) {
        plan.notes.extend(notes_on_rent(state, cluster, name, &proposal, obstacle));
    }
    plan.clusters = outlooks(state, &plan, subject, &proposal);
    Ok(plan)
}

fn refused(cluster: &Name, problem: String) -> Rejection {
    Rejection::InUse { kind: Kind::Cluster, name: cluster.to_string(), problem }
}

/// Asks the planner.
fn propose(state: &State, plan: &Plan, now: Timestamp, obstacle: ClassObstacle) -> Result<Proposal, Rejection> {
    let kind = match &plan.purpose {
        Purpose::Rebalance => planner::Kind::Rebalance,
        Purpose::Drain { cluster } => planner::Kind::Drain(find_cluster(state, cluster)?),
        Purpose::Fill { cluster } => planner::Kind::Fill(find_cluster(state, cluster)?),
        Purpose::Evacuate { cluster, shard } => planner::Kind::Evacuate(find_cluster(state, cluster)?, *shard),
        Purpose::Upgrade { cluster, version, .. } => {
            planner::Kind::Upgrade { cluster: find_cluster(state, cluster)?, version: version.clone() }
        }
        Purpose::Failover { cluster } => planner::Kind::Failover(find_cluster(state, cluster)?),
        Purpose::Home(homecoming) => planner::Kind::Home(homecoming.clone()),
    };
    let limits = if sabotage::has(Fault::IgnoreBudget) { Limits::default() } else { plan.limits };
    let (policy, Limits { moves, bytes, duration, price_micros }) = (state.plan_policy(), limits);
    let moves = Some(moves.unwrap_or(u32::MAX).min(MAX_MOVES as u32));
    let budget = Budget { moves, bytes, time: duration, money_micros: price_micros, soak: plan.soak, ..policy.budget };
    let by_class = RefCell::new(BTreeMap::new());
    let obstacle = |tenant: &Tenant| -> Option<String> {
        let class = (tenant.spec.class.clone(), tenant.spec.version.clone());
        by_class.borrow_mut().entry(class).or_insert_with(|| obstacle(state, tenant)).clone()
    };
    let (survive, moves_groups) = (policy.survive.map(|survive| survive.failure), state.level() >= FeatureLevel::GROUP_MOVES);
    let snapshot = Snapshot { now, survive, moves_groups, obstacle: &obstacle, ..Snapshot::new(state, kind) };
    planner::plan(&snapshot, &policy.goals, &budget).map_err(|error| match error {
        planner::Error::Cluster { cluster, problem } => refused(&cluster, format!("it {problem}")),
        error => Rejection::Invalid { field: "spec".to_owned(), problem: error.to_string() },
    })
}

/// A move without dependencies, which copies nothing.
fn plain_move(tenant: &Tenant, target: ClusterId, why: &str) -> Option<Move> {
    let source = tenant.phase.binding()?;
    Some(Move {
        id: tenant.id,
        tenant: tenant.spec.name.clone(),
        owner: tenant.spec.owner.clone(),
        requests: tenant.spec.requests,
        source: source.cluster,
        source_shard: source.shard,
        target,
        why: one_line(why, MAX_TEXT_BYTES),
        bytes: 0,
        price_micros: 0,
        stop: None,
        after: Vec::new(),
        wave: 0,
        is_canary: false,
        relieves_source: false,
    })
}

fn add_moves(state: &State, plan: &mut Plan, proposal: &Proposal) {
    let convert = |proposed: &planner::Move| {
        let tenant = state.tenant_by_id(proposed.id)?;
        let (bytes, price_micros) = copy_cost(state, &tenant, proposed.source, proposed.target);
        let stop = predicted_restart(state, &tenant).map(|_| proposed.stop);
        let (after, wave, is_canary) = (proposed.after.clone(), proposed.wave, proposed.reason == Reason::Canary);
        Some(Move {
            bytes,
            price_micros,
            stop,
            after,
            wave,
            is_canary,
            relieves_source: proposed.reason == Reason::HighWater,
            ..plain_move(&tenant, proposed.target, &proposed.reason.to_string())?
        })
    };
    plan.moves = proposal.moves.iter().map_while(convert).collect();
    let staying = proposal.stays.iter().take(MAX_STAYING).map(|stay| {
        let bytes = state.tenant_by_id(stay.id).map_or(0, |tenant| volume_bytes(state, &tenant));
        Staying { id: stay.id, tenant: stay.tenant.clone(), why: one_line(&stay.why.to_string(), MAX_TEXT_BYTES), bytes }
    });
    plan.staying = staying.collect();
    plan.staying_count = (proposal.stays.len() as u32).saturating_add(proposal.unlisted_stays);
    (plan.gain, plan.duration) = (proposal.gain().rounded(), proposal.time);
    add_notes(state, plan, proposal);
}

/// Adds what an operator should know beyond the moves.
fn add_notes(state: &State, plan: &mut Plan, proposal: &Proposal) {
    if proposal.done_after() > proposal.time {
        let end = Millis(proposal.done_after().0.div_ceil(MINUTE.0).saturating_mul(MINUTE.0));
        plan.notes.push(format!("moves wait for maintenance windows; if the plan is applied at once, it ends after about {end}"));
    }
    let consequence = if plan.moves.is_empty() { "allows no move" } else { "is used up; a later plan can go on" };
    plan.notes.extend(proposal.limited_by.map(|limit| format!("the budget for {limit} {consequence}")));
    if proposal.resting > 0 && matches!(plan.purpose, Purpose::Rebalance | Purpose::Fill { .. }) {
        let (resting, rest) = (proposal.resting, state.plan_policy().budget.rest);
        plan.notes.push(format!("tenants that move, or rest after a move (plans.rest: {rest}) stay: {resting}"));
    }
    let is_tied = |why: &StayReason| matches!(why, StayReason::NoRoom(causes) if causes.contains(Cause::Together.describe()));
    if !plan.purpose.moves_groups() && proposal.stays.iter().any(|stay| is_tied(&stay.why)) {
        plan.notes.push("this kind of plan moves no tenants that must stay together; name them all in one `roadstead move`".to_owned());
    }
    if plan.purpose.cordons() && plan.purpose.version_in_place().is_none() {
        let when = if state.level() >= FeatureLevel::COMPLETE_DRAINS { "is applied" } else { "starts" };
        plan.notes.push(format!("the cluster is cordoned when the plan {when}, and stays cordoned when the plan is done"));
    }
}

/// What a plan that empties a cluster has to do with rented capacity. The targets of a plan must exist, so only a drain rents room.
fn notes_on_rent(state: &State, cluster: ClusterId, name: &Name, proposal: &Proposal, obstacle: ClassObstacle) -> Vec<String> {
    let mut notes = Vec::new();
    if state.home_soak(cluster).is_some() {
        notes.push("the cluster is rented, and is billed until the soak time of its last tenant has ended".to_owned());
    }
    if state.clouds().next().is_some() && proposal.stays.iter().any(|stay| matches!(stay.why, StayReason::NoRoom(_))) {
        let forecast = forecast_drain(state, cluster, None, |tenant| obstacle(state, tenant));
        let lead = format!("a plan rents nothing; with `roadstead drain {name}`");
        notes.extend(forecast.renting.iter().map(|note| one_line(&format!("{lead}, {note}"), MAX_TEXT_BYTES)));
    }
    notes
}

/// Adds the tenants of a lost cluster: a move for each tenant that another cluster takes, and an entry for each tenant with data or without
/// a place.
fn add_casualties(state: &State, plan: &mut Plan, lost: ClusterId, casualties: &[Casualty]) -> Result<(), Rejection> {
    let by_id: BTreeMap<_, _> = casualties.iter().map(|casualty| (casualty.id, casualty)).collect();
    for tenant in state.tenants_of_cluster(lost).filter(|tenant| !tenant.spec.is_spare()) {
        let (casualty, has_data) = (by_id.get(&tenant.id), has_data(state, &tenant, lost));
        let starts_empty = casualty.filter(|casualty| !matches!(casualty.data, Data::OlderCopy(_)));
        let target = starts_empty.and_then(|casualty| casualty.restart_in).filter(|_| matches!(tenant.phase, Phase::Bound { .. }));
        let has_backup = state.recovery_point(tenant.id).is_some();
        let why = match (has_backup, has_data) {
            (true, _) => "gets its backup with --restore",
            (false, true) => "starts with empty volumes, if its loss is accepted",
            (false, false) => "has no volumes to lose",
        };
        plan.moves.extend(target.and_then(|target| plain_move(&tenant, target, why)));
        let why = match (tenant.phase, casualty.map(|casualty| casualty.data)) {
            (Phase::Moving(moving), _) if moving.serving().cluster != lost && is_damaged(state, &tenant) => {
                "it has lost data in its other cluster, and the only copy of that data may be there".to_owned()
            }
            (Phase::Moving(moving), _) if moving.serving().cluster != lost => RUNS_ELSEWHERE.to_owned(),
            (_, Some(Data::OlderCopy(other))) => {
                // The beginning of this text is compared later, so only the addition may be shortened.
                let start = starts_with_copy(state, &tenant, other);
                let broken = broken_beside_copy(state, &tenant, other).map(|why| format!(", and is misplaced there: {why}"));
                let lacking = volumes_without_copy(state, &tenant, other).map(|lacks| format!(", which lacks {lacks}"));
                let hint = match keeps_disks_in(state, &tenant) {
                    Some(_) => ": the same disks, which need no backup; detach them from the lost machines",
                    None if volume_plan(state, tenant.id).shares_disks() && replaces_copy(state, &tenant, other) => {
                        ", once its disks are detached from the lost machines; --restore overwrites them"
                    }
                    None if volume_plan(state, tenant.id).shares_disks() => ", once its disks are detached from the lost machines",
                    None if replaces_copy(state, &tenant, other) => "; with --restore, its backup replaces that copy",
                    None if has_backup => "; also with --restore, because its backup is older still",
                    None => "",
                };
                let room = MAX_TEXT_BYTES.saturating_sub(start.len());
                start + &one_line(&String::from_iter(lacking.into_iter().chain(broken).chain([hint.to_owned()])), room)
            }
            (Phase::Releasing { .. } | Phase::Retained { .. } | Phase::Purging { .. }, _) => {
                "it is deleted; its volumes are only there".to_owned()
            }
            _ if target.is_some() && !has_data => continue,
            (Phase::Moving(_), _) if !has_data => {
                "it has no volumes, but it was moving, so it starts elsewhere only with --accept-loss".to_owned()
            }
            _ if let Some(copy) = tenant.old_copies.iter().rfind(|copy| copy.is_usable()) => {
                let other = state.cluster_name(copy.binding.cluster);
                format!("it would start without its older copy in {other}, where it has no room to run; make room there, and plan again")
            }
            _ if let Some((_, other)) = place_without(state, lost, &tenant) => {
                let other = state.cluster_name(other.cluster);
                format!("if its loss is accepted, it gets its damaged copy in {other}, and stays stopped while a volume is missing there")
            }
            _ if has_backup && migration::half_written(state, &tenant).is_some() => {
                "its copy is unfinished; with --restore, it gets its backup".to_owned()
            }
            _ if let Some(other) = migration::half_written(state, &tenant) => {
                let other = state.cluster_name(other);
                format!(
                    "its data is only there, but for an unfinished copy in {other}; if it is placed there, it stays stopped until you delete that"
                )
            }
            _ if has_backup && target.is_some() => "its writes since its backup are only there".to_owned(),
            _ if casualty.is_some_and(|casualty| casualty.restart_in.is_some()) => "its data is only there".to_owned(),
            _ => {
                let data = if has_backup {
                    "with --restore, it waits for room or spillover while "
                } else if has_data {
                    "its data is only there, and "
                } else {
                    ""
                };
                format!("{data}no cluster takes it: {}", casualty.map_or("it moves", |casualty| &casualty.why_not))
            }
        };
        // Only the requests include the claims of operators.
        let (why, bytes) = (one_line(&why, MAX_TEXT_BYTES), volume_bytes(state, &tenant).max(tenant.spec.requests.total.storage.0));
        plan.staying.push(Staying { id: tenant.id, tenant: tenant.spec.name, why, bytes });
    }
    plan.staying_count = plan.staying.len() as u32;
    plan.notes.extend(note_on_split_groups(state, plan, lost));
    let targets: BTreeSet<ClusterId> = casualties.iter().filter_map(|casualty| casualty.restart_in).collect();
    if let Some(silent) = targets.into_iter().filter_map(|id| state.cluster_by_id(id)).find(|cluster| cluster.silent) {
        plan.notes.push(format!("{} is silent too: tenants start there only when its agent reports again", silent.spec.name));
    }
    if let Some(cluster) = state.cluster_by_id(lost).filter(|cluster| !is_unreachable(cluster)) {
        plan.notes.push(format!("the agent of {} reports, so this plan cannot be applied at present", cluster.spec.name));
    }
    match plan.purpose.cluster().filter(|_| plan.moves.len() > MAX_MOVES || plan.staying.len() > MAX_STAYING) {
        Some(name) => Err(refused(name, format!("a plan lists at most {MAX_MOVES} tenants; `roadstead forget` gives up a larger cluster"))),
        None => Ok(()),
    }
}

/// Warns that a failover starts tenants without volumes, while tenants that they must stay together with remain in the lost cluster.
fn note_on_split_groups(state: &State, plan: &Plan, lost: ClusterId) -> Option<String> {
    let staying: BTreeSet<TenantId> = plan.staying.iter().map(|staying| staying.id).collect();
    let is_left = |other: &Tenant| staying.contains(&other.id) && other.is_served_by(lost);
    let restarted = plan.moves.iter().filter(|planned| !staying.contains(&planned.id)).filter_map(|planned| state.tenant_by_id(planned.id));
    let mut split = restarted.filter_map(|tenant| {
        let (other, _) = ties(state, &tenant).into_iter().find(|(other, _)| is_left(other))?;
        Some((tenant.spec.name, other.spec.name))
    });
    let (first, other) = split.next()?;
    let more = Some(split.count()).filter(|more| *more > 0).map(|more| format!("; further tenants like it: {more}")).unwrap_or_default();
    Some(format!("{first} must stay together with {other}, but starts without it unless --accept-loss starts {other} too{more}"))
}

fn is_damaged(state: &State, tenant: &Tenant) -> bool {
    has_lost_data(state, tenant.id) || detached_loss(state, tenant).is_some()
}

/// Checks that a cluster can be upgraded to a version. Returns a note about what the plan does.
fn check_upgrade_in_place(state: &State, id: ClusterId, version: &str) -> Result<String, Rejection> {
    let cluster = state.cluster_by_id(id).ok_or(Rejection::Stale)?;
    if let Some(problem) = obstacle(state, cluster, version) {
        return Err(refused(&cluster.spec.name, problem));
    }
    let note = format!("no tenant moves; the tenants get an event, and the cluster takes no new tenants until it reports {version}");
    Ok(one_line(&note, MAX_TEXT_BYTES))
}

/// The clusters of a plan, before and after.
fn outlooks(state: &State, plan: &Plan, subject: Option<ClusterId>, proposal: &Proposal) -> Vec<Outlook> {
    let used: BTreeSet<ClusterId> = plan.moves.iter().flat_map(|planned| [planned.source, planned.target]).chain(subject).collect();
    // The planner predicts nothing for a failover, so count its moves here.
    let mut after = if plan.purpose.is_failover() { without_spares(state, state.ledger(), state.time()) } else { state.ledger().clone() };
    for planned in plan.moves.iter().filter(|_| plan.purpose.is_failover()) {
        let Some(tenant) = state.tenant_by_id(planned.id) else { continue };
        after.remove_places(&tenant.spec, &places(&tenant));
        after.add(&tenant.spec, Share::Full, planned.target, ShardId(0));
        state.remove_share(&mut after, &tenant);
        state.add_share_after_loss(&mut after, &tenant, planned.target);
    }
    let changes = proposal.clusters.iter().filter(|_| !plan.purpose.is_failover());
    let changes: BTreeMap<_, _> = changes.map(|change| (change.cluster, change)).collect();
    let outlook = |id: ClusterId, name: Name, high_water| {
        let counted = [state.ledger(), &after].map(|ledger| (ledger.tenants(id), ledger.dominant_share_ppm(id)));
        let planned = changes.get(&id).map(|change| [change.before, change.after].map(|fullness| (fullness.tenants, fullness.share_ppm)));
        let [(tenants_before, share_before_ppm), (tenants_after, share_after_ppm)] = planned.unwrap_or(counted);
        Outlook { id, name, high_water, tenants_before, tenants_after, share_before_ppm, share_after_ppm }
    };
    let clusters = state.clusters().filter(|cluster| used.contains(&cluster.id));
    clusters.map(|cluster| outlook(cluster.id, cluster.spec.name.clone(), cluster.spec.high_water)).collect()
}

/// A plan that the leader should make from time to time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Wish {
    /// The plan to make.
    pub order: Order,
    /// The shortest time between two plans of this kind.
    pub every: Millis,
    /// Whether the plan is applied without an operator.
    pub apply: bool,
}

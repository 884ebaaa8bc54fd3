//! A model of the agents: each report confirms what the intent asks for. No start and no copy fails.

use roadstead_core::model::join::Digest;
use roadstead_core::model::migration::{CopyReport, MoverState, MoverSupport, ObservedMover, Round, Stage};
use roadstead_core::model::sleep::{Activity, FULL_SHARE, SeenSleep, SleepCommand};
use roadstead_core::model::{Ask, Capacity, Cluster, Millis, ObservedPhase, ObservedTenant, Phase, Report, Revision, Role, Tenant, places};
use roadstead_core::state::State;

/// The time of each stage of a move but the copy. Three stages make up the stop.
const STAGE: Millis = Millis::from_secs(2);
/// The time in which movers and gates start.
const COPY_START: Millis = Millis::from_secs(30);
/// The speed of one copy, in bytes per millisecond: ten copies share the default bandwidth of a link.
const COPY_RATE: u64 = 25_000;

pub(crate) fn stage(tenant: &Tenant) -> Option<Stage> {
    if let Phase::Moving(moving) = tenant.phase { Some(moving.stage) } else { None }
}

/// How long the agents need for a tenant's present intents.
pub(crate) fn delay(tenant: &Tenant) -> Millis {
    match stage(tenant) {
        None => Millis(0),
        Some(Stage::PreCopy) => Millis(COPY_START.0 + tenant.spec.requests.total.storage.0 / COPY_RATE),
        Some(_) => STAGE,
    }
}

/// When the agents report again without a change: the leader stops a tenant only soon after a round.
pub(crate) fn next_round(tenant: &Tenant) -> Option<Millis> {
    (stage(tenant) == Some(Stage::PreCopy)).then_some(COPY_START)
}

/// The reports of a cluster's capacity, and that tenants can move.
pub(crate) fn report_cluster(cluster: &Cluster, capacity: Capacity) -> [Ask; 2] {
    [report(cluster, Some(capacity), Vec::new()), report_copies(cluster, Vec::new())]
}

/// The reports about a tenant from each of its clusters.
pub(crate) fn report_tenant(state: &State, tenant: &Tenant) -> Vec<Ask> {
    let (stage, mut asks) = (stage(tenant), Vec::new());
    let rounds = state.migration_of(tenant.id).and_then(|record| Some(record.verified_round()?.number)).unwrap_or(0);
    for place in places(tenant) {
        let Some(cluster) = state.cluster_by_id(place.binding.cluster) else { continue };
        let (id, epoch) = (tenant.id, place.binding.epoch);
        let phase = match place.role {
            Role::Run => ObservedPhase::Running,
            Role::Hold | Role::Receive => ObservedPhase::Receiving,
            Role::Stopped if tenant.phase.binding() == Some(place.binding) && stage != Some(Stage::FinalCopy) => ObservedPhase::Stopped,
            Role::Stopped => ObservedPhase::HandedOver,
            Role::Absent => ObservedPhase::Absent,
        };
        if let Some(stage @ (Stage::Reserve | Stage::PreCopy | Stage::FinalCopy)) = stage {
            asks.push(report_copies(cluster, vec![ObservedMover { id, epoch, state: mover(stage, rounds + 1) }]));
        }
        asks.push(report(cluster, None, vec![ObservedTenant { id, epoch, phase }]));
    }
    asks.extend(report_sleep(state, tenant));
    asks
}

/// A trace has no requests, so a tenant that may sleep is asleep wherever that saves room. It is awake while it moves: otherwise no tenant
/// would prove the target, and a rented source would never be released.
fn report_sleep(state: &State, tenant: &Tenant) -> Option<Ask> {
    let binding = tenant.phase.binding().filter(|_| state.allows_sleep(&tenant.spec) == Some(true))?;
    let activity = match tenant.phase {
        _ if state.sleep_share(binding.cluster) == FULL_SHARE => Activity::CannotSleep,
        Phase::Moving(_) => Activity::Awake,
        _ => Activity::Asleep,
    };
    let cluster = state.cluster_by_id(binding.cluster)?.spec.name.clone();
    let tenants = vec![SeenSleep { id: tenant.id, epoch: binding.epoch, activity, answered: Revision::default() }];
    Some(Ask::Sleep(SleepCommand::Report { uid: cluster.to_string(), cluster, tenants }))
}

fn mover(stage: Stage, number: u32) -> MoverState {
    let round =
        Round { number, is_final: stage == Stage::FinalCopy, root: Digest([0; 32]), files: 0, bytes: 0, sent: 0, duration: Millis(100) };
    let (fingerprint, address) = (Some(Digest([1; 32])), "model:1".to_owned());
    MoverState { fingerprint, address, round: (stage != Stage::Reserve).then_some(round), ..MoverState::default() }
}

fn report(cluster: &Cluster, capacity: Option<Capacity>, tenants: Vec<ObservedTenant>) -> Ask {
    let name = &cluster.spec.name;
    Ask::Report(Box::new(Report { cluster: name.clone(), uid: name.to_string(), capacity, tenants, by_agent: true, complete: None }))
}

fn report_copies(cluster: &Cluster, movers: Vec<ObservedMover>) -> Ask {
    let (name, support) = (&cluster.spec.name, Some(MoverSupport::default()));
    Ask::ReportCopies(Box::new(CopyReport { cluster: name.clone(), uid: name.to_string(), support, movers }))
}

//! A model of the agents: each report confirms what the intent asks for. The tenants of the trace have no volumes, so every copy succeeds.

use roadstead_core::model::join::Digest;
use roadstead_core::model::migration::{CopyReport, MoverState, MoverSupport, ObservedMover, Round, Stage};
use roadstead_core::model::{Ask, Capacity, Millis, Name, ObservedPhase, ObservedTenant, Phase, Report, Resources, Role, Tenant, places};
use roadstead_core::state::State;

/// The reports of a cluster's capacity, and that tenants can move. Only sums count, so no sizes of nodes are reported.
pub(super) fn report_cluster(cluster: &Name, allocatable: Resources) -> [Ask; 2] {
    let capacity = Capacity { allocatable, ..Capacity::default() };
    [report(cluster, Some(capacity), Vec::new()), report_copies(cluster, Vec::new())]
}

/// The reports about a tenant from each of its clusters.
pub(super) fn report_tenant(state: &State, tenant: &Tenant) -> Vec<Ask> {
    let stage = if let Phase::Moving(moving) = tenant.phase { Some(moving.stage) } else { None };
    let mut asks = Vec::new();
    for place in places(tenant) {
        let Some(cluster) = state.cluster_by_id(place.binding.cluster) else { continue };
        let (cluster, id, epoch) = (&cluster.spec.name, tenant.id, place.binding.epoch);
        let phase = match place.role {
            Role::Run => ObservedPhase::Running,
            Role::Hold | Role::Receive => ObservedPhase::Receiving,
            Role::Stopped if stage == Some(Stage::Quiesce) => ObservedPhase::Stopped,
            Role::Stopped => ObservedPhase::HandedOver,
            Role::Absent => ObservedPhase::Absent,
        };
        if let Some(stage @ (Stage::Reserve | Stage::PreCopy | Stage::FinalCopy)) = stage {
            asks.push(report_copies(cluster, vec![ObservedMover { id, epoch, state: mover(cluster, stage) }]));
        }
        asks.push(report(cluster, None, vec![ObservedTenant { id, epoch, phase }]));
    }
    asks
}

fn mover(cluster: &Name, stage: Stage) -> MoverState {
    let is_final = stage == Stage::FinalCopy;
    let round =
        Round { number: 1 + u32::from(is_final), is_final, root: Digest([0; 32]), files: 0, bytes: 0, sent: 0, duration: Millis(100) };
    let (fingerprint, address) = (Some(Digest([1; 32])), format!("{cluster}:1"));
    MoverState { fingerprint, address, round: (stage != Stage::Reserve).then_some(round), ..MoverState::default() }
}

fn report(cluster: &Name, capacity: Option<Capacity>, tenants: Vec<ObservedTenant>) -> Ask {
    Ask::Report(Box::new(Report { cluster: cluster.clone(), uid: cluster.to_string(), capacity, tenants, by_agent: true, complete: None }))
}

fn report_copies(cluster: &Name, movers: Vec<ObservedMover>) -> Ask {
    let support = Some(MoverSupport::default());
    Ask::ReportCopies(Box::new(CopyReport { cluster: cluster.clone(), uid: cluster.to_string(), support, movers }))
}

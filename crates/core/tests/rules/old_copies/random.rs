//! The rules for old copies after random sequences of moves, updates, failures and deletions.

use std::collections::BTreeMap;

use proptest::prelude::*;
use roadstead_core::model::{ClusterId, Revision, Timestamp};
use roadstead_core::rules::migration::old_volumes;

use super::*;

#[derive(Clone, Debug)]
enum Event {
    Move {
        cluster: u8,
        soak_seconds: u64,
    },
    Carry(Stage),
    Control(Control),
    /// An agent reports the phase that its role asks for.
    Obey(u8),
    Forwards(u8),
    Pass(u64),
    Update {
        is_larger: bool,
    },
    Cpu {
        cluster: u8,
        cpu: u64,
    },
    Trouble {
        cluster: u8,
        is_lost: bool,
    },
    Delete {
        purge: bool,
    },
    Undelete,
    Forget(u8),
    NewLeader,
}

fn event() -> impl Strategy<Value = Event> {
    let stages = prop::sample::select(vec![Stage::PreCopy, Stage::FinalCopy, Stage::Activate, Stage::Soak, Stage::Soak, Stage::Soak]);
    let controls = prop::sample::select(vec![Control::Abort, Control::Abort, Control::Back, Control::EndSoak, Control::Revert]);
    prop_oneof![
        24 => (0..6u8, 0..FIRST_SOAK).prop_map(|(cluster, soak_seconds)| Event::Move { cluster, soak_seconds }),
        24 => stages.prop_map(Event::Carry),
        10 => controls.prop_map(Event::Control),
        16 => (0..6u8).prop_map(Event::Obey),
        16 => (0..6u8).prop_map(Event::Forwards),
        12 => (0..FIRST_SOAK / 2).prop_map(Event::Pass),
        6 => any::<bool>().prop_map(|is_larger| Event::Update { is_larger }),
        4 => (0..6u8, 50..300u64).prop_map(|(cluster, cpu)| Event::Cpu { cluster, cpu }),
        4 => (0..6u8, any::<bool>()).prop_map(|(cluster, is_lost)| Event::Trouble { cluster, is_lost }),
        1 => prop::bool::weighted(0.3).prop_map(|purge| Event::Delete { purge }),
        3 => Just(Event::Undelete),
        2 => (0..6u8).prop_map(Event::Forget),
        2 => Just(Event::NewLeader),
    ]
}

fn run(fleet: &mut Fleet, event: &Event) {
    let named = |fleet: &Fleet, cluster: u8| {
        let cluster = format!("c{cluster}");
        fleet.state.cluster(&cluster).and_then(|_| role_in(fleet, &cluster)).map(|role| (cluster, role))
    };
    match *event {
        Event::Move { cluster, soak_seconds } => drop(fleet.ask(move_to(&format!("c{cluster}"), soak_seconds))),
        Event::Carry(stage) if stage_of(fleet, "a").is_some_and(Stage::is_counted) => carry(fleet, "a", stage),
        Event::Carry(_) => {}
        Event::Control(wanted) => drop(fleet.ask(Ask::AcceptLoss(Box::new(control(wanted))))),
        Event::Obey(cluster) => match named(fleet, cluster) {
            Some((cluster, Role::Run)) => report_in(fleet, &cluster, Running),
            Some((cluster, Role::Stopped)) => report_in(fleet, &cluster, Stopped),
            Some((cluster, Role::Absent)) => report_in(fleet, &cluster, Absent),
            Some((_, Role::Hold | Role::Receive)) | None => {}
        },
        Event::Forwards(cluster) => named(fleet, cluster).iter().for_each(|(cluster, _)| report_forwarding(fleet, cluster)),
        Event::Pass(seconds) => pass(fleet, seconds),
        Event::Update { is_larger } => {
            fleet.ask(update(TenantSpec { version: if is_larger { "2" } else { "1" }.to_owned(), ..fleet.tenant("a").spec }));
        }
        Event::Cpu { cluster, cpu } => {
            drop(fleet.ask(Ask::Report(Box::new(report(&format!("c{cluster}"), Some(capacity(cpu)), Vec::new())))))
        }
        Event::Trouble { cluster, is_lost } => {
            if let Some((cluster, _)) = named(fleet, cluster) {
                report_trouble(fleet, &cluster, is_lost.then_some(TroubleKind::VolumeLost));
            }
        }
        Event::Delete { purge } => drop(fleet.ask(Ask::ReleaseTenant { name: name("a"), purge, expected: None })),
        Event::Undelete => drop(fleet.ask(Ask::UndeleteTenant { name: name("a") })),
        Event::Forget(cluster) => drop(fleet.ask(Ask::DeleteCluster { name: name(&format!("c{cluster}")), forget: true })),
        Event::NewLeader => {
            fleet.state = copy_of(&fleet.state);
            fleet.working = WorkingCopy::new(&fleet.state);
        }
    }
}

/// For each cluster: the generation of its intent, the tenant's intent, and whether the cluster exceeds a limit.
fn clusters(fleet: &Fleet) -> BTreeMap<ClusterId, (Revision, Option<TenantIntent>, bool)> {
    let of = |id| (id, (fleet.state.generation(id), for_cluster(&fleet.state, id).tenants.pop(), fleet.state.ledger().overfull(id)));
    fleet.state.clusters().map(|cluster| of(cluster.id)).collect()
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 96, failure_persistence: None, rng_seed: prop::test_runner::RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn no_old_volume_is_deleted_early_and_the_tenant_runs_once_within_limits(events in prop::collection::vec(event(), 1..60)) {
        let mut fleet = soaking();
        fleet.command(Command::RaiseLevel { level: FeatureLevel::BOUNDED_STOPS });
        new_version(&mut fleet, "2", 200, true);
        for event in &events {
            let before = clusters(&fleet);
            let kept: BTreeMap<ClusterId, Timestamp> =
                old_volumes(&fleet.state, &fleet.tenant("a")).iter().map(|copy| (copy.binding.cluster, copy.until)).collect();
            run(&mut fleet, event);
            fleet.check();
            let Some(tenant) = fleet.state.tenant("a") else { break };
            let after = clusters(&fleet);
            prop_assert!(after.values().filter(|(_, wanted, _)| wanted.as_ref().is_some_and(|wanted| wanted.role == Role::Run)).count() <= 1);
            for (cluster, (generation, wanted, is_overfull)) in &after {
                let (old_generation, was_wanted, was_overfull) = &before[cluster];
                prop_assert!(wanted == was_wanted || generation > old_generation, "{:?} changed an intent and not its generation", event);
                prop_assert!(!is_overfull || *was_overfull || matches!(event, Event::Cpu { .. }), "{:?} exceeded a limit", event);
                let is_early = kept.get(cluster).is_some_and(|until| fleet.time < *until) && !tenant.phase.is_purged();
                let is_given_up = wanted.as_ref().map_or(!matches!(event, Event::Forget(_)), |wanted| wanted.role == Role::Absent);
                let was_absent = was_wanted.as_ref().is_some_and(|wanted| wanted.role == Role::Absent);
                prop_assert!(!is_early || !is_given_up || was_absent, "{:?} deleted the volumes in {:?}", event, cluster);
            }
        }
    }
}

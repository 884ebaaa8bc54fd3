//! Tests of properties that hold for every intent and every cluster. Also contains the fixtures of the other tests.
#![allow(clippy::unwrap_used)] // a test that cannot continue should panic

mod removals;
mod rollouts;
mod sleep;
mod steps;

use std::collections::BTreeMap;

use proptest::prelude::*;

use super::step::step;
use super::{
    Action, ClusterSeen, Condition, Limits, Memory, NamespaceSeen, Part, PartSeen, TenantSeen, VolumeSeen, reconcile, volume_being_deleted,
};
use crate::model::intent::{ClusterIntent, TenantIntent, VolumeIntent};
use crate::model::{Bytes, Epoch, Incarnation, Name, Owner, Requests, Role, ShardId, TenantId, Timestamp, VolumeUid};

fn name(text: &str) -> Name {
    Name::new(text).unwrap()
}

fn epoch(index: u64) -> Epoch {
    Epoch { incarnation: Incarnation(0), index }
}

fn wanted(id: u64, index: u64, role: Role) -> TenantIntent {
    let volume = |text: &str, size| VolumeIntent { name: name(text), size: Bytes(size), storage: "fast".to_owned(), uid: None };
    TenantIntent {
        id: TenantId(id),
        epoch: epoch(index),
        shard: ShardId(0),
        role,
        name: name(&format!("tenant-{id}")),
        owner: Owner::new("acme").unwrap(),
        class: name("shop"),
        version: "1".to_owned(),
        values: "{}".to_owned(),
        hostnames: Vec::new(),
        volumes: vec![volume("data", 10 + index), volume("logs", 5)],
        requests: Requests::default(),
        removal_approved: false,
        adoption: None,
        refill: None,
        deny_egress: false,
        sleep: crate::model::sleep::SleepIntent::default(),
        spare: None,
        links: Default::default(),
        restore: Default::default(),
        vacated: Default::default(),
        secrets: Default::default(),
        copy: None,
    }
}

/// An existing volume. All volumes in these tests have the same UID.
fn present(bytes: u64) -> VolumeSeen {
    VolumeSeen::Present { bytes, uid: VolumeUid(1) }
}

/// Carries out an action in a model of a cluster, and checks that the action is allowed.
fn carry_out(wanted: &TenantIntent, seen: &mut TenantSeen, action: &Action) {
    match action {
        Action::Claim => {
            assert!(
                !matches!(seen.namespace, NamespaceSeen::Ours(known) if known > wanted.epoch),
                "an older epoch never claims a namespace"
            );
            if seen.namespace == NamespaceSeen::None {
                let has_namespace = matches!(wanted.role, Role::Run | Role::Hold | Role::Receive);
                assert!(has_namespace || !seen.stopped, "{:?} creates nothing where nothing exists", wanted.role);
                seen.stopped = true;
            }
            seen.namespace = NamespaceSeen::Ours(wanted.epoch);
            seen.receiving = wanted.role.is_receiver();
        }
        Action::Put(part) => {
            assert!(!matches!(part, Part::Workloads | Part::Routes) || wanted.role == Role::Run, "{part:?} under {:?}", wanted.role);
            assert_eq!(seen.namespace, NamespaceSeen::Ours(wanted.epoch));
            if *part == Part::Workloads {
                seen.stopped = false;
            }
            let now = if *part == Part::Workloads { PartSeen::Waits("pods start".to_owned()) } else { PartSeen::Ready };
            seen.parts.insert(*part, now);
        }
        Action::MakeVolume(volume) => {
            let size = wanted.volumes.iter().find(|intent| intent.name == *volume).unwrap().size.0;
            let before = seen.volumes.insert(volume.clone(), present(size));
            assert!(matches!(before, None | Some(VolumeSeen::NeverCreated)), "a volume that existed is never created again");
        }
        Action::GrowVolume(volume) => {
            let size = wanted.volumes.iter().find(|intent| intent.name == *volume).unwrap().size.0;
            assert!(matches!(seen.volumes.insert(volume.clone(), present(size)), Some(VolumeSeen::Present { bytes, .. }) if bytes < size));
        }
        Action::SettleDisks | Action::DeleteVolumes | Action::Personalise => {
            panic!("these tenants have no shared disks, gates or commands")
        }
        Action::Unroute => drop(seen.parts.remove(&Part::Routes)),
        Action::Stop => {
            seen.parts.remove(&Part::Workloads);
            seen.stopped = true;
        }
        Action::Delete => {
            assert_eq!(
                (wanted.role, seen.stopped, &seen.namespace),
                (Role::Absent, true, &NamespaceSeen::Ours(wanted.epoch)),
                "only stopped tenants with the role Absent are deleted"
            );
            *seen = TenantSeen { namespace: NamespaceSeen::Terminating(None), ..TenantSeen::default() };
        }
    }
}

/// Lets time pass: pods become ready, and deleted namespaces disappear.
fn settle(seen: &mut TenantSeen) {
    if matches!(seen.namespace, NamespaceSeen::Terminating(_)) {
        *seen = nothing();
    }
    for part in seen.parts.values_mut().filter(|part| matches!(part, PartSeen::Waits(_))) {
        *part = PartSeen::Ready;
    }
}

/// The observed state of a tenant that has no objects in the cluster.
fn nothing() -> TenantSeen {
    TenantSeen { stopped: true, ..TenantSeen::default() }
}

fn any_role() -> impl Strategy<Value = Role> {
    proptest::sample::select(Role::ALL.to_vec())
}

fn any_part() -> impl Strategy<Value = PartSeen> {
    prop_oneof![Just(PartSeen::Missing), Just(PartSeen::Differs), Just(PartSeen::Waits("a pod".to_owned())), Just(PartSeen::Ready)]
}

/// Any state of a tenant in a cluster, with an epoch from 1 to 6.
fn any_seen() -> impl Strategy<Value = TenantSeen> {
    let namespace = prop_oneof![
        2 => Just(NamespaceSeen::None),
        6 => (1..7_u64).prop_map(|index| NamespaceSeen::Ours(epoch(index))),
        1 => proptest::option::of(Just("a finalizer".to_owned())).prop_map(NamespaceSeen::Terminating),
        1 => Just(NamespaceSeen::Foreign("a namespace that belongs to another tool".to_owned())),
    ];
    let deleting = VolumeSeen::Deleting { uid: VolumeUid(1) };
    let volume = prop_oneof![Just(VolumeSeen::NeverCreated), (1..30_u64).prop_map(present), Just(deleting), Just(VolumeSeen::Lost)];
    (namespace, proptest::collection::vec(any_part(), 4), proptest::collection::vec(volume, 2), any::<bool>()).prop_map(
        |(namespace, parts, volumes, stopped)| {
            if namespace == NamespaceSeen::None {
                return TenantSeen { stopped, ..TenantSeen::default() };
            }
            let volumes = [name("data"), name("logs")].into_iter().zip(volumes).collect();
            TenantSeen { namespace, parts: Part::ALL.into_iter().zip(parts).collect(), volumes, stopped, ..TenantSeen::default() }
        },
    )
}

proptest! {
    /// Begins with any state of the cluster. Actions fail and the intent changes at random. At the end, the cluster matches the last
    /// intent, no action is left, and no rule was broken.
    #[test]
    fn every_state_reaches_the_last_intent(
        mut seen in any_seen(),
        intents in proptest::collection::vec((any_role(), 0..4_usize), 1..5),
        fails in proptest::collection::vec(any::<bool>(), 60),
    ) {
        let mut fails = fails.into_iter();
        let mut last = None;
        for (number, (role, rounds)) in intents.iter().enumerate() {
            let wanted = wanted(1, 3 + number as u64, *role);
            for _ in 0..*rounds {
                for action in step(&wanted, &seen).actions {
                    if fails.next().unwrap_or(false) {
                        break;
                    }
                    carry_out(&wanted, &mut seen, &action);
                }
                settle(&mut seen);
            }
            last = Some(wanted);
        }
        let wanted = last.unwrap();
        for _ in 0..8 {
            for action in step(&wanted, &seen).actions {
                carry_out(&wanted, &mut seen, &action);
            }
            settle(&mut seen);
        }
        let step = step(&wanted, &seen);
        prop_assert_eq!(&step.actions, &[], "{:?} {:?}", step.condition, seen);
        let lost = seen.volumes.values().any(|volume| *volume == VolumeSeen::Lost);
        let is_deleting = wanted.role == Role::Run && volume_being_deleted(&wanted, &seen).is_some();
        let expected = match (&seen.namespace, wanted.role) {
            (NamespaceSeen::Foreign(_), _) => matches!(step.condition, Condition::Blocked(_)),
            (NamespaceSeen::Ours(known), _) if *known > wanted.epoch => matches!(step.condition, Condition::Blocked(_)),
            (_, Role::Absent) => step.condition == Condition::Absent,
            // These intents name no volume, so the tenant must not start with a copy that it has begun to receive.
            _ if super::finds_orphan(&wanted, &seen) => seen.receiving && matches!(step.condition, Condition::Blocked(_)),
            _ if lost => matches!(step.condition, Condition::VolumeLost(_)) && (seen.stopped || is_deleting),
            (_, Role::Run) => step.condition == Condition::Running || is_deleting && matches!(step.condition, Condition::Progressing(_)),
            // The tenant may have run in the present epoch, so its volumes must not receive data.
            (_, Role::Hold | Role::Receive) if !seen.receiving => matches!(step.condition, Condition::Blocked(_)),
            (_, Role::Hold | Role::Receive | Role::Stopped) => step.condition == Condition::Stopped && seen.stopped,
        };
        prop_assert!(expected, "{:?} under {:?}: {:?}", step.condition, wanted.role, seen);
    }

    #[test]
    fn an_older_intent_causes_no_action(seen in any_seen(), role in any_role(), known in 2..9_u64) {
        let intent = ClusterIntent { generation: epoch(known - 1), tenants: vec![wanted(1, 9, role)] };
        let seen = ClusterSeen { generation: epoch(known), tenants: BTreeMap::from([(TenantId(1), seen)]) };
        let round = reconcile(&intent, &seen, &Limits::default(), &mut Memory::default(), Timestamp(0));
        prop_assert!(round.stale && round.steps.is_empty());
    }

    #[test]
    fn tenants_that_no_intent_names_are_not_touched(seen in proptest::collection::btree_map((1..9_u64).prop_map(TenantId), any_seen(), 0..8), named in proptest::collection::btree_set(1..9_u64, 0..8)) {
        let tenants: Vec<_> = named.iter().map(|id| wanted(*id, 9, Role::Absent)).collect();
        let seen = ClusterSeen { generation: epoch(1), tenants: seen };
        let round = reconcile(&ClusterIntent { generation: epoch(2), tenants }, &seen, &Limits::default(), &mut Memory::default(), Timestamp(0));
        prop_assert!(round.steps.iter().all(|(id, _)| named.contains(&id.0)));
        let orphans: Vec<_> = seen.tenants.keys().filter(|id| !named.contains(&id.0)).copied().collect();
        prop_assert_eq!(round.orphans, orphans);
    }
}

/// A tenant that an agent stopped in this epoch.
fn stopped(index: u64) -> TenantSeen {
    TenantSeen { namespace: NamespaceSeen::Ours(epoch(index)), stopped: true, ..TenantSeen::default() }
}

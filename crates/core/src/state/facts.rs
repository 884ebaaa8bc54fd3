//! The parts of a packed tenant that the ledger and the indexes need. All other fields are skipped without a copy. Otherwise, most of the
//! time to load a snapshot would be spent on allocating unused texts.
//!
//! The structs in this file must have the same fields as a stored [`crate::model::Tenant`], [`crate::model::TenantSpec`] and [`crate::model::Constraints`], in the same order.

use std::marker::PhantomData;

use serde::de::{SeqAccess, Visitor};
use serde::{Deserialize, Deserializer};

use crate::model::{
    AffinityTerm, Bytes, Desired, Extras, GrownDeadline, Name, Owner, OwnerLimit, Phase, Preference, Requests, Requirement, Revision,
    TenantId, Timestamp, Toleration,
};

/// Parts of a [`crate::model::Tenant`].
#[derive(Deserialize)]
#[allow(dead_code, reason = "fields that are not needed must be skipped")]
pub(super) struct Facts<'a> {
    pub(super) id: TenantId,
    #[serde(borrow)]
    pub(crate) spec: SpecFacts<'a>,
    pub(super) phase: Phase,
    reason: &'a [u8],
    pub(super) extras: Extras<'static>,
    created: Revision,
    created_at: Timestamp,
    changed: Revision,
}

/// Parts of a [`crate::model::TenantSpec`].
#[derive(Deserialize)]
#[expect(dead_code, reason = "fields that are not needed must be skipped")]
pub(super) struct SpecFacts<'a> {
    pub(super) name: Name,
    pub(crate) owner: Owner,
    pub(super) class: Name,
    pub(super) version: &'a str,
    values: &'a str,
    #[serde(borrow)]
    pub(super) hostnames: Vec<&'a str>,
    volumes: Skipped<(Name, Bytes)>,
    pub(super) desired: Desired,
    priority: i32,
    deletion_protection: bool,
    pub(super) deadline: GrownDeadline,
    #[serde(borrow)]
    pub(super) constraints: ConstraintFacts<'a>,
    pub(super) requests: Requests,
}

/// Parts of [`crate::model::Constraints`].
#[derive(Deserialize)]
#[expect(dead_code, reason = "fields that are not needed must be skipped")]
pub(super) struct ConstraintFacts<'a> {
    #[serde(borrow)]
    providers: Skipped<&'a str>,
    #[serde(borrow)]
    regions: Skipped<&'a str>,
    #[serde(borrow)]
    zones: Skipped<&'a str>,
    residency: Option<&'a str>,
    pool: Option<Name>,
    cluster: Option<Name>,
    labels: Skipped<Requirement>,
    tolerations: Skipped<Toleration>,
    dedicated: bool,
    pub(super) affinity: Vec<AffinityTerm>,
    owner_limits: Skipped<OwnerLimit>,
    preferences: Skipped<Preference>,
}

/// A list that is read and not stored.
struct Skipped<T>(PhantomData<T>);

impl<'de, T: Deserialize<'de>> Deserialize<'de> for Skipped<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Skip<T>(PhantomData<T>);
        impl<'de, T: Deserialize<'de>> Visitor<'de> for Skip<T> {
            type Value = ();
            fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.write_str("a list")
            }
            fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<(), A::Error> {
                while list.next_element::<T>()?.is_some() {}
                Ok(())
            }
        }
        deserializer.deserialize_seq(Skip(PhantomData::<T>)).map(|()| Self(PhantomData))
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::codec;
    use crate::model::{
        AffinityKind, AffinityTarget, Binding, ClusterId, Constraints, Incarnation, Millicores, Operator, OwnerLimitScope, PodSize,
        PreferenceTerm, Resources, ShardId, TaintEffect, Tenant, TenantSpec, TopologyKey,
    };

    fn name(text: &str) -> Name {
        Name::new(text).expect("a name")
    }

    #[test]
    fn facts_equal_the_fields_of_the_tenant() {
        let texts = |texts: &[&str]| texts.iter().map(|text| (*text).to_owned()).collect::<Vec<_>>();
        let term = AffinityTerm { kind: AffinityKind::Apart, target: AffinityTarget::Tenant(name("other")), topology: TopologyKey::Region };
        let requirement = Requirement { key: "disk".to_owned(), operator: Operator::In, values: texts(&["ssd", "nvme"]) };
        let constraints = Constraints {
            providers: texts(&["own"]),
            regions: texts(&["north", "south"]),
            zones: texts(&["a"]),
            residency: Some("eu".to_owned()),
            pool: Some(name("home")),
            cluster: Some(name("alpha")),
            labels: vec![requirement.clone()],
            tolerations: vec![Toleration { key: Some("gpu".to_owned()), value: None, effect: Some(TaintEffect::NoSchedule) }],
            dedicated: true,
            affinity: vec![term.clone()],
            owner_limits: vec![OwnerLimit { scope: OwnerLimitScope::Shard, max: 3 }],
            preferences: vec![
                Preference { weight: 7, term: PreferenceTerm::Label(requirement) },
                Preference { weight: 9, term: PreferenceTerm::Affinity(term) },
            ],
        };
        let total = Resources { cpu: Millicores(1), memory: Bytes(2), pods: 3, storage: Bytes(4), attachments: 5 };
        let revision = |index| Revision { incarnation: Incarnation(2), index };
        let binding = Binding { cluster: ClusterId(300), shard: ShardId(4), epoch: revision(70) };
        let tenant = Tenant {
            id: TenantId(1 << 40),
            spec: TenantSpec {
                name: name("shop"),
                owner: Owner::new("acme").expect("an owner"),
                class: name("small"),
                version: "1.2.3".to_owned(),
                values: r#"{"a":1}"#.to_owned(),
                hostnames: texts(&["a.example", "b.example"]),
                volumes: vec![(name("data"), Bytes(1 << 40))],
                desired: Desired::Hibernated,
                priority: -5,
                deletion_protection: true,
                deny_egress: false,
                sleep_after: None,
                labels: Default::default(),
                spare: None,
                adoption: None,
                backup: None,
                deadline: Some(Timestamp(99)),
                constraints: Arc::new(constraints),
                requests: Requests { total, largest_pod: PodSize { cpu: Millicores(6), memory: Bytes(7) } },
            },
            phase: Phase::Bound { binding, running: true },
            reason: vec![1, 2, 3],
            misplaced: true,
            created: revision(60),
            created_at: Timestamp(88),
            changed: revision(90),
            old_copies: Vec::new(),
        };
        let mut bytes = Vec::new();
        codec::write(&tenant, &mut bytes);
        bytes.push(42);
        let (facts, rest) = codec::read_prefix::<Facts<'_>>(&bytes).expect("what was written is read");
        assert_eq!(rest, [42]);
        assert_eq!((facts.id, facts.phase, facts.reason), (tenant.id, tenant.phase, &tenant.reason[..]));
        assert_eq!(
            (facts.extras.is_misplaced(), facts.created, facts.created_at, facts.changed),
            (true, revision(60), Timestamp(88), revision(90))
        );
        let (spec, expected) = (facts.spec, tenant.spec);
        assert_eq!((spec.name, spec.owner, spec.class), (expected.name, expected.owner, expected.class));
        assert_eq!((spec.version, spec.values), (&expected.version[..], &expected.values[..]));
        assert_eq!((spec.deadline.split().0, spec.requests, spec.priority), (expected.deadline, expected.requests, -5));
        assert_eq!(spec.constraints.affinity, expected.constraints.affinity);
        assert_eq!((spec.constraints.residency, spec.constraints.cluster), (Some("eu"), Some(name("alpha"))));
    }
}

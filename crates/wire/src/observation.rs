//! Converts the observations of agents.
//!
//! If an observation is refused, the agent sends it again unchanged, and its cluster soon counts as silent. Therefore only invalid ids,
//! names and amounts are refused. Texts for people are shortened, and unknown values from newer agents are left out.

use roadstead_api::v1;
use roadstead_api::v1::trouble::{Cause as WireCause, Kind as WireKind};
use roadstead_core::model::{
    MAX_TROUBLE_BYTES, MAX_VOLUMES, Name, Observation, ObservedFacts, ObservedPhase, ObservedTenant, Report, TroubleCause, TroubleKind,
    VolumeUid, one_line,
};

use crate::check::{At, Check};
use crate::values::wire_revision;
use crate::{cluster, inventory, report};

/// The observation of an agent. `own` is the cluster that the agent's certificate names.
pub fn observation(check: &mut Check, own: &Name, wire: &v1::ObserveRequest) -> Option<Observation> {
    let uid = cluster::uid(check, &wire.uid);
    let capacity = check.optional(At::Top("capacity"), wire.capacity.as_ref(), inventory::capacity);
    let complete = check.optional_revision(At::Top("complete_at"), wire.complete_at.as_ref());
    let complete = complete.map(|at| at.map(|at| at.incarnation));
    let seen = check.list(At::Top("tenants"), &wire.tenants, report::MAX_OBSERVED, seen_tenant)?;
    let (observed, tenants): (Vec<_>, Vec<_>) = seen.into_iter().unzip();
    let tenants_observed = observed.into_iter().flatten().collect();
    let report =
        Report { cluster: own.clone(), uid: uid?, capacity: capacity?, tenants: tenants_observed, by_agent: true, complete: complete? };
    Some(Observation { report, tenants, info: wire.info.as_ref().map(inventory::info) })
}

fn seen_tenant(check: &mut Check, at: At<'_>, wire: &v1::SeenTenant) -> Option<(Option<ObservedTenant>, ObservedFacts)> {
    let tenant = check.tenant_and_epoch(at, &wire.uid, wire.epoch.as_ref());
    let observed = report::observed_phase(wire.observed());
    let first = &wire.volumes[..wire.volumes.len().min(MAX_VOLUMES)];
    let volumes = check.list(at.field("volumes"), first, MAX_VOLUMES, |check, at, volume| {
        let name: Option<Name> = check.name(at.field("name"), &volume.name);
        let uid = check.accept(at.field("uid"), volume.uid.parse::<VolumeUid>());
        Some((name?, uid?))
    });
    let (id, epoch) = tenant?;
    let observed = observed.map(|observed| ObservedTenant { id, epoch, phase: observed });
    Some((observed, ObservedFacts { id, epoch, volumes: volumes?, trouble: wire.trouble.as_ref().map(trouble) }))
}

/// What an agent has observed of a tenant.
#[must_use]
pub fn wire_seen_tenant(seen: &ObservedFacts, observed: Option<ObservedPhase>, class_digest: &str) -> v1::SeenTenant {
    v1::SeenTenant {
        uid: seen.id.to_string(),
        epoch: Some(wire_revision(seen.epoch)),
        observed: report::wire_observed_phase(observed).into(),
        volumes: seen.volumes.iter().take(MAX_VOLUMES).map(|(name, uid)| wire_volume(name, *uid)).collect(),
        trouble: seen.trouble.as_ref().map(|(kind, why)| wire_trouble(*kind, truncate_why(why))),
        class_digest: class_digest.to_owned(),
        ..v1::SeenTenant::default()
    }
}

/// A volume with the UID of its claim.
#[must_use]
pub fn wire_volume(name: &Name, uid: VolumeUid) -> v1::TenantVolume {
    v1::TenantVolume { name: name.to_string(), uid: uid.to_string() }
}

/// The kind and the text of a trouble. An unknown kind comes from a newer agent and becomes `Blocked`. The text still explains the trouble.
fn trouble(wire: &v1::Trouble) -> (TroubleKind, String) {
    let kind = match wire.kind() {
        WireKind::Waits => TroubleKind::Waits,
        WireKind::Unspecified | WireKind::Blocked => TroubleKind::Blocked,
        WireKind::VolumeLost if wire.stop_loses_volume => TroubleKind::VolumeDeleting,
        WireKind::VolumeLost => TroubleKind::VolumeLost,
        WireKind::SecretLost => TroubleKind::SecretLost,
        WireKind::HeldBack => TroubleKind::HeldBack,
        WireKind::Warning => TroubleKind::Warning,
    };
    (kind, truncate_why(&wire.why))
}

pub(crate) fn wire_trouble(kind: TroubleKind, why: String) -> v1::Trouble {
    let wire = match kind {
        TroubleKind::Waits => WireKind::Waits,
        TroubleKind::Blocked => WireKind::Blocked,
        TroubleKind::VolumeLost | TroubleKind::VolumeDeleting => WireKind::VolumeLost,
        TroubleKind::SecretLost => WireKind::SecretLost,
        TroubleKind::HeldBack => WireKind::HeldBack,
        TroubleKind::Warning => WireKind::Warning,
    };
    let cause = TroubleCause::of(&why).map_or(WireCause::Unspecified, wire_cause).into();
    v1::Trouble { kind: wire.into(), why, since: None, stop_loses_volume: kind == TroubleKind::VolumeDeleting, cause }
}

fn wire_cause(cause: TroubleCause) -> WireCause {
    match cause {
        TroubleCause::NotReadyInTime => WireCause::NotReadyInTime,
        TroubleCause::Stopping => WireCause::Stopping,
        TroubleCause::UnfinishedCopy => WireCause::UnfinishedCopy,
        TroubleCause::StillForwards => WireCause::StillForwards,
        TroubleCause::OrphanInTarget => WireCause::OrphanInTarget,
        TroubleCause::FindsOwnVolumes => WireCause::FindsOwnVolumes,
        TroubleCause::LaterEpoch => WireCause::LaterEpoch,
        TroubleCause::UndoneClassChange => WireCause::UndoneClassChange,
    }
}

/// Shortens a reason and removes its control characters.
#[must_use]
pub fn truncate_why(why: &str) -> String {
    one_line(why, MAX_TROUBLE_BYTES)
}

#[cfg(test)]
mod tests {
    use roadstead_core::model::{ClusterDetails, ClusterInfo, Epoch, MAX_VERSION_BYTES, MAX_WHY_BYTES, NetworkPolicies, TenantId};

    use super::*;

    fn request(tenant: v1::SeenTenant) -> v1::ObserveRequest {
        let info = v1::ClusterInfo { version: "v1.34.4-".repeat(20), agent_version: "1\n2".to_owned(), ..Default::default() };
        v1::ObserveRequest { uid: "uid".to_owned(), info: Some(info), tenants: vec![tenant], ..Default::default() }
    }

    fn tenant(kind: i32, why: &str) -> v1::SeenTenant {
        let trouble = v1::Trouble { kind, why: why.to_owned(), ..v1::Trouble::default() };
        v1::SeenTenant { uid: "0".repeat(16), epoch: Some(v1::Revision::default()), trouble: Some(trouble), ..Default::default() }
    }

    fn read(wire: &v1::ObserveRequest) -> Observation {
        let mut check = Check::default();
        let observation = observation(&mut check, &Name::new("c0").expect("c0 is a valid name"), wire);
        check.finish(observation).expect("the observation is valid")
    }

    #[test]
    fn long_texts_are_shortened_instead_of_refused() {
        let waits = WireKind::Waits.into();
        let whys =
            [("two\n\tlines\u{7f}", "two lines".to_owned()), (&"w".repeat(900), format!("{} ... {}", "w".repeat(357), "w".repeat(358)))];
        for (why, kept) in whys {
            let observation = read(&request(tenant(waits, why)));
            assert_eq!(observation.tenants[0].trouble, Some((TroubleKind::Waits, kept)));
            let info = observation.info.expect("the request contains cluster info");
            assert_eq!((info.version.len(), info.agent.as_str()), (MAX_VERSION_BYTES, "1 2"));
        }
    }

    #[test]
    fn unknown_values_of_newer_agents_are_left_out() {
        let uid = "0c9ee5b2-52b8-4d7c-9a5e-2f3a1b0c4d5e";
        let volumes = (0..=MAX_VOLUMES).map(|number| v1::TenantVolume { name: format!("v{number}"), uid: uid.to_owned() }).collect();
        let observation = read(&request(v1::SeenTenant { observed: 99, volumes, ..tenant(99, "something new") }));
        assert!(observation.report.tenants.is_empty());
        let seen = &observation.tenants[0];
        assert_eq!((seen.volumes.len(), seen.trouble.clone()), (MAX_VOLUMES, Some((TroubleKind::Blocked, "something new".to_owned()))));
    }

    /// Whether the placement service accepts a text.
    fn is_accepted(text: &str, max_bytes: usize) -> bool {
        text.len() <= max_bytes && !text.contains(char::is_control)
    }

    #[test]
    fn texts_from_the_cluster_are_reported_in_a_form_that_the_placement_service_accepts() {
        let texts = ["a\nb", "\u{1b}[31mno\u{7f}", &"line\r\n".repeat(1000), &"ü".repeat(300), &"\0".repeat(500)];
        for text in texts {
            let why = truncate_why(text);
            assert!(is_accepted(&why, MAX_TROUBLE_BYTES) && truncate_why(&why) == why, "{why:?}");
            let volumes =
                (0..100).map(|number| (Name::new(&format!("v{number}")).expect("the name is valid"), VolumeUid(number))).collect();
            let trouble = Some((TroubleKind::Blocked, text.to_owned()));
            let reported = wire_seen_tenant(&ObservedFacts { id: TenantId(1), epoch: Epoch::default(), volumes, trouble }, None, "");
            assert!(is_accepted(&reported.trouble.expect("the trouble is reported").why, MAX_TROUBLE_BYTES));
            assert_eq!(reported.volumes.len(), MAX_VOLUMES);
            let info = inventory::wire_info(&ClusterInfo { version: text.to_owned(), agent: text.to_owned(), ..ClusterInfo::default() });
            assert!(is_accepted(&info.version, MAX_VERSION_BYTES) && is_accepted(&info.agent_version, MAX_VERSION_BYTES));
            let policies = NetworkPolicies { why: text.to_owned(), ..NetworkPolicies::default() };
            let details = crate::details::wire(&ClusterDetails { policies, ..ClusterDetails::default() }, None);
            assert!(is_accepted(&details.network_policies.expect("the policies are reported").why, MAX_WHY_BYTES));
        }
    }
}

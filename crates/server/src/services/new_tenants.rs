//! What a caller should know before it creates tenants from backups.

use std::collections::BTreeMap;

use roadstead_api::v1;
use roadstead_class::Class;
use roadstead_core::model::backup::{BackupCommand, NewTenant, Source};
use roadstead_core::model::{Ask, Desired, FeatureLevel, Principal, TenantSpec};
use roadstead_core::state::State;
use roadstead_wire::backup::{store, tenant_of_repository};
use roadstead_wire::check::Check;
use roadstead_wire::class::class;
use roadstead_wire::clone::new_tenant;
use roadstead_wire::errors::ApiError;
use roadstead_wire::tenant::wire_in;
use roadstead_wire::values::refused;

use super::dry_run::StateCopy;

/// How many tenants a trial creates before it lets the leader place them. Otherwise they would reach the limit for pending tenants.
const PLACED_TOGETHER: usize = 32;

/// Lets a clone keep its original's `tenant.uid` if it may need that, and that is safe. Returns the warnings for the caller.
pub(super) fn prepare(state: &State, request: &v1::CloneTenantRequest, new: &mut NewTenant) -> Vec<String> {
    let class = state.class(new.spec.class.as_str(), &new.spec.version);
    let uses = |name: &str| class.is_some_and(|class| class.template.contains(name));
    let parsed = class.and_then(|it| Class::parse(it).ok());
    let reaches_outside = uses("tenant.uid") && parsed.as_ref().is_none_or(Class::names_outside_by_uid);
    if let Source::Tenant(original) = &new.source
        && (uses("tenant.uid") || uses("tenant["))
        && !reaches_outside
        && state.level() >= FeatureLevel::RETURNING_TENANTS
    {
        new.source = Source::TenantWithUid(original.clone());
    }
    let is_clone = !request.original.is_empty();
    let is_renamed = is_clone || tenant_of_repository(&request.repository) != Some(request.tenant.as_str());
    let keeps_uid = matches!(new.source, Source::TenantWithUid(_) | Source::RepositoryV2 { data_uid: Some(_), .. });
    let is_uid_taken = |uid| {
        let other = state.tenant_by_id(uid).filter(|other| state.data_uid_of(other.id).is_none_or(|own| own == uid));
        other.is_some_and(|other| other.spec.owner != new.spec.owner && !other.spec.is_spare())
    };
    let all = [
        (!is_clone && new.spec.desired != Desired::Running, "it returns hibernated, as it was at its backup: `roadstead wake` starts it"),
        (
            uses("tenant.uid") && matches!(new.source, Source::RepositoryV2 { data_uid: Some(uid), .. } if is_uid_taken(uid)),
            "a tenant of another owner has the same `tenant.uid`: both share whatever their classes name by it outside of their namespaces",
        ),
        (
            is_clone && request.allow_egress.is_none() && !new.spec.deny_egress,
            "the clone has the original's secrets, and can reach the original's outside services: set `allow_egress` to choose",
        ),
        (
            is_clone && new.spec.deny_egress && parsed.as_ref().is_some_and(Class::has_operator_and_egress),
            "the clone has no egress: if its operator's pods call the API server, it starts only with `--egress`, or with `denyEgress: false`",
        ),
        (
            is_clone && state.tenant(&request.original).is_some_and(|original| original.spec.owner != new.spec.owner),
            "the clone has another owner, and gets the original's data and secrets",
        ),
        (is_renamed && uses("tenant.name"), "its class uses `tenant.name`, which changes: data that is named by it is not found"),
        (!keeps_uid && uses("tenant.uid"), "its class uses `tenant.uid`, which changes: data that is named by it is not found"),
        (
            keeps_uid && reaches_outside,
            "it takes over the outside resources that its class names by `tenant.uid`, even if the original still runs",
        ),
    ];
    let shared = parsed.iter().filter(|_| is_renamed).flat_map(Class::shared_with_clones).map(|id| {
        format!("{id} is not named by `tenant.uid`: if it stands for something outside, such as a database, it takes the original's over")
    });
    let renamed = parsed.iter().filter(|_| !is_clone && new.spec.adoption.is_none()).flat_map(Class::named_by_namespace).map(|id| {
        format!("{id} uses `namespace`, which changes: if that names something outside, such as a database, the tenant gets an empty one")
    });
    all.into_iter().filter(|(applies, _)| *applies).map(|(_, text)| text.to_owned()).chain(shared).chain(renamed).collect()
}

/// Why a tenant must not change to the version in `spec`: it would get the outside resources of a tenant with the same `tenant.uid`.
pub(super) fn refusal_of_shared_uid(state: &State, spec: &TenantSpec) -> Option<String> {
    let present = state.tenant(spec.name.as_str()).filter(|tenant| state.shares_data_uid(tenant.id))?.spec;
    let names_outside = |it: &TenantSpec| Some(Class::parse(state.class(it.class.as_str(), &it.version)?).ok()?.names_outside_by_uid());
    let why = "it shares `tenant.uid` with another tenant, and this version names an outside resource by it: purge the clone";
    (names_outside(spec)? && !names_outside(&present)?).then(|| why.to_owned())
}

pub(super) fn check_shared_uid(state: &State, spec: &TenantSpec) -> Result<(), ApiError> {
    refusal_of_shared_uid(state, spec).map_or(Ok(()), |why| Err(ApiError::invalid("spec.version", &why)))
}

/// Declares the stores and classes on a copy of the state, creates the tenants, and lets the leader place them.
pub(super) fn try_recovery(
    state: &State,
    principal: &Principal,
    request: &v1::TryRecoveryRequest,
) -> Result<v1::TryRecoveryResponse, ApiError> {
    let mut copy = StateCopy::new(state);
    let submit = |copy: &mut StateCopy, ask: Ask| copy.submit(principal, ask).map(drop).map_err(|rejection| refused(state, &rejection));
    for wire in &request.stores {
        let spec = Check::all(|check| store(check, Some(wire)))?;
        submit(&mut copy, Ask::Backup(Box::new(BackupCommand::PutStore { spec, expected: None })))?;
    }
    let mut refused_classes = BTreeMap::new();
    for wire in &request.classes {
        let put =
            Check::all(|check| class(check, Some(wire))).and_then(|class| submit(&mut copy, Ask::PutClass { class: Box::new(class) }));
        refused_classes
            .extend(put.err().map(|error| ((&wire.name, &wire.version), format!("the class of its backup: {}", error.message()))));
    }
    let (mut refusals, mut warnings) = (Vec::new(), Vec::new());
    for tenants in request.tenants.chunks(PLACED_TOGETHER) {
        for wire in tenants {
            let of_class = wire.backup.as_ref().and_then(|backup| refused_classes.get(&(&backup.class, &backup.version))).cloned();
            refusals.push(of_class.or_else(|| {
                let new = Check::all(|check| new_tenant(check, wire, state.level()));
                let created = new.and_then(|mut new| {
                    let texts = prepare(&copy.state, wire, &mut new).into_iter();
                    warnings.extend(texts.map(|text| v1::RecoveryWarning { tenant: wire.tenant.clone(), text }));
                    submit(&mut copy, Ask::Backup(Box::new(BackupCommand::Create(Box::new(new)))))
                });
                created.err().map(|error| error.message().to_owned())
            }));
        }
        copy.settle();
    }
    let obstacle = |(wire, refusal): (&v1::CloneTenantRequest, Option<String>)| {
        let waits =
            || Some(wire_in(&copy.state, &copy.state.tenant(&wire.tenant).filter(|it| it.phase.binding().is_none())?).status?.reason);
        Some(v1::RecoveryObstacle { tenant: wire.tenant.clone(), refused: refusal.is_some(), why: refusal.or_else(waits)? })
    };
    Ok(v1::TryRecoveryResponse { obstacles: request.tenants.iter().zip(refusals).filter_map(obstacle).collect(), warnings })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_clone_that_gets_egress_without_a_choice_causes_a_warning() {
        let outcome = |allow_egress, deny_egress| {
            let (class, version) = ("shop".to_owned(), "1".to_owned());
            let spec = v1::TenantSpec {
                owner: "acme".to_owned(),
                class: class.clone(),
                version: version.clone(),
                deny_egress,
                ..Default::default()
            };
            let (consistency, cause) = (v1::BackupConsistency::Live.into(), v1::BackupCause::Scheduled.into());
            let backup = Some(v1::Backup { class, version, consistency, cause, ..Default::default() });
            let (tenant, original) = ("twin".to_owned(), "acme".to_owned());
            let request = v1::CloneTenantRequest { tenant, original, spec: Some(spec), backup, allow_egress, ..Default::default() };
            let state = State::default();
            let mut new = Check::all(|check| new_tenant(check, &request, state.level())).unwrap();
            (prepare(&state, &request, &mut new).len(), new.spec.deny_egress)
        };
        assert_eq!([outcome(None, false), outcome(None, true)], [(1, false), (0, true)]);
        assert_eq!([outcome(Some(true), true), outcome(Some(false), false)], [(0, false), (0, true)]);
    }
}

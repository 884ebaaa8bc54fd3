//! Computes a tenant's resource requests from its class, and checks the tenant's spec as far as this is possible without other tenants.

use super::level::check_level;
use crate::model::{
    ClassVersion, Constraints, FeatureLevel, Kind, MAX_HOSTNAMES, MAX_QUANTITY, MAX_VALUES_BYTES, Name, Operator, Preference,
    PreferenceTerm, Rejection, Requests, Requirement, TENANT_NAME, TenantSpec, invalid, limits, not_found,
};
use crate::state::State;

/// The maximum length of a hostname (RFC 1035).
const MAX_HOSTNAME_LEN: usize = 253;

/// Sets the resource requests in a tenant's spec, and checks the spec: sizes of values and lists, hostnames, constraints.
///
/// A tenant requests what its class requests, plus the size of each volume as storage, and one attachment for each volume.
///
/// # Errors
/// `NotFound` if the class does not exist, `Invalid` with the invalid field.
pub fn resolve(state: &State, spec: &mut TenantSpec) -> Result<(), Rejection> {
    let class = find_class(state, &spec.class, &spec.version)?;
    if spec.values.len() > MAX_VALUES_BYTES {
        return Err(invalid("spec.values", format!("has {} bytes, at most {MAX_VALUES_BYTES} are allowed", spec.values.len())));
    }
    if spec.hostnames.len() > MAX_HOSTNAMES {
        return Err(invalid("spec.hostnames", format!("has {} entries, at most {MAX_HOSTNAMES} are allowed", spec.hostnames.len())));
    }
    for (position, hostname) in spec.hostnames.iter().enumerate() {
        if hostname.is_empty() || hostname.len() > MAX_HOSTNAME_LEN {
            let problem = format!("has {} characters, 1 to {MAX_HOSTNAME_LEN} are allowed", hostname.len());
            return Err(invalid(&format!("spec.hostnames[{position}]"), problem));
        }
    }
    check_constraints(&spec.constraints)?;
    check_names(state, class, spec)?;
    super::check_recovery_supported(state, "spec.deny_egress", spec.deny_egress)?;
    check_level(state, FeatureLevel::SLEEP, "spec.sleep", spec.sleep_after.is_some())?;
    check_level(state, FeatureLevel::BACKENDS, "spec.labels", spec.labels.is_given())?;
    super::check_backup_policy(state, spec.backup.as_deref().or(state.kept_policy(spec)).or(class.backup.as_ref()), Some(spec))?;
    spec.requests = requests_of(class, spec)?;
    Ok(())
}

pub(super) fn find_class<'a>(state: &'a State, name: &Name, version: &str) -> Result<&'a ClassVersion, Rejection> {
    state
        .class(name.as_str(), version)
        .map(|class| &**class)
        .filter(|_| !state.is_retired(name, version))
        .ok_or_else(|| not_found(Kind::Class, &format!("{name}@{version}")))
}

fn check_names(state: &State, class: &ClassVersion, spec: &TenantSpec) -> Result<(), Rejection> {
    let mut named = class.volumes.iter().filter(|volume| volume.name.as_str().contains(TENANT_NAME)).peekable();
    if state.level() < FeatureLevel::ADOPTION && (spec.adoption.is_some() || named.peek().is_some()) {
        return Err(invalid("spec", format!("`namespace` and `{TENANT_NAME}` need newer replicas: upgrade all of them")));
    }
    for volume in named {
        let own = volume.name_for(&spec.name);
        if own == volume.name || class.volumes.iter().filter(|other| other.name_for(&spec.name) == own).count() > 1 {
            return Err(invalid("name", format!("makes the name of the volume {} too long, or equal to another", volume.name)));
        }
    }
    Ok(())
}

fn requests_of(class: &ClassVersion, spec: &TenantSpec) -> Result<Requests, Rejection> {
    for (position, (name, size)) in spec.volumes.iter().enumerate() {
        let field = format!("spec.volumes[{position}]");
        if spec.volumes[..position].iter().any(|(other, _)| other == name) {
            return Err(invalid(&field, format!("volume {:?} is named twice", name.as_str())));
        }
        let Some(volume) = class.volumes.iter().find(|volume| volume.name_for(&spec.name) == *name) else {
            let known: Vec<String> = class.volumes.iter().map(|volume| volume.name_for(&spec.name).to_string()).collect();
            let known = if known.is_empty() { "none".to_owned() } else { known.join(", ") };
            let problem = format!("class {}@{} has no volume {:?}; its volumes: {known}", class.name, class.version, name.as_str());
            return Err(invalid(&field, problem));
        };
        if *size < volume.size {
            let (size, least) = (size.0, volume.size.0);
            return Err(invalid(
                &field,
                format!("volume {:?} has {size} bytes, at least the {least} bytes of the class are needed", name.as_str()),
            ));
        }
    }
    let mut requests = class.requests;
    let storage = class.volumes.iter().try_fold(requests.total.storage.0, |sum, volume| sum.checked_add(spec.size_of(volume).0));
    let attachments = requests.total.attachments.checked_add(class.volumes.len() as u64);
    let (Some(storage), Some(attachments)) = (storage, attachments) else {
        return Err(invalid("spec.volumes", "the sum of all sizes is too large"));
    };
    requests.total.storage.0 = storage;
    requests.total.attachments = attachments;
    if requests.total.to_array().iter().any(|amount| *amount > MAX_QUANTITY) {
        return Err(invalid("spec.volumes", format!("no amount may be more than {MAX_QUANTITY}")));
    }
    Ok(requests)
}

fn check_constraints(constraints: &Constraints) -> Result<(), Rejection> {
    let count = |field: &str, len: usize, max: usize| {
        let field = format!("spec.constraints.{field}");
        if len > max { Err(invalid(&field, format!("has {len} entries, at most {max} are allowed"))) } else { Ok(()) }
    };
    count("providers", constraints.providers.len(), limits::MAX_VALUES)?;
    count("regions", constraints.regions.len(), limits::MAX_VALUES)?;
    count("zones", constraints.zones.len(), limits::MAX_VALUES)?;
    count("labels", constraints.labels.len(), limits::MAX_TERMS)?;
    count("tolerations", constraints.tolerations.len(), limits::MAX_TERMS)?;
    count("company", constraints.affinity.len(), limits::MAX_TERMS)?;
    count("owner_limits", constraints.owner_limits.len(), limits::MAX_TERMS)?;
    count("preferences", constraints.preferences.len(), limits::MAX_TERMS)?;
    for (position, requirement) in constraints.labels.iter().enumerate() {
        check_requirement(&format!("spec.constraints.labels[{position}]"), requirement)?;
    }
    if let Some(position) = constraints.owner_limits.iter().position(|limit| limit.max == 0) {
        return Err(invalid(&format!("spec.constraints.owner_limits[{position}].max"), "must be at least 1"));
    }
    for (position, preference) in constraints.preferences.iter().enumerate() {
        check_preference(&format!("spec.constraints.preferences[{position}]"), preference)?;
    }
    Ok(())
}

fn check_requirement(field: &str, requirement: &Requirement) -> Result<(), Rejection> {
    let too_long = |text: &String| text.len() > limits::MAX_LABEL_LEN;
    if requirement.key.is_empty() || too_long(&requirement.key) || requirement.values.iter().any(too_long) {
        return Err(invalid(
            field,
            format!("the key must have 1 to {max} characters, and each value at most {max}", max = limits::MAX_LABEL_LEN),
        ));
    }
    let count = requirement.values.len();
    let (legal, rule) = match requirement.operator {
        Operator::In | Operator::NotIn => ((1..=limits::MAX_VALUES).contains(&count), "needs 1 to 64 values"),
        Operator::Exists | Operator::DoesNotExist => (count == 0, "takes no values"),
        Operator::Gt | Operator::Lt => (count == 1 && requirement.values[0].parse::<i64>().is_ok(), "needs exactly one value, an integer"),
    };
    if legal { Ok(()) } else { Err(invalid(field, format!("operator {:?} {rule}", requirement.operator))) }
}

fn check_preference(field: &str, preference: &Preference) -> Result<(), Rejection> {
    if preference.weight == 0 || preference.weight > limits::MAX_WEIGHT {
        return Err(invalid(&format!("{field}.weight"), format!("must be from 1 to {}", limits::MAX_WEIGHT)));
    }
    match &preference.term {
        PreferenceTerm::Label(requirement) => check_requirement(field, requirement),
        PreferenceTerm::Region(_) | PreferenceTerm::Zone(_) | PreferenceTerm::Provider(_) | PreferenceTerm::Affinity(_) => Ok(()),
    }
}

//! Converts tenants.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use roadstead_api::v1;
use roadstead_core::model::{
    Adoption, Binding, Bytes, ClusterId, Desired, Labels, MAX_HOSTNAMES, MAX_TENANT_LABELS, MAX_VALUES_BYTES, Name, Phase, Requests,
    Tenant, TenantFacts, TenantId, TenantSpec, Trouble, TroubleKind, VolumeUid,
};
use roadstead_core::rules::backup::locked_out;
use roadstead_core::rules::hostnames::duplicates;
use roadstead_core::schedule;
use roadstead_core::state::State;

use crate::check::{At, Check, excerpt};
use crate::class::MAX_VOLUMES;
use crate::observation::wire_volume;
use crate::tenant_state::with_state;
use crate::values::{cluster_names, wire_duration, wire_requests, wire_revision, wire_timestamp};
use crate::{backup, constraints, migration, observation, sleep, spares};

/// The longest hostname (RFC 1035).
const MAX_HOSTNAME_LEN: usize = 253;

/// The spec of a tenant, without resource requests. The core copies the resource requests from the class when it decides the request.
pub fn spec(check: &mut Check, name: &str, wire: Option<&v1::TenantSpec>) -> Option<TenantSpec> {
    let name = check.name(At::Top("name"), name);
    let at = At::Top("spec");
    let wire = check.required(at, wire)?;
    spec_at(check, at, name, wire)
}

/// Like [`spec`], for a spec at any position within a request.
pub fn spec_at(check: &mut Check, at: At<'_>, name: Option<Name>, wire: &v1::TenantSpec) -> Option<TenantSpec> {
    let owner = check.owner(at.field("owner"), &wire.owner);
    let class = check.name(at.field("class"), &wire.class);
    let version = crate::class::version(check, at.field("version"), &wire.version);
    let values = values(check, at.field("values_json"), &wire.values_json);
    let hostnames = hostnames(check, at.field("hostnames"), &wire.hostnames);
    let volumes = volumes(check, at.field("volumes"), &wire.volumes);
    let desired = desired(check, at.field("desired"), wire.desired);
    let deadline = check.optional(at.field("deadline"), wire.deadline.as_ref(), Check::timestamp);
    let constraints = constraints::constraints(check, at.field("constraints"), wire.constraints.as_ref());
    let namespace = if wire.namespace.is_empty() { None } else { Some(check.name(at.field("namespace"), &wire.namespace)?) };
    let backup = check.optional(at.field("backup"), wire.backup.as_ref(), backup::policy);
    let sleep_after = check.optional(at.field("sleep_after"), wire.sleep_after.as_ref(), sleep::idle_time);
    let labels = labels(check, at.field("labels"), &wire.labels);
    Some(TenantSpec {
        name: name?,
        owner: owner?,
        class: class?,
        version: version?,
        values: values?,
        hostnames: hostnames?,
        volumes: volumes?,
        desired: desired?,
        priority: wire.priority,
        deletion_protection: wire.deletion_protection,
        deny_egress: wire.deny_egress,
        deadline: deadline?,
        constraints: Arc::new(constraints?),
        requests: Requests::default(),
        backup: backup?.map(Box::new),
        sleep_after: sleep_after?,
        labels: labels?,
        spare: None,
        adoption: namespace.map(|namespace| Box::new(Adoption { namespace, is_confined: false })),
    })
}

/// Converts values to canonical JSON: an object with sorted keys. An empty object becomes an empty text.
fn values(check: &mut Check, at: At<'_>, text: &str) -> Option<String> {
    if text.is_empty() {
        return Some(String::new());
    }
    check.at_most(at, text.len(), MAX_VALUES_BYTES, "bytes")?;
    match serde_json::from_str::<serde_json::Value>(text) {
        Err(error) => check.refuse(at, format_args!("is not JSON: {error}")),
        Ok(serde_json::Value::Object(object)) if object.is_empty() => Some(String::new()),
        Ok(value @ serde_json::Value::Object(_)) => Some(value.to_string()),
        Ok(_) => check.refuse(at, "must be a JSON object, as in {\"plan\": \"small\"}"),
    }
}

fn hostnames(check: &mut Check, at: At<'_>, texts: &[String]) -> Option<Vec<String>> {
    check.list(at, texts, MAX_HOSTNAMES, |check, at, text| {
        let label = |label: &str| {
            (1..=63).contains(&label.len())
                && !label.starts_with('-')
                && !label.ends_with('-')
                && label.bytes().all(|byte| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-')
        };
        let name = text.strip_prefix("*.").unwrap_or(text);
        if text.len() > MAX_HOSTNAME_LEN || !name.split('.').all(label) {
            return check.refuse(at, format_args!("{:?} is not a hostname: use lower-case DNS labels joined by dots", excerpt(text)));
        }
        Some(text.clone())
    })
}

fn labels(check: &mut Check, at: At<'_>, wire: &BTreeMap<String, String>) -> Option<Labels> {
    check.at_most(at, wire.len(), MAX_TENANT_LABELS, "entries")?;
    check.entries::<_, _, ()>(at, wire, |check, at, key, value| check.accept(at, Labels::check(key, value)))?;
    Some(wire.clone().into())
}

fn volumes(check: &mut Check, at: At<'_>, wire: &[v1::VolumeSize]) -> Option<Vec<(Name, Bytes)>> {
    let mut names = BTreeSet::new();
    check.list(at, wire, MAX_VOLUMES, |check, at, volume| {
        let name = check.name(at.field("name"), &volume.name);
        let size = check.quantity(at.field("size_bytes"), volume.size_bytes);
        let name = name?;
        if !names.insert(name.clone()) {
            return check.refuse(at.field("name"), format_args!("volume {name} is listed twice"));
        }
        Some((name, Bytes(size?)))
    })
}

fn desired(check: &mut Check, at: At<'_>, number: i32) -> Option<Desired> {
    Some(match check.known::<v1::Desired>(at, number)? {
        v1::Desired::Unspecified | v1::Desired::Running => Desired::Running,
        v1::Desired::Hibernated => Desired::Hibernated,
        v1::Desired::Archived => Desired::Archived,
    })
}

/// A tenant with its status.
#[must_use]
pub fn wire(tenant: &Tenant, facts: Option<&TenantFacts>, cluster_name: &dyn Fn(ClusterId) -> String) -> v1::Tenant {
    with_state(v1::Tenant {
        name: tenant.spec.name.to_string(),
        uid: tenant.id.to_string(),
        spec: Some(wire_spec(&tenant.spec)),
        status: Some(v1::TenantStatus {
            phase: wire_phase(&tenant.phase).into(),
            binding: tenant.phase.binding().map(|binding| wire_binding(&binding, cluster_name)),
            reason: schedule::describe_reason(&tenant.reason, cluster_name),
            misplaced: tenant.misplaced,
            purge: tenant.phase.is_purged(),
            old_copies: Vec::new(),
            deferred: tenant
                .spec
                .adoption
                .iter()
                .filter(|it| !it.is_confined)
                .flat_map(|_| roadstead_class::DEFERRED)
                .map(str::to_owned)
                .collect(),
            cluster_silent: false,
            restoring: false,
            backup: None,
            sleep: None,
            state: v1::TenantState::Unspecified.into(),
            spare: tenant.spec.spare.as_ref().map(spares::wire_spare),
            requests: Some(wire_requests(&tenant.spec.requests)),
            retained_until: match tenant.phase {
                Phase::Retained { until, .. } => Some(wire_timestamp(until)),
                Phase::Pending { .. } | Phase::Bound { .. } | Phase::Releasing { .. } | Phase::Purging { .. } | Phase::Moving(_) => None,
            },
            trouble: facts.and_then(|facts| facts.trouble.as_ref()).map(wire_trouble),
            volumes: facts
                .into_iter()
                .flat_map(|facts| &facts.volumes)
                .filter(|(_, uid)| ![VolumeUid::LOST, VolumeUid::OPERATED].contains(uid))
                .map(|(name, uid)| wire_volume(name, *uid))
                .collect(),
            r#move: match &tenant.phase {
                Phase::Moving(moving) => Some(migration::wire_move(moving, cluster_name)),
                Phase::Pending { .. } | Phase::Bound { .. } | Phase::Releasing { .. } | Phase::Retained { .. } | Phase::Purging { .. } => {
                    None
                }
            },
        }),
        revision: Some(wire_revision(tenant.changed)),
        create_time: Some(wire_timestamp(tenant.created_at)),
    })
}

/// Like [`wire`], with everything that the state contains about the tenant and its cluster.
#[must_use]
pub fn wire_in(state: &State, tenant: &Tenant) -> v1::Tenant {
    let mut wire = wire(tenant, state.facts_of(tenant.id), &cluster_names(state));
    let cluster = tenant.phase.binding().and_then(|binding| state.cluster_by_id(binding.cluster));
    let status = wire.status.get_or_insert_default();
    status.cluster_silent = cluster.is_some_and(|cluster| cluster.silent);
    status.restoring = state.fenced_count() > 0;
    status.sleep = wire_sleep(state, tenant);
    status.old_copies = crate::old_copy::wire_all(state, tenant);
    if matches!(tenant.phase, Phase::Pending { .. }) {
        status.reason.extend(crate::capacity::shortage_messages(state).map(|message| format!("; {message}")));
    }
    // Clients take any trouble of a tenant that should be stopped as a sign that it has not stopped yet.
    let should_run = tenant.spec.desired == Desired::Running && matches!(status.phase(), v1::Phase::Placed | v1::Phase::Running);
    if should_run && status.trouble.is_none() {
        let stopped = roadstead_core::rules::migration::shown_trouble(state, tenant).as_ref().map(wire_trouble);
        let warning = |why| v1::Trouble { kind: v1::trouble::Kind::Warning.into(), why, ..v1::Trouble::default() };
        let lost = roadstead_core::rules::migration::detached_loss(state, tenant).map(warning);
        status.trouble = stopped.or(lost).or_else(|| duplicate_warning(state, tenant).as_ref().map(wire_trouble));
    }
    status.backup = state.backups_of(tenant.id).map(|record| v1::BackupStatus {
        lost_in: state.may_have_orphan_of(tenant.id).map(|cluster| cluster.spec.name.to_string()).collect(),
        held_until: state.backup_hold(tenant.id).map(|hold| wire_timestamp(state.wall_clock(hold.until))),
        kept_policy: state.kept_policy(&tenant.spec).map(backup::wire_policy),
        ..backup::wire_status(record, &locked_out(state, tenant))
    });
    if let Some(v1::BackupStatus { newest, restore, .. }) = &mut status.backup {
        let restored = restore.iter_mut().flat_map(|it| &mut it.backup);
        newest.iter_mut().chain(restored).for_each(|it| backup::check_date(state, tenant.id, it));
    }
    if status.trouble.is_none() {
        status.trouble =
            backup_trouble(state, tenant).as_ref().map(wire_trouble).filter(|it| should_run || it.kind() == v1::trouble::Kind::Warning);
    }
    with_state(wire)
}

/// Whether a tenant sleeps; `None` if it cannot sleep, or is deleted.
#[must_use]
pub fn wire_sleep(state: &State, tenant: &Tenant) -> Option<v1::SleepStatus> {
    state.sleep_of(tenant.id).filter(|_| !tenant.phase.is_deleted()).map(sleep::wire_status)
}

/// What a restore waits for, or that a backup has failed or is late.
#[must_use]
pub fn backup_trouble(state: &State, tenant: &Tenant) -> Option<Trouble> {
    roadstead_core::rules::backup::trouble(state, tenant, state.time_for_ages(backup::wall_time()))
}

/// What a cluster's agent does about a tenant's backups.
#[must_use]
pub fn wire_backup_intent(state: &State, id: TenantId, cluster: ClusterId) -> Option<v1::BackupIntent> {
    let tenant = state.backups_of(id).and_then(|_| state.tenant_by_id(id))?;
    let intent = roadstead_core::rules::backup::intent(state, &tenant, cluster)?.checked_at(state.time_for_expiry(backup::wall_time()));
    // A tenant returns from its store with this spec, which must therefore have a policy that the class version lacks.
    let mut spec = wire_spec(&tenant.spec);
    spec.backup = spec.backup.or_else(|| state.kept_policy(&tenant.spec).map(backup::wire_policy));
    Some(crate::backup_agents::wire_intent(&intent, spec))
}

/// The warning for a tenant that shares a hostname with another owner. It does not name the other tenant, which the caller may not see.
fn duplicate_warning(state: &State, tenant: &Tenant) -> Option<Trouble> {
    let (hostname, other) = duplicates(state, &tenant.spec).next()?;
    let why =
        format!("a tenant of another owner also has the hostname {hostname}, and may get its requests: remove it from one of the two");
    Some(Trouble { kind: TroubleKind::Warning, why, since: tenant.created_at.max(other.created_at) })
}

fn wire_trouble(trouble: &Trouble) -> v1::Trouble {
    v1::Trouble { since: Some(wire_timestamp(trouble.since)), ..observation::wire_trouble(trouble.kind, trouble.why.clone()) }
}

#[must_use]
pub fn wire_spec(spec: &TenantSpec) -> v1::TenantSpec {
    v1::TenantSpec {
        owner: spec.owner.to_string(),
        class: spec.class.to_string(),
        version: spec.version.clone(),
        values_json: spec.values.clone(),
        hostnames: spec.hostnames.clone(),
        volumes: spec.volumes.iter().map(|(name, size)| v1::VolumeSize { name: name.to_string(), size_bytes: size.0 }).collect(),
        desired: match spec.desired {
            Desired::Running => v1::Desired::Running,
            Desired::Hibernated => v1::Desired::Hibernated,
            Desired::Archived => v1::Desired::Archived,
        }
        .into(),
        priority: spec.priority,
        deletion_protection: spec.deletion_protection,
        deny_egress: spec.deny_egress,
        deadline: spec.deadline.map(wire_timestamp),
        backup: spec.backup.as_deref().map(backup::wire_policy),
        sleep_after: spec.sleep_after.map(wire_duration),
        labels: spec.labels.to_map(),
        constraints: constraints::wire(&spec.constraints),
        namespace: spec.adoption.as_ref().map(|it| it.namespace.to_string()).unwrap_or_default(),
    }
}

#[must_use]
pub fn wire_phase(phase: &Phase) -> v1::Phase {
    match phase {
        Phase::Pending { .. } => v1::Phase::Pending,
        Phase::Bound { running, .. } => placed_or_running(*running),
        // Clients that do not know migrations see the tenant in the cluster that it belongs to.
        Phase::Moving(moving) => match moving.deletion {
            None => placed_or_running(moving.is_running()),
            Some(deletion) if moving.is_stopped() && !deletion.purge => v1::Phase::Retained,
            Some(_) => v1::Phase::Releasing,
        },
        Phase::Releasing { .. } => v1::Phase::Releasing,
        Phase::Retained { .. } => v1::Phase::Retained,
        Phase::Purging { .. } => v1::Phase::Purging,
    }
}

fn placed_or_running(running: bool) -> v1::Phase {
    if running { v1::Phase::Running } else { v1::Phase::Placed }
}

#[must_use]
pub fn wire_binding(binding: &Binding, cluster_name: &dyn Fn(ClusterId) -> String) -> v1::Binding {
    v1::Binding { cluster: cluster_name(binding.cluster), shard: u32::from(binding.shard.0), epoch: Some(wire_revision(binding.epoch)) }
}

/// The spec for an update of the fields at `paths`, which are taken from `from`.
pub fn merged(check: &mut Check, stored: &TenantSpec, from: &v1::TenantSpec, paths: &[String]) -> Option<TenantSpec> {
    let mut wire = wire_spec(stored);
    merge(check, &mut wire, from, paths)?;
    let spec = spec_at(check, At::Top("spec"), Some(stored.name.clone()), &wire)?;
    Some(if stored.labels.is_given() && wire.labels.is_empty() { TenantSpec { labels: Labels::removal(), ..spec } } else { spec })
}

/// Copies the fields at `paths` from `from` to `into`. Paths may begin with `spec.`.
pub fn merge(check: &mut Check, into: &mut v1::TenantSpec, from: &v1::TenantSpec, paths: &[String]) -> Option<()> {
    let at = At::Top("update_mask");
    let mut valid = true;
    for (index, path) in paths.iter().enumerate() {
        if merge_field(into, from, path.strip_prefix("spec.").unwrap_or(path)).is_none() {
            valid = false;
            let _: Option<()> = check.refuse(
                at.field("paths").item(index),
                format_args!("{:?} is not a field of a tenant's spec that can be updated separately", excerpt(path)),
            );
        }
    }
    valid.then_some(())
}

fn merge_field(into: &mut v1::TenantSpec, from: &v1::TenantSpec, path: &str) -> Option<()> {
    match path {
        "*" => into.clone_from(from),
        "labels" => into.labels.clone_from(&from.labels),
        "owner" => into.owner.clone_from(&from.owner),
        "class" => into.class.clone_from(&from.class),
        "version" => into.version.clone_from(&from.version),
        "values_json" => into.values_json.clone_from(&from.values_json),
        "hostnames" => into.hostnames.clone_from(&from.hostnames),
        "volumes" => into.volumes.clone_from(&from.volumes),
        "desired" => into.desired = from.desired,
        "priority" => into.priority = from.priority,
        "deletion_protection" => into.deletion_protection = from.deletion_protection,
        "deny_egress" => into.deny_egress = from.deny_egress,
        "backup" => into.backup.clone_from(&from.backup),
        "sleep_after" => into.sleep_after = from.sleep_after,
        "deadline" => into.deadline = from.deadline,
        "constraints" => into.constraints.clone_from(&from.constraints),
        _ => {
            let field = path.strip_prefix("constraints.")?;
            let empty = v1::Constraints::default();
            let from = from.constraints.as_ref().unwrap_or(&empty);
            constraints::merge_field(into.constraints.get_or_insert_default(), from, field)?;
        }
    }
    Some(())
}

//! Compares a tenant's folder and processes with the desired state.

use std::collections::BTreeMap;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};

use roadstead_class::{Rendered, SecretPlan, SecretSource};
use roadstead_core::model::intent::TenantIntent;
use roadstead_core::model::{Name, Role, VolumeUid};
use roadstead_core::reconcile::{NamespaceSeen, Part, PartSeen, TenantSeen, VolumeSeen};

use super::{Findings, Tenant, original, routes};
use crate::given_secrets;
use crate::interpreter::DesiredTenant;
use crate::local::process::{Health, Program};
use crate::local::secrets::{self, has_keys};

impl Tenant {
    /// Compares what exists with the desired state. Without `desired`, only returns what exists.
    ///
    /// If the folder was removed by hand, the record of the tenant's processes is lost, too. Only the agent that has started or adopted the
    /// processes can still end them.
    pub(in crate::local) fn observe(&mut self, desired: Option<&DesiredTenant>) -> TenantSeen {
        if let Some(rendered) = desired.and_then(|desired| desired.rendered.as_ref().ok()) {
            self.originals = rendered.secrets.iter().filter_map(original).map(str::to_owned).collect();
        }
        let findings = self.check();
        let is_absent = desired.is_some_and(|desired| desired.intent.role == Role::Absent);
        let has_stray_processes = is_absent && !self.processes.is_empty() && !self.folder.exists();
        if !findings.exists && !has_stray_processes {
            let is_taken = self.folder.exists() && !self.is_empty();
            let namespace = if is_taken {
                NamespaceSeen::Foreign(format!("{}, which is not a tenant's folder", self.folder.display()))
            } else {
                NamespaceSeen::None
            };
            return TenantSeen { namespace, stopped: self.processes.is_empty(), ..TenantSeen::default() };
        }
        if let Some(desired) = desired
            && self.record.id() != Some(desired.intent.id)
        {
            return TenantSeen { namespace: NamespaceSeen::Foreign(format!("tenant {}", self.record.tenant)), ..TenantSeen::default() };
        }
        let volumes = findings.volumes.iter();
        let volumes = volumes.filter_map(|(name, exists)| Some((Name::new(name).ok()?, self.observe_volume(name, *exists)))).collect();
        let stopped = self.processes.is_empty();
        let parts = desired.map(|desired| self.observe_parts(desired, &findings)).unwrap_or_default();
        let (namespace, receiving, handed_over) =
            (NamespaceSeen::Ours(self.record.epoch()), self.record.receiving, self.record.handed_over());
        let warning = desired.and_then(|desired| self.warning(desired));
        let class_mark = self.record.class_mark();
        let restarted = self.processes.iter().filter(|(_, process)| process.restarts > 0);
        let restarts = restarted.map(|(name, process)| (format!("process {name}"), process.restarts)).collect();
        let rendered = desired.and_then(|desired| desired.rendered.as_deref().ok());
        let mut seen = TenantSeen {
            namespace,
            parts,
            volumes,
            stopped,
            receiving,
            handed_over,
            class_mark,
            warning,
            restarts,
            may_crash_at_start: rendered.is_some_and(Rendered::starts_slowly)
                || self.processes.values().any(|process| process.restarts == 0 && process.may_be_starting()),
            rendering: rendered.map(|rendered| BuildHasherDefault::<DefaultHasher>::default().hash_one(&rendered.digest)),
            time_to_prove: rendered.map(|it| it.time_to_prove_locally()).unwrap_or_default(),
            ..TenantSeen::default()
        };
        if let Some(open) = rendered.filter(|it| !it.personal_commands.is_empty()).and_then(|it| self.personalised().next(it)) {
            self.commands.explain(open, findings.command_runs, &mut seen);
        }
        seen
    }

    /// A problem with a secret that does not keep the tenant from running.
    fn warning(&self, desired: &DesiredTenant) -> Option<String> {
        let plans = &desired.rendered.as_ref().ok()?.secrets;
        let of_given = || given_secrets::warning(&desired.intent, plans, |plan| self.existing(plan));
        plans.iter().find_map(|plan| self.kept_copy(plan)).or_else(of_given)
    }

    /// Returns a message if the tenant has a copy of a secret whose original cannot be read. The copy stays unchanged.
    pub(super) fn kept_copy(&self, plan: &SecretPlan) -> Option<String> {
        let why = self.unreadable_original(plan).filter(|_| self.secret(&plan.manifest.id.name).is_dir())?;
        Some(format!("{why}; the tenant keeps its copy"))
    }

    /// Returns a message if the tenant cannot start here, because it has no copy of a secret and the original cannot be read.
    pub(in crate::local) fn missing_template(&self, plan: &SecretPlan) -> Option<String> {
        self.unreadable_original(plan).filter(|_| !self.secret(&plan.manifest.id.name).is_dir())
    }

    fn unreadable_original(&self, plan: &SecretPlan) -> Option<String> {
        let from = original(plan)?;
        let error = secrets::read(&self.templates.join(from)).err()?;
        Some(secrets::missing_original(from, &plan.manifest.id.name, &self.templates, &error))
    }

    fn observe_volume(&self, name: &str, exists: bool) -> VolumeSeen {
        match self.record.volumes.get(name) {
            None => VolumeSeen::NeverCreated,
            Some(volume) => match volume.uid.parse::<VolumeUid>() {
                Ok(uid) if exists => VolumeSeen::Present { bytes: volume.bytes, uid },
                Ok(_) | Err(_) => VolumeSeen::Lost,
            },
        }
    }

    fn observe_parts(&self, desired: &DesiredTenant, findings: &Findings) -> BTreeMap<Part, PartSeen> {
        let rendered = match &desired.rendered {
            Ok(rendered) => rendered,
            Err(why) => {
                let has_workloads = self.record.workloads.is_some();
                let blocked = |part: &Part| *part != Part::Routes || has_workloads;
                return Part::ALL.into_iter().filter(blocked).map(|part| (part, PartSeen::Blocked(why.clone()))).collect();
            }
        };
        let compare = |recorded: Option<&String>, expected: String| match recorded {
            None => PartSeen::Missing,
            Some(recorded) if *recorded == expected => PartSeen::Ready,
            Some(_) => PartSeen::Differs,
        };
        BTreeMap::from([
            (Part::Bounds, compare(self.record.bounds.as_ref(), digest(rendered, Part::Bounds))),
            (Part::Secrets, self.observe_secrets(&desired.intent, &rendered.secrets, findings)),
            (Part::Workloads, self.observe_workloads(desired, rendered, findings)),
            (Part::Routes, compare(self.record.routes.as_ref(), routes(&desired.intent))),
        ])
    }

    fn observe_secrets(&self, intent: &TenantIntent, plans: &[SecretPlan], findings: &Findings) -> PartSeen {
        let mut all = PartSeen::Ready;
        for plan in plans {
            let name = &plan.manifest.id.name;
            let exists = findings.secrets.get(name);
            match (exists, &plan.source) {
                (Some(true), SecretSource::Generate { keys }) if has_keys(&self.secret(name), keys) => {}
                (Some(true), SecretSource::Texts) | (_, SecretSource::Given(_)) => {}
                (Some(_), SecretSource::Generate { .. }) => {
                    return Name::new(name).map_or(PartSeen::Blocked(format!("secret {name} is gone")), PartSeen::Lost);
                }
                (None, SecretSource::Generate { .. }) | (None | Some(false), SecretSource::Texts) => all = PartSeen::Missing,
                (_, SecretSource::Copy { from }) => match secrets::read(&self.templates.join(from)) {
                    Err(_) if exists == Some(&true) => {}
                    Err(error) => return PartSeen::Blocked(secrets::missing_original(from, name, &self.templates, &error)),
                    Ok(_) if exists != Some(&true) => all = PartSeen::Missing,
                    Ok(original) if secrets::read(&self.secret(name)).is_ok_and(|copy| copy == original) => {}
                    Ok(_) if all == PartSeen::Ready => all = PartSeen::Differs,
                    Ok(_) => {}
                },
            }
        }
        if let Some(why) = self.overwritten_value(plans) {
            return PartSeen::Blocked(why);
        }
        if all != PartSeen::Ready {
            return all;
        }
        let is_outdated = |plan: &SecretPlan| self.with_new_texts(plan).is_some() || self.change_of_given(intent.role, plan).is_some();
        if plans.iter().any(is_outdated) || self.with_new_generated_keys(plans).is_some() {
            return PartSeen::Differs;
        }
        given_secrets::lack(intent, plans, |plan| self.existing(plan)).map_or(PartSeen::Ready, PartSeen::Blocked)
    }

    fn observe_workloads(&self, desired: &DesiredTenant, rendered: &Rendered, findings: &Findings) -> PartSeen {
        let Some(started) = &self.record.workloads else { return PartSeen::Missing };
        let programs = self.programs(&desired.intent, rendered);
        let is_started = |(name, program): (&String, &Program)| started.get(name).is_some_and(|started| started.program == *program);
        if started.len() != programs.len() || !programs.iter().all(is_started) {
            return PartSeen::Differs;
        }
        for (name, program) in &programs {
            match findings.health.get(name) {
                Some(Health::Running) => {}
                Some(Health::Starting) if program.listens => {
                    return PartSeen::Waits(format!("process {name} does not accept connections at its port on 127.0.0.1 yet"));
                }
                Some(Health::Starting) => return PartSeen::Waits(format!("process {name} is starting")),
                Some(Health::Ended(why)) => return PartSeen::Waits(format!("process {name}: {why}")),
                None => return PartSeen::Missing,
            }
        }
        PartSeen::Ready
    }
}

/// A digest of the manifests of a part.
pub(super) fn digest(rendered: &Rendered, part: Part) -> String {
    let mut hasher = blake3::Hasher::new();
    for manifest in rendered.part(part) {
        hasher.update(manifest.body.to_string().as_bytes());
    }
    hasher.finalize().to_hex().to_string()
}

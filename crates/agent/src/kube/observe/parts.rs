//! Compares the parts of a tenant with their rendering. See [`PartSeen`] for the possible results.

use roadstead_class::{Manifest, Rendered, SecretPlan, SecretSource};
use roadstead_core::model::migration::Stage;
use roadstead_core::model::{Name, Role};
use roadstead_core::reconcile::{Part, PartSeen};

use super::comparison::Comparison;
use super::differences::{apply_hash, check_object, is_starting, kept_copy, part_hash, secret_differs};
use super::namespace::namespace_differs;
use super::ownership::{generated_hash, is_being_finalized, was_generated};
use super::stop_blockers::{is_vanished_recorded, stop_blocker};
use super::{failed_pods, given, hooks, jobs, lock, old_pods, operators, outgoing};
use crate::given_secrets;
use crate::interpreter::DesiredTenant;
use crate::kube::drift::Drift;
use crate::kube::object::secrets;
use crate::kube::record::ceded_fields;
use crate::kube::store::{Confirmed, RESULT_VALID, Served};

/// What the comparison of a part has found so far.
#[derive(Default)]
struct Found {
    /// The number of existing objects.
    existing: usize,
    /// Whether any existing object differs from its rendering.
    differs: bool,
    /// The first difference: object and field.
    first: Option<String>,
    /// Why the part is not ready.
    waits: Option<String>,
}

impl Comparison<'_> {
    /// Returns the state of a part if the tenant cannot be rendered. The agent can still remove the routes of such a tenant.
    pub(super) fn unrendered(&self, desired: &DesiredTenant, part: Part) -> PartSeen {
        let why = desired.rendered.as_ref().err().cloned().unwrap_or_default();
        let recorded = self.ns.recorded().into_iter().flat_map(|record| &record.objects);
        match part {
            Part::Routes => {
                let mut routes = recorded.filter(|object| object.part == part.into());
                if routes.any(|object| self.cluster.object(self.ns, &object.id()).is_some()) {
                    PartSeen::Differs
                } else {
                    PartSeen::Missing
                }
            }
            Part::Bounds | Part::Secrets | Part::Workloads => PartSeen::Blocked(why),
        }
    }

    pub(super) fn part(&mut self, desired: &DesiredTenant, rendered: &Rendered, part: Part) -> PartSeen {
        if let Some(why) = (part == Part::Workloads).then(|| self.ending_workload(rendered)).flatten() {
            return PartSeen::Waits(why);
        }
        if let Some(why) = (part == Part::Workloads).then(|| operators::lost(self.cluster, self.ns, rendered)).flatten() {
            return PartSeen::Blocked(why);
        }
        let hook = (part == Part::Workloads).then(|| hooks::open(self.cluster, self.ns, rendered)).flatten();
        let mut found = Found { differs: hook.as_ref().is_some_and(|hook| !hook.resumed.is_empty()), ..Found::default() };
        // A stop locks the namespace itself. Tenants that an earlier agent has stopped get their lock with the bounds.
        found.differs |= part == Part::Bounds
            && lock::is_missing(self.cluster, self.ns, desired.intent.role)
            && stop_blocker(self.cluster, self.ns).is_none();
        found.differs |= part == Part::Workloads && desired.intent.role == Role::Run && self.ns.is_locked();
        let mut wanted = 0;
        if part == Part::Bounds {
            // The namespace counts as an object of this part.
            wanted += 1;
            found.existing += 1;
            if namespace_differs(self.cluster, desired, rendered, self.namespace) {
                found.differs = true;
                found.first = Some("the namespace's labels".to_owned());
            }
        }
        if part == Part::Secrets {
            wanted += rendered.secrets.iter().filter(|plan| plan.given().is_none()).count();
            for plan in &rendered.secrets {
                if let Some(seen) = self.secret(desired, plan, &mut found) {
                    return seen;
                }
            }
        }
        let manifests: &[Manifest] = rendered.parts.get(&part).map_or(&[], Vec::as_slice);
        for manifest in manifests.iter().filter(|it| hook.as_ref().is_none_or(|hook| !hook.held.contains(&it.id))) {
            wanted += 1;
            if let Some(seen) = self.object(manifest, rendered, &mut found) {
                return seen;
            }
        }
        let has_stale = part != Part::Secrets && self.has_stale(part, rendered);
        found.differs |= has_stale && part == Part::Workloads && !outgoing::holding_quota(self.cluster, self.ns, rendered).is_empty();
        found.differs |= part == Part::Workloads && !old_pods::in_the_way(self.cluster, self.ns, rendered).is_empty();
        let only_reports = self.drift == Drift::Report && part != Part::Secrets && !manifests.is_empty();
        let matched_before = only_reports && self.matched_before(desired, rendered, part);
        if let Some(what) = found.first.as_ref().filter(|_| matched_before && !is_starting(self.cluster, self.ns, desired, rendered)) {
            return PartSeen::Blocked(format!("changed by hand, and not repaired (--on-drift report): {what}"));
        }
        if found.existing == 0 && wanted > 0 || wanted == 0 && part == Part::Routes && !desired.intent.should_run() {
            return if has_stale { PartSeen::Differs } else { PartSeen::Missing };
        }
        // Commands that were run to stop the tenant must be undone, even if no workload was scaled down yet.
        let must_undo = desired.intent.role == Role::Run && self.ns.record.as_ref().is_some_and(|record| !record.stopping.is_empty());
        if found.differs || found.existing < wanted || part == Part::Workloads && (self.is_record_outdated(desired, rendered) || must_undo)
        {
            return PartSeen::Differs;
        }
        let existing = |plan: &SecretPlan| given::existing(self.cluster, self.ns, plan);
        if part == Part::Secrets
            && let Some(why) = given_secrets::lack(&desired.intent, &rendered.secrets, existing)
        {
            return PartSeen::Blocked(why);
        }
        if let Some(hook) = hook {
            return PartSeen::Waits(found.waits.unwrap_or_else(|| format!("the hook {} has not completed", hook.job.id)));
        }
        if only_reports && !matched_before {
            // The agent must first record that the part matches its rendering. Without this entry, it cannot distinguish later changes by
            // hand from changes of the class.
            return PartSeen::Differs;
        }
        let waits = found
            .waits
            .or_else(|| if part == Part::Workloads { self.missing_condition(rendered).or_else(|| self.growing(desired)) } else { None });
        match waits {
            Some(why) => PartSeen::Waits(why),
            // Old objects are pruned only when the new objects are ready.
            None if has_stale => PartSeen::Differs,
            None if part == Part::Workloads => self.broken_cron_job(desired, rendered).map_or(PartSeen::Ready, PartSeen::Waits),
            None => PartSeen::Ready,
        }
    }

    /// Returns a message if the tenant's version has changed, and a CronJob has only failed since. Other failed runs give
    /// a warning. A failed run must neither hold a move up nor send a tenant back that serves its clients.
    fn broken_cron_job(&self, desired: &DesiredTenant, rendered: &Rendered) -> Option<String> {
        self.ns.object.as_ref()?.class_mark.as_ref()?;
        let is_settled = desired.intent.copy.as_ref().is_none_or(|copy| matches!(copy.stage, Stage::Soak | Stage::Cleanup));
        jobs::failed_runs(self.cluster, self.ns, rendered).find(|run| run.refutes_version && is_settled).map(|run| run.why)
    }

    /// Returns a message if the workloads that give up a volume are scaled down, but their pods have not ended yet.
    fn ending_workload(&self, rendered: &Rendered) -> Option<String> {
        let outgoing = outgoing::holding_volumes(self.cluster, self.ns, rendered);
        let (id, _) =
            outgoing.first().filter(|_| outgoing.iter().all(|(_, live)| live.is_none_or(|live| live.held_stopped || live.deleting)))?;
        Some(format!("the old pod of {id} must end before a new pod gets its volume"))
    }

    /// Whether the part has matched its current rendering before. The record contains this information only with `--on-drift report`.
    fn matched_before(&self, desired: &DesiredTenant, rendered: &Rendered, part: Part) -> bool {
        let recorded = self.ns.record.as_ref().and_then(|record| record.in_step.get(&part.into()));
        recorded.is_some_and(|recorded| *recorded == part_hash(self.cluster, self.ns, desired, rendered, part))
    }

    /// Whether an object exists that was created for the part, is no longer rendered, and may be deleted.
    pub(super) fn has_stale(&self, part: Part, rendered: &Rendered) -> bool {
        old_pods::prunable(self.cluster, self.ns, part, rendered).next().is_some()
    }

    /// Whether the record must be written, because a rendered object, an existing volume or secret, a vanished pod, an operated
    /// resource, a completed hook, the version or its ceded fields are missing in it.
    fn is_record_outdated(&self, desired: &DesiredTenant, rendered: &Rendered) -> bool {
        let Some(record) = &self.ns.record else { return true };
        if !is_vanished_recorded(self.cluster, self.ns) || record.lacks_version(&desired.intent.class_version(), rendered) {
            return true;
        }
        if record.ceded.as_ref().is_some_and(|ceded| *ceded != ceded_fields(rendered))
            || record.completed_hooks != hooks::completed(self.cluster, self.ns, rendered)
            || record.operated != operators::with_claims(self.cluster, self.ns, rendered)
        {
            return true;
        }
        let objects = rendered.parts.values().flatten().all(|manifest| record.objects.iter().any(|object| object.is(&manifest.id)));
        let volumes = rendered.volumes.iter().all(|(name, claim)| {
            let uid = record.volumes.get(name.as_str()).and_then(|volume| volume.uid.as_ref());
            uid.is_some() || self.claim(&claim.id.name).is_none()
        });
        let secrets = rendered.secrets.iter().all(|plan| {
            let hash = record.secrets.get(&plan.manifest.id.name).and_then(|secret| secret.hash.as_ref());
            hash.is_some() || self.cluster.object(self.ns, &plan.manifest.id).is_none()
        });
        !(objects && volumes && secrets)
    }

    /// Returns a message if a condition that the class requires (`ready.also`) is not true, or an operator has not started its pods.
    fn missing_condition(&self, rendered: &Rendered) -> Option<String> {
        let manifests = || rendered.parts.values().flatten();
        rendered
            .ready_conditions
            .iter()
            .find_map(|observe| {
                let manifest = manifests().find(|manifest| manifest.id.to_string() == observe.object);
                let live = manifest.and_then(|manifest| self.cluster.object(self.ns, &manifest.id));
                let is_true = live.is_some_and(|live| live.conditions.iter().any(|condition| **condition == *observe.condition));
                (!is_true).then(|| format!("{} is not {} yet", observe.object, observe.condition))
            })
            .or_else(|| operators::unstarted(self.cluster, self.ns, rendered))
    }

    /// Returns a message if a volume is smaller than both its claim's request and its size in the intent.
    fn growing(&self, desired: &DesiredTenant) -> Option<String> {
        desired.intent.volumes.iter().find_map(|volume| {
            let claim = self.claim_size(&volume.name).filter(|claim| claim.bytes < claim.requested.min(volume.size.0))?;
            let (name, from, to) = (&volume.name, claim.bytes >> 20, claim.requested >> 20);
            Some(format!("volume {name} is growing from {from} to {to} MiB; waiting for its storage driver"))
        })
    }

    /// Compares a secret. Returns `Some` if the secret determines the state of the whole part.
    fn secret(&mut self, desired: &DesiredTenant, plan: &SecretPlan, found: &mut Found) -> Option<PartSeen> {
        let name = &plan.manifest.id.name;
        let lost = || match Name::new(name) {
            Ok(name) => PartSeen::Lost(name),
            Err(_) => PartSeen::Blocked(format!("the generated secret `{name}` is lost")),
        };
        if kept_copy(self.cluster, self.ns, plan).is_some() {
            found.existing += 1;
            return None;
        }
        let template = match &plan.source {
            SecretSource::Copy { from } => match self.cluster.templates.get(from) {
                Some(template) => match secrets::not_copied(from, &template.of_type) {
                    Some(why) => return Some(PartSeen::Blocked(why)),
                    None => Some(template),
                },
                None => return Some(PartSeen::Blocked(secrets::no_template(from, name))),
            },
            SecretSource::Generate { .. } | SecretSource::Texts => None,
            SecretSource::Given(_) => {
                found.differs |= given::change(self.cluster, self.ns, desired.intent.role, plan).is_some();
                return None;
            }
        };
        let live = self.cluster.object(self.ns, &plan.manifest.id);
        let has_all_keys = live.map(|live| live.secret().is_some_and(|slim| secrets::missing_key(plan, &slim.hashes).is_none()));
        let is_lost = match has_all_keys {
            Some(has_all_keys) => !has_all_keys,
            None => matches!(plan.source, SecretSource::Generate { .. }) && was_generated(self.cluster, self.ns, desired, name),
        };
        if is_lost {
            let lookup = self.lookup("Secret", name);
            match self.cluster.lookups.confirm(&lookup, live, RESULT_VALID) {
                Confirmed::AsSeen => return Some(lost()),
                // The secret exists, but the watch does not show it, because the tenant's label is missing.
                Confirmed::Unseen => found.existing += 1,
                Confirmed::NotYet => self.lookups.push(lookup),
            }
            found.differs = true;
            return None;
        }
        let live = live?;
        found.existing += 1;
        found.differs |= secret_differs(self.cluster, self.ns, plan, template, live);
        if let Some(slim) = live.secret()
            && generated_hash(self.ns, name).is_some_and(|hash| template.is_none() && hash != slim.digest_without_texts())
        {
            found.waits.get_or_insert_with(|| {
                format!(
                    "the secret `{name}` is not the one that was generated: its data was changed; restore the old data, because the \
                     volumes may accept no other"
                )
            });
        }
        None
    }

    /// Compares an object. Returns `Some` if the object determines the state of the whole part.
    fn object(&self, manifest: &Manifest, rendered: &Rendered, found: &mut Found) -> Option<PartSeen> {
        let id = &manifest.id;
        let kind = self.cluster.kind_of(&id.api_version, &id.kind);
        match kind.map(|kind| &self.cluster.kinds[kind].served) {
            Some(Served::Listed | Served::Unknown) => {}
            Some(Served::Missing) | None => {
                return Some(PartSeen::Blocked(format!(
                    "the cluster serves no {} ({}); its CRD is missing or broken: install or repair it",
                    id.kind, id.api_version
                )));
            }
            Some(Served::Broken(why)) => return Some(PartSeen::Blocked(why.clone())),
        }
        let Some(live) = self.cluster.object(self.ns, id) else {
            found.first.get_or_insert_with(|| format!("{id} does not exist"));
            return None;
        };
        found.existing += 1;
        if is_being_finalized(id, live) {
            found.waits.get_or_insert_with(|| format!("{id}: is being deleted"));
            return None;
        }
        if let Err(difference) = check_object(self.cluster, self.ns, manifest, rendered, live) {
            let applied = self.ns.applied.get(&id.to_string());
            if applied
                .is_some_and(|(version, hash)| *version == live.version && *hash == apply_hash(self.cluster, self.ns, rendered, manifest))
            {
                return Some(PartSeen::Blocked(format!(
                    "{id}: the cluster changes {difference} back after each apply; add the field to `cede` in the class"
                )));
            }
            found.differs = true;
            found.first.get_or_insert_with(|| format!("{id}: {difference}"));
        }
        found.differs |= self.ns.unapplied.contains(id) || failed_pods::pod_to_replace(self.cluster, self.ns, rendered, id, live).is_some();
        found.differs |= jobs::stuck_run(self.ns, id, live.changed_at).is_some();
        if let Some(why) = live.not_ready.as_deref().filter(|_| found.waits.is_none()) {
            let pods = self.why_no_pods(&id.to_string()).map(|why| format!("; {why}")).unwrap_or_default();
            let advice = failed_pods::advice(self.ns, &id.to_string(), live).unwrap_or_default();
            found.waits = Some(format!("{id}: {why}{pods}{advice}"));
        }
        if id.kind == "StatefulSet" && !live.stopped && found.waits.is_none() {
            found.waits = self.only_ending_pod(&id.to_string()).map(|why| format!("{id}: {why}"));
        }
        if id.kind == "Job" && !live.stopped && found.waits.is_none() {
            found.waits = jobs::failing_job(self.ns, &id.to_string()).or_else(|| jobs::refused_job(self.ns, &id.to_string()));
        }
        None
    }

    /// The trouble of a pod of a workload whose pods are all being deleted. The status of a StatefulSet counts such pods as ready.
    fn only_ending_pod(&self, workload: &str) -> Option<&str> {
        let pods = || self.ns.pods.iter().filter(|(_, pod)| *pod.owner == *workload);
        pods().next().filter(|_| pods().all(|(_, pod)| pod.deleting)).and_then(|(_, pod)| pod.trouble.as_deref())
    }

    /// Why the pods of a workload do not run.
    fn why_no_pods(&self, workload: &str) -> Option<&str> {
        let pod = self.ns.pods.values().filter(|pod| *pod.owner == *workload).find_map(|pod| pod.trouble.as_deref());
        pod.or_else(|| self.ns.pod_errors.get(workload).map(|why| &**why))
    }
}

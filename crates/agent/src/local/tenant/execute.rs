//! Carries out actions in a tenant's folder. The agent may end at any point: the next agent continues from the files that exist.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::{Duration, Instant};
use std::{fs, io};

use rand::RngExt;
use roadstead_class::{Rendered, SecretPlan, SecretSource, StopStep};
use roadstead_core::model::intent::TenantIntent;
use roadstead_core::model::{Name, Role, VolumeUid};
use roadstead_core::reconcile::{ClassMark, Part, recorded_by_claim};
use roadstead_mover::VolumePath;

use super::observe::digest;
use super::{IDENTITIES, Tenant, VOLUME_FILE, VOLUME_PREFIX, folder_identity, log, routes};
use crate::folders::{make_writable, mount_inside, remove};
use crate::given_secrets;
use crate::interpreter::{DesiredTenant, Failed};
use crate::local::process::{Process, Program};
use crate::local::record::{self, Record, Started, Volume, write_whole};
use crate::local::secrets::{self, has_keys};

/// The default of Kubernetes for the time between SIGTERM and SIGKILL.
const GRACE_PERIOD: Duration = Duration::from_secs(30);

pub(super) fn io_failed(what: &str, error: &io::Error) -> Failed {
    let why = format!("{what}: {error}");
    // These errors need an operator, so a move must not keep its tenant stopped while it waits for them to pass.
    let lasts = record::is_full(error) || error.kind() == io::ErrorKind::ReadOnlyFilesystem;
    if lasts { Failed::Refused(why) } else { Failed::Transient { why, retry_after: None } }
}

impl Tenant {
    /// Writes the record. Does nothing if the tenant's folder no longer exists.
    pub(super) fn save(&self) -> Result<(), Failed> {
        if !self.folder.exists() {
            return Ok(());
        }
        self.record.write(&self.folder).map_err(|error| io_failed("the tenant's record cannot be written", &error))
    }

    /// Refuses an action if the folder belongs to another tenant, or the tenant was acted on in a newer epoch.
    pub(super) fn check_owner(&self, intent: &TenantIntent) -> Result<(), Failed> {
        if self.record.id() == Some(intent.id) && self.record.epoch() <= intent.epoch {
            return Ok(());
        }
        let (folder, owner, epoch) = (self.folder.display(), &self.record.tenant, self.record.epoch());
        Err(Failed::Refused(format!(
            "{folder} belongs to tenant {owner} in epoch {epoch}, and not to {} in epoch {}",
            intent.id, intent.epoch
        )))
    }

    pub(in crate::local) fn claim(&mut self, intent: &TenantIntent) -> Result<(), Failed> {
        if self.folder.join(record::FILE).exists() {
            self.check_owner(intent)?;
        } else if self.folder.exists() && !self.is_empty() {
            return Err(Failed::Refused(format!("{} exists already and is not a tenant's folder; move it away", self.folder.display())));
        } else {
            self.record = Record { tenant: intent.id.to_string(), ..Record::default() };
            fs::create_dir_all(&self.folder).map_err(|error| io_failed("the tenant's folder cannot be created", &error))?;
        }
        self.record.epoch = (intent.epoch.incarnation.0, intent.epoch.index);
        let (receiving, handed_over) = recorded_by_claim(intent, (self.record.receiving, self.record.handed_over()));
        if self.record.receiving && !receiving {
            self.record_received_secrets();
        }
        self.record.receiving = receiving;
        self.record.later_name = intent.spare.as_ref().filter(|spare| spare.is_taken).map(|_| intent.name.clone());
        self.record.handed_over = handed_over.map(|epoch| (epoch.incarnation.0, epoch.index));
        self.record.class_mark = ClassMark::after_claim(intent, self.record.class_mark().as_ref()).map(|mark| mark.to_string());
        // The record is written before anything else, because it identifies the owner of the folder.
        self.save()?;
        self.create_folders()
    }

    /// Creates the folders that every tenant has. Fails if the tenant's own folder does not exist.
    fn create_folders(&self) -> Result<(), Failed> {
        let create = |folder| match fs::create_dir(self.folder.join(folder)) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(()),
            result => result,
        };
        let created = ["volumes", "secrets", "logs"].into_iter().try_for_each(create);
        created.map_err(|error| io_failed("the tenant's folder cannot be created", &error))
    }

    pub(in crate::local) fn put(&mut self, desired: &DesiredTenant, part: Part) -> Result<(), Failed> {
        self.check_owner(&desired.intent)?;
        let rendered = desired.rendered.as_ref().map_err(|why| Failed::Refused(why.clone()))?;
        self.create_folders()?;
        match part {
            Part::Bounds => self.record.bounds = Some(digest(rendered, Part::Bounds)),
            Part::Secrets => {
                self.put_secrets(desired.intent.role, &rendered.secrets)?;
                self.save()?;
                // The failure skips the actions that would start the tenant.
                let lack = given_secrets::lack(&desired.intent, &rendered.secrets, |plan| self.existing(plan));
                return lack.map_or(Ok(()), |why| Err(Failed::Refused(why)));
            }
            Part::Workloads => return self.put_workloads(desired, rendered),
            Part::Routes => self.record.routes = Some(routes(&desired.intent)),
        }
        self.save()
    }

    /// Creates missing secrets, and updates outdated copies and texts.
    ///
    /// A generated secret that exists but is not recorded was created by an agent that ended before it could write the record. Workloads
    /// only start after the record was written, so nothing has used the secret yet. The secret is kept if it has all keys.
    fn put_secrets(&mut self, role: Role, plans: &[SecretPlan]) -> Result<(), Failed> {
        if let Some(why) = self.overwritten_value(plans) {
            return Err(Failed::Refused(why));
        }
        self.record_generated_keys(plans).map_err(|error| io_failed("the list of generated keys cannot be written", &error))?;
        for plan in plans {
            let name = &plan.manifest.id.name;
            let folder = self.secret(name);
            let (exists, is_recorded) = (folder.is_dir(), self.record.secrets.contains(name));
            let contents = match &plan.source {
                SecretSource::Copy { .. } if self.kept_copy(plan).is_some() => None,
                SecretSource::Copy { from } => {
                    let original = secrets::read(&self.templates.join(from));
                    let original =
                        original.map_err(|error| Failed::Refused(secrets::missing_original(from, name, &self.templates, &error)))?;
                    let is_same = exists && secrets::read(&folder).is_ok_and(|copy| copy == original);
                    (!is_same).then_some(original)
                }
                SecretSource::Generate { .. } if exists && is_recorded => None,
                SecretSource::Generate { keys } if exists && has_keys(&folder, keys) => None,
                SecretSource::Generate { .. } if is_recorded => {
                    return Err(Failed::Refused(format!("the generated secret {name} is lost, and is not generated again")));
                }
                SecretSource::Generate { keys } => Some(secrets::generate(keys)),
                SecretSource::Given(_) => {
                    self.put_given(role, plan).map_err(|error| io_failed("a secret cannot be written", &error))?;
                    None
                }
                SecretSource::Texts => (!exists).then(secrets::Contents::new),
            };
            if let Some(contents) = contents {
                secrets::write(&folder, &contents).map_err(|error| io_failed("a secret cannot be written", &error))?;
            }
            if !is_recorded {
                self.record.secrets.push(name.clone());
            }
        }
        // Texts come last, because a text may contain a value of any other secret.
        for plan in plans {
            if let Some(contents) = self.with_new_texts(plan) {
                let written = secrets::write(&self.secret(&plan.manifest.id.name), &contents);
                written.map_err(|error| io_failed("a secret cannot be written", &error))?;
            }
        }
        Ok(())
    }

    fn put_workloads(&mut self, desired: &DesiredTenant, rendered: &Rendered) -> Result<(), Failed> {
        let result = self.change_processes(self.programs(&desired.intent, rendered), rendered);
        self.note_stop_order(rendered);
        // The processes are recorded even after a failure, because a later agent only adopts recorded processes.
        self.record.workloads = Some(self.processes.iter().map(|(name, process)| (name.clone(), Started::of(process))).collect());
        self.save().and(result)
    }

    /// Ends processes that should not run, and starts missing processes. If one process cannot be started, the others are started anyway.
    fn change_processes(&mut self, programs: BTreeMap<String, Program>, rendered: &Rendered) -> Result<(), Failed> {
        for name in self.outdated_processes(&programs) {
            self.end_process(&name, grace_period(rendered, &name))?;
        }
        self.killed.clear();
        let mut result = Ok(());
        for (name, program) in programs {
            if self.processes.contains_key(&name) {
                continue;
            }
            match Process::start(program, &self.folder, &log(&self.folder, &name)) {
                Ok(process) => drop(self.processes.insert(name, process)),
                Err(error) => result = result.and(Err(Failed::Refused(format!("process {name} cannot be started: {error}")))),
            }
        }
        result
    }

    /// Ends the process of this name, if there is one.
    fn end_process(&mut self, name: &str, within: Duration) -> Result<(), Failed> {
        if let Some(process) = self.processes.get_mut(name) {
            let is_killed =
                process.stop(within, &log(&self.folder, name)).map_err(|error| io_failed("a process cannot be stopped", &error))?;
            self.killed.extend(is_killed.then(|| format!("process {name}")));
            self.processes.remove(name);
        }
        Ok(())
    }

    /// Creates a volume, then records it. If a recorded volume does not exist, it is lost, and is never created again.
    ///
    /// A volume that exists but is not recorded was created by an agent that ended before it could write the record. No workload has used
    /// the volume yet, so the new agent adopts the volume.
    pub(in crate::local) fn make_volume(&mut self, intent: &TenantIntent, name: &Name) -> Result<(), Failed> {
        self.check_owner(intent)?;
        // Only a copy asks for a detached volume, and fills it again if it is gone.
        let is_refilled = intent.is_detached(name.as_str()) && !self.volume(name.as_str()).exists();
        if self.record.volumes.contains_key(name.as_str()) && !is_refilled {
            return Ok(());
        }
        self.create_folders()?;
        let file = self.volume(name.as_str()).join(VOLUME_FILE);
        let existing = fs::read_to_string(&file).ok().and_then(|uid| uid.trim().parse::<VolumeUid>().ok());
        let uid = existing.unwrap_or_else(|| VolumeUid(rand::rng().random())).to_string();
        let create = || {
            fs::create_dir_all(self.volume(name.as_str()))?;
            if let Some(identity) = folder_identity(&self.volume(name.as_str())) {
                fs::create_dir_all(self.folder.join(IDENTITIES))?;
                write_whole(&self.folder.join(IDENTITIES).join(name.as_str()), identity.as_bytes())?;
            }
            write_whole(&file, uid.as_bytes())
        };
        if existing.is_none() {
            create().map_err(|error| io_failed("a volume cannot be created", &error))?;
        }
        self.record.volumes.insert(name.to_string(), Volume { uid, bytes: size_of(intent, name) });
        self.save()
    }

    pub(in crate::local) fn grow_volume(&mut self, intent: &TenantIntent, name: &Name) -> Result<(), Failed> {
        self.check_owner(intent)?;
        if let Some(volume) = self.record.volumes.get_mut(name.as_str()) {
            volume.bytes = volume.bytes.max(size_of(intent, name));
        }
        self.save()
    }

    /// Whether the folder was claimed for the intent, and the intent's volumes were created.
    pub(in crate::local) fn is_prepared(&self, intent: &TenantIntent) -> bool {
        let has_volumes = intent.volumes.iter().all(|volume| self.record.volumes.contains_key(volume.name.as_str()));
        self.record.id() == Some(intent.id) && self.record.epoch() >= intent.epoch && has_volumes
    }

    /// The folders that a move copies. They include the secrets, because the target needs the secrets that the source has generated.
    pub(in crate::local) fn data_folders(&self, intent: &TenantIntent) -> Result<Vec<VolumePath>, Failed> {
        self.check_owner(intent)?;
        if intent.role.is_receiver() && !self.record.receiving {
            return Err(Failed::Refused("refusing to overwrite volumes that the tenant may have used".to_owned()));
        }
        let missing = intent.volumes.iter().find(|volume| !self.record.volumes.contains_key(volume.name.as_str()));
        if let Some(missing) = missing {
            return Err(Failed::Transient { why: format!("volume {} does not exist yet", missing.name), retry_after: None });
        }
        let (present, lost): (Vec<_>, Vec<_>) = self.record.volumes.iter().partition(|(name, volume)| self.has_volume(name, volume));
        if let Some((name, _)) = lost.into_iter().find(|(name, _)| !intent.is_detached(name)) {
            return Err(Failed::Refused(format!("volume {name} is missing or was replaced; put the original volume back")));
        }
        let volumes = present.into_iter().map(|(name, _)| VolumePath { name: format!("{VOLUME_PREFIX}{name}"), path: self.volume(name) });
        let secrets = VolumePath { name: "secrets".to_owned(), path: self.folder.join("secrets") };
        Ok(volumes.chain([secrets]).collect())
    }

    pub(in crate::local) fn hand_over(&mut self, intent: &TenantIntent) -> Result<(), Failed> {
        self.check_owner(intent)?;
        if !self.processes.is_empty() {
            return Err(Failed::Refused("the tenant's processes still run".to_owned()));
        }
        self.record.handed_over = Some(self.record.epoch);
        self.save()
    }

    pub(in crate::local) fn unroute(&mut self, intent: &TenantIntent) -> Result<(), Failed> {
        self.check_owner(intent)?;
        self.record.routes = None;
        self.save()
    }

    /// Ends the processes in the order of the class's steps, then all others. Returns a message if a step has exceeded the time limit.
    pub(in crate::local) fn stop(&mut self, desired: &DesiredTenant) -> Result<Option<String>, Failed> {
        self.check_owner(&desired.intent)?;
        let steps = desired.rendered.as_ref().map_or(&[][..], |rendered| &rendered.stop_steps);
        let grace = |name: &str| desired.rendered.as_ref().map_or(GRACE_PERIOD, |rendered| grace_period(rendered, name));
        let (began, limit, mut late) = (Instant::now(), desired.steps_timeout(), None);
        for (number, step) in (1..).zip(steps) {
            let StopStep::Scale(target) = step else { continue };
            let Some((_, name)) = target.split_once('/').filter(|(_, name)| self.processes.contains_key(*name)) else { continue };
            self.end_process(name, grace(name))?;
            if late.is_none() && began.elapsed() >= limit {
                let (count, seconds) = (steps.len(), limit.as_secs());
                late = Some(format!("step {number} of {count} did not succeed within {seconds} s: the process of {target} had not ended"));
            }
        }
        for name in self.processes.keys().cloned().collect::<Vec<_>>() {
            self.end_process(&name, grace(&name))?;
        }
        let _ended_with_its_workload =
            std::mem::take(&mut self.commands).running.map(|(_, mut child)| child.kill().and_then(|()| child.wait()));
        self.record.workloads = None;
        self.save().map(|()| late)
    }

    /// Notes how [`Self::end_processes`] ends the processes: as [`Self::stop`] does.
    fn note_stop_order(&mut self, rendered: &Rendered) {
        let steps = rendered.stop_steps.iter().filter_map(|step| if let StopStep::Scale(it) = step { it.split_once('/') } else { None });
        let names = steps.map(|(_, name)| name).chain(self.processes.keys().map(String::as_str));
        self.record.stop_order = names.map(|name| (name.to_owned(), grace_period(rendered, name))).collect();
    }

    /// Starts the processes that [`Self::end_processes`] has ended, without an intent. Returns whether the record lists workloads.
    pub(in crate::local) fn start_as_recorded(&mut self) -> bool {
        let Some(workloads) = self.record.workloads.as_ref().filter(|_| self.folder.join(record::FILE).exists()) else { return false };
        let is_left = std::mem::take(&mut self.is_left);
        for (name, started) in workloads.iter().filter(|_| is_left) {
            if !self.processes.contains_key(name)
                && let Ok(process) = Process::start(started.program.clone(), &self.folder, &log(&self.folder, name))
            {
                self.processes.insert(name.clone(), process);
            }
        }
        true
    }

    /// Ends all processes but keeps them in the record, so that the next agent starts them again.
    pub(in crate::local) fn end_processes(&mut self) {
        self.is_left = false;
        let others: Vec<_> = self.processes.keys().map(|name| (name.clone(), GRACE_PERIOD)).collect();
        for (name, within) in self.record.stop_order.clone().into_iter().chain(others) {
            if self
                .processes
                .remove(&name)
                .is_some_and(|mut it| it.stop(within, &log(&self.folder, &name)).is_ok_and(|is_killed| is_killed))
            {
                tracing::warn!(tenant = self.folder_name(), process = name, "a process was killed after its grace period");
            }
        }
    }

    /// Deletes the folder. After a failure, the rest of the folder still belongs to the tenant, and the next attempt deletes the rest.
    pub(in crate::local) fn delete(&mut self, intent: &TenantIntent) -> Result<(), Failed> {
        // Reads the record again, because another agent may have written it.
        self.record = Record::read(&self.folder).map_err(|error| io_failed("the tenant's record cannot be read", &error))?;
        self.check_owner(intent)?;
        if !self.processes.is_empty() {
            return Err(Failed::Refused("the tenant's processes still run".to_owned()));
        }
        if let Some(mount) = self.record.volumes.keys().find_map(|name| mount_inside(&self.volume(name))) {
            return Err(Failed::Refused(format!("another file system is mounted at {mount}, and would be emptied; unmount it")));
        }
        let delete = || -> io::Result<()> {
            self.deletion_order()?.iter().try_for_each(|path| remove(path))?;
            fs::remove_dir(&self.folder)
        };
        let deleted = match delete() {
            // The file that identifies a volume cannot be deleted from a read-only or immutable folder.
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied => make_writable(&self.folder).and_then(|()| delete()),
            result => result,
        };
        deleted.map_err(|error| io_failed("the tenant's folder cannot be deleted", &error))?;
        self.record = Record::default();
        Ok(())
    }

    /// All paths in the folder, in the order of their deletion. The files that identify volumes come first, so that a partly deleted volume
    /// never counts as a complete volume. The record comes last, because it identifies the owner of the folder.
    pub(in crate::local) fn deletion_order(&self) -> io::Result<Vec<PathBuf>> {
        let file = self.folder.join(record::FILE);
        let identities = self.folder.join(IDENTITIES);
        let mut paths = Vec::from_iter(Some(identities.clone()).filter(|path| path.exists()));
        paths.extend(self.record.volumes.keys().map(|name| self.volume(name).join(VOLUME_FILE)));
        for entry in fs::read_dir(&self.folder)? {
            paths.extend(Some(entry?.path()).filter(|path| *path != file && *path != identities));
        }
        paths.push(file);
        Ok(paths)
    }
}

/// The size of a volume in the intent, in bytes.
fn size_of(intent: &TenantIntent, name: &Name) -> u64 {
    intent.volumes.iter().find(|volume| volume.name == *name).map_or(0, |volume| volume.size.0)
}

/// The time between SIGTERM and SIGKILL for a workload: its pods' own setting, or else the time that the class allows for a stop.
fn grace_period(rendered: &Rendered, workload: &str) -> Duration {
    let mut manifests = rendered.part(Part::Workloads).filter(|manifest| manifest.id.name == workload);
    let seconds = manifests.find_map(|manifest| manifest.body["spec"]["template"]["spec"]["terminationGracePeriodSeconds"].as_u64());
    let of_class = rendered.stop_within.map(|within| Duration::from_millis(within.0));
    seconds.map(Duration::from_secs).or(of_class).unwrap_or(GRACE_PERIOD)
}

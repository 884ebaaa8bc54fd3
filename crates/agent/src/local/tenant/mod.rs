//! One tenant's folder and its processes. Modules in reading order: this module (what exists), `kept_values` (generated and given secrets),
//! `observe` (compares the existing files and processes with the intent), `execute` (actions), `commands`,
//! `diff` (what would change), `requests` (what the gate should do), `backup`.

mod kept_values;
mod observe;
mod execute;
mod commands;
mod diff;
mod requests;
mod backup;

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::Child;
use std::time::UNIX_EPOCH;

use roadstead_class::{LocalProcess, Rendered, SecretPlan, SecretSource, first_name};
use roadstead_core::model::intent::TenantIntent;

use super::process::{Health, Process, Program};
use super::record::{self, Record, Volume};
use super::secrets;
use crate::folders::VOLUME_FILE;
use crate::personalised::Attempts;

/// A folder with the [`folder_identity`] of each volume, for tenants that delete their [`VOLUME_FILE`], or restore an older one.
const IDENTITIES: &str = "identities";
/// In a copy, the name of a volume's folder is this text and the volume's name.
pub(super) const VOLUME_PREFIX: &str = "volumes/";

/// A tenant's folder and processes.
#[derive(Debug)]
pub(super) struct Tenant {
    folder: PathBuf,
    /// The folder with the secrets that are copied into tenants.
    templates: PathBuf,
    record: Record,
    processes: BTreeMap<String, Process>,
    /// Names of the originals of this tenant's copied secrets.
    originals: BTreeSet<String>,
    /// The workloads whose processes were killed after their grace period, since processes were last started.
    pub(super) killed: Vec<String>,
    /// Whether an earlier agent has left the tenant, and this agent has not started or ended the recorded processes yet.
    is_left: bool,
    commands: Attempts<Child>,
}

/// What exists in a tenant's folder.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Findings {
    exists: bool,
    /// Whether each recorded volume exists.
    volumes: BTreeMap<String, bool>,
    /// Whether each recorded secret exists.
    secrets: BTreeMap<String, bool>,
    /// A hash of each original of a copied secret; `None` if the original does not exist.
    originals: BTreeMap<String, Option<String>>,
    health: BTreeMap<String, Health>,
    command_runs: bool,
    command_pauses: bool,
}

impl Tenant {
    pub(super) fn folder_name(&self) -> String {
        self.folder.file_name().unwrap_or_default().to_string_lossy().into_owned()
    }

    /// The tenant's name as far as its folder shows it. A long name is shortened.
    pub(super) fn name(&self) -> String {
        let of_folder = || self.folder_name().rsplit_once('-').map(|(name, _)| name.to_owned()).unwrap_or_default();
        self.record.later_name.as_ref().map_or_else(of_folder, ToString::to_string)
    }

    /// Creates a tenant without a folder and processes.
    pub(super) fn new(folder: PathBuf, templates: PathBuf) -> Self {
        Self {
            folder,
            templates,
            record: Record::default(),
            processes: BTreeMap::new(),
            originals: BTreeSet::new(),
            killed: Vec::new(),
            is_left: false,
            commands: Attempts::default(),
        }
    }

    /// Loads an existing tenant, and adopts its processes that still run.
    pub(super) fn load(folder: PathBuf, templates: PathBuf) -> io::Result<Self> {
        let record = Record::read(&folder)?;
        let mut tenant = Self { record, is_left: true, ..Self::new(folder, templates) };
        for (name, started) in tenant.record.workloads.iter().flatten() {
            let log = log(&tenant.folder, name);
            if let Some(process) = started.identity.and_then(|identity| Process::adopt(started.program.clone(), identity, &log)) {
                tenant.processes.insert(name.clone(), process);
            }
        }
        Ok(tenant)
    }

    pub(super) fn record(&self) -> &Record {
        &self.record
    }

    /// Checks files and processes. Restarts processes that have ended, after a pause.
    pub(super) fn check(&mut self) -> Findings {
        let folder = &self.folder;
        let health = self.processes.iter_mut().map(|(name, process)| (name.clone(), process.check(folder, &log(folder, name)))).collect();
        let before = self.record.workloads.clone();
        for (name, process) in &self.processes {
            if let Some(started) = self.record.workloads.as_mut().and_then(|workloads| workloads.get_mut(name)) {
                started.identity = process.identity();
            }
        }
        let exists = self.folder.join(record::FILE).exists();
        if exists && self.record.workloads != before {
            // Another agent for the same folder may have stopped the processes in a newer epoch. They must not be restarted.
            if let Ok(stored) = Self::load(self.folder.clone(), self.templates.clone())
                && stored.record.epoch() > self.record.epoch()
            {
                *self = stored;
                return self.check();
            }
            let _written_with_the_next_action = self.record.write(&self.folder);
        }
        let volumes = self.record.volumes.iter().map(|(name, volume)| (name.clone(), self.has_volume(name, volume))).collect();
        let secrets = self.record.secrets.iter().map(|name| (name.clone(), self.secret(name).is_dir())).collect();
        let hash = |from: &String| {
            let contents = secrets::read(&self.templates.join(from)).ok()?;
            Some(secrets::digest([(from.as_str(), Some(contents))].into_iter()))
        };
        let originals = self.originals.iter().map(|from| (from.clone(), hash(from))).collect();
        let command_runs = self.commands.running.as_mut().is_some_and(|(_, child)| matches!(child.try_wait(), Ok(None)));
        Findings { exists, volumes, secrets, originals, health, command_runs, command_pauses: self.commands.paused().is_some() }
    }

    pub(super) fn volume(&self, name: &str) -> PathBuf {
        self.folder.join("volumes").join(name)
    }

    fn secret(&self, name: &str) -> PathBuf {
        self.folder.join("secrets").join(name)
    }

    /// Returns a secret's contents with updated texts, and with all other keys unchanged. `None` if the texts are up to date, or if the
    /// secret or a value for a text cannot be read.
    fn with_new_texts(&self, plan: &SecretPlan) -> Option<secrets::Contents> {
        if plan.texts.is_empty() {
            return None;
        }
        let existing = secrets::read(&self.secret(&plan.manifest.id.name)).ok()?;
        let mut contents = existing.clone();
        for (key, text) in &plan.texts {
            contents.insert(key.clone(), text.complete(|value| fs::read(self.secret(&value.secret).join(&value.key)).ok())?);
        }
        (contents != existing).then_some(contents)
    }

    fn has_volume(&self, name: &str, volume: &Volume) -> bool {
        let recorded = || fs::read_to_string(self.folder.join(IDENTITIES).join(name)).ok();
        fs::read_to_string(self.volume(name).join(VOLUME_FILE)).is_ok_and(|uid| uid.trim() == volume.uid)
            || folder_identity(&self.volume(name)).is_some_and(|identity| recorded() == Some(identity))
    }

    /// The folder that has all volumes.
    pub(super) fn volumes_folder(&self) -> PathBuf {
        self.folder.join(VOLUME_PREFIX)
    }

    /// Whether the folder is empty, apart from the temporary file of a record that was never completed.
    fn is_empty(&self) -> bool {
        let partial = record::partial_file(&self.folder);
        fs::read_dir(&self.folder).is_ok_and(|entries| entries.flatten().all(|entry| entry.path() == partial))
    }

    /// The programs that should run, by workload.
    fn programs(&self, intent: &TenantIntent, rendered: &Rendered) -> BTreeMap<String, Program> {
        // A process may read all secrets of its tenant, so all processes restart if one of these secrets changes.
        let restarts = rendered.secrets.iter().filter(|plan| plan.restart_on_change).map(|plan| plan.manifest.id.name.as_str());
        let secrets = secrets::digest(restarts.map(|name| (name, secrets::read(&self.secret(name)).ok())));
        let program = |process| self.program(intent, process, secrets.clone());
        rendered.local.iter().map(|(name, process)| (name.clone(), program(process))).collect()
    }

    fn program(&self, intent: &TenantIntent, process: &LocalProcess, secrets: String) -> Program {
        let insert_paths = |text: &String| {
            intent.volumes.iter().fold(text.clone(), |text, volume| {
                text.replace(&format!("${{volume:{}}}", volume.name), &self.volume(volume.name.as_str()).display().to_string())
            })
        };
        let mut env: BTreeMap<String, String> = process.env.iter().map(|(key, value)| (key.clone(), insert_paths(value))).collect();
        // A new name would restart the processes of a spare when it is taken.
        env.insert("ROADSTEAD_TENANT".to_owned(), first_name(intent).to_string());
        env.insert("ROADSTEAD_SECRETS".to_owned(), self.folder.join("secrets").display().to_string());
        Program { run: process.run.iter().map(insert_paths).collect(), env, secrets, listens: process.listens }
    }

    /// The names of the processes that must end, because they do not run one of these programs.
    fn outdated_processes(&self, programs: &BTreeMap<String, Program>) -> Vec<String> {
        self.processes
            .iter()
            .filter(|(name, process)| programs.get(*name) != Some(&process.program))
            .map(|(name, _)| name.clone())
            .collect()
    }
}

/// The name of the original that a secret is copied from; `None` if the secret is not a copy.
fn original(plan: &SecretPlan) -> Option<&str> {
    match &plan.source {
        SecretSource::Copy { from } => Some(from),
        SecretSource::Generate { .. } | SecretSource::Texts | SecretSource::Given(_) => None,
    }
}

fn log(folder: &Path, name: &str) -> PathBuf {
    folder.join("logs").join(format!("{name}.log"))
}

/// The tenant's hostnames, as they are recorded.
fn routes(intent: &TenantIntent) -> String {
    intent.hostnames.join(" ")
}

/// A text that no other folder has, not even a later one with the same name; `None` if the file system records no time of creation.
fn folder_identity(folder: &Path) -> Option<String> {
    let status = fs::symlink_metadata(folder).ok()?;
    Some(format!("{} {}", status.ino(), status.created().ok()?.duration_since(UNIX_EPOCH).ok()?.as_nanos()))
}

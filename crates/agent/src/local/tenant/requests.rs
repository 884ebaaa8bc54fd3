//! What a tenant's processes mean for its requests.

use std::path::Path;

use roadstead_core::model::Role;
use roadstead_core::model::migration::Stage;
use roadstead_core::reconcile::{Action, Part};

use super::Tenant;
use crate::interpreter::DesiredTenant;
use crate::local::gates::Wish;
use crate::local::process::Process;

impl Tenant {
    pub(in crate::local) fn folder(&self) -> &Path {
        &self.folder
    }

    /// The port of the process that serves requests, if one runs.
    pub(in crate::local) fn port(&self) -> Option<u16> {
        self.processes.values().find_map(Process::port)
    }

    /// What this cluster wants for the tenant's requests, as of the last check of its processes; `None` if the tenant has no port.
    pub(in crate::local) fn wish(&self, desired: &DesiredTenant) -> Option<Wish> {
        let intent = &desired.intent;
        // The gate waits for the port by itself. Requests must also wait for the other processes, such as a database.
        let is_starting = self.processes.values().any(|process| !process.program.listens && process.is_starting());
        if let Some(port) = self.port() {
            return Some(if is_starting { Wish::Hold } else { Wish::Pass(intent.epoch, port) });
        }
        let listens = desired.rendered.as_ref().is_ok_and(|rendered| rendered.local.values().any(|process| process.listens));
        let is_switching =
            intent.copy.as_ref().is_some_and(|copy| matches!(copy.stage, Stage::Quiesce | Stage::FinalCopy | Stage::Activate));
        (listens && intent.role != Role::Absent).then_some(if intent.should_run() || is_switching { Wish::Hold } else { Wish::Refuse })
    }

    /// Whether an action would end a process.
    pub(in crate::local) fn is_interrupted_by(&self, desired: &DesiredTenant, action: &Action) -> bool {
        if let (Action::Put(Part::Workloads), Ok(rendered)) = (action, &desired.rendered) {
            return !self.outdated_processes(&self.programs(&desired.intent, rendered)).is_empty();
        }
        *action == Action::Stop && !self.processes.is_empty()
    }
}

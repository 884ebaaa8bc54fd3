//! Which commands of a class's `personalise` have succeeded for a tenant. This record moves and is backed up with the tenant's data.
//!
//! A command has no time limit, because closing the connection to a pod does not end it. It runs in the background, and the next command
//! waits for its end: otherwise it could overwrite the result of its successor.

use std::collections::BTreeSet;
use std::time::Duration;

use roadstead_class::{Exec, Rendered};
use roadstead_core::reconcile::{Part, PartSeen, TenantSeen};
use serde::{Deserialize, Serialize};

/// How long one action waits for a command. A slower command ends in the background.
pub(crate) const WAIT_FOR_COMMAND: Duration = Duration::from_millis(300);

/// The [`Exec::key`] of each command that has succeeded.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Personalised(BTreeSet<String>);

impl Personalised {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The first command that has not succeeded with its present arguments.
    pub(crate) fn next<'a>(&self, rendered: &'a Rendered) -> Option<&'a Exec> {
        rendered.personal_commands.iter().find(|command| !self.0.contains(&command.key()))
    }

    /// Describes [`Self::next`] for people.
    pub(crate) fn waits_for(&self, rendered: &Rendered) -> Option<String> {
        let Exec { target, run, .. } = self.next(rendered)?;
        Some(format!(
            "{target}: the command `{}` has not succeeded yet; if it or an earlier one hangs, restart the workload",
            run.join(" ")
        ))
    }

    /// Forgets the commands that are no longer rendered, and returns whether there were any. This must be stored before a command starts:
    /// a tenant that gets its earlier hostname back needs the earlier command again, even if the later one has not succeeded.
    pub(crate) fn forget_replaced(&mut self, rendered: &Rendered) -> bool {
        self.0.extract_if(.., |key| rendered.personal_commands.iter().all(|command| command.key() != *key)).count() > 0
    }

    pub(crate) fn add(&mut self, command: &Exec) {
        self.0.insert(command.key());
    }
}

/// Lets a tenant whose command runs in the background wait like one that is not ready. With one action after the other, the engine would
/// never report the tenant, nor back it up.
pub(crate) fn await_command(seen: &mut TenantSeen) {
    if let Some((why, part @ PartSeen::Ready)) = seen.open_command.take().zip(seen.parts.get_mut(&Part::Workloads)) {
        *part = PartSeen::Waits(why);
    }
}

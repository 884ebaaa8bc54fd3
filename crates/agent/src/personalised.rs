//! Which commands of a class's `personalise` have succeeded for a tenant. This record moves and is backed up with the tenant's data.
//!
//! A command has no time limit, because closing the connection to a pod does not end it. It runs in the background, and the next command
//! waits for its end: otherwise it could overwrite the result of its successor.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use roadstead_class::{Exec, Rendered};
use roadstead_core::reconcile::{Part, PartSeen, TenantSeen};
use serde::{Deserialize, Serialize};

/// How long one action waits for a command. A slower command ends in the background.
pub(crate) const WAIT_FOR_COMMAND: Duration = Duration::from_millis(300);
/// The pause before a failed command is repeated doubles between these limits. The engine's back-off does not fit: it would delay the
/// tenant's routes too, and every write of the tenant's record ends it.
const PAUSES: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(60));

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
        self.next(rendered).map(not_succeeded)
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

fn not_succeeded(command: &Exec) -> String {
    format!("{}: the command `{}` has not succeeded yet", command.target, command.run.join(" "))
}

/// What this agent knows about the commands that it has started for a tenant. `P` is the handle of a running command.
#[derive(Debug)]
pub(crate) struct Attempts<P> {
    pub(crate) running: Option<(Exec, P)>,
    failure: Option<Failure>,
}

#[derive(Debug)]
struct Failure {
    command: Exec,
    why: String,
    at: Instant,
    pause: Duration,
}

impl<P> Default for Attempts<P> {
    fn default() -> Self {
        Self { running: None, failure: None }
    }
}

impl<P> Attempts<P> {
    pub(crate) fn is_empty(&self) -> bool {
        self.running.is_none() && self.failure.is_none()
    }

    /// Records the end of a command. Returns the pause after a failure.
    pub(crate) fn ended(&mut self, command: &Exec, failure: Option<String>) -> Option<Duration> {
        let earlier = self.failure.take().filter(|earlier| earlier.command == *command);
        let pause = earlier.map_or(PAUSES.0, |earlier| (earlier.pause * 2).min(PAUSES.1));
        self.failure = Some(Failure { command: command.clone(), why: failure?, at: Instant::now(), pause });
        Some(pause)
    }

    /// The command that has failed and must not be repeated yet.
    pub(crate) fn paused(&self) -> Option<&Exec> {
        self.failure.as_ref().filter(|failure| failure.at.elapsed() < failure.pause).map(|failure| &failure.command)
    }

    /// Adds to an observation why the open command has not succeeded. While a command `runs` or pauses, the tenant waits like one that is
    /// not ready. With one action after the other, the engine would never report the tenant, nor back it up.
    pub(crate) fn explain(&self, open: &Exec, runs: bool, seen: &mut TenantSeen) {
        let is_open = |command: &Exec| command == open;
        let open = not_succeeded(open);
        let running = self.running.as_ref().map(|(command, _)| command);
        let why = match (running.filter(|command| !is_open(command)), self.failure.as_ref().filter(|it| is_open(&it.command))) {
            (Some(old), _) => format!("{open}; it waits for `{}`, and if that hangs, restart {}", old.run.join(" "), old.target),
            (None, Some(failure)) => format!("{}; it is repeated", failure.why),
            (None, None) => format!("{open}; if it hangs, restart the workload"),
        };
        let waits = runs || running.is_none() && self.paused().is_some_and(is_open);
        if let Some(part @ PartSeen::Ready) = seen.parts.get_mut(&Part::Workloads).filter(|_| waits) {
            *part = PartSeen::Waits(why.clone());
        }
        seen.open_command = Some(why);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn command(argument: &str) -> Exec {
        Exec { target: "Deployment/web".to_owned(), run: vec!["set-url".to_owned(), argument.to_owned()], undo: Vec::new() }
    }

    /// What the tenant waits for; `None` if its open command should start.
    fn waits(attempts: &Attempts<()>, open: &Exec) -> Option<String> {
        let parts = [(Part::Workloads, PartSeen::Ready)].into();
        let mut seen = TenantSeen { parts, ..TenantSeen::default() };
        attempts.explain(open, attempts.running.is_some(), &mut seen);
        if let PartSeen::Waits(why) = &seen.parts[&Part::Workloads] { Some(why.clone()) } else { None }
    }

    #[test]
    fn the_pause_of_a_failing_command_doubles_and_delays_no_other_command() {
        let (mut attempts, old, new) = (Attempts::default(), command("old"), command("new"));
        let pauses = [(); 8].map(|()| attempts.ended(&old, Some("exit code 1".to_owned())).unwrap().as_secs());
        assert_eq!(pauses, [1, 2, 4, 8, 16, 32, 60, 60]);
        attempts.failure.as_mut().unwrap().pause = Duration::MAX;
        assert_eq!((waits(&attempts, &old).as_deref(), waits(&attempts, &new)), (Some("exit code 1; it is repeated"), None));
        assert_eq!(attempts.ended(&new, Some("exit code 2".to_owned())), Some(PAUSES.0));
        assert_eq!((attempts.ended(&new, None), attempts.paused()), (None, None));
    }

    #[test]
    fn commands_that_are_shown_alike_do_not_share_a_pause() {
        let (mut attempts, split) = (Attempts::default(), Exec { run: ["set-url", "a", "b"].map(str::to_owned).into(), ..command("") });
        attempts.ended(&command("a b"), Some("exit code 1".to_owned()));
        attempts.failure.as_mut().unwrap().pause = Duration::MAX;
        assert_eq!(waits(&attempts, &split), None);
    }

    #[test]
    fn a_command_names_the_outdated_one_that_it_waits_for() {
        let attempts = Attempts { running: Some((command("old"), ())), failure: None };
        assert!(waits(&attempts, &command("new")).unwrap().contains("it waits for `set-url old`"));
    }
}

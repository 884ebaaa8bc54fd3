//! The placement service in virtual time: a leader without followers, which decides and applies each request at once.

use roadstead_core::apply::{Change, apply};
use roadstead_core::decide::{Contacts, Decision, WorkingCopy};
use roadstead_core::model::{
    Ask, Batch, Capacity, Command, Envelope, Outcome, Principal, Rejection, Request, SUPPORTED_LEVEL, Timestamp, leader_principal,
};
use roadstead_core::state::State;

use crate::agents;

/// Why a replay has ended early.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A document or a tenant is refused.
    #[error("{0}")]
    Refused(String),
    #[error("the replay has found a bug; please report it: {0}")]
    Broken(String),
}

impl From<Rejection> for Error {
    fn from(rejection: Rejection) -> Self {
        Self::Refused(rejection.to_string())
    }
}

pub struct Service {
    pub(crate) state: State,
    pub(crate) now: Timestamp,
    /// The changes that the caller has not taken yet.
    pub(crate) changes: Vec<Change>,
    pub(crate) alarms: Vec<String>,
    working: WorkingCopy,
    principal: Principal,
}

impl Service {
    /// An empty fleet at the newest feature level.
    #[must_use]
    pub fn new(now: Timestamp) -> Self {
        let state = State::default();
        let mut service =
            Self { working: WorkingCopy::new(&state), state, now, changes: Vec::new(), alarms: Vec::new(), principal: leader_principal() };
        service.apply(vec![Envelope {
            principal: leader_principal(),
            retry: None,
            command: Command::RaiseLevel { level: SUPPORTED_LEVEL },
        }]);
        service
    }

    #[must_use]
    pub fn state(&self) -> &State {
        &self.state
    }

    /// Decides and applies a request.
    ///
    /// # Errors
    /// The request is rejected.
    pub fn ask(&mut self, ask: Ask) -> Result<(), Rejection> {
        let request = Request { principal: self.principal.clone(), retry: None, ask };
        let outcome = match self.working.decide(&self.state, &request, self.now)? {
            Decision::Propose(command) => self.apply(vec![Envelope { principal: request.principal, retry: None, command }]),
            Decision::Answer(outcome) => Some(outcome),
        };
        if let Some(Outcome::Rejected(rejection)) = outcome { Err(rejection) } else { Ok(()) }
    }

    /// Lets the agent of a cluster report this capacity. The cluster's UID is its name.
    ///
    /// # Errors
    /// The report is rejected.
    pub fn report(&mut self, cluster: &str, capacity: Capacity) -> Result<(), Rejection> {
        let reports = self.state.cluster(cluster).map(|cluster| agents::report_cluster(cluster, capacity));
        reports.into_iter().flatten().try_for_each(|report| self.ask(report))
    }

    /// Applies what the leader does without a request. Returns false if that is nothing.
    pub(crate) fn lead(&mut self) -> bool {
        // No agent is ever silent.
        let contacts = Contacts { term_began: Timestamp(u64::MAX), ..Contacts::default() };
        let commands = self.working.advance(&self.state, &contacts, self.now);
        !commands.is_empty() && self.apply(commands).is_some()
    }

    /// Returns the outcome of the last command.
    fn apply(&mut self, commands: Vec<Envelope>) -> Option<Outcome> {
        let (batch, index) = (Batch { level: self.state.level(), time: self.now, commands }, self.state.revision().index + 1);
        let mut applied = apply(&mut self.state, index, &batch);
        self.working.applied(&self.state, &batch, &applied, true);
        self.changes.append(&mut applied.changes);
        self.alarms.append(&mut applied.alarms);
        applied.outcomes.pop()
    }
}

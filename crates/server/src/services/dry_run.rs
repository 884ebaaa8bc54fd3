//! Tries requests on a copy of the state, with the code that decides and applies real requests.

use roadstead_core::apply;
use roadstead_core::decide::{Contacts, Decision, WorkingCopy};
use roadstead_core::model::{Ask, Batch, Done, Envelope, Outcome, Principal, Rejection, Request, Retry, Revision};
use roadstead_core::state::State;
use roadstead_wire::errors::ApiError;
use roadstead_wire::values::refused;

use super::context::Context;
use crate::auth::Access;

/// The most log entries that [`StateCopy::settle`] applies. It bounds the time of a dry run in a fleet with many waiting tenants.
const MAX_SETTLING_ENTRIES: usize = 64;

/// Tries a request on a copy of the newest state. `read` gets the states before and after the request.
///
/// # Errors
/// The rejection of the request, or the error that `read` returns.
pub(super) async fn try_request<T: Send + 'static>(
    context: &Context,
    access: &Access,
    ask: Ask,
    read: impl FnOnce(&State, State) -> Result<T, ApiError> + Send + 'static,
) -> Result<T, ApiError> {
    let before = context.state(true).await?;
    let principal = access.caller().principal.clone();
    context.heavy(move || read(&before, run(&before, &principal, ask)?)).await
}

/// Makes a change, and returns its revision. A dry run only tries the change, and returns the revision of the state on which it was tried.
pub(super) async fn commit_or_try(context: &Context, access: &Access, retry: Retry, ask: Ask, dry_run: bool) -> Result<Revision, ApiError> {
    if dry_run {
        return try_request(context, access, ask, |before, _| Ok(before.revision())).await;
    }
    context.commit(access, retry, ask).await
}

/// Decides and applies a request on a copy of `state`, and returns the copy.
///
/// # Errors
/// The rejection of the request.
pub fn run(state: &State, principal: &Principal, ask: Ask) -> Result<State, ApiError> {
    let mut copy = StateCopy::new(state);
    copy.submit(principal, ask).map_err(|rejection| refused(state, &rejection))?;
    Ok(copy.state)
}

/// A copy of the state with its own leader. The time does not advance.
pub(super) struct StateCopy {
    pub(super) state: State,
    working: WorkingCopy,
}

impl StateCopy {
    pub(super) fn new(state: &State) -> Self {
        Self { state: state.clone(), working: WorkingCopy::new(state) }
    }

    /// Decides and applies a request.
    ///
    /// # Errors
    /// The rejection of the request.
    pub(super) fn submit(&mut self, principal: &Principal, ask: Ask) -> Result<Done, Rejection> {
        let request = Request { principal: principal.clone(), retry: None, ask };
        let outcome = match self.working.decide(&self.state, &request, self.state.time())? {
            Decision::Answer(outcome) => outcome,
            Decision::Propose(command) => {
                let outcomes = self.apply(vec![Envelope { principal: request.principal, retry: None, command }]);
                outcomes.into_iter().next().ok_or_else(|| Rejection::Broken { what: "a command has no outcome".to_owned() })?
            }
        };
        match outcome {
            Outcome::Done(done) => Ok(done),
            Outcome::Rejected(rejection) => Err(rejection),
        }
    }

    /// Applies what the leader does without a request, such as placing waiting tenants.
    pub(super) fn settle(&mut self) {
        let now = self.state.time();
        let contacts = Contacts { term_began: now, ..Contacts::default() };
        for _ in 0..MAX_SETTLING_ENTRIES {
            let commands = self.working.advance(&self.state, &contacts, now);
            if commands.is_empty() {
                return;
            }
            self.apply(commands);
        }
    }

    fn apply(&mut self, commands: Vec<Envelope>) -> Vec<Outcome> {
        let batch = Batch { level: self.state.level(), time: self.state.time(), commands };
        let index = self.state.revision().index + 1;
        let applied = apply::apply(&mut self.state, index, &batch);
        self.working.applied(&self.state, &batch, &applied, true);
        applied.outcomes
    }
}

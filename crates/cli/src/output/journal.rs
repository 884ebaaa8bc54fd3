//! Turns the results of rounds into lines for people. Most rounds repeat the round before, so only new lines are returned.

use std::collections::BTreeSet;

use roadstead_controllers::spill::round::Outcome;
use roadstead_core::model::capacity::{OrderReport, Progress};
use roadstead_core::spill::Action;

use crate::failure::Failure;

/// A line of the journal.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Line {
    /// An action or a report.
    Done(String),
    /// A failure.
    Problem(String),
}

/// The lines of the previous round.
#[derive(Debug, Default)]
pub struct Journal(BTreeSet<Line>);

impl Journal {
    /// The lines of a round that the previous round did not have.
    pub fn news(&mut self, round: &Result<Vec<Outcome>, Failure>) -> Vec<Line> {
        let all = match round {
            Ok(outcomes) => outcomes.iter().flat_map(lines).collect(),
            Err(failure) => vec![Line::Problem(format!("nothing was changed or reported: {failure}"))],
        };
        let before = std::mem::replace(&mut self.0, all.iter().cloned().collect());
        all.into_iter().filter(|line| !before.contains(line)).collect()
    }
}

fn lines(Outcome { cluster, done, failures }: &Outcome) -> Vec<Line> {
    let done = done.report.iter().map(state).chain(done.action.map(activity)).map(|text| Line::Done(format!("cluster/{cluster}: {text}")));
    done.chain(failures.iter().map(|failure| Line::Problem(format!("cluster/{cluster}: {}", Failure::from(failure))))).collect()
}

/// An action in words.
#[must_use]
pub fn activity(action: Action) -> String {
    let nodes = |count: u32| if count == 1 { "1 node".to_owned() } else { format!("{count} nodes") };
    match action {
        Action::Create(count) => format!("creating it with {}", nodes(count)),
        Action::Resize(count) => format!("resizing it to {}", nodes(count)),
        Action::Equip => "applying secrets, add-ons and the agent".to_owned(),
        Action::Clear => "removing load balancers and volumes".to_owned(),
        Action::Delete => "deleting it".to_owned(),
    }
}

/// A report in words.
#[must_use]
pub fn state(report: &OrderReport) -> String {
    let progress = match report.progress {
        Progress::Creating => "not available yet",
        Progress::Joining => "available",
        Progress::Ready => "ready for tenants",
        Progress::Failed => "failed",
        Progress::OutOfQuota => "out of quota",
        Progress::Deleting => "being deleted",
        Progress::Gone => return "gone".to_owned(),
    };
    let detail = if report.message.is_empty() { String::new() } else { format!(": {}", report.message) };
    format!("{progress} (nodes: {}, ready: {}){detail}", report.nodes, report.ready_nodes)
}

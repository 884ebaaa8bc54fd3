//! Answers the questions of `roadstead diff` (what would change in the cluster) and `roadstead move` (what prevents a move), in
//! parallel with all other work.

use std::time::Duration;

use roadstead_api::v1;
use roadstead_wire::movers::wire_move_check;
use tokio::sync::mpsc;
use tokio::task::JoinSet;

use super::move_check;
use crate::diff;
use crate::interpreter::{DesiredTenant, Failed, Interpreter};

/// How many questions of one kind are answered at a time. Each question needs several requests to the API server for every object of a tenant.
const MAX_QUESTIONS: usize = 4;
/// Time limit for an answer. The placement service waits a little longer.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(15);
/// The first observation of a tenant may only start the watches and lookups that it needs. A check of a move waits a second for them.
const OBSERVE_TRIES: usize = 20;
const OBSERVE_PAUSE: Duration = Duration::from_millis(50);

/// The tasks that answer questions. They are aborted when the agent ends.
#[derive(Debug, Default)]
pub(super) struct Questions(JoinSet<()>);

impl Questions {
    /// Answers a question of the placement service in a new task. `tenant` is the tenant to compare, or the reason why the tenant
    /// cannot be rendered.
    pub(super) fn answer<I: Interpreter>(
        &mut self,
        interpreter: &I,
        question: v1::DiffQuestion,
        tenant: Result<DesiredTenant, String>,
        answers: mpsc::Sender<v1::AnswerDiffRequest>,
    ) {
        let cluster = interpreter.clone();
        let found = async move {
            let tenant = tenant.map_err(Failed::Refused)?;
            if question.check_move {
                // Without an observation, the check would miss an orphan.
                for _ in 0..OBSERVE_TRIES {
                    if cluster.observe(&tenant).is_ok() {
                        break;
                    }
                    tokio::time::sleep(OBSERVE_PAUSE).await;
                }
                let check = move_check::check(&cluster, &tenant).await?;
                let volumes = move_check::volumes(&cluster, &tenant, &check).await?;
                return Ok(v1::AnswerDiffRequest {
                    move_check: Some(wire_move_check(&check, volumes.as_deref())),
                    ..v1::AnswerDiffRequest::default()
                });
            }
            let notes = cluster.diff_notes(&tenant).await;
            cluster.diff(&tenant).await.map(|objects| v1::AnswerDiffRequest { notes, ..diff::answer(objects) })
        };
        self.spawn(interpreter, question.id, found, answers);
    }

    /// Sends the result of `found` as the answer to the question with this id.
    pub(super) fn spawn(
        &mut self,
        interpreter: &impl Interpreter,
        id: String,
        found: impl Future<Output = Result<v1::AnswerDiffRequest, Failed>> + Send + 'static,
        answers: mpsc::Sender<v1::AnswerDiffRequest>,
    ) {
        while self.0.try_join_next().is_some() {}
        let has_room = self.0.len() < MAX_QUESTIONS;
        let uid = interpreter.facts().map(|facts| facts.uid).unwrap_or_default();
        self.0.spawn(async move {
            let busy = || Failed::Refused(format!("the agent is answering {MAX_QUESTIONS} questions already: ask again in a few seconds"));
            let found = async { if has_room { found.await } else { Err(busy()) } };
            let late = |_| Err(Failed::Transient { why: "the cluster did not answer in time".to_owned(), retry_after: None });
            let found = tokio::time::timeout(ANSWER_TIMEOUT, found).await.unwrap_or_else(late);
            let answer =
                found.unwrap_or_else(|failed| v1::AnswerDiffRequest { error: failed.to_string(), ..v1::AnswerDiffRequest::default() });
            // `send` fails if the connection to the placement service was lost. In that case, the answer is not needed.
            let _ = answers.send(v1::AnswerDiffRequest { uid, id, ..answer }).await;
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::tests::cluster::{TestCluster, tenant};

    #[tokio::test]
    async fn more_questions_than_can_be_answered_at_a_time_are_refused() {
        let (cluster, mut questions) = (TestCluster::new(0, false), Questions::default());
        let (answers, mut received) = mpsc::channel(MAX_QUESTIONS + 1);
        for number in 0..=MAX_QUESTIONS {
            let question = v1::DiffQuestion { id: number.to_string(), ..v1::DiffQuestion::default() };
            questions.answer(&cluster, question, Ok(tenant()), answers.clone());
        }
        for number in 0..=MAX_QUESTIONS {
            let answer = received.recv().await.unwrap();
            assert_eq!((answer.id, answer.error.contains("ask again")), (number.to_string(), number == MAX_QUESTIONS));
        }
    }
}

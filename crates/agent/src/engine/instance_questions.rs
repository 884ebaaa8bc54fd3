//! Runs the answers about tenants' addresses, outputs and logs. Each of these three calls has slots of its own, so that no caller can keep
//! the agent from answering another kind of question.

use std::sync::Arc;
use std::time::Duration;

use roadstead_api::v1;
use roadstead_api::v1::instance_answer::{self, Refusal};
use roadstead_api::v1::instance_question::Call;
use tokio::sync::{Semaphore, mpsc};
use tokio::task::JoinSet;

use crate::instance::{self, Unanswered};
use crate::interpreter::{DesiredTenant, Interpreter};

/// How many questions about addresses are answered at a time, and how many about outputs. Each needs a few small requests.
const MAX_LOOKUPS: usize = 16;
/// How many questions about logs are answered at a time. Each may hold several MiB.
const MAX_LOG_READS: usize = 4;
/// Time limit for an answer. The placement service waits a little longer.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(15);

/// The tasks are aborted when the agent ends.
#[derive(Debug)]
pub(super) struct InstanceQuestions {
    tasks: JoinSet<()>,
    addresses: Arc<Semaphore>,
    outputs: Arc<Semaphore>,
    logs: Arc<Semaphore>,
}

impl InstanceQuestions {
    pub(super) fn new() -> Self {
        let [addresses, outputs, logs] = [MAX_LOOKUPS, MAX_LOOKUPS, MAX_LOG_READS].map(|slots| Arc::new(Semaphore::new(slots)));
        Self { tasks: JoinSet::new(), addresses, outputs, logs }
    }

    /// Answers the question with this `id` in a new task. `tenant` is `None` if the intent does not name the tenant, and `call` if it is
    /// newer than this agent.
    pub(super) fn answer<I: Interpreter>(
        &mut self,
        interpreter: &I,
        id: String,
        tenant: Option<DesiredTenant>,
        call: Option<Call>,
        answers: mpsc::Sender<v1::AnswerDiffRequest>,
    ) {
        while self.tasks.try_join_next().is_some() {}
        let slots = match call {
            Some(Call::Addresses(_)) | None => &self.addresses,
            Some(Call::Outputs(_)) => &self.outputs,
            Some(Call::Logs(_)) => &self.logs,
        };
        let (slot, cluster) = (Arc::clone(slots).try_acquire_owned(), interpreter.clone());
        let uid = interpreter.facts().map(|facts| facts.uid).unwrap_or_default();
        self.tasks.spawn(async move {
            let found = match (&slot, tenant, call) {
                (_, _, None) => Err(Unanswered::new(Refusal::Failed, "the agent is older than this call")),
                (Err(_), _, _) => Err(Unanswered::new(Refusal::Busy, "the agent is answering too many such questions")),
                (Ok(_), None, _) => Err(Unanswered::new(Refusal::NotReady, "the agent has not received the tenant yet")),
                (Ok(_), Some(tenant), Some(call)) => {
                    let found = tokio::time::timeout(ANSWER_TIMEOUT, instance::answer(&cluster, &tenant, call)).await;
                    found.unwrap_or_else(|_| Err(Unanswered::new(Refusal::Failed, "the cluster did not answer in time")))
                }
            };
            let (result, error) = match found {
                Ok(result) => (result, String::new()),
                Err(Unanswered { cause, why }) => (instance_answer::Result::Refusal(cause.into()), why),
            };
            let instance = Some(v1::InstanceAnswer { result: Some(result) });
            // `send` fails if the connection to the placement service was lost. In that case, the answer is not needed.
            let _ = answers.send(v1::AnswerDiffRequest { uid, id, error, instance, ..Default::default() }).await;
            drop(slot);
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::tests::cluster::{TestCluster, tenant};

    #[tokio::test]
    async fn questions_about_logs_take_no_slots_of_other_calls() {
        let (cluster, mut questions) = (TestCluster::new(0, false), InstanceQuestions::new());
        let mut calls = vec![Call::Logs(v1::GetLogsRequest::default()); MAX_LOG_READS + 1];
        calls.push(Call::Outputs(v1::GetOutputsRequest::default()));
        let (answers, mut received) = mpsc::channel(calls.len());
        for (number, call) in calls.into_iter().enumerate() {
            questions.answer(&cluster, number.to_string(), Some(tenant()), Some(call), answers.clone());
        }
        drop(answers);
        let mut busy = Vec::new();
        while let Some(answer) = received.recv().await {
            if answer.instance.unwrap().result == Some(instance_answer::Result::Refusal(Refusal::Busy.into())) {
                busy.push(answer.id);
            }
        }
        assert_eq!(busy, [MAX_LOG_READS.to_string()]);
    }
}

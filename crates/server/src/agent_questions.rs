//! Sends questions to the agents of clusters, and receives their answers.
//!
//! An agent connects to a replica, never the other way round. So the replica adds a question to the stream of intents that the agent receives, and
//! the agent answers with a call to that replica. Questions and answers are not replicated.
//!
//! Clients can cause questions about addresses, outputs and logs. Each of these kinds has slots of its own, so that a client cannot keep a
//! move's checks, a diff or another of these kinds from reaching the agent.

use std::collections::{BTreeMap, HashMap};
use std::mem::{Discriminant, discriminant};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use roadstead_api::v1;
use roadstead_api::v1::instance_question::Call;
use roadstead_core::model::ClusterId;
use tokio::sync::{mpsc, oneshot};

/// How long an agent may take to answer. The agent sends the objects of a tenant to the API server of its cluster, as dry runs.
pub const ANSWER_TIMEOUT: Duration = Duration::from_secs(20);
/// The places in an agent's stream that only diffs and checks of moves may take.
const RESERVED_PLACES: usize = 8;
/// The most unanswered questions about addresses for one agent, and the most about outputs. The agent answers as many at a time.
const MAX_LOOKUPS: usize = 16;
/// The most unanswered questions about logs for one agent.
const MAX_LOG_READS: usize = 4;

/// Why a question has no answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum QuestionError {
    /// No replica that can be reached has a connection to the agent.
    #[error("its agent is connected to no replica at the moment")]
    NotConnected,
    /// The agent got the question, but did not answer in time.
    #[error("its agent did not answer within {} s: try again, or upgrade the agent if it is older than the service", ANSWER_TIMEOUT.as_secs())]
    Timeout,
    /// Too many questions wait for the agent.
    #[error("its agent has too many unanswered questions; try again")]
    Busy,
}

/// The agents that are connected to this replica, and the questions that wait for an answer.
#[derive(Debug, Default)]
pub(crate) struct AgentQuestions {
    inner: Mutex<Inner>,
}

#[derive(Debug, Default)]
struct Inner {
    /// The intent streams of each cluster, newest last.
    streams: BTreeMap<ClusterId, Vec<mpsc::Sender<v1::DiffQuestion>>>,
    /// Unanswered questions by id.
    unanswered: HashMap<String, Asked>,
}

#[derive(Debug)]
struct Asked {
    cluster: ClusterId,
    /// The kind of a question about addresses, outputs or logs.
    call: Option<Discriminant<Call>>,
    reply: oneshot::Sender<v1::AnswerDiffRequest>,
}

impl AgentQuestions {
    /// Registers the intent stream of a cluster's agent. The stream must send all questions that the returned receiver gets.
    pub(crate) fn register_stream(&self, cluster: ClusterId) -> mpsc::Receiver<v1::DiffQuestion> {
        let (stream, questions) = mpsc::channel(RESERVED_PLACES + 2 * MAX_LOOKUPS + MAX_LOG_READS);
        let mut inner = self.lock();
        inner.streams.retain(|_, streams| {
            streams.retain(|stream| !stream.is_closed());
            !streams.is_empty()
        });
        inner.streams.entry(cluster).or_default().push(stream);
        questions
    }

    /// Asks the agent of a cluster, which must be connected to this replica.
    pub(crate) async fn ask(&self, cluster: ClusterId, question: v1::DiffQuestion) -> Result<v1::AnswerDiffRequest, QuestionError> {
        let (reply, answer) = oneshot::channel();
        let id = question.id.clone();
        {
            let mut inner = self.lock();
            // Drop the questions whose callers no longer wait for an answer.
            inner.unanswered.retain(|_, asked| !asked.reply.is_closed());
            let stream = inner.streams.get(&cluster).and_then(|streams| streams.iter().rfind(|stream| !stream.is_closed()));
            let stream = stream.ok_or(QuestionError::NotConnected)?;
            let asked = question.instance.as_ref().and_then(|instance| instance.call.as_ref());
            let (call, slots) = (asked.map(discriminant), if matches!(asked, Some(Call::Logs(_))) { MAX_LOG_READS } else { MAX_LOOKUPS });
            let taken = || inner.unanswered.values().filter(|other| other.cluster == cluster && other.call == call).count();
            // A dropped question frees its slot, but not its place in a stream that the agent reads slowly.
            let lacks_place = (call.is_some() || question.list_backups) && stream.capacity() <= RESERVED_PLACES;
            if lacks_place || call.is_some() && taken() >= slots {
                return Err(QuestionError::Busy);
            }
            stream.try_send(question).map_err(|_| QuestionError::Busy)?;
            inner.unanswered.insert(id.clone(), Asked { cluster, call, reply });
        }
        let answered = tokio::time::timeout(ANSWER_TIMEOUT, answer).await;
        self.lock().unanswered.remove(&id);
        answered.ok().and_then(Result::ok).ok_or(QuestionError::Timeout)
    }

    /// Passes an answer to the waiting caller. Returns false if no caller waits for this answer, or if another cluster was asked.
    pub(crate) fn answer(&self, cluster: ClusterId, answer: v1::AnswerDiffRequest) -> bool {
        let mut inner = self.lock();
        if inner.unanswered.get(&answer.id).is_none_or(|asked| asked.cluster != cluster) {
            return false;
        }
        inner.unanswered.remove(&answer.id).is_some_and(|asked| asked.reply.send(answer).is_ok())
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn question(id: &str) -> v1::DiffQuestion {
        v1::DiffQuestion { id: id.to_owned(), ..v1::DiffQuestion::default() }
    }

    fn answer(id: &str) -> v1::AnswerDiffRequest {
        v1::AnswerDiffRequest { id: id.to_owned(), ..v1::AnswerDiffRequest::default() }
    }

    fn about_instance(id: usize, call: Call) -> v1::DiffQuestion {
        v1::DiffQuestion { instance: Some(v1::InstanceQuestion { uid: String::new(), call: Some(call) }), ..question(&id.to_string()) }
    }

    #[tokio::test(start_paused = true)]
    async fn questions_about_logs_leave_slots_for_all_other_questions() {
        let (questions, here) = (AgentQuestions::default(), ClusterId(1));
        let _silent = questions.register_stream(here);
        let logs = (0..=MAX_LOG_READS).map(|id| about_instance(id, Call::Logs(Default::default())));
        let all = logs.chain([about_instance(MAX_LOG_READS + 1, Call::Outputs(Default::default())), question("diff")]);
        let results = futures::future::join_all(all.map(|question| questions.ask(here, question))).await;
        let busy = results.iter().enumerate().filter(|(_, result)| **result == Err(QuestionError::Busy));
        assert_eq!(Vec::from_iter(busy.map(|(index, _)| index)), [MAX_LOG_READS]);
    }

    #[tokio::test(start_paused = true)]
    async fn abandoned_questions_cannot_fill_the_stream() {
        let (questions, here) = (AgentQuestions::default(), ClusterId(1));
        let _unread = questions.register_stream(here);
        for id in 0..100 {
            let _abandoned = futures::FutureExt::now_or_never(questions.ask(here, about_instance(id, Call::Addresses(Default::default()))));
        }
        assert_eq!(questions.ask(here, question("diff")).await, Err(QuestionError::Timeout));
    }

    #[tokio::test(start_paused = true)]
    async fn only_the_asked_agent_can_answer_and_only_in_time() {
        let (questions, here, other) = (AgentQuestions::default(), ClusterId(1), ClusterId(2));
        assert_eq!(questions.ask(here, question("a")).await, Err(QuestionError::NotConnected));
        let disconnected = questions.register_stream(here);
        let mut connected = questions.register_stream(here);
        drop(disconnected);
        let agent = async {
            let asked = connected.recv().await.unwrap();
            assert!(!questions.answer(other, answer(&asked.id)), "another cluster's agent");
            assert!(!questions.answer(here, answer("b")), "no such question");
            assert!(questions.answer(here, answer(&asked.id)));
            assert!(!questions.answer(here, answer(&asked.id)), "the question was answered already");
        };
        let (answered, ()) = tokio::join!(questions.ask(here, question("a")), agent);
        assert_eq!(answered, Ok(answer("a")));
        assert_eq!(questions.ask(here, question("c")).await, Err(QuestionError::Timeout));
        assert!(!questions.answer(here, answer("c")));
        drop(connected);
        assert_eq!(questions.ask(here, question("d")).await, Err(QuestionError::NotConnected));
    }
}

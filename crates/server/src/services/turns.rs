//! Keeps one caller with very many calls from delaying all other callers.
//!
//! A caller that is alone may use the whole replica. While other callers are active too, each caller works on a few calls at a time. Its
//! further calls wait for a turn, in their order, before their messages are read. Even a few calls without a pause can keep all cores
//! busy, so a caller that floods the replica also pauses in each turn.

use std::collections::HashMap;
use std::pin::pin;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use roadstead_core::model::Principal;
use roadstead_wire::errors::{ApiError, RETRY_SOON};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::Instant;
use tracing::warn;

/// The number of calls that one caller works on at a time. Another caller's call queues behind at most this many.
const CALLS_AT_A_TIME: usize = 8;
/// The number of these calls that may keep a core busy, such as long listings.
const HEAVY_AT_A_TIME: usize = 2;
/// A call passes its turn on after this time. It then waits for an agent or an election, which must not hold up its caller's other calls.
const TURN_LASTS: Duration = Duration::from_millis(100);
/// A caller counts as active for this time after its last call has begun.
const ACTIVE_FOR: Duration = Duration::from_secs(2);
/// A caller with more calls than this floods the replica. Roadstead's own commands send no more at a time.
const FLOOD_CALLS: usize = 256;
/// A flood ends when the caller has had no more calls than that for this time, or has none left.
const FLOOD_LINGERS: Duration = Duration::from_secs(5);
/// In a flood, each turn begins with this pause. It leaves the caller up to 40 calls a second.
const FLOOD_PAUSE: Duration = Duration::from_millis(200);
/// In a flood, a turn for heavy work lasts at least this long.
const FLOOD_HEAVY_LASTS: Duration = Duration::from_secs(5);

tokio::task_local! {
    /// The queue of the call that this task runs.
    static QUEUE: Arc<Queue>;
}

/// The callers of one replica.
#[derive(Debug)]
pub(super) struct Turns {
    callers: Mutex<Callers>,
    /// The most calls of one caller that wait or run.
    max_calls: usize,
}

#[derive(Debug, Default)]
struct Callers {
    /// The caller of the last call, and when that call began.
    last: Option<(Principal, Instant)>,
    /// When the last call of any other caller began.
    other_at: Option<Instant>,
    /// Only queues with calls are kept.
    queues: HashMap<Principal, Arc<Queue>>,
}

#[derive(Debug)]
struct Queue {
    /// The number of calls that wait or run. It changes only under the lock of [`Callers`].
    calls: AtomicUsize,
    turns: Semaphore,
    heavy_turns: Arc<Semaphore>,
    /// When the number of calls last fell to [`FLOOD_CALLS`].
    ebbed_at: Mutex<Option<Instant>>,
}

impl Queue {
    fn new() -> Self {
        let (turns, heavy_turns) = (Semaphore::new(CALLS_AT_A_TIME), Arc::new(Semaphore::new(HEAVY_AT_A_TIME)));
        Self { calls: AtomicUsize::new(0), turns, heavy_turns, ebbed_at: Mutex::default() }
    }

    fn is_flooded(&self) -> bool {
        self.calls.load(Ordering::Relaxed) > FLOOD_CALLS || self.ebbed_at().is_some_and(|at| at.elapsed() < FLOOD_LINGERS)
    }

    fn ebbed_at(&self) -> MutexGuard<'_, Option<Instant>> {
        self.ebbed_at.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// One call in its caller's queue. Dropping this value takes the call out.
struct Queued<'a> {
    turns: &'a Turns,
    caller: &'a Principal,
    queue: Arc<Queue>,
}

impl Turns {
    pub(super) fn new(max_calls: usize) -> Self {
        Self { callers: Mutex::default(), max_calls }
    }

    /// Runs a call when it is its turn.
    ///
    /// # Errors
    /// `RESOURCE_EXHAUSTED` if the caller has too many calls in its queue.
    pub(super) async fn run<T>(&self, caller: &Principal, call: impl Future<Output = T>) -> Result<T, ApiError> {
        let call = pin!(call);
        let Some(queued) = self.enqueue(caller)? else { return Ok(call.await) };
        let turn = queued.queue.turns.acquire().await;
        if queued.queue.is_flooded() {
            tokio::time::sleep(FLOOD_PAUSE).await;
        }
        let mut call = pin!(QUEUE.scope(Arc::clone(&queued.queue), call));
        if let Ok(answer) = tokio::time::timeout(TURN_LASTS, &mut call).await {
            return Ok(answer);
        }
        drop(turn);
        Ok(call.await)
    }

    /// Returns `None` if the caller is alone.
    fn enqueue<'a>(&'a self, caller: &'a Principal) -> Result<Option<Queued<'a>>, ApiError> {
        let (now, mut callers) = (Instant::now(), self.lock());
        if let Some((_, began)) = callers.last.replace((caller.clone(), now)).filter(|(last, _)| last != caller) {
            callers.other_at = Some(began);
        }
        if callers.other_at.is_none_or(|began| now - began >= ACTIVE_FOR) {
            return Ok(None);
        }
        let queue = callers.queues.entry(caller.clone()).or_insert_with(|| Arc::new(Queue::new()));
        let calls = queue.calls.load(Ordering::Relaxed);
        if calls >= self.max_calls {
            let message = format!("{caller} has {calls} calls in progress at this server, which is the limit; send fewer at a time");
            return Err(ApiError::overloaded(message, RETRY_SOON));
        }
        if calls == FLOOD_CALLS && !queue.is_flooded() {
            warn!(%caller, limit = FLOOD_CALLS, "a caller has too many calls in progress, and is slowed until it has fewer");
        }
        queue.calls.store(calls + 1, Ordering::Relaxed);
        Ok(Some(Queued { turns: self, caller, queue: Arc::clone(queue) }))
    }

    fn lock(&self) -> MutexGuard<'_, Callers> {
        self.callers.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for Queued<'_> {
    fn drop(&mut self) {
        let mut callers = self.turns.lock();
        let left = self.queue.calls.fetch_sub(1, Ordering::Relaxed) - 1;
        if left == FLOOD_CALLS {
            *self.queue.ebbed_at() = Some(Instant::now());
        }
        if left == 0 {
            callers.queues.remove(self.caller);
        }
    }
}

/// Waits until the caller of the present call may begin heavy work. Returns `None` at once if the caller is alone.
pub(super) async fn for_heavy_work() -> Option<Arc<OwnedSemaphorePermit>> {
    let queue = QUEUE.try_with(Arc::clone).ok()?;
    let turn = Arc::new(Arc::clone(&queue.heavy_turns).acquire_owned().await.ok()?);
    if queue.is_flooded() {
        let held = Arc::clone(&turn);
        tokio::spawn(async move {
            tokio::time::sleep(FLOOD_HEAVY_LASTS).await;
            drop(held);
        });
    }
    Some(turn)
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use tokio::task::JoinSet;
    use tonic::Code;

    use super::*;

    const MANY: usize = 100;

    fn caller(name: &str) -> Principal {
        Principal::new(&format!("client:{name}")).unwrap()
    }

    async fn call_of_other(turns: &Turns) {
        turns.run(&caller("other"), async {}).now_or_never().expect("the call does not wait").unwrap();
    }

    /// Starts [`MANY`] calls that never end. Returns them, with the number of those that have passed `first`.
    async fn flood<F: Future<Output: Send> + Send + 'static>(turns: &Arc<Turns>, first: fn() -> F) -> (JoinSet<()>, Arc<AtomicUsize>) {
        let (mut calls, begun) = (JoinSet::new(), Arc::new(AtomicUsize::new(0)));
        for _ in 0..MANY {
            let (turns, begun) = (Arc::clone(turns), Arc::clone(&begun));
            let call = async move {
                let _held = first().await;
                begun.fetch_add(1, Ordering::Relaxed);
                std::future::pending::<()>().await;
            };
            calls.spawn(async move { turns.run(&caller("flood"), call).await.unwrap() });
        }
        tokio::time::sleep(Duration::from_millis(1)).await;
        (calls, begun)
    }

    #[tokio::test(start_paused = true)]
    async fn a_caller_that_is_alone_never_waits() {
        let turns = Arc::new(Turns::new(MANY));
        call_of_other(&turns).await;
        tokio::time::sleep(ACTIVE_FOR).await;
        let (_calls, begun) = flood(&turns, for_heavy_work).await;
        assert_eq!(begun.load(Ordering::Relaxed), MANY);
    }

    #[tokio::test(start_paused = true)]
    async fn many_calls_wait_beside_another_caller_which_does_not() {
        let turns = Arc::new(Turns::new(MANY));
        call_of_other(&turns).await;
        let (_calls, begun) = flood(&turns, || async {}).await;
        assert_eq!(begun.load(Ordering::Relaxed), CALLS_AT_A_TIME);
        call_of_other(&turns).await;
    }

    #[tokio::test(start_paused = true)]
    async fn slow_calls_pass_their_turns_on() {
        let turns = Arc::new(Turns::new(MANY));
        call_of_other(&turns).await;
        let (_calls, begun) = flood(&turns, || async {}).await;
        tokio::time::sleep(TURN_LASTS).await;
        assert_eq!(begun.load(Ordering::Relaxed), 2 * CALLS_AT_A_TIME);
    }

    #[tokio::test(start_paused = true)]
    async fn heavy_work_keeps_its_turn_however_long_it_takes() {
        let turns = Arc::new(Turns::new(MANY));
        call_of_other(&turns).await;
        let (_calls, begun) = flood(&turns, for_heavy_work).await;
        tokio::time::sleep(Duration::from_secs(60)).await;
        assert_eq!(begun.load(Ordering::Relaxed), HEAVY_AT_A_TIME);
    }

    #[tokio::test(start_paused = true)]
    async fn a_flood_pauses_until_it_has_had_few_calls_for_a_while() {
        let (turns, flood) = (Turns::new(usize::MAX), caller("flood"));
        let call = || tokio::time::sleep(Duration::from_millis(1));
        for (calls, paused) in [(FLOOD_CALLS + 1, FLOOD_LINGERS), (FLOOD_CALLS, Duration::ZERO)] {
            call_of_other(&turns).await;
            let start = Instant::now();
            futures::future::try_join_all((0..calls).map(|_| turns.run(&flood, async { call().await }))).await.unwrap();
            assert!((paused..paused + 2 * FLOOD_PAUSE).contains(&start.elapsed()), "{:?}", start.elapsed());
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_full_queue_refuses_only_its_own_caller_and_cancelled_calls_leave_it() {
        let turns = Arc::new(Turns::new(MANY));
        call_of_other(&turns).await;
        let (mut calls, _) = flood(&turns, || async {}).await;
        assert_eq!(turns.run(&caller("flood"), async {}).await.unwrap_err().code(), Code::ResourceExhausted);
        call_of_other(&turns).await;
        calls.shutdown().await;
        assert!(turns.lock().queues.is_empty());
    }
}

//! The shop's clients. Each sends ten requests a second, half of them writes, and waits for each answer.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use anyhow::Result;
use roadstead_tests::http;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::MissedTickBehavior;

pub(super) const HOSTNAME: &str = "shop.example";
const CLIENTS: usize = 20;
const EVERY: Duration = Duration::from_millis(100);

/// The DNS answers of the clients: half of them follow a move at once, and the others keep the first address.
#[derive(Clone, Copy)]
pub(super) struct Answers {
    pub(super) new: SocketAddr,
    pub(super) first: SocketAddr,
}

/// What the clients have seen in some time.
#[derive(Default)]
pub(super) struct Seen {
    pub(super) failures: Vec<String>,
    pub(super) longest_wait: Duration,
    /// When the successful answers arrived.
    pub(super) answered: Vec<Instant>,
    pub(super) written: Vec<String>,
}

impl Seen {
    /// The longest time until now in which no request succeeded.
    pub(super) fn longest_gap(&self) -> Duration {
        let gaps = self.answered.windows(2).map(|pair| pair[1] - pair[0]);
        gaps.chain(self.answered.last().map(Instant::elapsed)).max().unwrap_or(Duration::MAX)
    }
}

pub(super) struct Clients {
    seen: Arc<Mutex<Seen>>,
    _tasks: JoinSet<()>,
}

impl Clients {
    pub(super) fn start(dns: &watch::Receiver<Answers>) -> Self {
        let (seen, mut tasks) = (Arc::default(), JoinSet::new());
        for client in 0..CLIENTS {
            tasks.spawn(send_forever(client, dns.clone(), Arc::clone(&seen)));
        }
        Self { seen, _tasks: tasks }
    }

    /// What the clients have seen since the last call.
    pub(super) fn take(&self) -> Seen {
        std::mem::take(&mut self.seen.lock().unwrap_or_else(PoisonError::into_inner))
    }
}

async fn send_forever(client: usize, dns: watch::Receiver<Answers>, seen: Arc<Mutex<Seen>>) {
    let first = tokio::time::Instant::now() + EVERY.mul_f64(client as f64 / CLIENTS as f64);
    let mut turns = tokio::time::interval_at(first, EVERY);
    turns.set_missed_tick_behavior(MissedTickBehavior::Skip);
    for number in 0..u64::MAX {
        turns.tick().await;
        let (answers, began) = (*dns.borrow(), Instant::now());
        let address = if client.is_multiple_of(2) { answers.new } else { answers.first };
        let (method, order) = if number.is_multiple_of(2) { ("POST", format!("{client}-{number}")) } else { ("GET", String::new()) };
        let answer = http::send_for(HOSTNAME, address, method, "/", &order).await;
        let mut seen = seen.lock().unwrap_or_else(PoisonError::into_inner);
        seen.longest_wait = seen.longest_wait.max(began.elapsed());
        match answer {
            Ok(_) => {
                seen.answered.push(Instant::now());
                seen.written.extend((method == "POST").then_some(order));
            }
            Err(error) => seen.failures.push(format!("{method} at {address}: {error:#}")),
        }
    }
}

/// How many acknowledged orders the database lacks, and how many orders it has more than once.
pub(super) async fn lost_and_doubled(address: SocketAddr, written: &[String]) -> Result<(usize, usize)> {
    let (all, mut counts) = (http::send_for(HOSTNAME, address, "GET", "/all", "").await?, BTreeMap::<&str, usize>::new());
    all.lines().for_each(|order| *counts.entry(order).or_default() += 1);
    Ok((written.iter().filter(|order| !counts.contains_key(order.as_str())).count(), counts.values().filter(|count| **count > 1).count()))
}

//! The task that keeps the forecast current.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, mpsc};
use std::time::Duration;

use roadstead_core::model::capacity::{Forecast, HOUR};
use roadstead_core::model::{Millis, Timestamp};
use roadstead_core::state::State;
use roadstead_server::forecaster;

use crate::harness::{Group, expect_done, until};

fn terms(group: &Group) -> Vec<u64> {
    group.running().map(|(_, server)| server.handle().raft_status().borrow().term).collect()
}

/// The replicas that compute a forecast when each of them checks once.
async fn forecasting_replicas(group: &Group) -> Vec<usize> {
    let (sender, receiver) = mpsc::channel();
    for (number, server) in group.running() {
        let sender = sender.clone();
        let record_call = move |_: &State, _: Timestamp| {
            sender.send(number).unwrap();
            None
        };
        // A busy replica may fail to answer in time, and then computes nothing.
        let _ = forecaster::update(server.handle(), record_call).await;
    }
    receiver.try_iter().collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_the_leader_computes_forecasts() {
    let group = Group::start(3).await;
    let (leader, forecasting) = until("checks without an election between them", || async {
        let before = terms(&group);
        let (leader, forecasting) = (group.leader().await, forecasting_replicas(&group).await);
        (terms(&group) == before && !forecasting.is_empty()).then_some((leader, forecasting))
    })
    .await;
    assert_eq!(forecasting, [leader]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_last_good_forecast_stays_after_failures_and_a_later_one_replaces_it() {
    let group = Group::start(1).await;
    group.make_fleet(1).await;
    expect_done(group.place(0, "shop").await);
    let state = group.read(0).await;
    let [good, later] = [25, 31].map(|hours| roadstead_forecast::next(&state, state.time().after(Millis(hours * HOUR.0))).unwrap());
    let mut incomplete = later.clone();
    incomplete.segments[0].week.clear();

    let (failures, is_mended) = (Arc::new(AtomicUsize::new(0)), Arc::new(AtomicBool::new(false)));
    let next = {
        let (good, later, failures, is_mended) = (good.clone(), later.clone(), failures.clone(), is_mended.clone());
        move |state: &State, _: Timestamp| -> Option<Forecast> {
            if state.forecast().is_none() {
                return Some(good);
            }
            if is_mended.load(Ordering::SeqCst) {
                return Some(later);
            }
            assert!(failures.fetch_add(1, Ordering::SeqCst) > 0, "the first failure is this panic; further forecasts are rejected");
            Some(incomplete)
        }
    };
    let task = tokio::spawn(forecaster::run(group.replicas[0].server().handle().clone(), Duration::from_millis(5), next));

    until("the task continues after both kinds of failure", || async { (failures.load(Ordering::SeqCst) > 2).then_some(()) }).await;
    assert_eq!(group.read(0).await.forecast(), Some(&good));
    is_mended.store(true, Ordering::SeqCst);
    until("the later forecast is stored", || async { (group.read(0).await.forecast() == Some(&later)).then_some(()) }).await;
    task.abort();
}

//! An agent that loses its lease drops the future of [`crate::run`]. No action may continue after that. A stop also ends when
//! its tenant should run again.

use std::sync::Arc;
use std::time::Duration;

use tokio_util::sync::CancellationToken;

use super::*;
use crate::session::Session;

/// With paused time, a sleep ends only after all other tasks have become idle.
async fn until_idle() {
    tokio::time::sleep(Duration::from_secs(1)).await;
}

#[tokio::test(start_paused = true)]
async fn dropping_the_agent_drops_its_engine() {
    let cluster = TestCluster::new(0, false);
    let session = Session { uid: "uid".to_owned(), replicas: Arc::new(|| Err("no replica is known".to_owned())) };
    let agent = crate::run(cluster.clone(), Settings::default(), session, CancellationToken::new());
    assert!(tokio::time::timeout(Duration::from_secs(1), agent).await.is_err());
    until_idle().await;
    assert_eq!(Arc::strong_count(&cluster.log), 1, "a task still has the cluster");
}

#[tokio::test(start_paused = true)]
async fn dropping_the_engine_cancels_actions_that_have_started() {
    for is_dropped in [false, true] {
        let cluster = TestCluster::new(0, true);
        let mut engine = Engine::new(cluster.clone(), Settings::default()).await.unwrap();
        let ((events, received), (sent, _reports)) = (mpsc::channel(CHANNEL_CAPACITY), mpsc::channel(CHANNEL_CAPACITY));
        let running = tokio::spawn(async move { engine.run(received, sent).await });
        let tenants = vec![v1::TenantIntent { role: v1::tenant_intent::Role::Stopped.into(), ..tenant() }];
        let intent = v1::WatchIntentResponse { tenants, generation: Some(at(7)), ..Default::default() };
        events.send(ServiceEvent::StreamStarted).await.unwrap();
        events.send(ServiceEvent::Intent(Box::new(intent))).await.unwrap();
        until_idle().await;
        if is_dropped {
            running.abort();
            until_idle().await;
        }
        cluster.permits.add_permits(1);
        until_idle().await;
        assert_eq!(cluster.log(|log| log.actions.is_empty()), is_dropped);
    }
}

#[tokio::test(start_paused = true)]
async fn a_stop_that_hangs_is_given_up_only_if_its_tenant_should_run_again() {
    use v1::tenant_intent::Role;
    for (role, is_finished) in [(Role::Run, false), (Role::Absent, true)] {
        let cluster = TestCluster::new(0, true);
        let mut engine = Engine::new(cluster.clone(), Settings::default()).await.unwrap();
        let ((events, received), (sent, _reports)) = (mpsc::channel(CHANNEL_CAPACITY), mpsc::channel(CHANNEL_CAPACITY));
        let running = tokio::spawn(async move { engine.run(received, sent).await });
        let intent = |generation, role: Role| {
            let tenants = vec![v1::TenantIntent { role: role.into(), ..tenant() }];
            ServiceEvent::Intent(Box::new(v1::WatchIntentResponse { tenants, generation: Some(at(generation)), ..Default::default() }))
        };
        events.send(ServiceEvent::StreamStarted).await.unwrap();
        events.send(intent(7, Role::Stopped)).await.unwrap();
        while cluster.log(|log| log.begun.last() != Some(&Action::Stop)) {
            cluster.permits.add_permits(cluster.log(|log| log.begun.len() - log.actions.len()));
            until_idle().await;
        }
        events.send(intent(8, role)).await.unwrap();
        tokio::time::sleep(Duration::from_secs(10)).await;
        cluster.permits.add_permits(1);
        until_idle().await;
        assert_eq!(cluster.log(|log| log.actions.contains(&Action::Stop)), is_finished);
        running.abort();
    }
}

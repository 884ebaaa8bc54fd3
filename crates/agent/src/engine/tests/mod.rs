#![allow(clippy::unwrap_used)] // a test that cannot continue should panic

mod cancelling;
pub(super) mod cluster;

use std::sync::atomic::{AtomicBool, Ordering};

use roadstead_api::v1::observed_tenant::Observed;
use roadstead_api::v1::trouble::Kind;
use roadstead_core::model::VolumeUid;
use roadstead_core::reconcile::Action;

use super::report::REPEAT_EVERY;
use super::*;
use cluster::{TENANT, TestCluster};
use observations::FAILING_AFTER;

fn at(index: u64) -> v1::Revision {
    v1::Revision { incarnation: 0, index }
}

/// A tenant that should run.
pub(super) fn tenant() -> v1::TenantIntent {
    v1::TenantIntent {
        uid: TENANT.to_string(),
        epoch: Some(at(3)),
        role: v1::tenant_intent::Role::Run.into(),
        name: "acme".to_owned(),
        owner: "acme".to_owned(),
        class: "shop".to_owned(),
        version: "1".to_owned(),
        values_json: "{}".to_owned(),
        ..Default::default()
    }
}

/// Runs an agent in an empty cluster with an intent for one tenant. Returns the first report of the tenant that `until` accepts.
async fn report_of_tenant(
    is_observable: bool,
    volumes: Vec<v1::VolumeIntent>,
    until: impl Fn(&v1::SeenTenant, &AtomicBool) -> bool,
) -> v1::SeenTenant {
    let cluster = TestCluster::new(0, false);
    cluster.is_observable.store(is_observable, Ordering::Relaxed);
    cluster.permits.close();
    let mut engine = Engine::new(cluster.clone(), Settings::default()).await.unwrap();
    let ((events, received), (sent, mut reports)) = (mpsc::channel(CHANNEL_CAPACITY), mpsc::channel(CHANNEL_CAPACITY));
    let running = tokio::spawn(async move { engine.run(received, sent).await });
    let generation = Some(at(7));
    let intent = v1::WatchIntentResponse { tenants: vec![v1::TenantIntent { volumes, ..tenant() }], generation, ..Default::default() };
    events.send(ServiceEvent::StreamStarted).await.unwrap();
    events.send(ServiceEvent::Intent(Box::new(intent))).await.unwrap();
    let seen = loop {
        let report = reports.recv().await.unwrap();
        events.send(ServiceEvent::ReportAccepted(v1::ObserveResponse { revision: generation, ..Default::default() })).await.unwrap();
        assert!(report.complete_at.is_none());
        if let Some(seen) = report.tenants.into_iter().find(|seen| until(seen, &cluster.is_observable)) {
            break seen;
        }
    };
    drop(events);
    running.await.unwrap();
    seen
}

#[tokio::test(start_paused = true)]
async fn a_cluster_that_cannot_be_observed_is_reported_as_the_trouble_of_its_tenants_after_a_while() {
    let began = Instant::now();
    let seen = report_of_tenant(false, Vec::new(), |seen, _| seen.trouble.is_some()).await;
    let trouble = seen.trouble.as_ref().unwrap();
    assert_eq!((seen.observed, trouble.kind(), trouble.why.as_str()), (0, Kind::Blocked, "pods have not been listed yet"));
    assert!(began.elapsed() >= FAILING_AFTER, "the agent has reported the failure too early: {:?}", began.elapsed());
}

#[tokio::test(start_paused = true)]
async fn a_lost_volume_is_still_reported_when_the_cluster_can_no_longer_be_observed() {
    let volume = v1::VolumeIntent { name: "data".to_owned(), size_bytes: 1, storage: "fast".to_owned(), uid: VolumeUid(7).to_string() };
    let (began, times) = (Instant::now(), std::cell::Cell::new(0));
    let seen = report_of_tenant(true, vec![volume], |seen, is_observable| {
        is_observable.store(false, Ordering::Relaxed);
        times.set(times.get() + 1);
        let kind = seen.trouble.as_ref().map(v1::Trouble::kind);
        assert_eq!(kind, Some(Kind::VolumeLost), "{:?}", seen.trouble);
        began.elapsed() > FAILING_AFTER + REPEAT_EVERY
    });
    let seen = seen.await;
    assert!(times.get() > 1 && seen.observed == 0, "the tenant's state should be unknown: {seen:?}");
}

#[tokio::test(start_paused = true)]
async fn a_tenant_whose_action_hangs_is_reported_as_waiting() {
    let mut service = RestoredService::new(TestCluster::new(0, true)).await;
    service.send_all(vec![v1::TenantIntent { role: v1::tenant_intent::Role::Stopped.into(), ..tenant() }], 7).await;
    let reports = service.accept_reports(REPEAT_EVERY / 4).await;
    let seen: Vec<_> = reports.iter().flat_map(|report| &report.tenants).collect();
    assert!(seen.iter().all(|seen| seen.observed() == Observed::Unspecified), "{seen:?}");
    assert!(seen.iter().any(|seen| seen.trouble.as_ref().is_some_and(|trouble| trouble.kind() == Kind::Waits)), "{seen:?}");
}

/// A placement service that was restored from a backup and therefore asks for complete reports, and the agent of one cluster.
struct RestoredService {
    cluster: TestCluster,
    events: mpsc::Sender<ServiceEvent>,
    reports: mpsc::Receiver<v1::ObserveRequest>,
}

impl RestoredService {
    async fn new(cluster: TestCluster) -> Self {
        let mut engine = Engine::new(cluster.clone(), Settings::default()).await.unwrap();
        let ((events, received), (sent, reports)) = (mpsc::channel(CHANNEL_CAPACITY), mpsc::channel(CHANNEL_CAPACITY));
        tokio::spawn(async move { engine.run(received, sent).await });
        Self { cluster, events, reports }
    }

    /// Sends a new stream that names these tenants and no others.
    async fn send_all(&self, tenants: Vec<v1::TenantIntent>, index: u64) {
        self.events.send(ServiceEvent::StreamStarted).await.unwrap();
        self.send(v1::WatchIntentResponse { tenants, ..Default::default() }, index).await;
    }

    async fn send(&self, change: v1::WatchIntentResponse, index: u64) {
        let change = v1::WatchIntentResponse { generation: Some(at(index)), ..change };
        self.events.send(ServiceEvent::Intent(Box::new(change))).await.unwrap();
    }

    /// Collects reports until `time` has passed. Panics if an existing tenant is reported as absent, or if a complete report omits the
    /// tenant.
    async fn accept_reports(&mut self, time: Duration) -> Vec<v1::ObserveRequest> {
        let (until, mut accepted) = (Instant::now() + time, Vec::new());
        while let Ok(report) = tokio::time::timeout_at(until, self.reports.recv()).await {
            let report = report.unwrap();
            let seen = report.tenants.iter().find(|seen| seen.uid == TENANT.to_string());
            if self.cluster.exists() {
                assert!(seen.is_none_or(|seen| seen.observed() != Observed::Absent), "the tenant exists: {report:?}");
                assert!(report.complete_at.is_none() || seen.is_some(), "the tenant is missing: {report:?}");
            }
            let answer = v1::ObserveResponse { revision: Some(at(9)), complete_wanted: true, ..Default::default() };
            self.events.send(ServiceEvent::ReportAccepted(answer)).await.unwrap();
            accepted.push(report);
        }
        accepted
    }
}

#[tokio::test(start_paused = true)]
async fn the_trouble_of_a_newer_epoch_is_reported_again_when_the_wait_of_a_restore_ends() {
    let mut service = RestoredService::new(TestCluster::new(0, true)).await;
    service.events.send(ServiceEvent::StreamStarted).await.unwrap();
    for (generation, awaits_reports) in [(7, true), (8, false)] {
        let tenants = vec![v1::TenantIntent { epoch: Some(at(2)), awaits_reports, ..tenant() }];
        service.send(v1::WatchIntentResponse { tenants, ..Default::default() }, generation).await;
        let (until, mut is_reported) = (Instant::now() + REPEAT_EVERY / 4, false);
        while let Ok(report) = tokio::time::timeout_at(until, service.reports.recv()).await {
            is_reported |= report.unwrap().tenants.iter().any(|seen| seen.trouble.is_some());
            service.events.send(ServiceEvent::ReportAccepted(v1::ObserveResponse::default())).await.unwrap();
        }
        assert!(is_reported, "generation {generation}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_change_without_effect_repeats_the_reports_of_its_tenants_or_else_of_all() {
    let mut service = RestoredService::new(TestCluster::new(0, true)).await;
    let [one, other] = [TENANT, TenantId(TENANT.0 + 1)].map(|id| v1::TenantIntent { uid: id.to_string(), epoch: Some(at(2)), ..tenant() });
    service.events.send(ServiceEvent::StreamStarted).await.unwrap();
    for (generation, tenants, count) in [(7, vec![one.clone(), other], 2), (8, vec![one], 1), (9, Vec::new(), 2)] {
        let first_part = v1::WatchIntentResponse { tenants, ..Default::default() };
        service.events.send(ServiceEvent::Intent(Box::new(first_part))).await.unwrap();
        service.send(v1::WatchIntentResponse::default(), generation).await;
        let (until, mut reported) = (Instant::now() + REPEAT_EVERY / 4, BTreeSet::new());
        while let Ok(report) = tokio::time::timeout_at(until, service.reports.recv()).await {
            reported.extend(report.unwrap().tenants.into_iter().map(|seen| seen.uid));
            service.events.send(ServiceEvent::ReportAccepted(v1::ObserveResponse::default())).await.unwrap();
        }
        assert_eq!(reported.len(), count, "generation {generation}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_tenant_is_reported_only_if_it_was_observed_after_its_last_action() {
    let deleted = v1::TenantIntent { role: v1::tenant_intent::Role::Absent.into(), ..tenant() };
    let is_deleted = v1::WatchIntentResponse { tenants: vec![deleted], ..Default::default() };
    let is_not_named = v1::WatchIntentResponse { gone: vec![TENANT.to_string()], ..Default::default() };
    // The change arrives at many different moments: before, during and after other reports and observations.
    for moment in (0..40).map(|number| Duration::from_millis(1000 + 5 * number)) {
        for change in [&is_deleted, &is_not_named] {
            let mut service = RestoredService::new(TestCluster::new(0, false)).await;
            service.send_all(vec![tenant()], 7).await;
            service.accept_reports(moment).await;
            assert!(!service.cluster.exists(), "the agent should still be creating the tenant");
            service.send(change.clone(), 8).await;
            service.accept_reports(Duration::from_millis(2)).await;
            service.cluster.permits.add_permits(100);
            let reports = service.accept_reports(Duration::from_secs(3)).await;
            assert!(service.cluster.exists() && reports.iter().any(|report| report.complete_at.is_some()));
            let actions = service.cluster.log(|log| log.actions.clone());
            assert_eq!(
                (&actions[0], actions.contains(&Action::Stop)),
                (&Action::Claim, !change.tenants.is_empty()),
                "the agent carries out the new intent"
            );
        }
    }
}

#[tokio::test(start_paused = true)]
async fn with_an_intent_that_is_too_old_the_agent_sends_no_complete_report_and_no_capacity() {
    let mut service = RestoredService::new(TestCluster::new(9, true)).await;
    let mut reports = service.accept_reports(Duration::from_secs(2)).await;
    service.send_all(vec![tenant()], 7).await;
    reports.extend(service.accept_reports(Duration::from_secs(2)).await);
    let claims_nothing = |report: &v1::ObserveRequest| report.complete_at.is_none() && report.capacity.is_none() && report.info.is_none();
    assert!(!reports.is_empty() && reports.iter().all(claims_nothing), "the agent does not know its orphans yet: {reports:?}");
    let cluster = service.cluster.clone();
    let uncounted = || cluster.log(|log| (log.orphans.clone(), log.detached_volumes > 0));
    assert_eq!(uncounted(), (Vec::new(), false));

    service.send_all(Vec::new(), 9).await;
    let reports = service.accept_reports(Duration::from_secs(2)).await;
    assert!(
        reports.iter().any(|report| report.complete_at.is_some()) && reports.iter().any(|report| report.capacity.is_some()),
        "{reports:?}"
    );
    let known = (vec![vec![TENANT]], true);
    assert_eq!(uncounted(), known);
    cluster.log(|log| log.detached_volumes = 0);
    service.send_all(vec![tenant()], 8).await;
    let reports = service.accept_reports(Duration::from_secs(2)).await;
    let has_orphan = |report: &v1::ObserveRequest| report.info.as_ref().is_some_and(|info| info.orphans == 1);
    assert!(reports.iter().all(|report| report.complete_at.is_none()) && reports.iter().any(has_orphan));
    assert_eq!(uncounted(), (known.0, false), "the orphans have not changed");
}

#[tokio::test(start_paused = true)]
async fn a_tenant_is_retried_after_its_worker_has_panicked() {
    let cluster = TestCluster::new(0, false);
    cluster.permits.add_permits(100);
    cluster.log(|log| log.next_action_panics = true);
    let mut service = RestoredService::new(cluster).await;
    service.send_all(vec![tenant()], 7).await;
    service.accept_reports(Duration::from_secs(10)).await;
    assert!(!service.cluster.log(|log| log.next_action_panics), "no action was started");
    assert!(service.cluster.exists(), "the agent has not created the tenant");
}

//! Roll-outs of class versions, with a test that plays the agent.

use roadstead_api::v1;
use roadstead_api::v1::agent_service_client::AgentServiceClient;
use roadstead_api::v1::cohort::Selector;
use roadstead_api::v1::observed_tenant::Observed;
use roadstead_api::v1::rollout::State;
use roadstead_api::v1::rollout_service_client::RolloutServiceClient;
use roadstead_core::model::SUPPORTED_LEVEL;
use tonic::Code;

use crate::api::retrying::RetryingChannel;
use crate::api::world::{World, fields, new_id, place, put_class, reason, spec};
use crate::harness::until;

/// A fleet with the tenants `anvils` of `acme` and `bolts` of `bolt`, and `legacy`, whose values version 2.0.0 refuses.
struct Trial {
    world: World,
    rollouts: RolloutServiceClient<RetryingChannel>,
    agent: AgentServiceClient<RetryingChannel>,
}

impl Trial {
    async fn begin() -> Self {
        let mut world = World::with_clusters(1, 1).await;
        until("the feature level is raised", || async { (world.group.read(0).await.level() == SUPPORTED_LEVEL).then_some(()) }).await;
        world.tolerate_silence(None).await;
        let mut stricter = put_class("shop", "2.0.0");
        stricter.class.as_mut().unwrap().values_schema_json = r#"{"properties": {"web": {"type": "integer", "maximum": 2}}}"#.into();
        world.fleet.put_class(stricter).await.unwrap();
        world.place("anvils", "acme").await;
        world.place("bolts", "bolt").await;
        let legacy = v1::TenantSpec { values_json: r#"{"web":5}"#.into(), ..spec("bolt") };
        world.placement.place_tenant(v1::PlaceTenantRequest { spec: Some(legacy), ..place("legacy", "bolt") }).await.unwrap();
        let rollouts = RolloutServiceClient::new(world.connect("operator", "olga", &[]).await);
        let agent = AgentServiceClient::new(world.connect("agent", "c0", &[]).await);
        let mut trial = Self { world, rollouts, agent };
        trial.report_running("anvils", "1.0.0").await;
        trial
    }

    /// Reports a tenant as running with objects that were rendered from a version. Without a version, the report has no digest.
    async fn report_running(&mut self, name: &str, version: &str) {
        self.report(name, version, v1::SeenTenant { observed: Observed::Running.into(), ..Default::default() }).await;
    }

    async fn report(&mut self, name: &str, version: &str, seen: v1::SeenTenant) {
        let state = self.world.group.read(0).await;
        let class_digest = state.class("shop", version).map(|class| roadstead_class::class_digest(class)).unwrap_or_default();
        let tenant = self.world.get(name).await;
        let epoch = tenant.status.unwrap().binding.unwrap().epoch;
        let seen = v1::SeenTenant { uid: tenant.uid, epoch, class_digest, ..seen };
        self.agent.observe(v1::ObserveRequest { uid: "uid-c0".into(), tenants: vec![seen], ..Default::default() }).await.unwrap();
    }

    async fn read(&self) -> Result<v1::Rollout, tonic::Status> {
        let request = v1::GetRolloutRequest { class: "shop".into(), ..Default::default() };
        Ok(self.rollouts.clone().get_rollout(request).await?.into_inner().rollout.unwrap())
    }

    async fn until_version(&self, name: &str, version: &str) {
        until("the tenant has the version", || async {
            (self.world.group.read(0).await.tenant(name)?.spec.version == version).then_some(())
        })
        .await;
    }
}

/// A roll-out to the tenants of `acme`, and then to all. No tenant fails however long a step takes.
fn start() -> v1::StartRolloutRequest {
    let cohorts = [Selector::Owner("acme".into()), Selector::BasisPoints(10_000)].map(|selector| v1::Cohort { selector: Some(selector) });
    let ready_within = Some(prost_types::Duration { seconds: 86_400, nanos: 0 });
    let options = Some(v1::RolloutOptions { cohorts: cohorts.into(), ready_within, ..Default::default() });
    v1::StartRolloutRequest { request_id: new_id(), class: "shop".into(), version: "2.0.0".into(), options, ..Default::default() }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rollout_goes_on_only_with_the_digest_of_the_new_version() {
    let (mut trial, request) = (Trial::begin().await, start());
    let begun = trial.rollouts.start_rollout(request.clone()).await.unwrap().into_inner().rollout.unwrap();
    assert_eq!(begun.started_by, "operator:olga");
    trial.until_version("anvils", "2.0.0").await;
    let found = trial.rollouts.start_rollout(start()).await.unwrap().into_inner().rollout.unwrap();
    assert!(found.id == begun.id && found.waited.is_some(), "the same command finds the roll-out: {found:?}");
    trial.report_running("anvils", "1.0.0").await;
    trial.report_running("anvils", "").await;
    let waiting = trial.read().await.unwrap();
    assert_eq!((waiting.cohort, waiting.why.as_str()), (0, "waits for 1 tenant to become ready"));
    let tenant = trial.world.get("anvils").await;
    let trouble = Some(v1::Trouble { kind: v1::trouble::Kind::Waits.into(), why: "a pod crashes".into(), ..Default::default() });
    let seen = v1::SeenTenant { uid: tenant.uid, epoch: tenant.status.unwrap().binding.unwrap().epoch, trouble, ..Default::default() };
    trial.agent.observe(v1::ObserveRequest { uid: "uid-c0".into(), tenants: vec![seen], ..Default::default() }).await.unwrap();
    assert_eq!(trial.read().await.unwrap().why, "waits for 1 tenant to become ready; tenant anvils: a pod crashes");
    trial.report_running("anvils", "2.0.0").await;
    trial.until_version("bolts", "2.0.0").await;
    trial.report("bolts", "2.0.0", v1::SeenTenant { observed: Observed::Running.into(), scaled_to_zero: true, ..Default::default() }).await;
    let done = until("the roll-out ends", || async { trial.read().await.ok().filter(|rollout| rollout.state() == State::Done) }).await;
    assert_eq!(done.counts, Some(v1::RolloutCounts { total: 3, ready: 1, unverified: 1, skipped: 1, ..Default::default() }));
    trial.report_running("bolts", "2.0.0").await;
    assert_eq!(trial.read().await.unwrap().counts, Some(v1::RolloutCounts { total: 3, ready: 2, skipped: 1, ..Default::default() }));
    let again = trial.rollouts.start_rollout(request).await.unwrap().into_inner().rollout.unwrap();
    assert_eq!(again.id, begun.id, "a retry begins no second roll-out");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_late_trouble_of_the_previous_version_fails_no_tenant() {
    let mut trial = Trial::begin().await;
    trial.rollouts.start_rollout(start()).await.unwrap();
    trial.until_version("anvils", "2.0.0").await;
    let blocked = |why: &str| v1::SeenTenant {
        trouble: Some(v1::Trouble { kind: v1::trouble::Kind::Blocked.into(), why: why.into(), ..Default::default() }),
        ..Default::default()
    };
    trial.report("anvils", "1.0.0", blocked("an old secret is missing")).await;
    assert_eq!(trial.read().await.unwrap().why, "waits for 1 tenant to become ready");
    trial.report("anvils", "2.0.0", blocked("a new secret is missing")).await;
    until("the roll-out stops", || async { trial.read().await.ok().filter(|rollout| rollout.state() == State::Stopped) }).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_dry_run_names_refused_values_and_changes_nothing() {
    let mut trial = Trial::begin().await;
    let tried =
        trial.rollouts.start_rollout(v1::StartRolloutRequest { dry_run: true, ..start() }).await.unwrap().into_inner().rollout.unwrap();
    assert_eq!(tried.cohorts.iter().map(|cohort| cohort.examples.join(" ")).collect::<Vec<_>>(), ["anvils", "bolts legacy"]);
    let [problem] = &tried.problems[..] else { panic!("{tried:?}") };
    assert!(problem.tenant == "legacy" && problem.why.contains("web"), "{problem:?}");
    assert_eq!(reason(&trial.read().await.unwrap_err()).1, "NO_ROLLOUT");

    let unknown = v1::StartRolloutRequest { version: "9".into(), ..start() };
    assert_eq!(trial.rollouts.start_rollout(unknown).await.unwrap_err().code(), Code::NotFound);
    let cohorts = [None, Some(Selector::BasisPoints(10_001)), Some(Selector::Label("tier".into()))].map(|selector| v1::Cohort { selector });
    let invalid =
        v1::StartRolloutRequest { options: Some(v1::RolloutOptions { cohorts: cohorts.into(), ..Default::default() }), ..start() };
    assert_eq!(
        fields(&trial.rollouts.start_rollout(invalid).await.unwrap_err()),
        ["options.cohorts[0].selector", "options.cohorts[1].basis_points", "options.cohorts[2].label"]
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_an_undo_or_an_explicit_update_brings_the_old_version_back() {
    let mut trial = Trial::begin().await;
    trial.rollouts.start_rollout(start()).await.unwrap();
    trial.until_version("anvils", "2.0.0").await;
    let outdated = v1::UpdateTenantRequest { name: "anvils".into(), spec: Some(spec("acme")), ..Default::default() };
    assert_eq!(trial.world.placement.update_tenant(outdated.clone()).await.unwrap_err().code(), Code::FailedPrecondition);
    trial.world.placement.update_tenant(v1::UpdateTenantRequest { undo_rollout: true, dry_run: true, ..outdated }).await.unwrap();

    let undo = |dry_run| v1::UndoRolloutRequest { request_id: new_id(), class: "shop".into(), dry_run, restore: false };
    let tried = trial.rollouts.undo_rollout(undo(true)).await.unwrap().into_inner().rollout.unwrap();
    assert_eq!((&tried.cohorts[0].examples[..], trial.read().await.unwrap().state()), (&["anvils".to_owned()][..], State::Running));
    assert!(trial.rollouts.undo_rollout(undo(false)).await.unwrap().into_inner().rollout.unwrap().undo);
    trial.until_version("anvils", "1.0.0").await;
    trial.rollouts.undo_rollout(undo(false)).await.unwrap();
    assert_eq!(trial.read().await.unwrap().state(), State::Running, "a second undo lets the first one go on");

    trial.report_running("anvils", "1.0.0").await;
    until("the undo ends", || async { trial.read().await.ok().filter(|rollout| rollout.state() == State::Done) }).await;
    assert_eq!(trial.rollouts.undo_rollout(undo(false)).await.unwrap().into_inner().rollout, None);
    let trouble = Some(v1::Trouble { kind: v1::trouble::Kind::Waits.into(), why: "a pod crashes".into(), ..Default::default() });
    trial.report("anvils", "1.0.0", v1::SeenTenant { trouble, ..Default::default() }).await;
    let refusal = trial.rollouts.undo_rollout(undo(false)).await.unwrap_err();
    assert!(refusal.message().contains("anvils has a trouble since it returned to version 1.0.0"), "{refusal}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_repeated_rollout_fails_while_more_tenants_have_troubles_than_it_allows() {
    let mut trial = Trial::begin().await;
    let release = v1::ReleaseTenantRequest { request_id: new_id(), name: "legacy".into(), ..Default::default() };
    trial.world.placement.release_tenant(release).await.unwrap();
    trial.rollouts.start_rollout(start()).await.unwrap();
    for name in ["anvils", "bolts"] {
        trial.until_version(name, "2.0.0").await;
        trial.report_running(name, "2.0.0").await;
    }
    until("the roll-out ends", || async { trial.read().await.ok().filter(|rollout| rollout.state() == State::Done) }).await;
    let trouble = Some(v1::Trouble { kind: v1::trouble::Kind::Waits.into(), why: "a pod crashes".into(), ..Default::default() });
    trial.report("bolts", "2.0.0", v1::SeenTenant { trouble, ..Default::default() }).await;
    let refusal = trial.rollouts.start_rollout(start()).await.unwrap_err();
    assert!(refusal.message().contains("too many tenants have one: 1 (--max-failing allows 0)"), "{refusal}");

    let mut tolerant = start();
    tolerant.options.as_mut().unwrap().max_failing = Some(v1::FailureLimit { limit: Some(v1::failure_limit::Limit::Tenants(1)) });
    let answer = trial.rollouts.start_rollout(tolerant).await.unwrap().into_inner();
    assert!(answer.rollout.is_none() && answer.warning.contains("are in trouble: 1"), "{answer:?}");

    trial.world.place("cogs", "acme").await;
    let refusal = trial.rollouts.start_rollout(start()).await.unwrap_err();
    assert!(refusal.message().contains("to further tenants with --retry"), "{refusal}");
}

#![allow(clippy::unwrap_used)] // a test that cannot continue should panic

mod copy;
mod folder;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use roadstead_api::v1;
use roadstead_api::v1::observed_tenant::Observed;
use roadstead_api::v1::tenant_intent::Role;
use roadstead_api::v1::trouble::Kind;
use roadstead_core::model::{Capacity, Timestamp};
use roadstead_core::reconcile::Part;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;

use super::tenant::Tenant;
use super::*;
use crate::engine::{CHANNEL_CAPACITY, Engine, ServiceEvent, Settings};

/// How long a test waits for something to happen.
const PATIENCE: Duration = Duration::from_secs(180);

/// A class with a database that writes to its volume until the volume is deleted, and a web server.
fn class() -> v1::Class {
    let template = serde_json::json!({
        "secrets": [
            {"name": "app", "data": {"url": "sql://{{ values.line }}:{{ secrets.db.password }}@db"}},
            {"name": "db", "generate": {"password": 24}},
        ],
        "quiesce": {"within": "5s", "steps": [{"scale": "Deployment/web"}]},
        "local": {
            "db": {"run": ["sh", "-c", "while echo {{ values.line }} >> {{ volumes.data }}/log; do sleep 0.05; done"]},
            "web": {"run": ["sh", "-c", "while test -d {{ volumes.data }}; do sleep 0.05; done"]},
        },
    });
    v1::Class {
        name: "shop".into(),
        version: "1".into(),
        values_schema_json: r#"{"properties": {"line": {"type": "string", "default": "hello"}}}"#.into(),
        template_json: template.to_string(),
        ..v1::Class::default()
    }
}

fn revision(index: u64) -> v1::Revision {
    v1::Revision { incarnation: 0, index }
}

fn tenant(role: Role) -> v1::TenantIntent {
    v1::TenantIntent {
        uid: "0000000000000007".into(),
        epoch: Some(revision(3)),
        role: role.into(),
        name: "acme".into(),
        owner: "acme-gmbh".into(),
        class: "shop".into(),
        version: "1".into(),
        values_json: "{}".into(),
        volumes: vec![v1::VolumeIntent { name: "data".into(), size_bytes: 1 << 20, storage: "fast".into(), uid: String::new() }],
        ..v1::TenantIntent::default()
    }
}

fn intent(generation: u64, tenants: Vec<v1::TenantIntent>) -> ServiceEvent {
    let message = v1::WatchIntentResponse { classes: vec![class()], tenants, generation: Some(revision(generation)), ..Default::default() };
    ServiceEvent::Intent(Box::new(message))
}

/// A cluster with an agent that can be restarted, and the placement service's side of the session.
struct World {
    folder: tempfile::TempDir,
    stops: StopsAll,
    events: mpsc::Sender<ServiceEvent>,
    reports: mpsc::Receiver<v1::ObserveRequest>,
    engine: JoinHandle<()>,
    /// The last report of the tenant.
    last: v1::SeenTenant,
}

impl World {
    async fn new() -> Self {
        Self::start(tempfile::tempdir().unwrap()).await
    }

    async fn start(folder: tempfile::TempDir) -> Self {
        let local = LocalInterpreter::open(&folder.path().join("c0"), "uid-c0", Capacity::default()).unwrap();
        let site = roadstead_class::Site { other_storage: Some("folder".to_owned()), ..Default::default() };
        let mut engine = Engine::new(local.clone(), Settings { site, ..Settings::default() }).await.unwrap();
        let ((events, received), (sent, reports)) = (mpsc::channel(CHANNEL_CAPACITY), mpsc::channel(CHANNEL_CAPACITY));
        let engine = tokio::spawn(async move { engine.run(received, sent).await });
        let world = Self { folder, stops: StopsAll(Some(local)), events, reports, engine, last: v1::SeenTenant::default() };
        world.events.send(ServiceEvent::StreamStarted).await.unwrap();
        world
    }

    async fn send(&self, event: ServiceEvent) {
        self.events.send(event).await.unwrap();
    }

    /// Replaces the agent by a new agent for the same folder. The processes keep running.
    async fn restart(self) -> Self {
        self.restart_after(|_| ()).await
    }

    /// Like [`World::restart`]. `change` may change the tenant's folder while no agent runs.
    async fn restart_after(mut self, change: impl FnOnce(&Path)) -> Self {
        let tenant = self.tenant();
        self.stops.0 = None;
        drop(self.events);
        self.engine.await.unwrap();
        change(&tenant);
        Self::start(self.folder).await
    }

    /// Accepts reports until `is` accepts the tenant's last report.
    async fn until(&mut self, what: &str, is: impl Fn(&v1::SeenTenant) -> bool) {
        let wait = async {
            while !is(&self.last) {
                let message = self.reports.recv().await.unwrap();
                self.events.send(ServiceEvent::ReportAccepted(v1::ObserveResponse::default())).await.unwrap();
                self.last = message.tenants.into_iter().next().unwrap_or(std::mem::take(&mut self.last));
            }
        };
        let waited = tokio::time::timeout(PATIENCE, wait).await;
        assert!(waited.is_ok(), "never reported: {what}; the last report is {:?}", self.last);
    }

    /// Accepts reports until the agent has reported everything again, as it does after each new stream.
    async fn until_all_reported(&mut self) {
        let wait = async {
            loop {
                let message = self.reports.recv().await.unwrap();
                self.events.send(ServiceEvent::ReportAccepted(v1::ObserveResponse::default())).await.unwrap();
                if message.capacity.is_some() {
                    break;
                }
            }
        };
        tokio::time::timeout(PATIENCE, wait).await.unwrap();
    }

    async fn until_observed(&mut self, observed: Observed) {
        self.until(observed.as_str_name(), |seen| seen.observed() == observed).await;
    }

    fn tenant(&self) -> PathBuf {
        self.folder.path().join("c0/tenants/acme-0000000000000007")
    }

    fn record(&self) -> record::Record {
        record::Record::read(&self.tenant()).unwrap()
    }

    fn pid(&self, workload: &str) -> i32 {
        self.record().workloads.unwrap()[workload].identity.unwrap().pid
    }
}

/// Ends a cluster's processes when its test ends.
struct StopsAll(Option<LocalInterpreter>);

impl Drop for StopsAll {
    fn drop(&mut self) {
        if let Some(local) = &self.0 {
            local.stop_all();
        }
    }
}

async fn until(what: &str, is: impl Fn() -> bool) {
    let wait = async {
        while !is() {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    assert!(tokio::time::timeout(PATIENCE, wait).await.is_ok(), "{what}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_tenant_runs_stops_runs_again_with_its_volume_and_is_purged() {
    let mut world = World::new().await;
    world.send(intent(5, vec![tenant(Role::Run)])).await;
    world.until_observed(Observed::Running).await;
    let log = world.tenant().join("volumes/data/log");
    until("the database writes to its volume", || std::fs::read_to_string(&log).is_ok_and(|text| text.starts_with("hello"))).await;
    let password = std::fs::read(world.tenant().join("secrets/db/password")).unwrap();
    assert_eq!(password.len(), 24);
    assert_eq!(world.last.volumes.len(), 1, "the uid of the volume is reported");

    world.send(intent(6, vec![tenant(Role::Stopped)])).await;
    world.until_observed(Observed::Stopped).await;
    assert_eq!(world.record().workloads, None);
    let written = std::fs::read(&log).unwrap();

    world.send(intent(7, vec![tenant(Role::Run)])).await;
    world.until_observed(Observed::Running).await;
    assert!(std::fs::read(&log).unwrap().starts_with(&written), "the tenant still has the same volume");
    assert_eq!(std::fs::read(world.tenant().join("secrets/db/password")).unwrap(), password, "the tenant still has the same secret");

    world.send(intent(8, vec![tenant(Role::Absent)])).await;
    world.until_observed(Observed::Absent).await;
    assert!(!world.tenant().exists());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_agent_adopts_running_processes_and_repeats_no_action() {
    let mut world = World::new().await;
    world.send(intent(5, vec![tenant(Role::Run)])).await;
    world.until_observed(Observed::Running).await;
    let (record, pid) = (world.record(), world.pid("db"));
    let mut world = world.restart().await;
    assert_eq!(world.pid("db"), pid);
    world.send(intent(5, vec![tenant(Role::Run)])).await;
    world.until_observed(Observed::Running).await;
    assert_eq!(world.record(), record);
    // The agent ignores an intent that is older than the last intent that it has acted on.
    world.send(ServiceEvent::StreamStarted).await;
    world.send(intent(4, vec![tenant(Role::Absent)])).await;
    world.until_all_reported().await;
    assert_eq!(world.pid("db"), pid);
    world.send(ServiceEvent::StreamStarted).await;
    world.send(intent(6, vec![tenant(Role::Run)])).await;
    world.until_observed(Observed::Running).await;
    assert_eq!(world.pid("db"), pid);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_tenant_that_the_intent_no_longer_names_keeps_running_and_is_reported_as_an_orphan() {
    let mut world = World::new().await;
    world.send(intent(5, vec![tenant(Role::Run)])).await;
    world.until_observed(Observed::Running).await;
    let pid = world.pid("db");
    world.send(ServiceEvent::StreamStarted).await;
    world.send(intent(6, vec![])).await;
    let orphans = async {
        loop {
            let message = world.reports.recv().await.unwrap();
            world.events.send(ServiceEvent::ReportAccepted(v1::ObserveResponse::default())).await.unwrap();
            if message.info.is_some_and(|info| info.orphans == 1) {
                break;
            }
        }
    };
    tokio::time::timeout(PATIENCE, orphans).await.unwrap();
    assert_eq!(world.pid("db"), pid);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nothing_is_created_for_a_stopped_tenant_before_it_should_run() {
    let mut world = World::new().await;
    world.send(intent(5, vec![tenant(Role::Stopped)])).await;
    world.until_observed(Observed::Stopped).await;
    assert!(!world.tenant().exists());
    world.send(intent(6, vec![tenant(Role::Run)])).await;
    world.until_observed(Observed::Running).await;
    assert!(world.record().workloads.is_some());
}

/// With a new generation, the same report can have another meaning for the placement service. For example, if a hibernated tenant is
/// deleted, `Stopped` confirms the first step of the deletion.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn everything_is_reported_again_when_only_the_generation_has_changed() {
    let mut world = World::new().await;
    world.send(intent(5, vec![tenant(Role::Stopped)])).await;
    world.until_observed(Observed::Stopped).await;
    world.last = v1::SeenTenant::default();
    world.send(intent(6, vec![])).await;
    world.until_observed(Observed::Stopped).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_tenant_of_a_newer_epoch_is_reported_for_that_epoch_and_not_changed() {
    let mut world = World::new().await;
    world.send(intent(5, vec![tenant(Role::Run)])).await;
    world.until_observed(Observed::Running).await;
    let pid = world.pid("db");
    let older = v1::TenantIntent { epoch: Some(revision(2)), ..tenant(Role::Absent) };
    world.send(intent(6, vec![older])).await;
    let blocked = |seen: &v1::SeenTenant| seen.trouble.as_ref().is_some_and(|trouble| trouble.kind() == Kind::Blocked);
    world.until("the tenant is blocked", blocked).await;
    assert_eq!((world.last.epoch, world.last.observed()), (Some(revision(3)), Observed::Running));
    assert_eq!(world.pid("db"), pid);
}

/// After a restore the placement service asks for a complete report.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_complete_report_is_sent_only_after_an_intent_of_the_new_incarnation_was_acted_on() {
    let mut world = World::new().await;
    world.send(intent(5, vec![tenant(Role::Run)])).await;
    world.until_observed(Observed::Running).await;
    let restored = v1::Revision { incarnation: 1, index: 2 };
    let answer = v1::ObserveResponse { complete_wanted: true, revision: Some(restored), ..Default::default() };
    for _ in 0..2 {
        world.send(ServiceEvent::StreamStarted).await;
        world.send(intent(5, vec![tenant(Role::Run)])).await;
        let report = tokio::time::timeout(PATIENCE, world.reports.recv()).await.unwrap().unwrap();
        world.send(ServiceEvent::ReportAccepted(answer.clone())).await;
        assert_eq!(report.complete_at, None, "the intent that was acted on is older than the restore");
    }
    let new = v1::Revision { incarnation: 1, index: 1 };
    let whole = v1::WatchIntentResponse { tenants: vec![tenant(Role::Run)], generation: Some(new), ..Default::default() };
    world.send(ServiceEvent::StreamStarted).await;
    world.send(ServiceEvent::Intent(Box::new(whole))).await;
    let complete = async {
        loop {
            let report = world.reports.recv().await.unwrap();
            world.send(ServiceEvent::ReportAccepted(answer.clone())).await;
            if report.complete_at == Some(restored) {
                return report;
            }
        }
    };
    let report = tokio::time::timeout(PATIENCE, complete).await.unwrap();
    assert_eq!(report.tenants.len(), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_process_that_ends_is_restarted_and_reported() {
    let mut world = World::new().await;
    world.send(intent(5, vec![tenant(Role::Run)])).await;
    world.until_observed(Observed::Running).await;
    let pid = world.pid("db");
    rustix::process::kill_process(rustix::process::Pid::from_raw(pid).unwrap(), rustix::process::Signal::KILL).unwrap();
    world.until("the tenant does not run", |seen| seen.observed() == Observed::Unspecified).await;
    world.until_observed(Observed::Running).await;
    assert_ne!(world.pid("db"), pid);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lost_volume_stops_its_tenant_and_is_never_created_again() {
    let mut world = World::new().await;
    world.send(intent(5, vec![tenant(Role::Run)])).await;
    world.until_observed(Observed::Running).await;
    // Deleting the folder could fail, because the tenant keeps creating its log in it.
    std::fs::rename(world.tenant().join("volumes/data"), world.folder.path().join("lost")).unwrap();
    let lost = |seen: &v1::SeenTenant| seen.trouble.as_ref().is_some_and(|trouble| trouble.kind() == Kind::VolumeLost);
    world.until("the loss is reported", lost).await;
    until("the tenant's processes have ended", || world.record().workloads.is_none()).await;
    assert!(!world.tenant().join("volumes/data").exists());
    // Even if the tenant's whole folder is deleted, the volume is not created again, because the placement service knows the volume.
    let mut world = world.restart_after(|tenant| std::fs::remove_dir_all(tenant).unwrap()).await;
    let mut known = tenant(Role::Run);
    known.volumes[0].uid = "0c9ee5b2-52b8-4d7c-9a5e-2f3a1b0c4d5e".into();
    world.send(intent(6, vec![known])).await;
    world.until("the loss is reported", lost).await;
    assert!(!world.tenant().exists());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_text_follows_the_values_and_keeps_its_generated_password() {
    let mut world = World::new().await;
    world.send(intent(5, vec![tenant(Role::Run)])).await;
    world.until_observed(Observed::Running).await;
    let secrets = world.tenant().join("secrets");
    let read = |key: &str| std::fs::read_to_string(secrets.join(key)).unwrap_or_default();
    let password = read("db/password");
    assert_eq!((password.len(), read("app/url")), (24, format!("sql://hello:{password}@db")));
    world.send(intent(6, vec![v1::TenantIntent { values_json: r#"{"line": "other"}"#.into(), ..tenant(Role::Run) }])).await;
    let is_current = || read("app/url") == format!("sql://other:{password}@db");
    until("the text has the new value", is_current).await;
    let world = world.restart_after(|tenant| std::fs::remove_dir_all(tenant.join("secrets/app")).unwrap()).await;
    world.send(intent(6, vec![v1::TenantIntent { values_json: r#"{"line": "other"}"#.into(), ..tenant(Role::Run) }])).await;
    until("the text is created again", is_current).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lost_secret_is_never_generated_again() {
    let mut world = World::new().await;
    world.send(intent(5, vec![tenant(Role::Run)])).await;
    world.until_observed(Observed::Running).await;
    std::fs::remove_dir_all(world.tenant().join("secrets/db")).unwrap();
    let lost = |seen: &v1::SeenTenant| seen.trouble.as_ref().is_some_and(|trouble| trouble.kind() == Kind::SecretLost);
    world.until("the loss is reported", lost).await;
    assert!(!world.tenant().join("secrets/db").exists());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_unknown_folder_with_the_name_of_a_tenant_is_not_changed() {
    let mut world = World::new().await;
    std::fs::create_dir_all(world.tenant()).unwrap();
    std::fs::write(world.tenant().join("theirs"), "important").unwrap();
    world.send(intent(5, vec![tenant(Role::Absent)])).await;
    let blocked = |seen: &v1::SeenTenant| seen.trouble.as_ref().is_some_and(|trouble| trouble.kind() == Kind::Blocked);
    world.until("the tenant is blocked", blocked).await;
    assert!(world.last.trouble.as_ref().unwrap().why.contains("not a tenant's folder"), "{:?}", world.last);
    assert_eq!(std::fs::read_to_string(world.tenant().join("theirs")).unwrap(), "important");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_agent_whose_intent_is_older_than_another_agents_does_nothing() {
    let mut world = World::new().await;
    world.send(intent(5, vec![tenant(Role::Run)])).await;
    world.until_observed(Observed::Running).await;
    let pid = world.pid("db");
    let other = LocalInterpreter::open(&world.folder.path().join("c0"), "uid-c0", Capacity::default()).unwrap();
    assert_eq!(other.load_generation().await.unwrap().index, 5);
    let generation = |index| Revision { index, ..Revision::default() };
    other.store_generation(generation(7)).await.unwrap();
    world.send(intent(6, vec![tenant(Role::Absent)])).await;
    world.send(intent(7, vec![tenant(Role::Run)])).await;
    world.until_observed(Observed::Running).await;
    assert_eq!(world.pid("db"), pid);
    other.store_generation(generation(9)).await.unwrap();
    world.send(intent(8, vec![tenant(Role::Stopped)])).await;
    // The agent can neither store an older generation nor act on its current intent.
    let local = world.stops.0.clone().unwrap();
    assert!(
        matches!(local.store_generation(generation(8)).await, Err(Failed::Refused(why)) if why.contains("newer than the received generation 0.8"))
    );
    let desired =
        DesiredTenant { intent: roadstead_wire::intent::intent(&tenant(Role::Stopped)).unwrap(), rendered: Err("nothing".to_owned()) };
    for action in [Action::Stop, Action::Delete, Action::Claim] {
        assert!(
            matches!(local.execute(&desired, &action).await, Err(Failed::Transient { why, .. }) if why.contains("acted on generation 0.9"))
        );
    }
    assert_eq!(world.pid("db"), pid);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_tenant_that_is_not_ready_within_the_time_of_its_class_is_reported_as_late() {
    let mut world = World::new().await;
    let template = serde_json::json!({"ready": {"within": "2s"}, "local": {"db": {"run": ["sh", "-c", "exit 3"]}}});
    let class = v1::Class { template_json: template.to_string(), ..class() };
    let tenants = vec![v1::TenantIntent { volumes: Vec::new(), ..tenant(Role::Run) }];
    let message = v1::WatchIntentResponse { classes: vec![class], tenants, generation: Some(revision(5)), ..Default::default() };
    world.send(ServiceEvent::Intent(Box::new(message))).await;
    let late = |trouble: &v1::Trouble| trouble.kind() == Kind::Blocked && trouble.why.starts_with("not ready within 2s: process db: ");
    world.until("the tenant is late because of its process", |seen| seen.trouble.as_ref().is_some_and(late)).await;
}

/// Accepts reports until `is` accepts the last reports of `count` tenants.
async fn until_all(world: &mut World, count: usize, is: impl Fn(&v1::SeenTenant) -> bool) {
    let mut last = BTreeMap::new();
    let wait = async {
        while last.values().filter(|seen| is(seen)).count() < count {
            let message = world.reports.recv().await.unwrap();
            world.events.send(ServiceEvent::ReportAccepted(v1::ObserveResponse::default())).await.unwrap();
            last.extend(message.tenants.into_iter().map(|seen| (seen.uid.clone(), seen)));
        }
    };
    let waited = tokio::time::timeout(PATIENCE, wait).await;
    assert!(waited.is_ok(), "{last:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn restarted_agents_remove_no_more_tenants_than_the_limit_allows() {
    const ALL: usize = 12;
    /// How many removals may begin without an operator's approval.
    const LIMIT: usize = 5;
    let mut world = World::new().await;
    let of = |number: usize, role: Role| v1::TenantIntent { uid: format!("{number:016x}"), name: format!("t-{number}"), ..tenant(role) };
    let all = |role: Role| (0..ALL).map(|number| of(number, role)).collect::<Vec<_>>();
    world.send(intent(5, all(Role::Hold))).await;
    until_all(&mut world, ALL, |seen| seen.observed() == Observed::Receiving).await;
    for generation in 6..9 {
        world.send(intent(generation, all(Role::Absent))).await;
        let is_over = |seen: &v1::SeenTenant| {
            seen.observed() == Observed::Absent || seen.trouble.as_ref().is_some_and(|trouble| trouble.kind() == Kind::HeldBack)
        };
        until_all(&mut world, ALL, is_over).await;
        let left = std::fs::read_dir(world.folder.path().join("c0/tenants")).unwrap().count();
        assert_eq!(left, ALL - LIMIT, "in generation {generation}");
        world = world.restart().await;
    }
    // A second agent can only store its removals after it has read the removals that the first agent has stored in the meantime.
    let other = LocalInterpreter::open(&world.folder.path().join("c0"), "uid-c0", Capacity::default()).unwrap();
    let kept = other.load_removals().await.unwrap();
    assert_eq!(kept.len(), LIMIT);
    let theirs = kept.iter().map(|(id, begun)| (*id, *begun)).chain([(TenantId(77), Timestamp(1))]).collect();
    let local = world.stops.0.clone().unwrap();
    assert_eq!(local.store_removals(&theirs).await.as_ref(), Ok(&theirs));
    let ours = kept.iter().map(|(id, begun)| (*id, *begun)).chain([(TenantId(78), Timestamp(2))]).collect();
    assert_eq!(
        other.store_removals(&ours).await.as_ref(),
        Ok(&theirs),
        "the other agent has stored a removal that this agent has not read yet"
    );
    assert_eq!(other.store_removals(&ours).await.as_ref(), Ok(&ours), "now this agent has read the removals of the other agent");
}

/// Asks the agent what would change for this tenant, and returns the answer.
async fn ask(world: &World, tenant: v1::TenantIntent) -> v1::AnswerDiffRequest {
    let (answers, mut answer) = mpsc::channel(1);
    let question = v1::DiffQuestion { id: "q".into(), class: Some(class()), tenant: Some(tenant), ..Default::default() };
    world.send(ServiceEvent::DiffRequested(Box::new(question), answers)).await;
    tokio::time::timeout(PATIENCE, answer.recv()).await.unwrap().unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_question_shows_what_would_change_and_changes_nothing() {
    let mut world = World::new().await;
    let objects = |answer: &v1::AnswerDiffRequest| {
        let of = |diff: &v1::ObjectDiff| (diff.object.clone(), diff.change());
        answer.objects.iter().map(of).collect::<Vec<_>>()
    };
    use v1::object_diff::Change;
    let new = ask(&world, tenant(Role::Run)).await;
    let made = ["Process/db", "Process/web", "Volume/data"].map(|object| (object.to_owned(), Change::Created));
    assert_eq!((objects(&new), new.error.as_str(), new.uid.as_str()), (made.to_vec(), "", "uid-c0"));
    assert!(!world.tenant().exists(), "nothing was created");

    world.send(intent(5, vec![tenant(Role::Run)])).await;
    world.until_observed(Observed::Running).await;
    let record = world.record();
    let same = ask(&world, tenant(Role::Run)).await;
    assert!(same.objects.is_empty() && same.error.is_empty(), "{same:?}");
    let changed = v1::TenantIntent { values_json: r#"{"line": "other"}"#.into(), hostnames: vec!["a.example".into()], ..tenant(Role::Run) };
    let answer = ask(&world, changed).await;
    let expected = [("Process/db".to_owned(), Change::Changed), ("Routes/hostnames".to_owned(), Change::Created)];
    assert_eq!(objects(&answer), expected);
    assert!(answer.objects[0].before.contains("echo hello") && answer.objects[0].after.contains("echo other"), "{answer:?}");
    assert_eq!(world.record(), record, "nothing was changed");
    let password = std::fs::read_to_string(world.tenant().join("secrets/db/password")).unwrap();
    assert!(!format!("{answer:?}{new:?}").contains(&password), "no secret is shown");

    let wrong = ask(&world, v1::TenantIntent { values_json: r#"{"line": 7}"#.into(), ..tenant(Role::Run) }).await;
    assert!(!wrong.error.is_empty() && wrong.objects.is_empty(), "{wrong:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_process_that_outlasts_the_time_for_its_step_is_reported_no_later_than_the_stop() {
    let mut world = World::new().await;
    let run = "trap '' TERM; touch {{ volumes.data }}/deaf; while test -d {{ volumes.data }}; do sleep 0.05; done";
    let template = serde_json::json!({"quiesce": {"within": "1s", "steps": [{"scale": "Deployment/web"}]}, "local": {"web": {"run": ["sh", "-c", run]}}});
    let intent = |generation, role| {
        let (classes, generation) = (vec![v1::Class { template_json: template.to_string(), ..class() }], Some(revision(generation)));
        ServiceEvent::Intent(Box::new(v1::WatchIntentResponse { classes, tenants: vec![tenant(role)], generation, ..Default::default() }))
    };
    world.send(intent(5, Role::Run)).await;
    world.until_observed(Observed::Running).await;
    until("the process ignores SIGTERM", || world.tenant().join("volumes/data/deaf").exists()).await;
    world.send(intent(6, Role::Stopped)).await;
    let mut notices = Vec::new();
    loop {
        let report = tokio::time::timeout(PATIENCE, world.reports.recv()).await.unwrap().unwrap();
        world.send(ServiceEvent::ReportAccepted(v1::ObserveResponse::default())).await;
        notices.extend(report.notices.into_iter().map(|notice| notice.message));
        if report.tenants.iter().any(|seen| seen.observed() == Observed::Stopped) {
            break;
        }
    }
    assert_eq!(notices, ["step 1 of 1 did not succeed within 1 s: the process of Deployment/web had not ended"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_command_waits_for_the_one_that_an_earlier_agent_has_started() {
    let command =
        r#"echo "$1" >> volumes/data/names; while [ -e "volumes/data/$1" ]; do sleep 0.05; done; echo ended >> volumes/data/names"#;
    let template = serde_json::json!({
        "personalise": [{"exec": {"in": "Deployment/web", "run": ["sh", "-c", command, "sh", "{{ values.line }}"]}}],
        "local": {"web": {"run": ["sh", "-c", "while test -d {{ volumes.data }}; do sleep 0.05; done"]}},
    });
    let with_line = |generation, line: &str| {
        let classes = vec![v1::Class { template_json: template.to_string(), ..class() }];
        let tenants = vec![v1::TenantIntent { values_json: format!(r#"{{"line": "{line}"}}"#), ..tenant(Role::Run) }];
        ServiceEvent::Intent(Box::new(v1::WatchIntentResponse {
            classes,
            tenants,
            generation: Some(revision(generation)),
            ..Default::default()
        }))
    };
    let mut world = World::new().await;
    world.send(with_line(5, "first")).await;
    world.until_observed(Observed::Running).await;
    let data = world.tenant().join("volumes/data");
    let names = || std::fs::read_to_string(data.join("names")).unwrap();
    std::fs::write(data.join("slow"), "").unwrap();
    world.send(with_line(6, "slow")).await;
    until("the slow command starts", || names().contains("slow")).await;
    let mut world = world.restart().await;
    world.send(with_line(7, "last")).await;
    world.until("the wait", |seen| seen.trouble.as_ref().is_some_and(|trouble| trouble.why.contains("an earlier agent"))).await;
    std::fs::remove_file(data.join("slow")).unwrap();
    world.until_observed(Observed::Running).await;
    assert_eq!(names(), "first\nended\nslow\nended\nlast\nended\n");
}

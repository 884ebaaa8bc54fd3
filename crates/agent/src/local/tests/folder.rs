//! Tests of a tenant's folder: copied secrets, adopted objects, interrupted deletions.

use super::*;
use crate::local::process::Process;
use crate::local::record::Record;

/// An intent with a class that has this template, and a tenant without volumes.
fn with_template(generation: u64, template: &serde_json::Value, role: Role) -> ServiceEvent {
    let class = v1::Class { template_json: template.to_string(), ..class() };
    let tenants = vec![v1::TenantIntent { volumes: Vec::new(), ..tenant(role) }];
    let message = v1::WatchIntentResponse { classes: vec![class], tenants, generation: Some(revision(generation)), ..Default::default() };
    ServiceEvent::Intent(Box::new(message))
}

/// The contents of a secret, by key.
fn contents(folder: &Path) -> BTreeMap<String, String> {
    let text = |bytes: Vec<u8>| String::from_utf8(bytes).unwrap();
    secrets::read(folder).unwrap_or_default().into_iter().map(|(key, value)| (key, text(value))).collect()
}

fn keys<const N: usize>(all: [(&str, &str); N]) -> BTreeMap<String, String> {
    all.map(|(key, value)| (key.to_owned(), value.to_owned())).into()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_copied_secret_follows_its_original() {
    let mut world = World::new().await;
    let templates = world.folder.path().join("c0/templates");
    let change = |name: &str, to: BTreeMap<String, String>| {
        let bytes = to.into_iter().map(|(key, value)| (key, value.into_bytes())).collect();
        secrets::write(&templates.join(name), &bytes).unwrap();
    };
    change("shared-ca", keys([("ca", "one")]));
    change("shared-smtp", keys([("user", "one"), ("password", "one")]));
    let template = serde_json::json!({
        "secrets": [{"name": "ca", "copy": "shared-ca"}, {"name": "smtp", "copy": "shared-smtp", "onChange": "restart"}],
        "local": {"db": {"run": ["sleep", "1000"]}},
    });
    world.send(with_template(5, &template, Role::Run)).await;
    world.until_observed(Observed::Running).await;
    let copy = |name: &str| world.folder.path().join("c0/tenants/acme-0000000000000007/secrets").join(name);
    let (ca, smtp, pid) = (copy("ca"), copy("smtp"), world.pid("db"));
    assert_eq!((contents(&ca), contents(&smtp)), (keys([("ca", "one")]), keys([("user", "one"), ("password", "one")])));

    change("shared-ca", keys([("ca", "two")]));
    until("the copy follows", || contents(&ca) == keys([("ca", "two")])).await;
    assert_eq!(world.pid("db"), pid, "this secret does not restart processes");
    // The agent would restart the processes for each step of a change that is not atomic.
    std::fs::remove_file(templates.join("shared-smtp/password")).unwrap();
    until("the copy follows, without removed keys", || contents(&smtp) == keys([("user", "one")])).await;
    until("the processes are restarted", || world.pid("db") != pid).await;

    let pid = world.pid("db");
    std::fs::rename(templates.join("shared-ca"), world.folder.path().join("removed")).unwrap();
    world.until("the original is missing", |seen| seen.trouble.as_ref().is_some_and(|trouble| trouble.kind() == Kind::Warning)).await;
    assert_eq!(world.last.observed(), Observed::Running);
    let why = &world.last.trouble.as_ref().unwrap().why;
    assert!(why.contains("the secret `shared-ca`, which `ca` is copied from, is not in"), "{why}");
    assert_eq!((contents(&ca), world.pid("db")), (keys([("ca", "two")]), pid), "the copy and the processes are left as they are");
    change("shared-ca", keys([("ca", "two")]));
    world.until("the tenant runs again", |seen| seen.trouble.is_none() && seen.observed() == Observed::Running).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_generated_value_that_the_class_has_dropped_is_never_overwritten() {
    let mut world = World::new().await;
    let with_secret = |generation, secret| with_template(generation, &serde_json::json!({"secrets": [secret]}), Role::Run);
    world.send(with_secret(5, serde_json::json!({"name": "db", "generate": {"password": 24}}))).await;
    world.until_observed(Observed::Running).await;
    let generated = contents(&world.tenant().join("secrets/db"));
    for (generation, secret, why) in [
        (6, serde_json::json!({"name": "db", "data": {"password": "fixed"}}), "would overwrite a generated value"),
        (7, serde_json::json!({"name": "db", "given": ["password"]}), "would overwrite generated values"),
    ] {
        world.send(with_secret(generation, secret)).await;
        world.until("the change is refused", |seen| seen.trouble.as_ref().is_some_and(|trouble| trouble.why.contains(why))).await;
        assert_eq!(contents(&world.tenant().join("secrets/db")), generated);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn objects_that_were_created_and_not_recorded_are_adopted() {
    let mut world = World::new().await;
    world.send(intent(5, vec![tenant(Role::Run)])).await;
    world.until_observed(Observed::Running).await;
    let (record, password) = (world.record(), contents(&world.tenant().join("secrets/db")));
    let forget = |tenant: &Path| {
        let known = Record::read(tenant).unwrap();
        Record { secrets: Vec::new(), volumes: BTreeMap::new(), ..known }.write(tenant).unwrap();
    };
    let mut world = world.restart_after(forget).await;
    world.send(intent(5, vec![tenant(Role::Run)])).await;
    world.until_observed(Observed::Running).await;
    assert_eq!((world.record(), contents(&world.tenant().join("secrets/db"))), (record, password));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_folder_with_only_an_unfinished_record_can_be_claimed() {
    let mut world = World::new().await;
    std::fs::create_dir_all(world.tenant()).unwrap();
    std::fs::write(record::partial_file(&world.tenant()), "{").unwrap();
    world.send(intent(5, vec![tenant(Role::Run)])).await;
    world.until_observed(Observed::Running).await;
}

/// Returns a stopped tenant whose deletion was interrupted after `steps` steps. Also returns the number of steps in a complete deletion.
async fn half_deleted(steps: usize) -> (World, usize) {
    let mut world = World::new().await;
    world.send(intent(5, vec![tenant(Role::Receive)])).await;
    world.until_observed(Observed::Receiving).await;
    let mut all = 0;
    let delete = |folder: &Path| {
        let paths = Tenant::load(folder.to_owned(), PathBuf::new()).unwrap().deletion_order().unwrap();
        for path in &paths[..steps.min(paths.len())] {
            if path.is_dir() { std::fs::remove_dir_all(path).unwrap() } else { std::fs::remove_file(path).unwrap() }
        }
        all = paths.len();
    };
    let world = world.restart_after(delete).await;
    (world, all)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_deletion_that_was_interrupted_anywhere_is_completed() {
    let mut steps = 0;
    loop {
        let (mut world, all) = half_deleted(steps).await;
        assert_eq!(world.tenant().exists(), steps < all);
        world.send(intent(6, vec![tenant(Role::Absent)])).await;
        world.until_observed(Observed::Absent).await;
        assert!(!world.tenant().exists(), "after {steps} of {all} steps");
        if steps == all {
            break;
        }
        steps += 1;
    }
    assert_eq!(steps, 7, "the two things that identify the volume, three folders, the spare space, the record");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_volume_that_was_emptied_or_restored_is_not_lost_but_a_new_folder_in_its_place_is() {
    let mut world = World::new().await;
    world.send(intent(4, vec![tenant(Role::Run)])).await;
    world.until_observed(Observed::Running).await;
    world.send(intent(5, vec![tenant(Role::Stopped)])).await;
    world.until_observed(Observed::Stopped).await;
    let mut world = world.restart_after(|tenant| std::fs::remove_file(tenant.join("volumes/data/.roadstead-volume")).unwrap()).await;
    world.send(intent(6, vec![tenant(Role::Run)])).await;
    world.until_observed(Observed::Running).await;
    world.send(intent(7, vec![tenant(Role::Stopped)])).await;
    world.until_observed(Observed::Stopped).await;
    let mut world =
        world.restart_after(|tenant| std::fs::write(tenant.join("volumes/data/.roadstead-volume"), "of another").unwrap()).await;
    world.send(intent(8, vec![tenant(Role::Run)])).await;
    world.until_observed(Observed::Running).await;
    std::fs::rename(world.tenant().join("volumes/data"), world.folder.path().join("lost")).unwrap();
    std::fs::create_dir(world.tenant().join("volumes/data")).unwrap();
    world.until("the loss is reported", |seen| seen.trouble.as_ref().is_some_and(|trouble| trouble.kind() == Kind::VolumeLost)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_partly_deleted_volume_counts_as_lost() {
    let (mut world, _) = half_deleted(2).await;
    assert!(world.tenant().join("volumes/data").exists());
    world.send(intent(6, vec![tenant(Role::Run)])).await;
    world.until("the loss is reported", |seen| seen.trouble.as_ref().is_some_and(|trouble| trouble.kind() == Kind::VolumeLost)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_tenant_is_absent_only_after_its_processes_have_ended_even_if_its_folder_is_gone() {
    let mut world = World::new().await;
    let template = serde_json::json!({"local": {"db": {"run": ["sleep", "1000"]}}});
    world.send(with_template(5, &template, Role::Run)).await;
    world.until_observed(Observed::Running).await;
    let started = world.record().workloads.unwrap()["db"].clone();
    let is_running = || Process::adopt(started.program.clone(), started.identity.unwrap(), Path::new("no-log")).is_some();
    let mut world = world.restart().await;
    std::fs::remove_dir_all(world.tenant()).unwrap();
    assert!(is_running());
    world.send(with_template(6, &template, Role::Absent)).await;
    world.until_observed(Observed::Absent).await;
    assert!(!is_running());
    assert!(!world.tenant().exists());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn if_one_process_cannot_be_started_the_next_agent_adopts_the_others() {
    let mut world = World::new().await;
    let template = serde_json::json!({"local": {"a": {"run": ["/no/such/program"]}, "db": {"run": ["sleep", "1000"]}}});
    world.send(with_template(5, &template, Role::Run)).await;
    world
        .until("the reason is reported", |seen| {
            seen.trouble.as_ref().is_some_and(|trouble| trouble.why.contains("process a cannot be started"))
        })
        .await;
    let started = world.record().workloads.unwrap()["db"].clone();
    let is_running = || Process::adopt(started.program.clone(), started.identity.unwrap(), Path::new("no-log")).is_some();
    assert!(is_running());
    let mut world = world.restart().await;
    world.send(with_template(6, &template, Role::Stopped)).await;
    world.until_observed(Observed::Stopped).await;
    assert!(!is_running());
}

#[tokio::test]
async fn a_hand_over_is_a_change_that_the_engine_receives() {
    let folder = tempfile::tempdir().unwrap();
    let local = LocalInterpreter::open(folder.path(), "uid-c0", Capacity::default()).unwrap();
    let desired =
        DesiredTenant { intent: roadstead_wire::intent::intent(&tenant(Role::Stopped)).unwrap(), rendered: Err("nothing".to_owned()) };
    local.execute(&desired, &Action::Claim).await.unwrap();
    local.next_changes().await;
    local.hand_over(&desired).await.unwrap();
    let changes = tokio::time::timeout(PATIENCE, local.next_changes()).await.unwrap();
    assert!(changes.tenants.contains(&desired.intent.id));
}

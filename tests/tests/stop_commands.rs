//! Tests the commands that a class runs in pods during a stop, on a real node. Needs root.

use anyhow::{Context, Result, ensure};
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::Pod;
use kube::Api;
use kube::api::{Patch, PatchParams};
use roadstead_agent::interpreter::{DesiredTenant, Failed, Interpreter};
use roadstead_class::{Exec, Manifest, StopStep};
use roadstead_core::model::{Millis, Role};
use roadstead_core::reconcile::{Action, Condition, Part};
use roadstead_tests::testbed::{GUEST_IMAGE, STORAGE_CLASS, WholeCluster};
use serde_json::{Value, json};

use crate::interpreter::world::{AgentOptions, World, manifest, name, tenant};

const HOME: &str = "commands";
const TENANT: u64 = 50;
const MEBIBYTES: u32 = 16;

fn container(args: Value) -> Value {
    json!({"name": "guest", "image": GUEST_IMAGE, "imagePullPolicy": "Never", "args": args,
        "resources": {"requests": {"cpu": "10m", "memory": "16Mi"}, "limits": {"memory": "64Mi"}}})
}

/// A database with a log on its volume, and a Deployment that uses the database.
fn workloads() -> Vec<Manifest> {
    let labels = |app: &str| json!({"labels": {"app": app}});
    let mut serves = container(json!(["serve", ":8080", "/data/log"]));
    serves["volumeMounts"] = json!([{"name": "data", "mountPath": "/data"}]);
    serves["readinessProbe"] = json!({"httpGet": {"path": "/", "port": 8080}, "periodSeconds": 1});
    let volumes = json!([{"name": "data", "persistentVolumeClaim": {"claimName": "data"}}]);
    let db = json!({"spec": {"serviceName": "db", "replicas": 1, "selector": {"matchLabels": {"app": "db"}},
        "template": {"metadata": labels("db"), "spec": {"containers": [serves], "volumes": volumes}}}});
    let pauses = container(json!(["pause"]));
    let web = json!({"spec": {"replicas": 1, "selector": {"matchLabels": {"app": "web"}},
        "template": {"metadata": labels("web"), "spec": {"containers": [pauses]}}}});
    vec![manifest(HOME, TENANT, "apps/v1", "StatefulSet", "db", db), manifest(HOME, TENANT, "apps/v1", "Deployment", "web", web)]
}

fn append(file: &str, line: &str) -> Vec<String> {
    ["/guest", "append", file, line].map(str::to_owned).to_vec()
}

/// A stop step that appends a line to the database's log. Undoing the step appends another line.
fn noted(line: &str, undo: &str) -> StopStep {
    StopStep::Exec(Exec { target: "StatefulSet/db".to_owned(), run: append("/data/log", line), undo: append("/data/log", undo) })
}

fn job(world: &World) -> DesiredTenant {
    let mut job = tenant(TENANT, HOME, Role::Run);
    world.change(&mut job, |rendered| {
        let claim = &mut rendered.volumes.get_mut(&name("data")).expect("the tenant has a volume").body["spec"];
        claim["storageClassName"] = json!(STORAGE_CLASS);
        claim["resources"]["requests"]["storage"] = json!(format!("{MEBIBYTES}Mi"));
        rendered.parts.insert(Part::Workloads, workloads());
        let scale = |workload: &str| StopStep::Scale(workload.to_owned());
        rendered.stop_steps =
            vec![noted("freeze", "thaw"), scale("Deployment/web"), noted("checkpoint", "resume"), scale("StatefulSet/db")];
        rendered.stop_within = Some(Millis::from_secs(600));
    });
    job.intent.volumes[0].size.0 = u64::from(MEBIBYTES) << 20;
    job
}

/// Gives a running tenant a command and a step that keeps the database running, and wants the tenant stopped.
async fn use_command(world: &World, job: &mut DesiredTenant, run: Vec<String>, undo: Vec<String>) -> Result<()> {
    let steps = vec![StopStep::Exec(Exec { target: "StatefulSet/db".to_owned(), run, undo }), StopStep::Scale("Deployment/web".to_owned())];
    world.change(job, |rendered| rendered.stop_steps = steps);
    world.until_condition(job, &Condition::Running).await?;
    world.kube.take_notices();
    job.intent.role = Role::Stopped;
    Ok(())
}

fn has_notice(world: &World, text: &str) -> Result<()> {
    let notices = world.kube.take_notices();
    ensure!(notices.iter().any(|notice| notice.message.contains(text)), "{notices:?}");
    Ok(())
}

async fn until_replaced(world: &World, job: &DesiredTenant, old: Option<String>) -> Result<()> {
    let pods: Api<Pod> = Api::namespaced(world.client(), HOME);
    let is_replaced = || async { Ok(pods.get_opt("db-0").await?.is_some_and(|pod| pod.metadata.uid != old && is_ready(&pod))) };
    world.step_until("the pod is replaced", job, is_replaced).await?;
    world.until_condition(job, &Condition::Running).await
}

fn is_ready(pod: &Pod) -> bool {
    json!(pod.status)["containerStatuses"][0]["ready"] == true
}

async fn a_pod_in_an_unknown_state_is_replaced(world: &World, job: &mut DesiredTenant) -> Result<()> {
    let pods: Api<Pod> = Api::namespaced(world.client(), HOME);
    let (works, fails) = (append("/data/log", "x"), append("/nowhere/log", "x"));
    for (run, undo, because) in [(&fails, &works, "may still have been running"), (&works, &fails, "could not be undone")] {
        use_command(world, job, run.clone(), undo.clone()).await?;
        let old = pods.get("db-0").await?.metadata.uid;
        ensure!(world.kube.execute(job, &Action::Stop).await.is_ok() == (*run == works));
        job.intent.role = Role::Run;
        let diffs = world.kube.diff(job).await?;
        ensure!(diffs.iter().any(|diff| diff.object == "StatefulSet/db" && diff.note.contains("must be undone")), "{diffs:?}");
        until_replaced(world, job, old).await?;
        has_notice(world, because)?;
    }
    Ok(())
}

async fn a_command_fails_if_its_pod_ends_first(world: &World, job: &mut DesiredTenant) -> Result<()> {
    use_command(world, job, append("/nowhere/log", "x"), Vec::new()).await?;
    ensure!(world.kube.execute(job, &Action::Stop).await.is_err(), "the command has succeeded");
    // Without a new pod, no command fails any more.
    let sets: Api<StatefulSet> = Api::namespaced(world.client(), HOME);
    sets.patch_scale("db", &PatchParams::default(), &Patch::Merge(json!({"spec": {"replicas": 0}}))).await?;
    world.until_condition(job, &Condition::Stopped).await?;
    has_notice(world, "pod db-0 has ended before the command `/guest append /nowhere/log x` succeeded")?;
    job.intent.role = Role::Run;
    world.until_condition(job, &Condition::Running).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stop_commands_run_once_in_order_and_are_undone_in_reverse_order() -> Result<()> {
    let cluster = WholeCluster::start("commands").await?;
    let log = cluster.add_volume("v0", MEBIBYTES).await?.join("log");
    let written = || std::fs::read_to_string(&log).unwrap_or_default();
    let world = World::in_cluster(cluster.plane()).await?;
    let mut job = job(&world);
    let of = |role, job: &mut DesiredTenant| job.intent.role = role;
    world.until_condition(&job, &Condition::Running).await?;

    // Each command runs once, before the database ends. Nothing is undone, because the commands never ran in the new pods.
    of(Role::Stopped, &mut job);
    world.until_condition(&job, &Condition::Stopped).await?;
    assert_eq!(written(), "started\nfreeze\ncheckpoint\nstopped\n");
    of(Role::Run, &mut job);
    world.until_condition(&job, &Condition::Running).await?;
    assert_eq!(written(), "started\nfreeze\ncheckpoint\nstopped\nstarted\n");

    // Another agent continues the stop, and then the stop is cancelled. This agent repeats no command, and undoes every command that has
    // run.
    std::fs::write(&log, "")?;
    let pods: Api<Pod> = Api::namespaced(world.client(), HOME);
    let before = pods.get("db-0").await?.metadata.uid;
    of(Role::Stopped, &mut job);
    world.until_reason(&job, "it is being stopped").await?;
    assert_eq!(written(), "freeze\n");
    let other = world.another_agent().await?;
    other.until_reason(&job, "it is being stopped").await?;
    ensure!(written().starts_with("freeze\n") && written().matches("freeze").count() == 1, "{}", written());
    of(Role::Run, &mut job);
    other.until_condition(&job, &Condition::Running).await?;
    let expected = if written().contains("checkpoint") { "freeze\ncheckpoint\nresume\nthaw\n" } else { "freeze\nthaw\n" };
    assert_eq!(written(), expected);
    assert_eq!(pods.get("db-0").await?.metadata.uid, before);
    let writes = other.writes();
    other.until_condition(&job, &Condition::Running).await?;
    assert_eq!(other.writes(), writes);

    // If the agent lacks the permission to run commands, the reason says what to do.
    let cores = ["nodes", "pods", "namespaces", "configmaps", "secrets", "persistentvolumeclaims", "services", "resourcequotas", "events"];
    let all = |group: &str, resources: Value| json!({"apiGroups": [group], "resources": resources, "verbs": ["*"]});
    let others = ["apps", "batch", "autoscaling", "networking.k8s.io", "storage.k8s.io"].map(|group| all(group, json!(["*"])));
    let rules: Vec<Value> = others.into_iter().chain([all("", json!(cores)), all("", json!(["persistentvolumes"]))]).collect();
    let rbac = "rbac.authorization.k8s.io";
    let role = json!({"apiVersion": format!("{rbac}/v1"), "kind": "ClusterRole", "metadata": {"name": "no-exec"}, "rules": rules});
    let binding = json!({"apiVersion": format!("{rbac}/v1"), "kind": "ClusterRoleBinding", "metadata": {"name": "no-exec"},
        "roleRef": {"apiGroup": rbac, "kind": "ClusterRole", "name": "no-exec"}, "subjects": [{"apiGroup": rbac, "kind": "User", "name": "no-exec"}]});
    world.create(rbac, "v1", "ClusterRole", &role).await?;
    world.create(rbac, "v1", "ClusterRoleBinding", &binding).await?;
    let limited = world.another_agent_with(&AgentOptions { user: Some("no-exec".to_owned()), ..AgentOptions::default() }).await?;
    limited.until_condition(&job, &Condition::Running).await?;
    of(Role::Stopped, &mut job);
    let refused = limited.kube.execute(&job, &Action::Stop).await;
    let wanted = |why: &str| why.contains("the agent lacks the permission; run `roadstead join` again") && why.contains("\"pods/exec\"");
    ensure!(matches!(&refused, Err(Failed::Refused(why)) if wanted(why)), "{refused:?}");
    of(Role::Run, &mut job);
    world.until_condition(&job, &Condition::Running).await?;

    a_pod_in_an_unknown_state_is_replaced(&world, &mut job).await?;
    a_command_fails_if_its_pod_ends_first(&world, &mut job).await?;

    // The reason contains the error of a failed command. When the time limit has passed, the tenant stops without the command.
    world.change(&mut job, |rendered| {
        let fails = Exec { target: "StatefulSet/db".to_owned(), run: append("/nowhere/log", "x"), undo: Vec::new() };
        rendered.stop_steps = vec![StopStep::Exec(fails)];
    });
    world.until_condition(&job, &Condition::Running).await?;
    of(Role::Stopped, &mut job);
    let failed = world.kube.execute(&job, &Action::Stop).await;
    let Err(Failed::Transient { why, .. }) = failed else { anyhow::bail!("{failed:?}") };
    ensure!(
        why.starts_with("StatefulSet/db: the command `/guest append /nowhere/log x` in pod db-0 failed with exit code 1: guest: open"),
        "{why}"
    );
    world.change(&mut job, |rendered| rendered.stop_within = Some(Millis::from_secs(1)));
    world.until_condition(&job, &Condition::Stopped).await?;
    written().ends_with("stopped\n").then_some(()).context("the database did not stop in order")
}

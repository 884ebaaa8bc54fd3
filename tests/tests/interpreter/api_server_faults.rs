//! Tests of the agent with a faulty API server: overloaded, slow or unreachable, with expired watches or a rejected token, or with objects
//! that change during a request. In all cases, existing objects stay, no object is created twice, and the agent reports the cause.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use crate::interpreter::agent::{Agent, intent, namespace};
use crate::interpreter::faults::{Fault, is_watch};
use crate::interpreter::world::{AgentOptions, World, tenant};
use anyhow::{Context, Result, ensure};
use k8s_openapi::api::core::v1::{ConfigMap, Namespace, PersistentVolumeClaim, Secret, ServiceAccount};
use kube::api::{DeleteParams, ListParams, Patch, PatchParams, PostParams};
use kube::{Api, Client};
use roadstead_agent::interpreter::{Failed, Interpreter};
use roadstead_agent::kube::client_through;
use roadstead_api::v1::observed_tenant::Observed;
use roadstead_api::v1::tenant_intent::Role;
use roadstead_core::reconcile::{Action, Condition, Part};
use roadstead_tests::process::{HUNG_AFTER, until};
use roadstead_tests::testbed::Options;
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpListener;
use tokio::sync::Notify;
use tonic::codegen::http::Request;
use tonic::codegen::http::request::Parts;
use tower::layer::util::Identity;

/// The agent counts time in whole milliseconds, so a pause may be up to one millisecond too short.
const AGENTS_CLOCK: Duration = Duration::from_millis(1);

/// The response of an overloaded API server: a header with the time to wait, and plain text.
fn too_busy(seconds: u32) -> Fault {
    Fault::Answer(429, vec![("retry-after", seconds.to_string())], "Too many requests, please try again later.\n".to_owned())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_throttled_shard_waits_as_long_as_the_server_asks_and_others_continue() -> Result<()> {
    const LATER: u32 = 8;
    let world = World::start(Options { controllers: false, ..Options::default() }).await?;
    let path = format!("/api/v1/namespaces/{}/configmaps/settings", namespace(1));
    let of = path.clone();
    world.faults.add(move |request| request.uri.path() == of, too_busy(LATER));
    let agent = Agent::start(world.kube.clone()).await?;
    let others = (10..30).map(|number| intent(number, 1, Role::Run));
    agent.send_intent(5, others.chain([intent(1, 0, Role::Run)]).collect()).await?;
    // When the agent reports the refusal, it has already paused the shard.
    let trouble = agent.until_trouble(1, "ConfigMap/settings: the API server has too many requests").await?;
    assert_eq!(trouble.kind(), roadstead_api::v1::trouble::Kind::Waits, "{trouble:?}");
    // Add a second tenant to the paused shard. None of this tenant's requests was refused.
    let others = (10..30).map(|number| intent(number, 1, Role::Run));
    agent.send_intent(6, others.chain([intent(1, 0, Role::Run), intent(2, 0, Role::Run)]).collect()).await?;
    for number in 10..30 {
        agent.until_observed(number, Observed::Running).await?;
    }
    until("the write is tried three times", || async {
        let tries = world.faults.writes(&path).len();
        ensure!(tries >= 3, "the write was tried {tries} times");
        Ok(())
    })
    .await?;
    agent.until_observed(2, Observed::Running).await?;
    let later = Duration::from_secs(u64::from(LATER)) - AGENTS_CLOCK;
    let tries = world.faults.writes(&path);
    // The tenant's other objects change during the pause. These changes must not cause an earlier attempt.
    assert!(tries.windows(2).all(|pair| pair[1] - pair[0] >= later), "{tries:?}");
    let second = world.faults.writes(&format!("/api/v1/namespaces/{}", namespace(2)));
    let waited = *second.first().context("the second tenant was not written")? - tries[0];
    assert!(waited >= later, "the agent started the second tenant {waited:?} after the refusal");
    world.faults.clear();
    agent.until_observed(1, Observed::Running).await?;
    assert_eq!(agent.troubles(), []);
    Ok(())
}

/// The ConfigMap in which the agent records an intent's generation before it acts on the intent.
const GENERATION: &str = "/api/v1/namespaces/agent/configmaps/roadstead-agent";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_tenant_stopped_during_its_start_gets_no_workloads() -> Result<()> {
    let world = World::start(Options { controllers: false, ..Options::default() }).await?;
    let claims = format!("/api/v1/namespaces/{}/persistentvolumeclaims", namespace(1));
    let of = claims.clone();
    let answer = Arc::new(Notify::new());
    world.faults.add(move |request| request.method == "POST" && request.uri.path() == of, Fault::Held(answer.clone()));
    let agent = Agent::start(world.kube.clone()).await?;
    agent.send_intent(5, vec![intent(1, 0, Role::Run)]).await?;
    until("the agent creates the claim", || async {
        ensure!(world.faults.count("POST", &claims) == 1, "the agent has not sent the request");
        Ok(())
    })
    .await?;
    let kept = world.faults.writes(GENERATION).len();
    agent.send_intent(6, vec![intent(1, 0, Role::Stopped)]).await?;
    until("the agent has received that the tenant should stop", || async {
        ensure!(world.faults.writes(GENERATION).len() > kept, "the agent has not recorded the new generation");
        Ok(())
    })
    .await?;
    world.faults.clear();
    answer.notify_one();
    agent.until_observed(1, Observed::Stopped).await?;
    // Workloads are applied after volumes.
    assert_eq!(world.faults.count("PATCH", &format!("/api/v1/namespaces/{}/configmaps/settings", namespace(1))), 0);
    assert_eq!(world.faults.count("POST", &claims), 1);
    agent.send_intent(7, vec![intent(1, 0, Role::Run)]).await?;
    agent.until_observed(1, Observed::Running).await?;
    assert_eq!(agent.troubles(), []);
    Ok(())
}

/// An API server that refuses every request as overloaded. Returns its address and the number of received requests.
async fn overloaded_server(seconds: u32) -> Result<(String, Arc<AtomicUsize>)> {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let (address, received) = (format!("http://{}", listener.local_addr()?), Arc::new(AtomicUsize::new(0)));
    let count = received.clone();
    let answer = format!("HTTP/1.1 429 Too Many Requests\r\nretry-after: {seconds}\r\ncontent-length: 0\r\n\r\n");
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let (count, answer) = (count.clone(), answer.clone());
            tokio::spawn(async move {
                let (read, mut write) = stream.into_split();
                let mut lines = BufReader::new(read).lines();
                while let Ok(Some(line)) = lines.next_line().await {
                    // The requests have no bodies.
                    if line.is_empty() {
                        count.fetch_add(1, Ordering::SeqCst);
                        write.write_all(answer.as_bytes()).await?;
                    }
                }
                std::io::Result::Ok(())
            });
        }
    });
    Ok((address, received))
}

#[tokio::test]
async fn the_client_returns_a_refusal_with_its_delay_and_does_not_retry() -> Result<()> {
    const LATER: u32 = 1;
    let (address, received) = overloaded_server(LATER).await?;
    // Test both functions that create the agent's client.
    let config = kube::Config::new(address.parse()?);
    let clients = [roadstead_agent::kube::client(config.clone())?, client_through(config, &Identity::new())?];
    for (asked, client) in clients.into_iter().enumerate() {
        let answer = tokio::time::timeout(HUNG_AFTER, async { Api::<Namespace>::all(client).get("default").await });
        let answer = answer.await.with_context(|| format!("the server received {} requests", received.load(Ordering::SeqCst)))?;
        let Err(kube::Error::Api(status)) = &answer else { anyhow::bail!("{answer:?}") };
        assert_eq!((status.code, status.details.as_ref().map(|details| details.retry_after_seconds)), (429, Some(LATER)));
        assert_eq!(received.load(Ordering::SeqCst), asked + 1, "the client has retried");
    }
    Ok(())
}

/// The status with which an API server ends a watch whose resource version it no longer has.
fn expired() -> String {
    json!({"kind": "Status", "apiVersion": "v1", "metadata": {}, "status": "Failure", "message": "too old resource version", "reason": "Expired", "code": 410})
        .to_string()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_expired_watch_restarts_without_lost_changes_or_writes() -> Result<()> {
    let world = World::start(Options { controllers: false, ..Options::default() }).await?;
    let agent = Agent::start(world.kube.clone()).await?;
    agent.send_intent(5, vec![intent(1, 0, Role::Run), intent(2, 1, Role::Run)]).await?;
    agent.until_observed(1, Observed::Running).await?;
    agent.until_observed(2, Observed::Running).await?;
    let (maps, path) = (Api::<ConfigMap>::namespaced(world.client(), &namespace(1)), "/api/v1/configmaps");
    let version = maps.get("settings").await?.metadata.resource_version;
    let event = format!("{{\"type\":\"ERROR\",\"object\":{}}}\n", expired());
    for answer in [Fault::Answer(410, Vec::new(), expired()), Fault::Answer(200, Vec::new(), event)] {
        let lists = || [path, "/api/v1/namespaces"].map(|path| world.faults.lists(path));
        let (writes, before) = (world.writes(), lists());
        world.faults.add(is_watch, answer);
        world.faults.cut();
        until("the agent lists all objects again", || async {
            let now = lists();
            // The restarted watches expire as well, so each kind is listed at least twice.
            ensure!(before.iter().zip(&now).all(|(before, now)| *now >= before + 2), "config maps and namespaces: {before:?}, {now:?}");
            Ok(())
        })
        .await?;
        world.faults.clear();
        // The watches work again: the agent repairs damage, and writes nothing else.
        maps.delete("settings", &DeleteParams::default()).await?;
        until("the agent creates the ConfigMap again", || async { Ok(maps.get("settings").await.map(drop)?) }).await?;
        agent.until_observed(1, Observed::Running).await?;
        assert_eq!(world.writes() - writes, 1);
    }
    assert_ne!(maps.get("settings").await?.metadata.resource_version, version);
    assert_eq!(agent.troubles(), []);
    Ok(())
}

/// A tenant's generated password, and the UIDs of its namespace and its claim.
async fn generated(world: &World, number: u64) -> Result<(Vec<u8>, Option<String>, Option<String>)> {
    let name = namespace(number);
    let secrets: Api<Secret> = Api::namespaced(world.client(), &name);
    let claims: Api<PersistentVolumeClaim> = Api::namespaced(world.client(), &name);
    let claims = claims.list(&ListParams::default()).await?.items;
    ensure!(claims.len() == 1, "{claims:?}");
    let data = secrets.get("db").await?.data.context("the Secret has no data")?;
    let space = Api::<Namespace>::all(world.client()).get(&name).await?;
    Ok((data["password"].0.clone(), space.metadata.uid, claims[0].metadata.uid.clone()))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn late_and_lost_responses_create_no_object_twice_and_report_no_loss() -> Result<()> {
    let world = World::start(Options { controllers: false, ..Options::default() }).await?;
    world.faults.add(|request| !is_watch(request), Fault::Slow(Duration::from_secs(2)));
    let agent = Agent::start(world.kube.clone()).await?;
    let tenants = || (1..4).map(|number| intent(number, number as u32, Role::Run)).collect::<Vec<_>>();
    agent.send_intent(5, tenants()).await?;
    for number in 1..4 {
        agent.until_observed(number, Observed::Running).await?;
        assert_eq!(world.faults.count("POST", &format!("{}/persistentvolumeclaims", namespace(number))), 1);
    }
    assert_eq!(world.faults.count("POST", "/api/v1/namespaces"), 3);
    world.faults.clear();
    let before = generated(&world, 1).await?;

    // The server carries out these requests, but the first response to each request is lost.
    let home = format!("/api/v1/namespaces/{}", namespace(7));
    let once = ["/api/v1/namespaces".to_owned(), format!("{home}/persistentvolumeclaims"), format!("{home}/secrets/db")];
    let lost = Mutex::new(BTreeSet::from(once.clone()));
    let is_lost = move |request: &Parts| request.method != "GET" && lost.lock().expect("no thread panics").remove(request.uri.path());
    world.faults.add(is_lost, Fault::LostResponse);
    agent.send_intent(6, tenants().into_iter().chain([intent(7, 0, Role::Run)]).collect()).await?;
    let secrets: Api<Secret> = Api::namespaced(world.client(), &namespace(7));
    let first = until("the agent generates the Secret", || async { Ok(secrets.get("db").await?) }).await?;
    agent.until_observed(7, Observed::Running).await?;
    assert_eq!(Some(&generated(&world, 7).await?.0), first.data.as_ref().map(|data| &data["password"].0));
    assert_eq!([&once[0], &once[1]].map(|path| world.faults.count("POST", path)), [4, 1]);
    assert!(world.faults.count("PATCH", &once[2]) >= 1);
    assert_eq!(generated(&world, 1).await?, before);
    assert_eq!(agent.troubles(), []);
    Ok(())
}

/// A token of the agent's service account that is valid as long as this Secret exists.
async fn token(world: &World, secret: &str) -> Result<String> {
    let secrets: Api<Secret> = Api::namespaced(world.client(), "agent");
    let body = json!({"metadata": {"name": secret}});
    let made = secrets.create(&PostParams::default(), &serde_json::from_value(body)?).await?;
    let bound = json!({"kind": "Secret", "apiVersion": "v1", "name": secret, "uid": made.metadata.uid});
    let request = json!({"metadata": {}, "spec": {"audiences": [], "boundObjectRef": bound}});
    let accounts: Api<ServiceAccount> = Api::namespaced(world.client(), "agent");
    let given = accounts.create_token_request("agent", &PostParams::default(), &serde_json::from_value(request)?).await?;
    Ok(given.status.context("the server returned no token")?.token)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rejected_token_is_reported_and_a_renewed_token_is_read() -> Result<()> {
    let world = World::start(Options::default()).await?;
    let accounts: Api<ServiceAccount> = Api::namespaced(world.client(), "agent");
    accounts.create(&PostParams::default(), &serde_json::from_value(json!({"metadata": {"name": "agent"}}))?).await?;
    let binding = json!({"apiVersion": "rbac.authorization.k8s.io/v1", "kind": "ClusterRoleBinding", "metadata": {"name": "agent"},
        "roleRef": {"apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": "cluster-admin"},
        "subjects": [{"kind": "ServiceAccount", "name": "agent", "namespace": "agent"}]});
    world.create("rbac.authorization.k8s.io", "v1", "ClusterRoleBinding", &binding).await?;
    let file = world.plane().folder().join("agent.token");
    std::fs::write(&file, token(&world, "first").await?)?;
    let by_token = world.another_agent_with(&AgentOptions { token_file: Some(file.clone()), ..AgentOptions::default() }).await?;
    let agent = Agent::start(by_token.kube.clone()).await?;
    agent.send_intent(5, vec![intent(1, 0, Role::Run)]).await?;
    agent.until_observed(1, Observed::Running).await?;

    // The server then rejects the token as if it had expired.
    Api::<Secret>::namespaced(world.client(), "agent").delete("first", &DeleteParams::default()).await?;
    until("the server rejects the token", || async {
        let answer = Api::<Namespace>::all(by_token.agent_client()).get("default").await;
        ensure!(matches!(&answer, Err(kube::Error::Api(status)) if status.code == 401), "{answer:?}");
        Ok(())
    })
    .await?;
    let maps: Api<ConfigMap> = Api::namespaced(world.client(), &namespace(1));
    maps.delete("settings", &DeleteParams::default()).await?;
    let trouble = agent.until_trouble(1, "the API server does not accept the agent's token or certificate").await?;
    assert!(trouble.why.contains("it has expired or was revoked"), "{trouble:?}");
    std::fs::write(&file, token(&world, "second").await?)?;
    agent.until_observed(1, Observed::Running).await?;
    maps.get("settings").await?;
    // The agent's watches work again, too.
    maps.delete("settings", &DeleteParams::default()).await?;
    until("the agent creates the ConfigMap again", || async { Ok(maps.get("settings").await.map(drop)?) }).await?;
    Ok(())
}

/// Replaces a namespace by a new namespace with the same name and labels. Returns the new UID.
async fn swap(client: &Client, name: &str) -> Result<Option<String>> {
    let namespaces: Api<Namespace> = Api::all(client.clone());
    namespaces.delete(name, &DeleteParams::default()).await?;
    // Remove the finalizer, as the namespace controller would do for an empty namespace.
    let mut going = namespaces.get(name).await?;
    going.spec = None;
    let path = format!("/api/v1/namespaces/{name}/finalize");
    let finalize = Request::put(path).header("content-type", "application/json").body(serde_json::to_vec(&going)?)?;
    client.request::<Value>(finalize).await?;
    let new = json!({"metadata": {"name": name, "labels": going.metadata.labels}});
    let new: Namespace = namespaces.create(&PostParams::default(), &serde_json::from_value(new)?).await?;
    ensure!(new.metadata.uid != going.metadata.uid, "the namespace was not replaced");
    Ok(new.metadata.uid)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_namespace_that_changed_since_it_was_read_is_not_deleted() -> Result<()> {
    const HOME: &str = "swapped";
    let world = World::start(Options { controllers: false, ..Options::default() }).await?;
    let mut job = tenant(40, HOME, roadstead_core::model::Role::Run);
    world.change(&mut job, |rendered| drop(rendered.parts.remove(&Part::Workloads)));
    world.until_condition(&job, &Condition::Running).await?;
    job.intent.role = roadstead_core::model::Role::Absent;
    let namespaces: Api<Namespace> = Api::all(world.client());
    let epoch = |epoch: &str| Patch::Merge(json!({"metadata": {"labels": {"roadstead.dev/epoch": epoch}}}));
    let path = format!("/api/v1/namespaces/{HOME}");
    let (of, go) = (path.clone(), Arc::new(Notify::new()));
    world.faults.add(move |request| request.method == "DELETE" && request.uri.path() == of, Fault::Held(go.clone()));
    for is_swapped in [false, true] {
        let deletes = world.faults.count("DELETE", &path);
        let (kube, job) = (world.kube.clone(), job.clone());
        let deleting = tokio::spawn(async move { kube.execute(&job, &Action::Delete).await });
        until("the agent deletes the namespace", || async {
            ensure!(world.faults.count("DELETE", &path) > deletes, "the agent has not sent the request");
            Ok(())
        })
        .await?;
        let uid = if is_swapped {
            swap(&world.client(), HOME).await?
        } else {
            // Change the epoch, as another agent with a newer intent would do.
            namespaces.patch(HOME, &PatchParams::default(), &epoch("0.4")).await?.metadata.uid
        };
        go.notify_one();
        let deleted = deleting.await?;
        assert!(matches!(&deleted, Err(Failed::Transient { why, .. }) if why.contains("it changed meanwhile")), "{deleted:?}");
        let found = namespaces.get(HOME).await?.metadata;
        assert_eq!((found.uid, found.deletion_timestamp), (uid, None));
        namespaces.patch(HOME, &PatchParams::default(), &epoch("0.3")).await?;
    }
    Ok(())
}

//! Tests that a cluster joins, and that the agent's account may do everything that tenants need.

use super::*;

#[tokio::test]
async fn a_cluster_joins_and_its_agent_has_all_permissions_that_tenants_need() -> Result<()> {
    let ready = Ready::start().await?;
    let dry_run = ready.join(&["--dry-run"])?;
    ensure!(dry_run.contains("validatingadmissionpolicy/roadstead-agent created (dry run)"), "{dry_run}");
    ensure!(dry_run.contains("deployment/roadstead-agent not checked: its namespace does not exist yet"), "{dry_run}");
    ensure!(get(&ready.admin, &format!("/api/v1/namespaces/{SYSTEM}")).await.is_err(), "a dry run has made a namespace");
    let pki = path(&ready.folder.path().join("pki"));
    ensure!(!run(&["pki", "show", "--dir", &pki])?.contains("agent-eu-1"), "a dry run has issued a certificate");

    let first = ready.join(&[])?;
    let words = |output: &str, word: &str| output.lines().filter(|line| line.split_whitespace().nth(1) == Some(word)).count();
    let count = first.lines().take_while(|line| !line.is_empty()).count();
    ensure!(words(&first, "created") == count && count > 10, "{first}");
    // Retry, because controllers may still change the objects.
    until("joining again changes nothing", || async {
        for more in [&["--dry-run"][..], &[]] {
            let again = ready.join(more)?;
            ensure!(words(&again, "unchanged") == count, "{again}");
        }
        Ok(())
    })
    .await?;
    let wanted = ready.join(&["--dry-run", "--image", "another"])?;
    // The binding records the settings.
    let is_configured = |kind: &&str| wanted.contains(&format!("{kind}/roadstead-agent configured (dry run)"));
    ensure!(["deployment", "clusterrolebinding"].iter().all(is_configured) && words(&wanted, "unchanged") == count - 2, "{wanted}");
    let uid = get(&ready.admin, "/api/v1/namespaces/kube-system").await?["metadata"]["uid"].clone();
    ensure!(first.contains(uid.as_str().context("a cluster has no UID")?), "{first}");
    for policy in [AGENT, "roadstead-agent-kinds"] {
        let policy = format!("/apis/admissionregistration.k8s.io/v1/validatingadmissionpolicies/{policy}");
        let checked = until("the policy's types are checked", || async {
            let policy = get(&ready.admin, &policy).await?;
            ensure!(policy["status"]["observedGeneration"] == policy["metadata"]["generation"], "{}", policy["status"]);
            Ok(policy)
        });
        let warnings = checked.await?["status"]["typeChecking"]["expressionWarnings"].clone();
        ensure!(warnings.is_null(), "{warnings}");
    }

    let agent = ready.plane.client_for_account(SYSTEM, AGENT).await?;
    can_read_everything(&agent).await?;
    can_run_a_tenant(&ready.admin, &agent).await?;
    can_store_its_own_state(&agent).await?;
    has_its_own_priority_levels(&ready.admin, &agent).await
}

/// The flow schema and the priority level that the API server reports for a request.
async fn flow(client: &Client, path: &str) -> Result<[Option<String>; 2]> {
    let answer = client.send(Request::get(path).body(kube::client::Body::empty())?).await?;
    let header = |name: &str| answer.headers().get(name).and_then(|value| value.to_str().ok()).map(str::to_owned);
    Ok([header("x-kubernetes-pf-flowschema-uid"), header("x-kubernetes-pf-prioritylevel-uid")])
}

async fn has_its_own_priority_levels(admin: &Client, agent: &Client) -> Result<()> {
    let lease = format!("/apis/coordination.k8s.io/v1/namespaces/{SYSTEM}/leases/{AGENT}");
    let (everything, own) = (["/api/v1/pods?limit=1", "/api/v1/namespaces/default/secrets?limit=1"], [lease.as_str()]);
    for (paths, schema, level) in [(&everything[..], AGENT, AGENT), (&own[..], "roadstead-agent-leases", "leader-election")] {
        let uid = |plural: &'static str, name: &'static str| async move {
            let found = get(admin, &format!("/apis/flowcontrol.apiserver.k8s.io/v1/{plural}/{name}")).await?;
            found["metadata"]["uid"].as_str().map(str::to_owned).context("the object has no UID")
        };
        let expected = [Some(uid("flowschemas", schema).await?), Some(uid("prioritylevelconfigurations", level).await?)];
        for path in paths {
            until(&format!("requests for {path} match the flow schema {schema}"), || async {
                let found = flow(agent, path).await?;
                ensure!(found == expected, "{found:?} instead of {expected:?}");
                Ok(())
            })
            .await?;
        }
    }
    Ok(())
}

async fn can_read_everything(agent: &Client) -> Result<()> {
    let storage = ["storageclasses", "csinodes", "csistoragecapacities", "volumeattachments"];
    let core = ["namespaces", "nodes", "pods", "persistentvolumes", "persistentvolumeclaims", "secrets", "configmaps", "events"];
    let paths = core.map(|plural| format!("/api/v1/{plural}")).into_iter();
    let paths = paths.chain(storage.map(|plural| format!("/apis/storage.k8s.io/v1/{plural}")));
    let paths = paths.chain(objects().into_iter().map(|(path, _)| path.replace("/namespaces/{}", "")));
    for path in paths.chain(["/apis/apps/v1/daemonsets".to_owned()]) {
        get(agent, &format!("{path}?limit=1")).await.with_context(|| format!("cannot list {path}"))?;
    }
    Ok(())
}

async fn can_run_a_tenant(admin: &Client, agent: &Client) -> Result<()> {
    post(agent, "/api/v1/namespaces", &home()).await.context("cannot create a tenant's namespace")?;
    let at = format!("/api/v1/namespaces/{HOME}");
    for (path, body) in objects() {
        let one = format!("{}/web", path.replace("{}", HOME));
        apply(agent, &one, &body).await.with_context(|| format!("cannot apply {one}"))?;
        merge(agent, &one, &json!({"metadata": {"labels": {"a": "b"}}})).await.with_context(|| format!("cannot patch {one}"))?;
    }
    let (claims, claim) = object(
        "api/v1",
        "persistentvolumeclaims",
        "PersistentVolumeClaim",
        json!({"spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}}),
    );
    let claims = claims.replace("{}", HOME);
    post(agent, &claims, &claim).await.context("cannot claim a volume")?;
    merge(agent, &format!("{claims}/web"), &json!({"metadata": {"labels": {"a": "b"}}})).await.context("cannot change a claim")?;
    refused(delete(agent, &format!("{claims}/web")).await, "cannot delete").context("a claim alone was deleted")?;
    // The agent may not create pods, but it may delete them, because it removes ended pods.
    prepare_pod(admin, HOME).await?;
    refused(post(agent, &format!("{at}/pods"), &pod()).await, "cannot create").context("a pod was created")?;
    delete(agent, &format!("{at}/pods/web")).await.context("cannot delete a pod")?;
    // The error is "not found" and not "forbidden", which shows that the request is permitted.
    let exec = get(agent, &format!("{at}/pods/none/exec?command=true&stdout=true")).await;
    ensure!(matches!(&exec, Err(kube::Error::Api(status)) if status.code == 404), "{exec:?}");
    for (path, _) in objects() {
        let one = format!("{}/web", path.replace("{}", HOME));
        delete(agent, &one).await.with_context(|| format!("cannot delete {one}"))?;
    }
    let epoch = json!({"metadata": {"labels": {"roadstead.dev/epoch": "0.7"}}});
    merge(agent, &at, &epoch).await.context("cannot raise the epoch")?;
    apply(agent, &at, &home()).await.context("cannot apply the namespace")?;
    // The agent can restore a label that was removed by hand.
    merge(admin, &at, &json!({"metadata": {"labels": {"roadstead.dev/tenant": null}}})).await?;
    apply(agent, &at, &home()).await.context("cannot restore the label")?;
    delete(agent, &at).await.context("cannot delete a tenant's namespace")?;
    Ok(())
}

async fn can_store_its_own_state(agent: &Client) -> Result<()> {
    let (leases, lease) = object("apis/coordination.k8s.io/v1", "leases", "Lease", json!({"spec": {"holderIdentity": "one"}}));
    let (maps, map) = object("api/v1", "configmaps", "ConfigMap", json!({"data": {"generation": "0.1"}}));
    for (path, body) in [(leases, lease), (maps, map)] {
        let path = path.replace("{}", SYSTEM);
        post(agent, &path, &body).await.with_context(|| format!("cannot write {path}"))?;
        let old = get(agent, &format!("{path}/web")).await?;
        merge(agent, &format!("{path}/web"), &json!({"metadata": {"labels": {"a": "b"}}})).await?;
        let stale = send(agent, Method::PUT, &format!("{path}/web"), "application/json", &old).await;
        ensure!(
            matches!(&stale, Err(kube::Error::Api(status)) if status.code == 409),
            "a write with an old resource version was accepted: {stale:?}"
        );
    }
    let own = format!("/api/v1/namespaces/{SYSTEM}/secrets/{IDENTITY}");
    for _ in 0..2 {
        apply(agent, &own, &identity("kubernetes.io/tls")).await.context("cannot store its certificate")?;
    }
    get(agent, &own).await?;
    Ok(())
}

//! Tests which settings `join` keeps, and which it compares with the cluster.

use super::*;

#[tokio::test]
async fn joining_again_keeps_settings_that_are_not_given() -> Result<()> {
    let ready = Ready::start().await?;
    let flags = [
        &["--image", "registry.example.com/roadstead:1", "--storage", "fast=gp3", "--storage", "bulk=st1", "--deny", "10.0.0.0/8"][..],
        &["--dns-address", "169.254.20.10/32", "--tolerated-taint", "pool=tenants", "--allow-privileged", "--on-drift", "report"],
    ];
    ready.join(&flags.concat())?;
    let (container, rules, policy) = ready.written().await?;
    let output = ready.join_again(&["--dry-run"])?;
    for kept in ["--ingress nginx=nginx", "--storage fast=gp3", "--deny 10.0.0.0/8", "--server r1.example.com:7420", "--allow-privileged"] {
        ensure!(output.contains(kept), "{kept} is not kept: {output}");
    }
    ensure!(output.contains("deployment/roadstead-agent unchanged (dry run)"), "{output}");
    let output = ready.join_again(&[])?;
    ensure!(output.contains("are unchanged. To compute them from the classes") && output.contains("dbs.db.example.com"), "{output}");
    let after = ready.written().await?;
    ensure!((&after.0, &after.2) == (&container, &policy), "{after:?} instead of {container} and {policy}");
    // A rule may be left out if another one has all its verbs.
    let covers = |kept: &Value, rule: &Value| {
        let verbs = |rule: &Value| rule["verbs"].as_array().cloned().unwrap_or_default();
        ["apiGroups", "resources", "resourceNames"].iter().all(|field| kept[field] == rule[field])
            && verbs(rule).iter().all(|verb| verbs(kept).contains(verb))
    };
    let lost: Vec<&Value> = rules.iter().filter(|rule| !after.1.iter().any(|kept| covers(kept, rule))).collect();
    ensure!(lost.is_empty(), "the agent has lost permissions: {lost:?}");
    let output = ready.join_again(&[])?;
    ensure!(ready.written().await? == after, "joining a third time has changed something: {output}");

    // `ROADSTEAD_SERVER` is the address that `join` itself uses. It must not become the agent's address.
    let output = ready.join_as("eu-1", &[("ROADSTEAD_SERVER", "127.0.0.1:7420")], &["--dry-run"])?;
    ensure!(
        output.contains("deployment/roadstead-agent unchanged (dry run)") && output.contains("--server r1.example.com:7420"),
        "{output}"
    );
    let output = ready.join_again(&["--dry-run", "--server", "r3.example.com:7420"])?;
    ensure!(output.contains("at r3.example.com:7420, no longer at r1.example.com:7420"), "{output}");
    let refused = ready.join_as("eu-2", &[], &[]).err().context("joining has replaced the agent of another cluster")?.to_string();
    ensure!(refused.contains("belongs to cluster \"eu-1\", not to \"eu-2\"") && refused.contains("--kube-context"), "{refused}");

    // Given flags replace earlier values of these flags. All other settings stay.
    ready.join_again(&["--storage", "bulk=sc1", "--gateway", "gateways/public"])?;
    let (changed, _, _) = ready.written().await?;
    let has = |flag: &str| changed["args"].as_array().is_some_and(|args| args.iter().any(|arg| arg == flag));
    for flag in ["--storage=fast=gp3", "--storage=bulk=sc1", "--gateway=gateways/public", "--deny=10.0.0.0/8"] {
        ensure!(has(flag), "no {flag}: {changed}");
    }
    ensure!(!has("--storage=bulk=st1") && !has("--ingress=nginx=nginx"), "{changed}");

    // The settings outlast the Deployment, as after the deletion of its namespace.
    let deployments = kube::Api::<k8s_openapi::api::apps::v1::Deployment>::namespaced(ready.admin.clone(), SYSTEM);
    let before = ready.written().await?;
    deployments.delete(AGENT, &Default::default()).await?;
    let output = ready.join_again(&[])?;
    ensure!(output.contains("deployment/roadstead-agent created") && ready.written().await? == before, "{output}");

    // After a manual edit, joining reports the edit and writes nothing.
    let mut by_hand = changed.clone();
    by_hand["args"].as_array_mut().context("the container has no arguments")?.push(json!("--lease=mine"));
    let patch = json!({"spec": {"template": {"spec": {"containers": [by_hand]}}}});
    merge(&ready.admin, &format!("/apis/apps/v1/namespaces/{SYSTEM}/deployments/{AGENT}"), &patch).await?;
    let refused = ready.join_again(&[]).err().context("joining has removed the edited argument")?.to_string();
    ensure!(refused.contains("--lease") && refused.contains("--anew"), "{refused}");

    let output = ready.join_again(&["--anew", "--server", "r2.example.com:7420"])?;
    let (container, rules, _) = ready.written().await?;
    ensure!(output.contains("the agent loses its rights for") && !output.contains("kept from"), "{output}");
    let args = container["args"].as_array().context("the container has no arguments")?;
    let kept = |flag: &&str| args.iter().any(|arg| arg.as_str().is_some_and(|arg| arg.starts_with(flag)));
    ensure!(!["--storage", "--gateway", "--deny", "--lease"].iter().any(kept), "{container}");
    ensure!(!rules.iter().any(|rule| rule["resources"] == json!(["dbs"])), "{rules:?}");
    Ok(())
}

#[tokio::test]
async fn joining_reports_objects_that_flags_name_and_the_cluster_lacks() -> Result<()> {
    let ready = Ready::start().await?;
    let flags = ["--storage", "fast=nosuch", "--storage", "bulk=here", "--ingress", "foo=kube-system"];
    let absent = ["StorageClass nosuch (--storage fast=nosuch)", "IngressClass foo (--ingress foo=kube-system)"];
    let storage = |name: &str| json!({"apiVersion": "storage.k8s.io/v1", "kind": "StorageClass", "metadata": {"name": name}, "provisioner": "example.com/none"});
    post(&ready.admin, "/apis/storage.k8s.io/v1/storageclasses", &storage("here")).await?;
    let output = ready.would_join(&flags)?;
    for absent in absent {
        ensure!(output.contains(&format!("note: the cluster has no {absent}: create it before tenants use it")), "{output}");
    }
    ensure!(output.matches("the cluster has no").count() == absent.len(), "{output}");
    let output = ready.would_join(&["--gateway", "gateways/public"])?;
    ensure!(output.contains("the cluster has no Gateway gateways/public (--gateway gateways/public)"), "{output}");

    post(&ready.admin, "/apis/storage.k8s.io/v1/storageclasses", &storage("nosuch")).await?;
    let ingress = json!({
        "apiVersion": "networking.k8s.io/v1", "kind": "IngressClass", "metadata": {"name": "foo"},
        "spec": {"controller": "example.com/none"},
    });
    post(&ready.admin, "/apis/networking.k8s.io/v1/ingressclasses", &ingress).await?;
    let output = ready.would_join(&flags)?;
    ensure!(!output.contains("the cluster has no"), "{output}");
    finds_the_sources_of_the_entrys_traffic(&ready).await
}

async fn finds_the_sources_of_the_entrys_traffic(ready: &Ready) -> Result<()> {
    for (name, controller) in [("nginx", "k8s.io/ingress-nginx"), ("alb", "ingress.k8s.aws/alb")] {
        let class = json!({"metadata": {"name": name}, "spec": {"controller": controller}});
        post(&ready.admin, "/apis/networking.k8s.io/v1/ingressclasses", &class).await?;
    }
    for (namespace, label) in [("proxies", "other"), ("of-tenant", "roadstead.dev/tenant")] {
        post(&ready.admin, "/api/v1/namespaces", &json!({"metadata": {"name": namespace}})).await?;
        post(&ready.admin, &format!("/api/v1/namespaces/{namespace}/serviceaccounts"), &json!({"metadata": {"name": "proxy"}})).await?;
        let pod = json!({
            "metadata": {"name": "proxy", "labels": {"app.kubernetes.io/name": "ingress-nginx", label: "1"}},
            "spec": {"serviceAccountName": "proxy", "containers": [{"name": "proxy", "image": "registry.example/none:1"}]},
        });
        post(&ready.admin, &format!("/api/v1/namespaces/{namespace}/pods"), &pod).await?;
    }
    let output = ready.would_join(&["--ingress", "nginx"])?;
    ensure!(output.contains("note: found the sources of the entry's traffic: --entry-from proxies\n"), "{output}");
    let default = json!({"metadata": {"annotations": {"ingressclass.kubernetes.io/is-default-class": "true"}}});
    let classes = kube::Api::<k8s_openapi::api::networking::v1::IngressClass>::all(ready.admin.clone());
    classes.patch("nginx", &Default::default(), &kube::api::Patch::Merge(default)).await?;
    let output = ready.would_join(&[])?;
    for proposal in ["`ingress: nginx=proxies` in", "`otherStorage: here` or `otherStorage: nosuch` in", "--moves"] {
        ensure!(output.contains(&format!("note: consider {proposal}")), "{output}");
    }
    let output = ready.would_join(&["--ingress", "alb"])?;
    ensure!(output.contains("IngressClass alb comes from the subnets of the load balancer: add --entry-from"), "{output}");
    let output = ready.would_join(&["--ingress", "alb", "--entry-from", "10.1.0.0/20"])?;
    ensure!(!output.contains("add --entry-from"), "{output}");
    crate::join::entry_sources::finds_the_proxies_of_envoy_gateway(ready).await
}

//! Tests of `roadstead export cluster-profiles` with a real API server, a real placement service, and the exporter's permissions from
//! `deploy/`.

use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use kube::Client;
use roadstead_api::v1;
use roadstead_api::v1::agent_service_client::AgentServiceClient;
use roadstead_client::ErrorKind;
use roadstead_controllers::export::plan::{Step, plan};
use roadstead_controllers::export::profile::{ClusterProfile, ProfileOwner};
use roadstead_controllers::export::write::{carry_out, profiles};
use roadstead_tests::cli::{Finished, run, try_run};
use roadstead_tests::group::{Group, binary};
use roadstead_tests::process::{Process, until};
use roadstead_tests::testbed::{ControlPlane, Options};
use serde_json::{Value, json};
use tonic::codegen::http::{Method, Request};

const NAMESPACE: &str = "roadstead-clusters";
const PROFILES: &str = "/apis/multicluster.x-k8s.io/v1alpha1/namespaces/roadstead-clusters/clusterprofiles";
/// The exporter's account, as in deploy/kubernetes/cluster-profiles.yaml.
const ACCOUNT: &str = "system:serviceaccount:roadstead-clusters:roadstead-export";

async fn send(client: &Client, method: Method, path: &str, content: &str, body: &Value) -> kube::Result<Value> {
    let bytes = if body.is_null() { Vec::new() } else { body.to_string().into_bytes() };
    let request = Request::builder().method(method).uri(path).header("content-type", content);
    client.request(request.body(bytes).map_err(kube::Error::HttpError)?).await
}

/// A placement service, and a management cluster with the kind ClusterProfile and the exporter's permissions.
struct World {
    plane: ControlPlane,
    admin: Client,
    group: Group,
    /// The path of the exporter's kubeconfig file.
    kubeconfig: String,
}

impl World {
    async fn start() -> Result<Self> {
        let plane = ControlPlane::start(Options { controllers: false, ..Options::default() }).await?;
        let admin = plane.client().await?;
        let definition: Value = serde_saphyr::from_str(include_str!("cluster_profiles/definition.yaml"))?;
        let definitions = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions";
        send(&admin, Method::POST, definitions, "application/json", &definition).await?;
        for document in include_str!("../../deploy/kubernetes/cluster-profiles.yaml").split("\n---\n") {
            let document: Value = serde_saphyr::from_str(document)?;
            let rbac = "/apis/rbac.authorization.k8s.io/v1/namespaces/roadstead-clusters";
            let path = match document["kind"].as_str() {
                Some("Namespace") => "/api/v1/namespaces".to_owned(),
                Some("Role") => format!("{rbac}/roles"),
                Some("RoleBinding") => format!("{rbac}/rolebindings"),
                // Skip the Deployment, because no controllers run.
                _ => continue,
            };
            send(&admin, Method::POST, &path, "application/json", &document).await.with_context(|| format!("cannot create {path}"))?;
        }
        let kubeconfig = plane.kubeconfig_as(ACCOUNT, &["system:serviceaccounts"])?.display().to_string();
        let exporter = plane.client_as(ACCOUNT, &["system:serviceaccounts"]).await?;
        until("the exporter may list", || async {
            send(&exporter, Method::GET, PROFILES, "", &Value::Null).await?;
            Ok(())
        })
        .await?;
        let group = Group::start(1).await?;
        let world = Self { plane, admin, group, kubeconfig };
        world.apply("{kind: Pool, metadata: {name: home}, spec: {kind: home, policy: spread}}")?;
        Ok(world)
    }

    fn apply(&self, document: &str) -> Result<String> {
        let file = self.group.folder().join("document.yaml");
        std::fs::write(&file, document.replacen('{', "{apiVersion: roadstead.dev/v1, ", 1))?;
        run(&self.group, 1, &["apply", "-f", &file.display().to_string()])
    }

    fn apply_cluster(&self, name: &str) -> Result<String> {
        self.apply(&format!(
            "{{kind: Cluster, metadata: {{name: {name}}}, spec: {{provider: own, region: eu-central, zones: [a, b], pool: home}}}}"
        ))
    }

    /// Sends a report of a cluster's agent.
    async fn report(&self, cluster: &str) -> Result<()> {
        if !self.group.folder().join(format!("pki/agent-{cluster}.crt")).exists() {
            self.group.pki(&["issue", "agent", cluster])?;
        }
        let resources = v1::Resources { cpu_millicores: 1_000, memory_bytes: 1 << 30, pods: 100, ..Default::default() };
        let info =
            v1::ClusterInfo { version: "v1.34.4".into(), agent_version: "0.1.0".into(), nodes: 3, ready_nodes: 3, ..Default::default() };
        let capacity = v1::Capacity { allocatable: Some(resources), used_by_others: Some(v1::Resources::default()), nodes: Vec::new() };
        let request =
            v1::ObserveRequest { uid: format!("uid-of-{cluster}"), capacity: Some(capacity), info: Some(info), ..Default::default() };
        AgentServiceClient::new(self.group.channel(1, &format!("agent-{cluster}"))?)
            .observe(request)
            .await
            .context("the report was not accepted")?;
        Ok(())
    }

    fn export(&self, more: &[&str]) -> Result<Finished> {
        let all = ["export", "cluster-profiles", "--once", "--kubeconfig", &self.kubeconfig];
        try_run(&self.group, 1, &[&all[..], more].concat())
    }

    /// Runs the exporter, which must exit with this code. Returns its output.
    fn exported(&self, code: i32, more: &[&str]) -> Result<String> {
        let output = self.export(more)?;
        ensure!(output.code == code, "export {more:?} ended with {}:\n{}", output.code, output.text);
        Ok(output.text)
    }

    async fn get(&self, name: &str) -> kube::Result<Value> {
        send(&self.admin, Method::GET, &format!("{PROFILES}/{name}"), "", &Value::Null).await
    }

    /// Creates a profile of another cluster manager.
    async fn create_foreign(&self, name: &str, manager: &str) -> Result<Value> {
        let body = json!({
            "apiVersion": "multicluster.x-k8s.io/v1alpha1", "kind": "ClusterProfile",
            "metadata": {"name": name, "labels": {"x-k8s.io/cluster-manager": manager}},
            "spec": {"displayName": "Theirs", "clusterManager": {"name": manager}},
        });
        Ok(send(&self.admin, Method::POST, PROFILES, "application/json", &body).await?)
    }

    async fn edit(&self, name: &str, change: &Value) -> Result<Value> {
        Ok(send(&self.admin, Method::PATCH, &format!("{PROFILES}/{name}"), "application/merge-patch+json", change).await?)
    }

    async fn is_gone(&self, name: &str) -> bool {
        matches!(self.get(name).await, Err(kube::Error::Api(status)) if status.code == 404)
    }
}

fn healthy(profile: &Value) -> &Value {
    &profile["status"]["conditions"][0]["status"]
}

#[tokio::test]
async fn profiles_are_written_once_and_those_of_other_managers_stay() -> Result<()> {
    let world = World::start().await?;
    for name in ["eu-1", "eu-2", "eu-3"] {
        world.apply_cluster(name)?;
    }
    world.report("eu-1").await?;
    let theirs = [
        world.create_foreign("eu-3", "karmada").await?,
        world.create_foreign("other", "karmada").await?,
        world.create_foreign("twin", "roadstead").await?,
    ];

    let output = world.exported(4, &["--dry-run"])?;
    ensure!(
        output.contains("clusterprofile/eu-1 created (dry run)") && output.contains("eu-3 not changed (dry run): karmada manages it"),
        "{output}"
    );
    let printed = world.exported(0, &["--dry-run", "-o", "yaml"])?;
    ensure!(printed.contains("kind: ClusterProfile") && printed.contains("apiVersion: multicluster.x-k8s.io/v1alpha1"), "{printed}");
    ensure!(world.is_gone("eu-1").await, "a dry run has created a profile");

    let output = world.exported(4, &[])?;
    ensure!(
        output.contains("clusterprofile/eu-1 created") && output.contains("clusterprofile/eu-3 not changed: karmada manages it"),
        "{output}"
    );
    let profile = world.get("eu-1").await?;
    let spec = json!({"displayName": "eu-1", "clusterManager": {"name": "roadstead"}});
    ensure!(profile["spec"] == spec && profile["metadata"]["labels"]["x-k8s.io/cluster-manager"] == "roadstead", "{profile}");
    ensure!(profile["status"]["version"]["kubernetes"] == "v1.34.4" && healthy(&profile) == "True", "{profile}");
    let property = |name: &str| {
        let all = profile["status"]["properties"].as_array().into_iter().flatten();
        all.clone().find(|property| property["name"] == name).map(|property| property["value"].clone()).unwrap_or_default()
    };
    for (name, value) in [
        ("cluster.clusterset.k8s.io", "uid-of-eu-1"),
        ("topology.kubernetes.io/region", "eu-central"),
        ("roadstead.dev/provider", "own"),
        ("roadstead.dev/pool", "home"),
        ("roadstead.dev/nodes", "3"),
    ] {
        ensure!(property(name) == value, "{name}: {profile}");
    }
    let managers = profile["metadata"]["managedFields"].as_array().into_iter().flatten();
    ensure!(managers.clone().all(|entry| entry["manager"] == "roadstead-export" && entry["operation"] == "Apply"), "{profile}");
    // No agent has reported this cluster.
    let silent = world.get("eu-2").await?;
    ensure!(healthy(&silent) == "Unknown" && silent["status"]["version"]["kubernetes"].is_null(), "{silent}");

    // Everything is up to date: nothing is written.
    world.report("eu-1").await?;
    let output = world.exported(4, &[])?;
    ensure!(output.contains("clusterprofile/eu-1 unchanged") && output.contains("clusterprofile/eu-2 unchanged"), "{output}");
    ensure!(
        world.get("eu-1").await?["metadata"]["resourceVersion"] == profile["metadata"]["resourceVersion"],
        "the profile was written again"
    );

    // The exporter restores only its own fields.
    world.edit("eu-1", &json!({"metadata": {"labels": {"team": "blue"}}, "spec": {"displayName": "mine"}})).await?;
    let output = world.exported(4, &[])?;
    ensure!(output.contains("clusterprofile/eu-1 configured"), "{output}");
    let after = world.get("eu-1").await?;
    ensure!(after["spec"] == spec && after["metadata"]["labels"]["team"] == "blue", "{after}");

    // A profile is deleted with its cluster, but not while the placement service does not answer.
    run(&world.group, 1, &["delete", "cluster", "eu-2"])?;
    let unreachable = world.exported(5, &["--server", "127.0.0.1:1", "--timeout", "1s"])?;
    ensure!(!unreachable.contains("clusterprofile/"), "{unreachable}");
    ensure!(!world.is_gone("eu-2").await, "the profile was deleted although the service did not answer");
    let output = world.exported(4, &[])?;
    ensure!(output.contains("clusterprofile/eu-2 deleted") && world.is_gone("eu-2").await, "{output}");
    for theirs in theirs {
        let name = theirs["metadata"]["name"].as_str().context("a profile has no name")?;
        ensure!(world.get(name).await? == theirs, "{name} has changed");
    }
    other_conditions_stay_with_their_owners(&world).await
}

/// Tests both definitions of ClusterProfile: conditions as one value, and conditions that are merged by their type.
async fn other_conditions_stay_with_their_owners(world: &World) -> Result<()> {
    let write = async |name: &str, status: &str, force: bool| {
        let joined =
            json!({"type": "Joined", "status": status, "reason": "Test", "message": "", "lastTransitionTime": "2026-01-01T00:00:00Z"});
        let body = json!({"apiVersion": "multicluster.x-k8s.io/v1alpha1", "kind": "ClusterProfile", "status": {"conditions": [joined]}});
        let path = format!("{PROFILES}/{name}/status?fieldManager=other&force={force}");
        send(&world.admin, Method::PATCH, &path, "application/apply-patch+yaml", &body).await
    };
    let has_both = |profile: &Value| profile["status"]["conditions"].as_array().is_some_and(|conditions| conditions.len() == 2);
    write("eu-1", "False", true).await?;
    world.exported(4, &[])?;
    ensure!(has_both(&world.get("eu-1").await?), "the export has removed a condition");

    let list = "/spec/versions/0/schema/openAPIV3Schema/properties/status/properties/conditions/x-kubernetes-list";
    let by_type = json!([
        {"op": "add", "path": format!("{list}-type"), "value": "map"},
        {"op": "add", "path": format!("{list}-map-keys"), "value": ["type"]},
    ]);
    let definition = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions/clusterprofiles.multicluster.x-k8s.io";
    send(&world.admin, Method::PATCH, definition, "application/json-patch+json", &by_type).await?;
    world.apply_cluster("eu-4")?;
    world.exported(4, &[])?;
    until("the API server merges conditions", || async { Ok(write("eu-4", "False", false).await?) }).await?;
    world.report("eu-4").await?;
    let output = world.exported(4, &[])?;
    ensure!(output.contains("clusterprofile/eu-4 configured"), "{output}");
    let profile = write("eu-4", "True", false).await.context("the other program cannot change its own condition")?;
    ensure!(has_both(&profile) && healthy(&profile) == "True", "{profile}");
    Ok(())
}

#[tokio::test]
async fn profiles_that_changed_since_the_decision_are_neither_deleted_nor_changed() -> Result<()> {
    let world = World::start().await?;
    let exporter = world.plane.client_as(ACCOUNT, &["system:serviceaccounts"]).await?;
    let cluster = |name: &str| v1::Cluster { name: name.into(), spec: Some(v1::ClusterSpec::default()), ..Default::default() };
    let owner = ProfileOwner { manager: "roadstead".into(), group: "0a".into() };
    let now = "2026-01-01T00:00:00Z";
    let plan = |clusters: &[v1::Cluster], existing: &[ClusterProfile]| plan(clusters, existing, NAMESPACE, &owner, now);
    let conflicts = async |step: &Step| {
        let failure = carry_out(&exporter, NAMESPACE, step).await.err().with_context(|| format!("{step:?} succeeded"))?;
        ensure!(failure.kind == ErrorKind::Conflict, "{failure}");
        anyhow::Ok(())
    };

    // Another manager creates a profile with this name after the exporter has planned to create it.
    let create = plan(&[cluster("eu-1"), cluster("eu-2")], &[]);
    let theirs = world.create_foreign("eu-1", "karmada").await?;
    conflicts(&create[0]).await?;
    ensure!(world.get("eu-1").await? == theirs, "a foreign profile was changed");
    ensure!(carry_out(&exporter, NAMESPACE, &create[1]).await.is_ok_and(|word| word == "created"), "eu-2 was not created");

    // The exporter plans to delete a profile, and then the profile changes. The profile must stay, because its cluster may exist again.
    let seen = profiles(&exporter, Some(NAMESPACE)).await.map_err(|failure| anyhow::anyhow!("{failure}"))?;
    let delete = plan(&[], &seen);
    ensure!(matches!(&delete[..], [Step::Delete { name, .. }] if name == "eu-2"), "{delete:?}");
    world.edit("eu-2", &json!({"metadata": {"labels": {"team": "blue"}}})).await?;
    conflicts(&delete[0]).await?;
    ensure!(!world.is_gone("eu-2").await, "the profile was deleted");

    // Another manager has replaced the profile. The earlier decisions must neither delete nor change the new profile.
    let mut renamed = seen.clone();
    renamed.iter_mut().for_each(|profile| profile.spec.display_name = "edited".into());
    let change = plan(&[cluster("eu-2")], &renamed);
    ensure!(matches!(&change[..], [Step::Change(_)]), "{change:?}");
    send(&world.admin, Method::DELETE, &format!("{PROFILES}/eu-2"), "", &Value::Null).await?;
    let theirs = world.create_foreign("eu-2", "karmada").await?;
    conflicts(&delete[0]).await?;
    conflicts(&change[0]).await?;
    ensure!(world.get("eu-2").await? == theirs, "a foreign profile was changed");
    Ok(())
}

#[tokio::test]
async fn a_running_export_follows_the_fleet() -> Result<()> {
    let world = World::start().await?;
    let silent_after = |time: &str| world.apply(&format!("{{kind: Policy, metadata: {{name: default}}, spec: {{silentAfter: {time}}}}}"));
    silent_after("24h")?;
    world.apply_cluster("eu-1")?;
    let pki = world.group.folder().join("pki");
    let mut command = Command::new(binary()?);
    // With such a long interval, the exporter can learn about changes only from its watch.
    command.args(["export", "cluster-profiles", "--every", "1h", "--kubeconfig", &world.kubeconfig]);
    command.args(["--server", &world.group.replica(1).client.to_string()]);
    for (flag, file) in [("--ca", "ca-bundle.crt"), ("--cert", "viewer-test.crt"), ("--key", "viewer-test.key")] {
        command.arg(flag).arg(pki.join(file));
    }
    let log: PathBuf = world.group.folder().join("export.log");
    let mut export = Process::start("export", &mut command, &log)?;
    let seen = async |what: &str, name: &str, expected: &dyn Fn(&Value) -> bool| {
        until(what, || async {
            let profile = world.get(name).await?;
            ensure!(expected(&profile), "{profile}");
            Ok(())
        })
        .await
    };
    seen("the cluster has a profile", "eu-1", &|profile| healthy(profile) == "Unknown").await?;
    world.report("eu-1").await?;
    seen("the profile shows that the agent is in contact", "eu-1", &|profile| healthy(profile) == "True").await?;
    silent_after("1s")?;
    seen("the profile shows that the agent is silent", "eu-1", &|profile| {
        healthy(profile) == "Unknown" && profile["status"]["conditions"][0]["reason"] == "AgentSilent"
    })
    .await?;
    world.apply_cluster("eu-2")?;
    seen("a new cluster has a profile", "eu-2", &|_| true).await?;
    run(&world.group, 1, &["delete", "cluster", "eu-2"])?;
    until("the profile of a deleted cluster is deleted", || async {
        ensure!(world.is_gone("eu-2").await, "the profile exists");
        Ok(())
    })
    .await?;
    ensure!(!world.is_gone("eu-1").await, "the profile of another cluster was deleted");
    let ended = export.terminate()?;
    ensure!(ended.success(), "{ended}: {}", export.log_tail());
    Ok(())
}

#[tokio::test]
async fn clusters_of_other_managers_are_listed_as_candidates_until_they_join() -> Result<()> {
    let world = World::start().await?;
    world.apply_cluster("eu-1")?;
    world.report("eu-1").await?;
    world.exported(0, &[])?;
    world.create_foreign("eu-9", "karmada").await?;
    world.create_foreign("production", "karmada").await?;
    let status = json!({"status": {
        "version": {"kubernetes": "v1.33.1"},
        "properties": [{"name": "topology.kubernetes.io/region", "value": "us-east"}, {"name": "id.example.com", "value": "uid-of-eu-1"}],
    }});
    let path = format!("{PROFILES}/production/status");
    send(&world.admin, Method::PATCH, &path, "application/merge-patch+json", &status).await?;
    let admin = world.plane.kubeconfig().display().to_string();
    let list = |more: &[&str]| try_run(&world.group, 1, &[&["get", "candidates", "--kubeconfig", &admin][..], more].concat());
    // The profile `production` contains the UID of eu-1. As eu-1 has joined already, `production` is not a candidate.
    let names = list(&["-o", "name"])?;
    ensure!(names.code == 0 && names.text.starts_with("candidate/eu-9\nnext: "), "{}", names.text);
    let table = list(&[])?.text;
    ensure!(table.contains("eu-9  karmada  roadstead-clusters  -        Unknown"), "{table}");
    ensure!(table.contains("next: `roadstead join eu-9 --from-service --apply --kube-context eu-9`"), "{table}");
    world.apply_cluster("eu-9")?;
    ensure!(list(&[])?.text.trim() == "none", "{}", list(&[])?.text);
    // The exporter's account may list profiles only in one namespace, so the command fails with this account. It also fails if the cluster
    // does not have the kind ClusterProfile.
    let refused = try_run(&world.group, 1, &["get", "candidates", "--kubeconfig", &world.kubeconfig])?;
    ensure!(refused.code == 6 && refused.text.contains("cannot list ClusterProfiles"), "{}", refused.text);
    let definition = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions/clusterprofiles.multicluster.x-k8s.io";
    send(&world.admin, Method::DELETE, definition, "", &Value::Null).await?;
    until("the kind is deleted", || async {
        let output = list(&[])?;
        ensure!(output.code == 3 && output.text.contains("the cluster has no resource ClusterProfile"), "{}", output.text);
        Ok(())
    })
    .await
}

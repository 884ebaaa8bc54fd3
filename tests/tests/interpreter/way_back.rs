//! Tests that an operator can recover a tenant from bad states. The test uses the command line, a placement service, and an agent that has the rights
//! from `roadstead join`. The control plane is real. The node is simulated, and an admission policy stands in for GKE Autopilot.

mod later_changes;

use std::process::Command;

use anyhow::{Context, Result, ensure};
use k8s_openapi::api::core::v1::{ConfigMap, Namespace, PersistentVolume, PersistentVolumeClaim, Pod, Secret};
use kube::api::{DeleteParams, ListParams, Patch, PatchParams};
use kube::{Api, ResourceExt};
use roadstead_agent::interpreter::Interpreter;
use roadstead_class::{CededField, Exec, StopStep};
use roadstead_core::model::{Millis, Role};
use roadstead_core::reconcile::{Action, Condition};
use roadstead_tests::cli;
use roadstead_tests::group::{Group, binary};
use roadstead_tests::process::{Process, retried, until};
use roadstead_tests::testbed::{NodeShape, Options, SimulatedNodes};
use serde_json::{Value, json};

use crate::interpreter::faults::Fault;
use crate::interpreter::world::{self, World};

/// Raises the CPU of every container in a workload.
const MUTATION: &str = "Object{spec: Object.spec{template: Object.spec.template{spec: Object.spec.template.spec{containers: \
    object.spec.template.spec.containers.map(c, Object.spec.template.spec.containers{name: c.name, resources: \
    Object.spec.template.spec.containers.resources{requests: {'cpu': '250m'}, limits: {'cpu': '250m'}}})}}}}";

struct Fleet {
    world: World,
    group: Group,
}

impl Fleet {
    fn run(&self, line: &str) -> Result<String> {
        cli::run(&self.group, 1, &line.split(' ').collect::<Vec<_>>())
    }

    /// Repeats a command until its output contains a text.
    async fn until_prints(&self, line: &str, text: &str) -> Result<()> {
        until(&format!("`{line}` prints `{text}`"), || async {
            let printed = cli::try_run(&self.group, 1, &line.split(' ').collect::<Vec<_>>())?.text;
            ensure!(printed.contains(text), "{printed}");
            Ok(())
        })
        .await
    }

    /// Writes a document, and returns the flag that names its file.
    fn document(&self, kind: &str, name: &str, spec: &Value) -> Result<String> {
        let file = self.group.folder().join("document.yaml");
        std::fs::write(
            &file,
            json!({"apiVersion": "roadstead.dev/v1", "kind": kind, "metadata": {"name": name}, "spec": spec}).to_string(),
        )?;
        Ok(format!("-f {}", file.display()))
    }

    fn apply(&self, kind: &str, name: &str, spec: &Value) -> Result<String> {
        self.run(&format!("apply {}", self.document(kind, name, spec)?))
    }

    /// Adds a class version with one StatefulSet, whose pod needs the node `node`, or runs on any node.
    fn add_version(&self, version: &str, node: Option<&str>, memory: &str, step: &Value) -> Result<()> {
        // The agent does not check rules about a node's fields before it ends a pod.
        let terms = json!([{"matchFields": [{"key": "metadata.name", "operator": "In", "values": [node]}]}]);
        let required = json!({"nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": terms}}});
        // The API server drops a map that an apply empties. `--wait` must end nevertheless.
        let affinity = if node.is_some() { required } else { json!({}) };
        let container = json!({"name": "db", "image": "db:1", "volumeMounts": [{"name": "data", "mountPath": "/data"}],
            "resources": {"requests": {"cpu": "10m", "memory": memory}}});
        let set = json!({"apiVersion": "apps/v1", "kind": "StatefulSet", "metadata": {"name": "db"}, "spec": {
            "replicas": 1, "selector": {"matchLabels": {"app": "db"}},
            "template": {"metadata": {"labels": {"app": "db"}}, "spec": {"affinity": affinity, "containers": [container]}}}});
        let settings = "{apiVersion: v1, kind: ConfigMap, metadata: {name: settings}, data: {theme: plain, title: '{{ values.title }}'}}";
        std::fs::write(self.group.folder().join("db.yaml"), format!("{set:#}\n---\n{settings}\n"))?;
        let class = json!({"version": version, "manifests": ["db.yaml"], "podSecurity": "baseline", "retain": "1h",
            "requests": {"cpu": 1, "memory": "1Gi", "pods": 2, "largestPod": {"cpu": "500m", "memory": "256Mi"}},
            "volumes": [{"name": "data", "size": "1Gi", "storage": "fast", "grow": true}],
            "secrets": [{"name": "smtp", "copy": "shared-smtp"}, {"name": "db", "generate": {"password": 32}}],
            "values": values(),
            "quiesce": {"within": "6s", "steps": [step]}});
        self.apply("Class", "notes", &class).map(drop)
    }

    async fn api<K: kube::Resource<Scope = k8s_openapi::NamespaceResourceScope, DynamicType = ()>>(&self) -> Result<Api<K>> {
        Ok(Api::namespaced(self.world.client(), &self.namespace().await?))
    }

    async fn namespace(&self) -> Result<String> {
        let found = Api::<Namespace>::all(self.world.client()).list(&ListParams::default().labels("roadstead.dev/tenant")).await?;
        Ok(found.items.first().context("the tenant has no namespace")?.name_any())
    }

    /// Waits until a field of the tenant's pod has this value.
    async fn until_pod(&self, field: &str, value: &str) -> Result<()> {
        until(&format!("the pod's {field} is {value}"), || async {
            let pod = json!(self.api::<Pod>().await?.get("db-0").await?);
            ensure!(pod.pointer(field) == Some(&json!(value)), "{pod}");
            Ok(())
        })
        .await
        .with_context(|| self.run("describe tenant acme").unwrap_or_default())
    }

    /// Adds the admission policy, and one volume of 2 GiB whose driver never answers.
    async fn prepare_cluster(&self) -> Result<()> {
        let create = async |api_version: &str, kind: &str, mut body: Value| {
            (body["apiVersion"], body["kind"], body["metadata"]) = (json!(api_version), json!(kind), json!({"name": "fast"}));
            let (group, version) = api_version.split_once('/').unwrap_or(("", api_version));
            self.world.create(group, version, kind, &body).await
        };
        let rule = json!({"apiGroups": ["apps"], "apiVersions": ["v1"], "operations": ["CREATE", "UPDATE"], "resources": ["deployments", "statefulsets"]});
        let policy = json!({"spec": {"matchConstraints": {"resourceRules": [rule]}, "reinvocationPolicy": "Never",
            "mutations": [{"patchType": "ApplyConfiguration", "applyConfiguration": {"expression": MUTATION}}]}});
        let admission = "admissionregistration.k8s.io/v1beta1";
        create(admission, "MutatingAdmissionPolicy", policy).await?;
        create(admission, "MutatingAdmissionPolicyBinding", json!({"spec": {"policyName": "fast"}})).await?;
        create("storage.k8s.io/v1", "StorageClass", json!({"provisioner": "example.com/none", "allowVolumeExpansion": true})).await?;
        let volume = json!({"capacity": {"storage": "2Gi"}, "accessModes": ["ReadWriteOnce"], "storageClassName": "fast", "hostPath": {"path": "/nowhere"}});
        create("v1", "PersistentVolume", json!({"spec": volume})).await
    }

    /// Joins the cluster, and starts its agent as a process.
    async fn join(&self) -> Result<Process> {
        let (pki, plane, server) = (self.group.folder().join("pki"), self.world.plane(), self.group.replica(1).client);
        let flags = format!("--server {server} --storage fast=fast --storage local=by-hand --template-namespace templates");
        let join = format!("join eu --from-service --apply --certificate-secret own {flags} --kubeconfig {}", plane.kubeconfig().display());
        self.until_prints(&join, "so the agent gets --adjusts-resources").await?;
        let again = self.run(&join)?;
        ensure!(again.lines().any(|line| line.contains("kept from") && line.contains("--adjusts-resources")), "{again}");
        self.group.pki(&["issue", "agent", "eu"])?;
        let mut agent = Command::new(binary()?);
        agent.args(["agent", "--adjusts-resources"]).args(flags.split(' '));
        agent.arg("--kubeconfig").arg(plane.kubeconfig_for_account("roadstead-system", "roadstead-agent").await?);
        for (flag, file) in [("--ca", "ca-bundle.crt"), ("--cert", "agent-eu.crt"), ("--key", "agent-eu.key")] {
            agent.arg(flag).arg(pki.join(file));
        }
        Process::start("agent", &mut agent, &self.group.folder().join("agent.log"))
    }
}

/// The schema of the tenants' values.
fn values() -> Value {
    json!({"type": "object", "properties": {"title": {"type": "string", "default": "notes"}}})
}

fn tenant(version: &str, size: &str) -> Value {
    json!({"owner": "acme", "class": format!("notes@{version}"), "volumes": {"data": size}})
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_bad_state_is_reported_and_has_a_way_back() -> Result<()> {
    let flags = ["--feature-gates=MutatingAdmissionPolicy=true", "--runtime-config=admissionregistration.k8s.io/v1beta1=true"];
    let options = Options { scheduler: true, api_server_flags: flags.map(str::to_owned).into(), ..Options::default() };
    let fleet = Fleet { world: World::start(options).await?, group: Group::start(1).await? };
    fleet.prepare_cluster().await?;
    let nodes = SimulatedNodes::start(fleet.world.plane()).await?;
    nodes.add_nodes("node", 1, &NodeShape::of(8, 32)).await?;
    fleet.apply("Pool", "home", &json!({"kind": "home", "policy": "spread"}))?;
    fleet.apply("Cluster", "eu", &json!({"pool": "home", "provider": "own", "region": "eu"}))?;
    let scale = json!({"scale": "StatefulSet/db"});
    fleet.add_version("1.0.0", None, "32Mi", &scale)?;
    fleet.add_version("1.1.0", Some("typo"), "32Mi", &scale)?;
    let agent = fleet.join().await?;
    fleet.add_version("1.2.0", None, "64Mi", &json!({"exec": {"in": "StatefulSet/db", "run": ["freeze"], "undo": ["thaw"]}}))?;
    let checks = async {
        fleet.apply("Tenant", "acme", &tenant("1.0.0", "1Gi"))?;
        fleet.until_prints("get tenant acme", "Running ").await?;
        only_manual_edits_are_recorded_as_repairs(&fleet).await?;
        the_old_version_brings_the_pod_back(&fleet).await?;
        an_unreachable_size_can_be_taken_back(&fleet).await?;
        a_kept_volume_can_be_restored(&fleet).await?;
        a_forbidden_command_is_reported(&fleet).await?;
        a_tenant_runs_again_if_its_command_and_the_undo_fail(&fleet.world).await?;
        a_tenant_wakes_without_the_original_of_its_secret(&fleet).await?;
        later_changes::repairs_and_new_values_need_no_original_of_a_secret(&fleet).await?;
        later_changes::a_tenant_waits_for_a_static_volume_that_is_large_enough(&fleet).await?;
        later_changes::an_agent_without_the_lease_changes_nothing(&fleet).await
    };
    checks.await.with_context(|| format!("the end of the agent's log:\n{}", agent.log_tail()))
}

async fn only_manual_edits_are_recorded_as_repairs(fleet: &Fleet) -> Result<()> {
    assert!(!fleet.run("events acme")?.contains("repaired"));
    let maps = fleet.api::<ConfigMap>().await?;
    let by_hand = PatchParams { field_manager: Some("kubectl-edit".to_owned()), ..PatchParams::default() };
    maps.patch("settings", &by_hand, &Patch::Merge(json!({"data": {"theme": "dark"}}))).await?;
    fleet.until_prints("events acme", "ConfigMap/settings: a change of data").await?;
    fleet.api::<Secret>().await?.delete("smtp", &DeleteParams::default()).await?;
    fleet.until_prints("events acme", "Secret/smtp was deleted").await
}

async fn the_old_version_brings_the_pod_back(fleet: &Fleet) -> Result<()> {
    fleet.apply("Tenant", "acme", &tenant("1.1.0", "1Gi"))?;
    fleet.until_pod("/status/conditions/0/reason", "Unschedulable").await?;
    fleet.apply("Tenant", "acme", &tenant("1.0.0", "1Gi"))?;
    fleet.until_pod("/status/phase", "Running").await?;
    fleet.until_prints("events acme", "a pod of an earlier version blocked the update").await?;
    let events = fleet.run("events acme")?;
    ensure!(events.matches("repaired").count() == 3, "a change of the version is no repair:\n{events}");
    Ok(())
}

async fn an_unreachable_size_can_be_taken_back(fleet: &Fleet) -> Result<()> {
    let with_size = |verb: &str, size| anyhow::Ok(format!("{verb} {}", fleet.document("Tenant", "acme", &tenant("1.0.0", size))?));
    // The volume is larger than its claim. The excess counts as used, and the tenant can request the volume's full size without an expansion.
    fleet.until_prints("get cluster eu -o yaml", "storage: 1Gi").await?;
    fleet.run(&with_size("apply --wait --timeout 300s", "2Gi")?)?;
    fleet.run(&with_size("apply", "100Gi")?)?;
    fleet.until_prints("get tenant acme -o json", "growing from 2048 to 102400 MiB").await?;
    fleet.until_prints(&with_size("apply --dry-run", "1Gi")?, "cannot shrink").await?;
    fleet.run(&with_size("apply", "3Gi")?)?;
    fleet.until_prints("get tenant acme -o json", "growing from 2048 to 3072 MiB").await?;
    fleet.run(&with_size("apply", "2Gi")?)?;
    fleet.until_prints("get tenant acme", "Running ").await
}

/// Follows docs/guides/restore-volume.md.
async fn a_kept_volume_can_be_restored(fleet: &Fleet) -> Result<()> {
    let (delete, patch) = (DeleteParams::default(), PatchParams::default());
    fleet.api::<PersistentVolumeClaim>().await?.delete("data", &delete).await?;
    fleet.api::<Pod>().await?.delete("db-0", &delete).await?;
    fleet.until_prints("get tenant acme", "Placed,VolumeLost").await?;
    let password = fleet.api::<Secret>().await?.get("db").await?.data;
    fleet.run("delete tenant acme --purge --wait --timeout 300s")?;
    fleet.apply("Tenant", "acme", &tenant("1.0.0", "2Gi"))?;
    until("the claim is recorded", || async { Ok(fleet.api::<ConfigMap>().await?.get("roadstead-record").await.map(drop)?) }).await?;
    fleet.run("hibernate acme --wait --timeout 300s")?;
    let claim = json!({"namespace": fleet.namespace().await?, "name": "data", "uid": null, "resourceVersion": null});
    Api::<PersistentVolume>::all(fleet.world.client()).patch("fast", &patch, &Patch::Merge(json!({"spec": {"claimRef": claim}}))).await?;
    let secrets = fleet.api::<Secret>().await?;
    until("the claim is bound", || async {
        let claim = json!(fleet.api::<PersistentVolumeClaim>().await?.get("data").await?);
        ensure!(claim["spec"]["volumeName"] == "fast", "{claim}");
        Ok(())
    })
    .await?;
    secrets.patch("db", &patch, &Patch::Merge(json!({"data": password}))).await?;
    fleet.api::<ConfigMap>().await?.delete("roadstead-record", &delete).await?;
    fleet.run("wake acme")?;
    fleet.until_prints("get tenant acme", "Running ").await?;
    assert_eq!(secrets.get("db").await?.data, password);
    Ok(())
}

async fn a_forbidden_command_is_reported(fleet: &Fleet) -> Result<()> {
    let file = fleet.document("Tenant", "acme", &tenant("1.2.0", "2Gi"))?;
    fleet.until_prints(&format!("diff --in-cluster {file}"), "note: the agent may not run the commands of `quiesce`").await?;
    fleet.run(&format!("apply {file}"))?;
    // New resources in a class are applied, although the cluster adjusts resources.
    fleet.until_pod("/spec/containers/0/resources/requests/memory", "64Mi").await?;
    fleet.until_pod("/status/phase", "Running").await?;
    // Retry, because a stalled agent may reach the time limit of the stop steps before it has tried the command.
    retried("the missing permission is reported", async |attempt| {
        if attempt > 0 {
            fleet.run("wake acme --wait")?;
        }
        let printed = fleet.run("hibernate acme --wait --timeout 300s")?;
        ensure!(
            printed.contains("warning: tenant/acme does not stop as its class defines") && printed.contains("lacks the permission"),
            "{printed}"
        );
        Ok(())
    })
    .await?;
    fleet.until_prints("events acme", "quiesce-failed").await
}

/// Runs an interpreter through the steps of a move that is rolled back. Injected answers stand in for the commands, because the node is simulated.
async fn a_tenant_runs_again_if_its_command_and_the_undo_fail(world: &World) -> Result<()> {
    let (mut job, web) = (world::tenant(99, "other", Role::Run), "Deployment/web".to_owned());
    world.change(&mut job, |rendered| {
        let path = ["spec", "template", "spec", "containers", "[web]", "resources"].map(str::to_owned).into();
        rendered.ceded = vec![CededField { object: web.clone(), path }];
        rendered.stop_steps = vec![StopStep::Exec(Exec { target: web, run: vec!["freeze".to_owned()], undo: vec!["thaw".to_owned()] })];
        rendered.stop_within = Some(Millis::from_secs(600));
    });
    world.until_condition(&job, &Condition::Running).await?;
    for (code, replaced) in [(403, 0), (500, 1)] {
        let status = json!({"kind": "Status", "apiVersion": "v1", "status": "Failure", "message": "no", "code": code});
        world.faults.add(|request| request.uri.path().ends_with("/exec"), Fault::Answer(code, Vec::new(), status.to_string()));
        job.intent.role = Role::Stopped;
        ensure!(world.kube.execute(&job, &Action::Stop).await.is_err(), "the command has succeeded");
        job.intent.role = Role::Run;
        world.until_condition(&job, &Condition::Running).await?;
        assert_eq!(world.kube.take_notices().iter().filter(|notice| notice.message.contains("could not be undone")).count(), replaced);
    }
    // A command that still fails when the time is over causes a notice with the command's error.
    job.intent.role = Role::Stopped;
    let status = json!({"kind": "Status", "apiVersion": "v1", "status": "Failure", "message": "the disk is busy", "code": 500});
    world.faults.add(|request| request.uri.path().ends_with("/exec"), Fault::Answer(500, Vec::new(), status.to_string()));
    let failure = world.kube.execute(&job, &Action::Stop).await.err().context("the command has succeeded")?;
    world.change(&mut job, |rendered| rendered.stop_within = Some(Millis(1)));
    world.until_condition(&job, &Condition::Stopped).await?;
    let notices = world.kube.take_notices();
    let is_reported = |message: &str| message.contains("step 1 of 1 did not succeed") && message.contains(&failure.to_string());
    ensure!(notices.iter().any(|notice| is_reported(&notice.message)), "{failure}: {notices:?}");
    Ok(())
}

async fn a_tenant_wakes_without_the_original_of_its_secret(fleet: &Fleet) -> Result<()> {
    Api::<Secret>::namespaced(fleet.world.client(), "templates").delete("shared-smtp", &DeleteParams::default()).await?;
    let printed = fleet.run("wake acme --wait --timeout 300s")?;
    ensure!(printed.contains("is Running,Warning") && printed.contains("the tenant keeps its copy"), "{printed}");
    Ok(())
}

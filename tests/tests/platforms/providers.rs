//! The example pools, with the providers' own definitions and ClusterClasses in an API server. No webhook or controller of a provider runs.

use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use roadstead_tests::cli;
use roadstead_tests::group::Group;
use roadstead_tests::process::until;
use roadstead_tests::testbed::programs;
use serde_json::{Value, json};

use crate::installed::artefacts::run;
use crate::spillover::management::{Management, NAMESPACE};

/// A version that never expires, so that the test does not depend on the date.
const FUTURE: &str = "v1.999.0";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_example_pools_fit_the_classes_of_their_providers() -> Result<()> {
    let (management, group) = tokio::try_join!(Management::start(), Group::start(1))?;
    management.kubectl(&["create", "--validate=false", &format!("--filename={}", programs().join("provider-crds").display())])?;
    management.kubectl(&["wait", "--for=condition=Established", "--timeout=300s", "--all", "customresourcedefinitions"])?;
    management.put_secret("registry", "password", true).await?;
    for class in programs().join("provider-classes").read_dir()? {
        let class = class?;
        let example = Path::new(env!("CARGO_MANIFEST_DIR")).join("../examples/spillover").join(class.file_name());
        let pool = serde_saphyr::from_str(&std::fs::read_to_string(&example)?)?;
        check(&management, &group, &pool, &std::fs::read_to_string(class.path())?).await.with_context(|| example.display().to_string())?;
    }
    Ok(())
}

async fn check(management: &Management, group: &Group, pool: &Value, published: &str) -> Result<()> {
    let (name, template) = (text(&pool["metadata"]["name"]), &pool["spec"]["cloud"]["template"]);
    let (file, kubeconfig) = (group.folder().join("pool.json").display().to_string(), management.kubeconfig.display().to_string());
    let dry_run = async |version: &str, code: i32, expected: &str| {
        let mut pool = pool.clone();
        pool["spec"]["cloud"]["template"]["version"] = json!(version);
        std::fs::write(&file, pool.to_string())?;
        until("the pool is applied", || async { cli::run(group, 1, &["apply", "-f", &file]) }).await?;
        let finished = cli::try_run(group, 1, &["spill", "--dry-run", "--kubeconfig", &kubeconfig])?;
        ensure!(finished.code == code && finished.text.contains(expected), "{expected}: {finished:?}");
        Ok(finished.text)
    };
    for add_on in list(&template["addOns"]) {
        management.put_add_on(text(add_on), &[json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": add_on}})]).await?;
    }
    let (class, templates) = generate(published, template)?;
    check_variables(&class, template)?;
    management.apply(class).await?;
    dry_run(FUTURE, 1, "which does not exist").await?;

    for object in &templates {
        management.apply(object.clone()).await?;
    }
    let ignores_size = |printed: String| printed.contains("ignores the ordered number of nodes");
    ensure!(ignores_size(dry_run(FUTURE, 0, "accepts its clusters").await?) == (name == "gke"), "only GKE's class ignores the size");
    // A server-side apply refuses unknown fields.
    for mut object in templates {
        for (field, value) in advice(text(&object["kind"])).as_object().into_iter().flatten() {
            object["spec"]["template"]["spec"][field] = value.clone();
        }
        management.apply(object).await?;
    }
    if name != "docker" {
        dry_run("v1.20.0", 1, "does not offer v1.20.0").await?;
    }
    ensure!(!ignores_size(dry_run(FUTURE, 0, "accepts its clusters").await?), "the class still ignores the size");
    Ok(())
}

/// The fields that the platforms' pages advise for a kind of template.
fn advice(kind: &str) -> Value {
    match kind {
        "AWSManagedControlPlaneTemplate" => json!({"addons": [
            {"name": "vpc-cni", "version": "VERSION", "conflictResolution": "overwrite", "configuration": r#"{"enableNetworkPolicy":"true"}"#},
        ]}),
        "AWSMachineTemplate" => json!({"instanceMetadataOptions": {"httpPutResponseHopLimit": 2}}),
        "GCPManagedMachinePoolTemplate" => json!({"scaling": {"enableAutoscaling": false}, "machineType": "n2-standard-16"}),
        _ => Value::Null,
    }
}

/// The ClusterClass in its stored version, and its templates. Every variable but the version gets the name of the class.
fn generate(published: &str, template: &Value) -> Result<(Value, Vec<Value>)> {
    let mut parts = published.split("${");
    let mut filled = parts.next().unwrap_or_default().to_owned();
    for (variable, rest) in parts.filter_map(|part| part.split_once('}')) {
        filled.extend([text(&template[if variable == "KUBERNETES_VERSION" { "version" } else { "clusterClass" }]), rest]);
    }
    let mut objects: Vec<Value> = serde_saphyr::from_multiple(&filled)?;
    objects.iter_mut().for_each(|object| object["metadata"]["namespace"] = json!(NAMESPACE));
    let mut class = objects.iter().find(|object| object["kind"] == "ClusterClass").context("the file has no ClusterClass")?.clone();
    if class["apiVersion"] == "cluster.x-k8s.io/v1beta1" {
        class = serde_json::from_str(&run(Command::new(programs().join("testbed-platforms")).args(["convert", &class.to_string()]))?)?;
    }
    objects.retain(|object| text(&object["kind"]).ends_with("Template"));
    Ok((class, objects))
}

/// In a real management cluster, a webhook checks the variables.
fn check_variables(class: &Value, template: &Value) -> Result<()> {
    let (known, given) = (&class["spec"]["variables"], &template["variables"]);
    for (name, _) in given.as_object().into_iter().flatten() {
        ensure!(list(known).any(|variable| variable["name"] == *name), "the class has no variable {name}");
    }
    for variable in
        list(known).filter(|variable| variable["required"] == true && variable["schema"]["openAPIV3Schema"]["default"].is_null())
    {
        ensure!(!given[text(&variable["name"])].is_null(), "the pool lacks the variable {}", variable["name"]);
    }
    Ok(())
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

fn list(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().into_iter().flatten()
}

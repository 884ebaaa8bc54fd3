//! Tests of the files in deploy/: they can be parsed, match each other, and use only existing flags and metrics.

mod alerts;
mod prometheus;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use roadstead_tests::group::{Group, Options};
use serde_json::Value;

fn deploy() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../deploy")
}

fn text(path: &str) -> Result<String> {
    std::fs::read_to_string(deploy().join(path)).with_context(|| format!("failed to read deploy/{path}"))
}

fn documents(path: &str) -> Result<Vec<Value>> {
    text(path)?
        .split("\n---\n")
        .map(|document| serde_saphyr::from_str(document).with_context(|| format!("deploy/{path} is not valid YAML")))
        .collect()
}

fn of_kind<'a>(documents: &'a [Value], kind: &str) -> Result<&'a Value> {
    documents.iter().find(|document| document["kind"] == kind).with_context(|| format!("there is no {kind}"))
}

/// The flags that a text uses, such as `--data`.
fn flags(text: &str) -> BTreeSet<String> {
    let words = text.split(|c: char| c.is_whitespace() || "\"'=[],`".contains(c));
    let flags = words.filter(|word| word.starts_with("--") && word.len() > 2);
    flags.map(str::to_owned).collect()
}

fn help(verbs: &[&str]) -> Result<String> {
    let output = Command::new(roadstead_tests::group::binary()?).args(verbs).arg("--help").output().context("failed to ask for help")?;
    ensure!(output.status.success(), "roadstead {verbs:?} --help fails");
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

#[test]
fn selectors_match_the_pods_of_the_stateful_set() -> Result<()> {
    let documents = documents("kubernetes/roadstead.yaml")?;
    let set = of_kind(&documents, "StatefulSet")?;
    let labels = &set["spec"]["template"]["metadata"]["labels"];
    ensure!(labels.is_object(), "the pods have no labels");
    ensure!(&set["spec"]["selector"]["matchLabels"] == labels, "the set does not select its own pods");
    let budget = of_kind(&documents, "PodDisruptionBudget")?;
    ensure!(&budget["spec"]["selector"]["matchLabels"] == labels, "the disruption budget selects other pods");
    let services: Vec<&Value> = documents.iter().filter(|document| document["kind"] == "Service").collect();
    ensure!(services.iter().all(|service| &service["spec"]["selector"] == labels), "a service selects other pods");
    let headless = services.iter().find(|service| service["metadata"]["name"] == set["spec"]["serviceName"]);
    ensure!(headless.context("the set's service is missing")?["spec"]["clusterIP"] == "None", "the set's service is not headless");
    Ok(())
}

#[test]
fn kubernetes_pods_run_on_different_nodes_and_without_privileges() -> Result<()> {
    let documents = documents("kubernetes/roadstead.yaml")?;
    let pod = &of_kind(&documents, "StatefulSet")?["spec"]["template"]["spec"];
    let apart = &pod["affinity"]["podAntiAffinity"]["requiredDuringSchedulingIgnoredDuringExecution"][0];
    ensure!(apart["topologyKey"] == "kubernetes.io/hostname", "two replicas may share a node");
    ensure!(pod["securityContext"]["runAsNonRoot"] == true, "pods may run as root");
    for container in pod["containers"].as_array().into_iter().chain(pod["initContainers"].as_array()).flatten() {
        let context = &container["securityContext"];
        ensure!(context["readOnlyRootFilesystem"] == true, "{} may write its root", container["name"]);
        ensure!(context["allowPrivilegeEscalation"] == false, "{} may gain privileges", container["name"]);
        ensure!(context["capabilities"]["drop"][0] == "ALL", "{} keeps capabilities", container["name"]);
    }
    Ok(())
}

#[test]
fn every_flag_in_deploy_exists() -> Result<()> {
    let set = documents("kubernetes/roadstead.yaml")?;
    let container = &of_kind(&set, "StatefulSet")?["spec"]["template"]["spec"]["containers"][0];
    let arguments: Vec<&str> =
        container["args"].as_array().context("the container has no arguments")?.iter().filter_map(Value::as_str).collect();
    let unit = text("systemd/roadstead@.service")?;
    let start = unit.split_once("ExecStart=").and_then(|(_, rest)| rest.split_once("\n#")).context("the unit has no ExecStart")?.0;
    let known = flags(&help(&["server", "run"])?);
    for flag in flags(&arguments.join(" ")).union(&flags(start)) {
        ensure!(known.contains(flag), "`roadstead server run` has no {flag}");
    }
    for (file, command) in [
        ("kubernetes/cluster-profiles.yaml", &["export", "cluster-profiles"][..]),
        ("kubernetes/dns.yaml", &["export", "dns"]),
        ("kubernetes/spill.yaml", &["spill"]),
    ] {
        let (objects, known) = (documents(file)?, flags(&help(command)?));
        let arguments = &of_kind(&objects, "Deployment")?["spec"]["template"]["spec"]["containers"][0]["args"];
        for argument in arguments.as_array().context("a Deployment has no arguments")?.iter().filter_map(Value::as_str) {
            let flag = argument.split('=').next().unwrap_or_default();
            ensure!(!flag.starts_with("--") || known.contains(flag), "`roadstead {}` has no {flag}", command.join(" "));
        }
    }
    let known = flags(&help(&["portal"])?);
    for flag in flags(&(text("systemd/roadstead-portal.service")? + &text("helm/roadstead/templates/_portal.tpl")?)) {
        ensure!(known.contains(&flag), "`roadstead portal` has no {flag}");
    }
    let begin = &of_kind(&set, "StatefulSet")?["spec"]["template"]["spec"]["initContainers"][0]["args"];
    let known = flags(&help(&["server", "prepare"])?);
    for flag in flags(&begin.to_string()) {
        ensure!(known.contains(&flag), "`roadstead server prepare` has no {flag}");
    }
    Ok(())
}

#[tokio::test]
async fn the_founder_creates_a_group_only_if_no_other_replica_listens() -> Result<()> {
    let mut group = Group::empty(Options::default())?;
    let (first, second) = (group.prepare_replica()?, group.prepare_replica()?);
    let prepare = |group: &Group, number: usize| -> Result<String> {
        let (own, via) = (group.replica(number), format!("--via={},{}", group.replica(first).peer, group.replica(second).peer));
        let mut command = Command::new(roadstead_tests::group::binary()?);
        command.args(["server", "prepare", &via, "--ca=ca-bundle.crt", "--data"]).arg(&own.data).current_dir(group.folder().join("pki"));
        command.args([
            format!("--client-address={}", own.client),
            format!("--peer-address={}", own.peer),
            format!("--founder={}", own.peer),
        ]);
        let output = command.args([format!("--cert=replica-r{number}.crt"), format!("--key=replica-r{number}.key")]).output()?;
        ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        Ok(String::from_utf8(output.stdout)?)
    };
    let founded = prepare(&group, first)?;
    let id = founded.split_once("of the new group ").with_context(|| founded.clone())?.1;
    ensure!(prepare(&group, first)?.ends_with("already\n"), "an existing folder was not recognised");
    group.start_replica(first)?;
    group.wait_until_it_answers(first).await?;
    // The second replica has an empty folder and may create a group, like a founder that has lost its disk.
    let joined = prepare(&group, second)?;
    ensure!(joined.ends_with(&format!("of the group {id}")), "{joined}");

    let (third, pki) = (group.prepare_replica()?, group.folder().join("pki"));
    for ending in ["crt", "key"] {
        std::fs::copy(pki.join(format!("admin-test.{ending}")), pki.join(format!("replica-r{third}.{ending}")))?;
    }
    let refused = prepare(&group, third).err().context("a replica has joined with the certificate of an admin")?;
    ensure!(refused.to_string().contains("a replica needs the role replica"), "{refused}");
    Ok(())
}

/// Compares deploy/kubernetes/agent.yaml with the output of `roadstead join` for an example. With `UPDATE_GOLDEN=1`, the test writes the
/// file instead.
#[test]
fn the_agents_manifests_match_the_output_of_join() -> Result<()> {
    let classes = deploy().join("../examples/classes.yaml");
    let output = Command::new(roadstead_tests::group::binary()?)
        .args(["join", "eu-1", "--certificate-secret", "agent-pki", "--storage", "fast=gp3", "--ingress", "nginx=ingress-nginx"])
        .args(["--server", "r1.example.com:7420,r2.example.com:7420,r3.example.com:7420", "-f"])
        .arg(&classes)
        .output()
        .context("failed to run join")?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let head = "# What `roadstead join` prints for a cluster eu-1 and the classes of examples/; see ../../docs/guides/join.md.\n";
    let printed = format!("{head}{}", String::from_utf8(output.stdout)?);
    if std::env::var_os("UPDATE_GOLDEN").is_some() {
        std::fs::write(deploy().join("kubernetes/agent.yaml"), &printed)?;
    }
    ensure!(
        text("kubernetes/agent.yaml")? == printed,
        "deploy/kubernetes/agent.yaml differs from the output of `roadstead join`: run this test with UPDATE_GOLDEN=1 to write the file"
    );
    Ok(())
}

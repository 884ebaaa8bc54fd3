//! Tests of the objects that the charts render. The charts must have the same effect as `roadstead join` and `roadstead install`.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use k8s_openapi::api::core::v1::Secret;
use roadstead_controllers::install::manifests;
use roadstead_controllers::install::record::{Record, Settings};
use roadstead_tests::cli;
use roadstead_tests::group::{Group, binary};
use roadstead_tests::process::until;
use serde_json::{Value, json};

use crate::installed::artefacts::{chart, helm, run};

const SERVERS: [&str; 2] = ["r1.example.com:7420", "r2.example.com:7420"];
/// A class with a custom resource, and its manifest.
const OPERATED: [(&str, &str); 2] = [
    (
        "operated.yaml",
        "{apiVersion: roadstead.dev/v1, kind: Class, metadata: {name: operated}, spec: {version: 1.0.0, podSecurity: baseline, retain: 1d, \
         manifests: [queue.yaml], requests: {cpu: 20m, memory: 32Mi, pods: 2, largestPod: {cpu: 10m, memory: 16Mi}}}}",
    ),
    ("queue.yaml", "{apiVersion: queues.example.com/v1, kind: Queue, metadata: {name: jobs}, spec: {size: 1}}"),
];

/// Objects by kind, namespace and name.
type Objects = BTreeMap<String, Value>;

fn by_name(objects: Vec<Value>) -> Objects {
    let key = |object: &Value| {
        let parts = [&object["kind"], &object["metadata"]["namespace"], &object["metadata"]["name"]];
        parts.map(|part| part.as_str().unwrap_or_default()).join("/")
    };
    objects.into_iter().filter(Value::is_object).map(|object| (key(&object), object)).collect()
}

/// Renders a chart for the release `fleet`.
fn render(name: &str, namespace: &str, values: &Value) -> Result<Objects> {
    render_release("fleet", name, namespace, values)
}

fn render_release(release: &str, name: &str, namespace: &str, values: &Value) -> Result<Objects> {
    let home = tempfile::tempdir()?;
    std::fs::write(home.path().join("values.json"), values.to_string())?;
    let text = run(helm(home.path())?.args(["template", release]).arg(chart(name)?).args(["-n", namespace, "-f", "values.json"]))?;
    let documents = text.split("\n---\n").map(|document| serde_saphyr::from_str(document).with_context(|| document.to_owned()));
    Ok(by_name(documents.collect::<Result<_>>()?))
}

/// Values of the agent's chart: `values`, and the cluster and the servers unless `values` has them.
fn agent_values(values: &Value) -> Value {
    let mut all = json!({"cluster": "eu-1", "servers": SERVERS});
    for (name, value) in values.as_object().into_iter().flatten() {
        all[name] = value.clone();
    }
    all
}

/// The objects in the output of `roadstead join -o json`. Ignores notes after them.
fn printed(output: &str) -> Result<Objects> {
    let list: Value = serde_json::Deserializer::from_str(output).into_iter().next().context("no output")??;
    Ok(by_name(list["items"].as_array().cloned().context("the list has no items")?))
}

/// Replaces the rules of the ClusterRole by the sorted list of what they allow. The order and the overlap of rules have no effect.
fn with_flat_rules(mut objects: Objects) -> Result<Objects> {
    let role = objects.get_mut("ClusterRole//roadstead-agent").context("there is no ClusterRole")?;
    let mut allowed = BTreeSet::new();
    for rule in role["rules"].as_array().context("the role has no rules")? {
        let list = |field: &str| rule[field].as_array().into_iter().flatten();
        for (resource, verb) in list("resources").flat_map(|resource| list("verbs").map(move |verb| (resource, verb))) {
            allowed.insert(format!("{verb} {resource} of {} named {}", rule["apiGroups"], rule["resourceNames"]));
        }
    }
    role["rules"] = json!(allowed);
    // The annotation has a line for each rule.
    role["metadata"]["annotations"].take();
    Ok(objects)
}

fn check_same_effect(values: &Value, joined: Objects) -> Result<()> {
    let (rendered, joined) = (with_flat_rules(render("roadstead-agent", "kube-system", &agent_values(values))?)?, with_flat_rules(joined)?);
    ensure!(rendered.keys().eq(joined.keys()), "{values}: the chart has {:?}, and join {:?}", rendered.keys(), joined.keys());
    for (name, object) in &rendered {
        ensure!(*object == joined[name], "{values}: {name} differs\nchart: {object}\njoin:  {}", joined[name]);
    }
    Ok(())
}

#[test]
fn the_agents_chart_has_the_effect_of_join() -> Result<()> {
    let folder = tempfile::tempdir()?;
    OPERATED.iter().try_for_each(|(name, text)| std::fs::write(folder.path().join(name), text))?;
    let rights = Path::new(env!("CARGO_MANIFEST_DIR")).join("../xtask/src/dist/rights");
    let operated = format!("-f={}", folder.path().join("operated.yaml").display());
    let all_classes = json!({"autoscalers": true, "roles": true, "commands": true, "customResources": {"queues.example.com": ["queues"]}});
    let cases = [
        (json!({}), vec![]),
        (json!({"moves": true, "gateway": "entry/public"}), vec!["--moves", "--gateway=entry/public"]),
        (json!({"clusterIssuer": "acme", "ingress": "nginx=entry"}), vec!["--cluster-issuer=acme", "--ingress=nginx=entry"]),
        (json!({"clusterIssuer": "acme", "gateway": "entry/public"}), vec!["--cluster-issuer=acme", "--gateway=entry/public"]),
        (json!({"copyRelay": "relay.example.com:7440"}), vec!["--copy-relay=relay.example.com:7440"]),
        (
            json!({"sharedStorage": ["ebs.csi.aws.com", "efs.csi.aws.com"], "kubeletFolder": "/var/lib/k0s/kubelet", "moves": true}),
            vec!["--shared-storage=ebs.csi.aws.com", "--shared-storage=efs.csi.aws.com", "--kubelet-folder=/var/lib/k0s/kubelet"],
        ),
        (json!({"sharedStorage": ["rbd.csi.ceph.com"]}), vec!["--shared-storage=rbd.csi.ceph.com"]),
        (json!({"allowLogs": true}), vec!["--allow-logs"]),
        (json!({"classes": {"commands": true}}), vec!["-f=commands.yaml"]),
        (
            json!({
                "image": "registry.example/roadstead:7", "region": "eu", "storage": {"bulk": "sc1", "fast": "gp3"}, "ingress": "nginx=entry",
                "moves": true, "kubeletFolder": "/var/lib/k0s.d/kubelet", "allowPrivileged": true, "classes": all_classes,
            }),
            vec![
                "--image=registry.example/roadstead:7",
                "--region=eu",
                "--storage=bulk=sc1",
                "--storage=fast=gp3",
                "--ingress=nginx=entry",
                "--moves",
                "--kubelet-folder=/var/lib/k0s.d/kubelet",
                "--allow-privileged",
                "-f=autoscalers.yaml",
                "-f=roles.yaml",
                "-f=commands.yaml",
                &operated,
            ],
        ),
    ];
    for (mut values, flags) in cases {
        values["certificateSecret"] = json!("agent-pki");
        let mut join = Command::new(binary()?);
        join.args(["join", "eu-1", "-o=json", "--certificate-secret=agent-pki", "--server", &SERVERS.join(",")]);
        check_same_effect(&values, printed(&run(join.args(flags).env_clear().current_dir(&rights))?)?)?;
    }
    Ok(())
}

#[tokio::test]
async fn the_agents_chart_has_the_effect_of_join_with_a_token() -> Result<()> {
    let group = Group::issuing(None).await?;
    let fleet = group.folder().join("fleet.yaml");
    std::fs::write(&fleet, crate::installed::cluster::CLUSTER)?;
    cli::run(&group, 1, &["apply", "-f", &fleet.display().to_string()])?;
    // Retry, because a new group supports join tokens only after it has raised its feature level.
    let joined = printed(&until("join prints a token", || async { cli::run(&group, 1, &["join", "eu-1", "-o=json"]) }).await?)?;
    let secret: Secret = serde_json::from_value(joined["Secret/roadstead-system/roadstead-agent-join"].clone())?;
    let data = secret.data.context("the Secret is empty")?;
    let text = |key: &str| String::from_utf8_lossy(&data[key].0).into_owned();
    let servers = [group.replica(1).client.to_string()];
    check_same_effect(&json!({"servers": servers, "region": "eu", "token": text("token"), "authorities": text("ca.crt")}), joined)
}

#[test]
fn the_services_chart_has_the_objects_of_install() -> Result<()> {
    let settings = Settings {
        image: Some("registry.example/roadstead:7".to_owned()),
        pull_secret: Some("registry".to_owned()),
        logins_secret: Some("team".to_owned()),
        storage_class: Some("gp3".to_owned()),
        store: Some("s3:s3.example/tenants".to_owned()),
        service_annotations: vec![("internal".to_owned(), "true".to_owned())],
        bridge: ["shops=*", "team=acme,globex"].map(|text| text.parse().expect("a namespace with owners")).into(),
        ..Settings::default()
    };
    let service = json!({"type": "LoadBalancer", "annotations": {"internal": "true"}});
    for is_closed in [false, true] {
        let values = json!({
            "image": settings.image, "imagePullSecrets": [{"name": "registry"}], "storage": {"className": "gp3"}, "newGroup": !is_closed,
            "certificates": {"secret": manifests::PKI_SECRET}, "service": service, "relay": {"enabled": true, "service": service},
            "portal": {"enabled": true, "tlsSecret": manifests::PORTAL_SECRET, "loginsSecret": "team"},
            "backup": {"store": manifests::STORE, "credentialsSecret": manifests::STORE_SECRET},
            "bridge": {"namespaces": {"team": ["acme", "globex"], "shops": ["*"]}},
        });
        let record = Record { settings: settings.clone(), is_once_pod: true, is_closed };
        let installed = by_name(
            [manifests::replicas(&record), manifests::others(&record), manifests::backup(&record), manifests::bridge(&record)].concat(),
        );
        let rendered = render_release("roadstead", "roadstead", "roadstead", &values)?;
        ensure!(rendered.keys().eq(installed.keys()), "the chart has {:?}, and install {:?}", rendered.keys(), installed.keys());
        for (name, object) in &rendered {
            ensure!(*object == installed[name], "{name} differs\nchart:   {object}\ninstall: {}", installed[name]);
        }
    }
    Ok(())
}

#[test]
fn values_that_cannot_work_are_refused_with_the_way_out() -> Result<()> {
    let agent = |namespace, values: Value, message| ("roadstead-agent", namespace, agent_values(&values), message);
    for (chart, namespace, values, message) in [
        ("roadstead", "fleet", json!({}), "set either certificates.secret"),
        ("roadstead", "fleet", json!({"certificates": {"secret": "pki"}, "replicas": 5}), "'replicas' not allowed"),
        ("roadstead", "fleet", json!({"certificates": {"secret": "pki"}, "portal": {"enabled": true}}), "set either portal.tlsSecret"),
        agent("roadstead-system", json!({}), "--namespace kube-system"),
        agent("default", json!({"servers": []}), "set servers"),
        agent("default", json!({"token": "t"}), "token needs authorities"),
        agent("default", json!({"extraArgs": ["--gateway=a/b"]}), "set the value gateway instead"),
        agent("default", json!({"extraArgs": ["--cluster-issuer", "acme"]}), "set the value clusterIssuer instead"),
        agent("default", json!({"extraArgs": ["--shared-storage=ebs.csi.aws.com"]}), "set the value sharedStorage instead"),
        agent("default", json!({"extraArgs": ["--copy-relay=relay:7440"]}), "set the value copyRelay instead"),
        agent("default", json!({"sharedStorage": ["ebs, efs"]}), "does not match pattern"),
        agent("default", json!({"classes": {"customResources": {"apps": ["daemonsets"]}}}), "not the API group of a custom resource"),
    ] {
        let error = render(chart, namespace, &values).err().with_context(|| format!("{chart} accepts {values}"))?;
        ensure!(format!("{error:#}").contains(message), "{values}: {error:#}");
    }
    Ok(())
}

#[test]
fn with_cert_manager_replicas_mount_certificates_of_their_roles() -> Result<()> {
    let objects = render("roadstead", "home", &json!({"certificates": {"certManager": {"enabled": true}}}))?;
    let pod = &objects["StatefulSet/home/fleet"]["spec"]["template"]["spec"];
    let sources = pod["volumes"][0]["projected"]["sources"].as_array().context("the pods mount no certificates")?;
    for (flag, role) in [("--cert=/pki/", "replica"), ("--ca=/pki/", "replica"), ("--issuer-key=/pki/", "issuer")] {
        let mut arguments = pod["containers"][0]["args"].as_array().into_iter().flatten();
        let file = arguments.find_map(|argument| argument.as_str()?.strip_prefix(flag)).with_context(|| format!("no {flag}"))?;
        let has_file = |source: &&Value| source["secret"]["items"].as_array().into_iter().flatten().any(|item| item["path"] == file);
        let secret = &sources.iter().find(has_file).with_context(|| format!("no Secret has {file}"))?["secret"]["name"];
        let certificate = objects.values().find(|object| object["spec"]["secretName"] == *secret).context("no Certificate")?;
        ensure!(certificate["spec"]["uris"] == json!([format!("roadstead://{role}/fleet")]), "{file}: {certificate}");
        let issuer = certificate["spec"]["issuerRef"]["name"].as_str().context("no issuer")?;
        ensure!(objects.contains_key(&format!("Issuer/home/{issuer}")), "the Issuer {issuer} is missing");
    }
    let apart = &pod["affinity"]["podAntiAffinity"]["requiredDuringSchedulingIgnoredDuringExecution"][0];
    ensure!(apart["topologyKey"] == "kubernetes.io/hostname", "by default, two replicas may share a node");
    Ok(())
}

#[test]
fn the_portal_is_off_by_default_and_mounts_only_its_own_issuer() -> Result<()> {
    let certificates = json!({"certManager": {"enabled": true}});
    let without = render("roadstead", "home", &json!({"certificates": certificates}))?;
    ensure!(without.keys().all(|name| !name.contains("portal")), "{:?}", without.keys());
    let objects = render("roadstead", "home", &json!({"certificates": certificates, "portal": {"enabled": true, "behindEntry": true}}))?;
    let pod = &objects["Deployment/home/fleet-portal"]["spec"]["template"];
    ensure!(pod["metadata"]["labels"] == objects["Service/home/fleet-portal"]["spec"]["selector"], "{pod}");
    ensure!(pod["metadata"]["labels"] != objects["Service/home/fleet"]["spec"]["selector"], "the replicas' Service selects portals");
    let (sources, issuer) = (&pod["spec"]["volumes"][0]["projected"]["sources"], &objects["Certificate/home/fleet-portal-issuer"]["spec"]);
    ensure!(sources[0]["secret"]["name"] == issuer["secretName"] && sources[1].is_null(), "{sources}");
    ensure!(issuer["uris"] == json!(["roadstead://issuer/portal", roadstead_wire::identity::PORTAL_URI]), "{issuer}");
    Ok(())
}

#[test]
fn pod_spec_is_merged_into_the_pods_of_replicas() -> Result<()> {
    let pod_spec =
        json!({"securityContext": {"fsGroup": 7}, "affinity": {"nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": {}}}});
    let objects = render("roadstead", "home", &json!({"certificates": {"secret": "pki"}, "podSpec": pod_spec}))?;
    let pod = &objects["StatefulSet/home/fleet"]["spec"]["template"]["spec"];
    ensure!(pod["securityContext"]["fsGroup"] == 7 && pod["securityContext"]["runAsNonRoot"] == true, "{pod}");
    ensure!(pod["affinity"]["nodeAffinity"].is_object() && pod["affinity"]["podAntiAffinity"].is_object(), "{pod}");
    Ok(())
}

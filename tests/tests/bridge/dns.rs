//! Tests `roadstead export dns`, with its rights from `deploy/`.

use anyhow::Context;
use roadstead_tests::process::Process;

use super::*;

const ACCOUNT: &str = "system:serviceaccount:roadstead-dns:roadstead-dns";

/// Defines the kind DNSEndpoint, and starts the export.
pub(crate) fn start_export(world: &Bridged) -> Result<Process> {
    let schema = json!({"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": true}});
    world.apply(&[json!({
        "apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
        "metadata": {"name": "dnsendpoints.externaldns.k8s.io", "annotations": {"api-approved.kubernetes.io": "unapproved, for a test"}},
        "spec": {
            "group": "externaldns.k8s.io", "scope": "Namespaced", "names": {"kind": "DNSEndpoint", "plural": "dnsendpoints"},
            "versions": [{"name": "v1alpha1", "served": true, "storage": true, "schema": schema}],
        },
    })])?;
    world.kubectl(&format!("apply -f {}", world.write("dns.yaml", include_str!("../../../deploy/kubernetes/dns.yaml"))?))?;
    let mut command = world.command("viewer-test", &["export", "dns", "--zone=Fleet.Example.", "--kubeconfig"])?;
    Process::start("the export", command.arg(world.plane.kubeconfig_as(ACCOUNT, &[])?), &world.group.folder().join("dns.log"))
}

/// Waits until the objects have exactly these names and targets. Returns the list of the objects.
pub(crate) async fn until_records(world: &Bridged, expected: &[&str]) -> Result<String> {
    until("the records are written", || async {
        let text = world.kubectl("-n roadstead-dns get dnsendpoints -o json")?;
        let list: Value = serde_json::from_str(&text)?;
        let endpoints = list["items"].as_array().into_iter().flatten().filter_map(|it| it["spec"]["endpoints"].as_array()).flatten();
        let mut found = Vec::from_iter(endpoints.map(|it| format!("{} {}", it["dnsName"], it["targets"][0]).replace('"', "")));
        found.sort();
        ensure!(found == expected, "{found:?}");
        Ok(text)
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn records_follow_their_tenants_and_survive_a_restore() -> Result<()> {
    let mut world = start(false).await?;
    let export = start_export(&world)?;
    follow(&mut world).await.with_context(|| export.log_tail())
}

async fn follow(world: &mut Bridged) -> Result<()> {
    let place = |name: &str| world.roadstead(&format!("place {name} --owner acme --class shop --cluster c0000 --hostname {name}.example"));
    world.report_entry(0, "192.0.2.1").await?;
    place("a")?;
    place("b")?;
    until_records(world, &["a.example 192.0.2.1", "a.fleet.example 192.0.2.1", "b.example 192.0.2.1", "b.fleet.example 192.0.2.1"]).await?;
    // The newer tenant gets the shared hostname, and the older one keeps its stable name.
    world.report_entry(1, "192.0.2.9").await?;
    world.roadstead("place twin --owner acme --class shop --cluster c0001 --hostname b.example")?;
    let (a, b) = (["a.example 192.0.2.1", "a.fleet.example 192.0.2.1"], ["b.example 192.0.2.9", "b.fleet.example 192.0.2.1"]);
    let shared = [a[0], a[1], b[0], b[1], "twin.fleet.example 192.0.2.9"];
    until_records(world, &shared).await?;
    world.kubectl("-n roadstead-dns delete dnsendpoints --all --wait=false")?;
    until_records(world, &shared).await?;
    world.roadstead("delete tenant twin")?;
    world.roadstead("delete tenant b")?;
    let backup = world.group.folder().join("service.backup").display().to_string();
    world.roadstead(&format!("admin backup -o {backup}"))?;
    world.report_entry(0, "lb.example").await?;
    place("c")?;
    let before = ["a.example lb.example", "a.fleet.example lb.example", "c.example lb.example", "c.fleet.example lb.example"];
    until_records(world, &before).await?;

    // The backup has the old address, and lacks the tenant c.
    world.roadstead(&format!("admin restore {backup} --i-know"))?;
    let once = format!("export dns --zone fleet.example --once --kubeconfig {}", world.plane.kubeconfig().display());
    let refused = world.roadstead(&once).err().context("records were written during the wait after a restore")?;
    ensure!(refused.to_string().contains("waits for its clusters"), "{refused}");
    until_records(world, &before).await?;
    report_everything(world).await?;
    world.report_entry(0, "192.0.2.2").await?;
    until_records(world, &["a.example 192.0.2.2", "a.fleet.example 192.0.2.2", before[2], before[3]]).await?;
    let plan = world.roadstead(&format!("{once} --dry-run"))?;
    ensure!(plan.contains("no record needs a change"), "{plan}");

    world.group.kill(1)?;
    world.group.start_replica(1)?;
    world.roadstead("delete tenant a")?;
    until_records(world, &before[2..]).await.map(drop)
}

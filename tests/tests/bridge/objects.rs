//! Tests what an object does to its tenant, and what it shows.

use anyhow::Context;
use roadstead_controllers::bridge::object::mark_of;
use roadstead_tests::bridged::{SHOPS, TEAM, object};
use rustix::process::Signal;

use super::*;

fn message(object: &Value) -> &str {
    object["status"]["conditions"][0]["message"].as_str().unwrap_or_default()
}

fn values(tenant: &v1::Tenant) -> &str {
    tenant.spec.as_ref().map_or("", |spec| &spec.values_json)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn objects_create_change_and_delete_only_their_own_tenants() -> Result<()> {
    let mut world = start(false).await?;
    world.start_bridge().await?;
    an_object_is_ready_when_its_tenant_runs(&world).await?;
    the_object_wins_except_for_what_it_omits(&world).await?;
    mistakes_are_shown_and_create_nothing(&world).await?;
    an_exported_tenant_is_taken_over_unchanged(&world).await?;
    only_a_confirmed_deletion_deletes(&mut world).await
}

async fn an_object_is_ready_when_its_tenant_runs(world: &Bridged) -> Result<()> {
    world.apply(&[object(TEAM, "anvils", "acme")])?;
    let waiting = world.until_reason(TEAM, "anvils", "InProgress").await?;
    ensure!(waiting["status"]["uid"] == world.tenant("anvils").await?.uid, "{waiting}");
    world.report_running().await?;
    world.kubectl("-n team wait tenant/anvils --for=condition=Ready --timeout=300s")?;
    let table = world.kubectl("get tenants -A")?;
    ensure!(["True", "Running", "acme", "shop@1.0.0", "c000"].iter().all(|cell| table.contains(cell)), "{table}");
    until("the event exists", || async {
        let events = world.kubectl("-n team events --for tenant/anvils")?;
        events.contains("the tenant runs").then_some(()).context(events)
    })
    .await
}

async fn the_object_wins_except_for_what_it_omits(world: &Bridged) -> Result<()> {
    let mut changed = object(TEAM, "anvils", "acme");
    changed["spec"]["values"] = json!({"note": "from Git"});
    world.apply(&[changed])?;
    until_tenant(world, "anvils", |it| values(it).contains("from Git")).await?;
    update(world, "anvils", |spec| (spec.values_json, spec.desired) = (String::new(), v1::Desired::Hibernated.into())).await?;
    let tenant = until_tenant(world, "anvils", |it| values(it).contains("from Git")).await?;
    ensure!(tenant.spec.unwrap_or_default().desired() == v1::Desired::Hibernated, "the bridge has woken the tenant");
    Ok(())
}

async fn mistakes_are_shown_and_create_nothing(world: &Bridged) -> Result<()> {
    world.roadstead("place secret-shop --owner globex --class shop --hostname taken.example")?;
    let with = |name: &str, field: &str, value: Value| {
        let mut object = object(TEAM, name, "acme");
        object["spec"][field] = value;
        object
    };
    let cases = [
        (with("misspelt", "hostname", json!(["a.example"])), "Invalid", "did you mean `hostnames`"),
        (with("no-class", "class", json!("blog")), "Refused", "blog"),
        (with("bad-values", "values", json!({"note": 1})), "Refused", "note"),
        (with("thief", "hostnames", json!(["taken.example"])), "Refused", "belongs to another owner"),
        (object(TEAM, "foreign", "globex"), "OwnerNotAllowed", "team=globex"),
        (object("default", "unbound", "acme"), "OwnerNotAllowed", "default=acme"),
        (object(TEAM, "secret-shop", "acme"), "NameInUse", "another owner"),
        (object(SHOPS, "anvils", "acme"), "NameInUse", "namespace team"),
    ];
    world.apply(&cases.clone().map(|(object, ..)| object))?;
    for (object, reason, expected) in cases {
        let [namespace, name] = ["namespace", "name"].map(|field| object["metadata"][field].as_str().unwrap_or_default());
        let shown = world.until_reason(namespace, name, reason).await?;
        let (status, message) = (&shown["status"], message(&shown));
        ensure!(message.contains(expected) && !message.contains("secret-shop"), "{name}: {status}");
        ensure!(status["conditions"][1]["type"] == "Stalled" && status["uid"].is_null() && status["cluster"].is_null(), "{name}: {status}");
    }
    check_none_is_deleted(world, 2).await
}

async fn an_exported_tenant_is_taken_over_unchanged(world: &Bridged) -> Result<()> {
    world.roadstead("place old --owner initech --class shop --hostname old.example --label plan=pro")?;
    world.report_running().await?;
    let before = world.tenant("old").await?;
    world.apply(&[object(SHOPS, "old", "initech")])?;
    ensure!(message(&world.until_reason(SHOPS, "old", "NameInUse").await?).contains("take-over"));
    let file = world.write("old.yaml", &world.roadstead("export tenants --namespace shops --owner initech")?)?;
    world.kubectl(&format!("apply -f {file}"))?;
    // Only a real agent can confirm a change, so the test of `install` waits until such an object is ready.
    let (after, mut expected) = (until_tenant(world, "old", |it| mark_of(it).is_some()).await?, before.spec.unwrap_or_default());
    expected.labels.insert("roadstead.dev/bridge".to_owned(), SHOPS.to_owned());
    ensure!(after.uid == before.uid && after.spec == Some(expected), "{after:?}");

    let mut copy = object(SHOPS, "renamed", "initech");
    copy["spec"]["hostnames"] = json!(["old.example"]);
    world.apply(&[copy])?;
    ensure!(message(&world.until_reason(SHOPS, "renamed", "Refused").await?).contains("the tenant old has the hostname"));

    for hostnames in [["a.example", "b.example"], ["b.example", "a.example"]] {
        // The order keeps `renamed` from getting the first hostname of `old`.
        let wanted = ["renamed", "old"].into_iter().zip(hostnames);
        for (name, hostname) in wanted.clone() {
            world.kubectl(&format!(r#"-n shops patch tenant {name} --type=merge --patch={{"spec":{{"hostnames":["{hostname}"]}}}}"#))?;
        }
        for (name, hostname) in wanted {
            until_tenant(world, name, |it| it.spec.as_ref().is_some_and(|spec| spec.hostnames == [hostname])).await?;
        }
    }

    // A tenant that another program has created takes the traffic.
    world.roadstead("place by-hand --owner initech --class shop --hostname b.example")?;
    world.report_running().await?;
    ensure!(message(&world.until_reason(SHOPS, "renamed", "Failed").await?).contains("leads to the tenant by-hand"));

    let class = world.write("large.yaml", &world.roadstead("get class shop -o yaml")?.replace("name: shop\n", "name: large\n"))?;
    world.roadstead(&format!("apply -f {class}"))?;
    world.kubectl(r#"-n shops patch tenant old --type=merge --patch={"spec":{"class":"large"}}"#)?;
    until_tenant(world, "old", |it| it.spec.as_ref().is_some_and(|spec| spec.class == "large")).await.map(drop)
}

async fn only_a_confirmed_deletion_deletes(world: &mut Bridged) -> Result<()> {
    let mut protected = confirmed(object(SHOPS, "protected", "acme"));
    protected["spec"]["deletionProtection"] = json!(true);
    world.apply(&[
        object(SHOPS, "kept", "acme"),
        object(SHOPS, "hasty", "acme"),
        confirmed(object(SHOPS, "planned", "acme")),
        protected,
    ])?;
    let mut uids = Vec::new();
    for name in ["kept", "hasty", "planned", "protected"] {
        uids.push(world.until_reason(SHOPS, name, "InProgress").await?["status"]["uid"].take());
    }
    world.kubectl("-n shops delete tenant kept planned --timeout=300s")?;
    ensure!(is_deleted(&world.tenant("planned").await?), "the object went before its tenant");
    world.apply(&[object(SHOPS, "kept", "acme"), object(SHOPS, "planned", "acme")])?;
    ensure!(world.until_reason(SHOPS, "kept", "InProgress").await?["status"]["uid"] == uids[0], "the object has another tenant");
    world.until_reason(SHOPS, "planned", "Deleted").await?;

    world.apply(&[confirmed(object(SHOPS, "no.name", "acme"))])?;
    world.until_reason(SHOPS, "no.name", "Invalid").await?;
    world.kubectl("-n shops delete tenant no.name --timeout=300s")?;

    // A paused bridge cannot add its finalizer in time.
    world.bridge.as_mut().context("no bridge runs")?.signal(Signal::STOP)?;
    world.kubectl("-n shops annotate tenant hasty roadstead.dev/confirm-deletion=hasty")?;
    world.kubectl("-n shops delete tenant hasty")?;
    world.bridge.as_mut().context("no bridge runs")?.signal(Signal::CONT)?;
    until_tenant(world, "hasty", is_deleted).await?;

    world.kubectl("-n shops delete tenant protected --wait=false")?;
    ensure!(message(&world.until_reason(SHOPS, "protected", "Refused").await?).contains("remove the annotation"));
    world.kubectl("-n shops annotate tenant protected roadstead.dev/confirm-deletion-")?;
    world.kubectl("-n shops wait tenant/protected --for=delete --timeout=300s")?;
    ensure!(!is_deleted(&world.tenant("protected").await?) && !is_deleted(&world.tenant("kept").await?));
    Ok(())
}

//! Tests that no outage, restore or deletion in bulk deletes a tenant, or replaces it with an empty one.

use std::process::Command;

use roadstead_tests::bridged::{SHOPS, TEAM, object};
use roadstead_tests::process::until_none_left;

use super::*;

const MANY: usize = 1000;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_outage_or_restore_deletes_a_tenant() -> Result<()> {
    let mut world = start(false).await?;
    world.start_bridge().await?;
    world.apply(&[confirmed(object(TEAM, "first", "acme")), object(TEAM, "second", "acme")])?;
    for name in ["first", "second"] {
        world.until_reason(TEAM, name, "InProgress").await?;
    }
    objects_change_while_the_bridge_is_down(&mut world).await?;
    // After this outage, the service's clock is behind that of the API server.
    the_service_is_down(&mut world).await?;
    the_api_server_forgets_an_object(&mut world).await?;
    the_service_forgets_a_tenant(&world).await?;

    world.kubectl("delete customresourcedefinition tenants.roadstead.dev --timeout=300s")?;
    until("the bridge has defined its kind again", || async { world.apply(&[object(TEAM, "second", "acme")]) }).await?;
    world.until_reason(TEAM, "second", "Running").await?;
    // This comes last, because verdicts wait for an agent once it has reported.
    a_version_that_the_backup_lacks_is_kept(&mut world).await?;
    check_none_is_deleted(&world, 7).await
}

/// Every tenth object confirms its deletion.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_deleted_namespace_with_many_objects_deletes_no_tenant() -> Result<()> {
    let mut world = start(true).await?;
    world.start_bridge().await?;
    let numbered = |number: usize| object(SHOPS, &format!("shop-{number}"), "acme");
    world.create(SHOPS, (0..MANY).map(|number| if number % 10 == 0 { confirmed(numbered(number)) } else { numbered(number) })).await?;
    let api = &world.objects(SHOPS).await?;
    let left = |has_ended: fn(&Value) -> bool| async move {
        let all = api.list(&Default::default()).await?;
        Ok(all.into_iter().filter(|it| !has_ended(&it.data)).filter_map(|it| it.metadata.name).collect())
    };
    until_none_left("all objects have tenants", || left(|object| object["status"]["uid"].is_string())).await?;
    world.kubectl("delete namespace shops --wait=false")?;
    until_none_left("all objects are gone", || left(|_| false)).await?;
    check_none_is_deleted(&world, MANY).await
}

async fn objects_change_while_the_bridge_is_down(world: &mut Bridged) -> Result<()> {
    world.bridge = None;
    world.kubectl("-n team delete tenant second")?;
    world.apply(&[object(TEAM, "third", "acme")])?;
    let unseen = world.kubectl("-n team get tenant third -o jsonpath={.status.observedGeneration}")?;
    ensure!(unseen == "-1", "an object that the bridge has not seen has the generation {unseen}");
    world.start_bridge().await?;
    world.until_reason(TEAM, "third", "InProgress").await?;
    check_none_is_deleted(world, 3).await
}

async fn the_api_server_forgets_an_object(world: &mut Bridged) -> Result<()> {
    // The backup has two deletions that wait. Later, one is called off, and the other is carried out and undone.
    let mut protected = confirmed(object(TEAM, "protected", "acme"));
    protected["spec"]["deletionProtection"] = json!(true);
    let mut undone = confirmed(object(TEAM, "undone", "acme"));
    undone["spec"]["deletionProtection"] = json!(true);
    world.apply(&[protected, undone])?;
    for name in ["protected", "undone"] {
        world.until_reason(TEAM, name, "InProgress").await?;
        world.kubectl(&format!("-n team delete tenant {name} --wait=false"))?;
        world.until_reason(TEAM, name, "Refused").await?;
    }
    let copy = world.group.folder().join("etcd-backup");
    let save = |folder: &std::path::Path| {
        ensure!(Command::new("cp").arg("-a").arg(folder).arg(&copy).status()?.success());
        Ok(())
    };
    world.plane.restart_etcd(save).await?;
    until("the kind is served", || async { world.apply(&[confirmed(object(TEAM, "later", "acme"))]) }).await?;
    let uid = world.until_reason(TEAM, "later", "InProgress").await?["status"]["uid"].take();
    world.kubectl("-n team annotate tenant protected roadstead.dev/confirm-deletion-")?;
    world.kubectl("-n team wait tenant/protected --for=delete --timeout=300s")?;
    world.apply(&[object(TEAM, "protected", "acme")])?;
    until_tenant(world, "protected", |it| it.spec.as_ref().is_some_and(|spec| !spec.deletion_protection)).await?;
    update(world, "undone", |spec| spec.deletion_protection = false).await?;
    world.kubectl("-n team wait tenant/undone --for=delete --timeout=300s")?;
    world.roadstead("undelete undone")?;
    world.plane.restart_etcd(|folder| Ok(std::fs::remove_dir_all(folder).and_then(|()| std::fs::rename(&copy, folder))?)).await?;
    until("the kind is served", || async { world.apply(&[object(TEAM, "later", "acme")]) }).await?;
    ensure!(world.until_reason(TEAM, "later", "InProgress").await?["status"]["uid"] == uid, "the object has another tenant");
    world.kubectl("-n team wait tenant/protected tenant/undone --for=delete --timeout=300s")?;
    check_none_is_deleted(world, 7).await
}

async fn the_service_is_down(world: &mut Bridged) -> Result<()> {
    world.group.kill(1)?;
    world.apply(&[object(TEAM, "patient", "acme")])?;
    world.until_reason(TEAM, "patient", "ServiceUnavailable").await?;
    for (number, change) in ["delete tenant first --wait=false", "annotate tenant first roadstead.dev/confirm-deletion-"].iter().enumerate()
    {
        world.kubectl(&format!("-n team {change}"))?;
        // The bridge sees changes in their order.
        let later = format!("later-{number}");
        world.apply(&[object(TEAM, &later, "stranger")])?;
        world.until_reason(TEAM, &later, "OwnerNotAllowed").await?;
    }
    world.group.start_replica(1)?;
    world.until_reason(TEAM, "patient", "InProgress").await?;
    world.kubectl("-n team wait tenant/first --for=delete --timeout=300s")?;
    check_none_is_deleted(world, 4).await
}

async fn the_service_forgets_a_tenant(world: &Bridged) -> Result<()> {
    let backup = world.group.folder().join("service.backup").display().to_string();
    world.roadstead(&format!("admin backup -o {backup}"))?;
    let mut changed = object(TEAM, "third", "acme");
    changed["spec"]["priority"] = json!(7);
    let has_change = |tenant: &v1::Tenant| tenant.spec.as_ref().is_some_and(|spec| spec.priority == 7);
    world.apply(&[changed, object(TEAM, "forgotten", "acme"), confirmed(object(TEAM, "leaving", "acme"))])?;
    for name in ["forgotten", "leaving"] {
        world.until_reason(TEAM, name, "InProgress").await?;
    }
    until_tenant(world, "third", has_change).await?;
    world.roadstead(&format!("admin restore {backup} --i-know"))?;
    // Until the clusters have reported, the service cannot know whether these two tenants still run.
    world.kubectl("-n team delete tenant leaving --wait=false")?;
    world.until_reason(TEAM, "leaving", "ServiceUnavailable").await?;
    let reason = world.kubectl("-n team get tenant forgotten -o jsonpath={.status.conditions[0].reason}")?;
    ensure!(reason != "Missing", "the bridge trusts the backup too early");
    report_everything(world).await?;
    world.until_reason(TEAM, "forgotten", "Missing").await?;
    world.kubectl("-n team wait tenant/leaving --for=delete --timeout=300s")?;
    until_tenant(world, "third", has_change).await?;
    check_none_is_deleted(world, 7).await
}

/// The tenant has got version 3 after the restored backup, and its object asks for version 2.
async fn a_version_that_the_backup_lacks_is_kept(world: &mut Bridged) -> Result<()> {
    let class = world.roadstead("get class shop@1.0.0 -o yaml")?;
    for version in ["2.0.0", "3.0.0"] {
        world.roadstead(&format!("apply -f {}", world.write("class.yaml", &class.replace("1.0.0", version))?))?;
    }
    let why = "it got shop@3.0.0 after the restored backup, which has shop@1.0.0: it stays as it is until you give it shop@3.0.0 again";
    let trouble = v1::Trouble { kind: v1::trouble::Kind::Blocked.into(), why: why.to_owned(), ..Default::default() };
    world.report_trouble("second", Some(trouble)).await?;
    let ask_for = |world: &Bridged, class: &str, priority: i32| {
        let spec = json!({"spec": {"class": class, "priority": priority}});
        world.kubectl(&format!("-n team patch tenant second --type=merge --patch={spec}"))
    };
    let has = |version: &'static str, priority: i32| {
        move |tenant: &v1::Tenant| tenant.spec.as_ref().is_some_and(|spec| (spec.version.as_str(), spec.priority) == (version, priority))
    };
    // The bridge undoes this change, so it has then seen the trouble too.
    update(world, "second", |spec| spec.priority = 1).await?;
    until_tenant(world, "second", has("1.0.0", 0)).await?;
    ask_for(world, "shop@2.0.0", 0)?;
    world.until_reason(TEAM, "second", "VersionKept").await?;
    ensure!(has("1.0.0", 0)(&world.tenant("second").await?), "the bridge has changed the class");
    update(world, "second", |spec| "3.0.0".clone_into(&mut spec.version)).await?;
    world.report_trouble("second", None).await?;

    // Neither another reason nor a new bridge ends the guard.
    world.bridge = None;
    world.group.kill(1)?;
    ask_for(world, "shop@2.0.0", 8)?;
    world.start_bridge().await?;
    world.until_reason(TEAM, "second", "ServiceUnavailable").await?;
    world.group.start_replica(1)?;
    world.until_reason(TEAM, "second", "VersionKept").await?;
    ensure!(has("3.0.0", 0)(&world.tenant("second").await?), "the bridge has changed the tenant");
    ask_for(world, "shop", 8)?;
    until_tenant(world, "second", has("3.0.0", 8)).await.map(drop)
}

//! Tests that a namespace keeps the records which an agent needs after the placement service was restored from a backup.

use anyhow::{Context, Result, ensure};
use roadstead_agent::interpreter::Interpreter;
use roadstead_core::model::{ObservedPhase, Revision, Role};
use roadstead_core::reconcile::{Action, presence};
use roadstead_tests::process::until;
use roadstead_tests::testbed::Options;

use crate::interpreter::world::{World, tenant};

/// What a tenant with all its objects waits for in a cluster without controllers.
const CREATED: &str = "Deployment/web: has not been processed by its controller yet";

#[tokio::test]
async fn namespaces_record_what_a_restored_backup_lacks() -> Result<()> {
    let world = World::start(Options { controllers: false, ..Options::default() }).await?;
    an_unknown_copy_is_reported_as_incomplete(&world).await?;
    an_undone_class_version_is_not_applied(&world).await
}

async fn an_unknown_copy_is_reported_as_incomplete(world: &World) -> Result<()> {
    let copy = tenant(1, "copy", Role::Receive);
    world.until_seen(&copy).await?;
    world.kube.execute(&copy, &Action::Claim).await?;
    let seen = until("the copy is an orphan", || async { world.kube.find_orphans(|_| false)?.pop().context("it is not") }).await?;
    ensure!(presence(&seen.1) == ObservedPhase::Receiving, "{seen:?}");
    Ok(())
}

async fn an_undone_class_version_is_not_applied(world: &World) -> Result<()> {
    let backup = tenant(2, "upgraded", Role::Run);
    world.until_reason(&backup, CREATED).await?;
    let mut upgraded = backup.clone();
    (upgraded.intent.version, upgraded.intent.restore.class_set_at) = ("9.0.0".to_owned(), Revision { index: 9, ..Revision::default() });
    world.until_reason(&upgraded, CREATED).await?;
    world.until_reason(&backup, "@9.0.0 after the restored backup").await?;
    world.until_reason(&upgraded, CREATED).await
}

//! A tenant gets secrets from the command line, and moves with them between two clusters of `roadstead dev`.

use std::fs;
use std::path::PathBuf;

use anyhow::{Context, Result, ensure};
use roadstead_tests::process::{Process, until};
use rustix::process::Signal;

use crate::moving::commands::{files_with, says};
use crate::moving::world::World;

const FIRST: &str = "first-password-of-anvils";
const SECOND: &str = "second-password-of-anvils";

#[tokio::test]
async fn a_given_secret_moves_and_returns_with_its_tenant_and_is_stored_only_in_clusters() -> Result<()> {
    let world = World::start().await?;
    fs::write(world.path("probed.yaml"), include_str!("probed.yaml"))?;
    world.apply(include_str!("secrets.yaml"))?;
    world.run(&["place", "anvils", "--owner", "acme", "--class", "mailer@1.0.0"])?;
    until_lacking(&world).await?;
    says(&world.run(&["secret", "list", "anvils"])?, &["smtp", "Missing", "Required", "password"])?;
    let refused = world.run(&["secret", "set", "anvils", "smtp", "--from-file", &format!("password={FIRST}")]);
    let refused = refused.err().context("a value was taken from an argument")?.to_string();
    ensure!(refused.ends_with("error: the file for `password` cannot be read: No such file or directory (os error 2)\n"), "{refused}");

    let set = ["secret", "set", "anvils", "smtp", "--from-file", "password=-"];
    let printed = until("the agent has reported its key", async || world.run_with_input(&set, FIRST)).await?;
    assert_eq!(printed, "secret/smtp of tenant/anvils set with the keys password\n");
    let home = until_started_with(&world, FIRST, None).await?;
    let generated = fs::read(home.join("../../secrets/db/password"))?;

    until("both clusters can move the tenant", async || world.run(&["move", "anvils", "--wait"])).await?;
    let away = until_started_with(&world, FIRST, Some(&home)).await?;
    world.run_with_input(&["secret", "set", "anvils", "smtp", "--from-env-file", "-", "--wait"], &format!("# new\npassword={SECOND}\n"))?;
    assert_eq!(fs::read_to_string(away.join("starts"))?.lines().last(), Some(SECOND));
    let refusal = world.run(&["secret", "delete", "anvils", "licence", "--wait"]).err().context("a wait without a restart was accepted")?;
    says(&refusal.to_string(), &["restarts no pod"])?;
    world.run_with_input(&["secret", "set", "anvils", "licence", "--from-file", "key=-"], "set-after-the-move")?;
    until_started_with(&world, SECOND, Some(&home)).await?;

    // A wait fails if another command replaces its values.
    let (log, value) = (world.path("wait.log"), world.path("password"));
    fs::write(&value, "replaced at once")?;
    let mut command = world.command(&["secret", "set", "anvils", "smtp", "--wait", "--from-file", &value.display().to_string()])?;
    let mut replaced = Process::start("secret", &mut command, &log)?;
    until("the first values are set", async || says(&fs::read_to_string(&log)?, &["set with the keys"])).await?;
    replaced.signal(Signal::STOP)?;
    world.run_with_input(&set, SECOND)?;
    replaced.signal(Signal::CONT)?;
    ensure!(replaced.wait()?.code() == Some(1), "{}", replaced.log_tail());
    fs::remove_file(value)?;
    until_started_with(&world, SECOND, Some(&home)).await?;

    // The tenant could not start again without its secret, so a return does not stop it.
    world.run(&["secret", "delete", "anvils", "smtp"])?;
    until_lacking(&world).await?;
    world.run(&["migration", "back", "anvils"])?;
    let waits_for = || anyhow::Ok(world.get("migration", "anvils")?["status"]["waitsFor"].to_string());
    until("the return names the secret", async || says(&waits_for()?, &["it might stay down", "smtp"])).await?;
    world.run_with_input(&set, SECOND)?;
    assert_eq!(until_started_with(&world, SECOND, Some(&away)).await?, home);
    let secret = |path: &str| fs::read(home.join("../../secrets").join(path));
    assert_eq!(
        [secret("licence/key")?, secret("db/user")?, secret("db/password")?],
        [b"set-after-the-move".to_vec(), b"mailer".to_vec(), generated]
    );

    ensure!(!files_with(&world.path("fleet/r1"), b"licence").is_empty(), "the search finds nothing in the replica's data folder");
    for value in [FIRST, SECOND, "set-after-the-move"] {
        assert_eq!(files_with(&world.path(""), value.as_bytes()), Vec::<PathBuf>::new());
    }
    says(&world.run(&["secret", "delete", "anvils", "smtp"])?, &["secret/smtp of tenant/anvils deleted", "warning: "])?;
    until_lacking(&world).await?;
    until("the secret is deleted in the cluster", async || secret("smtp/password").err().map(drop).context("the secret exists")).await
}

#[tokio::test]
async fn a_move_is_refused_while_either_cluster_lacks_the_original_of_a_copied_secret() -> Result<()> {
    let world = World::start().await?;
    fs::write(world.path("probed.yaml"), include_str!("probed.yaml"))?;
    world.apply(&include_str!("secrets.yaml").replace("given: [password]", "copy: shared"))?;
    world.run(&["place", "anvils", "--owner", "acme", "--class", "mailer@1.0.0"])?;
    let dry_run = || world.run(&["move", "anvils", "--dry-run"]).unwrap_or_else(|refusal| refusal.to_string());
    let missing = "the secret `shared`, which `smtp` is copied from, is not in";
    until("the source names its obstacle", async || says(&dry_run(), &["it has never started here", missing])).await?;

    let cluster = world.get("tenant", "anvils")?["status"]["cluster"].take();
    let original = world.path("fleet/clusters").join(cluster.as_str().context("the tenant has no cluster")?).join("templates/shared");
    fs::create_dir_all(world.path("original"))?;
    fs::write(world.path("original/password"), "shared")?;
    fs::create_dir_all(original.with_file_name(""))?;
    fs::rename(world.path("original"), original)?;
    until_started_with(&world, "shared", None).await?;
    let refusal = dry_run();
    ensure!(refusal.contains(missing) && !refusal.contains("never started"), "{refusal}");
    Ok(())
}

async fn until_lacking(world: &World) -> Result<()> {
    let why = "it lacks its secret `smtp` (password): set it with `roadstead secret set anvils smtp`";
    until("the tenant says what it lacks", async || says(&world.get("tenant", "anvils")?["status"]["trouble"].to_string(), &[why])).await
}

/// Waits until the tenant runs with a volume other than `left`, and its last start has found this password. Returns the volume.
async fn until_started_with(world: &World, password: &str, left: Option<&PathBuf>) -> Result<PathBuf> {
    until(&format!("the tenant has started with {password}"), async || {
        let volume = world.volume("anvils")?.filter(|volume| Some(volume) != left).context("the tenant has not arrived")?;
        let (starts, status) = (fs::read_to_string(volume.join("starts"))?, world.get("tenant", "anvils")?["status"].take());
        ensure!(starts.lines().last() == Some(password) && status["phase"] == "Running", "{starts}{status}");
        Ok(volume)
    })
    .await
}

#[tokio::test]
async fn a_dropped_secret_that_is_lost_after_a_move_is_neither_generated_again_nor_deleted_in_the_source() -> Result<()> {
    let world = World::start().await?;
    let document = |kind, name, spec| format!("apiVersion: roadstead.dev/v1\nkind: {kind}\nmetadata: {{name: {name}}}\nspec: {{{spec}}}\n");
    let common = "requests: {cpu: 10m, memory: 1Mi, pods: 1, largestPod: {cpu: 10m, memory: 1Mi}}, volumes: [{name: data, size: 1Mi}]";
    world.apply(&document("Class", "vault", format!("version: 1.0.0, {common}, secrets: [{{name: db, generate: {{key: 16}}}}]")))?;
    world.apply(&document("Class", "vault", format!("version: 2.0.0, {common}")))?;
    let set_version = |version| world.apply(&document("Tenant", "anvils", format!("owner: acme, class: vault@{version}")));
    let secret = || anyhow::Ok(world.volume("anvils")?.context("the tenant has no volume")?.join("../../secrets/db"));
    world.run(&["place", "anvils", "--owner", "acme", "--class", "vault@1.0.0", "--wait"])?;
    let original = secret()?;
    set_version("2.0.0")?;
    until("both clusters can move the tenant", async || world.run(&["move", "anvils", "--wait"])).await?;
    fs::remove_dir_all(secret()?)?;

    world.run(&["migration", "back", "anvils"])?;
    until("the return names the secret", async || says(&world.get("migration", "anvils")?.to_string(), &["secret db is lost"])).await?;
    set_version("1.0.0")?;
    until("the tenant reports the loss", async || says(&world.get("tenant", "anvils")?.to_string(), &["SecretLost"])).await?;
    ensure!(original.join("key").exists() && !secret()?.exists());
    Ok(())
}

//! Tests that files of earlier releases can be opened without loss: data folders, backups and folders of `roadstead dev`.
//!
//! `compatibility/` has one archive for each format version. An archive contains the files, and the answers that the earlier release gave with these
//! files.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, bail, ensure};
use futures::{StreamExt, TryStreamExt};
use roadstead_api::v1;
use roadstead_api::v1::placement_service_client::PlacementServiceClient;
use roadstead_core::model::Timestamp;
use roadstead_core::state::State;
use roadstead_tests::cli;
use roadstead_tests::client::repeated;
use roadstead_tests::folder;
use roadstead_tests::group::{Group, Options, binary};
use roadstead_tests::process::{Process, free_address, until};
use serde_json::Value;
use tempfile::TempDir;
use tokio::runtime::Handle;

const KINDS: [&str; 5] = ["tenants", "clusters", "pools", "classes", "policy"];
/// Kinds that the earliest archives do not have.
const LATER_KINDS: [&str; 1] = ["windows"];
/// Fields that are not compared: they change with time or after a restore, or contain messages for people.
const CHANGING: [&str; 5] = ["fenced", "heldUntil", "lastContact", "lastContactAge", "reason"];
/// The test of a folder mostly waits until its tenants count as started.
const DEV_FOLDERS_AT_ONCE: usize = 4;

/// The extracted archive of each format version.
fn archives() -> Result<Vec<TempDir>> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/compatibility");
    let mut archives = Vec::new();
    for entry in folder.read_dir().context("failed to read the archives' folder")? {
        let path = entry?.path();
        if path.extension().is_some_and(|extension| extension == "gz") {
            let target = tempfile::tempdir().context("failed to make a temporary folder")?;
            let extracted =
                Command::new("tar").arg("-xzf").arg(&path).arg("-C").arg(target.path()).status().context("failed to run tar")?;
            ensure!(extracted.success(), "{} cannot be extracted", path.display());
            archives.push(target);
        }
    }
    ensure!(!archives.is_empty(), "{} has no archives", folder.display());
    Ok(archives)
}

/// The first JSON value in a command's output. Ignores warnings after this value.
fn json(output: &str) -> Result<Value> {
    serde_json::Deserializer::from_str(output).into_iter().next().context("no output")?.context("the output is not JSON")
}

fn read_json(path: &Path) -> Result<Value> {
    json(&std::fs::read_to_string(path).with_context(|| format!("failed to read {}", path.display()))?)
}

/// Checks that `found` has everything that `expected` has. Later versions may add fields.
fn check_contains(found: &Value, expected: &Value, path: &str) -> Result<()> {
    match (found, expected) {
        (Value::Object(found), Value::Object(expected)) => {
            let mut fixed = expected.iter().filter(|(name, _)| !CHANGING.contains(&name.as_str()));
            fixed.try_for_each(|(name, value)| check_contains(found.get(name).unwrap_or(&Value::Null), value, &format!("{path}.{name}")))
        }
        (Value::Array(found), Value::Array(expected)) if found.len() == expected.len() => {
            let mut pairs = found.iter().zip(expected).enumerate();
            pairs.try_for_each(|(index, (found, expected))| check_contains(found, expected, &format!("{path}[{index}]")))
        }
        _ if found == expected => Ok(()),
        _ => bail!("{path} is {found}, not {expected}"),
    }
}

/// Checks all documents against those in the folder `expected`.
fn check_documents(run: impl Fn(&[&str]) -> Result<String>, expected: &Path) -> Result<()> {
    let later = LATER_KINDS.iter().filter(|kind| expected.join(format!("{kind}.json")).exists());
    KINDS.iter().chain(later).try_for_each(|kind| {
        let found = json(&run(&["get", kind, "-o", "json"])?)?;
        check_contains(&found, &read_json(&expected.join(format!("{kind}.json")))?, kind)
    })?;
    if expected.join("bucket.json").exists() {
        check_contains(&json(&run(&["get", "store", "bucket", "-o", "json"])?)?, &read_json(&expected.join("bucket.json"))?, "bucket")?;
        ensure!(run(&["get", "store", "bucket"])?.contains("(given)"), "the store has lost its credentials");
    }
    check_usage(run, expected)
}

/// Whether the archive of this folder has usage, tokens and a caller's own request key, as from format 14 on.
fn has_backend_records(expected: &Path) -> bool {
    expected.join("usage.json").exists()
}

/// Checks the usage of the purged tenant, which no longer grows.
fn check_usage(run: impl Fn(&[&str]) -> Result<String>, expected: &Path) -> Result<()> {
    if !has_backend_records(expected) {
        return Ok(());
    }
    let usage = read_json(&expected.join("usage.json"))?;
    ensure!(usage["rows"][0]["tenant"] == "purged", "the archive has no usage of a purged tenant: {usage}");
    let month = usage["month"].as_str().context("the usage has no month")?;
    let found = json(&run(&["get", "usage", "--month", month, "--label", "life=over", "-o", "json"])?)?;
    check_contains(&found["rows"], &usage["rows"], "usage")
}

/// Checks the stored tokens. They expire by the wall clock, so a running replica would not list them for long.
fn check_tokens(state: &State, expected: &Path) -> Result<()> {
    let stored = Vec::from_iter(state.tokens(Timestamp::default()).map(|(name, _)| name.as_str()));
    let listed = read_json(&expected.join("tokens.json"))?;
    let listed = Vec::from_iter(listed.as_array().into_iter().flatten().filter_map(|token| token["name"].as_str()));
    ensure!(!stored.is_empty() && stored == listed, "the tokens are {stored:?}, not {listed:?}");
    Ok(())
}

/// Repeats the request with which write.sh has deleted `rival`, as the same caller.
async fn repeat_deletion(group: &Group, number: usize) -> Result<()> {
    group.pki(&["issue", "admin", "me"])?;
    let client = PlacementServiceClient::new(group.channel(number, "admin-me")?);
    let request = v1::ReleaseTenantRequest { request_id: "order-1001".to_owned(), name: "rival".to_owned(), ..Default::default() };
    repeated(|| async { client.clone().release_tenant(request.clone()).await }).await.map(drop).context("the retry was refused")
}

/// Checks that new requests are accepted for old objects and for new ones.
fn check_writes(run: impl Fn(&[&str]) -> Result<String>) -> Result<()> {
    run(&["undelete", "rival"])?;
    run(&["wake", "acme"])?;
    run(&["uncordon", "own-fra-2"])?;
    let placed = run(&["place", "new", "--owner", "acme", "--class", "shop-small@1.0.0"])?;
    ensure!(placed.contains("tenant/new on "), "{placed}");
    Ok(())
}

#[tokio::test]
async fn data_folders_open_whole() -> Result<()> {
    for archive in archives()? {
        for log in ["sled", "redb"] {
            let (data, expected) = (archive.path().join(log), archive.path().join("expected").join(log));
            let (state, status) = (folder::last_state(&data)?, read_json(&expected.join("status.json"))?);
            ensure!(status["digestIndex"] == state.revision().index, "the log ends at {}", state.revision());
            ensure!(status["digest"] == format!("{:016x}", state.digest()), "the digest of the state has changed");

            let mut group = Group::empty(Options::default())?;
            let number = group.prepare_replica()?;
            std::fs::rename(&data, &group.replica(number).data).context("failed to move the data folder")?;
            group.start_replica(number)?;
            group.wait_until_it_answers(number).await?;
            group.leader().await?;
            check_documents(|arguments| cli::run(&group, number, arguments), &expected)?;
            check_writes(|arguments| cli::run(&group, number, arguments))?;
            let tenants = cli::run(&group, number, &["get", "tenants", "-o", "json"])?;
            if has_backend_records(&expected) {
                check_tokens(&state, &expected)?;
                repeat_deletion(&group, number).await?;
                ensure!(cli::run(&group, number, &["get", "tenants", "-o", "json"])? == tenants, "a retry has deleted `rival` again");
            }
            group.terminate(number)?;
            group.start_replica(number)?;
            group.wait_until_it_answers(number).await?;
            ensure!(cli::run(&group, number, &["get", "tenants", "-o", "json"])? == tenants, "the tenants differ after a restart");
        }
    }
    Ok(())
}

#[tokio::test]
async fn backups_can_be_restored() -> Result<()> {
    for archive in archives()? {
        let group = Group::start(1).await?;
        let run = |arguments: &[&str]| cli::run(&group, 1, arguments);
        let backup = archive.path().join("sled.backup");
        run(&["admin", "restore", backup.to_str().context("the path is not text")?, "--i-know"])?;
        check_documents(run, &archive.path().join("expected/sled"))?;
        ensure!(!run(&["token", "list", "-o", "name"])?.contains("signup"), "a restore has revived a token");
        run(&["admin", "waive-fence", "--all", "--i-know"])?;
        check_writes(run)?;
    }
    Ok(())
}

/// A running `roadstead dev`.
struct Dev {
    folder: PathBuf,
    address: String,
    process: Process,
}

impl Dev {
    /// Starts `dev` with an existing folder. Its replica gets free ports, because other programs may use the recorded ones.
    fn start(folder: PathBuf) -> Result<Self> {
        let path = folder.join("r1/identity.json");
        let mut identity = read_json(&path)?;
        let address = free_address()?.to_string();
        identity["client_address"] = address.clone().into();
        identity["peer_address"] = free_address()?.to_string().into();
        std::fs::write(&path, identity.to_string()).context("failed to write the identity")?;
        let mut command = Command::new(binary()?);
        command.arg("dev").arg("--data").arg(&folder).args(["--replicas", "1", "--clusters", "2"]);
        command.env("PATH", roadstead_tests::testbed::search_path());
        let process = Process::start("dev", &mut command, &folder.with_extension("log"))?;
        Ok(Self { folder, address, process })
    }

    fn run(&self, arguments: &[&str]) -> Result<String> {
        let pki = self.folder.join("pki");
        let file = |name: &str| pki.join(name).display().to_string();
        let (ca, cert, key) = (file("ca-bundle.crt"), file("admin-me.crt"), file("admin-me.key"));
        let connection = ["--server", &self.address, "--ca", &ca, "--cert", &cert, "--key", &key];
        let finished = cli::offline(&[arguments, &connection].concat())?;
        ensure!(finished.code == 0, "`roadstead {}` ended with {}:\n{}", arguments.join(" "), finished.code, finished.text);
        Ok(finished.text)
    }

    /// Replaces the files of the hibernated tenant with those of its backup, if the release made backups.
    fn restore(&self) -> Result<()> {
        let (backups, file) = (self.folder.join("backups"), self.folder.join("store.json"));
        if backups.exists() {
            let mut store = json(&self.run(&["get", "store", "local", "-o", "json"])?)?;
            store["spec"]["location"] = backups.display().to_string().into();
            std::fs::write(&file, store.to_string())?;
            self.run(&["apply", "-f", &file.display().to_string()])?;
            self.run(&["restore", "hibernated", "--accept-loss", "--wait", "--timeout", "10m"])?;
        }
        Ok(())
    }

    /// A file in the volume of a tenant.
    fn read(&self, tenant: &Value, file: &str) -> Result<String> {
        let text = |value: &Value| value.as_str().map(str::to_owned).context("a tenant has no place");
        let (cluster, namespace) = (text(&tenant["status"]["cluster"])?, text(&tenant["status"]["namespace"])?);
        let path = self.folder.join("clusters").join(cluster).join("tenants").join(namespace).join("volumes/data").join(file);
        std::fs::read_to_string(&path).with_context(|| format!("failed to read {}", path.display()))
    }
}

impl Drop for Dev {
    fn drop(&mut self) {
        // SIGTERM also ends the tenants' processes; SIGKILL would leave them behind.
        let _ = self.process.terminate();
    }
}

#[tokio::test]
async fn dev_folders_continue_with_all_tenants_and_volumes() -> Result<()> {
    let begin = async |archive| tokio::task::spawn_blocking(move || Handle::current().block_on(continue_dev_folder(&archive))).await?;
    futures::stream::iter(archives()?).map(begin).buffer_unordered(DEV_FOLDERS_AT_ONCE).try_collect().await
}

async fn continue_dev_folder(archive: &TempDir) -> Result<()> {
    let expected = archive.path().join("expected/dev");
    let tenants = read_json(&expected.join("tenants.json"))?["items"].as_array().cloned().context("there are no tenants")?;
    let dev = Dev::start(archive.path().join("dev"))?;
    let before: Vec<String> = tenants.iter().map(|tenant| dev.read(tenant, "log")).collect::<Result<_>>()?;
    until("all documents are there", || async { check_documents(|arguments| dev.run(arguments), &expected) }).await?;

    dev.restore()?;
    dev.run(&["undelete", "deleted", "--wait"])?;
    dev.run(&["wake", "hibernated", "--wait"])?;
    dev.run(&["place", "new", "--owner", "acme", "--class", "shop-small@1.0.0", "--wait"])?;
    for (tenant, before) in tenants.iter().zip(&before) {
        let name = tenant["metadata"]["name"].as_str().unwrap_or_default();
        ensure!(dev.read(tenant, "note")? == format!("written by {name}\n"), "the volume of {name} has other content");
        until("every tenant writes to its old volume", || async {
            let log = dev.read(tenant, "log")?;
            ensure!(log.starts_with(before) && log.len() > before.len(), "{name} has not continued its log");
            Ok(())
        })
        .await?;
    }
    Ok(())
}

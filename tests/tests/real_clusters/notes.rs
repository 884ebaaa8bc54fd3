//! A web program with PostgreSQL is hibernated, upgraded and killed, while a client writes notes. After each step, the program must return every
//! note that it has acknowledged.

use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use k8s_openapi::api::core::v1::{ContainerStatus, Secret};
use kube::api::PostParams;
use kube::{Api, Client};
use roadstead_tests::group::Group;
use roadstead_tests::process::until;
use roadstead_tests::{cli, http};
use serde::Deserialize;
use serde_json::json;
use tokio::sync::watch;
use tokio::task::JoinSet;

use super::site::{Site, ready_address};
use super::{TEMPLATES, document, purge};

const TENANT: &str = "ada";
const SMTP_HOST: &str = "mail.example";
/// Number of notes that the client must write after each step.
const NOTES: usize = 10;
/// The client's pause between two notes, which leaves processor time for the cluster.
const PAUSE: Duration = Duration::from_millis(100);
/// Time limit of a request. A deleted pod never answers.
const ANSWER_WITHIN: Duration = Duration::from_secs(5);

/// The id that the database has assigned, and the text.
type Note = (u64, String);

#[derive(Deserialize)]
struct Answer {
    notes: Vec<Note>,
    version: String,
    smtp: String,
}

/// What the client has written.
#[derive(Default)]
struct Written {
    acknowledged: Vec<Note>,
    last_error: String,
}

/// Applies both versions of the class. Clusters must join afterwards, so that their agents may run the class's stop command.
pub(crate) fn declare(group: &Group) -> Result<()> {
    for version in ["v1", "v2"] {
        let folder = group.folder().join(format!("notes-{version}"));
        std::fs::create_dir(&folder)?;
        for file in ["class.yaml", "manifests.yaml"] {
            let text = std::fs::read_to_string(document(&format!("notes/{file}")))?;
            std::fs::write(folder.join(file), text.replace("notes-v1", &format!("notes-{version}")).replace("\"v1\"", version))?;
        }
        cli::run(group, 1, &["apply", "-f", &folder.join("class.yaml").display().to_string()])?;
    }
    Ok(())
}

/// Runs a tenant in `site`, on a volume of its own, and purges the tenant at the end.
pub(crate) async fn keep_every_note(group: &Group, site: &Site, other: &Site) -> Result<()> {
    site.cluster.import_python_with_postgres("registry.example/notes:1", Path::new(&document("notes/notes.py")), &[])?;
    // Kubernetes chooses the smallest volume that fits.
    let volume = site.cluster.add_volume("notes", 1024).await?;
    let smtp = serde_json::from_value(json!({"metadata": {"name": "notes-smtp"}, "stringData": {"SMTP_HOST": SMTP_HOST}}))?;
    Api::<Secret>::namespaced(site.client.clone(), TEMPLATES).create(&PostParams::default(), &smtp).await?;
    apply(group, site, "v1")?;
    let (sender, written) = watch::channel(Written::default());
    let mut client = JoinSet::new();
    client.spawn(write_notes(site.client.clone(), sender));
    verify(site, &written, "v1").await.context("after the start")?;

    cli::run(group, 1, &["hibernate", TENANT, "--wait", "--timeout", "300s"])?;
    ensure!(database(site).await.is_err(), "the database of a hibernated tenant runs");
    ensure!(std::fs::read_to_string(volume.join("log")).is_ok_and(|log| log == "CHECKPOINT\n"), "the stop command has not run");
    cli::run(group, 1, &["wake", TENANT, "--wait", "--timeout", "300s"])?;
    verify(site, &written, "v1").await.context("after the hibernation")?;

    apply(group, site, "v2")?;
    verify(site, &written, "v2").await.context("after the upgrade")?;

    kill_database(site).await?;
    let count = verify(site, &written, "v2").await.context("after the database was killed")?;
    client.shutdown().await;
    println!("{count} acknowledged notes were kept through a hibernation, an upgrade and a killed database");
    purge(group, TENANT, site, other).await
}

fn apply(group: &Group, site: &Site, version: &str) -> Result<()> {
    let spec = json!({"owner": "ada-ltd", "class": format!("notes@{version}"), "constraints": {"cluster": site.name}});
    let tenant = json!({"apiVersion": "roadstead.dev/v1", "kind": "Tenant", "metadata": {"name": TENANT}, "spec": spec});
    let file = group.folder().join("ada.json");
    std::fs::write(&file, tenant.to_string())?;
    cli::run(group, 1, &["apply", "-f", &file.display().to_string(), "--wait", "--timeout", "300s"]).map(drop)
}

/// Writes a note, or reads all notes if `text` is `None`.
async fn request(client: &Client, text: Option<&str>) -> Result<Answer> {
    let address = SocketAddr::new(ready_address(client, TENANT).await?.context("no web pod is ready")?.parse()?, 8080);
    let sent = http::send(address, if text.is_some() { "POST" } else { "GET" }, "/", text.unwrap_or_default());
    Ok(serde_json::from_str(&tokio::time::timeout(ANSWER_WITHIN, sent).await??)?)
}

async fn write_notes(client: Client, written: watch::Sender<Written>) {
    for number in 0..u64::MAX {
        let text = format!("Grüße, note '{number}'");
        let answer = request(&client, Some(&text)).await;
        written.send_modify(|written| match answer {
            Ok(answer) => written.acknowledged.extend(answer.notes.first().map(|(id, _)| (*id, text))),
            Err(error) => written.last_error = format!("{error:#}"),
        });
        tokio::time::sleep(PAUSE).await;
    }
}

/// Waits until the client has written more notes, and checks all acknowledged notes. Returns their number.
async fn verify(site: &Site, written: &watch::Receiver<Written>, version: &str) -> Result<usize> {
    let before = written.borrow().acknowledged.len();
    let acknowledged = until("the client writes", || async {
        let written = written.borrow();
        ensure!(written.acknowledged.len() >= before + NOTES, "{}", written.last_error);
        Ok(written.acknowledged.clone())
    })
    .await?;
    let stored = until("the program returns its notes", || request(&site.client, None)).await?;
    ensure!(stored.version == version && stored.smtp == SMTP_HOST, "version {} runs with the mail server {}", stored.version, stored.smtp);
    let lost: Vec<&Note> = acknowledged.iter().filter(|note| !stored.notes.contains(note)).collect();
    ensure!(lost.is_empty(), "acknowledged notes are lost: {lost:?}");
    Ok(acknowledged.len())
}

async fn database(site: &Site) -> Result<ContainerStatus> {
    let mut containers = site.pods_of(TENANT).await?.into_iter().filter_map(|pod| pod.status?.container_statuses).flatten();
    containers.find(|container| container.name == "db").context("the database has no container")
}

/// Sends SIGKILL to the database's container, and waits until Kubernetes has started it again.
async fn kill_database(site: &Site) -> Result<()> {
    let before = database(site).await?;
    let id = before.container_id.as_deref().and_then(|id| id.strip_prefix("containerd://")).context("the database does not run")?;
    let mut kill = Command::new("ctr");
    kill.arg("--address").arg(site.cluster.folder().join("containerd.sock"));
    let output = kill.args(["--namespace", "k8s.io", "tasks", "kill", "--signal", "SIGKILL", id]).output()?;
    ensure!(output.status.success(), "{output:?}");
    until("the database has restarted", || async {
        let now = database(site).await?;
        ensure!(now.restart_count > before.restart_count && now.ready, "{now:?}");
        Ok(())
    })
    .await
}

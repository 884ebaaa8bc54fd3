//! The recipe for databases: sessions behind PgBouncer see no error while PostgreSQL moves and is updated. They keep the source's address
//! beyond the soak time. The target pulls a private image before the stop.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use k8s_openapi::api::core::v1::Secret;
use kube::{Api, ResourceExt};
use roadstead_class::GATE;
use roadstead_tests::cli;
use roadstead_tests::group::Group;
use roadstead_tests::process::{Process, free_address, until};
use roadstead_tests::testbed::REGISTRY;
use rustix::process::Signal;
use serde_json::json;

use super::site::Site;
use super::{TEMPLATES, change_spec, document, status};

const TENANT: &str = "ledger";
const RECIPE: &str = include_str!("../../../examples/database-service/pgbouncer.ini");

/// Moves a tenant from `red` to `blue`, and purges it.
pub(super) async fn keep_sessions(group: &Group, red: &Site, blue: &Site) -> Result<()> {
    let _registries = (red.cluster.start_registry("secret")?, blue.cluster.start_registry("secret")?);
    let (server, image) = (format!("--docker-server={REGISTRY}"), format!("{REGISTRY}/sidecar:1"));
    for site in [red, blue] {
        site.cluster.import_postgres()?;
        site.cluster.add_volume(TENANT, 200).await?;
        let login = ["docker-registry", "sql-registry", &server, "--docker-username=user", "--docker-password=secret"];
        site.cluster.kubectl(&[&["-n", TEMPLATES, "create", "secret"], &login[..]].concat())?;
    }
    let spec = json!({"owner": "ada-ltd", "class": "sql@1.0.0", "values": {"sidecar": image}});
    let file = group.folder().join("ledger.json").display().to_string();
    std::fs::write(
        &file,
        json!({"apiVersion": "roadstead.dev/v1", "kind": "Tenant", "metadata": {"name": TENANT}, "spec": spec}).to_string(),
    )?;
    cli::run(group, 1, &["cordon", blue.name])?;
    cli::run(group, 1, &["apply", "-f", &document("ports.yaml"), "-f", &file, "--wait", "--timeout", "300s"])?;
    cli::run(group, 1, &["uncordon", blue.name])?;

    let namespace = red.namespace_of(TENANT).await?;
    let node_port = red.cluster.node_port(&namespace, "sql", 5432).await?;
    let password = Api::<Secret>::namespaced(red.client.clone(), &namespace).get("db").await?.data.and_then(|mut it| it.remove("password"));
    let pooler = Pooler::start(group.folder(), node_port, String::from_utf8(password.context("no password")?.0)?)?;
    until("the table exists", || async { pooler.query("CREATE TABLE IF NOT EXISTS entries (client int)") }).await?;
    let mut sessions = pooler.start_sessions()?;

    ensure!(blue.cluster.check_image(&image).is_err(), "the target has the image before the move");
    cli::run(group, 1, &["move", TENANT, "--to", blue.name, "--hold", "--soak", "10s"])?;
    until("the target has the image", || async { blue.cluster.check_image(&image) }).await?;
    cli::run(group, 1, &["migration", "switch", TENANT])?;
    until("the migration has ended, and its source still forwards", || async {
        let (status, migrations) = (status(group, TENANT)?, cli::run(group, 1, &["get", "migrations"])?);
        ensure!(status["cluster"] == blue.name && status["oldCopies"][0].is_object() && !migrations.contains(TENANT), "{status}");
        Ok(())
    })
    .await?;
    change_spec(group, TENANT, "values", json!({"sidecar": image, "buffers": 8}))?;
    until("the update has restarted the database", || async {
        ensure!(pooler.query("SHOW shared_buffers")? == "8MB", "it has not");
        Ok(())
    })
    .await?;
    pooler.check(&mut sessions).await?;

    drop(pooler);
    until("both gates have ended", || async {
        let (left, pods) = (red.namespaces_of(TENANT).await?, blue.pods_of(TENANT).await?);
        ensure!(left.is_empty() && !pods.iter().any(|pod| pod.name_any().starts_with(GATE)), "{left:?} or the target's gate exists");
        Ok(())
    })
    .await?;
    cli::run(group, 1, &["delete", "tenant", TENANT, "--purge", "--wait", "--timeout", "300s"]).map(drop)
}

/// PgBouncer with the settings of the recipe.
struct Pooler {
    process: Process,
    folder: PathBuf,
    url: String,
    password: String,
}

impl Pooler {
    fn start(folder: &Path, database: SocketAddr, password: String) -> Result<Self> {
        let port = free_address()?.port();
        let settings =
            RECIPE.replace("host=acme-db.example port=5432", &format!("dbname=postgres host={} port={}", database.ip(), database.port()));
        let own = folder.join("pooler");
        std::fs::create_dir(&own)?;
        std::fs::write(own.join("pgbouncer.ini"), settings.replace("6432", &port.to_string()))?;
        std::fs::write(own.join("users.txt"), format!("\"app\" \"{password}\"\n"))?;
        let mut command = Command::new("/usr/sbin/pgbouncer");
        let process = Process::start("pgbouncer", command.args(["--user=nobody", "pgbouncer.ini"]).current_dir(&own), &own.join("log"))?;
        Ok(Self { process, folder: own, url: format!("postgresql://app@127.0.0.1:{port}/main"), password })
    }

    fn client(&self, program: &str) -> Command {
        let mut command = Command::new(program);
        command.arg(&self.url).env("PGPASSWORD", &self.password).env("LC_ALL", "C");
        command
    }

    fn query(&self, sql: &str) -> Result<String> {
        let output = self.client("psql").args(["--no-psqlrc", "--tuples-only", "--no-align", "--command", sql]).output()?;
        ensure!(output.status.success(), "{output:?}\n{}", self.process.log_tail());
        Ok(String::from_utf8(output.stdout)?.trim().to_owned())
    }

    /// Four sessions that write rows in transactions. A session ends at its first error.
    fn start_sessions(&self) -> Result<Process> {
        let script = self.folder.join("write.sql");
        std::fs::write(&script, "BEGIN;\nINSERT INTO entries VALUES (:client_id);\nCOMMIT;\n")?;
        let mut command = self.client("pgbench");
        command.args(["--no-vacuum", "--client=4", "--rate=20", "--time=3600", "--file"]).arg(script);
        Process::start("pgbench", &mut command, &self.folder.join("sessions.log"))
    }

    /// Ends the sessions. None may have failed, and the table must have a row for each of their transactions.
    async fn check(&self, sessions: &mut Process) -> Result<()> {
        let rows = || Ok::<u64, anyhow::Error>(self.query("SELECT count(*) FROM entries")?.parse()?);
        let before = rows()?;
        let writes = until("the sessions still write", || async { (rows()? > before).then_some(()).context("they do not") });
        writes.await.with_context(|| sessions.log_tail())?;
        sessions.signal(Signal::ALARM)?;
        let (ended, log) = (sessions.wait()?, sessions.log_tail());
        let rows = rows()?;
        ensure!(
            ended.success() && log.contains(&format!("actually processed: {rows}\n")),
            "{rows} rows:\n{log}\n{}",
            self.process.log_tail()
        );
        println!("{rows} transactions of four sessions were committed through a move and an update");
        Ok(())
    }
}

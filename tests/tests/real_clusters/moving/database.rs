//! A client of PostgreSQL that writes one row after the other, and remembers every acknowledged row.

use std::collections::BTreeSet;
use std::process::{Output, Stdio};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, SystemTime};

use anyhow::{Context, Result, ensure};
use kube::Client;
use roadstead_tests::process::until;
use tokio::process::Command;

pub(super) const TENANT: &str = "nomad";
/// The user and the database of the class.
const USER: &str = "app";
/// Number of rows that the client must write between two steps.
const ROWS: usize = 10;
/// Pause between two statements, which leaves processor time for the clusters.
const PAUSE: Duration = Duration::from_millis(100);

/// The tenant's database, in whichever of the two clusters its pod is ready.
#[derive(Clone)]
pub(super) struct Database {
    pub(super) clients: [Client; 2],
    pub(super) password: String,
}

impl Database {
    async fn address(&self) -> Result<String> {
        for client in &self.clients {
            if let Some(address) = crate::real_clusters::site::ready_address(client, TENANT).await? {
                return Ok(address);
            }
        }
        anyhow::bail!("the database runs in no cluster")
    }

    /// Runs a statement, and returns its rows.
    pub(super) async fn run(&self, statement: &str) -> Result<String> {
        let mut psql = Command::new("psql");
        psql.args([
            "--no-psqlrc",
            "--tuples-only",
            "--no-align",
            "--host",
            &self.address().await?,
            "--username",
            USER,
            "--dbname",
            "postgres",
        ]);
        psql.args(["--command", statement]).env("PGPASSWORD", &self.password).env("PGCONNECT_TIMEOUT", "2");
        let Output { status, stdout, stderr } =
            psql.stdin(Stdio::null()).kill_on_drop(true).output().await.context("failed to start psql")?;
        ensure!(status.success(), "{}", String::from_utf8_lossy(&stderr).trim());
        Ok(String::from_utf8_lossy(&stdout).trim().to_owned())
    }
}

/// What a client has written.
#[derive(Default)]
struct Written {
    /// When each row was acknowledged, by its number.
    acknowledged: Vec<SystemTime>,
    last_error: String,
}

/// A client that writes one row after the other.
pub(super) struct Writer {
    written: Arc<Mutex<Written>>,
    task: tokio::task::JoinHandle<()>,
}

impl Writer {
    pub(super) fn start(database: Database) -> Self {
        let written = Arc::new(Mutex::new(Written::default()));
        let shared = written.clone();
        let task = tokio::spawn(async move {
            for number in 0..i32::MAX {
                // A row whose acknowledgement was lost may exist already.
                let statement = format!("insert into rows values ({number}) on conflict do nothing");
                while let Err(error) = database.run(&statement).await {
                    shared.lock().unwrap_or_else(PoisonError::into_inner).last_error = error.to_string();
                    tokio::time::sleep(PAUSE).await;
                }
                shared.lock().unwrap_or_else(PoisonError::into_inner).acknowledged.push(SystemTime::now());
                tokio::time::sleep(PAUSE).await;
            }
        });
        Self { written, task }
    }

    fn read<T>(&self, read: impl FnOnce(&Written) -> T) -> T {
        read(&self.written.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// Waits until the client has written more rows.
    pub(super) async fn until_more(&self) -> Result<()> {
        let before = self.read(|written| written.acknowledged.len());
        until("the client writes", || async {
            self.read(|written| {
                ensure!(written.acknowledged.len() >= before + ROWS, "{}", written.last_error);
                Ok(())
            })
        })
        .await
    }

    /// Finds the longest pause between acknowledgements that ended after `since`. Returns the start and the end of this pause.
    pub(super) fn longest_pause(&self, since: SystemTime) -> Result<(SystemTime, SystemTime)> {
        self.read(|written| {
            let pauses = written.acknowledged.windows(2).map(|pair| (pair[0], pair[1])).filter(|(_, end)| *end > since);
            pauses.max_by_key(|(start, end)| end.duration_since(*start).ok()).context("the client has written nothing")
        })
    }

    /// Stops the client, and returns all acknowledged rows.
    pub(super) async fn stop(self) -> BTreeSet<u64> {
        self.task.abort();
        let _aborted = self.task.await;
        (0..).take(self.written.lock().unwrap_or_else(PoisonError::into_inner).acknowledged.len()).collect()
    }
}

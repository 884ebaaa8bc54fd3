//! The database of pgbench: its load, and the checks of its contents. The clients run on this machine.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use roadstead_tests::process::{Process, until};
use roadstead_tests::testbed::postgres_program;
use rustix::process::Signal;
use tempfile::TempDir;

use super::output;

/// The user and the group for a server on this machine. PostgreSQL refuses to run as root.
const NOBODY: &str = "65534";
/// Each transaction adds the same amount to all four tables, so this query returns one row.
const SUMS: &str = "select sum(abalance) from pgbench_accounts union select sum(tbalance) from pgbench_tellers \
    union select sum(bbalance) from pgbench_branches union select coalesce(sum(delta), 0) from pgbench_history";

/// The ids of committed transactions.
pub(super) type Writes = BTreeSet<u32>;

pub(super) struct Bank {
    /// The server's address, or the folder of its socket.
    pub(super) host: String,
}

impl Bank {
    fn client(&self, program: &str) -> Result<Command> {
        let mut command = Command::new(postgres_program(program)?);
        command.env_clear().env("PGHOST", &self.host).envs([("PGUSER", "app"), ("PGDATABASE", "postgres"), ("PGCONNECT_TIMEOUT", "60")]);
        Ok(command)
    }

    fn query(&self, statement: &str) -> Result<String> {
        output(self.client("psql")?.args(["-XAtc", statement]))
    }

    pub(super) fn create_tables(&self) -> Result<()> {
        output(self.client("pgbench")?.args(["--initialize", "--scale=1"]))?;
        self.query("alter table pgbench_history add id serial primary key").map(drop)
    }

    /// The rate is limited, so that the volumes do not fill on a fast machine.
    pub(super) fn start_load(&self) -> Result<Load> {
        let (folder, mut command) = (tempfile::tempdir()?, self.client("pgbench")?);
        command.args(["--no-vacuum", "--client=2", "--rate=100", "--time=7200", "--log"]).current_dir(&folder);
        Ok(Load { process: Process::start("pgbench", &mut command, &folder.path().join("output"))?, folder })
    }

    pub(super) fn writes(&self) -> Result<Writes> {
        self.query("select id from pgbench_history")?.lines().map(|id| Ok(id.parse()?)).collect()
    }

    /// Checks that tables and indexes are intact, that the accounts are balanced, and that these writes exist.
    pub(super) fn check(&self, acknowledged: &Writes) -> Result<()> {
        output(self.client("pg_amcheck")?.args(["--install-missing", "--heapallindexed", "--parent-check"]))?;
        let sums = self.query(SUMS)?;
        ensure!(sums.lines().count() == 1, "the accounts are not balanced: {sums:?}");
        let lost = acknowledged.difference(&self.writes()?).count();
        ensure!(lost == 0, "{lost} of {} acknowledged writes are lost", acknowledged.len());
        Ok(())
    }
}

/// Starts PostgreSQL on the volumes `data` and `wal` in a folder, and runs [`Bank::check`].
pub(super) async fn check_files(folder: &Path, acknowledged: &Writes) -> Result<()> {
    let data = folder.join("data/pg");
    // The process id and the link are valid only in the pod.
    ["postmaster.pid", "pg_wal"].iter().try_for_each(|file| std::fs::remove_file(data.join(file)))?;
    std::fs::rename(folder.join("wal/pg"), data.join("pg_wal"))?;
    output(Command::new("chown").args(["-R", NOBODY]).arg(folder))?;
    let mut command = Command::new("setpriv");
    command.args(["--reuid", NOBODY, "--regid", NOBODY, "--clear-groups", "--pdeathsig", "QUIT"]).arg(postgres_program("postgres")?);
    command.args(["-c", "listen_addresses=", "-c", "fsync=off", "-D"]).arg(data).arg("-k").arg(folder).current_dir(folder);
    let mut server = Process::start("postgres", command.env_remove("PGPORT"), &folder.join("postgres.log"))?;
    let bank = Bank { host: folder.display().to_string() };
    until("PostgreSQL has recovered or ended", || {
        std::future::ready(server.ended().and_then(|ended| if ended.is_some() { Ok(()) } else { bank.query("select").map(drop) }))
    })
    .await?;
    let checked = bank.check(acknowledged).with_context(|| server.log_tail());
    checked.and(server.terminate().map(drop))
}

/// A running pgbench.
pub(super) struct Load {
    process: Process,
    folder: TempDir,
}

impl Load {
    /// Returns the duration of the longest transaction. Fails if a client has failed.
    pub(super) fn finish(mut self) -> Result<Duration> {
        // pgbench takes this signal for the end of `--time`, and completes its log.
        self.process.signal(Signal::ALARM).with_context(|| self.process.log_tail())?;
        ensure!(self.process.wait()?.success(), "pgbench has failed: {}", self.process.log_tail());
        let log = std::fs::read_to_string(self.folder.path().join(format!("pgbench_log.{}", self.process.id())))?;
        let durations = log.lines().filter_map(|line| {
            let [_, _, since_due_us, .., lag_us] = line.split(' ').collect::<Vec<_>>()[..] else { return None };
            since_due_us.parse::<u64>().ok()?.checked_sub(lag_us.parse().ok()?)
        });
        durations.max().map(Duration::from_micros).context("pgbench has logged no transaction")
    }
}

//! Installs the tar file and the Debian package into temporary folders. This machine's packages, users and services do not change.

use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use roadstead_core::model::SUPPORTED_LEVEL;
use roadstead_tests::process::{Process, free_address, until};
use serde_json::Value;
use tempfile::TempDir;

use crate::installed::artefacts::{artefact, run};

/// Checks the files below a prefix, and runs a small demo with the program there.
fn check_prefix(prefix: &Path) -> Result<()> {
    let completion = std::fs::read_to_string(prefix.join("share/bash-completion/completions/roadstead"))?;
    ensure!(completion.contains("allow-removals"), "the completions lack a command");
    let pages = prefix.join("share/man/man1");
    let page = run(Command::new("zcat").arg(pages.join("roadstead-server-run.1.gz")))?;
    for wanted in [".TH roadstead-server-run 1", r"\-\-listen\-peer", ".SH EXAMPLES\n.nf\n", "r1 \\e\n", ".SH NOTES"] {
        ensure!(page.contains(wanted), "the man page lacks {wanted:?}:\n{page}");
    }
    ensure!(pages.join("roadstead.1.gz").is_file() && !pages.join("roadstead-mover.1.gz").exists(), "only visible commands have pages");
    let licences = std::fs::read_to_string(prefix.join("share/doc/roadstead/third-party-licences.txt"))?;
    for wanted in
        ["\ntokio 1.", "Tokio Contributors", "Mozilla Public License", "Microsoft Corporation", "GNU LESSER GENERAL PUBLIC LICENSE"]
    {
        ensure!(licences.contains(wanted), "the licences lack {wanted:?}");
    }

    let home = tempfile::tempdir()?;
    let mut demo = Command::new(prefix.join("bin/roadstead"));
    let output = run(demo.args(["demo", "--tenants", "200"]).env_clear().env("TMPDIR", home.path()).current_dir(home.path()))?;
    ensure!(output.contains("All checks passed"), "{output}");
    Ok(())
}

#[test]
fn the_tar_file_runs_the_demo() -> Result<()> {
    let prefix = tempfile::tempdir()?;
    run(Command::new("tar").args(["--strip-components=1", "-xzf"]).arg(artefact(".tar.gz")?).arg("-C").arg(prefix.path()))?;
    ensure!(prefix.path().join("lib/systemd/system/roadstead@.service").is_file(), "the unit is missing");
    check_prefix(prefix.path())
}

/// A folder that dpkg treats as the root of a machine.
struct Machine {
    root: TempDir,
    client_address: String,
}

impl Machine {
    fn new() -> Result<Self> {
        let machine = Self { root: tempfile::tempdir()?, client_address: free_address()?.to_string() };
        std::fs::set_permissions(machine.root.path(), std::fs::Permissions::from_mode(0o755))?;
        for folder in ["etc", "var/lib/dpkg"] {
            std::fs::create_dir_all(machine.path(folder))?;
        }
        std::fs::write(machine.path("etc/passwd"), "root:x:0:0::/root:/bin/sh\n")?;
        std::fs::write(machine.path("etc/group"), "root:x:0:\n")?;
        Ok(machine)
    }

    fn path(&self, path: &str) -> PathBuf {
        self.root.path().join(path)
    }

    /// A command for dpkg. The folder has no other packages, so the package's scripts use this machine's programs.
    fn dpkg(&self) -> Command {
        let mut dpkg = Command::new("dpkg");
        dpkg.arg(format!("--root={}", self.root.path().display())).arg(format!("--log={}", self.path("dpkg.log").display()));
        // Small systems are configured to leave out man pages.
        dpkg.args(["--force-script-chrootless", "--force-depends", "--path-include=*"]);
        dpkg
    }

    /// Runs the installed program as an admin.
    fn roadstead(&self, arguments: &str) -> Result<String> {
        let (mut command, pki) = (Command::new(self.path("usr/bin/roadstead")), self.path("etc/roadstead/pki"));
        command.env_clear().env("ROADSTEAD_PKI", &pki).env("ROADSTEAD_SERVER", &self.client_address);
        command.env("ROADSTEAD_CA", pki.join("ca-bundle.crt"));
        command.env("ROADSTEAD_CERT", pki.join("admin-test.crt")).env("ROADSTEAD_KEY", pki.join("admin-test.key"));
        run(command.args(arguments.split(' ')))
    }

    /// Starts the command of the installed unit for the replica r1, as the user that owns the data.
    fn start_unit(&self) -> Result<Process> {
        let unit = std::fs::read_to_string(self.path("usr/lib/systemd/system/roadstead@.service"))?;
        let unit = unit.replace("\\\n", " ").replace("%i", "r1").replace("${ROADSTEAD_LISTEN_CLIENT}", &self.client_address);
        let unit = unit.replace("${ROADSTEAD_LISTEN_PEER}", &free_address()?.to_string());
        let unit = unit.replace("${ROADSTEAD_LISTEN_PROBES}", &free_address()?.to_string());
        let start = unit.lines().find_map(|line| line.strip_prefix("ExecStart=")).context("the unit has no ExecStart")?;
        let mut words = start.split_whitespace().map(|word| word.strip_prefix('/').map_or_else(|| word.into(), |path| self.path(path)));
        let mut command = Command::new(words.next().context("ExecStart is empty")?);
        let owner = self.path("var/lib/roadstead").metadata()?;
        Process::start("the replica", command.args(words).uid(owner.uid()).gid(owner.gid()), &self.path("r1.log"))
    }

    async fn tenants(&self, replica: &Process) -> Result<Vec<String>> {
        let listed = until("the replica answers", || async { self.roadstead("get tenants -o name") });
        Ok(listed.await.with_context(|| replica.log_tail())?.lines().map(str::to_owned).collect())
    }
}

/// The newest archive with files that an earlier release has written.
fn release_before() -> Result<PathBuf> {
    let archive = |version: u32| Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("tests/compatibility/version-{version}.tar.gz"));
    (1..).map(archive).take_while(|archive| archive.is_file()).last().context("there is no archive of an earlier release")
}

#[tokio::test]
async fn the_debian_package_continues_with_the_data_of_the_release_before() -> Result<()> {
    let (machine, package) = (Machine::new()?, artefact(".deb")?);
    run(machine.dpkg().arg("--install").arg(&package))?;
    check_prefix(&machine.path("usr"))?;
    let data = machine.path("var/lib/roadstead").metadata()?;
    let (users, ids) = (std::fs::read_to_string(machine.path("etc/passwd"))?, format!(":{}:{}:", data.uid(), data.gid()));
    ensure!(users.lines().any(|user| user.starts_with("roadstead:") && user.contains(&ids)), "the data belongs to {ids}:\n{users}");
    ensure!(data.uid() != 0 && data.mode() & 0o777 == 0o700, "{data:?}");

    run(Command::new("tar").arg("-xzf").arg(release_before()?).args(["sled", "expected"]).current_dir(machine.root.path()))?;
    std::fs::rename(machine.path("sled"), machine.path("var/lib/roadstead/r1"))?;
    for verb in ["init", "issue replica r1", "issue issuer r1", "issue admin test"] {
        machine.roadstead(&format!("pki {verb}"))?;
    }
    let folders = ["var/lib/roadstead", "etc/roadstead/pki"].map(|folder| machine.path(folder));
    run(Command::new("chown").args(["-R", &format!("{}:{}", data.uid(), data.gid())]).args(folders))?;
    let mut replica = machine.start_unit()?;
    let status: Value = serde_json::from_slice(&std::fs::read(machine.path("expected/sled/status.json"))?)?;
    let old = machine.tenants(&replica).await?;
    ensure!(status["tenants"] == old.len(), "{old:?}");
    let level = async || {
        let now: Value = serde_json::from_str(&machine.roadstead("admin status -o json")?)?;
        ensure!(now["featureLevel"] == SUPPORTED_LEVEL.0, "{now}");
        Ok(())
    };
    until("the replica has raised the feature level of the old data", level).await?;
    machine.roadstead("place new --owner acme --class shop-small@1.0.0")?;
    let before = machine.tenants(&replica).await?;
    ensure!(before.len() == old.len() + 1, "{before:?}");

    let upgraded = run(machine.dpkg().arg("--install").arg(&package))?;
    ensure!(upgraded.contains("Restart them one at a time"), "{upgraded}");
    ensure!(replica.terminate()?.success(), "{}", replica.log_tail());
    let mut replica = machine.start_unit()?;
    ensure!(machine.tenants(&replica).await? == before, "the tenants differ after the package was installed again");
    replica.terminate()?;

    run(machine.dpkg().args(["--purge", "roadstead"]))?;
    ensure!(!machine.path("usr/bin/roadstead").exists(), "the program still exists");
    ensure!(machine.path("var/lib/roadstead/r1/identity.json").exists(), "the purge has removed the data");
    Ok(())
}

//! Builds the program to ship, and separates its debug symbols from it.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, bail, ensure};

use super::archive::set_mode;
use crate::command::{cargo, command, output, root, target};

/// The program without symbols.
pub(super) struct Program {
    pub(super) path: PathBuf,
    /// The version that the program reports, as in `0.1.0`.
    pub(super) version: String,
    /// The name of the processor's architecture in Debian and in container images.
    pub(super) architecture: &'static str,
    /// The shared libraries that the program needs, and the dynamic loader. Empty for a static program.
    pub(super) libraries: Vec<PathBuf>,
}

/// Builds the static program with line numbers. Returns its path.
pub(super) fn build() -> Result<PathBuf> {
    let mut build = cargo(&["rustc", "--locked", "--release", "--package", "roadstead-cli", "--bin", "roadstead", "--"]);
    build.env("CARGO_PROFILE_RELEASE_DEBUG", std::env::var_os("CARGO_PROFILE_RELEASE_DEBUG").unwrap_or("line-tables-only".into()));
    // Pass these flags only to the final crate, which is the only one that is linked. Dependencies keep the flags of other builds.
    build.args(["-C", "target-feature=+crt-static", "-C"]);
    build.arg(format!("link-arg={}", root().join("xtask/src/dist/name_services.c").display()));
    ensure!(build.status().context("failed to start cargo")?.success(), "the build failed");
    let program = target().join("release/roadstead");
    let libraries = libraries(&program)?;
    ensure!(libraries.is_empty(), "{} is not static: it needs {libraries:?}", program.display());
    Ok(program)
}

impl Program {
    /// Writes a copy of a program without symbols into a folder.
    pub(super) fn strip(built: &Path, folder: &Path) -> Result<Self> {
        let reported = output(command(built).arg("--version"))?;
        let Some(version) = reported.trim().strip_prefix("roadstead ") else {
            bail!("{} is not Roadstead's program: `--version` prints {:?}", built.display(), reported.lines().next().unwrap_or_default());
        };
        let architecture = match std::env::consts::ARCH {
            "x86_64" => "amd64",
            "aarch64" => "arm64",
            other => bail!("packages exist for x86_64 and aarch64, and this machine has {other}"),
        };
        let path = folder.join("roadstead");
        output(command("objcopy").arg("--strip-all").arg(built).arg(&path))?;
        set_mode(&path, 0o755)?;
        Ok(Self { libraries: libraries(&path)?, path, version: version.to_owned(), architecture })
    }

    /// Writes the symbols of `built` into a folder, and returns the path of this file. Debuggers and profilers find the file by its name and
    /// checksum, which this function adds to the program.
    pub(super) fn keep_symbols(&self, built: &Path, folder: &Path) -> Result<PathBuf> {
        let symbols = folder.join(format!("{}.debug", self.file_stem()));
        output(command("objcopy").arg("--only-keep-debug").arg(built).arg(&symbols))?;
        output(command("objcopy").arg(format!("--add-gnu-debuglink={}", symbols.display())).arg(&self.path))?;
        Ok(symbols)
    }

    /// The beginning of the names of artefacts, as in `roadstead-0.1.0-linux-amd64`.
    pub(super) fn file_stem(&self) -> String {
        format!("roadstead-{}-linux-{}", self.version, self.architecture)
    }

    /// A command that runs the program. It gets no variables, so that the settings of this machine do not reach the artefacts.
    pub(super) fn command(&self) -> Command {
        let mut command = command(&self.path);
        command.env_clear();
        command
    }
}

fn libraries(program: &Path) -> Result<Vec<PathBuf>> {
    // ldd fails for some static programs, and then prints no path.
    let listed = command("ldd").arg(program).output().context("failed to start ldd")?;
    Ok(String::from_utf8_lossy(&listed.stdout).split_whitespace().filter(|word| word.starts_with('/')).map(PathBuf::from).collect())
}

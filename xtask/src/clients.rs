//! The client packages for Python, Go and TypeScript: the code of deploy/clients, and code that is generated from the protos.
//!
//! Each package is put together in `target/clients/LANGUAGE`, so the checkout never contains generated code.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};

use crate::command::{answers, command, output, root, shown, target};
use crate::dist::archive::{Compression, copy, empty_folder, entries, read, tar_gz, time_unix_s, write};
use crate::rust_tests;
use crate::step::{Outcome, Step};
use crate::summary::Summary;
use crate::tools::{self, Tool, go_command};

const VERSION: &str = env!("CARGO_PKG_VERSION");
/// The version in the sources of the packages, which [`VERSION`] replaces.
const UNRELEASED: &str = "\"0.0.0\"";
const GO_MODULE: &str = "roadstead.dev/client";

/// `cargo xtask clients`: writes the packages.
pub(crate) fn write_packages() -> Result<bool> {
    let summary = Summary::new();
    summary.step(
        "clients",
        false,
        |step| Ok(build(step)?.map_or_else(Outcome::Missing, |into| Outcome::ok(into.display().to_string()))),
    )?;
    Ok(summary.print())
}

/// The step `clients`: builds the packages, and runs their tests and those of examples/backend against replicas of `binary`.
pub(crate) fn test(step: &Step, binary: &Path) -> Result<Outcome> {
    let (packages, python) = match (build(step)?, tools::python(step)?) {
        (Ok(packages), Ok(python)) => (packages, python),
        (Err(why), _) | (_, Err(why)) => return Ok(Outcome::Missing(why)),
    };
    if let Err(why) = tools::curl_and_jq(step)?.and(tools::restic(step)?) {
        return Ok(Outcome::Missing(why));
    }
    let mut run = command(python);
    run.env("PATH", tools::path()?);
    rust_tests::run_command(step, "clients", run.arg("tests/python/run.py").arg(packages).env("ROADSTEAD_BIN", binary))
}

/// The step `go`: checks the formatting of all Go files, and vets the program for test pods. [`build`] vets the client.
pub(crate) fn check_go(step: &Step) -> Result<Outcome> {
    if !answers("go", "version") {
        return Ok(Outcome::Missing("Go is not installed (https://go.dev/dl/)".to_owned()));
    }
    let gofmt = Path::new(output(command("go").args(["env", "GOROOT"]))?.trim()).join("bin/gofmt");
    let unformatted = output(command(gofmt).args(["-l", "xtask/tools", "deploy/clients/go"]))?;
    if !unformatted.is_empty() {
        return Ok(Outcome::failed(format!("`gofmt -w` would change {}", unformatted.trim().replace('\n', ", "))));
    }
    let mut vet = go_command("vet");
    vet.arg(".").current_dir(root().join("xtask/tools/guest"));
    step.all(&mut [vet])
}

/// Builds all packages. Returns their folder, or why a tool is missing.
fn build(step: &Step) -> Result<Tool> {
    let (python, generators, modules) = match (tools::python(step)?, tools::go_generators(step)?, tools::typescript(step)?) {
        (Ok(python), Ok(generators), Ok(modules)) => (python, generators, modules),
        (Err(why), ..) | (_, Err(why), _) | (.., Err(why)) => return Ok(Err(why)),
    };
    let builder = Builder { step, python, into: empty_folder(&target().join("clients/packages"))? };
    builder.wheel()?;
    builder.go_module(&generators)?;
    builder.npm_package(&modules)?;
    Ok(Ok(builder.into))
}

struct Builder<'a> {
    step: &'a Step,
    /// Python with grpcio-tools, whose protoc generates the code of all languages.
    python: PathBuf,
    /// The folder for the packages.
    into: PathBuf,
}

impl Builder<'_> {
    fn wheel(&self) -> Result<()> {
        let folder = copy_sources("python", "python")?;
        set_version(&folder.join("pyproject.toml"))?;
        self.protoc(["python", "pyi", "grpc_python"].map(|kind| format!("--{kind}_out={}", folder.display())))?;
        let mut build = command(&self.python);
        build.args(["-m", "flit_core.wheel", "--outdir"]).arg(&self.into).arg(&folder);
        self.run(build.env("SOURCE_DATE_EPOCH", time_unix_s()))
    }

    fn go_module(&self, generators: &Path) -> Result<()> {
        let stem = format!("roadstead-client-go-{VERSION}");
        let folder = copy_sources("go", &format!("go/{stem}"))?;
        let packages = protos()?.iter().map(|proto| format!(",M{proto}={GO_MODULE}/roadsteadv1")).collect::<String>();
        self.protoc(["go", "go-grpc"].into_iter().flat_map(|plugin| {
            [
                format!("--plugin={}", generators.join(format!("protoc-gen-{plugin}")).display()),
                format!("--{plugin}_out={}", folder.display()),
                format!("--{plugin}_opt=module={GO_MODULE}{packages}"),
            ]
        }))?;
        self.run(go_command("vet").arg("./...").current_dir(&folder))?;
        tar_gz(&target().join("clients/go"), &self.into.join(format!("{stem}.tar.gz")), Compression::Best)
    }

    fn npm_package(&self, modules: &Path) -> Result<()> {
        let folder = copy_sources("typescript", "typescript")?;
        set_version(&folder.join("package.json"))?;
        std::os::unix::fs::symlink(modules, folder.join("node_modules")).context("failed to link node_modules")?;
        self.protoc([
            format!("--plugin={}", modules.join(".bin/protoc-gen-ts_proto").display()),
            format!("--ts_proto_out={}", empty_folder(&folder.join("src/generated"))?.display()),
            // Revisions and sizes have 64 bits, which a `number` cannot hold.
            "--ts_proto_opt=outputServices=grpc-js,forceLong=bigint,esModuleInterop=true,importSuffix=.js,exportCommonSymbols=false"
                .to_owned(),
        ])?;
        self.run(command(modules.join(".bin/tsc")).current_dir(&folder))?;
        self.run(command("npm").args(["pack", "--silent", "--pack-destination"]).arg(&self.into).current_dir(&folder))
    }

    /// Generates code from the public protos.
    fn protoc(&self, flags: impl IntoIterator<Item = String>) -> Result<()> {
        self.run(command(&self.python).args(["-m", "grpc_tools.protoc", "--proto_path=proto"]).args(flags).args(protos()?))
    }

    fn run(&self, command: &mut Command) -> Result<()> {
        ensure!(self.step.run(command)?, "`{}` failed; see {}", shown(command), self.step.log_path().display());
        Ok(())
    }
}

/// Empties `target/clients/LANGUAGE`, and copies the sources of a language to `path` below `target/clients`. Returns the folder of the copy.
fn copy_sources(language: &str, path: &str) -> Result<PathBuf> {
    let clients = target().join("clients");
    empty_folder(&clients.join(language))?;
    copy(&root().join("deploy/clients").join(language), &clients.join(path))?;
    Ok(clients.join(path))
}

fn set_version(file: &Path) -> Result<()> {
    write(file, read(file)?.replacen(UNRELEASED, &format!("\"{VERSION}\""), 1))
}

/// The public protos, as paths below proto/.
fn protos() -> Result<Vec<String>> {
    let files = entries(&root().join("proto/roadstead/v1"))?;
    Ok(files.iter().filter_map(|file| Some(format!("roadstead/v1/{}", file.file_name()?.to_str()?))).collect())
}

//! Builds cert-manager's controllers and Pebble, an ACME server for tests. The first build takes minutes, so only the step `certificates`
//! installs these programs.

use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, Result};

use super::{Tool, folder, output_of};
use crate::command::{answers, command, root};
use crate::dist::archive::{entries, read, write};
use crate::step::Step;

/// The Go module that fixes the versions.
const MODULE: &str = "xtask/tools/certificates";

/// Builds the programs, and copies the CRDs that they need. Returns the path of cert-manager.
pub(crate) fn certificates(step: &Step) -> Result<Tool> {
    if !answers("go", "version") {
        return Ok(Err("Go is not installed (https://go.dev/dl/), which builds cert-manager".to_owned()));
    }
    // Go does nothing if the sources have not changed. The programs hardly compute anything, so they are not optimised.
    let (mut build, bin) = (go(), folder().join("bin/"));
    build.args(["build", "-trimpath", "-buildvcs=false", "-gcflags", "all=-N -l -dwarf=false", "-ldflags", "-s -w", "-o"]);
    build.arg(&bin).args(["tool", "./..."]).env("CGO_ENABLED", "0").env("GOGC", "400").env("GOMEMLIMIT", "2GiB");
    if !step.run(&mut build)? {
        return Ok(Err(format!("{MODULE} could not be built with Go")));
    }
    let mut files = entries(&sources_of("github.com/cert-manager/cert-manager")?.join("deploy/crds"))?;
    files.retain(|file| file.extension().is_some_and(|end| end == "yaml"));
    let definitions = files.iter().map(|file| read(file)).collect::<Result<Vec<_>>>()?;
    write(&bin.join("cert-manager-crds.yaml"), definitions.join("\n---\n"))?;
    // Contour's version of the Gateway API has no ListenerSet yet.
    let listener_set = sources_of("sigs.k8s.io/gateway-api")?.join("config/crd/standard/gateway.networking.k8s.io_listenersets.yaml");
    write(&bin.join("listener-set-crd.yaml"), read(&listener_set)?)?;
    Ok(Ok(bin.join("testbed-cert-manager")))
}

fn go() -> Command {
    let mut go = command("go");
    go.current_dir(root().join(MODULE));
    go
}

/// The folder with the files of a module that [`MODULE`] requires.
fn sources_of(module: &str) -> Result<PathBuf> {
    let found = output_of(go().args(["list", "-m", "-f", "{{.Dir}}", module]));
    found.map(PathBuf::from).with_context(|| format!("Go does not name the folder of {module}"))
}

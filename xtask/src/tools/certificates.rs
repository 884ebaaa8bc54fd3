//! Builds cert-manager's controllers and Pebble, an ACME server for tests. The first build takes minutes, so only the step `certificates`
//! installs these programs.

use std::path::PathBuf;

use anyhow::{Context, Result};

use super::{Tool, folder, go_command, output_of};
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
    // Go does nothing if the sources have not changed.
    let bin = folder().join("bin/");
    if !step.run(go_command("build").arg("-o").arg(&bin).args(["tool", "./..."]).current_dir(root().join(MODULE)))? {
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

/// The folder with the files of a module that [`MODULE`] requires.
fn sources_of(module: &str) -> Result<PathBuf> {
    let found = output_of(command("go").args(["list", "-m", "-f", "{{.Dir}}", module]).current_dir(root().join(MODULE)));
    found.map(PathBuf::from).with_context(|| format!("Go does not name the folder of {module}"))
}

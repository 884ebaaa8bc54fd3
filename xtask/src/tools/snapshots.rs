//! Builds Kubernetes' controller and sidecar for snapshots of volumes. Only the step `backups` installs them.

use std::path::Path;

use anyhow::Result;

use super::{STORAGE_MODULE, Tool, folder, go_command};
use crate::command::{answers, command, output, root};
use crate::dist::archive::{entries, read, write};
use crate::step::Step;

const PROJECT: &str = "github.com/kubernetes-csi/external-snapshotter";

/// Builds the programs, and writes their CustomResourceDefinitions into one file. Returns the path of this file.
pub(crate) fn snapshots(step: &Step) -> Result<Tool> {
    let (module, mut build) = (root().join(STORAGE_MODULE), go_command("build"));
    build
        .arg("-o")
        .arg(folder().join("bin/"))
        .args(["snapshot-controller", "csi-snapshotter"].map(|name| format!("{PROJECT}/v8/cmd/{name}")));
    if !answers("go", "version") || !step.run(build.current_dir(&module))? {
        return Ok(Err(format!("Go (https://go.dev/dl/) is not installed, or could not build {PROJECT}")));
    }
    let client = output(command("go").args(["list", "-m", "-f", "{{.Dir}}", &format!("{PROJECT}/client/v8")]).current_dir(&module))?;
    let files = entries(&Path::new(client.trim()).join("config/crd"))?;
    let definitions = files.iter().filter(|file| !file.ends_with("kustomization.yaml")).map(|file| read(file));
    let file = folder().join("bin/snapshot-crds.yaml");
    write(&file, definitions.collect::<Result<Vec<_>>>()?.join("\n---\n"))?;
    Ok(Ok(file))
}

//! Builds Kubernetes' controller and sidecar for snapshots of volumes.

use std::path::Path;

use anyhow::Result;

use super::{PLUGINS_MODULE, Tool, folder, plugins};
use crate::command::{command, output, root};
use crate::dist::archive::{entries, read, write};
use crate::step::Step;

const PROJECT: &str = "github.com/kubernetes-csi/external-snapshotter";

/// Builds the programs, and writes their CustomResourceDefinitions into one file. Returns the path of this file.
pub(crate) fn snapshots(step: &Step) -> Result<Tool> {
    let programs = ["snapshot-controller", "csi-snapshotter"].map(|name| format!("{PROJECT}/v8/cmd/{name}"));
    if let Err(why) = plugins(step, &programs.each_ref().map(String::as_str))? {
        return Ok(Err(why));
    }
    let module = root().join(PLUGINS_MODULE);
    let client = output(command("go").args(["list", "-m", "-f", "{{.Dir}}", &format!("{PROJECT}/client/v8")]).current_dir(&module))?;
    let files = entries(&Path::new(client.trim()).join("config/crd"))?;
    let definitions = files.iter().filter(|file| !file.ends_with("kustomization.yaml")).map(|file| read(file));
    let file = folder().join("bin/snapshot-crds.yaml");
    write(&file, definitions.collect::<Result<Vec<_>>>()?.join("\n---\n"))?;
    Ok(Ok(file))
}

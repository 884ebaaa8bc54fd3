//! Takes the CustomResourceDefinitions of Cluster API from its Go module, for the tests of `roadstead spill`.

use std::path::Path;

use anyhow::{Context, Result};

use super::{Tool, folder, output_of};
use crate::command::{answers, command};
use crate::step::Step;

pub(super) const MODULE: &str = "sigs.k8s.io/cluster-api@v1.14.2";
/// The resources whose definitions the tests need.
const RESOURCES: [&str; 2] = ["clusters", "clusterclasses"];

/// Writes the definitions to the folder of the programs, and returns this folder.
pub(crate) fn cluster_api(step: &Step) -> Result<Tool> {
    let (bin, stamp) = (folder().join("bin"), folder().join("cluster-api.installed"));
    if std::fs::read_to_string(&stamp).is_ok_and(|installed| installed == MODULE) {
        return Ok(Ok(bin));
    }
    if !answers("go", "version") {
        return Ok(Err("Go is not installed (https://go.dev/dl/), which downloads Cluster API".to_owned()));
    }
    if !step.run(command("go").args(["mod", "download", MODULE]))? {
        return Ok(Err(format!("Go could not download {MODULE}")));
    }
    let modules = output_of(command("go").args(["env", "GOMODCACHE"])).context("Go does not name the folder of its modules")?;
    std::fs::create_dir_all(&bin).with_context(|| format!("failed to create {}", bin.display()))?;
    for resource in RESOURCES {
        // Write the content to a new file, because a copied file would be read-only, like all files of the module.
        let from = Path::new(&modules).join(MODULE).join(format!("core/config/crd/bases/cluster.x-k8s.io_{resource}.yaml"));
        std::fs::read(&from)
            .and_then(|text| std::fs::write(bin.join(format!("cluster-api-{resource}.yaml")), text))
            .with_context(|| format!("failed to copy {}", from.display()))?;
    }
    std::fs::write(&stamp, MODULE).with_context(|| format!("failed to write {}", stamp.display()))?;
    Ok(Ok(bin))
}

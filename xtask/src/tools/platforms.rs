//! Installs what only the step `platforms` needs: the definitions and classes of Cluster API's providers, a program with external-dns's
//! planner and Flux's library, and a SOCKS proxy. The first build takes minutes.

use std::path::Path;

use anyhow::{Context, Result};

use super::cluster_api::MODULE as CLUSTER_API;
use super::{Tool, debian, folder, go_command, output_of};
use crate::command::{answers, command, root};
use crate::dist::archive::{entries, read, write};
use crate::step::Step;

const PROGRAM: &str = "xtask/tools/platforms";
const AWS: &str = "sigs.k8s.io/cluster-api-provider-aws/v2@v2.13.0";
const GCP: &str = "sigs.k8s.io/cluster-api-provider-gcp@v1.13.1";
const DOCKER: &str = "sigs.k8s.io/cluster-api/test@v1.14.2";
/// Folders with CustomResourceDefinitions, each with its module.
const DEFINITIONS: [(&str, &str); 5] = [
    (AWS, "config/crd/bases"),
    (GCP, "config/crd/bases"),
    (DOCKER, "infrastructure/docker/config/crd/bases"),
    (CLUSTER_API, "bootstrap/kubeadm/config/crd/bases"),
    (CLUSTER_API, "controlplane/kubeadm/config/crd/bases"),
];
/// Pools of examples/spillover, each with the module and the file of its ClusterClass.
const CLASSES: [(&str, &str, &str); 3] = [
    ("aws.yaml", AWS, "templates/cluster-template-eks-clusterclass.yaml"),
    ("gcp.yaml", GCP, "templates/cluster-template-gke-clusterclass.yaml"),
    ("docker.yaml", DOCKER, "infrastructure/docker/templates/clusterclass-quick-start.yaml"),
];

/// Returns the path of the program.
pub(crate) fn platforms(step: &Step) -> Result<Tool> {
    if let Err(why) = debian(step, || answers("which", "microsocks"), "microsocks")? {
        return Ok(Err(why));
    }
    if !answers("go", "version") || !step.run(command("go").args(["mod", "download", AWS, GCP, DOCKER, CLUSTER_API]))? {
        return Ok(Err("Go is not installed (https://go.dev/dl/), or could not download the providers of Cluster API".to_owned()));
    }
    let modules = output_of(command("go").args(["env", "GOMODCACHE"])).context("Go does not name the folder of its modules")?;
    let (modules, bin) = (Path::new(&modules), folder().join("bin"));
    for (module, definitions) in DEFINITIONS {
        for file in
            entries(&modules.join(module).join(definitions))?.iter().filter(|file| file.to_string_lossy().ends_with("templates.yaml"))
        {
            write(&bin.join("provider-crds").join(file.file_name().unwrap_or_default()), read(file)?)?;
        }
    }
    for (pool, module, file) in CLASSES {
        write(&bin.join("provider-classes").join(pool), read(&modules.join(module).join(file))?)?;
    }
    let program = bin.join("testbed-platforms");
    let is_built = step.run(go_command("build").arg("-o").arg(&program).current_dir(root().join(PROGRAM)))?;
    Ok(if is_built { Ok(program) } else { Err(format!("{PROGRAM} could not be built with Go")) })
}

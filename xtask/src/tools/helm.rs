//! Installs Helm, with which tests install the charts.

use anyhow::{Context, Result};

use super::{Tool, folder, go_command};
use crate::command::{answers, command};
use crate::step::Step;

const HELM: &str = "4.2.0";

/// Installs Helm from conda-forge if micromamba is installed. Otherwise builds Helm from its Go module.
pub(crate) fn helm(step: &Step) -> Result<Tool> {
    let (bin, stamp) = (folder().join("bin"), folder().join("helm.installed"));
    let program = bin.join("helm");
    if std::fs::read_to_string(&stamp).is_ok_and(|installed| installed == HELM) && program.is_file() {
        return Ok(Ok(program));
    }
    std::fs::create_dir_all(&bin).with_context(|| format!("failed to create {}", bin.display()))?;
    let prefix = folder().join("helm");
    let mut install = command("micromamba");
    install.args(["create", "--yes", "--quiet", "--channel", "conda-forge", "--prefix"]).arg(&prefix);
    if answers("micromamba", "--version") && step.run(install.arg(format!("kubernetes-helm={HELM}")))? {
        std::fs::copy(prefix.join("bin/helm"), &program).with_context(|| format!("failed to write {}", program.display()))?;
    } else if answers("go", "version") {
        if !step.run(go_command("install").arg(format!("helm.sh/helm/v4/cmd/helm@v{HELM}")).env("GOBIN", &bin))? {
            return Ok(Err(format!("Helm {HELM} could not be built with Go")));
        }
    } else {
        return Ok(Err("Go is not installed (https://go.dev/dl/), which builds Helm".to_owned()));
    }
    std::fs::write(&stamp, HELM).with_context(|| format!("failed to write {}", stamp.display()))?;
    Ok(Ok(program))
}

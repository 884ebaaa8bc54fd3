//! Builds CloudNativePG. The first build takes minutes, so only the step `adoption` installs it.

use std::path::Path;

use anyhow::{Context, Result};

use super::{Tool, folder, go_command, output_of};
use crate::command::{answers, command};
use crate::dist::archive::{read, write};
use crate::step::Step;

const MODULE: &str = "github.com/cloudnative-pg/cloudnative-pg";
const VERSION: &str = "1.30.0";

/// Builds the operator, and copies the manifests of its release.
pub(crate) fn database_operator(step: &Step) -> Result<Tool> {
    let (program, manifests) = (folder().join("bin/cloudnative-pg"), folder().join("bin/cloudnative-pg.yaml"));
    if program.is_file() && read(&manifests).is_ok_and(|text| text.contains(&format!("cloudnative-pg:{VERSION}"))) {
        return Ok(Ok(program));
    }
    let module = format!("{MODULE}@v{VERSION}");
    if !answers("go", "version") || !step.run(command("go").args(["mod", "download", &module]))? {
        return Ok(Err(format!("Go (https://go.dev/dl/) is not installed, or could not download {module}")));
    }
    let modules = output_of(command("go").args(["env", "GOMODCACHE"])).context("Go does not name the folder of its modules")?;
    let sources = Path::new(&modules).join(&module);
    if !step.run(go_command("build").arg("-o").arg(&program).arg("./cmd/manager").current_dir(&sources))? {
        return Ok(Err(format!("{module} could not be built with Go")));
    }
    write(&manifests, read(&sources.join(format!("releases/cnpg-{VERSION}.yaml")))?)?;
    Ok(Ok(program))
}

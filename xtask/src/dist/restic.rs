//! Builds restic for the image, with Go. The restic of the tests is not shipped, because it may be built without optimisation.

use std::path::Path;

use anyhow::{Context, Result};

use super::archive::copy;
use super::licences::licence_files;
use crate::command::{command, output};
use crate::tools::{RESTIC, RESTIC_MODULE};

/// Adds the static program, and the licences of all its modules, to the files of an image.
pub(super) fn add_to(root: &Path) -> Result<()> {
    let (bin, licences, mut install) = (root.join("usr/local/bin"), root.join("usr/share/doc/restic"), command("go"));
    install.args(["install", "-trimpath", "-tags", "disable_grpc_modules", "-ldflags", "-s -w"]).env("CGO_ENABLED", "0").env("GOBIN", &bin);
    output(install.arg(format!("{RESTIC_MODULE}/cmd/restic@v{RESTIC}")))
        .context("failed to build restic, which needs Go (https://go.dev/dl/)")?;
    for line in output(command("go").args(["version", "-m"]).arg(bin.join("restic")))?.lines() {
        let ["mod" | "dep", module, version, ..] = line.split_whitespace().collect::<Vec<_>>()[..] else { continue };
        let sources = output(command("go").args(["list", "-m", "-f", "{{.Dir}}", &format!("{module}@{version}")]))?;
        for file in licence_files(Path::new(sources.trim()), 1)? {
            copy(&file, &licences.join(module).join(file.file_name().unwrap_or_default()))?;
        }
    }
    Ok(())
}

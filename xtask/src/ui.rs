//! The checks of the page of `roadstead ui`: lints, types, and tests in a browser.
//!
//! The tools need `tests/ui/node_modules` and `tests/ui/generated`. Git ignores both.

use std::path::PathBuf;

use anyhow::{Context, Result};

use crate::command::{command, root};
use crate::rust_tests;
use crate::step::{Outcome, Step};
use crate::tools::{self, Tool};

/// The step `ui-lint`: checks formatting and lints, and that the page uses the API as the protos define it.
pub(crate) fn lint(step: &Step) -> Result<Outcome> {
    let (modules, typescript, buf) = match (linked_modules(step)?, tools::typescript(step)?, tools::buf(step)?) {
        (Ok(modules), Ok(typescript), Ok(buf)) => (modules, typescript, buf),
        (Err(why), ..) | (_, Err(why), _) | (.., Err(why)) => return Ok(Outcome::Missing(why)),
    };
    let mut biome = command(modules.join(".bin/biome"));
    biome.args(["ci", "--error-on-warnings", "--colors=off"]);
    let path = std::env::var_os("PATH").unwrap_or_default();
    let path = std::env::join_paths(std::iter::once(typescript.join(".bin")).chain(std::env::split_paths(&path)))?;
    let mut generate = command(buf);
    generate.args(["generate", "--template", "tests/ui/buf.gen.yaml"]).env("PATH", path);
    let mut types = command(typescript.join(".bin/tsc"));
    types.args(["--project", "tests/ui", "--typeRoots"]).arg(typescript.join("@types"));
    step.all(&mut [biome, generate, types])
}

/// The step `ui`: uses the page in Chromium. `binary` waits for the build, so the tools are installed first, while the lane is idle anyway.
pub(crate) fn test(step: &Step, binary: impl FnOnce() -> Result<PathBuf>) -> Result<Outcome> {
    if let Err(why) = linked_modules(step)?.and(tools::chromium(step)?).and(tools::restic(step)?) {
        return Ok(Outcome::Missing(why));
    }
    let mut run = command(root().join("tests/ui/run"));
    rust_tests::run_command(step, "ui", run.env("ROADSTEAD_BIN", binary()?).env("PATH", tools::path()?))
}

/// Installs the packages of `tests/ui`, and links them to the folder in which Node.js looks for them.
fn linked_modules(step: &Step) -> Result<Tool> {
    let (modules, link) = (tools::ui_packages(step)?, root().join("tests/ui/node_modules"));
    if let Ok(modules) = &modules {
        if link.is_symlink() {
            std::fs::remove_file(&link).with_context(|| format!("failed to remove {}", link.display()))?;
        }
        if !link.exists() {
            std::os::unix::fs::symlink(modules, &link).with_context(|| format!("failed to create {}", link.display()))?;
        }
    }
    Ok(modules)
}

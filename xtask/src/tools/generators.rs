//! Installs the programs that generate the client for Go. The client's `go.mod` fixes the versions.

use anyhow::Result;

use super::{Tool, folder, go_command};
use crate::command::{answers, root};
use crate::step::Step;

/// protoc-gen-go and protoc-gen-go-grpc. Returns their folder.
pub(crate) fn go_generators(step: &Step) -> Result<Tool> {
    if !answers("go", "version") {
        return Ok(Err("Go is not installed (https://go.dev/dl/), which builds the client for Go".to_owned()));
    }
    // Go does nothing if the sources have not changed.
    let (bin, mut build) = (folder().join("bin/"), go_command("build"));
    let done = step.run(build.arg("-o").arg(&bin).arg("tool").current_dir(root().join("deploy/clients/go")))?;
    Ok(if done { Ok(bin) } else { Err("the generators of deploy/clients/go could not be built with Go".to_owned()) })
}

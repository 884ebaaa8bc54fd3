//! Renders a chart for an import, with the `helm` in the user's PATH. `helm template` contacts no cluster.

use std::io::Write;
use std::path::Path;
use std::process::{Command, Stdio};

use roadstead_class::import::{CHART_NAMESPACE, Chart, REPEATS, Source};
use roadstead_core::model::{Name, TENANT_NAME};

use crate::failure::Failure;

/// Charts ask whether a cluster has these kinds, and Helm knows only their groups without one.
const KINDS: &str = "apps/v1/Deployment,apps/v1/StatefulSet,autoscaling/v2/HorizontalPodAutoscaler,batch/v1/CronJob,batch/v1/Job,\
                     networking.k8s.io/v1/Ingress,policy/v1/PodDisruptionBudget";

/// `copies` has the path of each temporary file, and the name by which the user knows its content.
fn helm(command: &mut Command, chart: &Path, copies: &[(&Path, &str)]) -> Result<Vec<u8>, Failure> {
    // Helm would take a missing folder for the name of a repository.
    let chart = chart
        .canonicalize()
        .map_err(|error| Failure::usage(format!("{}: cannot be read: {error}", chart.display())).hint("`helm pull` downloads a chart"))?;
    let output = command.arg(chart).stdin(Stdio::null()).output();
    let output =
        output.map_err(|error| Failure::usage(format!("helm cannot be started: {error}")).hint("install Helm, and add it to PATH"))?;
    if output.status.success() {
        Ok(output.stdout)
    } else {
        let message = format!("helm has failed: {}", String::from_utf8_lossy(&output.stderr).trim());
        Err(Failure::usage(copies.iter().fold(message, |message, (path, name)| message.replace(&*path.to_string_lossy(), name))))
    }
}

pub(super) fn name_of(chart: &Path) -> Result<Name, Failure> {
    let shown = helm(Command::new("helm").args(["show", "chart"]), chart, &[])?;
    let name = String::from_utf8_lossy(&shown).lines().find_map(|line| line.strip_prefix("name: ")?.parse().ok());
    name.ok_or_else(|| Failure::usage("the name of the chart is no valid name of a class").hint("add --name"))
}

/// Returns the rendering that is imported, and the others.
pub(super) fn render(chart: &Path, release: &str, values: Vec<Source>) -> Result<(Source, Chart), Failure> {
    // The values may come from a pipe, which can be read only once. Only the user can read these files.
    let copies =
        values.iter().map(|source| tempfile::NamedTempFile::new().and_then(|mut file| file.write_all(&source.bytes).map(|()| file)));
    let copies =
        copies.collect::<Result<Vec<_>, _>>().map_err(|error| Failure::failed(format!("cannot write a temporary file: {error}")))?;
    let copies: Vec<_> = copies.iter().zip(&values).map(|(copy, source)| (copy.path(), source.file.as_str())).collect();
    let rendering = |release: &str, flags: &[&str]| {
        let mut command = Command::new("helm");
        command.args(["template", release, "--namespace", CHART_NAMESPACE, "--api-versions", KINDS]).args(flags);
        command.args(copies.iter().flat_map(|(path, _)| [Path::new("--values"), path]));
        helm(&mut command, chart, &copies).map(|bytes| Source { file: chart.display().to_string(), bytes })
    };
    let first = rendering(release, &[])?;
    let repeats = (0..REPEATS).map(|_| rendering(release, &[])).collect::<Result<_, _>>()?;
    let renamed = (release != TENANT_NAME).then(|| rendering(TENANT_NAME, &[]).ok()).flatten();
    Ok((first, Chart { repeats, renamed, upgrade: rendering(release, &["--is-upgrade"]).ok(), values }))
}

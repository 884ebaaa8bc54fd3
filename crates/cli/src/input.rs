//! Reads documents. The settings of agents in pools and clusters are checked like the flags of `join`.

use std::path::{Path, PathBuf};

use roadstead_controllers::join::settings::AgentSettings;
use roadstead_documents::document::Spec;
use roadstead_documents::files::{self, BadInput, Loaded};

use crate::failure::Failure;

/// See [`files::load`].
///
/// # Errors
/// All problems of all files.
pub fn load(inputs: &[PathBuf]) -> Result<Vec<Loaded>, BadInput> {
    files::load(inputs, check_join).map(with_usual_settings)
}

/// See [`files::load_text`].
///
/// # Errors
/// All problems.
pub fn load_text(file: &str, folder: &Path, bytes: &[u8]) -> Result<Vec<Loaded>, BadInput> {
    files::load_text(file, folder, bytes, check_join).map(with_usual_settings)
}

/// Reads a file of text, such as a certificate.
pub(crate) fn read(path: &Path) -> Result<String, Failure> {
    std::fs::read_to_string(path).map_err(|error| Failure::failed(format!("cannot read {}: {error}", path.display())))
}

/// Writes the settings of agents as the agents report them.
fn with_usual_settings(mut loaded: Vec<Loaded>) -> Vec<Loaded> {
    for item in &mut loaded {
        if let Spec::Cluster(cluster) = &mut item.document.spec
            && let Some(agent) = &mut cluster.agent
            && let Ok(settings) = AgentSettings::from_fields(agent)
        {
            **agent = settings.fields();
        }
    }
    loaded
}

pub(crate) fn check_join(flags: &[String]) -> Result<(), String> {
    AgentSettings::from_flags(flags).map(drop)
}

/// Whether tenants can leave a cluster that has joined with these flags.
pub(crate) fn allows_moves(flags: &[String]) -> bool {
    AgentSettings::from_flags(flags).is_ok_and(|agent| agent.moves.moves || agent.moves.copy_relay.is_some())
}

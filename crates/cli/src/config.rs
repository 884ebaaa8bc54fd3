//! Contexts: addresses and certificate of a placement service. The file is `~/.config/roadstead/config.yaml`, or the one that
//! ROADSTEAD_CONFIG names.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use roadstead_agent::whole_file;
use roadstead_client::Context;
use serde::{Deserialize, Serialize};

use crate::failure::{Exit, Failure};

/// The environment variable with the path of the config file.
pub const CONFIG_VARIABLE: &str = "ROADSTEAD_CONFIG";

/// The config file.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
pub struct Config {
    /// Name of the context that is used by default.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub current_context: Option<String>,
    /// Contexts by name.
    pub contexts: BTreeMap<String, Context>,
}

/// Path of the config file.
///
/// # Errors
/// No environment variable gives a path: ROADSTEAD_CONFIG, XDG_CONFIG_HOME and HOME are not set.
pub fn path() -> Result<PathBuf, Failure> {
    if let Some(path) = std::env::var_os(CONFIG_VARIABLE).filter(|path| !path.is_empty()) {
        return Ok(path.into());
    }
    let base = std::env::var_os("XDG_CONFIG_HOME").map(PathBuf::from).filter(|path| path.is_absolute());
    let base = base.or_else(|| std::env::var_os("HOME").map(|home| Path::new(&home).join(".config")));
    base.map(|base| base.join("roadstead/config.yaml"))
        .ok_or_else(|| Failure::usage(format!("the config file has no location: neither HOME nor {CONFIG_VARIABLE} is set")))
}

/// The message for a missing config file. It names ROADSTEAD_CONFIG if the path comes from this variable.
fn no_file(path: &Path) -> String {
    let is_named = std::env::var_os(CONFIG_VARIABLE).is_some_and(|named| Path::new(&named) == path);
    let by = if is_named { format!(" (from {CONFIG_VARIABLE})") } else { String::new() };
    format!("the file {}{by} does not exist", path.display())
}

impl Config {
    /// Reads the file; a missing file is an empty config.
    ///
    /// # Errors
    /// The file cannot be read, or is not valid.
    pub fn load(path: &Path) -> Result<Self, Failure> {
        let text = match std::fs::read_to_string(path) {
            Ok(text) => text,
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(Self::default()),
            Err(error) => return Err(Failure::failed(format!("cannot read {}: {error}", path.display()))),
        };
        if text.trim().is_empty() {
            return Ok(Self::default());
        }
        serde_saphyr::from_str(&text).map_err(|error| {
            let line = error.location().map(|place| format!(":{}:{}", place.line(), place.column())).unwrap_or_default();
            Failure::usage(format!("{}{line}: {}", path.display(), error.without_snippet()))
        })
    }

    /// Writes the file, and creates its folder.
    ///
    /// # Errors
    /// The file cannot be written.
    pub fn save(&self, path: &Path) -> Result<(), Failure> {
        let failed = |error: std::io::Error| Failure::failed(format!("cannot write {}: {error}", path.display()));
        if let Some(folder) = path.parent() {
            std::fs::create_dir_all(folder).map_err(failed)?;
        }
        whole_file::replace(path, crate::output::yaml(&[self])?.as_bytes(), whole_file::USUAL_MODE).map_err(failed)
    }

    /// The context `name`, or the current context if `name` is `None`. Relative paths in the context start at the folder of the config
    /// file, `path`.
    ///
    /// # Errors
    /// The context does not exist, or no context is selected.
    pub fn context(&self, name: Option<&str>, path: &Path) -> Result<Context, Failure> {
        let Some(name) = name.or(self.current_context.as_deref()) else {
            let missing = if path.exists() { String::new() } else { format!(": {}", no_file(path)) };
            return Err(Failure::usage(format!("no context is selected and no --server is given{missing}")).hint(
                "for `roadstead dev`, run the line `export ROADSTEAD_CONFIG=...` that it printed; for another service, log in \
                 with `roadstead login URL`, or add a context: \
                 `roadstead config set-context NAME --server HOST:PORT --ca FILE --cert FILE --key FILE`",
            ));
        };
        let mut context = self.contexts.get(name).cloned().ok_or_else(|| {
            let known: Vec<&str> = self.contexts.keys().map(String::as_str).collect();
            if !path.exists() {
                return Failure::new(Exit::NotFound, format!("context `{name}` does not exist: {}", no_file(path)));
            }
            Failure::new(Exit::NotFound, format!("context `{name}` does not exist in {}", path.display()))
                .hint(format!("existing contexts: {}", if known.is_empty() { "none".to_owned() } else { known.join(", ") }))
        })?;
        let folder = path.parent().unwrap_or(Path::new("."));
        for file in [&mut context.ca, &mut context.cert, &mut context.key] {
            *file = folder.join(&*file);
        }
        Ok(context)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missing_config_file_is_named() {
        let path = Path::new("/nonexistent/config.yaml");
        let config = Config::load(path).expect("an empty config");
        for name in [None, Some("production")] {
            let refused = config.context(name, path).expect_err("there is no context").to_string();
            assert!(refused.contains(": the file /nonexistent/config.yaml does not exist"), "{refused}");
        }
    }
}

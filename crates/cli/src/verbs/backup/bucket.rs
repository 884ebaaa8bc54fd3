//! Looks into a store from this machine.

use roadstead_agent::backup::Folder;
use roadstead_core::model::secret::SecretValues;

use crate::failure::Failure;

/// The variables that name a file. A Secret has the file's content instead.
pub(in crate::verbs) const FILE_VARIABLES: [&str; 2] = ["GOOGLE_APPLICATION_CREDENTIALS", "RESTIC_CACERT"];
/// The folder of a repository with one file for each snapshot.
const SNAPSHOTS: &str = "snapshots";
const BY_HAND: &str = "or list the store's folders with the provider's own program, and add their names to this command";

/// Whether a folder exists, and has no snapshots. The creation of a repository leaves such a folder if it is interrupted.
pub(super) async fn is_unused(location: &str) -> bool {
    match entries(location).await {
        Ok(names) if names.iter().any(|name| name == SNAPSHOTS) => {
            entries(&format!("{location}/{SNAPSHOTS}")).await.is_ok_and(|names| names.is_empty())
        }
        // A bucket has no empty folders.
        Ok(names) => !names.is_empty() || location.starts_with('/'),
        Err(_) => false,
    }
}

/// Whether a bucket refuses these credentials. `None` if this machine gets no answer.
pub(in crate::verbs) async fn refuses(location: &str, values: &SecretValues) -> Option<bool> {
    let (values, files) = (values.expose(), tempfile::tempdir().ok()?);
    let variable = |name: &str| match (values.get(name)?, files.path().join(name)) {
        (content, file) if FILE_VARIABLES.contains(&name) => std::fs::write(&file, content).ok().map(|()| file.display().to_string()),
        (value, _) => Some(String::from_utf8_lossy(value).trim().to_owned()),
    };
    Folder::at(location, &variable).refuses().await
}

pub(super) async fn entries(location: &str) -> Result<Vec<String>, Failure> {
    let listed = Folder::at(location, &of_environment).names().await.map_err(Failure::from);
    listed.map_err(|failure| if location.starts_with('/') { failure } else { failure.hint(format!("correct this, {BY_HAND}")) })
}

pub(super) fn of_environment(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_folder_is_unused_only_if_it_exists_and_has_no_snapshot() {
        let store = tempfile::tempdir().unwrap();
        let (folder, snapshots) = (store.path().join("a.1").display().to_string(), store.path().join("a.1").join(SNAPSHOTS));
        assert!(!is_unused(&folder).await);
        std::fs::create_dir_all(&snapshots).unwrap();
        assert!(is_unused(&folder).await);
        std::fs::write(snapshots.join("1"), "").unwrap();
        assert!(!is_unused(&folder).await);
    }
}

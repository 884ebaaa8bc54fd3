//! File patterns in a class's `manifests`: relative paths whose file name may contain `*`.

use std::path::{Component, Path};

/// Size limit of a manifest file.
const MAX_FILE_BYTES: u64 = roadstead_core::model::MAX_TEMPLATE_BYTES as u64;

/// Reads the files below `folder` that match `pattern`, sorted by name. Returns their paths relative to `folder` and their contents.
///
/// # Errors
/// No file matches, the pattern leads out of the folder, or a file cannot be read.
pub fn read(folder: &Path, pattern: &str) -> Result<Vec<(String, String)>, String> {
    let path = Path::new(pattern);
    if path.components().any(|part| !matches!(part, Component::Normal(_) | Component::CurDir)) {
        return Err(format!("`{pattern}` must be a path below the document's folder"));
    }
    let (parent, last) = pattern.rsplit_once('/').unwrap_or(("", pattern));
    if parent.contains('*') {
        return Err(format!("`{pattern}`: `*` is allowed in the file name only"));
    }
    let directory = folder.join(parent);
    let listing = std::fs::read_dir(&directory).map_err(|error| format!("cannot read {}: {error}", directory.display()))?;
    let mut names: Vec<String> = listing
        .filter_map(Result::ok)
        .filter(|entry| entry.path().is_file())
        .filter_map(|entry| entry.file_name().into_string().ok())
        .filter(|name| matches(last, name) && (last.starts_with('.') || !name.starts_with('.')))
        .collect();
    names.sort();
    if names.is_empty() {
        return Err(format!("no file matches `{pattern}` in {}", folder.display()));
    }
    names
        .into_iter()
        .map(|name| {
            let relative = if parent.is_empty() { name } else { format!("{parent}/{name}") };
            read_file(&folder.join(&relative)).map(|content| (relative, content))
        })
        .collect()
}

fn read_file(path: &Path) -> Result<String, String> {
    let size = std::fs::metadata(path).map_err(|error| format!("cannot read {}: {error}", path.display()))?.len();
    if size > MAX_FILE_BYTES {
        return Err(format!("{} has {size} bytes; at most {MAX_FILE_BYTES} are allowed", path.display()));
    }
    std::fs::read_to_string(path).map_err(|error| format!("cannot read {}: {error}", path.display()))
}

/// Whether `name` matches `pattern`; `*` matches any text.
fn matches(pattern: &str, name: &str) -> bool {
    let mut parts = pattern.split('*');
    let first = parts.next().unwrap_or_default();
    let Some(mut rest) = name.strip_prefix(first) else { return false };
    let parts: Vec<&str> = parts.collect();
    let Some((last, middle)) = parts.split_last() else { return rest.is_empty() };
    for part in middle {
        match rest.find(part) {
            Some(at) => rest = &rest[at + part.len()..],
            None => return false,
        }
    }
    rest.ends_with(last)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_star_matches_any_text() {
        for (pattern, name, expected) in [
            ("*.yaml", "web.yaml", true),
            ("*.yaml", "web.yml", false),
            ("web.yaml", "web.yaml", true),
            ("web.yaml", "web.yaml2", false),
            ("a*b*c", "a-b-b-c", true),
            ("a*b*c", "a-c", false),
            ("*", "x", true),
            ("ab*ba", "aba", false),
        ] {
            assert_eq!(matches(pattern, name), expected, "{pattern} {name}");
        }
    }

    #[test]
    fn patterns_outside_of_the_folder_are_refused() {
        let folder = tempfile::tempdir().expect("folder");
        for pattern in ["../x.yaml", "/etc/hostname", "a/../../b"] {
            assert!(read(folder.path(), pattern).expect_err("refused").contains("below"), "{pattern}");
        }
    }
}

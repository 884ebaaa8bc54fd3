//! Collects the licences of everything that the program contains. Most of them demand that their text is shipped with it.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use serde_json::Value;

use super::archive::{copy, entries, read, write};
use crate::command::{cargo, output};

/// The folder in which Debian keeps the texts of common licences.
const COMMON: &str = "/usr/share/common-licenses";
/// How the names of files with licences begin.
const FILE_NAMES: [&str; 5] = ["LICENSE", "LICENCE", "COPYING", "COPYRIGHT", "NOTICE"];
/// How deep a crate is searched. Crates that contain C libraries keep their licences in sub-folders.
const MAX_DEPTH: usize = 4;
const INTRODUCTION: &str = "\
The program `roadstead` contains the following software of third parties. The source of each crate is on https://crates.io.
It also contains the standard library of Rust (MIT OR Apache-2.0) and, if it is static, the GNU C Library (LGPL-2.1-or-later).
";

/// Writes Roadstead's own licence and the licences of third parties into a folder.
pub(super) fn write_all(folder: &Path) -> Result<()> {
    let (mut list, mut users) = (String::new(), BTreeMap::<String, BTreeSet<String>>::new());
    for package in linked_crates()? {
        let name = format!("{} {}", text(&package["name"]), text(&package["version"]));
        let files = licence_files(Path::new(text(&package["manifest_path"])).parent().context("a crate has no folder")?, MAX_DEPTH)?;
        let note = if files.is_empty() { " (the crate has no file with this licence)" } else { "" };
        list += &format!("{name}: {}{note}\n", text(&package["license"]));
        for file in files {
            users.entry(String::from_utf8_lossy(&std::fs::read(file)?).trim().to_owned()).or_default().insert(name.clone());
        }
    }
    users.entry(read(&Path::new(COMMON).join("LGPL-2.1"))?).or_default().insert("the GNU C Library".to_owned());
    let mut sections: Vec<String> =
        users.into_iter().map(|(licence, names)| format!("\n======== {}\n\n{licence}\n", Vec::from_iter(names).join(", "))).collect();
    sections.sort();
    write(&folder.join("third-party-licences.txt"), format!("{INTRODUCTION}\n{list}{}", sections.concat()))?;
    copy(&Path::new(COMMON).join("Apache-2.0"), &folder.join("licence.txt"))
}

/// The crates of third parties that are linked into the program, sorted by name. Macros and build scripts are not linked.
fn linked_crates() -> Result<Vec<Value>> {
    let tree = ["tree", "--locked", "--package", "roadstead-cli", "--edges", "normal,no-proc-macro", "--prefix", "none"];
    let tree = output(&mut cargo(&tree))?;
    let linked: BTreeSet<(&str, &str)> =
        tree.lines().filter_map(|line| line.split_once(" v")).filter_map(|(name, rest)| Some((name, rest.split(' ').next()?))).collect();
    let platform = format!("{}-unknown-linux-gnu", std::env::consts::ARCH);
    let metadata = output(&mut cargo(&["metadata", "--locked", "--format-version", "1", "--filter-platform", &platform]))?;
    let metadata: Value = serde_json::from_str(&metadata).context("the output of cargo metadata is not JSON")?;
    let is_linked =
        |package: &&Value| !package["source"].is_null() && linked.contains(&(text(&package["name"]), text(&package["version"])));
    let mut packages: Vec<Value> = metadata["packages"].as_array().into_iter().flatten().filter(is_linked).cloned().collect();
    packages.sort_by(|one, other| text(&one["name"]).cmp(text(&other["name"])));
    Ok(packages)
}

pub(super) fn licence_files(folder: &Path, depth: usize) -> Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for path in entries(folder)? {
        let name = path.file_name().unwrap_or_default().to_string_lossy().to_ascii_uppercase();
        if path.is_dir() && depth > 1 {
            files.extend(licence_files(&path, depth - 1)?);
        } else if path.is_file() && FILE_NAMES.iter().any(|start| name.starts_with(start)) && !name.ends_with(".RS") {
            files.push(path);
        }
    }
    Ok(files)
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

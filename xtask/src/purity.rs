//! Checks that crates have only allowed dependencies, and that the source text of pure crates uses no I/O, clock or randomness.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use anyhow::{Context, Result};

use crate::command::{packages, root};
use crate::step::{Outcome, Step};

/// All allowed dependencies of the pure crates. Tests may have other dependencies. The commit that adds a dependency must give the reason.
const PURE: [(&str, &[&str]); 4] = [
    ("roadstead-core", &["arrayvec", "crc32fast", "hashbrown", "imbl", "postcard", "serde", "thiserror"]),
    ("roadstead-forecast", &["roadstead-core", "stlrs"]),
    ("roadstead-consensus", &["roadstead-core", "bytes", "postcard", "protobuf", "raft", "serde", "slog", "thiserror", "tracing"]),
    (
        "roadstead-class",
        &[
            "roadstead-core",
            "base64",
            "bcrypt",
            "blake3",
            "minijinja",
            "percent-encoding",
            "serde",
            "serde-saphyr",
            "serde_json",
            "sha2",
            "thiserror",
        ],
    ),
];

/// The crates of this workspace that each crate may depend on. Lower crates never depend on higher ones.
const DIRECTION: [(&str, &[&str]); 21] = [
    ("roadstead-core", &[]),
    ("roadstead-consensus", &["roadstead-core"]),
    ("roadstead-forecast", &["roadstead-core"]),
    ("roadstead-replay", &["roadstead-core", "roadstead-forecast"]),
    ("roadstead-api", &[]),
    ("roadstead-relay", &[]),
    ("roadstead-mover", &["roadstead-relay"]),
    ("roadstead-gate", &["roadstead-relay"]),
    ("roadstead-class", &["roadstead-core"]),
    ("roadstead-seal", &["roadstead-core"]),
    ("roadstead-wire", &["roadstead-api", "roadstead-class", "roadstead-core", "roadstead-seal"]),
    ("roadstead-client", &["roadstead-api", "roadstead-wire"]),
    ("roadstead-portal", &["roadstead-api", "roadstead-client", "roadstead-core", "roadstead-wire"]),
    ("roadstead-documents", &["roadstead-api", "roadstead-class", "roadstead-core", "roadstead-wire"]),
    (
        "roadstead-agent",
        &["roadstead-api", "roadstead-class", "roadstead-core", "roadstead-gate", "roadstead-mover", "roadstead-seal", "roadstead-wire"],
    ),
    (
        "roadstead-server",
        &[
            "roadstead-api",
            "roadstead-class",
            "roadstead-consensus",
            "roadstead-core",
            "roadstead-forecast",
            "roadstead-seal",
            "roadstead-wire",
        ],
    ),
    (
        "roadstead-controllers",
        &[
            "roadstead-agent",
            "roadstead-api",
            "roadstead-class",
            "roadstead-client",
            "roadstead-core",
            "roadstead-documents",
            "roadstead-wire",
        ],
    ),
    (
        "roadstead-cli",
        &[
            "roadstead-seal",
            "roadstead-portal",
            "roadstead-agent",
            "roadstead-api",
            "roadstead-class",
            "roadstead-client",
            "roadstead-consensus",
            "roadstead-controllers",
            "roadstead-core",
            "roadstead-documents",
            "roadstead-gate",
            "roadstead-mover",
            "roadstead-replay",
            "roadstead-server",
            "roadstead-wire",
        ],
    ),
    ("roadstead-simulations", &["roadstead-consensus", "roadstead-core"]),
    (
        "roadstead-tests",
        &[
            "roadstead-agent",
            "roadstead-api",
            "roadstead-class",
            "roadstead-cli",
            "roadstead-client",
            "roadstead-consensus",
            "roadstead-controllers",
            "roadstead-core",
            "roadstead-documents",
            "roadstead-gate",
            "roadstead-mover",
            "roadstead-replay",
            "roadstead-seal",
            "roadstead-server",
            "roadstead-wire",
        ],
    ),
    ("xtask", &[]),
];

/// Words that must not occur in the source text of the core and consensus crates, with the reason.
const FORBIDDEN: [(&str, &str); 19] = [
    ("std::fs", "files belong to the server"),
    ("std::net", "sockets belong to the server"),
    ("std::env", "configuration is an argument"),
    ("std::process", "processes belong to the server"),
    ("std::thread", "threads belong to the server"),
    ("std::time::Instant", "time is an argument"),
    ("Instant::now", "time is an argument"),
    ("SystemTime", "time is an argument"),
    ("tokio", "no async runtime"),
    ("async fn", "no async runtime"),
    (".await", "no async runtime"),
    ("rand::", "randomness comes from a seed, which is an argument"),
    ("thread_rng", "randomness comes from a seed, which is an argument"),
    ("Uuid::new", "ids are arguments"),
    ("RandomState", "the order of a map must be the same on every replica"),
    ("collections::HashMap", "the order of a map must be the same on every replica"),
    ("collections::HashSet", "the order of a set must be the same on every replica"),
    ("f32", "integers only: replicas must agree to the bit"),
    ("f64", "integers only: replicas must agree to the bit"),
];

/// The step `purity`.
pub(crate) fn check(step: &Step) -> Result<Outcome> {
    let mut problems = dependencies(&metadata()?);
    for folder in ["crates/core/src", "crates/consensus/src"] {
        scan(&root().join(folder), &mut problems)?;
    }
    problems.extend(crate::layers::check(|text| without_tests(&code_only(text)))?);
    for problem in &problems {
        step.log(problem)?;
    }
    Ok(if problems.is_empty() { Outcome::ok("") } else { Outcome::failed(format!("{} violations", problems.len())) })
}

/// The direct dependencies of each crate of this workspace, without dependencies that only tests or build scripts use.
fn metadata() -> Result<BTreeMap<String, BTreeSet<String>>> {
    let text = |value: &serde_json::Value| value.as_str().unwrap_or_default().to_owned();
    Ok(packages()?
        .iter()
        .map(|package| {
            let all = package["dependencies"].as_array().into_iter().flatten();
            (
                text(&package["name"]),
                all.filter(|dependency| dependency["kind"].is_null()).map(|dependency| text(&dependency["name"])).collect(),
            )
        })
        .collect())
}

fn dependencies(crates: &BTreeMap<String, BTreeSet<String>>) -> Vec<String> {
    let mut problems = Vec::new();
    let allowed = |table: &[(&str, &'static [&'static str])], name: &str| table.iter().find(|(own, _)| *own == name).map(|(_, list)| *list);
    for (name, used) in crates {
        if let Some(list) = allowed(&PURE, name) {
            problems.extend(
                used.iter()
                    .filter(|other| !list.contains(&other.as_str()))
                    .map(|other| format!("{name} is a pure crate and must not use {other} (see PURE in xtask/src/purity.rs)")),
            );
        }
        let Some(list) = allowed(&DIRECTION, name) else {
            problems.push(format!("{name} is not in the table DIRECTION (xtask/src/purity.rs)"));
            continue;
        };
        let ours = used.iter().filter(|other| crates.contains_key(*other));
        problems.extend(
            ours.filter(|other| !list.contains(&other.as_str()))
                .map(|other| format!("{name} must not depend on {other} (see DIRECTION in xtask/src/purity.rs)")),
        );
    }
    problems
}

fn scan(folder: &Path, problems: &mut Vec<String>) -> Result<()> {
    let mut entries: Vec<_> = std::fs::read_dir(folder)
        .and_then(|entries| entries.collect::<std::io::Result<Vec<_>>>())
        .with_context(|| format!("failed to list {}", folder.display()))?;
    entries.sort_by_key(std::fs::DirEntry::path);
    for path in entries.iter().map(std::fs::DirEntry::path) {
        // Skip tests, which may use everything.
        if path.file_stem().is_some_and(|stem| stem == "tests") {
            continue;
        }
        if path.is_dir() {
            scan(&path, problems)?;
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            let text = std::fs::read_to_string(&path).with_context(|| format!("failed to read {}", path.display()))?;
            let code = without_tests(&code_only(&text));
            for (number, line) in code.lines().enumerate() {
                for (word, why) in FORBIDDEN.iter().filter(|(word, _)| names(line, word)) {
                    problems.push(format!("{}:{}: `{word}` in a pure crate: {why}", path.display(), number + 1));
                }
            }
        }
    }
    Ok(())
}

/// Whether a line contains a word that is not part of a longer identifier.
fn names(line: &str, word: &str) -> bool {
    let is_identifier = |c: char| c.is_alphanumeric() || c == '_';
    line.match_indices(word).any(|(at, _)| {
        let before = line[..at].chars().next_back().is_some_and(is_identifier) && word.starts_with(is_identifier);
        let after = line[at + word.len()..].chars().next().is_some_and(is_identifier) && word.ends_with(is_identifier);
        !before && !after
    })
}

/// The text without comments and strings. Line numbers stay the same.
fn code_only(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    let mut rest = text;
    while let Some(c) = rest.chars().next() {
        let skipped = if rest.starts_with("//") {
            rest.find('\n').unwrap_or(rest.len())
        } else if rest.starts_with("/*") {
            rest.find("*/").map_or(rest.len(), |end| end + 2)
        } else if c == '"' {
            string_length(rest)
        } else if rest.starts_with("'\"'") || rest.starts_with("'{'") || rest.starts_with("'}'") {
            3
        } else {
            0
        };
        if skipped == 0 {
            out.push(c);
            rest = &rest[c.len_utf8()..];
        } else {
            out.extend(rest[..skipped].chars().filter(|c| *c == '\n'));
            rest = &rest[skipped..];
        }
    }
    out
}

/// The length in bytes of the string literal at the beginning of `text`.
fn string_length(text: &str) -> usize {
    let mut escaped = false;
    for (at, c) in text.char_indices().skip(1) {
        match c {
            '"' if !escaped => return at + 1,
            '\\' => escaped = !escaped,
            _ => escaped = false,
        }
    }
    text.len()
}

/// The code without items marked `#[cfg(test)]`. Line numbers stay the same.
fn without_tests(code: &str) -> String {
    const MARK: &str = "#[cfg(test)]";
    let mut out = String::with_capacity(code.len());
    let mut rest = code;
    while let Some(at) = rest.find(MARK) {
        out.push_str(&rest[..at]);
        let item = &rest[at + MARK.len()..];
        let (mut depth, mut end) = (0usize, item.len());
        for (at, c) in item.char_indices() {
            match c {
                '{' => depth += 1,
                '}' => depth = depth.saturating_sub(1),
                _ => {}
            }
            if depth == 0 && (c == ';' || c == '}') {
                end = at + 1;
                break;
            }
        }
        out.extend(item[..end].chars().filter(|c| *c == '\n'));
        rest = &item[end..];
    }
    out.push_str(rest);
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    fn found(text: &str) -> usize {
        let code = without_tests(&code_only(text));
        code.lines().flat_map(|line| FORBIDDEN.iter().filter(move |(word, _)| names(line, word))).count()
    }

    #[test]
    fn a_clock_in_code_is_found() {
        assert_eq!(found("let now = SystemTime::now();"), 1);
        assert_eq!(found("use std::collections::HashMap;"), 1);
    }

    #[test]
    fn comments_strings_and_tests_are_ignored() {
        assert_eq!(
            found("// tokio is not here\nlet a = \"std::fs \\\" tokio\";\n#[cfg(test)]\nmod tests { fn f() { rand::random() } }\n"),
            0
        );
        assert_eq!(found("#[cfg(test)]\nmod tests { fn f() {} }\nuse std::fs;"), 1);
    }

    #[test]
    fn a_forbidden_word_inside_a_longer_identifier_is_ignored() {
        assert_eq!(found("let operand::x = my_f64_ish;"), 0);
    }

    #[test]
    fn a_pure_crate_with_io_is_refused() {
        let crates = |name: &str, used: &str| BTreeMap::from([(name.to_owned(), BTreeSet::from([used.to_owned()]))]);
        assert_eq!(dependencies(&crates("roadstead-core", "tokio")).len(), 1);
        assert_eq!(dependencies(&crates("roadstead-core", "imbl")).len(), 0);
    }

    #[test]
    fn a_dependency_on_a_higher_crate_is_refused() {
        let crates = BTreeMap::from([
            ("roadstead-server".to_owned(), BTreeSet::from(["roadstead-cli".to_owned()])),
            ("roadstead-cli".to_owned(), BTreeSet::from(["roadstead-server".to_owned()])),
        ]);
        assert_eq!(dependencies(&crates).len(), 1);
    }

    #[test]
    fn what_clients_use_must_not_depend_on_the_server() {
        for name in ["roadstead-wire", "roadstead-client", "roadstead-documents", "roadstead-controllers"] {
            let server = "roadstead-server".to_owned();
            let crates = BTreeMap::from([(name.to_owned(), BTreeSet::from([server.clone()])), (server, BTreeSet::new())]);
            assert_eq!(
                dependencies(&crates),
                [format!("{name} must not depend on roadstead-server (see DIRECTION in xtask/src/purity.rs)")]
            );
        }
    }
}

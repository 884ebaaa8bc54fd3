//! Pins the texts that `apply` can store. Rejections and events enter the digest, so a reworded text makes replicas of two releases differ.
//!
//! `golden/texts.txt` lists every string in the layers that `apply` uses. The list also has texts that are only shown, because a test cannot
//! prove that `apply` never reaches them. `UPDATE_GOLDEN=1` adds new texts, and never removes one.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use proc_macro2::{TokenStream, TokenTree};

const LAYERS: [&str; 5] = ["model", "ledger", "state", "rules", "apply"];
/// The calls and attributes whose strings are never stored.
const NOT_STORED: [&str; 10] =
    ["doc", "serde", "cfg", "allow", "expect", "assert", "debug_assert", "debug_assert_eq", "unreachable", "panic"];

fn collect_files(path: &Path, texts: &mut BTreeSet<String>) {
    if path.is_dir() {
        fs::read_dir(path).expect("a folder").for_each(|entry| collect_files(&entry.expect("an entry").path(), texts));
    } else {
        let code = fs::read_to_string(path).expect("a source file");
        let without_tests = code.split("#[cfg(test)]\nmod tests").next().unwrap_or_default();
        collect(without_tests.parse().expect("Rust"), texts);
    }
}

fn collect(tokens: TokenStream, texts: &mut BTreeSet<String>) {
    let mut is_stored = true;
    for token in tokens {
        match token {
            TokenTree::Ident(name) => is_stored = !NOT_STORED.iter().any(|other| name == other),
            TokenTree::Group(group) if is_stored => collect(group.stream(), texts),
            TokenTree::Literal(literal) if is_stored => texts.extend(text_of(&literal.to_string())),
            TokenTree::Group(_) | TokenTree::Literal(_) => is_stored = true,
            TokenTree::Punct(_) => {}
        }
    }
}

/// A string literal on one line, without its quotes and without the names of its format arguments.
fn text_of(literal: &str) -> Option<String> {
    let joined: String = literal.split("\\\n").map(str::trim_start).collect();
    let mut parts = joined.strip_prefix('"')?.strip_suffix('"')?.split('{');
    let start = parts.next()?.to_owned();
    let text = parts.fold(start, |text, part| text + "{" + part.trim_start_matches(|it: char| it.is_alphanumeric() || it == '_'));
    text.contains(char::is_alphabetic).then(|| text.replace('\n', "\\n"))
}

#[test]
fn no_text_that_apply_can_store_is_reworded() {
    let (root, mut found) = (Path::new(env!("CARGO_MANIFEST_DIR")), BTreeSet::new());
    LAYERS.iter().for_each(|layer| collect_files(&root.join("src").join(layer), &mut found));
    let file = root.join("tests/golden/texts.txt");
    let mut pinned: BTreeSet<String> = fs::read_to_string(&file).expect("the pinned texts").lines().map(str::to_owned).collect();
    if std::env::var_os("UPDATE_GOLDEN").is_some() {
        pinned.extend(found.iter().cloned());
        fs::write(&file, pinned.iter().flat_map(|text| [text, "\n"]).collect::<String>()).expect("written");
    }
    let (gone, new) = (Vec::from_iter(pinned.difference(&found)), Vec::from_iter(found.difference(&pinned)));
    assert!(gone.is_empty(), "bring these texts back; remove one from texts.txt only if `apply` never returns or stores it: {gone:#?}");
    assert!(new.is_empty(), "pin these texts with UPDATE_GOLDEN=1: {new:#?}");
}

#[test]
fn layout_and_names_of_arguments_are_no_part_of_a_text() {
    let mut texts = BTreeSet::new();
    let code = "/// A comment.\nfn f() { g().expect(\"a panic\"); refuse(format!(\"{name:?} is \\\n    gone\"), 7, \": \") }";
    collect(code.parse().expect("Rust"), &mut texts);
    assert_eq!(Vec::from_iter(texts), ["{:?} is gone"]);
}

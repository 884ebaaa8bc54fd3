//! Suggestions for mistyped commands.

use std::ffi::OsString;

use clap::Command;
use clap::error::ContextKind;
use roadstead_cli::verbs;
use roadstead_cli::verbs::suggestions::suggest;

/// Words with which people ask to read something.
const READING: &str = "get list ls status show describe history explain events logs outputs top watch wait diff simulate render schema version view \
                       info inspect read cat get-contexts current-context";

/// A word with each letter left out, doubled, replaced, or swapped with the next one.
fn typos(word: &str) -> Vec<String> {
    let at = |index: usize| {
        let (head, letter, tail) = (&word[..index], &word[index..=index], &word[index + 1..]);
        let swapped = tail.split_at_checked(1).map(|(next, rest)| format!("{head}{next}{letter}{rest}"));
        let replaced = ["", "e", "k", &letter.repeat(2)].map(|new| format!("{head}{new}{tail}"));
        replaced.into_iter().chain(swapped)
    };
    (0..word.len()).flat_map(at).chain([word.to_owned()]).filter(|typo| typo.len() > 1).collect()
}

fn check(parent: &Command) {
    for typo in READING.split(' ').flat_map(typos) {
        let Some(name) = suggest(parent, &typo).filter(|_| parent.find_subcommand(&typo).is_none()) else { continue };
        let leads_on = parent.find_subcommand(name).is_some_and(Command::has_subcommands);
        assert!(READING.split(' ').any(|word| word == name) || leads_on, "`{} {typo}` suggests {name}", parent.get_name());
    }
    parent.get_subcommands().filter(|command| command.has_subcommands()).for_each(check);
}

#[test]
fn a_mistyped_reading_command_suggests_no_writing_one_at_any_level() {
    check(&verbs::command());
}

#[test]
fn the_error_names_the_command_that_was_probably_meant() {
    let tip = |line: &str| {
        let error = verbs::parse(&Vec::from_iter(line.split(' ').map(OsString::from))).expect_err("an unknown command");
        error.get(ContextKind::SuggestedSubcommand).map(ToString::to_string).unwrap_or_default()
    };
    let cases = [
        ("roadstead aply", "apply"),
        ("roadstead wach", "watch"),
        ("roadstead desc", "describe"),
        ("roadstead ls", "get"),
        ("roadstead plans", "get plans"),
        ("roadstead migration shwo a", "status"),
        ("roadstead migration abrot a", "abort"),
        ("roadstead admin members get", "list"),
        ("roadstead server status", ""),
    ];
    for (line, expected) in cases {
        assert_eq!(tip(line), expected, "{line}");
    }
}

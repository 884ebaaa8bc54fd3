//! Suggests a command for a mistyped word. People accept suggestions without reading them, so a word that may have been meant to read never
//! leads to a command that writes.

use std::ffi::OsString;

use clap::Command;
use clap::error::{ContextKind, ContextValue, ErrorKind};
use roadstead_class::closest_name;

use super::kinds::Readable;

/// The commands that change nothing, at any level. Every other command counts as writing, unless it only leads to further commands.
const READING: [&str; 21] = [
    "get",
    "list",
    "status",
    "show",
    "describe",
    "history",
    "explain",
    "events",
    "logs",
    "outputs",
    "top",
    "watch",
    "wait",
    "diff",
    "simulate",
    "render",
    "schema",
    "version",
    "view",
    "get-contexts",
    "current-context",
];
/// Words that ask for a list in other programs, and the commands that print one.
const LISTS: ([&str; 4], [&str; 3]) = (["get", "list", "ls", "ps"], ["list", "get", "show"]);
/// Words that ask for one object in other programs, and the commands that print one.
const DETAILS: ([&str; 9], [&str; 4]) =
    (["show", "status", "state", "describe", "view", "info", "inspect", "read", "cat"], ["describe", "status", "show", "list"]);

/// Replaces the suggestion in an error about an unknown command. The parser suggests any command with similar letters.
pub(super) fn revised(mut error: clap::Error, root: &Command, arguments: &[OsString]) -> clap::Error {
    let Some(ContextValue::String(word)) = error.get(ContextKind::InvalidSubcommand).cloned() else { return error };
    if error.kind() != ErrorKind::InvalidSubcommand {
        return error;
    }
    let path = arguments.iter().skip(1).take_while(|argument| **argument != *word);
    let parent = path.fold(root, |parent, name| parent.find_subcommand(name).unwrap_or(parent));
    let listing = Readable::parse(&word).ok().filter(|_| std::ptr::eq(parent, root)).map(|kind| format!("get {}", kind.plural()));
    match listing.or_else(|| suggest(parent, &word).map(str::to_owned)) {
        Some(command) => error.insert(ContextKind::SuggestedSubcommand, ContextValue::String(command)),
        None => error.remove(ContextKind::SuggestedSubcommand),
    };
    error
}

/// The subcommand of `parent` that `word` probably means.
#[must_use]
pub fn suggest<'a>(parent: &'a Command, word: &str) -> Option<&'a str> {
    let spellings = |is_wanted: fn(&Command) -> bool| {
        let commands = parent.get_subcommands().filter(move |command| !command.is_hide_set() && is_wanted(command));
        commands.flat_map(|command| command.get_all_aliases().chain([command.get_name()]))
    };
    let closest = |is_wanted| closest_name(word, spellings(is_wanted)).or_else(|| spellings(is_wanted).find(|name| name.starts_with(word)));
    let synonym = |is_meant: &dyn Fn(&[&str]) -> bool| {
        let commands: &[&'static str] = if is_meant(&LISTS.0) { &LISTS.1 } else { is_meant(&DETAILS.0).then_some(&DETAILS.1)? };
        commands.iter().copied().find(|name| parent.find_subcommand(name).is_some())
    };
    let is_like = |words: &[&str]| closest_name(word, words.iter().copied()).is_some();
    // Any two letters may be a mistyped `ls`.
    let may_read = word.len() <= 2 || is_like(&READING) || is_like(&LISTS.0) || is_like(&DETAILS.0);
    let found = synonym(&|words| words.contains(&word))
        .or_else(|| closest(|command| READING.contains(&command.get_name()) || command.has_subcommands()))
        .or_else(|| if may_read { synonym(&is_like) } else { closest(|_| true) })?;
    parent.find_subcommand(found).map(Command::get_name)
}

//! Parses kinds and names on the command line, in the notation of kubectl: `tenants`, `tenant acme`, `tenant/acme`, `cl`.

use std::ffi::OsStr;

use clap::builder::{PossibleValue, StringValueParser, TypedValueParser};
use clap::{Arg, Command};
use roadstead_class::closest_name;
use roadstead_client::Client;
use roadstead_documents::document::Kind;

use crate::connection::Connection;
use crate::failure::Failure;
use crate::output::print_note;

/// A named object, or all objects of a kind.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Target {
    /// Kind.
    pub kind: Kind,
    /// Name; `None` means all objects.
    pub name: Option<String>,
}

/// An argument parser that accepts any word, and offers the kinds for shell completion.
#[derive(Clone, Copy, Debug)]
pub struct Word;

impl TypedValueParser for Word {
    type Value = String;

    fn parse_ref(&self, command: &Command, argument: Option<&Arg>, value: &OsStr) -> Result<String, clap::Error> {
        StringValueParser::new().parse_ref(command, argument, value)
    }

    fn possible_values(&self) -> Option<Box<dyn Iterator<Item = PossibleValue> + '_>> {
        Some(Box::new(Kind::ALL.into_iter().map(|kind| PossibleValue::new(kind.plural()))))
    }
}

/// Like [`Word`], for commands that only read. These commands also accept migrations as a kind.
#[derive(Clone, Copy, Debug)]
pub struct ReadableWord;

impl TypedValueParser for ReadableWord {
    type Value = String;

    fn parse_ref(&self, command: &Command, argument: Option<&Arg>, value: &OsStr) -> Result<String, clap::Error> {
        Word.parse_ref(command, argument, value)
    }

    fn possible_values(&self) -> Option<Box<dyn Iterator<Item = PossibleValue> + '_>> {
        let kinds = Kind::ALL.into_iter().map(Kind::plural).chain(["migrations"]);
        Some(Box::new(kinds.map(PossibleValue::new)))
    }
}

/// The kinds, for messages.
const KINDS: &str = "kinds: tenants, clusters, pools, classes, windows, policy";

/// Reads a kind in its singular, plural or short form.
///
/// # Errors
/// The text is not a kind. The message lists the kinds.
pub fn kind(text: &str) -> Result<Kind, String> {
    match text.to_ascii_lowercase().as_str() {
        "tenant" | "tenants" | "t" => Ok(Kind::Tenant),
        "cluster" | "clusters" | "cl" => Ok(Kind::Cluster),
        "pool" | "pools" => Ok(Kind::Pool),
        "class" | "classes" => Ok(Kind::Class),
        "window" | "windows" | "maintenancewindow" | "maintenancewindows" => Ok(Kind::Window),
        "policy" | "policies" => Ok(Kind::Policy),
        _ => Err(match closest_name(text, Kind::ALL.map(Kind::plural)) {
            Some(similar) => format!("`{text}` is not a kind; did you mean `{similar}`? ({KINDS})"),
            None => format!("`{text}` is not a kind ({KINDS})"),
        }),
    }
}

/// Reads `KIND`, `KIND NAME...` or `KIND/NAME...`.
///
/// # Errors
/// A kind is unknown, or a name has no kind.
pub fn targets(words: &[String]) -> Result<Vec<Target>, Failure> {
    let [first, rest @ ..] = words else { return Err(Failure::usage(format!("a kind is missing ({KINDS})"))) };
    if first.contains('/') {
        return words.iter().map(|word| slashed(word)).collect();
    }
    let no_kind = |message: String| Failure::usage(message).hint("write the kind before the name, as in `tenant acme`");
    let kinds: Vec<Kind> = first.split(',').map(kind).collect::<Result<_, _>>().map_err(no_kind)?;
    if rest.is_empty() {
        return Ok(kinds.into_iter().map(|kind| Target { kind, name: None }).collect());
    }
    let [kind] = kinds[..] else { return Err(Failure::usage("names can be given for one kind only; write KIND/NAME for several")) };
    // `-o name` prints KIND/NAME, and people put its output after the kind.
    let target =
        |name: &String| slashed(name).ok().filter(|target| target.kind == kind).unwrap_or(Target { kind, name: Some(name.clone()) });
    Ok(rest.iter().map(target).collect())
}

/// The same as [`targets`], but each object must have a name.
///
/// # Errors
/// The errors of [`targets`], or a kind without a name.
pub fn named(words: &[String]) -> Result<Vec<(Kind, String)>, Failure> {
    targets(words)?
        .into_iter()
        .map(|target| match (target.kind, target.name) {
            (kind, Some(name)) => Ok((kind, name)),
            (Kind::Policy, None) => Ok((Kind::Policy, roadstead_documents::document::POLICY_NAME.to_owned())),
            (kind, None) => Err(Failure::usage(format!("name the {}, as in `{}/NAME`", kind.lower(), kind.lower()))),
        })
        .collect()
}

/// Reads the names for a command that accepts only one kind. Users can write the kind before the names or omit it. A single word is always
/// a name, because a tenant can have the name `tenant`.
///
/// # Errors
/// The errors of [`named`], or a name of another kind.
pub fn of_kind(only: Kind, words: &[String]) -> Result<Vec<String>, Failure> {
    let with_kind = words.iter().any(|word| word.contains('/')) || words.len() > 1 && kind(&words[0]).is_ok();
    if !with_kind {
        return Ok(words.to_vec());
    }
    let name = |(kind, name): (Kind, String)| {
        if kind == only {
            return Ok(name);
        }
        let only = only.lower();
        Err(Failure::usage(format!("{}/{name}: this command accepts a {only} only", kind.lower()))
            .hint(format!("write NAME or {only}/NAME")))
    };
    named(words)?.into_iter().map(name).collect()
}

/// Connects, and reads the names of tenants like [`of_kind`]. Warns if the first word is both the kind and the name of a tenant, because a
/// script that passes a list of names would leave that tenant out.
///
/// # Errors
/// The errors of [`of_kind`] and of [`Connection::connect`].
pub async fn connect_for_tenants(connection: &Connection, words: &[String]) -> Result<(Client, Vec<String>), Failure> {
    let (names, client) = (of_kind(Kind::Tenant, words)?, connection.connect()?);
    if let Some(first) = words.first().filter(|first| names.len() < words.len() && !names.contains(first))
        && client.tenant(first, false).await.is_ok()
    {
        print_note!("warning: `{first}` is read as the kind, so tenant/{first} is left out; to include it, write `tenant {first} ...`");
    }
    Ok((client, names))
}

/// The same as [`of_kind`], for a command that accepts only one name.
///
/// # Errors
/// The errors of [`of_kind`], or more than one name.
pub fn one_of_kind(only: Kind, words: &[String]) -> Result<String, Failure> {
    match &of_kind(only, words)?[..] {
        [one] => Ok(one.clone()),
        several => {
            let only = only.lower();
            Err(Failure::usage(format!("{}: this command accepts one {only}, written as NAME or {only} NAME", several.join(" "))))
        }
    }
}

fn slashed(word: &str) -> Result<Target, Failure> {
    let (before, name) =
        word.split_once('/').ok_or_else(|| Failure::usage(format!("`{word}` has no kind: write KIND/NAME for every object")))?;
    if name.is_empty() {
        return Err(Failure::usage(format!("`{word}` has no name: write KIND/NAME")));
    }
    Ok(Target { kind: kind(before).map_err(Failure::usage)?, name: Some(name.to_owned()) })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(words: &[&str]) -> Result<Vec<Target>, Failure> {
        targets(&words.iter().map(|word| (*word).to_owned()).collect::<Vec<_>>())
    }

    #[test]
    fn kinds_and_names_are_read_as_kubectl_reads_them() {
        let one = |kind, name: Option<&str>| Target { kind, name: name.map(str::to_owned) };
        assert_eq!(read(&["tenants"]).expect("kind"), [one(Kind::Tenant, None)]);
        assert_eq!(read(&["cl", "a", "b"]).expect("names"), [one(Kind::Cluster, Some("a")), one(Kind::Cluster, Some("b"))]);
        assert_eq!(read(&["pools,classes"]).expect("kinds"), [one(Kind::Pool, None), one(Kind::Class, None)]);
        assert_eq!(read(&["class/shop@1", "pool/home"]).expect("names"), [one(Kind::Class, Some("shop@1")), one(Kind::Pool, Some("home"))]);
        let tenants = |words: &[&str]| of_kind(Kind::Tenant, &words.iter().map(|word| (*word).to_owned()).collect::<Vec<_>>());
        assert_eq!(tenants(&["a", "b"]).expect("names"), ["a", "b"]);
        assert_eq!(tenants(&["tenant", "a", "b"]).expect("a kind and names"), ["a", "b"]);
        assert_eq!(tenants(&["tenant/a", "t/b"]).expect("both in one"), ["a", "b"]);
        assert_eq!(tenants(&["tenant", "tenant/a", "b"]).expect("the kind twice"), ["a", "b"]);
        assert_eq!(tenants(&["tenant"]).expect("a tenant with an odd name"), ["tenant"]);
        assert!(tenants(&["cluster", "a"]).is_err() && tenants(&["pool/a"]).is_err());
        let one = |words: &[&str]| one_of_kind(Kind::Cluster, &words.iter().map(|word| (*word).to_owned()).collect::<Vec<_>>());
        for words in [&["a"][..], &["cluster", "a"], &["cl", "a"], &["clusters/a"]] {
            assert_eq!(one(words).expect("one cluster"), "a");
        }
        assert!(one(&["a", "b"]).is_err() && one(&["cluster", "a", "b"]).is_err() && one(&["tenant", "a"]).is_err());
        for wrong in [&["pods"][..], &["tenant/"], &["tenant/a", "b"], &["pools,classes", "a"], &[]] {
            assert!(read(wrong).is_err(), "{wrong:?}");
        }
    }
}

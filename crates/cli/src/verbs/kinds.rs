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

/// A kind that `get` and `describe` accept.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Readable {
    /// A kind that `apply` and `delete` accept too.
    Document(Kind),
    Migration,
    Drain,
    Plan,
    Rollout,
    Order,
    Route,
    Secret,
    Backup,
    Spare,
    Candidate,
    Headroom,
    Forecast,
    Spend,
    Usage,
}

/// Every kind with its words: plural, singular, and further spellings.
const KINDS: [(Readable, &str, &str, &[&str]); 21] = [
    (Readable::Document(Kind::Policy), "policy", "policy", &["policies"]),
    (Readable::Document(Kind::Pool), "pools", "pool", &[]),
    (Readable::Document(Kind::Store), "stores", "store", &["backupstore", "backupstores"]),
    (Readable::Document(Kind::Class), "classes", "class", &[]),
    (Readable::Document(Kind::Cluster), "clusters", "cluster", &["cl"]),
    (Readable::Document(Kind::Window), "windows", "window", &["maintenancewindow", "maintenancewindows"]),
    (Readable::Document(Kind::Tenant), "tenants", "tenant", &["t"]),
    (Readable::Migration, "migrations", "migration", &["mig", "move", "moves"]),
    (Readable::Drain, "drains", "drain", &[]),
    (Readable::Plan, "plans", "plan", &[]),
    (Readable::Rollout, "rollouts", "rollout", &["roll-out", "roll-outs"]),
    (Readable::Order, "orders", "order", &[]),
    (Readable::Route, "routes", "route", &[]),
    (Readable::Secret, "secrets", "secret", &[]),
    (Readable::Backup, "backups", "backup", &[]),
    (Readable::Spare, "spares", "spare", &[]),
    (Readable::Candidate, "candidates", "candidate", &[]),
    (Readable::Headroom, "headroom", "headroom", &[]),
    (Readable::Forecast, "forecast", "forecast", &["forecasts"]),
    (Readable::Spend, "spend", "spend", &[]),
    (Readable::Usage, "usage", "usage", &[]),
];

impl Readable {
    /// The plurals of all kinds.
    pub fn plurals() -> impl Iterator<Item = &'static str> {
        KINDS.into_iter().map(|(_, plural, ..)| plural)
    }

    /// Reads a kind in its singular, plural or short form.
    ///
    /// # Errors
    /// The text is not a kind. The message lists the kinds.
    pub fn parse(text: &str) -> Result<Self, String> {
        let word = text.to_ascii_lowercase();
        let found = KINDS.into_iter().find(|(_, plural, singular, more)| [*plural, *singular].iter().chain(*more).any(|it| *it == word));
        found.map(|(kind, ..)| kind).ok_or_else(|| {
            let similar = closest_name(text, Self::plurals()).map(|similar| format!("; did you mean `{similar}`?")).unwrap_or_default();
            format!("`{text}` is not a kind{similar} (kinds: {})", Self::plurals().collect::<Vec<_>>().join(", "))
        })
    }

    #[must_use]
    pub fn plural(self) -> &'static str {
        self.words().0
    }

    fn words(self) -> (&'static str, &'static str) {
        let (_, plural, singular, _) = KINDS.into_iter().find(|(kind, ..)| *kind == self).expect("the table has every kind");
        (plural, singular)
    }

    /// # Errors
    /// Objects of this kind are no documents.
    pub fn document(self) -> Result<Kind, String> {
        let Self::Document(kind) = self else {
            return Err(format!("this command does not accept {} (kinds: {})", self.plural(), Kind::ALL.map(Kind::plural).join(", ")));
        };
        Ok(kind)
    }
}

/// A named object, or all objects of a kind.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Target {
    pub kind: Readable,
    /// `None` means all objects.
    pub name: Option<String>,
}

impl Target {
    /// # Errors
    /// The target has no name, and is not the only policy.
    pub fn required_name(&self) -> Result<&str, Failure> {
        let (plural, kind) = self.kind.words();
        match &self.name {
            Some(name) => Ok(name),
            None if self.kind == Readable::Document(Kind::Policy) => Ok(roadstead_documents::document::POLICY_NAME),
            None => {
                Err(Failure::usage(format!("name the {kind}, as in `{kind}/NAME`")).hint(format!("`roadstead get {plural}` lists them")))
            }
        }
    }
}

/// An argument parser that accepts any word, and offers the kinds for shell completion.
#[derive(Clone, Copy, Debug)]
pub enum Word {
    /// Offers the kinds of documents.
    Document,
    /// Offers every [`Readable`] kind, for commands that only read.
    Readable,
}

impl TypedValueParser for Word {
    type Value = String;

    fn parse_ref(&self, command: &Command, argument: Option<&Arg>, value: &OsStr) -> Result<String, clap::Error> {
        StringValueParser::new().parse_ref(command, argument, value)
    }

    fn possible_values(&self) -> Option<Box<dyn Iterator<Item = PossibleValue> + '_>> {
        match self {
            Self::Document => Some(Box::new(Kind::ALL.into_iter().map(|kind| PossibleValue::new(kind.plural())))),
            Self::Readable => Some(Box::new(Readable::plurals().map(PossibleValue::new))),
        }
    }
}

/// Reads a kind of document.
///
/// # Errors
/// The text is not such a kind. The message lists the kinds.
pub fn kind(text: &str) -> Result<Kind, String> {
    Readable::parse(text)?.document()
}

/// Reads `KIND`, `KIND NAME...` or `KIND/NAME...`.
///
/// # Errors
/// A kind is unknown, or a name has no kind.
pub fn targets(words: &[String]) -> Result<Vec<Target>, Failure> {
    let [first, rest @ ..] = words else { return Err(Failure::usage("a kind is missing")) };
    if first.contains('/') {
        return words.iter().map(|word| slashed(word)).collect();
    }
    let no_kind = |message: String| Failure::usage(message).hint("write the kind before the name, as in `tenant acme`");
    let kinds: Vec<Readable> = first.split(',').map(Readable::parse).collect::<Result<_, _>>().map_err(no_kind)?;
    if rest.is_empty() {
        return Ok(kinds.into_iter().map(|kind| Target { kind, name: None }).collect());
    }
    let [kind] = kinds[..] else { return Err(Failure::usage("names can be given for one kind only; write KIND/NAME for several")) };
    // `-o name` prints KIND/NAME, and people put its output after the kind.
    let target =
        |name: &String| slashed(name).ok().filter(|target| target.kind == kind).unwrap_or(Target { kind, name: Some(name.clone()) });
    Ok(rest.iter().map(target).collect())
}

/// The same as [`targets`], but each object must be a document and have a name.
///
/// # Errors
/// The errors of [`targets`], or a kind without a name.
pub fn named(words: &[String]) -> Result<Vec<(Kind, String)>, Failure> {
    let named = |target: Target| Ok((target.kind.document().map_err(Failure::usage)?, target.required_name()?.to_owned()));
    targets(words)?.into_iter().map(named).collect()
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
    Ok(Target { kind: Readable::parse(before).map_err(Failure::usage)?, name: Some(name.to_owned()) })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(words: &[&str]) -> Result<Vec<Target>, Failure> {
        targets(&words.iter().map(|word| (*word).to_owned()).collect::<Vec<_>>())
    }

    #[test]
    fn kinds_and_names_are_read_as_kubectl_reads_them() {
        let one = |kind, name: Option<&str>| Target { kind: Readable::Document(kind), name: name.map(str::to_owned) };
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

    #[test]
    fn every_kind_is_named_like_a_document() {
        for (kind, plural, singular, _) in KINDS {
            let named = [Target { kind, name: Some("a".to_owned()) }];
            assert_eq!(read(&[plural]).expect("a kind"), [Target { kind, name: None }]);
            assert_eq!(read(&[singular, "a"]).expect("a name"), named);
            assert_eq!(read(&[&format!("{singular}/a")]).expect("both in one"), named);
        }
        let words = ["plan".to_owned(), "a".to_owned()];
        assert_eq!(of_kind(Kind::Tenant, &words).expect("two tenants"), words);
    }
}

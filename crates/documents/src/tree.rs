//! Parses YAML to a tree of limited size and depth. Each node contains its position, so that errors can name file, line and field.
//!
//! Scalars keep their text: `version: 3.10` stays `3.10`, and a quantity never becomes a float. The tree is independent of the kinds of
//! documents; [`crate::read`] turns nodes into types.

use std::fmt;

use roadstead_class::{YamlLimits, exceeded_yaml_limit, plain_yaml_problem};
use serde::Deserialize;
use serde::de::{Deserializer, MapAccess, SeqAccess, Visitor};
use serde_saphyr::{Location, Spanned};

/// Maximum number of documents in a file. This limit and the next three limits bound the memory that a wrong file can use.
pub const MAX_DOCUMENTS: usize = 200_000;
/// Maximum number of YAML nodes in a file: 100 for each of 50,000 tenants. A node needs about 130 bytes.
pub const MAX_NODES: usize = 5_000_000;
/// Maximum number of bytes in all scalars of a file: the size limit of files.
pub const MAX_SCALAR_BYTES: usize = 256 << 20;
/// Maximum nesting of a document.
pub const MAX_DEPTH: usize = 64;
/// Maximum number of values in one document: enough for a policy with the most quotas. Each item of a `List` is a document.
pub const MAX_DOCUMENT_VALUES: usize = 1_000_000;
/// Maximum size of the keys and texts of one document, in bytes: four times the size of a request to the service.
pub const MAX_DOCUMENT_BYTES: usize = 16 << 20;

/// A position in a file. Lines and columns start at 1.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Place {
    pub line: u64,
    pub column: u64,
}

/// A value with its position.
#[derive(Clone, Debug, PartialEq)]
pub struct Node {
    /// Position.
    pub place: Place,
    pub value: Value,
}

/// A value of YAML's core schema.
#[derive(Clone, Debug, PartialEq)]
pub enum Value {
    /// `null`, `~` or an empty value.
    Null,
    /// A value that is neither a list nor a map.
    Scalar(Scalar),
    List(Vec<Node>),
    /// A map, in the order of the file.
    Map(Vec<Entry>),
}

/// A scalar: its text, and the type that YAML derives from it.
#[derive(Clone, Debug, PartialEq)]
pub struct Scalar {
    /// Text as in the file, without quotes.
    pub text: String,
    /// Type.
    pub kind: ScalarKind,
}

/// Type of a scalar.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum ScalarKind {
    Text,
    /// A whole number.
    Integer(i128),
    /// A number with a fraction or an exponent.
    Decimal(f64),
    /// `true` or `false`.
    Bool(bool),
}

/// A key of a map with its value.
#[derive(Clone, Debug, PartialEq)]
pub struct Entry {
    pub key: String,
    /// Position of the key.
    pub place: Place,
    pub value: Node,
}

impl Node {
    /// The value of `key`. `None` if this node is not a map, or does not contain `key`.
    #[must_use]
    pub fn get(&self, key: &str) -> Option<&Self> {
        match &self.value {
            Value::Map(entries) => entries.iter().find(|entry| entry.key == key).map(|entry| &entry.value),
            Value::Null | Value::Scalar(_) | Value::List(_) => None,
        }
    }

    /// Position of the value at a path as in `spec.volumes[0].size`, or of its nearest existing parent.
    #[must_use]
    pub fn place_of(&self, path: &str) -> Place {
        let mut node = self;
        for segment in path.split('.') {
            let (key, index) = match segment.split_once('[') {
                Some((key, index)) => (key, index.trim_end_matches(']').parse::<usize>().ok()),
                None => (segment, None),
            };
            let Some(inner) = node.get(key) else { break };
            node = inner;
            if let (Some(index), Value::List(items)) = (index, &node.value) {
                let Some(item) = items.get(index) else { break };
                node = item;
            }
        }
        node.place
    }

    /// The text of a scalar; `None` for other values.
    #[must_use]
    pub fn text(&self) -> Option<&str> {
        match &self.value {
            Value::Scalar(scalar) => Some(&scalar.text),
            Value::Null | Value::List(_) | Value::Map(_) => None,
        }
    }
}

/// Reads every YAML document of `source`.
///
/// # Errors
/// The text is not valid YAML, contains a duplicate key, or exceeds a limit. The error contains the position.
pub fn parse(source: &str) -> Result<Vec<Node>, (Place, String)> {
    parse_within(source, MAX_NODES)
}

fn parse_within(source: &str, max_nodes: usize) -> Result<Vec<Node>, (Place, String)> {
    let options = serde_saphyr::options! {
        budget: serde_saphyr::budget! {
            max_documents: MAX_DOCUMENTS,
            max_nodes: max_nodes,
            max_events: max_nodes * 2 + MAX_DOCUMENTS * 2,
            max_depth: MAX_DEPTH,
            max_total_scalar_bytes: MAX_SCALAR_BYTES,
            max_total_comment_bytes: MAX_SCALAR_BYTES,
        },
        strict_booleans: true,
        with_snippet: false,
    };
    let documents: Vec<Spanned<Raw>> = serde_saphyr::from_multiple_with_options(source, options).map_err(|error| {
        let place = error.location().map(place).unwrap_or_default();
        (place, plain_message(&error))
    })?;
    Ok(documents.into_iter().map(|raw| into_node(raw, source)).collect())
}

/// The parser's message without the position, which [`parse`] returns separately.
fn plain_message(error: &serde_saphyr::Error) -> String {
    let text = error.to_string();
    if let Some(limit) = exceeded_yaml_limit(&text, YamlLimits { documents: MAX_DOCUMENTS, nodes: MAX_NODES, depth: MAX_DEPTH }) {
        return limit;
    }
    let first = plain_yaml_problem(&text).or(text.lines().next()).unwrap_or("not YAML");
    let first = first.split(" at line ").next().unwrap_or(first);
    // The parser's message ends with the name of an option that would allow the input. Remove this part.
    let message = first.split(", set ").next().unwrap_or(first).trim_end_matches(':');
    let hint = HINTS.into_iter().find(|(beginning, _)| message.starts_with(beginning)).map_or("", |(_, hint)| hint);
    format!("{message}{hint}")
}

/// Beginnings of the parser's messages, each with a hint about the likely mistake.
const HINTS: [(&str, &str); 4] = [
    ("tabs disallowed", ": use spaces"),
    ("mapping values are not allowed", ": a space may be missing after a colon on this line or the line before"),
    ("simple key expected ':'", ": a space may be missing after the colon"),
    ("invalid indentation in multiline quoted", ": a quotation mark may be missing on a line before"),
];

fn place(location: Location) -> Place {
    Place { line: location.line(), column: location.column() }
}

/// A value from the parser. The parser drops the original text of numbers; [`as_written`] restores the text.
enum Raw {
    Null,
    Bool(bool),
    Integer(i128),
    Decimal(f64),
    Text(String),
    List(Vec<Spanned<Raw>>, Size),
    Map(Vec<(Spanned<String>, Spanned<Raw>)>, Size),
}

/// The contents of a list or map. They are counted while they are parsed, so that a large document is refused before it fills the memory.
#[derive(Clone, Copy, Default)]
struct Size {
    values: usize,
    bytes: usize,
}

impl Size {
    fn add<E: serde::de::Error>(&mut self, key: &str, value: &Raw) -> Result<(), E> {
        let inner = match value {
            Raw::Null | Raw::Bool(_) | Raw::Integer(_) | Raw::Decimal(_) => Self::default(),
            Raw::Text(text) => Self { values: 0, bytes: text.len() },
            // An item of a `List` has its own limits.
            Raw::Map(entries, _) if key.is_empty() && entries.iter().any(|(key, _)| key.value == "apiVersion") => Self::default(),
            Raw::List(_, size) | Raw::Map(_, size) => *size,
        };
        self.values += inner.values + 1;
        self.bytes += inner.bytes + key.len();
        if self.values > MAX_DOCUMENT_VALUES {
            return Err(E::custom(format_args!("the document is too large: at most {MAX_DOCUMENT_VALUES} values are allowed")));
        }
        if self.bytes > MAX_DOCUMENT_BYTES {
            return Err(E::custom(format_args!("the document is too large: at most {} MiB of text are allowed", MAX_DOCUMENT_BYTES >> 20)));
        }
        Ok(())
    }
}

fn into_node(raw: Spanned<Raw>, source: &str) -> Node {
    let written = || as_written(source, raw.defined);
    let value = match raw.value {
        Raw::Null => Value::Null,
        Raw::Bool(flag) => Value::Scalar(Scalar { text: flag.to_string(), kind: ScalarKind::Bool(flag) }),
        Raw::Integer(number) => {
            Value::Scalar(Scalar { text: written().unwrap_or_else(|| number.to_string()), kind: ScalarKind::Integer(number) })
        }
        Raw::Decimal(number) => {
            Value::Scalar(Scalar { text: written().unwrap_or_else(|| number.to_string()), kind: ScalarKind::Decimal(number) })
        }
        Raw::Text(text) => Value::Scalar(Scalar { text, kind: ScalarKind::Text }),
        Raw::List(items, _) => Value::List(items.into_iter().map(|item| into_node(item, source)).collect()),
        Raw::Map(entries, _) => Value::Map(
            entries
                .into_iter()
                .map(|(key, value)| Entry { place: place(key.referenced), key: key.value, value: into_node(value, source) })
                .collect(),
        ),
    };
    Node { place: place(raw.referenced), value }
}

/// The original text of an unquoted number in the file.
fn as_written(source: &str, location: Location) -> Option<String> {
    let span = location.span();
    let from = usize::try_from(span.byte_offset()?).ok()?;
    let len = usize::try_from(span.byte_len()?).ok()?;
    let text = source.get(from..from.checked_add(len)?)?.trim();
    let numeric = !text.is_empty() && text.chars().all(|c| c.is_ascii_alphanumeric() || "+-._".contains(c));
    numeric.then(|| text.to_owned())
}

impl<'de> Deserialize<'de> for Raw {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(RawVisitor)
    }
}

struct RawVisitor;

impl<'de> Visitor<'de> for RawVisitor {
    type Value = Raw;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("YAML")
    }
    fn visit_unit<E>(self) -> Result<Raw, E> {
        Ok(Raw::Null)
    }
    fn visit_none<E>(self) -> Result<Raw, E> {
        Ok(Raw::Null)
    }
    fn visit_some<D: Deserializer<'de>>(self, deserializer: D) -> Result<Raw, D::Error> {
        deserializer.deserialize_any(self)
    }
    fn visit_bool<E>(self, flag: bool) -> Result<Raw, E> {
        Ok(Raw::Bool(flag))
    }
    fn visit_i64<E>(self, number: i64) -> Result<Raw, E> {
        Ok(Raw::Integer(number.into()))
    }
    fn visit_u64<E>(self, number: u64) -> Result<Raw, E> {
        Ok(Raw::Integer(number.into()))
    }
    fn visit_i128<E>(self, number: i128) -> Result<Raw, E> {
        Ok(Raw::Integer(number))
    }
    fn visit_u128<E: serde::de::Error>(self, number: u128) -> Result<Raw, E> {
        i128::try_from(number).map(Raw::Integer).map_err(|_| E::custom("the number is too large"))
    }
    fn visit_f64<E>(self, number: f64) -> Result<Raw, E> {
        Ok(Raw::Decimal(number))
    }
    fn visit_str<E>(self, text: &str) -> Result<Raw, E> {
        Ok(Raw::Text(text.to_owned()))
    }
    fn visit_string<E>(self, text: String) -> Result<Raw, E> {
        Ok(Raw::Text(text))
    }
    fn visit_seq<A: SeqAccess<'de>>(self, mut seq: A) -> Result<Raw, A::Error> {
        let (mut items, mut size) = (Vec::new(), Size::default());
        while let Some(item) = seq.next_element::<Spanned<Raw>>()? {
            size.add::<A::Error>("", &item.value)?;
            items.push(item);
        }
        // Spare capacity would make a file of short lists and maps three times as large.
        items.shrink_to_fit();
        Ok(Raw::List(items, size))
    }
    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Raw, A::Error> {
        let (mut entries, mut size) = (Vec::new(), Size::default());
        while let Some(entry) = map.next_entry::<Spanned<String>, Spanned<Raw>>()? {
            size.add::<A::Error>(&entry.0.value, &entry.1.value)?;
            entries.push(entry);
        }
        entries.shrink_to_fit();
        Ok(Raw::Map(entries, size))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_keep_their_text() {
        let documents = parse("a: 3.10\nb: 007\nc: [1, 2.50]\nd: \"3.10\"\ne: 1e3\n").expect("yaml");
        let texts: Vec<_> = ["a", "b", "d", "e"].iter().map(|key| documents[0].get(key).and_then(Node::text).expect("scalar")).collect();
        assert_eq!(texts, ["3.10", "007", "3.10", "1e3"]);
        let Some(Node { value: Value::List(items), .. }) = documents[0].get("c") else { panic!("a list") };
        assert_eq!(items[1].text(), Some("2.50"));
    }

    #[test]
    fn positions_are_relative_to_the_file() {
        let documents = parse("# first\na: 1\n---\nb:\n  c: 2\n").expect("yaml");
        assert_eq!(documents[1].place_of("b.c").line, 5);
        assert_eq!(documents[1].place_of("b.absent"), documents[1].place_of("b"));
    }

    #[test]
    fn messages_of_the_parser_name_the_likely_mistake() {
        let message = |source: &str| parse(source).expect_err("invalid YAML").1;
        assert!(message("a:\n  b:c\n  d: e\n").ends_with("a space may be missing after a colon on this line or the line before"));
        assert!(message("a: b\nc:d\ne: f\n").ends_with("a space may be missing after the colon"));
        assert!(message("a:\n\tb: c\n").ends_with("use spaces"));
        assert!(message("a:\n  b: \"c\n  d: e\n").ends_with("a quotation mark may be missing on a line before"));
    }

    #[test]
    fn limits_of_the_parser_are_stated_in_plain_words() {
        // Documents are read on a program's main thread. Unoptimised, the deepest ones need more than the 2 MiB of a test's thread.
        let message = |source: &str| {
            let (thread, source) = (std::thread::Builder::new().stack_size(8 << 20), source.to_owned());
            thread.spawn(move || parse(&source).expect_err("beyond a limit").1).expect("a thread").join().expect("no panic")
        };
        assert!(message(&format!("{}{}", "[".repeat(70), "]".repeat(70))).contains("more than 64 levels"));
        assert!(message(&"[".repeat(10_000)).contains("more than 64 levels"));
        assert!(message(&format!("a: &a x\nb: [{}]", "*a, ".repeat(200))).contains("aliases (`*name`)"));
    }

    #[test]
    fn a_document_has_limits_but_each_item_of_a_list_has_its_own() {
        let key = |text: &str| Spanned::new(text.to_owned(), Location::UNKNOWN, Location::UNKNOWN);
        let null = || Spanned::new(Raw::Null, Location::UNKNOWN, Location::UNKNOWN);
        for half in [Size { values: MAX_DOCUMENT_VALUES / 2, bytes: 0 }, Size { values: 0, bytes: MAX_DOCUMENT_BYTES / 2 + 1 }] {
            for (first_key, fits) in [("apiVersion", true), ("other", false)] {
                let (item, mut size) = (Raw::Map(vec![(key(first_key), null())], half), Size::default());
                assert_eq!((0..2).try_for_each(|_| size.add::<serde::de::value::Error>("", &item)).is_ok(), fits, "{first_key}");
            }
        }
    }

    #[test]
    fn the_documents_of_a_file_share_its_limit_and_parsing_ends_there() {
        // Each document has ten nodes. Aliases count with what they stand for.
        for document in ["---\n[1, 2, 3, 4, 5, 6, 7, 8, 9]\n", "---\n[&a [1, 2], *a, *a]\n"] {
            assert!(parse_within(&document.repeat(7), 100).is_ok());
            let (place, message) = parse_within(&document.repeat(1000), 100).expect_err("too many nodes");
            assert!(message.contains("keys and values: split the file") && place.line <= 22, "{place:?}: {message}");
        }
    }

    #[test]
    fn a_duplicate_key_is_refused_with_its_line() {
        let (place, message) = parse("a: 1\nb: 2\na: 3\n").expect_err("twice");
        assert_eq!(place.line, 3, "{message}");
    }
}

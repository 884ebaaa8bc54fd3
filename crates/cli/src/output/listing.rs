//! What `get` prints, whatever the kind: the objects that exist in the requested format, and a failure for each name that does not.

use roadstead_documents::document::{API_VERSION, LIST_KIND};
use serde::Serialize;

use super::{Cells, Format, Table, colour, json, out, print_note, yaml};
use crate::failure::{Exit, Failure, joined};

/// An object that is a row of a table.
pub trait Row {
    const HEADINGS: &'static [&'static str];
    /// The headings that `-o wide` adds.
    const MORE_HEADINGS: &'static [&'static str] = &[];

    /// Kind and name, for `-o name`.
    fn identity(&self) -> String;
    fn cells(&self, wide: bool) -> Cells;
}

/// How objects are printed.
#[derive(Clone, Copy, Debug)]
pub struct Style {
    pub format: Format,
    pub headings: bool,
}

impl Style {
    /// Rows as a table or as names. JSON and YAML show `document` instead.
    ///
    /// # Errors
    /// Serializer errors.
    pub fn rows<R: Row>(self, rows: &[R], document: &impl Serialize) -> Result<String, Failure> {
        self.format.render(document, || self.lines(rows))
    }

    /// Rows that have a document each. JSON wraps the documents in a `List`, unless `is_single` and there is only one.
    ///
    /// # Errors
    /// Serializer errors.
    pub fn documents<R: Row, D: Serialize>(self, rows: &[R], document: impl Fn(&R) -> D, is_single: bool) -> Result<String, Failure> {
        let documents = || rows.iter().map(&document).collect::<Vec<_>>();
        match (self.format, rows) {
            (Format::Json, [one]) if is_single => json(&document(one)),
            (Format::Json, _) => json_list(&documents()),
            (Format::Yaml, _) => yaml(&documents()),
            (Format::Table | Format::Wide | Format::Name, _) => Ok(self.lines(rows)),
        }
    }

    fn lines<R: Row>(self, rows: &[R]) -> String {
        if self.format == Format::Name {
            return rows.iter().map(|row| row.identity() + "\n").collect();
        }
        let wide = self.format == Format::Wide;
        let headings = [R::HEADINGS, if wide { R::MORE_HEADINGS } else { &[] }].concat();
        let mut table = Table::new(&headings).without_headings(!self.headings);
        rows.iter().for_each(|row| table.row(row.cells(wide)));
        table.render(colour())
    }
}

/// Documents as one JSON document of the kind `List`.
pub(super) fn json_list<D: Serialize>(documents: &[D]) -> Result<String, Failure> {
    json(&serde_json::json!({ "apiVersion": API_VERSION, "kind": LIST_KIND, "items": documents }))
}

/// The objects that a command has asked for.
pub struct Found<T> {
    pub items: Vec<T>,
    /// A failure for each name that does not exist.
    pub missing: Vec<Failure>,
}

impl<T> Found<T> {
    #[must_use]
    pub fn all(items: Vec<T>) -> Self {
        Self { items, missing: Vec::new() }
    }

    /// Reads objects one by one.
    ///
    /// # Errors
    /// A read fails, and not because its object is missing.
    pub async fn each(names: &[String], read: impl AsyncFn(&str) -> Result<T, Failure>) -> Result<Self, Failure> {
        let mut found = Self::all(Vec::new());
        for name in names {
            found.add(read(name).await.map(|item| [item]))?;
        }
        Ok(found)
    }

    /// The items with these names; all items if `names` is empty.
    pub fn among(mut items: Vec<T>, kind: &str, names: &[String], name_of: impl Fn(&T) -> &str) -> Self {
        items.retain(|item| names.is_empty() || names.iter().any(|name| name == name_of(item)));
        let missing = names.iter().filter(|name| !items.iter().any(|item| name_of(item) == *name));
        let missing = missing.map(|name| Failure::new(Exit::NotFound, format!("{kind} `{name}` does not exist"))).collect();
        Self { items, missing }
    }

    /// Adds the result of a read.
    ///
    /// # Errors
    /// The read has failed, and not because its object is missing.
    pub fn add(&mut self, read: Result<impl IntoIterator<Item = T>, Failure>) -> Result<(), Failure> {
        match read {
            Ok(items) => self.items.extend(items),
            Err(failure) if failure.exit == Exit::NotFound => self.missing.push(failure),
            Err(failure) => return Err(failure),
        }
        Ok(())
    }

    /// Renders the objects that exist, even if others are missing.
    ///
    /// # Errors
    /// The errors of `render`.
    pub fn listing(self, style: Style, render: impl FnOnce(&[T]) -> Result<String, Failure>) -> Result<Listing, Failure> {
        let Self { items, missing } = self;
        Ok(match (items.is_empty(), missing.is_empty()) {
            (true, false) => Listing { missing, ..Listing::default() },
            (true, true) if style.format.is_for_people() => Listing { notes: vec!["none".to_owned()], ..Listing::default() },
            _ => Listing { text: render(&items)?, notes: Vec::new(), missing },
        })
    }
}

/// An answer that is ready to be printed.
#[derive(Debug, Default)]
pub struct Listing {
    /// For stdout.
    pub text: String,
    /// Lines for stderr.
    pub notes: Vec<String>,
    /// A failure for each name that does not exist.
    pub missing: Vec<Failure>,
}

impl Listing {
    /// # Errors
    /// Some names do not exist.
    pub fn print(self) -> Result<(), Failure> {
        out(&self.text);
        self.notes.iter().for_each(|note| print_note!("{note}"));
        self.missing.into_iter().reduce(joined).map_or(Ok(()), Err)
    }
}

//! `get --watch`: prints the list, and then every object that changes.
//!
//! The service streams the changes of most kinds of documents. Other kinds, and lists with filters that the stream lacks, are read again
//! and again, so their short-lived states may be missed.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use roadstead_api::v1;
use roadstead_client::Client;
use roadstead_client::follow::{Follow, WatchUpdate};
use roadstead_documents::document::Kind;
use roadstead_documents::object::Object;
use roadstead_documents::quantity::Span;

use super::Query;
use crate::failure::Failure;
use crate::output::objects::headings;
use crate::output::{Format, Table, colour, objects, print_note, write_stdout};
use crate::verbs::kinds::{Readable, Target};
use crate::verbs::watch::{object_of, streamed};

/// Pause between two reads of a list that has no stream.
const READ_EVERY: Duration = Duration::from_secs(1);

impl Query {
    /// Returns when stdout is closed.
    pub(super) async fn watch(&self, client: &Client, group: &[Target]) -> Result<(), Failure> {
        let kinds: Option<Vec<i32>> = group.iter().map(|target| Some(streamed(target.kind.document().ok()?)?.into())).collect();
        match kinds.filter(|_| !self.stale && self.filters.given().all(|flag| ["--owner", "--cluster"].contains(&flag))) {
            Some(kinds) => self.stream(client, group, kinds).await,
            None => self.poll(client, group).await,
        }
    }

    async fn stream(&self, client: &Client, group: &[Target], kinds: Vec<i32>) -> Result<(), Failure> {
        if group.iter().any(|target| target.name.is_some())
            && let Some(missing) = self.list(client, group).await?.missing.pop()
        {
            return Err(missing);
        }
        let (owner, cluster) = (self.filters.owner.clone().unwrap_or_default(), self.filters.cluster.clone().unwrap_or_default());
        let request = v1::WatchRequest { kinds, owner, cluster, with_initial_state: true, ..v1::WatchRequest::default() };
        let (mut follow, mut initial, mut tables) = (Follow::new(client.clone(), request), Vec::new(), self.tables(group));
        // The last row of each object. Many changes do not show in a table.
        let mut rows = BTreeMap::new();
        loop {
            let text = match follow.next().await? {
                WatchUpdate::Event(_, event) => {
                    let change = event.r#type();
                    let Some(object) = object_of(*event).filter(|object| group.iter().any(|target| selects(target, object))) else {
                        continue;
                    };
                    let row = self.style.format.is_for_people().then(|| objects::cells(&object, self.style.format == Format::Wide));
                    let is_repeated = row.is_some_and(|row| rows.insert(object.identity(), row.clone()) == Some(row));
                    match change {
                        v1::watch_event::Type::Initial => initial.push(object),
                        v1::watch_event::Type::Deleted => {
                            rows.remove(&object.identity());
                            print_note!("{} is no longer listed", object.identity());
                        }
                        _ if is_repeated || write_stdout(&self.changed(&object, &mut tables)?) => {}
                        _ => return Ok(()),
                    }
                    continue;
                }
                WatchUpdate::InitialStateRestarted => {
                    initial.clear();
                    continue;
                }
                WatchUpdate::InitialStateComplete(_) => self.first_list(std::mem::take(&mut initial), &mut tables)?,
            };
            if !write_stdout(&text) {
                return Ok(());
            }
        }
    }

    /// An empty table for each kind; no tables in the formats for programs.
    fn tables(&self, group: &[Target]) -> BTreeMap<Kind, Table> {
        let table = |kind| (kind, Table::new(&headings(kind, self.style.format == Format::Wide)).without_headings(!self.style.headings));
        group.iter().filter_map(|target| target.kind.document().ok()).filter(|_| self.style.format.is_for_people()).map(table).collect()
    }

    fn first_list(&self, mut initial: Vec<Object>, tables: &mut BTreeMap<Kind, Table>) -> Result<String, Failure> {
        initial.sort_by_cached_key(Object::identity);
        let mut text = String::new();
        for object in &initial {
            match tables.get_mut(&object.kind()) {
                Some(table) => table.row(objects::cells(object, self.style.format == Format::Wide)),
                None => text += &self.changed(object, tables)?,
            }
        }
        Ok(text + &tables.values().map(|table| table.render(colour())).collect::<Vec<_>>().join("\n"))
    }

    fn changed(&self, object: &Object, tables: &mut BTreeMap<Kind, Table>) -> Result<String, Failure> {
        match tables.get_mut(&object.kind()) {
            Some(table) => Ok(table.next_line(objects::cells(object, self.style.format == Format::Wide), colour())),
            None => {
                Ok(self.separator().to_owned()
                    + &self.style.format.render(&objects::document(object, true), || object.identity() + "\n")?)
            }
        }
    }

    async fn poll(&self, client: &Client, group: &[Target]) -> Result<(), Failure> {
        let first = self.list(client, group).await?;
        let mut before = first.text.clone();
        first.print()?;
        loop {
            tokio::time::sleep(READ_EVERY).await;
            let now = self.list(client, group).await?.text;
            let news = match self.style.format {
                Format::Json | Format::Yaml if now == before => String::new(),
                Format::Json | Format::Yaml => format!("{}{now}", self.separator()),
                Format::Table | Format::Wide | Format::Name => {
                    let has_headings = self.style.headings && self.style.format.is_for_people();
                    gone(&before, &now, has_headings).iter().for_each(|name| print_note!("{name} is no longer listed"));
                    new_lines(&before, &now)
                }
            };
            if !write_stdout(&news) {
                return Ok(());
            }
            before = now;
        }
    }

    fn separator(&self) -> &'static str {
        if self.style.format == Format::Yaml { "---\n" } else { "" }
    }
}

/// Whether a target names an object. The name of a class without a version names all its versions.
fn selects(target: &Target, object: &Object) -> bool {
    let identity = object.identity();
    let own = identity.split_once('/').map_or("", |(_, name)| name);
    let is_named = |name: &str| own == name || own.split('@').next() == Some(name);
    target.kind == Readable::Document(object.kind()) && target.name.as_deref().is_none_or(is_named)
}

/// The lines of a table that an earlier table did not have, whatever the widths of their columns and the time that a wait has lasted.
fn new_lines(before: &str, now: &str) -> String {
    fn words(line: &str) -> Vec<&str> {
        line.split_whitespace().filter(|word| !is_end_of_wait(word)).collect()
    }
    let known: BTreeSet<Vec<&str>> = before.lines().map(words).collect();
    now.lines().filter(|line| !known.contains(&words(line))).map(|line| format!("{line}\n")).collect()
}

/// Whether a word is the time in `(for 1m5s)`.
fn is_end_of_wait(word: &str) -> bool {
    word.strip_suffix(')').is_some_and(|time| Span::parse(time).is_ok())
}

/// The names in the first column that a later table no longer has.
fn gone(before: &str, now: &str, has_headings: bool) -> Vec<String> {
    let names = |table: &str| -> BTreeSet<String> {
        let rows = table.lines().skip(has_headings.into()).take_while(|line| !line.is_empty());
        rows.filter_map(|line| line.split_whitespace().next().map(str::to_owned)).collect()
    };
    names(before).difference(&names(now)).cloned().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_rows_that_differ_are_printed_again() {
        let (before, now) =
            ("NAME  STATE\na     Running\nb     Done\nc     Done\n", "NAME    STATE\na       Done\nb       Done\nlonger  Queued\n");
        assert_eq!(new_lines(before, now), "a       Done\nlonger  Queued\n");
        assert_eq!(new_lines("a  waits (for 9s)  1\n", "a  waits (for 10s)  1\n"), "");
        assert_eq!(gone(before, now, true), ["c"]);
        assert_eq!(gone(before, "", true), ["a", "b", "c"]);
    }
}

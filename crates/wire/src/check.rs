//! Checks the fields of a request. All violations of one request are reported together, each with the path of its field.

use std::collections::BTreeMap;
use std::fmt;

use prost_types::{Duration, Timestamp as WireTimestamp};
use roadstead_api::v1;
use roadstead_core::model::{Epoch, Incarnation, MAX_QUANTITY, Millis, Name, NameError, Owner, Revision, TenantId, Timestamp};

use crate::errors::{ApiError, MAX_VIOLATIONS, Violation};

/// The path of a field, as references on the stack. Only the paths of invalid fields are formatted.
#[derive(Clone, Copy, Debug)]
pub enum At<'a> {
    /// A field of the request.
    Top(&'a str),
    /// A field of another field.
    Field(&'a At<'a>, &'a str),
    /// An element of a list.
    Item(&'a At<'a>, usize),
    /// An entry of a map.
    Key(&'a At<'a>, &'a str),
}

impl At<'_> {
    /// The path of a field within this field.
    #[must_use]
    pub fn field<'b>(&'b self, name: &'b str) -> At<'b> {
        At::Field(self, name)
    }

    /// The path of an element of this list.
    #[must_use]
    pub fn item(&self, index: usize) -> At<'_> {
        At::Item(self, index)
    }

    /// The path of an entry of this map.
    #[must_use]
    pub fn key<'b>(&'b self, key: &'b str) -> At<'b> {
        At::Key(self, key)
    }
}

impl fmt::Display for At<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Top(name) => f.write_str(name),
            Self::Field(parent, name) => write!(f, "{parent}.{name}"),
            Self::Item(parent, index) => write!(f, "{parent}[{index}]"),
            Self::Key(parent, key) => write!(f, "{parent}[{key:?}]"),
        }
    }
}

/// The most characters of a caller's text that error messages repeat.
const EXCERPT_CHARS: usize = 64;

/// Shortens a text for an error message.
#[must_use]
pub fn excerpt(text: &str) -> String {
    text.chars().take(EXCERPT_CHARS).collect()
}

/// Collects the violations of one request. A method that returns `None` has recorded a violation.
#[derive(Debug, Default)]
pub struct Check {
    violations: Vec<Violation>,
    more: usize,
}

impl Check {
    /// Runs `read`, which checks all fields of a request.
    ///
    /// # Errors
    /// All violations together.
    pub fn all<T>(read: impl FnOnce(&mut Self) -> Option<T>) -> Result<T, ApiError> {
        let mut check = Self::default();
        let value = read(&mut check);
        check.finish(value)
    }

    /// Records a violation. Always returns `None`, so that the caller can return the result.
    pub fn refuse<T>(&mut self, at: At<'_>, problem: impl fmt::Display) -> Option<T> {
        if self.violations.len() < MAX_VIOLATIONS {
            self.violations.push(Violation { field: at.to_string(), problem: problem.to_string() });
        } else {
            self.more += 1;
        }
        None
    }

    /// Returns the value if there are no violations.
    ///
    /// # Errors
    /// All violations together.
    pub fn finish<T>(mut self, value: Option<T>) -> Result<T, ApiError> {
        if let (true, Some(last)) = (self.more > 0, self.violations.last_mut()) {
            last.problem = format!("{} (and {} more violations)", last.problem, self.more);
        }
        match value {
            Some(value) if self.violations.is_empty() => Ok(value),
            _ => Err(ApiError::fields(self.violations)),
        }
    }

    /// Records the error of `result` as a violation.
    pub fn accept<T>(&mut self, at: At<'_>, result: Result<T, impl fmt::Display>) -> Option<T> {
        result.map_or_else(|problem| self.refuse(at, problem), Some)
    }

    /// Refuses a field with more than `max` bytes, items or entries, as `unit` says.
    pub fn at_most(&mut self, at: At<'_>, count: usize, max: usize, unit: &str) -> Option<()> {
        if count > max { self.refuse(at, format_args!("has {count} {unit}; the maximum is {max}")) } else { Some(()) }
    }

    /// A name, which is a DNS label.
    pub fn name(&mut self, at: At<'_>, text: &str) -> Option<Name> {
        Name::new(text).map_err(|error| self.refuse_name(at, text, &error)).ok()
    }

    /// A name that may be empty.
    pub fn optional_name(&mut self, at: At<'_>, text: &str) -> Option<Option<Name>> {
        if text.is_empty() { Some(None) } else { self.name(at, text).map(Some) }
    }

    pub fn owner(&mut self, at: At<'_>, text: &str) -> Option<Owner> {
        Owner::new(text).map_err(|error| self.refuse_name(at, text, &error)).ok()
    }

    fn refuse_name(&mut self, at: At<'_>, text: &str, error: &NameError) {
        let _: Option<()> = match error {
            NameError::Empty | NameError::TooLong { .. } => self.refuse(at, error),
            NameError::Character { .. } => self.refuse(at, format_args!("{text:?}: {error}")),
        };
    }

    /// A text of 0 to `max` bytes without control characters.
    pub fn text(&mut self, at: At<'_>, text: &str, max: usize) -> Option<String> {
        self.at_most(at, text.len(), max, "bytes")?;
        if let Some(position) = text.find(char::is_control) {
            return self.refuse(at, format_args!("contains a control character at byte {position}, which is not allowed"));
        }
        Some(text.to_owned())
    }

    /// Like [`Self::text`], but refuses an empty text.
    pub fn nonempty_text(&mut self, at: At<'_>, text: &str, max: usize) -> Option<String> {
        if text.is_empty() { self.refuse(at, "must not be empty") } else { self.text(at, text, max) }
    }

    /// A list of at most `max_items` different texts, each with 1 to `max_len` bytes.
    pub fn texts(&mut self, at: At<'_>, texts: &[String], max_items: usize, max_len: usize) -> Option<Vec<String>> {
        self.list(at, texts, max_items, |check, at, text| check.nonempty_text(at, text, max_len))
    }

    /// Converts a list of at most `max` distinct items.
    pub fn list<S, T: PartialEq>(
        &mut self,
        at: At<'_>,
        items: &[S],
        max: usize,
        mut convert: impl FnMut(&mut Self, At<'_>, &S) -> Option<T>,
    ) -> Option<Vec<T>> {
        self.at_most(at, items.len(), max, "items")?;
        let mut all = Vec::with_capacity(items.len());
        let mut valid = true;
        for (index, item) in items.iter().enumerate() {
            match convert(self, at.item(index), item) {
                Some(item) if all.contains(&item) => {
                    valid = false;
                    let _: Option<()> = self.refuse(at.item(index), "is listed twice");
                }
                Some(item) => all.push(item),
                None => valid = false,
            }
        }
        valid.then_some(all)
    }

    /// Converts all entries of a map, including those after an invalid entry.
    pub fn entries<V, T, C: FromIterator<T>>(
        &mut self,
        at: At<'_>,
        map: &BTreeMap<String, V>,
        mut convert: impl FnMut(&mut Self, At<'_>, &str, &V) -> Option<T>,
    ) -> Option<C> {
        let all: Vec<T> = map.iter().filter_map(|(key, value)| convert(self, at.key(&excerpt(key)), key, value)).collect();
        (all.len() == map.len()).then(|| all.into_iter().collect())
    }

    /// A number from `least` to `most`, including both.
    pub fn within<N: PartialOrd + fmt::Display + Copy>(&mut self, at: At<'_>, number: N, least: N, most: N) -> Option<N> {
        if number < least || number > most {
            return self.refuse(at, format_args!("is {number}; it must be from {least} to {most}"));
        }
        Some(number)
    }

    /// The amount of a resource.
    pub fn quantity(&mut self, at: At<'_>, number: u64) -> Option<u64> {
        self.within(at, number, 0, MAX_QUANTITY)
    }

    /// A field that must be set.
    pub fn required<'m, M>(&mut self, at: At<'_>, message: Option<&'m M>) -> Option<&'m M> {
        message.or_else(|| self.refuse(at, "must be given"))
    }

    /// Converts a field that may be left out.
    pub fn optional<M, T>(
        &mut self,
        at: At<'_>,
        wire: Option<M>,
        convert: impl FnOnce(&mut Self, At<'_>, M) -> Option<T>,
    ) -> Option<Option<T>> {
        match wire {
            None => Some(None),
            Some(wire) => convert(self, at, wire).map(Some),
        }
    }

    /// The value of an enum. Numbers that this version does not know are refused.
    pub fn known<E: TryFrom<i32>>(&mut self, at: At<'_>, number: i32) -> Option<E> {
        match E::try_from(number) {
            Ok(value) => Some(value),
            Err(_) => self.refuse(at, format_args!("{number} is not a value that this server knows")),
        }
    }

    pub fn revision(&mut self, at: At<'_>, wire: &v1::Revision) -> Option<Revision> {
        match u16::try_from(wire.incarnation) {
            Ok(incarnation) => Some(Revision { incarnation: Incarnation(incarnation), index: wire.index }),
            Err(_) => self.refuse(at.field("incarnation"), format_args!("is {}; the maximum is {}", wire.incarnation, u16::MAX)),
        }
    }

    /// A revision that may be left out.
    pub fn optional_revision(&mut self, at: At<'_>, wire: Option<&v1::Revision>) -> Option<Option<Revision>> {
        self.optional(at, wire, Self::revision)
    }

    /// The field `expected_revision` of a change, which may be left out.
    pub fn expected_revision(&mut self, wire: Option<&v1::Revision>) -> Option<Option<Revision>> {
        self.optional_revision(At::Top("expected_revision"), wire)
    }

    pub fn tenant_uid(&mut self, at: At<'_>, text: &str) -> Option<TenantId> {
        let strict = text.len() == 16 && text.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'));
        match u64::from_str_radix(text, 16) {
            Ok(number) if strict => Some(TenantId(number)),
            Ok(_) | Err(_) => {
                self.refuse(at, format_args!("{:?} is not the uid of a tenant, which has 16 digits of 0-9 and a-f", excerpt(text)))
            }
        }
    }

    /// The fields `uid` and `epoch`, with which agents name a tenant.
    pub fn tenant_and_epoch(&mut self, at: At<'_>, uid: &str, epoch: Option<&v1::Revision>) -> Option<(TenantId, Epoch)> {
        let id = self.tenant_uid(at.field("uid"), uid);
        let epoch = self.required(at.field("epoch"), epoch)?;
        id.zip(self.revision(at.field("epoch"), epoch))
    }

    /// A point in time since 1970, truncated to milliseconds.
    pub fn timestamp(&mut self, at: At<'_>, wire: &WireTimestamp) -> Option<Timestamp> {
        match millis(wire.seconds, wire.nanos) {
            Some(ms) => Some(Timestamp(ms)),
            None => self.refuse(at, "must be a time between the years 1970 and 9999"),
        }
    }

    /// A duration from 0 to `most`, truncated to milliseconds.
    pub fn duration(&mut self, at: At<'_>, wire: &Duration, most: Millis) -> Option<Millis> {
        match millis(wire.seconds, wire.nanos) {
            Some(ms) if ms <= most.0 => Some(Millis(ms)),
            _ => self.refuse(at, format_args!("must be a duration from 0 to {} s", most.0 / 1000)),
        }
    }

    /// A duration that may be left out.
    pub fn optional_duration(&mut self, at: At<'_>, wire: Option<&Duration>, most: Millis) -> Option<Option<Millis>> {
        self.optional(at, wire, |check, at, wire| check.duration(at, wire, most))
    }
}

/// The last second of the year 9999, which is the maximum of protobuf's timestamps.
const LAST_SECOND: i64 = 253_402_300_799;

fn millis(seconds: i64, nanos: i32) -> Option<u64> {
    let (seconds, nanos) = (u64::try_from(seconds).ok()?, u64::try_from(nanos).ok()?);
    (seconds <= LAST_SECOND.unsigned_abs() && nanos < 1_000_000_000).then_some(seconds * 1000 + nanos / 1_000_000)
}

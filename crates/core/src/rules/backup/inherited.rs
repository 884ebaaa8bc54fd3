//! The backups that a tenant made before its return from a store.
//!
//! Such a tenant never writes to its old repository, because the original may still run in another fleet. Its new repository has a name
//! with the same key, and therefore the same password. So every cluster that can open the new repository can also read the old one.

use crate::model::backup::{Backups, Point};
use crate::model::{Name, Revision, Timestamp};

/// Keeps the names of two returns from the same future date apart.
const SPREAD_MS: u64 = 5_000;

/// The part of a repository's name or location from which its password is derived.
#[must_use]
pub fn key_of(repository: &str) -> &str {
    repository.rsplit(['.', '/']).next().unwrap_or(repository)
}

/// The name of the repository that continues `old`. The time keeps the repositories of several returns apart. It follows the
/// date of the `restored` backup even if a clock is wrong, so that later backups in `old` can be told apart.
pub(crate) fn continuation(old: &str, restored: Timestamp, tenant: &Name, now: Timestamp) -> String {
    let time = if now >= restored { now.0 } else { restored.0.saturating_add(restored.since(now).0 % SPREAD_MS) };
    format!("{tenant}.{time}.{}", key_of(old))
}

/// When a repository began to continue another one; `None` for a tenant's first repository.
#[must_use]
pub fn continues_since(repository: &str) -> Option<Timestamp> {
    let [_, time, _] = repository.split('.').collect::<Vec<_>>()[..] else { return None };
    time.parse().ok().map(Timestamp)
}

impl Backups {
    /// The names of the earlier repositories that the password of the present one opens, the latest first.
    pub fn inherited(&self) -> impl Iterator<Item = &str> {
        let key = self.repository.as_ref().map(|own| key_of(&own.name));
        self.extras.earlier.iter().filter(move |location| Some(key_of(location)) == key).filter_map(|location| location.rsplit('/').next())
    }

    /// Whether a backup is in one of [`Self::inherited`].
    #[must_use]
    pub fn inherits(&self, point: &Point) -> bool {
        point.revision == Revision::default() && self.inherited().next().is_some()
    }
}

impl Point {
    /// Its revision may be from another fleet, so an inherited backup gets the oldest one. Only its time identifies it.
    #[must_use]
    pub fn as_inherited(&self) -> Self {
        Self { revision: Revision::default(), ..self.clone() }
    }
}

//! Direct reads that confirm what the watches show. Watches may lag far behind, so the agent reads an object itself before it reports the
//! object as gone or lost. This file holds the results; `feed::lookups` sends the requests.

use std::collections::HashMap;
use std::time::Duration;

use roadstead_core::model::TenantId;
use tokio::time::Instant;

use crate::kube::object::LiveObject;

/// The value of [`Lookup::kind`] in lookups for pods (see [`Lookup::pods`]).
pub(crate) const POD: &str = "Pod";
/// How long the result of a lookup is valid. A comparison that has used the result stays valid until something changes in the tenant's
/// namespace.
pub(crate) const RESULT_VALID: Duration = Duration::from_secs(20);
/// How long the agent trusts a lookup that found a stopped tenant's namespace absent. Any watch event in that namespace invalidates the
/// result earlier. The time is much longer than the interval at which all tenants are observed. Otherwise, each observation of such a
/// tenant would need a request.
pub(crate) const NO_NAMESPACE_VALID: Duration = Duration::from_secs(600);

/// An object to read from the API server.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Lookup {
    /// The tenant to compare again when the result is known.
    pub(crate) tenant: TenantId,
    /// The namespace of the object; empty if the object is a Namespace.
    pub(crate) namespace: String,
    /// A kind of the core group.
    pub(crate) kind: &'static str,
    pub(crate) name: String,
}

impl Lookup {
    /// Returns a lookup that checks whether a namespace has any pods. The watch of pods may lag far behind the watches of workloads.
    pub(crate) fn pods(tenant: TenantId, namespace: &str) -> Self {
        Self { tenant, namespace: namespace.to_owned(), kind: POD, name: String::new() }
    }

    /// Describes the running lookup, for operators.
    pub(crate) fn progress(&self) -> String {
        if self.kind == POD {
            "checking whether it still has pods".to_owned()
        } else {
            format!("checking whether {}/{} exists", self.kind, self.name)
        }
    }

    fn key(&self) -> Key {
        (self.namespace.clone(), self.name.clone())
    }
}

/// How a lookup's result compares with what the watch shows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Confirmed {
    /// Result and watch agree: the same version exists, or the object does not exist.
    AsSeen,
    /// The object exists, but the watch does not show it.
    Unseen,
    /// There is no valid result, or the object has changed since the lookup.
    NotYet,
}

/// Namespace and name.
type Key = (String, String);

#[derive(Clone, Copy, Debug)]
struct Found {
    at: Instant,
    /// `None` if the object does not exist.
    version: Option<u64>,
}

/// Results by kind.
#[derive(Debug, Default)]
pub(crate) struct LookupResults(HashMap<&'static str, HashMap<Key, Found>>);

impl LookupResults {
    /// Compares the result of a lookup with the object that the watch shows. Ignores a result that is older than `valid`.
    pub(crate) fn confirm(&self, lookup: &Lookup, seen: Option<&LiveObject>, valid: Duration) -> Confirmed {
        let found = self.0.get(lookup.kind).and_then(|results| results.get(&lookup.key())).filter(|found| found.at.elapsed() < valid);
        match (found, seen) {
            (Some(Found { version: None, .. }), None) => Confirmed::AsSeen,
            (Some(Found { version: Some(version), .. }), Some(live)) if *version == live.version => Confirmed::AsSeen,
            (Some(Found { version: Some(_), .. }), None) => Confirmed::Unseen,
            (Some(_) | None, _) => Confirmed::NotYet,
        }
    }

    /// Stores a result. Drops all results for the same kind that are older than `valid`.
    pub(super) fn insert(&mut self, lookup: &Lookup, version: Option<u64>, valid: Duration) {
        let results = self.0.entry(lookup.kind).or_default();
        results.retain(|_, found| found.at.elapsed() < valid);
        results.insert(lookup.key(), Found { at: Instant::now(), version });
    }

    /// Drops the result for an object, because a watch has reported something newer.
    pub(super) fn forget(&mut self, kind: &str, namespace: Option<&str>, name: &str) {
        if let Some(results) = self.0.get_mut(kind) {
            results.remove(&(namespace.unwrap_or_default().to_owned(), name.to_owned()));
        }
    }
}

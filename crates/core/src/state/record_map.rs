//! The map for one kind of record.
//!
//! The values are stored without their type. The code of a persistent tree is large, and is thus compiled once for each type of key,
//! not once for each of the dozens of kinds of records.

use std::any::Any;
use std::borrow::Borrow;
use std::fmt::Debug;
use std::marker::PhantomData;
use std::ops::RangeInclusive;
use std::sync::Arc;

use super::digest_map::{DigestMap, Digested};

const TYPED: &str = "a map contains only values of its own type";

pub(crate) trait Record<K>: Digested<K> + Any + Debug + Send + Sync {
    /// The entry as snapshots store it.
    fn encode(&self, key: &K) -> Vec<u8>;
}

/// Iterators are sorted by key. A clone shares all entries.
#[derive(Clone, Debug)]
pub(crate) struct RecordMap<K: Ord, V> {
    entries: DigestMap<K, Arc<dyn Record<K>>>,
    value: PhantomData<V>,
}

impl<K: Ord, V> Default for RecordMap<K, V> {
    fn default() -> Self {
        Self { entries: DigestMap::default(), value: PhantomData }
    }
}

impl<K: Ord + Clone + 'static, V: Record<K>> RecordMap<K, V> {
    pub(crate) fn len(&self) -> usize {
        self.entries.len()
    }

    pub(crate) fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        self.entries.get(key).map(Self::typed)
    }

    /// A value that stays valid while the state changes.
    pub(crate) fn shared(&self, key: &K) -> Option<Arc<V>> {
        let value: Arc<dyn Any + Send + Sync> = self.entries.get(key)?.clone();
        Some(value.downcast().expect(TYPED))
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&K, &V)> {
        self.entries.iter().map(|(key, value)| (key, Self::typed(value)))
    }

    pub(crate) fn between(&self, keys: RangeInclusive<K>) -> impl Iterator<Item = (&K, &V)> {
        self.entries.between(keys).map(|(key, value)| (key, Self::typed(value)))
    }

    pub(crate) fn values(&self) -> impl Iterator<Item = &V> {
        self.entries.values().map(Self::typed)
    }

    pub(crate) fn insert(&mut self, key: K, value: impl Into<Arc<V>>) {
        let value: Arc<V> = value.into();
        self.entries.insert(key, value);
    }

    /// Returns whether the key had an entry.
    pub(crate) fn remove(&mut self, key: &K) -> bool {
        self.entries.remove(key).is_some()
    }

    /// Stores a value, or removes the entry.
    pub(crate) fn set(&mut self, key: K, value: Option<impl Into<Arc<V>>>) {
        match value {
            Some(value) => self.insert(key, value),
            None => _ = self.remove(&key),
        }
    }

    pub(super) fn untyped(&self) -> &DigestMap<K, Arc<dyn Record<K>>> {
        &self.entries
    }

    fn typed(value: &Arc<dyn Record<K>>) -> &V {
        let value: &dyn Any = &**value;
        value.downcast_ref().expect(TYPED)
    }
}

/// What the state needs to know about a map of any type.
pub(super) trait AnyMap: Sync {
    fn digest(&self) -> u64;
    fn has_right_digest(&self) -> bool;
    fn encoded(&self) -> Box<dyn Iterator<Item = Vec<u8>> + Send + '_>;
}

impl<K: Ord + Clone + Send + Sync + 'static> AnyMap for DigestMap<K, Arc<dyn Record<K>>> {
    fn digest(&self) -> u64 {
        Self::digest(self)
    }

    fn has_right_digest(&self) -> bool {
        Self::has_right_digest(self)
    }

    fn encoded(&self) -> Box<dyn Iterator<Item = Vec<u8>> + Send + '_> {
        Box::new(self.iter().map(|(key, value)| value.encode(key)))
    }
}

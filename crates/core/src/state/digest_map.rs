//! A persistent map with a digest of its entries. After a change, only the digest of the changed entry is computed again.
//!
//! Three tables have their own digests instead: tenants and request ids, which may have millions of entries (see `sorted`), and classes,
//! whose entries also count tenants.

use std::borrow::Borrow;
use std::fmt;
use std::sync::Arc;

use imbl::OrdMap;

/// A value whose entry in a [`DigestMap`] has a digest.
pub(crate) trait Digested<K> {
    /// The digest of the entry with this key and value. Equal on every replica and in every version.
    fn digest(&self, key: &K) -> u64;
}

impl<K, V: Digested<K> + ?Sized> Digested<K> for Arc<V> {
    fn digest(&self, key: &K) -> u64 {
        V::digest(self, key)
    }
}

/// The map. Its digest is the wrapping sum of the digests of all entries, so it does not depend on the order of changes. A clone shares all
/// entries.
#[derive(Clone)]
pub(crate) struct DigestMap<K, V> {
    entries: OrdMap<K, V>,
    digest: u64,
}

impl<K, V> Default for DigestMap<K, V> {
    fn default() -> Self {
        Self { entries: OrdMap::new(), digest: 0 }
    }
}

impl<K: Ord + fmt::Debug, V: fmt::Debug> fmt::Debug for DigestMap<K, V> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.entries.fmt(out)
    }
}

impl<K: Ord + Clone, V: Digested<K> + Clone> DigestMap<K, V> {
    pub(crate) fn len(&self) -> usize {
        self.entries.len()
    }

    pub(crate) fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        self.entries.get(key)
    }

    /// All entries, sorted by key.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (&K, &V)> {
        self.entries.iter()
    }

    /// The entries whose keys are in a range, sorted by key.
    pub(crate) fn between(&self, keys: std::ops::RangeInclusive<K>) -> impl Iterator<Item = (&K, &V)> {
        self.entries.range(keys)
    }

    /// All values, sorted by key.
    pub(crate) fn values(&self) -> impl Iterator<Item = &V> {
        self.entries.values()
    }

    /// Adds an entry, or replaces the value of its key. Returns the replaced value.
    pub(crate) fn insert(&mut self, key: K, value: V) -> Option<V> {
        self.digest = self.digest.wrapping_add(value.digest(&key));
        let before = self.entries.insert(key.clone(), value);
        if let Some(before) = &before {
            self.digest = self.digest.wrapping_sub(before.digest(&key));
        }
        before
    }

    /// Removes an entry. Returns its value.
    pub(crate) fn remove(&mut self, key: &K) -> Option<V> {
        let before = self.entries.remove(key)?;
        self.digest = self.digest.wrapping_sub(before.digest(key));
        Some(before)
    }

    pub(crate) fn digest(&self) -> u64 {
        self.digest
    }

    /// Whether the stored digest equals the digest that is computed again from all entries.
    pub(crate) fn has_right_digest(&self) -> bool {
        self.digest == self.entries.iter().map(|(key, value)| value.digest(key)).fold(0, u64::wrapping_add)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    impl Digested<u8> for u64 {
        fn digest(&self, key: &u8) -> u64 {
            u64::from(*key) << 32 | self
        }
    }

    #[test]
    fn the_digest_depends_only_on_the_entries() {
        let (mut straight, mut other) = (DigestMap::<u8, u64>::default(), DigestMap::default());
        straight.insert(1, 10);
        straight.insert(2, 20);
        assert_eq!(other.insert(2, 7), None);
        assert_eq!(other.insert(2, 20), Some(7));
        other.insert(3, 30);
        other.insert(1, 10);
        assert_ne!(other.digest(), straight.digest());
        assert_eq!((other.remove(&3), other.remove(&3)), (Some(30), None));
        assert_eq!(other.digest(), straight.digest());
        assert!(other.has_right_digest());
    }
}

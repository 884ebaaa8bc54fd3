//! Stores each name once, and refers to the name by a number. Also records which objects of a kind the last list contained.

use std::collections::HashMap;
use std::hash::Hash;
use std::ops::{Index, IndexMut};

/// Values by name, with reference counts. The number of an unused slot is used again for another name.
#[derive(Debug, Default)]
pub(super) struct Slots<T> {
    by_name: HashMap<Box<str>, u32>,
    slots: Vec<Slot<T>>,
    free: Vec<u32>,
}

#[derive(Debug)]
struct Slot<T> {
    name: Box<str>,
    references: u32,
    value: T,
}

impl<T: Default> Slots<T> {
    /// Returns the number of a name, and adds a reference. Creates the slot if necessary.
    pub(super) fn acquire(&mut self, name: &str) -> u32 {
        if let Some(&number) = self.by_name.get(name) {
            self.slots[number as usize].references += 1;
            return number;
        }
        let slot = Slot { name: name.into(), references: 1, value: T::default() };
        let number = if let Some(number) = self.free.pop() {
            self.slots[number as usize] = slot;
            number
        } else {
            self.slots.push(slot);
            u32::try_from(self.slots.len() - 1).expect("etcd holds fewer than 2^32 objects")
        };
        self.by_name.insert(name.into(), number);
        number
    }

    /// Removes a reference.
    pub(super) fn release(&mut self, number: u32) {
        let slot = &mut self.slots[number as usize];
        slot.references -= 1;
        if slot.references == 0 {
            self.by_name.remove(&slot.name);
            slot.name = Box::default();
            slot.value = T::default();
            self.free.push(number);
        }
    }

    /// Returns the number of references to a slot.
    pub(super) fn references(&self, number: u32) -> u32 {
        self.slots[number as usize].references
    }

    /// All slots with references.
    pub(super) fn iter(&self) -> impl Iterator<Item = (&str, &T)> {
        self.slots.iter().filter(|slot| slot.references > 0).map(|slot| (&*slot.name, &slot.value))
    }
}

impl<T> Index<u32> for Slots<T> {
    type Output = T;

    fn index(&self, number: u32) -> &T {
        &self.slots[number as usize].value
    }
}

impl<T> IndexMut<u32> for Slots<T> {
    fn index_mut(&mut self, number: u32) -> &mut T {
        &mut self.slots[number as usize].value
    }
}

/// The objects of a kind. Each object has the number of the last list that contained it.
#[derive(Debug)]
pub(crate) struct Listed<K, V> {
    kept: HashMap<K, (V, u32)>,
    round: u32,
    complete: bool,
}

impl<K, V> Default for Listed<K, V> {
    fn default() -> Self {
        Self { kept: HashMap::new(), round: 0, complete: false }
    }
}

impl<K: Hash + Eq + Clone, V> Listed<K, V> {
    /// Begins a list. [`Self::done`] returns the objects that the list did not contain.
    pub(super) fn begin(&mut self) {
        self.round = self.round.wrapping_add(1);
    }

    /// Ends the list, and returns the objects that the list did not contain.
    pub(super) fn done(&mut self) -> Vec<K> {
        self.complete = true;
        self.kept.iter().filter(|(_, (_, seen))| *seen != self.round).map(|(key, _)| key.clone()).collect()
    }

    /// Whether at least one list has ended.
    pub(super) fn complete(&self) -> bool {
        self.complete
    }

    /// Marks the kind as completely listed, even though the cluster has returned no list.
    pub(super) fn set_complete(&mut self) {
        self.complete = true;
    }

    pub(super) fn insert(&mut self, key: K, value: V) {
        self.kept.insert(key, (value, self.round));
    }

    pub(super) fn remove(&mut self, key: &K) -> Option<V> {
        self.kept.remove(key).map(|(value, _)| value)
    }

    pub(super) fn values(&self) -> impl Iterator<Item = &V> {
        self.kept.values().map(|(value, _)| value)
    }

    pub(super) fn iter_mut(&mut self) -> impl Iterator<Item = (&K, &mut V)> {
        self.kept.iter_mut().map(|(key, (value, _))| (key, value))
    }

    pub(super) fn values_mut(&mut self) -> impl Iterator<Item = &mut V> {
        self.kept.values_mut().map(|(value, _)| value)
    }
}

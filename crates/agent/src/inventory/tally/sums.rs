//! Amounts of all resources, added up without overflow.

use std::collections::BTreeMap;

use roadstead_core::model::{Bytes, MAX_QUANTITY, Millicores, PodSize, RESOURCE_COUNT, Resources};

/// Sums by resource. With 128 bits, no sum over the objects of a cluster can overflow.
pub(super) type Sums = [u128; RESOURCE_COUNT];

pub(super) fn narrowed(sums: Sums) -> Resources {
    Resources::from_array(sums.map(|sum| u64::try_from(sum).unwrap_or(MAX_QUANTITY).min(MAX_QUANTITY)))
}

/// What a pod adds to the sums.
pub(super) fn share(size: PodSize) -> Sums {
    let PodSize { cpu: Millicores(cpu), memory: Bytes(memory) } = size;
    [cpu.into(), memory.into(), 1, 0, 0]
}

/// Raises or lowers the count of `key` by one. A key whose count is zero is removed.
pub(super) fn count_key<K: Ord + Clone>(counts: &mut BTreeMap<K, u32>, key: K, adds: bool) {
    let count = counts.entry(key.clone()).or_default();
    *count = if adds { *count + 1 } else { *count - 1 };
    if *count == 0 {
        counts.remove(&key);
    }
}

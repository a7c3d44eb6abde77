//! Storing a small key and its value in one allocation.
//!
//! A shared [`Bytes`] normally has two allocations: its bytes and a reference count. An entry would
//! have four, and a look-up would miss the processor's cache at each. A packed entry has one.

use bytes::Bytes;

use super::LocalState;
use crate::api::{Config, Policy};

/// The most bytes of a key and a value that are packed.
const MAX_PACKED_BYTES: usize = 248;

/// Returns whether a replica packs its entries.
///
/// Only a last-writer-wins cell has a single value. Replicas without storage usually run in one
/// process, where they already share their values.
pub(super) const fn packs<P: Policy>(config: &Config) -> bool {
    P::BY_TIME && config.durable
}

impl<P: Policy> LocalState<P> {
    /// Returns an entry that was read from storage, in the form in which to keep it.
    pub(crate) fn restored_entry(&self, key: &[u8], cell: P::Cell) -> (Bytes, P::Cell) {
        let key = Bytes::copy_from_slice(key);
        if self.is_packing {
            pack::<P>(&key, &cell)
        } else {
            (key, cell)
        }
    }

    /// Packs the entry of `key`, which has just changed.
    pub(super) fn pack(&mut self, key: &Bytes) {
        if self.is_packing {
            self.replica.reallocate(key, pack::<P>);
        }
    }
}

/// Returns an equal key and cell. The key no longer shares memory with an earlier value.
fn pack<P: Policy>(key: &Bytes, cell: &P::Cell) -> (Bytes, P::Cell) {
    let mut packed = None;
    let cell = P::map_values(cell.clone(), &mut |value| match concatenate(key, &value)
        .filter(|_| packed.is_none())
    {
        Some(mut both) => {
            packed = Some(both.split_to(key.len()));
            both
        }
        None => value,
    });
    let key = packed
        .or_else(|| concatenate(key, &[]))
        .unwrap_or_else(|| key.clone());
    (key, cell)
}

/// Copies both slices into one allocation with their reference count, unless they are too long.
fn concatenate(key: &[u8], value: &[u8]) -> Option<Bytes> {
    fn inline<const N: usize>(key: &[u8], value: &[u8]) -> Bytes {
        let mut array = [0; N];
        let length = key.len() + value.len();
        array[..key.len()].copy_from_slice(key);
        array[key.len()..length].copy_from_slice(value);
        let mut bytes = Bytes::from_owner(array);
        bytes.truncate(length);
        bytes
    }
    // With the reference count, these are the size classes of common allocators.
    let inline = match key.len() + value.len() {
        0..=24 => inline::<24>,
        25..=40 => inline::<40>,
        41..=56 => inline::<56>,
        57..=72 => inline::<72>,
        73..=88 => inline::<88>,
        89..=104 => inline::<104>,
        105..=120 => inline::<120>,
        121..=152 => inline::<152>,
        153..=184 => inline::<184>,
        185..=216 => inline::<216>,
        217..=MAX_PACKED_BYTES => inline::<MAX_PACKED_BYTES>,
        _ => return None,
    };
    Some(inline(key, value))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::{Lww, StoredCell};
    use crdt::causal::Dot;
    use crdt::{ReplicaId, Timestamp};

    fn cell(value: Option<Vec<u8>>) -> StoredCell {
        let dot = Dot::new(ReplicaId(1), 1);
        StoredCell::entry(dot, Timestamp(1), value.map(Bytes::from))
    }

    #[test]
    fn packed_entry_is_equal_and_is_contiguous_if_it_is_small() {
        for key_bytes in [0, 1, 16, MAX_PACKED_BYTES, MAX_PACKED_BYTES + 1] {
            for value_bytes in 0..300 {
                let key: Bytes = (0..key_bytes).map(|at| at as u8).collect();
                let cell = cell(Some((0..value_bytes).map(|at| !(at as u8)).collect()));
                let packed = pack::<Lww>(&key, &cell);
                assert_eq!(packed, (key, cell));
                let value = packed.1.value().expect("a value");
                if key_bytes > 0 && value_bytes > 0 && key_bytes + value_bytes <= MAX_PACKED_BYTES {
                    assert_eq!(packed.0.as_ptr_range().end, value.as_ptr());
                }
            }
        }
    }

    #[test]
    fn key_does_not_keep_a_value_that_a_tombstone_or_a_large_value_has_replaced() {
        let (key, _) = pack::<Lww>(&Bytes::from("key"), &cell(Some(vec![1; 100])));
        for later in [None, Some(vec![1; 1_000])] {
            assert_ne!(pack::<Lww>(&key, &cell(later)).0.as_ptr(), key.as_ptr());
        }
    }
}

//! A checksum of a replica's live entries.

use bytes::Bytes;
use crdt::causal::Cell;
use crdt::store::CausalMap;
use serde::Serialize;
use twox_hash::XxHash3_128;

/// Computes a 128-bit checksum of the live entries of `map`, including their dots.
///
/// Replicas with the same live entries have the same checksum. Tombstones are excluded, because
/// replicas remove them at different times.
///
/// The checksum is the wrapping sum of one hash per entry. It is therefore independent of entry
/// order, and the checksums of disjoint parts of the key space can be added.
///
/// The hash is XXH3-128 with seed 0 over the key length (8 bytes, little-endian), the key, and the
/// cell encoded with postcard. Equal cells have equal encodings. This definition is stable across
/// releases.
///
/// Takes time linear in the number of entries.
pub fn checksum<C: Cell + Serialize>(map: &CausalMap<Bytes, C>) -> u128 {
    checksum_of(map.visible())
}

/// Computes the [checksum](checksum()) of a map whose live entries are `entries`.
///
/// # Panics
/// Panics if postcard cannot encode a cell.
pub fn checksum_of<'a, C: Serialize + 'a>(
    entries: impl IntoIterator<Item = (&'a Bytes, &'a C)>,
) -> u128 {
    entries.into_iter().fold(0, |sum: u128, (key, cell)| {
        let mut buffer = Vec::from((key.len() as u64).to_le_bytes());
        buffer.extend_from_slice(key);
        let buffer = postcard::to_extend(cell, buffer).expect("cells serialise into memory");
        sum.wrapping_add(XxHash3_128::oneshot(&buffer))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::StoredCell;
    use crdt::store::{LwwEntry, MapReplica};
    use crdt::{ReplicaId, Timestamp};

    fn write(
        replica: &mut MapReplica<Bytes, StoredCell>,
        key: &'static str,
        value: Option<&'static str>,
    ) {
        let timestamp = Timestamp(replica.own_counter() + 1);
        let value = value.map(|v| Bytes::from_static(v.as_bytes()));
        let _written = replica.write(Bytes::from_static(key.as_bytes()), |cell, dot| {
            cell.write(LwwEntry {
                dot,
                timestamp,
                value,
            });
        });
    }

    #[test]
    fn the_checksum_is_frozen_and_skips_tombstones() {
        let mut replica = MapReplica::new(ReplicaId(1));
        assert_eq!(checksum(replica.map()), 0);
        write(&mut replica, "a", Some("1"));
        write(&mut replica, "b", Some("2"));
        assert_eq!(
            checksum(replica.map()),
            22_823_291_546_007_474_817_627_116_453_896_880_883
        );
        let before = checksum(replica.map());
        write(&mut replica, "c", None);
        assert_eq!(checksum(replica.map()), before);
        write(&mut replica, "b", Some("3"));
        assert_ne!(checksum(replica.map()), before);
    }
}

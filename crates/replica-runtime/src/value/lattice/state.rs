//! How a lattice is stored under a key.
//!
//! The key holds whole encoded states as siblings, and its value is their join. An update replaces the
//! states that it has read with its new state. A delete removes everything that it has seen. The
//! protocol only compares bytes, so a faulty `join` cannot corrupt its metadata.
//!
//! # Replica IDs
//!
//! Counters and causal types need an ID with this invariant: *a value that is changed under an ID
//! includes all earlier changes under that ID*. A fixed ID per node would break it. After a delete the
//! node would count from zero again, and a concurrent update could bring back its old, higher count and
//! hide the new increments.
//!
//! A node therefore draws a random ID and stores it with its first update, as a [`Writer`]. It reuses
//! the ID only while a read finds that writer. This keeps the invariant:
//!
//! - The node's read includes all its earlier writes of the same [epoch](Writer::epoch).
//! - An update never removes a writer, and its state includes the states that it replaces.
//! - A delete that has seen a change under an ID has also seen that ID's writer, and removes it.

use bytes::Bytes;
use crdt::causal::{CausalContext, Cell as _, DotFun, DotStore as _};
use crdt::{Edit, Lattice, MvCell, ReplicaId};
use replica::api::Floor;
use replica::{CausalWrite, Command, MultiValue, Policy as _, RequestError};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::node::Error;
use crate::system::random;
use crate::value::fields::check_kept;
use crate::value::{decode, encode, encode_checked};

/// The concurrent states of a key, and the replica IDs that are in use for it.
pub(super) type Cell = (MvCell<Bytes>, DotFun<Writer>);

/// The approximate encoded size of a [`Writer`] with its dot.
const WRITER_BYTES: usize = 32;

/// A replica ID that one node uses for one key.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Writer {
    /// A period in which the node's reads include all its writes. For a replica of the key, this is one
    /// incarnation within one start of the node.
    epoch: u64,
    id: ReplicaId,
}

/// A write to a key that holds a lattice.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum LatticeWrite {
    /// Replaces the states in the write's context, and adds a writer if there is one.
    Put(Bytes, Option<Writer>),
    /// Removes the states and the writers in the write's context.
    Delete,
}

impl CausalWrite for LatticeWrite {
    type Store = Cell;
    const LIMITS_WRITE_SIZE: bool = false;

    fn apply(&self, cell: &mut Edit<'_, Cell>) -> bool {
        match self {
            Self::Put(state, writer) => {
                cell.first().set(state.clone());
                if let Some(writer) = writer {
                    cell.second().add(*writer);
                }
            }
            Self::Delete => {
                cell.first().unset();
                cell.second().clear();
            }
        }
        true
    }

    fn size(&self) -> usize {
        match self {
            Self::Put(state, _) => state.len(),
            Self::Delete => 0,
        }
    }

    fn is_removal(&self) -> bool {
        *self == Self::Delete
    }

    fn weight((states, writers): &Cell) -> usize {
        MultiValue::weight(states) + writers.len() * WRITER_BYTES
    }
}

/// Returns the join of a key's states, or `None` if it has none.
pub(super) fn value<L: Lattice + DeserializeOwned>((states, _): &Cell) -> Result<Option<L>, Error> {
    let mut states = states.values().map(decode::<L>);
    let first = states.next().transpose()?;
    first
        .map(|first| states.try_fold(first, |joined, state| Ok(joined.joined(&state?))))
        .transpose()
}

/// The result of the read that precedes a write, and that write so far.
pub(super) struct Read {
    pub(super) max_value_bytes: usize,
    pub(super) drops_unknown_fields: bool,
    pub(super) key: Bytes,
    pub(super) cell: Cell,
    pub(super) seen: Floor,
    pub(super) epoch: u64,
    pub(super) write: Option<LatticeWrite>,
}

/// A write, and the writes that its coordinator must have received first.
pub(super) struct Plan {
    pub(super) command: Command<LatticeWrite>,
    pub(super) floor: Floor,
}

impl Read {
    pub(super) fn update<L: Lattice + Serialize + DeserializeOwned, R>(
        &mut self,
        change: impl FnOnce(&mut L) -> Result<R, Error>,
    ) -> Result<R, Error> {
        self.put(None, |_, _| false, change)
    }

    /// `is_removal` gets the old and the new value, and exempts the update from the size limit.
    pub(super) fn update_as<L: Lattice + Serialize + DeserializeOwned, R>(
        &mut self,
        is_removal: fn(&L, &L) -> bool,
        change: impl FnOnce(&mut L, ReplicaId) -> Result<R, Error>,
    ) -> Result<R, Error> {
        let epoch = self.epoch;
        let added = match &self.write {
            Some(LatticeWrite::Put(_, writer)) => writer.as_ref(),
            _ => None,
        };
        let stored = self
            .cell
            .1
            .values()
            .chain(added)
            .find(|writer| writer.epoch == epoch)
            .copied();
        let writer = stored.unwrap_or_else(|| Writer {
            epoch,
            id: ReplicaId(random()),
        });
        self.put(stored.is_none().then_some(writer), is_removal, |value| {
            change(value, writer.id)
        })
    }

    /// Deletes what the read has found. No update may precede or follow this.
    pub(super) fn delete(&mut self) {
        self.write = Some(LatticeWrite::Delete);
    }

    pub(super) fn into_plan(self) -> Plan {
        let found = self.cell.dots().collect();
        match self.write {
            // The whole context also covers writers that another delete has removed from the read.
            Some(LatticeWrite::Delete) => plan(self.key, LatticeWrite::Delete, self.seen.context),
            Some(put) => plan(self.key, put, found),
            None => {
                // A delete that has seen nothing changes nothing. Like any write, it completes once
                // enough replicas have the states in its floor.
                let mut confirm = plan(self.key, LatticeWrite::Delete, CausalContext::default());
                confirm.floor.context = found;
                confirm
            }
        }
    }

    fn put<L: Lattice + Serialize + DeserializeOwned, R>(
        &mut self,
        writer: Option<Writer>,
        is_removal: fn(&L, &L) -> bool,
        change: impl FnOnce(&mut L) -> Result<R, Error>,
    ) -> Result<R, Error> {
        let (before, writer): (L, _) = match &self.write {
            Some(LatticeWrite::Put(state, added)) => (decode(state)?, writer.or(*added)),
            _ => (value(&self.cell)?.unwrap_or_default(), writer),
        };
        let mut after = before.clone();
        let result = change(&mut after)?;
        if after == before {
            return Ok(result);
        }
        let checks_fields = self.write.is_none() && !self.drops_unknown_fields;
        for state in self.cell.0.values().filter(|_| checks_fields) {
            match self.cell.0.sibling_count() {
                1 => check_kept(state, &encode(&before)?)?,
                _ => check_kept(state, &encode(&decode::<L>(state)?)?)?,
            }
        }
        if after.clone().joined(&before) != after {
            return Err(Error::NotMonotonic);
        }
        let (state, decoded) = encode_checked(&after)?;
        if decoded != after {
            return Err(Error::Encode("decoding it gives a different value".into()));
        }
        // Concurrent updates can merge beyond the limit, and such a value must be able to shrink.
        let size = state.len();
        let limit = self.max_value_bytes;
        if size > limit && !is_removal(&before, &after) && size > encode(&before)?.len() {
            return Err(RequestError::ValueTooLarge { size, limit }.into());
        }
        self.write = Some(LatticeWrite::Put(state, writer));
        Ok(result)
    }
}

fn plan(key: Bytes, write: LatticeWrite, context: CausalContext) -> Plan {
    let floor = Floor {
        context: context.clone(),
        ..Floor::default()
    };
    Plan {
        command: Command::Write {
            key,
            write,
            context: Some(context),
        },
        floor,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::value::encode;
    use crdt::causal::Dot;
    use std::collections::BTreeMap;

    #[test]
    fn stored_state_keeps_its_bytes() {
        let state = encode(&BTreeMap::from([("a", 1)])).expect("a map encodes");
        let dot = |counter| Dot::new(ReplicaId(1), counter);
        let writer = Writer {
            epoch: 5,
            id: ReplicaId(6),
        };
        let cell: Cell = (
            [(dot(1), state.clone())].into_iter().collect(),
            [(dot(2), writer)].into_iter().collect(),
        );
        let bytes = postcard::to_stdvec(&(
            cell,
            LatticeWrite::Put(state, Some(writer)),
            LatticeWrite::Delete,
        ));
        let cell = b"\x01\x01\x01\x04\xa1aa\x01\x01\x01\x02\x05\x06";
        let writes = b"\x00\x04\xa1aa\x01\x01\x05\x06\x01";
        assert_eq!(bytes.expect("it encodes"), [&cell[..], writes].concat());
    }
}

//! The requests of the sibling store, and its vector clocks.
//!
//! A dot gives the writing node's entry of a clock. The causal context cannot give the other
//! entries, because all keys share it. Each stored value therefore starts with the join of the
//! clocks that it replaced, in postcard format.

use bytes::Bytes;
use crdt::MvCell;
use crdt::causal::Dot;
use replica::api::{Floor, MAX_NODES, SiblingWrite, node_of};
use replica::{Level, MultiValue, RequestError};
use std::collections::BTreeMap;
use std::sync::Arc;

use super::Sibling;
use crate::node::updates::{Draft, Turn, update};
use crate::node::{Builder, Call, Context, Error, Node, key as to_key};
use crate::value::write_after;

/// The non-zero entries of a vector clock, by node ID.
type Clock = BTreeMap<u32, usize>;

/// An upper bound on the encoded size of a [`Clock`].
const CLOCK_BYTES: usize = 16 * MAX_NODES as usize;

pub(super) fn preset(builder: Builder) -> Builder {
    builder.for_sibling_store().configure(|config| {
        config.max_value_bytes = config.max_value_bytes.saturating_add(CLOCK_BYTES);
    })
}

impl Node<Sibling> {
    /// Reads all concurrent values of a key, with their vector clocks.
    ///
    /// All returned clocks have the same length. They have an entry for every node up to the
    /// highest ID with a non-zero entry. In a cluster that does not use gossip, they also have an
    /// entry for every founding node.
    pub fn get<'a>(&self, key: impl AsRef<[u8]>) -> Call<'a, Vec<(Bytes, Vec<usize>)>> {
        let config = &self.engine.config;
        let founders = config.gossip.as_ref().map_or(config.nodes, |_| 0);
        let get = self.read_cell(key, move |cell| {
            let versions = versions(&cell)?;
            let writers = versions.iter().flat_map(|(_, clock)| clock.keys().copied());
            let nodes = writers.fold(founders, u32::max).min(MAX_NODES);
            let dense = |(value, clock): (Bytes, Clock)| {
                let entries = (1..=nodes).map(|node| clock.get(&node).copied().unwrap_or(0));
                (value, entries.collect())
            };
            Ok(versions.into_iter().map(dense).collect())
        });
        get.level(Level::One)
    }

    /// Reads the key at the call's consistency level, and replaces the values found with `value`.
    /// Concurrent writes are kept.
    pub fn put<'a>(&self, key: impl AsRef<[u8]>, value: impl Into<Bytes>) -> Call<'a, ()> {
        self.overwrite(key, Some(value.into()))
    }

    /// Reads the key at the call's consistency level, and deletes the values found. Concurrent
    /// writes are kept.
    pub fn delete<'a>(&self, key: impl AsRef<[u8]>) -> Call<'a, ()> {
        self.overwrite(key, None)
    }

    fn overwrite<'a>(&self, key: impl AsRef<[u8]>, value: Option<Bytes>) -> Call<'a, ()> {
        let key = to_key(key);
        let overwrite = Call::new(&self.engine, true, |call| async move {
            let size = value.as_ref().map_or(0, Bytes::len);
            let limit = call.engine.config.max_value_bytes - CLOCK_BYTES;
            if size > limit {
                return Err(RequestError::ValueTooLarge { size, limit }.into());
            }
            // A vector clock cannot show two writes of one node as concurrent.
            let change = |draft: &mut Overwrite| {
                draft.value.clone_from(&value);
                Ok(())
            };
            update(call, key, value.is_some(), change).await
        });
        overwrite.level(Level::One)
    }
}

/// What a read has found, and the value that replaces it.
struct Overwrite {
    key: Bytes,
    cell: MvCell<Bytes>,
    seen: Floor,
    value: Option<Bytes>,
}

impl Draft for Overwrite {
    type Policy = MultiValue;

    async fn read(call: &mut Context<'_, MultiValue>, key: Bytes) -> Result<Self, Error> {
        let (cell, seen) = call.read(key.clone(), &Floor::default()).await?;
        Ok(Self {
            key,
            cell,
            seen,
            value: None,
        })
    }

    async fn write(
        self,
        call: &mut Context<'_, MultiValue>,
        _turn: Arc<Turn>,
    ) -> Result<Option<Self>, Error> {
        let write = match self.value {
            Some(value) => SiblingWrite::Put(successor(&self.cell, &value)?),
            None => SiblingWrite::Delete,
        };
        write_after(call, self.key, self.seen, write).await?;
        Ok(None)
    }
}

fn versions(cell: &MvCell<Bytes>) -> Result<Vec<(Bytes, Clock)>, Error> {
    let version = |(dot, stored): (Dot, &Bytes)| {
        let parts = postcard::take_from_bytes::<Clock>(stored);
        let (mut clock, value) = parts.map_err(|error| Error::Decode(error.to_string()))?;
        let counter = usize::try_from(dot.counter).unwrap_or(usize::MAX);
        // A new incarnation counts from 1, but its write must dominate the values that it replaced.
        let own = clock.entry(node_of(dot.replica).0).or_default();
        *own = counter.max(own.saturating_add(1));
        Ok((stored.slice_ref(value), clock))
    };
    cell.siblings().map(version).collect()
}

/// Returns the stored form of a value that replaces all values in `cell`.
fn successor(cell: &MvCell<Bytes>, value: &[u8]) -> Result<Bytes, Error> {
    let mut joined = Clock::new();
    for (node, counter) in versions(cell)?.into_iter().flat_map(|(_, clock)| clock) {
        let entry = joined.entry(node).or_default();
        *entry = counter.max(*entry);
    }
    let clock = postcard::to_stdvec(&joined).expect("plain data serialises");
    Ok([&clock[..], value].concat().into())
}

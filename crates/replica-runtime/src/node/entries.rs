//! Reading all keys with a prefix from this node's own copy.

use bytes::Bytes;
use crdt::store::CausalMap;
use replica::{Policy, RequestError};
use std::borrow::Cow;
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::time::{self, Instant};

use super::engine::FIRST_PAUSE;
use super::machine::Single;
use super::{Engine, Error, Node, Value, key};
use crate::host::{Inspection, Mailbox};
use crate::net::BoxFuture;

/// A value type whose keys each have one value that a [watch](Node::watch) can show.
///
/// [`Item`](Self::Item) is what the type's `get` returns for a key with a value. For `Siblings` it is the
/// list of values, and for `Table` all entries of a partition key.
pub trait Readable: Value {
    /// The value of one key.
    type Item;

    /// Decodes a cell that has a value.
    #[doc(hidden)]
    fn read(cell: &<Self::Policy as Policy>::Cell) -> Result<Option<Self::Item>, Error>;
}

/// The results of reading several values. One that cannot be decoded hides no other.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Entries<K, T> {
    /// The values with their keys or members, in ascending order of those.
    pub values: Vec<(K, T)>,
    /// The keys or members whose values cannot be decoded, each with the reason.
    pub errors: Vec<(K, Error)>,
}

impl<K, T> FromIterator<(K, Result<T, Error>)> for Entries<K, T> {
    fn from_iter<I: IntoIterator<Item = (K, Result<T, Error>)>>(results: I) -> Self {
        let mut values = Vec::new();
        let mut errors = Vec::new();
        for (key, result) in results {
            match result {
                Ok(value) => values.push((key, value)),
                Err(error) => errors.push((key, error)),
            }
        }
        Self { values, errors }
    }
}

/// Snapshots of the partitions that a node replicates.
pub(super) struct Snapshots<P: Policy> {
    maps: Vec<CausalMap<Bytes, P::Cell>>,
    /// Whether those are all partitions.
    pub(super) is_complete: bool,
}

impl<V: Value> Node<V> {
    /// Returns the keys with the given prefix that hold a value on this node, in ascending order.
    ///
    /// The node does not contact its peers, so the list can lack recent keys. In a sharded cluster it
    /// has only the keys that this node replicates.
    ///
    /// # Errors
    /// Fails if the node is not serving.
    pub async fn local_keys(&self, prefix: impl AsRef<[u8]>) -> Result<Vec<Bytes>, Error> {
        let prefix = key(prefix);
        let snapshots = self.engine.snapshots().await?;
        let unix_ms = self.engine.unix_ms();
        let cells = snapshots.cells(&prefix).into_iter();
        let live = cells.filter(|(_, cell)| value_at::<V::Policy>(cell, unix_ms).is_some());
        Ok(live.map(|(key, _)| key.clone()).collect())
    }
}

impl<V: Readable> Node<V> {
    /// Returns the keys of [`local_keys`](Self::local_keys) with their values.
    ///
    /// # Errors
    /// Fails if the node is not serving.
    #[doc(alias = "scan", alias = "iter")]
    pub async fn local_entries(
        &self,
        prefix: impl AsRef<[u8]>,
    ) -> Result<Entries<Bytes, V::Item>, Error> {
        let prefix = key(prefix);
        let snapshots = self.engine.snapshots().await?;
        let unix_ms = self.engine.unix_ms();
        let read = |(key, cell): (&Bytes, _)| {
            let item = V::read(&*value_at::<V::Policy>(cell, unix_ms)?).transpose()?;
            Some((key.clone(), item))
        };
        Ok(snapshots
            .cells(&prefix)
            .into_iter()
            .filter_map(read)
            .collect())
    }
}

impl<P: Policy> Snapshots<P> {
    /// Returns the cells of the keys with `prefix`, in ascending order.
    pub(super) fn cells(&self, prefix: &Bytes) -> Vec<(&Bytes, &P::Cell)> {
        let of_maps = self.maps.iter().flat_map(|map| {
            let from_prefix = map.range::<Bytes, _>(prefix..);
            from_prefix.take_while(|(key, _)| key.starts_with(prefix))
        });
        let mut cells: Vec<_> = of_maps.collect();
        cells.sort_unstable_by_key(|(key, _)| *key);
        cells
    }
}

impl<P: Policy> Engine<P> {
    /// Takes snapshots of the committed data. Waits while a layout change moves a partition.
    pub(super) async fn snapshots(&self) -> Result<Snapshots<P>, Error> {
        let timeout = Duration::from_millis(self.config.request_timeout_ms);
        let started = Instant::now();
        loop {
            let taken = self.list(|machine| {
                let partitions = machine.node.partitions();
                let maps: Vec<_> = partitions.map(|(_, it)| it.replica().snapshot()).collect();
                let is_complete = maps.len() == machine.node.placement().partitions().count();
                Snapshots { maps, is_complete }
            });
            match taken.await {
                Err(Error::Request(RequestError::Moving { .. })) if started.elapsed() < timeout => {
                    time::sleep(FIRST_PAUSE).await;
                }
                result => return result,
            }
        }
    }

    /// Reads the committed data, if the node serves and can tell which values have expired.
    pub(super) async fn list<T: Send + 'static>(
        &self,
        read: impl FnOnce(&Single<P>) -> T + Send + 'static,
    ) -> Result<T, Error> {
        let (reply, listed) = oneshot::channel();
        let inspection = move |machine: &Single<P>| {
            let mut partitions = machine.node.partitions();
            let checked = partitions.try_for_each(|(_, it)| it.check_listing());
            let _cancelled = reply.send(checked.map(|()| read(machine)));
        };
        Self::inspect(self.mailbox()?, Box::new(inspection)).await;
        let stall = || self.control()?.disk_stall();
        let listed = listed
            .await
            .map_err(|_| stall().map_or(Error::Stopped, Error::from))?;
        Ok(listed?)
    }

    #[inline(never)] // See `compiling`.
    pub(super) fn inspect(
        mailbox: &Mailbox<Single<P>>,
        read: Inspection<Single<P>>,
    ) -> BoxFuture<'_, Option<()>> {
        Box::pin(mailbox.inspect(read))
    }
}

/// Returns what a read at the time `unix_ms` finds in `cell`, or `None` if that is no value.
pub(super) fn value_at<P: Policy>(cell: &P::Cell, unix_ms: u64) -> Option<Cow<'_, P::Cell>> {
    let cell = match P::deadline(cell) {
        Some(deadline) if deadline <= unix_ms => Cow::Owned(P::as_of(cell, unix_ms)),
        _ => Cow::Borrowed(cell),
    };
    (!P::is_deleted(&cell)).then_some(cell)
}

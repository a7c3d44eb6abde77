//! Reads a node's keyspaces without depending on their policies.

use bytes::Bytes;
use crdt::{Cut, Interval};
use replica::{Level, Node, PartitionId, RequestError, Status, checksum};
use replica_runtime::host::Keyspace;
use std::cmp::Reverse;
use std::collections::BinaryHeap;

use crate::backend::explanation::KeyExplanation;
use crate::model::policies::StorePolicy;
use crate::model::store::{Contents, ScannedKey, ScannedPage, Space, StoreAnswer, StoreRequest};

/// The most keys, including deleted ones, that one page of a scan examines. The node is blocked
/// meanwhile.
const MAX_LOOKED_AT: usize = 10_000;

/// The local replica of both keyspaces.
#[derive(Clone, Copy)]
pub(super) struct View<'a> {
    /// In the order of [`Space::ALL`].
    pub(super) spaces: [&'a dyn SpaceView; 2],
    /// The number of deleted counters whose metadata is still stored.
    pub(super) removed_counters: usize,
}

/// The keys of one partition, in ascending order.
type Keys<'a> = Box<dyn Iterator<Item = &'a Bytes> + 'a>;

/// One partition at one moment.
pub(super) struct PartitionView {
    pub(super) space: Space,
    pub(super) id: PartitionId,
    pub(super) status: Status,
    /// Hashes every entry, so it must not run on a thread that serves clients.
    pub(super) checksum: Box<dyn FnOnce() -> u128 + Send>,
}

/// The local replica of one keyspace.
pub(super) trait SpaceView: Keyspace {
    fn contents(&self, key: &[u8]) -> Contents;

    /// Executes a read if the local replica alone can satisfy it.
    fn read_one(&self, request: &StoreRequest) -> Option<StoreAnswer>;

    /// Returns each partition's keys in an interval, including deleted ones.
    fn keys_within<'a>(
        &'a self,
        interval: &'a Interval<Bytes>,
    ) -> Result<Vec<Keys<'a>>, RequestError>;

    /// Returns a key whose state exceeds `limit` bytes, and its size. Visits every key.
    fn key_beyond(&self, limit: usize) -> Option<(Bytes, usize)>;

    fn explain(&self, key: &Bytes) -> KeyExplanation;

    fn statuses(&self) -> Vec<Status>;

    fn partition_views(&self) -> Vec<PartitionView>;

    fn forwards_sent_again(&self) -> u64;
}

impl View<'_> {
    /// Returns the number of keys that hold a value. A key in both keyspaces counts twice.
    pub(super) fn key_count(self) -> usize {
        let live: usize = self.spaces.iter().map(|space| space.key_count()).sum();
        live.saturating_sub(self.removed_counters)
    }

    pub(super) fn contents(self, key: &[u8]) -> Contents {
        let each = self.spaces.iter().map(|space| space.contents(key));
        each.fold(Contents::default(), Contents::union)
    }

    pub(super) fn contents_in(self, space: Space, key: &[u8]) -> Contents {
        self.spaces[space as usize].contents(key)
    }

    /// Executes a read at level `One` if the local replica alone can satisfy it.
    pub(super) fn read_one(self, request: &StoreRequest) -> Option<StoreAnswer> {
        let is_local_read = request.level == Level::One && !request.operation.is_write();
        let space = self.spaces[request.operation.space() as usize];
        is_local_read.then(|| space.read_one(request))?
    }

    /// Returns up to `limit` keys that hold a value, in ascending order, starting after `after`.
    pub(super) fn scan(
        self,
        after: Option<&Bytes>,
        limit: usize,
    ) -> Result<ScannedPage, RequestError> {
        let from = after.map_or(Cut::BelowAll, |key| Cut::After(key.clone()));
        let mut page = ScannedPage::default();
        let Some(rest) = Interval::new(from, Cut::AboveAll) else {
            return Ok(page);
        };
        let mut parts = Vec::new();
        for space in self.spaces {
            parts.append(&mut space.keys_within(&rest)?);
        }
        let first = parts.iter_mut().enumerate();
        let first = first.filter_map(|(part, keys)| Some(Reverse((keys.next()?, part))));
        // The next key of each part, the smallest first.
        let mut heads: BinaryHeap<_> = first.collect();
        let mut last = None;
        for _ in 0..MAX_LOOKED_AT {
            let Some(Reverse((key, part))) = heads.pop() else {
                return Ok(page);
            };
            // A key in both spaces comes twice.
            if last != Some(key) {
                if page.keys.len() == limit {
                    break;
                }
                let contents = self.contents(key);
                if !contents.is_empty() {
                    let key = key.clone();
                    page.keys.push(ScannedKey { key, contents });
                }
            }
            last = Some(key);
            heads.extend(parts[part].next().map(|key| Reverse((key, part))));
        }
        page.next = last.cloned();
        Ok(page)
    }

    pub(super) fn key_beyond(self, limit: usize) -> Option<(Bytes, usize)> {
        self.spaces.iter().find_map(|space| space.key_beyond(limit))
    }

    pub(super) fn explain(self, key: &Bytes) -> Vec<KeyExplanation> {
        self.spaces.map(|space| space.explain(key)).into()
    }

    pub(super) fn partitions(self) -> Vec<PartitionView> {
        self.spaces
            .iter()
            .flat_map(|space| space.partition_views())
            .collect()
    }
}

impl<P: StorePolicy> SpaceView for Node<P> {
    fn contents(&self, key: &[u8]) -> Contents {
        let cell = self
            .partition_for(key)
            .and_then(|partition| partition.replica().map().get(key));
        cell.map_or_else(Contents::default, P::contents)
    }

    fn read_one(&self, request: &StoreRequest) -> Option<StoreAnswer> {
        let partition = self.partition_for(&request.key)?;
        // After an error the request goes through the inbox, which reports it.
        let outcome = partition.read_one(&request.key, &request.floor).ok()??;
        Some(P::answer(outcome))
    }

    fn keys_within<'a>(
        &'a self,
        interval: &'a Interval<Bytes>,
    ) -> Result<Vec<Keys<'a>>, RequestError> {
        let partitions = self.partitions().map(|(_, partition)| {
            // Fails if the partition does not serve.
            partition.cell_local(b"")?;
            let entries = partition.replica().map().within(interval);
            Ok(Box::new(entries.map(|(key, _)| key)) as Keys<'a>)
        });
        partitions.collect()
    }

    fn key_beyond(&self, limit: usize) -> Option<(Bytes, usize)> {
        let entries = self
            .partitions()
            .flat_map(|(_, partition)| partition.replica().map().iter());
        let mut sizes = entries.map(|(key, cell)| (key, P::weight(cell)));
        let (key, bytes) = sizes.find(|(_, bytes)| *bytes > limit)?;
        Some((key.clone(), bytes))
    }

    fn explain(&self, key: &Bytes) -> KeyExplanation {
        KeyExplanation::of(self, key)
    }

    fn statuses(&self) -> Vec<Status> {
        self.partitions()
            .map(|(_, partition)| partition.status())
            .collect()
    }

    fn partition_views(&self) -> Vec<PartitionView> {
        let views = self.partitions().map(|(id, partition)| {
            let map = partition.replica().map().clone();
            PartitionView {
                space: P::SPACE,
                id,
                status: partition.status(),
                checksum: Box::new(move || checksum(&map)),
            }
        });
        views.collect()
    }

    fn forwards_sent_again(&self) -> u64 {
        self.forwards_sent_again()
    }
}

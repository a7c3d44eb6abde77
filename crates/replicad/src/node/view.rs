//! Reads a node's keyspaces without depending on their policies.

use bytes::Bytes;
use crdt::store::{Cut, Interval};
use replica::api::PartitionId;
use replica::protocol::{Node, checksum, checksum_of};
use replica::{Level, RequestError};
use replica_runtime::host::Keyspace;
use std::cmp::Reverse;
use std::collections::BinaryHeap;

use super::summary::{SpaceSummary, Summary};
use crate::backend::explanation::KeyExplanation;
use crate::model::now_ms;
use crate::model::policies::{StorePolicy, kinds_at};
use crate::model::store::{
    KeyPage, Kinds, ListedPartition, NodePage, Space, StoreAnswer, StoreRequest,
};

/// The most keys, including deleted ones, that one page of a scan examines. The node is blocked
/// meanwhile.
const MAX_LOOKED_AT: usize = 10_000;

/// The local replica of both keyspaces.
#[derive(Clone, Copy)]
pub(super) struct View<'a> {
    /// In the order of [`Space::ALL`].
    pub(super) spaces: [&'a dyn SpaceView; 2],
    pub(super) clock: Clock,
}

/// The source of the time that decides whether a key has expired.
#[derive(Debug, Clone, Copy)]
pub(super) enum Clock {
    System,
    /// A fixed time in milliseconds since the Unix epoch.
    #[cfg(feature = "fuzzing")]
    At(u64),
}

impl Clock {
    fn unix_ms(self) -> u64 {
        match self {
            #[cfg(feature = "fuzzing")]
            Self::At(unix_ms) => unix_ms,
            Self::System => now_ms(),
        }
    }
}

/// The keys of one partition, in ascending order.
type Keys<'a> = Box<dyn Iterator<Item = &'a Bytes> + 'a>;

/// The entries of one partition at one moment.
pub(super) struct PartitionView {
    pub(super) space: Space,
    pub(super) id: PartitionId,
    /// Hashes every entry, so it must not run on a thread that serves clients.
    pub(super) checksum: Box<dyn FnOnce(Remains) -> u128 + Send>,
}

/// Whether a checksum covers the metadata of deleted keys.
#[derive(Debug, Clone, Copy)]
pub(super) enum Remains {
    Included,
    Excluded,
}

/// The local replica of one keyspace.
pub(super) trait SpaceView: Keyspace {
    /// Returns the kinds of value under a key that have not expired.
    fn kinds(&self, key: &[u8], clock: Clock) -> Kinds;

    /// Executes a read if the local replica alone can satisfy it.
    fn read_one(&self, request: &StoreRequest, clock: Clock) -> Option<StoreAnswer>;

    /// Returns each partition's keys in an interval, including deleted ones.
    fn keys_within<'a>(&'a self, interval: &'a Interval<Bytes>) -> Vec<Keys<'a>>;

    /// Describes the partitions in ascending order, with an error for each that does not serve.
    fn listed_partitions(&self) -> Vec<Result<ListedPartition, RequestError>>;

    /// Returns a key whose state exceeds `limit` bytes, and its size. Visits every key.
    fn key_beyond(&self, limit: usize) -> Option<(Bytes, usize)>;

    fn explain(&self, key: &Bytes, clock: Clock) -> KeyExplanation;

    fn summary(&self) -> SpaceSummary;

    fn partition_views(&self) -> Vec<PartitionView>;

    /// Returns the number of keys that have a deadline.
    fn expiring_count(&self) -> usize;

    /// Returns the number of deleted keys whose metadata is still stored.
    fn remains_count(&self) -> usize;
}

impl View<'_> {
    /// Returns the number of keys that hold a value. A key in both keyspaces counts twice.
    pub(super) fn key_count(self) -> usize {
        let live: usize = self.spaces.iter().map(|space| space.key_count()).sum();
        live.saturating_sub(self.removed_counters())
    }

    /// Returns the number of deleted counters, sets and hashes whose metadata is still stored.
    pub(super) fn removed_counters(self) -> usize {
        self.spaces[Space::Types as usize].remains_count()
    }

    pub(super) fn kinds(self, key: &[u8]) -> Kinds {
        let each = self.spaces.iter().map(|space| space.kinds(key, self.clock));
        each.fold(Kinds::default(), Kinds::union)
    }

    pub(super) fn kinds_in(self, space: Space, key: &[u8]) -> Kinds {
        self.spaces[space as usize].kinds(key, self.clock)
    }

    /// Executes a read at level `One` if the local replica alone can satisfy it.
    pub(super) fn read_one(self, request: &StoreRequest) -> Option<StoreAnswer> {
        let is_local_read = request.level == Level::One && !request.operation.is_write();
        let space = self.spaces[request.operation.space() as usize];
        is_local_read.then(|| space.read_one(request, self.clock))?
    }

    /// Returns up to `limit` keys that hold a value, in ascending order, starting after `after`.
    /// Fails if a partition does not serve.
    pub(super) fn scan(self, after: Option<&Bytes>, limit: usize) -> Result<KeyPage, RequestError> {
        for listed in self
            .spaces
            .into_iter()
            .flat_map(SpaceView::listed_partitions)
        {
            listed?;
        }
        Ok(self.page(after, limit))
    }

    fn page(self, after: Option<&Bytes>, limit: usize) -> KeyPage {
        let from = after.map_or(Cut::BelowAll, |key| Cut::After(key.clone()));
        let mut page = KeyPage::default();
        let Some(rest) = Interval::new(from, Cut::AboveAll) else {
            return page;
        };
        let mut parts = Vec::new();
        for space in self.spaces {
            parts.append(&mut space.keys_within(&rest));
        }
        let first = parts.iter_mut().enumerate();
        let first = first.filter_map(|(part, keys)| Some(Reverse((keys.next()?, part))));
        // The next key of each part, the smallest first.
        let mut heads: BinaryHeap<_> = first.collect();
        let mut last = None;
        for _ in 0..MAX_LOOKED_AT {
            let Some(Reverse((key, part))) = heads.pop() else {
                return page;
            };
            // A key in both spaces comes twice.
            if last != Some(key) {
                if page.keys.len() == limit {
                    break;
                }
                let kinds = self.kinds(key);
                if !kinds.is_empty() {
                    page.keys.push((key.clone(), kinds));
                }
            }
            last = Some(key);
            heads.extend(parts[part].next().map(|key| Reverse((key, part))));
        }
        page.next = last.cloned();
        page
    }

    /// Returns a page like [`scan`](Self::scan), with the partitions that it covers in both keyspaces.
    /// A recovering partition is not covered, and the caller must ignore its keys.
    pub(super) fn node_page(
        self,
        after: Option<&Bytes>,
        limit: usize,
    ) -> Result<NodePage, RequestError> {
        let [strings, records] = self.spaces.map(|space| {
            let mut listed = space.listed_partitions();
            listed.retain(|it| !matches!(it, Err(RequestError::Recovering { .. })));
            listed.into_iter().collect::<Result<Vec<_>, _>>()
        });
        let mut partitions = strings?;
        let records = records?;
        let page = self.page(after, limit);
        partitions.retain(|strings| records.binary_search(strings).is_ok());
        Ok(NodePage { page, partitions })
    }

    pub(super) fn key_beyond(self, limit: usize) -> Option<(Bytes, usize)> {
        self.spaces.iter().find_map(|space| space.key_beyond(limit))
    }

    pub(super) fn explain(self, key: &Bytes) -> Vec<KeyExplanation> {
        self.spaces
            .map(|space| space.explain(key, self.clock))
            .into()
    }

    pub(super) fn summary(self) -> Summary {
        Summary {
            keys: self.key_count(),
            removed_records: self.removed_counters(),
            spaces: self.spaces.map(SpaceView::summary),
        }
    }

    /// Returns the entries of each partition, in the order of [`Summary::partitions`].
    pub(super) fn partitions(self) -> Vec<PartitionView> {
        self.spaces
            .iter()
            .flat_map(|space| space.partition_views())
            .collect()
    }
}

impl<P: StorePolicy> SpaceView for Node<P> {
    fn kinds(&self, key: &[u8], clock: Clock) -> Kinds {
        let cell = self
            .partition_for(key)
            .and_then(|partition| partition.replica().map().get(key));
        match cell {
            None => Kinds::default(),
            Some(cell) if P::deadline(cell).is_none() => P::kinds(cell),
            Some(cell) => kinds_at::<P>(cell, clock.unix_ms()),
        }
    }

    fn read_one(&self, request: &StoreRequest, clock: Clock) -> Option<StoreAnswer> {
        let partition = self.partition_for(&request.key)?;
        // Reading the clock costs about as much as the look-up.
        let unix_ms = match partition.expiring_count() {
            0 => 0,
            _ => clock.unix_ms(),
        };
        let outcome = partition.read_one_at(&request.key, &request.floor, unix_ms);
        // After an error the request goes through the inbox, which reports it.
        Some(P::answer(outcome.ok()??))
    }

    fn keys_within<'a>(&'a self, interval: &'a Interval<Bytes>) -> Vec<Keys<'a>> {
        let partitions = self.partitions().map(|(_, partition)| {
            let entries = partition.replica().map().within(interval);
            Box::new(entries.map(|(key, _)| key)) as Keys<'a>
        });
        partitions.collect()
    }

    fn listed_partitions(&self) -> Vec<Result<ListedPartition, RequestError>> {
        let listed = self.partitions().map(|(id, partition)| {
            partition.check_listing()?;
            Ok(ListedPartition {
                id,
                replicas: self.owners(id),
                read_quorum: partition.config().read_quorum,
            })
        });
        listed.collect()
    }

    fn key_beyond(&self, limit: usize) -> Option<(Bytes, usize)> {
        let entries = self
            .partitions()
            .flat_map(|(_, partition)| partition.replica().map().iter());
        let mut sizes = entries.map(|(key, cell)| (key, P::weight(cell)));
        let (key, bytes) = sizes.find(|(_, bytes)| *bytes > limit)?;
        Some((key.clone(), bytes))
    }

    fn explain(&self, key: &Bytes, clock: Clock) -> KeyExplanation {
        KeyExplanation::of(self, key, clock.unix_ms())
    }

    fn summary(&self) -> SpaceSummary {
        let moving = self
            .all_partitions()
            .filter(|(id, _)| self.partition(*id).is_none());
        SpaceSummary {
            space: P::SPACE,
            partitions: self.partitions().map(|(_, it)| it.status()).collect(),
            moving: moving.map(|(_, partition)| partition.status()).collect(),
            expiring: SpaceView::expiring_count(self),
            forwards_sent_again: self.forwards_sent_again(),
            counters: Keyspace::counters(self),
        }
    }

    fn partition_views(&self) -> Vec<PartitionView> {
        let views = self.partitions().map(|(id, partition)| {
            let map = partition.replica().map().clone();
            PartitionView {
                space: P::SPACE,
                id,
                checksum: Box::new(move |remains| match remains {
                    Remains::Included => checksum(&map),
                    Remains::Excluded => {
                        checksum_of(map.visible().filter(|(_, cell)| !P::has_remains(cell)))
                    }
                }),
            }
        });
        views.collect()
    }

    fn expiring_count(&self) -> usize {
        self.partitions().map(|(_, it)| it.expiring_count()).sum()
    }

    fn remains_count(&self) -> usize {
        self.partitions().map(|(_, it)| it.remains_count()).sum()
    }
}

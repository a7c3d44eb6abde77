//! Passes the keys that change on a node to its subscribers, and keeps them for those of other nodes.

use bytes::Bytes;
use replica::NodeId;
use replica::api::Placement;
use replica::layout::Layout;
use serde::{Deserialize, Serialize};
use std::collections::VecDeque;
use std::sync::{Arc, Mutex};
use tokio::sync::Notify;
use tokio::time::Instant;

use super::subscription::Subscribers;
use crate::system::{lock, random};

/// The size of the log, and the size from which a page takes no more keys.
const LOG_BYTES: usize = 2 << 20;
const PAGE_BYTES: usize = 256 << 10;

/// A position in the log of one start of a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Cursor {
    pub(super) boot_id: u64,
    /// The time since that start, so that a peer can find the position at which it subscribed.
    pub(super) time_ns: u64,
}

/// The keys that changed after a cursor.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Page {
    /// `None` if the log does not reach back to the cursor.
    pub(super) keys: Option<Vec<Bytes>>,
    pub(super) next: Cursor,
}

/// The recipients of a node's changes.
pub(crate) struct Changes {
    /// The subscriptions to the keys of this node, and to those of the whole cluster.
    pub(super) local: Arc<Subscribers>,
    pub(super) cluster: Arc<Subscribers>,
    /// Notified when the log grows.
    pub(super) logged: Notify,
    boot_id: u64,
    started: Instant,
    log: Mutex<Log>,
}

#[derive(Default)]
struct Log {
    entries: VecDeque<Entry>,
    bytes: usize,
    /// The time of the latest entry or cursor. No two have the same time.
    latest_ns: u64,
    /// The time of the latest entry that was dropped.
    dropped_ns: u64,
}

struct Entry {
    time_ns: u64,
    key: Bytes,
    /// The layout at the time of the change. Its replicas of the key get the change by replication.
    layout: Arc<Layout>,
}

impl Changes {
    pub(crate) fn new(node: NodeId) -> Self {
        Self {
            local: Arc::new(Subscribers::new(node)),
            cluster: Arc::new(Subscribers::new(node)),
            logged: Notify::new(),
            boot_id: random(),
            started: Instant::now(),
            log: Mutex::default(),
        }
    }

    /// Ends all subscriptions.
    pub(super) fn close(&self) {
        self.local.close();
        self.cluster.close();
    }

    /// Reports changed keys. Without a layout every node has every key, so no log is kept.
    pub(super) fn publish(&self, keys: Vec<Bytes>, layout: Option<&Arc<Layout>>) {
        if keys.is_empty() {
            return;
        }
        self.local.notify(&keys);
        self.cluster.notify(&keys);
        if let Some(layout) = layout {
            let mut log = lock(&self.log);
            let now_ns = elapsed_ns(self.started);
            for key in keys {
                let time_ns = log.tick(now_ns);
                log.push(Entry {
                    time_ns,
                    key,
                    layout: Arc::clone(layout),
                });
            }
            self.logged.notify_one();
        }
    }

    /// Returns the keys that changed after a cursor, except those that `reader` replicates.
    pub(super) fn page(&self, after: Option<Cursor>, reader: NodeId, placement: Placement) -> Page {
        let mut log = lock(&self.log);
        let mut next = Cursor {
            boot_id: self.boot_id,
            time_ns: log.tick(elapsed_ns(self.started)),
        };
        let is_kept = |it: &Cursor| it.boot_id == self.boot_id && it.time_ns >= log.dropped_ns;
        let Some(after) = after.filter(is_kept) else {
            return Page { keys: None, next };
        };
        let first = log
            .entries
            .partition_point(|it| it.time_ns <= after.time_ns);
        let mut keys = Vec::new();
        let mut bytes = 0;
        for entry in log.entries.range(first..) {
            let owners = entry.layout.owners(placement.partition_of(&entry.key));
            if !owners.contains(&reader) {
                keys.push(entry.key.clone());
                bytes += entry.key.len();
            }
            if bytes >= PAGE_BYTES {
                next.time_ns = entry.time_ns;
                break;
            }
        }
        Page {
            keys: Some(keys),
            next,
        }
    }
}

impl Log {
    fn tick(&mut self, now_ns: u64) -> u64 {
        self.latest_ns = now_ns.max(self.latest_ns + 1);
        self.latest_ns
    }

    fn push(&mut self, entry: Entry) {
        let bytes = |entry: &Entry| size_of::<Entry>() + entry.key.len();
        self.bytes += bytes(&entry);
        self.entries.push_back(entry);
        while self.bytes > LOG_BYTES
            && let Some(oldest) = self.entries.pop_front()
        {
            self.bytes -= bytes(&oldest);
            self.dropped_ns = oldest.time_ns;
        }
    }
}

pub(super) fn elapsed_ns(since: Instant) -> u64 {
    since.elapsed().as_nanos() as u64
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pages_have_each_key_once_until_the_log_overflows() {
        let config = replica::Config::new(NodeId(1), 1);
        let changes = Changes::new(config.node);
        let layout = Arc::new(Layout::first(&config));
        let page = |after| changes.page(after, NodeId(2), config.placement());
        let keys: Vec<Bytes> = (0..7).map(|i| vec![i; PAGE_BYTES].into()).collect();
        let start = page(None).next;
        changes.publish(keys.clone(), Some(&layout));
        let mut cursor = start;
        for expected in keys.chunks(1).chain([&[][..]]) {
            let page = page(Some(cursor));
            assert!(page.keys.is_some_and(|keys| keys == expected));
            cursor = page.next;
        }
        changes.publish(keys, Some(&layout));
        assert!(page(Some(start)).keys.is_none() && page(Some(cursor)).keys.is_some());
    }
}

//! Lists the keys of the whole cluster.
//!
//! Each node returns its next keys in order, with the partitions that it serves at that moment. The
//! merged page ends where the shortest of those pages ends. A position is only a key, so every page
//! may come from other replicas, and a scan survives failures and layout changes.

use bytes::Bytes;
use replica::api::{PartitionId, Placement};
use replica::layout::Layout;
use replica::{Level, NodeId, RequestError};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::{self, Instant};

use super::backend::NodeBackend;
use crate::model::store::{KeyPage, Kinds, NodePage, ScanError};

/// How often the nodes are asked again while their replies do not cover a partition.
const RETRY_INTERVAL: Duration = Duration::from_millis(10);

/// The pages of several nodes that start at the same position.
struct Pages {
    layout: Arc<Layout>,
    placement: Placement,
    /// The number of replicas that have listed each partition.
    replies: BTreeMap<PartitionId, usize>,
    /// The kinds that each replica has listed for a key.
    keys: BTreeMap<Bytes, Vec<Kinds>>,
    /// The end of the shortest page, unless all pages are last pages.
    end: Option<Bytes>,
}

impl NodeBackend {
    /// Collects pages until each partition has the replicas that `level` requires, and merges them.
    pub(super) async fn cluster_page(
        self,
        after: Option<Bytes>,
        limit: usize,
        level: Level,
    ) -> Result<KeyPage, ScanError> {
        let own = self.options.node();
        let deadline = Instant::now() + Duration::from_millis(self.config().request_timeout_ms);
        loop {
            let from = after.clone();
            let own_page = self.own_page(move |view| view.node_page(from.as_ref(), limit));
            let own_page = own_page.await?;
            let mut pages = Pages::new(self.layout_or_first(), self.config().placement());
            pages.add(own_page);
            let peers = pages
                .layout
                .partitions()
                .flat_map(|id| pages.layout.owners(id));
            let peers: BTreeSet<NodeId> = peers.filter(|node| *node != own).collect();
            if pages.check(level).is_ok() {
                return Ok(pages.merge(limit));
            }
            let ask = |node| Arc::clone(&self.cluster).page_of(node, after.clone(), limit);
            let mut asked: JoinSet<_> = peers.into_iter().map(ask).collect();
            let mut is_moving = pages.layout.is_changing();
            while pages.check(level).is_err()
                && let Ok(Some(reply)) = time::timeout_at(deadline, asked.join_next()).await
            {
                match reply {
                    Ok(Some(Ok(page))) => is_moving |= !pages.add(page),
                    Ok(Some(Err(RequestError::Moving { .. }))) => is_moving = true,
                    _ => {}
                }
            }
            match pages.check(level) {
                Err(ScanError::TooFewReplicas { .. }) if is_moving && Instant::now() < deadline => {
                    time::sleep(RETRY_INTERVAL).await;
                }
                checked => return checked.map(|()| pages.merge(limit)),
            }
        }
    }
}

impl Pages {
    const fn new(layout: Arc<Layout>, placement: Placement) -> Self {
        Self {
            layout,
            placement,
            replies: BTreeMap::new(),
            keys: BTreeMap::new(),
            end: None,
        }
    }

    /// Adds a node's page, and returns whether that node agrees with the layout.
    ///
    /// A partition counts only where the two agree. Replicas from before and after a switch do not
    /// form a quorum.
    fn add(&mut self, NodePage { page, partitions }: NodePage) -> bool {
        let mut counted = BTreeSet::new();
        for listed in &partitions {
            if listed.replicas == self.layout.owners(listed.id)
                && listed.read_quorum == self.read_quorum(listed.id)
                && counted.insert(listed.id)
            {
                *self.replies.entry(listed.id).or_default() += 1;
            }
        }
        for (key, kinds) in page.keys {
            if counted.contains(&self.placement.partition_of(&key)) {
                self.keys.entry(key).or_default().push(kinds);
            }
        }
        self.end = self.end.take().into_iter().chain(page.next).min();
        counted.len() == partitions.len()
    }

    fn read_quorum(&self, partition: PartitionId) -> u32 {
        let quorums = self.layout.quorums_of(partition);
        quorums.unwrap_or(self.layout.quorums()).read
    }

    /// Checks that each partition has the replies that `level` requires.
    fn check(&self, level: Level) -> Result<(), ScanError> {
        for partition in self.layout.partitions() {
            let needed = match level {
                Level::One => 1,
                Level::All => self.layout.owners(partition).len(),
                _ => self.read_quorum(partition) as usize,
            };
            let replied = self.replies.get(&partition).copied().unwrap_or(0);
            if replied < needed {
                return Err(ScanError::TooFewReplicas {
                    partition,
                    replied,
                    needed,
                });
            }
        }
        Ok(())
    }

    /// Returns up to `limit` keys. A key on which the replicas disagree has empty kinds.
    fn merge(self, limit: usize) -> KeyPage {
        let mut page = KeyPage {
            keys: Vec::new(),
            next: self.end,
        };
        for (key, listed) in self.keys {
            if page.next.as_ref().is_some_and(|end| key > *end) {
                break;
            }
            let agreeing = listed.iter().filter(|kinds| **kinds == listed[0]).count();
            let kinds = if agreeing == self.replies[&self.placement.partition_of(&key)] {
                listed[0]
            } else {
                Kinds::default()
            };
            page.keys.push((key, kinds));
        }
        page.truncate(limit);
        page
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::store::ListedPartition;
    use crate::node::wire::PeerMessage;
    use replica::{Config, Lww};

    const STRING: Kinds = Kinds {
        string: true,
        counter: false,
        set: false,
        hash: false,
    };

    fn page(replicas: &[NodeId], keys: &'static str, next: Option<&'static str>) -> NodePage {
        let keys = keys.split(' ').map(|key| (key.into(), STRING)).collect();
        let next = next.map(Bytes::from);
        NodePage {
            page: KeyPage { keys, next },
            partitions: vec![ListedPartition {
                id: PartitionId(0),
                replicas: replicas.to_vec(),
                read_quorum: 2,
            }],
        }
    }

    #[test]
    fn merged_page_counts_one_replica_set_ends_with_the_shortest_page_and_marks_disputed_keys() {
        let config = Config {
            partitions: 1,
            ..Config::new(NodeId(1), 3)
        };
        let mut pages = Pages::new(Arc::new(Layout::first(&config)), config.placement());
        let replicas = pages.layout.owners(PartitionId(0));
        assert!(pages.add(page(&replicas, "a c e", None)));
        assert!(!pages.add(page(&replicas[1..], "aa b", None)));
        assert!(pages.check(Level::One).is_ok() && pages.check(Level::Quorum).is_err());
        assert!(pages.add(page(&replicas, "a b", Some("d"))));
        assert!(pages.check(Level::Quorum).is_ok() && pages.check(Level::All).is_err());
        let merged = pages.merge(10);
        let disputed = Kinds::default();
        let expected = [("a", STRING), ("b", disputed), ("c", disputed)];
        assert_eq!(
            merged.keys,
            expected.map(|(key, it)| (Bytes::from(key), it))
        );
        assert_eq!(merged.next, Some("d".into()));
    }

    #[test]
    fn messages_of_a_scan_keep_their_bytes() {
        let query = PeerMessage::<Lww>::AskKeys(7, Some("a".into()), 3);
        assert_eq!(query.encode(), &b"\x06\x07\x01\x01a\x03"[..]);
        let reply = PeerMessage::<Lww>::Keys(7, Ok(page(&[NodeId(4)], "k", None)));
        let bytes = b"\x07\x07\0\x01\x01k\x01\0\0\0\0\x01\0\x01\x04\x02";
        assert_eq!(reply.encode(), &bytes[..]);
    }
}

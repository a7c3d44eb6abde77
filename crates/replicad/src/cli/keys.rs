//! The keys of a cluster in order: those of all its nodes together, as each lists only what it owns.

use bytes::Bytes;
use replica::{NodeId, Placement};
use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;
use tokio::time;

use super::status::cluster_status;
use super::{CliError, Target, info};
use crate::backend::ClusterStatus;
use crate::client::{Client, ClientError, Value};

/// Keys asked for at a time.
const PAGE_KEYS: &[u8] = b"256";

/// How long a node that has answered may take to list its first keys.
const PATIENCE: Duration = Duration::from_secs(10);

/// The keys of one node.
struct Scan {
    client: Client,
    /// Where the next page begins; `None` behind the last.
    cursor: Option<Bytes>,
    page: VecDeque<Bytes>,
}

/// The keys of several nodes.
pub(super) struct Keys(Vec<Scan>);

impl Scan {
    /// Begins to list the keys of a node.
    async fn begin(client: Client) -> Result<Self, ClientError> {
        let mut scan = Self {
            client,
            cursor: Some(Bytes::from_static(b"0")),
            page: VecDeque::new(),
        };
        scan.turn().await?;
        Ok(scan)
    }

    /// Has the next key in the page, if there is one.
    async fn turn(&mut self) -> Result<(), ClientError> {
        while self.page.is_empty()
            && let Some(cursor) = &self.cursor
        {
            let words: [&[u8]; 4] = [b"SCAN", cursor, b"COUNT", PAGE_KEYS];
            let reply = self.client.call(&words).await?;
            let (next, keys) = page_of(&reply).ok_or_else(|| reply.unexpected("SCAN"))?;
            self.cursor = (&next[..] != b"0").then_some(next);
            self.page = keys;
        }
        Ok(())
    }
}

/// Returns the cursor and the items in a reply to `SCAN`, `SSCAN` or `HSCAN`.
pub(super) fn page_of(reply: &Value) -> Option<(Bytes, VecDeque<Bytes>)> {
    let Value::Array(parts) = reply else {
        return None;
    };
    let [Value::Bytes(cursor), Value::Array(keys)] = &parts[..] else {
        return None;
    };
    let keys = keys.iter().map(|key| match key {
        Value::Bytes(key) => Some(key.clone()),
        _ => None,
    });
    Some((cursor.clone(), keys.collect::<Option<_>>()?))
}

impl Keys {
    /// The keys of a cluster of which one node is the target. Nodes that cannot be asked are done without, as long as a
    /// read quorum of the owners of every key is left: one of those has any write that was acknowledged.
    pub(super) async fn of_cluster(target: &Target) -> Result<Self, CliError> {
        let mut client = target.connect().await?;
        let asked = info(&mut client, "node").await?;
        let status = cluster_status(&mut client).await?;
        let (mut scans, mut scanned, mut silent) = (Vec::new(), BTreeSet::new(), Vec::new());
        for node in &status.nodes {
            // It may be known to this machine by another address than to others.
            let there = match node.node.0.to_string() == asked {
                true => target.clone(),
                false => target.at(node.node, node.address.clone()),
            };
            let begin = async {
                let begun = time::timeout(PATIENCE, Scan::begin(there.connect().await?)).await;
                Ok::<_, CliError>(
                    begun.map_err(|_| CliError::other("timed out while listing keys"))??,
                )
            };
            match begin.await {
                Ok(scan) => {
                    scans.push(scan);
                    scanned.insert(node.node);
                }
                Err(error) => silent.push(format!("{}: {error}", node.node)),
            }
        }
        match are_covered(&status, &scanned) {
            true => Ok(Self(scans)),
            false => Err(CliError::Other(format!(
                "cannot list all keys because too few nodes responded: some keys have fewer than \
                 {} of their {} replicas available ({})",
                status.read_quorum,
                status.replication_factor,
                silent.join("; ")
            ))),
        }
    }

    /// The keys of one node.
    #[cfg(test)]
    pub(super) async fn of_node(client: Client) -> Result<Self, CliError> {
        Ok(Self(vec![Scan::begin(client).await?]))
    }

    /// The next keys, ascending and each once; none at the end.
    pub(super) async fn next(&mut self, limit: usize) -> Result<Vec<Bytes>, ClientError> {
        let mut keys = Vec::with_capacity(limit);
        while keys.len() < limit {
            let heads = self.0.iter().filter_map(|scan| scan.page.front());
            let Some(first) = heads.min().cloned() else {
                break;
            };
            for scan in &mut self.0 {
                if scan.page.front() == Some(&first) {
                    scan.page.pop_front();
                    scan.turn().await?;
                }
            }
            keys.push(first);
        }
        Ok(keys)
    }
}

/// Whether enough owners of every key are among some nodes.
fn are_covered(status: &ClusterStatus, scanned: &BTreeSet<NodeId>) -> bool {
    let nodes = u32::try_from(status.nodes.len()).unwrap_or(u32::MAX);
    let placement = Placement::new(nodes, status.replication_factor, status.partitions.max(1));
    let is_covered = |partition| {
        let owners = placement.owners(partition);
        let among = owners.iter().filter(|owner| scanned.contains(owner));
        among.count() >= status.read_quorum
    };
    placement.partitions().all(is_covered)
}

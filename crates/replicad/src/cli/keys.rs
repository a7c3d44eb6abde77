//! Lists the keys of a cluster in order, by merging the keys that each node stores.

use bytes::Bytes;
use replica::NodeId;
use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;
use tokio::time;

use super::status::{client_address, cluster_status};
use super::{CliError, Target, info, layout};
use crate::client::Client;

/// Keys asked for at a time.
const PAGE_KEYS: &[u8] = b"256";

/// How long a node that has answered may take to list its first keys.
const PATIENCE: Duration = Duration::from_secs(10);

const LAYOUT_CHANGED: &str = "the layout changed while the keys were listed, so some could be \
    missing; run `replicad layout status --wait`, and then try again";

/// The keys of one node.
struct Scan {
    client: Client,
    /// The version of the node's layout before the first page.
    version: u32,
    /// Where the next page begins; `None` behind the last.
    cursor: Option<Bytes>,
    page: VecDeque<Bytes>,
}

/// The keys of several nodes.
pub(super) struct Keys(Vec<Scan>);

impl Scan {
    /// Begins to list the keys of a node.
    async fn begin(mut client: Client) -> Result<Self, CliError> {
        let mut scan = Self {
            version: layout_version(&mut client).await?,
            client,
            cursor: Some(Bytes::from_static(b"0")),
            page: VecDeque::new(),
        };
        scan.turn().await?;
        Ok(scan)
    }

    /// Fetches pages until a key is buffered or the scan has ended.
    async fn turn(&mut self) -> Result<(), CliError> {
        while self.page.is_empty()
            && let Some(cursor) = &self.cursor
        {
            let words: [&[u8]; 5] = [b"SCAN", cursor, b"COUNT", PAGE_KEYS, b"LOCAL"];
            let reply = self.client.call(&words).await?;
            let (next, keys) = reply.page().ok_or_else(|| reply.unexpected("SCAN"))?;
            self.cursor = (next != "0").then_some(next);
            self.page = keys.into();
            // A node stops listing a partition that has moved away.
            if self.cursor.is_none() && layout_version(&mut self.client).await? != self.version {
                return Err(LAYOUT_CHANGED.into());
            }
        }
        Ok(())
    }
}

/// Fails if `client` has reached another node, which would then count twice towards a quorum. That
/// happens if nodes on different hosts advertise a wildcard or loopback address.
async fn check_identity(client: &mut Client, expected: NodeId) -> Result<(), CliError> {
    match info(client, "node").await? {
        found if found == expected.0.to_string() => Ok(()),
        found => Err(format!(
            "its client address leads to node {found}; set `client` in its entry of `cluster.nodes`"
        )
        .into()),
    }
}

impl Keys {
    /// Starts to list the keys of the target's cluster. Nodes may be unavailable as long as each
    /// partition has a read quorum, which has every acknowledged write.
    pub(super) async fn of_cluster(target: &Target) -> Result<Self, CliError> {
        let mut client = target.connect().await?;
        let asked = info(&mut client, "node").await?;
        let status = cluster_status(&mut client).await?;
        let (version, partitions) = read_quorums(&mut client).await?;
        let mut scans = Vec::new();
        let mut scanned = BTreeSet::new();
        let mut silent = Vec::new();
        for node in &status.nodes {
            let begin = async {
                // It may be known to this machine by another address than to others.
                let there = if node.node.0.to_string() == asked {
                    target.clone()
                } else {
                    target.at(node.node, client_address(&status, node.node)?)
                };
                let mut client = there.connect().await?;
                let begun = time::timeout(PATIENCE, async {
                    check_identity(&mut client, node.node).await?;
                    Scan::begin(client).await
                });
                begun.await.map_err(|_| "timed out while listing keys")?
            };
            match begin.await {
                Ok(scan) if scan.version != version => silent.push(format!(
                    "{}: has layout {} instead of {version}; try again when no layout change runs",
                    node.node, scan.version
                )),
                Ok(scan) => {
                    scans.push(scan);
                    scanned.insert(node.node);
                }
                Err(error) => silent.push(format!("{}: {error}", node.node)),
            }
        }
        let lacks_quorum = |(replicas, quorum): &&ReadQuorum| {
            replicas.iter().filter(|it| scanned.contains(it)).count() < *quorum
        };
        match partitions.iter().find(lacks_quorum) {
            None => Ok(Self(scans)),
            Some((replicas, quorum)) => Err(format!(
                "cannot list all keys because too few nodes responded: some keys have fewer than \
                 {quorum} of their {} replicas available ({})",
                replicas.len(),
                silent.join("; ")
            )
            .into()),
        }
    }

    /// The keys of one node.
    #[cfg(test)]
    pub(super) async fn of_node(client: Client) -> Result<Self, CliError> {
        Ok(Self(vec![Scan::begin(client).await?]))
    }

    /// The next keys, ascending and each once; none at the end.
    pub(super) async fn next(&mut self, limit: usize) -> Result<Vec<Bytes>, CliError> {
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

/// The replicas of a partition, and how many of them a read needs.
type ReadQuorum = (Vec<NodeId>, usize);

/// Returns the version of the node's layout, and the read quorum of each partition in it.
async fn read_quorums(client: &mut Client) -> Result<(u32, Vec<ReadQuorum>), CliError> {
    let layout = layout::current(client).await?;
    let quorum = |partition| {
        let quorums = layout.quorums_of(partition).unwrap_or(layout.quorums());
        (layout.owners(partition), quorums.read as usize)
    };
    Ok((layout.version(), layout.partitions().map(quorum).collect()))
}

async fn layout_version(client: &mut Client) -> Result<u32, CliError> {
    Ok(info(client, "layout_version").await?.parse()?)
}

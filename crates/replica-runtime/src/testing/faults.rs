//! The faults that a test can cause in a [`Cluster`]: partitions, crashes and wrong clocks.

use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use super::Cluster;
use crate::node::Value;
use crate::system::milliseconds;

impl<V: Value> Cluster<V> {
    /// Cuts all links between the given nodes and the others, instead of any earlier partition.
    pub fn partition(&mut self, isolated: impl IntoIterator<Item = u32>) {
        self.isolated = isolated.into_iter().collect();
        self.isolated.iter().for_each(|id| _ = self.index(*id));
        self.apply_partition();
    }

    /// Ends the [partition](Self::partition).
    pub fn heal(&mut self) {
        self.partition([]);
    }

    /// Stops a node at once, if it runs. It hands no data over and tells no member, as if it were
    /// killed. Its store is closed properly.
    pub async fn crash(&mut self, id: u32) {
        let index = self.index(id);
        if let Some(node) = self.nodes[index].take() {
            node.crash().await;
        }
    }

    /// Lets `time` pass on all nodes at once, so that values expire and grace periods end.
    ///
    /// ```
    /// use replica_runtime::{LastWriterWins, testing::Cluster};
    /// use std::time::Duration;
    ///
    /// # #[tokio::main] async fn main() -> Result<(), replica_runtime::Error> {
    /// let cluster = Cluster::<LastWriterWins<u32>>::gossip(1).await;
    /// let hour = Duration::from_secs(3_600);
    /// cluster.node(1).put_with_ttl("session", &7, hour).await?;
    /// cluster.advance_clocks(hour).await;
    /// assert_eq!(cluster.node(1).get("session").await?, None);
    /// # Ok(()) }
    /// ```
    ///
    /// Requests that are waiting for other nodes time out. The detection of failed members keeps to
    /// real time, and so do `Node::timestamp` and the clocks that your own code reads.
    pub async fn advance_clocks(&self, time: Duration) {
        if let Some(shift) = self.shifts.first() {
            shift.advance_ms.fetch_add(milliseconds(time), Relaxed);
        }
        for node in self.nodes() {
            node.run_timers().await;
        }
    }

    /// Sets how far the wall clock of a node is ahead of the others', also across its restarts. A
    /// negative number of seconds sets it behind, and 0 corrects it.
    pub async fn skew_clock(&self, id: u32, seconds: i64) {
        let index = self.index(id);
        self.shifts[index]
            .skew_ms
            .store(seconds.saturating_mul(1_000), Relaxed);
        if let Some(node) = &self.nodes[index] {
            node.run_timers().await;
        }
    }

    pub(super) fn apply_partition(&self) {
        for (id, node) in self.numbered() {
            let is_across = |other| self.isolated.contains(&id) != self.isolated.contains(&other);
            let across = self.numbered().filter(|(other, _)| is_across(*other));
            node.cut_off(&across.map(|(_, it)| it.id()).collect::<Vec<_>>());
        }
    }
}

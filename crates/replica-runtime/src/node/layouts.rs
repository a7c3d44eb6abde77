//! Reading and changing the layout through a node's handle.

use replica::NodeId;
use replica::layout::{Change, Layout, LayoutStatus, Plan};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{self, Instant};

use super::{Node, Value};
use crate::cluster::{Invitation, JoinError};
use crate::host::{Control, LayoutError, NodeState};

/// The time between two checks of a condition that has no notification.
const PAUSE: Duration = Duration::from_millis(10);

impl<V: Value> Node<V> {
    /// Returns the latest [layout](replica::layout) that this node knows: the members of the cluster,
    /// and the replicas of each partition.
    ///
    /// Returns `None` in a gossip cluster, and may do so until the node is [ready](Self::ready).
    pub fn layout(&self) -> Option<Arc<Layout>> {
        self.engine.host.layout()
    }

    /// Checks `change` against the current layout, and works out which partitions must move. Changes
    /// nothing: review the plan, and pass it to [`apply_plan`](Self::apply_plan).
    ///
    /// The plan includes the address of each new node that has [joined](super::Builder::join). The
    /// call waits up to the request timeout for this node to start and for new nodes to connect.
    ///
    /// ```
    /// use replica_runtime::{Change, LastWriterWins, testing::Cluster};
    ///
    /// # #[tokio::main] async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// let mut cluster = Cluster::<LastWriterWins<u32>>::start(1).await;
    /// cluster.node(1).put("answer", &42).await?;
    /// let second = cluster.join().await;
    /// let third = cluster.join().await;
    ///
    /// let node = cluster.node(1);
    /// let plan = node.plan(Change::new().add(second).add(third).replication_factor(3)).await?;
    /// println!("{plan}");
    /// node.apply_plan(plan).await?;
    /// node.settled().await?;
    /// assert_eq!(cluster.node(third).local_keys("").await?, ["answer"]);
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// Fails if the change is impossible or unsafe, if a new node has neither connected nor an address
    /// in `change`, or if this node is not running.
    pub async fn plan(&self, mut change: Change) -> Result<Plan, LayoutError> {
        let started = Instant::now();
        self.layout_control().await?;
        loop {
            match self.engine.host.plan(&change) {
                // A new node connects only to the members, and this node may be new too.
                Err(LayoutError::NoAddress(node)) if self.may_wait(started) => {
                    if let Some(address) = self.engine.service.notices.locate(node).await {
                        change = change.address(node, address);
                    }
                }
                result => return result,
            }
        }
    }

    /// Asks the cluster to agree on `plan`, and returns the version of the new layout.
    ///
    /// The nodes then move the data while they serve requests, even if this node stops. Use
    /// [`settled`](Self::settled) to wait for that.
    ///
    /// # Errors
    /// Fails if the layout has changed since the plan was made, if the nodes do not agree in time, or
    /// if this node is not running. The error says whether the plan may still take effect.
    pub async fn apply_plan(&self, plan: Plan) -> Result<u32, LayoutError> {
        let control = self.layout_control().await?;
        let version = control.apply_plan(plan).await?;
        // A later call to `settled` must not see the previous layout.
        let _stopped = control.layout_when(|it| it.version() >= version).await;
        Ok(version)
    }

    /// Returns the progress of the running layout change, and the nodes that it waits for.
    ///
    /// # Errors
    /// Fails in a gossip cluster, and if this node is not running.
    pub async fn layout_status(&self) -> Result<LayoutStatus, LayoutError> {
        self.layout_control().await?.layout_status().await
    }

    /// Waits until this node knows of no running layout change, and returns the layout. The nodes
    /// that the layout lists as [removed](Layout::removed) can be shut down.
    ///
    /// Call this on the node that applied the plan, because another node may not have heard of the
    /// change yet. There is no timeout: a change waits for as long as a node that it needs is down.
    ///
    /// # Errors
    /// Fails in a gossip cluster, and if this node is not running or stops.
    pub async fn settled(&self) -> Result<Arc<Layout>, LayoutError> {
        let control = self.layout_control().await?;
        control.layout_when(|layout| !layout.is_changing()).await
    }

    /// Returns what the node `id` needs to join over a [custom transport](super::Builder::transport).
    /// Send it to that node, and pass it to [`Builder::invitation`](super::Builder::invitation).
    ///
    /// # Errors
    /// Fails if the ID is invalid, was removed or belongs to a reachable node, or if this node is not
    /// ready.
    pub fn invite(&self, id: u32) -> Result<Invitation, JoinError> {
        self.engine.host.invite(NodeId(id), None)
    }

    pub(crate) async fn layout_control(&self) -> Result<&Control, LayoutError> {
        let host = &self.engine.host;
        let started = Instant::now();
        while host.current_layout() == Err(LayoutError::NotRunning) && self.may_wait(started) {
            time::sleep(PAUSE).await;
        }
        host.current_layout()?;
        host.control().ok_or(LayoutError::NotRunning)
    }

    /// Returns whether the node has not ended, and a call from `started` is within the request timeout.
    fn may_wait(&self, started: Instant) -> bool {
        let timeout = Duration::from_millis(self.engine.config.request_timeout_ms);
        let state = self.engine.host.state();
        !matches!(state, NodeState::Failed | NodeState::Stopped) && started.elapsed() < timeout
    }
}

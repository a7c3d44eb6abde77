//! Connects the [locks](crate::locks) of a process to its layout, its clock and its peers.

use replica::policies::register::Register;
use replica::protocol::Node;
use replica::{NodeId, RequestError};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};
use tokio::sync::Notify;
use tokio::time::{self, MissedTickBehavior};

use super::network::Network;
use super::wire::PeerMessage;
use crate::locks::{Environment, Locks, Seat, Seats, TICK_MS};
use crate::model::policies::Records;
use crate::model::unix_time;

/// The environment of a node that reaches its peers over TCP.
struct Process {
    node: NodeId,
    network: Weak<Network>,
    started: Instant,
    has_messages: Arc<Notify>,
}

impl Environment for Process {
    fn now_ms(&self) -> u64 {
        u64::try_from(self.started.elapsed().as_millis()).unwrap_or(u64::MAX)
    }

    fn seats(&self) -> Result<Seats, RequestError> {
        let inbox = self.network.upgrade().and_then(|it| it.own_inbox().ok());
        let seats = inbox.map(|inbox| inbox.seats());
        seats.ok_or(RequestError::NodeFailed(self.node))
    }

    fn wake(&self) {
        self.has_messages.notify_one();
    }
}

/// Creates the locks of a node, and starts the task that drives them while `network` exists.
pub(super) fn start(node: NodeId, network: Weak<Network>) -> Locks {
    let has_messages = Arc::new(Notify::new());
    let process = Process {
        node,
        network: network.clone(),
        started: Instant::now(),
        has_messages: Arc::clone(&has_messages),
    };
    tokio::spawn(drive(network, has_messages));
    // A node makes fewer than one claim or grant per nanosecond.
    let first_number = u64::try_from(unix_time().as_nanos()).unwrap_or(0);
    Locks::new(node, first_number, Box::new(process))
}

async fn drive(network: Weak<Network>, has_messages: Arc<Notify>) {
    let period = Duration::from_millis(TICK_MS);
    let mut ticks = time::interval_at(time::Instant::now() + period, period);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        let is_due = tokio::select! {
            _ = ticks.tick() => true,
            () = has_messages.notified() => false,
        };
        let Some(network) = network.upgrade() else {
            return;
        };
        if is_due {
            network.locks.tick();
        }
        network.send_locks();
    }
}

impl Network {
    /// Sends the messages of the locks.
    pub(super) fn send_locks(&self) {
        for (to, batch) in self.locks.take_batches() {
            if let Some(transport) = self.transport.get() {
                // The encoding of this variant does not depend on the policy.
                transport.send(to, PeerMessage::<Register>::Locks(batch).frame());
            }
        }
    }
}

/// Describes the partitions of `node`. `is_new` means that the cluster was bootstrapped while this
/// process ran.
pub(super) fn seats(node: &Node<Records>, is_new: bool) -> Seats {
    let layout = node.layout();
    let seat = |partition| {
        let own = node.partition(partition);
        let assignment = layout.and_then(|layout| layout.assignment(partition));
        let quorums = node.quorums(partition);
        let replicas = node.owners(partition);
        let is_majority = 2 * quorums.write > quorums.replication_factor;
        Seat {
            epoch: own.map_or(assignment.map_or(0, |it| it.epoch), |it| it.epoch()),
            needed: usize::from(is_majority) * (replicas.len() / 2 + 1),
            reachable: replicas.iter().filter(|it| node.reaches(**it)).count(),
            forwards_to: own.is_none().then(|| node.best_of(&replicas)).flatten(),
            has_entered: own.is_some_and(|it| !it.awaits_entry()),
            replicas: replicas.into(),
        }
    };
    let members = layout.map_or(node.config().nodes as usize, |it| it.members().count());
    let running = layout
        .into_iter()
        .flat_map(|it| it.members())
        .map(|(id, _)| id);
    Seats {
        placement: node.placement(),
        partitions: node.placement().partitions().map(seat).collect(),
        // The commands of a sole member end with its process.
        is_first_start: is_new || members == 1,
        running: running.filter(|id| node.reaches(*id)).collect(),
        timeout_ms: node.config().request_timeout_ms,
    }
}

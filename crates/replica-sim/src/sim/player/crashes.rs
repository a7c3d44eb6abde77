//! Crashes, restarts and failed commits, within the loss of data that the cluster tolerates.

use std::collections::BTreeSet;

use super::{Down, Player, SMALL};
use crate::sim::oracle::Simulated;
use crate::sim::system::System;
use crate::storage::CommitFault;
use replica_proto::api::NodeId;
use replica_proto::protocol::State;

impl<P: Simulated> Player<P> {
    /// Returns whether a node has all its data: each partition serves, or is rejoining after a
    /// restart.
    pub(super) fn has_data(&self, node: NodeId) -> bool {
        let is_older = self.rolled_back.iter().any(|(older, ..)| *older == node);
        self.simulation.node(node).is_some_and(|state| {
            let mut partitions = state.partitions();
            partitions.all(|(_, p)| match p.state() {
                State::Up => true,
                State::Returning => !is_older,
                _ => false,
            })
        })
    }

    /// Returns whether `node` may lose its data. Fewer nodes than a write quorum may lack their
    /// data at once; a large cluster counts them per partition. A gossip store allows any loss.
    pub(super) fn may_lose_data(&self, node: NodeId) -> bool {
        let config = self.simulation.config();
        if config.gossip.is_some() {
            return true;
        }
        if self.schedule.manages_layout() {
            return self.tolerates_loss(node);
        }
        let nodes = self.simulation.node_ids();
        let without_data: BTreeSet<NodeId> = nodes
            .filter(|node| match self.down.iter().find(|d| d.node == *node) {
                Some(down) => !config.durable || !down.was_up,
                None => !self.has_data(*node) || self.simulation.is_about_to_tear(*node),
            })
            .collect();
        let allowed = config.write_quorum as usize - 1;
        if config.nodes <= SMALL {
            return without_data.len() < allowed;
        }
        let partitions = self.simulation.owners.values();
        let mut owned = partitions.filter(|owners| owners.contains(&node));
        owned.all(|owners| {
            let others = owners.iter().filter(|owner| without_data.contains(owner));
            others.count() < allowed
        })
    }

    /// Returns whether `node` may crash. If the crash loses its data, enough other nodes must have
    /// theirs.
    pub(in crate::sim) fn may_fail(&self, node: NodeId) -> bool {
        let is_there = self.simulation.node(node).is_some();
        let has_data = self.schedule.manages_layout() || self.has_data(node);
        let keeps_data = self.simulation.config().durable || !has_data;
        is_there && (keeps_data || self.may_lose_data(node))
    }

    /// Whether a node that is down may come back without its data.
    pub(in crate::sim) fn may_come_back_empty(&self, node: NodeId) -> bool {
        let down = self.down.iter().find(|down| down.node == node);
        down.is_some_and(|down| !down.keeps_disk && (!down.was_up || self.may_lose_data(node)))
    }

    pub(super) fn fail(&mut self, node: NodeId) {
        if !self.may_fail(node) {
            return;
        }
        // In a run with layouts, `tolerates_loss` knows which partitions lack data.
        let was_up = self.schedule.manages_layout() || self.has_data(node);
        if !self.simulation.config().durable {
            self.note_loss(node);
        }
        self.simulation.fail(node);
        self.down.push(Down {
            node,
            was_up,
            keeps_disk: false,
        });
    }

    pub(super) fn bring_back(&mut self, node: NodeId, with_disk: bool) {
        let Some(at) = self.down.iter().position(|down| down.node == node) else {
            return;
        };
        let is_durable = self.simulation.config().durable;
        let with_disk = is_durable && (with_disk || !self.may_come_back_empty(node));
        self.down.remove(at);
        if !with_disk {
            self.note_loss(node);
            self.simulation.recover(node);
        } else if self.simulation.try_restart(node).is_err() {
            // The commit that failed was torn. Its data counted as lost since then.
            if self.schedule.manages_layout() && !self.has_lost_data(node) {
                self.violation(&format!("{node} refuses a disk without a torn commit"));
            }
            self.disk_faults.torn_stores_refused += 1;
            self.simulation.recover(node);
        }
    }

    pub(super) fn lose_tail(&mut self, node: NodeId) {
        let image = self.images.get(&node).cloned();
        let Some(image) = image.filter(|_| self.may_come_back_empty(node)) else {
            return self.bring_back(node, false);
        };
        self.down.retain(|down| down.node != node);
        self.note_loss(node);
        self.simulation.set_disk(node, image);
        let started = self.simulation.recover_with(node);
        if let Err(error) = started {
            self.violation(&format!(
                "the image of the disk of {node} is refused: {error}"
            ));
            return self.simulation.recover(node);
        }
        self.disk_faults.lost_tails += 1;
    }

    /// Makes the next commit of a node fail. Only a last-writer-wins store gets torn commits,
    /// because it rejects the disk or loses at most tombstones. Other stores may silently lose
    /// values.
    pub(super) fn fail_commit(&mut self, node: NodeId, fault: CommitFault) {
        if !self.simulation.config().durable || self.simulation.node(node).is_none() {
            return;
        }
        let shows = self.schedule.system != System::Siblings;
        let fault = match fault {
            CommitFault::Prefix(_) if !shows || !self.may_lose_data(node) => CommitFault::Gone,
            fault => fault,
        };
        if matches!(fault, CommitFault::Prefix(_)) {
            self.tearing.insert(node);
        }
        self.simulation.fail_next_commit(node, fault);
    }

    /// Stops the nodes whose storage has failed, as a program does.
    pub(super) fn stop_failed(&mut self) {
        for node in self.simulation.node_ids() {
            if self.simulation.has_failed(node) {
                if self.tearing.remove(&node) {
                    self.note_loss(node);
                }
                self.disk_faults.failed_commits += 1;
                self.simulation.fail(node);
                self.down.push(Down {
                    node,
                    was_up: false,
                    keeps_disk: true,
                });
            }
        }
    }
}

//! Checks that a node catches up over limited links, and is sent its missing data about once.

use bytes::Bytes;
use rand::RngExt as _;
use std::collections::BTreeMap;

use super::Player;
use crate::sim::oracle::Simulated;
use crate::sim::workload::{Kind, Operation, Task};
use replica_proto::api::{Level, NodeId};

/// The number and size of the values that the node misses. They outweigh all other data of a run.
const VALUES: usize = 24;
const VALUE_BYTES: usize = 8 << 10;

impl<P: Simulated> Player<P> {
    /// Lets one node of a healthy cluster miss writes or lose its disk, and counts the bytes that
    /// it is sent until the cluster has converged.
    pub(super) fn check_catching_up(&mut self) {
        let Some(capacity) = self.simulation.capacity.take() else {
            return;
        };
        let mut others: Vec<NodeId> = self.simulation.node_ids().collect();
        let node = others.remove(self.simulation.rng().random_range(0..others.len()));
        let loses_disk = self.simulation.rng().random_bool(0.5);
        if !loses_disk {
            self.simulation.network.partition(&[node], &others);
        }
        let missing_bytes = self.write_around(node);
        self.run_until(self.schedule.settle_ms, |player| {
            player.agree_apart_from(node)
        });
        // Until then, flow control may hold the writes for the node, which has not missed them yet.
        self.simulation
            .run_for(self.schedule.node.request_timeout_ms);

        self.simulation.capacity = Some(capacity);
        self.simulation.network.heal();
        let before = self.simulation.entry_bytes_to(node);
        if loses_disk {
            self.simulation.fail(node);
            self.simulation.recover(node);
        }
        let (_, has_converged) = self.simulation.run_rounds(self.schedule.settle_ms);
        if !has_converged {
            self.violation(&format!("{node} has not caught up over limited links"));
        }

        // A node may repeat a request or two until it has learned how slow its links are.
        let chunk_bytes = self.schedule.node.chunk_bytes.min(VALUES * VALUE_BYTES);
        let limit = (missing_bytes * 3 / 2 + 2 * chunk_bytes) as u64;
        let sent = self.simulation.entry_bytes_to(node) - before;
        if sent > limit {
            self.violation(&format!(
                "{node} lacked {missing_bytes} bytes and was sent {sent}; the limit is {limit}"
            ));
        }
    }

    /// Returns whether the other replicas of each partition of `node` have seen the same writes.
    fn agree_apart_from(&self, node: NodeId) -> bool {
        let mut first = BTreeMap::new();
        self.others(node).all(|(id, partition)| {
            let knowledge = partition.replica().knowledge();
            *first.entry(id).or_insert(knowledge) == knowledge
        })
    }

    /// Writes large values to keys of `node` through their other replicas. Returns their size.
    fn write_around(&mut self, node: NodeId) -> usize {
        let placement = self.schedule.node.placement();
        let mut bytes = 0;
        for number in 0..VALUES {
            let key = Bytes::from(format!("large {number}"));
            let mut writers = placement.owners(placement.partition_of(&key));
            if !writers.contains(&node) || writers.len() == 1 {
                continue;
            }
            writers.retain(|writer| *writer != node);

            let writer = writers[number % writers.len()];
            let put = Operation::Put(vec![b'a' + number as u8; VALUE_BYTES].into());
            let kind = Kind::Trial {
                client: 0,
                level: Level::One,
            };
            let task = Task::new(writer, key.clone(), put, kind);
            self.workload.start(&mut self.simulation, task);
            self.wait_for_answers();
            let held = self.simulation.held(&key);
            bytes += held
                .iter()
                .map(|(_, cell)| P::weight(cell))
                .max()
                .unwrap_or(0);
        }
        bytes
    }
}

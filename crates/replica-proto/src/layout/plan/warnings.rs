//! The risks of a plan.

use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use crate::api::{GivenUp, NodeId};
use crate::layout::Layout;

/// A risk of a [`Plan`](super::Plan). A warning does not prevent the plan from being applied.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Warning {
    /// The write quorum needs every replica, so one failed node stops writes at level `Quorum`.
    NodeFailureStopsWrites,
    /// The failure of one zone would stop writes at level `Quorum` in some partitions, because too
    /// few of their replicas are in other zones.
    ZoneFailureStopsWrites {
        /// The zone.
        zone: String,
        /// The number of partitions that cannot be written while the zone is down.
        partitions: u32,
    },
    /// The quorums are too small to provide the given guarantee.
    GivesUp(#[serde(with = "GivenUpFormat")] GivenUp),
    /// The cluster grows, but its replication factor stays below 3.
    FewReplicas {
        /// The number of replicas of each partition.
        replication_factor: u32,
        /// The number of nodes.
        nodes: u32,
    },
    /// The listed nodes store no partition, and only forward requests.
    NodesWithoutData(Vec<NodeId>),
    /// The writes that only this dead node has are lost.
    DeadNode(NodeId),
    /// The dead node stays a replica of some partitions until the next plan.
    DeadNodeRemains(NodeId),
    /// Some partitions have too few live replicas to keep every acknowledged write.
    AcknowledgedWritesAtRisk {
        /// The number of partitions with too few live replicas.
        partitions: u32,
    },
    /// The dead nodes can be a read quorum. If they still run, they return old data at level
    /// `Quorum` until they learn of the change.
    DeadNodesMustStayDown,
}

#[derive(Serialize, Deserialize)]
#[serde(remote = "GivenUp", rename_all = "snake_case")]
enum GivenUpFormat {
    ReadsSeeWrites,
    LaterWritesWin,
    SurvivesLossOfANode,
}

impl Layout {
    /// Returns the risks of the placement and the quorums that this layout aims for.
    pub(in crate::layout) fn warnings(&self, has_grown: bool) -> Vec<Warning> {
        let replication_factor = self.quorums.replication_factor;
        let mut warnings = if self.quorums.write == replication_factor {
            vec![Warning::NodeFailureStopsWrites]
        } else {
            self.zone_warnings()
        };
        let config = self.quorums.config();
        warnings.extend(config.gives_up().into_iter().map(Warning::GivesUp));
        let nodes = self.staying().count() as u32;
        if has_grown && replication_factor < nodes.min(3) {
            warnings.push(Warning::FewReplicas {
                replication_factor,
                nodes,
            });
        }
        let seated = self.partitions.iter().flat_map(|a| a.target().nodes());
        let seated: BTreeSet<NodeId> = seated.collect();
        let staying = self.staying().map(|(node, _)| node);
        let idle: Vec<NodeId> = staying.filter(|node| !seated.contains(node)).collect();
        if !idle.is_empty() {
            warnings.push(Warning::NodesWithoutData(idle));
        }
        warnings
    }

    fn zone_warnings(&self) -> Vec<Warning> {
        let mut stopped = BTreeMap::<&str, u32>::new();
        for set in self.partitions.iter().map(|a| a.target()) {
            let zone_of = |node| self.member(node)?.zone.as_deref();
            let mut zones: Vec<&str> = set.nodes().filter_map(zone_of).collect();
            zones.sort_unstable();
            for seats in zones.chunk_by(|a, b| a == b) {
                if set.seats.len() - seats.len() < set.write_quorum as usize {
                    *stopped.entry(seats[0]).or_default() += 1;
                }
            }
        }
        let warn = |(zone, partitions): (&str, u32)| Warning::ZoneFailureStopsWrites {
            zone: zone.to_owned(),
            partitions,
        };
        stopped.into_iter().map(warn).collect()
    }
}

impl fmt::Display for Warning {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NodeFailureStopsWrites => {
                f.write_str("the failure of any one replica stops writes at level Quorum (W = K)")
            }
            Self::ZoneFailureStopsWrites { zone, partitions } => write!(
                f,
                "the failure of zone {zone:?} stops writes at level Quorum in {partitions} of the \
                 partitions"
            ),
            Self::GivesUp(guarantee) => guarantee.fmt(f),
            Self::FewReplicas {
                replication_factor,
                nodes,
            } => write!(
                f,
                "the cluster grows to {nodes} nodes, but the replication factor is \
                 {replication_factor}; it takes 3 replicas to keep serving when a node fails"
            ),
            Self::NodesWithoutData(nodes) => {
                let ids: Vec<String> = nodes.iter().map(|node| node.0.to_string()).collect();
                let ids = ids.join(", ");
                write!(
                    f,
                    "these nodes store no keys and only forward requests: {ids}"
                )
            }
            Self::DeadNode(node) => write!(
                f,
                "the writes that only {node} has are lost: writes below level Quorum, and \
                 unacknowledged writes"
            ),
            Self::DeadNodeRemains(node) => write!(
                f,
                "{node} stays a replica of some partitions; when the running change has settled, \
                 declare it dead again to move them"
            ),
            Self::AcknowledgedWritesAtRisk { partitions } => write!(
                f,
                "acknowledged writes may be lost in {partitions} of the partitions, because too \
                 few of their replicas are alive"
            ),
            Self::DeadNodesMustStayDown => f.write_str(
                "the dead nodes can be a read quorum; make sure that they are stopped, or their \
                 clients may read old data at level Quorum",
            ),
        }
    }
}

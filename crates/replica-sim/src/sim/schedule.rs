//! A run as data: what is asked of the nodes and what is done to them, step by step.

use bytes::Bytes;

mod edit;
mod printing;

pub use edit::Edit;

use super::capacity::Capacity;
use super::feature::Feature;
use super::network::Network;
use super::report::Report;
use super::run::{Steps, run};
use super::system::System;
use crate::storage::CommitFault;
use replica_proto::api::{Config, NodeId};

/// One step of a [`Schedule`]: a client operation, a fault, a repair, or an advance of virtual
/// time.
///
/// The simulator skips a step that is not possible when the step is reached. For example, a node
/// that is down cannot crash, and a node cannot lose its data while too few other nodes have
/// theirs.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum Step {
    /// A client writes a key. The workload of the simulated store chooses the consistency level.
    Write {
        /// The node that receives the request.
        node: NodeId,
        /// The key to write.
        key: Bytes,
        /// The value to write, or `None` to delete the key.
        value: Option<Bytes>,
    },
    /// A client of the majority or sibling store writes at level `One`. In the other stores, this
    /// step is the same as [`Write`](Self::Write).
    WriteOne {
        /// The node that receives the request.
        node: NodeId,
        /// The key to write.
        key: Bytes,
        /// The value to write, or `None` to delete the key.
        value: Option<Bytes>,
    },
    /// A client writes with an idempotency key. The workload of the simulated store chooses the
    /// consistency level.
    ///
    /// The step is skipped if the client is waiting for another operation. In the gossip store, the
    /// write is sent without the idempotency key.
    WriteNamed {
        /// The node that receives the request.
        node: NodeId,
        /// The key to write.
        key: Bytes,
        /// The value to write, or `None` to delete the key. No other write to the key may use the
        /// same value.
        value: Option<Bytes>,
        /// The idempotency key. No other write may use the same one.
        name: u32,
    },
    /// A client retries a write that has an idempotency key, regardless of any earlier reply.
    ///
    /// The step is skipped if there is no such write, if the client has abandoned it, or if too
    /// many attempts of it are in flight.
    Retry {
        /// The node that receives the retry.
        node: NodeId,
        /// The idempotency key of the write to retry.
        name: u32,
    },
    /// A client reads a key.
    Read {
        /// The node that receives the request.
        node: NodeId,
        /// The key to read.
        key: Bytes,
    },
    /// The network blocks all messages from one node to another, in that direction only.
    Cut {
        /// The node whose messages are dropped.
        from: NodeId,
        /// The node that no longer receives the messages.
        to: NodeId,
    },
    /// A network partition blocks all messages between two groups of nodes.
    #[doc(alias = "network partition")]
    Part {
        /// The nodes on one side of the network partition.
        one: Vec<NodeId>,
        /// The nodes on the other side of the network partition.
        other: Vec<NodeId>,
    },
    /// The network unblocks all links.
    Heal,
    /// All network, disk and clock faults end.
    ///
    /// The network becomes reliable and unblocks all links. Scheduled commit failures are
    /// cancelled. Paused nodes resume, and all clocks run with the correct time. Crashed nodes stay
    /// down.
    Calm,
    /// The node crashes.
    #[doc(alias = "crash")]
    Fail(NodeId),
    /// A crashed node restarts from its disk.
    Restart(NodeId),
    /// A crashed node restarts with an empty disk and recovers its data from other replicas.
    Recover(NodeId),
    /// A crashed node restarts from its latest disk [image](Self::Image), and so loses all later
    /// commits. This models a weak fsync policy.
    ///
    /// The node takes a new replica ID and counts as a node that has lost its data. If there is no
    /// image, the node restarts with an empty disk.
    LoseTail(NodeId),
    /// The next commit of a node fails, and the node then crashes.
    FailCommit {
        /// The node whose commit fails.
        node: NodeId,
        /// How much of the failed commit reaches the disk.
        fault: CommitFault,
    },
    /// The simulator saves an image of the node's disk, for use by [`LoseTail`](Self::LoseTail) and
    /// [`RollBack`](Self::RollBack). Skipped if the node is down.
    #[doc(alias = "snapshot")]
    Image(NodeId),
    /// The node restarts from its latest disk [image](Self::Image), without being told that the
    /// disk was rolled back.
    ///
    /// If the node is certain to detect the rollback with the help of its peers, the rollback
    /// happens immediately. Otherwise the simulator first makes the cluster *quiescent*. It
    /// suspends network and disk faults, and waits until all nodes are up, nothing is in flight,
    /// and the node's writes have reached its peers. The restarted node then hears from all its
    /// peers before the run continues.
    ///
    /// The step is skipped in the gossip store and while any node is down. A rollback that needs a
    /// quiescent cluster is also skipped while any node is paused.
    RollBack(NodeId),
    /// A node restarts from a disk that has silently lost the entry of one key.
    ///
    /// The simulator first waits until the cluster is quiescent, as for
    /// [`RollBack`](Self::RollBack), and has converged. The run continues once a checksum
    /// comparison has made the node discard its data. The step is skipped if the node has no value
    /// for the key, or if the key has fewer than three replicas.
    #[doc(alias = "silent corruption")]
    Damage {
        /// The node whose disk loses the entry.
        node: NodeId,
        /// The key whose entry is lost.
        key: Bytes,
    },
    /// A node is presumed dead and replaced, but then the original machine returns.
    ///
    /// The simulator first waits until the cluster is quiescent, as for
    /// [`RollBack`](Self::RollBack). An empty machine then recovers in the node's place and serves
    /// for a while. The replacement disappears, and the original machine resumes with its state
    /// unchanged. The run continues once the original has abandoned its old replica ID.
    StandIn {
        /// The node that is temporarily replaced.
        node: NodeId,
        /// How long the replacement serves, in milliseconds.
        ms: u64,
    },
    /// A node's physical clock runs at a fixed offset from virtual time from this step onwards.
    Skew {
        /// The node whose clock is skewed.
        node: NodeId,
        /// The offset in milliseconds. A positive offset puts the clock ahead.
        ms: i64,
    },
    /// The node pauses: it processes no input and runs no timers. It catches up on both when it
    /// resumes. Skipped if the node is down.
    Pause(NodeId),
    /// A paused node resumes.
    Resume(NodeId),
    /// The node's physical clock freezes while the node keeps running.
    FreezeClock(NodeId),
    /// The node's frozen clock jumps to the reading that it would have had without the freeze, and
    /// runs again.
    ThawClock(NodeId),
    /// A node raises its garbage-collection watermark, in a store whose clients supply the
    /// timestamps. Skipped if the node is paused.
    RaiseHorizon {
        /// The node that raises its watermark.
        node: NodeId,
        /// The new watermark, as a timestamp.
        time: u64,
    },
    /// A node is told that a peer is reachable or unreachable. The hint may be wrong. Skipped if
    /// the node is paused.
    Hint {
        /// The node that receives the hint.
        node: NodeId,
        /// The peer that the hint is about.
        other: NodeId,
        /// Whether the hint reports the peer as reachable.
        reachable: bool,
    },
    /// Virtual time advances while the nodes run.
    Run {
        /// The duration, in virtual milliseconds.
        ms: u64,
    },
    /// A new machine starts without data, and forwards requests until a plan gives it partitions.
    ///
    /// The simulator skips this step unless the nodes manage a [layout](replica_proto::layout). The
    /// same holds for `Destroy`, `Plan`, `Apply` and `FailAdoption`.
    Boot(NodeId),
    /// The machine of a current or former cluster member stops permanently. Skipped if the cluster
    /// could not remove the node afterwards, for example because too few replicas would remain.
    Destroy(NodeId),
    /// An operator plans a change. Skipped if the node is down or the planner refuses the change.
    Plan {
        /// The node whose layout the operator reads.
        node: NodeId,
        /// The parts of the change.
        edits: Vec<Edit>,
        /// The number by which [`Apply`](Self::Apply) refers to the plan.
        name: u32,
    },
    /// An operator applies a plan, which may be stale by now. Skipped if the node is down or
    /// paused, or if a replica set would have too few replicas with data.
    Apply {
        /// The node that receives the plan.
        node: NodeId,
        /// The number of the plan.
        name: u32,
    },
    /// A node crashes while it stores its next new layout. The node has one write batch for each
    /// affected partition, and only some of the batches reach its disk.
    FailAdoption {
        /// The node whose commits fail.
        node: NodeId,
        /// A bit mask. Batch `i` reaches the disk if bit `i % 8` is set. If the layout's own batch
        /// fails, the others fail too in two cases: the layout is the initial one, or the node is
        /// the only replica of the key that stores the layout.
        committed: u8,
    },
    /// Virtual time advances until the first node has adopted a new layout.
    AwaitLayout {
        /// The longest wait, in virtual milliseconds.
        ms: u64,
    },
}

/// A simulation run written as a list of steps, which can be replayed and
/// [minimised](super::shrink()).
///
/// After the last step, the simulator ends all faults, restarts the crashed nodes and waits for the
/// cluster to converge. It then checks all guarantees of the simulated store. The `Display`
/// implementation prints the schedule as a Rust test.
///
/// ```
/// use replica::sim::{Schedule, Step, System};
/// use replica::{Config, NodeId};
///
/// let mut schedule = Schedule::new(System::Majority, 1, Config::new(NodeId(1), 3));
/// schedule.network.loss = 0.3;
/// schedule.steps = vec![
///     (0, Step::Write { node: NodeId(1), key: "a".into(), value: Some("v".into()) }),
///     (64, Step::Run { ms: 40 }),
///     (128, Step::Read { node: NodeId(2), key: "a".into() }),
/// ];
/// let report = schedule.run();
/// assert!(report.violations.is_empty(), "{report}");
/// assert!(schedule.to_string().contains("#[test]"));
/// ```
#[derive(Debug, Clone, PartialEq)]
#[non_exhaustive]
pub struct Schedule {
    /// The store to simulate. It selects the client workload and the guarantees to check.
    pub system: System,
    /// The feature to simulate. If set, it replaces the workload and the guarantees of `system`.
    pub feature: Option<Feature>,
    /// The seed for replica IDs and for the network's random behaviour.
    pub seed: u64,
    /// The configuration that all nodes share. The simulator sets its `node` field for each node.
    pub node: Config,
    /// The network settings at the start of the run.
    pub network: Network,
    /// The limits of the links and nodes. Unlike faults, they last until the end of the run.
    pub capacity: Option<Capacity>,
    /// The time limit for the cluster to converge after all faults have ended, in virtual
    /// milliseconds.
    pub settle_ms: u64,
    /// Whether clients vary the consistency levels of their reads and writes.
    ///
    /// If set, clients of the causal store may also request only one session guarantee, or none,
    /// depending on the seed. In the sibling store, the simulator then also checks the values that
    /// reads return. In the timestamped store, it also raises garbage-collection watermarks.
    pub mixes: bool,
    /// Whether the cluster's [layout](replica_proto::layout) (its nodes, replicas and quorums) can
    /// change during the run. If so, the configuration in the field `node` gives only the initial
    /// layout.
    pub layouts: bool,
    /// Whether the nodes run as in [`Simulation::shipped`](super::Simulation::shipped).
    pub shipped: bool,
    /// The steps, each paired with the position in the random number stream at which the step
    /// starts.
    ///
    /// Because the positions are fixed, removing one step does not change the random numbers that
    /// decide the loss and delay of another step's messages.
    pub steps: Vec<(u64, Step)>,
}

impl Schedule {
    /// Creates a schedule with no steps and a reliable network.
    pub fn new(system: System, seed: u64, node: Config) -> Self {
        Self {
            system,
            feature: None,
            seed,
            node,
            network: Network::default(),
            capacity: None,
            settle_ms: 120_000,
            mixes: false,
            layouts: false,
            shipped: false,
            steps: Vec::new(),
        }
    }

    /// Runs the schedule and returns its report. A panic during the run is reported as a violation.
    ///
    /// # Panics
    /// Panics if the configuration is invalid.
    #[inline]
    pub fn run(&self) -> Report {
        run(self.clone(), Steps::Recorded).0
    }

    /// Returns whether the nodes manage a layout, even if no operator changes it.
    pub(super) const fn manages_layout(&self) -> bool {
        self.layouts || (self.shipped && self.node.gossip.is_none())
    }

    /// Returns whether this run of a feature or of layout changes has a reliable network, and only
    /// the steps of clients and operators. Every request of such a run must succeed.
    pub fn is_free_of_faults(&self) -> bool {
        let mut steps = self.steps.iter().map(|(_, step)| step);
        self.network == Network::default()
            && self.capacity.is_none()
            && (self.feature.is_some() || self.layouts)
            && steps.all(|step| match step {
                Step::Plan { edits, .. } => edits.iter().all(|edit| edit.dead().is_none()),
                Step::Write { .. } | Step::WriteOne { .. } | Step::Read { .. } => true,
                Step::Boot(_) | Step::Apply { .. } | Step::RaiseHorizon { .. } => true,
                Step::Run { .. } | Step::AwaitLayout { .. } | Step::Calm => true,
                _ => false,
            })
    }

    /// Describes the cluster and its network in one line.
    pub(super) fn setting(&self) -> String {
        let config = &self.node;
        let network = &self.network;
        let feature = self.feature.map(|feature| format!("{feature}, "));
        let limits = self.capacity.map(|limits| format!(", limited, {limits:?}"));
        format!(
            "{}{}{}{} nodes, K {}, W {}, R {}, P {}, {:?}, loss {}, duplication {}, latency {} ms, stragglers {}{}",
            feature.unwrap_or_default(),
            if self.layouts { "layouts, " } else { "" },
            if self.shipped { "shipped, " } else { "" },
            config.nodes,
            config.replication_factor,
            config.write_quorum,
            config.read_quorum,
            config.partitions,
            config.clock,
            network.loss,
            network.duplication,
            network.max_latency_ms,
            network.straggler,
            limits.unwrap_or_default(),
        )
    }
}

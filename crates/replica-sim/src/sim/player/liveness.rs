//! Checks that a cluster serves again after all faults. A cluster that does nothing must not pass.

use bytes::Bytes;

use super::{Player, keys};
use crate::sim::oracle::Simulated;
use crate::sim::workload::{Kind, Operation, Task};
use replica_proto::api::{Level, NodeId, RequestError};

/// The sync intervals within which a healthy cluster must converge after new writes. Most need one
/// or two, but a node that syncs with one peer per interval can need more.
const MAX_ROUNDS: u64 = 40;

/// The attempts within which a request must succeed. See `may_succeed_now` for the two reasons to
/// retry.
pub(super) const MAX_ATTEMPTS: usize = 3;

/// The most nodes that get new requests. Converging on the writes of a thousand nodes would take
/// longer than the rest of the run.
const MAX_NODES: usize = 100;

/// A failed request, with its error if it got a reply.
type Failed = (Task, Option<RequestError>);

impl<P: Simulated> Player<P> {
    /// Writes and reads through up to `MAX_NODES` nodes, at each level of the workload. All
    /// requests must succeed, and the cluster must converge again. Returns the sync intervals that
    /// this took.
    pub(super) fn check_liveness(&mut self) -> usize {
        let all = self.simulation.node_ids();
        let step = (self.schedule.node.nodes as usize).div_ceil(MAX_NODES);
        let nodes: Vec<NodeId> = all.step_by(step).collect();
        let keys = keys(self.schedule.node.nodes);
        for level in self.workload.levels() {
            for group in nodes.chunks(keys.len()) {
                let writes = |node: NodeId| Operation::Put(Bytes::from(format!("live{}", node.0)));
                self.try_all(group, &keys, *level, writes);
                self.try_all(group, &keys, *level, |_| Operation::Get);
            }
        }
        let limit_ms = MAX_ROUNDS * self.simulation.config().sync_interval_ms;
        let (rounds, converged) = self.simulation.run_rounds(limit_ms);
        if !converged {
            self.violation(&format!(
                "not live: nodes do not know the same {MAX_ROUNDS} rounds after new writes"
            ));
        }
        rounds.len()
    }

    /// Runs one operation through each of `nodes`, each on its own key.
    fn try_all(
        &mut self,
        nodes: &[NodeId],
        keys: &[Bytes],
        level: Level,
        operation: impl Fn(NodeId) -> Operation,
    ) {
        let trials = nodes.iter().zip(keys).enumerate();
        let trials = trials.map(|(client, (node, key))| Task {
            node: *node,
            key: key.clone(),
            operation: operation(*node),
            kind: Kind::Trial { client, level },
        });
        let trials: Vec<Task> = trials.collect();
        self.course.live_requests += trials.len() as u64;
        let mut failed = self.try_once(trials);
        for _ in 1..MAX_ATTEMPTS {
            if !self.may_succeed_now(&failed) {
                break;
            }
            self.course.live_retries += failed.len() as u64;
            failed = self.try_once(failed.into_iter().map(|(trial, _)| trial).collect());
        }
        for (trial, error) in failed {
            let kind = if trial.is_read() { "read" } else { "write" };
            let why = error.map_or("it is not answered".into(), |error| error.to_string());
            let Task { node, .. } = trial;
            self.violation(&format!(
                "not live: a {kind} through {node} at level {level:?}: {why}"
            ));
        }
    }

    /// Returns whether all failures allow a retry, and waits until the retry can succeed. A key or
    /// a node may still have a timestamp from a clock that was ahead. Also, a replica that has
    /// restarted reports an unknown outcome for a forwarded write, which it might have executed
    /// before the restart.
    fn may_succeed_now(&mut self, failed: &[Failed]) -> bool {
        let mut ahead_ms = 0;
        for (_, error) in failed {
            match error {
                Some(RequestError::TimestampAhead { ahead_ms: by, .. }) => {
                    ahead_ms = ahead_ms.max(*by);
                }
                // The other logical clocks may be ahead too. They advance only once real time
                // reaches them.
                Some(RequestError::ClockAhead {
                    node, ahead_ms: by, ..
                }) => {
                    let partitions = self.simulation.partitions_of(*node);
                    let leads = partitions.map(|(_, partition)| partition.lead_over_physical_ms());
                    ahead_ms = leads.fold(ahead_ms.max(*by), u64::max);
                }
                Some(RequestError::Unreachable {
                    may_take_effect: true,
                    ..
                }) => {}
                _ => return false,
            }
        }
        if ahead_ms > 0 {
            self.simulation.run_for(ahead_ms + 1);
        }
        !failed.is_empty()
    }

    /// Runs operations, and returns those that fail.
    fn try_once(&mut self, trials: Vec<Task>) -> Vec<Failed> {
        self.simulation.watch_answers();
        for trial in &trials {
            self.workload.start(&mut self.simulation, trial.clone());
        }
        self.wait_for_answers();
        let answers = self.simulation.take_watched();
        let mut failed = Vec::new();
        for trial in trials {
            let answer = answers.iter().find(|(node, _)| *node == trial.node);
            match answer.map(|(_, result)| result) {
                Some(Ok(())) => {}
                Some(Err(error)) => failed.push((trial, Some(error.clone()))),
                None => failed.push((trial, None)),
            }
        }
        failed
    }

    /// Runs until all requests are answered, or past every deadline.
    pub(super) fn wait_for_answers(&mut self) {
        let limit_ms = self.simulation.config().request_timeout_ms + 1;
        self.run_until(limit_ms, |player| player.simulation.is_idle());
        self.workload.poll(&mut self.simulation);
    }
}

//! Makes a run that fails smaller, as long as it fails.

use super::network::Network;
use super::report::Report;
use super::schedule::{Schedule, Step};
use replica_proto::api::{Config, NodeId};

/// Minimises a failing schedule: returns a smaller schedule whose report still satisfies `fails`.
///
/// The search tries fewer steps, fewer nodes, fewer keys, fewer network faults, default
/// configuration values and shorter delays. It runs at most `max_runs` schedules. Returns `None` if
/// the original schedule does not fail.
///
/// The result is a local minimum. Removing any single step makes the failure disappear, unless the
/// search reached `max_runs` first.
///
/// ```
/// use replica::sim::{Campaign, record_seed, shrink};
///
/// let (_, schedule) = record_seed(3, &Campaign::default());
/// let schedule = schedule.expect("a run of single steps");
/// // Not a failure, but something to look for.
/// let small = shrink(&schedule, 500, |report| report.succeeded.0 > 1);
/// let small = small.expect("many operations succeed");
/// assert!(small.steps.len() <= 4, "{small}");
/// assert!(small.run().succeeded.0 > 1);
/// ```
#[doc(alias = "minimize")]
pub fn shrink(
    schedule: &Schedule,
    max_runs: usize,
    mut fails: impl FnMut(&Report) -> bool,
) -> Option<Schedule> {
    shrink_with(schedule, max_runs, |schedule| fails(&schedule.run()))
}

/// Shrinks a schedule that `fails` runs.
pub(super) fn shrink_with(
    schedule: &Schedule,
    max_runs: usize,
    fails: impl FnMut(&Schedule) -> bool,
) -> Option<Schedule> {
    let mut shrinker = Shrinker {
        best: schedule.clone(),
        runs_left: max_runs,
        fails,
    };
    if !shrinker.accepts(schedule.clone()) {
        return None;
    }
    // Each pass may make room for those before it.
    while shrinker.pass() {}
    Some(shrinker.best)
}

/// The smallest failing schedule so far.
struct Shrinker<F> {
    best: Schedule,
    runs_left: usize,
    fails: F,
}

impl<F: FnMut(&Schedule) -> bool> Shrinker<F> {
    /// Returns whether a candidate still fails, and keeps it if so.
    fn accepts(&mut self, candidate: Schedule) -> bool {
        if self.runs_left == 0 || candidate.node.validate().is_err() {
            return false;
        }
        self.runs_left -= 1;
        let has_failed = (self.fails)(&candidate);
        if has_failed {
            self.best = candidate;
        }
        has_failed
    }

    /// Tries a change of the best schedule, and returns whether it was kept.
    fn try_change(&mut self, change: impl FnOnce(&mut Schedule)) -> bool {
        let mut candidate = self.best.clone();
        change(&mut candidate);
        candidate != self.best && self.accepts(candidate)
    }

    /// Tries each reduction once, and returns whether any was kept.
    fn pass(&mut self) -> bool {
        // `|` does not short-circuit, so every reduction is tried.
        self.drop_steps()
            | self.drop_edits()
            | self.drop_nodes()
            | self.calm_network()
            | self.plain_config()
            | self.shorten()
    }

    /// Leaves out runs of steps, long ones first.
    fn drop_steps(&mut self) -> bool {
        let before = self.best.steps.len();
        let mut length = before;
        while length > 0 {
            let mut start = 0;
            while start < self.best.steps.len() {
                let end = (start + length).min(self.best.steps.len());
                let is_dropped = self.try_change(|schedule| {
                    schedule.steps.drain(start..end);
                });
                if !is_dropped {
                    start = end;
                }
            }
            length /= 2;
        }
        self.best.steps.len() < before
    }

    /// Leaves out single edits of plans.
    fn drop_edits(&mut self) -> bool {
        let mut has_helped = false;
        for at in 0..self.best.steps.len() {
            let Step::Plan { edits, .. } = &self.best.steps[at].1 else {
                continue;
            };
            for edit in (0..edits.len()).rev() {
                has_helped |= self.try_change(|schedule| {
                    if let Step::Plan { edits, .. } = &mut schedule.steps[at].1 {
                        edits.remove(edit);
                    }
                });
            }
        }
        has_helped
    }

    /// Tries fewer nodes. The steps of removed nodes are dropped, or moved to the remaining nodes.
    fn drop_nodes(&mut self) -> bool {
        [3, 5, 7, 15].into_iter().any(|nodes| {
            // Plans name the nodes of layout 0.
            if nodes >= self.best.node.nodes || self.best.layouts {
                return false;
            }
            self.try_change(|schedule| {
                resize(&mut schedule.node, nodes);
                schedule
                    .steps
                    .retain_mut(|(_, step)| keep_nodes(step, |node| node.0 <= nodes));
            }) || self.try_change(|schedule| {
                resize(&mut schedule.node, nodes);
                for (_, step) in &mut schedule.steps {
                    map_nodes(step, |node| NodeId((node.0 - 1) % nodes + 1));
                }
            })
        })
    }

    fn calm_network(&mut self) -> bool {
        let usual = Network::default();
        self.try_change(|it| it.network.loss = usual.loss)
            | self.try_change(|it| it.network.duplication = usual.duplication)
            | self.try_change(|it| it.network.straggler = usual.straggler)
            | self.try_change(|it| it.network.max_latency_ms = usual.max_latency_ms)
    }

    fn plain_config(&mut self) -> bool {
        let usual = Config::new(NodeId(1), self.best.node.nodes);
        // The caller's timestamps are part of what the system is.
        let takes_time = self.best.node.clock == replica_proto::api::ClockKind::Caller;
        self.try_change(|it| it.mixes = false)
            | (!takes_time && self.try_change(|it| it.node.clock = usual.clock))
            | self.try_change(|it| it.node.durable = usual.durable)
            | self.try_change(|it| it.node.partitions = usual.partitions)
            | self.try_change(|it| it.node.request_timeout_ms = usual.request_timeout_ms)
            | self.try_change(|it| it.node.resend_ms = usual.resend_ms)
            | self.try_change(|it| it.node.sync_interval_ms = usual.sync_interval_ms)
            | self.try_change(|it| it.node.chunk_keys = usual.chunk_keys)
            | self.try_change(|it| it.node.max_log_events = usual.max_log_events)
            | self.try_change(|it| it.node.operation_memory = usual.operation_memory)
            | self.try_change(|it| it.node.max_exceptions = usual.max_exceptions)
    }

    /// Tries a single key and shorter waits.
    fn shorten(&mut self) -> bool {
        let mut has_helped = self.try_change(|schedule| {
            for (_, step) in &mut schedule.steps {
                if let Step::Write { key, .. }
                | Step::WriteOne { key, .. }
                | Step::WriteNamed { key, .. }
                | Step::Read { key, .. } = step
                {
                    *key = "a".into();
                }
            }
        });
        for at in 0..self.best.steps.len() {
            for shorter in [1, 5, 40] {
                has_helped |= self.try_change(|schedule| match &mut schedule.steps[at].1 {
                    Step::Run { ms } if *ms > shorter => *ms = shorter,
                    _ => {}
                });
            }
        }
        has_helped
    }
}

/// Makes the configuration one for fewer nodes, with the quorums that go with it.
fn resize(config: &mut Config, nodes: u32) {
    let owned_by_all = config.replication_factor == config.nodes;
    let owners = if owned_by_all {
        nodes
    } else {
        config.replication_factor.min(nodes)
    };
    config.nodes = nodes;
    if owners != config.replication_factor {
        *config = config.clone().with_owners(owners);
    }
}

/// Removes nodes from a step, and returns whether anything remains of the step.
fn keep_nodes(step: &mut Step, is_kept: impl Fn(NodeId) -> bool) -> bool {
    if let Step::Part { one, other } = step {
        one.retain(|node| is_kept(*node));
        other.retain(|node| is_kept(*node));
        return !one.is_empty() && !other.is_empty();
    }
    nodes_of(step).into_iter().all(|node| is_kept(*node))
}

/// Replaces each node of a step.
fn map_nodes(step: &mut Step, to: impl Fn(NodeId) -> NodeId) {
    for node in nodes_of(step) {
        *node = to(*node);
    }
    if let Step::Part { one, other } = step {
        one.sort();
        one.dedup();
        other.sort();
        other.dedup();
        // A node cannot be on both sides.
        other.retain(|node| !one.contains(node));
    }
}

fn nodes_of(step: &mut Step) -> Vec<&mut NodeId> {
    match step {
        Step::Part { one, other } => one.iter_mut().chain(other).collect(),
        Step::Cut { from: a, to: b }
        | Step::Hint {
            node: a, other: b, ..
        } => vec![a, b],
        Step::Write { node, .. }
        | Step::WriteOne { node, .. }
        | Step::WriteNamed { node, .. }
        | Step::Retry { node, .. }
        | Step::Read { node, .. }
        | Step::FailCommit { node, .. }
        | Step::Damage { node, .. }
        | Step::StandIn { node, .. }
        | Step::Skew { node, .. }
        | Step::RaiseHorizon { node, .. }
        | Step::Plan { node, .. }
        | Step::Apply { node, .. }
        | Step::FailAdoption { node, .. }
        | Step::Boot(node)
        | Step::Destroy(node)
        | Step::Fail(node)
        | Step::Restart(node)
        | Step::Recover(node)
        | Step::LoseTail(node)
        | Step::Image(node)
        | Step::Pause(node)
        | Step::Resume(node)
        | Step::FreezeClock(node)
        | Step::ThawClock(node)
        | Step::RollBack(node) => vec![node],
        Step::Heal | Step::Calm | Step::Run { .. } | Step::AwaitLayout { .. } => Vec::new(),
    }
}

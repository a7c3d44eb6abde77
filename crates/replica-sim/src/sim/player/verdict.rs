//! The end of a run: the cluster converges and serves again, and its guarantees are checked.

use super::liveness::MAX_ATTEMPTS;
use super::{Player, keys};
use crate::sim::network::Network;
use crate::sim::oracle::Simulated;
use crate::sim::report::{NamedWrites, Report};
use crate::sim::simulation::Round;
use replica_proto::api::{NodeId, RequestError};

impl<P: Simulated> Player<P> {
    /// Retries the open named writes through varying nodes. This takes several attempts, because a
    /// retry yields to the delayed queries of another retry of the same write.
    fn ask_for_what_is_open(&mut self) {
        let nodes: Vec<NodeId> = self.simulation.node_ids().collect();
        // All retries start at once, which limited links or flow control could not carry in time.
        let capacity = self.simulation.capacity.take();
        let least_room = self.simulation.replace_least_room(None);
        let backlog_ms = self.simulation.queues.backlog_ms(self.simulation.now_ms());
        self.simulation.run_for(backlog_ms);
        for attempt in 0..MAX_ATTEMPTS as u32 {
            for name in self.open_names() {
                let node = nodes[(name + attempt) as usize % nodes.len()];
                self.retry(node, name);
            }
            self.wait_for_answers();
        }
        self.simulation.capacity = capacity;
        self.simulation.replace_least_room(least_room);
    }

    /// Returns the violations of named writes. Each must have succeeded by now, unless a node has
    /// lost data, a layout change hides its outcome, or a clock or the garbage-collection watermark
    /// rejects its timestamp.
    fn judge_names(&mut self, tally: &mut NamedWrites) -> Vec<String> {
        let has_lost_data = self.simulation.has_lost_data();
        let has_switched = self.simulation.layout_changes().switches > 0;
        let was_clock_ahead = self.simulation.counters().times_ahead > 0;
        let Some(names) = self.workload.names() else {
            return Vec::new();
        };
        let mut found = names.check(&self.simulation);
        *tally = names.tally();
        let failures = names.failures();
        self.workload.close(&mut self.simulation);
        for (name, error) in failures {
            tally.undecided += 1;
            let is_refused = match error {
                RequestError::TimestampAhead { .. }
                | RequestError::ClockAhead { .. }
                | RequestError::ClockExhausted { .. }
                | RequestError::TimestampBelowHorizon { .. } => true,
                // A replica that has entered an epoch cannot say what earlier replicas have executed.
                // It says so at the deadline, which is too late for a node that has forwarded the retry.
                RequestError::OutcomeUnknown { .. }
                | RequestError::Deadline {
                    may_take_effect: true,
                    ..
                } if has_switched => true,
                // A node that has tried several replicas does not report why the last one refused.
                RequestError::OutcomeUnknown { denied: 0, .. } => {
                    self.horizon > 0 || was_clock_ahead
                }
                _ => false,
            };
            if !has_lost_data && !is_refused {
                found.push(format!(
                    "write {name} fails although all nodes are up with their data: {error}"
                ));
            }
        }
        found
    }

    /// Ends all faults.
    fn end_faults(&mut self) {
        self.simulation.network = Network::default();
        self.simulation.heal_disks();
        self.simulation.heal_clocks();
        while let Some(down) = self.down.first() {
            self.bring_back(down.node, true);
        }
        for (node, other) in std::mem::take(&mut self.misled) {
            self.simulation.hint(node, other, true);
        }
        for node in self.simulation.node_ids() {
            self.simulation.connect(node);
        }
    }

    /// Describes a cluster that has not converged.
    fn not_converged(&self) -> Vec<String> {
        let limit_s = self.schedule.settle_ms / 1000;
        let mut found = vec![format!(
            "the healed cluster has not converged within {limit_s} s"
        )];
        for node in self.simulation.node_ids().take(7) {
            let partitions = self.simulation.partitions_of(node);
            found.extend(partitions.map(|(_, p)| format!("{:?}", p.status())));
        }
        found
    }

    /// Ends all faults, lets the cluster settle and go on, and judges the run.
    pub(super) fn finish(&mut self, setting: &str) -> Report {
        self.end_faults();
        let settle_ms = if self.finish_changes() {
            self.schedule.settle_ms
        } else {
            0
        };
        let (rounds, mut converged) = self.simulation.run_rounds(settle_ms);
        self.check_rolled_back();
        self.workload.poll(&mut self.simulation);
        let mut found = Vec::new();
        if converged {
            self.ask_for_what_is_open();
            converged = self.simulation.run_rounds(settle_ms).1;
        }
        let mut named = NamedWrites::default();
        let mut live_rounds = 0;
        if converged {
            self.check_changes();
            self.workload.note_converged(&mut self.simulation);
            live_rounds = self.check_liveness();
            found.extend(self.judge_names(&mut named));
            self.simulation.check_all();
            self.simulation.check_final();
            let mut keys = keys(self.schedule.node.nodes);
            keys.extend(self.filler_keys());
            found.extend(self.workload.check(&mut self.simulation, &keys));
            if self.schedule.is_free_of_faults() {
                found.extend(if self.schedule.layouts {
                    self.failures()
                } else {
                    self.workload.failures()
                });
            }
            // Only the clients of the stores write plain values to a fixed layout.
            if self.schedule.feature.is_none() && !self.schedule.layouts {
                self.check_catching_up();
            }
        } else {
            found.extend(self.not_converged());
        }
        Report {
            setting: setting.to_owned(),
            named,
            converged,
            live_rounds,
            ..self.report(found, rounds)
        }
    }

    fn report(&self, mut found: Vec<String>, rounds: Vec<Round>) -> Report {
        let simulation = &self.simulation;
        let counters = simulation.counters();
        let failed = counters.audits_failed - self.audits_of_damages;
        if failed > 0 {
            found.push(format!("I3: {failed} audits of sound disks have failed"));
        }
        let violations = [simulation.violations(), &self.violations, &found].concat();
        let (succeeded, asked) = self.workload.tally(simulation);
        let mut course = self.course;
        course.layouts = course.layouts.plus(simulation.layout_changes());
        self.workload.count_paths(&mut course);
        course.held = simulation.held;
        course.batched = simulation.batched;
        Report {
            seed: self.schedule.seed,
            violations,
            counters,
            disk_faults: self.disk_faults,
            course,
            lags: simulation.lags().to_vec(),
            succeeded: (succeeded, asked),
            refused: asked - succeeded,
            unjudged: self.workload.unjudged(),
            nodes: simulation.config().nodes,
            converge_ms: rounds.len() as u64 * simulation.config().sync_interval_ms,
            rounds,
            messages: simulation.messages(),
            bytes: simulation.bytes(),
            trace_hash: simulation.trace_hash(),
            system: self.schedule.system,
            ..Report::default()
        }
    }
}

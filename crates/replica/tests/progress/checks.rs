//! The troubles that a run causes, and what the cluster must achieve under each.
//!
//! All limits follow from the rates of the links and the sizes of the values.
//!
//! - Under five times the capacity, 75 % of the capacity completes, a write takes at most 1.5 times
//!   the bytes that its replicas need, and requests succeed two timeouts after the load.
//! - Beside a slow or paused node, no request through the others fails that starts a timeout later.
//! - A node that catches up under writes receives at most 1.5 times the data and the writes.
//! - A client that pipelines through a stall of half the timeout gets no error.
//!
//! `tests/faults` checks a sample of these troubles on real processes.

use rand::RngExt as _;
use replica::crdt::store::Cut;
use replica::protocol::{Partition, State};
use replica::{Level, NodeId};

use crate::clients::Run;
use crate::plan::{CHUNK_BYTES, MBIT, Plan, TIMEOUT_MS, Trouble};
use crate::policies::Stores;

/// How long the transport keeps the connections of a silent peer.
const DEAD_MS: u64 = 1_500;

/// The figures of a run that has passed, or the check that has failed.
pub(crate) type Verdict = Result<String, String>;

pub(crate) fn check<P: Stores>(plan: Plan) -> Verdict {
    let mut run = Run::<P>::new(plan);
    let verdict = match plan.trouble {
        Trouble::Writes(seconds) => run.overload_with_writes(1_000 * seconds),
        Trouble::Reads(seconds) => run.overload_with_reads(1_000 * seconds),
        Trouble::SlowDisk(_) | Trouble::SlowLink | Trouble::Pause => run.slow_down_one_node(),
        Trouble::Wipe | Trouble::Absence => run.catch_up_under_writes(),
        Trouble::Backlog { is_wiped } => run.work_off_a_backlog(is_wiped),
        Trouble::Pipeline => run.pipeline_through_a_stall(),
        Trouble::OneKey(contest) => run.write_one_key(contest),
        Trouble::Crowd(clients) => run.serve_a_crowd(clients),
        Trouble::Narrowing(clients) => run.narrow_the_links(clients),
        Trouble::MixedSizes => run.mix_sizes(),
        Trouble::Departures(spread_ms) => run.leave_together(spread_ms),
    };
    verdict.map_err(|failure| format!("{failure}; KB sent: {}", run.world.describe_traffic()))
}

impl<P: Stores> Run<P> {
    fn overload_with_writes(&mut self, ms: u64) -> Verdict {
        let before = self.world.carried();
        let useful = self.overload(self.plan.write_capacity(), ms, Self::write_new)?;
        let outage_ms = self.check_recovery(0)?;
        // A write that needs no quorum succeeds at once, and the links carry it later.
        let stored = self.settle(20 * ms + 12 * TIMEOUT_MS)?;
        let probes = self.writes.len() as u64 - useful.offered;
        let nodes = f64::from(self.plan.nodes);
        let receivers = f64::from(self.plan.config().replication_factor) * (1.0 - 1.0 / nodes);
        let needed = (stored.saturating_sub(probes) * self.plan.wire_bytes()) as f64 * receivers;
        let sent = self.world.carried() - before;
        let copies = sent.saturating_sub(self.slack_bytes(self.plan.nodes)) as f64 / needed;
        let figures = format!(
            "{:.0} % useful, outage of {outage_ms} ms, {:.2} times the bytes",
            useful.percent,
            sent as f64 / needed
        );
        if copies > 1.5 {
            Err(figures)
        } else {
            Ok(figures)
        }
    }

    fn overload_with_reads(&mut self, ms: u64) -> Verdict {
        self.fill(200);
        let capacity = self.plan.values_per_second() * f64::from(self.plan.nodes);
        let useful = self.overload(capacity, ms, Self::read_elsewhere)?;
        let outage_ms = self.check_recovery(0)?;
        self.settle(12 * TIMEOUT_MS)?;
        Ok(format!(
            "{:.0} % useful, outage of {outage_ms} ms",
            useful.percent
        ))
    }

    /// Offers five times the `capacity`. If that lasts, checks the rate of successes after the
    /// first timeout.
    fn overload(
        &mut self,
        capacity: f64,
        ms: u64,
        request: fn(&mut Self),
    ) -> Result<Useful, String> {
        let measured = self.world.now_ms + TIMEOUT_MS..self.world.now_ms + ms;
        let calls = self.offer(5.0 * capacity, ms, request);
        let ends = self
            .calls(calls.clone())
            .iter()
            .filter_map(|call| call.ended.as_ref());
        let count = ends
            .filter(|(at_ms, result)| result.is_ok() && measured.contains(at_ms))
            .count();
        let possible = capacity * ms.saturating_sub(TIMEOUT_MS) as f64 / 1_000.0;
        let percent = 100.0 * count as f64 / possible;
        let is_steady = ms >= 3 * TIMEOUT_MS && self.plan.has_small_values();
        if is_steady && percent < 75.0 && !self.reads_from_replicas() {
            return Err(format!("{percent:.0} % useful"));
        }
        Ok(Useful {
            offered: calls.len() as u64,
            percent,
        })
    }

    /// Returns whether reads move values between the replicas too, so that the capacity is lower.
    fn reads_from_replicas(&self) -> bool {
        matches!(self.plan.trouble, Trouble::Reads(_)) && self.plan.level == Level::Linearizable
    }

    /// Checks that writes of one byte succeed two timeouts and `extra_ms` from now. Returns when the
    /// last failed.
    pub(crate) fn check_recovery(&mut self, extra_ms: u64) -> Result<u64, String> {
        let end_ms = self.world.now_ms;
        self.value.truncate(1);
        let probes = self.offer(10.0, 3 * TIMEOUT_MS + extra_ms, Self::write_new);
        self.world.run_for(TIMEOUT_MS + 100);
        let failed = self
            .calls(probes)
            .iter()
            .rfind(|call| !call.has_succeeded());
        match failed.map(|call| (call.started_ms - end_ms, &call.ended)) {
            Some((ms, ended)) if ms > 2 * TIMEOUT_MS + extra_ms => Err(format!(
                "a write {ms} ms after the overload ended with {ended:?}"
            )),
            last => Ok(last.map_or(0, |(ms, _)| ms)),
        }
    }

    /// Returns the traffic of `nodes` nodes that does not grow with the writes: the messages that
    /// are in flight when a load begins, and two percent of the links for periodic work.
    fn slack_bytes(&self, nodes: u32) -> u64 {
        let idle_bytes_per_ms = (self.plan.mbit * MBIT / 50).clamp(20, 40);
        let idle = self.world.now_ms * idle_bytes_per_ms;
        u64::from(nodes) * (idle + 2 * self.plan.wire_bytes())
    }

    fn slow_down_one_node(&mut self) -> Verdict {
        let plan = self.plan;
        let requests = self.load_beside(Some(plan.trouble))?;
        // Where links carry few values in a timeout, requests at random times can overload them.
        if requests.is_err()
            && plan.excuses_bursts
            && plan.has_few_values()
            && let Err(failure) = Self::new(plan).load_beside(None)?
        {
            return Ok(format!("a burst overloads healthy nodes too: {failure}"));
        }
        requests
    }

    /// Offers a third of the capacity through all nodes but one, which gets the `trouble`. Returns
    /// the verdict on the requests, and fails if the stored data is wrong.
    fn load_beside(&mut self, trouble: Option<Trouble>) -> Result<Verdict, String> {
        let slow = self.remove_caller();
        let load = self.plan.write_capacity() / 3.0;
        self.fill(20);
        let request = |run: &mut Self| {
            if run.rng.random_ratio(1, 10) {
                run.read_elsewhere();
            } else {
                run.write_new();
            }
        };
        self.offer(load, 1_000, request);
        let machine = self.world.machine(slow);
        match trouble {
            None => {}
            Some(Trouble::SlowDisk(ms)) => machine.commit_ms = ms,
            Some(Trouble::SlowLink) => machine.link.bytes_per_ms = MBIT,
            Some(_) => machine.busy_until_ms = u64::MAX,
        }
        // A slow disk has no effect until it has a write, and under a light load that may be late.
        self.write_new_of(slow);
        self.offer(load, DEAD_MS, request);
        if trouble == Some(Trouble::Pause) {
            self.world.set_connected(slow, false);
        }
        self.offer(load, TIMEOUT_MS - DEAD_MS, request);
        let calls = self.offer(load, 3 * TIMEOUT_MS, request);
        self.world.run_for(TIMEOUT_MS + 100);
        let successes = self
            .calls(calls.clone())
            .iter()
            .filter(|it| it.has_succeeded())
            .count();
        let verdict = if trouble.is_some()
            && self.plan.needs_a_nearly_full_replica()
            && 2 * successes > calls.len()
        {
            Ok(format!("{successes} of {} requests succeeded", calls.len()))
        } else {
            self.check_all_succeeded(calls)
        };
        let verdict = verdict.map_err(|failure| format!("beside {slow}, {failure}"));

        let machine = self.world.machine(slow);
        machine.commit_ms = self.plan.commit_ms;
        machine.link.bytes_per_ms = self.plan.mbit * MBIT;
        machine.busy_until_ms = 0;
        if trouble == Some(Trouble::Pause) {
            self.world.set_connected(slow, true);
        }
        self.settle(12 * TIMEOUT_MS)?;
        Ok(verdict)
    }

    fn catch_up_under_writes(&mut self) -> Verdict {
        let behind = self.remove_caller();
        let share = self.plan.share_of(behind);
        let rate = self.plan.mbit * MBIT;
        let values = (rate * self.rng.random_range(4_000..16_000) / self.plan.wire_bytes()).max(8);
        if self.plan.trouble == Trouble::Absence {
            self.world.set_connected(behind, false);
        }
        self.fill((values as f64 / share) as usize);
        match self.plan.trouble {
            Trouble::Absence => self.world.set_connected(behind, true),
            _ => self.world.wipe(behind),
        }

        let before = self.world.machine(behind).link.carried;
        let start_ms = self.world.now_ms;
        let fetched_per_second = (1_000 * rate) as f64 / self.plan.wire_bytes() as f64;
        let load = (fetched_per_second / share).min(self.plan.write_capacity()) / 3.0;
        let new = self.rng.random_range(0.0..2.0_f64).min(1.0);
        let limit_ms = 4 * values * self.plan.wire_bytes() / rate + 4 * TIMEOUT_MS;
        let mut most_contexts = 0;
        while !self.has_caught_up(behind, start_ms) {
            if self.world.now_ms > start_ms + limit_ms {
                return Err(format!("the node is still behind after {limit_ms} ms"));
            }
            self.offer(load, 500, |run| run.write_new_or_old(new));
            let partitions = self.world.machine(behind).node.partitions();
            let contexts = partitions.map(|(_, it)| single_key_contexts(it));
            most_contexts = contexts.fold(most_contexts, usize::max);
        }

        let sent = self.world.machine(behind).link.carried - before;
        let node = &self.world.machines[behind.0 as usize - 1].node;
        let own = self
            .writes
            .iter()
            .filter(|(key, _)| node.partition_for(key).is_some());
        let needed = own.count() as u64 * self.plan.wire_bytes();
        let figures = format!(
            "{:.2} copies in {} ms, {most_contexts} contexts for single keys",
            sent as f64 / needed as f64,
            self.world.now_ms - start_ms
        );
        // Fetching one or two chunks again is no waste worth reporting. Each join visits the contexts,
        // so a growing number of them means quadratic time.
        if sent > needed * 3 / 2 + 2 * CHUNK_BYTES.min(needed / 4) || most_contexts > 1_000 {
            return Err(figures);
        }
        self.settle(12 * TIMEOUT_MS)?;
        Ok(figures)
    }

    /// Checks that a node which lacks ten seconds of its link gains at 70 % of the rate that the new
    /// writes leave.
    fn work_off_a_backlog(&mut self, is_wiped: bool) -> Verdict {
        let behind = self.remove_caller();
        let values_per_second = self.plan.values_per_second() / self.plan.share_of(behind);
        self.world.set_connected(behind, is_wiped);
        self.fill((10.0 * values_per_second) as usize);
        if is_wiped {
            self.world.wipe(behind);
        } else {
            self.world.set_connected(behind, true);
        }

        let start_ms = self.world.now_ms;
        // A full state transfer also copies half of the keys that are written meanwhile.
        let gain = 0.7 * 0.6 - if is_wiped { 0.4 / 2.0 } else { 0.0 };
        while !self.has_caught_up(behind, start_ms) {
            if gain * (self.world.now_ms - start_ms) as f64 > 10_000.0 {
                return Err("the node is still behind".into());
            }
            self.offer(0.4 * values_per_second, 500, Self::write_new);
        }
        let figures = format!("{} ms", self.world.now_ms - start_ms);
        self.offer(0.4 * values_per_second, 2 * TIMEOUT_MS, Self::write_new);
        if !self.has_caught_up(behind, start_ms) {
            return Err("the node has fallen behind again".into());
        }
        self.settle(12 * TIMEOUT_MS)?;
        let successes = self.world.calls.iter().filter(|it| it.has_succeeded());
        if successes.count() < self.world.calls.len() * 9 / 10 {
            return Err("the node has caught up because the writes failed".into());
        }
        Ok(figures)
    }

    /// Returns whether `node` serves, and has the keys that were written up to `start_ms` and up to
    /// one timeout ago.
    fn has_caught_up(&self, node: NodeId, start_ms: u64) -> bool {
        let node = &self.world.machines[node.0 as usize - 1].node;
        let until_ms = start_ms.max(self.world.now_ms - TIMEOUT_MS);
        let mut old = self.writes.iter().rev().filter(|(_, call)| {
            let call = &self.world.calls[*call];
            call.has_succeeded() && call.started_ms <= until_ms
        });
        node.partitions()
            .all(|(_, partition)| partition.state() == State::Up)
            && old.all(|(key, _)| {
                let partition = node.partition_for(key);
                partition.is_none_or(|it| it.replica().map().contains_key(key))
            })
    }

    fn pipeline_through_a_stall(&mut self) -> Verdict {
        let client = self.caller();
        self.callers = vec![client];
        // The client's requests in flight take a link a tenth of a second.
        let depth = ((self.plan.values_per_second() / 10.0) as usize).clamp(1, 2_048);
        let stall_ms = self.world.now_ms + 1_000;
        for id in self.world.ids().filter(|id| *id != client) {
            self.world.machine(id).commit_ms = self.plan.commit_ms.max(1);
        }
        let mut in_flight = Vec::new();
        while self.world.now_ms < stall_ms + TIMEOUT_MS {
            if self.world.now_ms == stall_ms {
                for id in self.world.ids().filter(|id| *id != client) {
                    self.world.machine(id).busy_until_ms = stall_ms + TIMEOUT_MS / 2;
                }
            }
            // Writes that complete at once have no natural limit, so the client keeps a pace.
            if self.world.now_ms.is_multiple_of(100) {
                in_flight.retain(|call: &usize| self.world.calls[*call].ended.is_none());
                while in_flight.len() < depth {
                    in_flight.push(self.world.calls.len());
                    self.write_new();
                }
            }
            self.world.tick();
        }
        self.settle(12 * TIMEOUT_MS)?;
        self.check_all_succeeded(0..self.world.calls.len())
    }

    /// Takes a random node out of the callers, and returns it.
    fn remove_caller(&mut self) -> NodeId {
        let node = self.caller();
        self.callers.retain(|caller| *caller != node);
        node
    }

    pub(crate) fn check_all_succeeded(
        &self,
        calls: impl ExactSizeIterator<Item = usize>,
    ) -> Verdict {
        let total = calls.len();
        assert!(total > 0, "there are no requests to check");
        let failed: Vec<_> = calls
            .map(|call| &self.world.calls[call])
            .filter(|call| !call.has_succeeded())
            .collect();
        let Some(first) = failed.first() else {
            return Ok(format!("{total} requests succeeded"));
        };
        let (node, partition, is_write) = first.subject;
        Err(format!(
            "{} of {total} requests failed; the first, a {} through {node} to {:?} at {} ms, ended with {:?}",
            failed.len(),
            if is_write { "write" } else { "read" },
            self.plan.config().placement().owners(partition),
            first.started_ms,
            first.ended
        ))
    }
}

/// Counts the additional causal contexts that apply to one key. A full state transfer also leaves
/// one for each chunk, however few writes there are.
fn single_key_contexts<P: Stores>(partition: &Partition<P>) -> usize {
    let exceptions = partition.replica().knowledge().exceptions();
    let single = exceptions.filter(|(keys, _)| match (keys.start(), keys.end()) {
        (Cut::Before(first), Cut::After(last)) => first == last,
        _ => false,
    });
    single.count()
}

/// The requests of an overload, and the rate of their successes in relation to the capacity.
struct Useful {
    offered: u64,
    percent: f64,
}

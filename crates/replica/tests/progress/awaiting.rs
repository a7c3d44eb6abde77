//! The troubles in which each client must make progress, and most clients await their calls.
//!
//! No call may fail on a contended key, or while the writes take a link up to 45 % of the timeout.
//! Small writes must succeed beside an overload, and soon after the links have narrowed.

use bytes::Bytes;
use replica::{Command, NodeId, Request};

use crate::checks::Verdict;
use crate::clients::Run;
use crate::network::KERNEL_BYTES;
use crate::plan::{Contest, MBIT, TIMEOUT_MS, Writer};
use crate::policies::Stores;
use crate::world::World;

/// The most rounds of a plain write: one, one above the winners, and one in its turn between ballots.
const MOST_ROUNDS: u64 = 3;

/// The value of a small request.
const SMALL: Bytes = Bytes::from_static(&[b's'; 50]);

/// A client that starts its next call once the previous one has ended.
#[derive(Default, Clone)]
struct Client {
    calls: Vec<usize>,
}

impl Client {
    /// Returns whether the client's last call ended at least `pause_ms` ago.
    fn is_ready<P: Stores>(&self, world: &World<P>, pause_ms: u64) -> bool {
        self.calls.last().is_none_or(|call| {
            let ended = world.calls[*call].ended.as_ref();
            ended.is_some_and(|(at_ms, _)| at_ms + pause_ms <= world.now_ms)
        })
    }
}

impl<P: Stores> Run<P> {
    /// Lets one client of each of the key's first replicas write it. The first replica is slow.
    pub(crate) fn write_one_key(&mut self, contest: Contest) -> Verdict {
        let key = self.new_key();
        let placement = self.plan.config().placement();
        let replicas = placement.owners(placement.partition_of(&key));
        self.write_through(replicas[0], key.clone(), SMALL);
        self.world.run_for(500);
        self.world.move_away(replicas[0], contest.distance_ms);
        self.world.machine(replicas[0]).commit_ms = contest.commit_ms;

        let [second, third] = contest.fast;
        let writers = [Some(contest.slow), second, third].into_iter().flatten();
        let mut clients: Vec<_> = writers
            .zip(replicas)
            .map(|(writer, node)| (writer, node, Client::default(), 0))
            .collect();
        for _ in 0..TIMEOUT_MS * 3 / 2 {
            for (writer, node, client, reissued) in &mut clients {
                let total = self.reissued_by(*node, &key);
                if *writer == Writer::Plain && 1 + total - *reissued > MOST_ROUNDS {
                    return Err(format!(
                        "a write through {node} takes over {MOST_ROUNDS} rounds"
                    ));
                }
                if client.is_ready(&self.world, contest.pause_ms) {
                    *reissued = total;
                    let value = self.world.calls.len().to_string().into();
                    let write = P::compete(key.clone(), value, *writer);
                    let request = Request::new(write, self.plan.level);
                    client.calls.push(self.world.call(*node, request));
                }
            }
            self.world.tick();
        }

        // The last calls have had no competition to overcome.
        let mut figures = Vec::new();
        for (writer, node, client, _) in &clients {
            let ended = &client.calls[..client.calls.len() - 1];
            if ended.is_empty() {
                return Err(format!("the {writer:?} client of {node} completes no call"));
            }
            figures.push(self.check_all_succeeded(ended.iter().copied())?);
        }
        self.settle(4 * TIMEOUT_MS)?;
        Ok(figures.join(", "))
    }

    fn reissued_by(&mut self, node: NodeId, key: &[u8]) -> u64 {
        let partition = self.world.machine(node).node.partition_for(key);
        partition.map_or(0, |it| it.counters().writes_minted_again)
    }

    /// Lets `count` clients of one node write, while another reads each of its small writes through
    /// the next node.
    pub(crate) fn serve_a_crowd(&mut self, count: usize) -> Verdict {
        let node = self.caller();
        let mut crowd = vec![Client::default(); count];
        let mut prober = Client::default();
        let mut written = None;
        for _ in 0..3 * TIMEOUT_MS {
            self.keep_writing(node, &mut crowd);
            if prober.is_ready(&self.world, 0) {
                prober.calls.push(self.write_or_read_back(&mut written));
            }
            self.world.tick();
        }
        self.settle(12 * TIMEOUT_MS)?;
        let figures = self.check_all_succeeded(0..self.world.calls.len())?;
        let missed = self.world.calls.iter().filter(|call| call.found_nothing);
        match missed.count() {
            missed @ 1.. if self.plan.reads_see_writes() => Err(format!(
                "{missed} of {} reads missed a confirmed write",
                prober.calls.len() / 2
            )),
            _ => Ok(figures),
        }
    }

    /// Reads the `written` key through the node after its writer. Without one, writes a new key.
    fn write_or_read_back(&mut self, written: &mut Option<(NodeId, Bytes)>) -> usize {
        if let Some((writer, key)) = written.take() {
            let next = NodeId(writer.0 % self.plan.nodes + 1);
            let get = Request::new(Command::get(key), self.plan.level);
            return self.world.call(next, get);
        }
        let writer = self.caller();
        let key = self.new_key();
        *written = Some((writer, key.clone()));
        self.write_through(writer, key, SMALL)
    }

    /// Lets `count` clients of one node write, and stops them when the links narrow.
    pub(crate) fn narrow_the_links(&mut self, count: usize) -> Verdict {
        let node = self.caller();
        let mut crowd = vec![Client::default(); count];
        for _ in 0..TIMEOUT_MS / 3 {
            self.keep_writing(node, &mut crowd);
            self.world.tick();
        }
        let rate = self.plan.mbit * MBIT / 50;
        self.set_rate(rate);
        let in_kernels = u64::from(self.plan.nodes - 1) * KERNEL_BYTES;
        let outage_ms = self.check_recovery(in_kernels / rate)?;
        self.settle(60 * TIMEOUT_MS)?;
        Ok(format!("outage of {outage_ms} ms"))
    }

    fn keep_writing(&mut self, node: NodeId, crowd: &mut [Client]) {
        for client in crowd {
            if client.is_ready(&self.world, 0) {
                let key = self.new_key();
                let call = self.write_through(node, key, self.value.clone());
                client.calls.push(call);
            }
        }
    }

    /// Overloads one node with writes, and gives it 20 small ones a second.
    pub(crate) fn mix_sizes(&mut self) -> Verdict {
        let node = self.caller();
        self.callers = vec![node];
        let load = 2.0 * self.plan.values_per_second() / self.plan.share_of(node);
        let mut small = Vec::new();
        for _ in 0..3 * TIMEOUT_MS / 50 {
            self.offer(load, 50, Self::write_new);
            let key = self.new_key();
            small.push(self.write_through(node, key, SMALL));
        }
        self.settle(24 * TIMEOUT_MS)?;
        let successes = self.world.calls.iter().filter(|it| it.has_succeeded());
        let large = successes.count().saturating_sub(small.len());
        if (large as f64) < self.plan.values_per_timeout() / 2.0 {
            return Err(format!("only {large} large writes succeeded"));
        }
        self.check_all_succeeded(small.into_iter())
    }
}

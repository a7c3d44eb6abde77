//! The clients of a run, and the check that their writes reach all replicas.

use bytes::Bytes;
use crdt::Timestamp;
use rand::rngs::ChaCha8Rng;
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};
use replica::{Command, NodeId, Request};
use std::ops::Range;

use crate::plan::{MBIT, Plan, Store, TIMEOUT_MS};
use crate::policies::Stores;
use crate::world::{Call, World};

/// A reader that has so many keys in a row probably has all.
const MOST_TRIED_KEYS: usize = 200;

/// A cluster and its clients.
pub(crate) struct Run<P: Stores> {
    pub(crate) plan: Plan,
    pub(crate) world: World<P>,
    pub(crate) rng: ChaCha8Rng,
    /// The nodes that take requests.
    pub(crate) callers: Vec<NodeId>,
    /// The key of each write, and its index among the calls.
    pub(crate) writes: Vec<(Bytes, usize)>,
    pub(crate) value: Bytes,
}

impl<P: Stores> Run<P> {
    pub(crate) fn new(plan: Plan) -> Self {
        let mut world = World::new(&plan.config(), plan.mbit * MBIT, plan.latency_ms);
        for machine in &mut world.machines {
            machine.commit_ms = plan.commit_ms;
        }
        Self {
            plan,
            callers: world.ids().collect(),
            world,
            rng: ChaCha8Rng::seed_from_u64(plan.seed),
            writes: Vec::new(),
            value: vec![b'v'; plan.value_bytes].into(),
        }
    }

    pub(crate) fn caller(&mut self) -> NodeId {
        *self
            .callers
            .choose(&mut self.rng)
            .expect("there are callers")
    }

    /// Writes a new key through a random caller.
    pub(crate) fn write_new(&mut self) {
        let key = self.new_key();
        self.write(key);
    }

    pub(crate) fn new_key(&mut self) -> Bytes {
        format!("{:016x}", self.rng.random::<u64>()).into()
    }

    /// Writes a new key of which `replica` is a replica.
    pub(crate) fn write_new_of(&mut self, replica: NodeId) {
        let node = &self.world.machine(replica).node;
        let mut keys = (0..).map(|number| Bytes::from(format!("{replica} {number}")));
        let key = keys.find(|key| node.partition_for(key).is_some());
        self.write(key.expect("the node has a partition"));
    }

    /// Writes a new key with the probability `new`, and otherwise an old one.
    pub(crate) fn write_new_or_old(&mut self, new: f64) {
        match self.writes.choose(&mut self.rng).cloned() {
            Some((key, _)) if !self.rng.random_bool(new) => self.write(key),
            _ => self.write_new(),
        }
    }

    fn write(&mut self, key: Bytes) {
        let node = self.caller();
        self.write_through(node, key, self.value.clone());
    }

    /// Starts a write, and returns its index among the calls.
    pub(crate) fn write_through(&mut self, node: NodeId, key: Bytes, value: Bytes) -> usize {
        let is_timestamped = self.plan.store == Store::Timestamped;
        let time = is_timestamped.then_some(Timestamp(1 + self.world.calls.len() as u64));
        let put = P::put(key.clone(), value, time);
        let call = self.world.call(node, Request::new(put, self.plan.level));
        self.writes.push((key, call));
        call
    }

    /// Reads a written key through a random caller that is not its replica, if there is one.
    pub(crate) fn read_elsewhere(&mut self) {
        let node = self.caller();
        let machine = &self.world.machines[node.0 as usize - 1];
        let first = self.rng.random_range(0..self.writes.len());
        let mut keys = self.writes[first..]
            .iter()
            .chain(&self.writes)
            .map(|(key, _)| key)
            .take(MOST_TRIED_KEYS);
        let key = keys.find(|key| machine.node.partition_for(key).is_none());
        let get = Command::get(key.unwrap_or(&self.writes[first].0).clone());
        self.world.call(node, Request::new(get, self.plan.level));
    }

    /// Calls `request` at random times for `ms`, and returns the range of its calls.
    pub(crate) fn offer(
        &mut self,
        per_second: f64,
        ms: u64,
        mut request: impl FnMut(&mut Self),
    ) -> Range<usize> {
        let first = self.world.calls.len();
        let mut due_ms = self.pause_ms(per_second);
        for elapsed_ms in 1..=ms {
            while due_ms <= elapsed_ms as f64 {
                request(self);
                due_ms += self.pause_ms(per_second);
            }
            self.world.tick();
        }
        first..self.world.calls.len()
    }

    /// Draws the time between two requests of a Poisson process.
    fn pause_ms(&mut self, per_second: f64) -> f64 {
        -(1.0 - self.rng.random::<f64>()).ln() * 1_000.0 / per_second
    }

    /// Writes `count` new keys over unlimited links, and waits until the callers have them.
    pub(crate) fn fill(&mut self, count: usize) {
        self.set_rate(1 << 30);
        for written in 1..=count {
            self.write_new();
            if written % 50 == 0 || written == count {
                while self
                    .world
                    .calls
                    .last()
                    .is_some_and(|call| call.ended.is_none())
                {
                    self.world.tick();
                }
            }
        }
        self.world.run_for(TIMEOUT_MS);
        self.set_rate(self.plan.mbit * MBIT);
    }

    pub(crate) fn set_rate(&mut self, bytes_per_ms: u64) {
        for machine in &mut self.world.machines {
            machine.link.bytes_per_ms = bytes_per_ms;
        }
    }

    pub(crate) fn calls(&self, range: Range<usize>) -> &[Call] {
        &self.world.calls[range]
    }

    /// Waits for all replies and for convergence. Checks that every successful write is then on
    /// all its replicas, and that a write without effect is on none. Returns the stored writes.
    pub(crate) fn settle(&mut self, limit_ms: u64) -> Result<u64, String> {
        let end_ms = self.world.now_ms + limit_ms;
        let has_replies = |world: &World<P>| world.calls.iter().all(|call| call.ended.is_some());
        while !self.world.has_converged() || !has_replies(&self.world) {
            if self.world.now_ms > end_ms {
                return Err(format!("the cluster has not settled after {limit_ms} ms"));
            }
            self.world.run_for(500);
        }
        let mut effects = std::collections::BTreeMap::new();
        for (key, call) in &self.writes {
            let (must, may) = effects.entry(key).or_insert((0, 0));
            match &self.world.calls[*call].ended {
                Some((_, Err(error))) => *may += u64::from(error.may_take_effect()),
                _ => *must += 1,
            }
        }
        let mut stored = 0;
        for (key, (must, may)) in effects {
            let mut replicas = self.world.replicas(key);
            let is_held = replicas.all(|replica| replica.replica().map().contains_key(key));
            if is_held != (must > 0) && (must > 0 || may == 0) {
                return Err(format!(
                    "{key:?} had {must} successful writes; stored: {is_held}"
                ));
            }
            stored += u64::from(is_held) * (must + may);
        }
        Ok(stored)
    }
}

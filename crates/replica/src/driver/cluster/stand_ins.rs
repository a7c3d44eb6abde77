//! Drives each node's [`StandIn`].

use super::engine::{Engine, Work};
use super::machine::Machine;
use super::shard::{Delivery, lock};
use replica_proto::api::{ClockKind, NodeId, Policy};
use replica_proto::protocol::{Now, StandIn};

impl<P: Policy> Engine<P> {
    /// Iterates over all nodes if the store has sloppy quorums, and over none otherwise.
    pub(super) fn stand_ins(&self) -> impl Iterator<Item = &Machine<P>> {
        let is_sloppy = self.config.clock == ClockKind::Caller;
        is_sloppy.then(|| self.machines()).into_iter().flatten()
    }

    /// Gives a node a stand-in without hints, or takes its stand-in away while the node is down.
    pub(super) fn reset_stand_in(&self, machine: &Machine<P>, is_up: bool) {
        let has_one = is_up && self.config.clock == ClockKind::Caller;
        *lock(&machine.stand_in) = has_one.then(|| StandIn::new(&self.config, self.random()));
    }

    pub(super) fn deliver_to_stand_in(
        &self,
        delivery: Delivery<P::Cell>,
        work: &mut Work<P::Cell>,
    ) {
        self.feed_stand_in(self.machine(delivery.to), work, |stand_in, now| {
            stand_in.handle_message(delivery.from, delivery.envelope, now);
        });
    }

    pub(super) fn tick_stand_ins(&self) {
        for machine in self.stand_ins() {
            let mut work = Work::default();
            self.feed_stand_in(machine, &mut work, StandIn::handle_timeout);
            self.run(&mut work);
        }
    }

    /// Whether a stand-in has yet to hand a write to a replica that is up.
    pub(super) fn is_handing_off(&self) -> bool {
        self.stand_ins().any(|machine| {
            let stand_in = lock(&machine.stand_in);
            let mut awaited = stand_in.iter().flat_map(StandIn::awaited);
            awaited.any(|node: NodeId| self.machine(node).is_up())
        })
    }

    fn feed_stand_in(
        &self,
        machine: &Machine<P>,
        work: &mut Work<P::Cell>,
        feed: impl FnOnce(&mut StandIn<P>, Now),
    ) {
        if let Some(stand_in) = &mut *lock(&machine.stand_in) {
            feed(stand_in, self.now());
            for (to, partition, envelope) in stand_in.take_outputs() {
                work.queue.push_back(Delivery {
                    from: machine.id,
                    to,
                    partition,
                    epoch: 0,
                    envelope,
                    has_travelled: false,
                });
            }
        }
    }
}

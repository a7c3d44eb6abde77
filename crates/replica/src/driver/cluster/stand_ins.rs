//! Drives each node's [`StandIn`].

use super::cell::{Delivery, lock};
use super::engine::{Engine, Work};
use crate::{NodeId, Now, Policy, StandIn};

impl<P: Policy> Engine<P> {
    /// Gives a node a stand-in without hints, or takes its stand-in away while the node is down.
    pub(super) fn reset_stand_in(&self, node: NodeId, is_up: bool) {
        if let Some(slot) = self.stand_ins.get(node.0 as usize - 1) {
            *lock(slot) = is_up.then(|| StandIn::new(&self.cells()[0].config, self.random()));
        }
    }

    pub(super) fn deliver_to_stand_in(
        &self,
        delivery: Delivery<P::Cell>,
        work: &mut Work<P::Cell>,
    ) {
        self.feed_stand_in(delivery.to, work, |stand_in, now| {
            stand_in.handle_message(delivery.from, delivery.envelope, now);
        });
    }

    pub(super) fn tick_stand_ins(&self) {
        for node in self.nodes().take(self.stand_ins.len()) {
            let mut work = Work::default();
            self.feed_stand_in(node, &mut work, StandIn::handle_timeout);
            self.run(&mut work);
        }
    }

    /// Whether a stand-in has yet to hand a write to a replica that is up.
    pub(super) fn is_handing_off(&self) -> bool {
        self.stand_ins.iter().any(|slot| {
            let awaited: Vec<NodeId> = lock(slot).iter().flat_map(StandIn::awaited).collect();
            awaited.into_iter().any(|node| self.is_up(node))
        })
    }

    fn feed_stand_in(
        &self,
        node: NodeId,
        work: &mut Work<P::Cell>,
        feed: impl FnOnce(&mut StandIn<P>, Now),
    ) {
        let Some(slot) = self.stand_ins.get(node.0 as usize - 1) else {
            return;
        };
        if let Some(stand_in) = &mut *lock(slot) {
            feed(stand_in, self.now());
            for (to, partition, envelope) in stand_in.take_outputs() {
                work.queue.push_back(Delivery {
                    from: node,
                    to,
                    partition,
                    envelope,
                    has_travelled: false,
                });
            }
        }
    }
}

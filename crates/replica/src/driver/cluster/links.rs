//! The faults of the network between the nodes: cut links, partitions and message loss.

use rand::rngs::ChaCha8Rng;
use rand::{RngExt as _, SeedableRng as _};
use std::collections::BTreeMap;
use std::sync::PoisonError;

use super::shard::lock;
use super::{Cluster, ClusterError};
use crate::driver::threading::{AtomicBool, AtomicU64, Mutex, Ordering, RwLock};
use replica_proto::api::{NodeId, Policy};

impl<P: Policy> Cluster<P> {
    /// Drops each subsequent message between nodes with probability `rate`. The nodes are not
    /// notified.
    ///
    /// The rate is 0 at first, and [`heal`](Self::heal) does not change it. Forwarding a request to
    /// a replica of its key is a direct call, which is never lost.
    ///
    /// # Errors
    /// [`ClusterError::Loss`] if `rate` is not a number from 0 to 1. The previous rate then stays.
    #[doc(alias = "packet loss", alias = "drop")]
    pub fn set_loss(&self, rate: f64) -> Result<(), ClusterError> {
        self.inner.engine.links.set_loss(rate)
    }
}

/// A cut that the nodes are not notified of.
const SILENT: u8 = 1;
/// A cut that the nodes at both ends are notified of.
const ANNOUNCED: u8 = 2;

/// The kinds of cut, by sender and receiver.
type Cuts = BTreeMap<(NodeId, NodeId), u8>;

/// The faults that keep messages from getting through.
#[derive(Debug)]
pub(super) struct Links {
    cuts: RwLock<Cuts>,
    /// Spares the messages of a healthy network the lock of `cuts`.
    has_cuts: AtomicBool,
    /// The probability that a message is lost, as the bits of an `f64`.
    loss: AtomicU64,
    rng: Mutex<ChaCha8Rng>,
}

impl Links {
    pub(super) fn new(seed: u64) -> Self {
        Self {
            cuts: RwLock::new(Cuts::new()),
            has_cuts: AtomicBool::new(false),
            loss: AtomicU64::new(0_f64.to_bits()),
            rng: Mutex::new(ChaCha8Rng::seed_from_u64(seed)),
        }
    }

    /// Draws whether one message is lost. Takes no lock while the loss rate is 0.
    pub(super) fn draw_loss(&self) -> bool {
        let rate = self.loss_rate();
        rate > 0.0 && lock(&self.rng).random_bool(rate)
    }

    fn set_loss(&self, rate: f64) -> Result<(), ClusterError> {
        if !(0.0..=1.0).contains(&rate) {
            let rate = format!("{rate:?}");
            return Err(ClusterError::Loss { rate });
        }
        self.loss.store(rate.to_bits(), Ordering::Release);
        Ok(())
    }

    /// Returns whether any message could be lost.
    pub(super) fn has_faults(&self) -> bool {
        self.has_cuts.load(Ordering::Acquire) || self.loss_rate() > 0.0
    }

    fn loss_rate(&self) -> f64 {
        f64::from_bits(self.loss.load(Ordering::Acquire))
    }

    /// Whether nothing gets through from one node to another.
    pub(super) fn is_cut(&self, from: NodeId, to: NodeId) -> bool {
        self.link(from, to) != 0
    }

    /// Whether the nodes are known to be parted.
    pub(super) fn is_partitioned(&self, a: NodeId, b: NodeId) -> bool {
        self.link(a, b) & ANNOUNCED != 0
    }

    pub(super) fn cut(&self, from: NodeId, to: NodeId) {
        self.edit(|cuts| *cuts.entry((from, to)).or_default() |= SILENT);
    }

    pub(super) fn partition(&self, a: NodeId, b: NodeId) {
        for link in [(a, b), (b, a)] {
            self.edit(|cuts| *cuts.entry(link).or_default() |= ANNOUNCED);
        }
    }

    pub(super) fn heal(&self) {
        self.edit(Cuts::clear);
    }

    fn edit(&self, edit: impl FnOnce(&mut Cuts)) {
        let mut cuts = self.cuts.write().unwrap_or_else(PoisonError::into_inner);
        edit(&mut cuts);
        self.has_cuts.store(!cuts.is_empty(), Ordering::Release);
    }

    fn link(&self, from: NodeId, to: NodeId) -> u8 {
        if !self.has_cuts.load(Ordering::Acquire) {
            return 0;
        }
        let cuts = self.cuts.read().unwrap_or_else(PoisonError::into_inner);
        cuts.get(&(from, to)).copied().unwrap_or(0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn share_of_lost_messages_matches_the_loss_rate() {
        let links = Links::new(7);
        let lost = || (0..10_000).filter(|_| links.draw_loss()).count();
        assert_eq!(lost(), 0);
        for (rate, expected) in [(0.1, 900..=1_100), (1.0, 10_000..=10_000), (0.0, 0..=0)] {
            links.set_loss(rate).expect("a valid rate");
            let lost = lost();
            assert!(expected.contains(&lost), "{lost} lost at rate {rate}");
        }
    }
}

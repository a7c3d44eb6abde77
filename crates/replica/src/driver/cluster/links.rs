//! The faults of the network between the nodes: cut links, partitions and message loss.

use rand::rngs::ChaCha8Rng;
use rand::{RngExt as _, SeedableRng as _};

use super::cell::lock;
use super::{Cluster, ClusterError};
use crate::driver::threading::{AtomicU8, AtomicU64, Mutex, Ordering};
use crate::{NodeId, Policy};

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

/// For each pair of nodes and direction, what keeps messages from getting through.
#[derive(Debug)]
pub(super) struct Links {
    nodes: usize,
    cuts: Vec<AtomicU8>,
    /// The probability that a message is lost, as the bits of an `f64`.
    loss: AtomicU64,
    rng: Mutex<ChaCha8Rng>,
}

impl Links {
    pub(super) fn new(nodes: usize, seed: u64) -> Self {
        let cuts = (0..nodes * nodes).map(|_| AtomicU8::new(0)).collect();
        Self {
            nodes,
            cuts,
            loss: AtomicU64::new(0_f64.to_bits()),
            rng: Mutex::new(ChaCha8Rng::seed_from_u64(seed)),
        }
    }

    /// Draws whether one message is lost. Takes no lock while the loss rate is 0.
    pub(super) fn draw_loss(&self) -> bool {
        let rate = f64::from_bits(self.loss.load(Ordering::Acquire));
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

    /// Whether nothing gets through from one node to another.
    pub(super) fn is_cut(&self, from: NodeId, to: NodeId) -> bool {
        self.link(from, to).load(Ordering::Acquire) != 0
    }

    /// Whether the nodes are known to be parted.
    pub(super) fn is_partitioned(&self, a: NodeId, b: NodeId) -> bool {
        self.link(a, b).load(Ordering::Acquire) & ANNOUNCED != 0
    }

    pub(super) fn cut(&self, from: NodeId, to: NodeId) {
        self.link(from, to).fetch_or(SILENT, Ordering::AcqRel);
    }

    pub(super) fn partition(&self, a: NodeId, b: NodeId) {
        self.link(a, b).fetch_or(ANNOUNCED, Ordering::AcqRel);
        self.link(b, a).fetch_or(ANNOUNCED, Ordering::AcqRel);
    }

    pub(super) fn heal(&self) {
        for cut in &self.cuts {
            cut.store(0, Ordering::Release);
        }
    }

    fn link(&self, from: NodeId, to: NodeId) -> &AtomicU8 {
        &self.cuts[(from.0 as usize - 1) * self.nodes + to.0 as usize - 1]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn share_of_lost_messages_matches_the_loss_rate() {
        let links = Links::new(3, 7);
        let lost = || (0..10_000).filter(|_| links.draw_loss()).count();
        assert_eq!(lost(), 0);
        for (rate, expected) in [(0.1, 900..=1_100), (1.0, 10_000..=10_000), (0.0, 0..=0)] {
            links.set_loss(rate).expect("a valid rate");
            let lost = lost();
            assert!(expected.contains(&lost), "{lost} lost at rate {rate}");
        }
    }
}

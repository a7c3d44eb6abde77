//! The default settings of the [stores](crate::stores). The application's settings override them.

use replica::{ClockKind, Config};

use super::Builder;

const CAUSAL_REPLICAS: u32 = 3;
/// The placeholder for a read quorum that the application has not set, and that is derived from the
/// write quorum.
pub(super) const UNSET_QUORUM: u32 = 0;
pub(super) const GOSSIP_FANOUT: u32 = 5;

impl Builder {
    pub(crate) fn for_majority_store(self) -> Self {
        self.configure_first(|config| config.clock = ClockKind::Lamport)
    }

    pub(crate) fn for_timestamped_store(mut self) -> Self {
        let nodes = self.ids().len() as u32;
        self.replication_factor.get_or_insert(nodes.div_ceil(2));
        self.has_default_quorums = true;
        self.configure_first(|config| {
            config.clock = ClockKind::Caller;
            config.write_quorum = config.replication_factor / 2 + 1;
            config.read_quorum = UNSET_QUORUM;
        })
    }

    pub(crate) fn for_causal_store(mut self) -> Self {
        let nodes = self.ids().len() as u32;
        self.replication_factor
            .get_or_insert(nodes.min(CAUSAL_REPLICAS));
        self
    }

    pub(crate) fn for_sibling_store(mut self) -> Self {
        self.needs_number = Some("the sibling store, whose clocks have an entry for each number,");
        let nodes = self.ids().len() as u32;
        // A node counts its updates per partition.
        if self.replication_factor.is_none_or(|copies| copies == nodes) {
            self.partitions.get_or_insert(1);
        }
        self
    }

    pub(crate) fn for_gossip_store(mut self) -> Self {
        self.fanout.get_or_insert(GOSSIP_FANOUT);
        self.configure_first(|config| config.clock = ClockKind::Lamport)
    }

    fn configure_first(mut self, change: fn(&mut Config)) -> Self {
        self.configure.insert(0, Box::new(change));
        self
    }
}

//! The settings of one node.

use replica::driver::liveness::PhiAccrual;
use replica::layout::Layout;
use replica::{Config, MultiValue, NodeId};
use replica_runtime::disk::StoreSettings;
use replica_runtime::host::InboxLimits;
use std::collections::BTreeMap;
use std::path::PathBuf;

use crate::backend::AdminError;
use crate::limits::{Limits, MIN_SET_BYTES};
use crate::model::store::{ConflictPolicy, Space};

/// The space for a counter beside a set of [`MIN_SET_BYTES`].
const COUNTER_BYTES: usize = 4 << 10;

/// The settings of one node.
#[derive(Debug, Clone)]
pub struct NetworkOptions {
    /// How concurrent writes of a string are resolved.
    pub conflict: ConflictPolicy,
    /// The protocol settings of both keyspaces.
    pub configs: SpaceConfigs,
    /// The client address of every node, including this one, for status reports.
    pub clients: BTreeMap<NodeId, String>,
    /// The limits on clients.
    pub limits: Limits,
    /// The port for clients.
    pub port: u16,
    /// The data directory.
    pub data_dir: PathBuf,
    /// The only directory in which clients may create snapshots. `None` means a directory in
    /// `data_dir`.
    pub snapshot_dir: Option<PathBuf>,
    /// Detects peers that are connected but unresponsive, so that requests avoid them. `None` never
    /// suspects a peer.
    pub liveness: Option<PhiAccrual>,
    /// The settings of the store.
    pub store: StoreSettings,
    /// The setting name and expiry time, in Unix seconds, of each certificate. Exported as a metric.
    pub expiries: Vec<(&'static str, u64)>,
}

/// The protocol settings of both keyspaces.
#[derive(Debug, Clone)]
pub struct SpaceConfigs {
    /// The keyspace of strings.
    pub strings: Config,
    /// The keyspace of counters, sets and hashes.
    pub types: Config,
    /// The limits of the queue of requests and peer messages, which both keyspaces share.
    pub inbox: InboxLimits,
}

impl NetworkOptions {
    pub(super) const fn node(&self) -> NodeId {
        self.configs.strings.node
    }

    /// Checks that a peer message can hold one value per replica in `layout`, if siblings are kept.
    pub(super) fn check_value_size(&self, layout: &Layout) -> Result<(), AdminError> {
        let config = &self.configs.strings;
        let replicas = layout.quorums().replication_factor;
        let limit = self.configs.under(layout).strings.max_cell_bytes;
        let limit = limit.saturating_sub(MultiValue::SIBLING_BYTES);
        let has_grown = replicas > config.replication_factor;
        if self.conflict == ConflictPolicy::Siblings && has_grown && config.max_value_bytes > limit
        {
            return Err(AdminError::Other(format!(
                "with {replicas} replicas, a peer message can carry siblings of at most {limit} \
                 bytes, and limits.max_value_bytes is {}; lower it, or raise \
                 limits.peer_frame_bytes, on all nodes",
                config.max_value_bytes
            )));
        }
        Ok(())
    }

    /// Returns the client address of a node.
    pub(super) fn address_of(&self, node: NodeId) -> String {
        self.clients.get(&node).cloned().unwrap_or_default()
    }
}

impl SpaceConfigs {
    pub(super) const fn of(&self, space: Space) -> &Config {
        match space {
            Space::Strings => &self.strings,
            Space::Types => &self.types,
        }
    }

    /// Returns the settings with the size limit of a key under `layout`.
    ///
    /// A peer message must hold what all replicas of a key have accepted concurrently. The limit
    /// therefore falls in proportion when the replication factor rises above that of layout 0.
    pub(super) fn under(&self, layout: &Layout) -> Self {
        let current = layout.partitions().filter_map(|id| layout.quorums_of(id));
        let all = current.chain([layout.quorums()]);
        let replicas = all.map(|it| it.replication_factor).max().unwrap_or(1) as usize;
        let mut configs = self.clone();
        let first = self.strings.replication_factor;
        let limit = self.strings.max_cell_bytes;
        if replicas > first as usize {
            configs.strings.max_cell_bytes = limit / replicas * first as usize;
        }
        configs
    }

    /// Returns the settings with which the keyspace of records runs.
    ///
    /// A record must fit in a peer message as a string must, so it gets the same size limit. A set
    /// of [`MIN_SET_BYTES`] always fits.
    pub(super) fn records(&self) -> Config {
        let limit = self
            .strings
            .max_cell_bytes
            .max(MIN_SET_BYTES + COUNTER_BYTES);
        Config {
            max_cell_bytes: self.types.max_cell_bytes.min(limit),
            ..self.types.clone()
        }
    }

    pub(super) fn keyspaces(&self) -> Vec<(Space, Config)> {
        Space::ALL
            .map(|space| (space, self.of(space).clone()))
            .into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use replica::layout::Change;

    #[test]
    fn size_limit_of_a_key_falls_when_the_replication_factor_rises() {
        let config = Config {
            max_cell_bytes: 60 << 20,
            ..Config::new(NodeId(1), 1)
        };
        let first = Layout::first(&config);
        let configs = SpaceConfigs {
            strings: config.clone(),
            types: config,
            inbox: InboxLimits::default(),
        };
        assert_eq!(configs.under(&first).records().max_cell_bytes, 60 << 20);
        let plan = first.plan(&Change::new().add(2).add(3).replication_factor(3));
        let grown = configs.under(plan.expect("a plan").layout());
        assert_eq!(grown.strings.max_cell_bytes, 20 << 20);
        assert_eq!(grown.records().max_cell_bytes, 20 << 20);
    }
}

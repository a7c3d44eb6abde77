//! The settings of one node.

use replica::liveness::PhiAccrual;
use replica::{Config, NodeId};
use replica_runtime::disk::StoreSettings;
use replica_runtime::host::InboxLimits;
use std::collections::BTreeMap;
use std::path::PathBuf;

use crate::limits::Limits;
use crate::model::policies::MAX_SET_BYTES;
use crate::model::store::{ConflictPolicy, Space};

/// The space for a counter beside a set of [`MAX_SET_BYTES`].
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
    /// The only directory in which clients may create snapshots. `None` allows any directory.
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
    /// The inbox that both keyspaces share.
    pub inbox: InboxLimits,
}

impl NetworkOptions {
    pub(super) const fn node(&self) -> NodeId {
        self.configs.strings.node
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

    /// Returns the settings with which the keyspace of records runs.
    ///
    /// A record must fit in a peer message as a string must, so it gets the same size limit. A set
    /// that version 0.1.0 accepts always fits.
    pub(super) fn records(&self) -> Config {
        let limit = self
            .strings
            .max_cell_bytes
            .max(MAX_SET_BYTES + COUNTER_BYTES);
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

//! Opens the place where a node keeps its data.

use replica::storage::Storage;
use replica::{Config, NodeId};
use std::path::PathBuf;

use super::StartError;
use super::identity::Identity;
use super::machine::SPACE;
use super::storage::Stored;
use crate::cluster::{ClusterId, Invitation, StoreTerms};
use crate::disk::{NodeDir, StoreSettings};
use crate::host::{Directory, Home};

/// Where a node keeps its data.
pub(super) enum Place {
    Memory,
    Directory(PathBuf),
    Storage(Box<dyn Storage>),
}

/// A place whose membership is known. A node that has joined takes its settings from there.
pub(super) enum Opened {
    Directory(NodeDir),
    Storage(Stored),
}

impl Place {
    pub(super) fn may_have_data(&self) -> bool {
        match self {
            Self::Memory => false,
            Self::Directory(path) => path.exists(),
            Self::Storage(_) => true,
        }
    }

    /// Returns the node whose data the place holds, if any. This may block.
    pub(super) fn owner(&self) -> Result<Option<NodeId>, StartError> {
        Ok(match self {
            Self::Memory => None,
            Self::Storage(storage) => Stored::owner(&**storage)?,
            Self::Directory(path) => NodeDir::node_at(path)?,
        })
    }

    /// Locks the place and reads its membership. This may block.
    pub(super) fn open(self, node: NodeId) -> Result<Opened, StartError> {
        Ok(match self {
            Self::Memory => Opened::Storage(Stored::read(None, node)?),
            Self::Storage(storage) => Opened::Storage(Stored::read(Some(storage), node)?),
            Self::Directory(path) => Opened::Directory(NodeDir::open(&path, node)?),
        })
    }
}

impl Opened {
    pub(super) fn cluster(&self) -> Option<ClusterId> {
        match self {
            Self::Directory(dir) => dir.cluster(),
            Self::Storage(stored) => stored.cluster(),
        }
    }

    pub(super) fn invitation(&self) -> Option<&Invitation> {
        match self {
            Self::Directory(dir) => dir.invitation(),
            Self::Storage(stored) => stored.invitation(),
        }
    }

    /// Returns the terms under which the data was written.
    pub(super) fn terms(&self) -> Option<StoreTerms> {
        match self {
            Self::Directory(dir) => dir.stored_terms(),
            Self::Storage(stored) => stored.terms(),
        }
    }

    /// Checks that the stored data fits the node, and records the invitation. This may block.
    pub(super) fn into_home(
        self,
        config: Config,
        identity: Identity,
        settings: StoreSettings,
        invitation: Option<Invitation>,
    ) -> Result<Box<dyn Home>, StartError> {
        Ok(match self {
            Self::Storage(stored) => {
                Box::new(stored.into_home(config.node, identity, invitation)?)
            }
            Self::Directory(mut dir) => {
                dir.value_type = Some(identity.value_type);
                dir.keep_terms(identity.terms)?;
                if let Some(invitation) = invitation {
                    dir.accept(&invitation)?;
                }
                Box::new(Directory::new(dir, settings, vec![(SPACE, config)]))
            }
        })
    }
}

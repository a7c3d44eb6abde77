//! The progress of a full state transfer.

use bytes::Bytes;
use crdt::store::Cut;

use crate::api::NodeId;

/// A full state transfer. `next` is the bound at which its next chunk starts.
#[derive(Debug, Default)]
pub(super) enum Transfer {
    #[default]
    None,
    /// The transfer has no source, so other requests go ahead.
    Paused {
        next: Cut<Bytes>,
    },
    Running {
        next: Cut<Bytes>,
        source: NodeId,
    },
}

impl Transfer {
    pub(super) const fn next(&self) -> Option<&Cut<Bytes>> {
        match self {
            Self::None => None,
            Self::Paused { next } | Self::Running { next, .. } => Some(next),
        }
    }

    pub(super) const fn source(&self) -> Option<NodeId> {
        match self {
            Self::Running { source, .. } => Some(*source),
            Self::None | Self::Paused { .. } => None,
        }
    }

    /// Continues with `source`, or pauses without one. Starts at the first key if nothing is
    /// unfinished.
    pub(super) fn continue_with(&mut self, source: Option<NodeId>) {
        let next = self.next().cloned().unwrap_or(Cut::BelowAll);
        *self = match source {
            Some(source) => Self::Running { next, source },
            None => Self::Paused { next },
        };
    }

    pub(super) fn pause(&mut self) {
        if self.source().is_some() {
            self.continue_with(None);
        }
    }
}

//! The record of the changes to the local state that are not durable yet.

use bytes::Bytes;
use crdt::Dot;
use std::collections::{BTreeMap, BTreeSet};

/// The parts of the local state that changed since the last batch.
#[derive(Debug, Default)]
pub(crate) struct Unsaved {
    pub(crate) keys: BTreeSet<Bytes>,
    /// Events that were added to the log, with their keys, or trimmed from it (`None`).
    pub(crate) events: BTreeMap<Dot, Option<Bytes>>,
    /// Whether the replica ID, the causal context, the clock or the closed writers must be saved.
    pub(crate) metadata: bool,
}

/// Collects changes if the node is durable, and ignores them otherwise.
#[derive(Debug)]
pub(super) struct Journal(Option<Unsaved>);

impl Journal {
    pub(super) fn new(is_durable: bool) -> Self {
        Self(is_durable.then(Unsaved::default))
    }

    pub(super) fn note_key(&mut self, key: &Bytes) {
        if let Some(unsaved) = &mut self.0 {
            unsaved.keys.insert(key.clone());
        }
    }

    /// Records a new event. The causal context, which is part of the metadata, contains it too.
    pub(super) fn note_event(&mut self, dot: Dot, key: Bytes) {
        if let Some(unsaved) = &mut self.0 {
            unsaved.events.insert(dot, Some(key));
            unsaved.metadata = true;
        }
    }

    pub(super) fn note_trimmed(&mut self, dots: Vec<Dot>) {
        if let Some(Unsaved { events, .. }) = &mut self.0 {
            events.extend(dots.into_iter().map(|dot| (dot, None)));
        }
    }

    pub(super) const fn note_metadata(&mut self) {
        if let Some(unsaved) = &mut self.0 {
            unsaved.metadata = true;
        }
    }

    pub(super) fn take(&mut self) -> Unsaved {
        self.0.as_mut().map(std::mem::take).unwrap_or_default()
    }
}

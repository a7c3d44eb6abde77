//! A copy of a document's state that lags behind it.
//!
//! The copy joins each delta, because cloning the state for each change would copy a chunk of
//! records or a whole text. After opening or a rollback, the first insertion, removal or move in a
//! list still copies its positions or their index.

use alloc::borrow::Cow;
use serde::Serialize;

use crate::causal::{Causal, Crdt, ReplicaId};
use crate::document::Document;
use crate::lattice::Difference as _;

/// The state that the handle `handle` had at `version`.
#[derive(Debug)]
pub(crate) struct Follower<T> {
    pub(crate) state: Causal<T>,
    handle: ReplicaId,
    version: u64,
    replacements: u64,
}

impl<T: Crdt + Serialize> Follower<T> {
    pub(crate) fn new(document: &Document<T>) -> Self {
        document.log.follow();
        Self {
            state: document.replica.state().clone(),
            handle: document.replica.id(),
            version: document.log.version(),
            replacements: document.replacements,
        }
    }

    pub(crate) fn follows(&self, document: &Document<T>) -> bool {
        document.replica.id() == self.handle
    }

    pub(crate) fn is_current(&self, document: &Document<T>) -> bool {
        self.follows(document)
            && self.version == document.log.version()
            && self.replacements == document.replacements
    }

    /// Returns the changes that this copy lacks, or `None` if `document` is another handle.
    pub(crate) fn missing<'a>(&self, document: &'a Document<T>) -> Option<Cow<'a, Causal<T>>> {
        self.follows(document).then(|| {
            let logged = document.log.since(self.version, self.handle);
            logged.unwrap_or_else(|| Cow::Owned(document.replica.state().difference(&self.state)))
        })
    }

    /// Catches up with `document`, given the result of [`missing`](Self::missing).
    pub(crate) fn advance(&mut self, document: &Document<T>, missing: Option<&Causal<T>>) {
        match missing.filter(|_| self.replacements == document.replacements) {
            Some(delta) => self.state.join_new(delta),
            None if self.follows(document) => self.state = document.replica.state().clone(),
            None => *self = Self::new(document),
        }
        self.replacements = document.replacements;
        self.version = document.log.version();
    }

    /// Announces that this copy advances right after the next change of `document`.
    pub(crate) fn begin_change(document: &mut Document<T>) {
        document.log.is_passing = Self::is_only_reader(document);
    }

    /// Drops the deltas that this copy has, unless another reader may need them.
    pub(crate) fn end_change(&self, document: &mut Document<T>) {
        if Self::is_only_reader(document) {
            document.log.drop_through(self.version);
        }
    }

    fn is_only_reader(document: &Document<T>) -> bool {
        // A document that was opened from chunks can append to them at any time.
        document.links.is_empty()
            && document.log.has_one_follower()
            && document.ancestry.opened_from.is_empty()
    }
}

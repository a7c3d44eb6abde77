//! A copy of a document's state that lags behind it.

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
        self.follows(document) && self.version == document.log.version()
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
            None => *self = Self::new(document),
        }
        document.log.follow();
        self.version = document.log.version();
    }
}

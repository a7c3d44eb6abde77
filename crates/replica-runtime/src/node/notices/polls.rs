//! Replies to the nodes that ask for this node's changes.

use replica::NodeId;
use replica::api::Placement;
use std::collections::BTreeMap;
use std::sync::Arc;

use super::{Notice, Outbox};
use crate::node::changes::{Changes, Cursor};

/// The requests that wait for a change or for the next heartbeat: at most one of each node.
pub(super) struct Polls {
    changes: Arc<Changes>,
    placement: Placement,
    waiting: BTreeMap<NodeId, Poll>,
}

struct Poll {
    asked: Option<Cursor>,
    /// The log has nothing for the node up to here.
    scanned: Option<Cursor>,
}

impl Polls {
    pub(super) const fn new(changes: Arc<Changes>, placement: Placement) -> Self {
        Self {
            changes,
            placement,
            waiting: BTreeMap::new(),
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    pub(super) fn add(&mut self, from: NodeId, asked: Option<Cursor>, outbox: &Outbox) {
        let scanned = asked;
        self.reply(from, Poll { asked, scanned }, false, outbox);
    }

    pub(super) fn reply_to_all(&mut self, is_heartbeat: bool, outbox: &Outbox) {
        for (to, poll) in std::mem::take(&mut self.waiting) {
            self.reply(to, poll, is_heartbeat, outbox);
        }
    }

    fn reply(&mut self, to: NodeId, mut poll: Poll, is_heartbeat: bool, outbox: &Outbox) {
        let page = self.changes.page(poll.scanned, to, self.placement);
        if !is_heartbeat && page.keys.as_ref().is_some_and(Vec::is_empty) {
            poll.scanned = Some(page.next);
            self.waiting.insert(to, poll);
        } else {
            outbox.send(to, &Notice::Changes(poll.asked, page));
        }
    }
}

//! Comparing layout versions with other nodes, and sending the layout to those that are behind.

use std::sync::Arc;

use super::{Content, LayoutAgent};
use crate::api::NodeId;
use crate::protocol::Now;

impl LayoutAgent {
    /// Exchanges versions with `node`, whose message shows that one of the two layouts is old.
    pub(crate) fn compare_with(&mut self, node: NodeId, now: Now) {
        let asked_ms = self.told.get(&node);
        if asked_ms.is_none_or(|ms| now.elapsed_ms >= ms + self.config.resend_ms) {
            self.send_version(node, false);
        }
    }

    pub(super) fn tick(&mut self, now: Now) {
        let is_cut_off = self.heard.is_empty() && self.others().next().is_some();
        if now.has_reached(self.doubt_ends_ms) && !is_cut_off {
            self.stop_doubting(now);
        }
        if self.known.is_doubted {
            for node in self.unheard() {
                self.send_version(node, true);
            }
        }
        let reachable = || self.others().filter(|n| !self.unreachable.contains(n));
        let next = reachable().find(|node| *node > self.last_told);
        if let Some(node) = next.or_else(|| reachable().next()) {
            self.last_told = node;
            self.send_version(node, false);
        }
        self.store.read_if_ahead(&self.known.layout, now);
    }

    pub(super) fn note_version(&mut self, from: NodeId, version: u32, wants_reply: bool, now: Now) {
        let own = self.known.layout.version();
        if version < own {
            self.tell(from, now);
        } else if version > own || wants_reply {
            self.send_version(from, false);
        }
        self.note_heard(from, version, now);
    }

    /// Ends the doubt about the layout once no member knows a later one.
    pub(super) fn note_heard(&mut self, from: NodeId, version: u32, now: Now) {
        if self.known.is_doubted && version <= self.known.layout.version() {
            self.heard.insert(from);
            if self.unheard().is_empty() && self.others().any(|node| node == from) {
                self.stop_doubting(now);
            }
        }
    }

    fn stop_doubting(&mut self, now: Now) {
        if std::mem::take(&mut self.known.is_doubted) {
            self.follow(false, now);
        }
    }

    /// Sends the layout to `node`, unless a copy is probably in flight.
    pub(super) fn tell(&mut self, node: NodeId, now: Now) {
        let told_ms = self.told.get(&node);
        if told_ms.is_none_or(|ms| now.elapsed_ms >= ms + self.config.resend_ms) {
            self.told.insert(node, now.elapsed_ms);
            self.send(node, Content::Agreed(Arc::clone(&self.known.layout)));
        }
    }

    pub(super) fn send_version(&mut self, to: NodeId, wants_reply: bool) {
        let content = Content::Version {
            version: self.known.layout.version(),
            wants_reply,
        };
        self.send(to, content);
    }

    /// Returns the live members that have not reported their version.
    fn unheard(&self) -> Vec<NodeId> {
        let live = self.others().filter(|n| !self.known.layout.is_dead(*n));
        live.filter(|node| !self.heard.contains(node)).collect()
    }
}

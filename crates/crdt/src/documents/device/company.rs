//! The presence of one handle and of the others, as a device knows it.

use alloc::collections::{BTreeMap, BTreeSet};
use bytes::Bytes;
use core::mem;

use super::outbox::Outbox;
use super::presence::Entry;
use super::wire::ToNode;

/// The least time between two messages with presence, so that they cannot crowd out the edits.
const INTERVAL_MS: u64 = 30;

/// The time in which a new channel must repeat an entry of the previous one.
const REPEAT_MS: u64 = 1_000;

#[derive(Debug, Default)]
pub(super) struct Company {
    pub(super) others: BTreeMap<u64, Bytes>,
    /// The entries of `others` that the current channel has yet to repeat, and their deadline.
    stale: BTreeSet<u64>,
    stale_ms: u64,
    own: Entry,
    is_due: bool,
    /// The earliest time for the next message.
    send_ms: u64,
}

impl Company {
    pub(super) fn new(handle: u64) -> Self {
        let mut company = Self::default();
        company.own.handle = handle;
        company
    }

    pub(super) fn set_own(&mut self, value: Option<Bytes>) {
        self.is_due |= self.own.value != value;
        self.own.value = value;
    }

    /// Notes that a channel has opened. The node then repeats the entries that still exist.
    pub(super) fn start(&mut self, now_ms: u64) {
        self.is_due = self.own.value.is_some();
        self.stale.clear();
        self.stale.extend(self.others.keys());
        self.stale_ms = now_ms + REPEAT_MS;
    }

    pub(super) fn receive(&mut self, Entry { handle, value, .. }: Entry) {
        self.stale.remove(&handle);
        match value.filter(|_| handle != self.own.handle) {
            Some(value) => self.others.insert(handle, value),
            None => self.others.remove(&handle),
        };
    }

    /// Does what is due on an open channel. Returns whether `others` may have changed.
    pub(super) fn advance(&mut self, channel: u64, outbox: &mut Outbox) -> bool {
        if self.is_due && outbox.now_ms >= self.send_ms {
            self.is_due = false;
            self.send_ms = outbox.now_ms + INTERVAL_MS;
            self.own.version += 1;
            outbox.send(channel, &ToNode::Presence(self.own.clone()));
        }
        let expires = !self.stale.is_empty() && outbox.now_ms >= self.stale_ms;
        if expires {
            let stale = mem::take(&mut self.stale);
            self.others.retain(|handle, _| !stale.contains(handle));
        }
        expires
    }

    pub(super) fn deadline(&self) -> Option<u64> {
        let send_ms = self.is_due.then_some(self.send_ms);
        let stale_ms = self.stale.first().map(|_| self.stale_ms);
        send_ms.into_iter().chain(stale_ms).min()
    }
}

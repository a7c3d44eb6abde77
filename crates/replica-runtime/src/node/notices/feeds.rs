//! Fetches the changes of the other members while this node has subscriptions.
//!
//! Each request names a cursor in the member's log, and only the reply to the current cursor counts.
//! Lost, repeated and reordered frames therefore lose no key.

use replica::NodeId;
use replica::driver::SubscriptionError;
use replica::layout::Layout;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tokio::time::Instant;

use super::{Notice, Outbox};
use crate::node::changes::{Cursor, Page, elapsed_ns};
use crate::node::subscription::Subscribers;

/// The ticks without a reply after which a request is repeated, and after which subscribers are told.
const RESEND_TICKS: u64 = 3;
const SILENT_TICKS: u64 = 12;

pub(super) struct Feeds {
    node: NodeId,
    subscribers: Arc<Subscribers>,
    /// The node served no read before this time, so no subscriber needs earlier changes.
    started: Instant,
    /// `None` while there are no subscriptions.
    layout: Option<Arc<Layout>>,
    /// The replica sets of the partitions that this node does not replicate.
    remote: BTreeSet<Vec<NodeId>>,
    members: BTreeMap<NodeId, Feed>,
}

#[derive(Default)]
struct Feed {
    /// When the subscriptions began. `None` for a later member, whose whole log is needed.
    since: Option<Instant>,
    cursor: Option<Cursor>,
    silent_ticks: u64,
    /// Whether the member replicates a partition that this node does not.
    is_needed: bool,
    /// Whether the feed has skipped changes since the subscribers were last told of a gap.
    has_gap: bool,
}

impl Feeds {
    pub(super) fn new(node: NodeId, subscribers: Arc<Subscribers>) -> Self {
        Self {
            node,
            subscribers,
            started: Instant::now(),
            layout: None,
            remote: BTreeSet::new(),
            members: BTreeMap::new(),
        }
    }

    /// Starts and ends feeds as the subscriptions and the layout require.
    pub(super) fn follow(&mut self, layout: Option<Arc<Layout>>, outbox: &Outbox) {
        let (Some(since), Some(layout)) = (self.subscribers.since(), layout) else {
            self.layout = None;
            return self.members.clear();
        };
        let since = match self.layout.replace(Arc::clone(&layout)) {
            Some(previous) if Arc::ptr_eq(&previous, &layout) => return,
            Some(previous) => {
                self.check_given_up(&previous, &layout);
                None
            }
            None => Some(since.max(self.started)),
        };
        let owners = layout.partitions().map(|id| layout.owners(id));
        self.remote = owners.filter(|it| !it.contains(&self.node)).collect();
        for (member, _) in layout.members() {
            if member != self.node && !self.members.contains_key(&member) {
                self.members.entry(member).or_default().since = since;
                self.ask(member, outbox);
            }
        }
        self.members.retain(|member, feed| {
            let was_behind = feed.is_needed && (feed.has_gap || feed.silent_ticks >= RESEND_TICKS);
            feed.is_needed = self.remote.iter().any(|owners| owners.contains(member));
            if was_behind && !feed.is_needed {
                self.subscribers.report(SubscriptionError::Missed(*member));
            }
            layout.member(*member).is_some()
        });
    }

    pub(super) fn ask(&self, member: NodeId, outbox: &Outbox) {
        if let Some(feed) = self.members.get(&member) {
            outbox.send(member, &Notice::AskChanges(feed.cursor));
        }
    }

    pub(super) fn receive(
        &mut self,
        from: NodeId,
        after: Option<Cursor>,
        page: Page,
        outbox: &Outbox,
    ) {
        let Some(feed) = self.members.get_mut(&from).filter(|it| it.cursor == after) else {
            return;
        };
        let Page { keys, mut next } = page;
        let mut is_complete = keys.is_some();
        if after.is_none() {
            // The delay of the reply only makes the position earlier. A member that has started
            // since then has lost the log of its previous start.
            let age_ns = feed.since.map_or(next.time_ns, elapsed_ns);
            is_complete = age_ns <= next.time_ns;
            next.time_ns = next.time_ns.saturating_sub(age_ns);
        }
        feed.cursor = Some(next);
        feed.silent_ticks = 0;
        if feed.is_needed && !is_complete {
            feed.has_gap = true;
            self.check_gaps();
        }
        self.subscribers.notify(&keys.unwrap_or_default());
        self.ask(from, outbox);
    }

    /// Repeats requests, and reports a partition whose replicas are all silent.
    pub(super) fn tick(&mut self, outbox: &Outbox) {
        for (member, feed) in &mut self.members {
            feed.silent_ticks += 1;
            if feed.silent_ticks >= RESEND_TICKS {
                outbox.send(*member, &Notice::AskChanges(feed.cursor));
            }
        }
        self.check_gaps();
        let silence = |node: &NodeId| Some((self.members.get(node)?.silent_ticks, *node));
        let sets = self.remote.iter();
        let shortest = sets.filter_map(|owners| owners.iter().filter_map(silence).min());
        if let Some((ticks, node)) = shortest.max()
            && ticks.is_multiple_of(SILENT_TICKS)
        {
            self.subscribers
                .report(SubscriptionError::Unreachable(node));
        }
    }

    /// Reports a gap that no other replica's feed fills. Gaps add up even if they are far apart,
    /// because a change reaches each replica at another time.
    fn check_gaps(&mut self) {
        let is_broken = |feed: &Feed| feed.has_gap || feed.silent_ticks >= SILENT_TICKS;
        let is_uncovered = |owners: &&Vec<NodeId>| {
            owners
                .iter()
                .filter_map(|it| self.members.get(it))
                .all(is_broken)
        };
        let has_gap = |node: &&NodeId| self.members.get(*node).is_some_and(|it| it.has_gap);
        let missed = self
            .remote
            .iter()
            .filter(is_uncovered)
            .flatten()
            .find(has_gap);
        if let Some(node) = missed {
            self.subscribers.report(SubscriptionError::Missed(*node));
            for feed in self.members.values_mut() {
                feed.has_gap = false;
            }
        }
    }

    /// Reports a partition that this node has left. Its other replicas relied on replication to
    /// bring their changes here, and some may not have arrived.
    fn check_given_up(&self, previous: &Layout, layout: &Layout) {
        let is_given_up = |id| {
            let before = previous.owners(id);
            before.len() > 1
                && before.contains(&self.node)
                && !layout.owners(id).contains(&self.node)
        };
        if layout.partitions().any(is_given_up) {
            self.subscribers
                .report(SubscriptionError::Missed(self.node));
        }
    }
}

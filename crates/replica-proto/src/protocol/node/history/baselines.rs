//! Leaving the events of quiet writers out of a gossip node's messages.
//!
//! Each start of a gossip node adds a writer to every causal context, for good. Gossip nodes agree
//! on no history, so each has its own *baseline*: the events of the writers that have been quiet for
//! a while. It sends the baseline to a peer once, and later only its growth. When the peer has
//! confirmed it, a mark stands for the baseline in the contexts.
//!
//! A new link thus carries about 13 bytes for each past writer, once in each direction. Memory and
//! CPU time still grow with the writers.

use crdt::Lattice as _;
use crdt::causal::{CausalContext, Cell};
use litemap::LiteMap;
use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use super::contexts::{MAX_CONTEXTS, Shared, has_marks, replace_contexts};
use super::replication::{CONTEXTS, Tag};
use super::{Digest, GOSSIP, Notice, Unknown};
use crate::api::{Config, NodeId};
use crate::protocol::node::{Header, NodeMessage};

/// The sync intervals without a write after which a writer counts as quiet.
const QUIET_INTERVALS: u64 = 10;

/// Fewer quiet writers than this are not worth a new baseline.
const LEAST_WRITERS: usize = 4;

/// The number of a peer's baselines that stay usable, for the messages in flight.
const KEPT: usize = 3;

#[derive(Debug, Default)]
pub(in crate::protocol::node) struct Baselines {
    current: Option<Baseline>,
    /// The base context at the latest look for quiet writers, and the time of the next.
    earlier: CausalContext,
    next_ms: u64,
    sent: LiteMap<NodeId, Sent>,
    /// The baselines of each peer, the latest first.
    received: LiteMap<NodeId, VecDeque<Baseline>>,
}

#[derive(Debug, Clone)]
struct Baseline {
    digest: Digest,
    events: Arc<CausalContext>,
}

/// This node's baselines at one peer.
#[derive(Debug, Default)]
struct Sent {
    confirmed: Option<Baseline>,
    /// A baseline without a confirmation, and when it may be offered again.
    offered: Option<(Baseline, u64)>,
}

impl Baseline {
    fn new(events: CausalContext) -> Self {
        Self {
            digest: Digest::of(GOSSIP, &events),
            events: Arc::new(events),
        }
    }
}

impl Baselines {
    /// Forgets a peer whose connection has changed. It may come back as another process.
    pub(in crate::protocol::node) fn forget(&mut self, peer: NodeId) {
        self.sent.remove(&peer);
        self.received.remove(&peer);
    }

    pub(in crate::protocol::node) fn retain(&mut self, is_kept: impl Fn(NodeId) -> bool) {
        self.sent.retain(|peer, _| is_kept(*peer));
        self.received.retain(|peer, _| is_kept(*peer));
    }

    /// Adds the writers that have become quiet to the baseline, if it is time to look for them.
    pub(super) fn update(&mut self, base: &CausalContext, config: &Config, now_ms: u64) {
        if now_ms < self.next_ms {
            return;
        }
        self.next_ms = now_ms + QUIET_INTERVALS * config.sync_interval_ms;
        let recent = base.difference(&std::mem::replace(&mut self.earlier, base.clone()));
        let old = self.current.as_ref().map(|it| Arc::clone(&it.events));
        let old = old.unwrap_or_default();
        let rest = base.difference(&old);
        let quiet = rest
            .ranges()
            .filter(|it| recent.last_counter(it.replica) == 0);
        let quiet: CausalContext = quiet.collect();
        let writers: BTreeSet<_> = quiet.ranges().map(|it| it.replica).collect();
        if writers.len() >= LEAST_WRITERS {
            self.current = Some(Baseline::new(quiet.joined(&old)));
        }
    }

    /// Returns the notice that brings `peer` up to the current baseline, if one is due.
    pub(super) fn offer(&mut self, peer: NodeId, config: &Config, now_ms: u64) -> Option<Notice> {
        let current = self.current.as_ref()?;
        let sent = self.sent.entry(peer).or_default();
        let parent = sent.confirmed.as_ref();
        let is_awaited = sent.offered.as_ref().is_some_and(|(_, ms)| now_ms < *ms);
        if is_awaited || parent.is_some_and(|it| it.digest == current.digest) {
            return None;
        }
        sent.offered = Some((current.clone(), now_ms + config.request_timeout_ms));
        Some(Notice::Baseline {
            parent: parent.map(|it| it.digest),
            events: match parent {
                Some(parent) => current.events.difference(&parent.events),
                None => CausalContext::clone(&current.events),
            },
        })
    }

    /// Handles a peer's notice, and returns the reply.
    pub(super) fn handle_notice(&mut self, from: NodeId, notice: Notice) -> Option<Notice> {
        match notice {
            Notice::Baseline { parent, events } => {
                let reply = self.store(from, parent, events).map(Notice::HasBaseline);
                return Some(reply.unwrap_or(Notice::Unknown(GOSSIP)));
            }
            Notice::HasBaseline(digest) => {
                let sent = self.sent.get_mut(&from)?;
                let (offered, _) = sent.offered.take_if(|(it, _)| it.digest == digest)?;
                sent.confirmed = Some(offered);
            }
            Notice::Unknown(_) => drop(self.sent.remove(&from)),
            Notice::Survivors(..) => {}
        }
        None
    }

    /// Leaves the baseline that `to` has confirmed out of `message`.
    ///
    /// The message then gets a header that names the baseline.
    pub(super) fn abbreviate<C: Cell, W>(&self, to: NodeId, message: &mut NodeMessage<C, W>) {
        let confirmed = self.sent.get(&to).and_then(|it| it.confirmed.as_ref());
        let (Some(baseline), NodeMessage::Partition { envelope, .. }) = (confirmed, &mut *message)
        else {
            return;
        };
        let sets = [&*baseline.events];
        let mut count = 0;
        replace_contexts(&mut envelope.message, &mut |context| {
            let may_replace = count < MAX_CONTEXTS && !has_marks(context);
            let short = may_replace.then(|| Shared::new(&sets, 1).abbreviate(context))??;
            count += 1;
            Some(short)
        });
        if count > 0 {
            let tag = Tag {
                digest: baseline.digest,
                omitted: CONTEXTS,
            };
            *message = NodeMessage::Replication {
                partition: GOSSIP,
                header: Header {
                    epoch: 0,
                    history: Some(tag),
                },
                envelope: envelope.clone(),
            };
        }
    }

    /// Restores the baseline that `from` has left out of `message`.
    pub(super) fn expand<C: Cell, W>(
        &self,
        from: NodeId,
        message: &mut NodeMessage<C, W>,
    ) -> Result<(), Unknown> {
        let NodeMessage::Replication {
            header, envelope, ..
        } = message
        else {
            return Ok(());
        };
        let Some(tag) = header.history.take() else {
            return Ok(());
        };
        let sets = [&*self.find(from, tag.digest)?.events];
        let mut count = 0;
        replace_contexts(&mut envelope.message, &mut |context| {
            count += usize::from(has_marks(context));
            (count <= MAX_CONTEXTS).then(|| Shared::new(&sets, 1).expand(context))?
        });
        (count <= MAX_CONTEXTS).then_some(()).ok_or(Unknown)
    }

    fn store(
        &mut self,
        from: NodeId,
        parent: Option<Digest>,
        mut events: CausalContext,
    ) -> Result<Digest, Unknown> {
        if let Some(parent) = parent {
            events.join(&self.find(from, parent)?.events);
        }
        let baseline = Baseline::new(events);
        let digest = baseline.digest;
        let kept = self.received.entry(from).or_default();
        kept.retain(|it| it.digest != digest);
        kept.truncate(KEPT - 1);
        kept.push_front(baseline);
        Ok(digest)
    }

    fn find(&self, from: NodeId, digest: Digest) -> Result<&Baseline, Unknown> {
        let mut kept = self.received.get(&from).into_iter().flatten();
        kept.find(|it| it.digest == digest).ok_or(Unknown)
    }
}

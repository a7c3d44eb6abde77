//! Choosing the entries that a peer lacks, as far as it has room for them.
//!
//! Each partial reply would repeat the value of an often overwritten key, so a source omits the
//! values that the peer has. A learner may discard its copy and a gossip node may sweep a value, so
//! those get all values.

use bytes::Bytes;
use crdt::causal::{CausalContext, Dot, DotStore as _};
use crdt::store::{Budget, Claim, KeyListing, Knowledge, Listing};
use std::borrow::Cow;
use std::collections::BTreeSet;
use std::sync::Arc;

use crate::api::{Config, NodeId, Policy};
use crate::protocol::message::{Extent, StoreListing};
use crate::protocol::partition::Partition;
use crate::protocol::partition::anti_entropy::{BYTES_OF_RANGE, Index};
use crate::protocol::partition::context::Context;
use crate::protocol::partition::fetch::MIN_ENTRY_BYTES;

/// The size below which a value costs little more than the causal context that could replace it.
const MIN_LEFT_OUT_BYTES: usize = 128;

/// The most messages in one reply.
pub(crate) const MOST_PARTS: usize = 16;

/// The entries in one message of a reply.
pub(super) struct Part<P: Policy> {
    pub(super) listings: Vec<StoreListing<P::Cell>>,
    pub(super) extent: Extent,
    /// Whether further entries did not fit, and can be chosen before the peer has joined these.
    pub(super) is_full: bool,
}

impl<P: Policy> Part<P> {
    pub(super) const fn empty(extent: Extent) -> Self {
        Self {
            listings: Vec::new(),
            extent,
            is_full: false,
        }
    }

    fn entries(&self) -> impl Iterator<Item = &KeyListing<Bytes, P::Cell>> {
        self.listings.iter().filter_map(|listing| match listing {
            Listing::Key(entry) => Some(entry),
            Listing::Interval(_) => None,
        })
    }

    pub(super) fn events(&self) -> impl Iterator<Item = Dot> {
        self.entries().flat_map(|it| it.covered().iter().copied())
    }
}

impl<P: Policy> Partition<P> {
    /// Returns the parts of the reply to a `peer` with the causal context `remote`. There is at least one.
    ///
    /// Each part treats the earlier parts as writes that are still on their way. It is thus valid
    /// even if they are lost, and never says that the reply is complete.
    pub(super) fn parts_for(
        &mut self,
        peer: NodeId,
        remote: &Knowledge<Bytes>,
        room: usize,
        is_learner: bool,
    ) -> Vec<Part<P>> {
        self.add_fenced_events_to_base();
        let cx = &mut self.cx;
        let mut queued = self.anti_entropy.tails.take_events(peer);
        // A learner is sent no writes, and would fall further behind in another transfer.
        if !is_learner {
            queued.extend(self.anti_entropy.recent.omitted(cx).ranges());
        }
        let mut parts: Vec<Part<P>> = Vec::new();
        let mut keys = BTreeSet::new();
        for budget in budgets(&cx.config, room) {
            if let Some(last) = parts.last() {
                // A key range names no events, so the next part would repeat it.
                if !last.is_full || last.entries().count() < last.listings.len() {
                    break;
                }
                queued.extend(last.events());
                keys.extend(last.entries().map(|it| it.key().clone()));
            }
            let index = &mut self.anti_entropy.index;
            let part = missing_entries(cx, index, (remote, &queued), budget, !is_learner);
            // Only the next request can show that the peer has the value of an often overwritten key.
            let new = part.entries().filter(|it| !keys.contains(it.key())).count();
            if let Some(last) = parts.last_mut()
                && 2 * new <= part.listings.len()
            {
                last.is_full = false;
                break;
            }
            parts.push(part);
        }
        parts
    }
}

/// Returns the entries that a peer with the causal context `remote` lacks, as far as they fit into
/// one message. A large value is sent as a delta if its history reaches back far enough.
///
/// The `queued` events are on their way to the peer, and are not sent a second time. If the peer
/// `keeps_data` for as long as it accepts this reply, neither are the values that it has.
fn missing_entries<P: Policy>(
    cx: &mut Context<P>,
    index: &mut Index,
    (remote, queued): (&Knowledge<Bytes>, &CausalContext),
    mut budget: Budget,
    keeps_data: bool,
) -> Part<P> {
    let mut listings = Vec::new();
    let queued = queued.difference(remote.base());
    let omits_events = !queued.is_empty();
    let mut covered = CausalContext::default();
    for delta in cx.local.missing_deltas(remote) {
        if omits_events && delta.covered().iter().all(|dot| queued.contains(*dot)) {
            continue;
        } else if budget.bytes == 0 {
            cx.counters.cut_answers += 1;
            return Part {
                listings,
                extent: Extent::Part,
                is_full: true,
            };
        }
        let bytes = weight::<P>(delta.key(), delta.cell()) + delta.covered().len() * BYTES_OF_RANGE;
        budget.bytes = budget.bytes.saturating_sub(bytes);
        covered.extend(delta.covered().iter().copied());
        listings.push(Listing::Key(delta));
    }
    let assumed = if covered.is_empty() {
        Cow::Borrowed(remote)
    } else {
        Cow::Owned(remote.with_events(&covered))
    };
    let nothing = CausalContext::default();
    // The peer may sweep a value before this reply arrives. It must then see that this node has not.
    let may_leave_out = keeps_data && !cx.local.replica().forgets();
    let kept = if may_leave_out {
        remote.base()
    } else {
        &nothing
    };
    let weigh = |key: &Bytes, cell: &P::Cell| {
        // A key with additional context may be sent in a key range, which leaves no value out.
        let may_be_in_range = cx.local.knowledge().of_key(key).beyond().is_some();
        if !may_be_in_range && is_left_out::<P>(cell, kept) {
            key.len()
        } else {
            weight::<P>(key, cell)
        }
    };
    match cx
        .local
        .replica()
        .delta_apart_from(&assumed, &queued, &mut index.keys, budget, weigh)
    {
        // A transfer would repeat the parts, so the peer had better start with it.
        Ok(delta) if delta.complete || log_reaches_back(cx, assumed.base()) => {
            let whole = delta.listings.into_iter();
            listings.extend(whole.map(|listing| without_known_value::<P>(listing, kept)));
            cx.counters.cut_answers += u64::from(!delta.complete);
            if !delta.complete {
                index.keep(cx);
            }
            let is_complete = delta.complete && !omits_events;
            Part {
                listings,
                extent: if is_complete {
                    Extent::Complete
                } else {
                    Extent::Part
                },
                is_full: !delta.complete,
            }
        }
        Ok(_) | Err(crdt::store::Truncated) => {
            cx.counters.truncated_answers += 1;
            Part::empty(Extent::Truncated)
        }
    }
}

/// Returns whether the event log has the start of each range of events that `remote` lacks.
fn log_reaches_back<P: Policy>(cx: &Context<P>, remote: &CausalContext) -> bool {
    let replica = cx.local.replica();
    let missing = replica.knowledge().base().difference(remote);
    let existing = missing.difference(&replica.closed().lost_of(&missing));
    let mut starts = existing
        .ranges()
        .map(|range| Dot::new(range.replica, range.first));
    starts.all(|dot| replica.log().key(dot).is_some())
}

/// Returns whether a peer with the base context `remote` has `cell`, and the cell is large enough
/// to be left out of a reply.
fn is_left_out<P: Policy>(cell: &P::Cell, remote: &CausalContext) -> bool {
    cell.dot_ranges().all(|range| remote.contains_range(range))
        && P::weight(cell) >= MIN_LEFT_OUT_BYTES
        && cell.unknown_to(remote).is_bottom()
}

/// Reduces the delta of a key whose value the peer has to the events that this value has replaced.
///
/// A key's missing events may be spread over many partial replies. Each would repeat the value.
fn without_known_value<P: Policy>(
    listing: StoreListing<P::Cell>,
    remote: &CausalContext,
) -> StoreListing<P::Cell> {
    let entry = match &listing {
        Listing::Key(entry) if is_left_out::<P>(entry.cell(), remote) => entry,
        _ => return listing,
    };
    // The context must omit the live events too, or the peer would take them for removed.
    let covered = entry.covered().iter().copied();
    let replaced = match entry.claim() {
        Claim::Itself => covered.clone().collect(),
        Claim::Context(known) => known.difference(&entry.cell().dot_ranges().collect()),
    };
    let claim = Claim::Context(Arc::new(replaced));
    let reduced = KeyListing::new(entry.key().clone(), P::Cell::default(), claim, covered);
    reduced.map_or(listing, Listing::Key)
}

/// Returns the size of an entry in a message, in bytes.
pub(crate) fn weight<P: Policy>(key: &Bytes, cell: &P::Cell) -> usize {
    key.len() + P::weight(cell)
}

/// Divides a peer's `room` among the messages of a reply. There is at least one.
pub(super) fn budgets(config: &Config, room: usize) -> impl Iterator<Item = Budget> + use<> {
    let parts = (room / config.chunk_bytes).clamp(1, MOST_PARTS);
    let budget = Budget {
        events: if room < config.chunk_bytes {
            (room / MIN_ENTRY_BYTES).clamp(1, config.chunk_keys)
        } else {
            config.chunk_keys
        },
        bytes: room.clamp(1, config.chunk_bytes),
    };
    std::iter::repeat_n(budget, parts)
}

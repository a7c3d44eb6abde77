//! Leaving the events of sealed incarnations out of causal contexts.
//!
//! An abbreviated context contains a *mark* in place of the omitted events. Marks are events of a
//! writer that no node can be, so an abbreviated delta is still valid and has the usual encoding.
//!
//! A mark takes 4 bytes. The sender also omits those incarnations' low watermarks, for which no
//! purge waits.

use bytes::Bytes;
use crdt::causal::{CausalContext, Cell, Dot};
use crdt::lattice::Difference as _;
use crdt::store::{Claim, IntervalListing, KeyListing, Knowledge, Listing};
use crdt::{Lattice as _, ReplicaId};
use std::sync::Arc;

use crate::protocol::message::{Message, StoreListing};

/// The writer of the marks. Its node ID is 0.
pub(super) const MARKS: ReplicaId = ReplicaId(2);

/// The most contexts that are abbreviated in one message. Bounds the memory that expanding takes.
pub(super) const MAX_CONTEXTS: usize = 1_024;

/// Sets of events that both sides know, largest first. Their marks have consecutive counters.
#[derive(Debug, Clone, Copy)]
pub(super) struct Shared<'a> {
    sets: &'a [&'a CausalContext],
    first_mark: u64,
}

impl<'a> Shared<'a> {
    pub(super) const fn new(sets: &'a [&'a CausalContext], first_mark: u64) -> Self {
        Self { sets, first_mark }
    }

    /// Replaces the first set that `context` includes with its mark. Returns `None` if there is no
    /// such set. `context` must have no marks.
    pub(super) fn abbreviate(self, context: &CausalContext) -> Option<CausalContext> {
        let (events, mark) = self
            .marked()
            .find(|(events, _)| !events.is_empty() && context.includes(events))?;
        let mut short = context.difference(events);
        short.insert(mark);
        Some(short)
    }

    /// Replaces the mark in `context` with its set. Returns `None` if there is no known mark.
    pub(super) fn expand(self, context: &CausalContext) -> Option<CausalContext> {
        let (events, mark) = self.marked().find(|(_, mark)| context.contains(*mark))?;
        let rest = context.difference(&CausalContext::from_iter([mark]));
        Some(events.clone().joined(&rest))
    }

    fn marked(&self) -> impl Iterator<Item = (&CausalContext, Dot)> {
        let marks = (self.first_mark..=u64::MAX).map(|counter| Dot::new(MARKS, counter));
        self.sets.iter().copied().zip(marks)
    }
}

pub(super) fn has_marks(context: &CausalContext) -> bool {
    context.last_counter(MARKS) > 0
}

/// Returns a replacement for a causal context, or `None` to keep it.
pub(super) type Replace<'a> = &'a mut dyn FnMut(&CausalContext) -> Option<CausalContext>;

/// Calls `replace` for each causal context in `message`.
///
/// A delta's context always keeps the delta's live and covered dots, because the delta would be
/// invalid without them.
pub(super) fn replace_contexts<C: Cell>(message: &mut Message<C>, replace: Replace<'_>) {
    match message {
        Message::Write { listing, .. }
        | Message::Repair { listing }
        | Message::WriteBack { listing, .. }
        | Message::ReadAnswer {
            listing: Some(listing),
            ..
        } => assign(listing, |listing| of_listing(listing, replace)),
        Message::Delta {
            requires, listing, ..
        } => {
            assign(requires, &mut *replace);
            assign(listing, |listing| of_listing(listing, replace));
        }
        Message::DeltaRefused { known, .. } | Message::ReadSince { known, .. } => {
            assign(known, replace);
        }
        Message::SyncRequest { knowledge, .. } => {
            assign(knowledge, |knowledge| of_knowledge(knowledge, replace));
        }
        Message::TransferAnswer { listings, .. }
        | Message::Writes { listings, .. }
        | Message::Repairs { listings } => {
            in_listings(listings, replace);
        }
        _ => {
            if let Some(answer) = super::replication::sync_answer(message) {
                assign(&mut answer.knowledge, |known| of_knowledge(known, replace));
                in_listings(&mut answer.listings, replace);
            }
        }
    }
}

fn assign<T>(shared: &mut Arc<T>, replace: impl FnOnce(&T) -> Option<T>) {
    if let Some(new) = replace(shared) {
        *shared = Arc::new(new);
    }
}

fn in_listings<C: Cell>(listings: &mut [StoreListing<C>], replace: Replace<'_>) {
    for listing in listings {
        if let Some(new) = of_listing(listing, replace) {
            *listing = new;
        }
    }
}

fn of_listing<C: Cell>(listing: &StoreListing<C>, replace: Replace<'_>) -> Option<StoreListing<C>> {
    match listing {
        Listing::Key(listing) => {
            let Claim::Context(known) = listing.claim() else {
                return None;
            };
            let mut known = replace(known)?;
            let cell = listing.cell();
            let covered = listing.covered().iter().copied();
            known.extend(cell.dot_ranges());
            known.extend(covered.clone());
            let claim = Claim::Context(Arc::new(known));
            let new = KeyListing::new(listing.key().clone(), cell.clone(), claim, covered);
            new.ok().map(Listing::Key)
        }
        Listing::Interval(listing) => {
            let mut known = replace(listing.known())?;
            let cells = listing.cells();
            let live = cells.iter().flat_map(|(_, cell)| cell.dot_ranges());
            known.join(&live.collect());
            let interval = listing.interval().clone();
            let new = IntervalListing::new(interval, cells.to_vec(), Arc::new(known));
            new.ok().map(Listing::Interval)
        }
    }
}

/// Replaces the base context. The exceptions never contain events of the base, so they stay.
fn of_knowledge(knowledge: &Knowledge<Bytes>, replace: Replace<'_>) -> Option<Knowledge<Bytes>> {
    let old = knowledge.base();
    if knowledge.last_counter(MARKS) > 0 && !has_marks(old) {
        // A mark in the base would absorb the same event in an exception.
        return None;
    }
    let new = replace(old)?;
    let removed = Knowledge::default().with_events(&old.difference(&new));
    Some(knowledge.difference(&removed).with_events(&new))
}

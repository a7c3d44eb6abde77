//! Combining the writes of one sender, or their acknowledgements, into one message.
//!
//! A batch means the same as its messages, delivered one after the other. Only the header differs:
//! it has the clock of the last message.
//!
//! One lost message delays the whole batch. A message can name only one traced request, so
//! `replicad` sends no batches at log level `debug`.

use crdt::causal::Dot;
use crdt::store::{Claim, Listing};
use std::sync::Arc;

use super::{Envelope, Message, StoreListing};
use crate::api::{Config, Policy};

/// The most writes or acknowledgements in one batch.
pub(crate) const MAX_BATCH: usize = 64;

/// The most bytes of a batched write's key and value. A larger write gains little from a batch.
const MAX_ENTRY_BYTES: usize = 512;

/// The most ranges in the causal context of a batched write, and the most dots that it covers.
const MAX_RANGES: usize = 8;

/// An upper estimate of the encoded size of a batched write.
const WRITE_BYTES: usize = 1024;

/// The two kinds of message that form batches.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BatchKind {
    /// Small writes with consecutive dots.
    Writes,
    /// The acknowledgements of such writes.
    Acknowledgements,
}

impl<C> Message<C> {
    /// Splits a batch of writes ([`Message::Writes`] or [`Message::Repairs`]) into one message per
    /// write. The iterator is empty for any other kind of message.
    ///
    /// A driver can use this to handle each write separately, for example to accept only deletes
    /// when its disk is full.
    pub fn single_writes(&self) -> impl Iterator<Item = Self> + '_
    where
        C: Clone,
    {
        let (first, listings) = match self {
            Self::Writes { first, listings } => (Some(*first), &listings[..]),
            _ => (None, &[][..]),
        };
        let dots = first
            .into_iter()
            .flat_map(|it| batch_dots(it, listings.len()));
        let writes = dots.zip(listings).map(|(dot, listing)| Self::Write {
            dot,
            listing: Arc::new(listing.clone()),
            operations: Vec::new(),
        });
        let pushed = match self {
            Self::Repairs { listings } => bounded(listings),
            _ => &[],
        };
        writes.chain(pushed.iter().map(|listing| Self::Repair {
            listing: Arc::new(listing.clone()),
        }))
    }
}

/// Iterates over the `count` dots from `first` on. An invalid batch has no dots.
pub(crate) fn batch_dots(first: Dot, count: usize) -> impl Iterator<Item = Dot> {
    let is_valid = count <= MAX_BATCH && first.counter.checked_add(count as u64).is_some();
    let offsets = 0..if is_valid { count as u64 } else { 0 };
    offsets.map(move |offset| Dot::new(first.replica, first.counter + offset))
}

/// Returns the deltas of a batch of pushes. An invalid batch has none.
pub(crate) const fn bounded<C>(listings: &[StoreListing<C>]) -> &[StoreListing<C>] {
    if listings.len() <= MAX_BATCH {
        listings
    } else {
        &[]
    }
}

/// Returns the kind of batch that `message` can start or continue, if any.
pub fn batch_kind<P: Policy>(message: &Message<P::Cell>) -> Option<BatchKind> {
    match message {
        Message::Write {
            listing,
            operations,
            ..
        } if operations.is_empty() && is_small::<P>(listing) => Some(BatchKind::Writes),
        Message::Acknowledged { dot, held } if dot == held => Some(BatchKind::Acknowledgements),
        _ => None,
    }
}

/// Adds `next` to `batch` and returns `true`, or returns `false` and changes nothing.
///
/// Both must go to the same replica in the same epoch. `next` must have a [`batch_kind`], and
/// `batch` must have begun as a message of that kind.
pub fn extend_batch<C: Clone>(
    batch: &mut Envelope<C>,
    next: &Envelope<C>,
    config: &Config,
) -> bool {
    let (first, count) = match &batch.message {
        Message::Write { dot, .. } | Message::Acknowledged { dot, .. } => (*dot, 1),
        Message::Writes { first, listings } => (*first, listings.len()),
        Message::Acknowledgements { first, count } => (*first, usize::from(*count)),
        _ => return false,
    };
    let (Message::Write { dot, .. } | Message::Acknowledged { dot, .. }) = &next.message else {
        return false;
    };
    let limit = MAX_BATCH
        .min(config.chunk_keys)
        .min(config.chunk_bytes / WRITE_BYTES);
    let follows = dot.replica == first.replica
        && dot.counter.checked_sub(first.counter) == Some(count as u64);
    if !follows || count >= limit || batch.from != next.from || batch.view != next.view {
        return false;
    }
    match (&mut batch.message, &next.message) {
        (Message::Write { listing: one, .. }, Message::Write { listing, .. }) => {
            let mut listings = Vec::with_capacity(MAX_BATCH / 4);
            listings.extend([Listing::clone(one), Listing::clone(listing)]);
            batch.message = Message::Writes { first, listings };
        }
        (Message::Writes { listings, .. }, Message::Write { listing, .. }) => {
            listings.push(Listing::clone(listing));
        }
        (Message::Acknowledged { .. }, Message::Acknowledged { .. }) => {
            batch.message = Message::Acknowledgements { first, count: 2 };
        }
        (Message::Acknowledgements { count, .. }, Message::Acknowledged { .. }) => *count += 1,
        _ => return false,
    }
    batch.clock = batch.clock.max(next.clock);
    true
}

fn is_small<P: Policy>(listing: &StoreListing<P::Cell>) -> bool {
    let Listing::Key(listing) = listing else {
        return false;
    };
    let has_small_claim = match listing.claim() {
        Claim::Itself => true,
        Claim::Context(context) => context.ranges().nth(MAX_RANGES).is_none(),
    };
    has_small_claim
        && listing.covered().len() <= MAX_RANGES
        && listing.key().len() + P::weight(listing.cell()) <= MAX_ENTRY_BYTES
}

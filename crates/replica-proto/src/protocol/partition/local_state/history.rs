//! The recent changes to one large value, from which deltas for peers are built.
//!
//! Deltas rely on this invariant: a replica that has seen an event for a key has also seen every
//! event that the writer had seen for that key. A whole value preserves the invariant. A delta
//! preserves it because its receiver first checks the events that the delta requires.
//!
//! A replica drops changes once all replicas have them, or when they outweigh the value. They can
//! thus double the value's memory while a replica is away. A restart loses them, and a lagging
//! replica then gets the whole value.

use bytes::Bytes;
use crdt::Lattice as _;
use crdt::causal::{CausalContext, Cell, Dot};
use crdt::store::{Claim, KeyListing, Known, Listing};
use smallvec::SmallVec;
use std::collections::VecDeque;
use std::sync::Arc;

use crate::api::Policy;
use crate::protocol::message::StoreListing;

/// The weight from which a value is replicated and stored as deltas. A smaller value costs little
/// more than the bookkeeping of a delta.
pub(super) const LARGE_BYTES: usize = 1024;

/// The approximate size of a step in memory or on disk, without its values and dots.
const STEP_BYTES: usize = 96;

/// The approximate size of an event that a step adds or removes, without its value.
const EVENT_BYTES: usize = 16;

/// The size of the steps that are kept even if the value is smaller.
const MIN_KEPT_BYTES: usize = 64 << 10;

/// The changes to a value that some replica may still lack.
#[derive(Debug)]
pub(super) struct History<C> {
    /// The version before the first step.
    start: Version,
    steps: VecDeque<(Step<C>, Version)>,
    step_bytes: usize,
    /// The weight of the value when it was last [outgrown](Self::is_outgrown), and of all steps
    /// since.
    measured_bytes: usize,
    added_bytes: usize,
    /// An upper estimate of the value's weight.
    pub(super) estimate: usize,
    /// A copy of the value, with which a failed write is undone. Each step is joined into it.
    pub(super) backup: Option<C>,
}

/// The effect that one write or one join had on a value.
#[derive(Debug)]
pub(super) struct Step<C> {
    /// The new live events.
    pub(super) cell: C,
    /// The new events and the events that the step removed.
    pub(super) claim: Arc<CausalContext>,
    /// The new events. They may include events of other keys.
    events: CausalContext,
    /// The new events that are known to belong to this key.
    covered: SmallVec<[Dot; 1]>,
    bytes: usize,
}

/// Identifies a state of a value: a replica that has seen these events has that state or a later
/// one.
#[derive(Debug, Clone)]
struct Version {
    /// The key's causal context at some earlier time.
    context: Arc<CausalContext>,
    /// The last event of each writer for this key since then.
    heads: SmallVec<[Dot; 3]>,
}

impl Version {
    fn new(context: CausalContext) -> Self {
        Self {
            context: Arc::new(context),
            heads: SmallVec::new(),
        }
    }

    fn is_in(&self, known: &CausalContext) -> bool {
        self.heads.iter().all(|dot| known.contains(*dot)) && known.includes(&self.context)
    }

    fn after(&self, events: &[Dot]) -> Self {
        let mut next = self.clone();
        for dot in events {
            match next.heads.iter_mut().find(|h| h.replica == dot.replica) {
                Some(head) => head.counter = head.counter.max(dot.counter),
                None => next.heads.push(*dot),
            }
        }
        next
    }
}

impl<C: Cell> Step<C> {
    /// Returns the effect that joining `listing` has on `cell`, whose causal context is `known`.
    /// Returns `None` if there is no effect. Takes time proportional to the listing.
    pub(super) fn of_join<P: Policy<Cell = C>>(
        cell: &C,
        known: Known<'_>,
        listing: &KeyListing<Bytes, C>,
    ) -> Option<Self> {
        let Claim::Context(claimed) = listing.claim() else {
            return None;
        };
        let events = claimed.difference(&known.to_context());
        let obsolete = claimed.difference(&listing.cell().dot_ranges().collect());
        let removed = cell.live_of(&obsolete);
        if events.is_empty() && removed.is_empty() {
            return None;
        }
        let claim = Arc::new(removed.joined(&events));
        let covered = listing.covered().iter().copied();
        let covered = covered.filter(|dot| events.contains(*dot)).collect();
        let news = listing.cell().unknown_to(&known);
        Some(Self::new::<P>(news, claim, events, covered))
    }

    /// Returns the step of a local write whose first dot is `first`.
    pub(super) fn of_write<P: Policy<Cell = C>>(
        listing: &KeyListing<Bytes, C>,
        first: Dot,
    ) -> Option<Self> {
        let Claim::Context(claim) = listing.claim() else {
            return None;
        };
        let is_new = |dot: &Dot| dot.replica == first.replica && dot.counter >= first.counter;
        let covered: SmallVec<_> = listing.covered().iter().copied().filter(is_new).collect();
        let cell = listing.cell().clone();
        let events = covered.iter().copied().collect();
        Some(Self::new::<P>(cell, Arc::clone(claim), events, covered))
    }

    fn new<P: Policy<Cell = C>>(
        cell: C,
        claim: Arc<CausalContext>,
        events: CausalContext,
        covered: SmallVec<[Dot; 1]>,
    ) -> Self {
        let dots = usize::try_from(claim.event_count()).unwrap_or(usize::MAX);
        let bytes =
            (STEP_BYTES + P::weight(&cell)).saturating_add(dots.saturating_mul(EVENT_BYTES));
        Self {
            cell,
            claim,
            events,
            covered,
            bytes,
        }
    }
}

impl<C: Cell> History<C> {
    /// Starts the history of a value with this causal context and weight.
    pub(super) fn new(context: CausalContext, weight: usize) -> Self {
        Self {
            start: Version::new(context),
            steps: VecDeque::new(),
            step_bytes: 0,
            measured_bytes: weight,
            added_bytes: 0,
            estimate: weight,
            backup: None,
        }
    }

    pub(super) fn has_steps(&self) -> bool {
        !self.steps.is_empty()
    }

    /// Returns whether the steps since the last measurement outweigh the value. Work that is linear
    /// in the value then costs no more than those steps did.
    pub(super) const fn is_outgrown(&self) -> bool {
        self.added_bytes > self.measured_bytes
    }

    /// Returns the events that a replica needs before it joins the next change.
    pub(super) fn requires(&self) -> CausalContext {
        let version = self.current();
        let mut context = CausalContext::clone(&version.context);
        context.extend(version.heads.iter().copied());
        context
    }

    /// Returns the changes that a replica with the causal context `known` lacks, or `None` if the
    /// history does not reach back far enough.
    ///
    /// The delta also claims `others`, which must be events that this replica has seen for the key.
    pub(super) fn since(
        &self,
        key: &Bytes,
        known: &CausalContext,
        others: Option<CausalContext>,
    ) -> Option<StoreListing<C>> {
        let steps = self.steps.iter().rev();
        let later = steps.take_while(|(_, after)| !after.is_in(known)).count();
        if later == self.steps.len() && !self.start.is_in(known) {
            return None;
        }
        let mut cell = C::default();
        let mut claim = CausalContext::default();
        let mut covered = Vec::new();
        for (step, _) in self.steps.range(self.steps.len() - later..) {
            if step.events.is_empty() || !known.includes(&step.events) {
                cell.join(&claim, &step.cell, &*step.claim);
                claim.join(&step.claim);
                covered.extend_from_slice(&step.covered);
            }
        }
        if let Some(others) = others {
            claim.join(&others.difference(known));
        }
        covered.sort_unstable();
        let listing = KeyListing::new(key.clone(), cell, Claim::Context(Arc::new(claim)), covered);
        listing.ok().map(Listing::Key)
    }

    /// Appends a step. `context` returns the key's causal context after the step.
    pub(super) fn push(&mut self, step: Step<C>, context: impl Fn() -> CausalContext) {
        if let Some(backup) = &mut self.backup {
            let known = context().difference(&step.events);
            backup.join(&known, &step.cell, &*step.claim);
        }
        let version = if step.events.event_count() == step.covered.len() as u64 {
            self.current().after(&step.covered)
        } else {
            Version::new(context())
        };
        self.step_bytes = self.step_bytes.saturating_add(step.bytes);
        self.added_bytes = self.added_bytes.saturating_add(step.bytes);
        self.estimate = self.estimate.saturating_add(step.bytes);
        self.steps.push_back((step, version));
        while self.step_bytes > self.measured_bytes.max(MIN_KEPT_BYTES) && self.has_steps() {
            self.pop();
        }
    }

    /// Lets the local write `dot`, which was the latest step, stand for the current version.
    ///
    /// A replica that has seen the write has seen all earlier events of the key. The next delta then
    /// need not name the value's past writers, of which a gossip cluster has ever more.
    pub(super) fn name_version(&mut self, dot: Dot) {
        let current = self
            .steps
            .back_mut()
            .map_or(&mut self.start, |(_, after)| after);
        *current = Version::new(CausalContext::default()).after(&[dot]);
    }

    pub(super) const fn set_weight(&mut self, weight: usize) {
        self.measured_bytes = weight;
        self.added_bytes = 0;
        self.estimate = weight;
    }

    /// Drops the steps that every replica has. Under gossip, that is assumed of all old events.
    pub(super) fn trim(&mut self, known_to_all: &CausalContext) {
        let is_known = |(_, after): &(_, Version)| after.is_in(known_to_all);
        while self.steps.front().is_some_and(is_known) {
            self.pop();
        }
        self.steps.shrink_to(2 * self.steps.len());
    }

    fn current(&self) -> &Version {
        self.steps.back().map_or(&self.start, |(_, after)| after)
    }

    fn pop(&mut self) {
        if let Some((step, after)) = self.steps.pop_front() {
            self.step_bytes = self.step_bytes.saturating_sub(step.bytes);
            self.start = after;
        }
    }
}

//! A counter that can be removed from its container, with one running total per writer.

#[cfg(feature = "json")]
mod chain;
#[cfg(feature = "json")]
mod undo;

use core::fmt;

use crate::causal::contents::debug_with_contents;
use crate::causal::{Cell, Clear, Crdt, DotFun, Edit, forward_store};

/// A counter in which a writer's whole total wins over a reset that is concurrent with one of its
/// increments. In return, its size does not depend on the number of increments.
///
/// Each writer keeps one running total, and the value is the sum of the totals. A reset, like the
/// removal of the counter from its container, discards the totals that it has observed. A writer
/// that has received the reset starts again from zero.
///
/// | Concurrent operations | Outcome |
/// |---|---|
/// | two increments | both are counted |
/// | increment, and reset or removal | the incrementing writer's **whole total** survives, including its earlier increments; the other totals are discarded |
/// | two resets or removals | the totals that either observed are discarded |
///
/// Only a reset or removal that observed an increment discards it. A reset with a
/// [read context](crate::CausalReplica::change_seen) observes only the increments that the read
/// saw. It is concurrent with all later increments, including those of its own replica.
///
/// Undo and restore are exact for the increments that were undo steps, such as those of
/// `Doc::change`. Any other total does not tell which increments it includes, so it can count twice
/// or fail to return if its writer increments again.
///
/// # Which counter
///
/// Each counter in the table below offers two of three properties: a reset that cancels exactly the
/// observed increments, removal from a container, and a size independent of the number of
/// increments.
///
/// | Type | Reset concurrent with an increment | Can be removed | Size grows with |
/// |---|---|---|---|
/// | `TotalWinsCounter` | the writer's whole total survives | yes | the writers |
/// | [`ResettableCounter`](crate::ResettableCounter) | only the increment survives | yes | the increments, unless they are equal and consecutive |
/// | [`RunningTotalCounter`](crate::counter::RunningTotalCounter) | only the increment survives | no | the writers, multiplied by the writers that have reset it |
///
/// Use `ResettableCounter` in an application's document, where no undo or restore makes it count an
/// increment twice. For counts that a program makes in large numbers, use `TotalWinsCounter`, or
/// `RunningTotalCounter` if resets race with increments and must be exact.
///
/// # Details
///
/// **Order and join.** The counter is a [`DotFun`] from dots to totals, and is ordered and joined
/// like one. Each increment replaces its writer's total.
///
/// **Invariants.** The counter normally stores at most one total per writer. While one of a
/// writer's deltas is missing, an earlier total can remain too; only the latest total counts.
///
/// **Cost.** 32 bytes for each replica ID that has changed the counter since the last reset. Reads,
/// changes and joins are linear in the number of those IDs. A delta holds one total. In undo steps,
/// a writer's second increment since a reset adds a derived ID of about 20 bytes to the document.
///
/// ```
/// use crdt::{TotalWinsCounter, Doc};
///
/// let mut a = Doc::<TotalWinsCounter>::new()?;
/// a.change(|votes| votes.add(4));
/// let mut b = Doc::<TotalWinsCounter>::open(&a.save()?)?;
/// b.change(|votes| votes.add(10));
/// assert_eq!(b.value(), 14);
/// // B resets the counter while A concurrently increments it.
/// b.change(|votes| votes.reset());
/// a.change(|votes| votes.add(1));
/// a.merge(&b.save()?)?;
/// assert_eq!(a.value(), 5, "A's total survives, and B's does not");
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
///
/// **Serialisation.** A total is a pair of 64-bit integers `(low, high)` that stands for
/// `low + high * 2^64`, because not every format supports `i128`.
///
/// Source: Baquero, Almeida, Lerche, *The Problem with Embedded CRDT Counters and a Solution*,
/// PaPoC 2016, on the anomalies of counters in maps.
#[doc(alias = "embedded counter")]
#[derive(Clone, PartialEq, Eq, Hash, Default)]
#[cfg_attr(
    feature = "serde",
    derive(serde::Serialize, serde::Deserialize),
    serde(transparent)
)]
pub struct TotalWinsCounter {
    totals: DotFun<Total>,
}

debug_with_contents!(TotalWinsCounter, totals, |this, f| this.value().fmt(f));

/// One writer's total, `low + high * 2^64`. A total that fits an `i64` has a `high` of zero.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
struct Total(
    #[cfg_attr(feature = "serde", serde(with = "crate::codec::wire::number"))] i64,
    #[cfg_attr(feature = "serde", serde(with = "crate::codec::wire::number"))] i64,
);

impl Total {
    const fn new(sum: i128) -> Self {
        let low = sum as i64;
        Self(low, (sum.wrapping_sub(low as i128) >> 64) as i64)
    }

    const fn sum(self) -> i128 {
        ((self.1 as i128) << 64).wrapping_add(self.0 as i128)
    }
}

impl TotalWinsCounter {
    /// Returns the sum of the writers' totals.
    ///
    /// The sum cannot overflow with fewer than 2^64 increments. Only a forged state can exceed the
    /// range of `i128`, in which case the result saturates.
    pub fn value(&self) -> i128 {
        let mut totals = self.totals.iter().peekable();
        let mut value = 0_i128;
        while let Some((dot, total)) = totals.next() {
            // A writer's last total includes its earlier ones, or follows their removal.
            if totals.peek().map(|(next, _)| next.replica) != Some(dot.replica) {
                value = value.saturating_add(total.sum());
            }
        }
        value
    }
}

impl Edit<'_, TotalWinsCounter> {
    /// Adds `amount`, which may be negative. Adding zero does nothing.
    #[doc(alias("increment", "decrement"))]
    pub fn add(&mut self, amount: i64) {
        if amount == 0 {
            return;
        }
        #[cfg(feature = "json")]
        if self.add_to_chain(amount) {
            return;
        }
        let sum = self.take_own_total();
        let total = Total::new(sum.saturating_add(amount.into()));
        self.totals().add(total);
    }

    /// Resets the counter by discarding each writer's total that this change has observed.
    ///
    /// A writer that increments concurrently keeps its whole total.
    pub fn reset(&mut self) {
        self.totals().clear();
    }

    /// Removes the total of this writer, and returns it.
    fn take_own_total(&mut self) -> i128 {
        let (counter, delta, events) = self.parts();
        let writer = events.next_dot().replica;
        let mut sum = 0;
        // The new total includes the writer's own, even if the read context does not include it.
        counter.totals.retain(|dot, total| {
            if dot.replica == writer {
                events.supersede(dot);
                sum = total.sum();
            }
            dot.replica != writer
        });
        delta.totals.retain(|dot, _| dot.replica != writer);
        sum
    }

    fn totals(&mut self) -> Edit<'_, DotFun<Total>> {
        self.project(|it| &mut it.totals)
    }
}

forward_store!([] TotalWinsCounter, totals);

impl Cell for TotalWinsCounter {
    forward_store!(cell to totals);

    /// Returns `true` if the counter has totals, even if they sum to zero.
    fn is_visible(&self) -> bool {
        !self.totals.is_empty()
    }
}

impl Clear for TotalWinsCounter {}

impl Crdt for TotalWinsCounter {}

impl fmt::Display for TotalWinsCounter {
    /// Formats the counter's value as a plain number.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.value().fmt(f)
    }
}

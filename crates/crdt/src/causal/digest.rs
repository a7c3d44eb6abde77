//! A summary of a causal state, from which a peer computes the missing changes.

use core::cmp::Ordering;
use core::fmt;

use crate::causal::CausalContext;
use crate::lattice::{Difference, Lattice};

/// A summary of a [`Causal`](crate::Causal) state for anti-entropy: its live dots and its causal
/// context, without the values.
///
/// A digest is an exact set of dots, not a hash. The causal context alone would not be enough: a
/// removal generates no dot, so two replicas with equal contexts can store different events.
///
/// | Concurrent operations | Outcome |
/// |---|---|
/// | a removal and a new event | the new event is live; the removed events are not |
///
/// **Order and join.** Digests are ordered and joined like the states that they summarise. The join
/// keeps a live dot if the other digest also has it live or has not seen it.
///
/// **Invariants.** Every live dot is in the context.
///
/// **Cost.** One range per run of consecutive live dots, and one per run of consecutive dots in the
/// context.
///
/// ```
/// use crdt::{AddWinsSet, CausalReplica, ObjectId, ReplicaId};
///
/// let mut a = CausalReplica::<AddWinsSet<&str>>::new(ObjectId(1), ReplicaId(1));
/// let mut b = CausalReplica::<AddWinsSet<&str>>::new(ObjectId(1), ReplicaId(2));
/// b.join(&a.change(|set| set.extend(["milk", "tea"])))?;
/// let _lost = a.change(|set| set.remove("milk"));
/// // A removal generates no dot, so the contexts are equal but the digests differ.
/// let here = a.state().digest();
/// let there = b.state().digest();
/// assert_eq!(here.context(), there.context());
/// assert!(here > there);
/// b.join(&a.state().delta_since(&there))?;
/// assert_eq!(a.state(), b.state());
/// # Ok::<(), crdt::causal::IdentityReused>(())
/// ```
///
/// **When not to use it.** A digest cannot distinguish states that have the same dots but different
/// values. Correct replicas never produce such states;
/// [`join_checked`](crate::Causal::join_checked) detects them.
///
/// Source: the order is from Almeida, Shoker, Baquero, *Delta State Replicated Data Types*, 2018,
/// section 7. Computing a delta from a digest instead of a context is an extension by this crate.
#[doc(alias = "state summary")]
#[derive(Debug, Clone, PartialEq, Eq, Hash, Default)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
pub struct Digest {
    live: CausalContext,
    context: CausalContext,
}

impl Digest {
    pub(crate) const fn new(live: CausalContext, context: CausalContext) -> Self {
        Self { live, context }
    }

    /// Returns the dots of the live events: those that have not been overwritten or removed.
    pub const fn live(&self) -> &CausalContext {
        &self.live
    }

    /// Returns the dots of all events that the state has seen, live or obsolete.
    pub const fn context(&self) -> &CausalContext {
        &self.context
    }

    #[cfg(feature = "documents")]
    pub(crate) fn range_count(&self) -> usize {
        self.live.range_count() + self.context.range_count()
    }

    /// Turns some `events` of the summarised state into a delta that equals the whole state for a
    /// replica with the context `known`. Returns `None` if that replica would lack a live event.
    #[cfg(feature = "documents")]
    pub(crate) fn complete<S>(
        &self,
        mut events: super::Causal<S>,
        known: &CausalContext,
    ) -> Option<super::Causal<S>> {
        let omitted = self.live.difference(&events.context);
        events.context.join(&self.context.difference(&self.live));
        known.includes(&omitted).then_some(events)
    }
}

impl Lattice for Digest {
    fn join(&mut self, other: &Self) -> bool {
        let mut live = self.live.intersection(&other.live);
        live.join(&self.live.difference(&other.context));
        live.join(&other.live.difference(&self.context));
        let changed = live != self.live;
        self.live = live;
        self.context.join(&other.context) | changed
    }
}

impl Difference for Digest {
    fn difference(&self, other: &Self) -> Self {
        let obsolete = self.context.difference(&self.live);
        let mut context = self.context.difference(&other.context);
        context.join(&obsolete.intersection(&other.live));
        let live = self.live.difference(&other.context);
        Self { live, context }
    }
}

impl PartialOrd for Digest {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        // `a <= b` if `b` has seen all events of `a`, and no event obsolete in `a` is live in `b`.
        let below = |a: &Self, b: &Self| {
            b.context.includes(&a.context) && a.live.includes(&b.live.intersection(&a.context))
        };
        crate::lattice::order_of_inclusion(below(self, other), below(other, self))
    }
}

impl fmt::Display for Digest {
    /// Formats the live dots and then the causal context, for example `<1:0+3> of <1:3>`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} of {}", self.live, self.context)
    }
}

#[cfg(feature = "serde")]
mod wire {
    use super::Digest;
    use crate::causal::CausalContext;
    use crate::codec::InvalidBytes;
    use serde::de::Error as _;
    use serde::{Deserialize, Deserializer};

    impl<'de> Deserialize<'de> for Digest {
        fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
            #[derive(Deserialize)]
            struct Wire {
                live: CausalContext,
                context: CausalContext,
            }
            let Wire { live, context } = Wire::deserialize(deserializer)?;
            if !context.includes(&live) {
                return Err(D::Error::custom(InvalidBytes::LiveDotUnknown));
            }
            Ok(Self { live, context })
        }
    }
}

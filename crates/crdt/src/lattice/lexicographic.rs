//! A versioned state, in which a higher version replaces the state of a lower one.

use core::cmp::Ordering;
use core::fmt;

use crate::lattice::shared::apply_delta;
use crate::lattice::{Difference, Lattice};

/// A version paired with a state, where a higher version replaces the state of a lower one.
///
/// | concurrent operations | outcome |
/// |---|---|
/// | two updates with the same version | the two states are joined |
/// | two updates with different versions | the higher version wins; the other update is discarded |
///
/// **Order and join.** The pair with the higher version wins, together with its state. If the
/// versions are equal, the states are joined. Versions must be totally ordered (`A: Ord`), because
/// the pair would not be a lattice if two versions could be concurrent. Bottom is the empty pair,
/// which has no version.
///
/// **Invariants.** None: any version can be paired with any state.
///
/// **Cost.** A join compares the two versions and then joins the states at most once.
///
/// ```
/// use crdt::lattice::{LexicographicPair, Max};
/// use crdt::Lattice;
///
/// let mut left = LexicographicPair::of(1, Max::of(50));
/// let mut right = left.clone();
/// let raised = left.update(|high_score| high_score.raise(70));
/// let restarted = right.restart(2, Max::of(10));
/// left.join(&restarted);
/// right.join(&raised);
/// assert_eq!(left, right);
/// assert_eq!(left.to_string(), "(2: max(10))");
/// ```
///
/// **Not for** versions that are only partially ordered, such as a [`VersionVector`]. Use [`Pair`]
/// or [`MvRegister`] instead.
///
/// Source: Baquero, Almeida, Cunha, Ferreira, *Composition in State-based Replicated Data Types*,
/// 2017, section 4 (lexicographic products).
///
/// [`VersionVector`]: crate::VersionVector
/// [`Pair`]: crate::lattice::Pair
/// [`MvRegister`]: crate::MvRegister
#[doc(alias = "lexicographic product")]
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Hash)]
#[cfg_attr(
    feature = "serde",
    derive(serde::Serialize, serde::Deserialize),
    serde(transparent),
    serde(bound(
        serialize = "A: serde::Serialize, B: serde::Serialize",
        deserialize = "A: serde::Deserialize<'de>, B: serde::Deserialize<'de>"
    ))
)]
pub struct LexicographicPair<A, B> {
    #[cfg_attr(feature = "serde", serde(with = "crate::codec::wire::option"))]
    parts: Option<(A, B)>,
}

impl<A: Ord + Clone + fmt::Debug, B: Lattice> LexicographicPair<A, B> {
    /// Creates a pair with version `first` and state `second`.
    pub const fn of(first: A, second: B) -> Self {
        Self {
            parts: Some((first, second)),
        }
    }

    /// Returns the version, or `None` if the pair is empty.
    pub fn first(&self) -> Option<&A> {
        self.parts.as_ref().map(|parts| &parts.0)
    }

    /// Returns the state of the current version, or `None` if the pair is empty.
    pub fn second(&self) -> Option<&B> {
        self.parts.as_ref().map(|parts| &parts.1)
    }

    /// Moves to version `first` with state `second`, and returns the delta.
    ///
    /// If `first` is lower than the current version, nothing changes and the delta is empty. If
    /// `first` equals the current version, `second` is joined into the current state.
    #[must_use = "the delta is what other replicas join"]
    pub fn restart(&mut self, first: A, second: B) -> Self {
        apply_delta(self, Self::of(first, second))
    }

    /// Applies `mutate` to the state of the current version, and returns the delta of the pair.
    ///
    /// `mutate` must change the state and return the delta of that change. If the pair is empty,
    /// `mutate` is not called and the delta is empty.
    #[must_use = "the delta is what other replicas join"]
    pub fn update(&mut self, mutate: impl FnOnce(&mut B) -> B) -> Self {
        let Some((first, second)) = &mut self.parts else {
            return Self::default();
        };
        let delta = mutate(second);
        if delta == B::default() {
            Self::default()
        } else {
            Self::of(first.clone(), delta)
        }
    }
}

impl<A, B> Default for LexicographicPair<A, B> {
    fn default() -> Self {
        Self { parts: None }
    }
}

impl<A: Ord + Clone + fmt::Debug, B: Lattice> Lattice for LexicographicPair<A, B> {
    fn join(&mut self, other: &Self) -> bool {
        if let (Some(mine), Some(theirs)) = (&mut self.parts, &other.parts)
            && mine.0 == theirs.0
        {
            return mine.1.join(&theirs.1);
        }
        let grows = self.first() < other.first();
        if grows {
            self.parts.clone_from(&other.parts);
        }
        grows
    }
}

impl<A: Ord + Clone + fmt::Debug, B: Difference> Difference for LexicographicPair<A, B> {
    fn difference(&self, other: &Self) -> Self {
        let (Some(mine), Some(theirs)) = (&self.parts, &other.parts) else {
            return self.clone();
        };
        match mine.0.cmp(&theirs.0) {
            Ordering::Less => Self::default(),
            Ordering::Greater => self.clone(),
            Ordering::Equal if mine.1 <= theirs.1 => Self::default(),
            Ordering::Equal => Self::of(mine.0.clone(), mine.1.difference(&theirs.1)),
        }
    }
}

impl<A: fmt::Display, B: fmt::Display> fmt::Display for LexicographicPair<A, B> {
    /// Formats the pair as `(version: state)`, or as `()` if it is empty.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.parts {
            Some((first, second)) => write!(f, "({first}: {second})"),
            None => f.write_str("()"),
        }
    }
}

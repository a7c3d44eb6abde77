//! Values for generated changes.

mod containers;
mod scalars;

use alloc::string::String;

use crate::causal::{Crdt, Edit, ReplicaId};

/// The bit of a change's `what` that allows wide values. Clearing it changes no other decision.
pub(crate) const WIDE: u8 = 0x80;

/// At this depth, collections are empty and enums do not recurse, so that a value of a recursive
/// type is finite.
const MAX_DEPTH: u8 = 6;

/// Where the values of a large run come from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Spread {
    /// Numbers below 40, which often tie.
    Dozens,
    /// Numbers below 1,000, which are easy to read, and sometimes repeat.
    Hundreds,
    /// Those, and the small values. That fills the collection under one key.
    Mixed,
    /// The whole range of each type, as for hashes.
    Whole,
    /// Numbers below 1,000, except that some values of each operation are constant, which puts all
    /// operations under one key. Bit `n` of the mask is set if the operation's value `n` is
    /// constant.
    OneKey(u8),
}

impl Spread {
    const fn count(self) -> usize {
        match self {
            Self::Dozens => 40,
            _ => 1_000,
        }
    }
}

/// A seeded source of pseudo-random numbers, from which the property checks in
/// [`laws`](crate::laws) generate one random edit of a CRDT.
#[derive(Debug, Clone)]
pub struct Choices {
    state: u64,
    allows_wide: bool,
    /// Whether one small value is the most frequent. Many bugs need several operations on one key.
    is_skewed: bool,
    /// The number of collections and boxes around the value that is being generated.
    depth: u8,
    spread: Option<Spread>,
}

impl Choices {
    /// Creates a generator from `seed`. Equal seeds produce the same sequence of numbers.
    pub const fn new(seed: u64) -> Self {
        Self {
            state: seed,
            allows_wide: false,
            is_skewed: false,
            spread: None,
            depth: 0,
        }
    }

    pub(crate) fn of_change(what: u8, which: u8) -> Self {
        Self {
            state: u16::from_be_bytes([what & !WIDE, which]).into(),
            allows_wide: what & WIDE != 0,
            is_skewed: true,
            spread: None,
            depth: 0,
        }
    }

    pub(crate) const fn spread(self, spread: Option<Spread>) -> Self {
        Self { spread, ..self }
    }

    /// Returns the next pseudo-random number below `count`. Returns 0 if `count` is 0.
    pub fn pick(&mut self, count: usize) -> usize {
        // Knuth's 64-bit linear congruential generator; its high bits are the random ones.
        let step = |state: u64| {
            state
                .wrapping_mul(6_364_136_223_846_793_005)
                .wrapping_add(1)
        };
        self.state = step(step(self.state));
        ((self.state >> 33) as usize)
            .checked_rem(count)
            .unwrap_or(0)
    }

    /// Picks one of the `count` variants of a derived enum, and deep in a value one of the `flat`
    /// ones, which do not recurse.
    #[doc(hidden)]
    pub fn pick_variant(&mut self, count: usize, flat: &[usize]) -> usize {
        if self.is_deep() && !flat.is_empty() {
            return self.one_of(flat);
        }
        self.pick(count)
    }

    const fn is_deep(&self) -> bool {
        self.depth >= MAX_DEPTH
    }

    pub(crate) fn nested<T>(&mut self, sample: impl FnOnce(&mut Self) -> T) -> T {
        let depth = self.depth;
        self.depth = depth.saturating_add(1);
        let value = sample(self);
        self.depth = depth;
        value
    }

    fn one_of<T: Copy>(&mut self, values: &[T]) -> T {
        values[self.pick(values.len())]
    }

    /// Returns one of `small`. If wide values are allowed, half of the calls use `wide` instead.
    fn small_or<T: Copy>(&mut self, small: &[T], wide: fn(&mut Self) -> T) -> T {
        if let Some(Spread::OneKey(mask)) = self.spread {
            self.spread = Some(Spread::OneKey(mask >> 1));
            if mask & 1 != 0 {
                return small[small.len() / 2];
            }
        }
        if self
            .spread
            .is_some_and(|spread| spread != Spread::Mixed || self.pick(2) == 0)
        {
            return wide(self);
        }

        let small = match *small {
            [a, frequent, b] if self.is_skewed => {
                self.one_of(&[a, b, frequent, frequent, frequent])
            }
            _ => self.one_of(small),
        };
        let mut other = Self::new(self.state.swap_bytes());
        if self.allows_wide && self.spread.is_none() && other.pick(2) == 0 {
            wide(&mut other)
        } else {
            small
        }
    }

    /// Returns one of `edges`, or in a large run the value that is `numbered` below 1,000.
    fn edge<T: Copy>(&mut self, edges: &[T], numbered: fn(u16) -> T) -> T {
        match self.spread {
            Some(spread) => numbered(self.pick(spread.count()) as u16),
            None => self.one_of(edges),
        }
    }

    fn random_bits(&mut self) -> u128 {
        (0..16).fold(0, |high, _| high << 8 | self.pick(256) as u128)
    }

    /// Returns a number whose low `bits` are random, or within 1 of a power of two. The limits of
    /// signed and unsigned integers are the most frequent.
    fn wide(&mut self, bits: usize) -> u128 {
        match self.spread {
            Some(Spread::Whole) => return self.random_bits(),
            Some(spread) => return self.pick(spread.count()) as u128,
            None => {}
        }

        let edge: u128 = match self.pick(4) {
            0 => 0,
            1 => 1 << (bits - 1),
            2 => 1 << self.pick(bits),
            _ => self.random_bits(),
        };
        edge.wrapping_add_signed(self.one_of(&[-1, -1, 0, 1]))
    }
}

/// A type of operation, key, element or value for which the property checks in
/// [`laws`](crate::laws) can generate samples.
///
/// An implementation should choose from only a few values, so that concurrent changes often
/// collide. With the feature `derive`, `#[derive(Sample)]` implements this trait for a struct or an
/// enum. The standard collections implement it; `HashMap` and `HashSet` need the feature `std`, or
/// that of a test framework.
///
/// The implementations for numbers and strings choose from three small values each. In changes that
/// come from [`Choice::sample`](crate::laws::Choice::sample) or a
/// [`Harness`](crate::laws::Harness), they also generate edge cases and, for integers, values from
/// the type's full range. In a [large run](crate::laws::Harness::large_runs) they generate mostly
/// distinct values, so build your own samples from them. Floats are never NaN, because a state must
/// equal itself.
#[diagnostic::on_unimplemented(
    message = "the law kit has no sample values of `{Self}`",
    note = "derive `crdt::laws::Sample`, or implement it, for example as `[A, B, C][choices.pick(3)]`",
    note = "`HashMap`, `HashSet` and `SystemTime` need the feature `std` of `crdt`"
)]
pub trait Sample {
    /// Generates a test value, with `choices` as the only source of randomness.
    fn sample(choices: &mut Choices) -> Self;

    /// Returns a Rust expression for the value. Without one, a report prints its `Debug` form.
    #[doc(hidden)]
    fn literal(_value: &Self) -> Option<String> {
        None
    }
}

/// A type in a `Merged` field, for which the property checks in [`laws`](crate::laws) can make
/// random edits.
///
/// Every [`Sample`] implements this trait: its edit merges a random value into the field. Implement
/// this trait instead if random fields would form an invalid state, such as one tag on two
/// elements, or for a struct that wraps another crate's type.
///
/// ```
/// use crdt::laws::{Choices, Sample, SampleEdit};
/// use crdt::{Merge, Merged, ReplicaId};
/// # mod library { pub use crdt::counter::GCounter; }
/// # use crdt::Lattice as _;
///
/// #[derive(Debug, Default, PartialEq, serde::Serialize, serde::Deserialize)]
/// struct Visits(library::GCounter);
///
/// impl Merge for Visits {
///     fn merge(&mut self, other: &Self) {
///         self.0.join(&other.0);
///     }
/// }
///
/// impl SampleEdit for Visits {
///     fn sample_edit(&mut self, actor: ReplicaId, choices: &mut Choices) {
///         // For a type with its own actor IDs, pass the `u64` in `actor.0`.
///         let _delta = self.0.increment(actor, u64::sample(choices));
///     }
/// }
///
/// crdt::laws::check_document::<Merged<Visits>>()?;
/// # Ok::<(), crdt::laws::LawViolation>(())
/// ```
#[diagnostic::on_unimplemented(
    message = "the law kit cannot make random edits of `{Self}`",
    note = "if any values of its fields form a valid state, derive `crdt::laws::Sample`",
    note = "otherwise implement `crdt::laws::SampleEdit`, for another crate's type on a struct that wraps it"
)]
pub trait SampleEdit {
    /// Performs one random operation as the writer `actor`, with `choices` as the only source of
    /// randomness.
    fn sample_edit(&mut self, actor: ReplicaId, choices: &mut Choices);
}

#[diagnostic::do_not_recommend]
impl<T: Sample> SampleEdit for T {
    fn sample_edit(&mut self, _: ReplicaId, choices: &mut Choices) {
        *self = T::sample(choices);
    }
}

/// A type that can make arbitrary changes to itself, so that [`check`](crate::laws::check) can
/// test it.
///
/// `#[derive(Crdt)]` implements this trait if all fields do.
#[diagnostic::on_unimplemented(
    message = "the law kit cannot generate changes for `{Self}`",
    note = "implement `crdt::laws::Sample` for each of your own key, element and value types in it",
    note = "a type in a `Merged` field needs `crdt::laws::Sample` or `crdt::laws::SampleEdit`"
)]
pub trait Generate: Crdt {
    /// Makes one change that depends only on the current state and on `choices`.
    fn generate(edit: &mut Edit<'_, Self>, choices: &mut Choices);
}

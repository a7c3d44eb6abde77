//! Values for generated changes.

use alloc::string::String;
use alloc::vec::Vec;
use core::time::Duration;

use crate::causal::{Crdt, Dot, Edit, ObjectId, ReplicaId};

/// The bit of a change's `what` that allows wide values. Clearing it changes no other decision.
pub(crate) const WIDE: u8 = 0x80;

/// Vectors at this depth are empty, so that a value of a recursive type is finite.
const MAX_DEPTH: u8 = 6;

/// A seeded source of pseudo-random numbers, from which the property checks in
/// [`laws`](crate::laws) generate one random edit of a CRDT.
#[derive(Debug, Clone)]
pub struct Choices {
    state: u64,
    allows_wide: bool,
    /// Whether one small value is the most frequent. Many bugs need several operations on one key.
    is_skewed: bool,
    /// The number of vectors around the value that is being generated.
    depth: u8,
}

impl Choices {
    /// Creates a generator from `seed`. Equal seeds produce the same sequence of numbers.
    pub const fn new(seed: u64) -> Self {
        Self {
            state: seed,
            allows_wide: false,
            is_skewed: false,
            depth: 0,
        }
    }

    pub(crate) fn of_change(what: u8, which: u8) -> Self {
        Self {
            state: u16::from_be_bytes([what & !WIDE, which]).into(),
            allows_wide: what & WIDE != 0,
            is_skewed: true,
            depth: 0,
        }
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

    fn one_of<T: Copy>(&mut self, values: &[T]) -> T {
        values[self.pick(values.len())]
    }

    /// Returns one of `small`. If wide values are allowed, half of the calls use `wide` instead.
    fn small_or<T: Copy>(&mut self, small: &[T], wide: fn(&mut Self) -> T) -> T {
        let small = match *small {
            [a, frequent, b] if self.is_skewed => {
                self.one_of(&[a, b, frequent, frequent, frequent])
            }
            _ => self.one_of(small),
        };
        let mut other = Self::new(self.state.swap_bytes());
        match self.allows_wide && other.pick(2) == 0 {
            true => wide(&mut other),
            false => small,
        }
    }

    /// Returns a number whose low `bits` are random, or within 1 of a power of two. The limits of
    /// signed and unsigned integers are the most frequent.
    fn wide(&mut self, bits: usize) -> u128 {
        let edge: u128 = match self.pick(4) {
            0 => 0,
            1 => 1 << (bits - 1),
            2 => 1 << self.pick(bits),
            _ => (0..16).fold(0, |high, _| high << 8 | self.pick(256) as u128),
        };
        edge.wrapping_add_signed(self.one_of(&[-1, -1, 0, 1]))
    }
}

/// A type of operation, key, element or value for which the property checks in
/// [`laws`](crate::laws) can generate samples.
///
/// An implementation should choose from only a few values, so that concurrent changes often
/// collide. With the feature `derive`, `#[derive(Sample)]` implements this trait for a struct or an
/// enum.
///
/// The implementations for numbers and strings choose from three small values each. In changes that
/// come from [`Choice::sample`](crate::laws::Choice::sample) or a
/// [`Harness`](crate::laws::Harness), they also generate edge cases and, for integers, values from
/// the type's full range. Floats are never NaN, because a state must equal itself.
#[diagnostic::on_unimplemented(
    message = "the law kit has no sample values of `{Self}`",
    note = "derive `crdt::laws::Sample`, or implement it, for example as `[A, B, C][choices.pick(3)]`"
)]
pub trait Sample {
    /// Generates a test value, with `choices` as the only source of randomness.
    fn sample(choices: &mut Choices) -> Self;
}

/// A type that can make arbitrary changes to itself, so that [`check`](crate::laws::check) can
/// test it.
///
/// `#[derive(Crdt)]` implements this trait if all fields do.
#[diagnostic::on_unimplemented(
    message = "the law kit cannot generate changes for `{Self}`",
    note = "implement `crdt::laws::Sample` for each of your own key, element and value types in it"
)]
pub trait Generate: Crdt {
    /// Makes one change that depends only on the current state and on `choices`.
    fn generate(edit: &mut Edit<'_, Self>, choices: &mut Choices);
}

macro_rules! samples {
    ($($($type:ty),+ => $small:expr, $wide:expr;)*) => {
        $($(impl Sample for $type {
            fn sample(choices: &mut Choices) -> Self {
                choices.small_or(&$small, $wide)
            }
        })+)*
    };
}

samples! {
    () => [()], |_| ();
    bool => [false, true], |it| it.pick(2) == 0;
    char => ['a', 'é', '🦀'], |it| it.one_of(&['\0', '\n', ' ', '"', ',', 'A', Self::MAX]);
    &'static str => ["a", "b", "é🦀"],
        |it| it.one_of(&["", " a", "A", "ab", "10", "9", "e\u{301}", "a,b:c/d.e", "\"\\\0\r\n"]);
    u8, u16, u32, u64, u128, usize => [0, 1, 2], |it| it.wide(Self::BITS as usize) as Self;
    i8, i16, i32, i64, i128, isize => [-1, 1, 2], |it| it.wide(Self::BITS as usize) as Self;
    f32, f64 => [0.0, 0.1, -2.5],
        |it| it.one_of(&[-0.0, 0.2, 1e16, Self::MIN_POSITIVE, Self::MIN, Self::MAX]);
    Duration => [0, 1, 1_500].map(Self::from_millis), |it| Self::from_nanos(it.wide(64) as u64);
    ObjectId => [0, 1, 2].map(Self), |it| Self(it.wide(64) as u64);
    Dot => [(1, 1), (1, 2), (2, 1)].map(|(id, counter)| Self::new(ReplicaId(id), counter)),
        |it| Self::new(ReplicaId(it.wide(64) as u64), (it.wide(64) as u64).max(1));
}

#[cfg(feature = "uuid")]
samples! { uuid::Uuid => [0, 1, 2].map(Self::from_u128), |it| Self::from_u128(it.wide(128)); }

#[cfg(feature = "std")]
#[expect(clippy::disallowed_types, reason = "reads no clock")]
impl Sample for std::time::SystemTime {
    fn sample(choices: &mut Choices) -> Self {
        Self::UNIX_EPOCH + Duration::sample(choices)
    }
}

impl Sample for String {
    fn sample(choices: &mut Choices) -> Self {
        <&str>::sample(choices).into()
    }
}

impl<T: Sample> Sample for Option<T> {
    fn sample(choices: &mut Choices) -> Self {
        (choices.pick(3) > 0).then(|| T::sample(choices))
    }
}

impl<T: Sample> Sample for Vec<T> {
    fn sample(choices: &mut Choices) -> Self {
        let len = choices.pick(if choices.depth < MAX_DEPTH { 3 } else { 1 });
        choices.depth += 1;
        let items = (0..len).map(|_| T::sample(choices)).collect();
        choices.depth -= 1;
        items
    }
}

impl<A: Sample, B: Sample> Sample for (A, B) {
    fn sample(choices: &mut Choices) -> Self {
        (A::sample(choices), B::sample(choices))
    }
}

impl<A: Sample, B: Sample, C: Sample> Sample for (A, B, C) {
    fn sample(choices: &mut Choices) -> Self {
        (A::sample(choices), B::sample(choices), C::sample(choices))
    }
}

#[cfg(feature = "postcard")]
impl<T: Sample + serde::Serialize + serde::de::DeserializeOwned> Sample for crate::codec::Cbor<T> {
    /// Wraps a sample of `T`. Panics, and so fails the test, if `Cbor::new` refuses the sample.
    fn sample(choices: &mut Choices) -> Self {
        Self::new(&T::sample(choices)).expect("a sample must be storable")
    }
}

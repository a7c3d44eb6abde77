//! Small values for generated changes.

use alloc::string::String;
use alloc::vec::Vec;

/// A reproducible stream of decisions for one generated change.
#[derive(Debug, Clone)]
pub struct Choices(u64);

impl Choices {
    /// Creates the stream that `seed` determines.
    pub const fn new(seed: u64) -> Self {
        Self(seed)
    }

    /// Returns the next decision, a number below `count`. Returns 0 if `count` is 0.
    pub fn pick(&mut self, count: usize) -> usize {
        // Knuth's 64-bit linear congruential generator; its high bits are the random ones.
        let step = |state: u64| {
            state
                .wrapping_mul(6_364_136_223_846_793_005)
                .wrapping_add(1)
        };
        self.0 = step(step(self.0));
        ((self.0 >> 33) as usize).checked_rem(count).unwrap_or(0)
    }
}

/// A key, element or value that generated changes can use.
///
/// Choose from only a few values, so that concurrent changes often collide.
#[diagnostic::on_unimplemented(
    message = "the law kit has no sample values of `{Self}`",
    note = "implement `crdt::laws::Sample`, for example as `[A, B, C][choices.pick(3)]`"
)]
pub trait Sample {
    /// Returns the value that `choices` selects.
    fn sample(choices: &mut Choices) -> Self;
}

macro_rules! one_of {
    ($($($type:ty),+ => $values:expr;)*) => {
        $($(impl Sample for $type {
            fn sample(choices: &mut Choices) -> Self {
                $values[choices.pick($values.len())]
            }
        })+)*
    };
}

one_of! {
    () => [()];
    bool => [false, true];
    char => ['a', 'é', '🦀'];
    &'static str => ["a", "b", "é🦀"];
    u8, u16, u32, u64, u128, usize => [0, 1, 2];
    i8, i16, i32, i64, i128, isize => [-1, 1, 2];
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
        (0..choices.pick(3)).map(|_| T::sample(choices)).collect()
    }
}

impl<A: Sample, B: Sample> Sample for (A, B) {
    fn sample(choices: &mut Choices) -> Self {
        (A::sample(choices), B::sample(choices))
    }
}

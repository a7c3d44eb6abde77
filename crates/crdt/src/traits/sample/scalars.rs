//! Samples of numbers, strings, times and IDs.

use alloc::format;
use alloc::string::String;
use core::time::Duration;

use super::{Choices, Sample};
use crate::causal::{Dot, ObjectId, ReplicaId};
use crate::clock::Timestamp;

/// Takes the types, their small values, the function for a wide value, and the format of a literal.
macro_rules! samples {
    ($($($type:ty),+ => $small:expr, $wide:expr, $literal:expr;)*) => {
        $($(impl Sample for $type {
            fn sample(choices: &mut Choices) -> Self {
                choices.small_or(&$small, $wide)
            }

            fn literal(value: &Self) -> Option<String> {
                let literal: fn(&Self) -> String = $literal;
                Some(literal(value))
            }
        })+)*
    };
}

fn debug(value: &impl core::fmt::Debug) -> String {
    format!("{value:?}")
}

fn letter(number: u16) -> char {
    char::from_u32(u32::from('一') + u32::from(number)).unwrap_or_default()
}

/// Returns a different word for each number below 1,000.
fn word(number: u16) -> &'static str {
    const DIGITS: usize = 3;
    static WORDS: [[u8; DIGITS]; 1_000] = {
        let mut words = [[b'a'; DIGITS]; 1_000];
        let mut index = 0;
        while index < words.len() {
            words[index][0] += (index / 100) as u8;
            words[index][1] += (index / 10 % 10) as u8;
            words[index][2] += (index % 10) as u8;
            index += 1;
        }
        words
    };
    str::from_utf8(&WORDS[usize::from(number)]).unwrap_or_default()
}

samples! {
    () => [()], |_| (), debug;
    bool => [false, true], |it| it.pick(2) == 0, debug;
    char => ['a', 'é', '🦀'], |it| it.edge(&['\0', '\n', ' ', '"', ',', 'A', Self::MAX], letter),
        debug;
    &'static str => ["a", "b", "é🦀"],
        |it| it.edge(&["", " a", "A", "ab", "10", "9", "e\u{301}", "a,b:c/d.e", "\"\\\0\r\n"], word),
        debug;
    u8, u16, u32, u64, u128, usize => [0, 1, 2], |it| it.wide(Self::BITS as usize) as Self, debug;
    i8, i16, i32, i64, i128, isize => [-1, 1, 2], |it| it.wide(Self::BITS as usize) as Self, debug;
    f32, f64 => [0.0, 0.1, -2.5],
        |it| it.edge(&[-0.0, 0.2, 1e16, Self::MIN_POSITIVE, Self::MIN, Self::MAX], Self::from),
        debug;
    Duration => [0, 1, 1_500].map(Self::from_millis), |it| Self::from_nanos(it.wide(64) as u64),
        |it| format!("core::time::Duration::from_nanos({})", it.as_nanos());
    ObjectId => [0, 1, 2].map(Self), |it| Self(it.wide(64) as u64),
        |it| format!("crdt::ObjectId({})", it.0);
    ReplicaId => [1, 2, 3].map(Self), |it| Self(it.wide(64) as u64),
        |it| format!("crdt::ReplicaId({})", it.0);
    Timestamp => [1, 2, 3].map(Self), |it| Self(it.wide(64) as u64),
        |it| format!("crdt::Timestamp({})", it.0);
    Dot => [(1, 1), (1, 2), (2, 1)].map(|(id, counter)| Self::new(ReplicaId(id), counter)),
        |it| Self::new(ReplicaId(it.wide(64) as u64), (it.wide(64) as u64).max(1)),
        |it| format!("crdt::Dot::new(crdt::ReplicaId({}), {})", it.replica.0, it.counter);
}

#[cfg(feature = "uuid")]
samples! {
    uuid::Uuid => [0, 1, 2].map(Self::from_u128), |it| Self::from_u128(it.wide(128)),
        |it| format!("uuid::Uuid::from_u128({})", it.as_u128());
}

#[cfg(feature = "std")]
#[expect(clippy::disallowed_types, reason = "reads no clock")]
impl Sample for std::time::SystemTime {
    fn sample(choices: &mut Choices) -> Self {
        Self::UNIX_EPOCH + Duration::sample(choices)
    }

    fn literal(value: &Self) -> Option<String> {
        let since = Duration::literal(&value.duration_since(Self::UNIX_EPOCH).ok()?)?;
        Some(format!("std::time::UNIX_EPOCH + {since}"))
    }
}

impl Sample for String {
    fn sample(choices: &mut Choices) -> Self {
        <&str>::sample(choices).into()
    }

    fn literal(value: &Self) -> Option<String> {
        Some(format!("{value:?}.into()"))
    }
}

#[cfg(feature = "postcard")]
impl<T: Sample + serde::Serialize + serde::de::DeserializeOwned> Sample for crate::codec::Cbor<T> {
    /// Wraps a sample of `T`. Panics, and so fails the test, if `Cbor::new` refuses the sample.
    fn sample(choices: &mut Choices) -> Self {
        Self::new(&T::sample(choices)).expect("a sample must be storable")
    }

    fn literal(value: &Self) -> Option<String> {
        let value = T::literal(value)?;
        Some(format!("crdt::encoding::Cbor::new(&({value})).unwrap()"))
    }
}

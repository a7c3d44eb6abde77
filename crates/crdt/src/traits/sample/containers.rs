//! Samples of the standard library's containers.

use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::format;
use alloc::rc::Rc;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::ops::{Range, RangeInclusive};

use super::{Choices, Sample};

/// Joins the literals of some values with commas.
fn list(literals: impl IntoIterator<Item = Option<String>>) -> Option<String> {
    let literals: Option<Vec<String>> = literals.into_iter().collect();
    Some(literals?.join(", "))
}

fn entry<K: Sample, V: Sample>((key, value): (&K, &V)) -> Option<String> {
    Some(format!("({}, {})", K::literal(key)?, V::literal(value)?))
}

impl<T: Sample> Sample for Option<T> {
    fn sample(choices: &mut Choices) -> Self {
        let is_some = choices.pick(3) > 0 && !choices.is_deep();
        is_some.then(|| T::sample(choices))
    }

    fn literal(value: &Self) -> Option<String> {
        match value {
            Some(value) => Some(format!("Some({})", T::literal(value)?)),
            None => Some("None".into()),
        }
    }
}

impl<T: Sample, E: Sample> Sample for Result<T, E> {
    fn sample(choices: &mut Choices) -> Self {
        Option::sample(choices).ok_or_else(|| E::sample(choices))
    }

    fn literal(value: &Self) -> Option<String> {
        match value {
            Ok(value) => Some(format!("Ok({})", T::literal(value)?)),
            Err(error) => Some(format!("Err({})", E::literal(error)?)),
        }
    }
}

impl<T: Sample> Sample for Vec<T> {
    fn sample(choices: &mut Choices) -> Self {
        let len = choices.pick(if choices.is_deep() { 1 } else { 3 });
        choices.nested(|choices| (0..len).map(|_| T::sample(choices)).collect())
    }

    fn literal(value: &Self) -> Option<String> {
        Some(format!("vec![{}]", list(value.iter().map(T::literal))?))
    }
}

impl<T: Sample, const N: usize> Sample for [T; N] {
    fn sample(choices: &mut Choices) -> Self {
        core::array::from_fn(|_| T::sample(choices))
    }

    fn literal(value: &Self) -> Option<String> {
        Some(format!("[{}]", list(value.iter().map(T::literal))?))
    }
}

/// Takes the generic parameters, the collection, and the function for the literal of an item.
macro_rules! collections {
    ($([$($generics:tt)*] $type:ty, $item:ty, $literal:expr;)*) => {
        $(impl<$($generics)*> Sample for $type {
            fn sample(choices: &mut Choices) -> Self {
                Vec::<$item>::sample(choices).into_iter().collect()
            }

            fn literal(value: &Self) -> Option<String> {
                Some(format!("[{}].into_iter().collect()", list(value.iter().map($literal))?))
            }
        })*
    };
}

collections! {
    [T: Sample] VecDeque<T>, T, T::literal;
    [T: Sample] Box<[T]>, T, T::literal;
    [T: Sample + Ord] BTreeSet<T>, T, T::literal;
    [K: Sample + Ord, V: Sample] BTreeMap<K, V>, (K, V), entry;
}

#[cfg(any(
    feature = "std",
    feature = "arbitrary",
    feature = "proptest",
    feature = "quickcheck"
))]
#[expect(clippy::disallowed_types, reason = "they are the user's types")]
mod hashed {
    use core::hash::{BuildHasher, Hash};
    use std::collections::{HashMap, HashSet};

    use super::*;

    collections! {
        [T: Sample + Eq + Hash, S: BuildHasher + Default] HashSet<T, S>, T, T::literal;
        [K: Sample + Eq + Hash, V: Sample, S: BuildHasher + Default] HashMap<K, V, S>, (K, V), entry;
    }
}

macro_rules! pointers {
    ($($name:ident: $path:literal),*) => {
        $(impl<T: Sample> Sample for $name<T> {
            fn sample(choices: &mut Choices) -> Self {
                Self::new(choices.nested(T::sample))
            }

            fn literal(value: &Self) -> Option<String> {
                Some(format!("{}::new({})", $path, T::literal(value)?))
            }
        })*
    };
}

// A user may implement `Sample` for a box of their own type, so only the derive handles `Box<T>`.
pointers!(Rc: "std::rc::Rc", Arc: "std::sync::Arc");

/// Returns two samples in ascending order, so that a range can index a slice.
fn bounds<T: Sample + PartialOrd>(choices: &mut Choices) -> (T, T) {
    let (a, b) = Sample::sample(choices);
    if b < a { (b, a) } else { (a, b) }
}

impl<T: Sample + PartialOrd> Sample for Range<T> {
    fn sample(choices: &mut Choices) -> Self {
        let (start, end) = bounds(choices);
        start..end
    }

    fn literal(value: &Self) -> Option<String> {
        let start = T::literal(&value.start)?;
        Some(format!("{start}..{}", T::literal(&value.end)?))
    }
}

impl<T: Sample + PartialOrd> Sample for RangeInclusive<T> {
    fn sample(choices: &mut Choices) -> Self {
        let (start, end) = bounds(choices);
        start..=end
    }

    fn literal(value: &Self) -> Option<String> {
        let start = T::literal(value.start())?;
        Some(format!("{start}..={}", T::literal(value.end())?))
    }
}

macro_rules! tuples {
    ($(($($part:ident $index:tt),+))*) => {
        $(impl<$($part: Sample),+> Sample for ($($part,)+) {
            fn sample(choices: &mut Choices) -> Self {
                ($($part::sample(choices),)+)
            }

            fn literal(value: &Self) -> Option<String> {
                Some(format!("({})", list([$($part::literal(&value.$index)),+])?))
            }
        })*
    };
}

tuples! {
    (A 0, B 1)
    (A 0, B 1, C 2)
    (A 0, B 1, C 2, D 3)
}

//! The data types. Each is described in the file of its commands and registered in [`TYPES`].

use super::table::Spec;
use super::{counters, hashes, sets, strings};
use crate::model::policies::RecordStep;
use crate::model::store::Kinds;

/// The number of data types. `TYPES.len()` in a type causes a cycle in optimised test builds.
pub(super) const TYPE_COUNT: usize = 4;

/// All data types. If concurrent writes leave several under one key, the first hides the others.
pub(super) const TYPES: &[&DataType; TYPE_COUNT] =
    &[&strings::TYPE, &counters::TYPE, &sets::TYPE, &hashes::TYPE];

/// What commands need to know about a type that is not their own.
pub(super) struct DataType {
    /// The name in `TYPE` and `SCAN`.
    pub(super) name: &'static str,
    /// The name in a `WRONGTYPE` error.
    pub(super) noun: &'static str,
    /// Returns whether a key holds a value of this type.
    pub(super) is_in: fn(Kinds) -> bool,
    pub(super) commands: &'static [Spec],
}

impl DataType {
    /// Returns the type that a key shows, or `None` if the key holds nothing.
    pub(super) fn of(kinds: Kinds) -> Option<&'static Self> {
        Self::all_in(kinds).next()
    }

    /// Returns the type of the value that `step` creates under an absent key, if it creates one.
    pub(super) fn created_by(step: &RecordStep) -> Option<&'static Self> {
        match step {
            RecordStep::CounterAdd(0) => None,
            RecordStep::CounterAdd(_) => Some(&counters::TYPE),
            RecordStep::SetAdd(_) => Some(&sets::TYPE),
            RecordStep::HashSet(_)
            | RecordStep::HashSetIfAbsent { .. }
            | RecordStep::HashAdd { .. } => Some(&hashes::TYPE),
            _ => None,
        }
    }

    /// Returns all types that a key holds.
    pub(super) fn all_in(kinds: Kinds) -> impl Iterator<Item = &'static Self> {
        TYPES.iter().copied().filter(move |it| (it.is_in)(kinds))
    }

    /// Returns the position in [`TYPES`].
    pub(super) fn index(&self) -> usize {
        let found = TYPES.iter().position(|it| std::ptr::eq(*it, self));
        found.expect("every data type is registered")
    }
}

//! Marks the parts of a state that no reader sees.

use serde::{Serialize, Serializer};

use super::has_tables;

/// The serde name by which the compact encoder recognises history.
pub(crate) const HISTORY: &str = "$crdt::History";

/// A value that is serialised as usual, and whose bytes may count as history instead of content.
pub(crate) struct History<T> {
    value: T,
    is_history: bool,
}

impl<T> History<T> {
    pub(crate) const fn new(value: T) -> Self {
        Self::when(true, value)
    }

    pub(crate) const fn when(is_history: bool, value: T) -> Self {
        Self { value, is_history }
    }
}

impl<T: Serialize> Serialize for History<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if self.is_history && has_tables::<S::Error>() {
            return serializer.serialize_newtype_struct(HISTORY, &self.value);
        }
        self.value.serialize(serializer)
    }
}

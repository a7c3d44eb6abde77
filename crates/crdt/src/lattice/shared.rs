//! Code that several lattices have in common. The caller of a macro imports the names in it.

use core::fmt;

use super::Lattice;

/// Joins `delta` into `state`. Returns `delta` if it changed the state, and bottom otherwise.
pub(crate) fn apply_delta<L: Lattice>(state: &mut L, delta: L) -> L {
    if state.join(&delta) {
        delta
    } else {
        L::default()
    }
}

/// Formats a register as `Name(value)`, or as `Name()` if it is empty.
pub(crate) fn debug_optional(
    f: &mut fmt::Formatter<'_>,
    name: &str,
    value: Option<&impl fmt::Debug>,
) -> fmt::Result {
    match value {
        Some(value) => f.debug_tuple(name).field(value).finish(),
        None => write!(f, "{name}()"),
    }
}

/// Implements `Lattice` and `Difference` for a struct whose only field is totally ordered.
macro_rules! greatest_wins {
    ($name:ident<$value:ident>, $field:ident) => {
        impl<$value: Ord + Clone + fmt::Debug> Lattice for $name<$value> {
            fn join(&mut self, other: &Self) -> bool {
                let grows = self.$field < other.$field;
                if grows {
                    self.$field.clone_from(&other.$field);
                }
                grows
            }
        }

        impl<$value: Ord + Clone + fmt::Debug> Difference for $name<$value> {
            fn difference(&self, other: &Self) -> Self {
                if self.$field > other.$field {
                    self.clone()
                } else {
                    Self::default()
                }
            }
        }
    };
}

/// Implements `From` for the `Max` and `Min` of some types. An impl for every `T` would conflict
/// with a program's own `impl From<Mine> for Max<Mine>`.
macro_rules! extremes_from {
    ($($value:ty),+) => {$(
        impl From<$value> for Max<$value> {
            fn from(value: $value) -> Self {
                Self::of(value)
            }
        }

        impl From<$value> for Min<$value> {
            fn from(value: $value) -> Self {
                Self::of(value)
            }
        }
    )+};
}

/// Defines the read methods of a map from `K` to `L` that is stored in the field `entries`.
macro_rules! map_readers {
    () => {
        /// Returns the value of `key`, or `None` if the key is absent. A key whose value is bottom
        /// (empty) counts as absent. Takes O(log n).
        pub fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&L>
        where
            K: Borrow<Q>,
        {
            self.entries.get(key)
        }

        /// Returns `true` if `key` has a value other than bottom. Takes O(log n).
        pub fn contains_key<Q: Ord + ?Sized>(&self, key: &Q) -> bool
        where
            K: Borrow<Q>,
        {
            self.entries.contains_key(key)
        }

        /// Iterates over the entries in key order. Keys with a bottom value are not included.
        pub fn iter(&self) -> impl DoubleEndedIterator<Item = (&K, &L)> + ExactSizeIterator {
            self.entries.iter()
        }

        /// Iterates over the keys that have a value other than bottom, in ascending order.
        pub fn keys(&self) -> impl DoubleEndedIterator<Item = &K> + ExactSizeIterator {
            self.entries.keys()
        }

        /// Iterates over the values other than bottom, in key order.
        pub fn values(&self) -> impl DoubleEndedIterator<Item = &L> + ExactSizeIterator {
            self.entries.values()
        }

        /// Returns the number of keys that have a value other than bottom.
        pub fn len(&self) -> usize {
            self.entries.len()
        }

        /// Returns `true` if no key has a value other than bottom.
        pub fn is_empty(&self) -> bool {
            self.entries.is_empty()
        }
    };
}

/// Defines the methods that find the delta of a change, for a map from `K` to `L` with an `update`.
macro_rules! map_changes {
    () => {
        /// Applies `change` to a copy of the value of `key`, joins the result into the map, and
        /// returns the delta. A missing key starts as bottom.
        ///
        /// `change` builds no delta, so this suits a struct of lattices. It cannot lower the value.
        /// The copy of a [`SetUnion`](crate::lattice::SetUnion) or a map of lattices shares most
        /// entries, so the call takes O(log n) for each changed one. With other large values,
        /// [`update`](Self::update) avoids the copy.
        #[must_use = "the delta is what other replicas join"]
        pub fn change(&mut self, key: K, change: impl FnOnce(&mut L)) -> Self {
            let Ok(delta) = self.try_change(key, |value| {
                change(value);
                Ok::<(), core::convert::Infallible>(())
            });
            delta
        }

        /// Applies a [`change`](Self::change) that can fail, and returns the delta.
        ///
        /// # Errors
        /// The error of `change`. The map is unchanged.
        pub fn try_change<E>(
            &mut self,
            key: K,
            change: impl FnOnce(&mut L) -> Result<(), E>,
        ) -> Result<Self, E> {
            let mut changed = self.get(&key).cloned().unwrap_or_default();
            change(&mut changed)?;
            Ok(self.update(key, |value| value.join_news(&changed)))
        }
    };
}

pub(crate) use {extremes_from, greatest_wins, map_changes, map_readers};

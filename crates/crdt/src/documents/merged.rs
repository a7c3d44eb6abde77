//! A field whose concurrent edits are combined by your own merge function.
//!
//! Implement [`Merge`] for your type, and declare the field as [`Merged`]. A [`Lattice`] with
//! serde's traits implements `Merge` already.
//!
//! ```
//! use crdt::{Crdt, Doc, Merge, Merged, Text};
//! use serde::{Deserialize, Serialize};
//! use std::collections::BTreeSet;
//!
//! #[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
//! struct Guests {
//!     invited: BTreeSet<u8>,
//!     banned: BTreeSet<u8>,
//! }
//!
//! impl Merge for Guests {
//!     fn merge(&mut self, other: &Self) {
//!         self.invited.extend(&other.invited);
//!         self.banned.extend(&other.banned);
//!     }
//! }
//!
//! #[derive(Crdt)]
//! struct Party {
//!     notes: Text,
//!     guests: Merged<Guests>,
//! }
//!
//! let mut ada = Doc::<Party>::new()?;
//! let mut ben = Doc::<Party>::open(&ada.save()?)?;
//! ada.change(|party| party.guests().update(|guests| guests.invited.insert(1)))?;
//! ben.change(|party| party.guests().update(|guests| guests.banned.insert(2)))?;
//! ada.merge(&ben.save()?)?;
//! assert!(ada.guests.invited.contains(&1) && ada.guests.banned.contains(&2));
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```

mod delta;
mod edit;
mod encoded;
mod folding;
mod laws;
mod loss;
#[cfg(feature = "json")]
mod undo;
#[cfg(feature = "json")]
mod upgrade;
#[cfg(feature = "json")]
mod view;

use alloc::boxed::Box;
use alloc::sync::Arc;
use core::fmt::{self, Debug};
use core::hash::{Hash, Hasher};
use core::marker::PhantomData;
use core::ops::Deref;
use serde::de::{DeserializeOwned, Error as _};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::causal::contents::wants_contents;
use crate::causal::inspect::{Inspection, Outcome};
use crate::causal::search::has_any;
use crate::causal::{CausalContext, Cell, Clear, Crdt, Dot, DotFun, DotStore};
use crate::causal::{Knows, Paths, ReplicaId, forward_store};
use crate::codec::compact::SHORT;
use crate::codec::envelope::MERGED;
use crate::codec::wire::charged;
use crate::codec::{Enveloped, Shape, shape_of};
use crate::collections::lazy::Lazy;
use crate::lattice::Lattice;
use delta::Scratch;
use encoded::Encoded;

/// The concurrent values, and the markers with the writers' actor IDs. See [`edit`].
type Store = (DotFun<Encoded>, DotFun<ReplicaId>);

/// A type with a merge function, which can be a field of a document as [`Merged<Self>`].
///
/// The merge must be commutative, associative and idempotent, and `Default` must be the empty
/// state, whose merge changes nothing. [`laws`](crate::laws) tests that. For a type of another
/// crate, implement this trait for a struct that wraps it.
#[diagnostic::on_unimplemented(
    message = "`{Self}` has no merge function",
    note = "implement `crdt::Merge` for it, or for a struct that wraps it",
    note = "a `Lattice` needs only serde's `Serialize` and `Deserialize`"
)]
pub trait Merge: Debug + Default + PartialEq + Serialize + DeserializeOwned {
    /// Merges `other` into `self`.
    fn merge(&mut self, other: &Self);
}

#[diagnostic::do_not_recommend]
impl<L: Lattice + Serialize + DeserializeOwned> Merge for L {
    fn merge(&mut self, other: &Self) {
        self.join(other);
    }
}

/// A field, list item or map value that merges with [`T::merge`](Merge::merge). It dereferences to
/// `T` for reading.
///
/// Edit it with `update`, or with `update_as` if `T` keeps counts or tags for each writer. For a
/// large value, use `update_delta` and `update_delta_as`, which send only the change. The
/// [module documentation](self) has an example.
///
/// | Concurrent operations | Outcome |
/// |---|---|
/// | two edits | the merge of their values |
/// | `update`, and `clear` or the removal of an entry of an `OrMap` or `OrList` | the edit's whole value stays |
/// | a delta edit, and such a removal | the delta stays, with any earlier values that the edit has folded into it |
///
/// **Order and join.** `update` replaces the stored values with one, and a delta edit adds one. A
/// join keeps concurrent values side by side, as a [`DotFun`] does, and the next read merges them.
///
/// **Undo.** Edits are not undone, because the value only grows. That includes the first edit under
/// a key of an `OrMap`. Undo reverts `clear`, and the removal or creation of a record around the
/// field. In an `OrMap` or `OrList`, the undo of a creation leaves a field that another user has
/// edited.
///
/// **Changing `T`.** Values are stored as CBOR, with the names of fields and variants. A new field
/// needs `#[serde(default)]`. An older program's `update` keeps the newer value, and writes its own
/// copy without that field beside it. The new field must therefore merge on its own, and not be
/// part of a set's element or of a key. `laws::check_upgrade` tests that. An edit fails while a
/// value has a variant that `T` reads as `#[serde(other)]`. A value that does not decode as `T` is
/// refused.
///
/// **Panics in `T`.** A node refuses an edit on which the decoder or the merge panics, unless it
/// was built with `panic = "abort"`. A copy can still get two values whose merge panics: its own
/// and another, or those of two nodes. It then opens, syncs and serves its other fields, but
/// reading this field or the JSON view, or restoring a version, panics until a writer calls
/// `clear`. Measuring the document's size also runs the merge, and catches its panic only with the
/// feature `std`.
///
/// **Cost.** `update` encodes and sends the whole value. A delta edit costs a small multiple of its
/// delta on average, and its writer keeps one more copy of the value. A patch holds the whole
/// value. The whole value is decoded for a delta edit in `try_change`, for the first read after a
/// remote change, and on a node for each change. A node keeps a second copy of an open document in
/// which a device edits such a field.
///
/// **When not to use it.** If large data changes often, split it into an [`OrMap`](crate::OrMap) of
/// such fields.
#[doc(alias("custom", "lattice field", "own merge"))]
pub struct Merged<T> {
    store: Store,
    /// The merge of the values. Copies share it, so that a hash set keeps its order in views.
    merged: Lazy<Arc<T>>,
    scratch: Option<Box<Scratch<T>>>,
}

impl<T> Merged<T> {
    const fn from_store(store: Store) -> Self {
        Self {
            store,
            merged: Lazy::new(),
            scratch: None,
        }
    }

    const fn stored(&self) -> &DotFun<Encoded> {
        &self.store.0
    }
}

impl<T: Merge> Merged<T> {
    /// Returns `true` if this field has lost nothing of the values that it stored `earlier`.
    fn includes(&self, earlier: &DotFun<Encoded>, is_equal: fn(&T, &T) -> bool) -> bool {
        let removed = || missing_from(earlier, self.stored()).map(|(_, value)| value);
        let added = || missing_from(self.stored(), earlier).map(|(_, value)| value);
        let is_within = |value: &T| {
            let mut both: T = merge_of(removed());
            both.merge(value);
            is_equal(&both, value)
        };
        // A fold of small values must not cost a pass over the large one.
        let is_partial = added().count() < self.stored().len();
        removed().next().is_none()
            || (is_partial && is_within(&merge_of(added())))
            || is_within(self)
    }

    /// See [`Inspection::Surplus`].
    fn surplus_bytes(&self, merges: bool) -> usize {
        // The compact format stores equal short values once, so they may take no bytes.
        let sizes = || {
            self.stored()
                .values()
                .map(Encoded::len)
                .filter(|len| len > SHORT.end())
        };
        let mut merged_bytes = sizes().max().unwrap_or(0);
        if merges && merged_bytes > 0 && self.stored().len() > 1 {
            let merged = Encoded::from_plain(&merge_of::<T>(self.stored().values()));
            merged_bytes = merged.map_or(usize::MAX, |value| value.len());
        }
        sizes().sum::<usize>().saturating_sub(merged_bytes)
    }
}

/// Iterates over the `values` that `other` does not store.
fn missing_from<'a>(
    values: &'a DotFun<Encoded>,
    other: &'a DotFun<Encoded>,
) -> impl Iterator<Item = (Dot, &'a Encoded)> {
    values.iter().filter(|(dot, _)| !other.is_live(*dot))
}

fn copy_of<T: Merge>(value: &T) -> T {
    let mut copy = T::default();
    copy.merge(value);
    copy
}

fn merge_of<'a, T: Merge>(values: impl Iterator<Item = &'a Encoded>) -> T {
    let mut merged = T::default();
    for value in values {
        merged.merge(&value.decode());
    }
    merged
}

impl<T: Merge> Deref for Merged<T> {
    type Target = T;

    fn deref(&self) -> &T {
        self.merged
            .get_or_make(|| Arc::new(merge_of(self.stored().values())))
    }
}

impl<T: Merge> DotStore for Merged<T> {
    forward_store!(lookups to store);

    fn join(&mut self, mine: &impl Knows, other: &Self, theirs: &impl Knows) -> bool {
        let has_new_value = self.store.0.join(mine, &other.store.0, theirs);
        if has_new_value {
            self.merged.forget();
        }
        self.store.1.join(mine, &other.store.1, theirs) || has_new_value
    }

    fn unknown_to(&self, known: &impl Knows) -> Self {
        let mut unknown = Self::from_store(self.store.unknown_to(known));
        if unknown.stored().len() == self.stored().len() {
            unknown.merged = self.merged.clone();
        }
        unknown
    }

    fn reissued(&self, offset: u64) -> Self {
        Self::from_store(self.store.reissued(offset))
    }

    fn conflict(&self, other: &Self) -> Option<Dot> {
        self.store.conflict(&other.store)
    }

    fn heap_bytes(&self) -> usize {
        self.store.heap_bytes()
    }
}

impl<T: Merge> Cell for Merged<T> {
    forward_store!(cell to store);

    fn is_visible(&self) -> bool {
        !self.stored().is_empty()
    }
}

impl<T: Merge> Clear for Merged<T> {}

impl<T: Merge> Crdt for Merged<T> {
    fn locate(&self, dots: &CausalContext, paths: &mut Paths) {
        if !has_any(self, dots) {
            return;
        }
        let outcome = match paths.inspection {
            Some(Inspection::Read) => {
                let _value: &T = self;
                Ok(Outcome::Found)
            }
            Some(Inspection::Surplus { merges }) => {
                Ok(Outcome::SurplusBytes(self.surplus_bytes(merges)))
            }
            Some(Inspection::Laws) => self.check_laws().map(|()| Outcome::Found),
            #[cfg(feature = "json")]
            Some(Inspection::Rewrite) => Ok(self.rewritten()),
            #[cfg(feature = "json")]
            Some(Inspection::CheckRewrite(rewriter)) => self
                .check_rewrite(&paths.findings, rewriter)
                .map(|()| Outcome::Found),
            _ => return paths.record(),
        };
        let outcome = outcome.unwrap_or_else(|error| Outcome::Violation(error.law, error.states));
        paths.record_finding(self.dots().collect(), outcome);
    }
}

impl<T> Clone for Merged<T> {
    fn clone(&self) -> Self {
        Self {
            store: self.store.clone(),
            merged: self.merged.clone(),
            scratch: self.scratch.clone(),
        }
    }
}

impl<T> Default for Merged<T> {
    fn default() -> Self {
        Self::from_store(Default::default())
    }
}

/// Compares the stored events. To compare the values, dereference both sides.
impl<T> PartialEq for Merged<T> {
    fn eq(&self, other: &Self) -> bool {
        self.store == other.store
    }
}

impl<T> Eq for Merged<T> {}

impl<T> Hash for Merged<T> {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.store.hash(state);
    }
}

impl<T: Merge> Debug for Merged<T> {
    /// Formats the stored values without merging them. Inside a `Doc`, formats their merge.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if wants_contents(f) {
            return T::fmt(self, f);
        }
        let mut events = f.debug_map();
        for (dot, value) in self.stored().iter() {
            events.entry(&dot, &value.decode::<T>());
        }
        events.entries(self.store.1.iter());
        events.finish()
    }
}

impl<T> Serialize for Merged<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.store.serialize(serializer)
    }
}

impl<'de, T: Merge> Deserialize<'de> for Merged<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let checked = charged(deserializer, PhantomData, |it: &Checked<T>| it.read_bytes);
        checked.map(|checked| checked.merged)
    }
}

/// A decoded field, and the memory that a read will keep for its merged value.
struct Checked<T> {
    merged: Merged<T>,
    read_bytes: usize,
}

impl<'de, T: Merge> Deserialize<'de> for Checked<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let merged = Merged::<T>::from_store(Store::deserialize(deserializer)?);
        let mut read_bytes = 0_usize;
        for value in merged.stored().values() {
            let bytes = value.check::<T>().map_err(D::Error::custom)?;
            read_bytes = read_bytes.saturating_add(bytes);
        }
        Ok(Self { merged, read_bytes })
    }
}

/// The shape leaves out `T`, whose values describe themselves.
impl<T> Shape for Merged<T> {
    const SHAPE: u32 = shape_of("crdt", &[MERGED as u32]);
}

impl<T> Enveloped for Merged<T> {
    const KIND: u16 = MERGED;
}

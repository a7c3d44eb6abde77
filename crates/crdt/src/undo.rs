//! Undo and redo of one user's changes, while other users keep editing.
//!
//! Make the user's changes through a [`History`]. An undo is an ordinary new change, which is
//! saved, synced and reported in patches like any other.
//!
//! ```
//! use crdt::document::Format;
//! use crdt::undo::History;
//! use crdt::{Document, Text};
//!
//! let mut note = Document::<Text>::new()?.with_format(Format::Compact);
//! let mut history = History::new(&note)?;
//! note.change(|text| text.push_str("buy ")); // not recorded
//! history.change(&mut note, |text| text.push_str("t"));
//! history.amend(&mut note, |text| text.push_str("ea")); // the same step
//!
//! let mut remote = Document::<Text>::open(&note.save()?)?;
//! remote.change(|text| text.push_str("!"));
//! note.merge(&remote.save()?)?;
//!
//! history.undo(&mut note);
//! assert_eq!(note.to_string(), "buy !");
//! history.redo(&mut note);
//! assert_eq!(note.to_string(), "buy tea!");
//! # Ok::<(), crdt::document::DocumentError>(())
//! ```
//!
//! Without other changes, undo and redo revisit the earlier views exactly. Otherwise:
//!
//! | The step | Its undo |
//! |---|---|
//! | inserted characters | deletes them, even if another user has deleted and restored them |
//! | deleted characters | restores them once, however many users undo; cursors stay valid |
//! | wrote a register, flag or set element | restores the old value, unless another user has overwritten the write; a concurrent write to a register wins |
//! | cleared a register, flag or set element | restores the old value, unless another user has written there; a concurrent write to a register can lose |
//! | formatted text | restores the old formats, except where another user has formatted since |
//! | switched the variant of a `OneOf` | restores the old variant with its fields, unless another user has switched since |
//! | added to a counter | adds the opposite amount, unless the counter has been reset and this user has not changed it since |
//! | moved an item | moves it back, unless another user has moved it; a concurrent move wins |
//! | removed an item or entry | restores it with its ID, and with the content that others added concurrently |
//! | edited an item or entry | does nothing if the item or entry has been removed |
//! | created a record in a `RecordList`, [`Tree`](crate::Tree), `RecordMap` or `Optional` | removes the record with all edits; if another user created it too, removes only the step's content |
//! | created a value in a `List`, `OrMap` or `Json` | removes the step's content, and the value if it is then empty |
//!
//! # Limits
//!
//! A document keeps no log of operations, so an undo writes the old content again:
//!
//! - A restored value has the parts that another user removed from it concurrently. Only deleted
//!   characters leave a trace, and they stay deleted if the deletion arrives before the undo.
//! - Once another user has removed and restored your write, it can look like a new write of that
//!   user, and your undo leaves it. This affects flags, sets, counters, `MvCell`, the first value
//!   of a register, and the creation of an entry. Conversely, a later write to a register with the
//!   same value and the same timestamp as your overwrite counts as yours.
//! - Your undo restores the value that you overwrote, even if its writer has since tried to undo it.
//! - If two users concurrently restore an item to different positions, one position wins.
//! - A restored counter can count twice. If A removes B's total of 10 from a
//!   [`Counter`](crate::Counter) and undoes, while B adds 1, the result is 21. If two users
//!   concurrently restore a count of 10, the result is 20.

pub(crate) mod containers;
mod history;
pub(crate) mod writes;

pub use history::History;

use alloc::boxed::Box;
use alloc::vec;
use alloc::vec::Vec;
use core::fmt;

use crate::causal::{CausalContext, DotStore, Edit};
use crate::document::Crdt;

/// A CRDT whose changes a [`History`] can revert.
///
/// `#[derive(Crdt)]` implements this trait if all fields do. A field with `#[crdt(recursive)]`
/// also needs `#[crdt(view)]`. Implement the trait by hand only for your
/// own [`DotStore`], and test it with [`check_document`](crate::laws::check_document).
#[diagnostic::on_unimplemented(
    message = "changes to `{Self}` cannot be undone",
    note = "each key, element and value in it must be `Send`, `Sync` and `'static`"
)]
pub trait Undo: Crdt + 'static {
    /// Returns the edit that reverts the local change from `old` to `self`.
    ///
    /// `dots` are the events that the change added or removed. If none of them is live in either
    /// store, the result must be `Inverse::default()`. If the change removed this value from its
    /// container, `self` is empty.
    ///
    /// The edit runs on a later state, and should leave other users' changes in place. In that
    /// state, an event of `self` can have a new dot of the local replica, because a later change
    /// removed the event and was undone.
    fn inverse(&self, old: &Self, dots: &CausalContext) -> Inverse<Self>;
}

type Revert<T> = Box<dyn FnOnce(&mut Edit<'_, T>) + Send + Sync>;

/// An edit that reverts a change to a `T`. See [`Undo`].
///
/// The default does nothing. Collect several inverses to apply them in order.
#[must_use = "an inverse does nothing unless it is applied"]
pub struct Inverse<T>(Vec<Revert<T>>);

impl<T: DotStore + 'static> Inverse<T> {
    /// Creates an inverse that calls `revert`.
    pub fn new(revert: impl FnOnce(&mut Edit<'_, T>) + Send + Sync + 'static) -> Self {
        Self(vec![Box::new(revert)])
    }

    /// Turns the inverse of a field into an inverse of the store that has the field.
    pub fn in_field<S: DotStore + 'static>(self, field: fn(&mut S) -> &mut T) -> Inverse<S> {
        self.nested(move |inverse, edit: &mut Edit<'_, S>| {
            let (store, delta, events) = edit.parts();
            inverse.apply(&mut Edit::new(field(store), field(delta), events));
        })
    }

    /// Makes the edit.
    pub fn apply(self, edit: &mut Edit<'_, T>) {
        for revert in self.0 {
            revert(edit);
        }
    }

    /// Returns `true` if there is no change to revert.
    pub const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns an inverse that passes this one to `revert`, unless this one is empty.
    pub(crate) fn nested<S: DotStore + 'static>(
        self,
        revert: impl FnOnce(Self, &mut Edit<'_, S>) + Send + Sync + 'static,
    ) -> Inverse<S> {
        match self.is_empty() {
            true => Inverse::default(),
            false => Inverse::new(|edit| revert(self, edit)),
        }
    }

    /// Makes the edit, and returns `true` if it added or removed an event.
    pub(crate) fn takes_effect(self, edit: &mut Edit<'_, T>) -> bool {
        let before = Edit::modification_count(edit);
        self.apply(edit);
        Edit::modification_count(edit) != before
    }
}

impl<T> Default for Inverse<T> {
    fn default() -> Self {
        Self(Vec::new())
    }
}

impl<T> FromIterator<Self> for Inverse<T> {
    fn from_iter<I: IntoIterator<Item = Self>>(inverses: I) -> Self {
        Self(inverses.into_iter().flat_map(|it| it.0).collect())
    }
}

impl<T> fmt::Debug for Inverse<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Inverse").finish_non_exhaustive()
    }
}

/// Returns `true` if none of `dots` is live in either store.
pub(crate) fn is_untouched<S: DotStore>(stores: [&S; 2], dots: &CausalContext) -> bool {
    stores.iter().all(|store| store.live_of(dots).is_empty())
}

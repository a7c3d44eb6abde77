//! The [`Undo`] trait, and helpers for its implementations.

mod copies;
mod overwrite;

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::fmt::{self, Debug};

use crate::causal::search::has_any;
pub(crate) use crate::causal::search::live;
use crate::causal::{CausalContext, Crdt, Dot, DotStore, Edit, Events, remove_observed};
use crate::lattice::Lattice as _;
pub(crate) use copies::{REISSUE_OFFSET, revive, without_copies};
#[cfg(feature = "derive")]
pub(crate) use copies::{missing_from, reissue};
pub(crate) use overwrite::Overwrite;

/// A CRDT whose changes a [`History`](crate::undo::History) can revert.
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
    /// state, an event of `self` can have a new dot of any replica, because an undo or a restore
    /// has written it again.
    fn inverse(&self, old: &Self, dots: &CausalContext) -> Inverse<Self>;

    /// Edits the value of `edit` so that it reads like `self`, which is a saved version of it.
    ///
    /// The default applies the [`inverse`](Self::inverse) of all changes between the two. Override
    /// it if that inverse reverts only the local writer's changes, and test it with
    /// [`check_versions`](crate::laws::check_versions). If `self` has an event, so must the result,
    /// or a map would lose its key.
    fn restore_into(&self, edit: &mut Edit<'_, Self>) {
        restore_by_inverse(self, edit);
    }

    /// Returns the inverse of a change that created the entry or variant around this value. It also
    /// covers the `Merged` fields, whose edits are otherwise not undone.
    #[doc(hidden)]
    fn inverse_of_creation(&self, old: &Self, dots: &CausalContext) -> Inverse<Self> {
        self.inverse(old, dots)
    }

    /// Returns the inverse of a change that removed the entry or item around this value, rather
    /// than only its contents. `self` is empty.
    #[doc(hidden)]
    fn inverse_of_removal(&self, old: &Self, dots: &CausalContext) -> Inverse<Self> {
        self.inverse(old, dots)
    }
}

type Revert<T> = Box<dyn FnOnce(&mut Edit<'_, T>) + Send + Sync>;

/// An edit that reverts a change to a `T`. See [`Undo`].
///
/// `Inverse::default()` changes nothing. Collecting an iterator of inverses gives one inverse that
/// applies them in order.
#[must_use = "an inverse does nothing unless it is applied"]
pub struct Inverse<T>(Reverts<T>);

/// Each level of a document wraps the inverse of the level below, so a single edit needs no list.
enum Reverts<T> {
    One(Revert<T>),
    List(Vec<Revert<T>>),
}

impl<T: DotStore + 'static> Inverse<T> {
    /// Creates an inverse that calls `revert`.
    pub fn new(revert: impl FnOnce(&mut Edit<'_, T>) + Send + Sync + 'static) -> Self {
        Self(Reverts::One(Box::new(revert)))
    }

    /// Turns this inverse, which reverts a change to a field of type `T`, into one that reverts the
    /// same change in the enclosing struct `S`. `field` selects the field.
    pub fn in_field<S: DotStore + 'static>(self, field: fn(&mut S) -> &mut T) -> Inverse<S> {
        self.nested(move |inverse, edit: &mut Edit<'_, S>| {
            let (store, delta, events) = edit.parts();
            inverse.apply(&mut Edit::new(field(store), field(delta), events));
        })
    }

    /// Applies this inverse, which reverts the recorded change.
    pub fn apply(self, edit: &mut Edit<'_, T>) {
        match self.0 {
            Reverts::One(revert) => revert(edit),
            Reverts::List(list) => {
                for revert in list {
                    revert(edit);
                }
            }
        }
    }

    /// Returns `true` if there is no change to revert.
    pub const fn is_empty(&self) -> bool {
        matches!(&self.0, Reverts::List(list) if list.is_empty())
    }

    /// Returns an inverse that passes this one to `revert`, unless this one is empty.
    pub(crate) fn nested<S: DotStore + 'static>(
        self,
        revert: impl FnOnce(Self, &mut Edit<'_, S>) + Send + Sync + 'static,
    ) -> Inverse<S> {
        if self.is_empty() {
            Inverse::default()
        } else {
            Inverse::new(|edit| revert(self, edit))
        }
    }

    /// Makes the edit, and returns `true` if it added or removed an event.
    pub(crate) fn takes_effect(self, edit: &mut Edit<'_, T>) -> bool {
        let before = Edit::modification_count(edit);
        self.apply(edit);
        Edit::modification_count(edit) != before
    }
}

impl<T> Inverse<T> {
    /// Returns the inverse that applies this one and then `next`.
    pub(crate) fn then(self, next: Self) -> Self {
        let mut list = match (self.0, &next.0) {
            (first, Reverts::List(list)) if list.is_empty() => return Self(first),
            (Reverts::List(list), _) if list.is_empty() => return next,
            (Reverts::List(list), _) => list,
            (Reverts::One(first), _) => {
                let mut list = Vec::with_capacity(4);
                list.push(first);
                list
            }
        };
        match next.0 {
            Reverts::One(revert) => list.push(revert),
            Reverts::List(mut more) => list.append(&mut more),
        }
        Self(Reverts::List(list))
    }
}

impl<T> Default for Inverse<T> {
    fn default() -> Self {
        Self(Reverts::List(Vec::new()))
    }
}

impl<T> FromIterator<Self> for Inverse<T> {
    fn from_iter<I: IntoIterator<Item = Self>>(inverses: I) -> Self {
        inverses.into_iter().fold(Self::default(), Self::then)
    }
}

impl<T> Debug for Inverse<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Inverse").finish_non_exhaustive()
    }
}

/// Returns `true` if none of `dots` is live in either store.
pub(crate) fn is_untouched<S: DotStore>(stores: [&S; 2], dots: &CausalContext) -> bool {
    !has_any(stores[0], dots) && !has_any(stores[1], dots)
}

/// Returns the inverse of a change between an old and a new value, which are `None` if empty.
pub(crate) fn inverse_of<T: Undo>(values: [Option<&T>; 2], dots: &CausalContext) -> Inverse<T> {
    // The box keeps the stack frames of a deep document small.
    match values {
        [Some(old), Some(new)] => new.inverse(old, dots),
        [Some(old), None] => Box::<T>::default().inverse_of_removal(old, dots),
        [None, Some(new)] => new.inverse_of_creation(&Box::default(), dots),
        [None, None] => Inverse::default(),
    }
}

/// Returns the inverse of what a step wrote in the record `id`, for [`may_remove`].
///
/// If the step did not create the record, the inverse runs twice, because another user may have
/// restored the same record. The second pass finds the step's writes gone, and therefore reverts
/// that user's equal writes.
pub(crate) fn inverse_of_content<T: Undo>(
    id: Dot,
    new: Option<&T>,
    dots: &CausalContext,
) -> Inverse<T> {
    let passes = if dots.contains(id) { 1 } else { 2 };
    (0..passes).map(|_| inverse_of([None, new], dots)).collect()
}

/// Returns whether undoing a record's creation removes the record. `now` is the record's current
/// content, `left` holds the events that the step left in it, and `content` returns the inverse of
/// the step's writes.
///
/// If this user created the record (`is_own`) and no step was skipped, the record is removed
/// together with this user's other edits. A redo then also removes other users' later edits. In all
/// other cases, the record is removed only if reverting the step's writes leaves nothing visible.
pub(crate) fn may_remove<T: Undo>(
    now: &T,
    left: &CausalContext,
    content: impl FnOnce() -> Inverse<T>,
    is_own: bool,
    events: &mut Events,
) -> bool {
    let writer = events.next_dot().replica;
    let is_unshared = || live(now).difference(left).replicas().all(|it| it == writer);
    if is_own && !events.undo.has_skipped && (!events.undo.spares_others || is_unshared()) {
        return true;
    }

    let mut trial = events.trial();
    trial.undo.has_skipped = true;
    let mut rest = Box::new(now.clone());
    content().apply(&mut Edit::new(&mut rest, &mut Box::default(), &mut trial));
    events.undo.is_used_up |= rest.is_visible();
    !rest.is_visible()
}

pub(crate) fn has_own_event(store: &impl DotStore, events: &Events) -> bool {
    store
        .dots()
        .any(|dot| dot.replica == events.next_dot().replica)
}

/// Extends the inverse of a removal, so that a value that has overwritten the removed one is
/// written again instead. Its writer may be removing the enclosing record too, which would leave
/// the restored record without either value.
pub(crate) fn or_rewrite<T: Undo>(restoration: Inverse<T>) -> Inverse<T> {
    restoration.nested(|restoration, value: &mut Edit<'_, T>| {
        if !restoration.takes_effect(value) && value.is_visible() {
            rewrite(value);
        }
    })
}

/// Removes and restores a value, so that a concurrent removal has not seen its events.
pub(crate) fn rewrite<T: Undo>(value: &mut Edit<'_, T>) {
    let restoration = inverse_of([Some(&**value), None], &value.dot_ranges().collect());
    remove_observed(value, &CausalContext::default());
    restoration.apply(value);
}

/// Returns the dots that are live in only one of the stores.
pub(crate) fn differing<S: DotStore>(a: &S, b: &S) -> CausalContext {
    let [a, b] = [a, b].map(live);
    a.difference(&b).joined(&b.difference(&a))
}

pub(crate) fn restore_by_inverse<T: Undo>(version: &T, edit: &mut Edit<'_, T>) {
    T::inverse(edit, version, &differing(version, edit)).apply(edit);
}

pub(crate) fn restore_field<S: DotStore, T: Undo>(
    version: &T,
    edit: &mut Edit<'_, S>,
    field: fn(&mut S) -> &mut T,
) {
    let (store, delta, events) = edit.parts();
    version.restore_into(&mut Edit::new(field(store), field(delta), events));
}

/// Runs `restore` on a sequence, and again on an empty one unless the result is right.
///
/// A version lacks positions if a removal of the whole sequence was concurrent with an edit. Once
/// an undo has brought those positions back, even their tombstones give another order.
pub(crate) fn restore_sequence<T: DotStore>(
    edit: &mut Edit<'_, T>,
    restore: impl Fn(&mut Edit<'_, T>),
    is_right: impl Fn(&T) -> bool,
) {
    restore(edit);
    if !is_right(edit) {
        remove_observed(edit, &CausalContext::default());
        restore(edit);
    }
}

impl<A: Undo, B: Undo> Undo for (A, B) {
    fn inverse(&self, old: &Self, dots: &CausalContext) -> Inverse<Self> {
        both(self.0.inverse(&old.0, dots), self.1.inverse(&old.1, dots))
    }

    fn inverse_of_creation(&self, old: &Self, dots: &CausalContext) -> Inverse<Self> {
        both(
            self.0.inverse_of_creation(&old.0, dots),
            self.1.inverse_of_creation(&old.1, dots),
        )
    }

    fn inverse_of_removal(&self, old: &Self, dots: &CausalContext) -> Inverse<Self> {
        both(
            self.0.inverse_of_removal(&old.0, dots),
            self.1.inverse_of_removal(&old.1, dots),
        )
    }

    fn restore_into(&self, edit: &mut Edit<'_, Self>) {
        self.0.restore_into(&mut edit.first());
        self.1.restore_into(&mut edit.second());
    }
}

fn both<A: Undo, B: Undo>(first: Inverse<A>, second: Inverse<B>) -> Inverse<(A, B)> {
    let first = first.in_field(|pair: &mut (A, B)| &mut pair.0);
    first.then(second.in_field(|pair: &mut (A, B)| &mut pair.1))
}

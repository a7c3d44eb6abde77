//! Implements `DotStore` and `Cell` for a struct that wraps another store.

/// Implements `DotStore`, and optionally `Cell`, by forwarding to a field. Not public API.
///
/// For a struct with one field, the macro writes whole `impl` blocks:
///
/// - `forward_store!([generics] Type, field)` implements `DotStore`.
/// - `forward_store!([generics] Type, field, |this| is_visible)` also implements `Cell`.
///
/// Inside an `impl` block, it writes one group of members: `lookups to field` or `joins to field`
/// for `DotStore`, and `cell to field` for `Cell`.
///
/// Only this crate uses the other forms:
///
/// - `copies of field` and `standard traits of Type` serve a type that keeps an index beside its
///   store, and that `Self::new` makes from the store. The second form needs a field `store`.
/// - `decoded cell` replaces `cell to field` if decoding checks every invariant.
/// - `locate to field` implements the method of `Crdt`.
///
/// The field must keep all concurrent events and have no timestamped tombstone. The macro does not
/// forward `FORGETS_LOSERS`, which would depend on itself in a recursive type.
#[doc(hidden)]
#[macro_export]
macro_rules! __forward_store {
    ([$($generics:tt)*] $type:ty, $field:tt) => {
        impl<$($generics)*> $crate::causal::DotStore for $type {
            $crate::causal::forward_store!(lookups to $field);
            $crate::causal::forward_store!(joins to $field);

            fn conflict(&self, other: &Self) -> Option<$crate::causal::Dot> {
                self.$field.conflict(&other.$field)
            }

            fn purge(&mut self, stable: &$crate::causal::Stable) -> $crate::causal::CausalContext {
                self.$field.purge(stable)
            }

            fn mark_count(&self) -> usize {
                self.$field.mark_count()
            }

            fn heap_bytes(&self) -> usize {
                self.$field.heap_bytes()
            }
        }
    };
    ([$($generics:tt)*] $type:ty, $field:tt, |$this:ident| $is_visible:expr) => {
        $crate::causal::forward_store!([$($generics)*] $type, $field);

        impl<$($generics)*> $crate::causal::Cell for $type {
            $crate::causal::forward_store!(cell to $field);

            fn is_visible(&self) -> bool {
                let $this = self;
                $is_visible
            }
        }
    };
    (lookups to $field:tt) => {
        fn is_bottom(&self) -> bool {
            self.$field.is_bottom()
        }

        fn dots(&self) -> impl Iterator<Item = $crate::causal::Dot> + '_ {
            self.$field.dots()
        }

        fn dot_ranges(&self) -> impl Iterator<Item = $crate::causal::DotRange> + '_ {
            self.$field.dot_ranges()
        }

        fn is_live(&self, dot: $crate::causal::Dot) -> bool {
            self.$field.is_live(dot)
        }

        fn live_of(&self, events: &$crate::causal::CausalContext) -> $crate::causal::CausalContext {
            self.$field.live_of(events)
        }

        #[inline]
        fn search_dots(
            &self,
            among: Option<&$crate::causal::CausalContext>,
            search: &mut $crate::causal::Search,
        ) {
            self.$field.search_dots(among, search);
        }

        fn live_digest(&self) -> Option<u128> {
            self.$field.live_digest()
        }
    };
    (joins to $field:tt) => {
        fn join(
            &mut self,
            mine: &impl $crate::causal::Knows,
            other: &Self,
            theirs: &impl $crate::causal::Knows,
        ) -> bool {
            self.$field.join(mine, &other.$field, theirs)
        }

        fn join_new(&mut self, other: &Self, join: &$crate::causal::NewJoin<'_>, removed: &mut $crate::causal::Search) {
            self.$field.join_new(&other.$field, join, removed);
        }

        fn unknown_to(&self, known: &impl $crate::causal::Knows) -> Self {
            Self { $field: self.$field.unknown_to(known) }
        }

        fn reissued(&self, offset: u64) -> Self {
            Self { $field: self.$field.reissued(offset) }
        }
    };
    (copies of $field:tt) => {
        fn unknown_to(&self, known: &impl $crate::causal::Knows) -> Self {
            Self::new(self.$field.unknown_to(known))
        }

        fn reissued(&self, offset: u64) -> Self {
            Self::new(self.$field.reissued(offset))
        }

        fn conflict(&self, other: &Self) -> Option<$crate::causal::Dot> {
            self.$field.conflict(&other.$field)
        }
    };
    (standard traits of $name:ident) => {
        impl<T> Default for $name<T> {
            fn default() -> Self {
                Self::new(Default::default())
            }
        }

        /// Compares the events. Two values that read the same can have different events.
        impl<T: PartialEq> PartialEq for $name<T> {
            fn eq(&self, other: &Self) -> bool {
                self.store == other.store
            }
        }

        impl<T: Eq> Eq for $name<T> {}

        impl<T: core::hash::Hash> core::hash::Hash for $name<T> {
            fn hash<H: core::hash::Hasher>(&self, state: &mut H) {
                self.store.hash(state);
            }
        }
    };
    (locate to $field:tt) => {
        fn locate(&self, dots: &$crate::causal::CausalContext, paths: &mut $crate::causal::Paths) {
            self.$field.locate(dots, paths);
        }
    };
    (decoded cell) => {
        const PROVES_ITSELF: bool = false;

        fn tombstone(&self) -> Option<$crate::clock::Timestamp> {
            None
        }

        /// Always succeeds, because decoding checks every invariant.
        fn validate(&self) -> Result<(), $crate::causal::InvalidBytes> {
            Ok(())
        }
    };
    (cell to $field:tt) => {
        const PROVES_ITSELF: bool = false;

        fn tombstone(&self) -> Option<$crate::clock::Timestamp> {
            None
        }

        fn validate(&self) -> Result<(), $crate::causal::InvalidBytes> {
            self.$field.validate()
        }
    };
}

pub use __forward_store as forward_store;

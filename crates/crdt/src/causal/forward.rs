//! Implements `DotStore` for a struct that wraps another store.

/// Implements `DotStore` for a struct whose only field is the store `$field`.
///
/// The macro does not forward `FORGETS_LOSERS`, which would depend on itself in a recursive type.
/// Use it only for stores that implement `Crdt`, for which the constant is `false`.
macro_rules! forward_store {
    ([$($generics:tt)*] $type:ty, $field:ident) => {
        impl<$($generics)*> $crate::DotStore for $type {
            fn is_bottom(&self) -> bool {
                self.$field.is_bottom()
            }

            fn dots(&self) -> impl Iterator<Item = $crate::Dot> + '_ {
                self.$field.dots()
            }

            fn dot_ranges(&self) -> impl Iterator<Item = $crate::DotRange> + '_ {
                self.$field.dot_ranges()
            }

            fn is_live(&self, dot: $crate::Dot) -> bool {
                self.$field.is_live(dot)
            }

            fn live_of(&self, events: &$crate::CausalContext) -> $crate::CausalContext {
                self.$field.live_of(events)
            }

            fn search_dots(
                &self,
                among: Option<&$crate::CausalContext>,
                search: &mut $crate::causal::Search,
            ) {
                self.$field.search_dots(among, search);
            }

            fn join(
                &mut self,
                mine: &impl $crate::Knows,
                other: &Self,
                theirs: &impl $crate::Knows,
            ) -> bool {
                self.$field.join(mine, &other.$field, theirs)
            }

            fn unknown_to(&self, known: &impl $crate::Knows) -> Self {
                let $field = self.$field.unknown_to(known);
                Self { $field }
            }

            fn conflict(&self, other: &Self) -> Option<$crate::Dot> {
                self.$field.conflict(&other.$field)
            }

            fn purge(&mut self, stable: &$crate::Stable) -> $crate::CausalContext {
                self.$field.purge(stable)
            }

            fn mark_count(&self) -> usize {
                self.$field.mark_count()
            }

            fn heap_bytes(&self) -> usize {
                self.$field.heap_bytes()
            }

            fn live_digest(&self) -> Option<u128> {
                self.$field.live_digest()
            }
        }
    };
}

/// Implements `DotStore`, `Cell` and `Clear` like [`forward_store`], for a struct that is visible
/// if the closure returns `true`.
macro_rules! forward_cell {
    ([$($generics:tt)*] $type:ty, $field:ident, |$this:ident| $is_visible:expr) => {
        $crate::causal::forward::forward_store!([$($generics)*] $type, $field);

        impl<$($generics)*> $crate::Cell for $type {
            const PROVES_ITSELF: bool = false;

            fn is_visible(&self) -> bool {
                let $this = self;
                $is_visible
            }

            fn tombstone(&self) -> Option<$crate::Timestamp> {
                None
            }

            fn validate(&self) -> Result<(), $crate::InvalidBytes> {
                self.$field.validate()
            }
        }

        impl<$($generics)*> $crate::causal::Clear for $type {}
    };
}

pub(crate) use {forward_cell, forward_store};

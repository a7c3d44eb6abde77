//! Declares the named iterators of the sets and maps.

/// Declares an iterator over visible entries. `$seen` maps a stored entry to an item, or to `None`
/// if the entry is hidden.
macro_rules! iterator {
    (
        $(#[$doc:meta])*
        $name:ident<$($of:ident $(: $bound:path)?),+>($stored:ty) -> $item:ty, $seen:expr
    ) => {
        $(#[$doc])*
        #[must_use = "iterators do nothing unless they are asked for items"]
        pub struct $name<'a, $($of),+> {
            stored: $stored,
        }

        impl<'a, $($of $(: $bound)?),+> Iterator for $name<'a, $($of),+> {
            type Item = $item;

            fn next(&mut self) -> Option<$item> {
                self.stored.find_map($seen)
            }

            fn size_hint(&self) -> (usize, Option<usize>) {
                (0, self.stored.size_hint().1)
            }

            fn fold<A, F: FnMut(A, $item) -> A>(self, first: A, add: F) -> A {
                self.stored.filter_map($seen).fold(first, add)
            }
        }

        impl<'a, $($of $(: $bound)?),+> DoubleEndedIterator for $name<'a, $($of),+> {
            fn next_back(&mut self) -> Option<$item> {
                self.stored.by_ref().rev().find_map($seen)
            }
        }

        impl<$($of),+> core::fmt::Debug for $name<'_, $($of),+> {
            fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
                f.debug_struct(stringify!($name)).finish_non_exhaustive()
            }
        }
    };
}
pub(crate) use iterator;

//! Iterates over a tree's entries from both ends, without a stack.

use core::iter::FusedIterator;
use core::ops::Range;
use core::{fmt, slice};

use super::Node;

/// An iterator over the entries of a map, in key order.
pub struct Iter<'a, K, V> {
    root: &'a Node<K, V>,
    front: slice::Iter<'a, (K, V)>,
    /// The indices of the entries between `front` and `back`.
    between: Range<usize>,
    back: slice::Iter<'a, (K, V)>,
}

impl<'a, K, V> Iter<'a, K, V> {
    pub(super) fn new(root: &'a Node<K, V>, indices: Range<usize>) -> Self {
        Self {
            root,
            front: slice::Iter::default(),
            between: indices,
            back: slice::Iter::default(),
        }
    }

    /// Returns those entries of the leaf with the entry at `index` that are in `between`.
    fn leaf_at(&self, index: usize) -> slice::Iter<'a, (K, V)> {
        let (leaf, start) = self.root.leaf_at(index);
        let end = leaf.len().min(self.between.end - start);
        leaf[self.between.start.saturating_sub(start)..end].iter()
    }
}

/// Defines `min` and `max` for an iterator whose items ascend, so that they read only one item.
macro_rules! ends {
    () => {
        fn min(mut self) -> Option<Self::Item> {
            self.next()
        }

        fn max(mut self) -> Option<Self::Item> {
            self.next_back()
        }
    };
}

/// Declares an iterator over the keys or the values. With `Iterator::map`, `last` would visit every
/// entry.
macro_rules! part {
    ($(#[$doc:meta])* $vis:vis $name:ident, $item:ident, $field:tt $(, $ends:ident)?) => {
        $(#[$doc])*
        #[derive(Debug)]
        $vis struct $name<'a, K, V>(pub(super) Iter<'a, K, V>);

        impl<'a, K, V> Iterator for $name<'a, K, V> {
            type Item = &'a $item;

            fn next(&mut self) -> Option<Self::Item> {
                Some(self.0.next()?.$field)
            }

            fn size_hint(&self) -> (usize, Option<usize>) {
                self.0.size_hint()
            }

            fn last(mut self) -> Option<Self::Item> {
                self.next_back()
            }

            $($ends!();)?
        }

        impl<K, V> DoubleEndedIterator for $name<'_, K, V> {
            fn next_back(&mut self) -> Option<Self::Item> {
                Some(self.0.next_back()?.$field)
            }
        }

        impl<K, V> ExactSizeIterator for $name<'_, K, V> {}

        impl<K, V> Clone for $name<'_, K, V> {
            fn clone(&self) -> Self {
                Self(self.0.clone())
            }
        }
    };
}

part! {
    /// An iterator over the keys of a map or the elements of a set, in ascending order.
    pub Keys, K, 0, ends
}

part! {
    /// An iterator over the values of a map, in key order.
    pub(crate) Values, V, 1
}

impl<'a, K, V> Iterator for Iter<'a, K, V> {
    type Item = (&'a K, &'a V);

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        if self.front.len() == 0 && !self.between.is_empty() {
            self.front = self.leaf_at(self.between.start);
            self.between.start += self.front.len();
        }
        let (key, value) = self.front.next().or_else(|| self.back.next())?;
        Some((key, value))
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        let len = self.front.len() + self.between.len() + self.back.len();
        (len, Some(len))
    }

    fn last(mut self) -> Option<Self::Item> {
        self.next_back()
    }

    ends!();
}

impl<K, V> DoubleEndedIterator for Iter<'_, K, V> {
    #[inline]
    fn next_back(&mut self) -> Option<Self::Item> {
        if self.back.len() == 0 && !self.between.is_empty() {
            self.back = self.leaf_at(self.between.end - 1);
            self.between.end -= self.back.len();
        }
        let (key, value) = self.back.next_back().or_else(|| self.front.next_back())?;
        Some((key, value))
    }
}

impl<K, V> ExactSizeIterator for Iter<'_, K, V> {}

impl<K, V> FusedIterator for Iter<'_, K, V> {}

impl<K, V> Clone for Iter<'_, K, V> {
    fn clone(&self) -> Self {
        Self {
            root: self.root,
            front: self.front.clone(),
            between: self.between.clone(),
            back: self.back.clone(),
        }
    }
}

impl<K, V> fmt::Debug for Iter<'_, K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Iter").finish_non_exhaustive()
    }
}

//! `for item in &list` and `list[index]`.

use core::iter::FusedIterator;
use core::ops::{Index, Range};

use super::OrList;

/// An iterator over the items of an [`OrList`], in list order. Each step takes O(log n) time.
#[derive(Debug, Clone)]
pub struct ListIter<'a, T> {
    list: &'a OrList<T>,
    indices: Range<usize>,
}

impl<'a, T> Iterator for ListIter<'a, T> {
    type Item = &'a T;

    fn next(&mut self) -> Option<&'a T> {
        self.list.get(self.indices.next()?)
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        self.indices.size_hint()
    }
}

impl<T> DoubleEndedIterator for ListIter<'_, T> {
    fn next_back(&mut self) -> Option<Self::Item> {
        self.list.get(self.indices.next_back()?)
    }
}

impl<T> ExactSizeIterator for ListIter<'_, T> {}

impl<T> FusedIterator for ListIter<'_, T> {}

impl<'a, T> IntoIterator for &'a OrList<T> {
    type Item = &'a T;
    type IntoIter = ListIter<'a, T>;

    fn into_iter(self) -> ListIter<'a, T> {
        ListIter {
            list: self,
            indices: 0..self.len(),
        }
    }
}

impl<T> Index<usize> for OrList<T> {
    type Output = T;

    /// Returns the item at `index`.
    ///
    /// # Panics
    /// If the index is out of range, as a slice does. [`OrList::get`] returns `None` instead.
    #[track_caller]
    fn index(&self, index: usize) -> &T {
        match self.get(index) {
            Some(item) => item,
            None => panic!("index {index} is out of range for length {}", self.len()),
        }
    }
}

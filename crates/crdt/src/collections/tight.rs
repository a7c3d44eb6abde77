//! Short vectors that leave little capacity unused.

use alloc::vec::Vec;

/// The number of items by which a vector grows. Doubling would leave a quarter of it unused.
pub(crate) const GROWTH: usize = 4;

pub(crate) fn insert_at<T>(items: &mut Vec<T>, index: usize, item: T) {
    if items.len() == items.capacity() {
        items.reserve_exact(GROWTH);
    }
    items.insert(index, item);
}

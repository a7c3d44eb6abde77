//! Private containers that several data types share.

pub(crate) mod chunked;
pub(crate) mod iterator;
pub(crate) mod lazy;
pub(crate) mod shared_tree;
pub(crate) mod small_map;
pub(crate) mod sort;
pub(crate) mod sorted_map;
pub(crate) mod text;
pub(crate) mod tight;

/// Counts the leading items of a sorted list that satisfy `is_before`, by exponential search. Takes
/// time logarithmic in the result, which suits a series of ascending lookups.
pub(crate) fn count_before<T>(list: &[T], is_before: impl Fn(&T) -> bool) -> usize {
    let mut end = 1;
    while list.get(end - 1).is_some_and(&is_before) {
        end *= 2;
    }
    let start = (end / 2).min(list.len());
    let end = end.min(list.len());
    start + list[start..end].partition_point(is_before)
}

/// Drops the sorted `entries` up to and including `key`, and returns the value of `key`.
pub(crate) fn advance_to<'a, K: Ord, V>(entries: &mut &'a [(K, V)], key: &K) -> Option<&'a V> {
    if entries.first()?.0 != *key {
        *entries = &entries[count_before(entries, |entry| entry.0 < *key)..];
        entries.first().filter(|entry| entry.0 == *key)?;
    }
    entries.split_off_first().map(|entry| &entry.1)
}

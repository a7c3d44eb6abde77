//! Sorting that adds little code to a WebAssembly module.
//!
//! The standard sorts compile to about 4 KB for each type and comparison. In WebAssembly, these
//! functions share one of them, at the price of an indirect call for each comparison. Elsewhere
//! they are the standard sorts.

use alloc::vec::Vec;
use core::cmp::Ordering;

const SHARES_CODE: bool = cfg!(target_family = "wasm");

pub(crate) fn sort_by<T>(items: &mut [T], compare: impl Fn(&T, &T) -> Ordering) {
    if SHARES_CODE {
        sort_indirectly(items, &compare);
    } else {
        items.sort_by(compare);
    }
}

pub(crate) fn sort_by_key<T, K: Ord>(items: &mut [T], key: impl Fn(&T) -> K) {
    if SHARES_CODE {
        sort_indirectly(items, &|a, b| key(a).cmp(&key(b)));
    } else {
        items.sort_by_key(key);
    }
}

pub(crate) fn sort_unstable_by_key<T, K: Ord>(items: &mut [T], key: impl Fn(&T) -> K) {
    if SHARES_CODE {
        sort_by_key(items, key);
    } else {
        items.sort_unstable_by_key(key);
    }
}

/// Collects a B-tree map or set, for which `collect` compiles a standard sort.
pub(crate) fn collect_tree<T, C>(items: impl IntoIterator<Item = T>) -> C
where
    C: Default + Extend<T> + FromIterator<T>,
{
    if !SHARES_CODE {
        return C::from_iter(items);
    }
    let mut tree = C::default();
    tree.extend(items);
    tree
}

fn sort_indirectly<T>(items: &mut [T], compare: &dyn Fn(&T, &T) -> Ordering) {
    let swaps = sorting_swaps(items.len(), &|a, b| compare(&items[a], &items[b]));
    for (a, b) in swaps {
        items.swap(a, b);
    }
}

/// Returns the swaps that sort `len` items stably. `compare` takes their original indices.
fn sorting_swaps(len: usize, compare: &dyn Fn(usize, usize) -> Ordering) -> Vec<(usize, usize)> {
    let mut swaps = Vec::new();
    if (1..len).all(|at| compare(at - 1, at).is_le()) {
        return swaps;
    }
    let mut sources = Vec::from_iter(0..len);
    sources.sort_by(|a, b| compare(*a, *b));
    for start in 0..len {
        // The item from `start` moves along its cycle. A finished place is its own source.
        let mut at = start;
        loop {
            let source = core::mem::replace(&mut sources[at], at);
            if source == start {
                break;
            }
            swaps.push((at, source));
            at = source;
        }
    }
    swaps
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn indirect_sort_equals_the_stable_sort_for_all_short_lists() {
        for len in 0..=5_u32 {
            for number in 0..len.pow(len) {
                let digits = (0..len).map(|at| (number / len.pow(at) % len, at));
                let mut items = Vec::from_iter(digits);
                let mut expected = items.clone();
                expected.sort_by_key(|it| it.0);
                sort_indirectly(&mut items, &|a, b| a.0.cmp(&b.0));
                assert_eq!(items, expected);
            }
        }
    }
}

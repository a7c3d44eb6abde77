//! The workloads, the same for ours and every peer.

use std::fmt::Debug;
use std::hash::Hash;
use std::ops::Range;

/// Elements in each state of the `types` rows.
pub const N: usize = 100_000;

/// A set element or map key that stands for a number.
pub trait Element: Ord + Hash + Clone + Debug + serde::Serialize + 'static {
    fn of(number: u64) -> Self;
    fn number(&self) -> u64;
}

impl Element for u64 {
    fn of(number: u64) -> Self {
        number
    }

    fn number(&self) -> u64 {
        *self
    }
}

/// Sixteen hexadecimal digits.
impl Element for String {
    fn of(number: u64) -> Self {
        format!("{number:016x}")
    }

    fn number(&self) -> u64 {
        u64::from_str_radix(self, 16).expect("made by `of`")
    }
}

/// A bijection of the numbers that leaves no order (splitmix64).
pub const fn mix(number: u64) -> u64 {
    let mut z = number.wrapping_add(0x9e37_79b9_7f4a_7c15);
    z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    z ^ (z >> 31)
}

/// The element with this number: 64 bits without order, no two equal.
pub const fn element(number: usize) -> u64 {
    mix(number as u64)
}

/// What shows whether two collections are equal: the sum of the mixed elements.
pub fn fingerprint(elements: impl Iterator<Item = u64>) -> u64 {
    elements.fold(0, |sum, element| sum.wrapping_add(mix(element)))
}

/// The same for a map.
pub fn fingerprint_pairs(pairs: impl Iterator<Item = (u64, u64)>) -> u64 {
    fingerprint(pairs.map(|(key, value)| mix(key) ^ value))
}

/// An add, by its writer; the counters of a writer are in order of its adds.
pub type Add = (u64, u64);

/// How the two states of a merge differ.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Difference {
    Identical,
    OneNewer,
    HalfOverlap,
    Disjoint,
    OtherRemovedHalf,
}

impl Difference {
    pub const ALL: [Self; 5] = [
        Self::Identical,
        Self::OneNewer,
        Self::HalfOverlap,
        Self::Disjoint,
        Self::OtherRemovedHalf,
    ];

    pub const fn name(self) -> &'static str {
        match self {
            Self::Identical => "identical state",
            Self::OneNewer => "one newer",
            Self::HalfOverlap => "half overlap",
            Self::Disjoint => "disjoint",
            Self::OtherRemovedHalf => "other removed half",
        }
    }
}

/// Two states: what was added in each, and what the right one removed after that.
#[derive(Debug, Clone)]
pub struct SetPair {
    pub left: Vec<Add>,
    pub right: Vec<Add>,
    pub removed_right: Vec<u64>,
}

/// The history that produced a state.
#[derive(Debug, Clone, Copy)]
pub struct Workload {
    pub name: &'static str,
    writers: u64,
    /// Whether a random half of the elements was removed and added again, in random order.
    has_churn: bool,
}

impl Workload {
    /// The best case: few writers and no gaps among their live dots. Runs with `u64` elements.
    pub const DENSE: Self = Self {
        name: "u64",
        writers: 3,
        has_churn: false,
    };
    /// Many writers and gaps among their live dots. Runs with string elements.
    pub const CHURNED: Self = Self {
        name: "strings after churn",
        writers: 100,
        has_churn: true,
    };

    /// Returns the adds of the elements with these numbers.
    pub fn adds(self, numbers: Range<usize>) -> Vec<Add> {
        self.adds_by(numbers, 1..1 + self.writers)
    }

    /// The writers take turns. A second add of an element leaves the state that a remove and an add
    /// would leave, so churn needs no removes.
    fn adds_by(self, numbers: Range<usize>, writers: Range<u64>) -> Vec<Add> {
        let writer = |i: usize| writers.start + i as u64 % (writers.end - writers.start);
        let mut adds: Vec<Add> = numbers.map(|i| (writer(i), element(i))).collect();
        if self.has_churn {
            let mut again: Vec<Add> = adds.iter().filter(|add| add.1 % 2 == 0).copied().collect();
            again.sort_unstable_by_key(|add| add.1);
            adds.extend(again);
        }
        adds
    }

    /// Returns two states of `n` elements each.
    pub fn pair(self, difference: Difference, n: usize) -> SetPair {
        let mut left = self.adds(0..n);
        let mut right = self.adds(0..n);
        let mut removed_right = Vec::new();
        let middle = 1 + self.writers / 2;
        let end = 1 + self.writers;
        match difference {
            Difference::Identical => {}
            Difference::OneNewer => right.push((1, element(n))),
            Difference::HalfOverlap => {
                let half = n / 2;
                left = [self.adds(0..half), self.adds_by(half..n, 1..middle)].concat();
                right = [self.adds(0..half), self.adds_by(n..n + half, middle..end)].concat();
            }
            Difference::Disjoint => right = self.adds_by(n..2 * n, end..end + self.writers),
            Difference::OtherRemovedHalf => removed_right.extend((0..n).step_by(2).map(element)),
        }
        SetPair {
            left,
            right,
            removed_right,
        }
    }
}

/// An entry of a last-writer-wins map.
#[derive(Debug, Clone, Copy)]
pub struct Written {
    pub key: u64,
    pub timestamp: u64,
}

impl Written {
    /// The value follows from the key and the time, so that peers without values can be checked too.
    pub const fn value(self) -> u64 {
        mix(self.key ^ mix(self.timestamp))
    }
}

/// How the two maps of a merge differ.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LwwDifference {
    Identical,
    OneNewer,
    HalfNewer,
    HalfOverlap,
    Disjoint,
}

impl LwwDifference {
    pub const fn name(self) -> &'static str {
        match self {
            Self::Identical => "identical",
            Self::OneNewer => "one newer",
            Self::HalfNewer => "half newer",
            Self::HalfOverlap => "half overlap",
            Self::Disjoint => "disjoint",
        }
    }
}

/// Two maps of `n` entries, in the order of their timestamps.
pub fn lww_pair(difference: LwwDifference, n: usize) -> (Vec<Written>, Vec<Written>) {
    let entry = |i: usize, timestamp: usize| Written {
        key: element(i),
        timestamp: timestamp as u64 + 1,
    };
    let from = |first: usize| (first..first + n).map(|i| entry(i, i)).collect();
    let right = match difference {
        LwwDifference::Identical => from(0),
        LwwDifference::OneNewer => {
            let old = (0..n).map(|i| entry(i, i));
            old.chain([entry(n, n)]).collect()
        }
        LwwDifference::HalfNewer => {
            let old = (0..n).step_by(2).map(|i| entry(i, i));
            let new = (1..n).step_by(2).map(|i| entry(i, n + i));
            old.chain(new).collect()
        }
        LwwDifference::HalfOverlap => from(n / 2),
        LwwDifference::Disjoint => from(n),
    };
    (from(0), right)
}

/// Keys of documents, without order.
#[cfg(feature = "documents")]
pub fn document_keys(first: usize, count: usize) -> Vec<String> {
    let numbers = first..first + count;
    numbers
        .map(|i| format!("key:{:016x}", element(i)))
        .collect()
}

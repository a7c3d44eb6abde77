//! Reading a range of sort keys in pages.

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use std::ops::{Bound, RangeBounds};

use super::FieldMap;

/// A range of sort keys in bytewise order. A range that ends before it starts is empty.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct KeyRange {
    start: Bound<Bytes>,
    end: Bound<Bytes>,
}

impl KeyRange {
    /// Creates a range from a Rust range such as `a..b`, `a..` or `..`.
    pub fn new(range: impl RangeBounds<Bytes>) -> Self {
        Self {
            start: range.start_bound().cloned(),
            end: range.end_bound().cloned(),
        }
    }

    /// Creates the range of the keys that start with `prefix`.
    pub fn prefix(prefix: impl Into<Bytes>) -> Self {
        let prefix = prefix.into();
        let last = prefix.iter().rposition(|byte| *byte < u8::MAX);
        let end = last.map_or(Bound::Unbounded, |last| {
            let mut end = prefix[..=last].to_vec();
            end[last] += 1;
            Bound::Excluded(end.into())
        });
        let start = Bound::Included(prefix);
        Self { start, end }
    }

    pub(super) fn bounds(&self) -> (Bound<&[u8]>, Bound<&[u8]>) {
        let start = self.start.as_ref().map(Bytes::as_ref);
        (start, self.end.as_ref().map(Bytes::as_ref))
    }

    pub(super) fn size(&self) -> usize {
        let size = |bound: &Bound<Bytes>| match bound {
            Bound::Included(key) | Bound::Excluded(key) => key.len(),
            Bound::Unbounded => 0,
        };
        size(&self.start) + size(&self.end)
    }
}

/// A request for one [`Page`] of a range.
///
/// Each page shows the table at one moment. If an entry exists during the whole scan, exactly one
/// page returns it. An entry that is written between two pages may or may not be returned.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[must_use = "a scan does nothing until it is sent in an operation"]
pub struct Scan {
    range: KeyRange,
    is_reverse: bool,
    max_entries: u32,
    max_bytes: u32,
}

/// Consecutive entries of a range.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Page {
    /// The sort keys and their values, in the order of the scan.
    pub entries: Vec<(Bytes, Bytes)>,
    /// The first sort key that did not fit, or `None` if the page reaches the end of the range.
    /// Pass it to [`Scan::resume`].
    pub next: Option<Bytes>,
}

/// What each entry counts towards the size of a page, so that empty entries are bounded too.
const ENTRY_BYTES: usize = 8;

impl Scan {
    /// The number of entries in a page unless [`limit`](Self::limit) sets another.
    pub const DEFAULT_LIMIT: u32 = 1000;

    /// Creates a scan of `range` in ascending order.
    pub const fn new(range: KeyRange) -> Self {
        Self {
            range,
            is_reverse: false,
            max_entries: Self::DEFAULT_LIMIT,
            max_bytes: u32::MAX,
        }
    }

    /// Scans in descending order.
    pub const fn reverse(mut self) -> Self {
        self.is_reverse = true;
        self
    }

    /// Limits the number of entries in the page. With a limit of zero, the page has no entries and
    /// only sets [`Page::next`].
    pub const fn limit(mut self, entries: u32) -> Self {
        self.max_entries = entries;
        self
    }

    /// Limits the size of the page in bytes. Each entry counts as its key, its value and 8 more
    /// bytes.
    ///
    /// The first entry is returned even if it is larger, so that a scan always advances.
    /// [`Table::MAX_REPLY_BYTES`](super::Table::MAX_REPLY_BYTES) applies too.
    pub const fn limit_bytes(mut self, bytes: u32) -> Self {
        self.max_bytes = bytes;
        self
    }

    /// Continues the scan at `next`, the [cursor](Page::next) of its previous page.
    pub fn resume(mut self, next: Bytes) -> Self {
        if !RangeBounds::<[u8]>::contains(&self.range.bounds(), &next[..]) {
            self.range = KeyRange::new(next.clone()..next);
        } else if self.is_reverse {
            self.range.end = Bound::Included(next);
        } else {
            self.range.start = Bound::Included(next);
        }
        self
    }

    pub(super) fn size(&self) -> usize {
        self.range.size()
    }

    /// Reads the page, and subtracts its size from `budget`.
    pub(super) fn read(&self, map: &FieldMap, budget: &mut usize) -> Page {
        let (start, end) = self.range.bounds();
        let mut entries = map.range(start, end);
        let max_bytes = (self.max_bytes as usize).min(*budget);
        let mut page = Page::default();
        let mut bytes = 0;
        while let Some((key, value)) = if self.is_reverse {
            entries.next_back()
        } else {
            entries.next()
        } {
            let size = key.len() + value.len() + ENTRY_BYTES;
            let is_too_large = !page.entries.is_empty() && bytes + size > max_bytes;
            if is_too_large || page.entries.len() >= self.max_entries as usize {
                page.next = Some(key.clone());
                bytes += key.len();
                break;
            }
            bytes += size;
            page.entries.push((key.clone(), value));
        }
        *budget = budget.saturating_sub(bytes);
        page
    }
}

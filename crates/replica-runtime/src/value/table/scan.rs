//! Reading a range of sort keys in pages.

use bytes::Bytes;
use replica::policies::table::{self, KeyRange, Reply, Step};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::ops::RangeBounds;

use super::{SortKey, Table, decode_key};
use crate::node::{Call, Error, Node, key as to_key};
use crate::value::decode;

/// A range of sort keys to read from a [`Table`], with its direction and its page size.
///
/// A page has up to 1,000 entries by default, and up to about 1 MiB. Each page is a consistent view
/// of its entries at one moment, but writes can happen between pages. A sequence of pages returns
/// every entry exactly once, if the entry exists during the whole scan.
#[derive(Debug, Clone, PartialEq, Eq)]
#[must_use = "a scan does nothing until it is passed to `scan` or `pages`"]
pub struct Scan(table::Scan);

impl Scan {
    /// Creates a scan of all entries.
    pub fn all() -> Self {
        Self(table::Scan::new(KeyRange::new(..)))
    }

    /// Creates a scan of a range of sort keys, such as `"a".."c"` or `&first..`.
    pub fn range<'k, B: AsRef<[u8]> + ?Sized + 'k>(range: impl RangeBounds<&'k B>) -> Self {
        Self(table::Scan::new(key_range(&range)))
    }

    /// Creates a scan of the sort keys that start with `prefix`.
    pub fn prefix(prefix: impl AsRef<[u8]>) -> Self {
        Self(table::Scan::new(KeyRange::prefix(to_key(prefix))))
    }

    /// Reads in descending order.
    pub fn reverse(self) -> Self {
        Self(self.0.reverse())
    }

    /// Sets the maximum number of entries in a page. A limit of 0 is treated as 1.
    pub fn limit(self, entries: u32) -> Self {
        Self(self.0.limit(entries.max(1)))
    }

    /// Continues the scan at `next`, the [cursor](Page::next) of its previous page.
    pub fn resume(self, next: impl AsRef<[u8]>) -> Self {
        Self(self.0.resume(to_key(next)))
    }

    pub(super) fn into_step(self) -> Step {
        Step::Scan(self.0)
    }
}

/// Consecutive entries of a [`Scan`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Page<K, T> {
    /// The sort keys and their values, in the order of the scan.
    pub entries: Vec<(K, T)>,
    /// The cursor for [`Scan::resume`], or `None` if this is the last page.
    pub next: Option<K>,
}

impl<K: SortKey, T: DeserializeOwned> Page<K, T> {
    pub(super) fn decode(page: &table::Page) -> Result<Self, Error> {
        let entry = |(key, value): &(Bytes, Bytes)| Ok((decode_key(key)?, decode(value)?));
        Ok(Self {
            entries: page
                .entries
                .iter()
                .map(entry)
                .collect::<Result<_, Error>>()?,
            next: page.next.as_ref().map(decode_key).transpose()?,
        })
    }
}

/// An iterator over the pages of a [`Scan`]. Returned by [`Node::pages`].
///
/// Each page is a [`Call`] with its own options. If the call fails or is dropped, the next call reads
/// the same page again.
///
/// ```
/// # use replica_runtime::{Batch, Level, Scan, Table, testing::Cluster};
/// # #[tokio::main] async fn main() -> Result<(), replica_runtime::Error> {
/// # let cluster = Cluster::<Table<String, u32>>::start(3).await;
/// # let node = cluster.node(1);
/// node.write("stock", Batch::new().put("a", &1).put("b", &2).put("c", &3)).await?;
/// let mut pages = node.pages("stock", Scan::all().limit(2));
/// let mut total = 0;
/// while let Some(page) = pages.next_page() {
///     for (_product, quantity) in page.level(Level::Quorum).await? {
///         total += quantity;
///     }
/// }
/// assert_eq!(total, 6);
/// # Ok(()) }
/// ```
#[must_use = "no page is read until `next_page` is called"]
pub struct Pages<K: SortKey, T: Serialize + DeserializeOwned + 'static> {
    pub(super) node: Node<Table<K, T>>,
    pub(super) key: Bytes,
    /// The rest of the scan, or `None` after the last page.
    pub(super) rest: Option<Scan>,
}

impl<K: SortKey, T: Serialize + DeserializeOwned + 'static> Pages<K, T> {
    /// Returns the call that reads the entries of the next page, or `None` after the last page.
    pub fn next_page(&mut self) -> Option<Call<'_, Vec<(K, T)>>> {
        let scan = self.rest.clone()?;
        let rest = &mut self.rest;
        let step = scan.clone().into_step();
        Some(self.node.step(&self.key, step, move |reply| {
            let page = page_of(reply)?;
            let entries = Page::decode(&page)?.entries;
            *rest = page.next.map(|next| scan.resume(next));
            Ok(entries)
        }))
    }
}

impl<K: SortKey, T: Serialize + DeserializeOwned + 'static> fmt::Debug for Pages<K, T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Pages")
            .field("key", &self.key)
            .field("rest", &self.rest)
            .finish_non_exhaustive()
    }
}

pub(super) fn page_of(reply: Reply) -> Result<table::Page, Error> {
    match reply {
        Reply::Page(page) => Ok(page),
        _ => Err(Error::InvalidReply),
    }
}

pub(super) fn key_range<'k, B>(range: &impl RangeBounds<&'k B>) -> KeyRange
where
    B: AsRef<[u8]> + ?Sized + 'k,
{
    KeyRange::new((
        range.start_bound().map(to_key),
        range.end_bound().map(to_key),
    ))
}

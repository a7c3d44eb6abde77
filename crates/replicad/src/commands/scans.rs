//! The options and pages that SCAN, SSCAN and HSCAN share, and the scans of collections.
//!
//! Every scan goes through its elements in order and resumes after the last one that it returned.
//! An element that exists during the whole scan is therefore returned exactly once.

use bytes::Bytes;
use std::sync::Arc;

use super::errors::{mismatch, not_an_integer};
use super::plan::{Op, Plan};
use super::{Shared, glob, is, number, quoted, syntax_error};
use crate::model::policies::{RecordReply, RecordStep, ScanRange};
use crate::resp::reply::Reply;

/// The approximate number of steps that one page may spend on matching a pattern. That takes some
/// hundredths of a second.
const MAX_STEPS: usize = 1 << 24;
/// The page size without `COUNT`, as in Redis.
const DEFAULT_COUNT: usize = 10;
/// The largest page size. `COUNT` is only a hint, and a reply is built in memory.
pub(super) const MAX_COUNT: usize = 1000;
/// A collection with at most this many elements is returned in one page, whatever `COUNT` is.
/// Redis does the same for its compact encodings, and some applications rely on that.
const SMALL_COLLECTION: usize = 512;

/// The arguments of a scan, from the cursor on.
pub(super) struct Scan {
    cursor: u64,
    /// The element after which the page starts.
    pub(super) after: Option<Bytes>,
    pub(super) count: usize,
    pattern: Option<Bytes>,
    /// The `TYPE` option of SCAN.
    pub(super) of_type: Option<Bytes>,
    /// False with the `NOVALUES` option of HSCAN.
    has_values: bool,
    /// The `LOCAL` option of SCAN.
    pub(super) is_local: bool,
}

impl Scan {
    /// Parses the cursor and the options of `command`.
    pub(super) fn parse(shared: &Shared, command: &str, words: &[Bytes]) -> Result<Self, Reply> {
        let mut scan = Self {
            cursor: number(&words[0]).ok_or_else(|| Reply::error("invalid cursor"))?,
            after: None,
            count: DEFAULT_COUNT,
            pattern: None,
            of_type: None,
            has_values: true,
            is_local: false,
        };
        let mut options = words[1..].iter();
        while let Some(name) = options.next() {
            if command == "HSCAN" && is(name, "NOVALUES") {
                scan.has_values = false;
                continue;
            }
            if command == "SCAN" && is(name, "LOCAL") {
                scan.is_local = true;
                continue;
            }
            let value = options.next().ok_or_else(syntax_error)?;
            if is(name, "MATCH") {
                glob::check_length(std::slice::from_ref(value)).map_err(Reply::error)?;
                scan.pattern = Some(value.clone());
            } else if is(name, "COUNT") {
                let count = number(value).and_then(|count| usize::try_from(count).ok());
                scan.count = match count.ok_or_else(not_an_integer)? {
                    0 => return Err(syntax_error()),
                    count => count.min(MAX_COUNT),
                };
            } else if command == "SCAN" && is(name, "TYPE") {
                scan.of_type = Some(value.clone());
            } else {
                let name = quoted(name);
                return Err(Reply::error(format!(
                    "{command} option is not supported: {name}"
                )));
            }
        }
        if scan.cursor != 0 {
            let unknown = "invalid cursor: it has expired or was not issued by this node; start \
                           again from 0";
            let after = shared.cursors.resume(scan.cursor);
            scan.after = Some(after.ok_or_else(|| Reply::error(unknown))?);
        }
        Ok(scan)
    }

    /// Returns the reply for a page. `items` turns a matching element into its part of the reply.
    pub(super) async fn reply<T, I: IntoIterator<Item = Bytes>>(
        &self,
        shared: &Shared,
        mut page: Page<T>,
        items: impl Fn((Bytes, T)) -> I,
    ) -> Reply {
        if let Some(pattern) = &self.pattern {
            page.keep_matching(pattern).await;
        }
        let next = page.next.as_ref();
        let next = next.map_or(0, |after| shared.cursors.insert(after, self.cursor));
        let items = page.elements.into_iter().flat_map(items).map(Reply::Bulk);
        Reply::Array(vec![
            Reply::text(next.to_string()),
            Reply::Array(items.collect()),
        ])
    }
}

/// Keys, members or fields in ascending order, each with what else the scan needs of it.
pub(super) struct Page<T> {
    pub(super) elements: Vec<(Bytes, T)>,
    /// The element after which the next page starts, or `None` on the last page.
    pub(super) next: Option<Bytes>,
}

impl<T> Page<T> {
    /// Drops the elements that do not match. The page ends early if matching would take too long.
    pub(super) async fn keep_matching(&mut self, pattern: &[u8]) {
        let mut steps = 0;
        let has_time = |(name, _): &&(Bytes, T)| {
            let is_left = steps < MAX_STEPS;
            steps += pattern.len() * name.len();
            is_left
        };
        self.truncate(self.elements.iter().take_while(has_time).count());
        let mut matcher = glob::Matcher::new(pattern);
        for element in std::mem::take(&mut self.elements) {
            if matcher.matches(&element.0).await {
                self.elements.push(element);
            }
        }
    }

    fn truncate(&mut self, count: usize) {
        if count < self.elements.len() {
            self.elements.truncate(count);
            self.next = self.elements.last().map(|(name, _)| name.clone());
        }
    }
}

pub(super) fn sscan(shared: &Arc<Shared>, arguments: &[Bytes]) -> Result<Plan, Reply> {
    collection(shared, arguments, false)
}

pub(super) fn hscan(shared: &Arc<Shared>, arguments: &[Bytes]) -> Result<Plan, Reply> {
    collection(shared, arguments, true)
}

fn collection(shared: &Arc<Shared>, arguments: &[Bytes], is_hash: bool) -> Result<Plan, Reply> {
    let command = if is_hash { "HSCAN" } else { "SSCAN" };
    let scan = Scan::parse(shared, command, &arguments[1..])?;
    let count = match scan.after {
        None => scan.count.max(SMALL_COLLECTION),
        Some(_) => scan.count,
    };
    let range = ScanRange::new(scan.after.clone(), count);
    let step = if is_hash {
        RecordStep::HashScan(range)
    } else {
        RecordStep::SetScan(range)
    };
    let shared = Arc::clone(shared);
    let ops = [(&arguments[0], Op::Collection(step))];
    Ok(Plan::with_async_reply(ops, move |mut results| async move {
        let (items, next) = match results.pop().map(|it| it.map(|found| found.collection)) {
            Some(Ok(Some(RecordReply::Page { items, next }))) => (items, next),
            Some(Err(error)) => return error,
            _ => return mismatch(),
        };
        let mut items = items.into_iter();
        let element = || Some((items.next()?, is_hash.then(|| items.next()).flatten()));
        let elements = std::iter::from_fn(element).collect();
        let mut page = Page { elements, next };
        if page.next.is_some() {
            page.truncate(scan.count);
        }
        scan.reply(&shared, page, |(name, value)| {
            std::iter::once(name).chain(value.filter(|_| scan.has_values))
        })
        .await
    }))
}

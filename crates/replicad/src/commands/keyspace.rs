//! The keys of the node asked: SCAN and DBSIZE.
//!
//! Both read the local replica only, so they may lag behind a quorum, and show no key that the node does
//! not own. A full SCAN goes through the keys in order and resumes behind the last key it returned; hence
//! a key that is there from its first call to its last is returned exactly once.

use bytes::Bytes;
use std::sync::Arc;

use super::errors::request_error;
use super::table::{Keys, READ, READ_MUCH, Spec, command};
use super::types::DataType;
use super::{Session, Shared, Started, glob, is, number, quoted};
use crate::model::store::{ScannedKey, ScannedPage};
use crate::resp::reply::Reply;

pub(super) static COMMANDS: &[Spec] = &[
    command(
        "SCAN cursor [MATCH pattern] [COUNT n] [TYPE type]",
        -2,
        READ_MUCH,
        Keys::NONE,
        "generic",
        "Iterates over the keys stored on this node, in key order.",
        scan,
    ),
    command(
        "DBSIZE",
        1,
        READ,
        Keys::NONE,
        "server",
        "Returns the number of keys stored on this node.",
        dbsize,
    ),
];

/// Steps of comparing keys with a pattern in one call, about: some hundredths of a second. The last key may go beyond it.
const MAX_STEPS: usize = 1 << 24;
/// Keys looked at by one call without `COUNT`, as in Redis.
const DEFAULT_COUNT: usize = 10;
/// Keys looked at by one call at most: `COUNT` is a hint, and a reply is built in memory.
const MAX_COUNT: usize = 1000;

struct ScanOptions {
    pattern: Option<Bytes>,
    count: usize,
    /// The only type that is wanted.
    of_type: Option<Bytes>,
}

fn scan(session: &mut Session, arguments: &[Bytes]) -> Started {
    match start_scan(session, arguments) {
        Ok(started) => started,
        Err(refused) => refused.into(),
    }
}

fn start_scan(session: &Session, arguments: &[Bytes]) -> Result<Started, Reply> {
    let cursor = number(&arguments[0]).ok_or_else(|| Reply::error("invalid cursor"))?;
    let options = scan_options(&arguments[1..])?;
    let after = match cursor {
        0 => None,
        _ => Some(session.shared.cursors.resume(cursor).ok_or_else(|| {
            Reply::error(
                "invalid cursor: it has expired or was not issued by this node; start again from 0",
            )
        })?),
    };
    let page = session.backend().scan(after, options.count);
    let shared = Arc::clone(&session.shared);
    Ok(Started::waiting(async move {
        match page.await {
            Ok(page) => scan_reply(&shared, cursor, &options, page),
            Err(error) => request_error(&error),
        }
    }))
}

fn scan_reply(shared: &Shared, cursor: u64, options: &ScanOptions, mut page: ScannedPage) -> Reply {
    if let Some(pattern) = &options.pattern {
        cut_to_steps(&mut page, pattern.len());
    }
    let next = page.next;
    let next = next.map_or(0, |after| shared.cursors.insert(&after, cursor));
    let matches = |key: &Bytes| {
        options
            .pattern
            .as_ref()
            .is_none_or(|pattern| glob::matches(pattern, key))
    };
    let is_of_type = |found: &ScannedKey| {
        let name = DataType::of(found.contents).map(|it| it.name);
        let wanted = options.of_type.as_ref();
        wanted.is_none_or(|wanted| name.is_some_and(|name| is(wanted, name)))
    };
    let found = page.keys.into_iter();
    let found = found.filter(|found| matches(&found.key) && is_of_type(found));
    let keys = found.map(|found| Reply::Bulk(found.key)).collect();
    Reply::Array(vec![Reply::text(next.to_string()), Reply::Array(keys)])
}

/// Ends a page where comparing its keys with a pattern would take too long.
fn cut_to_steps(page: &mut ScannedPage, pattern_bytes: usize) {
    let mut steps = 0;
    let has_time = |found: &&ScannedKey| {
        let is_left = steps < MAX_STEPS;
        steps += pattern_bytes * found.key.len();
        is_left
    };
    let compared = page.keys.iter().take_while(has_time).count();
    if compared < page.keys.len() {
        page.keys.truncate(compared);
        page.next = page.keys.last().map(|found| found.key.clone());
    }
}

fn scan_options(words: &[Bytes]) -> Result<ScanOptions, Reply> {
    let mut options = ScanOptions {
        pattern: None,
        count: DEFAULT_COUNT,
        of_type: None,
    };
    let (pairs, rest) = words.as_chunks::<2>();
    if !rest.is_empty() {
        return Err(Reply::error("syntax error"));
    }
    for [name, value] in pairs {
        if is(name, "match") {
            glob::check_length(std::slice::from_ref(value)).map_err(Reply::error)?;
            options.pattern = Some(value.clone());
        } else if is(name, "count") {
            let count = number(value).and_then(|count| usize::try_from(count).ok());
            options.count = match count {
                None => return Err(Reply::error("value is not an integer or out of range")),
                Some(0) => return Err(Reply::error("syntax error")),
                Some(count) => count.min(MAX_COUNT),
            };
        } else if is(name, "type") {
            options.of_type = Some(value.clone());
        } else {
            let name = quoted(name);
            return Err(Reply::error(format!(
                "SCAN option is not supported: {name}"
            )));
        }
    }
    Ok(options)
}

fn dbsize(session: &mut Session, _: &[Bytes]) -> Started {
    let (shared, under_way) = (Arc::clone(&session.shared), Arc::clone(&session.under_way));
    // The count is not asked in turn with the writes before it.
    Started::held(async move {
        under_way.idle().await;
        match shared.backend.key_count() {
            Ok(keys) => Reply::count(keys).into(),
            Err(error) => request_error(&error).into(),
        }
    })
}

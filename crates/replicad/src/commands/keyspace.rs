//! The commands for all keys: SCAN, DBSIZE, KEYS, FLUSHDB and FLUSHALL.
//!
//! DBSIZE, and SCAN with `LOCAL`, cover the connected node's replica. The others cover every
//! partition of the cluster, or fail.

use bytes::Bytes;
use std::sync::Arc;

use super::ask::Asker;
use super::ask::notice::is_notice;
use super::errors::{although, request_error};
use super::scans::{MAX_COUNT, Page, Scan};
use super::table::{Keys, READ, READ_MUCH, Removal, Spec, WRITE, command};
use super::types::DataType;
use super::{Session, Started, glob, is, keys, syntax_error};
use crate::model::store::{ConflictPolicy, KeyPage, Kinds, ScanError};
use crate::resp::reply::Reply;

pub(super) static COMMANDS: &[Spec] = &[
    command(
        "SCAN cursor [MATCH pattern] [COUNT n] [TYPE type] [LOCAL]",
        -2,
        READ_MUCH,
        Keys::NONE,
        "generic",
        "Iterates over the keys of the cluster, or with LOCAL of this node, in key order. LOCAL \
         scans of all nodes can miss a partition that moves meanwhile.",
        |session, arguments| scan(session, arguments).unwrap_or_else(Started::from),
    ),
    command(
        "DBSIZE",
        1,
        READ,
        Keys::NONE,
        "server",
        "Returns the number of keys stored on this node. An expired key counts until it is \
         removed, and a key with two types may count twice.",
        dbsize,
    ),
    command(
        "KEYS pattern",
        2,
        READ_MUCH,
        Keys::NONE,
        "generic",
        "Returns the keys that match a pattern, up to a limit.",
        |session, arguments| list(session, &arguments[0]).unwrap_or_else(Started::from),
    ),
    command(
        "FLUSHDB [ASYNC|SYNC]",
        -1,
        WRITE,
        Keys::NONE,
        "server",
        "Deletes all keys before it replies, even with ASYNC. Not atomic: a key that is written \
         meanwhile may remain.",
        |session, arguments| flush(session, "FLUSHDB", arguments).unwrap_or_else(Started::from),
    )
    .removes(Removal::Blind),
    command(
        "FLUSHALL [ASYNC|SYNC]",
        -1,
        WRITE,
        Keys::NONE,
        "server",
        "Deletes all keys. An alias of FLUSHDB.",
        |session, arguments| flush(session, "FLUSHALL", arguments).unwrap_or_else(Started::from),
    )
    .removes(Removal::Blind),
];

/// The most keys in a reply to KEYS.
pub(super) const MAX_LISTED_KEYS: usize = 100_000;

fn scan_error(error: ScanError) -> Reply {
    match error {
        ScanError::Request(error) => request_error(&error),
        ScanError::TooFewReplicas { .. } => Reply::Error(format!("NOREPLICAS {error}")),
    }
}

/// Returns a page of the cluster's keys.
async fn page(asker: &Asker, after: Option<Bytes>, count: usize) -> Result<Page<Kinds>, Reply> {
    let page = asker.shared.backend.scan_cluster(after, count, asker.level);
    resolve(asker, page.await.map_err(scan_error)?).await
}

/// Reads the keys on which the replicas disagree, and drops those that do not exist.
async fn resolve(asker: &Asker, page: KeyPage) -> Result<Page<Kinds>, Reply> {
    let mut elements = page.keys;
    elements.retain(|(key, _)| !is_notice(key));
    let disputed = elements.iter_mut().filter(|(_, kinds)| kinds.is_empty());
    let (disputed, kinds): (_, Vec<_>) = disputed.map(|(key, kinds)| (key.clone(), kinds)).unzip();
    for (read, kinds) in keys::reads(asker, disputed).zip(kinds) {
        *kinds = read.found(asker).await?.kinds;
    }
    elements.retain(|(_, kinds)| !kinds.is_empty());
    Ok(Page {
        elements,
        next: page.next,
    })
}

/// Returns the next page of a scan, from the cluster or from the local replica.
async fn scan_page(asker: &Asker, scan: &Scan) -> Result<KeyPage, ScanError> {
    let backend = &asker.shared.backend;
    let after = scan.after.clone();
    if scan.is_local {
        Ok(backend.scan(after, scan.count).await?)
    } else {
        backend.scan_cluster(after, scan.count, asker.level).await
    }
}

fn scan(session: &Session, arguments: &[Bytes]) -> Result<Started, Reply> {
    let asker = session.asker();
    let scan = Scan::parse(&asker.shared, "SCAN", arguments)?;
    Ok(alone(session, async move {
        let page = scan_page(&asker, &scan).await.map_err(scan_error)?;
        let page = resolve(&asker, page).await?;
        let of_type = |(key, kinds)| {
            let name = DataType::of(kinds).map(|it| it.name);
            let is_wanted = |wanted: &Bytes| name.is_some_and(|name| is(wanted, name));
            scan.of_type.as_ref().is_none_or(is_wanted).then_some(key)
        };
        Ok(scan.reply(&asker.shared, page, of_type).await)
    }))
}

fn dbsize(session: &mut Session, _: &[Bytes]) -> Started {
    let shared = Arc::clone(&session.shared);
    alone(session, async move {
        let count = shared.backend.key_count();
        count.map(Reply::count).map_err(|it| request_error(&it))
    })
}

/// Runs a command after all earlier commands of the connection, and before all later ones.
fn alone(
    session: &Session,
    reply: impl Future<Output = Result<Reply, Reply>> + Send + 'static,
) -> Started {
    let under_way = Arc::clone(&session.under_way);
    Started::held(async move {
        under_way.idle().await;
        reply.await.unwrap_or_else(|error| error).into()
    })
}

fn list(session: &Session, pattern: &Bytes) -> Result<Started, Reply> {
    glob::check_length(std::slice::from_ref(pattern)).map_err(Reply::error)?;
    let asker = session.asker();
    let pattern = pattern.clone();
    Ok(alone(session, async move {
        let max_bytes = asker.shared.backend.limits().max_reply_bytes;
        let mut keys = Vec::new();
        let mut bytes = 0;
        let mut after = None;
        loop {
            let mut page = page(&asker, after, MAX_COUNT).await?;
            page.keep_matching(&pattern).await;
            for (key, _) in page.elements {
                bytes += key.len();
                keys.push(Reply::Bulk(key));
            }
            if keys.len() > MAX_LISTED_KEYS || bytes > max_bytes {
                return Err(Reply::error(format!(
                    "the matching keys are over the limit of {MAX_LISTED_KEYS} keys and \
                     {max_bytes} bytes for one reply; use SCAN"
                )));
            }
            after = page.next;
            if after.is_none() {
                return Ok(Reply::Array(keys));
            }
        }
    }))
}

fn flush(session: &Session, command: &'static str, arguments: &[Bytes]) -> Result<Started, Reply> {
    match arguments {
        [] => {}
        [mode] if is(mode, "ASYNC") || is(mode, "SYNC") => {}
        _ => return Err(syntax_error()),
    }
    if !session.backend().limits().allow_flush {
        return Err(Reply::error(format!(
            "{command} is not allowed, because limits.allow_flush is false"
        )));
    }
    if session.backend().conflict() == ConflictPolicy::Caller {
        return Err(Reply::error(format!(
            "{command} cannot delete strings in a store that requires client-supplied timestamps; \
             use SCAN and R.DEL key TIMESTAMP t"
        )));
    }
    Ok(alone(session, delete_all(session.asker())))
}

async fn delete_all(asker: Asker) -> Result<Reply, Reply> {
    let mut after = None;
    let mut deleted = 0;
    loop {
        let failed = |error| match deleted {
            0 => error,
            _ => although(error, &format!("{deleted} other keys were deleted")),
        };
        let page = page(&asker, after, MAX_COUNT).await.map_err(failed)?;
        let count = page.elements.len();
        let found = page.elements.into_iter().map(|(key, _)| key);
        let deleting = keys::read_and_delete(&asker, found.collect()).await;
        if let error @ Reply::Error(_) = deleting.map_err(failed)?.await {
            return Err(failed(error));
        }
        deleted += count;
        after = page.next;
        if after.is_none() {
            return Ok(Reply::OK);
        }
    }
}

//! The keys of the connected node: SCAN, DBSIZE, KEYS, FLUSHDB and FLUSHALL.
//!
//! These commands list the local replica, which may lag behind a quorum. SCAN and DBSIZE cover the
//! keys that the node stores. The others need a node that stores every key.

use bytes::Bytes;
use std::sync::Arc;

use super::ask::Asker;
use super::errors::{self, although, request_error};
use super::scans::{MAX_COUNT, Page, Scan};
use super::table::{Keys, READ, READ_MUCH, Removal, Spec, WRITE, command};
use super::types::DataType;
use super::{Session, Shared, Started, glob, is, keys, syntax_error};
use crate::backend::Backend;
use crate::model::store::{ConflictPolicy, Kinds};
use crate::resp::reply::Reply;

pub(super) static COMMANDS: &[Spec] = &[
    command(
        "SCAN cursor [MATCH pattern] [COUNT n] [TYPE type]",
        -2,
        READ_MUCH,
        Keys::NONE,
        "generic",
        "Iterates over the keys stored on this node, in key order.",
        |session, arguments| scan(session, arguments).unwrap_or_else(Started::from),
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
        "Deletes all keys. Not atomic: each key is deleted independently.",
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

/// Requests a page of the local replica's keys.
fn page(
    shared: &Shared,
    after: Option<Bytes>,
    count: usize,
) -> impl Future<Output = Result<Page<Kinds>, Reply>> + use<> {
    let page = shared.backend.scan_kinds(after, count);
    async {
        let page = page.await.map_err(|error| request_error(&error))?;
        let (elements, next) = (page.keys, page.next);
        Ok(Page { elements, next })
    }
}

fn scan(session: &Session, arguments: &[Bytes]) -> Result<Started, Reply> {
    let shared = Arc::clone(&session.shared);
    let scan = Scan::parse(&shared, "SCAN", arguments)?;
    let page = page(&shared, scan.after.clone(), scan.count);
    Ok(Started::waiting(async move {
        let of_type = |(key, kinds)| {
            let name = DataType::of(kinds).map(|it| it.name);
            let is_wanted = |wanted: &Bytes| name.is_some_and(|name| is(wanted, name));
            scan.of_type.as_ref().is_none_or(is_wanted).then_some(key)
        };
        match page.await {
            Ok(page) => scan.reply(&shared, page, of_type).await,
            Err(error) => error,
        }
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

/// Checks that the cluster offers `command`, and that this node can list every key.
///
/// A layout change can take partitions from the node, so a command checks again after reading.
fn check_all_keys(backend: &dyn Backend, command: &str) -> Result<(), Reply> {
    errors::check_upgraded(backend, command)?;
    match backend.owns_everything() {
        true => Ok(()),
        false => Err(Reply::error(format!(
            "{command} needs a node that stores every key, but the replication factor is lower \
             than the number of nodes, or the layout is changing; use SCAN on every node"
        ))),
    }
}

fn list(session: &Session, pattern: &Bytes) -> Result<Started, Reply> {
    check_all_keys(session.backend(), "KEYS")?;
    glob::check_length(std::slice::from_ref(pattern)).map_err(Reply::error)?;
    let (shared, pattern) = (Arc::clone(&session.shared), pattern.clone());
    Ok(alone(session, async move {
        let max_bytes = shared.backend.limits().max_reply_bytes;
        let (mut keys, mut bytes, mut after) = (Vec::new(), 0, None);
        loop {
            let mut page = page(&shared, after, MAX_COUNT).await?;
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
                check_all_keys(&*shared.backend, "KEYS")?;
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
    if !session.shared.options.allow_flush {
        return Err(Reply::error(format!(
            "{command} is not allowed, because limits.allow_flush is false"
        )));
    }
    check_all_keys(session.backend(), command)?;
    if session.backend().conflict() == ConflictPolicy::Caller {
        return Err(Reply::error(format!(
            "{command} cannot delete strings in a store that requires client-supplied timestamps; \
             use SCAN and R.DEL key TIMESTAMP t"
        )));
    }
    Ok(alone(session, delete_all(session.asker(), command)))
}

async fn delete_all(asker: Asker, command: &str) -> Result<Reply, Reply> {
    let (mut after, mut deleted) = (None, 0);
    loop {
        let failed = |error| match deleted {
            0 => error,
            _ => although(error, &format!("{deleted} other keys were deleted")),
        };
        let page = page(&asker.shared, after, MAX_COUNT)
            .await
            .map_err(failed)?;
        check_all_keys(&*asker.shared.backend, command).map_err(failed)?;
        let count = page.elements.len();
        let found = page.elements.into_iter().map(|(key, _)| key);
        let deleting = keys::read_and_delete(&asker, found.collect()).await;
        if let error @ Reply::Error(_) = deleting.map_err(failed)?.await {
            return Err(failed(error));
        }
        (deleted, after) = (deleted + count, page.next);
        if after.is_none() {
            return Ok(Reply::OK);
        }
    }
}

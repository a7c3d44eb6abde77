//! Holds the [locks](crate::locks) of all keys of a command while it writes them.
//!
//! Two such commands then write their common keys in the same order.

use bytes::Bytes;
use replica::Level;
use std::collections::BTreeSet;

use super::ask::Ahead;
use super::errors::{lock_lost, request_error};
use super::table::{Removal, Spec};
use super::{Session, Started};
use crate::locks::{Claim, Sharing};
use crate::resp::reply::Reply;

/// Lock requests for several keys. The first requests have been sent.
pub(super) type Claims = Ahead<Box<dyn Iterator<Item = Result<Claim, Reply>> + Send>>;

/// Requests the locks of a command that runs without a plan, if the command needs them.
pub(super) fn claim_keys(session: &Session, spec: &Spec, keys: &[Bytes]) -> Option<Claims> {
    let counts_keys = spec.removal == Some(Removal::AfterRead);
    if session.level == Level::One || !spec.is_write() || !counts_keys && keys.len() < 2 {
        return None;
    }
    let keys: BTreeSet<Bytes> = keys.iter().cloned().collect();
    if !counts_keys && keys.len() < 2 {
        return None;
    }
    let locks = session.backend().locks().clone();
    let priority = locks.next_priority();
    let sharing = Sharing::Connection(locks.node(), session.id);
    let claims = keys.into_iter().map(move |key| {
        let claim = locks.claim(&key, priority, |_| sharing);
        claim.map_err(|error| request_error(&error))
    });
    Some(Ahead::new(Box::new(claims)))
}

/// Waits until all locks are held at once, and keeps them.
///
/// The caller must then wait for no command that may itself wait for a lock.
pub(super) async fn hold_all(claims: Claims) -> Result<Vec<Claim>, Reply> {
    keep(collect(claims).await?).await
}

/// Waits for the locks one after another. Older commands can still preempt them.
async fn collect(claims: Claims) -> Result<Vec<Claim>, Reply> {
    let mut held = Vec::new();
    for claim in claims {
        let mut claim = claim?;
        claim.held().await.map_err(|error| request_error(&error))?;
        held.push(claim);
    }
    Ok(held)
}

async fn keep(mut held: Vec<Claim>) -> Result<Vec<Claim>, Reply> {
    while !Claim::begin(&held) {
        for claim in &mut held {
            claim.held().await.map_err(|error| request_error(&error))?;
        }
    }
    Ok(held)
}

/// Waits for the locks of a command, and returns the function that continues the command once the
/// connection's earlier writes are submitted.
///
/// `start` starts the command. If the command only `reads` at first, it reads without waiting for
/// those writes, and reads again if an older command has preempted a lock since.
pub(super) async fn prepare(
    claims: Claims,
    reads: bool,
    mut start: impl FnMut() -> Started + Send + 'static,
) -> impl FnOnce() -> Started + Send {
    let held = collect(claims).await;
    let early = (reads && held.is_ok()).then(&mut start);
    move || {
        Started::try_held(async move {
            let held = held?;
            let early = early.filter(|_| Claim::begin(&held));
            let held = keep(held).await?;
            Ok(release_after(early.unwrap_or_else(start), held))
        })
    }
}

fn release_after(started: Started, held: Vec<Claim>) -> Started {
    match started {
        Started::Held(rest) => Started::held(async { release_after(rest.await, held) }),
        Started::Waiting(reply) => Started::waiting(async { release(reply.await, held).await }),
        Started::Ready(reply) => Started::waiting(release(reply, held)),
        other => other,
    }
}

async fn release(reply: Reply, held: Vec<Claim>) -> Reply {
    if matches!(reply, Reply::Error(_)) {
        return reply;
    }
    for end in Ahead::new(held.into_iter().map(Claim::end)) {
        if !end.await {
            return lock_lost(true);
        }
    }
    reply
}

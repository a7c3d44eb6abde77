//! The checks that reject a request before it starts, and the replicas that its level needs.

use super::state::Operations;
use crate::api::panics::caught;
use crate::api::{ClockKind, Command, Config, Level, Mode, Policy, Request, RequestError};
use crate::protocol::partition::clock_skew;
use crate::protocol::partition::context::Context;

/// Checks `request` at a coordinator that has `pending` other requests. Returns the size of its
/// write, in bytes.
pub(super) fn check_limits<P: Policy>(
    cx: &Context<P>,
    request: &Request<P::Write>,
    operations: &Operations,
    pending: usize,
) -> Result<usize, RequestError> {
    let config = &cx.config;
    let level = request.level;
    let size = request.command.key().len();
    let limit = config.max_key_bytes;
    if size > limit {
        return Err(RequestError::KeyTooLarge { size, limit });
    }
    let mut size = 0;
    if let Command::Write { write, .. } | Command::Execute { write, .. } = &request.command {
        size = caught::<P, _>(|| P::size(write))?;
        let limit = config.max_value_bytes;
        if size > limit && P::LIMITS_WRITE_SIZE {
            return Err(RequestError::ValueTooLarge { size, limit });
        }
    }
    if let Command::Execute { mode, .. } = request.command {
        check_execute(cx, request, mode)?;
    }
    if let Some(write) = request.command.written() {
        if request.operation.is_some() && !operations.is_enabled() {
            return Err(RequestError::OperationsForgotten);
        }
        cx.local.check_timestamp(P::timestamp_of(write))?;
        clock_skew::check(cx)?;
    }
    if config.clock == ClockKind::Lamport {
        let mut last = cx.local.clock().last();
        if cx.is_gossip() {
            // The token may come from a node that has just started.
            last = last.max(cx.now.gossip_time());
        }
        let lead = request.floor.time.0.saturating_sub(last.0);
        let limit = config.max_token_lead;
        if lead > limit {
            return Err(RequestError::TokenAhead { lead, limit });
        }
    }
    if cx.is_gossip() && level != Level::One {
        return Err(RequestError::GossipsOnly { level });
    }
    if level == Level::Linearizable {
        check_linearizable::<P>(config)?;
    }
    if level == Level::Sloppy && (config.clock != ClockKind::Caller || request.operation.is_some())
    {
        return Err(RequestError::SloppyNotOffered);
    }
    let limit = config.max_pending;
    if pending >= limit {
        return Err(RequestError::Overloaded { pending, limit });
    }
    Ok(size)
}

fn check_execute<P: Policy>(
    cx: &Context<P>,
    request: &Request<P::Write>,
    mode: Mode,
) -> Result<(), RequestError> {
    if request.operation.is_some() || request.level == Level::Sloppy {
        return Err(RequestError::ExecuteNotOffered);
    }
    if !mode.is_atomic_at(request.level) {
        return Ok(());
    }
    check_linearizable::<P>(&cx.config)?;
    if P::OFFERS_ATOMIC && !cx.is_gossip() {
        Ok(())
    } else {
        Err(RequestError::AtomicNotOffered)
    }
}

/// Checks that the store can be linearizable. The writes of a key must have a total order that
/// follows real time, and the quorums must intersect.
fn check_linearizable<P: Policy>(config: &Config) -> Result<(), RequestError> {
    if !P::BY_TIME {
        return Err(RequestError::WritesHaveNoOrder);
    }
    if config.clock == ClockKind::Caller {
        return Err(RequestError::TimestampsAreNotMoments);
    }
    let k = config.replication_factor;
    let w = config.write_quorum;
    let r = config.read_quorum;
    if r + w <= k || 2 * w <= k {
        Err(RequestError::LevelNotOffered { k, w, r })
    } else {
        Ok(())
    }
}

/// Returns how many replicas `level` requires, given the size of the read or write quorum.
pub(crate) const fn replicas_needed(config: &Config, level: Level, quorum: u32) -> usize {
    match level {
        Level::One => 1,
        Level::Quorum | Level::Linearizable | Level::Sloppy => quorum as usize,
        Level::All => config.replication_factor as usize,
    }
}

/// Rejects a request that cannot succeed because fewer than `needed` replicas are reachable.
pub(super) fn check_reachable<P: Policy>(
    cx: &Context<P>,
    needed: usize,
) -> Result<(), RequestError> {
    if cx.reachable_replicas() >= needed {
        return Ok(());
    }
    // No other replica was asked, so only this node knows of the request.
    Err(RequestError::NoMajority {
        acknowledged: 1,
        needed,
        may_take_effect: false,
    })
}

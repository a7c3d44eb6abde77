//! Sending a write to the other replicas: as the key's whole value, or as only the change of a
//! large value with concurrent writes.

use bytes::Bytes;
use crdt::causal::Dot;
use std::sync::Arc;

use super::state::Writes;
use crate::api::{NodeId, OperationId, Policy};
use crate::protocol::message::Message;
use crate::protocol::partition::context::Context;
use crate::protocol::partition::local_state::Update;

impl<P: Policy> Writes<P> {
    /// Sends a pending event to all peers, with the idempotency keys of the writes it can complete.
    pub(super) fn send_pending(&self, cx: &mut Context<P>, dot: Dot, update: &Update<P::Cell>) {
        send_to_all(cx, dot, update, &self.pending.operations_completed_by(dot));
    }
}

/// Sends a write that needs no acknowledgement.
pub(super) fn broadcast<P: Policy>(cx: &mut Context<P>, dot: Dot, update: &Update<P::Cell>) {
    if update.requires.is_some() && !cx.is_gossip() {
        return send_to_all(cx, dot, update, &[]);
    }
    cx.counters.deltas_sent += u64::from(update.requires.is_some());
    for peer in cx.broadcast_targets() {
        if cx.is_paused(peer) {
            continue;
        }
        if update.requires.is_some() {
            send(cx, peer, dot, update, Vec::new());
        } else {
            let listing = Arc::clone(&update.listing);
            cx.send(peer, Message::Repair { listing });
        }
    }
}

/// Sends a write to all peers, except the paused ones if the others suffice for a quorum. A
/// retransmission goes to those too.
pub(super) fn send_to_all<P: Policy>(
    cx: &mut Context<P>,
    dot: Dot,
    update: &Update<P::Cell>,
    operations: &[(OperationId, Dot)],
) {
    cx.counters.deltas_sent += u64::from(update.requires.is_some());
    let is_willing = |peer: &NodeId| !cx.is_paused(*peer) && cx.peers().is_responsive(*peer);
    let skips_paused = !cx.paused.is_empty()
        && (cx.is_gossip()
            || cx.peers().all().filter(is_willing).count() + 1 >= cx.config.write_quorum as usize);
    for peer in cx.peers().all() {
        if !(skips_paused && cx.is_paused(peer)) {
            send(cx, peer, dot, update, operations.to_vec());
        }
    }
}

pub(super) fn send<P: Policy>(
    cx: &mut Context<P>,
    to: NodeId,
    dot: Dot,
    update: &Update<P::Cell>,
    operations: Vec<(OperationId, Dot)>,
) {
    let listing = Arc::clone(&update.listing);
    let message = match update.requires.clone() {
        Some(requires) => Message::Delta {
            dot,
            requires,
            listing,
            operations,
        },
        None => Message::Write {
            dot,
            listing,
            operations,
        },
    };
    cx.send(to, message);
}

/// Returns the current state of `key`, which includes the event `dot`.
pub(super) fn whole_value<P: Policy>(cx: &Context<P>, key: &Bytes, dot: Dot) -> Update<P::Cell> {
    let replica = cx.local.replica();
    // Another writer's event may be known only for this key, or may be lost.
    let written = (dot.replica == replica.id()).then(|| replica.list_written(key.clone(), dot));
    Update::whole(
        written
            .flatten()
            .unwrap_or_else(|| replica.list_known(key.clone())),
    )
}

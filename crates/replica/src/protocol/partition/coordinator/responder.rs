//! A serving replica's replies to the reads and writes of other coordinators.

use bytes::Bytes;
use crdt::Dot;
use std::sync::Arc;

use super::{Context, Coordinator};
use crate::protocol::message::Message;
use crate::{NodeId, OperationId, Policy, Verdict};

/// The fields of a [`Message::Read`].
pub(crate) struct Query {
    pub(crate) read: u64,
    pub(crate) key: Bytes,
    /// The digest of the key's live events at the coordinator.
    pub(crate) held: u128,
    pub(crate) with_knowledge: bool,
    pub(crate) operation: Option<OperationId>,
}

impl<P: Policy> Coordinator<P> {
    /// Replies with the local state of a key. Omits the state if the coordinator has the same.
    pub(crate) fn answer_read(&mut self, cx: &mut Context<P>, from: NodeId, query: Query) {
        let Query { read, key, .. } = query;
        let mut operation = None;
        if let Some(id) = query.operation {
            operation = self.report_operation(cx, from, id);
            if operation.is_none() {
                return;
            }
        }
        let listing = match query.with_knowledge {
            true => Some(cx.local.replica().list_known(key)),
            false if cx.local.live_digest(&key) == query.held => None,
            false => Some(cx.local.replica().list_key(key)),
        };
        let answer = Message::ReadAnswer {
            read,
            listing: listing.map(Arc::new),
            operation,
        };
        cx.send(from, answer);
    }
}

/// Tells the coordinator `from` whether its event `dot` took effect here or lost to another.
///
/// If a later event of the same writer has replaced `dot`, the acknowledgement names that event. An
/// event that has lost stays superseded even after the winner has been purged.
pub(crate) fn answer_write<P: Policy>(
    cx: &mut Context<P>,
    from: NodeId,
    dot: Dot,
    verdict: Verdict,
) {
    let answer = match verdict {
        Verdict::Holds(held) => Message::Acknowledged { dot, held },
        Verdict::Lost(winner) => {
            cx.counters.superseded_answers += 1;
            let time = winner.unwrap_or_default().max(cx.local.clock().last());
            Message::Superseded { dot, time }
        }
    };
    cx.send(from, answer);
}

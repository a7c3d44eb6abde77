//! How far reads at level `One` are behind what clients were told.

use bytes::Bytes;
use crdt::Timestamp;
use crdt::causal::{Dot, Knows as _};
use std::collections::BTreeMap;

use crate::sim::oracle::Simulated;
use replica_proto::api::{Level, NodeId, Outcome, Request};

/// The staleness of one read at level `One`, with or without a session.
///
/// A read has *missed* a write to its key if all of the following hold:
///
/// - The write was acknowledged, at any level, before the read was invoked.
/// - The read's causal context does not contain the write's dot.
/// - In a last-writer-wins store, the read did not return a newer write instead.
#[doc(alias = "staleness")]
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub struct Lag {
    /// The time from the acknowledgement of the earliest missed write to the invocation of the
    /// read, in virtual milliseconds. It is 0 if the read missed no write.
    pub ms: u64,
    /// Number of acknowledged writes that the read missed.
    pub writes: u64,
}

/// A request that has not been answered.
#[derive(Debug)]
pub(super) struct Asked {
    pub(super) node: NodeId,
    pub(super) key: Bytes,
    at_ms: u64,
    /// How many writes of the key were acknowledged before; of a read at level `One` only.
    acknowledged: Option<usize>,
}

/// The writes that were acknowledged, and how far behind them reads were.
#[derive(Debug, Default)]
pub(super) struct Lags {
    acknowledged: BTreeMap<Bytes, Vec<Acknowledged>>,
    /// The lag of each completed read at level `One`.
    pub(super) measured: Vec<Lag>,
}

#[derive(Debug)]
struct Acknowledged {
    event: Dot,
    timestamp: Timestamp,
    at_ms: u64,
}

impl Lags {
    /// A request is made.
    pub(super) fn ask<W>(&self, node: NodeId, request: &Request<W>, at_ms: u64) -> Asked {
        let key = request.command.key().clone();
        let is_measured = !request.command.is_write() && request.level == Level::One;
        let acknowledged = || self.acknowledged.get(&key).map_or(0, Vec::len);
        let acknowledged = is_measured.then(acknowledged);
        Asked {
            node,
            key,
            at_ms,
            acknowledged,
        }
    }

    /// A request is answered.
    pub(super) fn note<P: Simulated>(
        &mut self,
        asked: Asked,
        outcome: &Outcome<P::Cell>,
        at_ms: u64,
    ) {
        match outcome {
            Outcome::Written {
                event: Some(event),
                timestamp,
                ..
            } => {
                self.acknowledged
                    .entry(asked.key)
                    .or_default()
                    .push(Acknowledged {
                        event: *event,
                        timestamp: *timestamp,
                        at_ms,
                    });
            }
            Outcome::Read { cell, seen, .. } => {
                let Some(before) = asked.acknowledged else {
                    return;
                };
                let read = P::time_of(cell);
                let is_missed = |write: &&Acknowledged| {
                    !seen.context.knows(write.event)
                        && read.is_none_or(|read| write.timestamp >= read)
                };
                let acknowledged = self.acknowledged.get(&asked.key).into_iter().flatten();
                let mut missed = acknowledged.take(before).filter(is_missed).peekable();
                let first_ms = missed.peek().map(|write| write.at_ms);
                self.measured.push(Lag {
                    ms: first_ms.map_or(0, |first| asked.at_ms - first),
                    writes: missed.count() as u64,
                });
            }
            _ => {}
        }
    }
}

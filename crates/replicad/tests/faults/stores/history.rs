//! The record of all requests to one cluster, and of the faults that weaken its guarantees.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Instant;

use super::messages::{Action, Id, Reply, Request};

#[derive(Debug, Default)]
pub(super) struct History {
    pub(super) records: BTreeMap<Id, Record>,
    pub(super) disk_loss: Option<DiskLoss>,
    pub(super) partition: Option<Partition>,
    /// Whether a node has restarted with its data, and has thereby lost its hints.
    pub(super) has_restart: bool,
}

#[derive(Debug)]
pub(super) struct DiskLoss {
    pub(super) node: u32,
    /// From the last time when all replicas were equal, until the process had ended.
    pub(super) unreplicated: Range<Instant>,
}

#[derive(Debug)]
pub(super) struct Partition {
    pub(super) side: Vec<u32>,
    /// No packet crossed during this time.
    pub(super) during: Range<Instant>,
}

#[derive(Debug, Clone)]
pub(super) struct Record {
    pub(super) id: Id,
    pub(super) node: u32,
    pub(super) request: Request,
    /// The session that has sent the request and has received its reply.
    pub(super) session: Option<u64>,
    pub(super) invoked: Instant,
    pub(super) reply: Option<(Instant, Reply)>,
}

impl Record {
    /// Returns the time at which the request has succeeded.
    pub(super) const fn succeeded(&self) -> Option<Instant> {
        match self.reply {
            Some((time, Reply::Done { .. })) => Some(time),
            _ => None,
        }
    }

    /// Returns whether the request is a write that has taken effect, or still may.
    pub(super) fn may_write(&self) -> bool {
        let is_refused = matches!(
            self.reply,
            Some((_, Reply::Failed { may_take_effect, .. })) if !may_take_effect
        );
        self.request.action != Action::Get && !is_refused
    }

    /// Returns the values that a successful get has found.
    pub(super) fn found(&self) -> Option<&[Id]> {
        match &self.reply {
            Some((_, Reply::Done { values, .. })) if self.request.action == Action::Get => {
                Some(values)
            }
            _ => None,
        }
    }

    /// Returns why the request has not succeeded.
    pub(super) fn error(&self) -> Option<&str> {
        match &self.reply {
            None => Some("no reply"),
            Some((_, Reply::Failed { error, .. })) => Some(error),
            Some(_) => None,
        }
    }
}

/// Counts the failed requests by their error, without the numbers in it.
pub(super) fn errors(records: &[Record]) -> BTreeMap<String, usize> {
    let mut counts = BTreeMap::new();
    for error in records.iter().filter_map(Record::error) {
        let parts = error
            .split(char::is_numeric)
            .filter(|part| !part.is_empty());
        let kind = parts.collect::<Vec<_>>().join("N");
        *counts.entry(kind.trim().to_owned()).or_default() += 1;
    }
    counts
}

//! A queue (a *line*) for each connection whose earlier request is delayed by flow control.
//!
//! A keyspace may start a small request ahead of a large one, and knows nothing of the other
//! keyspace. A connection's later requests therefore wait here, which keeps them in order. Their
//! default timeouts start when they leave, so a client that sends too fast is slowed down and not
//! refused. The connection's limits on commands and bytes in flight bound a line.

use replica::api::RequestId;
use std::collections::{BTreeMap, VecDeque};

use super::requests::Job;

#[derive(Debug, Default)]
pub(super) struct Lines(BTreeMap<usize, Line>);

#[derive(Debug)]
struct Line {
    /// The latest request that was passed to a keyspace.
    first: RequestId,
    behind: VecDeque<Waiting>,
}

#[derive(Debug)]
pub(super) struct Waiting {
    pub(super) id: RequestId,
    pub(super) job: Job,
    pub(super) since_ms: u64,
}

impl Lines {
    pub(super) fn contains(&self, connection: usize) -> bool {
        self.0.contains_key(&connection)
    }

    /// Records that the request `first` of a connection is delayed by flow control.
    pub(super) fn open(&mut self, connection: usize, first: RequestId) {
        let behind = VecDeque::new();
        self.0
            .entry(connection)
            .or_insert(Line { first, behind })
            .first = first;
    }

    /// Appends a request to the open line of its connection.
    pub(super) fn push(&mut self, connection: usize, waiting: Waiting) {
        let line = self.0.get_mut(&connection);
        line.expect("the line is open").behind.push_back(waiting);
    }

    pub(super) fn connections(&self) -> Vec<usize> {
        self.0.keys().copied().collect()
    }

    /// Takes the next request of a connection, unless the previous one `is_queued`. Closes the line
    /// if it is empty.
    pub(super) fn next(
        &mut self,
        connection: usize,
        is_queued: impl FnOnce(RequestId) -> bool,
    ) -> Option<Waiting> {
        let line = self
            .0
            .get_mut(&connection)
            .filter(|line| !is_queued(line.first))?;
        let next = line.behind.pop_front();
        if next.is_none() {
            self.0.remove(&connection);
        }
        next
    }
}

//! The guarantees of keys that hold unique *elements*: the members of a set, the increments of a
//! counter, the batches of a table, or the value of a register.
//!
//! A request *sees* an earlier one that succeeded if both use a quorum or both are in one session.
//! The rules report only what the replies prove.

use std::collections::BTreeSet;

use super::clients::Record;
use super::tables::Pages;
use replica_proto::api::Level;

/// The deadline of a value that does not expire.
pub(super) const NEVER: u64 = u64::MAX;

/// What a request does to the elements of a key.
#[derive(Debug, Default)]
pub(in crate::sim) struct Effect {
    pub(super) adds: Vec<u64>,
    pub(super) removes: Vec<u64>,
    /// Whether the request removes all elements that it sees.
    pub(super) clears: bool,
    pub(super) deadline_ms: Option<u64>,
    /// Whether the request writes without reading its level's replicas first.
    pub(super) is_blind: bool,
    /// The result of a read.
    pub(super) found: Option<Found>,
    /// The progress of a read that needs several requests.
    pub(super) pages: Option<Pages>,
}

/// The elements that a read has returned.
#[derive(Debug, Default)]
pub(super) struct Found {
    pub(super) whole: BTreeSet<u64>,
    /// The elements of which only some pages have a part.
    pub(super) partial: BTreeSet<u64>,
}

type Request = Record<Effect>;

impl Effect {
    pub(super) fn set_found(&mut self, elements: impl IntoIterator<Item = u64>) {
        self.found.get_or_insert_default().whole = elements.into_iter().collect();
    }

    fn covers(&self, element: u64) -> bool {
        self.removes.contains(&element) || (self.clears && !self.adds.contains(&element))
    }
}

impl Request {
    fn precedes(&self, later: &Self) -> bool {
        self.completed.is_some_and(|at| at < later.invoked)
    }

    fn precedes_in_session(&self, later: &Self) -> bool {
        self.precedes(later) && self.session.is_some() && self.session == later.session
    }

    fn precedes_at_quorum(&self, later: &Self) -> bool {
        let uses_quorums = self.level != Level::One && later.level != Level::One;
        self.precedes(later) && uses_quorums && !later.action.is_blind
    }

    fn is_seen_by(&self, later: &Self) -> bool {
        self.precedes_at_quorum(later) || self.precedes_in_session(later)
    }
}

/// Judges the requests to one key.
pub(super) struct Rules<'a> {
    requests: &'a [&'a Request],
    /// The requests that have changed the key or may have done so.
    writes: Vec<&'a Request>,
}

impl<'a> Rules<'a> {
    pub(super) fn new(requests: &'a [&'a Request]) -> Self {
        let writes = requests.iter().copied().filter(|r| r.may_take_effect);
        let writes = writes.collect();
        Self { requests, writes }
    }

    /// Returns the violations of an observed-remove collection.
    pub(super) fn of_collection(&self) -> Vec<String> {
        let mut violations = self.wrongly_present();
        for (read, found) in self.reads() {
            let missing = self.additions().filter(|(e, _)| !found.whole.contains(e));
            for (element, add) in missing {
                let mut removals = self.writes.iter().filter(|w| w.action.covers(element));
                if self.has_seen(read, element, add)
                    && !removals.any(|removal| !removal.precedes(add) && !read.precedes(removal))
                    && !self.may_have_expired_in_collection(add, read)
                {
                    violations.push(format!("{element} is lost: {read} follows {add}"));
                }
            }
        }
        violations
    }

    /// Returns the violations of a last-writer-wins register whose clients have no sessions.
    pub(super) fn of_register(&self) -> Vec<String> {
        let mut violations = self.wrongly_present();
        for (read, _) in self.reads().filter(|(_, found)| found.whole.is_empty()) {
            let overwrites = self.writes.iter().filter(|write| write.action.clears);
            let seen: Vec<_> = overwrites.clone().filter(|w| w.is_seen_by(read)).collect();
            let mut candidates = overwrites.filter(|write| {
                !read.precedes(write) && !seen.iter().any(|later| write.is_seen_by(later))
            });
            let is_absent = |write: &&Request| {
                write.action.adds.is_empty() || self.may_have_expired_in_register(write, read)
            };
            if let Some(last) = seen.last()
                && !candidates.any(is_absent)
            {
                violations.push(format!("the value is lost: {read} follows {last}"));
            }
        }
        violations
    }

    /// Returns the elements that a read has found although they were never added, or were removed.
    fn wrongly_present(&self) -> Vec<String> {
        let mut violations = Vec::new();
        for (read, found) in self.reads() {
            for element in found.whole.union(&found.partial).copied() {
                let add = self.additions().find(|(added, _)| *added == element);
                let Some((_, add)) = add.filter(|(_, add)| !read.precedes(add)) else {
                    violations.push(format!("{element} was never added: {read}"));
                    continue;
                };
                let mut removals = self.writes.iter().filter(|w| w.action.covers(element));
                let seen = removals.find(|w| w.is_seen_by(read) && self.has_seen(w, element, add));
                violations.extend(seen.map(|w| format!("{element} returns: {read} follows {w}")));
            }
        }
        violations
    }

    fn reads(&self) -> impl Iterator<Item = (&'a Request, &'a Found)> + use<'a> {
        let completed = self.requests.iter().filter(|r| r.completed.is_some());
        completed.filter_map(|read| Some((*read, read.action.found.as_ref()?)))
    }

    fn additions(&self) -> impl Iterator<Item = (u64, &'a Request)> + '_ {
        let writes = self.writes.iter().copied();
        writes.flat_map(|add| add.action.adds.iter().map(move |element| (*element, add)))
    }

    /// Returns whether `request` sees the addition `add`, or follows a read of its element.
    fn has_seen(&self, request: &Request, element: u64, add: &Request) -> bool {
        let mut earlier = self
            .reads()
            .filter(|(read, _)| read.precedes_in_session(request));
        add.is_seen_by(request) || earlier.any(|(_, found)| found.whole.contains(&element))
    }

    /// Iterates over the requests that set a deadline which some clock reached before `read` ended.
    fn passed(&self, read: &'a Request) -> impl Iterator<Item = (&'a Request, u64)> + '_ {
        let writes = self.writes.iter().filter(|write| !read.precedes(write));
        let deadlines = writes.filter_map(|write| Some((*write, write.action.deadline_ms?)));
        deadlines.filter(|(_, deadline_ms)| *deadline_ms <= read.latest_ms)
    }

    /// Iterates over the requests that replaced the deadline of `source` before any clock reached it.
    fn extensions(&self, source: &Request, deadline_ms: u64) -> impl Iterator<Item = &Request> {
        self.writes.iter().copied().filter(move |write| {
            write.action.deadline_ms.is_some()
                && source.precedes_at_quorum(write)
                && write.latest_ms < deadline_ms
        })
    }

    fn may_have_expired_in_register(&self, put: &Request, read: &'a Request) -> bool {
        self.passed(read).any(|(source, deadline_ms)| {
            let amends = source.action.adds.is_empty() && !source.precedes(put);
            let mut extensions = self.extensions(source, deadline_ms);
            (amends || source.invoked == put.invoked)
                && !extensions.any(|later| later.action.adds.is_empty() && put.is_seen_by(later))
        })
    }

    fn may_have_expired_in_collection(&self, add: &Request, read: &'a Request) -> bool {
        self.passed(read).any(|(source, deadline_ms)| {
            // A request that misses the extension applies the old deadline.
            let is_missed = |extension: &Request| {
                let writes = self.writes.iter().copied().chain([read]);
                let mut late = writes.filter(|other| other.latest_ms >= deadline_ms);
                late.any(|other| !read.precedes(other) && !extension.precedes_at_quorum(other))
            };
            let is_later = source.precedes_at_quorum(add) && add.earliest_ms >= deadline_ms;
            !is_later && self.extensions(source, deadline_ms).all(is_missed)
        })
    }
}

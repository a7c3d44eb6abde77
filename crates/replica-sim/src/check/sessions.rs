//! Checks session guarantees and causal consistency in the history of a last-writer-wins store.
//!
//! The first four guarantees are from Terry et al., *Session guarantees for weakly consistent
//! replicated data* (1994). Each applies within one session, and carries over to a session that
//! imports its token. The fifth applies when one session reads another session's write.
//!
//! - [Read your writes](Guarantee::ReadYourWrites): a read returns the session's last completed
//!   write to the key, or a later version.
//! - [Monotonic reads](Guarantee::MonotonicReads): a read returns the version that the session read
//!   before, or a later version.
//! - [Monotonic writes](Guarantee::MonotonicWrites): a write wins over the session's earlier writes
//!   to the key.
//! - [Writes follow reads](Guarantee::WritesFollowReads): a write wins over the versions of the key
//!   that the session has read.
//! - [Causality](Guarantee::Causality): a session that reads a write also observes everything that
//!   the writer's session had read or written before that write, for all keys.
//!
//! The checker considers only [`Call::Write`] and [`Call::Read`]. It orders versions as
//! last-writer-wins does: by timestamp, then by value, then by dot. Every key is initially absent.
//!
//! A read may return neither a value nor a version, because the store may have purged the
//! tombstone. The checker treats such a read as observing the latest delete that could have
//! happened. The values that the session had seen until then count as deleted and must not
//! reappear.
//!
//! A write that was reissued with a higher timestamp has the version that was reported to the
//! client. A read may have observed that write under an earlier version. A write with an unknown
//! outcome places no constraint on its session, and may be read at any time.

#![doc(alias("session guarantees", "causal consistency"))]

use bytes::Bytes;
use crdt::store::LwwEntry;
use std::collections::BTreeMap;
use std::fmt;

use super::{Call, HandOver, History, Operation, OperationId, SessionId, Violations, Witness};

/// A consistency guarantee that a session can rely on.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Guarantee {
    /// A read observes the session's own earlier writes.
    ReadYourWrites,
    /// A read never returns an older version than an earlier read in the session did.
    MonotonicReads,
    /// A write wins over the session's earlier writes to the same key.
    MonotonicWrites,
    /// A write wins over the versions of the key that the session has read.
    WritesFollowReads,
    /// A session that observes a write also observes everything that the writer had observed.
    Causality,
}

impl Guarantee {
    /// All five guarantees.
    pub const ALL: [Self; 5] = [
        Self::ReadYourWrites,
        Self::MonotonicReads,
        Self::MonotonicWrites,
        Self::WritesFollowReads,
        Self::Causality,
    ];
}

/// An anomaly that the session checker found in a history.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum Violation {
    /// An operation violated a session guarantee.
    Broken {
        /// The guarantee that was violated.
        guarantee: Guarantee,
        /// The operation whose version `later` was required to observe or to overwrite.
        earlier: Witness,
        /// The operation that violated the guarantee.
        later: Witness,
    },
    /// A read returned a value or version that matches no write invoked before the read completed.
    NeverWritten {
        /// The offending read.
        read: Witness,
    },
    /// Two different writes have the same version.
    SameVersion {
        /// One of the two writes.
        first: Witness,
        /// The other write with the same version.
        second: Witness,
    },
}

/// Checks `history` against every [`Guarantee`]: read your writes, monotonic reads, monotonic
/// writes, writes follow reads, and causality.
///
/// # Errors
/// Returns every violation found.
pub fn check(history: &History) -> Result<(), Violations<Violation>> {
    check_only(history, &Guarantee::ALL)
}

/// Checks `history` against the listed `guarantees` only.
///
/// Reads of values that were never written, and writes that share a version, are always reported.
///
/// # Errors
/// Returns every violation found.
pub fn check_only(
    history: &History,
    guarantees: &[Guarantee],
) -> Result<(), Violations<Violation>> {
    let mut checker = Checker::new(history, guarantees);
    for moment in moments(history) {
        checker.pass(moment);
    }
    Violations::none_in(checker.found)
}

type Entry = LwwEntry<Bytes>;

/// Something that happens.
#[derive(Debug, Clone, Copy)]
enum Moment<'a> {
    Completed(OperationId, &'a Operation),
    Given(usize, &'a HandOver),
    Taken(usize, &'a HandOver),
    Invoked(OperationId, &'a Operation),
}

/// All that happens, in order. At equal times a session's completions come before its next invocations.
fn moments(history: &History) -> impl Iterator<Item = Moment<'_>> {
    let mut moments = Vec::new();
    for (id, operation) in history.operations() {
        moments.push(((operation.invoked, 3), Moment::Invoked(id, operation)));
        if let Some(completed) = operation.completed {
            let rank = if completed > operation.invoked { 0 } else { 3 };
            moments.push(((completed, rank), Moment::Completed(id, operation)));
        }
    }
    for (i, hand_over) in history.hand_overs().iter().enumerate() {
        moments.push(((hand_over.given, 1), Moment::Given(i, hand_over)));
        moments.push(((hand_over.taken, 2), Moment::Taken(i, hand_over)));
    }
    // The sort is stable, so an instant operation is invoked before it completes.
    moments.sort_by_key(|(place, _)| *place);
    moments.into_iter().map(|(_, moment)| moment)
}

/// How a session has come to know a version.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Source {
    Wrote,
    Read,
    /// What it has read had seen it.
    Inherited,
}

impl Source {
    /// The guarantee by which an operation comes after what is known in this way.
    const fn binds(self, operation: &Operation) -> Guarantee {
        match (self, &operation.call) {
            (Self::Wrote, Call::Write { .. }) => Guarantee::MonotonicWrites,
            (Self::Wrote, _) => Guarantee::ReadYourWrites,
            (Self::Read, Call::Write { .. }) => Guarantee::WritesFollowReads,
            (Self::Read, _) => Guarantee::MonotonicReads,
            (Self::Inherited, _) => Guarantee::Causality,
        }
    }
}

/// A version that a session knows of.
#[derive(Debug, Clone)]
struct Known {
    entry: Entry,
    /// Whether it is known to have been deleted, by whichever delete.
    is_deleted: bool,
    /// The operation that showed it.
    shown_by: OperationId,
}

impl Known {
    const fn new(entry: Entry, shown_by: OperationId) -> Self {
        Self {
            entry,
            is_deleted: false,
            shown_by,
        }
    }

    /// Whether it says more than another.
    fn is_beyond(&self, other: &Self) -> bool {
        let adds_delete = self.is_deleted && !other.is_deleted;
        self.entry.wins_over(&other.entry) || (adds_delete && self.entry == other.entry)
    }

    /// Whether a read that comes after it may return this.
    fn allows(&self, read: &Entry) -> bool {
        if self.is_deleted {
            read.wins_over(&self.entry)
        } else {
            !self.entry.wins_over(read)
        }
    }
}

/// What a session has seen: of each key and source the latest version.
/// Cloning is cheap, as every operation keeps the knowledge with which it was invoked.
#[derive(Debug, Clone, Default)]
struct Knowledge {
    latest: im::OrdMap<(Bytes, Source), Known>,
}

impl Knowledge {
    fn note(&mut self, key: &Bytes, source: Source, seen: Known) {
        let at = (key.clone(), source);
        let known = self.latest.get(&at);
        if known.is_none_or(|known| seen.is_beyond(known)) {
            self.latest.insert(at, seen);
        }
    }

    fn take_over(&mut self, other: &Self) {
        for ((key, source), known) in &other.latest {
            self.note(key, *source, known.clone());
        }
    }

    fn inherit(&mut self, other: &Self) {
        for ((key, _), known) in &other.latest {
            self.note(key, Source::Inherited, known.clone());
        }
    }

    fn of<'a>(&'a self, key: &Bytes) -> impl Iterator<Item = (Source, &'a Known)> {
        let sources = [Source::Wrote, Source::Read, Source::Inherited];
        let places = sources.map(|source| (key.clone(), source)).into_iter();
        places.filter_map(|at| Some((at.1, self.latest.get(&at)?)))
    }
}

struct Checker<'a> {
    history: &'a History,
    /// What the store promises.
    guarantees: &'a [Guarantee],
    writes: BTreeMap<&'a Bytes, Vec<(OperationId, &'a Operation)>>,
    sessions: BTreeMap<SessionId, Knowledge>,
    /// What its session knew when an operation was invoked.
    before: BTreeMap<OperationId, Knowledge>,
    tokens: BTreeMap<usize, Knowledge>,
    found: Vec<Violation>,
}

impl<'a> Checker<'a> {
    fn new(history: &'a History, guarantees: &'a [Guarantee]) -> Self {
        let mut writes: BTreeMap<&Bytes, Vec<(OperationId, &Operation)>> = BTreeMap::new();
        for (id, operation) in history.operations() {
            if matches!(operation.call, Call::Write { .. }) {
                writes
                    .entry(&operation.key)
                    .or_default()
                    .push((id, operation));
            }
        }
        let mut checker = Self {
            history,
            guarantees,
            writes,
            sessions: BTreeMap::new(),
            before: BTreeMap::new(),
            tokens: BTreeMap::new(),
            found: Vec::new(),
        };
        checker.check_versions();
        checker
    }

    /// No two writes have one version.
    fn check_versions(&mut self) {
        let mut seen = BTreeMap::new();
        for (id, operation) in self.writes.values().flatten() {
            let Some(entry) = entry_of(operation) else {
                continue;
            };
            if let Some(first) = seen.insert((entry.timestamp, entry.dot), *id) {
                self.found.push(Violation::SameVersion {
                    first: self.witness(first),
                    second: self.witness(*id),
                });
            }
        }
    }

    fn pass(&mut self, moment: Moment<'a>) {
        match moment {
            Moment::Invoked(id, operation) => {
                let known = self.sessions.entry(operation.session).or_default();
                self.before.insert(id, known.clone());
            }
            Moment::Completed(id, operation) => match &operation.call {
                Call::Write { .. } => self.write_completed(id, operation),
                Call::Read { .. } => self.read_completed(id, operation),
                _ => {}
            },
            Moment::Given(token, hand_over) => {
                let known = self.sessions.entry(hand_over.from).or_default();
                self.tokens.insert(token, known.clone());
            }
            Moment::Taken(token, hand_over) => {
                let known = self.sessions.entry(hand_over.to).or_default();
                if let Some(token) = self.tokens.get(&token) {
                    known.take_over(token);
                }
            }
        }
    }

    fn write_completed(&mut self, id: OperationId, write: &Operation) {
        let Some(entry) = entry_of(write) else {
            return;
        };
        self.demand(id, write, |earlier| entry.wins_over(&earlier.entry));
        let known = self.sessions.entry(write.session).or_default();
        known.note(&write.key, Source::Wrote, Known::new(entry, id));
    }

    fn read_completed(&mut self, id: OperationId, read: &Operation) {
        let Call::Read { value, version } = &read.call else {
            return;
        };
        if value.is_none() && version.is_none() {
            return self.absent_read(id, read);
        }
        let entry = entry_of(read);
        let sources = self.sources(read, value, entry.as_ref());
        if sources.is_empty() {
            let read = self.witness(id);
            return self.found.push(Violation::NeverWritten { read });
        }
        // A value without its version says no more than that somebody wrote it.
        let Some(entry) = entry else { return };
        self.demand(id, read, |earlier| earlier.allows(&entry));
        let known = self.sessions.entry(read.session).or_default();
        known.note(&read.key, Source::Read, Known::new(entry, id));
        // With several writes that it may have been, nothing is certain of what came before.
        if let [source] = sources[..]
            && let Some(before) = self.before.get(&source)
        {
            known.inherit(before);
        }
    }

    /// Iterates over the writes to the key of `read` that were invoked before it completed.
    fn writes_before(
        &self,
        read: &Operation,
    ) -> impl Iterator<Item = &(OperationId, &'a Operation)> {
        let writes = self.writes.get(&read.key).into_iter().flatten();
        writes.filter(move |(_, write)| Some(write.invoked) <= read.completed)
    }

    /// The writes that a read may have seen: the one with its version, or else those of its value that may
    /// have had that version before they were minted again.
    fn sources(
        &self,
        read: &Operation,
        value: &Option<Bytes>,
        entry: Option<&Entry>,
    ) -> Vec<OperationId> {
        let mut same_value = Vec::new();
        for (id, write) in self.writes_before(read) {
            let written = entry_of(write);
            let (Some(entry), Some(written)) = (entry, written) else {
                if matches!(&write.call, Call::Write { value: v, .. } if v == value) {
                    same_value.push(*id);
                }
                continue;
            };
            if written.dot == entry.dot && written.timestamp == entry.timestamp {
                return Vec::from_iter((written.value == entry.value).then_some(*id));
            }
            if written.value == entry.value && written.wins_over(entry) {
                same_value.push(*id);
            }
        }
        same_value
    }

    /// A read of nothing: right if some delete may have been later than all that the session knew. What the read had
    /// to come after has then been deleted, and the session has seen that.
    fn absent_read(&mut self, id: OperationId, read: &Operation) {
        let deletes: Vec<Option<Entry>> = self
            .writes_before(read)
            .filter(|(_, write)| matches!(write.call, Call::Write { value: None, .. }))
            .map(|(_, write)| entry_of(write))
            .collect();
        let is_explained = |earlier: &Known| {
            let is_later = |delete: &Option<Entry>| {
                let delete = delete.as_ref();
                delete.is_none_or(|delete| !earlier.entry.wins_over(delete))
            };
            deletes.iter().any(is_later)
        };
        self.demand(id, read, is_explained);
        let before = self.before.get(&id);
        let before = before.into_iter().flat_map(|known| known.of(&read.key));
        let deleted = before.filter(|(source, earlier)| {
            let is_promised = self.guarantees.contains(&source.binds(read));
            is_promised && earlier.entry.value.is_some() && is_explained(earlier)
        });
        let known = self.sessions.entry(read.session).or_default();
        for (_, earlier) in deleted {
            let deleted = Known {
                is_deleted: true,
                shown_by: id,
                ..earlier.clone()
            };
            known.note(&read.key, Source::Read, deleted);
        }
    }

    /// Demands something of every version of the key that the session knew when it invoked the operation.
    fn demand(&mut self, id: OperationId, operation: &Operation, holds: impl Fn(&Known) -> bool) {
        let Some(known) = self.before.get(&id) else {
            return;
        };
        let known: Vec<(Source, &Known)> = known.of(&operation.key).collect();
        // What was inherited adds nothing to something later that the session itself has seen.
        let is_implied = |source, inherited: &Known| {
            let mut own = known.iter().filter(|(s, _)| *s != Source::Inherited);
            source == Source::Inherited && own.any(|(_, own)| !inherited.is_beyond(own))
        };
        for &(source, earlier) in &known {
            let guarantee = source.binds(operation);
            if self.guarantees.contains(&guarantee)
                && !holds(earlier)
                && !is_implied(source, earlier)
            {
                self.found.push(Violation::Broken {
                    guarantee,
                    earlier: self.witness(earlier.shown_by),
                    later: self.witness(id),
                });
            }
        }
    }

    fn witness(&self, id: OperationId) -> Witness {
        self.history.witness(id).expect("it came from the history")
    }
}

/// The version of a completed write, or that a read saw, in the order of last-writer-wins.
fn entry_of(operation: &Operation) -> Option<Entry> {
    let (Call::Write { value, version } | Call::Read { value, version }) = &operation.call else {
        return None;
    };
    let version = version.filter(|_| operation.completed.is_some())?;
    Some(Entry {
        dot: version.dot,
        timestamp: version.timestamp,
        value: value.clone(),
    })
}

impl fmt::Display for Guarantee {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::ReadYourWrites => "read your writes",
            Self::MonotonicReads => "monotonic reads",
            Self::MonotonicWrites => "monotonic writes",
            Self::WritesFollowReads => "writes follow reads",
            Self::Causality => "causality",
        })
    }
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Broken {
                guarantee,
                earlier,
                later,
            } => write!(
                f,
                "{guarantee} violated: {later}, although earlier {earlier}"
            ),
            Self::NeverWritten { read } => write!(f, "a read matches no write: {read}"),
            Self::SameVersion { first, second } => {
                write!(f, "two writes have the same version: {first}, and {second}")
            }
        }
    }
}

#[cfg(test)]
mod tests;

//! Submits requests for a connection, at its level and with its session's causal dependencies.

pub(super) mod absence;
pub(super) mod notice;
pub(super) mod records;
pub(super) mod steps;

use bytes::Bytes;
use crdt::causal::CausalContext;
use replica::api::{Floor, TokenTooLarge};
use replica::{Level, NodeId};
use std::collections::VecDeque;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};

use super::{Shared, errors};
use crate::backpressure::share::{Allowance, WeakShare};
use crate::model::lock;
use crate::model::store::{
    Operation, PendingAnswer, RecordProbe, Space, StoreAnswer, StoreRequest, StoreSession,
};
use crate::resp::reply::Reply;
use crate::telemetry::logs::shown;

/// The session guarantees of one connection: what it has seen. Commands that are under way share it.
pub(super) type Guarantees = Arc<Mutex<Seen>>;

/// What a session has seen, and whether that has outgrown its limit.
pub(super) struct Seen {
    pub(super) session: StoreSession,
    pub(super) full: Option<TokenTooLarge>,
}

impl Seen {
    /// A session as it begins.
    pub(super) fn new(session: StoreSession) -> Guarantees {
        Arc::new(Mutex::new(Self {
            session,
            full: None,
        }))
    }
}

/// The context with which one command submits its requests.
#[derive(Clone)]
pub(super) struct Asker {
    pub(super) shared: Arc<Shared>,
    pub(super) level: Level,
    pub(super) guarantees: Option<Guarantees>,
    /// The command's memory permit. Requests hold it until they complete, but replies do not.
    pub(super) share: WeakShare,
    /// What the answers may take while they wait to be sent.
    pub(super) allowance: Allowance,
    /// The most bytes that the results of one list of steps may take.
    pub(super) max_reply_bytes: usize,
    /// Whether the command has read its key's record, and passes that read's floor with its steps.
    pub(super) has_read: bool,
    /// The other node that must execute the command's writes, because the command shares its lock
    /// with the commands that run there.
    pub(super) coordinator: Option<NodeId>,
}

impl Asker {
    /// Asks for an operation at the connection's level.
    pub(super) fn ask(&self, key: &Bytes, operation: Operation) -> Asked {
        self.send(StoreRequest::new(key.clone(), operation).at(self.level))
    }

    /// Submits an operation that must observe `floor`.
    pub(super) fn ask_after(&self, key: &Bytes, operation: Operation, floor: Floor) -> Asked {
        let request = StoreRequest::new(key.clone(), operation);
        self.send(request.at(self.level).after(floor))
    }

    /// Asks for an operation on the record that a command for strings, or for keys of any type,
    /// finds under its key.
    pub(super) fn ask_beside(&self, key: &Bytes, operation: Operation, floor: Floor) -> Asked {
        let request = StoreRequest::new(key.clone(), operation);
        self.send(request.at(self.record_level()).after(floor))
    }

    /// Returns the level for records. Their writes have no order, so a linearizable command uses a
    /// quorum for them.
    const fn record_level(&self) -> Level {
        match self.level {
            Level::Linearizable => Level::Quorum,
            level => level,
        }
    }

    /// Returns a copy that asks only one replica.
    pub(super) fn of_one_replica(&self) -> Self {
        Self {
            level: Level::One,
            ..self.clone()
        }
    }

    /// Creates a probe for the record of `key` that honours the connection's session.
    pub(super) fn probe(&self, key: &[u8]) -> RecordProbe {
        let floor =
            |guarantees: &Guarantees| lock(guarantees).session.floor(Space::Types, key, false);
        RecordProbe::after(self.guarantees.as_ref().map(floor).unwrap_or_default())
    }

    /// Reads a string at the connection's level, and passes the probe along.
    pub(super) fn get(&self, key: &Bytes, probe: Option<RecordProbe>) -> Asked {
        let request = StoreRequest::new(key.clone(), Operation::Get);
        self.send_probing(request.at(self.level), probe)
    }

    /// Records what a request has observed, if the connection has a session.
    fn note(&self, space: Space, key: &[u8], is_write: bool, seen: &Floor, stable: &CausalContext) {
        if let Some(guarantees) = &self.guarantees {
            let mut held = lock(guarantees);
            let noted = held.session.note_seen(space, key, is_write, seen, stable);
            held.full = noted.err();
        }
    }

    /// Reads a key from the local replica without waiting. Returns `None` if the read must be
    /// submitted instead.
    pub(super) fn look(&self, key: &Bytes, operation: Operation) -> Option<StoreAnswer> {
        let request = StoreRequest::new(key.clone(), operation).at(Level::One);
        let Some(guarantees) = &self.guarantees else {
            let answer = self.shared.backend.read_here(&request)?;
            self.note_read_here(&request);
            return Some(answer);
        };
        let mut seen = lock(guarantees);
        if seen.full.is_some() {
            return None;
        }
        let request = seen.session.follow(request);
        let answer = self.shared.backend.read_here(&request)?;
        self.note_read_here(&request);
        seen.full = seen
            .session
            .note(&request.key, &request.operation, &answer)
            .err();
        Some(answer)
    }

    /// Logs a local read, which bypasses the node's inbox and so needs its own request number.
    fn note_read_here(&self, request: &StoreRequest) {
        if !tracing::enabled!(tracing::Level::DEBUG) {
            return;
        }
        let number = self.shared.reads_here.fetch_add(1, Ordering::Relaxed);
        let node = self.shared.backend.info().node;
        let name = format!("{}/here/{number}", node.0);
        let key = shown(&request.key);
        tracing::debug!(%node, request = name, %key, "a client is answered from the local replica");
    }

    /// Submits a request, which has its level.
    pub(super) fn send(&self, request: StoreRequest) -> Asked {
        self.send_probing(request, None)
    }

    /// Submits a request for a string, and passes the probe along.
    pub(super) fn send_probing(
        &self,
        mut request: StoreRequest,
        probe: Option<RecordProbe>,
    ) -> Asked {
        let mut note = None;
        if let Some(guarantees) = &self.guarantees {
            let seen = lock(guarantees);
            if let Some(error) = &seen.full {
                return Asked(Err(session_full(error)));
            }
            request = seen.session.follow(request);
            note = Some(Box::new(Note {
                guarantees: Arc::clone(guarantees),
                key: Bytes::copy_from_slice(&request.key),
                space: request.operation.space(),
                is_write: request.operation.is_write(),
            }));
        }
        let is_read = !request.operation.is_write();
        let again = is_read.then(|| Again {
            shared: Arc::clone(&self.shared),
            key: request.key.clone(),
            space: request.operation.space(),
            level: request.level,
            timeout_ms: request.timeout_ms,
        });
        // A failed node reports its storage error, although it does not start the write.
        let may_write = !is_read && !self.shared.backend.has_failed();
        request.share = self.share.upgrade();
        request.allowance = self.allowance.clone();
        Asked(Ok(Submitted {
            answer: self.shared.backend.submit(request, probe),
            may_write,
            note,
            again,
        }))
    }
}

fn session_full(error: &TokenTooLarge) -> Reply {
    Reply::Error(format!(
        "SESSIONFULL {error}; start a new session with R.SESSION ON"
    ))
}

/// The request that a session records when the answer arrives.
struct Note {
    guarantees: Guarantees,
    key: Bytes,
    space: Space,
    is_write: bool,
}

/// The parameters for repeating a read whose answer exceeded the reply budget.
struct Again {
    shared: Arc<Shared>,
    key: Bytes,
    space: Space,
    level: Level,
    timeout_ms: Option<u64>,
}

impl Again {
    /// Repeats the read. It observes at least the writes in `seen`, which come from the first read.
    fn ask(self, seen: Floor) -> PendingAnswer {
        let operation = match self.space {
            Space::Strings => Operation::Get,
            Space::Types => Operation::Look,
        };
        let level = steps::repeated_level(self.level);
        let mut request = StoreRequest::new(self.key, operation).at(level).after(seen);
        request.timeout_ms = self.timeout_ms;
        self.shared.backend.submit(request, None)
    }
}

/// A request in flight, or the error reply if it was not submitted.
pub(super) struct Asked(Result<Submitted, Reply>);

struct Submitted {
    answer: PendingAnswer,
    /// Whether the request can change data.
    may_write: bool,
    note: Option<Box<Note>>,
    /// Set for a read that may be repeated.
    again: Option<Again>,
}

/// The answer to a write.
pub(super) struct Written {
    pub(super) took_effect: bool,
    pub(super) seen: Floor,
}

impl Asked {
    /// Accepts [`StoreAnswer::Later`] as the answer instead of repeating the read.
    ///
    /// A removal on a replica needs only the causal context of its read: the local replica then
    /// holds everything that the read found. A second read would wait for a commit.
    pub(super) fn without_repeat(mut self) -> Self {
        if let Ok(request) = &mut self.0 {
            request.again = None;
        }
        self
    }

    /// Awaits the answer, whose reply must be the connection's next. Repeats a read that exceeded
    /// the reply budget, this time without a budget.
    pub(super) async fn answer(self) -> Result<StoreAnswer, Reply> {
        let request = self.0?;
        let mut answer = errors::answer(request.answer.await, request.may_write)?;
        if let (StoreAnswer::Later { seen, .. }, Some(again)) = (&answer, request.again) {
            // The refusal is held until the new answer is there.
            answer = errors::answer(again.ask(seen.clone()).await, false)?;
        }
        if let Some(note) = request.note {
            let mut seen = lock(&note.guarantees);
            seen.full = seen
                .session
                .note_seen(
                    note.space,
                    &note.key,
                    note.is_write,
                    answer.seen(),
                    answer.stable(),
                )
                .err();
        }
        Ok(answer)
    }

    /// Awaits the values of a string.
    pub(super) async fn values(self) -> Result<Vec<Bytes>, Reply> {
        Ok(self.values_and_seen().await?.0)
    }

    /// Awaits the values of a string, and the writes that the read observed.
    pub(super) async fn values_and_seen(self) -> Result<(Vec<Bytes>, Floor), Reply> {
        match self.answer().await? {
            StoreAnswer::Values { values, seen, .. } => Ok((values, seen)),
            other => Err(unexpected(&other)),
        }
    }

    /// Awaits a write.
    pub(super) async fn written(self) -> Result<Written, Reply> {
        match self.answer().await? {
            StoreAnswer::Written {
                took_effect, seen, ..
            } => Ok(Written { took_effect, seen }),
            other => Err(unexpected(&other)),
        }
    }
}

fn unexpected(answer: &StoreAnswer) -> Reply {
    let what = match answer {
        StoreAnswer::Values { .. } => "values",
        StoreAnswer::Record { .. } => "a counter or set",
        StoreAnswer::Later { .. } => "a request to retry later",
        StoreAnswer::Written { .. } => "a write result",
    };
    Reply::error(format!(
        "internal error: the node replied with {what}, which does not match the request"
    ))
}

/// The most keys of one command in flight, so that one command cannot fill the node's queue.
pub(super) const KEYS_AT_A_TIME: usize = 1_000;

/// A sliding window over the requests for a command's keys. It submits [`KEYS_AT_A_TIME`] requests
/// at first, and another for each one that the caller takes.
pub(super) struct Ahead<I: Iterator> {
    asked: VecDeque<I::Item>,
    rest: Option<I>,
}

impl<I: Iterator> Ahead<I> {
    pub(super) fn new(mut requests: I) -> Self {
        Self {
            asked: requests.by_ref().take(KEYS_AT_A_TIME).collect(),
            rest: Some(requests),
        }
    }

    /// Iterates over the submitted requests that the caller has not taken yet.
    pub(super) fn asked(&self) -> impl Iterator<Item = &I::Item> {
        self.asked.iter()
    }

    /// Asks for no more keys.
    pub(super) fn ask_no_more(&mut self) {
        self.rest = None;
    }
}

impl<I: Iterator> Iterator for Ahead<I> {
    type Item = I::Item;

    fn next(&mut self) -> Option<I::Item> {
        let first = self.asked.pop_front();
        let more = self.rest.as_mut().and_then(Iterator::next);
        self.asked.extend(more);
        first
    }
}

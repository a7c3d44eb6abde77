//! The order of one connection's commands on a key.
//!
//! A node that stores every key starts requests in order, so most pipelined commands overlap. A
//! command waits for the earlier commands on its keys only in these cases:
//!
//! - A write waits for reads, which could otherwise observe it.
//! - A command that checks the key's type waits for writes of other types.
//! - Plain requests and steps can overtake each other, so each waits for writes of the other sort.
//! - Steps overlap with earlier steps only if both are a single request to the same keyspace.
//!
//! A write that reads its key first takes effect late. Any other write therefore waits for all such
//! writes, on any key.
//!
//! Other nodes forward commands, which could overtake each other on their way. A command there
//! waits for all earlier commands on its keys. A command in a session waits for all earlier
//! commands, because its causal dependencies come from them. So does a command without keys.

use bytes::Bytes;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use tokio::sync::Notify;

use super::table::{Spec, Start};
use super::types::{DataType, TYPES};
use super::{Session, Started};
use crate::backend::BoxFuture;
use crate::model::store::Space;
use crate::resp::reply::Reply;

/// The keys of the commands of a connection that are under way. Their number is bounded as that of the commands is.
#[derive(Debug, Default)]
pub(super) struct UnderWay {
    keys: Mutex<BTreeMap<Bytes, Touched>>,
    /// The number of writes that read their key first.
    late_writes: AtomicUsize,
    /// Some key is not touched any more.
    freed: Notify,
}

/// What a command does to its keys.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Kind {
    is_write: bool,
    /// Whether the command is a write that reads its key first.
    is_late: bool,
    sort: Sort,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Sort {
    /// Plain requests, with the position of their type in [`TYPES`] unless they accept several.
    Plain(Option<usize>),
    /// Steps, with their keyspace if they are a single request.
    Steps(Option<Space>),
}

/// How many commands under way do what to a key.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
struct Touched {
    reads: usize,
    /// Plain writes by data type.
    writes: [usize; TYPES.len()],
    /// Writing steps by [`lane`].
    steps: [usize; 3],
}

/// A command that is under way, until this is dropped.
pub(super) struct Entry {
    under_way: Arc<UnderWay>,
    keys: Vec<Bytes>,
    kind: Kind,
}

const fn lane(space: Option<Space>) -> usize {
    match space {
        None => 0,
        Some(Space::Strings) => 1,
        Some(Space::Types) => 2,
    }
}

impl Kind {
    /// A command that overlaps with no other command on its keys.
    pub(super) const EXCLUSIVE: Self = Self::steps(true, None);

    /// Returns the kind of steps. `space` is their keyspace if they are a single request.
    pub(super) const fn steps(is_write: bool, space: Option<Space>) -> Self {
        let sort = Sort::Steps(space);
        let is_late = false;
        Self {
            is_write,
            is_late,
            sort,
        }
    }

    /// Marks a write as one that reads its key first.
    pub(super) const fn late_if(mut self, reads_first: bool) -> Self {
        self.is_late = self.is_write && reads_first;
        self
    }

    fn of(spec: &Spec) -> Self {
        Self {
            is_write: spec.is_write(),
            is_late: false,
            sort: Sort::Plain(spec.data_type.map(DataType::index)),
        }
    }

    /// Returns whether a command of this kind waits for the commands that touch one of its keys.
    fn waits_for(self, touched: Touched) -> bool {
        let writes: usize = touched.writes.iter().sum();
        let steps: usize = touched.steps.iter().sum();
        let overlapped = match self.sort {
            Sort::Plain(None) => writes,
            Sort::Plain(Some(own)) => touched.writes[own],
            Sort::Steps(None) => 0,
            Sort::Steps(space) => touched.steps[lane(space)],
        };
        self.is_write && touched.reads > 0 || writes + steps > overlapped
    }
}

impl Touched {
    /// Applies `change` to each count that includes a command of this kind.
    fn count(&mut self, kind: Kind, change: impl Fn(usize) -> usize) {
        match kind.sort {
            _ if !kind.is_write => self.reads = change(self.reads),
            Sort::Plain(Some(own)) => self.writes[own] = change(self.writes[own]),
            Sort::Plain(None) => self.writes = self.writes.map(change),
            Sort::Steps(space) => self.steps[lane(space)] = change(self.steps[lane(space)]),
        }
    }
}

impl UnderWay {
    pub(super) fn begin(self: &Arc<Self>, kind: Kind, keys: Vec<Bytes>) -> Entry {
        let mut held = self.keys();
        for key in &keys {
            held.entry(key.clone()).or_default().count(kind, |n| n + 1);
        }
        if kind.is_late {
            self.late_writes.fetch_add(1, Ordering::SeqCst);
        }
        drop(held);
        let under_way = Arc::clone(self);
        Entry {
            under_way,
            keys,
            kind,
        }
    }

    fn is_idle(&self) -> bool {
        self.keys().is_empty()
    }

    fn has_steps(&self) -> bool {
        self.keys().values().any(|touched| touched.steps != [0; 3])
    }

    fn touches(&self, keys: &[Bytes]) -> bool {
        let held = self.keys();
        keys.iter().any(|key| held.contains_key(key))
    }

    /// Completes when no command is under way.
    pub(super) async fn idle(&self) {
        self.until(Self::is_idle).await;
    }

    /// Whether a command of a kind has to wait before it touches these keys.
    fn holds_up(&self, kind: Kind, keys: &[Bytes]) -> bool {
        if kind.is_write && !kind.is_late && self.late_writes.load(Ordering::SeqCst) > 0 {
            return true;
        }
        let held = self.keys();
        let touched = keys.iter().filter_map(|key| held.get(key));
        !held.is_empty() && touched.into_iter().any(|touched| kind.waits_for(*touched))
    }

    async fn until(&self, holds: impl Fn(&Self) -> bool) {
        loop {
            let freed = self.freed.notified();
            if holds(self) {
                return;
            }
            freed.await;
        }
    }

    /// What is inside is whole after each change.
    fn keys(&self) -> MutexGuard<'_, BTreeMap<Bytes, Touched>> {
        self.keys.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for Entry {
    fn drop(&mut self) {
        let mut held = self.under_way.keys();
        for key in &self.keys {
            if let Some(touched) = held.get_mut(key) {
                touched.count(self.kind, |n| n - 1);
                if *touched == Touched::default() {
                    held.remove(key);
                }
            }
        }
        if self.kind.is_late {
            self.under_way.late_writes.fetch_sub(1, Ordering::SeqCst);
        }
        drop(held);
        self.under_way.freed.notify_waiters();
    }
}

/// The keys among the words of a command.
pub(super) fn keys_of(spec: &Spec, words: &[Bytes]) -> Vec<Bytes> {
    let words = words.iter().enumerate();
    let keys = words.filter(|(index, _)| spec.is_key(*index));
    keys.map(|(_, key)| key.clone()).collect()
}

/// Returns whether the connection's commands run one at a time.
pub(super) fn is_serial(session: &Session) -> bool {
    session.guarantees.is_some() && !session.backend().owns_everything()
}

/// Returns a future that completes when steps of this kind may start, or `None` if they may now.
pub(super) fn turn(session: &Session, kind: Kind, keys: Vec<Bytes>) -> Option<BoxFuture<()>> {
    let is_serial = is_serial(session);
    let is_free = move |under_way: &UnderWay| match is_serial {
        true => under_way.is_idle(),
        false => !under_way.holds_up(kind, &keys),
    };
    if is_free(&session.under_way) {
        return None;
    }
    let under_way = Arc::clone(&session.under_way);
    Some(Box::pin(async move { under_way.until(is_free).await }))
}

/// Starts plain requests at a node that stores every key.
pub(super) fn start_here(
    session: &mut Session,
    (spec, start): (&'static Spec, Start),
    words: &[Bytes],
) -> Started {
    let (kind, keys) = (Kind::of(spec), keys_of(spec, words));
    // A command that lists the keys would overtake steps that are still reading.
    let lists_keys = keys.is_empty() && spec.is_about_data();
    let is_free = move |under_way: &UnderWay, keys: &[Bytes]| match lists_keys {
        true => !under_way.has_steps(),
        false => !under_way.holds_up(kind, keys),
    };
    if is_free(&session.under_way, &keys) {
        return noted(session, (start, kind), words, keys);
    }
    let (under_way, words) = (Arc::clone(&session.under_way), words.to_vec());
    Started::resumed(async move {
        under_way.until(|under_way| is_free(under_way, &keys)).await;
        move |session: &mut Session| noted(session, (start, kind), &words, keys)
    })
}

/// Starts a command, under way until its reply is known.
fn noted(
    session: &mut Session,
    (start, kind): (Start, Kind),
    words: &[Bytes],
    keys: Vec<Bytes>,
) -> Started {
    match start(session, &words[1..]) {
        Started::Waiting(reply) if !keys.is_empty() => {
            Started::Waiting(until_known(reply, session.under_way.begin(kind, keys)))
        }
        Started::Held(rest) if !keys.is_empty() => {
            let entry = session.under_way.begin(kind, keys);
            Started::held(async move { guarded(rest.await, entry) })
        }
        started => started,
    }
}

/// Starts plain requests at a node that forwards, behind those that it must not overtake.
pub(super) fn start(
    session: &mut Session,
    (spec, start): (&'static Spec, Start),
    words: &[Bytes],
) -> Started {
    let keys = keys_of(spec, words);
    let is_alone = keys.is_empty() || session.guarantees.is_some();
    let is_free = move |under_way: &UnderWay, keys: &[Bytes]| match is_alone {
        true => under_way.is_idle(),
        false => !under_way.touches(keys),
    };
    let begin = move |session: &mut Session, words: &[Bytes], keys| {
        let started = start(session, &words[1..]);
        match is_alone {
            true => started.awaited(),
            false => guarded(started, session.under_way.begin(Kind::of(spec), keys)),
        }
    };
    if is_free(&session.under_way, &keys) {
        return begin(session, words, keys);
    }
    let (under_way, words) = (Arc::clone(&session.under_way), words.to_vec());
    Started::resumed(async move {
        under_way.until(|under_way| is_free(under_way, &keys)).await;
        move |session: &mut Session| begin(session, &words, keys)
    })
}

/// The same, under way until the reply is known.
fn guarded(started: Started, entry: Entry) -> Started {
    match started {
        Started::Waiting(reply) => Started::Waiting(until_known(reply, entry)),
        Started::Held(rest) => Started::held(async move { guarded(rest.await, entry) }),
        other => other,
    }
}

fn until_known(reply: BoxFuture<Reply>, entry: Entry) -> BoxFuture<Reply> {
    Box::pin(async move {
        let reply = reply.await;
        drop(entry);
        reply
    })
}

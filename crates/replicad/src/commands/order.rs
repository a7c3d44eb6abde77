//! The order of one connection's commands.
//!
//! A node that stores every key starts requests in order, so most pipelined commands overlap. A
//! command waits for the earlier commands on its keys only in these cases:
//!
//! - A write waits for reads, which could otherwise observe it.
//! - A command that checks the key's type waits for writes of other types.
//! - Plain requests and steps can overtake each other, so each waits for writes of the other sort.
//! - Steps overlap with earlier steps only if both are a single request to the same keyspace.
//!
//! A write and the deadline change that follows it may run as [one command](super::pipeline).
//!
//! Writes keep their order across keys. A write that reads its key first starts that read at once,
//! and joins the connection's [`WriteQueue`]. While the queue is not empty, every other write joins
//! it too. Each queued write runs in its own task and waits only until the writes before it are
//! submitted, so the reads overlap and the writes share commits. A read of a key waits for the key's
//! queued writes.
//!
//! A compare-and-set or a deadline change of a string takes effect only after a further read by its
//! coordinator. Consecutive writes of that sort overlap, and any other write waits for their replies.
//!
//! Other nodes forward commands, which could overtake each other on their way. A command there
//! waits for all earlier commands on its keys. A command in a session waits for all earlier
//! commands, because its causal dependencies come from them. So does a command without keys.

mod queue;

use bytes::Bytes;
use hashbrown::HashMap;
use hashbrown::hash_map::EntryRef;
use smallvec::{SmallVec, smallvec};
use std::future::ready;
use std::sync::{Arc, Mutex};
use tokio::sync::Notify;

use super::plan::detached;
use super::table::{Removal, Spec};
use super::types::{DataType, TYPE_COUNT};
use super::{Session, Started, locking};
use crate::backend::BoxFuture;
use crate::backpressure::share::Share;
use crate::model::lock;
use crate::model::store::Space;
use crate::resp::reply::Reply;
pub(crate) use queue::WriteGuard;
use queue::{Ticket, WriteQueue};

/// The keys of one command.
pub(super) type KeyList = SmallVec<[Bytes; 1]>;

/// The keys for which an idle connection keeps memory.
const KEPT_KEYS: usize = 16;

/// The keys of a connection's commands in flight. The pipeline limits bound their number.
#[derive(Debug, Default)]
pub(super) struct UnderWay {
    keys: Mutex<HashMap<Bytes, Touched>>,
    queue: WriteQueue,
    /// Some key is not touched any more.
    freed: Notify,
}

/// What a command does to its keys.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Kind {
    is_write: bool,
    /// Whether the command is a write that goes through the [`WriteQueue`].
    is_queued: bool,
    sort: Sort,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Sort {
    /// Plain requests, with the position of their type in `TYPES` unless they accept several.
    Plain(Option<usize>),
    /// Steps, with their keyspace if they are a single request.
    Steps(Option<Space>),
}

/// How many commands under way do what to a key.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
struct Touched {
    reads: usize,
    /// Plain writes by data type.
    writes: [usize; TYPE_COUNT],
    /// Writing steps by [`lane`].
    steps: [usize; 3],
    /// The writes among those that go through the [`WriteQueue`].
    queued: usize,
}

/// A command that is under way, until this is dropped.
pub(super) struct Entry {
    under_way: Arc<UnderWay>,
    keys: KeyList,
    kind: Kind,
    ticket: Option<Ticket>,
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
        Self {
            is_write,
            is_queued: false,
            sort: Sort::Steps(space),
        }
    }

    /// Sends a write through the [`WriteQueue`]. A write that reads its key first needs that.
    pub(super) const fn queued(mut self) -> Self {
        self.is_queued = self.is_write;
        self
    }

    fn of(spec: &Spec) -> Self {
        Self {
            is_write: spec.is_write(),
            is_queued: false,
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
        // DEL reads its keys as soon as it starts.
        let reads_now = !self.is_write || self.sort == Sort::Plain(None);
        self.is_write && touched.reads > 0
            || reads_now && touched.queued > 0
            || writes + steps > overlapped
    }
}

impl Touched {
    /// Applies `change` to each count that includes a command of this kind.
    fn count(&mut self, kind: Kind, change: impl Fn(usize) -> usize) {
        if kind.is_queued {
            self.queued = change(self.queued);
        }
        match kind.sort {
            _ if !kind.is_write => self.reads = change(self.reads),
            Sort::Plain(Some(own)) => self.writes[own] = change(self.writes[own]),
            Sort::Plain(None) => self.writes = self.writes.map(change),
            Sort::Steps(space) => self.steps[lane(space)] = change(self.steps[lane(space)]),
        }
    }
}

impl UnderWay {
    fn begin(self: &Arc<Self>, kind: Kind, keys: KeyList) -> Entry {
        let mut held = lock(&self.keys);
        for key in &keys {
            held.entry(key.clone()).or_default().count(kind, |n| n + 1);
        }
        drop(held);
        Entry {
            under_way: Arc::clone(self),
            keys,
            kind,
            ticket: kind.is_queued.then(|| self.queue.join()),
        }
    }

    /// Starts steps with `start`: at once, unless they would overtake a queued write.
    pub(super) fn start_steps<T: Default + Send + 'static>(
        self: &Arc<Self>,
        kind: Kind,
        key: Bytes,
        start: impl FnOnce(Entry) -> BoxFuture<T> + Send + 'static,
    ) -> BoxFuture<T> {
        // Forwarded steps have no order across keys.
        if kind.is_queued || kind == Kind::EXCLUSIVE || !self.must_queue(kind) {
            return start(self.begin(kind, smallvec![key]));
        }
        let mut entry = self.begin(kind.queued(), smallvec![key]);
        detached(async move {
            let Ok(ticket) = entry.turn().await else {
                return T::default();
            };
            let results = start(entry);
            drop(ticket);
            results.await
        })
    }

    pub(super) fn guard(&self) -> WriteGuard {
        WriteGuard(self.queue.clone())
    }

    fn must_queue(&self, kind: Kind) -> bool {
        kind.is_write && !self.queue.is_empty()
    }

    /// Queues a plain write. The result of `prepare` submits the write when it reaches the head of
    /// the queue. Holds the memory permit `share` until then.
    fn enqueue<F: FnOnce() -> Started + Send>(
        self: &Arc<Self>,
        kind: Kind,
        keys: KeyList,
        share: Share,
        prepare: impl Future<Output = F> + Send + 'static,
    ) -> Started {
        let mut entry = self.begin(kind.queued(), keys);
        Started::Waiting(detached(async move {
            let start = prepare.await;
            let ticket = match entry.turn().await {
                Ok(ticket) => ticket,
                Err(error) => return error,
            };
            let mut started = start();
            while let Started::Held(rest) = started {
                started = ticket.while_open(rest).await.unwrap_or_else(Started::from);
            }
            drop((ticket, share));
            match started {
                Started::Ready(reply) => reply,
                Started::Waiting(reply) => reply.await,
                _ => super::errors::mismatch(),
            }
        }))
    }

    fn is_idle(&self) -> bool {
        lock(&self.keys).is_empty()
    }

    fn touches(&self, keys: &[Bytes]) -> bool {
        let held = lock(&self.keys);
        keys.iter().any(|key| held.contains_key(key))
    }

    /// Completes when no command is under way.
    pub(super) async fn idle(&self) {
        self.until(Self::is_idle).await;
    }

    /// Whether a command of a kind has to wait before it touches these keys.
    fn holds_up(&self, kind: Kind, keys: &[Bytes]) -> bool {
        let held = lock(&self.keys);
        let mut touched = keys.iter().filter_map(|key| held.get(key));
        !held.is_empty() && touched.any(|touched| kind.waits_for(*touched))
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
}

impl Entry {
    /// Returns whether this write is queued, and all earlier writes have taken effect.
    pub(super) fn is_first_write(&self) -> bool {
        self.ticket
            .as_ref()
            .is_some_and(|ticket| ticket.is_due(true))
    }

    /// Waits until [`write`](Self::write) would start at once. Fails if the connection has ended.
    pub(super) async fn await_write(&self, is_immediate: bool) -> Result<(), Reply> {
        match &self.ticket {
            Some(ticket) => ticket.turn(is_immediate).await,
            None => self.under_way.queue.check_open(),
        }
    }

    /// Runs the write that follows this command's read, in the order of the connection's writes.
    ///
    /// The first poll of `write` must submit a request. The write `is_immediate` if that is its only
    /// request, and if the node applies the request without reading the key again.
    pub(super) async fn write<T>(
        &mut self,
        is_immediate: bool,
        write: impl Future<Output = Result<T, Reply>>,
    ) -> Result<T, Reply> {
        match &self.ticket {
            Some(ticket) => ticket.submit(is_immediate, write).await,
            None => write.await,
        }
    }

    /// Waits until the earlier writes have taken effect. Later writes wait for the returned ticket.
    async fn turn(&mut self) -> Result<Ticket, Reply> {
        let ticket = self.ticket.take().ok_or_else(super::errors::mismatch)?;
        ticket.turn(true).await?;
        Ok(ticket)
    }
}

impl Drop for Entry {
    fn drop(&mut self) {
        let mut held = lock(&self.under_way.keys);
        for key in &self.keys {
            if let EntryRef::Occupied(mut touched) = held.entry_ref(key) {
                touched.get_mut().count(self.kind, |n| n - 1);
                if *touched.get() == Touched::default() {
                    touched.remove();
                }
            }
        }
        if held.is_empty() {
            held.shrink_to(KEPT_KEYS);
        }
        drop(held);
        self.under_way.freed.notify_waiters();
    }
}

/// The keys among the words of a command.
pub(super) fn keys_of(spec: &Spec, words: &[Bytes]) -> KeyList {
    let mut keys = KeyList::new();
    for (index, word) in words.iter().enumerate() {
        if spec.is_key(index) {
            keys.push(word.clone());
        }
    }
    keys
}

/// Returns whether the connection's commands run one at a time.
pub(super) fn is_serial(session: &Session) -> bool {
    session.guarantees.is_some() && !session.backend().owns_everything()
}

/// Returns a future that completes when steps of this kind may start, or `None` if they may now.
pub(super) fn turn(session: &Session, kind: Kind, keys: KeyList) -> Option<BoxFuture<()>> {
    let is_serial = is_serial(session);
    let is_free = move |under_way: &UnderWay| {
        if is_serial {
            under_way.is_idle()
        } else {
            !under_way.holds_up(kind, &keys)
        }
    };
    if is_free(&session.under_way) {
        return None;
    }
    let under_way = Arc::clone(&session.under_way);
    Some(Box::pin(async move { under_way.until(is_free).await }))
}

/// Starts a command with plain requests, behind the commands that it must not overtake.
pub(super) fn start_plain(session: &mut Session, spec: &'static Spec, words: &[Bytes]) -> Started {
    let kind = Kind::of(spec);
    let keys = keys_of(spec, words);
    let forwards = !session.backend().owns_everything();
    let is_alone = forwards && (keys.is_empty() || session.guarantees.is_some());
    // A command that lists the keys would overtake steps that are still reading.
    let waits_for_all = is_alone || keys.is_empty() && spec.is_about_data();
    let is_free = move |under_way: &UnderWay, keys: &[Bytes]| match (waits_for_all, forwards) {
        (true, _) => under_way.is_idle(),
        (false, true) => !under_way.touches(keys),
        (false, false) => !under_way.holds_up(kind, keys),
    };
    let begin = move |session: &mut Session, words: &[Bytes], keys: KeyList| {
        let started = match locking::claim_keys(session, spec, &keys) {
            Some(claims) => {
                let reads = spec.removal == Some(Removal::AfterRead);
                let prepare = locking::prepare(claims, reads, deferred(session, spec, words));
                let count = keys.len();
                let started =
                    (session.under_way).enqueue(kind, keys, session.share.clone(), prepare);
                started.of_keys(count)
            }
            None if is_alone => spec.start_plain(session, &words[1..]),
            None => noted(session, spec, words, keys),
        };
        if is_alone { started.awaited() } else { started }
    };
    if is_free(&session.under_way, &keys) {
        return begin(session, words, keys);
    }
    let under_way = Arc::clone(&session.under_way);
    let words = words.to_vec();
    Started::resumed(async move {
        under_way.until(|under_way| is_free(under_way, &keys)).await;
        move |session: &mut Session| begin(session, &words, keys)
    })
}

/// Starts a command, and counts it as in flight until its reply is known.
fn noted(session: &mut Session, spec: &'static Spec, words: &[Bytes], keys: KeyList) -> Started {
    let kind = Kind::of(spec);
    if keys.is_empty() {
        return spec.start_plain(session, &words[1..]);
    }
    if spec.removal == Some(Removal::AfterRead) {
        let read = spec.start_plain(session, &words[1..]);
        let share = session.share.clone();
        return session.under_way.enqueue(kind, keys, share, ready(|| read));
    }
    // Forwarded writes have no order across keys.
    if session.under_way.must_queue(kind) && session.backend().owns_everything() {
        let start = deferred(session, spec, words);
        return session
            .under_way
            .enqueue(kind, keys, session.share.clone(), ready(start));
    }
    let started = spec.start_plain(session, &words[1..]);
    match started {
        Started::Ready(_) => started,
        _ => guarded(started, session.under_way.begin(kind, keys)),
    }
}

/// Returns a function that starts a write later, with the connection's present settings.
fn deferred(
    session: &Session,
    spec: &'static Spec,
    words: &[Bytes],
) -> impl FnMut() -> Started + Send + use<> {
    let mut copy = session.for_later_write();
    let arguments = words[1..].to_vec();
    move || spec.start_plain(&mut copy, &arguments)
}

/// Keeps a command's `entry` until its reply is known.
fn guarded(started: Started, entry: Entry) -> Started {
    match started {
        Started::Waiting(reply) => Started::waiting(async move {
            let _held = entry;
            reply.await
        }),
        Started::Held(rest) => Started::held(async move { guarded(rest.await, entry) }),
        other => other,
    }
}

//! A *room* is one open document: its [`Cache`], its members, and the task that drives the cache.
//!
//! Members give their input under the room's lock, outside the node's actor, and wake the task.

use crdt::document::cluster::internal::{
    Announcement, Cache, Member, Operation, Output, Reply, Request, ToDevice,
};
use crdt::document::cluster::{DocumentType, SyncError};
use crdt::{Digest, Dot, Edit};
use replica::RequestError;
use replica::policies::chunks::Chunks;
use std::any::TypeId;
use std::collections::BTreeMap;
use std::mem;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;
use tokio::sync::{Notify, mpsc};
use tokio::time::{self, Instant, MissedTickBehavior};

use crate::disk::caught;
use crate::net::BoxFuture;
use crate::node::{Call, Engine, Error, Subscription, key};
use crate::system::{lock, random};

/// The interval at which a room polls its key and repeats the presence of its devices.
const TICK: Duration = Duration::from_secs(10);

/// The ticks for which a room outlasts a call of server code.
const LINGER_TICKS: u8 = 2;

/// The most queued announcements of other nodes. The next tick makes up for dropped ones.
const MAX_ANNOUNCEMENTS: usize = 256;

type Deliver = Box<dyn Fn(ToDevice) + Send>;

/// A device or a call that asks to open a document.
pub(crate) struct Applicant {
    pub(crate) digest: Option<Digest>,
    pub(crate) can_write: bool,
    /// Takes the member's messages. It must not block.
    pub(crate) deliver: Deliver,
}

/// Keeps a document open for one member.
pub(crate) struct Membership {
    room: Arc<Room>,
    member: Member,
}

pub(super) struct Room {
    state: Mutex<State>,
    has_input: Notify,
    announcements: mpsc::Sender<Announcement>,
}

struct State {
    name: String,
    cache: Cache,
    recipients: BTreeMap<Member, Deliver>,
    last_member: Member,
    /// The last dot of server code.
    writer: Option<Dot>,
    linger_ticks: u8,
    /// The cause of the cache's latest failure.
    error: Error,
    /// Whether the reply to the request in flight must be dropped.
    has_failed: bool,
    is_freed: bool,
}

struct Task {
    room: Arc<Room>,
    kind: TypeId,
    /// A strong reference would keep the node running after its last handle has gone.
    engine: Weak<Engine<Chunks>>,
    request: Option<BoxFuture<'static, Result<Reply, Error>>>,
}

enum Event {
    Input,
    Replied(Result<Reply, Error>),
    KeyChanged,
    Announced(Announcement),
    Tick,
    Stopped,
}

impl Room {
    pub(super) fn start(
        engine: &Arc<Engine<Chunks>>,
        (name, kind): (&str, TypeId),
        cache: Cache,
        writer: Option<Dot>,
        first: Applicant,
    ) -> (Arc<Self>, Membership) {
        let (announcements, announced) = mpsc::channel(MAX_ANNOUNCEMENTS);
        let mut state = State {
            name: name.into(),
            cache,
            recipients: BTreeMap::new(),
            last_member: 0,
            writer,
            linger_ticks: 0,
            error: Error::Stopped,
            has_failed: false,
            is_freed: false,
        };
        let member = state.admit(first);
        let room = Arc::new(Self {
            state: Mutex::new(state),
            has_input: Notify::new(),
            announcements,
        });
        let task = Task {
            room: Arc::clone(&room),
            kind,
            engine: Arc::downgrade(engine),
            request: None,
        };
        let changes = engine.subscribe_to_key(key(name));
        engine.runtime.spawn(task.run(changes, announced));
        (Arc::clone(&room), Membership { room, member })
    }

    /// Adds a member, unless the room has been freed.
    pub(super) fn admit(
        self: Arc<Self>,
        applicant: Applicant,
    ) -> Result<Membership, Box<Applicant>> {
        let member = self.input(|state| match state.is_freed {
            true => Err(Box::new(applicant)),
            false => Ok(state.admit(applicant)),
        })?;
        Ok(Membership { room: self, member })
    }

    pub(super) fn deliver(&self, announcement: Announcement) {
        let _full = self.announcements.try_send(announcement);
    }

    fn input<R>(&self, input: impl FnOnce(&mut State) -> R) -> R {
        let result = input(&mut lock(&self.state));
        self.has_input.notify_one();
        result
    }
}

impl Membership {
    /// Returns the reason why the member was closed.
    pub(crate) fn error(&self) -> Error {
        lock(&self.room.state).error.clone()
    }

    pub(crate) fn read<T: DocumentType + Send, R>(
        &self,
        read: impl FnOnce(&T) -> R,
    ) -> Result<R, Error> {
        let state = &mut *lock(&self.room.state);
        state.linger_ticks = LINGER_TICKS;
        let contents = state.cache.read(self.member);
        contents.map(read).ok_or_else(|| state.error.clone())
    }

    pub(crate) fn edit<T: DocumentType + Send, R, E>(
        &self,
        change: impl FnOnce(&mut Edit<'_, T>) -> Result<R, E>,
    ) -> Result<Result<R, E>, Error> {
        self.room.input(|state| {
            state.linger_ticks = LINGER_TICKS;
            let writer = (&mut state.writer, random());
            let edited = state.cache.edit(self.member, writer, change);
            Ok(edited.ok_or_else(|| state.error.clone())??)
        })
    }

    #[cfg(feature = "websocket")]
    pub(crate) fn is_open(&self) -> bool {
        lock(&self.room.state).recipients.contains_key(&self.member)
    }

    /// Gives the member's input to the cache. Returns `None` after a panic, which closes all members.
    pub(crate) fn input<R>(&self, input: impl FnOnce(&mut Cache, Member) -> R) -> Option<R> {
        let input = |cache: &mut Cache| Ok(input(cache, self.member));
        self.room.input(|state| state.guarded(input))
    }
}

impl Drop for Membership {
    fn drop(&mut self) {
        self.room.input(|state| {
            state.cache.leave(self.member);
            state.recipients.remove(&self.member);
        });
    }
}

impl State {
    fn admit(&mut self, applicant: Applicant) -> Member {
        self.last_member += 1;
        self.recipients.insert(self.last_member, applicant.deliver);
        (self.cache).open(self.last_member, applicant.digest, applicant.can_write);
        self.last_member
    }

    /// Runs a step that involves the application's type. An error or a panic fails the cache.
    fn guarded<R>(&mut self, step: impl FnOnce(&mut Cache) -> Result<R, Error>) -> Option<R> {
        let result = caught(|| step(&mut self.cache));
        let result =
            result.unwrap_or_else(|message| Err(RequestError::Panicked { message }.into()));
        result.map_err(|error| self.fail(error)).ok()
    }

    fn fail(&mut self, error: Error) {
        // Devices are not trusted with the details, and another node may do better.
        let told = match &error {
            Error::Document(known @ (SyncError::Deleted | SyncError::WrongType)) => known.clone(),
            Error::Stopped => SyncError::unavailable(&error),
            _ => {
                tracing::warn!(document = ?self.name, %error, "cannot serve a document");
                SyncError::unavailable("the node cannot read or store the document; see its log")
            }
        };
        self.cache.fail(&told);
        (self.error, self.has_failed, self.linger_ticks) = (error, true, 0);
    }

    fn handle(&mut self, event: Event) {
        match event {
            Event::Replied(reply) if !self.has_failed => {
                self.guarded(|cache| Ok(cache.handle_reply(reply?)?));
            }
            Event::Input | Event::Replied(_) => {}
            Event::KeyChanged => self.cache.handle_key_changed(),
            Event::Announced(announcement) => self.cache.handle_announcement(&announcement),
            Event::Tick => {
                self.linger_ticks = self.linger_ticks.saturating_sub(1);
                self.cache.tick();
            }
            Event::Stopped => self.fail(Error::Stopped),
        }
    }

    fn send(&mut self, member: Member, message: ToDevice) {
        let is_last = matches!(message, ToDevice::Closed(_));
        if let Some(deliver) = self.recipients.get(&member) {
            deliver(message);
        }
        if is_last {
            self.recipients.remove(&member);
        }
    }
}

impl Task {
    async fn run(mut self, mut changes: Subscription, mut announced: mpsc::Receiver<Announcement>) {
        let mut ticks = time::interval_at(Instant::now() + TICK, TICK);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut event = Event::Input;
        while self.step(event, changes.skip_queued()) {
            // The inputs during a request go out together with its reply, in fewer frames.
            let is_idle = self.request.is_none();
            event = tokio::select! {
                Some(reply) = async { Some(self.request.as_mut()?.await) } => Event::Replied(reply),
                () = self.room.has_input.notified(), if is_idle => Event::Input,
                key = changes.recv(), if is_idle => key.map_or(Event::Stopped, |_| Event::KeyChanged),
                Some(announcement) = announced.recv() => Event::Announced(announcement),
                _ = ticks.tick() => Event::Tick,
            };
        }
    }

    /// Handles an event and the cache's outputs. Returns `false` once the room is freed.
    fn step(&mut self, event: Event, has_key_changed: bool) -> bool {
        let Some(engine) = self.engine.upgrade() else {
            return false;
        };
        let state = &mut *lock(&self.room.state);
        self.request.take_if(|_| matches!(event, Event::Replied(_)));
        state.handle(event);
        if has_key_changed {
            state.cache.handle_key_changed();
        }
        loop {
            if mem::take(&mut state.has_failed) {
                self.request = None;
            }
            match state.guarded(|cache| Ok(cache.poll()?)).flatten() {
                Some(Output::Send(member, message)) => state.send(member, message),
                Some(Output::Request(kind, operation)) => {
                    self.request =
                        Some(execute(&engine, &state.name, kind, operation).into_future());
                }
                Some(Output::Announce(announcement)) => engine.announce(&state.name, announcement),
                Some(Output::Conflict(dot)) => tracing::error!(
                    document = ?state.name,
                    %dot,
                    "a writer has given one dot two values, so the copies of a document may differ"
                ),
                None if state.has_failed => {}
                None => break,
            }
        }
        state.is_freed = state.cache.is_idle() && state.linger_ticks == 0;
        if state.is_freed {
            engine
                .documents()
                .remove(&state.name, self.kind, state.writer.take());
        }
        !state.is_freed
    }
}

fn execute(
    engine: &Arc<Engine<Chunks>>,
    name: &str,
    kind: Request,
    operation: Operation,
) -> Call<'static, Reply> {
    let request = Chunks::request(key(name), kind, operation);
    Call::new(engine, kind == Request::Write, |call| async move {
        let outcome = call.engine.execute(&request, call.deadline).await?;
        Chunks::reply(&outcome).ok_or(Error::InvalidReply)
    })
}

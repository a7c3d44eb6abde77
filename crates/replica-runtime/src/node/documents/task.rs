//! The task of a room. It executes the cache's requests, and passes on its messages.
//!
//! A write costs about the same for one edit as for ten, so a document with several writers pauses
//! after each request to batch them. A single writer causes no pause, because it may wait for each
//! edit before it makes the next.

use bytes::Bytes;
use crdt::document::cluster::SyncError;
use crdt::document::cluster::internal::{
    Announcement, Operation, Output, Reply, Request, ToDevice,
};
use replica::policies::chunks::Chunks;
use std::any::TypeId;
use std::mem;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, mpsc};
use tokio::time::{self, Instant, MissedTickBehavior};

use super::cost::{Cost, Stopwatch};
use super::resources::Share;
use super::room::Room;
use super::state::State;
use crate::net::BoxFuture;
use crate::node::{Call, Engine, Error, Subscription, key};

/// The interval at which a room polls its key and repeats the presence of its devices.
const TICK: Duration = Duration::from_secs(10);

/// The pause after a request, as a multiple of the request's duration, and its bounds.
const PAUSE_FACTOR: u32 = 4;
const MIN_PAUSE: Duration = Duration::from_millis(5);
const MAX_PAUSE: Duration = Duration::from_millis(100);

/// The time for which a room may keep a permit for a catch-up while it waits for the replicas.
const STALL: Duration = Duration::from_millis(250);

pub(super) struct Task {
    room: Arc<Room>,
    kind: TypeId,
    /// A strong reference would keep the node running after its last handle has gone.
    engine: Weak<Engine<Chunks>>,
    changes: Subscription,
    request: Option<BoxFuture<'static, Result<Reply, Error>>>,
    /// Whether the request reads the whole document.
    is_loading: bool,
    /// The time at which the latest request started.
    requested_at: Instant,
    /// Ends the pause before the next request.
    pause: Option<BoxFuture<'static, ()>>,
    /// The room's place in the queue for catch-ups. However many devices wait, it has only one.
    catch_up: Option<BoxFuture<'static, Option<OwnedSemaphorePermit>>>,
    /// Ends the room's use of such permits.
    stall: Option<BoxFuture<'static, ()>>,
    /// Whether a reply may cause a catch-up that has no permit.
    has_stalled: bool,
}

enum Event {
    Input,
    Replied(Result<Reply, Error>),
    MayCatchUp(Option<OwnedSemaphorePermit>),
    Stalled,
    Resumed,
    KeyChanged,
    Announced(Announcement),
    Tick,
    Stopped,
}

impl Task {
    pub(super) fn new(
        engine: &Arc<Engine<Chunks>>,
        room: Arc<Room>,
        name: &str,
        kind: TypeId,
    ) -> Self {
        Self {
            room,
            kind,
            engine: Arc::downgrade(engine),
            changes: engine.service.changes.cluster.add_matching(key(name), true),
            request: None,
            is_loading: false,
            requested_at: Instant::now(),
            pause: None,
            catch_up: None,
            stall: None,
            has_stalled: false,
        }
    }

    pub(super) async fn run(mut self, mut announced: mpsc::Receiver<Announcement>) -> Option<()> {
        let mut ticks = time::interval_at(Instant::now() + TICK, TICK);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut event = Event::Input;
        loop {
            self = self.dispatch(event).await?;
            // The inputs during a request go out together with its reply, in fewer frames.
            let is_idle = self.request.is_none() && self.pause.is_none();
            event = tokio::select! {
                reply = finish(&mut self.request) => Event::Replied(reply),
                () = finish(&mut self.pause) => Event::Resumed,
                () = finish(&mut self.stall) => Event::Stalled,
                permit = finish(&mut self.catch_up) => Event::MayCatchUp(permit),
                () = self.room.has_input.notified(), if is_idle => Event::Input,
                key = self.changes.recv(), if is_idle => {
                    key.map_or(Event::Stopped, |_| Event::KeyChanged)
                }
                Some(announcement) = announced.recv() => Event::Announced(announcement),
                _ = ticks.tick() => Event::Tick,
            };
        }
    }

    /// Runs a step on the thread that suits its cost. Returns `None` once the room is freed.
    async fn dispatch(mut self, event: Event) -> Option<Self> {
        let mut cost = Cost::Small;
        let mut decoder = None;
        match &event {
            Event::Replied(Ok(reply)) => {
                let bytes = reply.chunks.iter().map(Bytes::len).sum();
                cost = Cost::of_input(bytes);
                // The members of a loaded document do not wait for other documents, except after a
                // stall, whose end could otherwise start any number of catch-ups at once.
                if self.has_stalled || (self.is_loading && cost == Cost::Large) {
                    let _waiting = Share::new(&self.room.resources.memory, bytes);
                    let loads = Arc::clone(&self.room.resources.loads);
                    decoder = loads.acquire_owned().await.ok();
                }
                let compaction = reply.to_compact.iter().map(|(_, chunk)| chunk.len());
                cost = cost.max(Cost::of_input(compaction.sum()));
            }
            Event::MayCatchUp(_) => cost = Cost::Large,
            _ => {}
        }
        let mut state = self.room.lock().await;
        let cost = cost.max(state.step_cost());
        let runtime = self.room.runtime.clone();
        let step = move || {
            let _decoder = decoder;
            self.step(&mut state, event).then_some(self)
        };
        cost.run(&runtime, step).await
    }

    /// Handles an event and the cache's outputs. Returns `false` once the room is freed.
    fn step(&mut self, state: &mut State, event: Event) -> bool {
        let Some(engine) = self.engine.upgrade() else {
            return false;
        };
        let started = Stopwatch::start();
        let has_chunks = matches!(&event, Event::Replied(Ok(it)) if !it.chunks.is_empty());
        self.handle(state, event);
        let mut payers = Vec::new();
        while let Some(output) = self.poll(state) {
            match output {
                Output::Send(member, message) => {
                    match message {
                        ToDevice::Opened { .. } => payers.push(member),
                        // A writer does not pay for the changes that came through other nodes.
                        ToDevice::Stored(_) if !has_chunks => payers.push(member),
                        _ => {}
                    }
                    state.send(member, message);
                }
                Output::Request(kind, operation) => {
                    if kind == Request::Write {
                        state.write_bytes = 0;
                    }
                    self.requested_at = Instant::now();
                    self.is_loading = operation.known.is_empty();
                    self.request = Some(execute(&engine, &state.name, kind, operation));
                }
                Output::Announce(announcement) => engine.announce(&state.name, announcement),
                Output::Conflict(dot) => tracing::error!(
                    document = ?state.name,
                    %dot,
                    "a writer has given one dot two values, so the copies of a document may differ"
                ),
            }
        }
        if !payers.is_empty() {
            let share = started.elapsed() / payers.len() as u32;
            for member in payers {
                state.charge(member, share);
            }
        }
        self.review_catch_ups(state);
        let is_freed = state.is_idle() && engine.documents().remove(state, self.kind);
        if is_freed {
            // The last reference to the room may be dropped on a worker.
            state.empty(&SyncError::unavailable("the document was closed"));
        }
        !is_freed
    }

    /// Queues for a permit if a device needs one, and limits the time for which the room holds any.
    fn review_catch_ups(&mut self, state: &State) {
        self.has_stalled = state.has_stalled_catch_up();
        if self.has_stalled || !state.needs_catch_up() {
            self.catch_up = None;
        } else if self.catch_up.is_none() {
            let permits = Arc::clone(&state.resources.catch_ups);
            self.catch_up = Some(Box::pin(async { permits.acquire_owned().await.ok() }));
        }

        self.stall = None;
        if state.holds_catch_up() {
            self.stall = Some(Box::pin(time::sleep_until(self.requested_at + STALL)));
        }
    }

    fn handle(&mut self, state: &mut State, event: Event) {
        state.review_load();
        match event {
            Event::Replied(reply) if !state.has_failed => {
                state.handle_reply(reply);
                self.start_pause(state);
            }
            Event::Input | Event::Replied(_) | Event::Resumed => {}
            Event::MayCatchUp(permit) => state.admit(permit),
            Event::Stalled => state.release_catch_ups(),
            Event::KeyChanged => state.cache.handle_key_changed(),
            Event::Announced(announcement) => state.cache.handle_announcement(&announcement),
            Event::Tick => {
                state.linger_ticks = state.linger_ticks.saturating_sub(1);
                state.cache.tick();
            }
            Event::Stopped => state.fail(Error::Stopped),
        }
        if self.changes.skip_queued() {
            state.cache.handle_key_changed();
        }
        state.cache.set_paused(self.pause.is_some());
    }

    /// Lets the edits of several writers accumulate, because a write or a frame costs about the
    /// same for one edit as for ten. The slower the node replies, the more it batches. A single
    /// writer causes no pause, because it may wait for each edit before it makes the next.
    fn start_pause(&mut self, state: &mut State) {
        let pause = MAX_PAUSE.min(self.requested_at.elapsed() * PAUSE_FACTOR);
        if mem::take(&mut state.has_new_author) && pause >= MIN_PAUSE {
            self.pause = Some(Box::pin(time::sleep(pause)));
        }
    }

    fn poll(&mut self, state: &mut State) -> Option<Output> {
        loop {
            state.admit(None);
            state.review_load();
            if mem::take(&mut state.has_failed) {
                self.request = None;
            }
            if let Some(output) = state.guarded(|cache| Ok(cache.poll()?)) {
                return output;
            }
        }
    }
}

/// Waits for the future, and removes it. Waits for ever if there is none. Cancel-safe.
async fn finish<T>(slot: &mut Option<BoxFuture<'static, T>>) -> T {
    let Some(future) = slot else {
        return std::future::pending().await;
    };
    let output = future.await;
    *slot = None;
    output
}

fn execute(
    engine: &Arc<Engine<Chunks>>,
    name: &str,
    kind: Request,
    operation: Operation,
) -> BoxFuture<'static, Result<Reply, Error>> {
    let key = key(name);
    if kind == Request::Fetch
        && let Some(reply) = engine.fetch_locally(&key, &operation)
    {
        return Box::pin(std::future::ready(Ok(reply)));
    }
    let request = Chunks::request(key, kind, operation);
    let call = Call::new(engine, kind == Request::Write, |call| async move {
        let outcome = call.engine.execute(&request, call.deadline).await?;
        Chunks::reply(&outcome).ok_or(Error::InvalidReply)
    });
    call.into_future()
}

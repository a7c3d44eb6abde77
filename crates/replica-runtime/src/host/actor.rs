//! The task that drives one node's state machine and owns its store.
//!
//! The actor works in batches. It drains its inbox, commits all resulting changes at once, and then
//! releases the messages and replies that depend on them (group commit). The next batch accumulates
//! in the inbox during the commit.

mod inputs;

use replica::api::RequestId;
use replica::layout::ApplyError;
use replica::protocol::Now;
use replica::storage::StorageError;
use replica::{NodeId, RequestError};
use std::any::Any;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};
use std::{fmt, future, io, mem, thread};
use tokio::sync::{mpsc, oneshot};
use tokio::time::{self, Sleep};

use super::admission::FreeSpace;
use super::control::{Command, Health};
use super::inbox::Inbox;
use super::machine::leader;
use super::mailbox::{Input, Inspection, Shared, URGENT_MESSAGES, Weighed};
use super::plans::Plans;
use super::saving::Saving;
use super::watch::Watch;
use super::watchdog::{Clients, Watchdog};
use super::{
    Batches, Control, Disk, Flush, InboxLimits, Keyspace, LayoutError, Machine, Mailbox, Output,
    Signal,
};
use crate::system::{Clock, blocking, may_block, milliseconds};

/// The capacity of the output buffer that is kept between batches.
const KEPT_OUTPUTS: usize = 1 << 12;

/// How long an actor without timers sleeps, in milliseconds.
const IDLE_MS: u64 = 1_000;

/// Sends a message to a peer, or drops it. It MUST NOT block.
pub type Router<T> = Box<dyn FnMut(NodeId, T) + Send>;

/// The event loop of a node, which drives the node's state machine ([`Machine`]).
///
/// Each iteration passes one batch of inputs, such as requests and peers' messages, to the state
/// machine. It commits the resulting changes to the store, and only then sends the resulting
/// messages and replies.
pub struct Actor<M: Machine> {
    node: NodeId,
    /// Declared before the channels, so that it is dropped before [`Control::ended`] completes.
    disk: Box<dyn Disk>,
    /// The values that must outlive `disk`. This field is declared later, so it is dropped later.
    kept: Vec<Arc<dyn Any + Send + Sync>>,
    shared: Arc<Shared<M>>,
    health: Arc<Health>,
    router: Router<M::Message>,
    inbox: Inbox<M>,
    urgent: mpsc::Receiver<Weighed<M>>,
    signals: mpsc::UnboundedReceiver<Command>,
    plans: Plans,
    clients: Clients<M>,
    batch: Batch<M>,
    request_timeout: Duration,
    /// The number of consecutive batches that ended at one of their limits.
    full_batches: u64,
    next_request: u64,
    /// When `Now::elapsed_ms` was zero.
    started: Instant,
    clock: Clock,
    space: FreeSpace,
    saving: Saving,
    watch: Watch,
    watchdog: Arc<Watchdog<M>>,
    is_stopping: bool,
    has_failed: bool,
    was_up: bool,
}

/// The work of one batch.
struct Batch<M: Machine> {
    commands: Vec<Command>,
    /// The channels to notify once the signals are committed.
    acknowledgements: Vec<oneshot::Sender<()>>,
    changes: Batches,
    /// Whether `changes` includes the changes that may be deferred.
    is_flushed: bool,
    outputs: Vec<Output<M>>,
    inspections: Vec<Inspection<M>>,
}

impl<M: Machine> Actor<M> {
    /// Creates the event loop for `machine`, and the [`Mailbox`] through which other tasks send it
    /// inputs. `disk` MUST already hold the initial state of `machine`.
    ///
    /// The clock that `machine` sees starts with this call, so the time spent loading its data does
    /// not count against its timeouts.
    ///
    /// # Panics
    /// Panics if `machine` has no keyspace, or if `limits.inputs` is out of range.
    pub fn new(
        machine: M,
        disk: Box<dyn Disk>,
        router: Router<M::Message>,
        limits: InboxLimits,
    ) -> (Self, Mailbox<M>) {
        let node = leader(&machine).config().node;
        let timeout_ms = leader(&machine).config().request_timeout_ms;
        let health = Arc::new(Health::default());
        health.publish(&machine, false);
        let is_synced = disk.interval().is_none() && disk.waits();
        let shared = Arc::new(Shared::new(machine, is_synced));
        let (control, signals) = Control::new(Arc::clone(&health));
        let (sender, inbox) = mpsc::channel(limits.inputs);
        let (urgent_sender, urgent) = mpsc::channel(URGENT_MESSAGES);
        let mailbox = Mailbox {
            node,
            inbox: sender,
            urgent: urgent_sender,
            limits,
            shared: Arc::clone(&shared),
            control,
        };
        let actor = Self {
            node,
            space: FreeSpace::new(node, disk.room()),
            saving: Saving::new(disk.interval()),
            watch: Watch::new(node),
            watchdog: Watchdog::new(&shared, &health),
            disk,
            kept: Vec::new(),
            shared,
            health,
            router,
            inbox: Inbox::new(inbox, limits),
            urgent,
            signals,
            plans: Plans::default(),
            clients: Clients::<M>::default(),
            batch: Batch {
                commands: Vec::new(),
                acknowledgements: Vec::new(),
                changes: Vec::new(),
                is_flushed: false,
                outputs: Vec::new(),
                inspections: Vec::new(),
            },
            request_timeout: Duration::from_millis(timeout_ms),
            full_batches: 0,
            next_request: 0,
            started: Instant::now(),
            clock: Clock::default(),
            is_stopping: false,
            has_failed: false,
            was_up: false,
        };
        actor.publish_impairments();
        (actor, mailbox)
    }

    pub(crate) fn with_clock(self, clock: Clock) -> Self {
        Self { clock, ..self }
    }

    /// Starts the event loop: on its own thread if every commit waits for the disk, and otherwise
    /// as a task of the current tokio runtime.
    ///
    /// As a task, the event loop receives requests without a thread switch, and handles everything
    /// that the other tasks have queued in one batch. But whenever it blocks on the disk, tokio
    /// must move the worker thread's other tasks to another thread (`block_in_place`). If every
    /// commit blocks, those moves cost more than the avoided thread switches. A current-thread
    /// runtime cannot move its tasks, so a store with a sync interval gets its own thread there
    /// too.
    ///
    /// # Errors
    /// Fails if the operating system cannot start a thread.
    pub fn spawn(self) -> io::Result<()> {
        if self.disk.waits() || (self.disk.interval().is_some() && !may_block()) {
            return self.spawn_thread().map(drop);
        }
        self.watchdog.spawn()?;
        tokio::spawn(self.run());
        Ok(())
    }

    /// Starts the event loop on its own thread.
    ///
    /// # Errors
    /// Fails if the operating system cannot start a thread.
    pub fn spawn_thread(self) -> io::Result<thread::JoinHandle<()>> {
        self.watchdog.spawn()?;
        self.health.has_own_thread.store(true, Relaxed);
        let thread = thread::Builder::new().name(format!("node-{}", self.node.0));
        thread.spawn(move || match tokio::runtime::Builder::new_current_thread().enable_time().build() {
            Ok(runtime) => runtime.block_on(self.run()),
            Err(error) => {
                tracing::error!(%error, "the operating system refused a resource that the node needs");
            }
        })
    }

    /// Runs one batch of the inputs that have already arrived. Tests can use this instead of
    /// spawning the event loop.
    pub fn step(&mut self) {
        self.run_batch(None);
    }

    async fn run(mut self) {
        let mut alarm = pin!(time::sleep(Duration::ZERO));
        self.step();
        while !(self.is_stopping && self.inbox.is_empty()) {
            let first = self.wait(alarm.as_mut()).await;
            self.run_batch(first);
        }
        if let Err(error) = blocking(|| self.disk.close()) {
            tracing::error!(node = %self.node, %error, "the store was not closed properly");
        }
    }

    /// Waits for an input, a signal or the next timer.
    async fn wait(&mut self, mut alarm: Pin<&mut Sleep>) -> Option<Weighed<M>> {
        let due = time::Instant::now() + self.time_to_next_timer();
        // An early alarm is harmless, and resetting it has a cost.
        if alarm.is_elapsed() || due < alarm.deadline() {
            alarm.as_mut().reset(due);
        }
        let has_work = self.inbox.has_backlog();
        let first = tokio::select! {
            biased;
            () = future::ready(()), if has_work => None,
            Some(first) = self.urgent.recv() => Some(first),
            first = self.inbox.arrivals.recv() => {
                self.is_stopping |= first.is_none();
                first
            }
            Some(command) = self.signals.recv() => {
                self.batch.commands.push(command);
                None
            }
            () = alarm => None,
        };
        // Lets other ready tasks add their inputs to the same batch.
        tokio::task::yield_now().await;
        first
    }

    fn now(&self) -> Now {
        self.clock.now(self.started)
    }

    fn time_to_next_timer(&self) -> Duration {
        let elapsed_ms = self.now().elapsed_ms;
        let deadline = deadline(&*self.shared.read());
        let wait_ms = deadline.map_or(IDLE_MS, |due| due.saturating_sub(elapsed_ms));
        let wait = Duration::from_millis(wait_ms);
        let save = self.saving.time_to_next_save().filter(|_| !self.has_failed);
        save.map_or(wait, |save| save.min(wait))
    }

    fn run_batch(&mut self, first: Option<Weighed<M>>) {
        self.space.refresh(|| {
            self.watchdog
                .during(&mut self.inbox, &mut self.clients, || self.disk.room())
        });
        if self.watch.is_due() {
            self.watch.check(&mut self.shared.read().keyspaces());
        }
        self.publish_impairments();
        self.inbox.expire(self.node);
        self.take_inputs(first);
        self.publish_overload();
        match self.commit() {
            Ok(()) => self.shared.set_durable(true),
            Err(error) => self.fail(&error),
        }
        // A client that gets a reply may ask for the key count next.
        self.health.publish(&*self.shared.read(), self.has_failed);
        if self.health.is_up.load(Relaxed) && !self.was_up {
            self.was_up = true;
            blocking(|| self.disk.handle_up());
        }
        self.release();
    }

    fn publish_overload(&mut self) {
        let now = self.now();
        let has_clients = self.has_waiting_clients();
        let machine = self.shared.read();
        let pressures = machine.keyspaces().map(|keyspace| keyspace.pressure(now));
        let gate = &self.health.gate;
        let unseen = self.shared.queued_requests();
        self.inbox
            .check_overload(gate, pressures, unseen, has_clients, self.request_timeout);
    }

    /// Returns whether a client still waits after the current batch.
    fn has_waiting_clients(&self) -> bool {
        let outputs = &self.batch.outputs;
        let replies = outputs.iter().filter(|it| matches!(it, Output::Reply(..)));
        self.clients.len() > outputs.len() || self.clients.len() > replies.count()
    }

    fn publish_impairments(&self) {
        self.health.is_disk_full.store(self.space.is_low(), Relaxed);
        self.health
            .is_clock_ahead
            .store(self.watch.is_clock_ahead(), Relaxed);
    }

    fn take_commands(&mut self) {
        while let Ok(command) = self.signals.try_recv() {
            self.batch.commands.push(command);
        }
        if self.batch.commands.is_empty() {
            return;
        }
        let now = self.now();
        let shared = Arc::clone(&self.shared);
        let mut machine = shared.write();
        for command in mem::take(&mut self.batch.commands) {
            match command {
                Command::Signal(signal, done) => {
                    self.handle_signal(&mut machine, signal, now);
                    self.batch.acknowledgements.extend(done);
                }
                Command::Apply(_, reply) if self.has_failed => {
                    let _cancelled = reply.send(Err(LayoutError::NotRunning));
                }
                Command::Apply(plan, reply) => self.plans.start(&mut *machine, *plan, reply, now),
                Command::Keep(value) => self.kept.push(value),
                Command::Status(_) if self.has_failed => {}
                Command::Status(reply) => {
                    let status = leader(&*machine).layout_status(now);
                    let _cancelled = reply.send(status.ok_or(ApplyError::Fixed.into()));
                }
            }
            machine.lead(now);
        }
        // A command can change the machine. The end of the batch sets the flag again.
        machine.note_uncommitted(shared.is_durable());
        shared.set_durable(false);
    }

    fn handle_signal(&mut self, machine: &mut M, signal: Signal, now: Now) {
        match signal {
            Signal::Save => self.saving.request(),
            Signal::Stop => {
                self.is_stopping = true;
                self.inbox.arrivals.close();
                self.urgent.close();
            }
            _ => {
                for keyspace in machine.keyspaces_mut() {
                    keyspace.handle_signal(signal, now);
                }
            }
        }
    }

    fn handle(&mut self, machine: &mut M, input: Input<M>, now: Now, time: Instant) {
        let admission = self.space.admission(now);
        match input {
            Input::Request {
                request,
                client,
                arrived,
                stage,
                ..
            } => {
                self.next_request += 1;
                let id = RequestId(self.next_request);
                let waited_ms = milliseconds(time.saturating_duration_since(arrived));
                let admission = admission.after_waiting(waited_ms, stage);
                if let Err(error) = machine.handle_request(id, request, admission) {
                    M::reply(client, self.node, id, Err(error));
                } else {
                    self.clients.insert(id, client);
                }
            }
            Input::Message(from, message) => machine.handle_message(from, message, admission),
            Input::Inspect(inspection) => self.batch.inspections.push(inspection),
        }
    }

    fn commit(&mut self) -> Result<(), StorageError> {
        let saves = self.saving.is_deferred() && self.batch.is_flushed && !self.has_failed;
        self.saving.end_batch(saves);
        if self.batch.changes.is_empty() && !saves {
            return Ok(());
        }
        let waits = self.disk.waits();
        let changes = mem::take(&mut self.batch.changes);
        self.space.note_commit(&changes);
        let commit = || {
            if saves {
                self.disk.sync_soon(changes)
            } else {
                self.disk.commit(changes)
            }
        };
        if waits {
            blocking(|| {
                self.watchdog
                    .during(&mut self.inbox, &mut self.clients, commit)
            })
        } else {
            commit()
        }
    }

    /// Stops serving, and replaces the outputs that depended on the failed commit with errors.
    fn fail(&mut self, error: &StorageError) {
        let node = self.node;
        self.has_failed = true;
        self.health.storage_failure.get_or_init(|| error.clone());
        self.plans = Plans::default();
        tracing::error!(%node, %error, "storage failed; the node stops serving");
        let mut unsent = Vec::new();
        for output in mem::take(&mut self.batch.outputs) {
            match output {
                Output::Send(to, message) => unsent.push((to, message)),
                Output::Reply(id, _) => {
                    let failed = RequestError::StorageFailed {
                        node,
                        cause: error.to_string(),
                    };
                    self.batch.outputs.push(Output::Reply(id, Err(failed)));
                }
            }
        }
        let mut machine = self.shared.write();
        machine.handle_storage_failure(error, unsent);
        machine.take_outputs(&mut self.batch.outputs);
        machine.take_batches(Flush::All, &mut Vec::new());
    }

    fn release(&mut self) {
        for output in self.batch.outputs.drain(..) {
            match output {
                Output::Send(to, message) => (self.router)(to, message),
                Output::Reply(id, result) => {
                    if let Some(client) = self.clients.remove(&id) {
                        self.saving
                            .withhold(M::reply(client, self.node, id, result));
                    }
                }
            }
        }
        self.batch.outputs.shrink_to(KEPT_OUTPUTS);
        if self.clients.is_empty() {
            self.clients.shrink_to(KEPT_OUTPUTS);
        }
        if self.saving.is_withholding() && !self.is_disk_behind() {
            self.saving.release_permits();
        }
        self.plans.release();
        for done in self.batch.acknowledgements.drain(..) {
            let _cancelled = done.send(());
        }
        if !self.batch.inspections.is_empty() {
            let inspections = mem::take(&mut self.batch.inspections);
            blocking(|| {
                let machine = self.shared.read();
                for inspect in inspections {
                    inspect(&machine);
                }
            });
        }
    }

    fn is_disk_behind(&self) -> bool {
        self.saving.is_deferred() && !self.has_failed && self.disk.waits()
    }
}

impl<M: Machine> fmt::Debug for Actor<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Actor")
            .field("node", &self.node)
            .finish_non_exhaustive()
    }
}

fn deadline(machine: &impl Machine) -> Option<u64> {
    machine.keyspaces().filter_map(Keyspace::deadline).min()
}

#[cfg(test)]
mod tests;

//! A request and its options.

use bytes::Bytes;
use replica::api::{Floor, OperationId};
use replica::{Command, Config, Level, Outcome, Policy, Request, Session};
use std::panic::resume_unwind;
use std::sync::Arc;
use std::time::Duration;
use std::{fmt, thread};
use tokio::runtime;
use tokio::time::{self, Instant};

use super::{Engine, Error};
use crate::host::{Control, Stage};
use crate::net::BoxFuture;
use crate::system::random;

/// How long after its deadline a call stops waiting for a node that is blocked, for example on its disk.
const GRACE: Duration = Duration::from_secs(1);

/// The longest timeout. Adding a longer one to the current time could overflow.
const MAX_TIMEOUT: Duration = Duration::from_secs(1 << 30);

/// A request that runs when it is awaited. Its methods set the request's options.
///
/// ```
/// # use replica_runtime::{LastWriterWins, Level, testing::Cluster};
/// # use std::time::Duration;
/// # #[tokio::main] async fn main() -> Result<(), replica_runtime::Error> {
/// let cluster = Cluster::<LastWriterWins<String>>::start(3).await;
/// let mut session = cluster.node(1).session();
/// let put = cluster.node(1).put("sky", &"blue".into());
/// put.level(Level::One).session(&mut session).await?;
/// // The session reads its own write through any node, even at level `One`.
/// let get = cluster.node(3).get("sky").level(Level::One).session(&mut session);
/// assert_eq!(get.timeout(Duration::from_secs(30)).await?.as_deref(), Some("blue"));
/// # Ok(()) }
/// ```
///
/// While the node is starting or recovering, or too few nodes are reachable, the request waits until
/// its timeout. It then fails with the [`Error`] of its last attempt.
///
/// # Local reads
///
/// A `get` costs one look-up if the node is a replica of the key and the level needs one replica,
/// as under gossip. Give each reading task its own clone of the `Node`, so that threads share no
/// reference count.
///
/// On a disk, such a read waits while a write of its key is being committed. It may also wait for
/// the commits of other keys if the node is very busy, the key has expired, or the value type is
/// `Siblings`. In a session, only a read that finds a last-writer-wins value without a deadline
/// avoids that wait.
///
/// Inside a tokio task, do not pass a call to another executor's `block_on`. A read sometimes
/// yields to tokio, and would never be woken.
#[must_use = "a request does nothing until it is awaited"]
pub struct Call<'a, T> {
    options: Options<'a>,
    job: Box<dyn Job<'a, T> + 'a>,
}

/// What a [`Call`] does.
pub(super) trait Job<'a, T>: Send {
    /// Returns the future of the call, which does nothing until it is polled.
    fn start(self: Box<Self>, options: Options<'a>) -> BoxFuture<'a, Result<T, Error>>;

    /// Completes the call on this thread, if it needs no request. The job must then not start.
    fn complete_here(&mut self, options: &mut Options<'a>) -> Option<Result<T, Error>> {
        let _ = options;
        None
    }
}

/// A call that makes requests. `run` gets the options and the deadline.
struct Requests<F> {
    is_write: bool,
    run: F,
}

#[derive(Debug)]
pub(super) struct Options<'a> {
    pub(super) level: Level,
    timeout: Duration,
    pub(super) session: Option<&'a mut Session>,
    idempotency_key: Option<&'a mut IdempotencyKey>,
}

/// An ID that makes one write execute at most once, however often and through whichever node it is
/// retried.
///
/// Use one key for all attempts of one write, and never for another write. Gossip clusters and
/// [`Level::Sloppy`] do not support idempotency keys. Neither do `expire`, `persist` and the atomic
/// operations of [`LastWriterWins`](crate::LastWriterWins), which fail with
/// [`RequestError::ExecuteNotOffered`](replica::RequestError::ExecuteNotOffered).
///
/// If a reachable replica has a record of an earlier attempt, a retry returns that attempt's
/// result, once enough replicas have stored the write to meet the level. Otherwise the retry
/// executes the write, but only if all replicas confirm that they have no such record. See
/// [`Request::retry_of`].
#[derive(Debug)]
pub struct IdempotencyKey {
    id: OperationId,
    /// Whether an earlier attempt may have taken effect.
    is_used: bool,
}

impl IdempotencyKey {
    /// Returns a new, random key.
    pub fn random() -> Self {
        let id = OperationId::new(u128::from(random()) << 64 | u128::from(random()));
        Self { id, is_used: false }
    }

    /// Returns the idempotency key with the given ID, for a write that may have been attempted
    /// elsewhere or before a restart. The write is treated as a retry. If there was in fact no
    /// earlier attempt, all replicas of the written key must be reachable to confirm that.
    pub const fn resume(id: u128) -> Self {
        Self {
            id: OperationId::new(id),
            is_used: true,
        }
    }

    /// Returns the ID to pass to [`resume`](Self::resume).
    pub const fn id(&self) -> u128 {
        self.id.as_u128()
    }
}

impl<'a, T: 'a> Call<'a, T> {
    pub(crate) fn new<P, F>(
        engine: &Arc<Engine<P>>,
        is_write: bool,
        run: impl FnOnce(Context<'a, P>) -> F + Send + 'a,
    ) -> Self
    where
        P: Policy,
        F: Future<Output = Result<T, Error>> + Send + 'a,
    {
        let config = &engine.config;
        let engine = Arc::clone(engine);
        let run = move |options: Options<'a>, deadline| -> BoxFuture<'a, Result<T, Error>> {
            // A call that waits in vain takes memory and CPU time from the others. A read at level
            // `One` rarely needs the event loop.
            if (is_write || options.level != Level::One)
                && let Some(Err(error)) = engine.control().map(Control::admit_call)
            {
                return Box::pin(async { Err(error.into()) });
            }

            let service = Arc::clone(&engine.service);
            let result = run(Context {
                engine,
                deadline,
                stage: Stage::First,
                options,
            });
            Box::pin(async move {
                result
                    .await
                    .map_err(|error| service.outdated.explain(error))
            })
        };
        Self::of_job(config, Requests { is_write, run })
    }

    /// Returns the call of `job`, with the default options of a node with `config`.
    pub(super) fn of_job(config: &Config, job: impl Job<'a, T> + 'a) -> Self {
        let options = Options {
            level: if config.gossip.is_some() {
                Level::One
            } else {
                Level::Quorum
            },
            timeout: Duration::from_millis(config.request_timeout_ms),
            session: None,
            idempotency_key: None,
        };
        Self {
            options,
            job: Box::new(job),
        }
    }

    /// Returns the future of this call with other options.
    pub(super) fn start_with(self, options: Options<'a>) -> BoxFuture<'a, Result<T, Error>> {
        self.job.start(options)
    }

    /// Sets the consistency level. The default is `Quorum`, or `One` in a gossip cluster.
    pub const fn level(mut self, level: Level) -> Self {
        self.options.level = level;
        self
    }

    /// Sets the timeout. The default is [`request_timeout_ms`](replica::Config::request_timeout_ms).
    ///
    /// A longer timeout only extends the wait for enough nodes to be up, and for room on the links.
    /// Once the request has started, `request_timeout_ms` still limits it.
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.options.timeout = timeout.min(MAX_TIMEOUT);
        self
    }

    /// Runs the request in a [session](super::Node::session), and records in the session which
    /// writes the request has seen or made.
    pub const fn session(mut self, session: &'a mut Session) -> Self {
        self.options.session = Some(session);
        self
    }

    /// Makes a write execute at most once across all calls with this key. Reads ignore the key.
    ///
    /// The closure of an update runs on every attempt, but only one attempt's change is stored.
    pub const fn idempotent(mut self, key: &'a mut IdempotencyKey) -> Self {
        self.options.idempotency_key = Some(key);
        self
    }

    /// Runs the request from code that is not async, and blocks the thread until it completes.
    ///
    /// ```
    /// # use replica_runtime::{stores::Gossip, testing::Cluster};
    /// # #[tokio::main] async fn main() -> Result<(), replica_runtime::Error> {
    /// # let cluster = Cluster::<Gossip>::start(1).await;
    /// # let node = cluster.node(1).clone();
    /// node.put("sky", "blue").await?;
    /// let reader = std::thread::spawn(move || node.get("sky").wait());
    /// assert_eq!(reader.join().unwrap()?.as_deref(), Some(&b"blue"[..]));
    /// # Ok(()) }
    /// ```
    ///
    /// This suits a `get` that this node can complete alone, as under gossip. Such a read costs a
    /// look-up, unless a write of its key is being committed or the value has expired. Every other
    /// call starts a thread, so await frequent ones instead.
    ///
    /// The node's runtime must keep running meanwhile. Do not call this on the only thread of that
    /// runtime, where any call but such a read usually times out.
    ///
    /// # Errors
    /// Fails as the awaited request would, or if the operating system refuses the thread.
    #[doc(alias("blocking", "block_on", "sync", "get_local"))]
    pub fn wait(mut self) -> Result<T, Error>
    where
        T: Send,
    {
        if let Some(result) = self.job.complete_here(&mut self.options) {
            return result;
        }
        // The caller's thread may belong to a runtime, and then cannot enter another.
        let run = move || {
            let runtime = runtime::Builder::new_current_thread().enable_time().build();
            runtime.map(|runtime| runtime.block_on(self.into_future()))
        };
        let result = thread::scope(|scope| {
            let thread = thread::Builder::new().spawn_scoped(scope, run)?;
            thread.join().unwrap_or_else(|panic| resume_unwind(panic))
        });
        result.map_err(|error| Error::NoThread(error.to_string()))?
    }
}

impl<'a, T: 'a> IntoFuture for Call<'a, T> {
    type Output = Result<T, Error>;
    type IntoFuture = BoxFuture<'a, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        self.job.start(self.options)
    }
}

impl<'a, T: 'a, F> Job<'a, T> for Requests<F>
where
    F: FnOnce(Options<'a>, Instant) -> BoxFuture<'a, Result<T, Error>> + Send + 'a,
{
    fn start(self: Box<Self>, options: Options<'a>) -> BoxFuture<'a, Result<T, Error>> {
        Box::pin(async move {
            let deadline = Instant::now() + options.timeout;
            let run = (self.run)(options, deadline);
            let result = time::timeout_at(deadline + GRACE, run).await;
            result.unwrap_or_else(|_| Err(timed_out(self.is_write)))
        })
    }
}

impl<T> fmt::Debug for Call<'_, T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Call")
            .field("options", &self.options)
            .finish_non_exhaustive()
    }
}

pub(crate) fn timed_out(may_take_effect: bool) -> Error {
    crate::host::timed_out(may_take_effect).into()
}

/// A running call. It applies the call's options to each protocol request.
pub(crate) struct Context<'a, P: Policy> {
    pub(crate) engine: Arc<Engine<P>>,
    pub(crate) deadline: Instant,
    /// The stage of the next request.
    stage: Stage,
    options: Options<'a>,
}

impl<P: Policy> Context<'_, P> {
    /// Fails if the deadline has passed. The call must not have changed anything yet.
    pub(crate) fn check_deadline(&self) -> Result<(), Error> {
        if Instant::now() < self.deadline {
            Ok(())
        } else {
            Err(timed_out(false))
        }
    }

    /// Returns the call's level, unless a session or an idempotency key needs requests of its own.
    pub(crate) fn shared_level(&self) -> Option<Level> {
        let is_plain = self.options.session.is_none() && !self.has_idempotency_key();
        is_plain.then_some(self.options.level)
    }

    /// Returns a call with the same level and deadline that borrows nothing.
    pub(crate) fn detached(&self) -> Context<'static, P> {
        Context {
            engine: Arc::clone(&self.engine),
            deadline: self.deadline,
            stage: self.stage,
            options: Options {
                level: self.options.level,
                timeout: self.options.timeout,
                session: None,
                idempotency_key: None,
            },
        }
    }

    pub(super) const fn has_idempotency_key(&self) -> bool {
        self.options.idempotency_key.is_some()
    }

    /// Returns the state of a key, and the writes that the read observed.
    pub(crate) async fn read(
        &mut self,
        key: Bytes,
        floor: &Floor,
    ) -> Result<(P::Cell, Floor), Error> {
        match self.execute(Command::get(key), floor).await? {
            Outcome::Read { cell, seen, .. } => Ok((cell, seen)),
            _ => Err(Error::InvalidReply),
        }
    }

    /// Reads a key from one replica that has the writes in `floor`, whatever the call's level is.
    pub(crate) async fn read_nearest(
        &mut self,
        key: Bytes,
        floor: &Floor,
    ) -> Result<P::Cell, Error> {
        let level = std::mem::replace(&mut self.options.level, Level::One);
        let read = self.read(key, floor).await;
        self.options.level = level;
        Ok(read?.0)
    }

    /// Executes a command that must observe the writes in `floor`.
    pub(crate) async fn execute(
        &mut self,
        command: Command<P::Write>,
        floor: &Floor,
    ) -> Result<Outcome<P::Cell>, Error> {
        let engine = Arc::clone(&self.engine);
        let deadline = self.deadline;
        self.execute_with(command, floor, |stage, request| async move {
            engine.execute_at(stage, &request, deadline).await
        })
        .await
    }

    /// Turns a command into a request, runs it with `execute`, and records the result.
    pub(crate) async fn execute_with<F: Future<Output = Result<Outcome<P::Cell>, Error>>>(
        &mut self,
        command: Command<P::Write>,
        floor: &Floor,
        execute: impl FnOnce(Stage, Request<P::Write>) -> F,
    ) -> Result<Outcome<P::Cell>, Error> {
        let key = command.key().clone();
        let is_write = command.is_write();
        let mut request = match &mut self.options.session {
            Some(session) => {
                self.engine.joined(self.deadline).await?;
                session.set_placement(self.engine.service.placement());
                fit(session, &self.engine)?;
                session.request(command, self.options.level)
            }
            None => Request::new(command, self.options.level),
        };
        request.floor.join(floor);
        let mut idempotency_key = self
            .options
            .idempotency_key
            .as_deref_mut()
            .filter(|_| is_write);
        let mut was_used = false;
        if let Some(key) = &mut idempotency_key {
            // The key must count as used if this future is dropped.
            was_used = std::mem::replace(&mut key.is_used, true);
            request = if was_used {
                request.retry_of(key.id)
            } else {
                request.named(key.id)
            };
        }
        let result = execute(self.stage, request).await;
        self.stage = Stage::FollowUp;
        if let (Some(key), Err(error)) = (idempotency_key, &result) {
            key.is_used = was_used || error.may_take_effect();
        }
        if let (Some(session), Ok(outcome)) = (&mut self.options.session, &result) {
            let _checked_before_the_next_request = session.note_per_key(&key, outcome);
        }
        result
    }
}

/// Checks the size of a session's token. If needed, first removes the writes that all replicas have.
fn fit<P: Policy>(session: &mut Session, engine: &Engine<P>) -> Result<(), Error> {
    if session.check_size().is_err() {
        for (id, partition) in engine.mailbox()?.read().node.partitions() {
            session.token_mut().prune(id, partition.stable());
        }
    }
    Ok(session.check_size()?)
}

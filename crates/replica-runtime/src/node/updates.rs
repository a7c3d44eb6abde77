//! Updates of one key that wait together share one read and one write.
//!
//! An update's closure borrows from its caller, so it runs in the caller's task. The update that
//! holds the key's lock is the *leader*. It reads the key and changes a [`Draft`]. It then invites
//! the waiting updates, one after the other, to change that draft too, and writes the result.
//!
//! **Invariant.** A *follower* began before the leader's read and has the leader's level, so that
//! read is as good as its own. A follower succeeds only if the shared write does.

use bytes::Bytes;
use replica::{Level, Policy, RequestError};
use std::any::Any;
use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::{self, OwnedMutexGuard, mpsc, oneshot};
use tokio::time::{self, Instant};

use super::{Context, Error, timed_out};
use crate::system::lock;

/// How long a leader waits for a follower to react. Its caller may have stopped polling it.
const PATIENCE: Duration = Duration::from_millis(50);

/// The value of a key, with the changes that are not written yet.
pub(crate) trait Draft: Sized + Send + 'static {
    type Policy: Policy;
    /// Whether an update may run again. A follower that is too large then waits for the next write.
    const REPEATS: bool = false;

    fn read(
        call: &mut Context<'_, Self::Policy>,
        key: Bytes,
    ) -> impl Future<Output = Result<Self, Error>> + Send;

    /// Returns whether a further update can be part of the same write.
    fn is_open(&self) -> bool {
        true
    }

    /// Writes the changes. If another write came first, returns the draft with which to start again.
    fn write(
        self,
        call: &mut Context<'_, Self::Policy>,
        turn: Arc<Turn>,
    ) -> impl Future<Output = Result<Option<Self>, Error>> + Send;
}

/// The updates of one key.
#[derive(Default)]
pub(super) struct Queue {
    lock: Arc<sync::Mutex<()>>,
    waiting: Mutex<Waiting>,
}

#[derive(Default)]
struct Waiting {
    next: u64,
    by_arrival: BTreeMap<u64, Waiter>,
}

#[derive(Clone)]
struct Waiter {
    /// `None` if the update cannot share a write.
    level: Option<Level>,
    deadline: Instant,
    invitations: mpsc::UnboundedSender<Invitation>,
}

/// A place in a queue. Dropping it leaves the queue.
struct Place(Arc<Queue>, u64);

/// The lock of a key. No other update of the key leads while it exists.
pub(crate) struct Turn {
    _guard: OwnedMutexGuard<()>,
    queue: Arc<Queue>,
    /// The number of updates that had arrived before the leader's read.
    arrivals: u64,
}

/// Whether the shared write has stored the changes. If not, they must be made again.
type Stored = Result<bool, Error>;

struct Invitation {
    /// An `Option` of the draft, which is `None` once the leader has moved on.
    draft: Arc<sync::Mutex<dyn Any + Send>>,
    /// A follower that has changed the draft asks for the result here.
    accepted: oneshot::Sender<oneshot::Sender<Stored>>,
}

/// Applies `change` to a draft of the key, and waits until that is written.
///
/// `change` must leave the draft as it was if it fails or panics. It runs again only if
/// [`Draft::REPEATS`] is set.
pub(crate) async fn update<D: Draft, R>(
    mut call: Context<'_, D::Policy>,
    key: Bytes,
    may_share: bool,
    mut change: impl FnMut(&mut D) -> Result<R, Error>,
) -> Result<R, Error> {
    let queue = call.engine.writers.queue(&key);
    let (invitations, mut invited) = mpsc::unbounded_channel();
    let level = call.shared_level().filter(|_| may_share);
    let deadline = call.deadline;
    let place = Place::new(
        &queue,
        Waiter {
            level,
            deadline,
            invitations,
        },
    );
    let mut locked = pin!(Arc::clone(&queue.lock).lock_owned());
    let guard = loop {
        let invitation = tokio::select! {
            biased;
            guard = &mut locked => break guard,
            () = time::sleep_until(deadline) => return Err(timed_out(false)),
            Some(invitation) = invited.recv() => invitation,
        };
        let accepted = match invitation.accept(&mut change) {
            Err(Error::Request(RequestError::ValueTooLarge { .. })) if D::REPEATS => None,
            other => other?,
        };
        if let Some((result, stored)) = accepted
            && written_by(deadline, stored).await?
        {
            return Ok(result);
        }
    };
    drop(place);
    let arrivals = lock(&queue.waiting).next;
    let turn = Arc::new(Turn {
        _guard: guard,
        queue,
        arrivals,
    });
    let mut draft = D::read(&mut call, key).await?;
    loop {
        let result = change(&mut draft)?;
        let turn = Arc::clone(&turn);
        let again = match turn.follower(0, level) {
            None => draft.write(&mut call, turn).await?,
            // The followers depend on the write even if the leader's caller drops this future.
            Some(_) => {
                let shared = call
                    .engine
                    .runtime
                    .spawn(write_shared(call.detached(), draft, turn));
                written_by(deadline, shared).await?
            }
        };
        match again {
            Some(newer) => draft = newer,
            None => return Ok(result),
        }
    }
}

/// Awaits a shared write, which has the latest deadline of all its updates.
async fn written_by<T, E>(
    deadline: Instant,
    write: impl Future<Output = Result<Result<T, Error>, E>>,
) -> Result<T, Error> {
    // The margin lets a write with nearly the same deadline report why it has failed.
    match time::timeout_at(deadline + PATIENCE, write).await {
        Ok(Ok(result)) => result,
        _ => Err(timed_out(true)),
    }
}

/// Lets the followers change `draft`, writes it, and tells them the result.
async fn write_shared<D: Draft>(
    mut call: Context<'static, D::Policy>,
    draft: D,
    turn: Arc<Turn>,
) -> Result<Option<D>, Error> {
    // Most of the leader's time is left for the write.
    let now = Instant::now();
    let until = now + call.deadline.saturating_duration_since(now) / 4;
    let draft = Arc::new(sync::Mutex::new(Some(draft)));
    let mut followers = Vec::new();
    let mut next = 0;
    let mut late = None;
    while late.is_none()
        && Instant::now() < until
        && draft.lock().await.as_ref().is_some_and(D::is_open)
        && let Some((number, waiter)) = turn.follower(next, call.shared_level())
    {
        let (accepted, mut answer) = oneshot::channel();
        let draft = Arc::clone(&draft);
        let _ = waiter.invitations.send(Invitation { draft, accepted });
        match time::timeout_at(until.min(Instant::now() + PATIENCE), &mut answer).await {
            Ok(follower) => followers.extend(follower.map(|it| (it, waiter.deadline))),
            Err(_) => late = Some((answer, waiter.deadline)),
        }
        next = number + 1;
    }
    let draft = draft
        .lock()
        .await
        .take()
        .expect("only the leader takes the draft");
    if let Some((mut answer, deadline)) = late
        && let Ok(follower) = answer.try_recv()
    {
        followers.push((follower, deadline));
    }
    let deadlines = followers.iter().map(|(_, deadline)| *deadline);
    call.deadline = deadlines.fold(call.deadline, Instant::max);
    let result = draft.write(&mut call, turn).await;
    for (follower, _) in followers {
        let _cancelled = follower.send(result.as_ref().map(Option::is_none).map_err(Error::clone));
    }
    result
}

impl Invitation {
    /// Changes the draft. Returns `None` if it is too late for that.
    fn accept<D: Draft, R>(
        self,
        change: impl FnOnce(&mut D) -> Result<R, Error>,
    ) -> Result<Option<(R, oneshot::Receiver<Stored>)>, Error> {
        let mut held = self.draft.try_lock().ok();
        let Some(Some(draft)) = held.as_mut().and_then(|it| it.downcast_mut::<Option<D>>()) else {
            return Ok(None);
        };
        let result = change(draft)?;
        let (sender, stored) = oneshot::channel();
        // The draft is still locked, so the leader cannot miss this answer.
        let _ = self.accepted.send(sender);
        Ok(Some((result, stored)))
    }
}

impl Turn {
    /// Returns the first waiter from the number `from` on, if it can follow a leader at `level`.
    fn follower(&self, from: u64, level: Option<Level>) -> Option<(u64, Waiter)> {
        let waiting = lock(&self.queue.waiting);
        let (number, waiter) = waiting.by_arrival.range(from..self.arrivals).next()?;
        (waiter.level? == level?).then(|| (*number, waiter.clone()))
    }
}

impl Place {
    fn new(queue: &Arc<Queue>, waiter: Waiter) -> Self {
        let mut waiting = lock(&queue.waiting);
        let number = waiting.next;
        waiting.next += 1;
        waiting.by_arrival.insert(number, waiter);
        Self(Arc::clone(queue), number)
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        lock(&self.0.waiting).by_arrival.remove(&self.1);
    }
}

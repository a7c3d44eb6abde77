//! The call that reads one key. If this node can complete the read alone, it only looks the key up.
//!
//! A read must not return a change that a crash could still undo, and a session must not record
//! one. So the shortcut needs the changes of its own key committed, but no others. In every other
//! case the read becomes a request, whose reply follows the commit.

use replica::api::Floor;
use replica::{Level, Policy};
use smallvec::SmallVec;
use std::cell::Cell;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use tokio::task::coop;

use super::call::{Job, Options};
use super::{Call, Engine, Error};
use crate::net::BoxFuture;

/// The reads at level `One` on one thread after which one of them lets other tasks run.
const READS_PER_YIELD: u32 = 1 << 8;

/// A reference to the engine that belongs to one handle. Reads through different handles then
/// update different reference counts, in different cache lines.
#[repr(align(64))]
pub(super) struct Reader<P: Policy>(pub(super) Arc<Engine<P>>);

/// A read as a job, and then as its own future, which saves an allocation.
enum Read<'a, P: Policy, T, F> {
    New(Target<P, F>),
    Unpolled(Target<P, F>, Options<'a>),
    Requested(BoxFuture<'a, Result<T, Error>>),
    Completed,
}

/// The key to read, and the function that converts its state into the result.
struct Target<P: Policy, F> {
    reader: Arc<Reader<P>>,
    key: SmallVec<[u8; 48]>,
    convert: F,
}

/// Returns a call that reads `key`, and converts its state with `convert`.
pub(super) fn call<'a, P: Policy, T: 'a>(
    reader: &Arc<Reader<P>>,
    key: &[u8],
    convert: impl FnOnce(P::Cell, &Engine<P>) -> Result<T, Error> + Send + 'a,
) -> Call<'a, T> {
    let target = Target {
        reader: Arc::clone(reader),
        key: SmallVec::from_slice(key),
        convert,
    };
    Call::of_job(&reader.0.config, Read::New(target))
}

impl<'a, P: Policy, T: 'a, F> Target<P, F>
where
    F: FnOnce(P::Cell, &Engine<P>) -> Result<T, Error> + Send + 'a,
{
    /// Returns the state of the key, if the read needs no request.
    fn look_up(&self, options: &mut Options<'_>, may_block: bool) -> Option<P::Cell> {
        let key = &self.key[..];
        let mailbox = self.reader.0.mailbox().ok()?;
        let (machine, committed) =
            mailbox.read_committed(may_block, |it| it.is_uncommitted(key))?;
        let partition = machine.node.partition_for(key)?;
        if partition.replicas_for_read(key, options.level)? > 1 {
            return None;
        }
        if let Some(session) = &mut options.session {
            session.set_placement(machine.node.placement());
            return partition.read_in_session(key, session, committed).cloned();
        }
        match partition.replica().map().get(key) {
            Some(cell)
                if P::deadline(cell).is_some_and(|at_ms| at_ms <= self.reader.0.unix_ms()) =>
            {
                None
            }
            cell => Some(cell.cloned().unwrap_or_default()),
        }
    }

    /// Returns the result of a look-up. The lock is released, because `convert` may take long.
    fn complete(self, cell: P::Cell, level: Level) -> Result<T, Error> {
        let engine = &self.reader.0;
        engine.log_completion(&self.key, false, level, None);
        (self.convert)(cell, engine).map_err(|error| engine.service.outdated.explain(error))
    }

    fn request(self, options: Options<'a>) -> BoxFuture<'a, Result<T, Error>> {
        let key = super::key(&self.key);
        let convert = self.convert;
        let call = Call::new(&self.reader.0, false, |mut call| async move {
            let (cell, _) = call.read(key, &Floor::default()).await?;
            convert(cell, &call.engine)
        });
        call.start_with(options)
    }
}

impl<P: Policy, T, F> Read<'_, P, T, F> {
    const fn take(&mut self) -> Self {
        std::mem::replace(self, Self::Completed)
    }
}

impl<'a, P: Policy, T: 'a, F> Job<'a, T> for Read<'a, P, T, F>
where
    F: FnOnce(P::Cell, &Engine<P>) -> Result<T, Error> + Send + 'a,
{
    fn start(mut self: Box<Self>, options: Options<'a>) -> BoxFuture<'a, Result<T, Error>> {
        if let Self::New(target) = self.take() {
            *self = Self::Unpolled(target, options);
        }
        Box::into_pin(self)
    }

    fn complete_here(&mut self, options: &mut Options<'a>) -> Option<Result<T, Error>> {
        let Self::New(target) = self.take() else {
            return None;
        };
        let Some(cell) = target.look_up(options, true) else {
            *self = Self::New(target);
            return None;
        };
        Some(target.complete(cell, options.level))
    }
}

// No field is ever pinned.
impl<P: Policy, T, F> Unpin for Read<'_, P, T, F> {}

impl<'a, P: Policy, T: 'a, F> Future for Read<'a, P, T, F>
where
    F: FnOnce(P::Cell, &Engine<P>) -> Result<T, Error> + Send + 'a,
{
    type Output = Result<T, Error>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        if let Self::Unpolled(_, options) = &*self {
            ready!(poll_turn(options.level, context));
        }
        let mut request = match self.take() {
            Self::Unpolled(target, mut options) => match target.look_up(&mut options, false) {
                Some(cell) => return Poll::Ready(target.complete(cell, options.level)),
                None => target.request(options),
            },
            Self::Requested(request) => request,
            Self::New(_) | Self::Completed => panic!("a read was polled after it had completed"),
        };
        let poll = request.as_mut().poll(context);
        *self = Self::Requested(request);
        poll
    }
}

/// Sometimes lets other tasks run, because programs may repeat a read until one has made a change.
///
/// A task may block on reads at level `One` with another executor, which tokio's budget would hang.
fn poll_turn(level: Level, context: &mut Context<'_>) -> Poll<()> {
    thread_local!(static READS: Cell<u32> = const { Cell::new(0) });
    if level != Level::One {
        return coop::poll_proceed(context).map(|budget| budget.made_progress());
    }
    READS.set((READS.get() + 1) % READS_PER_YIELD);
    if READS.get() == 0 {
        context.waker().wake_by_ref();
        return Poll::Pending;
    }
    Poll::Ready(())
}

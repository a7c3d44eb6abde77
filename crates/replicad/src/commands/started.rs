//! The state of a command that has been started, and when the next command may start.

use super::{Session, ask};
use crate::backend::BoxFuture;
use crate::resp::reply::Reply;

/// A command that has been started.
pub(crate) enum Started {
    /// The reply is known.
    Ready(Reply),
    /// Everything was submitted; the reply follows. The next command may start.
    Waiting(BoxFuture<Reply>),
    /// Something is still to be submitted. The next command may start when this is complete.
    Held(BoxFuture<Started>),
    /// The connection itself is still to be changed. The next command may start when that is done.
    Resumed(BoxFuture<Resume>),
    /// The reply is the last one; the connection closes behind it.
    Last(Reply),
}

/// The rest of a command that changes its connection.
pub(crate) type Resume = Box<dyn FnOnce(&mut Session) -> Started + Send>;

pub(super) type Continuation = Box<dyn FnOnce(&mut Session, Reply) -> Started + Send>;

impl Started {
    pub(super) fn waiting(future: impl Future<Output = Reply> + Send + 'static) -> Self {
        Self::Waiting(Box::pin(future))
    }

    pub(super) fn held(future: impl Future<Output = Started> + Send + 'static) -> Self {
        Self::Held(Box::pin(future))
    }

    /// Holds the next command like [`held`](Self::held). An error becomes the reply.
    pub(super) fn try_held(
        future: impl Future<Output = Result<Self, Reply>> + Send + 'static,
    ) -> Self {
        Self::held(async { future.await.unwrap_or_else(Self::Ready) })
    }

    pub(super) fn resumed<R>(future: impl Future<Output = R> + Send + 'static) -> Self
    where
        R: FnOnce(&mut Session) -> Self + Send + 'static,
    {
        Self::Resumed(Box::pin(async { Box::new(future.await) as Resume }))
    }

    /// Holds the next command if this one has too many keys to submit at once. The next command
    /// could otherwise overtake the remaining keys.
    pub(super) fn of_keys(self, keys: usize) -> Self {
        if keys > ask::KEYS_AT_A_TIME {
            self.awaited()
        } else {
            self
        }
    }

    /// Holds the next command until the reply is known.
    pub(super) fn awaited(self) -> Self {
        match self {
            Self::Waiting(reply) => Self::held(async { Self::Ready(reply.await) }),
            Self::Held(rest) => Self::held(async { rest.await.awaited() }),
            Self::Resumed(rest) => Self::resumed(async {
                let resume = rest.await;
                |session: &mut Session| resume(session).awaited()
            }),
            other => other,
        }
    }

    /// Continues with `next` once the reply is known.
    pub(super) fn then(self, next: Continuation) -> Self {
        match self {
            Self::Ready(reply) => Self::resumed(async { |it: &mut Session| next(it, reply) }),
            Self::Waiting(reply) => Self::held(async { Self::Ready(reply.await).then(next) }),
            Self::Held(rest) => Self::held(async { rest.await.then(next) }),
            Self::Resumed(rest) => Self::resumed(async {
                let resume = rest.await;
                |session: &mut Session| resume(session).then(next)
            }),
            Self::Last(reply) => Self::Last(reply),
        }
    }
}

impl From<Reply> for Started {
    fn from(reply: Reply) -> Self {
        Self::Ready(reply)
    }
}

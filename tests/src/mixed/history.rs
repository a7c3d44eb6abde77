//! What the clients of one key have sent and received.

use replica::{Level, NodeId};
use std::collections::BTreeSet;
use std::fmt;

use super::model::{Command, Kind, Reply, Span, State};

/// One reply for each command of a request, or the reason why there are none.
pub type Response = Result<Vec<Reply>, Failure>;

/// An error other than `WRONGTYPE`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Failure {
    /// The text of the error.
    pub message: String,
    /// Whether the outcome of the request is unknown.
    pub may_take_effect: bool,
}

/// A command or a transaction, and its response.
#[derive(Debug, Clone)]
pub(super) struct Call {
    pub(super) client: usize,
    pub(super) node: NodeId,
    pub(super) commands: Vec<Command>,
    pub(super) span: Span,
    pub(super) response: Response,
}

/// How the clients of a round behave.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Pattern {
    /// One client sends each request after the previous reply.
    Sequence,
    /// Several clients send a request at about the same time.
    Race,
    /// Several clients take a lock with `SET NX`, and delete it if they hold it.
    Lock,
}

/// The calls on a key from one inspection to the next.
#[derive(Debug, Clone)]
pub(super) struct Round {
    pub(super) key: String,
    pub(super) level: Level,
    /// Whether the key can hold counters, sets and hashes.
    pub(super) has_types: bool,
    pub(super) pattern: Pattern,
    pub(super) before: State,
    pub(super) calls: Vec<Call>,
}

impl Call {
    pub(super) fn is_write(&self) -> bool {
        !self.commands.iter().all(|command| command.is_read())
    }

    pub(super) fn is_unknown(&self) -> bool {
        self.response.as_ref().is_err_and(|it| it.may_take_effect)
    }

    /// Returns whether two calls ran at the same time. A write with an unknown outcome never ends.
    pub(super) fn overlaps(&self, other: &Self) -> bool {
        let precedes = |a: &Self, b: &Self| a.span.1 < b.span.0 && !a.is_unknown();
        !precedes(self, other) && !precedes(other, self)
    }

    pub(super) fn has(&self, is_wanted: impl Fn(Command) -> bool) -> bool {
        self.commands.iter().copied().any(is_wanted)
    }

    /// Iterates over the commands and their replies, unless the call has failed.
    pub(super) fn replies(&self) -> impl Iterator<Item = (Command, &Reply)> {
        self.commands
            .iter()
            .copied()
            .zip(self.response.iter().flatten())
    }
}

impl Round {
    /// Returns the state that the inspection, which is the last call, has found.
    pub(super) fn after(&self) -> Option<State> {
        let inspection = self.calls.last()?;
        State::inspected(&inspection.commands, inspection.response.as_ref().ok()?)
    }

    pub(super) fn has(&self, is_wanted: impl Fn(Command) -> bool) -> bool {
        self.calls.iter().any(|call| call.has(&is_wanted))
    }

    /// Returns the types of the values that the calls may have written.
    pub(super) fn written_kinds(&self) -> BTreeSet<Kind> {
        let stays_string = self.before.kind() == Some(Kind::String)
            && self.before.deadline.is_none()
            && !self.has(Command::deletes);
        let mut kinds = BTreeSet::new();
        for call in &self.calls {
            for (at, command) in call.commands.iter().enumerate() {
                let is_refused = match &call.response {
                    Ok(replies) => matches!(
                        (command, &replies[at]),
                        (_, Reply::WrongType)
                            | (Command::SetNx(_) | Command::SetIfEq(..), Reply::Null)
                    ),
                    Err(failure) => !failure.may_take_effect,
                };
                if is_refused {
                    continue;
                }
                kinds.extend(match command.creates() {
                    Some(Kind::Counter) if stays_string || !self.has_types => Some(Kind::String),
                    kind => kind,
                });
            }
        }
        kinds
    }

    pub(super) fn has_only_strings(&self) -> bool {
        let mut kinds = self.written_kinds().into_iter().chain(self.before.kind());
        !self.has_types || kinds.all(|kind| kind == Kind::String)
    }
}

impl fmt::Display for Round {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            key, level, before, ..
        } = self;
        writeln!(f, "  at {level:?}, from {before:?}")?;
        for call in &self.calls {
            let lines: Vec<_> = call.commands.iter().map(|it| it.line(key)).collect();
            let (start, end) = call.span;
            write!(
                f,
                "  {start}..{end} {}> {} = ",
                call.node.0,
                lines.join("; ")
            )?;
            match &call.response {
                Ok(replies) => writeln!(f, "{replies:?}")?,
                Err(failure) => writeln!(f, "{}", failure.message)?,
            }
        }
        Ok(())
    }
}

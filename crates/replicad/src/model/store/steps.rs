//! Requests that execute a list of steps on one key, and their replies.

use bytes::Bytes;
use crdt::causal::CausalContext;
use replica::api::{Floor, Mode};
use replica::policies::register;
use replica::{Level, NodeId, Outcome, RequestError};
use std::sync::Arc;

use super::{Allowance, ConflictPolicy, RecordProbe, Refusal, SHORT_BYTES, Share, Space};
use crate::model::BoxFuture;
use crate::model::policies::{RecordResult, RecordStep};

/// A list of operations (*steps*) on one key in one keyspace.
///
/// The key's coordinator executes the steps in order, as one atomic write. Each step has one
/// result. A step that fails changes nothing, and the later steps still run.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum Steps {
    /// Steps on the key's string.
    String(Vec<register::Step>),
    /// Steps on the key's record: its counter, set or hash.
    Record(Vec<RecordStep>),
}

/// A request to execute [`Steps`].
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct StepRequest {
    /// The key.
    pub key: Bytes,
    /// The steps.
    pub steps: Steps,
    /// The consistency level.
    pub level: Level,
    /// The session's causal dependencies in the keyspace of the steps.
    pub floor: Floor,
    /// The request's timeout in milliseconds. The store's configured request timeout applies
    /// instead if this is `None` or longer.
    pub timeout_ms: Option<u64>,
    /// The most bytes of members, fields and values in the results of all steps on a counter, set
    /// or hash together.
    ///
    /// After the first 1,024 members, fields and values, each one also reduces the limit for later
    /// steps by 128 bytes, to account for its memory overhead. A node that forwards the request
    /// lowers the limit to what a peer message can carry.
    pub max_reply_bytes: usize,
    /// The memory permit that the request holds until it completes.
    pub share: Share,
    /// The memory budget for replies that wait to be sent to the client. See [`StepResults::Later`]
    /// for what happens when it is exhausted.
    pub allowance: Allowance,
    /// An optional check of whether the key also has a counter, set or hash, which saves a separate
    /// read. It is ignored unless the steps operate on a string.
    pub probe: Option<RecordProbe>,
    /// Whether the causal dependencies in `floor` come from a read of the key at `level`. A replica
    /// then executes steps on the record, or a lone delete of the string, without another read, and
    /// so in order of arrival.
    pub(crate) has_read: bool,
    /// The other node that must execute the steps, if it matters which replica does.
    pub(crate) coordinator: Option<NodeId>,
}

/// The reply to a [`StepRequest`].
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct StepAnswer {
    /// One result for each step.
    pub results: StepResults,
    /// Whether the steps changed the key.
    pub took_effect: bool,
    /// The writes that the session's later requests must observe.
    pub seen: Floor,
    /// The writes that every replica has. A session can drop them from its token.
    pub stable: Arc<CausalContext>,
    /// The part of the request's [`Allowance`] that the results take.
    pub share: Share,
}

/// The results of [`Steps`], one for each step and in their order.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum StepResults {
    /// The results of [`Steps::String`].
    String(Vec<register::StepResult>),
    /// The results of [`Steps::Record`].
    Record(Vec<RecordResult>),
    /// The results were dropped, because the request's memory budget ([`Allowance`]) was exhausted.
    /// Submit the steps again once the earlier replies have been sent to the client, and keep the
    /// [`Refusal`] until then. Steps that [may write](Steps::is_write) never get this reply.
    Later(Refusal),
}

/// The reason why a [`StepRequest`] failed as a whole.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum StepError {
    /// The protocol rejected the request or could not complete it.
    #[error(transparent)]
    Request(#[from] RequestError),
    /// The store keeps concurrent strings as siblings. Nothing was changed.
    #[error(
        "this store keeps concurrent values as siblings (store.conflict = siblings), so its \
         strings support neither conditions nor expiry"
    )]
    Siblings,
    /// The coordinator's reply does not match the steps. The steps may have taken effect.
    #[error(
        "the coordinator's reply does not match the request; the request may have taken effect"
    )]
    InvalidReply,
}

/// The future reply to a submitted [`StepRequest`]. Dropping it does not cancel the request.
pub type PendingSteps = BoxFuture<Result<StepAnswer, StepError>>;

/// The reply to steps whose results are still encoded. The client's task decodes them, which keeps
/// that work off the node's task.
#[derive(Debug)]
pub(crate) struct Executed {
    pub(crate) reply: Result<Bytes, Refusal>,
    pub(crate) is_write: bool,
    pub(crate) took_effect: bool,
    pub(crate) seen: Floor,
    pub(crate) stable: Arc<CausalContext>,
    pub(crate) share: Share,
}

/// The keyspace and the number of the steps in a request.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Shape {
    space: Space,
    count: usize,
}

/// Returns whether strings support all steps, which requires that the nodes assign the timestamps.
pub(crate) const fn has_string_steps(conflict: ConflictPolicy) -> bool {
    matches!(conflict, ConflictPolicy::Hybrid | ConflictPolicy::Lamport)
}

/// Returns whether a step writes a string without depending on what the key holds.
pub(crate) fn overwrites(step: &register::Step) -> bool {
    matches!(
        step,
        register::Step::Put { condition: register::Condition::Always, returns_old: false, expiry, .. }
            if *expiry != register::Expiry::Keep
    )
}

impl Steps {
    /// Returns the keyspace that the steps work on.
    pub const fn space(&self) -> Space {
        match self {
            Self::String(_) => Space::Strings,
            Self::Record(_) => Space::Types,
        }
    }

    /// Returns whether any step may change the key.
    pub fn is_write(&self) -> bool {
        match self {
            Self::String(steps) => !steps.iter().all(register::Step::is_read),
            Self::Record(steps) => RecordStep::mode_of(steps) != Mode::Read,
        }
    }

    /// Returns whether any step can add data to the key.
    pub(crate) fn adds_data(&self) -> bool {
        let adds = |step: &register::Step| {
            !step.is_read()
                && !matches!(
                    step,
                    register::Step::Delete { .. } | register::Step::SetDeadline { .. }
                )
        };
        match self {
            Self::String(steps) => steps.iter().any(adds),
            Self::Record(steps) => steps.iter().any(RecordStep::adds_data),
        }
    }

    /// Returns the bytes of the values in the steps.
    pub(crate) fn value_bytes(&self) -> usize {
        let written = |step: &register::Step| match step {
            register::Step::Put { value, .. } => value.len(),
            _ => 0,
        };
        match self {
            Self::String(steps) => steps.iter().map(written).sum(),
            Self::Record(steps) => steps.iter().map(RecordStep::size).sum(),
        }
    }

    /// Returns what the reply to these steps must look like.
    pub(crate) const fn shape(&self) -> Shape {
        let count = match self {
            Self::String(steps) => steps.len(),
            Self::Record(steps) => steps.len(),
        };
        Shape {
            space: self.space(),
            count,
        }
    }
}

impl StepRequest {
    /// Creates a request at level `Quorum`, without a session and without limits.
    pub fn new(key: Bytes, steps: Steps) -> Self {
        Self {
            key,
            steps,
            level: Level::Quorum,
            floor: Floor::default(),
            timeout_ms: None,
            max_reply_bytes: usize::MAX,
            share: Share::default(),
            allowance: Allowance::default(),
            probe: None,
            has_read: false,
            coordinator: None,
        }
    }

    /// Sets the consistency level.
    #[must_use]
    pub const fn at(mut self, level: Level) -> Self {
        self.level = level;
        self
    }

    /// Sets the session's causal dependencies.
    #[must_use]
    pub fn after(mut self, floor: Floor) -> Self {
        self.floor = floor;
        self
    }
}

impl Executed {
    /// Takes the reply out of an [`Outcome::Executed`].
    pub(crate) fn of<C>(outcome: &Outcome<C>) -> Self {
        let took_effect = matches!(
            outcome,
            Outcome::Executed {
                took_effect: true,
                ..
            }
        );
        Self {
            reply: Ok(outcome.reply().cloned().unwrap_or_default()),
            is_write: outcome.is_write(),
            took_effect,
            seen: outcome.seen().clone(),
            stable: Arc::clone(outcome.stable()),
            share: Share::default(),
        }
    }

    /// Charges the reply to `allowance`. If that is spent, the reply to a read is dropped.
    pub(crate) fn within(mut self, allowance: &Allowance) -> Self {
        let bytes = self.reply.as_ref().map_or(0, Bytes::len);
        match allowance.share(if bytes < SHORT_BYTES { 0 } else { bytes }) {
            Ok(share) => self.share = share,
            Err(_) if self.is_write => {}
            Err(refusal) => self.reply = Err(refusal),
        }
        self
    }

    /// Decodes the results of steps that have this `shape`.
    pub(crate) fn decode(self, shape: Shape) -> Result<StepAnswer, StepError> {
        let results = match (self.reply, shape.space) {
            (Err(refusal), _) => Some(StepResults::Later(refusal)),
            (Ok(reply), Space::Strings) => register::StepResult::decode(&reply)
                .ok()
                .filter(|results| results.len() == shape.count)
                .map(StepResults::String),
            (Ok(reply), Space::Types) => postcard::from_bytes::<Vec<RecordResult>>(&reply)
                .ok()
                .filter(|results| results.len() == shape.count)
                .map(StepResults::Record),
        };
        Ok(StepAnswer {
            results: results.ok_or(StepError::InvalidReply)?,
            took_effect: self.took_effect,
            seen: self.seen,
            stable: self.stable,
            share: self.share,
        })
    }
}

//! One way to run the steps of a register, a table or an expiring value.

use bytes::Bytes;
use crdt::causal::Clear;

use crate::driver::NodeHandle;
use replica_proto::api::{CausalWrite, Command, Level, Outcome, Policy, Request, RequestError};
use replica_proto::policies::expiring::{self, ExpiringValue};
use replica_proto::policies::register::{self, Register, RegisterWrite, StepResult};
use replica_proto::policies::table::{self, Table};

/// A [`Policy`] whose operations are lists of *steps*: reads and writes of one key, such as a put
/// or an increment. Each step has one typed reply.
///
/// [`NodeHandle::run`] executes steps. To use a session or a timeout, build a [`Request`] from
/// [`command`](Self::command) instead, execute it, and pass its outcome to
/// [`replies`](Self::replies).
pub trait StepPolicy: Policy {
    /// One step of an operation.
    type Step;

    /// The reply to one step.
    type Reply;

    /// Returns the command that executes `steps` on `key`, in the [`Mode`](crate::api::Mode) that the
    /// steps need.
    fn command(key: Bytes, steps: impl IntoIterator<Item = Self::Step>) -> Command<Self::Write>;

    /// Returns the reply to each step, or `None` if `outcome` is not the outcome of such a
    /// [command](Self::command).
    fn replies(outcome: &Outcome<Self::Cell>) -> Option<Vec<Self::Reply>>;
}

impl<P: StepPolicy> NodeHandle<P> {
    /// Executes `steps` on `key`, in order and as one atomic write. Returns one reply for each step.
    ///
    /// ```
    /// use replica::policies::table::{Reply, Step, Table};
    /// use replica::{Cluster, Level, NodeId};
    ///
    /// let cluster = Cluster::builder(3).build_for::<Table>()?;
    /// let steps = [Step::Put("milk".into(), "2".into()), Step::Increment("milk".into(), 1)];
    /// let replies = cluster.node(NodeId(1)).run("cart", steps, Level::Quorum)?;
    /// assert_eq!(replies, [Reply::Count(1), Reply::Integer(3)]);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    /// See [`RequestError`]. If [`RequestError::may_take_effect`] returns `true`, the steps may
    /// take effect despite the error, so running them again may execute them twice.
    ///
    /// # Panics
    /// Panics if the policy cannot decode its own reply.
    pub fn run(
        &self,
        key: impl AsRef<[u8]>,
        steps: impl IntoIterator<Item = P::Step>,
        level: Level,
    ) -> Result<Vec<P::Reply>, RequestError> {
        let command = P::command(Bytes::copy_from_slice(key.as_ref()), steps);
        let outcome = self.execute(Request::new(command, level))?;
        Ok(P::replies(&outcome).expect("a policy decodes its own reply"))
    }
}

impl StepPolicy for Register {
    type Step = register::Step;
    type Reply = StepResult;

    fn command(key: Bytes, steps: impl IntoIterator<Item = Self::Step>) -> Command<Self::Write> {
        RegisterWrite::from_iter(steps).into_command(key)
    }

    fn replies(outcome: &Outcome<Self::Cell>) -> Option<Vec<Self::Reply>> {
        StepResult::decode(outcome.reply()?).ok()
    }
}

impl StepPolicy for Table {
    type Step = table::Step;
    type Reply = table::Reply;

    fn command(key: Bytes, steps: impl IntoIterator<Item = Self::Step>) -> Command<Self::Write> {
        table::Operation::from_iter(steps).into_command(key)
    }

    fn replies(outcome: &Outcome<Self::Cell>) -> Option<Vec<Self::Reply>> {
        table::Reply::decode(outcome.reply()?).ok()
    }
}

impl<W: CausalWrite<Store: Clear>> StepPolicy for ExpiringValue<W> {
    type Step = expiring::Step<W>;
    type Reply = expiring::Reply;

    fn command(key: Bytes, steps: impl IntoIterator<Item = Self::Step>) -> Command<Self::Write> {
        expiring::Operation::from_iter(steps).into_command(key)
    }

    fn replies(outcome: &Outcome<Self::Cell>) -> Option<Vec<Self::Reply>> {
        expiring::Reply::decode(outcome.reply()?).ok()
    }
}

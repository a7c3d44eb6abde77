//! Harnesses for operation-based types, and for deltas of their own type.

use alloc::boxed::Box;
use alloc::rc::Rc;
use core::fmt::{self, Debug};

use super::{Harness, Output};
use crate::causal::ReplicaId;
use crate::laws::Event;

/// The guarantee that a type's messages need from the network.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Delivery {
    /// Each other replica receives a message once, after all messages that its sender had sent or
    /// received. Most operation-based types need this.
    Causal,
    /// Any replica receives a message any number of times, in any order.
    Arbitrary,
}

/// A message of any type, for a state of type `T`.
pub(super) trait Message<T>: Debug {
    fn deliver(&self, state: &mut T);
}

struct Addressed<M, F> {
    message: M,
    receive: Rc<F>,
}

impl<T, M: Debug, R, F: Fn(&mut T, &M) -> R> Message<T> for Addressed<M, F> {
    fn deliver(&self, state: &mut T) {
        (self.receive)(state, &self.message);
    }
}

impl<M: Debug, F> Debug for Addressed<M, F> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.message.fmt(f)
    }
}

impl<T: Debug + PartialEq, Op: Debug> Harness<T, Op> {
    /// Creates a harness for a type whose replicas exchange messages: operations, or deltas of
    /// their own type.
    ///
    /// - `apply` performs `event.op` on the replica, and returns the message for the others.
    /// - `receive` applies a message. The harness ignores its result, so unwrap a `Result`.
    ///
    /// The harness delivers the messages in different orders, and checks that the replicas
    /// converge. If the type also merges states, add that with [`merge`](Self::merge).
    ///
    /// ```
    /// use crdt::laws::{Delivery, Harness};
    ///
    /// let counter = |delivery| -> Harness<i64, i8> {
    ///     let add = |count: &mut i64, amount: &i8| *count += i64::from(*amount);
    ///     let apply = move |count: &mut i64, event: &crdt::laws::Event<i8>| {
    ///         add(count, &event.op);
    ///         event.op
    ///     };
    ///     Harness::with_messages(|_replica| 0, apply, add, delivery)
    /// };
    /// assert!(counter(Delivery::Causal).check().is_ok());
    /// assert!(counter(Delivery::Arbitrary).check().is_err(), "a duplicate counts twice");
    /// ```
    #[doc(alias("operation-based", "CmRDT"))]
    pub fn with_messages<M: Debug + 'static, R>(
        new: impl Fn(ReplicaId) -> T + 'static,
        apply: impl Fn(&mut T, &Event<Op>) -> M + 'static,
        receive: impl Fn(&mut T, &M) -> R + 'static,
        delivery: Delivery,
    ) -> Self {
        let receive = Rc::new(receive);
        Self {
            apply: Box::new(move |state, event| {
                let message = apply(state, event);
                let receive = Rc::clone(&receive);
                Ok(Output::Message(Rc::new(Addressed { message, receive })))
            }),
            delivery: Some(delivery),
            ..Self::without_output(new, |_, _| ())
        }
    }

    /// Creates a harness like [`with_messages`](Self::with_messages), for a type that collects its
    /// changes in a pending delta.
    ///
    /// `take` removes that delta and returns it. The harness calls it in a step of its own, so
    /// other operations, messages and [merges](Self::merge) come between an operation and the call.
    /// If `==` compares the pending delta, leave it out with [`equality`](Self::equality). A
    /// [`specification`](Self::specification) assumes that the delta has only the replica's own
    /// changes.
    pub fn with_pending<M: Debug + 'static, R>(
        new: impl Fn(ReplicaId) -> T + 'static,
        apply: impl Fn(&mut T, &Event<Op>) + 'static,
        take: impl Fn(&mut T) -> M + 'static,
        receive: impl Fn(&mut T, &M) -> R + 'static,
        delivery: Delivery,
    ) -> Self {
        let receive = Rc::new(receive);
        Self {
            take: Some(Box::new(move |state| {
                let message = take(state);
                let receive = Rc::clone(&receive);
                Rc::new(Addressed { message, receive })
            })),
            delivery: Some(delivery),
            ..Self::without_output(new, apply)
        }
    }
}

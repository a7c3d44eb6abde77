//! The context of a read, with which a later write overwrites only what the read observed.

use alloc::boxed::Box;
use core::fmt;
use core::marker::PhantomData;

#[cfg(doc)]
use crate::causal::CausalReplica;
use crate::causal::{CausalContext, ObjectId};

/// The causal context of a read, for use in a later write.
///
/// A write made with [`CausalReplica::change_seen`] overwrites or removes only the events that the
/// read observed.
///
/// A read context is valid for one object and one store type. Using it on another object returns an
/// error:
///
/// ```
/// use crdt::causal::ReadContextError;
/// use crdt::{CausalReplica, MvCell, ObjectId, ReplicaId};
/// let name = CausalReplica::<MvCell<u8>>::new(ObjectId(1), ReplicaId(1));
/// let mut title = CausalReplica::<MvCell<u8>>::new(ObjectId(2), ReplicaId(1));
/// let read = ObjectId(1);
/// let here = ObjectId(2);
/// let refused = title.change_seen(&name.read_context(), |title| title.set(7));
/// assert_eq!(refused, Err(ReadContextError::WrongObject { read, here }));
/// let of_title = title.read_context();
/// assert!(title.change_seen(&of_title, |title| title.set(7)).is_ok());
/// ```
///
/// Using it on an object of another type does not compile. Here the context of a set is passed to a
/// register:
///
/// ```compile_fail,E0308
/// use crdt::{AddWinsSet, CausalReplica, MvCell, ObjectId, ReplicaId};
/// let tags = CausalReplica::<AddWinsSet<u8>>::new(ObjectId(1), ReplicaId(1));
/// let mut title = CausalReplica::<MvCell<u8>>::new(ObjectId(2), ReplicaId(1));
/// let refused = title.change_seen(&tags.read_context(), |title| title.set(7));
/// ```
#[doc(alias = "causal token")]
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
#[cfg_attr(
    feature = "serde",
    derive(serde::Serialize, serde::Deserialize),
    serde(bound(serialize = "", deserialize = ""))
)]
#[must_use = "pass this context to the write that follows the read"]
pub struct ReadContext<S> {
    pub(super) object: ObjectId,
    pub(super) context: CausalContext,
    #[cfg_attr(feature = "serde", serde(skip))]
    pub(super) store: PhantomData<fn() -> S>,
}

impl<S> ReadContext<S> {
    /// Returns an empty context for a blind write to `object`: a write that is not based on a read
    /// and overwrites nothing.
    pub fn blind(object: ObjectId) -> Self {
        Self {
            object,
            context: CausalContext::default(),
            store: PhantomData,
        }
    }

    /// Returns the ID of the object that was read.
    pub const fn object(&self) -> ObjectId {
        self.object
    }

    /// Returns the dots of the events that the read observed.
    pub const fn context(&self) -> &CausalContext {
        &self.context
    }

    /// Returns the context of a read that did not observe `events`.
    pub(crate) fn without(&self, events: &CausalContext) -> Self {
        Self {
            context: self.context.difference(events),
            ..*self
        }
    }
}

impl<S> fmt::Display for ReadContext<S> {
    /// Formats the causal context and the object ID, for example `<1:3> of object 7`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} of object {}", self.context, self.object.0)
    }
}

/// The reason why a write with a [`ReadContext`] was rejected. The replica is unchanged.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub enum ReadContextError {
    /// The context was read from a different object. This is a bug in the caller.
    #[error(
        "the read context belongs to object {} and cannot be used to write object {}",
        .read.0,
        .here.0
    )]
    WrongObject {
        /// The object that the context was read from.
        read: ObjectId,
        /// The object that the caller tried to write.
        here: ObjectId,
    },
    /// The context is older than this replica's latest stability [report](CausalReplica::report).
    /// Read again to get a newer context.
    ///
    /// A stability report lists the events that this replica has seen. Other replicas purge
    /// tombstones on the assumption that every later change of this replica observes those events.
    #[error(
        "the read context is too old: it lacks the events {unseen}, which this replica has since \
         reported for garbage collection; read again"
    )]
    TooOld {
        /// The reported events that the context lacks.
        unseen: Box<CausalContext>,
    },
    /// The context includes events that this replica has not received yet. Synchronise this replica
    /// with its peers, then retry. If the events have its own ID, it has lost state, and must first
    /// take [a new ID](CausalReplica::into_incarnation).
    #[error(
        "the read context includes the events {missing}, which this replica has not received; \
         synchronise the replica and retry"
    )]
    NotYetHere {
        /// The events in the context that this replica lacks.
        missing: Box<CausalContext>,
    },
}

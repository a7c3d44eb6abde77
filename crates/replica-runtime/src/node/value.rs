//! The trait of the types that a node can replicate, and the default type of a [`Node`].

use replica::api::Floor;
use replica::{Command, Outcome, Policy};
use std::marker::PhantomData;

use super::{Builder, Call, Node};

/// A type that a [`Node`] can replicate. See [the list of types](crate#value-types).
///
/// Lattices and the values of [`LastWriterWins`](crate::LastWriterWins),
/// [`Siblings`](crate::Siblings) and [`Table`](crate::Table) are stored as CBOR, which includes the
/// names of fields. A newer version of a type can therefore add fields with `#[serde(default)]`.
/// Upgrade all nodes before you write such fields, because a node refuses to update a value with a
/// field that it does not know. To remove a field, call [`Builder::drop_unknown_fields`].
///
/// The five [`stores`](crate::stores) keep raw bytes. `Documents`, [`Edits`](crate::Edits) and
/// [`Raw`] have encodings of their own.
#[diagnostic::on_unimplemented(
    message = "a node cannot replicate `{Self}`",
    note = "implement `Lattice`, `Serialize` and `Deserialize` for it, or use `LastWriterWins<{Self}>` or `Siblings<{Self}>`",
    note = "wrap a causal type such as `AddWinsSet` in `Causal<_>`"
)]
pub trait Value: 'static {
    /// The conflict resolution policy that stores the values.
    #[doc(hidden)]
    type Policy: Policy;

    /// Identifies the representation in data directories and between peers.
    #[doc(hidden)]
    const KIND: &'static str;

    /// Whether the type's calls work without quorums.
    #[doc(hidden)]
    const GOSSIPS: bool = true;

    /// Returns the Rust name of the application's type.
    #[doc(hidden)]
    fn name() -> &'static str;

    /// Adds the settings that belong to this type to those of the application.
    #[doc(hidden)]
    fn preset(builder: Builder) -> Builder {
        builder
    }
}

/// What a starting node must know about its value type.
#[derive(Clone, Copy)]
pub(super) struct Kind {
    pub(super) representation: &'static str,
    pub(super) name: &'static str,
    pub(super) by_time: bool,
    pub(super) expires: bool,
}

impl Kind {
    pub(super) fn of<V: Value>() -> Self {
        Self {
            representation: V::KIND,
            name: V::name(),
            by_time: V::Policy::BY_TIME,
            expires: V::Policy::EXPIRES,
        }
    }
}

/// A value type that exposes any conflict resolution [`Policy`] of the `replica` crate directly:
/// requests are that crate's commands, and results are its outcomes.
///
/// Use `Raw<Lww>` or `Raw<MultiValue>` for plain bytes. Use `Raw<CausalValue<W>>` for a causal CRDT
/// whose operations are the variants of an enum `W`. Each operation executes on a replica of the
/// key, in one round trip.
#[derive(Debug)]
pub struct Raw<P>(PhantomData<fn() -> P>);

impl<P: Policy> Value for Raw<P> {
    type Policy = P;
    const KIND: &'static str = "policy";

    fn name() -> &'static str {
        std::any::type_name::<P>()
    }
}

impl<P: Policy> Node<Raw<P>> {
    /// Executes a read or a write.
    pub fn execute<'a>(&self, command: Command<P::Write>) -> Call<'a, Outcome<P::Cell>> {
        Call::new(&self.engine, command.is_write(), |mut call| async move {
            call.execute(command, &Floor::default()).await
        })
    }
}

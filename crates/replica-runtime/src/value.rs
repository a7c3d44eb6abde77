//! The types that a node can replicate, and their encoding.

mod edits;
mod fields;
mod last_writer_wins;
mod lattice;
mod siblings;
mod table;
pub(crate) mod updates;
mod writers;

use bytes::Bytes;
use replica::policies::expiring::{Condition, Expiry, KeyStep};
use replica::{Command, Config, Floor, MultiValue, Outcome, Policy};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::marker::PhantomData;
use std::time::Duration;

pub use edits::Edits;
pub use last_writer_wins::LastWriterWins;
pub use siblings::{Siblings, Versions};
pub use table::{Batch, Page, Pages, Scan, SortKey, Table};
pub(crate) use writers::Writers;

use crate::{Builder, Call, Error, Node};

/// A type that a [`Node`] can replicate. See [the list of types](crate#value-types).
///
/// Except under [`Edits`] and [`Raw`], values are stored as CBOR, which includes the names of
/// fields. A newer version of a type can therefore add fields with `#[serde(default)]`. Upgrade all
/// nodes before you write such fields, because a node refuses to update a value with a field that
/// it does not know. To remove a field, call [`Builder::drop_unknown_fields`].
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

    /// Returns the Rust name of the application's type.
    #[doc(hidden)]
    fn name() -> &'static str;

    /// Adds the settings that belong to this type to those of the application.
    #[doc(hidden)]
    fn preset(builder: Builder) -> Builder {
        builder
    }
}

/// Runs any [`Policy`] of the `replica` crate, with that crate's commands and outcomes.
///
/// Use `Raw<Lww>` or `Raw<MultiValue>` for plain bytes. Use `Raw<CausalValue<W>>` for a causal type with
/// an enum of operations, which executes in one round trip on a replica of the key.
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

/// Makes `max_cell_bytes` hold unless the application has raised `max_value_bytes` above it. The
/// protocol lets every key grow to the larger of the two.
fn enforce_cell_limit(config: &mut Config) {
    if config.max_value_bytes > Config::new(config.node, config.nodes).max_value_bytes {
        return;
    }
    let one_value = config
        .max_cell_bytes
        .saturating_sub(MultiValue::SIBLING_BYTES);
    config.max_value_bytes = config.max_value_bytes.min(one_value);
}

/// Converts a time to live to milliseconds. Rounds up, because zero deletes the value.
fn ttl_ms(ttl: Duration) -> u64 {
    u64::try_from(ttl.as_nanos().div_ceil(1_000_000)).unwrap_or(u64::MAX)
}

fn expire_after(ttl: Duration, condition: Condition) -> KeyStep {
    KeyStep::Expire(Expiry::AfterMs(ttl_ms(ttl)), condition)
}

fn encode(value: &impl Serialize) -> Result<Bytes, Error> {
    let mut bytes = Vec::new();
    ciborium::into_writer(value, &mut bytes).map_err(|error| Error::Encode(error.to_string()))?;
    Ok(bytes.into())
}

/// Encodes a value, and checks that readers will be able to decode it.
fn encode_checked<T: Serialize + DeserializeOwned>(value: &T) -> Result<(Bytes, T), Error> {
    let bytes = encode(value)?;
    let decoded = ciborium::from_reader(&bytes[..]);
    let decoded =
        decoded.map_err(|error| Error::Encode(format!("it cannot be decoded again: {error}")))?;
    Ok((bytes, decoded))
}

fn decode<T: DeserializeOwned>(bytes: &Bytes) -> Result<T, Error> {
    ciborium::from_reader(&bytes[..]).map_err(|error| Error::Decode(error.to_string()))
}

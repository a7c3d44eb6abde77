//! Causal values that are changed by operations, replicate as deltas and can expire.

use crdt::causal::Clear;
use replica::policies::expiring::{Condition, Expiring, ExpiringValue, KeyStep, Reply, Step, Ttl};
use replica::{CausalWrite, Policy as _};
use std::marker::PhantomData;
use std::time::Duration;

use super::expire_after;
use crate::node::{Builder, Call, Error, Node, Readable, Value, key as to_key};

/// Stores a causal CRDT under each key. Clients change it by sending operations of type `W`. Values
/// can expire.
///
/// `W` is your [`CausalWrite`]. An operation runs on a replica of the key. If the value is large,
/// only the change (a delta) is sent to the other replicas and written to disk. The cost of a write
/// therefore depends on the size of the change, unlike an [`edit`](Node::edit) of a
/// [`Causal`](crdt::Causal) value. In return, operations and values use a compact encoding without
/// field names, so the stored type cannot gain fields.
///
/// [`Expiring`] has the rules for concurrent deadlines and
/// for clock skew.
///
/// ```
/// use replica_runtime::crdt::{TotalWinsCounter, Edit};
/// use replica_runtime::{Edits, replica::CausalWrite, testing::Cluster};
/// use std::time::Duration;
///
/// #[derive(Debug, Clone, PartialEq, Eq, Hash, serde::Serialize, serde::Deserialize)]
/// struct Hit;
///
/// impl CausalWrite for Hit {
///     type Store = TotalWinsCounter;
///
///     fn apply(&self, hits: &mut Edit<'_, TotalWinsCounter>) -> bool {
///         hits.add(1);
///         true
///     }
///
///     fn size(&self) -> usize {
///         0
///     }
/// }
///
/// # #[tokio::main] async fn main() -> Result<(), replica_runtime::Error> {
/// let cluster = Cluster::<Edits<Hit>>::start(3).await;
/// for node in cluster.nodes() {
///     node.apply_with_ttl("ada", Hit, Duration::from_secs(600)).await?;
/// }
/// assert_eq!(cluster.node(1).get("ada").await?.map(|hits| hits.value()), Some(3));
/// # Ok(()) }
/// ```
///
/// A node keeps a second copy of each large value that it writes, so that it can undo an operation
/// that returns `false` or panics.
#[derive(Debug)]
pub struct Edits<W>(PhantomData<fn() -> W>);

impl<W: CausalWrite<Store: Clear>> Value for Edits<W> {
    type Policy = ExpiringValue<W>;
    const KIND: &'static str = "edits";

    fn name() -> &'static str {
        std::any::type_name::<W>()
    }

    fn preset(builder: Builder) -> Builder {
        builder.configure(super::enforce_cell_limit)
    }
}

impl<W: CausalWrite<Store: Clear>> Readable for Edits<W> {
    type Item = W::Store;

    fn read(cell: &Expiring<W::Store>) -> Result<Option<W::Store>, Error> {
        Ok(Some(cell.store.clone()))
    }
}

impl<W: CausalWrite<Store: Clear>> Node<Edits<W>> {
    /// Reads the value of a key. Returns `None` if the key is absent, empty, deleted or expired.
    pub fn get<'a>(&self, key: impl AsRef<[u8]>) -> Call<'a, Option<W::Store>> {
        self.read_cell(key, |cell| {
            Ok((!ExpiringValue::<W>::is_deleted(&cell)).then_some(cell.store))
        })
    }

    /// Reads the key at the call's consistency level, and applies an operation to the value. The
    /// key keeps its expiry deadline.
    pub fn apply<'a>(&self, key: impl AsRef<[u8]>, operation: W) -> Call<'a, ()> {
        self.write_steps(key, vec![Step::Apply(operation)])
    }

    /// Applies an operation like [`apply`](Self::apply). If the key has no deadline, the same atomic
    /// write makes it expire after `ttl`.
    ///
    /// A key that already has a deadline keeps it. In a rate limiter, for example, the first
    /// operation starts the time window, and later operations do not extend it.
    pub fn apply_with_ttl<'a>(
        &self,
        key: impl AsRef<[u8]>,
        operation: W,
        ttl: Duration,
    ) -> Call<'a, ()> {
        let expire = Step::Key(expire_after(ttl, Condition::IfUnset));
        self.write_steps(key, vec![Step::Apply(operation), expire])
    }

    /// Reads the key at the call's consistency level, and deletes the value found. Concurrent
    /// operations are kept.
    pub fn delete<'a>(&self, key: impl AsRef<[u8]>) -> Call<'a, ()> {
        self.write_steps(key, vec![Step::Key(KeyStep::Delete)])
    }

    /// Makes the value of a key expire after `ttl`. Returns `false` if the key has no value.
    pub fn expire<'a>(&self, key: impl AsRef<[u8]>, ttl: Duration) -> Call<'a, bool> {
        let step = Step::Key(expire_after(ttl, Condition::Always));
        self.step(key, step, changed)
    }

    /// Removes the deadline of a key. Returns `false` if the key has none.
    pub fn persist<'a>(&self, key: impl AsRef<[u8]>) -> Call<'a, bool> {
        self.step(key, Step::Key(KeyStep::Persist), changed)
    }

    /// Reads the time to live of a key.
    pub fn ttl<'a>(&self, key: impl AsRef<[u8]>) -> Call<'a, Ttl> {
        self.step(key, Step::Ttl, |reply| match reply {
            Reply::Ttl(ttl) => Ok(ttl),
            _ => Err(Error::InvalidReply),
        })
    }

    fn write_steps<'a>(&self, key: impl AsRef<[u8]>, steps: Vec<Step<W>>) -> Call<'a, ()> {
        let key = to_key(key);
        Call::new(&self.engine, true, |call| call.write_after_read(key, steps))
    }
}

fn changed(reply: Reply) -> Result<bool, Error> {
    match reply {
        Reply::Changed(changed) => Ok(changed),
        _ => Err(Error::InvalidReply),
    }
}

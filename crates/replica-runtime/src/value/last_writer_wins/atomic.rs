//! Compare-and-set.

use bytes::Bytes;
use replica::api::Floor;
use replica::policies::register::{Condition, Expiry, Register, Step};
use replica::{Command, Level, Outcome, Request, RequestError};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::sync::Arc;
use std::time::Duration;

use super::LastWriterWins;
use crate::node::updates::{Draft, Turn, update};
use crate::node::{Call, Context, Error, Node, key as to_key};
use crate::value::fields::check_kept;
use crate::value::{decode, encode, encode_checked, ttl_ms};

/// # Atomic operations
///
/// These methods read and write a key in one linearizable step, without a leader. They need a write
/// quorum whatever the call's consistency level is, and an expired value counts as absent.
///
/// They do not take an [idempotency key](Call::idempotent), and a node never executes one twice.
/// After an error that [may take effect](Error::may_take_effect), the outcome is unknown. To be
/// able to find it out, write a value that identifies the caller. After such an error, read the key
/// at level [`Linearizable`](crate::Level::Linearizable) to see whether the write has taken effect.
impl<T: Serialize + DeserializeOwned + Send + 'static> Node<LastWriterWins<T>> {
    /// Writes a value if the key has none. Returns whether it did.
    ///
    /// The value expires after `ttl`, or never if that is `None`.
    ///
    /// ```
    /// # use replica_runtime::{LastWriterWins, testing::Cluster};
    /// # use std::time::Duration;
    /// # #[tokio::main] async fn main() -> Result<(), replica_runtime::Error> {
    /// let cluster = Cluster::<LastWriterWins<u32>>::start(3).await;
    /// let node = cluster.node(1);
    /// let lease = Duration::from_secs(600);
    /// assert!(node.put_if_absent("lock", &7, lease).await?); // worker 7 acquires the lock
    /// assert!(!cluster.node(2).put_if_absent("lock", &8, lease).await?);
    /// assert!(node.compare_and_set("lock", &7, &7, lease).await?); // renews it
    /// assert!(node.compare_and_delete("lock", &7).await?); // and releases it
    /// # Ok(()) }
    /// ```
    #[doc(alias = "setnx", alias = "lock", alias = "lease")]
    pub fn put_if_absent<'a>(
        &self,
        key: impl AsRef<[u8]>,
        value: &T,
        ttl: impl Into<Option<Duration>>,
    ) -> Call<'a, bool> {
        let key = to_key(key);
        let value = encode_checked(value);
        let expiry = expiry(ttl.into(), Expiry::Never);
        Call::new(&self.engine, true, move |mut call| async move {
            let step = Step::put_if(Condition::Absent, value?.0, expiry);
            Ok(call.step(key, step).await?.applied)
        })
    }

    /// Writes `value` if the key's value equals `expected`. Returns whether it did.
    ///
    /// The new value expires after `ttl`. If `ttl` is `None`, the key keeps its current expiry
    /// time, if any.
    #[doc(alias = "cas", alias = "compare_and_swap")]
    pub fn compare_and_set<'a>(
        &self,
        key: impl AsRef<[u8]>,
        expected: &T,
        value: &T,
        ttl: impl Into<Option<Duration>>,
    ) -> Call<'a, bool>
    where
        T: PartialEq,
    {
        let key = to_key(key);
        let expected = encode_checked(expected);
        let value = encode_checked(value);
        let expiry = expiry(ttl.into(), Expiry::Keep);
        Call::new(&self.engine, true, move |call| async move {
            let (value, _) = value?;
            swap_equal(call, key, expected?, Some(value), expiry).await
        })
    }

    /// Deletes the key if its value equals `expected`. Returns whether it did.
    pub fn compare_and_delete<'a>(&self, key: impl AsRef<[u8]>, expected: &T) -> Call<'a, bool>
    where
        T: PartialEq,
    {
        let key = to_key(key);
        let expected = encode_checked(expected);
        Call::new(&self.engine, true, |call| async {
            swap_equal(call, key, expected?, None, Expiry::Keep).await
        })
    }

    /// Changes the value of a key atomically, and returns the result of `change`.
    ///
    /// `change` gets `None` for an absent key, and can set `None` to delete the key. The key keeps its
    /// deadline. If another write comes between the read and the compare-and-set, `change` runs again
    /// on the newer value, until the call's timeout. Only its last run takes effect.
    ///
    /// If several updates of one key are waiting at the same node, the node combines them into one
    /// compare-and-set. It combines only updates that have the same consistency level and no
    /// session.
    ///
    /// ```
    /// # use replica_runtime::{LastWriterWins, testing::Cluster};
    /// # #[tokio::main] async fn main() -> Result<(), replica_runtime::Error> {
    /// let cluster = Cluster::<LastWriterWins<u64>>::start(3).await;
    /// let next = |last: &mut Option<u64>| *last.insert(last.unwrap_or(0) + 1);
    /// assert_eq!(cluster.node(1).update("invoice", next).await?, 1);
    /// assert_eq!(cluster.node(2).update("invoice", next).await?, 2);
    /// # Ok(()) }
    /// ```
    #[doc(alias = "read-modify-write")]
    pub fn update<'a, R: Send + 'a>(
        &self,
        key: impl AsRef<[u8]>,
        mut change: impl FnMut(&mut Option<T>) -> R + Send + 'a,
    ) -> Call<'a, R> {
        let key = to_key(key);
        let keeps_fields = !self.engine.drops_unknown_fields;
        let limit = self.engine.config.max_value_bytes;
        let change = move |swap: &mut Swap| {
            let held = swap.value.as_ref();
            let mut value = held.map(decode).transpose()?;
            let before = value.as_ref().map(encode).transpose()?;
            let result = change(&mut value);
            let value = value.map(|value| encode_checked(&value)).transpose()?;
            let value = value.map(|(bytes, _)| bytes);
            if value == before {
                return Ok(result);
            }
            if let (Some(held), Some(kept), Some(_)) = (held, &before, &value)
                && keeps_fields
            {
                check_kept(held, kept)?;
            }
            // The protocol would refuse all updates that share the write.
            let size = value.iter().chain(&swap.expected).map(Bytes::len).sum();
            if size > limit {
                return Err(RequestError::ValueTooLarge { size, limit }.into());
            }
            swap.value = value;
            swap.has_changed = true;
            Ok(result)
        };
        Call::new(&self.engine, true, |call| update(call, key, true, change))
    }
}

/// The compare-and-set of one or more updates.
struct Swap {
    key: Bytes,
    expected: Option<Bytes>,
    value: Option<Bytes>,
    has_changed: bool,
}

impl Swap {
    fn new(key: Bytes, expected: Option<Bytes>) -> Self {
        Self {
            key,
            value: expected.clone(),
            expected,
            has_changed: false,
        }
    }
}

impl Draft for Swap {
    type Policy = Register;
    const REPEATS: bool = true;

    async fn read(call: &mut Context<'_, Register>, key: Bytes) -> Result<Self, Error> {
        let (cell, _) = call.read(key.clone(), &Floor::default()).await?;
        Ok(Self::new(key, cell.value().cloned()))
    }

    /// A value that follows a delete must not keep the old deadline.
    fn is_open(&self) -> bool {
        self.value.is_some() || self.expected.is_none()
    }

    async fn write(
        self,
        call: &mut Context<'_, Register>,
        _turn: Arc<Turn>,
    ) -> Result<Option<Self>, Error> {
        let Self { key, expected, .. } = self;
        let found = if self.has_changed {
            swap(call, &key, expected.clone(), self.value, Expiry::Keep).await?
        } else {
            latest(call, &key).await?
        };
        Ok((found != expected).then(|| Self::new(key, found)))
    }
}

fn expiry(ttl: Option<Duration>, default: Expiry) -> Expiry {
    ttl.map_or(default, |ttl| Expiry::After(ttl_ms(ttl)))
}

/// Replaces a value that equals `expected`, and returns whether there was one.
///
/// Replicas compare bytes, but equal values can have different encodings: a `HashMap` has no fixed
/// order, and a type can gain a field.
async fn swap_equal<T: Serialize + DeserializeOwned + PartialEq>(
    mut call: Context<'_, Register>,
    key: Bytes,
    (mut encoded, expected): (Bytes, T),
    value: Option<Bytes>,
    expiry: Expiry,
) -> Result<bool, Error> {
    loop {
        match swap(
            &mut call,
            &key,
            Some(encoded.clone()),
            value.clone(),
            expiry,
        )
        .await?
        {
            Some(found) if found == encoded => return Ok(true),
            Some(found) if decode::<T>(&found)? == expected => {
                if value.is_some() && !call.engine.drops_unknown_fields {
                    check_kept(&found, &encode(&decode::<T>(&found)?)?)?;
                }
                encoded = found;
            }
            _ => return Ok(false),
        }
    }
}

/// Reads the value of a key at level `Linearizable`, which leaves the value on a write quorum.
async fn latest(call: &mut Context<'_, Register>, key: &Bytes) -> Result<Option<Bytes>, Error> {
    call.check_deadline()?;
    let engine = Arc::clone(&call.engine);
    let deadline = call.deadline;
    let execute = |stage, mut request: Request<_>| async move {
        request.level = Level::Linearizable;
        engine.execute_at(stage, &request, deadline).await
    };
    let get = Command::get(key.clone());
    match call.execute_with(get, &Floor::default(), execute).await? {
        Outcome::Read { cell, .. } => Ok(cell.value().cloned()),
        _ => Err(Error::InvalidReply),
    }
}

/// Writes `value` if the key holds `expected`, and returns what the key held. `None` is no value.
async fn swap(
    call: &mut Context<'_, Register>,
    key: &Bytes,
    expected: Option<Bytes>,
    value: Option<Bytes>,
    expiry: Expiry,
) -> Result<Option<Bytes>, Error> {
    call.check_deadline()?;
    let condition = expected.map_or(Condition::Absent, Condition::Equals);
    let step = match value {
        Some(value) => Step::put_if(condition, value, expiry),
        None => Step::delete_if(condition),
    };
    Ok(call.step(key.clone(), step.returning_old()).await?.value)
}

//! Serde values of which the latest write wins.

mod atomic;

use bytes::Bytes;
use crdt::Timestamp;
use replica::api::{Floor, LwwWrite};
use replica::policies::expiring::Ttl;
use replica::policies::register::{Expiry, Register, RegisterCell, RegisterWrite, Step};
use replica::{Command, Outcome};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::marker::PhantomData;
use std::time::Duration;

use super::{decode, encode_checked, ttl_ms};
use crate::node::{Call, Context, Error, Node, Readable, Value, key as to_key};

/// Stores one value of any serde type `T` under each key. The write with the highest timestamp wins.
///
/// The nodes assign timestamps from hybrid logical clocks. To supply your own, set the
/// [clock](crate::Builder::configure) to [`ClockKind::Caller`](replica::ClockKind::Caller), and write
/// with [`put_at`](Node::put_at) and [`delete_at`](Node::delete_at).
///
/// On equal timestamps, a value wins over a delete, and of two values, the one whose encoded bytes
/// sort first wins.
///
/// With timestamps from the nodes, a value can [expire](Node::put_with_ttl), and a write can be
/// [conditional](Node::compare_and_set). [`Register`] has the rules for concurrent operations and for
/// clock skew.
///
/// Ties and size limits use the CBOR encoding. The shorter of two strings therefore wins a tie, and
/// a `Vec<u8>` takes up to two bytes per element.
#[derive(Debug)]
pub struct LastWriterWins<T>(PhantomData<fn() -> T>);

#[expect(dead_code, reason = "its presence compiles the engine")]
static ENGINE: fn() = crate::node::compile_engine::<Register>;

impl<T: Serialize + DeserializeOwned + 'static> Value for LastWriterWins<T> {
    type Policy = Register;
    const KIND: &'static str = "last-writer-wins";

    fn name() -> &'static str {
        std::any::type_name::<T>()
    }
}

impl<T: Serialize + DeserializeOwned + 'static> Readable for LastWriterWins<T> {
    type Item = T;

    fn read(cell: &RegisterCell) -> Result<Option<T>, Error> {
        cell.value().map(decode).transpose()
    }
}

impl<T: Serialize + DeserializeOwned + 'static> Node<LastWriterWins<T>> {
    /// Reads the value of a key. Returns `None` if the key is absent, deleted or expired.
    pub fn get<'a>(&self, key: impl AsRef<[u8]>) -> Call<'a, Option<T>> {
        self.read_cell(key, |cell| LastWriterWins::read(&cell))
    }

    /// Writes the value of a key, and removes its deadline.
    pub fn put<'a>(&self, key: impl AsRef<[u8]>, value: &T) -> Call<'a, ()> {
        let key = to_key(key);
        let value = encode_checked(value).map(|(bytes, _)| bytes);
        Call::new(&self.engine, true, |call| async {
            write(call, key, Some(value?), None).await.map(drop)
        })
    }

    /// Writes a value that expires after `ttl`.
    #[doc(alias = "setex")]
    pub fn put_with_ttl<'a>(
        &self,
        key: impl AsRef<[u8]>,
        value: &T,
        ttl: Duration,
    ) -> Call<'a, ()> {
        let key = to_key(key);
        let value = encode_checked(value).map(|(bytes, _)| bytes);
        Call::new(&self.engine, true, move |mut call| async move {
            // A plain write has no reply, and therefore takes an idempotency key.
            let put = Command::write(key, RegisterWrite::put_with_ttl(value?, ttl_ms(ttl)));
            call.execute(put, &Floor::default()).await.map(drop)
        })
    }

    /// Makes the value of a key expire after `ttl`. Returns `false` if the key has no value.
    ///
    /// A concurrent put wins over this call: the key then has the put's value and the put's
    /// deadline, if any. To renew a lease, use [`compare_and_set`](Self::compare_and_set), which
    /// can check that the value still names the lease's holder.
    pub fn expire<'a>(&self, key: impl AsRef<[u8]>, ttl: Duration) -> Call<'a, bool> {
        let step = Step::expire(Expiry::After(ttl_ms(ttl)));
        self.step(key, step, |result| Ok(result.applied))
    }

    /// Removes the deadline of a key. Returns `false` if the key has none.
    pub fn persist<'a>(&self, key: impl AsRef<[u8]>) -> Call<'a, bool> {
        self.step(key, Step::persist(), |result| Ok(result.applied))
    }

    /// Reads the time to live of a key.
    pub fn ttl<'a>(&self, key: impl AsRef<[u8]>) -> Call<'a, Ttl> {
        self.step(key, Step::Exists, |result| {
            Ok(match result.deadline_ms.zip(result.ttl_ms) {
                Some((at_unix_ms, remaining_ms)) => Ttl::Expires {
                    at_unix_ms,
                    remaining_ms,
                },
                None if result.applied => Ttl::Persistent,
                None => Ttl::Missing,
            })
        })
    }

    /// Deletes a key.
    pub fn delete<'a>(&self, key: impl AsRef<[u8]>) -> Call<'a, ()> {
        let key = to_key(key);
        Call::new(&self.engine, true, |call| async {
            write(call, key, None, None).await.map(drop)
        })
    }

    /// Writes the value of a key with your own timestamp. Returns `false` if a newer write has won.
    pub fn put_at<'a>(&self, key: impl AsRef<[u8]>, value: &T, timestamp: u64) -> Call<'a, bool> {
        let key = to_key(key);
        let value = encode_checked(value).map(|(bytes, _)| bytes);
        Call::new(&self.engine, true, move |call| async move {
            write(call, key, Some(value?), Some(timestamp)).await
        })
    }

    /// Deletes the value of a key if its timestamp is below `timestamp`. Returns `false` if a newer
    /// write has won.
    pub fn delete_at<'a>(&self, key: impl AsRef<[u8]>, timestamp: u64) -> Call<'a, bool> {
        let key = to_key(key);
        Call::new(&self.engine, true, move |call| {
            write(call, key, None, Some(timestamp))
        })
    }
}

/// Returns whether the write took effect.
async fn write(
    mut call: Context<'_, Register>,
    key: Bytes,
    value: Option<Bytes>,
    timestamp: Option<u64>,
) -> Result<bool, Error> {
    let write = LwwWrite {
        value,
        timestamp: timestamp.map(Timestamp),
    };
    let outcome = call
        .execute(Command::write(key, write.into()), &Floor::default())
        .await?;
    Ok(matches!(
        outcome,
        Outcome::Written {
            took_effect: true,
            ..
        }
    ))
}

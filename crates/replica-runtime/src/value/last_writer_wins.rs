//! Serde values of which the latest write wins.

use bytes::Bytes;
use crdt::Timestamp;
use replica::{Command, Floor, Lww, LwwWrite, Outcome};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::marker::PhantomData;

use super::{Value, decode, encode_checked};
use crate::node::{Context, key as to_key};
use crate::{Call, Error, Node};

/// Stores one value of any serde type `T` under each key. The write with the highest timestamp wins.
///
/// The nodes assign timestamps from hybrid logical clocks. To supply your own, set the
/// [clock](crate::Builder::configure) to [`ClockKind::Caller`](replica::ClockKind::Caller), and write
/// with [`put_at`](Node::put_at) and [`delete_at`](Node::delete_at).
///
/// On equal timestamps, a value wins over a delete, and the smaller encoding wins over the larger.
#[derive(Debug)]
pub struct LastWriterWins<T>(PhantomData<fn() -> T>);

impl<T: Serialize + DeserializeOwned + 'static> Value for LastWriterWins<T> {
    type Policy = Lww;
    const KIND: &'static str = "last-writer-wins";

    fn name() -> &'static str {
        std::any::type_name::<T>()
    }
}

impl<T: Serialize + DeserializeOwned + 'static> Node<LastWriterWins<T>> {
    /// Reads the value of a key. Returns `None` if the key is absent or deleted.
    pub fn get<'a>(&self, key: impl AsRef<[u8]>) -> Call<'a, Option<T>> {
        let key = to_key(key);
        Call::new(&self.engine, false, |mut call| async move {
            let (cell, _) = call.read(key, &Floor::default()).await?;
            cell.value().map(decode).transpose()
        })
    }

    /// Writes the value of a key.
    pub fn put<'a>(&self, key: impl AsRef<[u8]>, value: &T) -> Call<'a, ()> {
        let (key, value) = (to_key(key), encode_checked(value).map(|(bytes, _)| bytes));
        Call::new(&self.engine, true, |call| async {
            write(call, key, Some(value?), None).await.map(drop)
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
        let (key, value) = (to_key(key), encode_checked(value).map(|(bytes, _)| bytes));
        Call::new(&self.engine, true, move |call| async move {
            write(call, key, Some(value?), Some(timestamp)).await
        })
    }

    /// Deletes the values of a key below your own timestamp. Returns `false` if a newer write has won.
    pub fn delete_at<'a>(&self, key: impl AsRef<[u8]>, timestamp: u64) -> Call<'a, bool> {
        let key = to_key(key);
        Call::new(&self.engine, true, move |call| {
            write(call, key, None, Some(timestamp))
        })
    }
}

/// Returns whether the write took effect.
async fn write(
    mut call: Context<'_, Lww>,
    key: Bytes,
    value: Option<Bytes>,
    timestamp: Option<u64>,
) -> Result<bool, Error> {
    let write = LwwWrite {
        value,
        timestamp: timestamp.map(Timestamp),
    };
    let outcome = call
        .execute(Command::write(key, write), &Floor::default())
        .await?;
    Ok(matches!(
        outcome,
        Outcome::Written {
            took_effect: true,
            ..
        }
    ))
}

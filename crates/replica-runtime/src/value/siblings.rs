//! Serde values of which all concurrent writes are kept.

use bytes::Bytes;
use crdt::MvCell;
use replica::api::{Floor, SiblingWrite};
use replica::{Command, MultiValue};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::marker::PhantomData;

use super::fields::check_kept;
use super::{decode, encode, encode_checked};
use crate::node::{Call, Context, Error, Node, Readable, Value, key as to_key};

/// Stores values of any serde type `T`, and keeps all that were written concurrently to a key.
///
/// A reader gets all of them as [`Versions`], merges them as it likes, and writes the result with
/// [`replace`](Node::replace).
#[doc(alias = "multi-value")]
#[derive(Debug)]
pub struct Siblings<T>(PhantomData<fn() -> T>);

/// The concurrent values of one key.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Versions<T> {
    /// The values. The list is empty if the key is absent or deleted.
    pub values: Vec<T>,
    key: Bytes,
    /// The writes that the read observed.
    seen: Floor,
}

#[cfg(feature = "precompile")]
#[expect(dead_code, reason = "its presence compiles the engine")]
static ENGINE: fn() = crate::node::compile_engine::<MultiValue>;

impl<T: Serialize + DeserializeOwned + 'static> Value for Siblings<T> {
    type Policy = MultiValue;
    const KIND: &'static str = "siblings";

    fn name() -> &'static str {
        std::any::type_name::<T>()
    }
}

impl<T: Serialize + DeserializeOwned + 'static> Readable for Siblings<T> {
    type Item = Vec<T>;

    fn read(cell: &MvCell<Bytes>) -> Result<Option<Vec<T>>, Error> {
        cell.values()
            .map(decode)
            .collect::<Result<_, _>>()
            .map(Some)
    }
}

impl<T: Serialize + DeserializeOwned + 'static> Node<Siblings<T>> {
    /// Reads all concurrent values of a key.
    pub fn get<'a>(&self, key: impl AsRef<[u8]>) -> Call<'a, Versions<T>> {
        let key = to_key(key);
        Call::new(&self.engine, false, |mut call| async move {
            let (cell, seen) = call.read(key.clone(), &Floor::default()).await?;
            let values = cell.values().map(decode).collect::<Result<_, _>>()?;
            Ok(Versions { values, key, seen })
        })
    }

    /// Adds a value to a key, beside any values that the key has.
    pub fn put<'a>(&self, key: impl AsRef<[u8]>, value: &T) -> Call<'a, ()> {
        let key = to_key(key);
        let value = encode_checked(value).map(|(bytes, _)| bytes);
        Call::new(&self.engine, true, |mut call| async move {
            write_after(&mut call, key, Floor::default(), SiblingWrite::Put(value?)).await
        })
    }

    /// Replaces the values in `read` with one value, under the key that they were read from. Values
    /// that the read did not see are kept.
    ///
    /// The call fails with [`Error::Decode`] if a replaced value has a field that `T` lacks, unless
    /// the node [drops unknown fields](crate::Builder::drop_unknown_fields).
    pub fn replace<'a>(&self, read: &Versions<T>, value: &T) -> Call<'a, ()> {
        let key = read.key.clone();
        let seen = read.seen.clone();
        let value = encode_checked(value).map(|(bytes, _)| bytes);
        Call::new(&self.engine, true, |mut call| async move {
            let write = SiblingWrite::Put(value?);
            if !call.engine.drops_unknown_fields && !seen.context.is_empty() {
                let cell = call.read_nearest(key.clone(), &seen).await?;
                for (_, stored) in cell
                    .siblings()
                    .filter(|(dot, _)| seen.context.contains(*dot))
                {
                    check_kept(stored, &encode(&decode::<T>(stored)?)?)?;
                }
            }
            write_after(&mut call, key, seen, write).await
        })
    }

    /// Reads the key at the call's consistency level, and deletes the values found. Concurrent
    /// writes are kept.
    pub fn delete<'a>(&self, key: impl AsRef<[u8]>) -> Call<'a, ()> {
        let key = to_key(key);
        Call::new(&self.engine, true, |mut call| async move {
            let (_, seen) = call.read(key.clone(), &Floor::default()).await?;
            write_after(&mut call, key, seen, SiblingWrite::Delete).await
        })
    }
}

/// Executes a write that replaces the values in `seen`, and keeps all others.
pub(crate) async fn write_after(
    call: &mut Context<'_, MultiValue>,
    key: Bytes,
    seen: Floor,
    write: SiblingWrite,
) -> Result<(), Error> {
    let command = Command::Write {
        key,
        write,
        context: Some(seen.context.clone()),
    };
    call.execute(command, &seen).await.map(drop)
}

//! Tables with two-part keys.

mod batch;
mod scan;

use bytes::Bytes;
use replica::policies::expiring::{Condition, Expiring, KeyStep, Ttl};
use replica::policies::table::{self, Reply, Step};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::marker::PhantomData;
use std::time::Duration;

pub use batch::Batch;
pub use scan::{Page, Pages, Scan};

use super::{decode, expire_after};
use crate::node::{Call, Error, Node, Readable, Value, key as to_key};

/// Stores values of any serde type `T` under two-part keys.
///
/// The *partition key* decides which nodes store an entry. The *sort key*, of type `K`, orders the
/// entries that share a partition key, bytewise. A [`Batch`] changes several entries of one
/// partition key atomically, and a [`Scan`] reads a range of its entries.
///
/// Of two concurrent puts of one entry, the later wins. A put wins over a concurrent delete. Tables
/// do not offer [`Level::Linearizable`](crate::Level::Linearizable). A partition key holds up to
/// [`max_cell_bytes`](replica::Config::max_cell_bytes), and the cost of a write depends only on the
/// entries that it changes.
///
/// ```
/// use replica_runtime::{Batch, Scan, Table, testing::Cluster};
///
/// # #[tokio::main] async fn main() -> Result<(), replica_runtime::Error> {
/// let cluster = Cluster::<Table<String, u32>>::start(3).await;
/// let node = cluster.node(1);
/// node.put("ada", "2024-12", &70).await?;
/// node.write("ada", Batch::new().put("2025-01", &80).put("2025-02", &90)).await?;
///
/// let latest = cluster.node(2).scan("ada", Scan::prefix("2025-").reverse().limit(1)).await?;
/// assert_eq!(latest.entries, [("2025-02".to_owned(), 90)]);
/// # Ok(()) }
/// ```
#[doc(alias = "sort key", alias = "range read")]
#[derive(Debug)]
pub struct Table<K, T>(PhantomData<fn() -> (K, T)>);

/// The type of a [`Table`]'s sort keys: `String` or `Vec<u8>`.
///
/// Keys are ordered by their bytes. Use `to_be_bytes` for unsigned integers, or pad them with zeros.
pub trait SortKey: Sized + 'static {
    /// The borrowed form that requests take: `str` or `[u8]`.
    type Borrowed: AsRef<[u8]> + ?Sized;

    /// Converts a stored key. Returns `None` if the bytes are not a key of this type.
    fn from_bytes(bytes: &[u8]) -> Option<Self>;
}

impl SortKey for String {
    type Borrowed = str;

    fn from_bytes(bytes: &[u8]) -> Option<Self> {
        std::str::from_utf8(bytes).ok().map(str::to_owned)
    }
}

impl SortKey for Vec<u8> {
    type Borrowed = [u8];

    fn from_bytes(bytes: &[u8]) -> Option<Self> {
        Some(bytes.to_vec())
    }
}

#[cfg(feature = "precompile")]
#[expect(dead_code, reason = "its presence compiles the engine")]
static ENGINE: fn() = crate::node::compile_engine::<table::Table>;

impl<K: SortKey, T: Serialize + DeserializeOwned + 'static> Value for Table<K, T> {
    type Policy = table::Table;
    const KIND: &'static str = "table";

    fn name() -> &'static str {
        std::any::type_name::<(K, T)>()
    }
}

impl<K: SortKey, T: Serialize + DeserializeOwned + 'static> Readable for Table<K, T> {
    type Item = Vec<(K, T)>;

    fn read(cell: &Expiring<table::FieldMap>) -> Result<Option<Vec<(K, T)>>, Error> {
        let entries = cell.store.iter().map(|(key, value)| {
            let key = K::from_bytes(key)
                .ok_or_else(|| Error::Decode("a sort key has another type".into()))?;
            Ok((key, decode(&value)?))
        });
        entries.collect::<Result<_, _>>().map(Some)
    }
}

/// In these methods, `key` is the partition key.
impl<K: SortKey, T: Serialize + DeserializeOwned + 'static> Node<Table<K, T>> {
    /// Reads one entry. Returns `None` if it is absent, deleted or expired.
    pub fn get<'a>(
        &self,
        key: impl AsRef<[u8]>,
        sort_key: impl AsRef<K::Borrowed>,
    ) -> Call<'a, Option<T>> {
        let step = Step::Get(to_key(sort_key.as_ref()));
        self.step(key, step, |reply| match reply {
            Reply::Value(value) => value.as_ref().map(decode).transpose(),
            _ => Err(Error::InvalidReply),
        })
    }

    /// Writes one entry. The partition key keeps its deadline.
    pub fn put<'a>(
        &self,
        key: impl AsRef<[u8]>,
        sort_key: impl AsRef<K::Borrowed>,
        value: &T,
    ) -> Call<'a, ()> {
        self.write(key, Batch::new().put(sort_key, value))
    }

    /// Deletes one entry.
    pub fn delete<'a>(
        &self,
        key: impl AsRef<[u8]>,
        sort_key: impl AsRef<K::Borrowed>,
    ) -> Call<'a, ()> {
        self.write(key, Batch::new().delete(sort_key))
    }

    /// Deletes all entries of a partition key, and its deadline.
    pub fn clear<'a>(&self, key: impl AsRef<[u8]>) -> Call<'a, ()> {
        self.write(key, Batch::new().clear())
    }

    /// Applies a batch atomically: a read sees all of its changes or none.
    pub fn write<'a>(&self, key: impl AsRef<[u8]>, batch: &Batch<K, T>) -> Call<'a, ()> {
        let key = to_key(key);
        let steps = batch.steps();
        Call::new(&self.engine, true, |call| async {
            call.write_after_read(key, steps?).await
        })
    }

    /// Reads the first page of a scan. [`pages`](Self::pages) reads all of them.
    pub fn scan<'a>(&self, key: impl AsRef<[u8]>, scan: Scan) -> Call<'a, Page<K, T>> {
        self.step(key, scan.into_step(), |reply| {
            Page::decode(&scan::page_of(reply)?)
        })
    }

    /// Returns an iterator over all pages of a scan.
    pub fn pages(&self, key: impl AsRef<[u8]>, scan: Scan) -> Pages<K, T> {
        Pages {
            node: self.clone(),
            key: to_key(key),
            rest: Some(scan),
        }
    }

    /// Reads the number of entries of a partition key.
    pub fn count<'a>(&self, key: impl AsRef<[u8]>) -> Call<'a, u64> {
        self.step(key, Step::Count, |reply| match reply {
            Reply::Count(count) => Ok(count),
            _ => Err(Error::InvalidReply),
        })
    }

    /// Makes all entries of a partition key expire after `ttl`, including entries that are added
    /// until then. Returns `false` if the partition key has no entries.
    pub fn expire<'a>(&self, key: impl AsRef<[u8]>, ttl: Duration) -> Call<'a, bool> {
        let step = Step::Key(expire_after(ttl, Condition::Always));
        self.step(key, step, |reply| changed(&reply))
    }

    /// Removes the deadline of a partition key. Returns `false` if it has none.
    pub fn persist<'a>(&self, key: impl AsRef<[u8]>) -> Call<'a, bool> {
        self.step(key, Step::Key(KeyStep::Persist), |reply| changed(&reply))
    }

    /// Reads the time to live of a partition key.
    pub fn ttl<'a>(&self, key: impl AsRef<[u8]>) -> Call<'a, Ttl> {
        self.step(key, Step::Ttl, |reply| match reply {
            Reply::Ttl(ttl) => Ok(ttl),
            _ => Err(Error::InvalidReply),
        })
    }
}

const fn changed(reply: &Reply) -> Result<bool, Error> {
    match reply {
        Reply::Changed(changed) => Ok(*changed),
        _ => Err(Error::InvalidReply),
    }
}

fn decode_key<K: SortKey>(bytes: &Bytes) -> Result<K, Error> {
    let invalid = || Error::Decode(format!("the sort key {bytes:?} has another type"));
    K::from_bytes(bytes).ok_or_else(invalid)
}

//! Five ready-made key-value stores. Each is a value type that brings its own settings.
//!
//! ```
//! use replica_runtime::{Node, stores};
//!
//! # #[tokio::main] async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let node = Node::builder(1).in_memory().listen("127.0.0.1:0").start::<stores::Majority>().await?;
//! node.insert("fruit", "apple").await?;
//! assert_eq!(node.get("fruit").await?.as_deref(), Some("apple"));
//! # Ok(()) }
//! ```
//!
//! Values are stored without an encoding, and can have 1 MiB by default. In every store but
//! [`Sibling`], the highest timestamp wins. On equal timestamps a value wins over a delete, and the
//! lexicographically smaller value wins over the larger.
//!
//! The methods of [`Builder`] and [`Call`] override a store's defaults.

mod sibling;

use bytes::Bytes;
use crdt::Timestamp;
use replica::api::{Floor, LwwWrite, StoredCell};
use replica::{Command, Level, Lww, MultiValue, Policy as _, RequestError};

use crate::node::{Builder, Call, Error, Node, Readable, Value, key as to_key};
use crate::system::unix_ms;

/// The majority store: a last-writer-wins store of strings that keeps every key on every node. It
/// uses Lamport clocks, and requests run at level `Quorum`.
#[derive(Debug)]
#[non_exhaustive]
pub struct Majority;

/// The timestamped store: strings with timestamps that the caller supplies. Requests run at level
/// `Sloppy`, at which other nodes stand in for unreachable replicas.
///
/// Each key is on K = (N + 1) / 2 of the N founding nodes, unless you set the [replication
/// factor](Builder::replication_factor). A write needs K / 2 + 1 nodes. A stored cluster keeps the
/// quorums that it was created with; see [`Status::quorum_risk`](crate::Status::quorum_risk).
///
/// For the read-optimised mode, [set](Builder::configure) `write_quorum` to K and `read_quorum`
/// to 1. Requests then run at level `Quorum`, so one replica serves a read.
///
/// A caller without timestamps of its own can use [`Node::timestamp`]. The store keeps its
/// tombstones unless you set [`Builder::purge_tombstones_after`].
#[derive(Debug)]
#[non_exhaustive]
pub struct Timestamped;

/// The causal store: a last-writer-wins store of bytes that keeps each key on up to three nodes by
/// default. It uses hybrid logical clocks, and requests run at level `One`.
///
/// Run each client's requests in a [session](Call::session) to get read-your-writes, monotonic
/// reads, monotonic writes and writes-follow-reads.
#[derive(Debug)]
#[non_exhaustive]
pub struct Causal;

/// The sibling store: each key keeps all concurrently written values, each with a vector clock.
/// Requests run at level `One`.
///
/// Entry `i` of a clock belongs to the node with the ID `i + 1`. Each node counts its writes in an
/// update counter. A new value's clock is the entry-wise maximum of the clocks of the values that
/// it replaced, with the writing node's entry set to that node's update counter. The store has one
/// partition unless you shard it. In a sharded store, a node has one update counter for each
/// partition. Under gossip, a node counts from 1 again after each restart.
///
/// Replicas detect concurrency by the unique ID (dot) of each write, and not by these clocks. They
/// therefore also keep concurrent values whose clocks look ordered, for example because a node lost
/// its data and counted from 1 again.
///
/// After a restore from a backup, new clocks can repeat those of lost writes.
#[derive(Debug)]
#[non_exhaustive]
pub struct Sibling;

/// The gossip store: a last-writer-wins store of bytes that keeps every key on every node. It uses
/// Lamport clocks, and requests complete without contacting other nodes.
///
/// The [fanout](Builder::gossip) is 5 by default. To see concurrent values, start a [`Sibling`]
/// store or [`Siblings`](crate::Siblings) with gossip instead.
#[derive(Debug)]
#[non_exhaustive]
pub struct Gossip;

#[expect(dead_code, reason = "its presence compiles the engine")]
static ENGINE: fn() = crate::node::compile_engine::<Lww>;

macro_rules! store {
    ($store:ident, $policy:ty, $preset:path) => {
        impl Value for $store {
            type Policy = $policy;
            const KIND: &'static str = "store";

            fn name() -> &'static str {
                stringify!($store)
            }

            fn preset(builder: Builder) -> Builder {
                $preset(builder)
            }
        }
    };
}

store!(Majority, Lww, Builder::for_majority_store);
store!(Timestamped, Lww, Builder::for_timestamped_store);
store!(Causal, Lww, Builder::for_causal_store);
store!(Sibling, MultiValue, sibling::preset);
store!(Gossip, Lww, Builder::for_gossip_store);

macro_rules! readable {
    ($store:ident, $item:ty, $convert:expr) => {
        impl Readable for $store {
            type Item = $item;

            fn read(cell: &StoredCell) -> Result<Option<$item>, Error> {
                $convert(cell.value())
            }
        }
    };
}

readable!(Majority, String, text);
readable!(Timestamped, String, text);
readable!(Causal, Bytes, |value: Option<&Bytes>| Ok(value.cloned()));
readable!(Gossip, Bytes, |value: Option<&Bytes>| Ok(value.cloned()));

impl Node<Majority> {
    /// Reads the value of a key. Returns `None` if the key is absent or deleted.
    pub fn get<'a>(&self, key: impl AsRef<[u8]>) -> Call<'a, Option<String>> {
        self.read_cell(key, |cell| text(cell.value()))
    }

    /// Writes the value of a key.
    pub fn insert<'a>(&self, key: impl AsRef<[u8]>, value: impl Into<String>) -> Call<'a, ()> {
        write(self, key, Some(value.into().into()), None)
    }

    /// Deletes a key.
    pub fn delete<'a>(&self, key: impl AsRef<[u8]>) -> Call<'a, ()> {
        write(self, key, None, None)
    }
}

impl Node<Timestamped> {
    /// Reads the value with the highest timestamp among the reachable nodes.
    pub fn get<'a>(&self, key: impl AsRef<[u8]>) -> Call<'a, Option<String>> {
        let read = self.read_cell_with(key, |cell, engine| {
            let time = Lww::time_of(&cell).unwrap_or_default();
            // Most reads can leave the shared clock alone.
            if time > engine.clock.last() {
                let _too_far_ahead = engine.clock.observe(time, unix_ms());
            }
            text(cell.value())
        });
        read.level(self.level())
    }

    /// Generates a timestamp from this node's [hybrid logical clock](crdt::HybridClock).
    ///
    /// No other node generates the same timestamp. It exceeds those that this node has generated or
    /// [read](Self::get) since it started, even if the wall clock steps back. The clock ignores a
    /// timestamp that is more than a minute ahead. Beyond that, the wall clocks decide the order.
    ///
    /// # Errors
    /// Fails while the wall clock is more than a minute ahead of most peers' clocks, or shows the
    /// year 2159 or later. Only the peers that were reachable in the last 30 s count. Of two nodes,
    /// the one that is ahead fails, even if the other's clock is the wrong one.
    ///
    /// A node that has heard no peer yet cannot check its clock. If it then generates a timestamp
    /// far in the future, later calls fail until the node restarts.
    pub fn timestamp(&self) -> Result<u64, Error> {
        let time = self.engine.clock.tick(self.engine.checked_unix_ms()?);
        let time = time.map_err(|_| RequestError::ClockExhausted {
            may_take_effect: false,
        })?;
        Ok(time.0)
    }

    /// Writes the value of a key. Succeeds once a write quorum of nodes holds this write or a newer
    /// one.
    pub fn put<'a>(
        &self,
        key: impl AsRef<[u8]>,
        value: impl Into<String>,
        timestamp: u64,
    ) -> Call<'a, ()> {
        write(self, key, Some(value.into().into()), Some(timestamp)).level(self.level())
    }

    /// Hides the values of a key that have a lower timestamp.
    pub fn delete<'a>(&self, key: impl AsRef<[u8]>, timestamp: u64) -> Call<'a, ()> {
        write(self, key, None, Some(timestamp)).level(self.level())
    }

    fn level(&self) -> Level {
        let config = &self.engine.config;
        // A read of one replica would miss a write that a stand-in holds.
        if config.read_quorum == 1 && config.write_quorum > 1 {
            Level::Quorum
        } else {
            Level::Sloppy
        }
    }
}

impl Node<Causal> {
    /// Reads the value of a key. Returns `None` if the key is absent or deleted.
    pub fn get<'a>(&self, key: impl AsRef<[u8]>) -> Call<'a, Option<Bytes>> {
        self.read_cell(key, |cell| Ok(cell.value().cloned()))
            .level(Level::One)
    }

    /// Writes the value of a key.
    pub fn put<'a>(&self, key: impl AsRef<[u8]>, value: impl Into<Bytes>) -> Call<'a, ()> {
        write(self, key, Some(value.into()), None).level(Level::One)
    }

    /// Deletes a key.
    pub fn delete<'a>(&self, key: impl AsRef<[u8]>) -> Call<'a, ()> {
        write(self, key, None, None).level(Level::One)
    }
}

impl Node<Gossip> {
    /// Reads the value of a key. Returns `None` if the key is absent or deleted.
    pub fn get<'a>(&self, key: impl AsRef<[u8]>) -> Call<'a, Option<Bytes>> {
        self.read_cell(key, |cell| Ok(cell.value().cloned()))
    }

    /// Writes the value of a key.
    pub fn put<'a>(&self, key: impl AsRef<[u8]>, value: impl Into<Bytes>) -> Call<'a, ()> {
        write(self, key, Some(value.into()), None)
    }

    /// Deletes a key.
    pub fn delete<'a>(&self, key: impl AsRef<[u8]>) -> Call<'a, ()> {
        write(self, key, None, None)
    }
}

fn write<'a>(
    node: &Node<impl Value<Policy = Lww>>,
    key: impl AsRef<[u8]>,
    value: Option<Bytes>,
    timestamp: Option<u64>,
) -> Call<'a, ()> {
    let timestamp = timestamp.map(Timestamp);
    let command = Command::write(to_key(key), LwwWrite { value, timestamp });
    Call::new(&node.engine, true, |mut call| async move {
        call.execute(command, &Floor::default()).await.map(drop)
    })
}

fn text(value: Option<&Bytes>) -> Result<Option<String>, Error> {
    let text = value.map(|it| String::from_utf8(it.to_vec())).transpose();
    text.map_err(|error| Error::Decode(error.to_string()))
}

//! Any lattice as a value.
//!
//! An update reads the key, runs the application's closure and writes the new state. The closure
//! therefore never crosses the network or blocks the actor. [`state`] defines what is stored.

#[cfg(test)]
mod simulation;
mod state;

use bytes::Bytes;
use crdt::causal::{CausalContext, DotStore};
use crdt::{Causal, CausalReplica, Edit, Lattice, ObjectId, ReplicaId};
use replica::{CausalValue, Policy, RequestError};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::sync::Arc;

use crate::node::updates::{Draft, Turn, update};
use crate::node::{Call, Context, Error, Node, Readable, Value, key as to_key, timed_out};
use crate::system::random;
use state::{LatticeWrite, Plan, Read};

type LatticePolicy = CausalValue<LatticeWrite>;

#[cfg(feature = "precompile")]
#[expect(dead_code, reason = "its presence compiles the engine")]
static ENGINE: fn() = crate::node::compile_engine::<LatticePolicy>;

impl<L: Lattice + Serialize + DeserializeOwned + 'static> Value for L {
    type Policy = LatticePolicy;
    const KIND: &'static str = "lattice";

    fn name() -> &'static str {
        std::any::type_name::<L>()
    }
}

impl<L: Lattice + Serialize + DeserializeOwned + 'static> Readable for L {
    type Item = L;

    fn read(cell: &<LatticePolicy as Policy>::Cell) -> Result<Option<L>, Error> {
        state::value(cell)
    }
}

impl<L: Lattice + Serialize + DeserializeOwned + 'static> Node<L> {
    /// Reads the value of a key. Returns `None` if the key is absent or deleted.
    pub fn get<'a>(&self, key: impl AsRef<[u8]>) -> Call<'a, Option<L>> {
        self.read_cell(key, |cell| state::value(&cell))
    }

    /// Changes the value of a key, and returns the result of `change`.
    ///
    /// The node reads the key at the call's level, passes the value to `change`, and writes the
    /// whole new value at that level. An absent key starts as `L::default()`. Concurrent updates
    /// through other nodes are joined. The updates of one key through one node run one at a time.
    /// If several of them are waiting, the node combines them into one read and one write. It
    /// combines only updates that have the same level, no session and no idempotency key. All of
    /// them fail if that write fails.
    ///
    /// `change` may only move the value up in the lattice order. Otherwise the call fails with
    /// [`Error::NotMonotonic`]. If it changes nothing, the call creates no key and notifies no
    /// subscriber, but still waits until enough replicas hold the value.
    pub fn update<'a, R: Send + 'a>(
        &self,
        key: impl AsRef<[u8]>,
        change: impl FnOnce(&mut L) -> R + Send + 'a,
    ) -> Call<'a, R> {
        self.modify(key, true, |read| read.update(|value| Ok(change(value))))
    }

    /// Changes the value of a key like [`update`](Self::update), for a type that needs a replica ID.
    ///
    /// ```
    /// # use replica_runtime::{crdt::PnCounter, testing::Cluster};
    /// # #[tokio::main] async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// let cluster = Cluster::<PnCounter>::start(3).await;
    /// for node in cluster.nodes() {
    ///     node.update_as("visits", |visits, me| visits.increment(me, 1)).await??;
    /// }
    /// assert_eq!(cluster.node(1).get("visits").await?.map(|visits| visits.value()), Some(3));
    /// # Ok(()) }
    /// ```
    ///
    /// `change` gets the value and a replica ID. The value includes every change that was ever made
    /// under that ID, and no other node uses the ID. A node keeps its ID for a key until the key is
    /// deleted, the node restarts, or a layout change moves the key to or from the node. A node
    /// that is not a replica of the key also takes a new ID after a failed update.
    ///
    /// Each new ID is random, so IDs are not reused after a delete or a restore from a backup. With
    /// a reused ID, a counter's older, higher count for that ID could hide a new increment. Each ID
    /// adds an entry to a counter, and about 32 bytes to the key, until the key is deleted.
    pub fn update_as<'a, R: Send + 'a>(
        &self,
        key: impl AsRef<[u8]>,
        change: impl FnOnce(&mut L, ReplicaId) -> R + Send + 'a,
    ) -> Call<'a, R> {
        self.modify(key, true, |read| {
            read.update_as(|_, _| false, |value, id| Ok(change(value, id)))
        })
    }

    /// Reads the key at the call's consistency level, and deletes the value found.
    ///
    /// A concurrent update that changes the value wins over the delete. An update writes the whole
    /// value, so the key then also keeps everything that the update had read. If no concurrent
    /// update survives, the deleted key takes no space.
    pub fn delete<'a>(&self, key: impl AsRef<[u8]>) -> Call<'a, ()> {
        self.modify(key, false, |read| {
            read.delete();
            Ok(())
        })
    }

    fn modify<'a, R: Send + 'a>(
        &self,
        key: impl AsRef<[u8]>,
        may_share: bool,
        change: impl FnOnce(&mut Read) -> Result<R, Error> + Send + 'a,
    ) -> Call<'a, R> {
        let key = to_key(key);
        let mut change = Some(change);
        let change = move |draft: &mut LatticeDraft| {
            change.take().expect("a lattice's write never starts again")(&mut draft.read)
        };
        Call::new(&self.engine, true, move |call| {
            update(call, key, may_share, change)
        })
    }
}

impl<S: DotStore + 'static> Node<Causal<S>>
where
    Causal<S>: Serialize + DeserializeOwned,
{
    /// Changes the causal CRDT under a key, like [`update_as`](Self::update_as). `change` gets an
    /// [`Edit`], on which it calls the CRDT's mutating methods.
    ///
    /// The node reads and writes the whole value. For a large value, use [`Edits`](crate::Edits).
    ///
    /// ```
    /// # use replica_runtime::crdt::{AddWinsSet, Causal};
    /// # use replica_runtime::testing::Cluster;
    /// # #[tokio::main] async fn main() -> Result<(), replica_runtime::Error> {
    /// let cluster = Cluster::<Causal<AddWinsSet<String>>>::start(3).await;
    /// cluster.node(1).edit("ada", |cart| cart.add("milk".into())).await?;
    /// cluster.node(2).edit("ada", |cart| cart.remove("milk")).await?;
    /// assert!(cluster.node(3).get("ada").await?.is_some_and(|cart| cart.is_empty()));
    /// # Ok(()) }
    /// ```
    pub fn edit<'a, R: Send + 'a>(
        &self,
        key: impl AsRef<[u8]>,
        change: impl FnOnce(&mut Edit<'_, S>) -> R + Send + 'a,
    ) -> Call<'a, R> {
        self.modify(key, true, |read| {
            read.update_as(is_removal, |value: &mut Causal<S>, id| {
                // The replica lives for one change and never syncs, so its object ID is irrelevant.
                let replica = CausalReplica::resume(
                    ObjectId(0),
                    id,
                    std::mem::take(value),
                    crdt::causal::Frontier::default(),
                );
                let mut replica = replica.map_err(|error| Error::Decode(error.to_string()))?;
                let mut result = None;
                let _delta = replica.change(|edit| result = Some(change(edit)));
                value.clone_from(replica.state());
                Ok(result.expect("a change runs its closure"))
            })
        })
    }
}

/// Returns whether an edit has removed something visible, and has added nothing but tombstones.
fn is_removal<S: DotStore>(before: &Causal<S>, after: &Causal<S>) -> bool {
    let visible = |store: &S| {
        let live: CausalContext = store.dot_ranges().collect();
        live.event_count().saturating_sub(store.mark_count() as u64)
    };
    let added = after.store().unknown_to(before.context());
    visible(&added) == 0 && visible(after.store()) < visible(before.store())
}

struct LatticeDraft {
    read: Read,
    /// The epoch of the node's forwarded writes, if the node does not replicate the key.
    remote: Option<u64>,
}

impl Draft for LatticeDraft {
    type Policy = LatticePolicy;

    async fn read(call: &mut Context<'_, LatticePolicy>, key: Bytes) -> Result<Self, Error> {
        let engine = Arc::clone(&call.engine);
        let remote = (!engine.replicates(&key)).then(|| engine.writers.remote(&key));
        let (remote, floor) = remote.unzip();
        let found = call.read(key.clone(), &floor.unwrap_or_default()).await;
        if let Some(epoch) = remote
            && let Err(Error::Request(
                RequestError::SessionUnmet { .. } | RequestError::SessionLost { .. },
            )) = found
        {
            engine.writers.end_epoch(epoch);
        }
        let (cell, seen) = found?;
        // Taken after the read: a writer of this incarnation is only in a read that this incarnation made.
        let incarnation = || {
            engine
                .mailbox()
                .ok()?
                .read()
                .node
                .partition_for(&key)?
                .incarnation()
        };
        let epoch = remote
            .or_else(|| incarnation().map(|id| engine.writers.local(id)))
            .unwrap_or_else(random);
        let read = Read {
            max_value_bytes: engine.config.max_value_bytes,
            drops_unknown_fields: engine.drops_unknown_fields,
            key,
            cell,
            seen,
            epoch,
            write: None,
        };
        Ok(Self { read, remote })
    }

    async fn write(
        self,
        call: &mut Context<'_, LatticePolicy>,
        turn: Arc<Turn>,
    ) -> Result<Option<Self>, Error> {
        let engine = Arc::clone(&call.engine);
        let deadline = call.deadline;
        let key = self.read.key.clone();
        let remote = self.remote;
        let Plan { command, floor } = self.read.into_plan();
        let runtime = engine.runtime.clone();
        // The task holds the lock until the write has ended, even if the caller drops this future.
        let execute = |stage, request| async move {
            let write = runtime.spawn(async move {
                let result = engine.execute_at(stage, &request, deadline).await;
                if let Some(epoch) = remote {
                    engine.writers.record(epoch, &key, &result);
                }
                drop(turn);
                result
            });
            write.await.map_err(|_| timed_out(true))?
        };
        call.execute_with(command, &floor, execute).await?;
        Ok(None)
    }
}

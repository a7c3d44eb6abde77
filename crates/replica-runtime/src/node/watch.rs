//! A typed view of the keys with a prefix, which a task keeps current.

use bytes::Bytes;
use replica::Policy;
use std::collections::BTreeMap;
use std::fmt;
use std::iter::once;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{self, MissedTickBehavior};

use super::entries::value_at;
use super::{Engine, Entries, Error, Node, Readable, Subscription, key};
use crate::disk::caught;
use crate::host::Control;
use crate::system::Clock;

/// The pause before the task tries again to read the keys.
const RETRY_PAUSE: Duration = Duration::from_millis(200);

/// The interval at which the task checks the node's clock.
const CLOCK_INTERVAL: Duration = Duration::from_secs(1);

/// The current values of the keys with a prefix. See [`Node::watch`].
///
/// A task applies each change shortly after the node has, so a read here can miss a write that has
/// just returned. The handle is cheap to clone, and keeps the node running like a [`Node`].
pub struct Watch<T> {
    view: watch::Receiver<View<T>>,
    clock: Clock,
}

struct View<T> {
    values: BTreeMap<Bytes, Shown<T>>,
    /// Why the values may be out of date.
    trouble: Option<Error>,
}

struct Shown<T> {
    value: Result<T, Error>,
    deadline_ms: Option<u64>,
}

/// The state of the task that keeps a watch current.
struct Keeper<V: Readable> {
    engine: Arc<Engine<V::Policy>>,
    prefix: Bytes,
    changes: Subscription,
    view: watch::Sender<View<V::Item>>,
}

impl<V: Readable<Item: Send + Sync + 'static>> Node<V> {
    /// Returns a view of the keys with the given prefix, with their decoded values.
    ///
    /// ```
    /// use replica_runtime::{LastWriterWins, testing::Cluster};
    /// # #[tokio::main] async fn main() -> Result<(), replica_runtime::Error> {
    /// let cluster = Cluster::<LastWriterWins<bool>>::gossip(2).await;
    /// let mut flags = cluster.node(1).watch("flags/").await?;
    /// cluster.node(2).put("flags/dark", &true).await?;
    ///
    /// flags.changed().await?;
    /// assert_eq!(flags.get("flags/dark")?, Some(true));
    /// # Ok(()) }
    /// ```
    ///
    /// The view misses no change, and hides a value from its deadline on. Keeping it current takes
    /// time proportional to the changed values: a change to one entry of a [`Table`](crate::Table)
    /// decodes all entries of that key again.
    ///
    /// # Errors
    /// Fails if the node is not serving, or does not replicate all keys.
    pub async fn watch(&self, prefix: impl AsRef<[u8]>) -> Result<Watch<V::Item>, Error> {
        let prefix = key(prefix);
        let (sender, mut view) = watch::channel(View {
            values: BTreeMap::new(),
            trouble: None,
        });
        let keeper = Keeper::<V> {
            engine: Arc::clone(&self.engine),
            changes: self.subscribe_local(&prefix),
            prefix,
            view: sender,
        };
        keeper.read_all().await?;
        view.mark_unchanged();
        self.engine.runtime.spawn(keeper.run());
        let clock = self.engine.service.clock.clone();
        Ok(Watch { view, clock })
    }
}

impl<T: Clone> Watch<T> {
    /// Returns the value of a key, which includes the prefix.
    ///
    /// # Errors
    /// Fails if this value cannot be decoded, or while the node cannot keep the view current.
    pub fn get(&self, key: impl AsRef<[u8]>) -> Result<Option<T>, Error> {
        self.read(|values| {
            let shown = values.get(key.as_ref());
            let current = shown.filter(|it| it.is_current(|| self.clock.unix_ms()));
            current.map(|it| it.value.clone()).transpose()
        })?
    }

    /// Returns a copy of all keys and values.
    ///
    /// # Errors
    /// Fails while the node cannot keep the view current, for example because it has stopped, or
    /// because its clock is too far ahead to tell which values have expired.
    pub fn entries(&self) -> Result<Entries<Bytes, T>, Error> {
        let unix_ms = self.clock.unix_ms();
        self.read(|values| {
            let current = values.iter().filter(|(_, it)| it.is_current(|| unix_ms));
            current
                .map(|(key, it)| (key.clone(), it.value.clone()))
                .collect()
        })
    }
}

impl<T> Watch<T> {
    /// Waits until a key has been written, deleted or has expired since the previous return, or
    /// since the view began. Several changes may cause one return. This method is cancel-safe.
    ///
    /// # Errors
    /// Fails once the node has stopped.
    pub async fn changed(&mut self) -> Result<(), Error> {
        self.view.changed().await.map_err(|_| Error::Stopped)
    }

    fn read<R>(&self, read: impl FnOnce(&BTreeMap<Bytes, Shown<T>>) -> R) -> Result<R, Error> {
        self.view.has_changed().map_err(|_| Error::Stopped)?;
        let view = self.view.borrow();
        view.trouble
            .clone()
            .map_or_else(|| Ok(read(&view.values)), Err)
    }
}

impl<T> Shown<T> {
    fn is_current(&self, unix_ms: impl FnOnce() -> u64) -> bool {
        self.deadline_ms
            .is_none_or(|deadline_ms| unix_ms() < deadline_ms)
    }
}

impl<V: Readable> Keeper<V> {
    async fn run(mut self) {
        let mut looks = time::interval(CLOCK_INTERVAL);
        looks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut clock = self.clock();
        loop {
            let first = tokio::select! {
                () = self.view.closed() => return,
                first = self.changes.recv() => Some(first),
                _ = looks.tick() => None,
            };
            let before = std::mem::replace(&mut clock, self.clock());
            // The view may have dropped values that had expired only by a wrong clock.
            let is_clock_doubtful = clock.0 < before.0 || clock.1 != before.1;
            let mut result = match first {
                Some(None) => return,
                _ if is_clock_doubtful => self.read_all().await,
                None => continue,
                Some(Some(first)) => {
                    match once(first).chain(self.changes.take_queued()).collect() {
                        Ok(keys) => self.read_keys(keys).await,
                        Err(_gap) => self.read_all().await,
                    }
                }
            };
            while let Err(error) = result {
                if error == Error::Stopped || self.view.is_closed() {
                    return;
                }
                self.view
                    .send_if_modified(|view| view.trouble.replace(error).is_none());
                time::sleep(RETRY_PAUSE).await;
                result = self.read_all().await;
            }
        }
    }

    /// Returns the node's wall-clock time, and whether that is known to be ahead.
    fn clock(&self) -> (u64, bool) {
        let is_ahead = self.engine.control().is_some_and(Control::is_clock_ahead);
        (self.engine.unix_ms(), is_ahead)
    }

    async fn read_all(&self) -> Result<(), Error> {
        let engine = &self.engine;
        let snapshots = engine.snapshots().await?;
        if !snapshots.is_complete {
            return Err(Error::Sharded);
        }
        let unix_ms = engine.unix_ms();
        let cells = snapshots.cells(&self.prefix).into_iter();
        let values =
            cells.filter_map(|(key, cell)| Some((key.clone(), Self::show(cell, unix_ms)?)));
        self.view.send_replace(View {
            values: values.collect(),
            trouble: None,
        });
        Ok(())
    }

    async fn read_keys(&self, keys: Vec<Bytes>) -> Result<(), Error> {
        let engine = &self.engine;
        let cells = engine.list(|machine| {
            let read = |key: Bytes| {
                let cell = machine
                    .node
                    .partition_for(&key)?
                    .replica()
                    .map()
                    .get(&key)
                    .cloned();
                Some((key, cell))
            };
            keys.into_iter().map(read).collect::<Option<Vec<_>>>()
        });
        let cells = cells.await?.ok_or(Error::Sharded)?;
        let unix_ms = engine.unix_ms();
        let show =
            |(key, cell): (_, Option<_>)| (key, cell.and_then(|it| Self::show(&it, unix_ms)));
        let changes: Vec<_> = cells.into_iter().map(show).collect();
        self.view.send_if_modified(|view| {
            let mut is_modified = false;
            for (key, shown) in changes {
                is_modified |= shown.is_some() | view.values.remove(&key).is_some();
                view.values.extend(shown.map(|it| (key, it)));
            }
            is_modified
        });
        Ok(())
    }

    fn show(cell: &<V::Policy as Policy>::Cell, unix_ms: u64) -> Option<Shown<V::Item>> {
        let cell = value_at::<V::Policy>(cell, unix_ms)?;
        let value = caught(|| V::read(&cell)).unwrap_or_else(|panic| Err(Error::Decode(panic)));
        Some(Shown {
            value: value.transpose()?,
            deadline_ms: V::Policy::deadline(&cell),
        })
    }
}

impl<T> Clone for Watch<T> {
    fn clone(&self) -> Self {
        Self {
            view: self.view.clone(),
            clock: self.clock.clone(),
        }
    }
}

impl<T> fmt::Debug for Watch<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Watch").finish_non_exhaustive()
    }
}

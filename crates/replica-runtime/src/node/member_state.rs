//! Values that belong to the members of a gossip cluster.

use bytes::Bytes;
use replica::NodeId;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::fmt;
use std::marker::PhantomData;
use std::sync::Arc;
use tokio::sync::watch;

use super::collections::Collections;
use super::encoding::{decode, encode_checked};
use super::notices::{Notices, Profiles};
use super::stopper::Stopper;
use super::{CollectionError, Entries, Error, Member, Node, Value};
use crate::system::lock;

/// The most bytes of all names and encoded values that one member has.
const MAX_STATE_BYTES: usize = 64 << 10;

/// One value of type `T` for each member of a gossip cluster. See [`Node::member_state`].
///
/// Only a member itself sets its value. The value disappears with the member, and returns if that
/// was only cut off. It is never stored on disk, so a restarted node starts without one.
///
/// The handle is cheap to clone, and keeps the node running like a [`Node`].
pub struct MemberState<T> {
    name: Arc<str>,
    collections: Arc<Collections>,
    notices: Arc<Notices>,
    stopper: Arc<Stopper>,
    profiles: watch::Receiver<Profiles>,
    /// The values at the latest return of [`changed`](Self::changed).
    seen: Vec<(Member, Bytes)>,
    value: PhantomData<fn(T) -> T>,
}

impl<V: Value> Node<V> {
    /// Returns a handle with which this gossip node sets its own value under `name`, and reads the
    /// values of all current members.
    ///
    /// ```
    /// use replica_runtime::{LastWriterWins, testing::Cluster};
    /// # #[tokio::main] async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// let cluster = Cluster::<LastWriterWins<bool>>::gossip(2).await;
    /// let mut ports = cluster.node(1).member_state::<u16>("ports").await?;
    /// cluster.node(2).member_state::<u16>("ports").await?.set(&8080).await?;
    ///
    /// ports.changed().await?;
    /// assert_eq!(ports.get(cluster.node(2).id())?, Some(8080));
    /// # Ok(()) }
    /// ```
    ///
    /// A node that has just started first waits for the other members' values, up to the request
    /// timeout.
    ///
    /// # Errors
    /// Fails without gossip, if the name is empty or has over 128 bytes, or if the node is not
    /// running.
    #[doc(alias = "registry", alias = "service discovery")]
    pub async fn member_state<T: Serialize + DeserializeOwned>(
        &self,
        name: &str,
    ) -> Result<MemberState<T>, CollectionError> {
        let engine = &self.engine;
        engine.collections.check_name(name)?;
        engine.meet_members().await?;
        let mut state = MemberState {
            name: name.into(),
            collections: Arc::clone(&engine.collections),
            notices: Arc::clone(&engine.service.notices),
            stopper: Arc::clone(&engine.stopper),
            profiles: engine.service.notices.profiles.clone(),
            seen: Vec::new(),
            value: PhantomData,
        };
        state.seen = state.encoded();
        Ok(state)
    }
}

impl<T: Serialize + DeserializeOwned> MemberState<T> {
    /// Sets this node's value. The other members learn of it in the background.
    ///
    /// # Errors
    /// Fails if the value cannot be encoded, if the node has stopped, or if all its states together
    /// would exceed 64 KiB. Each change sends all of them, so keep them small.
    pub async fn set(&self, value: &T) -> Result<(), Error> {
        let (bytes, _) = encode_checked(value)?;
        self.replace(Some(bytes)).await
    }

    /// Removes this node's value.
    ///
    /// # Errors
    /// Fails if the node has stopped.
    pub async fn clear(&self) -> Result<(), Error> {
        self.replace(None).await
    }

    /// Returns the value of a current member, if it has set one.
    ///
    /// # Errors
    /// Fails if the value cannot be decoded as `T`.
    pub fn get(&self, member: NodeId) -> Result<Option<T>, Error> {
        let profile = self.profiles.borrow().get(&member).cloned();
        let bytes = profile.as_ref().and_then(|it| it.states.get(&*self.name));
        bytes.map(decode).transpose()
    }

    /// Returns the values of the current members, including this node, in the order of their IDs.
    ///
    /// Members need not agree on the type. A value that is not a `T` is among the `errors`.
    pub fn entries(&self) -> Entries<Member, T> {
        let encoded = self.encoded().into_iter();
        encoded
            .map(|(member, bytes)| (member, decode(&bytes)))
            .collect()
    }
}

impl<T> MemberState<T> {
    /// Waits until the [entries](Self::entries) differ from those at the previous return, or at the
    /// creation of the handle. This method is cancel-safe.
    ///
    /// # Errors
    /// Fails once the node has stopped.
    pub async fn changed(&mut self) -> Result<(), Error> {
        loop {
            self.profiles.mark_unchanged();
            let current = self.encoded();
            if current != self.seen {
                self.seen = current;
                return Ok(());
            }
            self.profiles.changed().await.map_err(|_| Error::Stopped)?;
        }
    }

    fn encoded(&self) -> Vec<(Member, Bytes)> {
        let profiles = Arc::clone(&self.profiles.borrow());
        let roster = Arc::clone(&self.notices.rosters.borrow());
        let with_value = |member: Member| {
            let bytes = profiles.get(&member.id)?.states.get(&*self.name)?;
            Some((member, bytes.clone()))
        };
        roster.members().filter_map(with_value).collect()
    }

    async fn replace(&self, value: Option<Bytes>) -> Result<(), Error> {
        if self.stopper.is_requested() {
            return Err(Error::Stopped);
        }
        {
            let mut states = lock(&self.collections.states);
            let mut changed = states.clone();
            changed.remove(&*self.name);
            changed.extend(value.map(|bytes| (self.name.to_string(), bytes)));
            let size = changed
                .iter()
                .map(|(name, bytes)| name.len() + bytes.len())
                .sum();
            let limit = MAX_STATE_BYTES;
            if size > limit {
                return Err(Error::MemberStateTooLarge { size, limit });
            }
            *states = changed;
        }
        self.notices.publish().await;
        Ok(())
    }
}

impl<T> Clone for MemberState<T> {
    fn clone(&self) -> Self {
        Self {
            name: Arc::clone(&self.name),
            collections: Arc::clone(&self.collections),
            notices: Arc::clone(&self.notices),
            stopper: Arc::clone(&self.stopper),
            profiles: self.profiles.clone(),
            seen: self.seen.clone(),
            value: PhantomData,
        }
    }
}

impl<T> fmt::Debug for MemberState<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MemberState")
            .field("name", &self.name)
            .finish_non_exhaustive()
    }
}

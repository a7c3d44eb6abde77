//! The concurrent values of one key in a store whose clients send a causal context with each write.

use core::fmt::{self, Debug};
use core::hash::Hash;

use crate::causal::contents::debug_with_contents;
use crate::causal::{Causal, CausalReplica, Cell, Clear, Crdt};
use crate::causal::{Dot, DotFun, Edit, ReadContext, ReadContextError, forward_store};
use crate::lattice::Lattice as _;

/// The concurrent values (siblings) of one key in a Dynamo-style store, implemented as a dotted
/// version vector set.
///
/// A put replaces the values that its client has read. All other values remain as siblings, up to a
/// limit.
///
/// The server owns the [`CausalReplica`]. A client receives a [`ReadContext`] with the values and
/// sends that context back with its put. Clients generate no dots and need no replica IDs, so there
/// can be any number of clients.
///
/// | Concurrent operations | Outcome |
/// |---|---|
/// | two puts | both values are kept |
/// | put and remove | the value of the put is kept |
/// | two blind puts (without a prior read), even at one server | both values are kept |
/// | a put that would exceed the sibling limit | the put is rejected and changes nothing |
///
/// **Order and join.** As for every [`DotStore`](crate::causal::DotStore), the join keeps a value
/// if the other replica also stores it or has not seen it. A join ignores the sibling limit, so
/// values that another server has accepted are never lost.
///
/// **Invariants.** The values are sorted by dot and the dots are unique, as in a [`DotFun`].
///
/// **Cost.** A join takes time linear in the number of siblings. The metadata is one dot per
/// sibling and one causal context for all siblings.
///
/// ```
/// use crdt::causal::ReadContext;
/// use crdt::register::Siblings;
/// use crdt::{CausalReplica, ObjectId, ReplicaId};
///
/// let key = ObjectId(1);
/// let mut server = CausalReplica::<Siblings<&str>>::new(key, ReplicaId(1));
/// server.put(&ReadContext::blind(key), "tea", 10)?;
/// let anne = server.read_context();
/// // Anne has read "tea". Before she writes, Bob writes without reading.
/// server.put(&ReadContext::blind(key), "water", 10)?;
/// server.put(&anne, "coffee", 10)?;
/// assert_eq!(server.values().collect::<Vec<_>>(), [&"water", &"coffee"]);
/// server.put(&server.read_context(), "milk", 10)?;
/// assert_eq!(server.values().collect::<Vec<_>>(), [&"milk"], "this client had read both");
/// # Ok::<(), crdt::register::PutError>(())
/// ```
///
/// **When not to use it.** If each writer has its own replica, use [`MvCell`](crate::MvCell).
///
/// Source: Almeida, Baquero, Gonçalves, Preguiça, Fonte, *Scalable and Accurate Causality Tracking
/// for Eventually Consistent Stores*, DAIS 2014. Puts with a context are from DeCandia et al.,
/// *Dynamo*, 2007, section 4.4.
#[doc(alias("DVVSet", "dotted version vector set"))]
#[derive(Clone, PartialEq, Eq, Hash)]
#[cfg_attr(
    feature = "serde",
    derive(serde::Serialize, serde::Deserialize),
    serde(transparent)
)]
pub struct Siblings<V> {
    pub(crate) values: DotFun<V>,
}

debug_with_contents!(Siblings<V>, values, |this, f| {
    f.debug_list().entries(this.values()).finish()
});

/// The error returned when a put would leave more siblings than the limit allows.
///
/// Nothing was changed. Read the key, then retry the put with the context of that read so that it
/// replaces the siblings.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[error(
    "the put would leave more than {limit} siblings; read the key and retry with the context of \
     that read"
)]
pub struct TooManySiblings {
    /// The maximum number of siblings that the put was allowed to leave.
    #[cfg_attr(feature = "serde", serde(with = "crate::codec::wire::number"))]
    pub limit: usize,
}

/// The reason why a put to [`Siblings`] was rejected.
///
/// Nothing was changed. The client should read the key again and retry with the new context.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub enum PutError {
    /// The read context belongs to another object, is too old, or shows that this replica has lost
    /// state.
    #[error(transparent)]
    Context(#[from] ReadContextError),
    /// The put would exceed the sibling limit.
    #[error(transparent)]
    TooMany(#[from] TooManySiblings),
}

impl<V> Siblings<V> {
    /// Iterates over the siblings as `(dot, value)` pairs, in ascending dot order.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = (Dot, &V)> + '_ {
        self.values.iter()
    }

    /// Iterates over the values of the siblings, in ascending dot order.
    pub fn values(&self) -> impl ExactSizeIterator<Item = &V> + '_ {
        self.values.values()
    }

    /// Returns the number of siblings.
    pub fn len(&self) -> usize {
        self.values.len()
    }

    /// Returns `true` if the key has no value.
    pub fn is_empty(&self) -> bool {
        self.values.is_empty()
    }
}

impl<V: Clone + Ord + Debug + Hash> CausalReplica<Siblings<V>> {
    /// Writes `value` on behalf of a client and returns the delta.
    ///
    /// `seen` is the context of the client's read. The new value replaces the siblings that this
    /// read returned, at any replica. Those that have yet to arrive here are dropped when they do.
    ///
    /// A forged context can therefore drop the future writes of other replicas, whose joins then
    /// fail with `IdentityReused`. Sign the contexts that you give to clients that you do not
    /// trust.
    ///
    /// # Errors
    /// [`PutError::Context`] if `seen` belongs to another object, lacks events that this replica
    /// has since reported for garbage collection, or includes events of this replica's ID that it
    /// did not generate. [`PutError::TooMany`] if the put would leave more than `limit` siblings.
    pub fn put(
        &mut self,
        seen: &ReadContext<Siblings<V>>,
        value: V,
        limit: usize,
    ) -> Result<Causal<Siblings<V>>, PutError> {
        // The client may have read values that have not arrived here. The put replaces those
        // values, so it needs only their dots.
        let missing = seen.context().difference(self.state().context());
        let removal = Causal::removal_of(missing);
        let seen_here = match self.check_identity(&removal) {
            Ok(()) => &seen.without(removal.context()),
            // `change_seen` refuses this context, and names the events that this replica has lost.
            Err(_) => seen,
        };

        let mut put = Ok(());
        let delta = self.change_seen(seen_here, |siblings| put = siblings.put(value, limit))?;
        put?;
        self.state_mut().join(&removal);
        Ok(delta.joined(&removal))
    }
}

impl<V: Clone + Ord + Debug + Hash> Edit<'_, Siblings<V>> {
    /// Replaces the siblings that this change has observed with `value`.
    ///
    /// # Errors
    /// [`TooManySiblings`] if the put would leave more than `limit` siblings. In that case the put
    /// generates no dot and changes nothing.
    pub fn put(&mut self, value: V, limit: usize) -> Result<(), TooManySiblings> {
        let (siblings, _, events) = self.parts();
        let unseen = siblings
            .values
            .iter()
            .filter(|(dot, _)| !events.has_seen(*dot));
        if unseen.count() >= limit {
            return Err(TooManySiblings { limit });
        }
        self.project(|it| &mut it.values).replace(value);
        Ok(())
    }

    /// Removes the siblings that this change has observed. Concurrently written values survive.
    pub fn remove(&mut self) {
        self.project(|it| &mut it.values).clear();
    }
}

impl<V> Default for Siblings<V> {
    fn default() -> Self {
        Self {
            values: DotFun::default(),
        }
    }
}

forward_store!([V: Clone + Ord + Debug + Hash] Siblings<V>, values);

impl<V: Clone + Ord + Debug + Hash> Cell for Siblings<V> {
    forward_store!(cell to values);

    fn is_visible(&self) -> bool {
        !self.is_empty()
    }

    fn sibling_count(&self) -> usize {
        self.len()
    }
}

impl<V: Ord + Clone + Debug + Hash> Clear for Siblings<V> {}

impl<V: Clone + Ord + Debug + Hash> Crdt for Siblings<V> {}

impl<V: fmt::Display> fmt::Display for Siblings<V> {
    /// Formats each sibling as `dot: value`, for example `{1.3: tea, 2.1: coffee}`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.values, f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::causal::{DotStore, IdentityReused};
    use crate::encoding::InvalidBytes;
    use crate::{ObjectId, ReplicaId};

    const KEY: ObjectId = ObjectId(1);
    const LIMIT: usize = 3;
    type Server = CausalReplica<Siblings<u8>>;

    fn servers() -> [Server; 2] {
        [1, 2].map(|id| Server::new(KEY, ReplicaId(id)))
    }

    fn put(server: &mut Server, seen: &ReadContext<Siblings<u8>>, value: u8) {
        assert!(server.put(seen, value, LIMIT).is_ok());
    }

    fn values(server: &Server) -> Vec<u8> {
        server.values().copied().collect()
    }

    #[test]
    fn every_row_of_the_outcome_table_holds() -> Result<(), IdentityReused> {
        let [mut a, mut b] = servers();
        put(&mut a, &ReadContext::blind(KEY), 1);
        b.join(a.state())?;
        let read = a.read_context();
        let also_read = b.read_context();
        put(&mut a, &read, 2);
        put(&mut b, &also_read, 3);
        a.join(b.state())?;
        assert_eq!(values(&a), [2, 3], "two puts");

        let read = a.read_context();
        put(&mut b, &also_read, 4);
        let removed = a.change_seen(&read, |siblings| siblings.remove());
        assert!(removed.is_ok());
        a.join(b.state())?;
        assert_eq!(values(&a), [4], "put and remove");

        put(&mut a, &ReadContext::blind(KEY), 5);
        put(&mut a, &ReadContext::blind(KEY), 6);
        assert_eq!(values(&a), [5, 6, 4], "blind puts");
        let before = a.state().clone();
        let refused = a.put(&ReadContext::blind(KEY), 7, LIMIT);
        assert_eq!(refused, Err(TooManySiblings { limit: LIMIT }.into()));
        assert_eq!(*a.state(), before, "nothing was minted");
        let read = a.read_context();
        put(&mut a, &read, 8);
        assert_eq!(values(&a), [8]);
        let next = a.state().context().last_counter(ReplicaId(1));
        assert_eq!(next, before.context().last_counter(ReplicaId(1)) + 1);
        Ok(())
    }

    #[test]
    fn a_join_may_exceed_the_limit_and_the_next_put_repairs_it() -> Result<(), IdentityReused> {
        let [mut a, mut b] = servers();
        for value in 0..3 {
            put(&mut a, &ReadContext::blind(KEY), value);
            put(&mut b, &ReadContext::blind(KEY), value);
        }
        a.join(b.state())?;
        assert_eq!(a.len(), 2 * LIMIT);
        let read = a.read_context();
        put(&mut a, &read, 9);
        assert_eq!(values(&a), [9]);
        Ok(())
    }

    #[test]
    fn puts_in_one_mutation_replace_each_other_whatever_was_read() {
        let [mut a, _] = servers();
        put(&mut a, &ReadContext::blind(KEY), 1);
        let several = a.change_seen(&ReadContext::blind(KEY), |siblings| {
            for value in 10..20 {
                assert_eq!(siblings.put(value, LIMIT), Ok(()));
            }
        });
        assert!(several.is_ok());
        assert_eq!(values(&a), [1, 19]);
    }

    #[test]
    fn put_at_a_lagging_server_replaces_what_its_client_read() -> Result<(), IdentityReused> {
        let [mut a, mut b] = servers();
        put(&mut a, &ReadContext::blind(KEY), 1);
        put(&mut b, &ReadContext::blind(KEY), 2);
        let late = b.state().clone();
        let delta = a.put(&b.read_context(), 3, LIMIT).expect("a valid put");
        a.join(&late)?;
        assert_eq!(values(&a), [1, 3]);
        b.join(&delta)?;
        assert_eq!(values(&b), [3]);
        Ok(())
    }

    #[test]
    fn refused_put_at_a_lagging_server_changes_nothing() {
        let [mut a, mut b] = servers();
        put(&mut a, &ReadContext::blind(KEY), 1);
        put(&mut b, &ReadContext::blind(KEY), 2);
        let before = a.state().clone();
        assert!(a.put(&b.read_context(), 3, 1).is_err());
        assert_eq!(*a.state(), before);
    }

    #[test]
    fn context_of_another_object_or_of_lost_writes_is_refused() {
        let [mut lost, _] = servers();
        put(&mut lost, &ReadContext::blind(KEY), 1);
        let [mut a, _] = servers();
        let ahead = a.put(&lost.read_context(), 2, LIMIT);
        assert!(matches!(
            ahead,
            Err(PutError::Context(ReadContextError::NotYetHere { .. }))
        ));
        let elsewhere = a.put(&ReadContext::blind(ObjectId(2)), 2, LIMIT);
        assert!(matches!(
            elsewhere,
            Err(PutError::Context(ReadContextError::WrongObject { .. }))
        ));
        assert!(a.is_empty() && a.state().context().is_empty());
    }

    #[test]
    fn siblings_are_checked_compared_and_shown_by_dot() {
        let of = |counter, value| Siblings {
            values: DotFun::from_iter([(Dot::new(ReplicaId(1), counter), value)]),
        };
        assert!(Siblings::<u8>::default().is_empty() && !of(1, 7).is_empty());
        assert_eq!(of(0, 7).validate(), Err(InvalidBytes::ZeroCounter));
        assert_eq!(
            of(1, 7).conflict(&of(1, 8)),
            Some(Dot::new(ReplicaId(1), 1))
        );
        assert_eq!(of(1, 7).conflict(&of(1, 7)), None);
        assert_eq!(of(1, 7).to_string(), "{1.1: 7}");
    }
}

//! What a join changed.

use smallvec::SmallVec;

use crate::causal::{Change, Dot};

/// The changes made by joining a [`Listing`](crate::store::Listing) into a map.
///
/// Use this to update a secondary index without comparing the old and new maps.
///
/// ```
/// use crdt::store::{Change, MapReplica};
/// use crdt::{MvCell, ReplicaId};
///
/// let mut a: MapReplica<&str, MvCell<&str>> = MapReplica::new(ReplicaId(1));
/// let mut b: MapReplica<&str, MvCell<&str>> = MapReplica::new(ReplicaId(2));
/// let tea = a.write("drink", |cell, dot| cell.write(dot, "tea"));
/// let coffee = b.write("drink", |cell, dot| cell.write(dot, "coffee"));
/// let joined = a.join(&coffee.listing)?;
/// assert_eq!(joined.changed[..], [("drink", Change::Conflicting)]);
/// b.join(&tea.listing)?;
/// let water = b.write("drink", |cell, dot| cell.write(dot, "water"));
/// let joined = a.join(&water.listing)?;
/// assert_eq!(joined.changed[..], [("drink", Change::Overwritten)]);
/// # Ok::<(), crdt::causal::IdentityReused>(())
/// ```
#[derive(Debug, Clone, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
pub struct Joined<K> {
    /// The keys whose cells changed, with the kind of change. Each key appears once.
    pub changed: SmallVec<[(K, Change); 1]>,
    /// The events that the join added to the base causal context (the part common to all keys),
    /// each with the key that it affected.
    pub based: SmallVec<[(Dot, K); 1]>,
    /// Whether the map's causal context grew.
    pub knowledge_grew: bool,
}

#[cfg(feature = "serde")]
mod wire {
    use super::{Change, Joined};
    use crate::causal::Dot;
    use crate::codec::InvalidBytes;
    use alloc::collections::BTreeSet;
    use alloc::vec::Vec;
    use serde::de::Error as _;
    use serde::{Deserialize, Deserializer};

    impl<'de, K: Ord + Deserialize<'de>> Deserialize<'de> for Joined<K> {
        fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
            #[derive(Deserialize)]
            #[serde(rename = "Joined", bound = "K: Deserialize<'de>")]
            struct Wire<K> {
                changed: Vec<(K, Change)>,
                based: Vec<(Dot, K)>,
                knowledge_grew: bool,
            }
            let wire = Wire::<K>::deserialize(deserializer)?;
            let keys: BTreeSet<&K> = wire.changed.iter().map(|(key, _)| key).collect();
            let dots: BTreeSet<Dot> = wire.based.iter().map(|(dot, _)| *dot).collect();
            if keys.len() < wire.changed.len() || dots.len() < wire.based.len() {
                return Err(D::Error::custom(InvalidBytes::Twice(
                    "a key or dot of a join result",
                )));
            }
            if dots.iter().any(|dot| dot.counter == 0) {
                return Err(D::Error::custom(InvalidBytes::ZeroCounter));
            }
            if !dots.is_empty() && !wire.knowledge_grew {
                return Err(D::Error::custom(InvalidBytes::NoGrowth));
            }
            Ok(Self {
                changed: wire.changed.into(),
                based: wire.based.into(),
                knowledge_grew: wire.knowledge_grew,
            })
        }
    }
}

impl<K> Default for Joined<K> {
    fn default() -> Self {
        Self {
            changed: SmallVec::new(),
            based: SmallVec::new(),
            knowledge_grew: false,
        }
    }
}

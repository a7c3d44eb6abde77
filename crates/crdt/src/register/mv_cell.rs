//! A multi-value register that identifies concurrent writes by their dots.

use core::fmt::{self, Debug};
use core::hash::Hash;

use crate::causal::contents::debug_with_contents;
use crate::causal::{Cell, Clear, Crdt, Dot, DotFun, Edit, forward_store};

/// A multi-value register: concurrent writes are kept as siblings, and a write replaces the
/// siblings that its author has seen.
///
/// | concurrent operations | outcome |
/// |---|---|
/// | two writes | both values are kept as siblings |
/// | write and delete | the written value is kept |
///
/// **Order and join.** The cell follows the rules of [`DotStore`](crate::causal::DotStore).
///
/// **Invariants.** Siblings are sorted by dot, and no dot appears twice.
///
/// **Cost.** A join is linear in the number of siblings. The cell stores one dot per sibling, and
/// nothing for deleted values.
///
/// ```
/// use crdt::{Doc, MvCell};
///
/// let mut a = Doc::<MvCell<String>>::new()?;
/// let mut b = Doc::<MvCell<String>>::open(&a.save()?)?;
/// a.change(|drink| drink.set("tea".into()));
/// b.change(|drink| drink.set("coffee".into()));
/// a.merge(&b.save()?)?;
/// assert_eq!(a.values().len(), 2, "the cell keeps both concurrent writes");
/// a.change(|drink| drink.set("water".into()));
/// assert!(a.values().eq(["water"]), "this write had seen both");
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
///
/// **Not for** readers that cannot handle more than one value. Use
/// [`LwwCell`](crate::store::LwwCell) instead. If there is no shared causal context and each
/// version must carry its own vector clock, use [`MvRegister`](crate::MvRegister).
///
/// Sources: DeCandia et al., *Dynamo*, 2007, section 4.4; Almeida et al., *Scalable and Accurate
/// Causality Tracking for Eventually Consistent Stores*, 2014.
#[doc(alias("multi-value register", "MVReg"))]
#[derive(Clone, PartialEq, Eq, Hash)]
#[cfg_attr(
    feature = "serde",
    derive(serde::Serialize, serde::Deserialize),
    serde(transparent)
)]
pub struct MvCell<V> {
    pub(crate) siblings: DotFun<V>,
}

debug_with_contents!(MvCell<V>, siblings, |this, f| {
    f.debug_list().entries(this.values()).finish()
});

impl<V> MvCell<V> {
    /// Iterates over the siblings and their dots, in dot order.
    pub fn siblings(&self) -> impl ExactSizeIterator<Item = (Dot, &V)> + '_ {
        self.siblings.iter()
    }

    /// Iterates over the values of the siblings, in dot order.
    pub fn values(&self) -> impl ExactSizeIterator<Item = &V> + '_ {
        self.siblings.values()
    }

    /// Replaces all siblings with `value`, written under `dot`.
    pub fn write(&mut self, dot: Dot, value: V) {
        self.siblings.clear();
        self.siblings.insert(dot, value);
    }

    /// Removes all siblings.
    pub fn clear(&mut self) {
        self.siblings.clear();
    }
}

impl<V: Clone + Ord + Debug + Hash> Edit<'_, MvCell<V>> {
    /// Writes `value`, replacing the siblings that the author of the change has seen.
    pub fn set(&mut self, value: V) {
        self.project(|it| &mut it.siblings).replace(value);
    }

    /// Removes the siblings that the author of the change has seen.
    pub fn unset(&mut self) {
        self.project(|it| &mut it.siblings).clear();
    }
}

impl<V> Default for MvCell<V> {
    fn default() -> Self {
        Self {
            siblings: DotFun::default(),
        }
    }
}

impl<V> FromIterator<(Dot, V)> for MvCell<V> {
    /// Builds a cell from siblings. If a dot occurs more than once, its first value is kept.
    fn from_iter<I: IntoIterator<Item = (Dot, V)>>(iter: I) -> Self {
        Self {
            siblings: iter.into_iter().collect(),
        }
    }
}

forward_store!([V: Clone + Ord + Debug + Hash] MvCell<V>, siblings);

impl<V: Clone + Ord + Debug + Hash> Cell for MvCell<V> {
    forward_store!(cell to siblings);

    fn is_visible(&self) -> bool {
        !self.siblings.is_empty()
    }

    fn sibling_count(&self) -> usize {
        self.siblings.len()
    }
}

impl<V: Ord + Clone + Debug + Hash> Clear for MvCell<V> {}

impl<V: Clone + Ord + Debug + Hash> Crdt for MvCell<V> {}

impl<V: fmt::Display> fmt::Display for MvCell<V> {
    /// Formats the siblings with their dots, for example `{1.3: tea, 2.1: coffee}`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.siblings, f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ReplicaId;
    use crate::causal::DotStore;

    #[test]
    fn a_cell_is_made_of_siblings_in_any_order() {
        let dot = |replica| Dot::new(ReplicaId(replica), 1);
        let siblings = [(dot(2), 'b'), (dot(1), 'a'), (dot(2), 'c')];
        let cell: MvCell<char> = siblings.into_iter().collect();
        let made: Vec<_> = cell.siblings().collect();
        assert_eq!(made, [(dot(1), &'a'), (dot(2), &'b')]);
        assert_eq!(cell.validate(), Ok(()));
    }

    #[test]
    fn one_dot_with_two_values_is_a_conflict() {
        let dot = Dot::new(ReplicaId(1), 1);
        let cell = |value| {
            let mut cell = MvCell::default();
            cell.write(dot, value);
            cell
        };
        assert_eq!(cell('a').conflict(&cell('b')), Some(dot));
        assert_eq!(cell('a').conflict(&cell('a')), None);
    }
}

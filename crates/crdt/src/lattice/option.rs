//! `Option` as a lattice, with `None` as its least state.

use crate::lattice::{Difference, Lattice};

/// Makes a lattice optional. `None` is below every `Some`, including `Some` of bottom.
///
/// | concurrent operations | outcome |
/// |---|---|
/// | both replicas set a value | the two values are joined |
///
/// **Order and join.** Two `Some` values are joined. `Some` wins over `None`.
///
/// **Invariants.** Only those of the inner lattice.
///
/// **Cost.** The same as the inner lattice.
///
/// ```
/// use crdt::lattice::Max;
/// use crdt::Lattice;
///
/// let mut unset: Option<Max<u8>> = None;
/// assert!(unset.join(&Some(Max::default())), "even an empty `Some` is greater than `None`");
/// assert!(unset.join(&Some(Max::of(2))));
/// assert!(!unset.join(&None));
/// ```
///
/// **Not for** values that must be unset later: a `Some` never becomes `None` again. Use an
/// [`EnableWinsFlag`](crate::EnableWinsFlag), which can be disabled, or an
/// [`LwwRegister`](crate::LwwRegister), whose value can be deleted. Also note that JSON cannot
/// distinguish `None` from `Some` of a value that serialises as `null`.
///
/// Source: Baquero, Almeida, Cunha, Ferreira, *Composition in State-based Replicated Data Types*,
/// 2017, section 4 (linear sums).
impl<L: Lattice> Lattice for Option<L> {
    fn join(&mut self, other: &Self) -> bool {
        match (self, other) {
            (_, None) => false,
            (Some(mine), Some(theirs)) => mine.join(theirs),
            (mine @ None, Some(theirs)) => {
                *mine = Some(theirs.clone());
                true
            }
        }
    }
}

impl<L: Difference> Difference for Option<L> {
    fn difference(&self, other: &Self) -> Self {
        match (self, other) {
            (None, _) => None,
            (Some(mine), None) => Some(mine.clone()),
            (Some(mine), Some(theirs)) => {
                let lacking = mine.difference(theirs);
                (lacking != L::default()).then_some(lacking)
            }
        }
    }
}

//! Short lists whose order is that of their IDs. They need no index, which would take about 1 KB.

use super::OrList;
use crate::sequence::run::{Anchor, Content, Side};

/// The most items for which checking the positions on each access is cheap enough.
const MAX_ITEMS: usize = 16;

impl<T> OrList<T> {
    /// Returns `true` if the list has no index, and shows all its items in the order of their IDs.
    pub(super) fn is_appended(&self) -> bool {
        self.appending_anchor().is_some()
    }

    /// Returns the anchor for a new last item, if the list has no index and was only appended to:
    /// each position is the first one of a present item, and a right child of the previous position.
    pub(super) fn appending_anchor(&self) -> Option<Anchor> {
        let (positions, items) = &self.store;
        if items.len() > MAX_ITEMS || self.index.get().is_some() {
            return None;
        }
        let mut positions = positions.iter();
        let mut anchor = Anchor::ROOT;
        for (id, (presence, _)) in items {
            let run = positions.next()?;
            let is_first = run.dot == *id && run.content == Content::Item(*id);
            if !is_first || run.anchor != anchor || presence.is_empty() {
                return None;
            }
            anchor = Anchor::new(*id, Side::Right);
        }
        positions.next().is_none().then_some(anchor)
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec::Vec;

    use super::*;
    use crate::causal::{CausalReplica, DotSet, Edit, ObjectId, ReplicaId};
    use crate::traits::{Choices, Generate as _};

    type Flags = OrList<DotSet>;

    fn edit(list: &mut Edit<'_, Flags>, seed: u64) {
        let choices = &mut Choices::new(seed);
        if choices.pick(6) == 0 {
            Flags::generate(list, choices);
        } else {
            list.push(|item| item.replace());
        }
    }

    #[test]
    fn list_without_an_index_reads_and_appends_as_one_with_an_index() {
        let mut unindexed = 0;
        for seed in 0..100 {
            let choices = &mut Choices::new(seed);
            let new = |id| CausalReplica::<Flags>::new(ObjectId(1), ReplicaId(id));
            let mut pairs = [1, 2].map(|id| [new(id), new(id)]);
            let mut deltas = Vec::new();
            for _ in 0..20 {
                let [plain, indexed] = &mut pairs[choices.pick(2)];
                if !deltas.is_empty() && choices.pick(3) == 0 {
                    let delta = &deltas[choices.pick(deltas.len())];
                    plain.join(delta).unwrap();
                    indexed.join(delta).unwrap();
                }
                let edit_seed = choices.pick(1 << 20) as u64;
                indexed.index();
                let delta = plain.change(|list| {
                    edit(list, edit_seed);
                    list.parts().0.index.forget();
                });
                assert_eq!(delta, indexed.change(|list| edit(list, edit_seed)));
                deltas.push(delta);
                indexed.index();
                unindexed += usize::from(plain.is_appended() && plain.len() > 1);
                assert!(plain.ids().eq(indexed.ids()), "seed {seed}");
                assert_eq!(plain.id_at(plain.len()), None);
                for (at, id) in indexed.ids().enumerate() {
                    assert_eq!(plain.id_at(at), Some(id), "seed {seed}");
                    assert_eq!(plain.index_of(id), Some(at), "seed {seed}");
                    #[cfg(feature = "json")]
                    assert_eq!(plain.position(id), indexed.position(id), "seed {seed}");
                }
            }
        }
        assert!(unindexed > 200, "{unindexed} lists had no index");
    }

    #[test]
    fn appending_and_reading_build_an_index_only_for_a_long_list() {
        let mut list = CausalReplica::<Flags>::new(ObjectId(1), ReplicaId(1));
        for count in 1..=MAX_ITEMS + 1 {
            let _delta = list.change(|list| list.push(|_| {}));
            assert_eq!(list.iter().count(), count);
            assert_eq!(list.index.get().is_some(), count > MAX_ITEMS);
        }
    }
}

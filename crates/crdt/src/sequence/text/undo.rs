//! Reverts insertions and deletions of characters.

use alloc::vec::Vec;

use super::Text;
use crate::causal::{CausalContext, Edit};
use crate::lattice::Lattice as _;
use crate::sequence::run::{Run, first};
use crate::traits::undo::{Inverse, Undo, restore_by_inverse, restore_sequence};

impl Undo for Text {
    fn inverse(&self, old: &Self, dots: &CausalContext) -> Inverse<Self> {
        if let Some(nodes) = self.typed_since(old, dots) {
            return Inverse::new(move |text: &mut Edit<'_, Self>| {
                text.remove_nodes(&CausalContext::from_iter([nodes]));
            });
        }
        let [before, after] = [old, self].map(|text| text.touched(dots));
        let nodes: CausalContext = before.iter().chain(after.iter()).map(Run::nodes).collect();
        if nodes.is_empty() {
            return Inverse::default();
        }
        let [was_visible, is_visible] = [old, self].map(|text| text.visible_of(&nodes));
        let shown = is_visible.difference(&was_visible);
        let hidden = was_visible.difference(&is_visible);
        // Removing the text from its container leaves no tombstones.
        let dropped = nodes.difference(&self.declared_of(&nodes));
        Inverse::new(move |text: &mut Edit<'_, Self>| {
            // A character that went with its text stays away if another user has deleted it.
            let absent = dropped.difference(&text.declared_of(&dropped));
            let deleted = hidden.difference(&dropped);
            let deleted = deleted.difference(&text.visible_of(&deleted));
            let restored = deleted.joined(&absent.intersection(&hidden));
            let has_returned = !text.visible_of(&hidden).is_empty();
            text.remove_nodes(&shown);
            let events = text.parts().2;
            events.undo.is_used_up |= has_returned;
            let mut runs = before.redeclare(&restored, true, events);
            runs.extend(before.redeclare(&absent.difference(&hidden), false, events));
            text.add_runs(runs);
        })
    }

    fn restore_into(&self, edit: &mut Edit<'_, Self>) {
        let is_right = |text: &Self| text.chars().eq(self.chars());
        restore_sequence(edit, |text| restore_by_inverse(self, text), is_right);
    }
}

impl Text {
    fn declared_of(&self, nodes: &CausalContext) -> CausalContext {
        self.order().pieces(nodes).map(|(piece, _)| piece).collect()
    }
}

impl Edit<'_, Text> {
    fn remove_nodes(&mut self, nodes: &CausalContext) {
        for (piece, _) in Vec::from_iter(self.order().pieces(nodes)) {
            if let Some((position, true)) = self.order().position_of(first(piece)) {
                self.remove_at(position, (piece.last - piece.first + 1) as usize);
            }
        }
    }

    fn add_runs(&mut self, runs: Vec<Run>) {
        let (store, delta, events) = self.parts();
        let runs = runs.into_iter().collect();
        let obsolete = CausalContext::default();
        store.apply(&runs, &obsolete);
        if events.needs_delta() {
            delta.apply(&runs, &obsolete);
        }
    }
}

//! Reverts insertions and deletions of characters.

use alloc::boxed::Box;
use alloc::vec::Vec;
use smallvec::SmallVec;

use super::Text;
use crate::causal::{CausalContext, Dot, DotStore as _, Edit, remove_observed};
use crate::lattice::Lattice as _;
use crate::sequence::run::{Anchor, Head, Kind, Run, first};
use crate::sequence::runs::Runs;
use crate::traits::undo::{Inverse, Undo, live, restore_by_inverse, restore_sequence};

const MAX_BRANCHES_TO_ORIGIN: usize = 8;

impl Undo for Text {
    fn inverse(&self, old: &Self, dots: &CausalContext) -> Inverse<Self> {
        if self.is_unchanged(old) {
            return Inverse::default();
        }
        if let Some(nodes) = self.typed_since(old, dots) {
            return Inverse::new(move |text: &mut Edit<'_, Self>| {
                text.remove_nodes(&CausalContext::from_iter([nodes]));
            });
        }

        let before = old.touched(dots);
        let mut after = SmallVec::<[Head; 2]>::new();
        self.each_touched(dots, |head| after.push(head));
        if before.is_bottom() && after.is_empty() {
            return Inverse::default();
        }
        // Most steps are never undone, so the effect is computed later if the events determine it.
        let effect = (!self.is_plain_edit(old, &before, &after))
            .then(|| Box::new(Effect::between([old, self], &before, &after)));
        let origin = self.origin();
        let is_emptied = self.is_empty();
        Inverse::new(move |text: &mut Edit<'_, Self>| {
            let Effect {
                shown,
                hidden,
                dropped,
                revival,
            } = match effect {
                Some(effect) => *effect,
                None => Effect::of_events(&before, &after),
            };
            // A character that went with its text stays away if another user has deleted it.
            let absent = dropped.difference(&text.declared_of(&dropped));
            let mut deleted = hidden.difference(&dropped);
            let is_still_empty = is_emptied && text.is_empty();
            // If this undo is restoring the enclosing record, no other user can have replaced the
            // text.
            let is_same_text = is_still_empty || text.parts().2.undo.restores_record;
            if !is_same_text && text.is_made_again(origin, &before) {
                deleted = text.declared_of(&deleted);
            }
            let deleted = deleted.difference(&text.visible_of(&deleted));
            let restored = deleted.joined(&absent.intersection(&hidden));
            let has_returned = !text.visible_of(&hidden).is_empty();
            // A restore must keep the positions of all that was typed since its version.
            if let Some(revival) = revival.filter(|_| text.parts().2.undo.reverts_step) {
                revival.revert(text);
            }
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

/// The nodes that a change has affected.
struct Effect {
    shown: CausalContext,
    hidden: CausalContext,
    /// Removing the text from its container leaves no tombstones.
    dropped: CausalContext,
    revival: Option<Revival>,
}

/// Nodes that were removed together with their whole text, and that an undo or a restore has
/// brought back.
struct Revival {
    nodes: CausalContext,
    /// The events that declare those nodes again.
    events: CausalContext,
    /// All visible nodes after the change.
    visible: CausalContext,
}

impl Revival {
    fn between([old, new]: [&Text; 2], after: &[Head]) -> Option<Self> {
        let [redeclared, restored] =
            nodes_of(&mut after.iter().copied().filter(|it| it.kind != Kind::Inserted));
        let nodes = redeclared.difference(&old.declared_of(&redeclared));
        nodes.intersects(&restored).then(|| Self {
            events: new.events_of(&nodes),
            nodes,
            visible: new.visible_nodes(),
        })
    }

    /// Removes the nodes again without tombstones, as the original removal did. Tombstones would
    /// look like another user's deletion, and keep the undo of the original removal from restoring
    /// the nodes.
    ///
    /// The nodes stay if a character has been typed since, because its position may refer to them.
    fn revert(self, text: &mut Edit<'_, Text>) {
        let visible = text.visible_nodes();
        if !self.visible.includes(&visible) {
            return;
        }
        // If a character was deleted and restored since, its later events are removed too. The
        // tombstones of all other deletions stay.
        let untouched = text.touched(&self.events).iter().map(Run::nodes).collect();
        let returned = self.nodes.intersection(&visible).difference(&untouched);
        let going = text.events_of(&returned).joined(&self.events);
        let spared = live(&**text).difference(&going);
        remove_observed(text, &spared);
    }
}

impl Effect {
    /// Returns the effect of replacing the events `before` with `after`, if no other event concerns
    /// their nodes.
    fn of_events(before: &Runs, after: &[Head]) -> Self {
        let [had, was_visible] = nodes_of(&mut before.iter().map(Run::head));
        let [has, is_visible] = nodes_of(&mut after.iter().copied());
        Self::new([was_visible, is_visible], had.difference(&has))
    }

    /// Returns the effect of any change, from the orders of the two texts.
    fn between([old, new]: [&Text; 2], before: &Runs, after: &[Head]) -> Self {
        let [had, _] = nodes_of(&mut before.iter().map(Run::head));
        let [has, _] = nodes_of(&mut after.iter().copied());
        let nodes = had.joined(&has);
        let dropped = nodes.difference(&new.declared_of(&nodes));
        Self {
            revival: Revival::between([old, new], after),
            ..Self::new([old.visible_of(&nodes), new.visible_of(&nodes)], dropped)
        }
    }

    fn new([was_visible, is_visible]: [CausalContext; 2], dropped: CausalContext) -> Self {
        Self {
            shown: is_visible.difference(&was_visible),
            hidden: was_visible.difference(&is_visible),
            dropped,
            revival: None,
        }
    }
}

/// Returns the nodes that the events declare, and those to which they give a character.
fn nodes_of(heads: &mut dyn Iterator<Item = Head>) -> [CausalContext; 2] {
    let mut declared = Vec::new();
    let mut visible = Vec::new();
    for head in heads {
        declared.push(head.nodes());
        if head.kind.has_text() {
            visible.push(head.nodes());
        }
    }
    [
        declared.into_iter().collect(),
        visible.into_iter().collect(),
    ]
}

impl Text {
    /// Returns `true` for the common changes whose events alone determine their [`Effect`].
    ///
    /// Without restored characters, a node is visible exactly while its insertion is live. A node
    /// stays if one of the first new events declares it, and goes if the text has no events left.
    fn is_plain_edit(&self, old: &Self, before: &Runs, after: &[Head]) -> bool {
        let stays = |run: &Run| {
            after
                .iter()
                .take(2)
                .any(|head| run.nodes().is_within(&head.nodes()))
        };
        self.restored.is_empty()
            && old.restored.is_empty()
            && (self.is_bottom() || before.iter().all(stays))
    }

    /// Returns a node that the earlier versions of this text are likely to have: the first that was
    /// typed, unless finding it would slow down each deletion.
    fn origin(&self) -> Option<Dot> {
        if self.is_bottom() {
            return None;
        }
        let mut branches = self.order().branches().take(MAX_BRANCHES_TO_ORIGIN);
        let root = branches.find(|(_, anchor)| *anchor == Anchor::ROOT);
        root.map(|(node, _)| node)
            .or_else(|| self.order().node_after(None))
    }

    /// Returns whether this text has replaced the text that had `origin` and `runs`. A restored
    /// version of the same text can lack the nodes of `runs` too, but has some of their neighbours.
    fn is_made_again(&self, origin: Option<Dot>, runs: &Runs) -> bool {
        let parents = runs.iter().map(|run| run.anchor.parent());
        let mut around = parents.chain(origin);
        !around.any(|node| self.order().position_of(node).is_some())
    }

    fn visible_nodes(&self) -> CausalContext {
        let declared = self.touched(&live(self));
        self.visible_of(&declared.iter().map(Run::nodes).collect())
    }

    /// Returns the live events that declare `nodes`.
    fn events_of(&self, nodes: &CausalContext) -> CausalContext {
        let mut events = CausalContext::default();
        for head in self.touched(&live(self)).iter().map(Run::head) {
            let offset = |counter| (counter - head.node.counter) as u16;
            let declared = CausalContext::from_iter([head.nodes()]);
            for piece in declared.intersection(nodes).ranges() {
                let offsets = (offset(piece.first), offset(piece.last) + 1);
                events.insert_range(head.slice_nodes(offsets).dots());
            }
        }
        events
    }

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

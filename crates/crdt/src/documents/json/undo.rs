//! Reverts the changes to a JSON document.

use alloc::boxed::Box;

use super::OrJson;
use super::assign::discard;
use super::node::{Head, Node, NodeEdit, edit_array, edit_object, edit_text, register};
use super::store::Boxed;
use crate::causal::{CausalContext, Edit};
use crate::sequence::{OrList, Text};
use crate::traits::undo::{
    Inverse, Undo, has_own_event, inverse_of, live, may_remove, restore_field,
};

impl Undo for OrJson {
    fn inverse(&self, old: &Self, dots: &CausalContext) -> Inverse<Self> {
        (self.root.inverse(&old.root, dots)).in_field(|json: &mut Self| &mut json.root)
    }

    fn restore_into(&self, edit: &mut Edit<'_, Self>) {
        restore_field(&self.root, edit, |it| &mut it.root);
    }
}

impl Undo for Node {
    fn inverse(&self, old: &Self, dots: &CausalContext) -> Inverse<Self> {
        let both = [old, self];
        let head = self.parts.0.inverse(&old.parts.0, dots);
        let contents = Inverse::from_iter([
            inverse_of(both.map(Self::object), dots)
                .nested(|inverse, node| edit_object(node, |it| inverse.apply(it))),
            inverse_of(both.map(Self::array), dots)
                .nested(|inverse, node| edit_array(node, |it| inverse.apply(it))),
            inverse_of(both.map(Self::text), dots)
                .nested(|inverse, node| edit_text(node, |it| inverse.apply(it))),
        ]);
        if head.is_empty() && contents.is_empty() {
            return Inverse::default();
        }
        let before = old.head();
        let after = self.head();
        let is_replaced = !head.is_empty() && before.zip(after).is_some_and(|(a, b)| a != b);
        let container = after.or(before).filter(|_| !is_replaced).cloned();
        let is_removed = after.is_none();
        let had = [Head::Array, Head::Text].map(|kind| old.heads().contains(&&kind));
        let is_container = matches!(after, Some(Head::Object | Head::Array | Head::Text));
        let created = (is_replaced && is_container).then(|| Box::new(self.clone()));
        Inverse::new(move |node: &mut NodeEdit<'_>| {
            let (now, _, events) = node.parts();
            if let Some(left) = created.filter(|left| left.head() == now.head()) {
                // The old value would hide others' content, unless they have created the container
                // too.
                let creations = now
                    .parts
                    .0
                    .unordered()
                    .filter(|head| Some(*head) == left.head());
                let is_shared = creations.count() > 1 && has_own_event(&now.parts.0, events);
                let content = || inverse_of([None, Some(&*left)], &live(&*left));
                let is_kept_by_others = is_shared && !events.undo.has_skipped;
                if !is_kept_by_others
                    && !may_remove(
                        &without_hidden(now, &left),
                        &live(&*left),
                        content,
                        false,
                        events,
                    )
                {
                    return;
                }
            }

            // Another replica may have replaced the container with a value of another type.
            let is_current = container.is_some_and(|it| node.heads().contains(&&it))
                || is_removed && node.head().is_none();
            if is_removed && !is_current {
                return;
            }
            if head.takes_effect(&mut register(node)) || is_current {
                contents.apply(node);
                discard_tombstones(node, had);
            }
        })
    }

    fn restore_into(&self, edit: &mut Edit<'_, Self>) {
        restore_field(&self.parts, edit, |it| &mut it.parts);
        discard_tombstones(edit, [self.array().is_some(), self.text().is_some()]);
    }
}

/// Returns the container that `node` shows, under the heads of `left`. Concurrent writes can have
/// added other heads and containers, which an undo reveals rather than hides.
fn without_hidden(node: &Node, left: &Node) -> Node {
    let mut containers = node.parts.1.get().cloned().unwrap_or_default();
    let (object, (array, text)) = &mut containers;
    match node.head() {
        Some(Head::Object) => (*array, *text) = Default::default(),
        Some(Head::Array) => (*object, *text) = Default::default(),
        _ => (*object, *array) = Default::default(),
    }
    Node {
        parts: (left.parts.0.clone(), Boxed::new(containers)),
    }
}

/// Discards an empty array or text that the place did not have, because it would imply a head.
fn discard_tombstones(node: &mut NodeEdit<'_>, [had_array, had_text]: [bool; 2]) {
    let [has_array, has_text] =
        [Head::Array, Head::Text].map(|kind| node.parts.0.values().any(|head| *head == kind));
    if node.array().is_some_and(OrList::is_empty) {
        edit_array(node, |array| discard(array, !had_array && !has_array));
    }
    if node.text().is_some_and(Text::is_empty) {
        edit_text(node, |text| discard(text, !had_text && !has_text));
    }
}

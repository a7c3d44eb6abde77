//! The view of a text, and its splices.

use alloc::string::{String, ToString as _};
use alloc::vec::Vec;
use core::ops::Range;
use serde_json::Value;

use super::Text;
use crate::causal::{CausalContext, DotRange, DotStore as _, Edit};
use crate::collections::sort::{sort_by_key, sort_unstable_by_key};
use crate::sequence::Unit;
use crate::sequence::run::{Kind, first};
use crate::traits::view::{Action, Patches, View, ViewError, from_json, or_default};

impl View for Text {
    fn to_json(&self) -> Result<Value, ViewError> {
        Ok(self.to_string().into())
    }

    fn write_json(edit: &mut Edit<'_, Self>, json: &Value) -> Result<(), ViewError> {
        edit.push_str(&from_json::<String>(json)?);
        Ok(())
    }

    fn copy_contents(&self, edit: &mut Edit<'_, Self>) -> Result<(), ViewError> {
        edit.push_str(&self.to_string());
        // A tombstone keeps the key of an empty text in its map.
        if self.is_empty() && !self.is_bottom() {
            edit.push_str(" ");
            edit.set("");
        }
        Ok(())
    }

    fn diff(
        &self,
        old: &Self,
        dots: &CausalContext,
        patches: &mut Patches,
    ) -> Result<(), ViewError> {
        if self.is_unchanged(old) {
            return Ok(());
        }
        if !patches.has_places && self.len() != old.len() {
            patches.push_any();
            return Ok(());
        }
        self.splices(old, dots, patches, &mut |_| {}).map(drop)
    }

    fn write_changes(edit: &mut Edit<'_, Self>, _: &Value, new: &Value) -> Result<(), ViewError> {
        edit.set(&or_default::<String>(new)?);
        Ok(())
    }
}

impl Text {
    pub(super) fn is_unchanged(&self, old: &Self) -> bool {
        self.len() == old.len() && self.live_digest() == old.live_digest()
    }

    /// Records the patches from `old`, and passes the ranges of the new characters to `note`, in
    /// ascending order. Returns `false` if the nodes of `old` have changed their order.
    pub(in crate::documents::sequence) fn splices(
        &self,
        old: &Self,
        dots: &CausalContext,
        patches: &mut Patches,
        note: &mut dyn FnMut(Range<usize>),
    ) -> Result<bool, ViewError> {
        let unit = patches.unit;
        if let Some(nodes) = self.typed_since(old, dots)
            && let Some((position, _)) = self.order().position_of(first(nodes))
        {
            let start = self.convert(position, Unit::Char, unit);
            let start = start.map_err(ViewError::new)?;
            note(position..position + self.len() - old.len());
            patches.push(Action::Splice {
                range: start..start,
                text: self.order().text(nodes).collect(),
            });
            return Ok(true);
        }
        let nodes = self.nodes_since(old, dots);
        if nodes.is_empty() {
            return Ok(true);
        }
        if !self.order().extends(old.order(), &nodes) {
            if !self.chars().eq(old.chars()) {
                patches.push(Action::Splice {
                    range: 0..old.len_in(unit),
                    text: self.to_string(),
                });
                if !self.is_empty() {
                    note(0..self.len());
                }
            }
            return Ok(false);
        }
        // The removed and the inserted nodes, with the number of unchanged characters before them.
        let mut changes = Vec::new();
        for (side, (text, other)) in [(old, self), (self, old)].into_iter().enumerate() {
            let own = text
                .visible_of(&nodes)
                .difference(&other.visible_of(&nodes));
            let pieces = text.order().pieces(&own).map(|(piece, _)| piece);
            let placed = pieces.filter_map(|it| Some((text.order().position_of(first(it))?.0, it)));
            let mut placed = Vec::from_iter(placed);
            let mut changed = 0;
            sort_unstable_by_key(&mut placed, |(position, _)| *position);
            for (position, piece) in placed {
                changes.push((position - changed, side, piece));
                changed += (piece.last - piece.first + 1) as usize;
            }
        }
        sort_by_key(&mut changes, |(unchanged, ..)| *unchanged);

        let mut inserted = 0;
        for splice in changes.chunk_by(|a, b| a.0 == b.0) {
            let mut texts = [String::new(), String::new()];
            for &(_, side, piece) in splice {
                texts[side].extend([old, self][side].order().text(piece));
            }
            let [removed, text] = texts;
            let unchanged = splice[0].0;
            let position = unchanged + inserted;
            let start = self.convert(position, Unit::Char, unit);
            let start = start.map_err(ViewError::new)?;
            let range = start..start + removed.chars().map(|it| unit.width(it)).sum::<usize>();
            inserted += text.chars().count();
            if !text.is_empty() {
                note(position..unchanged + inserted);
            }
            patches.push(Action::Splice { range, text });
        }
        Ok(true)
    }

    /// Returns the new nodes if `dots` do nothing but insert adjacent characters into `old`, as a
    /// keystroke does.
    pub(in crate::documents::sequence) fn typed_since(
        &self,
        old: &Self,
        dots: &CausalContext,
    ) -> Option<DotRange> {
        if dots.has_more_ranges_than(1) || self.len() <= old.len() {
            return None;
        }
        let nodes = dots.ranges().next()?;
        let head = self.form.get(first(nodes))?;
        let is_typed = head.kind == Kind::Inserted && nodes.is_within(&head.dots());
        (is_typed && (old.is_bottom() || old.order().is_complete_without(nodes))).then_some(nodes)
    }

    /// Returns the nodes that have one of `dots` in either text.
    pub(in crate::documents::sequence) fn nodes_since(
        &self,
        old: &Self,
        dots: &CausalContext,
    ) -> CausalContext {
        let mut nodes = Vec::new();
        for text in [old, self] {
            text.each_touched(dots, |head| nodes.push(head.nodes()));
        }
        nodes.into_iter().collect()
    }

    pub(in crate::documents::sequence) fn visible_of(
        &self,
        nodes: &CausalContext,
    ) -> CausalContext {
        let pieces = self.order().pieces(nodes);
        pieces
            .filter_map(|(piece, is_visible)| is_visible.then_some(piece))
            .collect()
    }
}

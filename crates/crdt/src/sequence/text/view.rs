//! The view of a text, and its splices.

use alloc::collections::BTreeMap;
use alloc::string::{String, ToString as _};
use alloc::vec::Vec;
use serde_json::Value;

use super::Text;
use crate::causal::{CausalContext, Edit};
use crate::lattice::Lattice as _;
use crate::sequence::Unit;
use crate::sequence::run::{Run, first};
use crate::traits::view::{Action, Patches, View, ViewError, from_json};

impl View for Text {
    fn to_json(&self) -> Result<Value, ViewError> {
        Ok(self.to_string().into())
    }

    fn write_json(edit: &mut Edit<'_, Self>, json: &Value) -> Result<(), ViewError> {
        from_json(json).map(|text: String| edit.push_str(&text))
    }

    fn diff(
        &self,
        old: &Self,
        dots: &CausalContext,
        patches: &mut Patches,
    ) -> Result<(), ViewError> {
        let [before, after] = [old, self].map(|it| {
            it.touched(dots)
                .iter()
                .map(Run::nodes)
                .collect::<CausalContext>()
        });
        let (nodes, unit) = (after.joined(&before), patches.unit);
        if nodes.is_empty() {
            return Ok(());
        }
        if !self.order().extends(old.order(), &nodes) {
            if !self.chars().eq(old.chars()) {
                let (range, text) = (0..old.len_in(unit), self.to_string());
                patches.push(Action::Splice { range, text });
            }
            return Ok(());
        }
        // The removed and the inserted text, by the number of unchanged characters before them.
        let mut splices: BTreeMap<usize, [String; 2]> = BTreeMap::new();
        for (side, (text, other)) in [(old, self), (self, old)].into_iter().enumerate() {
            let own = text
                .visible_of(&nodes)
                .difference(&other.visible_of(&nodes));
            let pieces = text.order().pieces(&own).map(|(piece, _)| piece);
            let placed = pieces.filter_map(|it| Some((text.order().position_of(first(it))?.0, it)));
            let (mut placed, mut changed) = (Vec::from_iter(placed), 0);
            placed.sort_unstable_by_key(|(position, _)| *position);
            for (position, piece) in placed {
                splices.entry(position - changed).or_default()[side]
                    .extend(text.order().text(piece));
                changed += (piece.last - piece.first + 1) as usize;
            }
        }
        let mut inserted = 0;
        for (unchanged, [removed, text]) in splices {
            let start = self.convert(unchanged + inserted, Unit::Char, unit);
            let start = start.map_err(ViewError::new)?;
            let range = start..start + removed.chars().map(|it| unit.width(it)).sum::<usize>();
            inserted += text.chars().count();
            patches.push(Action::Splice { range, text });
        }
        Ok(())
    }
}

impl Text {
    pub(super) fn visible_of(&self, nodes: &CausalContext) -> CausalContext {
        let pieces = self.order().pieces(nodes);
        pieces
            .filter_map(|(piece, is_visible)| is_visible.then_some(piece))
            .collect()
    }
}

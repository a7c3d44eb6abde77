//! Finds the winning marks for a part of the text.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::ops::Range;
use serde_json::{Map, Value};

use super::RichText;
use super::mark::{Expand, Mark, Style};
use crate::causal::Dot;
use crate::collections::sort::{collect_tree, sort_unstable_by_key};

/// A mark with the positions that it covers.
#[derive(Clone, Copy, PartialEq)]
pub(super) struct Placed<'a> {
    pub(super) dot: Dot,
    pub(super) start: usize,
    pub(super) end: usize,
    pub(super) mark: &'a Mark,
}

impl RichText {
    /// Returns the marks that cover a character, in ascending order of their dots.
    pub(super) fn placed(&self) -> Vec<Placed<'_>> {
        let all = self.marks().iter();
        all.filter_map(|it| self.place_mark(it)).collect()
    }

    /// Returns the marks that cover a character in one of `windows`, which may extend beyond the
    /// end of the text.
    pub(super) fn placed_in(&self, windows: &[Range<usize>]) -> Vec<Placed<'_>> {
        if self.marks().len() == 0 {
            return Vec::new();
        }
        let windows = windows.iter().filter_map(|it| self.places_at(it.clone()));
        let found = self.marks_in(windows.collect()).into_iter();
        found.filter_map(|it| self.place_mark(it)).collect()
    }

    /// Places a mark of this text, or of an earlier state of it.
    pub(super) fn place_mark<'a>(&self, (dot, mark): (Dot, &'a Arc<Mark>)) -> Option<Placed<'a>> {
        let Range { start, end } = mark.range(self)?;
        Some(Placed {
            dot,
            start,
            end,
            mark,
        })
    }
}

/// The winning style for each key of a character, without removals.
#[derive(Clone, Default)]
pub(super) struct Styles<'a>(pub(super) BTreeMap<Option<&'a str>, &'a Style>);

impl<'a> Styles<'a> {
    pub(super) const PLAIN: &'static Styles<'static> = &Styles(BTreeMap::new());

    pub(super) fn value(&self, key: Option<&str>) -> &Value {
        self.0.get(&key).map_or(&Value::Null, |style| &style.value)
    }

    /// Returns `true` if text that is typed before these styles inherits `style` from the left.
    pub(super) fn continues(&self, style: &Style) -> bool {
        match style.expand {
            Expand::After => true,
            Expand::Inside => *self.value(style.key()) == *style.value,
            Expand::Never => false,
        }
    }

    fn has_same_marks(&self, other: &Self) -> bool {
        let [own, others] = [self, other].map(|it| it.0.values().copied().map(core::ptr::from_ref));
        own.eq(others)
    }

    pub(super) fn embed(&self) -> Option<&'a Value> {
        self.0.get(&None).map(|style| &*style.value)
    }

    pub(super) fn attributes(&self) -> Map<String, Value> {
        self.changes_from(Self::PLAIN)
    }

    /// Returns the attributes that differ from `old`, with `null` for the removed ones.
    pub(super) fn changes_from(&self, old: &Self) -> Map<String, Value> {
        let keys = self.0.keys().chain(old.0.keys());
        let changed = keys.filter(|key| self.value(**key) != old.value(**key));
        collect_tree(changed.filter_map(|&key| Some((key?.into(), self.value(key).clone()))))
    }
}

/// Consecutive non-empty ranges, in each of which all characters have the same styles.
pub(super) struct Spans<'a>(Vec<(Range<usize>, Styles<'a>)>);

impl<'a> Spans<'a> {
    /// Divides `window`, which may extend beyond the end of the text.
    pub(super) fn new(placed: &[Placed<'a>], window: Range<usize>) -> Self {
        let mut edges = Vec::new();
        for it in placed {
            let start = it.start.max(window.start);
            let end = it.end.min(window.end);
            if start < end {
                edges.extend([(start, it), (end, it)]);
            }
        }
        sort_unstable_by_key(&mut edges, |(position, _)| *position);
        let mut open = BTreeMap::<_, BTreeSet<_>>::new();
        let mut spans = Vec::<(Range<usize>, Styles<'a>)>::new();
        let mut styles = Styles::default();
        let mut start = window.start;
        for (position, &Placed { dot, mark, .. }) in edges {
            if start < position {
                match spans.last_mut() {
                    Some((last, same)) if same.has_same_marks(&styles) => last.end = position,
                    _ => spans.push((start..position, styles.clone())),
                }
                start = position;
            }
            let rivals = open.entry(mark.style.key()).or_default();
            if !rivals.remove(&(mark, dot)) {
                rivals.insert((mark, dot));
            }
            match rivals.last().map(|(winner, _)| &winner.style) {
                Some(style) if !style.value.is_null() => styles.0.insert(style.key(), style),
                _ => styles.0.remove(&mark.style.key()),
            };
        }
        spans.extend((start < window.end).then_some((start..window.end, styles)));
        Self(spans)
    }

    /// Iterates over the parts of the spans that are in `range`.
    pub(super) fn within(
        &self,
        range: Range<usize>,
    ) -> impl Iterator<Item = (Range<usize>, &Styles<'a>)> {
        let first = self.0.partition_point(|(span, _)| span.end <= range.start);
        self.0[first..].iter().map_while(move |(span, styles)| {
            let part = span.start.max(range.start)..span.end.min(range.end);
            (!part.is_empty()).then_some((part, styles))
        })
    }

    pub(super) fn at(&self, position: usize) -> &Styles<'a> {
        let span = self.within(position..position + 1).next();
        span.map_or(Styles::PLAIN, |(_, styles)| styles)
    }
}

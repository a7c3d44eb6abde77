//! The live marks of a rich text, by dot.

use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::sync::Arc;
use alloc::vec::Vec;
use serde::ser::SerializeSeq as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::mark::Mark;
use crate::causal::dot_list::DeltaDots;
use crate::causal::dot_store::{digest_of_range, look_for};
use crate::causal::{CausalContext, Dot, DotFun, DotStore, Knows};
use crate::codec::wire::{History, has_tables};
use crate::memory_use::tree_bytes;
use crate::sequence::Text;
use crate::sequence::run::{first, last};
use crate::sequence::runs::effect_of_join;

/// A store with the join and the serialised form of a [`DotFun`], whose cost follows the delta.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub(super) struct Marks {
    digest: u128,
    events: BTreeMap<Dot, Arc<Mark>>,
}

impl Marks {
    pub(super) fn len(&self) -> usize {
        self.events.len()
    }

    pub(super) fn get(&self, dot: Dot) -> Option<&Arc<Mark>> {
        self.events.get(&dot)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (Dot, &Arc<Mark>)> {
        self.events.iter().map(|(dot, mark)| (*dot, mark))
    }

    /// Iterates over the marks whose dots are in `dots`.
    pub(super) fn among(&self, dots: &CausalContext) -> impl Iterator<Item = (Dot, &Arc<Mark>)> {
        let ranges = dots.ranges().take_while(|_| !self.is_bottom());
        // A range with two bounds would descend the tree twice.
        let found = ranges.flat_map(|range| {
            let later = self.events.range(first(range)..);
            later.take_while(move |(dot, _)| **dot <= last(range))
        });
        found.map(|(dot, mark)| (*dot, mark))
    }

    pub(super) fn insert(&mut self, dot: Dot, mark: Arc<Mark>) {
        if self.events.insert(dot, mark).is_none() {
            self.digest = self.digest.wrapping_add(digest_of_range(dot.into()));
        }
    }

    pub(super) fn remove(&mut self, dot: Dot) -> Option<Arc<Mark>> {
        let mark = self.events.remove(&dot)?;
        self.digest = self.digest.wrapping_sub(digest_of_range(dot.into()));
        Some(mark)
    }

    /// Returns the dots whose marks a join with `other` changes, and their new marks.
    pub(super) fn changes(
        &self,
        mine: &impl Knows,
        other: &Self,
        theirs: &impl Knows,
    ) -> Vec<(Dot, Option<Arc<Mark>>)> {
        let (_, obsolete) = effect_of_join(self, mine, other, theirs);
        let mut changes = Vec::from_iter(obsolete.dots().map(|dot| (dot, None)));
        for (dot, mark) in other.iter() {
            // Only a faulty peer gives one dot two marks.
            let is_taken = self.get(dot).map_or(!mine.knows(dot), |held| mark < held);
            if is_taken {
                changes.push((dot, Some(Arc::clone(mark))));
            }
        }
        changes
    }
}

impl<'a> FromIterator<(Dot, &'a Arc<Mark>)> for Marks {
    fn from_iter<I: IntoIterator<Item = (Dot, &'a Arc<Mark>)>>(events: I) -> Self {
        let mut marks = Self::default();
        for (dot, mark) in events {
            marks.insert(dot, Arc::clone(mark));
        }
        marks
    }
}

impl DotStore for Marks {
    fn is_bottom(&self) -> bool {
        self.events.is_empty()
    }

    fn dots(&self) -> impl Iterator<Item = Dot> + '_ {
        self.events.keys().copied()
    }

    fn is_live(&self, dot: Dot) -> bool {
        self.events.contains_key(&dot)
    }

    fn live_of(&self, events: &CausalContext) -> CausalContext {
        if events.has_more_ranges_than(self.len()) {
            return look_for(events, self);
        }
        let mut live = CausalContext::default();
        live.extend(self.among(events).map(|(dot, _)| dot));
        live
    }

    fn join(&mut self, mine: &impl Knows, other: &Self, theirs: &impl Knows) -> bool {
        let changes = self.changes(mine, other, theirs);
        for (dot, mark) in &changes {
            self.remove(*dot);
            if let Some(mark) = mark {
                self.insert(*dot, Arc::clone(mark));
            }
        }
        !changes.is_empty()
    }

    fn unknown_to(&self, known: &impl Knows) -> Self {
        self.iter().filter(|(dot, _)| !known.knows(*dot)).collect()
    }

    fn reissued(&self, offset: u64) -> Self {
        self.iter()
            .map(|(dot, mark)| (dot.reissued(offset), mark))
            .collect()
    }

    fn conflict(&self, other: &Self) -> Option<Dot> {
        let differs =
            |(dot, mark): &(Dot, &Arc<Mark>)| other.get(*dot).is_some_and(|it| it != *mark);
        self.iter().find(differs).map(|(dot, _)| dot)
    }

    fn heap_bytes(&self) -> usize {
        tree_bytes::<(Dot, Arc<Mark>)>(self.len())
    }

    fn live_digest(&self) -> Option<u128> {
        Some(self.digest)
    }
}

/// The marks for serialising. The text decides which of them count as history.
pub(super) struct MarksOn<'a>(pub(super) &'a Marks, pub(super) &'a Text);

impl Serialize for MarksOn<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let Self(marks, text) = self;
        let is_readable = serializer.is_human_readable();
        let mut list = serializer.serialize_seq(Some(marks.len()))?;
        let mut dots = DeltaDots::default();
        for (dot, mark) in marks.iter() {
            if is_readable {
                list.serialize_element(&(dot, mark))?;
            } else {
                let event = (dots.encode(dot), mark);
                let is_history = has_tables::<S::Error>() && mark.is_history(text);
                list.serialize_element(&History::when(is_history, event))?;
            }
        }
        list.end()
    }
}

impl<'de> Deserialize<'de> for Marks {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let mut marks = Self::default();
        // The box makes the decoder count the memory of a mark.
        for (dot, mark) in DotFun::<Box<Mark>>::deserialize(deserializer)?.into_events() {
            marks.insert(dot, mark.into());
        }
        Ok(marks)
    }
}

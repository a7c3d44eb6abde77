//! A text as a set of events: adding, removing and joining them.

use alloc::borrow::Cow;
use either::Either::{Left, Right};
use smallvec::SmallVec;

use super::Text;
use super::form::Form;
use super::restored::Restored;
use crate::causal::{CausalContext, Dot, DotRange, DotStore, Knows, NewJoin, Search};
use crate::collections::lazy::Lazy;
use crate::sequence::run::{Anchor, Head, Kind, Run, clip, plus, range};
use crate::sequence::runs::{FEW_RANGES, Runs, effect_of_join, live_in_order};

impl Text {
    pub(in crate::documents::sequence) fn new(runs: Runs) -> Self {
        let mut inserted = 0;
        let mut restored = SmallVec::<[Head; 1]>::new();
        for head in runs.iter().map(Run::head) {
            match head.kind {
                Kind::Inserted => inserted += usize::from(head.len),
                Kind::Restored => restored.push(head),
                Kind::Deleted | Kind::Backspaced => {}
            }
        }
        Self::with_form(Form::Plain(runs, Lazy::new()), inserted, &restored)
    }

    /// Creates a text from events, of which `inserted` are insertions and `restored` restore nodes.
    pub(in crate::documents::sequence) fn with_form(
        form: Form,
        inserted: usize,
        restored: &[Head],
    ) -> Self {
        let mut text = Self {
            form,
            restored: Restored::default(),
            len: inserted,
        };
        restored.iter().for_each(|head| text.count(*head));
        text
    }

    /// Returns the part of this text that is in `events`, however many other events that has.
    pub(in crate::documents::sequence) fn touched(&self, events: &CausalContext) -> Runs {
        if !events.has_more_ranges_than(FEW_RANGES) {
            return self.form.only(events);
        }
        self.form.only(&self.live_of(events))
    }

    /// Calls `visit` with the runs of [`touched`](Self::touched), without their contents.
    #[cfg(feature = "json")]
    pub(super) fn each_touched(&self, events: &CausalContext, visit: impl FnMut(Head)) {
        let live = events
            .has_more_ranges_than(FEW_RANGES)
            .then(|| self.live_of(events));
        self.form.each_in(live.as_ref().unwrap_or(events), visit);
    }

    /// Returns how many of the `most` nodes from `node` on get their characters from the same runs,
    /// and those parts of the runs.
    pub(super) fn sources(&self, node: Dot, most: u16) -> (u16, impl Iterator<Item = Head>) {
        let (most, restored) = self.restored.of(node, most);
        let nodes = range(node, most);
        let mut len = most;
        let mut inserted = None;
        if let Some(head) = self.form.within(nodes).next() {
            let (from, to) = clip(nodes, head.dots());
            len = if from == 0 { to } else { from };
            inserted = (from == 0 && head.kind == Kind::Inserted).then_some((node, head.kind));
        }
        let events = inserted
            .into_iter()
            .chain(restored.map(|dot| (dot, Kind::Restored)));
        (
            len,
            events.map(move |(dot, kind)| Head {
                dot,
                len,
                node,
                kind,
            }),
        )
    }

    /// Adds events like [`Form::insert`].
    #[inline(always)]
    pub(super) fn add<'a>(
        &mut self,
        head: Head,
        anchor: Anchor,
        run: impl FnOnce() -> Cow<'a, Run>,
    ) {
        self.count(head);
        self.form.insert(head, anchor, run);
    }

    /// Removes events like [`Form::remove`].
    #[inline]
    pub(super) fn discard(&mut self, head: Head) {
        self.form.remove(head);
        if head.kind == Kind::Restored {
            self.restored.set(head, false);
        }
        self.len -= self.count_without_source(head);
    }

    /// Adds the events `new`, removes the events `obsolete`, and updates or discards the order.
    pub(super) fn apply(&mut self, new: &Runs, obsolete: &CausalContext) {
        let mut removed = SmallVec::<[Head; 2]>::new();
        self.form.each_in(obsolete, |head| removed.push(head));
        if let Some(order) = self.form.built_order()
            && !order.follow(new, &removed)
        {
            self.form.discard_order();
        }
        for run in new.iter() {
            self.add(run.head(), run.anchor, || Cow::Borrowed(run));
        }
        for head in removed {
            self.discard(head);
            if head.kind.has_text() {
                self.hide_without_source(head);
            }
        }
        self.form.pack();
    }

    /// Accounts for events that are about to be added.
    #[inline]
    fn count(&mut self, head: Head) {
        self.len += self.count_without_source(head);
        if head.kind == Kind::Restored {
            self.restored.set(head, true);
        }
    }

    /// Returns the number of nodes that only `head`, which is not live, would give a character.
    #[inline]
    fn count_without_source(&self, head: Head) -> usize {
        match head.kind {
            Kind::Deleted | Kind::Backspaced => 0,
            Kind::Inserted if self.restored.is_empty() => head.len.into(),
            _ => self.count_hidden(head),
        }
    }

    #[inline(never)]
    fn count_hidden(&self, mut head: Head) -> usize {
        let mut count = 0;
        while head.len > 0 {
            let (len, has_source) = self.has_other_source(head);
            count += if has_source { 0 } else { usize::from(len) };
            head = head.slice((len, head.len));
        }
        count
    }

    /// Hides the nodes that had their characters from the obsolete events `head` alone.
    fn hide_without_source(&mut self, mut head: Head) {
        while head.len > 0 {
            let (len, has_source) = self.has_other_source(head);
            let Some(order) = self.form.built_order() else {
                return;
            };
            let chain = order
                .locate(head.node, len)
                .expect("the order has all nodes");
            if !has_source {
                order.hide(chain);
            } else if !order.is_regular {
                // The remaining events may have other characters.
                self.form.discard_order();
            }
            head = head.slice((chain.len, head.len));
        }
    }

    /// Returns a number of leading nodes of `head`, which is not live, and whether they are visible.
    #[inline]
    fn has_other_source(&self, head: Head) -> (u16, bool) {
        if head.kind == Kind::Inserted && self.restored.is_empty() {
            return (head.len, false);
        }
        let (len, mut sources) = self.sources(head.node, head.len);
        (len, sources.next().is_some())
    }
}

impl DotStore for Text {
    fn is_bottom(&self) -> bool {
        matches!(&self.form, Form::Plain(runs, _) if runs.is_bottom())
    }

    fn dots(&self) -> impl Iterator<Item = Dot> + '_ {
        (self.form.heads()).flat_map(|head| (0..head.len).map(move |offset| plus(head.dot, offset)))
    }

    fn dot_ranges(&self) -> impl Iterator<Item = DotRange> + '_ {
        match &self.form {
            Form::Plain(runs, _) => Left(runs.dot_ranges()),
            Form::Packed(table, order) => Right(table.dot_ranges(&order.blocks)),
        }
    }

    fn is_live(&self, dot: Dot) -> bool {
        self.form.get(dot).is_some()
    }

    fn live_of(&self, events: &CausalContext) -> CausalContext {
        match &self.form {
            Form::Plain(runs, _) => runs.live_of(events),
            Form::Packed(_, order) if events.has_more_ranges_than(order.capacity()) => {
                live_in_order(self).intersection(events)
            }
            Form::Packed(..) => {
                let mut live = CausalContext::default();
                self.form.each_in(events, |head| live.extend([head.dots()]));
                live
            }
        }
    }

    fn search_dots(&self, among: Option<&CausalContext>, search: &mut Search) {
        match (among, &self.form) {
            (_, Form::Plain(runs, _)) => runs.search_dots(among, search),
            (Some(events), _) => search.scan(None, self.live_of(events).ranges()),
            (None, Form::Packed(table, order)) => {
                search.scan(None, table.dot_ranges(&order.blocks));
            }
        }
    }

    fn join(&mut self, mine: &impl Knows, other: &Self, theirs: &impl Knows) -> bool {
        let (unknown, obsolete) = effect_of_join(self, mine, other, theirs);
        let new = match unknown {
            Some(unknown) => Cow::Owned(other.form.only(&unknown)),
            None if self.is_bottom() && matches!(other.form, Form::Packed(..)) => {
                self.clone_from(other);
                return true;
            }
            None => other.form.to_runs(),
        };
        let is_changed = !(new.is_bottom() && obsolete.is_empty());
        if is_changed {
            self.apply(&new, &obsolete);
        }
        is_changed
    }

    fn join_new(&mut self, other: &Self, join: &NewJoin<'_>, removed: &mut Search) {
        if self.is_bottom() || other.is_bottom() {
            return join.join(self, other, removed);
        }
        let mut obsolete = CausalContext::default();
        if !join.obsolete.is_empty() {
            obsolete = self.live_of(join.obsolete);
            removed.scan(None, obsolete.ranges());
        }
        self.apply(&other.form.to_runs(), &obsolete);
    }

    fn unknown_to(&self, known: &impl Knows) -> Self {
        if let Some((run, known)) = self.form.only_run().zip(known.as_context())
            && known.contains_range(run.dots())
        {
            return Self::default();
        }
        Self::new(self.form.only(&known.unknown_of(&live_in_order(self))))
    }

    fn reissued(&self, offset: u64) -> Self {
        Self::new(self.form.to_runs().reissued(offset))
    }

    fn conflict(&self, other: &Self) -> Option<Dot> {
        match &self.form {
            Form::Plain(runs, _) => runs.conflict(&other.form.to_runs()),
            Form::Packed(..) if self == other => None,
            Form::Packed(..) => self
                .touched(&live_in_order(other))
                .conflict(&other.form.to_runs()),
        }
    }

    fn mark_count(&self) -> usize {
        let tombstones = self.form.heads().filter(|head| !head.kind.has_text());
        tombstones.fold(0, |count, head| count.saturating_add(head.len.into()))
    }

    fn heap_bytes(&self) -> usize {
        self.form.heap_bytes() + self.restored.heap_bytes()
    }

    fn live_digest(&self) -> Option<u128> {
        match &self.form {
            Form::Plain(runs, _) => runs.live_digest(),
            Form::Packed(table, order) => Some(table.digest(&order.blocks)),
        }
    }
}

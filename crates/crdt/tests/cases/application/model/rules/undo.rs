//! Undo and redo, by the table in `crdt::undo`. A step keeps whole copies of the model.

use std::collections::BTreeSet;

use super::place::{Fact, Key, Node, Place, Writer};
use super::{Situation, Type, Wins, generation, remove, sum, wins};

/// The states before and after each change of a step.
type Step = Vec<[Place; 2]>;

#[derive(Default)]
pub(crate) struct Steps {
    done: Vec<Step>,
    undone: Vec<Step>,
    /// Whether the last step can be amended.
    is_open: bool,
}

impl Steps {
    /// Returns `true` if the model has undo rules for a field of this type.
    pub(crate) fn can_record(field: Type) -> bool {
        !matches!(field, Type::Json | Type::OneOf(_))
    }

    pub(crate) fn can_undo(&self) -> bool {
        !self.done.is_empty()
    }

    pub(crate) fn can_redo(&self) -> bool {
        !self.undone.is_empty()
    }

    pub(crate) fn record(&mut self, old: &Place, new: &Place, amends: bool) {
        self.is_open &= amends;
        if (Change { old, new }).is_empty() {
            return;
        }
        if !self.is_open {
            self.done.push(vec![]);
        }
        self.done
            .last_mut()
            .unwrap()
            .push([old.clone(), new.clone()]);
        self.is_open = true;
        self.undone.clear();
    }

    /// Reverts the last step, or with `is_redo` the last undo.
    pub(crate) fn revert(
        &mut self,
        is_redo: bool,
        kind: Type,
        now: &mut Place,
        writer: &mut Writer,
    ) {
        let (from, to) = if is_redo {
            (&mut self.undone, &mut self.done)
        } else {
            (&mut self.done, &mut self.undone)
        };
        let before = now.clone();
        for [old, new] in from.pop().unwrap().iter().rev() {
            Situation::RedoAfterOtherChanges.occurs_if(is_redo && new != now);
            Change { old, new }.revert(kind, now, writer);
        }
        to.push(vec![[before, now.clone()]]);
        self.is_open = false;
    }
}

/// One place before and after a change.
#[derive(Clone, Copy)]
struct Change<'a> {
    old: &'a Place,
    new: &'a Place,
}

/// Returns the facts that are live in `place` and not in `other`.
fn only_in(place: &Place, other: &Place) -> Vec<Fact> {
    let only = place
        .live()
        .filter(|it| other.live().all(|other| other != *it));
    only.map(|(_, fact)| fact.clone()).collect()
}

/// Returns `true` if the place has more than the tombstones and positions of removed content.
fn has_content(place: &Place) -> bool {
    let is_content = |fact: &Fact| fact.node().is_none() || matches!(fact, Fact::Character(..));
    // Any live fact keeps an item in a `List`, even if the item reads as empty.
    let is_shown = |(key, child): (&Key, &Place)| match key {
        Key::Item(_) => child.is_live(),
        _ => has_content(child),
    };
    place.live().any(|it| is_content(it.1)) || place.children.iter().any(is_shown)
}

impl<'a> Change<'a> {
    fn child(self, key: &Key) -> Self {
        Self {
            old: self.old.child(key.clone()),
            new: self.new.child(key.clone()),
        }
    }

    fn changed_children(self) -> impl Iterator<Item = (Key, Change<'a>)> {
        let all = self
            .new
            .children
            .keys()
            .map(move |key| (key.clone(), self.child(key)));
        all.filter(|(_, change)| !change.is_empty())
    }

    fn is_empty(self) -> bool {
        self.old.live().eq(self.new.live()) && self.changed_children().next().is_none()
    }

    fn revert(self, kind: Type, now: &mut Place, writer: &mut Writer) {
        let children = self.changed_children();
        match kind {
            _ if self.is_empty() => {}
            Type::Register => self.revert_writes(now, writer),
            Type::Counter => self.revert_counter(now, writer),
            Type::Text => self.revert_text(now, writer),
            Type::Set => {
                children.for_each(|(key, it)| it.revert_writes(now.child_mut(key), writer));
            }
            Type::List(item) | Type::RecordList(item) => {
                self.revert_moves(wins(kind), now, writer);
                self.revert_items(*item, wins(kind), now, writer);
            }
            Type::OrMap(value) => {
                children.for_each(|(key, it)| it.revert_entry(*value, now.child_mut(key), writer));
            }
            Type::RecordMap(value) => children
                .for_each(|(key, it)| it.revert_optional(*value, now.child_mut(key), writer)),
            Type::Optional(value) => self.revert_optional(*value, now, writer),
            Type::Struct(fields) => {
                // The facts of a struct's own place say that it exists as an item or record.
                self.revert_writes(now, writer);
                for &(name, kind) in fields {
                    self.child(&name.into())
                        .revert(kind, now.child_mut(name), writer);
                }
            }
            Type::Json | Type::OneOf(_) => unreachable!("no step changes {kind:?}"),
        }
    }

    /// Restores the old writes with their times, if the step's write is live, or if the step only
    /// removed and nothing has been written since.
    fn revert_writes(self, now: &mut Place, writer: &mut Writer) {
        let added = only_in(self.new, self.old);
        let mut others = Vec::from_iter(now.live());
        let mut own = Vec::new();
        for (id, fact) in self.new.live() {
            // The undo of a later step states a fact again, under a new ID of this writer.
            let is_later = |id| self.new.live().all(|it| it.0 != id);
            let same = others.iter().position(|it| it.0 == id);
            let again = others
                .iter()
                .position(|it| it.0.writer == writer.id && is_later(it.0) && it.1 == fact);
            // Another user's undo can restore an overwrite of a register too.
            let is_overwrite = matches!(fact, Fact::Write { time: 1.., .. });
            let restored =
                (others.iter()).position(|it| is_overwrite && is_later(it.0) && it.1 == fact);
            let found = same
                .or(again)
                .or(restored)
                .map(|index| others.remove(index).0);
            own.extend(found.filter(|_| self.old.live().all(|it| it.0 != id)));
        }
        let stands = !own.is_empty() || (added.is_empty() && others.is_empty());
        Situation::UndoOfOverwrittenWrite.occurs_if(!stands && !added.is_empty());
        if stands {
            now.retract(|id, _| own.contains(&id));
            for fact in only_in(self.old, self.new) {
                now.state(writer, fact);
            }
        }
    }

    /// Adds the opposite amount. Restores the removed totals of the writers that now have none,
    /// unless another user has done so.
    fn revert_counter(self, now: &mut Place, writer: &mut Writer) {
        let writers = BTreeSet::from_iter(now.live().map(|(id, _)| id.writer));
        let value = |place: &Place| sum(place.live().map(|(_, total)| total));
        let is_as_left = writers.is_empty() || value(now) == value(self.new);
        let mut added = Vec::new();
        for (mut id, total) in self.new.live().filter(|it| !self.old.knows(it.0)) {
            if id.writer == writer.id {
                added.push(total.clone());
            }
            while id.writer != writer.id && now.knows(id) {
                now.retract(|it, _| it == id);
                id = id.successor();
            }
        }
        if !added.is_empty() && !writers.contains(&writer.id) {
            return;
        }
        let mut own = now.retract(|id, _| id.writer == writer.id);
        let mut is_kept = false;
        for (id, total) in self.old.live() {
            let mut next = id.successor();
            while is_as_left && now.knows(next) && now.live().all(|it| it.0 != next) {
                next = next.successor();
            }
            let is_taken = now.knows(next);
            if self.new.live().any(|it| it.0 == id) {
                continue;
            }
            if id.writer == writer.id && !(added.is_empty() && is_taken) {
                if added.is_empty() {
                    now.claim(next, None);
                }
                own.push(total.clone());
                is_kept = true;
            } else if !is_taken && !writers.contains(&id.writer) {
                now.claim(next, Some(total.clone()));
            }
        }
        let total = sum(&own) - sum(&added);
        // A total of zero would keep an entry present that the step created.
        if total != 0 || is_kept || (self.old.is_live() && !now.is_live()) {
            now.state(writer, Fact::Total(total));
        }
    }

    fn revert_text(self, now: &mut Place, writer: &mut Writer) {
        let [old, new, shown] =
            [self.old, self.new, now].map(|it| BTreeSet::from_iter(it.characters()));
        for &(node, character) in new.difference(&old) {
            now.delete(writer, |fact| *fact == Fact::Character(node, character));
        }
        for &(node, character) in old.difference(&new) {
            // A character stays away if another user has since removed the text, or has deleted
            // the character while the step removed the text.
            let is_as_left = declares(now, node) == declares(self.new, node);
            if is_as_left && !shown.contains(&(node, character)) {
                Situation::UndoRestoresCharacter.occurs_if(true);
                now.state(writer, Fact::Character(node, character));
            }
        }
        self.restore_tombstones(now, writer);
    }

    /// Declares the nodes that were removed with their sequence, so that the order returns.
    fn restore_tombstones(self, now: &mut Place, writer: &mut Writer) {
        for node in self.old.order() {
            if !declares(self.new, node) && !declares(now, node) {
                now.state(writer, Fact::Tombstone(node));
            }
        }
    }

    fn revert_moves(self, wins: Wins, now: &mut Place, writer: &mut Writer) {
        let existing = self.old.items(wins);
        for id in self.new.children.keys().map(Key::item) {
            let [from, to, current] = [self.old, self.new, now].map(|it| it.position(id));
            let is_target = |fact: &Fact| fact.is_position_of(id) && fact.node() == to;
            let stands = current == to || now.live().any(|it| is_target(it.1));
            if from != to && stands && (from.is_some() || existing.contains(&id)) {
                // The position of a concurrent move stays, and wins.
                now.delete(writer, |fact| {
                    is_target(fact) || matches!(fact, Fact::RestoredPosition(_, it) if *it == id)
                });
                if let Some(from) = from {
                    Situation::UndoOfMove.occurs_if(to.is_some());
                    now.state(writer, Fact::RestoredPosition(from, id));
                }
            }
        }
        self.restore_tombstones(now, writer);
    }

    fn revert_items(self, kind: Type, wins: Wins, now: &mut Place, writer: &mut Writer) {
        for (key, change) in self.changed_children() {
            let id = key.item();
            let [before, after, is_present] =
                [self.old, self.new, now].map(|it| it.items(wins).contains(&id));
            let is_list_removed = self.old.position(id).is_some() && now.position(id).is_none();
            let item = now.child_mut(id);
            match wins {
                _ if !after && is_list_removed => {}
                Wins::Removal if is_present != after => {
                    Situation::UndoInRemovedRecord.occurs_if(after);
                }
                Wins::Removal if after && !before => item.clear(),
                _ => change.revert_entry(kind, item, writer),
            }
            if after && !before && !item.children.values().any(has_content) {
                item.clear();
            }
        }
    }

    /// Reverts a value that is present while it has a live fact.
    fn revert_entry(self, kind: Type, now: &mut Place, writer: &mut Writer) {
        Situation::UndoOfRemovalKeepsUpdate.occurs_if(!self.new.is_live() && now.is_live());
        if now.is_live() || !self.new.is_live() {
            self.revert(kind, now, writer);
        }
        if !self.old.is_live() && !has_content(now) {
            now.clear();
        }
    }

    fn revert_optional(self, kind: Type, now: &mut Place, writer: &mut Writer) {
        let [before, after, current] = [self.old, self.new, now].map(generation);
        if current != after {
            return Situation::UndoInRemovedRecord.occurs_if(after.is_some());
        }
        if let Some(key) = &after {
            // A record that another user has restored is that user's write.
            let is_own = (now.child(key.clone()).live())
                .any(|(id, fact)| id.writer == writer.id && *fact == Fact::Created);
            if before != after && !is_own {
                return;
            }
            let has_other_creator =
                now.child(key.clone()).creations() > self.child(key).new.creations();
            if before == after || has_other_creator {
                return self
                    .child(key)
                    .revert(kind, now.child_mut(key.clone()), writer);
            }
            remove(now, writer);
        }
        if let Some(key) = before {
            let mut removed = self.child(&key).new.clone();
            removed.retract(|_, fact| *fact == Fact::Removed);
            let removal = Change {
                old: self.child(&key).old,
                new: &removed,
            };
            let value = now.child_mut(key);
            value.retract(|_, fact| *fact == Fact::Removed);
            Situation::UndoOfRemovalKeepsUpdate.occurs_if(value.is_live());
            removal.revert(kind, value, writer);
        }
    }
}

fn declares(sequence: &Place, node: Node) -> bool {
    sequence.live().any(|(_, fact)| fact.node() == Some(node))
}

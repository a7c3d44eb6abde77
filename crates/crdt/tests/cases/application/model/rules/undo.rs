//! Undo and redo, by the table in `crdt::undo`. A step keeps whole copies of the model.

use std::collections::BTreeSet;

use super::place::{Fact, Id, Key, Node, Place, Writer};
use super::{Situation, Type, Wins, generation, wins};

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
        if Change::between(old, new).is_empty() {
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
            let change = Change::between(old, new);
            Change { is_redo, ..change }.revert(kind, now, writer);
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
    /// Whether the change has removed the enclosing record.
    is_dropped: bool,
    /// Whether the change is an undo, which a redo reverts.
    is_redo: bool,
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
    // Any live fact keeps an item in an `OrList`, even if the item reads as empty.
    let is_shown = |(key, child): (&Key, &Place)| match key {
        Key::Item(_) => child.is_live(),
        _ => has_content(child),
    };
    place.live().any(|it| is_content(it.1)) || place.children.iter().any(is_shown)
}

/// Returns `true` if another writer has stated a fact in the place since a step `left` it.
fn is_shared(place: &Place, left: &Place, writer: &Writer) -> bool {
    let is_foreign = |(id, _): (Id, &Fact)| id.writer != writer.id && !is_live(left, id);
    let mut children = place.children.iter();
    place.live().any(is_foreign)
        || children.any(|(key, it)| is_shared(it, left.child(key.clone()), writer))
}

impl<'a> Change<'a> {
    fn between(old: &'a Place, new: &'a Place) -> Self {
        Self {
            old,
            new,
            is_dropped: false,
            is_redo: false,
        }
    }

    fn child(self, key: &Key) -> Self {
        Self {
            old: self.old.child(key.clone()),
            new: self.new.child(key.clone()),
            ..self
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
            Type::Register => self.revert_register(now, writer),
            Type::Text => self.revert_text(now, writer),
            Type::Set => {
                children.for_each(|(key, it)| _ = it.revert_writes(now.child_mut(key), writer));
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
            Type::Struct(_) => {
                // The facts of a struct's own place say that it exists as an item or record.
                self.revert_writes(now, writer);
                self.revert_fields(kind, now, writer);
            }
            Type::Counter | Type::Json | Type::OneOf(_) => unreachable!("no step changes {kind:?}"),
        }
    }

    /// Restores the old writes with their times, if the step's write or an equal later one is live,
    /// or if the step only removed and nothing has been written since. Returns whether it did.
    fn revert_writes(self, now: &mut Place, writer: &mut Writer) -> bool {
        let mut later = Vec::from_iter(now.live().filter(|(id, _)| !is_live(self.new, *id)));
        let (kept, added): (Vec<_>, Vec<_>) =
            self.new.live().partition(|(id, _)| is_live(self.old, *id));
        for (_, fact) in kept.iter().filter(|(id, _)| !is_live(now, *id)) {
            let exact = later.iter().position(|(_, copy)| copy == fact);
            let alike = later.iter().position(|(_, copy)| reads_alike(copy, fact));
            exact.or(alike).map(|index| later.remove(index));
        }

        let mut own = Vec::new();
        for &(id, fact) in &added {
            let copies = later.iter().filter(|(_, copy)| reads_alike(copy, fact));
            if is_live(now, id) {
                own.push(id);
            } else {
                own.extend(copies.map(|(id, _)| id));
            }
        }
        let stands = !own.is_empty() || (added.is_empty() && later.is_empty());
        Situation::UndoOfOverwrittenWrite.occurs_if(!stands && !added.is_empty());
        if stands {
            now.retract(|id, _| own.contains(&id));
            for fact in only_in(self.old, self.new) {
                now.state(writer, fact);
            }
        }
        stands
    }

    /// A write that has replaced the removed one must outlive a concurrent removal of its record.
    fn revert_register(self, now: &mut Place, writer: &mut Writer) {
        if !self.revert_writes(now, writer) && self.is_dropped {
            for fact in now.retract(|_, _| true) {
                now.state(writer, fact);
            }
        }
    }

    fn revert_text(self, now: &mut Place, writer: &mut Writer) {
        let [old, new, shown] =
            [self.old, self.new, now].map(|it| BTreeSet::from_iter(it.characters()));
        // The nodes that an undo has brought back go without a trace, unless a later character
        // needs their positions. Only a deletion that was not undone keeps its tombstone.
        let is_revived = |node| {
            self.old.has_heard_of(node) && !declares(self.old, node) && declares(self.new, node)
        };
        if new.iter().any(|(node, _)| is_revived(*node)) && shown.is_subset(&new) {
            let revivals = self
                .new
                .live()
                .filter(|(_, fact)| fact.node().is_some_and(is_revived));
            for (revival, fact) in revivals {
                let node = fact.node();
                let has_returned =
                    !is_live(now, revival) && shown.iter().any(|(at, _)| Some(*at) == node);
                now.retract(|id, fact| id == revival || has_returned && fact.node() == node);
            }
        }
        for &(node, character) in new.difference(&old) {
            now.delete(writer, |fact| *fact == Fact::Character(node, character));
        }
        for &(node, character) in old.difference(&new) {
            // A character that went with its text stays away if another user has deleted it.
            let is_as_left = declares(self.new, node) || !declares(now, node);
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
        let orders = [self.old, self.new, now].map(|list| list.items(wins));
        let neighbours = |id| {
            orders.each_ref().map(|order| {
                let index = order.iter().position(|item| *item == id)?;
                Some([index.wrapping_sub(1), index + 1].map(|index| order.get(index)))
            })
        };
        let mut moved = Vec::from_iter(self.new.children.keys().map(Key::item).filter(|id| {
            let [from, to] = [self.old, self.new].map(|list| list.position(*id));
            from != to && (from.is_some() || existing.contains(id))
        }));
        let is_back = |id: &Id| matches!(neighbours(*id), [Some(old), Some(new), Some(now)] if old != new && old == now);
        if moved.iter().all(is_back) {
            moved.clear();
        }

        for id in moved {
            let [from, to, current] = [self.old, self.new, now].map(|it| it.position(id));
            let is_at = |fact: &Fact, node| fact.is_position_of(id) && fact.node() == node;
            let stands = current == to || now.live().any(|it| is_at(it.1, to));
            let is_target = |fact: &Fact| is_at(fact, if stands { to } else { current });
            if stands || matches!(neighbours(id), [_, Some(new), Some(now)] if new == now) {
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
            let item = now.child_mut(id);
            match wins {
                Wins::Removal if is_present != after => {
                    Situation::UndoInRemovedRecord.occurs_if(after);
                }
                Wins::Removal if after && !before => {
                    let mut rest = item.clone();
                    change.revert(kind, &mut rest, writer);
                    // Another user's restore of the same item is no content of that user.
                    if self.old.children.contains_key(&key) {
                        change.revert(kind, &mut rest, writer);
                    }
                    if self.is_redo || !(is_shared(item, change.new, writer) && has_content(&rest))
                    {
                        item.clear();
                    }
                }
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
            let is_dropped = !self.new.is_live();
            Self { is_dropped, ..self }.revert(kind, now, writer);
        }
        if !self.old.is_live() && !has_content(now) {
            now.clear();
        }
    }

    /// Reverts the creation of one generation, and returns whether that has removed it.
    fn revert_creation(
        self,
        kind: Type,
        now: &mut Place,
        writer: &mut Writer,
        is_restored: bool,
    ) -> bool {
        let creators = now.live().filter(|(_, fact)| **fact == Fact::Created);
        let own = creators
            .map(|(id, _)| id)
            .filter(|id| id.writer == writer.id);
        let own = Vec::from_iter(own.take(self.new.creations()));
        let mut rest = now.clone();
        self.revert_fields(kind, &mut rest, writer);

        if !own.is_empty() && now.creations() > self.new.creations() {
            if is_restored {
                self.changed_children()
                    .for_each(|(key, it)| it.withdraw(now.child_mut(key)));
            } else {
                *now = rest;
            }
            now.retract(|id, _| own.contains(&id));
            return false;
        }
        // A record that another user has restored or edited goes only if it has nothing else.
        let is_edited = !self.is_redo
            && now
                .children
                .iter()
                .any(|(key, it)| is_shared(it, self.new.child(key.clone()), writer));
        if now.creations() == 0
            || (own.is_empty() || is_edited) && rest.children.values().any(has_content)
        {
            return false;
        }
        now.clear();
        now.state(writer, Fact::Removed);
        true
    }

    /// Retracts the facts that the change has stated, and leaves no tombstones.
    fn withdraw(self, now: &mut Place) {
        now.retract(|id, _| is_live(self.new, id) && !is_live(self.old, id));
        for (key, change) in self.changed_children() {
            change.withdraw(now.child_mut(key));
        }
    }

    fn revert_fields(self, kind: Type, now: &mut Place, writer: &mut Writer) {
        let Type::Struct(fields) = kind else {
            unreachable!("each record is a struct");
        };
        for &(name, kind) in fields {
            self.child(&name.into())
                .revert(kind, now.child_mut(name), writer);
        }
    }

    fn revert_optional(self, kind: Type, now: &mut Place, writer: &mut Writer) {
        let [before, after, current] = [self.old, self.new, now].map(generation);
        let created = after
            .as_ref()
            .filter(|key| self.child(key).old.creations() == 0);
        if let Some(key) = created {
            let is_restored = (self.old.children.range(key..)).any(|(_, it)| it.is_live());
            for (hidden, change) in self.changed_children() {
                if hidden != *key && change.old.creations() == 0 && change.new.creations() > 0 {
                    change.revert_creation(kind, now.child_mut(hidden), writer, is_restored);
                }
            }
            if !self.child(key).revert_creation(
                kind,
                now.child_mut(key.clone()),
                writer,
                is_restored,
            ) {
                return;
            }
        } else if current != after {
            return Situation::UndoInRemovedRecord.occurs_if(after.is_some());
        } else if let Some(key) = after.filter(|key| Some(key) == before.as_ref()) {
            return self.child(&key).revert(kind, now.child_mut(key), writer);
        }

        for (key, change) in self.changed_children() {
            let is_removed = change.old.creations() > 0 && change.new.creations() == 0;
            if !is_removed || now.child(key.clone()).creations() > 0 {
                continue;
            }
            let mut removed = self.child(&key).new.clone();
            removed.retract(|_, fact| *fact == Fact::Removed);
            let removal = Change {
                old: self.child(&key).old,
                new: &removed,
                is_dropped: !removed.is_live(),
                is_redo: self.is_redo,
            };
            let value = now.child_mut(key);
            value.retract(|_, fact| *fact == Fact::Removed);
            Situation::UndoOfRemovalKeepsUpdate.occurs_if(value.is_live());
            removal.revert(kind, value, writer);
        }
    }
}

fn is_live(place: &Place, id: Id) -> bool {
    place.live().any(|(live, _)| live == id)
}

fn reads_alike(a: &Fact, b: &Fact) -> bool {
    match (a, b) {
        (Fact::Write { content: a, .. }, Fact::Write { content: b, .. }) => a == b,
        _ => a == b,
    }
}

fn declares(sequence: &Place, node: Node) -> bool {
    sequence.live().any(|(_, fact)| fact.node() == Some(node))
}

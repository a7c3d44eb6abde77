//! The state of the model: two grow-only sets for each place of a document, merged by union.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use super::{Name, Situation};

/// Names a fact. IDs are ordered like dots, but the model counts for itself.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Id {
    pub(super) writer: u64,
    count: u64,
}

pub(crate) struct Writer {
    pub(super) id: u64,
    count: u64,
}

impl Writer {
    pub(crate) fn new(id: u64) -> Self {
        Self { id, count: 0 }
    }

    pub(super) fn next_id(&mut self) -> Id {
        self.count += 1;
        Id {
            writer: self.id,
            count: self.count,
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Side {
    Left,
    Right,
}

/// A position in a text or list. A node without an anchor is a child of the root.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Node {
    pub(super) anchor: Option<(Id, Side)>,
    pub(super) id: Id,
}

/// The value of a write.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Content {
    Plain(Value),
    /// Selects a child of the place: a variant, or one of the containers of a JSON value.
    Child(Name),
}

/// What an operation states about a place.
#[derive(Debug, Clone, PartialEq)]
pub(super) enum Fact {
    Write {
        time: u64,
        content: Content,
    },
    Total(i64),
    /// The item, set element or optional value exists.
    Created,
    Removed,
    Character(Node, char),
    Position(Node, Id),
    /// A position that an undo has given back to its item.
    RestoredPosition(Node, Id),
    Tombstone(Node),
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Key {
    Name(String),
    Item(Id),
    Generation(u64),
}

impl Key {
    pub(super) fn item(&self) -> Id {
        match self {
            Self::Item(id) => *id,
            _ => unreachable!("the children of a list are items"),
        }
    }
}

impl From<&str> for Key {
    fn from(name: &str) -> Self {
        Self::Name(name.into())
    }
}

impl From<Id> for Key {
    fn from(id: Id) -> Self {
        Self::Item(id)
    }
}

/// All that a replica has heard about one value. A fact is *live* until an operation that has
/// observed it retracts it. Nothing is ever forgotten.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct Place {
    facts: BTreeMap<Id, Fact>,
    retracted: BTreeSet<Id>,
    pub(super) children: BTreeMap<Key, Place>,
}

static EMPTY: Place = Place {
    facts: BTreeMap::new(),
    retracted: BTreeSet::new(),
    children: BTreeMap::new(),
};

impl Place {
    pub(crate) fn child(&self, key: impl Into<Key>) -> &Self {
        self.children.get(&key.into()).unwrap_or(&EMPTY)
    }

    /// Iterates over the live facts in ascending order of their IDs.
    pub(super) fn live(&self) -> impl DoubleEndedIterator<Item = (Id, &Fact)> {
        let all = self.facts.iter().map(|(id, fact)| (*id, fact));
        all.filter(|(id, _)| !self.retracted.contains(id))
    }

    /// Returns `true` if a fact is live here or below.
    pub(super) fn is_live(&self) -> bool {
        self.live().next().is_some() || self.children.values().any(Self::is_live)
    }

    /// Returns whether any fact, live or not, names `node`.
    pub(super) fn has_heard_of(&self, node: Node) -> bool {
        self.facts.values().any(|fact| fact.node() == Some(node))
    }

    pub(super) fn creations(&self) -> usize {
        self.live().filter(|it| *it.1 == Fact::Created).count()
    }

    /// Iterates over the named children that are live.
    pub(super) fn entries(&self) -> impl Iterator<Item = (&str, &Self)> {
        self.children.iter().filter_map(|(key, child)| match key {
            Key::Name(name) if child.is_live() => Some((name.as_str(), child)),
            _ => None,
        })
    }

    /// Returns the live writes from the winner down: the latest time, then the greatest ID.
    pub(super) fn writes(&self) -> Vec<(u64, &Content)> {
        let mut writes = Vec::new();
        for (_, fact) in self.live() {
            if let Fact::Write { time, content } = fact {
                writes.push((*time, content));
            }
        }
        writes.sort_by_key(|(time, _)| *time);
        writes.reverse();
        Situation::ConcurrentWrites.occurs_if(writes.len() > 1);
        writes
    }

    pub(super) fn winner(&self) -> Option<&Content> {
        self.writes().first().map(|(_, content)| *content)
    }

    pub(crate) fn merge(&mut self, other: &Self) {
        self.facts.extend(other.facts.clone());
        self.retracted.extend(&other.retracted);
        for (key, child) in &other.children {
            self.child_mut(key.clone()).merge(child);
        }
    }

    pub(super) fn child_mut(&mut self, key: impl Into<Key>) -> &mut Self {
        self.children.entry(key.into()).or_default()
    }

    pub(super) fn state(&mut self, writer: &mut Writer, fact: Fact) {
        self.facts.insert(writer.next_id(), fact);
    }

    /// Retracts the live facts of this place that match, and returns them.
    pub(super) fn retract(&mut self, matches: impl Fn(Id, &Fact) -> bool) -> Vec<Fact> {
        let found = self.live().filter(|(id, fact)| matches(*id, fact));
        let (ids, facts): (Vec<Id>, _) = found.map(|(id, fact)| (id, fact.clone())).unzip();
        self.retracted.extend(ids);
        facts
    }

    /// Retracts every observed fact here and below.
    pub(super) fn clear(&mut self) {
        self.retracted.extend(self.facts.keys());
        self.clear_children();
    }

    pub(super) fn clear_children(&mut self) {
        self.children.values_mut().for_each(Self::clear);
    }

    /// Replaces the observed writes with one whose time is one above theirs.
    pub(super) fn write(&mut self, writer: &mut Writer, content: Content) {
        let time = self.writes().first().map_or(0, |(time, _)| time + 1);
        self.retract(|_, fact| matches!(fact, Fact::Write { .. }));
        self.state(writer, Fact::Write { time, content });
    }
}

//! Consecutive events of one writer that declare consecutive nodes.

use alloc::boxed::Box;
use alloc::string::String;

use crate::causal::{Dot, DotRange, ReplicaId};

/// A run never crosses a multiple of this counter (S2).
pub(super) const BLOCK: u64 = 512;

/// Returns the length of the longest run that can start at `dot`.
pub(super) const fn max_len(dot: Dot) -> u16 {
    (BLOCK - dot.counter % BLOCK) as u16
}

/// Returns the dot `count` events after `dot`.
pub(super) const fn plus(dot: Dot, count: u16) -> Dot {
    Dot::new(dot.replica, dot.counter + count as u64)
}

/// Returns a number that is ordered like `dot`, and compares without a branch.
pub(super) const fn key(dot: Dot) -> u128 {
    (dot.replica.0 as u128) << 64 | dot.counter as u128
}

/// Returns the `len` dots from `dot` on.
pub(super) const fn range(dot: Dot, len: u16) -> DotRange {
    DotRange {
        replica: dot.replica,
        first: dot.counter,
        last: dot.counter + len as u64 - 1,
    }
}

pub(super) const fn first(range: DotRange) -> Dot {
    Dot::new(range.replica, range.first)
}

pub(super) const fn last(range: DotRange) -> Dot {
    Dot::new(range.replica, range.last)
}

/// Returns the offset of `dot` among the `len` dots from `start` on, if it is one of them.
pub(super) fn offset_in(start: Dot, len: u16, dot: Dot) -> Option<u16> {
    let offset = dot.counter.wrapping_sub(start.counter);
    (offset < len.into() && dot.replica == start.replica).then_some(offset as u16)
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) enum Side {
    Left,
    Right,
}

/// The place of a node in the tree. Packed, because every run has one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[repr(Rust, packed)]
pub(super) struct Anchor {
    parent: Dot,
    side: Side,
}

impl Anchor {
    /// The anchor of a node that is inserted into an empty sequence. No event has this dot.
    pub(super) const ROOT: Self = Self::new(Dot::new(ReplicaId(0), 0), Side::Right);

    pub(super) const fn new(parent: Dot, side: Side) -> Self {
        Self { parent, side }
    }

    /// Returns the anchor that `node` has if it was typed right after the preceding dot.
    pub(super) const fn chained(node: Dot) -> Self {
        Self::new(Dot::new(node.replica, node.counter - 1), Side::Right)
    }

    /// Returns the anchor of `node` in a chain that starts at `start` with this anchor.
    pub(super) fn along(self, start: Dot, node: Dot) -> Self {
        if node == start {
            self
        } else {
            Self::chained(node)
        }
    }

    pub(super) const fn parent(self) -> Dot {
        self.parent
    }

    pub(super) const fn side(self) -> Side {
        self.side
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(super) enum Content {
    /// Inserted characters, one per event.
    Text(String),
    /// Characters that an undo gives to the nodes from this one on, one per event.
    Restored(Box<(Dot, String)>),
    /// A position of the list item with this ID. The run has one event.
    Item(Dot),
    /// A node, and the list item to which an undo gives it again. The run has one event. It
    /// declares the node as a tombstone does, and the index of the list shows the node.
    Reused(Box<(Dot, Dot)>),
    /// Tombstones for the nodes from this one on, in ascending order.
    Deleted(Dot),
    /// Tombstones for the nodes from this one on, in descending order. The direction is part of
    /// the payload even for a single event, so that events group into runs in only one way (S2).
    Backspaced(Dot),
}

/// The variant of a [`Content`], in which items count as characters.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Inserted,
    Deleted,
    Backspaced,
    Restored,
}

impl Kind {
    pub(super) const fn has_text(self) -> bool {
        matches!(self, Self::Inserted | Self::Restored)
    }

    /// Converts the offsets of events to those of their nodes, or back, in a run of length `len`.
    pub(super) const fn mirror(self, len: u16, (from, to): (u16, u16)) -> (u16, u16) {
        match self {
            Self::Backspaced => (len - to, len - from),
            _ => (from, to),
        }
    }
}

/// A [`Run`] without its anchor and its characters or item.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) struct Head {
    pub(super) dot: Dot,
    pub(super) len: u16,
    /// The least node.
    pub(super) node: Dot,
    pub(super) kind: Kind,
}

impl Head {
    pub(super) const fn insertion(dot: Dot, len: u16) -> Self {
        Self {
            dot,
            len,
            node: dot,
            kind: Kind::Inserted,
        }
    }

    pub(super) const fn dots(&self) -> DotRange {
        range(self.dot, self.len)
    }

    pub(super) const fn nodes(&self) -> DotRange {
        range(self.node, self.len)
    }

    /// Returns the events at the offsets `from..to`.
    pub(super) const fn slice(&self, (from, to): (u16, u16)) -> Self {
        Self {
            dot: plus(self.dot, from),
            len: to - from,
            node: plus(self.node, self.kind.mirror(self.len, (from, to)).0),
            kind: self.kind,
        }
    }

    /// Returns the events of the nodes at the given offsets.
    pub(super) const fn slice_nodes(&self, offsets: (u16, u16)) -> Self {
        self.slice(self.kind.mirror(self.len, offsets))
    }

    /// Completes the run of a text.
    pub(super) fn to_run(self, anchor: Anchor, text: impl FnOnce() -> String) -> Run {
        Run {
            dot: self.dot,
            len: self.len,
            anchor,
            content: match self.kind {
                Kind::Inserted => Content::Text(text()),
                Kind::Deleted => Content::Deleted(self.node),
                Kind::Backspaced => Content::Backspaced(self.node),
                Kind::Restored => Content::Restored((self.node, text()).into()),
            },
        }
    }
}

/// `len` events from `dot` on. They declare a chain: the least node is at `anchor`, and each other
/// node is a right child of the preceding one.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(super) struct Run {
    pub(super) dot: Dot,
    pub(super) len: u16,
    pub(super) anchor: Anchor,
    pub(super) content: Content,
}

impl Run {
    pub(super) const fn head(&self) -> Head {
        Head {
            dot: self.dot,
            len: self.len,
            node: self.node(),
            kind: match self.content {
                Content::Text(_) | Content::Item(_) => Kind::Inserted,
                Content::Deleted(_) => Kind::Deleted,
                Content::Backspaced(_) => Kind::Backspaced,
                Content::Restored(_) | Content::Reused(_) => Kind::Restored,
            },
        }
    }

    pub(super) const fn dots(&self) -> DotRange {
        range(self.dot, self.len)
    }

    /// Returns the least node that the run declares.
    pub(super) const fn node(&self) -> Dot {
        match self.content {
            Content::Text(_) | Content::Item(_) => self.dot,
            Content::Restored(ref restored) => restored.0,
            Content::Reused(ref reused) => reused.0,
            Content::Deleted(node) | Content::Backspaced(node) => node,
        }
    }

    /// Returns all nodes that the run declares.
    pub(super) const fn nodes(&self) -> DotRange {
        range(self.node(), self.len)
    }

    pub(super) const fn is_tombstone(&self) -> bool {
        matches!(
            self.content,
            Content::Deleted(_) | Content::Backspaced(_) | Content::Reused(_)
        )
    }

    /// Returns `true` for the kinds of run that only an undo makes, and only a compact document holds.
    pub(super) const fn is_undo(&self) -> bool {
        matches!(self.content, Content::Restored(_) | Content::Reused(_))
    }

    /// Returns the list item of which this run is a position.
    pub(super) const fn item(&self) -> Option<Dot> {
        match self.content {
            Content::Item(item) => Some(item),
            Content::Reused(ref reused) => Some(reused.1),
            _ => None,
        }
    }

    /// Returns the offsets of the events that are in `dots`, which must overlap the run.
    pub(super) fn clip(&self, dots: DotRange) -> (u16, u16) {
        clip(self.dots(), dots)
    }

    /// Returns the characters of the events at the offsets `from..to`.
    pub(super) fn text(&self, (from, to): (u16, u16)) -> &str {
        let text = match &self.content {
            Content::Text(text) => text,
            Content::Restored(restored) => &restored.1,
            _ => return "",
        };
        if text.len() == usize::from(self.len) {
            return &text[from.into()..to.into()];
        }
        let rest = split_chars(text, from).1;
        if to == self.len {
            rest
        } else {
            split_chars(rest, to - from).0
        }
    }

    /// Returns the events at the offsets `from..to`.
    pub(super) fn slice(&self, (from, to): (u16, u16)) -> Self {
        if self.item().is_some() {
            return self.clone();
        }
        let head = self.head().slice((from, to));
        let anchor = self.anchor.along(self.node(), head.node);
        head.to_run(anchor, || self.text((from, to)).into())
    }

    /// Returns a run of another writer that declares the same nodes.
    pub(super) fn reissued(&self, offset: u64) -> Self {
        let content = match self.content.clone() {
            Content::Text(text) => Content::Restored((self.dot, text).into()),
            Content::Item(item) => Content::Reused((self.dot, item).into()),
            other => other,
        };
        let dot = self.dot.reissued(offset);
        Self {
            dot,
            content,
            ..*self
        }
    }

    /// Keeps the first `len` events.
    pub(super) fn truncate(&mut self, len: u16) {
        let bytes = self.text((0, len)).len();
        match &mut self.content {
            Content::Text(text) => {
                text.truncate(bytes);
                self.len = len;
                self.shrink();
            }
            _ => *self = self.slice((0, len)),
        }
    }

    /// Frees the spare capacity of a run that is unlikely to grow, if that is worth reallocating.
    pub(super) fn shrink(&mut self) {
        if let Content::Text(text) = &mut self.content
            && text.capacity() > text.len() + 8
        {
            text.shrink_to_fit();
        }
    }

    /// Appends `next` if it continues this run. Returns `true` if it did.
    pub(super) fn append(&mut self, next: &Self) -> bool {
        if next.dot != plus(self.dot, self.len) || next.dot.counter.is_multiple_of(BLOCK) {
            return false;
        }
        let continues = |low: &Self, high: &Self| {
            high.node() == plus(low.node(), low.len) && high.anchor == Anchor::chained(high.node())
        };
        let forwards = continues(self, next);
        let backwards = continues(next, self);
        match (&mut self.content, &next.content) {
            (Content::Text(text), Content::Text(more)) if forwards => text.push_str(more),
            (Content::Restored(own), Content::Restored(more)) if forwards => {
                own.1.push_str(&more.1);
            }
            (Content::Deleted(_), Content::Deleted(_)) if forwards => {}
            (Content::Backspaced(node), Content::Backspaced(lower)) if backwards => {
                *node = *lower;
                self.anchor = next.anchor;
            }
            _ => return false,
        }
        self.len += next.len;
        true
    }
}

/// Returns the offsets in `own` of the dots that are also in `other`. The two must overlap.
pub(super) fn clip(own: DotRange, other: DotRange) -> (u16, u16) {
    let first = own.first.max(other.first);
    let last = own.last.min(other.last);
    ((first - own.first) as u16, (last - own.first) as u16 + 1)
}

/// Splits `text` after `count` characters, or at its end if it is shorter.
#[inline]
pub(super) fn split_chars(text: &str, count: u16) -> (&str, &str) {
    let count = usize::from(count);
    let end = match text.as_bytes().get(..count) {
        None => return (text, ""),
        Some(head) if head.is_ascii() => count,
        Some(_) => (text.char_indices().nth(count)).map_or(text.len(), |(at, _)| at),
    };
    text.split_at(end)
}

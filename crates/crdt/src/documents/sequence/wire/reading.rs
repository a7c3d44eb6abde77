//! The compact form of a large text, in reading order.
//!
//! The characters are the text itself. The list of dots has the start of each replica's first
//! block. The byte string is two zeros and five columns of LEB128 numbers, each after its length.
//! The blocks in use are listed in dot order, and a dot is a *number*: 512 times the index of its
//! block, plus its offset.
//!
//! A *piece* is a part of a run whose nodes are in one span. The pieces declare each node once, in
//! reading order, and their flags imply the anchors (see `Span`). *Repeats* follow: the further
//! events of those nodes, which concurrent deletions and undo produce.
//!
//! | Column | Content |
//! |---|---|
//! | blocks | for each block, its distance from the previous one, or 0 for the next replica |
//! | headers | from the lowest bit: kind (2), place (2), near dots (1), flags (4), repeat (1) |
//! | lengths | the length - 1 |
//! | adjacent | for nodes or dots next to a [`Recent`] range: before it (1), then its age |
//! | near | for others: the age (2), before it (1), then the gap; a root's parent, as its number |
//!
//! A piece writes its nodes unless they are chained, then its parent if it is the root of a tree,
//! then its dots unless it is an insertion.
//!
//! Equal texts give equal bytes. The decoder checks the events and their order in one pass, and
//! also accepts other codes for the same events, so compare states and not the bytes received.

mod decode;
mod encode;

pub(super) use decode::{decode, heap_bytes};
pub(super) use encode::encode;

use crate::sequence::run::Kind;

/// No text in dot order starts like this, because its first column is not empty.
pub(super) const START: [u8; 2] = [0, 0];

/// A text with fewer runs is saved in dot order, which needs no order and no list of blocks.
const MIN_RUNS: usize = 32;

/// The longest repeat that gives characters. It bounds the copies that a few bytes stand for.
const MAX_REPEATED_CHARS: u16 = 32;

const BLOCKS: usize = 0;
const HEADERS: usize = 1;
const LENGTHS: usize = 2;
const ADJACENT: usize = 3;
const NEAR: usize = 4;

const KINDS: [Kind; 4] = [
    Kind::Inserted,
    Kind::Deleted,
    Kind::Backspaced,
    Kind::Restored,
];

// The place of a piece is its side, and the column of its nodes. Chained nodes follow the parent.
const LEFT_ADJACENT: u64 = 0;
const LEFT_NEAR: u64 = 1;
const CHAINED: u64 = 2;
const RIGHT_NEAR: u64 = 3;

/// A flag beside those of a span.
const IS_REPEAT: u8 = 16;

/// The number of ranges that an adjacent range can refer to, in one byte.
const WINDOW: usize = 64;

/// The latest ranges of nodes and dots, as start and end. Edits that are near each other in the
/// text are often near in time too.
struct Recent {
    ranges: [(u64, u64); WINDOW],
    newest: usize,
}

impl Recent {
    const fn adjacent(&self, age: u64) -> (u64, u64) {
        self.ranges[(self.newest + age as usize) % WINDOW]
    }

    /// The last age stands for an empty range at zero, which overlaps no other.
    const fn near(&self, age: u64) -> (u64, u64) {
        if age < 3 { self.adjacent(age) } else { (0, 0) }
    }

    const fn push(&mut self, start: u64, len: u64) {
        self.newest = self.newest.wrapping_sub(1) % WINDOW;
        self.ranges[self.newest] = (start, start + len);
    }
}

impl Default for Recent {
    fn default() -> Self {
        Self {
            ranges: [(0, 0); WINDOW],
            newest: 0,
        }
    }
}

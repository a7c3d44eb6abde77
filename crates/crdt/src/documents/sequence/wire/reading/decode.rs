//! Reads a text in reading order, and checks in one pass that its events have this order (S3).

use alloc::collections::BTreeSet;
use alloc::vec;
use alloc::vec::Vec;

use super::{ADJACENT, BLOCKS, CHAINED, HEADERS, IS_REPEAT, KINDS};
use super::{LEFT_ADJACENT, LEFT_NEAR, LENGTHS, MAX_REPEATED_CHARS, NEAR, Recent, WINDOW};
use crate::causal::Dot;
use crate::codec::InvalidBytes;
use crate::sequence::order::Order;
use crate::sequence::order::blocks::{Blocks, Id, block_start};
use crate::sequence::order::span::{HAS_LEFT, HAS_OUTER, HAS_RIGHT, IS_ROOT, Span};
use crate::sequence::position::measure;
use crate::sequence::run::{Anchor, BLOCK, Head, Kind, Side, split_chars};
use crate::sequence::text::form::Form;
use crate::sequence::text::table::{Entry, Table};
use crate::sequence::wire::{CROSSES_BLOCK, FEW_CHARACTERS, FEW_EVENTS};
use crate::sequence::wire::{MAX_COUNTER, TRUNCATED, take};
use crate::sequence::{Text, Unit};

type Result<T = ()> = core::result::Result<T, InvalidBytes>;

const NO_TREE: InvalidBytes = InvalidBytes::Sequence("the positions do not form a tree");
const UNSORTED: InvalidBytes = InvalidBytes::Unsorted("siblings in a text");
const UNLISTED: InvalidBytes = InvalidBytes::Sequence("a run refers to a block that is not listed");
const SURPLUS: InvalidBytes = InvalidBytes::Sequence("there is data that belongs to no run");

/// Estimates the memory of the text with the columns `bytes`, without its characters.
pub(in crate::documents::sequence::wire) fn heap_bytes(mut bytes: &[u8]) -> usize {
    /// A block has an item in each of several tables.
    const BLOCK_BYTES: usize = 128;
    let columns = split_columns(&mut bytes).unwrap_or_default();
    let piece_bytes = size_of::<Span>() + size_of::<Entry>();
    let pieces = columns[HEADERS].len().saturating_mul(piece_bytes);
    pieces.saturating_add(columns[BLOCKS].len().saturating_mul(BLOCK_BYTES))
}

fn split_columns<'a>(bytes: &mut &'a [u8]) -> Result<[&'a [u8]; 5]> {
    let mut columns = [&[][..]; 5];
    for column in &mut columns {
        let len = usize::try_from(take(bytes)?).map_err(|_| TRUNCATED)?;
        *column = bytes.split_off(..len).ok_or(TRUNCATED)?;
    }
    Ok(columns)
}

/// Decodes the columns `bytes`.
pub(in crate::documents::sequence::wire) fn decode(
    firsts: &[Dot],
    mut bytes: &[u8],
    text: &str,
) -> Result<Text> {
    let mut columns = split_columns(&mut bytes)?;
    // A piece uses at most three blocks.
    let limit = columns[HEADERS].len().saturating_mul(3);
    let blocks = read_blocks(firsts, &mut columns[BLOCKS], limit)?;
    let mean_runs = columns[HEADERS].len() / blocks.len().max(1);
    let mut reader = Reader {
        columns,
        text,
        spans: Vec::with_capacity(columns[HEADERS].len()),
        entries: (0..blocks.len())
            .map(|_| Vec::with_capacity(mean_runs))
            .collect(),
        declared: vec![Bits::default(); blocks.len()],
        blocks,
        ..Reader::default()
    };
    while !reader.columns[HEADERS].is_empty() {
        reader.piece()?;
    }
    require(
        bytes.is_empty() && reader.columns.iter().all(|it| it.is_empty()),
        SURPLUS,
    )?;
    require(reader.text.is_empty(), FEW_EVENTS)?;
    require(reader.links.is_empty() && !reader.spans.is_empty(), NO_TREE)?;
    reader.check_repeats()?;
    let missing = reader.missing_parents()?;
    let Reader {
        blocks,
        spans,
        entries,
        ..
    } = reader;
    let table = Table::new(&blocks, entries).ok_or(InvalidBytes::DotTwice)?;
    let form = Form::Packed(table, Order::new(blocks, &spans, text, missing).into());
    Ok(Text::with_form(form, reader.inserted, &reader.restored))
}

/// Reads at most `limit` blocks. They ascend, so their IDs are ordered like dots.
fn read_blocks(mut firsts: &[Dot], column: &mut &[u8], limit: usize) -> Result<Blocks> {
    let mut blocks = Blocks::default();
    let mut previous = None::<Dot>;
    while !column.is_empty() {
        let start = match (number(column)?.saturating_mul(BLOCK), previous) {
            (0, _) => *firsts.split_off_first().ok_or(TRUNCATED)?,
            (gap, Some(it)) => Dot::new(it.replica, it.counter.saturating_add(gap)),
            (_, None) => return Err(UNLISTED),
        };
        // The largest counter ends a block.
        require(start.counter <= MAX_COUNTER, InvalidBytes::CounterOverflow)?;
        require(start == block_start(start), CROSSES_BLOCK)?;
        require(
            previous < Some(start),
            InvalidBytes::Unsorted("blocks of a text"),
        )?;
        require(blocks.len() < limit, SURPLUS)?;
        blocks.add(start);
        previous = Some(start);
    }
    require(firsts.is_empty(), SURPLUS).map(|()| blocks)
}

/// A link of which only the earlier end has been read.
enum Link {
    /// The span with this index is a left child.
    Left(usize),
    /// A right child of `parent` follows, which is greater than `sibling`.
    Right { parent: Id, sibling: Option<Id> },
}

#[derive(Default)]
struct Reader<'a> {
    columns: [&'a [u8]; 5],
    text: &'a str,
    recent: Recent,
    blocks: Blocks,
    links: Vec<Link>,
    spans: Vec<Span>,
    roots: Vec<Span>,
    entries: Vec<Vec<Entry>>,
    declared: Vec<Bits>,
    /// The block and the index of each entry that is a repeat.
    repeats: Vec<(usize, usize)>,
    inserted: usize,
    restored: Vec<Head>,
}

impl Reader<'_> {
    fn piece(&mut self) -> Result {
        let header = number(&mut self.columns[HEADERS])?;
        require(header >> 5 <= IS_REPEAT.into(), NO_TREE)?;
        let kind = KINDS[header as usize & 3];
        let place = header >> 2 & 3;
        let flags = (header >> 5) as u8;
        let side = match place {
            LEFT_ADJACENT | LEFT_NEAR => Side::Left,
            _ => Side::Right,
        };
        let len = number(&mut self.columns[LENGTHS])?.min(BLOCK) as u16 + 1;
        let children = self.left_children(flags)?;
        let node = match (place, self.links[..children].last()) {
            (CHAINED, Some(Link::Right { parent, .. })) => number_of(*parent) + 1,
            (CHAINED, _) => return Err(NO_TREE),
            _ => self.start(place != LEFT_ADJACENT, len)?,
        };
        let node = self.dots(node, len)?;
        let mut span = Span {
            node,
            len,
            size: [0; 3],
            parent: node,
            side,
            flags,
        };
        if flags != IS_REPEAT {
            if kind.has_text() {
                let (text, rest) = split_chars(self.text, len);
                span.size = measure(text);
                self.text = rest;
                require(span.size[Unit::Char as usize] == len, FEW_CHARACTERS)?;
            }
            self.link(&mut span, children)?;
            let is_new = self.declared[node.block()].insert(node.offset, len);
            require(is_new, InvalidBytes::Sequence("a position occurs twice"))?;
            if !self.spans.last_mut().is_some_and(|last| last.append(&span)) {
                self.spans.push(span);
            }
        }
        self.events(&span, kind, header >> 4 & 1 == 1)
    }

    /// Reads the events that declare the nodes of `span`.
    #[inline(always)]
    fn events(&mut self, span: &Span, kind: Kind, is_near: bool) -> Result {
        let Span { node, len, .. } = *span;
        let mut dot = node;
        if kind == Kind::Inserted {
            self.inserted = self
                .inserted
                .checked_add(len.into())
                .ok_or(FEW_CHARACTERS)?;
        } else {
            let start = self.start(is_near, len)?;
            dot = self.dots(start, len)?;
        }
        if kind == Kind::Restored {
            self.restored.push(Head {
                dot: self.blocks.dot(dot),
                len,
                node: self.blocks.dot(node),
                kind,
            });
        }
        if span.has(IS_REPEAT) {
            self.repeats
                .push((dot.block(), self.entries[dot.block()].len()));
        }
        let is_chained = self.is_chained(span);
        self.entries[dot.block()].push(Entry {
            offset: dot.offset,
            len,
            node,
            kind,
            is_chained,
        });
        Ok(())
    }

    /// Returns the index in `links` from which on they are the left children of the next piece.
    fn left_children(&self, flags: u8) -> Result<usize> {
        let mut index = self.links.len();
        let mut inner = None;
        let mut has_more = flags & HAS_LEFT != 0;
        while has_more {
            let Some(Link::Left(child)) = self.links[..index].last() else {
                return Err(NO_TREE);
            };
            let child = &self.spans[*child];
            require(inner.is_none_or(|inner| child.node < inner), UNSORTED)?;
            index -= 1;
            inner = Some(child.node);
            has_more = child.has(HAS_OUTER);
        }
        Ok(index)
    }

    /// Completes the links that end at `span`, and opens those that start there.
    #[inline(always)]
    fn link(&mut self, span: &mut Span, children: usize) -> Result {
        while self.links.len() > children
            && let Some(Link::Left(child)) = self.links.pop()
        {
            self.spans[child].parent = span.node;
        }
        if span.has(IS_ROOT) {
            require(self.links.is_empty() && !span.has(HAS_OUTER), NO_TREE)?;
            let parent = number(&mut self.columns[NEAR])?;
            span.parent = self.id(parent)?;
            self.roots.push(*span);
        } else if span.side == Side::Left {
            self.links.push(Link::Left(self.spans.len()));
        } else {
            let Some(Link::Right { parent, sibling }) = self.links.pop() else {
                return Err(NO_TREE);
            };
            require(sibling < Some(span.node), UNSORTED)?;
            span.parent = parent;
            if span.has(HAS_OUTER) {
                self.links.push(Link::Right {
                    parent,
                    sibling: Some(span.node),
                });
            }
        }
        if span.has(HAS_RIGHT) {
            self.links.push(Link::Right {
                parent: span.last(),
                sibling: None,
            });
        }
        Ok(())
    }

    /// Checks that the nodes of each repeat are a chain, and are visible if it has characters.
    fn check_repeats(&mut self) -> Result {
        if self.repeats.is_empty() {
            return Ok(());
        }
        let mut nodes = vec![[Bits::default(); 2]; self.blocks.len()];
        for span in &self.spans {
            let [visible, chained] = &mut nodes[span.node.block()];
            let skipped = u16::from(!self.is_chained(span));
            visible.insert(span.node.offset, span.size[Unit::Char as usize]);
            chained.insert(span.node.offset + skipped, span.len - skipped);
        }
        for &(block, index) in &self.repeats {
            let entry = &mut self.entries[block][index];
            let block = entry.node.block();
            let offset = entry.node.offset;
            let len = entry.len;
            let [visible, chained] = &nodes[block];
            let fits = if entry.kind.has_text() {
                len <= MAX_REPEATED_CHARS && visible.contains(offset, len)
            } else {
                self.declared[block].contains(offset, len)
            };
            let error =
                InvalidBytes::Sequence("a run does not match the positions that it repeats");
            require(fits && chained.contains(offset + 1, len - 1), error)?;
            entry.is_chained = chained.contains(offset, 1);
        }
        Ok(())
    }

    /// Checks the roots against S4, and returns their parents.
    fn missing_parents(&self) -> Result<BTreeSet<Dot>> {
        require(
            self.roots
                .is_sorted_by_key(|root| (root.parent, root.side, root.node)),
            UNSORTED,
        )?;
        let mut missing = BTreeSet::new();
        for &Span { parent, side, .. } in &self.roots {
            require(
                !self.declared[parent.block()].contains(parent.offset, 1),
                NO_TREE,
            )?;
            let parent = self.blocks.dot(parent);
            if Anchor::new(parent, side) != Anchor::ROOT {
                require(parent.counter > 0, InvalidBytes::ZeroCounter)?;
                missing.insert(parent);
            }
        }
        Ok(missing)
    }

    #[inline(always)]
    fn is_chained(&self, span: &Span) -> bool {
        span.side == Side::Right
            && match span.node.offset {
                0 => self.blocks.dot(span.parent.plus(1)) == self.blocks.dot(span.node),
                _ => span.parent.plus(1) == span.node,
            }
    }

    #[inline]
    fn id(&self, number: u64) -> Result<Id> {
        require(number / BLOCK < self.declared.len() as u64, UNLISTED)?;
        Ok(Id::new((number / BLOCK) as u32, (number % BLOCK) as u16))
    }

    /// Reads the first number of a range.
    #[inline(always)]
    fn start(&mut self, is_near: bool, len: u16) -> Result<u64> {
        let code = number(&mut self.columns[if is_near { NEAR } else { ADJACENT }])?;
        require(is_near || code >> 1 < WINDOW as u64, UNLISTED)?;
        let ((start, end), is_before, gap) = if is_near {
            (self.recent.near(code & 3), code & 4 != 0, code >> 3)
        } else {
            (self.recent.adjacent(code >> 1), code & 1 != 0, 0)
        };
        Ok(if is_before {
            start.wrapping_sub(gap + u64::from(len))
        } else {
            end + gap
        })
    }

    /// Returns the first of `len` valid dots of one block, and notes them as recent.
    #[inline(always)]
    fn dots(&mut self, number: u64, len: u16) -> Result<Id> {
        let id = self.id(number)?;
        require(u64::from(id.offset + len) <= BLOCK, CROSSES_BLOCK)?;
        require(
            id.offset > 0 || self.blocks.dot(id).counter > 0,
            InvalidBytes::ZeroCounter,
        )?;
        self.recent.push(number, len.into());
        Ok(id)
    }
}

/// A set of offsets in a block.
#[derive(Clone, Copy, Default)]
struct Bits([u64; BLOCK as usize / 64]);

impl Bits {
    fn contains(&self, offset: u16, len: u16) -> bool {
        masks(offset, len).all(|(word, mask)| self.0[word] & mask == mask)
    }

    /// Adds offsets. Returns `false` if one of them was present.
    #[inline(always)]
    fn insert(&mut self, offset: u16, len: u16) -> bool {
        // Most runs lie within one word.
        if len > 0 && offset % 64 + len < 64 {
            let word = &mut self.0[usize::from(offset / 64)];
            let mask = ((1 << len) - 1) << (offset % 64);
            let is_new = *word & mask == 0;
            *word |= mask;
            return is_new;
        }
        let mut present = 0;
        for (word, mask) in masks(offset, len) {
            present |= self.0[word] & mask;
            self.0[word] |= mask;
        }
        present == 0
    }
}

fn masks(mut offset: u16, mut len: u16) -> impl Iterator<Item = (usize, u64)> {
    core::iter::from_fn(move || {
        let word = usize::from(offset / 64);
        let bit = offset % 64;
        let count = len.min(64 - bit);
        offset += count;
        len -= count;
        (count > 0).then(|| (word, u64::MAX >> (64 - count) << bit))
    })
}

#[inline(always)]
fn number(column: &mut &[u8]) -> Result<u64> {
    let (number, rest) = match **column {
        [low @ ..0x80, ref rest @ ..] => (low.into(), rest),
        [low, high @ ..0x80, ref rest @ ..] => (u64::from(low & 0x7f) | u64::from(high) << 7, rest),
        _ => return u64::try_from(take(column)?).map_err(|_| InvalidBytes::CounterOverflow),
    };
    *column = rest;
    Ok(number)
}

const fn number_of(id: Id) -> u64 {
    id.block() as u64 * BLOCK + id.offset as u64
}

#[inline]
fn require(condition: bool, error: InvalidBytes) -> Result {
    if condition { Ok(()) } else { Err(error) }
}

//! Writes a text in reading order. The bytes depend only on the events.

use alloc::vec::Vec;

use super::{ADJACENT, BLOCKS, CHAINED, HEADERS, IS_REPEAT, LEFT_ADJACENT, LEFT_NEAR};
use super::{LENGTHS, MAX_REPEATED_CHARS, MIN_RUNS, NEAR, RIGHT_NEAR, Recent, START, WINDOW};
use crate::causal::{Dot, DotRange, DotStore as _};
use crate::collections::sort::{sort_by_key, sort_unstable_by_key};
use crate::sequence::Text;
use crate::sequence::order::blocks::block_start;
use crate::sequence::order::span::{IS_ROOT, Span};
use crate::sequence::run::{Anchor, BLOCK, Head, Kind, Side, clip};
use crate::sequence::run::{first, key, last, max_len, offset_in, plus, range};
use crate::sequence::wire::{Bytes, Column, Firsts, Packed, TextWire, put};

/// Encodes `text`, unless it has few runs or irregular events.
pub(in crate::documents::sequence::wire) fn encode(text: &Text) -> Option<TextWire> {
    text.dot_ranges().nth(MIN_RUNS - 1)?;
    let order = text.form.regular_order()?;
    let mut spans: Vec<Span> = order.spans().copied().collect();
    spans.dedup_by(|next, span| span.append(next));
    let roots = spans.iter().filter(|span| span.has(IS_ROOT));
    let dots = text
        .dot_ranges()
        .map(first)
        .chain(roots.map(|span| order.blocks.dot(span.parent)));
    let mut repeats = Vec::new();
    let [shown, deleted] = [true, false].map(|has_text| disjoint(text, has_text, &mut repeats));
    let mut writer = Writer::new(dots.chain(shown.iter().chain(&deleted).map(|head| head.node)));
    for mut span in spans {
        let nodes = range(order.blocks.dot(span.node), span.len);
        if span.is_visible() {
            repeats.extend(parts(&deleted, nodes));
        }
        for head in parts(if span.is_visible() { &shown } else { &deleted }, nodes) {
            let rest = (head.len < span.len).then(|| span.split_off(head.len, [0; 3]));
            writer.piece(
                head,
                Anchor::new(order.blocks.dot(span.parent), span.side),
                span.flags,
            );
            span = rest.unwrap_or(span);
        }
    }
    sort_unstable_by_key(&mut repeats, |head| key(head.dot));
    for mut head in repeats {
        while head.len > 0 {
            let most = if head.kind.has_text() {
                MAX_REPEATED_CHARS
            } else {
                head.len
            };
            let len = head.len.min(most).min(max_len(head.node));
            writer.piece(
                head.slice_nodes((0, len)),
                Anchor::new(head.node, Side::Left),
                IS_REPEAT,
            );
            head = head.slice_nodes((len, head.len));
        }
    }
    Some(TextWire {
        runs: writer.finish(),
        text: order.chunks().collect(),
    })
}

/// Returns one event with a character, or one tombstone, for each node that has any, sorted by node
/// and cut at the nodes' blocks. Appends the other such events to `repeats`.
fn disjoint(text: &Text, has_text: bool, repeats: &mut Vec<Head>) -> Vec<Head> {
    let mut heads = Vec::from_iter(
        text.form
            .heads()
            .filter(|it| it.kind.has_text() == has_text),
    );
    sort_by_key(&mut heads, |head| key(head.node));
    let mut disjoint = Vec::with_capacity(heads.len());
    let mut end = Anchor::ROOT.parent();
    for head in heads {
        let mut done = offset_in(head.node, head.len, end.max(head.node)).unwrap_or(head.len);
        repeats.extend((done > 0).then(|| head.slice_nodes((0, done))));
        while done < head.len {
            let to = head.len.min(done + max_len(plus(head.node, done)));
            disjoint.push(head.slice_nodes((done, to)));
            done = to;
            end = plus(head.node, to);
        }
    }
    disjoint
}

/// Iterates over the parts of the [`disjoint`] runs `heads` that declare `nodes`.
fn parts(heads: &[Head], nodes: DotRange) -> impl Iterator<Item = Head> {
    let before = heads.partition_point(|head| key(last(head.nodes())) < key(first(nodes)));
    let heads = heads[before..]
        .iter()
        .take_while(move |head| head.node <= last(nodes));
    heads.map(move |head| head.slice_nodes(clip(head.nodes(), nodes)))
}

#[derive(Default)]
struct Writer {
    blocks: Vec<Dot>,
    columns: [Column; 5],
    recent: Recent,
}

impl Writer {
    fn new(dots: impl Iterator<Item = Dot>) -> Self {
        let mut blocks = Vec::from_iter(dots.map(block_start));
        blocks.dedup();
        sort_unstable_by_key(&mut blocks, |it| *it);
        blocks.dedup();
        Self {
            blocks,
            ..Self::default()
        }
    }

    fn number(&self, dot: Dot) -> u64 {
        let index = self.blocks.partition_point(|start| key(*start) <= key(dot)) - 1;
        index as u64 * BLOCK + dot.counter % BLOCK
    }

    fn piece(&mut self, head: Head, anchor: Anchor, flags: u8) {
        let node = self.number(head.node);
        let len = u64::from(head.len);
        let place = match anchor.side() {
            Side::Left if self.put_adjacent(node, len) => LEFT_ADJACENT,
            Side::Left => LEFT_NEAR,
            Side::Right if flags & IS_ROOT == 0 && anchor == Anchor::chained(head.node) => CHAINED,
            Side::Right => RIGHT_NEAR,
        };
        if matches!(place, LEFT_NEAR | RIGHT_NEAR) {
            self.put_near(node, len);
        }
        self.recent.push(node, len);
        if flags & IS_ROOT != 0 {
            self.put(NEAR, self.number(anchor.parent()));
        }
        let mut header = u64::from(flags) << 5 | place << 2 | head.kind as u64;
        if head.kind != Kind::Inserted {
            let dot = self.number(head.dot);
            if !self.put_adjacent(dot, len) {
                self.put_near(dot, len);
                header |= 1 << 4;
            }
            self.recent.push(dot, len);
        }
        self.put(HEADERS, header);
        self.put(LENGTHS, len - 1);
    }

    /// Writes a range if it is next to a recent one. Returns `true` if it did.
    fn put_adjacent(&mut self, number: u64, len: u64) -> bool {
        let code = (0..WINDOW as u64).find_map(|age| {
            let (start, end) = self.recent.adjacent(age);
            (number == end || number + len == start).then(|| age << 1 | u64::from(number != end))
        });
        if let Some(code) = code {
            self.put(ADJACENT, code);
        }
        code.is_some()
    }

    fn put_near(&mut self, number: u64, len: u64) {
        let codes = (0..4).filter_map(|age| {
            let (start, end) = self.recent.near(age);
            let gap = number
                .checked_sub(end)
                .or(start.checked_sub(number + len))?;
            Some(gap << 3 | u64::from(number < end) << 2 | age)
        });
        self.put(NEAR, codes.min().expect("the last age fits any range"));
    }

    fn put(&mut self, column: usize, number: u64) {
        put(&mut self.columns[column], number.into());
    }

    fn finish(mut self) -> Packed {
        let mut firsts = Firsts::new();
        for blocks in core::mem::take(&mut self.blocks).chunk_by(|a, b| a.replica == b.replica) {
            firsts.push(blocks[0]);
            self.put(BLOCKS, 0);
            for pair in blocks.windows(2) {
                self.put(BLOCKS, (pair[1].counter - pair[0].counter) / BLOCK);
            }
        }
        let mut bytes = Column::from_slice(&START);
        for column in self.columns {
            put(&mut bytes, column.len() as u128);
            bytes.extend_from_slice(&column);
        }
        Packed {
            firsts: Some(firsts),
            bytes: Bytes(bytes),
        }
    }
}

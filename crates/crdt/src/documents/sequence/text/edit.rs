//! Generates the events of local insertions and deletions.

use alloc::borrow::Cow;
use smallvec::SmallVec;

use super::Text;
use super::form::Form;
use crate::causal::{Dot, DotStore as _, Edit};
use crate::sequence::Unit;
use crate::sequence::position::measure;
use crate::sequence::run::{Anchor, Head, Kind, max_len, plus, split_chars};
use crate::sequence::runs::Runs;

impl Edit<'_, Text> {
    pub(super) fn insert_at(&mut self, mut position: usize, mut text: &str) {
        while !text.is_empty() {
            let (store, _, events) = self.parts();
            let (piece, rest) = split_chars(text, max_len(events.next_dot()));
            let size = measure(piece);
            let len = size[Unit::Char as usize];
            let dot = events.mint_run(len.into());
            let (anchor, is_ordered) = if store.is_bottom() {
                (Anchor::ROOT, false)
            } else {
                store.form.order_mut().insert(position, dot, size, piece)
            };
            if !is_ordered {
                store.form.discard_order();
            }
            self.record(Head::insertion(dot, len), anchor, piece);
            position += usize::from(len);
            text = rest;
        }
    }

    pub(super) fn remove_at(&mut self, mut position: usize, mut count: usize) {
        while count > 0 {
            let (store, delta, events) = self.parts();
            let mut chain = store.form.order_mut().chain_at(position, count);
            let mut sources = SmallVec::from_buf([Head::insertion(chain.node, chain.len)]);
            // In an irregular text, one chain can span several runs.
            if !store.restored.is_empty() || !store.form.order().is_regular {
                let (len, found) = store.sources(chain.node, chain.len);
                chain.len = len;
                sources = found.collect();
            }
            if !events.has_seen_all() {
                let is_seen = |i: &u16| sources.iter().all(|it| events.has_seen(plus(it.dot, *i)));
                chain.len = (0..chain.len).take_while(is_seen).count() as u16;
            }
            if chain.len == 0 {
                position += 1;
                count -= 1;
                continue;
            }
            let order = store.form.order_mut();
            let anchor = order.anchor(chain);
            order.hide(chain);
            for source in sources.iter().map(|head| head.slice((0, chain.len))) {
                events.supersede_run(source.dots());
                store.discard(source);
                if !delta.is_bottom() {
                    delta.apply(&Runs::default(), &[source.dots()].into_iter().collect());
                }
            }
            // A chain ends with its block, even if the deleted passage continues.
            let is_passage = chain.len > 1 || (count > 1 && max_len(chain.node) == 1);
            self.add_tombstones(chain.node, chain.len, anchor, is_passage);
            count -= usize::from(chain.len);
        }
    }

    fn add_tombstones(
        &mut self,
        mut node: Dot,
        mut count: u16,
        mut anchor: Anchor,
        is_passage: bool,
    ) {
        while count > 0 {
            let (store, _, events) = self.parts();
            let len = count.min(max_len(events.next_dot()));
            let dot = events.mint_run(len.into());
            // A single deletion is most often a backspace, unless it follows its left neighbour.
            let kind = if is_passage || store.follows_deletion(dot, node) {
                Kind::Deleted
            } else {
                Kind::Backspaced
            };
            self.record(
                Head {
                    dot,
                    len,
                    node,
                    kind,
                },
                anchor,
                "",
            );
            node = plus(node, len);
            count -= len;
            anchor = Anchor::chained(node);
        }
    }

    /// Adds new events, which the order already reflects, to the text and to the delta.
    #[inline(always)]
    fn record(&mut self, head: Head, anchor: Anchor, text: &str) {
        let (store, delta, events) = self.parts();
        let run = || head.to_run(anchor, || text.into());
        if events.needs_delta() {
            let run = run();
            store.add(head, anchor, || Cow::Borrowed(&run));
            delta.form.discard_order();
            delta.add(head, anchor, || Cow::Owned(run));
        } else {
            store.add(head, anchor, || Cow::Owned(run()));
        }
        if let Form::Plain(..) = store.form {
            store.form.pack();
        }
    }
}

impl Text {
    /// Returns `true` if the event before `dot` deleted the node before `node`.
    fn follows_deletion(&self, dot: Dot, node: Dot) -> bool {
        let previous = self.form.get(Anchor::chained(dot).parent());
        previous.is_some_and(|head| !head.kind.has_text() && plus(head.node, head.len) == node)
    }
}

//! Splits the pages of the B-tree.

use alloc::string::String;
use alloc::vec;
use alloc::vec::Vec;

use super::{At, BRANCHING, Page, Span, Spans, total};

impl Spans {
    #[cold]
    pub(super) fn split_leaf(&mut self, leaf: usize) {
        self.focus(At { leaf, index: 0 });
        let Page { spans, text, .. } = &mut self.pages[leaf];
        let moved = spans.split_off(spans.len() / 2);
        let moved_text = text.split_off(spans.iter().map(Span::bytes).sum());
        spans.shrink_to_fit();
        text.shrink_to_fit();
        let new = self.add_leaf(leaf, moved, moved_text);
        if let Some(leaves) = self.leaves.get_mut() {
            for page in [leaf, new] {
                self.pages[page]
                    .spans
                    .iter()
                    .for_each(|span| leaves.set(span, page));
            }
        }
    }

    /// Adds a leaf after `leaf`, with spans that were taken from it.
    pub(super) fn add_leaf(&mut self, leaf: usize, spans: Vec<Span>, text: String) -> usize {
        let new = self.pages.len();
        let next = self.pages[leaf].next.replace(new);
        if let Some(next) = next {
            self.pages[next].previous = Some(new);
        }
        let page = Page {
            size: total(&spans),
            spans,
            text,
            previous: Some(leaf),
            next,
            ..Page::default()
        };
        self.add_sibling(leaf, page);
        new
    }

    /// Adds `page`, whose content was taken from `left`, after `left`. Recurses once per level.
    fn add_sibling(&mut self, left: usize, mut page: Page) {
        let new = self.pages.len();
        let whole = self.pages[left].size;
        let parent = *self.pages[left].parent.get_or_insert(new + 1);
        self.pages[left].size = core::array::from_fn(|unit| whole[unit] - page.size[unit]);
        page.parent = Some(parent);
        for child in &page.children {
            self.pages[*child].parent = Some(new);
        }
        if self.pages.capacity() < new + 2 {
            self.pages.reserve_exact(2 + new / 8);
        }
        self.pages.push(page);
        if left == self.root {
            self.root = parent;
            return self.pages.push(Page {
                size: whole,
                children: vec![left, new],
                ..Page::default()
            });
        }
        let children = &mut self.pages[parent].children;
        let before = children.iter().take_while(|child| **child != left).count();
        children.insert(before + 1, new);
        if children.len() > BRANCHING {
            let children = children.split_off(BRANCHING / 2);
            let size = |unit: usize| children.iter().map(|c| self.pages[*c].size[unit]).sum();
            let page = Page {
                size: core::array::from_fn(size),
                children,
                ..Page::default()
            };
            self.add_sibling(parent, page);
        }
    }
}

//! Runs that declare the nodes of other events again.

use alloc::vec::Vec;

use super::Runs;
use crate::causal::{CausalContext, Events};
use crate::collections::sort::sort_by_key;
use crate::sequence::run::{Content, Run, clip, first, last, max_len};

impl Runs {
    /// Generates events that declare `nodes` as these runs do: with their characters if
    /// `with_text` is set, and otherwise as tombstones.
    pub(in crate::documents::sequence) fn redeclare(
        &self,
        nodes: &CausalContext,
        with_text: bool,
        events: &mut Events,
    ) -> Vec<Run> {
        let mut sources =
            Vec::from_iter(self.iter().filter(|run| !(with_text && run.is_tombstone())));
        sort_by_key(&mut sources, |run| run.node());
        let mut sources = sources.into_iter().peekable();
        let mut runs = Vec::new();
        for mut nodes in nodes.ranges() {
            while nodes.first <= nodes.last {
                let node = first(nodes);
                while sources.next_if(|run| last(run.nodes()) < node).is_some() {}
                let source = sources.peek().expect("the runs declare the nodes");
                let (from, to) = clip(source.nodes(), nodes);
                let len = (to - from).min(max_len(events.next_dot()));
                let text = source.text((from, from + len));
                runs.push(Run {
                    dot: events.mint_run(len.into()),
                    len,
                    anchor: source.anchor.along(source.node(), node),
                    content: if with_text {
                        Content::Restored((node, text.into()).into())
                    } else {
                        Content::Deleted(node)
                    },
                });
                nodes.first += u64::from(len);
            }
        }
        runs
    }
}

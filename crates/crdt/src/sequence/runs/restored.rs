//! Runs that declare the nodes of other events again.

use alloc::vec::Vec;

use super::Runs;
use crate::sequence::run::{Content, Run, first, last, max_len, plus, range};
use crate::{CausalContext, DotRange, Events};

impl Runs {
    /// Generates events that declare `nodes` as these runs do: with their characters if
    /// `with_text` is set, and otherwise as tombstones.
    pub(in crate::sequence) fn redeclare(
        &self,
        nodes: &CausalContext,
        with_text: bool,
        events: &mut Events,
    ) -> Vec<Run> {
        let mut sources =
            Vec::from_iter(self.iter().filter(|run| !(with_text && run.is_tombstone())));
        sources.sort_by_key(|run| run.node());
        let (mut sources, mut runs) = (sources.into_iter().peekable(), Vec::new());
        for mut nodes in nodes.ranges() {
            while nodes.first <= nodes.last {
                let node = first(nodes);
                while sources.next_if(|run| last(run.nodes()) < node).is_some() {}
                let source = sources.peek().expect("the runs declare the nodes");
                let (from, to) = source.clip_nodes(nodes);
                let len = (to - from).min(max_len(events.next_dot()));
                let text = source.text((from, from + len));
                runs.push(Run {
                    dot: events.mint_run(len.into()),
                    len,
                    anchor: source.anchor.along(source.node(), node),
                    content: match with_text {
                        true => Content::Restored((node, text.into()).into()),
                        false => Content::Deleted(node),
                    },
                });
                nodes.first += u64::from(len);
            }
        }
        runs
    }

    /// Counts a node that several events give a character once.
    pub(in crate::sequence) fn recount(&mut self) {
        if self.has_restored {
            let visible = self.iter().filter(|run| !run.is_tombstone());
            let nodes: CausalContext = visible.map(Run::nodes).collect();
            self.repeated = self.insertions - nodes.event_count() as usize;
        }
    }

    /// Iterates over the characters of `nodes`. Of several for one node, that of the least dot counts.
    pub(super) fn restored_text(&self, nodes: DotRange) -> impl Iterator<Item = &str> {
        let runs = Vec::from_iter(self.showing(nodes));
        (nodes.first..=nodes.last).filter_map(move |counter| {
            let node = DotRange::from(crate::Dot::new(nodes.replica, counter));
            let run = runs.iter().find(|run| node.is_within(&run.nodes()))?;
            Some(run.text(run.clip_nodes(node)))
        })
    }

    pub(super) fn delete_restored(
        &mut self,
        delta: &mut Self,
        events: &mut Events,
        nodes: DotRange,
    ) {
        let tombstones = self.redeclare(&[nodes].into_iter().collect(), false, events);
        let obsolete = Vec::from_iter(self.showing(nodes).map(|run| {
            let (from, to) = run.clip_nodes(nodes);
            range(plus(run.dot, from), to - from)
        }));
        obsolete.iter().for_each(|dots| events.supersede_run(*dots));
        for runs in [self, delta] {
            obsolete.iter().for_each(|dots| runs.remove(*dots));
            tombstones.iter().for_each(|run| runs.insert_copy(run));
            runs.recount();
        }
    }

    fn showing(&self, nodes: DotRange) -> impl Iterator<Item = &Run> {
        let visible = self.iter().filter(|run| !run.is_tombstone());
        visible.filter(move |run| run.node() <= last(nodes) && first(nodes) <= last(run.nodes()))
    }
}

//! Random histories against a model that reads each character separately and has no index.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use crdt::laws::Choices;

use super::*;
use crate::samples::{is_full, sample};

const KEYS: [&str; 3] = ["bold", "link", "header"];

/// Each character of a history is unique, so it is its own ID. `None` is an end of the text.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Edge {
    Before(Option<char>),
    After(Option<char>),
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Mark {
    time: u64,
    author: usize,
    key: &'static str,
    value: Option<usize>,
    edges: [Edge; 2],
}

#[derive(Clone, Default)]
struct Model {
    /// The Fugue tree: the children on each side of a node, by author.
    children: BTreeMap<Edge, BTreeSet<(usize, char)>>,
    /// All characters, including the deleted ones.
    order: Vec<char>,
    deleted: BTreeSet<char>,
    marks: BTreeSet<Mark>,
    /// The marks that were replaced or freed.
    dropped: BTreeSet<Mark>,
}

impl Model {
    fn traverse(&self, node: Option<char>) -> Vec<char> {
        let [left, right] = [Edge::Before(node), Edge::After(node)].map(|side| {
            let children = self.children.get(&side).into_iter().flatten();
            children.flat_map(|(_, child)| self.traverse(Some(*child)))
        });
        left.chain(node).chain(right).collect()
    }

    fn visible(&self) -> Vec<char> {
        let all = self.order.iter().copied();
        all.filter(|it| !self.deleted.contains(it)).collect()
    }

    fn at(&self, position: usize) -> Option<char> {
        self.visible().get(position).copied()
    }

    fn index(&self, edge: Edge) -> usize {
        let find = |character| self.order.iter().position(|it| *it == character).unwrap();
        match edge {
            Edge::Before(it) => it.map_or(self.order.len(), find),
            Edge::After(it) => it.map_or(0, |it| find(it) + 1),
        }
    }

    fn value(&self, character: Option<char>, key: &str) -> Option<usize> {
        let index = self.index(Edge::Before(Some(character?)));
        let covers =
            |[start, end]: [Edge; 2]| (self.index(start)..self.index(end)).contains(&index);
        let covering = self.live().filter(|it| it.key == key && covers(it.edges));
        covering.last()?.value
    }

    fn live(&self) -> impl Iterator<Item = &Mark> {
        self.marks.difference(&self.dropped)
    }

    /// The edge after a character precedes the edge before the next.
    fn places(&self, edges: [Edge; 2]) -> [usize; 2] {
        edges.map(|edge| 2 * self.index(edge) + usize::from(matches!(edge, Edge::Before(_))))
    }

    /// Frees the marks without characters, except those that override a value with characters.
    fn sweep(&mut self) {
        let has_text = |mark: &Mark| {
            let [start, end] = mark.edges.map(|edge| self.index(edge));
            (self.order[start..end].iter()).any(|it| !self.deleted.contains(it))
        };
        let overrides = |mark: &Mark, other: &Mark| {
            let [[start, end], [from, to]] = [mark, other].map(|it| self.places(it.edges));
            let differs = other.value.is_some() && other.value != mark.value;
            let is_rival = mark.key == other.key && differs;
            is_rival && other < mark && start < to && from < end && has_text(other)
        };
        let is_used = |mark: &Mark| {
            let may_stay = mark.key == "bold" || (mark.key == "link" && mark.value.is_none());
            has_text(mark) || (may_stay && self.live().any(|it| overrides(mark, it)))
        };
        let unused = Vec::from_iter(self.live().filter(|it| !is_used(it)).cloned());
        self.dropped.extend(unused);
    }

    fn next_time(&self) -> u64 {
        self.marks.last().map_or(1, |mark| mark.time + 1)
    }

    fn format(
        &mut self,
        (time, author): (u64, usize),
        range: Range<usize>,
        key: &'static str,
        value: Option<usize>,
    ) {
        let before = |at: usize| Edge::Before(self.at(at));
        let after = |at: usize| Edge::After(self.at(at.wrapping_sub(1)));
        let next = Edge::Before(self.order.get(self.index(after(range.end))).copied());
        let previous = self.index(before(range.start)).checked_sub(1);
        let previous = Edge::After(previous.map(|index| self.order[index]));
        let all = match (key, value) {
            _ if range.is_empty() => vec![],
            ("bold", _) => vec![[before(range.start), next]],
            ("link", Some(_)) => vec![[before(range.start), after(range.end)]],
            ("link", None) => vec![[previous, next]],
            _ => range
                .filter(|at| value.is_some() || self.value(self.at(*at), key).is_some())
                .map(|at| [before(at), after(at + 1)])
                .collect(),
        };
        for edges in all {
            let [start, end] = self.places(edges);
            let is_covered = |old: &&Mark| {
                let [from, to] = self.places(old.edges);
                old.key == key && start <= from && to <= end
            };
            let covered = Vec::from_iter(self.live().filter(is_covered).cloned());
            self.dropped.extend(covered);
            self.marks.insert(Mark {
                time,
                author,
                key,
                value,
                edges,
            });
        }
    }

    /// Inserts `character` directly after `previous`.
    fn insert(&mut self, author: usize, previous: Option<char>, character: char) {
        let mut side = Edge::After(previous);
        if self.children.contains_key(&side) {
            side = Edge::Before(Some(self.order[self.index(side)]));
        }
        self.children.insert(side, [(author, character)].into());
        self.order = self.traverse(None);
    }

    /// `fence` is the deleted character that ends a bold mark of the new text.
    fn splice(&mut self, author: usize, range: Range<usize>, text: &[char], fence: char) {
        let removed = self.visible()[range.clone()].to_vec();
        let mut previous = self.at(range.start.wrapping_sub(1));
        let source = removed.first().copied().or(previous);
        let next = self.at(range.end);
        let link = self
            .value(source, "link")
            .filter(|it| self.value(next, "link") == Some(*it));
        let wanted = [self.value(source, "bold"), link, None];
        for &character in text {
            self.insert(author, previous, character);
            previous = Some(character);
        }
        if !text.is_empty() && self.value(previous, "bold") != wanted[0] {
            self.insert(author, previous, fence);
            self.deleted.insert(fence);
        }
        let stamp = (self.next_time(), author);
        for (key, value) in KEYS.into_iter().zip(wanted) {
            if self.value(previous, key) != value {
                self.format(stamp, range.start..range.start + text.len(), key, value);
            }
        }
        if !text.is_empty() || !removed.is_empty() {
            self.deleted.extend(removed);
            self.sweep();
        }
    }

    fn merge(&mut self, other: Self) {
        for (side, children) in other.children {
            self.children.entry(side).or_default().extend(children);
        }
        self.deleted.extend(other.deleted);
        self.marks.extend(other.marks);
        self.dropped.extend(other.dropped);
        self.order = self.traverse(None);
    }

    fn check(&self, text: &RichText, seed: u64) {
        let mut found = Vec::new();
        for op in ops(text).as_array().unwrap() {
            let values = KEYS.map(|key| op["attributes"][key].as_u64().map(|it| it as usize));
            found.extend(
                op["insert"]
                    .as_str()
                    .unwrap()
                    .chars()
                    .map(|it| (it, values)),
            );
        }
        let read = |it| (it, KEYS.map(|key| self.value(Some(it), key)));
        assert_eq!(
            found,
            Vec::from_iter(self.visible().into_iter().map(read)),
            "seed {seed}"
        );
        assert_eq!(formats(text), self.live().count(), "seed {seed}");
    }
}

/// Runs one history, and returns the number of marks that were replaced or freed.
fn run(seed: u64) -> usize {
    let choices = &mut Choices::new(seed);
    let mut unused = 'a'..;
    let mut all = [1, 2, 3].map(|id| (replica(id), Model::default()));
    for _ in 0..40 {
        let author = choices.pick(3);
        let action = choices.pick(10);
        let other = (author + 1 + choices.pick(2)) % 3;
        let [(real, model), other] = all.get_disjoint_mut([author, other]).unwrap();
        let start = choices.pick(real.len() + 1);
        if action < 3 {
            real.join(other.0.state()).unwrap();
            model.merge(other.1.clone());
        } else if action < 6 || start == real.len() {
            let range = start..real.len().min(start + choices.pick(3));
            let text = Vec::from_iter(unused.by_ref().take(choices.pick(4)));
            let _ = real.change(|it| it.splice(range.clone(), &String::from_iter(&text)));
            model.splice(author, range, &text, unused.next().unwrap());
        } else {
            let range = start..start + 1 + choices.pick(real.len() - start);
            let key = KEYS[choices.pick(5) / 2];
            let value = choices.pick(3).checked_sub(1);
            let _ = real.change(|it| it.format(range.clone(), key, value));
            let time = model.next_time();
            model.format((time, author), range, key, value);
            if model.next_time() > time {
                model.sweep();
            }
        }
        model.check(real, seed);
    }
    let [(mut real, mut model), others @ ..] = all;
    for other in others {
        real.join(other.0.state()).unwrap();
        model.merge(other.1);
    }
    model.check(&real, seed);
    model.dropped.len()
}

#[test]
fn random_histories_of_three_replicas_agree_with_the_model() {
    let histories: u64 = sample(30, 100_000);
    let removed: usize = (0..histories).map(run).sum();
    if is_full() {
        assert!(
            removed as u64 > histories / 2,
            "only {removed} marks were dropped"
        );
    }
}

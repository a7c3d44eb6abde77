//! Tables against a `BTreeMap`, and the outcomes of concurrent writes.

use bytes::Bytes;
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;
use replica::Policy as _;
use replica::api::Mode;
use replica::policies::expiring::{Condition, Expiry, KeyStep, Ttl};
use replica::policies::table::{
    IncrementError, KeyRange, Operation, Page, Reply, Scan, Step, StepError, Table,
};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Bound, RangeBounds as _};

use crate::collections::{Site, send, settle};

type Range = (Bound<Bytes>, Bound<Bytes>);

pub(crate) fn put(key: &'static str, value: &'static str) -> Step {
    Step::Put(key.into(), value.into())
}

fn increment(amount: i64) -> Step {
    Step::Increment("n".into(), amount)
}

impl Site<Table> {
    pub(crate) fn run(&mut self, steps: impl IntoIterator<Item = Step>, now: u64) -> Vec<Reply> {
        let reply = self.execute(&steps.into_iter().collect(), now);
        Reply::decode(&reply).expect("a reply of a table")
    }

    fn query(&self, steps: impl IntoIterator<Item = Step>, now: u64) -> Vec<Reply> {
        let reply = Table::query(&self.cell(), &steps.into_iter().collect(), now);
        Reply::decode(&reply).expect("a reply of a table")
    }

    fn page(&self, scan: Scan) -> Page {
        match self.query([Step::Scan(scan)], 0).pop() {
            Some(Reply::Page(page)) => page,
            other => panic!("expected a page, got {other:?}"),
        }
    }

    fn entries(&self) -> BTreeMap<Bytes, Bytes> {
        let cell = self.cell();
        cell.store.iter().map(|(k, v)| (k.clone(), v)).collect()
    }
}

/// Runs `first` everywhere and then the concurrent steps, and returns the value of `n`.
fn race(first: &[Step], concurrent: [&[Step]; 2]) -> Option<Bytes> {
    let mut sites = Site::<Table>::three();
    sites[0].run(first.to_vec(), 1);
    settle(&mut sites);
    sites[0].run(concurrent[0].to_vec(), 2);
    sites[1].run(concurrent[1].to_vec(), 2);
    settle(&mut sites).store.get(b"n")
}

#[test]
fn concurrent_increments_follow_the_documented_rules() {
    let first = [put("n", "100"), increment(10)];
    for (other, outcome) in [
        (increment(5), "116"),
        (Step::Delete("n".into()), "11"),
        (put("n", "1000"), "1011"),
        (put("n", "text"), "text"),
    ] {
        assert_eq!(
            race(&first, [&[increment(1)], &[other]]),
            Some(outcome.into())
        );
    }
    let huge = [increment(i64::MAX)];
    assert_eq!(
        race(&[], [&huge, &huge]),
        Some("18446744073709551614".into())
    );
}

#[test]
fn batches_with_equal_timestamps_do_not_mix() {
    let mut sites = Site::<Table>::three();
    sites[0].run([put("a", "z"), put("b", "a")], 1);
    sites[1].run([put("b", "z"), put("a", "a")], 1);
    let expected = sites[1].entries();
    settle(&mut sites);
    assert_eq!(sites[2].entries(), expected);
}

#[test]
fn increment_of_a_non_integer_or_beyond_64_bits_fails_and_changes_nothing() {
    let [mut a, ..] = Site::<Table>::three();
    let failed = |error| [Reply::Failed(StepError::Increment(error))];
    for text in [
        "",
        "x",
        "+1",
        "01",
        "-0",
        " 1",
        "1.0",
        "9223372036854775808",
    ] {
        a.run([put("n", text)], 1);
        assert_eq!(
            a.run([increment(1)], 2),
            failed(IncrementError::NotAnInteger)
        );
    }
    a.run([put("n", "-9223372036854775808")], 3);
    assert_eq!(a.run([increment(-1)], 4), failed(IncrementError::Overflow));
    assert_eq!(a.run([increment(i64::MAX)], 5), [Reply::Integer(-1)]);
}

#[test]
fn entry_keeps_one_total_for_each_writer_and_nothing_after_its_removal() {
    use crdt::causal::DotStore as _;
    let mut sites = Site::<Table>::three();
    for round in 0..60 {
        sites[round % 3].run([increment(1), increment(1)], 1);
        send(&mut sites, round % 3, round % 2);
    }
    let store = settle(&mut sites).store;
    assert_eq!(
        (store.get(b"n"), store.dots().count()),
        (Some("120".into()), 3)
    );
    sites[0].run([Step::Delete("n".into())], 2);
    assert!(settle(&mut sites).store.is_bottom());
    sites[1].change(Table::forget);
    assert!(settle(&mut sites).is_bottom());
}

#[test]
fn deadline_covers_all_entries_of_a_partition_key() {
    let [mut a, ..] = Site::<Table>::three();
    let expire = Step::Key(KeyStep::Expire(Expiry::AfterMs(99), Condition::Always));
    a.run([put("a", "1"), expire, put("b", "2")], 1);
    let reads = || [Step::Count, Step::Get("a".into()), Step::Ttl];
    assert_eq!(a.query(reads(), 99)[0], Reply::Count(2));
    let missing = [
        Reply::Count(0),
        Reply::Value(None),
        Reply::Ttl(Ttl::Missing),
    ];
    assert_eq!(a.query(reads(), 100), missing);
    assert_eq!(a.run(reads(), 100), missing);
    let replies = a.run([put("b", "3"), Step::Count, Step::Ttl], 100);
    assert_eq!(
        replies,
        [
            Reply::Count(1),
            Reply::Count(1),
            Reply::Ttl(Ttl::Persistent)
        ]
    );
}

#[test]
fn write_in_read_mode_fails() {
    let [a, ..] = Site::<Table>::three();
    assert_eq!(
        a.query([put("a", "1")], 1),
        [Reply::Failed(StepError::ReadOnly)]
    );
    assert_eq!(Operation::from(Step::Count).mode(), Mode::Read);
    assert_eq!(
        Operation::from_iter([Step::Count, put("a", "1")]).mode(),
        Mode::AfterRead
    );
}

#[test]
fn reply_stops_growing_at_its_limit() {
    let [mut a, ..] = Site::<Table>::three();
    let value = Bytes::from(vec![0; Table::MAX_REPLY_BYTES / 2]);
    a.run(
        ["a", "b"].map(|key| Step::Put(key.into(), value.clone())),
        1,
    );
    let page = a.page(Scan::new(KeyRange::new(..)));
    assert_eq!((page.entries.len(), page.next), (1, Some("b".into())));
    let replies = a.query(vec![Step::Get("a".into()); 3], 1);
    assert!(matches!(replies[1], Reply::Value(Some(_))));
    assert_eq!(replies[2], Reply::Failed(StepError::ReplyTooLarge));
}

#[test]
fn cursor_outside_the_range_returns_nothing() {
    let [mut a, ..] = Site::<Table>::three();
    a.run([put("a", ""), put("b", ""), put("c", "")], 1);
    let scan = Scan::new(KeyRange::prefix("b"));
    assert_eq!(a.page(scan.clone().resume("a".into())), Page::default());
    assert_eq!(
        a.page(scan.clone().reverse().resume("c".into())),
        Page::default()
    );
    assert_eq!(a.page(scan.limit(0)).next, Some("b".into()));
}

fn key() -> impl Strategy<Value = Bytes> {
    vec(select(&[0, 1, 254, 255][..]), 0..3).prop_map(Bytes::from)
}

fn range() -> impl Strategy<Value = Range> {
    let bound = || {
        prop_oneof![
            Just(Bound::Unbounded),
            key().prop_map(Bound::Included),
            key().prop_map(Bound::Excluded),
        ]
    };
    (bound(), bound())
}

#[derive(Debug, Clone)]
enum Write {
    Put(Bytes),
    PutIfAbsent(Bytes),
    Delete(Bytes),
    DeleteRange(Range),
    DeleteAll,
}

impl Write {
    fn step(&self, value: Bytes) -> Step {
        match self.clone() {
            Self::Put(key) => Step::Put(key, value),
            Self::PutIfAbsent(key) => Step::PutIfAbsent(key, value),
            Self::Delete(key) => Step::Delete(key),
            Self::DeleteRange(range) => Step::DeleteRange(KeyRange::new(range)),
            Self::DeleteAll => Step::Key(KeyStep::Delete),
        }
    }
}

fn write() -> impl Strategy<Value = Write> {
    prop_oneof![
        12 => key().prop_map(Write::Put),
        3 => key().prop_map(Write::PutIfAbsent),
        4 => key().prop_map(Write::Delete),
        1 => range().prop_map(Write::DeleteRange),
        1 => Just(Write::DeleteAll),
    ]
}

/// Every put that a site has seen, and those that it knows to be replaced or removed.
#[derive(Debug, Clone, Default)]
struct Model {
    /// The timestamp, the site, the value and the key of each put.
    puts: BTreeSet<(u64, usize, Bytes, Bytes)>,
    /// The values of the obsolete puts. Each put has its own value.
    obsolete: BTreeSet<Bytes>,
}

impl Model {
    fn entries(&self) -> BTreeMap<Bytes, Bytes> {
        let live = self.puts.iter().filter(|p| !self.obsolete.contains(&p.2));
        // A put with a higher rank comes later and overwrites the entry.
        live.fold(BTreeMap::new(), |mut entries, (_, _, value, key)| {
            entries.insert(key.clone(), value.clone());
            entries
        })
    }

    fn remove(&mut self, is_removed: impl Fn(&Bytes) -> bool) -> u64 {
        let count = self.entries().keys().filter(|key| is_removed(key)).count();
        let removed = self.puts.iter().filter(|put| is_removed(&put.3));
        self.obsolete.extend(removed.map(|put| put.2.clone()));
        count as u64
    }

    fn apply(&mut self, write: &Write, timestamp: u64, site: usize, value: Bytes) -> Reply {
        Reply::Count(match write {
            Write::PutIfAbsent(key) if self.entries().contains_key(key) => 0,
            Write::Put(key) | Write::PutIfAbsent(key) => {
                let replaced = self.remove(|other| other == key);
                self.puts.insert((timestamp, site, value, key.clone()));
                1 - replaced
            }
            Write::Delete(key) => self.remove(|other| other == key),
            Write::DeleteRange(range) => self.remove(|key| range.contains(key)),
            Write::DeleteAll => return Reply::Changed(self.remove(|_| true) > 0),
        })
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(100))]

    #[test]
    fn replicas_agree_with_a_model_of_individual_puts(
        rounds in vec((0..3_usize, 1..6_u64, vec(write(), 0..4), 0..3_usize), 1..20),
    ) {
        let mut sites = Site::<Table>::three();
        let mut models = vec![Model::default(); 3];
        let mut values = (0..).map(|n: u32| Bytes::from(n.to_string()));
        for (at, timestamp, batch, to) in rounds {
            let (steps, replies): (Vec<_>, Vec<_>) = (batch.iter().zip(&mut values))
                .map(|(w, value)| (w.step(value.clone()), models[at].apply(w, timestamp, at, value)))
                .unzip();
            prop_assert_eq!(sites[at].run(steps, timestamp), replies);
            send(&mut sites, at, to);
            let Model { puts, obsolete } = models[at].clone();
            models[to].puts.extend(puts);
            models[to].obsolete.extend(obsolete);
            prop_assert_eq!(sites[to].entries(), models[to].entries());
            prop_assert_eq!(sites[to].cell().store.len(), models[to].entries().len());
        }
        settle(&mut sites);
    }

    #[test]
    fn pages_return_each_entry_of_a_range_once_and_in_order(
        keys in vec(key(), 0..30),
        (range, prefix) in (range(), proptest::option::of(key())),
        (is_reverse, limit, max_bytes) in (any::<bool>(), 1..6_u32, 0..60_u32),
    ) {
        let [mut a, ..] = Site::<Table>::three();
        a.run(keys.iter().map(|key| Step::Put(key.clone(), key.clone())), 1);
        let mut expected: Vec<_> = a.entries().into_iter().collect();
        expected.retain(|(key, _)| match &prefix {
            Some(prefix) => key.starts_with(prefix),
            None => range.contains(key),
        });
        let range = prefix.map_or_else(|| KeyRange::new(range), KeyRange::prefix);
        let mut scan = Scan::new(range).limit(limit).limit_bytes(max_bytes);
        if is_reverse {
            scan = scan.reverse();
            expected.reverse();
        }
        let mut found = Vec::new();
        loop {
            let page = a.page(scan.clone());
            let bytes: usize = page.entries.iter().map(|(k, v)| k.len() + v.len() + 8).sum();
            prop_assert!(page.entries.len() <= limit as usize);
            prop_assert!(page.entries.len() == 1 || bytes <= max_bytes as usize);
            prop_assert!(!page.entries.is_empty() || expected.is_empty());
            found.extend(page.entries);
            prop_assert_eq!(page.next.as_ref(), expected.get(found.len()).map(|(key, _)| key));
            let Some(next) = page.next else { break };
            scan = scan.resume(next);
        }
        prop_assert_eq!(found, expected);
    }
}

//! The rules of `Expiring`, through its policy.

use crdt::causal::{Cell as _, DotStore as _, live_digest};
use crdt::counter::Count;
use proptest::prelude::*;
use replica::api::Mode;
use replica::policies::expiring::{Condition, Expiring, Expiry, KeyStep, Operation};
use replica::policies::expiring::{Reply, Step, Ttl};
use replica::{CausalWrite as _, Policy};
use std::collections::BTreeSet;

use crate::collections::RecordWrite::{self, Add, Increment, Remove};
use crate::collections::{Record, Records, Site, send, settle};

type Value = (Option<i128>, Vec<u64>);

const PERSIST: Step<RecordWrite> = Step::Key(KeyStep::Persist);
const DELETE: Step<RecordWrite> = Step::Key(KeyStep::Delete);

fn expire_at(deadline: u64) -> Step<RecordWrite> {
    expire_if(deadline, Condition::Always)
}

fn expire_if(deadline: u64, condition: Condition) -> Step<RecordWrite> {
    Step::Key(KeyStep::Expire(Expiry::AtUnixMs(deadline), condition))
}

fn value((counter, set): &Record) -> Value {
    let members: BTreeSet<u64> = set.iter().copied().collect();
    (Count::total(counter), members.into_iter().collect())
}

impl Site<Records> {
    fn step(&mut self, step: Step<RecordWrite>, unix_ms: u64) -> Reply {
        let replies = Reply::decode(&self.execute(&step.into(), unix_ms));
        replies.expect("a reply of this policy")[0]
    }

    fn write(&mut self, write: RecordWrite, unix_ms: u64) {
        self.step(Step::Apply(write), unix_ms);
    }

    fn read(&self, unix_ms: u64) -> Value {
        value(&Records::as_of(&self.cell(), unix_ms).store)
    }
}

/// Three sites that hold the member 1 and a count of 10, written by the first site.
fn sites() -> [Site<Records>; 3] {
    let mut sites = Site::<Records>::three();
    sites[0].write(Add(1), 1);
    sites[0].write(Increment(10), 1);
    settle(&mut sites);
    sites
}

#[test]
fn value_is_hidden_from_its_deadline_on() {
    let [mut a, ..] = sites();
    assert_eq!(a.step(Step::Ttl, 2), Reply::Ttl(Ttl::Persistent));
    let after = KeyStep::Expire(Expiry::AfterMs(98), Condition::Always);
    assert_eq!(a.step(Step::Key(after), 2), Reply::Changed(true));
    a.write(Add(2), 50);
    let ttl = Ttl::Expires {
        at_unix_ms: 100,
        remaining_ms: 1,
    };
    assert_eq!(a.step(Step::Ttl, 99), Reply::Ttl(ttl));
    assert_eq!(a.read(99), (Some(10), vec![1, 2]));
    assert_eq!(a.read(100), (None, vec![]));
    assert_eq!(a.step(Step::Ttl, 100), Reply::Ttl(Ttl::Missing));
    for step in [PERSIST, DELETE, expire_at(500)] {
        assert_eq!(a.step(step, 100), Reply::Changed(false));
    }
}

#[test]
fn conditions_compare_with_the_current_deadline() {
    use Condition::{Always, IfEarlier, IfLater, IfSet, IfUnset};
    // Without a deadline, and then with an earlier, an equal and a later one.
    for (condition, outcomes) in [
        (Always, [true, true, true, true]),
        (IfUnset, [true, false, false, false]),
        (IfSet, [false, true, true, true]),
        (IfLater, [false, true, false, false]),
        (IfEarlier, [true, false, false, true]),
    ] {
        for (current, holds) in [None, Some(99), Some(100), Some(101)]
            .into_iter()
            .zip(outcomes)
        {
            let [mut a, ..] = sites();
            if let Some(deadline) = current {
                a.step(expire_at(deadline), 2);
            }
            assert_eq!(a.step(expire_if(100, condition), 3), Reply::Changed(holds));
            assert_eq!(a.cell().deadline(), if holds { Some(100) } else { current });
        }
    }
}

#[test]
fn deadline_that_has_passed_deletes_the_value() {
    let [mut a, ..] = sites();
    assert_eq!(a.step(expire_at(5), 5), Reply::Changed(true));
    assert_eq!(a.read(0), (None, vec![]));
}

#[test]
fn latest_of_concurrent_deadlines_wins_and_persist_beats_all() {
    let mut sites = sites();
    sites[0].step(expire_at(200), 2);
    sites[1].step(expire_at(100), 3);
    assert_eq!(settle(&mut sites).deadline(), Some(200));
    sites[1].step(expire_at(50), 4);
    assert_eq!(settle(&mut sites).deadline(), Some(50));
    sites[0].step(PERSIST, 5);
    sites[2].step(expire_at(u64::MAX), 6);
    assert_eq!(settle(&mut sites).deadline(), None);
}

#[test]
fn write_to_an_expired_or_emptied_value_starts_without_a_deadline() {
    let [mut a, ..] = sites();
    a.step(expire_at(100), 2);
    a.write(Increment(1), 100);
    assert_eq!(
        (a.read(500), a.cell().deadline()),
        ((Some(1), vec![]), None)
    );

    let [mut a, ..] = Site::<Records>::three();
    a.write(Add(1), 1);
    a.step(expire_at(100), 2);
    a.write(Remove(1), 3);
    assert!(Records::has_remains(&a.cell()) && Records::is_deleted(&a.cell()));
    a.write(Add(2), 4);
    assert_eq!(a.read(500), (None, vec![2]));
}

#[test]
fn write_before_a_missed_deadline_expires_even_if_it_arrives_after_the_removal() {
    for is_removed_first in [false, true] {
        let mut sites = sites();
        sites[0].step(expire_at(100), 2);
        sites[1].write(Increment(1), 99);
        sites[1].write(Add(2), 99);
        if is_removed_first {
            sites[0].expire(100);
        }
        settle(&mut sites);
        assert_eq!(sites[2].read(100), (None, vec![]));
    }
}

#[test]
fn write_after_a_missed_deadline_keeps_only_the_unobserved_events_of_its_writer() {
    let mut sites = sites();
    sites[1].write(Add(2), 2);
    send(&mut sites, 1, 0);
    sites[0].step(expire_at(100), 3);
    sites[2].write(Add(3), 50);
    sites[1].write(Add(4), 50);
    sites[1].write(Increment(5), 100);
    settle(&mut sites);
    assert_eq!(sites[2].read(100), (Some(5), vec![4]));
    sites[2].expire(100);
    let cell = settle(&mut sites);
    assert_eq!(
        (value(&cell.store), cell.deadline()),
        ((Some(5), vec![4]), None)
    );
}

#[test]
fn removal_after_a_missed_deadline_saves_nothing() {
    let mut sites = sites();
    sites[0].step(expire_at(100), 2);
    sites[1].write(Add(2), 50);
    sites[1].write(Remove(1), 150);
    settle(&mut sites);
    assert_eq!(sites[2].read(150), (None, vec![]));
}

#[test]
fn unstamped_writes_leave_the_bare_store_and_expire_despite_a_later_write() {
    let mut sites = Site::<Records>::three();
    sites[1].change(|cell| assert!(Expiring::write_unstamped(cell, 1, |s| Add(1).apply(s))));
    let cell = settle(&mut sites);
    assert!(cell.lifetime.is_bottom() && cell.dots().eq(cell.store.dots()));
    assert_eq!(live_digest(&cell), live_digest(&cell.store));
    assert_eq!(cell.is_visible(), cell.store.is_visible());
    sites[0].step(expire_at(100), 2);
    sites[1].write(Add(2), 150);
    settle(&mut sites);
    assert_eq!(sites[2].read(150), (None, vec![2]));
}

#[test]
fn write_concurrent_with_delete_survives_alone_without_a_deadline() {
    let mut sites = sites();
    sites[0].step(expire_at(100), 2);
    settle(&mut sites);
    sites[1].step(DELETE, 3);
    sites[0].write(Increment(1), 3);
    settle(&mut sites);
    assert_eq!(sites[2].read(500), (Some(1), vec![]));
}

#[test]
fn forget_empties_an_expired_record_and_spares_a_concurrent_write() {
    let mut sites = sites();
    sites[0].step(expire_at(100), 2);
    sites[0].change(Records::forget);
    assert_eq!(sites[0].read(99), (Some(10), vec![1]));
    sites[0].expire(100);
    assert!(Records::has_remains(&settle(&mut sites)));
    sites[1].change(Records::forget);
    assert_eq!(sites[1].0.map().entry_count(), 0);
    sites[0].write(Increment(1), 101);
    settle(&mut sites);
    assert_eq!(sites[2].read(500), (Some(1), vec![]));
}

#[test]
fn query_reads_the_deadline_and_applies_no_write() {
    let [a, ..] = sites();
    let operation = Operation::from_iter([DELETE, Step::Ttl]);
    let replies = Reply::decode(&Records::query(&a.cell(), &operation, 5));
    assert_eq!(
        replies,
        Ok(vec![Reply::Changed(false), Reply::Ttl(Ttl::Persistent)])
    );
    assert_eq!(operation.mode(), Mode::AfterRead);
    assert_eq!(Operation::<RecordWrite>::from(Step::Ttl).mode(), Mode::Read);
    assert!(Records::is_removal(&operation) && Records::is_removal(&PERSIST.into()));
}

#[derive(Debug, Clone)]
enum Action {
    Write,
    ExpireIn(u64),
    Persist,
    Delete,
    Expire,
    SendTo(usize),
}

fn actions() -> impl Strategy<Value = Vec<(usize, Action)>> {
    let action = prop_oneof![
        6 => Just(Action::Write),
        3 => (1..8_u64).prop_map(Action::ExpireIn),
        1 => Just(Action::Persist),
        1 => Just(Action::Delete),
        2 => Just(Action::Expire),
        6 => (0..3_usize).prop_map(Action::SendTo),
    ];
    proptest::collection::vec((0..3_usize, action), 1..30)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(300))]

    /// A write at the time `t` adds the member `t` and increments by `2^t`.
    #[test]
    fn expiry_agrees_with_reads_and_never_removes_a_later_write(actions in actions()) {
        let mut sites = Site::<Records>::three();
        // The writes that no delete has seen, and that no deadline follows.
        let mut safe = BTreeSet::new();
        let mut last_deadline = 0;
        for (now, (at, action)) in (1_u64..).zip(actions) {
            let (mut count, mut members) = sites[at].read(now);
            match action {
                Action::Write => {
                    let steps = [Add(now), Increment(1 << now)].map(Step::Apply);
                    sites[at].execute(&steps.into_iter().collect(), now);
                    count = Some(count.unwrap_or(0) + (1 << now));
                    members.push(now);
                    safe.extend((now >= last_deadline).then_some(now));
                }
                Action::ExpireIn(delay) => {
                    if sites[at].step(expire_at(now + delay), now) == Reply::Changed(true) {
                        last_deadline = last_deadline.max(now + delay);
                        safe.clear();
                    }
                }
                Action::Persist => _ = sites[at].step(PERSIST, now),
                Action::Delete => {
                    sites[at].step(DELETE, now);
                    safe.retain(|time| !members.contains(time));
                    count = None;
                    members = vec![];
                }
                Action::Expire => sites[at].expire(now),
                Action::SendTo(to) => send(&mut sites, at, to),
            }
            prop_assert_eq!(sites[at].read(now), (count, members));
        }
        settle(&mut sites);
        let (count, members) = sites[0].read(100);
        for time in safe {
            prop_assert!(members.contains(&time) && count.is_some_and(|c| c >> time & 1 == 1));
        }
        sites[1].expire(100);
        prop_assert_eq!(value(&settle(&mut sites).store), (count, members));
    }
}

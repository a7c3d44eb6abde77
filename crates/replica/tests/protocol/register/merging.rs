//! Concurrent writes, amendments and expiry on several replicas.

use crdt::Timestamp;
use crdt::causal::Cell;
use proptest::collection::vec;
use proptest::prelude::*;
use replica::Policy;
use replica::api::Verdict;
use replica::policies::register::{Expiry, Register, RegisterCell, RegisterWrite, Step};

use crate::register::{Event, Site, steps};

type Change = dyn Fn(&mut Site) -> Event;

/// Two replicas that hold "old", with the timestamp 5 and the deadline 100.
fn pair() -> (Site, Site) {
    let mut a = Site::new(1);
    let mut b = Site::new(2);
    b.receive(&a.write(Step::put("old", Expiry::At(100)), 5));
    (a, b)
}

/// Returns the result of two concurrent events, which must not depend on their replicas.
fn race(one: impl Fn(&mut Site) -> Event, other: impl Fn(&mut Site) -> Event) -> RegisterCell {
    let merge = |mut a: Site, mut b: Site| {
        let events = (one(&mut a), other(&mut b));
        a.receive(&events.1);
        b.receive(&events.0);
        assert_eq!(a.cell(), b.cell());
        a.cell()
    };
    let (a, b) = pair();
    let (c, d) = pair();
    let cell = merge(a, b);
    let swapped = merge(d, c);
    let contents = |cell: &RegisterCell| (cell.value().cloned(), cell.deadline_ms());
    assert_eq!(contents(&cell), contents(&swapped));
    cell
}

fn amend(expiry: Expiry) -> impl Fn(&mut Site) -> Event {
    move |site| site.write(Step::expire(expiry), 50)
}

fn expire(site: &mut Site) -> Event {
    site.expire(50, 100).unwrap()
}

#[test]
fn amendment_keeps_the_timestamp_and_raises_the_revision() {
    let (mut site, _) = pair();
    for (revision, deadline) in [(1, 200), (2, 10)] {
        let event = amend(Expiry::At(deadline))(&mut site);
        let cell = site.cell();
        assert_eq!((cell.dot(), cell.revision()), (Some(event.dot), revision));
        assert_eq!(cell.timestamp(), Some(Timestamp(5)));
        assert_eq!(Register::deadline(&cell), Some(deadline));
    }
}

#[test]
fn latest_of_concurrent_deadlines_wins() {
    let deadline = |a, b| race(amend(a), amend(b)).deadline_ms();
    assert_eq!(deadline(Expiry::At(10), Expiry::At(20)), Some(20));
    assert_eq!(deadline(Expiry::At(u64::MAX), Expiry::Never), None);
}

#[test]
fn next_put_or_delete_wins_over_amendment_and_expiry() {
    let extend = amend(Expiry::At(200));
    let cut_short = amend(Expiry::At(0));
    let changes: [&Change; 3] = [&extend, &cut_short, &expire];
    for change in changes {
        let cell = race(change, |site| site.write(RegisterWrite::put("z"), 6));
        assert_eq!(
            (cell.value(), cell.deadline_ms()),
            (Some(&"z".into()), None)
        );
        let cell = race(change, |site| site.write(RegisterWrite::delete(), 6));
        assert_eq!(cell.tombstone(), Some(Timestamp(6)));
    }
}

#[test]
fn expiry_wins_over_amendments_and_is_purged_by_its_creation_time() {
    let cell = race(expire, amend(Expiry::Never));
    assert_eq!(Register::time_of(&cell), Some(Timestamp(6)));
    assert_eq!(cell.tombstone(), Some(Timestamp(50)));
    let (mut site, _) = pair();
    assert!(site.expire(50, 99).is_none(), "before the deadline");
    let _expiry = site.expire(2, 100).unwrap();
    assert_eq!(site.cell().tombstone(), Some(Timestamp(6)));
}

#[test]
fn value_with_the_last_timestamp_expires() {
    let (mut a, mut b) = pair();
    let put = a.write(Step::put("v", Expiry::At(100)), u64::MAX);
    b.receive(&put);
    b.receive(&expire(&mut a));
    assert_eq!(b.cell().tombstone(), Some(Timestamp(u64::MAX)));
}

#[test]
fn amendment_and_expiry_represent_only_the_put_that_they_derive_from() {
    let (mut a, mut b) = pair();
    let loser = a.write(RegisterWrite::put("loser"), 6).dot;
    let winner = b.write(RegisterWrite::put("winner"), 7);
    a.receive(&winner);
    let extend = amend(Expiry::At(100));
    let changes: [(&Change, _); 2] = [(&extend, 7), (&expire, 8)];
    for (change, time) in changes {
        let own = change(&mut a).dot;
        let verdict = |dot| Register::verdict(Some(&a.cell()), dot);
        assert_eq!(verdict(loser), Verdict::Lost(Some(Timestamp(time))));
        assert_eq!(verdict(winner.dot), Verdict::Holds(winner.dot));
        assert_eq!(verdict(own), Verdict::Holds(own));
    }
    assert_eq!(Register::verdict(None, loser), Verdict::Lost(None));
}

#[derive(Debug, Clone)]
enum Action {
    Execute(RegisterWrite),
    Expire,
    Deliver(prop::sample::Index),
    Pull(usize),
}

fn action() -> impl Strategy<Value = Action> {
    prop_oneof![
        4 => steps().prop_map(Action::Execute),
        1 => Just(Action::Expire),
        2 => any::<prop::sample::Index>().prop_map(Action::Deliver),
        2 => (0..3_usize).prop_map(Action::Pull),
    ]
}

proptest! {
    /// Timestamps often tie, and clocks disagree. No event may be lost to mutual removal.
    #[test]
    fn replicas_converge_in_any_order_of_delivery(
        history in vec((0..3_usize, action(), 1..5_u64, 0..8_u64), 1..24),
    ) {
        let mut sites = [1, 2, 3].map(Site::new);
        let mut events: Vec<Event> = Vec::new();
        for (at, action, time, now) in history {
            match action {
                Action::Execute(write) => events.extend(sites[at].execute(&write, time, now).0),
                Action::Expire => events.extend(sites[at].expire(time, now + 10)),
                Action::Deliver(_) if events.is_empty() => {}
                Action::Deliver(index) => sites[at].receive(index.get(&events)),
                Action::Pull(from) => {
                    let listing = sites[from].0.list_known(0);
                    sites[at].0.join(&listing).unwrap();
                }
            }
            prop_assert_eq!(sites[at].cell().validate(), Ok(()));
        }
        let mut observer = Site::new(4);
        events.iter().for_each(|event| observer.receive(event));
        prop_assert_eq!(observer.cell().dot().is_some(), !events.is_empty());
        for site in &mut sites {
            events.iter().rev().for_each(|event| site.receive(event));
            prop_assert_eq!(site.cell(), observer.cell());
            prop_assert_eq!(site.0.check_invariants(), Ok(()));
        }
    }
}

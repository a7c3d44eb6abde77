//! A counter that has counted very far is one run of events, wherever it lies: in a map, nested, or beside
//! another store. Whatever counted the events out one by one would not end within the life of a test. Nor would what
//! goes through all that there is for each of very many things.

use core::cmp::Ordering;
use crdt::causal::{CausalContext, Dot, DotRange, DotStore, IdentityReused, JoinError};
use crdt::counter::ResettableCounter;
use crdt::lattice::Difference;
use crdt::map::LwwMap;
use crdt::store::{Budget, CausalMap, Cut, Interval, Knowledge, Listing, MapReplica};
use crdt::{
    AddWinsSet, Causal, CausalReplica, Edit, Lattice, MvCell, ObjectId, OrMap, ReplicaId, Timestamp,
};
use serde::Serialize;
use serde::de::DeserializeOwned;

/// How far the counter has counted.
const FAR: u64 = 1_000_000_000_000;

const WRITER: ReplicaId = ReplicaId(1);
const BUDGET: Budget = Budget {
    events: 10,
    bytes: 1_000,
};

type Replica = MapReplica<u8, ResettableCounter>;

fn run(first: u64, last: u64) -> DotRange {
    DotRange {
        replica: WRITER,
        first,
        last,
    }
}

fn far() -> ResettableCounter {
    serde_json::from_value(serde_json::json!([
        {"replica": 1, "first": 1, "last": FAR, "amount": 1}
    ]))
    .expect("a run is a counter")
}

fn known(range: DotRange) -> Knowledge<u8> {
    let base: CausalContext = [range].into_iter().collect();
    let json = serde_json::json!({"base": base, "exceptions": []});
    serde_json::from_value(json).expect("a base is knowledge")
}

/// A replica of a map in which one counter has counted far; its log is trimmed.
fn counted(id: ReplicaId) -> Replica {
    Replica::restore(id, [(7, far())], known(run(1, FAR)), []).expect("the parts agree")
}

fn value(replica: &Replica) -> Option<i128> {
    replica.map().get(&7).map(ResettableCounter::value)
}

fn add(replica: &mut Replica, amount: i64) -> Listing<u8, ResettableCounter> {
    let written = replica.edit(7, None, |counter| {
        counter.add(amount);
        true
    });
    written.expect("an increment changes the cell").listing
}

fn reset(replica: &mut Replica) -> Listing<u8, ResettableCounter> {
    let written = replica.edit(7, None, |counter| {
        counter.reset();
        true
    });
    written.expect("a reset is an event of a map").listing
}

#[test]
fn a_map_answers_and_joins_by_runs() -> Result<(), IdentityReused> {
    let mut a = counted(WRITER);
    let mut b = counted(ReplicaId(2));
    let before = b.knowledge().clone();
    let more = add(&mut a, 1);
    assert_eq!(value(&a), Some(i128::from(FAR) + 1));
    let delta = a.delta_since(&before, BUDGET, |_, _| 1);
    let delta = delta.expect("the log names the last event");
    assert!(delta.complete);
    for listing in &delta.listings {
        b.join(listing)?;
    }
    assert!(!b.join(&more)?.knowledge_grew);
    assert_eq!(a.map(), b.map());
    // A reset that has seen all but the last increment, and one that has seen that too.
    let early = reset(&mut counted(ReplicaId(3)));
    let all = reset(&mut counted(ReplicaId(4)));
    a.join(&early)?;
    assert_eq!(value(&a), Some(1));
    a.join(&all)?;
    assert_eq!(value(&a), Some(1));
    let rest = reset(&mut a);
    b.join(&rest)?;
    assert_eq!((value(&a), value(&b)), (None, None));
    Ok(())
}

#[test]
fn a_full_transfer_lists_the_run() -> Result<(), IdentityReused> {
    let from = counted(WRITER);
    let mut to = Replica::new(ReplicaId(2));
    assert!(from.delta_since(to.knowledge(), BUDGET, |_, _| 1).is_err());
    let mut next = Some(Cut::BelowAll);
    while let Some(cut) = next {
        let chunk = from.transfer_chunk(&cut, BUDGET, |_, _| 1);
        for listing in &chunk.listings {
            to.join(listing)?;
        }
        next = chunk.next;
    }
    assert_eq!(from.map(), to.map());
    let used = to.memory_use(|_, _| 0);
    assert_eq!((used.live, used.ranges), (1, 1));
    Ok(())
}

#[test]
fn maps_compare_and_tell_differences_by_runs() {
    let full = counted(WRITER);
    let mut late = counted(WRITER);
    let _reset = reset(&mut late);
    let full = full.map().clone();
    let late = late.map().clone();
    assert!(full < late && late.difference(&full) <= late);
    let mut joined = full.clone();
    joined.join(&late.difference(&full));
    assert_eq!(joined, late);
    let mut empty = CausalMap::default();
    assert!(empty < full && empty.join(&full.difference(&empty)));
    assert_eq!(empty, full);
    assert_eq!(full.difference(&late), CausalMap::default());
}

/// What a closed writer has left includes the run, where it is known beyond the base.
#[test]
fn a_writer_is_closed_by_runs() -> Result<(), IdentityReused> {
    let mut replica = Replica::new(ReplicaId(2));
    let listing = counted(WRITER).list_key(7);
    replica.join(&listing)?;
    assert!(replica.knowledge().exceptions().next().is_some());
    assert!(replica.close(WRITER));
    let left: CausalContext = [run(1, FAR)].into_iter().collect();
    assert!(replica.closed().lost_of(&left).is_empty());
    let beyond: CausalContext = [run(FAR + 1, FAR + 1)].into_iter().collect();
    assert_eq!(replica.closed().lost_of(&beyond), beyond);
    assert_eq!(value(&replica), Some(i128::from(FAR)));
    Ok(())
}

type Nested = OrMap<u8, (ResettableCounter, OrMap<u8, ResettableCounter>)>;

#[test]
fn nested_stores_find_events_by_runs() {
    let json = |counter: &ResettableCounter| {
        serde_json::json!({
            "store": [[7, [[], [[1, counter]]]]],
            "context": [[1, [format!("1-{FAR}")]]],
        })
    };
    let state: Causal<Nested> = serde_json::from_value(json(&far())).expect("a state");
    assert!(state.is_live(Dot::new(WRITER, FAR)) && !state.is_live(Dot::new(WRITER, FAR + 1)));
    let used = state.memory_use(|_| 0);
    assert_eq!(u64::try_from(used.live), Ok(FAR));
    assert!(
        used.bytes < 1_000,
        "a run takes no more than its ends: {used:?}"
    );
    let mut other = CausalReplica::<Nested>::new(ObjectId(1), ReplicaId(2));
    assert_eq!(other.join(&state), Ok(true));
    let _removed = other.change(|map| map.remove(&7));
    assert_eq!(state.clone().join_checked(other.state()), Ok(true));
    // The same events in the other part: two writers use one identity.
    let across = serde_json::json!({
        "store": [[7, [far(), []]]],
        "context": [[1, [format!("1-{FAR}")]]],
    });
    let across: Causal<Nested> = serde_json::from_value(across).expect("a state");
    let error = state
        .clone()
        .join_checked(&across)
        .expect_err("one dot in two places");
    assert_eq!(error.dot, Dot::new(WRITER, 1));
}

/// So many that looking at each for each takes minutes.
const VERY_MANY: u32 = 300_000;

/// What is read from the bytes of something of the same shape.
fn decoded<T: DeserializeOwned>(shape: &impl Serialize) -> Result<T, postcard::Error> {
    postcard::from_bytes(&postcard::to_stdvec(shape).expect("it encodes"))
}

/// Every second event from `first` on.
fn every_second(first: u64) -> impl Iterator<Item = Dot> {
    (0..u64::from(VERY_MANY)).map(move |n| Dot::new(WRITER, first + 2 * n))
}

fn written(dot: Dot) -> MvCell<u8> {
    let mut cell = MvCell::default();
    cell.write(dot, 7);
    cell
}

#[test]
#[ignore = "slow without optimisation: tests/full runs it"]
fn the_entries_of_a_map_do_not_go_through_all_gaps_of_its_knowledge() {
    type Map = CausalMap<u32, MvCell<u8>>;
    let entries: Vec<_> = (0..VERY_MANY).zip(every_second(2).map(written)).collect();
    let known: CausalContext = every_second(2).collect();
    let nowhere: [(Interval<u32>, CausalContext); 0] = [];
    let map: Map = decoded(&(entries, (known, nowhere.as_slice()))).expect("live events are known");
    assert_eq!(map.partial_cmp(&map), Some(Ordering::Equal));
    assert_eq!(map.difference(&map), Map::default());
}

#[test]
#[ignore = "slow without optimisation: tests/full runs it"]
fn exceptions_do_not_go_through_the_base_or_each_other() {
    type Exceptions = Vec<(Interval<u32>, CausalContext)>;
    let base: CausalContext = every_second(1).collect();
    let mut beyond: Vec<Dot> = every_second(2).collect();
    beyond.reverse();
    let exceptions = (0..VERY_MANY).zip(beyond);
    let exceptions: Exceptions = exceptions
        .map(|(key, dot)| (Interval::of_key(&key), [dot].into_iter().collect()))
        .collect();
    let knowledge: Knowledge<u32> = decoded(&(&base, exceptions)).expect("they are in normal form");
    assert_eq!(knowledge.exception_count(), VERY_MANY as usize);

    // All of them know what the first does: that belongs into the base.
    let between = |start, end| Interval::new(start, end).expect("it is not empty");
    let first = (between(Cut::BelowAll, Cut::Before(0)), base);
    let others = (0..VERY_MANY).map(|key| {
        let end = match key + 1 {
            VERY_MANY => Cut::AboveAll,
            next => Cut::Before(next),
        };
        let known = run(1, FAR + u64::from(key));
        (
            between(Cut::Before(key), end),
            [known].into_iter().collect(),
        )
    });
    let exceptions: Exceptions = core::iter::once(first).chain(others).collect();
    let refused = decoded::<Knowledge<u32>>(&(CausalContext::default(), exceptions));
    assert!(refused.is_err());
}

/// On the wire a live add takes the bytes of its element.
#[test]
fn the_adds_of_one_element_do_not_go_through_each_other() {
    let adds = vec![7_u8; VERY_MANY as usize];
    let known: CausalContext = [run(1, VERY_MANY.into())].into_iter().collect();
    let state: Causal<AddWinsSet<u8>> =
        decoded(&([(WRITER, [(0_u64, adds)].as_slice())].as_slice(), known)).expect("a state");
    let mut replica = CausalReplica::resume(
        ObjectId(1),
        WRITER,
        state,
        crdt::causal::Frontier::default(),
    )
    .expect("few events");
    assert_eq!((replica.len(), replica.iter().count()), (1, 1));
    let _delta = replica.change(|set| set.add(7));
    assert_eq!((replica.len(), replica.dots().count()), (1, 1));
}

#[test]
#[ignore = "slow without optimisation: tests/full runs it"]
fn a_record_under_a_key_is_not_gone_through_for_each_change_of_it() {
    type Record = (AddWinsSet<u32>, MvCell<u32>);
    let mut replica = CausalReplica::<OrMap<u8, Record>>::new(ObjectId(1), WRITER);
    let _delta = replica.change(|map| map.update(7, |record| record.first().extend(0..VERY_MANY)));
    for n in 0..VERY_MANY {
        let _delta = replica.change(|map| map.update(7, |record| record.second().set(n)));
    }
    let (elements, last) = replica.get(&7).expect("it was written");
    assert_eq!(elements.len(), VERY_MANY as usize);
    assert!(last.values().eq([&(VERY_MANY - 1)]));
}

/// What is new in a small delta is found by looking for what it names, the second time too.
#[test]
#[ignore = "slow without optimisation: tests/full runs it"]
fn the_news_of_small_deltas_do_not_go_through_the_state() -> Result<(), IdentityReused> {
    type Record = (AddWinsSet<u32>, OrMap<u32, MvCell<u32>>);
    const KEYS: u32 = VERY_MANY / 4;
    let [mut a, mut b] =
        [WRITER, ReplicaId(2)].map(|id| CausalReplica::<Record>::new(ObjectId(1), id));
    let write = |record: &mut Edit<'_, Record>, key, value| {
        record.first().add(key);
        record.second().update(key, |cell| cell.set(value));
    };
    b.join(&a.change(|record| (0..KEYS).for_each(|key| write(record, key, 1))))?;
    let mut c = LwwMap::default();
    let mut d = LwwMap::default();
    c.extend((0..KEYS).map(|key| (key, 1, Timestamp(1))));
    d.join(&c);
    for key in 0..KEYS {
        let delta = a.change(|record| write(record, key, 2));
        assert_eq!(b.join_news(&delta)?, delta);
        assert_eq!(b.join_news(&delta)?, Causal::default());
        let delta = c.insert(key, 2, Timestamp(2));
        assert_eq!(d.join_news(&delta), delta);
        assert_eq!(d.join_news(&delta), LwwMap::default());
    }
    assert!(a.state() == b.state() && c == d);
    Ok(())
}

/// What was replaced here is live nowhere: one look at all entries tells it of all listed keys.
#[test]
#[ignore = "slow without optimisation: tests/full runs it"]
fn a_closer_look_at_a_listing_goes_through_the_map_once() -> Result<(), JoinError> {
    const KEYS: u32 = VERY_MANY / 4;
    let [mut a, mut b] = [WRITER, ReplicaId(2)].map(MapReplica::<u32, MvCell<u8>>::new);
    for key in 0..KEYS {
        let _written = a.write(key, |cell, dot| cell.write(dot, 1));
    }
    let events = usize::MAX;
    let bytes = usize::MAX;
    let all = a.transfer_chunk(&Cut::BelowAll, Budget { events, bytes }, |_, _| 1);
    for listing in &all.listings {
        b.join(listing)?;
    }
    for key in 0..KEYS {
        let _written = b.write(key, |cell, dot| cell.write(dot, 2));
    }
    let _forgotten = b.log_mut().trim_to(0);
    for listing in &all.listings {
        assert!(b.join_checked(listing)?.changed.is_empty());
    }
    Ok(())
}

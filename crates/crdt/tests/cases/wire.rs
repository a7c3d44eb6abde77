//! What travels: round trips, canonical bytes, golden bytes, and hostile input.

mod hostile;

use crdt::causal::{CausalContext, Dot, DotRange, ReadContextError, VersionVector};
use crdt::clock::{HybridClock, LamportClock};
use crdt::lattice::{MapOf, Max, SetUnion};
use crdt::register::{LwwRegister, PutError, TooManySiblings};
use crdt::set::TwoPhaseSet;
use crdt::store::{
    Budget, CausalMap, Claim, Cut, Interval, IntervalListing, KeyListing, Knowledge, Listing,
    LwwCell, LwwEntry, MapReplica, OwnerView, Promise, Promises,
};
use crdt::{AddWinsSet, Causal, CausalReplica, MvCell, ObjectId, ReplicaId, Timestamp};
use crdt_model::{Key, Kind, Lww, Mv, Script, World, copy_of};
use proptest::prelude::*;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde::de::value::{Error as ValueError, SeqDeserializer};
use std::fmt::Debug;

type Cell = LwwCell<u8>;
type Siblings = MvCell<u8>;

/// An announced length that no input can back up: 2^60 elements.
const HUGE: u64 = 1 << 60;

fn bytes<T: Serialize>(value: &T) -> Vec<u8> {
    postcard::to_stdvec(value).expect("values encode")
}

fn hex<T: Serialize>(value: &T) -> String {
    let digits = bytes(value);
    digits.iter().map(|byte| format!("{byte:02x}")).collect()
}

#[track_caller]
fn round_trip<T: Serialize + DeserializeOwned + PartialEq + Debug>(value: &T) {
    let decoded: T = postcard::from_bytes(&bytes(value)).expect("bytes decode");
    assert_eq!(decoded, *value, "postcard");
    let json = serde_json::to_string(value).expect("values encode");
    let decoded: T = serde_json::from_str(&json).expect("text decodes");
    assert_eq!(decoded, *value, "JSON: {json}");
}

fn dot(replica: u64, counter: u64) -> Dot {
    Dot::new(ReplicaId(replica), counter)
}

fn context(dots: &[(u64, u64)]) -> CausalContext {
    dots.iter().map(|&(r, c)| dot(r, c)).collect()
}

fn put(key: Key, time: u64, value: u8) -> (MapReplica<Key, Cell>, Listing<Key, Cell>) {
    let mut replica = MapReplica::new(ReplicaId(1));
    let written = replica.write(key, |cell: &mut Cell, dot| {
        let timestamp = Timestamp(time);
        let value = Some(value);
        cell.write(LwwEntry {
            dot,
            timestamp,
            value,
        });
    });
    (replica, written.listing)
}

/// Every public type that has no invariants of its own, or whose states need no map.
#[test]
fn small_values_come_back_as_they_went() {
    round_trip(&ReplicaId(u64::MAX));
    round_trip(&dot(3, 7));
    round_trip(&Timestamp(u64::MAX));
    round_trip(&LamportClock::starting_after(Timestamp(9)));
    let mut clock = HybridClock::new(7, 60_000).expect("a valid slot");
    clock.resume(Timestamp(u64::MAX / 3));
    round_trip(&clock);
    round_trip(
        &[(ReplicaId(1), 2), (ReplicaId(5), u64::MAX)]
            .into_iter()
            .collect::<VersionVector>(),
    );
    let mut all = context(&[(1, 1), (1, 3), (9, u64::MAX)]);
    round_trip(&all);
    all.insert_range(DotRange {
        replica: ReplicaId(2),
        first: 1,
        last: u64::MAX,
    });
    round_trip(&all);
    round_trip(&LwwEntry {
        dot: dot(1, 1),
        timestamp: Timestamp(4),
        value: Some("v".to_owned()),
    });
    for cut in [
        Cut::BelowAll,
        Cut::Before(4_u8),
        Cut::After(4),
        Cut::AboveAll,
    ] {
        round_trip(&cut);
    }
    round_trip(&Interval::of_key(&7_u8));
    round_trip(&Interval::<u8>::all());
    round_trip(&Claim::Itself);
    let mut view = OwnerView::default();
    view.record(0, ReplicaId(1));
    view.record(0, ReplicaId(8));
    view.record(3, ReplicaId(2));
    round_trip(&view);
    let promise = Promise {
        time: Timestamp(7),
        counter: 2,
    };
    round_trip(&promise);
    let mut promises = Promises::default();
    promises.record(ReplicaId(4), promise);
    round_trip(&promises);
}

/// Why a put was refused is for the client that made it.
#[test]
fn refused_puts_come_back_as_they_went() {
    let unseen = Box::new(context(&[(1, 1), (1, 3)]));
    let [read, here] = [1, 2].map(ObjectId);
    for refused in [
        ReadContextError::WrongObject { read, here },
        ReadContextError::TooOld { unseen },
    ] {
        round_trip(&refused);
        round_trip(&PutError::from(refused));
    }
    round_trip(&PutError::from(TooManySiblings { limit: 10 }));
}

#[test]
fn lists_are_decoded_only_if_they_ascend() {
    let map = |keys: [u8; 2]| {
        let entries = keys.map(|key| (key, Max::of(key)));
        postcard::from_bytes::<MapOf<u8, Max<u8>>>(&bytes(&entries.to_vec()))
    };
    assert!(map([1, 2]).is_ok());
    assert!(map([1, 1]).is_err() && map([2, 1]).is_err());
    let refused = serde_json::from_str::<SetUnion<u8>>("3").expect_err("a number is no set");
    assert!(refused.to_string().contains("expected a list"), "{refused}");
}

/// A run of events of one writer takes a byte for each value, and no other. What was written without runs is read.
#[test]
fn elements_that_were_added_one_after_the_other_are_a_run() {
    let set = |elements: &[u8]| {
        let mut replica = CausalReplica::<AddWinsSet<u8>>::new(ObjectId(1), ReplicaId(1));
        let _delta = replica.change(|set| set.extend(elements.iter().copied()));
        let _delta = replica.change(|set| set.remove(&0));
        replica.state().store().clone()
    };
    assert_eq!(
        hex(&set(&[7, 8])),
        "01010201070108",
        "short ones are not worth it"
    );
    assert_eq!(
        hex(&set(&[7, 8, 9, 6])),
        "0101010004".to_owned() + "07080906"
    );
    // The first event went with its element.
    let cut = set(&[0, 1, 2, 3, 4]);
    assert_eq!(hex(&cut), "0101020201".to_owned() + "0003020304");
    for set in [set(&[7, 8, 9, 6]), cut] {
        round_trip(&set);
    }
    let old = [1, 1, 4, 1, 7, 1, 8, 1, 9, 1, 6];
    assert_eq!(
        postcard::from_bytes::<AddWinsSet<u8>>(&old),
        Ok(set(&[7, 8, 9, 6]))
    );
    for (bytes, why) in [
        ([1, 1, 1, 0, 0], "empty run"),
        ([1, 1, 0, 0, 0], "no events"),
    ] {
        assert!(
            postcard::from_bytes::<AddWinsSet<u8>>(&bytes).is_err(),
            "{why}"
        );
    }
    let text = r#"[[1, [[0, [7]]]]]"#;
    let refused = serde_json::from_str::<AddWinsSet<u8>>(text).expect_err("a counter of zero");
    assert!(refused.to_string().contains("zero"), "{refused}");
}

/// JSON has one `null`: what it stands for is told by where it is, and by nothing else.
#[test]
fn json_tells_a_value_that_is_null_from_none() {
    fn entries<V: Serialize + DeserializeOwned + PartialEq + Debug>(values: [V; 2], json: &str) {
        let [text, value] = values;
        let entry = |value| LwwEntry {
            dot: dot(1, 1),
            timestamp: Timestamp(5),
            value,
        };
        let live = entry(Some(value));
        assert_eq!(serde_json::to_string(&live).expect("it encodes"), json);
        [live, entry(None), entry(Some(text))]
            .iter()
            .for_each(round_trip);
    }
    let live = r#"{"dot":{"replica":1,"counter":1},"timestamp":5,"value":null}"#;
    entries([(), ()], live);
    entries([Some(7), None], live);
    let any: LwwEntry<serde_json::Value> = serde_json::from_str(live).expect("it decodes");
    assert_eq!(any.value, Some(serde_json::Value::Null));

    // Where no value can be `null`, it was a tombstone, which now has no value.
    let old: LwwEntry<u8> = serde_json::from_str(live).expect("an earlier version wrote it");
    assert_eq!(old.value, None);
    let now = serde_json::to_string(&old).expect("it encodes");
    assert_eq!(now, live.replace(r#","value":null"#, ""));

    let unwritten = LwwRegister::<u8>::default();
    let mut written = unwritten.clone();
    let _delta = written.delete(Timestamp(5));
    [None, Some(unwritten.clone()), Some(written)]
        .iter()
        .for_each(round_trip);
    let old: LwwRegister<u8> = serde_json::from_str("null").expect("an earlier version wrote it");
    assert_eq!(old, unwritten);
    for part in [r#"{"timestamp":5}"#, r#"{"value":"none"}"#] {
        let refused = serde_json::from_str::<LwwRegister<u8>>(part).expect_err("a part of a write");
        assert!(refused.to_string().contains("missing field"), "{refused}");
    }
}

fn states_of_a_run<K: Kind>(script: &[u8]) -> Vec<MapReplica<Key, K::Cell>> {
    let script = Script::from_bytes(script);
    let mut world = World::<K>::new(&script.setup);
    for op in &script.ops {
        world.step(op).expect("the suite of histories checks this");
    }
    let all = (0..world.replicas()).map(|position| copy_of(world.replica(position)));
    all.collect()
}

fn round_trips_of<K: Kind>(replicas: &[MapReplica<Key, K::Cell>]) {
    let budget = Budget {
        events: 2,
        bytes: 100,
    };
    for replica in replicas {
        round_trip(replica.map());
        round_trip(replica.knowledge());
        replica
            .map()
            .entries()
            .for_each(|(_, cell)| round_trip(cell));
        let delta = replica.delta_since(&Knowledge::default(), budget, |_, _| 1);
        let mut listings = delta.map(|d| d.listings).unwrap_or_default();
        listings.push(replica.list_key(10));
        let chunk = replica.transfer_chunk(&Cut::BelowAll, budget, |_, _| 1);
        listings.extend(chunk.listings);
        for listing in &listings {
            round_trip(listing);
            match listing {
                Listing::Key(key) => round_trip(key),
                Listing::Interval(interval) => round_trip(interval),
            }
        }
    }
}

/// Two routes to one state: all that the replicas of a run know, joined forwards and backwards, and once
/// more by listings alone.
fn equal_bytes_by_any_route<K: Kind>(replicas: &[MapReplica<Key, K::Cell>]) {
    use crdt::Lattice as _;
    let mut forwards = CausalMap::<Key, K::Cell>::default();
    replicas.iter().for_each(|r| {
        forwards.join(r.map());
    });
    let mut backwards = CausalMap::default();
    replicas.iter().rev().for_each(|r| {
        backwards.join(r.map());
    });
    let mut listed = MapReplica::<Key, K::Cell>::new(ReplicaId(99));
    for replica in replicas {
        let budget = Budget {
            events: 1,
            bytes: usize::MAX,
        };
        let mut from = Some(Cut::BelowAll);
        while let Some(start) = from {
            let chunk = replica.transfer_chunk(&start, budget, |_, _| 1);
            for listing in &chunk.listings {
                listed.join(listing).expect("identities are unique");
            }
            from = chunk.next;
        }
    }
    assert_eq!(forwards, backwards);
    assert_eq!(forwards, *listed.map());
    assert_eq!(bytes(&forwards), bytes(&backwards));
    assert_eq!(bytes(&forwards), bytes(listed.map()));
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]

    /// Whatever a run reaches survives postcard and JSON.
    #[test]
    fn states_of_a_run_come_back_as_they_went(script in prop::collection::vec(any::<u8>(), 0..300)) {
        round_trips_of::<Lww>(&states_of_a_run::<Lww>(&script));
        round_trips_of::<Mv>(&states_of_a_run::<Mv>(&script));
    }

    /// Equal states have equal bytes, whatever the route.
    #[test]
    fn equal_states_have_equal_bytes(script in prop::collection::vec(any::<u8>(), 0..300)) {
        equal_bytes_by_any_route::<Lww>(&states_of_a_run::<Lww>(&script));
        equal_bytes_by_any_route::<Mv>(&states_of_a_run::<Mv>(&script));
    }

    /// Any bytes decode to an error or to a value that encodes to something that decodes to it.
    #[test]
    fn arbitrary_bytes_never_panic(input in prop::collection::vec(any::<u8>(), 0..64)) {
        crdt_model::join_decoded(&input);
        if let Ok(context) = postcard::from_bytes::<CausalContext>(&input) {
            round_trip(&context);
        }
        if let Ok(vector) = postcard::from_bytes::<VersionVector>(&input) {
            round_trip(&vector);
        }
    }

    /// A listing with one byte changed is refused, or is a listing that can be joined.
    #[test]
    fn listings_with_a_flipped_byte_never_panic(
        script in prop::collection::vec(any::<u8>(), 0..200), at in any::<usize>(), flip in 1_u8..,
    ) {
        for replica in states_of_a_run::<Mv>(&script) {
            let mut input = vec![1];
            input.extend(bytes(&replica.list_key(10)));
            let at = 1 + at % (input.len() - 1);
            input[at] ^= flip;
            crdt_model::join_decoded(&input);
        }
    }
}

/// Golden bytes: what has once travelled must be read by later versions. A change here is a change of the
/// format.
#[test]
fn golden_bytes_of_contexts_listings_and_maps() {
    let gaps = context(&[(1, 1), (1, 2), (1, 3), (1, 5), (7, 4), (300, 1_000)]);
    assert_eq!(hex(&gaps), "0301020002010006010300a50201e70700");
    // Replicas with the bits of an incarnation are far from zero, and near each other.
    let incarnations = [(5 << 32) | 1, (5 << 32) | 2, (5 << 32) | 3].map(|r| (r, 1));
    assert_eq!(bytes(&context(&incarnations)).len(), 1 + 5 + 3 * 3 + 2);
    let vector: VersionVector = [(ReplicaId(1), 3), (ReplicaId(300), 1_000)]
        .into_iter()
        .collect();
    assert_eq!(hex(&vector), "020103ab02e807");
    let text = serde_json::to_string(&vector).expect("values encode");
    assert_eq!(text, "[[1,3],[300,1000]]");
    let (replica, listing) = put(10, 500, 7);
    assert_eq!(hex(&listing), "000a010101f403010700010101");
    assert_eq!(hex(replica.map()), "010a010101f4030107010101000000");
    let mut siblings = MapReplica::<Key, Siblings>::new(ReplicaId(2));
    let _unsent = siblings.write(10, |cell, dot| cell.write(dot, 1));
    let second = siblings.write(10, |cell, dot| cell.write(dot, 2));
    assert_eq!(hex(&second.listing), "000a01020202010102010001010202");
    let removed = siblings.write(10, |cell, _| cell.clear());
    assert_eq!(hex(&removed.listing), "000a00010102010002010203");
    let mut exceptional = MapReplica::<Key, Siblings>::new(ReplicaId(3));
    let joined = exceptional.join(&second.listing);
    assert!(joined.is_ok());
    assert_eq!(
        hex(exceptional.map()),
        "010a01020202010201010001010a020a0102010000"
    );
    let budget = Budget {
        events: 1,
        bytes: 1,
    };
    let chunk = exceptional.transfer_chunk(&Cut::Before(10), budget, |_, _| 1);
    let chunk: Vec<String> = chunk.listings.iter().map(hex).collect();
    assert_eq!(chunk, ["01010a020a010a010202020102010001"]);
    let view_and_promises = {
        let mut view = OwnerView::default();
        let mut promises = Promises::default();
        view.record(0, ReplicaId(1));
        view.record(0, ReplicaId(11));
        promises.record(
            ReplicaId(11),
            Promise {
                time: Timestamp(300),
                counter: 2,
            },
        );
        (view, promises)
    };
    assert_eq!(hex(&view_and_promises), "010002010b010bac0202");
}

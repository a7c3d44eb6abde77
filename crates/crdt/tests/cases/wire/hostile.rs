//! What a hostile peer can encode, and why it is refused.

use super::*;

/// The shapes of what travels, without their checks: what a hostile peer can encode.
mod unchecked {
    use super::{CausalContext, Claim, Cut, Dot, Key};
    use serde::Serialize;

    #[derive(Clone)]
    pub(super) struct Siblings(pub(super) Vec<(Dot, u8)>);

    impl Serialize for Siblings {
        fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
            if serializer.is_human_readable() {
                return self.0.serialize(serializer);
            }
            let coded = coded(self.0.iter().map(|(dot, _)| *dot));
            serializer.collect_seq(coded.zip(self.0.iter().map(|(_, value)| *value)))
        }
    }

    /// Each dot as the gap to the one before.
    fn coded(dots: impl Iterator<Item = Dot>) -> impl Iterator<Item = (u64, u64)> {
        let mut replica = 0_u64;
        let mut counter = 0_u64;
        dots.map(move |dot| {
            let gap = dot.replica.0.wrapping_sub(replica);
            let before = if gap == 0 { counter } else { 0 };
            replica = dot.replica.0;
            counter = dot.counter;
            (gap, counter.wrapping_sub(before))
        })
    }

    fn covered<S: serde::Serializer>(dots: &[Dot], serializer: S) -> Result<S::Ok, S::Error> {
        if serializer.is_human_readable() {
            dots.serialize(serializer)
        } else {
            serializer.collect_seq(coded(dots.iter().copied()))
        }
    }

    /// Gap and length of each range, by replica.
    pub(super) struct Ranges(pub(super) Vec<(u64, Vec<(u64, u64)>)>);

    impl Serialize for Ranges {
        fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
            if serializer.is_human_readable() {
                return self.0.serialize(serializer);
            }
            let mut before = 0_u64;
            serializer.collect_seq(self.0.iter().map(|(replica, ranges)| {
                let gap = replica.wrapping_sub(before);
                before = *replica;
                (gap, ranges)
            }))
        }
    }

    #[derive(Serialize)]
    pub(super) struct Interval {
        pub(super) start: Cut<Key>,
        pub(super) end: Cut<Key>,
    }

    #[derive(Serialize)]
    pub(super) struct KeyListing<C> {
        pub(super) key: Key,
        pub(super) cell: C,
        pub(super) claim: Claim,
        #[serde(serialize_with = "covered")]
        pub(super) covered: Vec<Dot>,
    }

    #[derive(Serialize)]
    pub(super) struct IntervalListing<C> {
        pub(super) interval: Interval,
        pub(super) cells: Vec<(Key, C)>,
        pub(super) known: CausalContext,
    }

    #[derive(Serialize)]
    pub(super) struct Knowledge {
        pub(super) base: CausalContext,
        pub(super) exceptions: Vec<(Interval, CausalContext)>,
    }

    #[derive(Serialize)]
    pub(super) struct Map<C> {
        pub(super) entries: Vec<(Key, C)>,
        pub(super) knowledge: Knowledge,
    }
}

const BEFORE_ALL: Cut<Key> = Cut::BelowAll;
const BEHIND_ALL: Cut<Key> = Cut::AboveAll;

const fn interval(start: Cut<Key>, end: Cut<Key>) -> unchecked::Interval {
    unchecked::Interval { start, end }
}

/// Siblings as they travel: in binary, each dot as the gap to the one before.
fn siblings(dots: &[(u64, u64)]) -> unchecked::Siblings {
    unchecked::Siblings(dots.iter().map(|&(r, c)| (dot(r, c), 7)).collect())
}

/// A last-writer-wins cell as it travels.
fn live(counter: u64) -> Option<LwwEntry<u8>> {
    Some(LwwEntry {
        dot: dot(1, counter),
        timestamp: Timestamp(1),
        value: Some(7),
    })
}

/// A context as it travels.
fn ranges(replicas: &[(u64, &[(u64, u64)])]) -> unchecked::Ranges {
    let replicas = replicas.iter().map(|(r, pairs)| (*r, pairs.to_vec()));
    unchecked::Ranges(replicas.collect())
}

/// A version vector as it travels.
fn counters(pairs: &[(u64, u64)]) -> Vec<(u64, u64)> {
    pairs.to_vec()
}

fn claim(dots: &[(u64, u64)]) -> Claim {
    Claim::Context(std::sync::Arc::new(context(dots)))
}

fn map<C>(entries: Vec<(Key, C)>, base: &[(u64, u64)]) -> unchecked::Map<C> {
    let knowledge = unchecked::Knowledge {
        base: context(base),
        exceptions: Vec::new(),
    };
    unchecked::Map { entries, knowledge }
}

/// The shapes above are those that travel: otherwise the refusals below would prove nothing.
#[test]
fn the_unchecked_shapes_decode_where_they_keep_the_rules() {
    let two = [(1, 1), (2, 1)];
    let listing = unchecked::KeyListing {
        key: 10,
        cell: siblings(&two),
        claim: claim(&two),
        covered: vec![dot(2, 1)],
    };
    accepted::<KeyListing<Key, Siblings>>(&listing);
    let itself = unchecked::KeyListing {
        key: 10,
        cell: live(1),
        claim: Claim::Itself,
        covered: vec![dot(1, 1)],
    };
    accepted::<KeyListing<Key, Cell>>(&itself);
    let all = unchecked::IntervalListing {
        interval: interval(BEFORE_ALL, BEHIND_ALL),
        cells: vec![(10, live(1))],
        known: context(&[(1, 1)]),
    };
    accepted::<IntervalListing<Key, Cell>>(&all);
    accepted::<CausalMap<Key, Siblings>>(&map(vec![(10, siblings(&two))], &two));
    accepted::<Siblings>(&siblings(&two));
    let exceptions = vec![
        (interval(BEFORE_ALL, Cut::After(10)), context(&[(2, 1)])),
        (interval(Cut::After(10), Cut::After(20)), context(&[(3, 1)])),
    ];
    let base = context(&[(1, 1)]);
    accepted::<Knowledge<Key>>(&unchecked::Knowledge { base, exceptions });
    accepted::<CausalContext>(&ranges(&[(1, &[(0, 0), (1, 0)])]));
    accepted::<CausalContext>(&ranges(&[(0, &[(0, 0)]), (u64::MAX, &[(1, 0)])]));
    accepted::<VersionVector>(&counters(&[(1, 1), (2, 5)]));
}

#[track_caller]
fn accepted<T: DeserializeOwned + Debug>(shape: &impl Serialize) {
    let text = serde_json::to_string(shape).expect("shapes encode");
    let _: T = serde_json::from_str(&text).expect("a shape that keeps the rules");
    let _: T = postcard::from_bytes(&bytes(shape)).expect("a shape that keeps the rules");
}

/// Refused in JSON for the reason given, and in postcard (whose errors carry no text).
#[track_caller]
fn refused<T: DeserializeOwned + Debug>(shape: &impl Serialize, why: &str) {
    let text = serde_json::to_string(shape).expect("shapes encode");
    let error = serde_json::from_str::<T>(&text).expect_err(&text);
    assert!(
        error.to_string().contains(why),
        "{text} is refused for: {error}"
    );
    let decoded = postcard::from_bytes::<T>(&bytes(shape));
    assert!(decoded.is_err(), "{text} decodes as {decoded:?}");
}

/// Refused in postcard, but sorted in JSON.
#[track_caller]
fn unsorted<T: DeserializeOwned + Debug>(shape: &impl Serialize) {
    assert!(postcard::from_bytes::<T>(&bytes(shape)).is_err());
    serde_json::from_value::<T>(serde_json::json!(shape)).expect("text may have any order");
}

/// Contexts and vectors: unsorted, overlapping or touching ranges, counters that overflow or are zero.
#[test]
fn hostile_contexts_are_refused() {
    let one: &[(u64, u64)] = &[(0, 0)];
    refused::<CausalContext>(&ranges(&[(2, one), (1, one)]), "ascending");
    refused::<CausalContext>(&ranges(&[(1, one), (1, one)]), "ascending");
    refused::<CausalContext>(&ranges(&[(1, &[(0, 3), (0, 0)])]), "touch");
    refused::<CausalContext>(&ranges(&[(1, &[])]), "empty");
    let beyond: [&[(u64, u64)]; 5] = [
        &[(u64::MAX, 0)],
        &[(0, u64::MAX)],
        &[(u64::MAX - 1, 1)],
        &[(0, 5), (u64::MAX - 6, 0)],
        &[(u64::MAX, u64::MAX)],
    ];
    for beyond in beyond {
        refused::<CausalContext>(&ranges(&[(1, beyond)]), "too large");
    }
    // Nothing up to the last counter is refused.
    accepted::<CausalContext>(&ranges(&[(1, &[(u64::MAX - 1, 0)])]));
    accepted::<CausalContext>(&ranges(&[(1, &[(0, u64::MAX - 1)])]));
    // Compact formats count replicas from one to the next: neither a gap of zero nor an overflow.
    unsorted::<VersionVector>(&counters(&[(u64::MAX, 1), (1, 1)]));
    unsorted::<VersionVector>(&counters(&[(1, 1), (0, 2)]));
    assert!(serde_json::from_str::<VersionVector>("[[2,1],[2,1]]").is_err());
    refused::<VersionVector>(&counters(&[(1, 0)]), "zero");
}

/// Cells: duplicate or unsorted siblings, and dots that name no event.
#[test]
fn hostile_cells_are_refused() {
    let twice = siblings(&[(1, 1), (1, 1)]);
    let unsorted = siblings(&[(2, 1), (1, 1)]);
    let zero = siblings(&[(1, 0)]);
    for (cell, why) in [
        (twice, "ascending"),
        (unsorted, "ascending"),
        (zero, "zero"),
    ] {
        refused::<Siblings>(&cell, why);
        refused::<CausalMap<Key, Siblings>>(&map(vec![(10, cell.clone())], &[(1, 1), (2, 1)]), why);
        let key = 10;
        let claim = claim(&[(1, 1), (2, 1)]);
        let covered = Vec::new();
        let listing = unchecked::KeyListing {
            key,
            cell,
            claim,
            covered,
        };
        refused::<KeyListing<Key, Siblings>>(&listing, why);
    }
    refused::<CausalMap<Key, Cell>>(&map(vec![(10, live(0))], &[(1, 1)]), "zero");
}

/// An object whose store does not look at its dots must not hold one that no context can name.
#[test]
fn objects_with_a_live_dot_of_counter_zero_are_refused() {
    #[derive(Serialize)]
    struct Object<S> {
        store: S,
        context: CausalContext,
    }
    let [zero, one] = [0, 1].map(|counter| Object {
        store: live(counter),
        context: context(&[(1, 1)]),
    });
    refused::<Causal<Cell>>(&zero, "zero");
    assert!(postcard::from_bytes::<Causal<Cell>>(&bytes(&one)).is_ok());
}

/// Listings of one key: knowledge must hold the live and the covered dots, and only a cell that proves
/// itself may do without.
#[test]
fn hostile_listings_of_a_key_are_refused() {
    let listing = |cell: &[(u64, u64)], claim, covered| unchecked::KeyListing {
        key: 10,
        cell: siblings(cell),
        claim,
        covered,
    };
    let mv = |claim, covered| listing(&[(1, 1)], claim, covered);
    type Mv = KeyListing<Key, Siblings>;
    refused::<Mv>(&mv(claim(&[(1, 2)]), vec![]), "live dot");
    refused::<Mv>(&mv(claim(&[(1, 1)]), vec![dot(2, 1)]), "covered dot");
    refused::<Mv>(&mv(claim(&[(1, 1)]), vec![dot(1, 0)]), "zero");
    let one = dot(1, 1);
    let two = dot(1, 2);
    refused::<Mv>(&mv(claim(&[(1, 1), (1, 2)]), vec![two, one]), "ascending");
    refused::<Mv>(&mv(claim(&[(1, 1)]), vec![one, one]), "ascending");
    refused::<Mv>(&mv(Claim::Itself, vec![]), "cannot be merged without one");
    refused::<Mv>(
        &listing(&[(1, 1), (2, 1)], Claim::Itself, vec![]),
        "cannot be merged without one",
    );
    refused::<Mv>(
        &listing(&[], Claim::Itself, vec![]),
        "cannot be merged without one",
    );
    let absent = unchecked::KeyListing {
        key: 10,
        cell: None::<LwwEntry<u8>>,
        claim: Claim::Itself,
        covered: vec![one],
    };
    refused::<KeyListing<Key, Cell>>(&absent, "cannot be merged without one");
}

/// Listings of an interval: keys inside it, in order, none empty, live dots known, and an interval at all.
#[test]
fn hostile_listings_of_an_interval_are_refused() {
    type Mv = IntervalListing<Key, Siblings>;
    let one = || siblings(&[(1, 1)]);
    let known = || context(&[(1, 1), (1, 2)]);
    let listing = |start, end, cells, known| unchecked::IntervalListing {
        interval: interval(start, end),
        cells,
        known,
    };
    let in_all = |cells, known| listing(BEFORE_ALL, BEHIND_ALL, cells, known);
    refused::<Mv>(&in_all(vec![(10, one())], context(&[(1, 2)])), "live dot");
    refused::<Mv>(
        &in_all(vec![(20, one()), (10, siblings(&[(1, 2)]))], known()),
        "ascending",
    );
    refused::<Mv>(
        &in_all(vec![(10, one()), (10, one())], known()),
        "ascending",
    );
    refused::<Mv>(&in_all(vec![(10, siblings(&[]))], known()), "empty");
    for key in [10, 20] {
        let outside = listing(Cut::After(10), Cut::Before(20), vec![(key, one())], known());
        refused::<Mv>(&outside, "key outside that range");
    }
    for (start, end) in [
        (Cut::After(10), Cut::After(10)),
        (Cut::Before(20), Cut::After(10)),
        (BEHIND_ALL, BEFORE_ALL),
    ] {
        refused::<Mv>(&listing(start, end, vec![], known()), "empty or reversed");
    }
}

/// Maps: I1, no dot live twice, keys in order, no empty cells.
#[test]
fn hostile_maps_are_refused() {
    type Map = CausalMap<Key, Siblings>;
    let one = || siblings(&[(1, 1)]);
    refused::<Map>(&map(vec![(10, one())], &[(1, 2)]), "live dot");
    refused::<Map>(
        &map(vec![(10, one()), (20, one())], &[(1, 1)]),
        "have the same dot",
    );
    let two = siblings(&[(2, 1)]);
    unsorted::<Map>(&map(
        vec![(20, one()), (10, two.clone())],
        &[(1, 1), (2, 1)],
    ));
    refused::<Map>(
        &map(vec![(10, one()), (10, two)], &[(1, 1), (2, 1)]),
        "ascending",
    );
    refused::<Map>(&map(vec![(10, siblings(&[]))], &[(1, 1)]), "empty");
}

/// Knowledge: exceptions in order and in normal form, beyond the base, and not known of every key.
#[test]
fn hostile_exceptions_are_refused() {
    let exception = |start, end, dots: &[(u64, u64)]| (interval(start, end), context(dots));
    let low = |dots| exception(BEFORE_ALL, Cut::After(10), dots);
    let high = |dots| exception(Cut::After(10), BEHIND_ALL, dots);
    let why = "not in normal form";
    for (exceptions, why) in [
        (vec![low(&[])], why),
        (vec![low(&[(1, 1)])], why),
        (
            vec![
                low(&[(2, 1)]),
                exception(Cut::After(10), Cut::After(20), &[(2, 1)]),
            ],
            why,
        ),
        (vec![low(&[(2, 1)]), high(&[(2, 1), (3, 1)])], why),
        (vec![exception(BEFORE_ALL, BEHIND_ALL, &[(2, 1)])], why),
        (vec![low(&[(2, 1)]), low(&[(3, 1)])], "ascending"),
        (vec![high(&[(2, 1)]), low(&[(3, 1)])], "ascending"),
        (
            vec![
                low(&[(2, 1)]),
                exception(Cut::Before(10), BEHIND_ALL, &[(3, 1)]),
            ],
            "ascending",
        ),
        (
            vec![exception(Cut::After(10), Cut::Before(10), &[(2, 1)])],
            "reversed",
        ),
    ] {
        let base = context(&[(1, 1)]);
        refused::<Knowledge<Key>>(&unchecked::Knowledge { base, exceptions }, why);
    }
}

/// Decodes the first bytes of a value, followed by a length that the input does not back up.
#[track_caller]
fn announced<T: DeserializeOwned + Debug>(start: &[u8]) {
    let mut input = start.to_vec();
    input.extend(bytes(&HUGE));
    input.extend([1; 40]);
    let decoded = postcard::from_bytes::<T>(&input);
    assert!(decoded.is_err(), "{input:02x?} decodes as {decoded:?}");
}

/// A length of 2^60 costs an error, not memory: nothing here could be allocated.
#[test]
fn huge_announced_lengths_are_refused() {
    announced::<VersionVector>(&[]);
    announced::<CausalContext>(&[]);
    announced::<CausalContext>(&[1, 1]);
    announced::<Siblings>(&[]);
    announced::<OwnerView>(&[]);
    announced::<OwnerView>(&[1, 0]);
    announced::<Promises>(&[]);
    announced::<Knowledge<Key>>(&[]);
    announced::<Knowledge<Key>>(&[0]);
    announced::<CausalMap<Key, Siblings>>(&[]);
    announced::<CausalMap<Key, Siblings>>(&[1, 10]);
    // A key listing: the key, the cell, a claim, the covered dots.
    announced::<KeyListing<Key, Siblings>>(&[10]);
    announced::<KeyListing<Key, Siblings>>(&[10, 0, 1]);
    announced::<KeyListing<Key, Siblings>>(&[10, 0, 1, 0]);
    // An interval listing: two cuts, the cells, what is known.
    announced::<IntervalListing<Key, Siblings>>(&[0, 3]);
    announced::<IntervalListing<Key, Siblings>>(&[0, 3, 0]);
    announced::<Listing<Key, Siblings>>(&[1, 0, 3]);
}

/// What takes no bytes can be announced without end, and the input backs it up. No two are the same, so there is one.
#[test]
fn huge_announced_lengths_of_nothing_are_refused() {
    announced::<SetUnion<()>>(&[]);
    announced::<TwoPhaseSet<()>>(&[]);
    announced::<TwoPhaseSet<()>>(&[0]);
    announced::<MapOf<(), Max<()>>>(&[]);
    round_trip(&SetUnion::from_iter([()]));
}

/// Elements that announce a huge number of themselves, and are none.
struct Boast;

impl Iterator for Boast {
    type Item = u8;

    fn next(&mut self) -> Option<u8> {
        None
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        let announced = usize::try_from(HUGE).unwrap_or(usize::MAX);
        (announced, Some(announced))
    }
}

/// No decoder reserves what a format announces, even where the format believes its input: a decoder that
/// did would fail here, for want of memory, on an empty list.
#[test]
fn decoders_do_not_believe_announced_lengths() {
    fn decode<T: DeserializeOwned>() -> Result<T, ValueError> {
        T::deserialize(SeqDeserializer::new(Boast))
    }
    assert_eq!(decode::<VersionVector>(), Ok(VersionVector::default()));
    assert_eq!(decode::<CausalContext>(), Ok(CausalContext::default()));
    assert_eq!(decode::<Siblings>(), Ok(Siblings::default()));
}

/// Valid listings can still contradict each other about the key of an event, if a peer lies; joining them
/// is harmless, and so must be every answer that is given afterwards.
#[test]
fn listings_that_contradict_each_other_cannot_make_an_answer_panic() {
    let listing = |key, dots: &[(u64, u64)], known: &[(u64, u64)], covered: &[(u64, u64)]| {
        let shape = unchecked::KeyListing {
            key,
            cell: siblings(dots),
            claim: claim(known),
            covered: covered.iter().map(|&(r, c)| dot(r, c)).collect(),
        };
        let decoded: KeyListing<Key, Siblings> =
            postcard::from_bytes(&bytes(&shape)).expect("each listing keeps the rules");
        Listing::Key(decoded)
    };
    let mut replica = MapReplica::<Key, Siblings>::new(ReplicaId(1));
    let contradicting = [
        listing(20, &[(2, 1)], &[(2, 1)], &[]),
        // The same event, said to have touched another key.
        listing(10, &[], &[(2, 1)], &[(2, 1)]),
        listing(20, &[(2, 1), (3, 1)], &[(2, 1), (3, 1)], &[(3, 1)]),
    ];
    for listing in &contradicting {
        replica.join(listing).expect("they name other writers");
    }
    let budget = Budget {
        events: 10,
        bytes: 10,
    };
    let answer = replica.delta_since(&Knowledge::default(), budget, |_, _| 1);
    let answer = answer.expect("the log names all events");
    let mut peer = MapReplica::<Key, Siblings>::new(ReplicaId(4));
    for listing in &answer.listings {
        peer.join(listing).expect("they name other writers");
    }
    assert_eq!(peer.check_invariants(), Ok(()));
}

/// A position without an incarnation says nothing, and would be a second way to encode the same view.
#[test]
fn views_with_an_empty_position_are_refused() {
    refused::<OwnerView>(&EmptyPosition::default(), "empty");
}

#[test]
fn number_in_place_of_a_map_is_refused_with_the_name_of_the_map() {
    let error = serde_json::from_str::<OwnerView>(r#"{"positions":7}"#);
    let error = error.expect_err("a number").to_string();
    assert!(
        error.contains("expected a map: positions of an owner view"),
        "{error}"
    );
}

/// An owner view as it travels.
#[derive(Serialize)]
struct EmptyPosition {
    positions: std::collections::BTreeMap<u32, Vec<ReplicaId>>,
}

impl Default for EmptyPosition {
    fn default() -> Self {
        let positions = [(0, Vec::new())].into();
        Self { positions }
    }
}

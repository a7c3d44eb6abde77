//! Types as applications have them: with real timestamps, keys, capacities and many fields.

use crdt::Lattice;
use crdt::laws::{Action, Event, Harness, Sample};
use std::collections::{BTreeMap, BTreeSet};

/// A time and a value.
type Register = (u64, u8);

/// A register that stores `stored(time)`, and whose merge compares `compared(time)`.
fn register(stored: fn(u64) -> u64, compared: fn(u64) -> u64) -> Harness<Register, u8> {
    let merge = move |mine: &mut Register, theirs: &Register| {
        if (compared(theirs.0), theirs.1) > (compared(mine.0), mine.1) {
            *mine = *theirs;
        }
    };
    Harness::new(
        |_| (0, 0),
        merge,
        move |register, event| merge(register, &(stored(event.time().0), event.op)),
    )
}

const NARROWINGS: [fn(u64) -> u64; 3] = [
    |time| time as f64 as u64,
    |time| (time as u32).into(),
    |time| (time as i32).max(0) as u64,
];

#[test]
fn merge_that_narrows_its_timestamps_is_found_and_replayed() {
    assert_eq!(register(|time| time, |time| time).check(), Ok(()));
    for narrow in &NARROWINGS[..2] {
        let harness = || register(|time| time, *narrow);
        let report = harness().check().expect_err("two times tie").to_string();
        assert!(report.contains("with times of 60 bits"), "{report}");
        assert!(harness().hostile_clocks().check().is_err());
        // The value 1 is written at the first, the second and the third reading of a clock.
        let writes = [(1, 1), (2, 0), (2, 1), (3, 0), (3, 0), (3, 1)];
        let writes = writes.map(|(at, op)| Action::Change { at, op });
        assert!(harness().replay(3, writes).is_err());
    }
}

#[test]
fn merge_that_narrows_its_timestamps_is_found_in_a_hash_map() {
    #[expect(clippy::disallowed_types, reason = "users have hash maps")]
    type Map = std::collections::HashMap<u8, Register>;
    let merge = |mine: &mut Map, theirs: &Map| {
        for (key, theirs) in theirs {
            let mine = mine.entry(*key).or_default();
            if (theirs.0 as u32, theirs.1) > (mine.0 as u32, mine.1) {
                *mine = *theirs;
            }
        }
    };
    let write = |map: &mut Map, event: &Event<u8>| {
        map.extend((0..5).map(|key| (key, (event.time().0, event.op))));
    };
    assert!(Harness::new(|_| Map::new(), merge, write).check().is_err());
}

#[test]
fn correct_merge_passes_although_its_operations_narrow_or_overflow_their_times() {
    let overflows: [fn(u64) -> u64; 2] = [|time| time * 1_000, |time| time << 16];
    for stored in NARROWINGS.into_iter().chain(overflows) {
        let harness = Harness::<Register, u8>::new(
            |_| (0, 0),
            |mine, theirs| *mine = *theirs.max(mine),
            move |register, event| *register = (stored(event.time().0), event.op),
        );
        assert_eq!(harness.large_runs(0).check(), Ok(()));
    }
}

#[test]
fn correct_type_passes_although_it_loops_over_its_times_or_its_model_scales_them() {
    let merge = |mine: &mut Register, theirs: &Register| *mine = *theirs.max(mine);
    let counting = Harness::<Register, u8>::new(
        |_| (0, 0),
        merge,
        |register, event| *register = (vec![0_u64; event.time().0 as usize].len() as u64 * 2, 0),
    );
    assert_eq!(counting.large_runs(0).check(), Ok(()));
    let scaled =
        register(|time| time, |time| time).invariant("in range", |it| it.0 * 1_000 < 1 << 40);
    assert_eq!(scaled.large_runs(0).check(), Ok(()));
}

#[test]
fn report_of_an_invariant_shows_a_long_state() {
    let harness = Harness::<[u64; 60], u8>::new(|_| [1_000; 60], |_, _| (), |_, _| ());
    let violation = harness.invariant("never", |_| false).check();
    let report = violation.expect_err("it never holds").to_string();
    assert!(report.contains("1000]\n"), "{report}");
}

#[test]
fn wrong_top_fifty_is_found_under_a_key_in_either_position() {
    type Tops = BTreeMap<u8, BTreeSet<u16>>;
    fn harness<Op: Sample + std::fmt::Debug + Copy + 'static>(
        limit: usize,
        parts: fn(Op) -> (u8, u16),
    ) -> Harness<Tops, Op> {
        let add = |top: &mut BTreeSet<u16>, score| {
            top.insert(score);
            if top.len() > 50 {
                top.pop_first();
            }
        };
        let merge = move |mine: &mut Tops, theirs: &Tops| {
            for (key, scores) in theirs {
                let top = mine.entry(*key).or_default();
                if top.len() < limit {
                    scores.iter().for_each(|score| add(top, *score));
                }
            }
        };
        Harness::new(
            |_| Tops::new(),
            merge,
            move |tops, event| {
                let (key, score) = parts(event.op);
                add(tops.entry(key).or_default(), score);
            },
        )
    }
    assert_eq!(harness(51, |op| op).check(), Ok(()));
    assert!(harness(50, |op| op).check().is_err());
    assert!(harness(50, |(score, key)| (key, score)).check().is_err());
}

#[test]
fn join_that_denies_a_change_is_found() {
    #[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd)]
    struct Highest(u8);

    impl Lattice for Highest {
        fn join(&mut self, other: &Self) -> bool {
            self.0 = self.0.max(other.0);
            self.0 < other.0
        }
    }

    let harness = Harness::<Highest, u8>::for_lattice(|it, event| it.0 = it.0.max(event.op));
    let violation = harness.check().expect_err("the result is wrong");
    assert_eq!(violation.law, "join says whether it grew");
}

#[test]
fn summary_names_an_ineffective_operation_inside_another() {
    #[derive(Debug, Sample)]
    enum Op {
        Add(u8),
        Look(Option<char>),
    }
    #[derive(Debug, Sample)]
    struct Keyed {
        key: String,
        op: Op,
    }
    type Set = BTreeSet<(String, Option<u8>)>;
    fn ineffective<O: Sample + std::fmt::Debug + 'static>(
        parts: fn(&O) -> (&String, &Op),
    ) -> Vec<String> {
        let apply = move |set: &mut Set, event: &Event<O>| match parts(&event.op) {
            (key, Op::Add(element)) => _ = set.insert((key.clone(), Some(*element))),
            // As with `entry(key).or_default()`.
            (key, Op::Look(_what)) if set.iter().any(|(held, _)| held == key) => {}
            (key, Op::Look(_)) => _ = set.insert((key.clone(), None)),
        };
        let harness = Harness::new(|_| Set::new(), |a, b| a.extend(b.clone()), apply);
        let summary = harness.large_runs(0).summary().expect("a correct set");
        summary.ineffective_operations
    }
    assert_eq!(ineffective::<(String, Op)>(|(key, op)| (key, op)), ["Look"]);
    assert_eq!(
        ineffective::<Keyed>(|it| (&it.key, &it.op)),
        ["Keyed(Look)"]
    );
}

/// A set whose operation panics above `capacity` elements, and whose merge does above `merged`.
fn bounded_set(capacity: usize, merged: usize) -> Harness<BTreeSet<u16>, u16> {
    Harness::new(
        |_| BTreeSet::new(),
        move |set, other| {
            set.extend(other);
            assert!(set.len() <= merged, "too many to merge");
        },
        move |set, event| {
            assert!(set.len() < capacity, "the set is full");
            set.insert(event.op);
        },
    )
}

#[test]
fn operation_that_panics_only_in_a_large_run_ends_that_run() {
    let summary = bounded_set(64, usize::MAX).summary();
    let summary = summary.expect("a correct set");
    assert!(summary.runs_ended_by_a_panic > 0, "{summary}");
    assert!(summary.to_string().contains("a panic of an operation"));

    let violation = bounded_set(2, usize::MAX).check().expect_err("a small run");
    assert!(violation.law.contains("does not panic"), "{violation}");
}

#[test]
fn other_failure_of_a_large_run_names_the_option() {
    let violation = bounded_set(usize::MAX, 64).check();
    let report = violation.expect_err("the merge panics").to_string();
    assert!(report.contains("large_runs"), "{report}");
}

#[test]
fn report_of_a_wide_struct_names_the_field_that_differs() {
    #[derive(Debug, Clone, Default, PartialEq)]
    struct Profile {
        names_of_the_owner: [BTreeSet<String>; 8],
        times_of_each_visit: [Option<u64>; 8],
        settings_by_device: BTreeMap<&'static str, (u8, String)>,
        counts_of_each_kind: [u32; 8],
    }
    let merge = |mine: &mut Profile, theirs: &Profile| {
        for (device, theirs) in &theirs.settings_by_device {
            let mine = mine.settings_by_device.entry(device).or_default();
            if theirs.0 > mine.0 {
                mine.clone_from(theirs);
            }
        }
    };
    let write = |profile: &mut Profile, event: &Event<String>| {
        let setting = profile.settings_by_device.entry("a}, b: (").or_default();
        *setting = (setting.0 + 1, event.op.clone());
    };
    let violation = Harness::new(|_| Profile::default(), merge, write).check();
    let report = violation.expect_err("a tie is not broken").to_string();
    assert!(report.lines().all(|line| line.len() < 170), "{report}");
    let place = "differ, in .settings_by_device:\n  a = {\"a}, b: (\": (1, ";
    assert!(report.contains(place), "{report}");
}

//! The law kit on documents with such fields.

use crdt::causal::{CausalContext, Digest, Stability, VersionVector};
use crdt::lattice::persistent::{PersistentMap, PersistentSet};
use crdt::lattice::{LexicographicPair, MapOf, Max, Min, Pair};
use crdt::laws::{Choices, SampleEdit, Script, check, check_document, check_document_script};
use crdt::map::LwwMap;
use crdt::register::{LwwRegister, MvCell, MvRegister};
use crdt::set::{LwwSet, TwoPhaseSet};
use crdt::store::{CausalMap, Closed, Knowledge, LwwCell, OwnerView, Promises};
use crdt::{GSet, Lattice, PnCounter, ReplicaId};
use std::collections::BTreeMap;

use super::*;
use crate::samples::{check_seeded, check_values};

#[test]
fn fields_in_every_container_obey_the_laws_of_documents() {
    let check = |script| Ok(check_document_script::<Party>(&script)?);
    check_values([1, 2_000], &Script::strategy(0..=30), &check);
}

#[test]
fn every_lattice_works_as_a_field() {
    #[derive(Debug, Clone, Default, PartialEq, Eq, Lattice, Sample, Serialize, Deserialize)]
    struct All {
        counts: Pair<PnCounter, VersionVector>,
        extremes: Pair<Max<u64>, Min<String>>,
        sets: Pair<TwoPhaseSet<u8>, LwwSet<u8>>,
        timed: Pair<LwwRegister<String>, LwwMap<u8, String>>,
        nested: MapOf<u8, LexicographicPair<u8, Option<GSet<u8>>>>,
        clocks: Pair<MvRegister<u8>, CausalContext>,
        persistent: PersistentMap<(u8, u8), PersistentSet<u8>>,
        causal: Pair<Causal<MvCell<u8>>, Pair<Digest, Stability>>,
        maps: Pair<CausalMap<u8, MvCell<u8>>, CausalMap<u8, LwwCell<u8>>>,
        store: Pair<Pair<Closed, Knowledge<u8>>, Pair<OwnerView, Promises>>,
    }
    for steps in 0..6 {
        let changes = (0..steps).map(|n| crdt::laws::Step::change(n, steps, n));
        check_document_script::<Merged<All>>(&Script::new(3, changes)).unwrap();
    }
}

thread_local! {
    /// Selects the bug of `Wrong`. A type parameter would compile the law kit once per bug.
    static BUG: std::cell::Cell<u8> = const { std::cell::Cell::new(0) };
}

/// A number whose merge has the bug with the number `BUG`.
#[derive(Debug, Default, PartialEq, Sample, Serialize, Deserialize)]
struct Wrong(u8, u8);

impl Merge for Wrong {
    fn merge(&mut self, other: &Self) {
        match BUG.get() {
            0 => {}
            1 => *self = Self(other.0, other.1),
            2 if (other.0, *self == Self(0, 0)) > (self.0, false) => *self = Self(other.0, other.1),
            3 => *self = Self(self.0.wrapping_add(other.0), self.1.max(other.1)),
            _ => {}
        }
    }
}

#[test]
fn wrong_merge_is_reported_with_its_field() {
    #[derive(Crdt)]
    struct Game<T: Merge> {
        best: OrMap<u8, Merged<T>>,
    }
    let in_struct: fn() -> _ = check::<Game<Wrong>>;
    let in_document: fn() -> _ = check_document::<OrMap<u8, Merged<Wrong>>>;
    for (bug, run, law, field) in [
        (0, in_struct, "commutativity", "\"/best/"),
        (1, in_struct, "commutativity", "\"/best/"),
        (2, in_struct, "commutativity", "\"/best/"),
        (3, in_struct, "idempotence", "\"/best/"),
        (2, in_document, "commutativity", "\"/"),
    ] {
        BUG.set(bug);
        let violation = run().unwrap_err();
        assert_eq!(violation.law, law, "{violation}");
        assert!(
            violation
                .states
                .contains(&format!("`Merged` field at {field}")),
            "{violation}"
        );
    }
}

#[test]
fn type_with_unique_tags_is_tested_through_its_operations() {
    /// Each actor appends to its own log, so the longer of two logs starts with the shorter.
    #[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
    struct Logs(BTreeMap<ReplicaId, Vec<u8>>);

    impl Merge for Logs {
        fn merge(&mut self, other: &Self) {
            for (actor, theirs) in &other.0 {
                let mine = self.0.entry(*actor).or_default();
                assert!(
                    mine.iter().zip(theirs).all(|(a, b)| a == b),
                    "an ID was reused"
                );
                mine.extend(theirs.iter().skip(mine.len()));
            }
        }
    }

    impl SampleEdit for Logs {
        fn sample_edit(&mut self, actor: ReplicaId, choices: &mut Choices) {
            self.0
                .entry(actor)
                .or_default()
                .push(choices.pick(256) as u8);
        }
    }
    type ByKey = OrMap<u8, Merged<Logs>>;
    check_seeded(check_document::<ByKey>, check_document_script::<ByKey>);
}

#[test]
fn samples_that_only_the_merge_puts_in_order_pass() {
    #[derive(Debug, Default, PartialEq, Sample, Serialize, Deserialize)]
    struct Sorted(Vec<u8>);

    impl Merge for Sorted {
        fn merge(&mut self, other: &Self) {
            self.0.extend(&other.0);
            self.0.sort_unstable();
            self.0.dedup();
        }
    }
    check::<Merged<Sorted>>().unwrap();
}

//! A derived struct behaves as nested pairs of its fields do, and obeys the laws.

use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};

use crdt::causal::{CausalContext, Cell, Dot, DotSet, DotStore, Knows, Stability};
use crdt::document::Paths;
use crdt::encoding::InvalidBytes;
use crdt::laws::{self, Choices, Generate, Generated, Script, check_script};
use crdt::{AddWinsSet, Crdt, Edit, MvCell, RemoveWinsSet, ReplicaId, Timestamp};
use proptest::prelude::*;

use super::{Board, BoardEdit as _, Card, CardEdit as _, Tree, changed, replica};
use crate::samples::{check_seeded, sample};

#[test]
fn flat_nested_and_recursive_structs_pass_the_one_line_check() {
    assert_eq!(laws::check::<Card>(), Ok(()));
    check_seeded(
        laws::check::<Tree<u8, u8>>,
        check_script::<Generated<Tree<u8, u8>>>,
    );
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(16))]

    #[test]
    fn nested_struct_obeys_the_laws_under_proptest(script: Script) {
        check_script::<Generated<Board>>(&script)?;
    }
}

#[test]
fn nested_struct_obeys_the_laws_under_quickcheck() {
    let is_lawful: fn(Script) -> bool = |script| check_script::<Generated<Board>>(&script).is_ok();
    let mut quickcheck = quickcheck::QuickCheck::new().tests(sample(2, 16));
    quickcheck.quickcheck(is_lawful);
}

/// A flag whose join ignores what its own replica has seen, so removed events come back.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
struct Forgetful(DotSet);

impl DotStore for Forgetful {
    fn is_bottom(&self) -> bool {
        self.0.is_bottom()
    }

    fn dots(&self) -> impl Iterator<Item = Dot> + '_ {
        self.0.dots()
    }

    fn join(&mut self, _: &impl Knows, other: &Self, theirs: &impl Knows) -> bool {
        let live: CausalContext = self.0.dots().collect();
        self.0.join(&live, &other.0, theirs)
    }

    fn unknown_to(&self, known: &impl Knows) -> Self {
        Self(self.0.unknown_to(known))
    }

    fn conflict(&self, _: &Self) -> Option<Dot> {
        None
    }
}

impl Cell for Forgetful {
    const PROVES_ITSELF: bool = false;

    fn is_visible(&self) -> bool {
        self.0.is_visible()
    }

    fn tombstone(&self) -> Option<Timestamp> {
        None
    }

    fn validate(&self) -> Result<(), InvalidBytes> {
        self.0.validate()
    }
}

impl Crdt for Forgetful {}

impl Generate for Forgetful {
    fn generate(edit: &mut Edit<'_, Self>, choices: &mut Choices) {
        let (store, delta, events) = edit.parts();
        DotSet::generate(&mut Edit::new(&mut store.0, &mut delta.0, events), choices);
    }
}

#[test]
fn one_line_check_finds_a_bug_in_the_last_field() {
    #[derive(Crdt)]
    struct Planted {
        correct: DotSet,
        wrong: Forgetful,
    }
    let violation = laws::check::<Planted>().expect_err("a bug was planted");
    assert!(violation.script.is_some(), "{violation}");
}

#[test]
fn removing_a_struct_from_a_map_keeps_only_concurrent_changes() {
    let mut a = replica::<Board>(1);
    let mut b = replica::<Board>(2);
    let created = a.change(|board| {
        board.cards().update(7, |card| {
            card.title().set("Ship it");
            card.tags().add("old".into());
        });
    });
    b.join(&created).expect("the IDs differ");
    let removed = a.change(|board| board.cards().remove(&7));
    assert!(a.is_bottom());
    let tagged = b.change(|board| {
        board
            .cards()
            .update(7, |card| card.tags().add("new".into()));
    });
    a.join(&tagged).expect("the IDs differ");
    b.join(&removed).expect("the IDs differ");
    assert_eq!(a.state(), b.state());
    let card = a.cards.get(&7).expect("the concurrent tag keeps the card");
    assert!(card.title.get().is_none() && card.tags.iter().eq(["new"]));
}

#[test]
fn removal_on_behalf_of_an_earlier_read_keeps_later_changes() {
    let mut a = replica::<Board>(1);
    let _delta = a.change(|board| board.cards().update(7, |card| card.title().set("Ship it")));
    let read = a.read_context();
    let _delta = a.change(|board| board.cards().update(7, |card| card.votes().add(2)));
    let removed = a.change_seen(&read, |board| board.cards().remove(&7));
    assert!(removed.is_ok());
    let card = a.cards.get(&7).expect("the vote was not observed");
    assert_eq!((card.title.get(), card.votes.value()), (None, 2));
}

#[test]
fn locate_reports_the_paths_of_changed_fields_only() {
    let mut a = replica::<Board>(1);
    let _delta = a.change(|board| board.cards().update(7, |card| card.votes().add(1)));
    let delta = a.change(|board| {
        board.name().set("Work");
        board.cards().update(7, |card| card.title().set("Ship it"));
    });
    let mut paths = Paths::default();
    a.locate(delta.context(), &mut paths);
    let paths: Vec<_> = paths.into_vec().iter().map(ToString::to_string).collect();
    assert_eq!(paths, ["/cards/7/title", "/name"]);
}

#[derive(Crdt)]
struct Three {
    a: MvCell<u8>,
    b: RemoveWinsSet<u8>,
    c: AddWinsSet<u8>,
}

type Pairs = (MvCell<u8>, (RemoveWinsSet<u8>, AddWinsSet<u8>));

fn pairs(three: &Three) -> Pairs {
    (three.a.clone(), (three.b.clone(), three.c.clone()))
}

/// Everything that a store reports about itself and about `other`.
fn reports<S: Cell>(this: &S, other: &S) -> String {
    let theirs: CausalContext = other.dots().collect();
    let are_live: Vec<_> = other.dots().map(|dot| this.is_live(dot)).collect();
    let dots: Vec<_> = this.dots().collect();
    let ranges: Vec<_> = this.dot_ranges().collect();
    let unknown: Vec<_> = this.unknown_to(&theirs).dots().collect();
    let own = (
        (this.is_bottom(), this.is_visible(), this.sibling_count()),
        (this.mark_count(), this.live_digest(), this.tombstone()),
        (this.validate(), dots, ranges),
    );
    let shared = (
        (this == other, this.conflict(other).is_some()),
        (this.live_of(&theirs), this.losers_in(other)),
    );
    format!("{own:?} {shared:?} {are_live:?} {unknown:?}")
}

#[test]
fn struct_reports_what_nested_pairs_of_its_fields_report() {
    // All histories use the same two replica IDs, so many of these states conflict.
    let states = (0..24).map(|seed| {
        let mut choices = Choices::new(seed);
        let mut replicas = [1, 2].map(replica::<Three>);
        for step in 0..seed as usize % 8 {
            let _delta = replicas[step % 2].change(|edit| Three::generate(edit, &mut choices));
        }
        let [mut a, b] = replicas;
        a.join(b.state()).expect("the IDs differ");
        a.state().store().clone()
    });
    let states: Vec<Three> = states.collect();
    let hash = |state| BuildHasherDefault::<DefaultHasher>::default().hash_one(state);
    for this in &states {
        let Three { a, b, c } = this;
        let heap = a.heap_bytes() + b.heap_bytes() + c.heap_bytes();
        assert_eq!(this.heap_bytes(), heap);
        for other in &states {
            assert_eq!(reports(this, other), reports(&pairs(this), &pairs(other)));
            assert_eq!(hash(this) == hash(other), this == other);
        }
    }
    assert!(states.iter().any(|state| state.sibling_count() > 1));
    assert!(states.iter().any(|state| state.mark_count() > 0));
}

#[test]
fn one_dot_in_different_fields_or_with_different_values_is_a_conflict() {
    let dot = Some(Dot::new(ReplicaId(1), 1));
    let one = changed::<Three>(|three| three.a().set(1));
    let two = changed::<Three>(|three| three.a().set(2));
    let elsewhere = changed::<Three>(|three| three.c().add(1));
    assert_eq!(one.conflict(&one), None);
    assert_eq!(one.conflict(&two), dot);
    assert_eq!(
        (one.conflict(&elsewhere), elsewhere.conflict(&one)),
        (dot, dot)
    );
}

#[test]
fn purge_drops_the_stable_tombstones_of_a_field() {
    let mut a = replica::<Three>(1);
    let _delta = a.change(|three| {
        three.a().set(1);
        three.b().remove(2);
    });
    let mut peer = replica::<Three>(2);
    peer.join(a.state()).expect("the IDs differ");
    let mut stability = Stability::new(a.object(), [a.id(), peer.id()]);
    stability.report(&a.report());
    stability.report(&peer.report());
    assert_eq!(a.mark_count(), 1);
    let delta = a.purge(&stability).expect("all members have reported");
    peer.join(&delta).expect("the IDs differ");
    assert_eq!((a.mark_count(), a.dots().count()), (0, 1));
    assert_eq!(a.state(), peer.state());
}

#[test]
fn invalid_field_makes_the_struct_invalid() {
    let mut three = Three::default();
    three.a.write(Dot::new(ReplicaId(1), 0), 1);
    assert_eq!(three.validate(), Err(InvalidBytes::ZeroCounter));
}

#[test]
fn debug_output_lists_the_fields_in_declaration_order() {
    let card = Card::default();
    let Card { title, tags, votes } = &card;
    let expected = format!("Card {{ title: {title:?}, tags: {tags:?}, votes: {votes:?} }}");
    assert_eq!(format!("{card:?}"), expected);
}

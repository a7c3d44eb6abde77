//! Edits that send only their change. Costs are counted in bytes and in merged elements.

use crdt::causal::{CausalReplica, ReplicaId};
use crdt::document::cluster::internal::find_violation;
use crdt::laws::Choices;
use crdt::{Lattice as _, PnCounter};
use std::cell::Cell;
use std::collections::{BTreeMap, VecDeque};

use super::*;

thread_local! {
    static MERGED_ENTRIES: Cell<usize> = const { Cell::new(0) };
}

/// The best score of each player.
#[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
struct Scores(BTreeMap<u32, u32>);

impl Merge for Scores {
    fn merge(&mut self, other: &Self) {
        MERGED_ENTRIES.set(MERGED_ENTRIES.get() + other.0.len());
        for (player, score) in &other.0 {
            let best = self.0.entry(*player).or_default();
            *best = *score.max(best);
        }
    }
}

type Writer = CausalReplica<Merged<Scores>>;

fn score(field: &mut Edit<'_, Merged<Scores>>, player: u32, points: u32) {
    field
        .update_delta(|_| Scores([(player, points)].into()))
        .unwrap();
}

fn fill(field: &mut Edit<'_, Merged<Scores>>, players: u32) {
    let entries = (0..players).map(|player| (player, 1_000));
    field.update(|scores| scores.0.extend(entries)).unwrap();
}

/// Returns writers that share a value, whose own writer has left.
fn writers<const N: usize>(players: u32) -> [Writer; N] {
    let base = Writer::new(ObjectId(1), ReplicaId(99)).change(|field| fill(field, players));
    let writer = |id| Writer::restore(ObjectId(1), ReplicaId(id as u64), base.clone()).unwrap();
    std::array::from_fn(writer)
}

fn bytes(value: &impl Serialize) -> usize {
    postcard::to_stdvec(value).unwrap().len()
}

fn bytes_as_one_value(writer: &Writer) -> usize {
    let mut copy = Writer::new(ObjectId(1), ReplicaId(1));
    bytes(&copy.change(|field| field.update(|copy| copy.merge(writer)).unwrap()))
}

#[test]
fn edit_of_a_large_value_in_a_doc_sends_and_merges_little() {
    let players = sample(10_000, 100_000);
    let mut doc = crdt::Doc::<Merged<Scores>>::new().unwrap();
    doc.change(|field| fill(field, players));
    doc.change(|field| score(field, players, 1));

    let [mut writer] = writers(players);
    let edits = 1_000;
    let new_players = players + 1..=players + edits;
    let deltas = (new_players.clone()).map(|player| writer.change(|field| score(field, player, 1)));
    let sent: usize = deltas.map(|delta| bytes(&delta)).sum();
    assert!(sent < 100 * edits as usize, "{sent}");

    assert_eq!(doc.0.len(), players as usize + 1);
    MERGED_ENTRIES.set(0);
    for player in new_players {
        doc.change(|field| score(field, player, 1));
        assert_eq!(doc.0[&player], 1);
    }
    let merged = MERGED_ENTRIES.get();
    assert!(merged < 30 * edits as usize, "{merged}");
    assert!(!doc.can_undo());
}

#[test]
fn increment_after_many_sessions_sends_one_count() {
    let mut state = Causal::<Merged<PnCounter>>::default();
    let sessions = sample(200, 1_000);
    let mut sent = 0;
    for session in 0..sessions {
        let mut writer = CausalReplica::resume(
            ObjectId(1),
            ReplicaId(session),
            state,
            crdt::causal::Frontier::default(),
        )
        .unwrap();
        let increment = |count: &mut PnCounter, actor| count.increment(actor, 1).unwrap();
        sent += bytes(&writer.change(|field| field.update_delta_as(increment).unwrap()));
        state = writer.state().clone();
    }
    assert_eq!(state.value(), sessions.into());
    assert!(sent < 300 * sessions as usize, "{sent}");
}

#[test]
fn state_of_two_writers_in_turn_stays_within_three_times_the_value() {
    let mut writers = writers::<2>(200);
    let limit = 3 * bytes_as_one_value(&writers[0]);
    let mut choices = Choices::new(1);
    let mut expected = writers[0].0.clone();
    for points in 1_001..=11_000 {
        let player = choices.pick(200) as u32;
        let delta = writers[0].change(|field| score(field, player, points));
        writers[1].join(&delta).unwrap();
        writers.reverse();
        expected.insert(player, points);
        assert!(bytes(writers[0].state()) <= limit, "at {points}");
    }
    assert_eq!(writers[0].0, expected);
}

#[test]
fn writers_that_fold_at_once_on_a_slow_link_do_not_keep_folding() {
    const PLAYERS: u32 = 2_000;
    const DELAY: usize = 40;
    let mut writers = writers::<4>(PLAYERS);
    let whole = writers
        .iter_mut()
        .map(|writer| writer.change(|field| fill(field, PLAYERS + 1)));
    let mut on_the_way: VecDeque<_> = whole.collect();

    let edits = sample(2_000, 40_000);
    let mut sent = 0;
    for edit in 0..edits {
        let writer = &mut writers[edit as usize % 4];
        let delta = writer.change(|field| score(field, edit % PLAYERS, 2_000 + edit));
        sent += bytes(&delta);
        on_the_way.push_back(delta);
        for delta in on_the_way.drain(..on_the_way.len().saturating_sub(DELAY)) {
            for writer in &mut writers {
                writer.join(&delta).unwrap();
            }
        }
    }
    assert!(sent < 300 * edits as usize, "{sent}");
    assert!(bytes(writers[0].state()) < 3 * bytes_as_one_value(&writers[0]));
}

#[test]
fn only_the_delta_survives_a_concurrent_removal_and_its_writer_takes_a_new_actor() {
    let [mut a, mut b]: [Doc; 2] = copies();
    let add = |document: &mut Doc, guest: u64| {
        let mut used = ReplicaId(0);
        let edit = |count: &mut GCounter, actor| {
            used = actor;
            count.increment(ReplicaId(guest), guest).unwrap()
        };
        let edited = document.change(|party| {
            party
                .counts()
                .update(0, |field| field.update_delta_as(edit))
        });
        edited.unwrap();
        used
    };
    let first = add(&mut b, 1);
    send(&b, &mut a);
    a.change(|party| party.counts().remove(&0));
    assert_eq!(add(&mut b, 10), first);

    send(&a, &mut b);
    assert_eq!(b.counts.get(&0).unwrap().value(), 10);
    assert_ne!(add(&mut b, 100), first);
}

#[test]
fn writers_keep_their_actors_through_folds_whole_edits_and_transactions() {
    let mut writers: [Document<Merged<GCounter>>; 2] = copies();
    let increment = |count: &mut GCounter, actor| count.increment(actor, 1).unwrap();
    for edit in 0..200 {
        let [writer, other] = &mut writers;
        let edited = match edit % 31 {
            0 => writer.change(|field| field.update_as(increment).map(drop)),
            7 => writer.try_change(|field| field.update_delta_as(increment)),
            _ => writer.change(|field| field.update_delta_as(increment)),
        };
        edited.unwrap();
        other.merge(&writer.save().unwrap()).unwrap();
        writers.reverse();
    }
    assert_eq!((writers[0].value(), writers[0].iter().count()), (200, 2));
}

/// A tag is the actor and the number of its tags in the value, so a partial value repeats one.
#[test]
fn random_edits_under_reordered_removals_issue_no_tag_twice_and_read_the_stored_value() {
    type Tags = crdt::GSet<(ReplicaId, usize)>;
    for seed in 0..sample(20, 3_000) {
        let mut choices = Choices::new(seed);
        let replica = |id| CausalReplica::<Merged<Tags>>::new(ObjectId(1), ReplicaId(id));
        let mut replicas = [1, 2, 3].map(replica);
        let mut deltas = vec![Causal::default()];
        let mut issued = Tags::default();
        let clears = seed % 4 > 0;
        for _ in 0..150 {
            let replica = &mut replicas[choices.pick(3)];
            let stored: Merged<Tags> =
                serde_json::from_value(json!(replica.state().store())).unwrap();
            assert_eq!(**replica.state().store(), *stored, "seed {seed}");
            let tag = |tags: &mut Tags, actor| {
                assert_eq!(*tags, *stored, "seed {seed}");
                let tag = (actor, tags.iter().filter(|(id, _)| *id == actor).count());
                assert!(!issued.insert(tag).is_empty(), "seed {seed}");
                tags.insert(tag)
            };
            let recent = deltas.len().saturating_sub(1 + choices.pick(4));
            match choices.pick(30) {
                0 if clears => deltas.push(replica.change(|field| field.clear())),
                1 => deltas.push(replica.change(|field| drop(field.update_as(tag).unwrap()))),
                2 => deltas
                    .push(replica.change(|field| field.update_delta(|tags| tags.clone()).unwrap())),
                3..14 => deltas.push(replica.change(|field| field.update_delta_as(tag).unwrap())),
                _ => _ = replica.join(&deltas[recent]).unwrap(),
            }
        }
        let all = deltas.iter().fold(Causal::default(), Causal::joined);
        assert!(clears || **all.store() == issued, "seed {seed}");
    }
}

#[test]
fn change_that_the_delta_omits_is_never_shown_and_is_reported() {
    let [mut writer] = writers(1);
    let forgetful = |scores: &mut Scores| {
        scores.0.extend([(7, 1), (8, 1)]);
        Scores([(7, 1)].into())
    };
    let _delta = writer.change(|field| field.update_delta(forgetful).unwrap());
    let (law, _) = find_violation(writer.state().store()).unwrap();
    assert!(
        law.starts_with("a delta includes the whole change"),
        "{law}"
    );

    for points in 0..100 {
        assert_eq!(Vec::from_iter(writer.0.keys()), [&0, &7]);
        let _delta = writer.change(|field| score(field, 7, points));
    }
}

#[test]
fn empty_delta_and_a_panic_leave_no_trace() {
    let [mut writer] = writers(1);
    let before = writer.state().clone();
    let failing = |scores: &mut Scores| {
        scores.0.clear();
        panic!("the closure fails")
    };
    let edit = || writer.change(|field| drop(field.update_delta(failing)));
    assert!(std::panic::catch_unwind(std::panic::AssertUnwindSafe(edit)).is_err());

    let nothing = |scores: &mut Scores, _| {
        assert_eq!(scores.0.len(), 1);
        Scores::default()
    };
    let _delta = writer.change(|field| field.update_delta_as(nothing).unwrap());
    assert_eq!(*writer.state(), before);
}

#[test]
fn undo_of_a_clearing_restores_all_deltas() {
    let mut doc = crdt::Doc::<Merged<Scores>>::new().unwrap();
    (0..100).for_each(|player| doc.change(|field| score(field, player, 1)));
    doc.change(|field| field.clear());
    doc.change(|field| score(field, 100, 1));
    assert!(doc.undo());
    assert_eq!(doc.0.len(), 101);
    assert!(doc.redo());
    assert_eq!(doc.0, [(100, 1)].into());
}

#[test]
fn large_value_that_a_delta_has_overwritten_is_freed() {
    type Latest = Merged<crdt::LwwRegister<String>>;
    let mut writer = CausalReplica::<Latest>::new(ObjectId(1), ReplicaId(1));
    for time in 1..1_000 {
        let text = "a".repeat(if time == 1 { 20_000 } else { 10 });
        let write = |latest: &mut crdt::LwwRegister<_>| latest.write(crdt::Timestamp(time), text);
        let _delta = writer.change(|field| field.update_delta(write).unwrap());
    }
    assert!(bytes(writer.state()) < 500);
}

fn invite_by_delta(guests: &mut Edit<'_, Merged<Guests>>, guest: u8) {
    let delta = Guests {
        invited: [guest].into(),
        ..Guests::default()
    };
    guests.update_delta(|_| delta).unwrap();
}

#[test]
fn restore_brings_back_the_value_that_a_delta_has_outlived() {
    let [mut a, mut b]: [Doc; 2] = copies();
    a.change(|party| invite(&mut party.guests(), 1));
    let version = a.save().unwrap();
    send(&a, &mut b);
    a.change(|party| party.guests().clear());
    b.change(|party| invite_by_delta(&mut party.guests(), 2));
    send(&b, &mut a);

    a.restore_version(&version).unwrap();
    assert_eq!(invited(&a.guests), [1, 2]);
}

#[test]
fn undo_of_a_creation_keeps_the_value_that_another_users_delta_builds_on() {
    let [mut a, mut b]: [Doc; 2] = copies();
    let mut history = crdt::undo::History::new(&a).unwrap();
    history.change(&mut a, |party| {
        party.cards().push(|card| invite(&mut card.guests(), 1));
    });
    send(&a, &mut b);
    let edit = |card: &mut Edit<'_, Card>| invite_by_delta(&mut card.guests(), 2);
    b.change(|party| party.cards().update(0, edit)).unwrap();
    send(&b, &mut a);

    history.undo(&mut a);
    assert_eq!(invited(&a.cards[0].guests), [1, 2]);
}

#[test]
fn writer_takes_a_new_actor_after_losing_data_that_equality_ignores() {
    #[derive(Debug, Default, Serialize, Deserialize)]
    struct Clock(BTreeSet<ReplicaId>);
    impl PartialEq for Clock {
        fn eq(&self, _: &Self) -> bool {
            true
        }
    }
    impl Merge for Clock {
        fn merge(&mut self, other: &Self) {
            self.0.extend(&other.0);
        }
    }
    let [mut a, mut b] =
        [1, 2].map(|id| CausalReplica::<Merged<Clock>>::new(ObjectId(1), ReplicaId(id)));
    let mut actors = BTreeSet::new();
    let mut tick = |field: &mut Edit<'_, Merged<Clock>>, tag| {
        let edit = |_: &mut Clock, actor| {
            actors.insert(actor);
            Clock([ReplicaId(tag)].into())
        };
        field.update_delta_as(edit).unwrap();
    };
    a.join(&b.change(|field| tick(field, 1))).unwrap();
    let _delta = b.change(|field| tick(field, 2));
    b.join(&a.change(|field| field.clear())).unwrap();
    let _delta = b.change(|field| tick(field, 3));
    assert_eq!(actors.len(), 2);
}

/// Version 0.1.3 has opened the file after the first two edits, and added 100 with `update_as`.
#[test]
fn edit_of_a_released_program_between_delta_edits_loses_nothing() {
    let mut document = Document::<Merged<GCounter>>::new_with_random(ObjectId(7), 1);
    let add = |document: &mut Document<Merged<GCounter>>, amount| {
        let increment = |count: &mut GCounter, actor| count.increment(actor, amount).unwrap();
        document
            .change(|field| field.update_delta_as(increment))
            .unwrap();
    };
    add(&mut document, 1);
    add(&mut document, 10);
    document
        .merge(include_bytes!("edited_by_0_1_3.crdt"))
        .unwrap();
    add(&mut document, 1_000);
    assert_eq!((document.value(), document.iter().count()), (1_111, 2));
}

#[test]
fn undo_of_a_restore_keeps_the_value_that_a_later_delta_builds_on() {
    let mut doc = crdt::Doc::<Merged<Scores>>::new().unwrap();
    doc.change(|field| score(field, 1, 1));
    let version = doc.save().unwrap();
    doc.document_mut().change(|field| field.clear());
    doc.restore_version(&version).unwrap();
    doc.change(|field| score(field, 2, 1));

    doc.undo();
    assert_eq!(doc.0, [(1, 1), (2, 1)].into());
}

#[test]
fn writer_keeps_its_actor_through_failed_transactions() {
    let mut writer = crdt::Doc::<Merged<GCounter>>::new().unwrap();
    let increment = |count: &mut GCounter, actor| count.increment(actor, 1).unwrap();
    for _ in 0..5 {
        writer
            .change(|field| field.update_delta_as(increment))
            .unwrap();
        let failed = writer.try_change(|field| {
            field.update_delta_as(increment).unwrap();
            Err::<(), _>("cancelled")
        });
        assert_eq!(failed, Err("cancelled"));
    }
    assert_eq!((writer.value(), writer.iter().count()), (5, 1));
}

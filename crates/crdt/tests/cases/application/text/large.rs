//! Texts of many runs, which are packed in memory and saved in reading order.

#![expect(clippy::disallowed_macros, reason = "a failure shows its seed")]

use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};

use crdt::causal::{CausalContext, Dot, DotStore as _};
use crdt::laws::Choices;
use crdt::sequence::{Bias, Unit};
use crdt::undo::History;
use crdt::view::{Observer, View as _};
use crdt::{Causal, CausalReplica, Document, Edit};
use crdt::{Lattice as _, ObjectId, ReplicaId, Text};
use serde_json::json;

use super::bytes::{forged, mutations};
use super::{read, rebuilt, replica, splice};

fn cases(quick: u64) -> u64 {
    crate::samples::sample(quick, 50 * quick)
}

fn checksum(bytes: &[u8]) -> [u8; 4] {
    crc32fast::hash(bytes).to_le_bytes()
}

/// Returns any state as a file in the compatible format.
fn file_of(state: &Causal<Text>) -> Vec<u8> {
    crate::compatible::file::<Text>(ObjectId(1), state)
}

fn open(file: &[u8], id: u64) -> Document<Text> {
    Document::<Text>::open_with_random(file, id).unwrap()
}

/// Makes a random edit, often where other writers edit too, and checks its effect.
fn edit(text: &mut Edit<'_, Text>, choices: &mut Choices) {
    let mut expected: Vec<char> = text.chars().collect();
    let len = expected.len();
    let at = [0, len, len / 2, choices.pick(len + 1)][choices.pick(6).min(3)];
    let end = len.min(at + [0, 0, 0, 1, 1, 2, 30][choices.pick(7)]);
    let new = ["", "a", "b", "cde", "é", "x🦀y"][choices.pick(6)];
    let new = new.repeat(if choices.pick(60) == 0 { 200 } else { 1 });
    text.splice(at..end, &new).unwrap();
    expected.splice(at..end, new.chars());
    assert_eq!(read(text), String::from_iter(expected));
}

/// Checks that `text` has the events of `plain`, and the order that those events define.
fn check(text: &Text, plain: &Text) {
    assert_eq!(text, plain);
    assert!(text.dot_ranges().eq(plain.dot_ranges()));
    let defined = rebuilt(plain);
    let hasher = BuildHasherDefault::<DefaultHasher>::new();
    assert_eq!(hasher.hash_one(text), hasher.hash_one(&defined));
    assert_eq!(
        (text.conflict(plain), text.mark_count()),
        (None, plain.mark_count())
    );
    let expected = read(&defined);
    assert_eq!(read(text), expected);
    assert_eq!([text.len(), plain.len()], [expected.chars().count(); 2]);
    assert_eq!(text.len_in(Unit::Utf16), expected.encode_utf16().count());
    for at in (0..text.len()).step_by(1 + text.len() / 20) {
        assert_eq!(
            text.resolve(defined.cursor(at, Bias::Right).unwrap()),
            Some(at)
        );
    }
}

/// Returns a replica whose next counter follows `counter`.
fn replica_after(id: u64, counter: u64) -> CausalReplica<Text> {
    let context = CausalContext::from_iter([Dot::new(ReplicaId(id), counter)]);
    let state = serde_json::from_value(json!({"store": Text::default(), "context": context}));
    CausalReplica::resume(
        ObjectId(1),
        ReplicaId(id),
        state.unwrap(),
        crdt::causal::Frontier::default(),
    )
    .unwrap()
}

#[test]
fn reordered_and_forged_deltas_give_the_defined_order_and_canonical_files() {
    for seed in 0..cases(4) {
        println!("seed {seed}");
        let mut choices = Choices::new(seed);
        let writers = [(0, 0), (9, (1 << 32) - 40), (u64::MAX, 1 << 62)];
        let mut texts = writers.map(|(id, counter)| replica_after(id, counter));
        // These are never read, so they keep their events as plain runs.
        let mut plain = texts.each_ref().map(|text| text.state().clone());
        let mut inboxes = [const { Vec::new() }; 3];
        for step in 0..144 {
            let i = choices.pick(3);
            let delta = texts[i].change(|text| {
                if seed % 4 == 3 && step == 100 {
                    crdt::causal::remove_observed(text, &CausalContext::default());
                } else {
                    (0..=choices.pick(2)).for_each(|_| edit(text, &mut choices));
                }
            });
            plain[i].join(&delta);
            let is_forged = seed % 3 == 2 && step % 10 == 0 && step >= 60;
            let forged = is_forged.then(|| forged(&mut choices, step / 5 - 11, 2));
            for inbox in &mut inboxes {
                inbox.extend(forged.iter().chain([&delta]).cloned());
            }
            let mut batch = Causal::<Text>::default();
            while !inboxes[i].is_empty() && choices.pick(5) > 0 {
                let is_early = seed % 2 == 1 && choices.pick(8) == 0;
                let next = if is_early { inboxes[i].len() - 1 } else { 0 };
                batch.join(&inboxes[i].remove(next));
            }
            assert_eq!(texts[i].join(&batch).unwrap(), plain[i].join(&batch));
            if step % 24 == 23 {
                check(&texts[i], &plain[i]);
                let file = open(&file_of(texts[i].state()), 50).save().unwrap();
                let mut loaded = open(&file, 51);
                check(&loaded, &plain[i]);
                assert_eq!(loaded.save().unwrap(), file);
                let other = &plain[(i + 1) % 3];
                loaded.merge(&file_of(other)).unwrap();
                let both = open(&file_of(&plain[i].clone().joined(other)), 52);
                assert_eq!(loaded.save().unwrap(), both.save().unwrap());
            }
        }
    }
}

#[test]
fn concurrent_undo_gives_the_defined_order_and_canonical_files() {
    for seed in 0..cases(2) {
        println!("seed {seed}");
        let mut choices = Choices::new(seed);
        let mut documents = [11, 10].map(|id| open(&sample(), id));
        let mut histories = documents.each_ref().map(|it| History::new(it).unwrap());
        for _ in 0..12 {
            // Equal choices make both writers delete and restore the same characters.
            let shared = choices.pick(1000);
            for (document, history) in documents.iter_mut().zip(&mut histories) {
                let mut choices = Choices::new((shared + choices.pick(2)) as u64);
                for _ in 0..6 {
                    match choices.pick(6) {
                        0 | 1 => _ = history.undo(document),
                        2 => _ = history.redo(document),
                        _ => history.change(document, |text| edit(text, &mut choices)),
                    }
                }
            }
            let [a, b] = &mut documents;
            a.merge(&b.save().unwrap()).unwrap();
            let file = a.save().unwrap();
            b.merge(&file).unwrap();
            assert_eq!(b.save().unwrap(), file);
            check(a, b);
            check(&open(&file, 12), a);
        }
    }
}

#[test]
fn node_with_several_characters_shows_that_of_the_least_live_dot() {
    let restored = |word: &str, id| {
        let mut typed = open(&sample(), 10);
        typed.change(|text| text.insert(0, word)).unwrap();
        let mut document = open(&typed.save().unwrap(), id);
        let mut history = History::new(&document).unwrap();
        history
            .change(&mut document, |text| text.remove(..2))
            .unwrap();
        assert!(history.undo(&mut document));
        document
    };
    let mut least = restored("🦀é", 11);
    let mut document = restored("ab", 12);
    document.merge(&least.save().unwrap()).unwrap();
    assert_eq!(read(&document), read(&least));
    check(&open(&document.save().unwrap(), 13), &document);
    least.change(|text| text.remove(..1)).unwrap();
    document.merge(&least.save().unwrap()).unwrap();
    assert_eq!(document.slice(..2).unwrap(), "aé");
    document.change(|text| text.remove(..2)).unwrap();
    least.merge(&document.save().unwrap()).unwrap();
    assert_eq!(least.save().unwrap(), document.save().unwrap());
    assert_eq!(read(&least), read(&open(&sample(), 13)));
}

#[test]
fn patches_follow_forged_runs_that_give_a_node_another_anchor() {
    for seed in 0..cases(60) {
        let mut choices = Choices::new(seed);
        let mut document = open(&file_of(&Causal::default()), 1);
        let mut observer = Observer::new(&document, Unit::Char);
        let mut view = json!("");
        for i in 0..7 {
            document
                .merge(&file_of(&forged(&mut choices, 1 + 2 * i, 2)))
                .unwrap();
            for patch in observer.patches(&document).unwrap() {
                patch.apply(&mut view).unwrap();
            }
            assert_eq!(view, document.to_json().unwrap(), "seed {seed}");
        }
    }
}

/// Returns a file in reading order with siblings, several trees, and repeated nodes.
fn sample() -> Vec<u8> {
    let [mut a, mut b] = [replica_after(1, 500), replica_after(2, 0)];
    let _lost = splice(&mut a, 0, 0, "lost");
    let mut state = Causal::<Text>::default();
    for round in 0..7 {
        let deltas = [&mut a, &mut b].map(|text| {
            let appended = splice(text, text.len(), 0, "aébc");
            appended.joined(&splice(text, text.len() / 2, round % 3, "d"))
        });
        deltas.iter().for_each(|delta| _ = state.join(delta));
        a.join(&state).unwrap();
        b.join(a.state()).unwrap();
    }
    open(&file_of(&state), 3).save().unwrap()
}

#[test]
fn damaged_file_is_rejected_or_has_the_order_that_its_events_define() {
    let file = sample();
    let mut accepted = 0;
    let text = read(&open(&file, 4));
    assert!(
        file.windows(text.len())
            .any(|bytes| bytes == text.as_bytes())
    );
    let (header, payload) = file[..file.len() - 4].split_at(18);
    let mut choices = Choices::new(1);
    let shuffled = (0..cases(200)).map(|_| {
        let (mut payload, at) = (payload.to_vec(), choices.pick(payload.len() - 4));
        payload.swap(at, at + choices.pick(4));
        payload[at + choices.pick(4)] ^= 1 << choices.pick(8);
        payload
    });
    for payload in mutations(payload).chain(shuffled) {
        let file = [header, &payload, &checksum(&payload)].concat();
        let Ok(mut loaded) = Document::<Text>::open_with_random(&file, 1000) else {
            continue;
        };
        accepted += 1;
        loaded.change(|text| edit(text, &mut Choices::new(accepted)));
        check(&loaded, &rebuilt(&*loaded));
    }
    assert!(accepted > 100, "{accepted}");
}

#[test]
fn concurrent_deletions_keep_a_text_small_and_free_its_characters() {
    let [mut a, mut b] = [1, 2].map(replica::<Text>);
    for i in 0..1000 {
        b.join(&splice(&mut a, i * 50, 0, &"x".repeat(100)))
            .unwrap();
    }
    let _ = splice(&mut a, 0, 100_000, "");
    let deleted = splice(&mut b, 0, 100_000, "");
    a.join(&deleted).unwrap();
    let bytes = a.heap_bytes();
    let runs = a.dot_ranges().count();
    assert!(bytes < 60 * runs, "{bytes} bytes for {runs} runs");
}

#[test]
fn texts_with_equal_dots_differ_if_a_character_or_an_anchor_does() {
    let [a, b, c] = [(1, "x"), (1, "y"), (2, "x")].map(|(at, new)| {
        let mut document = open(&sample(), 10);
        document
            .change(|text| text.insert(0, "xxx").and(text.insert(at, new)))
            .unwrap();
        document
    });
    for other in [b, c] {
        assert_ne!(*a, *other);
        assert_eq!(a.conflict(&other), Some(Dot::new(ReplicaId(10), 4)));
    }
}

#[test]
fn undo_and_concurrent_deletions_in_a_text_with_orphans_keep_its_order() {
    let mut a = open(&sample(), 10);
    a.change(|text| (0..5000).try_for_each(|at| text.insert(at, "xy")))
        .unwrap();
    let mut documents = [open(&a.save().unwrap(), 11), a];
    let mut histories = documents.each_ref().map(|it| History::new(it).unwrap());
    let mut round = |at: usize| {
        for (document, history) in documents.iter_mut().zip(&mut histories) {
            history
                .change(document, |text| text.remove(at..at + 2))
                .unwrap();
            assert!(history.undo(document));
        }
        for from in [0, 1].repeat(5) {
            if let Some(message) = documents[from].sync_message("peer").unwrap() {
                documents[1 - from].receive("peer", &message).unwrap();
            }
        }
    };
    [10, 9000, 4000].into_iter().for_each(&mut round);
    // Discarding the order would allocate once for each run.
    let cost = allocation_counter::measure(|| round(11));
    assert!(cost.count_total < 2000, "{cost:?}");
    assert_eq!(*documents[0], *documents[1]);
}

/// These bytes are in files. They must never change.
#[test]
fn file_in_reading_order_has_frozen_bytes() {
    let hex: String = sample().iter().map(|byte| format!("{byte:02x}")).collect();
    let frozen = "\
        435244540460010100002eb79cb22406853932000204ffb702000004000001003ade0248448c010c69cc0104\
        8401284c0484016a48cc0104840169084c048401688c014c8c014c8c014c8c010c00ec028c010c8204810482\
        0481042800000000000101000001000000000100000001000000000203030303030303030003000000010001\
        0c050505374b034d1e351a2d1a2a886000f41f103a614429b82085019901b1017d3ad201811f2ae101960119\
        09091111191904f80729b8208901c3a964646461c3a964646263616464626361646463616464c3a9626361c3\
        a9626361c3a9626361c3a9626361c3a9626361c3a9626361c3a9626361c3a9626361c3a962636461c3a96263\
        646422f1e1074f41010f410868fd77";
    assert_eq!(hex, frozen);
}

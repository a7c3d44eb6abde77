//! `Text`: editing, concurrency, laws and bytes.

pub(crate) mod bytes;
mod fugue;
mod large;

use crdt::causal::{CausalContext, DotStore};
use crdt::laws::{Choices, Generate, Generated, Script, SmallScope};
use crdt::laws::{check_script, check_small_scope};
use crdt::sequence::{Bias, PositionError, Unit};
use crdt::{Causal, CausalReplica, Edit, ObjectId, OrMap, ReplicaId, Text};

use crate::samples::{check_values, sample};

pub(crate) fn replica<S: DotStore>(id: u64) -> CausalReplica<S> {
    CausalReplica::new(ObjectId(1), ReplicaId(id))
}

/// Returns a copy that has to compute its order from the events.
pub(crate) fn rebuilt<S: DotStore>(store: &S) -> S {
    store.unknown_to(&CausalContext::default())
}

pub(crate) fn exchange<S: DotStore>(a: &mut CausalReplica<S>, b: &mut CausalReplica<S>) {
    a.join(b.state()).unwrap();
    b.join(a.state()).unwrap();
    assert_eq!(a.state(), b.state());
}

/// Checks the laws with proptest, with quickcheck and exhaustively in a small scope.
pub(crate) fn check_laws<T: Generate>() {
    let laws = |script| Ok(check_script::<Generated<T>>(&script)?);
    check_values([6, 32], &Script::strategy(0..20), &laws);
    let laws: fn(Script) -> bool = |script| check_script::<Generated<T>>(&script).is_ok();
    let quickcheck = quickcheck::QuickCheck::new().rng(quickcheck::Gen::new(20));
    quickcheck.tests(sample(6, 32)).quickcheck(laws);
    let scope = SmallScope::of([(0, 1), (3, 7)]).with(2, 2);
    assert!(check_small_scope::<Generated<T>>(&scope).unwrap() > 20);
}

fn read(text: &Text) -> String {
    text.to_string()
}

fn splice(text: &mut CausalReplica<Text>, at: usize, removed: usize, new: &str) -> Causal<Text> {
    text.change(|text| text.splice(at..at + removed, new).unwrap())
}

fn two_replicas_of(text: &str) -> [CausalReplica<Text>; 2] {
    let [mut a, mut b] = [1, 2].map(replica::<Text>);
    b.join(&splice(&mut a, 0, 0, text)).unwrap();
    assert_eq!(read(&b), text);
    [a, b]
}

#[test]
fn text_obeys_the_laws() {
    check_laws::<Text>();
}

#[test]
fn local_edits_and_their_deltas_agree_with_a_vector_of_characters() {
    let [mut a, mut b] = [1, 2].map(replica::<Text>);
    let mut model = Vec::<char>::new();
    let mut choices = Choices::new(1);
    let mut at = 0;
    for step in 0..4000 {
        if choices.pick(3) == 0 {
            at = choices.pick(model.len() + 1);
        }
        let (start, removed, new) = match choices.pick(400) {
            0 => (at, 0, "long é🦀 paste ".repeat(90)),
            1 => (at, 600, String::new()),
            2..80 => (at.saturating_sub(1), 1, String::new()),
            80..120 => (at, 1, String::new()),
            120..140 => (at, 3, "ab".into()),
            _ => (at, 0, ["x", "y", "é", "€", "🦀"][choices.pick(5)].into()),
        };
        let removed = removed.min(model.len() - start);
        model.splice(start..start + removed, new.chars());
        b.join(&splice(&mut a, start, removed, &new)).unwrap();
        at = start + new.chars().count();
        assert_eq!(b.len_in(Unit::Utf16), a.len_in(Unit::Utf16));
        if step % 400 == 399 {
            let expected = String::from_iter(&model);
            let before = String::from_iter(&model[..at]);
            for text in [&*a, &*b, &rebuilt(&*a)] {
                assert_eq!((read(text), text.len()), (expected.clone(), model.len()));
                assert_eq!(text.len_in(Unit::Utf8), expected.len());
                assert_eq!(text.convert(before.len(), Unit::Utf8, Unit::Char), Ok(at));
                let utf16 = before.encode_utf16().count();
                assert_eq!(text.convert(at, Unit::Char, Unit::Utf16), Ok(utf16));
                assert_eq!(text.resolve(a.cursor(at, Bias::Left).unwrap()), Some(at));
                assert_eq!((text, text.live_digest()), (&*a, a.live_digest()));
            }
        }
    }
    assert!(a.dot_ranges().count() > 1000, "the index has three levels");
}

#[test]
fn invalid_positions_are_rejected_and_change_nothing() {
    use PositionError::{InsideCharacter, OutOfRange, Reversed, SplitSurrogatePair};
    let [mut text, before] = two_replicas_of("aé🦀");
    let out_of_range = |position, len| OutOfRange { position, len };
    let cases = [
        (Unit::Char, 1, 4, out_of_range(4, 3)),
        (Unit::Char, usize::MAX, 0, out_of_range(usize::MAX, 3)),
        (Unit::Char, 2, 1, Reversed { start: 2, end: 1 }),
        (Unit::Utf8, 0, 8, out_of_range(8, 7)),
        (Unit::Utf8, 0, 2, InsideCharacter { position: 2 }),
        (Unit::Utf8, 6, 7, InsideCharacter { position: 6 }),
        (Unit::Utf16, 0, 3, SplitSurrogatePair { position: 3 }),
        (Unit::Utf16, 5, 5, out_of_range(5, 4)),
    ];
    for (unit, start, end, error) in cases {
        let delta = text.change(|t| assert_eq!(t.splice_in(unit, start..end, "x"), Err(error)));
        assert_eq!((delta, text.state()), (Causal::default(), before.state()));
    }
    let _delta = text.change(|text| {
        assert_eq!(text.insert(4, "x"), Err(out_of_range(4, 3)));
        assert!(text.remove(..=usize::MAX).is_err());
        text.splice_in(Unit::Utf16, 2..4, "€").unwrap();
        text.splice_in(Unit::Utf8, 1..3, "e").unwrap();
    });
    assert_eq!(format!("{:>4}", *text), " ae€");
    assert_eq!(text.cursor(4, Bias::Left), Err(out_of_range(4, 3)));
}

#[test]
fn concurrent_typing_does_not_interleave_in_either_direction() {
    for (initial, at) in [("", 0), ("[]", 0), ("[]", 1), ("[]", 2)] {
        for backwards in [[false, false], [false, true], [true, false], [true, true]] {
            let mut texts = two_replicas_of(initial);
            for ((text, word), backwards) in texts.iter_mut().zip(["abc", "xyz"]).zip(backwards) {
                for i in 0..3 {
                    let (at, i) = if backwards { (at, 2 - i) } else { (at + i, i) };
                    let _delta = splice(text, at, 0, &word[i..=i]);
                }
            }
            let [a, b] = &mut texts;
            exchange(a, b);
            let expected = format!("{}abcxyz{}", &initial[..at], &initial[at..]);
            assert_eq!([read(a), read(b)], [expected.as_str(); 2]);
        }
    }
}

#[test]
fn change_that_removes_old_and_own_characters_at_once_sends_neither() {
    let [mut a, mut b] = two_replicas_of("ab");
    let delta = a.change(|text| {
        text.push_str("cd");
        text.remove(1..3).unwrap();
    });
    b.join(&delta).unwrap();
    assert_eq!((read(&b), b.state()), ("ad".into(), a.state()));
}

#[test]
fn overlapping_removals_keep_a_concurrent_insertion() {
    let [mut a, mut b] = two_replicas_of("abcdef");
    let _deltas = [splice(&mut a, 1, 4, ""), splice(&mut b, 3, 3, "X")];
    exchange(&mut a, &mut b);
    assert_eq!([read(&a), read(&b)], ["aX"; 2]);
    assert_eq!(a.mark_count(), 7);
}

#[test]
fn cursors_follow_remote_edits_and_survive_deletion() {
    let [mut a, mut b] = two_replicas_of("abcd");
    let places = [
        (0, Bias::Left),
        (2, Bias::Left),
        (2, Bias::Right),
        (4, Bias::Right),
    ];
    let cursors = places.map(|(at, bias)| a.cursor(at, bias).unwrap());
    let cursors = bytes::round_trip(&cursors);
    for (at, new) in [(4, "!"), (2, "--"), (0, ">")] {
        b.join(&splice(&mut a, at, 0, new)).unwrap();
    }
    assert_eq!(cursors.map(|c| b.resolve(c)), [0, 3, 5, 8].map(Some));
    b.join(&splice(&mut a, 2, 4, "")).unwrap();
    assert_eq!(cursors.map(|c| b.resolve(c)), [0, 2, 2, 4].map(Some));
    assert_eq!(Text::default().resolve(cursors[1]), None);
}

#[test]
fn removal_with_a_read_context_spares_later_insertions() {
    let [mut a, mut b] = two_replicas_of("abc");
    let seen = a.read_context();
    b.join(&splice(&mut a, 3, 0, "de")).unwrap();
    b.join(&splice(&mut a, 1, 0, "X")).unwrap();
    let delta = a.change_seen(&seen, |text| {
        text.push_str("own");
        text.splice(.., ">").unwrap();
    });
    b.join(&delta.unwrap()).unwrap();
    assert_eq!([read(&a), read(&b)], [">Xde"; 2]);
}

#[test]
fn insertions_survive_concurrent_removal_of_the_text_and_stay_editable() {
    let [mut a, mut b] = [1, 2].map(replica::<OrMap<u8, Text>>);
    let edit = |map: &mut CausalReplica<OrMap<u8, Text>>, change: fn(&mut Edit<'_, Text>)| {
        map.change(|map| map.update(0, change))
    };
    b.join(&edit(&mut a, |text| text.push_str("hello world")))
        .unwrap();
    let _delta = a.change(|map| map.remove(&0));
    assert!(a.is_bottom(), "removing the key leaves no tombstones");
    let _delta = edit(&mut b, |text| {
        text.insert(8, "Y").unwrap();
        text.insert(2, "X").unwrap();
    });
    exchange(&mut a, &mut b);
    assert_eq!(read(a.get(&0).unwrap()), "XY");
    let delta = edit(&mut a, |text| {
        for at in [2, 1, 0] {
            text.insert(at, &at.to_string()).unwrap();
        }
    });
    b.join(&delta).unwrap();
    assert_eq!([&a, &b].map(|map| read(map.get(&0).unwrap())), ["0X1Y2"; 2]);
}

#[test]
fn typing_and_deleting_in_a_row_are_stored_as_runs() {
    let mut text = replica::<Text>(1);
    let typed: Vec<_> = (0..100).map(|at| splice(&mut text, at, 0, "x")).collect();
    let backspaces: Vec<_> = (70..100)
        .rev()
        .map(|at| splice(&mut text, at, 1, ""))
        .collect();
    assert_eq!((text.dot_ranges().count(), text.mark_count()), (2, 30));
    let deletes: Vec<_> = (0..30).map(|_| splice(&mut text, 0, 1, "")).collect();
    assert_eq!(text.dot_ranges().count(), 4);
    let deltas = [typed, backspaces, deletes].concat();
    let mut shuffled = replica::<Text>(2);
    for i in 0..deltas.len() {
        shuffled.join(&deltas[i * 37 % deltas.len()]).unwrap();
    }
    let encoded = crdt::encoding::encode(text.state()).unwrap();
    assert_eq!(crdt::encoding::encode(shuffled.state()).unwrap(), encoded);
    assert!(encoded.len() < 40 + 50, "{} bytes", encoded.len());
}

#[test]
fn keystroke_allocates_only_its_character() {
    let [mut text, _] = two_replicas_of("a");
    let typing = allocation_counter::measure(|| {
        (1..=100).for_each(|at| drop(splice(&mut text, at, 0, "x")));
    });
    assert!(typing.count_total < 130, "{typing:?}");
}

#[test]
fn reused_replica_id_is_a_conflict_at_the_first_differing_character() {
    let [a, _] = two_replicas_of("abc");
    let [twin, _] = two_replicas_of("abX");
    assert_eq!(a.conflict(&twin).map(|dot| dot.counter), Some(3));
    assert_eq!(a.conflict(&two_replicas_of("ab")[0]), None);
}

//! Serialisation, and bytes that no correct replica writes.

use std::fmt::Debug;

use crdt::causal::{CausalContext, Dot, DotStore as _};
use crdt::laws::Choices;
use crdt::{Causal, ReplicaId, Text};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::{read, rebuilt, replica, splice};

/// Checks that `value` survives every format, also inside a tagged enum.
pub(crate) fn round_trip<T: Serialize + DeserializeOwned + PartialEq + Debug + Clone>(
    value: &T,
) -> T {
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    #[serde(tag = "type")]
    enum Tagged<T> {
        Variant { value: T },
    }
    let both = (
        value.clone(),
        Tagged::Variant {
            value: value.clone(),
        },
    );
    let mut cbor = Vec::new();
    ciborium::into_writer(&both, &mut cbor).unwrap();
    assert_eq!(both, ciborium::from_reader(&cbor[..]).unwrap());
    assert_eq!(
        both,
        rmp_serde::from_slice(&rmp_serde::to_vec(&both).unwrap()).unwrap()
    );
    assert_eq!(
        both,
        serde_json::from_str(&serde_json::to_string(&both).unwrap()).unwrap()
    );
    assert_eq!(
        both.0,
        bincode::deserialize(&bincode::serialize(value).unwrap()).unwrap()
    );
    let decoded = postcard::from_bytes(&postcard::to_stdvec(value).unwrap()).unwrap();
    assert_eq!(both.0, decoded);
    decoded
}

/// Returns copies of `bytes` with one byte changed.
pub(crate) fn mutations(bytes: &[u8]) -> impl Iterator<Item = Vec<u8>> {
    let masks = [1, 2, 4, 8, 16, 32, 128, 255];
    (0..bytes.len() * masks.len()).map(move |i| {
        let mut mutated = bytes.to_vec();
        mutated[i / masks.len()] ^= masks[i % masks.len()];
        mutated
    })
}

/// Joins the four columns of the format, each but the last after its length.
fn columns(columns: [&[u8]; 4]) -> Vec<u8> {
    let mut bytes = Vec::new();
    for column in &columns[..3] {
        bytes.extend(postcard::to_stdvec(column).unwrap());
    }
    [&bytes, columns[3]].concat()
}

fn decode(runs: &[u8], text: &str) -> Result<Text, String> {
    serde_json::from_value(json!({ "runs": runs, "text": text })).map_err(|e| e.to_string())
}

fn edited() -> Causal<Text> {
    let [mut a, mut b] = [3, u64::MAX].map(replica::<Text>);
    b.join(&splice(&mut a, 0, 0, "héllo 🦀 world")).unwrap();
    for (at, removed, new) in [(5, 3, "!"), (2, 1, ""), (1, 1, ""), (0, 0, ">")] {
        a.join(&splice(&mut b, at, removed, new)).unwrap();
    }
    a.state().clone()
}

#[test]
fn text_round_trips_in_every_format() {
    assert_eq!(read(&round_trip(&edited())), ">hlo!world");
    assert!(round_trip(&Causal::<Text>::default()).is_bottom());
}

#[test]
fn format_is_stable_and_omits_deleted_characters() {
    let mut text = replica::<Text>(7);
    let _deltas = [splice(&mut text, 0, 0, "abc"), splice(&mut text, 1, 1, "X")];
    let runs = columns([&[20, 16, 2, 8], &[1, 7, 1, 4], &[2], &[10]]);
    assert_eq!(json!(*text), json!({ "runs": runs, "text": "acX" }));
}

#[test]
fn malformed_runs_are_rejected_with_their_cause() {
    let dot = &[1, 7, 1][..];
    let huge = [[255; 9].as_slice(), &[1]].concat();
    let cases = [
        (vec![9, 20], "a", "ends inside a run"),
        (vec![255; 11], "a", "too large"),
        (columns([&[20], dot, &[], &[]]), "", "more events"),
        (columns([&[20], dot, &[], &[]]), "ab", "more characters"),
        (columns([&[20], dot, &[], &[0]]), "a", "canonical"),
        (columns([&[20, 0], dot, &[], &[]]), "ab", "canonical"),
        (columns([&[20], &[1, 7, 0], &[], &[]]), "a", "is zero"),
        (columns([&[16], dot, &[], &[]]), "a", "is zero"),
        (columns([&[20], &[3, 7, 1], &[], &[]]), "a", "not listed"),
        (
            columns([&[20, 20], &[1, 7, 1, 2], &[], &[]]),
            "ab",
            "ascending",
        ),
        (columns([&[23], dot, &[0], &[]]), "", "wrong kind"),
        (columns([&huge, dot, &[], &[]]), "a", "multiple of 512"),
        (
            columns([&[20], &[&[1, 7], &huge[..]].concat(), &[], &[]]),
            "a",
            "too large",
        ),
    ];
    for (runs, text, cause) in cases {
        let error = decode(&runs, text).unwrap_err();
        assert!(error.contains(cause), "{runs:?}: {error}");
    }
}

#[test]
fn mutated_bytes_are_rejected_or_give_an_editable_text() {
    let original = edited();
    let mut accepted = 0;
    for bytes in mutations(&postcard::to_stdvec(&original).unwrap()) {
        let Ok(state) = postcard::from_bytes::<Causal<Text>>(&bytes) else {
            continue;
        };
        accepted += 1;
        let mut text = replica::<Text>(1000);
        for state in [&state, &original] {
            text.join(state).unwrap();
            let _delta = text.change(|text| text.insert(text.len() / 2, "x").unwrap());
            assert_eq!(read(&text), read(&rebuilt(&*text)));
            assert_eq!(text.chars().count(), text.len());
        }
    }
    assert!(accepted > 50, "{accepted}");
}

/// Returns a delta of one run of replica 7 from counter `dot` on, with an arbitrary parent.
pub(super) fn forged(choices: &mut Choices, dot: u8, len: u8) -> Causal<Text> {
    let relative = |to: u8, base: u8| {
        if to >= base {
            4 * (to - base)
        } else {
            4 * (base - to) - 2
        }
    };
    let mut counter = || 1 + choices.pick(14) as u8;
    let target = counter();
    let parent = counter();
    let obsolete = counter();
    let content = [0, 0, 1, 2][choices.pick(4)];
    let (node, targets, text) = match content {
        0 => (
            dot,
            vec![],
            "é".repeat(len.into())
                .replacen('é', &char::from(b'a' + dot).to_string(), 1),
        ),
        _ => (target, vec![1, target], String::new()),
    };
    let (anchor, parents) = match choices.pick(4) {
        0 if node > 1 => (0, vec![]),
        1 if parent + 1 != node => (3, vec![relative(parent, node)]),
        _ => (2, vec![relative(parent, node)]),
    };
    let header = (len - 1) << 5 | 16 | anchor << 2 | content;
    let store = decode(
        &columns([&[header], &[1, 7, dot], &targets, &parents]),
        &text,
    )
    .unwrap();
    let mut context: CausalContext = store.dots().collect();
    if choices.pick(3) == 0 {
        context.insert(Dot::new(
            ReplicaId(7),
            [obsolete, node][choices.pick(2)].into(),
        ));
    }
    serde_json::from_value(json!({ "store": store, "context": context })).unwrap()
}

#[test]
fn cycles_and_conflicting_anchors_give_one_order_and_edits_land_where_asked() {
    for seed in 0..100 {
        let mut choices = Choices::new(seed);
        let mut deltas: Vec<_> = (0..7)
            .map(|i| forged(&mut choices, 1 + 2 * i, 1 + (seed >> i & 1) as u8))
            .collect();
        let mut text = replica::<Text>(1);
        while !deltas.is_empty() {
            text.join(&deltas.remove(choices.pick(deltas.len())))
                .unwrap();
            let mut expected: Vec<char> = text.chars().collect();
            assert!(rebuilt(&*text).chars().eq(text.chars()), "seed {seed}");
            let at = choices.pick(text.len() + 1);
            let removed = choices.pick(2).min(text.len() - at);
            let _delta = splice(&mut text, at, removed, "X");
            expected.splice(at..at + removed, ['X']);
            assert!(text.chars().eq(expected.clone()), "seed {seed}");
            assert!(rebuilt(&*text).chars().eq(expected), "seed {seed}");
        }
    }
}

#[test]
fn deletion_covers_two_runs_that_a_forged_tombstone_has_made_adjacent() {
    let store = decode(&columns([&[20, 12, 1], &[1, 7, 1], &[0], &[28]]), "ab").unwrap();
    let context: CausalContext = store.dots().collect();
    let state = serde_json::from_value(json!({ "store": store, "context": context })).unwrap();
    let mut text = replica::<Text>(1);
    text.join(&state).unwrap();
    let delta = splice(&mut text, 0, 2, "");
    assert_eq!(rebuilt(&*text).to_string(), "");
    assert_eq!(text.join(&delta), Ok(false));
}

#[test]
fn deep_cycle_of_left_children_needs_no_recursion() {
    const DEPTH: usize = 100_000;
    // Each node is a left child of the next one, and the last is a left child of the first.
    let headers = [vec![24], vec![8; DEPTH - 1]].concat();
    let back = postcard::to_stdvec(&(4 * (DEPTH - 1) - 2)).unwrap();
    let runs = columns([
        &headers,
        &[1, 7, 1],
        &[],
        &[vec![4; DEPTH - 1], back].concat(),
    ]);
    let bytes = postcard::to_stdvec(&(runs, "a".to_owned() + &"b".repeat(DEPTH - 1))).unwrap();
    let text: Text = postcard::from_bytes(&bytes).unwrap();
    assert_eq!(read(&text).find('a'), Some(DEPTH - 1));
}

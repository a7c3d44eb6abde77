//! The serialised form of derived structs, and how it survives changes to the struct.

use std::fmt::Debug;

use crdt::encoding::{EnvelopeError, MAX_ENVELOPE_DEPTH, Shape, decode, encode};
use crdt::{AddWinsSet, Causal, Crdt, Edit, MvCell, OrMap, TotalWinsCounter};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::{Board, BoardEdit as _, CardEdit as _, Tree, TreeEdit as _, changed, replica};

const LIMIT: usize = 100_000;

#[derive(Crdt)]
struct Note {
    title: MvCell<String>,
    tags: AddWinsSet<u8>,
}

/// `Note` after renaming the struct and a field, reordering the fields and adding one.
#[derive(Crdt)]
#[crdt(rename = "Note")]
struct Memo {
    likes: TotalWinsCounter,
    tags: AddWinsSet<u8>,
    #[crdt(rename = "title")]
    heading: MvCell<String>,
}

/// The encodings of [`notes`]. They are in users' files, so they must never change.
const FROZEN: &[u8] = b"CRDT\x03\x42\x01\x74\x0e\x43\x07\x01\x07\x02\
    \x09tags\xff\x6c\x53\xad\x8e\x01\x01\x01\x02\x03\
    \x0atitle\xff\xe6\x47\x9f\x90\x01\x01\x01\x02Hi\
    \x01\x01\x01\x00\x01\x4e\x38\xea\x79";
const FROZEN_JSON: &str = concat!(
    r#"{"store":[[7,{"tags:8ead536c":[[1,[[2,3]]]],"#,
    r#""title:909f47e6":[[{"replica":1,"counter":1},"Hi"]]}]],"context":[[1,["1-2"]]]}"#,
);

fn notes() -> Causal<OrMap<u8, Note>> {
    changed::<OrMap<u8, Note>>(|notes| {
        notes.update(7, |note| {
            note.title().set("Hi".into());
            note.tags().add(3);
        });
    })
}

fn note() -> Note {
    notes().get(&7).expect("the note was written").clone()
}

fn json_error<T: DeserializeOwned + Debug>(json: &str) -> String {
    let error = serde_json::from_str::<T>(json).expect_err("the input is invalid");
    error.to_string()
}

fn to_json(value: &impl Serialize) -> String {
    serde_json::to_string(value).expect("the value encodes")
}

#[test]
fn encodings_of_a_struct_do_not_change() {
    let bytes = encode(&notes()).expect("the notes encode");
    assert_eq!(bytes, FROZEN);
    assert_eq!(to_json(&notes()), FROZEN_JSON);
}

#[test]
fn old_file_opens_after_adding_renaming_and_reordering_fields() {
    let memos: Causal<OrMap<u8, Memo>> = decode(FROZEN, LIMIT).expect("the old file opens");
    let memo = memos.get(&7).expect("the note was written");
    assert!(memo.heading.values().eq(["Hi"]) && memo.tags.contains(&3));
    assert_eq!(memo.likes.value(), 0);
    assert_eq!(encode(&memos).as_deref(), Ok(FROZEN));
    assert_eq!(serde_json::from_str(FROZEN_JSON).ok(), Some(memos));
}

#[test]
fn old_program_rejects_data_in_a_field_that_it_does_not_know() {
    let liked = changed::<Memo>(|memo| memo.likes().add(1));
    let decoded = decode::<Causal<Note>>(&encode(&liked).expect("the memo encodes"), LIMIT);
    assert!(
        matches!(decoded, Err(EnvelopeError::Invalid { .. })),
        "{decoded:?}"
    );
    let error = json_error::<Causal<Note>>(&to_json(&liked));
    assert!(
        error.starts_with(r#"`Note` has no field "likes";"#),
        "{error}"
    );
}

#[test]
fn field_with_another_type_is_rejected_even_if_its_bytes_would_decode() {
    #[derive(Crdt)]
    #[crdt(rename = "Note")]
    struct Retyped {
        title: MvCell<Vec<u8>>,
        tags: AddWinsSet<u8>,
    }
    let title = postcard::to_stdvec(&note().title).expect("the title encodes");
    assert!(postcard::from_bytes::<MvCell<Vec<u8>>>(&title).is_ok());
    let decoded = decode::<Retyped>(&encode(&note()).expect("the note encodes"), LIMIT);
    assert!(
        matches!(decoded, Err(EnvelopeError::Invalid { .. })),
        "{decoded:?}"
    );
    let error = json_error::<Retyped>(&to_json(&note()));
    let expected = r#"the field "title" of `Note` was written with another type"#;
    assert!(error.starts_with(expected), "{error}");
}

#[test]
fn generic_field_has_a_shape_if_the_parameter_has_the_bound() {
    #[derive(Crdt)]
    struct Bounded<T: Shape> {
        title: MvCell<T>,
    }
    #[derive(Crdt)]
    struct Unbounded<T> {
        title: MvCell<T>,
    }
    let titled = changed::<Note>(|note| note.title().set("Hi".into()));
    let bytes = postcard::to_stdvec(titled.store()).expect("the note encodes");
    assert!(postcard::from_bytes::<Bounded<String>>(&bytes).is_ok());
    assert!(postcard::from_bytes::<Bounded<Vec<u8>>>(&bytes).is_err());
    // A program without shapes exchanges data with one that has them.
    let unbounded: Unbounded<String> = postcard::from_bytes(&bytes).expect("the type is the same");
    let without_shape = postcard::to_stdvec(&unbounded).expect("the note encodes");
    assert_eq!(without_shape.len() + 5, bytes.len());
    assert_eq!(
        postcard::from_bytes(&without_shape).as_ref(),
        Ok(titled.store())
    );
}

#[test]
fn empty_and_repeated_fields_are_rejected_and_only_text_may_be_unsorted() {
    let Note { title, tags } = note();
    let title_json = to_json(&title);
    let tags_json = to_json(&tags);
    let unsorted = format!(r#"{{"title":{title_json},"tags":{tags_json}}}"#);
    assert_eq!(serde_json::from_str(&unsorted).ok(), Some(note()));
    let twice = format!(r#"{{"title":{title_json},"title":{title_json}}}"#);
    assert!(json_error::<Note>(&twice).contains("must not appear twice"));
    let empty = json!({ "title": MvCell::<String>::default() }).to_string();
    assert!(json_error::<Note>(&empty).contains("must not be empty"));

    let title = ("title", title);
    let tags = ("tags", tags);
    let sorted = postcard::to_stdvec(&(2_u8, &tags, &title)).expect("the fields encode");
    assert_eq!(postcard::from_bytes(&sorted), Ok(note()));
    let unsorted = postcard::to_stdvec(&(2_u8, &title, &tags)).expect("the fields encode");
    assert!(postcard::from_bytes::<Note>(&unsorted).is_err());
}

#[test]
fn one_dot_in_two_fields_is_rejected() {
    let mut state = json!(changed::<Note>(|note| note.title().set("Hi".into())));
    state["store"]["tags"] = json!(changed::<Note>(|note| note.tags().add(3)).tags);
    assert!(json_error::<Causal<Note>>(&Value::to_string(&state)).contains("the same dot"));
}

#[test]
fn damaged_bytes_are_rejected_or_decode_to_a_state_that_round_trips() {
    let bytes = postcard::to_stdvec(&notes()).expect("the notes encode");
    let decode = |bytes: &[u8]| postcard::from_bytes::<Causal<OrMap<u8, Note>>>(bytes).ok();
    for at in 0..bytes.len() {
        assert_eq!(decode(&bytes[..at]), None);
        for byte in [0, 1, 0x7f, 0x80, 0xff] {
            let mut damaged = bytes.clone();
            damaged[at] = byte;
            if let Some(state) = decode(&damaged) {
                let again = postcard::to_stdvec(&state).expect("the state encodes");
                assert_eq!(decode(&again), Some(state));
            }
        }
    }
}

#[test]
fn recursive_struct_round_trips_up_to_the_depth_limit_and_is_rejected_beyond() {
    fn descend(tree: &mut Edit<'_, Tree<u8, u8>>, levels: usize) {
        match levels {
            0 => tree.value().set(1),
            _ => tree
                .children()
                .update(0, |child| descend(child, levels - 1)),
        }
    }
    let deep = changed(|tree| descend(tree, MAX_ENVELOPE_DEPTH / 2 - 2));
    assert_eq!(decode(&encode(&deep).expect("it fits"), LIMIT), Ok(deep));

    let too_deep = EnvelopeError::TooDeep {
        limit: MAX_ENVELOPE_DEPTH,
    };
    let deeper = changed(|tree| descend(tree, MAX_ENVELOPE_DEPTH / 2));
    assert_eq!(encode(&deeper), Err(too_deep.clone()));
    // Envelopes of version 2 have no checksum. Each level is one field with one key.
    let hostile = [
        &b"CRDT\x02\x52\x00"[..],
        &<Tree<u8, u8> as Shape>::SHAPE.to_le_bytes(),
        &b"\x01\x08children\x01\x00".repeat(5_000),
    ]
    .concat();
    assert_eq!(decode::<Tree<u8, u8>>(&hostile, LIMIT), Err(too_deep));
}

fn round_trip_self_describing<T: Serialize + DeserializeOwned + PartialEq + Debug>(value: &T) {
    let mut cbor = Vec::new();
    ciborium::into_writer(value, &mut cbor).expect("CBOR encodes");
    let message_pack = rmp_serde::to_vec_named(value).expect("MessagePack encodes");
    let decoded: [T; 3] = [
        serde_json::from_str(&to_json(value)).expect("JSON decodes"),
        ciborium::from_reader(&cbor[..]).expect("CBOR decodes"),
        rmp_serde::from_slice(&message_pack).expect("MessagePack decodes"),
    ];
    assert_eq!(decoded.each_ref(), [value; 3]);
}

#[test]
fn nested_struct_round_trips_in_every_format_and_in_a_tagged_enum() {
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    #[serde(tag = "type")]
    enum Message {
        Delta { state: Causal<Board> },
    }
    let state = replica::<Board>(u64::MAX - 1).change(|board| {
        board.name().set("Work");
        board.cards().update(7, |card| {
            card.tags().add("urgent".into());
            card.votes().add(-2);
        });
    });
    let bincode = bincode::serialize(&state).expect("bincode encodes");
    assert_eq!(bincode::deserialize(&bincode).ok().as_ref(), Some(&state));
    let envelope = encode(&state).expect("the board encodes");
    assert_eq!(decode(&envelope, LIMIT).as_ref(), Ok(&state));
    round_trip_self_describing(&state);
    round_trip_self_describing(&Message::Delta { state });
}

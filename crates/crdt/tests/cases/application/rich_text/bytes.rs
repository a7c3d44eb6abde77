//! The encoding, and marks that no correct replica writes.

use base64::prelude::{BASE64_STANDARD, Engine as _};
use crdt::Causal;

use super::*;

/// A template's ID depends on these events too.
#[test]
fn encoding_is_pinned() {
    const BYTES: &str = "\
        Q1JEVANXARpaToMIAtQBAwEBAQAMVGVhCu+/vPCfjbUKBAEIAQEBAQUBAQEFAAAM2dn3oWVpbWFnZWFh\
        AgABAQEBAQYBAQEHAQEEYm9sZATZ2ff1AAABAQEBAQQBAQEEAAEGaGVhZGVyBNnZ9wECAAEBAQEBBQEB\
        AQUAAQRsaW5rBdnZ92FiAQEBAQAKwNFYCQ==";
    let state = replica(1).change(|it| RichText::fill(it, &quill::article()));
    let bytes = crdt::encoding::encode(&state).unwrap();
    assert_eq!(BASE64_STANDARD.encode(&bytes), BYTES);
    assert_eq!(crdt::encoding::decode(&bytes, bytes.len()), Ok(state));
}

/// Decodes `a<link:bc>d` after `change` has altered the dot and the mark of the link.
fn forged(change: impl FnOnce(&mut Value, &mut Value)) -> serde_json::Result<Causal<RichText>> {
    let mut state = json!(replica(9).change(|it| {
        it.push_str("abcd");
        it.format(1..3, "link", 1)
    }));
    let [dot, mark] = &mut state["store"][1][0].as_array_mut().unwrap()[..] else {
        panic!("an event is a pair");
    };
    change(dot, mark);
    serde_json::from_value(state)
}

fn make_embed(mark: &mut Value, value: &Value) {
    mark["end"]["character"] = mark["start"]["character"].clone();
    mark["style"] = json!({"key": null, "value": value, "expand": "Never"});
}

#[test]
fn malformed_marks_are_refused() {
    for (result, cause) in [
        (
            forged(|dot, it| *dot = it["start"]["character"].clone()),
            "same dot",
        ),
        (
            forged(|_, it| it["style"]["expand"] = json!("Never")),
            "one character",
        ),
        (forged(|_, it| it["style"]["key"] = Value::Null), "an embed"),
        (forged(|_, it| make_embed(it, &json!("text"))), "an embed"),
    ] {
        let error = result.unwrap_err().to_string();
        assert!(error.contains(cause), "{error}");
    }
}

#[test]
fn text_with_a_senseless_mark_can_be_read_and_formatted() {
    let dot = |replica, counter| json!(crdt::causal::Dot::new(ReplicaId(replica), counter));
    for (state, expected) in [
        (forged(|_, it| it["time"] = json!(u64::MAX)), "a<link:bc>d"),
        (forged(|_, it| it["end"]["character"] = Value::Null), "abcd"),
        (forged(|_, it| it["start"]["character"] = dot(0, 0)), "abcd"),
        (
            forged(|_, it| it["end"]["character"] = dot(9, u64::MAX)),
            "abcd",
        ),
        (
            forged(|own, it| it["end"]["character"] = own.clone()),
            "abcd",
        ),
        (forged(|_, it| make_embed(it, &json!({"image": 1}))), "abcd"),
    ] {
        let mut a = replica(1);
        a.join(&state.unwrap()).unwrap();
        assert_eq!(show(&a), expected);
        let _ = a.change(|it| it.insert(2, "x"));
        let _ = a.change(|it| it.format(.., "link", 2));
        assert_eq!(show(&a), "<link:abxcd>");
        let bytes = crdt::encoding::encode(a.state()).unwrap();
        assert_eq!(
            crdt::encoding::decode(&bytes, bytes.len()).as_ref(),
            Ok(a.state())
        );
    }
}

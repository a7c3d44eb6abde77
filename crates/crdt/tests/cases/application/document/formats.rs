//! The bytes of files and messages, and the input that is refused.

use crdt::Text;
use crdt::document::{DocumentError, MAX_DOCUMENT_BYTES};
use crdt::encoding::EnvelopeError;

use super::*;

pub(super) fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

fn envelope_error<T: std::fmt::Debug>(result: Result<T, DocumentError>) -> EnvelopeError {
    match result {
        Err(DocumentError::Envelope(error)) => error,
        other => panic!("{other:?}"),
    }
}

/// These bytes are in files and on the wire. They must never change.
#[test]
fn file_and_messages_have_frozen_bytes() {
    let [mut a, mut b] = [1, 2].map(|random| Doc::new_with_random(ID, random));
    add(&mut a, "k", "x");
    let mut written = vec![hex(&save(&a))];
    for _ in 0..3 {
        let bytes = message(&mut a);
        deliver(&mut b, &bytes);
        written.push(hex(&bytes));
        (a, b) = (b, a);
    }
    let frozen = [
        "43524454036000f5d9f4ce0701016b0101010101780101010000adbbd271",
        "43524454036100f5d9f4ce0701000100010000b1ede791",
        "43524454036100f5d9f4ce0702010100000101000000ee85af5c",
        "43524454036100f5d9f4ce0701010201000101010101000001010100000101016b01010101017801010100002b4db2fe",
    ];
    assert_eq!(written, frozen);
}

#[test]
fn every_truncation_and_bit_flip_is_refused_and_changes_nothing() {
    let (mut a, mut b) = pair();
    let before = save(&b);
    remove(&mut a, "base");
    add(&mut a, "new", "x");
    let damaged = |bytes: Vec<u8>| {
        let cut = (0..bytes.len()).map(|len| bytes[..len].to_vec());
        let flipped = (0..8 * bytes.len()).map(|bit| {
            let mut bytes = bytes.clone();
            bytes[bit / 8] ^= 1 << (bit % 8);
            bytes
        });
        cut.chain(flipped).collect::<Vec<_>>()
    };
    for bytes in damaged(message(&mut a)) {
        envelope_error(b.receive("peer", &bytes));
    }
    for bytes in damaged(save(&a)) {
        envelope_error(b.merge(&bytes));
        envelope_error(Doc::open(&bytes));
    }
    assert_eq!((save(&b), poll(&mut b, "peer")), (before, None));
    sync(&mut a, &mut b);
    assert_eq!(keys(&b), ["new"]);
}

#[test]
fn data_of_another_type_or_kind_is_refused() {
    let mut doc = empty();
    let mut other = Document::<Text>::new_with_random(ID, 1);
    let file = other.save().expect("the document is small");
    let hello = other.sync_message("peer").ok().flatten().expect("unsynced");
    for error in [
        envelope_error(Doc::open(&file)),
        envelope_error(doc.merge(&file)),
        envelope_error(doc.receive("peer", &hello)),
    ] {
        assert!(matches!(error, EnvelopeError::WrongShape { .. }), "{error}");
    }
    let error = envelope_error(doc.receive("peer", &save(&doc))).to_string();
    assert!(error.contains("found a saved document"), "{error}");
    let error = envelope_error(Doc::open(&message(&mut doc))).to_string();
    assert!(error.contains("found a sync message"), "{error}");
}

#[test]
fn input_above_the_size_limit_is_refused() {
    let size = MAX_DOCUMENT_BYTES + 1;
    let limit = MAX_DOCUMENT_BYTES;
    let bytes = vec![0; size];
    let too_large = EnvelopeError::TooLarge { size, limit };
    assert_eq!(envelope_error(Doc::open(&bytes)), too_large);
    assert_eq!(envelope_error(empty().merge(&bytes)), too_large);
    assert_eq!(envelope_error(empty().receive("peer", &bytes)), too_large);
}
